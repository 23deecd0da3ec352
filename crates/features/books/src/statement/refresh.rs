//! Stores the shop's side of each new or changed order.
//!
//! A sweep follows the orders by their times. So no command writes anything for the statement, and
//! the orders from before an upgrade are read in the same way as new ones. A worker sweeps in the
//! background, and a statement begins with a sweep of the few orders that the worker has left. When the
//! rules have changed, the sweep starts again from the first order.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chrono::TimeDelta;
use order_service::background;
use order_service::db::{self, Db, DbError, Pools, Timestamp};
use order_service::id::{OrderId, TenantId};
use order_service::orders::rows::order;

use super::rows::{self, Cursors, ShopRow};
use super::shop_side::{RULES, ShopSide};

/// The orders in one transaction, from each of the two cursors.
const BATCH: u8 = 100;

/// The stored cursors stay this far behind. An order's time is taken before its transaction commits,
/// so an older order can become visible after a newer one.
const SETTLING_TIME: TimeDelta = TimeDelta::minutes(10);

/// The worker's pause. It's shorter than [`SETTLING_TIME`], so that the worker follows a clock that
/// was set back before it has passed any order.
const INTERVAL: Duration = Duration::from_mins(5);

/// The worker leaves the start of the process to more urgent work.
const FIRST_PAUSE: Duration = Duration::from_mins(1);

/// A sweep begins no further batch after this time.
const TURN: Duration = Duration::from_secs(2);

/// After a sweep, the worker sleeps this many times as long as the sweep took.
const PAUSE_FACTOR: u32 = 2;

/// The worker. It runs until the future is dropped.
pub async fn run(pools: Pools) {
    tokio::time::sleep(FIRST_PAUSE).await;
    background::every("statement", INTERVAL, async || run_once(&pools).await).await;
}

/// Stores the orders of all tenants, except those of the last minutes.
///
/// # Errors
/// If the tenants can't be listed. The failure of one tenant is logged, and holds up no other.
pub async fn run_once(pools: &Pools) -> Result<(), DbError> {
    let due = |db: &mut Db| {
        let settled = db.now()? - SETTLING_TIME;
        rows::tenants_to_sweep(db, settled)
    };
    let mut behind = pools.reads.run(due).await?;

    // Tenants take turns, so that one's history doesn't hold up the others.
    while !behind.is_empty() {
        for tenant_id in std::mem::take(&mut behind) {
            let began = Instant::now();
            match sweep(pools, &tenant_id, SETTLING_TIME).await {
                Ok(true) => {}
                Ok(false) => behind.push(tenant_id),
                Err(error) => {
                    log::warn!(tenant:% = tenant_id, error:%; "cannot read orders for the monthly statement");
                }
            }
            tokio::time::sleep(began.elapsed() * PAUSE_FACTOR).await;
        }
    }
    Ok(())
}

/// Stores a tenant's orders up to now. Returns `false` if too many are left for one request, as
/// after an upgrade.
pub async fn catch_up(pools: &Pools, tenant_id: &TenantId) -> Result<bool, DbError> {
    sweep(pools, tenant_id, TimeDelta::zero()).await
}

/// Takes one turn. Returns whether it has reached the orders that are `lag` old.
async fn sweep(pools: &Pools, tenant_id: &TenantId, lag: TimeDelta) -> Result<bool, DbError> {
    let began = Instant::now();
    let tenant_id = tenant_id.clone();
    let mut sweep = pools
        .reads
        .run(move |db| Sweep::begin(db, tenant_id, lag))
        .await?;

    while !sweep.is_done && began.elapsed() < TURN {
        sweep = pools.reads.run(move |db| sweep.read_batch(db)).await?;
        if sweep.has_news() {
            sweep = pools.writes.run(move |db| sweep.store_batch(db)).await?;
        }
    }
    Ok(sweep.is_done)
}

/// A pass over one tenant's new and changed orders.
struct Sweep {
    tenant_id: TenantId,
    /// It reads the orders up to this time.
    until: Timestamp,
    /// Every order from before this time was visible when the sweep began.
    settled: Timestamp,
    /// How far it has read.
    position: Cursors,
    /// The position at which the next sweep would begin.
    stored: Cursors,
    /// The rows that are yet to be stored.
    batch: Vec<ShopRow>,
    is_done: bool,
}

impl Sweep {
    fn begin(db: &mut Db, tenant_id: TenantId, lag: TimeDelta) -> Result<Sweep, DbError> {
        let now = db.now()?;
        let settled = now - SETTLING_TIME;

        // Orders are read as they stand now, so the first sweep needs none of their earlier changes.
        let stored = rows::cursors(db, &tenant_id)?.filter(|stored| stored.rules >= RULES);
        let stored = stored.unwrap_or(Cursors {
            changed_until: settled,
            ..Cursors::default()
        });

        // A newer release that runs beside this one has to see that older rules have read on.
        let stored = Cursors {
            rules: RULES,
            ..stored
        };

        Ok(Sweep {
            tenant_id,
            until: now - lag,
            settled,
            position: stored.at_most(settled),
            stored,
            batch: Vec::new(),
            is_done: false,
        })
    }

    fn read_batch(mut self, db: &mut Db) -> Result<Sweep, DbError> {
        let (tenant_id, position) = (&self.tenant_id, &mut self.position);
        let mut next =
            |feed| rows::next_orders(db, tenant_id, feed, position, self.until, BATCH.into());
        let (created, changed) = (next(rows::Feed::Created)?, next(rows::Feed::Changed)?);
        self.is_done = created.len().max(changed.len()) < usize::from(BATCH);

        if let Some((at, order_id, _)) = created.last() {
            (position.created_until, position.created_order_id) = (*at, order_id.clone());
        }
        if let Some((at, order_id, _)) = changed.last() {
            (position.changed_until, position.changed_order_id) = (*at, order_id.clone());
        }

        // The map also makes all processes lock the rows in the same order.
        let found = created.into_iter().chain(changed);
        let mut outdated: BTreeMap<OrderId, i64> =
            found.map(|(_, id, version)| (id, version)).collect();
        if outdated.is_empty() {
            return Ok(self);
        }

        let order_ids: Vec<&OrderId> = outdated.keys().collect();
        for (order_id, stored) in rows::versions(db, tenant_id, &order_ids)? {
            if outdated.get(&order_id) == Some(&stored) {
                outdated.remove(&order_id);
            }
        }

        self.batch = db.snapshot(|db| {
            let mut batch = Vec::new();
            for order_id in outdated.into_keys() {
                batch.extend(read_order(db, tenant_id, order_id)?);
            }
            Ok(batch)
        })?;
        Ok(self)
    }

    fn has_news(&self) -> bool {
        !self.batch.is_empty() || self.position.at_most(self.settled) != self.stored
    }

    fn store_batch(mut self, db: &mut Db) -> Result<Sweep, DbError> {
        self.stored = self.position.at_most(self.settled);

        db.transaction(db::LOCK_WAIT, |db| {
            rows::store_cursors(db, &self.tenant_id, &self.stored)?;
            for row in &self.batch {
                row.store(db, &self.tenant_id)?;
            }
            Ok(())
        })?;

        self.batch.clear();
        Ok(self)
    }
}

/// An order that can't be read gets a row too, so that the statement lists it and the sweep goes on.
fn read_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: OrderId,
) -> Result<Option<ShopRow>, DbError> {
    let mut read = || {
        let Some(order) = order::find(db, tenant_id, &order_id)? else {
            return Ok(None);
        };
        let side = ShopSide::read_from(db, tenant_id, &order)?;
        Ok(Some(ShopRow::of(order, &side)))
    };

    match read() {
        Err(DbError::Bug(error)) => {
            log::warn!(tenant:% = tenant_id, order:% = order_id, error:%; "the monthly statement leaves out an order that can't be read");
            ShopRow::unreadable(db, tenant_id, order_id).map(Some)
        }
        other => other,
    }
}
