//! An invoice service with its own pool, migrations and error type. Its handlers and the pattern's
//! files come from docs/adopting.md, through `build.rs`.
//!
//! Usage: `adoption DATABASE_URL with_outbox|without_outbox`. It prints its address.

mod error;
mod invoices;

use std::future::{Ready, ready};
use std::time::Duration;

use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::web::{self, Data, Json, Path, ServiceConfig};
use actix_web::{App, FromRequest, HttpRequest, HttpResponse, HttpServer, get, post};
use diesel::PgConnection;
use diesel::r2d2::ConnectionManager;
use diesel_migrations::{
    EmbeddedMigrations, FileBasedMigrations, MigrationHarness, embed_migrations,
};
use serde_json::{Value, json};

use error::AppError;

type Pool = diesel::r2d2::Pool<ConnectionManager<PgConnection>>;

const OWN_MIGRATIONS: EmbeddedMigrations = embed_migrations!();

/// The result of the guide's first part.
#[allow(
    clippy::wildcard_imports,
    reason = "the guide leaves out the usual imports"
)]
mod without_outbox {
    use super::*;

    include!(concat!(env!("OUT_DIR"), "/without_outbox/src/guide.rs"));

    pub fn routes(config: &mut ServiceConfig) {
        config.service(create_invoice).service(get_operation);
    }
}

/// The result of the whole guide.
#[allow(
    clippy::wildcard_imports,
    reason = "the guide leaves out the usual imports"
)]
#[allow(
    clippy::disallowed_methods,
    reason = "the worker has its own thread to block"
)]
mod with_outbox {
    use super::*;

    include!(concat!(env!("OUT_DIR"), "/with_outbox/src/guide.rs"));

    pub fn routes(config: &mut ServiceConfig) {
        config
            .service(create_invoice)
            .service(export_invoice)
            .service(get_operation);
    }

    pub fn start_worker(pool: Pool) {
        std::thread::spawn(move || deliver_for_ever(&pool, Accounts));
    }

    /// Accepts an invoice and loses the response, except for two customers.
    struct Accounts;

    impl worker::Erp for Accounts {
        fn send(&self, _: &str, payload: &str, _: Duration) -> Result<String, worker::SendError> {
            if payload.contains("nobody") {
                return Err(worker::SendError::Rejected("No such customer.".into()));
            }
            if payload.contains("unreachable") {
                return Err(worker::SendError::NotSent("No connection.".into()));
            }
            Err(worker::SendError::Unknown("No response.".into()))
        }

        fn find(&self, reference: &str, _: Duration) -> Result<Option<String>, String> {
            Ok(Some(format!("ERP-{reference}")))
        }
    }
}

/// The bearer token is the user's ID.
struct User {
    id: String,
}

impl FromRequest for User {
    type Error = AppError;
    type Future = Ready<Result<Self, AppError>>;

    fn from_request(http: &HttpRequest, _: &mut Payload) -> Self::Future {
        let header = http.headers().get("Authorization");
        let user = match header.and_then(|value| value.to_str().ok()) {
            Some("Bearer alice") => Ok("alice"),
            Some("Bearer bob") => Ok("bob"),
            _ => Err(AppError::Unauthenticated),
        };

        ready(user.map(|id| Self { id: id.to_owned() }))
    }
}

#[actix_web::main]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, variant] = arguments.as_slice() else {
        return Err("usage: adoption DATABASE_URL with_outbox|without_outbox".into());
    };

    let pool = Pool::new(ConnectionManager::new(url))?;
    let copied = format!("{}/{variant}/migrations", env!("OUT_DIR"));
    pool.get()?.run_pending_migrations(OWN_MIGRATIONS)?;
    pool.get()?
        .run_pending_migrations(FileBasedMigrations::from_path(copied)?)?;

    let routes: fn(&mut ServiceConfig) = if variant == "with_outbox" {
        with_outbox::start_worker(pool.clone());
        with_outbox::routes
    } else {
        without_outbox::routes
    };
    let app = move || {
        App::new()
            .app_data(Data::new(pool.clone()))
            .configure(routes)
    };
    let server = HttpServer::new(app).bind("127.0.0.1:0")?;

    println!("{}", server.addrs()[0]);
    Ok(server.run().await?)
}
