//! What a list shows of an order: a few members of its stored document, which the database takes out. A document can have a megabyte,
//! and a list holds many.

use std::collections::HashMap;

use diesel::dsl::sql;
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::{Integer, Text};

use crate::db::schema::orders;
use crate::db::{Db, DbError, PlannedAnew};
use crate::on_db;

/// Stands in the place of `orders::document` in a query of several orders. [`read`](super::rows::read) makes an order of the text, with
/// nothing but who ordered, what it costs and what people call it.
pub fn excerpt(db: &Db) -> SqlLiteral<Text> {
    sql(match db {
        Db::Postgres(_) | Db::Citus(_) => {
            "(SELECT json_object_agg(key, value)::text FROM json_each(orders.document::json) WHERE key IN \
             ('customerId', 'customer', 'currency', 'totals', 'externalOrderId', 'externalOrderNumber'))"
        }
        Db::Sqlite(_) => {
            "(SELECT json_group_object(key, orders.document -> key) FROM json_each(orders.document) WHERE key IN \
             ('customerId', 'customer', 'currency', 'totals', 'externalOrderId', 'externalOrderNumber'))"
        }
    })
}

/// The most bytes of the orders of a page, which the database has to parse.
const MOST_BYTES: i32 = 32 * 1024 * 1024;

/// How many of these orders, from the first one, fit into 32 MiB. Neither database reads the text for that.
pub fn fitting(db: &mut Db, tenant_id: &str, ids: &[&str]) -> Result<usize, DbError> {
    let sizes: Vec<(String, i32)> = on_db!(db, conn => PlannedAnew(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(ids))
        .select((orders::order_id, sql::<Integer>("octet_length(orders.document)"))))
        .load(conn))?;
    let (mut sizes, mut bytes) = (sizes.into_iter().collect::<HashMap<_, _>>(), 0);
    let fits = |id: &&&str| {
        bytes += sizes.remove(**id).unwrap_or_default();
        bytes <= MOST_BYTES
    };
    Ok(ids.iter().take_while(fits).count())
}
