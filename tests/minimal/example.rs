//! The example's program as a fixture.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};
use support::database::Database;
use support::http::{Caller, Response, send};
use support::wait::eventually;

pub const ORDERS: &str = "/v1/orders";

/// Ends a test that hangs.
pub const LIMIT: Duration = Duration::from_mins(3);

pub fn order(sku: &str, quantity: i32) -> Value {
    json!({"customerId": "cus_123", "currency": "EUR", "items": [{"sku": sku, "qty": quantity}]})
}

/// The example in its own process, which gets SIGKILL when this is dropped.
pub struct Example {
    process: Child,
    pub address: SocketAddr,
}

impl Example {
    pub fn start(database: &Database) -> Self {
        Self::start_at(SocketAddr::from(([127, 0, 0, 1], 0)), database)
    }

    /// Returns once the example listens.
    pub fn start_at(address: SocketAddr, database: &Database) -> Self {
        let mut process = Command::new(binary())
            .arg(address.to_string())
            .arg(database.url().trim_start_matches("sqlite://"))
            .env("RUST_LOG", "warn")
            .stdout(Stdio::piped())
            .spawn()
            .expect("`cargo test --test minimal` in the repository's root builds the example");

        let mut line = String::new();
        let mut output = BufReader::new(process.stdout.take().expect("the output is piped"));
        output.read_line(&mut line).expect("the output is text");
        let address = line.split('/').nth(2).expect("the example prints its URL");

        Self {
            process,
            address: address.parse().expect("the URL has an address"),
        }
    }

    pub fn client(&self, name: &str) -> Caller {
        Caller::new(self.address, Some(format!("{name}-token")))
    }

    /// Alice's request for an order, not sent yet.
    pub fn request(&self, key: &str, body: &Value) -> reqwest::RequestBuilder {
        self.client("alice")
            .command(Method::POST, ORDERS, key, body)
    }

    pub async fn create(&self, key: &str, body: &Value) -> Response {
        send(self.request(key, body)).await
    }

    /// Gets the operation to which a response links.
    pub async fn follow(&self, response: &Response) -> Response {
        let body = response.json();
        let path = body["links"]["operation"].as_str().expect("a link");
        self.client("alice").get(path).await
    }

    /// Returns the operation of an ordinary order once it has succeeded.
    pub async fn until_delivered(&self, created: &Response) -> Value {
        eventually(LIMIT, "the delivery", async || {
            let operation = self.follow(created).await.expect(200).json();
            (operation["status"] == "succeeded").then_some(operation)
        })
        .await
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        self.process.kill().expect("the process is ours");
        self.process.wait().expect("the process is ours");
    }
}

/// The example's own program, which is `target/debug/minimal` for a test below `target/debug`.
fn binary() -> PathBuf {
    let test = std::env::current_exe().expect("the test has a path");
    test.ancestors()
        .map(|directory| directory.join("minimal"))
        .find(|program| program.is_file())
        .expect("`cargo test --test minimal` builds the example")
}
