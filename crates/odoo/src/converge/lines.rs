//! Writes the order's lines to the sale, which keeps its number and its deliveries. Lines that staff
//! have added stay, and a removed line gets the quantity 0, because Odoo does not delete it.

use connector::Failure;
use connector::erp::comparison;
use model::json::Json;
use model::money::exact;
use model::order::OrderLine;
use rust_decimal::Decimal;
use serde_json::{Map, Value, json};

use super::position::Position;
use super::snapshot::{ADDED_LINE, Origin, Sale, SaleLine};
use super::{Goal, Problems};
use crate::api::Row;
use crate::delivery::PICKING;
use crate::external_id::ExternalId;
use crate::{SALE, SALE_LINE, Session, accepted, as_own_row, number, sale};

impl Session<'_> {
    pub(super) async fn follow_lines(
        &self,
        goal: &Goal<'_>,
        sale: &mut Sale,
        problems: &mut Problems,
    ) -> Result<(), Failure> {
        let known = problems.0.len();
        let mut has_prices_of_staff = false;
        // New lines first: Odoo cancels a delivery that is empty for a moment.
        if goal.covers_all_lines()
            || goal
                .order
                .items
                .iter()
                .any(|line| is_refunded_and_missing(goal, sale, line))
        {
            let written = self.write_content(goal, sale, problems).await;
            has_prices_of_staff = problems.catch(written)? == Some(true);
        }
        let resumes = goal.reopens() || sale.is_stopped();
        self.write_quantities(goal, sale, resumes).await?;

        let positions = self.positions(goal, sale).await?;
        // Any other problem explains a different total, and so does a change by staff.
        let is_explained = problems.0.len() > known
            || has_prices_of_staff
            || positions
                .iter()
                .any(|position| difference(position).is_some());
        if goal.covers_all_lines() && !is_explained {
            problems.catch(self.match_total(goal, sale, &positions).await)?;
        }
        Ok(())
    }

    /// Adds the missing lines, and corrects the texts, prices and taxes of the others. Returns
    /// whether it has kept a price that is not the order's.
    async fn write_content(
        &self,
        goal: &Goal<'_>,
        sale: &mut Sale,
        problems: &mut Problems,
    ) -> Result<bool, Failure> {
        let order = &goal.order;
        let master_data = self.master_data(goal, sale, order).await?;
        let rows: Vec<_> = order
            .items
            .iter()
            .map(master_data.mapping(order, self.options).line_mapper()?)
            .collect();
        let mut added = Vec::new();
        let mut updates = Vec::new();
        let mut has_kept_price = false;
        for (place, ((line, sold), row)) in order
            .items
            .iter()
            .zip(self.pair(order, sale))
            .zip(rows)
            .enumerate()
        {
            let is_meant = goal.covers_all_lines()
                || (sold.is_none() && is_refunded_and_missing(goal, sale, line));
            if !is_meant {
                continue;
            }
            let name = line
                .name
                .as_deref()
                .or(line.sku.as_deref())
                .unwrap_or(line.kind.as_str());
            match (sold, row.map(as_own_row)) {
                (Some(sold), _) if self.is_other_product(line, sold) => problems.add(format!(
                    "'{name}' is now another product or variant than the sale's '{}'; instead of changing the sale, \
                     remove that line in the shop and add a new one, and then close the issue",
                    sold.title()
                )),
                (_, Err(why)) => {
                    problems.add(format!("{} of '{name}' could not be entered: {why}", line.qty.normalize()));
                }
                (Some(sold), Ok(row)) => {
                    let mut values = new_content(sold, row);
                    if goal.keeps_price(line) && !values.contains_key("tax_ids") {
                        has_kept_price |= values.keys().any(|field| field != "name");
                        values.retain(|field, _| field == "name");
                    }
                    updates.extend((!values.is_empty()).then(|| json!([1, sold.id, values])));
                }
                (None, Ok(row)) => {
                    let id = self.new_line_id(goal, line, place);
                    added.push([vec![("id", id.to_string()), ("order_id/.id", sale.id.to_string())], row].concat());
                }
            }
        }
        if added.is_empty() && updates.is_empty() {
            return Ok(has_kept_price);
        }
        let write = async {
            if !added.is_empty() {
                accepted(self.api.load(SALE_LINE, &added).await?, "add the new lines")?;
            }
            self.write_lines(sale.id, &updates, json!({})).await
        };
        let written = self.while_unlocked(sale.id, write).await;
        self.refresh(goal, sale).await?;
        written.map(|()| has_kept_price)
    }

    /// Odoo imports no line without an external id. One that has no `lineId` is named by the message
    /// that adds it, and by its place in the order.
    fn new_line_id(&self, goal: &Goal<'_>, line: &OrderLine, place: usize) -> ExternalId {
        match &line.line_id {
            Some(line_id) => self.line_id(&goal.delivery.reference, line_id),
            None => ExternalId::of(&[
                self.tenant,
                ADDED_LINE,
                &goal.delivery.message_id,
                &place.to_string(),
            ]),
        }
    }

    /// Sets the quantities of the lines and of the open deliveries.
    ///
    /// Whenever a quantity is written, Odoo delivers all of it that the customer does not have,
    /// including returned goods. So a line first gets the quantity that makes the delivery right,
    /// and then, without an effect on the delivery, the one to invoice.
    pub(super) async fn write_quantities(
        &self,
        goal: &Goal<'_>,
        sale: &mut Sale,
        resumes: bool,
    ) -> Result<(), Failure> {
        let waits =
            goal.ledger.stop().is_some() && sale.is_stopped() && sale.open_deliveries().is_empty();
        let delivers = sale.is_confirmed() && !waits;
        let mut to_deliver = Vec::new();
        let mut to_invoice = Vec::new();
        for position in self
            .positions(goal, sale)
            .await?
            .iter()
            .filter(|position| position.is_followed || resumes)
        {
            let sold = position.sold;
            let open = position.open(resumes);
            let mut written = sold.qty;
            if let Some(stock) = sold
                .stock
                .filter(|stock| delivers && stock.open != Some(open))
            {
                // Odoo already counts an announced return as received.
                written = stock.kept + (open - stock.returning).max(Decimal::ZERO);
                to_deliver.push((written < sold.qty, with_quantity(sold, written)));
            }
            if position.quantity() != written {
                to_invoice.push(with_quantity(sold, position.quantity()));
            }
        }
        // A retry goes on, because an earlier attempt may have left the sale unlocked.
        if to_deliver.is_empty() && to_invoice.is_empty() && goal.delivery.number == 1 {
            return Ok(());
        }
        to_deliver.sort_by_key(|(is_lowered, _)| *is_lowered);
        let to_deliver: Vec<Value> = to_deliver.into_iter().map(|(_, command)| command).collect();
        let write = async {
            if !to_deliver.is_empty() {
                self.forget_printing(sale).await?;
            }
            self.write_lines(sale.id, &to_deliver, json!({})).await?;
            self.write_lines(sale.id, &to_invoice, json!({"skip_procurement": true}))
                .await
        };
        self.while_unlocked(sale.id, write).await?;
        self.refresh(goal, sale).await
    }

    /// Odoo does not change a printed delivery, and would answer a lower quantity with a return.
    async fn forget_printing(&self, sale: &Sale) -> Result<(), Failure> {
        let mut printed = sale.open_deliveries();
        printed.retain(|delivery| delivery.record.get("printed") == Some(&Json::Bool(true)));
        let ids: Vec<i64> = printed.iter().map(|delivery| delivery.id).collect();
        self.write(
            PICKING,
            &ids,
            json!({"printed": false}),
            "change the printed delivery",
        )
        .await
    }

    async fn write_lines(
        &self,
        sale_id: i64,
        commands: &[Value],
        context: Value,
    ) -> Result<(), Failure> {
        if commands.is_empty() {
            return Ok(());
        }
        let write = json!({"ids": [sale_id], "vals": {"order_line": commands}, "context": context});
        accepted(
            self.api.call(SALE, "write", &write).await?,
            "change the sale's lines, so compare them with the order",
        )
    }

    /// Verifies the total of the order's lines, and adds a rounding line if only that is missing.
    async fn match_total(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        positions: &[Position<'_>],
    ) -> Result<(), Failure> {
        let order = &goal.order;
        let lacks = |position: &Position<'_>| match position.line {
            Some(_) => position.value(position.ordered - position.sold.qty),
            None if position.sold.origin == Origin::Rounding => Decimal::ZERO,
            None => -position.sold.total,
        };
        let lacking: Decimal = positions.iter().map(lacks).sum();
        let mut totals = sale::totals(&sale.record, "order_line", order);
        totals.is_draft = true;
        // Removed lines stay in the sale, so their number says nothing.
        totals.lines = order.items.len();
        // With credited goods or lines of staff, the total is only known to a few cents.
        let is_exact = positions.iter().all(|position| lacks(position).is_zero());
        if !is_exact {
            if order.gross().is_none() {
                return Ok(());
            }
            totals.total = totals.total.map(|total| total + lacking);
            totals.untaxed = None;
        }
        let differs = |difference| {
            Failure::Rejected(format!(
                "with the order's lines the sale has {difference}; recalculate the order in the shop"
            ))
        };
        let remainder = comparison::rounding(&totals, order).map_err(differs)?;
        if !is_exact {
            return Ok(());
        }

        let Some(remainder) = remainder else {
            return Ok(());
        };
        let name = format!("sale ({})", sale.name());
        let reference = format!("{} {}", goal.delivery.reference, goal.delivery.message_id);
        let rounding = comparison::rounding_line(order, remainder);
        self.while_unlocked(
            sale.id,
            self.add_rounding(SALE, sale.id, &name, &reference, &rounding),
        )
        .await
    }
}

/// Whether the message's refund names goods that the sale certainly lacks, as when it overtakes the
/// amendment that adds them. Its credit note needs the line to link to.
fn is_refunded_and_missing(goal: &Goal<'_>, sale: &Sale, line: &OrderLine) -> bool {
    let Some((entry, line_id)) = goal.own_credit().zip(line.line_id.as_ref()) else {
        return false;
    };
    let is_refunded = entry
        .split
        .items
        .iter()
        .any(|item| item.line_id == *line_id && !item.qty.is_zero());
    let has_line_ids = sale
        .lines
        .iter()
        .any(|sold| matches!(sold.origin, Origin::Line(_)));
    let origin = Origin::Line(line_id.clone());
    is_refunded && has_line_ids && sale.lines.iter().all(|sold| sold.origin != origin)
}

/// The warning about a line of which the customer has, or would get, too much or too little.
pub(super) fn difference(position: &Position<'_>) -> Option<String> {
    let name = position.sold.title();
    if position.is_struck {
        let due = (position.ordered - position.taken_off()).normalize();
        return Some(format!(
            "the sale has {} of '{name}' and the order {due}",
            position.sold.qty
        ));
    }
    if !position.is_followed {
        return None;
    }

    let stock = position.sold.stock?;
    if stock.kept > position.ordered {
        return Some(format!(
            "the customer has received {} of '{name}', and the order now has {}",
            stock.kept, position.ordered
        ));
    }
    let due = position.open(true).normalize();
    let open = stock.open.filter(|open| *open > due)?;
    Some(format!(
        "the open delivery has {open} of '{name}', and only {due} are to ship; lower it by hand"
    ))
}

/// Odoo's command to set a line's quantity. It repeats price and discount, which Odoo would
/// otherwise take from the price list again.
fn with_quantity(sold: &SaleLine, qty: Decimal) -> Value {
    let price = &sold.price;
    let values = json!({"product_uom_qty": number(&qty), "price_unit": number(&price.unit), "discount": number(&price.discount)});
    json!([1, sold.id, values])
}

/// The text, price and taxes of a mapped row, as far as the line does not have them.
fn new_content(sold: &SaleLine, row: Row) -> Map<String, Value> {
    let mut values = Map::new();
    for (column, text) in row {
        let (field, value) = match column {
            "name" if !sold.text.contains(&text) => (column, text.into()),
            "price_unit" if exact(&text) != Some(sold.price.unit) => (column, number(&text)),
            "technical_price_unit" if values.contains_key("price_unit") => (column, number(&text)),
            "discount" if exact(&text) != Some(sold.price.discount) => (column, number(&text)),
            "tax_ids/.id" => {
                let mut ids: Vec<i64> = text.split(',').filter_map(|id| id.parse().ok()).collect();
                ids.sort_unstable();
                if ids == sold.price.taxes {
                    continue;
                }
                ("tax_ids", json!([[6, 0, ids]]))
            }
            _ => continue,
        };
        values.insert(field.to_owned(), value);
    }
    values
}
