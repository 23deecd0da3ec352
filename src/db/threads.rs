//! The threads on which a pool works: Diesel blocks.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{self, Runtime};

/// The time that this thread has had a core so far.
pub(super) fn computed() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// One thread per connection. Only the runtime's blocking threads are used: nothing drives its futures and timers.
pub(super) struct Threads(Option<Runtime>);

impl Threads {
    pub(super) fn new(count: u32) -> Threads {
        // One thread begins now, and all stay: at a bad moment the system may give no new one, and its job would never end.
        let threads = runtime::Builder::new_current_thread()
            .max_blocking_threads(count as usize)
            .thread_keep_alive(Duration::from_hours(365 * 24))
            .thread_name("database")
            .build();
        let threads = Threads(Some(threads.expect("a runtime without timers and sockets asks nothing of the system")));
        threads.spawn(|| {});
        threads
    }

    pub(super) fn spawn(&self, work: impl FnOnce() + Send + 'static) {
        self.0.as_ref().expect("the threads go with the pool").spawn_blocking(work);
    }
}

impl Drop for Threads {
    /// Does not block: the pool may be dropped in async code.
    fn drop(&mut self) {
        if let Some(threads) = self.0.take() {
            threads.shutdown_background();
        }
    }
}
