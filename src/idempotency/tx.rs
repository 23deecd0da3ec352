//! The transaction as a command sees it, after its idempotency key has been claimed.

use std::time::Duration;

use crate::db::{Db, DbError, Timestamp};
use crate::idempotency::RequestContext;

/// The lock timeout for rows that commands share, such as an order or the stock of a SKU.
const ROW_LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// A shorter lock timeout could expire while a healthy transaction still holds the row.
const MIN_ROW_LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The open transaction of a command.
#[allow(
    missing_debug_implementations,
    reason = "Diesel connections do not implement Debug"
)]
pub struct Tx<'a> {
    /// The connection, inside the transaction.
    pub db: &'a mut Db,
    /// The request that claimed the key.
    pub request: &'a RequestContext,
    /// The database time of the claim, used as the timestamp for every row that the command writes.
    pub now: Timestamp,
    /// The lock timeout is at least this. It starts as the client's remaining wait for its key,
    /// which may be zero.
    pub lock_wait: Duration,
    /// `false` only after `erp set --kind none`, in which case no ERP messages are written. It's
    /// `true` for a tenant that has no ERP connection yet, whose messages wait in the outbox.
    pub has_erp: bool,
    /// Whether an earlier attempt failed on a unique constraint. Commands skip their duplicate
    /// check until then, because nearly every order is new.
    pub already_exists: bool,
}

impl Tx<'_> {
    /// Raises the lock timeout before locking a shared row. Does nothing if it's already long
    /// enough.
    pub(crate) fn extend_lock_timeout(&mut self) -> Result<(), DbError> {
        if self.lock_wait < MIN_ROW_LOCK_TIMEOUT {
            self.db.wait_for_locks(ROW_LOCK_TIMEOUT)?;
            self.lock_wait = ROW_LOCK_TIMEOUT;
        }
        Ok(())
    }
}
