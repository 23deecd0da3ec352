//! `payments.create`: records a full or partial payment. The payment, the order's paid amount and
//! the outbox message for the ERP commit together.

use ledger::{Ledger, LedgerEvent};
use model::body::Body;

use super::from_shop::Reportable;
use super::{Command, Method, Spec, cause, check_message_limit, lock_order};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::OrderRow;
use crate::orders::rows::payment::{self, Payment, PaymentRow};
use crate::orders::{Update, stored_ledger};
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
        self.reject_duplicate(tx, &order)?;

        let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, &order)?;
        self.reject_unexpected(&order, &ledger)?;

        self.store(tx, &order, ledger, LedgerEvent::Paid)
    }
}

impl Reportable for CreatePayment {
    /// A shop reports no amount, so the inbox has worked it out from the shop's total. If that
    /// amount does not fit, it proves no second charge, and the ledger rejects it.
    ///
    /// A cancelled order takes the payment even without a reference. It cannot be a retry under a
    /// new key, because the inbox reports only an order's first payment.
    fn record(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &OrderId::from(&self.0.order_id))?;
        self.reject_duplicate(tx, &order)?;

        let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, &order)?;
        self.store(tx, &order, ledger, LedgerEvent::Paid)
    }
}

impl CreatePayment {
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

    /// Rejects a payment of a cancelled order, and one that exceeds what is unpaid.
    fn reject_unexpected(&self, order: &OrderRow, ledger: &Ledger) -> Result<(), Problem> {
        let reject =
            |code, detail: String| Err(Problem::about_order(code, detail, &order.order_id));

        if order.state().is_cancelled() {
            let detail = "The order is cancelled; it accepts no payments.";
            return reject(Code::OrderClosed, detail.to_owned());
        }

        let unpaid = ledger.balance().payable();
        if let Some(unpaid) = unpaid.filter(|unpaid| self.0.amount > *unpaid) {
            let (unpaid, currency) = (unpaid.normalize(), &self.0.currency);
            let detail = format!("Only {unpaid} {currency} of the order's total is unpaid.");
            return reject(Code::Overpayment, detail);
        }
        Ok(())
    }

    /// Stores the payment and queues it for the ERP, unless the ledger rejects its `event`.
    fn store(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        ledger: Ledger,
        event: fn(String, Payment) -> LedgerEvent,
    ) -> Result<CommandOutput, CommandError> {
        let payment_id = format!("pay_{}", uuid::Uuid::now_v7().simple());
        let event = event(payment_id.clone(), self.0.clone());
        let update = Update::of_ledger(tx.db, &tx.request.tenant_id, order, ledger, event)?;
        check_message_limit(tx, order)?;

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
            order_id: Some(order.order_id.clone()),
            has_message,
        })
    }
}

/// The path of a payment.
#[must_use]
pub fn payment_path(payment_id: &str) -> String {
    format!("/v1/payments/{payment_id}")
}
