//! Which databases this version runs on, and when it migrates them.

use insta::{allow_duplicates, assert_snapshot};
use order_service::db::{Db, MigrateError};
use order_service_server::app::migrate;
use support::database::{Database, Dialect};
use support::db_test;
use support::orders::smallest;
use support::process::{self, Process};
use support::settings::config;
use support::snapshot::masked;
use support::transaction::OpenTransaction;
use support::wait::until;
use support::world::World;
use tempfile::TempDir;

use super::upgrade::Saved;

const MIGRATE_OFF: (&str, &str) = ("ORDERS_MIGRATE", "off");

/// One of each kind of command that works with the database, and exits with 1 if it fails.
const GUARDED_COMMANDS: [&str; 17] = [
    "status",
    "serve",
    "relay",
    "migrate",
    "migrate delete-all-data --yes",
    "restored",
    "retention run",
    "retention run --dry-run",
    "erase --tenant acme --order ord_1 --reason asked",
    "key list",
    "person list",
    "erp check --tenant acme",
    "mail check --tenant acme",
    "shop list",
    "stock status",
    "prices status",
    "notify list",
];

/// Undoes the migration `complete_orders`, and returns its version. Applying it again needs a lock
/// on `orders`.
pub fn make_a_migration_pending(database: &Database) -> &'static str {
    let version = "20270111000001";
    database.execute(include_str!(
        "../../../migrations/postgres/2027-01-11-000001_complete_orders/down.sql"
    ));
    forget_migration(database, version);
    version
}

fn forget_migration(database: &Database, version: &str) {
    database.execute(&format!(
        "DELETE FROM __diesel_schema_migrations WHERE version = '{version}'"
    ));
}

/// Runs the migration `complete_orders` once more.
pub fn complete_orders(database: &Database) {
    let pending = make_a_migration_pending(database);
    let applied = migrate(&config(database.url(), &[]).database).expect("the migration applies");
    assert_eq!(applied, [pending]);
}

/// Lists a migration as applied, as a newer version would.
fn record_migration(database: &Database, version: &str) {
    database.execute(&format!(
        "INSERT INTO __diesel_schema_migrations (version) VALUES ('{version}')"
    ));
}

fn too_new(dialect: Dialect) -> Database {
    let database = Database::migrated(dialect);
    record_migration(&database, "20990101000000");
    database
}

/// Runs a command, checks its exit code, and returns all that it has printed.
#[track_caller]
fn run(database: &Database, command: &str, settings: &[(&str, &str)], code: i32) -> String {
    let arguments: Vec<&str> = command.split(' ').collect();
    // A service that starts by mistake would never end. It cannot listen on this address.
    let settings = [
        settings,
        &[
            ("ORDERS_BIND", "192.0.2.1:1"),
            ("ORDERS_METRICS_BIND", "192.0.2.1:2"),
        ],
    ]
    .concat();
    let output = process::run(database.url(), &arguments, &settings);
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{command}: {printed}");
    printed
}

/// Checks that every guarded command fails with this message, and changes nothing.
#[track_caller]
fn assert_every_command_fails(database: &Database, message: &str) {
    let before = database.everything();
    for command in GUARDED_COMMANDS {
        let printed = run(database, command, &[], 1);
        assert!(printed.contains(message), "{command}: {printed}");
    }
    // Its exit code 1 would mean that the ERP differs.
    let printed = run(
        database,
        "erp reconcile --tenant acme --since 2027-01-01",
        &[],
        2,
    );
    assert!(printed.contains(message), "{printed}");
    for command in ["serve", "relay", "key list"] {
        let printed = run(database, command, &[MIGRATE_OFF], 1);
        assert!(printed.contains(message), "{command}: {printed}");
    }
    assert_eq!(database.everything(), before);
}

/// Backs a SQLite database up, and returns the path of the backup.
fn back_up(database: &Database, home: &TempDir) -> String {
    let file = home.path().join("backup.db").display().to_string();
    run(database, &format!("backup {file}"), &[], 0);
    file
}

#[db_test]
fn all_data_of_an_upgraded_database_can_be_deleted(dialect: Dialect) {
    let (database, _) = Saved::CurrentRows.upgraded(dialect);
    run(&database, "migrate delete-all-data --yes", &[], 0);
    let only_table = ("__diesel_schema_migrations".to_owned(), Vec::new());
    assert_eq!(database.everything(), [only_table].into());

    run(&database, "migrate", &[], 0);
    assert_eq!(database.count("orders"), 0);
}

/// An administrator installs the new version, and looks around before making the backup.
#[db_test]
fn other_commands_leave_the_database_of_an_older_version_untouched(dialect: Dialect) {
    let database = Saved::CurrentRows.load(dialect);
    let before = database.everything();

    let migrating = ["serve", "relay", "migrate", "restored"];
    let others = GUARDED_COMMANDS
        .into_iter()
        .filter(|command| !migrating.iter().any(|name| command.starts_with(name)));
    let advice = MigrateError::Pending.to_string();
    for command in others {
        let printed = run(&database, command, &[], 1);
        assert!(printed.contains(&advice), "{command}: {printed}");
    }

    let status = run(&database, "migrate status", &[], 1);
    assert!(status.contains("pending 2027-01-11-000001"), "{status}");
    if dialect == Dialect::Sqlite {
        back_up(&database, &TempDir::new().expect("a directory"));
    }
    assert_eq!(database.everything(), before);

    run(&database, "migrate", &[], 0);
    run(&database, "status", &[], 0);
}

#[db_test]
fn the_first_key_sets_up_an_empty_database(dialect: Dialect) {
    let database = Database::empty(dialect);
    let add = "key add --tenant acme --client shop --scopes orders:read";

    run(&database, add, &[MIGRATE_OFF], 1);
    assert!(database.everything().is_empty());

    run(&database, add, &[], 0);
    assert_eq!(database.count("api_keys"), 1);
}

#[db_test]
fn a_database_of_a_newer_version_is_refused_untouched(dialect: Dialect) {
    let database = too_new(dialect);
    let advice = run(&database, "migrate", &[], 1);
    assert_snapshot!(advice, @"order-service: a newer version has migrated the database or backup, and this version would misread it (unknown migrations: 20990101000000); nothing was changed: run the newer version, or restore a backup from before its upgrade");
    assert_every_command_fails(&database, &advice);

    let status = run(&database, "migrate status", &[], 1);
    assert!(
        status.contains("applied 2027-01-03-000001_idempotency\n"),
        "{status}"
    );
    let unknown = status.lines().find(|line| line.starts_with("unknown "));
    assert_snapshot!(unknown.expect(&status), @"unknown 20990101000000: this version cannot run on it");
}

/// A migration that was written on a branch can be older than those that were merged before it.
#[db_test]
fn an_unknown_migration_is_refused_whatever_its_date(dialect: Dialect) {
    let database = Database::migrated(dialect);
    record_migration(&database, "20261217000003");
    let printed = run(&database, "migrate", &[], 1);
    assert_snapshot!(printed, @"order-service: a newer version has migrated the database or backup, and this version would misread it (unknown migrations: 20261217000003); nothing was changed: run the newer version, or restore a backup from before its upgrade");
}

#[db_test]
fn pending_migrations_are_not_applied_to_a_database_of_a_newer_version(dialect: Dialect) {
    let database = too_new(dialect);
    make_a_migration_pending(&database);
    let before = database.everything();
    assert_snapshot!(run(&database, "migrate", &[], 1), @"order-service: a newer version has migrated the database or backup, and this version would misread it (unknown migrations: 20990101000000); nothing was changed: run the newer version, or restore a backup from before its upgrade");
    assert_eq!(database.everything(), before);
}

#[test]
fn a_backup_of_a_newer_version_can_be_made_but_not_restored() {
    let home = TempDir::new().expect("a directory");
    let file = back_up(&too_new(Dialect::Sqlite), &home);
    let read_backup = || std::fs::read(&file).expect("the backup is there");
    let database = Database::migrated(Dialect::Sqlite);
    let before = (database.everything(), read_backup());

    let printed = run(&database, &format!("restore {file}"), &[], 1);

    assert_snapshot!(printed, @"order-service: a newer version has migrated the database or backup, and this version would misread it (unknown migrations: 20990101000000); nothing was changed: run the newer version, or restore a backup from before its upgrade");
    assert!(
        (database.everything(), read_backup()) == before,
        "a file has changed"
    );
}

#[db_test]
fn a_backup_of_the_first_release_is_restored_and_served(dialect: Dialect) {
    let saved = Saved::Release("0.1.0-a").load(dialect);
    let before = saved.everything();

    let status = run(&saved, "migrate status", &[], 1);
    assert!(
        status.contains("applied 2026-11-30-000005_messages\npending 2026-12-17-000001_due\n"),
        "{status}"
    );
    let printed = run(&saved, "migrate delete-all-data --yes", &[], 1);
    assert!(
        printed.contains(&MigrateError::Pending.to_string()),
        "{printed}"
    );
    assert_eq!(saved.everything(), before);

    // On PostgreSQL, loading the saved dump is the restore.
    let home = TempDir::new().expect("a directory");
    let (database, command) = match dialect {
        Dialect::Postgres => (saved, "restored".to_owned()),
        Dialect::Sqlite => (
            Database::empty(dialect),
            format!("restore {}", back_up(&saved, &home)),
        ),
    };
    run(&database, &command, &[MIGRATE_OFF], 0);

    assert_eq!(database.count("orders"), 8);
    run(&database, "migrate status", &[], 0);
    drop(Process::serve(
        database.url(),
        &[MIGRATE_OFF, ("ORDERS_RELAY", "off")],
    ));
}

/// `restore` only moves the newer database aside. It is the way back after an upgrade.
#[test]
fn a_database_of_a_newer_version_can_be_replaced_with_a_backup() {
    let home = TempDir::new().expect("a directory");
    let file = back_up(&Database::migrated(Dialect::Sqlite), &home);
    let database = too_new(Dialect::Sqlite);
    run(&database, &format!("restore {file}"), &[], 0);
    run(&database, "migrate status", &[], 0);
}

#[db_test]
fn a_backup_of_version_0_4_0_is_restored_and_served(dialect: Dialect) {
    // On PostgreSQL, loading the saved dump is the restore.
    let saved = Saved::CurrentRows.load(dialect);
    let orders = saved.count("orders");
    let (database, command, _home) = match dialect {
        Dialect::Postgres => (saved, "restored".to_owned(), None),
        Dialect::Sqlite => {
            let home = TempDir::new().expect("a directory");
            let command = format!("restore {}", back_up(&saved, &home));
            (Database::empty(dialect), command, Some(home))
        }
    };

    let printed = run(&database, &command, &[MIGRATE_OFF], 0);
    // The remaining lines are in the snapshot of a restore, in `backup.rs`.
    let pending = printed.lines().find(|line| line.starts_with("12 "));
    assert_snapshot!(pending.expect(&printed), @"12 pending messages may have been delivered since the backup, so their outcome is treated as unknown.");
    assert!(printed.contains("'person remove'"), "{printed}");
    assert_eq!(database.count("orders"), orders);

    run(&database, "migrate status", &[], 0);
    drop(Process::serve(database.url(), &[MIGRATE_OFF]));
}

#[test]
fn a_half_restored_dump_of_version_0_4_0_is_refused_untouched_on_postgres() {
    let dump = Saved::CurrentRows.read(Dialect::Postgres, "sql");
    let (tables_and_rows, _constraints) = dump
        .split_once("\nALTER TABLE ONLY ")
        .expect("a dump ends with the constraints");
    let database = Database::empty(Dialect::Postgres);
    database.execute(tables_and_rows);
    let before = database.everything();

    for command in ["restored", "migrate", "serve"] {
        let printed = run(&database, command, &[], 1);
        allow_duplicates! {
            assert_snapshot!(printed.lines().last().unwrap(), @"order-service: the tables lack their constraints: a restore is still running or was interrupted; let it finish, or restore again into an empty database");
        }
    }
    let printed = run(&database, "serve", &[MIGRATE_OFF], 1);
    assert_snapshot!(printed.lines().last().unwrap(), @"order-service: the tables lack their constraints: a restore is still running or was interrupted; let it finish, or restore again into an empty database");
    assert_eq!(database.everything(), before);
}

#[test]
fn a_sqlite_file_is_not_migrated_while_an_old_version_serves_it() {
    let database = Database::migrated(Dialect::Sqlite);
    let pending = make_a_migration_pending(&database);
    let before = database.everything();

    let file = database
        .url()
        .strip_prefix("sqlite://")
        .expect("a SQLite URL");
    let serving =
        std::fs::File::create(format!("{file}.serving")).expect("the directory is writable");
    serving.lock().expect("nothing else serves the file");
    for command in ["migrate", "relay"] {
        let printed = run(&database, command, &[], 1);
        allow_duplicates! {
            assert_snapshot!(masked(printed.lines().last().unwrap()), @r#"order-service: DATABASE_URL: another process serves "[directory]/orders.db"; SQLite allows one serving process, PostgreSQL any number"#);
        }
    }
    assert_eq!(database.everything(), before);

    serving.unlock().expect("it is locked");
    assert!(run(&database, "migrate", &[], 0).contains(pending));
}

#[test]
fn postgres_is_not_migrated_while_an_old_version_is_connected() {
    let database = Database::migrated(Dialect::Postgres);
    let pending = make_a_migration_pending(&database);
    let before = database.everything();

    let old = Database::guest(database.url());
    for (name, command) in [
        ("order-service/0.4.0", "migrate"),
        ("order-service/0.4.0", "serve"),
        ("order-service", "migrate"),
    ] {
        old.execute(&format!("SET application_name = '{name}'"));
        let printed = run(&database, command, &[], 1);
        allow_duplicates! {
            assert_snapshot!(printed.lines().last().unwrap(), @"order-service: an older version is still connected from 127.0.0.1, and would misread the migrated database; nothing was changed: stop every old process, then migrate (behind PgBouncer, also run RECONNECT there)");
        }
    }
    assert_eq!(database.everything(), before);

    old.execute("SET application_name = 'psql'");
    let url = config(database.url(), &[]).database;
    let _new_replica = Db::open(&url).expect("the database opens");
    let applied = migrate(&url).expect("other clients and this version do not count");
    assert_eq!(applied, [pending]);
}

/// Otherwise the migration would count as applied, and no later start would complete the order.
#[db_test]
async fn a_migration_is_undone_if_an_order_cannot_be_completed(world: World) {
    world
        .shop()
        .post("/v1/orders", "k", &smallest())
        .await
        .expect(201);
    let database = world.database();
    database.execute("UPDATE orders SET payment_status = NULL, document = 'unreadable'");
    let pending = make_a_migration_pending(database);

    migrate(&config(database.url(), &[]).database).expect_err("the order cannot be read");

    assert_eq!(
        database.count(&format!(
            "__diesel_schema_migrations WHERE version = '{pending}'"
        )),
        0
    );
}

#[db_test]
async fn a_running_process_is_not_ready_once_its_database_is_too_new(world: World) {
    world.shop().get("/readyz").await.expect(200);
    record_migration(world.database(), "20990101000000");
    let response = world.shop().get("/readyz").await.expect(503);
    assert_snapshot!(response.json()["detail"].as_str().unwrap(), @"The database schema belongs to a different version; run 'order-service migrate status'.");
}

/// The lock stands for a server that freezes. The next start may find another one.
#[db_test(postgres)]
async fn a_hung_schema_check_fails_startup(world: World) {
    let _frozen = OpenTransaction::begin(world.database(), "LOCK TABLE __diesel_schema_migrations");
    let url = world.database().url();
    let patient = format!(
        "{url}{}options=-clock_timeout%3D0",
        if url.contains('?') { '&' } else { '?' }
    );
    let error = migrate(&config(&patient, &[]).database).expect_err("no answer comes");
    assert_snapshot!(error.to_string(), @"DATABASE_URL: cannot connect: the server does not respond");
}

#[db_test(postgres)]
async fn a_migration_ends_with_its_process(world: World) {
    if world.count("pg_settings WHERE name = 'client_connection_check_interval'") == 0 {
        return;
    }
    make_a_migration_pending(world.database());
    world.database().execute(
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(600); RETURN NEW; END $$; \
         CREATE TRIGGER slow BEFORE INSERT ON __diesel_schema_migrations FOR EACH ROW EXECUTE FUNCTION slow()",
    );
    let at_work = || {
        world
            .count("pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'")
    };
    let (process, soon) = (
        Process::spawn(world.database().url(), &[]),
        std::time::Duration::from_mins(3),
    );
    until(soon, "the migration has begun", || at_work() == 1);
    process.kill();
    until(soon, "the server has ended it", || at_work() == 0);
}

#[db_test(postgres)]
async fn a_migration_does_not_queue_for_a_table_ahead_of_the_requests(world: World) {
    let url = config(world.database().url(), &[]).database;
    make_a_migration_pending(world.database());
    let forgotten =
        OpenTransaction::begin(world.database(), "LOCK TABLE orders IN ROW EXCLUSIVE MODE");
    assert_snapshot!(migrate(&url).expect_err("the table is held").to_string(), @"a migration needs a table that is locked by a backup, a vacuum or a long transaction; nothing was changed, try again later");
    forgotten.roll_back();
    assert_eq!(migrate(&url).expect("the table is free").len(), 1);
}
