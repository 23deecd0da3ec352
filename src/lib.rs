//! An order service (e-shop to ERP) with idempotent commands: a request takes effect once, however
//! often it is retried.
//!
//! # Where to start
//!
//! 1. [`api`] turns an HTTP request into a call of [`commands::Service::submit`].
//! 2. [`idempotency::run`] claims the key, executes the command and stores the response, in one
//!    transaction. A retry finds the claim and gets the stored response, byte for byte.
//! 3. [`outbox::relay`] delivers the messages that the command put into the [`outbox`].
//!
//! This crate is a library. The program's [`main`], in `crates/server/src/lib.rs`, mounts these routes
//! and starts the features around them. `docs/ARCHITECTURE.md` explains the design.
//!
//! [`main`]: ../order_service_server/fn.main.html

pub mod access;
pub mod api;
pub mod background;
pub mod commands;
pub mod config;
pub mod connections;
pub mod db;
pub mod id;
pub mod idempotency;
pub mod issues;
pub mod mail;
pub mod orders;
pub mod outbox;
pub mod problem;
pub mod stock;
pub mod telemetry;

// For `text_enum!`, which expands to it in other crates.
#[doc(hidden)]
pub use model::token_enum;
