//! The requests for commands that the service makes by itself.

use crate::commands::CommandRequest;
use crate::order::id::ORDER_ID;
use crate::order::rows::OrderRow;

/// A request that has only a body.
pub(super) fn asked(body: &impl ToString) -> CommandRequest {
    CommandRequest { body: body.to_string().into(), ..CommandRequest::default() }
}

/// As [`asked`], for a command whose path names the order.
pub(super) fn about(row: &OrderRow, body: &impl ToString) -> CommandRequest {
    CommandRequest { parameters: vec![(ORDER_ID.to_owned(), row.order_id.clone())], ..asked(body) }
}
