//! The schema rules, checked against the PostgreSQL migrations. The SQLite migrations must create
//! the same tables.

use std::collections::BTreeSet;
use std::fs;

use regex::Regex;
use support::database::{Database, Dialect};

/// Looked up before anybody knows the tenant.
const WITHOUT_TENANT: [&str; 3] = ["api_keys", "desk_sessions", "shops"];

/// The one index whose purpose is to find tenants: those with a due check. It enforces nothing, so
/// each shard can have its own.
const ACROSS_TENANTS: &str = "CREATE INDEX order_checks_of_all_tenants ";

/// What a distributed database does not have, or what would tie an identity to one server.
const FORBIDDEN: [&str; 9] = [
    "TRIGGER",
    "NOTIFY",
    "ADVISORY",
    "DEFERRABLE",
    "ON DELETE SET NULL",
    "SERIAL",
    " SEQUENCE ",
    "GENERATED",
    "CONCURRENTLY",
];

/// The migrations that create the first tables. They never meet a table that Citus has
/// distributed, because the first start distributes the tables after them.
const BASELINE: [&str; 8] = [
    "2027-01-03-000001_idempotency",
    "2027-01-03-000002_tenants",
    "2027-01-04-000001_orders",
    "2027-01-04-000101_outbox",
    "2027-01-07-000001_inbox",
    "2027-01-07-000002_issues",
    "2027-01-08-000001_stock",
    "2027-01-08-000101_statistics",
];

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
        let may_lack_tenant = !has_tenant || statement.starts_with(ACROSS_TENANTS);
        if is_index && !may_lack_tenant && !statement.contains(" (tenant_id") {
            violations.push((*statement).to_owned());
        }
    }
    // Citus sends the whole text to its other servers, and they take one statement at a time. Of a
    // block it sends each by itself.
    if !BASELINE.contains(&name) && outside.trim_end_matches(';').contains(';') {
        violations.push("put its statements into one block: DO $$ BEGIN ... END $$;".to_owned());
    }
    violations
}

fn table_after<'a>(statement: &'a str, words: &str) -> Option<&'a str> {
    statement.split_once(words)?.1.split([' ', '(']).next()
}

#[test]
fn the_migrations_keep_the_rules_for_the_schema() {
    let mut migrations: Vec<_> = fs::read_dir(support::repository::path("migrations/postgres"))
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

/// Migrations are applied in the order of their names, and later ones need the baseline's tables.
#[test]
fn later_migrations_sort_after_the_baseline() {
    let later_name =
        Regex::new(r"^\d{4}-\d{2}-\d{2}-\d{6}_[a-z0-9_]+$").expect("the pattern is valid");

    for directory in ["migrations/postgres", "migrations/sqlite"] {
        let mut names: Vec<String> = fs::read_dir(support::repository::path(directory))
            .expect("they are part of the repository")
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();

        let (baseline, later) = names.split_at(BASELINE.len());
        assert_eq!(baseline, BASELINE, "{directory}");
        for name in later {
            assert!(
                later_name.is_match(name),
                "{name}: see migrations/README.md"
            );
            assert!(
                !name.starts_with("2027-01-08-000101"),
                "{name}: this date is taken"
            );
        }
    }
}

#[test]
fn each_rule_for_the_schema_can_fail() {
    let later = "2999-01-01-000001_later";
    for bad in [
        "CREATE TABLE a (id BIGSERIAL)",
        "CREATE SEQUENCE a",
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
             AND table_name NOT IN ('citus_tables', 'citus_schemas') \
             UNION SELECT indexname FROM pg_indexes WHERE schemaname = 'public' AND indexname !~ '_(pkey|key)$'"
        }
    };
    let rows = Database::migrated(dialect).rows(query);
    rows.iter()
        .map(|row| row["name"].as_str().expect("a name is text").to_owned())
        .collect()
}

#[test]
fn sqlite_and_postgres_have_the_same_tables_columns_and_indexes() {
    let (sqlite, postgres) = (names(Dialect::Sqlite), names(Dialect::Postgres));
    assert!(sqlite.len() > 100, "{sqlite:?}");
    assert_eq!(
        sqlite.symmetric_difference(&postgres).collect::<Vec<_>>(),
        [] as [&String; 0]
    );
}
