//! The readiness check: whether an order could be written now.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse};
use diesel::connection::SimpleConnection;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use super::http::error::{ApiError, problem_of};
use crate::config::Config;
use crate::db::{self, Db, DbError, MigrationStatus, Pool, Pools};
use crate::idempotency::claim;
use crate::on_db;
use crate::problem::Problem;

/// How long a full-disk error keeps the service unready. The probe's small write may succeed where
/// an order does not.
const FULL_FOR: Duration = Duration::from_secs(5);

/// The check behind `/readyz`. A probe writes and the route is public, so concurrent requests share
/// probes.
#[allow(
    missing_debug_implementations,
    reason = "the pool does not implement Debug"
)]
pub struct Readiness {
    pool: Pool,
    timeout: Duration,
    checks: Mutex<Checks>,
}

#[derive(Default)]
struct Checks {
    /// When the last check started, and its result. That result serves every request that arrived
    /// before the start.
    last: Option<(Instant, Result<(), Problem>)>,
    /// At most two running probes. A second gets past one hung connection; more would exhaust the
    /// pool if every COMMIT hangs.
    probes: Vec<JoinHandle<Result<Probed, DbError>>>,
}

/// What a probe has found in a database that responds.
enum Probed {
    Ready,
    /// This build has migrations that the database lacks.
    NotMigrated,
    /// The database has become too new or too old since this process started.
    OtherVersion,
}

impl Readiness {
    /// Checks the connections that write orders.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools) -> Readiness {
        let timeout = config.ready_timeout.min(config.pool_timeout);
        Readiness {
            pool: pools.writes.clone(),
            timeout,
            checks: Mutex::default(),
        }
    }

    pub(super) async fn respond(&self, request: &HttpRequest) -> Result<HttpResponse, ApiError> {
        let arrived_at = Instant::now();
        // The lock is fair, so whoever holds it has an earlier deadline than this request.
        let Checks { last, probes } = &mut *self.checks.lock().await;
        let (_, result) = match last {
            Some(checked) if checked.0 > arrived_at => checked.clone(),
            _ => last
                .insert((
                    Instant::now(),
                    self.check(request, probes, arrived_at + self.timeout).await,
                ))
                .clone(),
        };
        result?;
        Ok(HttpResponse::Ok().json(json!({ "status": "ready" })))
    }

    async fn check(
        &self,
        request: &HttpRequest,
        probes: &mut Vec<JoinHandle<Result<Probed, DbError>>>,
        deadline: Instant,
    ) -> Result<(), Problem> {
        let pool = self.pool.clone();
        if pool.met_full_disk(FULL_FOR) {
            return Err(Problem::unavailable(
                "The database's disk is full.",
                FULL_FOR.as_secs(),
            ));
        }
        probes.retain(|probe| !probe.is_finished());
        if probes.len() < 2 {
            probes.push(tokio::spawn(async move { pool.run(probe).await }));
        }
        let newest = probes.last_mut().expect("a probe is running");
        let Ok(Ok(result)) = timeout_at(deadline, newest).await else {
            log::warn!("not ready: the database did not respond in time");
            return Err(Problem::unavailable(
                "The database did not respond in time.",
                1,
            ));
        };
        let problem = match result {
            Ok(Probed::Ready) => return Ok(()),
            Ok(Probed::OtherVersion) => Problem::unavailable(
                "The database schema belongs to a different version; run 'order-service migrate \
                 status'.",
                5,
            ),
            Ok(Probed::NotMigrated) => Problem::unavailable(
                "The database has pending migrations; run 'order-service migrate'.",
                5,
            ),
            Err(DbError::Bug(message)) => {
                log::error!("readiness: {message}");
                Problem::unavailable("The database cannot be used right now.", 5)
            }
            Err(error) => problem_of(request, &error),
        };
        Err(problem)
    }
}

/// Checks the migrations, and commits a write.
fn probe(db: &mut Db) -> Result<Probed, DbError> {
    let status = MigrationStatus::read(db)?;
    if status.require_supported().is_err() {
        return Ok(Probed::OtherVersion);
    }
    if status.has_pending() {
        // A connection with a wrong `search_path` sees no migrations either. The pool replaces a
        // connection only after a statement has failed on it, and this one then fails.
        if !matches!(db, Db::Sqlite(_)) {
            let statement = "SELECT 1 FROM __diesel_schema_migrations LIMIT 1";
            on_db!(db, |conn| conn.batch_execute(statement))?;
        }
        return Ok(Probed::NotMigrated);
    }

    probe_write(db)?;
    Ok(Probed::Ready)
}

/// Commits a write that changes no row, to find out whether an order could be stored. Only a COMMIT
/// waits for a synchronous standby, or detects a full disk on SQLite.
pub fn probe_write(db: &mut Db) -> Result<(), DbError> {
    // On Citus a write tests only one worker, which says nothing about the other tenants.
    if matches!(db, Db::Citus(_)) {
        return execute_padded(db, "SELECT 1");
    }

    db.transaction(db::LOCK_WAIT, |db| {
        touch_tables(db)?;
        claim::claim_and_release(db, &"".into())
    })
}

/// Takes the locks and checks the privileges that a new order needs, without changing a row.
fn touch_tables(db: &mut Db) -> Result<(), DbError> {
    let reads =
        ["api_keys", "connections"].map(|table| format!("SELECT * FROM {table} WHERE 1 = 0;"));
    // Not `*`, because an operator may have added a generated column.
    let writes = [
        "orders",
        "order_lines",
        "order_names",
        "outbox",
        "operations",
    ]
    .map(|table| {
        format!("INSERT INTO {table} (tenant_id) SELECT tenant_id FROM {table} WHERE 1 = 0;")
    });
    execute_padded(db, &(reads.concat() + &writes.concat()))
}

/// Sends the statements in a full Ethernet frame, like an order, because a tunnel with a wrong MTU
/// drops only those (RFC 2923).
fn execute_padded(db: &mut Db, statements: &str) -> Result<(), DbError> {
    let statements = format!("{statements:<1500}");
    Ok(on_db!(db, |conn| conn.batch_execute(&statements))?)
}
