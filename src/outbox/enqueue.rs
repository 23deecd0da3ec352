//! Writes outbox messages, always in the transaction of the command that causes them. If the
//! command rolls back, nothing is sent. If it commits, the relay finds the messages even after a
//! crash.
//!
//! Start with [`enqueue_order`]. Each message is one row in the `outbox` table.

use std::fmt::Write as _;

use connector::erp::{DesiredState, MessageType, Notice, desired, message};
use connector::shop::ShopMessage;
use diesel::prelude::*;
use ledger::{Ledger, OrderState};
use model::json::{self, Json};
use model::order::Order;

use super::message::{Kind, State};
use crate::connections::connection::Destination;
use crate::db::schema::outbox;
use crate::db::{self, Db, DbError};
use crate::id::{MessageId, OperationId, OrderId, TenantId};
use crate::idempotency::tx::Tx;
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
    pub operation_id: &'a OperationId,
    /// The W3C trace id that the delivery continues.
    pub trace_id: &'a str,
    /// When the key was claimed.
    pub now: db::Timestamp,
    /// `false` only after `erp set --kind none`. No message is then written for the ERP.
    pub has_erp: bool,
}

/// The cause of the messages that this command writes.
#[must_use]
pub(crate) fn cause<'a>(tx: &Tx<'a>) -> Cause<'a> {
    let request = tx.request;

    Cause {
        tenant_id: &request.tenant_id,
        operation_id: &request.operation_id,
        trace_id: &request.trace_id,
        now: tx.now,
        has_erp: tx.has_erp,
    }
}

/// Enqueues the export of a newly created order. Returns `false` and writes nothing if the tenant
/// has opted out of an ERP (the kind `none`).
pub(crate) fn enqueue_order(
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

/// An export always goes first, so a queued payment also waits for a replacement export.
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
        is_rejected: false,
    };

    let mut fields = message::export(order);
    fields.push((desired::FIELD, desired_state));

    let kind = Kind::Erp(message_type);
    append(db, cause, kind, Destination::Erp, subject, &fields)?;
    Ok(())
}

/// The order that a new message is about.
#[derive(Clone, Copy)]
struct Subject<'a> {
    order_id: &'a OrderId,
    reference: &'a str,
    /// Orders the messages of one order and destination.
    position: i64,
    /// Whether the ERP has rejected the order, and no new export is queued.
    is_rejected: bool,
}

impl Subject<'_> {
    /// For a message that follows the order's earlier ones.
    fn next_of(order: &OrderRow) -> Subject<'_> {
        Subject {
            order_id: &order.order_id,
            reference: &order.reference,
            position: order.version + 1,
            is_rejected: order.has_open_rejection(),
        }
    }
}

/// Inserts a message and returns its id. The payload is rendered here, so every attempt sends the
/// same bytes.
fn append(
    db: &mut Db,
    cause: Cause<'_>,
    kind: Kind,
    destination: Destination,
    subject: Subject<'_>,
    content: &[(&str, Json)],
) -> Result<MessageId, DbError> {
    let (order_id, reference) = (subject.order_id, subject.reference);
    let message_id = new_message_id();

    // The ERP has no sales order to apply the message to. It's held back together with the messages
    // that were queued before the rejection, and the next export releases them all.
    let state = if subject.is_rejected && destination == Destination::Erp {
        State::DeadLetter
    } else {
        State::Waiting
    };

    let row = NewMessage {
        tenant_id: cause.tenant_id.clone(),
        message_id: message_id.clone(),
        operation_id: cause.operation_id.to_owned(),
        destination,
        kind,
        order_id: order_id.clone(),
        position: subject.position,
        state,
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

#[derive(Insertable)]
#[diesel(table_name = outbox, treat_none_as_default_value = false)]
struct NewMessage {
    tenant_id: TenantId,
    message_id: MessageId,
    operation_id: OperationId,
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

/// A time-ordered id (UUID version 7, RFC 9562).
fn new_message_id() -> MessageId {
    format!("msg_{}", uuid::Uuid::now_v7().simple()).into()
}

/// The JSON text that every attempt sends.
#[must_use]
pub(crate) fn payload(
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

/// Enqueues a new export of a locked order that the ERP doesn't have, based on its current
/// `ledger`. Returns `false` and writes nothing if the tenant has opted out of an ERP.
pub(crate) fn enqueue_order_again(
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
    let order = ledger.order();
    append_export(db, cause, message_type, &row.order_id, order, state)?;
    Ok(true)
}

/// Puts the new content of a locked order into the messages that wait behind its export. The ERP
/// might otherwise reject a payment because it quotes the very SKU that has just been corrected.
///
/// A message that may have been sent stays as it is, because every attempt must have the same bytes.
pub(crate) fn update_unsent(
    db: &mut Db,
    cause: Cause<'_>,
    row: &OrderRow,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let tenant_id = cause.tenant_id;
    let unsent = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&row.order_id))
        .filter(outbox::destination.eq_any(Destination::Erp.sharing()))
        .filter(outbox::state.eq_any([State::Waiting, State::DeadLetter]))
        .filter(outbox::attempts.eq(0))
        .filter(outbox::unknown_since.is_null())
        .order(outbox::position)
        .select((outbox::message_id, outbox::payload));
    let unsent: Vec<(MessageId, String)> = on_db!(&mut *db, |conn| unsent.load(conn))?;

    let mut notices: Vec<(MessageId, Json)> = Vec::new();
    for (message_id, payload) in unsent {
        let Ok(notice) = json::parse(payload.as_bytes()) else {
            return Err(DbError::Bug(format!("message {message_id} cannot be read")));
        };
        notices.push((message_id, message::updated_notice(notice, ledger)));
    }

    // A prepaid order is exported on hold. If the new total is covered by payments that fell short
    // of the old one, the last of them has to release it.
    let wait_has_ended = ledger.order().waits_for_payment() && !ledger.awaits_payment();
    let is_released = notices
        .iter()
        .any(|(_, notice)| message::Content::read(notice).releases_hold);
    let last_payment = notices
        .iter()
        .rposition(|(_, notice)| notice.get("payment").is_some());
    if wait_has_ended
        && !is_released
        && let Some(index) = last_payment
    {
        let state = next_desired_state(db, cause, row, ledger, Rank::Continuation)?;
        message::add_release(&mut notices[index].1, ledger.order(), state);
    }

    for (message_id, notice) in notices {
        let payload = notice.to_string();
        let update = diesel::update(outbox::table.find((tenant_id, &message_id)))
            .filter(outbox::attempts.eq(0))
            .set(outbox::payload.eq(payload));
        on_db!(&mut *db, |conn| update.execute(conn))?;
    }
    Ok(())
}

/// Enqueues a copy of a delivered export for another operation. The copy starts with an unknown
/// outcome, so it is looked up before it is sent. The order's row must be locked.
///
/// The copy has the order and the desired state of `ledger`, because the order may have been
/// amended, held or refunded since its first export.
pub fn repeat(
    db: &mut Db,
    cause: Cause<'_>,
    message_id: &MessageId,
    order: &OrderRow,
    ledger: &Ledger,
) -> Result<(), DbError> {
    let message = outbox::table.find((cause.tenant_id, message_id));
    let delivered: DeliveredExport = on_db!(&mut *db, |conn| {
        message.select(DeliveredExport::as_select()).first(conn)
    })?;
    let Ok(original) = json::parse(delivered.payload.as_bytes()) else {
        return Err(DbError::Bug(format!("message {message_id} cannot be read")));
    };

    let export = message::updated_export(original, ledger.order());
    let state = next_desired_state(db, cause, order, ledger, Rank::Continuation)?;
    let mut fields = export.fields_except(desired::FIELD);
    fields.push((desired::FIELD.into(), state));

    let row = NewMessage {
        tenant_id: cause.tenant_id.clone(),
        message_id: new_message_id(),
        operation_id: cause.operation_id.to_owned(),
        destination: delivered.destination,
        kind: delivered.kind,
        order_id: delivered.order_id,
        position: delivered.position,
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

/// What [`repeat`] copies.
#[derive(Queryable, Selectable)]
#[diesel(table_name = outbox)]
struct DeliveredExport {
    kind: Kind,
    destination: Destination,
    order_id: OrderId,
    position: i64,
    payload: String,
}

/// Enqueues a message to the ERP behind the order's earlier ones. `ledger` is the order's ledger
/// after the event that the message announces. Returns `false` and writes nothing if no ERP gets
/// this order. The order's row must be locked.
pub(crate) fn enqueue_notice(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    notice: Notice<'_>,
    ledger: &Ledger,
) -> Result<bool, DbError> {
    // A payment ends the wait for money, but doesn't lift any other hold on the goods.
    let rank = if notice.message_type() == MessageType::PaymentReceived {
        Rank::Continuation
    } else {
        Rank::Change
    };

    append_notice(db, cause, order, notice, ledger, rank)
}

/// Like [`enqueue_notice`], but for a message that the service sends on its own initiative. The
/// order hasn't changed, so the message must not supersede a change that was lost in a restore.
pub(crate) fn enqueue_own_notice(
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
    // A reopening is queued only if the sales order may exist.
    let is_wanted =
        matches!(notice, Notice::OrderReopened { .. }) || goes_to_erp(db, cause, order)?;
    if !is_wanted {
        return Ok(false);
    }

    let message_type = notice.message_type();
    let destination = if message_type.is_accounting() {
        Destination::Refunds
    } else {
        Destination::Erp
    };

    let mut fields = notice.fields();
    if notice.has_desired_state() {
        let state = next_desired_state(db, cause, order, ledger, rank)?;
        fields.push((desired::FIELD, state));
    }

    let (kind, subject) = (Kind::Erp(message_type), Subject::next_of(order));
    append(db, cause, kind, destination, subject, &fields)?;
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

/// Whether the ERP gets messages about this order. It doesn't if the ERP's kind is `none`, or was
/// `none` when the order arrived (such an order stays `accepted` with no pending export), or if the
/// order ended before it was exported.
fn goes_to_erp(db: &mut Db, cause: Cause<'_>, order: &OrderRow) -> Result<bool, DbError> {
    if !cause.has_erp {
        return Ok(false);
    }

    let tenant_id = cause.tenant_id;
    match order.state() {
        OrderState::Accepted => has_open_export(db, tenant_id, &order.order_id),

        // The row of an order that this transaction reopens still says that it is cancelled.
        OrderState::Cancelled(_) if has_open_export(db, tenant_id, &order.order_id)? => Ok(true),
        OrderState::Cancelled(_) | OrderState::Abandoned => was_exported(db, tenant_id, order),

        _ => Ok(true),
    }
}

/// Whether an order that has since been cancelled or rejected ever reached the ERP.
fn was_exported(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<bool, DbError> {
    // Only an ERP that has the order can have given it a number.
    if order.erp_reference.is_some() {
        return Ok(true);
    }

    let delivered = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq_any(Kind::exports()))
        .filter(outbox::state.eq(State::Delivered))
        .select(outbox::message_id);
    let found = on_db!(db, |conn| delivered.first::<MessageId>(conn).optional())?;

    Ok(found.is_some())
}

/// Whether an export of the order is waiting, in flight, or a dead letter.
pub(crate) fn has_open_export(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<bool, DbError> {
    Ok(open_export(db, tenant_id, order_id)?.is_some())
}

/// The state of the order's export, if that is waiting, in flight, or a dead letter.
pub(crate) fn open_export(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<State>, DbError> {
    let open = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::kind.eq_any(Kind::exports()))
        .filter(outbox::state.eq_any(State::open()))
        .select(outbox::state);

    Ok(on_db!(db, |conn| open.first::<State>(conn).optional())?)
}

/// Enqueues an email to the order's customer, behind any earlier ones. Returns the message ID.
pub(crate) fn enqueue_mail(
    db: &mut Db,
    cause: Cause<'_>,
    order: &OrderRow,
    mail: Json,
) -> Result<MessageId, DbError> {
    let subject = Subject::next_of(order);
    let content = [("mail", mail)];

    append(db, cause, Kind::Mail, Destination::Mail, subject, &content)
}

/// Enqueues a notification to the shop that sold the order.
pub(crate) fn enqueue_shop_notification(
    db: &mut Db,
    cause: Cause<'_>,
    shop: Destination,
    order: &OrderRow,
    message: &ShopMessage,
) -> Result<(), DbError> {
    let kind = match message {
        ShopMessage::Shipped { .. } | ShopMessage::TrackingChanged { .. } => Kind::Shipped,
        ShopMessage::Fulfilled => Kind::Fulfilled,
        ShopMessage::Paid => Kind::PaidAtErp,
        ShopMessage::Cancelled { .. } => Kind::CancelledAtErp,
        ShopMessage::Rejected { .. } => Kind::RejectedByErp,
    };

    let content = message.fields(order.external_order_id.as_deref());
    append(db, cause, kind, shop, Subject::next_of(order), &content)?;
    Ok(())
}

/// Enqueues the state of an `operation` for the shop that sold its order.
pub(crate) fn enqueue_result(
    db: &mut Db,
    cause: Cause<'_>,
    shop: Destination,
    order: &OrderRow,
    idempotency_key: &str,
    operation: Json,
) -> Result<(), DbError> {
    let external_order_id = order.external_order_id.as_deref();
    let content = [
        (
            "externalOrderId",
            external_order_id.map_or(Json::Null, Json::from),
        ),
        ("idempotencyKey", idempotency_key.into()),
        ("operation", operation),
    ];

    append(
        db,
        cause,
        Kind::OperationUpdated,
        shop,
        Subject::next_of(order),
        &content,
    )?;
    Ok(())
}
