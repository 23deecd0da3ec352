//! `refunds.create`: records money returned to the customer. The refund, the order's refunded
//! amount and the outbox message for the ERP commit together. A full refund before shipping also
//! cancels the order.

use ledger::{Ledger, LedgerEvent};
use model::body::{Body, Violations, code};
use model::json::Json;
use model::order::MAX_LINES;
use rust_decimal::Decimal;
use sha2::{Digest, Sha256};

use super::cancel_order::cancel_as_refunded;
use super::duplicate::Duplicate;
use super::from_shop::Reportable;
use super::{Command, Method, Spec, author, cause, contradictions, lock_order, rejected_money};
use crate::access::api_key::Scope;
use crate::db::DbError;
use crate::id::TenantId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues;
use crate::orders::rows::order::{OrderRow, read};
use crate::orders::rows::refund::{self, Refund, RefundRow};
use crate::orders::unrecorded_money::MoneyKind;
use crate::orders::{Update, erase, lifecycle, stored_ledger};
use crate::outbox;
use crate::problem::{Code, Problem};

mod request;

/// Limits per order, because each message to the ERP repeats all earlier refunds.
const MAX_REFUNDS: usize = 100;
const MAX_REFUNDED_LINES: usize = 2 * MAX_LINES;

/// The limit on an order's refund messages, in MiB. Each contains the whole order, and a
/// cancellation rewrites them all.
const MAX_MESSAGES_MIB: i64 = 8;

/// The refund to record.
#[derive(Clone, Debug)]
pub struct CreateRefund(pub(super) request::Refund);

/// The refund once its order is found.
struct NewRefund(Refund);

impl Command for CreateRefund {
    const SPEC: Spec = Spec {
        name: "refunds.create",
        method: Method::Post,
        route: "/v1/refunds",
        scope: Scope::PaymentsWrite,
        body: request::Refund::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreateRefund, Problem> {
        intent.parse().map(CreateRefund)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        // The lock serializes the refunds of one order, so each sees the earlier ones.
        let (order, refund) = self.0.lock_order(tx)?;
        let new = NewRefund(erase::admitted(&order, refund));

        let ledger = new.admit(tx, &order)?;
        new.reject_unknown_lines(&ledger)?;
        contradictions::check_time("/refundedAt", new.0.refunded_at, tx.now)?;

        let tenant_id = &tx.request.tenant_id;
        let refund_id = new.refund_id(tenant_id, &order);
        let event = LedgerEvent::Refunded(refund_id.clone(), new.0.clone());
        let (order, ledger) = cancel_if_refunded(tx, order, ledger, &event)?;
        let update = Update::of_ledger(tx.db, tenant_id, &order, ledger, event)?;

        new.store(tx, &order, refund_id, &update)
    }

    fn on_rejection(tx: &mut Tx<'_>, problem: &Problem) -> Result<(), DbError> {
        rejected_money::raise(tx, MoneyKind::Refund, problem)
    }
}

impl Reportable for CreateRefund {
    /// The refund may name a line that is unknown here, because the shop's edit is still to come.
    /// For the same reason it cancels nothing: the inbox decides that from the shop's figures.
    fn record(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let (order, refund) = self.0.lock_order(tx)?;
        let new = NewRefund(erase::admitted(&order, refund));

        let ledger = new.admit(tx, &order)?;

        let tenant_id = &tx.request.tenant_id;
        let refund_id = new.refund_id(tenant_id, &order);
        let event = LedgerEvent::Refunded(refund_id.clone(), new.0.clone());
        let update = Update::of_ledger(tx.db, tenant_id, &order, ledger, event)?;

        new.store(tx, &order, refund_id, &update)
    }
}

impl NewRefund {
    /// Rejects a duplicate, and a refund beyond the order's limits. Returns the order's ledger.
    fn admit(&self, tx: &mut Tx<'_>, order: &OrderRow) -> Result<Ledger, CommandError> {
        let known = refund::including_withdrawn(tx.db, &tx.request.tenant_id, &order.order_id)?;
        self.reject_duplicate(order, &known)?;
        self.check_limits(order, &known)?;
        reject_large_messages(tx, order)?;

        Ok(stored_ledger::load(tx.db, &tx.request.tenant_id, order)?)
    }

    /// Stores the refund, applies its `update`, and queues it for the ERP.
    fn store(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        refund_id: String,
        update: &Update<'_>,
    ) -> Result<CommandOutput, CommandError> {
        let row = RefundRow {
            tenant_id: tx.request.tenant_id.clone(),
            refund_id: refund_id.clone(),
            order_id: order.order_id.clone(),
            client_id: tx.request.client_id.clone(),
            operation_id: tx.request.operation_id.clone(),
            external_refund_id: self.0.external_refund_id.clone(),
            document: self.0.to_json().to_string(),
            split: update
                .after()
                .recorded_refund(&refund_id)
                .map(|entry| entry.split.to_json().to_string()),
            created_at: tx.now,
            withdrawn_at: None,
        };
        refund::insert(tx.db, row)?;

        let has_message = apply(tx, order, update)?;

        Ok(CommandOutput {
            status: 201,
            state: "refunded",
            id_field: "refundId",
            path: refund_path(&refund_id),
            id: refund_id,
            order_id: Some(order.order_id.clone()),
            has_message,
        })
    }

    /// The ERP identifies a refund by this id. It is derived from `externalRefundId` if there is
    /// one, so that a resubmission after a restore creates no second credit note.
    fn refund_id(&self, tenant_id: &TenantId, order: &OrderRow) -> String {
        let Some(external_id) = &self.0.external_refund_id else {
            return format!("ref_{}", uuid::Uuid::now_v7().simple());
        };
        let name = Json::Array(
            [tenant_id.as_str(), &order.reference, external_id]
                .map(Json::from)
                .into(),
        );
        format!(
            "ref_{}",
            hex::encode(&Sha256::digest(name.to_string())[..16])
        )
    }

    /// Checked before the amount, so that a duplicate is not reported as too high.
    fn reject_duplicate(&self, order: &OrderRow, known: &[RefundRow]) -> Result<(), CommandError> {
        let Some(external_id) = &self.0.external_refund_id else {
            return Ok(());
        };
        let existing = known
            .iter()
            .find(|known| known.external_refund_id.as_ref() == Some(external_id));
        let Some(existing) = existing else {
            return Ok(());
        };

        let duplicate = Duplicate {
            code: Code::DuplicateRefund,
            subject: "A refund with this externalRefundId",
            link: ("refund", refund_path(&existing.refund_id)),
            stored: &read(&existing.document)?,
            remedy: |field| match field {
                "returnedVia" => "To change it, call POST /v1/refunds/{refundId}/return.",
                _ => {
                    "To correct a refund, call POST /v1/refunds/{refundId}/withdraw, and record \
                     it again with another externalRefundId."
                }
            },
        };
        let mut problem = duplicate.problem(&order.order_id, &self.0);
        if existing.withdrawn_at.is_some() {
            "A refund with this externalRefundId was withdrawn, and its ID can't be reused."
                .clone_into(&mut problem.detail);
        }
        Err(problem.into())
    }

    /// A repayment may name the line whose removal it repays.
    fn reject_unknown_lines(&self, ledger: &Ledger) -> Result<(), CommandError> {
        let mut violations = Violations::default();
        for (index, item) in self.0.items.iter().enumerate() {
            if ledger.order().line(&item.line_id).is_none()
                && !ledger.reduced_lines().contains(&item.line_id)
            {
                let message = "The order has no line with this lineId.";
                violations.add(
                    format!("/items/{index}/lineId"),
                    code::UNKNOWN_LINE,
                    message,
                );
            }
        }
        if violations.is_empty() {
            Ok(())
        } else {
            Err(Problem::invalid(violations.into_vec()).into())
        }
    }

    /// Rejects this refund if the order has too many.
    fn check_limits(&self, order: &OrderRow, known: &[RefundRow]) -> Result<(), CommandError> {
        let earlier = refund::read(known)?;
        let lines: usize = earlier
            .iter()
            .chain([&self.0])
            .map(|refund| refund.items.len())
            .sum();
        if earlier.len() >= MAX_REFUNDS || lines > MAX_REFUNDED_LINES {
            let detail = format!(
                "An order can have at most {MAX_REFUNDS} refunds and {MAX_REFUNDED_LINES} \
                 refunded lines. Create the credit note in the ERP."
            );
            return Err(Problem::about_order(Code::RefundTooHigh, detail, &order.order_id).into());
        }
        Ok(())
    }
}

/// Cancels a locked order if `event` is going to refund it in full. That comes first, because it may
/// withdraw all that is queued for the ERP. Returns the order and its ledger as they are then.
fn cancel_if_refunded(
    tx: &mut Tx<'_>,
    order: OrderRow,
    ledger: Ledger,
    event: &LedgerEvent,
) -> Result<(OrderRow, Ledger), CommandError> {
    if !ledger.apply(event).is_ok_and(|after| should_cancel(&after)) {
        return Ok((order, ledger));
    }
    cancel_as_refunded(tx, &order, ledger)?;

    let order = lock_order(tx, &order.order_id)?;
    let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, &order)?;
    Ok((order, ledger))
}

/// Applies the update about a stored refund, and returns whether a message was queued.
fn apply(tx: &mut Tx<'_>, order: &OrderRow, update: &Update<'_>) -> Result<bool, DbError> {
    update.store_correction(tx.db, author(tx))?;
    let has_message = update.apply(tx.db, cause(tx))?;

    if has_message && update.erp.ships_refunded_goods {
        lifecycle::report_refunded_goods(tx.db, &tx.request.tenant_id, order, update.after())?;
    }
    Ok(has_message)
}

/// Applies an answer about a refund to a locked order. A refund that counts from now on has the
/// effects of a new one. Returns whether a message was queued.
pub(super) fn compare(
    tx: &mut Tx<'_>,
    order: OrderRow,
    event: LedgerEvent,
) -> Result<bool, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    let ledger = stored_ledger::load(tx.db, tenant_id, &order)?;

    // An edit may have raised the shop's total, so the inbox decides whether its order ends.
    let (order, ledger) = if issues::recheck_snapshot(tx.db, tenant_id, &order)? {
        (order, ledger)
    } else {
        cancel_if_refunded(tx, order, ledger, &event)?
    };
    let update = Update::of_ledger(tx.db, tenant_id, &order, ledger, event)?;
    let has_message = apply(tx, &order, &update)?;

    if let LedgerEvent::RefundCompared { key, .. } = update.event()
        && let Some(returned) = update.after().return_shown_by(key)
    {
        let order = lock_order(tx, &order.order_id)?;
        return Ok(compare(tx, order, returned)? || has_message);
    }
    Ok(has_message)
}

/// Counts the repeat of a refund that has just been withdrawn, if it has one. Returns whether a
/// message was queued.
pub(super) fn count_successor(
    tx: &mut Tx<'_>,
    ledger: &Ledger,
    order: &OrderRow,
) -> Result<bool, CommandError> {
    let Some(event) = ledger.succession() else {
        return Ok(false);
    };

    let order = lock_order(tx, &order.order_id)?;
    compare(tx, order, event)
}

/// Whether a refund that leaves this ledger ends its order. A cancellation that is on its way, or
/// that the ERP has declined, is not made again.
fn should_cancel(ledger: &Ledger) -> bool {
    let state = ledger.state();
    let is_wanted = state.is_active() && state.cancelled_by().is_none();

    is_wanted && ledger.should_cancel_as_refunded(Decimal::ZERO)
}

/// The path of a refund.
#[must_use]
pub(crate) fn refund_path(refund_id: &str) -> String {
    format!("/v1/refunds/{refund_id}")
}

fn reject_large_messages(
    tx: &mut Tx<'_>,
    OrderRow { order_id, .. }: &OrderRow,
) -> Result<(), CommandError> {
    if outbox::bytes_of_refunds(tx.db, &tx.request.tenant_id, order_id)? < MAX_MESSAGES_MIB << 20 {
        return Ok(());
    }
    let detail = format!(
        "This order's refund messages have reached {MAX_MESSAGES_MIB} MiB. Create the credit note in the ERP."
    );
    Err(Problem::about_order(Code::RefundTooHigh, detail, order_id).into())
}
