//! `examples/minimal` passes the checker on both databases, and does what the checker cannot see.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::Parser;
use idempotency_check::{Hook, Hooks, Options, Verdict, check};
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::ports::free_port;
use support::transaction::OpenTransaction;
use support::wait::until;

const BODY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../examples/minimal/order.json"
);
const ORDER: &str = r#"{"sku": "ABC", "quantity": 2}"#;

/// The example in its own process, which is killed when this is dropped.
struct Example {
    process: Child,
    address: String,
}

impl Example {
    fn start(database: &Database) -> Self {
        Self::start_at("127.0.0.1:0", database)
    }

    /// Returns once it listens.
    fn start_at(address: &str, database: &Database) -> Self {
        let mut command = Command::new(match database.dialect() {
            Dialect::Sqlite => env!("CARGO_BIN_EXE_minimal-under-test"),
            Dialect::Postgres => env!("CARGO_BIN_EXE_minimal-postgres-under-test"),
        });
        command.args([address, database.url().trim_start_matches("sqlite://")]);
        let mut process = command
            .stdout(Stdio::piped())
            .spawn()
            .expect("it was built");
        let mut line = String::new();
        BufReader::new(process.stdout.take().expect("it is piped"))
            .read_line(&mut line)
            .expect("text");
        let address = line
            .trim_end()
            .strip_prefix("Listening on http://")
            .expect("the example starts");
        Self {
            process,
            address: address.to_owned(),
        }
    }

    fn send(&self, request: &str, client: &str, key: &str, body: &str) -> Response {
        Response::read(self.begin(request, client, key, body))
    }

    /// Sends a request without waiting for its response.
    fn begin(&self, request: &str, client: &str, key: &str, body: &str) -> TcpStream {
        let mut socket = TcpStream::connect(&self.address).expect("the example listens");
        let request = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {client}-token\r\n\
             Idempotency-Key: {key}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n{body}",
            body.len()
        );
        socket
            .write_all(request.as_bytes())
            .expect("the example reads");
        socket
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        self.process.kill().expect("the process is ours");
        self.process.wait().expect("the process is ours");
    }
}

struct Response {
    status: u16,
    head: String,
    body: Value,
}

impl Response {
    fn read(mut socket: TcpStream) -> Self {
        let mut response = String::new();
        socket
            .read_to_string(&mut response)
            .expect("the example responds");
        let (head, body) = response.split_once("\r\n\r\n").expect("an HTTP response");
        let status = head[9..12].parse().expect("a status code");
        Self {
            status,
            head: head.to_owned(),
            body: serde_json::from_str(body).expect("JSON"),
        }
    }
}

fn hook<'a>(action: impl Fn() + 'a) -> Hook<'a> {
    Box::new(move || {
        action();
        Ok(String::new())
    })
}

macro_rules! on_both_databases {
    ($($test:ident,)+) => {$(
        mod $test {
            use super::{Database, Dialect};

            #[test]
            fn sqlite() {
                super::$test(&Database::empty(Dialect::Sqlite));
            }

            #[test]
            fn postgres() {
                super::$test(&Database::empty(Dialect::Postgres));
            }
        }
    )+};
}

on_both_databases! {
    two_instances_pass_every_safety_rule,
    a_retry_during_a_slow_request_gets_409_with_retry_after,
    a_rejection_undoes_earlier_writes_and_is_replayed,
    every_error_is_a_problem_and_authentication_comes_first,
    only_its_client_sees_an_operation_or_an_order,
    a_key_executes_again_after_its_ttl,
    a_rejection_by_the_command_is_replayed_and_an_invalid_request_is_not,
    the_same_key_and_body_on_another_path_is_a_conflict,
}

fn two_instances_pass_every_safety_rule(database: &Database) {
    let address = format!("127.0.0.1:{}", free_port());
    let first = RefCell::new(Some(Example::start_at(&address, database)));
    let second = Example::start(database);
    let hooks = Hooks {
        count: Some(Box::new(|| Ok(database.count("orders").to_string()))),
        restart: Some(hook(|| {
            drop(first.take());
            first.replace(Some(Example::start_at(&address, database)));
        })),
        // The stock is written after the order, so the failure must roll something back.
        fail: Some(hook(|| {
            database.execute("ALTER TABLE stock RENAME TO broken");
        })),
        recover: Some(hook(|| {
            database.execute("ALTER TABLE broken RENAME TO stock");
        })),
    };
    let options = Options::parse_from([
        "idempotency-check",
        &format!("http://{address}/v1/orders"),
        &format!("--body={BODY}"),
        &format!("--second-instance=http://{}/v1/orders", second.address),
        &format!("--other-url=http://{address}/v1/orders/1/cancel"),
        &format!("--other-url=http://{address}/v1/orders/2/cancel"),
        "--header=Authorization: Bearer alice-token",
        "--other-auth=Authorization: Bearer bob-token",
    ]);
    let report = check(&options, &hooks, |_, _, _| ()).expect("a verdict");

    // The example returns 409 for a different payload, and a burst may miss a request in progress.
    let exempt = ["mismatch-status", "in-progress-status"];
    let mut findings = report
        .findings
        .iter()
        .filter(|finding| !exempt.contains(&finding.id));
    assert!(
        findings.all(|finding| finding.verdict == Verdict::Passed),
        "{report}"
    );
}

fn a_retry_during_a_slow_request_gets_409_with_retry_after(database: &Database) {
    let example = Example::start(database);
    let (blocker, _slow_request) = match database.dialect() {
        // A slow request holds the file's write lock, as this transaction does.
        Dialect::Sqlite => (OpenTransaction::begin(database, "SELECT 1"), None),
        Dialect::Postgres => {
            let blocker = OpenTransaction::begin(database, "LOCK TABLE stock");
            let request = example.begin("POST /v1/orders", "alice", "k", ORDER);
            let waiting =
                "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
            until(
                Duration::from_mins(1),
                "the first request is blocked",
                || database.count(waiting) == 1,
            );
            (blocker, Some(request))
        }
    };
    let retry = || example.send("POST /v1/orders", "alice", "k", ORDER);
    let early = retry();
    assert_eq!(early.status, 409);
    assert!(early.head.contains("retry-after: 1"), "{}", early.head);

    blocker.commit();
    until(Duration::from_mins(1), "a retry succeeds", || {
        retry().status == 201
    });
    assert_eq!(database.count("orders"), 1);
}

fn a_rejection_undoes_earlier_writes_and_is_replayed(database: &Database) {
    let example = Example::start(database);
    let order = |key| {
        example.send(
            "POST /v1/orders",
            "alice",
            key,
            r#"{"sku": "RARE", "quantity": 1}"#,
        )
    };
    assert_eq!(order("first").status, 201);
    assert_eq!(order("second").status, 422);
    assert_eq!(database.count("orders"), 1);

    for key in ["cancel", "cancel-again"] {
        assert_eq!(
            example
                .send("POST /v1/orders/1/cancel", "alice", key, "")
                .status,
            200
        );
    }
    assert_eq!(
        database.rows("SELECT available FROM stock"),
        [json!({"available": 1})]
    );
    assert_eq!(order("second").status, 422);
    assert_eq!(order("third").status, 201);
}

fn every_error_is_a_problem_and_authentication_comes_first(database: &Database) {
    let example = Example::start(database);
    database.execute("DROP TABLE stock");
    let cases = [
        ("POST /v1/orders", "eve", "k", "{", 401),
        ("POST /v1/orders", "alice", "k", "{", 400),
        ("POST /v1/orders", "alice", "", ORDER, 400),
        ("POST /v1/orders", "alice", "k", ORDER, 500),
        ("POST /v1/orders/7/cancel", "alice", "k", "", 404),
        ("POST /v1/orders/8/cancel", "alice", "k", "", 409),
        ("GET /v1/orders/seven", "alice", "", "", 404),
        ("GET /missing", "alice", "", "", 404),
    ];
    for (request, client, key, body, status) in cases {
        let response = example.send(request, client, key, body);
        assert_eq!(
            (response.status, &response.body["status"]),
            (status, &json!(status)),
            "{request}"
        );
        assert!(
            response.head.contains("application/problem+json"),
            "{request}: {}",
            response.head
        );
    }
}

fn only_its_client_sees_an_operation_or_an_order(database: &Database) {
    let example = Example::start(database);
    let body = example.send("POST /v1/orders", "alice", "k", ORDER).body;
    let expected = json!({"operationId": 1, "status": 201, "body": body});
    assert_eq!(
        example.send("GET /v1/operations/1", "alice", "", "").body,
        expected
    );
    assert_eq!(
        example.send("GET /v1/operations/1", "bob", "", "").status,
        404
    );
    assert_eq!(example.send("GET /v1/orders/1", "bob", "", "").status, 404);
    assert_eq!(
        example.send("GET /v1/operations/1", "eve", "", "").status,
        401
    );
}

fn a_key_executes_again_after_its_ttl(database: &Database) {
    let example = Example::start(database);
    assert_eq!(
        example.send("POST /v1/orders", "alice", "k", ORDER).body["orderId"],
        1
    );
    database.execute("UPDATE operations SET expires_at = expires_at - 6 * 86400");
    assert_eq!(
        example.send("POST /v1/orders", "alice", "k", ORDER).body["orderId"],
        1
    );
    database.execute("UPDATE operations SET expires_at = expires_at - 86400");
    assert_eq!(
        example.send("GET /v1/operations/1", "alice", "", "").status,
        404
    );
    assert_eq!(
        example.send("POST /v1/orders", "alice", "k", ORDER).body["orderId"],
        2
    );
}

fn a_rejection_by_the_command_is_replayed_and_an_invalid_request_is_not(database: &Database) {
    let example = Example::start(database);
    assert_eq!(
        example
            .send("POST /v1/orders/1/cancel", "alice", "early", "")
            .status,
        404
    );
    assert_eq!(
        example
            .send(
                "POST /v1/orders",
                "alice",
                "k",
                r#"{"sku": "ABC", "quantity": 0}"#
            )
            .status,
        400
    );
    assert_eq!(
        example.send("POST /v1/orders", "alice", "k", ORDER).status,
        201
    );
    assert_eq!(
        example
            .send("POST /v1/orders/1/cancel", "alice", "early", "")
            .status,
        404
    );
    assert_eq!(
        example
            .send("POST /v1/orders/1/cancel", "bob", "late", "")
            .status,
        404
    );
    assert_eq!(
        example.send("GET /v1/orders/1", "alice", "", "").body["status"],
        "accepted"
    );
    assert_eq!(
        example
            .send("POST /v1/orders/1/cancel", "alice", "late", "")
            .status,
        200
    );
    assert_eq!(
        example.send("GET /v1/orders/1", "alice", "", "").body["status"],
        "cancelled"
    );
}

fn the_same_key_and_body_on_another_path_is_a_conflict(database: &Database) {
    let example = Example::start(database);
    for key in ["first", "second"] {
        assert_eq!(
            example.send("POST /v1/orders", "alice", key, ORDER).status,
            201
        );
    }
    assert_eq!(
        example
            .send("POST /v1/orders/1/cancel", "alice", "k", "")
            .status,
        200
    );
    assert_eq!(
        example
            .send("POST /v1/orders/2/cancel", "alice", "k", "")
            .status,
        409
    );
    assert_eq!(
        example.send("GET /v1/orders/2", "alice", "", "").body["status"],
        "accepted"
    );
}
