//! A concurrent transaction that holds a key or a lock until the test ends it, as another process
//! of the service would.

use std::time::Duration;

use diesel::connection::SimpleConnection;
use diesel::{Connection, PgConnection, SqliteConnection};
use order_service::idempotency::claim::operation_id;

use super::citus;
use super::database::{Database, Dialect};
use super::wait::eventually;
use super::world::{CLIENT, TENANT};

/// How long the service may take to reach the lock, on a busy machine.
const LIMIT: Duration = Duration::from_mins(3);

/// An open transaction. It is rolled back when dropped.
pub struct OpenTransaction(Box<dyn SimpleConnection>);

impl OpenTransaction {
    /// Begins a transaction and runs these statements. On SQLite it holds the file's write lock.
    pub fn begin(database: &Database, statements: &str) -> Self {
        let mut connection: Box<dyn SimpleConnection> = match database.dialect() {
            Dialect::Postgres => Box::new(
                PgConnection::establish(database.url()).expect("the server takes connections"),
            ),
            Dialect::Sqlite => {
                let file = database.url().trim_start_matches("sqlite://");
                Box::new(SqliteConnection::establish(file).expect("the file of the test opens"))
            }
        };
        let begin = match database.dialect() {
            Dialect::Postgres => "BEGIN",
            Dialect::Sqlite => "PRAGMA busy_timeout = 10000; BEGIN IMMEDIATE",
        };
        connection
            .batch_execute(begin)
            .expect("a transaction begins");
        connection
            .batch_execute(statements)
            .unwrap_or_else(|error| panic!("{statements}: {error}"));
        Self(connection)
    }

    /// Claims a key of the default client, without committing.
    pub fn claims(database: &Database, command: &str, key: &str) -> Self {
        let operation_id = operation_id(TENANT, &CLIENT.into(), command, key);
        Self::begin(
            database,
            &format!(
                "INSERT INTO claims (tenant_id, client_id, command, idempotency_key, fingerprint, operation_id) \
                 VALUES ('{TENANT}', '{CLIENT}', '{command}', '{key}', 'v1:concurrent', '{operation_id}')"
            ),
        )
    }

    /// Executes a command of the default client under `key`, without committing. It copies the
    /// claim and the operation of `model`, an earlier key of the same command. PostgreSQL only.
    pub fn executes(database: &Database, command: &str, key: &str, model: &str) -> Self {
        let operation_id = operation_id(TENANT, &CLIENT.into(), command, key);
        let copy = |table: &str| {
            format!(
                "INSERT INTO {table} SELECT (jsonb_populate_record(model, \
                 '{{\"idempotency_key\": \"{key}\", \"operation_id\": \"{operation_id}\"}}')).* FROM {table} AS model \
                 WHERE tenant_id = '{TENANT}' AND client_id = '{CLIENT}' AND command = '{command}' \
                 AND idempotency_key = '{model}';"
            )
        };
        Self::begin(database, &[copy("claims"), copy("operations")].concat())
    }

    /// Commits the transaction.
    pub fn commit(mut self) {
        self.0
            .batch_execute("COMMIT")
            .expect("the transaction commits");
    }

    /// Rolls the transaction back.
    pub fn roll_back(mut self) {
        self.0
            .batch_execute("ROLLBACK")
            .expect("the transaction ends");
    }
}

/// Waits until this many statements are blocked on a lock. PostgreSQL only.
pub async fn until_waiting(database: &Database, statements: i64) {
    // On Citus, a statement waits for a row on the worker that has it.
    let sessions = if citus::is_enabled() {
        "citus_stat_activity"
    } else {
        "pg_stat_activity"
    };
    let waiting =
        format!("{sessions} WHERE datname = current_database() AND wait_event_type = 'Lock'");

    eventually(
        LIMIT,
        &format!("{statements} statements that wait for a lock"),
        async || (database.count(&waiting) == statements).then_some(()),
    )
    .await;
}

/// Makes every command hang in its outbox insert, while it holds its claim, until the process is
/// killed. Returns the SQL that undoes this. SQLite only.
pub fn hang_at_outbox_insert(database: &Database) -> &'static str {
    database.execute(
        "CREATE VIEW endless AS WITH RECURSIVE step (n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM step) SELECT n FROM step; \
         CREATE TRIGGER stop_here BEFORE INSERT ON outbox BEGIN SELECT count(*) FROM endless; END",
    );
    "DROP TRIGGER stop_here; DROP VIEW endless"
}

/// Waits until another connection holds the write lock of a SQLite file.
pub async fn until_write_locked(database: &Database) {
    let file = database.url().trim_start_matches("sqlite://");
    let mut connection = SqliteConnection::establish(file).expect("the file of the test opens");
    eventually(LIMIT, "the write lock of the file", async || {
        let free = connection
            .batch_execute("PRAGMA busy_timeout = 0; BEGIN IMMEDIATE; ROLLBACK")
            .is_ok();
        (!free).then_some(())
    })
    .await;
}
