//! Issues: everything that needs an operator, as one list for the API, the desk and the metrics.
//!
//! There are two sources. [`dead_letters`] are derived from the state of messages and orders. An
//! [`Issue`] about a shop or one of its orders is a row of the table `issues`. [`health`] reports
//! on the connections.

use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;

mod class;
mod code;
pub mod dead_letters;
pub mod health;
mod list;
pub mod of_erp;
pub mod of_shop;
pub mod stored;

pub use code::{Issue, IssueCode, Params, refund_subject};
use dead_letters::{DeadLetter, DeadLetterCursor};
pub use list::IssueList;
pub(crate) use stored::recheck_shop;
pub use stored::{
    Resolution, ShopIssues, State, changed_orders, exists_for, of_order, on_cancel_rejected,
    open_of_order, order_of, orders_with, raise, recheck, recheck_if, replace, resolve,
};

/// An item of the list.
#[derive(Clone, Debug)]
pub enum OpenIssue {
    /// A message that the outbox does not send again by itself.
    DeadLetter(DeadLetter),
    /// The open issues of one order of a shop.
    Shop(ShopIssues),
}

impl OpenIssue {
    /// Its position in the list: since when it has waited, and the id to resolve it by.
    #[must_use]
    pub fn position(&self) -> (Timestamp, &str) {
        match self {
            OpenIssue::DeadLetter(dead_letter) => (dead_letter.since, &dead_letter.operation_id),
            OpenIssue::Shop(of_shop) => (of_shop.since, &of_shop.issue_id),
        }
    }
}

/// Up to `limit` issues of a tenant after the position `after`, newest first.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<(Timestamp, &str)>,
    limit: i64,
) -> Result<Vec<OpenIssue>, DbError> {
    let cursor = after.map(|(since, id)| DeadLetterCursor {
        since,
        operation_id: id.to_owned(),
    });
    let mut issues: Vec<OpenIssue> = dead_letters::list(db, tenant_id, cursor.as_ref(), limit)?
        .into_iter()
        .map(OpenIssue::DeadLetter)
        .collect();
    issues.extend(
        stored::list(db, tenant_id, after, limit)?
            .into_iter()
            .map(OpenIssue::Shop),
    );
    issues.sort_unstable_by(|one, other| other.position().cmp(&one.position()));
    issues.truncate(usize::try_from(limit).unwrap_or_default());
    Ok(issues)
}

/// Separates issues by their source, keeping their order.
#[must_use]
pub fn split(issues: Vec<OpenIssue>) -> (Vec<DeadLetter>, Vec<ShopIssues>) {
    let mut dead_letters = Vec::new();
    let mut of_shops = Vec::new();
    for issue in issues {
        match issue {
            OpenIssue::DeadLetter(dead_letter) => dead_letters.push(dead_letter),
            OpenIssue::Shop(of_shop) => of_shops.push(of_shop),
        }
    }
    (dead_letters, of_shops)
}

/// The size of a tenant's list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of issues.
    pub count: i64,
    /// Since when the oldest has waited.
    pub oldest: Option<Timestamp>,
}

/// Counts a tenant's issues, up to `most`.
pub fn tally(db: &mut Db, tenant_id: &TenantId, most: i64) -> Result<Tally, DbError> {
    let since = [
        dead_letters::oldest(db, tenant_id, most)?,
        stored::oldest(db, tenant_id, most)?,
    ]
    .concat();
    Ok(Tally {
        count: i64::try_from(since.len()).unwrap_or(most).min(most),
        oldest: since.into_iter().min(),
    })
}

/// How many issues are only about refunds. The customer has the money, so they are less urgent.
pub fn count_refunds(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    Ok(dead_letters::count_refunds(db, tenant_id)?
        + stored::count_only(db, tenant_id, IssueCode::is_about_refund)?)
}
