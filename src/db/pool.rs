//! The connection pool, with one thread per connection. Callers queue as futures with a timeout, so overload exhausts neither threads nor
//! memory.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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

/// PostgreSQL ends each statement after 90 s. Work that takes this long waits for a server, or a proxy, that hangs.
const HUNG_AFTER: Duration = Duration::from_mins(2);

/// A bounded number of connections to one database, each used by one piece of work at a time.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "it would print nothing that helps")]
pub struct Pool {
    pub(super) current: Arc<Mutex<Arc<Generation>>>,
    url: DatabaseUrl,
    pub(super) timeout: Duration,
    hung_after: Duration,
    /// Only on Citus.
    pub(super) workers: Option<Arc<Workers>>,
}

/// The connections of a pool, and their threads. Nothing can wake a thread that waits for a server that hangs. So the pool leaves such
/// a generation behind, and makes a new one.
pub(super) struct Generation {
    connections: r2d2::Pool<Manager>,
    threads: Threads,
}

impl Generation {
    fn new(url: &DatabaseUrl, size: u32) -> Arc<Generation> {
        let connections = r2d2::Pool::builder()
            .max_size(size)
            .min_idle(Some(1))
            // r2d2 pauses between two tries to connect for at most half of this.
            .connection_timeout(2 * CONNECT_PAUSE)
            .build_unchecked(Manager(url.clone()));
        Arc::new(Generation { connections, threads: Threads::new(size) })
    }
}

impl Pool {
    pub(super) fn new(url: &DatabaseUrl, size: u32, timeout: Duration) -> Pool {
        let current = Arc::new(Mutex::new(Generation::new(url, size)));
        let hung_after = if matches!(url, DatabaseUrl::Postgres(_)) { HUNG_AFTER } else { Duration::MAX };
        Pool { current, url: url.clone(), timeout, hung_after, workers: None }
    }

    /// The same pool, with the workers of Citus if there are any. New connections would hang on a frozen worker as the old ones do.
    pub(super) fn with(self, workers: Option<Arc<Workers>>) -> Pool {
        let hung_after = if workers.is_some() { Duration::MAX } else { self.hung_after };
        Pool { hung_after, workers, ..self }
    }

    fn generation(&self) -> MutexGuard<'_, Arc<Generation>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces a generation that hangs, unless another caller has done so.
    fn give_up(&self, hung: &Arc<Generation>) -> Fault {
        let mut current = self.generation();
        if Arc::ptr_eq(&current, hung) {
            log::warn!("the database has not answered for {:?}; the pool makes new connections", self.hung_after);
            *current = Generation::new(&self.url, hung.connections.max_size());
        }
        Fault::Unanswered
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
        let generation = Arc::clone(&self.generation());
        let connections = generation.connections.clone();
        let waiting = Waiting(Arc::new(Mutex::new(Some(Box::new(work)))));
        let next = Arc::clone(&waiting.0);
        let mut done = generation.threads.spawn(move || {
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
            Err(_) => tokio::time::timeout(self.hung_after, done).await.map_err(|_| self.give_up(&generation))?,
        };
        done.unwrap_or_else(|panic| Err(Fault::Bug(format!("the work on the database panicked: {panic}"))))
    }

    /// Its connections at this moment.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let connections = self.generation().connections.clone();
        let state = connections.state();
        Usage { max: connections.max_size(), open: state.connections, idle: state.idle_connections }
    }
}

/// Queued work. A thread takes and runs it; the caller removes it on timeout or cancellation.
struct Waiting<W>(Arc<Mutex<Option<W>>>);

impl<W> Drop for Waiting<W> {
    fn drop(&mut self) {
        take(&self.0);
    }
}

fn take<W>(waiting: &Mutex<Option<W>>) -> Option<W> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// One thread per connection. A free thread takes the oldest queued work without a wake-up. Only the runtime's blocking threads are used:
/// nothing drives its futures and timers.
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
    /// Does not block: the pool may be dropped in async code.
    fn drop(&mut self) {
        if let Some(threads) = self.0.take() {
            threads.shutdown_background();
        }
    }
}

/// Checks out a connection. Each thread finds a free one, unless the database is unreachable.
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

/// Messages of the database client have line breaks; a start that fails says one line.
pub(super) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix_web::test]
    async fn a_pool_whose_connections_hang_makes_new_ones() {
        let home = tempfile::tempdir().unwrap();
        let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_secs(20));
        pool.run(|_| Ok(())).await.expect("the connection is made");
        let hurried = Pool { timeout: Duration::from_secs(2), hung_after: Duration::ZERO, ..pool.clone() };
        let (_never, answer) = std::sync::mpsc::channel::<()>();
        let hung = hurried.run(move |_| Ok(answer.recv())).await;
        assert!(matches!(hung, Err(Fault::Unanswered)), "{hung:?}");
        pool.run(Db::now).await.expect("the one old connection still hangs, and a new one answers");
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
