//! A small ERP that misbehaves on request. Replace it with a client for your own.
//!
//! It has its own connections, so it's outside our transactions. It shares our database only so
//! that every instance sees the same sales orders. It doesn't detect duplicates.

use std::time::Duration;

use chrono::TimeDelta;
use diesel::prelude::*;
use serde::Serialize;
use utoipa::ToSchema;

use crate::db::{Db, Pool};
use crate::idempotency::Dialect;
use crate::orders::NewOrder;
use crate::schema::erp_sales_orders as sales_orders;
use crate::worker::{Erp, SendError};

/// The first request for an order with one of these SKUs gets no response, and commits after the
/// given time.
const NO_RESPONSE: [(&str, TimeDelta); 4] = [
    ("LOST", TimeDelta::zero()),
    ("LATE", TimeDelta::seconds(25)),
    ("TOO_LATE", TimeDelta::minutes(2)),
    // In effect never, as if the request hadn't arrived.
    ("DROPPED", TimeDelta::days(36_500)),
];

pub struct DemoErp {
    pub pool: Pool,
}

impl Erp for DemoErp {
    fn send(&self, reference: &str, payload: &str, timeout: Duration) -> Result<String, SendError> {
        let order: NewOrder = serde_json::from_str(payload)
            .map_err(|_| SendError::Rejected("The ERP can't read the order.".into()))?;

        let is_down = || SendError::NotSent("The ERP refused the connection.".into());
        if order.has_sku("DOWN") {
            return Err(is_down());
        }
        let db = &mut *self.pool.get_timeout(timeout).map_err(|_| is_down())?;

        let no_response = || SendError::Unknown("The ERP didn't respond.".into());
        let is_first_request = is_new(db, reference).map_err(|_| no_response())?;
        let fault = NO_RESPONSE.into_iter().find(|(sku, _)| order.has_sku(sku));

        if is_first_request && let Some((_, delay)) = fault {
            insert(db, reference, delay).map_err(|_| no_response())?;
            return Err(no_response());
        }
        if order.has_sku("REJECT") {
            return Err(SendError::Rejected("The ERP has no product REJECT.".into()));
        }
        insert(db, reference, TimeDelta::zero()).map_err(|_| no_response())
    }

    fn find(&self, reference: &str, timeout: Duration) -> Result<Option<String>, String> {
        let failed = "The ERP didn't answer a lookup.";
        let db = &mut *self.pool.get_timeout(timeout).map_err(|_| failed)?;

        let number = sales_orders::table
            .filter(sales_orders::reference.eq(reference))
            .filter(sales_orders::commits_at.le(db.now().map_err(|_| failed)?))
            .select(sales_orders::number)
            .first(db)
            .optional()
            .map_err(|_| failed)?;

        Ok(number.map(id_of))
    }
}

/// An order in the ERP.
#[derive(Serialize, ToSchema)]
pub struct SalesOrder {
    #[schema(example = "SO-1")]
    id: String,
    /// Our `orderId`. Two sales orders with the same reference are duplicates.
    reference: String,
}

/// The latest 100 sales orders that have committed, newest first.
pub fn latest(db: &mut Db) -> QueryResult<Vec<SalesOrder>> {
    let rows: Vec<(i32, String)> = sales_orders::table
        .filter(sales_orders::commits_at.le(db.now()?))
        .order(sales_orders::number.desc())
        .limit(100)
        .select((sales_orders::number, sales_orders::reference))
        .load(db)?;

    let sales_order = |(number, reference)| SalesOrder {
        id: id_of(number),
        reference,
    };
    Ok(rows.into_iter().map(sales_order).collect())
}

fn is_new(db: &mut Db, reference: &str) -> QueryResult<bool> {
    let requests: i64 = sales_orders::table
        .filter(sales_orders::reference.eq(reference))
        .count()
        .get_result(db)?;

    Ok(requests == 0)
}

fn insert(db: &mut Db, reference: &str, delay: TimeDelta) -> QueryResult<String> {
    diesel::insert_into(sales_orders::table)
        .values((
            sales_orders::reference.eq(reference),
            sales_orders::commits_at.eq(db.now()? + delay),
        ))
        .returning(sales_orders::number)
        .get_result(db)
        .map(id_of)
}

fn id_of(number: i32) -> String {
    format!("SO-{number}")
}
