//! Money that staff have entered in the ERP themselves. It counts in the balance like any other,
//! and the service never sends it. Nothing is rejected, because the ERP has it already.

use model::body::{Instant, UnsignedDecimal};
use model::refund::Refund;
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::{Ledger, RefundEntry};

model::body! {
    /// How a payment that was booked by hand counts. Its parts come to less than its amount if it
    /// repeats a payment that the ledger already had.
    pub struct PaymentByHand {
        /// When the customer paid.
        paid_at: Instant,
        /// The part that is included in [`Ledger::paid`].
        counted: UnsignedDecimal<15, 6>,
        /// The part that is [paid ahead](Ledger::paid_ahead).
        ahead: UnsignedDecimal<15, 6>,
        /// Whether it was [found in the ERP](Ledger::is_paid_in_erp), and not reported by the shop.
        is_from_erp: bool = false,
    }
}

/// What is known about the money of a refund that was booked by hand. All of it counts as returned,
/// until an operator says that the refund records a reversal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RefundBooking {
    /// Tells it from the order's other refunds that were booked by hand.
    pub subject: String,
    /// Whether it was granted before the payment, and so moved no money.
    pub is_before_payment: bool,
    /// Whether the shop has said that the money went back through the gateway or by bank.
    pub is_return_confirmed: bool,
    /// The part of the refund that only records reversals, and so has returned no money itself.
    pub unreturned: Decimal,
}

impl Ledger {
    /// The shop's payment, if it was booked by hand.
    #[must_use]
    pub fn paid_by_hand(&self) -> Option<&PaymentByHand> {
        self.paid_by_hand.as_ref()
    }

    /// When the customer made the payment that was booked by hand.
    #[must_use]
    pub fn paid_by_hand_at(&self) -> Option<Timestamp> {
        self.paid_by_hand().map(|payment| payment.paid_at)
    }

    /// The part of a payment booked by hand that exceeds the order's total. The ERP has that money,
    /// but it is not part of [`Ledger::paid`] until an edit changes the total.
    #[must_use]
    pub fn paid_ahead(&self) -> Decimal {
        self.paid_by_hand().map_or_default(|payment| payment.ahead)
    }

    /// Adds the shop's payment, which was booked by hand.
    pub fn book_payment_by_hand(&mut self, amount: Decimal, paid_at: Timestamp) {
        let paid_before = self.paid;
        if paid_before.is_zero() {
            self.unwaive_refunds_made_after(Some(paid_at), amount);
        }
        self.count_payment_by_hand(amount, paid_at);
        self.limit_credits_booked_by_hand();

        // A shop's payment covers the whole order as it was at that time. If the payment does not
        // cover the order now, the order has been raised since.
        if self.paid != paid_before && !self.balance().is_paid() {
            self.was_paid_in_full = true;
        }
    }

    /// Splits and adds one of the shop's refunds, which was booked by hand.
    pub fn book_refund_by_hand(&mut self, refund: Refund, booking: RefundBooking) {
        let mut entry = self.split_refund_by_hand(refund, booking.is_before_payment);
        entry.booking = Some(booking);

        // Staff have dealt with its goods too, so nobody is asked which pieces it means.
        self.assign_credited_pieces(&mut entry.split);
        entry.split.assumed_unshipped.clear();
        entry.split.is_asked = false;

        self.refunds.push(entry);
        self.limit_credits_booked_by_hand();
    }

    /// Counts a payment as far as the order's total explains it.
    ///
    /// The order costs 100 here, and the payment is 130. The shop has raised the order, and that
    /// edit has not reached the ledger. So 100 count as paid, and 30 wait for the edit. Otherwise
    /// the ledger would ask for a refund of 30.
    pub(super) fn count_payment_by_hand(&mut self, amount: Decimal, paid_at: Timestamp) {
        // A shop reports one payment for an order. If the ledger has a payment, it is the same one.
        let mut counted = Decimal::ZERO;
        if self.paid.is_zero() {
            counted = self.balance().payable().unwrap_or(amount).min(amount);
        }

        self.paid += counted;
        self.paid_by_hand = Some(PaymentByHand {
            paid_at,
            counted,
            ahead: (amount - self.paid).max(Decimal::ZERO),
            is_from_erp: false,
        });

        if self.state.is_cancelled() {
            self.count_paid_ahead();
        }
        if self.balance().is_paid() {
            self.awaits_payment = false;
        }
    }

    /// Counts what was paid ahead, because its edit has come. No edit reaches a cancelled order,
    /// whose customer has to get the whole payment back.
    pub(super) fn count_paid_ahead(&mut self) {
        if let Some(payment) = &mut self.paid_by_hand {
            let ahead = std::mem::take(&mut payment.ahead);
            payment.counted += ahead;
            self.paid += ahead;
        }
    }

    /// A refund from before the payment moved no money, so all of it is waived, and none of it is a
    /// repayment.
    pub(super) fn split_refund_by_hand(
        &self,
        refund: Refund,
        is_before_payment: bool,
    ) -> RefundEntry {
        let mut entry = self.split_refund(None, refund);
        if is_before_payment {
            entry.split.repaid = Decimal::ZERO;
            entry.split.waived = entry.refund.amount;
        }
        entry
    }

    /// Turns credit that exceeds a paid order's total into a repayment. Only the refunds that were
    /// booked by hand are changed, because the ledger rejects any other that is so high.
    ///
    /// A customer pays 100 and charges 20 back. The order is reduced to 80, and a refund of 100 is
    /// booked by hand. That refund credits 80, because credit notes must not exceed the invoices.
    pub(super) fn limit_credits_booked_by_hand(&mut self) {
        let balance = self.balance();
        let Some(total) = balance.total else {
            return;
        };
        let mut excess = (balance.credited() - total).min(balance.overpaid());

        let newest_first = self.refunds.iter_mut().rev();
        for entry in newest_first.filter(|entry| entry.id.is_none()) {
            excess -= entry.turn_credit_into_repayment(excess, &self.order);
        }
    }
}
