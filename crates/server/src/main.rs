//! The binary `order-service`. Its real `main` is in `lib.rs`, so that the tests can start the same
//! routes and loops in their own process.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    order_service_server::main()
}
