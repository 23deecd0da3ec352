//! The connection pool.

use std::error::Error;

use actix_web::http::StatusCode;
use actix_web::web::{self, Data};
use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::r2d2::{self, ConnectionManager, CustomizeConnection};

use crate::idempotency::problem;

pub type Pool = r2d2::Pool<ConnectionManager<SqliteConnection>>;

/// Opens the database file, and creates it and its tables if needed.
pub fn open(path: &str) -> Result<Pool, Box<dyn Error>> {
    let mut db = SqliteConnection::establish(path)?;
    db.batch_execute("PRAGMA journal_mode = WAL")?;
    db.batch_execute(include_str!("../migrations/0001_create_tables/up.sql"))?;
    Ok(Pool::builder().connection_customizer(Box::new(Pragmas)).build(ConnectionManager::new(path))?)
}

/// Runs `work` on a blocking thread, which finishes even if the client disconnects. An error is
/// logged, and the client gets a 500 without its details.
pub async fn run<T: Send + 'static>(
    pool: Data<Pool>,
    work: impl FnOnce(&mut SqliteConnection) -> QueryResult<T> + Send + 'static,
) -> actix_web::Result<T> {
    let result = web::block(move || Ok(work(&mut *pool.get()?)?)).await?;
    result.map_err(|error: Box<dyn Error + Send + Sync>| {
        eprintln!("database error: {error}");
        problem(StatusCode::INTERNAL_SERVER_ERROR, "Internal error. Retry with the same Idempotency-Key.")
    })
}

#[derive(Debug)]
struct Pragmas;

impl CustomizeConnection<SqliteConnection, r2d2::Error> for Pragmas {
    /// Makes writers wait for each other, and a commit survive a power cut.
    fn on_acquire(&self, db: &mut SqliteConnection) -> Result<(), r2d2::Error> {
        db.batch_execute("PRAGMA busy_timeout = 5000; PRAGMA synchronous = FULL").map_err(r2d2::Error::QueryError)
    }
}
