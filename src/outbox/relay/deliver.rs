//! One delivery attempt: check whether an earlier attempt arrived, send if that is safe, and
//! report.
//!
//! A request whose response was lost may still commit, above all at a *frozen* destination: one
//! that accepts requests but has stalled. The *settle window* is how long that is assumed possible.
//!
//! Nothing here touches the database. The local monotonic clock only bounds requests, so that none
//! outlives its lease. The settle window is compared with the database time of the lease.

use std::future::{Future, ready};
use std::ops::{ControlFlow, Range};
use std::pin::pin;
use std::time::{Duration, Instant};

use connector::erp::Verification;
use connector::http::nothing_changed;

use super::lease::ATTEMPTS_BEFORE_COMPARING;
use super::policy::DeliveryPolicy;
use super::report::{Next, Report, Uncertainty};
use crate::connections::connection::outcome::{Confirmation, Failure, FailureKind, Receipt};
use crate::db::Timestamp;
use crate::outbox::Leased;
use crate::outbox::leased::OrderAtRestore;

/// The longest ERP reference that is stored, in characters. Every list of orders shows it.
const MAX_REFERENCE: usize = 255;

/// A failure that takes this long is treated as a timeout, whether in our client, a TLS handshake
/// or a proxy.
const STALL: Duration = Duration::from_secs(5);

/// What its own date says about whether a shop has resent an order or money after a restore.
#[derive(Clone, Copy)]
pub(super) enum Dating {
    /// It may be a copy.
    BeforeRestore,
    /// It has no date.
    Undated,
    /// It's certainly new, or the message is about something else.
    AfterRestore,
}

/// Looks up and sends messages at one destination. A transport never retries, and each of its
/// requests ends by `deadline`.
pub(super) trait Transport: Sync {
    /// A message in the form that this destination needs.
    type Message: Send + Sync;

    /// The receipt for an acknowledged message when no further confirmation is possible.
    const ACCEPTED: Receipt = Receipt::created(None);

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

    /// Looks for a message that [`Transport::send`] has reported as [`Failure::Unconfirmed`].
    fn confirm(
        &self,
        message: &Self::Message,
        deadline: Instant,
    ) -> impl Future<Output = Result<Confirmation, Failure>> + Send {
        async move {
            let found = self.lookup(message, deadline).await?;
            Ok(found.map_or(Confirmation::NotFound, Confirmation::Found))
        }
    }

    /// Whether to [confirm](Transport::confirm) a message even though the destination has never
    /// confirmed one. This is how we discover that a receiver without order numbers supports
    /// lookups.
    fn tries_to_confirm(&self) -> bool {
        false
    }

    /// Whether [`Transport::lookup`] works as a health check, even for a message it cannot find.
    fn can_check_health(&self) -> bool {
        false
    }

    /// How the order or the money in the message is dated. `after_restore` is the time during which
    /// shops resend what a restore has lost.
    fn dating(&self, _message: &Self::Message, _after_restore: Range<Timestamp>) -> Dating {
        Dating::AfterRestore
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

/// Whether a lookup confirms the message. This doesn't count as an attempt, and a failure is treated
/// as "no".
pub(super) async fn is_found<T: Transport>(
    transport: &T,
    leased: &Leased,
    policy: &DeliveryPolicy,
) -> bool {
    let Ok(message) = T::read(leased, policy) else {
        return false;
    };

    let deadline = Instant::now() + policy.timeout;
    let lookup = transport.confirm(&message, deadline).await;
    matches!(lookup, Ok(Confirmation::Found(_)))
}

/// A single attempt to deliver a message.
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
        let mut abort = pin!(abort);

        // The receiver may still have an acknowledged message in its own queue, however old it is.
        // Sending another copy could create a second order.
        if self.leased.attempts.acknowledged_at.is_some() {
            return self.confirm("it was acknowledged", abort).await;
        }

        // A health check changes nothing, so an abort during it leaves no unknown outcome.
        let health = tokio::select! {
            biased;
            health = self.check_health() => health,
            () = &mut abort => return stopped_before_sending(),
        };
        if let Err(failure) = health {
            return Report {
                has_stalled: self.has_stalled(&failure),
                ..Report::failed(failure)
            };
        }

        let report = tokio::select! {
            biased;
            report = self.verify_and_send() => report,
            () = &mut abort => return self.aborted(),
        };

        let Err(Failure::Unconfirmed(response)) = &report.result else {
            return report;
        };

        // Finding the order wouldn't prove that a later message has been applied to it.
        if self.leased.message.kind.after_export().is_some() {
            let detail = format!(
                "the response lacks the erpReference that earlier messages of this type got, so \
                 the ERP may not have stored it: {response}"
            );
            return Report {
                next: Next::Operator,
                ..Report::failed(Failure::Unconfirmed(detail))
            };
        }

        self.confirm(response, abort).await
    }

    /// Looks up a message that the receiver has acknowledged without a number. `acknowledgement`
    /// describes that response for operators.
    async fn confirm(&self, acknowledgement: &str, abort: impl Future<Output = ()>) -> Report {
        let accepted = Report::new(Ok(T::ACCEPTED), Uncertainty::Resolved);

        // If a receiver has never returned a number or served a lookup, a 2xx is the only proof
        // we'll get.
        let is_suspect =
            self.leased.connection.has_confirmed || self.leased.attempts.acknowledged_at.is_some();
        if !is_suspect && !self.transport.tries_to_confirm() {
            return accepted;
        }

        let lookup = tokio::select! {
            biased;
            lookup = self.transport.confirm(&self.message, self.deadline()) => lookup,
            () = abort => Err(Failure::NotDelivered("the service stopped".to_owned())),
        };
        let has_confirmed = matches!(lookup, Ok(Confirmation::Found(_) | Confirmation::Denied));

        let (finding, next) = match lookup {
            Ok(Confirmation::Found(found)) => {
                let receipt = Receipt {
                    erp_reference: found.erp_reference,
                    ..T::ACCEPTED
                };
                return Report {
                    has_confirmed,
                    ..Report::new(Ok(receipt), Uncertainty::Resolved)
                };
            }

            Ok(Confirmation::NotFound) | Err(_) if !is_suspect => return accepted,

            Ok(Confirmation::NotFound | Confirmation::Denied) => {
                ("a lookup does not find it".to_owned(), Next::LookupAgain)
            }
            Err(failure) => (format!("its lookup has failed ({failure})"), Next::Backoff),
        };

        // Like any request that may have arrived, the acknowledged one starts a settle window.
        let uncertainty = match self.leased.attempts.acknowledged_at {
            Some(_) => Uncertainty::Unchanged,
            None => Uncertainty::Raised,
        };
        let unconfirmed = Failure::Unconfirmed(format!("{finding}, although {acknowledgement}"));

        Report {
            next,
            has_confirmed,
            ..Report::new(Err(unconfirmed), uncertainty)
        }
    }

    /// Sends the message, unless an earlier request may have delivered it.
    async fn verify_and_send(&self) -> Report {
        // There is a settle window only if an earlier request may have arrived.
        let window_end = self.settle_window_end();
        if let Some(window_end) = window_end
            && let ControlFlow::Break(report) = self.verify(window_end).await
        {
            return report;
        }

        // A request must end before its lease does, when another relay may take the message over.
        if Instant::now() + self.policy.timeout > self.lease_end() {
            let detail = "the lease was nearly over before anything was sent; \
                if this repeats, raise ORDERS_LEASE";
            return Report::failed(Failure::NotDelivered(detail.to_owned()));
        }

        // Send. Only the response to this request can clear an unknown outcome. A lookup that found
        // nothing can't, because the first request may still commit or the "not found" may have
        // come from a proxy.
        let deadline = self.deadline();
        let mut report = match self.transport.send(&self.message, deadline).await {
            Ok(receipt) => self.advance(receipt, deadline).await,
            Err(failure @ Failure::TurnedAway { .. }) => {
                self.turned_away(failure, self.leased.attempts.alone.fails)
            }
            // The credentials work for other messages, so this is no reason to stop them all.
            Err(Failure::Unauthorized(detail)) if self.leased.attempts.alone.is_refused => {
                let failure = Failure::TurnedAway {
                    detail,
                    retry_after: None,
                };
                self.turned_away(
                    failure,
                    self.leased.attempts.number > ATTEMPTS_BEFORE_COMPARING,
                )
            }
            Err(failure @ Failure::Contended(_)) => self.contended(failure),
            Err(failure @ Failure::ReportedError(_)) => Report {
                next: Next::Operator,
                ..Report::failed(failure)
            },
            Err(failure) => Report {
                // A destination that has just responded to a lookup is not frozen.
                has_stalled: window_end.is_none() && self.has_stalled(&failure),
                ..Report::failed(failure)
            },
        };

        // The destination may have rejected this request because it accepted the earlier one.
        // Accept the rejection only if there's no reason to doubt it.
        if let (Err(failure), Some(window_end)) = (&report.result, window_end)
            && failure.kind() == FailureKind::Rejected
        {
            return self
                .distrust_rejection(&failure.to_string(), window_end)
                .unwrap_or(report);
        }

        // No later attempt could determine whether this request took effect.
        let is_unknown = matches!(report.result, Err(Failure::Unknown(_)));
        if is_unknown && self.verification == Verification::Manual {
            report.next = Next::Operator;
        }

        report
    }

    /// The report for a request that the receiver, or a proxy in front of it, refused to let
    /// through.
    fn turned_away(&self, failure: Failure, fails_alone: bool) -> Report {
        // The route works for other messages, so waiting will not help this one.
        let next = if fails_alone {
            Next::Operator
        } else {
            Next::Backoff
        };

        // Whatever refused this request may also have answered its lookup with "not found", so
        // restart the settle window.
        let follows_lookup = self.leased.attempts.unknown_since.is_some()
            && self.verification.waits_for_settle_window();
        let uncertainty = if follows_lookup {
            Uncertainty::Raised
        } else {
            Uncertainty::Unchanged
        };

        Report {
            next,
            ..Report::new(Err(failure), uncertainty)
        }
    }

    /// The report for a conflict that may be a duplicate or a lock. A lock ends within the settle
    /// window, so after that only an operator can tell what the receiver means.
    fn contended(&self, failure: Failure) -> Report {
        let attempts = &self.leased.attempts;

        let has_outlasted_window = attempts
            .not_found_since
            .is_some_and(|first| first + self.policy.settle_window <= self.leased.lease.started_at);
        let next = if has_outlasted_window {
            Next::Operator
        } else {
            Next::ResendInWindow
        };

        // Raising it again would restart the window.
        let uncertainty = match attempts.unknown_since {
            Some(_) => Uncertainty::Unchanged,
            None => Uncertainty::Raised,
        };

        Report {
            next,
            ..Report::new(Err(failure), uncertainty)
        }
    }

    /// The report for a message that may have arrived, and that no lookup can find.
    fn ask_operator(&self, reason: &str) -> Report {
        if self.leased.attempts.unknown_since.is_some() {
            return Report::still_unknown(reason, Next::Operator);
        }

        Report {
            next: Next::Operator,
            ..Report::failed(Failure::MayPredateRestore)
        }
    }

    /// Checks whether an earlier attempt arrived. Continues if it is safe to send.
    async fn verify(&self, window_end: Timestamp) -> ControlFlow<Report> {
        match self.verification {
            // The destination recognises a message that it already has.
            Verification::Resend | Verification::ResendState => ControlFlow::Continue(()),

            Verification::LookupThenSend
            | Verification::LookupAndWait
            | Verification::LookupIfListed => self.look_up(window_end).await,

            Verification::Manual if self.leased.attempts.resend_requested => {
                ControlFlow::Continue(())
            }
            Verification::Manual => {
                let detail = "only an operator can find out whether it arrived";
                ControlFlow::Break(self.ask_operator(detail))
            }
        }
    }

    /// Asks the destination whether it has the message. Continues if it is safe to send.
    async fn look_up(&self, window_end: Timestamp) -> ControlFlow<Report> {
        // With `LookupThenSend`, the ERP rejects duplicates itself. Otherwise, "not found" is
        // trusted only after the settle window, during which the earlier request could still
        // commit.
        let may_send_if_absent = self.verification == Verification::LookupThenSend
            || window_end <= self.leased.lease.started_at;

        let report = match self.transport.lookup(&self.message, self.deadline()).await {
            Ok(Some(found)) => {
                let receipt = Receipt {
                    before: true,
                    ..found
                };
                Report {
                    has_confirmed: true,
                    ..self.advance(receipt, self.deadline()).await
                }
            }

            Ok(None) if may_send_if_absent => return ControlFlow::Continue(()),
            Ok(None) => {
                let detail = "not found yet, but the request may still be in progress";
                Report::still_unknown(detail, Next::LookupAgain)
            }

            // Restarting the window would loop forever, because each one would end with another
            // stale response.
            Err(stale @ Failure::StaleLookup) => {
                Report::still_unknown(stale.to_string(), Next::Backoff)
            }

            // The destination cannot tell, so an operator decides.
            Err(Failure::NotListed) if self.leased.attempts.resend_requested => {
                return ControlFlow::Continue(());
            }
            Err(not_listed @ Failure::NotListed) => self.ask_operator(&not_listed.to_string()),

            Err(failure) => self.lookup_failed(failure),
        };

        ControlFlow::Break(report)
    }

    /// A failed lookup restarts the settle window, because a load balancer may send any response on
    /// behalf of a frozen ERP.
    fn lookup_failed(&self, failure: Failure) -> Report {
        let has_stalled = self.has_stalled(&failure);
        let uncertainty = match self.leased.attempts.unknown_since {
            Some(_) => Uncertainty::Raised,
            None => Uncertainty::Unchanged,
        };

        // The lookup was rejected, not the message.
        let failure = match failure {
            Failure::Rejected(detail) => Failure::Unknown(detail),
            other => other,
        };

        Report {
            has_stalled,
            ..Report::new(Err(failure), uncertainty)
        }
    }

    /// Moves the document to its target state, such as confirmed. If that fails, the next attempt
    /// finds the document, sends nothing, and repeats only this step.
    async fn advance(&self, receipt: Receipt, deadline: Instant) -> Report {
        let number = match self.transport.advance(&self.message, deadline).await {
            Ok(number) => number,
            Err(failure) => return self.advance_failed(failure),
        };

        let erp_reference = number
            .or(receipt.erp_reference)
            .map(|reference| model::text::truncated(&reference, MAX_REFERENCE));
        let receipt = Receipt {
            erp_reference,
            ..receipt
        };

        Report {
            has_confirmed: self.leased.message.kind.is_export() && receipt.erp_reference.is_some(),
            ..Report::new(Ok(receipt), Uncertainty::Resolved)
        }
    }

    /// The document exists, so the next attempt must look it up, whatever the failure is.
    fn advance_failed(&self, failure: Failure) -> Report {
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

    /// After an unknown outcome a rejection may not be final: the earlier request may have
    /// succeeded, or still be running. Returns `None` if a lookup, or the receiver's own rule,
    /// has ruled that out.
    fn distrust_rejection(&self, detail: &str, window_end: Timestamp) -> Option<Report> {
        let next = match self.verification {
            Verification::LookupThenSend if window_end > self.leased.lease.started_at => {
                Next::ConfirmRejection
            }
            Verification::LookupThenSend
            | Verification::LookupAndWait
            | Verification::ResendState => return None,
            // Only a restore has raised the doubt, and the report has just cleared it.
            Verification::LookupIfListed if self.leased.attempts.unknown_since.is_none() => {
                return None;
            }
            Verification::LookupIfListed | Verification::Resend | Verification::Manual => {
                Next::Operator
            }
        };

        let detail = format!("rejected, but an earlier request may have been accepted: {detail}");
        Some(Report::still_unknown(detail, next))
    }

    /// Checks that the destination is up, in the cases where losing the response to the message
    /// itself would be expensive.
    async fn check_health(&self) -> Result<(), Failure> {
        if !self.needs_health_check() || !self.transport.can_check_health() {
            return Ok(());
        }

        let lookup = self.transport.lookup(&self.message, self.deadline()).await;
        match lookup.map_err(nothing_changed) {
            // A receiver that serves no lookups is up, too.
            Err(Failure::TurnedAway { .. }) => Ok(()),
            Err(failure) if failure.kind() == FailureKind::NotSent => Err(failure),
            _ => Ok(()),
        }
    }

    fn needs_health_check(&self) -> bool {
        let leased = self.leased;
        let is_unknown = leased.attempts.unknown_since.is_some();

        match self.verification {
            // The destination is probably still down, and a lost response would need an operator.
            Verification::Manual => {
                leased.lease.is_probe && (!is_unknown || leased.attempts.resend_requested)
            }
            Verification::LookupIfListed => leased.lease.is_probe && !is_unknown,

            // Another lost response could not tell an outage from a poison message, and would
            // use up the retry budget.
            Verification::Resend | Verification::ResendState => is_unknown,

            Verification::LookupThenSend | Verification::LookupAndWait => false,
        }
    }

    /// The report for an attempt that was aborted by shutdown after its health check.
    fn aborted(&self) -> Report {
        if !self.transport.may_have_sent(&self.message) {
            return stopped_before_sending();
        }

        let detail = "the service stopped before the response arrived";
        Report::failed(Failure::Unknown(detail.to_owned()))
    }

    /// The time after which no earlier request is expected to arrive. `None` if there was none.
    fn settle_window_end(&self) -> Option<Timestamp> {
        let leased = self.leased;

        // After a restore there may have been a request, but there is nothing left to wait for.
        let Some(unknown_since) = leased.attempts.unknown_since else {
            return self.is_after_restore().then_some(leased.lease.started_at);
        };

        // Until it has responded to a lookup, the destination may be frozen with our request.
        let start = if self.verification.waits_for_settle_window() {
            leased
                .attempts
                .not_found_since
                .unwrap_or(leased.lease.started_at)
        } else {
            unknown_since
        };

        Some(leased.settle_window_end(start, self.policy.settle_window))
    }

    /// Whether even a new message may have arrived. For one response TTL after a restore, shops may
    /// resend lost orders and money that the ERP already has.
    fn is_after_restore(&self) -> bool {
        let Some(restored_at) = self.leased.connection.restored_at else {
            return false;
        };

        let end = restored_at + self.policy.retention.response_ttl;

        match self.verification {
            Verification::Resend | Verification::ResendState => false,
            Verification::LookupThenSend | Verification::LookupAndWait => {
                self.leased.lease.started_at < end
            }
            // The doubt may cost an operator's time, so it's limited to the messages that it fits.
            Verification::LookupIfListed | Verification::Manual => {
                self.may_be_copy(self.transport.dating(&self.message, restored_at..end))
            }
        }
    }

    /// Whether the ERP may have received this order or money before the restore.
    fn may_be_copy(&self, dating: Dating) -> bool {
        match (dating, self.leased.connection.order_at_restore) {
            (Dating::AfterRestore, _) | (Dating::Undated, OrderAtRestore::New) => false,
            (_, OrderAtRestore::MayBeInErp) => true,

            // Unless the receiver serves lookups, as a health check needs, nothing shows that it
            // lacked the order. Its 2xx to the export may have acknowledged a duplicate.
            (Dating::BeforeRestore, _) | (Dating::Undated, OrderAtRestore::Backdated) => {
                !self.transport.can_check_health()
            }
        }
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

fn stopped_before_sending() -> Report {
    let detail = "the service stopped before it was sent";
    Report::failed(Failure::NotDelivered(detail.to_owned()))
}
