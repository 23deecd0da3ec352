//! The table `shop_orders`: the last snapshot that was applied for each order of a shop.

use std::time::Duration;

use diesel::prelude::*;

use super::OrderKey;
use super::events::Source;
use crate::db::schema::shop_orders;
use crate::db::{Db, DbError, Timestamp};
use crate::{of_order, on_db};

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
    /// The `Snapshot::identity` of the imported or erased order. It reveals a reused id.
    pub identity: Option<String>,
    /// Where the last applied event came from.
    pub source: Source,
    /// When that event arrived.
    pub received_at: Timestamp,
    /// When the snapshot is dropped; `None` while the order has an open issue.
    pub forget_at: Option<Timestamp>,
    /// The payload as it arrived, so that new settings apply to it. `None` once it is dropped.
    pub snapshot: Option<String>,
    /// The snapshot's status in the shop, which outlives the snapshot. `None` if it isn't known.
    pub status: Option<String>,
    /// Whether the shop has deducted its goods, although it does not count as a purchase yet.
    pub holds_stock: bool,
    /// Whether the shop's date of payment is only that of a deposit.
    pub has_only_deposit: bool,
    /// When the order was erased, after an operator had closed the issue that kept it from being
    /// imported. It is then never imported. An imported order has this date in its own row.
    pub erased_at: Option<Timestamp>,
}

/// Loads the row of an order.
pub fn find(db: &mut Db, key: &OrderKey) -> Result<Option<ShopOrder>, DbError> {
    Ok(on_db!(db, |conn| of_order!(shop_orders, key)
        .select(ShopOrder::as_select())
        .first(conn)
        .optional())?)
}

/// The [identity](ShopOrder::identity) of an order, without loading its snapshot.
pub(crate) fn identity(db: &mut Db, key: &OrderKey) -> Result<Option<String>, DbError> {
    let found: Option<Option<String>> = on_db!(db, |conn| of_order!(shop_orders, key)
        .select(shop_orders::identity)
        .first(conn)
        .optional())?;
    Ok(found.flatten())
}

/// Sets when the snapshot of an order is dropped. One that holds stock is kept longer.
pub(crate) fn keep_until(db: &mut Db, key: &OrderKey, forget_at: Timestamp) -> Result<(), DbError> {
    let holds_stock = find(db, key)?.is_some_and(|row| row.holds_stock);
    let forget_at = if holds_stock {
        forget_at.max(db.now()? + STOCK_HOLD)
    } else {
        forget_at
    };
    on_db!(db, |conn| diesel::update(of_order!(shop_orders, key))
        .set(shop_orders::forget_at.eq(forget_at))
        .execute(conn))?;
    Ok(())
}
