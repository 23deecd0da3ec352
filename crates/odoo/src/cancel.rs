//! Cancelling a sales order.

use connector::{Failure, Receipt};
use model::json::Json;
use serde_json::json;

use super::{CANCEL_FIELDS, SALE, Session, sale, state};

const SHIPPED: &str = "on its way to the customer";

impl Session<'_> {
    /// Looks up a cancellation whose outcome is unknown, and makes the check that should have
    /// followed it.
    pub(super) async fn find_cancel(&self, reference: &str) -> Result<Option<Receipt>, Failure> {
        let Some(sale) = self.find(reference, CANCEL_FIELDS).await?.filter(|sale| state(sale) == "cancel") else {
            return Ok(None);
        };
        cancelled_before(&sale).map(Some)
    }

    /// Odoo also cancels shipped and invoiced orders without an error, so check before and after.
    pub(super) async fn cancel(&self, reference: &str) -> Result<Receipt, Failure> {
        let Some(id) = self.id_of(reference).await? else { return Ok(Receipt::NOTHING_TO_CANCEL) };
        let Some(sale) = self.api.read(SALE, id, CANCEL_FIELDS).await? else { return Ok(Receipt::NOTHING_TO_CANCEL) };
        let name = sale::name(&sale).unwrap_or_default();
        if state(&sale) == "cancel" {
            return cancelled_before(&sale);
        }
        if let Some(why) = too_late(&sale) {
            return Err(Failure::Rejected(format!("the sale {name} is {why} in the ERP")));
        }
        let reply = self.api.call((SALE, "action_cancel"), &json!({"ids": [id]})).await?;
        let now = self.api.read(SALE, id, CANCEL_FIELDS).await;
        let now = now.map_err(|failure| Failure::Unknown(failure.to_string()))?;
        let Some(now) = now.filter(|sale| state(sale) == "cancel") else {
            let message = super::rejection_reason(reply)?;
            return Err(super::rejected_unless_transient(format!("the ERP did not cancel the sale {name}: {message}")));
        };
        match too_late(&now) {
            None => Ok(Receipt::CANCELLED),
            Some(why) => Err(cancelled_too_late(&now, why)),
        }
    }
}

/// Whoever cancelled the sale handles its invoice. Shipped goods, however, must be reported.
fn cancelled_before(sale: &Json) -> Result<Receipt, Failure> {
    if too_late(sale) == Some(SHIPPED) { Err(cancelled_too_late(sale, SHIPPED)) } else { Ok(Receipt::CANCELLED_BEFORE) }
}

fn cancelled_too_late(sale: &Json, why: &str) -> Failure {
    let name = sale::name(sale).unwrap_or_default();
    Failure::Conflict(format!("the sale {name} was cancelled, but it is {why} in the ERP"))
}

/// Why the order can no longer be cancelled.
fn too_late(sale: &Json) -> Option<&'static str> {
    let has_invoice = sale.get("invoice_ids").and_then(Json::as_array).is_some_and(|invoices| !invoices.is_empty());
    match (sale.text("delivery_status"), sale.text("invoice_status")) {
        (Some("started" | "partial" | "full"), _) => Some(SHIPPED),
        (_, Some("invoiced" | "upselling")) => Some("invoiced"),
        _ if has_invoice => Some("invoiced"),
        _ if sale.get("locked").and_then(Json::as_bool) == Some(true) => Some("locked"),
        _ => None,
    }
}
