//! The databases that version 0.3.0 wrote. `v0_3/README.md` lists their orders.

use serde_json::{Value, json};

use super::{DIALECTS, Saved};
use support::erp::FakeErp;
use support::relay::{ManualRelay, make_due_on};

#[tokio::test]
async fn each_waiting_message_is_delivered_once_and_no_other_is_sent() {
    for dialect in DIALECTS {
        let (database, _) = Saved::V0_3.upgraded(dialect);
        let erp = FakeErp::start();
        // No Odoo has the sales of `initech` any more, so its bookkeeping has to keep waiting.
        database.execute(&format!(
            "UPDATE connections SET url = '{}' WHERE kind = 'webhook'; \
             UPDATE connections SET paused_at = updated_at WHERE kind = 'odoo'",
            erp.url()
        ));
        assert_eq!(
            database.count("outbox WHERE state = 'waiting'"),
            5,
            "the migrations neither add nor drop a message"
        );

        let is_due = "state = 'waiting' AND tenant_id = 'globex'";
        let due = format!("outbox WHERE {is_due}");
        let webhooks = database.rows(&format!("SELECT message_id, payload FROM {due} ORDER BY 1"));
        let expected = database.rows(&format!(
            "SELECT message_id, state, attempts FROM outbox WHERE NOT ({is_due}) \
             UNION ALL SELECT message_id, 'delivered', 1 FROM {due} ORDER BY 1"
        ));

        let relay = ManualRelay::on(&database, &[]);
        while database.count(&due) > 0 {
            make_due_on(&database);
            assert_ne!(
                relay.step().await,
                0,
                "{dialect:?}: the relay skips a waiting message"
            );
        }

        assert_eq!(
            database.rows("SELECT message_id, state, attempts FROM outbox ORDER BY 1"),
            expected,
            "{dialect:?}"
        );
        let posts = erp.requests("POST").into_iter();
        let mut sent: Vec<Value> = posts
            .map(|post| json!({"message_id": post.header("idempotency-key"), "payload": post.body}))
            .collect();
        sent.sort_by_key(|post| post["message_id"].to_string());
        assert_eq!(sent, webhooks, "{dialect:?}");
    }
}
