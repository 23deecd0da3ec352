//! The connection pool, with one thread per connection. Callers queue as futures with a timeout, so overload exhausts neither threads nor
//! memory.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};
use std::time::{Duration, Instant};

use diesel::connection::{Connection, InstrumentationEvent};
use tokio::sync::oneshot;

use super::connect::{new_name, one_line, with_name};
use super::pooled::{Log, Manager, Met, Usage};
use super::queue::{Lane, Queue, Ticket};
use super::stall::Stall;
use super::threads::{Threads, computed};
use super::workers::Workers;
use super::{Db, DbError, citus, journal};
use crate::config::DatabaseUrl;
use crate::share::Shares;

/// A database that is back is found again within this time. It is no limit for a request, which has its own.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);

/// PostgreSQL ends each statement after 90 s. Work that gets no answer for this long hangs, whatever [`Stall`] has heard.
const HUNG_AFTER: Duration = Duration::from_mins(2);

/// How often the pool is asked whether it has left late work behind.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// A bounded number of connections to one database, each used by one piece of work at a time.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "it would print nothing that helps")]
pub struct Pool {
    pub(super) current: Arc<Mutex<Arc<Generation>>>,
    /// Who needs both locks takes `current` first.
    queue: Arc<Mutex<Queue<Job>>>,
    /// The jobs of each lane whose results no caller has taken yet. An HTTP worker takes all results in one line, and only a few in each
    /// round: those of one tenant must not fill that line.
    untaken: Arc<Shares>,
    url: DatabaseUrl,
    pub(super) timeout: Duration,
    hung_after: Duration,
    pub(super) lost_at: LostAt,
    /// Whether it waits an hour before it leaves a second generation behind.
    renews_once: bool,
    /// When work last ended well.
    pub(super) done_at: Arc<Mutex<Instant>>,
    /// See [`Pool::patient`].
    pub(super) is_patient: bool,
    /// When work last failed on a full disk.
    disk_full_at: Arc<Mutex<Option<Instant>>>,
    /// No work begins while somebody holds this for writing.
    pub(super) pause: Arc<RwLock<()>>,
    /// The journal of SQLite, in the pool that writes. No work begins that would take the room to empty it.
    pub(super) journal: Option<Arc<Path>>,
    /// Whether its own work writes to the tables that every server of Citus has.
    pub(super) writes_everywhere: bool,
    /// Only on Citus.
    pub(super) workers: Option<Arc<Workers>>,
}

/// When one of the pools of a process last found work lost. What hangs for one hangs for all, and each would take seconds to find out.
pub(super) type LostAt = Arc<Mutex<Option<Instant>>>;

/// The connections of a pool, and their threads. Nothing can wake a thread that waits for a server that hangs. So the pool leaves such a
/// generation behind, and makes a new one.
pub(super) struct Generation {
    /// That of its sessions at PostgreSQL.
    name: String,
    /// See [`Manager`].
    given_up: Vec<String>,
    connections: r2d2::Pool<Manager>,
    threads: Threads,
    /// Each thread that is at work holds a copy.
    at_work: Arc<()>,
    /// That of the generation before, as long as work of it hangs.
    left_behind: Weak<()>,
    made_at: Instant,
    /// Whether it took the place of another one.
    is_renewed: bool,
    pub(super) stall: Arc<Stall>,
    /// See [`Manager`], for both.
    is_left: Arc<AtomicBool>,
    met: Arc<Mutex<Met>>,
}

type Job = Box<dyn FnOnce(&Ticket) + Send>;

impl Generation {
    fn new(url: &DatabaseUrl, size: u32, before: Option<&Generation>) -> Arc<Generation> {
        let (name, given_up) = (new_name(), before.map(Generation::names_to_end).unwrap_or_default());
        let (url, is_left, met) =
            (with_name(url, &name), Arc::default(), before.map(|it| Arc::clone(&it.met)).unwrap_or_default());
        let connections = r2d2::Pool::builder()
            .max_size(size)
            .min_idle(Some(1))
            // r2d2 pauses between two tries to connect for at most half of this.
            .connection_timeout(2 * CONNECT_PAUSE)
            .error_handler(Box::new(Log))
            .build_unchecked(Manager {
                url: url.clone(),
                given_up: given_up.clone(),
                is_left: Arc::clone(&is_left),
                was_slow: Arc::default(),
                met: Arc::clone(&met),
            });
        let left_behind = before.map_or_else(Weak::new, |before| Arc::downgrade(&before.at_work));
        let renewed_at = before.filter(|before| before.is_renewed).map(|before| before.made_at);
        Arc::new(Generation {
            name,
            given_up,
            connections,
            threads: Threads::new(size),
            at_work: Arc::default(),
            left_behind,
            made_at: Instant::now(),
            is_renewed: before.is_some(),
            stall: Stall::new(url, before.map(|before| &*before.stall), renewed_at),
            is_left,
            met,
        })
    }

    /// The sessions that the next generation has to end. Without a connection this one may not have ended those before. The oldest count most.
    fn names_to_end(&self) -> Vec<String> {
        let older = if self.connections.state().connections == 0 { &self.given_up[..] } else { &[] };
        older.iter().take(3).chain([&self.name]).cloned().collect()
    }

    /// Wakes a thread for each job that may begin.
    fn wake(&self, queue: &Arc<Mutex<Queue<Job>>>) {
        while let Some(first) = { lock(queue).start() } {
            let (queue, at_work) = (Arc::clone(queue), Arc::clone(&self.at_work));
            self.threads.spawn(move || {
                work_off(&queue, first);
                drop(at_work);
            });
        }
    }
}

/// Runs jobs until none may begin, or this thread was left behind. Under load a thread so takes its next job without a wake-up.
fn work_off(queue: &Mutex<Queue<Job>>, first: (Ticket, Job)) {
    let mut next = Some(first);
    while let Some((ticket, job)) = next {
        let began = Instant::now();
        job(&ticket);
        let mut queue = lock(queue);
        if !queue.is_running(&ticket) {
            return;
        }
        queue.finish(&ticket, began.elapsed());
        next = queue.start();
    }
}

impl Pool {
    pub(super) fn new(url: &DatabaseUrl, size: u32, timeout: Duration, lost_at: &LostAt) -> Pool {
        let current = Arc::new(Mutex::new(Generation::new(url, size, None)));
        let hung_after = if matches!(url, DatabaseUrl::Postgres(_)) { HUNG_AFTER } else { Duration::MAX };
        Pool {
            current,
            queue: Arc::new(Mutex::new(Queue::new(size as usize))),
            untaken: Arc::new(Shares::new(2 * size.max(8) as usize)),
            url: url.clone(),
            timeout,
            hung_after,
            lost_at: Arc::clone(lost_at),
            renews_once: false,
            done_at: Arc::new(Mutex::new(Instant::now())),
            is_patient: false,
            disk_full_at: Arc::default(),
            pause: Arc::default(),
            journal: None,
            writes_everywhere: false,
            workers: None,
        }
    }

    /// The same pool for Citus. New connections hang on a frozen worker as the old ones do, and must not use up those of the coordinator.
    pub(super) fn on_citus(self, workers: Option<Arc<Workers>>) -> Pool {
        Pool { renews_once: true, workers, ..self }
    }

    /// The generation for new work: a new one, if work of the last one hangs. An idle pool also believes the others.
    fn generation(&self) -> Arc<Generation> {
        let mut current = lock(&self.current);
        let is_again = self.renews_once && current.left_behind.strong_count() > 0;
        let hung_after = if is_again { Duration::from_hours(1) } else { self.hung_after };
        let silence = lock(&self.queue).longest_silence();
        let is_lost = silence.is_some_and(|silence| silence > hung_after || current.stall.is_lost(silence));
        let renew = || Generation::new(&self.url, current.connections.max_size(), Some(&current));
        let is_given_up = is_lost || (silence.is_none() && *lock(&self.lost_at) > Some(current.made_at));
        // r2d2 and tokio panic where the system gives no thread. The next look tries again.
        if is_given_up && let Ok(new) = catch_unwind(AssertUnwindSafe(renew)) {
            if let Some(silence) = silence.filter(|_| is_lost) {
                log::warn!("the database has not answered for {silence:.0?}; the pool makes new connections");
                *lock(&self.lost_at) = Some(new.made_at);
            }
            current.is_left.store(true, Ordering::Relaxed);
            // Each idle connection now fails its test, and is closed.
            drop(current.connections.try_get());
            *current = new;
            lock(&self.queue).forget_running();
            current.wake(&self.queue);
        }
        Arc::clone(&current)
    }

    /// Queues a job. It begins at once if a connection is free for it.
    fn enqueue(&self, tenant_id: &str, lane: Lane, job: Job) -> Waiting<'_> {
        self.generation();
        let ticket = lock(&self.queue).push(tenant_id, lane, job);
        lock(&self.current).wake(&self.queue);
        Waiting { queue: &self.queue, ticket }
    }

    /// See [`Queue::hold_slow`].
    pub(super) fn hold_slow(&self, slow: Duration) -> bool {
        let holds = lock(&self.queue).hold_slow(slow);
        // It may have held another tenant before.
        lock(&self.current).wake(&self.queue);
        holds
    }

    /// Lets the work go on that [`Pool::hold_slow`] has held.
    pub(super) fn release(&self) {
        lock(&self.queue).release();
        lock(&self.current).wake(&self.queue);
    }

    /// When the pool last left connections behind. Work that began before may never end.
    #[must_use]
    pub fn renewed_at(&self) -> Option<Instant> {
        let of_workers = self.workers.as_ref().and_then(|workers| workers.renewed_at());
        let generation = self.generation();
        generation.is_renewed.then_some(generation.made_at).max(of_workers)
    }

    /// Begins the jobs of a tenant whose rest is over: no other work may come that would.
    async fn keep_waking(&self) -> ! {
        loop {
            tokio::time::sleep(LOOK_AGAIN).await;
            lock(&self.current).wake(&self.queue);
        }
    }

    /// Ready when the pool has left this job behind, or the job has ended.
    async fn has_left(&self, ticket: &Ticket) {
        while lock(&self.queue).is_running(ticket) {
            tokio::time::sleep(LOOK_AGAIN).await;
            self.generation();
        }
    }

    /// One connection, for work that needs no other.
    #[must_use]
    pub fn single(url: &DatabaseUrl, timeout: Duration) -> Pool {
        Pool::new(url, 1, timeout, &LostAt::default())
    }

    /// Runs `work` for all tenants, which goes first in the queue. For the work of one tenant there are [`Pool::run_for`] and [`Pool::run_in`].
    ///
    /// Once begun, `work` runs to its end even when the caller goes away, unless the process ends first. Waiting costs no thread and
    /// no connection.
    ///
    /// # Errors
    /// [`DbError::Busy`] when its turn did not come within the pool's timeout, [`DbError::Unreachable`] when the database is away,
    /// [`DbError::Bug`] when `work` panicked, else what `work` says.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        self.run_here(Lane::Background, "", work).await
    }

    /// As [`Pool::run_in`], but on this pool's own connections also on Citus: for tables that every server has.
    pub async fn run_here<T: Send + 'static>(
        &self,
        lane: Lane,
        tenant_id: &str,
        work: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let (deadline, name) = (self.deadline(), format!("{lane:?} {tenant_id}"));
        let _share = deadline.wait_for(self.untaken.take(&name), || true).await.ok_or(DbError::Busy)?;
        let of_job = deadline.clone();
        let (current, pause, journal) = (Arc::downgrade(&self.current), Arc::clone(&self.pause), self.journal.clone());
        let of_writer = journal.is_some().then(|| Arc::downgrade(&self.queue));
        let (writes_everywhere, (answer, mut done)) = (self.writes_everywhere, oneshot::channel());
        let job = move |ticket: &Ticket| {
            let Some(connections) = current.upgrade().map(|current| lock(&current).connections.clone()) else { return };
            let run = || {
                let mut pooled = connect(&connections, of_job.at())?;
                drop(pause.read());
                journal.as_deref().map_or(Ok(()), journal::require_room)?;
                note_answers(&mut pooled.db, Arc::clone(&ticket.heard_at));
                if writes_everywhere {
                    citus::keep_no_connections(&mut pooled.db)?;
                }
                let began = of_writer.and_then(|queue| Some((queue.upgrade()?, Instant::now(), computed())));
                let result = work(&mut pooled.db);
                if let Some((queue, began, before)) = began {
                    lock(&queue).rest(ticket, began.elapsed(), computed().saturating_sub(before));
                }
                pooled.sound_at = result.is_ok().then(Instant::now);
                pooled.has_failed |= matches!(result, Err(DbError::Database(_) | DbError::CommitUnknown(_)));
                result
            };
            let panicked = |_| Err(DbError::Bug("the work on the database panicked".to_owned()));
            // The caller may have gone.
            drop(answer.send(catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(panicked)));
        };
        let waiting = self.enqueue(tenant_id, lane, Box::new(job));
        let in_time = tokio::select! {
            in_time = deadline.wait_for(&mut done, || lock(&self.queue).is_waiting(&waiting.ticket)) => in_time,
            never = self.keep_waking() => never,
        };
        let done = match in_time {
            Some(done) => done,
            None if waiting.cancel().is_some() => return Err(DbError::Busy),
            // It has begun.
            None => tokio::select! {
                done = tokio::time::timeout(self.hung_after, &mut done) => done.map_err(|_| DbError::Unanswered)?,
                () = self.has_left(&waiting.ticket) => Ok(done.try_recv().map_err(|_| DbError::Unanswered)?),
            },
        };
        // A generation that is left behind drops the jobs that have no thread yet.
        let result = done.unwrap_or(Err(DbError::Busy));
        match &result {
            Ok(_) => *lock(&self.done_at) = Instant::now(),
            Err(fault) if fault.is_disk_full() => *lock(&self.disk_full_at) = Some(Instant::now()),
            Err(_) => {}
        }
        result
    }

    /// Whether work has failed on a full disk `within` this time.
    #[must_use]
    pub fn met_full_disk(&self, within: Duration) -> bool {
        lock(&self.disk_full_at).is_some_and(|at| at.elapsed() < within)
    }

    /// Its connections at this moment.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let connections = self.generation().connections.clone();
        let state = connections.state();
        Usage { max: connections.max_size(), open: state.connections, idle: state.idle_connections }
    }

    /// Whether a connection is in use, also one that hangs and was left behind, or old sessions are yet to be ended.
    pub(super) fn is_at_work(&self) -> bool {
        let (Usage { open, idle, .. }, current) = (self.usage(), self.generation());
        open > idle || current.left_behind.strong_count() > 0 || (open == 0 && !current.given_up.is_empty())
    }
}

/// A job in the queue. It leaves the queue when its caller goes away.
struct Waiting<'a> {
    queue: &'a Mutex<Queue<Job>>,
    ticket: Ticket,
}

impl Waiting<'_> {
    fn cancel(&self) -> Option<Job> {
        lock(self.queue).cancel(&self.ticket)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.cancel();
    }
}

pub(super) fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Work of many short statements may take long, and does not hang.
fn note_answers(db: &mut Db, heard_at: Arc<Mutex<Instant>>) {
    if let Db::Postgres(postgres) | Db::Citus(postgres) = db {
        postgres.connection().set_instrumentation(move |_: InstrumentationEvent<'_>| *lock(&heard_at) = Instant::now());
    }
}

/// Checks out a connection. Each thread finds a free one, unless the database is unreachable.
fn connect(connections: &r2d2::Pool<Manager>, deadline: Instant) -> Result<r2d2::PooledConnection<Manager>, DbError> {
    connections.get_timeout(deadline.saturating_duration_since(Instant::now())).map_err(|error| {
        let all_are_open = connections.state().connections == connections.max_size();
        if all_are_open { DbError::Busy } else { DbError::Unreachable(one_line(&error.to_string())) }
    })
}

#[cfg(test)]
mod tests;
