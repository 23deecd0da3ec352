//! Compares Odoo's payments and payouts with the money in the shop's bank account.

use std::collections::BTreeSet;

use super::super::money::Movement;
use super::super::play::Play;
use super::super::sale::Sale;

/// Whether Odoo's money is neither what the shop has had, nor that without some of the payments and
/// payouts that are staff's to book.
///
/// The customer has paid 100 and got 30 back. Odoo has to have 70, or 100 if staff book payouts.
pub fn differs(play: &Play<'_>, sale: &Sale<'_>) -> bool {
    let movements = play.movements();

    let mut right_sums = BTreeSet::from([100 * play.shop.cash]);
    for movement in &movements {
        if !is_for_service(play, sale, movement) {
            let without: Vec<i64> = right_sums.iter().map(|sum| sum - movement.amount).collect();
            right_sums.extend(without);
        }
    }

    !right_sums.contains(&net_paid(sale, &movements))
}

/// Odoo's money for the sale. What nothing ties to the sale counts only if it has the amount of one
/// of the shop's `movements`. Any other amount may be for anything that this customer buys.
fn net_paid(sale: &Sale<'_>, movements: &[Movement]) -> i64 {
    let mut sum = 0;

    for booking in sale.bookings() {
        let rest = booking.unassigned();
        sum += booking.amount - rest;
        if movements.iter().any(|one| one.amount.abs() == rest.abs()) {
            sum += rest;
        }
    }

    sum
}

/// Whether the service is to book a payment or a payout.
fn is_for_service(play: &Play<'_>, sale: &Sale<'_>, movement: &Movement) -> bool {
    let setup = play.sequence.setup;
    if movement.amount > 0 {
        return setup.books_payments;
    }

    // A payout leaves the journal of our payment, which a bank transfer does not.
    setup.pays_out && sale.has_payment_of_service() && !play.transfers.contains(movement)
}

/// Whether nothing has happened that excuses a difference in money.
pub fn is_left_to_service(play: &Play<'_>) -> bool {
    !play.staff.has_booked && play.shop.deleted_payouts == 0
}

/// Whether the service has booked one payment or payout twice, or a payout of the service has taken
/// the payouts above all that the shop has ever reported. What staff have booked by mistake, or
/// afterwards, is not held against it.
pub fn is_booked_twice(play: &Play<'_>, sale: &Sale<'_>) -> bool {
    let shop = &play.shop;
    let of_refunds: i64 = shop.refunds.iter().map(|refund| refund.paid_out).sum();
    let mut left = 100 * (of_refunds + shop.deleted_payouts);
    let mut our_memos = BTreeSet::new();

    for booking in sale.bookings() {
        if booking.is_of_service && !our_memos.insert(booking.memo.clone()) {
            return true;
        }
        if booking.amount > 0 || sale.stands_for(&booking, &play.staff).is_none() {
            continue;
        }

        left += booking.amount;
        if left < 0 && booking.is_of_service {
            return true;
        }
    }

    false
}

pub fn has_unassigned_payout(sale: &Sale<'_>) -> bool {
    sale.bookings().iter().any(|one| one.unassigned() < 0)
}

/// Whether the service keeps the books of a paid and invoiced sale, and has left open items on both
/// sides of the customer's account.
pub fn lacks_matching(play: &Play<'_>, sale: &Sale<'_>) -> bool {
    let keeps_books = play.sequence.setup.invoice.is_some();
    if !keeps_books || play.shop.paid_at.is_none() || !sale.has_posted_invoice() {
        return false;
    }

    let mut open = sale.open_items();
    open.retain(|item| item.is_tied_to_sale);
    open.iter().any(|item| item.amount > 0) && open.iter().any(|item| item.amount < 0)
}
