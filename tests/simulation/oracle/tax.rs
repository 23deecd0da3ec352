//! Compares the tax of the ERP's documents with the tax in what the customer pays, rate by rate.
//!
//! An order has mugs for 30 at 19 % and a book for 20 at 7 %, and the shop refunds 5 without naming
//! goods. That takes 3 off the mugs and 2 off the book, whereas 10 would be the price of a mug or of
//! the shipping. But if the order is edited too, the refund may be meant for either, and the truth is a range.

use super::super::shop::{Intake, SHIPPING, Shop};
use super::super::tax::Tax;
use super::facts::SaleFacts;

/// Rounding explains no gap of more cents than this, however many documents there are.
const CLEARLY_WRONG: i64 = 50;

/// No issue may be raised for a gap of this many cents.
const CLEARLY_RIGHT: i64 = 4;

/// Whether the documents have a tax that no reading of the shop's refunds gives.
pub fn differs(shop: &Shop, sale: &SaleFacts, price: i64) -> bool {
    let (Some(booked), Some((lowest, highest))) = (booked(sale), range(shop, sale, price)) else {
        return false;
    };

    let is_too_low = (lowest - booked).0.iter().any(|gap| *gap > CLEARLY_WRONG);
    let is_too_high = (booked - highest).0.iter().any(|gap| *gap > CLEARLY_WRONG);
    is_too_low || is_too_high
}

/// Whether the shop's tax is beyond doubt, and the documents have it.
pub fn is_right(shop: &Shop, sale: &SaleFacts, price: i64) -> bool {
    let (Some(booked), Some((lowest, highest))) = (booked(sale), range(shop, sale, price)) else {
        return false;
    };

    lowest == highest && booked.is_near(lowest, CLEARLY_RIGHT)
}

/// The tax of the documents, once all are made.
fn booked(sale: &SaleFacts) -> Option<Tax> {
    let books = sale.books.as_ref()?;
    if books.has_more_to_invoice {
        return None;
    }
    books.tax
}

/// The lowest and the highest tax that can be right at each rate. `None` unless the sale comes to
/// the `price` that the customer pays, because another difference comes first.
fn range(shop: &Shop, sale: &SaleFacts, price: i64) -> Option<(Tax, Tax)> {
    if sale.is_cancelled {
        return (sale.net == 0 && !shop.is_active()).then(Default::default);
    }

    let is_edited = sale.net_as_sent.is_some_and(|sent| sent != sale.net);
    if sale.net != 100 * price || is_edited || !(0..=shop.total()).contains(&price) {
        return None;
    }

    let sold = shop.prices_by_rate();
    let credited = shop.total() - price;
    if price == 0 {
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
    let mut uncredited = [shop.ordered[0], shop.ordered[1], 1];
    let mut are_units_known = true;
    for refund in &shop.refunds {
        let amount = 100 * refund.amount;

        if let Some(product) = refund.named_piece() {
            uncredited[product] -= 1;
            left[product] -= amount;
            continue;
        }

        // A client of the API says itself which goods it means.
        let mut readings = Vec::new();
        if shop.intake == Intake::Inbox {
            if !are_units_known {
                return None;
            }
            readings = units_that_cost(refund.amount, uncredited, shop);
        }

        if let Some(units @ [_, books, _]) = readings.first()
            && readings.iter().all(|other| other[1] == *books)
        {
            let for_books = 100 * books * shop.prices[1];
            left = [left[0] - (amount - for_books), left[1] - for_books];
            uncredited = std::array::from_fn(|line| uncredited[line] - units[line]);
            are_units_known = readings.len() == 1;
            continue;
        }

        let [standard, reduced] = left.map(|cents| cents.max(0));
        let off_standard = amount * standard / (standard + reduced);
        left = [left[0] - off_standard, left[1] - (amount - off_standard)];
    }

    Some(Tax::of(left).share(1, 100))
}

/// Each choice of mugs, books and shipping among the `available` ones that costs `euros`.
fn units_that_cost(euros: i64, available: [i64; 3], shop: &Shop) -> Vec<[i64; 3]> {
    let mut found = Vec::new();
    for mugs in 0..=available[0].max(0) {
        for books in 0..=available[1].max(0) {
            for shipping in 0..=available[2] {
                if mugs * shop.prices[0] + books * shop.prices[1] + shipping * SHIPPING == euros {
                    found.push([mugs, books, shipping]);
                }
            }
        }
    }
    found
}
