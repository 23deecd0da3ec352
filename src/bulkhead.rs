//! A bulkhead: the work for one ERP, mail server or shop has a thread of its own. Their answers can cost seconds of the processor
//! between two `await`s, and no time-out ends that. So it holds up only the one who sent them.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::runtime;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The most threads of one kind of work: each takes memory and three open files.
const THREADS: usize = 64;

/// The threads of one kind of work, such as the relay's. So a wave of questions to shops takes none from the relay.
#[derive(Clone, Debug)]
pub struct Bulkheads(Arc<Semaphore>);

impl Default for Bulkheads {
    fn default() -> Bulkheads {
        Bulkheads(Arc::new(Semaphore::new(THREADS)))
    }
}

impl Bulkheads {
    /// Waits for a thread, and runs `work` to its end, or until this future is dropped. A panic, or a system that gives no thread, is
    /// logged under `name`: the caller finds the same work due again.
    pub async fn run<F: Future<Output = ()>>(&self, name: &str, work: impl FnOnce() -> F + Send + 'static) {
        run(Arc::clone(&self.0).acquire_owned().await.ok(), name, work).await;
    }

    /// The same for work that may have no end, so that nobody can wait for its thread. Where none is free, it shares the caller's.
    pub async fn run_at_once<F: Future<Output = ()>>(&self, name: &str, work: impl FnOnce() -> F + Send + 'static) {
        run(Arc::clone(&self.0).try_acquire_owned().ok(), name, work).await;
    }
}

async fn run<F: Future<Output = ()>>(
    permit: Option<OwnedSemaphorePermit>,
    name: &str,
    work: impl FnOnce() -> F + Send + 'static,
) {
    let contained = move || AssertUnwindSafe(Box::pin(work())).catch_unwind().map(|ended| ended.is_ok());
    let has_ended = match permit {
        None => contained().await,
        Some(permit) => {
            let (mut ends, ended) = oneshot::channel();
            let thread = move || {
                let _permit = permit;
                let Ok(runtime) = runtime::Builder::new_current_thread().enable_all().build() else { return };
                runtime.block_on(async {
                    tokio::select! {
                        has_ended = contained() => { let _ = ends.send(has_ended); }
                        () = ends.closed() => {}
                    }
                });
            };
            std::thread::Builder::new().name("bulkhead".to_owned()).spawn(thread).is_ok() && ended.await == Ok(true)
        }
    };
    if !has_ended {
        log::error!("{name}: the work panicked, or the system gave it no thread; it begins again");
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn work_that_keeps_its_thread_busy_holds_up_no_other() {
        let bulkheads = Bulkheads::default();
        let (frees, waits) = std::sync::mpsc::channel();
        let (tells, told) = std::sync::mpsc::channel();
        let busy = bulkheads.run_at_once("busy", move || async move {
            tells.send(waits.recv_timeout(Duration::from_mins(1))).unwrap();
        });
        let other = async {
            bulkheads.run("faulty", || async { panic!("it ends only its own work") }).await;
            bulkheads.run("other", move || async move { frees.send(()).unwrap() }).await;
        };
        tokio::join!(biased; busy, other);
        assert_eq!(told.recv(), Ok(Ok(())));
    }

    #[tokio::test]
    async fn work_without_a_free_thread_waits_for_one() {
        let (bulkheads, (tells, told)) = (Bulkheads(Arc::new(Semaphore::new(0))), std::sync::mpsc::channel());
        let work = move || async move { tells.send(std::thread::current().id()).unwrap() };
        tokio::join!(biased; bulkheads.run("shop", work), async { bulkheads.0.add_permits(1) });
        assert_ne!(told.recv(), Ok(std::thread::current().id()));
    }
}
