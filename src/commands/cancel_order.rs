//! `orders.cancel`: the shop does not want the order any more. While the ERP was not asked, the hand-over is withdrawn in
//! the same transaction; later the ERP has to be asked, and may say that it is too late.

use super::{Command, Method, Spec, cause, lock_order};
use crate::body::{Body, Text};
use crate::connection;
use crate::db::DbError;
use crate::erp::Notice;
use crate::idempotency::Tx;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::operation;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::json::Json;
use crate::order::Status;
use crate::order::id::ORDER_ID;
use crate::order::rows::{self, Change, OrderRow};
use crate::outbox;
use crate::problem::{Code, Problem};
use crate::stock::reservation;

/// Each cancel that the ERP refuses leaves a message. Other commands end at half of this number, so that a cancel has room after them.
const MAX_MESSAGES: i64 = 2_000;

/// The order that is to be cancelled, and why.
#[derive(Clone, Debug)]
pub struct CancelOrder {
    order_id: String,
    reason: Option<String>,
}

crate::body! {
    /// The body of the command.
    struct Cancellation {
        /// Why, for the people at the ERP.
        reason: Option<Text<1, 500>>,
    }
}

impl Command for CancelOrder {
    const SPEC: Spec = Spec {
        name: "orders.cancel",
        method: Method::Post,
        route: "/v1/orders/{orderId}/cancel",
        scope: "orders:write",
        body: Cancellation::TABLE,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<CancelOrder, Problem> {
        let Cancellation { reason } = intent.parse()?;
        Ok(CancelOrder { order_id: intent.parameter(ORDER_ID).to_owned(), reason })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;
        match order.status {
            Status::Confirmed
                if outbox::count_of_order(tx.db, &tx.call.tenant_id, &order.order_id)? >= MAX_MESSAGES =>
            {
                let detail =
                    format!("The order has caused {MAX_MESSAGES} messages, and the ERP keeps it. Cancel it there.");
                return Err(Problem::about_order(Code::OrderNotCancellable, detail, &order.order_id).into());
            }
            Status::Accepted | Status::Confirmed => {}
            // Nobody has decided about it yet, and this does.
            Status::Rejected if order.is_refused() => {}
            Status::Cancelled | Status::Cancelling => {
                let detail = format!("The order is {} already; another command asked for it.", order.status);
                return Err(Problem::about_order(Code::OrderAlreadyCancelled, detail, &order.order_id).into());
            }
            Status::Rejected => {
                let detail = "A person has given the order up already; the ERP does not have it.";
                return Err(Problem::about_order(Code::OrderNotCancellable, detail, &order.order_id).into());
            }
        }
        let reason = self.reason.map(Json::Text);
        let content = reason.as_ref().map(|reason| ("reason", reason));
        let is_asked = !withdraw(tx, &order)?
            && outbox::enqueue_notice(tx.db, cause(tx), Notice::OrderCancelled, &order, content.as_slice())?;
        if is_asked && order.paid_amount != "0" {
            // A payment before the cancel may be in a long pause.
            outbox::make_next_due(
                tx.db,
                (&tx.call.tenant_id, connection::Destination::Erp),
                &[&order.order_id],
                tx.now,
            )?;
        }
        let state = if is_asked { Status::Cancelling } else { Status::Cancelled };
        let change = Change { status: Some(state), ..Change::default() };
        rows::change(tx.db, &tx.call.tenant_id, &order, &change, tx.now)?;
        reservation::release_of_order(tx.db, &tx.call.tenant_id, &order.order_id, tx.now)?;
        Ok(CommandOutput {
            status: 200,
            state: state.as_str(),
            id_member: "orderId",
            path: rows::order_path(&order.order_id),
            order_id: Some(order.order_id.clone()),
            id: order.order_id,
            has_message: state == Status::Cancelling,
        })
    }
}

/// Takes back all that the ERP was to be told of the order, provided that it surely does not have it.
fn withdraw(tx: &mut Tx<'_>, order: &OrderRow) -> Result<bool, DbError> {
    let (tenant_id, retention) = (tx.call.tenant_id.as_str(), tx.call.retention);
    // After a restore the ERP may have the order from before, under the shop's name of it.
    let may_be_known = order.external_order_id.is_some() && order.status != Status::Rejected;
    if may_be_known && connection::restored_within(tx.db, tenant_id, retention.replay_window)?.is_some() {
        return Ok(false);
    }
    let hand_over = outbox::withdraw_hand_over(tx.db, tenant_id, &order.order_id)?;
    if hand_over.is_none() && order.status != Status::Rejected {
        return Ok(false);
    }
    let rest = outbox::withdraw_rest(tx.db, tenant_id, &order.order_id)?;
    let mut operation_ids: Vec<String> = rest.into_iter().map(|(operation_id, _)| operation_id).collect();
    operation_ids.extend(hand_over);
    operation::update(
        tx.db,
        (tenant_id, &operation_ids),
        (operation::Status::Failed, Some(Code::OrderWithdrawn)),
        retention,
        tx.now,
    )?;
    Ok(true)
}
