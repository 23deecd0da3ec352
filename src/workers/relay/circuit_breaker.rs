//! The circuit breaker of a connection.
//!
//! It opens after five consecutive failures, after one that shows a misconfiguration, or when the
//! destination sends `Retry-After`. Once the delay is over, one message probes the connection, and
//! any definite response closes the breaker.
//!
//! The delay stays at a few seconds, because the destination may be back at any moment. It grows to
//! `ORDERS_RETRY_CAP` only while probes are costly: a wrong key may lock an account, and an unknown
//! outcome that no lookup can resolve is work for an operator.

use std::time::Duration;

use super::policy::{DeliveryPolicy, Jitter};
use super::report::{FinishedAttempt, Next};
use crate::db::{Db, DbError, Timestamp};
use crate::store::connection::outcome::{self, Failure, FailureKind, Outcome};
use crate::store::connection::{self, Connection, NO_ERP};

/// So many consecutive failures open the breaker. Each further one doubles the delay.
pub(super) const THRESHOLD: i32 = 5;

/// Cheap failures stop counting here, which limits their delay to eight times `ORDERS_RETRY_BASE`.
const MAX_CHEAP_FAILURES: i32 = THRESHOLD + 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BreakerState {
    /// Messages are sent concurrently.
    Closed,
    /// Nothing is sent before `open_until`.
    Open,
    /// One message at a time probes the connection.
    HalfOpen,
}

/// A breaker at one moment. `failures` and `open_until` are stored in the connection's row, and
/// `state` follows from them and the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CircuitBreaker {
    pub(super) state: BreakerState,
    failures: i32,
    pub(super) open_until: Option<Timestamp>,
}

/// What an attempt says about the health of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Signal {
    /// The destination processed the request, whatever the result.
    Responded,
    /// The destination asked for a delay.
    Throttled(Duration),
    /// The request was not sent, or its outcome is unknown.
    Failed,
    /// The outcome is unknown, and the message has failed before. The cause may be the message.
    FailedAgain,
    /// The outcome is unknown, and only an operator can resolve it.
    NeedsOperator,
    /// A setting, hostname or certificate is wrong.
    Misconfigured,
    /// The credentials were rejected.
    Unauthorized,
}

impl CircuitBreaker {
    fn new(failures: i32, open_until: Option<Timestamp>, now: Timestamp) -> CircuitBreaker {
        let state = if open_until.is_some_and(|until| until > now) {
            BreakerState::Open
        } else if failures >= THRESHOLD {
            BreakerState::HalfOpen
        } else {
            BreakerState::Closed
        };
        CircuitBreaker {
            state,
            failures,
            open_until,
        }
    }

    pub(super) fn of(connection: &Connection, now: Timestamp) -> CircuitBreaker {
        CircuitBreaker::new(connection.failures, connection.paused_until, now)
    }

    fn after(
        self,
        signal: Signal,
        is_probe: bool,
        policy: &DeliveryPolicy,
        jitter: Jitter,
        now: Timestamp,
    ) -> Self {
        let has_tripped = self.failures >= THRESHOLD;
        let open_until = self.open_until.filter(|_| self.state == BreakerState::Open);
        let next = self.failures.saturating_add(1);
        let failures = match signal {
            // A response to a request that was already in flight does not cancel `Retry-After`.
            Signal::Responded if self.state == BreakerState::Open && !has_tripped => return self,
            Signal::Responded => return CircuitBreaker::new(0, None, now),
            Signal::Throttled(delay) => {
                return CircuitBreaker::new(self.failures, open_until.max(Some(now + delay)), now);
            }
            // The request was in flight when the breaker opened, so its failure is not news.
            _ if has_tripped && !is_probe => return self,
            // One message that keeps failing alone must not block the others.
            Signal::FailedAgain if self.failures <= 1 => self.failures,
            Signal::Failed | Signal::FailedAgain => next.min(MAX_CHEAP_FAILURES),
            Signal::Misconfigured => next.clamp(THRESHOLD, MAX_CHEAP_FAILURES),
            Signal::NeedsOperator => next,
            Signal::Unauthorized => next.max(THRESHOLD),
        };
        let doublings = u32::try_from(failures - THRESHOLD).ok();
        let probe_at = doublings.map(|doublings| now + policy.probe_backoff(doublings + 1, jitter));
        CircuitBreaker::new(failures, open_until.max(probe_at), now)
    }
}

impl Signal {
    /// `None` if the attempt says nothing about this connection.
    fn of(
        attempt: &FinishedAttempt,
        connection: &Connection,
        policy: &DeliveryPolicy,
    ) -> Option<Signal> {
        let FinishedAttempt { leased, report } = attempt;
        let used_old_settings = leased.connection_created_at != connection.created_at;
        if used_old_settings || connection.kind == NO_ERP || attempt.is_denied_refund() {
            return None;
        }
        let Err(failure) = &report.result else {
            return Some(Signal::Responded);
        };
        Some(match (failure.kind(), report.next) {
            // A working lookup proves little: an ERP with a full disk can still read.
            (_, Next::LookupAgain | Next::ConfirmRejection) => return None,
            // An earlier unknown outcome goes to an operator without any request.
            (_, Next::Operator) if leased.unknown_since.is_some() => return None,
            (_, Next::Operator) => Signal::NeedsOperator,
            (FailureKind::Rejected | FailureKind::Conflict, _) => Signal::Responded,
            (FailureKind::Misconfigured, _) if matches!(failure, Failure::Unauthorized(_)) => {
                Signal::Unauthorized
            }
            (FailureKind::Misconfigured, _) => Signal::Misconfigured,
            // Some orders crash the ERP every time, and must not block the others.
            (FailureKind::NotSent, _) if matches!(failure, Failure::Crashed(_)) => {
                Signal::Responded
            }
            (FailureKind::NotSent, _) => report
                .retry_after(&policy.retry)
                .map_or(Signal::Failed, Signal::Throttled),
            (FailureKind::Unknown, _) if leased.failing_since.is_some() => Signal::FailedAgain,
            (FailureKind::Unknown, _) => Signal::Failed,
        })
    }
}

/// Applies finished attempts to the breaker of a locked connection, and returns the updated
/// connection. Writes the row only if it changed.
pub(super) fn update(
    db: &mut Db,
    stored: &Connection,
    attempts: &[&FinishedAttempt],
    policy: &DeliveryPolicy,
    now: Timestamp,
) -> Result<Connection, DbError> {
    let mut connection = stored.clone();
    for attempt in attempts {
        let Some(signal) = Signal::of(attempt, &connection, policy) else {
            continue;
        };
        let before = CircuitBreaker::of(&connection, now);
        let after = before.after(
            signal,
            attempt.leased.is_probe,
            policy,
            Jitter::random()?,
            now,
        );
        (connection.failures, connection.paused_until) = (after.failures, after.open_until);
        if after.open_until.is_none() || after.open_until != before.open_until {
            let cause = after.open_until.map(|_| &attempt.report.result);
            connection.pause_outcome = cause.map(Outcome::of);
            connection.pause_reason = cause.map(outcome::detail);
        }
        connection.circuit_open_since = match connection.circuit_open_since {
            _ if after.failures == 0 && after.open_until.is_none() => None,
            Some(since) if since >= connection.created_at => Some(since),
            // An outage that began before the connection was reconfigured counts as a new one.
            earlier => after.open_until.map(|_| now).or(earlier),
        };
        if signal != Signal::Responded {
            (connection.last_error, connection.last_error_at) =
                (Some(outcome::detail(&attempt.report.result)), Some(now));
        }
        if shows_frozen_destination(attempt) {
            connection.stalled_at = Some(now);
        }
    }
    if connection != *stored {
        connection::save_breaker(db, &connection, now)?;
    }
    Ok(connection)
}

/// Whether a timeout restarts the settle window of every message. While the breaker is not closed
/// only probes are sent, so they stand in for the rest. A message that has timed out before does
/// not, because it may be slow by itself.
fn shows_frozen_destination(FinishedAttempt { leased, report }: &FinishedAttempt) -> bool {
    report.has_stalled
        && leased.is_probe
        && (leased.number == 1 || leased.not_found_since.is_some())
}

#[cfg(test)]
mod tests {
    use super::BreakerState::{Closed, HalfOpen, Open};
    use super::Signal::{
        Failed, FailedAgain, Misconfigured, NeedsOperator, Responded, Throttled, Unauthorized,
    };
    use super::*;

    fn now() -> Timestamp {
        Timestamp::default()
    }

    /// A breaker with so many failures that stays open for so many seconds.
    fn breaker(failures: i32, seconds: u64) -> CircuitBreaker {
        CircuitBreaker::new(
            failures,
            (seconds > 0).then(|| now() + Duration::from_secs(seconds)),
            now(),
        )
    }

    #[test]
    fn the_state_follows_from_failures_and_time() {
        assert_eq!(
            [breaker(4, 0), breaker(5, 0)].map(|breaker| breaker.state),
            [Closed, HalfOpen]
        );
        assert_eq!(
            [breaker(0, 1), breaker(5, 1)].map(|breaker| breaker.state),
            [Open, Open]
        );
        assert_eq!(CircuitBreaker::new(5, Some(now()), now()).state, HalfOpen);
    }

    #[test]
    fn transitions() {
        let throttled = |seconds| Throttled(Duration::from_secs(seconds));
        for (name, before, signal, after) in [
            ("below the threshold", breaker(3, 0), Failed, breaker(4, 0)),
            ("fifth failure", breaker(4, 0), Failed, breaker(5, 1)),
            ("failed probe", breaker(5, 0), Failed, breaker(6, 2)),
            ("long outage", breaker(8, 0), Failed, breaker(8, 8)),
            ("successful probe", breaker(8, 0), Responded, breaker(0, 0)),
            ("in-flight success", breaker(5, 1), Responded, breaker(0, 0)),
            (
                "in-flight failure",
                breaker(5, 1),
                Unauthorized,
                breaker(5, 1),
            ),
            (
                "one poisoned message",
                breaker(1, 0),
                FailedAgain,
                breaker(1, 0),
            ),
            (
                "several messages fail again",
                breaker(2, 0),
                FailedAgain,
                breaker(3, 0),
            ),
            (
                "wrong hostname",
                breaker(0, 0),
                Misconfigured,
                breaker(5, 1),
            ),
            (
                "wrong hostname for long",
                breaker(8, 0),
                Misconfigured,
                breaker(8, 8),
            ),
            ("wrong key", breaker(0, 0), Unauthorized, breaker(5, 1)),
            (
                "wrong key after an outage",
                breaker(8, 0),
                Unauthorized,
                breaker(9, 16),
            ),
            (
                "wrong key for long",
                breaker(20, 0),
                Unauthorized,
                breaker(21, 900),
            ),
            (
                "outage after a wrong key",
                breaker(20, 0),
                Failed,
                breaker(8, 8),
            ),
            ("one lost mail", breaker(0, 0), NeedsOperator, breaker(1, 0)),
            (
                "many lost mails",
                breaker(20, 0),
                NeedsOperator,
                breaker(21, 900),
            ),
            ("Retry-After", breaker(4, 0), throttled(30), breaker(4, 30)),
            (
                "a shorter Retry-After",
                breaker(0, 30),
                throttled(10),
                breaker(0, 30),
            ),
            (
                "success during Retry-After",
                breaker(0, 30),
                Responded,
                breaker(0, 30),
            ),
            (
                "failure during Retry-After",
                breaker(4, 30),
                Failed,
                breaker(5, 30),
            ),
        ] {
            let is_probe = before.state == HalfOpen;
            let policy = DeliveryPolicy::example();
            assert_eq!(
                before.after(signal, is_probe, &policy, Jitter(u16::MAX), now()),
                after,
                "{name}"
            );
        }
    }
}
