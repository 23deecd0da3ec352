//! The issues about money that the shop's status does not prove: payments that may have been taken
//! back, and refunds that may not have gone back. This module has no I/O and no clock.
//!
//! The subject of each question about a refund is [that of the refund](Ledger::subject_of).

use connector::erp::Capabilities;
use ledger::comparison::{Comparison, DifferenceKind, outgoing_left_to_staff};
use ledger::sale::payout_name;
use ledger::{Fulfilment, Ledger, LedgerEvent, RefundEntry, Stop};
use model::money::{Currency, exact};
use model::order::diff::{ChangedField, OrderChange};
use model::refund::ReturnedVia;
use rust_decimal::Decimal;

use super::decision::issue_about_amount;
use crate::issues::{Choice, Issue, IssueCode, IssueList, OrderForm, PAYS_AFTER_ALL, TAKEN_BACK};

/// The answer to the question whether the customer has taken back money that was never paid.
pub(super) const NEVER_CAME: &str = "No, the money never arrived";

/// Raises the issue of a paid order that goes on hold after it has shipped, and ends that issue
/// when a reversal is recorded.
///
/// Such a hold stops no goods. But payment plugins set it when the customer disputes the payment,
/// and the shop never reports how the dispute ends.
///
/// A reversal explains only a hold that has begun before it was recorded. A later hold may be a
/// second dispute, so it is reported even while the goods wait for the money of the first.
pub(crate) fn on_event(issues: &mut IssueList, event: &LedgerEvent, ledger: &Ledger) {
    const CODE: IssueCode = IssueCode::PaymentInDoubt;

    let waits_for_reversed_money = ledger.stop() == Some(Stop::PaymentReversed);
    if matches!(event, LedgerEvent::PaymentReversed(..)) {
        issues.set(CODE, None);
        if waits_for_reversed_money {
            issues.set(IssueCode::GoodsStopped, None);
        }
        return;
    }

    // Any event can end the last open goods of a held order. A recorded reversal explains the hold.
    let is_new_hold = matches!(event, LedgerEvent::Held(true));
    let is_unexplained = is_new_hold || ledger.reversals().is_empty();
    if !is_unexplained || !may_be_disputed(ledger) {
        return;
    }

    // While goods are open, the issue of those stopped goods offers the reversal.
    let is_all_shipped = ledger.fulfilment() == Fulfilment::Shipped && ledger.has_nothing_open();
    let mut known = issues.0.iter();
    let is_reported = known.any(|(issue, _)| issue.code == IssueCode::GoodsStopped);
    if is_all_shipped && !is_reported {
        issues.raise(offering_withdrawal(Issue::new(CODE), NEVER_CAME, ledger));
    } else if waits_for_reversed_money {
        // The review that follows gives this issue its text.
        issues.raise(Issue::new(IssueCode::GoodsStopped).subject(Stop::OnHold.as_str()));
    }
}

/// The stop that [`IssueCode::GoodsStopped`] is about. That is the order's first reason to stop,
/// unless that reason is a reversal, and hides a reported hold which the reversal does not explain.
pub(super) fn stop_to_report(issues: &IssueList, ledger: &Ledger) -> Option<Stop> {
    let stop = ledger.stop()?;

    let mut reported = issues.open(IssueCode::GoodsStopped);
    let is_hold_reported = reported.any(|issue| issue.subject == Stop::OnHold.as_str());
    if stop == Stop::PaymentReversed && is_hold_reported && may_be_disputed(ledger) {
        return Some(Stop::OnHold);
    }

    Some(stop)
}

/// Gives the issue of a paid order the `detail`, and asks whether the customer has taken the money
/// back. The issue's own choices are those for "No". Its amount is what could have been taken back.
#[must_use]
pub fn offering_reversal(issue: Issue, detail: &str, ledger: &Ledger) -> Issue {
    let mut issue = issue
        .detail(detail)
        .advice("Has the customer taken the money back?");

    let (answer, step) = TAKEN_BACK;
    issue.params.choices.insert(0, Choice::new(answer, step));

    match Currency::from_code(&ledger.order().currency) {
        Some(currency) => issue.amount(money_at_stake(ledger), currency),
        None => issue,
    }
}

/// Gives an issue that asks about a paid order's money this further `answer`, if the order may have
/// been marked as paid by mistake. The issue must have its other choices already.
pub(super) fn offering_withdrawal(mut issue: Issue, answer: &str, ledger: &Ledger) -> Issue {
    if !ledger.may_withdraw_payment() {
        return issue;
    }

    let mut choices = issue.offered_choices();
    let step = "withdraw the payment here, which makes the order unpaid again";
    choices.insert(1, Choice::new(answer, step));
    issue.params.choices = choices;

    let mut forms = issue.offered_forms().to_vec();
    forms.insert(1, OrderForm::Withdrawal);
    issue.forms(&forms)
}

/// What the customer could take back. Net paid counts a refund as returned until somebody says
/// otherwise, but the business may still have that money.
fn money_at_stake(ledger: &Ledger) -> Decimal {
    let refunds = ledger.refunds().iter();
    let perhaps_kept: Decimal = refunds
        .filter(|refund| refund.returned_via() == ReturnedVia::Unknown)
        .map(RefundEntry::moved)
        .sum();

    ledger.balance().net_paid() + perhaps_kept
}

/// Whether a dispute can be the reason for the order's hold.
pub(super) fn may_be_disputed(ledger: &Ledger) -> bool {
    let balance = ledger.balance();

    // The inbox also holds an order that the shop calls refunded, although a part of it remains.
    let repeated: Decimal = ledger.repeats().iter().map(|one| one.refund.amount).sum();
    let is_refunded_in_shop = balance
        .total
        .is_some_and(|total| balance.refunded + repeated >= total);

    // An unpaid rest is the first reason to stop the goods, but it does not explain the hold.
    let is_stopped_for_money = matches!(
        ledger.stop(),
        Some(Stop::OnHold | Stop::Underpaid | Stop::PaymentReversed)
    );

    ledger.on_hold()
        && is_stopped_for_money
        && money_at_stake(ledger) > Decimal::ZERO
        && !is_refunded_in_shop
}

/// Raises the issues about reversals and unreturned refunds, and ends those whose cause is gone.
/// `about_goods` is the sentence that says what happens to the goods of an order that may not ship.
pub(super) fn review(issues: &mut IssueList, ledger: &Ledger, about_goods: &str) {
    if !may_be_disputed(ledger) {
        issues.set(IssueCode::PaymentInDoubt, None);
    }

    issues.replace(
        &[IssueCode::RefundMayBeDuplicate],
        may_be_duplicates(ledger, about_goods),
    );
    issues.replace(&[IssueCode::RefundMayBeReversal], may_be_reversals(ledger));
    let asks_for_same_money = issues.has_open(&[IssueCode::RefundMayBeReversal]);

    // Until that question is answered, nobody knows what the customer owes.
    let mut reversed = None;
    if !asks_for_same_money {
        reversed = payment_reversed(ledger, about_goods);
    }
    issues.set(IssueCode::PaymentReversed, reversed);

    // A question about a refund's money goes, open or closed, when the ledger has another answer.
    issues.0.retain(|(issue, _)| {
        let refund = ledger.refund_with_subject(&issue.subject);
        let via = refund.map(RefundEntry::returned_via);
        match issue.code {
            IssueCode::RefundReturnUnknown => {
                via == Some(ReturnedVia::Unknown) && !asks_for_same_money
            }
            IssueCode::RefundNotReturned => refund.is_some_and(|one| !one.unreturned().is_zero()),
            _ => true,
        }
    });
    issues.replace(&[IssueCode::RefundNotReturned], not_returned(ledger));
}

/// The issue of money that the customer owes again after a reversal.
fn payment_reversed(ledger: &Ledger, about_goods: &str) -> Option<Issue> {
    if ledger.reversals().is_empty() {
        return None;
    }
    let due = ledger.payment_due()?;

    // A cancelled order owes only what has gone back twice: as a refund, and as a reversal.
    let amount = if ledger.stop() == Some(Stop::Cancelled) {
        -ledger.balance().net_paid()
    } else {
        due
    };
    if amount <= Decimal::ZERO {
        return None;
    }

    let issue = issue_about_amount(IssueCode::PaymentReversed, amount, ledger).detail(about_goods);

    let can_be_cancelled = ledger.state().is_active() && ledger.fulfilment() == Fulfilment::Open;
    if can_be_cancelled {
        return Some(issue.choices(&[
            PAYS_AFTER_ALL,
            ("No", "cancel the order"),
            (
                "No, but the goods should ship unpaid",
                "choose Done, which accepts the loss",
            ),
        ]));
    }

    let has_open_goods = ledger.state().is_active() && ledger.fulfilment() != Fulfilment::Shipped;
    if !has_open_goods {
        let accept_loss = ("No", "choose Done, which accepts the loss");
        return Some(issue.choices(&[PAYS_AFTER_ALL, accept_loss]));
    }

    Some(issue)
}

/// A question for each refund that may [repeat](Ledger::repeats) an earlier one.
fn may_be_duplicates(ledger: &Ledger, about_goods: &str) -> Vec<Issue> {
    let mut questions = Vec::new();

    for repeat in ledger.repeats().iter().filter(|one| one.is_in_doubt()) {
        let Some(original) = ledger.original_of(repeat) else {
            continue;
        };
        let mut detail = match (&original.booking, &original.refund.external_refund_id) {
            (Some(_), _) => "That refund was booked by hand.".to_owned(),
            (None, Some(id)) => format!("That is the shop's refund {id}."),
            (None, None) => "That money was recorded as returned outside the shop.".to_owned(),
        };
        if ledger.has_goods_in_doubt() && ledger.state().is_active() {
            detail = format!("{detail} {about_goods}");
        }

        let code = IssueCode::RefundMayBeDuplicate;
        let question = about_refund(code, repeat, repeat.refund.amount, ledger);
        questions.extend(question.map(|question| question.detail(&detail)));
    }

    questions
}

/// A question for each refund that may only record a reversal in the shop.
///
/// A customer pays 100 and charges it back. Staff note that in the shop as a manual refund of 100.
/// If the ledger counted both, the customer would seem to have got 200.
///
/// The answer changes net paid even if the order counts as paid, as it does after a reduction or a
/// won dispute.
fn may_be_reversals(ledger: &Ledger) -> Vec<Issue> {
    let balance = ledger.balance();
    if balance.reversed <= balance.unreturned {
        return Vec::new();
    }

    let mut questions = Vec::new();
    for refund in ledger.refunds() {
        if refund.may_record_reversal() {
            questions.extend(may_be_reversal(refund, ledger));
        }
    }

    questions
}

/// The question whether this refund only records a reversal.
fn may_be_reversal(refund: &RefundEntry, ledger: &Ledger) -> Option<Issue> {
    let code = IssueCode::RefundMayBeReversal;
    let question = about_refund(code, refund, refund.refund.amount, ledger)?;

    let balance = ledger.balance();
    let unexplained = balance.reversed - balance.unreturned;
    if refund.booking.is_none() || refund.moved() <= unexplained {
        return Some(question);
    }

    Some(question.advice(&format!(
        "Does the refund include the {} that was reversed, or did the customer receive both in \
         full? Either way, the remainder of the refund counts as returned.",
        format_money(unexplained, ledger)
    )))
}

/// A question for each refund whose money the customer has yet to get.
fn not_returned(ledger: &Ledger) -> Vec<Issue> {
    // A refund in doubt may be that very money.
    if ledger.repeats().iter().any(RefundEntry::is_in_doubt) {
        return Vec::new();
    }

    let mut left = ledger.balance().still_to_return();

    // A reversal may have taken the money of some refunds. A refund of exactly the rest is the one
    // that it has not.
    let mut refunds: Vec<&RefundEntry> = ledger.refunds().iter().collect();
    refunds.sort_by_key(|refund| refund.unreturned() != left);

    let mut questions = Vec::new();
    for refund in refunds {
        let owed = refund.unreturned().min(left);

        // What a reversal has left of a refund is certain only once the other refunds are returned.
        let is_partial = owed < refund.unreturned();
        if owed.is_zero() || (is_partial && !questions.is_empty()) {
            continue;
        }

        left -= owed;
        let code = IssueCode::RefundNotReturned;
        let question = about_refund(code, refund, owed, ledger);
        questions.extend(question.map(|question| warn_of_won_dispute(question, ledger)));
    }

    questions
}

/// Adds a warning to the question about an unreturned refund, if that refund may be owed to nobody.
///
/// Staff note a chargeback of 100 in the shop as a manual refund, and later win the dispute. The
/// ledger then has 100 to return, although the customer keeps the goods.
fn warn_of_won_dispute(question: Issue, ledger: &Ledger) -> Issue {
    if ledger.reversals().is_empty() || ledger.state().is_cancelled() {
        return question;
    }

    question.detail(
        "If this refund only records a chargeback that you've since recovered, don't return \
         anything, and delete the refund in the shop. Otherwise, do the following.",
    )
}

/// A question about `amount` of a refund. `None` if the refund has no subject.
#[must_use]
pub fn about_refund(
    code: IssueCode,
    refund: &RefundEntry,
    amount: Decimal,
    ledger: &Ledger,
) -> Option<Issue> {
    let subject = ledger.subject_of(refund)?;
    let name = match refund.booking {
        Some(_) => "booked by hand",
        None => refund.name(),
    };
    let question = issue_about_amount(code, amount, ledger);

    Some(question.subject(&subject).value(name))
}

/// The issue that asks an operator to correct a payout which the ERP has booked by itself.
///
/// A webhook ERP books the money of a refund when it gets that refund. No message tells it that
/// this money has not gone back after all, or has gone back later.
pub(super) fn payout_by_hand(
    before: &Ledger,
    after: &Ledger,
    event: &LedgerEvent,
    erp: Capabilities,
) -> Option<Issue> {
    let LedgerEvent::RefundReturned(refund_id, _) = event else {
        return None;
    };
    let old = before.refund(refund_id)?;
    let new = after.refund(refund_id)?;
    if !erp.follows_desired_state || old.moved() == new.moved() {
        return None;
    }

    let change = OrderChange {
        field: ChangedField::Payout,
        line: old.name().to_owned(),
        old: format_money(old.moved(), after),
        new: format_money(new.moved(), after),
    };
    let issue = Issue::new(IssueCode::ChangeRejected)
        .detail("This kind of ERP can't be notified of how a refund was paid.")
        .changes(&[change]);
    Some(issue)
}

/// Ends the issues of [`payout_by_hand`] about a refund that this event deletes. The deletion undoes
/// whatever the ERP has booked for that refund, so no payout is left to correct.
pub(super) fn end_payout_by_hand(issues: &mut IssueList, event: &LedgerEvent, before: &Ledger) {
    let LedgerEvent::RefundDeleted(refund_id) = event else {
        return;
    };
    let Some(deleted) = before.refund(refund_id) else {
        return;
    };

    issues.end(|issue| {
        let mut changes = issue.params.changes.iter();
        changes.any(|change| change.field == ChangedField::Payout && change.line == deleted.name())
    });
}

/// Whether `cause` is the issue of a stopped payout, and net paid differs by more than that.
///
/// A payout of 30 is stopped, so the ERP has 30 too much. If it has 130 too much, the other 100 are
/// a difference of their own, unless staff have yet to book as much in refunds and reversals. The
/// ERP may also have too little, as far as staff have yet to book payments.
pub fn is_gap_beyond_stopped_payout(
    cause: &Issue,
    comparison: &Comparison,
    ledger: &Ledger,
) -> bool {
    if cause.code != IssueCode::PayoutStopped {
        return false;
    }
    let Some(stopped) = cause.params.amount.as_deref().and_then(exact) else {
        return false;
    };

    let minor_digits = ledger.order().minor_digits();
    let books = comparison.books.as_ref();
    let rounding = books.map_or(Decimal::ZERO, |books| books.tolerance(minor_digits));
    let highest_gap = stopped + outgoing_left_to_staff(ledger, comparison) + rounding;
    let lowest_gap = -incoming_left_to_staff(ledger, comparison) - rounding;
    let explained = lowest_gap..=highest_gap;

    let mut differences = comparison.differences.iter();
    differences.any(|one| one.kind == DifferenceKind::NetPaid && !explained.contains(&one.gap()))
}

/// The sum of the order's payments that the service does not book, such as bank transfers.
fn incoming_left_to_staff(ledger: &Ledger, comparison: &Comparison) -> Decimal {
    let payout_names: Vec<String> = ledger.refunds().iter().map(payout_name).collect();
    let booked_by_service: Decimal = comparison
        .payments
        .iter()
        .filter(|booking| !payout_names.contains(&booking.name))
        .map(|payment| payment.shop)
        .sum();

    ledger.paid() + ledger.paid_ahead() - booked_by_service
}

/// An amount with the order's currency, and that currency's number of decimals: `12.50 EUR`.
#[must_use]
pub fn format_money(amount: Decimal, ledger: &Ledger) -> String {
    let order = ledger.order();
    let digits = order.minor_digits();

    format!(
        "{:.*} {}",
        digits as usize,
        amount.round_dp(digits),
        order.currency
    )
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use ledger::{ReversedPayment, StateEvent};
    use model::body::Body;

    use super::*;

    fn parse<T: Body>(text: &str) -> T {
        T::parse(&model::json::parse(text.as_bytes()).unwrap()).unwrap()
    }

    fn paid(id: &str) -> LedgerEvent {
        let payment = parse(r#"{"orderId":"o","currency":"EUR","amount":"100","method":"card"}"#);
        LedgerEvent::Paid(id.to_owned(), payment)
    }

    #[test]
    fn a_stopped_payout_explains_a_gap_as_far_as_staff_have_yet_to_book_payments() {
        let order = parse(
            r#"{"customerId":"c","currency":"EUR","totals":{"gross":"100"},"items":[
            {"lineId":"1","sku":"A","qty":1,"total":"100"}]}"#,
        );
        let ledger = Ledger::new(order).apply(&paid("first")).unwrap();
        let stopped = issue_about_amount(IssueCode::PayoutStopped, Decimal::TEN, &ledger);

        // The service has booked 40 of the 100, and the other 60 are left to staff.
        for (in_erp, is_beyond) in [(39, true), (40, false), (110, false), (111, true)] {
            let comparison = parse(&format!(
                r#"{{"payments":[{{"name":"card","shop":"40","erp":"40","sameCustomer":true}}],
                "differences":[{{"kind":"net_paid","shop":"100","erp":"{in_erp}"}}]}}"#
            ));

            let result = is_gap_beyond_stopped_payout(&stopped, &comparison, &ledger);
            assert_eq!(result, is_beyond, "{in_erp}");
        }
    }

    #[test]
    fn a_won_dispute_warns_against_returning_the_refund_that_recorded_it() {
        let order = parse(
            r#"{"customerId":"c","currency":"EUR","totals":{"gross":"100"},"items":[
            {"lineId":"1","sku":"A","qty":1,"total":"100"}]}"#,
        );
        let refund = r#"{"orderId":"o","currency":"EUR","amount":"100","returnedVia":"none"}"#;

        let mut ledger = Ledger::new(order);
        for event in [
            LedgerEvent::State(StateEvent::Exported),
            paid("first"),
            LedgerEvent::Refunded("r".to_owned(), parse(refund)),
        ] {
            ledger = ledger.apply(&event).unwrap();
        }
        assert_snapshot!(not_returned(&ledger)[0].text(), @"Refund r (100.00 EUR) hasn't been paid to the customer. Return the money by bank transfer or in the payment provider's dashboard, then choose how it was returned. Don't create a second refund in the shop.");

        let payment = ReversedPayment {
            id: Some("first".to_owned()),
            reference: None,
            amount: Decimal::ONE_HUNDRED,
        };
        let reversal = parse(r#"{"reference":"dispute","amount":"100"}"#);
        let chargeback = LedgerEvent::PaymentReversed(payment, reversal);
        for event in [chargeback, paid("won")] {
            ledger = ledger.apply(&event).unwrap();
        }
        assert_snapshot!(not_returned(&ledger)[0].text(), @"Refund r (100.00 EUR) hasn't been paid to the customer. If this refund only records a chargeback that you've since recovered, don't return anything, and delete the refund in the shop. Otherwise, do the following. Return the money by bank transfer or in the payment provider's dashboard, then choose how it was returned. Don't create a second refund in the shop.");
    }
}
