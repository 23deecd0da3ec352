//! The payment of an order. A shop order is paid once, as a whole.

use connector::shop::{ShopPayment, ShopRefund};
use model::ledger::OrderState;
use rust_decimal::Decimal;
use serde_json::json;

use super::refunds::Refunds;
use super::{OurOrder, Plan, Step};
use crate::db;
use crate::issues::{Issue, IssueCode, State};
use crate::money::{Currency, exact};
use crate::problem::Code;

/// The issues that ask an operator to book the payment.
const LEFT_TO_OPERATOR: &[IssueCode] = &[IssueCode::PaymentNotSent, IssueCode::PaymentMismatch];

/// The issues of a payment that is still to be sent.
const WAITING: &[IssueCode] = &[
    IssueCode::PaymentAwaitingOrder,
    IssueCode::PaymentAwaitingRefund,
];

impl Plan<'_> {
    pub(super) fn pay(&mut self, ours: &OurOrder, refunds: &Refunds) {
        if !ours.ledger.paid().is_zero() {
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
        let (amount, currency) =
            first_seen.unwrap_or((gross - self.refunded_before(ours, payment), currency));
        let issue = |code| {
            Issue::new(code)
                .amount(amount, currency)
                .paid_at(payment.paid_at)
        };
        match ours.ledger.state() {
            _ if amount <= Decimal::ZERO && !is_uncertain => {}
            OrderState::Cancelled(_) if ours.erased || !self.is_payment_news() => {}

            OrderState::Abandoned => {}
            _ if is_uncertain => self.raise(Issue::new(IssueCode::PaymentAwaitingRefund)),
            OrderState::Rejected => self.raise(issue(IssueCode::PaymentAwaitingOrder)),
            _ => {
                // The ledger takes a refund that follows the payment for money that was returned.
                let mut unpaid = gross - amount;
                for refund in &refunds.ready {
                    if refund.amount <= unpaid && self.is_before(ours, refund, payment) {
                        unpaid -= refund.amount;
                        self.send_refund(ours, refund);
                    }
                }
                let body = json!({
                    "orderId": ours.order_id,
                    "amount": amount.to_string(),
                    "currency": currency.code(),
                    "method": payment.method,
                    "reference": payment.reference,
                    "paidAt": db::rfc3339(payment.paid_at),
                });
                let Some(rejection) = self.submit(Step::Pay, &body) else {
                    return;
                };
                self.raise(match rejection.code {
                    Some(Code::Overpayment | Code::CurrencyMismatch) => {
                        issue(IssueCode::PaymentMismatch)
                    }
                    _ => issue(IssueCode::PaymentNotSent).detail(&rejection.detail),
                });
            }
        }
    }

    /// A payment that an operator may have booked is never sent. The one exception is a mismatch
    /// that is still open when the shop's change makes the order fit.
    fn is_payment_left_to_operator(&self, ours: &OurOrder) -> bool {
        let fits = |(amount, currency): (Decimal, Currency)| {
            (ours.ledger.state().is_in_erp() || ours.ledger.state() == OrderState::Accepted)
                && ours.ledger.order().currency == currency.code()
                && ours
                    .ledger
                    .balance()
                    .payable()
                    .is_some_and(|unpaid| amount <= unpaid)
        };
        let is_final = |(issue, state): &(Issue, State)| {
            *state == State::Closed || !amount_of(issue).is_some_and(fits)
        };
        self.has(IssueCode::PaymentNotSent) || self.all(IssueCode::PaymentMismatch).any(is_final)
    }

    /// The shop reports no amount. The total when the order was first seen paid counts, not that
    /// after a later edit.
    fn first_seen_amount(&self) -> Option<(Decimal, Currency)> {
        let waiting = self
            .all(IssueCode::PaymentAwaitingOrder)
            .chain(self.all(IssueCode::PaymentMismatch));
        waiting.map(|(issue, _)| issue).find_map(amount_of)
    }

    /// What was refunded before the payment is not part of it.
    fn refunded_before(&self, ours: &OurOrder, payment: &ShopPayment) -> Decimal {
        let listed = self.facts.current.refunds.iter().flatten();
        listed
            .filter(|refund| self.is_before(ours, refund, payment))
            .map(|refund| refund.amount)
            .sum()
    }

    /// Without dates, a refund came first if we saw it first, or if the method is paid late.
    pub(super) fn is_before(
        &self,
        ours: &OurOrder,
        refund: &ShopRefund,
        payment: &ShopPayment,
    ) -> bool {
        let mut stored = ours.ledger.refunds().iter().map(|entry| &entry.refund);
        let stored = stored.find(|stored| stored.external_refund_id.as_ref() == Some(&refund.id));
        let fetched_at = self
            .fetched_refund(&refund.id)
            .and_then(|fetched| fetched.refunded_at);
        let refunded_at = fetched_at.or(stored.and_then(|stored| stored.refunded_at));
        refunded_at
            .filter(|at| *at != payment.paid_at)
            .map_or(payment.deferred || stored.is_some(), |at| {
                at < payment.paid_at
            })
    }

    fn is_payment_news(&self) -> bool {
        self.facts
            .previous
            .as_ref()
            .is_none_or(|previous| previous.payment.is_none())
            || self.has(IssueCode::PaymentAwaitingRefund)
            || self.has(IssueCode::PaymentAwaitingOrder)
    }
}

fn amount_of(issue: &Issue) -> Option<(Decimal, Currency)> {
    exact(issue.params.amount.as_ref()?).zip(Currency::from_code(issue.params.currency.as_ref()?))
}
