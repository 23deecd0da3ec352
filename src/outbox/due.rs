//! The look for what is due, once a tick.

use std::time::Duration;

use diesel::prelude::*;
use diesel::sql_types::Text;

use super::State;
use super::lease::TO_BE_DONE;
use crate::connection::Destination;
use crate::db::{Db, Fault};
use crate::{api_key, on_db};

/// The connections whose circuit breaker is not open and that have something due. The one question across tenants: a relay serves each
/// by itself. `longest` is that of [`Terms`](super::lease::Terms).
///
/// On Citus one question goes to every server, however many tenants there are. If a server is away, each tenant is asked for by itself, so
/// that only the tenants of that server stop.
pub fn connections(db: &mut Db, longest: Duration) -> Result<Vec<(String, Destination)>, Fault> {
    let found = due_of(db, None, longest);
    if found.is_ok() || !matches!(db, Db::Citus(_)) {
        return found;
    }
    let (mut due, mut away) = (Vec::new(), None);
    for tenant_id in api_key::tenants(db)? {
        match due_of(db, Some(&tenant_id), longest) {
            Ok(found) => due.extend(found),
            Err(fault) => away = Some((tenant_id, fault)),
        }
    }
    if let Some((tenant_id, fault)) = away {
        log::warn!("the relay cannot see what is due of some tenants, '{tenant_id}' among them: {fault}");
    }
    Ok(due)
}

/// A connection with something due.
#[derive(QueryableByName)]
struct DueConnection {
    #[diesel(sql_type = Text)]
    tenant_id: String,
    #[diesel(sql_type = Text)]
    channel: String,
}

/// As [`connections`], of one tenant or of all.
fn due_of(db: &mut Db, tenant_id: Option<&str>, longest: Duration) -> Result<Vec<(String, Destination)>, Fault> {
    let (now, too_far) = (db.clock(Duration::ZERO), db.clock(longest));
    // Citus sends a statement to one server only where each of its tables is compared with the tenant's name.
    let (of_connection, of_message) = match tenant_id {
        None => ("", "connections.tenant_id"),
        Some(_) => ("connections.tenant_id = $1 AND ", "$1"),
    };
    // No planner turns a UNION into a join. So each connection costs a few looks at the index, however many messages are due.
    let due_at = |destination: &str, table: &str, is_its_row: &str| {
        let looks = [State::Waiting, State::Leased].into_iter().flat_map(|state| {
            [format!("<= {now}"), format!("> {too_far}")].map(|is_due| {
                format!(
                    "SELECT 1 FROM outbox WHERE outbox.tenant_id = {of_message} AND outbox.channel = {destination} \
                     AND {TO_BE_DONE} AND outbox.state = '{}' AND outbox.next_attempt_at {is_due}",
                    state.as_str()
                )
            })
        });
        format!(
            "SELECT connections.tenant_id, {destination} AS channel FROM {table} AS connections \
             WHERE {of_connection}{is_its_row} \
             AND (connections.paused_until IS NULL OR connections.paused_until <= {now} OR connections.paused_until > {too_far}) \
             AND EXISTS ({})",
            looks.collect::<Vec<_>>().join(" UNION ALL ")
        )
    };
    let fixed = Destination::FIXED.iter().map(|destination| {
        let is_its_row = format!("connections.channel = '{}'", destination.connection());
        due_at(&format!("'{destination}'"), "connections", &is_its_row)
    });
    let shops = due_at("connections.channel", "shop_connections", "1 = 1");
    let query = fixed.chain([shops]).collect::<Vec<_>>().join(" UNION ALL ");
    let rows: Vec<DueConnection> = match tenant_id {
        None => on_db!(db, conn => diesel::sql_query(query).load(conn))?,
        Some(tenant_id) => on_db!(db, conn => diesel::sql_query(query).bind::<Text, _>(tenant_id).load(conn))?,
    };
    let known = |row: DueConnection| Some((row.tenant_id, Destination::from_text(&row.channel)?));
    Ok(rows.into_iter().filter_map(known).collect())
}
