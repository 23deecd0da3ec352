//! Liveness (`/healthz`) and readiness (`/readyz`) checks.

use std::time::{Duration, Instant};

use actix_web::{HttpRequest, HttpResponse, web};
use diesel::connection::SimpleConnection;
use serde_json::json;
use tokio::task::JoinHandle;

use super::annotations::errors::error_responses;
use super::annotations::schemas::{impl_schema, object, one_of};
use super::error::{ApiError, problem_of};
use super::state::{AppState, Readiness};
use crate::db::{self, Db, DbError};
use crate::idempotency::claim;
use crate::on_db;
use crate::problem::Problem;

/// Liveness check
///
/// Does not touch the database, so that a database outage does not get the process restarted.
#[utoipa::path(
    get,
    path = "/healthz",
    operation_id = "healthAlive",
    tag = "service",
    responses(
        (status = 200, description = "The process is running.", body = Alive, example = json!({"status": "ok"})),
    ),
    security(()),
)]
pub async fn liveness() -> HttpResponse {
    HttpResponse::Ok().json(json!({ "status": "ok" }))
}

struct Alive;
impl_schema!(Alive, "Alive", |_| object(
    "The process is running.",
    [("status", one_of(&["ok"], "Always `ok`.").into())]
));

struct Ready;
impl_schema!(Ready, "Ready", |_| {
    object("The service is ready.", [("status", one_of(&["ready"], "Always `ready`.").into())])
});

error_responses! {
    ReadinessErrors = Public + [ServiceUnavailable];
}

/// Readiness check
///
/// Succeeds if the database has all migrations and an order could be written now.
#[utoipa::path(
    get,
    path = "/readyz",
    operation_id = "healthReady",
    tag = "service",
    responses(
        (status = 200, description = "The service is ready.", body = Ready, example = json!({"status": "ready"})),
        ReadinessErrors,
    ),
    security(()),
)]
pub async fn readiness(request: HttpRequest, state: web::Data<AppState>) -> Result<HttpResponse, ApiError> {
    let arrived_at = Instant::now();
    let Readiness { last, probes } = &mut *state.readiness.lock().await;
    let (_, result) = match last {
        Some(checked) if checked.0 > arrived_at => checked.clone(),
        _ => last.insert((Instant::now(), check(&request, &state, probes).await)).clone(),
    };
    result?;
    Ok(HttpResponse::Ok().json(json!({ "status": "ready" })))
}

/// How long a full-disk error keeps the service unready. The probe's small write may succeed where
/// an order does not.
const FULL_FOR: Duration = Duration::from_secs(5);

async fn check(
    request: &HttpRequest,
    state: &AppState,
    probes: &mut Vec<JoinHandle<Result<bool, DbError>>>,
) -> Result<(), Problem> {
    let pool = state.pools.writes.clone();
    if pool.met_full_disk(FULL_FOR) {
        return Err(Problem::unavailable("The disk of the database is full.", FULL_FOR.as_secs()));
    }
    probes.retain(|probe| !probe.is_finished());
    if probes.len() < 2 {
        probes.push(tokio::spawn(async move { pool.run(probe).await }));
    }
    let newest = probes.last_mut().expect("a probe is running");
    // A frozen database never responds, and the load balancer needs a prompt result.
    let result = tokio::time::timeout(state.config.pool_timeout, newest).await;
    let problem = match result.ok().and_then(Result::ok).unwrap_or(Err(DbError::Busy)) {
        Ok(true) => return Ok(()),
        Ok(false) => Problem::unavailable("The database lacks migrations; run 'order-service migrate'.", 5),
        Err(DbError::Bug(message)) => {
            log::error!("readiness: {message}");
            Problem::unavailable("The database cannot be used right now.", 5)
        }
        Err(error) => problem_of(request, &error),
    };
    Err(problem)
}

/// Commits a write, or returns `false` if migrations are pending. Only a COMMIT waits for a
/// synchronous standby, or detects a full disk on SQLite.
fn probe(db: &mut Db) -> Result<bool, DbError> {
    if db::migrations_pending(db)? {
        return Ok(false);
    }
    // On Citus a write tests only one worker, which says nothing about the other tenants.
    if !matches!(db, Db::Citus(_)) {
        db.transaction(db::LOCK_WAIT, |db| {
            touch_tables(db)?;
            claim::claim_and_release(db, "")
        })?;
    }
    Ok(true)
}

/// Takes the locks and checks the privileges that a new order needs, without changing a row.
fn touch_tables(db: &mut Db) -> Result<(), DbError> {
    let reads = ["api_keys", "connections"].map(|table| format!("SELECT * FROM {table} WHERE 1 = 0;"));
    // Not `*`, because an operator may have added a generated column.
    let writes = ["orders", "order_lines", "order_names", "outbox", "operations"]
        .map(|table| format!("INSERT INTO {table} (tenant_id) SELECT tenant_id FROM {table} WHERE 1 = 0;"));
    // Padded to a full Ethernet frame, like an order, because a tunnel with a wrong MTU drops only
    // those (RFC 2923).
    let statements = format!("{:<1500}", reads.concat() + &writes.concat());
    Ok(on_db!(db, conn => conn.batch_execute(&statements))?)
}
