//! The tables `statement_orders` and `statement_cursors`.

use std::ops::Range;

use diesel::dsl::{exists, sql};
use diesel::prelude::*;
use diesel::sql_types::{self, Bool, Nullable};
use model::body::Body;
use order_service::db::schema::{
    order_checks, order_dates, orders, statement_cursors, statement_orders,
};
use order_service::db::{Db, DbError, Timestamp, Unprepared, earliest_sql, tenants_where_any};
use order_service::id::{OrderId, TenantId};
use order_service::on_db;
use order_service::orders::rows::order::{self, OrderRow};

use super::OrderSides;
use super::erp_side::ErpSide;
use super::shop_side::{RULES, ShopSide};

// The two writers of a row only ever widen its period, so neither needs to read it first.
const FIRST_AT: &str = "CASE WHEN excluded.first_at < statement_orders.first_at \
    THEN excluded.first_at ELSE statement_orders.first_at END";
const LAST_AT: &str = "CASE WHEN excluded.last_at > statement_orders.last_at \
    THEN excluded.last_at ELSE statement_orders.last_at END";

/// The new value of a column of the shop's side. Another process may have stored a newer version of
/// the order since this one was read, or may have newer rules.
fn if_newer(column: &str) -> String {
    format!(
        "CASE WHEN (excluded.version, excluded.rules) \
         > (statement_orders.version, statement_orders.rules) \
         THEN excluded.{column} ELSE statement_orders.{column} END"
    )
}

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

/// The sides of these orders, sorted by id, or only the id if they can't be read. An order that no
/// sweep has reached is left out.
pub(super) fn sides_of(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[OrderId],
) -> Result<Vec<Result<OrderSides, OrderId>>, DbError> {
    let mut rows: Vec<(OrderId, Option<String>, Option<String>)> = on_db!(db, |conn| Unprepared(
        statement_orders::table
            .filter(statement_orders::tenant_id.eq(tenant_id))
            .filter(statement_orders::order_id.eq_any(order_ids))
            .filter(statement_orders::version.gt(0))
            .select((
                statement_orders::order_id,
                statement_orders::shop,
                statement_orders::erp
            ))
    )
    .load(conn))?;
    rows.sort_unstable();

    let sides = rows.into_iter().map(|(order_id, shop, erp)| {
        let shop = shop.as_deref().map(order::read);
        match (shop, erp.as_deref().map(order::read).transpose()) {
            (Some(Ok(shop)), Ok(erp)) => Ok(OrderSides {
                order_id,
                shop,
                erp,
            }),
            _ => Err(order_id),
        }
    });
    Ok(sides.collect())
}

/// The versions of these orders that their rows describe. A row of older rules describes none.
pub(super) fn versions(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[&OrderId],
) -> Result<Vec<(OrderId, i64)>, DbError> {
    Ok(on_db!(db, |conn| Unprepared(
        statement_orders::table
            .filter(statement_orders::tenant_id.eq(tenant_id))
            .filter(statement_orders::order_id.eq_any(order_ids))
            .filter(statement_orders::rules.ge(RULES))
            .select((statement_orders::order_id, statement_orders::version))
    )
    .load(conn))?)
}

/// What a sweep stores of an order.
pub(super) struct ShopRow {
    order_id: OrderId,
    version: i64,
    /// The times that the row's period must include.
    times: Vec<Timestamp>,
    /// `None` if the order can't be read.
    side: Option<String>,
}

impl ShopRow {
    pub(super) fn of(order: OrderRow, side: &ShopSide) -> ShopRow {
        let times = side.entries.iter().map(|entry| entry.at);
        ShopRow {
            order_id: order.order_id,
            version: order.version,
            times: times.chain([side.ordered_at]).collect(),
            side: Some(side.to_json().to_string()),
        }
    }

    /// Such an order may belong to any month from its date to its last change.
    pub(super) fn unreadable(
        db: &mut Db,
        tenant_id: &TenantId,
        order_id: OrderId,
    ) -> Result<ShopRow, DbError> {
        let (version, created_at, updated_at) = on_db!(&mut *db, |conn| orders::table
            .find((tenant_id, &order_id))
            .select((orders::version, orders::created_at, orders::updated_at))
            .first(conn))?;
        let placed_at: Option<Timestamp> = on_db!(db, |conn| order_dates::table
            .find((tenant_id, &order_id))
            .select(order_dates::placed_at)
            .first(conn))?;

        Ok(ShopRow {
            order_id,
            version,
            times: vec![placed_at.unwrap_or(created_at), updated_at],
            side: None,
        })
    }

    pub(super) fn store(&self, db: &mut Db, tenant_id: &TenantId) -> Result<(), DbError> {
        let first_at = self.times.iter().copied().min().unwrap_or_default();
        let last_at = self.times.iter().copied().max().unwrap_or_default();

        on_db!(db, |conn| diesel::insert_into(statement_orders::table)
            .values((
                statement_orders::tenant_id.eq(tenant_id),
                statement_orders::order_id.eq(&self.order_id),
                statement_orders::version.eq(self.version),
                statement_orders::rules.eq(RULES),
                statement_orders::first_at.eq(first_at),
                statement_orders::last_at.eq(last_at),
                statement_orders::shop.eq(&self.side),
            ))
            .on_conflict((statement_orders::tenant_id, statement_orders::order_id))
            .do_update()
            .set((
                statement_orders::version.eq(sql::<sql_types::BigInt>(&if_newer("version"))),
                statement_orders::rules.eq(sql::<sql_types::Integer>(&if_newer("rules"))),
                statement_orders::shop.eq(sql::<Nullable<sql_types::Text>>(&if_newer("shop"))),
                statement_orders::first_at.eq(sql::<sql_types::Timestamp>(FIRST_AT)),
                statement_orders::last_at.eq(sql::<sql_types::Timestamp>(LAST_AT)),
            ))
            .execute(conn))?;
        Ok(())
    }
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
    /// The [`RULES`] by which the orders up to there were read.
    pub(super) rules: i32,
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
            rules: self.rules,
        }
    }
}

/// The tenants that have a new or changed order between their cursors and this time. So are those
/// whose cursor is past it, because the clock was set back, and those that older rules have read.
pub(super) fn tenants_to_sweep(db: &mut Db, until: Timestamp) -> Result<Vec<TenantId>, DbError> {
    let stored = |column: &str| {
        format!(
            "(SELECT {column} FROM statement_cursors \
             WHERE statement_cursors.tenant_id = tenants.tenant_id)"
        )
    };
    let cursor = |column| format!("coalesce({}, '1970-01-01 00:00:00')", stored(column));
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
        format!("{} < {RULES}", stored("rules")),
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
