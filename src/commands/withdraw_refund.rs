//! `refunds.withdraw`: removes a refund that the shop has deleted. The ERP cancels its credit note
//! and puts its goods back on the delivery, or an operator is asked to.
//!
//! This command has no route. The inbox submits it.

use model::ledger::LedgerEvent;
use model::order::id::ORDER_ID;

use super::{Command, Method, Spec, cause, lock_order, order_output};
use crate::body::{Body, Text};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::{Issue, of_erp};
use crate::order::{Update, lifecycle};
use crate::problem::{Code, Problem};
use crate::store::refund::{self};

/// The refund to withdraw.
#[derive(Clone, Debug)]
pub struct WithdrawRefund {
    order_id: OrderId,
    external_refund_id: String,
}

crate::body! {
    /// The body of the command.
    struct Withdrawal {
        /// The shop's id of the refund.
        external_refund_id: Text<1, 64>,
    }
}

impl Command for WithdrawRefund {
    const SPEC: Spec = Spec {
        name: "refunds.withdraw",
        method: Method::Post,
        route: "/v1/orders/{orderId}/withdraw-refund",
        scope: "payments:write",
        body: Withdrawal::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<WithdrawRefund, Problem> {
        let Withdrawal { external_refund_id } = intent.parse()?;
        Ok(WithdrawRefund {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            external_refund_id,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let order = lock_order(tx, &self.order_id)?;
        let mut rows = refund::of_order(tx.db, tenant_id, &order.order_id)?.into_iter();
        let Some(row) =
            rows.find(|row| row.external_refund_id.as_ref() == Some(&self.external_refund_id))
        else {
            let detail = "The order has no refund with this externalRefundId.";
            return Err(Problem::about_order(Code::OrderClosed, detail, &order.order_id).into());
        };
        let update = Update::new(
            tx.db,
            tenant_id,
            &order,
            LedgerEvent::RefundDeleted(row.refund_id.clone()),
        )?;
        refund::delete(tx.db, &row)?;
        update.save(tx.db, tx.now)?;
        let was_unsent = lifecycle::withdraw_unsent_refund(tx, &row)?
            || lifecycle::was_never_exported(tx.db, tenant_id, &order)?;
        if tx.has_erp && !update.has_message() && !was_unsent {
            let shop_id = order.external_order_id.as_deref().unwrap_or_default();
            let issue = Issue::refund_deleted(&order.channel, shop_id, &self.external_refund_id);
            of_erp::update(tx.db, tenant_id, &order, |issues| issues.raise(issue))?;
        }
        let has_message = update.notify_erp(tx.db, cause(tx))?;
        Ok(order_output(self.order_id, update.status(), has_message))
    }
}
