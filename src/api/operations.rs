//! The routes under `/v1/operations`: the progress of a command, for clients that poll it and for
//! operators who resolve it. Start with [`get`].

use crate::access::api_key::Scope;

pub(super) mod get;
pub(super) mod list;
pub(super) mod resolution;
mod schema;

pub(super) use schema::{OUTCOME, operation_example};

/// The scope for reading all of a tenant's operations. Without it, a client sees only its own.
pub(super) const READ_ALL_SCOPE: Scope = Scope::OperationsRead;
