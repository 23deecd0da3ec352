//! `/healthz`: the process is alive. `/readyz`: it can do its work.

use std::time::{Duration, Instant};

use actix_web::{HttpRequest, HttpResponse, web};
use diesel::RunQueryDsl;
use serde_json::json;
use utoipa::openapi::schema::ObjectBuilder;

use super::answer::{ProblemError, problem_of};
use super::document::schemas::one_of;
use super::read::{Access, Read};
use super::state::AppState;
use crate::db::{self, Db, Fault};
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

/// A look writes, and anybody may ask. So one look answers all who asked before it began.
async fn ready(request: HttpRequest, state: web::Data<AppState>) -> Result<HttpResponse, ProblemError> {
    let asked_at = Instant::now();
    let mut last = state.readiness.lock().await;
    let (_, found) = match &*last {
        Some(look) if look.0 > asked_at => look.clone(),
        _ => last.insert((Instant::now(), check(&request, &state).await)).clone(),
    };
    found?;
    Ok(HttpResponse::Ok().json(json!({ "status": "ready" })))
}

/// A trial write is small, and may find room on a disk that has none for an order. So the last real write counts for this long.
const FULL_FOR: Duration = Duration::from_secs(5);

async fn check(request: &HttpRequest, state: &AppState) -> Result<(), Problem> {
    if state.pools.vital().met_full_disk(FULL_FOR) {
        return Err(Problem::unavailable("The disk of the database is full.", FULL_FOR.as_secs()));
    }
    // A database that stands still answers nothing, and the caller wants to know it soon.
    let looked = tokio::time::timeout(state.config.pool_timeout, state.pools.vital().run(look)).await;
    let problem = match looked.unwrap_or(Err(Fault::Busy)) {
        Ok(true) => return Ok(()),
        Ok(false) => Problem::unavailable("The database lacks migrations; run 'order-service migrate'.", 5),
        Err(Fault::Bug(message)) => {
            log::error!("readiness: {message}");
            Problem::unavailable("The database cannot be used right now.", 5)
        }
        Err(fault) => problem_of(request, &fault),
    };
    Err(problem)
}

/// Whether the database has every migration, and takes a write.
fn look(db: &mut Db) -> Result<bool, Fault> {
    if db::migrations_pending(db).map_err(|error| Fault::Bug(error.to_string()))? {
        return Ok(false);
    }
    match db {
        // Each server has other tenants: one that is away does not speak for all.
        Db::Citus(_) => {}
        Db::Postgres(_) | Db::Sqlite(_) => {
            claim::trial_write(db, "")?;
            db.trial(db::LOCK_WAIT, |db| ORDER_TABLES.into_iter().try_for_each(|table| insert_nothing(db, table)))?;
        }
    }
    db.reach_the_disk()?;
    Ok(true)
}

/// What a new order writes beside its claim.
const ORDER_TABLES: [&str; 5] = ["orders", "order_lines", "order_names", "outbox", "operations"];

/// Needs the lock and the right that an insert needs.
fn insert_nothing(db: &mut Db, table: &str) -> Result<(), Fault> {
    let insert = diesel::sql_query(format!("INSERT INTO {table} SELECT * FROM {table} WHERE 1 = 0"));
    Ok(on_db!(db, conn => insert.execute(conn)).map(drop)?)
}
