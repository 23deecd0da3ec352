//! The rows of `payments` and `refunds` that are `booked_by_hand`: money that staff have booked in
//! the ERP themselves.
//!
//! A shop reports a refund of 5.00 that the service cannot send, so it raises an issue. An operator
//! writes the credit note and closes the issue. From then on the 5.00 count in the order's balance,
//! and the service never sends, credits or pays them out.
//!
//! The document of such a row is a [`ManualBooking`] and not a request, because its amount may be
//! unknown. It names no person, so erasure keeps it.

use diesel::prelude::*;
use ledger::RefundBooking;
use model::json::Json;
use model::money::exact;
use model::refund::{Refund, RefundedLine};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::Author;
use super::order::OrderRow;
use crate::db::schema::{orders, payments, refunds};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::on_db;

/// What staff have booked. The names are stored, so they are frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ManualKind {
    /// The shop's payment of the order.
    Payment,
    /// A refund that was granted before the payment, and so moved no money.
    RefundBeforePayment,
    /// Any other refund.
    Refund,
}

/// A payment or refund that staff have booked in the ERP, in place of the service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualBooking {
    /// What was booked.
    pub kind: ManualKind,
    /// Which of the shop's refunds it is about: the subject that its issue had. Empty for the
    /// shop's payment, because a shop reports only one.
    pub subject: String,
    /// An exact decimal. `None` if the service could not read the amount.
    pub amount: Option<String>,
    /// The currency of `amount`, which may differ from the order's.
    pub currency: Option<String>,
    /// When the shop says that it happened, or else when its issue was raised.
    pub at: Timestamp,
    /// The lines that a refund names. Empty if the service could not read them.
    pub lines: Vec<ManualLine>,
    /// Whether the shop has said that a refund's money went back through the gateway or by bank.
    pub return_confirmed: bool,
    /// The part of a refund that, by the latest answer, only records reversals. An exact decimal.
    pub unreturned: Option<String>,
    /// Whether the shop has deleted the refund since, and staff have undone it in the ERP. The row
    /// has this as `withdrawn_at`.
    #[serde(skip)]
    pub is_withdrawn: bool,
}

/// What a refund that is left to staff gives back of one line. The figures are exact decimals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualLine {
    /// The `lineId` of the order's line.
    pub line_id: String,
    /// The refunded quantity. Zero if the refund only lowers the price.
    pub qty: String,
    /// The refunded amount, including tax.
    pub amount: String,
}

impl ManualBooking {
    /// What it adds to the balance of an order in `currency`. `None` if it has no such amount, and
    /// so only keeps the service from sending the money.
    #[must_use]
    pub fn amount_in(&self, currency: &str) -> Option<Decimal> {
        if self.currency.as_deref() != Some(currency) {
            return None;
        }
        exact(self.amount.as_deref()?)
    }

    /// The refund as the ledger of an order in `currency` takes it, if it has an amount in that.
    #[must_use]
    pub fn as_refund(&self, currency: &str) -> Option<(Refund, RefundBooking)> {
        let items = self.lines.iter().filter_map(|line| {
            Some(RefundedLine {
                line_id: line.line_id.clone(),
                qty: exact(&line.qty)?,
                amount: Some(exact(&line.amount)?),
            })
        });
        let refund = Refund {
            order_id: String::new(),
            amount: self.amount_in(currency)?,
            currency: currency.to_owned(),
            external_refund_id: None,
            reason: None,
            items: items.collect(),
            taxes: Vec::new(),
            refunded_at: Some(self.at),
            returned_via: None,
        };
        let booking = RefundBooking {
            subject: self.subject.clone(),
            is_before_payment: self.kind == ManualKind::RefundBeforePayment,
            is_return_confirmed: self.return_confirmed,
            unreturned: self
                .unreturned
                .as_deref()
                .and_then(exact)
                .unwrap_or_default(),
        };
        Some((refund, booking))
    }
}

/// The subject of the deletion of a refund that the service has never sent. Of such a refund, only
/// the `subject` of its issue is stored, which is a digest of its id. The format is frozen.
#[must_use]
pub fn subject_of_deletion(subject: &str) -> String {
    format!("{subject}/deleted")
}

/// The row of a [`ManualBooking`].
#[derive(Clone, Debug)]
pub struct ManualRow {
    /// Its generated id, which never leaves the service.
    pub id: String,
    /// Its document.
    pub booking: ManualBooking,
    /// Its [`Split`](ledger::Split) or [`PaymentByHand`](ledger::PaymentByHand), as JSON. `None` if
    /// it doesn't count in the balance.
    pub split: Option<String>,
    /// The operator who booked it. Empty if that was before version 1.2.
    pub client_id: ClientId,
    /// The operation that booked it. Empty if that was before version 1.2.
    pub operation_id: OperationId,
    /// When it was booked.
    pub created_at: Timestamp,
}

/// What staff have booked by hand for an order, oldest first, including withdrawn refunds.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Vec<ManualRow>, DbError> {
    type Columns = (
        Timestamp,
        String,
        String,
        Option<String>,
        ClientId,
        OperationId,
        bool,
    );

    if !order.has_manual_bookings {
        return Ok(Vec::new());
    }

    let payments = payments::table
        .filter(payments::tenant_id.eq(tenant_id))
        .filter(payments::order_id.eq(&order.order_id))
        .filter(payments::booked_by_hand)
        .select((
            payments::created_at,
            payments::payment_id,
            payments::document,
            payments::split,
            payments::client_id,
            payments::operation_id,
            false.into_sql::<diesel::sql_types::Bool>(),
        ));
    let refunds = refunds::table
        .filter(refunds::tenant_id.eq(tenant_id))
        .filter(refunds::order_id.eq(&order.order_id))
        .filter(refunds::booked_by_hand)
        .select((
            refunds::created_at,
            refunds::refund_id,
            refunds::document,
            refunds::split,
            refunds::client_id,
            refunds::operation_id,
            refunds::withdrawn_at.is_not_null(),
        ));
    let found: Vec<Columns> = on_db!(db, |conn| payments.union_all(refunds).load(conn))?;

    let mut rows = Vec::new();
    for (created_at, id, document, split, client_id, operation_id, is_withdrawn) in found {
        let booking = serde_json::from_str(&document)
            .map_err(|_| DbError::Bug(format!("the manual booking {id} cannot be read")))?;
        rows.push(ManualRow {
            booking: ManualBooking {
                is_withdrawn,
                ..booking
            },
            id,
            split,
            client_id,
            operation_id,
            created_at,
        });
    }
    rows.sort_by(|a, b| (a.created_at, &a.id).cmp(&(b.created_at, &b.id)));
    Ok(rows)
}

/// Inserts a booking with its `split`. The order must be locked.
pub(crate) fn insert(
    db: &mut Db,
    author: Author<'_>,
    order_id: &OrderId,
    booking: &ManualBooking,
    split: Option<Json>,
) -> Result<(), DbError> {
    let id = uuid::Uuid::now_v7().simple();
    let document = serde_json::json!(booking).to_string();
    let split = split.map(|split| split.to_string());

    if booking.kind == ManualKind::Payment {
        let row = (
            payments::tenant_id.eq(author.tenant_id),
            payments::payment_id.eq(format!("pay_{id}")),
            payments::order_id.eq(order_id),
            payments::client_id.eq(author.client_id),
            payments::operation_id.eq(author.operation_id),
            payments::document.eq(document),
            payments::split.eq(split),
            payments::created_at.eq(author.now),
            payments::booked_by_hand.eq(true),
        );
        on_db!(&mut *db, |conn| diesel::insert_into(payments::table)
            .values(row)
            .execute(conn))?;
    } else {
        let row = (
            refunds::tenant_id.eq(author.tenant_id),
            refunds::refund_id.eq(format!("ref_{id}")),
            refunds::order_id.eq(order_id),
            refunds::client_id.eq(author.client_id),
            refunds::operation_id.eq(author.operation_id),
            refunds::document.eq(document),
            refunds::split.eq(split),
            refunds::created_at.eq(author.now),
            refunds::withdrawn_at.eq(booking.is_withdrawn.then_some(author.now)),
            refunds::booked_by_hand.eq(true),
        );
        on_db!(&mut *db, |conn| diesel::insert_into(refunds::table)
            .values(row)
            .execute(conn))?;
    }

    let order = orders::table.find((author.tenant_id, order_id));
    on_db!(db, |conn| diesel::update(order)
        .set(orders::has_manual_bookings.eq(true))
        .execute(conn))?;
    Ok(())
}

/// Stores a booking and its `split`, if either has changed. The order must be locked.
pub(crate) fn save(
    db: &mut Db,
    tenant_id: &TenantId,
    old: &ManualRow,
    booking: &ManualBooking,
    split: &Json,
) -> Result<(), DbError> {
    let split = Some(split.to_string());
    if (booking, &split) == (&old.booking, &old.split) {
        return Ok(());
    }

    let key = (tenant_id, &old.id);
    if booking.kind == ManualKind::Payment {
        on_db!(db, |conn| diesel::update(payments::table.find(key))
            .set(payments::split.eq(split))
            .execute(conn))?;
    } else {
        let document = serde_json::json!(booking).to_string();
        on_db!(db, |conn| diesel::update(refunds::table.find(key))
            .set((refunds::document.eq(document), refunds::split.eq(split)))
            .execute(conn))?;
    }
    Ok(())
}
