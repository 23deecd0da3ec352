//! Takes messages out of their queue before they are sent, and deletes those of expired operations.
//! Everything here runs in the caller's transaction.

use diesel::prelude::*;

use super::message::{Kind, State};
use crate::connections::connection::Destination;
use crate::db::schema::outbox;
use crate::db::{Db, DbError};
use crate::id::{OperationId, OrderId, TenantId};
use crate::on_db;

/// The states in which a message is open, but not in flight.
const WITHDRAWABLE: [State; 2] = [State::Waiting, State::DeadLetter];

/// Withdraws the export of an order that the ERP certainly does not have, and returns its operation
/// id. Returns `None` if there is no open export, or the ERP may have it. The order's row must be
/// locked.
pub(crate) fn withdraw_export(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<OperationId>, DbError> {
    let unsent_export = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.eq_any(WITHDRAWABLE))
        .filter(outbox::kind.eq_any(Kind::exports()))
        .filter(outbox::unknown_since.is_null());

    // A relay may be leasing this row at the same moment. Whichever updates it first wins.
    let update = diesel::update(unsent_export)
        .set(outbox::state.eq(State::Withdrawn))
        .returning(outbox::operation_id);
    let operation_ids: Vec<OperationId> = on_db!(db, |conn| update.get_results(conn))?;

    Ok(operation_ids.into_iter().next())
}

/// Withdraws the remaining ERP messages of an order that the ERP will never get. Returns the
/// operation id and the kind of each. The order's row must be locked.
pub(crate) fn withdraw_rest(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<(OperationId, String)>, DbError> {
    let rest = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.eq_any(WITHDRAWABLE))
        .filter(outbox::destination.eq_any(Destination::Erp.sharing()));
    let update = diesel::update(rest)
        .set(outbox::state.eq(State::Withdrawn))
        .returning((outbox::operation_id, outbox::kind));

    Ok(on_db!(db, |conn| update.get_results(conn))?)
}

/// Withdraws an order's dead letters of one kind, and returns their operation ids. The order's row
/// must be locked.
pub fn withdraw_dead_letters(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    kind: Kind,
) -> Result<Vec<OperationId>, DbError> {
    let dead_letters = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::kind.eq(kind))
        .filter(outbox::state.eq(State::DeadLetter));
    let update = diesel::update(dead_letters)
        .set(outbox::state.eq(State::Withdrawn))
        .returning(outbox::operation_id);

    Ok(on_db!(db, |conn| update.get_results(conn))?)
}

/// Moves an order's ERP messages from one state to another, and returns their operation ids. They
/// are held back when the ERP rejects the order, and released by its next export. The order's row
/// must be locked.
pub(crate) fn move_all(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    from: State,
    to: State,
) -> Result<Vec<OperationId>, DbError> {
    let messages = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.eq(from))
        .filter(outbox::destination.eq(Destination::Erp));
    let update = diesel::update(messages)
        .set(outbox::state.eq(to))
        .returning(outbox::operation_id);

    Ok(on_db!(db, |conn| update.get_results(conn))?)
}

/// Deletes the messages of expired operations, because a reused key gets the same operation id.
pub(crate) fn delete_expired(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[OperationId],
) -> Result<(), DbError> {
    // A message that is still open must not be lost, so it is detached from its operation first.
    let open = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(outbox::state.eq_any(State::open()));
    let detach = diesel::update(open).set(outbox::operation_id.eq(outbox::message_id));
    on_db!(&mut *db, |conn| detach.execute(conn))?;

    let rest = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids));
    on_db!(db, |conn| diesel::delete(rest).execute(conn))?;

    Ok(())
}
