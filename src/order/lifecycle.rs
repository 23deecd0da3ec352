//! The outbox's part in cancelling, reopening and amending an order. Every function needs the
//! order's row to be locked.

use std::time::Duration;

use diesel::prelude::*;
use model::ledger::Ledger;
use model::order::diff;

use crate::connectors::{Content, MessageType, Notice, RefundNotice, ShopMessage};
use crate::db::schema::{attempts, claims, operations, outbox};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{OrderId, TenantId};
use crate::idempotency::operation;
use crate::idempotency::tx::Tx;
use crate::issues::{self, Issue, IssueCode, of_erp};
use crate::outbox::{
    Cause, Kind, State, cause, enqueue_notice, enqueue_shop_notification, make_next_due,
};
use crate::store::connection::outcome::Outcome;
use crate::store::connection::{self, Destination, NO_ERP};
use crate::store::order::OrderRow;
use crate::store::refund::RefundRow;
use crate::store::{payment, shop};
use crate::{json, on_db};

/// How long a resent order waits for its fetch from the shop.
const FETCH_HEAD_START: Duration = Duration::from_secs(15);

/// Notifies the shop that sold the order. Returns `false` and writes nothing if the shop has no
/// connection, or has reused the order's id for another order.
pub fn notify_shop(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    message: &ShopMessage,
) -> Result<bool, DbError> {
    let Some(shop) = Destination::shop(&order.channel) else {
        return Ok(false);
    };
    if connection::find(db, cause.tenant_id, shop)?
        .is_none_or(|connection| connection.kind == NO_ERP)
        || issues::exists_for(db, cause.tenant_id, order, IssueCode::OrderIdReused)?
    {
        return Ok(false);
    }
    enqueue_shop_notification(db, cause, shop, order, message)?;
    Ok(true)
}

/// Tells the shop of a cancellation that did not come from it. Returns whether a message was queued.
pub fn announce_cancellation(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
) -> Result<bool, DbError> {
    let message = ShopMessage::Cancelled {
        fulfilment: order.fulfilment,
    };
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
pub fn was_never_exported(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<bool, DbError> {
    let states = states(db, tenant_id, order, &Kind::exports())?;
    Ok(order.erp_reference.is_none()
        && !states.is_empty()
        && states
            .iter()
            .all(|state| matches!(state, State::Withdrawn | State::Rejected)))
}

/// Where an order's messages to the ERP stood when its sale was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backlog {
    /// All had ended.
    Empty,
    /// A dead letter about money is open. It may wait for weeks, and changes nothing meanwhile.
    DeadLetter,
    /// The sale may have been read before or during a change.
    Pending,
}

/// The backlog of an order whose sale was requested at `read_at`.
pub fn backlog(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    read_at: Timestamp,
) -> Result<Backlog, DbError> {
    let ended_since = attempts::table
        .filter(attempts::tenant_id.eq(outbox::tenant_id))
        .filter(attempts::message_id.eq(outbox::message_id))
        .filter(attempts::ended_at.gt(read_at));
    let messages: Vec<(Kind, State)> = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq_any(MessageType::TEXTS))
        .filter(outbox::state.eq_any(State::open()).or(diesel::dsl::exists(ended_since)))
        .select((outbox::kind, outbox::state))
        .load(conn))?;
    let is_pending = |(kind, state): &(Kind, State)| {
        *state != State::DeadLetter
            || matches!(
                kind,
                Kind::Erp(MessageType::OrderReopened | MessageType::OrderAmended)
            )
    };
    Ok(
        if order.updated_at > read_at || messages.iter().any(is_pending) {
            Backlog::Pending
        } else if messages.is_empty() {
            Backlog::Empty
        } else {
            Backlog::DeadLetter
        },
    )
}

/// Withdraws the message of a refund that the ERP certainly does not have, so that no retry books
/// it. Returns whether there was one.
pub fn withdraw_unsent_refund(tx: &mut Tx<'_>, refund: &RefundRow) -> Result<bool, DbError> {
    let operation_ids: Vec<String> = on_db!(&mut *tx.db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(&refund.tenant_id))
        .filter(outbox::order_id.eq(&refund.order_id))
        .filter(outbox::kind.eq(Kind::Erp(MessageType::RefundCreated)))
        .filter(outbox::payload.like(format!(r#"%"refund":{{"refundId":"{}"%"#, refund.refund_id)))
        .filter(outbox::state.eq_any([State::Waiting, State::DeadLetter]))
        .filter(outbox::last_outcome.is_null().or(outbox::last_outcome.ne(Outcome::Conflict)))
        .filter(outbox::unknown_since.is_null()))
        .set(outbox::state.eq(State::Withdrawn))
        .returning(outbox::operation_id)
        .get_results(conn))?;
    operation::update(
        tx.db,
        &refund.tenant_id,
        &operation_ids,
        operation::Status::Succeeded,
        None,
        tx.request.retention,
        tx.now,
    )?;
    make_next_due(
        tx.db,
        &refund.tenant_id,
        Destination::Refunds,
        &[&refund.order_id],
        tx.now,
    )?;
    Ok(!operation_ids.is_empty())
}

/// Queues the payments and refunds of a reopened order behind its export. Their first messages were
/// withdrawn with the order, and those operations are final.
pub fn requeue_money(tx: &mut Tx<'_>, row: &OrderRow, ledger: &Ledger) -> Result<(), DbError> {
    let order = ledger.order();
    let payments = payment::of_order(tx.db, &tx.request.tenant_id, &row.order_id)?;
    let mut enqueue = |notice: Notice<'_>| {
        let operation_id = new_operation_id();
        let cause = Cause {
            operation_id: &operation_id,
            ..cause(tx)
        };
        begin_operation(tx.db, cause, &row.order_id, &tx.request.client_id)?;
        enqueue_notice(tx.db, cause, row, notice)
    };
    for (count, stored) in (1..).zip(&payments) {
        let ends_wait =
            count == payments.len() && order.waits_for_payment() && !ledger.awaits_payment();
        let payment = &crate::store::order::read(&stored.document)?;
        enqueue(Notice::PaymentReceived {
            payment_id: &stored.payment_id,
            payment,
            released_order: ends_wait.then_some(order),
        })?;
    }
    for (index, refund) in ledger.refunds().iter().enumerate() {
        if let Some(refund_id) = &refund.id {
            enqueue(Notice::RefundCreated(RefundNotice {
                refund_id,
                refund,
                earlier: &ledger.refunds()[..index],
                order,
            }))?;
        }
    }
    Ok(())
}

fn states(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    kinds: &[Kind],
) -> Result<Vec<State>, DbError> {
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
    let Cause {
        tenant_id,
        operation_id,
        now,
        ..
    } = cause(tx);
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
    let payload: String = on_db!(&mut *db, conn => outbox::table.find((tenant_id, message_id)).select(outbox::payload).first(conn))?;
    let content = json::parse(payload.as_bytes())
        .ok()
        .map(|payload| Content::read(&payload));
    let versions = content.and_then(|content| content.previous.zip(content.order));
    let changes = versions.map(|(old, new)| diff::between(&old, &new));
    let issue = Issue::new(IssueCode::ChangeRejected)
        .subject(message_id)
        .detail(reason);
    let issue = match changes.filter(|changes| !changes.is_empty()) {
        Some(changes) => issue.changes(&changes),
        None => issue.value("the goods were to be stopped or released"),
    };
    of_erp::update(db, tenant_id, order, |issues| issues.raise(issue))
}

/// A random id for [`begin_operation`].
#[must_use]
pub fn new_operation_id() -> String {
    format!("op_{}", uuid::Uuid::new_v4().simple())
}

/// Inserts an operation that no client submitted. It gets a claim like any other, so that retention
/// deletes it.
pub fn begin_operation(
    db: &mut Db,
    cause: Cause<'_>,
    order_id: &OrderId,
    who: &str,
) -> Result<(), DbError> {
    begin_command(db, cause, "orders.repeat", order_id, who)
}

/// Like [`begin_operation`], under the name of a command.
pub fn begin_command(
    db: &mut Db,
    cause: Cause<'_>,
    command: &str,
    order_id: &OrderId,
    who: &str,
) -> Result<(), DbError> {
    let claim = (
        claims::tenant_id.eq(cause.tenant_id),
        claims::client_id.eq(who),
        claims::command.eq(command),
        claims::idempotency_key.eq(cause.operation_id),
        claims::fingerprint.eq(""),
        claims::operation_id.eq(cause.operation_id),
        claims::created_at.eq(cause.now),
    );
    on_db!(&mut *db, conn => diesel::insert_into(claims::table).values(claim).execute(conn))?;
    let operation = (
        operations::tenant_id.eq(cause.tenant_id),
        operations::operation_id.eq(cause.operation_id),
        operations::client_id.eq(who),
        operations::command.eq(command),
        operations::idempotency_key.eq(cause.operation_id),
        operations::status.eq("processing"),
        operations::order_id.eq(order_id),
        operations::reply_status.eq(200),
        operations::reply_content_type.eq("application/json"),
        operations::trace_id.eq(cause.trace_id),
        operations::created_at.eq(cause.now),
        operations::updated_at.eq(cause.now),
    );
    on_db!(db, conn => diesel::insert_into(operations::table).values(operation).execute(conn))?;
    Ok(())
}
