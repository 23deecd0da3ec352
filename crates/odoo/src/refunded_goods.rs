//! Goods that are refunded before they are shipped.
//!
//! Lowering the quantity of the sale's line takes them off the delivery. That alone would also take
//! them off the invoice, and with the credit note they would be credited twice. So the credit
//! note's line is linked to the sale's. Odoo then counts it as a negative invoiced quantity, and
//! the invoices add up to what the shop charged, whenever they are made and under either policy.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::refund::CreditNote;
use connector::erp::value;
use model::json::Json;
use model::money::exact;
use model::order::{LineKind, OrderLine};
use model::refund::refunded_of;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::api::Row;
use super::sale::Mapping;
use super::{SALE, Session, accepted, decimal, linked_id, number};

const QUANTITY: &str = "invoice_line_ids/quantity";

/// For each `lineId`, the id of the sale's line and the quantity taken off it, in its unit.
pub(super) type TakenOff = HashMap<String, (i64, Decimal)>;

/// A product line of which a refund names a quantity. Quantities are in the unit of the sale.
struct Refunded<'a> {
    line_id: &'a str,
    sold: &'a Json,
    /// What the order's other refunds leave of the ordered quantity.
    due: Decimal,
    qty: Decimal,
}

fn refunded<'a>(
    credit: &CreditNote,
    sold: &'a [(&'a OrderLine, Json)],
    mapping: &Mapping<'_>,
) -> Result<Vec<Refunded<'a>>, Failure> {
    let mut found = Vec::new();
    for (line, row) in sold.iter().filter(|(line, _)| line.kind == LineKind::Product) {
        let qty = refunded_of(line, std::slice::from_ref(&credit.refund));
        let Some(line_id) = line.line_id.as_deref().filter(|_| !qty.is_zero()) else { continue };
        let convert = |qty| mapping.units.quantity(qty, &line.unit, mapping.product(line)?).map_err(Failure::Rejected);
        let due = convert(line.qty - refunded_of(line, &credit.earlier))?;
        found.push(Refunded { line_id, sold: row, due, qty: convert(qty)? });
    }
    Ok(found)
}

impl Session<'_> {
    /// Takes the refunded goods that have not left off the delivery. The result is the same in a
    /// retry, and if staff have already done so.
    pub(super) async fn take_off_delivery(
        &self,
        sale_id: i64,
        credit: &CreditNote,
        sold: &[(&OrderLine, Json)],
        mapping: &Mapping<'_>,
    ) -> Result<TakenOff, Failure> {
        let lines = refunded(credit, sold, mapping)?;
        let mut taken_off = TakenOff::new();
        let mut quantities = Vec::new();
        if lines.is_empty() {
            return Ok(taken_off);
        }
        // Odoo subtracts a return from the delivered quantity, but those goods have left.
        let returns = json!([
            ["sale_line_id.order_id", "=", sale_id],
            ["origin_returned_move_id", "!=", false],
            ["state", "=", "done"]
        ]);
        let returns = self.api.search("stock.move", returns, &["sale_line_id"]).await?;
        for Refunded { line_id, sold, due, qty } in lines {
            let Some(id) = value::id(sold, &["id"]) else { continue };
            let unshipped = qty.min(due - decimal(sold, "qty_delivered").unwrap_or_default());
            if unshipped > Decimal::ZERO && returns.iter().all(|one| linked_id(one, "sale_line_id") != Some(id)) {
                taken_off.insert(line_id.to_owned(), (id, unshipped));
                if decimal(sold, "product_uom_qty") > Some(due - unshipped) {
                    quantities.push(with_quantity(sold, due - unshipped));
                }
            }
        }
        self.write_lines(sale_id, quantities).await?;
        Ok(taken_off)
    }

    /// Puts the goods of a withdrawn refund back on the delivery.
    pub(super) async fn put_back_on_delivery(
        &self,
        sale_id: i64,
        credit: &CreditNote,
        sold: &[(&OrderLine, Json)],
        mapping: &Mapping<'_>,
    ) -> Result<(), Failure> {
        let lines = refunded(credit, sold, mapping)?.into_iter();
        let reduced = lines.filter(|line| decimal(line.sold, "product_uom_qty") < Some(line.due));
        self.write_lines(sale_id, reduced.map(|line| with_quantity(line.sold, line.due)).collect()).await
    }

    async fn write_lines(&self, sale_id: i64, commands: Vec<Value>) -> Result<(), Failure> {
        if commands.is_empty() {
            return Ok(());
        }
        let write = json!({"ids": [sale_id], "vals": {"order_line": commands}});
        let write = async { accepted(self.api.call(SALE, "write", &write).await?, "change the refunded quantity") };
        self.while_unlocked(sale_id, write).await
    }
}

/// Odoo's command to set a line's quantity. It repeats price and discount, which Odoo would
/// otherwise take from the price list again.
fn with_quantity(sold: &Json, qty: Decimal) -> Value {
    let same = |field| number(&sold.get(field).and_then(Json::as_number).map_or("0", |number| number.as_str()));
    let values =
        json!({"product_uom_qty": number(&qty), "price_unit": same("price_unit"), "discount": same("discount")});
    json!([1, value::id(sold, &["id"]), values])
}

/// Links the rows of a credit note to the sale's lines, for the quantities that were taken off. A
/// row is split if only a part of it was.
pub(super) fn link(rows: Vec<Row>, lines: &[OrderLine], mut taken_off: TakenOff) -> Vec<Row> {
    let with_qty = |row: &Row, qty: Decimal| -> Row {
        row.iter()
            .map(|(column, text)| (*column, if *column == QUANTITY { qty.to_string() } else { text.clone() }))
            .collect()
    };
    let mut linked = Vec::new();
    for (row, line) in rows.into_iter().zip(lines) {
        let qty =
            row.iter().find(|(column, _)| *column == QUANTITY).and_then(|(_, text)| exact(text)).unwrap_or_default();
        match line.line_id.as_ref().and_then(|line_id| taken_off.get_mut(line_id)) {
            Some((sale_line, rest)) if !rest.is_zero() => {
                let part = qty.min(*rest);
                *rest -= part;
                linked.push(
                    [with_qty(&row, part), vec![("invoice_line_ids/sale_line_ids/.id", sale_line.to_string())]]
                        .concat(),
                );
                linked.extend((part < qty).then(|| with_qty(&row, qty - part)));
            }
            _ => linked.push(row),
        }
    }
    linked
}
