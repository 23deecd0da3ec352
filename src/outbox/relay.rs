//! The relay brings messages to their destinations. [`Relay::run`] polls for due messages, and starts one `serve` task for each tenant
//! and destination that has some. Any number of relays work on one database.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};

use super::deliver::DeliveryPolicy;
use super::destination::{AnyTransport, Destinations};
use super::lease::{self, LeasePolicy, Leased};
use super::record::{self, Committed};
use super::report::{FinishedAttempt, Report};
use super::{connect, due, ordering, retry};
use crate::config::Config;
use crate::connection::Destination;
use crate::connection::outcome::{self, Failure, Outcome};
use crate::db::{Db, DbError, Pool};
use crate::idempotency::Retention;
use crate::metrics::Metrics;

mod outage;

use outage::Outage;

/// Delivers the messages of all tenants to ERPs, mail servers and shops.
#[allow(missing_debug_implementations, reason = "the pool and the gateways have no Debug")]
pub struct Relay {
    pool: Pool,
    destinations: Destinations,
    metrics: Arc<Metrics>,
    leasing: LeasePolicy,
    policy: DeliveryPolicy,
    interval: Duration,
    /// Whether nothing more is to be leased.
    stopping: Arc<AtomicBool>,
    /// Whether the attempts under way are to end at once.
    is_cut_off: watch::Sender<bool>,
    outage: Outage,
}

/// The messages of one tenant to one destination.
type Queue = (String, Destination);

/// Tells the relay what a transaction has leased, before its COMMIT.
type Tell = Box<dyn FnOnce(&[Leased]) -> Result<(), DbError>>;

/// Attempts that end within this time of each other are written down together. The time is about that of one commit.
const BATCH_WINDOW: Duration = Duration::from_millis(2);

/// The pause between two tries to record an attempt.
const RECORD_AGAIN: Duration = Duration::from_millis(200);

/// How long such a try waits for a lock. Meanwhile no other lease can be renewed on its connection to the database.
const RECORD_AGAIN_WAIT: Duration = Duration::from_millis(20);

/// How long the first and the last statement are waited for: on Citus they need every worker.
const ALL_TENANTS: Duration = Duration::from_secs(3);

impl Relay {
    /// A relay that works with connections of `pool`.
    #[must_use]
    pub fn new(config: &Config, pool: Pool, metrics: Arc<Metrics>) -> Relay {
        // A time further in the future than this was set by a wrong clock.
        let max_delay = config.retry.cap.max(config.erp_settle).max(config.lease).max(ordering::POSTPONED_FOR);
        Relay {
            destinations: Destinations::new(config),
            pool,
            metrics,
            leasing: LeasePolicy { parallel: config.relay_parallel, length: config.lease, max_delay, takes_over: true },
            policy: DeliveryPolicy {
                retry: config.retry,
                settle_window: config.erp_settle,
                timeout: config.erp_timeout,
                lease: config.lease,
                max_delay,
                retention: Retention { replay_window: config.replay_window, key_memory: config.key_memory },
            },
            interval: config.relay_interval,
            stopping: Arc::default(),
            is_cut_off: watch::Sender::new(false),
            outage: Outage::default(),
        }
    }

    /// Works until `stop` is ready, and then until the attempts under way have ended: they end within the lease. A fault of
    /// the database is logged and waited out; no message is lost to it, because its lease ends.
    pub async fn run(self: Arc<Relay>, stop: impl Future<Output = ()>) {
        self.try_misconfigured().await;
        let mut serving = JoinSet::new();
        // How each `serve` hears of more work.
        let mut served: HashMap<Queue, mpsc::Sender<()>> = HashMap::new();
        let mut ticks = tokio::time::interval(self.interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut stop = pin!(stop);
        loop {
            let due = tokio::select! {
                () = &mut stop => break,
                due = ticks.tick().then(|_| self.due()) => due,
            };
            while let Some(ended) = serving.try_join_next() {
                ended.unwrap_or_else(|panic| log::error!("a delivery task panicked and will be restarted: {panic}"));
            }
            served.retain(|_, more| !more.is_closed());
            let due = due.unwrap_or_else(|fault| {
                self.outage.goes_on(None);
                log::warn!("the relay cannot see what is due: {fault}");
                Vec::new()
            });
            for queue in due {
                if let Some(more) = served.get(&queue) {
                    let _ = more.try_send(());
                } else {
                    let (more, hears) = mpsc::channel(1);
                    serving.spawn(Arc::clone(&self).serve(queue.clone(), hears));
                    served.insert(queue, more);
                }
            }
        }
        self.stopping.store(true, Ordering::Relaxed);
        while serving.join_next().await.is_some() {}
        // In a rolling deploy of a new secret, this process may have tried last, with the old one.
        self.try_misconfigured().await;
    }

    async fn try_misconfigured(&self) {
        let tried = tokio::time::timeout(ALL_TENANTS, self.pool.run(connect::try_misconfigured)).await;
        if let Err(fault) = tried.unwrap_or(Err(DbError::Unanswered)) {
            log::warn!("misconfigured connections stay paused until their pause is over: {fault}");
        }
    }

    /// Ends the attempts under way as if their connections had broken. Their leases would keep the tenant's other messages waiting.
    pub fn cut_off(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.is_cut_off.send_replace(true);
    }

    async fn due(&self) -> Result<Vec<Queue>, DbError> {
        let max_delay = self.leasing.max_delay;
        self.pool.run(move |db| due::connections(db, max_delay)).await
    }

    /// One round of `serve` for every queue: lease for all, attempt, record. Tests use it to go step by step. Returns the number of attempts.
    ///
    /// # Errors
    /// A [`DbError`] of the database, of the look for what is due or of a record. What was leased is leased until its lease
    /// ends.
    pub async fn run_once(&self) -> Result<usize, DbError> {
        let due = self.due().await?;
        let leased = join_all(due.iter().map(|queue| self.lease(queue, self.leasing()))).await;
        let rounds = join_all(due.iter().zip(leased).map(async |(queue, jobs)| {
            let ended = join_all(jobs.into_iter().map(|job| self.attempt(job))).await;
            if !ended.is_empty() && self.record(queue, &ended, None, None).await.is_err() {
                let alone = ended.iter().map(|ended| self.record_alone(queue, ended));
                join_all(alone).await.into_iter().collect::<Result<Vec<()>, DbError>>()?;
            }
            Ok(ended.len())
        }));
        rounds.await.into_iter().sum()
    }

    /// Attempts what is due of one connection, until nothing is.
    pub async fn run_for(self: Arc<Relay>, tenant_id: &str, destination: Destination) {
        let (_more, hears) = mpsc::channel(1);
        self.serve((tenant_id.to_owned(), destination), hears).await;
    }

    /// Serves one connection until nothing of it is due. Attempts that have ended make room for others at once; a slow one holds up
    /// only itself. `more` says that something is due while others are under way. Once it is closed, another `serve` leases for the queue.
    async fn serve(self: Arc<Relay>, queue: Queue, mut more: mpsc::Receiver<()>) {
        let mut under_way = JoinSet::new();
        let mut jobs = self.lease(&queue, self.leasing()).await;
        loop {
            for job in jobs {
                let relay = Arc::clone(&self);
                under_way.spawn(async move { Some(relay.attempt(job).await) });
            }
            if under_way.is_empty() {
                return;
            }
            // What was due while the last lease waited for its turn is leased now. If more is, the next tick says so.
            let _ = more.try_recv();
            let next = tokio::select! {
                next = under_way.join_next() => next,
                // Also without room for another attempt: the lease corrects what a wrong clock has written.
                Some(()) = more.recv() => None,
            };
            let ended = gather(next, &mut under_way).await;
            let leasing = self.leasing().filter(|_| !more.is_closed());
            jobs = if ended.is_empty() {
                self.lease(&queue, leasing).await
            } else if let Ok(jobs) = self.record(&queue, &ended, None, leasing).await {
                jobs
            } else {
                for ended in ended {
                    let (relay, queue) = (Arc::clone(&self), queue.clone());
                    under_way.spawn(async move {
                        if let Err(fault) = relay.record_alone(&queue, &ended).await {
                            log::warn!(
                                "an attempt could not be recorded; its lease ends, and another follows: {fault}"
                            );
                        }
                        None
                    });
                }
                Vec::new()
            };
        }
    }

    /// The limits of the next lease; `None` when the relay is stopping.
    fn leasing(&self) -> Option<LeasePolicy> {
        (!self.stopping.load(Ordering::Relaxed)).then_some(self.leasing)
    }

    /// Leases what is due of a connection. A fault is logged, and changes nothing for the others.
    async fn lease(&self, queue: &Queue, leasing: Option<LeasePolicy>) -> Vec<Job> {
        let Some(leasing) = leasing else { return Vec::new() };
        let (key, outage, stopping) = (queue.clone(), self.outage.clone(), Arc::clone(&self.stopping));
        let lease = move |db: &mut Db, asked_at, tell: Tell| {
            if stopping.load(Ordering::Relaxed) {
                return Ok(Committed { lost: Vec::new(), next: None });
            }
            let limited = |now| outage.limit(&key, (asked_at, now), leasing);
            let next = lease::lease(db, &key.0, key.1, leasing.max_delay, limited, tell)?;
            Ok(Committed { lost: Vec::new(), next })
        };
        let jobs = self.jobs(queue, lease).await;
        jobs.inspect_err(|fault| log::warn!("the relay cannot lease for {}: {fault}", queue.0)).unwrap_or_default()
    }

    /// Records attempts of one connection, and leases by `leasing` what comes next, in one transaction.
    async fn record(
        &self,
        queue: &Queue,
        ended: &[FinishedAttempt],
        shorter_wait: Option<Duration>,
        leasing: Option<LeasePolicy>,
    ) -> Result<Vec<Job>, DbError> {
        let (policy, key, attempts, outage) = (self.policy, queue.clone(), ended.to_vec(), self.outage.clone());
        let commit = move |db: &mut Db, asked_at: Instant, tell: Tell| {
            // Where records wait long, more is being sent than can be recorded.
            let leasing = leasing.filter(|_| asked_at.elapsed() < Outage::SLOW);
            let leasing = |now| leasing.map(|leasing| outage.limit(&key, (asked_at, now), leasing));
            record::commit_attempts(db, &key, &attempts, &policy, shorter_wait, leasing, tell)
        };
        self.jobs(queue, commit).await
    }

    /// Records one attempt after its batch has failed: another one may be to blame. Tries for the longest pause of the settings at least, and
    /// renews the lease before each try: another relay may not notice that a table is locked, and would take the outcome for unknown.
    async fn record_alone(&self, queue: &Queue, ended: &FinishedAttempt) -> Result<(), DbError> {
        let record = || async {
            let (leased, length) = (ended.leased.clone(), self.leasing.length);
            // Where this fails, the record fails, too, and says why. But the grace may be over by then.
            if self.pool.run(move |db| lease::renew(db, &leased, length)).await.is_err() {
                self.outage.goes_on(Some(queue));
            }
            self.record(queue, slice::from_ref(ended), Some(RECORD_AGAIN_WAIT), None).await
        };
        insist(&ended.leased, self.policy.max_delay, record).await.map(drop)
    }

    /// Runs a transaction that leases, and pairs its messages with their transport.
    ///
    /// It may commit though it fails here: the answer is lost, or comes too late. Nobody would send its messages, and they would keep the
    /// places of others until their leases end. So they are given back, and so is what comes only after a stop has begun: the stop would
    /// cut those attempts off, and leave a doubt.
    async fn jobs(
        &self,
        queue: &Queue,
        transaction: impl FnOnce(&mut Db, Instant, Tell) -> Result<Committed, DbError> + Send + 'static,
    ) -> Result<Vec<Job>, DbError> {
        let asked_at = Instant::now();
        let (tell, mut told) = oneshot::channel();
        let tell = |leased: &[Leased]| match leased {
            [] => Ok(()),
            // Where nobody waits any more, the transaction is rolled back.
            _ => tell.send(leased.to_vec()).map_err(|_| DbError::Unanswered),
        };
        // Leases count from its turn, so they end slightly earlier for this relay than in the database.
        let work = move |db: &mut Db| Ok((Instant::now(), transaction(db, asked_at, Box::new(tell))?));
        let worked = self.pool.run(work).await;
        if worked.is_err() || asked_at.elapsed() > Outage::SLOW {
            self.outage.goes_on(Some(queue));
        }
        told.close();
        let is_wanted = worked.is_ok() && !self.stopping.load(Ordering::Relaxed);
        if !is_wanted && let Ok(unsent) = told.try_recv() {
            let give_back = || {
                let (key, unsent) = (queue.clone(), unsent.clone());
                self.pool.run(move |db| record::give_back(db, &key, &unsent))
            };
            insist(&unsent[0], self.leasing.length, give_back).await?;
        }
        let (leased_at, Committed { lost, next }) = worked?;
        for message_id in lost {
            self.metrics.count_lost_lease();
            log::warn!(
                "an attempt of {message_id} lost its lease before it was recorded: another relay has it, and looks first"
            );
        }
        let Some((connection, leased)) = next.filter(|_| is_wanted) else { return Ok(Vec::new()) };
        let transport = self.destinations.open(&connection);
        Ok(leased.into_iter().map(|leased| Job { transport: transport.clone(), leased, leased_at }).collect())
    }

    /// One attempt.
    async fn attempt(&self, job: Job) -> FinishedAttempt {
        let Job { transport, leased, leased_at } = job;
        if leased.reclaimed {
            self.metrics.count_reclaimed();
        }
        let mut is_cut_off = self.is_cut_off.subscribe();
        let cut_off = async move { drop(is_cut_off.wait_for(|is_cut_off| *is_cut_off).await) };
        let report = match transport {
            // A message whose relays keep dying has a retry budget like any other.
            _ if leased.reclaimed && retry::is_spent(&leased, &self.policy.retry) => {
                Report::for_a_person(&leased, "its relays stopped over it, again and again")
            }
            _ if leased.elsewhere => {
                let detail = "it may have arrived at the address that was connected before; look there first";
                Report::for_a_person(&leased, detail)
            }
            Ok(transport) => transport.deliver(&leased, &self.policy, leased_at, cut_off).await,
            Err(failure) => Report::not_connected(&leased, failure),
        };
        let name = Outcome::of(&report.answer).as_str();
        self.metrics.count_attempt(leased.kind.as_str(), name);
        log::info!(
            target: "order_service::delivery",
            trace_id:% = leased.trace_id, tenant:% = leased.tenant_id, operation:% = leased.operation_id,
            order:% = leased.order_id, message_id:% = leased.message_id, kind = leased.kind.as_str(),
            attempt = leased.number, outcome = name, detail:% = outcome::detail(&report.answer);
            "delivery attempt"
        );
        FinishedAttempt { leased, report }
    }
}

/// Writes the end of an attempt down, and tries again while the database is away, for about so long. Also after an unknown COMMIT: the
/// token of the lease prevents a second write. A COMMIT that had passed then looks like a lost lease, which is harmless.
async fn insist<T, F>(leased: &Leased, patience: Duration, write: impl Fn() -> F) -> Result<T, DbError>
where
    F: Future<Output = Result<T, DbError>>,
{
    let (mut tries, mut tries_left) = (0_u32, patience.as_millis() / RECORD_AGAIN.as_millis());
    loop {
        tries += 1;
        match write().await {
            Err(fault) if record::is_tried_again(&fault, &mut tries_left) => {
                if tries.is_power_of_two() {
                    log::warn!("attempt {} of {} is not written down yet: {fault}", leased.number, leased.message_id);
                }
                tokio::time::sleep(RECORD_AGAIN).await;
            }
            written => return written,
        }
    }
}

/// An attempt that has ended, and those that end soon after it.
async fn gather(
    mut next: Option<Result<Option<FinishedAttempt>, JoinError>>,
    under_way: &mut JoinSet<Option<FinishedAttempt>>,
) -> Vec<FinishedAttempt> {
    let mut ended = Vec::new();
    while let Some(attempt) = next {
        match attempt {
            Ok(attempt) => ended.extend(attempt),
            Err(panic) => log::error!("an attempt ended in the middle; its lease ends, and another follows: {panic}"),
        }
        next = tokio::time::timeout(BATCH_WINDOW, under_way.join_next()).await.unwrap_or(None);
    }
    ended
}

/// A leased message, and the transport to its destination.
struct Job {
    transport: Result<AnyTransport, Failure>,
    leased: Leased,
    leased_at: Instant,
}
