//! After an outage of the database, a lease that has ended does not mean that its relay is dead.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::Queue;
use crate::outbox::lease::LeasePolicy;

/// When the database last failed the relay: for one queue, or for all (`None`).
#[derive(Clone, Default)]
pub(super) struct Outage(Arc<Mutex<HashMap<Option<Queue>, Instant>>>);

impl Outage {
    /// No lease is taken over for this time after an outage. The relay that holds it, also this one, may have an outcome to record.
    /// On Citus a try to record it fails only after 15 s.
    pub(super) const GRACE: Duration = Duration::from_secs(16);

    /// A transaction that takes this long was an outage, too.
    pub(super) const SLOW: Duration = Duration::from_secs(5);

    pub(super) fn goes_on(&self, queue: Option<&Queue>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(queue.cloned(), Instant::now());
    }

    /// To be asked inside a transaction that was `asked_at` that time: it may have waited for the whole outage.
    pub(super) fn limit(&self, queue: &Queue, asked_at: Instant, leasing: LeasePolicy) -> LeasePolicy {
        if asked_at.elapsed() > Self::SLOW {
            self.goes_on(Some(queue));
        }
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|_, at| at.elapsed() < Self::GRACE);
        let is_over = recent.keys().all(|of| of.as_ref().is_some_and(|of| of != queue));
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
        let take_over = || queues.each_ref().map(|queue| outage.limit(queue, Instant::now(), leasing).takes_over);
        outage.goes_on(Some(&queues[0]));
        assert_eq!(take_over(), [false, true]);
        outage.goes_on(None);
        assert_eq!(take_over(), [false, false]);
        outage.0.lock().unwrap().values_mut().for_each(|at| *at -= Outage::GRACE);
        assert_eq!(take_over(), [true, true]);
        let long_ago = Instant::now().checked_sub(2 * Outage::SLOW).unwrap();
        assert!(!outage.limit(&queues[0], long_ago, leasing).takes_over, "the transaction itself has waited");
    }
}
