//! `orders.reopen`: makes a cancelled order active again, under the same reference in the ERP. An
//! order that never reached the ERP is exported; otherwise its sale is reopened.
//!
//! Released reservations stay released.

use connector::erp::MessageType;
use ledger::{Ledger, LedgerEvent, StateEvent};
use model::body::{Body, Empty};
use model::order::id::ORDER_ID;

use super::create_order::new_order;
use super::{
    Command, Method, Spec, cause, check_message_limit, is_from_inbox, lock_order, order_output,
};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::{self, Change, OrderRow};
use crate::orders::{Update, lifecycle};
use crate::outbox;
use crate::problem::{Code, Problem};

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
        body: Empty::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<ReopenOrder, Problem> {
        let Empty {} = intent.parse()?;
        Ok(ReopenOrder {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let row = lock_order(tx, &self.order_id)?;
        let reject =
            |code, detail: &str| Err(Problem::about_order(code, detail, &row.order_id).into());

        let is_exported = tx.has_erp && !lifecycle::was_never_exported(tx.db, tenant_id, &row)?;
        let update = Update::new(
            tx.db,
            tenant_id,
            &row,
            LedgerEvent::State(StateEvent::Reopened { is_exported }),
        )?;

        if row.erased_at.is_some() {
            return reject(Code::OrderClosed, "Its personal data was erased.");
        }

        // The inbox decides this from the shop's figures, which may include an edit that follows.
        if update.after().balance().is_fully_refunded() && !is_from_inbox(tx)? {
            let detail = "The order is fully refunded. Withdraw a refund first.";
            return reject(Code::OrderClosed, detail);
        }

        let has_cancelled_sale = is_exported && row.state().is_cancelled();
        if has_cancelled_sale && !update.erp.reopens {
            let detail = "This kind of ERP cannot reopen an order.";
            return reject(Code::NotSupportedByErp, detail);
        }
        check_message_limit(tx, &row)?;

        let has_message = if is_exported {
            update.apply(tx.db, cause(tx))?
        } else {
            let is_queued = export(tx, &row, update.after())?;
            update.apply_without_notice(tx.db, tx.now)?;
            is_queued
        };

        let change = Change {
            reopened_version: Some(row.version),
            ..Change::default()
        };
        order::change(tx.db, tenant_id, &row, &change, tx.now)?;
        lifecycle::withdraw_announcement(tx, &row)?;
        Ok(order_output(self.order_id, update.status(), has_message))
    }
}

/// Queues the order and its money for an ERP that has never had them.
fn export(tx: &mut Tx<'_>, row: &OrderRow, ledger: &Ledger) -> Result<bool, CommandError> {
    order::replace(tx.db, row, &new_order(tx, &row.order_id, ledger.order()))?;
    let is_queued =
        outbox::enqueue_order_again(tx.db, cause(tx), MessageType::OrderCreated, row, ledger)?;
    if is_queued {
        lifecycle::requeue_money(tx, row, ledger)?;
    }
    Ok(is_queued)
}
