//! `orders.hold`: stops the goods of a paid order that the shop has put on hold, or releases them.
//!
//! This command has no route. The inbox submits it.

use model::ledger::LedgerEvent;
use model::order::id::ORDER_ID;

use super::{Command, Method, Spec, cause, check_message_limit, lock_order, order_output};
use crate::body::Body;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::order::Update;
use crate::problem::Problem;

/// The order, and whether it is on hold from now on.
#[derive(Clone, Debug)]
pub struct HoldOrder {
    order_id: OrderId,
    on_hold: bool,
}

crate::body! {
    /// The body of the command.
    struct Hold {
        /// `false` ends the hold.
        on_hold: bool,
    }
}

impl Command for HoldOrder {
    const SPEC: Spec = Spec {
        name: "orders.hold",
        method: Method::Post,
        route: "/v1/orders/{orderId}/hold",
        scope: "orders:write",
        body: Hold::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<HoldOrder, Problem> {
        let Hold { on_hold } = intent.parse()?;
        Ok(HoldOrder {
            order_id: intent.parameter(ORDER_ID).into(),
            on_hold,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;
        let update = Update::new(
            tx.db,
            &tx.request.tenant_id,
            &order,
            LedgerEvent::Held(self.on_hold),
        )?;
        check_message_limit(tx, &order)?;
        update.save(tx.db, tx.now)?;
        let has_message = update.notify_erp(tx.db, cause(tx))?;
        Ok(order_output(self.order_id, update.status(), has_message))
    }
}
