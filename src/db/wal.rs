//! Checkpoints, which copy SQLite's write-ahead log (WAL) to the database.
//!
//! SQLite discards the errors of its automatic checkpoints, so we run them ourselves. After a failed
//! sync the kernel may drop the pages that earlier checkpoints have copied. A later checkpoint
//! wouldn't copy them again, but would empty the WAL. So an I/O error ends the process, and the next
//! start copies the whole WAL.
//!
//! SQLite restarts the WAL only at a moment without readers, and under load there is none:
//! <https://sqlite.org/wal.html#avoiding_excessively_large_wal_files>. [`keep_small`] makes one.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::mem;
use std::path::Path;
use std::time::Duration;

use diesel::prelude::*;
use diesel::sqlite::{WalCheckpointMode, WalCheckpointOutcome};

use super::sqlite::{self, WAL_SIZE_LIMIT, WalFile};
use super::{Db, DbError, LOCK_WAIT, OpenError, Pool};
use crate::config::DatabaseUrl;

/// The WAL's length, in pages of 4 KiB, at which a writer copies it to the database. An order writes
/// about 25 pages, so SQLite's default of 1,000 would sync the database for every fortieth.
const CHECKPOINT_PAGES: i64 = 4_000;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long a checkpoint waits for this process's running reads. Requests queue meanwhile.
const READ_WAIT: Duration = Duration::from_secs(2);

/// How long it then waits for other programs that use the file.
const BUSY_TIMEOUT: Duration = Duration::from_millis(500);

/// The pause after a failed checkpoint, so that a long reader does not stall requests constantly.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Why the WAL wasn't truncated.
#[derive(Debug, thiserror::Error)]
pub enum TruncateError {
    /// Something is in the way, such as a reader or a full disk. It's safe to try again.
    #[error("{0}")]
    Blocked(String),
    /// The disk has reported an I/O error. Another attempt could lose data.
    #[error("cannot sync the database to disk: {0}; check the disk")]
    NotSynced(String),
}

impl TruncateError {
    fn blocked(reason: impl Display) -> TruncateError {
        TruncateError::Blocked(reason.to_string())
    }
}

impl Db {
    /// Runs a checkpoint if SQLite's WAL is long, without waiting for other connections. Call it
    /// after a commit.
    ///
    /// # Errors
    /// Only [`DbError::NotSynced`], after which the process must exit.
    pub(super) fn checkpoint_if_long(&mut self) -> Result<(), DbError> {
        let Db::Sqlite(conn) = self else {
            return Ok(());
        };

        let result = checkpoint(conn, WalCheckpointMode::Noop).and_then(|wal| {
            if wal.log_frames >= Some(CHECKPOINT_PAGES) {
                checkpoint(conn, WalCheckpointMode::Passive)?;
            }
            Ok(())
        });
        match result {
            Ok(()) | Err(DbError::NotSynced(_)) => result,
            // The commit is safe in the WAL, and the next one tries again.
            Err(error) => {
                log::warn!(error:%; "cannot copy the SQLite WAL to the database");
                Ok(())
            }
        }
    }
}

/// Runs a checkpoint. An I/O error becomes [`DbError::NotSynced`], and leaves `conn` unusable.
fn checkpoint(
    conn: &mut SqliteConnection,
    mode: WalCheckpointMode,
) -> Result<WalCheckpointOutcome, DbError> {
    match conn.wal_checkpoint(None, mode) {
        // Diesel has no error kind for this.
        Err(error) if error.to_string().starts_with("disk I/O error") && !has_hit_quota() => {
            // The last connection to close would run another checkpoint, and delete the WAL. This
            // one therefore stays open until the process exits.
            let empty = SqliteConnection::establish(":memory:").expect("it needs no file");
            mem::forget(mem::replace(conn, empty));

            Err(DbError::NotSynced(error.to_string()))
        }
        result => Ok(result?),
    }
}

/// Whether this thread's last system call was refused for a quota or a limit on the size of files.
/// SQLite reports that as an I/O error, but it's a full disk: the pages are still in the WAL, and the
/// next checkpoint writes them again.
fn has_hit_quota() -> bool {
    matches!(
        io::Error::last_os_error().kind(),
        ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge
    )
}

/// Truncates the WAL of `file` whenever it is too large or the disk is full. Other checkpoints
/// only follow a commit, and on a full disk there is none.
pub(super) async fn keep_small(file: &Path, reads: &Pool, writes: &Pool) -> ! {
    let wal = sqlite::wal_path(file);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let size = wal.metadata().map_or(0, |wal| wal.len());
        let is_due = size > WAL_SIZE_LIMIT || (size > 0 && writes.met_full_disk(RETRY_AFTER));
        if is_due && let Err(error) = pause_and_truncate(file, reads, writes).await {
            log::warn!(bytes = size, error:% = error; "cannot truncate the SQLite WAL");
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
}

async fn pause_and_truncate(file: &Path, reads: &Pool, writes: &Pool) -> Result<(), TruncateError> {
    // The writer's queue may be long, but waiting in it holds nobody up.
    let paused = writes.pause(Duration::from_mins(1)).await;
    let _writes = paused.ok_or_else(|| TruncateError::blocked("a write is still running"))?;

    let paused = reads.pause(READ_WAIT).await;
    let _reads = paused.ok_or_else(|| TruncateError::blocked("a slow read is still running"))?;

    if let Some(failure) = writes.sync_failure() {
        return Err(TruncateError::NotSynced(failure));
    }

    let url = DatabaseUrl::Sqlite(file.to_owned());
    let result = tokio::task::spawn_blocking(move || truncate(&url))
        .await
        .map_err(TruncateError::blocked)?;

    if let Err(TruncateError::NotSynced(failure)) = &result {
        writes.fail_sync(failure);
    }
    result
}

/// Copies the WAL to the database and truncates it. Other writers wait meanwhile.
///
/// # Errors
/// If another connection is still reading after half a second, or the disk fails.
pub fn truncate(url: &DatabaseUrl) -> Result<(), TruncateError> {
    let Db::Sqlite(mut conn) = Db::open(url).map_err(TruncateError::blocked)? else {
        return Err(TruncateError::blocked("not a SQLite database"));
    };
    conn.set_busy_timeout(BUSY_TIMEOUT);

    match checkpoint(&mut conn, WalCheckpointMode::Truncate) {
        Ok(wal) if wal.busy => Err(TruncateError::blocked(
            "another program is using it, such as a backup or an open sqlite3",
        )),
        Ok(_) => Ok(()),
        Err(DbError::NotSynced(failure)) => Err(TruncateError::NotSynced(failure)),
        Err(error) => Err(TruncateError::blocked(error)),
    }
}

/// Puts on disk what the previous serving process has committed, before any of it is replayed.
///
/// If that process was killed, a sync is enough. If its sync has failed, the kernel may keep the
/// pages without ever writing them, so a checkpoint copies them to the database. Where it can't,
/// they are written again in place.
pub(super) fn make_durable(db: &mut Db, file: &Path) -> Result<WalFile, OpenError> {
    let failed = |error: String| OpenError::Sync(file.to_owned(), error);
    let mut wal = WalFile::of(file);
    wal.sync().map_err(|error| failed(error.to_string()))?;

    let Db::Sqlite(conn) = db else {
        return Ok(wal);
    };

    // A long backup or a full disk must not keep the service from starting.
    let obstacle = match checkpoint(conn, WalCheckpointMode::Truncate) {
        Ok(outcome) if outcome.busy => "another program is using the database".to_owned(),
        Ok(_) => return Ok(wal),
        Err(DbError::NotSynced(failure)) => return Err(failed(failure)),
        Err(error) if error.is_disk_full() => error.to_string(),
        Err(error) => return Err(failed(error.to_string())),
    };
    log::warn!(reason = obstacle.as_str(); "cannot truncate the SQLite WAL");

    match db.trial(LOCK_WAIT, |_| Ok(wal.rewrite())) {
        Ok(rewritten) => rewritten
            .and_then(|()| wal.sync())
            .map_err(|error| failed(error.to_string()))?,
        Err(error) => log::warn!(error:%; "the SQLite WAL is synced, but cannot be rewritten"),
    }
    Ok(wal)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use diesel::connection::SimpleConnection;
    use tempfile::TempDir;

    use super::*;
    use crate::db::Pools;
    use crate::on_db;

    /// A database with the table `large`, and a connection that stands for another process.
    fn database() -> (TempDir, DatabaseUrl, SqliteConnection) {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("orders.db");
        let mut other = sqlite::connect(&file).unwrap();
        other.batch_execute("CREATE TABLE large (bytes)").unwrap();
        (directory, DatabaseUrl::Sqlite(file), other)
    }

    fn write_pages(db: &mut Db, pages: i64) -> Result<(), DbError> {
        let insert = format!("INSERT INTO large VALUES (zeroblob({pages} * 4096))");
        Ok(on_db!(db, |conn| conn.batch_execute(&insert))?)
    }

    fn copied_pages(conn: &mut SqliteConnection) -> i64 {
        let wal = checkpoint(conn, WalCheckpointMode::Noop).unwrap();
        wal.checkpointed_frames.unwrap()
    }

    #[tokio::test]
    async fn every_process_copies_the_wal_once_it_is_long() {
        let timeout = Duration::from_mins(1);

        for is_serving in [true, false] {
            let (_directory, url, mut other) = database();
            let pools = if is_serving {
                Pools::open(&url, 1, timeout).unwrap()
            } else {
                Pools::single(&url, timeout).unwrap()
            };
            let write = |pages| pools.writes.run(move |db| write_pages(db, pages));

            write(CHECKPOINT_PAGES - 100).await.unwrap();
            assert_eq!(copied_pages(&mut other), 0);

            write(100).await.unwrap();
            assert!(copied_pages(&mut other) >= CHECKPOINT_PAGES);
        }
    }

    #[test]
    fn a_long_command_copies_the_wal_between_its_batches() {
        let (_directory, url, mut other) = database();
        let mut db = Db::open(&url).unwrap();

        db.for_each_in_batches([CHECKPOINT_PAGES], write_pages)
            .unwrap();

        assert!(copied_pages(&mut other) >= CHECKPOINT_PAGES);
    }

    #[tokio::test]
    async fn a_wal_that_a_reader_has_made_large_is_truncated_without_a_commit() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("orders.db");
        let link = directory.path().join("link.db");
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let [mut writer, mut reader] = [(); 2].map(|()| sqlite::connect(&file).unwrap());
        let wal_size = || sqlite::wal_path(&file).metadata().unwrap().len();
        writer.batch_execute("CREATE TABLE large (bytes)").unwrap();
        reader
            .batch_execute("BEGIN; SELECT count(*) FROM large")
            .unwrap();
        writer
            .batch_execute(&format!(
                "INSERT INTO large VALUES (zeroblob({WAL_SIZE_LIMIT}))"
            ))
            .unwrap();
        let reads = Pool::single(&DatabaseUrl::Sqlite(link.clone()), Duration::from_mins(1));
        let write_pool = reads.sibling(1);

        let blocked = pause_and_truncate(&link, &reads, &write_pool).await;
        assert_matches!(blocked, Err(TruncateError::Blocked(_)));
        assert!(wal_size() > WAL_SIZE_LIMIT);

        reader.batch_execute("COMMIT").unwrap();
        let truncated = async {
            while wal_size() > 0 {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            never = keep_small(&link, &reads, &write_pool) => never,
            result = tokio::time::timeout(Duration::from_mins(1), truncated) => result.unwrap(),
        }
    }
}
