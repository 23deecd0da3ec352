//! Records what staff have booked in the ERP themselves. The ERP has it already, so nothing is sent.

use ledger::Ledger;
use model::body::Body;
use model::json::Json;

use super::rows::manual_booking::{self, ManualBooking, ManualKind, subject_of_deletion};
use super::rows::order::{self, OrderRow};
use super::rows::{Author, refund};
use super::stored_ledger;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::issues::{Issue, IssueCode};

/// What an operator says to have booked by closing this issue, which was raised at `since`. `None`
/// for an issue that leaves no payment or refund to the operator.
#[must_use]
pub fn booked_by_closing(issue: &Issue, since: Timestamp) -> Option<ManualBooking> {
    let Issue { code, params, .. } = issue;

    let (kind, at) = if code.is_unrecorded_payment() {
        (ManualKind::Payment, params.paid_at)
    } else if code.is_unrecorded_refund() && params.before_payment {
        (ManualKind::RefundBeforePayment, params.refunded_at)
    } else if code.is_unrecorded_refund() {
        (ManualKind::Refund, params.refunded_at)
    } else {
        return None;
    };

    Some(ManualBooking {
        kind,
        subject: issue.subject.clone(),
        amount: params.amount.clone(),
        currency: params.currency.clone(),
        at: at.unwrap_or(since),
        lines: params.lines.clone(),
        return_confirmed: params.return_confirmed,
        unreturned: None,
        is_withdrawn: false,
    })
}

/// Adds a booking to a ledger, and returns its split. `None` if it has no amount in the order's
/// currency, which leaves the ledger as it is.
pub fn count(ledger: &mut Ledger, booking: &ManualBooking) -> Option<Json> {
    let currency = &ledger.order().currency;

    if booking.kind == ManualKind::Payment {
        ledger.book_payment_by_hand(booking.amount_in(currency)?, booking.at);
        return ledger.paid_by_hand().map(Body::to_json);
    }

    let (refund, known) = booking.as_refund(currency)?;
    ledger.book_refund_by_hand(refund, known);
    ledger.refunds().last().map(|entry| entry.split.to_json())
}

/// Records what an operator has done in the ERP before closing this issue of a locked order.
pub fn on_closed(
    db: &mut Db,
    author: Author<'_>,
    order: &OrderRow,
    closed: &Issue,
    since: Timestamp,
) -> Result<(), DbError> {
    if closed.code == IssueCode::RefundDeleted {
        return undo_refund(db, author, order, &closed.subject);
    }

    match booked_by_closing(closed, since) {
        Some(booking) => book(db, author, order, &booking),
        None => Ok(()),
    }
}

/// Adds a booking to a locked order, unless the order has that booking already. The caller
/// [reviews](super::review) the order's issues.
pub fn book(
    db: &mut Db,
    author: Author<'_>,
    order: &OrderRow,
    booking: &ManualBooking,
) -> Result<(), DbError> {
    let tenant_id = author.tenant_id;

    let is_payment = |booking: &ManualBooking| booking.kind == ManualKind::Payment;
    let is_stored = manual_booking::of_order(db, tenant_id, order)?
        .iter()
        .any(|stored| {
            is_payment(&stored.booking) == is_payment(booking)
                && stored.booking.subject == booking.subject
        });
    if is_stored {
        return Ok(());
    }

    let before = stored_ledger::load(db, tenant_id, order)?;
    let mut after = before.clone();
    let split = count(&mut after, booking);

    manual_booking::insert(db, author, &order.order_id, booking, split)?;
    stored_ledger::save_splits(db, tenant_id, order, &before, &after)?;
    order::save_state(db, tenant_id, order, &after, author.now)
}

/// Withdraws the refund that the shop has deleted, and whose deletion has this subject.
fn undo_refund(
    db: &mut Db,
    author: Author<'_>,
    order: &OrderRow,
    deletion: &str,
) -> Result<(), DbError> {
    let tenant_id = author.tenant_id;

    let by_hand = manual_booking::of_order(db, tenant_id, order)?.into_iter();
    let mut deleted: Vec<String> = by_hand
        .filter(|stored| subject_of_deletion(&stored.booking.subject) == deletion)
        .map(|stored| stored.id)
        .collect();
    deleted.extend(sent_refund_of(db, tenant_id, order, deletion)?);

    // The service may have withdrawn the refund itself, and left only the ERP to the operator.
    if deleted.is_empty() {
        return Ok(());
    }
    for refund_id in &deleted {
        refund::withdraw(db, tenant_id, refund_id, author.now)?;
    }

    let ledger = stored_ledger::load(db, tenant_id, order)?;
    order::save_state(db, tenant_id, order, &ledger, author.now)
}

/// The id of the standing refund that the service has sent, and whose deletion has this subject.
pub(super) fn sent_refund_of(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    deletion: &str,
) -> Result<Option<String>, DbError> {
    let external_order_id = order.external_order_id.as_deref().unwrap_or_default();
    let is_deleted =
        |id: &str| Issue::refund_deleted(&order.channel, external_order_id, id).subject == deletion;

    let mut sent = refund::of_order(db, tenant_id, &order.order_id)?.into_iter();
    let found = sent.find(|stored| stored.external_refund_id.as_deref().is_some_and(is_deleted));
    Ok(found.map(|stored| stored.refund_id))
}
