//! Checks each order against its sale in the ERP. The check records shipments, tracking numbers,
//! returns and cancellations, and compares the order with the ERP's own figures.
//!
//! There is one queue, the table `order_checks`, and one `worker` that performs its checks. Everything
//! else only makes a check due: a change of the order, the end of a message, the `poll` of an ERP's
//! changes, a receiver's request, `erp reconcile`, and the `schedule` that follows each check.
//!
//! Once a second the [`Checker`] finds the ERPs that are to be polled or have a due check, and gives
//! each a *round*. That of a polled ERP is its poll, and then its due checks, one after the other. A
//! receiver gets a steady flow of concurrent `lookups`. A tenant that has neither costs no statement
//! of its own. The `throttle` and the `spacing` keep all checks out of the way of deliveries.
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
use order_service::connections::connection::Connection;
use order_service::connections::connectors::{self, Gateways};
use order_service::connections::outage;
use order_service::db::{Db, DbError, Pools, Timestamp};
use order_service::id::TenantId;
use order_service::outbox::relay::Relay;

use crate::queries::due_checks::{self, DueCheck, Limits};
use crate::queries::{self, poll::POLL_INTERVAL};

pub mod check;
mod interruption;
mod leases;
mod listing;
mod lookups;
pub(crate) mod perform;
pub mod plan;
mod poll;
mod reading_list;
mod schedule;
pub(crate) mod spacing;
pub(crate) mod throttle;
pub(crate) mod worker;

use leases::Leases;
use lookups::Lookups;
pub use perform::CLIENT;
use perform::SCOPES;
use poll::Poll;
use spacing::Spacing;
use throttle::{Lane, Pace};
use worker::{Outcome, Worker, retry_after};

/// How often to look for rounds that are due.
const TICK: Duration = Duration::from_secs(1);

/// An ERP is down when the checks of this many orders begin to fail, one after the other.
const MAX_NEW_FAILURES: u8 = 3;

/// The least time for which an ERP that is down is left alone.
const OUTAGE_PAUSE: Duration = Duration::from_secs(5);

/// How often to look for checks that a wrong clock has scheduled.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// Runs the rounds of all tenants.
pub struct Checker {
    lane: Lane,
    gateways: Arc<Gateways>,
    /// `None` without a relay to make way for.
    pace: Option<Pace>,
    limits: Limits,
    leases: Leases,
    memories: Mutex<HashMap<TenantId, Memory>>,
}

/// What this process remembers of an ERP between two rounds.
#[derive(Default)]
struct Memory {
    poll: Option<Poll>,
    /// See [`Worker::last_success`].
    last_success: Option<Timestamp>,
    spacing: Spacing,
}

/// What a round has learned about its ERP.
#[derive(Default)]
struct RoundResult {
    has_tried_a_check: bool,
    has_read_a_sale: bool,
    /// What the connection is to show.
    error: Option<String>,
    /// How many rounds have [failed in a row](outage), including this one.
    failures: i32,
    /// For how long the ERP wants to be left alone, if it's down. Zero if it doesn't say.
    pause: Option<Duration>,
    /// How many orders have begun to fail since a check last succeeded.
    new_failures: u8,
}

impl RoundResult {
    /// Takes note of a finished check.
    fn note(&mut self, erp: &Connection, due: &DueCheck, outcome: &Outcome) {
        self.has_tried_a_check = true;
        self.has_read_a_sale |= outcome.read_at().is_some();

        if let Outcome::Failed(failure) = outcome {
            if !failure.is_of_sale {
                let error = format!("Cannot compare the orders with the ERP: {}", failure.detail);
                self.error = Some(error);
                self.failures = outage::count_failure(erp.poll_failures, failure.is_transient);
            }

            self.new_failures += u8::from(!due.is_failing());
            let is_down = self.new_failures >= MAX_NEW_FAILURES;
            self.pause = self
                .pause
                .max(failure.pause)
                .max(is_down.then_some(Duration::ZERO));
        }
        if self.pause.is_some() || !matches!(outcome, Outcome::Failed(_)) {
            self.new_failures = 0;
        }

        // An ERP that has described one sale in this round isn't down because another check failed.
        if self.has_read_a_sale {
            self.failures = 0;
        }
    }

    /// Takes note that the ERP can't be polled or opened.
    fn note_outage(&mut self, erp: &Connection, failure: &connector::Failure) {
        let error = format!("Cannot fetch shipments and cancellations from the ERP: {failure}");
        self.error = Some(error);
        self.failures = outage::count_failure(erp.poll_failures, failure.is_transient());
        self.pause = self
            .pause
            .max(retry_after(failure))
            .or(Some(Duration::ZERO));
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
        let limits = Limits::of(config);

        Checker {
            lane: Lane::new(pools, service),
            gateways: Arc::new(gateways),
            pace: None,
            limits,
            leases: Leases::new(limits),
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
    pub async fn run(&self) {
        let rounds = background::keyed(
            "checks",
            TICK,
            async || self.due().await,
            |(erp, _)| erp.tenant_id.to_string(),
            async |(erp, now): (Connection, Timestamp)| self.serve(erp, now).await,
        );
        let reset = async || self.reset_future_checks().await;
        let clock_checks = background::every("checks' clock check", CLOCK_CHECK_INTERVAL, reset);

        tokio::join!(rounds, clock_checks);
    }

    /// Gives back the checks that were under way when [`Checker::run`] was dropped, so that the next
    /// process doesn't have to wait for their leases to end.
    pub async fn release_leases(&self) {
        if let Err(error) = self.leases.release(&self.lane).await {
            log::warn!(error:%; "cannot release the leases of checks; they will expire");
        }
    }

    /// Runs each round that is due, once.
    pub async fn run_once(&self) -> Result<(), DbError> {
        self.reset_future_checks().await?;
        for (erp, now) in self.due().await? {
            Box::pin(self.serve(erp, now)).await?;
        }
        Ok(())
    }

    async fn reset_future_checks(&self) -> Result<(), DbError> {
        while self.lane.write(due_checks::reset_future).await? {}
        Ok(())
    }

    /// The ERPs whose round is due, each with the current time.
    async fn due(&self) -> Result<Vec<(Connection, Timestamp)>, DbError> {
        let max_pause = self.limits.max_pause;
        let due = move |db: &mut Db| {
            let now = db.now()?;
            let erps = queries::poll::due(db, now, max_pause)?;
            Ok(erps.into_iter().map(|erp| (erp, now)).collect())
        };
        self.lane.read(due).await
    }

    /// Performs the due work of one ERP.
    async fn serve(&self, erp: Connection, now: Timestamp) -> Result<(), DbError> {
        let tenant_id = erp.tenant_id.clone();
        let mut memory = self.memories().remove(&tenant_id).unwrap_or_default();

        let result = if connectors::is_polled(&erp) {
            Box::pin(self.poll_and_check(&erp, &mut memory, now)).await
        } else {
            Box::pin(Lookups::run(self, &mut memory, erp, now)).await
        };

        self.memories().insert(tenant_id, memory);
        result
    }

    /// The round of a polled ERP, unless another process has claimed it.
    async fn poll_and_check(
        &self,
        erp: &Connection,
        memory: &mut Memory,
        now: Timestamp,
    ) -> Result<(), DbError> {
        let (claimant, max_pause) = (erp.clone(), self.limits.max_pause);
        let claim = move |db: &mut Db| queries::poll::claim(db, &claimant, now, max_pause);
        if !self.lane.write(claim).await? {
            return Ok(());
        }
        let Some(gateway) = self.open(erp).await? else {
            return Ok(());
        };

        let next_round = Instant::now() + POLL_INTERVAL;
        let poll = Poll::resume(memory.poll.take(), erp, queries::poll::cursor(erp, now));
        let poll = memory.poll.insert(poll);
        let poll_failure = poll.run(&self.lane, erp, &*gateway, now).await?;

        let mut worker = Worker {
            lane: &self.lane,
            erp,
            gateway: &*gateway,
            last_success: memory.last_success,
        };
        let mut result = self.check_pages(&mut worker, next_round).await?;
        memory.last_success = worker.last_success;

        if let Some(failure) = poll_failure {
            result.note_outage(erp, &failure);
        }
        self.end_round(erp, result).await
    }

    /// Performs the checks of a polled ERP until none is due, the ERP is down, or it is time for the
    /// `next_round`. So a backlog holds up no poll, and each poll puts its shipments at the head of
    /// the queue.
    async fn check_pages(
        &self,
        worker: &mut Worker<'_>,
        next_round: Instant,
    ) -> Result<RoundResult, DbError> {
        let is_time_up = || self.is_paced() && Instant::now() >= next_round;
        let due_by = self.lane.read(Db::now).await?;
        let mut result = RoundResult::default();

        loop {
            let (erp, limits) = (worker.erp.clone(), self.limits);
            let take = move |db: &mut Db| due_checks::next_batch(db, &erp, due_by, PAGE, limits);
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
                let reading = worker.read(due, page.as_ref()).await?;
                let outcome = worker.finish(due, reading).await?;
                worker.last_success = worker.last_success.max(outcome.read_at());
                result.note(worker.erp, due, &outcome);

                // A failure may have been a timeout, and so may the next.
                let has_failed = matches!(outcome, Outcome::Failed(_));
                if result.pause.is_some() || (has_failed && is_time_up()) {
                    return Ok(result);
                }
            }

            let was_last_batch = !is_requested && checks.len() < PAGE;
            if was_last_batch || is_time_up() {
                return Ok(result);
            }
        }
    }

    /// The gateway of an ERP. If its settings give none, that ends the round.
    async fn open(&self, erp: &Connection) -> Result<Option<Box<dyn Gateway>>, DbError> {
        let failure = match self.gateways.open(erp) {
            Ok(gateway) => return Ok(Some(gateway)),
            Err(failure) => failure,
        };

        let mut result = RoundResult::default();
        result.note_outage(erp, &failure);
        self.end_round(erp, result).await?;
        Ok(None)
    }

    /// For how long to leave an ERP alone that is down, and has asked for this long.
    fn pause_for(&self, wanted: Duration) -> Duration {
        wanted.min(self.limits.max_pause).max(OUTAGE_PAUSE)
    }

    /// Makes all processes leave an ERP alone that is down, and has asked for this long.
    async fn hold_back(&self, erp: &Connection, wanted: Duration) -> Result<(), DbError> {
        let (erp, pause, max_pause) = (erp.clone(), self.pause_for(wanted), self.limits.max_pause);
        let hold = move |db: &mut Db| queries::poll::hold_back(db, &erp, pause, max_pause);
        self.lane.write(hold).await
    }

    /// Stores the pause and the error of a round, or clears the error of an earlier round.
    async fn end_round(&self, erp: &Connection, result: RoundResult) -> Result<(), DbError> {
        if let Some(pause) = result.pause {
            self.hold_back(erp, pause).await?;
        }

        let was_failing = erp.poll_error.is_some();
        if result.error.is_none() && !was_failing {
            return Ok(());
        }

        // An outage is logged when it begins, and not in each round.
        if let Some(reason) = &result.error
            && !was_failing
        {
            let tenant = erp.tenant_id.as_str();
            log::warn!(tenant, reason = reason.as_str(); "ERP poll failed");
        }

        let erp = erp.clone();
        let end = move |db: &mut Db| {
            // While the failed checks wait for their next try, nothing shows that the ERP works again.
            let proves_nothing = result.error.is_none() && !result.has_tried_a_check;
            if proves_nothing && due_checks::is_any_failing(db, &erp.tenant_id)? {
                return Ok(());
            }

            queries::poll::set_error(db, &erp, result.error.as_deref(), result.failures)
        };
        self.lane.write(end).await
    }

    /// Whether it runs [beside](Checker::beside) a relay, and so takes its time.
    fn is_paced(&self) -> bool {
        self.pace.is_some()
    }

    fn memories(&self) -> MutexGuard<'_, HashMap<TenantId, Memory>> {
        self.memories.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
