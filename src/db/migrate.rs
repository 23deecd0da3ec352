//! Applies and reverts the embedded migrations of both databases.

use diesel::backend::Backend;
use diesel::connection::{AnsiTransactionManager, SimpleConnection, TransactionManager};
use diesel::dsl::sql;
use diesel::migration::{MigrationConnection, MigrationVersion};
use diesel::prelude::*;
use diesel::sql_types::{Bool, Nullable, Text};
use diesel_migrations::{EmbeddedMigrations, MigrationHarness};

use super::connect::{APPLICATION_NAME, with_setup_timeout};
use super::migration_status::{POSTGRES, SQLITE};
use super::{
    Db, DbError, MigrationStatus, OpenError, RelayLock, VersionMismatch, citus, legacy, sqlite,
    statistics,
};
use crate::config::DatabaseUrl;
use crate::on_db;

/// Converts the rows that SQL cannot, because that takes the business rules. It gets the versions
/// of the migrations that were just applied, and runs in their transaction.
pub type ConvertRows = fn(&mut Db, &[String]) -> Result<(), DbError>;

/// Why the schema could not be brought up to date.
#[derive(Debug, thiserror::Error)]
pub enum MigrateError {
    /// The database could not be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The database is too new for this build.
    #[error(transparent)]
    Version(#[from] VersionMismatch),
    /// Another session holds a lock on a table that a migration alters.
    #[error(
        "a migration needs a table that is locked by a backup, a vacuum or a long transaction; nothing was \
         changed, try again later"
    )]
    TableInUse,
    /// An older version is connected from these addresses, and migrations are pending.
    #[error(
        "an older version is still connected from {0}, and would misread the migrated database; nothing was \
         changed: stop every old process, then migrate (behind PgBouncer, also run RECONNECT there)"
    )]
    OldVersionRunning(String),
    /// A standalone relay of an older version uses the SQLite file, and migrations are pending.
    #[error(
        "an older version's relay is still running, and would misread the migrated database; nothing was \
         changed: stop it, then migrate"
    )]
    OldRelayRunning,
    /// The service's tables are in a schema outside the search path. New ones would hide them.
    #[error(
        "this role's tables are in the schema {0}, which is not in its search_path; fix the search_path, or set \
         one in DATABASE_URL for a second installation"
    )]
    NotInSearchPath(String),
    /// A restore creates the constraints last. Without them, a retry would create a second order.
    #[error(
        "the tables lack their constraints: a restore is still running or was interrupted; let it finish, or \
         restore again into an empty database"
    )]
    IncompleteRestore,
    /// Migrations are pending, and this command never applies them.
    #[error(
        "the database has pending migrations, so nothing was done; to upgrade it, make a backup and \
         then run 'order-service migrate'"
    )]
    Pending,
    /// Migrations are pending, and `ORDERS_MIGRATE` keeps this command from applying them.
    #[error(
        "the database has pending migrations and ORDERS_MIGRATE is off; run 'order-service migrate'"
    )]
    Disabled,
    /// A migration failed.
    #[error("migration failed: {0}")]
    Failed(String),
}

impl From<diesel::result::Error> for MigrateError {
    fn from(error: diesel::result::Error) -> MigrateError {
        MigrateError::Failed(error.to_string())
    }
}

/// Applies all pending migrations together with `convert`, and returns their versions. On Citus it
/// then distributes the tables that are still local, and on SQLite it undoes any `ANALYZE`.
///
/// Several processes may run this at once. They serialize on a lock of the migrations table on
/// PostgreSQL, and on the write lock on SQLite.
///
/// # Errors
/// If the database cannot be opened, is too new, or a migration fails.
pub fn migrate(url: &DatabaseUrl, convert: ConvertRows) -> Result<Vec<String>, MigrateError> {
    let mut db = Db::open_or_create(url)?;
    // Only a real migration may take unlimited time. A start that hangs on a frozen server must
    // fail, so that the next start can find the new primary.
    let checked =
        with_setup_timeout(move || is_up_to_date(&mut db).map(|is_up_to_date| (db, is_up_to_date)));
    let (mut db, is_up_to_date) =
        checked.map_err(|error| OpenError::Connect(error.to_string()))??;
    if is_up_to_date {
        return Ok(Vec::new());
    }

    let applied = with_migration_lock(&mut db, |db| {
        reject_old_relay(url, db)?;
        let applied = apply_pending(db)?;
        convert(db, &applied).map_err(|error| MigrateError::Failed(error.to_string()))?;
        Ok(applied)
    })?;

    if let Db::Citus(postgres) = &mut db
        && !citus::is_distributed(postgres.connection())?
    {
        with_migration_lock(&mut db, |db| {
            let postgres = db.as_postgres().expect("Citus is PostgreSQL");
            Ok(citus::distribute(postgres.connection())?)
        })?;
    }

    // Other statistics only make queries slower, so a failure must not prevent a start.
    if let Db::Sqlite(conn) = &mut db {
        match statistics::restore(conn) {
            Ok(true) => log::info!("restored the planner statistics that ANALYZE had replaced"),
            Ok(false) => {}
            Err(error) => log::warn!(error:%; "cannot restore the planner statistics"),
        }
    }

    Ok(applied)
}

/// Like [`migrate`], for a process that does not serve the database. It does not upgrade a SQLite
/// file while an older version serves it, because that process would misread the new schema.
///
/// # Errors
/// [`OpenError::AlreadyServed`] in that case, and those of [`migrate`].
pub fn migrate_unless_served(
    url: &DatabaseUrl,
    convert: ConvertRows,
) -> Result<Vec<String>, MigrateError> {
    let _lock = match url {
        DatabaseUrl::Sqlite(path) if needs_upgrade(url) => Some(sqlite::lock_for_serving(path)?),
        _ => None,
    };
    migrate(url, convert)
}

/// Whether [`migrate`] would change the schema of an existing SQLite database. Errors are left to
/// [`migrate`].
fn needs_upgrade(url: &DatabaseUrl) -> bool {
    let Ok(status) = migration_status(url) else {
        return false;
    };
    !status.is_empty && status.has_pending() && status.require_supported().is_ok()
}

/// Reverts all migrations, newest first, and returns their versions. This deletes all data.
///
/// # Errors
/// If the database cannot be opened, is from another version, or a migration fails.
pub fn revert(url: &DatabaseUrl) -> Result<Vec<String>, MigrateError> {
    let mut db = Db::open(url)?;
    if let Some(postgres) = db.as_postgres() {
        create_migrations_table(postgres.connection())?;
    }

    with_migration_lock(&mut db, |db| {
        require_revertible(&MigrationStatus::read(db)?)?;

        match db {
            Db::Postgres(postgres) | Db::Citus(postgres) => {
                versions(postgres.connection().revert_all_migrations(POSTGRES))
            }
            Db::Sqlite(conn) => {
                conn.setup()?;
                versions(conn.revert_all_migrations(SQLITE))
            }
        }
    })
}

/// The legacy migrations can't be reverted, so a database that lists them is upgraded first.
fn require_revertible(status: &MigrationStatus) -> Result<(), MigrateError> {
    status.require_supported()?;

    if status.is_legacy {
        return Err(MigrateError::Pending);
    }
    Ok(())
}

/// Opens the database and reads which migrations it has. It changes nothing in the database.
pub fn migration_status(url: &DatabaseUrl) -> Result<MigrationStatus, MigrateError> {
    Ok(MigrationStatus::read(&mut Db::open(url)?)?)
}

/// Makes the checks of [`migrate`], for a process that must not change the schema.
///
/// # Errors
/// [`MigrateError::Pending`] if [`migrate`] has work to do, and the errors of its checks.
pub fn require_migrated(url: &DatabaseUrl) -> Result<(), MigrateError> {
    let mut db = Db::open(url)?;
    let check = move || -> Result<(), MigrateError> {
        let status = MigrationStatus::read(&mut db)?;
        status.require_supported()?;

        // The checks of PostgreSQL would create Diesel's table in an empty database.
        if status.is_empty {
            return Err(MigrateError::Pending);
        }

        let is_ready = match db {
            Db::Postgres(_) | Db::Citus(_) => is_up_to_date(&mut db)?,
            Db::Sqlite(_) => !status.has_pending(),
        };
        if is_ready {
            Ok(())
        } else {
            Err(MigrateError::Pending)
        }
    };
    with_setup_timeout(check).map_err(|error| OpenError::Connect(error.to_string()))?
}

/// Takes no lock, so a process can start while another process or a Citus worker is frozen. Always
/// `false` on SQLite, where the migration transaction does the check.
fn is_up_to_date(db: &mut Db) -> Result<bool, MigrateError> {
    let is_citus = matches!(db, Db::Citus(_));
    let Some(postgres) = db.as_postgres() else {
        return Ok(false);
    };
    let conn = postgres.connection();
    create_migrations_table(conn)?;

    let status = MigrationStatus::of_postgres(conn)?;
    status.require_supported()?;

    if !status.is_empty && !diesel::select(sql::<Bool>(HAS_CONSTRAINTS)).get_result::<bool>(conn)? {
        return Err(MigrateError::IncompleteRestore);
    }

    Ok(!status.has_pending() && (!is_citus || citus::is_distributed(conn)?))
}

/// Whether a restore has finished. `pg_dump` puts foreign keys last, and `api_keys` has always had
/// one. A parallel restore creates it early, but adds each table's primary key only after its
/// rows, and its unique key after that.
const HAS_CONSTRAINTS: &str = "EXISTS (SELECT FROM pg_constraint WHERE conrelid = to_regclass('api_keys') AND contype = 'f') \
    AND NOT EXISTS (SELECT FROM unnest('{claims,orders,order_lines,order_names,operations,outbox,payments,refunds,inbox_events,shop_orders,issues}'::text[]) AS name \
    WHERE to_regclass(name) NOT IN (SELECT conrelid FROM pg_constraint WHERE contype = 'p')) \
    AND NOT EXISTS (SELECT FROM unnest('{orders,payments,refunds,shipments}'::text[]) AS name \
    WHERE to_regclass(name) NOT IN (SELECT indrelid FROM pg_index WHERE indisunique AND NOT indisprimary))";

/// Fails if a process of another version is connected. On SQLite, the lock of the serving process
/// has this effect.
fn reject_old_sessions(conn: &mut PgConnection) -> Result<(), MigrateError> {
    // A session's name ends in its version, as in `order-service/0.4.0`, or has none before 0.3.0.
    // A name that the URL has given to this session too says nothing about the version. The
    // sessions of another installation's role cannot write these tables, and do not count.
    let old_sessions = format!(
        "(SELECT string_agg(DISTINCT coalesce(host(client_addr), 'an unknown address'), ', ') \
         FROM pg_stat_activity WHERE datname = current_database() \
         AND application_name ~ '^order-service(/|$)' \
         AND application_name NOT IN ('{APPLICATION_NAME}', current_setting('application_name')) \
         AND has_table_privilege(usesysid, to_regclass('orders'), 'INSERT'))"
    );
    let addresses: Option<String> =
        diesel::select(sql::<Nullable<Text>>(&old_sessions)).get_result(conn)?;

    match addresses {
        Some(addresses) => Err(MigrateError::OldVersionRunning(addresses)),
        None => Ok(()),
    }
}

/// Fails if a relay uses a SQLite file that has pending migrations. A relay of this version starts
/// only once there are none. The caller holds the migration lock.
fn reject_old_relay(url: &DatabaseUrl, db: &mut Db) -> Result<(), MigrateError> {
    if let DatabaseUrl::Sqlite(path) = url
        && MigrationStatus::read(db)?.has_pending()
        && RelayLock::is_taken(path)
    {
        return Err(MigrateError::OldRelayRunning);
    }
    Ok(())
}

/// Applies the pending migrations. The caller holds the migration lock.
fn apply_pending(db: &mut Db) -> Result<Vec<String>, MigrateError> {
    // A newer version may have migrated the database while this process waited for the lock.
    let status = MigrationStatus::read(db)?;
    status.require_supported()?;

    let conn = match db {
        Db::Postgres(postgres) | Db::Citus(postgres) => postgres.connection(),
        Db::Sqlite(conn) => {
            return run_pending(conn, status.is_legacy.then_some(legacy::SQLITE), SQLITE);
        }
    };

    if status.has_pending() {
        reject_old_sessions(conn)?;
    }

    // All requests queue behind a migration that waits for a table, and a backup can hold one for
    // hours. An autovacuum yields only after `deadlock_timeout`, one second.
    conn.batch_execute("SET LOCAL lock_timeout = '1500ms'")?;
    match run_pending(conn, status.is_legacy.then_some(legacy::POSTGRES), POSTGRES) {
        Err(MigrateError::Failed(message)) if message.contains("lock timeout") => {
            Err(MigrateError::TableInUse)
        }
        applied => applied,
    }
}

fn run_pending<B: Backend>(
    conn: &mut impl MigrationHarness<B>,
    legacy: Option<EmbeddedMigrations>,
    current: EmbeddedMigrations,
) -> Result<Vec<String>, MigrateError> {
    let mut applied = Vec::new();
    for migrations in legacy.into_iter().chain([current]) {
        applied.extend(versions(conn.run_pending_migrations(migrations))?);
    }
    Ok(applied)
}

/// Otherwise an interrupted migration keeps running, and blocks orders. PostgreSQL 13 and servers
/// on Windows lack the setting.
const CANCEL_ON_DISCONNECT: &str = "DO $$ BEGIN SET LOCAL client_connection_check_interval = '1s'; \
    EXCEPTION WHEN undefined_object OR invalid_parameter_value THEN END $$";

/// PostgreSQL creates tables in the first schema of the search path, which may be a newer one than
/// ours, such as the role's own.
const PUT_OUR_SCHEMA_FIRST: &str = "SELECT set_config('search_path', \
    relnamespace::regnamespace || ',' || current_setting('search_path'), true) \
    FROM pg_class WHERE oid = '__diesel_schema_migrations'::regclass";

/// Runs a schema change in one transaction, one process at a time.
fn with_migration_lock<T>(
    db: &mut Db,
    change: impl FnOnce(&mut Db) -> Result<T, MigrateError>,
) -> Result<T, MigrateError> {
    match db {
        Db::Postgres(postgres) | Db::Citus(postgres) => {
            AnsiTransactionManager::begin_transaction(postgres.connection())?;
        }
        Db::Sqlite(conn) => AnsiTransactionManager::begin_transaction_sql(conn, "BEGIN IMMEDIATE")?,
    }

    let result = lock_migrations(db).and_then(|()| change(db));

    if result.is_ok() {
        on_db!(db, |conn| AnsiTransactionManager::commit_transaction(conn))?;
    } else {
        db.rollback();
    }
    result
}

/// Waits for other processes that migrate. It also lifts the statement timeout, since indexing a
/// large table takes longer than any request may.
fn lock_migrations(db: &mut Db) -> Result<(), MigrateError> {
    // On SQLite the transaction already holds the only write lock.
    let Some(postgres) = db.as_postgres() else {
        return Ok(());
    };

    let conn = postgres.connection();
    conn.batch_execute("SET LOCAL statement_timeout = 0")?;
    conn.batch_execute("SET LOCAL lock_timeout = 0")?;
    conn.batch_execute(CANCEL_ON_DISCONNECT)?;
    conn.batch_execute(PUT_OUR_SCHEMA_FIRST)?;
    conn.batch_execute("LOCK TABLE __diesel_schema_migrations IN SHARE ROW EXCLUSIVE MODE")?;
    conn.batch_execute(citus::SEQUENTIAL_MODE)?;
    Ok(())
}

/// A schema outside the search path with service tables that this role can write. NULL if there is
/// none, or if the URL or a pooler set the search path on purpose.
const HIDDEN_SCHEMA: &str = "(SELECT min(relnamespace::regnamespace::text) FROM pg_class \
    WHERE relname = 'order_names' AND has_table_privilege(oid, 'INSERT') AND NOT pg_table_is_visible(oid) \
    AND (SELECT source FROM pg_settings WHERE name = 'search_path') NOT IN ('client', 'session'))";

/// Creates Diesel's table of applied migrations, unless it is in use already.
fn create_migrations_table(conn: &mut PgConnection) -> Result<(), MigrateError> {
    // IF NOT EXISTS checks only the first schema, and a new table there would hide ours.
    if !MigrationStatus::of_postgres(conn)?.is_empty {
        return Ok(());
    }
    if let Some(schema) = diesel::select(sql::<Nullable<Text>>(HIDDEN_SCHEMA)).get_result(conn)? {
        return Err(MigrateError::NotInSearchPath(schema));
    }
    // Processes that start together can collide despite IF NOT EXISTS. A retry finds the table.
    let mut result = conn.setup();
    for _ in 0..5 {
        if result.is_ok() {
            break;
        }
        result = conn.setup();
    }
    result.map(|_| ()).map_err(MigrateError::from)
}

fn versions(
    result: diesel::migration::Result<Vec<MigrationVersion<'_>>>,
) -> Result<Vec<String>, MigrateError> {
    match result {
        Ok(versions) => Ok(versions.iter().map(ToString::to_string).collect()),
        Err(error) => Err(MigrateError::Failed(error.to_string())),
    }
}
