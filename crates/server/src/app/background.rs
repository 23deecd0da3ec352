//! Supervises a process's background work: the relay, the metrics server and the periodic tasks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::Server;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use order_service::outbox::relay::Relay;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};

/// The minimum time that shutdown allows for recording aborted attempts. An unrecorded attempt has
/// to wait for its lease to expire, and a mail then needs an operator.
const MIN_RECORD_WAIT: Duration = Duration::from_secs(1);

/// A named task that runs forever and can be aborted at any point, such as the cleaner.
pub(crate) type Task = (&'static str, LocalBoxFuture<'static, ()>);

/// Names a loop, for the error with which the process ends if the loop does.
pub(crate) fn task(name: &'static str, work: impl Future<Output = ()> + 'static) -> Task {
    (name, work.boxed_local())
}

/// Runs the tasks until `until` completes. Attempts in flight then have `drain` to finish. Slower
/// ones are aborted with an unknown outcome, which the next relay looks up. Recording attempts may
/// wait for the database until the shutdown has lasted `limit`.
///
/// # Errors
/// As soon as a task ends or panics. A restart is better than a process that does half its work.
pub(super) async fn run(
    until: impl Future<Output = io::Result<()>>,
    metrics: Option<Server>,
    relay: Option<Arc<Relay>>,
    drain: Duration,
    limit: Duration,
    loops: Vec<Task>,
) -> io::Result<()> {
    let mut tasks = JoinSet::new();
    let (stop, stopped) = oneshot::channel::<()>();
    let (drains, mut drained) = oneshot::channel::<()>();
    let scrapes = metrics.as_ref().map(Server::handle);
    if let Some(server) = metrics {
        tasks.spawn_local(server.map(|ended| format!("the metrics server has ended: {ended:?}")));
    }
    let relaying = relay
        .clone()
        .map(move |relay| relay.run(stopped.map(drop)).map(|()| drop(drains)));
    if let Some(relaying) = relaying {
        tasks.spawn_local(relaying.map(|()| "the relay has ended".to_owned()));
    }
    let begin =
        |(name, task): Task| tasks.spawn_local(task.map(move |()| format!("{name} has ended")));
    let loops: Vec<AbortHandle> = loops.into_iter().map(begin).collect();
    let result = tokio::select! {
        result = until => result,
        Some(ended) = tasks.join_next() => return Err(io::Error::other(ended?)),
    };
    drop(stop);
    loops.iter().for_each(AbortHandle::abort);
    if tokio::time::timeout(drain, &mut drained).await.is_err() {
        relay.inspect(|relay| relay.abort_attempts());
        if tokio::time::timeout(MIN_RECORD_WAIT, &mut drained)
            .await
            .is_err()
            && let Some(rest) = limit.checked_sub(drain + MIN_RECORD_WAIT)
        {
            log::warn!(
                "shutdown is waiting for the database, to record the outcomes of delivery attempts"
            );
            let _ = tokio::time::timeout(rest, drained).await;
        }
    }
    // Stopped last, so that the outcomes of the final attempts can still be scraped.
    if let Some(scrapes) = scrapes {
        scrapes.stop(false).await;
    }
    result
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
        let cleaner: Task = (
            "the cleaner",
            async { panic!("a bug in the cleaner") }.boxed_local(),
        );
        for (server, loops, expected) in [
            (Some(server), Vec::new(), "metrics"),
            (None, vec![cleaner], "panicked"),
        ] {
            let running = run(
                std::future::pending(),
                server,
                None,
                Duration::ZERO,
                Duration::ZERO,
                loops,
            );
            let ended = tokio::time::timeout(Duration::from_mins(1), running)
                .await
                .expect("it stops");
            let message = ended.unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
