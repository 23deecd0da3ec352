//! Checks an order's totals against its lines.
//!
//! Each comparison allows one minor unit per line, because shops round per line or per order. A
//! total is checked only if all figures that it depends on are present.

use rust_decimal::Decimal;

use super::Amount;
use crate::body::{Violations, code, valid};
use crate::json::Json;
use crate::money::{Currency, sum};

/// Adds the violations of the totals.
pub(super) fn check(body: &Json, lines: &[Json], violations: &mut Violations) {
    let Some(currency) = body.text("currency").and_then(Currency::from_code) else {
        return;
    };
    let Some(totals) = body.get("totals") else {
        return;
    };
    digits_fit_the_currency(totals, currency, violations);
    let Some(lines_total) = sum(lines
        .iter()
        .map(|line| line.get("total").and_then(valid::<Amount>)))
    else {
        return;
    };
    let check = TotalsCheck {
        totals,
        tolerance: crate::money::tolerance_of_sum(currency.minor_unit(), lines.len()),
        currency,
        violations,
    };
    if body.get("pricesIncludeTax").and_then(Json::as_bool) == Some(true) {
        check.with_tax_included(lines_total);
    } else {
        check.with_tax_on_top(lines_total, tax_of(lines));
    }
}

fn digits_fit_the_currency(totals: &Json, currency: Currency, violations: &mut Violations) {
    for name in ["net", "tax", "gross", "rounding"] {
        if let Some(amount) = totals.get(name).and_then(valid::<Amount>) {
            violations.check_digits(&format!("/totals/{name}"), amount, currency);
        }
    }
}

/// The tax of all lines. A line without `taxes` has none; a tax without an amount makes the sum
/// unknown.
fn tax_of(lines: &[Json]) -> Option<Decimal> {
    let taxes = lines.iter().flat_map(|line| {
        line.get("taxes")
            .and_then(Json::as_array)
            .unwrap_or_default()
    });
    sum(taxes.map(|tax| tax.get("amount").and_then(valid::<Amount>)))
}

struct TotalsCheck<'a> {
    totals: &'a Json,
    tolerance: Decimal,
    currency: Currency,
    violations: &'a mut Violations,
}

impl TotalsCheck<'_> {
    fn with_tax_included(mut self, lines_total: Decimal) {
        let expected = sum([Some(lines_total), self.rounding()]);
        self.agree(
            "gross",
            expected,
            "the sum of the lines' `total` and `rounding`",
        );
    }

    fn with_tax_on_top(mut self, lines_total: Decimal, lines_tax: Option<Decimal>) {
        self.agree("net", Some(lines_total), "the sum of the lines' `total`");
        self.agree("tax", lines_tax, "the sum of the lines' `taxes[].amount`");
        let expected = sum([self.total("net"), self.total("tax"), self.rounding()]);
        self.agree("gross", expected, "`net` + `tax` + `rounding`");
    }

    fn total(&self, name: &str) -> Option<Decimal> {
        self.totals.get(name).and_then(valid::<Amount>)
    }

    /// An absent rounding is none; an invalid one is unknown.
    fn rounding(&self) -> Option<Decimal> {
        self.totals
            .get("rounding")
            .map_or(Some(Decimal::ZERO), valid::<Amount>)
    }

    fn agree(&mut self, name: &str, expected: Option<Decimal>, what: &str) {
        let (Some(sent), Some(expected)) = (self.total(name), expected) else {
            return;
        };
        if (sent - expected).abs() > self.tolerance {
            self.violations.add(
                format!("/totals/{name}"),
                code::TOTALS_DIFFER,
                format!(
                    "This differs from {what} by more than rounding explains; {} {} is allowed, one minor unit per line.",
                    self.tolerance,
                    self.currency.code()
                ),
            );
        }
    }
}
