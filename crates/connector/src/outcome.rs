//! What becomes of a message that was sent: `Result<Receipt, Failure>`, of every gateway and of the mail server alike. The relay
//! decides by it, and the attempt is written down from it.

use std::time::Duration;

/// The other side has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The ERP's own name of the order, where it told one.
    pub erp_reference: Option<String>,
    /// Whether it was there before this attempt.
    pub before: bool,
    /// A short sentence for people.
    pub detail: &'static str,
}

impl Receipt {
    /// The ERP has cancelled the order, as it was told.
    pub const CANCELLED: Receipt = Receipt { erp_reference: None, before: false, detail: "the ERP has cancelled it" };

    /// The ERP had cancelled the order before.
    pub const CANCELLED_BEFORE: Receipt =
        Receipt { before: true, detail: "the ERP had cancelled it already", ..Receipt::CANCELLED };

    /// The ERP has no such order, so that there is nothing to cancel.
    pub const NOTHING_TO_CANCEL: Receipt =
        Receipt { before: true, detail: "the ERP has no such order", ..Receipt::CANCELLED };

    /// The ERP has taken it in this attempt.
    #[must_use]
    pub fn created(erp_reference: Option<String>) -> Receipt {
        Receipt { erp_reference, before: false, detail: "the ERP has taken it" }
    }

    /// The ERP had it before, from an earlier attempt whose answer was lost.
    #[must_use]
    pub fn already_there(erp_reference: Option<String>) -> Receipt {
        Receipt { erp_reference, before: true, detail: "the ERP had it already" }
    }
}

/// Why something did not come about. The text is for people, one short sentence, without secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The other side said no, and will say no again.
    #[error("{0}")]
    Refused(String),
    /// The ERP has something else under our name or does not take the next step, or the stored message cannot be read. A person has to look.
    #[error("{0}")]
    Conflict(String),
    /// A setting or a permission is wrong, here or there. Surely nothing was done.
    #[error("{0}")]
    Misconfigured(String),
    /// The other side does not accept the key or the password. Surely nothing was done, but further tries may lock the account.
    #[error("{0}")]
    Unauthorized(String),
    /// The host name leads nowhere, the certificate is not accepted, or something else answers at the address, as a proxy does during a
    /// deploy; or a mail server takes no mail of this sender for now. Surely nothing was done.
    #[error("{0}")]
    Unreachable(String),
    /// Surely not arrived.
    #[error("{0}")]
    NotDelivered(String),
    /// The other side is there, but its own code has failed at this message. Surely nothing was done. Other messages may get through, so
    /// only this one pauses.
    #[error("{0}")]
    Crashed(String),
    /// The other side did nothing and asks us to come back.
    #[error("{detail}")]
    Unavailable {
        /// What it said.
        detail: String,
        /// When it wants to be asked again, as it said it.
        retry_after: Option<Duration>,
    },
    /// The tenant has no ERP, and is to have none; or a shop is not to be told.
    #[error("the connection is of the kind 'none', so nobody is told")]
    NoDestination,
    /// Nobody here knows whether it was done.
    #[error("{0}")]
    Unknown(String),
}

/// The sentence for people about it.
#[must_use]
pub fn detail(answer: &Result<Receipt, Failure>) -> String {
    answer.as_ref().map_or_else(|failure| storable(&failure.to_string()), |taken| taken.detail.to_owned())
}

/// A text with words of the other side, as a row and a line of the log can hold it: 2,000 characters at most, and without U+0000,
/// which PostgreSQL refuses.
#[must_use]
pub fn storable(words: &str) -> String {
    words.chars().filter(|character| *character != '\0').take(2_000).collect()
}

/// The most characters of such a sentence that an attempt keeps.
pub const MAX_DETAIL: usize = 500;

/// Truncates the destination's text to half of [`MAX_DETAIL`].
#[must_use]
pub fn shortened(words: &str) -> String {
    words.chars().take(MAX_DETAIL / 2).collect()
}

#[cfg(test)]
mod tests {
    use super::{Failure, detail};

    #[test]
    fn the_words_of_the_other_side_fit_into_a_row() {
        assert_eq!(detail(&Err(Failure::Misconfigured("\0č".repeat(100_000)))), "č".repeat(2_000));
    }
}
