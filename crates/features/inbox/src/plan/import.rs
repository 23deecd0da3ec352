//! Decides whether a shop's order that we do not have yet is imported.

use std::time::Duration;

use chrono::SubsecRound;
use connector::shop::{Snapshot, Stage};
use ledger::Balance;
use ledger::booking::is_cash_on_delivery;
use model::body::Body;
use order_service::connections::time_zone;
use order_service::db::Timestamp;
use order_service::issues::{Issue, IssueCode, IssueState};
use rust_decimal::Decimal;

use super::holds::{is_paid_on_hold, waiting_for_payment};
use super::{EventKind, InboxAction, InboxCommand, InboxPlanner, SAME_SECOND};

/// For this long after the first day begins, a webhook event of the day before may just be late.
const LATE_WEBHOOK: Duration = Duration::from_hours(1);

/// When an order was purchased, compared with the first day whose orders are imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PurchaseDay {
    BeforeFirstDay,
    FirstDayOrLater,
    /// The snapshot does not show it. Only the shop's API can tell.
    Unknown,
}

impl InboxPlanner<'_> {
    /// Imports the shop's order, unless there is a reason to skip it, to wait, or to ask an
    /// operator.
    pub(super) fn plan_import(&mut self) {
        let current = &self.facts.current;

        // An operator has confirmed the purchase, which overrules every doubt below.
        if self.facts.event.kind == EventKind::Confirmed && !has_ended(current) {
            self.create_order();
            return;
        }

        // An operator who has closed an import issue may have entered the order in the ERP by hand.
        // The closed issue is the only record of that, so it stays.
        self.keep_issues_where(|issue, state| {
            state == IssueState::Closed && issue.code.blocks_import()
        });
        let may_be_entered_by_hand = self.has_closed_import_issue();
        if may_be_entered_by_hand && self.repeats_previous_snapshot() {
            self.keep_issues_where(|issue, _| issue.code.blocks_import());
            return;
        }

        // Wait while it is unclear whether a purchase or a cancellation came last. The issue is
        // raised just now, or `check_event` has kept it from an earlier event.
        self.check_same_second();
        if self.has_raised(|issue| issue.subject == SAME_SECOND) {
            return;
        }

        if has_ended(current) {
            self.check_ended_before_import();
            return;
        }

        // The customer has not purchased yet.
        if current.stage == Stage::Open {
            return;
        }

        if self.is_backdated() {
            self.raise(Issue::new(IssueCode::PurchaseBackdated));
            return;
        }

        if self.find_out_purchase_day() != PurchaseDay::FirstDayOrLater {
            return;
        }

        // A custom status may or may not mean a purchase.
        if current.stage == Stage::Unknown && !self.was_purchased_earlier() {
            self.keep_issues(&[IssueCode::ImportUnconfirmed]);
            let mut issue = Issue::new(IssueCode::UnknownStatus).value(&current.status);
            if current.on_hold {
                issue = issue.advice(
                    "Its goods aren't meant to ship yet. The order is imported once it has a \
                     status such as Processing, so you can leave this issue open.",
                );
            }
            self.raise(issue);
            return;
        }

        // The order has changed since the operator closed its issue. An import could put it into
        // the ERP a second time, so ask again, once for each status.
        if may_be_entered_by_hand {
            let issue = Issue::new(IssueCode::ImportUnconfirmed)
                .subject(&current.status)
                .value(&current.status);
            self.raise(issue);
            return;
        }

        // After an outage, the order's cancellation may already wait in the queue. Do not import
        // such an order only to cancel it, unless its checkout began before the first day.
        if self.is_ended_by_queued_snapshot() && !self.began_before_first_day() {
            return;
        }

        if let Some(question) = self.question_before_import() {
            // The subject is that of the question above, so closing one answers both.
            self.raise(question.subject(&current.status).value(&current.status));
            return;
        }

        self.create_order();
    }

    /// The issue of a purchase whose goods may have left already, or may not be meant to.
    fn question_before_import(&self) -> Option<Issue> {
        let issue = Issue::new(IssueCode::ImportUnconfirmed);

        if self.was_completed_before_connection() {
            let detail = "The order wasn't imported, because it was completed before the shop was \
                          connected. An import would have the ERP ship it.";
            let advice = "If its goods have already been delivered, choose Done. Otherwise, choose \
                          Import.";
            return Some(issue.detail(detail).advice(advice));
        }

        let ship_anyway = "To ship it while it's on hold, choose Import.";

        if is_paid_on_hold(&self.facts.current) && !self.facts.erp.can_stop_goods() {
            let detail = "The order wasn't imported, because it's paid but on hold in the shop, \
                          and this kind of ERP can't hold goods. It's imported as soon as you \
                          resume it there.";
            return Some(issue.detail(detail).advice(ship_anyway));
        }

        let order = self.facts.current.order.as_ref().ok()?;

        // A new order's goods are held by waiting for a payment, and this one needs none.
        let is_on_hold = self.is_on_hold_at_import() || is_paid_on_hold(&self.facts.current);
        if order.gross() == Some(Decimal::ZERO) && is_on_hold {
            let detail = "The order wasn't imported, because it's free and on hold in the shop. \
                          It's imported as soon as you resume it there.";
            return Some(issue.detail(detail).advice(ship_anyway));
        }

        // Such an order can't wait for its payment, which comes only after the delivery.
        if is_cash_on_delivery(order) && self.is_on_hold_at_import() {
            let detail = "The order wasn't imported, because it's cash on delivery and on hold in \
                          the shop. It's imported as soon as you resume it there.";
            return Some(issue.detail(detail).advice(ship_anyway));
        }

        None
    }

    /// Whether the order was completed earlier on the day on which the shop was connected. An
    /// earlier first day is a request for such orders.
    fn was_completed_before_connection(&self) -> bool {
        let shop = &self.facts.shop;
        let connected_at = shop.connected_at.trunc_subsecs(0);
        let completed_at = self.facts.current.completed_at;

        shop.first_day == Some(time_zone::day(shop.zone, connected_at))
            && completed_at.is_some_and(|at| at < connected_at)
    }

    /// Submits `orders.create`, or raises an issue that says why the order cannot be created.
    fn create_order(&mut self) {
        let current = &self.facts.current;

        let order = match &current.order {
            Ok(order) => order,
            Err(detail) => {
                self.raise(Issue::new(IssueCode::OrderUnreadable).detail(detail));
                return;
            }
        };

        if current.anonymized {
            let advice = "The shop anonymised the order before it was imported. If the ERP needs \
                          the order, enter it there by hand. Then choose Done.";
            self.raise(Issue::new(IssueCode::OrderUnreadable).advice(advice));
            return;
        }

        // The SKU of an ambiguous line may be that of another variant, which would then be shipped.
        if let Some(line) = current.ambiguous_lines.first() {
            self.raise(Issue::new(IssueCode::ImportRejected).detail(&line.detail));
            return;
        }

        let mut order = order.clone();
        let waits_unpaid = self.is_on_hold_at_import() && !is_cash_on_delivery(&order);
        let waits_for_hold = is_paid_on_hold(current) && self.facts.erp.can_stop_goods();
        if waits_unpaid || waits_for_hold {
            order = waiting_for_payment(order);
        }

        if let Some(rejection) = self.submit(InboxCommand::Create, &order.to_json()) {
            self.raise(Issue::new(IssueCode::ImportRejected).detail(&rejection.detail));
        }
    }

    /// Fetches the order and raises an issue if the last two snapshots have the same date, and one
    /// is a purchase while the other is cancelled or failed.
    ///
    /// Shops date in whole seconds, and webhook events overtake each other, so either snapshot may
    /// be the newer one. A guess could lose a paid order, or ship a cancelled one.
    fn check_same_second(&mut self) {
        let current = &self.facts.current;
        let Some(previous) = &self.facts.previous else {
            return;
        };

        // A snapshot that we have fetched is the newest, whatever its date.
        if self.facts.event.kind == EventKind::Fetched {
            return;
        }

        let has_same_date =
            current.modified_at.is_some() && current.modified_at == previous.modified_at;
        if !has_same_date {
            return;
        }

        let contradicted = match (previous.stage, current.stage) {
            (Stage::Purchased, Stage::Cancelled | Stage::Failed) => "a purchase",
            (Stage::Cancelled | Stage::Failed, Stage::Purchased) => "a cancellation",
            _ => return,
        };

        self.refetch();
        let issue = Issue::new(IssueCode::StaleSnapshot)
            .subject(SAME_SECOND)
            .value(contradicted)
            .detail("Both versions have the same date, so either may be the newer one.");
        self.raise(issue);
    }

    /// An order that has ended in the shop is not imported. This raises an issue in the three cases
    /// in which it still needs an operator: the ERP may have it, a purchase was deleted, or the
    /// customer's payment was not returned.
    fn check_ended_before_import(&mut self) {
        let current = &self.facts.current;
        let purchase_day = self.purchase_day();

        if self.has_issue(IssueCode::MissingAfterRestore) {
            self.keep_issues(&[IssueCode::MissingAfterRestore]);
            return;
        }

        // Our database was restored from a backup. The order may have been exported after that
        // backup was made, in which case the ERP has it and will never hear that it has ended.
        let began_before_restore = self
            .facts
            .restored_at
            .is_some_and(|restored_at| self.began_at() < restored_at);
        if began_before_restore && purchase_day != PurchaseDay::BeforeFirstDay {
            self.raise(Issue::new(IssueCode::MissingAfterRestore));
            return;
        }

        if current.deleted {
            self.check_deleted_before_import(purchase_day);
            return;
        }

        if purchase_day != PurchaseDay::FirstDayOrLater {
            return;
        }

        self.check_deposit();
        if current.stage == Stage::Cancelled {
            self.check_payment_of_cancelled_order();
        }
    }

    /// Raises an issue if the shop has deleted a purchase that should have been imported.
    fn check_deleted_before_import(&mut self, purchase_day: PurchaseDay) {
        if self.has_issue(IssueCode::DeletedBeforeImport) {
            self.keep_issues(&[IssueCode::DeletedBeforeImport]);
            return;
        }

        // If the deleted order has no known status, the snapshot before it tells what it was.
        let was_purchase = match self.facts.current.stage {
            Stage::Unknown => self.facts.previous.as_ref().is_some_and(is_purchase),
            _ => is_purchase(&self.facts.current),
        };
        if was_purchase && purchase_day == PurchaseDay::FirstDayOrLater {
            self.raise(Issue::new(IssueCode::DeletedBeforeImport));
            return;
        }

        // Deleting a cancelled order does not return the customer's money.
        self.keep_issues(&[IssueCode::PaidNotRefunded, IssueCode::DepositNotRecorded]);
    }

    /// Raises an issue if the shop still has money of an order that was cancelled before its
    /// import. A customer who paid 100 and was refunded 30 is owed 70: cancelling returns nothing.
    fn check_payment_of_cancelled_order(&mut self) {
        let current = &self.facts.current;
        if current.payment.is_none() {
            return;
        }
        let Some((total, currency)) = current.total else {
            return;
        };

        let balance = Balance {
            paid: total,
            refunded: self.listed_refunds().map(|refund| refund.amount).sum(),
            ..Balance::default()
        };
        let owed = balance.net_paid();
        if owed <= Decimal::ZERO {
            return;
        }

        let issue = Issue::new(IssueCode::PaidNotRefunded)
            .amount(owed, currency)
            .detail(
                "The order was cancelled before it was imported. Refund the payment in the shop.",
            );
        self.raise(issue);
    }

    /// Whether an operator has closed an issue that kept the order from being imported.
    fn has_closed_import_issue(&self) -> bool {
        self.facts
            .issues
            .iter()
            .any(|(issue, state)| *state == IssueState::Closed && issue.code.blocks_import())
    }

    /// Whether the current snapshot has the date, the stage and the deletion of the previous one.
    fn repeats_previous_snapshot(&self) -> bool {
        let current = &self.facts.current;
        let Some(previous) = &self.facts.previous else {
            return false;
        };

        previous.modified_at == current.modified_at
            && previous.stage == current.stage
            && previous.deleted == current.deleted
    }

    /// Whether a newer snapshot that waits in the queue ends the order.
    fn is_ended_by_queued_snapshot(&self) -> bool {
        let Some(queued) = &self.facts.queued else {
            return false;
        };

        if queued.deleted {
            return true;
        }

        // After an edit, the status can mislead. If an order of 100 is reduced to 50 and the
        // difference of 50 is returned, the shop calls it refunded, although it is still a sale.
        let is_edited = queued.total != self.facts.current.total;
        has_ended(queued) && !is_edited
    }

    /// Whether an order that has a custom status now is known to have been purchased before.
    fn was_purchased_earlier(&self) -> bool {
        // An operator has dealt with that purchase, so it is no reason to import the order now.
        if self.has_closed_import_issue() {
            return false;
        }

        // Nor does a custom status answer the question of whether to import it.
        if self.has_issue(IssueCode::ImportUnconfirmed) {
            return false;
        }

        let previous_is_purchase = self.facts.previous.as_ref().is_some_and(is_purchase);
        let stale_is_purchase =
            matches!(&self.facts.event.kind, EventKind::Stale(stale) if is_purchase(stale));

        // These issues come from an attempt to create the order, which only a purchase leads to.
        let import_has_failed =
            self.has_issue(IssueCode::OrderUnreadable) || self.has_issue(IssueCode::ImportRejected);

        previous_is_purchase || stale_is_purchase || import_has_failed
    }

    /// Whether the purchase has happened just now: the webhook event says so, or the previous
    /// snapshot was still in the checkout.
    fn is_new_purchase(&self) -> bool {
        let previous = self.facts.previous.as_ref();
        let was_in_checkout = previous.is_some_and(|previous| previous.stage == Stage::Open);

        self.facts.event.kind == EventKind::Placed || was_in_checkout
    }

    /// When the checkout began, or else the earliest time at which the order is known to exist.
    fn began_at(&self) -> Timestamp {
        let current = &self.facts.current;
        current
            .created_at
            .or(current.modified_at)
            .unwrap_or(self.facts.received_at)
    }

    fn began_before_first_day(&self) -> bool {
        self.facts.shop.is_before_first_day(self.began_at())
    }

    /// Whether the shop reports a new purchase, but dates it before the first day.
    ///
    /// The first day is 10 March. At noon on that day a new purchase arrives, dated 9 March. The
    /// shop's clock is probably wrong, so the order must not be skipped in silence as an old one.
    fn is_backdated(&self) -> bool {
        let shop = &self.facts.shop;
        if !self.began_before_first_day() {
            return false;
        }

        // A later edit of the order does not remove the doubt.
        if self.has_issue(IssueCode::PurchaseBackdated) {
            return true;
        }

        let modified_at = self.facts.current.modified_at;
        let is_dated_early = modified_at.is_some_and(|at| shop.is_before_first_day(at));
        let may_just_be_late = shop.is_before_first_day(self.facts.received_at - LATE_WEBHOOK);

        self.is_new_purchase() && is_dated_early && !may_just_be_late
    }

    /// When the order was purchased, as far as the facts show without asking the shop.
    ///
    /// A snapshot has no date of purchase. It says when the checkout began, which can be the day
    /// before, and when the order last changed, which can be a year later.
    fn purchase_day(&self) -> PurchaseDay {
        let shop = &self.facts.shop;
        let current = &self.facts.current;
        let payment = current.payment.as_ref();

        if !self.began_before_first_day() {
            return PurchaseDay::FirstDayOrLater;
        }

        // The purchase cannot be later than the order's last change, or than its payment.
        let was_last_changed_early = current
            .modified_at
            .is_some_and(|at| shop.is_before_first_day(at));
        let was_paid_early = payment.is_some_and(|paid| shop.is_before_first_day(paid.paid_at));
        if was_last_changed_early || was_paid_early {
            return PurchaseDay::BeforeFirstDay;
        }

        // These issues are raised only for orders that have passed this check before.
        let has_passed_before = self.has_issue(IssueCode::OrderUnreadable)
            || self.has_issue(IssueCode::ImportRejected)
            || self.has_issue(IssueCode::UnknownStatus)
            || self.open_issue(IssueCode::ImportUnconfirmed).is_some();

        // A method such as a card is paid with the purchase, and that payment was not early.
        let was_paid_with_purchase = payment.is_some_and(|paid| !paid.deferred);

        if has_passed_before || self.is_new_purchase() || was_paid_with_purchase {
            return PurchaseDay::FirstDayOrLater;
        }

        PurchaseDay::Unknown
    }

    /// Like [`Self::purchase_day`], but asks the shop's API if the facts do not show the day.
    /// Raises an issue if the shop was asked and could not tell.
    fn find_out_purchase_day(&mut self) -> PurchaseDay {
        let shop = &self.facts.shop;

        let purchase_day = self.purchase_day();
        if purchase_day != PurchaseDay::Unknown {
            return purchase_day;
        }

        let Some(response) = &self.facts.results.purchase_date else {
            // Without an API the order is skipped, and needs no issue: a new purchase would have
            // come with its own webhook topic.
            if shop.has_api {
                self.actions.push(InboxAction::FetchPurchaseDate);
            }
            return PurchaseDay::Unknown;
        };

        match response {
            Ok(Some(at)) if shop.is_before_first_day(*at) => PurchaseDay::BeforeFirstDay,
            Ok(Some(_)) => PurchaseDay::FirstDayOrLater,
            Ok(None) => {
                self.raise(Issue::new(IssueCode::PurchaseDateUnknown));
                PurchaseDay::Unknown
            }
            Err(error) => {
                self.raise(Issue::new(IssueCode::PurchaseDateUnknown).detail(error));
                PurchaseDay::Unknown
            }
        }
    }
}

/// Whether a snapshot shows a purchase.
///
/// An order that was completed and then refunded was sold all the same, so it is imported. Its
/// refund then cancels it, because the ERP has no shipment of it.
fn is_purchase(snapshot: &Snapshot) -> bool {
    match snapshot.stage {
        Stage::Purchased => true,
        Stage::Refunded => snapshot.completed,
        Stage::Open | Stage::Failed | Stage::Cancelled | Stage::Unknown => false,
    }
}

/// Whether the shop's order has ended without a sale: it is deleted, cancelled, failed, or refunded
/// without ever having been completed. A failed order is imported if it is paid after all.
pub(super) fn has_ended(snapshot: &Snapshot) -> bool {
    if snapshot.deleted {
        return true;
    }

    match snapshot.stage {
        Stage::Cancelled | Stage::Failed => true,
        Stage::Refunded => !snapshot.completed,
        Stage::Open | Stage::Purchased | Stage::Unknown => false,
    }
}
