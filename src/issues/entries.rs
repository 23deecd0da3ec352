//! Reads the stored issues as entries of the list that operators see.
//!
//! An *entry* is all open issues of one order, or one issue about a shop as a whole. The entry's
//! newest issue *represents* it: that issue gives the entry its id and its place in the list.

use std::collections::{BTreeSet, HashMap, HashSet};

use connector::shop::Summary;
use diesel::dsl::sql;
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::Bool;

use super::stored::{IssueRow, is_open, open_rows_of_order};
use super::{Issue, IssueCode};
use crate::db::schema::{issues, orders};
use crate::db::{Db, DbError, Timestamp, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::store::shop::OrderKey;

/// An entry of the list: the open issues of one order, or one issue about a shop as a whole.
#[derive(Clone, Debug)]
pub struct ShopIssues {
    /// When the newest issue was raised.
    pub since: Timestamp,
    /// The id of the newest issue. Resolving that issue resolves the whole entry.
    pub issue_id: String,
    /// The code of the newest issue.
    pub newest: IssueCode,
    /// The channel of the shop.
    pub channel: String,
    /// The shop's id of the order.
    pub external_order_id: Option<String>,
    /// Our id of the order, if it was imported.
    pub order_id: Option<OrderId>,
    /// The issues, never empty: those about refunds last, otherwise oldest first.
    pub issues: Vec<Issue>,
    /// How an operator recognises the order.
    pub summary: Summary,
}

impl ShopIssues {
    /// The code of the most important issue, which is the first.
    #[must_use]
    pub fn code(&self) -> IssueCode {
        self.issues[0].code
    }

    /// The texts of all issues, as one paragraph.
    #[must_use]
    pub fn text(&self) -> String {
        self.issues
            .iter()
            .map(Issue::text)
            .filter(|text| !text.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// The issues that only an answer closes.
    pub fn questions(&self) -> impl Iterator<Item = &Issue> {
        self.issues.iter().filter(|issue| issue.code.is_question())
    }

    /// Whether an operator can resolve the entry by importing its order as it is.
    #[must_use]
    pub fn allows_import(&self) -> bool {
        let is_imported = self.order_id.is_some();
        !is_imported && self.issues.iter().any(|issue| issue.code.allows_import())
    }
}

/// The columns `channel` and `external_order_id`, by which a tenant's issues name their order.
type ChannelAndExternalId = (String, Option<String>);

/// Up to `limit` entries of a tenant, newest first. `after` is the `since` and the `issue_id` of
/// the last entry of the previous page.
///
/// This takes several queries, so the caller should run it in one snapshot of the database.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<(Timestamp, &str)>,
    limit: i64,
) -> Result<Vec<ShopIssues>, DbError> {
    let representatives: Vec<IssueRow> = on_db!(&mut *db, conn => {
        let mut query = issues::table
            .filter(issues::tenant_id.eq(tenant_id))
            .filter(is_open())
            .filter(represents_entry())
            .select(IssueRow::as_select())
            .into_boxed();

        if let Some((since, issue_id)) = after {
            let is_older = issues::created_at.lt(since);
            let loses_tie = issues::created_at.eq(since).and(issues::issue_id.lt(issue_id));
            query = query.filter(is_older.or(loses_tie));
        }

        query
            .order((issues::created_at.desc(), issues::issue_id.desc()))
            .limit(limit)
            .load(conn)
    })?;

    load_entries(db, tenant_id, &representatives)
}

/// The entry of one order. `None` if the order has no open issue.
pub fn open_of_order(db: &mut Db, key: &OrderKey) -> Result<Option<ShopIssues>, DbError> {
    let newest = open_rows_of_order(db, key)?
        .into_iter()
        .max_by_key(|row| (row.created_at, row.issue_id.clone()));
    let Some(newest) = newest else {
        return Ok(None);
    };

    Ok(load_entries(db, &key.tenant_id, &[newest])?.pop())
}

/// Our id of the order that an issue is about. `None` if there is no such issue, or if the issue is
/// not about an imported order.
pub fn order_of(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
) -> Result<Option<OrderId>, DbError> {
    let rows: Vec<IssueRow> = on_db!(&mut *db, conn => issues::table
        .find((tenant_id, issue_id))
        .select(IssueRow::as_select())
        .load(conn))?;

    let entry = load_entries(db, tenant_id, &rows)?.pop();
    Ok(entry.and_then(|entry| entry.order_id))
}

/// Since when each of a tenant's `limit` oldest entries has waited.
pub fn oldest(db: &mut Db, tenant_id: &TenantId, limit: i64) -> Result<Vec<Timestamp>, DbError> {
    Ok(on_db!(db, conn => issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .filter(represents_entry())
        .select(issues::created_at)
        .order(issues::created_at)
        .limit(limit)
        .load(conn))?)
}

/// Counts the orders of a tenant whose open issues all meet a condition. For example, an order with
/// a refund issue and a payment issue does not count for [`IssueCode::is_about_refund`].
pub fn count_only(
    db: &mut Db,
    tenant_id: &TenantId,
    condition: fn(IssueCode) -> bool,
) -> Result<i64, DbError> {
    let open_issues: Vec<(ChannelAndExternalId, IssueCode)> = on_db!(db, conn => issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .select(((issues::channel, issues::external_order_id), issues::code))
        .load(conn))?;

    let mut with_matching_issue = HashSet::new();
    let mut with_other_issue = HashSet::new();
    for (order, code) in open_issues {
        if condition(code) {
            with_matching_issue.insert(order);
        } else {
            with_other_issue.insert(order);
        }
    }

    let count = with_matching_issue.difference(&with_other_issue).count();
    Ok(i64::try_from(count).unwrap_or(i64::MAX))
}

/// The SQL condition that an open issue represents its entry: the issue has a cause of its own, and
/// its order has no later open issue with a cause of its own. The id breaks a tie in time.
fn represents_entry() -> SqlLiteral<Bool> {
    let this_has_own_cause = has_own_cause("issues");
    let later_has_own_cause = has_own_cause("later");

    sql(&format!(
        "{this_has_own_cause} AND NOT EXISTS (\
            SELECT 1 FROM issues AS later \
            WHERE later.tenant_id = issues.tenant_id \
            AND later.channel = issues.channel \
            AND later.external_order_id = issues.external_order_id \
            AND later.state = 'open' \
            AND (later.created_at > issues.created_at \
                OR (later.created_at = issues.created_at AND later.issue_id > issues.issue_id)) \
            AND {later_has_own_cause})"
    ))
}

/// The SQL condition that the issue with this table alias has a cause of its own.
///
/// Only one kind of issue has none: a payment that waits for an order which the ERP has rejected,
/// or has yet to confirm. The rejection is listed as a dead letter, and the payment follows the
/// order by itself. If an operator gives the order up, the payment needs a decision after all.
fn has_own_cause(alias: &str) -> String {
    let waiting_payment = IssueCode::PaymentAwaitingOrder;

    format!(
        "NOT EXISTS (\
            SELECT 1 FROM orders AS cause \
            WHERE {alias}.code = '{waiting_payment}' \
            AND cause.tenant_id = {alias}.tenant_id \
            AND cause.channel = {alias}.channel \
            AND cause.external_order_id = {alias}.external_order_id \
            AND cause.status IN ('rejected', 'accepted') \
            AND cause.given_up_at IS NULL)"
    )
}

/// Loads the whole entry of each of these issues, with three queries for all of them together.
fn load_entries(
    db: &mut Db,
    tenant_id: &TenantId,
    representatives: &[IssueRow],
) -> Result<Vec<ShopIssues>, DbError> {
    let channels: BTreeSet<&str> = representatives
        .iter()
        .map(|row| row.channel.as_str())
        .collect();
    let external_ids: Vec<&str> = representatives
        .iter()
        .filter_map(|row| row.external_order_id.as_deref())
        .collect();

    let mut open_rows: Vec<IssueRow> = on_db!(&mut *db, conn => Unprepared(issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .filter(issues::external_order_id.eq_any(&external_ids))
        .select(IssueRow::as_select()))
        .load(conn))?;
    // Issues about refunds are less urgent, so they come last. Otherwise the oldest comes first.
    open_rows.sort_by_key(|row| (row.code.is_about_refund(), row.created_at));

    let order_ids = load_order_ids(db, tenant_id, &channels, &external_ids)?;

    representatives
        .iter()
        .map(|representative| assemble_entry(representative, &open_rows, &order_ids))
        .collect()
}

/// Finds our ids of the orders that issues name by these channels and external ids.
fn load_order_ids(
    db: &mut Db,
    tenant_id: &TenantId,
    channels: &BTreeSet<&str>,
    external_ids: &[&str],
) -> Result<HashMap<ChannelAndExternalId, OrderId>, DbError> {
    type NamedOrder = (ChannelAndExternalId, OrderId);

    let by_external_id: Vec<NamedOrder> = on_db!(&mut *db, conn => Unprepared(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::channel.eq_any(channels))
        .filter(orders::external_order_id.eq_any(external_ids))
        .select(((orders::channel, orders::external_order_id), orders::order_id)))
        .load(conn))?;

    // If an order has no external id, its issues have our own id in that column.
    let by_own_id: Vec<NamedOrder> = on_db!(db, conn => Unprepared(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(external_ids))
        .filter(orders::external_order_id.is_null())
        .select(((orders::channel, orders::order_id.nullable()), orders::order_id)))
        .load(conn))?;

    Ok(by_external_id.into_iter().chain(by_own_id).collect())
}

/// Builds the entry that an issue represents. `open_rows` and `order_ids` cover several orders, and
/// the entry takes what belongs to its own.
fn assemble_entry(
    representative: &IssueRow,
    open_rows: &[IssueRow],
    order_ids: &HashMap<ChannelAndExternalId, OrderId>,
) -> Result<ShopIssues, DbError> {
    let channel = &representative.channel;
    let external_order_id = &representative.external_order_id;

    let mut rows: Vec<&IssueRow> = open_rows
        .iter()
        .filter(|row| row.channel == *channel && row.external_order_id == *external_order_id)
        .collect();
    // No rows were loaded for an issue about the shop as a whole, or for an order whose issues are
    // all closed. The representative is then the entry's only issue.
    if rows.is_empty() {
        rows.push(representative);
    }

    let issues = rows
        .iter()
        .map(|row| row.issue())
        .collect::<Result<Vec<Issue>, DbError>>()?;
    let first_readable_summary = rows
        .iter()
        .filter_map(|row| row.summary.as_deref())
        .find_map(|json| serde_json::from_str::<Summary>(json).ok());
    let order_id = order_ids.get(&(channel.clone(), external_order_id.clone()));

    Ok(ShopIssues {
        since: representative.created_at,
        issue_id: representative.issue_id.clone(),
        newest: representative.code,
        channel: channel.clone(),
        external_order_id: external_order_id.clone(),
        order_id: order_id.cloned(),
        issues,
        summary: first_readable_summary.unwrap_or_default(),
    })
}
