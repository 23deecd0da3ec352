//! The steps of an advice that the service can take itself.
//!
//! An issue says to record a chargeback. The order's page has a form for that, so the desk shows a
//! button that leads to this form next to the issue.

use serde::{Deserialize, Serialize};

use super::Issue;

/// A form on an order's page. The names are stored with open issues, so they can never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OrderForm {
    /// Records a payment that follows the first one.
    FurtherPayment,
    /// Records money that went back to the customer outside the shop.
    ReturnedMoney,
    /// Records the reversal of a payment, such as a chargeback.
    Reversal,
    /// Withdraws a payment whose money has never come.
    Withdrawal,
    /// Cancels the order.
    Cancellation,
}

impl Issue {
    /// Sets [`Params::forms`](super::Params::forms).
    #[must_use]
    pub fn forms(mut self, forms: &[OrderForm]) -> Issue {
        self.params.forms = forms.to_vec();
        self
    }

    /// The forms that this issue's advice names, or else those of every issue with its code.
    #[must_use]
    pub fn offered_forms(&self) -> &[OrderForm] {
        if !self.params.forms.is_empty() {
            return &self.params.forms;
        }

        let declared = self.code.declaration();
        let is_paid = self.params.amount.is_some();

        if is_paid && !declared.forms_if_paid.is_empty() {
            declared.forms_if_paid
        } else {
            declared.forms
        }
    }
}
