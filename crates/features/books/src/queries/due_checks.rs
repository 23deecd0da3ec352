//! Takes checks from [their queue], and puts them back.
//!
//! [their queue]: order_service::orders::rows::order_check::queue

use std::time::Duration;

use diesel::prelude::*;
use order_service::db::schema::{order_checks, orders};
use order_service::db::{Db, DbError, Timestamp};
use order_service::id::{OrderId, TenantId};
use order_service::on_db;
use order_service::orders::rows::order_check::Verdict;

/// Another transaction may write a time that is based on a slightly later "now" than ours.
const CLOCK_MARGIN: Duration = Duration::from_secs(10);

/// An order whose check is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCheck {
    /// The order's id.
    pub order_id: OrderId,
    /// The order's reference.
    pub reference: String,
    /// Since when the check is due.
    pub due_at: Option<Timestamp>,
    /// Whether the ERP has requested it.
    pub is_requested: bool,
}

/// Up to `limit` due checks: first the requested ones, and then the most overdue.
pub fn due(db: &mut Db, tenant_id: &TenantId, limit: i64) -> Result<Vec<DueCheck>, DbError> {
    type Found = (OrderId, String, Option<Timestamp>);

    let now = db.now()?;
    let is_its_order = orders::tenant_id
        .eq(order_checks::tenant_id)
        .and(orders::order_id.eq(order_checks::order_id));
    let checks = order_checks::table
        .inner_join(orders::table.on(is_its_order))
        .filter(order_checks::tenant_id.eq(tenant_id))
        .select((
            order_checks::order_id,
            orders::reference,
            order_checks::due_at,
        ));

    let requested: Vec<Found> = on_db!(&mut *db, conn => checks
        .filter(order_checks::requested_at.is_not_null())
        .order(order_checks::requested_at)
        .limit(limit)
        .load(conn))?;

    let room = limit - i64::try_from(requested.len()).unwrap_or(limit);
    let overdue: Vec<Found> = on_db!(db, conn => checks
        .filter(order_checks::due_at.le(now))
        .filter(order_checks::requested_at.is_null())
        .order(order_checks::due_at)
        .limit(room)
        .load(conn))?;

    let mut due = Vec::new();
    for (found, is_requested) in [(requested, true), (overdue, false)] {
        for (order_id, reference, due_at) in found {
            due.push(DueCheck {
                order_id,
                reference,
                due_at,
                is_requested,
            });
        }
    }

    Ok(due)
}

/// Ends the request for an order's check, if the sale was read after that request.
pub fn end_request(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    read_at: Timestamp,
) -> Result<(), DbError> {
    // A request from the future was dated by a wrong clock, and would never end.
    let now = db.now()?;
    let is_served = order_checks::requested_at
        .lt(read_at)
        .or(order_checks::requested_at.gt(now + CLOCK_MARGIN));

    on_db!(db, conn => diesel::update(order_checks::table.find((tenant_id, order_id)).filter(is_served))
        .set(order_checks::requested_at.eq(None::<Timestamp>))
        .execute(conn))?;
    Ok(())
}

/// Where an order's check stands in the queue, apart from any request.
#[derive(Clone, Copy, Debug, Default, Queryable)]
pub struct Waiting {
    /// When the check is due.
    pub due_at: Option<Timestamp>,
    /// Since when each check of the order has failed. `None` if the last one has not.
    pub failing_since: Option<Timestamp>,
}

/// Where the check of this order stands.
pub fn waiting(db: &mut Db, tenant_id: &TenantId, order_id: &OrderId) -> Result<Waiting, DbError> {
    let found: Option<Waiting> = on_db!(db, conn => order_checks::table
        .find((tenant_id, order_id))
        .select((order_checks::due_at, order_checks::failing_since))
        .first(conn)
        .optional())?;
    Ok(found.unwrap_or_default())
}

/// Withdraws the verdict of an order whose check has had no result, and says when the next is due.
pub fn postpone(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    due_at: Option<Timestamp>,
    failing_since: Option<Timestamp>,
) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(order_checks::table.find((tenant_id, order_id)))
        .set((
            order_checks::verdict.eq(Verdict::NotChecked),
            order_checks::due_at.eq(due_at),
            order_checks::failing_since.eq(failing_since),
        ))
        .execute(conn))?;
    Ok(())
}
