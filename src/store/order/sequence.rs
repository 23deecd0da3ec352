//! The sequence that tells an ERP which of an order's desired states is the newest.
//!
//! A counter would go back when the database is restored from a backup, and the ERP would then
//! ignore new states. So a sequence is the database's time in microseconds. Two commands can have
//! the same time, or get the order's lock in the other order, so the latest sequence is stored too.

use diesel::dsl::case_when;
use diesel::prelude::*;

use super::OrderRow;
use crate::db::schema::order_sequences;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::on_db;

/// The sequence of the first export of an order that was created at this time. It is not stored,
/// so that taking an order needs no further statement.
#[must_use]
pub fn first(created_at: Timestamp) -> i64 {
    microseconds(created_at)
}

/// Takes a sequence that is higher than all earlier ones of a locked order.
pub fn next(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    now: Timestamp,
) -> Result<i64, DbError> {
    let lowest = microseconds(now).max(first(order.created_at) + 1);
    let is_taken = order_sequences::last_state_number.ge(lowest);
    let next = case_when(is_taken, order_sequences::last_state_number + 1_i64).otherwise(lowest);

    Ok(
        on_db!(db, conn => diesel::update(order_sequences::table.find((tenant_id, &order.order_id)))
        .set(order_sequences::last_state_number.eq(next))
        .returning(order_sequences::last_state_number)
        .get_result(conn))?,
    )
}

fn microseconds(time: Timestamp) -> i64 {
    time.and_utc().timestamp_micros()
}
