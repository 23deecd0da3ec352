//! Stores the issues that the inbox raises while it processes a webhook event.

use connector::shop::Summary;
use diesel::dsl::exists;
use diesel::prelude::*;

use super::rechecks::evaluate_again;
use super::stored::{IssueRow, delete, insert, is_open, rows_of_order, to_json};
use super::{Issue, IssueCode, IssueState};
use crate::connections::shop::events::{self, Event, Source};
use crate::connections::shop::{self, OrderKey};
use crate::db::schema::{issues, operations};
use crate::db::{Db, DbError, Timestamp};
use crate::id::{OperationId, TenantId};
use crate::on_db;
use crate::orders::rows::order::OrderRow;

/// Makes `raised` the issues of the event's order, inside the caller's transaction. It inserts the
/// new issues, refreshes the open ones, and deletes those that are not raised any more.
///
/// `known` are the issues that the inbox read with the order, at `checked_at`. A later change of the
/// order triggers a recheck. So does an issue that was raised since, which stays until then.
pub fn replace(
    db: &mut Db,
    event: &Event,
    known: &[(Issue, IssueState)],
    raised: &[Issue],
    summary: &Summary,
    is_imported: bool,
    checked_at: Timestamp,
) -> Result<(), DbError> {
    let Some(key) = event.order_key() else {
        return Ok(());
    };

    let mut stored = rows_of_order(db, &key)?;
    stored.retain(|row| inbox_decides(row.code, is_imported));

    for row in &stored {
        let raised_again = raised.iter().find(|issue| row.is(issue));
        match (row.state, raised_again) {
            (IssueState::Open, Some(issue)) => refresh(db, row, issue, summary, checked_at)?,
            // A closed issue is never reopened.
            (IssueState::Closed, Some(_)) => {}
            // The service still relies on the operator's decision, although the cause is gone.
            (IssueState::Closed, None) if row.code.is_permanent() => {}
            (_, None) if known.iter().any(|(issue, _)| row.is(issue)) => delete(db, row)?,
            (_, None) => evaluate_again(db, &key, Source::Recheck)?,
        }
    }

    let new_issues: Vec<&Issue> = raised
        .iter()
        .filter(|issue| inbox_decides(issue.code, is_imported))
        .filter(|issue| !stored.iter().any(|row| row.is(issue)))
        .collect();
    if new_issues.is_empty() {
        return Ok(());
    }

    let now = db.now()?;
    for issue in new_issues {
        let row = IssueRow {
            summary: Some(to_json(summary)),
            checked_at,
            ..IssueRow::about_order(&key, issue, now)
        };
        insert(db, &row)?;
    }
    Ok(())
}

/// Whether the inbox may raise and delete an order's issues with this code. Before the import it
/// may do so with every code, because no other part of the service knows the order.
fn inbox_decides(code: IssueCode, is_imported: bool) -> bool {
    code.is_of_inbox() || !is_imported
}

/// Stores the current parameters and summary of an issue that is raised again, unless an operator
/// has closed the issue since its row was read.
fn refresh(
    db: &mut Db,
    row: &IssueRow,
    issue: &Issue,
    summary: &Summary,
    checked_at: Timestamp,
) -> Result<(), DbError> {
    let open_row = issues::table
        .find((&row.tenant_id, &row.issue_id))
        .filter(is_open());
    let values = (
        issues::params.eq(to_json(&issue.params)),
        issues::summary.eq(to_json(summary)),
        issues::checked_at.eq(checked_at),
    );
    on_db!(db, |conn| diesel::update(open_row)
        .set(values)
        .execute(conn))?;
    Ok(())
}

/// Raises one issue about the event's order, or about its shop if the event names no order. Does
/// nothing if an issue with the same code is already open there. Other issues stay as they are.
pub fn raise(db: &mut Db, event: &Event, issue: &Issue) -> Result<(), DbError> {
    // In SQL, NULL does not equal NULL. The query therefore loads both the order's issues and the
    // shop's, and `contains` picks those that the event is about.
    let is_of_order_or_shop = issues::external_order_id
        .eq(&event.external_order_id)
        .or(issues::external_order_id.is_null());
    let already_open_for: Vec<Option<String>> = on_db!(&mut *db, |conn| issues::table
        .filter(issues::tenant_id.eq(&event.tenant_id))
        .filter(is_open())
        .filter(issues::channel.eq(&event.channel))
        .filter(issues::code.eq(issue.code))
        .filter(is_of_order_or_shop)
        .select(issues::external_order_id)
        .load(conn))?;
    if already_open_for.contains(&event.external_order_id) {
        return Ok(());
    }

    let now = db.now()?;
    let row = match event.order_key() {
        Some(key) => IssueRow::about_order(&key, issue, now),
        None => IssueRow::about_shop(&event.tenant_id, &event.channel, issue, now),
    };
    insert(db, &row)
}

/// Raises an issue about an order, unless any order of its shop has or has had the same issue.
pub fn raise_once_per_shop(
    db: &mut Db,
    key: &OrderKey,
    issue: &Issue,
    summary: &Summary,
) -> Result<(), DbError> {
    let same = issues::table
        .filter(issues::tenant_id.eq(&key.tenant_id))
        .filter(issues::channel.eq(&key.channel))
        .filter(issues::code.eq(issue.code))
        .filter(issues::subject.eq(&issue.subject));
    let is_known: bool = on_db!(&mut *db, |conn| diesel::select(exists(same))
        .get_result(conn))?;
    if is_known {
        return Ok(());
    }

    let row = IssueRow {
        summary: Some(to_json(summary)),
        ..IssueRow::about_order(key, issue, db.now()?)
    };
    insert(db, &row)
}

/// Handles the ERP's rejection of the cancellation with this operation id: raises an issue if the
/// shop had asked for the cancellation, and queues a recheck of the order in any case.
///
/// Does nothing for an order that is not from a shop. A removed shop's order gets only the issue.
/// Returns whether the inbox had submitted the cancellation.
pub(crate) fn on_cancel_rejected(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    operation_id: &OperationId,
) -> Result<bool, DbError> {
    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(false);
    };
    let Some(shop) = shop::find_including_removed(db, tenant_id, &key.channel)? else {
        return Ok(false);
    };

    let recheck = Event {
        external_order_id: Some(key.external_order_id.clone()),
        ..Event::new(tenant_id, &key.channel, Source::Recheck, db.now()?)
    };

    // A shop does not read its operations, so without an issue nobody would learn of the rejection.
    let is_from_inbox = is_operation_of_shop(db, &key, operation_id)?;
    if is_from_inbox {
        let issue = Issue::new(IssueCode::CancelRejected).detail("The ERP does not cancel it.");
        raise(db, &recheck, &issue)?;
    }

    if shop.removed_at.is_none() {
        events::insert(db, &recheck)?;
    }
    Ok(is_from_inbox)
}

/// Whether the inbox submitted an operation for the order's shop. The client id of such an
/// operation is the shop's channel.
fn is_operation_of_shop(
    db: &mut Db,
    key: &OrderKey,
    operation_id: &OperationId,
) -> Result<bool, DbError> {
    let operation = operations::table
        .find((&key.tenant_id, operation_id))
        .filter(operations::client_id.eq(&key.channel));
    Ok(on_db!(db, |conn| diesel::select(exists(operation))
        .get_result(conn))?)
}
