//! The connection pool and the migrations, for either database.

use std::error::Error;

use actix_web::web;
use chrono::NaiveDateTime;
use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::r2d2::R2D2Connection;
use diesel_migrations::{EmbeddedMigrations, MigrationHarness, embed_migrations};

use crate::idempotency::{Claim, Dialect, Request};
use crate::problem::Problem;

const POSTGRES_MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/postgres");
const SQLITE_MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/sqlite");

const POSTGRES_SETTINGS: &str = "SET client_min_messages = warning";

const SQLITE_SETTINGS: &str = "
    -- Writers wait for each other, readers wait for nobody, and a commit survives a power cut.
    PRAGMA busy_timeout = 5000;
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    PRAGMA foreign_keys = ON;
";

/// A connection to either database. If you need only one, use `pub type Db = PgConnection;`
/// instead.
#[derive(diesel::MultiConnection)]
pub enum Db {
    Postgres(PgConnection),
    Sqlite(SqliteConnection),
}

impl Db {
    fn dialect(&mut self) -> &mut dyn Dialect {
        match self {
            Self::Postgres(db) => db,
            Self::Sqlite(db) => db,
        }
    }
}

impl Dialect for Db {
    fn configure_transaction(&mut self) -> QueryResult<()> {
        self.dialect().configure_transaction()
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        self.dialect().now()
    }

    fn try_lock(&mut self, id: i64) -> QueryResult<bool> {
        self.dialect().try_lock(id)
    }

    fn try_insert(&mut self, request: &Request, claim: &Claim) -> QueryResult<bool> {
        self.dialect().try_insert(request, claim)
    }
}

pub type Pool = r2d2::Pool<Connector>;

/// Applies pending migrations and opens a pool. `url` can also be the path of a SQLite file.
pub fn open(url: &str, size: u32) -> Result<Pool, Box<dyn Error + Send + Sync>> {
    migrate(&mut connect(url)?)?;

    let url = url.to_owned();
    Ok(Pool::builder().max_size(size).build(Connector { url })?)
}

/// Runs `work` on a blocking thread. It runs to completion even if the client disconnects.
pub async fn run<T: Send + 'static>(
    pool: &Pool,
    work: impl FnOnce(&mut Db) -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let pool = pool.clone();

    let task = web::block(move || {
        let mut db = pool.get().map_err(Problem::unavailable)?;
        work(&mut db)
    });
    task.await.map_err(Problem::internal)?
}

/// Runs the migrations under a lock, so that processes starting at the same time take turns.
fn migrate(db: &mut Db) -> Result<(), Box<dyn Error + Send + Sync>> {
    match db {
        // At this isolation level, a process that waited for the lock sees the other's migrations.
        Db::Postgres(db) => db.build_transaction().read_committed().run(|db| {
            db.batch_execute("SELECT pg_advisory_xact_lock(0)")?;
            db.run_pending_migrations(POSTGRES_MIGRATIONS)?;
            Ok(())
        }),
        Db::Sqlite(db) => db.immediate_transaction(|db| {
            db.run_pending_migrations(SQLITE_MIGRATIONS)?;
            Ok(())
        }),
    }
}

fn connect(url: &str) -> ConnectionResult<Db> {
    let is_postgres = url.starts_with("postgres://") || url.starts_with("postgresql://");

    let (mut db, settings) = if is_postgres {
        (
            Db::Postgres(PgConnection::establish(url)?),
            POSTGRES_SETTINGS,
        )
    } else {
        (
            Db::Sqlite(SqliteConnection::establish(url)?),
            SQLITE_SETTINGS,
        )
    };

    db.batch_execute(settings)
        .map_err(ConnectionError::CouldntSetupConfiguration)?;
    Ok(db)
}

/// Opens connections for the pool. Diesel's own manager tries each backend in turn, which would
/// hide the reason why PostgreSQL refused a connection.
pub struct Connector {
    url: String,
}

impl r2d2::ManageConnection for Connector {
    type Connection = Db;
    type Error = diesel::r2d2::Error;

    fn connect(&self) -> Result<Db, Self::Error> {
        connect(&self.url).map_err(Self::Error::ConnectionError)
    }

    fn is_valid(&self, db: &mut Db) -> Result<(), Self::Error> {
        db.ping().map_err(Self::Error::QueryError)
    }

    /// A panic can leave a transaction open, which the next request must not inherit.
    fn has_broken(&self, db: &mut Db) -> bool {
        std::thread::panicking() || db.is_broken()
    }
}
