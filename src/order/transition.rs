//! Updates the order and the operation when a message changes state, after an attempt or an
//! operator's decision. An export makes its order `confirmed` or `rejected`. A cancellation makes
//! it `cancelled`, or `confirmed` again, and an abandoned reopening `cancelled` again. Mails and
//! shop notifications change no order.

use diesel::dsl::case_when;
use diesel::prelude::*;
use diesel::sql_types::{Nullable, Text};

use super::lifecycle;
use crate::connectors::{Failure, MessageType};
use crate::db::schema::orders;
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::idempotency::Retention;
use crate::idempotency::operation::{self, Status};
use crate::outbox::{self, Kind, State, ordering};
use crate::problem::Code;
use crate::store::connection::Destination;
use crate::store::mail;
use crate::store::order::{self, CancelledBy, Change, FIRST_VERSION, OrderRow, names};
use crate::{issues, on_db};

/// A message with a new state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transition<'a> {
    pub(crate) tenant_id: &'a TenantId,
    /// The order that the message is about. Its row is locked.
    pub(crate) order: &'a OrderRow,
    /// The operation that the message belongs to.
    pub(crate) operation_id: &'a str,
    pub(crate) message_id: &'a str,
    /// What the message announces.
    pub(crate) kind: Kind,
    pub(crate) destination: Destination,
    /// Its new state.
    pub(crate) state: State,
    /// The ERP's number for the order, if it returned one.
    pub(crate) erp_reference: Option<&'a str>,
    /// The W3C trace id that a follow-up message continues.
    pub(crate) trace_id: &'a str,
    /// Why the attempt failed.
    pub(crate) failure: Option<&'a Failure>,
}

/// Applies the new states of messages that the caller's transaction has already written. They share
/// one tenant and destination, and each is about a different order.
pub(crate) fn apply(
    db: &mut Db,
    transitions: &[Transition<'_>],
    retention: Retention,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let Some(Transition { tenant_id, destination, .. }) = transitions.first() else { return Ok(()) };
    let mut succeeded = Vec::new();
    for transition in transitions {
        let Transition { order, trace_id, .. } = *transition;
        let mut context = Context { db: &mut *db, tenant_id, order, trace_id, retention, now };
        let operation_id = transition.operation_id.to_owned();
        let (status, error) = of_operation(transition.kind, transition.state);
        let continues = match transition.kind {
            Kind::Mail => {
                mail::set_status(context.db, tenant_id, transition.message_id, of_mail(status), now)?;
                false
            }
            Kind::Erp(message_type) => context.update_order(message_type, transition)?,
            Kind::Shipped | Kind::Fulfilled | Kind::CancelledAtErp => false,
        };
        if continues {
            context.update(&[operation_id], Status::Processing, None)?;
        } else if transition.state == State::Delivered {
            // Nearly all messages succeed; one statement below completes all their operations.
            succeeded.push(operation_id);
        } else {
            context.update(&[operation_id], status, error)?;
        }
    }
    operation::update(db, tenant_id, &succeeded, Status::Succeeded, None, retention, now)?;
    confirm_orders(db, tenant_id, transitions, now)?;
    // Each later message increments the order's version, so a first version has no followers.
    let may_be_followed =
        |transition: &&Transition<'_>| transition.order.version > FIRST_VERSION || !transition.kind.is_export();
    let followed = transitions.iter().filter(may_be_followed);
    let order_ids: Vec<&OrderId> = followed.map(|transition| &transition.order.order_id).collect();
    for destination in destination.sharing() {
        // A delivered order or payment also unblocks its refunds.
        ordering::make_next_due(db, tenant_id, destination, &order_ids, now)?;
    }
    Ok(())
}

/// Confirms the delivered orders and stores their ERP numbers. It uses one statement, because a
/// backlog consists mostly of these.
fn confirm_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    transitions: &[Transition<'_>],
    now: db::Timestamp,
) -> Result<(), DbError> {
    type Name<'a, DB> = Box<dyn BoxableExpression<orders::table, DB, SqlType = Nullable<Text>> + 'a>;
    let delivered: Vec<(&OrderId, Option<&str>)> = transitions
        .iter()
        .filter(|transition| transition.state == State::Delivered && transition.kind.is_export())
        .filter(|delivered| delivered.order.status == order::Status::Accepted || delivered.erp_reference.is_some())
        .map(|delivered| (&delivered.order.order_id, delivered.erp_reference))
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
                | Kind::Fulfilled
                | Kind::CancelledAtErp
                | Kind::Erp(
                    MessageType::PaymentReceived
                    | MessageType::RefundCreated
                    | MessageType::RefundWithdrawn
                    | MessageType::OrderReopened,
                ) => Code::Abandoned,
                // An ERP rejects a cancellation when it is too late.
                Kind::Erp(MessageType::OrderCancelled) => Code::OrderNotCancellable,
                Kind::Erp(MessageType::OrderCreated | MessageType::OrderReplaced | MessageType::OrderAmended) => {
                    Code::RefusedByErp
                }
            }),
        ),
    }
}

/// The status of a mail whose operation has this status.
fn of_mail(status: Status) -> mail::Status {
    match status {
        Status::Processing => mail::Status::Processing,
        Status::Unresolved => mail::Status::Unresolved,
        Status::Succeeded => mail::Status::Sent,
        Status::Failed => mail::Status::Failed,
    }
}

/// A locked order, and what is needed to update it.
struct Context<'a> {
    db: &'a mut Db,
    tenant_id: &'a TenantId,
    order: &'a OrderRow,
    trace_id: &'a str,
    retention: Retention,
    now: db::Timestamp,
}

impl Context<'_> {
    /// Updates the order's status. A delivered export is left to [`confirm_orders`]. Returns
    /// whether the operation continues with another message.
    fn update_order(&mut self, message_type: MessageType, transition: &Transition<'_>) -> Result<bool, DbError> {
        use MessageType::{OrderAmended, OrderCancelled, OrderCreated, OrderReopened, OrderReplaced};
        let Transition { state, operation_id, message_id, failure, .. } = *transition;
        match (message_type, state) {
            (OrderCreated | OrderReplaced, State::Rejected) => self.reject_order(None)?,
            (OrderCreated | OrderReplaced, State::Abandoned) => self.reject_order(Some(self.now))?,
            (OrderCancelled, State::Delivered | State::Withdrawn) => {
                return self.complete_cancellation(Some(operation_id));
            }
            (OrderCancelled, State::Rejected) => {
                issues::on_cancel_rejected(self.db, self.tenant_id, self.order, operation_id)?;
                self.set_order(order::Status::Confirmed)?;
            }
            (OrderCancelled, State::Abandoned) => self.set_order(order::Status::Confirmed)?,
            (OrderReopened, State::Abandoned) if self.order.status == order::Status::Confirmed => {
                let status = Some(order::Status::Cancelled);
                let cancelled_by = Some(Some(CancelledBy::Erp));
                self.change(&Change { status, cancelled_by, ..Change::default() })?;
                issues::of_erp::review_money(self.db, self.tenant_id, &self.order.order_id)?;
            }
            // The poll of the ERP discards what it read before the order's last change.
            (OrderReopened | OrderAmended, State::Delivered) => self.change(&Change::default())?,
            (OrderAmended, State::Rejected) => {
                let reason = failure.map(ToString::to_string).unwrap_or_default();
                lifecycle::report_rejected_change(self.db, self.tenant_id, message_id, self.order, &reason)?;
            }
            _ => {}
        }
        Ok(false)
    }

    /// Cancels the order. The operation of an operator's cancellation goes on to notify the shop,
    /// only now that the ERP can no longer decline. Returns whether it does.
    fn complete_cancellation(&mut self, operation_id: Option<&str>) -> Result<bool, DbError> {
        self.set_order(order::Status::Cancelled)?;
        let must_notify_shop = self.order.cancelled_by == Some(CancelledBy::Operator);
        let Some(operation_id) = operation_id.filter(|_| must_notify_shop) else { return Ok(false) };
        let tenant_id = self.tenant_id;
        let trace_id = self.trace_id;
        let now = self.now;
        let cause = outbox::Cause { tenant_id, operation_id, trace_id, now, has_erp: true };
        lifecycle::announce_cancellation(self.db, cause, self.order)
    }

    fn change(&mut self, change: &Change<'_>) -> Result<(), DbError> {
        order::change(self.db, self.tenant_id, self.order, change, self.now)
    }

    fn update(&mut self, operation_ids: &[String], status: Status, error: Option<Code>) -> Result<(), DbError> {
        operation::update(self.db, self.tenant_id, operation_ids, status, error, self.retention, self.now)
    }

    fn set_order(&mut self, status: order::Status) -> Result<(), DbError> {
        if status == self.order.status {
            return Ok(());
        }
        self.change(&Change { status: Some(status), ..Change::default() })
    }

    /// Handles an order that the ERP will not get. A pending cancellation succeeds, and the other
    /// messages are withdrawn. Otherwise waiting payments become dead letters until the next
    /// export. Stock stays reserved, because the shop may send a corrected order. Without
    /// `given_up_at`, the order needs an operator.
    fn reject_order(&mut self, given_up_at: Option<db::Timestamp>) -> Result<(), DbError> {
        if self.order.status == order::Status::Cancelling {
            let rest = outbox::withdraw_rest(self.db, self.tenant_id, &self.order.order_id)?;
            let is_cancel = |(_, kind): &(String, String)| kind == MessageType::OrderCancelled.as_str();
            let (cancels, others): (Vec<_>, Vec<_>) = rest.into_iter().partition(is_cancel);
            self.update(&operation_ids(others), Status::Failed, Some(Code::OrderWithdrawn))?;
            let cancels = operation_ids(cancels);
            if !self.complete_cancellation(cancels.last().map(String::as_str))? {
                self.update(&cancels, Status::Succeeded, None)?;
            }
            return Ok(());
        }
        if given_up_at.is_some() {
            outbox::withdraw_refunds(self.db, self.tenant_id, &self.order.order_id, self.retention, self.now)?;
        }
        let held_back =
            outbox::move_all(self.db, self.tenant_id, &self.order.order_id, State::Waiting, State::DeadLetter)?;
        self.update(&held_back, Status::Unresolved, None)?;
        let change =
            Change { status: Some(order::Status::Rejected), given_up_at: Some(given_up_at), ..Change::default() };
        order::change(self.db, self.tenant_id, self.order, &change, self.now)
    }
}

fn operation_ids(operations: Vec<(String, String)>) -> Vec<String> {
    operations.into_iter().map(|(operation_id, _)| operation_id).collect()
}
