//! The outbox's part of the list of [issues](crate::issues): operations that are `unresolved`, and
//! orders that the ERP rejected. Both are read by partial indexes, so the cost does not grow with
//! the number of orders.

use std::collections::HashMap;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;

use super::Kind;
use crate::connection::outcome::Outcome;
use crate::db::schema::{attempts, operations, orders, outbox};
use crate::db::{self, Db, DbError};
use crate::erp::Notice;
use crate::on_db;

crate::token_enum! {
    /// Why a person is needed.
    pub enum Reason {
        /// Nobody knows whether it arrived, its attempts are used up, or it waits for an order that the ERP does not have.
        Unresolved = "unresolved",
        /// The ERP refused the order, and nobody has decided what becomes of it.
        Refused = "refused",
    }
}

crate::token_enum! {
    /// Why a message needs attention. It follows from the message's row, so it is not stored.
    pub enum IssueCode {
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

/// Something that waits for a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stuck {
    /// Since when.
    pub since: db::Timestamp,
    /// Why.
    pub reason: Reason,
    /// The order that it is about.
    pub order_id: String,
    /// The operation that a person retries or resolves.
    pub operation_id: String,
    /// What was to be told, and whom.
    pub kind: Kind,
    /// How the last attempt ended; `None`: there was none.
    pub last_outcome: Option<Outcome>,
    /// What the other side said, or why it was not asked: a short sentence.
    pub detail: String,
    /// Since when the other side may have it without our knowing. `None`: it surely has not, and a retry cannot make a second one.
    pub unknown_since: Option<db::Timestamp>,
    /// Whether it may have arrived at an ERP that was connected before: then nobody but a person can look.
    pub elsewhere: bool,
}

impl Stuck {
    /// The stable code of this issue.
    #[must_use]
    pub fn code(&self) -> IssueCode {
        match self.last_outcome {
            _ if self.reason == Reason::Refused => IssueCode::OrderRejected,
            _ if self.unknown_since.is_some() && self.elsewhere => IssueCode::DestinationChanged,
            Some(Outcome::Conflict) => IssueCode::Conflict,
            _ if self.unknown_since.is_some() => IssueCode::OutcomeUnknown,
            Some(Outcome::Refused) => IssueCode::MessageRejected,
            Some(_) => IssueCode::RetriesExhausted,
            None => IssueCode::OrderNotExported,
        }
    }
}

/// A place in the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckCursor {
    /// Since when it waits.
    pub since: db::Timestamp,
    /// The operation that a person retries or resolves.
    pub operation_id: String,
}

/// The predicate of the partial index `operations_unresolved`. A query must repeat it to use the index.
pub(crate) const UNRESOLVED: &str = "operations.status = 'unresolved'";

/// What the index `orders_refused` holds.
const REFUSED: &str = "orders.status = 'rejected' AND orders.given_up_at IS NULL";

/// The `since` of a tenant's oldest entries, up to `most` of each kind. Without a limit, another
/// tenant's backlog can make PostgreSQL read the whole table.
pub fn oldest(db: &mut Db, tenant_id: &str, most: i64) -> Result<Vec<db::Timestamp>, DbError> {
    let unresolved: Vec<db::Timestamp> = on_db!(&mut *db, conn => operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .select(operations::updated_at)
        .order(operations::updated_at)
        .limit(most)
        .load(conn))?;
    let refused: Vec<db::Timestamp> = on_db!(&mut *db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(REFUSED))
        .select(orders::updated_at)
        .order(orders::updated_at)
        .limit(most)
        .load(conn))?;
    Ok([unresolved, refused].concat())
}

/// How many of a tenant's entries are refunds.
pub fn count_refunds(db: &mut Db, tenant_id: &str) -> Result<i64, DbError> {
    let unresolved: i64 = on_db!(&mut *db, conn => operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .filter(operations::command.eq("refunds.create"))
        .count()
        .get_result(conn))?;
    Ok(unresolved)
}

/// Up to `limit` stuck entries of a tenant after the cursor `after`, newest first.
pub fn list(db: &mut Db, tenant_id: &str, after: Option<&StuckCursor>, limit: i64) -> Result<Vec<Stuck>, DbError> {
    read(db, tenant_id, Part { after, order_id: None, limit })
}

/// What waits for a person about one order, the newest first.
pub fn of_order(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Vec<Stuck>, DbError> {
    read(db, tenant_id, Part { after: None, order_id: Some(order_id), limit: i64::MAX })
}

/// Which part of the list is read.
#[derive(Clone, Copy, Debug)]
struct Part<'a> {
    after: Option<&'a StuckCursor>,
    order_id: Option<&'a str>,
    limit: i64,
}

fn read(db: &mut Db, tenant_id: &str, part: Part<'_>) -> Result<Vec<Stuck>, DbError> {
    let mut found = unresolved(db, tenant_id, part)?;
    found.extend(refused(db, tenant_id, part)?);
    found.sort_unstable_by(|one, other| (other.since, &other.operation_id).cmp(&(one.since, &one.operation_id)));
    found.truncate(usize::try_from(part.limit).unwrap_or_default());
    let operation_ids: Vec<&str> = found.iter().map(|found| found.operation_id.as_str()).collect();
    let mut messages = messages(db, tenant_id, &operation_ids)?;
    let stuck = found.into_iter().filter_map(|found| {
        let message = messages.remove(&found.operation_id);
        // What only a newer version of the program knows is in the list of that version.
        (message.is_some() || found.reason == Reason::Refused).then(|| found.stuck(message))
    });
    Ok(stuck.collect())
}

/// An entry of one of the two indexes.
#[derive(Clone, Debug)]
struct Found {
    since: db::Timestamp,
    reason: Reason,
    operation_id: String,
    order_id: String,
}

fn unresolved(db: &mut Db, tenant_id: &str, part: Part<'_>) -> Result<Vec<Found>, DbError> {
    let rows: Vec<(db::Timestamp, String, Option<String>)> = on_db!(db, conn => {
        let mut rows = operations::table
            .filter(operations::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(UNRESOLVED))
            .select((operations::updated_at, operations::operation_id, operations::order_id))
            .into_boxed();
        if let Some(order_id) = part.order_id {
            rows = rows.filter(operations::order_id.eq(order_id));
        }
        if let Some(StuckCursor { since, operation_id }) = part.after {
            rows = rows.filter(operations::updated_at.lt(since).or(
                operations::updated_at.eq(since).and(operations::operation_id.lt(operation_id))));
        }
        rows.order((operations::updated_at.desc(), operations::operation_id.desc())).limit(part.limit).load(conn)
    })?;
    let found = rows.into_iter().map(|(since, operation_id, order_id)| {
        // Whatever goes on after its command is about an order.
        Found { since, reason: Reason::Unresolved, operation_id, order_id: order_id.unwrap_or_default() }
    });
    Ok(found.collect())
}

fn refused(db: &mut Db, tenant_id: &str, part: Part<'_>) -> Result<Vec<Found>, DbError> {
    let rows: Vec<(db::Timestamp, String, String)> = on_db!(db, conn => {
        let mut rows = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(REFUSED))
            .select((orders::updated_at, orders::operation_id, orders::order_id))
            .into_boxed();
        if let Some(order_id) = part.order_id {
            rows = rows.filter(orders::order_id.eq(order_id));
        }
        if let Some(StuckCursor { since, operation_id }) = part.after {
            rows = rows.filter(orders::updated_at.lt(since).or(
                orders::updated_at.eq(since).and(orders::operation_id.lt(operation_id))));
        }
        rows.order((orders::updated_at.desc(), orders::operation_id.desc())).limit(part.limit).load(conn)
    })?;
    let found = rows.into_iter().map(|(since, operation_id, order_id)| Found {
        since,
        reason: Reason::Refused,
        operation_id,
        order_id,
    });
    Ok(found.collect())
}

/// What a message tells, since when it may have arrived, whether elsewhere, and what its last attempt came to.
type Message = (Kind, Option<db::Timestamp>, i32, Option<Outcome>, Option<String>);

/// The messages of these operations.
fn messages(db: &mut Db, tenant_id: &str, operation_ids: &[&str]) -> Result<HashMap<String, Message>, DbError> {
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
            (outbox::kind, outbox::unknown_since, outbox::elsewhere, attempts::outcome.nullable(), attempts::detail.nullable()),
        ))
        .load(conn))?;
    Ok(rows.into_iter().collect())
}

impl Found {
    fn stuck(self, message: Option<Message>) -> Stuck {
        let Found { since, reason, operation_id, order_id } = self;
        // A refused order outlives its key, and with the key its message is forgotten.
        let (kind, unknown_since, elsewhere, last_outcome, detail) = message.unwrap_or_else(|| {
            let detail = "the ERP refused it; what it said was forgotten with the idempotency key";
            (Kind::Erp(Notice::OrderCreated), None, 0, Some(Outcome::Refused), Some(detail.to_owned()))
        });
        // Only what waits behind a hand-over gets to a person without any attempt.
        let held_back = || "it was not sent, because the ERP does not have its order".to_owned();
        let detail = detail.unwrap_or_else(held_back);
        let elsewhere = elsewhere != 0;
        Stuck { since, reason, order_id, operation_id, kind, last_outcome, detail, unknown_since, elsewhere }
    }
}
