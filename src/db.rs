//! The database: PostgreSQL or SQLite behind one type. What differs between the two ends here; everything above writes one
//! Diesel expression, and [`on_db!`](crate::on_db) types it for both.

use std::time::Duration;

use diesel::connection::{AnsiTransactionManager, SimpleConnection, TransactionManager, TransactionManagerStatus};
use diesel::pg::Pg;
use diesel::prelude::*;
use diesel::query_builder::{InsertStatement, QueryFragment, QueryId};
use diesel::query_dsl::methods::ExecuteDsl;
use diesel::sqlite::SqliteConnection;

mod citus;
mod clock;
mod connect;
pub mod copy;
mod cursor;
mod error;
mod migrate;
mod planned_anew;
mod pool;
mod pooled;
mod pools;
mod postgres;
pub mod schema;
mod sqlite;
mod text_enum;
mod timeline;
mod wal;
mod watchdog;

pub use clock::Clock;
pub use cursor::Cursor;
pub use error::{DbError, FAULT_LOG, OpenError};
pub use migrate::{MigrateError, migrate, migrations_pending, revert};
pub use planned_anew::PlannedAnew;
pub use pool::{Pool, Usage};
pub use pools::Pools;
pub use postgres::Postgres;

/// How long a statement outside a transaction waits for a lock on PostgreSQL (`lock_timeout` in `connect`). A transaction says for
/// itself how long it waits.
pub const LOCK_WAIT: Duration = Duration::from_secs(1);

pub use model::time::{Timestamp, from_rfc3339, rfc3339};

/// One connection to one of the two databases.
#[allow(missing_debug_implementations, reason = "connections of Diesel have no Debug")]
pub enum Db {
    /// A connection to a PostgreSQL server.
    Postgres(Postgres),
    /// A connection to PostgreSQL with Citus, which keeps the rows of a tenant together on one of several servers. What names its
    /// tenant works there as it does on one server.
    Citus(Postgres),
    /// A connection to a SQLite file.
    Sqlite(SqliteConnection),
}

/// Runs one Diesel expression on whichever database `$db` is: written once, typed twice.
///
/// `on_db!(db, conn => orders::table.count().get_result::<i64>(conn))`
#[macro_export]
macro_rules! on_db {
    ($db:expr, $conn:ident => $body:expr) => {
        match $db {
            $crate::db::Db::Postgres(postgres) | $crate::db::Db::Citus(postgres) => {
                let $conn = postgres.connection();
                $body
            }
            $crate::db::Db::Sqlite($conn) => $body,
        }
    };
}

/// Runs a query that locks the rows it reads until the end of the transaction: on PostgreSQL as FOR NO KEY UPDATE, which
/// rivals wait for and foreign keys do not; on SQLite as it is, because there the whole database has one writer.
///
/// The rows are locked in the order of the query, so a query of several rows must have one: two rivals that lock the same
/// rows in different orders would wait for each other. What depends on the locked rows is read by the next statement;
/// this one saw the other tables before it began to wait.
///
/// `locked_on_db!(db, orders::table.find(id).select(orders::status), (conn, rows) => rows.first::<String>(conn))`
#[macro_export]
macro_rules! locked_on_db {
    ($db:expr, $query:expr, ($conn:ident, $rows:ident) => $body:expr) => {
        match $db {
            $crate::db::Db::Postgres(postgres) | $crate::db::Db::Citus(postgres) => {
                let $conn = postgres.connection();
                let $rows = ::diesel::QueryDsl::for_no_key_update($query);
                $body
            }
            $crate::db::Db::Sqlite($conn) => {
                let $rows = $query;
                $body
            }
        }
    };
}

/// Loads the rows of one Diesel query and locks them until the transaction ends, without waiting for anybody: a row that a
/// rival has locked is left out. On SQLite the transaction has the whole file for itself already.
#[macro_export]
macro_rules! load_skip_locked {
    ($db:expr, $query:expr) => {
        match $db {
            $crate::db::Db::Postgres(postgres) | $crate::db::Db::Citus(postgres) => {
                ::diesel::QueryDsl::for_update($query).skip_locked().load(postgres.connection())
            }
            $crate::db::Db::Sqlite(conn) => $query.load(conn),
        }
    };
}

impl Db {
    /// Runs `work` in one transaction that begins with a write: commits what it returns, rolls back when it fails.
    ///
    /// On PostgreSQL a statement that waits longer than `lock_wait` for a lock fails; the isolation is READ COMMITTED,
    /// where a new statement sees what a rival has committed meanwhile. On SQLite the write lock is taken at once.
    pub fn transaction<T>(
        &mut self,
        lock_wait: Duration,
        work: impl FnOnce(&mut Db) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        self.begin_writing(lock_wait)?;
        self.finish(work)
    }

    /// Runs `work` in a transaction as [`Db::transaction`] does, and rolls it back whatever it returns.
    pub fn trial<T>(
        &mut self,
        lock_wait: Duration,
        work: impl FnOnce(&mut Db) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        self.begin_writing(lock_wait)?;
        let result = self.perform(work);
        self.rollback();
        result
    }

    /// Inserts a row of which the transaction needs no answer. On PostgreSQL it is sent with the inserts that follow, in one round
    /// trip: before the next other statement, or before COMMIT. SQLite has no round trips, and Citus takes one row at a time.
    ///
    /// If the row exists already, the transaction fails with [`DbError::AlreadyExists`]. PostgreSQL prepares the statement only once if
    /// the row's struct says `treat_none_as_default_value = false`.
    pub fn insert<T, R>(&mut self, table: T, row: R) -> Result<(), DbError>
    where
        T: Table + QueryId + Send + 'static,
        T::FromClause: Send,
        R: Insertable<T>,
        InsertStatement<T, R::Values>: QueryFragment<Pg> + ExecuteDsl<SqliteConnection> + Send + 'static,
    {
        let insert = diesel::insert_into(table).values(row);
        match self {
            Db::Postgres(postgres) => postgres.buffer(Box::new(insert))?,
            Db::Citus(postgres) => {
                postgres.buffer(Box::new(insert))?;
                postgres.flush()?;
            }
            Db::Sqlite(conn) => {
                ExecuteDsl::execute(insert, conn)?;
            }
        }
        Ok(())
    }

    /// Sets the lock timeout for the rest of the transaction. The initial timeout is the client's wait for its key, which may be too
    /// short for shared rows.
    pub fn wait_for_locks(&mut self, lock_wait: Duration) -> Result<(), DbError> {
        match self {
            Db::Postgres(postgres) | Db::Citus(postgres) => {
                let limit = format!("SET LOCAL lock_timeout = {}", lock_wait.as_millis());
                postgres.connection().batch_execute(&limit)?;
            }
            // The transaction holds the one write lock already.
            Db::Sqlite(_) => {}
        }
        Ok(())
    }

    /// Runs `work`, which only reads, on one unchanging view of the database.
    pub fn snapshot<T>(&mut self, work: impl FnOnce(&mut Db) -> Result<T, DbError>) -> Result<T, DbError> {
        match self {
            Db::Postgres(postgres) | Db::Citus(postgres) => AnsiTransactionManager::begin_transaction_sql(
                postgres.connection(),
                "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY",
            ),
            Db::Sqlite(conn) => AnsiTransactionManager::begin_transaction_sql(conn, "BEGIN DEFERRED"),
        }?;
        self.finish(work)
    }

    fn finish<T>(&mut self, work: impl FnOnce(&mut Db) -> Result<T, DbError>) -> Result<T, DbError> {
        match self.perform(work) {
            Ok(value) => {
                on_db!(self, conn => AnsiTransactionManager::commit_transaction(conn)).map_err(DbError::at_commit)?;
                Ok(value)
            }
            Err(fault) => {
                self.rollback();
                Err(fault)
            }
        }
    }

    /// Runs `work` and flushes the buffered inserts. The fault of an insert takes precedence: later statements only report an aborted
    /// transaction.
    fn perform<T>(&mut self, work: impl FnOnce(&mut Db) -> Result<T, DbError>) -> Result<T, DbError> {
        let worked = work(self);
        if let Db::Postgres(postgres) | Db::Citus(postgres) = self {
            if worked.is_err() {
                postgres.clear_buffer();
            }
            postgres.flush()?;
        }
        worked
    }

    fn begin_writing(&mut self, lock_wait: Duration) -> Result<(), DbError> {
        match self {
            // One round trip. The limit is rounded up, so that it never ends before the caller's timeout; zero would
            // mean "wait for ever".
            Db::Postgres(postgres) => AnsiTransactionManager::begin_transaction_sql(
                postgres.connection(),
                &format!(
                    "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = {}",
                    lock_wait.as_millis() + 1
                ),
            ),
            // Citus passes the whole text of a SET on to its workers, a BEGIN in it too.
            Db::Citus(postgres) => {
                AnsiTransactionManager::begin_transaction_sql(
                    postgres.connection(),
                    "BEGIN ISOLATION LEVEL READ COMMITTED",
                )?;
                return self.wait_for_locks(lock_wait + Duration::from_millis(1));
            }
            Db::Sqlite(conn) => AnsiTransactionManager::begin_transaction_sql(conn, "BEGIN IMMEDIATE"),
        }?;
        Ok(())
    }

    /// A rollback that fails leaves the connection inside a transaction; the pool drops such a one, and the database rolls
    /// back by itself. The fault that led here is the one to tell.
    fn rollback(&mut self) {
        if let Err(error) = on_db!(self, conn => AnsiTransactionManager::rollback_transaction(conn)) {
            log::warn!("ROLLBACK failed, the connection is dropped: {error}");
        }
    }

    /// The database's clock, in UTC.
    pub fn now(&mut self) -> Result<Timestamp, DbError> {
        let now = on_db!(self, conn => diesel::select(Clock).get_result(conn));
        Ok(now?)
    }

    /// The PostgreSQL connection, with or without Citus.
    fn as_postgres(&mut self) -> Option<&mut Postgres> {
        match self {
            Db::Postgres(postgres) | Db::Citus(postgres) => Some(postgres),
            Db::Sqlite(_) => None,
        }
    }

    /// Whether a new piece of work may begin on this connection: it is open, and in no transaction.
    fn is_idle(&mut self) -> bool {
        on_db!(self, conn => matches!(
            AnsiTransactionManager::transaction_manager_status_mut(conn),
            TransactionManagerStatus::Valid(status) if status.transaction_depth().is_none()
        ))
    }
}
