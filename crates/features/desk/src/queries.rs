//! Queries that only the desk uses. Each is indexed and bounded, so a page costs the same with a
//! million orders.

use std::collections::{HashMap, HashSet};

use chrono::TimeDelta;
use connector::erp::MessageType;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Bool, Nullable, Text, Timestamp};
use model::money::Currency;
use model::order::Order;
use order_service::access::audit_log::Decision;
use order_service::connections::connection::Destination;
use order_service::db::schema::{audit_log, issues, operations, orders, outbox};
use order_service::db::{self, Cursor, Db, DbError, Unprepared};
use order_service::id::{MessageId, OperationId, OrderId, TenantId};
use order_service::issues::IssueCode;
use order_service::issues::dead_letters::UNRESOLVED;
use order_service::orders::rows::order::dates::LATE_AFTER;
use order_service::orders::rows::order::excerpt::excerpt;
use order_service::orders::rows::order::{self, Fulfilment, OrderRow, Status, StoredFulfilment};
use order_service::orders::stored_ledger;
use order_service::outbox::{Kind, State};
use order_service::{after_cursor, on_db};

use super::badge::{Attention, Badges};
use super::display::DisplayTime;

/// An order as shown in a list.
#[derive(Clone, Debug)]
pub struct Entry {
    pub order_id: OrderId,
    /// The shop's order number, else the shop's id, else our id.
    pub number: String,
    /// The shop's id.
    pub external_order_id: Option<String>,
    /// The customer's display name.
    pub customer: String,
    /// The sales channel, or empty.
    pub channel: String,
    pub status: Status,
    /// Whether the ERP rejected it and no operator has decided yet.
    pub is_undecided: bool,
    /// Whether it is active and nothing has shipped, so that its page offers a cancellation.
    pub is_cancellable: bool,
    /// Whether it is active, and some of its goods have yet to leave.
    pub has_open_goods: bool,
    pub erp_reference: Option<String>,
    /// The formatted gross total, or empty if the shop sent none.
    pub total: String,
    pub currency: String,
    pub created_at: db::Timestamp,
    /// The shop's order date, or else `created_at`.
    pub placed_at: db::Timestamp,
    /// When it was paid, if it has goods that may ship.
    pub to_ship_since: Option<db::Timestamp>,
}

impl Entry {
    /// When the order was created.
    pub fn created(&self) -> DisplayTime {
        DisplayTime(self.created_at)
    }

    /// Whether its goods should have left by now.
    pub fn is_late(&self, now: db::Timestamp) -> bool {
        self.to_ship_since
            .is_some_and(|since| since + LATE_AFTER <= now)
    }
}

#[derive(Queryable)]
struct Row {
    order_id: OrderId,
    channel: String,
    status: Status,
    erp_reference: Option<String>,
    /// An [`excerpt`].
    document: String,
    created_at: db::Timestamp,
    given_up_at: Option<db::Timestamp>,
    #[diesel(deserialize_as = StoredFulfilment)]
    fulfilment: Fulfilment,
    to_ship_since: Option<db::Timestamp>,
}

impl Row {
    fn entry(self) -> Result<Entry, DbError> {
        let order: Order = order::read(&self.document)?;
        let is_active = match self.status {
            Status::Accepted | Status::Confirmed => true,
            Status::Rejected => self.given_up_at.is_none(),
            Status::Cancelling | Status::Cancelled => false,
        };
        Ok(Entry {
            external_order_id: order.external_order_id.clone(),
            number: number(&order, &self.order_id).to_owned(),
            customer: customer(&order),
            total: order
                .gross()
                .zip(Currency::from_code(&order.currency))
                .map_or_else(String::new, |(gross, currency)| {
                    currency.format_amount(gross)
                }),
            currency: order.currency.clone(),
            order_id: self.order_id,
            channel: self.channel,
            status: self.status,
            is_undecided: self.status == Status::Rejected && self.given_up_at.is_none(),
            is_cancellable: is_active && self.fulfilment == Fulfilment::Open,
            has_open_goods: is_active && self.fulfilment != Fulfilment::Shipped,
            erp_reference: self.erp_reference,
            created_at: self.created_at,
            placed_at: order.placed_at.unwrap_or(self.created_at),
            to_ship_since: self.to_ship_since,
        })
    }
}

/// The shop's order number, else the shop's id, else our id.
pub fn number<'a>(order: &'a Order, order_id: &'a OrderId) -> &'a str {
    let of_shop = order.external_order_number.as_ref();
    of_shop
        .or(order.external_order_id.as_ref())
        .map_or(order_id.as_str(), String::as_str)
}

/// The customer's display name, as the ERP gets it. Empty if the order has none.
pub fn customer(order: &Order) -> String {
    connector::erp::text::known_customer_name(order).unwrap_or_default()
}

/// Loads these orders, keyed by id.
pub fn entries(
    db: &mut Db,
    tenant_id: &TenantId,
    ids: &[&OrderId],
) -> Result<HashMap<OrderId, Entry>, DbError> {
    let excerpt = excerpt(db);
    let rows: Vec<Row> = on_db!(db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(ids))
            .select((
                orders::order_id,
                orders::channel,
                orders::status,
                orders::erp_reference,
                excerpt,
                orders::created_at,
                orders::given_up_at,
                orders::fulfilment,
                sql::<Nullable<Timestamp>>("orders.to_ship_since"),
            ))
    )
    .load(conn))?;
    rows.into_iter()
        .map(|row| Ok((row.order_id.clone(), row.entry()?)))
        .collect()
}

/// Loads these orders in the order of `ids`.
pub fn listed(db: &mut Db, tenant_id: &TenantId, ids: &[OrderId]) -> Result<Vec<Entry>, DbError> {
    let names: Vec<&OrderId> = ids.iter().collect();
    let mut found = entries(db, tenant_id, &names)?;
    Ok(ids.iter().filter_map(|id| found.remove(id)).collect())
}

/// Those of the orders that have an open issue, each with what the issue is about.
pub fn needing_attention(
    db: &mut Db,
    tenant_id: &TenantId,
    orders: &[Entry],
) -> Result<HashMap<OrderId, Attention>, DbError> {
    let ids: Vec<&OrderId> = orders.iter().map(|order| &order.order_id).collect();
    let unresolved: Vec<Option<OrderId>> = on_db!(&mut *db, |conn| Unprepared(
        operations::table
            .filter(operations::tenant_id.eq(tenant_id))
            .filter(operations::order_id.eq_any(&ids))
            .filter(sql::<Bool>(UNRESOLVED))
            .select(operations::order_id)
    )
    .load(conn))?;
    // Our own id stands in for a missing external one.
    let key = |order: &Entry| {
        (
            order.channel.clone(),
            order
                .external_order_id
                .clone()
                .or(Some(order.order_id.to_string())),
        )
    };
    let (channels, external_ids): (HashSet<_>, Vec<_>) = orders.iter().map(key).unzip();
    let of_shops: Vec<((String, Option<String>), String)> = on_db!(db, |conn| Unprepared(
        issues::table
            .filter(issues::tenant_id.eq(tenant_id))
            .filter(issues::channel.eq_any(&channels))
            .filter(issues::external_order_id.eq_any(&external_ids))
            .filter(sql::<Bool>("issues.state = 'open'"))
            .select(((issues::channel, issues::external_order_id), issues::code))
    )
    .load(conn))?;

    let disputes = [IssueCode::PaymentInDoubt, IssueCode::PaymentReversed].map(IssueCode::as_str);
    let mut found = HashMap::new();
    for order in orders {
        let its_key = key(order);
        let codes: Vec<&str> = of_shops
            .iter()
            .filter(|(about, _)| *about == its_key)
            .map(|(_, code)| code.as_str())
            .collect();
        let has_dead_letter = unresolved.iter().flatten().any(|id| *id == order.order_id);

        if codes.iter().any(|code| disputes.contains(code)) {
            found.insert(order.order_id.clone(), Attention::Dispute);
        } else if order.is_undecided || has_dead_letter || !codes.is_empty() {
            found.insert(order.order_id.clone(), Attention::OtherIssue);
        }
    }
    Ok(found)
}

/// An outbox message, without its content.
#[derive(Debug, Queryable)]
pub struct MessageSummary {
    pub message_id: MessageId,
    pub operation_id: OperationId,
    pub kind: Kind,
    pub state: State,
    pub created_at: db::Timestamp,
}

/// The messages that these operations have queued.
pub fn messages(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_ids: &[&OperationId],
) -> Result<Vec<MessageSummary>, DbError> {
    Ok(on_db!(db, |conn| Unprepared(
        outbox::table
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::operation_id.eq_any(operation_ids))
            .filter(outbox::kind.eq_any(Kind::known()))
            .select((
                outbox::message_id,
                outbox::operation_id,
                outbox::kind,
                outbox::state,
                outbox::created_at
            ))
    )
    .load(conn))?)
}

/// Adds its badges to each order of a page. Only the ledger knows what its refunds mean, and what
/// was booked by hand, so this takes up to three queries for each.
pub fn with_badges(
    db: &mut Db,
    tenant_id: &TenantId,
    orders: Vec<Entry>,
) -> Result<Vec<(Entry, Badges)>, DbError> {
    let attention = needing_attention(db, tenant_id, &orders)?;

    let now = db.now()?;

    let mut rows = Vec::new();
    for entry in orders {
        if let Some(row) = order::find(db, tenant_id, &entry.order_id)? {
            let ledger = stored_ledger::load_without_goods(db, tenant_id, &row)?;
            let badges = Badges::of(
                &ledger,
                attention.get(&entry.order_id).copied(),
                entry.is_late(now),
            );
            rows.push((entry, badges));
        }
    }
    Ok(rows)
}

/// Loads an order with its lines.
pub fn order(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
) -> Result<Option<(OrderRow, Order)>, DbError> {
    order::find(db, tenant_id, order_id)?
        .map(|row| order::whole(db, tenant_id, &row).map(|order| (row, order)))
        .transpose()
}

/// The id of an operation's order.
pub fn order_of_operation(
    db: &mut Db,
    tenant_id: &TenantId,
    operation_id: &OperationId,
) -> Result<Option<OrderId>, DbError> {
    let row = operations::table
        .find((tenant_id, operation_id))
        .select(operations::order_id);
    Ok(on_db!(db, |conn| row.first::<Option<OrderId>>(conn).optional())?.flatten())
}

/// What these issues are about, by issue id: the channel, and the shop's id of the order.
pub fn shop_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_ids: &[&str],
) -> Result<HashMap<String, String>, DbError> {
    let rows: Vec<(String, String, Option<String>)> = on_db!(db, |conn| Unprepared(
        issues::table
            .filter(issues::tenant_id.eq(tenant_id))
            .filter(issues::issue_id.eq_any(issue_ids))
            .select((issues::issue_id, issues::channel, issues::external_order_id))
    )
    .load(conn))?;
    let name = |channel: String, order: Option<String>| match order {
        Some(order) if channel.is_empty() => order,
        Some(order) => format!("{order} of {channel}"),
        None => channel,
    };
    Ok(rows
        .into_iter()
        .map(|(id, channel, order)| (id, name(channel, order)))
        .collect())
}

/// A decision and its order id. If the operation has been deleted, the id is the decision's target.
pub type Decided = (Decision, String);

/// Up to `limit` decisions of the tenant, newest first.
pub fn decisions(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<&Cursor>,
    limit: i64,
) -> Result<Vec<Decided>, DbError> {
    let target = operations::tenant_id
        .eq(audit_log::tenant_id)
        .and(operations::operation_id.eq(audit_log::target_operation_id));
    let found: Vec<(Decision, Option<String>, String)> = on_db!(db, |conn| {
        let mut rows = audit_log::table
            .left_join(operations::table.on(target))
            .filter(audit_log::tenant_id.eq(tenant_id))
            // Always true, but PostgreSQL uses the partial index `audit_log_by_time` only with it.
            .filter(audit_log::created_at.ge(db::Timestamp::default()))
            .select((
                Decision::as_select(),
                operations::order_id.nullable(),
                audit_log::target_operation_id,
            ))
            .into_boxed();
        after_cursor!(
            rows,
            after,
            (audit_log::created_at, audit_log::operation_id)
        );
        let newest_first = (audit_log::created_at.desc(), audit_log::operation_id.desc());
        Unprepared(rows.order(newest_first).limit(limit)).load(conn)
    })?;
    Ok(found
        .into_iter()
        .map(|(decision, order_id, target)| (decision, order_id.unwrap_or(target)))
        .collect())
}

/// The orders of one channel in one hour.
#[derive(Debug, QueryableByName)]
pub struct Hour {
    #[diesel(sql_type = Text)]
    pub channel: String,
    /// The hour in UTC, as `2026-12-17 09`.
    #[diesel(sql_type = Text)]
    pub begins: String,
    #[diesel(sql_type = BigInt)]
    pub orders: i64,
}

/// Order counts since a time, by channel and hour. Only the 10,000 largest are returned, because
/// clients can create any number of channels.
pub fn hours(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
) -> Result<Vec<Hour>, DbError> {
    // Without the hint, SQLite would scan the whole index by channel.
    let (hour, index) = match db {
        Db::Postgres(_) | Db::Citus(_) => ("to_char(created_at, 'YYYY-MM-DD HH24')", ""),
        Db::Sqlite(_) => (
            "strftime('%Y-%m-%d %H', created_at)",
            "INDEXED BY orders_by_time",
        ),
    };
    let text = format!(
        "SELECT channel, {hour} AS begins, count(*) AS orders FROM orders {index} WHERE tenant_id = "
    );
    let found = match db {
        Db::Postgres(postgres) | Db::Citus(postgres) => diesel::sql_query(
            text + "$1 AND created_at >= $2 GROUP BY 1, 2 ORDER BY 3 DESC LIMIT 10000",
        )
        .bind::<Text, _>(tenant_id)
        .bind::<Timestamp, _>(since)
        .load(postgres.connection()),
        Db::Sqlite(conn) => diesel::sql_query(
            text + "? AND created_at >= ? GROUP BY 1, 2 ORDER BY 3 DESC LIMIT 10000",
        )
        .bind::<Text, _>(tenant_id)
        .bind::<Timestamp, _>(since)
        .load(conn),
    };
    Ok(found?)
}

/// Whether a channel had at least `least` orders in a period.
pub fn sold(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    from: db::Timestamp,
    to: db::Timestamp,
    least: i64,
) -> Result<bool, DbError> {
    let found: Option<String> = on_db!(db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::channel.eq(channel))
        .filter(orders::created_at.gt(from))
        .filter(orders::created_at.le(to))
        .order(orders::created_at)
        .select(orders::order_id)
        .offset(least - 1)
        .first(conn)
        .optional())?;
    Ok(found.is_some())
}

/// The maximum number of rows behind a chart.
const SAMPLE: i64 = 2_000;

/// How long the newest orders took from their creation to their first arrival in the ERP.
pub fn delivery_times(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
) -> Result<Vec<TimeDelta>, DbError> {
    let created: Vec<(OrderId, db::Timestamp)> = on_db!(&mut *db, |conn| orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::created_at.ge(since))
        .order((orders::created_at.desc(), orders::order_id.desc()))
        .select((orders::order_id, orders::created_at))
        .limit(SAMPLE)
        .load(conn))?;
    let mut created: HashMap<_, _> = created.into_iter().collect();

    let exports = [MessageType::OrderCreated, MessageType::OrderReplaced].map(Kind::Erp);
    let its_operation = operations::tenant_id
        .eq(outbox::tenant_id)
        .and(operations::operation_id.eq(outbox::operation_id));
    let mut arrivals: Vec<(Option<db::Timestamp>, OrderId)> = on_db!(db, |conn| Unprepared(
        outbox::table
            .inner_join(operations::table.on(its_operation))
            .filter(outbox::tenant_id.eq(tenant_id))
            .filter(outbox::order_id.eq_any(created.keys()))
            .filter(outbox::kind.eq_any(exports))
            .filter(outbox::state.eq(State::Delivered))
            .select((operations::completed_at, outbox::order_id))
    )
    .load(conn))?;

    arrivals.sort_unstable();
    Ok(arrivals
        .into_iter()
        .filter_map(|(arrived, order_id)| Some(arrived? - created.remove(&order_id)?))
        .collect())
}

/// How many orders have a message that waits for the ERP.
pub fn count_waiting_orders(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    Ok(on_db!(db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::destination.eq_any([Destination::Erp, Destination::Refunds]))
        .filter(sql::<Bool>("outbox.state IN ('waiting', 'leased')"))
        // The expression keeps the planner from scanning the index by order for its sort order.
        .select(sql::<BigInt>("count(DISTINCT outbox.order_id || '')"))
        .get_result(conn))?)
}

/// How many orders have an open issue about a difference, whatever their verdict.
pub fn count_with_open_difference(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    Ok(on_db!(db, |conn| Unprepared(
        issues::table
            .filter(issues::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>("issues.state = 'open'"))
            .filter(issues::code.eq_any(IssueCode::matching(IssueCode::is_difference)))
            .select(sql::<BigInt>(
                "count(DISTINCT issues.channel || '/' || issues.external_order_id)"
            ))
    )
    .get_result(conn))?)
}

/// The creation times of pending messages; a sample if there are many.
pub fn waiting(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<db::Timestamp>, DbError> {
    let found = on_db!(db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        // The predicate and sort order must match the index `outbox_by_due`. Otherwise another
        // tenant's backlog makes PostgreSQL scan the whole table.
        .filter(sql::<Bool>("outbox.state IN ('waiting', 'leased')"))
        .order((outbox::destination, outbox::state, outbox::next_attempt_at))
        .select(outbox::created_at)
        .limit(SAMPLE)
        .load(conn));
    Ok(found?)
}
