//! When an order is checked again, if its ERP lists no changes. No I/O and no clock.
//!
//! An order is exported at 12:00, and checked at once. Each later check waits as long as the order
//! has been unchanged: until 12:01, 12:02, 12:04, 12:08 and so on. A message, or a request of the
//! ERP, makes the check due earlier.

use std::time::Duration;

use order_service::orders::rows::order_check::RECENT;

/// The shortest wait between two routine checks.
const SHORTEST: Duration = Duration::from_mins(1);

/// The longest wait of an order that differs, whose messages are open, or whose check has failed.
pub(super) const SOON: Duration = Duration::from_mins(15);

/// The longest wait of a recent order whose goods have yet to ship.
const HOURLY: Duration = Duration::from_hours(1);

/// The longest wait of any order that is still checked.
pub(super) const DAILY: Duration = Duration::from_hours(24);

/// The wait after the first failure of a check.
const FIRST_RETRY: Duration = Duration::from_secs(1);

/// What a check has left to be watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Watch {
    /// The order differs, or has open messages.
    Problem,
    /// A later report will list a shipment.
    OpenGoods,
    /// Nothing is expected, but staff can still change the sale.
    Nothing,
}

/// The wait until the next check of an order that has not changed for this long. `None` means that
/// the order is checked only if it changes, or if the ERP asks.
pub(super) fn wait(watch: Watch, unchanged_for: Duration) -> Option<Duration> {
    let is_recent = unchanged_for < RECENT;

    let longest = match watch {
        Watch::Problem => SOON,
        Watch::OpenGoods if is_recent => HOURLY,
        Watch::Nothing if !is_recent => return None,
        Watch::OpenGoods | Watch::Nothing => DAILY,
    };
    Some(unchanged_for.clamp(SHORTEST, longest))
}

/// The wait until a check is tried again that has been failing for this long.
pub(super) fn wait_after_failure(failing_for: Duration) -> Duration {
    failing_for.clamp(FIRST_RETRY, SOON)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_grows_with_the_age_of_the_last_change() {
        const DAY: u64 = 24 * 60;

        // All times are in minutes.
        for (watch, unchanged_for, expected) in [
            (Watch::Nothing, 0, Some(1)),
            (Watch::Nothing, 200, Some(200)),
            (Watch::Nothing, 29 * DAY, Some(DAY)),
            (Watch::Nothing, 30 * DAY, None),
            (Watch::OpenGoods, 8, Some(8)),
            (Watch::OpenGoods, 200, Some(60)),
            (Watch::OpenGoods, 400 * DAY, Some(DAY)),
            (Watch::Problem, 400 * DAY, Some(15)),
        ] {
            assert_eq!(
                wait(watch, Duration::from_mins(unchanged_for)),
                expected.map(Duration::from_mins),
                "{watch:?} after {unchanged_for} minutes"
            );
        }
    }
}
