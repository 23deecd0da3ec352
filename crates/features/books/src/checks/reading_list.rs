//! Decides which sales a poll reads, so that each change is read about once. No I/O and no clock:
//! all times are those of the ERP.
//!
//! Staff validate a delivery at 12:00:00. The poll at 12:00:20 finds a mark that it does not know,
//! and reads the sale. The next twenty polls list the same mark, and read nothing.
//!
//! The poll at 12:10:20 reads the sale once more. An ERP dates a change by the start of its
//! transaction, and Odoo shows that date only to the second. So a second transaction of 12:00:00
//! may have changed the delivery after our read, and left its mark as it was. After [`OVERLAP`],
//! that transaction must have ended.
//!
//! The list is only in memory. A process that has lost it reads the recent changes again.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use connector::erp::changes::{Change, Concerns, Mark};
use order_service::db::Timestamp;

/// The longest that a transaction of the ERP is expected to take. Each poll lists the changes from
/// this long before the previous poll.
pub(super) const OVERLAP: Duration = Duration::from_mins(10);

/// The time in which most transactions end. A sale that was read sooner after its change is read
/// again in the next poll, so that the second step of a script does not wait for [`OVERLAP`].
const USUAL_TRANSACTION: Duration = Duration::from_secs(5);

/// Why a sale is read. Of several reasons, the last in this list counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// Its figures may have changed.
    Books,
    /// Its goods or its status changed some time ago, and no poll is known to have read that.
    MissedGoods,
    /// Its goods or its status have just changed.
    Goods,
}

/// A sale that is to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DueSale {
    pub(super) reference: String,
    pub(super) reason: Reason,
}

/// The changes of one ERP that the poll knows, and the sales that it has yet to read for them.
#[derive(Debug, Default)]
pub(super) struct ReadingList {
    known: HashSet<Mark>,
    /// By reference.
    sales: HashMap<String, ChangedSale>,
}

/// A sale whose last change is unread, or was read before its transaction must have ended.
#[derive(Debug)]
struct ChangedSale {
    marks: Vec<Mark>,
    /// The date of the newest mark. One last read serves all marks.
    changed_at: Timestamp,
    /// The reason that counts among all marks.
    reason: Reason,
    state: ReadState,
}

#[derive(Clone, Copy, Debug)]
enum ReadState {
    /// Holds the reason that counts among the unread marks.
    Unread(Reason),
    /// The sale was read, but could not be compared with its order. So its marks are still unread.
    Inconclusive(Reason),
    ReadAt(Timestamp),
}

impl ReadingList {
    /// The changes that need not be listed again.
    pub(super) fn known(&self) -> &HashSet<Mark> {
        &self.known
    }

    /// Takes note of a change, unless it is known. One from before `missed_before` was due in an
    /// earlier poll.
    pub(super) fn add(&mut self, change: Change, missed_before: Timestamp) {
        let Change {
            mark,
            references,
            concerns,
        } = change;
        if !self.known.insert(mark.clone()) {
            return;
        }

        let reason = match concerns {
            Concerns::Books => Reason::Books,
            Concerns::Goods if mark.changed_at < missed_before => Reason::MissedGoods,
            Concerns::Goods => Reason::Goods,
        };

        for reference in references {
            let sale = self.sales.entry(reference).or_insert(ChangedSale {
                marks: Vec::new(),
                changed_at: mark.changed_at,
                reason,
                state: ReadState::Unread(reason),
            });
            sale.add(&mark, reason);
        }
    }

    /// The sales to read at `now`. Repeated reads come last, and new changes before older ones, so
    /// that neither a rate limit nor a backlog holds up today's shipments.
    pub(super) fn due(&self, now: Timestamp) -> Vec<DueSale> {
        let mut sales: Vec<(&String, &ChangedSale)> = self.sales.iter().collect();
        sales.sort_by_key(|(reference, sale)| {
            let was_read = !matches!(sale.state, ReadState::Unread(_));
            (was_read, Reverse(sale.changed_at), *reference)
        });

        let mut due = Vec::new();
        for (reference, sale) in sales {
            if let Some(reason) = sale.reason_to_read(now) {
                let reference = reference.clone();
                due.push(DueSale { reference, reason });
            }
        }
        due
    }

    /// Takes note that a sale was read and compared, no earlier than `now`.
    pub(super) fn note_read(&mut self, reference: &str, now: Timestamp) {
        if let Some(sale) = self.sales.get_mut(reference) {
            sale.state = ReadState::ReadAt(now);
        }
    }

    /// Takes note that a sale was read, and has to be read again.
    pub(super) fn note_inconclusive(&mut self, reference: &str) {
        if let Some(sale) = self.sales.get_mut(reference)
            && let ReadState::Unread(reason) = sale.state
        {
            sale.state = ReadState::Inconclusive(reason);
        }
    }

    /// Ends a poll that has tried to read every due sale. No list goes back before `oldest_listed`
    /// any more.
    pub(super) fn end_poll(&mut self, now: Timestamp, oldest_listed: Timestamp) {
        let ended = self
            .sales
            .extract_if(|_, sale| sale.changed_at + OVERLAP <= now);

        for (_, sale) in ended {
            // This sale could not be compared yet, for example because a message to the ERP is
            // still open. Without its marks, the hourly list brings it up again.
            if sale.reason_to_read(now).is_some() {
                for mark in &sale.marks {
                    self.known.remove(mark);
                }
            }
        }

        self.known.retain(|mark| mark.changed_at >= oldest_listed);
    }
}

impl ChangedSale {
    fn add(&mut self, mark: &Mark, reason: Reason) {
        self.marks.push(mark.clone());
        self.changed_at = self.changed_at.max(mark.changed_at);
        self.reason = self.reason.max(reason);

        self.state = match self.state {
            ReadState::Unread(earlier) | ReadState::Inconclusive(earlier) => {
                ReadState::Unread(earlier.max(reason))
            }
            ReadState::ReadAt(_) => ReadState::Unread(reason),
        };
    }

    fn reason_to_read(&self, now: Timestamp) -> Option<Reason> {
        let read_at = match self.state {
            ReadState::Unread(reason) | ReadState::Inconclusive(reason) => return Some(reason),
            ReadState::ReadAt(read_at) => read_at,
        };

        let was_read_at_once = read_at < self.changed_at + USUAL_TRANSACTION;
        let committed_by = self.changed_at + OVERLAP;
        let is_last_read_due = read_at < committed_by && committed_by <= now;

        (was_read_at_once || is_last_read_due).then_some(self.reason)
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;

    const HOUR: i64 = 3_600;

    fn at(second: i64) -> Timestamp {
        Timestamp::default() + TimeDelta::seconds(second)
    }

    fn change(reference: &str, second: i64, concerns: Concerns) -> Change {
        Change {
            mark: Mark {
                changed_at: at(second),
                record: format!("{concerns:?} of {reference}"),
            },
            references: vec![reference.to_owned()],
            concerns,
        }
    }

    /// Polls every 30 seconds for an hour, from second 20 on. Each change becomes visible at the
    /// second beside it. Returns when a sale was read, and why.
    fn reads(changes: &[(i64, Change)], can_compare: bool) -> Vec<(i64, Reason)> {
        let mut list = ReadingList::default();
        let mut reads = Vec::new();

        for now in (20..HOUR).step_by(30) {
            let since = at(now - 30) - OVERLAP;
            for (visible_at, change) in changes {
                if *visible_at <= now && change.mark.changed_at >= since {
                    list.add(change.clone(), since);
                }
            }

            for sale in list.due(at(now)) {
                reads.push((now, sale.reason));
                if can_compare {
                    list.note_read(&sale.reference, at(now));
                } else {
                    list.note_inconclusive(&sale.reference);
                }
            }
            list.end_poll(at(now), since);
        }

        assert!(list.known.is_empty() && list.sales.is_empty(), "{list:?}");
        reads
    }

    #[test]
    fn a_change_is_read_when_it_appears_and_when_its_transaction_must_have_ended() {
        let shipped = change("a", 0, Concerns::Goods);

        assert_eq!(
            reads(&[(0, shipped)], true),
            [(20, Reason::Goods), (620, Reason::Goods)]
        );
    }

    #[test]
    fn a_sale_that_was_read_at_once_is_read_again_in_the_next_poll() {
        let paid = change("a", 19, Concerns::Books);

        let seconds: Vec<i64> = reads(&[(19, paid)], true)
            .into_iter()
            .map(|(second, _)| second)
            .collect();

        assert_eq!(seconds, [20, 50, 620]);
    }

    #[test]
    fn one_last_read_serves_all_changes_of_a_sale() {
        let shipped = change("a", 0, Concerns::Goods);
        let invoiced = change("a", 60, Concerns::Books);

        assert_eq!(
            reads(&[(0, shipped), (60, invoiced)], true),
            [
                (20, Reason::Goods),
                (80, Reason::Books),
                (680, Reason::Goods)
            ]
        );
    }

    #[test]
    fn a_slow_commit_is_read_although_a_newer_change_was() {
        let slow = change("a", 0, Concerns::Goods);
        let invoiced = change("a", 60, Concerns::Books);

        assert!(reads(&[(300, slow), (60, invoiced)], true).contains(&(320, Reason::Goods)));
    }

    #[test]
    fn a_sale_that_cannot_be_compared_is_tried_in_each_poll_of_the_overlap() {
        let shipped = change("a", 0, Concerns::Goods);

        let reads = reads(&[(0, shipped)], false);

        assert_eq!(reads.len(), 21);
        assert_eq!(reads.last(), Some(&(620, Reason::Goods)));
    }

    #[test]
    fn the_hourly_list_brings_up_only_what_was_never_compared() {
        let mut list = ReadingList::default();
        let changes = ["compared", "waiting"].map(|name| change(name, 0, Concerns::Goods));
        for change in changes.clone() {
            list.add(change, at(0));
        }
        list.note_read("compared", at(HOUR));
        list.end_poll(at(HOUR), at(0));

        for change in changes {
            list.add(change, at(HOUR));
        }

        let waiting = DueSale {
            reference: "waiting".to_owned(),
            reason: Reason::MissedGoods,
        };
        assert_eq!(list.due(at(2 * HOUR)), [waiting]);
    }

    #[test]
    fn the_newest_unread_change_comes_first() {
        let mut list = ReadingList::default();
        for (reference, second) in [("old", 0), ("new", 10), ("read", 20), ("tried", 30)] {
            list.add(change(reference, second, Concerns::Goods), at(0));
        }
        list.note_read("read", at(20));
        list.note_inconclusive("tried");

        let due = list.due(at(50));

        let references: Vec<&str> = due.iter().map(|sale| sale.reference.as_str()).collect();
        assert_eq!(references, ["new", "old", "tried", "read"]);
    }
}
