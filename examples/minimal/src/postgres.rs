//! The example on PostgreSQL. Usage: `minimal-postgres [ADDRESS] [DATABASE_URL]`.

mod api;
mod db;
mod idempotency;
mod server;

use diesel::Connection;
use diesel::connection::SimpleConnection;
use diesel::r2d2::ConnectionManager;

/// What `idempotency.rs` needs to know about the database. Copy it with that file.
mod dialect {
    use diesel::prelude::*;
    use diesel::sql_types::BigInt;

    pub type Db = PgConnection;

    pub const UNIX_TIME: &str = "floor(extract(epoch FROM now()))::bigint";

    define_sql_function!(fn pg_try_advisory_xact_lock(id: BigInt) -> Bool);

    /// Locks `id` until the transaction ends. It does not wait, so retries cannot fill the pool.
    pub fn try_lock(db: &mut Db, id: i64) -> QueryResult<bool> {
        diesel::select(pg_try_advisory_xact_lock(id)).get_result(db)
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next();
    let url = arguments
        .next()
        .unwrap_or_else(|| "postgres:///minimal".to_owned());
    dialect::Db::establish(&url)?.transaction(|db| {
        // Instances that start together take turns to create the tables.
        db.batch_execute(
            "SET LOCAL client_min_messages = warning; SELECT pg_advisory_xact_lock(0)",
        )?;
        db.batch_execute(include_str!("../migrations/postgres.sql"))
    })?;
    let pool = db::Pool::new(ConnectionManager::new(url))?;
    Ok(server::run(address.as_deref(), pool)?)
}
