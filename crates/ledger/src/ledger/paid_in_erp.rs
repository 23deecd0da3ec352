//! A payment that the ERP has before the shop knows of it.
//!
//! The accountant books a transfer of 100 for an order that is on hold in the shop. The ledger counts
//! the 100 as booked by hand, and the shop is told. The goods still wait until the shop has resumed
//! the order, because it may have cancelled or edited that order in the meantime.

use model::time::Timestamp;
use rust_decimal::Decimal;

use super::{Ledger, LedgerRejection, OrderState, PaymentByHand, Stop};

impl Ledger {
    /// Whether the order's first payment was found in the ERP.
    #[must_use]
    pub fn is_paid_in_erp(&self) -> bool {
        self.paid_by_hand()
            .is_some_and(|payment| payment.is_from_erp)
    }

    /// What the customer has yet to pay, if money in the ERP can count as that payment.
    #[must_use]
    pub fn awaited_in_erp(&self) -> Option<Decimal> {
        let lacks_rest =
            self.is_paid_in_erp() && self.stop() == Some(Stop::Underpaid) && !self.on_hold;
        let is_waiting =
            self.state == OrderState::Confirmed && (self.only_awaits_payment() || lacks_rest);

        // Once money has gone back, the ERP's sum doesn't show what has come in. And a shop keeps
        // the date of a payment that was withdrawn, so it can't be told of another.
        let has_only_received = self.balance().net_paid() == self.paid;
        let has_other_history =
            !self.withdrawn_payments.is_empty() || (!self.paid.is_zero() && !self.is_paid_in_erp());
        if !is_waiting || !has_only_received || has_other_history {
            return None;
        }

        self.balance().unpaid().filter(|unpaid| !unpaid.is_zero())
    }

    /// Whether the order has a payment from the ERP, and the shop has yet to resume or hold it.
    #[must_use]
    pub fn awaits_shop(&self) -> bool {
        self.awaits_payment && self.is_paid_in_erp()
    }

    /// Whether the goods wait for nothing but the shop, which is therefore to mark the order as paid.
    #[must_use]
    pub fn is_to_be_marked_paid(&self) -> bool {
        self.awaits_shop() && self.only_awaits_payment() && self.payment_due().is_none()
    }

    fn only_awaits_payment(&self) -> bool {
        self.stop() == Some(Stop::AwaitingPayment) && !self.on_hold
    }

    /// Adds money that staff have booked in the ERP. Whatever it leaves unpaid is due.
    pub(super) fn add_erp_payment(
        &mut self,
        amount: Decimal,
        paid_at: Timestamp,
    ) -> Result<(), LedgerRejection> {
        if self.awaited_in_erp().is_none() {
            return Err(LedgerRejection::NotAwaited);
        }

        self.paid += amount;
        self.paid_by_hand
            .get_or_insert(PaymentByHand::from_erp(amount, paid_at));
        self.was_paid_in_full |= !self.balance().is_paid();
        Ok(())
    }

    /// Begins or ends a hold. Either one is the shop's response to a payment from the ERP.
    pub(super) fn set_hold(&mut self, on_hold: bool) {
        self.on_hold = on_hold;
        if self.awaits_shop() {
            self.awaits_payment = false;
        }
    }
}

impl PaymentByHand {
    /// A payment that was found in the ERP. All of it counts.
    #[must_use]
    pub fn from_erp(amount: Decimal, paid_at: Timestamp) -> PaymentByHand {
        PaymentByHand {
            paid_at,
            counted: amount,
            ahead: Decimal::ZERO,
            is_from_erp: true,
        }
    }
}
