//! Keeps SQLite's journal, the write-ahead log, from filling the disk. SQLite begins it anew only at a moment without a reader, and under
//! load there is none ("checkpoint starvation", <https://sqlite.org/wal.html#avoiding_excessively_large_wal_files>).

use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::sql_types::BigInt;

use super::{Db, DbError, Lane, Pool, copy};

/// The `journal_size_limit` of a connection. A journal is larger only as long as it cannot begin anew.
const LARGE: u64 = 64 * 1024 * 1024;

/// How often its size is looked at.
const TICK: Duration = Duration::from_millis(500);

/// The longest that all wait for a read. For a slower one only its tenant waits.
const SLOW: Duration = Duration::from_millis(500);

/// What `PRAGMA wal_checkpoint` answers.
#[derive(QueryableByName)]
struct Checkpoint {
    /// 1 where a reader has kept it from its end.
    #[diesel(sql_type = BigInt)]
    busy: i64,
    /// The pages of the journal that are in the database by now.
    #[diesel(sql_type = BigInt)]
    checkpointed: i64,
}

/// Where the journal of a SQLite file is.
pub(super) fn of(file: &Path) -> PathBuf {
    copy::beside(&copy::behind_links(file), "-wal")
}

/// Refuses a write when the volume has less room than the journal has bytes. The database may grow by that much when it takes the journal
/// in, so a journal that had filled the disk could never be emptied. The write itself needs room, too.
pub(super) fn require_room(journal: &Path) -> Result<(), DbError> {
    let (Ok(file), Ok(volume)) = (journal.metadata(), rustix::fs::statvfs(journal)) else { return Ok(()) };
    let needed = file.len() + file.len().min(LARGE / 8);
    // Some file systems do not tell their size.
    let is_full = volume.f_blocks > 0 && volume.f_bavail.saturating_mul(volume.f_frsize) < needed;
    if is_full { Err(DbError::NoRoom) } else { Ok(()) }
}

/// Empties the journal of `file` whenever it is large, or the disk is full: SQLite itself tries that only after a commit.
pub(super) async fn keep_small(file: &Path, reads: &Pool, writes: &Pool) -> ! {
    let (journal, mut writes) = (of(file), writes.clone());
    // The room is kept for this work.
    writes.journal = None;
    let mut held_at = None;
    loop {
        tokio::time::sleep(TICK).await;
        if journal.metadata().is_ok_and(|journal| journal.len() > LARGE) || writes.met_full_disk(2 * TICK) {
            if reads.hold_slow(SLOW) {
                continue;
            }
            // A new lane each time: neither the relay nor the next checkpoint has to make up for this wait.
            let (lane, pause) = (uuid::Uuid::new_v4().to_string(), Arc::clone(&reads.pause));
            let emptied = writes.run_here(Lane::Background, &lane, move |db| empty(db, &pause, held_at)).await;
            // Where the database fails, the requests say so.
            held_at = emptied.unwrap_or(held_at);
        }
        reads.release();
    }
}

/// Holds up writes and new reads until the present reads have ended, for [`SLOW`] at most. Returns the page at which a reader has held
/// it longer. `held_at` is that of the last time: one reader is waited for once.
fn empty(db: &mut Db, reads: &RwLock<()>, held_at: Option<i64>) -> Result<Option<i64>, DbError> {
    let Db::Sqlite(conn) = db else { return Ok(None) };
    let checkpoint = |conn: &mut SqliteConnection, mode: &str| {
        diesel::sql_query(format!("PRAGMA wal_checkpoint({mode})")).get_result::<Checkpoint>(conn)
    };
    let waits = held_at != Some(checkpoint(conn, "PASSIVE")?.checkpointed);
    // Readers share a few marks in the journal, and short ones that overlap never give theirs back.
    let _paused = waits.then(|| reads.write());
    conn.batch_execute(&format!("PRAGMA busy_timeout = {}", if waits { SLOW.as_millis() } else { 0 }))?;
    let done = checkpoint(conn, "TRUNCATE");
    conn.batch_execute("PRAGMA busy_timeout = 5000")?;
    let Checkpoint { busy, checkpointed } = done?;
    if busy != 0 && waits {
        log::warn!("a long read, such as a backup or an open sqlite3, makes the journal (-wal) grow until it ends");
    }
    Ok((busy != 0).then_some(checkpointed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::DatabaseUrl;

    fn execute(db: &mut Db, sql: &str) {
        crate::on_db!(db, conn => conn.batch_execute(sql)).unwrap();
    }

    #[actix_web::test]
    async fn no_write_takes_the_room_that_the_journal_needs() {
        let home = tempfile::tempdir().unwrap();
        let url = DatabaseUrl::Sqlite(home.path().join("orders.db"));
        let mut writes = crate::db::Pools::open(&url, 1, Duration::from_mins(1)).unwrap().writes;
        assert_eq!(writes.journal.as_deref(), Some(&*home.path().join("orders.db-wal")));
        let of_a_relay = crate::db::Pools::single(&url, Duration::ZERO).unwrap().writes;
        assert_eq!(of_a_relay.journal, writes.journal);
        // A sparse file stands for a journal that is as large as the volume.
        let (large, volume) = (home.path().join("large"), rustix::fs::statvfs(home.path()).unwrap());
        let file = std::fs::File::create(&large).unwrap();
        file.set_len(volume.f_blocks * volume.f_frsize).unwrap();
        writes.journal = Some(large.into());
        assert!(matches!(writes.run(Db::now).await, Err(DbError::NoRoom)) && writes.met_full_disk(Duration::MAX));
        file.set_len(0).unwrap();
        writes.run(Db::now).await.expect("it was emptied");
    }

    #[test]
    fn a_reader_of_the_whole_journal_holds_it_only_until_its_end() {
        let home = tempfile::tempdir().unwrap();
        let url = DatabaseUrl::Sqlite(home.path().join("orders.db"));
        let [mut writer, mut reader] = [(); 2].map(|()| Db::open_or_make(&url).unwrap());
        execute(&mut writer, "CREATE TABLE small (bytes)");
        execute(&mut reader, "BEGIN; SELECT count(*) FROM small");
        let held_at = empty(&mut writer, &RwLock::default(), None).unwrap();
        execute(&mut reader, "COMMIT");
        assert!(held_at.is_some() && empty(&mut writer, &RwLock::default(), held_at).unwrap().is_none());
    }

    #[actix_web::test]
    async fn a_journal_that_a_reader_has_made_large_is_emptied_without_a_commit() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("orders.db");
        let (url, journal) = (DatabaseUrl::Sqlite(file.clone()), copy::beside(&file, "-wal"));
        let [mut writer, mut reader] = [(); 2].map(|()| Db::open_or_make(&url).unwrap());
        execute(&mut writer, "CREATE TABLE large (bytes)");
        execute(&mut reader, "BEGIN; SELECT count(*) FROM large");
        execute(&mut writer, &format!("INSERT INTO large VALUES (zeroblob({LARGE}))"));
        let held_at = empty(&mut writer, &RwLock::default(), None).unwrap();
        assert!(held_at.is_some() && journal.metadata().unwrap().len() > LARGE);
        assert_eq!(empty(&mut writer, &RwLock::default(), held_at).unwrap(), held_at);

        execute(&mut reader, "COMMIT");
        let emptied = async {
            while journal.metadata().unwrap().len() > 0 {
                tokio::time::sleep(TICK).await;
            }
        };
        let (pool, link) = (Pool::single(&url, Duration::from_mins(1)), home.path().join("link.db"));
        std::os::unix::fs::symlink(&file, &link).unwrap();
        tokio::select! {
            never = keep_small(&link, &pool, &pool) => never,
            emptied = tokio::time::timeout(Duration::from_mins(1), emptied) => emptied.expect("it is emptied"),
        }
    }
}
