//! Decides what follows an attempt: a retry, a final state, or a dead letter. A pure function of the report, the retry budget and a
//! random number.

use std::time::Duration;

use super::lease::Leased;
use super::report::Report;
use super::{Kind, State};
use crate::config::RetryPolicy;
use crate::connection::Destination;
use crate::connection::outcome::{Failure, Receipt};
use crate::db::{self, DbError};
use crate::erp::Notice;

/// While a connection is down, a message is tried this many times as often: its pause is at most this part of the time since it first
/// failed.
const PROBES_PER_DOUBLING: u32 = 8;

/// A probe that has reached nobody pauses as after so many failures at most, and so no longer than the circuit breaker.
const SHORT_PAUSE: u32 = 4;

/// Where a message is after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The new state.
    pub state: State,
    /// When a waiting message is due.
    pub next_attempt_at: db::Timestamp,
    /// Since when the other side may have it; `None`: it surely has not, or nobody asks any more.
    pub unknown_since: Option<db::Timestamp>,
    /// Whether the attempt counts against the message's budget.
    pub counts: bool,
    /// Whether a lookup found nothing inside the settle window.
    pub not_found: bool,
}

/// What follows an attempt.
pub(super) fn plan(report: &Report, leased: &Leased, retry: &RetryPolicy, random: u64, now: db::Timestamp) -> Plan {
    let in_state = |state| Plan {
        state,
        next_attempt_at: now,
        unknown_since: report.unknown_since,
        counts: false,
        not_found: report.not_found,
    };
    match &report.answer {
        Ok(_) => in_state(State::Delivered),
        // What happened in the ERP stays true whatever the shop says, and no client is there to hear of a refusal.
        Err(Failure::Refused(_)) if leased.destination.is_shop() => in_state(State::DeadLetter),
        // The money has moved all the same, and no command can tell of it a second time.
        Err(Failure::Refused(_))
            if matches!(leased.kind, Kind::Erp(Notice::PaymentReceived | Notice::RefundCreated)) =>
        {
            in_state(State::DeadLetter)
        }
        Err(Failure::Refused(_)) => in_state(State::Refused),
        Err(Failure::Conflict(_)) => in_state(State::DeadLetter),
        Err(Failure::NoDestination) => in_state(State::Withdrawn),
        // The message is not to blame, so it keeps its whole budget. It is tried again when the circuit breaker lets it.
        Err(Failure::Unreachable(_)) => in_state(State::Waiting),
        Err(Failure::Misconfigured(_) | Failure::Unauthorized(_)) if leased.destination != Destination::Refunds => {
            in_state(State::Waiting)
        }
        // Perhaps only the permission for credit notes is missing, so only the refund waits.
        Err(Failure::Misconfigured(_) | Failure::Unauthorized(_)) => {
            let pause = probe_after(retry, leased.number.unsigned_abs(), random);
            Plan { next_attempt_at: now + pause, ..in_state(State::Waiting) }
        }
        Err(
            failure @ (Failure::NotDelivered(_)
            | Failure::Crashed(_)
            | Failure::Unavailable { .. }
            | Failure::StaleLookup
            | Failure::Unknown(_)),
        ) => {
            // The connection was known to be down, or says when it will be back. So this failure does not count as an attempt; only the
            // time of the budget runs on.
            let counts = !leased.is_probe && wished_pause(&report.answer, retry).is_none();
            let spent = u32::try_from(leased.spent).unwrap_or_default() + u32::from(counts);
            // Also the earlier attempts may have been quick probes.
            let doublings = spent.max(leased.number.unsigned_abs() / PROBES_PER_DOUBLING);
            if report.ask_a_person || !has_another(retry, (doublings, spent), leased.spent_since.unwrap_or(now), now) {
                return Plan { counts, ..in_state(State::DeadLetter) };
            }
            // The pause of the breaker stays short. A message that has reached the other side may be the cause, so its own pause grows.
            let pause = match failure {
                _ if counts => backoff(retry, spent, random),
                Failure::NotDelivered(_) => backoff(retry, spent.min(SHORT_PAUSE), random),
                _ => {
                    let failing_for =
                        leased.spent_since.and_then(|since| (now - since).to_std().ok()).unwrap_or_default();
                    backoff(retry, leased.number.unsigned_abs(), random)
                        .min((failing_for / PROBES_PER_DOUBLING).max(retry.base))
                }
            };
            let next_attempt_at = next_attempt(report, retry, pause, now);
            Plan { next_attempt_at, counts, ..in_state(State::Waiting) }
        }
    }
}

/// Whether the message had used all its attempts before this lease. Ignores the time budget, which also runs out while no relay runs.
pub(super) fn is_spent(leased: &Leased, retry: &RetryPolicy) -> bool {
    u32::try_from(leased.spent).unwrap_or_default() >= retry.attempts
}

/// Whether the retry budget allows another attempt after so many `doublings` of the pause, and `spent` attempts. Its time ends it only once the pauses
/// have grown to their full length: days that pass within the first few attempts are a clock that jumped, or a service that was off.
fn has_another(retry: &RetryPolicy, (doublings, spent): (u32, u32), since: db::Timestamp, now: db::Timestamp) -> bool {
    let has_just_begun = most_millis(retry, doublings) < millis(retry.cap.min(retry.budget));
    spent < retry.attempts && (has_just_begun || (now - since).to_std().unwrap_or_default() < retry.budget)
}

/// The next attempt waits for the backoff and the capped `Retry-After`. Within the settle window the other side has answered: only that counts.
fn next_attempt(report: &Report, retry: &RetryPolicy, mut pause: Duration, now: db::Timestamp) -> db::Timestamp {
    if let Some(wished) = wished_pause(&report.answer, retry) {
        pause = pause.max(wished);
    }
    report.not_before.map_or(now + pause.max(report.least_pause), |not_before| not_before.max(now))
}

/// The pause that the other side asks for, within the cap.
pub(super) fn wished_pause(answer: &Result<Receipt, Failure>, retry: &RetryPolicy) -> Option<Duration> {
    let Err(Failure::Unavailable { retry_after: Some(wished), .. }) = answer else { return None };
    Some((*wished).min(retry.cap)).filter(|wished| !wished.is_zero())
}

/// Exponential backoff with full jitter: a random pause up to `base * 2^(failures - 1)`, at most `cap`. The jitter spreads the retries of
/// messages that failed together.
pub(super) fn backoff(retry: &RetryPolicy, failures: u32, random: u64) -> Duration {
    Duration::from_millis(random % most_millis(retry, failures).saturating_add(1))
}

/// The pause before a probe: [`backoff`], but at least half of its upper limit. Otherwise several quick probes could turn a three-second
/// outage into a thirty-second pause.
pub(super) fn probe_after(retry: &RetryPolicy, failures: u32, random: u64) -> Duration {
    backoff(retry, failures, random).max(Duration::from_millis(most_millis(retry, failures) / 2))
}

fn most_millis(retry: &RetryPolicy, failures: u32) -> u64 {
    let doubled = 1_u64.checked_shl(failures.saturating_sub(1)).unwrap_or(u64::MAX);
    millis(retry.base).saturating_mul(doubled).min(millis(retry.cap))
}

/// A draw for [`backoff`].
pub(super) fn random() -> Result<u64, DbError> {
    getrandom::u64().map_err(|error| DbError::Bug(format!("no randomness: {error}")))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{RetryPolicy, backoff, has_another};

    const RETRY: RetryPolicy = RetryPolicy {
        base: Duration::from_secs(1),
        cap: Duration::from_mins(15),
        attempts: 20,
        budget: Duration::from_hours(72),
    };

    fn noon() -> crate::db::Timestamp {
        chrono::NaiveDate::from_ymd_opt(2026, 3, 2).and_then(|day| day.and_hms_opt(12, 0, 0)).expect("a date")
    }

    #[test]
    fn a_pause_is_anything_up_to_a_limit_that_doubles_and_is_capped() {
        for (failures, most) in
            [(1, 1_000), (2, 2_000), (5, 16_000), (10, 512_000), (11, 900_000), (4_000_000, 900_000)]
        {
            assert_eq!(backoff(&RETRY, failures, 0), Duration::ZERO);
            assert_eq!(backoff(&RETRY, failures, most), Duration::from_millis(most));
            assert_eq!(backoff(&RETRY, failures, most + 1), Duration::ZERO, "the draw wraps round");
            assert!(backoff(&RETRY, failures, u64::MAX) <= Duration::from_millis(most));
        }
        let widest = RetryPolicy { base: Duration::MAX, cap: Duration::MAX, ..RETRY };
        assert_eq!(backoff(&widest, 64, u64::MAX - 1), Duration::from_millis(u64::MAX - 1));
    }

    #[test]
    fn a_budget_ends_by_attempts_and_by_time() {
        let later = |hours| noon() + Duration::from_hours(hours);
        assert!(has_another(&RETRY, (19, 19), noon(), later(71)));
        assert!(!has_another(&RETRY, (20, 20), noon(), noon()));
        assert!(!has_another(&RETRY, (11, 1), noon(), later(72)));
        assert!(has_another(&RETRY, (10, 10), noon(), later(9_600)), "the clock has jumped ahead");
        // A database whose clock was set back gives no endless budget, and takes none away.
        assert!(has_another(&RETRY, (11, 1), later(1), noon()));
    }
}
