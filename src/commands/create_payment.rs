//! `payments.create`: records a full or partial payment. The payment, the order's paid amount and
//! the outbox message for the ERP commit together.
//!
//! Money that has moved is recorded, even if the order does not expect it. Such a payment is
//! rejected only if it may be a retry under a new key.

use ledger::{Ledger, LedgerEvent};
use model::body::Body;
use rust_decimal::Decimal;

use super::duplicate::Duplicate;
use super::from_shop::Reportable;
use super::{Command, Method, Spec, cause, check_message_limit, contradictions, rejected_money};
use crate::access::api_key::Scope;
use crate::db::DbError;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::manual_booking::{self, ManualKind};
use crate::orders::rows::order::{OrderRow, read};
use crate::orders::rows::payment::{self, Payment, PaymentRow};
use crate::orders::unrecorded_money::MoneyKind;
use crate::orders::{Update, stored_ledger};
use crate::problem::{Code, Problem};

mod request;

/// The payment to record.
#[derive(Clone, Debug)]
pub struct CreatePayment(pub(super) request::Payment);

/// The payment once its order is found.
struct NewPayment(Payment);

impl Command for CreatePayment {
    const SPEC: Spec = Spec {
        name: "payments.create",
        method: Method::Post,
        route: "/v1/payments",
        scope: Scope::PaymentsWrite,
        body: request::Payment::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreatePayment, Problem> {
        intent.parse().map(CreatePayment)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        // The lock serializes the payments of one order, so each sees the earlier ones.
        let (order, payment) = self.0.lock_order(tx)?;
        let new = NewPayment(payment);

        new.reject_duplicate(tx, &order)?;
        contradictions::check_time("/paidAt", new.0.paid_at, tx.now)?;

        let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, &order)?;
        let exceeded_limit = new.exceeded_limit(&ledger);

        let payment_id = new_payment_id();
        let event = match exceeded_limit {
            Some(_) => LedgerEvent::Overpaid(payment_id.clone(), new.0.clone()),
            None => LedgerEvent::Paid(payment_id.clone(), new.0.clone()),
        };
        let update = Update::of_ledger(tx.db, &tx.request.tenant_id, &order, ledger, event)?;
        new.reject_possible_retry(tx, &order, exceeded_limit)?;

        new.store(tx, &order, payment_id, &update)
    }

    fn on_rejection(tx: &mut Tx<'_>, problem: &Problem) -> Result<(), DbError> {
        rejected_money::raise(tx, MoneyKind::Payment, problem)
    }
}

impl Reportable for CreatePayment {
    /// A shop reports no amount, so the inbox has worked it out from the shop's total. If that
    /// amount does not fit, it proves no second charge, and the ledger rejects it.
    ///
    /// A cancelled order takes the payment even without a reference. It cannot be a retry under a
    /// new key, because the inbox reports only an order's first payment.
    ///
    /// After a payment from the ERP, one with a transaction ID may be a second charge.
    fn record(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let (order, payment) = self.0.lock_order(tx)?;
        let new = NewPayment(payment);

        new.reject_duplicate(tx, &order)?;

        let payment_id = new_payment_id();
        let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, &order)?;
        let has_transaction = new.0.reference != order.external_order_id;
        let event = if ledger.is_paid_in_erp() && has_transaction {
            LedgerEvent::Overpaid(payment_id.clone(), new.0.clone())
        } else {
            LedgerEvent::Paid(payment_id.clone(), new.0.clone())
        };
        let update = Update::of_ledger(tx.db, &tx.request.tenant_id, &order, ledger, event)?;

        new.store(tx, &order, payment_id, &update)
    }
}

impl NewPayment {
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

        let row = payment::find(tx.db, &tx.request.tenant_id, &existing)?;
        let stored: Option<Payment> = row.map(|row| read(&row.document)).transpose()?;
        let duplicate = Duplicate {
            code: Code::DuplicatePayment,
            subject: "A payment with this reference",
            link: ("payment", payment_path(&existing)),
            stored: stored.as_ref().unwrap_or(&self.0),
            remedy: |_| {
                "To correct a payment, reverse it with POST /v1/reversals, and record it again \
                 with another reference."
            },
        };
        Err(duplicate.problem(&order.order_id, &self.0).into())
    }

    /// What is unpaid of the order, if this payment is more than that.
    fn exceeded_limit(&self, ledger: &Ledger) -> Option<Decimal> {
        let unpaid = ledger.payable_by(&self.0)?;
        (self.0.amount > unpaid).then_some(unpaid)
    }

    /// Rejects a payment that the order does not expect, unless that payment is certainly new.
    fn reject_possible_retry(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        exceeded_limit: Option<Decimal>,
    ) -> Result<(), CommandError> {
        let (code, reason) = if order.state().is_cancelled() {
            (Code::OrderClosed, "The order is cancelled".to_owned())
        } else if let Some(unpaid) = exceeded_limit {
            let (unpaid, currency) = (unpaid.normalize(), &order.currency);
            let reason = format!("Only {unpaid} {currency} of the order's total is unpaid");
            (Code::Overpayment, reason)
        } else {
            return Ok(());
        };

        if !self.may_be_retry(tx, order)? {
            return Ok(());
        }

        let detail = format!(
            "{reason}. This payment or an earlier one has no reference, so this one may be a retry."
        );
        Err(Problem::about_order(code, detail, &order.order_id).into())
    }

    /// Whether the order may have this payment already. Only references tell two payments apart, and
    /// a payment that was booked by hand has none.
    fn may_be_retry(&self, tx: &mut Tx<'_>, order: &OrderRow) -> Result<bool, DbError> {
        if self.0.reference.is_none() {
            return Ok(true);
        }

        let bookings = manual_booking::of_order(tx.db, &tx.request.tenant_id, order)?;
        if bookings
            .iter()
            .any(|one| one.booking.kind == ManualKind::Payment)
        {
            return Ok(true);
        }

        let earlier = payment::of_order(tx.db, &tx.request.tenant_id, &order.order_id)?;
        Ok(earlier.iter().any(|payment| payment.reference.is_none()))
    }

    /// Stores the payment, applies its `update`, and queues it for the ERP.
    fn store(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        payment_id: String,
        update: &Update<'_>,
    ) -> Result<CommandOutput, CommandError> {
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

fn new_payment_id() -> String {
    format!("pay_{}", uuid::Uuid::now_v7().simple())
}

/// The path of a payment.
#[must_use]
pub(crate) fn payment_path(payment_id: &str) -> String {
    format!("/v1/payments/{payment_id}")
}
