//! The retry policy: a pure function from a finished attempt to the message's next state.

use std::time::Duration;

use connector::erp::MessageType;

use super::policy::{DeliveryPolicy, Jitter};
use super::report::{FinishedAttempt, Next};
use crate::connections::connection::outcome::{Failure, FailureKind};
use crate::db::Timestamp;
use crate::outbox::attempt::AttemptCode;
use crate::outbox::{Kind, State};

/// After an attempt that doesn't count, the backoff is capped at its value for this many failures.
/// A message therefore waits no longer than the circuit breaker, and is due when the destination
/// recovers.
const MAX_UNCOUNTED_FAILURES: u32 = 4;

/// Probes come in quick succession, so this many of them weigh as much as one ordinary attempt.
const PROBES_PER_ATTEMPT: u32 = 8;

/// What happens to a message after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPlan {
    /// The new state.
    pub state: State,
    /// When a waiting message is due.
    pub next_attempt_at: Timestamp,
    /// Since when the destination may have the message. `None` if the outcome is certain.
    pub unknown_since: Option<Timestamp>,
    /// Whether the attempt counts against the retry budget.
    pub counts: bool,
    /// The code to store with the attempt.
    pub code: Option<AttemptCode>,
}

/// Decides what follows an attempt that is recorded at `now`.
pub(super) fn plan(
    attempt: &FinishedAttempt,
    policy: &DeliveryPolicy,
    jitter: Jitter,
    now: Timestamp,
) -> RetryPlan {
    let FinishedAttempt { leased, report } = attempt;

    // Unless a rule below says otherwise, the attempt doesn't count and the message is due
    // immediately.
    let mut plan = RetryPlan {
        state: State::Waiting,
        next_attempt_at: now,
        unknown_since: attempt.unknown_since(now),
        counts: false,
        code: matches!(report.next, Next::LookupAgain | Next::ResendInWindow)
            .then_some(AttemptCode::NotFound),
    };

    let Err(failure) = &report.result else {
        plan.state = State::Delivered;
        return plan;
    };

    // An acknowledged message is never resent, only looked up at doubling intervals. The last
    // lookup is the one that starts a full settle window after the first. Lookups don't count as
    // attempts, so the retry budget can't cut this short.
    if matches!(failure, Failure::Unconfirmed(_)) {
        let acknowledged_at = leased.attempts.acknowledged_at.unwrap_or(now);
        let window_end = acknowledged_at + policy.settle_window;

        let was_last_lookup =
            leased.attempts.acknowledged_at.is_some() && window_end <= leased.lease.started_at;
        if was_last_lookup || report.next == Next::Operator {
            plan.state = State::DeadLetter;
        } else {
            let next_lookup = now + policy.doubling_delay(acknowledged_at, now);
            plan.next_attempt_at = next_lookup.min(window_end).max(now);
        }
        return plan;
    }

    match failure.kind() {
        FailureKind::Rejected if reports_a_fact(leased.message.kind) => {
            plan.state = State::DeadLetter;
        }
        FailureKind::Rejected => plan.state = State::Rejected,
        FailureKind::Conflict => plan.state = State::DeadLetter,

        // A wrong setting is not the message's fault, so the message keeps its retry budget. The
        // circuit breaker paces the retries. It ignores a denied refund, which backs off by itself.
        FailureKind::Misconfigured => {
            if attempt.is_denied_refund() {
                let delay = policy.probe_backoff(leased.attempts.number.unsigned_abs(), jitter);
                plan.next_attempt_at = now + delay;
            }
        }

        FailureKind::NotSent if *failure == Failure::NoDestination => {
            plan.state = State::Withdrawn;
        }

        FailureKind::NotSent | FailureKind::Unknown => {
            // A probe, or a response with `Retry-After`, means that the destination is known to be
            // down. Such an attempt does not count, and only the budget's time limit runs.
            let is_known_outage =
                leased.lease.is_probe || report.retry_after(&policy.retry).is_some();
            plan.counts = !is_known_outage;
            let counted_attempts = leased.attempts.counted.unsigned_abs() + u32::from(plan.counts);

            let needs_operator = report.next == Next::Operator;
            if needs_operator || is_budget_used_up(attempt, counted_attempts, policy, now) {
                plan.state = State::DeadLetter;
                return plan;
            }

            let failures = if is_known_outage {
                counted_attempts.min(MAX_UNCOUNTED_FAILURES)
            } else {
                counted_attempts
            };
            let backoff = policy.backoff(failures, jitter);
            plan.next_attempt_at = next_attempt_at(attempt, backoff, policy, now);
        }
    }

    plan
}

/// Whether a message of this kind reports a fact that stays true when the message is rejected:
/// money has moved, or the ERP or the shop has acted. No client can send such a message again, so
/// its rejection needs an operator.
fn reports_a_fact(kind: Kind) -> bool {
    match kind {
        Kind::Erp(MessageType::OrderReopened) => true,
        // The next check raises an issue, which lasts only until staff have shipped the goods.
        Kind::Erp(MessageType::ShippedFromShop) => false,
        Kind::Erp(message_type) => message_type.is_money() || message_type.is_accounting(),
        other => other.is_for_shop(),
    }
}

/// Whether a message has used up its retry budget, which limits both attempts and time.
///
/// By default, the relay gives up after 20 counted attempts or 72 hours. But a message that has
/// failed only three times in those 72 hours is retried, because the service must have been down.
fn is_budget_used_up(
    attempt: &FinishedAttempt,
    counted_attempts: u32,
    policy: &DeliveryPolicy,
    now: Timestamp,
) -> bool {
    let retry = &policy.retry;

    if counted_attempts >= retry.attempts {
        return true;
    }

    if failing_for(attempt, now) < retry.budget {
        return false;
    }

    // Time is up, but that matters only if the message was attempted often enough for its backoff
    // to reach the maximum. Probes don't count as attempts, but enough of them also qualify.
    let all_attempts = attempt.leased.attempts.number.unsigned_abs();
    let failures = counted_attempts.max(all_attempts / PROBES_PER_ATTEMPT);
    let longest_delay = retry.cap.min(retry.budget);

    policy.max_backoff(failures) >= longest_delay
}

/// When a message that is retried becomes due. `backoff` is the usual delay after its failures.
fn next_attempt_at(
    attempt: &FinishedAttempt,
    backoff: Duration,
    policy: &DeliveryPolicy,
    now: Timestamp,
) -> Timestamp {
    let FinishedAttempt { leased, report } = attempt;

    match report.next {
        // "Not found" is trusted one settle window after the first lookup that found nothing.
        Next::LookupAgain => {
            let start = leased.attempts.not_found_since.unwrap_or(now);
            leased
                .settle_window_end(start, policy.settle_window)
                .max(now)
        }

        Next::ResendInWindow => {
            let start = leased.attempts.not_found_since.unwrap_or(now);
            (now + backoff).min(start + policy.settle_window).max(now)
        }

        // A rejection is trusted one settle window after the attempt whose outcome is unknown.
        Next::ConfirmRejection => {
            let start = leased.attempts.unknown_since.unwrap_or(now);
            leased
                .settle_window_end(start, policy.settle_window)
                .max(now)
        }

        // A message that has been failing for 400 seconds waits another 400. That doubles the delay
        // each time, even if the attempts do not count. It waits at least one settle window.
        Next::SlowBackoff => {
            let doubling_delay = failing_for(attempt, now).min(policy.retry.cap);
            now + doubling_delay.max(policy.settle_window).max(backoff)
        }

        Next::Backoff | Next::Operator => {
            let requested_delay = report.retry_after(&policy.retry).unwrap_or_default();
            now + backoff.max(requested_delay)
        }
    }
}

/// The time since the message's first failed attempt. It's zero if this is the first failure or the
/// clock was set back.
fn failing_for(attempt: &FinishedAttempt, now: Timestamp) -> Duration {
    let Some(since) = attempt.leased.attempts.failing_since else {
        return Duration::ZERO;
    };
    (now - since).to_std().unwrap_or(Duration::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::connection::Destination;
    use crate::connections::connection::outcome::Receipt;
    use crate::outbox::Leased;
    use crate::outbox::State::{DeadLetter, Delivered, Rejected, Waiting, Withdrawn};
    use crate::outbox::relay::report::{Report, Uncertainty};

    const HOUR: u64 = 3_600;

    fn now() -> Timestamp {
        Timestamp::default() + Duration::from_hours(100_000)
    }

    fn ago(seconds: u64) -> Timestamp {
        now() - Duration::from_secs(seconds)
    }

    fn failed(failure: fn(String) -> Failure) -> Report {
        Report::failed(failure(String::new()))
    }

    fn retry_after(seconds: u64) -> Report {
        Report::failed(Failure::Unavailable {
            detail: String::new(),
            retry_after: Some(Duration::from_secs(seconds)),
        })
    }

    fn first() -> Leased {
        Leased::example()
    }

    fn with(mut leased: Leased, change: impl FnOnce(&mut Leased)) -> Leased {
        change(&mut leased);
        leased
    }

    /// A message with so many counted failures, the first of them `seconds` ago.
    fn after(counted_attempts: i32, seconds: u64) -> Leased {
        with(first(), |leased| {
            leased.attempts.counted = counted_attempts;
            leased.attempts.number = counted_attempts + 1;
            leased.attempts.failing_since = Some(ago(seconds));
        })
    }

    fn plan_of(leased: Leased, report: Report) -> RetryPlan {
        plan(
            &FinishedAttempt { leased, report },
            &DeliveryPolicy::example(),
            Jitter(u16::MAX),
            now(),
        )
    }

    /// The next state, the longest delay in seconds, and whether the attempt counts.
    type Expected = (State, i64, bool);

    fn check<const N: usize>(cases: [(&str, Leased, Report, Expected); N]) {
        for (name, leased, report, expected) in cases {
            let plan = plan_of(leased, report);
            assert_eq!(
                (
                    plan.state,
                    (plan.next_attempt_at - now()).num_seconds(),
                    plan.counts
                ),
                expected,
                "{name}"
            );
        }
    }

    #[test]
    fn each_kind_of_failure_has_its_consequence() {
        let of = |kind, destination| {
            with(first(), |leased| {
                leased.message.kind = kind;
                leased.message.destination = destination;
            })
        };
        let payment = of(Kind::Erp(MessageType::PaymentReceived), Destination::Erp);
        let refund = with(
            of(Kind::Erp(MessageType::RefundCreated), Destination::Refunds),
            |leased| {
                leased.attempts.number = 3;
            },
        );
        let shipment = of(Kind::Shipped, Destination::shop("web").unwrap());
        let delivered = Report::new(Ok(Receipt::created(None)), Uncertainty::Resolved);
        check([
            ("delivered", first(), delivered, (Delivered, 0, false)),
            (
                "rejected order",
                first(),
                failed(Failure::Rejected),
                (Rejected, 0, false),
            ),
            (
                "rejected payment",
                payment,
                failed(Failure::Rejected),
                (DeadLetter, 0, false),
            ),
            (
                "rejected refund",
                refund.clone(),
                failed(Failure::Rejected),
                (DeadLetter, 0, false),
            ),
            (
                "rejected shipment",
                shipment,
                failed(Failure::Rejected),
                (DeadLetter, 0, false),
            ),
            (
                "conflict",
                first(),
                failed(Failure::Conflict),
                (DeadLetter, 0, false),
            ),
            (
                "misconfigured",
                after(19, 99 * HOUR),
                failed(Failure::Misconfigured),
                (Waiting, 0, false),
            ),
            (
                "refund denied",
                refund.clone(),
                failed(Failure::Unauthorized),
                (Waiting, 4, false),
            ),
            (
                "refund, wrong host",
                refund,
                failed(Failure::Unreachable),
                (Waiting, 0, false),
            ),
            (
                "not sent",
                first(),
                failed(Failure::NotDelivered),
                (Waiting, 1, true),
            ),
            (
                "no ERP",
                first(),
                Report::failed(Failure::NoDestination),
                (Withdrawn, 0, false),
            ),
            (
                "unknown",
                first(),
                failed(Failure::Unknown),
                (Waiting, 1, true),
            ),
            (
                "unknown, no lookup",
                first(),
                Report::still_unknown("", Next::Operator),
                (DeadLetter, 0, true),
            ),
        ]);
    }

    #[test]
    fn backoff_grows_until_the_budget_is_used_up() {
        let not_sent = || failed(Failure::NotDelivered);
        let probe = |number, leased| {
            with(leased, |leased| {
                leased.lease.is_probe = true;
                leased.attempts.number = number;
            })
        };
        check([
            (
                "fifth failure",
                after(4, 60),
                not_sent(),
                (Waiting, 16, true),
            ),
            (
                "capped",
                after(18, 71 * HOUR),
                not_sent(),
                (Waiting, 900, true),
            ),
            (
                "last attempt",
                after(19, 60),
                not_sent(),
                (DeadLetter, 0, true),
            ),
            (
                "time is up",
                after(10, 72 * HOUR),
                not_sent(),
                (DeadLetter, 0, true),
            ),
            (
                "the service was off",
                after(9, 999 * HOUR),
                not_sent(),
                (Waiting, 512, true),
            ),
            (
                "probe",
                probe(20, after(19, 60)),
                not_sent(),
                (Waiting, 8, false),
            ),
            (
                "87 probes",
                probe(87, after(1, 72 * HOUR)),
                not_sent(),
                (Waiting, 1, false),
            ),
            (
                "88 probes",
                probe(88, after(1, 72 * HOUR)),
                not_sent(),
                (DeadLetter, 0, false),
            ),
            (
                "Retry-After",
                after(19, 60),
                retry_after(30),
                (Waiting, 30, false),
            ),
            (
                "Retry-After over the cap",
                first(),
                retry_after(24 * HOUR),
                (Waiting, 900, false),
            ),
            (
                "Retry-After: 0",
                first(),
                retry_after(0),
                (Waiting, 1, true),
            ),
        ]);
    }

    #[test]
    fn the_settle_window_overrides_the_backoff() {
        let unknown = || {
            with(after(15, 300), |leased| {
                leased.attempts.unknown_since = Some(ago(100));
            })
        };
        let not_found = || {
            with(unknown(), |leased| {
                leased.attempts.not_found_since = Some(ago(50));
            })
        };
        let then = |next| Report::still_unknown("", next);
        let stalled = with(not_found(), |leased| {
            leased.connection.stalled_at = Some(ago(10));
        });
        check([
            (
                "starts at the first lookup",
                unknown(),
                then(Next::LookupAgain),
                (Waiting, 120, true),
            ),
            (
                "a later lookup keeps it",
                not_found(),
                then(Next::LookupAgain),
                (Waiting, 70, true),
            ),
            (
                "a stall restarts it",
                stalled,
                then(Next::LookupAgain),
                (Waiting, 110, true),
            ),
            (
                "rejection",
                unknown(),
                then(Next::ConfirmRejection),
                (Waiting, 20, true),
            ),
            (
                "first slow retry",
                first(),
                then(Next::SlowBackoff),
                (Waiting, 120, true),
            ),
            (
                "later slow retry",
                after(2, 400),
                then(Next::SlowBackoff),
                (Waiting, 400, true),
            ),
        ]);
    }

    #[test]
    fn an_acknowledged_message_is_looked_up_for_one_settle_window() {
        let acknowledged = |seconds| {
            with(after(19, seconds), |leased| {
                leased.attempts.acknowledged_at = Some(ago(seconds));
                leased.lease.started_at = now();
            })
        };
        let missing = || failed(Failure::Unconfirmed);
        check([
            ("first lookup", first(), missing(), (Waiting, 1, false)),
            ("doubles", acknowledged(8), missing(), (Waiting, 8, false)),
            (
                "the window's end",
                acknowledged(100),
                missing(),
                (Waiting, 20, false),
            ),
            (
                "last lookup",
                acknowledged(120),
                missing(),
                (DeadLetter, 0, false),
            ),
        ]);
    }

    #[test]
    fn only_a_definite_response_clears_an_unknown_outcome() {
        let earlier = Some(ago(60));
        let now = Some(now());
        for (report, if_certain, if_unknown) in [
            (failed(Failure::Rejected), None, None),
            (failed(Failure::Conflict), now, now),
            (failed(Failure::Misconfigured), None, earlier),
            (failed(Failure::NotDelivered), None, earlier),
            (failed(Failure::Crashed), None, earlier),
            (retry_after(5), None, earlier),
            (failed(Failure::Unknown), now, now),
        ] {
            let since = |unknown_since| {
                plan_of(
                    with(first(), |leased| {
                        leased.attempts.unknown_since = unknown_since;
                    }),
                    report.clone(),
                )
                .unknown_since
            };
            assert_eq!(
                [since(None), since(earlier)],
                [if_certain, if_unknown],
                "{report:?}"
            );
        }
    }
}
