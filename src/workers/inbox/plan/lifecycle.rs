//! What follows for an order that we have: cancellation, deletion, a failed payment, completion.

use connector::shop::Stage;
use model::ledger::{Balance, CancelledBy, OrderState};
use serde_json::json;

use super::changes::CHANGE_ISSUES;
use super::refunds::Refunds;
use super::{Facts, OurOrder, Plan, Step};
use crate::db::Timestamp;
use crate::issues::{Issue, IssueCode, State};
use crate::order::decision;
use crate::store::order::Fulfilment;

impl Plan<'_> {
    pub(super) fn update(&mut self, ours: &OurOrder) {
        self.keep_where(|issue, state| {
            issue.code == IssueCode::ChangeReverted && state == State::Open
        });
        if self.facts.current.incomplete {
            return self.wait_for_complete_order(ours);
        }
        let refunds = self.classify_refunds(ours);
        if ours.is_active() {
            self.update_active(ours, &refunds);
        } else {
            self.check_reopened(ours);
            self.pay(ours, &refunds);
        }
        self.refund(ours, &refunds);
        self.follow_hold(ours, false);
        self.complete(ours);
    }

    /// Only a cancellation does not wait, because the goods may leave meanwhile.
    fn wait_for_complete_order(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        if current.stage == Stage::Cancelled && ours.is_active() {
            self.cancel(ours);
        }
        let detail = current
            .order
            .as_ref()
            .err()
            .map_or("The shop sent an incomplete order.", String::as_str);
        self.raise(Issue::new(IssueCode::OrderIncomplete).detail(detail));
        self.keep_order_issues();
    }

    fn update_active(&mut self, ours: &OurOrder, refunds: &Refunds) {
        let Facts {
            current,
            previous,
            queued,
            ..
        } = self.facts;
        let is_taken_back = queued
            .as_ref()
            .is_some_and(|queued| queued.stage == Stage::Purchased && !queued.deleted);
        // Do not cancel a shipped order that the shop has deleted: shops delete old orders.
        let is_old_news =
            current.deleted && previous.is_none() && ours.ledger.fulfilment() != Fulfilment::Open;
        let is_cancelled = current.stage == Stage::Cancelled && !is_taken_back && !is_old_news;
        let is_refunded =
            !is_old_news && !is_cancelled && self.is_refunded_before_delivery(ours, refunds);
        let is_called_off = is_refunded
            && ours
                .ledger
                .should_cancel_as_refunded(self.unrecorded_refunds(ours));
        let obstacle = (is_refunded && !is_called_off).then(|| obstacle_to_cancelling(ours));
        // An order that is ending needs no edit, unless the money to be recorded depends on it.
        let has_new_money =
            is_refunded || (current.payment.is_some() && ours.ledger.paid().is_zero());
        let needs_total = has_new_money && !self.has_same_total(ours);
        if current.deleted || ((is_cancelled || is_refunded) && !needs_total) {
            self.keep(CHANGE_ISSUES);
        } else {
            if current.on_hold {
                self.follow_hold(ours, true);
            }
            self.revise(ours);
        }
        if let Some(code) = obstacle {
            self.raise(Issue::new(code));
        }
        let cancels = is_cancelled || is_called_off;
        // The payment goes first, because an ERP may not take it for a cancelled sale.
        if !(cancels && ours.ledger.state() == OrderState::Rejected) {
            self.pay(ours, refunds);
        }
        if cancels {
            self.cancel(ours);
        } else if current.deleted {
            self.check_deleted(ours);
        } else if current.stage == Stage::Failed && !ours.ledger.awaits_payment() {
            self.raise(
                Issue::new(IssueCode::PaymentFailed).erp_reference(ours.erp_reference.as_deref()),
            );
        }
        if !cancels {
            self.check_declined_cancellation(ours);
            self.follow_hold(ours, true);
            if !self.expected_balance(ours).is_fully_refunded() {
                self.check_refunded_goods(ours);
            }
        }
    }

    pub(super) fn has_same_total(&self, ours: &OurOrder) -> bool {
        self.facts.current.total.map(|(total, _)| total) == ours.ledger.order().gross()
    }

    /// The balance once the shop's refunds are all recorded.
    pub(super) fn expected_balance(&self, ours: &OurOrder) -> Balance {
        ours.ledger
            .balance()
            .with_refund(self.unrecorded_refunds(ours))
    }

    /// Begins (`on_hold`) or ends a hold, if the shop's order says so. A hold begins before other
    /// changes, and ends after them.
    fn follow_hold(&mut self, ours: &OurOrder, on_hold: bool) {
        let current = &self.facts.current;
        if ours.ledger.on_hold() == on_hold
            || !ours.is_active()
            || current.deleted
            || matches!(current.stage, Stage::Cancelled | Stage::Failed)
        {
            return;
        }
        // A shop refunds no more than the current total. After a repayment that is less than the
        // sale, so staff who meant to call the order off have not.
        let balance = self.expected_balance(ours);
        let is_in_doubt = current.stage == Stage::Refunded
            && !balance.credited().is_zero()
            && !balance.is_fully_refunded();
        if on_hold == (current.payment.is_some() && (current.on_hold || is_in_doubt)) {
            let step = if on_hold {
                Step::Hold(ours.version)
            } else {
                Step::Release(ours.version)
            };
            if let Some(rejection) = self.submit(step, &json!({ "onHold": on_hold })) {
                let change = format!("its status is '{}'", current.status);
                self.raise(
                    Issue::new(IssueCode::OrderChanged)
                        .value(&change)
                        .detail(&rejection.detail),
                );
            }
        }
    }

    /// The goods of a declined cancellation wait until the shop takes it back.
    fn check_declined_cancellation(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        if let Some(issue) = decision::cancel_declined(&ours.ledger) {
            self.raise(issue);
        }
        if ours.ledger.state() != OrderState::CancelDeclined(CancelledBy::Shop)
            || current.deleted
            || self.expected_balance(ours).is_fully_refunded()
        {
            return;
        }
        if current.stage != Stage::Purchased
            || self
                .submit(Step::Reopen(ours.reopened_version), &json!({}))
                .is_some()
        {
            self.raise(decision::cancel_rejected(
                "The ERP does not cancel it.",
                &ours.ledger,
            ));
        }
    }

    /// A full refund is how a shop calls off a paid order. After the delivery it is a return.
    fn is_refunded_before_delivery(&self, ours: &OurOrder, refunds: &Refunds) -> bool {
        let current = &self.facts.current;
        let refunded_at = self
            .last_refund_at()
            .map_or(self.changed_at(), |at| at.min(self.facts.received_at));
        let is_return =
            was_shipped_by(ours, refunded_at) && !self.has(IssueCode::RefundedButShipped);
        // Our balance is out of date while an edit, a refund or its deletion cannot be applied.
        let has_same_figures = !current.deleted
            && self.has_same_total(ours)
            && self.unrecorded_refunds(ours) <= ours.ledger.balance().refundable()
            && ours
                .refunds
                .iter()
                .all(|(id, by_inbox)| !by_inbox || current.refund_ids.contains(id));
        let is_in_full = (current.stage == Stage::Refunded || has_same_figures)
            && self.expected_balance(ours).is_fully_refunded();
        // Version 0.2 took the refund of a completed order for a return. That sale stays settled.
        let was_settled = current.completed
            && current.stage == Stage::Refunded
            && ours.ledger.state() == OrderState::Confirmed
            && ours.has_only_old_refunds
            && self.unrecorded_refunds(ours).is_zero();
        // If operators have booked all the refunds, they have dealt with the order, too.
        is_in_full
            && !is_return
            && !was_settled
            && refunds.any_is_ours
            && !self.are_refunds_hidden()
    }

    fn cancel(&mut self, ours: &OurOrder) {
        if self
            .all(IssueCode::CancelRejected)
            .any(|(issue, state)| *state == State::Closed && issue.subject.is_empty())
        {
            return self.keep(&[IssueCode::CancelRejected]);
        }
        // Frozen: these texts are part of the command's fingerprint.
        let reason = match self.facts.current.stage {
            Stage::Cancelled => "It was cancelled in the shop.",
            _ => "It was refunded in the shop.",
        };
        if let Some(rejection) = self.submit(
            Step::Cancel(ours.reopened_version),
            &json!({ "reason": reason }),
        ) {
            self.raise(decision::cancel_rejected(&rejection.detail, &ours.ledger));
        }
    }

    /// A deletion cancels nothing: shops also delete what they have delivered.
    fn check_deleted(&mut self, ours: &OurOrder) {
        self.keep(&[IssueCode::CancelRejected]);
        if self.has(IssueCode::OrderDeleted) || !was_shipped_by(ours, self.changed_at()) {
            self.raise(Issue::new(IssueCode::OrderDeleted));
        }
    }

    /// The issue stays until an operator closes it, because the goods may leave meanwhile.
    fn check_refunded_goods(&mut self, ours: &OurOrder) {
        self.keep(&[IssueCode::RefundedGoodsOpen]);
        let has_credited_unshipped = ours
            .ledger
            .goods()
            .any(|(_, goods)| goods.open() < goods.unshipped());
        if self.facts.erp.ships_refunded_goods && has_credited_unshipped {
            self.raise(
                Issue::new(IssueCode::RefundedGoodsOpen).subject(&ours.refunds.len().to_string()),
            );
        }
    }

    /// The shop was not ready to complete an unpaid order when it shipped, and no shipment follows
    /// the refund of an order's rest.
    fn complete(&mut self, ours: &OurOrder) {
        let Facts {
            shop,
            current,
            previous,
            ..
        } = self.facts;
        let is_due = shop.is_notified
            && ours.ledger.fulfilment() == Fulfilment::Shipped
            && (ours.ledger.state().is_in_erp() || ours.ledger.state() == OrderState::Accepted)
            && current.stage == Stage::Purchased
            && current.payment.is_some()
            && !(current.completed || current.deleted);
        // The snapshots show it, too, in case the process died after the payment or the refund.
        let has_changed = self
            .has_submitted(|step| matches!(step, Step::Pay | Step::Refund(_) | Step::Reopen(_)))
            || previous.as_ref().is_some_and(|was| {
                was.payment.is_none()
                    || was.refund_ids != current.refund_ids
                    || was.total != current.total
                    || (was.on_hold && !current.on_hold)
            });
        if is_due && has_changed && !self.has_submitted(|step| matches!(step, Step::Fulfil(_))) {
            self.submit(Step::Fulfil(ours.version), &json!({}));
        }
    }
}

/// An order of virtual products has no shipment, and so no date.
fn was_shipped_by(ours: &OurOrder, moment: Timestamp) -> bool {
    ours.ledger.fulfilment() == Fulfilment::Shipped && ours.shipped_at.is_none_or(|at| at <= moment)
}

/// Why an operator has to decide whether a fully refunded order is cancelled.
fn obstacle_to_cancelling(ours: &OurOrder) -> IssueCode {
    if ours.ledger.has_gift_card() {
        IssueCode::RefundedExceptGiftCard
    } else {
        IssueCode::RefundedButShipped
    }
}
