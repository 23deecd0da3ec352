//! `examples/minimal` passes the checker, and does what the checker cannot see.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use clap::Parser;
use diesel::connection::SimpleConnection;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::BigInt;
use idempotency_check::{Hook, Hooks, Options, Verdict, check};
use serde_json::{Value, json};
use tempfile::TempDir;

const BODY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/minimal/order.json");
const ORDER: &str = r#"{"sku": "ABC", "quantity": 2}"#;

/// The example in its own process, with its own database.
struct Example {
    process: RefCell<Child>,
    address: String,
    directory: TempDir,
}

impl Example {
    fn start() -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        let (process, address) = spawn("127.0.0.1:0", directory.path());
        Self { process: RefCell::new(process), address, directory }
    }

    fn kill(&self) {
        let mut process = self.process.borrow_mut();
        process.kill().expect("the process is ours");
        process.wait().expect("the process is ours");
    }

    fn db(&self) -> SqliteConnection {
        let path = self.directory.path().join("minimal.db");
        let mut db = SqliteConnection::establish(path.to_str().expect("a UTF-8 path")).expect("the database opens");
        db.batch_execute("PRAGMA busy_timeout = 60000").expect("a valid pragma");
        db
    }

    fn execute(&self, statement: &str) {
        self.db().batch_execute(statement).expect("valid SQL");
    }

    fn select(&self, query: &str) -> i64 {
        diesel::select(sql::<BigInt>(&format!("({query})"))).get_result(&mut self.db()).expect("valid SQL")
    }

    /// Returns the status and the body.
    fn send(&self, request: &str, client: &str, key: &str, body: &str) -> (u16, Value) {
        let mut socket = TcpStream::connect(&self.address).expect("the example listens");
        let request = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {client}-token\r\n\
             Idempotency-Key: {key}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n{body}",
            body.len()
        );
        socket.write_all(request.as_bytes()).expect("the example reads");
        let mut response = String::new();
        socket.read_to_string(&mut response).expect("the example responds");
        let (head, body) = response.split_once("\r\n\r\n").expect("an HTTP response");
        (head[9..12].parse().expect("a status code"), serde_json::from_str(body).expect("JSON"))
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts the binary, and returns once it listens.
fn spawn(address: &str, directory: &Path) -> (Child, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_minimal-under-test"));
    let mut process = command.arg(address).current_dir(directory).stdout(Stdio::piped()).spawn().expect("it was built");
    let mut line = String::new();
    BufReader::new(process.stdout.take().expect("it is piped")).read_line(&mut line).expect("text");
    let address = line.trim_end().strip_prefix("Listening on http://").expect("the example starts").to_owned();
    (process, address)
}

fn hook<'a>(action: impl Fn() + 'a) -> Hook<'a> {
    Box::new(move || {
        action();
        Ok(String::new())
    })
}

#[test]
fn the_example_passes_every_safety_rule() {
    let example = Example::start();
    let url = format!("http://{}/v1/orders", example.address);
    let target = ["idempotency-check", &url, "--body", BODY, "--other-url", &format!("{url}/1/cancel")];
    let clients = ["-H", "Authorization: Bearer alice-token", "--other-auth", "Authorization: Bearer bob-token"];
    let hooks = Hooks {
        count: Some(Box::new(|| Ok(example.select("SELECT count(*) FROM orders").to_string()))),
        restart: Some(hook(|| {
            example.kill();
            *example.process.borrow_mut() = spawn(&example.address, example.directory.path()).0;
        })),
        fail: Some(hook(|| example.execute("ALTER TABLE orders RENAME TO broken"))),
        recover: Some(hook(|| example.execute("ALTER TABLE broken RENAME TO orders"))),
    };
    let report =
        check(&Options::parse_from([&target[..], &clients].concat()), &hooks, |_, _, _| ()).expect("a verdict");

    let not_passed = report.findings.iter().filter(|finding| finding.verdict != Verdict::Passed);
    let not_passed: Vec<_> = not_passed.map(|finding| finding.id).collect();
    // It returns 409 for a different payload, and makes concurrent requests wait.
    assert_eq!(not_passed, ["mismatch-status", "in-progress-status"], "{report}");
}

#[test]
fn only_its_client_sees_an_operation_or_an_order() {
    let example = Example::start();
    let (_, body) = example.send("POST /v1/orders", "alice", "k", ORDER);
    let expected = json!({"operationId": 1, "status": 201, "body": body});
    assert_eq!(example.send("GET /v1/operations/1", "alice", "", ""), (200, expected));
    assert_eq!(example.send("GET /v1/operations/1", "bob", "", "").0, 404);
    assert_eq!(example.send("GET /v1/orders/1", "bob", "", "").0, 404);
    assert_eq!(example.send("GET /v1/operations/1", "eve", "", "").0, 401);
}

#[test]
fn a_key_executes_again_after_its_ttl() {
    let example = Example::start();
    assert_eq!(example.send("POST /v1/orders", "alice", "k", ORDER).1["orderId"], 1);
    example.execute("UPDATE operations SET expires_at = expires_at - 6 * 86400");
    assert_eq!(example.send("POST /v1/orders", "alice", "k", ORDER).1["orderId"], 1);
    example.execute("UPDATE operations SET expires_at = expires_at - 86400");
    assert_eq!(example.send("GET /v1/operations/1", "alice", "", "").0, 404);
    assert_eq!(example.send("POST /v1/orders", "alice", "k", ORDER).1["orderId"], 2);
}

#[test]
fn a_rejection_by_the_command_is_replayed_and_an_invalid_request_is_not() {
    let example = Example::start();
    assert_eq!(example.send("POST /v1/orders/1/cancel", "alice", "early", "").0, 404);
    assert_eq!(example.send("POST /v1/orders", "alice", "k", r#"{"sku": "ABC", "quantity": 0}"#).0, 400);
    assert_eq!(example.send("POST /v1/orders", "alice", "k", ORDER).0, 201);
    assert_eq!(example.send("POST /v1/orders/1/cancel", "alice", "early", "").0, 404);
    assert_eq!(example.send("POST /v1/orders/1/cancel", "bob", "late", "").0, 404);
    assert_eq!(example.send("GET /v1/orders/1", "alice", "", "").1["status"], "accepted");
    assert_eq!(example.send("POST /v1/orders/1/cancel", "alice", "late", "").0, 200);
    assert_eq!(example.send("GET /v1/orders/1", "alice", "", "").1["status"], "cancelled");
}

#[test]
fn the_same_key_and_body_on_another_path_is_a_conflict() {
    let example = Example::start();
    for key in ["first", "second"] {
        assert_eq!(example.send("POST /v1/orders", "alice", key, ORDER).0, 201);
    }
    assert_eq!(example.send("POST /v1/orders/1/cancel", "alice", "k", "").0, 200);
    assert_eq!(example.send("POST /v1/orders/2/cancel", "alice", "k", "").0, 409);
    assert_eq!(example.send("GET /v1/orders/2", "alice", "", "").1["status"], "accepted");
}
