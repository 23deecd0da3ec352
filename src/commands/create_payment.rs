//! `payments.create`: records a full or partial payment. The payment, the order's paid amount and
//! the outbox message for the ERP commit together.

use ledger::{Ledger, LedgerEvent};
use model::body::Body;

use super::{Command, Method, Spec, cause, check_message_limit, is_from_inbox, lock_order};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::Update;
use crate::orders::rows::order::OrderRow;
use crate::orders::rows::payment::{self, Payment, PaymentRow};
use crate::problem::{Code, Links, Problem};

/// The payment to record.
#[derive(Clone, Debug)]
pub struct CreatePayment(pub(super) Payment);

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
        reject_cancelled(tx, &order)?;
        if order.state().takes_payments() {
            self.reject_duplicate(tx, &order)?;
        }
        let payment_id = format!("pay_{}", uuid::Uuid::now_v7().simple());
        let update = Update::new(
            tx.db,
            &tx.request.tenant_id,
            &order,
            LedgerEvent::Paid(payment_id.clone(), self.0.clone()),
        )?;
        self.reject_overpayment(tx, &order, update.before())?;
        check_message_limit(tx, &order)?;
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
        let has_message = update.apply(tx.db, cause(tx))?;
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

/// An API client learns from the rejection that it has to return the money. A shop's webhook learns
/// nothing, so its payment is recorded, and becomes an issue.
fn reject_cancelled(tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), CommandError> {
    if order.state().is_cancelled() && !is_from_inbox(tx)? {
        let detail = "The order is cancelled; it accepts no payments.";
        return Err(Problem::about_order(Code::OrderClosed, detail, &order.order_id).into());
    }
    Ok(())
}

impl CreatePayment {
    /// The ledger lets a payment exceed the total of an order that is being cancelled, because a
    /// shop's edits no longer reach that order. An API client knows the total that it has sent.
    fn reject_overpayment(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        before: &Ledger,
    ) -> Result<(), CommandError> {
        let Some(unpaid) = before.balance().payable() else {
            return Ok(());
        };
        if self.0.amount <= unpaid || is_from_inbox(tx)? {
            return Ok(());
        }

        let detail = format!(
            "Only {} {} of the order's total is unpaid.",
            unpaid.normalize(),
            self.0.currency
        );
        Err(Problem::about_order(Code::Overpayment, detail, &order.order_id).into())
    }

    /// Checked before the amount, so that a duplicate is not reported as an overpayment.
    fn reject_duplicate(&self, tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), CommandError> {
        let Some(reference) = &self.0.reference else {
            return Ok(());
        };
        let existing =
            payment::with_reference(tx.db, &tx.request.tenant_id, &order.order_id, reference)?;
        let Some(existing) = existing else {
            return Ok(());
        };
        let detail = "A payment with this reference was recorded with another idempotency key.";
        let problem = Problem::about_order(Code::DuplicatePayment, detail, &order.order_id);
        let links: Links = problem
            .links
            .clone()
            .with("payment", payment_path(&existing));
        Err(Problem { links, ..problem }.into())
    }
}
