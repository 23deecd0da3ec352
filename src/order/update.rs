//! Applies an event to a stored order: decide, tell the ERP, save.

use model::ledger::{Ledger, LedgerEvent, LedgerRejection, OrderState, RefundEntry, StateEvent};

use super::decision::{self, Decision};
use super::ledger;
use crate::connectors::{self, Capabilities, MessageType, Notice, RefundNotice};
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::idempotency::response::CommandError;
use crate::issues::of_erp;
use crate::outbox::{self, Cause};
use crate::problem::{Code, Problem};
use crate::store::order::{self, OrderRow, Status};
use crate::store::{order_check, refund};

/// An event that the model has accepted for a locked order. Nothing is written yet.
#[derive(Debug)]
#[must_use]
pub struct Update<'a> {
    tenant_id: &'a TenantId,
    row: &'a OrderRow,
    before: Ledger,
    event: LedgerEvent,
    decision: Decision,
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
        let before = ledger::load(db, tenant_id, row)?;
        Update::of_ledger(db, tenant_id, row, before, event)
    }

    /// Like [`Update::new`], for a caller that has loaded the ledger.
    pub fn of_ledger(
        db: &mut Db,
        tenant_id: &'a TenantId,
        row: &'a OrderRow,
        before: Ledger,
        event: LedgerEvent,
    ) -> Result<Self, CommandError> {
        let erp = connectors::capabilities(db, tenant_id)?;
        let decision = decision::decide(&before, &event, erp)
            .map_err(|rejection| problem(rejection, &event, row))?;
        Ok(Update {
            tenant_id,
            row,
            before,
            event,
            decision,
            erp,
        })
    }

    /// Like [`Update::new`], for an outcome in the ERP. `None` if the order has moved on since.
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

    /// Whether the ERP has to be told.
    #[must_use]
    pub fn has_message(&self) -> bool {
        self.decision.message.is_some()
    }

    /// Queues the message to the ERP, and returns whether there is one. Exports and cancellations
    /// are left to their commands, which first withdraw what is still queued.
    pub fn notify_erp(&self, db: &mut Db, cause: Cause<'_>) -> Result<bool, DbError> {
        let Decision {
            ledger,
            message: Some(message),
            releases_hold,
            ..
        } = &self.decision
        else {
            return Ok(false);
        };
        let order = ledger.order();
        let notice = match (&self.event, message) {
            (LedgerEvent::Paid(payment_id, payment), _) => Notice::PaymentReceived {
                payment_id,
                payment,
                released_order: releases_hold.then_some(order),
            },
            (LedgerEvent::Refunded(refund_id, _), _) => {
                let (refund, earlier) = ledger
                    .refunds()
                    .split_last()
                    .expect("the event has added it");
                Notice::RefundCreated(RefundNotice {
                    refund_id,
                    refund,
                    earlier,
                    order,
                })
            }
            (LedgerEvent::RefundDeleted(refund_id), _) => {
                let refund = self
                    .before
                    .refund(refund_id)
                    .expect("the event has removed it");
                Notice::RefundWithdrawn(RefundNotice {
                    refund_id,
                    refund,
                    earlier: ledger.refunds(),
                    order,
                })
            }
            (_, MessageType::OrderAmended) => Notice::OrderAmended {
                order,
                previous: self.before.order(),
                releases_hold: *releases_hold,
            },
            (_, MessageType::OrderReopened) => Notice::OrderReopened {
                order,
                held: ledger.awaits_payment(),
            },
            (_, other) => return Err(DbError::Bug(format!("{other} is queued by its command"))),
        };
        outbox::enqueue_notice(db, cause, self.row, notice)
    }

    /// Stores the new state and the splits of the refunds, and raises and ends the order's issues.
    /// The caller stores the document of the event: the order, payment, refund or shipment.
    pub fn save(&self, db: &mut Db, now: Timestamp) -> Result<(), DbError> {
        let ledger = self.after();
        order::save_state(db, self.tenant_id, self.row, ledger, now)?;
        order_check::invalidate(db, self.tenant_id, &self.row.order_id, now)?;
        if !self.before.refunds().is_empty() {
            for row in refund::of_order(db, self.tenant_id, &self.row.order_id)? {
                if let Some(RefundEntry { split, .. }) = ledger.refund(&row.refund_id) {
                    refund::save_split(db, &row, split)?;
                }
            }
        }
        of_erp::update(db, self.tenant_id, self.row, |issues| {
            if let Some(issue) = self.decision.by_hand.clone() {
                decision::ask_operator(issues, issue.subject(&self.row.version.to_string()));
            }
            decision::check_repayment(issues, &self.event, ledger);
            decision::review(issues, ledger, self.erp);
        })
    }
}

/// Brings the issues of a locked order up to date after a change of one that they depend on.
pub fn review(db: &mut Db, tenant_id: &TenantId, row: &OrderRow) -> Result<(), DbError> {
    let ledger = ledger::load(db, tenant_id, row)?;
    let erp = connectors::capabilities(db, tenant_id)?;
    let now = db.now()?;
    order_check::invalidate(db, tenant_id, &row.order_id, now)?;
    of_erp::update(db, tenant_id, row, |issues| {
        decision::review(issues, &ledger, erp)
    })
}

fn problem(rejection: LedgerRejection, event: &LedgerEvent, row: &OrderRow) -> Problem {
    let currency = &row.currency;
    let (code, detail) = match rejection {
        LedgerRejection::WrongState(state) => wrong_state(state, event),
        LedgerRejection::CurrencyMismatch(other) => (
            Code::CurrencyMismatch,
            format!("The order's money is in {currency}, not in {other}."),
        ),
        LedgerRejection::Overpayment(unpaid) => (
            Code::Overpayment,
            format!(
                "Only {} {currency} of the order's total is unpaid.",
                unpaid.normalize()
            ),
        ),
        LedgerRejection::RefundTooHigh(rest) => (
            Code::RefundTooHigh,
            format!(
                "Only {} {currency} can still be refunded.",
                rest.normalize()
            ),
        ),

        LedgerRejection::UnknownRefund => (
            Code::OrderClosed,
            "The order has no such refund.".to_owned(),
        ),
        LedgerRejection::AlreadyShipped => (
            Code::OrderNotReplaceable,
            "The order has already shipped, in part or in full.".to_owned(),
        ),
    };
    Problem::about_order(code, detail, &row.order_id)
}

fn wrong_state(state: OrderState, event: &LedgerEvent) -> (Code, String) {
    use StateEvent::{CancelRequested, CancelledInErp, Withdrawn};
    let status = Status::from(state);
    let abandoned =
        "An operator has already abandoned the order, and the ERP does not have it.".to_owned();
    match event {
        LedgerEvent::Replaced(_) | LedgerEvent::Amended(_) if state == OrderState::Abandoned => {
            (Code::OrderNotReplaceable, abandoned)
        }
        LedgerEvent::Replaced(_) => (
            Code::OrderNotReplaceable,
            format!("The order is {status}; only accepted and rejected orders can be replaced."),
        ),
        LedgerEvent::Amended(_) => (
            Code::OrderNotReplaceable,
            "Only an order that the ERP has can be amended.".to_owned(),
        ),
        LedgerEvent::State(Withdrawn(_) | CancelRequested(_) | CancelledInErp) => match state {
            OrderState::Abandoned => (Code::OrderNotCancellable, abandoned),
            _ => (
                Code::OrderAlreadyCancelled,
                format!("The order is already {status}."),
            ),
        },
        LedgerEvent::Paid(..) => (
            Code::OrderClosed,
            format!("The order is {status}; it accepts no payments."),
        ),
        _ => (Code::OrderClosed, format!("The order is {status}.")),
    }
}
