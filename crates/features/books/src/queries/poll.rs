//! When an ERP gets its next round, the cursor of its poll, and the error of its last round. All are
//! stored in the connection's row, so an ERP is asked equally often with any number of processes, and
//! any process can continue from the cursor.

use std::time::Duration;

use diesel::prelude::*;
use order_service::connections::connection::outcome::storable;
use order_service::connections::connection::{Connection, Destination, REWIND};
use order_service::connections::connectors;
use order_service::db::schema::connections::{
    destination, kind, next_poll_at, paused_at, poll_error, poll_failures, polled_until, table,
    tenant_id,
};
use order_service::db::{Db, DbError, Timestamp, Unprepared, Waiting};
use order_service::id::TenantId;
use order_service::{claim, is_due, on_db};

use super::due_checks;

/// How often an ERP is polled for its changes.
pub const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// The period in which a round waits. `max_pause` is the longest pause that an ERP can ask for.
pub(super) fn waiting(now: Timestamp, max_pause: Duration) -> Waiting {
    Waiting::starting_at(now, max_pause.max(POLL_INTERVAL))
}

/// The ERPs whose round may start, and that are polled or have a due check.
pub fn due(db: &mut Db, now: Timestamp, max_pause: Duration) -> Result<Vec<Connection>, DbError> {
    let waiting = waiting(now, max_pause);
    let polled_kinds: Vec<&str> = connectors::drivers()
        .iter()
        .filter(|driver| driver.is_polled())
        .map(|driver| driver.name())
        .collect();
    let with_due_checks = due_checks::tenants(db, now)?;

    let mut erps: Vec<Connection> = order_service::db::of_all_tenants(db, |db, only| {
        Ok(on_db!(db, |conn| {
            let mut due = table
                .filter(destination.eq(Destination::Erp))
                .filter(
                    kind.eq_any(&polled_kinds)
                        .or(tenant_id.eq_any(&with_due_checks)),
                )
                .filter(paused_at.is_null())
                .filter(is_due!(next_poll_at, waiting))
                .select(Connection::as_select())
                .into_boxed();
            if let Some(only) = only {
                due = due.filter(tenant_id.eq(only));
            }
            Unprepared(due).load(conn)
        })?)
    })?;

    erps.retain(connectors::is_checked);
    Ok(erps)
}

/// Where the poll that begins `now` continues. The first poll starts at the current time, so that
/// customers are not notified of old shipments.
#[must_use]
pub fn cursor(erp: &Connection, now: Timestamp) -> Timestamp {
    match erp.polled_until {
        Some(until) if until > now + POLL_INTERVAL => now - REWIND,
        until => until.unwrap_or(now).min(now),
    }
}

/// Claims the round of a polled ERP, and stores its [`cursor`]. Returns `false` if another process
/// was first.
pub fn claim(
    db: &mut Db,
    erp: &Connection,
    now: Timestamp,
    max_pause: Duration,
) -> Result<bool, DbError> {
    let waiting = waiting(now, max_pause);

    // If the cursor was rewound since `erp` was read, the next tick picks up the new value.
    let row = table
        .find((&erp.tenant_id, Destination::Erp))
        .filter(polled_until.is_null().or(polled_until.ge(erp.polled_until)));

    let claimed: Option<TenantId> = claim!(
        db, row, next_poll_at, waiting,
        for POLL_INTERVAL,
        set polled_until.eq(cursor(erp, now)),
        returning tenant_id
    )?;
    Ok(claimed.is_some())
}

/// Advances the cursor from `since` to `until`. Does nothing if the cursor was rewound meanwhile.
pub fn advance(
    db: &mut Db,
    erp: &Connection,
    since: Timestamp,
    until: Timestamp,
) -> Result<(), DbError> {
    let row = table.find((&erp.tenant_id, Destination::Erp));

    on_db!(db, |conn| diesel::update(row.filter(kind.eq(&erp.kind)))
        .filter(polled_until.eq(since))
        .set(polled_until.eq(until))
        .execute(conn))?;
    Ok(())
}

/// Lets no round and no lookup of an ERP begin for at least `pause`.
pub fn hold_back(
    db: &mut Db,
    erp: &Connection,
    pause: Duration,
    max_pause: Duration,
) -> Result<(), DbError> {
    let waiting = waiting(db.now()?, max_pause);
    let until = waiting.now + pause;

    let sooner = table
        .find((&erp.tenant_id, Destination::Erp))
        .filter(kind.eq(&erp.kind))
        .filter(is_due!(next_poll_at, waiting).or(next_poll_at.lt(until)));
    on_db!(db, |conn| diesel::update(sooner)
        .set(next_poll_at.eq(until))
        .execute(conn))?;
    Ok(())
}

/// Stores or clears the error of a round, with the number of consecutive `failures`.
pub fn set_error(
    db: &mut Db,
    erp: &Connection,
    error: Option<&str>,
    failures: i32,
) -> Result<(), DbError> {
    let row = table.find((&erp.tenant_id, Destination::Erp));
    on_db!(db, |conn| diesel::update(row.filter(kind.eq(&erp.kind)))
        .set((
            poll_error.eq(error.map(storable)),
            poll_failures.eq(failures)
        ))
        .execute(conn))?;
    Ok(())
}

/// The cursor of each tenant whose ERP is polled.
pub fn progress(db: &mut Db) -> Result<Vec<(TenantId, Option<Timestamp>)>, DbError> {
    Ok(on_db!(db, |conn| table
        .filter(polled_until.is_not_null())
        .select((tenant_id, polled_until))
        .load(conn))?)
}
