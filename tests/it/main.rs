//! The integration tests, run on both SQLite and PostgreSQL. Their modules mirror `src`.

mod api;
mod app;
mod commands;
mod db;
mod desk;
mod erp;
mod erp_sync;
mod idempotency;
mod inbox;
mod lifecycle;
mod mail;
mod notify;
mod order;
mod outbox;
mod readme;
mod retention;
mod smoke;
mod stock_sync;
mod tidy;
