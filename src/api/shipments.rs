//! Shipments: record, update tracking, and read.

use actix_web::HttpResponse;
use actix_web::web::Data;
use ledger::{Fulfilment, Ledger};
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
use crate::commands::create_shipment::{CreateShipment, shipment_path};
use crate::commands::track_shipment::TrackShipment;
use crate::db::{self, DbError};
use crate::idempotency::response::operation_path;
use crate::orders::rows::order::order_path;
use crate::orders::rows::shipment::{self, Shipment, ShipmentRow};
use crate::problem::{Code, Links};

/// Report a shipment
///
/// Call this from your ERP to add a shipment to an order and update its `fulfilment` (`open`,
/// `partly` or `shipped`). If you omit `items`, the shipment contains everything that's left to
/// ship. You can report a shipment regardless of the order's status. If the order's shop is
/// connected, the operation completes once the shop has been notified.
///
/// Identify the order by `orderId` or `reference`. `externalShipmentId` is permanently unique per
/// order, regardless of the idempotency key. If the service already has the shipment, perhaps from
/// the ERP's sales order report, the request returns `DuplicateShipment`. You need to act only if
/// `details` lists fields that differ, such as a new tracking number.
///
/// If the shipment contains more than is left to ship, the request returns `ShippedTooMuch`, and
/// `details` lists the affected lines. You also get this error if this is the order's 100th
/// shipment and it doesn't complete the order.
#[utoipa::path(
    post,
    path = "/v1/shipments",
    operation_id = "shipmentsCreate",
    tag = "ERP",
    params(IdempotencyHeaders),
    request_body(
        content = CreateShipment,
        examples(
            ("1-all-open-items" = (
                summary = "All open items",
                value = json!({
                    "orderId": ORDER_ID,
                    "externalShipmentId": "OUT/00017",
                    "carrier": "DHL",
                    "trackingNumber": "JD014600003SE",
                    "trackingUrl": "https://carrier.example/JD014600003SE",
                }),
            )),
            ("2-partial" = (
                summary = "Partial",
                value = json!({
                    "orderId": ORDER_ID,
                    "externalShipmentId": "OUT/00018",
                    "shippedAt": "2026-03-04T16:20:00Z",
                    "items": [{"lineId": "1", "qty": 1}],
                }),
            )),
        ),
    ),
    responses(
        (status = 201, description = "Shipment recorded.", body = ShipmentRecorded, example = result_example),
        CreateShipmentErrors,
    ),
    security(("apiKey" = ["shipments:write"])),
)]
pub(crate) async fn create_shipment(
    app: Data<AppState>,
    request: Idempotent<CreateShipment>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Update a shipment's tracking details
///
/// Replaces the carrier, tracking number, tracking URL and shipping time. Fields that you omit are
/// cleared. If anything changed, the order gets a new `ETag` and the connected shop, if any, is
/// notified. If the order's personal data has been erased (see `erasedAt`), the service doesn't
/// store the tracking number or URL.
///
/// Identify the shipment by its order and its `externalShipmentId`. If you identify the order by
/// `reference`, your ERP doesn't need to store the service's IDs.
///
/// If the service's database is restored from a backup, those IDs can change and recent shipments
/// can be missing. If the request returns `ShipmentNotFound` after a restore, report the shipment
/// again.
#[utoipa::path(
    put,
    path = "/v1/shipments",
    operation_id = "shipmentsTrack",
    tag = "ERP",
    params(IdempotencyHeaders),
    request_body(
        content = TrackShipment,
        example = json!({
            "orderId": ORDER_ID,
            "externalShipmentId": "OUT/00017",
            "carrier": "DHL",
            "trackingNumber": "JD014600003SE",
        }),
    ),
    responses(
        (status = 200, description = "Tracking details stored.", body = ShipmentTracked, example = result_example),
        TrackShipmentErrors,
    ),
    security(("apiKey" = ["shipments:write"])),
)]
pub(crate) async fn track_shipment(
    app: Data<AppState>,
    request: Idempotent<TrackShipment>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Get a shipment
///
/// Returns the shipment in normalised form. `items` lists the shipped order lines that have a
/// `lineId`.
#[utoipa::path(
    get,
    path = "/v1/shipments/{shipmentId}",
    operation_id = "shipmentsGet",
    tag = "shop: orders",
    params(("shipmentId" = String, Path, description = "The shipment ID.")),
    responses(
        (status = 200, description = "The shipment.", body = ShipmentSchema, example = shipment_example),
        GetShipmentErrors,
    ),
    security(("apiKey" = ["shipments:read"])),
)]
pub(crate) async fn get_shipment(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::ShipmentsRead)?;
    let found = reader
        .find(
            shipment::find,
            Code::ShipmentNotFound,
            "There is no shipment with this ID.",
        )
        .await?;
    let view =
        ShipmentView::from_row(found).map_err(|error| problem_of(&reader.request, &error))?;
    Ok(HttpResponse::Ok().json(view))
}

command_schemas! {
    CreateShipment => ShipmentRecorded("shipmentId");
    TrackShipment => ShipmentTracked("shipmentId");
}

error_responses! {
    CreateShipmentErrors = Command + [OrderNotFound, ErpReferenceMismatch, DuplicateShipment, ShippedTooMuch];
    TrackShipmentErrors = Command + [OrderNotFound, ErpReferenceMismatch, ShipmentNotFound, OrderClosed];
    GetShipmentErrors = Read + [Forbidden, MalformedRequest, ShipmentNotFound];
}

/// A shipment of an order.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ShipmentView {
    /// The shipment ID.
    shipment_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// The operation that recorded the shipment.
    operation_id: String,
    /// When the shipment was recorded, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    /// When the shipment last changed, in UTC.
    #[schema(format = DateTime)]
    updated_at: String,
    /// The submitted fields. Their schema comes from [`Shipment`].
    #[serde(flatten)]
    #[schema(ignore)]
    content: Json,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const STATUS: SchemaFn = || one_of(&["shipped"], "Always `shipped`.");
const LINKS: SchemaFn = || schemas::links(&["self", "order", "operation"]);

struct ShipmentSchema;
impl_schema!(ShipmentSchema, "Shipment", shipment_schema);

pub(super) fn shipment_schema(schemas: &mut Schemas) -> ObjectBuilder {
    schemas.flattened::<ShipmentView>(Shipment::SCHEMA, &[])
}

impl ShipmentView {
    /// Builds the view of a stored shipment.
    pub(crate) fn from_row(row: ShipmentRow) -> Result<ShipmentView, DbError> {
        let unreadable = |_| DbError::Bug("a stored shipment is not valid JSON".to_owned());
        Ok(ShipmentView {
            content: model::json::parse(row.document.as_bytes()).map_err(unreadable)?,
            links: Links::default()
                .with("self", shipment_path(&row.shipment_id))
                .with("order", order_path(&row.order_id))
                .with("operation", operation_path(&row.operation_id)),
            shipment_id: row.shipment_id,
            status: "shipped",
            operation_id: row.operation_id.into(),
            created_at: db::rfc3339(row.created_at),
            updated_at: db::rfc3339(row.updated_at),
        })
    }
}

/// The quantity of an order line that hasn't been shipped or refunded.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct OpenItem {
    /// The line's `lineId`, if it has one.
    #[schema(required)]
    line_id: Option<String>,
    /// The line's `sku`, if it has one.
    #[schema(required)]
    sku: Option<String>,
    /// The quantity, as a decimal string.
    qty: String,
}

/// The unshipped quantities of an order, if it is partly shipped.
pub(super) fn open_items(ledger: &Ledger) -> Vec<OpenItem> {
    let open = ledger
        .goods()
        .filter(|(_, goods)| ledger.fulfilment() == Fulfilment::Partly && !goods.open().is_zero());
    open.map(|(line, goods)| OpenItem {
        line_id: line.line_id.clone(),
        sku: line.sku.clone(),
        qty: goods.open().normalize().to_string(),
    })
    .collect()
}

const EXAMPLE_ID: &str = "shp_019adb5a34c27f10b6c9f1b0d5a1e9c4";

fn result_example() -> Value {
    command_result(
        "shipped",
        "shipmentId",
        EXAMPLE_ID,
        &shipment_path(EXAMPLE_ID),
    )
}

fn shipment_example() -> Value {
    json!({
        "shipmentId": EXAMPLE_ID,
        "status": "shipped",
        "operationId": OPERATION_ID,
        "createdAt": TIMESTAMP,
        "updatedAt": TIMESTAMP,
        "orderId": ORDER_ID,
        "externalShipmentId": "OUT/00017",
        "carrier": "DHL",
        "trackingNumber": "JD014600003SE",
        "items": [{ "lineId": "1", "qty": "1" }],
        "links": { "self": shipment_path(EXAMPLE_ID), "order": ORDER_PATH, "operation": OPERATION_PATH },
    })
}
