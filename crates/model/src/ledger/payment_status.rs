//! How far an order is paid, and who is in debt.

use rust_decimal::Decimal;

use super::{Fulfilment, Ledger};
use crate::order::Order;
use crate::token_enum;

token_enum! {
    /// An order's balance in one word.
    pub enum PaymentStatus {
        /// It has no payment.
        Unpaid = "unpaid",
        /// Its total is zero.
        NothingToPay = "nothing_to_pay",
        /// Payments have never covered it.
        PartlyPaid = "partly_paid",
        /// Payments cover it.
        Paid = "paid",
        /// It was paid in full, and then raised.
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
    /// How far the order is paid.
    #[must_use]
    pub fn payment_status(&self) -> PaymentStatus {
        let balance = self.balance();
        let has_payment = !balance.paid.is_zero();
        if self.refund_due().is_some() {
            PaymentStatus::RefundDue
        } else if self.payment_due().is_some() {
            PaymentStatus::PaymentDue
        } else if balance.is_fully_refunded() || (has_payment && balance.net_paid().is_zero()) {
            PaymentStatus::Refunded
        } else if !has_payment {
            PaymentStatus::initial(&self.order)
        } else if !balance.is_paid() && !self.was_paid_in_full {
            PaymentStatus::PartlyPaid
        } else if balance.credited().is_zero() {
            PaymentStatus::Paid
        } else {
            PaymentStatus::PartlyRefunded
        }
    }

    /// Above zero what we owe the customer, below zero what the customer owes us. An order of which
    /// nothing is paid and nothing has shipped is no debt yet.
    #[must_use]
    pub fn debt(&self) -> Decimal {
        let balance = self.balance();
        let has_begun = !self.paid.is_zero() || self.fulfilment != Fulfilment::Open;
        let unpaid = balance
            .owed()
            .filter(|owed| has_begun && -*owed > self.tolerance(&balance));
        self.refund_due().or(unpaid).unwrap_or_default()
    }
}
