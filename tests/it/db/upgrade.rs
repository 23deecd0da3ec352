//! Upgrades: the databases that earlier versions wrote (see `upgrade/README.md`) are replayed and
//! delivered by this version. The tests of a single version here are those of 0.1.

use order_service::db::{Db, migrate};
use order_service::issues::dead_letters;
use reqwest::Method;
use serde_json::{Value, json};

use support::database::{Database, Dialect};
use support::erp::FakeErp;
use support::http::{Caller, send};
use support::process::Process;
use support::relay::{ManualRelay, make_due_on};
use support::settings::config;
use support::smtp::FakeSmtp;

mod to_postgres;
pub mod v0_2;
pub mod v0_3;

pub const DIALECTS: [Dialect; 2] = [Dialect::Sqlite, Dialect::Postgres];

/// The version that wrote a saved database. Version 0.3.0 has since migrated the older two.
#[derive(Clone, Copy, Debug)]
pub enum Saved {
    V0_1,
    V0_2,
    V0_3,
}

impl Saved {
    pub const ALL: [Saved; 3] = [Saved::V0_1, Saved::V0_2, Saved::V0_3];

    /// Loads the database as version 0.3.0 left it.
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
        database.execute(
            "UPDATE operations SET replay_until = '2999-01-01 00:00:00', remember_until = '2999-01-01 00:00:00' \
             WHERE completed_at IS NOT NULL",
        );
        migrate(&config(database.url(), &[]).database)
            .expect("the migrations apply to a saved database");
        (database, self.recording(dialect))
    }

    fn read(self, dialect: Dialect, extension: &str) -> String {
        let directory = match self {
            Saved::V0_1 => "v0_1",
            Saved::V0_2 => "v0_2",
            Saved::V0_3 => "v0_3",
        };
        let name = match dialect {
            Dialect::Sqlite => "sqlite",
            Dialect::Postgres => "postgres",
        };
        let path = format!("tests/it/db/upgrade/{directory}/{name}.{extension}");
        std::fs::read_to_string(path).expect("the tests run in the repository root")
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// A caller with the recorded API key of a tenant.
fn caller_of(tenant: &str, service: &Process, recording: &Value) -> Caller {
    let api_key = text(&recording["apiKeys"][tenant]);
    Caller::new(service.address(), Some(api_key.to_owned()))
}

#[tokio::test]
async fn stored_responses_replay_byte_for_byte() {
    for saved in Saved::ALL {
        for dialect in DIALECTS {
            let (database, recording) = saved.upgraded(dialect);
            assert_replays(&database, &recording).await;
        }
    }
}

#[tokio::test]
async fn every_order_has_the_balance_that_version_0_3_0_returned() {
    for saved in Saved::ALL {
        for dialect in DIALECTS {
            let (database, recording) = saved.upgraded(dialect);
            assert_balances(saved, &database, &recording).await;
        }
    }
}

/// Version 0.3.0 read the money that was booked by hand from the closed issues.
#[tokio::test]
async fn the_balances_no_longer_depend_on_closed_issues() {
    for saved in Saved::ALL {
        for dialect in DIALECTS {
            let (database, recording) = saved.upgraded(dialect);
            database.execute("DELETE FROM issues WHERE state = 'closed'");
            assert_balances(saved, &database, &recording).await;
        }
    }
}

/// Expects every order to have the balance that version 0.3.0 returned for it.
async fn assert_balances(saved: Saved, database: &Database, recording: &Value) {
    let dialect = database.dialect();
    let balances: Vec<Value> = serde_json::from_str(&saved.read(dialect, "balances.json"))
        .expect("the balances are a list");
    assert_eq!(json!(balances.len()), database.count("orders"));

    let service = Process::serve(database.url(), &[]);
    for expected in &balances {
        let caller = caller_of(text(&expected["tenant"]), &service, recording);
        let path = format!("/v1/orders/{}", text(&expected["orderId"]));
        let mut order = caller.get(&path).await.expect(200).json();

        // Version 0.3.0 lacked these fields. Net paid follows from those that it had.
        let balance = order["balance"].as_object_mut().expect("an object");
        assert!(balance.remove("netPaid").is_some());
        for name in ["reversed", "unreturned"] {
            assert_eq!(balance.remove(name), Some(json!("0")));
        }

        assert_eq!(
            order["balance"], expected["balance"],
            "{saved:?}, {dialect:?}: {}",
            expected["reference"]
        );
    }
}

#[tokio::test]
async fn open_issues_keep_their_ids_and_codes() {
    let issues = |page: &Value| -> Vec<Value> {
        let lists = page
            .as_object()
            .expect("an object")
            .values()
            .filter_map(Value::as_array);
        lists
            .flatten()
            .map(|issue| json!([issue["deliveryId"], issue["operationId"], issue["code"]]))
            .collect()
    };
    // The issues of version 0.1 had no codes. `workers/inbox/upgrade.rs` checks them.
    for saved in [Saved::V0_2, Saved::V0_3] {
        for dialect in DIALECTS {
            let (database, recording) = saved.upgraded(dialect);
            let service = Process::serve(database.url(), &[]);
            let operator = caller_of("acme", &service, &recording);
            let page = operator
                .get("/v1/issues?limit=100")
                .await
                .expect(200)
                .json();
            assert_eq!(
                issues(&page),
                issues(&recording["stuck"]["acme"]),
                "{saved:?}, {dialect:?}"
            );
        }
    }
}

/// The recorded commands. One whose route has been renamed since is there for both of its paths.
fn recorded_commands(recording: &Value) -> Vec<Value> {
    let mut commands = Vec::new();

    for recorded in recording["requests"].as_array().expect("a list") {
        commands.push(recorded.clone());

        if let Some(rest) = text(&recorded["path"]).strip_prefix("/v1/deliveries/") {
            let mut renamed = recorded.clone();
            renamed["path"] = json!(format!("/v1/issues/{rest}"));
            commands.push(renamed);
        }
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

#[tokio::test]
async fn each_waiting_message_is_delivered_once() {
    for dialect in DIALECTS {
        let (database, _) = Saved::V0_1.upgraded(dialect);
        let (erp, mail) = (FakeErp::start(), FakeSmtp::start());
        database.execute(&format!(
            "UPDATE connections SET url = CASE kind WHEN 'smtp' THEN '{}' ELSE '{}' END; \
             UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'leased'",
            mail.url(),
            erp.url(),
        ));
        let parked =
            || database.rows("SELECT message_id FROM outbox WHERE state = 'parked' ORDER BY 1");
        let parked_before = parked();
        let pending = "outbox WHERE state IN ('waiting', 'leased')";
        let webhooks = database.rows(&format!(
            "SELECT message_id, payload FROM {pending} AND destination <> 'mail' ORDER BY 1"
        ));

        // Version 0.1 sent this order and never saw the response. A second POST would be a
        // duplicate.
        let arrived = webhooks
            .iter()
            .find(|row| text(&row["payload"]).contains("web/unknown-arrived"));
        let arrived = arrived.expect("the fixture has this order");
        let address = erp
            .url()
            .split('/')
            .nth(2)
            .and_then(|host| host.parse().ok())
            .expect("an address");
        let payload = text(&arrived["payload"]).to_owned();
        Caller::new(address, None)
            .post_bytes("/", text(&arrived["message_id"]), payload)
            .await
            .expect(200);

        let relay = ManualRelay::on(&database, &[("ORDERS_ERP_SETTLE", "0s")]);
        while database.count(pending) > 0 {
            make_due_on(&database);
            assert_ne!(
                relay.step().await,
                0,
                "{dialect:?}: the relay skips a waiting message"
            );
        }

        let posts = erp.requests("POST").into_iter();
        let mut sent: Vec<Value> = posts
            .map(|post| json!({"message_id": post.header("idempotency-key"), "payload": post.body}))
            .collect();
        sent.sort_by_key(|post| post["message_id"].to_string());
        assert_eq!(sent, webhooks, "{dialect:?}");
        assert_eq!(mail.mails().len(), 1);
        assert_eq!(parked(), parked_before);
        assert_eq!(database.count("operations WHERE status = 'processing'"), 0);
    }
}

#[test]
fn messages_are_stored_under_their_own_kind() {
    for dialect in DIALECTS {
        let (database, _) = Saved::V0_1.upgraded(dialect);
        for row in database.rows("SELECT kind, payload FROM outbox") {
            let payload: Value =
                serde_json::from_str(text(&row["payload"])).expect("a payload is JSON");
            assert_eq!(row["kind"], payload["type"]);
        }
        let waiting = database.rows("SELECT DISTINCT kind FROM outbox WHERE state = 'waiting'");
        assert_eq!(
            waiting.len(),
            8,
            "the fixture has a waiting message of every kind: {waiting:?}"
        );
    }
}

#[test]
fn stored_sentences_become_codes() {
    for dialect in DIALECTS {
        let (database, _) = Saved::V0_1.upgraded(dialect);
        let counts = ["not_found", "taken_over"]
            .map(|code| database.count(&format!("attempts WHERE code = '{code}'")));
        assert_eq!(counts, [5, 1]);

        let mut db = Db::open(&config(database.url(), &[]).database).expect("the database opens");
        let issues = ["acme", "globex"]
            .map(|tenant| dead_letters::list(&mut db, &tenant.into(), None, 100).expect("a list"));
        let mut codes: Vec<String> = issues
            .concat()
            .iter()
            .map(|issue| format!("{} {}", issue.code(), issue.kind.as_str()))
            .collect();
        codes.sort();
        assert_eq!(
            codes,
            [
                "destination_changed order.created",
                "message_rejected order.shipped",
                "message_rejected payment.received",
                "order_rejected order.created",
                "order_rejected order.created",
                "outcome_unknown message.requested",
                "outcome_unknown payment.received",
                "outcome_unknown refund.created",
                "retries_exhausted order.created",
            ]
        );
    }
}
