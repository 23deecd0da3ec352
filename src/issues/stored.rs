//! The table `issues`: what needs an operator about the orders of shops.
//!
//! The inbox raises an issue and deletes it when its cause is gone. An operator can close it
//! instead. A closed issue is never reopened, and the inbox treats it as a fact: for example, it
//! does not send a refund whose issue is closed.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use connector::shop::Summary;
use diesel::dsl::{exists, sql};
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Integer};

use super::{Issue, IssueCode, Params};
use crate::db::schema::{issues, operations, orders};
use crate::db::{Db, DbError, Timestamp, Unprepared};
use crate::id::{OrderId, TenantId};
use crate::store::audit_log::{self, Decision};
use crate::store::order::OrderRow;
use crate::store::shop::events::{self, Event, Source, of_order};
use crate::store::shop::{self, OrderKey, Shop, snapshots};
use crate::{on_db, text_enum};

text_enum! {
    /// Whether an issue still needs an operator.
    pub enum State {
        /// It is listed.
        Open = "open",
        /// An operator has dealt with it.
        Closed = "closed",
    }
}

#[derive(Clone, Debug, Queryable, Selectable, Insertable)]
#[diesel(table_name = issues, treat_none_as_default_value = false)]
pub(super) struct Row {
    pub(super) tenant_id: TenantId,
    pub(super) issue_id: String,
    pub(super) channel: String,
    pub(super) external_order_id: Option<String>,
    pub(super) code: IssueCode,
    pub(super) subject: String,
    pub(super) params: String,
    pub(super) summary: Option<String>,
    pub(super) state: State,
    pub(super) created_at: Timestamp,
    pub(super) checked_at: Timestamp,
}

impl Row {
    pub(super) fn new(event: &Event, issue: &Issue, now: Timestamp) -> Row {
        Row {
            tenant_id: event.tenant_id.clone(),
            issue_id: events::new_id(),
            channel: event.channel.clone(),
            external_order_id: event.external_order_id.clone(),
            code: issue.code,
            subject: issue.subject.clone(),
            params: to_json(&issue.params),
            summary: None,
            state: State::Open,
            created_at: now,
            checked_at: now,
        }
    }

    pub(super) fn issue(&self) -> Result<Issue, DbError> {
        let params = serde_json::from_str(&self.params).map_err(|_| {
            DbError::Bug(format!(
                "the parameters of issue {} are not valid",
                self.issue_id
            ))
        })?;
        Ok(Issue {
            code: self.code,
            subject: self.subject.clone(),
            params,
        })
    }

    pub(super) fn is(&self, issue: &Issue) -> bool {
        self.code == issue.code && self.subject == issue.subject
    }

    fn order_key(&self) -> Option<OrderKey> {
        Some(OrderKey::new(
            &self.tenant_id,
            &self.channel,
            self.external_order_id.as_deref()?,
        ))
    }
}

pub(super) fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("a struct of strings is serializable")
}

/// The predicate of the partial index `issues_open`. A query must repeat it to use it.
pub(super) fn is_open() -> SqlLiteral<Bool> {
    sql("issues.state = 'open'")
}

/// Selects the newest open issue of each order, which represents the order in the list.
fn is_newest_of_order() -> SqlLiteral<Bool> {
    sql(&format!(
        "{} AND NOT EXISTS (SELECT 1 FROM issues AS later WHERE later.tenant_id = issues.tenant_id \
         AND later.channel = issues.channel AND later.external_order_id = issues.external_order_id \
         AND later.state = 'open' AND (later.created_at > issues.created_at \
         OR (later.created_at = issues.created_at AND later.issue_id > issues.issue_id)) AND {})",
        has_own_cause("issues"),
        has_own_cause("later"),
    ))
}

/// The SQL that leaves out a payment which only waits for its order: the rejection is the issue.
fn has_own_cause(issue: &str) -> String {
    format!(
        "NOT EXISTS (SELECT 1 FROM orders AS cause WHERE {issue}.code = '{}' AND cause.tenant_id = {issue}.tenant_id \
         AND cause.channel = {issue}.channel AND cause.external_order_id = {issue}.external_order_id \
         AND cause.status IN ('rejected', 'accepted') AND cause.given_up_at IS NULL)",
        IssueCode::PaymentAwaitingOrder
    )
}

pub(super) fn rows_of_order(db: &mut Db, key: &OrderKey) -> Result<Vec<Row>, DbError> {
    Ok(on_db!(db, conn => of_order!(issues, key).select(Row::as_select()).load(conn))?)
}

pub(super) fn insert(db: &mut Db, row: &Row) -> Result<(), DbError> {
    on_db!(db, conn => diesel::insert_into(issues::table).values(row).execute(conn))?;
    Ok(())
}

/// Deletes a row, unless an operator has closed it since it was read.
pub(super) fn delete(db: &mut Db, row: &Row) -> Result<(), DbError> {
    let unchanged = issues::table
        .find((&row.tenant_id, &row.issue_id))
        .filter(issues::state.eq(row.state));
    on_db!(db, conn => diesel::delete(unchanged).execute(conn))?;
    Ok(())
}

/// The issues of an order, including closed ones.
pub fn of_order(db: &mut Db, key: &OrderKey) -> Result<Vec<(Issue, State)>, DbError> {
    rows_of_order(db, key)?
        .iter()
        .map(|row| Ok((row.issue()?, row.state)))
        .collect()
}

/// The latest decision by which an operator has accepted a difference of an order.
pub fn acceptance(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Option<Decision>, DbError> {
    let rows = rows_of_order(db, &OrderKey::of_issues(tenant_id, order))?;
    let closed = rows
        .into_iter()
        .filter(|row| row.state == State::Closed && row.code.is_difference());
    let targets: Vec<String> = closed
        .map(|row| row.issue_id)
        .chain([order.order_id.to_string()])
        .collect();
    let mut decisions = audit_log::about(db, tenant_id, &targets)?
        .into_iter()
        .map(|(_, decision)| decision);
    Ok(decisions.rfind(|decision| ["accept", "done"].contains(&decision.decision.as_str())))
}

/// Makes `raised` the issues of the event's order, inside the caller's transaction.
///
/// Of an imported order, only the inbox's own codes are affected. A closed issue stays closed. One
/// that is not raised any more is deleted, unless it is closed and permanent. `checked_at` is when
/// the facts were read: a later change of the order triggers a recheck.
pub fn replace(
    db: &mut Db,
    event: &Event,
    raised: &[Issue],
    summary: &Summary,
    is_imported: bool,
    checked_at: Timestamp,
) -> Result<(), DbError> {
    let Some(key) = event.order_key() else {
        return Ok(());
    };
    let mut stored = rows_of_order(db, &key)?;
    let is_affected = |code: IssueCode| code.is_of_inbox() || !is_imported;
    stored.retain(|row| is_affected(row.code));
    for row in &stored {
        match (raised.iter().find(|issue| row.is(issue)), row.state) {
            (Some(issue), State::Open) => {
                let open = issues::table
                    .find((&row.tenant_id, &row.issue_id))
                    .filter(is_open());
                let values = (
                    issues::params.eq(to_json(&issue.params)),
                    issues::summary.eq(to_json(summary)),
                    issues::checked_at.eq(checked_at),
                );
                on_db!(&mut *db, conn => diesel::update(open).set(values).execute(conn))?;
            }
            (Some(_), State::Closed) => {}
            (None, State::Closed) if row.code.is_permanent() => {}
            (None, _) => delete(db, row)?,
        }
    }
    let new: Vec<&Issue> = raised
        .iter()
        .filter(|issue| is_affected(issue.code) && !stored.iter().any(|row| row.is(issue)))
        .collect();
    if new.is_empty() {
        return Ok(());
    }
    let now = db.now()?;
    for issue in new {
        insert(
            db,
            &Row {
                summary: Some(to_json(summary)),
                checked_at,
                ..Row::new(event, issue, now)
            },
        )?;
    }
    Ok(())
}

/// Raises one issue and leaves the others alone. Does nothing if one with this code is open for
/// the same order, or for the same shop if the event has no order.
pub fn raise(db: &mut Db, event: &Event, issue: &Issue) -> Result<(), DbError> {
    let open: Vec<Option<String>> = on_db!(&mut *db, conn => issues::table
        .filter(issues::tenant_id.eq(&event.tenant_id))
        .filter(is_open())
        .filter(issues::channel.eq(&event.channel))
        .filter(issues::code.eq(issue.code))
        .filter(issues::external_order_id.eq(&event.external_order_id).or(issues::external_order_id.is_null()))
        .select(issues::external_order_id)
        .load(conn))?;
    if open.contains(&event.external_order_id) {
        return Ok(());
    }
    let row = Row::new(event, issue, db.now()?);
    insert(db, &row)
}

/// What an operator decides about the issues of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// Evaluate the order again.
    Retry,
    /// Import the order although it is not known to be a purchase.
    Import,
    /// The operator has done what was needed. Differences stay open, unless there is nothing else.
    Close,
    /// The operator accepts the differences between the shop and the ERP. Other issues stay open.
    Accept,
}

/// The id of the imported order that an issue is about.
pub fn order_of(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
) -> Result<Option<OrderId>, DbError> {
    let row = issues::table.find((tenant_id, issue_id));
    let rows: Vec<Row> = on_db!(&mut *db, conn => row.select(Row::as_select()).load(conn))?;
    Ok(entries(db, tenant_id, &rows)?
        .pop()
        .and_then(|entry| entry.order_id))
}

/// Applies an operator's decision inside the caller's transaction. Returns `false` if the issue is
/// not open. What is closed is remembered for at least `retention`.
pub fn resolve(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
    resolution: Resolution,
    retention: Duration,
) -> Result<bool, DbError> {
    let open = issues::table.find((tenant_id, issue_id)).filter(is_open());
    let Some(row) =
        on_db!(&mut *db, conn => open.select(Row::as_select()).first::<Row>(conn).optional())?
    else {
        return Ok(false);
    };
    let forget_at = db.now()? + retention;
    match (resolution, row.order_key()) {
        (Resolution::Retry, Some(key)) => evaluate_again(db, &key, Source::Recheck)?,
        (Resolution::Import, Some(key)) => evaluate_again(db, &key, Source::Import)?,
        (Resolution::Close | Resolution::Accept, Some(key)) => {
            return close_order(db, &key, resolution, row.created_at, forget_at);
        }
        (Resolution::Close, None) => return close(db, &row, forget_at),
        (Resolution::Accept, None) => return Ok(false),
        // Without an order there is nothing to evaluate.
        (Resolution::Retry | Resolution::Import, None) => {}
    }
    Ok(true)
}

/// Queues an event about an order, unless its channel has no shop that would process it.
pub(super) fn evaluate_again(db: &mut Db, key: &OrderKey, source: Source) -> Result<(), DbError> {
    match shop::find(db, &key.tenant_id, &key.channel)? {
        Some(_) => events::enqueue(db, key, source, String::new()),
        None => Ok(()),
    }
}

/// Closes either the differences of an order or its other issues. Those raised after `shown_at` stay:
/// the operator has not seen them, and closing one would keep its payment or refund from the ERP.
fn close_order(
    db: &mut Db,
    key: &OrderKey,
    resolution: Resolution,
    shown_at: Timestamp,
    forget_at: Timestamp,
) -> Result<bool, DbError> {
    let open = rows_of_order(db, key)?
        .into_iter()
        .filter(|row| row.state == State::Open);
    let (shown, unseen): (Vec<Row>, Vec<Row>) = open.partition(|row| row.created_at <= shown_at);
    let accepts =
        resolution == Resolution::Accept || shown.iter().all(|row| row.code.is_difference());
    let (chosen, others): (Vec<Row>, Vec<Row>) = shown
        .into_iter()
        .partition(|row| row.code.is_difference() == accepts);
    let mut closed_any = false;
    for row in &chosen {
        closed_any |= close(db, row, forget_at)?;
    }
    if unseen.is_empty() && others.is_empty() {
        snapshots::keep_until(db, key, forget_at)?;
    }
    // The operator has taken over the refund, not the payment that waited for it.
    if chosen
        .iter()
        .any(|row| row.code == IssueCode::PaymentAwaitingRefund)
    {
        events::enqueue(db, key, Source::Recheck, String::new())?;
    }
    Ok(closed_any)
}

fn close(db: &mut Db, row: &Row, forget_at: Timestamp) -> Result<bool, DbError> {
    if row.code == IssueCode::InternalError {
        // The way out of an event that can never succeed. One that only lacks a key is retried.
        events::complete(db, &row.tenant_id, &row.subject, Some(forget_at))?;
    }
    // A closed issue may be kept for ever, so it must not name the customer.
    let Params {
        amount,
        currency,
        paid_at,
        before_payment,
        ..
    } = row.issue()?.params;
    let values = (
        issues::state.eq(State::Closed),
        issues::params.eq(to_json(&Params {
            amount,
            currency,
            paid_at,
            before_payment,
            ..Params::default()
        })),
        issues::summary.eq(None::<String>),
        issues::forget_at.eq((!row.code.is_permanent()).then_some(forget_at)),
    );
    let open = issues::table
        .find((&row.tenant_id, &row.issue_id))
        .filter(is_open());
    Ok(on_db!(db, conn => diesel::update(open).set(values).execute(conn))? == 1)
}

/// Whether an order has an issue with this code, open or closed.
pub fn exists_for(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    code: IssueCode,
) -> Result<bool, DbError> {
    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(false);
    };
    let found = of_order!(issues, key).filter(issues::code.eq(code));
    Ok(on_db!(db, conn => diesel::select(exists(found)).get_result(conn))?)
}

/// Has an order evaluated again if it has an issue with this code, whose cause may be gone now.
pub fn recheck_if(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    code: IssueCode,
) -> Result<(), DbError> {
    match OrderKey::of(tenant_id, order) {
        Some(key) if exists_for(db, tenant_id, order, code)? => {
            events::enqueue(db, &key, Source::Recheck, String::new())
        }
        _ => Ok(()),
    }
}

/// Handles the ERP's rejection of a cancellation. A shop does not read its operations, so if the
/// cancellation was the shop's, this is the only way for anyone to learn of it.
pub fn on_cancel_rejected(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    operation_id: &str,
) -> Result<(), DbError> {
    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(());
    };
    if shop::find(db, tenant_id, &key.channel)?.is_none() {
        return Ok(());
    }
    let event = Event::new(tenant_id, &key.channel, Source::Recheck, db.now()?);
    let event = Event {
        external_order_id: Some(key.external_order_id.clone()),
        ..event
    };
    let by_shop = operations::table
        .find((tenant_id, operation_id))
        .filter(operations::client_id.eq(&key.channel));
    if on_db!(&mut *db, conn => diesel::select(exists(by_shop)).get_result::<bool>(conn))? {
        raise(
            db,
            &event,
            &Issue::new(IssueCode::CancelRejected).detail("The ERP does not cancel it."),
        )?;
    }
    events::insert(db, &event)
}

/// Has every order of a shop with an open issue evaluated again.
pub(crate) fn recheck_shop(db: &mut Db, shop: &Shop) -> Result<(), DbError> {
    for order_id in orders_with(db, shop, IssueCode::ALL, i64::MAX)? {
        events::enqueue(
            db,
            &shop.order_key(&order_id),
            Source::Recheck,
            String::new(),
        )?;
    }
    Ok(())
}

/// The orders that have changed here since their open issues were last checked, for example by a
/// cancellation at the desk.
pub fn changed_orders(db: &mut Db) -> Result<Vec<OrderKey>, DbError> {
    let now = db.now()?;
    let changed = orders::table
        .filter(orders::tenant_id.eq(issues::tenant_id))
        .filter(orders::channel.eq(issues::channel))
        .filter(orders::external_order_id.eq(issues::external_order_id))
        .filter(orders::updated_at.gt(issues::checked_at))
        .filter(orders::updated_at.le(now));
    let found: Vec<(TenantId, String, String)> = on_db!(db, conn => issues::table
        .filter(is_open())
        .filter(exists(changed))
        .select((issues::tenant_id, issues::channel, issues::external_order_id.assume_not_null()))
        .distinct()
        .limit(1_000)
        .load(conn))?;
    Ok(found
        .iter()
        .map(|(tenant_id, channel, order_id)| OrderKey::new(tenant_id, channel, order_id))
        .collect())
}

/// Queues a recheck of one of the [`changed_orders`], and takes it off that list.
pub fn recheck(db: &mut Db, key: &OrderKey) -> Result<(), DbError> {
    db.transaction(crate::db::LOCK_WAIT, |db| {
        let now = db.now()?;
        let open = of_order!(issues, key).filter(is_open());
        on_db!(&mut *db, conn => diesel::update(open).set(issues::checked_at.eq(now)).execute(conn))?;
        evaluate_again(db, key, Source::Recheck)
    })
}

/// The shop's ids of up to `limit` orders with an open issue of one of these codes. The choice is
/// random, so that orders whose issue never ends do not starve the others.
pub fn orders_with(
    db: &mut Db,
    shop: &Shop,
    codes: &[IssueCode],
    limit: i64,
) -> Result<Vec<String>, DbError> {
    let found: Vec<Option<String>> = on_db!(db, conn => issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(is_open())
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::code.eq_any(codes))
        .group_by(issues::external_order_id)
        .select(issues::external_order_id)
        .order(sql::<Integer>("random()"))
        .limit(limit)
        .load(conn))?;
    Ok(found.into_iter().flatten().collect())
}

/// The open issues of one order, as they are listed.
#[derive(Clone, Debug)]
pub struct ShopIssues {
    /// When the newest issue was raised.
    pub since: Timestamp,
    /// The id of the newest issue. Resolving it resolves the whole entry.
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
    /// The code of the most important issue.
    #[must_use]
    pub fn code(&self) -> IssueCode {
        self.issues[0].code
    }

    /// The texts of all issues.
    #[must_use]
    pub fn text(&self) -> String {
        self.issues
            .iter()
            .map(Issue::text)
            .filter(|text| !text.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Whether [`Resolution::Import`] can resolve the entry.
    #[must_use]
    pub fn allows_import(&self) -> bool {
        self.order_id.is_none() && self.issues.iter().any(|issue| issue.code.allows_import())
    }
}

/// Up to `limit` entries of a tenant, newest first, after the position `(since, id)`. The caller
/// should hold a snapshot, because this takes several queries.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<(Timestamp, &str)>,
    limit: i64,
) -> Result<Vec<ShopIssues>, DbError> {
    let newest: Vec<Row> = on_db!(&mut *db, conn => {
        let mut rows = issues::table
            .filter(issues::tenant_id.eq(tenant_id))
            .filter(is_open())
            .filter(is_newest_of_order())
            .select(Row::as_select())
            .into_boxed();
        if let Some((since, id)) = after {
            let tie = issues::created_at.eq(since).and(issues::issue_id.lt(id));
            rows = rows.filter(issues::created_at.lt(since).or(tie));
        }
        rows.order((issues::created_at.desc(), issues::issue_id.desc())).limit(limit).load(conn)
    })?;
    entries(db, tenant_id, &newest)
}

/// The entry of one order, if it has open issues.
pub fn open_of_order(db: &mut Db, key: &OrderKey) -> Result<Option<ShopIssues>, DbError> {
    let open = rows_of_order(db, key)?
        .into_iter()
        .filter(|row| row.state == State::Open);
    let Some(newest) = open.max_by_key(|row| (row.created_at, row.issue_id.clone())) else {
        return Ok(None);
    };
    Ok(entries(db, &key.tenant_id, &[newest])?.pop())
}

/// The entries that these issues represent.
fn entries(db: &mut Db, tenant_id: &TenantId, newest: &[Row]) -> Result<Vec<ShopIssues>, DbError> {
    let channels: BTreeSet<&str> = newest.iter().map(|row| row.channel.as_str()).collect();
    let ids: Vec<&str> = newest
        .iter()
        .filter_map(|row| row.external_order_id.as_deref())
        .collect();
    let mut open: Vec<Row> = on_db!(&mut *db, conn => Unprepared(issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .filter(issues::external_order_id.eq_any(&ids))
        .select(Row::as_select()))
        .load(conn))?;
    open.sort_by_key(|row| (row.code.is_about_refund(), row.created_at));
    let mut order_ids: Vec<((String, Option<String>), OrderId)> = on_db!(&mut *db, conn => Unprepared(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::channel.eq_any(&channels))
        .filter(orders::external_order_id.eq_any(&ids))
        .select(((orders::channel, orders::external_order_id), orders::order_id)))
        .load(conn))?;
    // See `OrderKey::of_issues`.
    let without_external_id: Vec<((String, Option<String>), OrderId)> = on_db!(db, conn => Unprepared(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(&ids))
        .filter(orders::external_order_id.is_null())
        .select(((orders::channel, orders::order_id.nullable()), orders::order_id)))
        .load(conn))?;
    order_ids.extend(without_external_id);
    let order_ids: HashMap<_, _> = order_ids.into_iter().collect();

    let entry = |row: &Row| {
        let same_order = |other: &&Row| {
            other.channel == row.channel && other.external_order_id == row.external_order_id
        };
        let mut rows: Vec<&Row> = open.iter().filter(same_order).collect();
        if rows.is_empty() {
            rows.push(row);
        }
        let summary = rows
            .iter()
            .find_map(|row| serde_json::from_str(row.summary.as_ref()?).ok());
        Ok(ShopIssues {
            since: row.created_at,
            issue_id: row.issue_id.clone(),
            newest: row.code,
            channel: row.channel.clone(),
            external_order_id: row.external_order_id.clone(),
            order_id: order_ids
                .get(&(row.channel.clone(), row.external_order_id.clone()))
                .cloned(),
            issues: rows
                .iter()
                .map(|row| row.issue())
                .collect::<Result<_, DbError>>()?,
            summary: summary.unwrap_or_default(),
        })
    };
    newest.iter().map(entry).collect()
}

/// The `since` of a tenant's oldest `limit` entries.
pub fn oldest(db: &mut Db, tenant_id: &TenantId, limit: i64) -> Result<Vec<Timestamp>, DbError> {
    Ok(on_db!(db, conn => issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .filter(is_newest_of_order())
        .select(issues::created_at)
        .order(issues::created_at)
        .limit(limit)
        .load(conn))?)
}

/// How many entries of a tenant have only issues with these codes.
pub fn count_only(
    db: &mut Db,
    tenant_id: &TenantId,
    is_counted: fn(IssueCode) -> bool,
) -> Result<i64, DbError> {
    let open: Vec<((String, Option<String>), IssueCode)> = on_db!(db, conn => issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(is_open())
        .select(((issues::channel, issues::external_order_id), issues::code))
        .load(conn))?;
    let mut has_no_other = HashMap::new();
    for (order, code) in open {
        *has_no_other.entry(order).or_insert(true) &= is_counted(code);
    }
    Ok(has_no_other.into_values().map(i64::from).sum())
}
