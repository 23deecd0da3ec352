//! Shows a migration that a standalone relay is using a SQLite file. Such a relay doesn't take the
//! lock of the serving process, and any number of them may run.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use super::OpenError;
use super::sqlite::{resolve_symlinks, with_suffix};
use crate::config::DatabaseUrl;

/// A standalone relay's lock, which keeps the file from being migrated until it is dropped.
#[derive(Debug)]
pub struct RelayLock(File);

impl RelayLock {
    /// Takes the lock. `None` on PostgreSQL, where a migration sees the relay's sessions.
    ///
    /// # Errors
    /// [`OpenError::Lock`].
    pub fn take(url: &DatabaseUrl) -> Result<Option<RelayLock>, OpenError> {
        let DatabaseUrl::Sqlite(database) = url else {
            return Ok(None);
        };

        // Another user may have created the file, and a lock needs no write access.
        let path = lock_path(database);
        File::open(&path)
            .or_else(|_| File::create(&path))
            .and_then(|file| file.lock_shared().map(|()| Some(RelayLock(file))))
            .map_err(|error| OpenError::Lock(path, error))
    }

    /// Whether any relay has the lock.
    pub(super) fn is_taken(database: &Path) -> bool {
        File::open(lock_path(database))
            .map(RelayLock)
            .is_ok_and(|probe| matches!(probe.0.try_lock(), Err(TryLockError::WouldBlock)))
    }
}

impl Drop for RelayLock {
    /// A child process that is being started would otherwise share the lock.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

fn lock_path(database: &Path) -> PathBuf {
    with_suffix(&resolve_symlinks(database), ".relaying")
}
