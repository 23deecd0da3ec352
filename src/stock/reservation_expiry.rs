//! Deletes the reservations that were released, or that expired, long ago.

use std::time::Duration;

use diesel::dsl::exists;
use diesel::prelude::*;

use crate::db::schema::{reservation_lines, reservations, stock};
use crate::db::{Db, DbError, Timestamp, Unprepared, earliest_sql};
use crate::id::TenantId;
use crate::{load_skip_locked, on_db};

/// How long a reservation can still be read after it has ended.
const KEPT_FOR: Duration = Duration::from_hours(30 * 24);

/// SQLite limits the parameters of a statement, and a reservation can have 2,000 lines.
const SKUS_PER_UPDATE: usize = 1_000;

/// The reservations of a tenant whose time in `$column` is older than [`KEPT_FOR`].
macro_rules! ended {
    ($column:ident, $tenant_id:expr, $now:expr) => {
        reservations::table
            .filter(reservations::tenant_id.eq($tenant_id))
            .filter(reservations::$column.le($now - KEPT_FOR))
    };
}

/// The conditions of [`has_expired`], for [`tenants_where_any`](crate::db::tenants_where_any).
#[must_use]
pub fn has_expired_sql(db: &Db) -> Vec<String> {
    let seconds = KEPT_FOR.as_secs();
    let cutoff = match db {
        Db::Postgres(_) | Db::Citus(_) => {
            format!("CAST($1 AS TIMESTAMP) - INTERVAL '{seconds} seconds'")
        }
        Db::Sqlite(_) => format!("strftime('%Y-%m-%d %H:%M:%f', $1, '-{seconds} seconds')"),
    };

    let has_ended = |column: &str| {
        let is_set = format!("reservations.{column} IS NOT NULL");
        format!(
            "{} <= {cutoff}",
            earliest_sql("reservations", column, &is_set)
        )
    };
    ["released_at", "expires_at"].map(has_ended).into()
}

/// Whether [`purge`] has anything to do.
pub fn has_expired(db: &mut Db, tenant_id: &TenantId, now: Timestamp) -> Result<bool, DbError> {
    let found: (bool, bool) = on_db!(db, |conn| diesel::select((
        exists(ended!(released_at, tenant_id, now)),
        exists(ended!(expires_at, tenant_id, now)),
    ))
    .get_result(conn))?;
    Ok(found != (false, false))
}

/// How many reservations [`purge`] would delete.
pub fn count_expired(db: &mut Db, tenant_id: &TenantId, now: Timestamp) -> Result<i64, DbError> {
    let cutoff = now - KEPT_FOR;
    let has_ended = reservations::released_at
        .le(cutoff)
        .or(reservations::expires_at.le(cutoff));

    Ok(on_db!(db, |conn| reservations::table
        .filter(reservations::tenant_id.eq(tenant_id))
        .filter(has_ended)
        .count()
        .get_result(conn))?)
}

/// Deletes up to `limit` reservations inside the caller's transaction, and returns their number. It
/// skips locked rows.
pub fn purge(
    db: &mut Db,
    tenant_id: &TenantId,
    now: Timestamp,
    limit: i64,
) -> Result<usize, DbError> {
    let released = ended!(released_at, tenant_id, now)
        .order(reservations::released_at)
        .limit(limit)
        .select((reservations::reservation_id, reservations::released_at));
    let mut ended: Vec<(String, Option<Timestamp>)> = load_skip_locked!(&mut *db, released)?;
    if ended.is_empty() {
        let expired = ended!(expires_at, tenant_id, now)
            .order(reservations::expires_at)
            .limit(limit)
            .select((reservations::reservation_id, reservations::expires_at));
        ended = load_skip_locked!(&mut *db, expired)?;
    }

    let Some(&(_, Some(last_ended_at))) = ended.last() else {
        return Ok(0);
    };
    let ids: Vec<&String> = ended.iter().map(|(id, _)| id).collect();

    let lines = reservation_lines::table
        .filter(reservation_lines::tenant_id.eq(tenant_id))
        .filter(reservation_lines::reservation_id.eq_any(&ids));
    let mut skus: Vec<String> = on_db!(&mut *db, |conn| Unprepared(
        lines.clone().select(reservation_lines::sku).distinct()
    )
    .load(conn))?;
    on_db!(&mut *db, |conn| Unprepared(diesel::delete(lines))
        .execute(conn))?;

    // `changedSince` has found these SKUs by their reservations, and must go on listing them.
    skus.sort_unstable();
    for skus in skus.chunks(SKUS_PER_UPDATE) {
        let names: Vec<&str> = skus.iter().map(String::as_str).collect();
        super::lock(db, tenant_id, &names)?;

        let unmarked = stock::table
            .filter(stock::tenant_id.eq(tenant_id))
            .filter(stock::sku.eq_any(skus))
            .filter(stock::updated_at.lt(last_ended_at));
        let mark = diesel::update(unmarked).set(stock::updated_at.eq(last_ended_at));
        on_db!(&mut *db, |conn| Unprepared(mark).execute(conn))?;
    }

    let rows = reservations::table
        .filter(reservations::tenant_id.eq(tenant_id))
        .filter(reservations::reservation_id.eq_any(&ids));
    Ok(on_db!(db, |conn| Unprepared(diesel::delete(rows)).execute(conn))?)
}
