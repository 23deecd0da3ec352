//! An order service (e-shop to ERP) with idempotent commands: a request takes effect once, however
//! often it is retried.
//!
//! # Where to start
//!
//! 1. [`api`] turns an HTTP request into a call of [`commands::Service::submit`].
//! 2. [`idempotency::run`] claims the key, executes the command and stores the response, in one
//!    transaction. A retry finds the claim and gets the stored response, byte for byte.
//! 3. [`outbox`] delivers the messages that the command queued in that transaction.
//!
//! The modules below are in layer order: each depends only on those after it. `tests/it/tidy`
//! enforces the layers, and `docs/ARCHITECTURE.md` explains the design.

// Start-up and shutdown.
pub mod app;

// The operator UI.
pub mod desk;

// Copies stock levels from the ERP to shops. It uses the inbox to catch up with their orders.
pub mod stock_sync;

// Entry points: HTTP requests and background jobs.
pub mod api; // routes, handlers, the OpenAPI spec
pub mod collector; // metrics that need a query
pub mod erp_sync; // polls ERPs for shipments and cancellations
pub mod inbox; // turns shop webhook events into commands
pub mod notify; // tells operators about issues and outages
pub mod retention; // deletes expired responses and keys

// Order search and pagination.
pub mod search;

// Every request that changes state, one file each.
pub mod commands;

// Queries and maintenance that span several tables.
pub mod erase; // removes personal data
pub mod health; // the state of a tenant's connections
pub mod history; // the events of an order
pub mod issues; // what needs an operator
pub mod key_expiry; // deletes expired idempotency keys
pub mod reconcile; // compares our orders with the ERP's

// The transactional outbox and its relay.
pub mod outbox;

// The open transaction that a command receives.
pub mod tx;

// The pattern itself: key, fingerprint, claim, stored response.
pub mod idempotency;

// External systems.
pub mod connectors; // the registry of ERP, shop and mail connectors
pub mod shop; // shops and the inbox's tables

// A tenant's connections to those systems.
pub mod connection;

// Business data.
pub mod message; // emails to customers
pub mod store; // orders, payments, refunds, shipments, stock

// Access control.
pub mod api_key; // authentication and scopes
pub mod limits; // per-tenant caps

// Infrastructure.
pub mod db; // PostgreSQL, Citus and SQLite
pub mod telemetry; // logs, metrics and traces

// Building blocks that do not use the database.
pub mod config; // settings
pub mod precondition; // `If-Match` and `If-None-Match`
pub mod worker; // background loops

// The error catalogue (RFC 9457).
pub mod problem;

pub use model::{body, email, json, money, token_enum};
