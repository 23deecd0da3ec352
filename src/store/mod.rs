//! The queries for orders, stock, shops, connections and API keys: one module per table or
//! aggregate.

pub mod api_key;
pub mod audit_log;
pub mod connection;
pub mod mail;
pub mod shop;
pub mod stock;
