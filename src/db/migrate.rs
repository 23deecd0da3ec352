//! The embedded migrations of both databases, up and down.

use diesel::connection::SimpleConnection;
use diesel::dsl::sql;
use diesel::migration::{MigrationConnection, MigrationSource, MigrationVersion};
use diesel::pg::Pg;
use diesel::prelude::*;
use diesel::sql_types::{Array, Bool, Nullable, Text};
use diesel_migrations::{EmbeddedMigrations, MigrationHarness, embed_migrations};

use super::connect::with_setup_timeout;
use super::{Db, DbError, OpenError, citus};
use crate::config::DatabaseUrl;

const POSTGRES: EmbeddedMigrations = embed_migrations!("migrations/postgres");
const SQLITE: EmbeddedMigrations = embed_migrations!("migrations/sqlite");

/// Why the schema could not be brought up to date.
#[derive(Debug, thiserror::Error)]
pub enum MigrateError {
    /// The database cannot be reached.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Another session holds a table that a migration changes.
    #[error(
        "a migration needs a table that a backup, a vacuum or a long transaction holds; nothing was changed: start again later"
    )]
    TableInUse,
    /// The search path lacks the schema of our tables. New ones would hide them for good.
    #[error(
        "the tables of this role are in the schema {0}, which its search_path lacks; put that right, or name the search_path of a second installation in DATABASE_URL"
    )]
    OutOfSight(String),
    /// A restore makes the constraints last. Without them a repeat would be a second order.
    #[error(
        "the tables lack their constraints: a restore is under way, or was cut off; let it end, or restore again into an empty database"
    )]
    HalfRestored,
    /// A migration failed; the ones before it stay applied.
    #[error("migration failed: {0}")]
    Failed(String),
}

impl From<diesel::result::Error> for MigrateError {
    fn from(error: diesel::result::Error) -> MigrateError {
        MigrateError::Failed(error.to_string())
    }
}

/// Applies every migration that is not applied yet, and returns their names.
///
/// Safe to run from several processes at once: on PostgreSQL they take turns on a lock of the bookkeeping table, on SQLite
/// on the file's write lock. On Citus it then spreads the tables that are not spread yet.
///
/// # Errors
/// When the database cannot be reached or a migration fails.
pub fn migrate(url: &DatabaseUrl) -> Result<Vec<String>, MigrateError> {
    let mut db = Db::open_or_create(url)?;
    // Only a change may take as long as it likes. A start that hangs on a frozen server has to end, so that the next finds another one.
    let looked = with_setup_timeout(move || is_up_to_date(&mut db).map(|is_up_to_date| (db, is_up_to_date)));
    let (mut db, false) = looked.map_err(|error| OpenError::Connect(error.to_string()))?? else {
        return Ok(Vec::new());
    };
    match &mut db {
        Db::Postgres(postgres) => migrate_postgres(postgres.connection()),
        Db::Citus(postgres) => {
            let conn = postgres.connection();
            let applied = migrate_postgres(conn)?;
            if !citus::is_distributed(conn)? {
                in_turn(conn, |conn| Ok(citus::distribute(conn)?))?;
            }
            Ok(applied)
        }
        Db::Sqlite(conn) => {
            conn.immediate_transaction::<_, MigrateError, _>(|conn| names(conn.run_pending_migrations(SQLITE)))
        }
    }
}

/// It locks nothing: a process can start while another one, or a server of Citus, is at a stand. SQLite is asked in the migration itself.
fn is_up_to_date(db: &mut Db) -> Result<bool, MigrateError> {
    let is_citus = matches!(db, Db::Citus(_));
    let (Db::Postgres(postgres) | Db::Citus(postgres)) = db else { return Ok(false) };
    let conn = postgres.connection();
    make_bookkeeping_table(conn)?;
    let applied = have_been_applied(conn)?;
    if applied.contains(&true) && !diesel::select(sql::<Bool>(HAS_CONSTRAINTS)).get_result::<bool>(conn)? {
        return Err(MigrateError::HalfRestored);
    }
    Ok(!applied.contains(&false) && (!is_citus || citus::is_distributed(conn)?))
}

/// `pg_dump` puts the foreign keys last, and `api_keys` has always had one. A parallel restore gets there early: but it gives each table its
/// primary key only after its rows, and its unique key after that.
const HAS_CONSTRAINTS: &str = "EXISTS (SELECT FROM pg_constraint WHERE conrelid = to_regclass('api_keys') AND contype = 'f') \
    AND NOT EXISTS (SELECT FROM unnest('{claims,orders,order_lines,order_names,operations,outbox,payments,refunds,deliveries}'::text[]) AS name \
    WHERE to_regclass(name) NOT IN (SELECT conrelid FROM pg_constraint WHERE contype = 'p')) \
    AND NOT EXISTS (SELECT FROM unnest('{orders,payments,refunds,shipments}'::text[]) AS name \
    WHERE to_regclass(name) NOT IN (SELECT conrelid FROM pg_constraint WHERE contype = 'u'))";

fn migrate_postgres(conn: &mut PgConnection) -> Result<Vec<String>, MigrateError> {
    let applied = in_turn(conn, |conn| {
        // All requests queue behind a change that waits for its table, and a backup can hold that for hours. But an autovacuum
        // gives way only after `deadlock_timeout`, a second.
        conn.batch_execute("SET LOCAL lock_timeout = '1500ms'")?;
        names(conn.run_pending_migrations(POSTGRES))
    });
    match applied {
        Err(MigrateError::Failed(why)) if why.contains("lock timeout") => Err(MigrateError::TableInUse),
        applied => applied,
    }
}

/// Else a change that a person has interrupted runs on, and keeps the orders waiting. PostgreSQL 13, and one on Windows, cannot do this.
const END_WITH_THE_CLIENT: &str = "DO $$ BEGIN SET LOCAL client_connection_check_interval = '1s'; \
    EXCEPTION WHEN undefined_object OR invalid_parameter_value THEN END $$";

/// PostgreSQL makes new tables in the first schema of the search path. That may be a newer one than ours, such as that of the role.
const OUR_SCHEMA_FIRST: &str = "SELECT set_config('search_path', relnamespace::regnamespace || ',' || current_setting('search_path'), true) \
    FROM pg_class WHERE oid = '__diesel_schema_migrations'::regclass";

/// Changes the schema in one transaction, while every other process that wants to waits. A new index on a large table takes longer than
/// any request may.
fn in_turn<T>(
    conn: &mut PgConnection,
    change: impl FnOnce(&mut PgConnection) -> Result<T, MigrateError>,
) -> Result<T, MigrateError> {
    conn.transaction(|conn| {
        conn.batch_execute("SET LOCAL statement_timeout = 0")?;
        conn.batch_execute("SET LOCAL lock_timeout = 0")?;
        conn.batch_execute(END_WITH_THE_CLIENT)?;
        conn.batch_execute(OUR_SCHEMA_FIRST)?;
        conn.batch_execute("LOCK TABLE __diesel_schema_migrations IN SHARE ROW EXCLUSIVE MODE")?;
        conn.batch_execute(citus::SEQUENTIAL_MODE)?;
        change(conn)
    })
}

/// The schema of tables of ours that this role may write and does not find, unless the URL or a pooler has chosen the search path.
const OUT_OF_SIGHT: &str = "(SELECT min(relnamespace::regnamespace::text) FROM pg_class WHERE relname = 'order_names' \
    AND has_table_privilege(oid, 'INSERT') AND NOT pg_table_is_visible(oid) \
    AND (SELECT source FROM pg_settings WHERE name = 'search_path') NOT IN ('client', 'session'))";

/// Makes the table that remembers which migrations are applied. Two processes that start together on an empty PostgreSQL
/// may collide here in spite of IF NOT EXISTS; the loser finds the table at its next try.
fn make_bookkeeping_table(conn: &mut PgConnection) -> Result<(), MigrateError> {
    let is_there = diesel::select(sql::<Bool>("to_regclass('__diesel_schema_migrations') IS NOT NULL"));
    // IF NOT EXISTS looks only into the first schema. New tables there would hide ours in a later one.
    if is_there.get_result(conn)? && have_been_applied(conn)?.contains(&true) {
        return Ok(());
    }
    if let Some(schema) = diesel::select(sql::<Nullable<Text>>(OUT_OF_SIGHT)).get_result(conn)? {
        return Err(MigrateError::OutOfSight(schema));
    }
    let mut result = conn.setup();
    for _ in 0..5 {
        if result.is_ok() {
            break;
        }
        result = conn.setup();
    }
    result.map(|_| ()).map_err(MigrateError::from)
}

/// The names of migrations, for people.
fn names(result: diesel::migration::Result<Vec<MigrationVersion<'_>>>) -> Result<Vec<String>, MigrateError> {
    match result {
        Ok(versions) => Ok(versions.iter().map(ToString::to_string).collect()),
        Err(error) => Err(MigrateError::Failed(error.to_string())),
    }
}

/// Undoes every migration, the newest first. For tests and for leaving: all data goes.
///
/// # Errors
/// When the database cannot be reached or a migration fails.
pub fn revert(url: &DatabaseUrl) -> Result<Vec<String>, MigrateError> {
    let mut db = Db::open(url)?;
    match &mut db {
        Db::Postgres(postgres) | Db::Citus(postgres) => {
            let conn = postgres.connection();
            make_bookkeeping_table(conn)?;
            in_turn(conn, |conn| names(conn.revert_all_migrations(POSTGRES)))
        }
        Db::Sqlite(conn) => names(conn.revert_all_migrations(SQLITE)),
    }
}

/// Whether this program knows migrations that the database has not seen.
pub fn migrations_pending(db: &mut Db) -> Result<bool, DbError> {
    match db {
        Db::Postgres(postgres) | Db::Citus(postgres) => Ok(have_been_applied(postgres.connection())?.contains(&false)),
        Db::Sqlite(conn) => conn.has_pending_migration(SQLITE).map_err(|error| DbError::Bug(error.to_string())),
    }
}

/// For each migration, whether it is applied. Diesel's own question makes the bookkeeping table first, in whatever schema.
fn have_been_applied(conn: &mut PgConnection) -> QueryResult<Vec<bool>> {
    let applied = sql::<Array<Text>>("ARRAY(SELECT version::text FROM __diesel_schema_migrations)");
    let applied: Vec<String> = diesel::select(applied).get_result(conn)?;
    let known = MigrationSource::<Pg>::migrations(&POSTGRES).expect("they are a part of the program");
    Ok(known.iter().map(|migration| applied.contains(&migration.name().version().to_string())).collect())
}
