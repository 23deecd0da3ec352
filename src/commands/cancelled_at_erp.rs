//! `orders.cancelled`: people at the ERP have cancelled the order there. It is cancelled here and in the shop, and the ERP is not asked.
//!
//! No client can send this: what was found at the ERP becomes this command, by [`Service::submit`](super::Service::submit).

use super::{Command, Method, Spec, cause, lock_order};
use crate::body::{Body, Nothing};
use crate::idempotency::Tx;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::order::Status;
use crate::order::id::ORDER_ID;
use crate::order::rows::{self, Change};
use crate::outbox::{self, Kind};
use crate::problem::{Code, Problem};
use crate::stock::reservation;

/// The order that the ERP has cancelled.
#[derive(Clone, Debug)]
pub struct CancelledAtErp {
    order_id: String,
}

impl Command for CancelledAtErp {
    const SPEC: Spec = Spec {
        name: "orders.cancelled",
        method: Method::Post,
        route: "/v1/orders/{orderId}/cancelled",
        scope: "orders:write",
        body: Nothing::TABLE,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<CancelledAtErp, Problem> {
        let Nothing {} = intent.parse()?;
        Ok(CancelledAtErp { order_id: intent.parameter(ORDER_ID).to_owned() })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;
        if order.status == Status::Cancelled {
            let detail = "The order is cancelled already; another command asked for it.";
            return Err(Problem::about_order(Code::OrderAlreadyCancelled, detail, &order.order_id).into());
        }
        // A cancel that is still on its way to the ERP finds there that all is done.
        let change = Change { status: Some(Status::Cancelled), ..Change::default() };
        rows::change(tx.db, &tx.call.tenant_id, &order, &change, tx.now)?;
        reservation::release_of_order(tx.db, &tx.call.tenant_id, &order.order_id, tx.now)?;
        let content = [("fulfilment", &order.fulfilment.as_str().into())];
        let has_message = outbox::tell_shop(tx.db, cause(tx), Kind::CancelledAtErp, &order, &content)?;
        Ok(CommandOutput {
            status: 200,
            state: Status::Cancelled.as_str(),
            id_member: "orderId",
            path: rows::order_path(&order.order_id),
            order_id: Some(order.order_id.clone()),
            id: order.order_id,
            has_message,
        })
    }
}
