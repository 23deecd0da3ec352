//! A bulkhead: the work for one ERP, mail server or shop has a thread of its own. Their answers can cost seconds of the processor
//! between two `await`s, and no time-out ends that. So it holds up only the one who sent them.

use std::sync::Arc;

use tokio::runtime::{self, Handle};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::JoinSet;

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
        let permit = Arc::clone(&self.0).acquire_owned().await.expect("the semaphore is never closed");
        report(name, on_its_own_thread(permit, work).await);
    }

    /// A thread for work that may have no end, so that nobody can wait for it. All that finds none free shares a spare one. It never
    /// gets the caller's, where the signals and the look for new work are.
    #[must_use]
    pub fn at_once(&self) -> Bulkhead {
        Bulkhead(Arc::clone(&self.0).try_acquire_owned().ok())
    }
}

/// The right to a thread: see [`Bulkheads::at_once`].
#[derive(Debug)]
pub struct Bulkhead(Option<OwnedSemaphorePermit>);

impl Bulkhead {
    /// Whether the work shares its thread.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        self.0.is_none()
    }

    /// As [`Bulkheads::run`], without the wait.
    pub async fn run(self, name: &str, work: impl Future<Output = ()> + Send + 'static) {
        let ended = match self.0 {
            Some(permit) => on_its_own_thread(permit, || work).await,
            None => on_the_spare_thread(work).await,
        };
        report(name, ended);
    }
}

fn report(name: &str, ended: Option<()>) {
    if ended.is_none() {
        log::error!("{name}: the work panicked, or the system gave it no thread; it begins again");
    }
}

async fn on_its_own_thread<F: Future<Output = ()>>(
    permit: OwnedSemaphorePermit,
    work: impl FnOnce() -> F + Send + 'static,
) -> Option<()> {
    let (mut ends, ended) = oneshot::channel();
    start_thread(move || async move {
        let _permit = permit;
        tokio::select! {
            () = Box::pin(work()) => { let _ = ends.send(()); }
            () = ends.closed() => {}
        }
    });
    ended.await.ok()
}

async fn on_the_spare_thread(work: impl Future<Output = ()> + Send + 'static) -> Option<()> {
    static SPARE: OnceCell<Handle> = OnceCell::const_new();
    let start = || {
        let (starts, started) = oneshot::channel();
        start_thread(|| async {
            let _ = starts.send(Handle::current());
            std::future::pending::<()>().await;
        });
        started
    };
    let mut task = JoinSet::new();
    task.spawn_on(work, SPARE.get_or_try_init(start).await.ok()?);
    task.join_next().await?.ok()
}

/// Where the system gives no thread, `work` is dropped, and with it the channel at which the caller waits.
fn start_thread<F: Future<Output = ()>>(work: impl FnOnce() -> F + Send + 'static) {
    let thread = || runtime::Builder::new_current_thread().enable_all().build().map(|runtime| runtime.block_on(work()));
    drop(std::thread::Builder::new().name("bulkhead".to_owned()).spawn(thread));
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
        let busy = bulkheads.at_once().run("busy", async move {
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

    #[tokio::test]
    async fn work_that_cannot_wait_never_gets_the_thread_of_its_caller() {
        let (bulkheads, (tells, told)) = (Bulkheads(Arc::new(Semaphore::new(0))), std::sync::mpsc::channel());
        bulkheads.at_once().run("faulty", async { panic!("the spare thread outlives it") }).await;
        bulkheads.at_once().run("relay", async move { tells.send(std::thread::current().id()).unwrap() }).await;
        assert_ne!(told.recv().unwrap(), std::thread::current().id());
    }
}
