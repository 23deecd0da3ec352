//! Delivers the outbox to an ERP, and never resends blindly. Start with [`Worker::deliver_next`].
//! You can copy this file unchanged.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use diesel::prelude::*;

use super::Db;
use super::idempotency::{self, Dialect, Status};
use super::outbox::{Lease, Message};

/// The system that receives the messages. Each method makes a single request and returns within
/// `timeout`, because only the worker can tell whether a retry is safe.
pub trait Erp {
    /// Creates a record that carries `reference`, and returns the ERP's own ID for it.
    fn send(&self, reference: &str, payload: &str, timeout: Duration) -> Result<String, SendError>;

    /// Returns the ERP's ID of the record with this reference, or `None` if it has no such record.
    fn find(&self, reference: &str, timeout: Duration) -> Result<Option<String>, String>;
}

/// Why a send has failed, with a reason that the client may see. If in doubt, choose `Unknown`.
pub enum SendError {
    /// The ERP has refused the record, and would refuse it again.
    Rejected(String),
    /// The request certainly had no effect, for example because the connection was refused.
    NotSent(String),
    /// The ERP may have acted: after a timeout, a lost connection or a 5xx.
    Unknown(String),
}

/// The final result of a message.
pub enum Verdict {
    Accepted { erp_id: String },
    Rejected { reason: String },
}

/// How patient the worker is.
pub struct Policy {
    /// The limit for one request to the ERP.
    pub timeout: Duration,
    /// How long lookups must miss a record before it's sent again. Make it longer than the ERP can
    /// take to commit a request that we've stopped waiting for.
    pub settle_window: Duration,
    /// The wait after the first failure. It doubles with each further one.
    pub retry_delay: Duration,
    /// After this many failures, the operation is `unresolved` and nothing more is sent.
    pub max_failures: i32,
}

/// Any number of workers can share an outbox, in one process or in several.
pub struct Worker<E> {
    pub erp: E,
    pub policy: Policy,
    /// Applies the verdict on a reference to your own tables, in the transaction that records it.
    pub on_verdict: fn(&mut Db, &str, &Verdict) -> QueryResult<()>,
}

/// What one attempt has learnt.
enum Attempt {
    Finished(Verdict),
    /// A rejection proves nothing after an unknown outcome. The earlier send may yet commit, or be
    /// the very reason for the rejection.
    RejectedInDoubt(String),
    NotSent(String),
    Unknown(String),
    Missing,
    LookupFailed(String),
}

impl<E: Erp> Worker<E> {
    /// Makes one attempt at the next message that's due. Returns `false` if there was none.
    pub fn deliver_next(&self, db: &mut Db) -> QueryResult<bool> {
        // 1. Lease the message, for long enough to look it up, send it and record the result.
        let Some(lease) = Lease::take_next(db, 3 * self.policy.timeout)? else {
            return Ok(false);
        };

        // 2. Call the ERP. No transaction is open, so a slow ERP holds no locks.
        let attempt = self.attempt(&lease);

        // 3. Record the result. If we crash before this commits, the lease expires.
        db.transaction(|db| {
            db.configure_transaction()?;
            self.record(db, lease, attempt)
        })?;

        Ok(true)
    }

    fn attempt(&self, lease: &Lease) -> Attempt {
        let (message, timeout) = (&lease.message, self.policy.timeout);

        if message.is_in_doubt {
            match self.erp.find(&message.reference, timeout) {
                Ok(Some(erp_id)) => return Attempt::Finished(Verdict::Accepted { erp_id }),
                Err(reason) => return Attempt::LookupFailed(reason),
                Ok(None) => {}
            }

            // One lookup isn't enough, because the ERP may still be working on the earlier send.
            let has_settled = message
                .missing_since
                .is_some_and(|since| since + self.policy.settle_window <= lease.taken_at);
            if !has_settled || self.has_given_up(message) {
                return Attempt::Missing;
            }
        }

        // When the lease ends, another worker assumes that this send is over.
        if Instant::now() + timeout > lease.ends_at {
            return Attempt::NotSent("The worker ran out of time before sending.".to_owned());
        }

        match self.erp.send(&message.reference, &message.payload, timeout) {
            Ok(erp_id) => Attempt::Finished(Verdict::Accepted { erp_id }),
            Err(SendError::Rejected(reason)) if message.is_in_doubt => {
                Attempt::RejectedInDoubt(reason)
            }
            Err(SendError::Rejected(reason)) => Attempt::Finished(Verdict::Rejected { reason }),
            Err(SendError::NotSent(reason)) => Attempt::NotSent(reason),
            Err(SendError::Unknown(reason)) => Attempt::Unknown(reason),
        }
    }

    /// Records nothing if the lease is lost. Its new holder finds out the result for itself.
    fn record(&self, db: &mut Db, mut lease: Lease, attempt: Attempt) -> QueryResult<()> {
        let now = db.now()?;
        let message = &mut lease.message;

        let reason = match attempt {
            Attempt::Finished(verdict) => return self.finish(db, &lease, &verdict),
            Attempt::RejectedInDoubt(reason) => {
                message.failures = self.policy.max_failures;
                Some(reason)
            }
            Attempt::NotSent(reason) => {
                message.failures += 1;
                Some(reason)
            }
            Attempt::Unknown(reason) => {
                message.failures += 1;
                message.is_in_doubt = true;
                message.missing_since = None;
                Some(reason)
            }
            Attempt::Missing => {
                message.missing_since.get_or_insert(now);
                None
            }
            // An ERP that can't answer a lookup may be just as slow to commit.
            Attempt::LookupFailed(reason) => {
                message.failures += 1;
                message.missing_since = None;
                Some(reason)
            }
        };

        let status = if self.has_given_up(message) {
            // From now on, a person may enter the record by hand.
            message.is_in_doubt = true;
            Status::Unresolved
        } else {
            Status::Processing
        };

        let message = &lease.message;
        if lease.release(db, now + self.backoff(message))? {
            idempotency::update_status(db, &message.operation_id, status, reason.as_deref())?;
        }
        Ok(())
    }

    fn finish(&self, db: &mut Db, lease: &Lease, verdict: &Verdict) -> QueryResult<()> {
        if !lease.complete(db)? {
            return Ok(());
        }

        let (status, detail) = match verdict {
            Verdict::Accepted { erp_id } => (Status::Succeeded, format!("Delivered as {erp_id}.")),
            Verdict::Rejected { reason } => (Status::Failed, reason.clone()),
        };
        idempotency::update_status(db, &lease.message.operation_id, status, Some(&detail))?;

        (self.on_verdict)(db, &lease.message.reference, verdict)
    }

    /// Lookups go on after this, because the record may still appear.
    fn has_given_up(&self, message: &Message) -> bool {
        message.failures >= self.policy.max_failures
    }

    /// The wait before the next attempt. Half of it is random, so that the messages of an outage
    /// don't all come back together.
    fn backoff(&self, message: &Message) -> Duration {
        let doublings = message.failures.min(self.policy.max_failures) - 1;
        let longest = self.policy.retry_delay * (1 << doublings.clamp(0, 10));

        let [random, ..] = RandomState::new().hash_one(()).to_le_bytes();
        longest / 2 + longest / 2 * u32::from(random) / 255
    }
}
