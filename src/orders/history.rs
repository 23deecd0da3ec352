//! The history of an order, as the API and the desk show it: commands, payments, refunds,
//! shipments, emails, delivery attempts and operator decisions.
//!
//! Payments, reversals, refunds and shipments are kept as long as their order. The other events
//! belong to an operation, and disappear when its key retention ends.

use std::collections::HashSet;

use diesel::prelude::*;
use ledger::ReversalEntry;
use model::refund::ReturnedVia;

use super::rows::correction::{self, CorrectionKind, RepeatAnswer, ReturnAnswer};
use super::rows::manual_booking::{self, ManualBooking};
use super::rows::order::{self, OrderRow};
use super::rows::payment::{Payment, PaymentRow};
use super::rows::refund::{self, Refund};
use super::rows::shipment::{self, Shipment};
use crate::access::audit_log::{self, Decision};
use crate::connections::connection::outcome::Outcome;
use crate::db::schema::{messages, operations, outbox, payments};
use crate::db::{self, Db, DbError};
use crate::id::{ClientId, MessageId, OperationId, OrderId, TenantId};
use crate::idempotency::operation::{Status, retained};
use crate::mail::{self, Message};
use crate::on_db;
use crate::outbox::{Kind, attempt};

/// An event in an order's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryEvent {
    /// When it happened. For an attempt, when it started.
    pub at: db::Timestamp,
    /// The related operation. For a decision, the operation that was resolved or retried.
    pub operation_id: OperationId,
    /// The type and details of the event.
    pub data: EventData,
}

/// The type and details of a [`HistoryEvent`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventData {
    /// A command that concerned the order. One that recorded a payment, refund, shipment, email or
    /// decision appears as that event instead, unless it was rejected.
    Command {
        /// The command name, such as `orders.create`.
        name: String,
        /// The client that sent it.
        client_id: ClientId,
        /// The current status of its operation.
        status: Status,
        /// The error code, if it failed.
        error: Option<String>,
    },
    /// A payment was recorded.
    Payment {
        /// Our id, as in `/v1/payments/{id}`.
        payment_id: String,
        /// The client that reported it.
        client_id: ClientId,
        /// The payment as the client reported it.
        payment: Payment,
    },
    /// A payment was reversed.
    Reversal {
        /// The client that reported it.
        client_id: ClientId,
        /// The reversal, and the id of its payment.
        entry: ReversalEntry,
        /// The order's currency.
        currency: String,
        /// Whether the payment was withdrawn, because its money never came.
        is_withdrawal: bool,
    },
    /// A refund was recorded.
    Refund {
        /// Our id, as in `/v1/refunds/{id}`.
        refund_id: String,
        /// The client that reported it.
        client_id: ClientId,
        /// The refund as the client reported it.
        refund: Refund,
    },
    /// An operator has booked a payment or a refund in the ERP by hand.
    ManualBooking {
        /// The operator, unless that was before version 1.2.
        client_id: Option<ClientId>,
        /// What was booked.
        booking: ManualBooking,
    },
    /// Somebody has answered a question about a refund's money, or has corrected an answer.
    RefundAnswer {
        /// The client or the operator.
        client_id: ClientId,
        /// Our id of the refund. One that was booked by hand has none.
        refund_id: Option<String>,
        /// What was said.
        answer: RefundAnswer,
    },
    /// A shipment was recorded.
    Shipment {
        /// Our id, as in `/v1/shipments/{id}`.
        shipment_id: String,
        /// The client that reported it.
        client_id: ClientId,
        /// The shipment, with its current tracking data.
        shipment: Shipment,
    },
    /// An email to the customer was queued.
    Mail {
        /// The id of the message in the outbox.
        message_id: MessageId,
        /// The client that requested it.
        client_id: ClientId,
        /// The template name.
        template: String,
        /// The current delivery status.
        status: mail::Status,
    },
    /// An attempt to deliver an outbox message.
    Attempt {
        /// The message type, which implies the destination.
        kind: Kind,
        /// The attempt number, starting at 1 for each message.
        number: i32,
        /// When it ended; `None` while it is in progress.
        ended_at: Option<db::Timestamp>,
        /// The outcome; `None` while it is in progress.
        outcome: Option<Outcome>,
        /// A human-readable result, quoting the receiver if it gave a reason.
        detail: Option<String>,
    },
    /// An operator's decision about a message, made through the API, the desk or the CLI.
    Decision(Decision),
}

/// What somebody has said about a refund's money.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefundAnswer {
    /// How it went back.
    Returned(ReturnedVia),
    /// It's the money of a reversal or of an earlier refund.
    SameMoney,
    /// The customer has received it as well as that money.
    SeparateMoney,
}

impl RefundAnswer {
    /// Its name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            RefundAnswer::Returned(via) => via.as_str(),
            RefundAnswer::SameMoney => "same_money",
            RefundAnswer::SeparateMoney => "separate_money",
        }
    }
}

/// The events of an order, oldest first, or `None` if the order does not exist.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<Vec<HistoryEvent>>, DbError> {
    db.snapshot(|db| {
        let Some(order) = order::find(db, tenant_id, order_id)? else {
            return Ok(None);
        };

        let commands = commands(db, tenant_id, order_id)?;
        let operation_ids: Vec<OperationId> = commands
            .iter()
            .map(|command| command.operation_id.clone())
            .collect();
        let targets: Vec<String> = operation_ids.iter().map(ToString::to_string).collect();
        let decisions = audit_log::about(db, tenant_id, &targets)?;

        let mut events = payments(db, tenant_id, order_id)?;
        events.extend(reversals(db, tenant_id, &order)?);
        events.extend(refunds(db, tenant_id, order_id)?);
        events.extend(shipments(db, tenant_id, order_id)?);
        events.extend(mails(db, tenant_id, &operation_ids)?);

        // A command that has recorded one of those events, or a decision, is shown only as what it
        // has recorded. The id of a decision is the id of the operation that made it.
        let mut already_shown = HashSet::new();
        for event in &events {
            already_shown.insert(event.operation_id.clone());
        }
        for (_, decision) in &decisions {
            already_shown.insert(OperationId::from(&decision.decision_id));
        }

        // These accompany their commands, such as the closing of an issue.
        events.extend(manual_money(db, tenant_id, &order)?);

        for command in commands {
            if !already_shown.contains(&command.operation_id) {
                events.push(command);
            }
        }

        for (target, decision) in decisions {
            events.push(HistoryEvent {
                at: decision.at,
                operation_id: target.into(),
                data: EventData::Decision(decision),
            });
        }
        events.extend(attempts(db, tenant_id, &operation_ids)?);

        // The sort is stable, so a cause stays ahead of an effect with the same timestamp.
        events.sort_by_key(|event| event.at);
        Ok(Some(events))
    })
}

/// Only this many of the newest commands and payments are listed, because a client can send any
/// number.
const MAX_EVENTS: i64 = 500;

/// The order's newest commands whose key retention has not ended, oldest first.
fn commands(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<HistoryEvent>, DbError> {
    let newest_first: Vec<(
        db::Timestamp,
        OperationId,
        String,
        ClientId,
        Status,
        Option<String>,
    )> = on_db!(db, |conn| operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::order_id.eq(order_id))
        .filter(retained())
        .order((
            operations::created_at.desc(),
            operations::operation_id.desc()
        ))
        .limit(MAX_EVENTS)
        .select((
            operations::created_at,
            operations::operation_id,
            operations::command,
            operations::client_id,
            operations::status,
            operations::error,
        ))
        .load(conn))?;

    let mut events = Vec::new();
    for (at, operation_id, name, client_id, status, error) in newest_first.into_iter().rev() {
        events.push(HistoryEvent {
            at,
            operation_id,
            data: EventData::Command {
                name,
                client_id,
                status,
                error,
            },
        });
    }
    Ok(events)
}

/// The order's newest payments, oldest first.
fn payments(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<HistoryEvent>, DbError> {
    let newest_first: Vec<PaymentRow> = on_db!(db, |conn| payments::table
        .filter(payments::tenant_id.eq(tenant_id))
        .filter(payments::order_id.eq(order_id))
        .filter(payments::booked_by_hand.eq(false))
        .order(payments::payment_id.desc())
        .limit(MAX_EVENTS)
        .select(PaymentRow::as_select())
        .load(conn))?;

    let mut events = Vec::new();
    for row in newest_first.into_iter().rev() {
        events.push(HistoryEvent {
            at: row.created_at,
            operation_id: row.operation_id,
            data: EventData::Payment {
                payment_id: row.payment_id,
                client_id: row.client_id,
                payment: order::read(&row.document)?,
            },
        });
    }
    Ok(events)
}

/// All refunds of the order.
fn refunds(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<HistoryEvent>, DbError> {
    let mut events = Vec::new();
    for row in refund::of_order(db, tenant_id, order_id)? {
        events.push(HistoryEvent {
            at: row.created_at,
            operation_id: row.operation_id,
            data: EventData::Refund {
                refund_id: row.refund_id,
                client_id: row.client_id,
                refund: order::read(&row.document)?,
            },
        });
    }
    Ok(events)
}

/// All reversals of the order's payments.
fn reversals(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Vec<HistoryEvent>, DbError> {
    let mut events = Vec::new();
    for stored in correction::of_order(db, tenant_id, order)? {
        let Some(entry) = stored.reversal()? else {
            continue;
        };
        events.push(HistoryEvent {
            at: stored.created_at,
            operation_id: stored.operation_id,
            data: EventData::Reversal {
                client_id: stored.client_id,
                entry,
                currency: order.currency.clone(),
                is_withdrawal: stored.kind == CorrectionKind::Withdrawal,
            },
        });
    }
    Ok(events)
}

/// All that operators have booked by hand, and all answers about the order's refunds.
fn manual_money(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Vec<HistoryEvent>, DbError> {
    let by_hand = manual_booking::of_order(db, tenant_id, order)?;
    let mut events = Vec::new();

    for row in &by_hand {
        // An upgrade doesn't know the operation, so the order's own stands in for it.
        let is_known = !row.operation_id.is_empty();
        let operation_id = if is_known {
            &row.operation_id
        } else {
            &order.operation_id
        };
        events.push(HistoryEvent {
            at: row.created_at,
            operation_id: operation_id.clone(),
            data: EventData::ManualBooking {
                client_id: is_known.then(|| row.client_id.clone()),
                booking: row.booking.clone(),
            },
        });
    }

    for row in correction::of_order(db, tenant_id, order)? {
        let is_by_hand = by_hand
            .iter()
            .any(|one| row.target.as_ref() == Some(&one.booking.subject));
        let answer = match row.kind {
            CorrectionKind::Reversal | CorrectionKind::Withdrawal => continue,
            CorrectionKind::Return => {
                match order::read::<ReturnAnswer>(&row.document)?.returned_via {
                    ReturnedVia::NotAtAll if is_by_hand => RefundAnswer::SameMoney,
                    ReturnedVia::Unknown => RefundAnswer::SeparateMoney,
                    via => RefundAnswer::Returned(via),
                }
            }
            CorrectionKind::Repeat => {
                match order::read::<RepeatAnswer>(&row.document)?.is_same_money {
                    Some(true) => RefundAnswer::SameMoney,
                    Some(false) => RefundAnswer::SeparateMoney,
                    None => continue,
                }
            }
        };
        events.push(HistoryEvent {
            at: row.created_at,
            operation_id: row.operation_id,
            data: EventData::RefundAnswer {
                client_id: row.client_id,
                refund_id: if is_by_hand { None } else { row.target },
                answer,
            },
        });
    }
    Ok(events)
}

/// All shipments of the order.
fn shipments(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<HistoryEvent>, DbError> {
    let mut events = Vec::new();
    for row in shipment::of_orders(db, tenant_id, &[order_id])? {
        events.push(HistoryEvent {
            at: row.created_at,
            operation_id: row.operation_id,
            data: EventData::Shipment {
                shipment_id: row.shipment_id,
                client_id: row.client_id,
                shipment: order::read(&row.document)?,
            },
        });
    }
    Ok(events)
}

/// The emails that these operations queued. An email shares its id with its outbox message.
fn mails(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[OperationId],
) -> Result<Vec<HistoryEvent>, DbError> {
    let rows: Vec<Message> = on_db!(db, |conn| messages::table
        .inner_join(
            outbox::table.on(outbox::tenant_id
                .eq(messages::tenant_id)
                .and(outbox::message_id.eq(messages::message_id)))
        )
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .order(messages::message_id)
        .select(Message::as_select())
        .load(conn))?;

    let mut events = Vec::new();
    for row in rows {
        events.push(HistoryEvent {
            at: row.created_at,
            operation_id: row.operation_id,
            data: EventData::Mail {
                message_id: row.message_id,
                client_id: row.client_id,
                template: row.template,
                status: row.status,
            },
        });
    }
    Ok(events)
}

/// The attempts to deliver the messages of these operations. A message of a kind that only a newer
/// version knows is left out.
fn attempts(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[OperationId],
) -> Result<Vec<HistoryEvent>, DbError> {
    let queued: Vec<(MessageId, OperationId, Kind)> = on_db!(&mut *db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(outbox::kind.eq_any(Kind::known()))
        .select((outbox::message_id, outbox::operation_id, outbox::kind))
        .load(conn))?;
    let message_ids: Vec<MessageId> = queued
        .iter()
        .map(|(message_id, ..)| message_id.clone())
        .collect();

    let mut events = Vec::new();
    for attempt in attempt::of_messages(db, tenant_id, &message_ids)? {
        // An attempt takes its operation and its kind from its message.
        let message = queued
            .iter()
            .find(|(message_id, ..)| *message_id == attempt.message_id);
        let Some((_, operation_id, kind)) = message else {
            continue;
        };

        events.push(HistoryEvent {
            at: attempt.started_at,
            operation_id: operation_id.clone(),
            data: EventData::Attempt {
                kind: *kind,
                number: attempt.number,
                ended_at: attempt.ended_at,
                outcome: attempt.outcome,
                detail: attempt.detail,
            },
        });
    }
    Ok(events)
}
