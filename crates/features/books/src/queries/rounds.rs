//! When an ERP that lists no changes gets its next round of checks. That is stored in the
//! connection's row, so the rate of its checks is the same with any number of processes.

use std::time::Duration;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;
use order_service::connections::connection::{Connection, Destination};
use order_service::db::schema::connections::{
    destination, kind, next_poll_at, paused_at, poll_error, table,
};
use order_service::db::{Db, DbError, Timestamp};
use order_service::on_db;

use super::poll::is_due;

/// The shortest time between the starts of two rounds.
const INTERVAL: Duration = Duration::from_millis(500);

/// The longest pause that an ERP can ask for. A later round would count as dated by a wrong clock.
const MAX_PAUSE: Duration = Duration::from_mins(1);

/// The SQL for whether a connection's tenant has a check that is due by `time`. `min` costs one
/// index lookup, however long the queue is.
fn has_check_due(time: &str) -> String {
    let is_reached = |column: &str| {
        format!(
            "(SELECT min(order_checks.{column}) FROM order_checks \
             WHERE order_checks.tenant_id = connections.tenant_id \
             AND order_checks.{column} IS NOT NULL) <= {time}"
        )
    };

    format!(
        "({} OR {})",
        is_reached("due_at"),
        is_reached("requested_at")
    )
}

/// The connections to ERPs that have a due check, and are not of one of the `polled_kinds`.
pub fn due(db: &mut Db, polled_kinds: &[&str]) -> Result<Vec<Connection>, DbError> {
    let now = db.now()?;
    let has_due_check = has_check_due(&db.clock(Duration::ZERO));

    Ok(on_db!(db, conn => table
        .filter(destination.eq(Destination::Erp))
        .filter(kind.ne_all(polled_kinds))
        .filter(paused_at.is_null())
        .filter(is_due(now))
        .filter(sql::<Bool>(&has_due_check))
        .select(Connection::as_select())
        .load(conn))?)
}

/// Claims a round. Returns `false` if another process was first.
pub fn begin(db: &mut Db, erp: &Connection) -> Result<bool, DbError> {
    let now = db.now()?;

    let row = table.find((&erp.tenant_id, Destination::Erp));
    let claimed = on_db!(db, conn => diesel::update(row.filter(is_due(now)))
        .set(next_poll_at.eq(now + INTERVAL))
        .execute(conn))?;
    Ok(claimed == 1)
}

/// Stores or clears the error of a round, and lets the next round wait for `pause`.
pub fn end(
    db: &mut Db,
    erp: &Connection,
    error: Option<&str>,
    pause: Duration,
) -> Result<(), DbError> {
    let next_round: Timestamp = db.now()? + pause.min(MAX_PAUSE);

    let row = table.find((&erp.tenant_id, Destination::Erp));
    on_db!(db, conn => diesel::update(row.filter(kind.eq(&erp.kind)))
        .set((next_poll_at.eq(next_round), poll_error.eq(error.map(order_service::connections::connection::outcome::storable))))
        .execute(conn))?;
    Ok(())
}
