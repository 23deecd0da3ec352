//! What follows from an event of an order: the next ledger, a message to the ERP, and issues.
//!
//! This module has no I/O and no clock, so the simulation runs the same code as the service.

use connector::erp::{Capabilities, DesiredState, MessageType};
use ledger::{
    CancelledBy, Fulfilment, Ledger, LedgerEvent, LedgerRejection, OrderState, RefundEntry,
    RefundedGoods, StateEvent, Stop,
};
use model::money::{Currency, exact};
use model::order::diff::{self, ChangedField, OrderChange};
use rust_decimal::Decimal;

use super::money_issues::{self, NEVER_CAME};
use super::{duplicate_payment, legacy, paid_in_erp, unrecorded_money};
use crate::issues::{
    Choice, Issue, IssueCode, IssueList, IssueState, NextStep, OrderForm, SALES_ORDER,
};

/// The subject of [`IssueCode::CancelRejected`] if an operator, and not the shop, has cancelled.
const BY_OPERATOR: &str = "operator";

/// The subject of [`IssueCode::CancelRejected`] if a shop has cancelled through the API.
const BY_CLIENT: &str = "client";

/// The subject of [`IssueCode::PaidNotRefunded`] while an operator has to confirm that the customer
/// has not got the amount back twice. See [`check_repayment`].
pub(super) const UNCONFIRMED: &str = "unconfirmed";

/// What an event of an order leads to.
#[derive(Clone, Debug)]
pub struct OrderDecision {
    /// The ledger after the event.
    pub ledger: Ledger,
    /// The message that tells the ERP of the event, if the ERP needs one.
    pub message: Option<MessageType>,
    /// Whether that message lets goods ship that were held back.
    pub releases_hold: bool,
    /// Whether the event stops or releases the goods, and its message cannot say so. A second
    /// message must.
    pub needs_hold_message: bool,
    /// The issue that asks an operator to make a change which this kind of ERP cannot be sent.
    pub by_hand: Option<Issue>,
}

impl OrderDecision {
    /// Raises and ends the issues that follow from the `event` of this decision. `before` and
    /// `version` are the order's ledger and version before that event.
    pub fn update_issues(
        &self,
        issues: &mut IssueList,
        before: &Ledger,
        event: &LedgerEvent,
        version: i64,
        erp: Capabilities,
    ) {
        let after = &self.ledger;

        if let Some(issue) = self.by_hand.clone() {
            // The order's version is the subject, so each change gets an issue of its own.
            let issue = issue.subject(&version.to_string());
            ask_operator(issues, issue);
        }
        check_repayment(issues, event, after);
        duplicate_payment::on_event(issues, event, before);
        paid_in_erp::on_event(issues, event);
        unrecorded_money::on_event(issues, event, &after.order().currency);
        money_issues::end_payout_by_hand(issues, event, before);
        money_issues::on_event(issues, event, after);
        review(issues, after, erp);
    }
}

/// Applies an event to a ledger, and decides how the ERP learns of the event.
pub fn decide(
    before: &Ledger,
    event: &LedgerEvent,
    erp: Capabilities,
) -> Result<OrderDecision, LedgerRejection> {
    let after = before.apply(event)?;

    // A payment stops the goods if it shows that the order was raised after it had been made.
    let is_payment = matches!(event, LedgerEvent::Paid(..) | LedgerEvent::Overpaid(..));
    let stop_has_begun = before.stop().is_none() && after.stop().is_some();

    // The message of a refund releases no goods, except through its desired state.
    let is_counted_now =
        matches!(event, LedgerEvent::RefundCompared { key, .. } if after.refund(key).is_some());
    let doubt_has_ended =
        is_counted_now && before.stop() == Some(Stop::RefundInDoubt) && !erp.follows_desired_state;

    Ok(OrderDecision {
        message: own_message(before, &after, event, erp)
            .or_else(|| message_of_new_state(before, &after, erp)),
        releases_hold: releases_hold(before, &after, erp),
        needs_hold_message: ((is_payment && stop_has_begun) || doubt_has_ended)
            && erp.can_stop_goods(),
        by_hand: change_by_hand(before, &after, event, erp)
            .or_else(|| money_issues::payout_by_hand(before, &after, event, erp)),
        ledger: after,
    })
}

/// The message that announces the event itself. `None` if the event has none, or if the ERP does not
/// accept that type of message.
fn own_message(
    before: &Ledger,
    after: &Ledger,
    event: &LedgerEvent,
    erp: Capabilities,
) -> Option<MessageType> {
    match event {
        // The ERP has no sale for the order yet, so the whole order is exported.
        LedgerEvent::Replaced(_)
        | LedgerEvent::State(StateEvent::Reopened { is_exported: false }) => {
            Some(MessageType::OrderCreated)
        }

        // The order was either cancelled, or the ERP had declined its cancellation. In the second
        // case, only some ERPs have stopped the goods, and have something to undo.
        LedgerEvent::State(StateEvent::Reopened { is_exported: true }) => {
            let stops_when_it_declines = erp.amends || erp.follows_desired_state;
            let has_something_to_undo =
                before.state().is_cancelled() || (stops_when_it_declines && erp.reopens);
            has_something_to_undo.then_some(MessageType::OrderReopened)
        }

        LedgerEvent::State(StateEvent::CancelRequested(_)) => Some(MessageType::OrderCancelled),
        LedgerEvent::Amended(_) => erp.amends.then_some(MessageType::OrderAmended),
        // The other answer only confirms what the ERP has been told.
        LedgerEvent::RefundAssigned { goods, .. } => {
            let ships_more = matches!(goods, RefundedGoods::Shipped | RefundedGoods::NoGoods);
            (ships_more && erp.amends).then_some(MessageType::OrderAmended)
        }
        LedgerEvent::Paid(..) | LedgerEvent::Overpaid(..) => Some(MessageType::PaymentReceived),
        // The ERP cannot be told of the reversal of a payment that staff have booked by hand.
        LedgerEvent::PaymentReversed(payment, _) | LedgerEvent::PaymentWithdrawn(payment, _) => {
            let is_sent = erp.reverses_payments && payment.id.is_some();
            is_sent.then_some(MessageType::PaymentReversed)
        }
        // The ERP hears of a refund when it begins to count.
        LedgerEvent::Refunded(key, _) | LedgerEvent::RefundCompared { key, .. } => {
            if after.refund(key).is_some() {
                return Some(MessageType::RefundCreated);
            }
            let has_other_goods = !before.goods().eq(after.goods());
            (has_other_goods && erp.amends).then_some(MessageType::OrderAmended)
        }
        LedgerEvent::RefundDeleted(id) => {
            let is_sent = erp.withdraws_refunds && before.refund(id).is_some();
            is_sent.then_some(MessageType::RefundWithdrawn)
        }

        // These events matter to the ERP only if they change whether the order may ship.
        LedgerEvent::Held(_)
        | LedgerEvent::PaidInErp(..)
        | LedgerEvent::UnderpaymentAccepted
        | LedgerEvent::RefundReturned(..)
        | LedgerEvent::State(_)
        | LedgerEvent::Shipped(_)
        | LedgerEvent::Fulfilled
        | LedgerEvent::Returned(_) => None,
    }
}

/// The message for an event without one of its own, if the event changes what the ERP is to do.
fn message_of_new_state(before: &Ledger, after: &Ledger, erp: Capabilities) -> Option<MessageType> {
    let has_changed = if erp.follows_desired_state {
        DesiredState::of(before) != DesiredState::of(after)
    } else {
        // Such an ERP may show its staff why the goods wait, so another reason is a change too.
        before.stop() != after.stop()
    };
    if !has_changed {
        return None;
    }

    message_of_state(after, erp)
}

/// The message that says nothing but how an order stands now. `None` if the ERP accepts no such
/// message, or has no active sale for the order and is not about to get one.
#[must_use]
pub fn message_of_state(ledger: &Ledger, erp: Capabilities) -> Option<MessageType> {
    // A rejected order needs none, because its next export has the state of that time.
    let has_sale = ledger.state().is_in_erp() || ledger.state() == OrderState::Accepted;
    if !has_sale {
        return None;
    }

    // An amendment that changes no content serves an ERP that accepts no holds.
    if !erp.holds {
        return erp.amends.then_some(MessageType::OrderAmended);
    }

    match ledger.stop() {
        Some(_) => Some(MessageType::OrderHeld),
        None => Some(MessageType::OrderReleased),
    }
}

/// Whether the step from `before` to `after` lets the ERP ship goods that it has held back.
fn releases_hold(before: &Ledger, after: &Ledger, erp: Capabilities) -> bool {
    let stop_has_ended = before.stop().is_some() && after.stop().is_none();

    // Such an ERP knows only whether the goods may ship, and not what they have waited for.
    if erp.follows_desired_state {
        return stop_has_ended;
    }

    // Every kind of ERP holds an order back that waits for its first payment.
    let wait_has_ended = before.awaits_payment() && !after.awaits_payment();
    if wait_has_ended && !after.state().is_cancelled() {
        return true;
    }

    // Not every ERP can hold goods back for any other reason.
    erp.can_stop_goods() && stop_has_ended
}

/// The issue that lists what an operator has to change in the ERP after an event, because this kind
/// of ERP accepts no amendments. `None` if the ERP does accept them, or if nothing has to change.
fn change_by_hand(
    before: &Ledger,
    after: &Ledger,
    event: &LedgerEvent,
    erp: Capabilities,
) -> Option<Issue> {
    if erp.amends {
        return None;
    }

    let mut changes = Vec::new();

    // A new SKU needs no change, because the sale's line already has its product. The next
    // paragraph covers the hold.
    if matches!(event, LedgerEvent::Amended(_)) {
        changes = diff::between(before.order(), after.order());
        changes.retain(|change| !matches!(change.field, ChangedField::Sku | ChangedField::Hold));
    }

    // The message of a payment releases the goods. If the wait for the payment ends in another way,
    // for example by a switch to cash on delivery, only a release does.
    let wait_has_ended = before.awaits_payment() && !after.awaits_payment();
    let is_payment = matches!(event, LedgerEvent::Paid(..) | LedgerEvent::Overpaid(..));
    if wait_has_ended && !is_payment && !erp.holds && before.state().is_in_erp() {
        let payment = before.order().payment.as_ref();
        let old_method = payment.and_then(|payment| payment.method.clone());
        changes.push(OrderChange {
            field: ChangedField::Hold,
            line: String::new(),
            old: old_method.unwrap_or_default(),
            new: String::new(),
        });
    }

    // The refunds of a replaced order have yet to be sent, and are updated along with it.
    if !matches!(event, LedgerEvent::Replaced(_)) {
        for refund in before.refunds() {
            changes.extend(credit_note_change(refund, after));
        }
    }

    // Some ERPs have never taken the refunded goods off their delivery.
    if let LedgerEvent::RefundAssigned { line_id, .. } = event
        && !erp.ships_refunded_goods
    {
        changes.extend(change_of_goods_to_ship(line_id, before, after));
    }

    // The ERP has the original refund without the units that its repeat lists.
    if let LedgerEvent::RefundCompared {
        key,
        is_same_money: true,
    } = event
        && let Some(repeat) = after.recorded_refund(key)
    {
        let items = repeat.refund.items.iter();
        changes
            .extend(items.filter_map(|item| change_of_goods_to_ship(&item.line_id, before, after)));
    }

    if changes.is_empty() {
        return None;
    }

    let issue = Issue::new(IssueCode::ChangeRejected)
        .detail("This kind of ERP doesn't support changes to an exported order.")
        .changes(&changes);
    Some(issue)
}

/// How the quantity changes that is to leave the warehouse of a line, if it does.
fn change_of_goods_to_ship(line_id: &str, before: &Ledger, after: &Ledger) -> Option<OrderChange> {
    let line = after.order().line(line_id)?;
    let old = before.goods_of(line).to_ship_in_total();
    let new = after.goods_of(line).to_ship_in_total();
    if new == old {
        return None;
    }

    let name = line.name.as_ref().or(line.sku.as_ref());
    Some(OrderChange {
        field: ChangedField::Quantity,
        line: name.cloned().unwrap_or_default(),
        old: old.normalize().to_string(),
        new: new.normalize().to_string(),
    })
}

/// How the credit note of an earlier refund has to change, if the refund credits another amount in
/// the ledger `after` an event.
///
/// A customer pays 100 and is refunded 30, which gets a credit note of 30. The shop then reduces
/// the order to 70. The refund is now a repayment, so its credit note has to go from 30 to 0.
fn credit_note_change(old: &RefundEntry, after: &Ledger) -> Option<OrderChange> {
    // A refund that was booked by hand has no id, and the service has made no credit note for it.
    let refund_id = old.id.as_ref()?;
    let new = after.refund(refund_id)?;
    if new.credited() == old.credited() {
        return None;
    }

    let currency = Currency::from_code(&after.order().currency)?;
    let refund_name = old.refund.external_refund_id.as_ref().unwrap_or(refund_id);
    Some(OrderChange {
        field: ChangedField::CreditNote,
        line: refund_name.clone(),
        old: currency.format_amount(old.credited()),
        new: currency.format_amount(new.credited()),
    })
}

/// Raises the issue of [`OrderDecision::by_hand`], unless its changes exactly undo those of an open
/// issue. In that case the open issue ends instead.
///
/// An open issue asks to change a quantity from 2 to 3, and the shop changes it back to 2. The ERP
/// still has 2, so nothing is left to do.
pub(crate) fn ask_operator(issues: &mut IssueList, issue: Issue) {
    let changes = &issue.params.changes;
    let opposite_changes: Vec<OrderChange> = changes.iter().map(OrderChange::reversed).collect();
    let undone_issue = issues
        .open(issue.code)
        .find(|open| open.params.changes == opposite_changes)
        .cloned();

    match undone_issue {
        Some(undone_issue) => issues.end(|open| *open == undone_issue),
        None => issues.raise(issue),
    }
}

/// Ends the issues of earlier rejected changes, now that the ERP has applied a later one.
///
/// After an amendment, an ERP that follows the desired state has the whole order. Any other ERP has
/// the current lines and total, so an issue stays open if it lists anything else, such as a new
/// address.
pub fn on_amended(issues: &mut IssueList, erp: Capabilities, applied: MessageType) {
    issues.end(|issue| {
        if issue.code != IssueCode::ChangeRejected {
            return false;
        }

        // Edits do not reach an ERP that accepts only holds, so only a rejected hold can end.
        let changes = &issue.params.changes;
        if !erp.amends {
            return changes.is_empty();
        }

        // A receiver accepts a hold or a release even if it still cannot make an earlier edit.
        if erp.follows_desired_state && applied != MessageType::OrderAmended {
            return changes.is_empty();
        }

        // No message corrects money that the ERP has booked.
        if changes.iter().any(is_of_money) {
            return false;
        }

        erp.follows_desired_state || changes.iter().all(is_of_lines)
    });
}

/// Ends the issues of rejected changes that a comparison without differences shows to be made.
///
/// A comparison sees quantities and amounts. So an issue stays open if it lists anything else, such
/// as a new address.
pub fn on_books_agree(issues: &mut IssueList, erp: Capabilities) {
    issues.end(|issue| {
        if issue.code != IssueCode::ChangeRejected {
            return false;
        }

        let changes = &issue.params.changes;
        if !erp.amends {
            return changes.is_empty();
        }

        // A rejected hold lists no changes, and a report need not say whether its goods are held.
        if erp.follows_desired_state && changes.is_empty() {
            return false;
        }

        changes.iter().all(is_of_lines)
    });
}

/// The issue of a hold or a release that the ERP has not applied, for this `reason`.
#[must_use]
pub fn hold_not_applied(reason: &str) -> Issue {
    Issue::new(IssueCode::ChangeRejected)
        .value("the goods were to be stopped or released")
        .advice(
            "Check on the order's page whether it's allowed to ship. Stop or release its delivery \
             order in the ERP by hand, then choose Done.",
        )
        .detail(reason)
}

/// Whether a change is one of the money that a payment or a refund has moved.
#[must_use]
pub fn is_of_money(change: &OrderChange) -> bool {
    matches!(change.field, ChangedField::Payment | ChangedField::Payout)
}

/// Whether a change is one of a quantity, a price or the total.
#[must_use]
pub fn is_of_lines(change: &OrderChange) -> bool {
    matches!(
        change.field,
        ChangedField::Quantity | ChangedField::Price | ChangedField::Total
    )
}

/// After a refund, asks an operator whether the customer has got an overpayment back twice.
///
/// A customer has overpaid 30. An operator closes that issue, perhaps after returning the 30 by
/// bank transfer without recording it. Later the shop refunds 30, which the ledger counts as the
/// repayment. If the transfer was made, the refund is really a credit, and only the operator knows.
pub(crate) fn check_repayment(issues: &mut IssueList, event: &LedgerEvent, ledger: &Ledger) {
    const CODE: IssueCode = IssueCode::PaidNotRefunded;

    let (LedgerEvent::Refunded(refund_id, _) | LedgerEvent::RefundCompared { key: refund_id, .. }) =
        event
    else {
        return;
    };
    let Some(entry) = ledger.refund(refund_id) else {
        return;
    };

    // An operator answers the question by recording the money that was returned outside the shop.
    let is_from_shop = entry.refund.external_refund_id.is_some();
    if !is_from_shop {
        issues.end(|issue| issue.code == CODE && issue.subject == UNCONFIRMED);
        return;
    }

    let repaid = entry.split.repaid;
    if repaid.is_zero() {
        return;
    }

    let overpayment_was_closed = closed_issues(issues, CODE).next().is_some();
    if !overpayment_was_closed {
        return;
    }

    let question = issue_about_amount(CODE, repaid, ledger)
        .subject(UNCONFIRMED)
        .next_step(NextStep::Answer)
        .detail(
            "Someone closed the issue about this money, and the shop has now refunded it. Had it \
             already been returned some other way?",
        )
        .choices(&[
            ("Yes", "record it here as returned outside the shop"),
            ("No", "choose Done"),
        ]);
    issues.raise(question);
}

/// The event that an operator causes by closing this issue. Some issues keep an order from
/// shipping, and closing them lets it ship. Closing any other issue causes no event.
#[must_use]
pub fn chosen_by_closing(issue: &Issue, ledger: &Ledger) -> Option<LedgerEvent> {
    let is_declined_cancellation =
        cancel_declined(ledger).is_some_and(|declined| declined.is(issue));
    if is_declined_cancellation {
        return Some(LedgerEvent::State(StateEvent::CancelAbandoned));
    }

    if matches!(
        issue.code,
        IssueCode::PaymentDue | IssueCode::PaymentReversed
    ) {
        return Some(LedgerEvent::UnderpaymentAccepted);
    }

    None
}

/// Raises the issues that follow from an order's ledger, and ends those whose cause is gone.
pub fn review(issues: &mut IssueList, ledger: &Ledger, erp: Capabilities) {
    // A comparison with the ERP has raised these issues, but the ledger can show that they are
    // over.
    let is_refunded = ledger.balance().is_fully_refunded();
    issues.end(|issue| match issue.code {
        IssueCode::ShortDelivery => is_refunded || ledger.has_nothing_open(),
        IssueCode::CancelledAfterShipping | IssueCode::GoodsReturned => is_refunded,
        IssueCode::ReopenedInErp => !ledger.state().is_cancelled(),
        _ => false,
    });

    review_client_cancellation(issues, ledger);
    review_operator_cancellation(issues, ledger);
    review_returns(issues, ledger);

    super::questions::review_refunded_goods(issues, ledger);

    duplicate_payment::review(issues, ledger);
    money_issues::review(issues, ledger, where_goods_are(ledger, erp));
    issues.set(IssueCode::PaidNotRefunded, refund_due(issues, ledger));
    issues.set(IssueCode::PaymentDue, payment_due(issues, ledger, erp));
    issues.set(IssueCode::GoodsStopped, goods_stopped(issues, ledger, erp));
}

/// Updates the issue of a client's cancellation that the ERP has declined, and removes it once the
/// order is reopened, cancelled, or shipped and refunded. Only the ERP's response raises it.
fn review_client_cancellation(issues: &mut IssueList, ledger: &Ledger) {
    let is_of_client =
        |issue: &Issue| issue.code == IssueCode::CancelRejected && issue.subject == BY_CLIENT;

    let Some(issue) = client_cancel_declined(ledger) else {
        issues.0.retain(|(issue, _)| !is_of_client(issue));
        return;
    };

    // The advice depends on where the goods are, which the ERP often reports only afterwards.
    let known = issues.open(issue.code).find(|open| is_of_client(open));
    if known.is_some() {
        let issue = with_known_facts(issue, known, ledger);
        issues.raise(issue);
    }
}

/// Raises or removes the issue of an operator's cancellation that the ERP has declined.
fn review_operator_cancellation(issues: &mut IssueList, ledger: &Ledger) {
    if let Some(issue) = cancel_declined(ledger) {
        let known = issues.open(issue.code).next();
        let issue = with_known_facts(issue, known, ledger);
        issues.raise(issue);
        return;
    }

    // A closed issue is removed too, so that a second declined cancellation is reported again.
    issues.0.retain(|(issue, _)| {
        let is_of_operator =
            issue.code == IssueCode::CancelRejected && issue.subject == BY_OPERATOR;
        !is_of_operator
    });
}

/// Raises the issue of returned goods while a return is outstanding, and removes it afterwards.
fn review_returns(issues: &mut IssueList, ledger: &Ledger) {
    let Some(returns) = ledger.returns() else {
        return;
    };

    // A refund whose pieces are unclear may be for this very return, which would be refunded twice.
    if !ledger.has_outstanding_return() || ledger.has_unclear_refund() {
        issues.set(IssueCode::GoodsReturned, None);
        return;
    }

    // The latest return is the subject, so a further return is reported even if an operator has
    // closed the issue of an earlier one.
    let mut issue = Issue::new(IssueCode::GoodsReturned)
        .subject(&returns.latest)
        .value(&returns.latest);

    // This is how a refused cash-on-delivery parcel comes back.
    if ledger.paid().is_zero() && are_all_goods_back(ledger) {
        let mut choices = issue.offered_choices();
        let cancel = Choice::new(
            "Nothing, because they never paid",
            "cancel the order in the shop",
        );
        choices.insert(0, cancel);
        issue.params.choices = choices;
    }
    issues.set(IssueCode::GoodsReturned, Some(issue));
}

/// The issue of an operator's cancellation that the ERP has declined. The inbox reports a declined
/// cancellation that came from the shop.
#[must_use]
pub fn cancel_declined(ledger: &Ledger) -> Option<Issue> {
    if ledger.state() != OrderState::CancelDeclined(CancelledBy::Operator) {
        return None;
    }

    if has_refund_replaced_cancellation(ledger) {
        return None;
    }

    let reason = "The ERP does not cancel it.";
    Some(cancel_rejected(reason, ledger).subject(BY_OPERATOR))
}

/// The issue of a shop's cancellation that the ERP has declined, for a shop that uses the API. As
/// with the inbox's issue, closing it does not let the goods ship.
#[must_use]
pub fn client_cancel_declined(ledger: &Ledger) -> Option<Issue> {
    let is_declined = ledger.state() == OrderState::CancelDeclined(CancelledBy::Shop);
    if !is_declined || has_refund_replaced_cancellation(ledger) {
        return None;
    }

    let reason = "The ERP does not cancel it.";
    Some(cancel_rejected(reason, ledger).subject(BY_CLIENT))
}

/// Whether a full refund has taken the sale back, which is what a declined cancellation was for.
/// That is not enough while no goods are known to have left, because the ERP may yet ship them.
fn has_refund_replaced_cancellation(ledger: &Ledger) -> bool {
    ledger.balance().is_fully_refunded() && !ledger.should_cancel_as_refunded(Decimal::ZERO)
}

/// The issue of a cancellation that came too late. `reason` is shown until the ERP
/// gives its own. The advice has only the steps that this order needs.
#[must_use]
pub fn cancel_rejected(reason: &str, ledger: &Ledger) -> Issue {
    Issue::new(IssueCode::CancelRejected)
        .detail(reason)
        .advice(&steps_to_cancel(ledger, None))
}

/// Says where the goods of a declined cancellation are, and what's left to do.
fn steps_to_cancel(ledger: &Ledger, invoice_to_reverse: Option<&str>) -> String {
    let what = match invoice_to_reverse {
        Some(invoice) => format!("{SALES_ORDER} and reverse {invoice}"),
        None => SALES_ORDER.to_owned(),
    };

    let are_goods_back = are_all_goods_back(ledger);
    let about_goods = match ledger.fulfilment() {
        Fulfilment::Shipped if are_goods_back => "The goods are back. Cancel",
        _ if are_goods_back => "The shipped goods are back. Stop any open delivery, then cancel",
        Fulfilment::Shipped => {
            "Ask the customer to return the goods. Once they're back, record the return. Then \
             cancel"
        }
        Fulfilment::Partly => {
            "Some goods have shipped. Keep the rest in the warehouse, and ask the customer to \
             return what they received. Once it's back, record the return. Then cancel"
        }
        Fulfilment::Open => {
            "No shipment has been reported so far. Stop the goods if they're still in the \
             warehouse, then cancel"
        }
    };
    let mut steps = vec![format!("{about_goods} {what} in the ERP.")];

    // The credit note of a full refund takes the whole invoice back.
    let balance = ledger.balance();
    if !balance.is_fully_refunded() && invoice_to_reverse.is_none() {
        let about_invoice = if balance.is_paid() && balance.net_paid() > Decimal::ZERO {
            "Don't reverse its invoice: the customer's refund will credit it."
        } else {
            "If it has an invoice, reverse the part that no refund will credit."
        };
        steps.push(about_invoice.to_owned());
    }

    if ledger.state() == OrderState::CancelDeclined(CancelledBy::Operator) {
        steps.push(
            "The shop hasn't been notified of the cancellation. To keep the order instead, choose \
             Done, which lets any open goods ship."
                .to_owned(),
        );
    } else if !balance.is_fully_refunded() && !are_goods_back {
        steps.push("To keep the order instead, reopen it in the shop.".to_owned());
    }

    steps.join(" ")
}

fn are_all_goods_back(ledger: &Ledger) -> bool {
    // Shipments and returns identify lines by ID, so nothing is known about a line without one.
    let customer_keeps_nothing = ledger
        .goods()
        .all(|(line, goods)| line.line_id.is_some() && goods.kept().is_zero());

    ledger.returns().is_some() && customer_keeps_nothing
}

/// Tells the open issues about a declined cancellation which `invoice` staff must reverse, if any.
/// Only a comparison with the ERP knows that.
pub fn note_invoice_to_reverse(issues: &mut IssueList, invoice: Option<&str>, ledger: &Ledger) {
    let open: Vec<Issue> = issues.open(IssueCode::CancelRejected).cloned().collect();
    for issue in open {
        issues.raise(with_invoice_to_reverse(issue, invoice, ledger));
    }
}

fn with_invoice_to_reverse(mut issue: Issue, invoice: Option<&str>, ledger: &Ledger) -> Issue {
    issue.params.invoice_to_reverse = invoice.map(str::to_owned);
    issue.advice(&steps_to_cancel(ledger, invoice))
}

/// Gives the open issues about a declined cancellation the ERP's `reason`, as their value.
pub(crate) fn note_why_declined(issues: &mut IssueList, reason: &str) {
    let open: Vec<Issue> = issues.open(IssueCode::CancelRejected).cloned().collect();
    for issue in open {
        issues.raise(issue.value(reason));
    }
}

/// The issue of a declined cancellation, with what the `known` issue has learnt from the ERP: its
/// reason, and the invoice to reverse. The issue is raised again whenever the order changes.
#[must_use]
pub fn with_known_facts(mut issue: Issue, known: Option<&Issue>, ledger: &Ledger) -> Issue {
    let Some(known) = known else {
        return issue;
    };

    issue.params.value.clone_from(&known.params.value);
    with_invoice_to_reverse(issue, known.params.invoice_to_reverse.as_deref(), ledger)
}

/// The issue of money that the customer has yet to get back, if there is any.
///
/// A customer pays 100, and the shop reduces the order to 70, so 30 are owed. If a refund of 10
/// waits in another open issue, this issue asks for the remaining 20.
fn refund_due(issues: &IssueList, ledger: &Ledger) -> Option<Issue> {
    const CODE: IssueCode = IssueCode::PaidNotRefunded;
    const REFUND: &str = "Refund that amount in the shop, unless one of these applies:";
    const RETURNED: (&str, &str) = (
        "You've already returned it outside the shop",
        "record that here",
    );
    const CHARGED_BACK: (&str, &str) = ("The payment was charged back", "record the reversal here");
    const REOPEN: (&str, &str) = (
        "The cancellation was a mistake",
        "reopen the order in the shop",
    );
    const HANDLED_BY_HAND: (&str, &str) = (
        "The order is being delivered some other way",
        "book the payment in the ERP by hand and choose Done",
    );

    // The question whether money was returned twice stays until an operator has answered it.
    if let Some(question) = issues.open(CODE).find(|open| open.subject == UNCONFIRMED) {
        return Some(question.clone());
    }

    // Nobody should refund money that may never have arrived.
    if issues.has_open(&[IssueCode::PaymentMayBeDuplicate]) {
        return None;
    }

    // Nor money that the customer may have got back already.
    if unrecorded_money::may_have_gone_back(issues)
        || issues.has_open(&[
            IssueCode::RefundMayBeDiscount,
            IssueCode::RefundMayBeDuplicate,
        ])
    {
        return None;
    }

    let owed = ledger.refund_due()?;

    // Refunds that wait in an open issue have already reached the customer. So have those that the
    // ledger takes for waived, although they came after the payment.
    let unrecorded_refunds = sum_of_unrecorded_refunds(issues) + ledger.waived_after_payment();
    if owed <= unrecorded_refunds {
        return None;
    }

    let issue = issue_about_amount(CODE, owed - unrecorded_refunds, ledger);

    // An issue that an operator has closed for the same amount stays closed.
    if let Some(closed) = legacy::closed_for_same_amount(issues, &issue) {
        return Some(closed.clone());
    }

    if ledger.state() == OrderState::Abandoned {
        let issue = issue
            .detail("The order was closed without reaching the ERP.")
            .advice(REFUND)
            .forms(&[OrderForm::ReturnedMoney, OrderForm::Reversal]);
        return Some(issue.choices(&[RETURNED, CHARGED_BACK, HANDLED_BY_HAND]));
    }

    if !ledger.state().is_cancelled() {
        let issue = issue
            .detail("The order was reduced after it was paid, or the customer paid too much.")
            .advice("Refund that amount in the shop, unless this applies:");
        return Some(issue.choices(&[RETURNED]));
    }

    // The order is cancelled. If the ERP ships it or has shipped it, a refund is the wrong advice.
    let is_shipping_anyway =
        issues.has_open(&[IssueCode::ReopenedInErp, IssueCode::CancelledAfterShipping]);
    if is_shipping_anyway {
        return None;
    }

    let issue = issue
        .detail("The order was cancelled after it was paid.")
        .advice(REFUND)
        .forms(&[OrderForm::ReturnedMoney, OrderForm::Reversal]);
    let issue = issue.choices(&[RETURNED, CHARGED_BACK, REOPEN]);
    Some(money_issues::offering_withdrawal(
        issue,
        "The money never came",
        ledger,
    ))
}

/// The sum of the shop's refunds that are not in the ledger, because each waits in an open issue.
pub fn sum_of_unrecorded_refunds(issues: &IssueList) -> Decimal {
    unrecorded_refunds(issues).filter_map(amount_of).sum()
}

/// The open issues that each stand for a refund which the ledger lacks.
fn unrecorded_refunds(issues: &IssueList) -> impl Iterator<Item = &Issue> {
    IssueCode::matching(IssueCode::is_unrecorded_refund)
        .into_iter()
        .flat_map(|code| issues.open(code))
}

fn amount_of(issue: &Issue) -> Option<Decimal> {
    exact(issue.params.amount.as_ref()?)
}

/// The issue of money that the customer still has to pay, because the order was raised after it had
/// been paid in full.
///
/// An order of 100 is refunded 30, and the customer then pays 70. If the ledger has only the payment,
/// and the refund still waits in an open issue, nothing is due.
fn payment_due(issues: &IssueList, ledger: &Ledger, erp: Capabilities) -> Option<Issue> {
    let unpaid = ledger.payment_due()?;

    let waived: Decimal = unrecorded_refunds(issues)
        .filter(|issue| issue.params.before_payment)
        .filter_map(amount_of)
        .sum();
    if unpaid <= waived {
        return None;
    }

    // What is due after a reversal has an issue of its own.
    if !ledger.reversals().is_empty() {
        return None;
    }

    // Nobody should collect money for an order that is cancelled, or is being cancelled.
    if ledger.stop() == Some(Stop::Cancelled) {
        return None;
    }

    let issue = issue_about_amount(IssueCode::PaymentDue, unpaid - waived, ledger);
    let issue = issue.detail(where_goods_are(ledger, erp));

    if ledger.fulfilment() == Fulfilment::Shipped {
        return Some(issue.advice(
            "Collect the remaining balance and record it as a further payment. If you aren't \
             going to collect it, choose Done.",
        ));
    }
    Some(issue)
}

/// The issue of an order that may not ship because it is on hold or fully refunded. The other
/// reasons to stop an order have their own issue, or need none.
fn goods_stopped(issues: &IssueList, ledger: &Ledger, erp: Capabilities) -> Option<Issue> {
    let stop = money_issues::stop_to_report(issues, ledger)?;

    let reason = match stop {
        // An operator has explained this hold, and it ends when the shop has the money.
        Stop::OnHold if ledger.awaits_payment_again() => return None,
        Stop::OnHold => {
            // A hold that begins after everything has shipped stops nothing. But if the goods
            // leave in spite of a hold that is already reported, its issue stays.
            let is_all_shipped =
                ledger.fulfilment() == Fulfilment::Shipped && ledger.has_nothing_open();
            let is_already_reported = issues.open(IssueCode::GoodsStopped).next().is_some();
            if is_all_shipped && !is_already_reported {
                return None;
            }

            if ledger.paid().is_zero() {
                "it is on hold in the shop"
            } else {
                "it is paid, but on hold or marked as refunded in the shop"
            }
        }
        Stop::Refunded => {
            // Unless the ERP reports its shipments, an order that looks unshipped may have left
            // long ago.
            let is_refunded_before_shipping = ledger.should_cancel_as_refunded(Decimal::ZERO);
            if !erp.reports_shipments || !is_refunded_before_shipping {
                return None;
            }

            "it is fully refunded"
        }
        Stop::Cancelled
        | Stop::AwaitingPayment
        | Stop::Underpaid
        | Stop::PaymentReversed
        | Stop::RefundInDoubt => {
            return None;
        }
    };

    let issue = Issue::new(IssueCode::GoodsStopped)
        .subject(stop.as_str())
        .value(reason);
    let about_goods = where_goods_are(ledger, erp);
    if money_issues::may_be_disputed(ledger) {
        let issue = issue.choices(&[
            (
                "No, and the order should be delivered",
                "resume the order in the shop",
            ),
            ("No, and it shouldn't be delivered", "cancel the order"),
        ]);
        let issue = money_issues::offering_reversal(issue, about_goods, ledger);
        return Some(money_issues::offering_withdrawal(issue, NEVER_CAME, ledger));
    }

    // Resuming a fully refunded order releases nothing.
    if stop == Stop::Refunded {
        return Some(issue.detail(about_goods).choices(&[
            ("Yes", "cancel this order and create a new one in the shop"),
            ("No", "cancel the order"),
        ]));
    }

    Some(issue.detail(about_goods))
}

/// The sentence that tells an operator what happens to the goods of an order that may not ship.
fn where_goods_are(ledger: &Ledger, erp: Capabilities) -> &'static str {
    if ledger.fulfilment() == Fulfilment::Shipped {
        "The goods have already shipped."
    } else if erp.can_stop_goods() {
        "The goods are being held in the warehouse."
    } else {
        "This kind of ERP can't hold goods. Stop the delivery there by hand, and release it once \
         the order is allowed to ship."
    }
}

/// An issue about an amount in the order's currency. The amount is also the issue's subject, so an
/// operator who closes the issue accepts this amount and no other.
#[must_use]
pub fn issue_about_amount(code: IssueCode, amount: Decimal, ledger: &Ledger) -> Issue {
    let issue = Issue::new(code).subject(&amount.normalize().to_string());

    match Currency::from_code(&ledger.order().currency) {
        Some(currency) => issue.amount(amount, currency),
        None => issue,
    }
}

/// The issues with this code that an operator has closed.
pub fn closed_issues(issues: &IssueList, code: IssueCode) -> impl Iterator<Item = &Issue> {
    issues
        .0
        .iter()
        .filter(move |(issue, state)| issue.code == code && *state == IssueState::Closed)
        .map(|(issue, _)| issue)
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use model::body::Body;

    use super::*;

    fn parse<T: Body>(text: &str) -> T {
        T::parse(&model::json::parse(text.as_bytes()).unwrap()).unwrap()
    }

    /// An order of two mugs that the ERP has, and of which it has shipped so many.
    fn with_shipped(mugs: u32) -> Ledger {
        let order = parse(
            r#"{"customerId":"c","currency":"EUR","totals":{"gross":"20"},"items":[
            {"lineId":"1","sku":"MUG","qty":2,"total":"20"}]}"#,
        );
        let exported = LedgerEvent::State(StateEvent::Exported);
        let ledger = Ledger::new(order).apply(&exported).unwrap();
        if mugs == 0 {
            return ledger;
        }

        let shipment = parse(&format!(
            r#"{{"orderId":"o","externalShipmentId":"1","items":[{{"lineId":"1","qty":{mugs}}}]}}"#
        ));
        ledger.apply(&LedgerEvent::Shipped(shipment)).unwrap()
    }

    #[test]
    fn a_declined_cancellation_begins_with_its_reason_and_says_where_the_goods_are() {
        let mut texts = Vec::new();
        for shipped in [0, 1, 2] {
            let issue = cancel_rejected("The ERP does not cancel it.", &with_shipped(shipped));
            let wording = issue.value("the sale is locked").wording();

            texts.push(format!("{}\n{}", wording.what_is_wrong, wording.what_to_do));
        }
        assert_snapshot!(texts.join("\n\n"), @"
        The order could not be cancelled: the sale is locked.
        No shipment has been reported so far. Stop the goods if they're still in the warehouse, then cancel the sales order in the ERP. If it has an invoice, reverse the part that no refund will credit. To keep the order instead, reopen it in the shop.

        The order could not be cancelled: the sale is locked.
        Some goods have shipped. Keep the rest in the warehouse, and ask the customer to return what they received. Once it's back, record the return. Then cancel the sales order in the ERP. If it has an invoice, reverse the part that no refund will credit. To keep the order instead, reopen it in the shop.

        The order could not be cancelled: the sale is locked.
        Ask the customer to return the goods. Once they're back, record the return. Then cancel the sales order in the ERP. If it has an invoice, reverse the part that no refund will credit. To keep the order instead, reopen it in the shop.
        ");
    }
}
