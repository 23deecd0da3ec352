//! Upgrades: this version replays and delivers what the saved databases of earlier releases hold.
//! `upgrade/README.md` describes them. `every_release` has the test that applies to all of them.

use std::fs::File;

use flate2::read::GzDecoder;
use futures_util::{StreamExt, stream};
use order_service_server::app::migrate;
use reqwest::Method;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::http::{Caller, send};
use support::process::Process;
use support::settings::config;

mod as_of_1_1;
mod current_rows;
mod every_release;
mod oldest_rows;
mod to_postgres;
mod unsplit_refunds;
mod version_1_0;

/// The directories in `upgrade/releases`. `tests/tools/save_release.py` writes a new one.
const RELEASES: &[&str] = &[
    "0.1.0-a", // cef53ebe
    "0.1.0-b", // c9414940
    "0.1.0-c", // 8cd98507
    "0.2.0",   // eb36b70d
    "0.3.0",   // 7632fd59
    "0.4.0",   // 050109fb
    "0.5.0",   // 1267a928
    "1.0.0",   // 1948d797
    "1.1.0",   // 143e224c
    "1.2.0",
];

/// A saved database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saved {
    /// The short history, as the binary of one of the [`RELEASES`] wrote it.
    Release(&'static str),
    /// The last build before version 0.2.0, with messages in every state.
    OldestRows,
    /// Version 0.2, which stored refunds without their split into a credit and a repayment.
    UnsplitRefunds,
    /// Version 0.3, which kept money that was booked by hand only in closed issues.
    Version0_3,
    /// The previous database, after version 0.4 had migrated it and added two tenants.
    CurrentRows,
    /// Version 1.0, with a sample ERP, dead letters and an erased order.
    Version1_0,
}

impl Saved {
    const LONG_HISTORIES: [Saved; 5] = [
        Saved::OldestRows,
        Saved::UnsplitRefunds,
        Saved::Version0_3,
        Saved::CurrentRows,
        Saved::Version1_0,
    ];

    fn releases() -> impl Iterator<Item = Saved> {
        RELEASES.iter().copied().map(Saved::Release)
    }

    /// Loads the database as its release left it.
    pub fn load(self, dialect: Dialect) -> Database {
        let database = Database::empty(dialect);
        let dump = self.read(dialect, "sql");
        database.execute(&dump);

        // It stands for the database that the release ran on, which isn't a restored dump.
        if dump.contains("restore_marker") && dialect == Dialect::Postgres {
            let mut db = crate::server::retention::connect(&database);
            db.clear_backup_mark().expect("the database works");
        }
        database
    }

    /// The recording of the requests that produced the database.
    pub fn recording(self, dialect: Dialect) -> Value {
        serde_json::from_str(&self.read(dialect, "json")).expect("the recording is JSON")
    }

    /// Loads the database and migrates it. Also returns its recording.
    pub fn upgraded(self, dialect: Dialect) -> (Database, Value) {
        let database = self.load(dialect);
        upgrade(&database);
        postpone_expiry(&database);
        (database, self.recording(dialect))
    }

    /// One of its files, such as `sql` or `balances.json`.
    pub fn read(self, dialect: Dialect, extension: &str) -> String {
        let directory = match self {
            Saved::Release(version) => &format!("releases/{version}"),
            Saved::OldestRows => "oldest_rows",
            Saved::UnsplitRefunds => "unsplit_refunds",
            Saved::Version0_3 => "version_0_3",
            Saved::CurrentRows => "current_rows",
            Saved::Version1_0 => "version_1_0",
        };
        let name = match dialect {
            Dialect::Sqlite => "sqlite",
            Dialect::Postgres => "postgres",
        };
        read_compressed(&format!("{directory}/{name}.{extension}"))
    }
}

/// The text of a file below `upgrade`, whose path has a further `.gz`.
fn read_compressed(path: &str) -> String {
    let path = support::repository::path(format!("tests/it/db/upgrade/{path}.gz"));
    let file = File::open(path).expect("it is part of the repository");
    std::io::read_to_string(GzDecoder::new(file)).expect("it is compressed text")
}

fn upgrade(database: &Database) {
    migrate(&config(database.url(), &[]).database)
        .expect("the migrations apply to a saved database");
}

/// Makes the stored keys and responses last, so that today's date does not matter. `every_release`
/// checks beforehand that the upgrade has kept their own dates.
fn postpone_expiry(database: &Database) {
    database.execute(
        "UPDATE operations SET replay_until = '2999-01-01 00:00:00', retain_until = '2999-01-01 00:00:00' \
         WHERE completed_at IS NOT NULL",
    );
}

/// Serves an upgraded database without sending its messages.
fn serve(database: &Database) -> Process {
    Process::serve(database.url(), &[("ORDERS_RELAY", "off")])
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

/// Runs a check for each item, several at a time. A saved database needs hundreds of requests, and
/// on a busy machine each of them mostly waits for its turn.
async fn check_each<T>(items: impl IntoIterator<Item = T>, check: impl AsyncFn(T)) {
    stream::iter(items)
        .for_each_concurrent(8, |item| check(item))
        .await;
}

/// A caller with the recorded API key of a tenant.
fn caller_of(tenant: &str, service: &Process, recording: &Value) -> Caller {
    let api_key = text(&recording["apiKeys"][tenant]);
    Caller::new(service.address(), Some(api_key.to_owned()))
}

#[db_test]
fn the_audit_log_keeps_its_entries(dialect: Dialect) {
    let before = Saved::CurrentRows.load(dialect).count("interventions");
    let (database, _) = Saved::CurrentRows.upgraded(dialect);

    assert_eq!((before, database.count("audit_log")), (37, 37));
}

/// An erasure finds a decision's reason by the order that its entry names.
#[db_test]
fn each_decision_about_an_order_names_that_order(dialect: Dialect) {
    let targets = [
        "SELECT order_id FROM orders",
        "SELECT operation_id FROM operations WHERE order_id IS NOT NULL",
        "SELECT issue_id FROM issues WHERE external_order_id IS NOT NULL",
    ];

    let (database, _) = Saved::CurrentRows.upgraded(dialect);

    for target in targets {
        let decisions = format!("audit_log WHERE target_operation_id IN ({target})");
        let with_order = format!("{decisions} AND external_order_id IS NOT NULL");
        assert!(database.count(&decisions) > 0, "{target}");
        assert_eq!(database.count(&with_order), database.count(&decisions));
    }
}

/// A comparison or a payload that cannot be read is no error, so only this test would notice.
#[db_test]
fn names_within_stored_json_are_converted(dialect: Dialect) {
    let database = Saved::CurrentRows.load(dialect);
    database.execute(
            r#"UPDATE order_checks SET comparison = '{"differences":[{"kind":"unsettled_return"}]}';
            UPDATE connections SET kind = 'sandbox' WHERE tenant_id = 'acme' AND destination = 'erp';
            UPDATE connections SET kind = 'webhook' WHERE tenant_id <> 'acme' AND destination = 'erp';
            UPDATE outbox SET state = 'parked', payload = '{"sandbox.fault":"lost-answer"}'
                WHERE kind = 'order.created'"#,
        );
    let requests = database.count("outbox WHERE kind = 'order.settled'");
    assert!(requests > 0);

    migrate(&config(database.url(), &[]).database).expect("the migrations apply");

    assert_eq!(
        database.rows("SELECT DISTINCT comparison FROM order_checks"),
        [json!({"comparison": r#"{"differences":[{"kind":"outstanding_return"}]}"#})]
    );

    let converted = r#"outbox WHERE kind = 'order.bookkeeping_due'
            AND payload LIKE '%"type":"order.bookkeeping_due"%"bookkeeping":{%'"#;
    assert_eq!(database.count(converted), requests);

    // Only the sandbox gets the new name. A receiver must get the same body in each attempt.
    for (tenants, fault) in [("= 'acme'", "lost-response"), ("<> 'acme'", "lost-answer")] {
        let exports = database.rows(&format!(
            "SELECT DISTINCT state, payload FROM outbox \
                 WHERE kind = 'order.created' AND tenant_id {tenants}"
        ));
        let payload = json!({"sandbox.fault": fault}).to_string();
        assert_eq!(
            exports,
            [json!({"state": "dead_letter", "payload": payload})]
        );
    }
}

/// The recorded commands, as a client sends them today.
fn recorded_commands(recording: &Value) -> Vec<Value> {
    let mut commands = Vec::new();

    for recorded in list(&recording["requests"]) {
        let path = text(&recorded["path"]);

        // `PUT /v1/shipments/{shipmentId}` was removed, so its keys cannot be sent again.
        if recorded["method"] == "PUT" && path.starts_with("/v1/shipments/") {
            continue;
        }

        // A key that was sent to the former path of this route replays at its only one.
        let mut command = recorded.clone();
        command["path"] = json!(path.replace("/v1/deliveries/", "/v1/issues/"));
        commands.push(command);
    }
    commands
}

/// Sends every recorded command again, and expects its recorded response and no effect.
async fn assert_replays(database: &Database, service: &Process, recording: &Value) {
    let effects = || ["operations", "orders", "outbox"].map(|table| database.count(table));
    let before = effects();
    check_each(recorded_commands(recording), async |recorded: Value| {
        let method: Method = text(&recorded["method"]).parse().expect("an HTTP method");
        let mut request = caller_of(text(&recorded["tenant"]), service, recording)
            .request(method, text(&recorded["path"]))
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", text(&recorded["idempotencyKey"]))
            .body(text(&recorded["body"]).to_owned());
        for (name, value) in recorded["headers"].as_object().expect("an object") {
            request = request.header(name, text(value));
        }
        let replay = send(request).await;
        let response = json!({
            "status": replay.status.as_u16(),
            "contentType": replay.header("content-type"),
            "location": replay.header("location"),
            "body": replay.text(),
        });
        assert_eq!(response, recorded["response"], "{:?}", database.dialect());
        assert_eq!(
            replay.header("idempotent-replayed"),
            Some("true"),
            "{recorded}"
        );
    })
    .await;
    assert_eq!(effects(), before);
}
