//! The result of sending a message, for every connector: `Result<Receipt, Failure>`.

use std::time::Duration;

use model::order::OrderLine;

use crate::source::Source;

/// The destination has the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The ERP's number for the order, if it returned one.
    pub erp_reference: Option<String>,
    /// Whether it was there before this attempt.
    pub before: bool,
    /// A short explanation for operators.
    pub detail: &'static str,
}

impl Receipt {
    /// The ERP has cancelled the order.
    pub const CANCELLED: Receipt = Receipt {
        erp_reference: None,
        before: false,
        detail: "cancelled in the ERP",
    };

    /// The ERP had cancelled the order before.
    pub const CANCELLED_BEFORE: Receipt = Receipt {
        before: true,
        detail: "already cancelled in the ERP",
        ..Receipt::CANCELLED
    };

    /// The ERP has no such order, so there is nothing to cancel.
    pub const NOTHING_TO_CANCEL: Receipt = Receipt {
        before: true,
        detail: "the ERP has no such order",
        ..Receipt::CANCELLED
    };

    /// The refund gets no credit note.
    pub const NOTHING_TO_CREDIT: Receipt = Receipt {
        erp_reference: None,
        before: false,
        detail: "the refund needs no credit note",
    };

    /// The ERP accepted it in this attempt.
    #[must_use]
    pub const fn created(erp_reference: Option<String>) -> Receipt {
        Receipt {
            erp_reference,
            before: false,
            detail: "accepted by the ERP",
        }
    }

    /// The ERP had it before, from an earlier attempt whose response was lost.
    #[must_use]
    pub fn already_there(erp_reference: Option<String>) -> Receipt {
        Receipt {
            erp_reference,
            before: true,
            detail: "already exists in the ERP",
        }
    }

    /// The receipt of a booking, which says so if its period `is_locked`.
    #[must_use]
    pub fn in_period(self, is_locked: bool) -> Receipt {
        let detail = "its date is in a locked period, so the ERP books it in an open one";
        if is_locked {
            Receipt { detail, ..self }
        } else {
            self
        }
    }
}

/// What a lookup says about a message that its receiver has acknowledged without a number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The receiver has the message.
    Found(Receipt),
    /// The receiver itself says that it does not have the message.
    Denied,
    /// The response was a 404, which a receiver without lookups gives too.
    NotFound,
}

impl Confirmation {
    /// The receipt, if the receiver has the message.
    #[must_use]
    pub fn into_receipt(self) -> Option<Receipt> {
        match self {
            Confirmation::Found(receipt) => Some(receipt),
            Confirmation::Denied | Confirmation::NotFound => None,
        }
    }
}

/// The five kinds of failure. The relay's retry policy is a table over them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The destination rejected the message, and would do so again.
    Rejected,
    /// The destination's data contradicts the message. An operator has to resolve it.
    Conflict,
    /// The connection is set up wrongly. Nothing happened, and the message is not at fault.
    Misconfigured,
    /// The message certainly had no effect, so it is safe to send again.
    NotSent,
    /// The message may have had its effect.
    Unknown,
}

/// Why a request failed. The text is for operators, and must not contain secrets.
///
/// The [`FailureKind`] says whether the message may have had its effect, and the variant when the
/// relay tries again. Report [`Failure::Unknown`] whenever the request may have had an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The destination rejected the message, and would do so again.
    #[error("{0}")]
    Rejected(String),
    /// The ERP has something else under our reference or does not take the next step, or the stored
    /// message is unreadable.
    #[error("{0}")]
    Conflict(String),
    /// The ERP has no single product or tax for something in the order. An operator can map it.
    #[error("{detail}")]
    Unmapped {
        /// What needs a mapping.
        missing: Source,
        /// [`FailureKind::Rejected`] or [`FailureKind::Conflict`].
        kind: FailureKind,
        /// What was searched for in the ERP, for operators.
        detail: String,
    },
    /// A setting or a permission is wrong, on either side.
    #[error("{0}")]
    Misconfigured(String),
    /// The credentials were rejected. Further attempts may lock the account.
    #[error("{0}")]
    Unauthorized(String),
    /// The hostname does not resolve, the certificate is invalid, something else responds at the
    /// address, or a mail server does not accept this sender at the moment.
    #[error("{0}")]
    Unreachable(String),
    /// The request certainly did not arrive.
    #[error("{0}")]
    NotDelivered(String),
    /// The destination is up, but its code failed on this message without any effect. Other
    /// messages may get through.
    #[error("{0}")]
    Crashed(String),
    /// The destination did nothing, and asks for a later retry.
    #[error("{detail}")]
    Unavailable {
        /// Its error message.
        detail: String,
        /// Its `Retry-After`, if any.
        retry_after: Option<Duration>,
    },
    /// The request had no effect, and nothing shows whether the cause is this message or the route
    /// to the destination. Whether other messages get through will tell.
    #[error("{detail}")]
    TurnedAway {
        /// The response, for operators.
        detail: String,
        /// Its `Retry-After`, if any.
        retry_after: Option<Duration>,
    },
    /// A lookup's response came from a cache, and may predate the message. It proves nothing.
    #[error(
        "the lookup's response is too old by its Age header; if this repeats, disable caching of lookups"
    )]
    StaleLookup,
    /// A lookup cannot tell whether the message has arrived.
    #[error(
        "the ERP's report does not list such money by its reference, so an operator has to check"
    )]
    NotListed,
    /// The connection is of the kind `none`: the tenant has no ERP, or the shop is not notified.
    #[error("the connection is of the kind 'none', so nothing is sent")]
    NoDestination,
    /// The receiver has acknowledged the message, and nothing shows that it has stored it. It may
    /// still do so at any time, so only an operator can have the message sent again.
    #[error("{0}")]
    Unconfirmed(String),
    /// The receiver has returned a 2xx whose body reports an error. It may have stored a part of
    /// the message, and would report the same again, so an operator has to check.
    #[error("{0}")]
    ReportedError(String),
    /// A receiver that recognises copies has reported a conflict, and nothing shows whether that
    /// is a duplicate or a lock. Another copy can find out, once the lock is gone.
    #[error("{0}")]
    Contended(String),
    /// The shop may have reported this order or money before a restore, and no lookup can tell.
    #[error(
        "the database was restored from a backup, and the ERP may have received this before then, so an operator has to check"
    )]
    MayPredateRestore,
    /// The request may have had its effect.
    #[error("{0}")]
    Unknown(String),
}

impl Failure {
    /// What the failure means for the message.
    #[must_use]
    pub fn kind(&self) -> FailureKind {
        match self {
            Failure::Rejected(_) => FailureKind::Rejected,
            Failure::Conflict(_) => FailureKind::Conflict,
            Failure::Unmapped { kind, .. } => *kind,
            Failure::Misconfigured(_) | Failure::Unauthorized(_) | Failure::Unreachable(_) => {
                FailureKind::Misconfigured
            }
            Failure::NotDelivered(_)
            | Failure::Crashed(_)
            | Failure::Unavailable { .. }
            | Failure::TurnedAway { .. }
            | Failure::StaleLookup
            | Failure::NoDestination => FailureKind::NotSent,
            Failure::Unknown(_)
            | Failure::Unconfirmed(_)
            | Failure::ReportedError(_)
            | Failure::Contended(_)
            | Failure::MayPredateRestore
            | Failure::NotListed => FailureKind::Unknown,
        }
    }

    /// Whether the same request may succeed later without anyone changing a setting.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        self.kind() != FailureKind::Misconfigured
    }

    /// The rejection of a line for which the ERP has no single product.
    #[must_use]
    pub fn no_product(line: &OrderLine, detail: String) -> Failure {
        match Source::of_line(line) {
            Some(missing) => Failure::Unmapped {
                missing,
                kind: FailureKind::Rejected,
                detail,
            },
            None => Failure::Rejected(detail),
        }
    }
}

/// The explanation of a result, for operators.
#[must_use]
pub fn detail(result: &Result<Receipt, Failure>) -> String {
    result.as_ref().map_or_else(
        |failure| storable(&failure.to_string()),
        |receipt| receipt.detail.to_owned(),
    )
}

/// Makes a destination's text fit for a row or a log line: at most 2,000 characters, and without
/// U+0000, which PostgreSQL rejects.
#[must_use]
pub fn storable(text: &str) -> String {
    text.chars()
        .filter(|character| *character != '\0')
        .take(2_000)
        .collect()
}

/// The most characters of an explanation that are stored with an attempt.
pub const MAX_DETAIL: usize = 500;

/// Truncates the destination's text to half of [`MAX_DETAIL`].
#[must_use]
pub fn shortened(text: &str) -> String {
    model::text::truncated(text, MAX_DETAIL / 2)
}

#[cfg(test)]
mod tests {
    use super::{Failure, detail};

    #[test]
    fn a_destinations_text_fits_into_a_row() {
        assert_eq!(
            detail(&Err(Failure::Misconfigured("\0č".repeat(100_000)))),
            "č".repeat(2_000)
        );
    }
}
