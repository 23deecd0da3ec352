//! `GET /v1/shipments/{shipmentId}`: a shipment as it stands. Its order tells it in the same words.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Ref;

use super::document::schemas::{self, Schemas, Shown, one_of};
use super::error::problem_of;
use super::read::{Access, Read, Reader};
use crate::body::Body;
use crate::commands::create_shipment::shipment_path;
use crate::db::{self, DbError};
use crate::idempotency::response::operation_path;
use crate::json::{self, Json};
use crate::order::rows::{self, order_path};
use crate::order::{Fulfilment, OrderLine};
use crate::problem::{Code, Links, Problem};
use crate::shipment::{self, Shipment, ShipmentRow};

/// `GET /v1/shipments/{shipmentId}`.
pub static GET: Read = Read {
    path: "/v1/shipments/{shipmentId}",
    route: |read| read.to(get),
    name: "shipmentsGet",
    tag: "shipments",
    access: Access::Scope("shipments:read"),
    summary: "Read a shipment",
    description: "The shipment as it was sent, normalised, with all that it holds, and beside that what the service knows. `items` \
        lists the lines of the order that have a `lineId`.",
    query: &[],
    headers: &[],
    answer: |schemas| schema(schemas).into(),
    example: || {
        r#"{"shipmentId":"shp_019adb5a34c27f10b6c9f1b0d5a1e9c4","status":"shipped",
        "operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","createdAt":"2026-12-04T16:20:02.402611Z",
        "updatedAt":"2026-12-04T16:20:02.402611Z","orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "externalShipmentId":"OUT/00017","carrier":"DHL","trackingNumber":"JD014600003SE","items":[{"lineId":"1","qty":"1"}],
        "links":{"self":"/v1/shipments/shp_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "order":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b"}}"#
            .to_owned()
    },
    problems: &[Code::ShipmentNotFound],
};

/// A shipment as the API tells it.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct View {
    /// The id of the shipment.
    shipment_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The operation that wrote the shipment.
    operation_id: String,
    /// When the shipment was written down, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// When the shipment changed last, in UTC.
    #[schema(format = DateTime)]
    updated_at: String,
    /// What is known of the shipment: [`Shipment`] tells the contract document of it.
    #[serde(flatten)]
    #[schema(ignore)]
    known: Json,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const STATUS: Shown = || one_of(&["shipped"], "Always `shipped`.");
const LINKS: Shown = || schemas::links(&["self", "order", "operation"]);

/// The schema of a shipment.
pub fn schema(schemas: &mut Schemas) -> Ref {
    schemas.named("Shipment", |schemas| schemas.beside::<View>(Shipment::TABLE, &[]))
}

impl View {
    /// Shows a stored shipment.
    pub fn of(row: ShipmentRow) -> Result<View, DbError> {
        let unreadable = |_| DbError::Bug("a stored shipment cannot be read".to_owned());
        Ok(View {
            known: json::parse(row.document.as_bytes()).map_err(unreadable)?,
            links: Links::default()
                .with("self", shipment_path(&row.shipment_id))
                .with("order", order_path(&row.order_id))
                .with("operation", operation_path(&row.operation_id)),
            shipment_id: row.shipment_id,
            status: "shipped",
            operation_id: row.operation_id,
            created_at: db::rfc3339(row.created_at),
            updated_at: db::rfc3339(row.updated_at),
        })
    }
}

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let found = reader.find(shipment::find, Code::ShipmentNotFound, "There is no shipment with this id.").await?;
    let view = View::of(found).map_err(|fault| problem_of(&reader.request, &fault))?;
    Ok(HttpResponse::Ok().json(view))
}

/// What is still to be shipped of a line.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct OpenItem {
    /// The `lineId` of the line, where it has one.
    #[schema(required)]
    line_id: Option<String>,
    /// Its `sku`, where it has one.
    #[schema(required)]
    sku: Option<String>,
    /// How much, as a decimal.
    qty: String,
}

/// What is open of the stored lines of an order that has left in part.
pub(super) fn open_items(lines: &[String], shipped: &[ShipmentRow]) -> Result<Vec<OpenItem>, DbError> {
    let (shipped, mut open) = (shipment::read(shipped)?, Vec::new());
    for line in lines {
        let line: OrderLine = rows::read(line)?;
        let qty = shipment::open_of(&line, &shipped, Fulfilment::Partly);
        if !qty.is_zero() {
            open.push(OpenItem { line_id: line.line_id, sku: line.sku, qty: qty.normalize().to_string() });
        }
    }
    Ok(open)
}
