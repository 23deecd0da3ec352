//! Decides to which order a booking belongs that is neither matched nor names a sale.
//!
//! An accountant books a chargeback of 44.85 on a customer. That customer has an order that was
//! paid with 44.85, so the booking belongs to that order, and its net paid differs. The orders of
//! other customers are not concerned, whatever their amounts.

use model::time::Timestamp;
use rust_decimal::Decimal;

use super::{AttributedMoney, RecordedPayment};
use crate::ledger::{Ledger, RefundEntry};
use crate::sale::{MoneyBooking, UnassignedMoney};

/// One of a customer's orders, as far as it decides who gets a booking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomerOrder {
    reference: String,
    /// What an operator calls the order.
    name: String,
    created_at: Timestamp,
    /// The amounts of its payments, refunds and reversals, all above zero.
    amounts: Vec<Decimal>,
    /// What the customer has yet to pay for it.
    unpaid: Decimal,
    /// Whether a booking of that amount may be its payment.
    expects_transfer: bool,
    /// The numbers of the bookings that an operator has recorded as its payment.
    recorded: Vec<String>,
    /// The numbers of the receipts that its last check has counted for it.
    counted: Vec<String>,
}

impl CustomerOrder {
    /// Describes the order with this `reference`, which an operator knows as `name`.
    #[must_use]
    pub fn new(
        reference: &str,
        name: &str,
        created_at: Timestamp,
        ledger: &Ledger,
        payments: &[RecordedPayment],
    ) -> CustomerOrder {
        let mut amounts: Vec<Decimal> = payments.iter().map(|payment| payment.amount).collect();
        let paid_by_hand = ledger.paid() + ledger.paid_ahead() - amounts.iter().sum::<Decimal>();
        amounts.push(paid_by_hand);
        amounts.extend(ledger.refunds().iter().map(RefundEntry::moved));
        amounts.extend(ledger.reversals().iter().map(|one| one.reversal.amount));
        amounts.retain(|amount| *amount > Decimal::ZERO);

        CustomerOrder {
            reference: reference.to_owned(),
            name: name.to_owned(),
            created_at,
            amounts,
            unpaid: (-ledger.balance().owed().unwrap_or_default()).max(Decimal::ZERO),
            expects_transfer: false,
            recorded: Vec::new(),
            counted: Vec::new(),
        }
    }

    /// Lets a booking of the unpaid amount count for the order.
    pub fn expect_transfer(&mut self) {
        self.expects_transfer = true;
    }

    /// Keeps the bookings that have counted for an order which was paid in the ERP. The customer's
    /// next order of the same amount must not be paid with them too.
    pub fn keep_transfers(&mut self, counted: &[AttributedMoney]) {
        self.recorded = receipts(counted);
    }

    /// Lets the receipts that have counted for the order go on fitting it. A customer's transfer of
    /// 100 is still for the order once that has been edited to cost 90.
    pub fn follow(&mut self, counted: &[AttributedMoney]) {
        self.counted = receipts(counted);
    }

    /// Whether a booking is on the order's customer, and has the amount of one of its payments or
    /// refunds. The direction does not matter, because a chargeback takes a payment's amount out.
    #[must_use]
    pub fn fits(&self, booking: &UnassignedMoney) -> bool {
        booking.is_of_customer
            && (self.awaits(booking)
                || self.counted.contains(&booking.number)
                || self.amounts.contains(&booking.amount.abs()))
    }

    fn awaits(&self, booking: &UnassignedMoney) -> bool {
        self.expects_transfer && booking.amount == self.unpaid
    }

    fn has_recorded(&self, booking: &UnassignedMoney) -> bool {
        self.recorded.contains(&booking.number) && self.amounts.contains(&booking.amount)
    }

    fn is_newer_than(&self, other: &CustomerOrder) -> bool {
        (self.created_at, &self.reference) > (other.created_at, &other.reference)
    }
}

fn receipts(counted: &[AttributedMoney]) -> Vec<String> {
    let received = counted.iter().filter(|one| one.amount > Decimal::ZERO);
    received.map(|one| one.number.clone()).collect()
}

/// The `unassigned` bookings of a sale that count for its `order`. `others` are the orders that
/// those bookings list in [`UnassignedMoney::other_orders`].
///
/// A booking that fits several orders counts for the newest of them, so that it raises one issue.
/// `assigned` are the sale's own bookings, one of which may be the matched part of the same booking.
#[must_use]
pub fn attribute(
    unassigned: &[UnassignedMoney],
    assigned: &[MoneyBooking],
    order: &CustomerOrder,
    others: &[CustomerOrder],
) -> Vec<AttributedMoney> {
    let mut attributed = Vec::new();

    for booking in unassigned {
        // Staff enter the payment of 60 without a memo, and match 30 of it with the first invoice.
        let matched: Decimal = assigned
            .iter()
            .filter(|part| part.number.as_ref() == Some(&booking.number))
            .map(|part| part.amount)
            .sum();
        if !matched.is_zero() && order.amounts.contains(&(matched + booking.amount).abs()) {
            attributed.push(AttributedMoney {
                number: booking.number.clone(),
                amount: booking.amount,
                also_fits: Vec::new(),
            });
            continue;
        }

        if !order.fits(booking) {
            continue;
        }

        let mut rivals: Vec<&CustomerOrder> = others
            .iter()
            .filter(|other| booking.other_orders.contains(&other.reference))
            .collect();

        if order.has_recorded(booking) {
            rivals.clear();
        } else if rivals.iter().any(|rival| rival.has_recorded(booking)) {
            continue;
        }

        // A customer who buys the same goods again transfers the same amount again. That money is
        // for an order which is still unpaid.
        if order.awaits(booking) {
            rivals.retain(|rival| rival.awaits(booking));
        } else if rivals.iter().any(|rival| rival.unpaid == booking.amount) {
            continue;
        }

        rivals.retain(|rival| rival.fits(booking));
        if rivals.iter().any(|rival| rival.is_newer_than(order)) {
            continue;
        }

        attributed.push(AttributedMoney {
            number: booking.number.clone(),
            amount: booking.amount,
            also_fits: rivals.iter().map(|rival| rival.name.clone()).collect(),
        });
    }

    attributed
}
