//! What the warehouse needs to know of an order: the carrier, and the buyer's note.

use connector::Failure;
use connector::erp::text::comment;
use connector::erp::value;
use model::json::Json;
use model::order::{LineKind, Order};
use serde_json::json;

use super::api::{Reply, records};
use super::lookup::ids;
use super::{SALE, Session, html, is_transient, not_visible, state, unavailable};

pub(super) const PICKING: &str = "stock.picking";

impl Session<'_> {
    /// The delivery method that has the name of the order's shipping line. Odoo copies it from the
    /// sale to every delivery.
    pub(super) async fn carrier(&self, order: &Order) -> Result<Option<i64>, Failure> {
        let Some(method) = shipping_method(order).map(str::to_lowercase) else {
            return Ok(None);
        };
        if self.api.field(SALE, "carrier_id").await?.is_none() {
            return Ok(None);
        }
        let mut carriers = self
            .api
            .search("delivery.carrier", json!([]), &["name"])
            .await?;
        carriers.retain(|carrier: &Json| {
            carrier
                .text("name")
                .is_some_and(|name| name.trim().to_lowercase() == method)
        });
        Ok(ids(&carriers).first().copied())
    }

    /// Reads a sale's name and state, and what [`Session::note_deliveries`] needs.
    pub(super) async fn read_with_deliveries(&self, id: i64) -> Result<Json, Failure> {
        let fields =
            json!({"name": {}, "state": {}, "picking_ids": {"fields": {"state": {}, "note": {}}}});
        let reply = self
            .api
            .call_read_only(
                SALE,
                "web_read",
                &json!({"ids": [id], "specification": fields}),
            )
            .await?;
        records(reply, SALE)?.pop().ok_or_else(not_visible)
    }

    /// Writes [`instructions`] on the sale's open deliveries, unless they have a note already. Odoo
    /// does not print it on the delivery slip.
    pub(super) async fn note_deliveries(&self, sale: &Json, order: &Order) -> Result<(), Failure> {
        let Some(text) = instructions(order) else {
            return Ok(());
        };
        let mut open = value::records(sale, "picking_ids").to_vec();
        open.retain(|delivery| {
            !matches!(state(delivery), "done" | "cancel")
                && value::text(delivery, &["note"]).is_none()
        });
        let ids = ids(&open);
        if ids.is_empty() {
            return Ok(());
        }
        match self
            .api
            .call(
                PICKING,
                "write",
                &json!({"ids": ids, "vals": {"note": html(&text)}}),
            )
            .await?
        {
            Reply::Done(_) => Ok(()),
            Reply::Rejected(text) if is_transient(&text) => Err(unavailable(text)),
            Reply::Rejected(text) => Err(Failure::Conflict(format!(
                "the ERP rejected the delivery's note: {text}"
            ))),
        }
    }
}

/// The text for staff: the buyer's note, the pick-up point, and the payment and shipping methods.
pub(super) fn instructions(order: &Order) -> Option<String> {
    let shipping = shipping_method(order).map(|method| format!("Shipping: {method}"));
    [comment(order), shipping]
        .into_iter()
        .flatten()
        .reduce(|text, more| format!("{text}\n{more}"))
}

pub(super) fn shipping_method(order: &Order) -> Option<&str> {
    order
        .items
        .iter()
        .filter(|line| line.kind == LineKind::Shipping)
        .find_map(|line| line.name.as_deref())
        .map(str::trim)
}
