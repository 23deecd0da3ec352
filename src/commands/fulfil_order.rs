//! `orders.fulfil`: records that nothing is left to ship although no shipment says so, and notifies
//! the shop. That is so for virtual products, or when the rest of a delivery is cancelled.
//!
//! The poll of the ERP submits it too, and so does the inbox when a shipped order can be completed
//! in the shop only after a later payment or refund.

use connector::shop::ShopMessage;
use ledger::LedgerEvent;
use model::body::{Body, Empty};
use model::order::id::ORDER_ID;

use super::{Command, Method, Spec, cause, check_message_limit, lock_order, order_output};
use crate::access::api_key::Scope;
use crate::connections::shop::shipped;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::{Update, lifecycle};
use crate::problem::Problem;

/// The order that has nothing left to ship.
#[derive(Clone, Debug)]
pub struct FulfilOrder {
    order_id: OrderId,
}

impl Command for FulfilOrder {
    const SPEC: Spec = Spec {
        name: "orders.fulfil",
        method: Method::Post,
        route: "/v1/orders/{orderId}/fulfil",
        scope: Scope::OrdersWrite,
        body: Empty::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<FulfilOrder, Problem> {
        let Empty {} = intent.parse()?;
        Ok(FulfilOrder {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;
        let update = Update::new(tx.db, &tx.request.tenant_id, &order, LedgerEvent::Fulfilled)?;
        check_message_limit(tx, &order)?;
        update.apply_without_notice(tx.db, tx.now)?;
        let has_message = !shipped::settle(tx.db, &tx.request.tenant_id, &order, true)?
            && lifecycle::notify_shop(tx.db, cause(tx), &order, &ShopMessage::Fulfilled)?;
        Ok(order_output(order.order_id, order.status, has_message))
    }
}
