//! An order that is cancelled here and active in the shop.

use connector::shop::Stage;
use model::ledger::OrderState;
use serde_json::json;

use super::import::is_called_off;
use super::{EventKind, Facts, OurOrder, Plan, Step};
use crate::issues::{Issue, IssueCode, State};
use crate::store::order::CancelledBy;

const REOPEN_ISSUES: &[IssueCode] = &[IssueCode::OrderReopened, IssueCode::ReopenWaiting];

/// The subject of a reopening that has the same date as its cancellation.
const SAME_SECOND: &str = "same-second";

impl Plan<'_> {
    pub(super) fn check_reopened(&mut self, ours: &OurOrder) {
        let Facts {
            current,
            previous,
            queued,
            received_at,
            ..
        } = self.facts;
        if current.deleted
            || ours.erased
            || !matches!(current.stage, Stage::Purchased | Stage::Unknown)
        {
            return;
        }
        // The operator may have created a new order, as the issue says.
        let is_left_to_operator = self.has(IssueCode::OrderReopened)
            || self.find(IssueCode::ReopenWaiting, State::Closed).is_some();
        if is_left_to_operator || current.stage == Stage::Unknown {
            return self.keep(REOPEN_ISSUES);
        }
        let was = previous.as_ref().map(|previous| previous.stage);
        let is_certain = ours.ledger.state().cancelled_by() == Some(CancelledBy::Shop)
            || self.has(IssueCode::ReopenWaiting)
            || was.is_some_and(|stage| !matches!(stage, Stage::Purchased | Stage::Unknown));
        if is_certain {
            if !queued.as_ref().is_some_and(is_called_off) {
                self.reopen(ours);
            }
        } else if was.map_or(*received_at > ours.created_at, |stage| {
            stage == Stage::Unknown
        }) {
            // The shop may have reopened it, or never have heard of the cancellation.
            self.raise(Issue::new(IssueCode::OrderReopened));
        }
    }

    fn reopen(&mut self, ours: &OurOrder) {
        let erp = self.facts.erp;
        let waiting = |detail| Issue::new(IssueCode::ReopenWaiting).detail(detail);
        let impossible = |detail: &str| Issue::new(IssueCode::OrderReopened).detail(detail);
        // An edit is applied only after the reopening, but a higher total already counts.
        let mut balance = self.expected_balance(ours);
        balance.total = balance
            .total
            .max(self.facts.current.total.map(|(total, _)| total));
        let issue = match ours.ledger.state() {
            OrderState::Abandoned => impossible("An operator has abandoned it."),
            OrderState::Cancelling(_) if !erp.reopens => {
                impossible("This kind of ERP cannot reopen an order.")
            }
            _ if self.may_precede_cancellation() => {
                self.refetch();
                waiting("Its cancellation has the same date and may be newer. Save the order in the shop again.")
                    .subject(SAME_SECOND)
            }
            OrderState::Cancelling(_) => {
                waiting("That follows when the ERP has responded to the cancellation.")
            }
            _ if !balance.is_fully_refunded() => {
                let Some(rejection) = self.submit(Step::Reopen(ours.reopened_version), &json!({}))
                else {
                    return;
                };
                impossible(&rejection.detail)
            }
            _ => waiting(
                "It is refunded in full. Delete a refund in the shop, or cancel it there again.",
            ),
        };
        self.raise(issue);
    }

    /// Shops date in whole seconds, and webhooks overtake each other.
    fn may_precede_cancellation(&self) -> bool {
        let Facts {
            current,
            previous,
            event,
            ..
        } = self.facts;
        let same_date = previous
            .as_ref()
            .filter(|previous| previous.modified_at == current.modified_at);
        let was_in_doubt = self
            .all(IssueCode::ReopenWaiting)
            .any(|(issue, _)| issue.subject == SAME_SECOND);
        event.kind != EventKind::Fetched
            && same_date.is_some_and(|previous| {
                was_in_doubt || matches!(previous.stage, Stage::Cancelled | Stage::Refunded)
            })
    }
}
