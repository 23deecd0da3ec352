//! What the table `operations` says about the commands that an imported order has had.

use diesel::prelude::*;
use order_service::connections::shop::OrderKey;
use order_service::connections::shop::events::Event;
use order_service::db::schema::operations;
use order_service::db::{Db, DbError, Timestamp};
use order_service::id::OrderId;
use order_service::on_db;
use order_service::orders::rows::order::OrderRow;

use crate::plan::InboxCommand;

/// When a client other than the shop changed the order, if that is the order's current content.
/// `commands` are the names of the commands that change orders.
pub fn corrected_at(
    db: &mut Db,
    key: &OrderKey,
    order: &OrderRow,
    commands: &[&str],
) -> Result<Option<Timestamp>, DbError> {
    Ok(on_db!(db, |conn| operations::table
        .find((&key.tenant_id, &order.operation_id))
        .filter(operations::client_id.ne(&key.channel))
        .filter(operations::command.eq_any(commands))
        .select(operations::created_at)
        .first(conn)
        .optional())?)
}

/// The commands that have changed the order for this event, whichever process submitted them.
pub fn of_event(
    db: &mut Db,
    event: &Event,
    order_id: &OrderId,
) -> Result<Vec<InboxCommand>, DbError> {
    let keys: Vec<String> = on_db!(db, |conn| operations::table
        .filter(operations::tenant_id.eq(&event.tenant_id))
        .filter(operations::order_id.eq(order_id))
        .filter(operations::trace_id.eq(event.trace_id()))
        .filter(operations::response_status.lt(400))
        .select(operations::idempotency_key)
        .load(conn))?;

    Ok(keys
        .iter()
        .filter_map(|key| InboxCommand::of_key(key))
        .collect())
}

/// Whether a command with this name has changed the order, as far as its key is still retained.
pub fn has_executed(
    db: &mut Db,
    key: &OrderKey,
    order: &OrderRow,
    command: &str,
) -> Result<bool, DbError> {
    let executed = operations::table
        .filter(operations::tenant_id.eq(&key.tenant_id))
        .filter(operations::order_id.eq(&order.order_id))
        .filter(operations::command.eq(command))
        .filter(operations::response_status.lt(400));
    Ok(on_db!(db, |conn| diesel::select(diesel::dsl::exists(
        executed
    ))
    .get_result(conn))?)
}
