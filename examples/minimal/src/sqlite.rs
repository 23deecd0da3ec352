//! The example on SQLite. Usage: `minimal [ADDRESS] [DATABASE_FILE]`.

mod api;
mod db;
mod idempotency;
mod server;

use diesel::connection::SimpleConnection;
use diesel::r2d2::{self, ConnectionManager, CustomizeConnection};

/// What `idempotency.rs` needs to know about the database. Copy it with that file.
mod dialect {
    use diesel::prelude::*;
    use diesel::result::Error::DatabaseError;

    pub type Db = SqliteConnection;

    pub const UNIX_TIME: &str = "unixepoch()";

    /// Takes the write lock, which all keys share. Gives up after `busy_timeout`.
    pub fn try_lock(db: &mut Db, _id: i64) -> QueryResult<bool> {
        match diesel::sql_query("DELETE FROM operations WHERE false").execute(db) {
            // Diesel does not expose the code SQLITE_BUSY, only its fixed text.
            Err(DatabaseError(_, error)) if error.message() == "database is locked" => Ok(false),
            result => result.map(|_| true),
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next();
    let file = arguments.next().unwrap_or_else(|| "minimal.db".to_owned());
    let pool = db::Pool::builder()
        .connection_customizer(Box::new(Pragmas))
        .build(ConnectionManager::new(file))?;
    pool.get()?.batch_execute("PRAGMA journal_mode = WAL")?;
    pool.get()?
        .batch_execute(include_str!("../migrations/sqlite.sql"))?;
    Ok(server::run(address.as_deref(), pool)?)
}

#[derive(Debug)]
struct Pragmas;

impl CustomizeConnection<dialect::Db, r2d2::Error> for Pragmas {
    /// Makes writers wait for each other, and a commit survive a power cut.
    fn on_acquire(&self, db: &mut dialect::Db) -> Result<(), r2d2::Error> {
        db.batch_execute("PRAGMA busy_timeout = 5000; PRAGMA synchronous = FULL")
            .map_err(r2d2::Error::QueryError)
    }
}
