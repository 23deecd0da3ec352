//! Events that cannot be taken at face value: unreadable ones, stale ones, and those about another
//! order with the same id.

use connector::shop::{Snapshot, Stage};
use order_service::db;
use order_service::issues::{Issue, IssueCode};

use super::{EventKind, InboxPlanner, OurOrder};

impl InboxPlanner<'_> {
    /// Deals with an event that brought no usable snapshot, and decides whether the issues of
    /// earlier such events stay.
    pub(super) fn check_event(&mut self) {
        let kind = &self.facts.event.kind;
        match kind {
            EventKind::Unreadable(detail) => {
                let advice = if self.facts.ours.is_some() {
                    "This order was already imported, so don't enter it in the ERP again. Look for \
                     its latest change in the shop, make that change in the ERP by hand, then \
                     choose Done."
                } else {
                    "The order wasn't imported. If it's to be delivered, enter it in the ERP by \
                     hand, then choose Done."
                };
                let issue = Issue::new(IssueCode::EventUnreadable).detail(detail);
                self.raise(issue.advice(advice));
            }
            EventKind::Stale(stale) => self.check_stale_snapshot(stale),
            EventKind::FetchRequested => self.refetch(),
            _ => {}
        }

        // A snapshot has the whole order, so it makes up for an earlier unreadable event. It is
        // applied only if it has everything that the shop had lost.
        if !kind.brings_snapshot() {
            self.keep_issues(&[IssueCode::EventUnreadable, IssueCode::LostInShop]);
        }

        // The doubt about which snapshot is the newest ends with a later date, with a snapshot that
        // we have fetched, or with an operator's confirmation.
        let ends_doubt =
            self.has_later_date() || matches!(kind, EventKind::Fetched | EventKind::Confirmed);
        if !ends_doubt {
            self.keep_issues(&[IssueCode::StaleSnapshot]);
        }
    }

    /// Whether the current snapshot has a date, and no previous snapshot has that date or a later
    /// one.
    fn has_later_date(&self) -> bool {
        let Some(modified_at) = self.facts.current.modified_at else {
            return false;
        };

        match &self.facts.previous {
            Some(previous) => previous.modified_at.is_none_or(|at| at < modified_at),
            None => true,
        }
    }

    /// Makes sure that nothing is lost with a snapshot that was not applied because of its date.
    ///
    /// Usually a newer webhook event has just overtaken the snapshot. But if the shop's clock was
    /// put back, the snapshot that looks stale is really the newest. Fetching the order shows which
    /// is true. If that is impossible, an operator has to look.
    fn check_stale_snapshot(&mut self, stale: &Snapshot) {
        let date = stale.modified_at.map_or_default(db::rfc3339);
        let issue = Issue::new(IssueCode::StaleSnapshot).subject(&date);
        let news = self.news_in_stale_snapshot(stale);

        match &self.facts.results.refetch {
            None if self.facts.shop.has_api => self.refetch(),
            // The shop has no API. Only a snapshot with important news is worth an issue.
            None => {
                if let Some(news) = news {
                    self.raise(issue.value(news));
                }
            }
            // The fetched order is queued as an event of its own.
            Some(Ok(())) => {}
            Some(Err(error)) => self.raise(issue.value(news.unwrap_or("a state")).detail(error)),
        }
    }

    /// Names the first important thing that a stale snapshot has and the current snapshot lacks.
    fn news_in_stale_snapshot(&self, stale: &Snapshot) -> Option<&'static str> {
        let current = &self.facts.current;
        let ours = self.facts.ours.as_ref();

        let adds_purchase =
            stale.stage == Stage::Purchased && matches!(current.stage, Stage::Open | Stage::Failed);
        if adds_purchase && ours.is_none() {
            return Some("a purchase");
        }

        if stale.payment.is_some() && current.payment.is_none() {
            return Some("a payment");
        }

        let adds_refund = stale
            .refund_ids
            .iter()
            .any(|id| !current.refund_ids.contains(id));
        if adds_refund {
            return Some("a refund");
        }

        let adds_cancellation =
            stale.stage == Stage::Cancelled && current.stage != Stage::Cancelled;
        if adds_cancellation && ours.is_some_and(OurOrder::is_active) {
            return Some("a cancellation");
        }

        None
    }

    /// Whether the shop has given the id of our order to another order, as it may after it was
    /// restored from a backup. Once that has raised an issue, the id counts as reused for good.
    pub(super) fn is_id_reused(&self, ours: &OurOrder) -> bool {
        if self.has_issue(IssueCode::OrderIdReused) {
            return true;
        }

        match (&ours.identity, &self.facts.current.identity) {
            (Some(imported), Some(current)) => imported != current,
            _ => false,
        }
    }

    /// Reports a reused id, and submits no command: a cancellation or a refund of the new order
    /// would hit the customer of the old order.
    pub(super) fn block_reused_id(&mut self) {
        const PURCHASED: &str = "purchased";

        let current = &self.facts.current;
        let issue = Issue::new(IssueCode::OrderIdReused).value(&current.status);

        if current.stage == Stage::Purchased {
            // The purchase is an issue of its own, because an operator may have closed the issue
            // that was raised while the new order was still in the checkout.
            let is_reported = self
                .stored_issues(IssueCode::OrderIdReused)
                .any(|(stored, _)| stored.subject == PURCHASED);
            if !is_reported {
                self.raise(issue.subject(PURCHASED));
            }
        } else if !self.has_issue(IssueCode::OrderIdReused) {
            self.raise(issue);
        }

        self.keep_order_issues();
    }
}
