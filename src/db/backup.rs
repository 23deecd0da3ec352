//! Online backup and restore of a SQLite database. PostgreSQL has its own tools for this.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use diesel::prelude::*;
use diesel::sql_types::Text;
use url::Url;

use super::schema::orders;
use super::sqlite::{self, FILE_SUFFIXES, RESTORING_SUFFIX, WalFile, with_suffix};
use super::{Db, OpenError, Timestamp, identity};
use crate::config::DatabaseUrl;

/// A restore appends this and the time to the name of the database that it replaces.
const SET_ASIDE_SUFFIX: &str = ".before-";

/// Why a backup or a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The database is PostgreSQL. The text says what to do instead.
    #[error("DATABASE_URL points to a PostgreSQL database; {0}")]
    Postgres(&'static str),
    /// The target file exists. A backup never overwrites one.
    #[error("{0:?} already exists; choose another name")]
    Exists(PathBuf),
    /// The file is corrupt, or not a database of this service.
    #[error("{0:?} is not a valid backup of the order service: {1}")]
    Invalid(PathBuf, String),
    /// The backup has a WAL, and nothing in the two files shows whether they belong together.
    #[error(
        "there is a journal {0:?} next to the backup. If both are from the same moment, as after a crash or in a \
         disk snapshot, it holds the newest orders: add --with-journal. If it is left over from an earlier backup, \
         it would undo orders: move it away"
    )]
    HasJournal(PathBuf),
    /// A file cannot be read or written.
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    /// The backup cannot be read, or the database's volume has no space for it.
    #[error("{0:?} cannot be copied to {1:?}: {2}")]
    Copy(PathBuf, PathBuf, io::Error),
    /// The database cannot be opened, or is being served.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A statement failed.
    #[error("database error: {0}")]
    Database(#[from] diesel::result::Error),
}

/// Writes a consistent snapshot of the database to `to`, while others read and write. It contains
/// everything that was committed before the call.
///
/// # Errors
/// Any [`BackupError`]. No partial file is left under the name `to`.
pub fn create(url: &DatabaseUrl, to: &Path) -> Result<(), BackupError> {
    let path = sqlite_path(url, "back it up with pg_dump")?;
    if to.exists() {
        return Err(BackupError::Exists(to.to_owned()));
    }
    let mut db = Db::open(url)?;
    let partial = with_suffix(to, ".part");

    // The snapshot may have commits that the serving process has yet to sync.
    let sync_wal = |()| {
        let synced = WalFile::of(path).sync();
        synced.map_err(|error| BackupError::File(sqlite::wal_path(path), error))
    };
    let result = write_snapshot(&mut db, &partial)
        .and_then(sync_wal)
        .and_then(|()| rename_durably(&partial, to));
    if result.is_err() {
        let _ = fs::remove_file(&partial);
    }
    result
}

fn write_snapshot(db: &mut Db, to: &Path) -> Result<(), BackupError> {
    let file = create_private_file(to)?;
    if let Db::Sqlite(conn) = db {
        diesel::sql_query("VACUUM INTO ?")
            .bind::<Text, _>(to.to_string_lossy().into_owned())
            .execute(conn)?;
    }
    identity::mark_as_backup(to)?;
    file.sync_all()
        .map_err(|error| BackupError::File(to.to_owned(), error))
}

/// A restore in progress: a verified copy of the backup, staged next to the database. No process
/// can serve the database while this exists.
#[derive(Debug)]
pub struct Restore {
    target: PathBuf,
    staged: PathBuf,
    /// From then on the staged file is kept on failure: it tells the next start that a restore was
    /// interrupted.
    is_swapping: bool,
    _serving_lock: sqlite::ServingLock,
}

impl Restore {
    /// Stages the backup `from`, and verifies it. `with_journal` allows it to have a WAL.
    ///
    /// # Errors
    /// Any [`BackupError`]. The database is unchanged.
    pub fn begin(
        url: &DatabaseUrl,
        from: &Path,
        with_journal: bool,
    ) -> Result<Restore, BackupError> {
        let target = sqlite_path(
            url,
            "restore it with pg_restore or psql, then run 'order-service restored'",
        )?;
        sqlite::check_location(url)?;
        let target = sqlite::resolve_symlinks(target);
        let serving_lock = sqlite::lock_for_serving(&target)?;
        let staged = with_suffix(&target, RESTORING_SUFFIX);
        let restore = Restore {
            target,
            staged,
            is_swapping: false,
            _serving_lock: serving_lock,
        };
        if let Ok(Db::Sqlite(mut replaced)) = restore.open_replaced() {
            identity::refuse_foreign_file(url, &mut replaced)?;
        }

        restore.remove_staged();
        copy_file(from, &restore.staged)?;
        let wal = sqlite::wal_path(from);
        if wal.metadata().is_ok_and(|wal| wal.len() > 0) {
            if !with_journal {
                return Err(BackupError::HasJournal(wal));
            }
            copy_file(&wal, &sqlite::wal_path(&restore.staged))?;
        }
        restore
            .verify()
            .map_err(|reason| BackupError::Invalid(from.to_owned(), reason))?;
        Ok(restore)
    }

    /// The URL of the staged copy, so that it can be modified before it is served.
    #[must_use]
    pub fn url(&self) -> DatabaseUrl {
        DatabaseUrl::Sqlite(self.staged.clone())
    }

    /// Opens the database that is about to be replaced, without changing its files.
    ///
    /// # Errors
    /// If it's missing, or SQLite can't open it.
    pub fn open_replaced(&self) -> io::Result<Db> {
        let file = fs::canonicalize(&self.target)?;
        let uri = Url::from_file_path(file).map_err(|()| io::ErrorKind::InvalidFilename)?;

        SqliteConnection::establish(&format!("{uri}?mode=ro"))
            .map(Db::Sqlite)
            .map_err(io::Error::other)
    }

    /// Replaces the database with the staged copy. Returns the new path of the previous database,
    /// if there was one; its name ends in `now`.
    ///
    /// # Errors
    /// If the disk is full or a file cannot be renamed.
    pub fn finish(mut self, now: Timestamp) -> Result<Option<PathBuf>, BackupError> {
        // SQLite does not report it when the checkpoint at close fails.
        if sqlite::wal_path(&self.staged).exists() {
            return Err(BackupError::File(
                self.staged.clone(),
                io::ErrorKind::StorageFull.into(),
            ));
        }
        let previous = with_suffix(
            &self.target,
            &format!("{SET_ASIDE_SUFFIX}{}", now.format("%Y%m%dT%H%M%SZ")),
        );
        self.is_swapping = true;
        // The old WAL moves even if its database is lost, or it would corrupt the restored one. The
        // main file moves first, so that a start can detect an interruption.
        for suffix in FILE_SUFFIXES {
            let file = with_suffix(&self.target, suffix);
            if file.exists() {
                rename_durably(&file, &with_suffix(&previous, suffix))?;
            }
        }
        rename_durably(&self.staged, &self.target)?;
        Ok(previous.exists().then_some(previous))
    }

    fn verify(&self) -> Result<(), String> {
        let Ok(Db::Sqlite(mut conn)) = Db::open(&self.url()) else {
            return Err("SQLite cannot read it".to_owned());
        };
        let check =
            diesel::dsl::sql::<Text>("PRAGMA quick_check(1)").get_result::<String>(&mut conn);
        let check = check.map_err(|error| error.to_string())?;
        if check != "ok" {
            return Err(check);
        }
        orders::table
            .count()
            .get_result::<i64>(&mut conn)
            .map(drop)
            .map_err(|error| error.to_string())
    }

    fn remove_staged(&self) {
        for suffix in FILE_SUFFIXES {
            let _ = fs::remove_file(with_suffix(&self.staged, suffix));
        }
    }
}

impl Drop for Restore {
    /// An unused copy may have taken the last free space of the volume.
    fn drop(&mut self) {
        if !self.is_swapping {
            self.remove_staged();
        }
    }
}

/// The files of the databases that restores have replaced, oldest first. None on PostgreSQL.
///
/// # Errors
/// If the database's directory can't be read.
pub fn set_aside(url: &DatabaseUrl) -> io::Result<Vec<PathBuf>> {
    let DatabaseUrl::Sqlite(path) = url else {
        return Ok(Vec::new());
    };
    let database = fs::canonicalize(path)?;
    let prefix = with_suffix(&database, SET_ASIDE_SUFFIX);

    let mut files = Vec::new();
    for entry in fs::read_dir(database.parent().unwrap_or(&database))? {
        let file = entry?.path();
        if file
            .to_string_lossy()
            .starts_with(&*prefix.to_string_lossy())
        {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}

fn sqlite_path<'a>(url: &'a DatabaseUrl, advice: &'static str) -> Result<&'a Path, BackupError> {
    match url {
        DatabaseUrl::Sqlite(path) => Ok(path),
        DatabaseUrl::Postgres(_) => Err(BackupError::Postgres(advice)),
    }
}

fn copy_file(from: &Path, to: &Path) -> Result<(), BackupError> {
    let mut source = File::open(from).map_err(|error| BackupError::File(from.to_owned(), error))?;
    let copied = io::copy(&mut source, &mut create_private_file(to)?);
    copied
        .map(drop)
        .map_err(|error| BackupError::Copy(from.to_owned(), to.to_owned(), error))
}

/// Creates a file that only its owner can read, since it will hold customer data.
fn create_private_file(path: &Path) -> Result<File, BackupError> {
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    file.map_err(|error| BackupError::File(path.to_owned(), error))
}

/// Renames a file and syncs its directory, so that the new name survives a power failure.
fn rename_durably(from: &Path, to: &Path) -> Result<(), BackupError> {
    let directory = match to.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let renamed = fs::rename(from, to).and_then(|()| File::open(directory)?.sync_all());
    renamed.map_err(|error| BackupError::File(to.to_owned(), error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_replaces_the_file_behind_a_symlink() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link.db");
        let backup = directory.path().join("backup.db");
        std::os::unix::fs::symlink("orders.db", &link).unwrap();
        let url = DatabaseUrl::Sqlite(link.clone());
        crate::db::migrate(&url, |_, _| Ok(())).unwrap();
        create(&url, &backup).unwrap();
        let previous = Restore::begin(&url, &backup, false)
            .unwrap()
            .finish(Timestamp::default())
            .unwrap();
        assert_eq!(
            previous,
            Some(directory.path().join("orders.db.before-19700101T000000Z"))
        );
        assert!(link.is_symlink() && link.exists());
    }
}
