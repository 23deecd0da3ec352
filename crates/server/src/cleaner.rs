//! The cleaner: deletes stored responses after the response TTL, and idempotency keys after the key
//! retention. It only frees space. Expiry depends on the database's clock (see
//! [`order_service::idempotency::claim`]), so clients cannot observe whether it has run.
//!
//! It uses small transactions, and on PostgreSQL a background connection, so requests rarely wait
//! for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use order_service::background;
use order_service::db::{Db, DbError, Pool};
use order_service::telemetry::metrics::Metrics;

mod sweep;

pub use sweep::{Batch, Due, Sweep, SweepStep, due};

/// The cleanup job. It uses one connection at a time.
#[allow(missing_debug_implementations, reason = "the pool has no Debug")]
pub struct Cleaner {
    connection: Pool,
}

/// Begins a sweep with short transactions. Batches are smaller on SQLite, where they block all
/// other writes and a row may be a megabyte.
fn begin_sweep(db: &mut Db) -> Result<Sweep, DbError> {
    let rows = if matches!(db, Db::Sqlite(_)) { 20 } else { 500 };
    Sweep::begin(db, rows)
}

/// After each batch the cleaner sleeps this many times as long as the batch took, including its
/// wait for a connection. It thus uses at most a quarter of the time, and less under load.
const PAUSE_FACTOR: u32 = 3;

/// Work overdue by more than this means that the clock jumped ahead or the cleaner was off. It is
/// derived from the rows, so a process that starts under a wrong clock also notices.
const CLOCK_JUMP: Duration = Duration::from_hours(48);

/// How long the cleaner then waits for the clock to be corrected. Deletion is irreversible, while
/// waiting only costs space.
const GRACE_PERIOD: Duration = Duration::from_hours(24);

/// Whether the clock may have jumped ahead, for a cleaner that runs every `interval`.
fn suspects_clock_jump(sweep: &Sweep, db: &mut Db, interval: Duration) -> Result<bool, DbError> {
    // The rows also show when the grace period is over, because a process may not live that long.
    Ok(sweep.is_overdue(db, interval + CLOCK_JUMP)?
        && !sweep.clock_has_run_for(db, GRACE_PERIOD)?)
}

/// Whether a sweep now could delete rows that are due only because the clock is wrong.
///
/// # Errors
/// A database error.
pub fn clock_may_have_jumped(db: &mut Db) -> Result<bool, DbError> {
    suspects_clock_jump(&begin_sweep(db)?, db, Duration::ZERO)
}

impl Cleaner {
    /// A cleaner that uses this pool.
    #[must_use]
    pub fn new(connection: Pool) -> Cleaner {
        Cleaner { connection }
    }

    /// Sweeps with a pause of `interval` between sweeps, until the future is dropped. A running
    /// batch still finishes.
    ///
    /// A failed sweep is logged and counted, and the next one continues its work.
    pub async fn run(self, interval: Duration, metrics: Arc<Metrics>) {
        let mut clock_trusted_at = Instant::now();
        let begin = move |db: &mut Db| {
            let sweep = begin_sweep(db)?;
            let is_overdue = suspects_clock_jump(&sweep, db, interval)?;
            Ok((sweep, is_overdue))
        };
        let clean = async || {
            let (sweep, is_overdue) = self
                .connection
                .run(begin)
                .await
                .inspect_err(|_| metrics.count_sweep(false))?;
            if !is_overdue {
                clock_trusted_at = Instant::now();
            } else if clock_trusted_at.elapsed() < interval + GRACE_PERIOD {
                log::warn!(
                    target: "order_service::retention",
                    "cleanup is postponed for a day: it is days overdue, so the database's clock may have jumped; if the \
                     clock is right, 'order-service retention run --force' cleans now"
                );
                return Ok(());
            }
            let swept = self
                .finish(sweep, |batch| {
                    metrics.count_cleaned(batch.step.as_str(), batch.rows);
                })
                .await;
            metrics.count_sweep(swept.is_ok());
            swept
        };
        tokio::time::sleep(interval).await;
        background::every("cleaner", interval, clean).await;
    }

    /// Deletes everything that is due now, and calls `seen` for each non-empty batch.
    ///
    /// # Errors
    /// A [`DbError`] ends the sweep. Earlier batches stay committed.
    pub async fn run_once(&self, seen: impl FnMut(&Batch)) -> Result<(), DbError> {
        self.finish(self.connection.run(begin_sweep).await?, seen)
            .await
    }

    async fn finish(&self, mut sweep: Sweep, mut seen: impl FnMut(&Batch)) -> Result<(), DbError> {
        loop {
            let began = Instant::now();
            let (rest, batch) = self
                .connection
                .run(move |db| {
                    let batch = sweep.clean_batch(db)?;
                    Ok((sweep, batch))
                })
                .await?;
            sweep = rest;
            let Some(batch) = batch else { return Ok(()) };
            if batch.rows > 0 {
                seen(&batch);
            }
            tokio::time::sleep(began.elapsed() * PAUSE_FACTOR).await;
        }
    }
}
