//! Rejects a new request that contradicts itself, or whose time can't be right.
//!
//! These rules run when a command executes, and are no part of a body's grammar. So a stored order
//! loads and a stored key replays, whatever they contain. What a connected shop or ERP
//! [reports](super::from_shop) isn't checked, because nobody could send a correction.

use model::body::{Violations, code};
use model::money::{sum, tolerance_of_sum};
use model::order::{Order, OrderLine, Tax};
use model::time::is_impossible;
use rust_decimal::Decimal;

use crate::db::Timestamp;
use crate::problem::Problem;

const IMPOSSIBLE_TIME: &str = "This time is before 2000 or more than a year ahead. If you don't \
                               know the time, omit the field.";

/// Rejects a time at which no sale can have happened. `pointer` is its place in the body.
pub(super) fn check_time(
    pointer: &str,
    time: Option<Timestamp>,
    now: Timestamp,
) -> Result<(), Problem> {
    if !time.is_some_and(|time| is_impossible(time, now)) {
        return Ok(());
    }

    let mut violations = Violations::default();
    violations.add(pointer, code::IMPLAUSIBLE, IMPOSSIBLE_TIME);
    Err(Problem::invalid(violations.into_vec()))
}

/// Rejects an order that contradicts itself. An edit may keep a contradiction of the `stored` order.
pub(super) fn check_order(
    order: &Order,
    stored: Option<&Order>,
    now: Timestamp,
) -> Result<(), Problem> {
    let kept = stored.map_or_else(Vec::new, |stored| find(stored, now));

    let mut violations = Violations::default();
    for found in find(order, now) {
        if !kept.iter().any(|old| old.subject == found.subject) {
            violations.add(found.pointer, found.code, found.message);
        }
    }

    if violations.is_empty() {
        return Ok(());
    }
    Err(Problem::invalid(violations.into_vec()))
}

struct Contradiction<'a> {
    subject: Subject<'a>,
    pointer: String,
    code: &'static str,
    message: &'static str,
}

/// Identifies a contradiction across the versions of an order, whose lines can move.
#[derive(PartialEq)]
enum Subject<'a> {
    PlacedAt(Timestamp),
    TotalTax,
    TaxOfLine(Option<&'a str>),
    QuantityOfLine(Option<&'a str>),
}

fn find(order: &Order, now: Timestamp) -> Vec<Contradiction<'_>> {
    let mut found = Vec::new();

    if let Some(placed_at) = order.placed_at
        && is_impossible(placed_at, now)
    {
        found.push(Contradiction {
            subject: Subject::PlacedAt(placed_at),
            pointer: "/placedAt".to_owned(),
            code: code::IMPLAUSIBLE,
            message: IMPOSSIBLE_TIME,
        });
    }

    for (index, line) in order.items.iter().enumerate() {
        let name = line.line_id.as_deref().or(line.sku.as_deref());

        if has_other_quantity_than_repeated_parent(order, line) {
            found.push(Contradiction {
                subject: Subject::QuantityOfLine(name),
                pointer: format!("/items/{index}/qty"),
                code: code::IMPLAUSIBLE,
                message: "A free line with its parent's `sku` only repeats that line, so it needs \
                          the same `qty`. To ship free units, omit `parentLineId`.",
            });
        }

        for (place, tax) in line.taxes.iter().enumerate() {
            if exceeds_its_rate(order, line, tax) == Some(true) {
                found.push(Contradiction {
                    subject: Subject::TaxOfLine(name),
                    pointer: format!("/items/{index}/taxes/{place}/amount"),
                    code: code::IMPLAUSIBLE,
                    message: "This is more than twice what `rate` gives. Send the rate as a \
                              percentage, such as 19, and the tax on this line as the amount.",
                });
            }
        }
    }

    if included_tax_differs(order) == Some(true) {
        found.push(Contradiction {
            subject: Subject::TotalTax,
            pointer: "/totals/tax".to_owned(),
            code: code::TOTALS_DIFFER,
            message: "This differs from the sum of the lines' `taxes` by more than rounding. \
                      Discount and shipping lines need their taxes too.",
        });
    }

    found
}

fn has_other_quantity_than_repeated_parent(order: &Order, line: &OrderLine) -> bool {
    if !order.repeats_parent(line) {
        return false;
    }

    let parent = line.parent_line_id.as_ref().and_then(|id| order.line(id));
    parent.is_some_and(|parent| parent.qty != line.qty)
}

/// Whether a tax is more than twice what its rate gives. That leaves room for a tax on another tax.
/// `None` if a figure is missing.
fn exceeds_its_rate(order: &Order, line: &OrderLine, tax: &Tax) -> Option<bool> {
    if tax.rate?.is_zero() {
        return None;
    }

    let expected = amount_by_rate(order, line, tax)?.abs();
    let limit = sum([
        expected.checked_mul(Decimal::TWO),
        Some(order.minor_unit()),
        rounding_of_units(line, order.minor_unit()),
    ])?;
    Some(tax.amount?.abs() > limit)
}

/// Whether `totals.tax` differs from the taxes that the lines' prices include. The grammar checks
/// taxes that come on top of the prices. `None` if the order lacks the figures to tell.
fn included_tax_differs(order: &Order) -> Option<bool> {
    let stated = order.totals.as_ref()?.tax?;
    let has_taxed_line = order.items.iter().any(|line| !line.taxes.is_empty());
    if !order.prices_include_tax || !has_taxed_line {
        return None;
    }

    let step = rounding_step(order, stated);
    let mut of_lines = Decimal::ZERO;
    let mut tolerance = tolerance_of_sum(step, order.items.len());
    for line in &order.items {
        if !line.taxes.is_empty() {
            tolerance = tolerance.checked_add(rounding_of_units(line, step)?)?;
        }

        let amount = match line.taxes.as_slice() {
            [tax] if tax.amount.is_none() => amount_by_rate(order, line, tax)?,
            // Several rates don't say whether one tax applies to another, so only amounts count.
            taxes => sum(taxes.iter().map(|tax| tax.amount))?,
        };
        of_lines = of_lines.checked_add(amount)?;
    }

    Some(stated.checked_sub(of_lines)?.abs() > tolerance)
}

/// The coarsest step to which the shop may have rounded its total tax: a whole unit as in Hungary or
/// India, five hundredths as in Switzerland, or the currency's minor unit.
fn rounding_step(order: &Order, tax: Decimal) -> Decimal {
    // A total of zero is a multiple of every step, and far more often a tax that was left out.
    if tax.is_zero() {
        return order.minor_unit();
    }

    [Decimal::ONE, Decimal::new(5, 2)]
        .into_iter()
        .find(|step| (tax % step).is_zero())
        .unwrap_or_else(|| order.minor_unit())
}

/// What the rate of `tax` gives if the line has no other tax.
fn amount_by_rate(order: &Order, line: &OrderLine, tax: &Tax) -> Option<Decimal> {
    let rate = tax.rate?;
    let total = match line.total {
        Some(total) => total,
        None => line.unit_price?.checked_mul(units_of(line)?)?,
    };

    let percent_in_total = if order.prices_include_tax {
        Decimal::ONE_HUNDRED + rate
    } else {
        Decimal::ONE_HUNDRED
    };
    total.checked_mul(rate)?.checked_div(percent_in_total)
}

/// How far a line's tax moves if the shop rounds it to `step` for each unit.
fn rounding_of_units(line: &OrderLine, step: Decimal) -> Option<Decimal> {
    Some(units_of(line)? * step / Decimal::TWO)
}

/// How many times a line has the quantity that its `unitPrice` refers to.
fn units_of(line: &OrderLine) -> Option<Decimal> {
    line.qty.checked_div(line.price_base_qty)
}
