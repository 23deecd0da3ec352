//! The databases that version 0.2.0 wrote. `v0_2/README.md` lists their orders.

use serde_json::{Value, json};

use super::{DIALECTS, assert_replays, load_and_migrate, text};
use support::database::{Database, Dialect};
use support::erp::FakeErp;
use support::http::Caller;
use support::process::Process;
use support::relay::{ManualRelay, make_due_on};

/// Like [`super::upgraded`], for version 0.2.0.
pub fn upgraded(dialect: Dialect) -> (Database, Value) {
    let (dump, recording) = match dialect {
        Dialect::Sqlite => (include_str!("v0_2/sqlite.sql"), include_str!("v0_2/sqlite.json")),
        Dialect::Postgres => (include_str!("v0_2/postgres.sql"), include_str!("v0_2/postgres.json")),
    };
    load_and_migrate(dialect, dump, recording)
}

#[tokio::test]
async fn stored_responses_replay_byte_for_byte() {
    for dialect in DIALECTS {
        let (database, recording) = upgraded(dialect);
        assert_replays(&database, &recording).await;
    }
}

#[tokio::test]
async fn open_issues_keep_their_ids_and_codes() {
    let issues = |page: &Value| -> Vec<Value> {
        let lists = page.as_object().expect("an object").values().filter_map(Value::as_array);
        lists.flatten().map(|issue| json!([issue["deliveryId"], issue["operationId"], issue["code"]])).collect()
    };
    for dialect in DIALECTS {
        let (database, recording) = upgraded(dialect);
        let service = Process::serve(database.url(), &[]);
        let operator = Caller::new(service.address(), Some(text(&recording["apiKeys"]["acme"]).to_owned()));
        let page = operator.get("/v1/stuck?limit=100").await.expect(200).json();
        assert_eq!(issues(&page), issues(&recording["stuck"]["acme"]), "{dialect:?}");
    }
}

#[tokio::test]
async fn each_waiting_message_is_delivered_once_and_no_other_is_sent() {
    for dialect in DIALECTS {
        let (database, _) = upgraded(dialect);
        let erp = FakeErp::start();
        database.execute(&format!("UPDATE connections SET url = '{}' WHERE kind = 'webhook'", erp.url()));
        database.execute("UPDATE connections SET paused_at = NULL");
        let waiting = "outbox WHERE state = 'waiting'";
        assert_eq!(database.count(waiting), 10, "the migrations neither add nor drop a message");
        let webhooks =
            database.rows(&format!("SELECT message_id, payload FROM {waiting} AND tenant_id = 'globex' ORDER BY 1"));
        let expected = database.rows(&format!(
            "SELECT message_id, state, attempts FROM outbox WHERE state <> 'waiting' \
             UNION ALL SELECT message_id, 'delivered', 1 FROM {waiting} ORDER BY 1"
        ));

        let relay = ManualRelay::on(&database, &[]);
        while database.count(waiting) > 0 {
            make_due_on(&database);
            assert_ne!(relay.step().await, 0, "{dialect:?}: the relay skips a waiting message");
        }

        assert_eq!(database.rows("SELECT message_id, state, attempts FROM outbox ORDER BY 1"), expected, "{dialect:?}");
        let posts = erp.requests("POST").into_iter();
        let mut sent: Vec<Value> =
            posts.map(|post| json!({"message_id": post.header("idempotency-key"), "payload": post.body})).collect();
        sent.sort_by_key(|post| post["message_id"].to_string());
        assert_eq!(sent, webhooks, "{dialect:?}");
    }
}
