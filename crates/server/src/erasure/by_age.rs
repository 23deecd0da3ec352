//! Erases old orders in batches. Each batch is one transaction, so an interrupted run leaves every
//! order either erased or untouched, and the next run continues with the remainder.

use std::collections::BTreeMap;
use std::thread;
use std::time::Instant;

use order_service::db::{Db, DbError, LOCK_WAIT};
use order_service::id::OrderId;
use order_service::orders::erase::by_age::{OldOrders, SkipReason};
use order_service::orders::erase::{self, EraseError};
use order_service::orders::rows::order::{self, OrderRow};

use super::erase_order;

/// The orders in one transaction. On SQLite, a batch blocks every other write.
const BATCH: usize = 20;

/// The old orders that can be erased, and the number of those that cannot.
#[derive(Debug)]
pub struct ErasureByAge<'a> {
    selection: OldOrders<'a>,
    order_ids: Vec<OrderId>,
    /// How many old orders are kept, by reason.
    pub skipped: BTreeMap<SkipReason, usize>,
}

impl<'a> ErasureByAge<'a> {
    /// Examines each old order and changes nothing. `on_progress` gets the number of orders examined
    /// so far and their total, and `on_found` gets each order that can be erased.
    ///
    /// # Errors
    /// [`EraseError::TooRecent`], [`EraseError::UnknownChannel`] or a database error.
    pub fn find(
        db: &mut Db,
        selection: OldOrders<'a>,
        mut on_progress: impl FnMut(usize, usize),
        mut on_found: impl FnMut(&OrderRow) -> Result<(), DbError>,
    ) -> Result<ErasureByAge<'a>, EraseError> {
        let mut erasure = ErasureByAge {
            selection,
            order_ids: Vec::new(),
            skipped: BTreeMap::new(),
        };

        let candidates = selection.ids(db)?;
        for (examined, order_id) in candidates.iter().enumerate() {
            on_progress(examined, candidates.len());
            let Some(order) = order::find(db, selection.tenant_id, order_id)? else {
                continue;
            };

            if let Some(reason) = selection.skip_reason(db, &order)? {
                *erasure.skipped.entry(reason).or_default() += 1;
            } else {
                on_found(&order)?;
                erasure.order_ids.push(order.order_id);
            }
        }
        Ok(erasure)
    }

    /// The number of orders that can be erased.
    #[must_use]
    pub fn order_count(&self) -> usize {
        self.order_ids.len()
    }

    /// Erases the orders that were found, except those that have changed since, and returns how many
    /// it erased. After each batch, `on_progress` gets the number of orders handled and their total.
    ///
    /// # Errors
    /// A database error. Earlier batches stay erased.
    pub fn execute(
        &self,
        db: &mut Db,
        reason: &str,
        mut on_progress: impl FnMut(usize, usize),
    ) -> Result<usize, DbError> {
        // This comes first, because a repeated run may find no order left.
        if !self.order_ids.is_empty() {
            erase::erase_errors_of_connections(db, self.selection.tenant_id)?;
        }

        let (mut handled, mut erased) = (0, 0);
        for batch in self.order_ids.chunks(BATCH) {
            let began = Instant::now();
            erased += db.transaction(LOCK_WAIT, |db| self.erase_batch(db, batch, reason))?;

            handled += batch.len();
            on_progress(handled, self.order_ids.len());

            // SQLite has no queue for its write lock, so a running service needs gaps to get it.
            if matches!(db, Db::Sqlite(_)) {
                #[expect(
                    clippy::disallowed_methods,
                    reason = "the pause is for other processes"
                )]
                thread::sleep(began.elapsed());
            }
        }
        Ok(erased)
    }

    fn erase_batch(&self, db: &mut Db, batch: &[OrderId], reason: &str) -> Result<usize, DbError> {
        let tenant_id = self.selection.tenant_id;
        let mut erased = 0;

        // With these locks, no new work can begin between the check and the erasure.
        for order in order::lock_all(db, tenant_id, &Vec::from_iter(batch))? {
            if self.selection.is_still_erasable(db, &order)? {
                erase_order(db, tenant_id, &order, reason)?;
                erased += 1;
            }
        }
        Ok(erased)
    }
}
