//! What makes a command safe to send twice: its key, its fingerprint, the claim that one try wins, and the recorded answer
//! that every other try gets.
//!
//! Nothing here knows what a command does, or that its client speaks HTTP.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::db::{self, Db, DbError};

pub mod claim;
pub mod difference;
pub mod fingerprint;
pub mod gate;
pub mod key;
pub mod operation;
pub mod response;

use fingerprint::{Fingerprint, Intent};
use key::IdempotencyKey;

/// One try of a client to have a command carried out.
#[derive(Debug)]
pub struct RequestContext {
    /// The tenant of the caller.
    pub tenant_id: String,
    /// The application that asks, whichever of its API keys it used.
    pub client_id: String,
    /// The hash of the caller's API key.
    pub key_hash: String,
    /// The name of the command: `orders.create`.
    pub command: &'static str,
    /// The client's name for its intent.
    pub key: IdempotencyKey,
    /// The id of the operation, derived from tenant, client, command and idempotency key.
    pub operation_id: String,
    /// What is asked for, ready to be compared with what the key stands for.
    pub intent: Intent,
    /// The fingerprint of the intent, made before the transaction begins.
    pub fingerprint: Fingerprint,
    /// The keyed digests of the body's members, for a later conflict; made before the transaction begins.
    pub member_digests: String,
    /// W3C trace id of the request.
    pub trace_id: String,
    /// Until when the database may let the call wait for a rival of its key.
    pub deadline: Instant,
    /// The permit of the gate, kept until the transaction is over.
    pub permit: gate::Permit,
    /// How long answers and keys are remembered.
    pub retention: Retention,
    /// The bytes of its messages, and those of [`Tx::count`], for the client's quota.
    pub written: AtomicUsize,
}

impl RequestContext {
    /// How long the call may still wait for a rival.
    pub(crate) fn timeout(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The two windows of a key. Both count from the moment its operation became final.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// How long the recorded answer is replayed.
    pub replay_window: Duration,
    /// How long a spent key is remembered; at least the replay window.
    pub key_memory: Duration,
}

/// The open transaction of a command whose claim was won.
#[allow(missing_debug_implementations, reason = "connections of Diesel have no Debug")]
pub struct Tx<'a> {
    /// The connection, inside the transaction.
    pub db: &'a mut Db,
    /// The call that won the claim.
    pub call: &'a RequestContext,
    /// The database's clock at the claim: the one time of everything that the command writes.
    pub now: db::Timestamp,
    /// How long a statement waits for a lock: at first as long as the call may wait for its key, which may be no time at all.
    pub lock_wait: Duration,
    /// `false` only after `erp set --kind none`: then no message is written. Without a connection it is `true`, and messages wait.
    pub has_erp: bool,
    /// Whether an earlier try failed with [`DbError::AlreadyExists`].
    pub already_exists: bool,
}

/// How long a command waits for a row that it shares with others, such as an order or the stock of a SKU. Unlike the wait for a key
/// it is not the client's to choose: a rival holds such a row for milliseconds.
const ROW_WAIT: Duration = Duration::from_secs(5);

/// A shorter lock timeout could end while a healthy transaction still holds the row.
const ROW_WAIT_AT_LEAST: Duration = Duration::from_secs(1);

impl Tx<'_> {
    /// Counts bytes against the client's quota. That is needed where a command writes far more than its body.
    pub fn count(&self, bytes: usize) {
        self.call.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Raises the lock timeout for rows that commands share. Sends no statement if the timeout is long enough already.
    pub fn extend_lock_timeout(&mut self) -> Result<(), DbError> {
        if self.lock_wait < ROW_WAIT_AT_LEAST {
            self.db.wait_for_locks(ROW_WAIT)?;
            self.lock_wait = ROW_WAIT;
        }
        Ok(())
    }
}
