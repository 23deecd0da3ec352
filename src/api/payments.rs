//! `GET /v1/payments/{paymentId}`: a payment as it was sent, normalised, and beside that what the service knows.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::schemas::{self, Shown, one_of};
use super::error::problem_of;
use super::read::{Access, Read, Reader};
use crate::body::Body;
use crate::commands::create_payment::payment_path;
use crate::db::{self, DbError};
use crate::idempotency::response::operation_path;
use crate::json::{self, Json};
use crate::order::rows::order_path;
use crate::payment::{self, Payment};
use crate::problem::{Code, Links, Problem};

/// `GET /v1/payments/{paymentId}`.
pub static GET: Read = Read {
    path: "/v1/payments/{paymentId}",
    route: |read| read.to(get),
    name: "paymentsGet",
    tag: "payments",
    access: Access::Scope("payments:read"),
    summary: "Read a payment",
    description: "The payment as it was sent, normalised, and beside that what the service knows.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.named("Payment", |schemas| schemas.beside::<View>(Payment::TABLE, &[])).into(),
    example: || {
        r#"{"paymentId":"pay_019adb5a34c27f10b6c9f1b0d5a1e9c4","status":"received",
        "operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","createdAt":"2026-12-02T08:15:31.402611Z",
        "orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","amount":"39.9","currency":"EUR","method":"card",
        "links":{"self":"/v1/payments/pay_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "order":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b"}}"#
            .to_owned()
    },
    problems: &[Code::PaymentNotFound],
};

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct View {
    /// The id of the payment.
    payment_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The operation that wrote the payment.
    operation_id: String,
    /// When the payment was written down, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// The members that were sent: [`Payment`] tells the contract document of them.
    #[serde(flatten)]
    #[schema(ignore)]
    sent: Json,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const STATUS: Shown = || one_of(&["received"], "Always `received`.");
const LINKS: Shown = || schemas::links(&["self", "order", "operation"]);

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let payment = reader.find(payment::find, Code::PaymentNotFound, "There is no payment with this id.").await?;
    let sent = json::parse(payment.document.as_bytes())
        .map_err(|_| problem_of(&reader.request, &DbError::Bug("a stored payment cannot be read".to_owned())))?;
    Ok(HttpResponse::Ok().json(View {
        links: Links::default()
            .with("self", payment_path(&payment.payment_id))
            .with("order", order_path(&payment.order_id))
            .with("operation", operation_path(&payment.operation_id)),
        payment_id: payment.payment_id,
        status: "received",
        operation_id: payment.operation_id,
        created_at: db::rfc3339(payment.created_at),
        sent,
    }))
}
