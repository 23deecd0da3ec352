//! The usual next step of an issue, whose button the desk highlights.

use serde::{Deserialize, Serialize};

use super::{Issue, OrderForm};

/// Where an operator goes next. The names are stored with open issues, so they can never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NextStep {
    /// To the order in the shop.
    InShop,
    /// To the sales order in the ERP.
    InErp,
    /// To a form on the order's page.
    Form(OrderForm),
    /// To an administrator. The desk has no button for that.
    AskAdministrator,
    /// To the issue's own question, where no answer is the usual one.
    Answer,
}

impl Issue {
    /// Sets [`Params::next_step`](super::Params::next_step).
    #[must_use]
    pub fn next_step(mut self, step: NextStep) -> Issue {
        self.params.next_step = Some(step);
        self
    }

    /// This issue's own next step, or else that of its code. `None` if no step is the usual one.
    #[must_use]
    pub fn usual_next_step(&self) -> Option<NextStep> {
        self.params.next_step.or(self.code.declaration().next_step)
    }
}
