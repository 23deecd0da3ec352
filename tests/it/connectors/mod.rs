//! ERP gateways: conformance, and the Odoo and Tryton mappings.

mod connection;
mod gateways;
mod hidden_records;
mod odoo;
mod proxy_responses;
mod receivers;
pub mod sales;
mod sandbox;
mod tryton;
