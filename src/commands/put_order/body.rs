//! The body of `orders.put`. A client may read an order, change a field, and send all of it back.

use model::body::Body;
use model::json::Json;
use model::order::Order;
use model::order::id::ORDER_ID;

use crate::idempotency::fingerprint::Intent;
use crate::problem::Problem;

/// What `GET /v1/orders/{orderId}` adds to the fields that the shop has sent.
const READ_ONLY_FIELDS: &[&str] = &[
    "orderId",
    "reference",
    "status",
    "erpReference",
    "paidAmount",
    "refundedAmount",
    "fulfilment",
    "shipments",
    "openItems",
    "balance",
    "payments",
    "operationId",
    "createdAt",
    "updatedAt",
    "erasedAt",
    "links",
];

/// Validates the order in the body, without the read-only fields of an order that is sent back.
///
/// In any other body, a `status` or `payments` are the shop's own. They are rejected like every
/// unknown field, so that the shop does not believe them to be recorded.
pub(super) fn parse(intent: &Intent) -> Result<Order, Problem> {
    let names_itself = intent.body.text(ORDER_ID) == Some(intent.parameter(ORDER_ID));
    let is_sent_back = names_itself && intent.if_match.is_some();
    if !is_sent_back {
        return intent.parse();
    }

    let mut fields = intent.body.as_object().unwrap_or_default().to_vec();
    fields.retain(|(name, _)| !READ_ONLY_FIELDS.contains(&name.as_ref()));

    Order::parse(&Json::Object(fields)).map_err(Problem::invalid)
}
