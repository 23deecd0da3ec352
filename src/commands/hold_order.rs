//! `orders.hold` and `orders.release`: stop the goods of an order for now, and let them ship again.

use ledger::LedgerEvent;
use model::body::{Body, Empty};
use model::order::id::ORDER_ID;

use super::from_shop::Reportable;
use super::{
    Command, Method, Spec, cause, check_message_limit, lock_order, order_output,
    reject_if_owned_by_shop,
};
use crate::access::api_key::Scope;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::of_erp;
use crate::orders::{Update, decision, lifecycle};
use crate::outbox::Kind;
use crate::problem::{Code, Problem};

const NO_HOLDS: &str = "The ERP connection doesn't support holds.";

/// The order, and whether it is on hold from now on.
#[derive(Clone, Debug)]
pub struct HoldOrder {
    order_id: OrderId,
    on_hold: bool,
}

// The inbox begins and ends a hold with this one command, and the bodies of its commands are frozen.
model::body! {
    /// The body of the command.
    struct Hold {
        /// Whether the order should be on hold. Omit this field to put the order on hold. Sending
        /// `false` lifts the hold, which is the same as calling
        /// `POST /v1/orders/{orderId}/release`.
        on_hold: Option<bool>,
    }
}

impl Command for HoldOrder {
    const SPEC: Spec = Spec {
        name: "orders.hold",
        method: Method::Post,
        route: "/v1/orders/{orderId}/hold",
        scope: Scope::OrdersWrite,
        body: Hold::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<HoldOrder, Problem> {
        let Hold { on_hold } = intent.parse()?;
        Ok(HoldOrder {
            order_id: intent.parameter(ORDER_ID).into(),
            on_hold: on_hold.unwrap_or(true),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        set_hold(tx, self.order_id, self.on_hold)
    }
}

impl Reportable for HoldOrder {
    /// The hold is recorded even if the ERP accepts none. Its issue then asks staff to stop the goods.
    fn record(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;
        let event = LedgerEvent::Held(self.on_hold);
        let update = Update::new(tx.db, &tx.request.tenant_id, &order, event)?;
        check_message_limit(tx, &order)?;

        // The shop knows of the payment, and a dead letter would hold up its later messages.
        if update.before().awaits_shop() {
            lifecycle::withdraw_notification(tx, &order, Kind::PaidAtErp)?;
        }

        let has_message = update.apply(tx.db, cause(tx))?;
        Ok(order_output(self.order_id, update.status(), has_message))
    }
}

/// The order whose hold ends.
#[derive(Clone, Debug)]
pub(crate) struct ReleaseOrder {
    order_id: OrderId,
}

impl Command for ReleaseOrder {
    const SPEC: Spec = Spec {
        name: "orders.release",
        method: Method::Post,
        route: "/v1/orders/{orderId}/release",
        scope: Scope::OrdersWrite,
        body: Empty::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<ReleaseOrder, Problem> {
        let Empty {} = intent.parse()?;
        Ok(ReleaseOrder {
            order_id: intent.parameter(ORDER_ID).into(),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        set_hold(tx, self.order_id, false)
    }
}

/// Begins or ends the hold of an order, and tells the ERP if that changes whether it may ship.
fn set_hold(
    tx: &mut Tx<'_>,
    order_id: OrderId,
    on_hold: bool,
) -> Result<CommandOutput, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    let order = lock_order(tx, &order_id)?;
    if !on_hold {
        reject_if_owned_by_shop(tx, &order)?;
    }

    let update = Update::new(tx.db, tenant_id, &order, LedgerEvent::Held(on_hold))?;
    check_message_limit(tx, &order)?;

    // A client would take a 200 to mean that the goods wait.
    let would_be_silent = tx.has_erp && !update.erp.can_stop_goods();
    if would_be_silent && on_hold {
        return Err(Problem::about_order(Code::NotSupportedByErp, NO_HOLDS, &order_id).into());
    }

    let has_message = update.apply(tx.db, cause(tx))?;

    // The hold began under another connection. It must be able to end, so staff release the goods.
    if would_be_silent && order.on_hold {
        let issue = decision::hold_not_applied(NO_HOLDS).subject(&order.version.to_string());
        of_erp::update(tx.db, tenant_id, &order, |issues| issues.raise(issue))?;
    }

    Ok(order_output(order_id, update.status(), has_message))
}
