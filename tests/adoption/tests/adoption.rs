//! A service that has followed docs/adopting.md behaves as the guide says.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::Parser;
use idempotency_check::{Hooks, Options, Verdict, check};
use reqwest::Method;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::http::{Caller, Response, send};
use support::repository;
use support::wait::eventually;

/// Ends a test that hangs.
const LIMIT: Duration = Duration::from_mins(3);

#[test]
fn without_the_outbox_it_passes_the_checker_on_postgres() {
    let service = Service::start("without_outbox");
    let second = Program::start(&service.database, "without_outbox");
    let hooks = Hooks {
        count: Some(Box::new(|| {
            Ok(service.database.count("invoices").to_string())
        })),
        ..Hooks::default()
    };
    let body = repository::path("tests/adoption/invoice.json");
    let options = Options::parse_from([
        "idempotency-check",
        &format!("{}/invoices", service.alice.base()),
        &format!("--body={}", body.display()),
        &format!("--second-instance=http://{}/invoices", second.address),
        "--header=Authorization: Bearer alice",
        "--other-auth=Authorization: Bearer bob",
    ]);

    let report = check(&options, &hooks, |_, _, _| ()).unwrap();

    for finding in &report.findings {
        let expected: &[Verdict] = match finding.id {
            // These need hooks, and `tests/minimal` runs them on the same file.
            "crash-in-flight" | "crash-replay" | "server-error" | "path-scope" => {
                &[Verdict::NotTested]
            }
            // The IETF draft has 422 where the guide has 409, and JSON where this service has text.
            "mismatch-status" | "problem-json" => &[Verdict::Note],
            // A burst may miss the request in progress.
            "in-progress-status" => &[Verdict::Passed, Verdict::NotTested],
            _ => &[Verdict::Passed],
        };
        assert!(
            expected.contains(&finding.verdict),
            "{}\n{report}",
            finding.id
        );
    }
}

#[tokio::test]
async fn a_replay_has_the_services_own_location_on_postgres() {
    let service = Service::start("without_outbox");

    let first = service.create("key", "customer").await.expect(201);
    let replay = service.create("key", "customer").await.expect(201);

    let location = format!("/invoices/{}", first.json()["id"].as_str().unwrap());
    assert_eq!(first.header("location"), Some(&*location));
    assert_eq!(replay.header("location"), Some(&*location));
    assert_eq!(replay.header("idempotent-replayed"), Some("true"));
}

#[tokio::test]
async fn the_services_own_errors_are_stored_unless_a_retry_can_fix_them_on_postgres() {
    let service = Service::start("without_outbox");

    for (statuses, is_stored) in [
        ([400, 404, 409, 422].as_slice(), true),
        (&[401, 403, 408, 429, 500, 503], false),
    ] {
        for &status in statuses {
            let name = status.to_string();
            let first = service.create(&name, &name).await.expect(status);
            let retry = service.create(&name, &name).await.expect(status);

            let is_replay = retry.header("idempotent-replayed") == Some("true");
            assert_eq!(is_replay, is_stored, "{status}");
            assert_eq!(retry.header("content-type"), Some("text/plain"));
            assert_eq!(retry.text(), first.text());
        }
    }
    assert_eq!(service.database.count("operations"), 4);
    assert_eq!(service.database.count("invoices"), 0);
}

#[tokio::test]
async fn with_the_outbox_each_verdict_reaches_the_services_table_on_postgres() {
    let service = Service::start("with_outbox");

    for (customer, status, row) in [
        (
            "customer",
            "succeeded",
            "is_exported AND erp_id = 'ERP-' || id",
        ),
        ("nobody", "failed", "NOT is_exported AND erp_id IS NULL"),
    ] {
        let invoice = service.create(customer, customer).await.expect(201).json();
        let export = service.export(status, &invoice).await.expect(202).json();

        let path = format!("/operations/{}", export["operationId"].as_str().unwrap());
        let operation = eventually(LIMIT, "the verdict", async || {
            let operation = service.alice.get(&path).await.expect(200).json();
            (operation["status"] != "processing").then_some(operation)
        });

        assert_eq!(
            operation.await,
            json!({"status": status, "invoiceId": invoice["id"]})
        );
        let rows = format!("invoices WHERE customer = '{customer}' AND {row}");
        assert_eq!(service.database.count(&rows), 1, "{customer}");
    }
}

/// Otherwise exporting the second invoice would replay the export of the first.
#[tokio::test]
async fn a_key_cannot_be_reused_for_another_path_on_postgres() {
    let service = Service::start("with_outbox");
    let first = service.create("first", "customer").await.json();
    let second = service.create("second", "customer").await.json();

    service.export("export", &first).await.expect(202);
    service.export("export", &second).await.expect(409);
}

/// The build runs only the guide's `cp` commands.
#[test]
fn the_guide_adds_the_dependencies_that_this_crate_has_for_it() {
    let manifest = include_str!("../Cargo.toml");
    let (_, added) = manifest.split_once("# What the guide adds.\n").unwrap();
    let guide = include_str!("../../../docs/adopting.md");
    let command = guide
        .lines()
        .find(|line| line.starts_with("cargo add"))
        .unwrap();

    for line in added.lines().take_while(|line| !line.is_empty()) {
        let name = line.split('.').next();
        assert!(command.split(' ').any(|word| Some(word) == name), "{line}");
    }
}

struct Service {
    alice: Caller,
    _program: Program,
    database: Database,
}

impl Service {
    fn start(variant: &str) -> Self {
        let database = Database::empty(Dialect::Postgres);
        let program = Program::start(&database, variant);

        Self {
            alice: Caller::new(program.address, Some("alice".to_owned())),
            _program: program,
            database,
        }
    }

    async fn create(&self, key: &str, customer: &str) -> Response {
        let body = json!({"customer": customer, "cents": 1000});
        self.alice.post("/invoices", key, &body).await
    }

    async fn export(&self, key: &str, invoice: &Value) -> Response {
        let path = format!(
            "/invoices/{}/export",
            invoice["id"].as_str().expect("an ID")
        );
        send(
            self.alice
                .request(Method::POST, &path)
                .header("Idempotency-Key", key),
        )
        .await
    }
}

/// A process of the service, which is killed when this is dropped.
struct Program {
    process: Child,
    address: SocketAddr,
}

impl Program {
    fn start(database: &Database, variant: &str) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_adoption"))
            .args([database.url(), variant])
            .stdout(Stdio::piped())
            .spawn()
            .expect("Cargo has built the program");

        let mut line = String::new();
        let mut output = BufReader::new(process.stdout.take().expect("the output is piped"));
        output.read_line(&mut line).expect("the output is text");
        let address = line.trim().parse().expect("the program prints its address");

        Self { process, address }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.process.kill().expect("the process is ours");
        self.process.wait().expect("the process is ours");
    }
}
