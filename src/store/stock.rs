//! Stock: the quantity on hand and the quantity reserved of each SKU.
//!
//! There is no counter that could drift: the reserved quantity is the sum of the reservation lines
//! that are active at the database time. A command that changes the stock or reserves it first
//! locks the SKUs' rows in byte order, then reads that sum. This serialises concurrent requests for
//! the last item.

use std::collections::BTreeMap;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::BigInt;

use crate::db::schema::{reservation_lines, stock};
use crate::db::{self, Db, DbError};
use crate::{locked_on_db, on_db};

mod quantity;
pub mod reservation;

pub use quantity::Quantity;

/// The maximum length of a SKU, in characters.
pub const MAX_SKU: usize = 255;

/// The stock level of one SKU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    /// The quantity in the warehouse.
    pub on_hand: Quantity,
    /// The quantity in active reservations.
    pub reserved: Quantity,
}

impl Level {
    /// The quantity that can still be reserved.
    #[must_use]
    pub fn available(self) -> Quantity {
        self.on_hand.minus(self.reserved)
    }
}

/// The level of a SKU; `None` if its stock was never set.
pub fn read(db: &mut Db, tenant_id: &str, sku: &str) -> Result<Option<Level>, DbError> {
    db.snapshot(|db| {
        let on_hand = on_db!(&mut *db, conn => stock::table
            .find((tenant_id, sku))
            .select(stock::on_hand)
            .first(conn)
            .optional())?;
        let Some(on_hand) = on_hand else { return Ok(None) };
        let now = db.now()?;
        let reserved = reserved(db, tenant_id, &[sku], now)?.remove(sku).unwrap_or(Quantity::ZERO);
        Ok(Some(Level { on_hand: Quantity(on_hand), reserved }))
    })
}

/// The result of [`put`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Put {
    /// The SKU is new.
    Created,
    /// The quantity on hand was replaced.
    Changed,
    /// Rejected, because this larger quantity is reserved. Nothing was written.
    BelowReserved(Quantity),
}

/// Sets the quantity on hand of a SKU.
pub fn put(db: &mut Db, tenant_id: &str, sku: &str, on_hand: Quantity, now: db::Timestamp) -> Result<Put, DbError> {
    if lock(db, tenant_id, &[sku])?.is_empty() {
        if insert(db, tenant_id, sku, on_hand, now)? {
            return Ok(Put::Created);
        }
        // A concurrent request inserted the row and committed, so it can be locked now.
        lock(db, tenant_id, &[sku])?;
    }
    let reserved = reserved(db, tenant_id, &[sku], now)?.remove(sku).unwrap_or(Quantity::ZERO);
    if on_hand < reserved {
        return Ok(Put::BelowReserved(reserved));
    }
    on_db!(db, conn => diesel::update(stock::table.find((tenant_id, sku)))
        .set((stock::on_hand.eq(on_hand.0), stock::updated_at.eq(now)))
        .execute(conn))?;
    Ok(Put::Changed)
}

#[derive(Insertable)]
#[diesel(table_name = stock, treat_none_as_default_value = false)]
struct NewStock<'a> {
    tenant_id: &'a str,
    sku: &'a str,
    on_hand: i64,
    created_at: db::Timestamp,
    updated_at: db::Timestamp,
}

fn insert(db: &mut Db, tenant_id: &str, sku: &str, on_hand: Quantity, now: db::Timestamp) -> Result<bool, DbError> {
    let row = NewStock { tenant_id, sku, on_hand: on_hand.0, created_at: now, updated_at: now };
    let inserted = on_db!(db, conn => diesel::insert_into(stock::table)
        .values(&row)
        .on_conflict_do_nothing()
        .execute(conn))?;
    Ok(inserted == 1)
}

/// Locks the rows of these SKUs, and returns the quantity on hand of those that exist.
fn lock(db: &mut Db, tenant_id: &str, skus: &[&str]) -> Result<BTreeMap<String, Quantity>, DbError> {
    let query = stock::table
        .filter(stock::tenant_id.eq(tenant_id))
        .filter(stock::sku.eq_any(skus))
        .order(stock::sku)
        .select((stock::sku, stock::on_hand));
    let rows = locked_on_db!(db, query, (conn, rows) => rows.load::<(String, i64)>(conn))?;
    Ok(by_sku(rows))
}

/// The reserved quantities at `now`. SKUs without a reservation are omitted.
fn reserved(
    db: &mut Db,
    tenant_id: &str,
    skus: &[&str],
    now: db::Timestamp,
) -> Result<BTreeMap<String, Quantity>, DbError> {
    // On PostgreSQL, the sum of BIGINTs is a NUMERIC.
    let rows = on_db!(db, conn => reservation_lines::table
        .filter(reservation_lines::tenant_id.eq(tenant_id))
        .filter(reservation_lines::sku.eq_any(skus))
        .filter(reservation_lines::held_until.gt(now))
        .group_by(reservation_lines::sku)
        .select((reservation_lines::sku, sql::<BigInt>("CAST(SUM(qty) AS BIGINT)")))
        .load::<(String, i64)>(conn))?;
    Ok(by_sku(rows))
}

fn by_sku(rows: Vec<(String, i64)>) -> BTreeMap<String, Quantity> {
    rows.into_iter().map(|(sku, millionths)| (sku, Quantity(millionths))).collect()
}
