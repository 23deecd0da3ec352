//! The payment of an order. A shop's order is paid once, as a whole, unless an operator withdraws
//! that payment.

use connector::shop::{ShopPayment, ShopRefund};
use ledger::OrderState;
use model::money::{Currency, exact};
use order_service::db;
use order_service::issues::{Issue, IssueCode, IssueState};
use order_service::problem::Code;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::refunds::PendingRefunds;
use super::{InboxCommand, InboxPlanner, OurOrder};

/// The issues that ask an operator to book the payment.
const LEFT_TO_OPERATOR: &[IssueCode] = &[IssueCode::PaymentNotSent, IssueCode::PaymentMismatch];

/// The issues of a payment that is still to be sent.
const WAITING: &[IssueCode] = &[
    IssueCode::PaymentAwaitingOrder,
    IssueCode::PaymentAwaitingRefund,
    IssueCode::PaymentOnHold,
];

/// The shop's payment, with the amount that we have worked out for it.
struct PaymentToRecord<'a> {
    payment: &'a ShopPayment,
    amount: Decimal,
    currency: Currency,
    /// Whether the shop has changed the order since, so that the amount is no longer its price.
    is_edited_since: bool,
}

impl PaymentToRecord<'_> {
    /// The body of `payments.create`.
    fn body(&self, ours: &OurOrder) -> Value {
        let payment = self.payment;
        let mut body = json!({
            "orderId": ours.order_id,
            "amount": self.amount.to_string(),
            "currency": self.currency.code(),
            "method": payment.method,
            "reference": payment.reference,
            "paidAt": db::rfc3339(payment.paid_at),
        });

        // Without this field a raised order would count as partly paid, and nobody would ask for the
        // rest. A reduced one would reject the payment. Other payments lack the field, so that they
        // keep their fingerprint.
        if self.is_edited_since {
            body["inFull"] = json!(true);
        }
        body
    }

    fn issue(&self, code: IssueCode) -> Issue {
        Issue::new(code)
            .amount(self.amount, self.currency)
            .paid_at(self.payment.paid_at)
    }
}

impl InboxPlanner<'_> {
    /// Records the shop's payment if our order has none, or raises an issue that says why not.
    ///
    /// Shops report no amount, so it is the order's total less the refunds before the payment. An
    /// order costs 100, and 20 are refunded before the bank transfer arrives: the payment is 80.
    pub(super) fn plan_payment(&mut self, ours: &OurOrder, refunds: &PendingRefunds) {
        if ours.ledger.is_paid_in_erp() {
            self.plan_second_payment(ours);
        }
        if !ours.ledger.paid().is_zero() {
            return;
        }

        if self.is_payment_left_to_operator(ours) {
            self.keep_issues(LEFT_TO_OPERATOR);
            return;
        }

        let in_shop = self.shops_payment(ours);
        let (Some(payment), Some((total, currency))) = (&in_shop, self.facts.current.total) else {
            // This snapshot shows no payment, but that does not undo one that was seen earlier.
            self.keep_issues(LEFT_TO_OPERATOR);
            self.keep_issues(WAITING);
            return;
        };

        let state = ours.ledger.state();
        if state == OrderState::Abandoned {
            self.keep_issues(&[IssueCode::PaymentAwaitingOrder]);
            return;
        }

        // A cancelled order takes only a payment that is new, and none after its erasure.
        if state.is_cancelled() && (ours.erased || !self.is_payment_new()) {
            return;
        }

        // With a method that is paid late, the amount depends on whether a refund came before the
        // payment. So the payment waits until the shop has told us the refund's date.
        let first_seen = self.first_seen_amount();
        if first_seen.is_none() && payment.deferred && refunds.any_awaits_details {
            self.raise(Issue::new(IssueCode::PaymentAwaitingRefund));
            return;
        }

        let price_now = total - self.refunded_before(ours, payment);
        let (amount, currency) = first_seen.unwrap_or((price_now, currency));
        if amount <= Decimal::ZERO {
            return;
        }
        let is_reduced_on_hold = amount > price_now && self.has_issue(IssueCode::PaymentOnHold);
        let to_record = PaymentToRecord {
            payment,
            amount,
            currency,
            is_edited_since: amount < price_now || is_reduced_on_hold,
        };

        if self.would_payment_break_hold(ours) {
            // Each status is an issue of its own, because only an open one is checked again.
            let status = &self.facts.current.status;
            let issue = to_record.issue(IssueCode::PaymentOnHold);
            self.raise(issue.subject(status).value(status));
            return;
        }

        self.send_refunds_before_payment(ours, refunds, payment, total - amount);
        self.submit_payment(ours, &to_record);
    }

    /// Records a new transaction of an order that was paid in the ERP, because the customer may have
    /// paid twice. Without a transaction ID, or with that of an earlier attempt, the shop only repeats
    /// what it was told.
    fn plan_second_payment(&mut self, ours: &OurOrder) {
        let current = &self.facts.current;
        let (Some(payment), Some((total, currency))) = (&current.payment, current.total) else {
            return;
        };

        let previous = self.facts.previous.as_ref();
        let is_new = previous.is_some_and(|one| one.transaction_id != current.transaction_id);
        let has_transaction = payment.reference != self.facts.event.external_order_id;
        let amount = total - self.refunded_before(ours, payment);
        if !is_new || !has_transaction || amount <= Decimal::ZERO {
            return;
        }

        let to_record = PaymentToRecord {
            payment,
            amount,
            currency,
            is_edited_since: false,
        };

        // It's rejected as a duplicate if the order has it already.
        self.submit(InboxCommand::Pay, &to_record.body(ours));
    }

    /// The payment that the shop's order shows.
    ///
    /// Staff mark a transfer as paid on Monday by mistake, and an operator withdraws that payment. The
    /// shop keeps Monday as the date of payment for good. So only the order's status shows that the
    /// money has arrived on Friday, which is a new payment with Friday's date.
    pub(super) fn shops_payment(&self, ours: &OurOrder) -> Option<ShopPayment> {
        let current = &self.facts.current;
        let payment = current.payment.clone()?;

        let withdrawn = ours.ledger.withdrawn_payments().len();
        if withdrawn == 0 {
            return Some(payment);
        }
        if !payment.has_paid_status {
            return None;
        }

        Some(ShopPayment {
            paid_at: current.modified_at.unwrap_or(self.facts.received_at),
            reference: format!("{}-{}", payment.reference, withdrawn + 1),
            ..payment
        })
    }

    /// Sends the refunds that came before the payment, as far as they fit into `unpaid`, the part
    /// of the total that the payment does not cover.
    ///
    /// These refunds moved no money. They have to be recorded first, because the ledger takes a
    /// refund that follows the payment for money that went back to the customer.
    fn send_refunds_before_payment(
        &mut self,
        ours: &OurOrder,
        refunds: &PendingRefunds,
        payment: &ShopPayment,
        mut unpaid: Decimal,
    ) {
        for refund in &refunds.ready {
            if refund.amount <= unpaid && self.is_refund_before_payment(ours, refund, payment) {
                unpaid -= refund.amount;
                self.send_refund(ours, refund);
            }
        }
    }

    /// Submits `payments.create`. If that is rejected, an issue asks an operator to book the
    /// payment.
    fn submit_payment(&mut self, ours: &OurOrder, to_record: &PaymentToRecord<'_>) {
        let command = match ours.ledger.withdrawn_payments().len() {
            0 => InboxCommand::Pay,
            withdrawn => InboxCommand::PayAgain(withdrawn),
        };
        let Some(rejection) = self.submit(command, &to_record.body(ours)) else {
            return;
        };

        let issue = match rejection.code {
            Some(Code::Overpayment | Code::CurrencyMismatch) => {
                to_record.issue(IssueCode::PaymentMismatch)
            }
            _ => to_record
                .issue(IssueCode::PaymentNotSent)
                .detail(&rejection.detail),
        };
        self.raise(issue);
    }

    /// Whether an issue has asked an operator to book the payment by hand. The service then never
    /// sends the payment, because it could be booked twice.
    ///
    /// There is one exception. A payment of 25 did not fit an order of 20, and the shop's edit then
    /// raises the order to 25. If the issue is still open at that point, the payment is sent.
    fn is_payment_left_to_operator(&self, ours: &OurOrder) -> bool {
        if ours.is_payment_booked_by_hand() || self.has_issue(IssueCode::PaymentNotSent) {
            return true;
        }

        self.stored_issues(IssueCode::PaymentMismatch)
            .any(|(issue, state)| *state == IssueState::Closed || !payment_fits_now(issue, ours))
    }

    /// The amount that was worked out when the order was first seen paid, if an issue has stored
    /// it. That amount still counts after a later edit has changed the total.
    fn first_seen_amount(&self) -> Option<(Decimal, Currency)> {
        self.stored_issues(IssueCode::PaymentAwaitingOrder)
            .chain(self.stored_issues(IssueCode::PaymentMismatch))
            .chain(self.stored_issues(IssueCode::PaymentOnHold))
            .find_map(|(issue, _)| amount_of(issue))
    }

    /// The sum of the shop's refunds that came before the payment.
    fn refunded_before(&self, ours: &OurOrder, payment: &ShopPayment) -> Decimal {
        self.listed_refunds()
            .filter(|refund| self.is_refund_before_payment(ours, refund, payment))
            .map(|refund| refund.amount)
            .sum()
    }

    /// Whether the shop made a refund before it got the payment, which is not recorded yet.
    pub(super) fn is_refund_before_payment(
        &self,
        ours: &OurOrder,
        refund: &ShopRefund,
        payment: &ShopPayment,
    ) -> bool {
        let fetched = self.fetched_refunds().find(|other| other.id == refund.id);
        let recorded = ours
            .ledger
            .refunds()
            .iter()
            .map(|entry| &entry.refund)
            .find(|other| other.external_refund_id.as_ref() == Some(&refund.id));

        let fetched_date = fetched.and_then(|fetched| fetched.refunded_at);
        let recorded_date = recorded.and_then(|recorded| recorded.refunded_at);
        if let Some(refunded_at) = fetched_date.or(recorded_date)
            && refunded_at != payment.paid_at
        {
            return refunded_at < payment.paid_at;
        }

        // The refund's date is unknown, or the same as the payment's. Assume that the refund came
        // first if we saw it first, or if the method is paid late, like cash on delivery.
        recorded.is_some() || payment.deferred
    }

    /// Whether the payment is still to be dealt with: no previous snapshot had it, or an issue says
    /// that it has been waiting since.
    fn is_payment_new(&self) -> bool {
        let previous = self.facts.previous.as_ref();
        let was_paid_before = previous.is_some_and(|previous| previous.payment.is_some());
        let has_been_waiting = WAITING.iter().any(|code| self.has_issue(*code));

        !was_paid_before || has_been_waiting
    }
}

/// Whether our order could now take the payment whose amount and currency an issue has stored.
fn payment_fits_now(issue: &Issue, ours: &OurOrder) -> bool {
    let Some((amount, currency)) = amount_of(issue) else {
        return false;
    };
    let Some(unpaid) = ours.ledger.balance().payable() else {
        return false;
    };

    ours.is_in_erp_or_on_its_way()
        && ours.ledger.order().currency == currency.code()
        && amount <= unpaid
}

/// The amount and the currency in an issue's parameters, if it has both.
fn amount_of(issue: &Issue) -> Option<(Decimal, Currency)> {
    let amount = exact(issue.params.amount.as_ref()?)?;
    let currency = Currency::from_code(issue.params.currency.as_ref()?)?;
    Some((amount, currency))
}
