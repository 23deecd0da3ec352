//! What a pool's thread does with one piece of work, up to the moment when its result is on disk.

use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use tokio::sync::oneshot;

use super::disk_space::DiskSpace;
use super::generation::{Commits, Generation};
use super::shared_sync::{Done, SharedSync};
use super::{Output, Work};
use crate::db::{Db, DbError, sqlite};

/// Where one piece of work runs, and where its result goes.
pub(super) struct Job {
    pub generation: Arc<Generation>,
    /// The end of the wait for a connection.
    pub deadline: Instant,
    pub disk_space: DiskSpace,
    /// On SQLite: what the result waits for.
    pub sync: Option<Arc<SharedSync>>,
    /// On SQLite: gets the time from which the result waits only for the disk.
    pub ended_at: Arc<OnceLock<Instant>>,
    pub reply: oneshot::Sender<Result<Output, DbError>>,
}

impl Job {
    /// Runs `work`, and replies now or after the next sync. This never panics.
    pub(super) fn run(self, work: Work) {
        let mut done = Done::Synced;
        let result = panic::catch_unwind(AssertUnwindSafe(|| self.execute(work, &mut done)))
            .unwrap_or_else(|_| Err(DbError::Bug("database work panicked".to_owned())));
        self.ended_at.get_or_init(Instant::now);

        // A caller that drops the pool next expects its connections to close.
        drop(self.generation);

        let reply = self.reply;
        let Some(sync) = self.sync else {
            drop(reply.send(result));
            return;
        };
        let release = move |synced: Result<(), &str>| {
            let synced = synced.map_err(|error| DbError::NotSynced(error.to_owned()));
            drop(reply.send(synced.and(result)));
        };
        sync.release(done, Box::new(release));
    }

    fn execute(&self, work: Work, done: &mut Done) -> Result<Output, DbError> {
        self.disk_space.require_reserve()?;
        let Some(sync) = &self.sync else {
            return self.generation.check_out(self.deadline)?.run(work);
        };
        if let Some(failure) = sync.failure() {
            return Err(DbError::NotSynced(failure));
        }

        self.generation.check_out(self.deadline)?.run(|db| {
            let mut result = match self.generation.commits {
                Commits::Synced => work(db),
                Commits::Unsynced => write(db, sync, done, work),
            };
            self.ended_at.get_or_init(Instant::now);

            // The serving process has only one connection that writes.
            let may_have_written = match *done {
                Done::Synced => !sync.is_serving,
                Done::Unsynced { may_have_written } => may_have_written,
            };
            if may_have_written {
                result = db.checkpoint_if_long().and(result);
            }

            if let Err(DbError::NotSynced(failure)) = &result {
                sync.fail(failure);
            }
            result
        })
    }
}

/// Runs `work` on the connection that commits without a sync. `done` is up to date even if `work`
/// panics.
fn write(db: &mut Db, sync: &SharedSync, done: &mut Done, work: Work) -> Result<Output, DbError> {
    let changed_rows = |db: &mut Db| match db {
        Db::Sqlite(conn) => sqlite::changed_rows(conn).ok(),
        Db::Postgres(_) | Db::Citus(_) => None,
    };

    sync.begin_write();
    *done = Done::Unsynced {
        may_have_written: true,
    };

    // A replay or an idle poll changes nothing, and needs no sync of its own.
    let before = changed_rows(db);
    let result = work(db);
    *done = Done::Unsynced {
        may_have_written: before.is_none() || changed_rows(db) != before,
    };
    result
}
