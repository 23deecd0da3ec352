//! A payment whose money has never come.
//!
//! Staff mark a bank transfer of 100 as paid, notice their mistake, and put the order back on hold.
//! A [reversal](super::ReversalEntry) would leave an order that was paid, and has lost its money.
//! But nothing has happened to this order, so the ledger drops the payment. The order is unpaid
//! again, and its next payment is its first.

use model::payment::Reversal;
use rust_decimal::Decimal;

use super::{Fulfilment, Ledger, LedgerRejection, ReversalEntry, ReversedPayment};

impl Ledger {
    /// The payments that were withdrawn, oldest first, each with the reversal that an ERP is sent for
    /// it. They count in none of the order's sums.
    #[must_use]
    pub fn withdrawn_payments(&self) -> &[ReversalEntry] {
        &self.withdrawn_payments
    }

    /// Whether the order's payment was withdrawn, and the shop's hold keeps the goods waiting for the
    /// real one.
    #[must_use]
    pub fn awaits_payment_again(&self) -> bool {
        self.on_hold && self.paid.is_zero() && !self.withdrawn_payments.is_empty()
    }

    /// Whether an operator may say that the order's money has never come.
    #[must_use]
    pub fn may_withdraw_payment(&self) -> bool {
        // A shop that goes on with the order still says that it is paid.
        if !self.on_hold && !self.state.is_cancelled() {
            return false;
        }

        // The ERP has had the money, so its loss is a reversal.
        if self.is_paid_in_erp() {
            return false;
        }

        // Money that has gone back, or is to go back, must have come first.
        let mut refunds = self.refunds.iter();
        let has_refunded_money = refunds.any(|entry| entry.split.waived < entry.refund.amount);

        !self.paid.is_zero() && !has_refunded_money && self.reversals.is_empty()
    }

    /// Whether this payment can be withdrawn. It must be all that the order was paid, and must not
    /// have been booked by hand.
    #[must_use]
    pub fn is_withdrawable(&self, payment: &ReversedPayment) -> bool {
        self.may_withdraw_payment() && payment.id.is_some() && payment.amount == self.paid
    }

    /// Drops the order's only payment, with all that the ledger has concluded from it.
    pub(super) fn withdraw_payment(
        &mut self,
        payment: &ReversedPayment,
        reversal: &Reversal,
    ) -> Result<(), LedgerRejection> {
        if !self.is_withdrawable(payment) {
            return Err(LedgerRejection::NotWithdrawable);
        }

        self.paid = Decimal::ZERO;
        self.was_paid_in_full = false;
        self.accepted_unpaid = None;
        self.reduced_lines.clear();

        // Once goods have left, it is too late to wait for the first payment.
        self.awaits_payment = self.order.waits_for_payment() && self.fulfilment == Fulfilment::Open;

        self.withdrawn_payments.push(ReversalEntry {
            payment_id: payment.id.clone(),
            reversal: reversal.clone(),
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::tests::{parse, play};
    use crate::ledger::{LedgerEvent, Stop};

    #[test]
    fn a_withdrawn_payment_leaves_the_ledger_of_an_order_that_was_never_paid() {
        #[rustfmt::skip]
        let rows = [
            ("pay 100, hold, withdraw 100", "hold"),
            ("pay 100, cancel, withdraw 100", "cancel"),
            ("pay 100, ship 8, hold, withdraw 100", "ship 8, hold"),
            ("pay 100, edit 5 1, hold, withdraw 100", "edit 5 1, hold"),
            ("pay 100, edit 11 1, accept, hold, withdraw 100", "edit 11 1, hold"),
            ("refund 30, pay 70, hold, withdraw 70", "refund 30, hold"),
            ("pay 100, hold, withdraw 100, refund 30", "hold, refund 30"),
            ("pay 100, hold, withdraw 100, pay 100", "hold, pay 100"),
        ];

        for (steps, without_mistake) in rows {
            let mut ledger = play(steps).unwrap();
            assert_eq!(ledger.withdrawn_payments().len(), 1, "{steps}");

            ledger.withdrawn_payments.clear();
            assert_eq!(ledger, play(without_mistake).unwrap(), "{steps}");
        }
    }

    #[test]
    fn an_order_that_waited_for_its_payment_waits_again_even_without_the_hold() {
        let mut paid = play("pay 100, hold").unwrap();
        paid.order.payment = Some(parse(r#"{"method":"bacs","holdUntilPaid":true}"#));

        let payment = ReversedPayment {
            id: Some("first".to_owned()),
            reference: None,
            amount: Decimal::ONE_HUNDRED,
        };
        let reversal = parse(r#"{"reference":"never","amount":"100"}"#);
        let unpaid = paid.apply(&LedgerEvent::PaymentWithdrawn(payment, reversal));
        let released = unpaid.unwrap().apply(&LedgerEvent::Held(false)).unwrap();

        assert_eq!(released.stop(), Some(Stop::AwaitingPayment));
    }

    #[test]
    fn only_the_untouched_payment_of_a_stopped_order_can_be_withdrawn() {
        for steps in [
            "pay 100, withdraw 100",
            "pay 100, hold, withdraw 100, withdraw 100",
            "pay 100, refund 10, hold, withdraw 100",
            "pay 100, refund 10, via 10 none, hold, withdraw 100",
            "pay 100, reverse 10, hold, withdraw 100",
            "pay 70, pay 30, hold, withdraw 30",
        ] {
            let rejection = play(steps).err();
            assert_eq!(rejection, Some(LedgerRejection::NotWithdrawable), "{steps}");
        }
    }
}
