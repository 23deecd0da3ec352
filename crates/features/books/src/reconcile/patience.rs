//! How long `erp reconcile` waits for an ERP that limits its requests.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::checks::spacing::Spacing;

/// A run stops when the ERP asks for more pauses than this without serving a request.
const MAX_PAUSES: u32 = 10;

/// Spaces the requests of one run.
pub(super) struct Patience {
    spacing: Mutex<Spacing>,
    max_pause: Duration,
}

impl Patience {
    pub(super) fn new(max_pause: Duration) -> Patience {
        Patience {
            spacing: Mutex::default(),
            max_pause,
        }
    }

    /// Waits until the next request may begin.
    pub(super) async fn wait_for_turn(&self) {
        let mut spacing = self.spacing.lock().await;

        // Even a sleep of zero lasts until the timer's next tick.
        let wait = spacing.wait(Instant::now());
        if !wait.is_zero() {
            sleep(wait).await;
        }
        spacing.note_start(Instant::now());
    }

    /// Begins the pause that the ERP has `wanted`, after `earlier` ones for the same request. Returns
    /// its length, or `None` if it's time to give up.
    pub(super) async fn pause(&self, wanted: Duration, earlier: u32) -> Option<Duration> {
        if earlier >= MAX_PAUSES {
            return None;
        }

        // An ERP that names no time gets pauses that double.
        let pause = wanted
            .max(Duration::from_secs(1 << earlier))
            .min(self.max_pause);
        let mut spacing = self.spacing.lock().await;
        spacing.slow_down(Instant::now(), pause, self.max_pause);
        Some(pause)
    }
}
