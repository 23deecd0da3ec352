//! The commands of `docs/guides/sqlite-to-postgresql.md`, run on saved databases.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Output};

use chrono::{NaiveDateTime, SubsecRound};
use regex::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Saved, assert_replays, current_rows, serve, text, version_1_0};
use support::database::{Database, Dialect};
use support::process;

const GUIDE: &str = include_str!("../../../../docs/guides/sqlite-to-postgresql.md");

/// A row for each table that is empty in the saved databases, and values that a copy could mangle.
const MORE_ROWS: &str = r"
    INSERT INTO stock (tenant_id, sku, on_hand, created_at, updated_at)
        VALUES ('acme', 'MUG', 9007199254740993, '2027-01-02 10:00:00', '2027-01-02 10:00:00.123456');
    INSERT INTO stock_products VALUES ('acme', 'MUG', 'MUG', '{}', TRUE);
    INSERT INTO corrections
        SELECT tenant_id, order_id, 99, 'return', 'ref_1', 'shop', 'op_2', '{}', created_at FROM orders LIMIT 1;
    INSERT INTO messages
        SELECT tenant_id, 'msg_1', order_id, 'shop', 'op_2', 'order-confirmation', 'en', 'sent', created_at, created_at
        FROM orders LIMIT 1;
    INSERT INTO desk_sessions (token_hash, key_hash, expires_at)
        SELECT 'a token', key_hash, '2999-01-01 00:00:00' FROM api_keys LIMIT 1;
    INSERT INTO people (tenant_id, name, role, issuer, email, key_hash)
        SELECT tenant_id, 'jana', 'viewer', 'https://id.example', 'jana@shop.example', key_hash FROM api_keys LIMIT 1;
    INSERT INTO stock_syncs (tenant_id, channel, enabled, enabled_at, buffer, next_round_at)
        VALUES ('acme', 'woocommerce/sk', FALSE, '2027-01-02 10:00:00', 0, '2027-01-02 10:00:00');
    INSERT INTO recipients (tenant_id, address, channel, desk_url, next_check_at, error, allow_private)
        VALUES ('acme', '\N', 'webhook', '', '2999-01-01 00:00:00', ' Žofia 🙂 \n' || char(9, 13, 10) || '\. ', TRUE);
    INSERT INTO statement_orders (tenant_id, order_id, version, first_at, last_at)
        SELECT tenant_id, order_id, 0, created_at, created_at FROM orders LIMIT 1;
    INSERT INTO statement_cursors VALUES ('acme', '1970-01-01 00:00:00', '', '2027-01-02 10:00:00', '', 1);
    UPDATE api_keys SET last_used_at = '2027-01-02 10:11:12.5';
";

/// Gives the database to a role that is no superuser, and returns that role's URL.
fn url_of_ordinary_owner(postgres: &Database) -> String {
    postgres.execute(
        "DO $$ BEGIN CREATE ROLE mover LOGIN PASSWORD 'moves'; EXCEPTION WHEN duplicate_object THEN END $$; \
         DO $$ BEGIN EXECUTE format('ALTER DATABASE %I OWNER TO mover', current_database()); END $$",
    );

    let (_, location) = postgres.url().split_once('@').expect("it names a user");
    format!("postgres://mover:moves@{location}")
}

/// The shell of the guide's first step.
struct Shell {
    home: TempDir,
    sqlite_file: String,
    postgres_url: String,
}

impl Shell {
    fn run(&self, commands: &str) -> Output {
        let binary = process::binary();

        Command::new("sh")
            .args([
                "-c",
                &format!("PATH=$PROGRAMS:$POSTGRES_PROGRAMS:$PATH\n{commands}"),
            ])
            .current_dir(self.home.path())
            .env("PROGRAMS", binary.parent().expect("it is in a directory"))
            .env("POSTGRES_PROGRAMS", support::needs::postgres())
            .env("SQLITE_FILE", &self.sqlite_file)
            .env("POSTGRES_URL", &self.postgres_url)
            .output()
            .expect("every system has a shell")
    }

    /// Runs commands that must succeed, and returns what they have printed.
    fn succeed(&self, commands: &str) -> String {
        let output = self.run(commands);
        assert!(output.status.success(), "{commands}\n{output:?}");

        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// The sorted rows of every table of data.
fn contents(database: &Database, tables: &[Value]) -> BTreeMap<String, Vec<String>> {
    let mut contents = BTreeMap::new();

    for table in tables {
        let name = text(&table["name"]);
        let mut rows: Vec<String> = database
            .rows(&format!("SELECT * FROM {name}"))
            .iter()
            .map(comparable_row)
            .collect();
        rows.sort();
        contents.insert(name.to_owned(), rows);
    }
    contents
}

fn comparable_row(row: &Value) -> String {
    let columns = row.as_object().expect("a row is an object").iter();
    let columns: BTreeMap<_, _> = columns
        .map(|(name, value)| (name, comparable(value)))
        .collect();

    json!(columns).to_string()
}

/// SQLite has no booleans. PostgreSQL prints times differently, and rounds them to microseconds.
fn comparable(value: &Value) -> Value {
    match value {
        Value::Bool(is_true) => json!(u8::from(*is_true)),
        Value::String(text) => ["%F %T%.f", "%FT%T%.f"]
            .iter()
            .find_map(|format| NaiveDateTime::parse_from_str(text, format).ok())
            .map(|time| time.round_subsecs(6))
            .map_or_else(|| value.clone(), |time| json!(time.to_string())),
        _ => value.clone(),
    }
}

/// `pgloader` removes the foreign keys for a while.
fn constraints(postgres: &Database) -> Vec<Value> {
    postgres.rows(
        "SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint \
         WHERE connamespace = 'public'::regnamespace ORDER BY 1",
    )
}

/// `pgloader` has its own grammar for URLs, and this test's server has another URL than the guide's.
/// A dry run begins only if the URL was understood. It then looks for a socket where there is none,
/// so that it never reaches a server of the developer's.
fn assert_pgloader_reads_the_url_for_debian(shell: &Shell) {
    let export = GUIDE
        .lines()
        .find(|line| line.contains("export POSTGRES_URL="))
        .expect("the guide names the database");
    let dry_run = r#"PGHOST=$PWD pgloader --root-dir "$PWD/move/" --dry-run move/rows.load"#;

    let output = shell.run(&format!("{export}\n{dry_run}"));
    let printed = String::from_utf8_lossy(&output.stdout);

    // On a busy machine, `pgloader` can omit every line before its error.
    let attempt = Regex::new(r"Failed to connect to \S+ pgsql://order-service@/\S+:5432/orders ")
        .expect("the pattern is valid");
    assert!(attempt.is_match(&printed), "{output:?}");
}

#[tokio::test]
async fn the_guide_moves_every_row_and_nothing_is_sent_twice_needs_pgloader_needs_sqlite3() {
    for program in ["pgloader", "sqlite3"] {
        support::needs::program(program);
    }

    let (_postgres, moved) = follow_the_guide(Saved::CurrentRows).await;
    current_rows::assert_only_waiting_messages_are_sent(&moved, Dialect::Sqlite).await;

    let (_postgres, moved) = follow_the_guide(Saved::Version1_0).await;
    version_1_0::assert_only_waiting_messages_are_sent(&moved, Dialect::Sqlite).await;
}

/// Moves a saved SQLite database, and expects the same rows and replays on PostgreSQL. Returns the
/// new database, which is deleted when dropped, and the same database as its owner sees it.
async fn follow_the_guide(saved: Saved) -> (Database, Database) {
    let fences = Regex::new("(?s)```sh\n(.*?)```").expect("the pattern is valid");
    let blocks: Vec<&str> = fences
        .captures_iter(GUIDE)
        .map(|block| block.extract::<1>().1[0])
        .collect();
    let [migrate, copy, compare, retire] = blocks[..] else {
        panic!("the guide has other steps: {blocks:#?}");
    };

    let (sqlite, recording) = saved.upgraded(Dialect::Sqlite);
    sqlite.execute(MORE_ROWS);
    let tables = sqlite.rows(
        "SELECT name FROM sqlite_master WHERE type = 'table' \
         AND name NOT LIKE 'sqlite_%' AND name <> '__diesel_schema_migrations'",
    );
    let before = contents(&sqlite, &tables);

    let postgres = Database::empty(Dialect::Postgres);
    let shell = Shell {
        home: tempfile::tempdir().expect("a directory for the shell"),
        sqlite_file: sqlite.url().trim_start_matches("sqlite://").to_owned(),
        postgres_url: url_of_ordinary_owner(&postgres),
    };

    shell.succeed(migrate);
    let migrations = || postgres.rows("SELECT * FROM __diesel_schema_migrations ORDER BY 1");
    let schema = (migrations(), constraints(&postgres));

    // The comparison has to notice rows that were not copied.
    let too_early = shell.run(&format!("mkdir move\n{compare}"));
    let differences = String::from_utf8_lossy(&too_early.stdout);
    assert!(!too_early.status.success(), "{too_early:?}");
    assert!(differences.contains("> orders|0"), "{too_early:?}");

    let report = shell.succeed(copy);
    assert_pgloader_reads_the_url_for_debian(&shell);
    assert!(shell.succeed(compare).ends_with("The move is complete.\n"));
    shell.succeed(retire);
    assert!(!Path::new(&shell.sqlite_file).exists());

    assert_eq!((migrations(), constraints(&postgres)), schema, "{report}");
    for (table, rows) in contents(&postgres, &tables) {
        assert!(!rows.is_empty(), "add a row of {table} to MORE_ROWS");
        assert_eq!(rows, before[&table], "{table}");
    }

    let moved = Database::guest(&shell.postgres_url);
    assert_replays(&moved, &serve(&moved), &recording).await;
    (postgres, moved)
}
