//! The goods of an order wait while the shop has it on hold, in one of two ways.
//!
//! An unpaid order that is on hold at its import *waits for its payment*. That is how every bank
//! transfer begins, so it raises no issue. An order that is put on hold later is *held*, because
//! staff or a payment provider have a reason to stop it, and the ledger reports that.
//!
//! No message may let the goods ship in between. So a paid order that is on hold at its import is
//! created waiting for its payment, and is held before that payment is recorded. Likewise, an order
//! is held before it is reopened.

use connector::shop::{Snapshot, Stage};
use ledger::Fulfilment;
use model::order::{Order, OrderPayment};
use order_service::issues::{Issue, IssueCode, NextStep};
use serde_json::json;

use super::{EventKind, InboxCommand, InboxFacts, InboxPlanner, OurOrder};

/// Whether the order is unpaid, and its status says that the goods wait.
pub(super) fn is_unpaid_on_hold(snapshot: &Snapshot) -> bool {
    snapshot.on_hold && snapshot.payment.is_none() && !snapshot.ships_unpaid
}

/// Whether the order is paid, and its status says that the goods wait.
pub(super) fn is_paid_on_hold(snapshot: &Snapshot) -> bool {
    snapshot.on_hold && snapshot.payment.is_some()
}

/// Returns the order with `holdUntilPaid`.
pub(super) fn waiting_for_payment(mut order: Order) -> Order {
    let payment = order.payment.get_or_insert(OrderPayment {
        method: None,
        status: None,
        reference: None,
        amount: None,
        hold_until_paid: None,
    });
    payment.hold_until_paid = Some(true);
    order
}

/// The issue that tells a shop that the orders of a payment method wait, if this order does so only
/// because it is on hold.
pub(crate) fn notice_of_wait(facts: &InboxFacts) -> Option<Issue> {
    let ours = facts.ours.as_ref()?;
    let order = facts.current.order.as_ref().ok()?;

    let is_waiting = ours.ledger.awaits_payment() && is_unpaid_on_hold(&facts.current);
    if !is_waiting || order.waits_for_payment() {
        return None;
    }

    // An order that staff have entered may have no method. An empty subject is an order's own issue.
    let payment = order.payment.as_ref();
    let (subject, orders) = match payment.and_then(|payment| payment.method.as_deref()) {
        Some(method) => (method, format!("with the payment method '{method}'")),
        None => ("no method", "without a payment method".to_owned()),
    };

    let issue = Issue::new(IssueCode::UnpaidOnHold)
        .subject(subject)
        .detail(&format!(
            "Unpaid orders {orders} now wait while they're on hold in the shop. They ship once \
             they're paid."
        ))
        .advice(
            "If these customers buy on account, ask your administrator to let their orders ship \
             unpaid. Then choose Done.",
        );
    Some(issue)
}

impl InboxPlanner<'_> {
    /// Whether an order that isn't imported yet is unpaid and on hold, or has gone from there to a
    /// custom status, which releases nothing.
    pub(super) fn is_on_hold_at_import(&self) -> bool {
        let current = &self.facts.current;
        if current.stage != Stage::Unknown || current.payment.is_some() || current.on_hold {
            return is_unpaid_on_hold(current);
        }

        let earlier = match &self.facts.event.kind {
            EventKind::Stale(stale) => Some(&**stale),
            _ => self.facts.previous.as_ref(),
        };
        earlier
            .is_some_and(|earlier| earlier.stage == Stage::Purchased && is_unpaid_on_hold(earlier))
    }

    /// Whether our order waits for its payment, and the shop has neither got that payment nor moved
    /// the order to a status in which a purchase ships.
    pub(super) fn keeps_waiting(&self, ours: &OurOrder) -> bool {
        let current = &self.facts.current;
        let is_released = current.payment.is_some()
            || (current.stage == Stage::Purchased && !is_unpaid_on_hold(current));

        (ours.ledger.awaits_payment() && !is_released) || self.would_payment_break_hold(ours)
    }

    /// Whether the shop's payment has to wait, because the ERP can't hold goods and would take it as
    /// their release. A hold that ends without a sale lasts until our order is cancelled too.
    pub(super) fn would_payment_break_hold(&self, ours: &OurOrder) -> bool {
        let (current, ledger) = (&self.facts.current, &ours.ledger);
        let would_release = ledger.awaits_payment() && !ledger.state().is_cancelled();
        if !would_release || self.facts.erp.can_stop_goods() {
            return false;
        }

        let has_stopped = current.deleted
            || matches!(
                current.stage,
                Stage::Cancelled | Stage::Refunded | Stage::Failed
            );
        is_paid_on_hold(current) || (has_stopped && self.has_issue(IssueCode::PaymentOnHold))
    }

    /// Raises an issue if the goods wait only because we don't know what the order's status means.
    /// A shop sets no date of payment for a custom status, so the order may well be paid.
    pub(super) fn check_unknown_status(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        let is_unknown = current.stage == Stage::Unknown && !current.on_hold && !current.deleted;
        let has_goods = ours.ledger.fulfilment() != Fulfilment::Shipped;
        if !is_unknown || !has_goods || !self.keeps_waiting(ours) {
            return;
        }

        let status = &current.status;
        let issue = Issue::new(IssueCode::UnknownStatus)
            .subject(status)
            .value(status)
            .detail(&format!(
                "The goods are still waiting for payment, because the service doesn't recognise \
                 the order's status '{status}'. The shop reports no payment."
            ))
            .advice(
                "If the customer has paid, set the order to Processing in the shop. If the goods \
                 should keep waiting, choose Done.",
            )
            .next_step(NextStep::InShop);
        self.raise(issue);
    }

    /// Whether the shop holds an order that is to be reopened, and its goods wouldn't wait for
    /// their payment anyway.
    pub(super) fn needs_hold_to_reopen(&self, ours: &OurOrder) -> bool {
        let current = &self.facts.current;
        is_paid_on_hold(current) || (is_unpaid_on_hold(current) && !ours.ledger.awaits_payment())
    }

    /// Puts our order on hold, if it should be and is not.
    pub(super) fn begin_hold_if_due(&mut self, ours: &OurOrder) {
        if !self.follows_holds(ours) || !self.should_be_on_hold(ours) || ours.ledger.on_hold() {
            return;
        }

        if self.was_released_as_pre_order(ours) {
            return;
        }

        if self.facts.current.payment.is_none() {
            if ours.ledger.awaits_payment() {
                return;
            }

            // An order that was let through in this status isn't stopped by saving it again.
            match self.is_newly_on_hold(ours) {
                Some(true) => {}
                Some(false) => return self.keep_issues(&[IssueCode::UnpaidOnHold]),
                None => return self.ask_about_hold(ours),
            }
        }

        self.submit_hold(InboxCommand::Hold(ours.version), true);
    }

    /// Ends the hold of our order, if there is no reason for it any more. That includes the wait of
    /// an order that was paid in the ERP.
    pub(super) fn end_hold_if_due(&mut self, ours: &OurOrder) {
        let is_resumed = ours.ledger.awaits_shop() && !self.keeps_waiting(ours);
        let can_end = ours.ledger.on_hold() || is_resumed;

        if self.follows_holds(ours) && !self.should_be_on_hold(ours) && can_end {
            self.submit_hold(InboxCommand::Release(ours.version), false);
        }
    }

    /// Whether the order has got its status since the last snapshot that could have begun a hold.
    /// `None` if its earlier status isn't known.
    fn is_newly_on_hold(&self, ours: &OurOrder) -> Option<bool> {
        let previous = self.facts.previous.as_ref();

        let was_skipped = previous.is_some_and(|previous| previous.incomplete)
            || self.has_submitted(|command| matches!(command, InboxCommand::Reopen(_)));
        let was_rejected = self
            .open_issue(IssueCode::OrderChanged)
            .is_some_and(|issue| issue.subject.is_empty());
        if was_skipped || was_rejected {
            return Some(true);
        }

        let status = previous.map(|previous| &previous.status);
        match status.or(self.facts.previous_status.as_ref()) {
            Some(status) => Some(*status != self.facts.current.status),
            None => self.is_just_imported(ours).then_some(true),
        }
    }

    /// Asks whether the goods should wait, unless they have left.
    fn ask_about_hold(&mut self, ours: &OurOrder) {
        if ours.ledger.fulfilment() != Fulfilment::Shipped {
            self.raise(Issue::new(IssueCode::UnpaidOnHold));
        }
    }

    /// Whether a hold may begin or end. It stays as it is while our order is not active, and while
    /// the shop's order is deleted, cancelled or failed.
    fn follows_holds(&self, ours: &OurOrder) -> bool {
        let current = &self.facts.current;
        let has_stopped_in_shop =
            current.deleted || matches!(current.stage, Stage::Cancelled | Stage::Failed);

        ours.is_active() && !has_stopped_in_shop
    }

    /// Whether the goods should wait: the shop has put the order on hold, or calls a paid order
    /// refunded although a part of the sale remains.
    fn should_be_on_hold(&self, ours: &OurOrder) -> bool {
        let current = &self.facts.current;
        if current.payment.is_none() {
            return is_unpaid_on_hold(current);
        }
        if current.on_hold {
            return true;
        }

        // A shop refunds no more than the current total. A customer pays 100, the order is reduced
        // to 70, and staff refund 70. Of that, 30 are a repayment and 40 a credit, so a sale of 30
        // remains. Staff probably meant to cancel the order, so its goods wait.
        let balance = self.expected_balance(ours);
        let is_partly_credited = !balance.credited().is_zero() && !balance.is_fully_refunded();

        current.stage == Stage::Refunded && is_partly_credited
    }

    /// Submits `orders.hold`, and raises an issue if that is rejected.
    pub(super) fn submit_hold(&mut self, command: InboxCommand, on_hold: bool) {
        let Some(rejection) = self.submit(command, &json!({ "onHold": on_hold })) else {
            return;
        };

        let change = format!("its status is '{}'", self.facts.current.status);
        let issue = Issue::new(IssueCode::OrderChanged)
            .value(&change)
            .detail(&rejection.detail);
        self.raise(issue);
    }
}
