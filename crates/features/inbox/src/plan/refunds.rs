//! The refunds of an order. Each is either sent once or left to an operator, never both.
//!
//! A snapshot *lists* its refunds with their amounts. Their lines and dates have to be *fetched*
//! from the shop's API. A refund is *recorded* once our ledger has it.

use std::borrow::Cow;
use std::time::Duration;

use connector::shop::{ShopRefund, Stage};
use ledger::{LedgerEvent, OrderState};
use model::order::Order;
use model::refund::{Refund, RefundedLine, ReturnedVia};
use order_service::db;
use order_service::issues::{Issue, IssueCode, IssueState, OrderForm, refund_subject};
use order_service::orders::rows::manual_booking::{
    ManualBooking, ManualKind, ManualLine, subject_of_deletion,
};
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::{
    EventKind, InboxAction, InboxCommand, InboxFacts, InboxPlanner, OurOrder, refund_amounts,
    refund_taxes,
};

/// The most refunds of one order that are sent.
const MAX_REFUNDS: usize = 20;

/// For how long after a refund the shop is asked again whether it has called the gateway. That call
/// takes seconds, but the news of its end may arrive only after an outage.
const GATEWAY_FOLLOWED_FOR: Duration = Duration::from_hours(24);

/// The longest that a shop is expected to wait for its gateway.
pub(crate) const GATEWAY_CALL: Duration = Duration::from_mins(1);

/// Whether a fetched refund that we lack looks like a manual one, and is so new that the shop may
/// still be calling the gateway for it.
pub(crate) fn may_be_calling_gateway(facts: &InboxFacts) -> bool {
    let (Some(ours), Some(Ok(refunds))) = (&facts.ours, &facts.results.refunds) else {
        return false;
    };

    refunds.iter().any(|refund| {
        let is_new = refund
            .refunded_at
            .is_some_and(|at| facts.now < at + GATEWAY_CALL);
        is_new && refund.returned_via.is_some() && !ours.has_refund(&refund.id)
    })
}

/// The shop's refunds that are not dealt with yet.
#[derive(Debug, Default)]
pub(super) struct PendingRefunds {
    /// The refunds that can be sent now, oldest first.
    pub(super) ready: Vec<ShopRefund>,
    /// Whether a refund waits until the shop returns its lines and its date.
    pub(super) any_awaits_details: bool,
    /// Whether the service has sent a refund of this order, or is going to. If not, all the refunds
    /// are left to operators.
    pub(super) service_sends_any: bool,
}

impl<'a> InboxPlanner<'a> {
    /// Finds the refunds that are still to be sent, and raises the issues of those that have to
    /// wait. Also deals with recorded refunds that the shop has deleted.
    pub(super) fn find_pending_refunds(&mut self, ours: &OurOrder) -> PendingRefunds {
        let current = &self.facts.current;
        let mut pending = PendingRefunds {
            service_sends_any: !ours.refunds.is_empty(),
            ..PendingRefunds::default()
        };

        self.keep_issues_of_withdrawn_refunds(ours);
        for booking in &ours.manual_bookings {
            if booking.kind != ManualKind::Payment && !booking.is_withdrawn {
                self.report_if_deleted(ours, booking);
            }
        }

        let are_too_many = current.refund_ids.len() > MAX_REFUNDS;
        let are_unreadable = current.refunds.is_none() && !self.facts.shop.has_api;
        if are_too_many || are_unreadable {
            self.leave_all_refunds_to_operator();
            return pending;
        }

        for id in &current.refund_ids {
            self.classify_refund(ours, id, &mut pending);
        }

        if current.deleted {
            self.follow_refunds_of_deleted_order(ours, &mut pending);
        } else {
            for id in self.refunds_no_longer_listed(ours) {
                self.withdraw_deleted_refund(ours, id);
            }
            self.report_deleted_refunds_before_payment(ours);
        }

        let sends_ready_refund = pending
            .ready
            .iter()
            .any(|refund| !self.is_too_old_to_send(ours, refund.refunded_at));
        if sends_ready_refund {
            pending.service_sends_any = true;
        }

        pending
    }

    /// Keeps the issues of refunds that we have withdrawn, and that the ERP still has. The planner
    /// could not raise them again, because our order no longer has those refunds.
    fn keep_issues_of_withdrawn_refunds(&mut self, ours: &OurOrder) {
        self.keep_issues_where(|issue, _| {
            // The issue of a refund that was booked by hand ends if the shop lists it again.
            let mut bookings = ours.manual_bookings.iter();
            let was_booked_by_hand =
                bookings.any(|booking| subject_of_deletion(&booking.subject) == issue.subject);

            let refund_id = issue.params.value.as_ref();
            issue.code == IssueCode::RefundDeleted
                && !was_booked_by_hand
                && refund_id.is_some_and(|id| !ours.has_refund(id))
        });
    }

    /// Raises an issue if the shop has deleted a refund that was booked by hand.
    ///
    /// An operator has booked a refund of 30, and the shop deletes it. The ledger and the ERP both
    /// still have the 30, so no comparison shows that. Closing the issue takes them off the ledger.
    fn report_if_deleted(&mut self, ours: &OurOrder, booking: &ManualBooking) {
        if self.lists_refund(&booking.subject) {
            return;
        }

        // A deleted order may not list its refunds.
        let subject = subject_of_deletion(&booking.subject);
        if self.facts.current.deleted {
            self.keep_issues_where(|issue, _| issue.subject == subject);
            return;
        }

        // A snapshot can arrive with a part missing, so it is no proof of the deletion.
        let is_reported = self.is_refund_left_to_operator(&subject);
        if self.facts.shop.has_api && !is_reported {
            let Some(fetched) = self.fetch_refunds_to_confirm_deletion() else {
                return;
            };
            let mut ids = fetched.iter().map(|refund| &refund.id);
            if ids.any(|id| self.refund_subject(id) == booking.subject) {
                return;
            }
        }

        let name = match (&booking.amount, &booking.currency) {
            (Some(amount), Some(currency)) => format!("of {amount} {currency}"),
            _ => "of an unknown amount".to_owned(),
        };
        let mut advice = "This refund was booked by hand. Cancel or reverse its credit note and \
                          any payout in the ERP, then choose Done.";

        // The ledger may take the lowered payment for a deposit, and then never asks for the rest.
        let has_lowered_payment =
            booking.kind == ManualKind::RefundBeforePayment && !ours.ledger.paid().is_zero();
        if has_lowered_payment && ours.is_active() {
            advice = "Cancel or reverse its credit note in the ERP, then choose Done. Collect the \
                      remaining balance from the customer and record it on the order's page.";
        }

        let deleted = Issue::new(IssueCode::RefundDeleted).subject(&subject);
        self.raise(deleted.value(&name).advice(advice));
    }

    /// Whether the current snapshot has the refund whose issues have this subject.
    fn lists_refund(&self, subject: &str) -> bool {
        let mut listed_ids = self.facts.current.refund_ids.iter();
        listed_ids.any(|id| self.refund_subject(id) == subject)
    }

    /// Raises one issue for all the refunds of the order, and keeps the issues of single refunds.
    fn leave_all_refunds_to_operator(&mut self) {
        let ids = &self.facts.current.refund_ids;

        // The subject names all the ids, so that a further refund raises a new issue.
        let issue = Issue::new(IssueCode::RefundsUnreadable)
            .subject(&self.refund_subject(&ids.join(",")))
            .value(&ids.len().to_string());
        self.raise(issue);

        self.keep_issues_where(|issue, _| issue.code.is_unrecorded_refund());
    }

    /// Decides whether one of the shop's refunds needs nothing, is ready to be sent, or has to wait
    /// for its details. Notes the last two cases in `pending`.
    fn classify_refund(&mut self, ours: &OurOrder, id: &str, pending: &mut PendingRefunds) {
        if ours.has_refund(id) {
            // Another try has recorded it, and the event's issues depend on its lines and date.
            let needs_details = self.facts.shop.has_api && self.facts.results.refunds.is_none();
            if needs_details && self.has_submitted_refund(id) {
                self.add_once(InboxAction::FetchRefunds);
            }
            return;
        }

        // A refund of zero only returns goods to the shop's stock.
        let listed = self.listed_refunds().find(|refund| refund.id == id);
        if listed.is_some_and(|refund| refund.amount.is_zero()) {
            return;
        }

        let subject = self.refund_subject(id);
        if self.is_refund_settled_by_operator(ours, &subject) {
            self.keep_issues_where(|issue, _| issue.subject == subject);
            return;
        }

        match self.refund_with_details(listed) {
            Ok(refund) => pending.ready.push(refund.clone()),
            Err(reason) => {
                pending.any_awaits_details = true;
                if !self.is_too_old_to_send(ours, None) {
                    pending.service_sends_any = true;
                }

                let issue = self.refund_issue(IssueCode::RefundAwaitingDetails, ours, id, listed);
                self.raise(issue.detail(reason));
            }
        }
    }

    /// Whether the shop's refund with this id was submitted for this event.
    pub(super) fn has_submitted_refund(&self, id: &str) -> bool {
        self.has_submitted(|command| matches!(command, InboxCommand::Refund(other) if other == id))
    }

    /// Whether an operator has booked the refund with this subject, or is to do so.
    fn is_refund_settled_by_operator(&self, ours: &OurOrder, subject: &str) -> bool {
        ours.is_refund_booked_by_hand(subject) || self.is_refund_left_to_operator(subject)
    }

    /// Whether the refund with this subject is an operator's task, so that the service must never
    /// send it.
    ///
    /// That is so once any of its issues is closed. An open issue counts too, unless it only says
    /// that the refund waits for its details: an operator who was asked to write a credit note may
    /// have done so without closing the issue.
    fn is_refund_left_to_operator(&self, subject: &str) -> bool {
        self.facts.issues.iter().any(|(issue, state)| {
            let asks_operator = issue.code != IssueCode::RefundAwaitingDetails;
            issue.subject == subject && (*state == IssueState::Closed || asks_operator)
        })
    }

    /// Returns a listed refund with its lines and its date, or the reason why it has to wait for
    /// them. Without the lines, the credit note could have the wrong tax.
    fn refund_with_details(
        &mut self,
        listed: Option<&'a ShopRefund>,
    ) -> Result<&'a ShopRefund, &'a str> {
        let Some(listed) = listed else {
            return Err("The order lists a refund that is unreadable.");
        };

        // Without an API the details never come, so the refund is sent with its amount alone.
        if !self.facts.shop.has_api {
            return Ok(listed);
        }

        let fetched = self.fetch_refunds()?;
        let Some(refund) = fetched.iter().find(|refund| refund.id == listed.id) else {
            return Err("The shop does not return it. If the order is in the trash, restore it.");
        };

        if refund.amount.is_zero() {
            return Err("The shop returns it without its amount.");
        }

        // A refund may really have no lines. But if the order is unreadable too, the shop's
        // database is probably failing, which hides the lines of both.
        if refund.lines.is_empty() && self.facts.current.order.is_err() {
            return Err("The order is unreadable, too.");
        }

        Ok(refund)
    }

    /// Returns the shop's response to the request for the order's refunds. If that request has not
    /// been made, plans it and returns an error. The next plan then has the response.
    fn fetch_refunds(&mut self) -> Result<&'a [ShopRefund], &'a str> {
        match &self.facts.results.refunds {
            Some(Ok(refunds)) => Ok(refunds),
            Some(Err(error)) => Err(error),
            None => {
                self.add_once(InboxAction::FetchRefunds);
                Err("They have not been requested yet.")
            }
        }
    }

    /// The refunds that the shop's API has returned for this event, if it was asked and responded.
    pub(super) fn fetched_refunds(&self) -> impl Iterator<Item = &'a ShopRefund> + use<'a> {
        let fetched: &[ShopRefund] = match &self.facts.results.refunds {
            Some(Ok(refunds)) => refunds,
            Some(Err(_)) | None => &[],
        };
        fetched.iter()
    }

    /// The refunds in the current snapshot. There are none if one of them is unreadable.
    pub(super) fn listed_refunds(&self) -> impl Iterator<Item = &'a ShopRefund> + use<'a> {
        self.facts.current.refunds.iter().flatten()
    }

    /// The ids of the refunds that the inbox has recorded, and that the current snapshot lacks.
    pub(super) fn refunds_no_longer_listed<'o>(
        &self,
        ours: &'o OurOrder,
    ) -> impl Iterator<Item = &'o String> + use<'a, 'o> {
        let listed_ids = &self.facts.current.refund_ids;
        ours.refunds
            .iter()
            .filter(move |(id, by_inbox)| *by_inbox && !listed_ids.contains(id))
            .map(|(id, _)| id)
    }

    /// Whether the shop's trash hides refunds: a deleted order has the status of a full refund, but
    /// the refunds that it lists do not come to its total.
    pub(super) fn are_refunds_hidden(&self) -> bool {
        let current = &self.facts.current;
        if !current.deleted || current.stage != Stage::Refunded {
            return false;
        }

        let listed: Decimal = self.listed_refunds().map(|refund| refund.amount).sum();
        current.total.is_none_or(|(total, _)| listed < total)
    }

    /// A deleted order may not list its refunds. This makes sure that a refund which is known only
    /// from its issue is not forgotten: it is sent if it was only waiting, or else its issue stays.
    fn follow_refunds_of_deleted_order(&mut self, ours: &OurOrder, pending: &mut PendingRefunds) {
        if self.are_refunds_hidden() && !ours.ledger.balance().is_fully_refunded() {
            let subject = self.refund_subject("hidden");
            self.raise(Issue::new(IssueCode::RefundsHidden).subject(&subject));
        }

        let listed_ids = self.facts.current.refund_ids.iter();
        let recorded_ids = ours.refunds.iter().map(|(id, _)| id);
        let known_subjects: Vec<String> = listed_ids
            .chain(recorded_ids)
            .map(|id| self.refund_subject(id))
            .collect();

        for (issue, _) in &self.facts.issues {
            // A refund that is listed or recorded is dealt with in the usual way.
            if known_subjects.contains(&issue.subject) {
                continue;
            }

            let can_still_be_sent = issue.code == IssueCode::RefundAwaitingDetails
                && self.facts.shop.has_api
                && !self.is_refund_left_to_operator(&issue.subject);
            if can_still_be_sent {
                match self.fetch_refund_of_issue(issue) {
                    Some(refund) => pending.ready.push(refund.clone()),
                    None => self.raise(issue.clone()),
                }
                continue;
            }

            // Whether refunds are still hidden was decided above. Other refund issues stay.
            if issue.code.is_about_refund() && issue.code != IssueCode::RefundsHidden {
                self.raise(issue.clone());
            }
        }
    }

    /// Asks the shop's API for the refund that an issue is about. `None` until the shop has
    /// returned that refund with its amount.
    fn fetch_refund_of_issue(&mut self, issue: &Issue) -> Option<&'a ShopRefund> {
        let fetched = self.fetch_refunds().ok()?;
        fetched.iter().find(|refund| {
            self.refund_subject(&refund.id) == issue.subject && !refund.amount.is_zero()
        })
    }

    /// Withdraws a recorded refund that the shop's order no longer lists, once the shop's API has
    /// confirmed that it is deleted. Raises an issue if that is not possible.
    fn withdraw_deleted_refund(&mut self, ours: &OurOrder, id: &str) {
        let shop = &self.facts.shop;
        let mut deleted =
            Issue::refund_deleted(&shop.channel, &self.facts.event.external_order_id, id);

        if ours
            .ledger
            .repeats()
            .iter()
            .any(|repeat| repeat.name() == id)
        {
            deleted =
                deleted.advice("It was never credited, so leave the ERP as it is and choose Done.");
        }

        if !shop.has_api || self.is_refund_left_to_operator(&deleted.subject) {
            self.raise(deleted);
            return;
        }

        // The refund may have been deleted weeks ago, and staff may have corrected the books since.
        if self.facts.has_expired_snapshot && self.facts.event.kind == EventKind::Fetched {
            let fetched = self.fetch_refunds().unwrap_or_default();
            if !fetched.iter().any(|refund| refund.id == id) {
                self.raise(deleted);
            }
            return;
        }

        // A snapshot can arrive with a part missing, so it is no proof of the deletion.
        let Some(fetched) = self.fetch_refunds_to_confirm_deletion() else {
            return;
        };

        let still_exists = fetched.iter().any(|refund| refund.id == id);
        if still_exists {
            return;
        }

        let command = InboxCommand::WithdrawRefund(id.to_owned());
        if let Some(rejection) = self.submit(command, &json!({ "externalRefundId": id })) {
            self.raise(deleted.detail(&rejection.detail));
        }
    }

    /// The refunds that the shop's API returns. Until it does, an issue says that one is missing.
    fn fetch_refunds_to_confirm_deletion(&mut self) -> Option<&'a [ShopRefund]> {
        match self.fetch_refunds() {
            Ok(fetched) => Some(fetched),
            Err(error) => {
                let issue = Issue::new(IssueCode::RefundMissing)
                    .subject(&self.refund_subject("missing"))
                    .detail(error);
                self.raise(issue);
                None
            }
        }
    }

    /// Reports each deleted refund that has lowered the payment, and has never reached the ledger.
    ///
    /// An order costs 100. A refund of 30 is left to an operator, and the customer pays 70. The shop
    /// then deletes that refund. The ledger has never seen the order paid in full, so it takes the
    /// 70 for a deposit, and does not ask for the other 30.
    fn report_deleted_refunds_before_payment(&mut self, ours: &OurOrder) {
        let ledger = &ours.ledger;
        let is_partly_paid = !ledger.paid().is_zero() && !ledger.balance().is_paid();
        if !ours.is_active() || !is_partly_paid || ledger.payment_due().is_some() {
            return;
        }

        for (issue, state) in self.stored_issues(IssueCode::RefundNotSent) {
            let is_listed = self.lists_refund(&issue.subject);
            if is_listed || *state != IssueState::Open || !issue.params.before_payment {
                continue;
            }

            let deleted = Issue::new(IssueCode::RefundDeleted)
                .subject(&subject_of_deletion(&issue.subject))
                .value("from before the payment")
                .advice(
                    "The customer's payment was lower by that amount. Collect the remaining \
                     balance, record it on the order's page and choose Done.",
                );
            self.raise(deleted);
        }
    }

    /// The sum of the shop's refunds that our ledger does not have yet, and is going to count.
    ///
    /// The shop lists refunds of 10, 20 and 30. The service has sent the 10, and an operator has
    /// booked the 20 by hand. That leaves 30.
    pub(super) fn unrecorded_refunds(&self, ours: &OurOrder) -> Decimal {
        let current = &self.facts.current;

        // The amounts are unreadable, but the status says that the refunds come to the total.
        if current.refunds.is_none()
            && current.stage == Stage::Refunded
            && let Some((total, _)) = current.total
        {
            let recorded = ours.ledger.balance().refunded;
            return (total - recorded).max(Decimal::ZERO);
        }

        let not_sent: Decimal = self
            .listed_refunds()
            .filter(|refund| !ours.has_refund(&refund.id))
            .map(|refund| refund.amount)
            .sum();

        // A refund that was booked by hand is in the ledger without an id.
        let booked_by_hand: Decimal = ours
            .ledger
            .refunds()
            .iter()
            .filter(|entry| entry.id.is_none())
            .map(|entry| entry.refund.amount)
            .sum();

        (not_sent - booked_by_hand - self.unrecorded_repeats(ours)).max(Decimal::ZERO)
    }

    /// The sum of the refunds that are still to be sent, and that the ledger is going to set aside
    /// because each may be the same money as an earlier one.
    fn unrecorded_repeats(&self, ours: &OurOrder) -> Decimal {
        let ids = &self.facts.current.refund_ids;
        if ids.len() > MAX_REFUNDS {
            return Decimal::ZERO;
        }

        let mut ledger = Cow::Borrowed(&ours.ledger);
        let mut sum = Decimal::ZERO;
        for id in ids.iter().filter(|id| !ours.has_refund(id)) {
            let mut known = self.fetched_refunds().chain(self.listed_refunds());
            let Some(shops) = known.find(|one| one.id == *id && !one.amount.is_zero()) else {
                continue;
            };
            if self.is_refund_settled_by_operator(ours, &self.refund_subject(id)) {
                continue;
            }

            let items = shops.lines.iter().map(|line| RefundedLine {
                line_id: line.line_id.clone(),
                qty: line.qty,
                amount: Some(line.amount),
            });
            let refund = Refund {
                order_id: ours.order_id.to_string(),
                amount: shops.amount,
                currency: ledger.order().currency.clone(),
                external_refund_id: Some(id.clone()),
                reason: None,
                items: items.collect(),
                taxes: Vec::new(),
                refunded_at: shops.refunded_at,
                returned_via: self.returned_via(shops),
            };
            if let Ok(next) = ledger.apply(&LedgerEvent::Refunded(id.clone(), refund)) {
                if next.refund(id).is_none() {
                    sum += shops.amount;
                }
                ledger = Cow::Owned(next);
            }
        }
        sum
    }

    /// Sends the refunds that the shop has made before an edit which is still to be applied.
    ///
    /// A mug is refunded at its price of 7. The shop then changes that price, and grants a discount
    /// of 7. One snapshot brings all three changes. If the edit came first, the refund would seem to
    /// return the discount, and the mug would ship.
    pub(super) fn send_refunds_before_edit(&mut self, ours: &OurOrder, refunds: &PendingRefunds) {
        // Without a payment, a refund cannot be mistaken for a repayment.
        if ours.ledger.paid().is_zero() {
            return;
        }
        let Ok(edited) = &self.facts.current.order else {
            return;
        };

        // Refunds keep their sequence, so the older ones go along.
        let mut ready = refunds.ready.iter();
        let Some(last) = ready.rposition(|one| has_old_price(one, ours.ledger.order(), edited))
        else {
            return;
        };
        let before_edit = &refunds.ready[..=last];

        let sum: Decimal = before_edit.iter().map(|refund| refund.amount).sum();
        if sum > ours.ledger.refundable() {
            return;
        }

        for refund in before_edit {
            self.send_refund(ours, refund);
        }
    }

    /// Sends the refunds that are ready, unless the order's payment or an edit is still waiting.
    pub(super) fn send_ready_refunds(&mut self, ours: &OurOrder, refunds: &PendingRefunds) {
        // A refund must not overtake its payment.
        if self.payment_awaits_order()
            || self.has_raised(|one| one.code == IssueCode::PaymentOnHold)
        {
            return;
        }

        // Nor must it overtake an edit. The shop reopens a fully refunded order of 80, raises it to
        // 120, and refunds 10. The old total has no room for that refund, and the edit follows once
        // the ERP has responded to the cancellation.
        let is_about_to_reopen = matches!(ours.ledger.state(), OrderState::Cancelling(_))
            && self.has_raised(|issue| issue.code == IssueCode::ReopenWaiting);
        if is_about_to_reopen && !self.has_same_total(ours) {
            return;
        }

        for refund in &refunds.ready {
            self.send_refund(ours, refund);
        }
    }

    /// Submits `refunds.create`. If the refund may already be booked by hand, or the command is
    /// rejected, an issue leaves the refund to an operator instead.
    pub(super) fn send_refund(&mut self, ours: &OurOrder, refund: &ShopRefund) {
        let not_sent = self.refund_issue(IssueCode::RefundNotSent, ours, &refund.id, Some(refund));

        if self.has_closed_issue(IssueCode::RefundsUnreadable) {
            self.raise(not_sent.detail("An operator has booked refunds of this order by hand."));
            return;
        }

        if self.is_too_old_to_send(ours, refund.refunded_at) {
            let mut detail = "An operator may have booked it long ago.".to_owned();
            let mut not_sent = not_sent;
            let would_still_ship = self.facts.current.stage == Stage::Refunded && ours.is_active();
            if would_still_ship {
                detail += " The order is not cancelled here: to stop the delivery, cancel it.";
                not_sent = not_sent.forms(&[OrderForm::Cancellation]);
            }
            self.raise(not_sent.detail(&detail));
            return;
        }

        let mut body = self.refund_body(ours, refund);
        if let Some(via) = self.returned_via(refund) {
            body["returnedVia"] = json!(via.as_str());
        }

        if let Some(rejection) = self.submit(InboxCommand::Refund(refund.id.clone()), &body) {
            self.raise(not_sent.detail(&rejection.detail));
        }
    }

    /// Records that a refund went through the gateway after all. A shop stores a refund before it
    /// calls the gateway, so it's read as a manual one if an earlier change's webhook arrives just then.
    pub(super) fn follow_gateway(&mut self, ours: &OurOrder) {
        if !self.facts.shop.has_api || !self.facts.event.kind.brings_snapshot() {
            return;
        }

        for entry in ours.ledger.refunds() {
            let refund = &entry.refund;
            let is_recent = refund
                .refunded_at
                .is_some_and(|at| self.facts.now < at + GATEWAY_FOLLOWED_FOR);
            if entry.returned_via() != ReturnedVia::Unknown || !is_recent {
                continue;
            }

            let mut fetched = self.fetch_refunds().unwrap_or_default().iter();
            let has_called_gateway = fetched.any(|in_shop| {
                Some(&in_shop.id) == refund.external_refund_id.as_ref()
                    && in_shop.returned_via.is_none()
            });
            if has_called_gateway && let Some(id) = &entry.id {
                // After a rejection the refund stays as it is, and an operator is asked about it.
                let body = json!({ "returnedVia": ReturnedVia::Gateway.as_str() });
                self.submit(InboxCommand::ReturnRefund(id.clone()), &body);
            }
        }
    }

    /// The `returnedVia` of a new refund.
    ///
    /// A refund through the gateway needs none. A shop without an API never says how the money went
    /// back, which is worth recording only if it stops a payout. Payouts that are switched on later
    /// do not cover this refund.
    fn returned_via(&self, refund: &ShopRefund) -> Option<ReturnedVia> {
        let is_relevant = self.facts.shop.has_api || self.facts.bookkeeping.pay_out_refunds;
        if !is_relevant {
            return None;
        }

        refund.returned_via
    }

    /// The body of `refunds.create`. Frozen: a retry must have the same fingerprint.
    ///
    /// A refund that was recorded without `taxes` or `returnedVia` keeps that reading,
    /// because a recorded refund is never submitted again.
    fn refund_body(&self, ours: &OurOrder, refund: &ShopRefund) -> Value {
        let mut items: Vec<Value> = refund
            .lines
            .iter()
            .map(|line| {
                json!({
                    "lineId": line.line_id,
                    "qty": line.qty.to_string(),
                    "amount": line.amount.to_string(),
                })
            })
            .collect();

        for (line, amount) in refund_amounts::lines_of_amount(refund, &ours.ledger) {
            items.push(json!({"lineId": line.line_id, "qty": "0", "amount": amount.to_string()}));
        }

        // The reason is free text, and could bring erased personal data back.
        let reason = if ours.erased {
            None
        } else {
            refund.reason.as_ref()
        };

        let taxes: Vec<Value> = refund_taxes::by_rate(refund, ours.ledger.order())
            .into_iter()
            .map(|(rate, amount)| json!({"rate": rate.to_string(), "amount": amount.to_string()}))
            .collect();

        let mut body = json!({
            "orderId": ours.order_id,
            "amount": refund.amount.to_string(),
            "currency": self.facts.current.total.map(|(_, currency)| currency.code()),
            "externalRefundId": refund.id,
            "reason": reason,
            "items": items,
            "refundedAt": refund.refunded_at.map(db::rfc3339),
        });
        if !taxes.is_empty() {
            body["taxes"] = json!(taxes);
        }

        body
    }

    /// An issue about one refund. If the refund is readable, the issue stores its amount, date and
    /// lines, and whether it came before the payment. The ledger needs those if an operator books the refund
    /// by hand.
    fn refund_issue(
        &self,
        code: IssueCode,
        ours: &OurOrder,
        id: &str,
        refund: Option<&ShopRefund>,
    ) -> Issue {
        let current = &self.facts.current;
        let mut issue = Issue::new(code).subject(&self.refund_subject(id));

        let (Some(refund), Some((_, currency))) = (refund, current.total) else {
            return issue;
        };

        let precedes_shop_payment = match &self.shops_payment(ours) {
            Some(payment) => self.is_refund_before_payment(ours, refund, payment),
            None => true,
        };
        issue.params.before_payment = ours.ledger.paid().is_zero() && precedes_shop_payment;
        issue.params.refunded_at = refund.refunded_at;
        issue.params.return_confirmed = matches!(
            refund.returned_via,
            None | Some(ReturnedVia::Gateway | ReturnedVia::Bank)
        );

        for line in &refund.lines {
            issue.params.lines.push(ManualLine {
                line_id: line.line_id.clone(),
                qty: line.qty.to_string(),
                amount: line.amount.to_string(),
            });
        }

        issue.amount(refund.amount, currency)
    }

    /// The subject of the issues about one refund of this order.
    fn refund_subject(&self, refund_id: &str) -> String {
        refund_subject(
            &self.facts.shop.channel,
            &self.facts.event.external_order_id,
            refund_id,
        )
    }
}

/// Whether a refund pays for pieces at their price in the `old` order, and the `edited` order has
/// another price for them.
fn has_old_price(refund: &ShopRefund, old: &Order, edited: &Order) -> bool {
    refund.lines.iter().any(|refunded| {
        let price_in = |order: &Order| order.price_of(order.line(&refunded.line_id)?, refunded.qty);

        refunded.qty > Decimal::ZERO
            && price_in(old) == Some(refunded.amount)
            && price_in(edited).is_some_and(|price| price != refunded.amount)
    })
}
