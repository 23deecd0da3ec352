//! The relay brings messages to their destinations. [`Relay::run`] polls for due messages, and starts one `serve` task for each tenant
//! and destination that has some. Any number of relays work on one database.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::sync::{Notify, oneshot};
use tokio::task::{AbortHandle, JoinError, JoinSet};

use super::deliver::{DeliveryPolicy, FinishedAttempt, Report};
use super::destination::{AnyTransport, Destinations};
use super::lease::{self, LeasePolicy, Leased};
use super::record::{self, Committed};
use super::{due, ordering, retry};
use crate::bulkhead;
use crate::config::Config;
use crate::connection::outcome::{self, Failure, Outcome};
use crate::connection::{self, Destination};
use crate::db::{Db, Fault, Pool};
use crate::idempotency::Retention;
use crate::metrics::Metrics;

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
    stopping: AtomicBool,
    outage: Outage,
}

/// When the database last failed to say what is due.
#[derive(Clone, Default)]
struct Outage(Arc<Mutex<Option<Instant>>>);

impl Outage {
    /// No lease is taken over for this time after an outage. The relays that hold them may have an outcome to record.
    const GRACE: Duration = Duration::from_secs(12);

    fn goes_on(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// To be asked when a transaction begins: it may have waited for the whole outage.
    fn limit(&self, leasing: LeasePolicy) -> LeasePolicy {
        let is_over = self.0.lock().unwrap_or_else(PoisonError::into_inner).is_none_or(|at| at.elapsed() > Self::GRACE);
        LeasePolicy { takes_over: leasing.takes_over && is_over, ..leasing }
    }
}

/// The messages of one tenant to one destination.
type Queue = (String, Destination);

/// Attempts that end within this time of each other are written down together. The time is about that of one commit.
const BATCH_WINDOW: Duration = Duration::from_millis(2);

/// How long the first statement is waited for: on Citus it needs every worker.
const START: Duration = Duration::from_secs(5);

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
            stopping: AtomicBool::new(false),
            outage: Outage::default(),
        }
    }

    /// Works until `stop` is ready, and then until the attempts under way have ended: they end within the lease. A fault of
    /// the database is logged and waited out; no message is lost to it, because its lease ends.
    pub async fn run(self: Arc<Relay>, stop: impl Future<Output = ()>) {
        let tried = tokio::time::timeout(START, self.pool.run(connection::try_misconfigured)).await;
        if let Err(fault) = tried.unwrap_or(Err(Fault::Unanswered)) {
            log::warn!("misconfigured connections stay paused until their pause is over: {fault}");
        }
        let mut serving = JoinSet::new();
        let mut served: HashMap<Queue, (AbortHandle, Arc<Notify>)> = HashMap::new();
        let mut ticks = tokio::time::interval(self.interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut stop = pin!(stop);
        loop {
            tokio::select! {
                () = &mut stop => break,
                _ = ticks.tick() => {}
            }
            while serving.try_join_next().is_some() {}
            served.retain(|_, (task, _)| !task.is_finished());
            let due = self.due().await.unwrap_or_else(|fault| {
                self.outage.goes_on();
                log::warn!("the relay cannot see what is due: {fault}");
                Vec::new()
            });
            for queue in due {
                if let Some((_, more)) = served.get(&queue) {
                    more.notify_one();
                } else {
                    let more = Arc::new(Notify::new());
                    let serve = Arc::clone(&self).serve(queue.clone(), Arc::clone(&more));
                    let name = format!("tenant={} destination={}", queue.0, queue.1);
                    let task = serving.spawn(async move { bulkhead::run(&name, || serve).await });
                    served.insert(queue, (task, more));
                }
            }
        }
        self.stopping.store(true, Ordering::Relaxed);
        while serving.join_next().await.is_some() {}
    }

    async fn due(&self) -> Result<Vec<Queue>, Fault> {
        let max_delay = self.leasing.max_delay;
        self.pool.across("what is due", move |db, tenants| due::connections(db, tenants, max_delay)).await
    }

    /// One round of `serve` for every queue: lease, attempt, record. Tests use it to go step by step. Returns the number of attempts.
    ///
    /// # Errors
    /// A [`Fault`] of the database, of the look for what is due or of a record. What was leased is leased until its lease
    /// ends.
    pub async fn run_once(&self) -> Result<usize, Fault> {
        let due = self.due().await?;
        let rounds = join_all(due.iter().map(async |queue| {
            let jobs = self.lease(queue, self.leasing(true)).await;
            let ended = join_all(jobs.into_iter().map(|job| self.attempt(job))).await;
            if !ended.is_empty() && self.record(queue, &ended, None).await.is_none() {
                let alone = ended.iter().map(|ended| self.record_alone(queue, ended));
                join_all(alone).await.into_iter().collect::<Result<Vec<()>, Fault>>()?;
            }
            Ok(ended.len())
        }));
        rounds.await.into_iter().sum()
    }

    /// Attempts what is due of one connection, until nothing is.
    pub async fn run_for(self: Arc<Relay>, tenant_id: &str, destination: Destination) {
        self.serve((tenant_id.to_owned(), destination), Arc::default()).await;
    }

    /// Serves one connection until nothing of it is due. Attempts that have ended make room for others at once; a slow one holds up
    /// only itself. `more` says that something is due while others are under way.
    async fn serve(self: Arc<Relay>, queue: Queue, more: Arc<Notify>) {
        let mut under_way = JoinSet::new();
        // Each task that still has an outcome to record holds a copy.
        let unrecorded = Arc::new(());
        let leasing = || self.leasing(Arc::strong_count(&unrecorded) == 1);
        let mut jobs = self.lease(&queue, leasing()).await;
        loop {
            for job in jobs {
                let relay = Arc::clone(&self);
                under_way.spawn(async move { Some(relay.attempt(job).await) });
            }
            if under_way.is_empty() {
                return;
            }
            let next = tokio::select! {
                next = under_way.join_next() => next,
                // Also without room for another attempt: the lease corrects what a wrong clock has written.
                () = more.notified() => None,
            };
            let ended = gather(next, &mut under_way).await;
            jobs = if ended.is_empty() {
                self.lease(&queue, leasing()).await
            } else if let Some(jobs) = self.record(&queue, &ended, leasing()).await {
                jobs
            } else {
                for ended in ended {
                    let (relay, queue, unrecorded) = (Arc::clone(&self), queue.clone(), Arc::clone(&unrecorded));
                    under_way.spawn(async move {
                        if let Err(fault) = relay.record_alone(&queue, &ended).await {
                            log::warn!(
                                "an attempt could not be recorded; its lease ends, and another follows: {fault}"
                            );
                        }
                        drop(unrecorded);
                        None
                    });
                }
                Vec::new()
            };
        }
    }

    /// The limits of the next lease; `None` when the relay is stopping.
    fn leasing(&self, takes_over: bool) -> Option<LeasePolicy> {
        (!self.stopping.load(Ordering::Relaxed)).then_some(LeasePolicy { takes_over, ..self.leasing })
    }

    /// Leases what is due of a connection. A fault is logged, and changes nothing for the others.
    async fn lease(&self, queue: &Queue, leasing: Option<LeasePolicy>) -> Vec<Job> {
        let Some(leasing) = leasing else { return Vec::new() };
        let ((tenant_id, destination), outage) = (queue.clone(), self.outage.clone());
        let lease = move |db: &mut Db| {
            Ok(Committed { lost: Vec::new(), next: lease::lease(db, &tenant_id, destination, outage.limit(leasing))? })
        };
        let jobs = self.jobs(queue, lease).await;
        jobs.inspect_err(|fault| log::warn!("the relay cannot lease for {}: {fault}", queue.0)).unwrap_or_default()
    }

    /// Records attempts of one connection, and leases by `leasing` what comes next, in one transaction. `None`: nothing was written.
    /// One of them may be to blame; then each is to be recorded alone, so that it does not hold up the others.
    async fn record(&self, queue: &Queue, ended: &[FinishedAttempt], leasing: Option<LeasePolicy>) -> Option<Vec<Job>> {
        let (policy, key, attempts, outage) = (self.policy, queue.clone(), ended.to_vec(), self.outage.clone());
        let commit = move |db: &mut Db| {
            record::commit_attempts(db, &key, &attempts, &policy, leasing.map(|leasing| outage.limit(leasing)))
        };
        let jobs = self.jobs(queue, commit).await;
        jobs.inspect_err(|fault| log::warn!("{} attempts are not written down yet: {fault}", ended.len())).ok()
    }

    async fn record_alone(&self, queue: &Queue, ended: &FinishedAttempt) -> Result<(), Fault> {
        let lost = record::record_alone(&self.pool, queue, ended, self.policy).await?;
        self.tell_lost(&lost);
        Ok(())
    }

    fn tell_lost(&self, messages: &[String]) {
        for message_id in messages {
            self.metrics.count_lost_lease();
            log::warn!(
                "an attempt of {message_id} lost its lease before it was recorded: another relay has it, and looks first"
            );
        }
    }

    /// Runs a transaction that leases, and pairs its messages with their transport.
    ///
    /// A slow database may commit after the pool has stopped waiting. Nobody would send these messages, and nobody would know that: so
    /// they are given back.
    async fn jobs(
        &self,
        (tenant_id, _): &Queue,
        transaction: impl FnOnce(&mut Db) -> Result<Committed, Fault> + Send + 'static,
    ) -> Result<Vec<Job>, Fault> {
        // Leases count from here, so they end slightly earlier for this relay than in the database.
        let asked_at = Instant::now();
        let (hand_over, mut handed_over) = oneshot::channel();
        let work = move |db: &mut Db| match hand_over.send(transaction(db)?) {
            Err(Committed { next: Some((connection, unsent)), .. }) => record::give_back(db, &connection, &unsent),
            _ => Ok(()),
        };
        let worked = self.pool.run_for(tenant_id, work).await;
        handed_over.close();
        let Ok(Committed { lost, next }) = handed_over.try_recv() else { return worked.map(|()| Vec::new()) };
        self.tell_lost(&lost);
        let Some((connection, leased)) = next else { return Ok(Vec::new()) };
        let transport = self.destinations.open(&connection);
        Ok(leased.into_iter().map(|leased| Job { transport: transport.clone(), leased, asked_at }).collect())
    }

    /// One attempt.
    async fn attempt(&self, job: Job) -> FinishedAttempt {
        let Job { transport, leased, asked_at } = job;
        if leased.reclaimed {
            self.metrics.count_reclaimed();
        }
        let report = match transport {
            // A message whose relays keep dying has a retry budget like any other.
            _ if leased.reclaimed && retry::is_spent(&leased, &self.policy.retry) => {
                Report::for_a_person(&leased, "its relays stopped over it, again and again")
            }
            _ if leased.elsewhere => {
                let detail = "it may have arrived at the address that was connected before; look there first";
                Report::for_a_person(&leased, detail)
            }
            Ok(transport) => transport.deliver(&leased, &self.policy, asked_at).await,
            Err(failure) => Report::not_connected(&leased, failure),
        };
        let name = Outcome::of(&report.answer).as_str();
        self.metrics.count_attempt(leased.kind.as_str(), name);
        log::info!(
            target: "order_service::delivery",
            "trace_id={} tenant={} operation={} order={} message={} kind={} attempt={} outcome={} detail={:?}",
            leased.trace_id, leased.tenant_id, leased.operation_id, leased.order_id, leased.message_id, leased.kind.as_str(),
            leased.number, name, outcome::detail(&report.answer),
        );
        FinishedAttempt { leased, report }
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
    asked_at: Instant,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_lease_is_taken_over_right_after_an_outage_of_the_database() {
        let leasing = LeasePolicy { parallel: 1, length: Duration::ZERO, max_delay: Duration::ZERO, takes_over: true };
        let outage = Outage::default();
        let of_a_waiting_transaction = outage.clone();
        assert!(of_a_waiting_transaction.limit(leasing).takes_over);
        outage.goes_on();
        assert!(!of_a_waiting_transaction.limit(leasing).takes_over);
        *outage.0.lock().unwrap() = Instant::now().checked_sub(2 * Outage::GRACE);
        assert!(outage.limit(leasing).takes_over);
    }
}
