//! The background work: the relay, the inbox, polls, notifications and cleanup.

mod erp_sync;
mod inbox;
mod notify;
mod reconcile;
pub mod relay;
pub mod retention;
mod stock_sync;
