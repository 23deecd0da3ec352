//! What becomes of an order that the ERP refused. It stays `rejected` until somebody decides: it is handed over again, as it stands or
//! corrected, or it is closed. The refused operation is final, so a new hand-over belongs to the operation of the command that decided.

use super::{State, cause, enqueue, ordering};
use crate::connection::Destination;
use crate::db::DbError;
use crate::erp::Notice;
use crate::idempotency::RequestContext;
use crate::idempotency::operation;
use crate::order::rows::{self, Change, NewOrder, OrderRow};
use crate::order::{Order, Status};
use crate::tx::Tx;

/// Hands `order` over in the place of the refused one, whose row is locked. `false` where the tenant has no ERP any more.
pub fn hand_over(tx: &mut Tx<'_>, refused: &OrderRow, order: &Order) -> Result<bool, DbError> {
    release_held_back(tx, refused)?;
    let RequestContext { tenant_id, client_id, operation_id, .. } = tx.call;
    let new = NewOrder { tenant_id, order_id: &refused.order_id, client_id, operation_id, order, now: tx.now };
    rows::replace(tx.db, refused, &new)?;
    enqueue::enqueue_order(tx.db, cause(tx), Notice::OrderReplaced, &refused.order_id, order)
}

/// A person has seen that the ERP has the order all the same, under this name.
pub fn confirm(tx: &mut Tx<'_>, refused: &OrderRow, erp_reference: Option<&str>) -> Result<(), DbError> {
    release_held_back(tx, refused)?;
    let change = Change { status: Some(Status::Confirmed), erp_reference, ..Change::default() };
    rows::change(tx.db, &tx.call.tenant_id, refused, &change, tx.now)?;
    let wake =
        |destination| ordering::make_next_due(tx.db, (&tx.call.tenant_id, destination), &[&refused.order_id], tx.now);
    Destination::Erp.sharing().into_iter().try_for_each(wake)
}

/// A person has decided that the order stays `rejected`.
pub fn give_up(tx: &mut Tx<'_>, refused: &OrderRow) -> Result<(), DbError> {
    enqueue::withdraw_refunds(tx.db, (&tx.call.tenant_id, &refused.order_id), tx.call.retention, tx.now)?;
    let change = Change { given_up_at: Some(Some(tx.now)), ..Change::default() };
    rows::change(tx.db, &tx.call.tenant_id, refused, &change, tx.now)
}

/// Requeues the messages that became dead letters when the ERP refused their order, and a shop's payment that came later.
fn release_held_back(tx: &mut Tx<'_>, refused: &OrderRow) -> Result<(), DbError> {
    let tenant_id = tx.call.tenant_id.as_str();
    crate::shop::delivery::let_payment_follow(tx.db, tenant_id, refused, tx.now)?;
    let released = enqueue::move_all(tx.db, (tenant_id, &refused.order_id), State::DeadLetter, State::Waiting)?;
    operation::update(tx.db, (tenant_id, &released), (operation::Status::Processing, None), tx.call.retention, tx.now)
}
