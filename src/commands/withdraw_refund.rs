//! `refunds.withdraw`: removes a refund that the shop has deleted. The ERP cancels its credit note
//! and puts its goods back on the delivery.
//!
//! This command has no route. The inbox submits it.

use model::order::id::ORDER_ID;

use super::{Command, Method, Spec, cause, lock_order, order_output};
use crate::body::{Body, Text};
use crate::connectors::{self, Notice, RefundNotice};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::of_erp;
use crate::order::lifecycle;
use crate::outbox;
use crate::problem::{Code, Problem};
use crate::store::order::{self, Change};
use crate::store::refund::{self, Refund};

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
        Ok(WithdrawRefund { order_id: OrderId::from(intent.parameter(ORDER_ID)), external_refund_id })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let order = lock_order(tx, &self.order_id)?;
        let reject = |code, detail: &str| Err(Problem::about_order(code, detail, &order.order_id).into());
        let mut rows = refund::of_order(tx.db, tenant_id, &order.order_id)?;
        let place = rows.iter().position(|row| row.external_refund_id.as_ref() == Some(&self.external_refund_id));
        let Some(row) = place.map(|place| rows.remove(place)) else {
            return reject(Code::OrderClosed, "The order has no refund with this externalRefundId.");
        };
        if !connectors::capabilities(tx.db, tenant_id)?.withdraws_refunds {
            return reject(Code::OrderClosed, "This kind of ERP cannot withdraw a refund.");
        }
        // An operator could retry the refund after its withdrawal has passed it.
        if lifecycle::has_dead_letter_refund(tx.db, tenant_id, &order)? {
            return reject(Code::OrderClosed, "A refund of this order has not reached the ERP.");
        }

        let withdrawn: Refund = order::read(&row.document)?;
        refund::delete(tx.db, &row)?;
        let refunded = (order.paid_and_refunded()?.1 - withdrawn.amount).normalize().to_string();
        let change = Change { refunded_amount: Some(&refunded), ..Change::default() };
        order::change(tx.db, tenant_id, &order, &change, tx.now)?;
        of_erp::review_money(tx.db, tenant_id, &order.order_id)?;

        let others = refund::read(&rows)?;
        let whole = order::whole(tx.db, tenant_id, &order)?;
        let notice = RefundNotice { refund_id: &row.refund_id, refund: &withdrawn, earlier: &others, order: &whole };
        let has_message = outbox::enqueue_refund(tx.db, cause(tx), &order, Notice::RefundWithdrawn(notice))?;
        Ok(order_output(order.order_id, order.status, has_message))
    }
}
