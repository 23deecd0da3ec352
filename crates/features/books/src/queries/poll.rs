//! The schedule and the cursor of the ERP poll. Both are stored in the connection's row, so only
//! one process polls at a time, and any process can continue from the cursor.

use std::time::Duration;

use diesel::prelude::*;
use order_service::connections::connection::{Connection, Destination, REWIND};
use order_service::db::schema::connections::{
    destination, kind, next_poll_at, paused_at, poll_error, polled_until, table, tenant_id,
};
use order_service::db::{Db, DbError, Timestamp};
use order_service::id::TenantId;
use order_service::on_db;

/// How often an ERP is polled.
const INTERVAL: Duration = Duration::from_secs(30);

/// A poll that is scheduled more than two intervals ahead is due, too: the clock has jumped back
/// since it was scheduled.
#[diesel::dsl::auto_type(no_type_alias)]
pub(super) fn is_due(now: Timestamp) -> _ {
    let too_far: Timestamp = now + 2 * INTERVAL;
    next_poll_at
        .is_null()
        .or(next_poll_at.le(now))
        .or(next_poll_at.gt(too_far))
}

/// The connections to ERPs of these kinds whose poll is due.
pub fn due(db: &mut Db, kinds: &[&str]) -> Result<Vec<Connection>, DbError> {
    let now = db.now()?;
    let all = table
        .filter(destination.eq(Destination::Erp))
        .filter(kind.eq_any(kinds))
        .filter(is_due(now));
    let all = all.filter(paused_at.is_null());
    Ok(on_db!(db, conn => all.select(Connection::as_select()).load(conn))?)
}

/// Claims a due poll. Returns its cursor and the database time, or `None` if another process was
/// first. The first poll starts at the current time, so that customers are not notified of old
/// shipments.
pub fn begin(db: &mut Db, erp: &Connection) -> Result<Option<(Timestamp, Timestamp)>, DbError> {
    let now = db.now()?;
    let since = match erp.polled_until {
        Some(until) if until > now + INTERVAL => now - REWIND,
        until => until.unwrap_or(now).min(now),
    };
    let claimed = on_db!(db, conn => diesel::update(table.find((&erp.tenant_id, Destination::Erp)).filter(is_due(now)))
        // If the cursor was rewound since `erp` was read, the next tick picks up the new value.
        .filter(polled_until.is_null().or(polled_until.ge(erp.polled_until)))
        .set((next_poll_at.eq(now + INTERVAL), polled_until.eq(since)))
        .execute(conn))?;
    Ok((claimed == 1).then_some((since, now)))
}

/// Advances the cursor from `since` to `until`, and stores or clears the poll's error. Does nothing
/// if the cursor was rewound meanwhile.
pub fn end(
    db: &mut Db,
    erp: &Connection,
    since: Timestamp,
    until: Timestamp,
    error: Option<&str>,
) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(table.find((&erp.tenant_id, Destination::Erp)).filter(kind.eq(&erp.kind)))
        .filter(polled_until.eq(since))
        .set((polled_until.eq(until), poll_error.eq(error.map(order_service::connections::connection::outcome::storable))))
        .execute(conn))?;
    Ok(())
}

/// The cursor of each tenant whose ERP is polled.
pub fn progress(db: &mut Db) -> Result<Vec<(TenantId, Option<Timestamp>)>, DbError> {
    Ok(
        on_db!(db, conn => table.filter(polled_until.is_not_null()).select((tenant_id, polled_until)).load(conn))?,
    )
}
