//! What follows from an event of an order: the next ledger, a message to the ERP, and issues. No
//! I/O and no clock, so the simulation runs the same code as the service.

use model::ledger::{
    CancelledBy, Fulfilment, Ledger, LedgerEvent, LedgerRejection, OrderState, RefundEntry,
    StateEvent, Stop,
};
use model::order::diff::{self, ChangedField, OrderChange};
use rust_decimal::Decimal;

use crate::connectors::{Capabilities, MessageType};
use crate::issues::{Issue, IssueCode, IssueList, State};
use crate::money::{Currency, exact};

/// The subject of [`IssueCode::CancelRejected`] if the cancellation was not the shop's.
const BY_OPERATOR: &str = "operator";

/// The subject of [`IssueCode::PaidNotRefunded`] if its amount may have been returned twice.
const UNCONFIRMED: &str = "unconfirmed";

/// The result of an event.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The ledger after it.
    pub ledger: Ledger,
    /// The message that tells the ERP, if it has or gets the order.
    pub message: Option<MessageType>,
    /// Whether that message ends the wait of the goods.
    pub releases_hold: bool,
    /// What an operator has to do instead, because this kind of ERP cannot.
    pub by_hand: Option<Issue>,
}

/// Applies an event to a ledger.
pub fn decide(
    before: &Ledger,
    event: &LedgerEvent,
    erp: Capabilities,
) -> Result<Decision, LedgerRejection> {
    let ledger = before.apply(event)?;
    let moves_stop = erp.amends && before.stop() != ledger.stop();
    let message = match event {
        LedgerEvent::Replaced(_)
        | LedgerEvent::State(StateEvent::Reopened { is_exported: false }) => {
            Some(MessageType::OrderCreated)
        }
        // Only an ERP that amends has stopped the goods when it declined a cancellation.
        LedgerEvent::State(StateEvent::Reopened { .. }) => {
            (before.state().is_cancelled() || erp.amends).then_some(MessageType::OrderReopened)
        }
        LedgerEvent::State(StateEvent::CancelRequested(_)) => Some(MessageType::OrderCancelled),
        LedgerEvent::Amended(_) => erp.amends.then_some(MessageType::OrderAmended),
        LedgerEvent::Held(_)
        | LedgerEvent::UnderpaymentAccepted
        | LedgerEvent::State(StateEvent::CancelAbandoned) => (moves_stop
            && ledger.state() != OrderState::Rejected)
            .then_some(MessageType::OrderAmended),
        LedgerEvent::Paid(..) => Some(MessageType::PaymentReceived),
        LedgerEvent::Refunded(..) => Some(MessageType::RefundCreated),
        LedgerEvent::RefundDeleted(_) => erp
            .withdraws_refunds
            .then_some(MessageType::RefundWithdrawn),
        LedgerEvent::State(_)
        | LedgerEvent::Shipped(_)
        | LedgerEvent::Fulfilled
        | LedgerEvent::Returned(_) => None,
    };
    let ends_wait =
        before.awaits_payment() && !ledger.awaits_payment() && !ledger.state().is_cancelled();
    Ok(Decision {
        message,
        releases_hold: ends_wait || (moves_stop && ledger.stop().is_none()),
        by_hand: if erp.amends {
            None
        } else {
            change_by_hand(before, &ledger, event)
        },
        ledger,
    })
}

/// The part of an event that an ERP misses if it cannot change a sale or a credit note.
fn change_by_hand(before: &Ledger, after: &Ledger, event: &LedgerEvent) -> Option<Issue> {
    let mut changes = Vec::new();
    if matches!(event, LedgerEvent::Amended(_)) {
        changes = diff::between(before.order(), after.order());
        changes.retain(|change| !matches!(change.field, ChangedField::Sku | ChangedField::Hold));
    }
    if before.awaits_payment()
        && !after.awaits_payment()
        && before.state().is_in_erp()
        && !matches!(event, LedgerEvent::Paid(..))
    {
        let method = before
            .order()
            .payment
            .as_ref()
            .and_then(|payment| payment.method.clone());
        let old = method.unwrap_or_default();
        changes.push(OrderChange {
            field: ChangedField::Hold,
            line: String::new(),
            old,
            new: String::new(),
        });
    }
    let credit_note = |old: &RefundEntry| {
        let new = after
            .refund(old.id.as_ref()?)
            .filter(|new| new.credited() != old.credited())?;
        let currency = Currency::from_code(&after.order().currency)?;
        Some(OrderChange {
            field: ChangedField::CreditNote,
            line: old.refund.external_refund_id.clone().or(old.id.clone())?,
            old: currency.format_amount(old.credited()),
            new: currency.format_amount(new.credited()),
        })
    };
    changes.extend(before.refunds().iter().filter_map(credit_note));
    let issue =
        Issue::new(IssueCode::ChangeRejected).detail("This kind of ERP cannot change what it has.");
    (!changes.is_empty()).then(|| issue.changes(&changes))
}

/// Raises [`Decision::by_hand`] under a new subject. If it takes back a change that nobody has made
/// yet, both end.
pub fn ask_operator(issues: &mut IssueList, issue: Issue) {
    let undone: Vec<OrderChange> = issue
        .params
        .changes
        .iter()
        .map(OrderChange::reversed)
        .collect();
    let is_undone = |open: &&Issue| open.params.changes == undone;
    let earlier = issues.open(issue.code).find(is_undone).cloned();
    match earlier {
        Some(earlier) => issues.end(|open| *open == earlier),
        None => issues.raise(issue),
    }
}

/// After the ERP has accepted an amendment, its lines and money are the order's, whatever it
/// rejected of them before.
pub fn on_amended(issues: &mut IssueList) {
    issues.end(|issue| {
        issue.code == IssueCode::ChangeRejected && issue.params.changes.iter().all(is_of_lines)
    });
}

pub(super) fn is_of_lines(change: &OrderChange) -> bool {
    matches!(
        change.field,
        ChangedField::Quantity | ChangedField::Price | ChangedField::Total
    )
}

/// An operator who closed the issue of an overpayment may have returned it without recording that.
/// The shop's next refund would then be a credit, and only the operator knows.
pub fn check_repayment(issues: &mut IssueList, event: &LedgerEvent, ledger: &Ledger) {
    const CODE: IssueCode = IssueCode::PaidNotRefunded;
    let LedgerEvent::Refunded(id, refund) = event else {
        return;
    };
    if refund.external_refund_id.is_none() {
        return issues.end(|issue| issue.code == CODE && issue.subject == UNCONFIRMED);
    }
    let repaid = ledger
        .refund(id)
        .map_or(Decimal::ZERO, |entry| entry.split.repaid);
    if !repaid.is_zero()
        && issues
            .0
            .iter()
            .any(|(issue, state)| issue.code == CODE && *state == State::Closed)
    {
        let detail = "This was closed, and a new refund in the shop now counts as returning it. If so, choose Done. \
            If it had been returned in another way, record that on the order's page, and check the delivery.";
        issues.raise(
            about_money(CODE, repaid, ledger)
                .subject(UNCONFIRMED)
                .detail(detail),
        );
    }
}

/// The event that an operator has chosen by closing an issue that stops the goods.
#[must_use]
pub fn chosen_by_closing(issue: &Issue, ledger: &Ledger) -> Option<LedgerEvent> {
    if cancel_declined(ledger).is_some_and(|declined| declined.is(issue)) {
        return Some(LedgerEvent::State(StateEvent::CancelAbandoned));
    }
    (issue.code == IssueCode::PaymentDue).then_some(LedgerEvent::UnderpaymentAccepted)
}

/// Raises and ends the issues that follow from the ledger.
pub fn review(issues: &mut IssueList, ledger: &Ledger, erp: Capabilities) {
    let is_refunded = ledger.balance().is_fully_refunded();
    issues.end(|issue| match issue.code {
        IssueCode::ShortDelivery => is_refunded || ledger.has_nothing_open(),
        IssueCode::CancelledAfterShipping | IssueCode::GoodsReturned => is_refunded,
        IssueCode::ReopenedInErp => !ledger.state().is_cancelled(),
        _ => false,
    });
    match cancel_declined(ledger) {
        Some(issue) => issues.raise(issue),
        None => issues.0.retain(|(issue, _)| {
            issue.code != IssueCode::CancelRejected || issue.subject != BY_OPERATOR
        }),
    }
    if let Some(returns) = ledger.returns() {
        let issue = Issue::new(IssueCode::GoodsReturned)
            .subject(&returns.latest)
            .value(&returns.latest);
        issues.set(
            IssueCode::GoodsReturned,
            ledger.has_outstanding_return().then_some(issue),
        );
    }
    issues.set(IssueCode::PaidNotRefunded, refund_due(issues, ledger));
    let payment_due = ledger
        .payment_due()
        .filter(|_| ledger.stop() != Some(Stop::Cancelled));
    let payment_due = payment_due.map(|amount| about_money(IssueCode::PaymentDue, amount, ledger));
    issues.set(
        IssueCode::PaymentDue,
        payment_due.map(|issue| issue.detail(where_goods_are(ledger, erp))),
    );
    issues.set(IssueCode::GoodsStopped, goods_stopped(issues, ledger, erp));
}

/// The issue of an operator's cancellation that came too late. The inbox reports the shop's own.
#[must_use]
pub fn cancel_declined(ledger: &Ledger) -> Option<Issue> {
    let is_open = ledger.state() == OrderState::CancelDeclined(CancelledBy::Operator)
        && !ledger.balance().is_fully_refunded();
    let detail = "The ERP does not cancel it, and the shop has not been told. Done gives the cancellation up, and lets the rest ship.";
    is_open.then(|| cancel_rejected(detail, ledger).subject(BY_OPERATOR))
}

/// The issue of a cancellation that came too late, with what is left to do about the goods.
#[must_use]
pub fn cancel_rejected(reason: &str, ledger: &Ledger) -> Issue {
    let is_all_back = ledger.returns().is_some()
        && ledger
            .goods()
            .all(|(line, goods)| line.line_id.is_some() && goods.kept().is_zero());
    let goods = if is_all_back {
        "The goods have come back."
    } else {
        "Stop the goods in the ERP, or ask the customer to return them."
    };
    Issue::new(IssueCode::CancelRejected)
        .detail(&format!("{}. {goods}", reason.trim_end_matches('.')))
}

fn refund_due(issues: &IssueList, ledger: &Ledger) -> Option<Issue> {
    const ADVICE: &str =
        "Refund that in the shop. If you return it in another way, record it on the order's page.";
    if let Some(open) = issues
        .open(IssueCode::PaidNotRefunded)
        .find(|open| open.subject == UNCONFIRMED)
    {
        return Some(open.clone());
    }
    let unrecorded = IssueCode::matching(IssueCode::is_unrecorded_refund)
        .into_iter()
        .flat_map(|code| issues.open(code));
    let returned: Decimal = unrecorded
        .filter_map(|issue| exact(issue.params.amount.as_ref()?))
        .sum();
    let due = ledger.refund_due().filter(|due| *due > returned)? - returned;
    let issue = about_money(IssueCode::PaidNotRefunded, due, ledger);
    // Version 0.2 had other subjects, so an operator's decision is recognised by its amount.
    let is_decided = |(closed, state): &&(Issue, State)| {
        *state == State::Closed
            && closed.code == issue.code
            && closed.subject != UNCONFIRMED
            && closed.params.amount == issue.params.amount
    };
    if let Some((closed, _)) = issues.0.iter().find(is_decided) {
        return Some(closed.clone());
    }
    if !ledger.state().is_cancelled() {
        return Some(issue.detail(&format!(
            "The order was reduced after its payment. {ADVICE}"
        )));
    }
    // While the ERP delivers a cancelled order, a refund is the wrong advice.
    (!issues.has_open(&[IssueCode::ReopenedInErp, IssueCode::CancelledAfterShipping])).then(|| {
        issue.detail(&format!(
            "The order is cancelled. If that is a mistake, reopen it in the shop. {ADVICE}"
        ))
    })
}

/// The amount is the subject, so closing the issue accepts no other amount.
fn about_money(code: IssueCode, amount: Decimal, ledger: &Ledger) -> Issue {
    let issue = Issue::new(code).subject(&amount.normalize().to_string());
    match Currency::from_code(&ledger.order().currency) {
        Some(currency) => issue.amount(amount, currency),
        None => issue,
    }
}

fn goods_stopped(issues: &IssueList, ledger: &Ledger, erp: Capabilities) -> Option<Issue> {
    let stop = ledger.stop()?;
    // Goods that leave in spite of the hold do not end its issue.
    let has_goods = ledger.fulfilment() != Fulfilment::Shipped
        || !ledger.has_nothing_open()
        || issues.open(IssueCode::GoodsStopped).next().is_some();
    // A webhook ERP need not report shipments, so its refunded order may be long delivered.
    let sees_goods = erp.amends || erp.ships_refunded_goods;
    let why = match stop {
        Stop::OnHold if has_goods => "it is paid, but on hold or marked as refunded in the shop",
        Stop::Refunded if sees_goods && ledger.should_cancel_as_refunded(Decimal::ZERO) => {
            "it is refunded in full"
        }
        _ => return None,
    };
    Some(
        Issue::new(IssueCode::GoodsStopped)
            .subject(stop.as_str())
            .value(why)
            .detail(where_goods_are(ledger, erp)),
    )
}

fn where_goods_are(ledger: &Ledger, erp: Capabilities) -> &'static str {
    match ledger.fulfilment() {
        Fulfilment::Shipped => "The goods have already left.",
        _ if erp.amends => "The goods wait.",
        _ => {
            "This kind of ERP cannot hold goods: stop the delivery there by hand, and release it afterwards."
        }
    }
}
