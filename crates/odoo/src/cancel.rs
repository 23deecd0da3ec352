//! Cancelling a sales order.

use connector::erp::bookkeeping::InvoiceWhen;
use connector::erp::{Outgoing, value};
use connector::{Failure, Receipt};
use model::json::Json;
use model::ledger::Stop;
use serde_json::json;

use super::{SALE, Session, sale, state};

/// The fields that show whether a sale can still be cancelled.
pub(super) const PROGRESS_FIELDS: &[&str] = &[
    "name",
    "state",
    "locked",
    "delivery_status",
    "invoice_status",
    "invoice_ids",
];

const SHIPPED: &str = "on its way to the customer";

impl Session<'_> {
    /// Looks up a cancellation whose outcome is unknown. One that came too late is sent again, and
    /// then rejected.
    pub(super) async fn find_cancel(
        &self,
        delivery: &Outgoing,
    ) -> Result<Option<Receipt>, Failure> {
        // Its credit notes may be left to do. Sending it again skips the steps that are done.
        if has_credits(delivery) {
            return Ok(None);
        }
        let reference = &delivery.reference;
        let Some(sale) = self
            .find(reference, PROGRESS_FIELDS)
            .await?
            .filter(|sale| state(sale) == "cancel")
        else {
            return Ok(None);
        };
        Ok(cancelled_before(&sale).ok())
    }

    pub(super) async fn cancel(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let receipt = self.cancel_sale(&delivery.reference).await?;
        if has_credits(delivery) && receipt != Receipt::NOTHING_TO_CANCEL {
            // The sale is cancelled by now, so this is no rejection.
            self.cancel_credit_notes(delivery)
                .await
                .map_err(|failure| match failure {
                    Failure::Rejected(text) => Failure::Conflict(text),
                    other => other,
                })?;
        }
        Ok(receipt)
    }

    /// Odoo also cancels shipped and invoiced orders without an error, so check before and after.
    async fn cancel_sale(&self, reference: &str) -> Result<Receipt, Failure> {
        let Some(id) = self.id_of(reference).await? else {
            return Ok(Receipt::NOTHING_TO_CANCEL);
        };
        let Some(sale) = self.api.read(SALE, id, PROGRESS_FIELDS).await? else {
            return Ok(Receipt::NOTHING_TO_CANCEL);
        };
        let name = sale::name(&sale).unwrap_or_default();
        if state(&sale) == "cancel" {
            return cancelled_before(&sale);
        }
        if let Some(why) = self.too_late(&sale).await? {
            let too_late = format!("the sale {name} is {why} in the ERP");
            return Err(match self.stop_deliveries(id, Stop::Cancelled).await {
                Ok(()) => Failure::Rejected(too_late),
                Err(Failure::Rejected(text)) => {
                    Failure::Rejected(format!("{too_late}. Also, {text}"))
                }
                Err(failure) => failure,
            });
        }
        let cancel = self.press_cancel(id, &name);
        if sale.get("locked").and_then(Json::as_bool) == Some(true) {
            self.while_unlocked(id, cancel).await
        } else {
            cancel.await
        }
    }

    async fn press_cancel(&self, id: i64, name: &str) -> Result<Receipt, Failure> {
        let unknown = |failure: Failure| Failure::Unknown(failure.to_string());
        let reply = self
            .api
            .call(SALE, "action_cancel", &json!({"ids": [id]}))
            .await?;
        let now = self
            .api
            .read(SALE, id, PROGRESS_FIELDS)
            .await
            .map_err(unknown)?;
        let Some(now) = now.filter(|sale| state(sale) == "cancel") else {
            let message = super::rejection_reason(reply)?;
            return Err(super::rejected_unless_transient(format!(
                "the ERP did not cancel the sale {name}: {message}"
            )));
        };
        match self.too_late(&now).await.map_err(unknown)? {
            None => Ok(Receipt::CANCELLED),
            Some(why) => Err(cancelled_too_late(&now, why)),
        }
    }

    /// Why a sale, read with [`PROGRESS_FIELDS`], can no longer be cancelled.
    async fn too_late(&self, sale: &Json) -> Result<Option<&'static str>, Failure> {
        if is_shipped(sale) {
            return Ok(Some(SHIPPED));
        }
        // Every paid order then has an invoice, which the credit note of its refund takes back.
        if self.options.bookkeeping.invoice == Some(InvoiceWhen::Paid) {
            return Ok(None);
        }
        let all: Vec<i64> = value::records(sale, "invoice_ids")
            .iter()
            .filter_map(|id| value::id(id, &[]))
            .collect();
        let is_invoiced = if all.is_empty() {
            matches!(sale.text("invoice_status"), Some("invoiced" | "upselling"))
        } else {
            // The credit note of goods that were refunded before shipping is listed there, too.
            let credit_notes = json!([["id", "in", all], ["move_type", "=", "out_refund"]]);
            self.api
                .search("account.move", credit_notes, &["id"])
                .await?
                .len()
                < all.len()
        };
        Ok(is_invoiced.then_some("invoiced"))
    }
}

fn has_credits(delivery: &Outgoing) -> bool {
    delivery
        .ledger
        .as_ref()
        .is_some_and(|ledger| !ledger.balance().credited().is_zero())
}

fn is_shipped(sale: &Json) -> bool {
    matches!(
        sale.text("delivery_status"),
        Some("started" | "partial" | "full")
    )
}

/// Whoever cancelled the sale handles its invoice. Shipped goods, however, must be reported.
fn cancelled_before(sale: &Json) -> Result<Receipt, Failure> {
    if is_shipped(sale) {
        Err(cancelled_too_late(sale, SHIPPED))
    } else {
        Ok(Receipt::CANCELLED_BEFORE)
    }
}

/// As a rejection this lets the poll go on, which cancels the order once the goods are back.
fn cancelled_too_late(sale: &Json, why: &str) -> Failure {
    let name = sale::name(sale).unwrap_or_default();
    Failure::Rejected(format!(
        "the sale {name} was cancelled, but it is {why} in the ERP"
    ))
}
