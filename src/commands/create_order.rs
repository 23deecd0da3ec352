//! `orders.create`: an e-shop hands an order over. The order, its lines and its message to the ERP are written in the
//! transaction that claimed the key.

use super::{Command, Method, Spec, Success, cause};
use crate::body::Body;
use crate::db::DbError;
use crate::erp::Notice;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::{RequestContext, Tx};
use crate::order::id::new_order_id;
use crate::order::rows::{self, NewOrder};
use crate::order::{Order, Status};
use crate::outbox;
use crate::problem::{Code, Problem};

/// The order that the client wants to exist. Boxed: it takes a kilobyte, which each future on its way would copy.
#[derive(Clone, Debug)]
pub struct CreateOrder(Box<Order>);

impl Command for CreateOrder {
    const SPEC: Spec = Spec {
        name: "orders.create",
        method: Method::Post,
        route: "/v1/orders",
        scope: "orders:write",
        body: Order::TABLE,
        body_may_be_empty: false,
        summary: "Create an order",
        description: "Hands an order over to the ERP side. The answer says that it is written down; how far it is on its \
            way to the ERP is told by the operation. `externalOrderId` is the shop's own technical id: within \
            (tenant, channel) it makes an order for ever unique, whatever key it comes with. An order without one is \
            guarded by its idempotency key alone, for as long as that is remembered.",
        examples: &[
            (
                "smallest",
                r#"{"channel":"web","externalOrderId":"48211","customerId":"cus_123","items":[{"sku":"ABC","qty":2}],"currency":"EUR"}"#,
            ),
            ("shop", include_str!("create_order_example.json")),
        ],
        successes: &[Success {
            status: 201,
            meaning: "The order is written down, once.",
            id_member: "orderId",
            example: r#"{"status":"accepted","orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b","links":{"self":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b"}}"#,
        }],
        refusals: &[Code::DuplicateOrder],
    };

    fn parse(intent: &Intent) -> Result<CreateOrder, Problem> {
        Ok(CreateOrder(Box::new(intent.parse()?)))
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order_id = new_order_id();
        // Nearly every shop order is new. Where one is not, its insert fails, and the next try looks for it.
        if tx.already_exists {
            refuse_duplicate(tx, &self.0)?;
        }
        let has_message = write_order(tx, &order_id, &self.0)?;
        Ok(done(order_id, has_message))
    }
}

fn done(order_id: String, has_message: bool) -> CommandOutput {
    CommandOutput {
        status: 201,
        state: Status::Accepted.as_str(),
        id_member: "orderId",
        path: rows::order_path(&order_id),
        order_id: Some(order_id.clone()),
        id: order_id,
        has_message,
    }
}

/// Writes an order and its hand-over. Says whether the command goes on with that: without an ERP it is complete.
pub(super) fn write_order(tx: &mut Tx<'_>, order_id: &str, order: &Order) -> Result<bool, DbError> {
    // A rival may be making the same order under another key.
    tx.extend_lock_timeout()?;
    rows::insert(tx.db, &new_order(tx, order_id, order))?;
    outbox::enqueue_order(tx.db, cause(tx), Notice::OrderCreated, order_id, order)
}

/// What the call writes of an order.
pub(super) fn new_order<'a>(tx: &Tx<'a>, order_id: &'a str, order: &'a Order) -> NewOrder<'a> {
    let RequestContext { tenant_id, client_id, operation_id, .. } = tx.call;
    NewOrder { tenant_id, order_id, client_id, operation_id, order, now: tx.now }
}

/// Refuses a shop order that exists already, with the way to the order that it became.
pub(super) fn refuse_duplicate(tx: &mut Tx<'_>, order: &Order) -> Result<(), CommandError> {
    let duplicate = rows::duplicate(tx.db, &tx.call.tenant_id, order)?;
    duplicate.map_or(Ok(()), |problem| Err(problem.into()))
}
