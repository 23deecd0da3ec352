//! The one rule for events that arrive out of order: a snapshot older than the last applied one is
//! not applied.
//!
//! Equal dates apply in order of arrival, because shops count in whole seconds. A snapshot that we
//! fetched always applies. A deletion has no date: it marks the order as deleted, and does not keep
//! a late snapshot, which may bring a payment, from being applied.

use connector::shop::{Snapshot, Topic};
use order_service::connections::shop::events::{Event, Source};
use order_service::connections::shop::snapshots::ShopOrder;

use super::plan::EventKind;

/// An order's state after an event.
#[derive(Clone, Debug)]
pub(super) struct Applied {
    /// The row to store.
    pub(super) row: ShopOrder,
    /// The snapshot that was applied before this event, unless it has expired.
    pub(super) previous: Option<Snapshot>,
    /// The newest snapshot.
    pub(super) current: Snapshot,
    /// What the event has contributed.
    pub(super) kind: EventKind,
}

/// Applies an event to what is stored about its order. `stored` is the order's row and its parsed
/// snapshot. `incoming` is the event's parsed body, if the event has a body.
pub(super) fn apply(
    stored: Option<(ShopOrder, Option<Snapshot>)>,
    event: &Event,
    topic: Topic,
    incoming: Option<Result<Snapshot, String>>,
) -> Applied {
    let (row, mut previous) = stored.unwrap_or_else(|| (empty_row(event), None));

    // The row records a deletion. The stored snapshot may be from before it.
    if let Some(previous) = &mut previous {
        previous.deleted = row.deleted_at.is_some();
    }

    let kind = match incoming {
        Some(Ok(snapshot)) if is_stale(&snapshot, &row, event) => {
            EventKind::Stale(Box::new(snapshot))
        }
        Some(Ok(snapshot)) => return apply_snapshot(row, previous, event, topic, snapshot),
        Some(Err(detail)) => EventKind::Unreadable(detail),
        None if event.source == Source::Import => EventKind::Confirmed,
        None if event.source == Source::Fetch => EventKind::FetchRequested,
        None => EventKind::Recheck,
    };

    // The event has no snapshot to apply, so the stored one is still the current one.
    let mut current = previous.clone().unwrap_or_default();
    current.deleted = row.deleted_at.is_some();

    Applied {
        row,
        previous,
        current,
        kind,
    }
}

/// Makes an incoming snapshot the order's current one, and updates the order's row.
fn apply_snapshot(
    mut row: ShopOrder,
    mut previous: Option<Snapshot>,
    event: &Event,
    topic: Topic,
    incoming: Snapshot,
) -> Applied {
    let kind = match (event.source, topic) {
        (Source::Fetch, _) => EventKind::Fetched,
        (Source::Import, _) => EventKind::Confirmed,
        (_, Topic::Created) => EventKind::Placed,
        _ => EventKind::Updated,
    };
    let has_same_date = incoming.modified_at.is_some() && incoming.modified_at == row.modified_at;

    // A snapshot undoes a deletion only with proof that it is from after the deletion.
    let is_after_deletion =
        was_requested(event) || topic == Topic::Restored || incoming.modified_at > row.deleted_at;
    if incoming.deleted {
        row.deleted_at = Some(event.received_at);
    } else if is_after_deletion {
        row.deleted_at = None;
    }

    row.modified_at = incoming.modified_at.or(row.modified_at);
    row.source = event.source;
    row.received_at = event.received_at;

    // A payload with nothing but the id announces a deletion. The stored snapshot is still the best
    // description of the order.
    if incoming.status.is_empty() {
        let mut current = previous.clone().unwrap_or_default();
        current.deleted = true;

        return Applied {
            row,
            previous,
            current,
            kind,
        };
    }

    row.snapshot = Some(event.body.clone());
    row.status = Some(incoming.status.clone());
    let current = Snapshot {
        deleted: row.deleted_at.is_some(),
        ..incoming
    };

    // The stored snapshot has expired, but the row's date shows that the incoming one repeats it.
    if previous.is_none() && has_same_date {
        previous = Some(current.clone());
    }

    Applied {
        row,
        previous,
        current,
        kind,
    }
}

/// Whether a snapshot is dated before the last applied one. A snapshot without a date is never
/// stale, and neither is one that we have requested.
fn is_stale(snapshot: &Snapshot, row: &ShopOrder, event: &Event) -> bool {
    if was_requested(event) {
        return false;
    }

    match (snapshot.modified_at, row.modified_at) {
        (Some(incoming), Some(last_applied)) => incoming < last_applied,
        _ => false,
    }
}

/// Whether the service or an operator has asked for this event, by a fetch or an import. Its
/// snapshot is then trusted, whatever its date.
fn was_requested(event: &Event) -> bool {
    matches!(event.source, Source::Fetch | Source::Import)
}

/// The row of an order that has had no event yet.
fn empty_row(event: &Event) -> ShopOrder {
    ShopOrder {
        modified_at: None,
        deleted_at: None,
        identity: None,
        source: event.source,
        received_at: event.received_at,
        forget_at: None,
        snapshot: None,
        status: None,
        holds_stock: false,
        has_only_deposit: false,
        erased_at: None,
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;
    use order_service::db::Timestamp;

    /// An event: source, topic, name, and its date in the shop. Without a date it is a deletion.
    type Arrival = (Source, Topic, &'static str, Option<i64>);

    /// Applies events that arrive from second 100 on. Returns the name of the current snapshot, and
    /// whether the order is deleted.
    fn apply_all(arrivals: &[Arrival]) -> (String, bool) {
        let at = |seconds| Timestamp::default() + TimeDelta::seconds(seconds);
        let mut stored: Option<(ShopOrder, Option<Snapshot>)> = None;
        for (second, &(source, topic, name, date)) in (100..).zip(arrivals) {
            let snapshot = Snapshot {
                status: name.to_owned(),
                modified_at: date.map(at),
                deleted: date.is_none(),
                ..Snapshot::default()
            };
            let applied = apply(
                stored,
                &Event::new(&"acme".into(), "shop", source, at(second)),
                topic,
                Some(Ok(snapshot)),
            );
            stored = Some((applied.row, Some(applied.current)));
        }
        let current = stored.unwrap().1.unwrap();
        (current.status, current.deleted)
    }

    #[test]
    fn an_older_snapshot_is_not_applied() {
        let webhook = |name, date| (Source::Webhook, Topic::Updated, name, Some(date));
        let fetched = |name, date| (Source::Fetch, Topic::Updated, name, date);
        let first = webhook("a", 5);
        let deletion = (Source::Webhook, Topic::Updated, "", None);
        let restored = (Source::Webhook, Topic::Restored, "b", Some(5));
        let cases: &[(&str, &[Arrival], &str, bool)] = &[
            ("a newer one applies", &[first, webhook("b", 6)], "b", false),
            (
                "an older one does not",
                &[first, webhook("b", 4)],
                "a",
                false,
            ),
            (
                "nor does an older poll result",
                &[first, (Source::Poll, Topic::Updated, "b", Some(4))],
                "a",
                false,
            ),
            (
                "equal dates apply in order of arrival",
                &[first, webhook("b", 5)],
                "b",
                false,
            ),
            (
                "a fetched one always applies",
                &[first, fetched("b", Some(1))],
                "b",
                false,
            ),
            (
                "and its date counts from then on",
                &[first, fetched("b", Some(1)), webhook("c", 2)],
                "c",
                false,
            ),
            (
                "a deletion keeps the snapshot",
                &[first, deletion],
                "a",
                true,
            ),
            (
                "an order in the trash replaces it",
                &[first, fetched("trash", None)],
                "trash",
                true,
            ),
            (
                "a deletion keeps the date",
                &[first, deletion, webhook("b", 4)],
                "a",
                true,
            ),
            (
                "a late snapshot applies, but restores nothing",
                &[first, deletion, webhook("b", 6)],
                "b",
                true,
            ),
            (
                "one from after the deletion restores",
                &[first, deletion, webhook("b", 200)],
                "b",
                false,
            ),
            (
                "so does the webhook of a restore",
                &[first, deletion, restored],
                "b",
                false,
            ),
            (
                "so does a fetch",
                &[first, deletion, fetched("b", Some(5))],
                "b",
                false,
            ),
        ];
        for (case, arrivals, name, deleted) in cases {
            assert_eq!(
                apply_all(arrivals),
                ((*name).to_owned(), *deleted),
                "{case}"
            );
        }
    }
}
