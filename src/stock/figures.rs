//! The figures of an ERP in the table `stock`, as the stock sync writes and reads them.

use std::collections::BTreeMap;

use connector::erp::mapping::Mappings;
use connector::stock::{Claim, Figure, Stock, claims_of};
use diesel::prelude::*;
use rust_decimal::Decimal;

use super::demand::{Products, reservation_claims};
use super::products::Skus;
use super::{NewStock, Quantity, Row, levels, lock, pending, reserved};
use crate::db::schema::stock;
use crate::db::{self, Db, DbError};
use crate::id::TenantId;
use crate::on_db;

/// What has to be subtracted from a stock that is read after `now`: the pending and the reserved
/// quantities. The caller should hold a snapshot.
pub fn claims(
    db: &mut Db,
    tenant_id: &TenantId,
    mappings: &Mappings,
    now: db::Timestamp,
) -> Result<Vec<Claim>, DbError> {
    let mut claims = claims_of(
        &pending::orders(db, tenant_id, now, None, |_| true)?,
        mappings,
    );
    let held = reserved(db, tenant_id, None, now)?;
    claims.extend(reservation_claims(&held, mappings));
    Ok(claims)
}

/// The figures that an ERP has reported through the API, less what is pending and reserved. A
/// quantity without `asOf` is not among them, because nothing says which sales it counts.
pub fn reported(db: &mut Db, tenant_id: &TenantId) -> Result<Stock, DbError> {
    db.snapshot(|db| {
        let rows: Vec<Row> = on_db!(&mut *db, |conn| stock::table
            .filter(stock::tenant_id.eq(tenant_id))
            .filter(stock::read_at.is_not_null())
            .select(Row::as_select())
            .load(conn))?;
        let now = db.now()?;
        let levels = levels(db, tenant_id, &rows, now)?;
        let quantities = levels.iter().map(|one| (one.sku.clone(), one.balance()));
        Ok(Stock::of_quantities(quantities))
    })
}

/// The figures as the table holds them: in pieces, and ordered by SKU. A negative one becomes zero.
#[must_use]
pub fn storable(stock: &Stock, mappings: &Mappings) -> Vec<(String, Quantity)> {
    let skus = Skus::new(mappings);

    let mut figures = Vec::new();
    for (code, figure) in stock.figures_in_pieces() {
        if let Figure::Quantity(quantity) = figure {
            let quantity = Quantity::from(quantity.max(Decimal::ZERO));
            figures.extend(skus.of(&code).into_iter().map(|sku| (sku, quantity)));
        }
    }
    figures.sort();
    figures
}

/// Stores figures that were read at `read_at`, in one transaction. A newer one is not replaced.
pub fn record(
    db: &mut Db,
    tenant_id: &TenantId,
    figures: &[(String, Quantity)],
    read_at: db::Timestamp,
) -> Result<(), DbError> {
    db.transaction(db::LOCK_WAIT, |db| {
        let skus: Vec<&str> = figures.iter().map(|(sku, _)| sku.as_str()).collect();
        let known = lock(db, tenant_id, &skus)?;
        let now = db.now()?;
        let products = Products::of(db, tenant_id, &known)?;
        let known: BTreeMap<&str, &Row> = known.iter().map(|row| (row.sku.as_str(), row)).collect();
        // What was pending may be in the new figure, so the available quantity can change even if
        // the figure does not.
        let oldest = known
            .values()
            .filter_map(|row| row.read_at)
            .min()
            .unwrap_or(read_at);
        let was_pending = pending::sums(db, tenant_id, oldest, None)?;
        let was_any_pending = products.are_shared() && pending::exists(db, tenant_id, oldest)?;
        let mut confirmed = Vec::new();
        for (sku, on_hand) in figures {
            let row = NewStock::new(tenant_id, sku, *on_hand, Some(read_at), now);
            match known.get(sku.as_str()) {
                None => drop(row.insert(db)?),
                Some(old) if old.read_at > Some(read_at) => {}
                Some(old)
                    if old.on_hand != on_hand.0
                        || old.read_at.is_none()
                        || was_pending.contains_key(sku)
                        || (was_any_pending && products.is_shared(sku)) =>
                {
                    row.update(db)?;
                }
                Some(_) => confirmed.push(sku),
            }
        }
        let confirmed = stock::table
            .filter(stock::tenant_id.eq(tenant_id))
            .filter(stock::sku.eq_any(&confirmed));
        on_db!(db, |conn| diesel::update(confirmed)
            .set(stock::read_at.eq(read_at))
            .execute(conn))?;
        Ok(())
    })
}
