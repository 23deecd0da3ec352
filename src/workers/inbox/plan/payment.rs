//! The payment of an order. A shop order is paid once, as a whole.

use connector::shop::{ShopPayment, ShopRefund, Stage};
use rust_decimal::Decimal;
use serde_json::json;

use super::refunds::Refunds;
use super::{Facts, OurOrder, Plan, Step};
use crate::db;
use crate::issues::{Issue, IssueCode, State};
use crate::money::{Currency, exact};
use crate::problem::Code;
use crate::store::order::Status;

/// The issues that ask an operator to book the payment.
const LEFT_TO_OPERATOR: &[IssueCode] = &[IssueCode::PaymentNotSent, IssueCode::PaymentMismatch];

/// The issues of a payment that is still to be sent.
const WAITING: &[IssueCode] = &[IssueCode::PaymentAwaitingOrder, IssueCode::PaymentAwaitingRefund];

impl Plan<'_> {
    pub(super) fn pay(&mut self, ours: &OurOrder, refunds: &Refunds) {
        if !ours.paid.is_zero() {
            return;
        }
        if self.is_payment_left_to_operator(ours) {
            return self.keep(LEFT_TO_OPERATOR);
        }
        let current = &self.facts.current;
        let (Some(payment), Some((gross, currency))) = (&current.payment, current.total) else {
            self.keep(LEFT_TO_OPERATOR);
            return self.keep(WAITING);
        };
        let first_seen = self.first_seen_amount();
        let is_uncertain = first_seen.is_none() && payment.deferred && refunds.awaits_shop;
        let (amount, currency) = first_seen.unwrap_or((gross - self.refunded_before(payment), currency));
        let issue = |code| Issue::new(code).amount(amount, currency);
        match ours.status {
            _ if amount <= Decimal::ZERO && !is_uncertain => {}
            Status::Cancelled if ours.erased || !self.is_payment_news() => {}
            Status::Cancelled => {
                let issue =
                    if is_uncertain { Issue::new(IssueCode::PaymentNotSent) } else { issue(IssueCode::PaymentNotSent) };
                self.raise(issue.detail("The order is cancelled here, and the customer may want the money back."));
            }
            Status::Rejected if !ours.awaits_decision => {}
            _ if is_uncertain => self.raise(Issue::new(IssueCode::PaymentAwaitingRefund)),
            Status::Rejected => self.raise(issue(IssueCode::PaymentAwaitingOrder)),
            // The ERP may still reject a cancellation, so `Cancelling` takes the payment, too.
            Status::Accepted | Status::Confirmed | Status::Cancelling => {
                let body = json!({
                    "orderId": ours.order_id,
                    "amount": amount.to_string(),
                    "currency": currency.code(),
                    "method": payment.method,
                    "reference": payment.reference,
                    "paidAt": db::rfc3339(payment.paid_at),
                });
                let Some(rejection) = self.submit(Step::Pay, &body) else { return };
                self.raise(match rejection.code {
                    Some(Code::Overpayment | Code::CurrencyMismatch) => issue(IssueCode::PaymentMismatch),
                    _ => issue(IssueCode::PaymentNotSent).detail(&rejection.detail),
                });
            }
        }
    }

    /// A payment that an operator may have booked is never sent. The one exception is a mismatch
    /// that is still open when the shop's change makes the order fit.
    fn is_payment_left_to_operator(&self, ours: &OurOrder) -> bool {
        let fits = |(amount, currency): (Decimal, Currency)| {
            matches!(ours.status, Status::Accepted | Status::Confirmed)
                && ours.content.currency == currency.code()
                && ours.content.gross().is_some_and(|gross| amount <= gross)
        };
        let is_final = |(issue, state): &(Issue, State)| *state == State::Closed || !amount_of(issue).is_some_and(fits);
        self.has(IssueCode::PaymentNotSent) || self.all(IssueCode::PaymentMismatch).any(is_final)
    }

    /// The shop reports no amount. The total when the order was first seen paid counts, not that
    /// after a later edit.
    fn first_seen_amount(&self) -> Option<(Decimal, Currency)> {
        let waiting = self.all(IssueCode::PaymentAwaitingOrder).chain(self.all(IssueCode::PaymentMismatch));
        waiting.map(|(issue, _)| issue).find_map(amount_of)
    }

    /// What was refunded before the payment is not part of it. Without a date, the method decides.
    fn refunded_before(&self, payment: &ShopPayment) -> Decimal {
        let is_before = |refund: &&ShopRefund| {
            let refunded_at = self.fetched_refund(&refund.id).and_then(|fetched| fetched.refunded_at);
            refunded_at.filter(|at| *at != payment.paid_at).map_or(payment.deferred, |at| at < payment.paid_at)
        };
        self.facts.current.refunds.iter().flatten().filter(is_before).map(|refund| refund.amount).sum()
    }

    fn is_payment_news(&self) -> bool {
        let Facts { previous, current, .. } = self.facts;
        previous.as_ref().is_none_or(|previous| previous.payment.is_none())
            || self.has(IssueCode::PaymentAwaitingRefund)
            || (self.has(IssueCode::PaymentAwaitingOrder) && current.stage == Stage::Purchased)
    }
}

fn amount_of(issue: &Issue) -> Option<(Decimal, Currency)> {
    exact(issue.params.amount.as_ref()?).zip(Currency::from_code(issue.params.currency.as_ref()?))
}
