//! The delivery orders of a sale, which Odoo calls pickings.

use connector::Failure;
use model::json::Json;
use serde_json::json;

use crate::record::{PICKING, ids, is_open, is_set, state};
use crate::session::Session;
use crate::warning::Warning;

const FIELDS: &[&str] = &["name", "state", "note", "printed", "picking_type_code"];

/// A delivery order, or an earlier step of its route, such as picking or packing.
pub(super) struct DeliveryOrder {
    pub(super) id: i64,
    pub(super) record: Json,
}

impl DeliveryOrder {
    pub(super) fn number(&self) -> Option<&str> {
        self.record.text("name")
    }

    pub(super) fn note(&self) -> &str {
        self.record.text("note").unwrap_or_default()
    }

    pub(super) fn is_open(&self) -> bool {
        is_open(&self.record)
    }

    pub(super) fn is_done(&self) -> bool {
        state(&self.record) == "done"
    }

    pub(super) fn is_printed(&self) -> bool {
        is_set(&self.record, "printed")
    }

    /// Whether a vendor ships the goods. The delivery order's contact is then the vendor.
    pub(super) fn is_drop_shipped(&self) -> bool {
        self.record.text("picking_type_code") == Some("dropship")
    }
}

/// Reads the delivery orders of a sale. Returns from the customer are left out.
pub(super) async fn read_all(
    session: &Session<'_>,
    sale_id: i64,
) -> Result<Vec<DeliveryOrder>, Failure> {
    let domain = json!([
        ["sale_id", "=", sale_id],
        ["location_id.usage", "!=", "customer"]
    ]);
    let records = session.api.search(PICKING, domain, FIELDS).await?;

    Ok(ids(&records)
        .into_iter()
        .zip(records)
        .map(|(id, record)| DeliveryOrder { id, record })
        .collect())
}

/// Sets a warning on delivery orders, or removes the warning if there is no `text`.
pub(super) async fn warn(
    session: &Session<'_>,
    delivery_orders: Vec<&DeliveryOrder>,
    warning: Warning,
    text: Option<&str>,
) -> Result<(), Failure> {
    for delivery_order in delivery_orders {
        let note = warning.put(delivery_order.note(), text);
        if note != delivery_order.note() {
            write_note(session, delivery_order, &note).await?;
        }
    }
    Ok(())
}

/// Replaces the note of a delivery order. `note` is HTML.
pub(super) async fn write_note(
    session: &Session<'_>,
    delivery_order: &DeliveryOrder,
    note: &str,
) -> Result<(), Failure> {
    let ids = [delivery_order.id];
    let what = "change the delivery's note";
    session
        .write(PICKING, &ids, json!({"note": note}), what)
        .await
}
