//! The program's connectors, for tests that run the service's code in their own process.

use std::time::Duration;

pub use order_service::app::connectors::register;
use order_service::config::Secrets;
use order_service::connectors::Gateways;

/// [`Gateways::new`], with the connectors of the program.
pub fn gateways(secrets: Secrets, timeout: Duration, allow_private: bool) -> Gateways {
    register();
    Gateways::new(secrets, timeout, allow_private)
}
