//! One connection to either database, its transactions, and the macros that run a query on it.

use std::time::Duration;

use diesel::connection::{
    AnsiTransactionManager, SimpleConnection, TransactionManager, TransactionManagerStatus,
};
use diesel::pg::Pg;
use diesel::prelude::*;
use diesel::query_builder::{InsertStatement, QueryFragment, QueryId};
use diesel::query_dsl::methods::ExecuteDsl;

use super::{Clock, DbError, Postgres, Timestamp};

/// The usual lock timeout. It equals the session's `lock_timeout` on PostgreSQL, which applies to
/// statements outside a transaction.
pub const LOCK_WAIT: Duration = Duration::from_secs(1);

/// A database connection.
#[allow(
    missing_debug_implementations,
    reason = "Diesel connections have no Debug"
)]
pub enum Db {
    /// A PostgreSQL server.
    Postgres(Postgres),
    /// A Citus coordinator. A statement that filters by `tenant_id` behaves as on one server.
    Citus(Postgres),
    /// A SQLite file.
    Sqlite(SqliteConnection),
}

/// Evaluates a Diesel expression on the backend of `$db`. It is written once and compiled twice.
///
/// `on_db!(db, |conn| orders::table.count().get_result::<i64>(conn))`
///
/// The closure syntax lets rustfmt format the query. The body is expanded in place, so `?` and
/// `return` apply to the enclosing function.
#[macro_export]
macro_rules! on_db {
    ($db:expr, |$conn:ident| $body:expr) => {
        match $db {
            $crate::db::Db::Postgres(postgres) | $crate::db::Db::Citus(postgres) => {
                let $conn = postgres.connection();
                $body
            }
            $crate::db::Db::Sqlite($conn) => $body,
        }
    };
}

/// Runs a query that locks its rows until the transaction ends.
///
/// PostgreSQL uses `FOR NO KEY UPDATE`, which blocks concurrent writers but not foreign key checks.
/// SQLite needs no row locks, since it has one writer.
///
/// A query for several rows needs an `ORDER BY`, or two transactions can deadlock. Read whatever
/// depends on the locked rows in a later statement: this one took its snapshot before it waited.
///
/// `locked_on_db!(db, orders::table.find(id), |conn, rows| rows.first::<OrderRow>(conn))`
#[macro_export]
macro_rules! locked_on_db {
    ($db:expr, $query:expr, |$conn:ident, $rows:ident| $body:expr) => {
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

/// Loads the rows of a query with `FOR UPDATE SKIP LOCKED`. On SQLite the transaction already holds
/// the only write lock.
#[macro_export]
macro_rules! load_skip_locked {
    ($db:expr, $query:expr) => {
        match $db {
            $crate::db::Db::Postgres(postgres) | $crate::db::Db::Citus(postgres) => {
                ::diesel::QueryDsl::for_update($query)
                    .skip_locked()
                    .load(postgres.connection())
            }
            $crate::db::Db::Sqlite(conn) => $query.load(conn),
        }
    };
}

impl Db {
    /// Runs `work` in a write transaction: commits on `Ok`, rolls back on `Err`.
    ///
    /// On PostgreSQL the isolation level is READ COMMITTED, and a statement fails after waiting
    /// `lock_wait` for a lock. On SQLite the write lock is taken up front.
    ///
    /// # Errors
    /// [`DbError::CommitUnknown`] if the transaction may have committed. After any other error it
    /// has not.
    pub fn transaction<T>(
        &mut self,
        lock_wait: Duration,
        work: impl FnOnce(&mut Db) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        self.begin_write(lock_wait)?;
        self.run_and_commit(work)
    }

    /// Like [`Db::transaction`], but always rolls back.
    pub fn trial<T>(
        &mut self,
        lock_wait: Duration,
        work: impl FnOnce(&mut Db) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        self.begin_write(lock_wait)?;
        let result = self.run_and_flush(work);
        self.rollback();
        result
    }

    /// Runs `work` in a read-only transaction that sees one consistent snapshot.
    pub fn snapshot<T>(
        &mut self,
        work: impl FnOnce(&mut Db) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        match self {
            Db::Postgres(postgres) | Db::Citus(postgres) => {
                AnsiTransactionManager::begin_transaction_sql(
                    postgres.connection(),
                    "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY",
                )
            }
            Db::Sqlite(conn) => {
                AnsiTransactionManager::begin_transaction_sql(conn, "BEGIN DEFERRED")
            }
        }?;
        self.run_and_commit(work)
    }

    /// Inserts a row without reading a result.
    ///
    /// On PostgreSQL, consecutive inserts of a transaction are buffered and sent in one round trip,
    /// before the next other statement or COMMIT. Citus and SQLite execute each insert at once. The
    /// statement is cached only if the row's struct sets `treat_none_as_default_value = false`.
    ///
    /// # Errors
    /// A duplicate key fails this call or, if buffered, the transaction, with
    /// [`DbError::AlreadyExists`].
    pub fn insert<T, R>(&mut self, table: T, row: R) -> Result<(), DbError>
    where
        T: Table + QueryId + Send + 'static,
        T::FromClause: Send,
        R: Insertable<T>,
        InsertStatement<T, R::Values>:
            QueryFragment<Pg> + QueryId + ExecuteDsl<SqliteConnection> + Send + 'static,
    {
        let insert = diesel::insert_into(table).values(row);
        match self {
            Db::Postgres(postgres) => postgres.buffer(insert)?,
            Db::Citus(postgres) => {
                postgres.buffer(insert)?;
                postgres.flush()?;
            }
            Db::Sqlite(conn) => {
                ExecuteDsl::execute(insert, conn)?;
            }
        }
        Ok(())
    }

    /// Sets the lock timeout for the rest of the transaction. A command starts with the time that
    /// its client will wait for the idempotency key, which may be too short for shared rows.
    pub(crate) fn wait_for_locks(&mut self, lock_wait: Duration) -> Result<(), DbError> {
        // On SQLite the transaction already holds the only write lock.
        if let Some(postgres) = self.as_postgres() {
            postgres.connection().batch_execute(&format!(
                "SET LOCAL lock_timeout = {}",
                lock_wait.as_millis()
            ))?;
        }
        Ok(())
    }

    /// The database's current time, in UTC.
    pub fn now(&mut self) -> Result<Timestamp, DbError> {
        let now = on_db!(self, |conn| diesel::select(Clock).get_result(conn));
        Ok(now?)
    }

    /// [`Clock`] plus `offset`, as an SQL fragment for hand-written statements.
    #[must_use]
    pub fn clock(&self, offset: Duration) -> String {
        match self {
            Db::Postgres(_) | Db::Citus(_) => {
                format!(
                    "(CURRENT_TIMESTAMP AT TIME ZONE 'UTC' + INTERVAL '{} milliseconds')",
                    offset.as_millis()
                )
            }
            Db::Sqlite(_) => {
                let seconds = offset.as_secs();
                let millis = offset.subsec_millis();
                format!("strftime('%Y-%m-%d %H:%M:%f', 'now', '+{seconds}.{millis:03} seconds')")
            }
        }
    }

    /// SQL that compares the column before it with the rows of a subquery, one index lookup for
    /// each. On PostgreSQL, `IN` would become a join, which may read the column's whole table.
    pub(crate) fn is_among(&self, subquery: &str) -> String {
        match self {
            Db::Postgres(_) | Db::Citus(_) => format!("= ANY (ARRAY({subquery}))"),
            Db::Sqlite(_) => format!("IN ({subquery})"),
        }
    }

    /// The PostgreSQL connection, with or without Citus.
    pub(super) fn as_postgres(&mut self) -> Option<&mut Postgres> {
        match self {
            Db::Postgres(postgres) | Db::Citus(postgres) => Some(postgres),
            Db::Sqlite(_) => None,
        }
    }

    /// Whether the connection is outside any transaction, and so can be reused.
    pub(super) fn is_idle(&mut self) -> bool {
        on_db!(self, |conn| matches!(
            AnsiTransactionManager::transaction_manager_status_mut(conn),
            TransactionManagerStatus::Valid(status) if status.transaction_depth().is_none()
        ))
    }

    fn begin_write(&mut self, lock_wait: Duration) -> Result<(), DbError> {
        const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
        let is_usual = lock_wait == LOCK_WAIT;

        // Rounded up, so that it never expires before the caller's timeout. Zero would disable it.
        let lock_wait = lock_wait + Duration::from_millis(1);
        match self {
            Db::Postgres(postgres) if is_usual && postgres.has_usual_lock_timeout => {
                AnsiTransactionManager::begin_transaction_sql(postgres.connection(), BEGIN)?;
            }
            Db::Postgres(postgres) => {
                let in_one_round_trip = format!(
                    "{BEGIN}; SET LOCAL lock_timeout = {}",
                    lock_wait.as_millis()
                );
                AnsiTransactionManager::begin_transaction_sql(
                    postgres.connection(),
                    &in_one_round_trip,
                )?;
            }
            // Citus forwards the whole text of a SET to its workers, including a BEGIN before it.
            Db::Citus(postgres) => {
                AnsiTransactionManager::begin_transaction_sql(postgres.connection(), BEGIN)?;
                self.wait_for_locks(lock_wait)?;
            }
            Db::Sqlite(conn) => {
                AnsiTransactionManager::begin_transaction_sql(conn, "BEGIN IMMEDIATE")?;
            }
        }

        if let Some(postgres) = self.as_postgres()
            && postgres.needs_synchronous_commit
        {
            postgres
                .connection()
                .batch_execute("SET LOCAL synchronous_commit = on")?;
        }
        Ok(())
    }

    fn run_and_commit<T>(
        &mut self,
        work: impl FnOnce(&mut Db) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        match self.run_and_flush(work) {
            Ok(value) => {
                on_db!(self, |conn| AnsiTransactionManager::commit_transaction(
                    conn
                ))
                .map_err(DbError::at_commit)?;
                Ok(value)
            }
            Err(error) => {
                self.rollback();
                Err(error)
            }
        }
    }

    /// The error of a buffered insert takes precedence over that of `work`, because statements
    /// after it only report an aborted transaction.
    fn run_and_flush<T>(
        &mut self,
        work: impl FnOnce(&mut Db) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        let result = work(self);
        if let Some(postgres) = self.as_postgres() {
            if result.is_err() {
                postgres.clear_buffer();
            }
            postgres.flush()?;
        }
        result
    }

    /// A failure is only logged, so that the caller reports the original error. The pool closes a
    /// connection that is still in a transaction, and the database then rolls back.
    pub(super) fn rollback(&mut self) {
        if let Err(error) = on_db!(self, |conn| AnsiTransactionManager::rollback_transaction(
            conn
        )) {
            log::warn!(error:% = error; "ROLLBACK failed; closing the connection");
        }
    }
}
