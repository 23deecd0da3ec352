//! ERP gateways: conformance, the Odoo and Tryton mappings, and reconciliation.

mod connection;
mod gateways;
mod hidden_records;
mod odoo;
mod proxy_responses;
mod reconcile;
mod sales;
mod sandbox;
mod tryton;
