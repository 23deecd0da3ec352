//! `GET /v1/orders/{orderId}` and `GET /v1/orders`: orders as they were sent, normalised, with what has become of them.

use std::slice;

use actix_web::http::header::{CACHE_CONTROL, ContentType, ETAG, EntityTag, Header, IfNoneMatch};
use actix_web::{HttpRequest, HttpResponse};
use diesel::prelude::*;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Ref;
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder};

use super::document::headers::RequestHeader;
use super::document::schemas::{Schemas, Shown, decimal_text, links, one_of};
use super::operations;
use super::page::{self, Parameter, Query, Values};
use super::read::{Access, Read, Reader, ok, written};
use super::shipments;
use crate::body::Body;
use crate::db::schema::orders;
use crate::db::{self, Cursor, Db, DbError, PlannedAnew};
use crate::idempotency::response::operation_path;
use crate::json::{self, Json};
use crate::on_db;
use crate::order::rows::{self, order_path};
use crate::order::{Fulfilment, Order, Status};
use crate::problem::{Code, Links, Problem};
use crate::search::{self, Filter, Keys};
use crate::shipment::{self, ShipmentRow};

/// `GET /v1/orders/{orderId}`.
pub static GET: Read = Read {
    path: "/v1/orders/{orderId}",
    route: |read| read.to(get),
    name: "ordersGet",
    tag: "orders",
    access: Access::Scope("orders:read"),
    summary: "Read an order",
    description: "The order as it was sent, normalised: decimals as text without trailing zeros, instants in UTC, codes in \
        upper case, defaults filled in, absent members absent; and beside that what has become of it. The `ETag` changes \
        with every visible change, the ERP's included; `If-None-Match` with the one that you have is answered by 304.",
    query: &[],
    headers: &[RequestHeader::IfNoneMatch],
    answer: |schemas| schemas.named("Order", |schemas| schema(schemas, &[])).into(),
    example: || EXAMPLE.to_owned(),
    problems: &[Code::OrderNotFound],
};

/// `GET /v1/orders`.
pub static LIST: Read = Read {
    path: "/v1/orders",
    route: |read| read.to(list),
    name: "ordersList",
    tag: "orders",
    access: Access::Scope("orders:read"),
    summary: "List orders",
    description: "Newest first, in pages. Entries are the orders without `items`, addresses and `extensions`. Orders that are \
        made while you turn the pages do not move those that you have not seen. A page may hold fewer orders than `limit`, and \
        even none, with more behind it: very large orders share a page with few others, and a rare `status` is looked for in \
        50,000 orders at a time. The last page is the one whose `nextCursor` is `null`.",
    query: &[
        page::LIMIT,
        page::CURSOR,
        Parameter {
            name: "q",
            doc: "Only orders that have this very name: our id of the order or of one of its operations, the shop's id or number \
                of the order, the ERP's number, the `customerId`, the customer's e-mail address in any case, or the idempotency \
                key of one of its commands. Of a name that many orders share, the newest 1,000. Without the scope \
                `operations:read`, only operations and keys of the asking client count.",
            values: Values::Text("A whole name, not a part of one."),
        },
        Parameter { name: "status", doc: "Only orders in this state.", values: Values::State(Status::TEXTS) },
        Parameter {
            name: "channel",
            doc: "Only orders of this channel; empty is the orders without one.",
            values: Values::Text("A channel."),
        },
        Parameter {
            name: "externalOrderId",
            doc: "Only the orders with this technical id of the shop: one a channel. Without `channel`, the first 2,000 channels are looked at.",
            values: Values::Text("The shop's id."),
        },
        Parameter {
            name: "customerId",
            doc: "Only orders of this customer.",
            values: Values::Text("The shop's id of the customer."),
        },
        Parameter { name: "createdFrom", doc: "Only orders made at this moment or later.", values: Values::Instant },
        Parameter { name: "createdTo", doc: "Only orders made before this moment.", values: Values::Instant },
        Parameter {
            name: "changedSince",
            doc: "Only orders that changed after they were made, at this moment or later: by the ERP's answer, a payment, a refund, a \
                shipment or a cancel. Ask from five minutes before your last question began, because a change shows only when it commits.",
            values: Values::Instant,
        },
    ],
    headers: &[],
    answer: |schemas| {
        schemas.named("OrderEntry", |schemas| schema(schemas, NOT_IN_LISTS));
        schemas.of::<Page>()
    },
    example: || {
        let mut entry: serde_json::Value = serde_json::from_str(EXAMPLE).expect("the example is JSON");
        entry.as_object_mut().expect("the example is an object").remove("items");
        serde_json::json!({ "orders": [entry], "nextCursor": null }).to_string()
    },
    problems: &[Code::InvalidParameter],
};

const EXAMPLE: &str = r#"{"orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","status":"accepted","erpReference":null,
    "paidAmount":"0","refundedAmount":"0","fulfilment":"open","shipments":[],"operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","createdAt":"2026-12-02T08:15:31.402611Z",
    "updatedAt":"2026-12-02T08:15:31.402611Z","customerId":"cus_123","currency":"EUR","pricesIncludeTax":false,
    "items":[{"kind":"product","sku":"ABC","qty":"2","unit":"C62","priceBaseQty":"1"}],
    "links":{"self":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4",
    "operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b"}}"#;

/// The members that a list leaves out: they can be large, or are personal without need.
const NOT_IN_LISTS: &[&str] = &["billingAddress", "shippingAddress", "extensions", "items"];

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct View {
    /// The id of the order.
    order_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The ERP's own number of the order, once it has it.
    #[schema(required)]
    erp_reference: Option<String>,
    #[schema(schema_with = PAID_AMOUNT)]
    paid_amount: String,
    #[schema(schema_with = REFUNDED_AMOUNT)]
    refunded_amount: String,
    #[schema(schema_with = FULFILMENT)]
    fulfilment: &'static str,
    /// What has left the warehouse, the oldest first.
    #[schema(ignore)]
    shipments: Vec<shipments::View>,
    /// What is still to be shipped. Only while `fulfilment` is `partly`, and not in lists.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(inline)]
    open_items: Vec<shipments::OpenItem>,
    /// The operation that wrote the order.
    operation_id: String,
    /// When the order was written down, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// When the order changed last, in UTC.
    #[schema(format = DateTime)]
    updated_at: String,
    /// When everything that names a person was taken out of the order, in UTC. Absent: it is as it was sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    erased_at: Option<String>,
    /// The members that were sent: [`Order`] tells the contract document of them.
    #[serde(flatten)]
    #[schema(ignore)]
    sent: Json,
    #[schema(ignore)]
    links: Links,
}

const STATUS: Shown = || one_of(Status::TEXTS, "What has become of the order; `confirmed` means that the ERP has it.");
const PAID_AMOUNT: Shown = || decimal_text("The sum of the payments recorded for the order.");
const REFUNDED_AMOUNT: Shown = || decimal_text("The sum of the refunds recorded for the order.");
const FULFILMENT: Shown = || one_of(Fulfilment::TEXTS, "How much of the order has left the warehouse.");

const SHIPMENTS: &str = "What has left the warehouse, the oldest first.";

fn schema(schemas: &mut Schemas, left_out: &[&str]) -> ObjectBuilder {
    let shipments = ArrayBuilder::new().items(shipments::schema(schemas)).description(Some(SHIPMENTS));
    schemas
        .beside::<View>(Order::TABLE, left_out)
        .property("shipments", shipments)
        .required("shipments")
        .property("links", links(&["self", "operation"]))
        .required("links")
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OrderPage)]
struct Page {
    #[schema(schema_with = ENTRIES)]
    orders: Vec<View>,
    /// The cursor of the next page; `null` on the last.
    #[schema(required)]
    next_cursor: Option<String>,
}

const ENTRIES: fn() -> ArrayBuilder =
    || ArrayBuilder::new().items(Ref::from_schema_name("OrderEntry")).description(Some("The orders of the page."));

/// An order's row, without the columns that only commands need.
#[derive(Debug, Queryable, Selectable)]
#[diesel(table_name = orders)]
struct Row {
    order_id: String,
    operation_id: String,
    status: Status,
    erp_reference: Option<String>,
    paid_amount: String,
    refunded_amount: String,
    fulfilment: Fulfilment,
    document: String,
    version: i64,
    created_at: db::Timestamp,
    updated_at: db::Timestamp,
    erased_at: Option<db::Timestamp>,
}

impl Row {
    /// Shows the order with its lines, or as an entry of a list.
    fn view(self, lines: Option<&[String]>, shipped: Vec<ShipmentRow>) -> Result<View, DbError> {
        let Json::Object(mut sent) = stored(&self.document)? else {
            return Err(DbError::Bug("a stored order is not an object".to_owned()));
        };
        match lines {
            Some(lines) => {
                let items = lines.iter().map(|line| stored(line)).collect::<Result<_, _>>()?;
                sent.push(("items".into(), Json::Array(items)));
            }
            None => sent.retain(|(name, _)| !NOT_IN_LISTS.contains(&name.as_ref())),
        }
        Ok(View {
            links: Links::default()
                .with("self", order_path(&self.order_id))
                .with("operation", operation_path(&self.operation_id)),
            order_id: self.order_id,
            status: self.status.as_str(),
            erp_reference: self.erp_reference,
            paid_amount: self.paid_amount,
            refunded_amount: self.refunded_amount,
            fulfilment: self.fulfilment.as_str(),
            open_items: match (self.fulfilment, lines) {
                (Fulfilment::Partly, Some(lines)) => shipments::open_items(lines, &shipped)?,
                _ => Vec::new(),
            },
            shipments: shipped.into_iter().map(shipments::View::of).collect::<Result<_, _>>()?,
            operation_id: self.operation_id,
            created_at: db::rfc3339(self.created_at),
            updated_at: db::rfc3339(self.updated_at),
            erased_at: self.erased_at.map(db::rfc3339),
            sent: Json::Object(sent),
        })
    }
}

fn stored(document: &str) -> Result<Json, DbError> {
    json::parse(document.as_bytes()).map_err(|error| DbError::Bug(format!("a stored document cannot be read: {error}")))
}

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let (version, order) = reader.find(find, Code::OrderNotFound, "There is no order with this id.").await?;
    let etag = EntityTag::new_strong(version.to_string());
    if is_known(&reader.request, &etag) {
        return Ok(HttpResponse::NotModified().insert_header((ETAG, etag)).finish());
    }
    Ok(HttpResponse::Ok()
        .insert_header((ETAG, etag))
        .insert_header((CACHE_CONTROL, "private, no-cache"))
        .content_type(ContentType::json())
        .body(order))
}

/// Whether the client has this very version (RFC 9110, section 13.1.2: weak comparison).
fn is_known(request: &HttpRequest, etag: &EntityTag) -> bool {
    match IfNoneMatch::parse(request) {
        Ok(IfNoneMatch::Any) => true,
        Ok(IfNoneMatch::Items(tags)) => tags.iter().any(|tag| tag.weak_eq(etag)),
        Err(_) => false,
    }
}

/// The version of an order, and the order as text.
fn find(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Option<(i64, String)>, DbError> {
    db.snapshot(|db| {
        let row: Option<Row> = on_db!(&mut *db, conn => orders::table
            .find((tenant_id, order_id))
            .select(Row::as_select())
            .first(conn)
            .optional())?;
        let Some(order) = row else { return Ok(None) };
        let lines = rows::lines(db, tenant_id, order_id)?;
        let shipped = shipped(db, tenant_id, slice::from_ref(&order))?;
        Ok(Some((order.version, written(&order.view(Some(&lines), shipped)?))))
    })
}

/// What was shipped of these orders. Most often nothing was, and nothing is asked.
fn shipped(db: &mut Db, tenant_id: &str, orders: &[Row]) -> Result<Vec<ShipmentRow>, DbError> {
    let orders = orders.iter().filter(|order| order.fulfilment != Fulfilment::Open);
    let order_ids: Vec<&str> = orders.map(|order| order.order_id.as_str()).collect();
    shipment::of_orders(db, tenant_id, &order_ids)
}

async fn list(reader: Reader) -> Result<HttpResponse, Problem> {
    let query = Query::read(&reader.request, LIST.query).checked()?;
    let client_id = (!reader.caller.has_scope(operations::SCOPE)).then(|| reader.caller.client_id.clone());
    let page = reader.run(move |db, tenant_id| {
        let keys = client_id.as_deref().map_or(Keys::OfTenant, Keys::OfClient);
        let ids = query.text("q").map(|name| search::orders(db, tenant_id, name, keys)).transpose()?;
        let text = |name| query.text(name).map(str::to_owned);
        let filter = Filter {
            ids,
            status: query.text("status").and_then(Status::from_text),
            channel: text("channel"),
            external_order_id: text("externalOrderId"),
            customer_id: text("customerId"),
            from: query.instant("createdFrom"),
            to: query.instant("createdTo"),
            changed_since: query.instant("changedSince"),
            after: query.cursor(),
        };
        let page = search::page(db, tenant_id, &filter, query.limit())?;
        Ok(written(&Page {
            orders: entries(db, tenant_id, &page.ids)?,
            next_cursor: page.next.as_ref().map(Cursor::encode),
        }))
    });
    Ok(ok(page.await?))
}

/// These orders as entries of a list, the newest first.
fn entries(db: &mut Db, tenant_id: &str, ids: &[String]) -> Result<Vec<View>, DbError> {
    let rows: Vec<Row> = on_db!(&mut *db, conn => PlannedAnew(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(ids))
        .order((orders::created_at.desc(), orders::order_id.desc()))
        .select(Row::as_select()))
        .load(conn))?;
    let mut shipped = shipped(db, tenant_id, &rows)?;
    let view = |row: Row| {
        let of_order = shipped.extract_if(.., |shipment| shipment.order_id == row.order_id).collect();
        row.view(None, of_order)
    };
    rows.into_iter().map(view).collect()
}
