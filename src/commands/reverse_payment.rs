//! `payments.reverse`: records a chargeback, a bounced direct debit, or that a payment was recorded
//! by mistake. The customer owes that money again, and goods that have not left wait.

use ledger::{Ledger, LedgerEvent, ReversedPayment};
use model::body::{Body, Violation, Violations};
use model::money::Currency;
use model::payment::Reversal;
use rust_decimal::Decimal;

use super::create_payment::payment_path;
use super::duplicate::Duplicate;
use super::{Command, Method, Spec, author, cause, contradictions, lock_order, rejected_money};
use crate::access::api_key::Scope;
use crate::db::DbError;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::of_erp;
use crate::orders::rows::order::{OrderRow, order_path};
use crate::orders::rows::order_check::{self, Verdict};
use crate::orders::rows::payment;
use crate::orders::{Update, duplicate_payment, erase, lifecycle, stored_ledger};
use crate::problem::{Code, Problem};

/// The path parameter that names the payment.
const PAYMENT_ID: &str = "paymentId";

/// The most reversals of one order. Every read of the order loads them all.
const MAX_REVERSALS: usize = 100;

/// The payment, and what is taken back of it.
#[derive(Clone, Debug)]
pub(crate) struct ReversePayment {
    payment_id: String,
    reversal: Reversal,
}

impl Command for ReversePayment {
    const SPEC: Spec = Spec {
        name: "payments.reverse",
        method: Method::Post,
        route: "/v1/payments/{paymentId}/reverse",
        scope: Scope::PaymentsWrite,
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

        Ok(output(self.payment_id, order.order_id, has_message))
    }

    fn on_rejection(tx: &mut Tx<'_>, problem: &Problem) -> Result<(), DbError> {
        let payment_id = tx.request.intent.parameter(PAYMENT_ID);
        rejected_money::raise_for_payment(tx, payment_id, problem)
    }
}

/// The output of a command that reversed a payment.
pub(super) fn output(payment_id: String, order_id: OrderId, has_message: bool) -> CommandOutput {
    CommandOutput {
        status: 200,
        state: "reversed",
        id_field: PAYMENT_ID,
        path: payment_path(&payment_id),
        id: payment_id,
        order_id: Some(order_id),
        has_message,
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
    let tenant_id = &tx.request.tenant_id;
    check_digits(reversal, order)?;
    let reversal = erase::admitted(order, reversal.clone());

    let ledger = stored_ledger::load(tx.db, tenant_id, order)?;
    let payment = stored_ledger::payments(tx.db, tenant_id, &order.order_id, &ledger)?
        .into_iter()
        .find(|payment| payment.id.as_deref() == payment_id)
        .ok_or_else(no_such_payment)?;

    reject_duplicate(order, &ledger, payment_id, &reversal)?;

    let reversed_at = reversal.reversed_at;
    let event = LedgerEvent::PaymentReversed(payment, reversal);
    let update = Update::of_ledger(tx.db, tenant_id, order, ledger, event)?;
    contradictions::check_time("/reversedAt", reversed_at, tx.now)?;
    if update.after().reversals().len() > MAX_REVERSALS {
        let detail = format!("An order can have at most {MAX_REVERSALS} reversals.");
        return Err(Problem::about_order(Code::ReversalTooHigh, detail, &order.order_id).into());
    }

    update.store_correction(tx.db, author(tx))?;
    Ok(update.apply(tx.db, cause(tx))?)
}

/// Withdraws the only payment of a locked order, because its money has never come. Returns whether a
/// message was queued.
pub(super) fn withdraw(tx: &mut Tx<'_>, order: &OrderRow) -> Result<bool, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    let ledger = stored_ledger::load(tx.db, tenant_id, order)?;
    let payment = stored_ledger::payments(tx.db, tenant_id, &order.order_id, &ledger)?
        .pop()
        .ok_or_else(no_such_payment)?;

    let reversal = Reversal {
        reference: format!("never-came-{}", ledger.withdrawn_payments().len() + 1),
        amount: payment.amount,
        reason: Some("The order was marked as paid by mistake.".to_owned()),
        reversed_at: None,
    };
    let event = LedgerEvent::PaymentWithdrawn(payment, reversal);
    let update = Update::of_ledger(tx.db, tenant_id, order, ledger, event)?;

    // A transfer is usually booked from its bank statement, so the ERP has nothing to cancel.
    let check = order_check::of_order(tx.db, tenant_id, &order.order_id)?;
    let in_erp = check.comparison.and_then(|last| last.erp_net_paid);
    if check.verdict != Verdict::NotChecked && in_erp == Some(Decimal::ZERO) {
        update.store_correction(tx.db, author(tx))?;
        return Ok(update.apply(tx.db, cause(tx))?);
    }

    Ok(take_back(tx, order, &update)?)
}

/// Applies the `update` that reverses or withdraws a payment which has never arrived, and has the ERP
/// or its staff cancel that payment. Returns whether a message was queued.
pub(super) fn take_back(
    tx: &mut Tx<'_>,
    order: &OrderRow,
    update: &Update<'_>,
) -> Result<bool, DbError> {
    let tenant_id = &tx.request.tenant_id;
    let (payment, _) = reversal_in(update.event())?;

    update.store_correction(tx.db, author(tx))?;
    let has_message = update.apply(tx.db, cause(tx))?;

    let erp_keeps_payment = tx.has_erp
        && !update.erp.reverses_payments
        && !lifecycle::was_never_exported(tx.db, tenant_id, order)?;
    if erp_keeps_payment {
        let issue = duplicate_payment::cancel_by_hand(payment, update.after());
        of_erp::update(tx.db, tenant_id, order, |issues| issues.raise(issue))?;
    }

    Ok(has_message)
}

fn reversal_in(event: &LedgerEvent) -> Result<(&ReversedPayment, &Reversal), DbError> {
    match event {
        LedgerEvent::PaymentReversed(payment, reversal)
        | LedgerEvent::PaymentWithdrawn(payment, reversal) => Ok((payment, reversal)),
        _ => Err(DbError::Bug("the event takes no payment back".to_owned())),
    }
}

fn reject_duplicate(
    order: &OrderRow,
    ledger: &Ledger,
    payment_id: Option<&str>,
    reversal: &Reversal,
) -> Result<(), Problem> {
    let mut known = ledger.reversals().iter();
    let Some(existing) = known.find(|one| one.reversal.reference == reversal.reference) else {
        return Ok(());
    };

    let duplicate = Duplicate {
        code: Code::DuplicateReversal,
        subject: "A reversal with this reference",
        link: (
            "history",
            format!("{}/history", order_path(&order.order_id)),
        ),
        stored: &existing.reversal,
        remedy: |_| {
            "A reversal can't be changed. Record a further one with another reference, or money \
             that came back with POST /v1/payments."
        },
    };
    let mut problem = duplicate.problem(&order.order_id, reversal);

    if existing.payment_id.as_deref() != payment_id {
        let message = "The recorded reversal is of another payment. Use another reference.";
        problem.details.push(Violation::new("", "Differs", message));
    }
    Err(problem)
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
    Problem::new(Code::PaymentNotFound, "There is no payment with this ID.")
}
