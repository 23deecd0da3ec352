//! Payments: record, reverse and read.

use actix_web::HttpResponse;
use actix_web::web::Data;
use model::body::Body;
use model::json::Json;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa::openapi::ObjectBuilder;

use super::annotations::errors::error_responses;
use super::annotations::examples::{
    OPERATION_ID, OPERATION_PATH, ORDER_ID, ORDER_PATH, TIMESTAMP, command_result,
};
use super::annotations::headers::IdempotencyHeaders;
use super::annotations::schemas::{self, SchemaFn, Schemas, command_schemas, impl_schema, one_of};
use super::http::error::{ApiError, problem_of};
use super::http::idempotent::{CommandResponse, Idempotent};
use super::http::reader::Reader;
use super::state::AppState;
use crate::access::api_key::Scope;
use crate::commands::create_payment::{CreatePayment, payment_path};
use crate::commands::create_reversal::CreateReversal;
use crate::commands::reverse_payment::ReversePayment;
use crate::db::{self, DbError};
use crate::idempotency::response::operation_path;
use crate::orders::rows::order::order_path;
use crate::orders::rows::payment::{self, Payment, PaymentRow};
use crate::problem::{Code, Links};

/// Record a payment
///
/// Adds the payment to the order's `paidAmount` and queues it for the ERP. Identify the order by
/// `orderId` or by `orderReference`, which stays valid if the service's database is restored from a
/// backup.
///
/// `reference` is permanently unique per order, regardless of the idempotency key. If you omit
/// `reference`, the service can detect a duplicate payment only for as long as it retains the
/// idempotency key.
///
/// If a payment exceeds what the customer owes, or if the order is cancelled, the service records
/// the payment and raises an issue. Refunding the excess doesn't create a credit note.
///
/// The service accepts such a payment only if it can rule out a duplicate. It rejects the payment
/// with `Overpayment` or `OrderClosed` in either of these cases:
///
/// - This payment or an earlier payment for the order has no `reference`.
/// - An earlier payment for the order was booked by hand.
///
/// You can record payments for an order that the ERP has rejected. The service sends them once the
/// ERP has accepted the corrected order. If an operator has abandoned the order, the request
/// returns `OrderClosed`.
///
/// If the service rejects a payment that has a new `reference`, it raises a `money_not_recorded`
/// issue for the order. To resolve the issue, send a corrected payment with the same `reference`
/// and a new idempotency key.
#[utoipa::path(
    post,
    path = "/v1/payments",
    operation_id = "paymentsCreate",
    tag = "shop: payments and refunds",
    params(IdempotencyHeaders),
    request_body(
        content = CreatePayment,
        example = json!({
            "orderId": ORDER_ID,
            "amount": "39.90",
            "currency": "EUR",
            "method": "card",
            "reference": "pi_3QK2",
        }),
    ),
    responses(
        (status = 201, description = "Payment recorded.", body = PaymentRecorded, example = result_example),
        CreatePaymentErrors,
    ),
    security(("apiKey" = ["payments:write"])),
)]
pub(crate) async fn create_payment(
    app: Data<AppState>,
    request: Idempotent<CreatePayment>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Record a chargeback or other payment reversal
///
/// Records a chargeback, a bounced direct debit or the correction of a payment that was recorded by
/// mistake. You can record a reversal regardless of the order's status. In the body, identify the
/// order and set `paymentReference` to the original payment's `reference`.
///
/// The amount is added to `reversed` in the order's `balance`, while `paid` is unchanged. The
/// customer owes the amount again, and any goods that haven't shipped are held. If the money
/// arrives later, record it as a new payment with a new `reference`.
///
/// The service doesn't book reversals in the ERP. If your ERP is connected by webhook and
/// subscribes to `payment.reversed`, it receives that event.
///
/// The reversal's own `reference` is permanently unique per order, regardless of the idempotency
/// key. Reusing it returns `DuplicateReversal`.
///
/// The request returns `ReversalTooHigh` if the payment's reversals would add up to more than its
/// amount, or if the order already has 100 reversals.
///
/// If the service rejects a reversal that has a new `reference`, it raises a `money_not_recorded`
/// issue for the order. To resolve the issue, send a corrected reversal with the same `reference`
/// and a new idempotency key.
#[utoipa::path(
    post,
    path = "/v1/reversals",
    operation_id = "reversalsCreate",
    tag = "shop: payments and refunds",
    params(IdempotencyHeaders),
    request_body(
        content = CreateReversal,
        example = json!({
            "orderReference": "web/1001",
            "paymentReference": "pi_3QK2",
            "reference": "dp_1QK9",
            "amount": "39.90",
            "reason": "Chargeback",
        }),
    ),
    responses(
        (status = 200, description = "Reversal recorded.", body = ReversalCreated, example = reversed_example),
        CreateReversalErrors,
    ),
    security(("apiKey" = ["payments:write"])),
)]
pub(crate) async fn create_reversal(
    app: Data<AppState>,
    request: Idempotent<CreateReversal>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Record a reversal by payment ID
///
/// Works like `POST /v1/reversals`, but also supports payments that have no `reference`. You can
/// find the payment ID in the order's `payments`.
#[utoipa::path(
    post,
    path = "/v1/payments/{paymentId}/reverse",
    operation_id = "paymentsReverse",
    tag = "shop: payments and refunds",
    params(("paymentId" = String, Path, description = "The payment ID."), IdempotencyHeaders),
    request_body(
        content = ReversePayment,
        example = json!({
            "reference": "dp_1QK9",
            "amount": "39.90",
            "reason": "Chargeback",
        }),
    ),
    responses(
        (status = 200, description = "Reversal recorded.", body = ReversalRecorded, example = reversed_example),
        ReversePaymentErrors,
    ),
    security(("apiKey" = ["payments:write"])),
)]
pub(crate) async fn reverse_payment(
    app: Data<AppState>,
    request: Idempotent<ReversePayment>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Get a payment
///
/// Returns the payment in normalised form. To see its reversals, get the order's history.
#[utoipa::path(
    get,
    path = "/v1/payments/{paymentId}",
    operation_id = "paymentsGet",
    tag = "shop: payments and refunds",
    params(("paymentId" = String, Path, description = "The payment ID.")),
    responses(
        (status = 200, description = "The payment.", body = PaymentSchema, example = payment_example),
        GetPaymentErrors,
    ),
    security(("apiKey" = ["payments:read"])),
)]
pub(crate) async fn get_payment(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::PaymentsRead)?;
    let payment = reader
        .find(
            payment::find,
            Code::PaymentNotFound,
            "There is no payment with this ID.",
        )
        .await?;

    let view =
        PaymentView::from_row(payment).map_err(|error| problem_of(&reader.request, &error))?;
    Ok(HttpResponse::Ok().json(view))
}

command_schemas! {
    CreatePayment => PaymentRecorded("paymentId");
    CreateReversal => ReversalCreated("paymentId");
    ReversePayment => ReversalRecorded("paymentId");
}

error_responses! {
    CreatePaymentErrors = Command + [OrderNotFound, OrderClosed, DuplicatePayment, CurrencyMismatch, Overpayment];
    CreateReversalErrors = Command + [OrderNotFound, PaymentNotFound, DuplicateReversal, ReversalTooHigh];
    ReversePaymentErrors = Command + [PaymentNotFound, DuplicateReversal, ReversalTooHigh];
    GetPaymentErrors = Read + [Forbidden, MalformedRequest, PaymentNotFound];
}

struct PaymentSchema;
impl_schema!(PaymentSchema, "Payment", payment_schema);

pub(super) fn payment_schema(schemas: &mut Schemas) -> ObjectBuilder {
    schemas.flattened::<PaymentView>(Payment::SCHEMA, &[])
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct PaymentView {
    /// The payment ID.
    payment_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The operation that recorded the payment.
    operation_id: String,
    /// When the payment was recorded, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// The submitted fields. Their schema comes from [`Payment`].
    #[serde(flatten)]
    #[schema(ignore)]
    content: Json,
    #[schema(schema_with = LINKS)]
    links: Links,
}

impl PaymentView {
    pub(super) fn from_row(payment: PaymentRow) -> Result<PaymentView, DbError> {
        let content = model::json::parse(payment.document.as_bytes())
            .map_err(|_| DbError::Bug("a stored payment is not valid JSON".to_owned()))?;

        Ok(PaymentView {
            links: Links::default()
                .with("self", payment_path(&payment.payment_id))
                .with("order", order_path(&payment.order_id))
                .with("operation", operation_path(&payment.operation_id)),
            payment_id: payment.payment_id,
            status: "received",
            operation_id: payment.operation_id.into(),
            created_at: db::rfc3339(payment.created_at),
            content,
        })
    }
}

const STATUS: SchemaFn = || one_of(&["received"], "Always `received`.");
const LINKS: SchemaFn = || schemas::links(&["self", "order", "operation"]);

const EXAMPLE_ID: &str = "pay_019adb5a34c27f10b6c9f1b0d5a1e9c4";

fn result_example() -> Value {
    command_result(
        "received",
        "paymentId",
        EXAMPLE_ID,
        &payment_path(EXAMPLE_ID),
    )
}

fn reversed_example() -> Value {
    let path = payment_path(EXAMPLE_ID);
    command_result("reversed", "paymentId", EXAMPLE_ID, &path)
}

fn payment_example() -> Value {
    json!({
        "paymentId": EXAMPLE_ID,
        "status": "received",
        "operationId": OPERATION_ID,
        "createdAt": TIMESTAMP,
        "orderId": ORDER_ID,
        "amount": "39.9",
        "currency": "EUR",
        "method": "card",
        "links": { "self": payment_path(EXAMPLE_ID), "order": ORDER_PATH, "operation": OPERATION_PATH },
    })
}
