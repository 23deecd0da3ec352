//! Restores the fixed planner statistics that the migrations give a SQLite database.
//!
//! `ANALYZE` and `PRAGMA optimize` replace them with those of today's rows. A queue that is empty at
//! that moment then looks cheap to scan for ever, because the service never analyses it again.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel_migrations::MigrationHarness;

use super::MigrateError;
use super::migration_status::SQLITE;

diesel::table! {
    sqlite_stat1 (tbl, idx) {
        tbl -> Text,
        idx -> Text,
        stat -> Text,
    }
}

/// Every row that a migration writes has this option, and SQLite itself never writes it.
const FIXED: &str = "% noskipscan";

/// Restores the statistics of a migrated database, and returns whether they had been replaced.
pub(super) fn restore(conn: &mut SqliteConnection) -> Result<bool, MigrateError> {
    let measured = sqlite_stat1::table.filter(sqlite_stat1::stat.not_like(FIXED));
    if !diesel::select(diesel::dsl::exists(measured)).get_result::<bool>(conn)? {
        return Ok(false);
    }

    let rows: Vec<_> = of_new_database()?
        .into_iter()
        .map(|(table, index, stat)| {
            (
                sqlite_stat1::tbl.eq(table),
                sqlite_stat1::idx.eq(index),
                sqlite_stat1::stat.eq(stat),
            )
        })
        .collect();

    // Dropping a table changes the schema, which makes other connections read the statistics again.
    // `ANALYZE sqlite_schema` creates the table, and then makes this connection read it.
    conn.immediate_transaction(|conn| {
        conn.batch_execute(
            "DROP TABLE sqlite_stat1; DROP TABLE IF EXISTS sqlite_stat4; ANALYZE sqlite_schema",
        )?;
        diesel::insert_into(sqlite_stat1::table)
            .values(rows)
            .execute(conn)?;
        conn.batch_execute("ANALYZE sqlite_schema")?;
        Ok(true)
    })
}

fn of_new_database() -> Result<Vec<(String, String, String)>, MigrateError> {
    let mut conn = SqliteConnection::establish(":memory:")
        .map_err(|error| MigrateError::Failed(error.to_string()))?;
    conn.run_pending_migrations(SQLITE)
        .map_err(|error| MigrateError::Failed(error.to_string()))?;
    Ok(sqlite_stat1::table.load(&mut conn)?)
}
