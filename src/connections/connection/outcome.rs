//! The stored form of the result of a delivery attempt.

pub use connector::outcome::*;

use crate::text_enum;

text_enum! {
    /// The outcome of an attempt, as it appears in the database, in responses and in metrics.
    pub enum Outcome {
        /// This attempt delivered the message.
        Delivered = "delivered",
        /// The destination already had the message.
        AlreadyThere = "already_there",
        /// [`Failure::Rejected`].
        Rejected = "rejected",
        /// [`Failure::Conflict`].
        Conflict = "conflict",
        /// [`Failure::NotDelivered`], [`Failure::Crashed`] and [`Failure::NoDestination`].
        NotDelivered = "not_delivered",
        /// [`Failure::Unavailable`], [`Failure::TurnedAway`] and [`Failure::StaleLookup`].
        Unavailable = "unavailable",
        /// [`Failure::Misconfigured`], [`Failure::Unauthorized`] and [`Failure::Unreachable`].
        Misconfigured = "misconfigured",
        /// Every failure of the kind [`FailureKind::Unknown`].
        Unknown = "unknown",
    }
}

impl Outcome {
    /// Classifies the result of an attempt.
    #[must_use]
    pub fn of(result: &Result<Receipt, Failure>) -> Outcome {
        match result {
            Ok(receipt) if receipt.before => Outcome::AlreadyThere,
            Ok(_) => Outcome::Delivered,
            Err(
                Failure::Rejected(_)
                | Failure::Unmapped {
                    kind: FailureKind::Rejected,
                    ..
                },
            ) => Outcome::Rejected,
            Err(Failure::Conflict(_) | Failure::Unmapped { .. }) => Outcome::Conflict,
            Err(Failure::Misconfigured(_) | Failure::Unauthorized(_) | Failure::Unreachable(_)) => {
                Outcome::Misconfigured
            }
            Err(Failure::NotDelivered(_) | Failure::Crashed(_) | Failure::NoDestination) => {
                Outcome::NotDelivered
            }
            Err(
                Failure::Unavailable { .. } | Failure::TurnedAway { .. } | Failure::StaleLookup,
            ) => Outcome::Unavailable,
            Err(
                Failure::Unknown(_)
                | Failure::Unconfirmed(_)
                | Failure::ReportedError(_)
                | Failure::Contended(_)
                | Failure::MayPredateRestore
                | Failure::NotListed,
            ) => Outcome::Unknown,
        }
    }
}
