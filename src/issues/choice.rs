//! Advice that depends on something which only the operator knows.
//!
//! A mug has come back. The service cannot know whether the customer wants the money, the same mug
//! again or another size. So the issue asks, and each *choice* leads to one next step. The step is
//! taken in the shop or in the ERP, and the service then sees its result. That is the difference
//! from a [question](super::Answer), whose answer changes the order itself.

use serde::{Deserialize, Serialize};

use super::Issue;

/// The choice if a customer has taken the money of a paid order back.
pub(crate) const TAKEN_BACK: (&str, &str) =
    ("Yes", "record the reversal here and don't issue a refund");

/// The choice if a customer is going to pay what a reversal has taken.
pub(crate) const PAYS_AFTER_ALL: (&str, &str) =
    ("Yes", "record it here as a further payment once it arrives");

/// One way in which an operator can answer an issue, and the step that follows from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// The answer, such as `Yes`.
    pub answer: String,
    /// The step, in lower case and without a full stop.
    pub step: String,
}

impl Choice {
    /// A choice from its answer and its step.
    #[must_use]
    pub fn new(answer: &str, step: &str) -> Choice {
        Choice {
            answer: answer.to_owned(),
            step: step.to_owned(),
        }
    }
}

impl Issue {
    /// Sets [`Params::choices`](super::Params::choices), each as an answer and its step. The issue's
    /// detail should end with the question.
    #[must_use]
    pub fn choices(mut self, choices: &[(&str, &str)]) -> Issue {
        self.params.choices = to_choices(choices);
        self
    }

    /// The choices of this issue, or else those that every issue with its code has.
    #[must_use]
    pub fn offered_choices(&self) -> Vec<Choice> {
        if self.is_whole_text() {
            return Vec::new();
        }
        if !self.params.choices.is_empty() {
            return self.params.choices.clone();
        }

        to_choices(self.code.declaration().choices)
    }
}

fn to_choices(choices: &[(&str, &str)]) -> Vec<Choice> {
    choices
        .iter()
        .map(|(answer, step)| Choice::new(answer, step))
        .collect()
}
