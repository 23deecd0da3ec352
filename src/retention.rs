//! The cleaner: it drops recorded bodies past the replay window and forgets keys past the key memory, so that the database
//! does not grow for ever. It decides nothing. Whether a key is spent or forgotten is a matter of its time and of the
//! database's clock ([`crate::idempotency::claim`]); a client cannot tell whether the cleaner has been.
//!
//! It has a timer and small transactions of its own, and on PostgreSQL a connection, so that others hardly wait for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::db::{Db, DbError, Pool};
use crate::metrics::Metrics;
use crate::worker;

mod sweep;

pub use sweep::{Batch, Due, Step, Sweep, due};

/// Cleans with the one connection of a pool.
#[allow(missing_debug_implementations, reason = "the pool has no Debug")]
pub struct Cleaner {
    connection: Pool,
}

/// Begins a sweep whose transactions hold up others for a moment only. On SQLite everybody waits while a row is overwritten, and a row
/// may have a megabyte.
fn begin_sweep(db: &mut Db) -> Result<Sweep, DbError> {
    let rows = if matches!(db, Db::Sqlite(_)) { 20 } else { 500 };
    Sweep::begin(db, rows)
}

/// After each batch the cleaner rests for this many times as long as the batch took, its wait for a turn included: it uses
/// at most a quarter of the time, and less when the database is busy.
const REST: u32 = 3;

/// Work that is overdue by more than this means a clock that jumped ahead, or a cleaner that was off. The rows tell it, so that a
/// process which starts under a wrong clock notices, too.
const JUMP: Duration = Duration::from_hours(48);

/// How long the cleaner then waits for the clock to come back. What it removes is gone; to wait costs only space.
const DOUBT: Duration = Duration::from_hours(24);

/// Whether the clock may have jumped ahead, for a cleaner that works every `interval`.
fn is_in_doubt(sweep: &Sweep, db: &mut Db, interval: Duration) -> Result<bool, DbError> {
    // The rows end the doubt, too: a process may not live for a day.
    Ok(sweep.is_overdue(db, interval + JUMP)? && !sweep.clock_has_run_for(db, DOUBT)?)
}

/// Whether a sweep now could remove what only a wrong clock has made due.
///
/// # Errors
/// A [`DbError`] of the database.
pub fn clock_may_have_jumped(db: &mut Db) -> Result<bool, DbError> {
    is_in_doubt(&begin_sweep(db)?, db, Duration::ZERO)
}

impl Cleaner {
    /// A cleaner on this connection.
    #[must_use]
    pub fn new(connection: Pool) -> Cleaner {
        Cleaner { connection }
    }

    /// Sweeps, and again `interval` after each sweep has ended, until the future is dropped. A batch that has begun then
    /// still comes to its end.
    ///
    /// A sweep that fails is logged and counted; the next one begins where it stopped.
    pub async fn run(self, interval: Duration, metrics: Arc<Metrics>) {
        let mut clock_trusted_at = Instant::now();
        let begin = move |db: &mut Db| {
            let sweep = begin_sweep(db)?;
            let is_overdue = is_in_doubt(&sweep, db, interval)?;
            Ok((sweep, is_overdue))
        };
        let clean = async || {
            let (sweep, is_overdue) = self.connection.run(begin).await.inspect_err(|_| metrics.count_sweep(false))?;
            if !is_overdue {
                clock_trusted_at = Instant::now();
            } else if clock_trusted_at.elapsed() < interval + DOUBT {
                log::warn!(
                    "the cleaner waits for a day: its work is days overdue, so the database's clock may have jumped; if the \
                     clock is right, 'order-service retention run --force' cleans now"
                );
                return Ok(());
            }
            let swept = self.finish(sweep, |batch| metrics.count_cleaned(batch.step.as_str(), batch.rows)).await;
            metrics.count_sweep(swept.is_ok());
            swept
        };
        tokio::time::sleep(interval).await;
        worker::every("cleaner", interval, clean).await;
    }

    /// Cleans all that is due now, batch by batch, and tells `seen` of each batch that did something.
    ///
    /// # Errors
    /// A [`DbError`] ends the sweep; the batches before it are done.
    pub async fn run_once(&self, seen: impl FnMut(&Batch)) -> Result<(), DbError> {
        self.finish(self.connection.run(begin_sweep).await?, seen).await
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
            tokio::time::sleep(began.elapsed() * REST).await;
        }
    }
}
