//! Stores the issues that are about a shop as a whole, and not about one of its orders.

use diesel::prelude::*;

use super::stored::{IssueRow, delete, insert, is_open, issues_in, to_json};
use super::{Issue, IssueCode, IssueState};
use crate::connections::shop::Shop;
use crate::db::schema::issues;
use crate::db::{Db, DbError};
use crate::on_db;

/// Makes `raised` the shop's only issue with this code, or deletes all such issues if `raised` is
/// `None`.
///
/// If the shop already has the issue, with the same subject, its row stays as it is. An issue that
/// an operator has closed therefore stays closed.
pub fn set(
    db: &mut Db,
    shop: &Shop,
    code: IssueCode,
    raised: Option<&Issue>,
) -> Result<(), DbError> {
    let stored = rows_with(db, shop, code)?;

    if let Some(issue) = raised {
        let is_stored = stored.iter().any(|row| row.is(issue));
        if !is_stored {
            let row = IssueRow::about_shop(&shop.tenant_id, &shop.channel, issue, db.now()?);
            insert(db, &row)?;
        }
    }

    for row in &stored {
        let is_still_raised = raised.is_some_and(|issue| row.is(issue));
        if !is_still_raised {
            delete(db, row)?;
        }
    }
    Ok(())
}

/// Whether the shop has this issue, and an operator has closed or answered it.
pub fn is_closed(db: &mut Db, shop: &Shop, issue: &Issue) -> Result<bool, DbError> {
    let stored = rows_with(db, shop, issue.code)?;
    Ok(stored
        .iter()
        .any(|row| row.is(issue) && row.state == IssueState::Closed))
}

/// The shop's issues with this code, including closed ones.
pub fn with_code(
    db: &mut Db,
    shop: &Shop,
    code: IssueCode,
) -> Result<Vec<(Issue, IssueState)>, DbError> {
    issues_in(&rows_with(db, shop, code)?)
}

/// Adds an issue to those that the shop has with the same code.
pub fn add(db: &mut Db, shop: &Shop, issue: &Issue) -> Result<(), DbError> {
    let row = IssueRow::about_shop(&shop.tenant_id, &shop.channel, issue, db.now()?);
    insert(db, &row)
}

/// Like [`add`], unless the shop or any of its orders has or has had the same issue.
pub fn add_once(db: &mut Db, shop: &Shop, issue: &Issue) -> Result<(), DbError> {
    if state_anywhere(db, shop, issue)?.is_some() {
        return Ok(());
    }
    add(db, shop, issue)
}

/// Like [`add`], but if the shop has the issue, only its parameters are replaced.
pub(super) fn add_or_update(db: &mut Db, shop: &Shop, issue: &Issue) -> Result<(), DbError> {
    let stored = rows_with(db, shop, issue.code)?;
    let Some(row) = stored.iter().find(|row| row.is(issue)) else {
        return add(db, shop, issue);
    };

    let row = issues::table.find((&row.tenant_id, &row.issue_id));
    on_db!(db, |conn| diesel::update(row)
        .set(issues::params.eq(to_json(&issue.params)))
        .execute(conn))?;
    Ok(())
}

/// Like [`is_closed`], but the issue may also be stored with one of the shop's orders.
pub fn is_closed_anywhere(db: &mut Db, shop: &Shop, issue: &Issue) -> Result<bool, DbError> {
    Ok(state_anywhere(db, shop, issue)? == Some(IssueState::Closed))
}

fn state_anywhere(db: &mut Db, shop: &Shop, issue: &Issue) -> Result<Option<IssueState>, DbError> {
    Ok(on_db!(db, |conn| issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::code.eq(issue.code))
        .filter(issues::subject.eq(&issue.subject))
        .select(issues::state)
        .first(conn)
        .optional())?)
}

/// Deletes one issue of the shop, and leaves the others with the same code.
pub fn end(db: &mut Db, shop: &Shop, issue: &Issue) -> Result<(), DbError> {
    for row in rows_with(db, shop, issue.code)? {
        if row.is(issue) {
            delete(db, &row)?;
        }
    }
    Ok(())
}

/// Deletes the open issues with this code, of the shop or of its orders, whose subject isn't one of
/// `subjects`.
pub fn end_except(
    db: &mut Db,
    shop: &Shop,
    code: IssueCode,
    subjects: &[String],
) -> Result<(), DbError> {
    let rows = issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(is_open())
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::code.eq(code))
        .filter(issues::subject.ne_all(subjects));

    on_db!(db, |conn| diesel::delete(rows).execute(conn))?;
    Ok(())
}

/// Deletes the open issues that end with a shop's removal: the one about its API key, and those
/// about its pending events, which the caller has discarded.
pub fn end_for_removal(db: &mut Db, shop: &Shop) -> Result<(), DbError> {
    let codes =
        IssueCode::matching(|code| code.is_retried() || code == IssueCode::ApiKeyNotReceived);
    let rows = issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(is_open())
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::code.eq_any(codes));

    on_db!(db, |conn| diesel::delete(rows).execute(conn))?;
    Ok(())
}

fn rows_with(db: &mut Db, shop: &Shop, code: IssueCode) -> Result<Vec<IssueRow>, DbError> {
    Ok(on_db!(db, |conn| issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::external_order_id.is_null())
        .filter(issues::code.eq(code))
        .select(IssueRow::as_select())
        .load(conn))?)
}
