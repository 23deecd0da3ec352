//! Polls for due messages: once a tick, and again before each lease.

use std::time::Duration;

use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};

use super::State;
use super::lease::PENDING;
use crate::connection::Destination;
use crate::db::{Db, DbError};
use crate::on_db;

/// A connection with something due.
#[derive(QueryableByName)]
struct DueConnection {
    #[diesel(sql_type = Text)]
    tenant_id: String,
    #[diesel(sql_type = Text)]
    destination: String,
}

/// The connections of all tenants that have a message due, and whose circuit breaker is not open.
/// `max_delay` is that of [`LeasePolicy`](super::lease::LeasePolicy).
pub fn connections(db: &mut Db, max_delay: Duration) -> Result<Vec<(String, Destination)>, DbError> {
    let (now, too_far) = (db.clock(Duration::ZERO), db.clock(max_delay));
    let due_at = |destination: &str, is_its_row: &str| {
        let [is_due, is_too_far] = conditions(("connections.tenant_id", destination), &now, &too_far);
        format!(
            "SELECT connections.tenant_id, {destination} AS destination FROM connections \
             WHERE {is_its_row} \
             AND (connections.paused_until IS NULL OR connections.paused_until <= {now} OR connections.paused_until > {too_far}) \
             AND ({is_due} OR {is_too_far})"
        )
    };
    let refunds = due_at(&format!("'{}'", Destination::Refunds), "connections.destination = 'erp'");
    let query = format!("{} UNION ALL {refunds}", due_at("connections.destination", "1 = 1"));
    let rows: Vec<DueConnection> = on_db!(db, conn => diesel::sql_query(query).load(conn))?;
    let known = |row: DueConnection| Some((row.tenant_id, Destination::from_text(&row.destination)?));
    Ok(rows.into_iter().filter_map(known).collect())
}

/// What a lease would find to do.
#[derive(QueryableByName)]
pub(super) struct Work {
    /// Whether a message is due, or a lease has ended.
    #[diesel(sql_type = Bool)]
    pub(super) is_due: bool,
    /// Whether a wrong clock has set a time too far in the future.
    #[diesel(sql_type = Bool)]
    pub(super) is_too_far: bool,
}

/// Asks about one connection, by one statement and without a lock.
pub(super) fn of_one(
    db: &mut Db,
    tenant_id: &str,
    destination: Destination,
    max_delay: Duration,
) -> Result<Work, DbError> {
    let [is_due, is_too_far] = conditions(("$1", "$2"), &db.clock(Duration::ZERO), &db.clock(max_delay));
    let query = format!("SELECT ({is_due}) IS TRUE AS is_due, ({is_too_far}) IS TRUE AS is_too_far");
    let query = diesel::sql_query(query).bind::<Text, _>(tenant_id).bind::<Text, _>(destination.as_str());
    Ok(on_db!(db, conn => query.get_result(conn))?)
}

/// The two members of [`Work`] as SQL. All arguments are SQL, too.
///
/// They cost four looks at the index, however many messages are due. With EXISTS, PostgreSQL hopes to meet one soon, and reads the backlog
/// of one tenant for each of the others.
fn conditions((tenant_id, destination): (&str, &str), now: &str, too_far: &str) -> [String; 2] {
    [("min", format!("<= {now}")), ("max", format!("> {too_far}"))].map(|(end, bound)| {
        let looks = [State::Waiting, State::Leased].map(|state| {
            format!(
                "(SELECT {end}(outbox.next_attempt_at) FROM outbox WHERE outbox.tenant_id = {tenant_id} \
                 AND outbox.destination = {destination} AND {PENDING} AND outbox.state = '{}') {bound}",
                state.as_str()
            )
        });
        looks.join(" OR ")
    })
}
