//! An order service (e-shop to ERP) with idempotent commands: one intent, one order, however often it is sent.
//!
//! The life of a command, in reading order: [`api`] turns a request into a call of [`commands::Service::submit`];
//! [`idempotency::run`] claims the key, executes the command and records the answer in one transaction. A repeat finds the claim and
//! gets the recorded answer, byte for byte. [`outbox`] holds the messages to the ERP and to customers, and delivers them
//! through a gateway of [`erp`] or by [`mail`]. [`reconcile`] compares our orders with the ERP's afterwards.
//! [`inbox`] makes commands of what a [`shop`] sends by itself.
//! [`retention`] removes what nobody may ask for any more, and [`collector`] counts for the metrics what waits.

pub mod app;

pub mod config;

pub mod desk;

pub mod api;

pub mod inbox;

pub mod erp_sync;

pub mod retention;

pub mod collector;

pub mod commands;

pub mod search;

pub mod issues;

pub mod history;

pub mod reconcile;

pub mod key_expiry;

pub mod erase;

pub mod outbox;

pub mod tx;

pub mod idempotency;

pub mod connectors;
pub use {connectors as erp, connectors as mail};

pub mod connection;

pub mod shop;

pub mod api_key;

pub mod store;
pub use store::{payment, refund, shipment, stock};

/// An order's content together with its rows.
pub mod order {
    pub use model::order::*;

    pub use crate::store::order::{self as rows, Fulfilment, Status, excerpt, names};
}

pub mod message;

pub mod db;

pub mod logging;

pub mod metrics;
// The loops that all background work runs in.
pub mod worker;

pub mod limits;

pub mod problem;

pub mod precondition;

pub use model::{body, email, json, money, token_enum};
