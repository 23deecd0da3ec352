//! The workload's progress, which decides when faults are injected.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// What the shop has done so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Requests that were sent, whatever became of them.
    pub sent: u64,
    /// Requests without a final response.
    pub failed: u64,
    /// Those of them that got a 5xx.
    pub unavailable: u64,
    /// Responses that were replays.
    pub replays: u64,
    /// Completed families of intents.
    pub families: u64,
    /// Intents with a final response.
    pub completed: u64,
    /// Intents that ran out of retries.
    pub given_up: u64,
    /// The longest time from an intent's first failure to its final response.
    pub longest: Duration,
    /// The shop has stopped.
    pub over: bool,
}

/// The counts, shared between threads.
#[derive(Default)]
pub struct Progress {
    counts: Mutex<Counts>,
    changed: Condvar,
}

impl Progress {
    /// The counts now.
    pub fn counts(&self) -> Counts {
        *self.lock()
    }

    /// Counts something.
    pub fn add(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    /// Waits until the condition holds, at most for `limit`; returns whether it holds.
    pub fn wait(&self, limit: Duration, condition: impl Fn(&Counts) -> bool) -> bool {
        let waited = self
            .changed
            .wait_timeout_while(self.lock(), limit, |counts| !condition(counts));
        let (counts, _) = waited.unwrap_or_else(PoisonError::into_inner);
        condition(&counts)
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Polls until the condition holds, for at most `limit`. Returns whether it holds.
pub fn poll_until(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        if condition() {
            return true;
        }
        if Instant::now() >= deadline {
            return false;
        }
        #[expect(clippy::disallowed_methods, reason = "the interval between polls")]
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Sleeps, for a retry's backoff or the random delay before a disruption.
pub fn pause(time: Duration) {
    #[expect(
        clippy::disallowed_methods,
        reason = "the pause itself is what is wanted; no condition ends it"
    )]
    std::thread::sleep(time);
}
