//! The tax of each refund's credit, and what that leaves of the order's tax.
//!
//! An order of 130.75 includes 21.79 of tax at 20 %. A refund of 21.79 that names the order's line
//! *implies* 3.63 of tax. If the shop states that all 21.79 are tax, because the buyer has handed
//! in a VAT number, the lines do not explain that figure. The shop's figure then counts, and the
//! service posts no credit note that has the implied one.

use std::borrow::Cow;

use model::order::Order;
use model::refund::Refund;
use rust_decimal::Decimal;

use super::restate::may_be_split;
use super::spread::{credited_parts, total};
use super::{
    CreditedPart, TaxByRate, has_too_many_taxes, line_amount, of_order, parts_of_credit, restated,
    tax_in,
};
use crate::ledger::{Ledger, RefundEntry};
use crate::tolerance;

/// The tax of the credited part of one refund.
#[derive(Clone, Debug)]
pub struct CreditTax<'a> {
    /// The refund.
    pub refund: &'a RefundEntry,
    /// The tax that the credit takes back.
    pub tax: TaxByRate,
    /// The tax that follows from the refund's lines and the order's rates. A connector's credit
    /// note has this tax.
    pub implied: TaxByRate,
    /// Whether `tax` is the shop's own figure, which the refund's lines do not explain.
    pub is_unexplained: bool,
    /// Whether some of the credit names no line, and was spread over the order's rates.
    pub is_spread: bool,
}

impl Ledger {
    /// The tax of the order's lines less that of its credits, or zero if the order is cancelled.
    /// `None` if the order has [no tax data](of_order).
    #[must_use]
    pub fn tax(&self) -> Option<TaxByRate> {
        if self.state().is_cancelled() {
            return of_order(self.order()).map(|_| TaxByRate::default());
        }

        self.tax_ignoring_cancellation()
    }

    /// Like [`Ledger::tax`], as if the order were not cancelled.
    #[must_use]
    pub fn tax_ignoring_cancellation(&self) -> Option<TaxByRate> {
        let (left, _) = self.tax_and_credits()?;
        Some(left)
    }

    /// The tax of each refund that has a credit, oldest first. `None` if the order has no tax data.
    #[must_use]
    pub fn credit_taxes(&self) -> Option<Vec<CreditTax<'_>>> {
        let (_, credits) = self.tax_and_credits()?;
        Some(credits)
    }

    /// The tax that the credits leave of the order, and the tax of each credit.
    pub(super) fn tax_and_credits(&self) -> Option<(TaxByRate, Vec<CreditTax<'_>>)> {
        let mut left = of_order(self.order())?;
        let credited = self.balance().credited();
        if credited.is_zero() {
            return Some((left, Vec::new()));
        }

        // A shop lets staff reduce an order below its credits. No line says what tax that leaves.
        let order = for_spreading(self.order())?;
        if order.gross().is_some_and(|total| credited > total) {
            return None;
        }

        let mut credits: Vec<CreditTax<'_>> = Vec::new();
        let mut earlier = Vec::new();
        for refund in self.refunds() {
            let amount = refund.credited();
            if amount <= Decimal::ZERO {
                continue;
            }

            let parts = credited_parts(amount, &refund.split.items, &order, &earlier);
            if total(&parts) != amount {
                return None;
            }
            let implied = tax_of_parts(&parts, &order)?;
            let mut credit = CreditTax {
                refund,
                tax: implied.clone(),
                implied,
                is_unexplained: false,
                is_spread: parts.iter().any(|part| part.named_qty.is_none()),
            };

            let is_final = order.gross() == Some(total(&earlier) + amount);
            if is_final {
                // Whatever the shop states, nothing is left of a sale that is credited in full.
                credit.tax = left.clone();
            } else if let Some(stated) = unexplained_tax(&credit, &order) {
                credit.tax = stated;
                credit.is_unexplained = true;
            } else if credits.iter().any(|earlier| earlier.is_unexplained) {
                // Tax that an earlier refund has returned on its own cannot go back again.
                credit.tax = at_most(&credit.implied, &left);
            }

            left = left.less(&credit.tax);
            earlier.extend(parts);
            credits.push(credit);
        }

        Some((left, credits))
    }
}

/// Whether a refund states no tax, or the tax that its lines imply after the `earlier` credits.
/// That is also so if the order lacks the figures to tell, or if the refund is the final one.
#[must_use]
pub fn is_as_implied(refund: &Refund, earlier: &[Refund], order: &Order) -> bool {
    if refund.taxes.is_empty() || of_order(order).is_none() {
        return true;
    }
    let Some(order) = for_spreading(order) else {
        return true;
    };

    let credited: Decimal = earlier.iter().map(|credit| credit.amount).sum();
    if order.gross() == Some(credited + refund.amount) {
        return true;
    }

    let parts = parts_of_credit(refund, earlier, &order);
    tax_of_parts(&parts, &order).is_none_or(|implied| states(refund, &implied, &order))
}

/// The order with the lines over which a credit is spread. `None` if it has too many taxes, or a
/// price that is so high that sums could overflow.
fn for_spreading(order: &Order) -> Option<Cow<'_, Order>> {
    let limit = Decimal::from(10_u64.pow(15));
    let mut amounts = order.items.iter().filter_map(line_amount);
    if amounts.any(|amount| amount.abs() >= limit) {
        return None;
    }

    // Restating copies the order, and changes no tax unless it splits a line.
    let order = if order.items.iter().any(may_be_split) {
        Cow::Owned(restated(order.clone()))
    } else {
        Cow::Borrowed(order)
    };

    if has_too_many_taxes(&order) {
        return None;
    }
    Some(order)
}

/// The tax that the shop states for a credit, if that is not what the refund's lines imply.
fn unexplained_tax(credit: &CreditTax<'_>, order: &Order) -> Option<TaxByRate> {
    let refund = &credit.refund.refund;
    if refund.taxes.is_empty() {
        return None;
    }

    let is_whole_refund = credit.refund.credit_revision().is_none();
    let names_only_current_lines = refund
        .items
        .iter()
        .all(|item| order.line(&item.line_id).is_some());

    // The shop's figures are for the whole refund. If a part of it is a repayment for a line that
    // is gone, or for no named line, they say nothing about the credit.
    if !names_only_current_lines || (!is_whole_refund && refund.items.is_empty()) {
        return None;
    }

    let is_explained = if is_whole_refund {
        states(refund, &credit.implied, order)
    } else {
        is_as_implied(refund, &[], order)
    };
    if is_explained {
        return None;
    }

    let credited_share = credit.refund.credited() / refund.amount;
    let stated: TaxByRate = refund
        .taxes
        .iter()
        .map(|tax| (tax.rate, tax.amount * credited_share))
        .collect();
    Some(stated.rounded(order.minor_digits()))
}

/// Whether a refund states this tax, as far as rounding allows.
fn states(refund: &Refund, tax: &TaxByRate, order: &Order) -> bool {
    let figures = refund.taxes.iter().map(|tax| (tax.rate, tax.amount));
    let stated: TaxByRate = figures.collect();
    let tolerance = tolerance::tax_of_sale(order.minor_unit(), refund.items.len());

    stated.rates_that_differ(tax, tolerance).is_empty()
}

fn tax_of_parts(parts: &[CreditedPart<'_>], order: &Order) -> Option<TaxByRate> {
    let mut by_rate = TaxByRate::default();
    for part in parts {
        for rate in part.line.taxes.iter().filter_map(|tax| tax.rate) {
            by_rate.add(rate, tax_in(part.amount, rate, part.line, true)?);
        }
    }

    Some(by_rate.rounded(order.minor_digits()))
}

fn at_most(tax: &TaxByRate, limit: &TaxByRate) -> TaxByRate {
    tax.iter()
        .map(|(rate, amount)| (rate, amount.min(limit.at(rate).max(Decimal::ZERO))))
        .collect()
}
