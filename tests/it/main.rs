//! The integration tests, one program: the same claims, proved on SQLite and on PostgreSQL. They are grouped by the rooms of `src`.

mod api;
mod app;
mod commands;
mod db;
mod desk;
mod erp;
mod erp_sync;
mod idempotency;
mod inbox;
mod mail;
mod order;
mod outbox;
mod readme;
mod retention;
mod smoke;
mod tidy;
