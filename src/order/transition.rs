//! Updates the order and the operation when a message changes state, after an attempt or an
//! operator's decision. An export makes its order `confirmed` or `rejected`. A cancellation makes
//! it `cancelled`, or `confirmed` again, and an abandoned reopening `cancelled` again. Mails and
//! shop notifications change no order.

use model::ledger::{LedgerEvent, StateEvent};

use super::lifecycle;
use super::{Update, decision};
use crate::connectors::{self, Failure, MessageType};
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::idempotency::Retention;
use crate::idempotency::operation::{self, Status};
use crate::issues;
use crate::outbox::{self, Kind, State, ordering};
use crate::problem::Code;
use crate::store::connection::Destination;
use crate::store::mail;
use crate::store::order::{self, CancelledBy, Change, FIRST_VERSION, OrderRow};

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
    let Some(Transition {
        tenant_id,
        destination,
        ..
    }) = transitions.first()
    else {
        return Ok(());
    };
    let mut succeeded = Vec::new();
    for transition in transitions {
        let Transition {
            order, trace_id, ..
        } = *transition;
        let mut context = Context {
            db: &mut *db,
            tenant_id,
            order,
            trace_id,
            retention,
            now,
        };
        let operation_id = transition.operation_id.to_owned();
        let (status, error) = of_operation(transition.kind, transition.state);
        let continues = match transition.kind {
            Kind::Mail => {
                mail::set_status(
                    context.db,
                    tenant_id,
                    transition.message_id,
                    of_mail(status),
                    now,
                )?;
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
    operation::update(
        db,
        tenant_id,
        &succeeded,
        Status::Succeeded,
        None,
        retention,
        now,
    )?;
    let exported = transitions
        .iter()
        .filter(|export| export.state == State::Delivered && export.kind.is_export());
    let exported: Vec<_> = exported
        .map(|export| (export.order, export.erp_reference))
        .collect();
    order::save_exported(db, tenant_id, &exported, now)?;
    // Each later message increments the order's version, so a first version has no followers.
    let may_be_followed = |transition: &&Transition<'_>| {
        transition.order.version > FIRST_VERSION || !transition.kind.is_export()
    };
    let followed = transitions.iter().filter(may_be_followed);
    let order_ids: Vec<&OrderId> = followed
        .map(|transition| &transition.order.order_id)
        .collect();
    for destination in destination.sharing() {
        // A delivered order or payment also unblocks its refunds.
        ordering::make_next_due(db, tenant_id, destination, &order_ids, now)?;
    }
    Ok(())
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
                    | MessageType::OrderSettled
                    | MessageType::OrderReopened,
                ) => Code::Abandoned,
                // An ERP rejects a cancellation when it is too late.
                Kind::Erp(MessageType::OrderCancelled) => Code::OrderNotCancellable,
                Kind::Erp(
                    MessageType::OrderCreated
                    | MessageType::OrderReplaced
                    | MessageType::OrderAmended,
                ) => Code::RefusedByErp,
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
    /// Updates the order's status. A delivered export is left to [`apply`]. Returns
    /// whether the operation continues with another message.
    fn update_order(
        &mut self,
        message_type: MessageType,
        transition: &Transition<'_>,
    ) -> Result<bool, DbError> {
        use MessageType::{
            OrderAmended, OrderCancelled, OrderCreated, OrderReopened, OrderReplaced,
        };
        let Transition {
            state,
            operation_id,
            message_id,
            failure,
            ..
        } = *transition;
        match (message_type, state) {
            (OrderCreated | OrderReplaced, State::Rejected) => {
                self.reject_order(StateEvent::ExportRejected)?
            }
            (OrderCreated | OrderReplaced, State::Abandoned) => {
                self.reject_order(StateEvent::ExportAbandoned)?
            }
            (OrderCancelled, State::Delivered | State::Withdrawn) => {
                return self.complete_cancellation(Some(operation_id));
            }
            (OrderCancelled, State::Rejected) => {
                issues::on_cancel_rejected(self.db, self.tenant_id, self.order, operation_id)?;
                self.change_state(StateEvent::CancelDeclined)?;
            }
            (OrderCancelled, State::Abandoned) => self.change_state(StateEvent::CancelAbandoned)?,
            (OrderReopened, State::Abandoned) if self.order.state().is_in_erp() => {
                self.change_state(StateEvent::CancelledInErp)?;
            }
            (OrderAmended, State::Delivered) => {
                issues::of_erp::update(self.db, self.tenant_id, self.order, decision::on_amended)?;
            }
            (OrderAmended, State::Rejected) => {
                let reason = failure.map(ToString::to_string).unwrap_or_default();
                lifecycle::report_rejected_change(
                    self.db,
                    self.tenant_id,
                    message_id,
                    self.order,
                    &reason,
                )?;
            }
            _ => {}
        }
        // The poll of the ERP discards what it read before the order's last change. These messages can
        // take a sale through a cancellation, to stop its goods.
        let may_stop = matches!(message_type, OrderReopened | OrderAmended)
            || (message_type.is_refund() && connectors::follows_ledger(self.db, self.tenant_id)?);
        if may_stop && state != State::Waiting {
            order::change(
                self.db,
                self.tenant_id,
                self.order,
                &Change::default(),
                self.now,
            )?;
        }
        Ok(false)
    }

    /// Cancels the order. The operation of an operator's cancellation goes on to notify the shop,
    /// only now that the ERP can no longer decline. Returns whether it does.
    fn complete_cancellation(&mut self, operation_id: Option<&str>) -> Result<bool, DbError> {
        self.change_state(StateEvent::CancelConfirmed)?;
        let must_notify_shop = self.order.state().cancelled_by() == Some(CancelledBy::Operator);
        let Some(operation_id) = operation_id.filter(|_| must_notify_shop) else {
            return Ok(false);
        };
        let tenant_id = self.tenant_id;
        let trace_id = self.trace_id;
        let now = self.now;
        let cause = outbox::Cause {
            tenant_id,
            operation_id,
            trace_id,
            now,
            has_erp: true,
        };
        lifecycle::announce_cancellation(self.db, cause, self.order)
    }

    fn update(
        &mut self,
        operation_ids: &[String],
        status: Status,
        error: Option<Code>,
    ) -> Result<(), DbError> {
        operation::update(
            self.db,
            self.tenant_id,
            operation_ids,
            status,
            error,
            self.retention,
            self.now,
        )
    }

    fn change_state(&mut self, event: StateEvent) -> Result<(), DbError> {
        let Some(update) = Update::if_current(
            self.db,
            self.tenant_id,
            self.order,
            LedgerEvent::State(event),
        )?
        else {
            return Ok(());
        };
        if update.has_message() {
            // The operation of the message that has just ended is final.
            let operation_id = &lifecycle::new_operation_id();
            let cause = outbox::Cause {
                tenant_id: self.tenant_id,
                operation_id,
                trace_id: self.trace_id,
                now: self.now,
                has_erp: true,
            };
            lifecycle::begin_operation(
                self.db,
                cause,
                &self.order.order_id,
                &self.order.client_id,
            )?;
            update.notify_erp(self.db, cause)?;
        }
        update.save(self.db, self.now)
    }

    /// Handles an order that the ERP will not get. A pending cancellation succeeds, and the other
    /// messages are withdrawn. Otherwise waiting payments become dead letters until the next
    /// export. Stock stays reserved, because the shop may send a corrected order.
    fn reject_order(&mut self, event: StateEvent) -> Result<(), DbError> {
        if self.order.status == order::Status::Cancelling {
            let rest = outbox::withdraw_rest(self.db, self.tenant_id, &self.order.order_id)?;
            let is_cancel =
                |(_, kind): &(String, String)| kind == MessageType::OrderCancelled.as_str();
            let (cancels, others): (Vec<_>, Vec<_>) = rest.into_iter().partition(is_cancel);
            self.update(
                &operation_ids(others),
                Status::Failed,
                Some(Code::OrderWithdrawn),
            )?;
            let cancels = operation_ids(cancels);
            if !self.complete_cancellation(cancels.last().map(String::as_str))? {
                self.update(&cancels, Status::Succeeded, None)?;
            }
            return Ok(());
        }
        if event == StateEvent::ExportAbandoned {
            outbox::withdraw_refunds(
                self.db,
                self.tenant_id,
                &self.order.order_id,
                self.retention,
                self.now,
            )?;
        }
        let held_back = outbox::move_all(
            self.db,
            self.tenant_id,
            &self.order.order_id,
            State::Waiting,
            State::DeadLetter,
        )?;
        self.update(&held_back, Status::Unresolved, None)?;
        self.change_state(event)
    }
}

fn operation_ids(operations: Vec<(String, String)>) -> Vec<String> {
    operations
        .into_iter()
        .map(|(operation_id, _)| operation_id)
        .collect()
}
