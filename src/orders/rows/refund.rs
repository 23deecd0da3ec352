//! The `refunds` table, without the rows that are [booked by hand](super::manual_booking).

use diesel::prelude::*;
use ledger::Split;
pub use model::refund::{Refund, RefundedLine};

use super::order;
use crate::db::schema::refunds;
use crate::db::{self, Db, DbError};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::on_db;
use model::body::Body;

/// A row of `refunds`.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = refunds, treat_none_as_default_value = false)]
pub struct RefundRow {
    /// The tenant that owns it.
    pub tenant_id: TenantId,
    /// Its generated id.
    pub refund_id: String,
    /// The order that was refunded.
    pub order_id: OrderId,
    /// The client that reported it.
    pub client_id: ClientId,
    /// The operation that created it.
    pub operation_id: OperationId,
    /// The shop's id, unique within the order.
    pub external_refund_id: Option<String>,
    /// The normalised request body.
    pub document: String,
    /// Its [`Split`], as JSON. Only a withdrawn refund can lack it.
    pub split: Option<String>,
    /// When it was created.
    pub created_at: db::Timestamp,
    /// When the shop withdrew it. It is then no longer part of its order's ledger.
    pub withdrawn_at: Option<db::Timestamp>,
}

/// Inserts a refund. The order must be locked, and the shop's id new to it.
pub(crate) fn insert(db: &mut Db, refund: RefundRow) -> Result<(), DbError> {
    db.insert(refunds::table, refund)
}

/// Replaces a refund's document. The order must be locked.
pub(crate) fn replace(db: &mut Db, old: &RefundRow, new: &Refund) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(
        refunds::table.find((&old.tenant_id, &old.refund_id))
    )
    .set(refunds::document.eq(new.to_json().to_string()))
    .execute(conn))?;
    Ok(())
}

/// Stores what a refund credits and repays. The order must be locked.
pub(crate) fn save_split(db: &mut Db, row: &RefundRow, split: &Split) -> Result<(), DbError> {
    let split = Some(split.to_json().to_string());
    if row.split != split {
        let stored = refunds::table.find((&row.tenant_id, &row.refund_id));
        on_db!(db, |conn| diesel::update(stored)
            .set(refunds::split.eq(split))
            .execute(conn))?;
    }
    Ok(())
}

/// Marks a refund as withdrawn. Its row stays, so that the shop's id of it stays taken: an ERP would
/// take a second refund with that id for a duplicate. The order must be locked.
pub(crate) fn withdraw(
    db: &mut Db,
    tenant_id: &TenantId,
    refund_id: &str,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let stored = refunds::table.find((tenant_id, refund_id));
    on_db!(db, |conn| diesel::update(stored)
        .set(refunds::withdrawn_at.eq(now))
        .execute(conn))?;
    Ok(())
}

/// Finds a refund by id.
pub(crate) fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    refund_id: &str,
) -> Result<Option<RefundRow>, DbError> {
    let found = on_db!(db, |conn| refunds::table
        .find((tenant_id, refund_id))
        .filter(refunds::booked_by_hand.eq(false))
        .select(RefundRow::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}

/// The refunds of an order that are not withdrawn, oldest first.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<RefundRow>, DbError> {
    let mut rows = including_withdrawn(db, tenant_id, order_id)?;
    rows.retain(|row| row.withdrawn_at.is_none());
    Ok(rows)
}

/// All refunds that an order has ever had, oldest first.
pub(crate) fn including_withdrawn(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<RefundRow>, DbError> {
    let found = on_db!(db, |conn| refunds::table
        .filter(refunds::tenant_id.eq(tenant_id))
        .filter(refunds::order_id.eq(order_id))
        .filter(refunds::booked_by_hand.eq(false))
        .order((refunds::created_at, refunds::refund_id))
        .select(RefundRow::as_select())
        .load(conn));
    Ok(found?)
}

/// Parses the documents of refund rows.
pub(crate) fn read(rows: &[RefundRow]) -> Result<Vec<Refund>, DbError> {
    rows.iter().map(|row| order::read(&row.document)).collect()
}
