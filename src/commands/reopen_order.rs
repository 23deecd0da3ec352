//! `orders.reopen`: makes a cancelled order active again, under the same reference in the ERP. An
//! order that never reached the ERP is exported; otherwise its sale is reopened.
//!
//! This command has no route. The inbox submits it. Released reservations stay released.

use model::order::id::ORDER_ID;

use super::create_order::new_order;
use super::{Command, Method, Spec, cause, check_message_limit, lock_order, order_output};
use crate::body::{Body, Nothing};
use crate::connectors::{self, MessageType, Notice};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::{IssueCode, of_erp};
use crate::order::lifecycle;
use crate::outbox;
use crate::problem::{Code, Problem};
use crate::store::order::{self, Change, OrderRow, Status};

/// The order to reopen.
#[derive(Clone, Debug)]
pub struct ReopenOrder {
    order_id: OrderId,
}

impl Command for ReopenOrder {
    const SPEC: Spec = Spec {
        name: "orders.reopen",
        method: Method::Post,
        route: "/v1/orders/{orderId}/reopen",
        scope: "orders:write",
        body: Nothing::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<ReopenOrder, Problem> {
        let Nothing {} = intent.parse()?;
        Ok(ReopenOrder { order_id: OrderId::from(intent.parameter(ORDER_ID)) })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let row = lock_order(tx, &self.order_id)?;
        let is_new_to_erp = !tx.has_erp || lifecycle::was_never_exported(tx.db, tenant_id, &row)?;
        check_reopenable(tx, &row, is_new_to_erp)?;
        check_message_limit(tx, &row)?;

        let order = order::whole(tx.db, tenant_id, &row)?;
        let (status, has_message) = if is_new_to_erp {
            order::replace(tx.db, &row, &new_order(tx, &row.order_id, &order))?;
            (
                Status::Accepted,
                outbox::enqueue_order(tx.db, cause(tx), MessageType::OrderCreated, &row.order_id, &order)?,
            )
        } else {
            let notice = Notice::OrderReopened { order: &order, held: row.held };
            (Status::Confirmed, outbox::enqueue_notice(tx.db, cause(tx), &row, notice)?)
        };
        let change = Change {
            status: Some(status),
            cancelled_by: Some(None),
            reopened_version: Some(row.version),
            ..Change::default()
        };
        order::change(tx.db, tenant_id, &row, &change, tx.now)?;
        lifecycle::withdraw_announcement(tx, &row)?;
        of_erp::set(tx.db, tenant_id, &row, &[IssueCode::ReopenedInErp], &[])?;
        of_erp::review_money(tx.db, tenant_id, &row.order_id)?;
        Ok(order_output(row.order_id, status, has_message))
    }
}

fn check_reopenable(tx: &mut Tx<'_>, order: &OrderRow, is_new_to_erp: bool) -> Result<(), CommandError> {
    let obstacle = if order.status != Status::Cancelled {
        "Only a cancelled order can be reopened."
    } else if order.erased_at.is_some() {
        "Its personal data was erased."
    } else if order.refunded_amount != "0" {
        "It has refunds."
    } else if is_new_to_erp && tx.has_erp && order.paid_amount != "0" {
        "Its payment was withdrawn together with it, and would not reach the ERP."
    } else if !is_new_to_erp && !connectors::capabilities(tx.db, &tx.request.tenant_id)?.reopens {
        "This kind of ERP cannot reopen an order."
    } else {
        return Ok(());
    };
    Err(Problem::about_order(Code::OrderClosed, obstacle, &order.order_id).into())
}
