//! What follows for an order that we have: changes, cancellation, deletion and reopening.

use connector::shop::Stage;
use model::order::{LineKind, Order};
use serde_json::json;

use super::refunds::Refunds;
use super::{Facts, OurOrder, Plan, Step, diff};
use crate::body::Body;
use crate::db::Timestamp;
use crate::shop::issues::{Issue, IssueCode, State};
use crate::store::order::{Fulfilment, Status};

const CHANGE_ISSUES: &[IssueCode] = &[IssueCode::OrderChanged, IssueCode::ChangeConflict];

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
    }

    /// Only a cancellation does not wait, because the goods may leave meanwhile.
    fn wait_for_complete_order(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        if current.stage == Stage::Cancelled && ours.is_active() {
            self.cancel();
        }
        let detail = current.order.as_ref().err().map_or("The shop sent an incomplete order.", String::as_str);
        self.raise(Issue::new(IssueCode::OrderIncomplete).detail(detail));
        self.keep_order_issues();
    }

    fn update_active(&mut self, ours: &OurOrder, refunds: &Refunds) {
        let Facts { current, previous, queued, .. } = self.facts;
        let is_taken_back = queued.as_ref().is_some_and(|queued| queued.stage == Stage::Purchased && !queued.deleted);
        // Shops tidy up old orders. If goods have left, an operator has long dealt with such an
        // order.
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
            self.cancel();
        } else if current.deleted {
            self.check_deleted(ours);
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

    fn cancel(&mut self) {
        if self.find(IssueCode::CancelRejected, State::Closed).is_some() {
            return self.keep(&[IssueCode::CancelRejected]);
        }
        // Frozen: these texts are part of the command's fingerprint.
        let reason = match self.facts.current.stage {
            Stage::Refunded => "It was refunded in the shop.",
            _ => "It was cancelled in the shop.",
        };
        if let Some(rejection) = self.submit(Step::Cancel, &json!({ "reason": reason })) {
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

    fn check_reopened(&mut self, ours: &OurOrder) {
        let Facts { current, previous, received_at, .. } = self.facts;
        if current.deleted || ours.erased {
            return;
        }
        // An order that is cancelled only here, while the shop has not changed its mind, is no
        // news.
        let is_news = match previous {
            Some(previous) => previous.stage != Stage::Purchased,
            None => *received_at > ours.created_at,
        };
        if matches!(current.stage, Stage::Purchased | Stage::Unknown) && self.has(IssueCode::OrderReopened) {
            self.keep(&[IssueCode::OrderReopened]);
        } else if current.stage == Stage::Purchased && is_news {
            self.raise(Issue::new(IssueCode::OrderReopened));
        }
    }

    /// Replaces our order if the shop has changed it. A correction made here stays for as long as
    /// the shop's order does not change.
    fn revise(&mut self, ours: &OurOrder) {
        let wanted = match &self.facts.current.order {
            Ok(wanted) => wanted,
            Err(detail) => {
                self.keep(CHANGE_ISSUES);
                return self.raise(Issue::new(IssueCode::OrderUnreadable).detail(detail));
            }
        };
        if ours.erased {
            return;
        }
        let event_id = &self.facts.event.id;
        let baseline = self.baseline(ours);
        let shop_has_changed = baseline.is_none_or(|baseline| !diff::between(baseline, wanted).is_empty());
        let changes = diff::between(&ours.content, wanted).join("; ");
        if changes.is_empty() {
            let was_changed_by_hand = self.find(IssueCode::OrderChanged, State::Closed).is_some();
            if was_changed_by_hand && shop_has_changed && ours.status == Status::Confirmed {
                self.raise(Issue::new(IssueCode::ChangeReverted).subject(event_id));
            }
            return;
        }

        self.keep_where(|issue, state| CHANGE_ISSUES.contains(&issue.code) && state == State::Closed);
        let conflict = self.find(IssueCode::ChangeConflict, State::Open);
        // Each change is an issue of its own, so that closing one does not hide the next.
        let subject = match conflict.or(self.find(IssueCode::OrderChanged, State::Open)) {
            _ if shop_has_changed => event_id,
            Some(open) => &open.subject,
            None => return,
        };
        let issue = |code| Issue::new(code).subject(subject).value(&changes);
        let would_undo_correction =
            ours.corrected_at.is_some_and(|at| at > self.facts.received_at || baseline.is_none());
        if conflict.is_some() || would_undo_correction {
            self.raise(issue(IssueCode::ChangeConflict));
        } else if ours.status == Status::Confirmed {
            self.raise(issue(IssueCode::OrderChanged).detail("The ERP has it as it was before."));
        } else if let Some(rejection) = self.submit(Step::Replace(ours.version), &wanted.to_json()) {
            self.raise(issue(IssueCode::OrderChanged).detail(&rejection.detail));
        }
    }
}

impl<'a> Plan<'a> {
    /// The shop's order as it was when it was last compared with ours.
    fn baseline(&self, ours: &OurOrder) -> Option<&'a Order> {
        let previous = self.facts.previous.as_ref()?;
        // Changes are not compared while a cancellation is under way, which the ERP may then
        // reject.
        let was_skipped = previous.stage == Stage::Cancelled || self.has(IssueCode::OrderReopened);
        previous.order.as_ref().ok().filter(|_| !(was_skipped && ours.status == Status::Confirmed))
    }
}

fn was_shipped_by(ours: &OurOrder, moment: Timestamp) -> bool {
    ours.fulfilment == Fulfilment::Shipped && ours.shipped_at.is_some_and(|at| at <= moment)
}

/// Why an operator has to decide whether a fully refunded order is cancelled.
fn obstacle_to_cancelling(ours: &OurOrder) -> Option<IssueCode> {
    if ours.content.items.iter().any(|line| line.kind == LineKind::GiftCard) {
        Some(IssueCode::RefundedExceptGiftCard)
    } else {
        (ours.fulfilment != Fulfilment::Open).then_some(IssueCode::RefundedButShipped)
    }
}
