//! Form handlers. Each submits a command with the idempotency key embedded in the form. The command
//! checks the scope and writes the audit log.

use actix_web::HttpResponse;
use model::order::id::ORDER_ID;
use serde_json::{Map, Value};

use super::layout::with_done;
use super::request::{DeskContext, desk_path, redirect};
use crate::commands::cancel_order::CancelOrder;
use crate::commands::resolve_delivery::{DELIVERY_ID, ResolveDelivery};
use crate::commands::resolve_operation::ResolveOperation;
use crate::commands::retry_operation::RetryOperation;
use crate::commands::{Command, CommandRequest};
use crate::idempotency::key::IdempotencyKey;
use crate::outbox::resolution::OPERATION_ID;
use crate::problem::Problem;

/// `POST /desk/operations/{operationId}/retry`.
pub async fn retry(context: DeskContext) -> Result<HttpResponse, Problem> {
    submit_retry(&context, (context.parameter(), context.field("since")), context.field("key")).await?;
    Ok(back(&context, "retry"))
}

/// Retries an operation, but only if it has needed attention `since` that time. The advice that the
/// operator saw does not hold after another attempt.
pub async fn submit_retry(
    context: &DeskContext,
    (operation_id, since): (&str, &str),
    key: &str,
) -> Result<(), Problem> {
    let fields = [("reason", context.field("reason")), ("since", since)];
    submit::<RetryOperation>(context, (OPERATION_ID, operation_id), key, &fields).await
}

/// `POST /desk/operations/{operationId}/resolve`.
pub async fn resolve(context: DeskContext) -> Result<HttpResponse, Problem> {
    let operation = (OPERATION_ID, context.parameter());
    submit::<ResolveOperation>(
        &context,
        operation,
        context.field("key"),
        &form_fields(&context, ["outcome", "erpReference", "reason"]),
    )
    .await?;
    Ok(back(&context, "resolve"))
}

/// `POST /desk/deliveries/{deliveryId}/resolve`.
pub async fn resolve_delivery(context: DeskContext) -> Result<HttpResponse, Problem> {
    let delivery = (DELIVERY_ID, context.parameter());
    submit::<ResolveDelivery>(&context, delivery, context.field("key"), &form_fields(&context, ["outcome", "reason"]))
        .await?;
    Ok(back(&context, "resolve"))
}

/// `POST /desk/orders/{orderId}/cancel`.
pub async fn cancel(context: DeskContext) -> Result<HttpResponse, Problem> {
    submit::<CancelOrder>(
        &context,
        (ORDER_ID, context.parameter()),
        context.field("key"),
        &form_fields(&context, ["reason"]),
    )
    .await?;
    Ok(back(&context, "cancel"))
}

fn back(context: &DeskContext, done: &str) -> HttpResponse {
    redirect(&with_done(desk_path(context.field("back")), done))
}

fn form_fields<'a, const N: usize>(context: &'a DeskContext, names: [&'a str; N]) -> [(&'a str, &'a str); N] {
    names.map(|name| (name, context.field(name)))
}

/// Submits a command whose body consists of the non-empty `fields`.
async fn submit<C: Command + Clone>(
    context: &DeskContext,
    (name, value): (&str, &str),
    key: &str,
    fields: &[(&str, &str)],
) -> Result<(), Problem> {
    let key = IdempotencyKey::from_headers(&[key.as_bytes()])?;
    let filled = fields.iter().copied().filter(|(_, value)| !value.is_empty());
    let body: Map<String, Value> = filled.map(|(name, value)| (name.to_owned(), Value::from(value))).collect();
    let request = CommandRequest {
        parameters: vec![(name.to_owned(), value.to_owned())],
        body: Value::Object(body).to_string().into(),
        trace_id: context.trace_id(),
        ..CommandRequest::default()
    };
    let recorded = context.state.service.submit::<C>(&context.who, &key, request).await?.into_stored_response()?;
    recorded.rejection().map_or(Ok(()), Err)
}
