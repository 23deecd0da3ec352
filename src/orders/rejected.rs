//! What can be done with an order that the ERP has rejected.
//!
//! Such an order stays `rejected` until it is exported again, corrected or not, or until an
//! operator confirms or abandons it. The operation of the first export is final, so a new export
//! belongs to the command that causes it. Every function needs the order's row to be locked.

use connector::erp::MessageType;
use ledger::{Ledger, LedgerEvent, StateEvent};

use super::rows::order::{self, Change, NewOrder, OrderRow};
use super::{Update, legacy, lifecycle, progress, restate, stored_ledger, transition};
use crate::connections::connection::Destination;
use crate::db::DbError;
use crate::idempotency::operation;
use crate::idempotency::tx::Tx;
use crate::outbox::{self, Kind, State, cause, ordering};

/// Stores the order of `ledger` in place of the rejected one, and queues its export. Returns `false`
/// if no export was queued, because the tenant no longer has an ERP. The caller changes the order's
/// state.
pub(crate) fn reexport(
    tx: &mut Tx<'_>,
    rejected: &OrderRow,
    ledger: &Ledger,
) -> Result<bool, DbError> {
    lifecycle::withdraw_notification(tx, rejected, Kind::RejectedByErp)?;
    requeue_held_back_messages(tx, rejected)?;

    let request = tx.request;
    let replacement = NewOrder {
        tenant_id: &request.tenant_id,
        order_id: &rejected.order_id,
        client_id: &request.client_id,
        operation_id: &request.operation_id,
        order: ledger.order(),
        now: tx.now,
    };
    order::replace(tx.db, rejected, &replacement)?;

    outbox::enqueue_order_again(
        tx.db,
        cause(tx),
        MessageType::OrderReplaced,
        rejected,
        ledger,
    )
}

/// Exports the order again without any change. Returns `false` if the tenant no longer has an ERP.
pub(crate) fn retry(tx: &mut Tx<'_>, rejected: &OrderRow) -> Result<bool, DbError> {
    let ledger = stored_ledger::load(tx.db, &tx.request.tenant_id, rejected)?;

    change_state(tx, rejected, StateEvent::Resubmitted)?;
    reexport(tx, rejected, &ledger)
}

/// Confirms the order without a new export, because an operator has found it in the ERP after all.
/// The payments and refunds that waited for the order are then sent.
pub(crate) fn confirm(
    tx: &mut Tx<'_>,
    rejected: &OrderRow,
    erp_reference: Option<&str>,
) -> Result<(), DbError> {
    let tenant_id = &tx.request.tenant_id;

    lifecycle::withdraw_notification(tx, rejected, Kind::RejectedByErp)?;
    requeue_held_back_messages(tx, rejected)?;
    change_state(tx, rejected, StateEvent::Exported)?;

    let change = Change {
        erp_reference,
        ..Change::default()
    };
    order::change(tx.db, tenant_id, rejected, &change, tx.now)?;

    // No message was queued for a hold that began or ended while the order was rejected.
    restate::after_missed_message(tx.db, tenant_id, &rejected.order_id, &tx.request.trace_id)?;

    // Normally the delivery of the export makes the next message due, but there is no export here.
    for destination in Destination::Erp.sharing() {
        ordering::make_next_due(tx.db, tenant_id, destination, &[&rejected.order_id], tx.now)?;
    }
    Ok(())
}

/// Abandons the order for good and withdraws the messages that waited for it. The API goes on showing
/// the order as `rejected`.
pub(crate) fn give_up(tx: &mut Tx<'_>, rejected: &OrderRow) -> Result<(), DbError> {
    transition::withdraw_of_abandoned(
        tx.db,
        &tx.request.tenant_id,
        &rejected.order_id,
        tx.request.retention,
        tx.now,
    )?;

    change_state(tx, rejected, StateEvent::ExportAbandoned)
}

/// Applies an event that every rejected order accepts, and saves the order.
fn change_state(tx: &mut Tx<'_>, rejected: &OrderRow, event: StateEvent) -> Result<(), DbError> {
    let update = Update::if_current(
        tx.db,
        &tx.request.tenant_id,
        rejected,
        LedgerEvent::State(event),
    )?;
    let Some(update) = update else {
        let bug = format!("order {} is not rejected", rejected.order_id);
        return Err(DbError::Bug(bug));
    };

    update.apply_without_notice(tx.db, tx.now)
}

/// Lets everything continue that has waited because the ERP did not have the order.
fn requeue_held_back_messages(tx: &mut Tx<'_>, rejected: &OrderRow) -> Result<(), DbError> {
    let tenant_id = &tx.request.tenant_id;

    legacy::recheck_waiting_payment(tx.db, tenant_id, rejected)?;

    // The messages that were queued behind the rejected export have become dead letters.
    let operation_ids = outbox::move_all(
        tx.db,
        tenant_id,
        &rejected.order_id,
        State::DeadLetter,
        State::Waiting,
    )?;
    progress::update(
        tx.db,
        tenant_id,
        &operation_ids,
        operation::Status::Processing,
        None,
        tx.request.retention,
        tx.now,
    )
}
