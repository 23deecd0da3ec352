//! The stored form of the result of a delivery attempt.

pub use connector::outcome::*;

use crate::text_enum;

text_enum! {
    /// The name of an outcome in the database, in answers and in metrics.
    pub enum Outcome {
        /// [`Receipt`], now.
        Delivered = "delivered",
        /// [`Receipt`], before.
        AlreadyThere = "already_there",
        /// [`Failure::Refused`].
        Refused = "refused",
        /// [`Failure::Conflict`].
        Conflict = "conflict",
        /// [`Failure::NotDelivered`], [`Failure::Crashed`] and [`Failure::NoDestination`].
        NotDelivered = "not_delivered",
        /// [`Failure::Unavailable`] and [`Failure::StaleLookup`].
        Unavailable = "unavailable",
        /// [`Failure::Misconfigured`], [`Failure::Unauthorized`] and [`Failure::Unreachable`].
        Misconfigured = "misconfigured",
        /// [`Failure::Unknown`].
        Unknown = "unknown",
    }
}

impl Outcome {
    /// The name of what became of a message.
    #[must_use]
    pub fn of(answer: &Result<Receipt, Failure>) -> Outcome {
        match answer {
            Ok(taken) if taken.before => Outcome::AlreadyThere,
            Ok(_) => Outcome::Delivered,
            Err(Failure::Refused(_)) => Outcome::Refused,
            Err(Failure::Conflict(_)) => Outcome::Conflict,
            Err(Failure::Misconfigured(_) | Failure::Unauthorized(_) | Failure::Unreachable(_)) => {
                Outcome::Misconfigured
            }
            Err(Failure::NotDelivered(_) | Failure::Crashed(_) | Failure::NoDestination) => Outcome::NotDelivered,
            Err(Failure::Unavailable { .. } | Failure::StaleLookup) => Outcome::Unavailable,
            Err(Failure::Unknown(_)) => Outcome::Unknown,
        }
    }
}
