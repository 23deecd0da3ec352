//! SQLite connections, and the files around a SQLite database.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use super::OpenError;
use crate::config::DatabaseUrl;

/// The size in bytes to which SQLite truncates the write-ahead log (WAL) whenever it restarts it.
pub(super) const WAL_SIZE_LIMIT: u64 = 64 * 1024 * 1024;

/// The suffixes of the files that make up a database, the main file first.
pub(super) const FILE_SUFFIXES: [&str; 3] = ["", "-wal", "-shm"];

/// The suffix of a backup that is being restored next to the database.
pub(super) const RESTORING_SUFFIX: &str = ".restoring";

/// The suffix that `docs/guides/sqlite-to-postgresql.md` gives a file whose rows have moved.
const RETIRED_SUFFIX: &str = ".retired";

/// Opens and configures a connection.
pub(super) fn connect(path: &Path) -> ConnectionResult<SqliteConnection> {
    let path = path.to_str().ok_or_else(|| {
        ConnectionError::InvalidConnectionUrl("the path is not valid UTF-8".to_owned())
    })?;
    let mut conn = SqliteConnection::establish(path)?;
    // busy_timeout: CLI commands write alongside the serving process.
    // synchronous: an acknowledged order survives a power failure.
    // fullfsync: on macOS, an ordinary sync leaves the data in the disk's cache.
    // secure_delete: deleted rows may hold personal data.
    // wal_autocheckpoint: SQLite would discard their errors, so `wal.rs` runs the checkpoints.
    conn.batch_execute(&format!(
        "PRAGMA busy_timeout = 5000; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; \
         PRAGMA fullfsync = ON; PRAGMA foreign_keys = ON; PRAGMA secure_delete = ON; \
         PRAGMA journal_size_limit = {WAL_SIZE_LIMIT}; PRAGMA wal_autocheckpoint = 0"
    ))
    .map_err(ConnectionError::CouldntSetupConfiguration)?;
    Ok(conn)
}

/// Configures the serving process's write connection, whose commits are synced by
/// [`SharedSync`](super::pool::SharedSync). SQLite still syncs each checkpoint.
pub(super) fn leave_syncs_to_pool(conn: &mut SqliteConnection) -> QueryResult<()> {
    // cache_size: an order changes about 25 indexes, whose upper pages outgrow the default of 2 MB.
    conn.batch_execute("PRAGMA synchronous = NORMAL; PRAGMA cache_size = -8000")
}

diesel::define_sql_function! {
    fn total_changes() -> BigInt;
}

/// How many rows a connection has changed since it was opened, even in transactions that rolled
/// back.
pub(super) fn changed_rows(conn: &mut SqliteConnection) -> QueryResult<i64> {
    diesel::select(total_changes()).get_result(conn)
}

/// Creates the database file if it is missing, unless remains of an earlier one are in the way.
pub(super) fn create_if_missing(path: &Path) -> Result<(), OpenError> {
    let path = resolve_symlinks(path);
    if path.exists() {
        return Ok(());
    }
    if with_suffix(&path, RESTORING_SUFFIX).exists() {
        return Err(OpenError::IncompleteRestore(path));
    }
    // This process lacks the new `DATABASE_URL`, and would take orders that nobody else sees.
    let retired = with_suffix(&path, RETIRED_SUFFIX);
    if retired.exists() {
        return Err(OpenError::Retired(retired));
    }
    // A new database would adopt this WAL, and corrupt the old one if that came back.
    let wal = wal_path(&path);
    if wal.exists() {
        return Err(OpenError::OrphanedWal(wal));
    }
    // SQLite gives its other files the same mode. If this fails, connecting reports why.
    let _ = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    Ok(())
}

/// Checks that a SQLite file is no mount point, and that its directory exists. Only the default
/// directory is created, so that a typo cannot start a new database.
pub(super) fn check_location(url: &DatabaseUrl) -> Result<(), OpenError> {
    let DatabaseUrl::Sqlite(path) = url else {
        return Ok(());
    };
    refuse_mounted_file(path)?;

    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => return Ok(()),
    };
    if url.is_default() {
        // A failure is reported below.
        let _ = fs::create_dir_all(directory);
    }
    if directory.is_dir() {
        Ok(())
    } else {
        Err(OpenError::NoDirectory(directory.to_owned()))
    }
}

/// The lock that allows one serving process per database.
#[derive(Debug)]
pub(super) struct ServingLock(File);

impl Drop for ServingLock {
    /// Closing the file isn't enough: a child process that another thread is starting shares the
    /// lock until it executes its program.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// Takes the lock that allows one serving process per database, until the result is dropped.
pub(super) fn lock_for_serving(path: &Path) -> Result<ServingLock, OpenError> {
    let lock = with_suffix(&resolve_symlinks(path), ".serving");
    let file = File::create(&lock).map_err(|error| OpenError::Lock(lock.clone(), error))?;
    match file.try_lock() {
        Ok(()) => Ok(ServingLock(file)),
        Err(TryLockError::WouldBlock) => Err(OpenError::AlreadyServed(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(OpenError::Lock(lock, error)),
    }
}

/// Refuses a database file that is itself a mount point, as after `docker run -v ./orders.db:…`.
///
/// The newest commits are in the WAL beside the file. That WAL would stay inside the container, and
/// be gone with it. A relay or a command would not see the WAL of a server outside the container,
/// and could corrupt the file.
fn refuse_mounted_file(path: &Path) -> Result<(), OpenError> {
    // A missing file is no mount point, and only Linux has this list.
    let (Ok(file), Ok(mounts)) = (fs::canonicalize(path), fs::read("/proc/self/mountinfo")) else {
        return Ok(());
    };

    if is_mount_point(&file, &String::from_utf8_lossy(&mounts)) {
        return Err(OpenError::MountedFile(file));
    }
    Ok(())
}

/// `mountinfo` has a line for each mount, whose fifth field is the mount point with four characters
/// escaped in octal (`proc_pid_mountinfo(5)`).
fn is_mount_point(file: &Path, mountinfo: &str) -> bool {
    let escaped = file
        .to_string_lossy()
        .replace('\\', r"\134")
        .replace(' ', r"\040")
        .replace('\t', r"\011")
        .replace('\n', r"\012");

    mountinfo
        .lines()
        .any(|mount| mount.split(' ').nth(4) == Some(escaped.as_str()))
}

/// Whether SQLite would open one of the database's files read-only. All later connections of the
/// process would inherit that, even after the permissions are fixed.
pub(super) fn is_write_protected(path: &Path) -> bool {
    let path = resolve_symlinks(path);
    FILE_SUFFIXES.iter().any(|suffix| {
        // EACCESS checks as `open` does: by effective ids and capabilities.
        let access = accessat(
            CWD,
            with_suffix(&path, suffix),
            Access::WRITE_OK,
            AtFlags::EACCESS,
        );
        matches!(access, Err(Errno::ACCESS | Errno::ROFS))
    })
}

/// The first of the database's files that this user may not read and write, or else the directory
/// if this user may not create files in it. SQLite's own errors name neither the path nor the cause.
pub(super) fn first_denied(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(resolve_symlinks(path)).ok()?;
    let files = FILE_SUFFIXES.map(|suffix| with_suffix(&path, suffix));
    let directory = path.parent().map(Path::to_owned);

    let needed = Access::READ_OK | Access::WRITE_OK;
    files
        .into_iter()
        .chain(directory)
        .find(|path| accessat(CWD, path, needed, AtFlags::EACCESS) == Err(Errno::ACCESS))
}

/// The path of the WAL, which SQLite keeps next to the real file, not next to a symlink.
pub(super) fn wal_path(path: &Path) -> PathBuf {
    with_suffix(&resolve_symlinks(path), "-wal")
}

/// Follows symlinks. Unlike [`fs::canonicalize`], this also works if the target is missing.
pub(super) fn resolve_symlinks(path: &Path) -> PathBuf {
    let target = |link: &PathBuf| Some(link.parent()?.join(link.read_link().ok()?));
    // Links can form a cycle. Linux has the same limit.
    std::iter::successors(Some(path.to_owned()), target)
        .take(40)
        .last()
        .unwrap_or_default()
}

/// Appends `suffix` to the file name.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// The identity of a file, independent of its name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FileId {
    device: u64,
    inode: u64,
}

impl From<&fs::Metadata> for FileId {
    fn from(file: &fs::Metadata) -> FileId {
        FileId {
            device: file.dev(),
            inode: file.ino(),
        }
    }
}

impl FileId {
    pub(super) fn of(path: &Path) -> io::Result<FileId> {
        path.metadata().map(|file| FileId::from(&file))
    }

    fn of_open(file: &File) -> io::Result<FileId> {
        file.metadata().map(|file| FileId::from(&file))
    }

    /// Whether `path` now names another file, or none.
    pub(super) fn is_gone_from(self, path: &Path) -> bool {
        match FileId::of(path) {
            Ok(current) => current != self,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

/// A handle to the WAL. SQLite takes no lock on that file, so closing the handle releases none. That
/// wouldn't hold for the database itself or its `-shm` file.
///
/// The handle stays open, because Linux reports a failed write only to the handles that were open
/// by then, even if SQLite's own sync has met the error first.
pub(super) struct WalFile {
    database: PathBuf,
    path: PathBuf,
    open: Option<(File, FileId)>,
}

impl WalFile {
    pub(super) fn of(database: &Path) -> WalFile {
        WalFile {
            database: database.to_owned(),
            path: wal_path(database),
            open: None,
        }
    }

    /// Writes the WAL over itself, so that the next sync also covers pages that the kernel has given
    /// up on. The caller must hold SQLite's write lock.
    pub(super) fn rewrite(&self) -> io::Result<()> {
        let file = File::options().read(true).write(true).open(&self.path)?;
        let (mut buffer, mut offset) = (vec![0; 1 << 20], 0);
        loop {
            let length = file.read_at(&mut buffer, offset)?;
            if length == 0 {
                return Ok(());
            }
            file.write_all_at(&buffer[..length], offset)?;
            offset += length as u64;
        }
    }

    /// Makes everything durable that any process has committed.
    ///
    /// After a failure, one connection stays open until the process exits. Otherwise the last one to
    /// close would copy a WAL with lost pages to the database, and delete it.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        let result = self.sync_current_file();
        if result.is_err() && self.database.exists() {
            std::mem::forget(connect(&self.database));
        }
        result
    }

    /// When the last connection closes, SQLite copies the WAL to the database, syncs that and
    /// deletes the WAL. So the file may be missing, or a new one.
    fn sync_current_file(&mut self) -> io::Result<()> {
        if let Some((file, id)) = &self.open {
            file.sync_data()?;
            if FileId::of(&self.path).is_ok_and(|current| current == *id) {
                return Ok(());
            }
        }

        self.open = None;
        let file = match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };

        // SQLite has synced the directory entry together with the WAL's header.
        file.sync_data()?;
        let id = FileId::of_open(&file)?;
        self.open = Some((file, id));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_serving_lock_also_covers_symlinks() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("orders.db");
        let link = directory.path().join("link.db");
        File::create(&file).unwrap();
        symlink(&file, &link).unwrap();
        let lock = lock_for_serving(&file).unwrap();
        assert!(matches!(
            lock_for_serving(&link),
            Err(OpenError::AlreadyServed(_))
        ));
        drop(lock);
        assert!(lock_for_serving(&link).is_ok());
    }

    #[test]
    fn the_serving_lock_is_released_despite_an_inherited_descriptor() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("orders.db");
        let lock = lock_for_serving(&file).unwrap();
        let _inherited = lock.0.try_clone().unwrap();

        drop(lock);

        assert!(lock_for_serving(&file).is_ok());
    }

    #[test]
    fn only_a_file_that_is_itself_mounted_is_a_mount_point() {
        let mountinfo = r"29 1 0:25 / / rw,relatime - overlay overlay rw
35 29 254:0 /srv/shop /data rw,relatime - ext4 /dev/vda rw
36 29 254:0 /srv/orders.db /app/orders.db rw,relatime - ext4 /dev/vda rw
37 29 254:0 /srv/other.db /my\040shop/orders.db rw,relatime - ext4 /dev/vda rw";

        for (file, expected) in [
            ("/app/orders.db", true),
            ("/my shop/orders.db", true),
            ("/data/orders.db", false),
            ("/srv/orders.db", false),
        ] {
            assert_eq!(
                is_mount_point(Path::new(file), mountinfo),
                expected,
                "{file}"
            );
        }
    }

    /// Mounting a file takes privileges, but every Linux has this mount point.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_process_that_does_not_serve_refuses_a_mount_point_too() {
        let opened = crate::db::Db::open(&DatabaseUrl::Sqlite("/proc".into()));
        assert!(matches!(opened, Err(OpenError::MountedFile(_))));
    }

    #[test]
    fn the_handle_follows_a_wal_that_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let mut wal = WalFile::of(&directory.path().join("orders.db"));

        for _ in 0..2 {
            File::create(&wal.path).unwrap();
            wal.sync().unwrap();
            assert!(wal.open.as_ref().map(|(_, id)| *id) == FileId::of(&wal.path).ok());
            std::fs::remove_file(&wal.path).unwrap();
        }

        wal.sync().unwrap();
        assert!(wal.open.is_none());
    }

    #[test]
    fn no_database_is_created_beside_a_retired_one() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("orders.db");
        File::create(directory.path().join("orders.db.retired")).unwrap();

        assert!(matches!(
            create_if_missing(&file),
            Err(OpenError::Retired(_))
        ));
        assert!(!file.exists());
    }

    #[test]
    fn an_orphaned_wal_is_found_behind_a_symlink() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link.db");
        symlink("orders.db", &link).unwrap();
        File::create(directory.path().join("orders.db-wal")).unwrap();
        assert!(matches!(
            create_if_missing(&link),
            Err(OpenError::OrphanedWal(_))
        ));
    }
}
