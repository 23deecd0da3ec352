//! The addresses, carrier and instructions of an amended order.
//!
//! They get their current values, but only from an amendment that changes them: an address that
//! staff have corrected in Odoo stays until the shop has a new one.

use connector::Failure;
use model::order::diff::{self, ChangedField, OrderChange};
use serde_json::{Value, json};

use super::books::Status;
use super::snapshot::Sale;
use super::{Goal, Problems, Warning};
use crate::delivery::{PICKING, instructions, shipping_method};
use crate::{SALE, Session, accepted, html, is_draft, linked_id};

const BUYER_FIELDS: &[ChangedField] = &[
    ChangedField::ShippingAddress,
    ChangedField::BillingAddress,
    ChangedField::Contact,
    ChangedField::CompanyNumbers,
];

impl Goal<'_> {
    /// What the message itself changes.
    fn changes(&self) -> Vec<OrderChange> {
        let content = &self.delivery.content;
        let Some((previous, order)) = content.previous.as_ref().zip(content.order.as_ref()) else {
            return Vec::new();
        };
        diff::between(previous, order)
            .into_iter()
            .filter(|change| change.field != ChangedField::Sku)
            .collect()
    }

    fn touches(&self, fields: &[ChangedField]) -> bool {
        self.changes()
            .iter()
            .any(|change| fields.contains(&change.field))
    }
}

impl Session<'_> {
    pub(super) async fn follow_details(
        &self,
        goal: &Goal<'_>,
        sale: &mut Sale,
        problems: &mut Problems,
    ) -> Result<(), Failure> {
        let content = &goal.delivery.content;
        let Some((previous, amended)) = content.previous.as_ref().zip(content.order.as_ref())
        else {
            return Ok(());
        };
        if goal.touches(BUYER_FIELDS) {
            let written = self.write_buyer(goal, sale, problems).await;
            let has_failed = problems.catch(written)?.is_none();
            let address = goal
                .changes()
                .into_iter()
                .find(|change| change.field == ChangedField::ShippingAddress);
            if address.is_some() || !has_failed {
                let text = if has_failed {
                    address.map(|change| change.new)
                } else {
                    None
                };
                self.warn(
                    sale.open_deliveries(),
                    Warning::WrongAddress,
                    text.as_deref(),
                )
                .await?;
                self.refresh(goal, sale).await?;
            }
        }
        if shipping_method(previous) != shipping_method(amended) {
            let carrier = self.carrier(&goal.order).await?;
            if carrier.is_some() || self.carrier(previous).await?.is_some() {
                let values = json!({"carrier_id": link(carrier)});
                problems.catch(
                    self.write(SALE, &[sale.id], values.clone(), "change the carrier")
                        .await,
                )?;
                problems.catch(
                    self.write(
                        PICKING,
                        &own_deliveries(sale),
                        values,
                        "change the delivery's carrier",
                    )
                    .await,
                )?;
            }
        }
        if instructions(previous) != instructions(amended) {
            problems.catch(self.write_instructions(goal, sale).await)?;
            self.refresh_deliveries(sale).await?;
        }
        Ok(())
    }

    async fn write_buyer(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        problems: &mut Problems,
    ) -> Result<(), Failure> {
        let buyer = self.buyer(&goal.order, goal.delivery).await?;
        let recipient = buyer.delivery.unwrap_or(buyer.customer);
        let mut values = json!({
            "partner_id": buyer.customer,
            "partner_invoice_id": buyer.invoice.unwrap_or(buyer.customer),
            "partner_shipping_id": recipient,
        });
        let posted = sale
            .books
            .invoices()
            .find(|invoice| invoice.status == Status::Posted);
        let changes_customer = linked_id(&sale.record, "partner_id") != Some(buyer.customer);
        if changes_customer && let Some(invoice) = posted {
            values = json!({"partner_shipping_id": recipient});
            if goal.touches(&[ChangedField::BillingAddress, ChangedField::CompanyNumbers]) {
                let number = invoice.number.as_deref().unwrap_or_default();
                problems.add(format!(
                    "the invoice {number} is posted for another customer; reverse it, and invoice the new one"
                ));
            }
        }
        // Odoo chooses the fiscal position anew with every address.
        if let Some(id) = self.fiscal_position(&goal.order).await? {
            values["fiscal_position_id"] = id.into();
        }
        // Odoo would give a quotation the customer's price list, and with it another currency.
        if is_draft(&sale.record) {
            values["pricelist_id"] = link(linked_id(&sale.record, "pricelist_id"));
        }
        // Odoo either asks staff to update the deliveries, or also readdresses those that have left.
        let write = json!({"ids": [sale.id], "vals": values, "context": {"mail_activity_automation_skip": true}});
        accepted(
            self.api.call(SALE, "write", &write).await?,
            "change the sale's addresses",
        )?;
        self.write(
            PICKING,
            &own_deliveries(sale),
            json!({"partner_id": recipient}),
            "change the delivery's address",
        )
        .await
    }

    /// Puts the new instructions above the note of each open delivery, which staff may have edited.
    async fn write_instructions(&self, goal: &Goal<'_>, sale: &Sale) -> Result<(), Failure> {
        let message_id = &goal.delivery.message_id;
        let text = instructions(&goal.order).unwrap_or_else(|| "No instructions.".to_owned());
        let update = html(&format!(
            "{text}\nThis replaces the instructions below ({message_id})."
        ));
        for delivery in sale.open_deliveries() {
            if !delivery.note().contains(message_id) {
                let note = json!({"note": format!("<p>{update}</p>{}", delivery.note())});
                self.write(PICKING, &[delivery.id], note, "change the delivery's note")
                    .await?;
            }
        }
        Ok(())
    }

    /// Writes a log note about an amendment on the sale, unless it has one for this message.
    pub(super) async fn log_change(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        problem: Option<&str>,
    ) -> Result<(), Failure> {
        let changes = goal.changes();
        let message_id = &goal.delivery.message_id;
        let known = json!([
            ["model", "=", SALE],
            ["res_id", "=", sale.id],
            ["body", "like", message_id]
        ]);
        if changes.is_empty()
            || !self
                .api
                .search("mail.message", known, &["id"])
                .await?
                .is_empty()
        {
            return Ok(());
        }
        let problem = problem
            .map(|problem| format!("\nThis was not applied in full: {problem}."))
            .unwrap_or_default();
        let body = html(&format!(
            "The order was changed: {}.{problem}\nMessage: {message_id}",
            diff::describe(&changes)
        ));
        let note = json!({"ids": [sale.id], "body": body, "body_is_html": true});
        accepted(
            self.api.call(SALE, "message_post", &note).await?,
            "accept the note about the change",
        )
    }
}

/// Reports a new address that no delivery of ours can take any more.
pub(super) fn check_address(goal: &Goal<'_>, sale: &Sale, problems: &mut Problems) {
    if !goal.touches(&[ChangedField::ShippingAddress, ChangedField::PickupPoint]) {
        return;
    }
    let open = sale.open_deliveries();
    if open.iter().any(|delivery| delivery.is_drop_shipped()) {
        problems.add(
            "a vendor ships goods of this order to the old address; tell the vendor".to_owned(),
        );
    } else if open.is_empty() && sale.has_parcels() && !sale.is_stopped() {
        problems.add(
            "all goods have left for the old address; ask the carrier to redirect them".to_owned(),
        );
    }
}

/// The ids of the open deliveries from our own warehouse.
fn own_deliveries(sale: &Sale) -> Vec<i64> {
    sale.open_deliveries()
        .iter()
        .filter(|delivery| !delivery.is_drop_shipped())
        .map(|delivery| delivery.id)
        .collect()
}

/// The value to write to a many2one field.
fn link(id: Option<i64>) -> Value {
    id.map_or(Value::Bool(false), Value::from)
}
