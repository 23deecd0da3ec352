//! The cheap half of a poll: a list of what has changed in an ERP.
//!
//! The list says which sales are worth reading, and nothing about their content. A check then
//! reads each of them with [`Gateway::sales`](super::Gateway::sales).

use std::collections::HashSet;

use model::time::Timestamp;

/// The most sales that are read in one call.
pub const PAGE: usize = 10;

/// Which changes a gateway is to list.
#[derive(Clone, Copy, Debug)]
pub struct ChangeQuery<'a> {
    /// The earliest date of a change, on the ERP's clock.
    pub since: Timestamp,
    /// [`Changes::next`] of the previous page, or `None` for the first page.
    pub cursor: Option<&'a str>,
    /// The changes that the poll already knows. Polls overlap, so these are most of the list. A
    /// gateway may leave them out, and save the requests that find their sales.
    pub known: &'a HashSet<Mark>,
}

/// One page of changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The changes, in any order. A page can be empty although more pages follow.
    pub changes: Vec<Change>,
    /// The cursor of the next page, or `None` after the last page. Only the gateway knows what is
    /// in a cursor.
    pub next: Option<String>,
    /// The time of the response on the ERP's clock, which also dates the changes.
    pub erp_time: Option<Timestamp>,
    /// For the log: each change that concerns more sales than the gateway has listed.
    pub warnings: Vec<String>,
}

/// A record that has changed in the ERP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Tells this change from every other one.
    pub mark: Mark,
    /// The references of the sales that the record may concern. The poll ignores a reference that
    /// belongs to no order. A change that concerns no sale is listed too, so that it is
    /// [known](ChangeQuery::known) in the next poll.
    pub references: Vec<String>,
    /// Whether a customer is waiting for the change.
    pub concerns: Concerns,
}

/// Identifies one record in one state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Mark {
    /// The date that the ERP has given the change. That can be minutes before the change became
    /// visible, and two changes of a record can have the same date.
    pub changed_at: Timestamp,
    /// Names the record, and has those of its values that are cheap to list, such as
    /// `stock.picking 17 done`. Only the gateway knows what is in this text.
    pub record: String,
}

/// What a change is about. Of several changes of one sale, the last in this list counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Concerns {
    /// Only figures have changed, such as an invoice or a payment. In a burst, the sale waits for
    /// its turn.
    Books,
    /// Goods have moved, or the sale's status has changed. The sale is read before all others.
    Goods,
}
