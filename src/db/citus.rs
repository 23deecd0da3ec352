//! Citus support: session settings, and the step that distributes the tables by tenant.
//!
//! All rows of a tenant live on one worker. `docs/scale.md` explains when Citus is worth it.

use std::collections::BTreeMap;

use diesel::connection::SimpleConnection;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_query;
use diesel::sql_types::{Array, Bool, Integer, Text};

use super::schema::tenants;
use super::{Db, DbError};
use crate::id::TenantId;
use crate::on_db;

/// Lets one transaction distribute or alter tables that reference each other. Harmless without
/// Citus.
pub(super) const SEQUENTIAL_MODE: &str = "SET LOCAL citus.multi_shard_modify_mode = 'sequential'";

/// Small tables that are read before the tenant is known. Every node gets a full copy.
const REFERENCE_TABLES: [&str; 5] = ["tenants", "clients", "api_keys", "desk_sessions", "people"];

/// Whether `shops` is a reference table, as releases up to 1.1 made it. It belongs on the coordinator
/// alone: a webhook finds its shop before the tenant is known, and then locks that row, and a poll
/// writes it. In a reference table, both would need every worker.
const IS_SHOPS_COPIED: &str = "EXISTS (SELECT FROM pg_dist_partition \
    WHERE logicalrelid = to_regclass('shops') AND repmodel = 't')";

/// Moves `shops` to the coordinator. Citus converts no table that has a foreign key.
const LOCALISE_SHOPS: &str = "DO $$ DECLARE names TEXT[]; definitions TEXT[]; BEGIN \
    SELECT array_agg(conname), array_agg(pg_get_constraintdef(oid)) INTO names, definitions \
    FROM pg_constraint WHERE conrelid = 'shops'::regclass AND contype = 'f'; \
    FOR n IN 1..cardinality(names) LOOP \
        EXECUTE format('ALTER TABLE shops DROP CONSTRAINT %I', names[n]); \
    END LOOP; \
    PERFORM undistribute_table('shops'); \
    FOR n IN 1..cardinality(names) LOOP \
        EXECUTE format('ALTER TABLE shops ADD CONSTRAINT %I %s', names[n], definitions[n]); \
    END LOOP; \
END $$";

/// Selects one undistributed table, preferring those that reference no other undistributed table.
/// Creation order is no guide, because a restore creates tables alphabetically.
const NEXT_TO_DISTRIBUTE: &str = "NOT is_distributed ORDER BY EXISTS ( \
        SELECT FROM pg_constraint JOIN ours AS target ON target.oid = confrelid \
        WHERE conrelid = ours.oid AND NOT target.is_distributed \
    ), name <> 'orders', name LIMIT 1";

/// Citus copies rows to the workers and leaves the originals on the coordinator, out of reach of
/// every statement, including `erase`.
const WITH_LOCAL_ROWS: &str = "is_distributed AND pg_relation_size(oid) > 0";

#[derive(QueryableByName)]
struct Table {
    #[diesel(sql_type = Text)]
    name: String,
}

/// Where a tenant's rows are.
#[derive(QueryableByName)]
struct Placement {
    #[diesel(sql_type = Text)]
    tenant_id: TenantId,
    /// Citus's number for a worker together with its standbys.
    #[diesel(sql_type = Integer)]
    worker: i32,
}

/// Runs a query about all tenants, by calling `select` with `None`. That is one statement, however
/// many tenants there are.
///
/// On Citus that statement needs every worker. If it fails there, `select` is called for each tenant,
/// because such a statement goes only to that tenant's worker. So while a worker is down, the result
/// has the rows of the other workers' tenants.
pub fn of_all_tenants<T>(
    db: &mut Db,
    select: impl Fn(&mut Db, Option<&TenantId>) -> Result<Vec<T>, DbError>,
) -> Result<Vec<T>, DbError> {
    let is_citus = matches!(db, Db::Citus(_));
    match select(db, None) {
        Err(DbError::Database(_)) if is_citus => {}
        result => return result,
    }

    let all = tenants::table.select(tenants::tenant_id);
    let all: Vec<TenantId> = on_db!(&mut *db, |conn| all.order(tenants::tenant_id).load(conn))?;

    let found = of_each_tenant(db, &all, |db, tenant_id| select(db, Some(tenant_id)))?;
    Ok(found.results.into_iter().flatten().collect())
}

/// What [`of_each_tenant`] has found.
#[derive(Debug)]
pub struct Reached<T> {
    /// One result for each tenant that was reached.
    pub results: Vec<T>,
    /// Why the tenants of a Citus worker were skipped, if any were.
    pub failure: Option<DbError>,
}

/// Calls `select` for each of these tenants, outside of a transaction. On Citus, an error skips the
/// remaining tenants of that worker. Anywhere else, it's returned.
pub fn of_each_tenant<T>(
    db: &mut Db,
    tenants: &[TenantId],
    select: impl Fn(&mut Db, &TenantId) -> Result<T, DbError>,
) -> Result<Reached<T>, DbError> {
    let is_citus = matches!(db, Db::Citus(_));
    let (mut results, mut failure) = (Vec::new(), None);

    for tenants_of_worker in group_by_citus_worker(db, tenants)? {
        for tenant_id in &tenants_of_worker {
            match select(db, tenant_id) {
                Ok(result) => results.push(result),
                Err(error) if is_citus => {
                    log::warn!(
                        tenant:% = tenant_id, tenants = tenants_of_worker.len(), error:%;
                        "a Citus worker has failed; the work of its tenants waits"
                    );
                    failure = Some(error);
                    // Each further tenant of this worker would cost another failed connection.
                    break;
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(Reached { results, failure })
}

/// Groups tenants by the worker that has their rows. It queries only the coordinator, and so works
/// while a worker is down. Without Citus, all tenants are one group.
pub(crate) fn group_by_citus_worker(
    db: &mut Db,
    tenants: &[TenantId],
) -> Result<Vec<Vec<TenantId>>, DbError> {
    let Db::Citus(postgres) = db else {
        return Ok(vec![tenants.to_vec()]);
    };

    // All distributed tables are colocated with `orders`.
    let placements: Vec<Placement> = sql_query(
        "SELECT tenant_id, groupid AS worker \
         FROM unnest($1) AS tenant_id, \
             get_shard_id_for_distribution_column('orders', tenant_id) AS shard \
         JOIN pg_dist_placement ON shardid = shard",
    )
    .bind::<Array<Text>, _>(tenants)
    .load(postgres.connection())?;

    let mut groups: BTreeMap<i32, Vec<TenantId>> = BTreeMap::new();
    for Placement { tenant_id, worker } in placements {
        groups.entry(worker).or_default().push(tenant_id);
    }
    Ok(groups.into_values().collect())
}

/// Configures a new connection to the coordinator.
pub(super) fn configure_session(conn: &mut PgConnection) -> QueryResult<()> {
    // propagate_set_commands: `SET LOCAL lock_timeout` must reach the workers.
    // plan_cache_mode: a generic plan does not know the tenant, and queries every worker.
    // max_cached_connection_lifetime: after a worker's failover, reads would otherwise stay on the
    // old server for ten minutes, and miss new orders.
    conn.batch_execute(
        "SET citus.propagate_set_commands = 'local'; SET plan_cache_mode = 'force_custom_plan'; \
         SET citus.max_cached_connection_lifetime = '5s'",
    )
}

/// Whether [`distribute`] has nothing left to do. Queries only the coordinator.
pub(super) fn is_distributed(conn: &mut PgConnection) -> QueryResult<bool> {
    Ok(tables(conn, NEXT_TO_DISTRIBUTE)?.is_empty()
        && tables(conn, WITH_LOCAL_ROWS)?.is_empty()
        && !is_shops_copied(conn)?)
}

fn is_shops_copied(conn: &mut PgConnection) -> QueryResult<bool> {
    diesel::select(sql::<Bool>(IS_SHOPS_COPIED)).get_result(conn)
}

/// Distributes the tables that are still local, inside the caller's transaction.
pub(super) fn distribute(conn: &mut PgConnection) -> QueryResult<()> {
    if is_shops_copied(conn)? {
        conn.batch_execute(LOCALISE_SHOPS)?;
    }

    while let Some(Table { name }) = tables(conn, NEXT_TO_DISTRIBUTE)?.pop() {
        let statement = match name.as_str() {
            name if REFERENCE_TABLES.contains(&name) => {
                "SELECT create_reference_table($1::regclass)"
            }
            "orders" => {
                "SELECT create_distributed_table($1::regclass, 'tenant_id', colocate_with => 'none')"
            }
            _ => {
                "SELECT create_distributed_table($1::regclass, 'tenant_id', colocate_with => 'orders')"
            }
        };
        sql_query(statement).bind::<Text, _>(name).execute(conn)?;
    }
    for Table { name } in tables(conn, WITH_LOCAL_ROWS)? {
        sql_query("SELECT truncate_local_data_after_distributing_table($1::regclass)")
            .bind::<Text, _>(name)
            .execute(conn)?;
    }
    Ok(())
}

/// The service's tables that match `condition`. The migrations table is left out, so that a
/// process can start while a worker is down, and so are [`shops`](IS_SHOPS_COPIED) and foreign
/// tables without a `tenant_id`.
fn tables(conn: &mut PgConnection, condition: &str) -> QueryResult<Vec<Table>> {
    sql_query(format!(
        "WITH ours AS ( \
             SELECT oid, relname::text AS name, EXISTS ( \
                 SELECT FROM pg_dist_partition \
                 WHERE logicalrelid = pg_class.oid AND (partkey IS NOT NULL OR repmodel = 't') \
             ) AS is_distributed \
             FROM pg_class \
             WHERE relkind = 'r' AND relnamespace = current_schema()::regnamespace AND relname <> 'shops' \
             AND (relname = 'desk_sessions' \
                 OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = pg_class.oid AND attname = 'tenant_id')) \
         ) SELECT name FROM ours WHERE {condition}"
    ))
    .load(conn)
}
