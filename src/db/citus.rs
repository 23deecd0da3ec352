//! Citus, a PostgreSQL whose tables are spread over several servers: the rows of a tenant are together on one of them.
//! `docs/scale.md` says when that is worth it.

use diesel::connection::SimpleConnection;
use diesel::pg::PgConnection;
use diesel::prelude::*;
use diesel::sql_query;
use diesel::sql_types::{Bool, Text};

use super::Db;

/// Set before the schema changes. Else a table that points to another one cannot be spread or changed in the same transaction.
/// It means nothing where there is no Citus.
pub(super) const ONE_AFTER_THE_OTHER: &str = "SET LOCAL citus.multi_shard_modify_mode = 'sequential'";

/// Sets a connection up for it.
///
/// Time-outs for locks (`SET LOCAL lock_timeout`) reach the other servers only by the first setting. Without the second, a
/// statement is after a while planned for any tenant, and then goes to every server. Without the third, a connection that only reads stays
/// for ten minutes at a worker whose standby has taken over its name, and sees no new order.
pub(super) fn set_up(conn: &mut PgConnection) -> QueryResult<()> {
    conn.batch_execute(
        "SET citus.propagate_set_commands = 'local'; SET plan_cache_mode = 'force_custom_plan'; \
         SET citus.max_cached_connection_lifetime = '5s'",
    )
}

/// Has each transaction of this session connect anew to the workers. That is for writes to the tables that every server has: one that
/// hangs on an old connection to a frozen worker keeps their locks, even after a failover. An attempt to connect ends by itself.
pub(super) fn keep_no_connections(db: &mut Db) -> QueryResult<()> {
    let Db::Citus(postgres) = db else { return Ok(()) };
    postgres.connection().batch_execute("SET citus.max_cached_conns_per_worker = 0")
}

/// Asks each worker on a new connection. A worker names its session after that of the coordinator: the last ten digits of a global pid are
/// the pid there. Work of many statements is idle for moments.
const SERVED: &str = "SELECT nodename || ':' || nodeport AS name, success, result FROM run_command_on_workers($$ \
    SELECT coalesce(string_agg(right(application_name, 10), ' '), '') FROM pg_stat_activity WHERE application_name LIKE 'citus_internal%' \
    AND (state = 'disabled' OR (state = 'active' AND wait_event_type IS DISTINCT FROM 'Client') OR state_change > now() - interval '2 s') $$)";

#[derive(QueryableByName)]
struct OfWorker {
    #[diesel(sql_type = Text)]
    name: String,
    #[diesel(sql_type = Bool)]
    success: bool,
    #[diesel(sql_type = Text)]
    result: String,
}

/// The pids of the coordinator's sessions that the workers work for, inside the caller's transaction. `None`: a worker that may have
/// the work does not answer, or there is none. Where the work has its `own` worker, the answer of that one is enough.
///
/// After a failover the new worker answers, and knows nothing of the sessions that hang at the old one.
pub(super) fn served_sessions(conn: &mut PgConnection, own: Option<&String>) -> QueryResult<Option<Vec<i32>>> {
    conn.batch_execute("SET LOCAL citus.node_connection_timeout = '1s'; SET LOCAL statement_timeout = '2s'")?;
    let workers: Vec<OfWorker> = sql_query(SERVED).load(conn)?;
    let pids = workers.iter().flat_map(|worker| worker.result.split(' ')).filter_map(|pid| pid.parse().ok());
    let is_known = workers.iter().any(|worker| worker.success && Some(&worker.name) == own)
        || (!workers.is_empty() && workers.iter().all(|worker| worker.success));
    Ok(is_known.then(|| pids.collect()))
}

/// Whether nothing is left on the coordinator alone. Asks no other server.
pub(super) fn is_spread(conn: &mut PgConnection) -> QueryResult<bool> {
    Ok(tables(conn, NEXT_TO_SPREAD)?.is_empty() && tables(conn, WITH_OLD_ROWS)?.is_empty())
}

/// Spreads the tables that are not spread yet, inside the caller's transaction.
pub(super) fn spread(conn: &mut PgConnection) -> QueryResult<()> {
    while let Some(Table { name }) = tables(conn, NEXT_TO_SPREAD)?.pop() {
        let statement = match name.as_str() {
            // Every server gets a copy of what is asked before anybody knows the tenant. These tables are small.
            "tenants" | "clients" | "api_keys" | "desk_sessions" | "shops" => {
                "SELECT create_reference_table($1::regclass)"
            }
            "orders" => "SELECT create_distributed_table($1::regclass, 'tenant_id', colocate_with => 'none')",
            _ => "SELECT create_distributed_table($1::regclass, 'tenant_id', colocate_with => 'orders')",
        };
        sql_query(statement).bind::<Text, _>(name).execute(conn)?;
    }
    for Table { name } in tables(conn, WITH_OLD_ROWS)? {
        sql_query("SELECT truncate_local_data_after_distributing_table($1::regclass)")
            .bind::<Text, _>(name)
            .execute(conn)?;
    }
    Ok(())
}

/// A table that points to none that is still to be spread. Their age says nothing: a restore makes them in the order of their names.
const NEXT_TO_SPREAD: &str = "NOT is_spread ORDER BY EXISTS ( \
        SELECT FROM pg_constraint JOIN ours AS target ON target.oid = confrelid WHERE conrelid = ours.oid AND NOT target.is_spread \
    ), name <> 'orders', name LIMIT 1";

/// Citus copies the rows of a table to the workers, and leaves the old ones where no statement sees them, `erase` neither.
const WITH_OLD_ROWS: &str = "is_spread AND pg_relation_size(oid) > 0";

#[derive(QueryableByName)]
struct Table {
    #[diesel(sql_type = Text)]
    name: String,
}

/// Some of our tables. That of the migrations stays where it is, so that a process can start while a server is away. So does a table
/// of somebody else that has no tenant.
fn tables(conn: &mut PgConnection, which: &str) -> QueryResult<Vec<Table>> {
    sql_query(format!(
        "WITH ours AS ( \
             SELECT oid, relname::text AS name, EXISTS ( \
                 SELECT FROM pg_dist_partition WHERE logicalrelid = pg_class.oid AND (partkey IS NOT NULL OR repmodel = 't') \
             ) AS is_spread \
             FROM pg_class \
             WHERE relkind = 'r' AND relnamespace = current_schema()::regnamespace \
             AND (relname = 'desk_sessions' OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = pg_class.oid AND attname = 'tenant_id')) \
         ) SELECT name FROM ours WHERE {which}"
    ))
    .load(conn)
}
