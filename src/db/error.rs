//! Why work on the database fails, and what a client is told of it.

use std::io;
use std::path::PathBuf;

use diesel::result::{DatabaseErrorKind, Error as DieselError};

use crate::problem::{Code, Problem};

/// The target of the log of faults, for `RUST_LOG`.
pub const FAULT_LOG: &str = "order_service::fault";

/// Seconds after which a database that was away or busy is worth another try.
const RETRY_AFTER_SECONDS: u64 = 1;

/// Why a piece of work on the database did not come to an end. Its transaction is rolled back, unless the variant says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum DbError {
    /// No turn or no connection came within the pool's timeout. Nothing was sent to the database.
    #[error("no turn to use the database came in time")]
    Busy,
    /// No connection could be made within the pool's timeout. Nothing was sent to the database.
    #[error("the database cannot be reached: {0}")]
    Unreachable(String),
    /// SQLite's volume has no more room than its journal needs to be emptied. Nothing was sent to the database.
    #[error("the disk is full, but for the room that it takes to empty the journal (-wal)")]
    NoRoom,
    /// A rival held the claim of the same key for longer than the caller may wait.
    #[error("the key is at work elsewhere")]
    ClaimHeld,
    /// The key's earlier claim is past its retention, or was deleted while it was being read.
    #[error("the earlier claim of the idempotency key is being deleted")]
    ClaimStale,
    /// A row that was to be inserted exists already: a rival has committed it. Who tries again finds it.
    #[error("a row exists already: {0}")]
    AlreadyExists(String),
    /// The database refused or failed: away, locked, full, read-only, out of time.
    #[error("the database failed: {0}")]
    Database(#[source] DieselError),
    /// The database asked for the whole transaction to be run again (SQLSTATE 40001).
    #[error("the transaction met a rival and has to run again: {0}")]
    Serialization(#[source] DieselError),
    /// The connection was lost at COMMIT: the transaction is whole or absent, and nobody here knows which.
    #[error("the outcome of COMMIT is not known: {0}")]
    CommitUnknown(#[source] DieselError),
    /// The database, or a worker of Citus, did not answer in time. The work may still come to its end.
    #[error("a server of the database does not answer")]
    Unanswered,
    /// The program or the data contradicts itself, or the work panicked.
    #[error("{0}")]
    Bug(String),
}

impl From<DieselError> for DbError {
    fn from(error: DieselError) -> DbError {
        match error {
            DieselError::DatabaseError(DatabaseErrorKind::SerializationFailure, _) => DbError::Serialization(error),
            DieselError::DatabaseError(DatabaseErrorKind::UniqueViolation, _) => {
                DbError::AlreadyExists(error.to_string())
            }
            DieselError::DatabaseError(
                DatabaseErrorKind::ClosedConnection
                | DatabaseErrorKind::UnableToSendCommand
                | DatabaseErrorKind::ReadOnlyTransaction
                | DatabaseErrorKind::Unknown,
                _,
            )
            | DieselError::BrokenTransactionManager
            | DieselError::RollbackErrorOnCommit { .. } => DbError::Database(error),
            // A constraint that the code should have looked after, a row that does not fit its type, a query that was
            // not built: none of these passes by waiting.
            other => DbError::Bug(other.to_string()),
        }
    }
}

impl DbError {
    /// The fault in an error at COMMIT: either the database said no and rolled back, or the answer was lost.
    pub(super) fn at_commit(error: DieselError) -> DbError {
        match DbError::from(error) {
            DbError::Database(error) => DbError::CommitUnknown(error),
            other => other,
        }
    }

    /// Whether the disk of the database is full. Diesel has no kind for that, so this reads the words: those of SQLite, and the English ones
    /// of PostgreSQL. To SQLite, a spent quota is an I/O error.
    pub(crate) fn is_disk_full(&self) -> bool {
        let (DbError::Database(error) | DbError::CommitUnknown(error)) = self else {
            return matches!(self, DbError::NoRoom);
        };
        let words = error.to_string();
        ["could not extend file", "database or disk is full", "disk I/O error"]
            .iter()
            .any(|full| words.starts_with(full))
    }

    /// What a client is told of it, which shows nothing internal. The fault itself is logged here, once, with the trace of the
    /// request that met it.
    #[must_use]
    pub fn problem(&self, trace_id: &str) -> Problem {
        log::error!(target: FAULT_LOG, trace_id, error:% = self; "database error");
        let unavailable = |detail| Problem::unavailable(detail, RETRY_AFTER_SECONDS);
        match self {
            DbError::Busy => unavailable("Too many requests wait for the database. Nothing happened."),
            DbError::ClaimHeld
            | DbError::ClaimStale
            | DbError::Unreachable(_)
            | DbError::NoRoom
            | DbError::Database(_) => unavailable("The database cannot be used right now. Nothing happened."),
            DbError::Serialization(_) => unavailable("Too many rivals changed the same rows. Nothing happened."),
            DbError::CommitUnknown(_) => {
                unavailable("The database failed while it committed: the outcome is not known. The same key finds out.")
            }
            DbError::Unanswered => {
                unavailable("The database does not answer: the outcome is not known. The same key finds out.")
            }
            DbError::AlreadyExists(_) | DbError::Bug(_) => {
                Problem::new(Code::InternalError, "The service failed in a way that it did not expect.")
            }
        }
    }
}

/// Why a database could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory of the SQLite file does not exist.
    #[error("DATABASE_URL: the directory {0:?} does not exist; create it, or name another path")]
    NoDirectory(PathBuf),
    /// The SQLite file does not exist.
    #[error("DATABASE_URL: there is no database {0:?}; check the path, or create it with 'order-service migrate'")]
    NoFile(PathBuf),
    /// The SQLite file is missing, but its WAL is still there.
    #[error(
        "DATABASE_URL: the database of the journal {0:?} is gone; bring it back, or delete the journal to start over"
    )]
    OrphanedWal(PathBuf),
    /// A restore moved the SQLite file away, and was interrupted before the backup replaced it.
    #[error("DATABASE_URL: a restore of {0:?} was interrupted; run 'order-service restore' again")]
    IncompleteRestore(PathBuf),
    /// Another process serves this SQLite file.
    #[error("DATABASE_URL: another process serves {0:?}; SQLite allows one serving process, PostgreSQL any number")]
    AlreadyServed(PathBuf),
    /// The lock file next to the SQLite file cannot be created or locked.
    #[error("DATABASE_URL: cannot lock {0:?}: {1}")]
    Lock(PathBuf, io::Error),
    /// The SQLite file is write-protected.
    #[error("DATABASE_URL: {0:?} can only be read; give this user write access to it and its -wal and -shm files")]
    ReadOnly(PathBuf),
    /// Connecting failed.
    #[error("DATABASE_URL: cannot connect: {0}")]
    Connect(String),
}

/// Joins the lines of a libpq message, so that it fits in one log line.
pub(super) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use diesel::result::{DatabaseErrorKind, Error};

    use super::DbError;

    #[test]
    fn a_spent_quota_is_a_full_disk() {
        let is_full = |words: &str| {
            DbError::Database(Error::DatabaseError(DatabaseErrorKind::Unknown, Box::new(words.to_owned())))
                .is_disk_full()
        };
        let said =
            ["disk I/O error", "could not extend file \"base/1/2\": Disk quota exceeded", "no such table: orders"];
        assert_eq!(said.map(is_full), [true, true, false]);
    }
}
