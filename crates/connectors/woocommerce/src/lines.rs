//! The lines of an order. Their totals exclude tax, even if the shop's prices include it.

use std::collections::BTreeMap;

use model::json::Json;
use model::order::LineKind;
use rust_decimal::Decimal;
use serde_json::Value;

use super::Settings;
use super::goods::{self, Variation};
use super::read::{id, id_in, list, number, text};

/// A line before its validation.
pub(super) struct Line {
    pub(super) id: Option<String>,
    /// The line that this one is part of, such as a bundle.
    pub(super) parent: Option<String>,
    pub(super) kind: LineKind,
    pub(super) sku: Option<String>,
    pub(super) variation: Option<Variation>,
    pub(super) name: Option<String>,
    pub(super) quantity: Decimal,
    pub(super) total: Decimal,
    pub(super) taxes: Vec<Tax>,
    pub(super) attributes: Vec<Value>,
}

pub(super) struct Tax {
    /// The shop's id of the rate.
    pub(super) id: Option<String>,
    pub(super) rate: Option<Decimal>,
    pub(super) amount: Decimal,
}

impl Tax {
    pub(super) fn new(rate: Option<Decimal>, amount: Decimal) -> Tax {
        Tax {
            id: None,
            rate,
            amount,
        }
    }
}

/// Parses all lines. `unit` is the smallest amount that the shop shows. The error is a message for
/// the operator.
pub(super) fn read(shop: &Json, unit: Decimal, settings: &Settings) -> Result<Vec<Line>, String> {
    let mut lines = Vec::new();
    for of in lines_in(shop, "line_items")? {
        lines.extend(product(of, unit, settings)?);
    }
    let others = [
        ("shipping_lines", LineKind::Shipping, "method_title"),
        ("fee_lines", LineKind::Fee, "name"),
    ];
    for (field, kind, name) in others {
        for of in lines_in(shop, field)? {
            let line = common(of, name);
            let total = number(of, "total").ok_or_else(|| missing_field("total", &line))?;
            lines.push(Line {
                kind: if total < Decimal::ZERO {
                    LineKind::Discount
                } else {
                    kind
                },
                total,
                ..line
            });
        }
    }
    let known: Vec<String> = lines.iter().filter_map(|line| line.id.clone()).collect();
    for line in &mut lines {
        line.parent
            .take_if(|parent| !known.contains(parent) || Some(&*parent) == line.id.as_ref());
        if !line.kind.may_be_negative() {
            line.taxes
                .iter_mut()
                .for_each(|tax| tax.amount = tax.amount.max(Decimal::ZERO));
        }
    }
    name_rates(shop, &mut lines, unit);
    Ok(lines)
}

/// The lines of one kind. A string instead of the list is an error, or goods would be left out.
fn lines_in<'a>(shop: &'a Json, field: &str) -> Result<Vec<&'a Json>, String> {
    let lines = list(shop, field);
    if lines.is_empty() && text(shop, field).is_some() {
        return Err(
            "The lines of the order are unreadable. Correct them in the shop, and save the order there.".to_owned()
        );
    }
    Ok(lines)
}

fn missing_field(what: &str, line: &Line) -> String {
    let name = line.name.as_deref().unwrap_or("a line");
    format!(
        "The shop sent no valid {what} for '{name}'. Correct the line in the shop, and save the order there."
    )
}

/// The fields that lines of every kind have.
fn common(of: &Json, name: &str) -> Line {
    let taxes = list(of, "taxes").into_iter();
    let taxes = taxes.filter_map(|tax| {
        Some(Tax {
            id: id(tax),
            rate: None,
            amount: number(tax, "total")?,
        })
    });
    let mut taxes: Vec<Tax> = taxes.collect();
    // Some plugins give a line's tax without its rate.
    if taxes.is_empty() {
        taxes.extend(
            number(of, "total_tax")
                .filter(|tax| !tax.is_zero())
                .map(|tax| Tax::new(None, tax)),
        );
    }
    Line {
        id: id(of),
        parent: None,
        kind: LineKind::Product,
        sku: None,
        variation: None,
        name: text(of, name).map(Into::into),
        quantity: Decimal::ONE,
        total: Decimal::ZERO,
        taxes,
        attributes: Vec::new(),
    }
}

/// A product line. A negative total becomes a separate discount, so that the goods still ship.
fn product(of: &Json, unit: Decimal, settings: &Settings) -> Result<Vec<Line>, String> {
    let line = common(of, "name");
    let quantity = number(of, "quantity").filter(|quantity| *quantity >= Decimal::ZERO);
    let quantity = quantity.ok_or_else(|| missing_field("quantity", &line))?;
    let total = number(of, "total").ok_or_else(|| missing_field("total", &line))?;
    // The balance after a deposit is a second order with the same goods.
    let is_rest = list(of, "meta_data")
        .iter()
        .any(|entry| entry.text("key") == Some("_original_order_id"));
    // A line with no quantity matters only if it still costs something.
    if quantity.is_zero() || is_rest {
        let fee = Line {
            kind: LineKind::Fee,
            total: total.max(Decimal::ZERO),
            ..line
        };
        return Ok(if total.is_zero() {
            Vec::new()
        } else {
            vec![fee]
        });
    }

    let goods = Line {
        quantity,
        sku: goods::sku(of, settings),
        variation: Variation::of(of),
        attributes: goods::attributes(of),
        parent: parent(of),
        total: total.max(Decimal::ZERO),
        ..line
    };
    // A coupon of 100 % can leave a cent below zero.
    if total >= -unit {
        return Ok(vec![goods]);
    }
    let lowered = Line {
        id: None,
        kind: LineKind::Discount,
        total,
        ..common(of, "name")
    };
    Ok(vec![
        Line {
            taxes: Vec::new(),
            ..goods
        },
        lowered,
    ])
}

/// The parent line in a bundle or composite product, under the names that plugins use.
pub(super) fn parent(of: &Json) -> Option<String> {
    let names = ["bundled_by", "composite_parent", "mnm_child_of"];
    names
        .into_iter()
        .find_map(|name| id_in(of, name).filter(|id| id != "0"))
}

/// Sets the rate of each tax, in percent. The shop omits a rate or reports 0 after concurrent
/// checkouts, or when a plugin computes the tax. It is then derived from the amounts.
fn name_rates(shop: &Json, lines: &mut [Line], unit: Decimal) {
    let listed = list(shop, "tax_lines").into_iter();
    let listed =
        listed.filter_map(|rate| Some((id_in(rate, "rate_id")?, number(rate, "rate_percent")?)));
    let mut rates: BTreeMap<Option<String>, Decimal> =
        listed.map(|(id, rate)| (Some(id), rate)).collect();
    let mut amounts: BTreeMap<Option<String>, [Decimal; 3]> = BTreeMap::new();
    for line in &*lines {
        for tax in line
            .taxes
            .iter()
            .filter(|tax| rates.get(&tax.id).is_none_or(Decimal::is_zero))
        {
            let [total, amount, count] = amounts.entry(tax.id.clone()).or_default();
            (*total, *amount, *count) = (
                *total + line.total,
                *amount + tax.amount,
                *count + Decimal::ONE,
            );
        }
    }
    rates.extend(
        amounts
            .into_iter()
            .filter_map(|(id, [total, amount, count])| {
                Some((id, rate_of(total, amount, unit * count)?))
            }),
    );
    for line in lines {
        for tax in &mut line.taxes {
            // Taxes without an id need not be of one rate.
            tax.rate = if tax.id.is_some() {
                rates.get(&tax.id).copied()
            } else {
                rate_of(line.total, tax.amount, unit)
            };
        }
    }
}

/// The roundest rate in percent that explains a tax. `slack` is the combined rounding of both
/// amounts.
pub(super) fn rate_of(total: Decimal, tax: Decimal, slack: Decimal) -> Option<Decimal> {
    let hundred = Decimal::ONE_HUNDRED;
    let exact = tax
        .checked_mul(hundred)?
        .checked_div(total)
        .filter(|rate| *rate >= Decimal::ZERO)?;
    let explains = |rate: &Decimal| {
        let difference = rate
            .checked_mul(total)
            .map(|tax_of_it| (tax_of_it / hundred - tax).abs());
        difference.is_some_and(|difference| {
            difference * Decimal::TWO <= slack * (Decimal::ONE + *rate / hundred)
        })
    };
    (0..=4)
        .map(|digits| exact.round_dp(digits))
        .find(explains)
        .filter(|rate| *rate < Decimal::ONE_THOUSAND)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::money::exact;

    #[test]
    fn a_rate_follows_from_rounded_amounts() {
        for (total, tax, lines, rate) in [
            ("11.37", "2.62", 2, Some("23")),
            ("42.71", "2.14", 1, Some("5")),
            ("2.00", "0.11", 1, Some("5.5")),
            ("100", "8.875", 1, Some("8.88")),
            ("1000", "88.75", 1, Some("8.875")),
            ("0", "1", 1, None),
            ("1", "-1", 1, None),
        ] {
            let amount = |text| exact(text).expect("a valid decimal");
            let found = rate_of(
                amount(total),
                amount(tax),
                amount("0.01") * Decimal::from(lines),
            );
            assert_eq!(found, rate.map(amount), "{tax} of {total}");
        }
    }
}
