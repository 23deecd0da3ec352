//! The schedule and the cursors of a shop's poll. They are stored in the shop's row, so only one
//! process polls at a time, and any process can continue.

use std::collections::BTreeMap;
use std::time::Duration;

use diesel::prelude::*;
use order_service::connections::shop::{Shop, is_connected};
use order_service::db::schema::{orders, refunds, shops};
use order_service::db::{Db, DbError, Timestamp, Waiting};
use order_service::orders::rows::order::{Fulfilment, Status};
use order_service::{claim, is_due, on_db};

/// The shops whose next poll is due. No poll waits for longer than the `interval`.
pub fn with_poll_due(db: &mut Db, interval: Duration) -> Result<Vec<Shop>, DbError> {
    let waiting = Waiting::from_now(db, interval)?;
    Ok(on_db!(db, |conn| shops::table
        .filter(shops::url.is_not_null())
        .filter(shops::api_key_name.is_not_null())
        .filter(is_connected())
        .filter(shops::paused_at.is_null())
        .filter(is_due!(shops::next_poll_at, waiting))
        .select(Shop::as_select())
        .load(conn))?)
}

/// Claims a due poll by scheduling the next one. Returns the current row, or `None` if another
/// process was first.
pub fn claim_poll(db: &mut Db, shop: &Shop, interval: Duration) -> Result<Option<Shop>, DbError> {
    let waiting = Waiting::from_now(db, interval)?;
    let row = shops::table
        .find((&shop.tenant_id, &shop.channel))
        .filter(is_connected());
    claim!(db, row, shops::next_poll_at, waiting, for interval, returning Shop::as_select())
}

/// Schedules a poll after `delay`, unless one is due earlier.
pub fn poll_after(db: &mut Db, shop: &Shop, delay: Duration) -> Result<(), DbError> {
    let at = db.now()? + delay;
    let later = shops::table
        .find((&shop.tenant_id, &shop.channel))
        .filter(shops::next_poll_at.gt(at));
    on_db!(db, |conn| diesel::update(later)
        .set(shops::next_poll_at.eq(at))
        .execute(conn))?;
    Ok(())
}

/// Saves the poll's cursor, unless the shop has been removed since `shop` was read, or `shop set` has
/// rewound the cursor or changed the settings.
pub fn save_cursor(db: &mut Db, shop: &Shop, until: Timestamp) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(
        shops::table
            .find((&shop.tenant_id, &shop.channel))
            .filter(is_connected())
            .filter(shops::seen_until.ge(shop.seen_until))
            .filter(shops::seen_until.ne(until))
            .filter(shops::settings.eq(&shop.settings))
    )
    .set(shops::seen_until.eq(until))
    .execute(conn))?;
    Ok(())
}

/// Sets the page size of future polls.
pub fn set_page_size(db: &mut Db, shop: &Shop, page_size: i32) -> Result<(), DbError> {
    if page_size != shop.page_size {
        let row = shops::table.find((&shop.tenant_id, &shop.channel));
        on_db!(db, |conn| diesel::update(row)
            .set(shops::page_size.eq(page_size))
            .execute(conn))?;
    }
    Ok(())
}

/// Sets or clears the poll error, and stores the number of consecutive `failures`.
pub fn set_poll_error(
    db: &mut Db,
    shop: &Shop,
    error: Option<&str>,
    failures: i32,
) -> Result<(), DbError> {
    let error = error.map(connector::outcome::storable);
    if shop.poll_error == error && shop.poll_failures == failures {
        return Ok(());
    }
    let since = if error.is_some() {
        Some(shop.poll_error_since.unwrap_or(db.now()?))
    } else {
        None
    };
    on_db!(db, |conn| diesel::update(
        shops::table.find((&shop.tenant_id, &shop.channel))
    )
    .set((
        shops::poll_error.eq(error),
        shops::poll_error_since.eq(since),
        shops::poll_failures.eq(failures)
    ))
    .execute(conn))?;
    Ok(())
}

/// The shop's ids of the next `limit` orders that are not shipped yet and younger than `max_age`.
/// Successive calls rotate through all of them.
pub fn next_open_orders(
    db: &mut Db,
    shop: &Shop,
    max_age: Duration,
    limit: u8,
) -> Result<Vec<String>, DbError> {
    let oldest = db.now()? - max_age;
    let found: Vec<(Timestamp, String)> = on_db!(&mut *db, |conn| orders::table
        .filter(orders::tenant_id.eq(&shop.tenant_id))
        .filter(orders::channel.eq(&shop.channel))
        .filter(
            orders::created_at.gt(shop
                .compared_until
                .map_or(oldest, |until| until.max(oldest)))
        )
        .filter(orders::status.eq_any([Status::Accepted, Status::Confirmed]))
        .filter(orders::fulfilment.ne(Fulfilment::Shipped.as_str()))
        .filter(orders::external_order_id.is_not_null())
        .order(orders::created_at)
        .limit(limit.into())
        .select((
            orders::created_at,
            orders::external_order_id.assume_not_null()
        ))
        .load(conn))?;

    // After the last page, the next call begins with the oldest order again.
    let is_full_page = found.len() == usize::from(limit);
    let until = if is_full_page {
        found.last().map(|(created_at, _)| *created_at)
    } else {
        None
    };
    if until != shop.compared_until {
        let row = shops::table.find((&shop.tenant_id, &shop.channel));
        on_db!(db, |conn| diesel::update(row)
            .set(shops::compared_until.eq(until))
            .execute(conn))?;
    }
    Ok(found.into_iter().map(|(_, id)| id).collect())
}

/// A page of the orders that have refunds which the inbox has recorded.
pub struct RefundedOrders {
    /// The shop's ids of those refunds, by its id of their order.
    pub refund_ids: BTreeMap<String, Vec<String>>,
    /// Our id of the page's last order, or `None` if no page follows.
    pub until: Option<String>,
}

/// Up to `limit` refunded orders, after those that the last poll has compared.
pub fn next_refunded_orders(
    db: &mut Db,
    shop: &Shop,
    limit: i64,
) -> Result<RefundedOrders, DbError> {
    // The inbox submits its commands as a client that is named after the shop's channel.
    let recorded = refunds::table
        .filter(refunds::tenant_id.eq(&shop.tenant_id))
        .filter(refunds::client_id.eq(&shop.channel))
        .filter(refunds::withdrawn_at.is_null());

    let after = shop.refunds_compared_until.as_deref().unwrap_or_default();
    let order_ids: Vec<String> = on_db!(&mut *db, |conn| recorded
        .filter(refunds::order_id.gt(after))
        .select(refunds::order_id)
        .distinct()
        .order(refunds::order_id)
        .limit(limit)
        .load(conn))?;

    let its_order = orders::tenant_id
        .eq(refunds::tenant_id)
        .and(orders::order_id.eq(refunds::order_id));
    let rows: Vec<(Option<String>, Option<String>)> = on_db!(db, |conn| recorded
        .inner_join(orders::table.on(its_order))
        .filter(refunds::order_id.eq_any(&order_ids))
        .filter(orders::channel.eq(&shop.channel))
        .select((orders::external_order_id, refunds::external_refund_id))
        .load(conn))?;

    let mut refund_ids: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (order_id, refund_id) in rows
        .into_iter()
        .filter_map(|(order, refund)| order.zip(refund))
    {
        refund_ids.entry(order_id).or_default().push(refund_id);
    }

    let is_full_page = i64::try_from(order_ids.len()) == Ok(limit);
    let until = if is_full_page {
        order_ids.last().cloned()
    } else {
        None
    };
    Ok(RefundedOrders { refund_ids, until })
}

/// Makes the next page of refunded orders begin after this order, or with the first one.
pub fn set_refunds_compared_until(
    db: &mut Db,
    shop: &Shop,
    until: Option<&str>,
) -> Result<(), DbError> {
    if until != shop.refunds_compared_until.as_deref() {
        let row = shops::table.find((&shop.tenant_id, &shop.channel));
        on_db!(db, |conn| diesel::update(row)
            .set(shops::refunds_compared_until.eq(until))
            .execute(conn))?;
    }
    Ok(())
}

/// The shop's ids of its active orders that wait for their payment.
pub fn awaiting_payment(db: &mut Db, shop: &Shop) -> Result<Vec<String>, DbError> {
    Ok(on_db!(db, |conn| orders::table
        .filter(orders::tenant_id.eq(&shop.tenant_id))
        .filter(orders::channel.eq(&shop.channel))
        .filter(orders::held)
        .filter(orders::status.eq_any([Status::Accepted, Status::Confirmed]))
        .filter(orders::external_order_id.is_not_null())
        .select(orders::external_order_id.assume_not_null())
        .load(conn))?)
}
