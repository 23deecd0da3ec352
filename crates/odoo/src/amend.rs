//! Applies a change of the order to its sale, while nothing is shipped or invoiced.
//!
//! The sale is edited in place, so it keeps its number and its delivery. Every step writes absolute
//! values, so a retry repeats them safely. A note on the sale says what changed, or what did not.

use connector::erp::comparison::{self, Sale};
use connector::erp::line_taxes::restated;
use connector::erp::{Outgoing, value};
use connector::{Failure, Receipt};
use model::json::Json;
use model::order::diff::{self, Difference, Field};
use model::order::{Order, OrderLine};
use serde_json::{Map, Value, json};

use super::api::Row;
use super::cancel::PROGRESS_FIELDS;
use super::catalogue::{Catalogue, Units};
use super::delivery::{PICKING, instructions};
use super::lines::SALE_LINE;
use super::sale::{self, FIELDS, Mapping};
use super::{SALE, Session, accepted, as_own_row, gone, html, linked_id, not_visible, number, state};

const LINE_FIELDS: &[Field] = &[Field::Quantity, Field::Price, Field::Options, Field::Total];
const BUYER_FIELDS: &[Field] = &[Field::ShippingAddress, Field::BillingAddress, Field::Contact, Field::CompanyNumbers];

/// A change of an order.
struct Amendment<'a> {
    delivery: &'a Outgoing,
    sale_id: i64,
    previous: Order,
    order: Order,
    changes: Vec<Difference>,
}

impl Amendment<'_> {
    fn touches(&self, fields: &[Field]) -> bool {
        self.changes.iter().any(|change| fields.contains(&change.field))
    }
}

/// What has to be written to the sale's lines.
#[derive(Default)]
struct LineWrites {
    /// Odoo's commands for the lines that the sale has.
    updates: Vec<Value>,
    /// The import rows of the new lines.
    added: Vec<Row>,
}

impl Session<'_> {
    pub(super) async fn amend(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let unreadable = || Failure::Conflict("the stored message has no readable order".to_owned());
        let previous = delivery.content.previous.clone().ok_or_else(unreadable)?;
        let order = delivery.content.order.clone().ok_or_else(unreadable)?;
        let mut changes = diff::between(&previous, &order);
        changes.retain(|change| change.field != Field::Sku);
        let sale_id = self.id_of(&delivery.reference).await?.ok_or_else(gone)?;
        let amendment = Amendment { delivery, sale_id, previous: restated(previous), order: restated(order), changes };

        let applied = self.apply(&amendment).await;
        self.release_hold(delivery).await?;
        let what = diff::describe(&amendment.changes);
        match applied {
            Ok(()) => {
                self.log_once(&amendment, &format!("The order was changed: {what}.")).await?;
                Ok(Receipt::created(None))
            }
            // A conflict would hold up the order's later messages, such as its cancellation.
            Err(Failure::Rejected(reason) | Failure::Conflict(reason) | Failure::Unmapped { detail: reason, .. }) => {
                let text = format!("The order was changed: {what}.\nThis was not applied here, because {reason}.");
                self.log_once(&amendment, &text).await?;
                Err(Failure::Rejected(reason))
            }
            Err(failure) => Err(failure),
        }
    }

    async fn apply(&self, amendment: &Amendment<'_>) -> Result<(), Failure> {
        let Amendment { delivery, sale_id, order, .. } = amendment;
        self.check_amendable(amendment).await?;
        // Map everything first, so that an invalid change leaves the sale as it was.
        let lines =
            if amendment.touches(LINE_FIELDS) { self.line_writes(amendment).await? } else { LineWrites::default() };
        let mut values = Map::new();
        if amendment.touches(BUYER_FIELDS) {
            let buyer = self.buyer(order, delivery).await?;
            values.insert("partner_id".to_owned(), buyer.customer.into());
            values.insert("partner_invoice_id".to_owned(), buyer.invoice.unwrap_or(buyer.customer).into());
            values.insert("partner_shipping_id".to_owned(), buyer.delivery.unwrap_or(buyer.customer).into());
            // Odoo would give a quotation the customer's price list, and with it another currency.
            let sale = self.api.read(SALE, *sale_id, &["state", "pricelist_id"]).await?.ok_or_else(gone)?;
            if state(&sale) == "draft" {
                let pricelist = linked_id(&sale, "pricelist_id").map_or(Value::Bool(false), Value::from);
                values.insert("pricelist_id".to_owned(), pricelist);
            }
        }
        if !lines.updates.is_empty() {
            values.insert("order_line".to_owned(), lines.updates.into());
        }
        let write = async {
            // New lines first: Odoo cancels a delivery that is empty for a moment.
            if !lines.added.is_empty() {
                accepted(self.api.load(SALE_LINE, &lines.added).await?, "add the new lines")?;
            }
            // Without this context the delivery keeps the old address.
            let write =
                json!({"ids": [sale_id], "vals": values, "context": {"update_delivery_shipping_partner": true}});
            accepted(self.api.call(SALE, "write", &write).await?, "change the sale")?;
            if amendment.touches(LINE_FIELDS) { self.match_total(amendment).await } else { Ok(()) }
        };
        self.while_unlocked(*sale_id, write).await?;
        if amendment.touches(&[Field::Note, Field::PickupPoint]) {
            self.update_instructions(amendment).await?;
        }
        Ok(())
    }

    async fn check_amendable(&self, amendment: &Amendment<'_>) -> Result<(), Failure> {
        let sale = self.api.read(SALE, amendment.sale_id, PROGRESS_FIELDS).await?.ok_or_else(gone)?;
        let reason = match self.too_late(&sale).await? {
            Some(why) => format!("the sale is {why}"),
            None if state(&sale) == "cancel" => "the sale is cancelled".to_owned(),
            None if amendment.touches(&[Field::Product]) => "a line has another product or shipping method".to_owned(),
            // It is unknown whether the new quantities include them.
            None if super::has_credited_goods(amendment.delivery) && amendment.touches(LINE_FIELDS) => {
                "goods of the order have been refunded".to_owned()
            }
            None => return Ok(()),
        };
        Err(Failure::Rejected(reason))
    }

    /// Lines that did not change are not written, so the staff's own edits of them stay.
    async fn line_writes(&self, amendment: &Amendment<'_>) -> Result<LineWrites, Failure> {
        let Amendment { delivery: Outgoing { reference, .. }, sale_id, previous, order, .. } = amendment;
        let before = self.sale_lines(*sale_id, reference, previous).await?;
        let after = self.sale_lines(*sale_id, reference, order).await?;
        let catalogue = Catalogue::fetch(&self.api).await?;
        let products = self.products_as_sold(order, &after).await?;
        let units = Units::fetch(&self.api, order, &products, self.options).await?;
        let mapping =
            Mapping { order, products: &products, units: &units, catalogue: &catalogue, options: self.options };

        let mut writes = LineWrites::default();
        for (line, row) in order.items.iter().zip(mapping.lines()?) {
            if let Some((_, sold)) = after.iter().find(|(other, _)| std::ptr::eq(*other, line)) {
                let is_same = |(old, was): &(&OrderLine, Json)| {
                    was.get("id") == sold.get("id") && OrderLine { sku: line.sku.clone(), ..(*old).clone() } == *line
                };
                if !before.iter().any(is_same) {
                    writes.updates.push(json!([1, value::id(sold, &["id"]), line_values(row)]));
                }
            } else if line.line_id.is_some() && previous.items.iter().any(|old| old.line_id == line.line_id) {
                let name = line.name.as_deref().or(line.sku.as_deref()).unwrap_or_default();
                return Err(Failure::Rejected(format!("the sale no longer has a line for '{name}'")));
            } else {
                let own = line.line_id.as_ref().map(|id| self.line_id(reference, id).to_string()).unwrap_or_default();
                writes.added.push([vec![("id", own), ("order_id/.id", sale_id.to_string())], as_own_row(row)].concat());
            }
        }
        // Odoo does not delete a line of a confirmed sale.
        let removed = before.iter().filter(|(_, was)| after.iter().all(|(_, sold)| sold.get("id") != was.get("id")));
        writes.updates.extend(removed.map(|(_, was)| json!([1, value::id(was, &["id"]), {"product_uom_qty": 0}])));
        Ok(writes)
    }

    /// Verifies the new total, and adds a rounding line if that is all that is missing.
    async fn match_total(&self, Amendment { delivery, sale_id, order, .. }: &Amendment<'_>) -> Result<(), Failure> {
        let sale = self.api.read(SALE, *sale_id, FIELDS).await?.ok_or_else(not_visible)?;
        // Removed lines stay in the sale, so their number says nothing.
        let totals = Sale { is_draft: true, lines: order.items.len(), ..sale::totals(&sale, "order_line", order) };
        let differs = |difference| Failure::Rejected(format!("the sale was changed, but now has {difference}"));
        let Some(remainder) = comparison::rounding(&totals, order).map_err(differs)? else { return Ok(()) };
        let name = format!("sale ({})", sale::name(&sale).unwrap_or_default());
        let reference = format!("{} {}", delivery.reference, delivery.message_id);
        self.add_rounding(SALE, *sale_id, &name, &reference, &comparison::rounding_line(order, remainder)).await
    }

    /// Puts the new instructions above the note of each open delivery, which staff may have edited.
    async fn update_instructions(
        &self,
        Amendment { delivery, sale_id, order, .. }: &Amendment<'_>,
    ) -> Result<(), Failure> {
        let open = json!([["sale_id", "=", sale_id], ["state", "not in", ["done", "cancel"]]]);
        let text = instructions(order).unwrap_or_else(|| "No instructions.".to_owned());
        let update = html(&format!("{text}\nThis replaces what follows ({}).", delivery.message_id));
        for picking in self.api.search(PICKING, open, &["note"]).await? {
            let old = picking.text("note").unwrap_or_default();
            if !old.contains(&delivery.message_id) {
                let write =
                    json!({"ids": [value::id(&picking, &["id"])], "vals": {"note": format!("<p>{update}</p>{old}")}});
                accepted(self.api.call(PICKING, "write", &write).await?, "change the delivery's note")?;
            }
        }
        Ok(())
    }

    /// Writes a log note on the sale, unless it has one for this message.
    async fn log_once(&self, Amendment { delivery, sale_id, .. }: &Amendment<'_>, text: &str) -> Result<(), Failure> {
        let known = json!([["model", "=", SALE], ["res_id", "=", sale_id], ["body", "like", delivery.message_id]]);
        if !self.api.search("mail.message", known, &["id"]).await?.is_empty() {
            return Ok(());
        }
        let body = html(&format!("{text}\nMessage: {}", delivery.message_id));
        let note = json!({"ids": [sale_id], "body": body, "body_is_html": true});
        accepted(self.api.call(SALE, "message_post", &note).await?, "accept the note about the change")
    }
}

/// The values for `write` of a mapped line. Its product stays.
fn line_values(row: Row) -> Value {
    let value = |(column, text): (&str, String)| match column {
        "product_id/.id" => None,
        "name" => Some((column.to_owned(), text.into())),
        "tax_ids/.id" => {
            let ids: Vec<i64> = text.split(',').filter_map(|id| id.parse().ok()).collect();
            Some(("tax_ids".to_owned(), json!([[6, 0, ids]])))
        }
        _ => Some((column.to_owned(), number(&text))),
    };
    as_own_row(row).into_iter().filter_map(value).collect::<Map<String, Value>>().into()
}
