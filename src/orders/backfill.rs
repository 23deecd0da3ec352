//! Completes the orders that a migration has left without their splits, payment status, dates or
//! search terms. SQL cannot do it, because the ledger decides the first three.

use diesel::prelude::*;

use super::rows::order::{self, Fulfilment, OrderRow, dates, debts, names};
use super::rows::{payment, shipment};
use super::{legacy, stored_ledger};
use crate::access::api_key;
use crate::db::schema::orders;
use crate::db::{Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::on_db;

/// The version of the migration `complete_orders`.
const COMPLETE_ORDERS: &str = "20270111000001";

/// The version of the migration `order_dates`.
const ORDER_DATES: &str = "20270114000700";

/// The version of the migration `money_rows`.
const MONEY_ROWS: &str = "20270118000101";

/// How many orders are in memory at a time.
const BATCH_SIZE: i64 = 100;

/// Completes the orders of all tenants, as far as the migrations just `applied` need that.
pub fn after_migrations(db: &mut Db, applied: &[String]) -> Result<(), DbError> {
    let is_applied = |wanted: &str| applied.iter().any(|version| version == wanted);

    // This comes first, because no ledger can be loaded before it.
    if is_applied(MONEY_ROWS) {
        for tenant_id in api_key::tenants(db)? {
            legacy::money::convert(db, &tenant_id, is_applied(ORDER_DATES))?;
        }
    }

    if is_applied(COMPLETE_ORDERS) {
        for tenant_id in api_key::tenants(db)? {
            // An order gets its payment status with any change, but not its search terms. So one
            // order without a status means that any order of the tenant may lack terms.
            if debts::needs_backfill(db, &tenant_id)? {
                for_each_order(db, &tenant_id, complete_order)?;
            }
        }
    }

    if is_applied(ORDER_DATES) {
        for tenant_id in api_key::tenants(db)? {
            for_each_order(db, &tenant_id, add_dates_and_words)?;
        }
    }

    Ok(())
}

fn for_each_order(
    db: &mut Db,
    tenant_id: &TenantId,
    complete: fn(&mut Db, &TenantId, &OrderRow) -> Result<(), DbError>,
) -> Result<(), DbError> {
    let mut after = OrderId::default();

    loop {
        let ids: Vec<OrderId> = on_db!(&mut *db, |conn| orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.gt(&after))
            .order(orders::order_id)
            .select(orders::order_id)
            .limit(BATCH_SIZE)
            .load(conn))?;
        let Some(last) = ids.last() else {
            return Ok(());
        };

        let batch: Vec<&OrderId> = ids.iter().collect();
        for row in order::lock_all(db, tenant_id, &batch)? {
            complete(db, tenant_id, &row)?;
        }

        after.clone_from(last);
    }
}

/// Stores an order's payment status, debt and search terms.
fn complete_order(db: &mut Db, tenant_id: &TenantId, row: &OrderRow) -> Result<(), DbError> {
    let ledger = stored_ledger::load(db, tenant_id, row)?;
    debts::backfill(db, tenant_id, &row.order_id, &ledger)?;

    let shipments = shipment::of_orders(db, tenant_id, &[&row.order_id])?;
    shipment::index(db, &shipments)?;

    let payment_references = payment::of_order(db, tenant_id, &row.order_id)?
        .into_iter()
        .filter_map(|payment| payment.reference);
    let terms = names::of(ledger.order())
        .into_iter()
        .chain(payment_references)
        .chain(row.erp_reference.clone());

    names::add(db, tenant_id, terms.map(|term| (&row.order_id, term)))
}

/// Stores an order's dates, and replaces the search terms of its names. An erased order has no
/// names, so it gets no such terms.
fn add_dates_and_words(db: &mut Db, tenant_id: &TenantId, row: &OrderRow) -> Result<(), DbError> {
    let order = &order::whole(db, tenant_id, row)?;

    // Both columns start empty, and most orders leave them so.
    if dates::placed_at(order, row.created_at).is_some() {
        dates::save_placed_at(db, tenant_id, row, order)?;
    }
    if row.fulfilment != Fulfilment::Shipped {
        let ledger = stored_ledger::load(db, tenant_id, row)?;
        dates::save_to_ship_since(db, tenant_id, row, &ledger)?;
    }

    // Left in place, the old terms would survive an erasure.
    names::remove(
        db,
        tenant_id,
        &row.order_id,
        names::legacy::whole_names(order),
    )?;
    let terms = names::of(order).into_iter();
    names::add(db, tenant_id, terms.map(|term| (&row.order_id, term)))
}
