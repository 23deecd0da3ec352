//! The ordering of an order's messages. Those to one destination are delivered one after the other, by their position. A relay postpones
//! a message that has to wait for an earlier one; the transaction that ends a message makes the next one due.
//!
//! Only [`next`] decides which message may be sent. Postponing just saves time: a postponed message becomes due again by itself, even if
//! an older version of the program ended the message before it.

use std::time::Duration;

use diesel::dsl::{sql, sum};
use diesel::prelude::*;
use diesel::sql_types::Integer;

use super::message::State;
use crate::connection::outcome::Outcome;
use crate::connection::{self, Destination};
use crate::db::schema::{orders, outbox};
use crate::db::{self, Db, DbError, PlannedAnew};
use crate::erp::{self, Notice};
use crate::on_db;
use crate::order::Status;

/// After this time a postponed message is due again by itself.
pub(super) const POSTPONED_FOR: Duration = Duration::from_mins(5);

/// A message that is not final.
#[derive(Clone, Debug, Queryable, Selectable)]
#[diesel(table_name = outbox)]
struct OpenMessage {
    order_id: String,
    message_id: String,
    /// As text: a newer version of the program may have kinds of its own, and only that version can deliver them.
    kind: String,
    state: State,
    last_outcome: Option<Outcome>,
}

impl OpenMessage {
    /// Money that the ERP has refused waits for a person. The ERP surely lacks it, so it holds up nothing.
    fn is_refused_money(&self) -> bool {
        matches!(Notice::from_text(&self.kind), Some(Notice::PaymentReceived | Notice::RefundCreated))
            && (self.state, self.last_outcome) == (State::DeadLetter, Some(Outcome::Refused))
    }
}

/// The messages of these orders to this destination that may be sent now.
pub(super) fn next(
    db: &mut Db,
    (tenant_id, destination): (&str, Destination),
    order_ids: &[&str],
) -> Result<Vec<String>, DbError> {
    let mut open = open_messages(db, (tenant_id, destination), order_ids)?;
    if destination == Destination::Refunds && !open.is_empty() {
        let (going, busy) = (going_on(db, tenant_id, order_ids)?, under_way(db, tenant_id, order_ids)?);
        open.retain(|message| going.contains(&message.order_id) && !busy.contains(&message.order_id));
    }
    let cancels_pass =
        by_order(&open).any(|order| cancel_behind_payments(order).is_some()) && cancels_beside_payments(db, tenant_id)?;
    let next = by_order(&open).flat_map(|order| deliverable(order, cancels_pass));
    Ok(next.map(|message| message.message_id.clone()).collect())
}

fn cancels_beside_payments(db: &mut Db, tenant_id: &str) -> Result<bool, DbError> {
    let Some(connection) = connection::find(db, tenant_id, Destination::Erp)? else { return Ok(false) };
    Ok(erp::drivers().iter().any(|driver| driver.name() == connection.kind && driver.cancels_beside_payments()))
}

/// The messages of these orders that have a place in the line: order after order, each by its position.
fn open_messages(
    db: &mut Db,
    (tenant_id, destination): (&str, Destination),
    order_ids: &[&str],
) -> Result<Vec<OpenMessage>, DbError> {
    let open = State::open();
    let found: Vec<OpenMessage> = on_db!(db, conn => PlannedAnew(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq_any(order_ids))
        .filter(outbox::state.eq_any(open))
        .filter(outbox::destination.eq(destination))
        .order((outbox::order_id, outbox::position, outbox::message_id))
        .select(OpenMessage::as_select()))
        .load(conn))?;
    Ok(found.into_iter().filter(|message| !message.is_refused_money()).collect())
}

fn by_order(open: &[OpenMessage]) -> impl Iterator<Item = &[OpenMessage]> {
    open.chunk_by(|one, other| one.order_id == other.order_id)
}

/// Those of these orders about which something else is on its way to the ERP: the order itself, or a payment. An ERP may refuse to
/// give back what it has not got. A payment that waits for a person holds up no refund.
fn under_way(db: &mut Db, tenant_id: &str, order_ids: &[&str]) -> Result<Vec<String>, DbError> {
    let open = open_messages(db, (tenant_id, Destination::Erp), order_ids)?;
    let first = by_order(&open).filter_map(<[OpenMessage]>::first);
    Ok(first.filter(|first| !is_doubtful_payment(first)).map(|first| first.order_id.clone()).collect())
}

fn is_doubtful_payment(message: &OpenMessage) -> bool {
    message.kind == Notice::PaymentReceived.as_str() && message.state == State::DeadLetter
}

/// Those of these orders that the ERP has neither refused nor been asked to cancel. A refund of any other waits.
fn going_on(db: &mut Db, tenant_id: &str, order_ids: &[&str]) -> Result<Vec<String>, DbError> {
    let found = on_db!(db, conn => PlannedAnew(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(order_ids))
        .filter(orders::status.ne_all([Status::Rejected, Status::Cancelling]))
        .select(orders::order_id))
        .load(conn));
    Ok(found?)
}

/// Postpones messages that have to wait for an earlier one.
pub(super) fn postpone(
    db: &mut Db,
    tenant_id: &str,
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

/// Makes the next message of each order due, after another one became final or a dead letter. The rows of the orders must be locked.
/// Also one that was tried before: it may have been postponed since, and one early attempt does no harm.
pub fn make_next_due(
    db: &mut Db,
    (tenant_id, destination): (&str, Destination),
    order_ids: &[&str],
    now: db::Timestamp,
) -> Result<(), DbError> {
    if order_ids.is_empty() {
        return Ok(());
    }
    let next = next(db, (tenant_id, destination), order_ids)?;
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

/// The messages of one order that may be sent: the first one, even if it is under way or a dead letter. Only a cancel overtakes, and only
/// payments: the ERP must not send goods because of a doubt about money. Without `cancels_pass`, the first payment must wait for a person.
/// One that is under way goes on, also where a person has put refused money back before it: else nobody would take over its lease.
fn deliverable(order: &[OpenMessage], cancels_pass: bool) -> impl Iterator<Item = &OpenMessage> {
    let cancel =
        cancel_behind_payments(order).filter(|_| cancels_pass || order.first().is_some_and(is_doubtful_payment));
    let leased = order.iter().filter(|message| message.state == State::Leased);
    order.first().into_iter().chain(cancel).chain(leased)
}

/// The cancel of an order, if payments stand before it, and nothing else.
fn cancel_behind_payments(order: &[OpenMessage]) -> Option<&OpenMessage> {
    let payments = order.iter().take_while(|message| message.kind == Notice::PaymentReceived.as_str()).count();
    order.get(payments).filter(|message| payments > 0 && message.kind == Notice::OrderCancelled.as_str())
}

/// The size of the messages about an order's refunds, in any state.
pub fn bytes_of_refunds(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<i64, DbError> {
    let sizes = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::destination.eq(Destination::Refunds))
        .select(sum(sql::<Integer>("octet_length(outbox.payload)")));
    Ok(on_db!(db, conn => PlannedAnew(sizes).get_result::<Option<i64>>(conn))?.unwrap_or_default())
}

/// How many messages an order has, in any state.
pub fn count_of_order(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<i64, DbError> {
    let messages = outbox::table.filter(outbox::tenant_id.eq(tenant_id)).filter(outbox::order_id.eq(order_id));
    Ok(on_db!(db, conn => PlannedAnew(messages.count()).get_result(conn))?)
}
