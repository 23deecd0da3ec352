//! The connection pool: r2d2 behind a queue.
//!
//! Diesel blocks, so work runs on as many threads as there are connections. A queued request holds
//! neither a thread nor a connection.

use std::any::Any;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, mpsc};
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, join_all};
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, sleep_until, timeout};

use super::{Db, DbError};
use crate::config::DatabaseUrl;

mod disk_space;
mod generation;
mod job;
mod shared_sync;
mod workers;

use disk_space::DiskSpace;
use generation::{Commits, Generation};
use job::Job;
pub(super) use shared_sync::SharedSync;

/// How long a result waits for SQLite's disk. Clients commonly give up after 30 seconds.
const SYNC_TIMEOUT: Duration = Duration::from_secs(20);

/// The work of one call of [`Pool::run`]. Its type is erased, and so is that of its [`Output`], or
/// the whole queue would be compiled again for each of hundreds of callers.
type Work = Box<dyn FnOnce(&mut Db) -> Result<Output, DbError> + Send>;
type Output = Box<dyn Any + Send>;

/// A bounded set of connections to one database. Clones share the connections.
#[derive(Clone)]
#[allow(
    missing_debug_implementations,
    reason = "Diesel connections have no Debug"
)]
pub struct Pool {
    current: Arc<RwLock<Arc<Generation>>>,
    url: DatabaseUrl,
    timeout: Duration,
    disk_space: DiskSpace,
    /// Shared with sibling pools.
    commits: Arc<Notify>,
    /// On SQLite: what each result waits for. Shared with sibling pools.
    sync: Option<Arc<SharedSync>>,
    sync_timeout: Duration,
}

/// Holds back a pool's work until it's dropped.
pub(super) struct Pause {
    _resume: Vec<mpsc::Sender<()>>,
}

/// Connection counts of a pool.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The size of the pool.
    pub max: u32,
    /// Open connections, idle or in use.
    pub open: u32,
    /// Open connections that are not in use.
    pub idle: u32,
}

impl Pool {
    /// Creates a pool that connects in the background. `timeout` bounds the wait for a connection.
    pub(super) fn new(url: &DatabaseUrl, size: u32, timeout: Duration) -> Pool {
        let sync = match url {
            DatabaseUrl::Sqlite(path) => Some(Arc::new(SharedSync::beside_server(path))),
            DatabaseUrl::Postgres(_) => None,
        };

        Pool {
            current: Arc::new(RwLock::new(Generation::first(url, size, Commits::Synced))),
            url: url.clone(),
            timeout,
            disk_space: DiskSpace::default(),
            commits: Arc::default(),
            sync,
            sync_timeout: SYNC_TIMEOUT,
        }
    }

    /// Creates a pool of one connection, for CLI commands.
    #[must_use]
    pub fn single(url: &DatabaseUrl, timeout: Duration) -> Pool {
        Pool::new(url, 1, timeout)
    }

    /// Creates another pool on the same database, with `size` connections of its own.
    pub(super) fn sibling(&self, size: u32) -> Pool {
        Pool {
            current: Arc::new(RwLock::new(Generation::first(
                &self.url,
                size,
                Commits::Synced,
            ))),
            ..self.clone()
        }
    }

    /// Turns a new SQLite pool into those of the serving process: one for reads, and one whose
    /// single connection leaves its syncs to `sync`.
    pub(super) fn serving(self, sync: SharedSync) -> (Pool, Pool) {
        let reads = Pool {
            sync: Some(Arc::new(sync)),
            ..self
        };
        let writes = Pool {
            current: Arc::new(RwLock::new(Generation::first(
                &reads.url,
                1,
                Commits::Unsynced,
            ))),
            ..reads.clone()
        };
        (reads, writes)
    }

    /// Rejects work while the disk has no more space than a checkpoint of `wal` needs.
    pub(super) fn reserving_space_for(self, wal: PathBuf) -> Pool {
        Pool {
            disk_space: self.disk_space.reserving_for(wal),
            ..self
        }
    }

    /// Runs `work` with a connection on a blocking thread. Callers are served in FIFO order. On
    /// SQLite the result is returned only when all that `work` has written or read is on disk, so
    /// `work` itself must send nothing.
    ///
    /// Dropping the future while it is queued cancels the work. Work that has begun always runs to
    /// its end.
    ///
    /// # Errors
    /// - [`DbError::Busy`] or [`DbError::Unreachable`] if no connection was available within the
    ///   pool timeout. `work` has not run.
    /// - [`DbError::NoResponse`] if the database stopped responding. `work` may still complete, or
    ///   hang forever with everything that it captured.
    /// - [`DbError::NotSynced`] from the first failed sync or checkpoint on.
    /// - [`DbError::CommitUnknown`] if `work` has ended, but its sync takes too long.
    /// - [`DbError::Bug`] if `work` panicked, and any error that it returns.
    pub fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> impl Future<Output = Result<T, DbError>> + Send {
        downcast(self.run_erased(Box::new(|db| Ok(Box::new(work(db)?)))))
    }

    /// The future is boxed, so that it doesn't become a part of every caller's own.
    fn run_erased(&self, work: Work) -> BoxFuture<'_, Result<Output, DbError>> {
        Box::pin(async move {
            let result = self.queue_and_wait(work).await;
            if let Err(error) = &result {
                self.disk_space.note(error);
            }
            result
        })
    }

    async fn queue_and_wait(&self, work: Work) -> Result<Output, DbError> {
        let deadline = Instant::now() + self.timeout;
        let generation = self.current();
        let mut abandoned = generation.abandoned.subscribe();

        let (reply, replied) = oneshot::channel();
        let ended_at = Arc::new(OnceLock::new());
        let job = Job {
            generation: Arc::clone(&generation),
            deadline,
            disk_space: self.disk_space.clone(),
            sync: self.sync.clone(),
            ended_at: Arc::clone(&ended_at),
            reply,
        };
        let queued = generation.workers.submit(Box::new(|| job.run(work)));
        let queued = queued.map_err(|error| DbError::Unreachable(error.to_string()))?;

        let has_timed_out = async {
            let Some(queued) = &queued else {
                return false;
            };
            sleep_until(deadline.into()).await;
            queued.withdraw()
        };
        tokio::select! {
            biased;
            // A reset drops the queued jobs.
            result = replied => result.unwrap_or(Err(DbError::Busy)),
            true = has_timed_out => Err(DbError::Busy),
            error = self.sync_overdue(&ended_at), if self.sync.is_some() => Err(error),
            Ok(_) = abandoned.wait_for(|abandoned| *abandoned) => Err(DbError::NoResponse),
        }
    }

    /// Returns once work that has ended has waited too long for the disk. Waking the caller at that
    /// end would cost every request a thread switch, so this looks for it now and then.
    async fn sync_overdue(&self, ended_at: &OnceLock<Instant>) -> DbError {
        loop {
            sleep(self.sync_timeout).await;

            if let Some(&ended_at) = ended_at.get() {
                sleep_until((ended_at + self.sync_timeout).into()).await;
                return DbError::sync_overdue(self.sync_timeout);
            }
        }
    }

    /// Why a sync or a checkpoint of SQLite's WAL has failed, if one has. All work fails from then
    /// on.
    pub(super) fn sync_failure(&self) -> Option<String> {
        self.sync.as_ref()?.failure()
    }

    /// Records the I/O error of a checkpoint that ran outside the pool.
    pub(super) fn fail_sync(&self, failure: &str) {
        if let Some(sync) = &self.sync {
            sync.fail(failure);
        }
    }

    /// Notified when this process has committed a command. The relay waits for it between its polls.
    #[must_use]
    pub(crate) fn commits(&self) -> &Notify {
        &self.commits
    }

    /// How often the pool has replaced its connections because the database stopped responding.
    ///
    /// Work of an earlier generation may never finish, so state that it can hold, such as the key
    /// gate, must be replaced when this number changes.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.current().number
    }

    /// Whether work on this database has failed on a full disk during the last `within`.
    #[must_use]
    pub fn met_full_disk(&self, within: Duration) -> bool {
        self.disk_space.was_full(within)
    }

    /// The current connection counts.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let connections = &self.current().connections;
        let state = connections.state();
        Usage {
            max: connections.max_size(),
            open: state.connections,
            idle: state.idle_connections,
        }
    }

    /// Abandons all connections and starts a new generation. Every waiting caller gets an error.
    pub(super) fn reset(&self) {
        let old = {
            let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
            let next = current.next(&self.url);
            std::mem::replace(&mut *current, next)
        };
        old.abandon();
    }

    /// Waits up to `limit` for running work to finish, and holds back new work until the result is
    /// dropped.
    pub(super) async fn pause(&self, limit: Duration) -> Option<Pause> {
        let generation = self.current();
        let (mut resume, mut paused) = (Vec::new(), Vec::new());

        // Each thread gets a job that does nothing until the pause ends.
        for _ in 0..generation.connections.max_size() {
            let (pause, has_paused) = oneshot::channel();
            let (end, ended) = mpsc::channel();
            let job = move || {
                let _ = pause.send(());
                let _ = ended.recv();
            };

            let queued = generation.workers.submit(Box::new(job)).ok()?;
            resume.push(end);
            paused.push(async move {
                let _queued = queued;
                has_paused.await.is_ok()
            });
        }

        let paused = timeout(limit, join_all(paused)).await.ok()?;
        (!paused.contains(&false)).then_some(Pause { _resume: resume })
    }

    /// Whether `other` is a clone of this pool.
    pub(super) fn is_same(&self, other: &Pool) -> bool {
        Arc::ptr_eq(&self.current, &other.current)
    }

    fn current(&self) -> Arc<Generation> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn downcast<T: 'static>(
    output: BoxFuture<'_, Result<Output, DbError>>,
) -> Result<T, DbError> {
    match output.await?.downcast() {
        Ok(value) => Ok(*value),
        Err(_) => unreachable!("the output is what the work has returned"),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use diesel::connection::SimpleConnection;
    use futures_util::FutureExt;
    use futures_util::future::poll_immediate;
    use tempfile::TempDir;
    use tokio::task::JoinHandle;

    use super::*;
    use crate::on_db;

    fn sqlite_pool(size: u32) -> (TempDir, Pool) {
        let directory = tempfile::tempdir().unwrap();
        let url = DatabaseUrl::Sqlite(directory.path().join("orders.db"));
        (directory, Pool::new(&url, size, Duration::from_mins(1)))
    }

    /// Occupies one connection until the sender is dropped. The handle is that of the caller.
    async fn occupy(pool: &Pool) -> (mpsc::Sender<()>, JoinHandle<Result<(), DbError>>) {
        let (release, released) = mpsc::channel();
        let (start, started) = oneshot::channel();
        let pool = pool.clone();
        let work = move |_: &mut Db| {
            start.send(()).unwrap();
            released.recv().unwrap_err();
            Ok(())
        };
        let caller = tokio::spawn(async move { pool.run(work).await });
        started.await.unwrap();
        (release, caller)
    }

    #[tokio::test]
    async fn callers_are_served_in_order_of_arrival() {
        let (_directory, pool) = sqlite_pool(1);
        let (record, recorded) = mpsc::channel();
        let calls = (0..10).map(|number| {
            let record = record.clone();
            pool.run(move |_| Ok(record.send(number)))
        });
        assert!(join_all(calls).await.iter().all(Result::is_ok));
        assert!(recorded.try_iter().eq(0..10));
    }

    #[tokio::test]
    async fn queued_work_is_dropped_when_its_caller_times_out_or_leaves() {
        let (_directory, pool) = sqlite_pool(1);
        let (release, _) = occupy(&pool).await;
        let captured = Arc::new(());
        let work = || {
            let captured = Arc::clone(&captured);
            move |_: &mut Db| Ok(captured)
        };

        let impatient = Pool {
            timeout: Duration::from_millis(10),
            ..pool.clone()
        };
        assert!(matches!(impatient.run(work()).await, Err(DbError::Busy)));
        assert!(pool.run(work()).now_or_never().is_none());
        assert_eq!(Arc::strong_count(&captured), 1);

        drop(release);
        pool.run(Db::now).await.unwrap();
    }

    #[tokio::test]
    async fn running_work_keeps_its_connection_when_its_caller_leaves() {
        let (_directory, pool) = sqlite_pool(1);
        let (release, caller) = occupy(&pool).await;
        caller.abort();
        assert!(caller.await.unwrap_err().is_cancelled());
        assert!(pool.pause(Duration::from_millis(10)).await.is_none());

        drop(release);
        pool.run(Db::now).await.unwrap();
    }

    #[tokio::test]
    async fn a_panic_is_reported_as_a_bug_and_rolls_back() {
        let (_directory, pool) = sqlite_pool(1);
        let create =
            |db: &mut Db| Ok(on_db!(db, |conn| conn.batch_execute("CREATE TABLE once (id)"))?);
        let panics = move |db: &mut Db| -> Result<(), DbError> {
            create(db)?;
            panic!("inside the transaction")
        };
        let result = pool
            .run(move |db| db.transaction(Duration::ZERO, panics))
            .await;
        assert!(matches!(result, Err(DbError::Bug(_))), "{result:?}");
        pool.run(create).await.unwrap();
    }

    #[tokio::test]
    async fn a_reset_fails_running_and_queued_callers_and_serves_new_ones() {
        let (_directory, pool) = sqlite_pool(1);
        let (_still_hanging, running) = occupy(&pool).await;
        let mut queued = Box::pin(pool.run(Db::now));
        assert!(poll_immediate(&mut queued).await.is_none());

        pool.reset();

        assert!(matches!(running.await.unwrap(), Err(DbError::NoResponse)));
        assert!(matches!(queued.now_or_never(), Some(Err(DbError::Busy))));
        pool.run(Db::now).await.unwrap();
        assert_eq!(pool.generation(), 1);
    }

    #[test]
    fn a_reset_closes_the_connections_that_do_not_hang() {
        let (_directory, pool) = sqlite_pool(3);
        let old = pool.current();
        let [_hanging, late, idle] =
            [(); 3].map(|()| old.connections.get_timeout(pool.timeout).unwrap());
        drop(idle);
        pool.reset();
        drop(late);
        assert_eq!(old.connections.state().connections, 1);
    }

    #[tokio::test]
    async fn a_pause_waits_for_running_work_and_holds_back_new_work() {
        let (_directory, pool) = sqlite_pool(2);
        let (release, _) = occupy(&pool).await;
        assert!(pool.pause(Duration::from_millis(10)).await.is_none());

        drop(release);
        let paused = pool.pause(pool.timeout).await.unwrap();
        let impatient = Pool {
            timeout: Duration::from_millis(10),
            ..pool.clone()
        };
        assert!(matches!(impatient.run(Db::now).await, Err(DbError::Busy)));

        drop(paused);
        pool.run(Db::now).await.unwrap();
    }

    #[tokio::test]
    async fn only_work_that_has_written_needs_a_sync_and_none_runs_after_a_failed_one() {
        let (_directory, pool) = sqlite_pool(1);
        let sql =
            |sql: &'static str| move |db: &mut Db| Ok(on_db!(db, |conn| conn.batch_execute(sql))?);
        pool.run(sql(
            "CREATE TABLE numbers (number UNIQUE); INSERT INTO numbers VALUES (1)",
        ))
        .await
        .unwrap();
        let failing = Box::new(|| Err(std::io::Error::other("I/O error")));
        let (reads, writes) = pool.serving(SharedSync::new(true, failing));

        let replay = "INSERT INTO numbers VALUES (1) ON CONFLICT DO NOTHING";
        writes.run(sql(replay)).await.unwrap();
        reads.run(Db::now).await.unwrap();

        let commits_and_panics = move |db: &mut Db| -> Result<(), DbError> {
            sql("INSERT INTO numbers VALUES (2)")(db)?;
            panic!("after the commit")
        };
        let never_runs = |_: &mut Db| -> Result<(), DbError> { std::process::abort() };
        for result in [
            writes.run(commits_and_panics).await,
            writes.run(never_runs).await,
            reads.run(sql("SELECT 1")).await,
        ] {
            assert!(matches!(result, Err(DbError::NotSynced(_))), "{result:?}");
        }
    }

    #[tokio::test]
    async fn a_sync_that_hangs_leaves_the_outcome_unknown_until_the_disk_recovers() {
        let (_directory, pool) = sqlite_pool(1);
        let (recover, recovered) = mpsc::channel::<()>();
        let hanging = Box::new(move || {
            recovered.recv().unwrap_err();
            Ok(())
        });
        let (_, writes) = pool.serving(SharedSync::new(true, hanging));
        let insert = |db: &mut Db| {
            let sql = "CREATE TABLE IF NOT EXISTS numbers (number); INSERT INTO numbers VALUES (1)";
            Ok(on_db!(db, |conn| conn.batch_execute(sql))?)
        };

        let impatient = Pool {
            sync_timeout: Duration::from_millis(10),
            ..writes.clone()
        };
        assert_matches!(impatient.run(insert).await, Err(DbError::CommitUnknown(_)));

        drop(recover);
        writes.run(insert).await.unwrap();
    }

    #[tokio::test]
    async fn slow_work_is_not_taken_for_a_sync_that_hangs() {
        let (_directory, mut pool) = sqlite_pool(1);
        pool.sync_timeout = Duration::from_millis(1);
        let (_release, caller) = occupy(&pool).await;

        timeout(50 * pool.sync_timeout, caller).await.unwrap_err();
    }

    #[tokio::test]
    async fn the_writer_rejects_work_that_would_take_the_space_for_a_checkpoint() {
        let (directory, reads) = sqlite_pool(1);
        // A sparse file stands in for a WAL as large as the volume.
        let wal = directory.path().join("large");
        let file = std::fs::File::create(&wal).unwrap();
        let volume = rustix::fs::statvfs(directory.path()).unwrap();
        file.set_len(volume.f_blocks * volume.f_frsize).unwrap();
        reads.run(Db::now).await.unwrap();
        let writes = reads.sibling(1).reserving_space_for(wal);

        assert!(matches!(writes.run(Db::now).await, Err(DbError::DiskFull)));
        assert!(reads.met_full_disk(Duration::MAX));
        file.set_len(0).unwrap();
        writes.run(Db::now).await.unwrap();
    }
}
