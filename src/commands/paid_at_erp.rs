//! `orders.paid`: records that the ERP has exactly the money that an order waits for.
//!
//! This command has no route. The check of an order submits it.

use ledger::LedgerEvent;
use model::body::{Body, Instant, PositiveDecimal};
use model::order::id::ORDER_ID;

use super::{Command, Method, Spec, author, cause, lock_order, order_output};
use crate::access::api_key::Scope;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::{Update, paid_in_erp};
use crate::problem::{Code, Problem};

/// The order, and the money that the ERP has for it.
#[derive(Clone, Debug)]
pub struct PaidAtErp {
    order_id: OrderId,
    payment: BookedPayment,
}

model::body! {
    /// The body of the command.
    pub struct BookedPayment {
        /// The amount, in the order's currency.
        amount: PositiveDecimal<15, 6>,
        /// The start of the day on which it's booked.
        paid_at: Instant,
    }
}

impl Command for PaidAtErp {
    const SPEC: Spec = Spec {
        name: "orders.paid",
        method: Method::Post,
        route: "/v1/orders/{orderId}/paid",
        // The checks' API key has this scope already.
        scope: Scope::OrdersWrite,
        body: BookedPayment::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<PaidAtErp, Problem> {
        Ok(PaidAtErp {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            payment: intent.parse()?,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let BookedPayment { amount, paid_at } = self.payment;
        let order = lock_order(tx, &self.order_id)?;

        let event = LedgerEvent::PaidInErp(amount, paid_at);
        let update = Update::new(tx.db, &tx.request.tenant_id, &order, event)?;
        if update.before().awaited_in_erp() != Some(amount) {
            let detail = "The amount due has changed since the ERP was read.";
            return Err(Problem::new(Code::PreconditionFailed, detail).into());
        }

        paid_in_erp::store(tx.db, author(tx), &order, update.event())?;
        let has_message = update.apply(tx.db, cause(tx))?;
        Ok(order_output(self.order_id, update.status(), has_message))
    }
}
