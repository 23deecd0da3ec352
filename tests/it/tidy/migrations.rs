//! The schema rules, checked against the PostgreSQL migrations. The SQLite migrations must create
//! the same tables.

use std::collections::BTreeSet;
use std::fs;

use support::database::{Database, Dialect};

/// Looked up before anybody knows the tenant.
const WITHOUT_TENANT: [&str; 3] = ["api_keys", "desk_sessions", "shops"];

/// What a distributed database does not have, or what would tie an identity to one server.
const FORBIDDEN: [&str; 9] = [
    "TRIGGER",
    "NOTIFY",
    "ADVISORY",
    "DEFERRABLE",
    "ON DELETE SET NULL",
    "SERIAL",
    "SEQUENCE",
    "GENERATED",
    "CONCURRENTLY",
];

/// The last migration that never meets a spread table: the first start of version 0.1.0 spreads
/// them after it.
const LAST_OF_THE_FIRST_SCHEMA: &str = "2026-12-18-000010_create_order";

/// What breaks the rules in one migration.
fn violations(name: &str, text: &str) -> Vec<String> {
    let plain: Vec<&str> = text
        .lines()
        .map(|line| line.split("--").next().unwrap_or_default())
        .collect();
    let plain = plain
        .join(" ")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    // What a function does is no statement of the migration.
    let outside = plain.split("$$").step_by(2).collect::<Vec<_>>().join("$$");
    let statements: Vec<&str> = plain
        .strip_prefix("DO $$ BEGIN")
        .unwrap_or(&outside)
        .split(';')
        .map(str::trim)
        .filter(|statement| !statement.is_empty())
        .collect();
    let mut violations: Vec<String> = FORBIDDEN
        .iter()
        .filter(|word| plain.to_uppercase().contains(*word))
        .map(|word| format!("it has {word}"))
        .collect();
    for statement in &statements {
        let table =
            table_after(statement, "CREATE TABLE ").or_else(|| table_after(statement, " ON "));
        let has_tenant = table.is_some_and(|table| !WITHOUT_TENANT.contains(&table));
        for key in ["PRIMARY KEY (", "UNIQUE (", "FOREIGN KEY ("] {
            let keys = statement.split(key).skip(1);
            violations.extend(
                keys.filter(|rest| has_tenant && !rest.starts_with("tenant_id"))
                    .map(|rest| format!("{key}{rest}")),
            );
        }
        let is_index =
            statement.starts_with("CREATE INDEX") || statement.starts_with("CREATE UNIQUE INDEX");
        if is_index && has_tenant && !statement.contains(" (tenant_id") {
            violations.push((*statement).to_owned());
        }
    }
    // Citus sends the whole text to its other servers, and they take one statement at a time. Of a
    // block it sends each by itself.
    if name > LAST_OF_THE_FIRST_SCHEMA && outside.trim_end_matches(';').contains(';') {
        violations.push("put its statements into one block: DO $$ BEGIN ... END $$;".to_owned());
    }
    violations
}

fn table_after<'a>(statement: &'a str, words: &str) -> Option<&'a str> {
    statement.split_once(words)?.1.split([' ', '(']).next()
}

#[test]
fn the_migrations_keep_the_rules_for_the_schema() {
    let mut migrations: Vec<_> = fs::read_dir("migrations/postgres")
        .expect("they are part of the repository")
        .flatten()
        .collect();
    migrations.sort_by_key(fs::DirEntry::file_name);
    assert!(migrations.len() > 5, "the migrations were not found");
    for migration in migrations {
        let name = migration.file_name().to_string_lossy().into_owned();
        let text = fs::read_to_string(migration.path().join("up.sql")).expect("each has an up.sql");
        assert_eq!(violations(&name, &text), [] as [&str; 0], "{name}");
        let text =
            fs::read_to_string(migration.path().join("down.sql")).expect("each has a down.sql");
        assert_eq!(
            violations("after all others", &text),
            [] as [&str; 0],
            "{name}, down"
        );
    }
}

#[test]
fn each_rule_for_the_schema_can_fail() {
    let later = "2999-01-01-000001_later";
    for bad in [
        "CREATE TABLE a (id BIGSERIAL)",
        "CREATE TABLE a (tenant_id TEXT, id TEXT, PRIMARY KEY (id))",
        "CREATE TABLE a (tenant_id TEXT, id TEXT, UNIQUE (id, tenant_id))",
        "CREATE INDEX a_by_id ON a (id)",
        "ALTER TABLE a ADD COLUMN b TEXT; ALTER TABLE a ADD COLUMN c TEXT;",
        "CREATE TABLE a (tenant_id TEXT); CREATE INDEX a_by_id ON a (tenant_id, id);",
        "DO $$ BEGIN CREATE INDEX a_by_id ON a (id); END $$;",
        "CREATE FUNCTION f() RETURNS VOID LANGUAGE plpgsql AS $$ BEGIN RETURN; END $$; DROP TABLE a;",
    ] {
        assert_ne!(violations(later, bad), [] as [&str; 0], "{bad}");
    }
    for good in [
        "-- One; two.\nALTER TABLE a ADD COLUMN b TEXT;\n",
        "DO $$ BEGIN CREATE TABLE a (tenant_id TEXT, PRIMARY KEY (tenant_id)); CREATE INDEX a_by_id ON a (tenant_id, id); END $$;",
        "CREATE FUNCTION f() RETURNS VOID LANGUAGE plpgsql AS $$ BEGIN DELETE FROM a; DELETE FROM b; END $$;",
    ] {
        assert_eq!(violations(later, good), [] as [&str; 0], "{good}");
    }
}

/// Every column and every index that a migration names.
fn names(dialect: Dialect) -> BTreeSet<String> {
    let query = match dialect {
        Dialect::Sqlite => {
            "SELECT t.name || '.' || c.name AS name FROM sqlite_master AS t, pragma_table_info(t.name) AS c WHERE t.type = 'table' \
             AND t.name NOT LIKE 'sqlite_%' UNION SELECT name FROM sqlite_master WHERE type = 'index' AND name NOT LIKE 'sqlite_%'"
        }
        Dialect::Postgres => {
            "SELECT table_name || '.' || column_name AS name FROM information_schema.columns WHERE table_schema = 'public' \
             UNION SELECT indexname FROM pg_indexes WHERE schemaname = 'public' AND indexname !~ '_(pkey|key)$'"
        }
    };
    let rows = Database::migrated(dialect).rows(query);
    rows.iter()
        .map(|row| row["name"].as_str().expect("a name is text").to_owned())
        .collect()
}

#[test]
fn both_databases_have_the_same_tables_columns_and_indexes() {
    let (sqlite, postgres) = (names(Dialect::Sqlite), names(Dialect::Postgres));
    assert!(sqlite.len() > 100, "{sqlite:?}");
    assert_eq!(
        sqlite.symmetric_difference(&postgres).collect::<Vec<_>>(),
        [] as [&String; 0]
    );
}
