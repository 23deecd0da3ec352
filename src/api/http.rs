//! What all routes share: extractors, middleware and error responses.

mod accept;
pub(crate) mod access;
pub(crate) mod body;
pub(super) mod caller;
pub(super) mod error;
pub(super) mod idempotent;
pub mod limits;
pub(crate) mod page;
pub(crate) mod path;
pub(super) mod prefer;
pub(crate) mod prefix;
pub(super) mod rate_limit;
pub(super) mod reader;
pub mod trace;
pub mod trace_id;
