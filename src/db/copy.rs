//! Copies of a SQLite file: one is made while the file is served, and one is put into its place. PostgreSQL has tools of its
//! own for that.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use diesel::prelude::*;
use diesel::sql_types::Text;

use super::sqlite::{RESTORING_SUFFIX, lock_for_serving, require_directory, resolve_symlinks, with_suffix};
use super::{Db, OpenError};
use crate::config::DatabaseUrl;

/// Why a copy was not made, or not put back.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The database is on a PostgreSQL server.
    #[error("DATABASE_URL names a PostgreSQL database; {0}")]
    Postgres(&'static str),
    /// Nothing is overwritten.
    #[error("{0:?} is there already; choose another name")]
    Exists(PathBuf),
    /// The file is damaged, or something else.
    #[error("{0:?} is no whole copy of an order service's database: {1}")]
    NotACopy(PathBuf, String),
    /// Nothing in the two files tells whether they belong together.
    #[error(
        "the journal {0:?} lies beside the copy. If both are of one moment, as after a crash or in a snapshot of the disk, it has the newest \
         orders: add --with-journal. If it is left from an earlier copy, it would undo orders: move it away"
    )]
    HasJournal(PathBuf),
    /// A file cannot be read or written.
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    /// The backup cannot be read, or the volume of the database has no room for it.
    #[error("{0:?} cannot be copied to {1:?}: {2}")]
    NotCopied(PathBuf, PathBuf, io::Error),
    /// The database cannot be opened, or is being served.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The database fails.
    #[error("the database fails: {0}")]
    Database(#[from] diesel::result::Error),
}

/// Writes a consistent copy of the SQLite file to `to`, while others read and write. What was committed before is in it.
///
/// # Errors
/// A [`CopyError`]; then there is no file `to`.
pub fn backup(url: &DatabaseUrl, to: &Path) -> Result<(), CopyError> {
    sqlite_path(url, "make the copy with pg_dump")?;
    if to.exists() {
        return Err(CopyError::Exists(to.to_owned()));
    }
    let mut db = Db::open(url)?;
    // A file under this name is always complete.
    let part = with_suffix(to, ".part");
    let copied = copy_into(&mut db, &part).and_then(|()| rename(&part, to));
    if copied.is_err() {
        let _ = fs::remove_file(&part);
    }
    copied
}

fn copy_into(db: &mut Db, part: &Path) -> Result<(), CopyError> {
    let file = private_file(part)?;
    let name = part.to_string_lossy().into_owned();
    if let Db::Sqlite(conn) = db {
        // It reads one moment of the database, journal included, and fills an empty file.
        diesel::sql_query("VACUUM INTO ?").bind::<Text, _>(name).execute(conn)?;
    }
    file.sync_all().map_err(|error| CopyError::File(part.to_owned(), error))
}

/// A copy that is about to take the place of the database. Nobody serves the database meanwhile.
#[derive(Debug)]
pub struct Restoring {
    place: PathBuf,
    copy: PathBuf,
    /// From then on the copy stays, whatever fails: by it a start knows that the restore was cut off.
    is_moving: bool,
    _nobody_serves: File,
}

impl Restoring {
    /// Copies the backup `from` beside the database, `with_journal` if it has one, and checks that it is whole.
    ///
    /// # Errors
    /// A [`CopyError`]; the database is as it was.
    pub fn begin(url: &DatabaseUrl, from: &Path, with_journal: bool) -> Result<Restoring, CopyError> {
        let place = sqlite_path(url, "bring it back with pg_restore or psql, then run 'order-service restored'")?;
        require_directory(url)?;
        let place = resolve_symlinks(place);
        let nobody_serves = lock_for_serving(&place)?;
        let copy = with_suffix(&place, RESTORING_SUFFIX);
        let restoring = Restoring { place, copy, is_moving: false, _nobody_serves: nobody_serves };
        restoring.remove_copy();
        copy_file(from, &restoring.copy)?;
        let journal = with_suffix(&resolve_symlinks(from), "-wal");
        if journal.metadata().is_ok_and(|journal| journal.len() > 0) {
            if !with_journal {
                return Err(CopyError::HasJournal(journal));
            }
            copy_file(&journal, &with_suffix(&restoring.copy, "-wal"))?;
        }
        restoring.check().map_err(|fault| CopyError::NotACopy(from.to_owned(), fault))?;
        Ok(restoring)
    }

    fn check(&self) -> Result<(), String> {
        let Ok(Db::Sqlite(mut conn)) = Db::open(&self.url()) else { return Err("SQLite cannot read it".to_owned()) };
        let said = diesel::dsl::sql::<Text>("PRAGMA quick_check(1)").get_result::<String>(&mut conn);
        let said = said.map_err(|error| error.to_string())?;
        if said != "ok" {
            return Err(said);
        }
        let orders = super::schema::orders::table.count().get_result::<i64>(&mut conn);
        orders.map(|_| ()).map_err(|error| error.to_string())
    }

    /// The copy, so that it can be changed before it is served.
    #[must_use]
    pub fn url(&self) -> DatabaseUrl {
        DatabaseUrl::Sqlite(self.copy.clone())
    }

    /// Puts the copy into its place. Returns the new name of the database that was there, which ends in `now`.
    pub fn finish(mut self, now: super::Timestamp) -> Result<Option<PathBuf>, CopyError> {
        // SQLite does not tell when it cannot move the journal into the file at the close.
        if with_suffix(&self.copy, "-wal").exists() {
            return Err(CopyError::File(self.copy.clone(), io::ErrorKind::StorageFull.into()));
        }
        let old = with_suffix(&self.place, &format!(".before-{}", now.format("%Y%m%dT%H%M%SZ")));
        self.is_moving = true;
        // Its journal belongs to it, also where the database itself is lost. Beside the copy it would destroy the copy. The file goes
        // first: without it, a start knows that a restore was cut off.
        for part in ["", "-wal", "-shm"] {
            let from = with_suffix(&self.place, part);
            if from.exists() {
                rename(&from, &with_suffix(&old, part))?;
            }
        }
        rename(&self.copy, &self.place)?;
        Ok(old.exists().then_some(old))
    }

    fn remove_copy(&self) {
        for part in ["", "-wal", "-shm"] {
            let _ = fs::remove_file(with_suffix(&self.copy, part));
        }
    }
}

impl Drop for Restoring {
    /// A copy that did not get into its place may have taken the last room of the volume.
    fn drop(&mut self) {
        if !self.is_moving {
            self.remove_copy();
        }
    }
}

fn sqlite_path<'a>(url: &'a DatabaseUrl, instead: &'static str) -> Result<&'a Path, CopyError> {
    match url {
        DatabaseUrl::Sqlite(path) => Ok(path),
        DatabaseUrl::Postgres(_) => Err(CopyError::Postgres(instead)),
    }
}

fn copy_file(from: &Path, to: &Path) -> Result<(), CopyError> {
    let mut source = File::open(from).map_err(|error| CopyError::File(from.to_owned(), error))?;
    let copied = io::copy(&mut source, &mut private_file(to)?);
    copied.map(drop).map_err(|error| CopyError::NotCopied(from.to_owned(), to.to_owned(), error))
}

/// A new file that nobody else may read: it will hold the data of customers.
fn private_file(path: &Path) -> Result<File, CopyError> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path).map_err(|error| CopyError::File(path.to_owned(), error))
}

/// A new name that also survives a power cut.
fn rename(from: &Path, to: &Path) -> Result<(), CopyError> {
    let directory = match to.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let renamed = fs::rename(from, to).and_then(|()| File::open(directory)?.sync_all());
    renamed.map_err(|error| CopyError::File(to.to_owned(), error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_replaces_the_file_behind_a_symlink() {
        let directory = tempfile::tempdir().unwrap();
        let (link, copy) = (directory.path().join("link.db"), directory.path().join("backup.db"));
        std::os::unix::fs::symlink("orders.db", &link).unwrap();
        let url = DatabaseUrl::Sqlite(link.clone());
        crate::db::migrate(&url).unwrap();
        backup(&url, &copy).unwrap();
        let old = Restoring::begin(&url, &copy, false).unwrap().finish(crate::db::Timestamp::default()).unwrap();
        assert_eq!(old, Some(directory.path().join("orders.db.before-19700101T000000Z")));
        assert!(link.is_symlink() && link.exists());
    }
}
