//! The binary as a process: start-up errors, the demo and graceful shutdown.

use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use actix_web::rt;
use insta::assert_snapshot;
use serde_json::json;
use support::snapshot::{logged, masked};

use support::database::{Database, Dialect};
use support::db_test;
use support::http::Caller;
use support::orders::{Tally, smallest};
use support::process::{self, Process};
use support::raw::RawConnection;
use support::transaction::{OpenTransaction, until_waiting};
use support::wait::until;
use support::world::{CLIENT, SCOPES, TENANT, World, issue_api_key};

use crate::db::migrations::make_a_migration_pending;

const LIMIT: Duration = Duration::from_mins(3);

#[test]
fn the_version_names_the_program_and_not_its_package() {
    let output = process::run("sqlite://unused.db", &["--version"], &[]);

    let expected = format!("order-service {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
}

/// Says that the service did not start, and why: exit code 1 and one line that names the setting.
/// Returns that line.
fn fails_with(database_url: &str, settings: &[(&str, &str)], words: &[&str]) -> String {
    let mut process = Process::spawn(database_url, settings);
    let (status, log) = (process.wait(), process.log());
    assert_eq!(status.code(), Some(1), "{settings:?}: {log}");
    // A log line begins with its time in brackets.
    let said: Vec<&str> = log
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('['))
        .collect();
    assert_eq!(said.len(), 1, "{settings:?}: {log}");
    assert!(said[0].starts_with("order-service: "), "{log}");
    for word in words {
        assert!(said[0].contains(word), "{settings:?}: {word}: {log}");
    }
    assert!(
        !log.contains("panicked") && !log.contains("s3cret"),
        "{log}"
    );

    said[0].to_owned()
}

/// What a run of the program printed.
pub fn printed(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout.clone()).expect("it prints text")
}

/// Says that a run of the program failed, and returns the one line in which it said so.
pub fn failed(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(said.lines().count(), 1, "{said}");
    said
}

#[test]
fn an_invalid_setting_fails_startup_with_one_line() {
    let database = Database::empty(Dialect::Sqlite);
    for (name, value) in [
        ("DATABASE_URL", "mysql://root:s3cret@localhost/orders"),
        ("DATABASE_URL", "orders.db"),
        ("DATABASE_URL", "sqlite://:memory:"),
        ("DATABASE_URL", "sqlite:///no/such/directory/orders.db"),
        ("DATABASE_URL", "postgres://shop:s3cret@127.0.0.1:1/orders"),
        ("ORDERS_BIND", "localhost"),
        ("ORDERS_POOL_SIZE", "0"),
        ("ORDERS_WAIT_LIMIT", "soon"),
        ("ORDERS_WAIT_LIMIT", "61s"),
        ("ORDERS_RESPONSE_TTL", "1s"),
        ("ORDERS_KEY_RETENTION", "1d"),
        ("ORDERS_MAX_BODY", "1GiB"),
        ("ORDERS_CORS_ORIGINS", "https://shop.example/"),
        ("ORDERS_DEMO", "perhaps"),
        ("ORDERS_WAITLIMIT", "5s"),
        ("RUST_LOG", "order_service=loud"),
    ] {
        fails_with(database.url(), &[(name, value)], &[name]);
    }
}

/// Such a database takes 'Müller' and rejects 'Ľubomíra', and nobody would know why.
#[test]
fn a_non_utf8_database_fails_startup_on_postgres() {
    for encoding in ["LATIN1", "SQL_ASCII"] {
        let database = Database::encoded(encoding);
        fails_with(
            database.url(),
            &[],
            &["DATABASE_URL", encoding, "ENCODING 'UTF8'"],
        );
    }
}

#[test]
fn a_port_in_use_fails_startup() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let address = taken
        .local_addr()
        .expect("a bound listener has an address")
        .to_string();
    for setting in ["ORDERS_BIND", "ORDERS_METRICS_BIND"] {
        let database = Database::empty(Dialect::Sqlite);
        // The key of the demo tenant is shown once, and not by a start that fails.
        fails_with(
            database.url(),
            &[(setting, address.as_str()), ("ORDERS_DEMO", "on")],
            &[setting, &address],
        );
        let process = Process::serve(database.url(), &[("ORDERS_DEMO", "on")]);
        assert!(
            process.log().contains("osk_"),
            "{setting}: {}",
            process.log()
        );
    }
}

#[test]
fn a_sqlite_file_has_one_serving_process() {
    let database = Database::migrated(Dialect::Sqlite);
    let first = Process::serve(database.url(), &[]);
    let said = fails_with(database.url(), &[], &["DATABASE_URL"]);
    assert_snapshot!(masked(&said), @r#"order-service: DATABASE_URL: another process serves "[directory]/orders.db"; SQLite allows one serving process, PostgreSQL any number"#);
    // The lock is the process's: whatever way it ends, the next one starts.
    first.kill();
    let (status, log) = Process::serve(database.url(), &[]).terminate();
    assert!(status.success(), "{log}");
}

#[test]
fn a_sqlite_file_is_not_migrated_while_a_relay_runs() {
    let database = Database::migrated(Dialect::Sqlite);
    let migrate = || process::run(database.url(), &["migrate"], &[]);
    let relays = [(); 2].map(|()| {
        let mut relay = Process::relay(database.url(), &[]);
        relay.until_logged("relay started");
        relay
    });
    assert!(migrate().status.success(), "nothing is pending");

    let pending = make_a_migration_pending(&database);
    fails_with(database.url(), &[], &["relay is still running"]);
    for relay in relays {
        assert!(failed(&migrate()).contains("relay is still running"));
        relay.kill();
    }
    assert!(printed(&migrate()).contains(pending));
}

#[db_test]
fn the_first_start_prints_a_working_example_needs_curl(dialect: Dialect) {
    support::needs::program("curl");

    let database = Database::empty(dialect);
    let process = Process::serve(database.url(), &[("ORDERS_DEMO", "on")]);
    let log = process.log();
    let begin = log
        .find("curl ")
        .expect("the first start shows a curl line");
    let command = log[begin..].split("\n\n").next().expect("the line ends");
    let run = || {
        printed(
            &Command::new("sh")
                .args(["-c", command])
                .output()
                .expect("every system has a shell"),
        )
    };
    let (first, again) = (run(), run());
    assert!(
        first.starts_with("HTTP/1.1 201 ") && first.contains("idempotent-replayed: false"),
        "{first}"
    );
    assert!(
        again.starts_with("HTTP/1.1 201 ") && again.contains("idempotent-replayed: true"),
        "{again}"
    );
    assert_eq!(Tally::of(&database), Tally::orders(1));
    assert_eq!(
        database.rows("SELECT tenant_id, client_id FROM orders"),
        [json!({"tenant_id": "demo", "client_id": "shop"})]
    );
    let (status, _) = process.terminate();
    assert!(status.success());
    // Only the first start shows it.
    assert!(
        !Process::serve(database.url(), &[("ORDERS_DEMO", "on")])
            .log()
            .contains("osk_")
    );
    assert_eq!(
        database.count("api_keys"),
        2,
        "the shop's, and one for the desk"
    );
    let endless = database.rows("SELECT key_id FROM api_keys WHERE revoked_at IS NULL");
    assert_eq!(
        endless,
        [] as [serde_json::Value; 0],
        "a key that stands in a log ends by itself"
    );
}

#[db_test]
fn demo_keys_are_not_logged_by_default(dialect: Dialect) {
    let database = Database::empty(dialect);
    let process = Process::serve(database.url(), &[("ORDERS_DEMO", "auto")]);
    assert!(!process.log().contains("osk_"), "{}", process.log());
    assert_eq!(database.count("tenants"), 0, "{dialect:?}");
}

#[test]
fn a_new_sqlite_file_is_private() {
    let home = tempfile::tempdir().expect("a directory");
    let url = format!("sqlite://{}", home.path().join("orders.db").display());
    let process = Process::serve(&url, &[]);
    let files = std::fs::read_dir(home.path())
        .expect("the directory is there")
        .map(|file| file.expect("it can be read"));
    for file in files.filter(|file| !file.path().ends_with("orders.db.serving")) {
        let mode = file
            .metadata()
            .expect("the file is there")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{:?}", file.path());
    }
    drop(process);
}

#[test]
fn a_read_only_sqlite_file_fails_startup() {
    let database = Database::migrated(Dialect::Sqlite);
    // Rights mean nothing to root. But SQLite also only reads a file whose header names a later
    // version for writing.
    let path = database.url().trim_start_matches("sqlite://");
    let mut bytes = std::fs::read(path).expect("the file is there");
    bytes[18] = 3;
    std::fs::write(path, bytes).expect("the file is ours");
    let said = fails_with(database.url(), &[], &["DATABASE_URL"]);
    assert_snapshot!(masked(&said), @r#"order-service: DATABASE_URL: "[directory]/orders.db" can only be read; give this user write access to it and its -wal and -shm files"#);
}

/// As when root has created the file, and the service runs as another user.
#[test]
fn a_sqlite_file_without_permission_is_named() {
    let database = Database::migrated(Dialect::Sqlite);
    let path = database.url().trim_start_matches("sqlite://");
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o000)).expect("the file is ours");

    // Root has to give up the right to ignore permissions.
    let is_root = support::cluster::unprivileged_user().is_some();
    let mut command = Command::new(if is_root { "setpriv" } else { "env" });
    if is_root {
        command.arg("--bounding-set=-dac_override,-dac_read_search");
    }

    let home = tempfile::tempdir().expect("a directory without settings");
    let output = command
        .arg(process::binary())
        .arg("migrate")
        .current_dir(home.path())
        .env("DATABASE_URL", database.url())
        .output()
        .expect("the program was built with the tests");
    assert_snapshot!(failed(&output).replace(path, "[file]"), @r#"order-service: DATABASE_URL: this user has no permission to read and write "[file]"; make it the owner of the database's directory and files, and run every command as that user"#);
}

/// As when its volume is mounted after the start.
#[test]
fn a_sqlite_file_that_is_replaced_ends_the_process() {
    let (served, other) = (
        Database::migrated(Dialect::Sqlite),
        Database::migrated(Dialect::Sqlite),
    );
    let mut process = Process::serve(served.url(), &[]);
    let [from, to] =
        [&other, &served].map(|database| database.url().trim_start_matches("sqlite://"));
    std::fs::rename(from, to).expect("the files are ours");
    assert_eq!(process.wait().code(), Some(1));
    assert_snapshot!(masked(process.exit_message()), @"order-service: DATABASE_URL: [directory]/orders.db is not the file that was opened at startup; restart the service");
    std::fs::remove_file(to)
        .and_then(|()| std::fs::write(format!("{to}-wal"), ""))
        .expect("the files are ours");
    let said = fails_with(served.url(), &[], &["DATABASE_URL"]);
    assert_snapshot!(masked(&said), @r#"order-service: DATABASE_URL: the database of the journal "[directory]/orders.db-wal" is gone; bring it back, or delete the journal to start over"#);
}

#[test]
fn a_low_file_limit_is_raised_or_reported() {
    let home = tempfile::tempdir().expect("a directory");
    let script = r#"ulimit -n 300 && ulimit -Sn 200 && exec "$0" serve"#;
    // The database stops the start after that.
    let output = Command::new("sh")
        .args(["-c", script, env!("CARGO_BIN_EXE_order-service")])
        .env("DATABASE_URL", "sqlite://no/such/orders.db")
        .env_remove("RUST_LOG")
        .current_dir(home.path())
        .output()
        .expect("sh runs");
    assert_snapshot!(logged(&String::from_utf8_lossy(&output.stderr), "WARN"), @"this process may open 300 files; raise the limit to 16384 (ulimit -n)");
}

#[test]
fn missing_root_certificates_are_reported() {
    let database = Database::empty(Dialect::Sqlite);
    let output = process::run(
        database.url(),
        &["serve"],
        &[("SSL_CERT_FILE", "/dev/null")],
    );
    assert_eq!(output.status.code(), Some(1), "{output:?}");

    let said = String::from_utf8_lossy(&output.stderr);
    let (warning, error) = said.trim_end().split_once('\n').expect("two lines");
    assert!(warning.contains("no certificate in PEM format"), "{said}");
    assert_snapshot!(error, @"order-service: no root certificates were found; install ca-certificates, or name a PEM file in SSL_CERT_FILE");
}

#[db_test]
async fn shutdown_does_not_wait_for_idle_connections(world: World) {
    let database = Database::migrated(world.dialect());
    let process = Process::serve(database.url(), &[]);
    let idle = RawConnection::open(process.address());
    let (status, log) = process.terminate();
    drop(idle);
    assert!(status.success(), "{status}: {log}");
    assert!(!log.contains("panicked"), "{log}");
}

#[db_test]
async fn shutdown_responds_to_long_polls(world: World) {
    let database = Database::migrated(world.dialect());
    let process = Process::serve(database.url(), &[]);
    let key = issue_api_key(&database, TENANT, CLIENT, SCOPES);
    let shop = Caller::new(process.address(), Some(key));
    let made = shop
        .post("/v1/orders", "one", &smallest())
        .await
        .expect(201)
        .json();
    let operation = made["links"]["operation"]
        .as_str()
        .expect("it has an operation")
        .to_owned();
    let mut waiting = RawConnection::open(process.address());
    let api_key = shop.api_key().expect("it has one");
    let head = format!(
        "GET {operation} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {api_key}\r\nPrefer: wait=50\r\n\r\n"
    );
    assert!(waiting.send(head.as_bytes()));
    // It comes later, so that the one that waits has arrived when it is answered.
    shop.get(&operation).await.expect(200);
    let begun = Instant::now();
    let stopping = rt::task::spawn_blocking(move || process.terminate());
    let answer = rt::task::spawn_blocking(move || waiting.response())
        .await
        .expect("it does not panic");
    assert_eq!(answer.status, Some(200), "{answer:?}");
    assert!(
        String::from_utf8_lossy(&answer.body).contains(r#""status":"processing""#),
        "{answer:?}"
    );
    let (status, log) = stopping.await.expect("it ends");
    assert!(status.success(), "{status}: {log}");
    assert!(
        begun.elapsed() < Duration::from_secs(25),
        "{:?}",
        begun.elapsed()
    );
}

async fn finishes_a_command_after(signal: &str, world: &World) {
    let process = world.process(&[]);
    let (id, address) = (process.id(), process.address());
    let hold = OpenTransaction::begin(
        world.database(),
        "LOCK TABLE outbox IN ACCESS EXCLUSIVE MODE",
    );
    let caller = world.shop().at(address);
    let request = rt::spawn(async move { caller.post("/v1/orders", "one", &smallest()).await });
    until_waiting(world.database(), 1).await;
    assert!(process::signal(signal, id));
    until(LIMIT, "the service takes no more connections", || {
        TcpStream::connect(address).is_err()
    });
    hold.roll_back();
    let answer = request.await.expect("the request ends").expect(201);
    let mut process = process;
    let (status, log) = (process.wait(), process.log());
    assert!(status.success(), "{status}: {log}");
    let replay = world
        .shop()
        .post("/v1/orders", "one", &smallest())
        .await
        .expect(201);
    assert_eq!(replay.body, answer.body);
    assert_eq!(Tally::of(world.database()), Tally::orders(1));
}

#[db_test(postgres)]
async fn sigterm_lets_a_running_command_finish(world: World) {
    finishes_a_command_after("-TERM", &world).await;
}

// Actix would cut the command off. So this shows that the server does not listen for signals by
// itself.
#[db_test(postgres)]
async fn sigint_lets_a_running_command_finish(world: World) {
    finishes_a_command_after("-INT", &world).await;
}
