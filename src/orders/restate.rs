//! Tells the ERP how an order stands, in a message that announces no event.
//!
//! A payment releases an order, and its message becomes a dead letter. Staff enter the payment in
//! the ERP by hand, and an operator marks the message as delivered. The ERP has then never read the
//! desired state in that message, and would hold the goods for ever. So the state is sent again.

use connector::erp::{Capabilities, MessageType, Notice};
use ledger::{CancelledBy, Ledger, OrderState};

use super::lifecycle::{self, Sender};
use super::rows::order::{self, OrderRow};
use super::{decision, stored_ledger};
use crate::connections::connectors;
use crate::db::{Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::outbox::Cause;

/// Queues the current desired state of a locked order, because the ERP may have missed the latest
/// one. Does nothing for an ERP that does not follow the desired state.
pub(super) fn after_missed_message(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    trace_id: &str,
) -> Result<(), DbError> {
    let erp = connectors::capabilities(db, tenant_id)?;
    if !erp.follows_desired_state {
        return Ok(());
    }

    // The caller's transaction has changed the order since it read the row.
    let Some(row) = order::find(db, tenant_id, order_id)? else {
        return Err(DbError::Bug(format!("order {order_id} has vanished")));
    };
    let ledger = stored_ledger::load(db, tenant_id, &row)?;

    // An order counts as cancelled by the ERP again once its reopening is abandoned. The messages
    // that were queued behind that reopening still say that the order is active.
    let notice = if ledger.state() == OrderState::Cancelled(CancelledBy::Erp) {
        Some(Notice::OrderCancelled { reason: None })
    } else {
        notice_of_state(&ledger, erp)
    };

    if let Some(notice) = notice {
        sender(tenant_id, &row, trace_id).enqueue(db, &row, notice, &ledger)?;
    }
    Ok(())
}

/// Queues the state of `ledger` behind the message of `cause`, under an operation of its own.
pub(super) fn send(
    db: &mut Db,
    cause: Cause<'_>,
    row: &OrderRow,
    ledger: &Ledger,
    erp: Capabilities,
) -> Result<(), DbError> {
    if let Some(notice) = notice_of_state(ledger, erp) {
        sender(cause.tenant_id, row, cause.trace_id).enqueue(db, row, notice, ledger)?;
    }
    Ok(())
}

/// The content of [`decision::message_of_state`].
fn notice_of_state(ledger: &Ledger, erp: Capabilities) -> Option<Notice<'_>> {
    let order = ledger.order();

    let notice = match decision::message_of_state(ledger, erp)? {
        MessageType::OrderHeld => Notice::OrderHeld { order },
        MessageType::OrderReleased => Notice::OrderReleased { order },
        _ => Notice::OrderAmended {
            order,
            previous: order,
            releases_hold: false,
        },
    };
    Some(notice)
}

fn sender<'a>(tenant_id: &'a TenantId, row: &'a OrderRow, trace_id: &'a str) -> Sender<'a> {
    Sender {
        tenant_id,
        client_id: &row.client_id,
        command: lifecycle::REPEAT,
        trace_id,
    }
}
