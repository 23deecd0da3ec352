//! One attempt, without the database: look where the last outcome is unknown, send where that is safe, and report.

use std::future::{Future, ready};
use std::pin::pin;
use std::time::{Duration, Instant};

use super::lease::Leased;
use super::report::Report;
use crate::config::RetryPolicy;
use crate::connection::outcome::{Failure, Receipt};
use crate::db;
use crate::erp::Verification;
use crate::erp::http::nothing_changed;
use crate::idempotency::Retention;

/// Looks up and sends messages at one destination. Only the relay retries. Each request ends by `until`.
pub(super) trait Transport: Sync {
    /// A message as this destination needs it.
    type Message: Send + Sync;

    /// Reads the stored message.
    ///
    /// # Errors
    /// [`Failure::Conflict`] for one that cannot be read: a person has to look.
    fn read(leased: &Leased, policy: &DeliveryPolicy) -> Result<Self::Message, Failure>;

    /// What follows when nobody knows whether an earlier attempt arrived.
    fn verification(&self, message: &Self::Message) -> Verification;

    /// Looks for what the message would make. `None`: it is not there, as far as the other side knows now.
    fn look(
        &self,
        message: &Self::Message,
        until: Instant,
    ) -> impl Future<Output = Result<Option<Receipt>, Failure>> + Send {
        let _ = (message, until);
        ready(Ok(None))
    }

    /// Whether [`Transport::look`] shows that the other side is there, also for a message that it cannot find.
    fn can_knock(&self) -> bool {
        false
    }

    /// Sends the message, once.
    fn send(&self, message: &Self::Message, until: Instant) -> impl Future<Output = Result<Receipt, Failure>> + Send;

    /// Whether this attempt can have changed something at the other side so far. It is asked when the process stops in its middle.
    fn may_have_sent(&self, message: &Self::Message) -> bool {
        let _ = message;
        true
    }

    /// Moves the document at the destination to its target state, where that takes another request. Returns the number of the document,
    /// if it gets one only now.
    fn advance(
        &self,
        message: &Self::Message,
        until: Instant,
    ) -> impl Future<Output = Result<Option<String>, Failure>> + Send {
        let _ = (message, until);
        ready(Ok(None))
    }
}

/// The settings that an attempt follows.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeliveryPolicy {
    pub(super) retry: RetryPolicy,
    /// How long an ERP may go on with a request whose answer was lost.
    pub(super) settle_window: Duration,
    /// The most time of one request to an ERP, or of one mail.
    pub(super) timeout: Duration,
    /// How long a lease lasts.
    pub(super) lease: Duration,
    /// The longest that anything can have to wait by the settings: a pause or a lease.
    pub(super) max_delay: Duration,
    pub(super) retention: Retention,
}

/// The most characters of the ERP's number of an order that are stored: every list of orders shows that number.
const MAX_REFERENCE: usize = 255;

/// A failure that takes so long is a time-out: ours, that of a TLS handshake, or that of a proxy.
const STALL: Duration = Duration::from_secs(5);

/// The usual most time until an attempt is recorded. Where that takes longer, a message is looked for once more.
const MOMENT: Duration = Duration::from_millis(500);

/// The time of an attempt. This machine's clock says how much of the lease is left; the database's says what is stored.
#[derive(Clone, Copy)]
struct Time<'a> {
    leased: &'a Leased,
    /// When the transaction of the lease began.
    leased_at: Instant,
    policy: &'a DeliveryPolicy,
}

impl Time<'_> {
    /// Now, as the database has it.
    fn now(self) -> db::Timestamp {
        self.leased.leased_at + self.leased_at.elapsed()
    }

    /// The end of a request that begins now. None may still be under way when the lease ends.
    fn request_deadline(self) -> Instant {
        (Instant::now() + self.policy.timeout).min(self.leased_at + self.policy.lease)
    }

    /// Whether the other side seems to stand still. It may then hold an earlier request, and finish it when it goes on.
    fn has_stalled(self, failure: &Failure) -> bool {
        matches!(failure, Failure::NotDelivered(_) | Failure::Unavailable { .. } | Failure::Unknown(_))
            && self.leased_at.elapsed() >= STALL.min(self.policy.timeout)
    }

    /// Whether the lease is long enough for a whole request.
    fn is_enough(self) -> bool {
        Instant::now() + self.policy.timeout <= self.leased_at + self.policy.lease
    }
}

/// Makes one delivery attempt. `leased_at` is the start of the lease by this machine's clock; `leased.leased_at` is the database's time.
/// When `cut_off` is ready, the attempt ends as if its connection had broken.
pub(super) async fn deliver<T: Transport>(
    transport: &T,
    leased: &Leased,
    policy: &DeliveryPolicy,
    leased_at: Instant,
    cut_off: impl Future<Output = ()>,
) -> Report {
    let time = Time { leased, leased_at, policy };
    let message = match T::read(leased, policy) {
        Ok(message) => message,
        Err(failure) => return Report::of(Err(failure), leased.unknown_since, time.now()),
    };
    let report = attempt(transport, &message, time, cut_off).await;
    let needs_a_person = transport.verification(&message) == Verification::AskAPerson;
    Report { is_only_proof: needs_a_person && report.unknown_since.is_none(), ..report }
}

async fn attempt<T: Transport>(
    transport: &T,
    message: &T::Message,
    time: Time<'_>,
    cut_off: impl Future<Output = ()>,
) -> Report {
    let leased = time.leased;
    let stopped = |may_have_sent| {
        let failure = if may_have_sent {
            Failure::Unknown("the service stopped before the answer came".to_owned())
        } else {
            Failure::NotDelivered("the service stopped before it was sent".to_owned())
        };
        Report::of(Err(failure), leased.unknown_since, time.now())
    };
    let mut cut_off = pin!(cut_off);
    tokio::select! {
        biased;
        knocked = knock(transport, message, time) => if let Err(failure) = knocked {
            return Report { has_stalled: time.has_stalled(&failure), ..Report::new(Err(failure), leased.unknown_since) };
        },
        () = &mut cut_off => return stopped(false),
    }
    tokio::select! {
        biased;
        report = look_and_send(transport, message, time) => report,
        () = cut_off => stopped(transport.may_have_sent(message)),
    }
}

/// Asks whether the other side is there, where a lost answer to the message itself would cost more. `Err`: it is not.
async fn knock<T: Transport>(transport: &T, message: &T::Message, time: Time<'_>) -> Result<(), Failure> {
    let Leased { is_probe, unknown_since, resend_asked, .. } = *time.leased;
    let knocks = match transport.verification(message) {
        // The other side is probably still down, and a lost answer would be work for a person.
        Verification::AskAPerson => is_probe && (unknown_since.is_none() || resend_asked),
        // A further lost answer would not tell an outage from a fault of this message, and would use up its attempts.
        Verification::SendAgain => unknown_since.is_some(),
        Verification::LookThenSend | Verification::LookAndWait => false,
    };
    if !knocks || !transport.can_knock() {
        return Ok(());
    }
    match transport.look(message, time.request_deadline()).await.map_err(nothing_changed) {
        Err(failure @ (Failure::NotDelivered(_) | Failure::Unavailable { .. } | Failure::StaleLookup)) => Err(failure),
        _ => Ok(()),
    }
}

async fn look_and_send<T: Transport>(transport: &T, message: &T::Message, time: Time<'_>) -> Report {
    let Time { leased, policy, .. } = time;
    let verification = transport.verification(message);
    let window_ends = end_of_settle_window(leased, verification, policy);
    if let Some(window_ends) = window_ends
        && let Err(report) = look_first(transport, message, verification, window_ends, time).await
    {
        return *report;
    }
    // A doubt stays until a request gets its answer: the first request may still commit, and a proxy may have said "not found".
    let doubt = leased.unknown_since;
    if !time.is_enough() {
        let detail = "the lease was nearly over before anything was sent; if this repeats, raise ORDERS_LEASE";
        return Report::new(Err(Failure::NotDelivered(detail.to_owned())), doubt);
    }
    let until = time.request_deadline();
    let report = match transport.send(message, until).await {
        Ok(taken) => advance(transport, message, taken, (until, time)).await,
        Err(failure) => {
            // Who has just answered a look-up does not stand still: only this message is slow.
            let has_stalled = window_ends.is_none() && time.has_stalled(&failure);
            Report { has_stalled, ..Report::of(Err(failure), doubt, time.now()) }
        }
    };
    check_refusal(report, verification, window_ends, leased)
}

/// From when on no earlier request is expected to arrive any more. `None`: there was none.
fn end_of_settle_window(leased: &Leased, verification: Verification, policy: &DeliveryPolicy) -> Option<db::Timestamp> {
    let begins = match leased.unknown_since {
        // Until it has answered a look-up, the other side may have been frozen with the request in its hands.
        Some(_) if verification == Verification::LookAndWait => leased.not_found_since.unwrap_or(leased.leased_at),
        Some(since) => since,
        None => return needs_look_after_restore(leased, verification, policy).then_some(leased.leased_at),
    };
    Some(begins.max(leased.stalled_at.unwrap_or(begins)) + policy.settle_window)
}

/// Whether even a new message needs a look-up. After a restore from a backup, shops resend lost orders that the ERP may already have.
/// This applies for one replay window.
fn needs_look_after_restore(leased: &Leased, verification: Verification, policy: &DeliveryPolicy) -> bool {
    matches!(verification, Verification::LookThenSend | Verification::LookAndWait)
        && leased.restored_at.is_some_and(|at| leased.leased_at < at + policy.retention.replay_window)
}

/// Checks whether an earlier attempt arrived. `Ok` allows sending. `Err` ends this attempt.
async fn look_first<T: Transport>(
    transport: &T,
    message: &T::Message,
    verification: Verification,
    window_ends: db::Timestamp,
    time: Time<'_>,
) -> Result<(), Box<Report>> {
    let leased = time.leased;
    match verification {
        Verification::SendAgain => return Ok(()),
        Verification::AskAPerson if leased.resend_asked => return Ok(()),
        Verification::AskAPerson => {
            return Err(Box::new(Report::for_a_person(leased, "nobody but a person can tell whether it arrived")));
        }
        Verification::LookThenSend | Verification::LookAndWait => {}
    }
    match transport.look(message, time.request_deadline()).await {
        Ok(Some(found)) => {
            let found = Receipt { before: true, ..found };
            Err(Box::new(advance(transport, message, found, (time.request_deadline(), time)).await))
        }
        Ok(None) if verification == Verification::LookThenSend || window_ends <= leased.leased_at => Ok(()),
        Ok(None) => {
            let report = Report::still_unknown(leased, "not found yet, but the other side may still be working on it");
            // The window begins when the first such answer is written down, in a moment.
            let first_ends = leased.not_found_since.is_none().then(|| time.now() + MOMENT + time.policy.settle_window);
            Err(Box::new(Report { not_before: first_ends.max(Some(window_ends)), not_found: true, ..report }))
        }
        // It is no sign of a frozen ERP. A new window would meet the next such answer at its end, for ever.
        Err(stale @ Failure::StaleLookup) => Err(Box::new(Report::still_unknown(leased, stale.to_string()))),
        // The other side's time for the first request begins anew. A balancer may say anything for an ERP that is frozen.
        Err(failure) => {
            let (has_stalled, since) = (time.has_stalled(&failure), leased.unknown_since.map(|_| time.now()));
            // A look-up that is refused says nothing about the message.
            let failure = if let Failure::Refused(detail) = failure { Failure::Unknown(detail) } else { failure };
            Err(Box::new(Report { has_stalled, ..Report::new(Err(failure), since) }))
        }
    }
}

/// Moves the order at the ERP to its target state, such as confirmed. If that fails, the next attempt finds the order, sends nothing, and
/// tries this step again.
async fn advance<T: Transport>(
    transport: &T,
    message: &T::Message,
    taken: Receipt,
    (until, time): (Instant, Time<'_>),
) -> Report {
    match transport.advance(message, until).await {
        Ok(named) => {
            let erp_reference = named.or(taken.erp_reference).map(|name| name.chars().take(MAX_REFERENCE).collect());
            Report::new(Ok(Receipt { erp_reference, ..taken }), None)
        }
        Err(failure) => {
            // Where a second request can have a second effect, this step waits as the message itself would, and twice as long
            // each time: a shop may mail its customer at every try.
            let waits =
                matches!(failure, Failure::Unknown(_)) && transport.verification(message) == Verification::LookAndWait;
            let failing_for = time.leased.spent_since.and_then(|since| (time.now() - since).to_std().ok());
            let grown = failing_for.unwrap_or_default().min(time.policy.retry.cap);
            let least_pause = if waits { grown.max(time.policy.settle_window) } else { Duration::ZERO };
            Report { least_pause, ..Report::new(Err(failure), Some(time.now())) }
        }
    }
}

/// Decides whether a refusal is final. After an unknown outcome, an earlier request may have succeeded or may still run. Only a look-up
/// after the settle window, or a person, can rule that out.
fn check_refusal(
    report: Report,
    verification: Verification,
    window_ends: Option<db::Timestamp>,
    leased: &Leased,
) -> Report {
    let ask_a_person = verification == Verification::AskAPerson && matches!(report.answer, Err(Failure::Unknown(_)));
    let (Err(Failure::Refused(refusal)), Some(window_ends)) = (&report.answer, window_ends) else {
        return Report { ask_a_person, ..report };
    };
    let in_doubt = format!("refused, but an earlier request may have been taken: {refusal}");
    match verification {
        Verification::LookThenSend if window_ends > leased.leased_at => {
            Report { not_before: Some(window_ends), ..Report::still_unknown(leased, in_doubt) }
        }
        // The look-up before this attempt did not find it, at a time when "not found" could be trusted.
        Verification::LookThenSend | Verification::LookAndWait => report,
        Verification::SendAgain | Verification::AskAPerson => Report::for_a_person(leased, in_doubt),
    }
}
