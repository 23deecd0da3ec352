//! The messages of one order to one destination are delivered in sequence, by position. A relay
//! postpones a blocked message, and the transaction that finishes its predecessor makes it due.
//!
//! Only [`next`] decides what may be sent. Postponing is an optimisation: a postponed message
//! becomes due again by itself.

use std::time::Duration;

use connector::erp::MessageType;
use diesel::dsl::{sql, sum};
use diesel::prelude::*;
use diesel::sql_types::Integer;

use super::message::{Kind, State};
use crate::connections::connection::outcome::Outcome;
use crate::connections::connection::{self, Destination};
use crate::connections::connectors;
use crate::db::schema::{orders, outbox};
use crate::db::{self, Db, DbError, Unprepared};
use crate::id::{MessageId, OrderId, TenantId};
use crate::on_db;
use crate::orders::rows::order::Status;

/// How long a blocked message is postponed.
pub(crate) const POSTPONED_FOR: Duration = Duration::from_mins(5);

/// A message that is not final.
#[derive(Clone, Debug, Queryable, Selectable)]
#[diesel(table_name = outbox)]
struct OpenMessage {
    order_id: OrderId,
    message_id: MessageId,
    /// As text, because a kind that only a newer version knows still blocks later messages.
    kind: String,
    state: State,
    last_outcome: Option<Outcome>,
}

impl OpenMessage {
    fn is(&self, message_type: MessageType) -> bool {
        self.kind == message_type.as_str()
    }

    fn message_type(&self) -> Option<MessageType> {
        MessageType::from_text(&self.kind)
    }

    /// Whether this is a payment or its reversal that is no longer retried, and so waits for an
    /// operator.
    fn is_dead_letter_payment(&self) -> bool {
        let is_payment =
            self.is(MessageType::PaymentReceived) || self.is(MessageType::PaymentReversed);

        is_payment && self.state == State::DeadLetter
    }

    /// Whether this is an amendment that the service still tries to deliver.
    fn is_waiting_amendment(&self) -> bool {
        self.is(MessageType::OrderAmended) && self.state != State::DeadLetter
    }

    /// Whether a message about the goods can overtake this one at all.
    fn can_be_overtaken(&self) -> bool {
        self.is(MessageType::PaymentReceived) || self.is_dead_letter_payment()
    }

    /// Whether this is a payment or a refund that the ERP has rejected. It needs an operator, but
    /// blocks no other message, because the ERP certainly does not have it.
    fn is_rejected_money(&self) -> bool {
        let is_money = self.message_type().is_some_and(MessageType::is_money);
        let is_rejected =
            self.state == State::DeadLetter && self.last_outcome == Some(Outcome::Rejected);

        is_money && is_rejected
    }

    /// Whether this is an operation's result that waits for an operator. It must not keep a shipment
    /// or a cancellation from the shop.
    fn is_dead_letter_result(&self) -> bool {
        self.kind == Kind::OperationUpdated.as_str() && self.state == State::DeadLetter
    }

    /// Whether this message lets the order's later messages go first. That of a check does, unless
    /// it is being sent: if it keeps failing, it must not hold up a refund that stops goods.
    fn goes_last(&self) -> bool {
        self.message_type().is_some_and(MessageType::follows_check) && self.state != State::Leased
    }
}

/// The ids of the messages of these orders that may be sent to this destination now.
pub(crate) fn next(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    order_ids: &[&OrderId],
) -> Result<Vec<MessageId>, DbError> {
    let mut open = open_messages(db, tenant_id, destination, order_ids)?;

    // Refunds have a queue of their own, but depend on what the ERP has received in the other one.
    if destination == Destination::Refunds && !open.is_empty() {
        let active = active_orders(db, tenant_id, order_ids)?;
        let busy = busy_orders(db, tenant_id, order_ids)?;
        open.retain(|message| {
            active.contains(&message.order_id) && !busy.contains(&message.order_id)
        });
    }

    // Finding out what the ERP allows takes a query, so it is done only if the answer matters.
    let has_cancellation_behind_payments = by_order(&open)
        .filter_map(first_behind_payments)
        .any(|message| message.is(MessageType::OrderCancelled));
    let cancellations_overtake =
        has_cancellation_behind_payments && cancel_may_overtake_payment(db, tenant_id)?;

    let next = by_order(&open).flat_map(|messages| deliverable(messages, cancellations_overtake));
    Ok(next.map(|message| message.message_id.clone()).collect())
}

/// Whether the tenant's ERP is of a kind that lets a cancellation overtake any payment.
fn cancel_may_overtake_payment(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    let Some(connection) = connection::find(db, tenant_id, Destination::Erp)? else {
        return Ok(false);
    };

    Ok(connectors::drivers()
        .iter()
        .any(|driver| driver.name() == connection.kind && driver.cancel_may_overtake_payment()))
}

/// The messages of these orders that are still to be delivered to a destination. They are grouped
/// by order, and within an order in the sequence in which they are sent.
fn open_messages(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    order_ids: &[&OrderId],
) -> Result<Vec<OpenMessage>, DbError> {
    let open = State::open();
    let mut found: Vec<OpenMessage> = on_db!(db, |conn| Unprepared(
        outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::order_id.eq_any(order_ids))
            .filter(outbox::state.eq_any(open))
            .filter(outbox::destination.eq(destination))
            .order((outbox::order_id, outbox::position, outbox::message_id))
            .select(OpenMessage::as_select())
    )
    .load(conn))?;

    found.retain(|message| !message.is_rejected_money() && !message.is_dead_letter_result());

    // The sort is stable, so the other messages of an order keep their positions.
    for messages in found.chunk_by_mut(|one, other| one.order_id == other.order_id) {
        messages.sort_by_key(OpenMessage::goes_last);
    }

    Ok(found)
}

/// Splits the result of [`open_messages`] into one slice for each order.
fn by_order(open: &[OpenMessage]) -> impl Iterator<Item = &[OpenMessage]> {
    open.chunk_by(|one, other| one.order_id == other.order_id)
}

/// The orders that still have a message on its way to the ERP, such as their export or a payment.
/// Their refunds wait, because an ERP may reject a refund of money that it has not received.
///
/// An order is not busy if its first open message is a payment that waits for an operator. But no
/// refund overtakes an amendment: a receiver may reject an edit only in that message, and would
/// ignore the amendment as outdated after the refund.
fn busy_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[&OrderId],
) -> Result<Vec<OrderId>, DbError> {
    let open = open_messages(db, tenant_id, Destination::Erp, order_ids)?;

    let mut busy = Vec::new();
    for messages in by_order(&open) {
        let first = &messages[0];
        let has_amendment = messages.iter().any(OpenMessage::is_waiting_amendment);

        if has_amendment || !first.is_dead_letter_payment() {
            busy.push(first.order_id.clone());
        }
    }

    Ok(busy)
}

/// The orders that are neither rejected nor being cancelled. Refunds of the others wait.
fn active_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    order_ids: &[&OrderId],
) -> Result<Vec<OrderId>, DbError> {
    let found = on_db!(db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(order_ids))
            .filter(orders::status.ne_all([Status::Rejected, Status::Cancelling]))
            .select(orders::order_id)
    )
    .load(conn));
    Ok(found?)
}

/// Postpones messages that have to wait for an earlier one.
pub(crate) fn postpone(
    db: &mut Db,
    tenant_id: &TenantId,
    message_ids: &[MessageId],
    now: db::Timestamp,
) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(
        outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::message_id.eq_any(message_ids))
    )
    .set(outbox::next_attempt_at.eq(now + POSTPONED_FOR))
    .execute(conn))?;
    Ok(())
}

/// Makes the next message of each order due, after another one became final or a dead letter. This
/// may cut a backoff short, which is harmless. The orders' rows must be locked.
pub(crate) fn make_next_due(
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

    on_db!(db, |conn| diesel::update(
        outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::message_id.eq_any(next))
            .filter(outbox::state.eq(State::Waiting))
            .filter(outbox::next_attempt_at.gt(now))
    )
    .set(outbox::next_attempt_at.eq(now))
    .execute(conn))?;
    Ok(())
}

/// Those of one order's open messages that may be sent now. A message can be listed twice.
fn deliverable(messages: &[OpenMessage], cancellations_overtake: bool) -> Vec<&OpenMessage> {
    let mut deliverable = Vec::new();
    deliverable.extend(messages.first());
    deliverable.extend(overtaking_message(messages, cancellations_overtake));

    // A leased message is already on its way. It is listed so that its lease can be taken over.
    let leased = messages
        .iter()
        .filter(|message| message.state == State::Leased);
    deliverable.extend(leased);

    deliverable
}

/// The message that may overtake the payments at the head of an order's open messages, if any.
///
/// Uncertainty about money must not let the wrong goods ship. So an amendment, a hold, a release, a
/// reversal or a cancellation overtakes the payments if the first of them waits for an operator.
/// With `cancellations_overtake`, which depends on the ERP, a cancellation overtakes them at any
/// time.
fn overtaking_message(
    messages: &[OpenMessage],
    cancellations_overtake: bool,
) -> Option<&OpenMessage> {
    let candidate = first_behind_payments(messages)?;
    let payment_needs_operator = messages.first()?.is_dead_letter_payment();

    let may_overtake = if candidate.is(MessageType::OrderCancelled) {
        payment_needs_operator || cancellations_overtake
    } else {
        let can_stop_goods = candidate.message_type().is_some_and(MessageType::is_change)
            || candidate.is(MessageType::PaymentReversed);
        payment_needs_operator && can_stop_goods
    };
    may_overtake.then_some(candidate)
}

/// If an order's open messages begin with one or more payments, the first message after those.
fn first_behind_payments(messages: &[OpenMessage]) -> Option<&OpenMessage> {
    if !messages.first()?.can_be_overtaken() {
        return None;
    }

    messages.iter().find(|message| !message.can_be_overtaken())
}

/// The total payload size of an order's refund messages, in bytes.
pub(crate) fn bytes_of_refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<i64, DbError> {
    let sizes = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::destination.eq(Destination::Refunds))
        .select(sum(sql::<Integer>("octet_length(outbox.payload)")));
    Ok(on_db!(db, |conn| Unprepared(sizes).get_result::<Option<i64>>(conn))?.unwrap_or_default())
}

/// How many messages an order has, in any state.
pub(crate) fn count_of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<i64, DbError> {
    let messages = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id));
    Ok(on_db!(db, |conn| Unprepared(messages.count()).get_result(conn))?)
}
