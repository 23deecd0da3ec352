//! The pools of a process, and the lock that lets only one process serve a SQLite file.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use diesel::connection::SimpleConnection;

use super::pool::{LOOK_AGAIN, LostAt};
use super::workers::Workers;
use super::{Db, LOCK_WAIT, Pool, Usage, copy, journal, stall};
use crate::config::DatabaseUrl;
use crate::on_db;

/// The two ways to the database. On PostgreSQL they are one pool. SQLite has one writer by nature: a pool of one for
/// writing makes rivals queue in order instead of failing with "database is locked". On Citus a write that names no tenant
/// needs every worker, and must not hold up the reads.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "it would print nothing that helps")]
pub struct Pools {
    /// For work that only reads.
    pub reads: Pool,
    /// For work that writes.
    pub writes: Pool,
    /// SQLite: the lock that keeps a second serving process away from the file, held as long as the pools live.
    #[expect(dead_code, reason = "only its end matters")]
    serving: Option<Arc<File>>,
    /// SQLite: the name of the file, and which file had that name when it was opened.
    file: Option<(PathBuf, Option<FileId>)>,
}

/// The device and the inode of a file.
type FileId = (u64, u64);

fn file_id(path: &std::path::Path) -> io::Result<FileId> {
    path.metadata().map(|file| (file.dev(), file.ino()))
}

/// Why the database could not be opened for serving.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory of the SQLite file does not exist.
    #[error("DATABASE_URL: the directory {0:?} does not exist; create it, or name another path")]
    NoDirectory(PathBuf),
    /// The SQLite file does not exist.
    #[error(
        "DATABASE_URL: there is no database {0:?}; name that of the service, or make one by 'order-service migrate'"
    )]
    NoFile(PathBuf),
    /// The SQLite file is gone, and its journal is still there.
    #[error(
        "DATABASE_URL: the database of the journal {0:?} is gone; bring it back, or remove the journal to begin anew"
    )]
    OnlyJournal(PathBuf),
    /// A restore has moved the SQLite file away, and has not put the copy into its place.
    #[error("DATABASE_URL: a restore of {0:?} was cut off; run 'order-service restore' again")]
    HalfRestored(PathBuf),
    /// Another process serves this SQLite file.
    #[error("DATABASE_URL: another process serves {0:?}; a SQLite file has one serving process, PostgreSQL any number")]
    AlreadyServed(PathBuf),
    /// The lock file beside the SQLite file cannot be made.
    #[error("DATABASE_URL: cannot lock {0:?}: {1}")]
    Lock(PathBuf, io::Error),
    /// SQLite can only read the file.
    #[error("DATABASE_URL: {0:?} can only be read; let this user write it, and its files -wal and -shm")]
    ReadOnly(PathBuf),
    /// The database did not let us in.
    #[error("DATABASE_URL: cannot connect: {0}")]
    Connect(String),
}

impl Pools {
    /// Both as [`Pool::patient`].
    #[must_use]
    pub fn patient(self) -> Pools {
        Pools { reads: self.reads.patient(), writes: self.writes.patient(), ..self }
    }

    /// Opens the pools for a serving process: `size` connections, and at most `timeout` for a turn.
    ///
    /// # Errors
    /// When the first connection cannot be made, or another process serves the same SQLite file.
    pub fn open(url: &DatabaseUrl, size: u32, timeout: Duration) -> Result<Pools, OpenError> {
        let serving = match url {
            DatabaseUrl::Sqlite(path) => {
                require_directory(url)?;
                Some(Arc::new(lock_file(path)?))
            }
            DatabaseUrl::Postgres(_) => None,
        };
        Ok(Pools { serving, ..Pools::on(Db::open_or_make(url)?, url, size, timeout)? })
    }

    /// The pools of a program that serves nobody, such as a relay alone: another process may serve the same SQLite file.
    pub fn single(url: &DatabaseUrl, timeout: Duration) -> Result<Pools, OpenError> {
        Pools::on(Db::open(url)?, url, 1, timeout)
    }

    fn on(mut db: Db, url: &DatabaseUrl, size: u32, timeout: Duration) -> Result<Pools, OpenError> {
        require_writing(&mut db, url)?;
        let lost_at = LostAt::default();
        let workers = matches!(db, Db::Citus(_)).then(|| Arc::new(Workers::new(url, size, timeout, &lost_at)));
        let pool = |size| {
            let pool = Pool::new(url, size, timeout, &lost_at);
            if workers.is_some() { pool.on_citus(workers.clone()) } else { pool }
        };
        let reads = pool(size);
        let mut writes = if matches!(db, Db::Postgres(_)) { reads.clone() } else { pool(1) };
        let file = if let DatabaseUrl::Sqlite(path) = url { Some((path.clone(), file_id(path).ok())) } else { None };
        writes.journal = file.as_ref().map(|(path, _)| journal::of(path).into());
        writes.writes_everywhere = workers.is_some();
        Ok(Pools { reads, writes, serving: None, file })
    }

    /// Keeps the journal of a SQLite file small, and looks for lost work on PostgreSQL. Ready when the file has lost its name: it was
    /// removed, or a volume was mounted over it. The open connections would go on writing to a file that the next start does not find.
    pub async fn watch(&self) -> io::Error {
        let Some((path, Some(opened))) = &self.file else { return self.watch_postgres().await };
        let lost = async {
            let mut seconds = tokio::time::interval(Duration::from_secs(1));
            while file_id(path).map_or_else(|error| error.kind() != io::ErrorKind::NotFound, |id| id == *opened) {
                seconds.tick().await;
            }
        };
        tokio::select! {
            () = lost => {}
            never = journal::keep_small(path, &self.reads, &self.writes) => never,
        }
        io::Error::other(format!(
            "DATABASE_URL: {} is not the file that was opened any more; start again",
            path.display()
        ))
    }

    async fn watch_postgres(&self) -> io::Error {
        let look = async {
            loop {
                tokio::time::sleep(LOOK_AGAIN).await;
                // A pool looks whenever it is asked, and the caller of work that hangs may have gone.
                let _ = self.usage();
            }
        };
        tokio::select! {
            never = look => never,
            never = stall::end_half_statements(&self.reads) => never,
        }
    }

    /// The pool by which to tell whether the process can work. On Citus a worker that is away does not speak for all.
    #[must_use]
    pub fn vital(&self) -> &Pool {
        if self.reads.workers.is_some() { &self.reads } else { &self.writes }
    }

    /// For work that goes on beside the requests: on PostgreSQL one further connection, on SQLite the one with which they write. Two
    /// would have to poll for the lock of the file.
    #[must_use]
    pub fn background(&self, url: &DatabaseUrl) -> Pool {
        let single = || Pool::new(url, 1, self.writes.timeout, &self.writes.lost_at);
        match url {
            DatabaseUrl::Sqlite(_) => self.writes.clone(),
            DatabaseUrl::Postgres(_) if self.writes.workers.is_some() => single().on_citus(None),
            DatabaseUrl::Postgres(_) => single(),
        }
    }

    /// As [`Pools::background`], for long reads. They must not take the last connection, which a busy tenant leaves to the others.
    #[must_use]
    pub fn background_reads(&self, url: &DatabaseUrl) -> Pool {
        if matches!(url, DatabaseUrl::Sqlite(_)) { self.reads.clone() } else { self.background(url) }
    }

    /// The connections of both ways together.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let writes = (!Arc::ptr_eq(&self.reads.current, &self.writes.current)).then(|| self.writes.usage());
        let others = self.reads.workers.iter().flat_map(|workers| workers.usage()).chain(writes);
        others.fold(self.reads.usage(), |a, b| Usage {
            max: a.max + b.max,
            open: a.open + b.open,
            idle: a.idle + b.idle,
        })
    }
}

/// SQLite opens a file for reading where it may not write. A process then keeps it so, also when the rights are mended.
fn require_writing(db: &mut Db, url: &DatabaseUrl) -> Result<(), OpenError> {
    let DatabaseUrl::Sqlite(path) = url else { return Ok(()) };
    // The program has no use for this number.
    match db.trial(LOCK_WAIT, |db| Ok(on_db!(db, conn => conn.batch_execute("PRAGMA user_version = 0"))?)) {
        Err(fault) if fault.to_string().contains("readonly") => Err(OpenError::ReadOnly(path.clone())),
        // A lock or a full disk passes by itself.
        _ => Ok(()),
    }
}

/// The directory of the default file is made here; any other has to exist, so that a typing error makes no new database.
pub(super) fn require_directory(url: &DatabaseUrl) -> Result<(), OpenError> {
    let DatabaseUrl::Sqlite(path) = url else { return Ok(()) };
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => return Ok(()),
    };
    if url.is_default() {
        // A failure shows at once below, with the path.
        let _ = std::fs::create_dir_all(directory);
    }
    if directory.is_dir() { Ok(()) } else { Err(OpenError::NoDirectory(directory.to_owned())) }
}

/// The lock is beside the file itself, whichever link it was named by.
pub(super) fn lock_file(path: &std::path::Path) -> Result<File, OpenError> {
    let lock = copy::beside(&copy::behind_links(path), ".serving");
    let file = File::create(&lock).map_err(|error| OpenError::Lock(lock.clone(), error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(OpenError::AlreadyServed(path.to_owned())),
        Err(std::fs::TryLockError::Error(error)) => Err(OpenError::Lock(lock, error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sqlite_file_is_served_once_by_whichever_name() {
        let home = tempfile::tempdir().unwrap();
        let (file, link) = (home.path().join("orders.db"), home.path().join("link.db"));
        File::create(&file).unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let served = lock_file(&file).unwrap();
        assert!(matches!(lock_file(&link), Err(OpenError::AlreadyServed(_))));
        drop(served);
        assert!(lock_file(&link).is_ok());
    }

    #[test]
    fn a_link_hides_no_journal_whose_database_is_gone() {
        let home = tempfile::tempdir().unwrap();
        let link = home.path().join("link.db");
        std::os::unix::fs::symlink("orders.db", &link).unwrap();
        File::create(home.path().join("orders.db-wal")).unwrap();
        assert!(matches!(Db::open_or_make(&DatabaseUrl::Sqlite(link)), Err(OpenError::OnlyJournal(_))));
    }

    #[test]
    fn a_restore_replaces_the_file_behind_a_link() {
        let home = tempfile::tempdir().unwrap();
        let (link, backup) = (home.path().join("link.db"), home.path().join("backup.db"));
        std::os::unix::fs::symlink("orders.db", &link).unwrap();
        let url = DatabaseUrl::Sqlite(link.clone());
        crate::db::migrate(&url).unwrap();
        copy::backup(&url, &backup).unwrap();
        let old =
            copy::Restoring::begin(&url, &backup, false).unwrap().finish(crate::db::Timestamp::default()).unwrap();
        assert_eq!(old, Some(home.path().join("orders.db.before-19700101T000000Z")));
        assert!(link.is_symlink() && link.exists());
    }
}
