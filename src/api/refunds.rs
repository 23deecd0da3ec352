//! `GET /v1/refunds/{refundId}`: a refund as it was sent, normalised, and beside that what the service knows.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::schemas::{self, Shown, one_of};
use super::error::problem_of;
use super::read::{Access, Read, Reader};
use crate::body::Body;
use crate::commands::create_refund::refund_path;
use crate::db::{self, DbError};
use crate::idempotency::response::operation_path;
use crate::json::{self, Json};
use crate::order::rows::order_path;
use crate::problem::{Code, Links, Problem};
use crate::refund::{self, Refund};

/// `GET /v1/refunds/{refundId}`.
pub static GET: Read = Read {
    path: "/v1/refunds/{refundId}",
    route: |read| read.to(get),
    name: "refundsGet",
    tag: "refunds",
    access: Access::Scope("payments:read"),
    summary: "Read a refund",
    description: "The refund as it was sent, normalised, and beside that what the service knows.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.named("Refund", |schemas| schemas.beside::<View>(Refund::TABLE, &[])).into(),
    example: || {
        r#"{"refundId":"ref_019adb5a34c27f10b6c9f1b0d5a1e9c4","status":"refunded",
        "operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","createdAt":"2026-12-09T10:00:02.402611Z",
        "orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","amount":"19.95","currency":"EUR","externalRefundId":"87",
        "links":{"self":"/v1/refunds/ref_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "order":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b"}}"#
            .to_owned()
    },
    problems: &[Code::RefundNotFound],
};

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct View {
    /// The id of the refund.
    refund_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The operation that wrote the refund.
    operation_id: String,
    /// When the refund was written down, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// The members that were sent: [`Refund`] tells the contract document of them.
    #[serde(flatten)]
    #[schema(ignore)]
    sent: Json,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const STATUS: Shown = || one_of(&["refunded"], "Always `refunded`.");
const LINKS: Shown = || schemas::links(&["self", "order", "operation"]);

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let refund = reader.find(refund::find, Code::RefundNotFound, "There is no refund with this id.").await?;
    let sent = json::parse(refund.document.as_bytes())
        .map_err(|_| problem_of(&reader.request, &DbError::Bug("a stored refund cannot be read".to_owned())))?;
    Ok(HttpResponse::Ok().json(View {
        links: Links::default()
            .with("self", refund_path(&refund.refund_id))
            .with("order", order_path(&refund.order_id))
            .with("operation", operation_path(&refund.operation_id)),
        refund_id: refund.refund_id,
        status: "refunded",
        operation_id: refund.operation_id,
        created_at: db::rfc3339(refund.created_at),
        sent,
    }))
}
