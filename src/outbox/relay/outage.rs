//! After an outage of the database, or a jump of its clock, a lease that has ended does not mean that its relay is dead.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::Queue;
use crate::db;
use crate::outbox::lease::LeasePolicy;

/// What the relay has seen of the database.
#[derive(Clone, Default)]
pub(super) struct Outage(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    /// When the database last failed the relay: for one queue, or for all (`None`).
    failed_at: HashMap<Option<Queue>, Instant>,
    /// When the relay last asked for its clock, and what that said.
    clock: Option<(Instant, db::Timestamp)>,
    /// When that clock was last found to have jumped ahead. This ends the leases of attempts that are still under way.
    jumped_at: Option<Instant>,
}

impl Outage {
    /// No lease is taken over for this time after an outage. The relay that holds it, also this one, may have an outcome to record.
    /// On Citus a try to record it fails only after 15 s.
    pub(super) const GRACE: Duration = Duration::from_secs(16);

    /// A transaction that takes this long was an outage, too.
    pub(super) const SLOW: Duration = Duration::from_secs(5);

    pub(super) fn goes_on(&self, queue: Option<&Queue>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).failed_at.insert(queue.cloned(), Instant::now());
    }

    /// To be asked inside a transaction that was `asked_at` that time, and has read `now` since: it may have waited for the whole outage.
    pub(super) fn limit(
        &self,
        queue: &Queue,
        (asked_at, now): (Instant, db::Timestamp),
        leasing: LeasePolicy,
    ) -> LeasePolicy {
        if asked_at.elapsed() > Self::SLOW {
            self.goes_on(Some(queue));
        }
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if seen.clock.replace((asked_at, now)).is_some_and(|(at, then)| now > then + at.elapsed() + Self::SLOW) {
            seen.jumped_at = Some(Instant::now());
        }
        seen.failed_at.retain(|_, at| at.elapsed() < Self::GRACE);
        let is_over = seen.failed_at.keys().all(|of| of.as_ref().is_some_and(|of| of != queue))
            && seen.jumped_at.is_none_or(|at| at.elapsed() > leasing.length);
        LeasePolicy { takes_over: leasing.takes_over && is_over, ..leasing }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::Destination;

    #[test]
    fn no_lease_is_taken_over_right_after_an_outage_of_the_database() {
        let leasing = LeasePolicy { parallel: 1, length: Duration::ZERO, max_delay: Duration::ZERO, takes_over: true };
        let (outage, queues) =
            (Outage::default(), ["one", "other"].map(|tenant| (tenant.to_owned(), Destination::Erp)));
        let take_over = || {
            queues
                .each_ref()
                .map(|queue| outage.limit(queue, (Instant::now(), db::Timestamp::default()), leasing).takes_over)
        };
        outage.goes_on(Some(&queues[0]));
        assert_eq!(take_over(), [false, true]);
        outage.goes_on(None);
        assert_eq!(take_over(), [false, false]);
        outage.0.lock().unwrap().failed_at.values_mut().for_each(|at| *at -= Outage::GRACE);
        assert_eq!(take_over(), [true, true]);
        let long_ago = Instant::now().checked_sub(2 * Outage::SLOW).unwrap();
        assert!(
            !outage.limit(&queues[0], (long_ago, db::Timestamp::default()), leasing).takes_over,
            "the transaction itself has waited"
        );
    }

    #[test]
    fn no_lease_is_taken_over_for_its_length_after_the_clock_has_jumped_ahead() {
        let (outage, length) = (Outage::default(), Duration::from_mins(1));
        let leasing = LeasePolicy { parallel: 1, length, max_delay: length, takes_over: true };
        let takes_over = |minute: u32| {
            let times = (Instant::now(), db::Timestamp::default() + minute * length);
            outage.limit(&("one".to_owned(), Destination::Erp), times, leasing).takes_over
        };
        let let_a_minute_pass = || {
            let seen = &mut *outage.0.lock().unwrap();
            seen.clock.iter_mut().map(|(at, _)| at).chain(&mut seen.jumped_at).for_each(|at| *at -= length);
        };
        assert_eq!([100, 50].map(takes_over), [true, true], "a clock that is put back ends no lease");
        let_a_minute_pass();
        assert_eq!([51, 100, 100].map(takes_over), [true, false, false]);
        let_a_minute_pass();
        assert!(takes_over(101));
    }
}
