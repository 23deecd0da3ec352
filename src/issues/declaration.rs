//! What `code.rs` declares about each issue code, and the macro that it's written in.

use super::class::{Closing, Flag, Owner, Urgency};
use super::{Answer, NextStep, OrderForm};

/// Everything that all issues with one code have in common.
///
/// Every code states the fields up to `problem`, in this order. The others are optional.
pub(super) struct Declaration {
    pub owner: Owner,
    pub closing: Closing,
    pub urgency: Urgency,
    /// The desk lists the issues with the same heading together.
    pub heading: &'static str,
    /// One sentence about what is wrong. It may contain `{value}` and `{amount}`.
    pub problem: &'static str,

    /// What to do. It's left out if it depends on the order, and is then stored with the issue.
    pub advice: &'static str,
    /// The [choices](super::Choice), each as an answer and its step. The advice ends with their
    /// question.
    pub choices: &'static [(&'static str, &'static str)],
    /// The answers that close the issue, which make it a question.
    pub answers: &'static [Answer],
    /// What helps an administrator, such as a command. It may contain `{value}` and `{amount}`.
    pub hint: &'static str,
    pub detail: Detail,
    /// The step whose button the desk highlights.
    pub next_step: Option<NextStep>,
    /// The forms on the order's page that the advice refers to. The desk shows a button for each.
    pub forms: &'static [OrderForm],
    /// Replaces `forms` if the issue has an amount, which means that the order is paid and may be
    /// disputed.
    pub forms_if_paid: &'static [OrderForm],
    pub flags: &'static [Flag],
}

/// What an issue's [detail](super::Params::detail) is, which decides where its text shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// An explanation for the clerk, which comes between the problem and the advice.
    Explanation,
    /// An explanation whose first sentence says what is wrong, with the figures. That sentence
    /// replaces the code's general one.
    BeginsWithProblem,
    /// An error message. It's written for an administrator, and so goes into the technical text.
    Error,
}

/// Declares the enum `IssueCode`, and the [`Declaration`] of each of its variants.
macro_rules! issue_codes {
    ($(
        $(#[$doc:meta])*
        $variant:ident = $text:literal {
            owner: $owner:expr,
            closing: $closing:expr,
            urgency: $urgency:expr,
            heading: $heading:expr,
            problem: $problem:expr,
            $($optional_field:ident: $value:expr,)*
        }
    )+) => {
        $crate::text_enum! {
            /// Why a shop or an order needs an operator.
            ///
            /// The comparison raises its issues in the sequence in which their codes are declared.
            pub enum IssueCode { $($(#[$doc])* $variant = $text,)+ }
        }

        impl IssueCode {
            pub(super) fn declaration(self) -> &'static Declaration {
                match self {
                    $(IssueCode::$variant => &const {
                        Declaration {
                            $($optional_field: $value,)*
                            ..Declaration {
                                owner: $owner,
                                closing: $closing,
                                urgency: $urgency,
                                heading: $heading,
                                problem: $problem,
                                advice: "",
                                choices: &[],
                                answers: &[],
                                hint: "",
                                detail: Detail::Explanation,
                                next_step: None,
                                forms: &[],
                                forms_if_paid: &[],
                                flags: &[],
                            }
                        }
                    },)+
                }
            }
        }
    };
}

pub(super) use issue_codes;
