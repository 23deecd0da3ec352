//! Compares the migrations that a database has with those of this build.
//!
//! The comparison is by name, never by date. `migrations/README.md` explains how a migration
//! declares itself compatible.

use diesel::backend::Backend;
use diesel::dsl::sql;
use diesel::migration::MigrationSource;
use diesel::pg::Pg;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};
use diesel::sqlite::Sqlite;
use diesel_migrations::{EmbeddedMigrations, embed_migrations};

use super::Db;

pub(super) const POSTGRES: EmbeddedMigrations = embed_migrations!("migrations/postgres");
pub(super) const SQLITE: EmbeddedMigrations = embed_migrations!("migrations/sqlite");

/// The last migration of version 0.4.0, which is the oldest version that this build upgrades.
const LAST_OF_OLDEST_SUPPORTED: &str = "20270110000004";

/// The end of a version such as `20270201000001compatible`, by which a migration declares that
/// older builds can run on its result.
const COMPATIBLE: &str = "compatible";

const APPLIED_VERSIONS: &str = "SELECT version FROM __diesel_schema_migrations";

/// Why this build must not run on a database. No migration of this build can change that.
#[derive(Debug, thiserror::Error)]
pub enum VersionMismatch {
    /// The database lacks migrations of version 0.4.0, and only that version converts its rows.
    #[error(
        "the database or backup is from a version before 0.4.0; nothing was changed: first run \
         'order-service migrate' on it with version 0.4.0 (for a backup, 'restore' or 'restored' of \
         version 0.4.0), then use this version"
    )]
    TooOld,
    /// The database has these migrations of a newer version.
    #[error(
        "a newer version has migrated the database or backup, and this version would misread it \
         (unknown migrations: {}); nothing was changed: run the newer version, or restore a backup \
         from before its upgrade",
        .0.join(", ")
    )]
    TooNew(Vec<String>),
}

/// A migration of this build.
#[derive(Debug)]
pub struct KnownMigration {
    /// The name of its directory.
    pub name: String,
    /// `false` if it is pending.
    pub is_applied: bool,
    /// Whether older builds can run on its result.
    pub is_compatible: bool,
}

/// A migration that the database has, and this build does not.
#[derive(Debug)]
pub struct UnknownMigration {
    /// Its version, as the database lists it.
    pub version: String,
    /// Whether this build can run on its result.
    pub is_compatible: bool,
}

/// Which migrations a database has.
#[derive(Debug)]
pub struct MigrationStatus {
    /// The migrations of this build, oldest first.
    pub known: Vec<KnownMigration>,
    /// The migrations of newer versions, oldest first.
    pub unknown: Vec<UnknownMigration>,
    /// Whether the database has no migration of any version.
    pub is_empty: bool,
    /// Whether the database has some migrations, but not all those of version 0.4.0.
    pub is_too_old: bool,
}

impl MigrationStatus {
    /// Reads the status, and changes nothing. Diesel's own listing would first create its table,
    /// possibly in the wrong schema.
    pub fn read(db: &mut Db) -> QueryResult<MigrationStatus> {
        match db {
            Db::Postgres(postgres) | Db::Citus(postgres) => {
                MigrationStatus::of_postgres(postgres.connection())
            }
            Db::Sqlite(conn) => MigrationStatus::of_sqlite(conn),
        }
    }

    pub(super) fn of_postgres(conn: &mut PgConnection) -> QueryResult<MigrationStatus> {
        let has_table = sql::<Bool>("to_regclass('__diesel_schema_migrations') IS NOT NULL");
        let applied = if diesel::select(has_table).get_result(conn)? {
            sql::<Text>(APPLIED_VERSIONS).load(conn)?
        } else {
            Vec::new()
        };
        Ok(MigrationStatus::compare::<Pg>(&POSTGRES, &applied))
    }

    pub(super) fn of_sqlite(conn: &mut SqliteConnection) -> QueryResult<MigrationStatus> {
        let has_table = sql::<Bool>(
            "EXISTS (SELECT 1 FROM sqlite_master WHERE name = '__diesel_schema_migrations')",
        );
        let applied = if diesel::select(has_table).get_result(conn)? {
            sql::<Text>(APPLIED_VERSIONS).load(conn)?
        } else {
            Vec::new()
        };
        Ok(MigrationStatus::compare::<Sqlite>(&SQLITE, &applied))
    }

    fn compare<B: Backend>(embedded: &EmbeddedMigrations, applied: &[String]) -> MigrationStatus {
        let migrations = MigrationSource::<B>::migrations(embedded)
            .expect("embedded migrations are always readable");

        let mut known = Vec::new();
        let mut known_versions = Vec::new();
        let mut lacks_required = false;
        for migration in &migrations {
            let version = migration.name().version().to_string();
            let is_applied = applied.contains(&version);
            if !is_applied && version.as_str() <= LAST_OF_OLDEST_SUPPORTED {
                lacks_required = true;
            }

            known.push(KnownMigration {
                name: migration.name().to_string(),
                is_applied,
                is_compatible: version.ends_with(COMPATIBLE),
            });
            known_versions.push(version);
        }
        known.sort_by(|one, other| one.name.cmp(&other.name));

        let mut unknown = Vec::new();
        for version in applied {
            if !known_versions.contains(version) {
                unknown.push(UnknownMigration {
                    version: version.clone(),
                    is_compatible: version.ends_with(COMPATIBLE),
                });
            }
        }
        unknown.sort_by(|one, other| one.version.cmp(&other.version));

        MigrationStatus {
            known,
            unknown,
            is_empty: applied.is_empty(),
            is_too_old: lacks_required && !applied.is_empty(),
        }
    }

    /// The migrations of this build that the database lacks.
    pub fn pending(&self) -> impl Iterator<Item = &KnownMigration> {
        self.known.iter().filter(|migration| !migration.is_applied)
    }

    /// Whether this build has migrations that the database lacks.
    #[must_use]
    pub fn has_pending(&self) -> bool {
        self.pending().next().is_some()
    }

    /// Checks that this build may run on the database, once the pending migrations are applied.
    pub fn require_supported(&self) -> Result<(), VersionMismatch> {
        // This comes first, because a database that is too old lists unknown migrations as well.
        if self.is_too_old {
            return Err(VersionMismatch::TooOld);
        }

        let incompatible: Vec<String> = self
            .unknown
            .iter()
            .filter(|migration| !migration.is_compatible)
            .map(|migration| migration.version.clone())
            .collect();
        if !incompatible.is_empty() {
            return Err(VersionMismatch::TooNew(incompatible));
        }

        Ok(())
    }
}
