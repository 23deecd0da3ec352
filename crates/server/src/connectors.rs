//! The connectors that this program is built with. No other production code names the crates of Odoo,
//! Tryton or WooCommerce.

use connector::erp::{Driver, none};
use order_service::connections::connectors::Connectors;
use webhook::sandbox;

/// Makes the connectors known to the service. Calling it again does no harm.
pub fn register() {
    order_service::connections::connectors::register(Connectors {
        drivers,
        shops: &[&woocommerce::WooCommerce],
    });
}

/// One driver for each kind of ERP, in the order in which `erp set --help` lists them.
fn drivers() -> Vec<Box<dyn Driver>> {
    vec![
        Box::new(sandbox::SandboxDriver::default()),
        Box::new(tryton::TrytonDriver::default()),
        Box::new(odoo::OdooDriver::default()),
        Box::new(webhook::WebhookDriver),
        Box::new(none::NoErpDriver),
    ]
}
