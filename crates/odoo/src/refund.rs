//! Refunds become draft credit notes, which an accountant posts. External ids make that idempotent.
//!
//! A credit note names the sales order as its origin but is not linked to its lines, because Odoo
//! would then invoice them again; [`refunded_goods`] wants just that. A missing permission stops
//! refunds only, never orders.

use connector::erp::comparison;
use connector::erp::refund::{self, CreditNote};
use connector::erp::{Outgoing, value};
use connector::{Failure, Receipt};
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::json;

use super::api::Row;
use super::catalogue::{Catalogue, Units};
use super::external_id::ExternalId;
use super::lookup::ids;
use super::refunded_goods::{self, TakenOff};
use super::sale::{self, Mapping};
use super::{Session, accepted, gone, html, imported, linked_id, not_visible};

const MODEL: &str = "account.move";

/// The fields to fetch of a credit note.
const FIELDS: &[&str] = &["name", "state", "amount_untaxed", "amount_total", "currency_id", "invoice_line_ids"];

impl Session<'_> {
    /// Looks up the credit note. It counts as delivered once its total matches the refund.
    pub(super) async fn find_refund(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        self.check_accounting_right(MODEL, "credit notes").await?;
        let found = self.credit_note(&refund::read(delivery)?).await?;
        Ok(found.filter(|(.., remainder)| remainder.is_none()).map(|(_, receipt, _)| receipt))
    }

    pub(super) async fn refund(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        self.check_accounting_right(MODEL, "credit notes").await?;
        let credit = refund::read(delivery)?;
        let receipt = match self.credit_note(&credit).await? {
            Some((_, receipt, _)) => receipt,
            None => self.create_credit_note(delivery, &credit).await?,
        };
        if let (id, _, Some(remainder)) = self.credit_note(&credit).await?.ok_or_else(not_visible)? {
            let name = format!("credit note (id {id})");
            let line = comparison::rounding_line(&credit.order, remainder);
            self.add_rounding(MODEL, id, &name, &refund::reference(&credit.refund_id), &line).await?;
            if let Some((_, _, Some(remainder))) = self.credit_note(&credit).await? {
                return Err(Failure::Conflict(format!("the ERP's {name} still lacks {remainder} of its total")));
            }
        }
        Ok(receipt)
    }

    async fn create_credit_note(&self, delivery: &Outgoing, credit: &CreditNote) -> Result<Receipt, Failure> {
        let sale = self
            .find(&delivery.reference, &["name", "state", "invoice_ids", "partner_invoice_id", "currency_id"])
            .await?;
        let sale = sale.ok_or_else(gone)?;
        let order = &credit.order;
        let sale_id = value::id(&sale, &["id"]).ok_or_else(not_visible)?;
        let ordered = delivery.order()?;
        let sold = self.sale_lines(sale_id, &delivery.reference, &ordered).await?;
        let catalogue = Catalogue::fetch(&self.api).await?;
        let products = self.products_as_sold(order, &sold).await?;
        let units = Units::fetch(&self.api, order, &products, self.options).await?;
        let invoice = self.invoice_of(&sale).await?;
        let mapping =
            Mapping { order, products: &products, units: &units, catalogue: &catalogue, options: self.options };
        let rows: Vec<Row> = mapping.lines()?.into_iter().map(of_credit_note).collect();
        // Before the credit note, so that finding the credit note proves both.
        let taken_off = match sale.text("state") {
            Some("cancel") => TakenOff::new(),
            _ => self.take_off_delivery(sale_id, credit, &sold, &mapping).await?,
        };
        let mut rows = refunded_goods::link(rows, &order.items, taken_off);
        let text = |field: &str| sale.text(field).unwrap_or_default().to_owned();
        let linked = |field: &str| linked_id(&sale, field).map(|id| id.to_string()).unwrap_or_default();
        // `invoice_ids` also lists the credit notes of goods that were refunded before shipping.
        let is_void = text("state") == "cancel" && invoice.is_none();
        let warning = if is_void { "The sale was cancelled and never invoiced: do not post this draft.\n" } else { "" };
        let head = [
            ("id", self.refund_id(credit).to_string()),
            ("move_type", "out_refund".to_owned()),
            ("partner_id/.id", linked("partner_invoice_id")),
            ("currency_id/.id", linked("currency_id")),
            ("invoice_origin", text("name")),
            ("ref", order_number(credit).to_owned()),
            ("reversed_entry_id/.id", invoice.map(|id| id.to_string()).unwrap_or_default()),
            ("narration", html(&format!("{warning}{}", credit.refund.reason.as_deref().unwrap_or_default()))),
        ];
        // The first line shares the credit note's row.
        rows[0].splice(0..0, head);
        let reply = self.api.load(MODEL, &rows).await?;
        imported(delivery, reply, self.credit_note(credit).await.map(|found| found.map(|(_, receipt, _)| receipt)))
    }

    /// Undoes a refund that the shop has deleted: its goods are due again, and its draft is
    /// cancelled.
    pub(super) async fn withdraw_refund(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        self.check_accounting_right(MODEL, "credit notes").await?;
        let credit = refund::read(delivery)?;
        let order = &delivery.order()?;
        let sale_id = self.id_of(&delivery.reference).await?.ok_or_else(gone)?;
        let sold = self.sale_lines(sale_id, &delivery.reference, order).await?;
        let products = self.products_as_sold(order, &sold).await?;
        let units = Units::fetch(&self.api, order, &products, self.options).await?;
        let catalogue = Catalogue::default();
        let mapping =
            Mapping { order, products: &products, units: &units, catalogue: &catalogue, options: self.options };
        self.put_back_on_delivery(sale_id, &credit, &sold, &mapping).await?;

        let Some((id, note)) = self.read_credit_note(&credit).await? else { return Ok(Receipt::already_there(None)) };
        match note.text("state") {
            Some("cancel") => Ok(Receipt::already_there(None)),
            Some("draft") => {
                let reply = self.api.call(MODEL, "button_cancel", &json!({"ids": [id]})).await?;
                accepted(reply, "cancel the credit note").map(|()| Receipt::created(None))
            }
            _ => Err(Failure::Rejected(format!(
                "the shop has deleted the refund, but its credit note {} is posted; reverse it in the ERP",
                note.text("name").unwrap_or_default()
            ))),
        }
    }

    /// The sale's newest invoice that is not cancelled. Odoo reconciles a credit note with the
    /// invoice that it reverses.
    async fn invoice_of(&self, sale: &Json) -> Result<Option<i64>, Failure> {
        let all: Vec<i64> = value::records(sale, "invoice_ids").iter().filter_map(|id| value::id(id, &[])).collect();
        if all.is_empty() {
            return Ok(None);
        }
        let domain = json!([["id", "in", all], ["move_type", "=", "out_invoice"], ["state", "!=", "cancel"]]);
        Ok(ids(&self.api.search(MODEL, domain, &["id"]).await?).into_iter().max())
    }

    fn refund_id(&self, credit: &CreditNote) -> ExternalId {
        ExternalId::of(&[self.tenant, "refund", &credit.refund_id])
    }

    async fn read_credit_note(&self, credit: &CreditNote) -> Result<Option<(i64, Json)>, Failure> {
        // Version 0.1 used the refund's id as the reference.
        let former = credit.refund.external_refund_id.as_deref().unwrap_or(&credit.refund_id);
        let likely = json!([["ref", "in", [order_number(credit), former]]]);
        let Some(id) = self.lookup(MODEL, &self.refund_id(credit), likely).await?.visible() else { return Ok(None) };
        Ok(self.api.read(MODEL, id, FIELDS).await?.map(|note| (id, note)))
    }

    /// Finds the credit note and verifies that it matches. Also returns its id, and the rounding
    /// difference of a draft.
    async fn credit_note(&self, credit: &CreditNote) -> Result<Option<(i64, Receipt, Option<Decimal>)>, Failure> {
        let Some((id, note)) = self.read_credit_note(credit).await? else { return Ok(None) };
        let theirs = sale::totals(&note, "invoice_line_ids", &credit.order);
        // A draft has no number yet.
        let name = note.text("name").filter(|name| !["", "/"].contains(name)).map(str::to_owned);
        let differs = |difference| Failure::Conflict(format!("the ERP's credit note (id {id}) has {difference}"));
        let remainder = comparison::rounding(&theirs, &credit.order).map_err(differs)?;
        Ok(Some((id, Receipt::already_there(name), remainder)))
    }
}

/// The order number that the customer knows, or else our id of the order.
fn order_number(credit: &CreditNote) -> &str {
    let order = &credit.order;
    order.external_order_number.as_ref().or(order.external_order_id.as_ref()).unwrap_or(&credit.refund.order_id)
}

/// Renames the columns of a sales order line to those of a credit note line.
pub(super) fn of_credit_note(line: Row) -> Row {
    let column = |column| match column {
        "order_line/product_id/.id" => "invoice_line_ids/product_id/.id",
        "order_line/name" => "invoice_line_ids/name",
        "order_line/product_uom_qty" => "invoice_line_ids/quantity",
        "order_line/price_unit" => "invoice_line_ids/price_unit",
        "order_line/discount" => "invoice_line_ids/discount",
        "order_line/tax_ids/.id" => "invoice_line_ids/tax_ids/.id",
        other => other,
    };
    line.into_iter()
        .filter(|(name, _)| *name != sale::COMPUTED_PRICE)
        .map(|(name, text)| (column(name), text))
        .collect()
}
