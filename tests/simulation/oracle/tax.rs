//! Compares the tax of the ERP's documents with the tax in what the customer pays, rate by rate.
//!
//! An order has mugs for 30 at 19 % and a book for 20 at 7 %, and the shop refunds 10 without naming
//! goods. That takes 6 off the mugs and 4 off the book. But if the order is edited too, the refund
//! may be meant for either, and the truth is a range.

use super::price_paid;
use crate::erp::ErpSale;
use crate::shop::Shop;
use crate::tax::Tax;

/// Rounding explains no gap of more cents than this, however many documents there are.
const CLEARLY_WRONG: i64 = 50;

/// No issue may be raised for a gap of this many cents.
const CLEARLY_RIGHT: i64 = 4;

/// Whether the documents have a tax that no reading of the shop's refunds gives.
pub fn differs(shop: &Shop, sale: &ErpSale) -> bool {
    let Some((lowest, highest)) = range(shop, sale) else {
        return false;
    };

    let booked = sale.books.tax();
    let is_too_low = (lowest - booked).0.iter().any(|gap| *gap > CLEARLY_WRONG);
    let is_too_high = (booked - highest).0.iter().any(|gap| *gap > CLEARLY_WRONG);
    is_too_low || is_too_high
}

/// Whether the shop's tax is beyond doubt, and the documents have it.
pub fn is_right(shop: &Shop, sale: &ErpSale) -> bool {
    range(shop, sale).is_some_and(|(lowest, highest)| {
        lowest == highest && sale.books.tax().is_near(lowest, CLEARLY_RIGHT)
    })
}

/// The lowest and the highest tax that can be right at each rate. `None` unless the documents alone
/// come to what the customer pays, because another difference comes first.
fn range(shop: &Shop, sale: &ErpSale) -> Option<(Tax, Tax)> {
    let net = sale.books.net();
    if sale.is_cancelled {
        return (net == 0 && !shop.is_active()).then(Default::default);
    }

    let is_all_invoiced = sale.to_invoice() == 0 && net == price_paid(shop);
    if !is_all_invoiced || net != sale.net_as_sent() || !(0..=shop.total()).contains(&net) {
        return None;
    }

    let sold = shop.prices_by_rate();
    let credited = shop.total() - net;
    if net == 0 {
        return Some(Default::default());
    }
    if let Some(exact) = exact_tax(shop, credited) {
        return Some((exact, exact));
    }

    // The credit may come off either rate. A rate can end below zero, if a refund without goods has
    // taken a share of it before its goods are refunded too.
    let least_left = sold.map(|euros| euros - credited);
    let refunds = shop.refunds.iter().filter(|refund| refund.is_only_tax);
    let refunded_tax: i64 = refunds.map(|refund| 100 * refund.amount).sum();

    Some((Tax::of(least_left) - Tax([refunded_tax, 0]), Tax::of(sold)))
}

/// The order's tax less that of its refunds, if those explain all that is `credited`, and nothing
/// leaves their tax open to doubt.
fn exact_tax(shop: &Shop, credited: i64) -> Option<Tax> {
    let sold = shop.prices_by_rate();
    if credited == 0 && shop.refunds.is_empty() {
        return Some(Tax::of(sold));
    }
    if shop.was_edited || credited != shop.total() - shop.rest() {
        return None;
    }

    if shop.refunds.iter().any(|refund| refund.is_only_tax) {
        let is_only_refund = shop.refunds.len() == 1;
        return is_only_refund.then(|| Tax::of(sold) - Tax([100 * credited, 0]));
    }

    // In cents, because a refund without goods is spread in proportion to what is left.
    let mut left = sold.map(|euros| 100 * euros);
    for refund in &shop.refunds {
        let amount = 100 * refund.amount;
        if let Some(product) = refund.named_piece() {
            left[product] -= amount;
            continue;
        }

        let [standard, reduced] = left.map(|cents| cents.max(0));
        let off_standard = amount * standard / (standard + reduced);
        left = [left[0] - off_standard, left[1] - (amount - off_standard)];
    }

    Some(Tax::of(left).share(1, 100))
}
