//! Notices a full disk, and on SQLite keeps enough of it free to empty the write-ahead log (WAL).

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::db::DbError;
use crate::db::sqlite::WAL_SIZE_LIMIT;

/// What a pool knows about the space on its database's disk.
#[derive(Clone, Default)]
pub(super) struct DiskSpace {
    /// When work last failed because the disk was full. Shared with sibling pools.
    full_at: Arc<Mutex<Option<Instant>>>,
    /// Set on the SQLite writer: the WAL for whose checkpoint space is reserved.
    wal: Option<Arc<Path>>,
}

impl DiskSpace {
    pub(super) fn reserving_for(self, wal: PathBuf) -> DiskSpace {
        DiskSpace {
            wal: Some(wal.into()),
            ..self
        }
    }

    /// Rejects a write unless the volume has space for it and for a checkpoint, which can grow the
    /// database by the size of the WAL. A WAL that had filled the disk could never be emptied.
    pub(super) fn require_reserve(&self) -> Result<(), DbError> {
        let Some(wal) = self.wal.as_deref() else {
            return Ok(());
        };
        let (Ok(file), Ok(volume)) = (wal.metadata(), rustix::fs::statvfs(wal)) else {
            return Ok(());
        };

        let needed = file.len() + file.len().min(WAL_SIZE_LIMIT / 8);
        let available = volume.f_bavail.saturating_mul(volume.f_frsize);

        // Some file systems report a size of zero.
        if volume.f_blocks > 0 && available < needed {
            return Err(DbError::DiskFull);
        }
        Ok(())
    }

    /// Remembers the time if `error` means that the disk is full.
    pub(super) fn note(&self, error: &DbError) {
        if error.is_disk_full() {
            *self.full_at() = Some(Instant::now());
        }
    }

    /// Whether work has failed on a full disk during the last `within`.
    pub(super) fn was_full(&self, within: Duration) -> bool {
        self.full_at().is_some_and(|at| at.elapsed() < within)
    }

    fn full_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.full_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
