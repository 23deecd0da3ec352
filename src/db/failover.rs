//! A failover whose old server hangs. Its system keeps the connections open, so no time-out of TCP ends them. But the promotion of a
//! standby begins a higher timeline of PostgreSQL, and a new connection shows that. A restart, or an old primary that is back, has none.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::Db;
use super::pool::lock;
use crate::config::DatabaseUrl;

/// The time between two probes, and the same while an earlier one hangs. Each is a connection beside those of the pool.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(4));

/// The most probes that hang at a time.
const PROBES: usize = 30;

/// What the connections of a pool have shown of their servers.
#[derive(Default)]
pub(super) struct Failover(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    /// The highest timeline.
    timeline: Option<u32>,
    /// When a connection last showed a higher one.
    promoted_at: Option<Instant>,
    /// The probe's connection to the new server. The pool takes it: a server that hangs makes each new one slow.
    spare: Option<Db>,
    probed_at: Option<Instant>,
    /// Each probe that is under way holds a copy.
    probes: Arc<()>,
}

impl Failover {
    /// Takes note of a new connection's [`Db::timeline`]. Says whether it shows a promotion.
    pub(super) fn connected(&self, timeline: Option<u32>) -> bool {
        lock(&self.0).connected(timeline)
    }

    /// Whether a promotion was noticed `within` this time.
    pub(super) fn happened(&self, within: Duration) -> bool {
        lock(&self.0).promoted_at.is_some_and(|at| at.elapsed() < within)
    }

    pub(super) fn take_spare(&self) -> Option<Db> {
        lock(&self.0).spare.take()
    }

    /// Looks for a promotion on a thread of its own, if the pause is over.
    pub(super) fn probe(self: &Arc<Failover>, url: &DatabaseUrl) {
        let mut seen = lock(&self.0);
        let under_way = Arc::strong_count(&seen.probes) - 1;
        let pause = if under_way == 0 { PAUSES.0 } else { PAUSES.1 };
        if seen.timeline.is_none() || under_way >= PROBES || seen.probed_at.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        seen.probed_at = Some(Instant::now());
        let (failover, url, probe) = (Arc::clone(self), url.clone(), Arc::clone(&seen.probes));
        let look = move || {
            if let Ok(db) = Db::connect(&url) {
                let mut seen = lock(&failover.0);
                if seen.connected(db.timeline()) {
                    seen.spare = Some(db);
                }
            }
            drop(probe);
        };
        // Where the system gives no thread, the next probe tries again.
        drop(thread::Builder::new().spawn(look));
    }
}

impl Seen {
    fn connected(&mut self, timeline: Option<u32>) -> bool {
        let is_promoted = self.timeline.is_some() && timeline > self.timeline;
        self.timeline = self.timeline.max(timeline);
        if is_promoted {
            self.promoted_at = Some(Instant::now());
        }
        is_promoted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_higher_timeline_is_a_failover() {
        let failover = Failover::default();
        // The first connection, a restart, an old primary that is back, a server that does not tell.
        for timeline in [Some(2), Some(2), Some(1), None, Some(2)] {
            assert!(!failover.connected(timeline) && !failover.happened(Duration::MAX), "{timeline:?}");
        }
        assert!(failover.connected(Some(3)) && failover.happened(Duration::MAX));
        assert!(!failover.happened(Duration::ZERO), "work that began since is on the new server");
    }
}
