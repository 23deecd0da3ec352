//! The `order_names` table: the search terms of an order, in lower case. They are written in the
//! same transaction as their values. Ids are indexed in `orders` itself.

use std::collections::BTreeSet;

use diesel::prelude::*;
use diesel::sql_types::{Array, Text};
use model::order::Order;

use crate::db::schema::order_names;
use crate::db::{Db, DbError, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::on_db;

mod find;
pub(crate) mod legacy;
mod words;

pub use find::Matches;
pub(crate) use find::{by_shop_id, find};

/// Each term takes three bind parameters, and SQLite allows 32,766 per statement.
const BATCH_SIZE: usize = 10_000;

/// The search terms of an order's content: its number, the customer's email address, each word of
/// its names, the SKUs and the payment reference.
#[must_use]
pub(crate) fn of(order: &Order) -> BTreeSet<String> {
    let mut values = vec![order.external_order_number.clone()];
    let mut names = Vec::new();
    if let Some(customer) = &order.customer {
        values.push(customer.email.clone());
        names.extend([&customer.name, &customer.first_name, &customer.last_name]);
        names.extend(customer.business.iter().map(|business| &business.name));
    }
    for address in [&order.billing_address, &order.shipping_address]
        .into_iter()
        .flatten()
    {
        names.extend([&address.first_name, &address.last_name, &address.company]);
    }
    let names: BTreeSet<&String> = names.into_iter().flatten().collect();

    values.extend(order.items.iter().map(|line| line.sku.clone()));
    values.push(
        order
            .payment
            .as_ref()
            .and_then(|payment| payment.reference.clone()),
    );
    // A lower-case id needs no term, because the indexes of `orders` find it.
    let ids = [&order.external_order_id, &order.customer_id]
        .into_iter()
        .flatten();
    values.extend(ids.filter(|id| fold(id) != **id).cloned().map(Some));
    values
        .iter()
        .flatten()
        .map(|value| fold(value))
        .filter(|term| !term.is_empty())
        .chain(names.into_iter().flat_map(|name| words::of(name)))
        .collect()
}

/// The search terms of a tracking number. Odoo joins those of several parcels with commas.
pub(crate) fn of_tracking(number: Option<&str>) -> impl Iterator<Item = String> {
    let parts = number
        .into_iter()
        .flat_map(|number| number.split(',').chain([number]));
    parts.map(fold).filter(|term| !term.is_empty())
}

/// A value as it is stored and searched: in lower case, with single spaces between its words.
pub(crate) fn fold(value: &str) -> String {
    value
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .to_lowercase()
}

diesel::define_sql_function! {
    /// Expands an array to rows.
    fn unnest(terms: Array<Text>) -> Text;
}

/// Inserts the terms of a new order.
pub(crate) fn insert(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    order: &Order,
) -> Result<(), DbError> {
    let terms: Vec<String> = of(order).into_iter().collect();
    let text = |text: &str| text.to_owned().into_sql::<Text>();
    match db {
        Db::Postgres(postgres) => {
            // With an array, the batched statement of a new order is the same for any number of terms,
            // and is prepared once.
            let insert = diesel::select((text(tenant_id), unnest(terms), text(order_id)))
                .insert_into(order_names::table)
                .into_columns((
                    order_names::tenant_id,
                    order_names::name,
                    order_names::order_id,
                ));
            Ok(postgres.buffer(insert)?)
        }
        Db::Citus(_) => add(
            db,
            tenant_id,
            terms.into_iter().map(|term| (order_id, term)),
        ),
        // There is no round trip to save, and only a statement for one row is prepared once.
        Db::Sqlite(conn) => terms.iter().try_for_each(|term| {
            let row = (
                order_names::tenant_id.eq(tenant_id),
                order_names::name.eq(term),
                order_names::order_id.eq(order_id),
            );
            diesel::insert_into(order_names::table)
                .values(row)
                .execute(conn)?;
            Ok(())
        }),
    }
}

/// Inserts `(order id, value)` pairs, ignoring those that exist.
pub(crate) fn add<'a>(
    db: &mut Db,
    tenant_id: &TenantId,
    names: impl IntoIterator<Item = (&'a OrderId, String)>,
) -> Result<(), DbError> {
    let row = |(order_id, name): (&'a OrderId, String)| {
        (
            order_names::tenant_id.eq(tenant_id),
            order_names::name.eq(fold(&name)),
            order_names::order_id.eq(order_id),
        )
    };
    let rows: Vec<_> = names.into_iter().map(row).collect();
    for rows in rows.chunks(BATCH_SIZE) {
        on_db!(&mut *db, |conn| diesel::insert_into(order_names::table)
            .values(rows)
            .on_conflict_do_nothing()
            .execute(conn))?;
    }
    Ok(())
}

/// Replaces the terms of `old` with those of `new`, so that erased personal data is removed here
/// too. The order must be locked.
pub(crate) fn replace(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    old: &Order,
    new: &Order,
) -> Result<(), DbError> {
    // The payment reference stays, because a recorded payment may have it too.
    let mut ended = of(&Order {
        payment: None,
        ..old.clone()
    });
    ended.extend(legacy::untrimmed_email(old));
    let new = of(new);
    remove(
        db,
        tenant_id,
        order_id,
        ended.difference(&new).cloned().collect(),
    )?;
    add(db, tenant_id, new.into_iter().map(|name| (order_id, name)))
}

/// Deletes terms of a locked order.
pub(crate) fn remove(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    terms: Vec<String>,
) -> Result<(), DbError> {
    on_db!(db, |conn| Unprepared(diesel::delete(
        order_names::table
            .filter(order_names::tenant_id.eq(tenant_id))
            .filter(order_names::name.eq_any(terms))
            .filter(order_names::order_id.eq(order_id))
    ))
    .execute(conn))?;
    Ok(())
}
