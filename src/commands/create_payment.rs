//! `payments.create`: records a full or partial payment. The payment, the order's paid amount and
//! the outbox message for the ERP commit together.

use model::order::Order;
use rust_decimal::Decimal;

use super::{Command, Method, Spec, cause, check_message_limit, lock_order};
use crate::body::Body;
use crate::connectors::Notice;
use crate::db::DbError;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::money::{exact, sum};
use crate::outbox;
use crate::problem::{Code, Links, Problem};
use crate::store::order::{self, Change, OrderRow, Status};
use crate::store::payment::{self, Payment, PaymentRow};

/// The payment to record.
#[derive(Clone, Debug)]
pub struct CreatePayment(Payment);

impl Command for CreatePayment {
    const SPEC: Spec = Spec {
        name: "payments.create",
        method: Method::Post,
        route: "/v1/payments",
        scope: "payments:write",
        body: Payment::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreatePayment, Problem> {
        intent.parse().map(CreatePayment)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        // The lock serializes the payments of one order, so each sees the earlier ones.
        let order = lock_order(tx, &OrderId::from(&self.0.order_id))?;
        reject_closed(&order)?;
        self.reject_duplicate(tx, &order)?;
        self.reject_other_currency(&order)?;
        check_message_limit(tx, &order)?;
        let paid = self.paid_with(&order)?;
        let payment_id = format!("pay_{}", uuid::Uuid::now_v7().simple());
        let row = PaymentRow {
            tenant_id: tx.request.tenant_id.clone(),
            payment_id: payment_id.clone(),
            order_id: order.order_id.clone(),
            client_id: tx.request.client_id.clone(),
            operation_id: tx.request.operation_id.clone(),
            reference: self.0.reference.clone(),
            document: self.0.to_json().to_string(),
            created_at: tx.now,
        };
        payment::insert(tx.db, row)?;
        let releases_hold = order.held && covers_total(&order, paid)?;
        let paid = paid.normalize().to_string();
        let change = Change { paid_amount: Some(&paid), held: releases_hold.then_some(false), ..Change::default() };
        order::change(tx.db, &tx.request.tenant_id, &order, &change, tx.now)?;
        let has_message = self.enqueue_for_erp(tx, &order, &payment_id, releases_hold)?;
        Ok(CommandOutput {
            status: 201,
            state: "received",
            id_field: "paymentId",
            path: payment_path(&payment_id),
            id: payment_id,
            order_id: Some(order.order_id),
            has_message,
        })
    }
}

/// The path of a payment.
#[must_use]
pub fn payment_path(payment_id: &str) -> String {
    format!("/v1/payments/{payment_id}")
}

/// Whether `paid` covers what refunds have left of the total. Any payment covers an unknown total.
fn covers_total(order: &OrderRow, paid: Decimal) -> Result<bool, DbError> {
    let (_, refunded) = order.paid_and_refunded()?;
    Ok(order::read::<Order>(&order.document)?.gross().is_none_or(|gross| paid + refunded >= gross))
}

fn reject_closed(order: &OrderRow) -> Result<(), CommandError> {
    match order.status {
        Status::Accepted | Status::Confirmed | Status::Cancelling => Ok(()),
        status @ (Status::Rejected | Status::Cancelled) => {
            let detail = format!("The order is {status}; it accepts no payments.");
            Err(Problem::about_order(Code::OrderClosed, detail, &order.order_id).into())
        }
    }
}

impl CreatePayment {
    /// Checked before the amount, so that a duplicate is not reported as an overpayment.
    fn reject_duplicate(&self, tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), CommandError> {
        let Some(reference) = &self.0.reference else { return Ok(()) };
        let existing = payment::with_reference(tx.db, &tx.request.tenant_id, &order.order_id, reference)?;
        let Some(existing) = existing else { return Ok(()) };
        let detail = "A payment with this reference was recorded with another idempotency key.";
        let problem = Problem::about_order(Code::DuplicatePayment, detail, &order.order_id);
        let links: Links = problem.links.clone().with("payment", payment_path(&existing));
        Err(Problem { links, ..problem }.into())
    }

    fn reject_other_currency(&self, order: &OrderRow) -> Result<(), CommandError> {
        if order.currency == self.0.currency {
            return Ok(());
        }
        let detail = format!("The order is in {}, the payment in {}.", order.currency, self.0.currency);
        Err(Problem::about_order(Code::CurrencyMismatch, detail, &order.order_id).into())
    }

    /// The order's paid amount including this payment. Rejects more than the gross total, if the
    /// order has one.
    fn paid_with(&self, order: &OrderRow) -> Result<Decimal, CommandError> {
        let unreadable = |what: &str| DbError::Bug(format!("the {what} of a stored order cannot be read"));
        let before = exact(&order.paid_amount).ok_or_else(|| unreadable("paid amount"))?;
        let gross = order::read::<Order>(&order.document)?.gross();
        let paid = sum([Some(before), Some(self.0.amount)]).ok_or_else(|| unreadable("paid amount"))?;
        match gross {
            Some(gross) if paid > gross => {
                let open = (gross - before).max(Decimal::ZERO).normalize();
                let detail = format!("Only {open} {} of the order's total is unpaid.", order.currency);
                Err(Problem::about_order(Code::Overpayment, detail, &order.order_id).into())
            }
            _ => Ok(paid),
        }
    }

    /// Queues the payment and its id for the ERP. Returns `false` if the order goes to no ERP.
    fn enqueue_for_erp(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        payment_id: &str,
        releases_hold: bool,
    ) -> Result<bool, DbError> {
        let whole = releases_hold.then(|| order::whole(tx.db, &tx.request.tenant_id, order)).transpose()?;
        let notice = Notice::PaymentReceived { payment_id, payment: &self.0, released_order: whole.as_ref() };
        outbox::enqueue_notice(tx.db, cause(tx), order, notice)
    }
}
