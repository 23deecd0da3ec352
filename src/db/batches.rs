//! Long jobs of a command, split into short transactions so that new orders never wait for long.

use std::thread;
use std::time::{Duration, Instant};

use super::{Db, DbError, LOCK_WAIT};

/// A transaction takes no further step once it has lasted this long.
const BATCH_TIME: Duration = Duration::from_millis(50);

impl Db {
    /// Calls `step` until it returns `false`. Each transaction takes as many steps as fit into 50
    /// ms, so a step must be small.
    ///
    /// # Errors
    /// The first error, which rolls back only the current transaction.
    pub fn repeat_in_batches(
        &mut self,
        mut step: impl FnMut(&mut Db) -> Result<bool, DbError>,
    ) -> Result<(), DbError> {
        loop {
            let (has_more, began) = self.transaction(LOCK_WAIT, |db| {
                let began = Instant::now();
                while step(db)? {
                    if began.elapsed() >= BATCH_TIME {
                        return Ok((true, began));
                    }
                }
                Ok((false, began))
            })?;
            self.checkpoint_if_long()?;
            if !has_more {
                return Ok(());
            }

            self.yield_writer(began);
        }
    }

    /// Like [`Db::repeat_in_batches`], with one step for each item.
    pub fn for_each_in_batches<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut step: impl FnMut(&mut Db, T) -> Result<(), DbError>,
    ) -> Result<(), DbError> {
        let mut items = items.into_iter().peekable();
        if items.peek().is_none() {
            return Ok(());
        }

        self.repeat_in_batches(|db| {
            if let Some(item) = items.next() {
                step(db, item)?;
            }
            Ok(items.peek().is_some())
        })
    }

    /// Pauses for as long as the write that `began` then has taken. SQLite has no queue for its
    /// write lock, so a running service needs gaps to get it.
    pub fn yield_writer(&self, began: Instant) {
        if matches!(self, Db::Sqlite(_)) {
            #[expect(
                clippy::disallowed_methods,
                reason = "the pause is for other processes"
            )]
            thread::sleep(began.elapsed());
        }
    }
}
