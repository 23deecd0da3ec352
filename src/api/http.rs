//! What all routes share: extractors, middleware and error responses.

mod accept;
pub mod access;
pub mod body;
pub(super) mod caller;
pub(super) mod error;
pub(super) mod idempotent;
pub mod limits;
pub mod page;
pub mod path;
pub(super) mod prefer;
pub mod prefix;
pub(super) mod rate_limit;
pub(super) mod reader;
pub mod trace;
pub mod trace_id;
