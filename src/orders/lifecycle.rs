//! The outbox's part in cancelling, reopening and amending an order. Every function needs the
//! order's row to be locked.

use std::time::Duration;

use connector::erp::{Content, MessageType, Notice, RefundNotice};
use connector::shop::ShopMessage;
use diesel::dsl::exists;
use diesel::prelude::*;
use ledger::Ledger;
use model::json;
use model::order::diff::{self, OrderChange};
use webhook::ShopWebhook;

use super::rows::order::OrderRow;
use super::rows::refund::RefundRow;
use super::{decision, progress, stored_ledger};
use crate::connections::connection::outcome::Outcome;
use crate::connections::connection::{self, Destination, NO_ERP};
use crate::connections::{connectors, shop};
use crate::db::schema::{attempts, claims, operations, outbox};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{ClientId, MessageId, OperationId, OrderId, TenantId};
use crate::idempotency::tx::Tx;
use crate::idempotency::{Retention, operation};
use crate::issues::{self, Issue, IssueCode, of_erp};
use crate::on_db;
use crate::outbox::{
    Cause, Kind, State, cause, enqueue_notice, enqueue_own_notice, enqueue_shop_notification,
    make_next_due,
};

/// How long the repeated export of an order waits for the order to be fetched from the shop.
const FETCH_HEAD_START: Duration = Duration::from_secs(15);

/// The command name of an operation that tells a shop of a rejection.
const ANNOUNCE_REJECTION: &str = "orders.announce_rejection";

/// Queues a notification for the shop that sold the order. Returns `false`, and writes nothing, if
/// that shop cannot be notified.
pub(crate) fn notify_shop(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    message: &ShopMessage,
) -> Result<bool, DbError> {
    let Some(shop) = Destination::shop(&order.channel) else {
        return Ok(false);
    };

    let connection = connection::find(db, cause.tenant_id, shop)?;
    let is_connected = connection.is_some_and(|connection| connection.kind != NO_ERP);
    if !is_connected {
        return Ok(false);
    }

    // If the shop has given this order's id to another order, the notification would change that
    // one.
    if issues::exists_for(db, cause.tenant_id, order, IssueCode::OrderIdReused)? {
        return Ok(false);
    }

    enqueue_shop_notification(db, cause, shop, order, message)?;
    Ok(true)
}

/// Tells the shop of a cancellation that did not come from the shop. Returns whether a message was
/// queued.
pub(crate) fn announce_cancellation(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
) -> Result<bool, DbError> {
    let message = ShopMessage::Cancelled {
        fulfilment: order.fulfilment,
    };
    notify_shop(db, cause, order, &message)
}

/// Tells the shop why the ERP has rejected its order, under the new operation that `cause` names.
/// Writes nothing unless the shop has asked for rejections.
pub(crate) fn announce_rejection(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    reason: String,
) -> Result<(), DbError> {
    let Some(shop) = Destination::shop(&order.channel) else {
        return Ok(());
    };

    let connection = connection::find(db, cause.tenant_id, shop)?;
    let has_asked =
        connection.is_some_and(|connection| ShopWebhook::wants_rejections(&connection.options));
    if !has_asked {
        return Ok(());
    }

    let is_queued = notify_shop(db, cause, order, &ShopMessage::Rejected { reason })?;
    if !is_queued {
        return Ok(());
    }

    let order_id = &order.order_id;
    begin_command(db, cause, ANNOUNCE_REJECTION, order_id, &order.client_id)
}

/// Withdraws the message of [`announce_cancellation`] if it is still waiting or a dead letter, and
/// completes its operation. That message would cancel a reopened order in the shop again.
pub(crate) fn withdraw_announcement(tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), DbError> {
    withdraw_notification(tx, order, Kind::CancelledAtErp)
}

/// Withdraws an order's notifications of this kind that are still waiting or dead letters, because
/// they are no longer true. Their operations are then complete.
pub(crate) fn withdraw_notification(
    tx: &mut Tx<'_>,
    order: &OrderRow,
    kind: Kind,
) -> Result<(), DbError> {
    let request = tx.request;
    let (tenant_id, retention) = (&request.tenant_id, request.retention);
    withdraw_outdated(tx.db, tenant_id, &order.order_id, kind, retention, tx.now)
}

/// Withdraws a locked order's messages of this kind that are waiting or dead letters, and completes
/// their operations.
pub fn withdraw_outdated(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    kind: Kind,
    retention: Retention,
    now: Timestamp,
) -> Result<(), DbError> {
    let operation_ids: Vec<OperationId> = on_db!(&mut *db, |conn| diesel::update(
        outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::order_id.eq(order_id))
            .filter(outbox::kind.eq(kind))
            .filter(outbox::state.eq_any([State::Waiting, State::DeadLetter]))
    )
    .set(outbox::state.eq(State::Withdrawn))
    .returning(outbox::operation_id)
    .get_results(conn))?;

    progress::update(
        db,
        tenant_id,
        &operation_ids,
        operation::Status::Succeeded,
        None,
        retention,
        now,
    )
}

/// Whether it is certain that the ERP never got the order, because each of its exports was
/// withdrawn or rejected.
pub(crate) fn was_never_exported(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<bool, DbError> {
    let export_states = states_of_messages(db, tenant_id, order, &Kind::exports())?;

    // Only an ERP that has the order can have given it a number.
    if order.erp_reference.is_some() {
        return Ok(false);
    }

    // Old messages are deleted, so the absence of an export proves nothing.
    if export_states.is_empty() {
        return Ok(false);
    }

    Ok(export_states
        .iter()
        .all(|state| matches!(state, State::Withdrawn | State::Rejected)))
}

/// The state of each of the order's messages that is of one of these kinds.
fn states_of_messages(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    kinds: &[Kind],
) -> Result<Vec<State>, DbError> {
    Ok(on_db!(db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq_any(kinds))
        .select(outbox::state)
        .load(conn))?)
}

/// Where an order's messages to the ERP stood when its sale was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErpBacklog {
    /// All messages had ended, so the sale should match the order.
    Empty,
    /// Only dead letters are open, such as that of a payment. They may wait for weeks and change
    /// nothing meanwhile, so the rest of the sale can be compared.
    DeadLetter,
    /// The sale may have been read before or during a change, so it cannot be compared.
    Pending,
}

/// Whether the sale that was requested from the ERP at `read_at` can be expected to reflect all of
/// the order's messages.
pub fn backlog(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    read_at: Timestamp,
) -> Result<ErpBacklog, DbError> {
    // No check takes a day, so a later time was written while the clock was ahead.
    let horizon = read_at + std::time::Duration::from_hours(24);

    // The messages that the sale may lack: the open ones, and those with an attempt after the read.
    let attempts_ended_after_read = attempts::table
        .filter(attempts::tenant_id.eq(tenant_id))
        .filter(attempts::message_id.eq(outbox::message_id))
        .filter(attempts::ended_at.gt(read_at))
        .filter(attempts::ended_at.le(horizon));
    let messages: Vec<(Kind, State)> = on_db!(db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq_any(MessageType::TEXTS))
        .filter(
            outbox::state
                .eq_any(State::open())
                .or(exists(attempts_ended_after_read))
        )
        .select((outbox::kind, outbox::state))
        .load(conn))?;

    let order_changed_after_read = read_at < order.updated_at && order.updated_at <= horizon;
    if order_changed_after_read {
        return Ok(ErpBacklog::Pending);
    }

    if messages.is_empty() {
        return Ok(ErpBacklog::Empty);
    }

    // A failed reopening or amendment may have left the sale half changed, so its dead letter
    // counts like a message that is still on its way.
    for (kind, state) in messages {
        let rewrites_sale = match kind {
            Kind::Erp(MessageType::OrderReopened) => true,
            Kind::Erp(message_type) => message_type.is_change(),
            _ => false,
        };
        if state != State::DeadLetter || rewrites_sale {
            return Ok(ErpBacklog::Pending);
        }
    }

    Ok(ErpBacklog::DeadLetter)
}

/// Withdraws the message of a refund if the ERP certainly does not have that refund, so that no
/// retry books it. Returns whether a message was withdrawn.
pub(crate) fn withdraw_unsent_refund(tx: &mut Tx<'_>, refund: &RefundRow) -> Result<bool, DbError> {
    let names_this_refund = format!(r#"%"refund":{{"refundId":"{}"%"#, refund.refund_id);

    // The ERP may have the refund if an attempt is running, has met a conflict, or has an unknown
    // outcome. The last three filters exclude those cases.
    let operation_ids: Vec<OperationId> = on_db!(&mut *tx.db, |conn| diesel::update(
        outbox::table
            .filter(outbox::tenant_id.eq(&refund.tenant_id))
            .filter(outbox::order_id.eq(&refund.order_id))
            .filter(outbox::kind.eq(Kind::Erp(MessageType::RefundCreated)))
            .filter(outbox::payload.like(&names_this_refund))
            .filter(outbox::state.eq_any([State::Waiting, State::DeadLetter]))
            .filter(
                outbox::last_outcome
                    .is_null()
                    .or(outbox::last_outcome.ne(Outcome::Conflict))
            )
            .filter(outbox::unknown_since.is_null())
    )
    .set(outbox::state.eq(State::Withdrawn))
    .returning(outbox::operation_id)
    .get_results(conn))?;

    progress::update(
        tx.db,
        &refund.tenant_id,
        &operation_ids,
        operation::Status::Succeeded,
        None,
        tx.request.retention,
        tx.now,
    )?;

    // A later refund may have waited behind the withdrawn one.
    make_next_due(
        tx.db,
        &refund.tenant_id,
        Destination::Refunds,
        &[&refund.order_id],
        tx.now,
    )?;

    Ok(!operation_ids.is_empty())
}

/// Queues the payments, their reversals and the refunds of a reopened order again, behind its new
/// export. Their first messages were withdrawn when the order was cancelled.
pub(crate) fn requeue_money(
    tx: &mut Tx<'_>,
    row: &OrderRow,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let order = ledger.order();

    // An order that ships only after its payment is exported on hold. If its wait has ended since,
    // the message of its last payment releases it.
    let wait_has_ended = order.waits_for_payment() && !ledger.awaits_payment();

    let tenant_id = &tx.request.tenant_id;
    let payments = stored_ledger::standing_payments(tx.db, tenant_id, &row.order_id, ledger)?;
    for (index, stored) in payments.iter().enumerate() {
        let is_last_payment = index + 1 == payments.len();
        let releases_order = is_last_payment && wait_has_ended;
        let payment = crate::orders::rows::order::read(&stored.document)?;
        let notice = Notice::PaymentReceived {
            payment_id: &stored.payment_id,
            payment: &payment,
            released_order: releases_order.then_some(order),
        };
        enqueue_in_new_operation(tx, row, notice, ledger)?;
    }

    let erp = connectors::capabilities(tx.db, tenant_id)?;
    for entry in ledger.reversals() {
        let reversed_payment = payments
            .iter()
            .find(|stored| Some(&stored.payment_id) == entry.payment_id.as_ref());
        if erp.reverses_payments
            && let Some(stored) = reversed_payment
        {
            let notice = Notice::PaymentReversed {
                payment_id: &stored.payment_id,
                payment_reference: stored.reference.as_deref(),
                reversal: &entry.reversal,
                order,
            };
            enqueue_in_new_operation(tx, row, notice, ledger)?;
        }
    }

    let refunds = ledger.refunds();
    for (index, refund) in refunds.iter().enumerate() {
        // A refund without an id was booked by hand, and is never sent.
        let Some(refund_id) = &refund.id else {
            continue;
        };
        let notice = Notice::RefundCreated(RefundNotice {
            refund_id,
            refund,
            earlier: &refunds[..index],
            order,
        });
        enqueue_in_new_operation(tx, row, notice, ledger)?;
    }

    Ok(())
}

/// Queues a message to the ERP under an operation of its own. A repeated message needs that,
/// because the operation of its first message is final.
fn enqueue_in_new_operation(
    tx: &mut Tx<'_>,
    order: &OrderRow,
    notice: Notice<'_>,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let operation_id = new_operation_id();
    let cause = Cause {
        operation_id: &operation_id,
        ..cause(tx)
    };

    begin_operation(tx.db, cause, &order.order_id, &tx.request.client_id)?;
    enqueue_notice(tx.db, cause, order, notice, ledger)?;
    Ok(())
}

/// Asks for the order to be fetched from its shop, and delays the export that this command has
/// queued by [`FETCH_HEAD_START`].
///
/// Some corrections in the shop, such as a product's new SKU, cause no webhook event. If the fetch
/// shows that the order has changed, the inbox replaces the export. If the shop does not respond in
/// time, the export is sent as it is.
pub(crate) fn fetch_before_export(tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), DbError> {
    let Cause {
        tenant_id,
        operation_id,
        now,
        ..
    } = cause(tx);

    let will_be_fetched = shop::request_fetch(tx.db, tenant_id, order)?;
    if !will_be_fetched {
        return Ok(());
    }

    on_db!(&mut *tx.db, |conn| diesel::update(
        outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::operation_id.eq(operation_id))
    )
    .set(outbox::next_attempt_at.eq(now + FETCH_HEAD_START))
    .execute(conn))?;
    Ok(())
}

/// Raises the issue of a change that the ERP has rejected, with the old and the new values.
pub(crate) fn report_rejected_change(
    db: &mut Db,
    tenant_id: &TenantId,
    message_id: &MessageId,
    order: &OrderRow,
    reason: &str,
) -> Result<(), DbError> {
    let payload: String = on_db!(&mut *db, |conn| outbox::table
        .find((tenant_id, message_id))
        .select(outbox::payload)
        .first(conn))?;
    let changes = changes_in_amendment(&payload);

    // A message that changes no content was sent only because a hold began or ended.
    let issue = if changes.is_empty() {
        decision::hold_not_applied(reason)
    } else {
        Issue::new(IssueCode::ChangeRejected)
            .detail(reason)
            .changes(&changes)
    };

    of_erp::update(db, tenant_id, order, |issues| {
        issues.raise(issue.subject(message_id));
    })
}

/// Raises the issue of a cancellation that a shop has sent through the API, and that the ERP has
/// declined. The shop has had its 200, so only this issue tells anyone. Call this after the order's
/// new state is stored.
pub(crate) fn report_declined_cancellation(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<(), DbError> {
    let Some(ledger) = stored_ledger::find(db, tenant_id, &order.order_id)? else {
        return Ok(());
    };
    let Some(issue) = decision::client_cancel_declined(&ledger) else {
        return Ok(());
    };

    of_erp::update(db, tenant_id, order, |issues| issues.raise(issue))
}

/// Raises an issue if the latest refund is for goods that have not left, unless the inbox does. Call
/// this for an ERP that keeps such goods on its delivery order.
pub(crate) fn report_refunded_goods(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let latest_refund = ledger.refunds().last();
    let names_goods = latest_refund.is_some_and(|refund| !refund.split.items.is_empty());
    if !names_goods || !ledger.has_refunded_unshipped_goods() {
        return Ok(());
    }

    // A cancelled or fully refunded order does not ship at all, or has an issue that says so.
    let is_ended = !ledger.state().is_active() || ledger.balance().is_fully_refunded();
    if is_ended || is_followed_by_inbox(db, tenant_id, order)? {
        return Ok(());
    }

    // The order's version is the subject, so each further refund is a new issue.
    let issue = Issue::new(IssueCode::RefundedGoodsOpen).subject(&order.version.to_string());
    of_erp::update(db, tenant_id, order, |issues| issues.raise(issue))
}

/// Whether the order's channel is a connected shop, so that the inbox raises the order's issues.
fn is_followed_by_inbox(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<bool, DbError> {
    Ok(shop::find(db, tenant_id, &order.channel)?.is_some())
}

/// How the order in an amendment's payload differs from the previous order in the same payload. The
/// result is empty if the payload does not have both.
fn changes_in_amendment(payload: &str) -> Vec<OrderChange> {
    let Ok(payload) = json::parse(payload.as_bytes()) else {
        return Vec::new();
    };

    let content = Content::read(&payload);
    match (content.previous, content.order) {
        (Some(old), Some(new)) => diff::between(&old, &new),
        _ => Vec::new(),
    }
}

/// The command name of an operation that sends something to the ERP again.
pub const REPEAT: &str = "orders.repeat";

/// A part of the service that queues a message although no client has submitted a command.
#[derive(Clone, Copy, Debug)]
pub struct Sender<'a> {
    /// The tenant whose ERP gets the message.
    pub tenant_id: &'a TenantId,
    /// The client that the message's operation names.
    pub client_id: &'a ClientId,
    /// The command that the message's operation names.
    pub command: &'a str,
    /// The W3C trace id that the delivery continues.
    pub trace_id: &'a str,
}

impl Sender<'_> {
    /// Queues a message to the ERP under an operation of its own, and returns that operation's id.
    /// Returns `None`, and writes nothing, if the ERP never got the order.
    pub fn enqueue(
        self,
        db: &mut Db,
        order: &OrderRow,
        notice: Notice<'_>,
        ledger: &Ledger,
    ) -> Result<Option<OperationId>, DbError> {
        let operation_id = new_operation_id();
        let cause = Cause {
            tenant_id: self.tenant_id,
            operation_id: &operation_id,
            trace_id: self.trace_id,
            now: db.now()?,
            has_erp: true,
        };
        if !enqueue_own_notice(db, cause, order, notice, ledger)? {
            return Ok(None);
        }

        begin_command(db, cause, self.command, &order.order_id, self.client_id)?;
        Ok(Some(operation_id))
    }
}

/// A random id for [`begin_operation`].
#[must_use]
pub fn new_operation_id() -> OperationId {
    format!("op_{}", uuid::Uuid::new_v4().simple()).into()
}

/// Inserts an operation for a message that the service queues on its own, under the command name
/// `orders.repeat`. `who` is recorded as the operation's client.
pub fn begin_operation(
    db: &mut Db,
    cause: Cause<'_>,
    order_id: &OrderId,
    who: &ClientId,
) -> Result<(), DbError> {
    begin_command(db, cause, REPEAT, order_id, who)
}

/// Inserts an operation that no client has submitted, with the status `processing`. `who` is
/// recorded as its client, and its own id serves as its idempotency key.
pub(crate) fn begin_command(
    db: &mut Db,
    cause: Cause<'_>,
    command: &str,
    order_id: &OrderId,
    who: &ClientId,
) -> Result<(), DbError> {
    // The cleanup finds operations through their claims, so this operation needs a claim too.
    let claim = (
        claims::tenant_id.eq(cause.tenant_id),
        claims::client_id.eq(who),
        claims::command.eq(command),
        claims::idempotency_key.eq(cause.operation_id),
        claims::fingerprint.eq(""),
        claims::operation_id.eq(cause.operation_id),
        claims::created_at.eq(cause.now),
    );
    on_db!(&mut *db, |conn| diesel::insert_into(claims::table)
        .values(claim)
        .execute(conn))?;

    let operation = (
        operations::tenant_id.eq(cause.tenant_id),
        operations::operation_id.eq(cause.operation_id),
        operations::client_id.eq(who),
        operations::command.eq(command),
        operations::idempotency_key.eq(cause.operation_id),
        operations::status.eq("processing"),
        operations::order_id.eq(order_id),
        operations::response_status.eq(200),
        operations::response_content_type.eq("application/json"),
        operations::trace_id.eq(cause.trace_id),
        operations::created_at.eq(cause.now),
        operations::updated_at.eq(cause.now),
    );
    on_db!(db, |conn| diesel::insert_into(operations::table)
        .values(operation)
        .execute(conn))?;

    Ok(())
}
