//! Updates the order and the operation when a message changes state, after an attempt or an
//! operator's decision.
//!
//! - An export makes its order `confirmed` or `rejected`.
//! - A cancellation makes the order `cancelled`, or `confirmed` again if it fails.
//! - A reopening that an operator abandons makes the order `cancelled` again.
//! - Mails and notifications to the shop change no order.

use connector::Failure;
use connector::erp::MessageType;
use ledger::{LedgerEvent, StateEvent};

use super::rows::order::{self, CancelledBy, Change, FIRST_VERSION, OrderRow};
use super::{Update, decision, erase, lifecycle, progress, restate};
use crate::connections::connection::Destination;
use crate::connections::{connectors, shop};
use crate::db::{self, Db, DbError};
use crate::id::{MessageId, OperationId, OrderId, TenantId};
use crate::idempotency::Retention;
use crate::idempotency::operation::Status;
use crate::outbox::{self, Cause, Kind, State, ordering};
use crate::problem::Code;
use crate::{issues, mail};

/// A message with a new state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transition<'a> {
    pub(crate) tenant_id: &'a TenantId,
    /// The order that the message is about. Its row is locked.
    pub(crate) order: &'a OrderRow,
    /// The operation that the message belongs to.
    pub(crate) operation_id: &'a OperationId,
    pub(crate) message_id: &'a MessageId,
    /// What the message announces.
    pub(crate) kind: Kind,
    pub(crate) destination: Destination,
    /// The message's new state.
    pub(crate) state: State,
    /// The ERP's number for the order, if the ERP returned one.
    pub(crate) erp_reference: Option<&'a str>,
    /// The W3C trace id that a follow-up message continues.
    pub(crate) trace_id: &'a str,
    /// Why the attempt failed.
    pub(crate) failure: Option<&'a Failure>,
    /// Whether the message has ended although the destination may never have read it: an operator
    /// has resolved it, or the destination already had its subject before the first attempt.
    pub(crate) may_be_unread: bool,
}

impl Transition<'_> {
    /// Whether the ERP has just accepted the order.
    fn is_delivered_export(&self) -> bool {
        self.state == State::Delivered && self.kind.is_export()
    }

    /// Whether the ERP may have missed the desired state of this message, and nobody has decided
    /// about that state. An operator who resolves a change or a cancellation has.
    fn may_have_lost_desired_state(&self) -> bool {
        let Kind::Erp(message_type) = self.kind else {
            return false;
        };

        let is_about_something_else = message_type.is_export()
            || message_type.is_money()
            || message_type == MessageType::OrderReopened;
        self.may_be_unread && is_about_something_else
    }

    /// Whether another message of the order may be waiting behind this one. Every message after the
    /// export raises the order's version, so nothing waits behind the export of a first version.
    fn may_have_successor(&self) -> bool {
        !self.kind.is_export() || self.order.version > FIRST_VERSION
    }
}

/// Brings orders, mails and operations into line with the new states of their messages, and makes
/// each order's next message due.
///
/// The caller's transaction has already written the states. The messages share one tenant and one
/// destination, and each is about a different order.
pub(crate) fn apply(
    db: &mut Db,
    transitions: &[Transition<'_>],
    retention: Retention,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let Some(first) = transitions.first() else {
        return Ok(());
    };
    let tenant_id = first.tenant_id;

    // The ERP still knows the customer of an erased order, and may name them when it rejects a
    // later refund. An operator needs those words only until the message has ended.
    for transition in transitions {
        if transition.order.erased_at.is_some() && !State::open().contains(&transition.state) {
            erase::erase_attempts(db, tenant_id, transition.message_id)?;
        }
    }

    // Nearly all messages are delivered, so one statement after the loop completes their
    // operations.
    let mut succeeded = Vec::new();

    for transition in transitions {
        let mut order = OrderOfMessage {
            db: &mut *db,
            tenant_id,
            row: transition.order,
            trace_id: transition.trace_id,
            retention,
            now,
        };
        let (status, error) = operation_status(transition.kind, transition.state);

        let next = match transition.kind {
            Kind::Erp(message_type) => order.follow_erp_message(message_type, transition)?,
            Kind::Mail => {
                let status = mail_status(status);
                mail::set_status(order.db, tenant_id, transition.message_id, status, now)?;
                FollowUp::None
            }
            // The goods wait for the shop's order, and a shop that needed no change sends no webhook.
            Kind::PaidAtErp => {
                if transition.state == State::Delivered {
                    shop::request_fetch(order.db, tenant_id, transition.order)?;
                }
                FollowUp::None
            }
            Kind::Shipped
            | Kind::Fulfilled
            | Kind::CancelledAtErp
            | Kind::RejectedByErp
            | Kind::OperationUpdated => FollowUp::None,
        };

        let operation_id = transition.operation_id.to_owned();
        if next == FollowUp::ShopNotification {
            order.update_operations(&[operation_id], Status::Processing, None)?;
        } else if transition.state == State::Delivered {
            succeeded.push(operation_id);
        } else {
            order.update_operations(&[operation_id], status, error)?;
        }
    }

    // The orders that the ERP has accepted are confirmed together, too.
    let exported: Vec<_> = transitions
        .iter()
        .filter(|transition| transition.is_delivered_export())
        .map(|export| (export.order, export.erp_reference))
        .collect();
    order::save_exported(db, tenant_id, &exported, now)?;

    progress::update(
        db,
        tenant_id,
        &succeeded,
        Status::Succeeded,
        None,
        retention,
        now,
    )?;

    for transition in transitions {
        if transition.may_have_lost_desired_state() {
            let order_id = &transition.order.order_id;
            restate::after_missed_message(db, tenant_id, order_id, transition.trace_id)?;
        }
    }

    // Refunds have their own queue to the ERP, and a delivered order or payment unblocks that too.
    let order_ids: Vec<&OrderId> = transitions
        .iter()
        .filter(|transition| transition.may_have_successor())
        .map(|transition| &transition.order.order_id)
        .collect();
    for destination in first.destination.sharing() {
        ordering::make_next_due(db, tenant_id, destination, &order_ids, now)?;
    }

    Ok(())
}

/// Withdraws the remaining ERP messages of an abandoned order and ends their operations. The order's
/// row must be locked.
pub(crate) fn withdraw_of_abandoned(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    retention: Retention,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let mut refunds = Vec::new();
    let mut others = Vec::new();
    for (operation_id, kind) in outbox::withdraw_rest(db, tenant_id, order_id)? {
        if MessageType::from_text(&kind).is_some_and(MessageType::is_accounting) {
            refunds.push(operation_id);
        } else {
            others.push(operation_id);
        }
    }

    // Without a sales order there's nothing to credit, so a refund is complete as it is.
    progress::update(
        db,
        tenant_id,
        &refunds,
        Status::Succeeded,
        None,
        retention,
        now,
    )?;

    let error = Some(Code::Abandoned);
    progress::update(
        db,
        tenant_id,
        &others,
        Status::Failed,
        error,
        retention,
        now,
    )
}

/// The status and the error code of an operation whose message is in this state.
fn operation_status(kind: Kind, state: State) -> (Status, Option<Code>) {
    match state {
        State::Waiting | State::Leased => (Status::Processing, None),
        State::DeadLetter => (Status::Unresolved, None),
        // A withdrawn message no longer needs to be sent, so its command is complete.
        State::Delivered | State::Withdrawn => (Status::Succeeded, None),
        State::Abandoned => (Status::Failed, Some(Code::Abandoned)),
        State::Rejected => (Status::Failed, Some(rejection_code(kind))),
    }
}

/// The error code of an operation whose message has ended as rejected.
fn rejection_code(kind: Kind) -> Code {
    match kind {
        Kind::Mail => Code::RejectedByMailServer,

        Kind::Erp(
            MessageType::OrderCreated
            | MessageType::OrderReplaced
            | MessageType::OrderAmended
            | MessageType::OrderHeld
            | MessageType::OrderReleased
            | MessageType::ShippedFromShop,
        ) => Code::RejectedByErp,

        // An ERP rejects a cancellation when it is too late.
        Kind::Erp(MessageType::OrderCancelled) => Code::OrderNotCancellable,

        // A destination's rejection turns these messages into dead letters. So they fail only when
        // an operator abandons them.
        Kind::Shipped
        | Kind::Fulfilled
        | Kind::PaidAtErp
        | Kind::CancelledAtErp
        | Kind::RejectedByErp
        | Kind::OperationUpdated
        | Kind::Erp(
            MessageType::PaymentReceived
            | MessageType::PaymentReversed
            | MessageType::RefundCreated
            | MessageType::RefundWithdrawn
            | MessageType::BookkeepingDue
            | MessageType::OrderReopened,
        ) => Code::Abandoned,
    }
}

/// The status of a mail whose operation has this status.
fn mail_status(status: Status) -> mail::Status {
    match status {
        Status::Processing => mail::Status::Processing,
        Status::Unresolved => mail::Status::Unresolved,
        Status::Succeeded => mail::Status::Sent,
        Status::Failed => mail::Status::Failed,
    }
}

/// The further message with which an operation continues after its first one has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FollowUp {
    /// There is no further message, so the first one decides the operation's status.
    None,
    /// A notification to the shop has been queued, so the operation is still processing.
    ShopNotification,
}

/// The locked order whose message has a new state, and what is needed to update that order.
struct OrderOfMessage<'a> {
    db: &'a mut Db,
    tenant_id: &'a TenantId,
    /// The order as it was before the message's new state.
    row: &'a OrderRow,
    trace_id: &'a str,
    retention: Retention,
    now: db::Timestamp,
}

impl<'a> OrderOfMessage<'a> {
    /// Changes the order's state and issues to follow the new state of a message to the ERP. A
    /// delivered export is not handled here, because [`apply`] confirms those orders together.
    fn follow_erp_message(
        &mut self,
        message_type: MessageType,
        transition: &Transition<'_>,
    ) -> Result<FollowUp, DbError> {
        use MessageType::{OrderCancelled, OrderCreated, OrderReopened, OrderReplaced};

        let (tenant_id, row) = (self.tenant_id, self.row);

        match (message_type, transition.state) {
            (OrderCreated | OrderReplaced, State::Rejected) => {
                self.fail_export(StateEvent::ExportRejected)?;
                self.announce_rejection(transition.failure)?;
            }
            (OrderCreated | OrderReplaced, State::Abandoned) => {
                self.fail_export(StateEvent::ExportAbandoned)?;
            }

            (OrderCancelled, State::Delivered | State::Withdrawn) => {
                return self.complete_cancellation(Some(transition.operation_id));
            }
            (OrderCancelled, State::Rejected) => {
                let is_reported_for_inbox =
                    issues::on_cancel_rejected(self.db, tenant_id, row, transition.operation_id)?;
                self.change_state(StateEvent::CancelDeclined)?;
                if !is_reported_for_inbox {
                    lifecycle::report_declined_cancellation(self.db, tenant_id, row)?;
                }

                if let Some(failure) = transition.failure {
                    issues::of_erp::update(self.db, tenant_id, row, |issues| {
                        decision::note_why_declined(issues, &failure.to_string());
                    })?;
                }
            }
            (OrderCancelled, State::Abandoned) => self.change_state(StateEvent::CancelAbandoned)?,

            // The sale stays cancelled in the ERP, so the order is cancelled again.
            (OrderReopened, State::Abandoned) if row.state().is_in_erp() => {
                self.change_state(StateEvent::CancelledInErp)?;
            }

            (_, State::Delivered) if message_type.is_change() => {
                let erp = connectors::capabilities(self.db, tenant_id)?;
                issues::of_erp::update(self.db, tenant_id, row, |issues| {
                    decision::on_amended(issues, erp, message_type);
                })?;
            }
            (_, State::Rejected) if message_type.is_change() => {
                let message_id = transition.message_id;
                let reason = transition.failure.map(ToString::to_string);
                let reason = reason.unwrap_or_default();
                lifecycle::report_rejected_change(self.db, tenant_id, message_id, row, &reason)?;
            }

            _ => {}
        }

        // To stop goods, some messages cancel the sale for a moment, and the poll of the ERP must
        // not take that for a real cancellation. The poll discards what it read before the order's
        // last change, so an empty change is recorded here.
        let can_stop_goods = message_type.is_change() || message_type.is_refund();
        let may_cancel_sale_briefly = message_type == OrderReopened
            || (can_stop_goods && connectors::follows_ledger(self.db, tenant_id)?);
        if may_cancel_sale_briefly && transition.state != State::Waiting {
            order::change(self.db, tenant_id, row, &Change::default(), self.now)?;
        }

        Ok(FollowUp::None)
    }

    /// Makes the order `cancelled`. If an operator asked for that, the shop is notified as part of
    /// the cancellation's operation. The shop is told only now, when the ERP can no longer decline.
    fn complete_cancellation(
        &mut self,
        operation_id: Option<&OperationId>,
    ) -> Result<FollowUp, DbError> {
        self.change_state(StateEvent::CancelConfirmed)?;

        let is_by_operator = self.row.state().cancelled_by() == Some(CancelledBy::Operator);
        if !is_by_operator {
            return Ok(FollowUp::None);
        }
        let Some(operation_id) = operation_id else {
            return Ok(FollowUp::None);
        };

        let cause = self.cause(operation_id);
        let is_queued = lifecycle::announce_cancellation(self.db, cause, self.row)?;
        if is_queued {
            Ok(FollowUp::ShopNotification)
        } else {
            Ok(FollowUp::None)
        }
    }

    /// Handles an export that the ERP has rejected or an operator has abandoned, as `event` says.
    /// The order's stock stays reserved, because the shop may send a corrected order.
    fn fail_export(&mut self, event: StateEvent) -> Result<(), DbError> {
        let (tenant_id, order_id) = (self.tenant_id, &self.row.order_id);

        if self.row.status == order::Status::Cancelling {
            return self.cancel_without_erp();
        }

        // An abandoned order is never exported, so the ERP will never need its other messages.
        if event == StateEvent::ExportAbandoned {
            withdraw_of_abandoned(self.db, tenant_id, order_id, self.retention, self.now)?;
            return self.change_state(event);
        }

        // The messages behind the export, such as payments, are dead letters until the next export.
        let held_back = outbox::move_all(
            self.db,
            tenant_id,
            order_id,
            State::Waiting,
            State::DeadLetter,
        )?;
        self.update_operations(&held_back, Status::Unresolved, None)?;

        self.change_state(event)
    }

    /// Tells a shop that has asked for it why the ERP has rejected its order.
    fn announce_rejection(&mut self, failure: Option<&Failure>) -> Result<(), DbError> {
        // An order whose cancellation was pending is now cancelled, and needs no correction.
        let current = order::find(self.db, self.tenant_id, &self.row.order_id)?;
        let is_rejected = current.is_some_and(|row| row.status == order::Status::Rejected);
        if !is_rejected {
            return Ok(());
        }

        // The operation of the export has failed for good, so the notification needs its own.
        let operation_id = lifecycle::new_operation_id();
        let cause = self.cause(&operation_id);
        let reason = failure.map_or_default(ToString::to_string);
        lifecycle::announce_rejection(self.db, cause, self.row, reason)
    }

    /// Completes the pending cancellation of an order whose export has failed. The ERP has nothing
    /// to cancel, so all of the order's remaining messages to the ERP are withdrawn. The operation
    /// of the cancellation succeeds, and the operations of the other messages fail.
    fn cancel_without_erp(&mut self) -> Result<(), DbError> {
        let withdrawn = outbox::withdraw_rest(self.db, self.tenant_id, &self.row.order_id)?;

        let mut cancellations = Vec::new();
        let mut others = Vec::new();
        for (operation_id, kind) in withdrawn {
            if kind == MessageType::OrderCancelled.as_str() {
                cancellations.push(operation_id);
            } else {
                others.push(operation_id);
            }
        }

        self.update_operations(&others, Status::Failed, Some(Code::OrderWithdrawn))?;

        let last_cancellation = cancellations.last();
        match self.complete_cancellation(last_cancellation)? {
            FollowUp::None => self.update_operations(&cancellations, Status::Succeeded, None),
            // The cancellation's operation ends when the shop has been notified.
            FollowUp::ShopNotification => Ok(()),
        }
    }

    /// Applies `event` to the order, and queues the message to the ERP that the event may need. It
    /// does nothing if the order has moved on to a state in which the event cannot happen.
    fn change_state(&mut self, event: StateEvent) -> Result<(), DbError> {
        let update =
            Update::if_current(self.db, self.tenant_id, self.row, LedgerEvent::State(event))?;
        let Some(update) = update else {
            return Ok(());
        };

        // The operation of the message that has just ended is final, so a new message needs its
        // own.
        let operation_id = lifecycle::new_operation_id();
        let cause = self.cause(&operation_id);
        if update.has_message() {
            lifecycle::begin_operation(self.db, cause, &self.row.order_id, &self.row.client_id)?;
        }

        update.apply(self.db, cause)?;
        Ok(())
    }

    /// Gives these operations a new status and error code.
    fn update_operations(
        &mut self,
        operation_ids: &[OperationId],
        status: Status,
        error: Option<Code>,
    ) -> Result<(), DbError> {
        progress::update(
            self.db,
            self.tenant_id,
            operation_ids,
            status,
            error,
            self.retention,
            self.now,
        )
    }

    /// The cause of a new message that belongs to this operation, and continues the same trace.
    fn cause<'b>(&self, operation_id: &'b OperationId) -> Cause<'b>
    where
        'a: 'b,
    {
        Cause {
            tenant_id: self.tenant_id,
            operation_id,
            trace_id: self.trace_id,
            now: self.now,
            has_erp: true,
        }
    }
}
