//! Compares the money that the customer has paid and not got back.
//!
//! A customer pays 100 and is refunded 30, so net paid is 70. Only that sum is compared. It makes
//! no difference whether staff have entered the payment again, or have paid out 10 and 20.
//!
//! Staff may book their part weeks later. If the refund is theirs to book, the ERP may therefore
//! still have 100, and the refund is "not booked yet". Any other amount is a difference.

use std::collections::BTreeMap;

use rust_decimal::Decimal;

use super::Comparison;
use crate::ledger::Ledger;
use crate::sale::{MoneyOrigin, SaleMoney, payout_name, reversal_name};

/// The name of the payments that an operator has declared as booked by hand.
const BOOKED_BY_HAND: &str = "booked by hand";

/// The search for the bookings that staff still lack gives up after this many combinations, which a
/// dozen different amounts can reach. The gap is then reported as a difference.
const MAX_COMBINATIONS: usize = 4_096;

/// A payment that the service has recorded for an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedPayment {
    /// The payment's reference, or else our id of it.
    pub name: String,
    /// What the customer has paid.
    pub amount: Decimal,
}

/// A payment, a refund or a reversal of an order, which the ERP should have as a booking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Movement {
    /// The name of the payment, of the [payout](payout_name), or of the [reversal](reversal_name).
    pub(super) name: String,
    /// Above zero for a payment, and below zero for a refund or a reversal.
    pub(super) amount: Decimal,
    /// Whether the ERP must have it by now. Otherwise staff book it when they get to it.
    pub(super) is_due: bool,
    /// Whether it cannot be waiting for staff: a refund or a reversal that the ERP has under its
    /// name, or a payment that was found there.
    is_booked_by_name: bool,
}

/// Lists an order's payments, refunds and reversals, and says which the ERP must have by now.
///
/// That is what the service has booked, as the sale shows it or as `booked_before` remembers it by
/// name. It is also each refund in `payouts` that the payment provider has returned, if the service
/// has booked a payment of the order. Reversals are always left to staff.
pub(super) fn movements(
    ledger: &Ledger,
    money: &SaleMoney,
    payments: &[RecordedPayment],
    payouts: &[String],
    booked_before: &[&str],
) -> Vec<Movement> {
    let mut movements = Vec::new();
    let ours = || money.bookings.iter().filter(|one| !one.is_by_staff());

    for payment in payments {
        let name = payment.name.as_str();
        let was_booked = booked_before.contains(&name) || ours().any(|one| one.is_payment(name));
        let is_due = was_booked || money.has_all_payments;
        movements.push(Movement {
            name: payment.name.clone(),
            amount: payment.amount,
            is_due,
            is_booked_by_name: false,
        });
    }
    let service_books_payments = movements.iter().any(|payment| payment.is_due)
        || ours().any(|one| matches!(one.origin, MoneyOrigin::Payment { .. }));

    let recorded: Decimal = payments.iter().map(|payment| payment.amount).sum();
    let paid_by_hand = ledger.paid() + ledger.paid_ahead() - recorded;
    if paid_by_hand > Decimal::ZERO {
        movements.push(Movement {
            name: BOOKED_BY_HAND.to_owned(),
            amount: paid_by_hand,
            is_due: false,
            is_booked_by_name: ledger.is_paid_in_erp(),
        });
    }

    for refund in ledger.refunds() {
        if refund.moved().is_zero() {
            continue;
        }

        let has_name = refund.id.is_some() || refund.refund.external_refund_id.is_some();
        let name = if has_name {
            payout_name(refund)
        } else {
            format!("refund {BOOKED_BY_HAND}")
        };
        let is_listed = refund.id.as_ref().is_some_and(|id| payouts.contains(id));
        let is_ours_to_pay = is_listed && refund.returned_via().is_by_provider();
        let was_booked =
            booked_before.contains(&name.as_str()) || ours().any(|one| one.is_payout_of(refund));
        movements.push(Movement {
            name,
            amount: -refund.moved(),
            is_due: was_booked || (is_ours_to_pay && service_books_payments),
            is_booked_by_name: money.posted().any(|booking| booking.is_payout_of(refund)),
        });
    }

    for entry in ledger.reversals() {
        let name = reversal_name(&entry.reversal);
        let named = MoneyOrigin::Staff {
            label: Some(name.clone()),
        };
        movements.push(Movement {
            name,
            amount: -entry.reversal.amount,
            is_due: false,
            is_booked_by_name: money.posted().any(|booking| booking.origin == named),
        });
    }

    movements
}

/// The most that an order's money can differ by because staff have yet to book its refunds and
/// reversals. `comparison` says which refunds are the service's to book instead.
#[must_use]
pub fn outgoing_left_to_staff(ledger: &Ledger, comparison: &Comparison) -> Decimal {
    let mut left_to_staff = ledger.balance().reversed;

    for refund in ledger.refunds() {
        let name = payout_name(refund);
        let is_ours_to_book = comparison.payments.iter().any(|one| one.name == name);
        if !is_ours_to_book {
            left_to_staff += refund.moved();
        }
    }

    left_to_staff
}

/// The movements that staff have not booked yet, if leaving them out gives the ERP's net paid. The
/// list is empty if the ERP has everything. `None` means that no such movements explain the sum.
/// `erp_received` is the ERP's incoming money alone.
pub(super) fn not_booked_yet(
    movements: &[Movement],
    erp_net_paid: Decimal,
    erp_received: Decimal,
    tolerance: Decimal,
) -> Option<Vec<&Movement>> {
    let expected: Decimal = movements.iter().map(|movement| movement.amount).sum();
    let gap = expected - erp_net_paid;
    let explains_gap = |sum: Decimal| (sum - gap).abs() <= tolerance;

    // The two usual cases: staff have booked all of their part, or none of it.
    if explains_gap(Decimal::ZERO) {
        return Some(Vec::new());
    }
    let mut left_to_staff: Vec<&Movement> = movements.iter().filter(|one| !one.is_due).collect();

    // A payment of 70 is booked twice, and its chargeback once. The sum is then that of a chargeback
    // which is not booked yet, and only the chargeback's name shows that it is. The same holds for
    // a refund.
    left_to_staff.retain(|movement| !movement.is_booked_by_name);

    // Staff book a payment of 100, and later its chargeback. The sum is then that of a payment
    // which is not booked yet. But if the ERP has received all that was paid, no payment is missing.
    let is_payment = |movement: &Movement| movement.amount > Decimal::ZERO;
    let payments = movements.iter().filter(|movement| is_payment(movement));
    let paid: Decimal = payments.map(|payment| payment.amount).sum();
    if erp_received + tolerance >= paid {
        left_to_staff.retain(|movement| !is_payment(movement));
    }

    if explains_gap(left_to_staff.iter().map(|movement| movement.amount).sum()) {
        return Some(left_to_staff);
    }

    // Each sum that some of staff's movements can make, with one choice of movements that makes it.
    let mut combinations = BTreeMap::from([(Decimal::ZERO, Vec::new())]);
    for movement in left_to_staff {
        for (sum, mut chosen) in combinations.clone() {
            chosen.push(movement);
            if explains_gap(sum + movement.amount) {
                return Some(chosen);
            }
            combinations.entry(sum + movement.amount).or_insert(chosen);
        }

        if combinations.len() > MAX_COMBINATIONS {
            break;
        }
    }

    None
}
