//! The integration tests, run on both SQLite and PostgreSQL. Their modules mirror `src`.

mod api;
mod app;
mod commands;
mod connectors;
mod db;
mod desk;
mod idempotency;
mod issues;
mod order;
mod outbox;
mod readme;
mod smoke;
mod tidy;
mod workers;

/// The service runs in this process, so it gets the allocator that it has in production.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
