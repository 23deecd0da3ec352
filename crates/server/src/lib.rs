//! The program `order-service`.

use std::process::ExitCode;

pub mod app;
pub mod cleaner;
mod cli;
pub mod connectors;
pub mod erasure;
pub mod gauges;

/// The program. It runs the subcommand that its arguments name, such as `serve`.
#[must_use]
pub fn main() -> ExitCode {
    connectors::register();
    cli::arguments::main()
}
