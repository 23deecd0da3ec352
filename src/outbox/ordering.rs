//! The messages of one order to one destination are delivered in sequence, by position. A relay
//! postpones a blocked message, and the transaction that finishes its predecessor makes it due.
//!
//! Only [`next`] decides what may be sent. Postponing is an optimisation: a postponed message
//! becomes due again by itself.

use std::time::Duration;

use diesel::dsl::{sql, sum};
use diesel::prelude::*;
use diesel::sql_types::Integer;

use super::message::State;
use crate::connectors::{self, MessageType};
use crate::db::schema::{orders, outbox};
use crate::db::{self, Db, DbError, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::store::connection::outcome::Outcome;
use crate::store::connection::{self, Destination};
use crate::store::order::Status;

/// How long a blocked message is postponed.
pub(crate) const POSTPONED_FOR: Duration = Duration::from_mins(5);

/// A message that is not final.
#[derive(Clone, Debug, Queryable, Selectable)]
#[diesel(table_name = outbox)]
struct OpenMessage {
    order_id: OrderId,
    message_id: String,
    /// As text, because a kind that only a newer version knows still blocks later messages.
    kind: String,
    state: State,
    last_outcome: Option<Outcome>,
}

impl OpenMessage {
    /// A rejected payment or refund needs an operator, but blocks nothing: the ERP certainly does
    /// not have it.
    fn is_rejected_money(&self) -> bool {
        MessageType::from_text(&self.kind)
            .is_some_and(|kind| kind == MessageType::PaymentReceived || kind.is_refund())
            && (self.state, self.last_outcome) == (State::DeadLetter, Some(Outcome::Rejected))
    }
}

/// The ids of the messages of these orders that may be sent to this destination now.
pub(crate) fn next(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    order_ids: &[&OrderId],
) -> Result<Vec<String>, DbError> {
    let mut open = open_messages(db, tenant_id, destination, order_ids)?;
    if destination == Destination::Refunds && !open.is_empty() {
        let active = active_orders(db, tenant_id, order_ids)?;
        let busy = busy_orders(db, tenant_id, order_ids)?;
        open.retain(|message| {
            active.contains(&message.order_id) && !busy.contains(&message.order_id)
        });
    }
    let cancels_pass = by_order(&open).any(|order| cancel_behind_payments(order).is_some())
        && cancel_may_overtake_payment(db, tenant_id)?;
    let next = by_order(&open).flat_map(|order| deliverable(order, cancels_pass));
    Ok(next.map(|message| message.message_id.clone()).collect())
}

fn cancel_may_overtake_payment(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    let Some(connection) = connection::find(db, tenant_id, Destination::Erp)? else {
        return Ok(false);
    };
    Ok(connectors::drivers()
        .iter()
        .any(|driver| driver.name() == connection.kind && driver.cancel_may_overtake_payment()))
}

/// The open messages of these orders, sorted by order and position.
fn open_messages(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    order_ids: &[&OrderId],
) -> Result<Vec<OpenMessage>, DbError> {
    let open = State::open();
    let mut found: Vec<OpenMessage> = on_db!(db, conn => Unprepared(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq_any(order_ids))
        .filter(outbox::state.eq_any(open))
        .filter(outbox::destination.eq(destination))
        .order((outbox::order_id, outbox::position, outbox::message_id))
        .select(OpenMessage::as_select()))
        .load(conn))?;
    found.retain(|message| !message.is_rejected_money());
    // A settlement that keeps failing must not hold up a refund, which may stop goods.
    for order in found.chunk_by_mut(|one, other| one.order_id == other.order_id) {
        order.sort_by_key(|message| {
            message.kind == MessageType::OrderSettled.as_str() && message.state != State::Leased
        });
    }
    Ok(found)
}

fn by_order(open: &[OpenMessage]) -> impl Iterator<Item = &[OpenMessage]> {
    open.chunk_by(|one, other| one.order_id == other.order_id)
}

/// The orders whose export or payment is still open. An ERP may reject a refund of money that it
/// has not received. A payment that needs an operator does not block a refund.
fn busy_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[&OrderId],
) -> Result<Vec<OrderId>, DbError> {
    let open = open_messages(db, tenant_id, Destination::Erp, order_ids)?;
    let first = by_order(&open).filter_map(<[OpenMessage]>::first);
    Ok(first
        .filter(|first| !is_parked_payment(first))
        .map(|first| first.order_id.clone())
        .collect())
}

fn is_parked_payment(message: &OpenMessage) -> bool {
    message.kind == MessageType::PaymentReceived.as_str() && message.state == State::DeadLetter
}

/// The orders that are neither rejected nor being cancelled. Refunds of the others wait.
fn active_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[&OrderId],
) -> Result<Vec<OrderId>, DbError> {
    let found = on_db!(db, conn => Unprepared(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(order_ids))
        .filter(orders::status.ne_all([Status::Rejected, Status::Cancelling]))
        .select(orders::order_id))
        .load(conn));
    Ok(found?)
}

/// Postpones messages that have to wait for an earlier one.
pub(crate) fn postpone(
    db: &mut Db,
    tenant_id: &TenantId,
    message_ids: &[String],
    now: db::Timestamp,
) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::message_id.eq_any(message_ids)))
        .set(outbox::next_attempt_at.eq(now + POSTPONED_FOR))
        .execute(conn))?;
    Ok(())
}

/// Makes the next message of each order due, after another one became final or a dead letter. This
/// may cut a backoff short, which is harmless. The orders' rows must be locked.
pub fn make_next_due(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    order_ids: &[&OrderId],
    now: db::Timestamp,
) -> Result<(), DbError> {
    if order_ids.is_empty() {
        return Ok(());
    }
    let next = next(db, tenant_id, destination, order_ids)?;
    if next.is_empty() {
        return Ok(());
    }
    on_db!(db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::message_id.eq_any(next))
        .filter(outbox::state.eq(State::Waiting))
        .filter(outbox::next_attempt_at.gt(now)))
        .set(outbox::next_attempt_at.eq(now))
        .execute(conn))?;
    Ok(())
}

/// The messages of one order that may be sent: the first open one, and any that is already leased,
/// so that its lease can be taken over. Only payments are overtaken, because uncertainty about money
/// must not let goods ship: by an amendment or a cancellation if the first payment needs an
/// operator, and with `cancels_pass` by a cancellation at any time.
fn deliverable(order: &[OpenMessage], cancels_pass: bool) -> impl Iterator<Item = &OpenMessage> {
    let cancel = cancel_behind_payments(order)
        .filter(|_| cancels_pass || order.first().is_some_and(is_parked_payment));
    let leased = order
        .iter()
        .filter(|message| message.state == State::Leased);
    let amendment = order
        .iter()
        .find(|message| message.kind != MessageType::PaymentReceived.as_str())
        .filter(|message| {
            message.kind == MessageType::OrderAmended.as_str()
                && order.first().is_some_and(is_parked_payment)
        });
    order
        .first()
        .into_iter()
        .chain(cancel)
        .chain(amendment)
        .chain(leased)
}

/// The order's cancellation, if only payments precede it.
fn cancel_behind_payments(order: &[OpenMessage]) -> Option<&OpenMessage> {
    let payments = order
        .iter()
        .take_while(|message| message.kind == MessageType::PaymentReceived.as_str())
        .count();
    order
        .get(payments)
        .filter(|message| payments > 0 && message.kind == MessageType::OrderCancelled.as_str())
}

/// The total payload size of an order's refund messages, in bytes.
pub fn bytes_of_refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<i64, DbError> {
    let sizes = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::destination.eq(Destination::Refunds))
        .select(sum(sql::<Integer>("octet_length(outbox.payload)")));
    Ok(on_db!(db, conn => Unprepared(sizes).get_result::<Option<i64>>(conn))?.unwrap_or_default())
}

/// How many messages an order has, in any state.
pub fn count_of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<i64, DbError> {
    let messages = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id));
    Ok(on_db!(db, conn => Unprepared(messages.count()).get_result(conn))?)
}
