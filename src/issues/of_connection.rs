//! Stores the issues that are about the ERP connection, and not about one order.
//!
//! Two hundred exports wait for the same missing tax. That is one cause, so it is one issue. Each
//! order's check remembers the issue's subject, and the issue ends when no check has it any more.

use std::time::Duration;

use diesel::prelude::*;

use super::stored::{IssueRow, delete, insert, reword};
use super::{Issue, IssueCode, IssueState};
use crate::db::schema::issues;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::on_db;
use crate::orders::rows::order_check;

/// The channel of these issues, which belong to no shop.
const NO_CHANNEL: &str = "";

/// How long before its expiry an API key is reported.
const KEY_NOTICE: Duration = Duration::from_hours(14 * 24);

/// Raises the issue of a setting for which an order waits. An open one gets this order's text,
/// because the setting that it asks for may have been made, while this order needs another.
///
/// An operator who closes the issue decides only about the drafts that exist. `is_order_new` says
/// that this order has just begun to wait, which brings a closed issue back.
pub fn raise(
    db: &mut Db,
    tenant_id: &TenantId,
    issue: &Issue,
    is_order_new: bool,
) -> Result<(), DbError> {
    let stored = rows_of_setting(db, tenant_id, &issue.subject)?;
    if let Some(open) = stored.iter().find(|row| row.state == IssueState::Open) {
        return reword(db, open, issue);
    }
    if !stored.is_empty() && !is_order_new {
        return Ok(());
    }

    for closed in &stored {
        delete(db, closed)?;
    }
    let row = IssueRow::about_shop(tenant_id, NO_CHANNEL, issue, db.now()?);
    insert(db, &row)
}

/// Ends the issue with this subject, unless an order still waits for its setting.
pub fn end_unless_awaited(db: &mut Db, tenant_id: &TenantId, subject: &str) -> Result<(), DbError> {
    if order_check::any_waits_for(db, tenant_id, subject)? {
        return Ok(());
    }

    for row in rows_of_setting(db, tenant_id, subject)? {
        delete(db, &row)?;
    }
    Ok(())
}

/// The warning about an API key that expires at this time, if it's due `now`.
#[must_use]
pub fn key_warning(expires_at: Option<Timestamp>, now: Timestamp) -> Option<Issue> {
    let expires_at = expires_at?;
    if expires_at > now + KEY_NOTICE {
        return None;
    }

    // With the date as its subject, a closed warning doesn't hide that of the next key.
    let day = expires_at.date().to_string();
    Some(
        Issue::new(IssueCode::ErpKeyExpiring)
            .subject(&day)
            .value(&day),
    )
}

/// Makes this the tenant's only [key warning](key_warning), or resolves the stored one. A warning
/// that an operator has closed stays closed.
pub fn set_key_warning(
    db: &mut Db,
    tenant_id: &TenantId,
    warning: Option<&Issue>,
) -> Result<(), DbError> {
    let stored = rows(db, tenant_id, IssueCode::ErpKeyExpiring)?;

    if let Some(issue) = warning
        && !stored.iter().any(|row| row.is(issue))
    {
        let row = IssueRow::about_shop(tenant_id, NO_CHANNEL, issue, db.now()?);
        insert(db, &row)?;
    }

    for row in &stored {
        let is_still_raised = warning.is_some_and(|issue| row.is(issue));
        if !is_still_raised {
            delete(db, row)?;
        }
    }
    Ok(())
}

/// The tenant's open [key warning](key_warning).
pub fn open_key_warning(db: &mut Db, tenant_id: &TenantId) -> Result<Option<Issue>, DbError> {
    let stored = rows(db, tenant_id, IssueCode::ErpKeyExpiring)?;
    let open = stored.iter().find(|row| row.state == IssueState::Open);
    open.map(IssueRow::issue).transpose()
}

fn rows_of_setting(
    db: &mut Db,
    tenant_id: &TenantId,
    subject: &str,
) -> Result<Vec<IssueRow>, DbError> {
    let mut stored = rows(db, tenant_id, IssueCode::SettingMissing)?;
    stored.retain(|row| row.subject == subject);
    Ok(stored)
}

fn rows(db: &mut Db, tenant_id: &TenantId, code: IssueCode) -> Result<Vec<IssueRow>, DbError> {
    Ok(on_db!(db, |conn| issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(issues::channel.eq(NO_CHANNEL))
        .filter(issues::external_order_id.is_null())
        .filter(issues::code.eq(code))
        .select(IssueRow::as_select())
        .load(conn))?)
}
