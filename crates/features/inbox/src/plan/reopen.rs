//! An order that is cancelled here and active in the shop.

use connector::shop::Stage;
use ledger::OrderState;
use order_service::issues::{Issue, IssueCode};
use order_service::orders::rows::order::CancelledBy;
use serde_json::json;

use super::import::has_ended;
use super::{EventKind, InboxCommand, InboxPlanner, OurOrder, SAME_SECOND};

const REOPEN_ISSUES: &[IssueCode] = &[IssueCode::OrderReopened, IssueCode::ReopenWaiting];

impl InboxPlanner<'_> {
    /// For an order that is not active here: reopens it if the shop has certainly made it active
    /// again, and asks an operator if the shop only may have.
    pub(super) fn check_reopened(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        if current.deleted || ours.erased || !may_be_active(current.stage) {
            return;
        }

        // These issues advise the operator to create a new order. Reopening the old one as well
        // could ship the goods twice.
        let is_left_to_operator = self.has_issue(IssueCode::OrderReopened)
            || self.has_closed_issue(IssueCode::ReopenWaiting);

        // A custom status neither reopens the order nor ends its issues.
        if is_left_to_operator || current.stage == Stage::Unknown {
            self.keep_issues(REOPEN_ISSUES);
            return;
        }

        if self.was_inactive_in_shop(ours) {
            let ends_again_in_queue = self.facts.queued.as_ref().is_some_and(has_ended);
            if !ends_again_in_queue {
                self.reopen(ours);
            }
            return;
        }

        // The order was cancelled on our side, and we have never seen it inactive in the shop. If
        // the previous snapshot was a purchase too, the shop has just not heard of the
        // cancellation. After a custom status, or a snapshot that has expired, the shop may have
        // reopened it.
        let may_be_reopened = match &self.facts.previous {
            Some(previous) => previous.stage == Stage::Unknown,
            None => self.facts.received_at > ours.created_at,
        };
        if may_be_reopened {
            self.raise(Issue::new(IssueCode::OrderReopened));
        }
    }

    /// Whether the shop's order is known to have been inactive before the current snapshot, so that
    /// a purchase now is a deliberate reopening.
    fn was_inactive_in_shop(&self, ours: &OurOrder) -> bool {
        let was_cancelled_by_shop = ours.ledger.state().cancelled_by() == Some(CancelledBy::Shop);
        let is_already_waiting_to_reopen = self.has_issue(IssueCode::ReopenWaiting);
        let previous = self.facts.previous.as_ref();
        let previous_was_inactive = previous.is_some_and(|previous| !may_be_active(previous.stage));

        was_cancelled_by_shop || is_already_waiting_to_reopen || previous_was_inactive
    }

    /// Submits `orders.reopen`, or raises an issue that says why the order cannot be reopened, or
    /// not yet.
    fn reopen(&mut self, ours: &OurOrder) {
        let state = ours.ledger.state();
        let is_being_cancelled = matches!(state, OrderState::Cancelling(_));

        if state == OrderState::Abandoned {
            self.raise(cannot_reopen("An operator has abandoned it."));
            return;
        }

        if is_being_cancelled && !self.facts.erp.reopens {
            self.raise(cannot_reopen("This kind of ERP cannot reopen an order."));
            return;
        }

        if self.may_precede_cancellation() {
            self.refetch();
            let detail = "Its cancellation has the same date and may be newer. Save the order in the shop again.";
            self.raise(reopening_waits(detail).subject(SAME_SECOND));
            return;
        }

        if is_being_cancelled {
            let detail = "You don't need to do anything. The service reopens the order \
                          automatically once the ERP has responded to the cancellation.";
            self.raise(reopening_waits(detail));
            return;
        }

        if self.would_stay_fully_refunded(ours) {
            let detail =
                "It is fully refunded, so nothing is left to deliver. Cancel it in the shop again.";
            self.raise(reopening_waits(detail));
            return;
        }

        if self.needs_hold_to_reopen(ours) {
            if !self.facts.erp.can_stop_goods() {
                let detail = "It's on hold in the shop, and this kind of ERP can't hold goods. If \
                              it should ship, resume it in the shop. Otherwise, cancel it there \
                              again.";
                self.raise(reopening_waits(detail));
                return;
            }

            // The ERP isn't told of the hold of a cancelled order. The reopening then carries it.
            if !ours.ledger.on_hold() {
                self.submit_hold(InboxCommand::Hold(ours.version), true);
                return;
            }
        }

        let command = InboxCommand::Reopen(ours.reopened_version);
        if let Some(rejection) = self.submit(command, &json!({})) {
            self.raise(cannot_reopen(&rejection.detail));
        }
    }

    /// Whether the order would still be fully refunded after its reopening.
    ///
    /// An edit is applied only after the reopening, but a higher total already counts here. An
    /// order of 100 with a refund of 100 is not fully refunded if the shop has raised it to 130.
    fn would_stay_fully_refunded(&self, ours: &OurOrder) -> bool {
        let shop_total = self.facts.current.total.map(|(total, _)| total);

        let mut balance = self.expected_balance(ours);
        balance.total = balance.total.max(shop_total);
        balance.is_fully_refunded()
    }

    /// Whether the current snapshot, which looks like a reopening, may really be older than the
    /// cancellation. Shops date in whole seconds, and webhook events overtake each other.
    fn may_precede_cancellation(&self) -> bool {
        // A snapshot that we have fetched is the newest, whatever its date.
        if self.facts.event.kind == EventKind::Fetched {
            return false;
        }

        let Some(previous) = &self.facts.previous else {
            return false;
        };
        if previous.modified_at != self.facts.current.modified_at {
            return false;
        }

        // A further event with the same date does not remove a doubt that is already reported.
        let is_already_in_doubt = self
            .stored_issues(IssueCode::ReopenWaiting)
            .any(|(issue, _)| issue.subject == SAME_SECOND);

        is_already_in_doubt || matches!(previous.stage, Stage::Cancelled | Stage::Refunded)
    }
}

/// Whether the shop may expect an order in this stage to ship. A custom status can mean anything.
fn may_be_active(stage: Stage) -> bool {
    matches!(stage, Stage::Purchased | Stage::Unknown)
}

/// The issue of a reopening that is left to an operator.
fn cannot_reopen(detail: &str) -> Issue {
    Issue::new(IssueCode::OrderReopened).detail(detail)
}

/// The issue of a reopening that follows by itself once its obstacle is gone.
fn reopening_waits(detail: &str) -> Issue {
    Issue::new(IssueCode::ReopenWaiting).detail(detail)
}
