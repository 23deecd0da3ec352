//! SQLite's commits are visible before they are synced. These tests have strace delay or fail the real
//! syncs, and check that nothing leaves a process on the strength of such a commit.
//!
//! Times are only ever lower bounds, so a busy machine can't fail a test.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use diesel::connection::SimpleConnection;
use diesel::{Connection, SqliteConnection};
use futures_util::future::join_all;
use order_service::db::Pools;
use reqwest::Method;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::erp::FakeErp;
use support::http::Caller;
use support::needs;
use support::process::{self, Process};
use support::relay::{SECRET, connect_on, connect_to_none_on};
use support::settings::config;
use support::wait::eventually;
use support::world::{TENANT, block_on, issue_api_key};
use tempfile::TempDir;

const SOON: Duration = Duration::from_mins(3);

/// How long each sync takes under [`DELAYED`].
const DELAY: Duration = Duration::from_secs(1);
const DELAYED: &str = "delay_enter=1000000";

/// The program under strace, which watches the syncs of one of the database's files.
struct Traced {
    directory: TempDir,
}

impl Traced {
    /// `suffix` selects the file, and `fault` is the rest of strace's `inject` option.
    fn new(database: &Database, suffix: &str, fault: &str) -> Traced {
        Traced::watching("fsync,fdatasync", database, suffix, fault)
    }

    /// Watches other system calls than the syncs.
    fn watching(calls: &str, database: &Database, suffix: &str, fault: &str) -> Traced {
        needs::program("strace");
        let traced = Traced {
            directory: tempfile::tempdir().expect("a directory"),
        };

        // With -D the program keeps the process id of the script, so it can be killed.
        let script = format!(
            "#!/bin/sh\nexec strace -D -f -qq -o '{}' -P '{}{suffix}' -e signal=none \
             -e trace={calls} -e inject={calls}:{fault} '{}' \"$@\"\n",
            traced.directory.path().join("syncs").display(),
            database.url().trim_start_matches("sqlite://"),
            process::binary().display(),
        );

        // A file that this process has open for writing would leak into other tests' children, and
        // then couldn't be executed.
        let draft = traced.directory.path().join("draft");
        fs::write(&draft, script).expect("the directory is ours");
        let mut copy = std::process::Command::new("cp");
        let copied = copy.args([draft, traced.program()]).status();
        assert!(copied.expect("every system has cp").success());
        fs::set_permissions(traced.program(), Permissions::from_mode(0o700)).expect("it's ours");
        traced
    }

    fn program(&self) -> PathBuf {
        self.directory.path().join("order-service")
    }

    /// How many syncs have succeeded.
    fn syncs(&self) -> usize {
        let log = fs::read_to_string(self.directory.path().join("syncs"));
        log.expect("strace has started").matches("= 0").count()
    }

    /// How many syncs have failed.
    fn failures(&self) -> usize {
        let log = fs::read_to_string(self.directory.path().join("syncs"));
        log.expect("strace has started").matches("= -1").count()
    }
}

fn database() -> (Database, String) {
    let database = Database::migrated(Dialect::Sqlite);
    let scopes = ["orders:write", "orders:read", "operations:read"];
    let api_key = issue_api_key(&database, TENANT, "shop", &scopes);
    (database, api_key)
}

fn order(customer: &str) -> Value {
    json!({"customerId": customer, "currency": "EUR", "items": [{"sku": "MUG", "qty": 1}]})
}

fn wal_size(database: &Database) -> u64 {
    let wal = format!("{}-wal", database.url().trim_start_matches("sqlite://"));
    fs::metadata(wal).map_or(0, |wal| wal.len())
}

async fn until_committed(database: &Database) {
    eventually(SOON, "the commit", async || {
        (database.count("orders") > 0).then_some(())
    })
    .await;
}

/// Awaits `event`, and asserts that a whole sync has fitted between `start` and its end.
async fn after_a_sync<T>(start: Instant, what: &str, event: impl Future<Output = T>) -> T {
    let result = event.await;
    assert!(start.elapsed() >= DELAY, "{what} came before the sync");
    result
}

#[test]
fn no_response_read_or_delivery_comes_before_the_sync_needs_strace() {
    for has_own_relay in [true, false] {
        let (database, api_key) = database();
        let erp = FakeErp::start();
        connect_on(&database, TENANT, &erp.url(), "resend");
        let [of_server, of_relay] = [(); 2].map(|()| Traced::new(&database, "-wal", DELAYED));

        let mut settings = vec![
            ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
            ("ORDERS_POOL_TIMEOUT", "60s"),
            ("ORDERS_WAIT_LIMIT", "60s"),
            SECRET,
        ];
        let mut relay = None;
        if has_own_relay {
            settings.push(("ORDERS_RELAY", "on"));
        } else {
            relay = Some(Process::relay_with(
                &of_relay.program(),
                database.url(),
                &settings,
            ));
        }
        let server = Process::serve_with(&of_server.program(), database.url(), &settings);

        block_on(async {
            let shop = Caller::new(server.address(), Some(api_key));
            let (first, other) = (order("first"), order("other"));

            // From here on the API key is cached, so that no request waits for a sync on its account.
            shop.get("/v1/orders").await.expect(200);

            let start = Instant::now();
            let request = after_a_sync(start, "the response", shop.post("/v1/orders", "1", &first));
            let meanwhile = async {
                until_committed(&database).await;
                let delivery = eventually(SOON, "the delivery", async || erp.orders().pop());
                tokio::join!(
                    after_a_sync(start, "the replay", shop.post("/v1/orders", "1", &first)),
                    after_a_sync(start, "the conflict", shop.post("/v1/orders", "1", &other)),
                    after_a_sync(start, "the list", shop.get("/v1/orders")),
                    after_a_sync(start, "the poll", shop.get("/v1/operations")),
                    after_a_sync(start, "the delivery", delivery),
                )
            };
            let (created, (retry, conflict, list, poll, _)) = tokio::join!(request, meanwhile);

            let created = created.expect(201).json();
            assert_eq!(retry.expect(201).json(), created);
            assert_eq!(conflict.error(), "IdempotencyKeyConflict");
            assert_eq!(list.json()["orders"][0]["orderId"], created["orderId"]);
            assert_eq!(
                poll.json()["operations"][0]["operationId"],
                created["operationId"]
            );
        });
        drop(relay);
    }
}

#[test]
fn concurrent_orders_share_their_syncs_needs_strace() {
    const ORDERS: usize = 16;
    let (database, api_key) = database();
    let traced = Traced::new(&database, "-wal", DELAYED);
    let settings = [("ORDERS_POOL_SIZE", "16"), ("ORDERS_POOL_TIMEOUT", "60s")];
    let server = Process::serve_with(&traced.program(), database.url(), &settings);
    let before = traced.syncs();

    block_on(async {
        let shop = Caller::new(server.address(), Some(api_key));
        let create = async |number: usize| {
            let (key, start) = (number.to_string(), Instant::now());
            let created =
                after_a_sync(start, &key, shop.post("/v1/orders", &key, &order(&key))).await;
            created.expect(201);
        };
        join_all((0..ORDERS).map(create)).await;
    });

    let syncs = traced.syncs() - before;
    assert!((1..ORDERS).contains(&syncs), "{syncs}");
}

#[test]
fn a_commit_that_a_kill_has_left_unsynced_is_on_disk_before_its_replay_needs_strace() {
    let (database, api_key) = database();
    let slow = Traced::new(&database, "-wal", DELAYED);
    let server = Process::serve_with(&slow.program(), database.url(), &[]);

    block_on(async {
        let shop = Caller::new(server.address(), Some(api_key));
        let first = order("first");
        let request = shop.request(Method::POST, "/v1/orders");
        let request = request.header("Idempotency-Key", "1").json(&first).send();
        let kill = async {
            until_committed(&database).await;
            server.kill();
        };
        drop(tokio::join!(request, kill));

        // If the checkpoint can't be synced, the service doesn't start.
        let failing = Traced::new(&database, "", "error=EIO");
        let ports = [("ORDERS_BIND", "127.0.0.1:0"), ("ORDERS_METRICS_BIND", "")];
        let refused = process::run_with(&failing.program(), database.url(), &["serve"], &ports);
        let message = String::from_utf8_lossy(&refused.stderr);
        assert!(
            !refused.status.success() && message.contains("cannot sync"),
            "{message}"
        );

        let traced = Traced::new(&database, "", "delay_enter=1");
        let server = Process::serve_with(&traced.program(), database.url(), &[]);
        assert!(
            traced.syncs() > 0,
            "the database is synced before it's served"
        );

        let replay = shop
            .at(server.address())
            .post("/v1/orders", "1", &first)
            .await;
        assert_eq!(
            replay.expect(201).header("idempotent-replayed"),
            Some("true")
        );
    });
}

/// After a failed sync, the kernel writes a page only if it's written again.
#[test]
fn a_start_rewrites_the_wal_if_a_reader_blocks_the_checkpoint() {
    let (database, _) = database();
    let file = database.url().trim_start_matches("sqlite://");
    let mut reader = SqliteConnection::establish(file).expect("the file exists");
    let reading = reader.batch_execute("BEGIN; SELECT count(*) FROM orders");
    reading.expect("the table exists");
    database.execute("CREATE TABLE large (bytes); INSERT INTO large VALUES (randomblob(3000000))");

    let path = format!("{file}-wal");
    let content = || fs::read(&path).expect("the reader keeps the WAL");
    let (before, wal) = (content(), File::open(&path).expect("it was just read"));
    wal.set_modified(SystemTime::UNIX_EPOCH).expect("it's ours");

    let url = config(database.url(), &[]).database;
    let _pools = Pools::open(&url, 1, SOON).expect("the reader doesn't prevent the start");

    let modified = wal.metadata().and_then(|wal| wal.modified());
    assert!(modified.expect("it's open") > SystemTime::UNIX_EPOCH);
    assert!(content() == before);
}

#[test]
fn nothing_is_acknowledged_after_a_failed_sync_and_the_process_exits_needs_strace() {
    let (database, api_key) = database();

    // strace counts for each thread, so the start succeeds. So would the syncs after the tenth.
    let traced = Traced::new(&database, "-wal", "error=EIO:when=10");
    let mut server = Process::serve_with(&traced.program(), database.url(), &[]);
    let before = traced.syncs();

    let mut acknowledged = Vec::new();
    block_on(async {
        let shop = Caller::new(server.address(), Some(api_key));
        let post = async |number: usize| {
            let request = shop.request(Method::POST, "/v1/orders");
            let request = request.header("Idempotency-Key", number.to_string());
            let response = request.json(&order("c")).send().await;
            response.is_ok_and(|response| response.status().is_success())
        };

        // New orders, and then their replays.
        for number in (0..15).chain(0..15) {
            acknowledged.push(post(number).await);
        }
    });

    let count = acknowledged.iter().take_while(|&&is_ok| is_ok).count();
    assert!(
        (1..10).contains(&count) && count <= traced.syncs() - before,
        "{acknowledged:?}"
    );
    assert!(!acknowledged[count..].contains(&true), "{acknowledged:?}");
    assert!(!server.wait().success());
    assert!(
        server.exit_message().contains("cannot sync"),
        "{}",
        server.log()
    );
    assert_ne!(wal_size(&database), 0, "the exit has emptied the WAL");
}

/// Fails the sync of a checkpoint, once another program has added `bytes` to the WAL.
fn prove_that_a_failed_checkpoint_stops_the_service(bytes: u64, next_order: Option<&str>) {
    let (database, api_key) = database();
    let traced = Traced::new(&database, "", "error=EIO:when=1");
    let mut server = Process::serve_with(&traced.program(), database.url(), &[]);

    block_on(async {
        let shop = Caller::new(server.address(), Some(api_key));
        let first = order("first");
        shop.post("/v1/orders", "1", &first).await.expect(201);

        database.execute(&format!(
            "PRAGMA wal_autocheckpoint = 0; CREATE TABLE large AS SELECT zeroblob({bytes})"
        ));
        if let Some(customer) = next_order {
            let request = shop.request(Method::POST, "/v1/orders");
            let request = request.header("Idempotency-Key", "2");
            let response = request.json(&order(customer)).send().await;
            assert!(!response.is_ok_and(|response| response.status().is_success()));
        }

        assert!(!server.wait().success());
        let message = server.exit_message();
        assert!(message.contains("cannot sync"), "{}", server.log());

        // Neither another checkpoint nor the exit has tried again.
        assert_eq!((traced.failures(), traced.syncs()), (1, 0));
        assert!(wal_size(&database) > bytes);

        let server = Process::serve(database.url(), &[]);
        let shop = shop.at(server.address());
        let replay = shop.post("/v1/orders", "1", &first).await.expect(201);
        assert_eq!(replay.header("idempotent-replayed"), Some("true"));
    });
}

#[test]
fn a_failed_checkpoint_after_a_commit_stops_the_service_needs_strace() {
    prove_that_a_failed_checkpoint_stops_the_service(17 << 20, Some("second"));
}

#[test]
fn a_failed_truncation_of_a_large_wal_stops_the_service_needs_strace() {
    prove_that_a_failed_checkpoint_stops_the_service(65 << 20, None);
}

#[test]
fn a_checkpoint_that_exceeds_a_quota_does_not_stop_the_service_needs_strace() {
    let (database, api_key) = database();
    let traced = Traced::watching("pwrite64", &database, "", "error=EDQUOT");
    let server = Process::serve_with(&traced.program(), database.url(), &[]);

    block_on(async {
        let shop = Caller::new(server.address(), Some(api_key));
        database.execute(
            "PRAGMA wal_autocheckpoint = 0; CREATE TABLE large AS SELECT zeroblob(17 << 20)",
        );

        for name in ["first", "second"] {
            let created = shop.post("/v1/orders", name, &order(name)).await;
            created.expect(201);
        }
    });

    assert_ne!(traced.failures(), 0, "no checkpoint has run");
}

#[test]
fn erase_does_not_repeat_a_failed_checkpoint_needs_strace() {
    let (database, api_key) = database();
    connect_to_none_on(&database, TENANT);
    let server = Process::serve(database.url(), &[]);
    block_on(async {
        let shop = Caller::new(server.address(), Some(api_key));
        let created = shop.post("/v1/orders", "1", &order("anna")).await;
        created.expect(201);
    });
    let failing = Traced::new(&database, "", "error=EIO:when=1");

    let arguments = [
        "erase",
        "--tenant",
        TENANT,
        "--customer",
        "anna",
        "--reason",
        "asked",
        "--yes",
    ];
    let done = process::run_with(&failing.program(), database.url(), &arguments, &[]);

    let message = String::from_utf8_lossy(&done.stderr);
    assert!(
        !done.status.success() && message.contains("cannot sync"),
        "{message}"
    );
    assert_eq!((failing.failures(), failing.syncs()), (1, 0));
    assert_ne!(wal_size(&database), 0);
}

#[test]
fn no_backup_is_made_unless_the_wal_can_be_synced_needs_strace() {
    let (database, _) = database();
    let _server = Process::serve(database.url(), &[]);
    let failing = Traced::new(&database, "-wal", "error=EIO");
    let backup = failing.directory.path().join("backup.db");

    let arguments = ["backup", backup.to_str().expect("it's text")];
    let done = process::run_with(&failing.program(), database.url(), &arguments, &[]);

    let message = String::from_utf8_lossy(&done.stderr);
    assert!(message.contains("-wal") && !backup.exists(), "{message}");
}
