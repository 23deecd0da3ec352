//! Writes and withdraws messages, always in the transaction of the command that causes it. If the
//! command rolls back, nothing is sent.

use std::fmt::Write as _;

use connector::erp::{DesiredState, MessageType, Notice, desired, message};
use connector::shop::ShopMessage;
use diesel::dsl::{count_star, min, sql};
use diesel::prelude::*;
use diesel::sql_types::Bool;
use ledger::{Ledger, OrderState};
use model::json::{self, Json};
use model::order::Order;

use super::message::{Kind, PENDING, State};
use crate::connections::connection::Destination;
use crate::db::schema::outbox;
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::idempotency::tx::Tx;
use crate::idempotency::{RequestContext, Retention, operation};
use crate::on_db;
use crate::orders::rows::order::sequence::{self, Rank};
use crate::orders::rows::order::{FIRST_VERSION, OrderRow, reference};
use crate::telemetry::trace::traceparent;

/// The command that causes a message.
#[derive(Clone, Copy, Debug)]
pub struct Cause<'a> {
    /// The tenant whose queue gets the message.
    pub tenant_id: &'a TenantId,
    /// The operation that the message completes. It has at most one message of each kind.
    pub operation_id: &'a str,
    /// The W3C trace id that the delivery continues.
    pub trace_id: &'a str,
    /// When the key was claimed.
    pub now: db::Timestamp,
    /// `false` only after `erp set --kind none`. No message is then written for the ERP.
    pub has_erp: bool,
}

/// The cause of the messages that this command writes.
#[must_use]
pub fn cause<'a>(tx: &Tx<'a>) -> Cause<'a> {
    let RequestContext {
        tenant_id,
        operation_id,
        trace_id,
        ..
    } = tx.request;
    Cause {
        tenant_id,
        operation_id,
        trace_id,
        now: tx.now,
        has_erp: tx.has_erp,
    }
}

/// Enqueues a message to the ERP behind the order's earlier ones. `ledger` is the order's ledger
/// after the event that the message announces. Returns `false` and writes nothing if no ERP gets
/// this order. The order's row must be locked.
pub fn enqueue_notice(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    notice: Notice<'_>,
    ledger: &Ledger,
) -> Result<bool, DbError> {
    // A payment ends the wait for money, and says nothing about any other reason to stop goods.
    let rank = if notice.message_type() == MessageType::PaymentReceived {
        Rank::Continuation
    } else {
        Rank::Change
    };

    append_notice(db, cause, order, notice, ledger, rank)
}

/// Like [`enqueue_notice`], for a message that the service sends on its own. Nobody has changed the
/// order, so the message replaces no change that a restore has lost.
pub fn enqueue_own_notice(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    notice: Notice<'_>,
    ledger: &Ledger,
) -> Result<bool, DbError> {
    append_notice(db, cause, order, notice, ledger, Rank::Continuation)
}

fn append_notice(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    notice: Notice<'_>,
    ledger: &Ledger,
    rank: Rank,
) -> Result<bool, DbError> {
    // A reopening is queued only for a sale that may exist.
    let is_wanted =
        matches!(notice, Notice::OrderReopened { .. }) || goes_to_erp(db, cause, order)?;
    if !is_wanted {
        return Ok(false);
    }

    let message_type = notice.message_type();
    let to = if message_type.is_accounting() {
        Destination::Refunds
    } else {
        Destination::Erp
    };

    let mut fields = notice.fields();
    if notice.has_desired_state() {
        fields.push((
            desired::FIELD,
            next_desired_state(db, cause, order, ledger, rank)?,
        ));
    }

    let subject = Subject::next_of(order);
    append(db, cause, Kind::Erp(message_type), to, subject, &fields)?;
    Ok(true)
}

/// The desired state of a ledger, with a sequence that makes it the newest one of its order.
fn next_desired_state(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    ledger: &Ledger,
    rank: Rank,
) -> Result<Json, DbError> {
    let sequence = sequence::next(db, cause.tenant_id, order, rank, cause.now)?;
    Ok(DesiredState::of(ledger).to_json(sequence))
}

/// Whether the ERP gets messages about this order. It does not if its kind is `none`, or was when
/// the order arrived: such an order stays `accepted` without a pending export. Nor does it if the
/// order ended before its export.
fn goes_to_erp(db: &mut Db, cause: Cause<'_>, order: &OrderRow) -> Result<bool, DbError> {
    match order.state() {
        _ if !cause.has_erp => Ok(false),
        OrderState::Accepted => has_open_export(db, cause.tenant_id, &order.order_id),
        // The row of an order that this transaction reopens still says that it is cancelled.
        OrderState::Cancelled(_) if has_open_export(db, cause.tenant_id, &order.order_id)? => {
            Ok(true)
        }
        OrderState::Cancelled(_) | OrderState::Abandoned => {
            was_exported(db, cause.tenant_id, order)
        }
        _ => Ok(true),
    }
}

/// Whether an order that has since been cancelled or rejected ever reached the ERP.
fn was_exported(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<bool, DbError> {
    if order.erp_reference.is_some() {
        return Ok(true);
    }
    let found = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq_any(Kind::exports()))
        .filter(outbox::state.eq(State::Delivered))
        .select(outbox::message_id)
        .first::<String>(conn)
        .optional());
    Ok(found?.is_some())
}

/// Whether an export of the order is waiting, in flight, or a dead letter.
pub fn has_open_export(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<bool, DbError> {
    Ok(open_export(db, tenant_id, order_id)?.is_some())
}

/// The state of the order's export, if that is waiting, in flight, or a dead letter.
pub fn open_export(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<State>, DbError> {
    let found = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::kind.eq_any(Kind::exports()))
        .filter(outbox::state.eq_any(State::open()))
        .select(outbox::state)
        .first::<State>(conn)
        .optional());
    Ok(found?)
}

/// Enqueues a mail to the order's customer behind the earlier ones. Returns the message id.
pub fn enqueue_mail(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    mail: Json,
) -> Result<String, DbError> {
    append(
        db,
        cause,
        Kind::Mail,
        Destination::Mail,
        Subject::next_of(order),
        &[("mail", mail)],
    )
}

/// Enqueues a notification to the shop that sold the order.
pub fn enqueue_shop_notification(
    db: &mut Db,
    cause: Cause<'_>,
    shop: Destination,
    order: &OrderRow,
    message: &ShopMessage,
) -> Result<(), DbError> {
    let kind = match message {
        ShopMessage::Shipped { .. } | ShopMessage::TrackingChanged { .. } => Kind::Shipped,
        ShopMessage::Fulfilled => Kind::Fulfilled,
        ShopMessage::Cancelled { .. } => Kind::CancelledAtErp,
        ShopMessage::Rejected { .. } => Kind::RejectedByErp,
    };
    let content = message.fields(order.external_order_id.as_deref());
    append(db, cause, kind, shop, Subject::next_of(order), &content)?;
    Ok(())
}

/// Enqueues the export of an order that this command creates. Returns `false` and writes nothing if
/// the tenant has no ERP.
pub fn enqueue_order(
    db: &mut Db,
    cause: Cause<'_>,
    order_id: &OrderId,
    order: &Order,
) -> Result<bool, DbError> {
    if !cause.has_erp {
        return Ok(false);
    }

    let ledger = Ledger::new(order.clone());
    let state = DesiredState::of(&ledger).to_json(sequence::first(cause.now));
    append_export(db, cause, MessageType::OrderCreated, order_id, order, state)?;
    Ok(true)
}

/// Enqueues another export of a locked order that the ERP does not have, as its `ledger` is now.
/// Returns `false` and writes nothing if the tenant has no ERP.
pub fn enqueue_order_again(
    db: &mut Db,
    cause: Cause<'_>,
    message_type: MessageType,
    row: &OrderRow,
    ledger: &Ledger,
) -> Result<bool, DbError> {
    if !cause.has_erp {
        return Ok(false);
    }

    let state = next_desired_state(db, cause, row, ledger, Rank::Continuation)?;
    append_export(
        db,
        cause,
        message_type,
        &row.order_id,
        ledger.order(),
        state,
    )?;
    Ok(true)
}

/// An export always takes the first position, so a waiting payment also follows a replacement.
fn append_export(
    db: &mut Db,
    cause: Cause<'_>,
    message_type: MessageType,
    order_id: &OrderId,
    order: &Order,
    desired_state: Json,
) -> Result<(), DbError> {
    let subject = Subject {
        order_id,
        reference: &reference(order_id, order),
        position: FIRST_VERSION,
    };
    let mut fields = message::export(order);
    fields.push((desired::FIELD, desired_state));

    let kind = Kind::Erp(message_type);
    append(db, cause, kind, Destination::Erp, subject, &fields)?;
    Ok(())
}

#[derive(Insertable)]
#[diesel(table_name = outbox, treat_none_as_default_value = false)]
struct NewMessage {
    tenant_id: TenantId,
    message_id: String,
    operation_id: String,
    destination: Destination,
    kind: Kind,
    order_id: OrderId,
    position: i64,
    state: State,
    payload: String,
    created_at: db::Timestamp,
    next_attempt_at: db::Timestamp,
    unknown_since: Option<db::Timestamp>,
    trace_id: String,
    traceparent: String,
}

/// The order that a new message is about.
#[derive(Clone, Copy)]
struct Subject<'a> {
    order_id: &'a OrderId,
    reference: &'a str,
    /// Orders the messages of one order and destination.
    position: i64,
}

impl Subject<'_> {
    /// For a message that follows the order's earlier ones.
    fn next_of(order: &OrderRow) -> Subject<'_> {
        Subject {
            order_id: &order.order_id,
            reference: &order.reference,
            position: order.version + 1,
        }
    }
}

/// Inserts a message that is due at once, and returns its id. The payload is rendered here, so
/// every attempt sends the same bytes.
fn append(
    db: &mut Db,
    cause: Cause<'_>,
    kind: Kind,
    destination: Destination,
    subject: Subject<'_>,
    content: &[(&str, Json)],
) -> Result<String, DbError> {
    let Subject {
        order_id,
        reference,
        position,
    } = subject;
    let message_id = new_message_id();
    let row = NewMessage {
        tenant_id: cause.tenant_id.clone(),
        message_id: message_id.clone(),
        operation_id: cause.operation_id.to_owned(),
        destination,
        kind,
        order_id: order_id.clone(),
        position,
        state: State::Waiting,
        payload: payload(kind, order_id, reference, cause.now, content),
        created_at: cause.now,
        next_attempt_at: cause.now,
        unknown_since: None,
        trace_id: cause.trace_id.to_owned(),
        traceparent: traceparent::current().unwrap_or_default(),
    };
    db.insert(outbox::table, row)?;
    Ok(message_id)
}

/// A time-ordered id (UUID version 7, RFC 9562).
fn new_message_id() -> String {
    format!("msg_{}", uuid::Uuid::now_v7().simple())
}

/// The JSON text that every attempt sends.
#[must_use]
pub fn payload(
    kind: Kind,
    order_id: &OrderId,
    reference: &str,
    occurred_at: db::Timestamp,
    content: &[(&str, Json)],
) -> String {
    let [kind, reference, order_id] = [kind.as_str(), reference, order_id].map(Json::from);
    let occurred_at = db::rfc3339(occurred_at);
    let mut text = format!(
        r#"{{"type":{kind},"reference":{reference},"orderId":{order_id},"occurredAt":"{occurred_at}""#
    );
    for (name, value) in content {
        write!(text, r#","{name}":{value}"#).expect("writing to a String cannot fail");
    }
    text + "}"
}

/// Withdraws the export of an order that the ERP certainly does not have, and returns its operation
/// id. Returns `None` if there is no open export, or the ERP may have it. The order's row must be
/// locked.
pub fn withdraw_export(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<String>, DbError> {
    let open = [State::Waiting, State::DeadLetter];
    let exports = Kind::exports();
    // A relay may be leasing this row at the same moment. Whichever updates it first wins.
    let operation_ids: Vec<String> = on_db!(db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.eq_any(open))
        .filter(outbox::kind.eq_any(exports))
        .filter(outbox::unknown_since.is_null()))
        .set(outbox::state.eq(State::Withdrawn))
        .returning(outbox::operation_id)
        .get_results(conn))?;
    Ok(operation_ids.into_iter().next())
}

/// Withdraws the remaining ERP messages of an order that the ERP will never get. Returns the
/// operation id and the kind of each. The order's row must be locked.
pub fn withdraw_rest(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<(String, String)>, DbError> {
    let open = [State::Waiting, State::DeadLetter];
    let rows = on_db!(db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.eq_any(open))
        .filter(outbox::destination.eq_any(Destination::Erp.sharing())))
        .set(outbox::state.eq(State::Withdrawn))
        .returning((outbox::operation_id, outbox::kind))
        .get_results(conn));
    Ok(rows?)
}

/// Withdraws the refunds of an order that the ERP will never get, and completes their operations.
/// The order's row must be locked.
pub fn withdraw_refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    retention: Retention,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let operation_ids: Vec<String> = on_db!(&mut *db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.eq_any([State::Waiting, State::DeadLetter]))
        .filter(outbox::destination.eq(Destination::Refunds)))
        .set(outbox::state.eq(State::Withdrawn))
        .returning(outbox::operation_id)
        .get_results(conn))?;
    operation::update(
        db,
        tenant_id,
        &operation_ids,
        operation::Status::Succeeded,
        None,
        retention,
        now,
    )
}

/// Moves an order's ERP messages from one state to another, and returns their operation ids. They
/// are held back when the ERP rejects the order, and released by its next export. The order's row
/// must be locked.
pub fn move_all(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    from: State,
    to: State,
) -> Result<Vec<String>, DbError> {
    let operation_ids = on_db!(db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.eq(from))
        .filter(outbox::destination.eq(Destination::Erp)))
        .set(outbox::state.eq(to))
        .returning(outbox::operation_id)
        .get_results(conn));
    Ok(operation_ids?)
}

/// The number of waiting messages in a queue.
pub fn waiting(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
) -> Result<i64, DbError> {
    let waiting = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::destination.eq(destination))
        .filter(outbox::state.eq(State::Waiting))
        .count()
        .get_result(conn));
    Ok(waiting?)
}

/// The number of messages that wait for a connection or are in flight.
pub fn count_pending(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
) -> Result<i64, DbError> {
    let count = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::destination.eq_any(destination.sharing()))
        .filter(sql::<Bool>(PENDING))
        .count()
        .get_result(conn));
    Ok(count?)
}

/// Since when a message has been due in a queue that has no connection.
pub fn oldest_pending(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
) -> Result<Option<db::Timestamp>, DbError> {
    let oldest = on_db!(db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::destination.eq(destination))
        .filter(sql::<Bool>(PENDING))
        .filter(outbox::state.eq(State::Waiting))
        .select(min(outbox::next_attempt_at))
        .get_result(conn));
    Ok(oldest?)
}

/// The pending messages of one queue.
#[derive(Debug, Queryable)]
pub struct Backlog {
    /// The tenant that owns the queue.
    pub tenant_id: TenantId,
    /// The destination, as text because a newer version may know more of them.
    pub destination: String,
    /// How many messages are waiting or in flight.
    pub messages: i64,
    /// When the oldest one was enqueued.
    pub oldest: Option<db::Timestamp>,
}

/// The backlog of every queue. Reads only pending messages, through the index `outbox_by_due`.
pub fn backlog(db: &mut Db) -> Result<Vec<Backlog>, DbError> {
    let found = on_db!(db, conn => outbox::table
        .filter(sql::<Bool>(PENDING))
        .group_by((outbox::tenant_id, outbox::destination))
        .select((outbox::tenant_id, outbox::destination, count_star(), min(outbox::created_at)))
        .load(conn));
    Ok(found?)
}

/// Enqueues a copy of a delivered export for another operation. The copy starts with an unknown
/// outcome, so it is looked up before it is sent. The order's row must be locked.
///
/// The copy has the order and the desired state of `ledger`, because the order may have been
/// amended, held or refunded since its first export.
pub fn repeat(
    db: &mut Db,
    cause: Cause<'_>,
    message_id: &str,
    order: &OrderRow,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let (kind, destination, order_id, position, payload): (
        Kind,
        Destination,
        OrderId,
        i64,
        String,
    ) = on_db!(&mut *db, conn => outbox::table
        .find((cause.tenant_id, message_id))
        .select((outbox::kind, outbox::destination, outbox::order_id, outbox::position, outbox::payload))
        .first(conn))?;

    let Ok(original) = json::parse(payload.as_bytes()) else {
        return Err(DbError::Bug(format!("message {message_id} cannot be read")));
    };
    let export = message::updated_export(original, ledger.order());
    let mut fields = export.fields_except(desired::FIELD);
    fields.push((
        desired::FIELD.into(),
        next_desired_state(db, cause, order, ledger, Rank::Continuation)?,
    ));

    let row = NewMessage {
        tenant_id: cause.tenant_id.clone(),
        message_id: new_message_id(),
        operation_id: cause.operation_id.to_owned(),
        destination,
        kind,
        order_id,
        position,
        state: State::Waiting,
        payload: Json::Object(fields).to_string(),
        created_at: cause.now,
        next_attempt_at: cause.now,
        unknown_since: Some(cause.now),
        trace_id: cause.trace_id.to_owned(),
        traceparent: traceparent::current().unwrap_or_default(),
    };
    db.insert(outbox::table, row)
}

/// Deletes the messages of expired operations, because a reused key gets the same operation id. A
/// message that is still open is detached instead, so that it cannot be lost.
pub fn delete_expired(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[String],
) -> Result<(), DbError> {
    let open = State::open();
    on_db!(&mut *db, conn => diesel::update(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(outbox::state.eq_any(open)))
        .set(outbox::operation_id.eq(outbox::message_id))
        .execute(conn))?;
    on_db!(db, conn => diesel::delete(outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids)))
        .execute(conn))?;
    Ok(())
}
