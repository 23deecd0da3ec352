//! The progress of a command after its commit. [`update`] changes an operation's status, and tells
//! a shop that has asked for that. [`stored`] reads an operation with the delivery of its message.

use diesel::dsl::{exists, not};
use diesel::prelude::*;
use webhook::ShopWebhook;

use super::lifecycle;
use super::rows::order;
use crate::access::api_key::Scope;
use crate::connections::connection::{self, Destination};
use crate::db::schema::{connections, operations};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{OperationId, TenantId};
use crate::idempotency::Retention;
use crate::idempotency::operation::Status;
use crate::idempotency::response::CommandOutput;
use crate::idempotency::tx::Tx;
use crate::on_db;
use crate::outbox::{Cause, enqueue_result};
use crate::problem::Code;

pub(crate) mod delivery;
pub mod stored;
pub(crate) mod view;

use stored::StoredOperation;

/// The command name of the operation that delivers an `operation.updated`. Its own changes aren't
/// announced, or one result would cause another for ever.
pub const ANNOUNCE_RESULT: &str = "operations.announce";

/// Sets the status and error code of those `operation_ids` that are not yet final. A final status
/// starts the response TTL and the key retention.
///
/// Call it with the operations' orders locked, and after everything else that an operation shows
/// has been written, because a shop may be sent that.
pub fn update(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[OperationId],
    status: Status,
    error: Option<Code>,
    retention: Retention,
    now: Timestamp,
) -> Result<(), DbError> {
    if operation_ids.is_empty() {
        return Ok(());
    }

    let open = operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::operation_id.eq_any(operation_ids))
        .filter(operations::completed_at.is_null());
    let until = |period| status.is_final().then(|| now + period);
    let change = (
        operations::status.eq(status),
        operations::error.eq(error.map(|code| code.entry().name)),
        operations::updated_at.eq(now),
        operations::completed_at.eq(status.is_final().then_some(now)),
        operations::replay_until.eq(until(retention.response_ttl)),
        operations::retain_until.eq(until(retention.key_retention)),
    );

    // The question whether any shop listens is part of the update, so that it costs no statement.
    let unannounced = open.clone().filter(not(has_listener(tenant_id)));
    let updated = on_db!(&mut *db, |conn| diesel::update(unannounced)
        .set(change)
        .execute(conn))?;
    if updated == operation_ids.len() {
        return Ok(());
    }

    let changing = open
        .clone()
        .filter(operations::status.ne(status))
        .filter(operations::command.ne(ANNOUNCE_RESULT))
        .order(operations::created_at)
        .select(operations::operation_id);
    let changing: Vec<OperationId> = on_db!(&mut *db, |conn| changing.load(conn))?;
    on_db!(&mut *db, |conn| diesel::update(open)
        .set(change)
        .execute(conn))?;

    for operation_id in &changing {
        if let Some(operation) = stored::find(db, tenant_id, operation_id)? {
            announce(db, tenant_id, operation, now)?;
        }
    }
    Ok(())
}

/// Announces the success of a command that has nothing to send, such as the cancellation of an order
/// that the ERP never got. Its response doesn't say so, and the shop would wait for ever.
pub(crate) fn announce_if_complete(
    tx: &mut Tx<'_>,
    scope: Scope,
    output: &CommandOutput,
) -> Result<(), DbError> {
    // No shop waits for another kind of command. Without an ERP, every one is complete immediately.
    let is_of_shop = matches!(scope, Scope::OrdersWrite | Scope::PaymentsWrite);
    if output.has_message || !is_of_shop || !tx.has_erp {
        return Ok(());
    }

    let (request, now) = (tx.request, tx.now);
    let listens = diesel::select(has_listener(&request.tenant_id));
    if !on_db!(&mut *tx.db, |conn| listens.get_result::<bool>(conn))? {
        return Ok(());
    }

    // The operation is stored after the command, together with its response.
    let row = stored::Row {
        operation_id: request.operation_id.clone(),
        client_id: request.client_id.clone(),
        command: request.command.to_owned(),
        idempotency_key: request.key.as_str().to_owned(),
        trace_id: request.trace_id.clone(),
        status: Status::Succeeded,
        error: None,
        order_id: output.order_id.clone(),
        resource: Some(output.path.clone()),
        created_at: now,
        updated_at: now,
        completed_at: Some(now),
        replay_until: Some(now + request.retention.response_ttl),
    };
    let operation = StoredOperation {
        row,
        delivery: None,
    };
    announce(tx.db, &request.tenant_id, operation, now)
}

/// The SQL condition that one of the tenant's shops has asked for results.
#[diesel::dsl::auto_type(no_type_alias)]
fn has_listener<'a>(tenant_id: &'a TenantId) -> _ {
    let wants_results: &'static str = ShopWebhook::WITH_RESULTS;

    exists(
        connections::table
            .filter(connections::tenant_id.eq(tenant_id))
            .filter(connections::options.like(wants_results)),
    )
}

/// Queues an operation's current state for the shop of its order, if that shop has asked for it.
fn announce(
    db: &mut Db,
    tenant_id: &TenantId,
    mut operation: StoredOperation,
    now: Timestamp,
) -> Result<(), DbError> {
    let Some(order_id) = operation.row.order_id.clone() else {
        return Ok(());
    };
    let Some(order) = order::find(db, tenant_id, &order_id)? else {
        return Ok(());
    };
    let Some(shop) = Destination::shop(&order.channel) else {
        return Ok(());
    };
    let has_asked = connection::find(db, tenant_id, shop)?
        .is_some_and(|connection| ShopWebhook::wants_results(&connection.options));
    if !has_asked {
        return Ok(());
    }

    // No later erasure would remove this copy.
    if order.erased_at.is_some()
        && let Some(delivery) = &mut operation.delivery
    {
        delivery.erase_details();
    }

    let key = operation.row.idempotency_key.clone();
    let trace_id = operation.row.trace_id.clone();
    let operation = serde_json::to_vec(&view::OperationView::from(operation))
        .ok()
        .and_then(|text| model::json::parse(&text).ok())
        .ok_or_else(|| DbError::Bug("an operation is no valid JSON".to_owned()))?;

    // The announced operation may be final, so the message needs one of its own.
    let cause = Cause {
        tenant_id,
        operation_id: &lifecycle::new_operation_id(),
        trace_id: &trace_id,
        now,
        has_erp: true,
    };
    lifecycle::begin_command(db, cause, ANNOUNCE_RESULT, &order_id, &order.client_id)?;
    enqueue_result(db, cause, shop, &order, &key, operation)
}
