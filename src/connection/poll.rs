//! When an ERP is polled for its changes, and how far the last poll came. Both stand in the row of the connection, so that one of several
//! processes polls, and the next goes on where it ended.

use std::time::Duration;

use diesel::prelude::*;

use super::{Connection, Destination};
use crate::db::schema::connections::{destination, kind, next_poll_at, poll_fault, polled_until, table, tenant_id};
use crate::db::{Db, DbError, Timestamp};
use crate::on_db;

/// How often an ERP is polled.
const INTERVAL: Duration = Duration::from_secs(30);

/// How far back a poll begins that has missed something: after a restore, or after a clock that was ahead.
const REWIND: Duration = Duration::from_hours(14 * 24);

/// A poll that lies further ahead than two intervals was planned by a clock that has jumped back since.
#[diesel::dsl::auto_type(no_type_alias)]
fn is_due(now: Timestamp) -> _ {
    let too_far: Timestamp = now + 2 * INTERVAL;
    next_poll_at.is_null().or(next_poll_at.le(now)).or(next_poll_at.gt(too_far))
}

/// The connections to ERPs of these kinds whose poll is due.
pub fn due(db: &mut Db, kinds: &[&str]) -> Result<Vec<Connection>, DbError> {
    let now = db.now()?;
    let all = table.filter(destination.eq(Destination::Erp)).filter(kind.eq_any(kinds)).filter(is_due(now));
    Ok(on_db!(db, conn => all.select(Connection::as_select()).load(conn))?)
}

/// Begins a poll, unless another process was faster. Returns until when the changes are known, and the time. The first poll begins at
/// the present: no customer wants to hear of a parcel of last year.
pub fn begin(db: &mut Db, erp: &Connection) -> Result<Option<(Timestamp, Timestamp)>, DbError> {
    let now = db.now()?;
    let since = match erp.polled_until {
        Some(until) if until > now + INTERVAL => now - REWIND,
        until => until.unwrap_or(now).min(now),
    };
    let taken = on_db!(db, conn => diesel::update(table.find((&erp.tenant_id, Destination::Erp)).filter(is_due(now)))
        // After a rewind the next tick reads the row anew.
        .filter(polled_until.is_null().or(polled_until.ge(erp.polled_until)))
        .set((next_poll_at.eq(now + INTERVAL), polled_until.eq(since)))
        .execute(conn))?;
    Ok((taken == 1).then_some((since, now)))
}

/// Ends a poll: until when the changes are known now, and why the poll failed. A [`rewind`] since its begin stands.
pub fn end(
    db: &mut Db,
    erp: &Connection,
    (since, until): (Timestamp, Timestamp),
    fault: Option<&str>,
) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(table.find((&erp.tenant_id, Destination::Erp)).filter(kind.eq(&erp.kind)))
        .filter(polled_until.eq(since))
        .set((polled_until.eq(until), poll_fault.eq(fault.map(super::outcome::storable))))
        .execute(conn))?;
    Ok(())
}

/// Has the next poll begin far back. After a restore the polls pass over the sales of lost orders, until the shop sends these again.
pub fn rewind(db: &mut Db, erp: &Connection, now: Timestamp) -> Result<(), DbError> {
    let Some(until) = erp.polled_until else { return Ok(()) };
    // Always another time, so that a poll which is under way does not end it.
    let back = (now - REWIND).min(until - Duration::from_secs(1));
    on_db!(db, conn => diesel::update(table.find((&erp.tenant_id, Destination::Erp))).set(polled_until.eq(back)).execute(conn))?;
    Ok(())
}

/// Each tenant whose ERP is polled, and until when the changes are known.
pub fn progress(db: &mut Db) -> Result<Vec<(String, Option<Timestamp>)>, DbError> {
    Ok(on_db!(db, conn => table.filter(polled_until.is_not_null()).select((tenant_id, polled_until)).load(conn))?)
}
