//! Reads the open rows of the table `issues` for the list that operators see.

use std::collections::{BTreeSet, HashMap, HashSet};

use connector::shop::Summary;
use diesel::prelude::*;

use super::legacy::has_own_cause;
use super::stored::{IssueRow, is_open, open_rows_of_order};
use super::{Issue, IssueCode};
use crate::access::api_key::Scope;
use crate::connections::connectors;
use crate::connections::shop::OrderKey;
use crate::db::schema::{issues, orders};
use crate::db::{Db, DbError, Timestamp, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::orders::rows::order_check::unbooked;

/// An open issue of the table `issues`, with the names of its order.
#[derive(Clone, Debug)]
pub struct StoredIssue {
    /// The id by which an operator resolves the issue.
    pub issue_id: String,
    /// When the issue was raised.
    pub since: Timestamp,
    /// What is wrong.
    pub issue: Issue,
    /// The channel of the shop.
    pub channel: String,
    /// The shop's id of the order. `None` if the issue is about the shop as a whole.
    pub external_order_id: Option<String>,
    /// Our id of the order, if it was imported.
    pub order_id: Option<OrderId>,
    /// How an operator recognises the order.
    pub summary: Summary,
    /// Whether the issue is about a payment that follows a refund whose own issue is still open.
    pub waits_for_refund: bool,
}

impl StoredIssue {
    /// The key of the issue's order, imported or not. `None` if the issue is about a whole shop.
    #[must_use]
    pub fn order_key(&self, tenant_id: &TenantId) -> Option<OrderKey> {
        let external_order_id = self.external_order_id.as_deref()?;
        Some(OrderKey::new(tenant_id, &self.channel, external_order_id))
    }

    /// Removes what the issue says about the customer, for a caller who may not read orders: the
    /// name, and the old and new values of a change, which can be addresses.
    pub(crate) fn hide_customer(&mut self) {
        self.summary.customer = None;

        let had_whole_text = self.issue.remove_whole_text();
        let params = &mut self.issue.params;
        if !params.changes.is_empty() || had_whole_text {
            params.changes.clear();
            params.value = Some(format!(
                "(the details need the scope {})",
                Scope::OrdersRead
            ));
        }
    }

    /// Whether an operator can resolve the issue by importing its order as it is.
    #[must_use]
    pub fn allows_import(&self) -> bool {
        let is_imported = self.order_id.is_some();
        !is_imported && self.issue.code.allows_import()
    }
}

/// The columns `channel` and `external_order_id`, by which a tenant's issues name their order.
type ChannelAndExternalId = (String, Option<String>);

/// Up to `limit` listed issues of a tenant, newest first. `after` is the `since` and the `issue_id`
/// of the last issue of the previous page.
///
/// This takes several queries, so the caller should run it in one snapshot of the database.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<(Timestamp, &str)>,
    limit: i64,
) -> Result<Vec<StoredIssue>, DbError> {
    let rows: Vec<IssueRow> = on_db!(&mut *db, |conn| {
        let mut query = issues::table
            .filter(issues::tenant_id.eq(tenant_id))
            .filter(is_open())
            .filter(has_own_cause(tenant_id))
            .select(IssueRow::as_select())
            .into_boxed();

        if let Some((since, issue_id)) = after {
            let is_older = issues::created_at.lt(since);
            let loses_tie = issues::created_at
                .eq(since)
                .and(issues::issue_id.lt(issue_id));
            query = query.filter(is_older.or(loses_tie));
        }

        query
            .order((issues::created_at.desc(), issues::issue_id.desc()))
            .limit(limit)
            .load(conn)
    })?;

    with_their_orders(db, tenant_id, rows)
}

/// All open issues of one order, oldest first. Those about refunds are less urgent, and come last.
pub fn open_of_order(db: &mut Db, key: &OrderKey) -> Result<Vec<StoredIssue>, DbError> {
    let mut rows = open_rows_of_order(db, key)?;
    rows.sort_by_key(|row| (row.code.is_about_refund(), row.created_at));

    with_their_orders(db, &key.tenant_id, rows)
}

/// The issue with this id, if it is open.
pub fn find_open(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
) -> Result<Option<StoredIssue>, DbError> {
    let rows: Vec<IssueRow> = on_db!(&mut *db, |conn| issues::table
        .find((tenant_id, issue_id))
        .filter(is_open())
        .select(IssueRow::as_select())
        .load(conn))?;

    Ok(with_their_orders(db, tenant_id, rows)?.pop())
}

/// Since when each of a tenant's `limit` oldest listed issues has waited.
pub fn oldest(db: &mut Db, tenant_id: &TenantId, limit: i64) -> Result<Vec<Timestamp>, DbError> {
    Ok(on_db!(db, |conn| issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .filter(has_own_cause(tenant_id))
        .select(issues::created_at)
        .order(issues::created_at)
        .limit(limit)
        .load(conn))?)
}

/// Counts the listed issues of a tenant whose code meets a condition.
pub fn count(
    db: &mut Db,
    tenant_id: &TenantId,
    condition: fn(IssueCode) -> bool,
) -> Result<i64, DbError> {
    let codes = IssueCode::matching(condition);

    Ok(on_db!(db, |conn| issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .filter(has_own_cause(tenant_id))
        .filter(issues::code.eq_any(&codes))
        .count()
        .get_result(conn))?)
}

/// Adds to each row what is known of its order, with three queries for all rows together.
fn with_their_orders(
    db: &mut Db,
    tenant_id: &TenantId,
    rows: Vec<IssueRow>,
) -> Result<Vec<StoredIssue>, DbError> {
    if rows.is_empty() {
        return Ok(Vec::new());
    }

    let channels: BTreeSet<&str> = rows.iter().map(|row| row.channel.as_str()).collect();
    let external_ids: Vec<&str> = rows
        .iter()
        .filter_map(|row| row.external_order_id.as_deref())
        .collect();
    let order_ids = load_order_ids(db, tenant_id, &channels, &external_ids)?;
    let with_waiting_refund = orders_with_waiting_refund(db, tenant_id, &external_ids)?;

    let mut stored = Vec::new();
    for row in rows {
        let order = (row.channel.clone(), row.external_order_id.clone());
        let is_waiting_payment = row.code == IssueCode::PaymentAwaitingRefund;
        let summary = row.summary.as_deref().map(serde_json::from_str::<Summary>);

        stored.push(StoredIssue {
            issue: row.issue()?,
            issue_id: row.issue_id,
            since: row.created_at,
            channel: row.channel,
            external_order_id: row.external_order_id,
            order_id: order_ids.get(&order).cloned(),
            summary: summary.and_then(Result::ok).unwrap_or_default(),
            waits_for_refund: is_waiting_payment && with_waiting_refund.contains(&order),
        });
    }

    warn_if_unpaid(db, tenant_id, &mut stored)?;
    Ok(stored)
}

/// Marks the issues that advise returning money which may never have arrived.
fn warn_if_unpaid(
    db: &mut Db,
    tenant_id: &TenantId,
    issues: &mut [StoredIssue],
) -> Result<(), DbError> {
    if !issues.iter().any(|one| one.issue.code.may_return_money()) {
        return Ok(());
    }

    let bookkeeping = connectors::bookkeeping_of(db, tenant_id)?;
    for stored in issues {
        if stored.issue.code.may_return_money()
            && let Some(order_id) = &stored.order_id
        {
            stored.issue.params.may_be_unpaid =
                unbooked::may_be_unpaid(db, tenant_id, &bookkeeping, order_id)?;
        }
    }
    Ok(())
}

/// Those of these orders that have an open issue about a refund which waits for its details.
fn orders_with_waiting_refund(
    db: &mut Db,
    tenant_id: &TenantId,
    external_ids: &[&str],
) -> Result<HashSet<ChannelAndExternalId>, DbError> {
    let found: Vec<ChannelAndExternalId> = on_db!(db, |conn| Unprepared(
        issues::table
            .filter(issues::tenant_id.eq(tenant_id))
            .filter(is_open())
            .filter(issues::external_order_id.eq_any(external_ids))
            .filter(issues::code.eq(IssueCode::RefundAwaitingDetails))
            .select((issues::channel, issues::external_order_id))
    )
    .load(conn))?;

    Ok(found.into_iter().collect())
}

/// Finds our ids of the orders that issues name by these channels and external ids.
fn load_order_ids(
    db: &mut Db,
    tenant_id: &TenantId,
    channels: &BTreeSet<&str>,
    external_ids: &[&str],
) -> Result<HashMap<ChannelAndExternalId, OrderId>, DbError> {
    type NamedOrder = (ChannelAndExternalId, OrderId);

    let by_external_id: Vec<NamedOrder> = on_db!(&mut *db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::channel.eq_any(channels))
            .filter(orders::external_order_id.eq_any(external_ids))
            .select((
                (orders::channel, orders::external_order_id),
                orders::order_id
            ))
    )
    .load(conn))?;

    // If an order has no external id, its issues have our own id in that column.
    let by_own_id: Vec<NamedOrder> = on_db!(db, |conn| Unprepared(
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(external_ids))
            .filter(orders::external_order_id.is_null())
            .select((
                (orders::channel, orders::order_id.nullable()),
                orders::order_id
            ))
    )
    .load(conn))?;

    Ok(by_external_id.into_iter().chain(by_own_id).collect())
}
