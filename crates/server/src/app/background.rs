//! Supervises a process's background work: the relay, the metrics server and the periodic tasks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::Server;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, OptionFuture, join, join_all};
use order_service::outbox::relay::Relay;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// The minimum time that shutdown allows for recording aborted attempts. An unrecorded attempt has
/// to wait for its lease to expire, and a mail then needs an operator.
const MIN_RECORD_WAIT: Duration = Duration::from_secs(1);

/// A named task that runs forever and can be aborted at any point, such as the cleaner.
pub(crate) struct Task {
    name: &'static str,
    work: LocalBoxFuture<'static, ()>,
    cleanup: Option<LocalBoxFuture<'static, ()>>,
}

/// Names a loop, for the error with which the process ends if the loop does.
pub(crate) fn task(name: &'static str, work: impl Future<Output = ()> + 'static) -> Task {
    Task {
        name,
        work: work.boxed_local(),
        cleanup: None,
    }
}

impl Task {
    /// Adds what a graceful shutdown does after it has aborted the task.
    pub(crate) fn with_cleanup(self, cleanup: impl Future<Output = ()> + 'static) -> Task {
        Task {
            cleanup: Some(cleanup.boxed_local()),
            ..self
        }
    }
}

/// How long shutdown waits for the relay. Both limits count from the start of the shutdown.
#[derive(Clone, Copy, Default)]
pub(super) struct ShutdownLimits {
    /// Until then, attempts in flight may finish.
    pub(super) attempts: Duration,
    /// Until then, the recording of attempts may wait for the database.
    pub(super) total: Duration,
}

/// Runs the metrics server, the relay and the loops until `until` completes, and then stops them.
///
/// # Errors
/// As soon as a task ends or panics. A restart is better than a process that does half its work.
pub(super) async fn run(
    until: impl Future<Output = io::Result<()>>,
    metrics: Option<Server>,
    relay: Option<Arc<Relay>>,
    limits: ShutdownLimits,
    loops: Vec<Task>,
) -> io::Result<()> {
    // No task is meant to end, so the result of each is the error message for that case.
    let mut tasks = JoinSet::new();

    let metrics_handle = metrics.as_ref().map(Server::handle);
    if let Some(server) = metrics {
        tasks.spawn_local(server.map(|ended| format!("the metrics server has ended: {ended:?}")));
    }

    let relay = relay.map(|relay| RunningRelay::start(relay, &mut tasks));

    let (mut running, mut cleanups) = (Vec::new(), Vec::new());
    for Task {
        name,
        work,
        cleanup,
    } in loops
    {
        running.push(tasks.spawn_local(work.map(move |()| format!("{name} has ended"))));
        cleanups.extend(cleanup);
    }

    let result = tokio::select! {
        result = until => result,
        Some(ended) = tasks.join_next() => return Err(io::Error::other(ended?)),
    };

    // A loop can be aborted at any point, but the relay may have a request in flight.
    running.iter().for_each(AbortHandle::abort);
    let cleanup = timeout(limits.attempts.max(MIN_RECORD_WAIT), join_all(cleanups));
    let drain = OptionFuture::from(relay.map(|relay| relay.drain(limits)));
    let _ = join(cleanup, drain).await;

    // The metrics stop last, so that the outcomes of the final attempts can still be scraped.
    if let Some(metrics_handle) = metrics_handle {
        metrics_handle.stop(false).await;
    }

    result
}

/// A relay whose task has started. On both channels, dropping the sender is the signal.
struct RunningRelay {
    relay: Arc<Relay>,
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl RunningRelay {
    fn start(relay: Arc<Relay>, tasks: &mut JoinSet<String>) -> RunningRelay {
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = oneshot::channel();

        let work = Arc::clone(&relay).run(stopped.map(drop));
        tasks.spawn_local(work.map(|()| {
            drop(end);
            "the relay has ended".to_owned()
        }));

        RunningRelay { relay, stop, ended }
    }

    /// Stops the relay, and waits until it has recorded its attempts in flight.
    async fn drain(mut self, limits: ShutdownLimits) {
        drop(self.stop);
        if timeout(limits.attempts, &mut self.ended).await.is_ok() {
            return;
        }

        // Slower attempts end with an unknown outcome, which the next relay looks up.
        self.relay.abort_attempts();
        if timeout(MIN_RECORD_WAIT, &mut self.ended).await.is_ok() {
            return;
        }

        // Only the database can still be holding the relay up.
        let Some(rest) = limits.total.checked_sub(limits.attempts + MIN_RECORD_WAIT) else {
            return;
        };
        log::warn!(
            "shutdown is waiting for the database, to record the outcomes of delivery attempts"
        );
        let _ = timeout(rest, self.ended).await;
    }
}

/// Waits for SIGTERM or SIGINT.
pub(super) async fn stop_signal() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }

    log::info!("shutting down; draining work in flight");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix_web::test]
    async fn a_task_that_ends_by_itself_ends_the_process() {
        let server = actix_web::HttpServer::new(actix_web::App::new)
            .workers(1)
            .disable_signals();
        let server = server.bind("127.0.0.1:0").unwrap().run();
        let _stopping = server.handle().stop(false);
        let cleaner = task("the cleaner", async { panic!("a bug in the cleaner") });
        for (server, loops, expected) in [
            (Some(server), Vec::new(), "metrics"),
            (None, vec![cleaner], "panicked"),
        ] {
            let limits = ShutdownLimits::default();
            let running = run(std::future::pending(), server, None, limits, loops);
            let ended = timeout(Duration::from_mins(1), running)
                .await
                .expect("it stops");
            let message = ended.unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
