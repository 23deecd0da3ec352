//! Sets the stock of many SKUs at once, by the rules of `put`. On PostgreSQL that
//! takes at most four statements, however many SKUs there are.
//!
//! A row that does not exist cannot be locked. If we locked the known SKUs first, another request
//! could create an unknown one meanwhile, and we would have to lock that row out of order. So the
//! unknown SKUs are inserted first, while no row is locked, and then all rows are locked. Both steps
//! go in byte order, as a reservation does, so neither can deadlock with it or with itself.

use std::collections::{BTreeMap, BTreeSet};

use diesel::prelude::*;
use diesel::upsert::excluded;

use super::{NewStock, Quantity, Row, lock, reserved};
use crate::db::schema::stock;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;

/// The new quantity on hand of one SKU.
#[derive(Clone, Debug)]
pub struct NewLevel {
    /// The stock keeping unit.
    pub sku: String,
    /// The quantity in the warehouse, or the ERP's figure.
    pub on_hand: Quantity,
    /// When the ERP's figure was read; `None` if `on_hand` is not one.
    pub read_at: Option<Timestamp>,
}

/// The result of [`put_all`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PutAll {
    /// Each quantity is stored, unless a newer figure of the ERP was.
    Stored,
    /// These SKUs have these larger quantities reserved. The caller must roll back.
    BelowReserved(BTreeMap<String, Quantity>),
}

/// Sets all of these levels, in the caller's transaction. Each SKU may occur only once.
pub fn put_all(
    db: &mut Db,
    tenant_id: &TenantId,
    levels: &[NewLevel],
    now: Timestamp,
) -> Result<PutAll, DbError> {
    let mut rows: Vec<NewStock<'_>> = levels
        .iter()
        .map(|level| NewStock::new(tenant_id, &level.sku, level.on_hand, level.read_at, now))
        .collect();
    rows.sort_by_key(|row| row.sku);

    // A new SKU has neither a reservation nor a newer figure, so its insert is all that it needs.
    let created = insert_unknown(db, &rows)?;
    rows.retain(|row| !created.contains(row.sku));
    if rows.is_empty() {
        return Ok(PutAll::Stored);
    }

    let skus: Vec<&str> = rows.iter().map(|row| row.sku).collect();
    let locked = lock(db, tenant_id, &skus)?;

    let rejected = below_reserved(db, tenant_id, &rows, now)?;
    if !rejected.is_empty() {
        return Ok(PutAll::BelowReserved(rejected));
    }

    let stored: BTreeMap<&str, &Row> = locked.iter().map(|row| (row.sku.as_str(), row)).collect();
    rows.retain(|row| {
        let known = stored.get(row.sku);
        !known.is_some_and(|known| row.is_older_than(known))
    });

    update(db, &rows)?;
    Ok(PutAll::Stored)
}

/// Inserts those of these rows whose SKU does not exist, and returns their SKUs.
fn insert_unknown(db: &mut Db, rows: &[NewStock<'_>]) -> Result<BTreeSet<String>, DbError> {
    if let Db::Postgres(postgres) | Db::Citus(postgres) = &mut *db {
        let created: Vec<String> = diesel::insert_into(stock::table)
            .values(rows)
            .on_conflict_do_nothing()
            .returning(stock::sku)
            .get_results(postgres.connection())?;
        return Ok(created.into_iter().collect());
    }

    // SQLite runs in this process, so a statement for each row costs no round trip.
    let mut created = BTreeSet::new();
    for row in rows {
        if row.insert(db)? {
            created.insert(row.sku.to_owned());
        }
    }
    Ok(created)
}

/// The reserved quantity of each locked SKU whose new quantity is rejected because of it.
fn below_reserved(
    db: &mut Db,
    tenant_id: &TenantId,
    rows: &[NewStock<'_>],
    now: Timestamp,
) -> Result<BTreeMap<String, Quantity>, DbError> {
    // An ERP's figure is never rejected, so its reservations need not be summed.
    let plain: Vec<&str> = rows
        .iter()
        .filter(|row| row.read_at.is_none())
        .map(|row| row.sku)
        .collect();
    if plain.is_empty() {
        return Ok(BTreeMap::new());
    }

    let sums = reserved(db, tenant_id, Some(plain.as_slice()), now)?;

    let mut rejected = BTreeMap::new();
    for row in rows {
        if let Some(&quantity) = sums.get(row.sku)
            && row.is_rejected_by(quantity)
        {
            rejected.insert(row.sku.to_owned(), quantity);
        }
    }
    Ok(rejected)
}

/// Replaces the quantities of rows that exist and are locked.
fn update(db: &mut Db, rows: &[NewStock<'_>]) -> Result<(), DbError> {
    if rows.is_empty() {
        return Ok(());
    }

    // Every row conflicts. An upsert is the simplest statement that gives each its own values.
    if let Db::Postgres(postgres) | Db::Citus(postgres) = &mut *db {
        diesel::insert_into(stock::table)
            .values(rows)
            .on_conflict((stock::tenant_id, stock::sku))
            .do_update()
            .set((
                stock::on_hand.eq(excluded(stock::on_hand)),
                stock::read_at.eq(excluded(stock::read_at)),
                stock::updated_at.eq(excluded(stock::updated_at)),
            ))
            .execute(postgres.connection())?;
        return Ok(());
    }

    for row in rows {
        row.update(db)?;
    }
    Ok(())
}
