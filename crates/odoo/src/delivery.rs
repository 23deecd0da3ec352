//! What the warehouse needs to know of an order: the carrier, and the buyer's note.

use connector::Failure;
use connector::erp::text::comment;
use model::json::Json;
use model::order::{LineKind, Order};
use serde_json::json;

use super::api::Reply;
use super::lookup::ids;
use super::{SALE, Session, html, is_transient, unavailable};

pub(super) const PICKING: &str = "stock.picking";

impl Session<'_> {
    /// The delivery method that has the name of the order's shipping line. Odoo copies it from the
    /// sale to every delivery.
    pub(super) async fn carrier(&self, order: &Order) -> Result<Option<i64>, Failure> {
        let Some(method) = shipping_method(order).map(str::to_lowercase) else { return Ok(None) };
        let query = json!({"allfields": ["carrier_id"], "attributes": ["type"]});
        let fields = self.api.call_read_only(SALE, "fields_get", &query).await?;
        if !matches!(fields, Reply::Done(fields) if fields.get("carrier_id").is_some()) {
            return Ok(None);
        }
        let mut carriers = self.api.search("delivery.carrier", json!([]), &["name"]).await?;
        carriers.retain(|carrier: &Json| carrier.text("name").is_some_and(|name| name.trim().to_lowercase() == method));
        Ok(ids(&carriers).first().copied())
    }

    /// Writes [`instructions`] on the sale's open deliveries, unless they have a note already. Odoo
    /// does not print it on the delivery slip.
    pub(super) async fn note_deliveries(&self, sale_id: i64, order: &Order) -> Result<(), Failure> {
        let Some(text) = instructions(order) else { return Ok(()) };
        let open = json!([["sale_id", "=", sale_id], ["state", "not in", ["done", "cancel"]], ["note", "=", false]]);
        let ids = ids(&self.api.search(PICKING, open, &["id"]).await?);
        if ids.is_empty() {
            return Ok(());
        }
        match self.api.call(PICKING, "write", &json!({"ids": ids, "vals": {"note": html(&text)}})).await? {
            Reply::Done(_) => Ok(()),
            Reply::Rejected(text) if is_transient(&text) => Err(unavailable(text)),
            Reply::Rejected(text) => Err(Failure::Conflict(format!("the ERP rejected the delivery's note: {text}"))),
        }
    }
}

/// The text for staff: the buyer's note, the pick-up point, and the payment and shipping methods.
pub(super) fn instructions(order: &Order) -> Option<String> {
    let shipping = shipping_method(order).map(|method| format!("Shipping: {method}"));
    [comment(order), shipping].into_iter().flatten().reduce(|text, more| format!("{text}\n{more}"))
}

pub(super) fn shipping_method(order: &Order) -> Option<&str> {
    order
        .items
        .iter()
        .filter(|line| line.kind == LineKind::Shipping)
        .find_map(|line| line.name.as_deref())
        .map(str::trim)
}
