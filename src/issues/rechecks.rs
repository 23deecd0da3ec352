//! Rechecks. A recheck is an event without a snapshot. It makes the inbox evaluate an order again,
//! and so end the issues whose cause is gone.

use diesel::dsl::exists;
use diesel::prelude::*;

use super::IssueCode;
use super::stored::{exists_for, is_open};
use crate::connections::shop::events::{self, Source};
use crate::connections::shop::{self, OrderKey, snapshots};
use crate::db::schema::{issues, orders};
use crate::db::{Db, DbError, LOCK_WAIT};
use crate::id::TenantId;
use crate::orders::rows::order::OrderRow;
use crate::{load_of_all_tenants, of_order, on_db};

/// The most orders that one call of [`changed_orders`] returns.
const MAX_CHANGED_ORDERS: i64 = 1_000;

/// Queues an event that makes the inbox evaluate an order again. Does nothing if the order's
/// channel has no connected shop, because nothing would ever process the event.
pub(super) fn evaluate_again(db: &mut Db, key: &OrderKey, source: Source) -> Result<(), DbError> {
    if shop::find(db, &key.tenant_id, &key.channel)?.is_none() {
        return Ok(());
    }

    events::enqueue(db, key, source, String::new())
}

/// Queues a recheck of a shop's order if the order has an issue with this code, open or closed.
/// Call it when the cause of that issue may be gone.
pub(crate) fn recheck_if(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    code: IssueCode,
) -> Result<(), DbError> {
    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(());
    };
    if !exists_for(db, tenant_id, order, code)? {
        return Ok(());
    }

    evaluate_again(db, &key, Source::Recheck)
}

/// Queues a recheck of an order if the inbox has a snapshot of it from a connected shop. Returns
/// whether it has.
pub(crate) fn recheck_snapshot(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<bool, DbError> {
    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(false);
    };
    let has_snapshot = snapshots::find(db, &key)?.is_some_and(|row| row.snapshot.is_some());
    if !has_snapshot || shop::find(db, tenant_id, &key.channel)?.is_none() {
        return Ok(false);
    }

    events::enqueue(db, &key, Source::Recheck, String::new())?;
    Ok(true)
}

/// The orders, of all tenants, that have changed in the service since one of their open issues was
/// last checked. A cancellation at the desk is such a change.
pub fn changed_orders(db: &mut Db) -> Result<Vec<OrderKey>, DbError> {
    let now = db.now()?;
    let order_changed_since_check = orders::table
        .filter(orders::tenant_id.eq(issues::tenant_id))
        .filter(orders::channel.eq(issues::channel))
        .filter(orders::external_order_id.eq(issues::external_order_id))
        .filter(orders::updated_at.gt(issues::checked_at))
        // A recheck could not take an order off this list while its change is dated in the future.
        .filter(orders::updated_at.le(now));

    let changed: Vec<(TenantId, String, String)> = load_of_all_tenants!(
        db,
        issues::tenant_id,
        issues::table
            .filter(is_open())
            .filter(exists(order_changed_since_check))
            .select((
                issues::tenant_id,
                issues::channel,
                issues::external_order_id.assume_not_null()
            ))
            .distinct()
            .limit(MAX_CHANGED_ORDERS)
    )?;

    let keys = changed
        .iter()
        .map(|(tenant_id, channel, external_order_id)| {
            OrderKey::new(tenant_id, channel, external_order_id)
        });
    Ok(keys.collect())
}

/// Queues a recheck of one of the [`changed_orders`]. The same transaction marks the order's open
/// issues as checked, which takes the order off that list.
pub fn recheck(db: &mut Db, key: &OrderKey) -> Result<(), DbError> {
    db.transaction(LOCK_WAIT, |db| {
        let open_rows = of_order!(issues, key).filter(is_open());
        let checked_now = issues::checked_at.eq(db.now()?);
        on_db!(&mut *db, |conn| diesel::update(open_rows)
            .set(checked_now)
            .execute(conn))?;

        evaluate_again(db, key, Source::Recheck)
    })
}
