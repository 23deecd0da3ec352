//! `orders.record_money`: an operator records a further payment, as by `payments.create`, money
//! that was returned outside the shop, as by `refunds.create`, or a chargeback, as by
//! `payments.reverse`. Or the operator withdraws a payment whose money has never come. A shop
//! reports none of these.
//!
//! Only the desk submits this command.

use ledger::Ledger;
use model::body::{Body, Instant, PositiveDecimal, SignedDecimal, Text};
use model::order::id::ORDER_ID;
use model::payment::Reversal;
use model::refund::ReturnedVia;

use super::create_payment::CreatePayment;
use super::create_refund::CreateRefund;
use super::return_refund::ReturnRefund;
use super::{Command, Method, Spec, audit_order, lock_order, order_output, reverse_payment};
use crate::access::api_key::Scope;
use crate::connections::shop::OrderKey;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues;
use crate::orders::money_issues::format_money;
use crate::orders::rows::order::OrderRow;
use crate::orders::rows::payment::Payment;
use crate::orders::rows::refund::Refund;
use crate::orders::stored_ledger;
use crate::orders::unrecorded_money::MoneyKind;
use crate::problem::{Code, Problem};

/// The order, and the money that has moved.
#[derive(Clone, Debug)]
pub struct RecordMoney {
    order_id: OrderId,
    transfer: Transfer,
}

model::token_enum! {
    /// Which way the money went.
    enum Direction {
        /// From the customer.
        Received = "received",
        /// To the customer.
        Returned = "returned",
        /// Taken back by the customer.
        Reversed = "reversed",
        /// Nowhere: the order was marked as paid by mistake.
        NeverCame = "never_came",
    }
}

model::body! {
    /// The body of the command.
    struct Transfer {
        /// Which way the money went.
        direction: Direction,
        /// The amount, in the order's currency.
        amount: PositiveDecimal<15, 6>,
        /// When the money moved.
        at: Option<Instant>,
        /// How it went, such as `bacs`. For a payment this selects the ERP's journal. A reversal has
        /// no method.
        method: Option<Text<1, 255>>,
        /// The payment that is reversed. Absent for the payment that was booked by hand.
        payment_id: Option<Text<1, 64>>,
        /// The reference on the bank statement.
        reference: Option<Text<1, 200>>,
        /// What was paid and not returned when the operator looked. Two operators have two
        /// idempotency keys, so only this keeps both from recording the same money.
        net_paid: SignedDecimal<15, 6>,
        /// The reason, for the audit log.
        reason: Option<Text<1, 500>>,
    }
}

/// What money that has gone back to the customer is recorded as.
enum Returned {
    /// The money of the refund with this id, which had granted it already.
    Granted(String),
    New(Box<Refund>),
}

impl Command for RecordMoney {
    const SPEC: Spec = Spec {
        name: "orders.record_money",
        method: Method::Post,
        route: "/desk/orders/{orderId}/money",
        scope: Scope::OperationsManage,
        body: Transfer::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<RecordMoney, Problem> {
        Ok(RecordMoney {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            transfer: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;
        let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, &order)?;

        if ledger.balance().net_paid() != self.transfer.net_paid {
            let detail = "Another payment or refund has been recorded in the meantime. Check that \
                          it isn't the same one.";
            return Err(self.rejection(Code::PreconditionFailed, detail));
        }

        let (decision, output) = match self.transfer.direction {
            Direction::Received => ("record payment", self.record_payment(tx, &order, &ledger)?),
            Direction::Returned => ("record refund", self.record_returned(tx, &ledger)?),
            Direction::Reversed => ("record reversal", self.record_reversal(tx, &order)?),
            Direction::NeverCame => {
                let has_message = reverse_payment::withdraw(tx, &order)?;
                let output = order_output(self.order_id.clone(), order.status, has_message);
                ("record reversal", output)
            }
        };

        let amount = format_money(self.transfer.amount, &ledger);
        let reason = self.transfer.reason.as_deref();
        audit_order(tx, decision, &order, Some(&amount), reason)?;
        Ok(output)
    }
}

impl RecordMoney {
    fn record_payment(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        ledger: &Ledger,
    ) -> Result<CommandOutput, CommandError> {
        let key = OrderKey::of_issues(&tx.request.tenant_id, order);
        let was_rejected = issues::open_of_order(tx.db, &key)?
            .iter()
            .any(|open| MoneyKind::Payment.is_missing_in(&open.issue));

        // The shop reports the first payment, and would be ignored after this one. The exception is
        // a payment that it has already reported in vain.
        if ledger.paid().is_zero() && !was_rejected {
            let detail = "Record an order's first payment in its shop.";
            return Err(self.rejection(Code::OrderClosed, detail));
        }

        CreatePayment(validated(&self.payment(ledger))?).execute(tx)
    }

    fn payment(&self, ledger: &Ledger) -> Payment {
        Payment {
            order_id: self.order_id.to_string(),
            amount: self.transfer.amount,
            currency: ledger.order().currency.clone(),
            method: self.transfer.method.clone().unwrap_or_default(),
            reference: self.transfer.reference.clone(),
            paid_at: self.transfer.at,
            in_full: None,
        }
    }

    fn record_returned(
        &self,
        tx: &mut Tx<'_>,
        ledger: &Ledger,
    ) -> Result<CommandOutput, CommandError> {
        match self.returned(ledger)? {
            Returned::Granted(refund_id) => {
                let via = ReturnedVia::Bank;
                ReturnRefund { refund_id, via }.execute(tx)
            }
            Returned::New(refund) => CreateRefund(validated(&*refund)?).execute(tx),
        }
    }

    fn returned(&self, ledger: &Ledger) -> Result<Returned, CommandError> {
        // This may be the money of a refund whose question is open. Settling that refund here would
        // not change net paid, so a second operator could record the same money again.
        let unanswered = ledger
            .refunds()
            .iter()
            .find(|one| one.returned_via() == ReturnedVia::Unknown && !one.moved().is_zero());
        if let Some(refund) = unanswered {
            let detail = format!(
                "It isn't known yet how refund {} was paid. Enter that first, under 'Payments and \
                 refunds'. If this is the same money, don't record anything else.",
                refund.name()
            );
            return Err(self.rejection(Code::RefundTooHigh, &detail));
        }

        let Transfer { amount, .. } = self.transfer;
        let balance = ledger.balance();
        if amount > balance.net_paid() {
            let detail = "That's more than the customer has paid, after refunds.";
            return Err(self.rejection(Code::RefundTooHigh, detail));
        }

        if !balance.still_to_return().is_zero() {
            let granted = ledger
                .refunds()
                .iter()
                .find(|one| one.unreturned() == amount);
            if let Some(refund_id) = granted.and_then(|refund| refund.id.clone()) {
                return Ok(Returned::Granted(refund_id));
            }

            // A new refund would credit the sale again, and leave the old one unreturned.
            if amount > ledger.refund_due().unwrap_or_default() {
                let detail = "An earlier refund hasn't been paid to the customer yet. Record that \
                    first, for its full amount.";
                return Err(self.rejection(Code::RefundTooHigh, detail));
            }
        }

        let how: Vec<&str> = [&self.transfer.method, &self.transfer.reference]
            .into_iter()
            .filter_map(Option::as_deref)
            .collect();
        let refund = Refund {
            order_id: self.order_id.to_string(),
            amount,
            currency: ledger.order().currency.clone(),
            external_refund_id: None,
            reason: Some(format!("Returned outside the shop: {}", how.join(", "))),
            items: Vec::new(),
            taxes: Vec::new(),
            refunded_at: self.transfer.at,
            returned_via: Some(ReturnedVia::Bank),
        };
        Ok(Returned::New(Box::new(refund)))
    }

    fn reversal(&self) -> Result<Reversal, Problem> {
        validated(&Reversal {
            reference: self.transfer.reference.clone().unwrap_or_default(),
            amount: self.transfer.amount,
            reason: self.transfer.reason.clone(),
            reversed_at: self.transfer.at,
        })
    }

    fn record_reversal(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
    ) -> Result<CommandOutput, CommandError> {
        let reversal = self.reversal()?;
        let payment_id = self.transfer.payment_id.as_deref();
        let has_message = reverse_payment::reverse(tx, order, payment_id, &reversal)?;
        Ok(order_output(
            self.order_id.clone(),
            order.status,
            has_message,
        ))
    }

    fn rejection(&self, code: Code, detail: &str) -> CommandError {
        Problem::about_order(code, detail, &self.order_id).into()
    }
}

/// Reads `body` as the request `T`, which applies the API's rules, such as the currency's number of
/// digits.
fn validated<T: Body>(body: &impl Body) -> Result<T, Problem> {
    T::parse(&body.to_json()).map_err(Problem::invalid)
}
