//! Updates the order and the operation when a message changes state, after an attempt or an
//! operator's decision. An export makes its order `confirmed` or `rejected`. A cancellation makes
//! it `cancelled`, or `confirmed` again. Mails and shop notifications change no order.

use diesel::dsl::case_when;
use diesel::prelude::*;
use diesel::sql_types::{Nullable, Text};

use super::message::{Kind, State};
use super::{enqueue, ordering};
use crate::connection::Destination;
use crate::connectors::MessageType;
use crate::db::schema::orders;
use crate::db::{self, Db, DbError};
use crate::idempotency::Retention;
use crate::idempotency::operation::{self, Status};
use crate::problem::Code;
use crate::store::order::{self, Change, FIRST_VERSION, OrderRow, names};
use crate::{message, on_db};

/// A message with a new state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transition<'a> {
    pub(super) tenant_id: &'a str,
    /// The order that the message is about. Its row is locked.
    pub(super) order: &'a OrderRow,
    /// The operation that the message belongs to.
    pub(super) operation_id: &'a str,
    pub(super) message_id: &'a str,
    /// What the message announces.
    pub(super) kind: Kind,
    pub(super) destination: Destination,
    /// Its new state.
    pub(super) state: State,
    /// The ERP's number for the order, if it returned one.
    pub(super) erp_reference: Option<&'a str>,
}

/// Applies the new states of messages that the caller's transaction has already written. They share
/// one tenant and destination, and each is about a different order.
pub(super) fn apply(
    db: &mut Db,
    transitions: &[Transition<'_>],
    retention: Retention,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let Some(Transition { tenant_id, destination, .. }) = transitions.first() else { return Ok(()) };
    let mut succeeded = Vec::new();
    for transition in transitions {
        let mut context = Context { db: &mut *db, tenant_id, order: transition.order, retention, now };
        let operation_id = transition.operation_id.to_owned();
        let (status, error) = of_operation(transition.kind, transition.state);
        // Nearly all messages succeed; one statement below completes all their operations.
        if transition.state == State::Delivered {
            succeeded.push(operation_id);
        } else {
            context.update(&[operation_id], status, error)?;
        }
        match transition.kind {
            Kind::Mail => message::set_status(context.db, (tenant_id, transition.message_id), of_mail(status), now)?,
            Kind::Erp(message_type) => context.update_order(message_type, transition.state, transition.operation_id)?,
            Kind::Shipped | Kind::CancelledAtErp => {}
        }
    }
    operation::update(db, (tenant_id, &succeeded), (Status::Succeeded, None), retention, now)?;
    confirm_orders(db, tenant_id, transitions, now)?;
    // Each later message increments the order's version, so a first version has no followers.
    let may_be_followed =
        |transition: &&Transition<'_>| transition.order.version > FIRST_VERSION || !transition.kind.is_export();
    let followed = transitions.iter().filter(may_be_followed);
    let order_ids: Vec<&str> = followed.map(|transition| transition.order.order_id.as_str()).collect();
    for destination in destination.sharing() {
        // A delivered order or payment also unblocks its refunds.
        ordering::make_next_due(db, (tenant_id, destination), &order_ids, now)?;
    }
    Ok(())
}

/// Confirms the delivered orders and stores their ERP numbers. It uses one statement, because a
/// backlog consists mostly of these.
fn confirm_orders(
    db: &mut Db,
    tenant_id: &str,
    transitions: &[Transition<'_>],
    now: db::Timestamp,
) -> Result<(), DbError> {
    type Name<'a, DB> = Box<dyn BoxableExpression<orders::table, DB, SqlType = Nullable<Text>> + 'a>;
    let delivered: Vec<(&str, Option<&str>)> = transitions
        .iter()
        .filter(|transition| transition.state == State::Delivered && transition.kind.is_export())
        .filter(|delivered| delivered.order.status == order::Status::Accepted || delivered.erp_reference.is_some())
        .map(|delivered| (delivered.order.order_id.as_str(), delivered.erp_reference))
        .collect();
    if delivered.is_empty() {
        return Ok(());
    }
    let named = || delivered.iter().filter_map(|&(order_id, name)| Some((order_id, name?)));
    // An order that is already being cancelled keeps that status.
    let confirmed = order::Status::Confirmed.into_sql::<Text>();
    let status = case_when(orders::status.eq(order::Status::Accepted), confirmed).otherwise(orders::status);
    on_db!(&mut *db, conn => {
        let mut erp_reference: Name<'_, _> = Box::new(orders::erp_reference);
        for (order_id, name) in named() {
            let name = name.into_sql::<Nullable<Text>>();
            erp_reference = Box::new(case_when(orders::order_id.eq(order_id), name).otherwise(erp_reference));
        }
        diesel::update(orders::table)
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(delivered.iter().map(|(order_id, _)| *order_id)))
            .set((
                orders::status.eq(status),
                orders::erp_reference.eq(erp_reference),
                orders::version.eq(orders::version + 1),
                orders::updated_at.eq(now),
            ))
            .execute(conn)
    })?;
    names::add(db, tenant_id, named().map(|(order_id, name)| (order_id, name.to_owned())))
}

/// The status and the error code of an operation whose message is in this state.
fn of_operation(kind: Kind, state: State) -> (Status, Option<Code>) {
    match state {
        State::Waiting | State::Leased => (Status::Processing, None),
        State::DeadLetter => (Status::Unresolved, None),
        // Without an ERP, the command is complete.
        State::Delivered | State::Withdrawn => (Status::Succeeded, None),
        State::Abandoned => (Status::Failed, Some(Code::Abandoned)),
        State::Rejected => (
            Status::Failed,
            Some(match kind {
                Kind::Mail => Code::RefusedByMailServer,
                // A rejection of these makes a dead letter, so only an operator fails them.
                Kind::Shipped
                | Kind::CancelledAtErp
                | Kind::Erp(MessageType::PaymentReceived | MessageType::RefundCreated) => Code::Abandoned,
                // An ERP rejects a cancellation when it is too late.
                Kind::Erp(MessageType::OrderCancelled) => Code::OrderNotCancellable,
                Kind::Erp(MessageType::OrderCreated | MessageType::OrderReplaced) => Code::RefusedByErp,
            }),
        ),
    }
}

/// The status of a mail whose operation has this status.
fn of_mail(status: Status) -> message::Status {
    match status {
        Status::Processing => message::Status::Processing,
        Status::Unresolved => message::Status::Unresolved,
        Status::Succeeded => message::Status::Sent,
        Status::Failed => message::Status::Failed,
    }
}

/// A locked order, and what is needed to update it.
struct Context<'a> {
    db: &'a mut Db,
    tenant_id: &'a str,
    order: &'a OrderRow,
    retention: Retention,
    now: db::Timestamp,
}

impl Context<'_> {
    /// Updates the order's status. A delivered export is left to [`confirm_orders`].
    fn update_order(&mut self, message_type: MessageType, state: State, operation_id: &str) -> Result<(), DbError> {
        if (message_type, state) == (MessageType::OrderCancelled, State::Rejected) {
            crate::shop::issues::on_cancel_rejected(self.db, self.tenant_id, self.order, operation_id)?;
        }
        match (message_type, state) {
            (_, State::Waiting | State::Leased | State::DeadLetter)
            | (MessageType::PaymentReceived | MessageType::RefundCreated, _)
            | (MessageType::OrderCreated | MessageType::OrderReplaced, State::Delivered | State::Withdrawn) => Ok(()),
            (MessageType::OrderCreated | MessageType::OrderReplaced, State::Rejected) => self.reject_order(None),
            (MessageType::OrderCreated | MessageType::OrderReplaced, State::Abandoned) => {
                self.reject_order(Some(self.now))
            }
            (MessageType::OrderCancelled, State::Delivered | State::Withdrawn) => {
                self.set_order(order::Status::Cancelled)
            }
            (MessageType::OrderCancelled, State::Rejected | State::Abandoned) => {
                self.set_order(order::Status::Confirmed)
            }
        }
    }

    fn update(&mut self, operation_ids: &[String], status: Status, error: Option<Code>) -> Result<(), DbError> {
        operation::update(self.db, (self.tenant_id, operation_ids), (status, error), self.retention, self.now)
    }

    fn set_order(&mut self, status: order::Status) -> Result<(), DbError> {
        if status == self.order.status {
            return Ok(());
        }
        let change = Change { status: Some(status), ..Change::default() };
        order::change(self.db, self.tenant_id, self.order, &change, self.now)
    }

    /// Handles an order that the ERP will not get. A pending cancellation succeeds, and the other
    /// messages are withdrawn. Otherwise waiting payments become dead letters until the next
    /// export. Stock stays reserved, because the shop may send a corrected order. Without
    /// `given_up_at`, the order needs an operator.
    fn reject_order(&mut self, given_up_at: Option<db::Timestamp>) -> Result<(), DbError> {
        if self.order.status == order::Status::Cancelling {
            let rest = enqueue::withdraw_rest(self.db, self.tenant_id, &self.order.order_id)?;
            let is_cancel = |(_, kind): &(String, String)| kind == MessageType::OrderCancelled.as_str();
            let (cancels, others): (Vec<_>, Vec<_>) = rest.into_iter().partition(is_cancel);
            self.update(&operation_ids(cancels), Status::Succeeded, None)?;
            self.update(&operation_ids(others), Status::Failed, Some(Code::OrderWithdrawn))?;
            return self.set_order(order::Status::Cancelled);
        }
        let order = (self.tenant_id, self.order.order_id.as_str());
        if given_up_at.is_some() {
            enqueue::withdraw_refunds(self.db, order, self.retention, self.now)?;
        }
        let held_back = enqueue::move_all(self.db, order, State::Waiting, State::DeadLetter)?;
        self.update(&held_back, Status::Unresolved, None)?;
        let change =
            Change { status: Some(order::Status::Rejected), given_up_at: Some(given_up_at), ..Change::default() };
        order::change(self.db, self.tenant_id, self.order, &change, self.now)
    }
}

fn operation_ids(operations: Vec<(String, String)>) -> Vec<String> {
    operations.into_iter().map(|(operation_id, _)| operation_id).collect()
}
