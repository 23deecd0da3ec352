//! Issues: everything that needs an operator, as one list for the API, the desk and the metrics.
//!
//! The list has two sources. [`dead_letters`] are derived from the state of messages and orders. An
//! [`Issue`] about a shop or an order is a row of the table `issues`, and [`entries`] reads the open
//! rows. `code.rs` declares each [`IssueCode`], with its class and its text.
//!
//! [`health`] reports on the connections.

use crate::db::{Db, DbError, Timestamp, earliest_sql};
use crate::id::{OrderId, TenantId};
use crate::orders::rows::order::excerpt;

mod choice;
mod class;
mod code;
pub mod dead_letters;
mod declaration;
pub mod entries;
pub mod health;
mod issue;
mod legacy;
mod list;
mod next_step;
pub mod of_connection;
pub mod of_erp;
mod of_inbox;
pub mod of_shop;
mod order_form;
pub mod other_site;
mod question;
mod rechecks;
mod resolution;
pub mod shipped_from_shop;
mod stored;
mod text;

pub use choice::Choice;
pub(crate) use choice::{PAYS_AFTER_ALL, TAKEN_BACK};
pub use code::IssueCode;
use dead_letters::{DeadLetter, DeadLetterCursor};
pub use entries::{StoredIssue, find_open, open_of_order};
pub use issue::{Issue, ListedProduct, Params, refund_subject};
pub use list::IssueList;
pub use next_step::NextStep;
pub(crate) use of_inbox::on_cancel_rejected;
pub use of_inbox::{raise, raise_once_per_shop, replace};
pub use order_form::OrderForm;
pub use question::Answer;
pub use rechecks::{changed_orders, recheck};
pub(crate) use rechecks::{recheck_if, recheck_snapshot};
pub use resolution::{IssueResolution, acceptance, resolve};
pub(crate) use stored::exists_for;
pub use stored::{IssueState, delete_expired, keep_forever, of_order, orders_with};
pub(crate) use text::SALES_ORDER;
pub use text::Wording;

/// An issue of the list, from either source.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "only one page of issues is in memory"
)]
pub enum OpenIssue {
    /// A message that the outbox does not send again by itself.
    DeadLetter(DeadLetter),
    /// An issue about an order, or about a shop as a whole.
    Stored(StoredIssue),
}

impl OpenIssue {
    /// The issue's position in the list: since when it has waited, and its id. The id of a dead
    /// letter is that of its operation.
    #[must_use]
    pub fn position(&self) -> (Timestamp, &str) {
        match self {
            OpenIssue::DeadLetter(dead_letter) => (dead_letter.since, &dead_letter.operation_id),
            OpenIssue::Stored(stored) => (stored.since, &stored.issue_id),
        }
    }

    /// Our id of the issue's order. `None` unless the issue is about an order that the service has.
    #[must_use]
    pub fn order_id(&self) -> Option<&OrderId> {
        match self {
            OpenIssue::DeadLetter(dead_letter) => Some(&dead_letter.order_id),
            OpenIssue::Stored(stored) => stored.order_id.as_ref(),
        }
    }
}

/// Up to `limit` issues of a tenant, newest first. `after` is the
/// [position](OpenIssue::position) of the last issue of the previous page.
pub fn list(
    db: &mut Db,
    tenant_id: &TenantId,
    after: Option<(Timestamp, &str)>,
    limit: i64,
) -> Result<Vec<OpenIssue>, DbError> {
    let cursor = after.map(|(since, id)| DeadLetterCursor {
        since,
        operation_id: id.into(),
    });

    // Either source could fill the page alone, so each is asked for a whole page.
    let dead_letters = dead_letters::list(db, tenant_id, cursor.as_ref(), limit)?;
    let stored = entries::list(db, tenant_id, after, limit)?;

    let mut page = Vec::new();
    page.extend(dead_letters.into_iter().map(OpenIssue::DeadLetter));
    page.extend(stored.into_iter().map(OpenIssue::Stored));

    page.sort_unstable_by(|one, other| one.position().cmp(&other.position()).reverse());
    page.truncate(usize::try_from(limit).unwrap_or_default());
    Ok(page)
}

/// How many of these issues, from the first on, fit on one page together with their orders.
pub fn fitting(db: &mut Db, tenant_id: &TenantId, issues: &[OpenIssue]) -> Result<usize, DbError> {
    let no_order = OrderId::default();
    let order_ids: Vec<&OrderId> = issues
        .iter()
        .map(|issue| issue.order_id().unwrap_or(&no_order))
        .collect();

    excerpt::fitting(db, tenant_id, &order_ids)
}

/// Separates issues by their source, and keeps their sequence within each source.
#[must_use]
pub fn split(issues: Vec<OpenIssue>) -> (Vec<DeadLetter>, Vec<StoredIssue>) {
    let mut dead_letters = Vec::new();
    let mut stored = Vec::new();

    for issue in issues {
        match issue {
            OpenIssue::DeadLetter(dead_letter) => dead_letters.push(dead_letter),
            OpenIssue::Stored(issue) => stored.push(issue),
        }
    }

    (dead_letters, stored)
}

/// The size of a tenant's list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of issues.
    pub count: i64,
    /// How many of them are dead letters or rejected orders.
    pub dead_letters: i64,
    /// Since when the oldest issue has waited.
    pub oldest: Option<Timestamp>,
}

/// Counts the issues of a tenant's list, and finds the oldest. The count stops at `most`.
pub fn tally(db: &mut Db, tenant_id: &TenantId, most: i64) -> Result<Tally, DbError> {
    let mut waiting_since = dead_letters::oldest(db, tenant_id, most)?;
    let dead_letters = i64::try_from(waiting_since.len()).unwrap_or(most).min(most);

    waiting_since.extend(entries::oldest(db, tenant_id, most)?);

    // Each source has stopped at `most`, but together they can have more.
    let count = i64::try_from(waiting_since.len()).unwrap_or(most).min(most);

    Ok(Tally {
        count,
        dead_letters,
        oldest: waiting_since.into_iter().min(),
    })
}

/// The conditions under which a tenant's list may have an issue, for
/// [`tenants_where_any`](crate::db::tenants_where_any).
#[must_use]
pub fn may_have_issues_sql() -> Vec<String> {
    let oldest_of_each_source = [
        earliest_sql("issues", "created_at", "issues.state = 'open'"),
        earliest_sql("operations", "updated_at", dead_letters::UNRESOLVED),
        earliest_sql("orders", "updated_at", dead_letters::REJECTED),
    ];
    oldest_of_each_source
        .map(|oldest| format!("{oldest} IS NOT NULL"))
        .into()
}

/// How many issues of a tenant's list are about refunds.
pub fn count_refunds(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    let dead_letters = dead_letters::count_refunds(db, tenant_id)?;
    let stored = entries::count(db, tenant_id, IssueCode::is_about_refund)?;
    Ok(dead_letters + stored)
}
