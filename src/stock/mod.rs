//! Stock: the quantity on hand, and the quantities reserved and pending, of each SKU.
//!
//! There is no counter that could drift: the reserved quantity is the sum of the reservation lines
//! that are active at the database time. A command that changes the stock or reserves it first
//! locks the SKUs' rows in byte order, then reads that sum. This serialises concurrent requests for
//! the last item.
//!
//! A row with `read_at` holds an ERP's figure. Only such a row has a pending quantity, and can share
//! its goods with other SKUs.

use std::collections::{BTreeMap, BTreeSet};

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_query;
use diesel::sql_types::{BigInt, Text, Timestamp};
use model::order::Order;
use rust_decimal::Decimal;

use crate::db::schema::{reservation_lines, stock};
use crate::db::{self, Db, DbError};
use crate::id::TenantId;
use crate::{locked_on_db, on_db};

pub mod bulk;
mod demand;
pub mod figures;
mod pending;
pub mod products;
mod quantity;
pub(crate) mod reservation;
pub mod reservation_expiry;

use demand::{Demand, Products};
pub use quantity::Quantity;

/// The maximum length of a SKU, in characters.
pub(crate) const MAX_SKU: usize = 255;

/// The most SKUs that one query names.
const MAX_NAMED: usize = 1_000;

/// The stock level of one SKU.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Level {
    /// The stock keeping unit.
    pub sku: String,
    /// The quantity in the warehouse, or the ERP's figure.
    pub on_hand: Quantity,
    /// The quantity in active reservations.
    pub reserved: Quantity,
    /// The quantity in orders that the ERP's figure does not count.
    pub pending: Quantity,
    /// When the ERP's figure was read; `None` if `on_hand` is not one.
    pub read_at: Option<db::Timestamp>,
    /// When `reserved` and `pending` were summed.
    pub computed_at: db::Timestamp,
}

impl Level {
    /// The quantity that can still be sold or reserved.
    #[must_use]
    pub(crate) fn available(&self) -> Quantity {
        self.on_hand.minus(self.reserved).minus(self.pending)
    }

    /// Like [`Level::available`], but negative if more is promised than on hand.
    fn balance(&self) -> Decimal {
        Decimal::from(self.on_hand) - Decimal::from(self.reserved) - Decimal::from(self.pending)
    }
}

#[derive(Queryable, QueryableByName, Selectable)]
#[diesel(table_name = stock)]
struct Row {
    sku: String,
    on_hand: i64,
    read_at: Option<db::Timestamp>,
}

/// The level of a SKU; `None` if its stock was never set.
pub(crate) fn read(db: &mut Db, tenant_id: &TenantId, sku: &str) -> Result<Option<Level>, DbError> {
    db.snapshot(|db| {
        let rows = on_db!(&mut *db, |conn| stock::table
            .find((tenant_id, sku))
            .select(Row::as_select())
            .load(conn))?;
        let now = db.now()?;
        Ok(levels(db, tenant_id, &rows, now)?.pop())
    })
}

/// The first `$5` rows of the tenant `$1` after the SKU `$2` whose figure, orders or reservations
/// have changed between `$3` and `$4`. A SKU with shared goods can change with any order or
/// reservation.
fn changed_sql(db: &Db) -> String {
    let orders = "SELECT order_id FROM orders WHERE tenant_id = $1 AND created_at >= $3 \
        UNION ALL SELECT order_id FROM orders WHERE tenant_id = $1 AND version > 1 AND updated_at >= $3";
    let reservations = "SELECT reservation_id FROM reservations WHERE tenant_id = $1 AND created_at >= $3 \
        UNION ALL SELECT reservation_id FROM reservations WHERE tenant_id = $1 AND released_at >= $3 \
        UNION ALL SELECT reservation_id FROM reservations WHERE tenant_id = $1 AND expires_at BETWEEN $3 AND $4";

    format!(
        "SELECT sku, on_hand, read_at FROM stock WHERE tenant_id = $1 AND sku > $2 AND (updated_at >= $3 \
         OR (read_at IS NOT NULL AND sku IN (SELECT sku FROM order_lines WHERE tenant_id = $1 AND order_id {})) \
         OR sku IN (SELECT sku FROM reservation_lines WHERE tenant_id = $1 AND reservation_id {}) \
         OR (EXISTS ({orders} UNION ALL {reservations}) \
             AND sku IN (SELECT sku FROM stock_products WHERE tenant_id = $1 AND is_shared)) \
         ) ORDER BY sku LIMIT $5",
        db.is_among(orders),
        db.is_among(reservations),
    )
}

/// Up to `limit` levels after the SKU `after`, in byte order. With `changed_since`, only those that
/// may have changed from then on.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    changed_since: Option<db::Timestamp>,
    after: &str,
    limit: i64,
) -> Result<Vec<Level>, DbError> {
    db.snapshot(|db| {
        let now = db.now()?;
        let changed = changed_sql(db);
        let rows: Vec<Row> = on_db!(&mut *db, |conn| match changed_since {
            Some(since) => sql_query(changed)
                .bind::<Text, _>(tenant_id)
                .bind::<Text, _>(after)
                .bind::<Timestamp, _>(since)
                .bind::<Timestamp, _>(now)
                .bind::<BigInt, _>(limit)
                .load(conn),
            None => stock::table
                .filter(stock::tenant_id.eq(tenant_id))
                .filter(stock::sku.gt(after))
                .order(stock::sku)
                .limit(limit)
                .select(Row::as_select())
                .load(conn),
        })?;
        levels(db, tenant_id, &rows, now)
    })
}

/// Marks the SKUs that an edit removes from an order as changed. Their pending quantity falls, and
/// [`list`] can no longer find them through the order's lines.
pub(crate) fn touch_removed(
    db: &mut Db,
    tenant_id: &TenantId,
    before: &Order,
    after: &Order,
    now: db::Timestamp,
) -> Result<(), DbError> {
    fn skus(order: &Order) -> BTreeSet<&str> {
        let lines = order.items.iter();
        lines.filter_map(|line| line.sku.as_deref()).collect()
    }

    let removed: Vec<&str> = skus(before).difference(&skus(after)).copied().collect();
    if removed.is_empty() {
        return Ok(());
    }

    touch(db, tenant_id, &removed, now)
}

/// Marks those of these SKUs that hold an ERP's figure as changed.
fn touch(
    db: &mut Db,
    tenant_id: &TenantId,
    skus: &[&str],
    now: db::Timestamp,
) -> Result<(), DbError> {
    lock(db, tenant_id, skus)?;
    let figures = stock::table
        .filter(stock::tenant_id.eq(tenant_id))
        .filter(stock::sku.eq_any(skus))
        .filter(stock::read_at.is_not_null());
    let update = diesel::update(figures).set(stock::updated_at.eq(now));
    on_db!(db, |conn| update.execute(conn))?;
    Ok(())
}

/// Adds the sums at `now` to these rows.
fn levels(
    db: &mut Db,
    tenant_id: &TenantId,
    rows: &[Row],
    now: db::Timestamp,
) -> Result<Vec<Level>, DbError> {
    let products = Products::of(db, tenant_id, rows)?;
    let demand = Demand::load(db, tenant_id, rows, products, now, None)?;
    Ok(rows.iter().map(|row| demand.level(row)).collect())
}

/// The result of [`put`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Put {
    /// The SKU is new.
    Created,
    /// The quantity on hand was replaced, unless a newer figure of the ERP is stored.
    Changed,
    /// Rejected, because this larger quantity is reserved. Nothing was written.
    BelowReserved(Quantity),
}

/// Sets the quantity on hand of a SKU. With `read_at` it is an ERP's figure, which states a fact
/// and is never rejected.
pub(crate) fn put(
    db: &mut Db,
    tenant_id: &TenantId,
    sku: &str,
    on_hand: Quantity,
    read_at: Option<db::Timestamp>,
    now: db::Timestamp,
) -> Result<Put, DbError> {
    let row = NewStock::new(tenant_id, sku, on_hand, read_at, now);
    let mut locked = lock(db, tenant_id, &[sku])?;
    if locked.is_empty() {
        if row.insert(db)? {
            return Ok(Put::Created);
        }
        // A concurrent request inserted the row and committed, so it can be locked now.
        locked = lock(db, tenant_id, &[sku])?;
    }
    if read_at.is_none() {
        let reserved = reserved(db, tenant_id, Some(&[sku]), now)?
            .remove(sku)
            .unwrap_or(Quantity::ZERO);
        if row.is_rejected_by(reserved) {
            return Ok(Put::BelowReserved(reserved));
        }
    } else if locked.iter().any(|stored| row.is_older_than(stored)) {
        return Ok(Put::Changed);
    }
    row.update(db)?;
    Ok(Put::Changed)
}

#[derive(Insertable)]
#[diesel(table_name = stock, treat_none_as_default_value = false)]
struct NewStock<'a> {
    tenant_id: &'a TenantId,
    sku: &'a str,
    on_hand: i64,
    read_at: Option<db::Timestamp>,
    created_at: db::Timestamp,
    updated_at: db::Timestamp,
}

impl<'a> NewStock<'a> {
    fn new(
        tenant_id: &'a TenantId,
        sku: &'a str,
        on_hand: Quantity,
        read_at: Option<db::Timestamp>,
        now: db::Timestamp,
    ) -> NewStock<'a> {
        NewStock {
            tenant_id,
            sku,
            on_hand: on_hand.0,
            read_at,
            created_at: now,
            updated_at: now,
        }
    }

    /// Whether this is a plain quantity that is less than the reserved one. An ERP's figure states a
    /// fact, and is never rejected.
    fn is_rejected_by(&self, reserved: Quantity) -> bool {
        self.read_at.is_none() && Quantity(self.on_hand) < reserved
    }

    /// Whether this is an ERP's figure that was read before the stored one.
    fn is_older_than(&self, stored: &Row) -> bool {
        self.read_at.is_some() && self.read_at < stored.read_at
    }

    /// Returns `false` if the SKU exists.
    fn insert(&self, db: &mut Db) -> Result<bool, DbError> {
        let inserted = on_db!(db, |conn| diesel::insert_into(stock::table)
            .values(self)
            .on_conflict_do_nothing()
            .execute(conn))?;
        Ok(inserted == 1)
    }

    fn update(&self, db: &mut Db) -> Result<(), DbError> {
        on_db!(db, |conn| diesel::update(
            stock::table.find((self.tenant_id, self.sku))
        )
        .set((
            stock::on_hand.eq(self.on_hand),
            stock::read_at.eq(self.read_at),
            stock::updated_at.eq(self.updated_at),
        ))
        .execute(conn))?;
        Ok(())
    }
}

/// Locks and returns the rows of those of these SKUs that exist.
fn lock(db: &mut Db, tenant_id: &TenantId, skus: &[&str]) -> Result<Vec<Row>, DbError> {
    let query = stock::table
        .filter(stock::tenant_id.eq(tenant_id))
        .filter(stock::sku.eq_any(skus))
        .order(stock::sku)
        .select((stock::sku, stock::on_hand, stock::read_at));
    Ok(locked_on_db!(db, query, |conn, rows| rows.load::<Row>(conn))?)
}

/// The reserved quantities at `now` of these SKUs, or of all. SKUs without a reservation are
/// omitted.
fn reserved(
    db: &mut Db,
    tenant_id: &TenantId,
    skus: Option<&[&str]>,
    now: db::Timestamp,
) -> Result<BTreeMap<String, Quantity>, DbError> {
    let held = reservation_lines::table
        .filter(reservation_lines::tenant_id.eq(tenant_id))
        .filter(reservation_lines::held_until.gt(now));
    // On PostgreSQL, the sum of BIGINTs is a NUMERIC.
    let sums = (
        reservation_lines::sku,
        sql::<BigInt>("CAST(SUM(qty) AS BIGINT)"),
    );
    let rows = on_db!(db, |conn| match skus {
        Some(skus) => held
            .filter(reservation_lines::sku.eq_any(skus))
            .group_by(reservation_lines::sku)
            .select(sums)
            .load::<(String, i64)>(conn),
        None => held
            .group_by(reservation_lines::sku)
            .select(sums)
            .load::<(String, i64)>(conn),
    })?;
    Ok(rows
        .into_iter()
        .map(|(sku, millionths)| (sku, Quantity(millionths)))
        .collect())
}
