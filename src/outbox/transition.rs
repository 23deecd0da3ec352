//! Updates the order and the operation after an attempt, or after a person's decision about a dead letter. A hand-over makes its order
//! `confirmed` or `rejected`; a cancel makes the order `cancelled`, or `confirmed` again. Messages to customers and shops change no
//! order.

use diesel::dsl::case_when;
use diesel::prelude::*;
use diesel::sql_types::{Nullable, Text};

use super::{Kind, State, enqueue, ordering};
use crate::connection::Destination;
use crate::db::schema::orders;
use crate::db::{self, Db, DbError};
use crate::erp::Notice;
use crate::idempotency::Retention;
use crate::idempotency::operation::{self, Status};
use crate::order::rows::{self, Change, FIRST_VERSION, OrderRow};
use crate::order::{self, names};
use crate::problem::Code;
use crate::{message, on_db};

/// A message that has a new state, and what the message is about.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transition<'a> {
    pub(super) tenant_id: &'a str,
    /// The order that the message is about. Its row is locked.
    pub(super) order: &'a OrderRow,
    /// The operation that the message belongs to.
    pub(super) operation_id: &'a str,
    pub(super) message_id: &'a str,
    /// What it was to tell.
    pub(super) kind: Kind,
    pub(super) destination: Destination,
    /// Its new state.
    pub(super) state: State,
    /// The ERP's own name of the order, where it told one.
    pub(super) erp_reference: Option<&'a str>,
}

/// Gives orders and operations the status that follows from the new states of their messages. The caller's transaction has written the
/// messages. They are of one tenant and one destination, each about another order.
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
            Kind::Erp(notice) => context.update_order(notice, transition.state, transition.operation_id)?,
            Kind::Shipped | Kind::CancelledAtErp => {}
        }
    }
    operation::update(db, (tenant_id, &succeeded), (Status::Succeeded, None), retention, now)?;
    confirm_orders(db, tenant_id, transitions, now)?;
    // Every later message has changed the version of its order.
    let may_be_followed =
        |transition: &&Transition<'_>| transition.order.version > FIRST_VERSION || !transition.kind.is_hand_over();
    let followed = transitions.iter().filter(may_be_followed);
    let order_ids: Vec<&str> = followed.map(|transition| transition.order.order_id.as_str()).collect();
    for destination in destination.sharing() {
        // An order or a payment that has just arrived lets its refunds go.
        ordering::make_next_due(db, (tenant_id, destination), &order_ids, now)?;
    }
    Ok(())
}

/// Confirms the orders that the ERP has taken, and keeps the ERP's names of them. It is one statement, because a backlog consists of these.
fn confirm_orders(
    db: &mut Db,
    tenant_id: &str,
    transitions: &[Transition<'_>],
    now: db::Timestamp,
) -> Result<(), DbError> {
    type Name<'a, DB> = Box<dyn BoxableExpression<orders::table, DB, SqlType = Nullable<Text>> + 'a>;
    let taken: Vec<(&str, Option<&str>)> = transitions
        .iter()
        .filter(|transition| transition.state == State::Delivered && transition.kind.is_hand_over())
        .filter(|taken| taken.order.status == order::Status::Accepted || taken.erp_reference.is_some())
        .map(|taken| (taken.order.order_id.as_str(), taken.erp_reference))
        .collect();
    if taken.is_empty() {
        return Ok(());
    }
    let named = || taken.iter().filter_map(|&(order_id, name)| Some((order_id, name?)));
    // A cancel may be on its way already: then it goes on.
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
            .filter(orders::order_id.eq_any(taken.iter().map(|(order_id, _)| *order_id)))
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

/// The status of an operation whose message is in this state, and why the operation failed.
fn of_operation(kind: Kind, state: State) -> (Status, Option<Code>) {
    match state {
        State::Waiting | State::Leased => (Status::Processing, None),
        State::DeadLetter => (Status::Unresolved, None),
        // Where there is no ERP, a command has all that it wanted.
        State::Delivered | State::Withdrawn => (Status::Succeeded, None),
        State::Abandoned => (Status::Failed, Some(Code::Abandoned)),
        State::Refused => (
            Status::Failed,
            Some(match kind {
                Kind::Mail => Code::RefusedByMailServer,
                // What a shop refuses is a dead letter, and so is refused money: only a person makes it fail.
                Kind::Shipped | Kind::CancelledAtErp | Kind::Erp(Notice::PaymentReceived | Notice::RefundCreated) => {
                    Code::Abandoned
                }
                // An ERP that refuses to cancel says that it is too late.
                Kind::Erp(Notice::OrderCancelled) => Code::OrderNotCancellable,
                Kind::Erp(Notice::OrderCreated | Notice::OrderReplaced) => Code::RefusedByErp,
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

/// The order of a message, and what every change needs.
struct Context<'a> {
    db: &'a mut Db,
    tenant_id: &'a str,
    order: &'a OrderRow,
    retention: Retention,
    now: db::Timestamp,
}

impl Context<'_> {
    /// What the order becomes when the ERP has heard this, or will not. A hand-over that arrived is left to [`confirm_orders`].
    fn update_order(&mut self, notice: Notice, state: State, operation_id: &str) -> Result<(), DbError> {
        if (notice, state) == (Notice::OrderCancelled, State::Refused) {
            crate::shop::delivery::reopen(self.db, self.tenant_id, self.order, operation_id, self.now)?;
        }
        match (notice, state) {
            (_, State::Waiting | State::Leased | State::DeadLetter)
            | (Notice::PaymentReceived | Notice::RefundCreated, _)
            | (Notice::OrderCreated | Notice::OrderReplaced, State::Delivered | State::Withdrawn) => Ok(()),
            (Notice::OrderCreated | Notice::OrderReplaced, State::Refused) => self.reject_order(None),
            (Notice::OrderCreated | Notice::OrderReplaced, State::Abandoned) => self.reject_order(Some(self.now)),
            (Notice::OrderCancelled, State::Delivered | State::Withdrawn) => self.set_order(order::Status::Cancelled),
            (Notice::OrderCancelled, State::Refused | State::Abandoned) => self.set_order(order::Status::Confirmed),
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
        rows::change(self.db, self.tenant_id, self.order, &change, self.now)
    }

    /// The ERP will not get the order. A waiting cancel succeeds, and the other messages are withdrawn. Without a cancel, waiting
    /// payments become dead letters until the next hand-over. Stock stays reserved, because the shop may send a corrected order. Without
    /// `given_up_at`, the order waits for a person.
    fn reject_order(&mut self, given_up_at: Option<db::Timestamp>) -> Result<(), DbError> {
        if self.order.status == order::Status::Cancelling {
            let rest = enqueue::withdraw_rest(self.db, self.tenant_id, &self.order.order_id)?;
            let is_cancel = |(_, kind): &(String, String)| kind == Notice::OrderCancelled.as_str();
            let (cancels, others): (Vec<_>, Vec<_>) = rest.into_iter().partition(is_cancel);
            self.update(&names(cancels), Status::Succeeded, None)?;
            self.update(&names(others), Status::Failed, Some(Code::OrderWithdrawn))?;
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
        rows::change(self.db, self.tenant_id, self.order, &change, self.now)
    }
}

fn names(operations: Vec<(String, String)>) -> Vec<String> {
    operations.into_iter().map(|(operation_id, _)| operation_id).collect()
}
