//! Upgrades: this version replays and delivers what the saved databases of earlier releases hold.
//! `upgrade/README.md` describes them. The tests here apply to all of them.

use std::collections::BTreeMap;

use order_service_server::app::migrate;
use reqwest::Method;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::http::{Caller, send};
use support::process::Process;
use support::settings::config;

mod current_rows;
mod oldest_rows;
mod to_postgres;
mod unsplit_refunds;
mod version_1_0;

/// A saved database. All but [`Saved::Version1_0`] are from version 0.4.0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saved {
    /// Rows of the oldest shapes that are still read, with messages in every state.
    OldestRows,
    /// Refunds that were stored without their split into a credit and a repayment.
    UnsplitRefunds,
    /// What version 0.4.0 writes itself, and money that was booked by hand.
    CurrentRows,
    /// What version 1.0.0 writes.
    Version1_0,
}

impl Saved {
    pub const ALL: [Saved; 4] = [
        Saved::OldestRows,
        Saved::UnsplitRefunds,
        Saved::CurrentRows,
        Saved::Version1_0,
    ];

    /// Loads the database as its release left it.
    pub fn load(self, dialect: Dialect) -> Database {
        let database = Database::empty(dialect);
        database.execute(&self.read(dialect, "sql"));
        database
    }

    /// The recording of the requests that produced the database.
    pub fn recording(self, dialect: Dialect) -> Value {
        serde_json::from_str(&self.read(dialect, "json")).expect("the recording is JSON")
    }

    /// Loads the database and migrates it. Also returns its recording. Stored responses are made to
    /// last, so today's date does not matter.
    pub fn upgraded(self, dialect: Dialect) -> (Database, Value) {
        let database = self.load(dialect);
        migrate(&config(database.url(), &[]).database)
            .expect("the migrations apply to a saved database");
        database.execute(
            "UPDATE operations SET replay_until = '2999-01-01 00:00:00', retain_until = '2999-01-01 00:00:00' \
             WHERE completed_at IS NOT NULL",
        );
        (database, self.recording(dialect))
    }

    fn read(self, dialect: Dialect, extension: &str) -> String {
        let directory = match self {
            Saved::OldestRows => "oldest_rows",
            Saved::UnsplitRefunds => "unsplit_refunds",
            Saved::CurrentRows => "current_rows",
            Saved::Version1_0 => "version_1_0",
        };
        let name = match dialect {
            Dialect::Sqlite => "sqlite",
            Dialect::Postgres => "postgres",
        };
        let path = format!("tests/it/db/upgrade/{directory}/{name}.{extension}");
        std::fs::read_to_string(support::repository::path(path))
            .expect("it is part of the repository")
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

/// A caller with the recorded API key of a tenant.
fn caller_of(tenant: &str, service: &Process, recording: &Value) -> Caller {
    let api_key = text(&recording["apiKeys"][tenant]);
    Caller::new(service.address(), Some(api_key.to_owned()))
}

#[db_test]
async fn stored_responses_replay_byte_for_byte(dialect: Dialect) {
    for saved in Saved::ALL {
        let (database, recording) = saved.upgraded(dialect);
        assert_replays(&database, &recording).await;
    }
}

#[db_test]
async fn every_order_has_its_recorded_balance(dialect: Dialect) {
    for saved in Saved::ALL {
        let (database, recording) = saved.upgraded(dialect);
        assert_balances(saved, &database, &recording).await;
    }
}

/// An operator books money by hand by closing an issue, and a closed issue can expire.
#[db_test]
async fn the_balances_do_not_depend_on_closed_issues(dialect: Dialect) {
    for saved in Saved::ALL {
        let (database, recording) = saved.upgraded(dialect);
        database.execute("DELETE FROM issues WHERE state = 'closed'");
        assert_balances(saved, &database, &recording).await;
    }
}

/// Expects every order to have the balance that was recorded for it.
async fn assert_balances(saved: Saved, database: &Database, recording: &Value) {
    let dialect = database.dialect();
    let balances: Vec<Value> = serde_json::from_str(&saved.read(dialect, "balances.json"))
        .expect("the balances are a list");
    assert_eq!(json!(balances.len()), database.count("orders"));

    let service = Process::serve(database.url(), &[]);
    for expected in &balances {
        let caller = caller_of(text(&expected["tenant"]), &service, recording);
        let path = format!("/v1/orders/{}", text(&expected["orderId"]));
        let order = caller.get(&path).await.expect(200).json();

        // The one deliberate change: since version 1.0, an abandoned order sells nothing, so its
        // money is owed back.
        let mut balance = expected["balance"].clone();
        let order_id = text(&expected["orderId"]);
        let abandoned = format!("orders WHERE order_id = '{order_id}' AND given_up_at IS NOT NULL");
        if saved != Saved::Version1_0 && database.count(&abandoned) == 1 {
            balance["netSale"] = json!("0");
            balance["owed"] = balance["netPaid"].clone();
            if balance["netPaid"] != "0" {
                balance["paymentStatus"] = json!("refund_due");
            }
        }

        assert_eq!(
            order["balance"], balance,
            "{saved:?}, {dialect:?}: {}",
            expected["reference"]
        );
    }
}

#[db_test]
fn the_migrations_neither_open_nor_close_an_issue(dialect: Dialect) {
    let issues = "SELECT issue_id, code, subject, state FROM issues ORDER BY 1";

    for saved in Saved::ALL {
        let before = saved.load(dialect).rows(issues);
        assert!(before.iter().any(|issue| issue["state"] == "closed"));

        let (database, _) = saved.upgraded(dialect);
        assert_eq!(database.rows(issues), before, "{saved:?}, {dialect:?}");
    }
}

/// A version refuses a database with a migration that it does not know, unless the name of that
/// migration calls it compatible. `tests/e2e/odoo/upgrade.rs` asks the real binary.
#[db_test]
fn version_0_4_0_refuses_the_upgraded_database(dialect: Dialect) {
    let incompatible =
        "SELECT version FROM __diesel_schema_migrations WHERE version NOT LIKE '%compatible'";

    let known = Saved::CurrentRows.load(dialect).rows(incompatible);
    let (database, _) = Saved::CurrentRows.upgraded(dialect);

    let applied = database.rows(incompatible);
    assert!(
        applied.iter().any(|version| !known.contains(version)),
        "{applied:?}"
    );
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

#[db_test]
async fn open_issues_keep_their_ids_and_codes(dialect: Dialect) {
    for saved in Saved::ALL {
        let before = saved.load(dialect);
        let (database, recording) = saved.upgraded(dialect);
        let service = Process::serve(database.url(), &[]);

        for (tenant, old_page) in recording["issues"].as_object().expect("an object") {
            let operator = caller_of(tenant, &service, &recording);
            let page = operator.get("/v1/issues?limit=100").await.expect(200);
            let listed = codes_by("issueId", list(&page.json()["issues"]));

            // Since version 0.5.0, the page is a single list of issues.
            if let Some(recorded) = old_page.get("issues") {
                let expected = codes_by("issueId", list(recorded));
                assert_eq!(listed, expected, "{saved:?}, {dialect:?}, {tenant}");
                continue;
            }

            // A payment that waits for a rejected order is not listed beside that rejection.
            let stored = before.rows(&format!(
                "SELECT issue_id, code FROM issues WHERE tenant_id = '{tenant}' \
                     AND state = 'open' AND code <> 'payment_awaiting_order'"
            ));
            let mut expected = codes_by("issue_id", &stored);
            expected.extend(codes_by("operationId", list(&old_page["stuck"])));
            assert_eq!(listed, expected, "{saved:?}, {dialect:?}, {tenant}");

            // Version 0.4.0 listed all stored issues of an order under the id of one of them.
            for entry in list(&old_page["deliveries"]) {
                assert!(listed.contains_key(text(&entry["deliveryId"])), "{entry}");
            }
        }
    }
}

/// The code of each issue, by the id that it has in this field.
fn codes_by(field: &str, issues: &[Value]) -> BTreeMap<String, Value> {
    issues
        .iter()
        .map(|issue| (text(&issue[field]).to_owned(), issue["code"].clone()))
        .collect()
}

/// A stored value that a migration has failed to rename is an error as soon as its row is read.
#[db_test]
async fn every_order_and_operation_can_be_read(dialect: Dialect) {
    let paths = "SELECT tenant_id, '/v1/operations/' || operation_id AS path FROM operations \
        UNION SELECT tenant_id, '/v1/orders/' || order_id || '/history' FROM orders \
        UNION SELECT tenant_id, '/v1/orders/' || order_id || '/check' FROM order_checks \
        UNION SELECT tenant_id, '/v1/connections' FROM connections";

    for saved in Saved::ALL {
        let (database, recording) = saved.upgraded(dialect);
        let service = Process::serve(database.url(), &[]);

        for row in database.rows(paths) {
            let operator = caller_of(text(&row["tenant_id"]), &service, &recording);
            operator.get(text(&row["path"])).await.expect(200);
        }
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
async fn assert_replays(database: &Database, recording: &Value) {
    let process = Process::serve(database.url(), &[]);
    let effects = || ["operations", "orders", "outbox"].map(|table| database.count(table));
    let before = effects();
    for recorded in recorded_commands(recording) {
        let method: Method = text(&recorded["method"]).parse().expect("an HTTP method");
        let mut request = caller_of(text(&recorded["tenant"]), &process, recording)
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
    }
    assert_eq!(effects(), before);
}
