//! Decides what a snapshot of a shop's order leads to. No I/O and no clock.
//!
//! [`plan`] compares states instead of reacting to events: it returns what is missing for our order
//! to match the shop's. So it does not matter how often an event is processed, or which webhooks
//! were lost. The caller performs the first action that is not [`Action::Raise`], updates the
//! facts, and plans again until only issues are left. Those are then all the issues of the order.

use std::fmt;
use std::time::Duration;

use chrono::NaiveDate;
use connector::shop::{ShopRefund, Snapshot, Stage};
use model::ledger::Ledger;

use crate::connectors::Capabilities;
use crate::db::Timestamp;
use crate::id::OrderId;
use crate::issues::{Issue, IssueCode, State};
use crate::problem::Code;

mod changes;
mod import;
mod lifecycle;
mod payment;
mod reading;
mod refunds;
mod reopen;
#[cfg(test)]
mod tests;

/// Everything that a plan depends on.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The shop's settings.
    pub shop: ShopFacts,
    /// What the tenant's ERP can do.
    pub erp: Capabilities,
    /// The event that is being processed.
    pub event: EventFacts,
    /// The snapshot that was applied before; the same as `current` if the event brought none.
    pub previous: Option<Snapshot>,
    /// The newest snapshot.
    pub current: Snapshot,
    /// When `current` arrived.
    pub received_at: Timestamp,
    /// A newer snapshot that is waiting in the queue.
    pub queued: Option<Snapshot>,
    /// Our order, if it was imported.
    pub ours: Option<OurOrder>,
    /// The order's issues, including closed ones.
    pub issues: Vec<(Issue, State)>,
    /// When the database was restored from a backup, if that was recently.
    pub restored_at: Option<Timestamp>,
    /// The database's time.
    pub now: Timestamp,
    /// The results of the actions performed for this event so far.
    pub results: Results,
}

impl Facts {
    /// Whether the shop has deducted goods for an order that may yet become a purchase.
    pub(super) fn holds_stock(&self) -> bool {
        let Facts {
            current,
            shop,
            ours,
            ..
        } = self;
        let may_be_purchased =
            matches!(current.stage, Stage::Open | Stage::Failed | Stage::Unknown)
                && !current.deleted;
        let is_before_first_day = current
            .created_at
            .zip(shop.first_day)
            .is_some_and(|(at, day)| at.date() < day);
        current.stock_deducted && ours.is_none() && may_be_purchased && !is_before_first_day
    }
}

/// What a plan needs to know of the shop.
#[derive(Clone, Debug, Default)]
pub struct ShopFacts {
    /// The shop's channel.
    pub channel: String,
    /// Whether its API can be called.
    pub has_api: bool,
    /// Whether it is notified of shipments.
    pub is_notified: bool,
    /// Orders purchased before this day (UTC) are not imported.
    pub first_day: Option<NaiveDate>,
    /// Orders that were imported before this time may have been read without checkout fields.
    pub reading_changed_at: Option<Timestamp>,
    /// For how long idempotency keys, and the refund markers of version 0.1, are kept.
    pub key_retention: Duration,
}

/// What a plan needs to know of the event.
#[derive(Clone, Debug, Default)]
pub struct EventFacts {
    /// The subject of issues that each event raises anew.
    pub id: String,
    /// The shop's id of the order.
    pub external_order_id: String,
    /// What the event contributes.
    pub kind: EventKind,
}

/// What an event contributes to the facts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EventKind {
    /// `current`, as a new purchase.
    Placed,
    /// `current`, from any other webhook or from a poll.
    #[default]
    Updated,
    /// `current`, fetched by its id.
    Fetched,
    /// A snapshot that was not applied, because it is older than `current`.
    Stale(Box<Snapshot>),
    /// A payload that is not a snapshot, and why.
    Unreadable(String),
    /// An operator's confirmation that the order was purchased.
    Confirmed,
    /// Nothing yet: an operator wants the order to be fetched.
    FetchRequested,
    /// Nothing: something has changed on our side.
    Recheck,
}

/// Our order.
#[derive(Clone, Debug)]
pub struct OurOrder {
    /// Our id of the order, not the shop's.
    pub order_id: OrderId,
    /// The `Snapshot::identity` of the shop's order that it was imported from.
    pub identity: Option<String>,
    /// Its content, state, money and goods.
    pub ledger: Ledger,
    /// Whether its personal data was erased.
    pub erased: bool,
    /// Its version, for `If-Match`.
    pub version: i64,
    /// Its number in the ERP.
    pub erp_reference: Option<String>,
    /// Its version when it was last reopened.
    pub reopened_version: Option<i64>,
    /// The shop's ids of its refunds, and whether the inbox submitted each.
    pub refunds: Vec<(String, bool)>,
    /// Whether it has refunds, and has not changed since version 0.2 recorded them.
    pub has_only_old_refunds: bool,
    /// When it was imported.
    pub created_at: Timestamp,
    /// When its first shipment became known.
    pub shipped_at: Option<Timestamp>,
    /// When another client replaced it, if that is its current content.
    pub corrected_at: Option<Timestamp>,
    /// Whether an operator has corrected one of its addresses.
    pub has_corrected_address: bool,
}

impl OurOrder {
    /// Whether the order is still to be fulfilled, or may be once an operator has decided.
    fn is_active(&self) -> bool {
        self.ledger.state().is_active()
    }
}

/// The results of actions. A lookup is `None` until it was tried; its error is a message.
#[derive(Clone, Debug, Default)]
pub struct Results {
    /// Each submitted command, and its rejection if there was one.
    pub commands: Vec<(Step, Option<Rejection>)>,
    /// The result of [`Action::Refetch`].
    pub refetch: Option<Result<(), String>>,
    /// The result of [`Action::FetchRefunds`].
    pub refunds: Option<Result<Vec<ShopRefund>, String>>,
    /// The result of [`Action::FetchPurchaseDate`].
    pub purchase_date: Option<Result<Option<Timestamp>, String>>,
}

/// Why a command was not executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The error code; `None` if the command succeeded, but its effect is gone.
    pub code: Option<Code>,
    /// The explanation that an issue shows to the operator.
    pub detail: String,
}

/// A command of the inbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// `orders.create`.
    Create,
    /// `orders.put` on this version of the order.
    Replace(i64),
    /// `payments.create`.
    Pay,
    /// `orders.amend` on this version of the order.
    Amend(i64),
    /// `orders.cancel`, with [`OurOrder::reopened_version`]. Unlike the current version, that stays
    /// the same while the ERP declines, so the cancellation is not submitted over and over.
    Cancel(Option<i64>),
    /// `orders.reopen`, with [`OurOrder::reopened_version`].
    Reopen(Option<i64>),
    /// `orders.fulfil` on this version of the order.
    Fulfil(i64),
    /// `orders.hold`, which begins a hold, on this version of the order.
    Hold(i64),
    /// `orders.hold`, which ends a hold, on this version of the order.
    Release(i64),
    /// `refunds.withdraw` for the shop's refund with this id.
    WithdrawRefund(String),
    /// `refunds.create` for the shop's refund with this id.
    Refund(String),
}

impl fmt::Display for Step {
    /// The step's part of the idempotency key. Frozen: a retry finds its earlier effect by it.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Create => formatter.write_str("create"),
            Step::Replace(version) => write!(formatter, "change-{version}"),
            Step::Pay => formatter.write_str("paid"),
            Step::Amend(version) => write!(formatter, "amend-{version}"),
            Step::Cancel(None) => formatter.write_str("cancel"),
            Step::Cancel(Some(version)) => write!(formatter, "cancel-{version}"),
            Step::Reopen(None) => formatter.write_str("reopen"),
            Step::Reopen(Some(version)) => write!(formatter, "reopen-{version}"),
            Step::Fulfil(version) => write!(formatter, "fulfil-{version}"),
            Step::Hold(version) => write!(formatter, "hold-{version}"),
            Step::Release(version) => write!(formatter, "release-{version}"),
            Step::WithdrawRefund(id) => write!(formatter, "withdraw-{id}"),
            Step::Refund(id) => write!(formatter, "refund-{id}"),
        }
    }
}

/// Something to do about an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Submit a command with this JSON body.
    Submit(Step, String),
    /// Fetch the order from the shop, and queue it as an event.
    Refetch,
    /// Fetch the lines and dates of the order's refunds.
    FetchRefunds,
    /// Fetch the time of the purchase.
    FetchPurchaseDate,
    /// The order has this issue. If an operator has closed it, it stays closed.
    Raise(Issue),
}

/// Returns what has to be done about an order, in order.
#[must_use]
pub fn plan(facts: &Facts) -> Vec<Action> {
    let mut plan = Plan {
        facts,
        actions: Vec::new(),
    };
    plan.check_event();
    let current = &facts.current;
    if current.status.is_empty() && !current.deleted {
        // Keep the order's issues: its snapshot has expired, so nothing can be decided.
        plan.keep_order_issues();
        return plan.actions;
    }
    match &facts.ours {
        None => plan.import(),
        Some(ours) if plan.is_id_reused(ours) => plan.block_reused_id(),
        Some(ours) => plan.update(ours),
    }
    plan.actions
}

struct Plan<'a> {
    facts: &'a Facts,
    actions: Vec<Action>,
}

impl<'a> Plan<'a> {
    /// Handles an event whose payload was not applied.
    fn check_event(&mut self) {
        let Facts {
            event,
            previous,
            current,
            ..
        } = self.facts;
        match &event.kind {
            EventKind::Unreadable(detail) => {
                self.raise(Issue::new(IssueCode::EventUnreadable).detail(detail))
            }
            EventKind::Stale(stale) => self.check_stale(stale),
            EventKind::FetchRequested => self.refetch(),
            _ => {}
        }
        if !matches!(
            event.kind,
            EventKind::Placed | EventKind::Updated | EventKind::Fetched
        ) {
            self.keep(&[IssueCode::EventUnreadable]);
        }
        let is_newer = previous
            .as_ref()
            .is_none_or(|previous| current.modified_at > previous.modified_at);
        if !(is_newer && current.modified_at.is_some()
            || matches!(event.kind, EventKind::Fetched | EventKind::Confirmed))
        {
            self.keep(&[IssueCode::StaleSnapshot]);
        }
    }

    /// A stale snapshot was usually just overtaken, but the shop's clock may have been put back.
    fn check_stale(&mut self, stale: &Snapshot) {
        let date = stale
            .modified_at
            .map(crate::db::rfc3339)
            .unwrap_or_default();
        let issue = |what: &str| {
            Issue::new(IssueCode::StaleSnapshot)
                .subject(&date)
                .value(what)
        };
        match (&self.facts.results.refetch, self.what_it_adds(stale)) {
            (None, _) if self.facts.shop.has_api => self.actions.push(Action::Refetch),
            (None, Some(what)) => self.raise(issue(what)),
            (Some(Err(error)), what) => self.raise(issue(what.unwrap_or("a state")).detail(error)),
            (None, None) | (Some(Ok(())), _) => {}
        }
    }

    fn what_it_adds(&self, stale: &Snapshot) -> Option<&'static str> {
        let current = &self.facts.current;
        let ours = self.facts.ours.as_ref();
        let is_cancellation = stale.stage == Stage::Cancelled && current.stage != Stage::Cancelled;
        if ours.is_none()
            && stale.stage == Stage::Purchased
            && matches!(current.stage, Stage::Open | Stage::Failed)
        {
            Some("a purchase")
        } else if stale.payment.is_some() && current.payment.is_none() {
            Some("a payment")
        } else if stale
            .refund_ids
            .iter()
            .any(|id| !current.refund_ids.contains(id))
        {
            Some("a refund")
        } else if is_cancellation && ours.is_some_and(OurOrder::is_active) {
            Some("a cancellation")
        } else {
            None
        }
    }

    fn is_id_reused(&self, ours: &OurOrder) -> bool {
        let identities = ours
            .identity
            .as_ref()
            .zip(self.facts.current.identity.as_ref());
        self.has(IssueCode::OrderIdReused)
            || identities.is_some_and(|(ours, theirs)| ours != theirs)
    }

    /// A cancellation or refund of the new order would hit the old order's customer.
    fn block_reused_id(&mut self) {
        let current = &self.facts.current;
        // A purchase raises a new issue, even if an operator closed the one raised at checkout.
        let subject = if current.stage == Stage::Purchased {
            "purchased"
        } else {
            ""
        };
        let is_known = self
            .all(IssueCode::OrderIdReused)
            .any(|(issue, _)| issue.subject == subject);
        if !is_known && (current.stage == Stage::Purchased || !self.has(IssueCode::OrderIdReused)) {
            self.raise(
                Issue::new(IssueCode::OrderIdReused)
                    .subject(subject)
                    .value(&current.status),
            );
        }
        self.keep_order_issues();
    }

    /// Submits a command, unless that was done for this event. In that case its effect is missing
    /// from the facts, and the reason is returned.
    fn submit(&mut self, step: Step, body: &impl ToString) -> Option<Rejection> {
        let Some((_, rejection)) = self
            .facts
            .results
            .commands
            .iter()
            .find(|(done, _)| *done == step)
        else {
            let action = Action::Submit(step, body.to_string());
            if !self.actions.contains(&action) {
                self.actions.push(action);
            }
            return None;
        };
        let detail = if matches!(step, Step::Cancel(_)) {
            "The ERP does not cancel it."
        } else {
            "The command had no effect."
        };
        Some(rejection.clone().unwrap_or_else(|| Rejection {
            code: None,
            detail: detail.to_owned(),
        }))
    }

    /// Whether a command of this kind was submitted for this event.
    fn has_submitted(&self, is_meant: impl Fn(&Step) -> bool) -> bool {
        self.facts
            .results
            .commands
            .iter()
            .any(|(step, _)| is_meant(step))
    }

    /// Fetches the order once, if the shop has an API.
    fn refetch(&mut self) {
        if self.facts.shop.has_api && self.facts.results.refetch.is_none() {
            self.actions.push(Action::Refetch);
        }
    }

    fn raise(&mut self, issue: Issue) {
        let is_same = |action: &Action| match action {
            Action::Raise(other) => other.is(&issue),
            _ => false,
        };
        if !self.actions.iter().any(is_same) {
            self.actions.push(Action::Raise(issue));
        }
    }

    /// Leaves the existing issues with these codes as they are.
    fn keep(&mut self, codes: &[IssueCode]) {
        self.keep_where(|issue, _| codes.contains(&issue.code));
    }

    fn keep_where(&mut self, is_kept: impl Fn(&Issue, State) -> bool) {
        for (issue, state) in &self.facts.issues {
            if is_kept(issue, *state) {
                self.raise(issue.clone());
            }
        }
    }

    /// Keeps all issues except those about events.
    fn keep_order_issues(&mut self) {
        self.keep_where(|issue, _| !issue.code.is_about_event());
    }

    fn all(&self, code: IssueCode) -> impl Iterator<Item = &'a (Issue, State)> + use<'a> {
        self.facts
            .issues
            .iter()
            .filter(move |(issue, _)| issue.code == code)
    }

    fn has(&self, code: IssueCode) -> bool {
        self.all(code).next().is_some()
    }

    fn find(&self, code: IssueCode, state: State) -> Option<&'a Issue> {
        self.all(code)
            .find(|(_, found)| *found == state)
            .map(|(issue, _)| issue)
    }

    /// When the shop made the change that led to `current`, at the latest.
    fn changed_at(&self) -> Timestamp {
        let Facts {
            current,
            received_at,
            ..
        } = self.facts;
        current
            .modified_at
            .filter(|_| !current.deleted)
            .map_or(*received_at, |at| at.min(*received_at))
    }
}
