//! The HTTP API. [`routes`] lists every route; the handlers are in one module per resource, and
//! [`openapi`] builds the spec from their annotations.

mod annotations;
mod balance;
mod cancellations;
mod check_requests;
mod checks;
mod connections;
mod docs;
mod health;
mod history;
pub mod http;
mod issues;
mod messages;
pub mod openapi;
mod operations;
mod orders;
mod payments;
mod policy;
mod readiness;
mod refunds;
mod reservations;
pub mod routes;
pub mod search;
mod shipments;
mod shops;
mod state;
mod stock;
mod watch;

pub use health::configure_probes;
pub use http::caller::admit_caller;
pub use readiness::{Readiness, probe_write};
pub use routes::configure;
pub use state::AppState;
