//! Applies an event to a stored order, in three steps: decide, save, and tell the ERP.
//!
//! A command that changes an order does this:
//!
//! 1. It locks the order and calls [`Update::new`], which may reject the event.
//! 2. It stores the content of the event: the order, payment, refund, correction or shipment.
//! 3. It calls [`Update::apply`].

use connector::erp::{Capabilities, MessageType, Notice, RefundNotice};
use ledger::{Ledger, LedgerEvent, LedgerRejection, OrderState, StateEvent, comparison};

use super::decision::{self, OrderDecision};
use super::rows::order::{self, OrderRow, Status};
use super::rows::{Author, correction, order_check};
use super::{paid_in_erp, restate, stored_ledger};
use crate::connections::connectors;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::idempotency::response::CommandError;
use crate::issues::of_erp;
use crate::outbox::{self, Cause};
use crate::problem::{Code, Problem};

/// An event that the ledger of a locked order has accepted. Nothing is written until the caller
/// uses [`Update::apply`].
#[derive(Debug)]
#[must_use]
pub struct Update<'a> {
    tenant_id: &'a TenantId,
    row: &'a OrderRow,
    before: Ledger,
    event: LedgerEvent,
    decision: OrderDecision,
    /// What the tenant's ERP can do.
    pub erp: Capabilities,
}

impl<'a> Update<'a> {
    /// Loads the order's ledger, and applies the event in memory.
    ///
    /// # Errors
    /// [`CommandError::Rejected`] with the API's error for the model's [`LedgerRejection`].
    pub fn new(
        db: &mut Db,
        tenant_id: &'a TenantId,
        row: &'a OrderRow,
        event: LedgerEvent,
    ) -> Result<Self, CommandError> {
        let before = stored_ledger::load(db, tenant_id, row)?;
        Update::of_ledger(db, tenant_id, row, before, event)
    }

    /// Like [`Update::new`], for a caller that has loaded the ledger.
    pub(crate) fn of_ledger(
        db: &mut Db,
        tenant_id: &'a TenantId,
        row: &'a OrderRow,
        before: Ledger,
        event: LedgerEvent,
    ) -> Result<Self, CommandError> {
        let erp = connectors::capabilities(db, tenant_id)?;
        let decision = decision::decide(&before, &event, erp)
            .map_err(|rejection| problem_of(rejection, &event, row))?;

        Ok(Update {
            tenant_id,
            row,
            before,
            event,
            decision,
            erp,
        })
    }

    /// Like [`Update::new`], but returns `None` if the ledger rejects the event. This suits an
    /// outcome in the ERP, which can arrive after the order has moved on to another state.
    pub fn if_current(
        db: &mut Db,
        tenant_id: &'a TenantId,
        row: &'a OrderRow,
        event: LedgerEvent,
    ) -> Result<Option<Self>, DbError> {
        match Update::new(db, tenant_id, row, event) {
            Ok(update) => Ok(Some(update)),
            Err(CommandError::Rejected(_)) => Ok(None),
            Err(CommandError::Db(error)) => Err(error),
        }
    }

    /// The event that the ledger has accepted.
    #[must_use]
    pub fn event(&self) -> &LedgerEvent {
        &self.event
    }

    /// The ledger before the event.
    #[must_use]
    pub fn before(&self) -> &Ledger {
        &self.before
    }

    /// The ledger after the event.
    #[must_use]
    pub fn after(&self) -> &Ledger {
        &self.decision.ledger
    }

    /// The order's status after the event.
    #[must_use]
    pub fn status(&self) -> Status {
        self.after().state().into()
    }

    /// Whether the ERP has to be told of the event.
    #[must_use]
    pub(crate) fn has_message(&self) -> bool {
        self.decision.message.is_some()
    }

    /// Stores the event as a [correction], if it is one.
    pub(crate) fn store_correction(&self, db: &mut Db, author: Author<'_>) -> Result<(), DbError> {
        correction::add(
            db,
            author,
            self.row,
            &self.event,
            &self.before,
            self.after(),
        )
    }

    /// Stores the order's new state, raises and ends its issues, and queues the event's message to
    /// the ERP. Returns whether a message was queued.
    ///
    /// The content of the event must be stored already, because a new issue shows the order's total
    /// as it is in the database.
    ///
    /// # Errors
    /// [`DbError::Bug`] for an export or a cancellation: see [`Update::apply_without_notice`].
    pub fn apply(&self, db: &mut Db, cause: Cause<'_>) -> Result<bool, DbError> {
        // Both steps start from the row as it was locked, and neither reads what the other writes.
        // The message comes last, so that its insert can share a round trip with the response's.
        self.save(db, cause.now)?;
        self.notify_erp(db, cause)
    }

    /// Like [`Update::apply`], but queues no message. This is for two kinds of event:
    ///
    /// - One that has happened in the ERP, such as a shipment, or that ends a rejected export.
    /// - An export or a cancellation. Its command queues that message itself, because it first has
    ///   to withdraw what is still queued.
    pub fn apply_without_notice(&self, db: &mut Db, now: Timestamp) -> Result<(), DbError> {
        self.save(db, now)
    }

    /// Queues the event's message to the ERP, and returns whether a message was queued.
    fn notify_erp(&self, db: &mut Db, cause: Cause<'_>) -> Result<bool, DbError> {
        let Some(message_type) = self.decision.message else {
            return Ok(false);
        };

        let notice = self.notice(message_type)?;
        let is_queued = outbox::enqueue_notice(db, cause, self.row, notice, self.after())?;

        if is_queued && self.decision.needs_hold_message {
            restate::send(db, cause, self.row, self.after(), self.erp)?;
        }
        Ok(is_queued)
    }

    /// The content of the message that tells the ERP of the event.
    fn notice(&self, message_type: MessageType) -> Result<Notice<'_>, DbError> {
        let (before, after) = (self.before(), self.after());
        let order = after.order();
        let releases_hold = self.decision.releases_hold;

        match (&self.event, message_type) {
            // Any event can lead to these three, if the ERP does not accept its own message.
            (_, MessageType::OrderHeld) => Ok(Notice::OrderHeld { order }),
            (_, MessageType::OrderReleased) => Ok(Notice::OrderReleased { order }),
            (_, MessageType::OrderAmended) => Ok(Notice::OrderAmended {
                order,
                previous: before.order(),
                releases_hold,
            }),

            (
                LedgerEvent::PaymentReversed(payment, reversal)
                | LedgerEvent::PaymentWithdrawn(payment, reversal),
                _,
            ) => Ok(Notice::PaymentReversed {
                payment_id: payment.id.as_deref().unwrap_or_default(),
                payment_reference: payment.reference.as_deref(),
                reversal,
                order,
            }),
            (
                LedgerEvent::Paid(payment_id, payment) | LedgerEvent::Overpaid(payment_id, payment),
                _,
            ) => Ok(Notice::PaymentReceived {
                payment_id,
                payment,
                released_order: releases_hold.then_some(order),
            }),
            (
                LedgerEvent::Refunded(refund_id, _)
                | LedgerEvent::RefundCompared { key: refund_id, .. },
                _,
            ) => {
                let refunds = after.refunds();
                let (refund, earlier) = refunds.split_last().expect("the event has added it");
                Ok(Notice::RefundCreated(RefundNotice {
                    refund_id,
                    refund,
                    earlier,
                    order,
                }))
            }
            (LedgerEvent::RefundDeleted(refund_id), _) => {
                let refund = before.refund(refund_id).expect("the event has removed it");
                Ok(Notice::RefundWithdrawn(RefundNotice {
                    refund_id,
                    refund,
                    earlier: after.refunds(),
                    order,
                }))
            }
            (_, MessageType::OrderReopened) => Ok(Notice::OrderReopened {
                order,
                held: after.awaits_payment(),
            }),
            (_, other) => Err(DbError::Bug(format!("{other} is queued by its command"))),
        }
    }

    /// Stores the order's new state, and raises and ends its issues.
    fn save(&self, db: &mut Db, now: Timestamp) -> Result<(), DbError> {
        let after = self.after();
        order::save_state(db, self.tenant_id, self.row, after, now)?;

        // The last comparison with the ERP was about the old ledger.
        order_check::invalidate(db, self.tenant_id, &self.row.order_id, now)?;

        stored_ledger::save_splits(db, self.tenant_id, self.row, &self.before, after)?;
        self.save_replaced_skus(db)?;

        if after.is_to_be_marked_paid() && !self.before.is_to_be_marked_paid() {
            paid_in_erp::announce(db, self.tenant_id, self.row, now)?;
        }

        of_erp::update(db, self.tenant_id, self.row, |issues| {
            let (before, version) = (&self.before, self.row.version);
            self.decision
                .update_issues(issues, before, &self.event, version, self.erp);
        })
    }

    /// Remembers the SKUs that an amendment tells the ERP to replace.
    fn save_replaced_skus(&self, db: &mut Db) -> Result<(), DbError> {
        // Any other ERP takes a new SKU for a renamed product, and rightly keeps the old one.
        let follows_skus = self.erp.amends && self.erp.follows_desired_state;
        if !follows_skus || !matches!(self.event, LedgerEvent::Amended(_)) {
            return Ok(());
        }

        let replaced = comparison::replaced_skus(self.before.order(), self.after().order());
        order::replaced_skus::add(db, self.tenant_id, &self.row.order_id, replaced)
    }
}

/// Raises and ends the issues that follow from a locked order's ledger, and makes its comparison
/// with the ERP due again. Call this when another issue has changed, because issues depend on each
/// other.
pub fn review(db: &mut Db, tenant_id: &TenantId, row: &OrderRow) -> Result<(), DbError> {
    let ledger = stored_ledger::load(db, tenant_id, row)?;
    let erp = connectors::capabilities(db, tenant_id)?;

    let now = db.now()?;
    order_check::invalidate(db, tenant_id, &row.order_id, now)?;

    of_erp::update(db, tenant_id, row, |issues| {
        decision::review(issues, &ledger, erp);
    })
}

/// The API's error for an event that the ledger has rejected.
fn problem_of(rejection: LedgerRejection, event: &LedgerEvent, row: &OrderRow) -> Problem {
    let currency = &row.currency;

    let (code, detail) = match rejection {
        LedgerRejection::WrongState(state) => explain_wrong_state(state, event),
        LedgerRejection::CurrencyMismatch(other) => (
            Code::CurrencyMismatch,
            format!("The order's currency is {currency}, not {other}."),
        ),
        LedgerRejection::Overpayment(unpaid) => (
            Code::Overpayment,
            format!(
                "Only {} {currency} of the order's total is unpaid.",
                unpaid.normalize()
            ),
        ),
        LedgerRejection::NotAwaited => (
            Code::OrderClosed,
            "The order is no longer waiting for this payment.".to_owned(),
        ),
        LedgerRejection::RefundTooHigh(refundable) => (
            Code::RefundTooHigh,
            format!(
                "Only {} {currency} can still be refunded.",
                refundable.normalize()
            ),
        ),
        LedgerRejection::ReversalTooHigh(reversible) => (
            Code::ReversalTooHigh,
            format!(
                "Only {} {currency} of the payment can still be reversed.",
                reversible.normalize()
            ),
        ),
        LedgerRejection::DuplicateReversal => (
            Code::DuplicateReversal,
            "A reversal with this reference was already recorded with a different idempotency key."
                .to_owned(),
        ),
        LedgerRejection::NotWithdrawable => (
            Code::OrderClosed,
            "You can withdraw a payment only if it's the order's only payment, the order is on \
             hold or cancelled, and no money has been returned. Otherwise, reverse the payment."
                .to_owned(),
        ),
        LedgerRejection::UnknownRefund => (
            Code::OrderClosed,
            "The order has no such refund.".to_owned(),
        ),
        LedgerRejection::NothingToAssign => (
            Code::OrderClosed,
            "The answer would no longer change which goods ship.".to_owned(),
        ),
        LedgerRejection::AlreadyShipped => (
            Code::OrderNotReplaceable,
            "The order has already shipped, in part or in full.".to_owned(),
        ),
    };

    Problem::about_order(code, detail, &row.order_id)
}

/// The error code and the detail for an event that cannot happen while the order is in `state`.
fn explain_wrong_state(state: OrderState, event: &LedgerEvent) -> (Code, String) {
    use StateEvent::{CancelRequested, CancelledInErp, Withdrawn};

    const ABANDONED: &str =
        "An operator has already abandoned the order, and the ERP does not have it.";

    let status = Status::from(state);
    let is_abandoned = state == OrderState::Abandoned;

    match event {
        // Edits.
        LedgerEvent::Replaced(_) | LedgerEvent::Amended(_) if is_abandoned => {
            (Code::OrderNotReplaceable, ABANDONED.to_owned())
        }
        LedgerEvent::Replaced(_) => (
            Code::OrderNotReplaceable,
            format!("The order is {status}; only accepted and rejected orders can be replaced."),
        ),
        LedgerEvent::Amended(_) => (
            Code::OrderNotReplaceable,
            "Only an order that the ERP has can be amended.".to_owned(),
        ),

        // Cancellations.
        LedgerEvent::State(Withdrawn(_) | CancelRequested(_) | CancelledInErp) if is_abandoned => {
            (Code::OrderNotCancellable, ABANDONED.to_owned())
        }
        LedgerEvent::State(Withdrawn(_) | CancelRequested(_) | CancelledInErp) => (
            Code::OrderAlreadyCancelled,
            format!("The order is already {status}."),
        ),

        LedgerEvent::Paid(..) | LedgerEvent::Overpaid(..) if is_abandoned => {
            (Code::OrderClosed, ABANDONED.to_owned())
        }
        LedgerEvent::State(StateEvent::Reopened { .. }) => (
            Code::OrderClosed,
            format!("The order is {status}; only a cancelled order can be reopened."),
        ),
        _ => (Code::OrderClosed, format!("The order is {status}.")),
    }
}
