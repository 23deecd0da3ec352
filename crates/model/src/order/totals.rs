//! Checks an order's totals against its lines.
//!
//! A line costs 119 and has a tax of 19 %, and the gross total is 119 too. Unless the order has
//! `pricesIncludeTax`, the ERP would invoice 141.61, so the order is rejected.
//!
//! Each comparison allows one minor unit per line, because shops round per line or per order. A
//! total is checked only if all figures that it depends on are present.

use rust_decimal::Decimal;

use super::{Amount, Quantity, Rate};
use crate::body::{Rule, Violations, code, valid};
use crate::json::Json;
use crate::money::{Currency, tolerance_of_sum};

/// Adds the violations of the totals.
pub(super) fn check(body: &Json, lines: &[Json], violations: &mut Violations) {
    let Some(currency) = body.text("currency").and_then(Currency::from_code) else {
        return;
    };
    let Some(totals) = body.get("totals") else {
        return;
    };
    digits_fit_the_currency(totals, currency, violations);

    let Some(price_of_lines) = Figure::sum(lines.iter().map(price_of)) else {
        return;
    };
    let check = TotalsCheck {
        totals,
        lines,
        currency,
        violations,
    };

    if body.get("pricesIncludeTax").and_then(Json::as_bool) == Some(true) {
        check.with_tax_included(price_of_lines);
    } else {
        check.with_tax_on_top(price_of_lines);
    }
}

fn digits_fit_the_currency(totals: &Json, currency: Currency, violations: &mut Violations) {
    for name in ["net", "tax", "gross", "rounding"] {
        if let Some(amount) = field::<Amount>(totals, name) {
            violations.check_digits(&format!("/totals/{name}"), amount, currency);
        }
    }
}

/// An amount that the shop has stated, or that follows from a unit price or a tax rate.
///
/// A shop may round for each piece. At 19 %, 300 pieces of 0.83 then have 48.00 of tax, although
/// the rate gives 47.31. So a computed amount may be off by half a minor unit for each piece.
#[derive(Clone, Copy, Default)]
struct Figure {
    amount: Decimal,
    /// For how many pieces the shop may have rounded otherwise. Zero for a stated amount.
    rounded_pieces: Decimal,
}

impl Figure {
    fn stated(amount: Decimal) -> Figure {
        Figure {
            amount,
            rounded_pieces: Decimal::ZERO,
        }
    }

    /// `None` if one of the figures is unknown, or the sum cannot be held.
    fn sum(figures: impl IntoIterator<Item = Option<Figure>>) -> Option<Figure> {
        let mut sum = Figure::default();

        for figure in figures {
            let figure = figure?;
            sum.amount = sum.amount.checked_add(figure.amount)?;
            sum.rounded_pieces = sum.rounded_pieces.checked_add(figure.rounded_pieces)?;
        }
        Some(sum)
    }
}

/// What a line costs: its `total`, or else what its `unitPrice` gives.
fn price_of(line: &Json) -> Option<Figure> {
    if let Some(total) = line.get("total") {
        return valid::<Amount>(total).map(Figure::stated);
    }

    // A part of a set needs no price of its own.
    if line.get("unitPrice").is_none() && line.get("parentLineId").is_some() {
        return Some(Figure::default());
    }

    let pieces = pieces_of(line)?;
    Some(Figure {
        amount: field::<Amount>(line, "unitPrice")?.checked_mul(pieces)?,
        rounded_pieces: pieces,
    })
}

/// How many times a line has the quantity that its `unitPrice` refers to.
fn pieces_of(line: &Json) -> Option<Decimal> {
    let base = line
        .get("priceBaseQty")
        .map_or(Some(Decimal::ONE), valid::<Quantity>)?;

    field::<Quantity>(line, "qty")?.checked_div(base)
}

fn taxes_of(line: &Json) -> &[Json] {
    line.get("taxes")
        .and_then(Json::as_array)
        .unwrap_or_default()
}

/// The tax on top of a line's price. A line without `taxes` has none.
fn tax_on_top_of(line: &Json) -> Option<Figure> {
    Figure::sum(taxes_of(line).iter().map(|tax| amount_of_tax(tax, line)))
}

/// One tax on top of a line's price: its `amount`, or else what its `rate` gives.
fn amount_of_tax(tax: &Json, line: &Json) -> Option<Figure> {
    if let Some(amount) = tax.get("amount") {
        return valid::<Amount>(amount).map(Figure::stated);
    }

    let share = field::<Rate>(tax, "rate")? / Decimal::ONE_HUNDRED;
    Some(Figure {
        amount: price_of(line)?.amount.checked_mul(share)?,
        rounded_pieces: pieces_of(line)?,
    })
}

/// The value of a field, if it is present and valid.
fn field<T: Rule>(object: &Json, name: &str) -> Option<T::Field> {
    object.get(name).and_then(valid::<T>)
}

struct TotalsCheck<'a> {
    totals: &'a Json,
    lines: &'a [Json],
    currency: Currency,
    violations: &'a mut Violations,
}

impl TotalsCheck<'_> {
    fn with_tax_included(mut self, price_of_lines: Figure) {
        let gross = Figure::sum([Some(price_of_lines), self.rounding()]);
        self.must_equal("gross", gross, "the sum of the lines and `rounding`");
    }

    fn with_tax_on_top(mut self, price_of_lines: Figure) {
        let tax_of_lines = Figure::sum(self.lines.iter().map(tax_on_top_of));
        self.must_equal("net", Some(price_of_lines), "the sum of the lines");
        self.must_equal("tax", tax_of_lines, "the sum of the lines' `taxes`");

        // The shop's own net and tax come first. Each may be off by the whole tolerance, and the
        // gross total is then off by both.
        let net = self.stated("net").or(Some(price_of_lines));
        let has_taxed_line = self.lines.iter().any(|line| !taxes_of(line).is_empty());
        let tax = match self.stated("tax") {
            None if has_taxed_line => tax_of_lines,
            stated => stated,
        };

        // Without tax data, whatever the gross total has beyond the lines may be tax.
        if tax.is_none() {
            self.gross_must_reach(Figure::sum([net, self.rounding()]));
            return;
        }

        let gross = Figure::sum([net, tax, self.rounding()]);
        let what =
            "the net total, plus the tax (as `pricesIncludeTax` is not set), plus `rounding`";
        self.must_equal("gross", gross, what);
    }

    fn stated(&self, name: &str) -> Option<Figure> {
        field::<Amount>(self.totals, name).map(Figure::stated)
    }

    /// An absent rounding is none; an invalid one is unknown.
    fn rounding(&self) -> Option<Figure> {
        if self.totals.get("rounding").is_none() {
            return Some(Figure::default());
        }
        self.stated("rounding")
    }

    fn must_equal(&mut self, name: &str, expected: Option<Figure>, what: &str) {
        let (Some(sent), Some(expected)) = (self.stated(name), expected) else {
            return;
        };

        let tolerance = self.tolerance_of(expected);
        if sent.amount.saturating_sub(expected.amount).abs() > tolerance {
            self.reject(name, &format!("differs from {what}"), tolerance);
        }
    }

    fn gross_must_reach(&mut self, least: Option<Figure>) {
        let (Some(sent), Some(least)) = (self.stated("gross"), least) else {
            return;
        };

        let tolerance = self.tolerance_of(least);
        if least.amount.saturating_sub(sent.amount) > tolerance {
            self.reject("gross", "is below the sum of the lines", tolerance);
        }
    }

    fn tolerance_of(&self, expected: Figure) -> Decimal {
        let minor_unit = self.currency.minor_unit();
        let of_pieces = (minor_unit * expected.rounded_pieces / Decimal::TWO)
            .trunc_with_scale(self.currency.minor_digits());

        tolerance_of_sum(minor_unit, self.lines.len()) + of_pieces
    }

    fn reject(&mut self, name: &str, fault: &str, tolerance: Decimal) {
        let tolerance = self.currency.format_amount(tolerance);

        self.violations.add(
            format!("/totals/{name}"),
            code::TOTALS_DIFFER,
            format!("This {fault}. Rounding explains at most {tolerance}."),
        );
    }
}
