//! Refunds: record, read and list.

use actix_web::HttpResponse;
use actix_web::web::Data;
use ledger::{Ledger, RefundEntry};
use model::body::Body;
use model::json::Json;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::annotations::errors::error_responses;
use super::annotations::examples::{
    OPERATION_ID, OPERATION_PATH, ORDER_ID, ORDER_PATH, TIMESTAMP, command_result,
};
use super::annotations::headers::IdempotencyHeaders;
use super::annotations::schemas::{
    self, SchemaFn, command_schemas, decimal_text, impl_schema, one_of,
};
use super::balance::decimal;
use super::http::error::ApiError;
use super::http::idempotent::{CommandResponse, Idempotent};
use super::http::reader::Reader;
use super::state::AppState;
use crate::access::api_key::Scope;
use crate::commands::create_refund::{CreateRefund, refund_path};
use crate::commands::return_refund::ReturnRefund;
use crate::commands::withdraw_refund::WithdrawRefund;
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::idempotency::response::operation_path;
use crate::orders::rows::order::order_path;
use crate::orders::rows::refund::{self, Refund, RefundRow};
use crate::orders::stored_ledger;
use crate::problem::{Code, Links};

/// Record a refund
///
/// Adds the refund to the order's `refundedAmount` and sends it to the ERP once the ERP has the
/// order. This endpoint doesn't move any money. You can record a refund regardless of the order's
/// status.
///
/// Identify the order by `orderId` or by `orderReference`, which stays valid if the service's
/// database is restored from a backup.
///
/// If the customer has overpaid, the refund repays the overpayment first, and only the remainder
/// goes on a credit note. If you refund more units than remain on an order line, the extra units
/// are credited as an amount without a quantity.
///
/// If you refund the entire order before anything has shipped, the service cancels the order as if
/// you had called `POST /v1/orders/{orderId}/cancel`. It doesn't cancel an order that was partly
/// paid with a gift card.
///
/// `externalRefundId` is permanently unique per order, regardless of the idempotency key. If you
/// omit `externalRefundId`, the service can detect a duplicate refund only for as long as it
/// retains the idempotency key.
///
/// If `items` contains a `lineId` that isn't in the order, the request returns `InvalidRequest`.
///
/// The request returns `RefundTooHigh` if the order's refunds would exceed any of these limits:
///
/// - The order's `totals.gross` plus any overpayment, or the amount paid if the order has no total.
/// - 100 refunds, or 4,000 refunded lines in total.
/// - 8 MiB of refund messages to the ERP. Each message contains the whole order.
///
/// If the service rejects a refund that has a new `externalRefundId`, it raises a
/// `money_not_recorded` issue for the order. To resolve the issue, send a corrected refund with the
/// same `externalRefundId` and a new idempotency key.
#[utoipa::path(
    post,
    path = "/v1/refunds",
    operation_id = "refundsCreate",
    tag = "shop: payments and refunds",
    params(IdempotencyHeaders),
    request_body(
        content = CreateRefund,
        examples(
            ("1-one-line" = (
                summary = "One line",
                value = json!({
                    "orderId": ORDER_ID,
                    "amount": "19.95",
                    "currency": "EUR",
                    "externalRefundId": "87",
                    "reason": "Damaged",
                    "items": [{"lineId": "1", "qty": 1, "amount": "19.95"}],
                }),
            )),
            ("2-amount-only" = (
                summary = "Amount only",
                value = json!({"orderId": ORDER_ID, "amount": "5", "currency": "EUR"}),
            )),
        ),
    ),
    responses(
        (status = 201, description = "Refund recorded.", body = RefundRecorded, example = result_example),
        CreateRefundErrors,
    ),
    security(("apiKey" = ["payments:write"])),
)]
pub(crate) async fn create_refund(
    app: Data<AppState>,
    request: Idempotent<CreateRefund>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Record how a refund was paid
///
/// Sets or corrects `returnedVia`, which states how the money was returned to the customer. This
/// doesn't change the amount or the goods that the refund credits.
///
/// - `gateway`, `dashboard`: the payment provider returned the money. If the ERP connection is set
///   up to book payouts (outgoing refund payments), the service books the payout in the same
///   journal as the original payment.
/// - `bank`: your staff returned the money another way, usually by bank transfer. They also book
///   the payout in the ERP.
/// - `none`: the money hasn't been returned yet and counts as `unreturned` in the order's
///   `balance`. Call this endpoint again after you return the money.
///
/// Changing `returnedVia` doesn't undo a payout that has already been booked in the ERP. Order
/// reconciliation reports such a payout as a difference.
#[utoipa::path(
    post,
    path = "/v1/refunds/{refundId}/return",
    operation_id = "refundsReturn",
    tag = "shop: payments and refunds",
    params(("refundId" = String, Path, description = "The refund ID."), IdempotencyHeaders),
    request_body(content = ReturnRefund, example = json!({"returnedVia": "bank"})),
    responses(
        (status = 200, description = "Recorded.", body = RefundReturnRecorded, example = result_example),
        ReturnRefundErrors,
    ),
    security(("apiKey" = ["payments:write"])),
)]
pub(crate) async fn return_refund(
    app: Data<AppState>,
    request: Idempotent<ReturnRefund>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Withdraw a refund
///
/// Undoes a refund that was recorded by mistake or deleted in the shop. The ERP cancels the credit
/// note and ships the goods that the refund had removed. `links.operation` succeeds once the ERP
/// has applied the change. If the connection doesn't support withdrawals, the service raises a
/// `refund_deleted` issue instead.
///
/// You can still retrieve the refund, which now has the status `withdrawn`. You can't reuse its
/// `externalRefundId`, because an ERP would treat a new refund with that ID as a duplicate.
#[utoipa::path(
    post,
    path = "/v1/refunds/{refundId}/withdraw",
    operation_id = "refundsWithdraw",
    tag = "shop: payments and refunds",
    params(("refundId" = String, Path, description = "The refund ID."), IdempotencyHeaders),
    request_body(content = WithdrawRefund, example = json!({})),
    responses(
        (status = 200, description = "Refund withdrawn.", body = RefundWithdrawn, example = withdrawn_example),
        WithdrawRefundErrors,
    ),
    security(("apiKey" = ["payments:write"])),
)]
pub(crate) async fn withdraw_refund(
    app: Data<AppState>,
    request: Idempotent<WithdrawRefund>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Get a refund
///
/// Returns the refund in normalised form. If an edit later reduces the order total, part of the
/// refund can be reclassified from `creditedAmount` to `repaidAmount`.
#[utoipa::path(
    get,
    path = "/v1/refunds/{refundId}",
    operation_id = "refundsGet",
    tag = "shop: payments and refunds",
    params(("refundId" = String, Path, description = "The refund ID.")),
    responses(
        (status = 200, description = "The refund.", body = RefundSchema, example = refund_example),
        GetRefundErrors,
    ),
    security(("apiKey" = ["payments:read"])),
)]
pub(crate) async fn get_refund(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::PaymentsRead)?;
    let refund = reader
        .find(
            find,
            Code::RefundNotFound,
            "There is no refund with this ID.",
        )
        .await?;
    Ok(HttpResponse::Ok().json(refund))
}

/// List an order's refunds
///
/// Returns all of the order's refunds, oldest first, including those that were withdrawn. Refunds
/// that staff have booked by hand count only in the order's `refundedAmount`.
#[utoipa::path(
    get,
    path = "/v1/orders/{orderId}/refunds",
    operation_id = "refundsList",
    tag = "shop: payments and refunds",
    params(("orderId" = String, Path, description = "The order ID.")),
    responses(
        (status = 200, description = "The refunds.", body = RefundList, example = json!({"refunds": [refund_example()]})),
        ListRefundsErrors,
    ),
    security(("apiKey" = ["payments:read"])),
)]
pub(crate) async fn list_refunds(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::PaymentsRead)?;
    let list = reader
        .find(
            of_order,
            Code::OrderNotFound,
            "There is no order with this ID.",
        )
        .await?;
    Ok(HttpResponse::Ok().json(list))
}

fn find(db: &mut Db, tenant_id: &TenantId, refund_id: &str) -> Result<Option<RefundView>, DbError> {
    db.snapshot(|db| {
        let Some(row) = refund::find(db, tenant_id, refund_id)? else {
            return Ok(None);
        };
        let ledger = stored_ledger::find(db, tenant_id, &row.order_id)?;
        ledger
            .map(|ledger| RefundView::new(row, &ledger))
            .transpose()
    })
}

fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<RefundList>, DbError> {
    db.snapshot(|db| {
        let Some(ledger) = stored_ledger::find(db, tenant_id, order_id)? else {
            return Ok(None);
        };
        let refunds = refund::including_withdrawn(db, tenant_id, order_id)?
            .into_iter()
            .map(|row| RefundView::new(row, &ledger))
            .collect::<Result<_, _>>()?;
        Ok(Some(RefundList { refunds }))
    })
}

command_schemas! {
    CreateRefund => RefundRecorded("refundId");
    WithdrawRefund => RefundWithdrawn("refundId");
    ReturnRefund => RefundReturnRecorded("refundId");
}

error_responses! {
    CreateRefundErrors = Command + [OrderNotFound, DuplicateRefund, CurrencyMismatch, RefundTooHigh];
    ReturnRefundErrors = Command + [RefundNotFound, OrderClosed];
    WithdrawRefundErrors = Command + [RefundNotFound, RefundAlreadyWithdrawn];
    GetRefundErrors = Read + [Forbidden, MalformedRequest, RefundNotFound];
    ListRefundsErrors = Read + [Forbidden, MalformedRequest, OrderNotFound];
}

/// The refunds of an order.
#[derive(Serialize, ToSchema)]
struct RefundList {
    /// The refunds, oldest first.
    #[schema(value_type = Vec<RefundSchema>)]
    refunds: Vec<RefundView>,
}

struct RefundSchema;
impl_schema!(RefundSchema, "Refund", |schemas| schemas
    .flattened::<RefundView>(Refund::SCHEMA, &[]));

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct RefundView {
    /// The refund ID.
    refund_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    #[schema(schema_with = CREDITED_AMOUNT)]
    credited_amount: String,
    #[schema(schema_with = REPAID_AMOUNT)]
    repaid_amount: String,
    /// The operation that recorded the refund.
    operation_id: String,
    /// When the refund was recorded, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// The submitted fields. Their schema comes from [`Refund`].
    #[serde(flatten)]
    #[schema(ignore)]
    content: Json,
    #[schema(schema_with = LINKS)]
    links: Links,
}

impl RefundView {
    fn new(row: RefundRow, ledger: &Ledger) -> Result<RefundView, DbError> {
        let content = model::json::parse(row.document.as_bytes())
            .map_err(|_| DbError::Bug("a stored refund is not valid JSON".to_owned()))?;

        // A refund that is withdrawn has no entry.
        let entry = ledger.refund(&row.refund_id);
        Ok(RefundView {
            links: Links::default()
                .with("self", refund_path(&row.refund_id))
                .with("order", order_path(&row.order_id))
                .with("operation", operation_path(&row.operation_id)),
            status: match row.withdrawn_at {
                Some(_) => "withdrawn",
                None => "refunded",
            },
            credited_amount: decimal(entry.map_or_default(RefundEntry::credited)),
            repaid_amount: decimal(entry.map_or_default(|entry| entry.split.repaid)),
            refund_id: row.refund_id,
            operation_id: row.operation_id.into(),
            created_at: db::rfc3339(row.created_at),
            content,
        })
    }
}

const STATUS: SchemaFn = || {
    one_of(
        &["refunded", "withdrawn"],
        "The refund's status. A `withdrawn` refund doesn't credit or repay anything.",
    )
};
pub(super) const CREDITED_AMOUNT: SchemaFn = || {
    decimal_text(
        "The part of `amount` that reduces what the customer is charged. This is the amount of the \
         credit note.",
    )
};
pub(super) const REPAID_AMOUNT: SchemaFn = || {
    decimal_text(
        "The part of `amount` that returns an overpayment. No credit note is issued for this part.",
    )
};
const LINKS: SchemaFn = || schemas::links(&["self", "order", "operation"]);

const EXAMPLE_ID: &str = "ref_019adb5a34c27f10b6c9f1b0d5a1e9c4";

fn result_example() -> Value {
    command_result("refunded", "refundId", EXAMPLE_ID, &refund_path(EXAMPLE_ID))
}

fn withdrawn_example() -> Value {
    command_result(
        "withdrawn",
        "refundId",
        EXAMPLE_ID,
        &refund_path(EXAMPLE_ID),
    )
}

fn refund_example() -> Value {
    json!({
        "refundId": EXAMPLE_ID,
        "status": "refunded",
        "creditedAmount": "19.95",
        "repaidAmount": "0",
        "operationId": OPERATION_ID,
        "createdAt": TIMESTAMP,
        "orderId": ORDER_ID,
        "amount": "19.95",
        "currency": "EUR",
        "externalRefundId": "87",
        "links": { "self": refund_path(EXAMPLE_ID), "order": ORDER_PATH, "operation": OPERATION_PATH },
    })
}
