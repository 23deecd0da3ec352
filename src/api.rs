//! The HTTP API. [`routes`] lists every route; the handlers are in one file per resource, and
//! [`openapi`] builds the spec from their annotations.

mod accept;
mod access;
pub(crate) mod body;
mod caller;
mod commands;
mod connections;
mod docs;
mod error;
mod health;
mod history;
mod idempotent;
mod limit;
mod messages;
pub mod openapi;
mod operations;
mod orders;
pub mod outgoing;
pub(crate) mod page;
pub(crate) mod path;
mod payments;
mod policy;
mod prefer;
mod reader;
mod refunds;
mod reservations;
pub mod routes;
pub mod server;
mod shipments;
mod shops;
mod socket;
mod state;
mod stock;
mod stuck;
pub mod trace;
pub mod trace_id;
mod turns;
mod unread;
mod watch;

pub use caller::caller_is;
pub use routes::configure;
pub use state::AppState;
