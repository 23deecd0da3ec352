//! The checks of a receiver: concurrent lookups, in the request slots that its deliveries leave free.
//!
//! A connection has `ORDERS_RELAY_PARALLEL` slots across all processes. A lookup begins whenever one
//! is free. The relay takes no notice of checks, so a delivery never waits for one.
//!
//! Every ten seconds a round ends: its result is stored, and the connection is read again. The checks
//! in flight carry on into the next round.

use std::future::pending;
use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use connector::erp::Gateway;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::connectors;
use order_service::db::{Db, DbError, Timestamp};
use tokio::time::{Instant, sleep};

use super::leases::Room;
use super::worker::{Outcome, Reading, Worker, retry_after};
use super::{Checker, Memory, RoundResult};
use crate::queries::due_checks::DueCheck;

/// How long a round lasts if its checks don't run out.
const ROUND: Duration = Duration::from_secs(10);

/// How often to look for a free slot and a due check while no lookup finishes.
const RETRY: Duration = Duration::from_millis(250);

/// A check frees its slot when the response arrives, and may then wait for a slow disk. This limits
/// how many reports are in memory.
const CHECKS_PER_SLOT: usize = 4;

/// The checks that this process has in flight for one receiver.
pub(super) struct Lookups<'a> {
    checker: &'a Checker,
    memory: &'a mut Memory,
    in_flight: FuturesUnordered<LocalBoxFuture<'a, Progress>>,
    /// How many of them wait for the receiver's response.
    requests: usize,
    /// Whether further checks may be due.
    has_more: bool,
    /// Whether a check has come further since the last look for due checks.
    has_progressed: bool,
    result: RoundResult,
    database_error: Option<DbError>,
}

/// A receiver, with the settings that it had when a round began.
struct Receiver {
    erp: Connection,
    gateway: Box<dyn Gateway>,
}

/// How far a check has come.
struct Progress {
    receiver: Arc<Receiver>,
    due: DueCheck,
    step: Step,
}

enum Step {
    Responded(Result<Reading, DbError>),
    Finished(Result<Outcome, DbError>),
}

impl<'a> Lookups<'a> {
    /// Performs checks until none is left that may begin. The first round begins `now`.
    pub(super) async fn run(
        checker: &'a Checker,
        memory: &'a mut Memory,
        erp: Connection,
        now: Timestamp,
    ) -> Result<(), DbError> {
        let mut lookups = Lookups {
            checker,
            memory,
            in_flight: FuturesUnordered::new(),
            requests: 0,
            has_more: true,
            has_progressed: false,
            result: RoundResult::default(),
            database_error: None,
        };

        let result = lookups.run_rounds(erp, now).await;
        while !lookups.in_flight.is_empty() {
            lookups.advance().await;
        }
        result
    }

    async fn run_rounds(&mut self, mut erp: Connection, mut now: Timestamp) -> Result<(), DbError> {
        let checker = self.checker;

        while let Some(gateway) = self.beside(checker.open(&erp)).await? {
            let receiver = Arc::new(Receiver { erp, gateway });
            let is_finished = self.run_round(&receiver, now).await?;

            let result = mem::take(&mut self.result);
            self.beside(checker.end_round(&receiver.erp, result))
                .await?;
            if is_finished {
                break;
            }

            let tenant_id = receiver.erp.tenant_id.clone();
            let reload = move |db: &mut Db| {
                let erp = connection::find(db, &tenant_id, Destination::Erp)?;
                Ok((erp, db.now()?))
            };
            (erp, now) = match self.beside(checker.lane.read(reload)).await? {
                (Some(erp), now) if is_active_receiver(&erp) => (erp, now),
                _ => break,
            };
        }
        Ok(())
    }

    /// Returns whether nothing is left to do. For `due_by`, see
    /// [`next_batch`](crate::queries::due_checks::next_batch).
    async fn run_round(
        &mut self,
        receiver: &Arc<Receiver>,
        due_by: Timestamp,
    ) -> Result<bool, DbError> {
        let checker = self.checker;
        let ends_at = Instant::now() + ROUND;
        self.has_more = true;

        loop {
            self.has_progressed = false;
            if let Some(error) = self.database_error.take() {
                return Err(error);
            }
            if let Some(pause) = self.result.pause.take() {
                self.beside(checker.hold_back(&receiver.erp, pause)).await?;
            }
            if checker.is_paced() && Instant::now() >= ends_at {
                return Ok(false);
            }

            if let Some(room) = self.room() {
                // A check that finishes meanwhile may set this again.
                self.has_more = false;
                let take = checker
                    .leases
                    .take(&checker.lane, &receiver.erp, due_by, room);
                let taken = self.beside(take).await?;

                self.has_more |= taken.has_more;
                if taken.has_erp_changed && checker.is_paced() {
                    return Ok(false);
                }
                for due in taken.checks {
                    self.look_up(Arc::clone(receiver), due);
                }
            }

            if self.has_progressed {
                continue;
            }
            let waits_for_slot = self.has_more && checker.is_paced();
            if self.in_flight.is_empty() && !waits_for_slot {
                return Ok(true);
            }
            self.wait_for_news().await;
        }
    }

    /// What this process has room for, or `None` if there is no point in looking for due checks.
    fn room(&self) -> Option<Room> {
        let (parallel, now) = (self.checker.limits.parallel, Instant::now());
        let spacing = &self.memory.spacing;

        let is_full =
            self.requests >= parallel || self.in_flight.len() >= CHECKS_PER_SLOT * parallel;
        if !self.has_more || is_full || spacing.is_paused(now) {
            return None;
        }

        Some(Room {
            requests: self.requests,
            has_responses: self.in_flight.len() > self.requests,
            allowance: spacing.allowance(now),
        })
    }

    /// Waits until a check has come further, or it's time to look for due checks again.
    async fn wait_for_news(&mut self) {
        let until_next_turn = self.memory.spacing.wait(Instant::now());
        let wait = if until_next_turn.is_zero() {
            RETRY
        } else {
            until_next_turn.min(RETRY)
        };

        tokio::select! {
            () = self.advance() => while self.advance().now_or_never().is_some() {},
            () = sleep(wait) => self.has_more = true,
        }
    }

    /// Awaits `work`. The checks in flight have to go on meanwhile, since one may hold the lane.
    async fn beside<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return result,
                () = self.advance() => {}
            }
        }
    }

    /// Waits until a check has come a step further, which is never if none is in flight.
    async fn advance(&mut self) {
        let Some(progress) = self.in_flight.next().await else {
            return pending().await;
        };
        let Progress {
            receiver,
            due,
            step,
        } = progress;

        self.has_progressed = true;
        if matches!(step, Step::Responded(_)) {
            self.requests -= 1;
        }

        match step {
            Step::Responded(Ok(reading)) => return self.act_on(receiver, due, reading),
            Step::Finished(Ok(outcome)) => {
                self.memory.last_success = self.memory.last_success.max(outcome.read_at());
                self.result.note(&receiver.erp, &due, &outcome);

                // What the receiver has announced usually changes the order, which is then due again.
                self.has_more |= due.is_requested();
            }
            Step::Responded(Err(error)) | Step::Finished(Err(error)) => {
                self.database_error = Some(error);
            }
        }
        self.checker.leases.forget(&receiver.erp, &due);
    }

    fn look_up(&mut self, receiver: Arc<Receiver>, due: DueCheck) {
        self.requests += 1;
        self.memory.spacing.note_start(Instant::now());

        let checker = self.checker;
        self.in_flight.push(Box::pin(async move {
            let reading = receiver.worker(checker, None).read(&due, None).await;
            Progress {
                receiver,
                due,
                step: Step::Responded(reading),
            }
        }));
    }

    fn act_on(&mut self, receiver: Arc<Receiver>, due: DueCheck, reading: Reading) {
        let (checker, last_success) = (self.checker, self.memory.last_success);

        if let Some(wanted) = reading.report.as_ref().err().and_then(retry_after)
            && checker.is_paced()
        {
            let (pause, max_pause) = (checker.pause_for(wanted), checker.limits.max_pause);
            self.memory
                .spacing
                .slow_down(Instant::now(), pause, max_pause);
        }

        self.in_flight.push(Box::pin(async move {
            let worker = receiver.worker(checker, last_success);
            let outcome = worker.finish(&due, reading).await;
            Progress {
                receiver,
                due,
                step: Step::Finished(outcome),
            }
        }));
    }
}

impl Receiver {
    fn worker<'a>(&'a self, checker: &'a Checker, last_success: Option<Timestamp>) -> Worker<'a> {
        Worker {
            lane: &checker.lane,
            erp: &self.erp,
            gateway: &*self.gateway,
            last_success,
        }
    }
}

fn is_active_receiver(erp: &Connection) -> bool {
    erp.paused_at.is_none() && connectors::is_checked(erp) && !connectors::is_polled(erp)
}
