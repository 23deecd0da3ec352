//! `orders.cancel`: cancels an order. If it has not been sent to the ERP, its outbox messages are
//! withdrawn in the same transaction. Otherwise a cancellation is queued, which the ERP may
//! decline.

use connector::erp::Notice;
use ledger::{Ledger, LedgerEvent, StateEvent};
use model::body::{Body, Text};
use model::order::id::ORDER_ID;

use super::{Command, Method, Spec, audit_order, cause, lock_order, order_output};
use crate::access::api_key::Scope;
use crate::connections::connection;
use crate::db::DbError;
use crate::id::{OperationId, OrderId};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::operation;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::{CancelledBy, OrderRow, Status};
use crate::orders::{Update, erase, lifecycle, progress, stored_ledger};
use crate::outbox::{self, Cause};
use crate::problem::{Code, Problem};
use crate::stock::reservation;

/// Every declined cancellation leaves an outbox message. Other commands stop at half this limit, so
/// that an order can still be cancelled after them.
const MAX_MESSAGES: i64 = 2_000;

/// The order to cancel, and the reason.
#[derive(Clone, Debug)]
pub struct CancelOrder {
    order_id: OrderId,
    reason: Option<String>,
}

model::body! {
    /// The body of the command.
    struct Cancellation {
        /// The reason, which staff can see in the ERP.
        reason: Option<Text<1, 500>>,
    }
}

impl Command for CancelOrder {
    const SPEC: Spec = Spec {
        name: "orders.cancel",
        method: Method::Post,
        route: "/v1/orders/{orderId}/cancel",
        scope: Scope::OrdersWrite,
        body: Cancellation::SCHEMA,
        body_may_be_empty: true,
    };

    fn parse(intent: &Intent) -> Result<CancelOrder, Problem> {
        let Cancellation { reason } = intent.parse()?;
        Ok(CancelOrder {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            reason,
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let order = lock_order(tx, &self.order_id)?;
        let tenant_id = &tx.request.tenant_id;
        let ledger = stored_ledger::load(tx.db, tenant_id, &order)?;

        // A shop that refunds an order and then cancels it cannot know that its refund has done so.
        let is_cancelled = matches!(order.status, Status::Cancelling | Status::Cancelled);
        if is_cancelled && ledger.balance().is_fully_refunded() {
            return Ok(order_output(self.order_id, order.status, false));
        }

        if order.state().is_in_erp()
            && outbox::count_of_order(tx.db, tenant_id, &order.order_id)? >= MAX_MESSAGES
        {
            let detail = format!(
                "The order has reached {MAX_MESSAGES} outbox messages. Cancel it in the ERP."
            );
            return Err(
                Problem::about_order(Code::OrderNotCancellable, detail, &order.order_id).into(),
            );
        }

        let cause = cause(tx);
        cancel(tx, cause, &order, ledger, self.reason.as_deref())
    }
}

/// Cancels a locked order that this command is about to refund in full.
///
/// The cancellation gets an operation of its own, because the ERP can decline it and still book the
/// refund.
pub(super) fn cancel_as_refunded(
    tx: &mut Tx<'_>,
    order: &OrderRow,
    ledger: Ledger,
) -> Result<(), CommandError> {
    let request = tx.request;
    let operation_id = lifecycle::new_operation_id();
    let cause = Cause {
        operation_id: &operation_id,
        ..cause(tx)
    };

    let command = CancelOrder::SPEC.name;
    lifecycle::begin_command(tx.db, cause, command, &order.order_id, &request.client_id)?;
    let output = cancel(tx, cause, order, ledger, Some("It was fully refunded."))?;

    if !output.has_message {
        progress::update(
            tx.db,
            &request.tenant_id,
            &[operation_id],
            operation::Status::Succeeded,
            None,
            request.retention,
            tx.now,
        )?;
    }
    Ok(())
}

/// Cancels a locked order, and queues what the ERP or the shop has to learn under `cause`.
fn cancel(
    tx: &mut Tx<'_>,
    cause: Cause<'_>,
    order: &OrderRow,
    ledger: Ledger,
    reason: Option<&str>,
) -> Result<CommandOutput, CommandError> {
    let tenant_id = &tx.request.tenant_id;
    let caller = &tx.request.client_id;
    let is_shop = *caller == order.client_id || caller.as_str() == order.channel;
    let by = if is_shop {
        CancelledBy::Shop
    } else {
        CancelledBy::Operator
    };

    let event = LedgerEvent::State(StateEvent::Withdrawn(by));
    let mut update = Update::of_ledger(tx.db, tenant_id, order, ledger, event)?;

    let mut is_queued = false;
    if !withdraw(tx, order)? {
        let event = LedgerEvent::State(StateEvent::CancelRequested(by));
        let requested = Update::of_ledger(tx.db, tenant_id, order, update.before().clone(), event)?;

        let reason = erase::admitted(order, reason);
        let notice = Notice::OrderCancelled { reason };
        is_queued = outbox::enqueue_notice(tx.db, cause, order, notice, requested.after())?;
        if is_queued {
            update = requested;
        }
    }

    // A payment queued ahead of the cancellation may be in a long backoff.
    if is_queued && order.paid_amount != "0" {
        let erp = connection::Destination::Erp;
        outbox::make_next_due(tx.db, tenant_id, erp, &[&order.order_id], tx.now)?;
    }

    update.apply_without_notice(tx.db, tx.now)?;
    reservation::release_of_order(tx.db, tenant_id, &order.order_id, tx.now)?;

    let has_message =
        is_queued || (!is_shop && lifecycle::announce_cancellation(tx.db, cause, order)?);
    if !is_shop {
        audit_order(tx, "cancel", order, None, reason)?;
    }

    let order_id = order.order_id.clone();
    Ok(order_output(order_id, update.status(), has_message))
}

/// Withdraws the order's queued messages if the ERP certainly does not have the order. Returns
/// whether it did.
fn withdraw(tx: &mut Tx<'_>, order: &OrderRow) -> Result<bool, DbError> {
    let tenant_id = &tx.request.tenant_id;
    let retention = tx.request.retention;
    // After a restore the ERP may already have the order, under the shop's id.
    let erp_may_have_it = order.external_order_id.is_some() && order.status != Status::Rejected;
    if erp_may_have_it
        && connection::restored_within(tx.db, tenant_id, retention.response_ttl)?.is_some()
    {
        return Ok(false);
    }
    let export = outbox::withdraw_export(tx.db, tenant_id, &order.order_id)?;
    if export.is_none() && order.status != Status::Rejected {
        return Ok(false);
    }
    let rest = outbox::withdraw_rest(tx.db, tenant_id, &order.order_id)?;
    let mut operation_ids: Vec<OperationId> = rest
        .into_iter()
        .map(|(operation_id, _)| operation_id)
        .collect();
    operation_ids.extend(export);
    progress::update(
        tx.db,
        tenant_id,
        &operation_ids,
        operation::Status::Failed,
        Some(Code::OrderWithdrawn),
        retention,
        tx.now,
    )?;
    Ok(true)
}
