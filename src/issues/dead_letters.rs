//! The outbox's part of the list of [issues](crate::issues): operations that are `unresolved`, and
//! orders that the ERP rejected. Both are read by partial indexes, so the cost does not grow with
//! the number of orders.

use std::collections::HashMap;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;

use crate::connectors::MessageType;
use crate::connectors::mapping::Source;
use crate::db::schema::{attempts, operations, orders, outbox};
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::outbox::Kind;
use crate::store::connection::outcome::Outcome;

crate::token_enum! {
    /// Whether an entry is an unresolved operation or a rejected order.
    pub enum Reason {
        /// The outcome is unknown, the retries are exhausted, or the ERP lacks the message's order.
        Unresolved = "unresolved",
        /// The ERP rejected the order, and no operator has resolved it yet.
        Rejected = "refused",
    }
}

crate::token_enum! {
    /// Why a message needs attention. It follows from the message's row, so it is not stored.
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
        /// The retry budget is used up. The message certainly did not arrive.
        RetriesExhausted = "retries_exhausted",
    }
}

/// A dead letter or a rejected order that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Since when it has needed attention.
    pub since: db::Timestamp,
    /// Which kind of entry it is.
    pub reason: Reason,
    /// The order that it is about.
    pub order_id: OrderId,
    /// The operation that an operator retries or resolves.
    pub operation_id: String,
    /// The kind of the message.
    pub kind: Kind,
    /// The outcome of the last attempt, or `None` if there was no attempt.
    pub last_outcome: Option<Outcome>,
    /// The destination's error message, or why nothing was sent.
    pub detail: String,
    /// Since when the destination may have the message. `None` if it certainly does not, so that a
    /// retry cannot create a duplicate.
    pub unknown_since: Option<db::Timestamp>,
    /// Whether it may have arrived at a previously connected ERP, which only an operator can check.
    pub destination_changed: bool,
    /// What the last attempt found no product or tax for.
    pub unmapped: Option<Source>,
}

impl DeadLetter {
    /// The stable code of this issue.
    #[must_use]
    pub fn code(&self) -> DeadLetterCode {
        match self.last_outcome {
            _ if self.reason == Reason::Rejected => DeadLetterCode::OrderRejected,
            _ if self.unknown_since.is_some() && self.destination_changed => {
                DeadLetterCode::DestinationChanged
            }
            Some(Outcome::Conflict) => DeadLetterCode::Conflict,
            _ if self.unknown_since.is_some() => DeadLetterCode::OutcomeUnknown,
            Some(Outcome::Rejected) => DeadLetterCode::MessageRejected,
            Some(_) => DeadLetterCode::RetriesExhausted,
            None => DeadLetterCode::OrderNotExported,
        }
    }
}

/// A keyset pagination cursor: the position of the last entry of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterCursor {
    /// [`DeadLetter::since`] of that entry.
    pub since: db::Timestamp,
    /// [`DeadLetter::operation_id`] of that entry.
    pub operation_id: String,
}

/// The predicate of the partial index `operations_unresolved`. A query must repeat it to use the
/// index.
pub(crate) const UNRESOLVED: &str = "operations.status = 'unresolved'";

/// The predicate of the partial index `orders_refused`.
const REJECTED: &str = "orders.status = 'rejected' AND orders.given_up_at IS NULL";

/// Leaves out the ERP messages that wait for a rejected order, which is their issue. If an operator
/// closes the order, they need a decision of their own.
const HAS_OWN_CAUSE: &str = "NOT EXISTS (SELECT 1 FROM orders AS cause JOIN outbox AS held \
    ON held.tenant_id = cause.tenant_id AND held.order_id = cause.order_id \
    WHERE cause.tenant_id = operations.tenant_id AND cause.order_id = operations.order_id \
    AND cause.status = 'rejected' AND cause.given_up_at IS NULL \
    AND held.operation_id = operations.operation_id AND held.destination IN ('erp', 'erp.refund'))";

/// The `since` of a tenant's oldest entries, up to `most` of each kind. Without a limit, another
/// tenant's backlog can make PostgreSQL read the whole table.
pub fn oldest(db: &mut Db, tenant_id: &TenantId, most: i64) -> Result<Vec<db::Timestamp>, DbError> {
    let unresolved: Vec<db::Timestamp> = on_db!(&mut *db, conn => operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .filter(sql::<Bool>(HAS_OWN_CAUSE))
        .select(operations::updated_at)
        .order(operations::updated_at)
        .limit(most)
        .load(conn))?;
    let rejected: Vec<db::Timestamp> = on_db!(&mut *db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(REJECTED))
        .select(orders::updated_at)
        .order(orders::updated_at)
        .limit(most)
        .load(conn))?;
    Ok([unresolved, rejected].concat())
}

/// How many of a tenant's entries are refunds.
pub fn count_refunds(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    let unresolved: i64 = on_db!(&mut *db, conn => operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .filter(sql::<Bool>(HAS_OWN_CAUSE))
        .filter(operations::command.eq("refunds.create"))
        .count()
        .get_result(conn))?;
    Ok(unresolved)
}

/// Up to `limit` dead letters of a tenant after the cursor `after`, newest first.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<&DeadLetterCursor>,
    limit: i64,
) -> Result<Vec<DeadLetter>, DbError> {
    read(
        db,
        tenant_id,
        Filter {
            after,
            order_id: None,
            limit,
        },
    )
}

/// The entries of one order, newest first, including the messages that only wait for it.
pub fn of_order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Vec<DeadLetter>, DbError> {
    read(
        db,
        tenant_id,
        Filter {
            after: None,
            order_id: Some(order_id),
            limit: i64::MAX,
        },
    )
}

/// Selects the entries to read.
#[derive(Clone, Copy, Debug)]
struct Filter<'a> {
    after: Option<&'a DeadLetterCursor>,
    order_id: Option<&'a OrderId>,
    limit: i64,
}

fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    selection: Filter<'_>,
) -> Result<Vec<DeadLetter>, DbError> {
    let mut found = unresolved(db, tenant_id, selection)?;
    found.extend(rejected(db, tenant_id, selection)?);
    found.sort_unstable_by(|one, other| {
        (other.since, &other.operation_id).cmp(&(one.since, &one.operation_id))
    });
    found.truncate(usize::try_from(selection.limit).unwrap_or_default());
    let operation_ids: Vec<&str> = found
        .iter()
        .map(|found| found.operation_id.as_str())
        .collect();
    let mut messages = messages(db, tenant_id, &operation_ids)?;
    let dead_letters = found.into_iter().filter_map(|found| {
        let message = messages.remove(&found.operation_id);
        // A message of a kind that only a newer version knows is listed by that version.
        (message.is_some() || found.reason == Reason::Rejected).then(|| found.with_message(message))
    });
    Ok(dead_letters.collect())
}

/// An entry of one of the two indexes.
#[derive(Clone, Debug)]
struct Found {
    since: db::Timestamp,
    reason: Reason,
    operation_id: String,
    order_id: OrderId,
}

fn unresolved(
    db: &mut Db,
    tenant_id: &TenantId,
    selection: Filter<'_>,
) -> Result<Vec<Found>, DbError> {
    let rows: Vec<(db::Timestamp, String, Option<OrderId>)> = on_db!(db, conn => {
        let mut rows = operations::table
            .filter(operations::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(UNRESOLVED))
            .select((operations::updated_at, operations::operation_id, operations::order_id))
            .into_boxed();
        if let Some(order_id) = selection.order_id {
            rows = rows.filter(operations::order_id.eq(order_id));
        } else {
            rows = rows.filter(sql::<Bool>(HAS_OWN_CAUSE));
        }
        if let Some(DeadLetterCursor { since, operation_id }) = selection.after {
            rows = rows.filter(operations::updated_at.lt(since).or(
                operations::updated_at.eq(since).and(operations::operation_id.lt(operation_id))));
        }
        rows.order((operations::updated_at.desc(), operations::operation_id.desc())).limit(selection.limit).load(conn)
    })?;
    let found = rows.into_iter().map(|(since, operation_id, order_id)| {
        // An operation that outlives its command always has an order.
        Found {
            since,
            reason: Reason::Unresolved,
            operation_id,
            order_id: order_id.unwrap_or_default(),
        }
    });
    Ok(found.collect())
}

fn rejected(
    db: &mut Db,
    tenant_id: &TenantId,
    selection: Filter<'_>,
) -> Result<Vec<Found>, DbError> {
    let rows: Vec<(db::Timestamp, String, OrderId)> = on_db!(db, conn => {
        let mut rows = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(REJECTED))
            .select((orders::updated_at, orders::operation_id, orders::order_id))
            .into_boxed();
        if let Some(order_id) = selection.order_id {
            rows = rows.filter(orders::order_id.eq(order_id));
        }
        if let Some(DeadLetterCursor { since, operation_id }) = selection.after {
            rows = rows.filter(orders::updated_at.lt(since).or(
                orders::updated_at.eq(since).and(orders::operation_id.lt(operation_id))));
        }
        rows.order((orders::updated_at.desc(), orders::operation_id.desc())).limit(selection.limit).load(conn)
    })?;
    let found = rows
        .into_iter()
        .map(|(since, operation_id, order_id)| Found {
            since,
            reason: Reason::Rejected,
            operation_id,
            order_id,
        });
    Ok(found.collect())
}

/// A message's kind, `unknown_since` and `destination_changed`, and its last attempt's outcome,
/// detail and missing mapping.
type Message = (
    Kind,
    Option<db::Timestamp>,
    i32,
    Option<Outcome>,
    Option<String>,
    Option<String>,
);

/// The messages of these operations.
fn messages(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[&str],
) -> Result<HashMap<String, Message>, DbError> {
    let last_attempt = attempts::tenant_id
        .eq(outbox::tenant_id)
        .and(attempts::message_id.eq(outbox::message_id))
        .and(attempts::number.eq(outbox::attempts));
    let rows: Vec<(String, Message)> = on_db!(db, conn => outbox::table
        .left_join(attempts::table.on(last_attempt))
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::operation_id.eq_any(operation_ids))
        .filter(outbox::kind.eq_any(Kind::known()))
        .select((
            outbox::operation_id,
            (
                outbox::kind,
                outbox::unknown_since,
                outbox::destination_changed,
                attempts::outcome.nullable(),
                attempts::detail.nullable(),
                attempts::unmapped.nullable(),
            ),
        ))
        .load(conn))?;
    Ok(rows.into_iter().collect())
}

impl Found {
    fn with_message(self, message: Option<Message>) -> DeadLetter {
        let Found {
            since,
            reason,
            operation_id,
            order_id,
        } = self;
        // A rejected order outlives its idempotency key, but its message is deleted with the key.
        let (kind, unknown_since, destination_changed, last_outcome, detail, unmapped) = message
            .unwrap_or_else(|| {
                let detail =
                    "the ERP rejected it; its error message expired with the idempotency key";
                (
                    Kind::Erp(MessageType::OrderCreated),
                    None,
                    0,
                    Some(Outcome::Rejected),
                    Some(detail.to_owned()),
                    None,
                )
            });
        // Only a message that is held back by a failed export is listed without an attempt.
        let held_back = || "it was not sent, because the ERP does not have its order".to_owned();
        let detail = detail.unwrap_or_else(held_back);
        let destination_changed = destination_changed != 0;
        let unmapped = unmapped.as_deref().and_then(Source::from_text);
        DeadLetter {
            since,
            reason,
            order_id,
            operation_id,
            kind,
            last_outcome,
            detail,
            unknown_since,
            destination_changed,
            unmapped,
        }
    }
}
