//! `orders.create`: stores an order, its lines and its outbox message for the ERP, in the
//! transaction that claimed the idempotency key.

use model::body::Body;
use model::order::Order;
use model::order::id::new_order_id;

use super::from_shop::Reportable;
use super::{Command, Method, Spec, cause, contradictions};
use crate::access::api_key::Scope;
use crate::connections::connection;
use crate::db::DbError;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::{self, NewOrder, Status};
use crate::outbox;
use crate::problem::Problem;

/// The order to create. It's boxed because it's about a kilobyte, which would otherwise be copied
/// into every future that holds it.
#[derive(Clone, Debug)]
pub struct CreateOrder(Box<Order>);

impl Command for CreateOrder {
    const SPEC: Spec = Spec {
        name: "orders.create",
        method: Method::Post,
        route: "/v1/orders",
        scope: Scope::OrdersWrite,
        body: Order::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreateOrder, Problem> {
        Ok(CreateOrder(Box::new(intent.parse()?)))
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        reject_contradictions(tx, &self.0)?;
        self.record(tx)
    }
}

impl Reportable for CreateOrder {
    fn record(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let CreateOrder(order) = self;

        // A shop may resend an order with a different key. That's rare, so the first attempt just
        // inserts, and we look for an existing order only after a unique violation.
        if tx.already_exists {
            reject_duplicate(tx, &order)?;
        }

        let order_id = OrderId::from(new_order_id());
        let has_message = write_order(tx, &order_id, &order)?;

        Ok(CommandOutput {
            status: 201,
            state: Status::Accepted.as_str(),
            id_field: "orderId",
            path: order::order_path(&order_id),
            order_id: Some(order_id.clone()),
            id: order_id.into(),
            has_message,
        })
    }
}

/// Inserts an order and queues it for the ERP. Returns whether a message was queued, which is
/// `false` only if the tenant has opted out of an ERP (the kind `none`). If the ERP just hasn't
/// been set up yet, the message waits in the outbox.
pub(super) fn write_order(
    tx: &mut Tx<'_>,
    order_id: &OrderId,
    order: &Order,
) -> Result<bool, DbError> {
    // The insert has to wait if a concurrent request is inserting the same shop order.
    tx.extend_lock_timeout()?;

    connection::note_regions(tx.db, &tx.request.tenant_id, order)?;

    // The order and its message commit together, so a crash cannot leave one without the other.
    order::insert(tx.db, &new_order(tx, order_id, order))?;
    outbox::enqueue_order(tx.db, cause(tx), order_id, order)
}

/// The row to insert for `order`.
pub(super) fn new_order<'a>(tx: &Tx<'a>, order_id: &'a OrderId, order: &'a Order) -> NewOrder<'a> {
    let request = tx.request;

    NewOrder {
        tenant_id: &request.tenant_id,
        order_id,
        client_id: &request.client_id,
        operation_id: &request.operation_id,
        order,
        now: tx.now,
    }
}

/// Rejects a new order that contradicts itself.
pub(super) fn reject_contradictions(tx: &mut Tx<'_>, order: &Order) -> Result<(), CommandError> {
    let Err(contradiction) = contradictions::check_order(order, None, tx.now) else {
        return Ok(());
    };

    // The shop of an order that's already stored needs to learn that, and has nothing to correct.
    reject_duplicate(tx, order)?;
    Err(contradiction.into())
}

/// Rejects a shop order that already exists, with a link to the existing order.
pub(super) fn reject_duplicate(tx: &mut Tx<'_>, order: &Order) -> Result<(), CommandError> {
    match order::duplicate(tx.db, &tx.request.tenant_id, order)? {
        Some(problem) => Err(problem.into()),
        None => Ok(()),
    }
}
