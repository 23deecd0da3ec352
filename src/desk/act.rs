//! What people decide at the desk. Each form becomes a command, with the idempotency key that stands in it: the command checks
//! the rights, writes the reason down, and does nothing twice.

use actix_web::HttpResponse;
use serde_json::{Map, Value};

use super::door::{Visit, go_to, own_path};
use super::frame::with_done;
use crate::commands::cancel_order::CancelOrder;
use crate::commands::resolve_delivery::{DELIVERY_ID, ResolveDelivery};
use crate::commands::resolve_operation::ResolveOperation;
use crate::commands::retry_operation::RetryOperation;
use crate::commands::{Command, CommandRequest};
use crate::idempotency::key::IdempotencyKey;
use crate::order::id::ORDER_ID;
use crate::outbox::resolution::OPERATION_ID;
use crate::problem::Problem;

/// `POST /desk/operations/{operationId}/retry`.
pub async fn retry(visit: Visit) -> Result<HttpResponse, Problem> {
    submit_retry(&visit, (visit.parameter(), visit.field("since")), visit.field("key")).await?;
    Ok(back(&visit, "retry"))
}

/// Tries an operation again, for the reason in the form, if it has waited `since` then: the verdict on a retry is that of this wait.
pub async fn submit_retry(visit: &Visit, (operation_id, since): (&str, &str), key: &str) -> Result<(), Problem> {
    let members = [("reason", visit.field("reason")), ("since", since)];
    submit::<RetryOperation>(visit, (OPERATION_ID, operation_id), key, &members).await
}

/// `POST /desk/operations/{operationId}/resolve`.
pub async fn resolve(visit: Visit) -> Result<HttpResponse, Problem> {
    let operation = (OPERATION_ID, visit.parameter());
    submit::<ResolveOperation>(
        &visit,
        operation,
        visit.field("key"),
        &fields(&visit, ["outcome", "erpReference", "reason"]),
    )
    .await?;
    Ok(back(&visit, "resolve"))
}

/// `POST /desk/deliveries/{deliveryId}/resolve`.
pub async fn resolve_delivery(visit: Visit) -> Result<HttpResponse, Problem> {
    let delivery = (DELIVERY_ID, visit.parameter());
    submit::<ResolveDelivery>(&visit, delivery, visit.field("key"), &fields(&visit, ["outcome", "reason"])).await?;
    Ok(back(&visit, "resolve"))
}

/// `POST /desk/orders/{orderId}/cancel`.
pub async fn cancel(visit: Visit) -> Result<HttpResponse, Problem> {
    submit::<CancelOrder>(&visit, (ORDER_ID, visit.parameter()), visit.field("key"), &fields(&visit, ["reason"]))
        .await?;
    Ok(back(&visit, "cancel"))
}

fn back(visit: &Visit, done: &str) -> HttpResponse {
    go_to(&with_done(own_path(visit.field("back")), done))
}

fn fields<'a, const N: usize>(visit: &'a Visit, names: [&'a str; N]) -> [(&'a str, &'a str); N] {
    names.map(|name| (name, visit.field(name)))
}

/// Submits a command. Its body is made of those members that were filled in.
async fn submit<C: Command + Clone>(
    visit: &Visit,
    (name, value): (&str, &str),
    key: &str,
    members: &[(&str, &str)],
) -> Result<(), Problem> {
    let key = IdempotencyKey::from_headers(&[key.as_bytes()])?;
    let filled = members.iter().copied().filter(|(_, value)| !value.is_empty());
    let body: Map<String, Value> = filled.map(|(name, value)| (name.to_owned(), Value::from(value))).collect();
    let asked = CommandRequest {
        parameters: vec![(name.to_owned(), value.to_owned())],
        body: Value::Object(body).to_string().into(),
        trace_id: visit.trace_id(),
        ..CommandRequest::default()
    };
    let recorded = visit.state.service.submit::<C>(&visit.who, &key, asked).await?.recorded()?;
    recorded.refusal().map_or(Ok(()), Err)
}
