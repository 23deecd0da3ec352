//! The life of one order in order of time: commands, payments, refunds, shipments, mails, the attempts to deliver each, and what people decided. For
//! everybody who has to explain an order; the API and the desk show the same.
//!
//! What belongs to an operation is told as long as its key is remembered. Payments, refunds and shipments stay as long as their order.

use std::collections::HashSet;

use diesel::dsl::exists;
use diesel::prelude::*;

use crate::connection::outcome::Outcome;
use crate::db::schema::{messages, operations, orders, outbox, payments};
use crate::db::{self, Db, DbError};
use crate::idempotency::operation::{Status, remembered};
use crate::message::{self, Message};
use crate::on_db;
use crate::order::rows;
use crate::outbox::audit_log::{self, Decision};
use crate::outbox::{Kind, attempt};
use crate::payment::{Payment, PaymentRow};
use crate::refund::{self, Refund};
use crate::shipment::{self, Shipment};

/// Something that happened to an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// When it happened; of an attempt, when it began.
    pub at: db::Timestamp,
    /// The operation that it belongs to; of a decision, the one that was decided about.
    pub operation_id: String,
    /// What happened.
    pub what: What,
}

/// What happened to an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// A client wanted something of the order. A payment, a refund, a shipment, a mail and a decision are told as such, and not here,
    /// unless they were refused.
    Command {
        /// Its name, such as `orders.create`.
        name: String,
        /// Who sent it.
        client_id: String,
        /// How far it has come by now.
        status: Status,
        /// The code of the refusal, where it has failed.
        error: Option<String>,
    },
    /// A payment was written down.
    Payment {
        /// Its id.
        payment_id: String,
        /// Who told of it.
        client_id: String,
        /// What was paid.
        payment: Payment,
    },
    /// Money went back to the customer.
    Refund {
        /// Its id.
        refund_id: String,
        /// Who told of it.
        client_id: String,
        /// What was refunded.
        refund: Refund,
    },
    /// Goods left the warehouse.
    Shipment {
        /// Its id.
        shipment_id: String,
        /// Who told of it.
        client_id: String,
        /// What left, and how it can be followed by now.
        shipment: Shipment,
    },
    /// A mail to the customer was asked for.
    Mail {
        /// Its id.
        message_id: String,
        /// Who asked for it.
        client_id: String,
        /// Which text.
        template: String,
        /// How far it has come by now.
        status: message::Status,
    },
    /// The ERP or the mail server was told something.
    Attempt {
        /// What, and whom.
        kind: Kind,
        /// Counts from 1 for each message.
        number: i32,
        /// When it ended; `None` while it is under way.
        ended_at: Option<db::Timestamp>,
        /// How it ended; `None` while it is under way.
        outcome: Option<Outcome>,
        /// A short sentence for people, in the other side's own words where it said something.
        detail: Option<String>,
    },
    /// A person decided about a delivery, or had it decided by the command line.
    Decision(Decision),
}

/// What happened to an order, the oldest first; `None` when there is no such order.
pub fn of_order(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Option<Vec<Event>>, DbError> {
    db.snapshot(|db| {
        let is_there: bool = on_db!(&mut *db, conn => diesel::select(exists(orders::table.find((tenant_id, order_id))))
            .get_result(conn))?;
        if !is_there {
            return Ok(None);
        }
        let order = (tenant_id, order_id);
        let commands = commands(db, order)?;
        let operation_ids: Vec<String> = commands.iter().map(|event| event.operation_id.clone()).collect();
        let decisions = audit_log::about(db, tenant_id, &operation_ids)?;
        let mut told: HashSet<String> = decisions.iter().map(|(_, decision)| decision.decision_id.clone()).collect();
        let mut events = payments(db, order)?;
        events.extend(refunds(db, order)?);
        events.extend(shipments(db, order)?);
        events.extend(mails(db, tenant_id, &operation_ids)?);
        told.extend(events.iter().map(|event| event.operation_id.clone()));
        events.extend(commands.into_iter().filter(|command| !told.contains(&command.operation_id)));
        events.extend(decisions.into_iter().map(|(operation_id, decision)| Event {
            at: decision.at,
            operation_id,
            what: What::Decision(decision),
        }));
        events.extend(attempts(db, tenant_id, &operation_ids)?);
        // What happened at one moment stays as it is here: the cause first.
        events.sort_by_key(|event| event.at);
        Ok(Some(events))
    })
}

/// The most commands and the most payments that are told, the newest: a client may send any number of them.
const MOST: i64 = 500;

fn commands(db: &mut Db, (tenant_id, order_id): (&str, &str)) -> Result<Vec<Event>, DbError> {
    let rows: Vec<(db::Timestamp, String, String, String, Status, Option<String>)> = on_db!(db, conn => operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::order_id.eq(order_id))
        .filter(remembered())
        .order((operations::created_at.desc(), operations::operation_id.desc()))
        .limit(MOST)
        .select((
            operations::created_at,
            operations::operation_id,
            operations::command,
            operations::client_id,
            operations::status,
            operations::error,
        ))
        .load(conn))?;
    let event = |(at, operation_id, name, client_id, status, error)| Event {
        at,
        operation_id,
        what: What::Command { name, client_id, status, error },
    };
    Ok(rows.into_iter().rev().map(event).collect())
}

fn payments(db: &mut Db, (tenant_id, order_id): (&str, &str)) -> Result<Vec<Event>, DbError> {
    let rows: Vec<PaymentRow> = on_db!(db, conn => payments::table
        .filter(payments::tenant_id.eq(tenant_id))
        .filter(payments::order_id.eq(order_id))
        .order(payments::payment_id.desc())
        .limit(MOST)
        .select(PaymentRow::as_select())
        .load(conn))?;
    let event = |row: PaymentRow| {
        let payment = rows::read(&row.document)?;
        let what = What::Payment { payment_id: row.payment_id, client_id: row.client_id, payment };
        Ok(Event { at: row.created_at, operation_id: row.operation_id, what })
    };
    rows.into_iter().rev().map(event).collect()
}

fn refunds(db: &mut Db, (tenant_id, order_id): (&str, &str)) -> Result<Vec<Event>, DbError> {
    let rows = refund::of_order(db, tenant_id, order_id)?.into_iter();
    rows.map(|row| {
        let refund = rows::read(&row.document)?;
        let what = What::Refund { refund_id: row.refund_id, client_id: row.client_id, refund };
        Ok(Event { at: row.created_at, operation_id: row.operation_id, what })
    })
    .collect()
}

fn shipments(db: &mut Db, (tenant_id, order_id): (&str, &str)) -> Result<Vec<Event>, DbError> {
    let rows = shipment::of_orders(db, tenant_id, &[order_id])?.into_iter();
    rows.map(|row| {
        let shipment = rows::read(&row.document)?;
        let what = What::Shipment { shipment_id: row.shipment_id, client_id: row.client_id, shipment };
        Ok(Event { at: row.created_at, operation_id: row.operation_id, what })
    })
    .collect()
}

/// The mails that these operations go on with. A mail has the id of its message on the way out.
fn mails(db: &mut Db, tenant_id: &str, operation_ids: &[String]) -> Result<Vec<Event>, DbError> {
    let rows: Vec<Message> = on_db!(db, conn => messages::table
        .inner_join(outbox::table.on(outbox::tenant_id
            .eq(messages::tenant_id)
            .and(outbox::message_id.eq(messages::message_id))))
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .order(messages::message_id)
        .select(Message::as_select())
        .load(conn))?;
    let event = |row: Message| Event {
        at: row.created_at,
        operation_id: row.operation_id,
        what: What::Mail {
            message_id: row.message_id,
            client_id: row.client_id,
            template: row.template,
            status: row.status,
        },
    };
    Ok(rows.into_iter().map(event).collect())
}

fn attempts(db: &mut Db, tenant_id: &str, operation_ids: &[String]) -> Result<Vec<Event>, DbError> {
    let sent: Vec<(String, String, Kind)> = on_db!(&mut *db, conn => outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(outbox::kind.eq_any(Kind::known()))
        .select((outbox::message_id, outbox::operation_id, outbox::kind))
        .load(conn))?;
    let message_ids: Vec<String> = sent.iter().map(|(message_id, ..)| message_id.clone()).collect();
    let attempts = attempt::of_messages(db, tenant_id, &message_ids)?;
    let event = |attempt: attempt::Attempt| {
        let (_, operation_id, kind) = sent.iter().find(|(message_id, ..)| *message_id == attempt.message_id)?;
        let attempt::Attempt { number, ended_at, outcome, detail, .. } = attempt;
        let what = What::Attempt { kind: *kind, number, ended_at, outcome, detail };
        Some(Event { at: attempt.started_at, operation_id: operation_id.clone(), what })
    };
    Ok(attempts.into_iter().filter_map(event).collect())
}
