//! Orders that the ERP rejected. Such an order stays `rejected` until it is exported again,
//! corrected or not, or closed. Its operation is final, so a new export belongs to the command that
//! caused it.

use model::ledger::{LedgerEvent, StateEvent};
use model::order::Order;

use super::Update;
use crate::connectors::MessageType;
use crate::db::DbError;
use crate::idempotency::tx::Tx;
use crate::idempotency::{RequestContext, operation};
use crate::issues::{self, IssueCode};
use crate::outbox::{self, State, cause, ordering};
use crate::store::connection::Destination;
use crate::store::order::{self, Change, NewOrder, OrderRow};

/// Exports `order` in place of the rejected one, whose row is locked. Returns `false` if the tenant
/// no longer has an ERP. The caller changes the state.
pub fn reexport(tx: &mut Tx<'_>, rejected: &OrderRow, order: &Order) -> Result<bool, DbError> {
    release_held_back(tx, rejected)?;
    let RequestContext {
        tenant_id,
        client_id,
        operation_id,
        ..
    } = tx.request;
    let new = NewOrder {
        tenant_id,
        order_id: &rejected.order_id,
        client_id,
        operation_id,
        order,
        now: tx.now,
    };
    order::replace(tx.db, rejected, &new)?;
    outbox::enqueue_order(
        tx.db,
        cause(tx),
        MessageType::OrderReplaced,
        &rejected.order_id,
        order,
    )
}

/// Exports the order again as it is.
pub fn retry(tx: &mut Tx<'_>, rejected: &OrderRow) -> Result<bool, DbError> {
    let order = order::whole(tx.db, &tx.request.tenant_id, rejected)?;
    change_state(tx, rejected, StateEvent::Resubmitted)?;
    reexport(tx, rejected, &order)
}

fn change_state(tx: &mut Tx<'_>, rejected: &OrderRow, event: StateEvent) -> Result<(), DbError> {
    let update = Update::if_current(
        tx.db,
        &tx.request.tenant_id,
        rejected,
        LedgerEvent::State(event),
    )?;
    update
        .ok_or_else(|| DbError::Bug(format!("order {} is not rejected", rejected.order_id)))?
        .save(tx.db, tx.now)
}

/// Confirms the order, because an operator found it in the ERP after all.
pub fn confirm(
    tx: &mut Tx<'_>,
    rejected: &OrderRow,
    erp_reference: Option<&str>,
) -> Result<(), DbError> {
    release_held_back(tx, rejected)?;
    change_state(tx, rejected, StateEvent::Exported)?;
    let change = Change {
        erp_reference,
        ..Change::default()
    };
    order::change(tx.db, &tx.request.tenant_id, rejected, &change, tx.now)?;
    let wake = |destination| {
        ordering::make_next_due(
            tx.db,
            &tx.request.tenant_id,
            destination,
            &[&rejected.order_id],
            tx.now,
        )
    };
    Destination::Erp.sharing().into_iter().try_for_each(wake)
}

/// Closes the order, which stays `rejected`.
pub fn give_up(tx: &mut Tx<'_>, rejected: &OrderRow) -> Result<(), DbError> {
    outbox::withdraw_refunds(
        tx.db,
        &tx.request.tenant_id,
        &rejected.order_id,
        tx.request.retention,
        tx.now,
    )?;
    change_state(tx, rejected, StateEvent::ExportAbandoned)
}

/// Requeues the messages that were held back by the rejection, and any shop payment that arrived
/// since.
fn release_held_back(tx: &mut Tx<'_>, rejected: &OrderRow) -> Result<(), DbError> {
    let tenant_id = &tx.request.tenant_id;
    issues::recheck_if(tx.db, tenant_id, rejected, IssueCode::PaymentAwaitingOrder)?;
    let released = outbox::move_all(
        tx.db,
        tenant_id,
        &rejected.order_id,
        State::DeadLetter,
        State::Waiting,
    )?;
    operation::update(
        tx.db,
        tenant_id,
        &released,
        operation::Status::Processing,
        None,
        tx.request.retention,
        tx.now,
    )
}
