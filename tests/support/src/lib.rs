//! Shared by all test binaries: databases, the running service, its clients, fake remote systems
//! and fault injection. See `README.md`.

pub mod checks;
pub mod citus;
pub mod cluster;
pub mod conformance;
pub mod connectors;
pub mod database;
pub mod erp;
pub mod head;
pub mod html;
pub mod http;
pub mod http1;
pub mod lossy_proxy;
pub mod matrix;
pub mod money;
pub mod needs;
pub mod nginx;
pub mod odoo;
pub mod orders;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod raw;
pub mod relay;
pub mod repository;
pub mod samples;
pub mod scripted;
pub mod settings;
pub mod smtp;
pub mod snapshot;
pub mod tls;
pub mod transaction;
pub mod tryton;
pub mod wait;
pub mod woocommerce;
pub mod world;

pub use support_macros::db_test;
