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
use crate::connections::connection::outcome::{self, Failure, FailureKind, Outcome};
use crate::connections::connection::{self, Connection, NO_ERP};
use crate::db::{Db, DbError, Timestamp};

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
    /// The breaker with these stored values, in the state that they mean at `now`.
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

    /// The breaker after an attempt that gave this signal.
    fn after(
        self,
        signal: Signal,
        is_probe: bool,
        policy: &DeliveryPolicy,
        jitter: Jitter,
        now: Timestamp,
    ) -> Self {
        let is_open = self.state == BreakerState::Open;
        let has_tripped = self.failures >= THRESHOLD;

        // A new delay can only extend one that is still running.
        let running_until = if is_open { self.open_until } else { None };

        if signal == Signal::Responded {
            // A breaker that is open without having tripped obeys a `Retry-After`. The response to
            // a request that was already in flight does not cancel that.
            if is_open && !has_tripped {
                return self;
            }
            return CircuitBreaker::new(0, None, now);
        }

        // A `Retry-After` opens the breaker for that time, and does not count as a failure.
        if let Signal::Throttled(delay) = signal {
            let open_until = running_until.max(Some(now + delay));
            return CircuitBreaker::new(self.failures, open_until, now);
        }

        // A tripped breaker sends only probes. Any other request was already in flight when the
        // breaker tripped, so its failure is no news.
        if has_tripped && !is_probe {
            return self;
        }

        // Most failures add one. A wrong setting or a denied login trips the breaker at once, and a
        // single message that keeps failing does not trip it at all.
        let failures = signal.failures_after(self.failures);
        if failures < THRESHOLD {
            return CircuitBreaker::new(failures, running_until, now);
        }

        // The fifth failure gets the shortest delay, and each further one doubles it. Where a probe
        // costs nothing, the count stops at `MAX_CHEAP_FAILURES`, and the delay stops with it.
        let failures_since_tripping = (failures - THRESHOLD + 1).unsigned_abs();
        let probe_at = now + policy.probe_backoff(failures_since_tripping, jitter);
        CircuitBreaker::new(failures, running_until.max(Some(probe_at)), now)
    }
}

impl Signal {
    /// What an attempt says about its connection. `None` if it says nothing.
    fn of(
        attempt: &FinishedAttempt,
        connection: &Connection,
        policy: &DeliveryPolicy,
    ) -> Option<Signal> {
        let FinishedAttempt { leased, report } = attempt;

        let used_old_settings = leased.connection.created_at != connection.created_at;
        if used_old_settings || connection.kind == NO_ERP {
            return None;
        }

        // Perhaps only the permission for credit notes is missing, so orders must keep flowing.
        if attempt.is_denied_refund() {
            return None;
        }

        let Err(failure) = &report.result else {
            return Some(Signal::Responded);
        };

        match failure {
            // Five different messages in a row show that the route is down. One message that is
            // turned away again and again shows nothing, and must not hold up the others.
            Failure::TurnedAway { .. } => {
                let is_repetition =
                    leased.attempts.failing_since.is_some() && !leased.lease.is_probe;
                return (!is_repetition).then_some(Signal::Failed);
            }
            // The receiver has responded, but perhaps not for the ERP behind it.
            // A restore says nothing about the receiver at all.
            Failure::Unconfirmed(_) | Failure::MayPredateRestore => return None,
            // A lock on one record, or an error about it, must not hold up the others.
            Failure::Contended(_) | Failure::ReportedError(_) => return Some(Signal::Responded),
            _ => {}
        }

        match report.next {
            // The message only waits for its settle window. That a lookup has worked proves little:
            // an ERP with a full disk can still read.
            Next::LookupAgain | Next::ConfirmRejection => return None,
            // The outcome was unknown before, so the message went to an operator without a request.
            Next::Operator if leased.attempts.unknown_since.is_some() => return None,
            Next::Operator => return Some(Signal::NeedsOperator),
            Next::Backoff | Next::SlowBackoff | Next::ResendInWindow => {}
        }

        let signal = match failure.kind() {
            FailureKind::Rejected | FailureKind::Conflict => Signal::Responded,

            FailureKind::Misconfigured if matches!(failure, Failure::Unauthorized(_)) => {
                Signal::Unauthorized
            }
            FailureKind::Misconfigured => Signal::Misconfigured,

            // Some orders crash the ERP every time, and must not block the others.
            FailureKind::NotSent if matches!(failure, Failure::Crashed(_)) => Signal::Responded,
            FailureKind::NotSent => match report.retry_after(&policy.retry) {
                Some(delay) => Signal::Throttled(delay),
                None => Signal::Failed,
            },

            FailureKind::Unknown if leased.attempts.failing_since.is_some() => Signal::FailedAgain,
            FailureKind::Unknown => Signal::Failed,
        };
        Some(signal)
    }

    /// Returns the connection's number of consecutive failures after this signal. That number
    /// decides whether the breaker trips, and how long it then waits.
    fn failures_after(self, failures: i32) -> i32 {
        let one_more = failures.saturating_add(1);

        match self {
            // These signals are no failures.
            Signal::Responded | Signal::Throttled(_) => failures,

            // One message that keeps failing alone must not trip the breaker for the others.
            Signal::FailedAgain if failures <= 1 => failures,

            // After these, a probe costs nothing, so the count is limited and the delay stays
            // short. A wrong setting trips the breaker at once.
            Signal::Failed | Signal::FailedAgain => one_more.min(MAX_CHEAP_FAILURES),
            Signal::Misconfigured => one_more.clamp(THRESHOLD, MAX_CHEAP_FAILURES),

            // After these, a probe may make work for an operator or lock an account, so the delay
            // keeps growing. Wrong credentials trip the breaker at once.
            Signal::NeedsOperator => one_more,
            Signal::Unauthorized => one_more.max(THRESHOLD),
        }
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
        let result = &attempt.report.result;

        let is_probe = attempt.leased.lease.is_probe;
        let before = CircuitBreaker::of(&connection, now);
        let after = before.after(signal, is_probe, policy, Jitter::random()?, now);
        connection.failures = after.failures;
        connection.paused_until = after.open_until;
        connection.circuit_open_since = outage_start(&connection, after, now);

        // Operators are shown the attempt that has caused the current delay.
        if after.open_until.is_none() {
            connection.pause_outcome = None;
            connection.pause_reason = None;
        } else if after.open_until != before.open_until {
            connection.pause_outcome = Some(Outcome::of(result));
            connection.pause_reason = Some(outcome::detail(result));
        }

        if signal != Signal::Responded {
            connection.last_error = Some(outcome::detail(result));
            connection.last_error_at = Some(now);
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

/// When the connection's outage began, now that its breaker is `breaker`. An outage lasts from the
/// first opening of the breaker until no failure and no delay is left. `None` if there is no
/// outage.
fn outage_start(
    connection: &Connection,
    breaker: CircuitBreaker,
    now: Timestamp,
) -> Option<Timestamp> {
    let has_delay = breaker.open_until.is_some();
    if breaker.failures == 0 && !has_delay {
        return None;
    }

    // An outage from before the connection was reconfigured does not go on: a delay begins a new
    // one.
    let recorded = connection.circuit_open_since;
    let is_ongoing = recorded.is_some_and(|since| since >= connection.created_at);
    if has_delay && !is_ongoing {
        return Some(now);
    }

    recorded
}

/// Whether an attempt's timeout suggests that the whole destination is frozen. A frozen destination
/// may still execute old requests when it wakes, so this restarts the settle window of every
/// message.
fn shows_frozen_destination(attempt: &FinishedAttempt) -> bool {
    let FinishedAttempt { leased, report } = attempt;

    // While the breaker is not closed only probes are sent, so they stand in for all messages.
    if !report.has_stalled || !leased.lease.is_probe {
        return false;
    }

    // A message that has timed out before may just be slow by itself. So only a first attempt
    // counts, or an attempt for a message whose earlier lookup got a response.
    let is_first_attempt = leased.attempts.number == 1;
    let had_working_lookup = leased.attempts.not_found_since.is_some();
    is_first_attempt || had_working_lookup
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
