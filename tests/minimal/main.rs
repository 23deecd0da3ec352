//! `examples/minimal` passes the checker on both databases, and does what the checker cannot see.
//!
//! Run these tests from the root of the repository, where Cargo also builds the example:
//! `cargo test --test minimal`.

mod delivery;
mod example;
mod worker;

use std::cell::RefCell;
use std::fs;
use std::net::SocketAddr;

use chrono::{DateTime, TimeDelta};
use clap::Parser;
use idempotency_check::{Hook, Hooks, Options, Verdict, check};
use reqwest::Method;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::http::{Response, send};
use support::ports::free_port;
use support::repository;
use support::transaction::{OpenTransaction, until_waiting};
use support::wait::{self, eventually};
use tokio::task::JoinHandle;

use example::{Example, LIMIT, ORDERS, order};

/// The size of the example's pool.
const POOL_SIZE: i64 = 10;

const END_THE_TTL: &str = "UPDATE operations SET response_expires_at = '2000-01-01 00:00:00'";
const END_THE_RETENTION: &str = "UPDATE operations SET key_expires_at = '2000-01-01 00:00:00'";

#[db_test]
async fn two_instances_pass_every_rule_that_applies(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let first = RefCell::new(Some(Example::start_at(address, database)));
    let second = Example::start(database);

    let hooks = Hooks {
        count: Some(Box::new(|| Ok(database.count("orders").to_string()))),
        restart: Some(hook(|| {
            drop(first.take());
            first.replace(Some(Example::start_at(address, database)));
        })),
        // The stock is written after the order, so the failure must roll something back.
        fail: Some(hook(|| {
            database.execute("ALTER TABLE stock RENAME TO broken");
        })),
        recover: Some(hook(|| {
            database.execute("ALTER TABLE broken RENAME TO stock");
        })),
    };
    let body = repository::path("examples/minimal/order.json");
    let options = Options::parse_from([
        "idempotency-check",
        &format!("http://{address}{ORDERS}"),
        &format!("--body={}", body.display()),
        &format!("--second-instance=http://{}{ORDERS}", second.address),
        "--header=Authorization: Bearer alice-token",
        "--other-auth=Authorization: Bearer bob-token",
    ]);
    let report = check(&options, &hooks, |_, _, _| ()).expect("a verdict");

    for finding in &report.findings {
        let expected: &[Verdict] = match finding.id {
            // This rule needs a second command, which `tests/adoption` has.
            "path-scope" => &[Verdict::NotTested],
            // Like the service, the example returns 409 where the IETF draft has 422.
            "mismatch-status" => &[Verdict::Note],
            // A burst may miss the request in progress, so a test below holds one open.
            "in-progress-status" => &[Verdict::Passed, Verdict::NotTested],
            _ => &[Verdict::Passed],
        };
        assert!(
            expected.contains(&finding.verdict),
            "{}\n{report}",
            finding.id
        );
    }

    // The hooks have killed the first instance several times, and it still takes orders.
    let alice = second.client("alice").at(address);
    alice
        .post(ORDERS, "last", &order("ABC", 1))
        .await
        .expect(201);
}

#[db_test]
async fn a_response_is_replayed_after_a_kill(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let first = example.create("key", &order("ABC", 2)).await.expect(201);
    assert_eq!(first.header("idempotent-replayed"), Some("false"));

    drop(example);
    let example = Example::start(database);

    assert_replays(&example.create("key", &order("ABC", 2)).await, &first);
    assert_eq!(database.count("orders"), 1);
    assert_eq!(
        database.rows("SELECT number, sku, quantity FROM order_lines"),
        [json!({"number": 1, "sku": "ABC", "quantity": 2})]
    );
}

#[db_test]
async fn a_kill_during_a_request_leaves_nothing_and_frees_the_key(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let obstacle = Obstacle::place(database);
    let request = tokio::spawn(example.request("key", &order("RARE", 1)).send());
    obstacle.until_reached(database).await;

    drop(example);
    let response = request.await.expect("the task does not panic");
    assert!(response.is_err(), "{response:?}");

    obstacle.remove(database);
    for table in ["operations", "orders", "order_lines"] {
        assert_eq!(database.count(table), 0, "{table}");
    }

    // PostgreSQL keeps the key in progress until it notices that the connection is gone.
    let example = Example::start(database);
    let retry = eventually(LIMIT, "the key to be free", async || {
        let response = example.create("key", &order("RARE", 1)).await;
        response.header("retry-after").is_none().then_some(response)
    });

    let retry = retry.await.expect(201);
    assert_eq!(retry.header("idempotent-replayed"), Some("false"));
    assert_eq!(database.count("orders"), 1);
    assert_eq!(database.count("stock WHERE available = 0"), 1);
}

#[db_test]
async fn a_retry_during_a_slow_request_gets_409_with_retry_after(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let obstacle = Obstacle::place(database);
    let slow_request = tokio::spawn(example.request("key", &order("RARE", 1)).send());
    obstacle.until_reached(database).await;

    let retry = example.create("key", &order("RARE", 1)).await.expect(409);

    assert_eq!(retry.error(), "IdempotencyKeyInProgress");
    assert_eq!(retry.header("retry-after"), Some("1"));
    assert!(!slow_request.is_finished());
}

#[db_test]
async fn a_rejection_undoes_earlier_writes_and_is_replayed(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);

    let rejection = example.create("key", &order("RARE", 2)).await.expect(409);
    assert_eq!(rejection.error(), "InsufficientStock");
    assert_eq!(database.count("orders"), 0);
    assert_eq!(database.count("stock WHERE available = 1"), 1);

    let operation = example.follow(&rejection).await.expect(200).json();
    assert_eq!(operation["status"], "failed");
    assert_eq!(operation["response"], rejection.json());

    database.execute("UPDATE stock SET available = 2");
    assert_replays(&example.create("key", &order("RARE", 2)).await, &rejection);
    example.create("new", &order("RARE", 2)).await.expect(201);
}

#[db_test]
async fn a_validation_error_is_stored(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let with = |field: &str, value: Value| {
        let mut body = order("ABC", 1);
        body[field] = value;
        body
    };
    let bodies = [
        order("ABC", 0),
        order("ABC", 10_001),
        order("A\0C", 1),
        with("customerId", json!("")),
        with("customerId", json!(7)),
        with("currency", json!("eur")),
        with("items", json!([])),
        with("unknown", json!(true)),
    ];

    for (index, body) in bodies.iter().enumerate() {
        let key = format!("key-{index}");
        let rejection = example.create(&key, body).await.expect(400);
        assert_eq!(rejection.error(), "InvalidRequest", "{body}");
        assert_replays(&example.create(&key, body).await, &rejection);

        let corrected = example.create(&key, &order("ABC", 1)).await.expect(409);
        assert_eq!(corrected.error(), "IdempotencyKeyConflict");
    }
    assert_eq!(database.count("orders"), 0);
}

#[db_test]
async fn other_errors_leave_the_key_free(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let (alice, eve) = (example.client("alice"), example.client("eve"));
    let body = order("ABC", 1);
    let valid = || example.request("key", &body);
    let bare = || alice.request(Method::POST, ORDERS);

    database.execute("ALTER TABLE stock RENAME TO broken");
    let cases = [
        (
            eve.command(Method::POST, ORDERS, "key", &body).body("{"),
            401,
            "Unauthenticated",
        ),
        (valid().body("{"), 400, "MalformedRequest"),
        (bare().json(&body), 400, "IdempotencyKeyMissing"),
        (
            example.request("two words", &body),
            400,
            "IdempotencyKeyInvalid",
        ),
        (
            valid().header("Idempotency-Key", "second"),
            400,
            "IdempotencyKeyInvalid",
        ),
        (
            bare().header("Idempotency-Key", "key"),
            415,
            "UnsupportedMediaType",
        ),
        (alice.request(Method::GET, "/missing"), 404, "RouteNotFound"),
        (
            alice.request(Method::GET, "/v1/operations/%00"),
            404,
            "OperationNotFound",
        ),
        (valid(), 500, "InternalError"),
    ];
    for (request, status, code) in cases {
        assert_eq!(send(request).await.expect(status).error(), code);
    }
    assert_eq!(database.count("operations"), 0);

    database.execute("ALTER TABLE broken RENAME TO stock");
    send(valid()).await.expect(201);
    assert_eq!(database.count("orders"), 1);
}

#[db_test]
async fn no_response_may_be_cached(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let created = example.create("key", &order("ABC", 2)).await.expect(201);

    for response in [
        example.follow(&created).await.expect(200),
        example.create("key", &order("ABC", 3)).await.expect(409),
        example
            .client("eve")
            .get("/v1/operations/1")
            .await
            .expect(401),
        created,
    ] {
        assert_eq!(response.header("cache-control"), Some("no-store"));
    }
}

#[db_test]
async fn each_client_has_its_own_keys_and_operations(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let created = example.create("key", &order("ABC", 2)).await.expect(201);

    let operation = example.until_delivered(&created).await;
    assert_eq!(operation["operationId"], created.json()["operationId"]);
    assert_eq!(operation["response"], created.json());

    let path = created.header("location").expect("a 201 has a location");
    example.client("alice").get(path).await.expect(200);
    example.client("bob").get(path).await.expect(404);
    example.client("eve").get(path).await.expect(401);

    let bob = example.client("bob");
    let other = bob.post(ORDERS, "key", &order("ABC", 2)).await.expect(201);
    assert_ne!(other.json()["orderId"], created.json()["orderId"]);
}

#[db_test]
async fn a_key_is_spent_from_its_ttl_until_its_retention_ends(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    let created = example.create("key", &order("ABC", 2)).await.expect(201);

    // The spec promises these two periods, which start with the delivery.
    let operation = example.until_delivered(&created).await;
    let [created_at, expires_at] = ["createdAt", "expiresAt"].map(|field| {
        let text = operation[field].as_str().expect("a text");
        DateTime::parse_from_rfc3339(text).expect("a timestamp")
    });
    let delivered_at = expires_at - TimeDelta::days(7);
    assert!(created_at <= delivered_at && delivered_at <= wait::now());

    let replay = example.create("key", &order("ABC", 2)).await;
    let http_date = expires_at.format("%a, %d %b %Y %T GMT").to_string();
    assert_eq!(replay.header("idempotency-expires"), Some(&*http_date));

    let retained = match database.dialect() {
        Dialect::Sqlite => "datetime(key_expires_at) = datetime(response_expires_at, '+393 days')",
        Dialect::Postgres => "key_expires_at = response_expires_at + interval '393 days'",
    };
    assert_eq!(database.count(&format!("operations WHERE {retained}")), 1);

    database.execute(END_THE_TTL);
    let late = example.create("key", &order("ABC", 2)).await.expect(409);
    assert_eq!(late.error(), "IdempotencyKeyExpired");
    let different = example.create("key", &order("ABC", 3)).await.expect(409);
    assert_eq!(different.error(), "IdempotencyKeyConflict");
    assert_eq!(database.count("orders"), 1);

    let operation = example.follow(&late).await.expect(200).json();
    assert_eq!(operation["orderId"], created.json()["orderId"]);
    assert_eq!(operation["response"], Value::Null);

    database.execute(END_THE_RETENTION);
    example.follow(&created).await.expect(404);
    example.create("key", &order("ABC", 2)).await.expect(201);
    assert_eq!(database.count("orders"), 2);
}

#[db_test]
async fn the_cleanup_deletes_only_what_has_expired(dialect: Dialect) {
    let database = &Database::empty(dialect);
    let example = Example::start(database);
    for key in ["fresh", "spent", "old"] {
        let created = example.create(key, &order("ABC", 2)).await.expect(201);
        example.until_delivered(&created).await;
    }
    drop(example);
    database.execute(&format!("{END_THE_TTL} WHERE idempotency_key <> 'fresh'"));
    database.execute(&format!(
        "{END_THE_RETENTION} WHERE idempotency_key = 'old'"
    ));

    // The first round runs at the start.
    let example = Example::start(database);
    eventually(LIMIT, "the cleanup", async || {
        (database.count("operations WHERE response_body IS NOT NULL") == 1).then_some(())
    })
    .await;

    assert_eq!(database.count("operations"), 2);
    example.create("fresh", &order("ABC", 2)).await.expect(201);
    let spent = example.create("spent", &order("ABC", 2)).await;
    assert_eq!(spent.error(), "IdempotencyKeyExpired");
    assert_eq!(database.count("orders"), 3);
}

#[tokio::test]
async fn a_locked_row_does_not_block_other_orders_on_postgres() {
    let database = Database::empty(Dialect::Postgres);
    let example = Example::start(&database);
    let lock = OpenTransaction::begin(&database, "SELECT FROM stock FOR UPDATE");

    // There are more of these than pooled connections.
    let send_blocked = |number| example.request(&format!("rare-{number}"), &order("RARE", 1));
    let blocked: Vec<_> = (0..2 * POOL_SIZE)
        .map(|number| tokio::spawn(send(send_blocked(number))))
        .collect();
    let is_waiting =
        "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    eventually(LIMIT, "the pool to fill up", async || {
        let has_timed_out = blocked.iter().any(JoinHandle::is_finished);
        (database.count(is_waiting) == POOL_SIZE || has_timed_out).then_some(())
    })
    .await;

    example.create("other", &order("ABC", 1)).await.expect(201);
    for request in blocked {
        let response = request.await.expect("the task does not panic").expect(503);
        assert_eq!(response.error(), "ServiceUnavailable");
        assert_eq!(response.header("retry-after"), Some("1"));
    }
    assert_eq!(database.count("operations"), 1);

    lock.roll_back();
    let retry = send(send_blocked(0)).await.expect(201);
    assert_eq!(retry.header("idempotent-replayed"), Some("false"));
}

#[tokio::test]
async fn concurrent_orders_succeed_if_postgres_defaults_to_serializable() {
    let database = Database::empty(Dialect::Postgres);
    database.execute(
        "DO $$ BEGIN EXECUTE format(
             'ALTER DATABASE %I SET default_transaction_isolation = serializable',
             current_database()
         ); END $$",
    );
    let example = Example::start(&database);

    // The client opens a wave's connections before it writes to them, and Actix waits only 5 seconds.
    for wave in 0..5 {
        let requests: Vec<_> = (0..40)
            .map(|number| example.request(&format!("key-{wave}-{number}"), &order("ABC", 1)))
            .map(|request| tokio::spawn(send(request)))
            .collect();

        for request in requests {
            request.await.expect("the task does not panic").expect(201);
        }
    }
    assert_eq!(database.count("orders"), 200);
}

/// Cargo can load a copy of the folder only if the example needs nothing around it.
#[test]
fn the_example_uses_nothing_else_of_the_repository() {
    let manifest = repository::path("examples/minimal/Cargo.toml");
    let manifest = fs::read_to_string(manifest).expect("the example has a manifest");

    for reference in ["workspace", "path =", "../"] {
        assert!(!manifest.contains(reference), "it contains {reference}");
    }
}

#[track_caller]
fn assert_replays(replay: &Response, first: &Response) {
    assert_eq!(replay.header("idempotent-replayed"), Some("true"));
    assert_eq!((replay.status, replay.text()), (first.status, first.text()));

    for name in ["content-type", "location"] {
        assert_eq!(replay.header(name), first.header(name), "{name}");
    }

    // The TTL of an order starts with its delivery, which may have come between the two.
    let [first_expiry, expiry] = [first, replay].map(|response| {
        let date = response.header("idempotency-expires").expect("it's sent");
        DateTime::parse_from_rfc2822(date).expect("an HTTP date")
    });
    assert!(expiry == first_expiry || (first.status == 201 && expiry > first_expiry));
}

fn hook<'a>(action: impl Fn() + 'a) -> Hook<'a> {
    Box::new(move || {
        action();
        Ok(String::new())
    })
}

/// Stops an order for `RARE` at the stock, after it has claimed its key and inserted the order.
enum Obstacle {
    /// On PostgreSQL, a trigger waits for another transaction's lock, without a timeout.
    Lock(OpenTransaction),
    /// On SQLite, a lock would stop the request before its claim, so a trigger runs for ever.
    Trigger,
}

impl Obstacle {
    fn place(database: &Database) -> Self {
        if database.dialect() == Dialect::Postgres {
            database.execute(
                "CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
                     AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NEW; END';
                 CREATE TRIGGER obstacle BEFORE UPDATE ON stock EXECUTE FUNCTION wait()",
            );
            let lock = OpenTransaction::begin(database, "SELECT pg_advisory_xact_lock(1)");
            return Self::Lock(lock);
        }

        // The ballast does not fit into SQLite's cache, so the uncommitted write reaches the log.
        database.execute(
            "CREATE TABLE ballast (bytes BLOB);
             CREATE VIEW endless AS
                 WITH RECURSIVE step (n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM step)
                 SELECT n FROM step;
             CREATE TRIGGER obstacle BEFORE UPDATE ON stock BEGIN
                 INSERT INTO ballast VALUES (zeroblob(8000000));
                 SELECT count(*) FROM endless;
             END",
        );
        Self::Trigger
    }

    async fn until_reached(&self, database: &Database) {
        if let Self::Lock(_) = self {
            return until_waiting(database, 1).await;
        }

        let log = format!("{}-wal", database.url().trim_start_matches("sqlite://"));
        eventually(LIMIT, "the ballast in the write-ahead log", async || {
            let size = fs::metadata(&log).ok()?.len();
            (size > 4_000_000).then_some(())
        })
        .await;
    }

    fn remove(self, database: &Database) {
        match self {
            Self::Lock(transaction) => transaction.roll_back(),
            Self::Trigger => database.execute("DROP TRIGGER obstacle"),
        }
    }
}
