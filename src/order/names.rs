//! What people call an order. The shop's number of it, the ERP's number and the customer's e-mail address are in a look-up table,
//! written with the order. Our own id, the shop's id and the `customerId` have an index where they are.

use std::collections::BTreeSet;

use diesel::prelude::*;
use diesel::sql_query;
use diesel::sql_types::Text;

use super::Order;
use crate::db::schema::{order_names, orders};
use crate::db::{Db, DbError};
use crate::{email, on_db};

/// The most orders that are found by one name, the newest: a shop's counter may sell everything to one customer.
const MOST: i64 = 1_000;

/// The most names that one statement writes: each has three values, and SQLite takes 32,766.
const AT_ONCE: usize = 10_000;

/// The names in what was sent that belong into the table, each once.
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

/// A name as it is stored and looked for. An e-mail address is the same in any case.
fn folded(name: &str) -> String {
    if name.contains('@') { name.to_lowercase() } else { name.to_owned() }
}

/// Writes the names of a new order down.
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

/// Writes names of orders down, each an order's id and the name. One that is there stays.
pub fn add<'a>(
    db: &mut Db,
    tenant_id: &str,
    names: impl IntoIterator<Item = (&'a str, String)>,
) -> Result<(), DbError> {
    let row = |(order_id, name): (&'a str, String)| {
        (order_names::tenant_id.eq(tenant_id), order_names::name.eq(folded(&name)), order_names::order_id.eq(order_id))
    };
    let rows: Vec<_> = names.into_iter().map(row).collect();
    for rows in rows.chunks(AT_ONCE) {
        on_db!(&mut *db, conn => diesel::insert_into(order_names::table)
            .values(rows)
            .on_conflict_do_nothing()
            .execute(conn))?;
    }
    Ok(())
}

/// Lets an order be found by the names in `new`, and no longer by those that only `old` had. So personal data that is erased from an
/// order is erased here, too. The order's row must be locked.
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

/// The shop's id of an order is unique in its channel, and the channel comes first in the index. So this goes from one channel to the
/// next by the index, and looks into each: few looks, and no index more. It ends after 2,000, because a client names channels freely.
const BY_SHOP_ID: &str = "WITH RECURSIVE known (channel, number) AS ( \
        SELECT MIN(channel), 1 FROM orders WHERE tenant_id = $1 AND channel >= $2 \
        UNION ALL \
        SELECT (SELECT MIN(channel) FROM orders WHERE tenant_id = $1 AND channel > known.channel), number + 1 FROM known \
        WHERE known.channel IS NOT NULL AND number < 2000 \
    ) \
    SELECT order_id FROM known JOIN orders USING (channel) WHERE tenant_id = $1 AND external_order_id = $3 LIMIT 1000";

/// What [`BY_SHOP_ID`] finds.
#[derive(QueryableByName)]
struct Found {
    #[diesel(sql_type = Text)]
    order_id: String,
}

/// The ids of the orders with this id of the shop, one a channel, and 1,000 at most. It looks in 2,000 channels, from the
/// name `first` on.
pub fn by_shop_id(db: &mut Db, tenant_id: &str, first: &str, external_order_id: &str) -> Result<Vec<String>, DbError> {
    let found: Vec<Found> = on_db!(db, conn => sql_query(BY_SHOP_ID)
        .bind::<Text, _>(tenant_id)
        .bind::<Text, _>(first)
        .bind::<Text, _>(external_order_id)
        .load(conn))?;
    Ok(found.into_iter().map(|found| found.order_id).collect())
}

/// The ids of the orders that have this very name, of whatever kind: at most the newest 1,000 of each kind.
pub fn find(db: &mut Db, tenant_id: &str, name: &str) -> Result<Vec<String>, DbError> {
    let of_tenant = || orders::table.filter(orders::tenant_id.eq(tenant_id)).select(orders::order_id);
    let mut found: Vec<String> = on_db!(&mut *db, conn => of_tenant().filter(orders::order_id.eq(name)).load(conn))?;
    found.extend(by_shop_id(db, tenant_id, "", name)?);
    found.extend(on_db!(&mut *db, conn => of_tenant()
        .filter(orders::customer_id.eq(name))
        .order(orders::created_at.desc())
        .limit(MOST)
        .load::<String>(conn))?);
    let spellings = if name.contains('@') { email::spellings(name) } else { [name.to_owned()].into() };
    for name in spellings {
        found.extend(on_db!(&mut *db, conn => order_names::table
            .filter(order_names::tenant_id.eq(tenant_id))
            .filter(order_names::name.eq(name))
            // Our ids are made of the time.
            .order(order_names::order_id.desc())
            .limit(MOST)
            .select(order_names::order_id)
            .load::<String>(conn))?);
    }
    Ok(found)
}
