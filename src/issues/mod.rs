//! The one list of what needs an operator, for the API, the desk and the metrics.
//!
//! It merges the outbox's parked messages and rejected orders, which are derived from their state,
//! with the inbox's issues, which are stored.

use crate::db::{Db, DbError, Timestamp};

mod code;
pub mod dead_letters;
pub mod health;
pub mod of_erp;
pub mod of_shop;
pub mod stored;

pub use code::{Issue, IssueCode, Params, refund_subject};
use dead_letters::{Stuck, StuckCursor};
pub(crate) use stored::recheck_shop;
pub use stored::{
    Resolution, ShopEntry, State, changed_orders, entry_of_order, exists_for, of_order, on_cancel_rejected,
    orders_with, raise, recheck, recheck_if, replace, resolve,
};

/// An entry of the list.
#[derive(Clone, Debug)]
pub enum Entry {
    /// A message that the outbox does not send again by itself.
    Outbox(Stuck),
    /// The open issues of one order of a shop.
    Inbox(ShopEntry),
}

impl Entry {
    /// Its position in the list: since when it has waited, and the id to resolve it by.
    #[must_use]
    pub fn position(&self) -> (Timestamp, &str) {
        match self {
            Entry::Outbox(message) => (message.since, &message.operation_id),
            Entry::Inbox(entry) => (entry.since, &entry.issue_id),
        }
    }
}

/// Up to `limit` entries of a tenant after the position `after`, newest first.
pub fn list(db: &mut Db, tenant_id: &str, after: Option<(Timestamp, &str)>, limit: i64) -> Result<Vec<Entry>, DbError> {
    let cursor = after.map(|(since, id)| StuckCursor { since, operation_id: id.to_owned() });
    let mut entries: Vec<Entry> =
        dead_letters::list(db, tenant_id, cursor.as_ref(), limit)?.into_iter().map(Entry::Outbox).collect();
    entries.extend(stored::list(db, tenant_id, after, limit)?.into_iter().map(Entry::Inbox));
    entries.sort_unstable_by(|one, other| other.position().cmp(&one.position()));
    entries.truncate(usize::try_from(limit).unwrap_or_default());
    Ok(entries)
}

/// Separates entries by their source, keeping their order.
#[must_use]
pub fn split(entries: Vec<Entry>) -> (Vec<Stuck>, Vec<ShopEntry>) {
    let (mut outbox, mut inbox) = (Vec::new(), Vec::new());
    for entry in entries {
        match entry {
            Entry::Outbox(message) => outbox.push(message),
            Entry::Inbox(entry) => inbox.push(entry),
        }
    }
    (outbox, inbox)
}

/// The size of a tenant's list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of entries.
    pub count: i64,
    /// Since when the oldest has waited.
    pub oldest: Option<Timestamp>,
}

/// Counts a tenant's entries, up to `most`.
pub fn tally(db: &mut Db, tenant_id: &str, most: i64) -> Result<Tally, DbError> {
    let since = [dead_letters::oldest(db, tenant_id, most)?, stored::oldest(db, tenant_id, most)?].concat();
    Ok(Tally { count: i64::try_from(since.len()).unwrap_or(most).min(most), oldest: since.into_iter().min() })
}

/// How many entries are only about refunds. The customer has the money, so they are less urgent.
pub fn count_refunds(db: &mut Db, tenant_id: &str) -> Result<i64, DbError> {
    Ok(dead_letters::count_refunds(db, tenant_id)? + stored::count_refund_entries(db, tenant_id)?)
}
