//! When an order is checked again, if nothing makes its check due earlier. No I/O and no clock.
//!
//! An order is exported at 12:00, and checked at once. Each later check waits as long as the order
//! has been unchanged: until 12:01, 12:02, 12:04, 12:08 and so on, up to a limit. Once the order is
//! settled the waits triple, so it is checked ten more times in its 30 days.
//!
//! A polled ERP says itself when a sale has changed. Its routine checks only find what it does not
//! list, such as a deleted sale, so they begin after a day. The same goes for a receiver that
//! [announces](announcements) its changes.

use std::time::Duration;

use order_service::connections::connection::Connection;
use order_service::connections::connectors;
use order_service::db::Timestamp;
use order_service::orders::rows::order_check::RECENT;

use crate::queries::announcements;
use crate::queries::due_checks::DueCheck;

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

/// The longest wait of a failing check, or of a problem, on its first day.
const SOON: Duration = Duration::from_mins(15);

/// The first wait of a settled order.
const FIRST_SETTLED: Duration = Duration::from_mins(5);

/// What a check has left to be watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Watch {
    /// The order differs, or has open messages.
    Problem,
    /// Only a later check will find the order's shipment.
    OpenGoods,
    /// The sale has a draft, which staff can delete and which can wait until the quarter ends, or an
    /// invoice that is withheld and has no issue yet.
    Document,
    /// The order has an open issue, or it has not shipped and no routine check has to find out when.
    Open,
    /// The order has shipped, or never will. Staff can still change its sale.
    Settled,
}

/// The wait until the next check of an order that has not changed for this long. `None` means that
/// the order gets no more routine checks.
pub(super) fn wait(erp: &Connection, watch: Watch, unchanged_for: Duration) -> Option<Duration> {
    if connectors::is_polled(erp) {
        wait_if_polled(watch, unchanged_for)
    } else if announcements::is_trusted(erp) {
        wait_if_announced(watch, unchanged_for)
    } else {
        wait_if_silent(watch, unchanged_for)
    }
}

/// The wait if only a check can find out what the ERP has changed.
fn wait_if_silent(watch: Watch, unchanged_for: Duration) -> Option<Duration> {
    let is_recent = unchanged_for < RECENT;

    let longest = match watch {
        Watch::Problem => longest_for_problem(unchanged_for),
        Watch::OpenGoods if is_recent => HOUR,
        Watch::Open if !is_recent => return None,
        Watch::OpenGoods | Watch::Document | Watch::Open => DAY,
        Watch::Settled => {
            return while_recent((2 * unchanged_for).max(FIRST_SETTLED), unchanged_for);
        }
    };
    Some(unchanged_for.clamp(MINUTE, longest))
}

/// The wait if the ERP is polled. A check is never performed before the next poll.
fn wait_if_polled(watch: Watch, unchanged_for: Duration) -> Option<Duration> {
    match watch {
        Watch::Problem => Some(unchanged_for.min(longest_for_problem(unchanged_for))),
        Watch::Document => Some(DAY),
        Watch::OpenGoods | Watch::Open => while_recent(DAY, unchanged_for),
        Watch::Settled => while_recent((unchanged_for / 2).max(DAY), unchanged_for),
    }
}

/// The wait if the ERP announces its changes. Unlike a poll, an announcement can get lost, so an
/// order is watched for as long as it has goods to ship.
fn wait_if_announced(watch: Watch, unchanged_for: Duration) -> Option<Duration> {
    match watch {
        Watch::OpenGoods => Some(DAY),
        _ => wait_if_polled(watch, unchanged_for).map(|wait| wait.max(MINUTE)),
    }
}

/// Staff fix most problems on their first day, and some never.
fn longest_for_problem(unchanged_for: Duration) -> Duration {
    if unchanged_for < DAY {
        SOON
    } else if unchanged_for < RECENT {
        HOUR
    } else {
        DAY
    }
}

/// Shortens a wait, so that the last check comes when the order ceases to be [`RECENT`].
fn while_recent(wait: Duration, unchanged_for: Duration) -> Option<Duration> {
    let rest = RECENT.saturating_sub(unchanged_for);
    (!rest.is_zero()).then(|| wait.min(rest))
}

/// The wait until a check is tried again that has had no result for this long. After its first
/// failure, that is in the next round. From the second day on, the waits grow towards a day.
pub(super) fn wait_after_failure(failing_for: Duration) -> Duration {
    if failing_for < DAY {
        failing_for.min(SOON)
    } else {
        (failing_for / 8).min(DAY)
    }
}

/// The wait until the ERP is asked again about a sale that it announced this long ago, and hasn't
/// described since.
pub(super) fn wait_for_report(requested_for: Duration) -> Duration {
    wait_after_failure(requested_for).max(MINUTE)
}

/// The wait after a check that would be an order's last. Every order looks old while the clock is
/// ahead, so only a routine check that runs on time ends the schedule.
pub(super) fn wait_after_last(due: &DueCheck, now: Timestamp) -> Option<Duration> {
    let is_on_time = due.due_at.is_some_and(|at| time_since(at, now) < DAY);
    (!due.is_routine || !is_on_time).then_some(DAY)
}

/// Zero if the clock was put back.
pub(super) fn time_since(earlier: Timestamp, now: Timestamp) -> Duration {
    (now - earlier).to_std().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In minutes.
    const DAYS: u64 = 24 * 60;

    #[test]
    fn open_orders_and_problems_are_checked_at_least_so_often() {
        // All times are in minutes.
        let day = Some(DAYS);
        for (watch, unchanged_for, silent_polled_announced) in [
            (Watch::Open, 0, [Some(1), day, day]),
            (Watch::Open, 200, [Some(200), day, day]),
            (Watch::Open, 29 * DAYS, [day, day, day]),
            (Watch::Open, 30 * DAYS, [None, None, None]),
            (Watch::OpenGoods, 8, [Some(8), day, day]),
            (Watch::OpenGoods, 200, [Some(60), day, day]),
            (Watch::OpenGoods, 400 * DAYS, [day, None, day]),
            (Watch::Document, 400 * DAYS, [day, day, day]),
            (Watch::Problem, 0, [Some(1), Some(0), Some(1)]),
            (Watch::Problem, 200, [Some(15); 3]),
            (Watch::Problem, 2 * DAYS, [Some(60); 3]),
            (Watch::Problem, 400 * DAYS, [day, day, day]),
        ] {
            let age = Duration::from_mins(unchanged_for);
            assert_eq!(
                [wait_if_silent, wait_if_polled, wait_if_announced].map(|wait| wait(watch, age)),
                silent_polled_announced.map(|minutes| minutes.map(Duration::from_mins)),
                "{watch:?} after {unchanged_for} minutes"
            );
        }
    }

    #[test]
    fn a_check_that_keeps_failing_backs_off_to_a_day() {
        for (failing_for, expected) in [
            (0, 0),
            (4, 4),
            (DAYS - 1, 15),
            (2 * DAYS, 6 * 60),
            (400 * DAYS, DAYS),
        ] {
            let wait = wait_after_failure(Duration::from_mins(failing_for));
            assert_eq!(wait, Duration::from_mins(expected), "{failing_for}");
        }
    }

    #[test]
    fn a_settled_order_is_checked_about_ten_times_in_its_30_days() {
        let checks = |wait: fn(Watch, Duration) -> Option<Duration>| {
            let mut minutes = Vec::new();
            let mut age = Duration::ZERO;
            while let Some(next) = wait(Watch::Settled, age) {
                age += next;
                minutes.push(age.as_secs() / 60);
            }
            minutes
        };

        let tripling = [5, 15, 45, 135, 405, 1_215, 3_645, 10_935, 32_805, 30 * DAYS];
        assert_eq!(checks(wait_if_silent), tripling);

        let polled = checks(wait_if_polled);
        assert_eq!((polled.len(), polled[0], polled[8]), (9, DAYS, 30 * DAYS));
    }
}
