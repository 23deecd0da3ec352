//! The outbox's part of the list of [issues](crate::issues): operations that are `unresolved`, and
//! orders that the ERP rejected. Both are read by partial indexes, so the cost does not grow with
//! the number of orders.

use std::collections::HashMap;

use connector::erp::MessageType;
use connector::erp::mapping::Source;
use diesel::dsl::{exists, sql};
use diesel::prelude::*;
use diesel::sql_types::Bool;

use crate::connections::connection::outcome::Outcome;
use crate::db::schema::{attempts, operations, orders, outbox};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{OperationId, OrderId, TenantId};
use crate::on_db;
use crate::outbox::Kind;

/// Whether an entry is an unresolved operation or a rejected order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The outcome is unknown, the retries are exhausted, or the ERP lacks the message's order.
    Unresolved,
    /// The ERP rejected the order, and no operator has resolved it yet.
    Rejected,
}

model::token_enum! {
    /// Why a message needs an operator. The code follows from the message's row, and is not stored.
    pub enum DeadLetterCode {
        /// The ERP rejected the order.
        OrderRejected = "order_rejected",
        /// The ERP rejected a payment or a refund, or a shop rejected a notification.
        MessageRejected = "message_rejected",
        /// The message is held back because the ERP does not have its order.
        OrderNotExported = "order_not_exported",
        /// The destination holds conflicting data, or the stored message cannot be read.
        Conflict = "delivery_conflict",
        /// The message may have arrived, and the service cannot find out.
        OutcomeUnknown = "outcome_unknown",
        /// The message may have arrived at the address that the connection had before.
        DestinationChanged = "destination_changed",
        /// The retry budget is used up, or the message is turned away while others arrive. It
        /// certainly did not arrive.
        RetriesExhausted = "retries_exhausted",
    }
}

/// A dead letter or a rejected order that needs an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Since when the entry has needed an operator.
    pub since: Timestamp,
    /// Whether the entry is an unresolved operation or a rejected order.
    pub reason: Reason,
    /// The order that the entry is about.
    pub order_id: OrderId,
    /// The operation that an operator retries or resolves.
    pub operation_id: OperationId,
    /// The kind of the message.
    pub kind: Kind,
    /// The outcome of the last attempt, or `None` if there was no attempt.
    pub last_outcome: Option<Outcome>,
    /// The destination's error message, or why nothing was sent.
    pub detail: String,
    /// Since when the destination may have the message. `None` if it certainly does not, so that a
    /// retry cannot create a duplicate.
    pub unknown_since: Option<Timestamp>,
    /// Whether the message may have arrived at a previously connected ERP, which only an operator
    /// can check.
    pub destination_changed: bool,
    /// Whether the receiver has acknowledged the message, so that it may still store it although no
    /// lookup finds it.
    pub is_acknowledged: bool,
    /// What the last attempt found no product or tax for.
    pub unmapped: Option<Source>,
}

impl DeadLetter {
    /// The stable code that says why the entry needs an operator. If several codes apply, the first
    /// one below is returned.
    #[must_use]
    pub fn code(&self) -> DeadLetterCode {
        if self.reason == Reason::Rejected {
            return DeadLetterCode::OrderRejected;
        }

        let may_have_arrived = self.unknown_since.is_some();
        if may_have_arrived && self.destination_changed {
            return DeadLetterCode::DestinationChanged;
        }
        if self.last_outcome == Some(Outcome::Conflict) {
            return DeadLetterCode::Conflict;
        }
        if may_have_arrived {
            return DeadLetterCode::OutcomeUnknown;
        }

        match self.last_outcome {
            Some(Outcome::Rejected) => DeadLetterCode::MessageRejected,
            Some(_) => DeadLetterCode::RetriesExhausted,
            // Only a message that a failed export holds back is listed without any attempt.
            None => DeadLetterCode::OrderNotExported,
        }
    }
}

/// A keyset pagination cursor: the position of the last entry of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterCursor {
    /// [`DeadLetter::since`] of that entry.
    pub since: Timestamp,
    /// [`DeadLetter::operation_id`] of that entry.
    pub operation_id: OperationId,
}

/// The predicate of the partial index `operations_unresolved`. A query must repeat the predicate to
/// use the index.
pub const UNRESOLVED: &str = "operations.status = 'unresolved'";

/// The predicate of the partial index `orders_rejected`: a rejected order that no operator has given
/// up.
pub(crate) const REJECTED: &str = "orders.status = 'rejected' AND orders.given_up_at IS NULL";

/// The SQL condition that an unresolved operation has a cause of its own.
///
/// A message to the ERP has none while it waits for a rejected order, because that order is the
/// entry to resolve. If an operator gives the order up, the message needs a decision after all.
const HAS_OWN_CAUSE: &str = "NOT EXISTS (\
    SELECT 1 FROM orders AS cause \
    JOIN outbox AS held ON held.tenant_id = cause.tenant_id AND held.order_id = cause.order_id \
    WHERE cause.tenant_id = operations.tenant_id AND cause.order_id = operations.order_id \
    AND cause.status = 'rejected' AND cause.given_up_at IS NULL \
    AND held.operation_id = operations.operation_id AND held.destination IN ('erp', 'erp.refund'))";

/// Since when each of a tenant's oldest entries has waited: up to `most` unresolved operations, and
/// up to `most` rejected orders.
///
/// Without a limit, another tenant's backlog can make PostgreSQL read the whole table.
pub(crate) fn oldest(
    db: &mut Db,
    tenant_id: &TenantId,
    most: i64,
) -> Result<Vec<Timestamp>, DbError> {
    let unresolved: Vec<Timestamp> = on_db!(&mut *db, |conn| operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .filter(sql::<Bool>(HAS_OWN_CAUSE))
        .select(operations::updated_at)
        .order(operations::updated_at)
        .limit(most)
        .load(conn))?;

    let rejected: Vec<Timestamp> = on_db!(db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(REJECTED))
        .select(orders::updated_at)
        .order(orders::updated_at)
        .limit(most)
        .load(conn))?;

    Ok([unresolved, rejected].concat())
}

/// How many of a tenant's dead letters are refunds.
pub fn count_refunds(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    Ok(on_db!(db, |conn| operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .filter(sql::<Bool>(HAS_OWN_CAUSE))
        .filter(operations::command.eq("refunds.create"))
        .count()
        .get_result(conn))?)
}

/// Whether the operation with this id is a dead letter, or the export of a rejected order.
pub(crate) fn includes(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_id: &OperationId,
) -> Result<bool, DbError> {
    let unresolved = operations::table
        .find((tenant_id, operation_id))
        .filter(sql::<Bool>(UNRESOLVED));
    if on_db!(&mut *db, |conn| diesel::select(exists(unresolved))
        .get_result::<bool>(conn))?
    {
        return Ok(true);
    }

    let rejected = orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(REJECTED))
        .filter(orders::operation_id.eq(operation_id));
    Ok(on_db!(db, |conn| diesel::select(exists(rejected)).get_result(conn))?)
}

/// Up to `limit` entries of a tenant after the cursor `after`, newest first. A message that only
/// waits for a rejected order is left out.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<&DeadLetterCursor>,
    limit: i64,
) -> Result<Vec<DeadLetter>, DbError> {
    let selection = DeadLetterSelection {
        after,
        order_id: None,
        limit,
    };
    read(db, tenant_id, selection)
}

/// All entries whose last attempt found no product or tax, newest first.
pub fn unmapped(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<DeadLetter>, DbError> {
    const BATCH_SIZE: i64 = 500;

    let mut found = Vec::new();
    let mut after = None;
    loop {
        let batch = list(db, tenant_id, after.as_ref(), BATCH_SIZE)?;
        let Some(last) = batch.last() else {
            return Ok(found);
        };
        after = Some(DeadLetterCursor {
            since: last.since,
            operation_id: last.operation_id.clone(),
        });
        found.extend(batch.into_iter().filter(|entry| entry.unmapped.is_some()));
    }
}

/// All entries of one order, newest first, including the messages that only wait for that order.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<DeadLetter>, DbError> {
    let selection = DeadLetterSelection {
        after: None,
        order_id: Some(order_id),
        limit: i64::MAX,
    };
    read(db, tenant_id, selection)
}

/// Which entries to read.
#[derive(Clone, Copy, Debug)]
struct DeadLetterSelection<'a> {
    /// Only the entries that are listed after this position.
    after: Option<&'a DeadLetterCursor>,
    /// Only the entries of this order.
    order_id: Option<&'a OrderId>,
    limit: i64,
}

/// An operation that needs an operator, before its message has been read.
#[derive(Clone, Debug)]
struct ListedOperation {
    since: Timestamp,
    reason: Reason,
    operation_id: OperationId,
    order_id: OrderId,
}

/// An operation's message with its last attempt. The last three fields are `None` if there was no
/// attempt.
#[derive(Clone, Debug, Queryable)]
struct MessageWithAttempt {
    kind: Kind,
    unknown_since: Option<Timestamp>,
    /// 0 or 1.
    destination_changed: i32,
    acknowledged_at: Option<Timestamp>,
    outcome: Option<Outcome>,
    detail: Option<String>,
    unmapped: Option<String>,
}

/// Reads the selected entries, newest first: merges the unresolved operations with the rejected
/// orders, and adds the message of each.
fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    selection: DeadLetterSelection<'_>,
) -> Result<Vec<DeadLetter>, DbError> {
    let mut listed = unresolved_operations(db, tenant_id, selection)?;
    listed.extend(rejected_exports(db, tenant_id, selection)?);
    listed.sort_unstable_by(|one, other| one.position().cmp(&other.position()).reverse());
    listed.truncate(usize::try_from(selection.limit).unwrap_or_default());

    let operation_ids: Vec<&OperationId> = listed
        .iter()
        .map(|operation| &operation.operation_id)
        .collect();
    let mut messages = messages_by_operation(db, tenant_id, &operation_ids)?;

    let mut dead_letters = Vec::new();
    for operation in listed {
        let message = match (messages.remove(&operation.operation_id), operation.reason) {
            (Some(message), _) => message,
            (None, Reason::Rejected) => MessageWithAttempt::of_expired_export(),
            // The message is of a kind that only a newer version knows. That version lists it.
            (None, Reason::Unresolved) => continue,
        };
        dead_letters.push(operation.with_message(message));
    }
    Ok(dead_letters)
}

/// The selected operations whose status is `unresolved`, newest first.
fn unresolved_operations(
    db: &mut Db,
    tenant_id: &TenantId,
    selection: DeadLetterSelection<'_>,
) -> Result<Vec<ListedOperation>, DbError> {
    let rows: Vec<(Timestamp, OperationId, Option<OrderId>)> = on_db!(db, |conn| {
        let mut query = operations::table
            .filter(operations::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(UNRESOLVED))
            .select((
                operations::updated_at,
                operations::operation_id,
                operations::order_id,
            ))
            .into_boxed();

        // The page of one order shows all its messages. The tenant's list leaves out those that
        // only wait for a rejected order.
        query = match selection.order_id {
            Some(order_id) => query.filter(operations::order_id.eq(order_id)),
            None => query.filter(sql::<Bool>(HAS_OWN_CAUSE)),
        };

        if let Some(DeadLetterCursor {
            since,
            operation_id,
        }) = selection.after
        {
            let is_older = operations::updated_at.lt(since);
            let loses_tie = operations::updated_at
                .eq(since)
                .and(operations::operation_id.lt(operation_id));
            query = query.filter(is_older.or(loses_tie));
        }

        query
            .order((
                operations::updated_at.desc(),
                operations::operation_id.desc(),
            ))
            .limit(selection.limit)
            .load(conn)
    })?;

    let mut listed = Vec::new();
    for (since, operation_id, order_id) in rows {
        listed.push(ListedOperation {
            since,
            reason: Reason::Unresolved,
            operation_id,
            // An operation that outlives its command always has an order.
            order_id: order_id.unwrap_or_default(),
        });
    }
    Ok(listed)
}

/// The export operation of each selected order that the ERP has rejected, newest first. Orders that
/// an operator has given up are left out.
fn rejected_exports(
    db: &mut Db,
    tenant_id: &TenantId,
    selection: DeadLetterSelection<'_>,
) -> Result<Vec<ListedOperation>, DbError> {
    let rows: Vec<(Timestamp, OperationId, OrderId)> = on_db!(db, |conn| {
        let mut query = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(REJECTED))
            .select((orders::updated_at, orders::operation_id, orders::order_id))
            .into_boxed();

        if let Some(order_id) = selection.order_id {
            query = query.filter(orders::order_id.eq(order_id));
        }

        if let Some(DeadLetterCursor {
            since,
            operation_id,
        }) = selection.after
        {
            let is_older = orders::updated_at.lt(since);
            let loses_tie = orders::updated_at
                .eq(since)
                .and(orders::operation_id.lt(operation_id));
            query = query.filter(is_older.or(loses_tie));
        }

        query
            .order((orders::updated_at.desc(), orders::operation_id.desc()))
            .limit(selection.limit)
            .load(conn)
    })?;

    let mut listed = Vec::new();
    for (since, operation_id, order_id) in rows {
        listed.push(ListedOperation {
            since,
            reason: Reason::Rejected,
            operation_id,
            order_id,
        });
    }
    Ok(listed)
}

/// The message of each of these operations with its last attempt, by operation id. A message of a
/// kind that this version does not know is left out.
fn messages_by_operation(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[&OperationId],
) -> Result<HashMap<OperationId, MessageWithAttempt>, DbError> {
    // `outbox.attempts` counts a message's attempts, so it is also the number of the last attempt.
    let is_last_attempt = attempts::tenant_id
        .eq(outbox::tenant_id)
        .and(attempts::message_id.eq(outbox::message_id))
        .and(attempts::number.eq(outbox::attempts));

    let rows: Vec<(OperationId, MessageWithAttempt)> = on_db!(db, |conn| outbox::table
        .left_join(attempts::table.on(is_last_attempt))
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(outbox::kind.eq_any(Kind::known()))
        .select((
            outbox::operation_id,
            (
                outbox::kind,
                outbox::unknown_since,
                outbox::destination_changed,
                outbox::acknowledged_at,
                attempts::outcome.nullable(),
                attempts::detail.nullable(),
                attempts::unmapped.nullable(),
            ),
        ))
        .load(conn))?;
    let mut messages: HashMap<_, _> = rows.into_iter().collect();

    quote_acknowledgements(db, tenant_id, &mut messages)?;
    Ok(messages)
}

/// Gives each acknowledged message the detail of the attempt that got the 2xx. That one quotes the
/// response, whereas the later attempts are only lookups.
fn quote_acknowledgements(
    db: &mut Db,
    tenant_id: &TenantId,
    messages: &mut HashMap<OperationId, MessageWithAttempt>,
) -> Result<(), DbError> {
    let acknowledged: Vec<&OperationId> = messages
        .iter()
        .filter(|(_, message)| message.acknowledged_at.is_some())
        .map(|(operation_id, _)| operation_id)
        .collect();
    if acknowledged.is_empty() {
        return Ok(());
    }

    let is_acknowledgement = attempts::tenant_id
        .eq(outbox::tenant_id)
        .and(attempts::message_id.eq(outbox::message_id))
        .and(attempts::ended_at.eq(outbox::acknowledged_at));
    let details: Vec<(OperationId, Option<String>)> = on_db!(db, |conn| outbox::table
        .inner_join(attempts::table.on(is_acknowledgement))
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(&acknowledged))
        .select((outbox::operation_id, attempts::detail))
        .load(conn))?;

    for (operation_id, detail) in details {
        if let Some(message) = messages.get_mut(&operation_id) {
            message.detail = detail;
        }
    }
    Ok(())
}

impl MessageWithAttempt {
    /// Stands in for the export message of a rejected order. That message is deleted together with
    /// the order's idempotency key, but the order stays in the list.
    fn of_expired_export() -> MessageWithAttempt {
        let detail = "the ERP rejected it; its error message expired with the idempotency key";
        MessageWithAttempt {
            kind: Kind::Erp(MessageType::OrderCreated),
            unknown_since: None,
            destination_changed: 0,
            acknowledged_at: None,
            outcome: Some(Outcome::Rejected),
            detail: Some(detail.to_owned()),
            unmapped: None,
        }
    }
}

impl ListedOperation {
    /// The values by which the list is sorted.
    fn position(&self) -> (Timestamp, &str) {
        (self.since, &self.operation_id)
    }

    /// Combines the operation and its message into an entry of the list.
    fn with_message(self, message: MessageWithAttempt) -> DeadLetter {
        // The detail comes from the last attempt. Only a message that a failed export holds back is
        // listed without any attempt.
        let detail = message.detail.unwrap_or_else(|| {
            "it was not sent, because the ERP does not have its order".to_owned()
        });

        DeadLetter {
            since: self.since,
            reason: self.reason,
            order_id: self.order_id,
            operation_id: self.operation_id,
            kind: message.kind,
            last_outcome: message.outcome,
            detail,
            unknown_since: message.unknown_since,
            destination_changed: message.destination_changed != 0,
            is_acknowledged: message.acknowledged_at.is_some(),
            unmapped: message.unmapped.as_deref().and_then(Source::from_text),
        }
    }
}
