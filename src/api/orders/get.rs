//! `GET /v1/orders/{orderId}`: one order, with its balance, payments and shipments.

use std::slice;

use actix_web::http::header::{CACHE_CONTROL, ContentType, ETAG, EntityTag, Header, IfNoneMatch};
use actix_web::{HttpRequest, HttpResponse};
use diesel::prelude::*;
use serde_json::{Value, json};
use utoipa::PartialSchema;
use utoipa::openapi::schema::ArrayBuilder;

use super::view::{OrderView, Row, entry_example, load_shipments, order_schema};
use crate::access::api_key::Scope;
use crate::api::annotations::errors::error_responses;
use crate::api::annotations::schemas::impl_schema;
use crate::api::balance::{self, BalanceView};
use crate::api::http::error::ApiError;
use crate::api::http::reader::{Reader, to_json};
use crate::api::payments::{PaymentView, payment_schema};
use crate::api::shipments;
use crate::db::schema::orders;
use crate::db::{Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::orders::rows::{order, payment};
use crate::orders::stored_ledger;
use crate::problem::Code;

/// Get an order
///
/// Returns the order's current state, `balance`, payments, shipments and content. The content is
/// normalised: decimals are strings without trailing zeros, timestamps are in UTC, codes are in
/// upper case and defaults are filled in. The `ETag` changes whenever the response does, including
/// after changes from the ERP.
#[utoipa::path(
    get,
    path = "/v1/orders/{orderId}",
    operation_id = "ordersGet",
    tag = "shop: orders",
    params(
        ("orderId" = String, Path, description = "The order ID."),
        ("If-None-Match" = Option<String>, Header, nullable = false, description = "A cached `ETag`."),
    ),
    responses(
        (
            status = 200,
            description = "The order.",
            headers(
                ("ETag" = String, description = "The version of the order."),
                ("Cache-Control" = String, description = "`private, no-cache`"),
            ),
            body = OrderSchema,
            example = order_example,
        ),
        (
            status = 304,
            description = "The cached version is current.",
            headers(
                ("ETag" = String, description = "The version of the order."),
                ("Cache-Control" = String, description = "`private, no-cache`"),
            ),
        ),
        GetOrderErrors,
    ),
    security(("apiKey" = ["orders:read"])),
)]
pub(crate) async fn get_order(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::OrdersRead)?;
    let (version, order) = reader
        .find(find, Code::OrderNotFound, "There is no order with this ID.")
        .await?;
    let etag = EntityTag::new_strong(version.to_string());

    // The client may keep the order, provided that it revalidates its copy with the `ETag`.
    let cache_control = (CACHE_CONTROL, "private, no-cache");
    if is_cached(&reader.request, &etag) {
        return Ok(HttpResponse::NotModified()
            .insert_header((ETAG, etag))
            .insert_header(cache_control)
            .finish());
    }
    Ok(HttpResponse::Ok()
        .insert_header((ETAG, etag))
        .insert_header(cache_control)
        .content_type(ContentType::json())
        .body(order))
}

error_responses! {
    GetOrderErrors = Read + [Forbidden, MalformedRequest, InvalidParameter, OrderNotFound];
}

struct OrderSchema;
impl_schema!(OrderSchema, "Order", |schemas| {
    let payments = ArrayBuilder::new()
        .items(schemas.named("Payment", payment_schema))
        .description(Some(
            "The recorded payments, oldest first. A payment that an operator has booked by hand \
             appears only in `balance`.",
        ));

    order_schema(schemas, &[])
        .property("balance", BalanceView::schema())
        .required("balance")
        .property("payments", payments)
        .required("payments")
});

/// Whether `If-None-Match` has this version (weak comparison; RFC 9110, section 13.1.2).
fn is_cached(request: &HttpRequest, etag: &EntityTag) -> bool {
    match IfNoneMatch::parse(request) {
        Ok(IfNoneMatch::Any) => true,
        Ok(IfNoneMatch::Items(tags)) => tags.iter().any(|tag| tag.weak_eq(etag)),
        Err(_) => false,
    }
}

/// Loads an order as its version and its response body.
fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<(i64, String)>, DbError> {
    db.snapshot(|db| {
        let row: Option<Row> = on_db!(&mut *db, |conn| orders::table
            .find((tenant_id, order_id))
            .select(Row::as_select())
            .first(conn)
            .optional())?;
        let Some(order) = row else { return Ok(None) };
        let lines = order::lines(db, tenant_id, order_id)?;
        let shipped = load_shipments(db, tenant_id, slice::from_ref(&order))?;
        let Some(ledger) = stored_ledger::find(db, tenant_id, order_id)? else {
            return Ok(None);
        };
        let payments = payment::of_order(db, tenant_id, order_id)?
            .into_iter()
            .map(PaymentView::from_row)
            .collect::<Result<Vec<_>, _>>()?;

        let version = order.version;
        let view = OrderView {
            open_items: shipments::open_items(&ledger),
            balance: Some(BalanceView::of(&ledger)),
            payments: Some(payments),
            ..order.view(Some(&lines), shipped)?
        };
        Ok(Some((version, to_json(&view))))
    })
}

fn order_example() -> Value {
    let mut order = entry_example();
    order["items"] = json!([{ "kind": "product", "sku": "ABC", "qty": "2", "unit": "C62", "priceBaseQty": "1" }]);
    order["items"][0]["lineId"] = json!("1");
    order["totals"] = json!({ "gross": "39.9" });
    order["balance"] = balance::example();
    order["payments"] = json!([]);
    order
}
