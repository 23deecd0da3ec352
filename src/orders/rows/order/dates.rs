//! When an order was placed, and since when it has waited to ship. Both follow from other data, and
//! are stored only so that lists can filter by them.

use chrono::TimeDelta;
use diesel::dsl::{max, min, not};
use diesel::prelude::*;
use ledger::{Fulfilment, Ledger, PaymentStatus};
use model::order::Order;

use super::OrderRow;
use crate::db::schema::order_dates;
use crate::db::{Cursor, Db, DbError, Timestamp, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::orders::rows::payment::{Payment, standing_payments};

/// An order is late if it still has goods to ship this long after it was paid.
pub const LATE_AFTER: TimeDelta = TimeDelta::days(7);

/// A span of time that may be open at either end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Period {
    /// Its first moment.
    pub from: Option<Timestamp>,
    /// The first moment after it.
    pub to: Option<Timestamp>,
}

impl Period {
    /// Whether a moment is within the period.
    #[must_use]
    pub fn contains(self, moment: Timestamp) -> bool {
        self.from.is_none_or(|from| from <= moment) && self.to.is_none_or(|to| moment < to)
    }
}

/// The value of the column `placed_at`. Every time zone begins its days on a quarter of an hour, so
/// an order that arrives in the quarter in which it was placed has the date of `created_at`
/// everywhere. That spares most new orders an index entry.
pub(crate) fn placed_at(order: &Order, created_at: Timestamp) -> Option<Timestamp> {
    let quarter = |moment: Timestamp| moment.and_utc().timestamp().div_euclid(15 * 60);
    order
        .placed_at
        .filter(|placed_at| quarter(*placed_at) != quarter(created_at))
}

/// Stores the date of a locked order.
pub(crate) fn save_placed_at(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    order: &Order,
) -> Result<(), DbError> {
    let stored = order_dates::table.find((tenant_id, &row.order_id));
    on_db!(db, |conn| diesel::update(stored)
        .set(order_dates::placed_at.eq(placed_at(order, row.created_at)))
        .execute(conn))?;
    Ok(())
}

/// A period in which all orders were created that were placed on these whole days.
pub fn created_within(db: &mut Db, tenant_id: &TenantId, days: Period) -> Result<Period, DbError> {
    if days.from.is_none() && days.to.is_none() {
        return Ok(days);
    }

    let (first, last): (Option<Timestamp>, Option<Timestamp>) = on_db!(db, |conn| {
        let mut backdated = order_dates::table
            .filter(order_dates::tenant_id.eq(tenant_id))
            .select((min(order_dates::created_at), max(order_dates::created_at)))
            .into_boxed();
        if let Some(from) = days.from {
            backdated = backdated.filter(order_dates::placed_at.ge(from));
        }
        if let Some(to) = days.to {
            backdated = backdated.filter(order_dates::placed_at.lt(to));
        }
        Unprepared(backdated).get_result(conn)
    })?;

    let after_last = last.map(|last| last + TimeDelta::seconds(1));
    Ok(Period {
        from: days.from.map(|from| from.min(first.unwrap_or(from))),
        to: days.to.map(|to| to.max(after_last.unwrap_or(to))),
    })
}

/// Stores since when a locked order has waited to ship. `ledger` must have its goods.
pub(crate) fn save_to_ship_since(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let since = if is_ready_to_ship(ledger) {
        Some(paid_at(db, tenant_id, row, ledger)?)
    } else if row.paid_and_refunded()?.0.is_zero() {
        // It wasn't waiting before either.
        return Ok(());
    } else {
        None
    };

    let stored = order_dates::table
        .find((tenant_id, &row.order_id))
        .filter(not(order_dates::is_completed_in_shop));
    on_db!(db, |conn| diesel::update(stored)
        .set(order_dates::to_ship_since.eq(since))
        .execute(conn))?;
    Ok(())
}

/// Keeps an order from ever being late, because its shop has completed it, and its ERP reports no
/// shipments.
pub fn mark_completed_in_shop(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<(), DbError> {
    let stored = order_dates::table
        .find((tenant_id, order_id))
        .filter(not(order_dates::is_completed_in_shop));
    let values = (
        order_dates::is_completed_in_shop.eq(true),
        order_dates::to_ship_since.eq(None::<Timestamp>),
    );
    on_db!(db, |conn| diesel::update(stored).set(values).execute(conn))?;
    Ok(())
}

fn is_ready_to_ship(ledger: &Ledger) -> bool {
    let is_paid = matches!(
        ledger.payment_status(),
        PaymentStatus::Paid | PaymentStatus::PartlyRefunded | PaymentStatus::RefundDue
    );
    let has_goods = ledger.fulfilment() != Fulfilment::Shipped && !ledger.has_nothing_open();

    is_paid && has_goods && ledger.stop().is_none()
}

/// The date of the order's latest payment.
fn paid_at(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    ledger: &Ledger,
) -> Result<Timestamp, DbError> {
    let mut dates = Vec::from_iter(ledger.paid_by_hand_at());
    for stored in standing_payments(db, tenant_id, &row.order_id, ledger)? {
        let payment: Payment = super::read(&stored.document)?;
        dates.push(payment.paid_at.unwrap_or(stored.created_at));
    }
    Ok(dates.into_iter().max().unwrap_or(row.created_at))
}

/// How many orders are late at `now`.
pub fn count_late(db: &mut Db, tenant_id: &TenantId, now: Timestamp) -> Result<i64, DbError> {
    Ok(on_db!(db, |conn| order_dates::table
        .filter(order_dates::tenant_id.eq(tenant_id))
        .filter(order_dates::to_ship_since.le(now - LATE_AFTER))
        .count()
        .get_result(conn))?)
}

/// The list positions of up to `limit` orders that are late at `now`, unsorted.
pub(crate) fn late(
    db: &mut Db,
    tenant_id: &TenantId,
    now: Timestamp,
    limit: i64,
) -> Result<Vec<Cursor>, DbError> {
    let found: Vec<(Timestamp, String)> = on_db!(db, |conn| order_dates::table
        .filter(order_dates::tenant_id.eq(tenant_id))
        .filter(order_dates::to_ship_since.le(now - LATE_AFTER))
        .order(order_dates::to_ship_since)
        .select((order_dates::created_at, order_dates::order_id))
        .limit(limit)
        .load(conn))?;
    Ok(found.into_iter().map(Cursor::from).collect())
}
