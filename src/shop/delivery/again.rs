//! When a delivery is dealt with once more though the shop has sent nothing new: so a line for people ends with its cause.

use std::time::Duration;

use chrono::TimeDelta;
use diesel::dsl::{exists, not, sql};
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::{Integer, Nullable, Timestamp};

use super::{Delivery, DeliveryState, REFUND, is_stuck, keep, newest, told};
use crate::db::schema::{deliveries, operations, orders};
use crate::db::{self, Db, DbError};
use crate::on_db;
use crate::order::rows::OrderRow;
use crate::shop::{self, Shop};

/// How a reason ends whose cause is a question that the shop did not answer.
pub const ASKED_AGAIN: &str = "The shop is asked again every five minutes.";

/// How the reason begins of an order whose status has no known meaning. Its purchase may only be late.
pub const WAS_IT_BOUGHT: &str = "Was this bought?";

/// What people are told of a payment whose order the ERP has refused.
pub const PAYMENT_FOLLOWS: &str = "Decide about the order; the payment follows.";

/// What people are told of a payment whose amount depends on the date of a refund.
pub const PAYMENT_UNDATED: &str = "The order is paid in the shop, before its refund or after it.";

/// How the reason begins where the service itself has failed.
pub const FAILED: &str = "This service has failed over it, and tries again by itself.";

/// The longest pause before it tries again.
const MAX_PAUSE: TimeDelta = TimeDelta::minutes(5);

/// What people are told where no delivery is left that could say more.
const REFUSED_LATE: &str = "The ERP refuses a cancel of the shop. Look at the order here, and stop the goods by hand.";

/// At most `limit` of the shop's orders about which it did not answer a question, by the shop's ids. They are drawn by lot:
/// else those that never get an answer would keep all others from their turn.
pub fn unanswered(db: &mut Db, shop: &Shop, limit: i64) -> Result<Vec<String>, DbError> {
    let found: Vec<Option<String>> = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(&shop.tenant_id))
        .filter(deliveries::channel.eq(&shop.channel))
        .filter(is_stuck())
        .filter(deliveries::reason.like(format!("%{ASKED_AGAIN}")))
        .group_by(deliveries::external_order_id)
        .select(deliveries::external_order_id)
        .order(sql::<Integer>("random()"))
        .limit(limit)
        .load(conn))?;
    Ok(found.into_iter().flatten().collect())
}

/// Whether the order of this delivery is one of the [`unanswered`].
pub fn is_unanswered(db: &mut Db, delivery: &Delivery) -> Result<bool, DbError> {
    let told = told::of_order(db, &delivery.tenant_id, (&delivery.channel, delivery.external_order_id.as_deref()))?;
    Ok(told.iter().any(|told| told.is_stuck() && told.reason.as_ref().is_some_and(|why| why.ends_with(ASKED_AGAIN))))
}

/// At most a thousand of the stuck deliveries whose orders have changed here since, such as by a cancel at the desk. It looks at all that
/// are stuck, so it is no work for the one writer of SQLite.
pub fn outdated(db: &mut Db, shop: &Shop) -> Result<Vec<String>, DbError> {
    let now = db.now()?;
    let changed = orders::table
        .filter(orders::tenant_id.eq(&shop.tenant_id))
        .filter(orders::tenant_id.eq(deliveries::tenant_id))
        .filter(orders::channel.eq(&shop.channel))
        .filter(orders::external_order_id.eq(deliveries::external_order_id))
        // A line from under a clock that was ahead would look newer than every change.
        .filter(
            orders::updated_at.gt(deliveries::updated_at).or(deliveries::updated_at.gt(now + Duration::from_mins(1))),
        )
        .filter(orders::updated_at.le(now));
    Ok(on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(&shop.tenant_id))
        .filter(deliveries::channel.eq(&shop.channel))
        .filter(is_stuck())
        .filter(deliveries::topic.ne(REFUND))
        .filter(exists(changed))
        .select(deliveries::delivery_id)
        .limit(1_000)
        .load(conn))?)
}

/// The deliveries that have [`FAILED`], and whose pause is over: an eighth of their age. News about the order waits too: it ends the pause,
/// and the age counts from there.
pub fn failed(db: &mut Db, shop: &Shop) -> Result<Vec<String>, DbError> {
    let now = db.now()?;
    let news_at = sql::<Nullable<Timestamp>>(
        "(SELECT max(later.received_at) FROM deliveries AS later WHERE later.tenant_id = deliveries.tenant_id \
         AND later.channel = deliveries.channel AND later.external_order_id = deliveries.external_order_id \
         AND later.state = 'waiting')",
    );
    let found: Vec<(String, db::Timestamp, db::Timestamp, Option<db::Timestamp>)> = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(&shop.tenant_id))
        .filter(deliveries::channel.eq(&shop.channel))
        .filter(is_stuck())
        .filter(deliveries::reason.like(format!("{FAILED}%")))
        .select((deliveries::delivery_id, deliveries::received_at, deliveries::updated_at, news_at))
        .order(deliveries::updated_at)
        .limit(1_000)
        .load(conn))?;
    // A try in the future had a wrong clock.
    let due = found.into_iter().filter(|&(_, came, tried, news_at)| {
        let age = tried - came.max(news_at.unwrap_or(came));
        (now - tried).abs() >= (age / 8).min(MAX_PAUSE)
    });
    Ok(due.map(|(delivery_id, ..)| delivery_id).collect())
}

/// Whether another client has written the order by this command since the delivery came.
pub fn is_overtaken_here(db: &mut Db, delivery: &Delivery, order: &OrderRow, command: &str) -> Result<bool, DbError> {
    let by_another = operations::table
        .find((&delivery.tenant_id, &order.operation_id))
        .filter(operations::client_id.ne(&delivery.channel))
        .filter(operations::command.eq(command))
        .filter(operations::created_at.between(delivery.received_at, db.now()?));
    Ok(on_db!(db, conn => diesel::select(exists(by_another)).get_result(conn))?)
}

/// Has a stuck delivery dealt with again.
pub fn revisit(db: &mut Db, tenant_id: &str, delivery_id: &str) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(deliveries::table.find((tenant_id, delivery_id)).filter(is_stuck()))
        .set(deliveries::state.eq(DeliveryState::Waiting))
        .execute(conn))?;
    Ok(())
}

/// Has the stuck deliveries about an order dealt with again whose reason holds these words.
pub fn revisit_saying(db: &mut Db, tenant_id: &str, order: &OrderRow, words: &str) -> Result<(), DbError> {
    saying(db, tenant_id, order, words)?.iter().try_for_each(|name| revisit(db, tenant_id, name))
}

/// The names of the deliveries about an order whose reason holds these words: the newest few, for SQLite writes each anew.
fn saying(db: &mut Db, tenant_id: &str, order: &OrderRow, words: &str) -> Result<Vec<String>, DbError> {
    let Some(external_order_id) = order.external_order_id.as_deref() else { return Ok(Vec::new()) };
    let told = told::of_order(db, tenant_id, (&order.channel, Some(external_order_id)))?.into_iter();
    let saying = told.filter(|told| told.reason.as_ref().is_some_and(|reason| reason.contains(words)));
    Ok(saying.take(told::MOST_STUCK).map(|told| told.delivery_id).collect())
}

/// The most deliveries that SQLite tries again at once, and their most bytes. It writes each row anew, and all tenants wait for that.
const MOST_RETRIED: (i64, i64) = (4_096, 32 * 1024 * 1024);

/// Has the stuck deliveries of a shop dealt with again, because it has its rights back, or other settings.
pub fn retry_stuck(db: &mut Db, shop: &Shop) -> Result<(), DbError> {
    let of_shop = deliveries::tenant_id.eq(&shop.tenant_id).and(deliveries::channel.eq(&shop.channel));
    let stuck = deliveries::table.filter(of_shop).filter(is_stuck()).filter(deliveries::topic.ne(REFUND));
    if !matches!(db, Db::Sqlite(_)) {
        on_db!(db, conn => diesel::update(stuck).set(deliveries::state.eq(DeliveryState::Waiting)).execute(conn))?;
        return Ok(());
    }
    let (most, mut room) = MOST_RETRIED;
    let sizes = stuck.select((deliveries::delivery_id, size()));
    let sizes: Vec<(String, i32)> =
        on_db!(&mut *db, conn => sizes.order(deliveries::updated_at).limit(most).load(conn))?;
    for (delivery_id, size) in sizes {
        room -= i64::from(size);
        if room < 0 {
            break;
        }
        revisit(db, &shop.tenant_id, &delivery_id)?;
    }
    Ok(())
}

/// Has the last delivery about an order dealt with again, because the ERP has refused the cancel of this operation. A shop reads no operation.
/// A line that a person has ended comes back with the refusal, of which nobody would hear otherwise.
pub fn reopen(
    db: &mut Db,
    tenant_id: &str,
    order: &OrderRow,
    operation_id: &str,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let known = newest::of_order(db, tenant_id, (&order.channel, order.external_order_id.as_deref()))?;
    let last = newest::newest_of(known.into_iter().map(|(arrival, _)| arrival));
    if !last.as_ref().is_some_and(newest::Arrival::is_dated) {
        tell_late(db, tenant_id, order, operation_id, now)?;
    }
    last.map_or(Ok(()), |last| wake(db, tenant_id, &last.delivery_id, now))
}

/// Has the deliveries dealt with again that were promised [`PAYMENT_FOLLOWS`], because this order goes on. Also after a person has ended
/// their line: it asked nobody to book anything.
pub fn let_payment_follow(db: &mut Db, tenant_id: &str, order: &OrderRow, now: db::Timestamp) -> Result<(), DbError> {
    saying(db, tenant_id, order, PAYMENT_FOLLOWS)?.iter().try_for_each(|name| wake(db, tenant_id, name, now))
}

/// Makes a delivery wait, whatever has become of it.
pub fn wake(db: &mut Db, tenant_id: &str, delivery_id: &str, now: db::Timestamp) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(deliveries::table.find((tenant_id, delivery_id)).filter(size().gt(0)))
        .set((
            deliveries::state.eq(DeliveryState::Waiting),
            // The inbox may be at work on it, and know nothing of the cause: then it records nothing, and begins again.
            deliveries::updated_at.eq(now),
            deliveries::forget_at.eq(None::<db::Timestamp>),
        ))
        .execute(conn))?;
    Ok(())
}

/// Tells people of a refusal that has come after the order was deleted in the shop, or its deliveries here. It is the row of a refund, so that the next
/// delivery puts its own words in its place.
fn tell_late(
    db: &mut Db,
    tenant_id: &str,
    order: &OrderRow,
    operation_id: &str,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let Some(shop) = shop::find(db, tenant_id, &order.channel)? else { return Ok(()) };
    let of_shop = operations::table.find((tenant_id, operation_id)).filter(operations::client_id.eq(&shop.channel));
    if !on_db!(&mut *db, conn => diesel::select(exists(of_shop)).get_result::<bool>(conn))? {
        return Ok(());
    }
    let line = Delivery {
        external_order_id: order.external_order_id.clone(),
        state: DeliveryState::Stuck,
        reason: Some(REFUSED_LATE.to_owned()),
        ..Delivery::new(&shop, REFUND, String::new(), now)
    };
    keep(db, &line)
}

/// SQL for the bytes of a body. Neither database reads the text for that.
fn size() -> SqlLiteral<Integer> {
    sql("octet_length(deliveries.body)")
}

/// Forgets what a shop said of orders that were left alone. They are news again when orders are taken from an earlier day on.
pub fn forget_untaken(db: &mut Db, shop: &Shop) -> Result<(), DbError> {
    let taken = orders::table
        .filter(orders::tenant_id.eq(&shop.tenant_id))
        .filter(orders::tenant_id.eq(deliveries::tenant_id))
        .filter(orders::channel.eq(&shop.channel))
        .filter(orders::external_order_id.eq(deliveries::external_order_id));
    on_db!(db, conn => diesel::delete(deliveries::table
        .filter(deliveries::tenant_id.eq(&shop.tenant_id))
        .filter(deliveries::channel.eq(&shop.channel))
        .filter(deliveries::state.eq(DeliveryState::Done))
        .filter(deliveries::reason.is_null())
        .filter(not(exists(taken))))
        .execute(conn))?;
    Ok(())
}
