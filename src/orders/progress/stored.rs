//! Loads operations with their deliveries, for a poll and for a page of the list.
//!
//! One statement reads an operation, its message and that message's attempts. They therefore come
//! from one snapshot and never contradict each other, without the round trips of a transaction.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use diesel::prelude::*;

use super::delivery::{Delivery, Message};
use crate::connections::connection::{self, Destination};
use crate::db::schema::{attempts, operations, orders, outbox};
use crate::db::{Db, DbError, Timestamp, Unprepared};
use crate::id::{ClientId, MessageId, OperationId, OrderId, TenantId};
use crate::idempotency::operation::{Status, retained};
use crate::on_db;
use crate::outbox::State;
use crate::outbox::attempt::{self, Attempt};

/// An operation, with the delivery of its message if it has one.
pub struct StoredOperation {
    pub(crate) row: Row,
    pub(crate) delivery: Option<Delivery>,
}

#[derive(Debug, Queryable, Selectable)]
#[diesel(table_name = operations)]
pub(crate) struct Row {
    pub operation_id: OperationId,
    pub client_id: ClientId,
    pub command: String,
    pub idempotency_key: String,
    pub trace_id: String,
    pub status: Status,
    pub error: Option<String>,
    pub order_id: Option<OrderId>,
    /// The path of what the command has created or changed, unless it was rejected.
    pub resource: Option<String>,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
    pub completed_at: Option<Timestamp>,
    pub replay_until: Option<Timestamp>,
}

/// Loads an operation, unless it's past its key retention. This takes one round trip, or two while
/// its message is waiting to be sent.
pub fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_id: &OperationId,
) -> Result<Option<StoredOperation>, DbError> {
    let mut found = load(db, tenant_id, &[operation_id], attempt::KEPT)?;
    Ok(found.pop())
}

/// Loads several operations, sorted by ID. The limit on listed attempts applies to all of them
/// together.
pub(crate) fn find_all(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[&OperationId],
) -> Result<Vec<StoredOperation>, DbError> {
    let messages = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(has_known_destination());
    let count: i64 = on_db!(db, |conn| Unprepared(messages.count()).get_result(conn))?;

    let attempts_per_message = attempt::listed_per_message(count);
    load(db, tenant_id, operation_ids, attempts_per_message)
}

fn load(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[&OperationId],
    attempts_per_message: i32,
) -> Result<Vec<StoredOperation>, DbError> {
    let rows = load_rows(db, tenant_id, operation_ids, attempts_per_message)?;

    let mut operations = HashMap::new();
    let mut attempts: HashMap<MessageId, Vec<Attempt>> = HashMap::new();
    for (row, message, attempt) in rows {
        // An operator's cancellation goes to the ERP and then to the shop. The later message wins.
        operations.insert(row.operation_id.clone(), (row, message));

        if let Some(attempt) = attempt {
            let message_id = attempt.message_id.clone();
            attempts.entry(message_id).or_default().push(attempt);
        }
    }

    let messages = operations.values().flat_map(|(_, message)| message);
    let pauses = circuit_breaker_pauses(db, tenant_id, messages)?;

    let found = operation_ids.iter().filter_map(|id| {
        let (row, message) = operations.remove(*id)?;
        let delivery = message.map(|message| {
            let attempts = attempts.remove(&message.id).unwrap_or_default();
            let paused_until = pauses.get(&message.destination.connection());
            Delivery::new(message, attempts, paused_until.copied().flatten())
        });

        Some(StoredOperation { row, delivery })
    });
    Ok(found.collect())
}

/// An operation has a row for each attempt of each of its messages, and at least one row.
type JoinedRow = (Row, Option<Message>, Option<Attempt>);

/// The rows are sorted by message and attempt, oldest first.
fn load_rows(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[&OperationId],
    attempts_per_message: i32,
) -> Result<Vec<JoinedRow>, DbError> {
    // Every table is restricted to the tenant, so Citus sends the statement to a single shard.
    let its_messages = outbox::tenant_id
        .eq(operations::tenant_id)
        .and(outbox::operation_id.eq(operations::operation_id))
        .and(has_known_destination());
    let latest_attempts = attempts::tenant_id
        .eq(outbox::tenant_id)
        .and(attempts::message_id.eq(outbox::message_id))
        .and(attempts::number.gt(outbox::attempts - attempts_per_message));

    // This is a subquery because a join that PostgreSQL plans while `orders` is still small scans
    // all of the tenant's orders, and that plan is cached.
    let its_order = orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq(outbox::order_id));
    let reference = its_order.select(orders::reference).single_value();
    let erp_reference = its_order.select(orders::erp_reference).single_value();

    let message = (
        outbox::message_id,
        outbox::destination,
        outbox::state,
        outbox::attempts,
        outbox::next_attempt_at,
        reference.assume_not_null(),
        erp_reference,
    );

    let rows = on_db!(db, |conn| {
        let query = operations::table
            .left_join(outbox::table.on(its_messages))
            .left_join(attempts::table.on(latest_attempts))
            .filter(operations::tenant_id.eq(tenant_id))
            .filter(retained())
            .order((outbox::message_id, attempts::number))
            .select((
                Row::as_select(),
                message.nullable(),
                Option::<Attempt>::as_select(),
            ));

        // Planning takes longer than executing, and only the plan for a single id can be reused.
        match operation_ids {
            [id] => query.filter(operations::operation_id.eq(id)).load(conn),
            ids => Unprepared(query.filter(operations::operation_id.eq_any(ids))).load(conn),
        }
    });
    Ok(rows?)
}

/// When the circuit breaker closes again, for each connection that a message is waiting for. This
/// only refines `nextAttemptAt`, so it doesn't need the operation's snapshot.
fn circuit_breaker_pauses<'a>(
    db: &mut Db,
    tenant_id: &TenantId,
    messages: impl Iterator<Item = &'a Message>,
) -> Result<HashMap<Destination, Option<Timestamp>>, DbError> {
    let mut pauses = HashMap::new();

    for message in messages.filter(|message| message.state == State::Waiting) {
        if let Entry::Vacant(pause) = pauses.entry(message.destination.connection()) {
            let connection = connection::find(db, tenant_id, *pause.key())?;
            pause.insert(connection.and_then(|connection| connection.paused_until));
        }
    }

    Ok(pauses)
}

/// Hides messages that a newer version of the service has queued for a new kind of destination.
#[diesel::dsl::auto_type(no_type_alias)]
fn has_known_destination() -> _ {
    let fixed: &'static [Destination] = Destination::FIXED;
    let shops: &'static str = "shop:%";

    outbox::destination
        .eq_any(fixed)
        .or(outbox::destination.like(shops))
}
