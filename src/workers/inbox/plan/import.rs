//! Whether an order that we do not have is imported.

use std::time::Duration;

use connector::shop::{Snapshot, Stage};
use model::ledger::Balance;
use rust_decimal::Decimal;

use super::{Action, EventKind, Facts, Plan, Step};
use crate::body::Body;
use crate::db::Timestamp;
use crate::issues::{Issue, IssueCode, State};

/// For this long after the first day begins, a webhook of the day before may just be late.
const LATE_WEBHOOK: Duration = Duration::from_hours(1);

/// An order that came back after its delivery was sold all the same, and is imported. Its refund
/// then calls it off, because the ERP has no parcel of it.
fn is_sale(snapshot: &Snapshot) -> bool {
    snapshot.stage == Stage::Purchased || (snapshot.stage == Stage::Refunded && snapshot.completed)
}

/// A failed order is not imported until it is paid after all.
pub(super) fn is_called_off(snapshot: &Snapshot) -> bool {
    snapshot.deleted
        || matches!(snapshot.stage, Stage::Cancelled | Stage::Failed)
        || (snapshot.stage == Stage::Refunded && !snapshot.completed)
}

impl Plan<'_> {
    pub(super) fn import(&mut self) {
        let Facts {
            current,
            previous,
            queued,
            event,
            ..
        } = self.facts;
        if event.kind == EventKind::Confirmed && !is_called_off(current) {
            return self.create();
        }
        // Keep closed import issues: the operator may have entered the order in the ERP by hand.
        self.keep_where(|issue, state| state == State::Closed && issue.code.blocks_import());
        let state = |snapshot: &Snapshot| (snapshot.modified_at, snapshot.stage, snapshot.deleted);
        if self.was_handled_by_operator() && previous.as_ref().map(state) == Some(state(current)) {
            return self.keep_where(|issue, _| issue.code.blocks_import());
        }
        if self.check_same_second() {
            return;
        }
        if is_called_off(current) {
            return self.skip_called_off();
        }
        if current.stage == Stage::Open {
            return;
        }
        if self.is_backdated() {
            return self.raise(Issue::new(IssueCode::PurchaseBackdated));
        }
        if !self.check_first_day() {
            return;
        }
        if current.stage == Stage::Unknown && !self.was_purchased() {
            self.keep(&[IssueCode::ImportUnconfirmed]);
            return self.raise(Issue::new(IssueCode::UnknownStatus).value(&current.status));
        }
        if self.was_handled_by_operator() {
            let status = &current.status;
            return self.raise(
                Issue::new(IssueCode::ImportUnconfirmed)
                    .subject(status)
                    .value(status),
            );
        }
        // Do not import an order that a queued event calls off, as after an outage.
        // After an edit, though, the refund may only have returned the difference.
        let ends_it = |queued: &Snapshot| {
            is_called_off(queued) && (queued.deleted || queued.total == current.total)
        };
        if !queued.as_ref().is_some_and(ends_it) || self.is_early(self.began_at()) {
            self.create();
        }
    }

    /// Shops date in whole seconds, so a purchase and a cancellation with one date can be in either
    /// order. Guessing would lose a paid order or ship a cancelled one. Returns whether to hold
    /// off.
    fn check_same_second(&mut self) -> bool {
        const SUBJECT: &str = "same-second";
        let Facts {
            current,
            previous,
            event,
            ..
        } = self.facts;
        let earlier = previous
            .as_ref()
            .filter(|previous| previous.modified_at == current.modified_at);
        let contradicted = match (earlier.map(|earlier| earlier.stage), current.stage) {
            _ if current.modified_at.is_none() || event.kind == EventKind::Fetched => None,
            (Some(Stage::Purchased), Stage::Cancelled | Stage::Failed) => Some("a purchase"),
            (Some(Stage::Cancelled | Stage::Failed), Stage::Purchased) => Some("a cancellation"),
            _ => None,
        };
        if let Some(what) = contradicted {
            self.refetch();
            let detail = "Both versions have the same date, so either may be the newer one.";
            self.raise(
                Issue::new(IssueCode::StaleSnapshot)
                    .subject(SUBJECT)
                    .value(what)
                    .detail(detail),
            );
        }
        // `check_event` keeps the issue until a newer or a fetched snapshot settles the question.
        self.actions
            .iter()
            .any(|action| matches!(action, Action::Raise(issue) if issue.subject == SUBJECT))
    }

    fn create(&mut self) {
        match &self.facts.current.order {
            Err(detail) => self.raise(Issue::new(IssueCode::OrderUnreadable).detail(detail)),
            Ok(_) if self.facts.current.anonymized => {
                let detail = "The shop anonymised the order before its import. If the ERP needs it, enter it by hand.";
                self.raise(Issue::new(IssueCode::OrderUnreadable).detail(detail));
            }
            Ok(order) => {
                if let Some(line) = self.facts.current.ambiguous_lines.first() {
                    self.raise(Issue::new(IssueCode::ImportRejected).detail(&line.detail));
                } else if let Some(rejection) = self.submit(Step::Create, &order.to_json()) {
                    self.raise(Issue::new(IssueCode::ImportRejected).detail(&rejection.detail));
                }
            }
        }
    }

    fn skip_called_off(&mut self) {
        let Facts {
            current,
            previous,
            restored_at,
            ..
        } = self.facts;
        let is_before_first_day = self.is_before_first_day();
        let was_sale = is_sale(current)
            || (current.stage == Stage::Unknown && previous.as_ref().is_some_and(is_sale));
        if self.has(IssueCode::MissingAfterRestore) {
            self.keep(&[IssueCode::MissingAfterRestore]);
        } else if restored_at.is_some_and(|at| self.began_at() < at)
            && is_before_first_day != Some(true)
        {
            // Ask an operator: the order may have been exported after the backup was made.
            self.raise(Issue::new(IssueCode::MissingAfterRestore));
        } else if current.deleted && self.has(IssueCode::DeletedBeforeImport) {
            self.keep(&[IssueCode::DeletedBeforeImport]);
        } else if current.deleted && was_sale && is_before_first_day == Some(false) {
            self.raise(Issue::new(IssueCode::DeletedBeforeImport));
        } else if current.stage == Stage::Cancelled
            && !current.deleted
            && is_before_first_day == Some(false)
        {
            self.check_kept_payment();
        } else if current.deleted {
            self.keep(&[IssueCode::PaidNotRefunded]);
        }
    }

    /// Cancelling returns no money, whether or not the order was imported.
    fn check_kept_payment(&mut self) {
        let current = &self.facts.current;
        let Some((total, currency)) = current.total.filter(|_| current.payment.is_some()) else {
            return;
        };
        let refunded: Decimal = current
            .refunds
            .iter()
            .flatten()
            .map(|refund| refund.amount)
            .sum();
        let kept = Balance {
            paid: total,
            refunded,
            ..Balance::default()
        }
        .net_paid();
        if kept > Decimal::ZERO {
            let issue = Issue::new(IssueCode::PaidNotRefunded).amount(kept, currency);
            self.raise(issue.detail(
                "The order was cancelled before it was imported. Refund that in the shop.",
            ));
        }
    }

    fn was_handled_by_operator(&self) -> bool {
        IssueCode::matching(IssueCode::blocks_import)
            .iter()
            .any(|code| self.find(*code, State::Closed).is_some())
    }

    /// Whether an order with a custom status is known to have been purchased earlier.
    fn was_purchased(&self) -> bool {
        let Facts {
            previous, event, ..
        } = self.facts;
        let has_evidence = previous.as_ref().is_some_and(is_sale)
            || matches!(&event.kind, EventKind::Stale(stale) if is_sale(stale))
            || self.has(IssueCode::OrderUnreadable)
            || self.has(IssueCode::ImportRejected);
        has_evidence && !self.was_handled_by_operator()
    }

    /// Whether the purchase has happened just now, as far as the events show.
    fn is_new_purchase(&self) -> bool {
        let Facts {
            previous, event, ..
        } = self.facts;
        event.kind == EventKind::Placed
            || previous
                .as_ref()
                .is_some_and(|previous| previous.stage == Stage::Open)
    }

    fn began_at(&self) -> Timestamp {
        let Facts {
            current,
            received_at,
            ..
        } = self.facts;
        current
            .created_at
            .or(current.modified_at)
            .unwrap_or(*received_at)
    }

    fn is_early(&self, moment: Timestamp) -> bool {
        self.facts
            .shop
            .first_day
            .is_some_and(|first_day| moment.date() < first_day)
    }

    fn is_backdated(&self) -> bool {
        let Facts {
            current,
            received_at,
            ..
        } = self.facts;
        let is_odd = self.is_new_purchase()
            && current.modified_at.is_some_and(|at| self.is_early(at))
            && !self.is_early(*received_at - LATE_WEBHOOK);
        self.is_early(self.began_at()) && (is_odd || self.has(IssueCode::PurchaseBackdated))
    }

    /// Whether the order was purchased before the first day; `None` if only the shop knows. A
    /// checkout can begin the day before, and last year's order can be edited today.
    fn is_before_first_day(&self) -> Option<bool> {
        let current = &self.facts.current;
        let payment = current.payment.as_ref();
        // These issues are raised only for orders that have passed this check.
        let has_passed = [
            IssueCode::OrderUnreadable,
            IssueCode::ImportRejected,
            IssueCode::UnknownStatus,
        ]
        .into_iter()
        .any(|code| self.has(code));
        let mut dates = current
            .modified_at
            .into_iter()
            .chain(payment.map(|paid| paid.paid_at));
        if !self.is_early(self.began_at()) {
            Some(false)
        } else if dates.any(|at| self.is_early(at)) {
            Some(true)
        } else if has_passed || self.is_new_purchase() || payment.is_some_and(|paid| !paid.deferred)
        {
            Some(false)
        } else {
            None
        }
    }

    /// Returns whether the order is known to be from the first day or later.
    fn check_first_day(&mut self) -> bool {
        if let Some(is_before) = self.is_before_first_day() {
            return !is_before;
        }
        let unknown = Issue::new(IssueCode::PurchaseDateUnknown);
        match &self.facts.results.purchase_date {
            // Skip the order if there is no API: a new purchase has its own webhook topic.
            None if !self.facts.shop.has_api => {}
            None => self.actions.push(Action::FetchPurchaseDate),
            Some(Ok(Some(purchased_at))) => return !self.is_early(*purchased_at),
            Some(Ok(None)) => self.raise(unknown),
            Some(Err(error)) => self.raise(unknown.detail(error)),
        }
        false
    }
}
