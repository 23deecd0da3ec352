//! The connections of a pool and their threads, which a failover replaces.
//!
//! A thread that waits for a frozen server cannot be interrupted, and never returns its connection.
//! Both are therefore replaced together: see [`Pool::reset`](super::Pool::reset).

use std::sync::Arc;
use std::time::{Duration, Instant};

use r2d2::PooledConnection;
use tokio::sync::watch;

use super::workers::Workers;
use crate::config::DatabaseUrl;
use crate::db::DbError;
use crate::db::error::one_line;
use crate::db::pooled::{ConnectionManager, ErrorLogger};

/// The longest pause between two attempts to connect.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// The connections and threads of a pool between two resets.
pub(super) struct Generation {
    pub number: u64,
    pub connections: r2d2::Pool<ConnectionManager>,
    pub workers: Workers,
    pub commits: Commits,
    pub abandoned: watch::Sender<bool>,
}

/// How a pool's connections commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Commits {
    /// The database syncs each commit.
    Synced,
    /// SQLite leaves the syncs to [`SharedSync`](super::SharedSync).
    Unsynced,
}

impl Generation {
    pub(super) fn first(url: &DatabaseUrl, size: u32, commits: Commits) -> Arc<Generation> {
        Generation::new(0, url, size, commits)
    }

    /// The generation that replaces this one.
    pub(super) fn next(&self, url: &DatabaseUrl) -> Arc<Generation> {
        let size = self.connections.max_size();
        Generation::new(self.number + 1, url, size, self.commits)
    }

    fn new(number: u64, url: &DatabaseUrl, size: u32, commits: Commits) -> Arc<Generation> {
        let abandoned = watch::Sender::new(false);
        let connections = r2d2::Pool::builder()
            .max_size(size)
            .min_idle(Some(1))
            // Checkouts bring their own timeout. r2d2 caps its reconnect backoff at half of this.
            .connection_timeout(2 * RECONNECT_INTERVAL)
            .error_handler(Box::new(ErrorLogger))
            .build_unchecked(ConnectionManager {
                url: url.clone(),
                leaves_syncs_to_pool: commits == Commits::Unsynced,
                abandoned: abandoned.subscribe(),
            });
        Arc::new(Generation {
            number,
            connections,
            workers: Workers::new(size as usize),
            commits,
            abandoned,
        })
    }

    /// Each thread has a connection to itself, so this only waits if one has to be opened.
    pub(super) fn check_out(
        &self,
        deadline: Instant,
    ) -> Result<PooledConnection<ConnectionManager>, DbError> {
        self.connections
            .get_timeout(deadline.saturating_duration_since(Instant::now()))
            .map_err(|error| DbError::Unreachable(one_line(&error.to_string())))
    }

    /// Fails every waiting caller, and closes the connections that don't hang.
    pub(super) fn abandon(&self) {
        self.workers.close();
        self.abandoned.send_replace(true);

        // Hung threads keep the r2d2 pool alive. A checkout closes its idle connections, since they
        // now fail validation without a round trip.
        drop(self.connections.try_get());
    }
}
