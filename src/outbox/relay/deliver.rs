//! One delivery attempt: check whether an earlier attempt arrived, send if that is safe, and
//! report.
//!
//! A request whose response was lost may still commit, above all at a *frozen* destination: one
//! that accepts requests but has stalled. The *settle window* is how long that is assumed possible.
//!
//! Nothing here touches the database. The local monotonic clock only bounds requests, so that none
//! outlives its lease. The settle window is compared with the database time of the lease.

use std::future::{Future, ready};
use std::ops::ControlFlow;
use std::pin::pin;
use std::time::{Duration, Instant};

use connector::erp::Verification;
use connector::http::nothing_changed;

use super::policy::DeliveryPolicy;
use super::report::{Next, Report, Uncertainty};
use crate::connections::connection::outcome::{Failure, FailureKind, Receipt};
use crate::db::Timestamp;
use crate::outbox::Leased;

/// The longest ERP reference that is stored, in characters. Every list of orders shows it.
const MAX_REFERENCE: usize = 255;

/// A failure that takes this long is a timeout: ours, a TLS handshake's, or a proxy's.
const STALL: Duration = Duration::from_secs(5);

/// Looks up and sends messages at one destination. A transport never retries, and each of its
/// requests ends by `deadline`.
pub(super) trait Transport: Sync {
    /// A message in the form that this destination needs.
    type Message: Send + Sync;

    /// Parses the stored message. Returns [`Failure::Conflict`] if it is unreadable.
    fn read(leased: &Leased, policy: &DeliveryPolicy) -> Result<Self::Message, Failure>;

    /// How an unknown outcome of this message is resolved.
    fn verification(&self, message: &Self::Message) -> Verification;

    /// Looks for the effect of the message. `None` means that it is not there at the moment.
    fn lookup(
        &self,
        _message: &Self::Message,
        _deadline: Instant,
    ) -> impl Future<Output = Result<Option<Receipt>, Failure>> + Send {
        ready(Ok(None))
    }

    /// Whether [`Transport::lookup`] works as a health check, even for a message it cannot find.
    fn can_check_health(&self) -> bool {
        false
    }

    /// Sends the message once.
    fn send(
        &self,
        message: &Self::Message,
        deadline: Instant,
    ) -> impl Future<Output = Result<Receipt, Failure>> + Send;

    /// Whether an attempt that is aborted now may have had an effect.
    fn may_have_sent(&self, _message: &Self::Message) -> bool {
        true
    }

    /// Moves the created document to its target state, if that takes another request. Returns the
    /// document's number if it gets one only now.
    fn advance(
        &self,
        _message: &Self::Message,
        _deadline: Instant,
    ) -> impl Future<Output = Result<Option<String>, Failure>> + Send {
        ready(Ok(None))
    }
}

/// Makes one attempt. `lease_start` is a local time no later than the start of the lease. When
/// `abort` resolves, the attempt ends as if its connection had broken.
pub(super) async fn deliver<T: Transport>(
    transport: &T,
    leased: &Leased,
    policy: &DeliveryPolicy,
    lease_start: Instant,
    abort: impl Future<Output = ()>,
) -> Report {
    let message = match T::read(leased, policy) {
        Ok(message) => message,
        Err(failure) => return Report::failed(failure),
    };
    let verification = transport.verification(&message);
    let attempt = Attempt {
        transport,
        message,
        verification,
        leased,
        policy,
        lease_start,
    };
    Report {
        is_only_evidence: verification == Verification::Manual,
        ..attempt.run(abort).await
    }
}

struct Attempt<'a, T: Transport> {
    transport: &'a T,
    message: T::Message,
    verification: Verification,
    leased: &'a Leased,
    policy: &'a DeliveryPolicy,
    lease_start: Instant,
}

impl<T: Transport> Attempt<'_, T> {
    async fn run(&self, abort: impl Future<Output = ()>) -> Report {
        let not_sent =
            || Failure::NotDelivered("the service stopped before it was sent".to_owned());
        let mut abort = pin!(abort);
        tokio::select! {
            biased;
            health = self.check_health() => if let Err(failure) = health {
                return Report { has_stalled: self.has_stalled(&failure), ..Report::failed(failure) };
            },
            () = &mut abort => return Report::failed(not_sent()),
        }
        tokio::select! {
            biased;
            report = self.verify_and_send() => report,
            () = abort => Report::failed(if self.transport.may_have_sent(&self.message) {
                Failure::Unknown("the service stopped before the response arrived".to_owned())
            } else {
                not_sent()
            }),
        }
    }

    /// Checks that the destination is up, in the cases where losing the response to the message
    /// itself would be expensive.
    async fn check_health(&self) -> Result<(), Failure> {
        let Leased {
            is_probe,
            unknown_since,
            resend_requested,
            ..
        } = *self.leased;
        let is_needed = match self.verification {
            // The destination is probably still down, and a lost response would need an operator.
            Verification::Manual => is_probe && (unknown_since.is_none() || resend_requested),
            Verification::LookupIfListed => is_probe && unknown_since.is_none(),
            // Another lost response could not tell an outage from a poison message, and would
            // use up the retry budget.
            Verification::Resend | Verification::ResendState => unknown_since.is_some(),
            Verification::LookupThenSend | Verification::LookupAndWait => false,
        };
        if !is_needed || !self.transport.can_check_health() {
            return Ok(());
        }
        match self
            .transport
            .lookup(&self.message, self.deadline())
            .await
            .map_err(nothing_changed)
        {
            Err(failure) if failure.kind() == FailureKind::NotSent => Err(failure),
            _ => Ok(()),
        }
    }

    async fn verify_and_send(&self) -> Report {
        let window_end = self.settle_window_end();
        if let Some(window_end) = window_end
            && let ControlFlow::Break(report) = self.verify(window_end).await
        {
            return report;
        }
        if Instant::now() + self.policy.timeout > self.lease_end() {
            let detail = "the lease was nearly over before anything was sent; if this repeats, raise ORDERS_LEASE";
            return Report::failed(Failure::NotDelivered(detail.to_owned()));
        }
        // A lookup that found nothing does not clear an unknown outcome: the first request may
        // still commit, or a proxy may have said "not found". Only the response to this request
        // does.
        let deadline = self.deadline();
        let report = match self.transport.send(&self.message, deadline).await {
            Ok(receipt) => self.advance(receipt, deadline).await,
            Err(failure) => {
                // A destination that has just responded to a lookup is not frozen.
                let has_stalled = window_end.is_none() && self.has_stalled(&failure);
                Report {
                    has_stalled,
                    ..Report::failed(failure)
                }
            }
        };
        if let (Err(failure), Some(window_end)) = (&report.result, window_end)
            && failure.kind() == FailureKind::Rejected
        {
            return self
                .distrust_rejection(&failure.to_string(), window_end)
                .unwrap_or(report);
        }
        if self.verification == Verification::Manual
            && matches!(report.result, Err(Failure::Unknown(_)))
        {
            return Report {
                next: Next::Operator,
                ..report
            };
        }
        report
    }

    /// The time after which no earlier request is expected to arrive. `None` if there was none.
    fn settle_window_end(&self) -> Option<Timestamp> {
        let leased = self.leased;
        let start = match leased.unknown_since {
            // Until it has responded to a lookup, the destination may be frozen with our request.
            Some(_) if self.verification.waits_for_settle_window() => {
                leased.not_found_since.unwrap_or(leased.leased_at)
            }
            Some(since) => since,
            None => return self.is_after_restore().then_some(leased.leased_at),
        };
        Some(leased.settle_window_end(start, self.policy.settle_window))
    }

    /// Whether even a new message needs a lookup. For one response TTL after a restore, shops may
    /// resend lost orders that the ERP already has.
    fn is_after_restore(&self) -> bool {
        let Leased {
            restored_at,
            leased_at,
            ..
        } = *self.leased;
        matches!(
            self.verification,
            Verification::LookupThenSend | Verification::LookupAndWait
        ) && restored_at.is_some_and(|at| leased_at < at + self.policy.retention.response_ttl)
    }

    /// Checks whether an earlier attempt arrived. Continues if it is safe to send.
    async fn verify(&self, window_end: Timestamp) -> ControlFlow<Report> {
        match self.verification {
            Verification::Resend | Verification::ResendState => return ControlFlow::Continue(()),
            Verification::Manual if self.leased.resend_requested => {
                return ControlFlow::Continue(());
            }
            Verification::Manual => {
                let detail = "only an operator can find out whether it arrived";
                return ControlFlow::Break(Report::still_unknown(detail, Next::Operator));
            }
            Verification::LookupThenSend
            | Verification::LookupAndWait
            | Verification::LookupIfListed => {}
        }
        ControlFlow::Break(
            match self.transport.lookup(&self.message, self.deadline()).await {
                Ok(Some(found)) => {
                    self.advance(
                        Receipt {
                            before: true,
                            ..found
                        },
                        self.deadline(),
                    )
                    .await
                }
                Ok(None)
                    if self.verification == Verification::LookupThenSend
                        || window_end <= self.leased.leased_at =>
                {
                    return ControlFlow::Continue(());
                }
                Ok(None) => Report::still_unknown(
                    "not found yet, but the request may still be in progress",
                    Next::LookupAgain,
                ),
                // Restarting the window would meet another stale response at its end, forever.
                Err(stale @ Failure::StaleLookup) => {
                    Report::still_unknown(stale.to_string(), Next::Backoff)
                }
                Err(Failure::NotListed) if self.leased.resend_requested => {
                    return ControlFlow::Continue(());
                }
                Err(not_listed @ Failure::NotListed) => {
                    Report::still_unknown(not_listed.to_string(), Next::Operator)
                }
                Err(failure) => self.lookup_failed(failure),
            },
        )
    }

    /// A failed lookup restarts the settle window, because a load balancer may send any response on
    /// behalf of a frozen ERP.
    fn lookup_failed(&self, failure: Failure) -> Report {
        let has_stalled = self.has_stalled(&failure);
        let uncertainty = self
            .leased
            .unknown_since
            .map_or(Uncertainty::Unchanged, |_| Uncertainty::Raised);
        // The lookup was rejected, not the message.
        let failure = if let Failure::Rejected(detail) = failure {
            Failure::Unknown(detail)
        } else {
            failure
        };
        Report {
            has_stalled,
            ..Report::new(Err(failure), uncertainty)
        }
    }

    /// Moves the document to its target state, such as confirmed. If that fails, the next attempt
    /// finds the document, sends nothing, and repeats only this step.
    async fn advance(&self, receipt: Receipt, deadline: Instant) -> Report {
        match self.transport.advance(&self.message, deadline).await {
            Ok(number) => {
                let reference = number.or(receipt.erp_reference);
                let erp_reference =
                    reference.map(|reference| reference.chars().take(MAX_REFERENCE).collect());
                Report::new(
                    Ok(Receipt {
                        erp_reference,
                        ..receipt
                    }),
                    Uncertainty::Resolved,
                )
            }
            Err(failure) => {
                let may_repeat_effect = failure.kind() == FailureKind::Unknown
                    && self.verification == Verification::LookupAndWait;
                let next = if may_repeat_effect {
                    Next::SlowBackoff
                } else {
                    Next::Backoff
                };
                Report {
                    next,
                    ..Report::new(Err(failure), Uncertainty::Raised)
                }
            }
        }
    }

    /// After an unknown outcome a rejection may not be final: the earlier request may have
    /// succeeded, or still be running. Returns `None` if a lookup, or the receiver's own rule,
    /// has ruled that out.
    fn distrust_rejection(&self, detail: &str, window_end: Timestamp) -> Option<Report> {
        let next = match self.verification {
            Verification::LookupThenSend if window_end > self.leased.leased_at => {
                Next::ConfirmRejection
            }
            Verification::LookupThenSend
            | Verification::LookupAndWait
            | Verification::ResendState => return None,
            Verification::LookupIfListed | Verification::Resend | Verification::Manual => {
                Next::Operator
            }
        };
        Some(Report::still_unknown(
            format!("rejected, but an earlier request may have been accepted: {detail}"),
            next,
        ))
    }

    fn lease_end(&self) -> Instant {
        self.lease_start + self.policy.lease
    }

    /// The deadline of a request that starts now.
    fn deadline(&self) -> Instant {
        (Instant::now() + self.policy.timeout).min(self.lease_end())
    }

    /// Whether the failure looks like a frozen destination, which may hold an earlier request and
    /// finish it when it resumes.
    fn has_stalled(&self, failure: &Failure) -> bool {
        matches!(failure.kind(), FailureKind::NotSent | FailureKind::Unknown)
            && self.lease_start.elapsed() >= STALL.min(self.policy.timeout)
    }
}
