//! `orders.record_money`: an operator records a further payment, as by `payments.create`, or money
//! that was returned outside the shop, as by `refunds.create`. A shop reports neither.
//!
//! Only the desk submits this command.

use model::ledger::Ledger;
use model::order::id::ORDER_ID;

use super::create_payment::CreatePayment;
use super::create_refund::CreateRefund;
use super::{Command, Method, Spec, audit, lock_order};
use crate::body::{Body, PositiveDecimal, Text, UnsignedDecimal};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::money::Currency;
use crate::order::ledger;
use crate::problem::{Code, Problem};
use crate::store::payment::Payment;
use crate::store::refund::Refund;

/// The order, and the money that has moved.
#[derive(Clone, Debug)]
pub struct RecordMoney {
    order_id: OrderId,
    transfer: Transfer,
}

crate::token_enum! {
    /// Which way the money went.
    enum Direction {
        /// From the customer.
        Received = "received",
        /// To the customer.
        Returned = "returned",
    }
}

crate::body! {
    /// The body of the command.
    struct Transfer {
        /// Which way the money went.
        direction: Direction,
        /// The amount, in the order's currency.
        amount: PositiveDecimal<15, 6>,
        /// How it went, such as `bacs`. For a payment this selects the ERP's journal.
        method: Text<1, 255>,
        /// The reference on the bank statement.
        reference: Option<Text<1, 200>>,
        /// What was paid and not returned when the operator looked. Two operators have two
        /// idempotency keys, so only this keeps both from recording the same money.
        net_paid: UnsignedDecimal<15, 6>,
        /// The reason, for the audit log.
        reason: Option<Text<1, 500>>,
    }
}

impl Command for RecordMoney {
    const SPEC: Spec = Spec {
        name: "orders.record_money",
        method: Method::Post,
        route: "/desk/orders/{orderId}/money",
        scope: "operations:manage",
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
        let row = lock_order(tx, &self.order_id)?;
        self.check(&ledger::load(tx.db, &tx.request.tenant_id, &row)?)?;
        let Transfer {
            direction,
            amount,
            method,
            reference,
            reason,
            ..
        } = self.transfer;
        let order_id = self.order_id.to_string();
        let currency = row.currency;
        let formatted =
            Currency::from_code(&currency).map(|currency| currency.format_amount(amount));
        let (decision, output) = match direction {
            Direction::Received => {
                let payment = Payment {
                    order_id,
                    amount,
                    currency,
                    method,
                    reference,
                    paid_at: None,
                };
                (
                    "record payment",
                    CreatePayment(validated(&payment)?).execute(tx)?,
                )
            }
            Direction::Returned => {
                let reference = reference
                    .map(|reference| format!(", {reference}"))
                    .unwrap_or_default();
                let refund = Refund {
                    order_id,
                    amount,
                    currency,
                    external_refund_id: None,
                    reason: Some(format!("Returned outside the shop: {method}{reference}")),
                    items: Vec::new(),
                    refunded_at: None,
                };
                (
                    "record refund",
                    CreateRefund(validated(&refund)?).execute(tx)?,
                )
            }
        };
        audit(
            tx,
            decision,
            &self.order_id,
            formatted.as_deref(),
            reason.as_deref(),
        )?;
        Ok(output)
    }
}

impl RecordMoney {
    fn check(&self, ledger: &Ledger) -> Result<(), Problem> {
        let reject = |code, detail: &str| Err(Problem::about_order(code, detail, &self.order_id));
        let net_paid = ledger.balance().net_paid();
        if net_paid != self.transfer.net_paid {
            let detail = "Another payment or refund was recorded meanwhile. Check that it is not the same one.";
            return reject(Code::PreconditionFailed, detail);
        }
        match self.transfer.direction {
            // The shop reports the first payment, and would be ignored after this one.
            Direction::Received if ledger.paid().is_zero() => reject(
                Code::OrderClosed,
                "Record the first payment of an order in its shop.",
            ),
            Direction::Returned if self.transfer.amount > net_paid => reject(
                Code::RefundTooHigh,
                "That is more than the customer has paid and not got back.",
            ),
            Direction::Received | Direction::Returned => Ok(()),
        }
    }
}

/// Applies the API's rules, such as the currency's number of digits.
fn validated<T: Body>(body: &T) -> Result<T, Problem> {
    T::parse(&body.to_json()).map_err(Problem::invalid)
}
