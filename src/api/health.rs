//! `/healthz`: the process is alive. `/readyz`: it can do its work.

use std::time::{Duration, Instant};

use actix_web::{HttpRequest, HttpResponse, web};
use diesel::connection::SimpleConnection;
use serde_json::json;
use tokio::task::JoinHandle;
use utoipa::openapi::schema::ObjectBuilder;

use super::document::schemas::one_of;
use super::error::{ApiError, problem_of};
use super::read::{Access, Read};
use super::state::AppState;
use crate::db::{self, Db, DbError};
use crate::idempotency::claim;
use crate::on_db;
use crate::problem::{Code, Problem};

/// `GET /healthz`.
pub static ALIVE: Read = Read {
    path: "/healthz",
    route: |_| web::route().to(async || HttpResponse::Ok().json(json!({ "status": "ok" }))),
    name: "healthAlive",
    tag: "service",
    access: Access::Open,
    summary: "Is the process alive?",
    description: "Asks nothing of the database, so that a database that is away gets nobody restarted.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.named("Alive", |_| state("ok")).into(),
    example: || r#"{"status":"ok"}"#.to_owned(),
    problems: &[],
};

/// `GET /readyz`.
pub static READY: Read = Read {
    path: "/readyz",
    route: |_| web::route().to(ready),
    name: "healthReady",
    tag: "service",
    access: Access::Open,
    summary: "Can the process do its work?",
    description: "The database has every migration that this program knows, and an order could be written now.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.named("Ready", |_| state("ready")).into(),
    example: || r#"{"status":"ready"}"#.to_owned(),
    problems: &[Code::ServiceUnavailable],
};

fn state(word: &str) -> ObjectBuilder {
    ObjectBuilder::new().property("status", one_of(&[word], "The one word of a good answer.")).required("status")
}

/// The looks at the database. A look writes, and anybody may ask, so one caller at a time begins one.
#[derive(Default)]
pub(super) struct Readiness {
    /// When the last check began, and what it found. It answers all who asked before it began.
    last: Option<(Instant, Result<(), Problem>)>,
    /// The looks that are under way, two at most. One connection may hang alone; but where every COMMIT hangs, more would take all.
    looks: Vec<JoinHandle<Result<bool, DbError>>>,
}

async fn ready(request: HttpRequest, state: web::Data<AppState>) -> Result<HttpResponse, ApiError> {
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
