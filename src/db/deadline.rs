//! How long a job waits for a connection.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::pool::{Pool, lock};

impl Pool {
    /// The same pool for the relay and the inbox: a job waits for its turn as long as the database gets other work done. Their work has many
    /// steps, and begins again when one fails. Under a backlog, time-outs would fill the pool with work that never ends.
    #[must_use]
    pub fn patient(mut self) -> Pool {
        self.is_patient = true;
        self
    }

    pub(super) fn deadline(&self) -> Deadline {
        let done_at = self.is_patient.then(|| Arc::clone(&self.done_at));
        Deadline { asked_at: Instant::now(), timeout: self.timeout, done_at }
    }
}

#[derive(Clone)]
pub(super) struct Deadline {
    asked_at: Instant,
    timeout: Duration,
    /// When work of the pool last ended well. Only for a patient job.
    done_at: Option<Arc<Mutex<Instant>>>,
}

impl Deadline {
    pub(super) fn at(&self) -> Instant {
        self.done_at.as_ref().map_or(self.asked_at, |done_at| self.asked_at.max(*lock(done_at))) + self.timeout
    }

    /// `None`: the time is over. It grows only while the job `waits`: one that has begun may hang, whatever others get done.
    pub(super) async fn wait_for<T>(&self, end: impl Future<Output = T>, waits: impl Fn() -> bool) -> Option<T> {
        let mut end = std::pin::pin!(end);
        loop {
            let at = self.at();
            let got = tokio::time::timeout_at(at.into(), &mut end).await.ok();
            if got.is_some() || self.at() == at || !waits() {
                return got;
            }
        }
    }
}
