//! `GET /v1/reservations/{reservationId}`: a reservation as it stands now, by the database's clock.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::schemas::{self, Shown, decimal_text, one_of};
use super::read::{Access, Read, Reader};
use crate::commands::create_reservation::reservation_path;
use crate::db;
use crate::idempotency::response::operation_path;
use crate::order::rows::order_path;
use crate::problem::{Code, Links, Problem};
use crate::stock::reservation::{self, ReservationState};

/// `GET /v1/reservations/{reservationId}`.
pub static GET: Read = Read {
    path: "/v1/reservations/{reservationId}",
    route: |read| read.to(get),
    name: "reservationsGet",
    tag: "reservations",
    access: Access::Scope("stock:read"),
    summary: "Read a reservation",
    description: "What is put aside, and whether it still is.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.of::<View>(),
    example: || {
        r#"{"reservationId":"rsv_019adb5a34c27f10b6c9f1b0d5a1e9c4","status":"reserved","items":[{"sku":"ABC","qty":"2"}],
        "operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","createdAt":"2026-12-02T08:15:31.402611Z",
        "links":{"self":"/v1/reservations/rsv_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b"}}"#
            .to_owned()
    },
    problems: &[Code::ReservationNotFound],
};

/// Stock that is or was put aside.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Reservation)]
struct View {
    /// The id of the reservation.
    reservation_id: String,
    #[schema(schema_with = STATUS)]
    status: &'static str,
    /// What is put aside.
    items: Vec<Item>,
    /// The order that it is for, where there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    order_id: Option<String>,
    /// When the stock is free again, where there is an end.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    expires_at: Option<String>,
    /// The operation that made the reservation.
    operation_id: String,
    /// When it was made, in UTC.
    #[schema(format = DateTime)]
    created_at: String,
    #[schema(schema_with = LINKS)]
    links: Links,
}

/// One line of a reservation.
#[derive(Serialize, ToSchema)]
#[schema(as = ReservationLine)]
struct Item {
    /// The stock keeping unit.
    sku: String,
    #[schema(schema_with = QUANTITY)]
    qty: String,
}

const STATUS: Shown = || one_of(&ReservationState::NAMES, "Whether the stock is still put aside.");
const QUANTITY: Shown = || decimal_text("The quantity.");
const LINKS: Shown = || schemas::links(&["self", "operation"]);

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let reservation =
        reader.find(reservation::find, Code::ReservationNotFound, "There is no reservation with this id.").await?;
    let mut links = Links::default()
        .with("self", reservation_path(&reservation.reservation_id))
        .with("operation", operation_path(&reservation.operation_id));
    if let Some(order_id) = &reservation.order_id {
        links = links.with("order", order_path(order_id));
    }
    let items = reservation.lines.into_iter().map(|line| Item { sku: line.sku, qty: line.qty.to_string() });
    Ok(HttpResponse::Ok().json(View {
        reservation_id: reservation.reservation_id,
        status: reservation.state.name(),
        items: items.collect(),
        order_id: reservation.order_id,
        expires_at: reservation.expires_at.map(db::rfc3339),
        operation_id: reservation.operation_id,
        created_at: db::rfc3339(reservation.created_at),
        links,
    }))
}
