//! What an attempt came to: the answer, and what is still in doubt after it.

use std::time::Duration;

use super::lease::Leased;
use crate::connection::outcome::{Failure, Receipt};
use crate::db;

/// The result of an attempt.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Report {
    /// What the other side said; or why it was not asked.
    pub(super) answer: Result<Receipt, Failure>,
    /// Since when the outcome is unknown. `None`: the outcome is certain.
    pub(super) unknown_since: Option<db::Timestamp>,
    /// The end of the settle window, after a look-up that has found nothing: do not retry earlier.
    pub(super) not_before: Option<db::Timestamp>,
    /// Whether a lookup found nothing inside the settle window.
    pub(super) not_found: bool,
    /// The shortest pause after this failure.
    pub(super) least_pause: Duration,
    /// Nobody but a person can find out.
    pub(super) ask_a_person: bool,
    /// Whether its outcome is certain, and no later attempt could find it out.
    pub(super) is_only_proof: bool,
    /// Whether its first request waited in vain: the other side seems to stand still.
    pub(super) has_stalled: bool,
}

impl Report {
    pub(super) fn new(answer: Result<Receipt, Failure>, unknown_since: Option<db::Timestamp>) -> Report {
        Report {
            answer,
            unknown_since,
            not_before: None,
            not_found: false,
            least_pause: Duration::ZERO,
            ask_a_person: false,
            is_only_proof: false,
            has_stalled: false,
        }
    }

    /// The report of an answer received at `now`. `before` is the earlier `unknown_since`, kept if this request had no effect.
    pub(super) fn of(answer: Result<Receipt, Failure>, before: Option<db::Timestamp>, now: db::Timestamp) -> Report {
        let unknown_since = match &answer {
            Ok(_) | Err(Failure::Refused(_)) => None,
            // The other side has something under our reference, perhaps from an earlier attempt. So the message must not be
            // withdrawn as if there were nothing.
            Err(Failure::Conflict(_) | Failure::Unknown(_)) => Some(now),
            Err(
                Failure::Misconfigured(_)
                | Failure::Unauthorized(_)
                | Failure::Unreachable(_)
                | Failure::NotDelivered(_)
                | Failure::Crashed(_)
                | Failure::Unavailable { .. }
                | Failure::StaleLookup
                | Failure::NoDestination,
            ) => before,
        };
        Report::new(answer, unknown_since)
    }

    /// The settings of the connection allow no transport.
    pub(super) fn not_connected(leased: &Leased, failure: Failure) -> Report {
        Report::new(Err(failure), leased.unknown_since)
    }

    /// Nobody knows more than before.
    pub(super) fn still_unknown(leased: &Leased, detail: impl Into<String>) -> Report {
        Report::new(Err(Failure::Unknown(detail.into())), leased.unknown_since)
    }

    /// As [`Report::still_unknown`], and only a person can find out.
    pub(super) fn for_a_person(leased: &Leased, detail: impl Into<String>) -> Report {
        Report { ask_a_person: true, ..Report::still_unknown(leased, detail) }
    }
}

/// An attempt that is over, and what it came to.
#[derive(Clone, Debug)]
pub(super) struct FinishedAttempt {
    pub(super) leased: Leased,
    pub(super) report: Report,
}

#[cfg(test)]
mod tests {
    use super::Report;
    use crate::connection::outcome::Failure;

    #[test]
    fn only_a_failure_that_surely_left_nothing_leaves_no_doubt() {
        let day = |day| chrono::NaiveDate::from_ymd_opt(2026, 3, day).and_then(|day| day.and_hms_opt(12, 0, 0));
        let (before, now) = (day(1), day(2));
        let text = || "why".to_owned();
        let unavailable = Failure::Unavailable { detail: text(), retry_after: None };
        for (failure, of_none, of_some) in [
            (Failure::Refused(text()), None, None),
            (Failure::Conflict(text()), now, now),
            (Failure::Misconfigured(text()), None, before),
            (Failure::NotDelivered(text()), None, before),
            (Failure::Crashed(text()), None, before),
            (unavailable, None, before),
            (Failure::Unknown(text()), now, now),
        ] {
            let since = |before| Report::of(Err(failure.clone()), before, now.expect("a date")).unknown_since;
            assert_eq!([since(None), since(before)], [of_none, of_some], "{failure:?}");
        }
    }
}
