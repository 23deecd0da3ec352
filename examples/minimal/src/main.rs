//! An order API that's safe to retry, and that delivers each order to an ERP once. Read [`api`]
//! first, then [`idempotency`] and [`worker`].
//!
//! Usage: `minimal [ADDRESS] [DATABASE]`. The database is a SQLite file or a `postgres://` URL.

// The pattern, which you can copy.
mod idempotency;
mod outbox;
mod postgres;
mod sqlite;
mod worker;

// The application around it.
mod api;
mod auth;
mod db;
mod erp;
mod openapi;
mod orders;
mod problem;
mod schema;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::header::CACHE_CONTROL;
use actix_web::middleware::{DefaultHeaders, Logger};
use actix_web::web::Data;
use actix_web::{App, HttpServer, rt};
use env_logger::Env;

use crate::db::{Db, Pool};
use crate::erp::DemoErp;
use crate::worker::{Policy, Worker};

const DEFAULT_ADDRESS: &str = "127.0.0.1:8100";
const DEFAULT_DATABASE: &str = "minimal.db";
const CLEANUP_INTERVAL: Duration = Duration::from_mins(10);
const OUTBOX_INTERVAL: Duration = Duration::from_millis(200);

/// Impatient, so that you can watch. A real ERP needs a longer window and far more attempts.
const POLICY: Policy = Policy {
    timeout: Duration::from_secs(5),
    settle_window: Duration::from_secs(30),
    retry_delay: Duration::from_secs(20),
    max_failures: 3,
};

#[actix_web::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    env_logger::init_from_env(Env::default().default_filter_or("info"));

    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().unwrap_or_else(|| DEFAULT_ADDRESS.into());
    let database = arguments.next().unwrap_or_else(|| DEFAULT_DATABASE.into());

    let pool = db::open(&database, 10)?;
    let worker = Worker {
        erp: DemoErp {
            pool: db::open(&database, 1)?,
        },
        policy: POLICY,
        on_verdict: orders::apply_verdict,
    };
    rt::spawn(deliver_continuously(pool.clone(), Arc::new(worker)));
    rt::spawn(clean_up_periodically(pool.clone()));

    let app = move || {
        App::new()
            .wrap(Logger::default())
            // Without this header, a caching proxy could show one client's operation to another.
            .wrap(DefaultHeaders::new().add((CACHE_CONTROL, "no-store")))
            .app_data(Data::new(pool.clone()))
            .configure(api::configure)
            .configure(openapi::configure)
    };
    let server = HttpServer::new(app).bind(address)?;

    println!("Swagger UI is at http://{}/docs/", server.addrs()[0]);
    Ok(server.run().await?)
}

async fn deliver_continuously(pool: Pool, worker: Arc<Worker<DemoErp>>) {
    loop {
        let worker = Arc::clone(&worker);
        let had_work = db::run(&pool, move |db| Ok(worker.deliver_next(db)?)).await;

        // An error has been logged. It loses nothing, because the message stays in the outbox.
        if !had_work.unwrap_or(false) {
            rt::time::sleep(OUTBOX_INTERVAL).await;
        }
    }
}

async fn clean_up_periodically(pool: Pool) {
    let mut interval = rt::time::interval(CLEANUP_INTERVAL);

    loop {
        interval.tick().await;

        let cleanup = db::run(&pool, |db| Ok(idempotency::delete_expired(db)?));
        if cleanup.await.is_err() {
            log::warn!("The cleanup failed. Its next round catches up.");
        }
    }
}
