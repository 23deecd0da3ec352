//! Checks the orders of an ERP that lists no changes, and reports one sale when it is asked.
//!
//! The queue is the table `order_checks`. Once a second, each tenant with a due check gets a
//! *round*, which asks the ERP about one order after the other. A tenant without one costs no write
//! and no request.
//!
//! Checks must never delay the delivery of orders, so a round is limited in three ways:
//!
//! - It has at most [`MAX_BATCHES`] batches of [`BATCH`] checks.
//! - The routine checks of all tenants share one [`Pace`].
//! - It ends after a batch if the tenant's messages wait, unless the ERP has requested the checks.
//!
//! With a backlog of 10,000 messages, a tenant therefore gets five routine checks a second.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use connector::Failure;
use connector::erp::{Gateway, Report, ReportRequest};
use order_service::connections::connection::Destination;
use order_service::db::{DbError, Timestamp};
use order_service::orders::lifecycle;
use order_service::outbox::{Queue, relay};
use tokio::time::{Instant, sleep_until};

use super::check::{self, Unchecked};
use super::perform::{Performer, SaleRead};
use super::reading_list::Reason;
use crate::queries::due_checks::{self, DueCheck};

/// How many checks are taken from the queue at a time. A new request waits for one batch at most.
const BATCH: i64 = 5;

/// The most batches of one round. At the [`Pace`], they end before the next round is due.
const MAX_BATCHES: usize = 8;

/// The time between two routine checks of one process, which makes 50 a second.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How long a tenant's checks rest after its ERP has been unavailable in two rounds in a row.
const OUTAGE_PAUSE: Duration = Duration::from_secs(5);

/// Spaces the routine checks of one process. A check takes only its turn here, so a slow ERP keeps
/// no other waiting.
#[derive(Debug, Default)]
pub(super) struct Pace {
    next_turn: Mutex<Option<Instant>>,
}

impl Pace {
    async fn wait_for_turn(&self) {
        sleep_until(self.reserve_turn(Instant::now())).await;
    }

    fn reserve_turn(&self, now: Instant) -> Instant {
        let mut next_turn = self
            .next_turn
            .lock()
            .unwrap_or_else(PoisonError::into_inner);

        let turn = next_turn.map_or(now, |next| next.max(now));
        *next_turn = Some(turn + CHECK_INTERVAL);
        turn
    }
}

/// One round of checks of one ERP.
pub(super) struct Round<'a> {
    pub(super) performer: Performer<'a>,
    pub(super) gateway: &'a dyn Gateway,
    pub(super) pace: &'a Pace,
}

/// Why a check has no result.
pub(super) struct CheckFailure {
    /// The explanation for operators.
    pub(super) detail: String,
    /// How long the ERP is to be left alone. `None` if the failure concerns only one order.
    pub(super) pause: Option<Duration>,
}

impl CheckFailure {
    /// The failure of a request. `was_failing` says that the previous round has failed too.
    pub(super) fn of(failure: &Failure, was_failing: bool) -> CheckFailure {
        let outage_pause = if was_failing {
            OUTAGE_PAUSE
        } else {
            Duration::ZERO
        };

        let pause = match failure {
            Failure::Crashed(_) | Failure::StaleLookup => None,
            Failure::Unavailable {
                retry_after: Some(requested),
                ..
            } => Some(outage_pause.max(*requested)),
            _ => Some(outage_pause),
        };

        CheckFailure {
            detail: failure.to_string(),
            pause,
        }
    }
}

impl Round<'_> {
    /// Performs due checks. Returns the last failure, if there was one.
    pub(super) async fn run(&self) -> Result<Option<CheckFailure>, DbError> {
        let mut last_failure = None;

        for _ in 0..MAX_BATCHES {
            let batch = self.next_batch().await?;

            for due in &batch {
                let Some(failure) = Box::pin(self.check(due)).await? else {
                    continue;
                };
                if failure.pause.is_some() {
                    return Ok(Some(failure));
                }
                last_failure = Some(failure);
            }

            // Requests come first in the queue, so the last check shows whether more may follow.
            let Some(last) = batch.last() else {
                break;
            };
            if !last.is_requested && self.do_messages_wait().await? {
                break;
            }
        }

        Ok(last_failure)
    }

    async fn next_batch(&self) -> Result<Vec<DueCheck>, DbError> {
        let tenant_id = self.performer.erp.tenant_id.clone();

        let reads = &self.performer.pools.reads;
        reads
            .run(move |db| due_checks::due(db, &tenant_id, BATCH))
            .await
    }

    async fn do_messages_wait(&self) -> Result<bool, DbError> {
        let tenant_id = self.performer.erp.tenant_id.clone();

        let reads = &self.performer.pools.reads;
        reads
            .run(move |db| {
                for destination in Destination::Erp.sharing() {
                    let queue = Queue {
                        tenant_id: tenant_id.clone(),
                        destination,
                    };
                    if relay::due::has_due(db, &queue)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            })
            .await
    }

    /// Asks the ERP about one order, and acts on its report. An order without a result moves back in
    /// the queue, so that it holds up no other.
    async fn check(&self, due: &DueCheck) -> Result<Option<CheckFailure>, DbError> {
        if !due.is_requested {
            self.pace.wait_for_turn().await;
        }

        let (read_at, delivered_messages) = self.begin(due).await?;
        let request = ReportRequest {
            reference: &due.reference,
            delivered_messages,
            now: read_at,
        };

        let sale = match self.gateway.report(request).await {
            Ok(Report::Sale(sale)) => Some(sale),
            Ok(Report::NoSale) => None,
            Ok(Report::NotReported) => {
                self.leave_unchecked(due, read_at, Unchecked::NotReported)
                    .await?;
                return Ok(None);
            }
            Ok(Report::Invalid(detail)) => {
                self.leave_unchecked(due, read_at, Unchecked::Invalid(detail))
                    .await?;
                return Ok(None);
            }
            Err(failure) => {
                self.leave_unchecked(due, read_at, Unchecked::Failed)
                    .await?;
                let was_failing = self.performer.erp.poll_error.is_some();
                return Ok(Some(CheckFailure::of(&failure, was_failing)));
            }
        };

        // Nothing says which part of a report has changed, so its tracking data always counts.
        let read = SaleRead {
            reference: &due.reference,
            sale: sale.as_deref(),
            read_at,
            reason: Reason::Goods,
        };
        let Err(problem) = self.performer.sync(read).await else {
            return Ok(None);
        };

        self.leave_unchecked(due, read_at, Unchecked::Failed)
            .await?;
        Ok(Some(CheckFailure {
            detail: problem.detail,
            pause: None,
        }))
    }

    /// The time of the read, and how many of the order's messages were delivered by then.
    async fn begin(&self, due: &DueCheck) -> Result<(Timestamp, usize), DbError> {
        let tenant_id = self.performer.erp.tenant_id.clone();
        let order_id = due.order_id.clone();

        let reads = &self.performer.pools.reads;
        reads
            .run(move |db| {
                let delivered = lifecycle::count_delivered(db, &tenant_id, &order_id)?;
                Ok((db.now()?, delivered))
            })
            .await
    }

    async fn leave_unchecked(
        &self,
        due: &DueCheck,
        read_at: Timestamp,
        why: Unchecked,
    ) -> Result<(), DbError> {
        let tenant_id = self.performer.erp.tenant_id.clone();
        let due = due.clone();

        let writes = &self.performer.pools.writes;
        writes
            .run(move |db| check::store_unchecked(db, &tenant_id, &due, read_at, &why))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_spaced_and_are_not_saved_up() {
        let pace = Pace::default();
        let start = Instant::now();
        let later = start + Duration::from_mins(1);

        let turns = [start, start, later, later].map(|now| pace.reserve_turn(now));

        assert_eq!(
            turns,
            [start, start + CHECK_INTERVAL, later, later + CHECK_INTERVAL]
        );
    }
}
