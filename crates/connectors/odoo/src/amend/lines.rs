//! Writes the order's lines to the sale, which keeps its number and its delivery orders.
//!
//! Lines that staff have added stay. A removed line gets the quantity 0, because Odoo does not
//! delete a line of a confirmed sale.

use connector::Failure;
use connector::erp::comparison;
use connector::erp::tax::Tax;
use model::money::exact;
use model::order::OrderLine;
use rust_decimal::Decimal;
use serde_json::{Map, Value, json};

use super::current::CurrentSale;
use super::goal::Goal;
use super::pairing::{Pair, by_line_id, is_other_product, pair};
use super::position::{self, Position, Treatment};
use super::problems::Problems;
use super::quantities::{self, update_command, write_lines};
use super::sold_line::{ADDED_LINE, Origin, SoldLine};
use super::{as_charged, differences, sold_products};
use crate::api::Row;
use crate::external_id::ExternalId;
use crate::failure::accepted;
use crate::lock::while_unlocked;
use crate::mapping::{Mapping, as_own_row, name_of};
use crate::master_data::{MasterData, catalogue};
use crate::record::{SALE, SALE_LINE, json_number};
use crate::session::Session;
use crate::{rounding, totals};

/// What is to be written of the lines, apart from the quantities of those that exist.
#[derive(Default)]
struct ContentChanges {
    /// The rows that import the missing lines.
    new_lines: Vec<Row>,
    /// The commands that correct texts, prices and taxes.
    updates: Vec<Value>,
    /// Whether a line keeps a price that staff have given it.
    keeps_price_of_staff: bool,
}

/// Writes the content of the lines, then their quantities, and then verifies the total.
pub(super) async fn follow(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
    problems: &mut Problems,
) -> Result<(), Failure> {
    let earlier_problems = problems.count();

    // New lines come before lower quantities, because Odoo cancels a delivery order that is empty
    // for a moment.
    let lacks_refunded_line = goal
        .order
        .items
        .iter()
        .any(|line| is_refunded_and_missing(goal, sale, line));
    let mut keeps_price_of_staff = false;
    if goal.covers_all_lines() || lacks_refunded_line {
        let written = write_content(session, goal, sale, problems).await;
        keeps_price_of_staff = problems.record_rejection(written)? == Some(true);
    }

    let resumes = goal.reopens() || sale.is_stopped();
    quantities::write(session, goal, sale, resumes).await?;

    // One cause is reported once, so the total is checked only if nothing else explains it.
    let positions = position::read_all(session, goal, sale).await?;
    let has_new_problem = problems.count() > earlier_problems;
    let do_goods_differ = positions
        .iter()
        .any(|position| differences::of_line(position).is_some());
    let is_other_total_explained = has_new_problem || keeps_price_of_staff || do_goods_differ;
    if goal.covers_all_lines() && !is_other_total_explained {
        problems.record_rejection(check_total(session, goal, sale, &positions).await)?;
    }
    Ok(())
}

/// Whether the message's refund names goods that the sale certainly lacks. That happens when a refund
/// overtakes the amendment that adds those goods. Its credit note needs a line to link to.
fn is_refunded_and_missing(goal: &Goal<'_>, sale: &CurrentSale, line: &OrderLine) -> bool {
    let (Some(refund), Some(line_id)) = (goal.credited_refund(), &line.line_id) else {
        return false;
    };

    let is_refunded = refund
        .split
        .items
        .iter()
        .any(|item| item.line_id == *line_id && !item.qty.is_zero());
    let has_line_ids = sale
        .lines
        .iter()
        .any(|sold| matches!(sold.origin, Origin::Line(_)));
    is_refunded && has_line_ids && by_line_id(line, &sale.lines).is_none()
}

/// Adds the missing lines, and corrects the texts, prices and taxes of the others. Returns whether a
/// line keeps a price that staff have given it.
async fn write_content(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
    problems: &mut Problems,
) -> Result<bool, Failure> {
    let master_data = sold_products::master_data(session, goal, sale, &goal.order).await?;
    let mut all_taxes = Vec::new();
    if sale.documents.has_invoice() {
        all_taxes = catalogue::taxes_with_archived(&session.api).await?;
    }

    let changes = content_changes(session, goal, sale, &master_data, &all_taxes, problems)?;
    if changes.new_lines.is_empty() && changes.updates.is_empty() {
        return Ok(changes.keeps_price_of_staff);
    }

    let written = while_unlocked(session, sale.id, send(session, sale.id, &changes)).await;

    // Odoo may have accepted the new lines, even if it has rejected the updates.
    sale.refresh(session, goal).await?;
    written?;
    Ok(changes.keeps_price_of_staff)
}

async fn send(
    session: &Session<'_>,
    sale_id: i64,
    changes: &ContentChanges,
) -> Result<(), Failure> {
    if !changes.new_lines.is_empty() {
        let reply = session.api.load(SALE_LINE, &changes.new_lines).await?;
        accepted(reply, "add the new lines")?;
    }
    write_lines(session, sale_id, &changes.updates, json!({})).await
}

fn content_changes(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    master_data: &MasterData,
    all_taxes: &[Tax],
    problems: &mut Problems,
) -> Result<ContentChanges, Failure> {
    let options = session.options;
    let mapping = Mapping::new(&goal.order, master_data, options);
    let map_line = mapping.line_mapper()?;
    let pairs = pair(options, &goal.order, &sale.lines);
    let with_lost_shipment: Vec<i64> = position::all(options, &master_data.units, goal, sale)
        .iter()
        .filter(|position| position.treatment == Treatment::ShipmentLost)
        .map(|position| position.sold.id)
        .collect();

    let mut changes = ContentChanges::default();
    for (place, Pair { line, sold }) in pairs.into_iter().enumerate() {
        let is_meant = match sold {
            Some(sold) => goal.covers_all_lines() && !with_lost_shipment.contains(&sold.id),
            None => goal.covers_all_lines() || is_refunded_and_missing(goal, sale, line),
        };
        if !is_meant {
            continue;
        }

        let name = name_of(line);
        if let Some(sold) = sold
            && is_other_product(options, line, sold)
        {
            problems.add(format!(
                "'{name}' is now a different product or variant from '{}' on the sales order; \
                 instead of editing the sales order, remove that line in the shop and add a new \
                 one, then close the issue",
                sold.title()
            ));
            continue;
        }

        let invoiced_taxes = sold
            .and_then(|sold| as_charged::unchanged_taxes(goal, &sale.documents, line, sold))
            .and_then(|ids| as_charged::taxes_with(ids, all_taxes));
        let active_taxes = &master_data.catalogue.taxes;
        let kept_taxes =
            invoiced_taxes.or_else(|| as_charged::sold_taxes(goal, line, sold?, active_taxes));
        let mapped = match kept_taxes {
            Some(taxes) => mapping.line_with_taxes(line, taxes),
            None => map_line(line),
        };

        let row = match mapped {
            Ok(row) => as_own_row(row),
            Err(why) => {
                let qty = line.qty.normalize();
                problems.add(format!("{qty} of '{name}' could not be entered: {why}"));
                continue;
            }
        };

        if let Some(sold) = sold {
            changes.update(sold, row, goal.keeps_price(line));
        } else {
            let id = new_line_id(session.tenant, goal, line, place);
            changes.add(sale.id, &id, row);
        }
    }
    Ok(changes)
}

impl ContentChanges {
    fn add(&mut self, sale_id: i64, id: &ExternalId, row: Row) {
        let mut new_line = vec![
            ("id", id.to_string()),
            ("order_id/.id", sale_id.to_string()),
        ];
        new_line.extend(row);
        self.new_lines.push(new_line);
    }

    /// If the amendment `keeps_price`, another price in Odoo comes from staff, and stays. A new tax
    /// needs the price that belongs to it, however.
    fn update(&mut self, sold: &SoldLine, row: Row, keeps_price: bool) {
        let mut values = differing_values(sold, row);
        if keeps_price && !values.contains_key("tax_ids") {
            self.keeps_price_of_staff |= values.keys().any(|field| field != "name");
            values.retain(|field, _| field == "name");
        }

        if !values.is_empty() {
            self.updates.push(update_command(sold, &values.into()));
        }
    }
}

/// Odoo imports no line without an external id. A line that has no `lineId` is named by the message
/// that adds it, and by its place in the order.
fn new_line_id(tenant: &str, goal: &Goal<'_>, line: &OrderLine, place: usize) -> ExternalId {
    let message = goal.message;
    match &line.line_id {
        Some(line_id) => ExternalId::of_line(tenant, &message.reference, line_id),
        None => ExternalId::of(&[tenant, ADDED_LINE, &message.message_id, &place.to_string()]),
    }
}

/// The text, price and taxes of a mapped row, as far as the sale's line does not have them.
fn differing_values(sold: &SoldLine, row: Row) -> Map<String, Value> {
    let mut values = Map::new();
    for (column, text) in row {
        let (field, value) = match column {
            // Staff may have added to the text.
            "name" if !sold.text.contains(&text) => (column, text.into()),
            "price_unit" if exact(&text) != Some(sold.price.unit) => (column, json_number(&text)),
            "technical_price_unit" if values.contains_key("price_unit") => {
                (column, json_number(&text))
            }
            "discount" if exact(&text) != Some(sold.price.discount) => (column, json_number(&text)),
            "tax_ids/.id" => {
                let mut ids: Vec<i64> = text.split(',').filter_map(|id| id.parse().ok()).collect();
                ids.sort_unstable();
                if ids == sold.price.taxes {
                    continue;
                }
                // Odoo's command 6 replaces all links.
                ("tax_ids", json!([[6, 0, ids]]))
            }
            _ => continue,
        };
        values.insert(field.to_owned(), value);
    }
    values
}

/// Verifies that the sale has the order's total, and adds a rounding line if only that is missing.
async fn check_total(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    positions: &[Position<'_>],
) -> Result<(), Failure> {
    let Some(remainder) = missing_rounding(goal, sale, positions)? else {
        return Ok(());
    };

    let name = format!("sale ({})", sale.number());
    let reference = format!("{} {}", goal.message.reference, goal.message.message_id);
    let line = comparison::rounding_line(&goal.order, remainder);
    let add_line = rounding::add_line(session, SALE, sale.id, &name, &reference, &line);
    while_unlocked(session, sale.id, add_line).await
}

/// The amount of the rounding line that the sale lacks. A larger difference is a rejection.
fn missing_rounding(
    goal: &Goal<'_>,
    sale: &CurrentSale,
    positions: &[Position<'_>],
) -> Result<Option<Decimal>, Failure> {
    let order = &goal.order;
    let mut totals = totals::of(&sale.record, "order_line", order);
    // Unlike at the export, a confirmed sale may still get a rounding line.
    totals.is_draft = true;
    // Removed lines stay in the sale, so the number of its lines says nothing.
    totals.lines = order.items.len();

    // With deducted goods or with lines of staff, the total is known only to a few cents. It is then
    // checked, but gets no rounding line.
    let gaps: Vec<Decimal> = positions.iter().map(expected_gap).collect();
    let is_exact = gaps.iter().all(Decimal::is_zero);
    if !is_exact {
        if order.gross().is_none() {
            return Ok(None);
        }
        let gap: Decimal = gaps.iter().sum();
        totals.total = totals.total.map(|total| total + gap);
        totals.untaxed = None;
    }

    let remainder = comparison::rounding(&totals, order).map_err(|difference| {
        Failure::Rejected(format!(
            "with the order's lines, the sales order has {difference}; recalculate the order in \
             the shop"
        ))
    })?;
    Ok(if is_exact { remainder } else { None })
}

/// How much less a line of the sale rightly costs than the order says. That is 10 if a mug of 10 is
/// deducted, and -5 for a line of 5 that staff have added.
fn expected_gap(position: &Position<'_>) -> Decimal {
    match position.line {
        Some(_) => position.value(position.ordered - position.sold.qty),
        None if position.sold.origin == Origin::Rounding => Decimal::ZERO,
        None => -position.sold.total,
    }
}
