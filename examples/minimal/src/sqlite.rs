//! The pattern's SQL for SQLite. You can copy this file unchanged.

use chrono::NaiveDateTime;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::result::Error::DatabaseError;
use diesel::sql_types::Timestamp;

use super::idempotency::{Claim, Dialect, Request, operations};

impl Dialect for SqliteConnection {
    /// SQLite has a single writer, and the connection's `busy_timeout` limits the wait for it.
    fn configure_transaction(&mut self) -> QueryResult<()> {
        Ok(())
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        diesel::select(sql::<Timestamp>("strftime('%Y-%m-%d %H:%M:%f', 'now')")).get_result(self)
    }

    /// SQLite has one write lock for all IDs. It waits up to `busy_timeout` for it, provided that
    /// this is the transaction's first statement.
    fn try_lock(&mut self, _: i64) -> QueryResult<bool> {
        // Any write takes the lock, even one that changes nothing.
        match diesel::sql_query("DELETE FROM operations WHERE false").execute(self) {
            Ok(_) => Ok(true),
            // Diesel doesn't expose the SQLITE_BUSY code, so match its fixed message instead.
            Err(DatabaseError(_, error)) if error.message() == "database is locked" => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn try_insert(&mut self, request: &Request, claim: &Claim) -> QueryResult<bool> {
        let inserted_rows = diesel::insert_into(operations::table)
            .values((request, claim))
            .on_conflict((operations::client_id, operations::idempotency_key))
            .do_nothing()
            .execute(self)?;

        Ok(inserted_rows == 1)
    }
}
