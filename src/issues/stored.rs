//! The table `issues`: what needs an operator about a shop or an order.
//!
//! The service raises an issue by inserting a row, and deletes the row when the cause is gone. An
//! operator can close the issue instead. A closed issue is never reopened, so it keeps the same
//! cause from being listed again. Money that is booked by closing an issue is stored with the order.

use diesel::dsl::{exists, sql};
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Integer};

use super::{Issue, IssueCode};
use crate::connections::shop::{OrderKey, Shop};
use crate::db::schema::issues;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::orders::rows::order::OrderRow;
use crate::{load_skip_locked, of_order, on_db, text_enum};

text_enum! {
    /// Whether an issue still needs an operator.
    pub enum IssueState {
        /// The issue is listed.
        Open = "open",
        /// An operator has dealt with the issue.
        Closed = "closed",
    }
}

/// A row of the table `issues`.
#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = issues, treat_none_as_default_value = false)]
pub(super) struct IssueRow {
    pub(super) tenant_id: TenantId,
    pub(super) issue_id: String,
    pub(super) channel: String,
    /// `None` if the issue is about the shop as a whole.
    pub(super) external_order_id: Option<String>,
    pub(super) code: IssueCode,
    pub(super) subject: String,
    /// The issue's [`Params`](super::Params), as JSON.
    pub(super) params: String,
    /// How an operator recognises the order: a [`Summary`](connector::shop::Summary), as JSON.
    pub(super) summary: Option<String>,
    pub(super) state: IssueState,
    pub(super) created_at: Timestamp,
    /// When the order was last read for this issue. A later change of the order triggers a recheck.
    pub(super) checked_at: Timestamp,
}

impl IssueRow {
    /// The row of a new, open issue about a shop as a whole.
    pub(super) fn about_shop(
        tenant_id: &TenantId,
        channel: &str,
        issue: &Issue,
        now: Timestamp,
    ) -> IssueRow {
        IssueRow {
            tenant_id: tenant_id.clone(),
            issue_id: format!("iss_{}", uuid::Uuid::now_v7().simple()),
            channel: channel.to_owned(),
            external_order_id: None,
            code: issue.code,
            subject: issue.subject.clone(),
            params: to_json(&issue.params),
            summary: None,
            state: IssueState::Open,
            created_at: now,
            checked_at: now,
        }
    }

    /// The row of a new, open issue about an order.
    pub(super) fn about_order(key: &OrderKey, issue: &Issue, now: Timestamp) -> IssueRow {
        IssueRow {
            external_order_id: Some(key.external_order_id.clone()),
            ..IssueRow::about_shop(&key.tenant_id, &key.channel, issue, now)
        }
    }

    /// The issue that the row stores.
    pub(super) fn issue(&self) -> Result<Issue, DbError> {
        let Ok(params) = serde_json::from_str(&self.params) else {
            let message = format!("the parameters of issue {} are not valid", self.issue_id);
            return Err(DbError::Bug(message));
        };

        Ok(Issue {
            code: self.code,
            subject: self.subject.clone(),
            params,
        })
    }

    /// Whether the row stores this issue. Code and subject identify an issue, whatever its
    /// parameters are.
    pub(super) fn is(&self, issue: &Issue) -> bool {
        self.code == issue.code && self.subject == issue.subject
    }
}

/// The text that the column `params` or `summary` stores for a value.
pub(super) fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("a struct of strings is serializable")
}

/// The predicate of the partial index `issues_open`. A query must repeat the predicate to use the
/// index.
pub(super) fn is_open() -> SqlLiteral<Bool> {
    sql("issues.state = 'open'")
}

/// Stores a new row.
pub(super) fn insert(db: &mut Db, row: &IssueRow) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::insert_into(issues::table)
        .values(row)
        .execute(conn))?;
    Ok(())
}

/// Gives a row the text of an issue with the same code and subject, if that has another remedy.
pub(super) fn reword(db: &mut Db, row: &IssueRow, issue: &Issue) -> Result<(), DbError> {
    if row.issue()?.params.detail != issue.params.detail {
        let params = to_json(&issue.params);
        let stored = issues::table.find((&row.tenant_id, &row.issue_id));
        on_db!(db, |conn| diesel::update(stored)
            .set(issues::params.eq(&params))
            .execute(conn))?;
    }
    Ok(())
}

/// Deletes a row, unless an operator has closed its issue since the row was read.
pub(super) fn delete(db: &mut Db, row: &IssueRow) -> Result<(), DbError> {
    let unchanged_row = issues::table
        .find((&row.tenant_id, &row.issue_id))
        .filter(issues::state.eq(row.state));
    on_db!(db, |conn| diesel::delete(unchanged_row).execute(conn))?;
    Ok(())
}

/// Stops an order's closed issues from expiring, so that the operator's decisions stay in force.
pub fn keep_forever(db: &mut Db, key: &OrderKey) -> Result<(), DbError> {
    let update =
        diesel::update(of_order!(issues, key)).set(issues::forget_at.eq(None::<Timestamp>));
    on_db!(db, |conn| update.execute(conn))?;
    Ok(())
}

/// Deletes up to `limit` closed issues that have expired, in the caller's transaction, and returns
/// how many it deleted. It skips locked rows.
pub fn delete_expired(
    db: &mut Db,
    tenant_id: &TenantId,
    now: Timestamp,
    limit: i64,
) -> Result<usize, DbError> {
    let of_tenant = issues::table.filter(issues::tenant_id.eq(tenant_id));
    let expired = of_tenant
        .filter(issues::forget_at.le(now))
        .order(issues::forget_at)
        .limit(limit);
    let ids: Vec<String> = load_skip_locked!(&mut *db, expired.select(issues::issue_id))?;
    if ids.is_empty() {
        return Ok(0);
    }

    let delete = diesel::delete(of_tenant.filter(issues::issue_id.eq_any(&ids)));
    Ok(on_db!(db, |conn| delete.execute(conn))?)
}

/// The rows of an order's issues, including closed ones.
pub(super) fn rows_of_order(db: &mut Db, key: &OrderKey) -> Result<Vec<IssueRow>, DbError> {
    Ok(on_db!(db, |conn| of_order!(issues, key)
        .select(IssueRow::as_select())
        .load(conn))?)
}

/// The rows of an order's open issues.
pub(super) fn open_rows_of_order(db: &mut Db, key: &OrderKey) -> Result<Vec<IssueRow>, DbError> {
    let mut rows = rows_of_order(db, key)?;
    rows.retain(|row| row.state == IssueState::Open);
    Ok(rows)
}

/// The issue and the state that each of these rows stores.
pub(super) fn issues_in(rows: &[IssueRow]) -> Result<Vec<(Issue, IssueState)>, DbError> {
    rows.iter()
        .map(|row| Ok((row.issue()?, row.state)))
        .collect()
}

/// The issues of an order, including closed ones.
pub fn of_order(db: &mut Db, key: &OrderKey) -> Result<Vec<(Issue, IssueState)>, DbError> {
    issues_in(&rows_of_order(db, key)?)
}

/// Whether an order has an issue with this code, open or closed. The answer is always `false` for
/// an order without an external id, so ask only about the inbox's codes.
pub(crate) fn exists_for(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    code: IssueCode,
) -> Result<bool, DbError> {
    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(false);
    };

    let with_code = of_order!(issues, key).filter(issues::code.eq(code));
    Ok(on_db!(db, |conn| diesel::select(exists(with_code))
        .get_result(conn))?)
}

/// The shop's ids of up to `limit` orders that have an open issue with one of these codes. The
/// choice is random, so that orders whose issue never ends do not starve the others.
pub fn orders_with(
    db: &mut Db,
    shop: &Shop,
    codes: &[IssueCode],
    limit: i64,
) -> Result<Vec<String>, DbError> {
    let external_order_ids: Vec<Option<String>> = on_db!(db, |conn| issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(is_open())
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::code.eq_any(codes))
        .group_by(issues::external_order_id)
        .select(issues::external_order_id)
        .order(sql::<Integer>("random()"))
        .limit(limit)
        .load(conn))?;

    // An issue about the shop as a whole names no order.
    Ok(external_order_ids.into_iter().flatten().collect())
}
