//! Refunds: the money of an order that went back to the customer, as the shop tells it; how it is stored, and found again by the
//! shop's own name.

use diesel::prelude::*;

use crate::body::{Body, CurrencyCode, Instant, List, PositiveDecimal, Text, UnsignedDecimal, Violations};
use crate::db::schema::refunds;
use crate::db::{self, Db, DbError};
use crate::json::Json;
use crate::money::{Currency, exact};
use crate::on_db;
use crate::order::MAX_LINES;

crate::body! {
    /// A refund of an order, or of a part of it.
    #[rules(amounts_fit_the_currency)]
    pub struct Refund {
        /// The order whose money went back.
        order_id: Text<1, 64>,
        /// What went back, tax included: greater than 0, with at most the currency's minor digits (JPY 0, EUR 2, KWD 3).
        amount: PositiveDecimal<15, 6>,
        /// The currency of the order: ISO 4217, either case in.
        currency: CurrencyCode,
        /// The shop's id of the refund, unique in the order for ever.
        external_refund_id: Option<Text<1, 64>>,
        /// Why, for the people at the ERP.
        reason: Option<Text<1, 500>>,
        /// What the money was for, so that a credit note can name it. The `amount` counts, whatever these add up to.
        items: List<RefundedLine, 0, MAX_LINES>,
        /// When the money went back.
        refunded_at: Option<Instant>,
    }

    /// What was refunded of a line of the order.
    pub struct RefundedLine {
        /// The `lineId` of the order's line.
        line_id: Text<1, 64>,
        /// How much of the line came back; 0 where the customer keeps the goods.
        qty: UnsignedDecimal<9, 6>,
        /// What went back for the line, tax included.
        amount: Option<UnsignedDecimal<15, 6>>,
    }
}

fn amounts_fit_the_currency(body: &Json, violations: &mut Violations) {
    let Some(currency) = body.text("currency").and_then(Currency::from_code) else { return };
    let mut check = |pointer: &str, of: &Json| {
        if let Some(amount) = of.text("amount").and_then(exact) {
            violations.check_digits(pointer, amount, currency);
        }
    };
    check("/amount", body);
    for (index, line) in body.get("items").and_then(Json::as_array).unwrap_or_default().iter().enumerate() {
        check(&format!("/items/{index}/amount"), line);
    }
}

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
