//! Recognises a database that must not be served as it is: another application's, or a backup.

use std::path::Path;

use diesel::connection::SimpleConnection;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Integer, Text};

use super::backup::BackupError;
use super::{Db, DbError, OpenError};
use crate::config::DatabaseUrl;
use crate::on_db;

/// Tables that every version of the service has had.
const OUR_TABLES: [&str; 2] = ["api_keys", "claims"];

const SQLITE_TABLES: &str =
    "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%' ORDER BY name";

/// The tables that are visible on the search path, except those of the system and of extensions.
const POSTGRES_TABLES: &str = "SELECT relname::text FROM pg_class \
    WHERE relkind IN ('r', 'p') AND pg_table_is_visible(oid) \
    AND relnamespace <> 'pg_catalog'::regnamespace \
    AND (relnamespace::regnamespace::text = quote_ident(current_schema()) OR relname IN ('api_keys', 'claims')) \
    AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e') \
    ORDER BY 1";

/// SQLite's `application_id` of a file that `backup` has written: "OBAK" in ASCII.
const BACKUP_ID: i32 = 0x4F42_414B;

/// Creates the table whose comment holds its own OID. The file explains the method.
const RENEW_RESTORE_MARKER: &str =
    include_str!("../../migrations/postgres/2027-01-18-000201_restore_marker/up.sql");

const HAS_MOVED_RESTORE_MARKER: &str = "obj_description(to_regclass('restore_marker'), 'pg_class') \
    IS DISTINCT FROM concat(to_regclass('restore_marker')::oid, ' ', to_regclass('__diesel_schema_migrations')::oid)";

/// Fails if the database has tables, but not those of this service. It changes nothing.
///
/// # Errors
/// [`OpenError::Foreign`]. A database that can't be read is left to whatever opens it next.
pub fn refuse_foreign(url: &DatabaseUrl) -> Result<(), OpenError> {
    refuse_foreign_tables(url, tables(url).unwrap_or_default())
}

/// Like [`refuse_foreign`], through a connection that is open already.
pub(super) fn refuse_foreign_file(
    url: &DatabaseUrl,
    conn: &mut SqliteConnection,
) -> Result<(), OpenError> {
    refuse_foreign_tables(url, sqlite_tables(conn).unwrap_or_default())
}

fn refuse_foreign_tables(url: &DatabaseUrl, tables: Vec<String>) -> Result<(), OpenError> {
    if OUR_TABLES
        .iter()
        .all(|ours| tables.iter().any(|table| table == ours))
    {
        return Ok(());
    }

    // Tools such as Diesel and Litestream begin the names of their own tables with an underscore.
    match tables.into_iter().find(|table| !table.starts_with('_')) {
        Some(table) => Err(OpenError::Foreign(url.to_string(), table)),
        None => Ok(()),
    }
}

fn tables(url: &DatabaseUrl) -> Option<Vec<String>> {
    match url {
        // The service's own kind of connection would switch the file to a write-ahead log.
        DatabaseUrl::Sqlite(path) if path.exists() => {
            sqlite_tables(&mut SqliteConnection::establish(path.to_str()?).ok()?)
        }
        DatabaseUrl::Sqlite(_) => None,
        DatabaseUrl::Postgres(_) => {
            let mut db = Db::open(url).ok()?;
            let conn = db.as_postgres()?.connection();
            sql::<Text>(POSTGRES_TABLES).load(conn).ok()
        }
    }
}

fn sqlite_tables(conn: &mut SqliteConnection) -> Option<Vec<String>> {
    conn.batch_execute("PRAGMA busy_timeout = 5000").ok()?;
    sql::<Text>(SQLITE_TABLES).load(conn).ok()
}

/// Marks a SQLite file that nothing else has open as a backup.
pub(super) fn mark_as_backup(path: &Path) -> Result<(), BackupError> {
    let mut conn = SqliteConnection::establish(&path.to_string_lossy())
        .map_err(|error| OpenError::Connect(error.to_string()))?;
    Ok(conn.batch_execute(&format!("PRAGMA application_id = {BACKUP_ID}"))?)
}

impl Db {
    /// Whether this migrated database is a backup that hasn't been prepared for use: a file that
    /// `backup` has written, or a PostgreSQL database that was loaded from a dump.
    pub fn is_backup(&mut self) -> Result<bool, DbError> {
        Ok(match self {
            Db::Sqlite(conn) => {
                sql::<Integer>("PRAGMA application_id").get_result::<i32>(conn)? == BACKUP_ID
            }
            Db::Postgres(postgres) | Db::Citus(postgres) => {
                diesel::select(sql::<Bool>(HAS_MOVED_RESTORE_MARKER))
                    .get_result(postgres.connection())?
            }
        })
    }

    /// Removes the mark of a backup, in the caller's transaction.
    pub fn clear_backup_mark(&mut self) -> Result<(), DbError> {
        let statement = match self {
            Db::Sqlite(_) => "PRAGMA application_id = 0",
            Db::Postgres(_) | Db::Citus(_) => RENEW_RESTORE_MARKER,
        };
        Ok(on_db!(self, |conn| conn.batch_execute(statement))?)
    }
}
