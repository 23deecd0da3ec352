//! Checks each order against its sale in the ERP. The check records shipments, tracking numbers,
//! returns and cancellations, and compares the order with the ERP's own figures.
//!
//! There is one queue, the table `order_checks`, and one `worker` that performs its checks. Everything
//! else only makes a check due: a change of the order, the end of a message, the `poll` of an ERP's
//! changes, a receiver's request, `erp reconcile`, and the `schedule` that follows each check.
//!
//! Once a second the [`Checker`] finds the ERPs that are to be polled or have a due check, and gives
//! each a *round*. That of a polled ERP is its poll, and then its due checks, one after the other. That
//! of a receiver consists of concurrent `lookups`. A tenant that has neither costs no statement of its
//! own. The `throttle` keeps all rounds out of the way of deliveries.
//!
//! Each sale is compared with our order by [`plan`], and each difference becomes a command or an
//! issue (`perform`). So a repeated check has no effect.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use connector::erp::Gateway;
use connector::erp::changes::PAGE;
use order_service::access::api_key::internal;
use order_service::background;
use order_service::commands::Service;
use order_service::config::Config;
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::connectors::{self, Gateways};
use order_service::connections::outage;
use order_service::db::{Db, DbError, Pools, Timestamp};
use order_service::id::TenantId;
use order_service::outbox::relay::Relay;

use crate::queries::due_checks::{self, DueCheck};
use crate::queries::{self, poll::POLL_INTERVAL};

pub mod check;
mod listing;
mod lookups;
pub(crate) mod perform;
pub mod plan;
mod poll;
mod reading_list;
mod schedule;
pub(crate) mod throttle;
pub(crate) mod worker;

use lookups::Lookups;
pub use perform::CLIENT;
use perform::SCOPES;
use poll::Poll;
use throttle::{Lane, Pace};
use worker::{Outcome, Worker};

/// How often to look for rounds that are due.
const TICK: Duration = Duration::from_secs(1);

/// A round ends when the checks of this many orders begin to fail, one after the other.
const MAX_NEW_FAILURES: u8 = 3;

/// The least time for which an ERP that is down is left alone.
const OUTAGE_PAUSE: Duration = Duration::from_secs(5);

/// How long a receiver's round lasts if its checks don't run out. Its result is then stored.
const LOOKUP_ROUND: Duration = Duration::from_secs(10);

/// Runs the rounds of all tenants.
pub struct Checker {
    lane: Lane,
    gateways: Arc<Gateways>,
    /// `None` without a relay to make way for.
    pace: Option<Pace>,
    /// How many requests an ERP may get at a time.
    parallel: usize,
    /// How long a lookup is leased.
    lease: Duration,
    memories: Mutex<HashMap<TenantId, Memory>>,
}

/// What this process remembers of an ERP between two rounds.
#[derive(Default)]
struct Memory {
    poll: Option<Poll>,
    /// See [`Worker::last_success`].
    last_success: Option<Timestamp>,
}

/// What a round has learned about its ERP.
#[derive(Default)]
struct RoundResult {
    has_tried_a_check: bool,
    /// What the connection is to show.
    error: Option<String>,
    /// How many rounds have [failed in a row](outage), including this one.
    failures: i32,
    /// How long the next round has to wait.
    pause: Duration,
    /// How many orders have begun to fail since a check last succeeded.
    new_failures: u8,
    /// Whether the round has ended only because its time was up.
    is_unfinished: bool,
}

impl RoundResult {
    /// Takes note of a finished check.
    fn note(&mut self, erp: &Connection, due: &DueCheck, outcome: &Outcome) {
        self.has_tried_a_check = true;
        let Outcome::Failed(failure) = outcome else {
            self.new_failures = 0;
            return;
        };

        if !failure.is_of_sale {
            let error = format!("Cannot compare the orders with the ERP: {}", failure.detail);
            self.error = Some(error);
            self.failures = outage::count_failure(erp.poll_failures, failure.is_transient);
        }

        self.new_failures += u8::from(!due.is_failing());
        if failure.pause.is_some() || self.new_failures >= MAX_NEW_FAILURES {
            let pause = failure.pause.unwrap_or_default().max(OUTAGE_PAUSE);
            self.pause = self.pause.max(pause);
        }
    }

    /// Whether the ERP is to be left alone, which ends the round.
    fn is_outage(&self) -> bool {
        !self.pause.is_zero()
    }
}

impl Checker {
    /// Issues an API key for the checks of an ERP, unless they have a valid one. The first check that
    /// needs a key would issue it too, but on Citus only while every worker is up.
    pub fn renew_key(db: &mut Db, erp: &Connection) -> Result<(), DbError> {
        if connectors::is_checked(erp) {
            internal::renew(db, &erp.tenant_id, CLIENT, SCOPES)?;
        }
        Ok(())
    }

    /// A checker on this database. Each of its rounds performs all due checks, as fast as it can.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools, service: Arc<Service>) -> Checker {
        let gateways = Gateways::new(config);

        Checker {
            lane: Lane::new(pools, service),
            gateways: Arc::new(gateways),
            pace: None,
            parallel: config.relay_parallel as usize,
            lease: config.lease,
            memories: Mutex::default(),
        }
    }

    /// Makes way for the deliveries of a relay, and uses its gateways. The sandbox is in their memory,
    /// so only they can report what that relay has delivered to it.
    #[must_use]
    pub fn beside(self, relay: &Relay) -> Checker {
        Checker {
            gateways: relay.gateways(),
            pace: Some(Pace::new()),
            ..self
        }
    }

    /// Runs rounds until the future is dropped. A slow ERP holds up no other.
    pub async fn run(self) {
        background::keyed(
            "checks",
            TICK,
            async || self.due().await,
            |(erp, _)| erp.tenant_id.to_string(),
            async |(erp, now): (Connection, Timestamp)| self.run_rounds(erp, now).await,
        )
        .await;
    }

    /// Runs each round that is due, once.
    pub async fn run_once(&self) -> Result<(), DbError> {
        for (erp, now) in self.due().await? {
            Box::pin(self.run_rounds(erp, now)).await?;
        }
        Ok(())
    }

    /// The ERPs whose round is due, each with the current time.
    async fn due(&self) -> Result<Vec<(Connection, Timestamp)>, DbError> {
        let due = |db: &mut Db| {
            let now = db.now()?;
            let erps = queries::poll::due(db, now)?;
            Ok(erps.into_iter().map(|erp| (erp, now)).collect())
        };
        self.lane.read(due).await
    }

    /// Runs a round. A receiver with a backlog gets the next one without waiting for a tick.
    async fn run_rounds(&self, mut erp: Connection, mut now: Timestamp) -> Result<(), DbError> {
        loop {
            let tenant_id = erp.tenant_id.clone();
            if !self.run_round(erp, now).await? {
                return Ok(());
            }

            let reload = move |db: &mut Db| {
                Ok((
                    connection::find(db, &tenant_id, Destination::Erp)?,
                    db.now()?,
                ))
            };
            (erp, now) = match self.lane.read(reload).await? {
                (Some(erp), now) if erp.paused_at.is_none() && connectors::is_checked(&erp) => {
                    (erp, now)
                }
                _ => return Ok(()),
            };
        }
    }

    /// Returns whether the round is [unfinished](RoundResult::is_unfinished).
    async fn run_round(&self, erp: Connection, now: Timestamp) -> Result<bool, DbError> {
        // Only one process polls an ERP. A receiver's checks are leased one by one.
        if connectors::is_polled(&erp) {
            let claimant = erp.clone();
            let claim = move |db: &mut Db| queries::poll::claim(db, &claimant, now);
            if !self.lane.write(claim).await? {
                return Ok(false);
            }
        }

        let mut memory = self.memories().remove(&erp.tenant_id).unwrap_or_default();
        let result = match self.gateways.open(&erp) {
            Ok(gateway) => Box::pin(self.poll_and_check(&erp, &*gateway, &mut memory, now)).await,
            Err(failure) => Ok(RoundResult {
                error: Some(cannot_fetch(&failure)),
                failures: outage::count_failure(erp.poll_failures, failure.is_transient()),
                pause: OUTAGE_PAUSE,
                ..RoundResult::default()
            }),
        };
        self.memories().insert(erp.tenant_id.clone(), memory);

        let result = result?;
        let is_unfinished = result.is_unfinished;
        self.end_round(erp, result).await?;
        Ok(is_unfinished)
    }

    async fn poll_and_check(
        &self,
        erp: &Connection,
        gateway: &dyn Gateway,
        memory: &mut Memory,
        now: Timestamp,
    ) -> Result<RoundResult, DbError> {
        let mut worker = Worker {
            lane: &self.lane,
            erp,
            gateway,
            last_success: memory.last_success,
        };

        let mut poll_failure = None;
        let mut result = if connectors::is_polled(erp) {
            let next_round = Instant::now() + POLL_INTERVAL;
            let poll = Poll::resume(memory.poll.take(), erp, queries::poll::cursor(erp, now));
            let poll = memory.poll.insert(poll);
            poll_failure = poll.run(&self.lane, erp, gateway, now).await?;

            let due_by = self.lane.read(Db::now).await?;
            self.check_pages(&mut worker, due_by, next_round).await?
        } else {
            let lookups = Lookups {
                parallel: self.parallel,
                lease: self.lease,
                due_by: now,
                ends_at: self.pace.as_ref().map(|_| Instant::now() + LOOKUP_ROUND),
            };
            lookups.run(&mut worker).await?
        };

        // An ERP that has described one sale in this round isn't down because another check failed.
        let has_read_a_sale = worker.last_success != memory.last_success;
        if has_read_a_sale {
            result.failures = 0;
        }
        memory.last_success = worker.last_success;

        if let Some(failure) = poll_failure {
            result.error = Some(cannot_fetch(&failure));
            result.failures = outage::count_failure(erp.poll_failures, failure.is_transient());
        }
        Ok(result)
    }

    /// Performs the checks of a polled ERP until none is due, the ERP is down, or it is time for the
    /// `next_round`. So a backlog holds up no poll, and each poll puts its shipments at the head of
    /// the queue.
    async fn check_pages(
        &self,
        worker: &mut Worker<'_>,
        due_by: Timestamp,
        next_round: Instant,
    ) -> Result<RoundResult, DbError> {
        let is_time_up = || self.pace.is_some() && Instant::now() >= next_round;
        let mut result = RoundResult::default();

        loop {
            let (erp, lease) = (worker.erp.clone(), self.lease);
            let take = move |db: &mut Db| due_checks::next_batch(db, &erp, due_by, PAGE, lease);
            let batch = self.lane.read(take).await?;

            let mut checks = batch.checks;
            let Some(is_requested) = checks.first().map(DueCheck::is_requested) else {
                return Ok(result);
            };
            checks.retain(|due| due.is_requested() == is_requested);

            if let Some(pace) = &self.pace
                && !is_requested
            {
                pace.wait_for_turn(checks.len(), batch.deliveries > 0).await;
            }

            let page = worker.read_page(&checks).await?;
            for due in &checks {
                let outcome = worker.check(due, page.as_ref()).await?;
                result.note(worker.erp, due, &outcome);

                // A failure may have been a timeout, and so may the next.
                let has_failed = matches!(outcome, Outcome::Failed(_));
                if result.is_outage() || (has_failed && is_time_up()) {
                    return Ok(result);
                }
            }

            let was_last_batch = !is_requested && checks.len() < PAGE;
            if was_last_batch || is_time_up() {
                return Ok(result);
            }
        }
    }

    /// Stores the error of a round, or clears that of an earlier round.
    async fn end_round(&self, erp: Connection, result: RoundResult) -> Result<(), DbError> {
        let was_failing = erp.poll_error.is_some();
        if result.error.is_none() && !was_failing && result.pause.is_zero() {
            return Ok(());
        }

        // An outage is logged when it begins, and not in each round.
        if let Some(reason) = &result.error
            && !was_failing
        {
            let tenant = erp.tenant_id.as_str();
            log::warn!(tenant, reason = reason.as_str(); "ERP poll failed");
        }

        let end = move |db: &mut Db| {
            // While the failed checks wait for their next try, nothing shows that the ERP works again.
            let proves_nothing = result.error.is_none() && !result.has_tried_a_check;
            if proves_nothing && due_checks::is_any_failing(db, &erp.tenant_id)? {
                return Ok(());
            }

            let error = result.error.as_deref();
            queries::poll::end(db, &erp, error, result.failures, result.pause)
        };
        self.lane.write(end).await
    }

    fn memories(&self) -> MutexGuard<'_, HashMap<TenantId, Memory>> {
        self.memories.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn cannot_fetch(failure: &connector::Failure) -> String {
    format!("Cannot fetch shipments and cancellations from the ERP: {failure}")
}
