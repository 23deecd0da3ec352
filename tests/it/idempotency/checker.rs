//! The service passes every safety rule of `idempotency-check`, as a real process that is killed.

use std::cell::RefCell;
use std::fs;

use clap::Parser;
use idempotency_check::{Hook, Hooks, Options, Verdict, check};
use serde_json::json;
use tempfile::NamedTempFile;

use support::database::{Database, Dialect};
use support::orders;
use support::process::Process;
use support::world::{TENANT, issue_api_key};

const SCOPES: [&str; 2] = ["orders:write", "payments:write"];

#[test]
fn sqlite() {
    passes_every_safety_rule(&Database::migrated(Dialect::Sqlite));
}

#[test]
fn postgres() {
    passes_every_safety_rule(&Database::migrated(Dialect::Postgres));
}

fn passes_every_safety_rule(database: &Database) {
    let [shop, other_shop] = ["shop", "other-shop"]
        .map(|client| format!("Authorization: Bearer {}", issue_api_key(database, TENANT, client, &SCOPES)));
    let body = NamedTempFile::new().expect("a temporary file");
    fs::write(&body, orders::with(&json!({"customerId": "cus_{{n}}"})).to_string()).expect("it is writable");

    let process = Process::serve(database.url(), &[]);
    let address = process.address().to_string();
    let process = RefCell::new(Some(process));
    let hooks = Hooks {
        count: Some(Box::new(|| Ok(database.count("orders").to_string()))),
        restart: Some(hook(|| {
            process.take().expect("the service runs").kill();
            process.replace(Some(Process::serve(database.url(), &[("ORDERS_BIND", &address)])));
        })),
        // The lines are written after the order, so the failure must roll something back.
        fail: Some(hook(|| database.execute("ALTER TABLE order_lines RENAME TO broken"))),
        recover: Some(hook(|| database.execute("ALTER TABLE broken RENAME TO order_lines"))),
    };

    let [url, other_url] = ["orders", "payments"].map(|path| format!("http://{address}/v1/{path}"));
    let target = ["idempotency-check", &url, "--other-url", &other_url, "--body", body.path().to_str().expect("UTF-8")];
    let options = Options::parse_from([&target[..], &["-H", &shop, "--other-auth", &other_shop]].concat());
    let report = check(&options, &hooks, |_, _, _| ()).expect("a verdict");

    // By its contract, the service returns 409 for a different payload and makes concurrent
    // requests wait.
    let exempt = ["mismatch-status", "in-progress-status"];
    let mut findings = report.findings.iter().filter(|finding| !exempt.contains(&finding.id));
    assert!(findings.all(|finding| finding.verdict == Verdict::Passed), "{report}");
}

fn hook<'a>(action: impl Fn() + 'a) -> Hook<'a> {
    Box::new(move || {
        action();
        Ok(String::new())
    })
}
