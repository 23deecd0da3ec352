//! Compares the ERP's payments and payouts with the money in the shop's bank account.

use std::collections::BTreeSet;

use order_service::issues::IssueCode;

use crate::erp::books::Memo;
use crate::erp::{ErpSale, Movement};
use crate::generator::ManualReturn;
use crate::snapshot::name_of_payout;
use crate::world::World;

/// Whether the ERP's money is neither what the shop has had, nor that without some of the payments
/// and payouts that are staff's to book.
///
/// The customer has paid 100 and got 30 back. The ERP has to have 70, or 100 if staff book payouts.
pub fn differs(world: &World, sale: &ErpSale) -> bool {
    !is_right_without(world, sale, |movement| {
        !is_for_service(world, sale, movement)
    })
}

/// Whether the ERP's money is right, and not just by a coincidence of sums.
///
/// Staff have booked a payment of 70, and a payout of 70 that never happened. The sum of zero looks
/// as if they had yet to book the payment. The service need not see through that, but it may.
pub fn is_right(world: &World, sale: &ErpSale) -> bool {
    is_right_without(world, sale, |movement| {
        !is_for_service(world, sale, movement) && !sale.has_booking_of(&movement.name)
    })
}

/// Whether the ERP has the shop's money, less some of the movements that `may_be_missing`.
fn is_right_without(
    world: &World,
    sale: &ErpSale,
    may_be_missing: impl Fn(&Movement) -> bool,
) -> bool {
    let movements = world.movements();

    let mut right_sums = BTreeSet::from([world.shop.cash]);
    for movement in movements.iter().filter(|one| may_be_missing(one)) {
        let without: Vec<i64> = right_sums.iter().map(|sum| sum - movement.amount).collect();
        right_sums.extend(without);
    }

    right_sums.contains(&net_paid(world, sale))
}

/// The ERP's money for the sale. What nothing ties to the sale counts only if it has the amount of
/// one of the shop's movements. Any other amount may be for anything that this customer buys.
fn net_paid(world: &World, sale: &ErpSale) -> i64 {
    // Nobody knows the amount of a chargeback before it is recorded.
    let mut movements = world.movements();
    movements.retain(|movement| world.unrecorded_chargeback.as_ref() != Some(movement));

    let mut sum = 0;
    for booking in sale.books.posted_money() {
        sum += sale.books.assigned(booking);

        let rest = sale.books.unassigned(booking);
        if movements.iter().any(|one| one.amount.abs() == rest.abs()) {
            sum += rest;
        }
    }

    sum
}

/// Whether the service is to book a payment or a payout.
fn is_for_service(world: &World, sale: &ErpSale, movement: &Movement) -> bool {
    if sale.past.left_to_staff.contains(&movement.name) {
        return false;
    }
    if movement.amount > 0 {
        return world.setup.books_payments;
    }

    // A payout leaves the journal of our payment, which a bank transfer does not.
    let is_by_bank = world.transfers.contains(movement)
        || refunds_by(world, ManualReturn::Bank).any(|name| name == movement.name);
    world.setup.pays_out && sale.past.has_booked_payment && !is_by_bank
}

/// The names that the payouts would have of the refunds whose money has gone this way.
fn refunds_by(world: &World, how: ManualReturn) -> impl Iterator<Item = String> {
    let refunds = world.shop.refunds.iter();
    refunds
        .filter(move |refund| refund.by_hand == Some(how))
        .map(|refund| name_of_payout(&refund.tick.to_string()))
}

/// Whether the service has paid out a refund that went back by bank, or not at all.
pub fn is_unmoved_money_paid_out(world: &World, sale: &ErpSale) -> bool {
    let by_bank = refunds_by(world, ManualReturn::Bank);
    let mut unmoved = by_bank.chain(refunds_by(world, ManualReturn::NotAtAll));

    unmoved.any(|name| {
        sale.books.posted_money().any(
            |booking| matches!(&booking.memo, Memo::OurPayout(id) if name_of_payout(id) == name),
        )
    })
}

/// Whether nothing has happened that excuses a difference in money.
pub fn is_left_to_service(world: &World, sale: &ErpSale) -> bool {
    let awaits_answer = world.service.issues.has_open(&[
        IssueCode::RefundReturnUnknown,
        IssueCode::RefundMayBeReversal,
    ]);

    !awaits_answer && world.has_only_service_booked(sale)
}

/// Whether a payout of the service has taken the payouts above all that the shop has ever reported.
/// What staff have booked by mistake, or afterwards, is not held against it.
pub fn is_paid_out_twice(world: &World, sale: &ErpSale) -> bool {
    let payouts = world
        .movements()
        .into_iter()
        .map(|one| (-one.amount).max(0));
    let mut left = payouts.sum::<i64>() + world.shop.deleted_payouts;

    for booking in sale.books.posted_money() {
        if booking.amount > 0 || booking.stands_for.is_none() {
            continue;
        }

        left += booking.amount;
        if left < 0 && matches!(booking.memo, Memo::OurPayout(_)) {
            return true;
        }
    }

    false
}

/// Whether the ERP has less in real payouts than the service is to book. Net paid can be right all
/// the same, if a repeated booking or the unmatched rest of a payment happens to fill the gap.
pub fn lacks_payout(world: &World, sale: &ErpSale) -> bool {
    let mut lacking = 0;

    for movement in world.movements() {
        if movement.amount < 0 && is_for_service(world, sale, &movement) {
            lacking -= movement.amount;
        }
    }
    for booking in sale.books.posted_money() {
        if booking.amount < 0 && booking.stands_for.is_some() {
            lacking += booking.amount;
        }
    }

    lacking > 0
}

pub fn has_unassigned_payout(sale: &ErpSale) -> bool {
    let mut bookings = sale.books.posted_money();
    bookings.any(|booking| sale.books.unassigned(booking) < 0)
}

/// Whether the service keeps the books of a paid and invoiced sale, and has left open items on both
/// sides of the customer's account.
pub fn lacks_matching(world: &World) -> bool {
    let Some(sale) = &world.sale else {
        return false;
    };
    let keeps_books = world.setup.erp_amends && world.setup.invoice.is_some();
    if !keeps_books || world.shop.paid_at.is_none() || sale.books.invoiced() == 0 {
        return false;
    }

    sale.books.has_items_to_match()
}
