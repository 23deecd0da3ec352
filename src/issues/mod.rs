//! Issues: everything that needs an operator, as one list for the API, the desk and the metrics.
//!
//! The list has two sources. [`dead_letters`] are derived from the state of messages and orders. An
//! [`Issue`] about a shop or an order is a row of the table `issues`, and [`entries`] groups those
//! rows by order. The table in `class.rs` says how the service treats each [`IssueCode`].
//!
//! [`health`] reports on the connections.

use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;

mod choice;
mod class;
mod code;
pub mod dead_letters;
pub mod entries;
pub mod health;
mod issue;
mod list;
pub mod of_connection;
pub mod of_erp;
mod of_inbox;
pub mod of_shop;
mod order_form;
mod question;
mod rechecks;
mod resolution;
mod stored;
mod text;

pub use choice::Choice;
pub(crate) use choice::{PAYS_AFTER_ALL, TAKEN_BACK};
pub use code::IssueCode;
use dead_letters::{DeadLetter, DeadLetterCursor};
pub use entries::{ShopIssues, open_of_order, order_of};
pub use issue::{Issue, Params, refund_subject};
pub use list::IssueList;
pub use of_inbox::{on_cancel_rejected, raise, raise_once_per_shop, replace};
pub use order_form::OrderForm;
pub use question::Answer;
pub(crate) use rechecks::recheck_shop;
pub use rechecks::{changed_orders, recheck, recheck_if};
pub use resolution::{
    IssueResolution, acceptance, answer_about_shop, booked_by_closing, close_question,
    open_question, resolve,
};
pub use stored::{IssueState, exists_for, of_order, orders_with};
pub use text::Wording;

/// An entry of the list, from either source.
#[derive(Clone, Debug)]
pub enum OpenIssue {
    /// A message that the outbox does not send again by itself.
    DeadLetter(DeadLetter),
    /// The open issues of one order, or one issue about a shop as a whole.
    Shop(ShopIssues),
}

impl OpenIssue {
    /// The entry's position in the list: since when it has waited, and the id to resolve it by.
    #[must_use]
    pub fn position(&self) -> (Timestamp, &str) {
        match self {
            OpenIssue::DeadLetter(dead_letter) => (dead_letter.since, &dead_letter.operation_id),
            OpenIssue::Shop(entry) => (entry.since, &entry.issue_id),
        }
    }
}

/// Up to `limit` entries of a tenant, newest first. `after` is the
/// [position](OpenIssue::position) of the last entry of the previous page.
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

    // Either source could fill the page alone, so each is asked for a whole page.
    let dead_letters = dead_letters::list(db, tenant_id, cursor.as_ref(), limit)?;
    let shop_entries = entries::list(db, tenant_id, after, limit)?;

    let mut page = Vec::new();
    page.extend(dead_letters.into_iter().map(OpenIssue::DeadLetter));
    page.extend(shop_entries.into_iter().map(OpenIssue::Shop));

    page.sort_unstable_by(|one, other| one.position().cmp(&other.position()).reverse());
    page.truncate(usize::try_from(limit).unwrap_or_default());
    Ok(page)
}

/// Separates entries by their source, and keeps their sequence within each source.
#[must_use]
pub fn split(issues: Vec<OpenIssue>) -> (Vec<DeadLetter>, Vec<ShopIssues>) {
    let mut dead_letters = Vec::new();
    let mut shop_entries = Vec::new();

    for issue in issues {
        match issue {
            OpenIssue::DeadLetter(dead_letter) => dead_letters.push(dead_letter),
            OpenIssue::Shop(entry) => shop_entries.push(entry),
        }
    }

    (dead_letters, shop_entries)
}

/// The size of a tenant's list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of entries.
    pub count: i64,
    /// Since when the oldest entry has waited.
    pub oldest: Option<Timestamp>,
}

/// Counts the entries of a tenant's list, and finds the oldest. The count stops at `most`.
pub fn tally(db: &mut Db, tenant_id: &TenantId, most: i64) -> Result<Tally, DbError> {
    let mut waiting_since = dead_letters::oldest(db, tenant_id, most)?;
    waiting_since.extend(entries::oldest(db, tenant_id, most)?);

    // Each source has stopped at `most`, but together they can have more.
    let count = i64::try_from(waiting_since.len()).unwrap_or(most).min(most);

    Ok(Tally {
        count,
        oldest: waiting_since.into_iter().min(),
    })
}

/// How many entries of a tenant's list are only about refunds. The customer already has the money,
/// so these entries are less urgent.
pub fn count_refunds(db: &mut Db, tenant_id: &TenantId) -> Result<i64, DbError> {
    let dead_letters = dead_letters::count_refunds(db, tenant_id)?;
    let orders = entries::count_only(db, tenant_id, IssueCode::is_about_refund)?;
    Ok(dead_letters + orders)
}
