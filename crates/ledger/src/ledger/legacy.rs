//! Reads the refunds that version 0.3 stored as waived, although the customer had paid. No migration
//! corrects them, so that their orders keep their balances.

use rust_decimal::Decimal;

use super::Ledger;

impl Ledger {
    /// What counts as waived, although it was refunded after the payment that was booked by hand.
    ///
    /// A refund can be stored as waived because it came while that payment waited in an issue.
    /// Such an order keeps its balance and appears overpaid, but the customer has received that
    /// money.
    #[must_use]
    pub fn waived_after_payment(&self) -> Decimal {
        let Some(paid_at) = self.paid_by_hand_at else {
            return Decimal::ZERO;
        };

        self.refunds
            .iter()
            .filter(|entry| entry.refund.refunded_at.is_some_and(|at| at > paid_at))
            .map(|entry| entry.split.waived)
            .sum()
    }
}
