//! An order of which the customer has paid only a deposit.
//!
//! The shop gives it a date of payment and keeps the whole price as its total, without saying how
//! much was paid. So the order counts as unpaid until it gets a status that only a paid order has.

use std::borrow::Cow;

use connector::shop::{Snapshot, Stage};
use order_service::issues::{Issue, IssueCode};

use super::{EventKind, InboxFacts, InboxPlanner};

impl InboxFacts {
    /// Whether the shop's date of payment is only that of a deposit. The inbox stores this, because
    /// the date outlasts the status of a deposit.
    pub(crate) fn has_only_deposit(&self) -> bool {
        if is_paid_in_full(&self.current) {
            return false;
        }

        let stale = match &self.event.kind {
            EventKind::Stale(stale) => Some(&**stale),
            _ => None,
        };
        let shows_deposit = [Some(&self.current), self.previous.as_ref(), stale]
            .into_iter()
            .flatten()
            .any(|snapshot| snapshot.awaits_balance);

        // A payment that was recorded before we knew of the deposit stands.
        let ours = self.ours.as_ref();
        let is_unpaid = ours.is_none_or(|ours| ours.ledger.paid().is_zero());

        self.had_only_deposit || (shows_deposit && is_unpaid)
    }
}

fn is_paid_in_full(snapshot: &Snapshot) -> bool {
    let payment = snapshot.payment.as_ref();
    payment.is_some_and(|payment| payment.has_paid_status)
}

/// Returns the facts without the payment that a deposit looks like.
pub(super) fn without_payment(facts: &InboxFacts) -> Cow<'_, InboxFacts> {
    if !facts.has_only_deposit() {
        return Cow::Borrowed(facts);
    }

    let mut facts = facts.clone();
    let stale = match &mut facts.event.kind {
        EventKind::Stale(stale) => Some(&mut **stale),
        _ => None,
    };
    let snapshots = [Some(&mut facts.current), facts.previous.as_mut(), stale];

    for snapshot in snapshots.into_iter().flatten() {
        if !is_paid_in_full(snapshot) {
            snapshot.payment = None;
            snapshot.on_hold |= snapshot.awaits_balance;
        }
    }
    Cow::Owned(facts)
}

impl InboxPlanner<'_> {
    /// Raises an issue if the order is cancelled or refunded, because no ledger has its deposit.
    pub(super) fn check_deposit(&mut self) {
        if !self.facts.has_only_deposit() {
            return;
        }

        let current = &self.facts.current;
        let ours = self.facts.ours.as_ref();
        let is_cancelled_here = ours.is_some_and(|ours| ours.ledger.state().is_cancelled());

        let change = if current.stage == Stage::Cancelled || is_cancelled_here {
            "cancelled"
        } else if current.stage == Stage::Refunded || !current.refund_ids.is_empty() {
            "refunded"
        } else {
            return;
        };

        let issue = Issue::new(IssueCode::DepositNotRecorded);
        self.raise(issue.subject(change).value(change));
    }
}
