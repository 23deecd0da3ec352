//! The few fields of an order that lists show. The database extracts them, because a document can
//! be a megabyte and a list holds many.

use std::collections::HashMap;

use diesel::dsl::sql;
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::{Integer, Text};
use model::order::Order;

use crate::db::schema::orders;
use crate::db::{Db, DbError, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::on_db;

/// Use instead of `orders::document` in a list query. [`read`](super::read) parses it into an order
/// that has only the customer, the addresses, the totals, the date and the shop's ids.
pub fn excerpt(db: &Db) -> SqlLiteral<Text> {
    sql(match db {
        Db::Postgres(_) | Db::Citus(_) => {
            "(SELECT json_object_agg(key, value)::text FROM json_each(orders.document::json) WHERE key IN \
             ('customerId', 'customer', 'currency', 'totals', 'externalOrderId', 'externalOrderNumber', 'placedAt', \
             'billingAddress', 'shippingAddress'))"
        }
        Db::Sqlite(_) => {
            "(SELECT json_group_object(key, orders.document -> key) FROM json_each(orders.document) WHERE key IN \
             ('customerId', 'customer', 'currency', 'totals', 'externalOrderId', 'externalOrderNumber', 'placedAt', \
             'billingAddress', 'shippingAddress'))"
        }
    })
}

/// What staff call each of these orders: the shop's number, or else the shop's id, or else our id.
pub fn numbers(
    db: &mut Db,
    tenant_id: &TenantId,
    ids: &[&OrderId],
) -> Result<HashMap<OrderId, String>, DbError> {
    let excerpt = excerpt(db);
    let rows: Vec<(OrderId, String)> = on_db!(db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(ids))
            .select((orders::order_id, excerpt))
    )
    .load(conn))?;

    let mut numbers = HashMap::new();
    for (order_id, document) in rows {
        let order: Order = super::read(&document)?;
        let of_shop = order.external_order_number.or(order.external_order_id);
        let number = of_shop.unwrap_or_else(|| order_id.to_string());
        numbers.insert(order_id, number);
    }
    Ok(numbers)
}

/// The limit on the documents of one page, which the database has to parse.
const MAX_PAGE_BYTES: i32 = 32 * 1024 * 1024;

/// How many of these orders, from the first, fit into 32 MiB. This reads only their sizes.
pub fn fitting(db: &mut Db, tenant_id: &TenantId, ids: &[&OrderId]) -> Result<usize, DbError> {
    let sizes: Vec<(OrderId, i32)> = on_db!(db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(ids))
            .select((
                orders::order_id,
                sql::<Integer>("octet_length(orders.document)")
            ))
    )
    .load(conn))?;
    let mut sizes = sizes.into_iter().collect::<HashMap<_, _>>();
    let mut bytes = 0;
    let fits = |id: &&&OrderId| {
        bytes += sizes.remove(**id).unwrap_or_default();
        bytes <= MAX_PAGE_BYTES
    };
    Ok(ids.iter().take_while(fits).count())
}
