//! The tables `statement_orders` and `statement_cursors`.

use std::ops::Range;

use diesel::dsl::{exists, sql};
use diesel::prelude::*;
use diesel::sql_types::{self, Bool};
use model::body::Body;
use order_service::db::schema::{order_checks, orders, statement_cursors, statement_orders};
use order_service::db::{Db, DbError, Timestamp, Unprepared, earliest_sql, tenants_where_any};
use order_service::id::{OrderId, TenantId};
use order_service::on_db;
use order_service::orders::rows::order::{self, OrderRow};

use super::OrderSides;
use super::erp_side::ErpSide;
use super::shop_side::ShopSide;

// The two writers of a row only ever widen its period, so neither needs to read it first.
const FIRST_AT: &str = "CASE WHEN excluded.first_at < statement_orders.first_at \
    THEN excluded.first_at ELSE statement_orders.first_at END";
const LAST_AT: &str = "CASE WHEN excluded.last_at > statement_orders.last_at \
    THEN excluded.last_at ELSE statement_orders.last_at END";

// Another process may have stored a newer version since this one was read.
const VERSION: &str = "CASE WHEN excluded.version > statement_orders.version \
    THEN excluded.version ELSE statement_orders.version END";
const SHOP: &str = "CASE WHEN excluded.version > statement_orders.version \
    THEN excluded.shop ELSE statement_orders.shop END";

/// The orders whose entries begin before the end of a period, and end after its start.
pub(super) fn orders_in(
    db: &mut Db,
    tenant_id: &TenantId,
    period: Range<Timestamp>,
) -> Result<Vec<OrderId>, DbError> {
    Ok(on_db!(db, |conn| Unprepared(
        statement_orders::table
            .filter(statement_orders::tenant_id.eq(tenant_id))
            .filter(statement_orders::last_at.ge(period.start))
            .filter(statement_orders::first_at.lt(period.end))
            .select(statement_orders::order_id)
    )
    .load(conn))?)
}

/// The start of the first order in a period that has been compared with the ERP, but only before
/// checks began to store the ERP's side.
pub(super) fn first_without_erp_side(
    db: &mut Db,
    tenant_id: &TenantId,
    period: Range<Timestamp>,
) -> Result<Option<Timestamp>, DbError> {
    let comparison = order_checks::table
        .filter(order_checks::tenant_id.eq(tenant_id))
        .filter(order_checks::order_id.eq(statement_orders::order_id))
        .filter(order_checks::comparison.is_not_null());

    Ok(on_db!(db, |conn| Unprepared(
        statement_orders::table
            .filter(statement_orders::tenant_id.eq(tenant_id))
            .filter(statement_orders::erp.is_null())
            .filter(statement_orders::first_at.ge(period.start))
            .filter(statement_orders::first_at.lt(period.end))
            .filter(exists(comparison))
            .order(statement_orders::first_at)
            .limit(1)
            .select(statement_orders::first_at)
    )
    .get_result(conn)
    .optional())?)
}

/// The sides of these orders, sorted by id. An order that no sweep has reached is left out.
pub(super) fn sides_of(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[OrderId],
) -> Result<Vec<OrderSides>, DbError> {
    let mut rows: Vec<(OrderId, Option<String>, Option<String>)> = on_db!(db, |conn| Unprepared(
        statement_orders::table
            .filter(statement_orders::tenant_id.eq(tenant_id))
            .filter(statement_orders::order_id.eq_any(order_ids))
            .select((
                statement_orders::order_id,
                statement_orders::shop,
                statement_orders::erp
            ))
    )
    .load(conn))?;
    rows.sort_unstable();

    let mut sides = Vec::new();
    for (order_id, shop, erp) in rows {
        if let Some(shop) = shop {
            sides.push(OrderSides {
                order_id,
                shop: order::read(&shop)?,
                erp: erp.as_deref().map(order::read).transpose()?,
            });
        }
    }
    Ok(sides)
}

/// The versions of these orders that their rows describe.
pub(super) fn versions(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[&OrderId],
) -> Result<Vec<(OrderId, i64)>, DbError> {
    Ok(on_db!(db, |conn| Unprepared(
        statement_orders::table
            .filter(statement_orders::tenant_id.eq(tenant_id))
            .filter(statement_orders::order_id.eq_any(order_ids))
            .select((statement_orders::order_id, statement_orders::version))
    )
    .load(conn))?)
}

pub(super) fn store_shop_side(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    version: i64,
    side: &ShopSide,
) -> Result<(), DbError> {
    let times = side.entries.iter().map(|entry| entry.at);
    let first_at = times.clone().fold(side.ordered_at, Timestamp::min);
    let last_at = times.fold(side.ordered_at, Timestamp::max);
    let text = side.to_json().to_string();

    on_db!(db, |conn| diesel::insert_into(statement_orders::table)
        .values((
            statement_orders::tenant_id.eq(tenant_id),
            statement_orders::order_id.eq(order_id),
            statement_orders::version.eq(version),
            statement_orders::first_at.eq(first_at),
            statement_orders::last_at.eq(last_at),
            statement_orders::shop.eq(&text),
        ))
        .on_conflict((statement_orders::tenant_id, statement_orders::order_id))
        .do_update()
        .set((
            statement_orders::version.eq(sql::<sql_types::BigInt>(VERSION)),
            statement_orders::shop.eq(sql::<sql_types::Nullable<sql_types::Text>>(SHOP)),
            statement_orders::first_at.eq(sql::<sql_types::Timestamp>(FIRST_AT)),
            statement_orders::last_at.eq(sql::<sql_types::Timestamp>(LAST_AT)),
        ))
        .execute(conn))?;
    Ok(())
}

/// Stores what the check of a locked order has found.
pub(crate) fn store_erp_side(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    side: &ErpSide,
) -> Result<(), DbError> {
    let days = side.entries.iter().filter_map(|entry| entry.day);
    let times = days.map(Timestamp::from);
    let first_at = times.clone().fold(order.created_at, Timestamp::min);
    let last_at = times.fold(order.created_at, Timestamp::max);
    let text = side.to_json().to_string();

    on_db!(db, |conn| diesel::insert_into(statement_orders::table)
        .values((
            statement_orders::tenant_id.eq(tenant_id),
            statement_orders::order_id.eq(&order.order_id),
            statement_orders::version.eq(0_i64),
            statement_orders::first_at.eq(first_at),
            statement_orders::last_at.eq(last_at),
            statement_orders::erp.eq(&text),
        ))
        .on_conflict((statement_orders::tenant_id, statement_orders::order_id))
        .do_update()
        .set((
            statement_orders::erp.eq(&text),
            statement_orders::first_at.eq(sql::<sql_types::Timestamp>(FIRST_AT)),
            statement_orders::last_at.eq(sql::<sql_types::Timestamp>(LAST_AT)),
        ))
        .execute(conn))?;
    Ok(())
}

/// The last of a tenant's new orders that a sweep has read, and the last of its changed orders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Queryable, Selectable, Insertable, AsChangeset)]
#[diesel(table_name = statement_cursors)]
pub(super) struct Cursors {
    pub(super) created_until: Timestamp,
    pub(super) created_order_id: OrderId,
    pub(super) changed_until: Timestamp,
    pub(super) changed_order_id: OrderId,
}

impl Cursors {
    /// The same cursors, except that neither is past this time.
    pub(super) fn at_most(&self, limit: Timestamp) -> Cursors {
        let limited =
            |at: Timestamp, id: &OrderId| (at, id.clone()).min((limit, OrderId::default()));
        let (created_until, created_order_id) = limited(self.created_until, &self.created_order_id);
        let (changed_until, changed_order_id) = limited(self.changed_until, &self.changed_order_id);

        Cursors {
            created_until,
            created_order_id,
            changed_until,
            changed_order_id,
        }
    }
}

/// The tenants that have a new or changed order between their cursors and this time. So are those
/// whose cursor is past it, because the clock was set back.
pub(super) fn tenants_to_sweep(db: &mut Db, until: Timestamp) -> Result<Vec<TenantId>, DbError> {
    let cursor = |column: &str| {
        format!(
            "coalesce((SELECT {column} FROM statement_cursors \
             WHERE statement_cursors.tenant_id = tenants.tenant_id), '1970-01-01 00:00:00')"
        )
    };
    let (created_until, changed_until) = (cursor("created_until"), cursor("changed_until"));
    let is_new = format!("orders.created_at > {created_until}");
    let is_changed = format!("orders.version > 1 AND orders.updated_at > {changed_until}");

    let conditions = [
        format!("{} <= $1", earliest_sql("orders", "created_at", &is_new)),
        format!(
            "{} <= $1",
            earliest_sql("orders", "updated_at", &is_changed)
        ),
        format!("{created_until} > $1"),
        format!("{changed_until} > $1"),
    ];
    tenants_where_any(db, &conditions, until)
}

pub(super) fn cursors(db: &mut Db, tenant_id: &TenantId) -> Result<Option<Cursors>, DbError> {
    Ok(on_db!(db, |conn| statement_cursors::table
        .find(tenant_id)
        .select(Cursors::as_select())
        .first(conn)
        .optional())?)
}

pub(super) fn store_cursors(
    db: &mut Db,
    tenant_id: &TenantId,
    cursors: &Cursors,
) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::insert_into(statement_cursors::table)
        .values((statement_cursors::tenant_id.eq(tenant_id), cursors))
        .on_conflict(statement_cursors::tenant_id)
        .do_update()
        .set(cursors)
        .execute(conn))?;
    Ok(())
}

/// A list of orders that has a cursor.
#[derive(Clone, Copy)]
pub(super) enum Feed {
    /// All orders, by the time of their creation.
    Created,
    /// The orders that have changed, by the time of their last change.
    Changed,
}

/// The next orders of a feed after its cursor, each with its time in that feed and its version.
pub(super) fn next_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    feed: Feed,
    cursors: &Cursors,
    until: Timestamp,
    limit: i64,
) -> Result<Vec<(Timestamp, OrderId, i64)>, DbError> {
    let (column, condition, at, id) = match feed {
        Feed::Created => (
            "orders.created_at",
            "TRUE",
            cursors.created_until,
            &cursors.created_order_id,
        ),
        // As a literal, this condition selects the partial index.
        Feed::Changed => (
            "orders.updated_at",
            "version > 1",
            cursors.changed_until,
            &cursors.changed_order_id,
        ),
    };
    let time = || sql::<sql_types::Timestamp>(column);

    Ok(on_db!(db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(condition))
            .filter(time().between(at, until))
            .filter(time().gt(at).or(orders::order_id.gt(id)))
            .order((time(), orders::order_id))
            .limit(limit)
            .select((time(), orders::order_id, orders::version))
    )
    .load(conn))?)
}
