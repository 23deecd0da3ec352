//! Brings an imported order up to date: the sequence of the steps, and the rules for cancellations,
//! deletions and completion.

use connector::shop::Stage;
use ledger::{Balance, CancelledBy, OrderState};
use order_service::db::Timestamp;
use order_service::issues::{Issue, IssueCode, IssueState};
use order_service::orders::rows::order::Fulfilment;
use order_service::orders::{decision, money_issues};
use rust_decimal::Decimal;
use serde_json::json;

use super::changes::CHANGE_ISSUES;
use super::refunds::PendingRefunds;
use super::{InboxCommand, InboxPlanner, OurOrder};

/// How the shop has ended an order that is still active here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OrderEnd {
    /// The shop has cancelled the order, so we cancel ours.
    Cancelled,
    /// The shop has fully refunded the order before any shipment, so we cancel ours.
    FullyRefunded,
    /// The shop has fully refunded the order, but goods may have left or a gift card paid a part.
    /// An issue with this code asks an operator whether to cancel.
    RefundedButNeedsOperator(IssueCode),
}

impl InboxPlanner<'_> {
    /// Plans everything that an imported order lacks to match the shop's order.
    pub(super) fn plan_update(&mut self, ours: &OurOrder) {
        // Only an operator can tell that a change was reverted in the ERP too, so that issue stays
        // until it is closed.
        self.keep_issues_where(|issue, state| {
            issue.code == IssueCode::ChangeReverted && state == IssueState::Open
        });

        if self.facts.current.incomplete {
            self.wait_for_complete_order(ours);
            return;
        }

        let refunds = self.find_pending_refunds(ours);
        self.follow_gateway(ours);

        if ours.is_active() {
            self.update_active_order(ours, &refunds);
        } else {
            self.check_reopened(ours);
            self.plan_payment(ours, &refunds);
        }

        self.send_ready_refunds(ours, &refunds);
        self.check_deposit();

        // A hold ends after the other changes, so that the goods do not ship without them.
        self.end_hold_if_due(ours);
        self.complete_in_shop_if_due(ours);
    }

    /// Raises an issue for a snapshot whose details the shop has failed to load. Everything waits
    /// for a complete snapshot, except a cancellation, because the goods could leave meanwhile.
    fn wait_for_complete_order(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;

        if current.stage == Stage::Cancelled && ours.is_active() {
            self.cancel(ours);
        }

        let detail = match &current.order {
            Err(reason) => reason.as_str(),
            Ok(_) => "The shop sent an incomplete order.",
        };
        self.raise(Issue::new(IssueCode::OrderIncomplete).detail(detail));
        self.keep_order_issues();
    }

    /// Plans the edit, the payment and the cancellation of an active order, in that sequence. An
    /// order that is not cancelled is then checked for reasons why its goods should not ship.
    fn update_active_order(&mut self, ours: &OurOrder, refunds: &PendingRefunds) {
        let current = &self.facts.current;
        let end = self.end_in_shop(ours, refunds);

        if self.needs_edits(ours, end) {
            // A hold begins before the edit, so that the edit does not let any goods ship.
            if current.on_hold {
                self.begin_hold_if_due(ours);
            }
            self.send_refunds_before_edit(ours, refunds);
            self.plan_edit(ours);
        } else {
            self.keep_issues(CHANGE_ISSUES);
        }

        if let Some(OrderEnd::RefundedButNeedsOperator(code)) = end {
            self.raise(Issue::new(code));
        }

        if matches!(end, Some(OrderEnd::Cancelled | OrderEnd::FullyRefunded)) {
            // The payment goes first, because an ERP may not take it for a cancelled sale.
            self.plan_payment(ours, refunds);
            self.cancel(ours);
            return;
        }

        self.plan_payment(ours, refunds);

        if current.deleted {
            self.check_deleted(ours);
        } else if current.stage == Stage::Failed {
            self.check_failed_payment(ours);
        }

        self.check_declined_cancellation(ours);
        self.begin_hold_if_due(ours);
        self.check_unknown_status(ours);
        self.check_unread_fields(ours);

        if !self.expected_balance(ours).is_fully_refunded() {
            self.check_refunded_goods(ours);
        }
    }

    /// Raises an issue for an order whose payment has failed in the shop, unless the ledger already
    /// counts that money as missing. A status proves no reversal, so only an operator records one.
    fn check_failed_payment(&mut self, ours: &OurOrder) {
        let ledger = &ours.ledger;
        if ledger.awaits_payment() || ledger.awaits_payment_again() {
            return;
        }

        // After a further payment, the status is in doubt again.
        let balance = ledger.balance();
        let is_made_good = balance.is_paid() && balance.unreturned.is_zero();
        if !ledger.reversals().is_empty() && !is_made_good {
            return;
        }

        let issue =
            Issue::new(IssueCode::PaymentFailed).erp_reference(ours.erp_reference.as_deref());
        if balance.net_paid() <= Decimal::ZERO {
            let advice = "The order is still being delivered. Check the payment with your payment \
                          provider. To stop the goods, cancel the order in the shop.";
            self.raise(issue.detail(advice));
            return;
        }

        let detail = "The order is recorded as paid.";
        let issue = issue.choices(&[(
            "No, you still have the money",
            "correct the order's status in the shop",
        )]);
        self.raise(money_issues::offering_reversal(issue, detail, ledger));
    }

    /// How the shop has ended the order, or `None` if the order goes on.
    fn end_in_shop(&self, ours: &OurOrder, refunds: &PendingRefunds) -> Option<OrderEnd> {
        let current = &self.facts.current;

        // Shops delete old orders. If goods have left and the order's last snapshot has expired,
        // the status in the deletion is old news, and must not cancel anything.
        let has_shipped_goods = ours.ledger.fulfilment() != Fulfilment::Open;
        if current.deleted && self.facts.previous.is_none() && has_shipped_goods {
            return None;
        }

        // A cancellation does not count if a newer snapshot in the queue already takes it back.
        let queued = self.facts.queued.as_ref();
        let is_taken_back =
            queued.is_some_and(|queued| queued.stage == Stage::Purchased && !queued.deleted);
        if current.stage == Stage::Cancelled && !is_taken_back {
            return Some(OrderEnd::Cancelled);
        }

        if !self.is_ended_by_refund(ours, refunds) {
            return None;
        }

        if ours
            .ledger
            .should_cancel_as_refunded(self.unrecorded_refunds(ours))
        {
            if self.has_left_unreported(ours).is_none() {
                let question = IssueCode::RefundedAfterCompletion;
                return Some(OrderEnd::RefundedButNeedsOperator(question));
            }
            return Some(OrderEnd::FullyRefunded);
        }

        let obstacle = if ours.ledger.has_gift_card() {
            IssueCode::RefundedExceptGiftCard
        } else {
            IssueCode::RefundedButShipped
        };
        Some(OrderEnd::RefundedButNeedsOperator(obstacle))
    }

    /// Whether the shop's edits are still to be applied to our order.
    ///
    /// A deleted order needs none. An order that is ending needs them only if its total has changed
    /// and money is about to be recorded, because the total decides how that money counts.
    fn needs_edits(&self, ours: &OurOrder, end: Option<OrderEnd>) -> bool {
        let current = &self.facts.current;
        if current.deleted {
            return false;
        }
        let Some(end) = end else {
            return true;
        };

        let has_refund_to_record = end != OrderEnd::Cancelled;
        let has_payment_to_record = current.payment.is_some() && ours.ledger.paid().is_zero();

        (has_refund_to_record || has_payment_to_record) && !self.has_same_total(ours)
    }

    /// Whether the shop has ended the order by fully refunding it, which is how shops cancel a paid
    /// order. A full refund after the order has shipped is a return instead, and ends nothing.
    fn is_ended_by_refund(&self, ours: &OurOrder, refunds: &PendingRefunds) -> bool {
        let current = &self.facts.current;

        if !self.expected_balance(ours).is_fully_refunded() {
            return false;
        }

        // Our balance alone is no proof while it lags behind the shop's figures.
        if current.stage != Stage::Refunded && !self.is_balance_up_to_date(ours) {
            return false;
        }

        // Once an issue says that goods left in spite of the refund, it does not become a return.
        let is_return = was_shipped_by(ours, self.last_refunded_at(ours))
            && !self.has_issue(IssueCode::RefundedButShipped);
        if is_return {
            return false;
        }

        if self.has_left_unreported(ours) == Some(true) {
            return false;
        }

        if self.was_taken_for_return(ours) {
            return false;
        }

        // If all the refunds were booked by hand, an operator has dealt with the order too.
        if !refunds.service_sends_any {
            return false;
        }

        // Refunds that the shop's trash hides have an issue of their own.
        !self.are_refunds_hidden()
    }

    /// Whether the goods have left although no shipment says so. `None` if only an operator knows.
    fn has_left_unreported(&self, ours: &OurOrder) -> Option<bool> {
        // An ERP that has posted a shipment knows better than the shop. And one that has only just
        // got the order hasn't shipped it, and must not do so now.
        if ours.ledger.fulfilment() != Fulfilment::Open || self.is_just_imported(ours) {
            return Some(false);
        }
        self.facts.is_shipped_by_shops_word()
    }

    /// Whether our balance reflects the shop's figures. It does not while an edit, a refund or the
    /// deletion of a refund is still to be applied, and a deleted order's figures are unreliable.
    fn is_balance_up_to_date(&self, ours: &OurOrder) -> bool {
        let refunds_fit = self.unrecorded_refunds(ours) <= ours.ledger.refundable();
        let has_deleted_refund = self.refunds_no_longer_listed(ours).next().is_some();

        !self.facts.current.deleted
            && self.has_same_total(ours)
            && refunds_fit
            && !has_deleted_refund
    }

    /// When the shop made its last refund, at the latest. Without the refunds' dates, this is the
    /// time of the order's last change.
    fn last_refunded_at(&self, ours: &OurOrder) -> Timestamp {
        let fetched = self.fetched_refunds().map(|refund| refund.refunded_at);

        // The shop may not respond again after another try has recorded the refunds.
        let listed = &self.facts.current.refund_ids;
        let are_all_recorded = listed.iter().all(|id| ours.has_refund(id));
        let recorded = ours.ledger.refunds().iter().map(|entry| &entry.refund);
        let just_recorded = recorded.filter(|refund| {
            let id = refund.external_refund_id.as_deref();
            are_all_recorded && id.is_some_and(|id| self.has_submitted_refund(id))
        });
        let dates = fetched
            .chain(just_recorded.map(|refund| refund.refunded_at))
            .flatten();

        match dates.max() {
            Some(latest) => latest.min(self.facts.received_at),
            None => self.last_changed_at(),
        }
    }

    /// When the shop made the change that led to the current snapshot, at the latest.
    fn last_changed_at(&self) -> Timestamp {
        let current = &self.facts.current;
        let received_at = self.facts.received_at;

        // A deletion has no date of its own: `modified_at` is that of the change before it.
        if current.deleted {
            return received_at;
        }

        // The shop's clock may be ahead, but no change is later than its arrival here.
        match current.modified_at {
            Some(modified_at) => modified_at.min(received_at),
            None => received_at,
        }
    }

    /// Whether the shop's order and our order have the same total.
    pub(super) fn has_same_total(&self, ours: &OurOrder) -> bool {
        let shop_total = self.facts.current.total.map(|(total, _)| total);
        shop_total == ours.ledger.order().gross()
    }

    /// The balance that our order will have once all of the shop's refunds are recorded.
    pub(super) fn expected_balance(&self, ours: &OurOrder) -> Balance {
        let unrecorded = self.unrecorded_refunds(ours);
        ours.ledger.balance().with_refund(unrecorded)
    }

    /// Submits `orders.cancel`, and raises an issue if the order does not get cancelled.
    fn cancel(&mut self, ours: &OurOrder) {
        // An operator has closed the issue of this cancellation, so it is not tried again. An issue
        // with a subject is about another cancellation, which was made at the desk.
        let is_given_up = self
            .stored_issues(IssueCode::CancelRejected)
            .any(|(issue, state)| *state == IssueState::Closed && issue.subject.is_empty());
        if is_given_up {
            self.keep_issues(&[IssueCode::CancelRejected]);
            return;
        }

        // Frozen: these texts are part of the command's fingerprint.
        let reason = match self.facts.current.stage {
            Stage::Cancelled => "It was cancelled in the shop.",
            _ => "It was refunded in the shop.",
        };

        let command = InboxCommand::Cancel(ours.reopened_version);
        if let Some(rejection) = self.submit(command, &json!({ "reason": reason })) {
            self.raise_cancel_rejected(
                decision::cancel_rejected(&rejection.detail, &ours.ledger),
                ours,
            );
        }
    }

    /// Follows up a cancellation that the ERP has declined, now that the shop's order is not
    /// cancelled. The goods of such an order wait until the cancellation is taken back.
    fn check_declined_cancellation(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;

        // A cancellation that was made at the desk is for an operator to take back.
        if let Some(issue) = decision::cancel_declined(&ours.ledger) {
            self.raise_cancel_rejected(issue, ours);
        }

        if ours.ledger.state() != OrderState::CancelDeclined(CancelledBy::Shop) {
            return;
        }

        // A deleted or fully refunded order is not meant to ship anyway.
        if current.deleted || self.expected_balance(ours).is_fully_refunded() {
            return;
        }

        // The shop has taken its cancellation back, so reopen the order and let the goods ship.
        if current.stage == Stage::Purchased {
            let rejection = self.submit(InboxCommand::Reopen(ours.reopened_version), &json!({}));
            if rejection.is_none() {
                return;
            }
        }

        let issue = decision::cancel_rejected("The ERP does not cancel it.", &ours.ledger);
        self.raise_cancel_rejected(issue, ours);
    }

    fn raise_cancel_rejected(&mut self, issue: Issue, ours: &OurOrder) {
        let known = self.open_issue(IssueCode::CancelRejected);
        let issue = decision::with_known_facts(issue, known, &ours.ledger);
        self.raise(issue.erp_reference(ours.erp_reference.as_deref()));
    }

    /// Raises an issue if the shop has deleted an order before all of it had shipped. A deletion
    /// never cancels an order, because shops also delete orders that they have fulfilled.
    fn check_deleted(&mut self, ours: &OurOrder) {
        self.keep_issues(&[IssueCode::CancelRejected]);

        // Nobody has deleted an order that was lost in a restore, so it is still wanted.
        if self.is_known_to_be_lost() {
            return;
        }

        let is_reported = self.has_issue(IssueCode::OrderDeleted);
        if is_reported || !was_shipped_by(ours, self.last_changed_at()) {
            self.raise(Issue::new(IssueCode::OrderDeleted));
        }
    }

    /// Raises an issue if goods were refunded before they shipped, and the ERP is of a kind that
    /// would ship them all the same.
    fn check_refunded_goods(&mut self, ours: &OurOrder) {
        self.check_refunds_without_lines(ours);

        // The issue stays until an operator closes it, even if the goods leave meanwhile. The issue
        // of a refund without lines has an amount, and was dealt with above.
        self.keep_issues_where(|issue, _| {
            issue.code == IssueCode::RefundedGoodsOpen && issue.params.amount.is_none()
        });

        if !self.facts.erp.ships_refunded_goods {
            return;
        }

        // The goods stay on the delivery if the refund turns out to be for pieces that have left.
        if ours.ledger.has_unclear_refund() {
            return;
        }

        if ours.ledger.has_refunded_unshipped_goods() {
            // The subject is the number of refunds, so that each further refund is a new issue.
            let subject = ours.refunds.len().to_string();
            self.raise(Issue::new(IssueCode::RefundedGoodsOpen).subject(&subject));
        }
    }

    /// Submits `orders.fulfil`, which tells the shop to complete an order that is shipped and paid.
    ///
    /// Usually the last shipment tells the shop. That is not enough if the order was still unpaid
    /// when it shipped, or if its rest was refunded instead of shipped.
    fn complete_in_shop_if_due(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        if !self.facts.shop.is_notified {
            return;
        }

        let is_shipped =
            ours.ledger.fulfilment() == Fulfilment::Shipped && ours.is_in_erp_or_on_its_way();
        let shop_awaits_completion = current.stage == Stage::Purchased
            && self.shops_payment(ours).is_some()
            && !current.completed
            && !current.deleted;
        if !is_shipped || !shop_awaits_completion {
            return;
        }

        let is_submitted = self.has_submitted(|command| matches!(command, InboxCommand::Fulfil(_)));
        if self.may_have_just_become_complete() && !is_submitted {
            self.submit(InboxCommand::Fulfil(ours.version), &json!({}));
        }
    }

    /// Whether this event has brought something that can make a shipped order complete: a payment,
    /// a refund, a reopening, another total, or the end of a hold.
    fn may_have_just_become_complete(&self) -> bool {
        let has_submitted_change = self.has_submitted(|command| {
            matches!(
                command,
                InboxCommand::Pay
                    | InboxCommand::PayAgain(_)
                    | InboxCommand::Refund(_)
                    | InboxCommand::Reopen(_)
            )
        });
        if has_submitted_change {
            return true;
        }

        let current = &self.facts.current;
        let Some(previous) = &self.facts.previous else {
            return false;
        };

        previous.payment.is_none()
            || previous.refund_ids != current.refund_ids
            || previous.total != current.total
            || (previous.on_hold && !current.on_hold)
    }
}

/// Whether the order is fully shipped, and its first shipment was known by this moment. An order of
/// virtual products has no shipment and so no date: it counts as shipped at any moment.
fn was_shipped_by(ours: &OurOrder, moment: Timestamp) -> bool {
    let is_fully_shipped = ours.ledger.fulfilment() == Fulfilment::Shipped;
    is_fully_shipped && ours.shipped_at.is_none_or(|at| at <= moment)
}
