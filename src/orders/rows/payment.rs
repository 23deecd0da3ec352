//! The `payments` table, without the rows that are [booked by hand](super::manual_booking).

use diesel::prelude::*;
use ledger::Ledger;
pub use model::payment::Payment;

use super::order::names;
use crate::db::schema::payments;
use crate::db::{self, Db, DbError};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::on_db;

/// A row of `payments`.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = payments, treat_none_as_default_value = false)]
pub struct PaymentRow {
    /// The tenant that owns it.
    pub tenant_id: TenantId,
    /// Its generated id.
    pub payment_id: String,
    /// The order that was paid.
    pub order_id: OrderId,
    /// The client that reported it.
    pub client_id: ClientId,
    /// The operation that created it.
    pub operation_id: OperationId,
    /// The payment provider's reference, unique within the order.
    pub reference: Option<String>,
    /// The normalised request body.
    pub document: String,
    /// When it was created.
    pub created_at: db::Timestamp,
}

/// Inserts a payment. The order must be locked, and the reference new to it.
pub(crate) fn insert(db: &mut Db, payment: PaymentRow) -> Result<(), DbError> {
    let terms = payment
        .reference
        .clone()
        .map(|reference| (&payment.order_id, reference));
    names::add(db, &payment.tenant_id, terms)?;
    db.insert(payments::table, payment)
}

/// The id of the order's payment with this reference.
pub(crate) fn with_reference(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    reference: &str,
) -> Result<Option<String>, DbError> {
    let found = on_db!(db, |conn| payments::table
        .filter(payments::tenant_id.eq(tenant_id))
        .filter(payments::order_id.eq(order_id))
        .filter(payments::reference.eq(reference))
        .select(payments::payment_id)
        .first(conn)
        .optional());
    Ok(found?)
}

/// The payments of an order, oldest first.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<PaymentRow>, DbError> {
    let found = on_db!(db, |conn| payments::table
        .filter(payments::tenant_id.eq(tenant_id))
        .filter(payments::order_id.eq(order_id))
        .filter(payments::booked_by_hand.eq(false))
        .order(payments::created_at)
        .select(PaymentRow::as_select())
        .load(conn));
    Ok(found?)
}

/// The rows of an order's payments, oldest first, without those that were withdrawn.
pub fn standing_payments(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    ledger: &Ledger,
) -> Result<Vec<PaymentRow>, DbError> {
    Ok(without_withdrawn(
        of_order(db, tenant_id, order_id)?,
        ledger,
    ))
}

/// Those of an order's payments that its ledger hasn't withdrawn.
#[must_use]
pub fn without_withdrawn(mut rows: Vec<PaymentRow>, ledger: &Ledger) -> Vec<PaymentRow> {
    for withdrawn in ledger.withdrawn_payments() {
        rows.retain(|row| withdrawn.payment_id.as_ref() != Some(&row.payment_id));
    }

    rows
}

/// Finds a payment by id.
pub(crate) fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    payment_id: &str,
) -> Result<Option<PaymentRow>, DbError> {
    let found = on_db!(db, |conn| payments::table
        .find((tenant_id, payment_id))
        .filter(payments::booked_by_hand.eq(false))
        .select(PaymentRow::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}
