//! Compares the migrations that a database has with those of this build.
//!
//! The comparison is by name, never by date. `migrations/README.md` explains the baseline, and how
//! a migration declares itself compatible.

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

/// The last migration of version 0.3.0, and of the baseline.
const END_OF_BASELINE: &str = "20270108000101";

/// The migrations of versions 0.1 and 0.2, for either database. The baseline has replaced them, but
/// a database of version 0.3.0 lists them until the migration `booked_by_hand` is applied.
pub(super) const REPLACED: [&str; 48] = [
    "20261130000001",
    "20261130000002",
    "20261130000003",
    "20261130000004",
    "20261130000005",
    "20261217000001",
    "20261217000002",
    "20261217000004",
    "20261217000005",
    "20261217000006",
    "20261217000010",
    "20261217000020",
    "20261217000030",
    "20261217000040",
    "20261217000050",
    "20261217000060",
    "20261218000010",
    "20261224000001",
    "20261224000020",
    "20261224000021",
    "20261224000060",
    "20261224000061",
    "20261224000062",
    "20261224000063",
    "20261225000020",
    "20261225000030",
    "20261225000031",
    "20261225000050",
    "20261225000060",
    "20261226000010",
    "20261226000020",
    "20261226000030",
    "20261226000040",
    "20261226000050",
    "20261226000060",
    "20261229000010",
    "20261230000010",
    "20270101000001",
    "20270101000002",
    "20270101000101",
    "20270101000102",
    "20270101000201",
    "20270102007401",
    "20270102007501",
    "20270102007601",
    "20270102007701",
    "20270102007702",
    "20270102007703",
];

/// The end of a version such as `20270201000001compatible`, by which a migration declares that
/// older builds can run on its result.
const COMPATIBLE: &str = "compatible";

const APPLIED_VERSIONS: &str = "SELECT version FROM __diesel_schema_migrations";

/// Why this build must not run on a database. No migration of this build can change that.
#[derive(Debug, thiserror::Error)]
pub enum VersionMismatch {
    /// The database lacks migrations of version 0.3.0, which this build no longer has.
    #[error(
        "the database or backup is from a version before 0.3.0; nothing was changed: first run \
         'order-service migrate' on it with version 0.3.0 (for a backup, 'restore' or 'restored' of \
         version 0.3.0), then use this version"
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

/// A migration that the database has, and that is neither this build's nor that of version 0.3.0.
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
    /// Whether the database is from a version before 0.3.0.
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
        for migration in &migrations {
            let version = migration.name().version().to_string();
            known.push(KnownMigration {
                name: migration.name().to_string(),
                is_applied: applied.contains(&version),
                is_compatible: version.ends_with(COMPATIBLE),
            });
            known_versions.push(version);
        }
        known.sort_by(|one, other| one.name.cmp(&other.name));

        let mut unknown = Vec::new();
        let mut predates_baseline = false;
        for version in applied {
            if REPLACED.contains(&version.as_str()) {
                predates_baseline = true;
            } else if !known_versions.contains(version) {
                unknown.push(UnknownMigration {
                    version: version.clone(),
                    is_compatible: version.ends_with(COMPATIBLE),
                });
            }
        }
        unknown.sort_by(|one, other| one.version.cmp(&other.version));

        // Version 0.3.0 applied its migrations in one transaction, so the last proves all others.
        let has_whole_baseline = applied.iter().any(|version| version == END_OF_BASELINE);

        MigrationStatus {
            known,
            unknown,
            is_empty: applied.is_empty(),
            is_too_old: predates_baseline && !has_whole_baseline,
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
        let incompatible: Vec<String> = self
            .unknown
            .iter()
            .filter(|migration| !migration.is_compatible)
            .map(|migration| migration.version.clone())
            .collect();
        if !incompatible.is_empty() {
            return Err(VersionMismatch::TooNew(incompatible));
        }

        if self.is_too_old {
            return Err(VersionMismatch::TooOld);
        }

        Ok(())
    }
}
