//! Stores a payment that staff have booked in the ERP before the shop knew of it, and tells the shop.
//! [`Ledger::awaited_in_erp`](ledger::Ledger::awaited_in_erp) says which orders take one.

use connector::shop::ShopMessage;
use diesel::prelude::*;
use ledger::{LedgerEvent, PaymentByHand};
use model::body::Body;
use model::money::exact;
use rust_decimal::Decimal;

use super::lifecycle;
use super::rows::Author;
use super::rows::manual_booking::{self, ManualBooking, ManualKind};
use super::rows::order::OrderRow;
use crate::connections::connection::{self, Destination};
use crate::connections::connectors;
use crate::db::schema::shops;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::issues::{Issue, IssueList};
use crate::on_db;
use crate::outbox::Cause;

/// The command name of an operation that tells a shop of a payment.
pub const ANNOUNCE_PAYMENT: &str = "orders.announce_payment";

/// A shop in which the service can mark an order as paid.
#[derive(Clone, Copy, Debug)]
pub struct WritableShop {
    /// When the service began to do so, if the shop was connected before that.
    pub upgraded_at: Option<Timestamp>,
}

/// The order's shop, if the service imports its orders and writes to its API. Any other shop reports
/// its own payments.
pub fn writable_shop(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Option<WritableShop>, DbError> {
    let Some(destination) = Destination::shop(&order.channel) else {
        return Ok(None);
    };
    let updates = connection::find(db, tenant_id, destination)?;
    if updates.is_none_or(|updates| connectors::shop(&updates.kind).is_none()) {
        return Ok(None);
    }

    let found: Option<Option<Timestamp>> = on_db!(db, |conn| shops::table
        .find((tenant_id, &order.channel))
        .filter(shops::removed_at.is_null())
        .select(shops::erp_payments_after)
        .first(conn)
        .optional())?;
    Ok(found.map(|upgraded_at| WritableShop { upgraded_at }))
}

/// The row of a payment of `amount` for an order in this `version`. A customer can pay in parts.
#[must_use]
pub fn booking(amount: Decimal, at: Timestamp, currency: &str, version: i64) -> ManualBooking {
    ManualBooking {
        kind: ManualKind::Payment,
        subject: format!("erp-{version}"),
        amount: Some(amount.to_string()),
        currency: Some(currency.to_owned()),
        at,
        lines: Vec::new(),
        return_confirmed: false,
        unreturned: None,
        is_withdrawn: false,
    }
}

/// Stores the payment of an event of a locked order, if the event is [`LedgerEvent::PaidInErp`].
pub(crate) fn store(
    db: &mut Db,
    author: Author<'_>,
    order: &OrderRow,
    event: &LedgerEvent,
) -> Result<(), DbError> {
    let &LedgerEvent::PaidInErp(amount, at) = event else {
        return Ok(());
    };

    let booking = booking(amount, at, &order.currency, order.version);
    let split = PaymentByHand::from_erp(amount, at).to_json();
    manual_booking::insert(db, author, &order.order_id, &booking, Some(split))
}

/// Queues the message that marks a locked order as paid in its shop. The message has an operation of
/// its own, because an edit or a reopening can lead to it too.
pub(super) fn announce(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    now: Timestamp,
) -> Result<(), DbError> {
    let cause = Cause {
        tenant_id,
        operation_id: &lifecycle::new_operation_id(),
        trace_id: &uuid::Uuid::new_v4().simple().to_string(),
        now,
        has_erp: true,
    };
    if !lifecycle::notify_shop(db, cause, order, &ShopMessage::Paid)? {
        return Ok(());
    }

    lifecycle::begin_command(
        db,
        cause,
        ANNOUNCE_PAYMENT,
        &order.order_id,
        &order.client_id,
    )
}

/// The event of recording the payment that an issue [offers](Issue::offers_payment).
pub(super) fn offered_by(issue: &Issue) -> Option<LedgerEvent> {
    let amount = exact(issue.params.amount.as_ref()?)?;
    Some(LedgerEvent::PaidInErp(amount, issue.params.paid_at?))
}

/// Withdraws such an offer after any payment, which may be the same money.
pub(super) fn on_event(issues: &mut IssueList, event: &LedgerEvent) {
    if let LedgerEvent::Paid(..) | LedgerEvent::Overpaid(..) | LedgerEvent::PaidInErp(..) = event {
        issues.0.retain(|(issue, _)| !issue.offers_payment());
    }
}
