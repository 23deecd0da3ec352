//! Connections, and a thread for each. Who wants one waits in a line, as a future without a thread, and not for ever: a crowd can
//! exhaust neither the threads nor the memory.

use std::fs::File;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::runtime::{self, Runtime};
use tokio::task::JoinHandle;

use super::workers::Workers;
use super::{Db, Fault};
use crate::config::DatabaseUrl;

/// Makes and checks the connections of one database.
struct Manager(DatabaseUrl);

/// A connection, and how it did its last work.
struct Pooled {
    db: Db,
    /// When it last did its work without a fault.
    sound_at: Option<Instant>,
    /// The database failed on it. What is wrong may last as long as the connection, and a new one costs little.
    has_failed: bool,
}

/// A connection that worked within this time is used without a test. Under load that saves one round trip for every
/// request.
const SOUND_FOR: Duration = Duration::from_millis(100);

impl r2d2::ManageConnection for Manager {
    type Connection = Pooled;
    type Error = ManageError;

    fn connect(&self) -> Result<Pooled, ManageError> {
        Ok(Pooled { db: Db::connect(&self.0)?, sound_at: None, has_failed: false })
    }

    fn is_valid(&self, pooled: &mut Pooled) -> Result<(), ManageError> {
        if pooled.sound_at.is_some_and(|at| at.elapsed() < SOUND_FOR) {
            return Ok(());
        }
        if pooled.db.may_write()? { Ok(()) } else { Err(ManageError::OnlyReads) }
    }

    /// A connection that is still inside a transaction (a panic, a failed rollback) is dropped: the database undoes it.
    fn has_broken(&self, pooled: &mut Pooled) -> bool {
        pooled.has_failed || !pooled.db.is_idle()
    }
}

#[derive(Debug, thiserror::Error)]
enum ManageError {
    #[error("{0}")]
    Connect(#[from] diesel::ConnectionError),
    #[error("{0}")]
    Ping(#[from] diesel::result::Error),
    /// After a failover the old server may go on with the connections that it has.
    #[error("the server only reads on this connection, which is given up")]
    OnlyReads,
}

/// A database that is back is found again within this time. It is no limit for a request, which has its own.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);

/// A bounded number of connections to one database, each used by one piece of work at a time.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "it would print nothing that helps")]
pub struct Pool {
    connections: r2d2::Pool<Manager>,
    threads: Arc<Threads>,
    timeout: Duration,
    /// Only on Citus.
    pub(super) workers: Option<Arc<Workers>>,
}

impl Pool {
    pub(super) fn new(url: &DatabaseUrl, size: u32, timeout: Duration) -> Pool {
        Pool {
            connections: r2d2::Pool::builder()
                .max_size(size)
                .min_idle(Some(1))
                // r2d2 pauses between two tries to connect for at most half of this.
                .connection_timeout(2 * CONNECT_PAUSE)
                .build_unchecked(Manager(url.clone())),
            threads: Arc::new(Threads::new(size)),
            timeout,
            workers: None,
        }
    }

    /// One connection, for work that needs no other.
    #[must_use]
    pub fn single(url: &DatabaseUrl, timeout: Duration) -> Pool {
        Pool::new(url, 1, timeout)
    }

    /// Runs `work` with a connection of its own, in the order in which the calls came.
    ///
    /// Once begun, `work` runs to its end even when the caller goes away, unless the process ends first. Waiting costs no thread and
    /// no connection.
    ///
    /// # Errors
    /// [`Fault::Busy`] when its turn did not come within the pool's timeout, [`Fault::Unreachable`] when the database is away,
    /// [`Fault::Bug`] when `work` panicked, else what `work` says.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let deadline = Instant::now() + self.timeout;
        let connections = self.connections.clone();
        let waiting = Waiting(Arc::new(Mutex::new(Some(Box::new(work)))));
        let next = Arc::clone(&waiting.0);
        let mut done = self.threads.spawn(move || {
            // Nobody hears this: the caller has gone.
            let work = take(&next).ok_or(Fault::Busy)?;
            let mut pooled = connect(&connections, deadline)?;
            let result = work(&mut pooled.db);
            pooled.sound_at = result.is_ok().then(Instant::now);
            pooled.has_failed = matches!(result, Err(Fault::Database(_) | Fault::CommitUnknown(_)));
            result
        });
        let done = match tokio::time::timeout_at(deadline.into(), &mut done).await {
            Ok(done) => done,
            Err(_) if take(&waiting.0).is_some() => return Err(Fault::Busy),
            // It has begun.
            Err(_) => done.await,
        };
        done.unwrap_or_else(|panic| Err(Fault::Bug(format!("the work on the database panicked: {panic}"))))
    }

    /// Its connections at this moment.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let state = self.connections.state();
        Usage { max: self.connections.max_size(), open: state.connections, idle: state.idle_connections }
    }
}

/// Work in the line. A thread takes it to do it, or the caller to give it up: after its timeout, or by going away.
struct Waiting<W>(Arc<Mutex<Option<W>>>);

impl<W> Drop for Waiting<W> {
    fn drop(&mut self) {
        take(&self.0);
    }
}

fn take<W>(waiting: &Mutex<Option<W>>) -> Option<W> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// As many threads as there are connections. One that has done its work takes the next at once, in the order in which it came: nobody
/// has to be woken for that. Of the runtime only these threads are used: nothing drives its futures and timers.
struct Threads(Option<Runtime>);

impl Threads {
    fn new(count: u32) -> Threads {
        let threads =
            runtime::Builder::new_current_thread().max_blocking_threads(count as usize).thread_name("database").build();
        Threads(Some(threads.expect("a runtime without timers and sockets asks nothing of the system")))
    }

    fn spawn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        self.0.as_ref().expect("the threads go with the pool").spawn_blocking(work)
    }
}

impl Drop for Threads {
    /// Waits for nobody: the pool may go at a place where nothing may wait.
    fn drop(&mut self) {
        if let Some(threads) = self.0.take() {
            threads.shutdown_background();
        }
    }
}

/// A connection of the pool. Who has a turn gets one after the work before it, unless the database is away.
fn connect(connections: &r2d2::Pool<Manager>, deadline: Instant) -> Result<r2d2::PooledConnection<Manager>, Fault> {
    connections.get_timeout(deadline.saturating_duration_since(Instant::now())).map_err(|error| {
        let all_are_open = connections.state().connections == connections.max_size();
        if all_are_open { Fault::Busy } else { Fault::Unreachable(one_line(&error.to_string())) }
    })
}

/// How many connections there are.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The most there may be.
    pub max: u32,
    /// Those that are open.
    pub open: u32,
    /// Those of the open ones that nobody uses.
    pub idle: u32,
}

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
}

/// Why the database could not be opened for serving.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory of the SQLite file does not exist.
    #[error("DATABASE_URL: the directory {0:?} does not exist; create it, or name another path")]
    NoDirectory(std::path::PathBuf),
    /// The SQLite file does not exist.
    #[error(
        "DATABASE_URL: there is no database {0:?}; name that of the service, or make one by 'order-service migrate'"
    )]
    NoFile(std::path::PathBuf),
    /// Another process serves this SQLite file.
    #[error("DATABASE_URL: another process serves {0:?}; a SQLite file has one serving process, PostgreSQL any number")]
    AlreadyServed(std::path::PathBuf),
    /// The lock file beside the SQLite file cannot be made.
    #[error("DATABASE_URL: cannot lock {0:?}: {1}")]
    Lock(std::path::PathBuf, std::io::Error),
    /// The database did not let us in.
    #[error("DATABASE_URL: cannot connect: {0}")]
    Connect(String),
}

impl Pools {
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
        Ok(Pools { serving, ..Pools::on(&Db::open_or_make(url)?, url, size, timeout) })
    }

    /// The pools of a program that serves nobody, such as a relay alone: another process may serve the same SQLite file.
    pub fn single(url: &DatabaseUrl, timeout: Duration) -> Result<Pools, OpenError> {
        Ok(Pools::on(&Db::open(url)?, url, 1, timeout))
    }

    fn on(db: &Db, url: &DatabaseUrl, size: u32, timeout: Duration) -> Pools {
        let workers = matches!(db, Db::Citus(_)).then(|| Arc::new(Workers::new(url, size, timeout)));
        let pool = |size| Pool { workers: workers.clone(), ..Pool::new(url, size, timeout) };
        let reads = pool(size);
        let writes = if matches!(db, Db::Postgres(_)) { reads.clone() } else { pool(1) };
        Pools { reads, writes, serving: None }
    }

    /// The pool by which to tell whether the process can work. On Citus a worker that is away does not speak for all.
    #[must_use]
    pub fn vital(&self) -> &Pool {
        if self.reads.workers.is_some() { &self.reads } else { &self.writes }
    }

    /// For work that goes on beside the requests: on PostgreSQL one further connection, on SQLite the one with which they write. Two
    /// would have to poll for the lock of the file.
    #[must_use]
    pub fn beside(&self, url: &DatabaseUrl) -> Pool {
        match url {
            DatabaseUrl::Sqlite(_) => self.writes.clone(),
            DatabaseUrl::Postgres(_) => Pool::single(url, self.writes.timeout),
        }
    }

    /// The connections of both ways together.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let writes = (!Arc::ptr_eq(&self.reads.threads, &self.writes.threads)).then(|| self.writes.usage());
        let others = self.reads.workers.iter().flat_map(|workers| workers.usage()).chain(writes);
        others.fold(self.reads.usage(), |a, b| Usage {
            max: a.max + b.max,
            open: a.open + b.open,
            idle: a.idle + b.idle,
        })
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
    let file = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut name = file.into_os_string();
    name.push(".serving");
    let lock = std::path::PathBuf::from(name);
    let file = File::create(&lock).map_err(|error| OpenError::Lock(lock.clone(), error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(OpenError::AlreadyServed(path.to_owned())),
        Err(std::fs::TryLockError::Error(error)) => Err(OpenError::Lock(lock, error)),
    }
}

/// Messages of the database client have line breaks; a start that fails says one line.
pub(super) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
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

    #[actix_web::test]
    async fn what_is_given_up_in_the_line_is_never_done_and_takes_no_memory() {
        let home = tempfile::tempdir().unwrap();
        let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
        let hurried = Pool { timeout: Duration::from_secs(1), ..pool.clone() };
        pool.run(|_| Ok(())).await.expect("the connection is made");

        let (has_begun, begun) = tokio::sync::oneshot::channel();
        let (may_end, end) = std::sync::mpsc::channel();
        let first = actix_web::rt::spawn({
            let hurried = hurried.clone();
            let work = move |_: &mut Db| {
                has_begun.send(()).expect("the test waits for it");
                end.recv().expect("the test lets it end");
                Ok(())
            };
            async move { hurried.run(work).await }
        });
        begun.await.expect("the thread is free");

        let given_up = Arc::new(());
        for goes_away in [false, true] {
            let theirs = Arc::clone(&given_up);
            let waiting = hurried.run(move |_| -> Result<(), Fault> { panic!("{theirs:?} was given up") });
            let timeout = if goes_away { Duration::ZERO } else { Duration::from_mins(1) };
            let answer = tokio::time::timeout(timeout, waiting).await;
            assert!(if goes_away { answer.is_err() } else { matches!(answer, Ok(Err(Fault::Busy))) });
            assert_eq!(Arc::strong_count(&given_up), 1);
        }

        may_end.send(()).expect("the first one still works");
        first.await.expect("it does not panic").expect("what has begun is not given up");
        pool.run(|_| Ok(())).await.expect("the line goes on");
    }
}
