//! `/healthz`: the process is alive. `/readyz`: it can do its work.

use std::time::{Duration, Instant};

use actix_web::{HttpRequest, HttpResponse, web};
use diesel::connection::SimpleConnection;
use serde_json::json;
use tokio::task::JoinHandle;

use super::error::{ApiError, problem_of};
use super::openapi::errors::error_responses;
use super::openapi::schemas::{impl_schema, object, one_of};
use super::state::AppState;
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

/// The looks at the database. A look writes, and anybody may ask, so one caller at a time begins one.
#[derive(Default)]
pub(super) struct Readiness {
    /// When the last check began, and what it found. It answers all who asked before it began.
    last: Option<(Instant, Result<(), Problem>)>,
    /// The looks that are under way, two at most. One connection may hang alone; but where every COMMIT hangs, more would take all.
    looks: Vec<JoinHandle<Result<bool, DbError>>>,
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
    let asked_at = Instant::now();
    let Readiness { last, looks } = &mut *state.readiness.lock().await;
    let (_, found) = match last {
        Some(checked) if checked.0 > asked_at => checked.clone(),
        _ => last.insert((Instant::now(), check(&request, &state, looks).await)).clone(),
    };
    found?;
    Ok(HttpResponse::Ok().json(json!({ "status": "ready" })))
}

/// A trial write is small, and may find room on a disk that has none for an order. So the last real write counts for this long.
const FULL_FOR: Duration = Duration::from_secs(5);

async fn check(
    request: &HttpRequest,
    state: &AppState,
    looks: &mut Vec<JoinHandle<Result<bool, DbError>>>,
) -> Result<(), Problem> {
    let pool = state.pools.writes.clone();
    if pool.met_full_disk(FULL_FOR) {
        return Err(Problem::unavailable("The disk of the database is full.", FULL_FOR.as_secs()));
    }
    looks.retain(|look| !look.is_finished());
    if looks.len() < 2 {
        looks.push(tokio::spawn(async move { pool.run(look).await }));
    }
    let newest = looks.last_mut().expect("there is one now");
    // A database that stands still answers nothing, and the caller wants to know it soon.
    let looked = tokio::time::timeout(state.config.pool_timeout, newest).await;
    let problem = match looked.ok().and_then(Result::ok).unwrap_or(Err(DbError::Busy)) {
        Ok(true) => return Ok(()),
        Ok(false) => Problem::unavailable("The database lacks migrations; run 'order-service migrate'.", 5),
        Err(DbError::Bug(message)) => {
            log::error!("readiness: {message}");
            Problem::unavailable("The database cannot be used right now.", 5)
        }
        Err(fault) => problem_of(request, &fault),
    };
    Err(problem)
}

/// Whether the database has every migration, and commits a write. Only a COMMIT waits for a synchronous standby, and only there SQLite
/// meets a full disk.
fn look(db: &mut Db) -> Result<bool, DbError> {
    if db::migrations_pending(db)? {
        return Ok(false);
    }
    // Each server of Citus has other tenants: one that is away does not speak for all.
    if !matches!(db, Db::Citus(_)) {
        db.transaction(db::LOCK_WAIT, |db| {
            touch_tables(db)?;
            claim::claim_and_release(db, "")
        })?;
    }
    Ok(true)
}

/// Needs the locks and the rights that a new order needs beside its claim, and changes no row.
fn touch_tables(db: &mut Db) -> Result<(), DbError> {
    let reads = ["api_keys", "connections"].map(|table| format!("SELECT * FROM {table} WHERE 1 = 0;"));
    // Not `*`: people may have added a generated column, which takes no value.
    let writes = ["orders", "order_lines", "order_names", "outbox", "operations"]
        .map(|table| format!("INSERT INTO {table} (tenant_id) SELECT tenant_id FROM {table} WHERE 1 = 0;"));
    // As an order does, it fills a packet of Ethernet. A tunnel with a wrong MTU loses only those (RFC 2923).
    let statements = format!("{:<1500}", reads.concat() + &writes.concat());
    Ok(on_db!(db, conn => conn.batch_execute(&statements))?)
}
