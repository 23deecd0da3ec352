//! The inbox's planner: decides what a snapshot of a shop's order leads to. No I/O and no clock.
//!
//! [`plan`] compares states instead of reacting to events. If the shop's order is paid and our
//! order has no payment, it returns the command that records the payment. So it does not matter how
//! often an event is processed, or which webhook events were lost.
//!
//! The caller performs the first action that is not [`InboxAction::Raise`], updates the facts, and
//! plans again until only issues are left. Those replace the issues that the inbox had raised for
//! the order, so an issue ends unless the plan raises it again or *keeps* it.

use std::time::Duration;

use chrono::NaiveDate;
use connector::erp::Capabilities;
use connector::erp::bookkeeping::Bookkeeping;
use connector::shop::{ShippedStatuses, ShopRefund, Snapshot, Stage};
use ledger::{Ledger, OrderState};
use order_service::connections::shop::shipped::ShopShipment;
use order_service::connections::time_zone::{self, Tz};
use order_service::db::Timestamp;
use order_service::id::OrderId;
use order_service::issues::{Issue, IssueCode, IssueState};
use order_service::orders::rows::manual_booking::{ManualBooking, ManualKind};
use order_service::problem::Code;

mod changes;
mod checkout;
mod command;
mod decimals;
mod deposit;
mod event;
mod holds;
mod import;
mod legacy;
mod lifecycle;
mod payment;
mod reading;
mod refund_amounts;
mod refund_taxes;
mod refunds;
mod reopen;
pub mod restore;
mod shipped;
#[cfg(test)]
mod tests;

pub use command::InboxCommand;
pub(crate) use holds::notice_of_wait;
pub(crate) use refunds::{GATEWAY_CALL, may_be_calling_gateway};

/// Everything that a plan depends on.
#[derive(Clone, Debug, Default)]
pub struct InboxFacts {
    /// The shop's settings.
    pub shop: ShopFacts,
    /// What the tenant's ERP can do.
    pub erp: Capabilities,
    /// What the service books in that ERP.
    pub bookkeeping: Bookkeeping,
    /// The event that is being processed.
    pub event: EventFacts,
    /// The snapshot that was applied before; the same as `current` if the event brought none.
    pub previous: Option<Snapshot>,
    /// The status of the snapshot that was applied before, which outlives that snapshot. `None` if
    /// it isn't known.
    pub previous_status: Option<String>,
    /// Whether the order had a snapshot before this event, which has expired.
    pub has_expired_snapshot: bool,
    /// Whether, before this event, the shop's date of payment was only that of a deposit.
    pub had_only_deposit: bool,
    /// What had been decided, before this event, about goods that the shop calls shipped.
    pub shipment: Option<ShopShipment>,
    /// The newest snapshot.
    pub current: Snapshot,
    /// The checkout fields of `current` that nothing reads, and that look like a part of an address.
    pub unread_fields: Vec<UnreadAddressField>,
    /// When `current` arrived.
    pub received_at: Timestamp,
    /// A newer snapshot that is waiting in the queue.
    pub queued: Option<Snapshot>,
    /// Our order, if it was imported.
    pub ours: Option<OurOrder>,
    /// The order's issues, including closed ones.
    pub issues: Vec<(Issue, IssueState)>,
    /// When the database was restored from a backup, if that was recently.
    pub restored_at: Option<Timestamp>,
    /// The database's time.
    pub now: Timestamp,
    /// The commands that were executed for this event, also by another process or an earlier try.
    pub executed: Vec<InboxCommand>,
    /// The results of the actions performed for this event so far.
    pub results: ActionResults,
}

impl InboxFacts {
    /// Whether the shop has deducted goods from its stock for an order that is not imported, but
    /// may yet become a purchase. The ERP does not know of those goods, so the stock sync subtracts
    /// them.
    pub(super) fn holds_stock(&self) -> bool {
        let current = &self.current;
        if !current.stock_deducted || current.deleted || self.ours.is_some() {
            return false;
        }

        let may_be_purchased =
            matches!(current.stage, Stage::Open | Stage::Failed | Stage::Unknown);
        let began_before_first_day = current
            .created_at
            .is_some_and(|at| self.shop.is_before_first_day(at));

        may_be_purchased && !began_before_first_day
    }
}

/// A checkout field that nothing reads, and that looks like a part of an address.
#[derive(Clone, Debug)]
pub struct UnreadAddressField {
    /// The subject of the issues about the field.
    pub subject: String,
    /// Its key, and what it looks like.
    pub description: String,
    /// Whether an operator has closed the shop's issue about the field.
    pub is_dismissed: bool,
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
    /// Its statuses that mean that an order's goods have left.
    pub shipped: ShippedStatuses,
    /// Orders purchased before this day are not imported.
    pub first_day: Option<NaiveDate>,
    /// The time zone in which that day begins.
    pub zone: Tz,
    /// When it was first connected.
    pub connected_at: Timestamp,
    /// Orders that were imported before this time may have been read without checkout fields, or
    /// without the telephone number of an address.
    pub reading_changed_at: Option<Timestamp>,
    /// For how long idempotency keys are kept. An older refund is never sent.
    pub key_retention: Duration,
}

impl ShopFacts {
    /// Whether a moment lies before the first day whose orders are imported.
    fn is_before_first_day(&self, moment: Timestamp) -> bool {
        self.first_day
            .is_some_and(|first_day| time_zone::day(self.zone, moment) < first_day)
    }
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
    /// A snapshot that was not applied, because the shop has [lost](restore) a part of `current`.
    RolledBack(Box<Snapshot>),
    /// A payload that is not a snapshot, and why.
    Unreadable(String),
    /// An operator's confirmation that the order was purchased.
    Confirmed,
    /// Nothing yet: an operator wants the order to be fetched.
    FetchRequested,
    /// Nothing: something has changed on our side.
    Recheck,
}

impl EventKind {
    /// Whether `current` is the event's own snapshot.
    fn brings_snapshot(&self) -> bool {
        matches!(
            self,
            EventKind::Placed | EventKind::Updated | EventKind::Fetched
        )
    }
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
    /// What staff have booked by hand, and the service must never send.
    pub manual_bookings: Vec<ManualBooking>,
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

    /// Whether the ERP has the order as an active sale, or the order is on its way there.
    fn is_in_erp_or_on_its_way(&self) -> bool {
        let state = self.ledger.state();
        state.is_in_erp() || state == OrderState::Accepted
    }

    /// Whether the shop's refund with this id was recorded by a command.
    fn has_refund(&self, refund_id: &str) -> bool {
        self.refunds.iter().any(|(id, _)| id == refund_id)
    }

    /// Whether staff have booked the shop's payment by hand.
    fn is_payment_booked_by_hand(&self) -> bool {
        let mut bookings = self.manual_bookings.iter();
        bookings.any(|booking| booking.kind == ManualKind::Payment)
    }

    /// Whether staff have booked by hand the refund that has this subject.
    fn is_refund_booked_by_hand(&self, subject: &str) -> bool {
        let mut bookings = self.manual_bookings.iter();
        bookings.any(|booking| booking.subject == subject)
    }
}

/// The results of actions. A request to the shop is `None` until it was made, and its error is a
/// message for the operator.
#[derive(Clone, Debug, Default)]
pub struct ActionResults {
    /// Each submitted command, and its rejection if there was one.
    pub commands: Vec<(InboxCommand, Option<CommandRejection>)>,
    /// The result of [`InboxAction::Refetch`].
    pub refetch: Option<Result<(), String>>,
    /// The result of [`InboxAction::FetchRefunds`].
    pub refunds: Option<Result<Vec<ShopRefund>, String>>,
    /// The result of [`InboxAction::FetchPurchaseDate`].
    pub purchase_date: Option<Result<Option<Timestamp>, String>>,
}

/// Why a command was not executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandRejection {
    /// The error code; `None` if the command succeeded, but its effect is gone.
    pub code: Option<Code>,
    /// The explanation that an issue shows to the operator.
    pub detail: String,
}

/// Something to do about an order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "a plan has few actions, and is never stored"
)]
pub enum InboxAction {
    /// Submit a command with this JSON body.
    Submit(InboxCommand, String),
    /// Fetch the order from the shop, and queue it as an event.
    Refetch,
    /// Fetch the lines and dates of the order's refunds.
    FetchRefunds,
    /// Fetch the time of the purchase.
    FetchPurchaseDate,
    /// The order has this issue. If an operator has closed it, it stays closed.
    Raise(Issue),
}

/// What the processing of an event does with a plan.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a task is matched as soon as it is made, and never stored"
)]
pub enum NextTask {
    /// Perform this action, and then plan again.
    Perform(InboxAction),
    /// Nothing is left to perform. Store these issues, and complete the event.
    Commit(Vec<Issue>),
}

/// Picks a plan's first action that is not an issue. The issues count only if there is no such
/// action, because the result of that action may change them.
#[must_use]
pub fn next_task(actions: Vec<InboxAction>) -> NextTask {
    let mut raised = Vec::new();
    for action in actions {
        match action {
            InboxAction::Raise(issue) => raised.push(issue),
            action => return NextTask::Perform(action),
        }
    }
    NextTask::Commit(raised)
}

/// Returns what has to be done about an order, in the sequence in which to do it.
#[must_use]
pub fn plan(facts: &InboxFacts) -> Vec<InboxAction> {
    let facts = &*restore::with_lost_refunds(facts);
    let facts = &*deposit::without_payment(facts);
    let facts = &*decimals::with_amounts_as_sold(facts);
    let facts = &*decimals::with_exact_refunds(facts);
    let mut planner = InboxPlanner {
        facts,
        actions: Vec::new(),
    };

    if let EventKind::RolledBack(snapshot) = &facts.event.kind {
        planner.report_losses(snapshot);
        return planner.actions;
    }

    planner.check_event();

    // The event brought no snapshot, and the stored one has expired. Nothing can be decided about
    // the order, so its issues stay as they are.
    let has_no_snapshot = facts.current.status.is_empty() && !facts.current.deleted;
    if has_no_snapshot {
        planner.keep_order_issues();
        return planner.actions;
    }

    match &facts.ours {
        None => planner.plan_import(),
        Some(ours) if planner.is_id_reused(ours) => planner.block_reused_id(),
        Some(ours) => planner.plan_update(ours),
    }
    planner.actions
}

/// The subject of an issue about two snapshots that contradict each other and have the same date.
const SAME_SECOND: &str = "same-second";

/// Collects the actions of one call of [`plan`]. The rules are in the submodules, by subject.
struct InboxPlanner<'a> {
    facts: &'a InboxFacts,
    actions: Vec<InboxAction>,
}

impl<'a> InboxPlanner<'a> {
    /// Plans a command and returns `None`, unless the command was already submitted for this event.
    ///
    /// A rule asks for a command only while its effect is missing. So if the command was already
    /// submitted, it has not worked. It is not repeated, and the reason is returned.
    fn submit(&mut self, command: InboxCommand, body: &impl ToString) -> Option<CommandRejection> {
        let mut submitted = self.facts.results.commands.iter();
        let Some((_, rejection)) = submitted.find(|(earlier, _)| *earlier == command) else {
            self.add_once(InboxAction::Submit(command, body.to_string()));
            return None;
        };

        if let Some(rejection) = rejection {
            return Some(rejection.clone());
        }

        // The command was accepted, and yet its effect is missing.
        let detail = match command {
            InboxCommand::Cancel(_) => "The ERP does not cancel it.",
            _ => "The command had no effect.",
        };
        Some(CommandRejection {
            code: None,
            detail: detail.to_owned(),
        })
    }

    /// Whether a matching command was already submitted for this event: by this try, accepted or
    /// not, or by any other try that executed it.
    fn has_submitted(&self, is_match: impl Fn(&InboxCommand) -> bool) -> bool {
        let submitted = &self.facts.results.commands;
        submitted.iter().any(|(command, _)| is_match(command))
            || self.facts.executed.iter().any(is_match)
    }

    /// Whether our order was imported with this event, or while the event was waiting.
    fn is_just_imported(&self, ours: &OurOrder) -> bool {
        let arrived_before_import =
            self.facts.event.kind.brings_snapshot() && self.facts.received_at <= ours.created_at;

        arrived_before_import || self.has_submitted(|command| *command == InboxCommand::Create)
    }

    /// Plans an action, unless it is planned already.
    fn add_once(&mut self, action: InboxAction) {
        if !self.actions.contains(&action) {
            self.actions.push(action);
        }
    }

    /// Plans to fetch the order again, if the shop has an API and this event has not tried yet.
    fn refetch(&mut self) {
        if self.facts.shop.has_api && self.facts.results.refetch.is_none() {
            self.actions.push(InboxAction::Refetch);
        }
    }

    /// Adds an issue to the plan. Of two issues with the same code and subject, the first counts.
    fn raise(&mut self, issue: Issue) {
        if !self.has_raised(|other| other.is(&issue)) {
            self.actions.push(InboxAction::Raise(issue));
        }
    }

    /// Whether this plan has raised or kept a matching issue so far.
    fn has_raised(&self, is_match: impl Fn(&Issue) -> bool) -> bool {
        self.actions
            .iter()
            .any(|action| matches!(action, InboxAction::Raise(issue) if is_match(issue)))
    }

    /// Leaves the stored issues with these codes as they are. An issue that is not kept ends.
    fn keep_issues(&mut self, codes: &[IssueCode]) {
        self.keep_issues_where(|issue, _| codes.contains(&issue.code));
    }

    /// Leaves the matching stored issues as they are, by raising them again.
    fn keep_issues_where(&mut self, is_kept: impl Fn(&Issue, IssueState) -> bool) {
        for (issue, state) in &self.facts.issues {
            if is_kept(issue, *state) {
                self.raise(issue.clone());
            }
        }
    }

    /// Keeps the stored issues about the order itself, but not those about one of its events.
    fn keep_order_issues(&mut self) {
        self.keep_issues_where(|issue, _| !issue.code.is_about_event());
    }

    /// The stored issues with this code, open or closed.
    fn stored_issues(
        &self,
        code: IssueCode,
    ) -> impl Iterator<Item = &'a (Issue, IssueState)> + use<'a> {
        self.facts
            .issues
            .iter()
            .filter(move |(issue, _)| issue.code == code)
    }

    /// Whether an issue with this code is stored, open or closed.
    fn has_issue(&self, code: IssueCode) -> bool {
        self.stored_issues(code).next().is_some()
    }

    /// Whether an operator has closed an issue with this code.
    fn has_closed_issue(&self, code: IssueCode) -> bool {
        self.stored_issues(code)
            .any(|(_, state)| *state == IssueState::Closed)
    }

    /// The first stored issue with this code that is still open.
    fn open_issue(&self, code: IssueCode) -> Option<&'a Issue> {
        self.stored_issues(code)
            .find(|(_, state)| *state == IssueState::Open)
            .map(|(issue, _)| issue)
    }
}
