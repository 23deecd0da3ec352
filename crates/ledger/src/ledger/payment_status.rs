//! How far an order is paid, and who is in debt.

use model::order::Order;
use model::token_enum;
use rust_decimal::Decimal;

use super::{Fulfilment, Ledger};
use crate::tolerance;

token_enum! {
    /// An order's balance in one word.
    pub enum PaymentStatus {
        /// The order has no payment.
        Unpaid = "unpaid",
        /// The order's total is zero.
        NothingToPay = "nothing_to_pay",
        /// The order has payments, but they have never covered it.
        PartlyPaid = "partly_paid",
        /// Payments cover the order.
        Paid = "paid",
        /// The order was paid in full and then raised, or a payment was reversed.
        PaymentDue = "payment_due",
        /// The customer has to get money back.
        RefundDue = "refund_due",
        /// A part of the sale is credited.
        PartlyRefunded = "partly_refunded",
        /// The whole sale is credited, or all money is returned.
        Refunded = "refunded",
    }
}

impl PaymentStatus {
    /// The status of an order before any payment.
    #[must_use]
    pub fn initial(order: &Order) -> PaymentStatus {
        if order.gross() == Some(Decimal::ZERO) {
            PaymentStatus::NothingToPay
        } else {
            PaymentStatus::Unpaid
        }
    }
}

impl Ledger {
    /// How far the order is paid. An amount that is due, in either direction, comes before any
    /// other status.
    #[must_use]
    pub fn payment_status(&self) -> PaymentStatus {
        if !self.due_to_customer().is_zero() {
            return PaymentStatus::RefundDue;
        }
        if self.payment_due().is_some() {
            return PaymentStatus::PaymentDue;
        }

        let balance = self.balance();

        // Nothing is due for this reversal, because the order is cancelled or may ship unpaid.
        let lacks_reversed_money = !balance.reversed.is_zero() && !balance.is_paid();
        if lacks_reversed_money && balance.net_paid() > Decimal::ZERO {
            return PaymentStatus::PartlyPaid;
        }
        if lacks_reversed_money {
            return PaymentStatus::Unpaid;
        }

        let has_payment = !balance.paid.is_zero();
        let is_all_money_returned = has_payment && balance.net_paid().is_zero();
        if balance.is_fully_refunded() || is_all_money_returned {
            return PaymentStatus::Refunded;
        }
        if !has_payment {
            return PaymentStatus::initial(&self.order);
        }

        // An order that was once paid in full has no payment due at this point. What it lacks is
        // only rounding, or an operator has accepted it, so the order counts as paid.
        let counts_as_paid = balance.is_paid() || self.was_paid_in_full;
        if !counts_as_paid {
            return PaymentStatus::PartlyPaid;
        }

        if balance.credited().is_zero() {
            PaymentStatus::Paid
        } else {
            PaymentStatus::PartlyRefunded
        }
    }

    /// What the shop has yet to refund, or `None` if that is nothing or only rounding. Refunds that
    /// are granted and [still to return](super::Balance::still_to_return) are not included.
    ///
    /// An order is paid with 100. If it is reduced to 70, then 30 are due. If it is cancelled, all
    /// 100 are due.
    #[must_use]
    pub fn refund_due(&self) -> Option<Decimal> {
        let balance = self.balance();

        // The customer never gets more back than was paid, even if the net sale is negative.
        let paid = balance.paid_for_sale();
        let due = (paid - balance.net_sale()?).min(paid);
        if due <= self.tolerance_of_debt() {
            return None;
        }

        Some(due)
    }

    /// Whether the customer has paid more than the order costs, beyond rounding, and has not got
    /// that back. A cancellation does not make an order overpaid.
    #[must_use]
    pub fn is_overpaid(&self) -> bool {
        self.balance().overpaid() > self.tolerance_of_debt()
    }

    /// All that the customer has to get back, whether or not a refund has granted it yet.
    fn due_to_customer(&self) -> Decimal {
        self.refund_due().unwrap_or_default() + self.balance().still_to_return()
    }

    /// What the customer owes after a reversal, or for an order that was paid in full and then
    /// raised.
    ///
    /// An order is paid with 100 and raised to 130, so 30 are due. If an operator accepts that, the
    /// result is `None`. If the order is then raised to 140, the whole 40 are due.
    #[must_use]
    pub fn payment_due(&self) -> Option<Decimal> {
        if !self.was_paid_in_full && self.reversals.is_empty() {
            return None;
        }

        let balance = self.balance();
        let unpaid = match balance.net_sale() {
            Some(net_sale) => net_sale - balance.paid_for_sale(),
            None => balance.unpaid()?,
        };
        let may_stay_unpaid = self.accepted_unpaid.unwrap_or(self.tolerance_of_debt());
        if unpaid <= may_stay_unpaid {
            return None;
        }

        Some(unpaid)
    }

    /// What the business owes the customer, or as a negative amount what the customer owes. Zero if
    /// the difference is only rounding, or if the order has no total.
    #[must_use]
    pub fn debt(&self) -> Decimal {
        let due_to_customer = self.due_to_customer();
        if !due_to_customer.is_zero() {
            return due_to_customer;
        }

        // The customer is not in debt for an order of which nothing is paid and nothing has
        // shipped.
        if self.paid.is_zero() && self.fulfilment == Fulfilment::Open {
            return Decimal::ZERO;
        }

        let unpaid = -self.balance().owed().unwrap_or_default();
        if unpaid <= self.tolerance_of_debt() {
            return Decimal::ZERO;
        }

        -unpaid
    }

    /// The largest debt, in either direction, that is only rounding.
    ///
    /// Such a debt needs a repayment: the shop rounds the refund of a piece and the total without
    /// that piece separately. Without a repayment, every cent counts.
    fn tolerance_of_debt(&self) -> Decimal {
        if self.balance().repaid.is_zero() {
            return Decimal::ZERO;
        }

        tolerance::refund_of_goods(self.order.minor_unit())
    }
}
