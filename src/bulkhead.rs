//! A bulkhead: the work for one ERP, mail server or shop has a thread of its own. Their answers can cost seconds of the processor
//! between two `await`s, and no time-out ends that. So it holds up only the one who sent them.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use tokio::runtime;
use tokio::sync::{Semaphore, oneshot};

/// The most threads at a time: each takes memory and three open files. Further work shares the thread of its caller.
static THREADS: Semaphore = Semaphore::const_new(64);

/// Runs `work` to its end, or until this future is dropped. A panic, or a system that gives no thread, is logged under `name`: the
/// caller finds the same work due again.
pub async fn run<F: Future<Output = ()>>(name: &str, work: impl FnOnce() -> F + Send + 'static) {
    let contained = move || AssertUnwindSafe(Box::pin(work())).catch_unwind().map(|ended| ended.is_ok());
    let has_ended = match THREADS.try_acquire() {
        Err(_) => contained().await,
        Ok(permit) => {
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

    use super::run;

    #[tokio::test]
    async fn work_that_keeps_its_thread_busy_holds_up_no_other() {
        let (frees, waits) = std::sync::mpsc::channel();
        let (tells, told) = std::sync::mpsc::channel();
        let busy = run("busy", move || async move { tells.send(waits.recv_timeout(Duration::from_mins(1))).unwrap() });
        let other = async {
            run("faulty", || async { panic!("it ends only its own work") }).await;
            run("other", move || async move { frees.send(()).unwrap() }).await;
        };
        tokio::join!(biased; busy, other);
        assert_eq!(told.recv(), Ok(Ok(())));
    }
}
