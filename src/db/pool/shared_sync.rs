//! Lets SQLite's commits share their syncs, and holds every result back until it's on disk.
//!
//! The serving process commits without a sync, and goes on to the next transaction. One thread syncs
//! the write-ahead log (WAL), and then releases everyone who was waiting when that sync began.
//!
//! Other connections see a commit before its sync, so reads, replays and errors wait as well. Another
//! process can't know whether the serving one has such a commit, so all its results wait for a sync.

use std::io;
use std::mem;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use crate::db::sqlite::WalFile;

/// Releases a result. It gets the error if the result isn't known to be on disk.
type Waiter = Box<dyn FnOnce(Result<(), &str>) + Send>;

/// Makes everything durable that was written to the WAL before the call.
type SyncFn = Box<dyn FnMut() -> io::Result<()> + Send>;

/// The syncs of one process. Its thread ends when this is dropped.
pub(in crate::db) struct SharedSync {
    /// Whether this process serves the database, and so knows of every commit that lacks a sync.
    pub(super) is_serving: bool,
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    has_news: Condvar,
}

#[derive(Default)]
struct State {
    /// Until the thread starts.
    sync: Option<SyncFn>,
    /// Who waits for a sync that has yet to begin. Every commit that lacks one has a waiter here.
    next: Vec<Waiter>,
    /// Who waits for the sync in progress, if there is one.
    current: Option<Vec<Waiter>>,
    /// How many writers are at work. Their commits may be visible already.
    writers: usize,
    /// Why a sync has failed. The kernel may have dropped the pages, so a later sync proves nothing.
    failure: Option<String>,
    is_closed: bool,
}

/// What a piece of work has done.
#[derive(Clone, Copy, Debug)]
pub(super) enum Done {
    /// It has used a connection that syncs its own commits.
    Synced,
    /// It was announced by [`SharedSync::begin_write`].
    Unsynced {
        /// `false` if it has certainly changed nothing.
        may_have_written: bool,
    },
}

impl SharedSync {
    /// The syncs of the process that serves the database. Its WAL must have been synced just now.
    pub(in crate::db) fn serving(mut wal: WalFile) -> SharedSync {
        SharedSync::new(true, Box::new(move || wal.sync()))
    }

    /// The syncs of any other process.
    pub(super) fn beside_server(database: &Path) -> SharedSync {
        let mut wal = WalFile::of(database);
        SharedSync::new(false, Box::new(move || wal.sync()))
    }

    pub(super) fn new(is_serving: bool, sync: SyncFn) -> SharedSync {
        let state = State {
            sync: Some(sync),
            ..State::default()
        };
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            has_news: Condvar::new(),
        });
        SharedSync { is_serving, shared }
    }

    /// Why a sync has failed, if one has. No result is released from then on.
    pub(super) fn failure(&self) -> Option<String> {
        self.shared.lock().failure.clone()
    }

    /// Records an I/O error of a checkpoint, which counts as a failed sync.
    pub(super) fn fail(&self, failure: &str) {
        let mut state = self.shared.lock();
        state.failure.get_or_insert_with(|| failure.to_owned());
    }

    /// Announces work that commits without a sync. [`SharedSync::release`] must follow.
    pub(super) fn begin_write(&self) {
        self.shared.lock().writers += 1;
    }

    /// Calls `waiter` once everything is on disk that `work`, which has just ended, has written or
    /// may have read.
    pub(super) fn release(&self, work: Done, waiter: Waiter) {
        let mut state = self.shared.lock();

        let mut needs_new_sync = !self.is_serving || !state.next.is_empty();
        if let Done::Unsynced { may_have_written } = work {
            state.writers -= 1;
            needs_new_sync |= may_have_written;
        }
        needs_new_sync |= state.writers > 0;

        if needs_new_sync && let Some(sync) = state.sync.take() {
            let shared = Arc::clone(&self.shared);
            let builder = thread::Builder::new().name("sync".to_owned());
            if let Err(error) = builder.spawn(move || shared.keep_syncing(sync)) {
                state.failure = Some(format!("cannot start a thread: {error}"));
            }
        }

        if let Some(failure) = state.failure.clone() {
            drop(state);
            waiter(Err(&failure));
        } else if needs_new_sync {
            state.next.push(waiter);
            let is_idle = state.current.is_none();
            drop(state);
            if is_idle {
                self.shared.has_news.notify_one();
            }
        } else if let Some(current) = &mut state.current {
            current.push(waiter);
        } else {
            drop(state);
            waiter(Ok(()));
        }
    }
}

impl Drop for SharedSync {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.has_news.notify_one();
    }
}

impl Shared {
    fn keep_syncing(&self, mut sync: SyncFn) {
        loop {
            let is_idle = |state: &mut State| state.next.is_empty() && !state.is_closed;
            let woken = self.has_news.wait_while(self.lock(), is_idle);
            let mut state = woken.unwrap_or_else(PoisonError::into_inner);
            if state.next.is_empty() {
                return;
            }
            state.current = Some(mem::take(&mut state.next));
            drop(state);

            let failure = sync().err().map(|error| error.to_string());

            let mut state = self.lock();
            let mut waiters = state.current.take().unwrap_or_default();
            if failure.is_some() {
                waiters.append(&mut state.next);
                state.failure.clone_from(&failure);
            }
            drop(state);

            for waiter in waiters {
                waiter(failure.as_deref().map_or(Ok(()), Err));
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, Receiver, Sender};

    use super::*;

    const WROTE: Done = Done::Unsynced {
        may_have_written: true,
    };

    /// A replay, a conflict or a rollback before the first change.
    const WROTE_NOTHING: Done = Done::Unsynced {
        may_have_written: false,
    };

    /// Syncs that last until the test ends them.
    struct Disk {
        sync: SharedSync,
        begun: Receiver<()>,
        end: Sender<io::Result<()>>,
        release: Sender<(&'static str, bool)>,
        released: Receiver<(&'static str, bool)>,
    }

    impl Disk {
        fn new(is_serving: bool) -> Disk {
            let (announce, begun) = mpsc::channel();
            let (end, ended) = mpsc::channel();
            let (release, receiver) = mpsc::channel();
            let sync = move || {
                announce.send(()).unwrap();
                ended.recv().unwrap()
            };

            Disk {
                sync: SharedSync::new(is_serving, Box::new(sync)),
                begun,
                end,
                release,
                released: receiver,
            }
        }

        fn run(&self, name: &'static str, work: Done) {
            if matches!(work, Done::Unsynced { .. }) {
                self.sync.begin_write();
            }
            self.finish(name, work);
        }

        fn finish(&self, name: &'static str, work: Done) {
            let release = self.release.clone();
            let waiter =
                move |result: Result<(), &str>| release.send((name, result.is_ok())).unwrap();
            self.sync.release(work, Box::new(waiter));
        }

        /// Ends the sync in progress, which must be what releases the `expected` waiters.
        fn end_sync(&self, result: io::Result<()>, expected: &[&str]) {
            assert_eq!(self.released.try_recv().ok(), None);

            let is_ok = result.is_ok();
            self.end.send(result).unwrap();
            for name in expected {
                assert_eq!(self.released.recv().unwrap(), (*name, is_ok));
            }
        }
    }

    #[test]
    fn a_sync_releases_only_what_was_committed_before_it_began() {
        let disk = Disk::new(true);
        disk.run("first", WROTE);
        disk.begun.recv().unwrap();
        disk.run("its replay", WROTE_NOTHING);
        disk.run("its read", Done::Synced);
        disk.run("second", WROTE);
        disk.run("third", WROTE);
        disk.run("a conflict", WROTE_NOTHING);
        disk.run("a later read", Done::Synced);

        disk.end_sync(Ok(()), &["first", "its replay", "its read"]);
        disk.begun.recv().unwrap();
        disk.end_sync(Ok(()), &["second", "third", "a conflict", "a later read"]);

        for work in [WROTE_NOTHING, Done::Synced] {
            disk.run("all is on disk", work);
            assert_eq!(disk.released.try_recv(), Ok(("all is on disk", true)));
        }
    }

    #[test]
    fn a_read_beside_a_writer_waits_for_a_sync_and_not_for_the_writer() {
        let disk = Disk::new(true);
        disk.sync.begin_write();
        disk.run("read", Done::Synced);
        disk.begun.recv().unwrap();
        disk.finish("write", WROTE);

        disk.end_sync(Ok(()), &["read"]);
        disk.begun.recv().unwrap();
        disk.end_sync(Ok(()), &["write"]);
    }

    #[test]
    fn another_process_syncs_after_each_read() {
        let disk = Disk::new(false);
        disk.run("first", Done::Synced);
        disk.begun.recv().unwrap();
        disk.run("second", Done::Synced);

        disk.end_sync(Ok(()), &["first"]);
        disk.begun.recv().unwrap();
        disk.end_sync(Ok(()), &["second"]);
    }

    #[test]
    fn nothing_is_released_after_a_failed_sync() {
        let disk = Disk::new(true);
        disk.run("first", WROTE);
        disk.begun.recv().unwrap();
        disk.run("second", WROTE);
        disk.end_sync(Err(io::Error::other("I/O error")), &["first", "second"]);

        for work in [WROTE, WROTE_NOTHING, Done::Synced] {
            disk.run("later", work);
            assert_eq!(disk.released.try_recv(), Ok(("later", false)));
        }
        assert_eq!(disk.sync.failure().as_deref(), Some("I/O error"));
    }
}
