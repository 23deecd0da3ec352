//! What follows for an order that we have: cancellation, deletion, a failed payment, completion.

use connector::shop::Stage;
use model::order::LineKind;
use serde_json::json;

use super::changes::CHANGE_ISSUES;
use super::refunds::Refunds;
use super::{Facts, OurOrder, Plan, Step};
use crate::db::Timestamp;
use crate::issues::{Issue, IssueCode, State};
use crate::store::order::{Fulfilment, Status};

impl Plan<'_> {
    pub(super) fn update(&mut self, ours: &OurOrder) {
        self.keep_where(|issue, state| issue.code == IssueCode::ChangeReverted && state == State::Open);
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
        self.refund(ours, refunds);
        self.complete(ours);
    }

    /// Only a cancellation does not wait, because the goods may leave meanwhile.
    fn wait_for_complete_order(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        if current.stage == Stage::Cancelled && ours.is_active() {
            self.cancel(ours);
        }
        let detail = current.order.as_ref().err().map_or("The shop sent an incomplete order.", String::as_str);
        self.raise(Issue::new(IssueCode::OrderIncomplete).detail(detail));
        self.keep_order_issues();
    }

    fn update_active(&mut self, ours: &OurOrder, refunds: &Refunds) {
        let Facts { current, previous, queued, .. } = self.facts;
        let is_taken_back = queued.as_ref().is_some_and(|queued| queued.stage == Stage::Purchased && !queued.deleted);
        // Do not cancel a shipped order that the shop has deleted: shops delete old orders.
        let is_old_news = current.deleted && previous.is_none() && ours.fulfilment != Fulfilment::Open;
        let is_cancelled = current.stage == Stage::Cancelled && !is_taken_back && !is_old_news;
        let is_refunded = !is_old_news && self.is_refunded_before_delivery(ours, refunds);
        let obstacle = if is_refunded { obstacle_to_cancelling(ours) } else { None };

        if current.deleted || is_cancelled || is_refunded {
            self.keep(CHANGE_ISSUES);
        } else {
            self.revise(ours);
        }
        if let Some(code) = obstacle {
            self.raise(Issue::new(code));
        }
        let cancels = is_cancelled || (is_refunded && obstacle.is_none());
        // A cancelled order accepts no payment, so the payment goes first.
        if !(cancels && ours.awaits_decision) {
            self.pay(ours, refunds);
        }
        if cancels {
            self.cancel(ours);
        } else if current.deleted {
            self.check_deleted(ours);
        } else if current.stage == Stage::Failed && !ours.held {
            self.raise(Issue::new(IssueCode::PaymentFailed).erp_reference(ours.erp_reference.as_deref()));
        }
        if !cancels && current.stage != Stage::Refunded {
            self.check_refunded_goods(ours);
        }
    }

    /// A full refund is how a shop calls off a paid order. After the delivery it is a return.
    fn is_refunded_before_delivery(&self, ours: &OurOrder, refunds: &Refunds) -> bool {
        let current = &self.facts.current;
        let refunded_at = self.last_refund_at().map_or(self.changed_at(), |at| at.min(self.facts.received_at));
        let is_return =
            current.completed || (was_shipped_by(ours, refunded_at) && !self.has(IssueCode::RefundedButShipped));
        // If operators have booked all the refunds, they have dealt with the order, too.
        current.stage == Stage::Refunded && !is_return && refunds.any_is_ours && !self.are_refunds_hidden()
    }

    fn cancel(&mut self, ours: &OurOrder) {
        if self.find(IssueCode::CancelRejected, State::Closed).is_some() {
            return self.keep(&[IssueCode::CancelRejected]);
        }
        // Frozen: these texts are part of the command's fingerprint.
        let reason = match self.facts.current.stage {
            Stage::Refunded => "It was refunded in the shop.",
            _ => "It was cancelled in the shop.",
        };
        if let Some(rejection) = self.submit(Step::Cancel(ours.reopened_version), &json!({ "reason": reason })) {
            self.raise(Issue::new(IssueCode::CancelRejected).detail(&rejection.detail));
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
        if self.facts.erp.ships_refunded_goods && ours.has_refunded_unshipped {
            self.raise(Issue::new(IssueCode::RefundedGoodsOpen).subject(&ours.refunds.len().to_string()));
        }
    }

    /// The shop was not ready to complete an unpaid order when it shipped, and no shipment follows
    /// the refund of an order's rest.
    fn complete(&mut self, ours: &OurOrder) {
        let Facts { shop, current, previous, .. } = self.facts;
        let is_due = shop.is_notified
            && ours.fulfilment == Fulfilment::Shipped
            && matches!(ours.status, Status::Accepted | Status::Confirmed)
            && current.stage == Stage::Purchased
            && current.payment.is_some()
            && !(current.completed || current.deleted);
        // The snapshots show it, too, in case the process died after the payment or the refund.
        let has_money_changed = self.has_submitted(|step| matches!(step, Step::Pay | Step::Refund(_)))
            || previous.as_ref().is_some_and(|was| was.payment.is_none() || was.refund_ids != current.refund_ids);
        if is_due && has_money_changed && !self.has_submitted(|step| matches!(step, Step::Fulfil(_))) {
            self.submit(Step::Fulfil(ours.version), &json!({}));
        }
    }
}

/// An order of virtual products has no shipment, and so no date.
fn was_shipped_by(ours: &OurOrder, moment: Timestamp) -> bool {
    ours.fulfilment == Fulfilment::Shipped && ours.shipped_at.is_none_or(|at| at <= moment)
}

/// Why an operator has to decide whether a fully refunded order is cancelled.
fn obstacle_to_cancelling(ours: &OurOrder) -> Option<IssueCode> {
    if ours.content.items.iter().any(|line| line.kind == LineKind::GiftCard) {
        Some(IssueCode::RefundedExceptGiftCard)
    } else {
        (ours.fulfilment != Fulfilment::Open).then_some(IssueCode::RefundedButShipped)
    }
}
