//! The `refunds` table.

use diesel::prelude::*;
pub use model::refund::{Refund, RefundedLine};

use crate::body::Body;
use crate::db::schema::refunds;
use crate::db::{self, Db, DbError};
use crate::on_db;

/// A refund as it is stored.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = refunds, treat_none_as_default_value = false)]
pub struct RefundRow {
    /// The tenant whose order it is.
    pub tenant_id: String,
    /// Its name, made by the program.
    pub refund_id: String,
    /// The order whose money went back.
    pub order_id: String,
    /// The application that told of it.
    pub client_id: String,
    /// The operation that wrote it down.
    pub operation_id: String,
    /// The shop's id of it, unique in the order for ever.
    pub external_refund_id: Option<String>,
    /// What was sent, normalised.
    pub document: String,
    /// When it was written down.
    pub created_at: db::Timestamp,
}

/// Writes a refund down. The order's row must be locked, and the shop's id of the refund new to the order.
pub fn insert(db: &mut Db, refund: RefundRow) -> Result<(), DbError> {
    db.insert(refunds::table, refund)
}

/// Puts `new` in the place of what is known of a refund. The order's row must be locked.
pub fn replace(db: &mut Db, old: &RefundRow, new: &Refund) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(refunds::table.find((&old.tenant_id, &old.refund_id)))
        .set(refunds::document.eq(new.to_json().to_string()))
        .execute(conn))?;
    Ok(())
}

/// The refund of this id.
pub fn find(db: &mut Db, tenant_id: &str, refund_id: &str) -> Result<Option<RefundRow>, DbError> {
    let found = on_db!(db, conn => refunds::table
        .find((tenant_id, refund_id))
        .select(RefundRow::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}

/// The refunds of an order, the oldest first.
pub fn of_order(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Vec<RefundRow>, DbError> {
    let found = on_db!(db, conn => refunds::table
        .filter(refunds::tenant_id.eq(tenant_id))
        .filter(refunds::order_id.eq(order_id))
        .order((refunds::created_at, refunds::refund_id))
        .select(RefundRow::as_select())
        .load(conn));
    Ok(found?)
}
