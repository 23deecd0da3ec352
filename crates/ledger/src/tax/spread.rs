//! Divides a credit among the lines of an order, which gives the credit its taxes.
//!
//! An order has T-shirts and shipping for 41.65 at 19 %, and a book for 10.70 at 7 %. A credit of
//! 10 that names no line is spread in that proportion: 7.96 at 19 %, and 2.04 at 7 %. A credit of
//! 15.70 that names the book has the book first. Its other 5 are all at 19 %, because nothing is
//! left at 7 %.

use std::collections::BTreeMap;

use model::money::sum;
use model::order::{LineKind, Order, OrderLine};
use model::refund::{Refund, RefundedLine};
use rust_decimal::Decimal;

use super::{line_amount, line_tax, parts, rounded};
use crate::tolerance;

/// The most combinations of taxes over which a credit is spread. It bounds the work, because every
/// earlier credit has a part for each of them.
pub const MAX_TAXES: usize = 20;

/// A part of a credit, which becomes one line of its credit note.
#[derive(Clone, Copy, Debug)]
pub struct CreditedPart<'a> {
    /// The order's line whose product and taxes the part has.
    pub line: &'a OrderLine,
    /// The amount, including tax.
    pub amount: Decimal,
    /// The refunded quantity if the refund names this line, which is zero if only money goes back.
    /// `None` for a part that was spread.
    pub named_qty: Option<Decimal>,
}

/// An order line that supplies product and taxes, and an amount including tax.
type Share<'a> = (&'a OrderLine, Decimal);

/// Whether the order has more than [`MAX_TAXES`] combinations of taxes.
#[must_use]
pub fn has_too_many_taxes(order: &Order) -> bool {
    order.items.len() > MAX_TAXES
        && by_tax(order.items.iter().map(|line| (line, Decimal::ONE))).len() > MAX_TAXES
}

/// The parts of a credit that follows the `earlier` credits of a [restated](super::restated) order.
/// They add up to the credit's amount, unless the order has no prices.
#[must_use]
pub fn parts_of_credit<'a>(
    credit: &Refund,
    earlier: &[Refund],
    order: &'a Order,
) -> Vec<CreditedPart<'a>> {
    let mut credited = Vec::new();
    for other in earlier.iter().filter(|other| !other.amount.is_zero()) {
        credited.extend(credited_parts(other.amount, &other.items, order, &credited));
    }

    credited_parts(credit.amount, &credit.items, order, &credited)
}

/// The parts of a credit of `amount` that names these `items`. `earlier` are the parts of all
/// earlier credits.
pub(super) fn credited_parts<'a>(
    amount: Decimal,
    items: &[RefundedLine],
    order: &'a Order,
    earlier: &[CreditedPart<'a>],
) -> Vec<CreditedPart<'a>> {
    let digits = order.minor_digits();
    let mut named: Vec<CreditedPart<'a>> = items
        .iter()
        .flat_map(|item| parts_of_item(item, order, digits))
        .collect();
    let rest = amount - total(&named);

    // A few cents come from the shop's rounding, and go to the first line.
    let is_rounding = rest.abs() <= tolerance::lines_of_refund(Decimal::new(1, digits));
    if is_rounding && let Some(first) = named.first_mut() {
        first.amount += rest;
        return named;
    }

    let mut spread: Vec<CreditedPart<'a>> = shares_of_rest(amount, &named, order, earlier)
        .into_iter()
        .map(|(line, share)| CreditedPart {
            line,
            amount: rounded(share, digits),
            named_qty: None,
        })
        .collect();

    // The largest part absorbs the rounding error.
    let remainder = rest - total(&spread);
    if let Some(largest) = spread.iter_mut().max_by_key(|part| part.amount) {
        largest.amount += remainder;
    }

    named.extend(spread.into_iter().filter(|part| !part.amount.is_zero()));
    named
}

/// Divides what a credit of `amount` has beyond its `named` parts. That rest can be below zero.
fn shares_of_rest<'a>(
    amount: Decimal,
    named: &[CreditedPart<'a>],
    order: &'a Order,
    earlier: &[CreditedPart<'a>],
) -> Vec<Share<'a>> {
    let rest = amount - total(named);
    let sold = order
        .items
        .iter()
        .map(|line| (line, gross(line, order).unwrap_or_default()));
    let credited = earlier.iter().chain(named);
    let uncredited = by_tax(sold.chain(credited.map(|part| (part.line, -part.amount))));

    // The named goods cost more than the refund, because a gift card has paid the difference.
    let gift_card = uncredited
        .iter()
        .find(|(line, paid)| line.kind == LineKind::GiftCard && *paid <= rest);
    if rest < Decimal::ZERO
        && let Some((gift_card, _)) = gift_card
    {
        return vec![(*gift_card, rest)];
    }

    // The final refund reverses the whole sale, including tax and gift cards.
    let is_final = order
        .gross()
        .is_some_and(|order_total| total(earlier) + amount >= order_total);
    if is_final && !uncredited.is_empty() {
        return uncredited;
    }

    // The shop keeps a part of the price of the named goods.
    if rest < Decimal::ZERO {
        let named_goods = by_tax(named.iter().map(|part| (part.line, part.amount)));
        return in_proportion(rest, named_goods);
    }

    in_proportion(rest, uncredited)
}

/// The credit for a line that the refund names, divided like the line if that has several rates.
/// A line without a price yields none.
fn parts_of_item<'a>(item: &RefundedLine, order: &'a Order, digits: u32) -> Vec<CreditedPart<'a>> {
    let sold = parts(order, &item.line_id);
    let whole = sum(sold.iter().map(|line| gross(line, order)));
    let by_quantity = || whole?.checked_mul(item.qty)?.checked_div(sold.first()?.qty);
    let Some(amount) = item.amount.or_else(by_quantity) else {
        return Vec::new();
    };
    let amount = rounded(amount, digits);

    let mut credited = Vec::new();
    let mut rest = amount;
    for (index, line) in sold.iter().copied().enumerate() {
        let exact_share = || gross(line, order)?.checked_div(whole?)?.checked_mul(amount);
        let is_last = index + 1 == sold.len();
        let share = if is_last {
            rest
        } else {
            rounded(exact_share().unwrap_or_default(), digits)
        };
        rest -= share;

        if !share.is_zero() {
            credited.push(CreditedPart {
                line,
                amount: share,
                named_qty: Some(item.qty),
            });
        }
    }

    credited
}

/// The line total including tax.
fn gross(line: &OrderLine, order: &Order) -> Option<Decimal> {
    let on_top = if order.prices_include_tax {
        Decimal::ZERO
    } else {
        line_tax(line, false)?
    };
    line_amount(line)?.checked_add(on_top)
}

pub(super) fn total(credited: &[CreditedPart<'_>]) -> Decimal {
    credited.iter().map(|part| part.amount).sum()
}

/// Sums amounts by tax rates. Gift cards stay separate, because they are payments and not sales.
fn by_tax<'a>(amounts: impl Iterator<Item = Share<'a>>) -> Vec<Share<'a>> {
    let mut shares = BTreeMap::new();

    // A free line must not stand for the others: as a part of a bundle, it may have no product.
    for (line, amount) in amounts.filter(|(_, amount)| !amount.is_zero()) {
        let rates: Vec<Option<Decimal>> = line.taxes.iter().map(|tax| tax.rate).collect();
        let (_, sum_so_far) = shares
            .entry((line.kind == LineKind::GiftCard, rates))
            .or_insert((line, Decimal::ZERO));
        *sum_so_far += amount;
    }

    shares
        .into_values()
        .filter(|(_, amount)| !amount.is_zero())
        .collect()
}

/// Spreads an amount proportionally over the positive shares.
fn in_proportion(amount: Decimal, mut shares: Vec<Share<'_>>) -> Vec<Share<'_>> {
    shares.retain(|(_, cost)| *cost > Decimal::ZERO);
    let whole: Decimal = shares.iter().map(|(_, cost)| *cost).sum();

    shares
        .into_iter()
        .map(|(line, cost)| (line, cost / whole * amount))
        .collect()
}
