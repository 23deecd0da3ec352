//! Writes the changes of a round to the shop, in batches, each at most once.

use std::hash::{BuildHasher, RandomState};

use connector::shop::{ShopApi, ShopError, ShopErrorKind};
use connector::stock::ShopStock;

use super::plan::{Change, delta};
use super::{StockSyncer, SyncError};
use crate::store::connection::deadline::work_until;
use crate::store::shop::stock_syncs::Lease;

/// The products in one request. A shop takes twice as many, but a slow one would time out.
const BATCH: usize = 50;

/// After this many failed batches in a row, the shop is taken to be down.
const MAX_FAILURES: usize = 3;

/// What a round has written so far.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// The number of products whose quantity the shop has changed.
    pub(super) changed: usize,
    /// The number of requests that the shop may or may not have executed.
    pub(super) lost: i64,
    /// The SKUs that the shop did not change, each with the reason.
    pub(super) rejected: Vec<(String, String)>,
}

impl StockSyncer {
    /// Goes on after a failed batch, because no product is in two of them, and returns its error.
    pub(super) async fn write(
        &self,
        lease: &Lease,
        api: &dyn ShopApi,
        mut changes: Vec<Change>,
        written: &mut Written,
    ) -> Result<(), SyncError> {
        // A product that crashes the shop takes the rest of its batch with it. In a random order,
        // that is not the same rest in every round.
        let random = RandomState::new();
        changes.sort_by_cached_key(|change| (random.hash_one(change.id.parent), random.hash_one(change.id)));
        let groups = changes.chunk_by(|one, other| one.id.parent == other.id.parent);
        let batches: Vec<&[Change]> = groups.flat_map(|group| group.chunks(BATCH)).collect();
        let mut result = Ok(());
        let mut failures = 0;
        for batch in batches {
            match self.write_batch(lease, api, batch, written).await {
                Ok(()) => failures = 0,
                Err(SyncError::Write(error)) if may_have_run(&error) && failures + 1 < MAX_FAILURES => {
                    (result, failures) = (Err(SyncError::Write(error)), failures + 1);
                }
                Err(error) => return Err(error),
            }
        }
        result
    }

    async fn write_batch(
        &self,
        lease: &Lease,
        api: &dyn ShopApi,
        batch: &[Change],
        written: &mut Written,
    ) -> Result<(), SyncError> {
        let parent = batch[0].id.parent;
        let ids = batch.iter().map(|change| change.id.id).collect::<Vec<_>>();
        let products = api.products_by_id(parent, &ids).await.map_err(SyncError::Write)?;
        let still_due = |change: &Change| {
            let product = products.iter().find(|product| product.id == change.id)?;
            let ShopStock::Quantity(current) = product.stock else { return None };
            let delta = delta(change.from, current, change.to);
            (delta != 0).then(|| ((change.id.id, delta), (change.sku.clone(), current)))
        };
        let (deltas, before): (Vec<_>, Vec<_>) = batch.iter().filter_map(still_due).unzip();
        if deltas.is_empty() {
            return Ok(());
        }
        let deadline = self.renew(lease).await?.ok_or(SyncError::LeaseLost)?;
        let too_late = || ShopError { kind: ShopErrorKind::Overloaded, message: "the lease has ended".to_owned() };
        let results = work_until(deadline, api.adjust_stock(parent, &deltas)).await.unwrap_or_else(|| Err(too_late()));
        let results = results.inspect_err(|error| written.lost += i64::from(may_have_run(error)));
        for ((sku, before), result) in before.into_iter().zip(results.map_err(SyncError::Write)?) {
            match result {
                Ok(after) if after == before => written.rejected.push((sku, "the quantity did not change".to_owned())),
                Ok(_) => written.changed += 1,
                Err(reason) => written.rejected.push((sku, reason)),
            }
        }
        Ok(())
    }
}

/// Whether the shop may have executed a request that failed. Otherwise it takes no request at all.
fn may_have_run(error: &ShopError) -> bool {
    match error.kind {
        ShopErrorKind::Overloaded | ShopErrorKind::BadResponse => true,
        ShopErrorKind::Misconfigured
        | ShopErrorKind::Denied
        | ShopErrorKind::RateLimited(_)
        | ShopErrorKind::Unreachable => false,
    }
}
