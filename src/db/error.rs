//! Database errors, and their mapping to API problems.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use diesel::result::{DatabaseErrorKind, Error as DieselError};

use crate::problem::{Code, Problem};

/// The log target of internal and database errors, for `RUST_LOG`.
pub(crate) const ERROR_LOG: &str = "order_service::error";

/// The `Retry-After` of a 503 caused by the database.
const RETRY_AFTER_SECONDS: u64 = 1;

/// Why database work failed. Its transaction was rolled back, unless the variant says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum DbError {
    /// All connections stayed in use for the whole pool timeout. The work did not run.
    #[error("timed out waiting for a database connection")]
    Busy,
    /// No connection could be opened within the pool timeout. The work did not run.
    #[error("the database is unreachable: {0}")]
    Unreachable(String),
    /// SQLite's volume has only the space left that a WAL checkpoint needs. The work did not run.
    #[error("the disk is full, except for the space reserved for a WAL checkpoint")]
    DiskFull,
    /// A concurrent request held the claim of the same key for longer than the caller may wait.
    #[error("the idempotency key is held by a concurrent request")]
    ClaimHeld,
    /// The key's earlier claim is past its retention, or was deleted while it was being read.
    #[error("the earlier claim of the idempotency key is being deleted")]
    ClaimStale,
    /// The command can't run now. It was rolled back with its claim, so the key is still free.
    #[error("the command can't run now: {}", .0.detail)]
    RetryLater(Box<Problem>),
    /// The command rejected the request, and its writes were rolled back with its claim. The
    /// rejection is yet to be stored.
    #[error("the command was rejected: {}", .0.detail)]
    Rejected(Box<Problem>),
    /// A unique violation: a concurrent transaction committed the row first. A retry will find it.
    #[error("unique violation: {0}")]
    AlreadyExists(String),
    /// A failure that may pass: a lost connection, a timeout, a full disk, a read-only server.
    #[error("database error: {0}")]
    Database(#[source] DieselError),
    /// A serialization failure (SQLSTATE 40001). The whole transaction must be retried.
    #[error("serialization failure: {0}")]
    Serialization(#[source] DieselError),
    /// COMMIT failed without a clear rejection. The transaction may or may not have committed.
    #[error("the outcome of COMMIT is unknown: {0}")]
    CommitUnknown(#[source] DieselError),
    /// SQLite could not sync its write-ahead log, or copy it to the database. The work may or may
    /// not survive a restart.
    #[error("cannot sync the database to disk: {0}")]
    NotSynced(String),
    /// The database stopped responding. The work may still commit.
    #[error("the database does not respond")]
    NoResponse,
    /// A broken invariant in the code or the data, or a panic.
    #[error("{0}")]
    Bug(String),
}

impl From<DieselError> for DbError {
    fn from(error: DieselError) -> DbError {
        match error {
            DieselError::DatabaseError(DatabaseErrorKind::SerializationFailure, _) => {
                DbError::Serialization(error)
            }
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
            // A violated constraint, an undecodable row or a malformed query: a retry cannot help.
            other => DbError::Bug(other.to_string()),
        }
    }
}

impl DbError {
    /// Classifies an error at COMMIT: either the database rolled back, or the response was lost.
    pub(super) fn at_commit(error: DieselError) -> DbError {
        match DbError::from(error) {
            DbError::Database(error) => DbError::CommitUnknown(error),
            other => other,
        }
    }

    /// The work has ended, but the disk hasn't completed its sync within `limit`.
    pub(super) fn sync_overdue(limit: Duration) -> DbError {
        let message = format!("the disk hasn't completed a sync within {limit:?}");
        let error = DieselError::DatabaseError(DatabaseErrorKind::Unknown, Box::new(message));
        DbError::CommitUnknown(error)
    }

    /// Whether something went wrong, as opposed to a command that chose to roll back.
    pub(crate) fn is_failure(&self) -> bool {
        !matches!(self, DbError::RetryLater(_))
    }

    /// Whether the database's disk is full. Diesel has no error kind for this, so it matches the
    /// messages of SQLite and the English ones of PostgreSQL. SQLite reports an exceeded quota as
    /// an I/O error.
    pub(crate) fn is_disk_full(&self) -> bool {
        let (DbError::Database(error) | DbError::CommitUnknown(error)) = self else {
            return matches!(self, DbError::DiskFull);
        };
        let message = error.to_string();
        [
            "could not extend file",
            "database or disk is full",
            "disk I/O error",
        ]
        .iter()
        .any(|full| message.starts_with(full))
    }

    /// Returns the problem for the client, which reveals nothing internal. A failure is logged under
    /// the request's `trace_id`.
    #[must_use]
    pub fn problem(&self, trace_id: &str) -> Problem {
        if self.is_failure() {
            log::error!(target: ERROR_LOG, trace_id, error:% = self; "database error");
        }

        let unavailable = |detail| Problem::unavailable(detail, RETRY_AFTER_SECONDS);
        match self {
            DbError::RetryLater(problem) => Problem::clone(problem),
            DbError::Busy => {
                unavailable("Too many requests are waiting for the database. Nothing was changed.")
            }
            DbError::ClaimHeld
            | DbError::ClaimStale
            | DbError::Unreachable(_)
            | DbError::DiskFull
            | DbError::Database(_) => {
                unavailable("The database cannot be used right now. Nothing was changed.")
            }
            DbError::Serialization(_) => unavailable(
                "Concurrent requests changed the same rows. This request had no effect.",
            ),
            DbError::CommitUnknown(_) | DbError::NotSynced(_) => unavailable(
                "The database failed during commit, so the outcome is not known. Retry with the same key.",
            ),
            DbError::NoResponse => unavailable(
                "The database is not responding, so the outcome is not known. Retry with the same key.",
            ),
            DbError::AlreadyExists(_) | DbError::Rejected(_) | DbError::Bug(_) => {
                Problem::new(Code::InternalError, "An unexpected error occurred.")
            }
        }
    }
}

/// Why a database could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory of the SQLite file does not exist.
    #[error("DATABASE_URL: the directory {0:?} does not exist; create it, or use a different path")]
    NoDirectory(PathBuf),
    /// The SQLite file does not exist.
    #[error(
        "DATABASE_URL: there is no database {0:?}; check the path, or create it with 'order-service migrate'"
    )]
    NoFile(PathBuf),
    /// The SQLite file is missing, but its WAL is still there.
    #[error(
        "DATABASE_URL: the database of the journal {0:?} is gone; bring it back, or delete the journal to start over"
    )]
    OrphanedWal(PathBuf),
    /// A restore moved the SQLite file away, and was interrupted before the backup replaced it.
    #[error("DATABASE_URL: a restore of {0:?} was interrupted; run 'order-service restore' again")]
    IncompleteRestore(PathBuf),
    /// The SQLite file is missing, because it was retired after the move to PostgreSQL.
    #[error(
        "DATABASE_URL: {0:?} shows that this database has moved to PostgreSQL; set DATABASE_URL to the new database, \
         or delete that file to start over"
    )]
    Retired(PathBuf),
    /// The SQLite file is itself a mount point.
    #[error(
        "DATABASE_URL: {0:?} is a mounted file; mount its directory instead, because SQLite keeps the newest orders \
         in a second file beside it, which would be lost with the container"
    )]
    MountedFile(PathBuf),
    /// Another process serves this SQLite file.
    #[error(
        "DATABASE_URL: another process serves {0:?}; SQLite allows one serving process, PostgreSQL any number"
    )]
    AlreadyServed(PathBuf),
    /// The lock file next to the SQLite file cannot be created or locked.
    #[error("DATABASE_URL: cannot lock {0:?}: {1}")]
    Lock(PathBuf, io::Error),
    /// This process's user cannot use a SQLite file, or the directory of that file.
    #[error(
        "DATABASE_URL: this user has no permission to read and write {0:?}; make it the owner of the database's \
         directory and files, and run every command as that user"
    )]
    NoPermission(PathBuf),
    /// The SQLite file is write-protected.
    #[error(
        "DATABASE_URL: {0:?} can only be read; give this user write access to it and its -wal and -shm files"
    )]
    ReadOnly(PathBuf),
    /// What an earlier process has committed cannot be made durable.
    #[error("DATABASE_URL: cannot sync {0:?} to disk: {1}; check the disk")]
    Sync(PathBuf, String),
    /// The database, shown first, has this table of another application and none of ours.
    #[error(
        "DATABASE_URL: {0} has another application's tables, such as {1:?}, so nothing was changed; check \
         DATABASE_URL, which may come from a .env in a parent directory, or run 'order-service migrate' to add \
         the service's tables there"
    )]
    Foreign(String, String),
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
    fn an_exceeded_quota_counts_as_a_full_disk() {
        let is_full = |message: &str| {
            DbError::Database(Error::DatabaseError(
                DatabaseErrorKind::Unknown,
                Box::new(message.to_owned()),
            ))
            .is_disk_full()
        };
        let messages = [
            "disk I/O error",
            "could not extend file \"base/1/2\": Disk quota exceeded",
            "no such table: orders",
        ];
        assert_eq!(messages.map(is_full), [true, true, false]);
    }
}
