//! The outbox's part in cancelling, reopening and amending an order. Every function needs the
//! order's row to be locked.

use std::time::Duration;

use diesel::prelude::*;
use model::order::diff;

use crate::connectors::{Content, MessageType, ShopMessage};
use crate::db::schema::outbox;
use crate::db::{Db, DbError};
use crate::id::TenantId;
use crate::idempotency::operation;
use crate::idempotency::tx::Tx;
use crate::issues::{self, Issue, IssueCode, of_erp};
use crate::outbox::{Cause, Kind, State, cause, enqueue_shop_notification};
use crate::store::connection::{self, Destination, NO_ERP};
use crate::store::order::OrderRow;
use crate::store::shop;
use crate::{json, on_db};

/// How long a resent order waits for its fetch from the shop.
const FETCH_HEAD_START: Duration = Duration::from_secs(15);

/// Notifies the shop that sold the order. Returns `false` and writes nothing if the shop has no
/// connection, or has reused the order's id for another order.
pub fn notify_shop(db: &mut Db, cause: Cause<'_>, order: &OrderRow, message: &ShopMessage) -> Result<bool, DbError> {
    let Some(shop) = Destination::shop(&order.channel) else { return Ok(false) };
    if connection::find(db, cause.tenant_id, shop)?.is_none_or(|connection| connection.kind == NO_ERP)
        || issues::exists_for(db, cause.tenant_id, order, IssueCode::OrderIdReused)?
    {
        return Ok(false);
    }
    enqueue_shop_notification(db, cause, shop, order, message)?;
    Ok(true)
}

/// Follows up on a cancellation that did not come from the shop and has just been stored: raises an
/// issue if the order is paid, and notifies the shop. Returns whether a message was queued.
pub fn announce_cancellation(db: &mut Db, cause: Cause<'_>, order: &OrderRow) -> Result<bool, DbError> {
    of_erp::review_money(db, cause.tenant_id, &order.order_id)?;
    let message = ShopMessage::Cancelled { fulfilment: order.fulfilment.into() };
    notify_shop(db, cause, order, &message)
}

/// Withdraws the pending notification of a cancellation, which would cancel a reopened order in the
/// shop again.
pub fn withdraw_announcement(tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), DbError> {
    let tenant_id = &tx.request.tenant_id;
    let operation_ids: Vec<String> = on_db!(&mut *tx.db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq(Kind::CancelledAtErp))
        .filter(outbox::state.eq_any([State::Waiting, State::DeadLetter])))
        .set(outbox::state.eq(State::Withdrawn))
        .returning(outbox::operation_id)
        .get_results(conn))?;
    operation::update(
        tx.db,
        tenant_id,
        &operation_ids,
        operation::Status::Succeeded,
        None,
        tx.request.retention,
        tx.now,
    )
}

/// Whether it is certain that the ERP never got the order. Without its messages, which expire,
/// that is not.
pub fn was_never_exported(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<bool, DbError> {
    let states = states(db, tenant_id, order, &Kind::exports())?;
    Ok(order.erp_reference.is_none()
        && !states.is_empty()
        && states.iter().all(|state| matches!(state, State::Withdrawn | State::Rejected)))
}

/// Whether the ERP has yet to apply a reopening or an amendment of the order.
pub fn has_pending_change(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<bool, DbError> {
    let kinds = [MessageType::OrderReopened, MessageType::OrderAmended].map(Kind::Erp);
    Ok(states(db, tenant_id, order, &kinds)?.iter().any(|state| State::open().contains(state)))
}

/// Whether the ERP has yet to withdraw a refund of the order. An amendment overtakes that message,
/// which would then restore the quantities from before the amendment.
pub fn has_pending_withdrawal(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<bool, DbError> {
    let kinds = [Kind::Erp(MessageType::RefundWithdrawn)];
    Ok(states(db, tenant_id, order, &kinds)?.iter().any(|state| State::open().contains(state)))
}

/// Whether a refund of the order needs an operator.
pub fn has_dead_letter_refund(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<bool, DbError> {
    Ok(states(db, tenant_id, order, &[Kind::Erp(MessageType::RefundCreated)])?.contains(&State::DeadLetter))
}

fn states(db: &mut Db, tenant_id: &TenantId, order: &OrderRow, kinds: &[Kind]) -> Result<Vec<State>, DbError> {
    Ok(on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq_any(kinds))
        .select(outbox::state)
        .load(conn))?)
}

/// Has the shop's order fetched before the export that this command has queued. Some corrections,
/// such as a product's new SKU, cause no webhook. If the order has changed, the inbox replaces the
/// export; if the shop does not respond, it is sent as it is.
pub(crate) fn fetch_before_export(tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), DbError> {
    let Cause { tenant_id, operation_id, now, .. } = cause(tx);
    if shop::request_fetch(tx.db, tenant_id, order)? {
        on_db!(&mut *tx.db, conn => diesel::update(outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::operation_id.eq(operation_id)))
            .set(outbox::next_attempt_at.eq(now + FETCH_HEAD_START))
            .execute(conn))?;
    }
    Ok(())
}

/// Raises the issue of an amendment that the ERP rejected, with the old and the new values.
pub(crate) fn report_rejected_change(
    db: &mut Db,
    tenant_id: &TenantId,
    message_id: &str,
    order: &OrderRow,
    reason: &str,
) -> Result<(), DbError> {
    let payload: String =
        on_db!(&mut *db, conn => outbox::table.find((tenant_id, message_id)).select(outbox::payload).first(conn))?;
    let content = json::parse(payload.as_bytes()).ok().map(|payload| Content::read(&payload));
    let versions = content.and_then(|content| content.previous.zip(content.order));
    let changes = versions.map(|(old, new)| diff::between(&old, &new));
    let issue = Issue::new(IssueCode::ChangeRejected).subject(message_id).changes(&changes.unwrap_or_default());
    of_erp::set(db, tenant_id, order, &[], &[issue.detail(reason)])
}
