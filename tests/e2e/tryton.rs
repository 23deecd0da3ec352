//! Tests against a real Tryton, with one database per test. They assert on Tryton's tables, not
//! just on our responses. `make test-erp` installs Tryton and runs them.

mod cancel;
mod concurrency;
mod conformance;
mod connection;
mod export;
mod money;
mod poll;
mod reconcile;
pub mod server;
mod stock;
mod tenant;
mod unknown_outcomes;
