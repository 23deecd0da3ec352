//! Payments: what was paid for an order, as the shop tells it; how it is stored, and found again by its reference.

use diesel::prelude::*;

use crate::body::{CurrencyCode, Instant, PositiveDecimal, Text, Violations};
use crate::db::schema::payments;
use crate::db::{self, Db, DbError};
use crate::json::Json;
use crate::money::{Currency, exact};
use crate::on_db;

crate::body! {
    /// A payment of an order.
    #[rules(the_amount_fits_the_currency)]
    pub struct Payment {
        /// The order that was paid.
        order_id: Text<1, 64>,
        /// What was paid: greater than 0, with at most the currency's minor digits (JPY 0, EUR 2, KWD 3).
        amount: PositiveDecimal<15, 6>,
        /// The currency of the order: ISO 4217, either case in.
        currency: CurrencyCode,
        /// The shop's name of the method, such as `card`, `bank_transfer` or `cod`.
        method: Text<1, 255>,
        /// The payment provider's name of the payment, unique in the order for ever.
        reference: Option<Text<1, 255>>,
        /// When it was paid.
        paid_at: Option<Instant>,
    }
}

fn the_amount_fits_the_currency(body: &Json, violations: &mut Violations) {
    let (amount, currency) = (body.text("amount").and_then(exact), body.text("currency").and_then(Currency::from_code));
    if let Some((amount, currency)) = amount.zip(currency) {
        violations.check_digits("/amount", amount, currency);
    }
}

/// A payment as it is stored.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = payments, treat_none_as_default_value = false)]
pub struct PaymentRow {
    /// The tenant whose order was paid.
    pub tenant_id: String,
    /// Its name, made by the program.
    pub payment_id: String,
    /// The order that was paid.
    pub order_id: String,
    /// The application that told of it.
    pub client_id: String,
    /// The operation that wrote it down.
    pub operation_id: String,
    /// The payment provider's name of it, unique in the order for ever.
    pub reference: Option<String>,
    /// What was sent, normalised.
    pub document: String,
    /// When it was written down.
    pub created_at: db::Timestamp,
}

/// Writes a payment down. The order's row must be locked, and the reference new to the order.
pub fn insert(db: &mut Db, payment: PaymentRow) -> Result<(), DbError> {
    db.insert(payments::table, payment)
}

/// The payment of an order that has this reference, by its id.
pub fn with_reference(
    db: &mut Db,
    tenant_id: &str,
    order_id: &str,
    reference: &str,
) -> Result<Option<String>, DbError> {
    let found = on_db!(db, conn => payments::table
        .filter(payments::tenant_id.eq(tenant_id))
        .filter(payments::order_id.eq(order_id))
        .filter(payments::reference.eq(reference))
        .select(payments::payment_id)
        .first(conn)
        .optional());
    Ok(found?)
}

/// The payment of this id.
pub fn find(db: &mut Db, tenant_id: &str, payment_id: &str) -> Result<Option<PaymentRow>, DbError> {
    let found = on_db!(db, conn => payments::table
        .find((tenant_id, payment_id))
        .select(PaymentRow::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}
