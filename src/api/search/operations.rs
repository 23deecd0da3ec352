//! Finds a page of operations.

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};

use super::scan::List;
use super::{SELECTIVE_LIMIT, if_selective};
use crate::db::schema::{operations, orders, outbox};
use crate::db::{self, Cursor, Db, DbError, Unprepared};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::idempotency::operation::{Status, retained};
use crate::issues::dead_letters::{REJECTED, UNRESOLVED};
use crate::outbox::{PENDING, State};
use crate::{after_cursor, on_db, up_to_cursor};

/// The filters of the list. All that are set must match.
#[derive(Clone, Copy, Debug, Default)]
pub struct Filter<'a> {
    /// The client that sent the command.
    pub client_id: Option<&'a ClientId>,
    /// The operation itself.
    pub operation_id: Option<&'a OperationId>,
    /// The name of the command.
    pub command: Option<&'a str>,
    /// The status.
    pub status: Option<Status>,
    /// The order that the command was about.
    pub order_id: Option<&'a str>,
}

/// The ids of the next `limit` operations at most, newest first, and the cursor of the next page.
pub fn page(
    db: &mut Db,
    tenant_id: &TenantId,
    filter: Filter<'_>,
    after: Option<&Cursor>,
    limit: i64,
) -> Result<(Vec<OperationId>, Option<Cursor>), DbError> {
    let ids = match filter.status {
        Some(Status::Unresolved) => unresolved_ids(db, tenant_id)?,
        Some(Status::Processing) => processing_ids(db, tenant_id)?,
        _ => None,
    };
    let has_index =
        ids.is_some() || filter.status == Some(Status::Unresolved) || filter.operation_id.is_some();
    let is_search =
        filter.client_id.is_some() || filter.command.is_some() || filter.status.is_some();

    let search = Search {
        tenant_id,
        filter,
        limit,
        ids,
    };
    let (mut found, end) = if is_search && !has_index {
        search.scan(db, after, limit)?
    } else {
        (search.matches(db, after, None)?, None)
    };
    let next = Cursor::cut(&mut found, limit, Cursor::clone).or(end);
    Ok((found.into_iter().map(|one| one.id.into()).collect(), next))
}

/// What the queries for one page share.
struct Search<'a> {
    tenant_id: &'a TenantId,
    filter: Filter<'a>,
    limit: i64,
    /// The only operations that can match.
    ids: Option<Vec<OperationId>>,
}

impl Search<'_> {
    /// The predicate of a partial index that has the matches in the order of the list. A new order
    /// enters neither.
    fn partial_index(&self) -> Option<&'static str> {
        let filter = self.filter;
        if self.ids.is_some() || filter.order_id.is_some() || filter.operation_id.is_some() {
            return None;
        }

        match (filter.status, filter.command) {
            (Some(Status::Failed), _) => Some("operations.status = 'failed'"),
            (Some(Status::Unresolved), _) | (_, None | Some("orders.create")) => None,
            (_, Some(_)) => Some("operations.command <> 'orders.create'"),
        }
    }

    /// On PostgreSQL, only those two indexes are sorted with `NULLS LAST`.
    fn order(&self) -> &'static str {
        match self.partial_index() {
            Some(_) => "operations.created_at DESC NULLS LAST, operations.operation_id DESC",
            None => "operations.created_at DESC, operations.operation_id DESC",
        }
    }
}

/// Adds `column = value` to the boxed query `rows` if `value` is `Some`.
macro_rules! narrow {
    ($rows:ident, $column:expr, $value:expr) => {
        if let Some(value) = $value {
            $rows = $rows.filter($column.eq(value));
        }
    };
}

/// The rows of the index that a search reads, from a cursor on.
macro_rules! rows_of {
    ($search:expr, $after:expr) => {{
        let mut rows = operations::table
            .filter(operations::tenant_id.eq($search.tenant_id))
            // PostgreSQL uses `operations_by_time` only for a query that compares `created_at`.
            .filter(operations::created_at.ge(db::Timestamp::default()))
            .select((operations::created_at, operations::operation_id))
            .order(sql::<Text>($search.order()))
            .into_boxed();
        after_cursor!(
            rows,
            $after,
            (operations::created_at, operations::operation_id)
        );
        narrow!(rows, operations::order_id, $search.filter.order_id);
        if let Some(predicate) = $search.partial_index() {
            rows = rows.filter(sql::<Bool>(predicate));
            if $search.filter.status != Some(Status::Failed) {
                narrow!(rows, operations::command, $search.filter.command);
            }
        }
        rows
    }};
}

impl List for Search<'_> {
    type Entry = Cursor;

    fn position(
        &self,
        db: &mut Db,
        after: Option<&Cursor>,
        rows: i64,
    ) -> Result<Option<Cursor>, DbError> {
        let found: Option<(db::Timestamp, String)> = on_db!(db, |conn| {
            let last = rows_of!(self, after).offset(rows - 1).limit(1);
            Unprepared(last).get_result(conn).optional()
        })?;
        Ok(found.map(Cursor::from))
    }

    fn matches(
        &self,
        db: &mut Db,
        after: Option<&Cursor>,
        end: Option<&Cursor>,
    ) -> Result<Vec<Cursor>, DbError> {
        let filter = self.filter;
        let found: Vec<(db::Timestamp, String)> = on_db!(db, |conn| {
            let mut rows = rows_of!(self, after).filter(retained());
            up_to_cursor!(
                rows,
                end,
                (operations::created_at, operations::operation_id)
            );
            if filter.status == Some(Status::Unresolved) {
                rows = rows.filter(sql::<Bool>(UNRESOLVED));
            }
            if let Some(ids) = &self.ids {
                rows = rows.filter(operations::operation_id.eq_any(ids));
            }
            narrow!(rows, operations::client_id, filter.client_id);
            narrow!(rows, operations::operation_id, filter.operation_id);
            narrow!(rows, operations::command, filter.command);
            narrow!(rows, operations::status, filter.status.map(Status::as_str));
            Unprepared(rows.limit(self.limit + 1)).load(conn)
        })?;
        Ok(found.into_iter().map(Cursor::from).collect())
    }
}

/// The ids of the unresolved operations, if there are fewer than [`SELECTIVE_LIMIT`].
fn unresolved_ids(db: &mut Db, tenant_id: &TenantId) -> Result<Option<Vec<OperationId>>, DbError> {
    let found = on_db!(db, |conn| operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(UNRESOLVED))
        .select(operations::operation_id)
        .order(operations::updated_at)
        .limit(SELECTIVE_LIMIT)
        .load(conn))?;
    Ok(if_selective(found))
}

/// The same for the operations that can be processing. Each has a message that is pending, or that
/// is held back because the ERP has rejected its order.
fn processing_ids(db: &mut Db, tenant_id: &TenantId) -> Result<Option<Vec<OperationId>>, DbError> {
    let Some(pending) = pending_ids(db, tenant_id)? else {
        return Ok(None);
    };
    let of_rejected = ids_of_rejected_orders(db, tenant_id)?;
    Ok(of_rejected.map(|of_rejected| [pending, of_rejected].concat()))
}

fn ids_of_rejected_orders(
    db: &mut Db,
    tenant_id: &TenantId,
) -> Result<Option<Vec<OperationId>>, DbError> {
    let rejected: Vec<OrderId> = on_db!(&mut *db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(REJECTED))
        .select(orders::order_id)
        .order(orders::updated_at)
        .limit(SELECTIVE_LIMIT)
        .load(conn))?;
    let Some(rejected) = if_selective(rejected) else {
        return Ok(None);
    };

    let found = on_db!(db, |conn| {
        let messages = outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::order_id.eq_any(&rejected))
            .filter(outbox::state.eq(State::DeadLetter))
            .select(outbox::operation_id)
            .order(outbox::order_id)
            .limit(SELECTIVE_LIMIT);
        Unprepared(messages).load(conn)
    })?;
    Ok(if_selective(found))
}

fn pending_ids(db: &mut Db, tenant_id: &TenantId) -> Result<Option<Vec<OperationId>>, DbError> {
    let found = on_db!(db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(PENDING))
        .select(outbox::operation_id)
        .order((outbox::destination, outbox::state))
        .limit(SELECTIVE_LIMIT)
        .load(conn))?;
    Ok(if_selective(found))
}
