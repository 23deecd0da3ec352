//! The table `shop_orders`: the last snapshot that was applied for each order of a shop.

use std::time::Duration;

use diesel::dsl::{exists, not};
use diesel::prelude::*;

use super::events::{Source, of_order};
use super::{OrderKey, Shop};
use crate::db::schema::{inbox_events, orders, shop_orders};
use crate::db::{Db, DbError, Timestamp};
use crate::on_db;

/// For how long an order that does not change can [hold stock](ShopOrder::holds_stock).
pub const STOCK_HOLD: Duration = Duration::from_hours(30 * 24);

/// A row of `shop_orders`, without its key.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable, Insertable, AsChangeset)]
#[diesel(table_name = shop_orders, treat_none_as_default_value = false, treat_none_as_null = true)]
pub struct ShopOrder {
    /// The snapshot's date in the shop. Older snapshots are not applied.
    pub modified_at: Option<Timestamp>,
    /// When we learned that the shop has deleted the order.
    pub deleted_at: Option<Timestamp>,
    /// The `Snapshot::identity` of the imported order. It never changes, and reveals a reused id.
    pub identity: Option<String>,
    /// Where the last applied event came from.
    pub source: Source,
    /// When that event arrived.
    pub received_at: Timestamp,
    /// When the snapshot is dropped; `None` while the order has an open issue.
    pub forget_at: Option<Timestamp>,
    /// The payload as it arrived, so that new settings apply to it. `None` once it is dropped.
    pub snapshot: Option<String>,
    /// Whether the shop has deducted its goods, although it does not count as a purchase yet.
    pub holds_stock: bool,
}

/// Loads the row of an order.
pub fn find(db: &mut Db, key: &OrderKey) -> Result<Option<ShopOrder>, DbError> {
    Ok(
        on_db!(db, conn => of_order!(shop_orders, key).select(ShopOrder::as_select()).first(conn).optional())?,
    )
}

/// Up to `limit` snapshots of the orders that [hold stock](ShopOrder::holds_stock).
pub fn holding_stock(db: &mut Db, shop: &Shop, limit: i64) -> Result<Vec<String>, DbError> {
    let found: Vec<Option<String>> = on_db!(db, conn => shop_orders::table
        .filter(shop_orders::tenant_id.eq(&shop.tenant_id))
        .filter(shop_orders::channel.eq(&shop.channel))
        .filter(shop_orders::holds_stock)
        .select(shop_orders::snapshot)
        .limit(limit)
        .load(conn))?;
    Ok(found.into_iter().flatten().collect())
}

/// The shop's ids of the imported orders that it has changed last, newest change first. Only
/// orders that still have their snapshot count, and none that is deleted or has an open issue.
pub fn last_changed(
    db: &mut Db,
    shop: &Shop,
    offset: i64,
    limit: i64,
) -> Result<Vec<String>, DbError> {
    Ok(on_db!(db, conn => shop_orders::table
        .filter(shop_orders::tenant_id.eq(&shop.tenant_id))
        .filter(shop_orders::forget_at.is_not_null())
        .filter(shop_orders::channel.eq(&shop.channel))
        .filter(shop_orders::identity.is_not_null())
        .filter(shop_orders::deleted_at.is_null())
        .filter(shop_orders::modified_at.is_not_null())
        .order((shop_orders::modified_at.desc(), shop_orders::external_order_id))
        .select(shop_orders::external_order_id)
        .offset(offset)
        .limit(limit)
        .load(conn))?)
}

/// The last `limit` snapshots that have arrived from a shop, as far as they are still kept.
pub fn last_received(db: &mut Db, shop: &Shop, limit: i64) -> Result<Vec<String>, DbError> {
    Ok(on_db!(db, conn => shop_orders::table
        .filter(shop_orders::tenant_id.eq(&shop.tenant_id))
        .filter(shop_orders::channel.eq(&shop.channel))
        .filter(shop_orders::snapshot.is_not_null())
        .order(shop_orders::received_at.desc())
        .select(shop_orders::snapshot.assume_not_null())
        .limit(limit)
        .load(conn))?)
}

/// Inserts or replaces the row of an order.
pub fn save(db: &mut Db, key: &OrderKey, row: &ShopOrder) -> Result<(), DbError> {
    let key = (
        shop_orders::tenant_id.eq(&key.tenant_id),
        shop_orders::channel.eq(&key.channel),
        shop_orders::external_order_id.eq(&key.external_order_id),
    );
    on_db!(db, conn => diesel::insert_into(shop_orders::table)
        .values((key, row))
        .on_conflict((shop_orders::tenant_id, shop_orders::channel, shop_orders::external_order_id))
        .do_update()
        .set(row)
        .execute(conn))?;
    Ok(())
}

/// Sets when the snapshot of an order is dropped. One that holds stock is kept longer.
pub(crate) fn keep_until(db: &mut Db, key: &OrderKey, forget_at: Timestamp) -> Result<(), DbError> {
    let holds_stock = find(db, key)?.is_some_and(|row| row.holds_stock);
    let forget_at = if holds_stock {
        forget_at.max(db.now()? + STOCK_HOLD)
    } else {
        forget_at
    };
    on_db!(db, conn => diesel::update(of_order!(shop_orders, key))
        .set(shop_orders::forget_at.eq(forget_at))
        .execute(conn))?;
    Ok(())
}

/// Forgets the orders of a shop that were skipped, so that the next poll evaluates them again.
/// Orders with an open issue stay, and so do all issues.
pub fn delete_skipped(db: &mut Db, shop: &Shop) -> Result<(), DbError> {
    let imported = orders::table
        .filter(orders::tenant_id.eq(&shop.tenant_id))
        .filter(orders::channel.eq(&shop.channel));
    on_db!(&mut *db, conn => diesel::delete(shop_orders::table
        .filter(shop_orders::tenant_id.eq(&shop.tenant_id))
        .filter(shop_orders::channel.eq(&shop.channel))
        .filter(shop_orders::forget_at.is_not_null())
        .filter(not(exists(imported
            .filter(orders::tenant_id.eq(shop_orders::tenant_id))
            .filter(orders::external_order_id.eq(shop_orders::external_order_id.nullable()))))))
        .execute(conn))?;
    on_db!(db, conn => diesel::delete(inbox_events::table
        .filter(inbox_events::tenant_id.eq(&shop.tenant_id))
        .filter(inbox_events::channel.eq(&shop.channel))
        .filter(inbox_events::due_at.is_null())
        .filter(not(exists(imported
            .filter(orders::tenant_id.eq(inbox_events::tenant_id))
            .filter(orders::external_order_id.eq(inbox_events::external_order_id))))))
        .execute(conn))?;
    Ok(())
}
