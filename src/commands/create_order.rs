//! `orders.create`: stores an order, its lines and its outbox message for the ERP, in the
//! transaction that claimed the idempotency key.

use model::body::Body;
use model::order::Order;
use model::order::id::new_order_id;

use super::{Command, Method, Spec, cause};
use crate::db::DbError;
use crate::id::OrderId;
use crate::idempotency::RequestContext;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::{self, NewOrder, Status};
use crate::outbox;
use crate::problem::Problem;

/// The order to create. It is boxed because it takes a kilobyte, which every future that holds it
/// would copy.
#[derive(Clone, Debug)]
pub struct CreateOrder(Box<Order>);

impl Command for CreateOrder {
    const SPEC: Spec = Spec {
        name: "orders.create",
        method: Method::Post,
        route: "/v1/orders",
        scope: "orders:write",
        body: Order::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreateOrder, Problem> {
        Ok(CreateOrder(Box::new(intent.parse()?)))
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order_id = OrderId::from(new_order_id());
        // Duplicates are rare, so the first attempt just inserts. After a unique violation, the
        // retry looks the existing order up.
        if tx.already_exists {
            reject_duplicate(tx, &self.0)?;
        }
        let has_message = write_order(tx, &order_id, &self.0)?;
        Ok(output(order_id, has_message))
    }
}

fn output(order_id: OrderId, has_message: bool) -> CommandOutput {
    CommandOutput {
        status: 201,
        state: Status::Accepted.as_str(),
        id_field: "orderId",
        path: order::order_path(&order_id),
        order_id: Some(order_id.clone()),
        id: order_id.into(),
        has_message,
    }
}

/// Inserts an order and queues it for the ERP. Returns whether a message was queued: `false` if the
/// tenant has no ERP.
pub(super) fn write_order(
    tx: &mut Tx<'_>,
    order_id: &OrderId,
    order: &Order,
) -> Result<bool, DbError> {
    // A concurrent request may be inserting the same shop order with another key.
    tx.extend_lock_timeout()?;
    order::insert(tx.db, &new_order(tx, order_id, order))?;
    outbox::enqueue_order(tx.db, cause(tx), order_id, order)
}

/// The row of `order` as this request inserts it.
pub(super) fn new_order<'a>(tx: &Tx<'a>, order_id: &'a OrderId, order: &'a Order) -> NewOrder<'a> {
    let RequestContext {
        tenant_id,
        client_id,
        operation_id,
        ..
    } = tx.request;
    NewOrder {
        tenant_id,
        order_id,
        client_id,
        operation_id,
        order,
        now: tx.now,
    }
}

/// Rejects a shop order that already exists, with a link to the existing order.
pub(super) fn reject_duplicate(tx: &mut Tx<'_>, order: &Order) -> Result<(), CommandError> {
    let duplicate = order::duplicate(tx.db, &tx.request.tenant_id, order)?;
    duplicate.map_or(Ok(()), |problem| Err(problem.into()))
}
