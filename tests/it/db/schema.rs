//! The schema: every way to a database gives the same one, and `docs/schema.sql` shows it.

use std::collections::BTreeSet;
use std::fs;

use support::database::{Database, Dialect};

const DESCRIBE_POSTGRES: &str = include_str!("../../tools/describe-schema.sql");

/// Later migrations address constraints by name. PostgreSQL 18 also names each `NOT NULL`, after
/// the name that its column had at first.
const POSTGRES_CONSTRAINTS: &str = "SELECT conrelid::regclass || ' ' || conname AS schema FROM pg_constraint \
    WHERE connamespace = current_schema()::regnamespace AND contype <> 'n' AND conname NOT LIKE '%diesel%'";

/// SQLite keeps the statement that has created each table and index. The fixed statistics decide
/// its plans, so they count as schema.
const DESCRIBE_SQLITE: &str = "SELECT sql AS schema FROM sqlite_schema \
    WHERE name NOT LIKE 'sqlite_%' AND name NOT LIKE '%diesel%' \
    UNION ALL SELECT tbl || ' ' || idx || ' ' || stat FROM sqlite_stat1";

/// The parts of a database's schema, without comments and layout.
pub(super) fn schema_of(database: &Database) -> BTreeSet<String> {
    let queries: &[&str] = match database.dialect() {
        Dialect::Sqlite => &[DESCRIBE_SQLITE],
        Dialect::Postgres => &[DESCRIBE_POSTGRES, POSTGRES_CONSTRAINTS],
    };

    let mut parts = BTreeSet::new();
    for row in queries.iter().flat_map(|query| database.rows(query)) {
        let text = row["schema"].as_str().expect("the query returns text");
        let words: Vec<&str> = text
            .lines()
            .map(|line| line.split("--").next().unwrap_or_default())
            .flat_map(str::split_whitespace)
            .collect();
        parts.extend(
            words
                .join(" ")
                .split(';')
                .map(|part| part.trim().to_owned()),
        );
    }
    assert!(parts.len() > 50, "the schema was not found: {parts:?}");
    parts
}

#[test]
fn the_documented_schema_matches_the_migrations_on_postgres() {
    let rows = Database::migrated(Dialect::Postgres).rows(DESCRIBE_POSTGRES);
    let migrated = rows[0]["schema"].as_str().expect("the query returns text");
    let documented = fs::read_to_string(support::repository::path("docs/schema.sql"))
        .expect("it is part of the repository");
    let advice = "docs/schema.sql is out of date; run `make schema`";
    for (documented, migrated) in documented.lines().zip(migrated.lines()) {
        assert_eq!(documented, migrated, "{advice}");
    }
    assert_eq!(
        documented.lines().count(),
        migrated.lines().count(),
        "{advice}"
    );
}
