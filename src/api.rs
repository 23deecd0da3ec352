//! The HTTP API. [`routes`] lists every route; the handlers are in one file per resource, and
//! [`openapi`] builds the spec from their annotations.

mod accept;
mod access;
mod annotations;
pub(crate) mod body;
mod caller;
mod connections;
mod docs;
mod error;
mod health;
mod history;
mod idempotent;
pub mod limits;
mod messages;
pub mod openapi;
mod operations;
mod orders;
pub(crate) mod page;
pub(crate) mod path;
mod payments;
mod policy;
mod prefer;
mod rate_limit;
mod reader;
mod readiness;
mod refunds;
mod reservations;
pub mod routes;
mod shipments;
mod shops;
mod state;
mod stock;
mod stuck;
pub mod trace;
pub mod trace_id;
mod watch;

pub use caller::admit_caller;
pub use health::configure_probes;
pub use readiness::Readiness;
pub use routes::configure;
pub use state::AppState;
