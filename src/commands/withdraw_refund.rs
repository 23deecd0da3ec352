//! `refunds.withdraw`: takes back a refund that the shop has deleted. The ERP cancels its credit
//! note and puts its goods back on the delivery order, or an operator is asked to.
//!
//! A client names the refund by our id, and the inbox by the shop's.

use ledger::{LedgerEvent, OrderState};
use model::body::{Body, Empty, Text};
use model::order::id::ORDER_ID;

use super::create_refund::{count_successor, refund_path};
use super::{Command, Method, Spec, cause, lock_order, order_output};
use crate::access::api_key::Scope;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::{Issue, of_erp};
use crate::orders::rows::order::OrderRow;
use crate::orders::rows::refund::{self, RefundRow};
use crate::orders::{Update, lifecycle, stored_ledger};
use crate::problem::{Code, Problem};

/// The refund to withdraw.
#[derive(Clone, Debug)]
pub(crate) struct WithdrawRefund {
    refund_id: String,
}

impl Command for WithdrawRefund {
    const SPEC: Spec = Spec {
        name: "refunds.withdraw",
        method: Method::Post,
        route: "/v1/refunds/{refundId}/withdraw",
        scope: Scope::PaymentsWrite,
        body: Empty::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<WithdrawRefund, Problem> {
        let Empty {} = intent.parse()?;
        Ok(WithdrawRefund {
            refund_id: intent.parameter("refundId").to_owned(),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let Some(row) = refund::find(tx.db, tenant_id, &self.refund_id)? else {
            let detail = "There is no refund with this ID.";
            return Err(Problem::new(Code::RefundNotFound, detail).into());
        };

        // The row was read before the lock, so only the ledger shows whether the refund still stands.
        let order = lock_order(tx, &row.order_id)?;
        let ledger = stored_ledger::load(tx.db, tenant_id, &order)?;
        if ledger.recorded_refund(&row.refund_id).is_none() {
            let detail = "The refund was already withdrawn with a different idempotency key.";
            let problem = Problem::about_order(Code::RefundAlreadyWithdrawn, detail, &row.order_id);
            return Err(problem.into());
        }

        let has_message = withdraw(tx, &order, &row)?;
        Ok(CommandOutput {
            status: 200,
            state: "withdrawn",
            id_field: "refundId",
            path: refund_path(&self.refund_id),
            id: self.refund_id,
            order_id: Some(row.order_id),
            has_message,
        })
    }
}

/// The refund to withdraw, as the inbox names it. Its route is not served, and only keeps the
/// fingerprints of the inbox's commands as they are.
#[derive(Clone, Debug)]
pub struct WithdrawShopRefund {
    order_id: OrderId,
    external_refund_id: String,
}

model::body! {
    /// The body of the command.
    struct Withdrawal {
        /// The shop's id of the refund.
        external_refund_id: Text<1, 64>,
    }
}

impl Command for WithdrawShopRefund {
    const SPEC: Spec = Spec {
        route: "/v1/orders/{orderId}/withdraw-refund",
        body: Withdrawal::SCHEMA,
        body_may_be_empty: false,
        ..WithdrawRefund::SPEC
    };

    fn parse(intent: &Intent) -> Result<WithdrawShopRefund, Problem> {
        let Withdrawal { external_refund_id } = intent.parse()?;
        Ok(WithdrawShopRefund {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            external_refund_id,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;

        let rows = refund::of_order(tx.db, &tx.request.tenant_id, &order.order_id)?;
        let row = rows
            .iter()
            .find(|row| row.external_refund_id.as_ref() == Some(&self.external_refund_id));
        let Some(row) = row else {
            let detail = "The order has no refund with this externalRefundId.";
            return Err(Problem::about_order(Code::OrderClosed, detail, &order.order_id).into());
        };

        let has_message = withdraw(tx, &order, row)?;
        Ok(order_output(self.order_id, order.status, has_message))
    }
}

/// Withdraws a refund of a locked order. Returns whether a message was queued.
fn withdraw(tx: &mut Tx<'_>, order: &OrderRow, row: &RefundRow) -> Result<bool, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    let event = LedgerEvent::RefundDeleted(row.refund_id.clone());
    let update = Update::new(tx.db, tenant_id, order, event)?;

    refund::withdraw(tx.db, &row.tenant_id, &row.refund_id, tx.now)?;
    let erp_never_got_it = update.before().refund(&row.refund_id).is_none()
        || lifecycle::withdraw_unsent_refund(tx, row)?
        || lifecycle::was_never_exported(tx.db, tenant_id, order)?;

    let has_message = update.apply(tx.db, cause(tx))?;

    // The goods are wanted again, but still wait for the cancellation that the refund had caused.
    if matches!(order.state(), OrderState::CancelDeclined(_)) {
        lifecycle::report_declined_cancellation(tx.db, tenant_id, order)?;
    }

    let needs_staff = tx.has_erp && !update.erp.withdraws_refunds && !erp_never_got_it;
    if needs_staff {
        let shop_id = order.external_order_id.as_deref().unwrap_or_default();
        let name = row.external_refund_id.as_ref().unwrap_or(&row.refund_id);
        let issue = Issue::refund_deleted(&order.channel, shop_id, name);
        of_erp::update(tx.db, tenant_id, order, |issues| issues.raise(issue))?;
    }

    Ok(count_successor(tx, update.after(), order)? || has_message)
}
