//! The arithmetic of an order's money.

use rust_decimal::Decimal;

/// The sums of an order, in its currency and including tax.
///
/// A refund *credits* the sale and gets a credit note, or *repays* money that is no longer due and
/// gets none, or does some of each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Balance {
    /// What the order costs now. Without it every refund is a credit, and no money is compared.
    pub total: Option<Decimal>,
    /// The sum of the payments.
    pub paid: Decimal,
    /// The sum of the refunds.
    pub refunded: Decimal,
    /// The part of `refunded` that returned an overpayment.
    pub repaid: Decimal,
    /// The part of `refunded` that moved no money, because it had not been paid.
    pub waived: Decimal,
    /// Whether the order is cancelled. That changes no other field, so it can be reopened.
    pub is_cancelled: bool,
}

impl Balance {
    /// What the credit notes must add up to.
    #[must_use]
    pub fn credited(&self) -> Decimal {
        self.refunded - self.repaid
    }

    /// What the ERP must have invoiced in the end, less its credit notes.
    #[must_use]
    pub fn net_sale(&self) -> Option<Decimal> {
        if self.is_cancelled {
            Some(Decimal::ZERO)
        } else {
            Some(self.total? - self.credited())
        }
    }

    /// The money that the customer has paid and not got back.
    #[must_use]
    pub fn net_paid(&self) -> Decimal {
        self.paid - (self.refunded - self.waived)
    }

    /// Above zero what we owe the customer, below zero what the customer owes us.
    #[must_use]
    pub fn owed(&self) -> Option<Decimal> {
        Some(self.net_paid() - self.net_sale()?)
    }

    /// Whether credits have taken the whole sale back. A repayment takes nothing back, even if it
    /// is as high as the total.
    #[must_use]
    pub fn is_fully_refunded(&self) -> bool {
        self.credited() > Decimal::ZERO && self.total.is_some_and(|total| self.credited() >= total)
    }

    /// Whether payments cover the sale. Any payment covers an unknown total.
    #[must_use]
    pub fn is_paid(&self) -> bool {
        self.paid > Decimal::ZERO && self.payable().is_none_or(|rest| rest.is_zero())
    }

    /// The highest further payment. `None` means no limit.
    #[must_use]
    pub fn payable(&self) -> Option<Decimal> {
        Some((self.as_active().net_sale()? - self.net_paid()).max(Decimal::ZERO))
    }

    /// The highest further refund: the rest of the sale, and any overpayment.
    #[must_use]
    pub fn refundable(&self) -> Decimal {
        self.as_active()
            .net_sale()
            .unwrap_or_default()
            .max(self.net_paid())
            .max(Decimal::ZERO)
    }

    /// The balance after a further refund. It repays any overpayment first, and moves no more money
    /// than was paid.
    #[must_use]
    pub fn with_refund(&self, amount: Decimal) -> Balance {
        let paid_out = amount.min(self.net_paid().max(Decimal::ZERO));
        Balance {
            refunded: self.refunded + amount,
            repaid: self.repaid + paid_out.min(self.overpaid()),
            waived: self.waived + amount - paid_out,
            ..*self
        }
    }

    /// What was paid beyond the total, and is not repaid yet.
    pub(super) fn overpaid(&self) -> Decimal {
        self.as_active()
            .owed()
            .filter(|_| !self.paid.is_zero())
            .unwrap_or_default()
            .max(Decimal::ZERO)
    }

    fn as_active(&self) -> Balance {
        Balance {
            is_cancelled: false,
            ..*self
        }
    }
}
