//! Finds the queues with due messages, and keeps due times within bounds.

use std::time::Duration;

use diesel::dsl::{case_when, sql};
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text, Timestamp};

use crate::connections::connection::Destination;
use crate::db::schema::{connections, outbox};
use crate::db::{self, Db, DbError, Waiting};
use crate::id::TenantId;
use crate::on_db;
use crate::outbox::{PENDING, Queue, State};

#[derive(QueryableByName)]
struct DueQueue {
    #[diesel(sql_type = Text)]
    tenant_id: TenantId,
    #[diesel(sql_type = Text)]
    destination: String,
}

#[derive(QueryableByName)]
struct HasDue {
    #[diesel(sql_type = Bool)]
    has_due: bool,
}

/// The queues of all tenants that have a due message, unless their connection is paused or its
/// circuit breaker is open.
pub fn queues(db: &mut Db) -> Result<Vec<Queue>, DbError> {
    db::of_all_tenants(db, select_queues)
}

/// The due queues of one tenant, or of all tenants.
fn select_queues(db: &mut Db, only: Option<&TenantId>) -> Result<Vec<Queue>, DbError> {
    let (tenant_id, of_tenants) = match only {
        // Citus uses a single shard only if each table is compared with the parameter itself.
        Some(_) => ("$1", "connections.tenant_id = $1".to_owned()),
        None => ("connections.tenant_id", has_pending_messages_sql(db)),
    };

    let now = db.clock(Duration::ZERO);
    let select = |destination: &str| {
        format!(
            "SELECT connections.tenant_id, {destination} AS destination FROM connections \
             WHERE {of_tenants} AND connections.paused_at IS NULL \
             AND (connections.paused_until IS NULL OR connections.paused_until <= {now}) AND ({})",
            has_due_sql(tenant_id, destination, &now)
        )
    };
    // Refunds have a queue of their own on the ERP's connection.
    let query = format!(
        "{} UNION ALL {} AND connections.destination = '{}'",
        select("connections.destination"),
        select(&format!("'{}'", Destination::Refunds)),
        Destination::Erp,
    );

    let query = diesel::sql_query(query);
    let rows: Vec<DueQueue> = match only {
        Some(tenant_id) => on_db!(db, |conn| query.bind::<Text, _>(tenant_id).load(conn))?,
        None => on_db!(db, |conn| query.load(conn))?,
    };

    // A destination that this version does not know is left to a newer one.
    let known = |row: DueQueue| {
        Some(Queue {
            destination: Destination::from_text(&row.destination)?,
            tenant_id: row.tenant_id,
        })
    };
    Ok(rows.into_iter().filter_map(known).collect())
}

/// The condition that a connection's tenant has a pending message. It skips through the index
/// `outbox_by_due` from one such tenant to the next, so an idle tenant costs no lookup.
fn has_pending_messages_sql(db: &Db) -> String {
    // The sort order is that of the index. With `min`, the planner could walk the primary key.
    let first_tenant_after = |previous: &str| {
        format!(
            "(SELECT outbox.tenant_id FROM outbox WHERE outbox.tenant_id > {previous} AND {PENDING} \
             ORDER BY outbox.tenant_id, outbox.destination, outbox.state, outbox.next_attempt_at LIMIT 1)"
        )
    };
    let tenants = format!(
        "WITH RECURSIVE pending (tenant_id) AS ( \
             SELECT {} UNION ALL SELECT {} FROM pending WHERE pending.tenant_id IS NOT NULL \
         ) SELECT tenant_id FROM pending",
        first_tenant_after("''"),
        first_tenant_after("pending.tenant_id"),
    );

    match db {
        Db::Postgres(_) | Db::Sqlite(_) => {
            format!("connections.tenant_id {}", db.is_among(&tenants))
        }
        // Citus cannot run a recursive query over several shards, so it looks at every connection.
        Db::Citus(_) => "TRUE".to_owned(),
    }
}

/// Whether the queue has a due message or an expired lease. One statement, and no lock.
pub(crate) fn has_due(db: &mut Db, queue: &Queue) -> Result<bool, DbError> {
    let query = format!(
        "SELECT ({}) IS TRUE AS has_due",
        has_due_sql("$1", "$2", &db.clock(Duration::ZERO))
    );
    let query = diesel::sql_query(query)
        .bind::<Text, _>(&queue.tenant_id)
        .bind::<Text, _>(queue.destination.as_str());
    Ok(on_db!(db, |conn| query.get_result::<HasDue>(conn))?.has_due)
}

/// The arguments are SQL expressions. `min` costs two index lookups whatever the backlog. With
/// `EXISTS`, PostgreSQL expects an early match and scans one tenant's backlog for every other
/// tenant.
fn has_due_sql(tenant_id: &str, destination: &str, now: &str) -> String {
    let is_due = |state: State| {
        format!(
            "(SELECT min(outbox.next_attempt_at) FROM outbox WHERE outbox.tenant_id = {tenant_id} \
             AND outbox.destination = {destination} AND {PENDING} AND outbox.state = '{state}') <= {now}"
        )
    };
    format!("{} OR {}", is_due(State::Waiting), is_due(State::Leased))
}

/// Resets times that lie more than `max_delay` ahead, which only a wrong database clock can have
/// written. Waiting messages become due, open circuit breakers allow a probe, and leases get one
/// more `lease`, because their relay may be alive. Returns the number of messages changed.
pub(super) fn clamp(db: &mut Db, max_delay: Duration, lease: Duration) -> Result<usize, DbError> {
    let Waiting { now, horizon } = Waiting::from_now(db, max_delay)?;
    on_db!(&mut *db, |conn| diesel::update(
        connections::table.filter(connections::paused_until.gt(horizon))
    )
    .set(connections::paused_until.eq(now))
    .execute(conn))?;
    let at = |time: db::Timestamp| time.into_sql::<Timestamp>();
    let due_at = case_when(outbox::state.eq(State::Leased), at(now + lease)).otherwise(at(now));
    let too_late = outbox::table
        .filter(sql::<Bool>(PENDING))
        .filter(outbox::next_attempt_at.gt(horizon));
    Ok(on_db!(db, |conn| diesel::update(too_late)
        .set(outbox::next_attempt_at.eq(due_at))
        .execute(conn))?)
}
