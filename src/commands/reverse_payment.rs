//! `payments.reverse`: records a chargeback, a bounced direct debit, or that a payment was recorded
//! by mistake. The customer owes that money again, and goods that have not left wait.

use ledger::LedgerEvent;
use model::body::{Body, Violations};
use model::money::Currency;
use model::payment::Reversal;

use super::create_payment::payment_path;
use super::{Command, Method, Spec, cause, lock_order};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::OrderRow;
use crate::orders::rows::order::reversals::{self, StoredReversal};
use crate::orders::rows::payment;
use crate::orders::{Update, stored_ledger};
use crate::problem::{Code, Problem};

/// The path parameter that names the payment.
const PAYMENT_ID: &str = "paymentId";

/// The most reversals of one order. Every read of the order loads them all.
const MAX_REVERSALS: usize = 100;

/// The payment, and what is taken back of it.
#[derive(Clone, Debug)]
pub struct ReversePayment {
    payment_id: String,
    reversal: Reversal,
}

impl Command for ReversePayment {
    const SPEC: Spec = Spec {
        name: "payments.reverse",
        method: Method::Post,
        route: "/v1/payments/{paymentId}/reverse",
        scope: "payments:write",
        body: Reversal::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<ReversePayment, Problem> {
        Ok(ReversePayment {
            payment_id: intent.parameter(PAYMENT_ID).to_owned(),
            reversal: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let payment = payment::find(tx.db, &tx.request.tenant_id, &self.payment_id)?;
        let order = lock_order(tx, &payment.ok_or_else(no_such_payment)?.order_id)?;
        let has_message = reverse(tx, &order, Some(&self.payment_id), &self.reversal)?;

        Ok(CommandOutput {
            status: 200,
            state: "reversed",
            id_field: PAYMENT_ID,
            path: payment_path(&self.payment_id),
            id: self.payment_id,
            order_id: Some(order.order_id),
            has_message,
        })
    }
}

/// Records a reversal in a locked order, and returns whether a message was queued. Without a
/// `payment_id`, the reversal is of the payment that was booked by hand.
pub(super) fn reverse(
    tx: &mut Tx<'_>,
    order: &OrderRow,
    payment_id: Option<&str>,
    reversal: &Reversal,
) -> Result<bool, CommandError> {
    let request = tx.request;
    let tenant_id = &request.tenant_id;
    check_digits(reversal, order)?;

    let ledger = stored_ledger::load(tx.db, tenant_id, order)?;
    let payment = stored_ledger::payments(tx.db, tenant_id, &order.order_id, &ledger)?
        .into_iter()
        .find(|payment| payment.id.as_deref() == payment_id)
        .ok_or_else(no_such_payment)?;

    let event = LedgerEvent::PaymentReversed(payment, reversal.clone());
    let update = Update::of_ledger(tx.db, tenant_id, order, ledger, event)?;
    if update.after().reversals().len() > MAX_REVERSALS {
        let detail = format!("An order can have {MAX_REVERSALS} reversals.");
        return Err(Problem::about_order(Code::ReversalTooHigh, detail, &order.order_id).into());
    }

    let stored = StoredReversal {
        payment_id: payment_id.map(str::to_owned),
        client_id: request.client_id.clone(),
        operation_id: request.operation_id.clone(),
        document: reversal.to_json().to_string(),
        created_at: tx.now,
    };
    reversals::add(tx.db, tenant_id, order, stored)?;

    Ok(update.apply(tx.db, cause(tx))?)
}

/// A reversal names no currency, so only its order shows how many decimals its amount may have.
fn check_digits(reversal: &Reversal, order: &OrderRow) -> Result<(), Problem> {
    let mut violations = Violations::default();
    if let Some(currency) = Currency::from_code(&order.currency) {
        violations.check_digits("/amount", reversal.amount, currency);
    }

    if violations.is_empty() {
        return Ok(());
    }
    Err(Problem::invalid(violations.into_vec()))
}

fn no_such_payment() -> Problem {
    Problem::new(Code::PaymentNotFound, "There is no payment with this id.")
}
