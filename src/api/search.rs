//! Search and keyset pagination, for the API and the desk.

use chrono::NaiveDate;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Bool, Text, Timestamp};

use crate::commands::SPECS;
use crate::db::schema::{self, clients, orders};
use crate::db::{self, Cursor, Db, DbError, Unprepared};
use crate::id::{ClientId, OperationId, OrderId, TenantId};
use crate::idempotency::claim;
use crate::idempotency::operation::retained;
use crate::orders::rows::condition::Condition;
use crate::orders::rows::order::dates::{self, Period};
use crate::orders::rows::order::{Fulfilment, PaymentStatus, Status, debts, names};
use crate::orders::rows::order_check::Verdict;
use crate::orders::verdicts::{self, Checking};
use crate::{after_cursor, on_db, up_to_cursor};

mod by_state;
mod candidates;
pub mod operations;
mod scan;

use scan::List;

pub use crate::orders::rows::order::names::Matches;

/// Whose operations and idempotency keys a search may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys<'a> {
    /// Those of one client, for a caller without `operations:read`.
    OfClient(&'a ClientId),
    /// Those of the whole tenant.
    OfTenant,
}

model::token_enum! {
    /// What the desk says about an order, besides its [`Status`].
    pub enum Situation {
        /// It has an open issue.
        NeedsAttention = "attention",
        /// A message about it waits for the ERP.
        Waiting = "waiting",
        /// It still has goods to ship, [`dates::LATE_AFTER`] after it was paid.
        Late = "late",
        /// It never reached the ERP, and an operator has given it up.
        Closed = "closed",
    }
}

/// The filters of an order list. All that are set must match.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The result of a search by [`orders()`].
    pub matches: Option<Matches>,
    /// The order's situation.
    pub situation: Option<Situation>,
    /// The order's currency.
    pub currency: Option<String>,
    /// The whole days on which the order was placed. Set `from` and `to` by
    /// [`dates::created_within`] too, or the list scans the orders of other days.
    pub placed: Period,
    /// The order status.
    pub status: Option<Status>,
    /// How far the order is paid.
    pub payment: Option<PaymentStatus>,
    /// Who owes money for the order.
    pub debtor: Option<debts::Debtor>,
    /// How much of it has shipped.
    pub fulfilment: Option<Fulfilment>,
    /// How it compares with the ERP.
    pub verdict: Option<Verdict>,
    /// The sales channel. An empty string selects orders without one.
    pub channel: Option<String>,
    /// The shop's order ID.
    pub external_order_id: Option<String>,
    /// The shop's customer id.
    pub customer_id: Option<String>,
    /// Created at or after this time.
    pub from: Option<db::Timestamp>,
    /// Created before this time.
    pub to: Option<db::Timestamp>,
    /// Updated at or after this time. Creation does not count as an update.
    pub changed_since: Option<db::Timestamp>,
    /// The cursor that the page starts after.
    pub after: Option<Cursor>,
}

/// A page of order ids. It can be short or even empty, and still have a next page.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The order ids, newest first.
    pub ids: Vec<OrderId>,
    /// The cursor of the next page, or `None` on the last.
    pub next: Option<Cursor>,
}

/// The maximum total size of a page's stored documents, unless the page has only one order.
const PAGE_BYTES: usize = 1024 * 1024;

/// A filter that matches fewer rows than this is resolved through its own index first, and the
/// result is sorted afterwards. PostgreSQL's statistics span all tenants: if another tenant's rows
/// make the filter look common, the planner scans the whole list, expecting to fill a page early.
const SELECTIVE_LIMIT: i64 = 2_000;

/// The result of a query limited to [`SELECTIVE_LIMIT`] rows, or `None` if it reached that limit.
fn if_selective<Id>(ids: Vec<Id>) -> Option<Vec<Id>> {
    i64::try_from(ids.len())
        .is_ok_and(|count| count < SELECTIVE_LIMIT)
        .then_some(ids)
}

/// Repeats the predicate of the partial index `orders_changed`. The upper bound is for SQLite,
/// which prefers that index to the sort index only for a bounded range.
const CHANGED: &str = "orders.version > 1 AND orders.updated_at < '9999-12-31'";

/// The same condition, in a form that doesn't match that index.
const CHANGED_IN_LIST_ORDER: &str = "orders.version + 0 > 1";

/// The ids of the orders with an open rejection, an unresolved operation or a stored issue. An issue
/// has our id of an order that lacks the shop's. Each `?` is the tenant. For a join in place of each
/// lookup, PostgreSQL would read all orders.
const NEEDS_ATTENTION: &str = "\
    SELECT order_id FROM orders rejected WHERE tenant_id = ? AND status = 'rejected' AND given_up_at IS NULL \
    UNION SELECT order_id FROM operations WHERE tenant_id = ? AND status = 'unresolved' \
    UNION SELECT coalesce( \
        (SELECT order_id FROM orders own WHERE own.tenant_id = ? \
            AND own.channel = issues.channel AND own.external_order_id = issues.external_order_id), \
        (SELECT order_id FROM orders own WHERE own.tenant_id = ? \
            AND own.order_id = issues.external_order_id AND own.external_order_id IS NULL)) \
        FROM issues WHERE tenant_id = ? AND state = 'open'";

/// The orders with a message that waits for the ERP.
const WAITING: &str = "orders.order_id IN (SELECT order_id FROM outbox \
    WHERE tenant_id = ? AND destination IN ('erp', 'erp.refund') AND state IN ('waiting', 'leased'))";

/// The next page of at most `limit` orders.
pub fn page(
    db: &mut Db,
    tenant_id: &TenantId,
    filter: &Filter,
    limit: i64,
) -> Result<Page, DbError> {
    let mut filter = filter.clone();
    if filter.verdict.is_some()
        && verdicts::checking(db, tenant_id)? == Checking::Unsupported
        && filter.verdict.take() != Some(Verdict::NotChecked)
    {
        return Ok(Page::default());
    }

    let mut search = Search::new(db, tenant_id, &filter, limit)?;
    let after = filter.after.as_ref();
    let (mut found, end) = if search.has_ids() || !search.has_unindexed_condition() {
        (search.matches(db, after, None)?, None)
    } else if let Some(candidates) = candidates::find(db, tenant_id, &filter, limit)? {
        search.id_lists.push(candidates.ids);
        (search.matches(db, after, None)?, candidates.end)
    } else {
        search.scan(db, after, limit)?
    };

    let mut bytes = 0;
    let fits = |(_, _, length): &&(OrderId, db::Timestamp, i64)| {
        let is_first = bytes == 0;
        bytes += usize::try_from(*length).unwrap_or_default();
        is_first || bytes <= PAGE_BYTES
    };
    let fitting = i64::try_from(found.iter().take_while(fits).count()).unwrap_or(i64::MAX);
    let next = Cursor::cut(&mut found, limit.min(fitting), |(id, created_at, _)| {
        Cursor {
            created_at: *created_at,
            id: id.to_string(),
        }
    });
    Ok(Page {
        ids: found.into_iter().map(|(id, ..)| id).collect(),
        next: next.or(end),
    })
}

/// What the queries for one page share.
struct Search<'a> {
    tenant_id: &'a TenantId,
    filter: &'a Filter,
    limit: i64,
    /// A match is in each of these lists.
    id_lists: Vec<Vec<OrderId>>,
    late_since: Option<db::Timestamp>,
    /// See [`oldest_created_since`].
    oldest_new: Option<Cursor>,
}

impl<'a> Search<'a> {
    fn new(
        db: &mut Db,
        tenant_id: &'a TenantId,
        filter: &'a Filter,
        limit: i64,
    ) -> Result<Search<'a>, DbError> {
        let mut search = Search {
            tenant_id,
            filter,
            limit,
            id_lists: Vec::new(),
            late_since: None,
            oldest_new: None,
        };

        if let Some(id) = &filter.external_order_id {
            let channel = filter.channel.as_deref().unwrap_or_default();
            let of_shop = names::by_shop_id(db, tenant_id, channel, id)?;
            search.id_lists.push(of_shop);
        }
        if filter.situation == Some(Situation::Late) {
            search.late_since = Some(db.now()? - dates::LATE_AFTER);
        }
        if let Some(since) = filter.changed_since {
            search
                .id_lists
                .extend(changed_ids(db, tenant_id, filter, since)?);
            if !search.has_ids() {
                search.oldest_new = oldest_created_since(db, tenant_id, filter, since)?;
            }
        }
        Ok(search)
    }

    /// Whether the query looks its orders up by their ids.
    fn has_ids(&self) -> bool {
        !self.id_lists.is_empty()
            || self
                .filter
                .matches
                .as_ref()
                .is_some_and(Matches::is_complete)
            || matches!(
                self.filter.situation,
                Some(Situation::NeedsAttention | Situation::Waiting)
            )
    }

    /// Whether the query could read any number of orders that don't match.
    fn has_unindexed_condition(&self) -> bool {
        let filter = self.filter;
        filter.status.is_some()
            || filter.matches.is_some()
            || filter.situation.is_some()
            || filter.currency.is_some()
            || filter.placed.from.or(filter.placed.to).is_some()
            || filter.payment.is_some()
            || filter.debtor.is_some()
            || filter.fulfilment.is_some()
            || filter.verdict.is_some()
            || self.oldest_new.is_some()
    }
}

impl List for Search<'_> {
    /// An order's id, its time of creation and its size.
    type Entry = (OrderId, db::Timestamp, i64);

    fn position(
        &self,
        db: &mut Db,
        after: Option<&Cursor>,
        rows: i64,
    ) -> Result<Option<Cursor>, DbError> {
        let found: Option<(db::Timestamp, String)> = on_db!(db, |conn| {
            let mut list = orders::table
                .filter(orders::tenant_id.eq(self.tenant_id))
                .filter(orders::created_at.ge(self.filter.from.unwrap_or_default()))
                .select((orders::created_at, orders::order_id))
                .into_boxed();
            if let Some(to) = self.filter.to {
                list = list.filter(orders::created_at.lt(to));
            }
            after_cursor!(list, after, (orders::created_at, orders::order_id));
            let newest_first = (orders::created_at.desc(), orders::order_id.desc());
            let end = list.order(newest_first).offset(rows - 1).limit(1);
            Unprepared(end).get_result(conn).optional()
        })?;
        Ok(found.map(Cursor::from).max(self.oldest_new.clone()))
    }

    fn matches(
        &self,
        db: &mut Db,
        after: Option<&Cursor>,
        end: Option<&Cursor>,
    ) -> Result<Vec<Self::Entry>, DbError> {
        let (tenant_id, filter) = (self.tenant_id, self.filter);
        let is_narrow = self.has_ids() || filter.customer_id.is_some();
        let unchecked = if filter.verdict == Some(Verdict::NotChecked) && !is_narrow {
            ids_without_agreement(db, tenant_id, filter, after, end)?
        } else {
            None
        };

        let needs_attention = format!("orders.order_id {}", db.is_among(NEEDS_ATTENTION));

        // A list entry includes its shipments, so they count towards the size.
        let bytes = sql::<BigInt>(
            "octet_length(orders.document) + CASE orders.fulfilment WHEN 'open' THEN 0 ELSE (SELECT \
             coalesce(sum(octet_length(shipments.document)), 0) FROM shipments WHERE shipments.order_id = orders.order_id \
             AND shipments.tenant_id = ",
        );
        let bytes = bytes.bind::<Text, _>(tenant_id).sql(") END");
        Ok(on_db!(db, |conn| {
            let mut rows = orders::table
                .filter(orders::tenant_id.eq(tenant_id))
                .select((orders::order_id, orders::created_at, bytes))
                .into_boxed();
            after_cursor!(rows, after, (orders::created_at, orders::order_id));
            up_to_cursor!(rows, end, (orders::created_at, orders::order_id));
            for ids in self.id_lists.iter().chain(&unchecked) {
                rows = rows.filter(orders::order_id.eq_any(ids));
            }
            if let Some(matches) = &filter.matches {
                let is_listed = orders::order_id.eq_any(&matches.ids);
                rows = if matches.is_complete() {
                    rows.filter(is_listed)
                } else {
                    rows.filter(is_listed.or(matches.has_common_value(tenant_id)))
                };
            }
            let of_tenant = |query: &str| Condition {
                sql: query.to_owned(),
                values: vec![tenant_id.as_str(); query.matches('?').count()],
            };
            rows = match filter.situation {
                Some(Situation::NeedsAttention) => rows.filter(of_tenant(&needs_attention)),
                Some(Situation::Waiting) => rows.filter(of_tenant(WAITING)),
                Some(Situation::Closed) => rows.filter(orders::given_up_at.is_not_null()),
                Some(Situation::Late) | None => rows,
            };
            let times = [
                // `coalesce` keeps the planner from `orders_to_ship`.
                (
                    "coalesce(orders.to_ship_since, '9999-12-31') <= ",
                    self.late_since,
                ),
                (
                    "coalesce(orders.placed_at, orders.created_at) >= ",
                    filter.placed.from,
                ),
                (
                    "coalesce(orders.placed_at, orders.created_at) < ",
                    filter.placed.to,
                ),
            ];
            for (comparison, time) in times {
                if let Some(time) = time {
                    rows = rows.filter(sql::<Bool>(comparison).bind::<Timestamp, _>(time));
                }
            }
            if !self.has_ids() && unchecked.is_none() {
                rows = rows.filter(by_time());
            }
            let state = [
                ("currency", filter.currency.as_deref()),
                ("status", filter.status.map(Status::as_str)),
                ("payment_status", filter.payment.map(PaymentStatus::as_str)),
                ("fulfilment", filter.fulfilment.map(Fulfilment::as_str)),
            ];
            for (column, value) in state {
                if let Some(value) = value {
                    // `|| ''` keeps the planner from `orders_by_state`, which isn't in the list's order.
                    let comparison = format!("orders.{column} || '' = ");
                    rows = rows.filter(sql::<Bool>(&comparison).bind::<Text, _>(value));
                }
            }
            if let Some(debtor) = filter.debtor {
                rows = rows.filter(sql::<Bool>(debtor.predicate()));
            }
            if let Some(verdict) = filter.verdict {
                let stored = sql::<Bool>(
                    "coalesce((SELECT verdict FROM order_checks WHERE order_checks.order_id = orders.order_id \
                     AND order_checks.tenant_id = ",
                );
                rows = rows.filter(
                    stored
                        .bind::<Text, _>(tenant_id)
                        .sql("), 'not_checked') = ")
                        .bind::<Text, _>(verdict),
                );
            }
            if let Some(channel) = &filter.channel {
                rows = rows.filter(orders::channel.eq(channel));
            }
            if let Some(customer_id) = &filter.customer_id {
                rows = rows.filter(orders::customer_id.eq(customer_id));
            }
            if let Some(from) = filter.from {
                rows = rows.filter(orders::created_at.ge(from));
            }
            if let Some(to) = filter.to {
                rows = rows.filter(orders::created_at.lt(to));
            }
            if let Some(since) = filter.changed_since {
                let is_changed = if self.oldest_new.is_some() || self.has_ids() {
                    CHANGED_IN_LIST_ORDER
                } else {
                    CHANGED
                };
                rows = rows
                    .filter(sql::<Bool>(is_changed))
                    .filter(orders::updated_at.ge(since));
            }
            Unprepared(
                rows.order((orders::created_at.desc(), orders::order_id.desc()))
                    .limit(self.limit + 1),
            )
            .load(conn)
        })?)
    }
}

/// The ids of the orders from the cursor on that were updated at or after `since`, if there are
/// fewer than [`SELECTIVE_LIMIT`].
fn changed_ids(
    db: &mut Db,
    tenant_id: &TenantId,
    filter: &Filter,
    since: db::Timestamp,
) -> Result<Option<Vec<OrderId>>, DbError> {
    let found = on_db!(db, |conn| {
        let mut rows = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(CHANGED))
            .filter(orders::updated_at.ge(since))
            .select(orders::order_id)
            .into_boxed();
        if let Some(after) = &filter.after {
            rows = rows.filter(orders::created_at.le(after.created_at));
        }
        Unprepared(rows.order(orders::updated_at).limit(SELECTIVE_LIMIT)).load(conn)
    })?;
    Ok(if_selective(found))
}

/// The oldest order after the cursor that was created at or after `since`. Up to there, every order
/// that has changed at all has changed since then, so a page fills without sorting all changes.
fn oldest_created_since(
    db: &mut Db,
    tenant_id: &TenantId,
    filter: &Filter,
    since: db::Timestamp,
) -> Result<Option<Cursor>, DbError> {
    let found: Option<(db::Timestamp, String)> = on_db!(db, |conn| {
        let mut rows = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::created_at.ge(since.max(filter.from.unwrap_or(since))))
            .select((orders::created_at, orders::order_id))
            .into_boxed();
        if let Some(to) = filter.to {
            rows = rows.filter(orders::created_at.lt(to));
        }
        after_cursor!(rows, &filter.after, (orders::created_at, orders::order_id));
        let oldest = rows.order((orders::created_at, orders::order_id)).limit(1);
        Unprepared(oldest).get_result(conn).optional()
    })?;
    Ok(found.map(Cursor::from))
}

/// An order that was never checked has no row in `order_checks`, so no index lists it. This merges
/// two indexes instead, and reads no row of either table.
const WITHOUT_AGREEMENT: &str = "SELECT created_at, order_id FROM orders \
    WHERE tenant_id = $1 AND created_at BETWEEN $2 AND $3 \
    EXCEPT SELECT ordered_at, order_id FROM order_checks \
    WHERE tenant_id = $1 AND verdict = 'agrees' AND ordered_at BETWEEN $2 AND $3 \
    ORDER BY 1 DESC, 2 DESC LIMIT $4";

/// A row of [`WITHOUT_AGREEMENT`].
#[derive(QueryableByName)]
struct Found {
    #[diesel(sql_type = Text)]
    order_id: OrderId,
}

/// The ids of the orders between `after` and `end` that aren't known to agree with the ERP, if
/// there are fewer than [`SELECTIVE_LIMIT`].
fn ids_without_agreement(
    db: &mut Db,
    tenant_id: &TenantId,
    filter: &Filter,
    after: Option<&Cursor>,
    end: Option<&Cursor>,
) -> Result<Option<Vec<OrderId>>, DbError> {
    let oldest = filter.from.max(end.map(|end| end.created_at));
    let cursor = after.map(|after| after.created_at);
    let newest = [cursor, filter.to].into_iter().flatten().min();

    let found: Vec<Found> = on_db!(db, |conn| diesel::sql_query(WITHOUT_AGREEMENT)
        .bind::<Text, _>(tenant_id)
        .bind::<Timestamp, _>(oldest.unwrap_or_default())
        .bind::<Timestamp, _>(newest.unwrap_or_else(end_of_time))
        .bind::<BigInt, _>(SELECTIVE_LIMIT)
        .load(conn))?;
    Ok(if_selective(
        found.into_iter().map(|found| found.order_id).collect(),
    ))
}

/// A time after that of every order.
fn end_of_time() -> db::Timestamp {
    NaiveDate::from_ymd_opt(9999, 12, 31)
        .unwrap_or_default()
        .into()
}

/// Always true. PostgreSQL uses the partial indexes `orders_by_time` and `orders_by_channel` only
/// for a query that compares `created_at`.
fn by_time() -> diesel::dsl::GtEq<orders::created_at, db::Timestamp> {
    orders::created_at.ge(db::Timestamp::default())
}

/// The orders that have each word of `term` in their names, or `term` as a whole value: an id,
/// number or reference of the order in any system, the customer's id or email address, a SKU, a
/// tracking number, a payment reference, the number of an invoice or a credit note, an operation id
/// or an idempotency key. Case matters only in a key.
pub fn orders(
    db: &mut Db,
    tenant_id: &TenantId,
    term: &str,
    keys: Keys<'_>,
) -> Result<Matches, DbError> {
    let mut found = names::find(db, tenant_id, term)?;
    found.ids.extend(of_operations(db, tenant_id, term, keys)?);
    found.ids.sort_unstable();
    found.ids.dedup();
    Ok(found)
}

/// Matches `term` as an operation id or an idempotency key. An operation id is derived from the
/// client, command and key, so trying every client and command avoids an index on keys.
fn of_operations(
    db: &mut Db,
    tenant_id: &TenantId,
    term: &str,
    keys: Keys<'_>,
) -> Result<Vec<OrderId>, DbError> {
    let clients = match keys {
        Keys::OfClient(client_id) => vec![client_id.clone()],
        Keys::OfTenant => on_db!(&mut *db, |conn| clients::table
            .filter(clients::tenant_id.eq(tenant_id))
            .select(clients::client_id)
            .load(conn))?,
    };
    let of_key = |client: &ClientId| {
        SPECS
            .iter()
            .map(|command| claim::operation_id(tenant_id, client, command.name, term))
            .collect::<Vec<_>>()
    };
    let mut operation_ids: Vec<OperationId> = clients.iter().flat_map(of_key).collect();
    operation_ids.push(term.into());
    let found: Vec<Option<OrderId>> = on_db!(db, |conn| Unprepared(
        schema::operations::table
            .filter(schema::operations::tenant_id.eq(tenant_id))
            .filter(schema::operations::operation_id.eq_any(operation_ids))
            .filter(schema::operations::client_id.eq_any(clients))
            .filter(retained())
            .select(schema::operations::order_id)
    )
    .load(conn))?;
    Ok(found.into_iter().flatten().collect())
}
