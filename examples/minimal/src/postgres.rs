//! The pattern's SQL for PostgreSQL. You can copy this file unchanged.

use chrono::NaiveDateTime;
use diesel::connection::SimpleConnection;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Timestamp};

use super::idempotency::{Claim, Dialect, Request, operations};

/// Set for each transaction, so that they work behind a connection pooler and don't affect the rest
/// of your application.
const TRANSACTION_SETTINGS: &str = "
    -- At a stricter level, concurrent requests would fail with serialization errors.
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    -- Requests that wait for one locked row must not tie up the whole pool.
    SET LOCAL lock_timeout = '1s';
    -- A frozen process must not keep its keys in progress for ever.
    SET LOCAL idle_in_transaction_session_timeout = '30s';
";

define_sql_function!(fn pg_try_advisory_xact_lock(id: BigInt) -> Bool);

impl Dialect for PgConnection {
    fn configure_transaction(&mut self) -> QueryResult<()> {
        self.batch_execute(TRANSACTION_SETTINGS)
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        diesel::select(sql::<Timestamp>("clock_timestamp() AT TIME ZONE 'UTC'")).get_result(self)
    }

    fn try_lock(&mut self, id: i64) -> QueryResult<bool> {
        diesel::select(pg_try_advisory_xact_lock(id)).get_result(self)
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
