//! The `order_names` table: the search terms of an order (the shop's number, the ERP's number and
//! the customer's email address). The ids are indexed in `orders` itself.

use std::collections::BTreeSet;

use diesel::prelude::*;
use diesel::sql_query;
use diesel::sql_types::Text;
use model::order::Order;

use crate::db::schema::{order_names, orders};
use crate::db::{Db, DbError};
use crate::{email, on_db};

/// Only the newest matches are returned: a shop's till may sell everything to one customer.
const MAX_MATCHES: i64 = 1_000;

/// Each term takes three bind parameters, and SQLite allows 32,766 per statement.
const BATCH_SIZE: usize = 10_000;

/// The search terms of an order.
#[must_use]
pub fn of(order: &Order) -> BTreeSet<String> {
    let email = order.customer.as_ref().and_then(|customer| customer.email.as_deref());
    [order.external_order_number.as_deref(), email]
        .into_iter()
        .flatten()
        .filter(|name| !name.is_empty())
        .map(folded)
        .collect()
}

/// Email addresses are compared case-insensitively.
fn folded(name: &str) -> String {
    if name.contains('@') { name.to_lowercase() } else { name.to_owned() }
}

/// Inserts the terms of a new order.
pub fn insert(db: &mut Db, (tenant_id, order_id): (&str, &str), order: &Order) -> Result<(), DbError> {
    of(order).into_iter().try_for_each(|name| {
        let row = (
            order_names::tenant_id.eq(tenant_id.to_owned()),
            order_names::name.eq(name),
            order_names::order_id.eq(order_id.to_owned()),
        );
        db.insert(order_names::table, row)
    })
}

/// Inserts `(order id, term)` pairs, ignoring those that exist.
pub fn add<'a>(
    db: &mut Db,
    tenant_id: &str,
    names: impl IntoIterator<Item = (&'a str, String)>,
) -> Result<(), DbError> {
    let row = |(order_id, name): (&'a str, String)| {
        (order_names::tenant_id.eq(tenant_id), order_names::name.eq(folded(&name)), order_names::order_id.eq(order_id))
    };
    let rows: Vec<_> = names.into_iter().map(row).collect();
    for rows in rows.chunks(BATCH_SIZE) {
        on_db!(&mut *db, conn => diesel::insert_into(order_names::table)
            .values(rows)
            .on_conflict_do_nothing()
            .execute(conn))?;
    }
    Ok(())
}

/// Replaces the terms of `old` with those of `new`, so that erased personal data is removed here
/// too. The order must be locked.
pub fn replace(db: &mut Db, (tenant_id, order_id): (&str, &str), old: &Order, new: &Order) -> Result<(), DbError> {
    let (old, new) = (of(old), of(new));
    let over: Vec<&String> = old.difference(&new).collect();
    on_db!(&mut *db, conn => diesel::delete(order_names::table
        .filter(order_names::tenant_id.eq(tenant_id))
        .filter(order_names::name.eq_any(over))
        .filter(order_names::order_id.eq(order_id)))
        .execute(conn))?;
    add(db, tenant_id, new.into_iter().map(|name| (order_id, name)))
}

/// A skip scan over the index (channel, shop id), which saves a second index. It stops after 2,000
/// channels, because clients choose them freely.
const BY_SHOP_ID: &str = "WITH RECURSIVE known (channel, number) AS ( \
        SELECT MIN(channel), 1 FROM orders WHERE tenant_id = $1 AND channel >= $2 \
        UNION ALL \
        SELECT (SELECT MIN(channel) FROM orders WHERE tenant_id = $1 AND channel > known.channel), number + 1 FROM known \
        WHERE known.channel IS NOT NULL AND number < 2000 \
    ) \
    SELECT order_id FROM known JOIN orders USING (channel) WHERE tenant_id = $1 AND external_order_id = $3 LIMIT 1000";

/// A row of [`BY_SHOP_ID`].
#[derive(QueryableByName)]
struct Found {
    #[diesel(sql_type = Text)]
    order_id: String,
}

/// The ids of up to 1,000 orders with this shop id, searching 2,000 channels from `first` on.
pub fn by_shop_id(db: &mut Db, tenant_id: &str, first: &str, external_order_id: &str) -> Result<Vec<String>, DbError> {
    let found: Vec<Found> = on_db!(db, conn => sql_query(BY_SHOP_ID)
        .bind::<Text, _>(tenant_id)
        .bind::<Text, _>(first)
        .bind::<Text, _>(external_order_id)
        .load(conn))?;
    Ok(found.into_iter().map(|found| found.order_id).collect())
}

/// The ids of the orders that match this term exactly: the newest 1,000 of each kind of term.
pub fn find(db: &mut Db, tenant_id: &str, name: &str) -> Result<Vec<String>, DbError> {
    let of_tenant = || orders::table.filter(orders::tenant_id.eq(tenant_id)).select(orders::order_id);
    let mut found: Vec<String> = on_db!(&mut *db, conn => of_tenant().filter(orders::order_id.eq(name)).load(conn))?;
    found.extend(by_shop_id(db, tenant_id, "", name)?);
    found.extend(on_db!(&mut *db, conn => of_tenant()
        .filter(orders::customer_id.eq(name))
        .order(orders::created_at.desc())
        .limit(MAX_MATCHES)
        .load::<String>(conn))?);
    let spellings = if name.contains('@') { email::spellings(name) } else { [name.to_owned()].into() };
    for name in spellings {
        found.extend(on_db!(&mut *db, conn => order_names::table
            .filter(order_names::tenant_id.eq(tenant_id))
            .filter(order_names::name.eq(name))
            // Generated ids are time-ordered.
            .order(order_names::order_id.desc())
            .limit(MAX_MATCHES)
            .select(order_names::order_id)
            .load::<String>(conn))?);
    }
    Ok(found)
}
