//! Decides which checks a poll makes due, so that each change is read about once. No I/O and no
//! clock: all times are those of the ERP.
//!
//! Staff validate a delivery at 12:00:00. The poll at 12:00:20 finds a mark that it does not know,
//! and has the sale read. The next twenty polls list the same mark, and do nothing.
//!
//! The poll at 12:10:20 has the sale read once more. An ERP dates a change by the start of its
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
    /// The date of the newest mark. One last read serves all marks.
    changed_at: Timestamp,
    /// What counts among all marks.
    concerns: Concerns,
    state: ReadState,
}

#[derive(Clone, Copy, Debug)]
enum ReadState {
    /// Holds what counts among the unread marks.
    Unread(Concerns),
    ReadAt(Timestamp),
}

impl ReadingList {
    /// The changes that need not be listed again.
    pub(super) fn known(&self) -> &HashSet<Mark> {
        &self.known
    }

    /// Takes note of a change, unless it is known. One from before `missed_before` was due in an
    /// earlier poll. It counts like a change of the books, so that it holds up no shipment of today,
    /// and overrules no tracking number that a client has corrected since.
    pub(super) fn add(&mut self, change: Change, missed_before: Timestamp) {
        let changed_at = change.mark.changed_at;
        if !self.known.insert(change.mark) {
            return;
        }

        let concerns = if changed_at < missed_before {
            Concerns::Books
        } else {
            change.concerns
        };

        for reference in change.references {
            let sale = self.sales.entry(reference).or_insert(ChangedSale {
                changed_at,
                concerns,
                state: ReadState::Unread(concerns),
            });

            sale.changed_at = sale.changed_at.max(changed_at);
            sale.concerns = sale.concerns.max(concerns);
            sale.state = match sale.state {
                ReadState::Unread(earlier) => ReadState::Unread(earlier.max(concerns)),
                ReadState::ReadAt(_) => ReadState::Unread(concerns),
            };
        }
    }

    /// The references of the sales that are to be read at `now` for this kind of change. Repeated
    /// reads come last, and new changes before older ones.
    pub(super) fn due(&self, now: Timestamp, concerns: Concerns) -> Vec<String> {
        let mut due: Vec<(&String, &ChangedSale)> = self
            .sales
            .iter()
            .filter(|(_, sale)| sale.reason_to_read(now) == Some(concerns))
            .collect();
        due.sort_by_key(|(reference, sale)| {
            let was_read = matches!(sale.state, ReadState::ReadAt(_));
            (was_read, Reverse(sale.changed_at), *reference)
        });

        due.into_iter()
            .map(|(reference, _)| reference.clone())
            .collect()
    }

    /// Takes note that the check of a sale is due, which sees to it that the sale is read and compared
    /// no earlier than `now`.
    pub(super) fn note_read(&mut self, reference: &str, now: Timestamp) {
        if let Some(sale) = self.sales.get_mut(reference) {
            sale.state = ReadState::ReadAt(now);
        }
    }

    /// Ends a poll that has dealt with every due sale. No list goes back before `oldest_listed` any
    /// more.
    pub(super) fn end_poll(&mut self, now: Timestamp, oldest_listed: Timestamp) {
        self.sales.retain(|_, sale| now < sale.changed_at + OVERLAP);
        self.known.retain(|mark| mark.changed_at >= oldest_listed);
    }
}

impl ChangedSale {
    fn reason_to_read(&self, now: Timestamp) -> Option<Concerns> {
        let read_at = match self.state {
            ReadState::Unread(concerns) => return Some(concerns),
            ReadState::ReadAt(read_at) => read_at,
        };

        let was_read_at_once = read_at < self.changed_at + USUAL_TRANSACTION;
        let committed_by = self.changed_at + OVERLAP;
        let is_last_read_due = read_at < committed_by && committed_by <= now;

        (was_read_at_once || is_last_read_due).then_some(self.concerns)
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
    fn reads(changes: &[(i64, Change)]) -> Vec<(i64, Concerns)> {
        let mut list = ReadingList::default();
        let mut reads = Vec::new();

        for now in (20..HOUR).step_by(30) {
            let since = at(now - 30) - OVERLAP;
            for (visible_at, change) in changes {
                if *visible_at <= now && change.mark.changed_at >= since {
                    list.add(change.clone(), since);
                }
            }

            for concerns in [Concerns::Goods, Concerns::Books] {
                for reference in list.due(at(now), concerns) {
                    reads.push((now, concerns));
                    list.note_read(&reference, at(now));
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
            reads(&[(0, shipped)]),
            [(20, Concerns::Goods), (620, Concerns::Goods)]
        );
    }

    #[test]
    fn a_sale_that_was_read_at_once_is_read_again_in_the_next_poll() {
        let paid = change("a", 19, Concerns::Books);

        let seconds: Vec<i64> = reads(&[(19, paid)])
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
            reads(&[(0, shipped), (60, invoiced)]),
            [
                (20, Concerns::Goods),
                (80, Concerns::Books),
                (680, Concerns::Goods)
            ]
        );
    }

    #[test]
    fn a_slow_commit_is_read_although_a_newer_change_was() {
        let slow = change("a", 0, Concerns::Goods);
        let invoiced = change("a", 60, Concerns::Books);

        assert!(reads(&[(300, slow), (60, invoiced)]).contains(&(320, Concerns::Goods)));
    }

    #[test]
    fn a_missed_shipment_is_no_longer_urgent() {
        let mut list = ReadingList::default();
        list.add(change("missed", 0, Concerns::Goods), at(HOUR));

        assert_eq!(list.due(at(HOUR), Concerns::Books), ["missed"]);
    }

    #[test]
    fn the_newest_unread_change_comes_first() {
        let mut list = ReadingList::default();
        for (reference, second) in [("old", 0), ("new", 10), ("read", 20)] {
            list.add(change(reference, second, Concerns::Goods), at(0));
        }
        list.note_read("read", at(20));

        assert_eq!(list.due(at(50), Concerns::Goods), ["new", "old", "read"]);
    }
}
