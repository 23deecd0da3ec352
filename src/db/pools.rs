//! The connection pools of one process, and their upkeep.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use diesel::connection::SimpleConnection;

use super::pool::SharedSync;
use super::sqlite::{self, FileId};
use super::{Db, LOCK_WAIT, OpenError, Pool, Usage, wal, watchdog};
use crate::config::DatabaseUrl;
use crate::on_db;

/// Connections for background work on PostgreSQL. The cleaner and the metrics collector use one
/// each at most, which leaves two for the relay and the inbox.
const BACKGROUND_SIZE: u32 = 4;

/// How often the SQLite file is checked for a failed sync, and for having been replaced.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The pools of one process.
///
/// On PostgreSQL `reads` and `writes` are the same pool, and `background` is a second one, so that
/// requests and a backlog cannot starve each other. SQLite allows one writer at a time: `writes`
/// and `background` share one connection, so that writers queue in order instead of polling for
/// the file lock.
#[derive(Clone)]
#[allow(
    missing_debug_implementations,
    reason = "Diesel connections have no Debug"
)]
pub struct Pools {
    /// For requests that only read.
    pub reads: Pool,
    /// For requests that write.
    pub writes: Pool,
    /// For background work, such as the outbox relay.
    pub background: Pool,
    url: DatabaseUrl,
    /// On SQLite: the file that the path named when the pools were opened.
    file_id: Option<FileId>,
    /// On SQLite: the lock that keeps out a second serving process.
    _serving_lock: Option<Arc<sqlite::ServingLock>>,
}

impl Pools {
    /// Opens the pools of a serving process, with `size` connections for requests. `timeout`
    /// bounds the wait for a connection. A missing SQLite file is created.
    ///
    /// # Errors
    /// If the first connection fails, or another process serves the same SQLite file.
    pub fn open(url: &DatabaseUrl, size: u32, timeout: Duration) -> Result<Pools, OpenError> {
        sqlite::check_location(url)?;
        let serving_lock = match url {
            DatabaseUrl::Sqlite(path) => Some(Arc::new(sqlite::lock_for_serving(path)?)),
            DatabaseUrl::Postgres(_) => None,
        };
        let mut pools = Pools::new(Db::open_or_create(url)?, url, size, timeout, serving_lock)?;
        if matches!(url, DatabaseUrl::Postgres(_)) {
            pools.background = pools.writes.sibling(BACKGROUND_SIZE);
        }
        Ok(pools)
    }

    /// Opens pools of one connection for a process that serves no requests, such as a standalone
    /// relay. Another process may serve the same SQLite file.
    ///
    /// # Errors
    /// If the database does not exist, or the first connection fails.
    pub fn single(url: &DatabaseUrl, timeout: Duration) -> Result<Pools, OpenError> {
        Pools::new(Db::open(url)?, url, 1, timeout, None)
    }

    fn new(
        mut db: Db,
        url: &DatabaseUrl,
        size: u32,
        timeout: Duration,
        serving_lock: Option<Arc<sqlite::ServingLock>>,
    ) -> Result<Pools, OpenError> {
        let pool = Pool::new(url, size, timeout);
        let (reads, writes, file_id) = match url {
            DatabaseUrl::Postgres(_) => (pool.clone(), pool, None),
            DatabaseUrl::Sqlite(path) => {
                require_writable(&mut db, path)?;

                let (reads, writes) = if serving_lock.is_some() {
                    pool.serving(SharedSync::serving(wal::make_durable(&mut db, path)?))
                } else {
                    (pool.clone(), pool.sibling(1))
                };
                let writes = writes.reserving_space_for(sqlite::wal_path(path));
                (reads, writes, FileId::of(path).ok())
            }
        };
        Ok(Pools {
            reads,
            background: writes.clone(),
            writes,
            url: url.clone(),
            file_id,
            _serving_lock: serving_lock,
        })
    }

    /// These pools as background work should see them: on PostgreSQL, `reads` and `writes` both
    /// lead to the background pool.
    #[must_use]
    pub fn for_background(&self) -> Pools {
        match self.url {
            DatabaseUrl::Postgres(_) => Pools {
                reads: self.background.clone(),
                writes: self.background.clone(),
                ..self.clone()
            },
            DatabaseUrl::Sqlite(_) => self.clone(),
        }
    }

    /// Runs the failover watchdog on PostgreSQL, and keeps the WAL small on SQLite.
    ///
    /// Returns only if the SQLite file was deleted or replaced, for example by a volume mounted
    /// over it. The process must then exit: its connections would keep writing to a file that the
    /// next start does not find. The same goes for a failed sync or checkpoint, after which only a
    /// new start can find out what is on disk.
    pub async fn watch(&self) -> io::Error {
        let DatabaseUrl::Sqlite(path) = &self.url else {
            let mut pools = vec![&self.writes];
            if !self.background.is_same(&self.writes) {
                pools.push(&self.background);
            }
            watchdog::run(&self.url, &pools).await
        };
        let fault = async {
            loop {
                if let Some(failure) = self.writes.sync_failure() {
                    return OpenError::Sync(path.clone(), failure).to_string();
                }
                if self.file_id.is_some_and(|id| id.is_gone_from(path)) {
                    return format!(
                        "DATABASE_URL: {} is not the file that was opened at startup; restart the service",
                        path.display()
                    );
                }
                tokio::time::sleep(FILE_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            fault = fault => io::Error::other(fault),
            never = wal::keep_small(path, &self.reads, &self.writes) => never,
        }
    }

    /// The connection counts of the pools that serve requests.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let reads = self.reads.usage();
        if self.reads.is_same(&self.writes) {
            return reads;
        }
        let writes = self.writes.usage();
        Usage {
            max: reads.max + writes.max,
            open: reads.open + writes.open,
            idle: reads.idle + writes.idle,
        }
    }
}

/// SQLite silently opens a write-protected file read-only, and keeps it so even after its
/// permissions are fixed.
fn require_writable(db: &mut Db, path: &Path) -> Result<(), OpenError> {
    // Any write will do; the service does not use `user_version`.
    let write = |db: &mut Db| Ok(on_db!(db, |conn| conn.batch_execute("PRAGMA user_version = 0"))?);
    match db.trial(LOCK_WAIT, write) {
        Err(error) if error.to_string().contains("readonly") => {
            Err(OpenError::ReadOnly(path.to_owned()))
        }
        // A lock or a full disk is temporary.
        _ => Ok(()),
    }
}
