//! Reads what has come back of a sale.
//!
//! Tryton's *Return Sale* action makes a further sale with negative quantities, whose origin is ours.
//! A positive line on such a *follow-up* sends the goods again. A customer return that staff create
//! on its own has no link to any sale, so Tryton can't say that nothing has come back.

use std::collections::HashMap;

use connector::Failure;
use ledger::sale::Sale;
use model::json::Json;
use rust_decimal::Decimal;

use super::read::{erp_id, oldest_first};
use super::units::factor;
use super::value::{condition, id, list, quantity, records, text};
use super::{SALE, Session, state};

pub(super) const RETURN: &str = "stock.shipment.out.return";

/// The states of a customer return whose goods have arrived.
const ARRIVED_STATES: [&str; 2] = ["received", "done"];

const FIELDS: &[&str] = &[
    "origin",
    "lines.quantity",
    "lines.product.code",
    "lines.unit.factor",
    "lines.moves.quantity",
    "lines.moves.state",
    "shipment_returns.number",
    "shipment_returns.state",
];

/// What the follow-ups of a sale move of one product, in the base unit.
#[derive(Default)]
struct Movements {
    /// What has come back, less what has left again.
    returned: Decimal,
    /// What is waiting to be sent again.
    open: Decimal,
}

impl Session<'_> {
    /// The follow-ups of these sales, oldest first.
    pub(super) async fn follow_ups(&self, sales: &[Json]) -> Result<Vec<Json>, Failure> {
        if sales.is_empty() {
            return Ok(Vec::new());
        }

        let origins = sales.iter().filter_map(as_origin).map(Json::from);
        let domain = list([condition("origin", "in", list(origins))]);
        let mut rows = self.rest.search(SALE, domain, FIELDS).await?;
        rows.sort_by_key(|row| id(row, &["id"]));
        Ok(rows)
    }
}

/// How a follow-up names this sale, as in `sale.sale,17`.
fn as_origin(sale: &Json) -> Option<String> {
    id(sale, &["id"]).map(|id| format!("{SALE},{id}"))
}

/// The id of the sale that this one follows.
pub(super) fn origin_id(follow_up: &Json) -> Option<i64> {
    let (model, id) = follow_up.text("origin")?.split_once(',')?;
    id.parse().ok().filter(|_| model == SALE)
}

/// Adds the returns among `follow_ups` to the sale that was read from `row`, once one has arrived.
pub(super) fn add_to(sale: &mut Sale, row: &Json, follow_ups: &[Json]) {
    let own_id = id(row, &["id"]);
    let follow_ups = follow_ups.iter().filter(|one| origin_id(one) == own_id);

    let numbers: Vec<String> = follow_ups
        .clone()
        .flat_map(|follow_up| oldest_first(follow_up, "shipment_returns"))
        .filter(|one| ARRIVED_STATES.contains(&state(one)))
        .filter_map(|one| one.text("number").map(str::to_owned))
        .collect();
    if numbers.is_empty() {
        return;
    }
    sale.returns = Some(numbers);

    let mut by_code = HashMap::<&str, Movements>::new();
    for line in follow_ups.flat_map(|follow_up| records(follow_up, "lines")) {
        let Some(code) = text(line, &["product", "code"]) else {
            continue;
        };
        let movements = by_code.entry(code).or_default();
        let (done, open) = (moved(line, is_done), moved(line, is_open));

        if quantity(line, "quantity").is_some_and(|qty| qty < Decimal::ZERO) {
            movements.returned += done * size_of_unit(line);
        } else {
            movements.returned -= done * size_of_unit(line);
            movements.open += open * size_of_unit(line);
        }
    }

    // If several lines have the product, it fills one after the other.
    for sold in sale.lines.iter_mut().flatten() {
        let mut lines = records(row, "lines").iter();
        let line = lines.find(|line| erp_id(line).as_ref() == Some(&sold.id));
        let movements = sold.sku.as_deref().and_then(|code| by_code.get_mut(code));
        let (Some(line), Some(movements)) = (line, movements) else {
            continue;
        };

        let size = size_of_unit(line);
        let take = |left: &mut Decimal, at_most: Decimal| {
            let qty = (*left / size).min(at_most).max(Decimal::ZERO);
            *left -= qty * size;
            qty
        };

        let shipped = sold.shipped.iter().map(|part| part.qty).sum();
        sold.returned = take(&mut movements.returned, shipped);

        let replacement = take(&mut movements.open, sold.returned);
        if !replacement.is_zero() {
            sold.open = Some(moved(line, is_open) + replacement);
        }
    }
}

/// The sum of a line's stock moves whose state `counts`, in the line's unit.
fn moved(line: &Json, counts: fn(&str) -> bool) -> Decimal {
    let moves = records(line, "moves").iter();
    moves
        .filter(|stock_move| counts(state(stock_move)))
        .filter_map(|stock_move| quantity(stock_move, "quantity"))
        .sum()
}

fn is_done(state: &str) -> bool {
    state == "done"
}

fn is_open(state: &str) -> bool {
    !["done", "cancelled"].contains(&state)
}

fn size_of_unit(line: &Json) -> Decimal {
    let size = line.get("unit").and_then(factor);
    size.filter(|size| !size.is_zero()).unwrap_or(Decimal::ONE)
}
