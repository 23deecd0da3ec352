//! Compares the ERP's payments and payouts with the bank's statement.

use std::collections::BTreeSet;

use super::super::generator::ManualReturn;
use super::facts::{BookFacts, Bookkeeper, Facts, StatementLine};

/// Whether the ERP's money is neither what the shop has had, nor that without some of the payments
/// and payouts that are staff's to book.
///
/// The customer has paid 100 and got 30 back. The ERP has to have 70, or 100 if staff book payouts.
pub fn differs(facts: &Facts, books: &BookFacts) -> bool {
    !is_right_without(facts, books, |line| line.bookkeeper != Bookkeeper::Service)
}

/// Whether the ERP's money is right, and not just by a coincidence of sums.
///
/// Staff have booked a payment of 70, and a payout of 70 that never happened. The sum of zero looks
/// as if they had yet to book the payment. The service need not see through that, but it may.
pub fn is_right(facts: &Facts, books: &BookFacts) -> bool {
    is_right_without(facts, books, |line| {
        let mut bookings = books.bookings.iter();
        let is_booked = bookings.any(|one| one.stands_for.as_ref() == Some(&line.name));
        line.bookkeeper != Bookkeeper::Service && !is_booked
    })
}

/// Whether the ERP has the shop's money, less some of the lines that `may_be_missing`.
fn is_right_without(
    facts: &Facts,
    books: &BookFacts,
    may_be_missing: impl Fn(&StatementLine) -> bool,
) -> bool {
    let mut right_sums = BTreeSet::from([100 * facts.shop.cash]);
    for line in facts.statement.iter().filter(|line| may_be_missing(line)) {
        let without: Vec<i64> = right_sums.iter().map(|sum| sum - line.cents).collect();
        right_sums.extend(without);
    }

    right_sums.contains(&net_paid(facts, books))
}

/// The ERP's money for the sale. What nothing ties to the sale counts only if it, or its whole
/// booking, has the amount of a line of the statement. Any other amount may be for anything that this customer buys.
fn net_paid(facts: &Facts, books: &BookFacts) -> i64 {
    let is_known_amount = |cents: i64| {
        let mut lines = facts.statement.iter();
        lines.any(|one| one.cents.abs() == cents.abs() && one.bookkeeper != Bookkeeper::StaffAlone)
    };

    let mut sum = 0;
    for booking in &books.bookings {
        sum += booking.cents - booking.unassigned;
        if is_known_amount(booking.unassigned) || is_known_amount(booking.cents) {
            sum += booking.unassigned;
        }
    }

    sum
}

/// Whether the service has paid out a refund that went back by bank, or not at all.
pub fn is_unmoved_money_paid_out(facts: &Facts, books: &BookFacts) -> bool {
    facts.shop.refunds.iter().any(|refund| {
        let is_unmoved = matches!(
            refund.by_hand,
            Some(ManualReturn::Bank | ManualReturn::NotAtAll)
        );
        let name = Some(format!("refund {}", refund.tick));
        let mut bookings = books.bookings.iter();

        is_unmoved && bookings.any(|one| one.is_of_service && one.stands_for == name)
    })
}

/// Whether a payout of the service has taken the payouts above all that the shop has ever reported.
/// What staff have booked by mistake, or afterwards, is not held against it.
pub fn is_paid_out_twice(facts: &Facts, books: &BookFacts) -> bool {
    let payouts = facts.statement.iter().map(|line| (-line.cents).max(0));
    let mut left = payouts.sum::<i64>() + 100 * facts.shop.deleted_payouts;

    for booking in &books.bookings {
        if booking.cents > 0 || booking.stands_for.is_none() {
            continue;
        }

        left += booking.cents;
        if left < 0 && booking.is_of_service {
            return true;
        }
    }

    false
}

/// Whether the service has a reason to leave a payout to staff, although net paid may be right.
pub fn may_stop_payout(facts: &Facts, books: &BookFacts) -> bool {
    let outgoing = || books.bookings.iter().filter(|one| one.cents < 0);
    let has_unassigned_payout = outgoing().any(|one| one.unassigned < 0);

    // A repeated booking, or the unmatched rest of a payment, can happen to fill the gap.
    let lines = facts.statement.iter();
    let ours = lines.filter(|line| line.cents < 0 && line.bookkeeper == Bookkeeper::Service);
    let real_payouts = outgoing().filter(|one| one.stands_for.is_some());
    let lacks_payout =
        real_payouts.map(|one| one.cents).sum::<i64>() > ours.map(|line| line.cents).sum::<i64>();

    // Something is not booked, and only staff know which money their own bookings are.
    let has_unclear_payout =
        outgoing().any(|one| !one.is_of_service) || facts.shop.deleted_payouts > 0;
    let lacks_booking = facts.statement.iter().any(|line| {
        let for_line = outgoing().filter(|one| one.stands_for.as_ref() == Some(&line.name));
        line.cents < for_line.map(|one| one.cents).sum::<i64>()
    });

    has_unassigned_payout || lacks_payout || (has_unclear_payout && lacks_booking)
}

/// Whether the service keeps the books of a paid and invoiced sale, and has left open items on both
/// sides of the customer's account.
pub fn lacks_matching(facts: &Facts, books: &BookFacts) -> bool {
    let is_paid_and_invoiced = facts.shop.paid_at.is_some() && books.has_posted_invoice;

    books.are_kept_by_service && is_paid_and_invoiced && books.has_items_to_match
}
