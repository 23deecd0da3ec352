//! Lists orders by their currency, status, payment status and fulfilment.
//!
//! Any value can be rare in some shop. An index for each column would cost every new order four
//! entries, so `orders_by_state` has all four columns. A list reads the newest orders of each
//! combination of values that its filter allows, and merges them.

use diesel::dsl::min;
use diesel::prelude::*;
use diesel::sql_types::{Array, BigInt, Text, Timestamp};
use serde_json::json;

use super::{Filter, Situation, end_of_time};
use crate::db::schema::orders;
use crate::db::{self, Cursor, Db, DbError};
use crate::id::TenantId;
use crate::on_db;
use crate::orders::rows::order::debts::Debtor;
use crate::orders::rows::order::{Fulfilment, PaymentStatus, Status};

/// `$2` to `$5` are arrays of the allowed values. `NULLS LAST` selects the index, and unlike a
/// plain comparison, one of rows doesn't let the planner use `orders_by_time` for each combination.
const ON_POSTGRES: &str = "SELECT created_at, order_id \
    FROM unnest($2) AS c, unnest($3) AS s, unnest($4) AS p, unnest($5) AS f, \
    LATERAL (SELECT created_at, order_id FROM orders WHERE tenant_id = $1 \
        AND currency = c AND status = s AND payment_status = p AND fulfilment = f \
        AND (created_at, order_id) >= ($6, '') AND (created_at, order_id) < ($7, $8) \
        ORDER BY created_at DESC NULLS LAST, order_id DESC LIMIT $9) AS newest \
    ORDER BY created_at DESC, order_id DESC LIMIT $9";

/// The arrays are JSON here. SQLite moves on to the next combination at the first entry that is too
/// old for the limit.
const ON_SQLITE: &str = "SELECT created_at, order_id FROM orders INDEXED BY orders_by_state \
    WHERE tenant_id = $1 AND currency IN (SELECT value FROM json_each($2)) \
    AND status IN (SELECT value FROM json_each($3)) \
    AND payment_status IN (SELECT value FROM json_each($4)) \
    AND fulfilment IN (SELECT value FROM json_each($5)) \
    AND created_at BETWEEN $6 AND $7 AND (created_at < $7 OR order_id < $8) \
    ORDER BY created_at DESC, order_id DESC LIMIT $9";

#[derive(QueryableByName)]
#[diesel(table_name = orders)]
struct Position {
    created_at: db::Timestamp,
    order_id: String,
}

/// The next `limit` orders whose state the filter allows, or `None` if it allows any.
pub(super) fn newest(
    db: &mut Db,
    tenant_id: &TenantId,
    filter: &Filter,
    limit: i64,
) -> Result<Option<Vec<Cursor>>, DbError> {
    let is_closed = filter.situation == Some(Situation::Closed);
    let status = filter.status.or(is_closed.then_some(Status::Rejected));
    let is_refund_due = filter.debtor == Some(Debtor::Shop);
    let payment = filter
        .payment
        .or(is_refund_due.then_some(PaymentStatus::RefundDue));

    let (status, payment, fulfilment) = (
        status.map(Status::as_str),
        payment.map(PaymentStatus::as_str),
        filter.fulfilment.map(Fulfilment::as_str),
    );
    let currencies = match &filter.currency {
        Some(currency) => vec![currency.clone()],
        None if status.or(payment).or(fulfilment).is_none() => return Ok(None),
        None => currencies(db, tenant_id)?,
    };
    let allowed = [
        currencies.iter().map(String::as_str).collect(),
        status.map_or_else(|| Status::TEXTS.to_vec(), |one| vec![one]),
        payment.map_or_else(|| PaymentStatus::TEXTS.to_vec(), |one| vec![one]),
        fulfilment.map_or_else(|| Fulfilment::TEXTS.to_vec(), |one| vec![one]),
    ];

    let to = (filter.to.unwrap_or_else(end_of_time), "");
    let (newest, id) = match &filter.after {
        Some(after) => to.min((after.created_at, after.id.as_str())),
        None => to,
    };
    macro_rules! load {
        ($query:expr, $conn:expr, $list:ty, $lists:expr) => {{
            let [currencies, statuses, payments, fulfilments] = $lists;
            diesel::sql_query($query)
                .bind::<Text, _>(tenant_id)
                .bind::<$list, _>(currencies)
                .bind::<$list, _>(statuses)
                .bind::<$list, _>(payments)
                .bind::<$list, _>(fulfilments)
                .bind::<Timestamp, _>(filter.from.unwrap_or_default())
                .bind::<Timestamp, _>(newest)
                .bind::<Text, _>(id)
                .bind::<BigInt, _>(limit)
                .load::<Position>($conn)?
        }};
    }
    let found = match db {
        Db::Postgres(postgres) | Db::Citus(postgres) => {
            load!(ON_POSTGRES, postgres.connection(), Array<Text>, allowed)
        }
        Db::Sqlite(conn) => {
            let as_json = allowed.map(|values| json!(values).to_string());
            load!(ON_SQLITE, conn, Text, as_json)
        }
    };

    let cursor = |found: Position| Cursor {
        created_at: found.created_at,
        id: found.order_id,
    };
    Ok(Some(found.into_iter().map(cursor).collect()))
}

/// The currencies of a tenant's orders. The index leads from one to the next.
fn currencies(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<String>, DbError> {
    let mut found: Vec<String> = Vec::new();
    loop {
        let next: Option<String> = on_db!(&mut *db, |conn| orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::currency.gt(found.last().map_or("", String::as_str)))
            .select(min(orders::currency))
            .get_result(conn))?;
        match next {
            Some(next) => found.push(next),
            None => return Ok(found),
        }
    }
}
