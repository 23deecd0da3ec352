//! The look for what is due, once a tick.

use std::time::Duration;

use diesel::prelude::*;
use diesel::sql_types::{Array, Text};

use super::State;
use super::lease::TO_BE_DONE;
use crate::connection::Destination;
use crate::db::{Db, Fault};
use crate::on_db;

/// A connection with something due.
#[derive(QueryableByName)]
struct DueConnection {
    #[diesel(sql_type = Text)]
    tenant_id: String,
    #[diesel(sql_type = Text)]
    channel: String,
}

/// The connections whose circuit breaker is not open and that have something due, of all tenants or, on Citus, of some. The one question across
/// tenants: a relay serves each by itself. `longest` is that of [`Terms`](super::lease::Terms).
pub fn connections(
    db: &mut Db,
    tenants: Option<&[String]>,
    longest: Duration,
) -> Result<Vec<(String, Destination)>, Fault> {
    let (now, too_far) = (db.clock(Duration::ZERO), db.clock(longest));
    // Citus sends a statement to one server only where each of its tables is compared with the names of its tenants.
    let (of_connection, of_message) = match tenants {
        None => ("", "connections.tenant_id"),
        Some(_) => ("connections.tenant_id = ANY($1) AND ", "connections.tenant_id AND outbox.tenant_id = ANY($1)"),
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
    let rows: Vec<DueConnection> = match (db, tenants) {
        (Db::Citus(postgres), Some(tenants)) => {
            diesel::sql_query(query).bind::<Array<Text>, _>(tenants).load(postgres.connection())?
        }
        (db, _) => on_db!(db, conn => diesel::sql_query(query).load(conn))?,
    };
    let known = |row: DueConnection| Some((row.tenant_id, Destination::from_text(&row.channel)?));
    Ok(rows.into_iter().filter_map(known).collect())
}
