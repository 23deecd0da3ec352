//! What a process does beside its requests: the relay, the inbox, its chores, and the server of its metrics.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::Server;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};

use crate::outbox::Relay;

/// How long a stop waits at least for the record of attempts that it has cut off. Without a record a lease has to end, and a mail needs a person.
const LAST_RECORD: Duration = Duration::from_secs(1);

/// A task without an end that may be stopped anywhere, such as the cleaner, and its name.
pub(super) type Chore = (&'static str, LocalBoxFuture<'static, ()>);

/// Runs these tasks `until` that is ready. Attempts that are under way then have `drain` to end. One that takes longer is cut off: its
/// outcome is unknown, and the next relay looks. The records of attempts may wait for the database until the stop has lasted `limit`.
///
/// # Errors
/// At once when one of the tasks ends, such as by a panic. A process that is started again is better than one that does half of its work.
pub(super) async fn run(
    until: impl Future<Output = io::Result<()>>,
    metrics: Option<Server>,
    (relay, drain, limit): (Option<Arc<Relay>>, Duration, Duration),
    chores: Vec<Chore>,
) -> io::Result<()> {
    let mut tasks = JoinSet::new();
    let ((stop, stopped), (drains, mut drained)) = (oneshot::channel::<()>(), oneshot::channel::<()>());
    let scrapes = metrics.as_ref().map(Server::handle);
    if let Some(server) = metrics {
        tasks.spawn_local(server.map(|ended| format!("the server of the metrics has ended: {ended:?}")));
    }
    let relaying = relay.clone().map(move |relay| relay.run(stopped.map(drop)).map(|()| drop(drains)));
    if let Some(relaying) = relaying {
        tasks.spawn_local(relaying.map(|()| "the relay has ended".to_owned()));
    }
    let begin = |(name, chore): Chore| tasks.spawn_local(chore.map(move |()| format!("{name} has ended")));
    let chores: Vec<AbortHandle> = chores.into_iter().map(begin).collect();
    let result = tokio::select! {
        result = until => result,
        Some(ended) = tasks.join_next() => return Err(io::Error::other(ended?)),
    };
    drop(stop);
    chores.iter().for_each(AbortHandle::abort);
    if tokio::time::timeout(drain, &mut drained).await.is_err() {
        relay.inspect(|relay| relay.abort_attempts());
        if tokio::time::timeout(LAST_RECORD, &mut drained).await.is_err()
            && let Some(rest) = limit.checked_sub(drain + LAST_RECORD)
        {
            log::warn!("the stop waits for the database, to record what only this process knows");
            let _ = tokio::time::timeout(rest, drained).await;
        }
    }
    // What the last attempts came to can be read until here.
    if let Some(scrapes) = scrapes {
        scrapes.stop(false).await;
    }
    result
}

/// Waits for SIGTERM or SIGINT.
pub(super) async fn stop_signal() -> io::Result<()> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    log::info!("asked to stop; what is under way finishes first");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::serve_metrics;
    use crate::metrics::{Metrics, PoolConnections};

    #[actix_web::test]
    async fn a_task_that_ends_by_itself_ends_the_process() {
        let metrics = actix_web::web::Data::new(Metrics::new(PoolConnections::default));
        let (server, _) = serve_metrics(([127, 0, 0, 1], 0).into(), metrics).unwrap();
        let _stopping = server.handle().stop(false);
        let cleaner: Chore = ("the cleaner", async { panic!("a fault of the cleaner") }.boxed_local());
        for (server, chores, words) in [(Some(server), Vec::new(), "metrics"), (None, vec![cleaner], "panicked")] {
            let running = run(std::future::pending(), server, (None, Duration::ZERO, Duration::ZERO), chores);
            let ended = tokio::time::timeout(Duration::from_mins(1), running).await.expect("it does not go on");
            let said = ended.unwrap_err().to_string();
            assert!(said.contains(words), "{said}");
        }
    }
}
