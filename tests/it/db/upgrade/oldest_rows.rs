//! The database with the oldest shapes of rows. `README.md` describes it.

use serde_json::{Value, json};

use super::{Saved, text};
use support::database::Dialect;
use support::db_test;
use support::erp::FakeErp;
use support::http::Caller;
use support::relay::{ManualRelay, make_due_on};
use support::smtp::FakeSmtp;

#[db_test]
async fn each_waiting_message_is_delivered_once(dialect: Dialect) {
    let (database, _) = Saved::OldestRows.upgraded(dialect);
    let (erp, mail) = (FakeErp::start(), FakeSmtp::start());
    database.execute(&format!(
        "UPDATE connections SET url = CASE kind WHEN 'smtp' THEN '{}' ELSE '{}' END; \
             UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'leased'",
        mail.url(),
        erp.url(),
    ));
    let undelivered = || {
        database.rows(
            "SELECT message_id, state, attempts FROM outbox \
                 WHERE state NOT IN ('waiting', 'leased', 'delivered') ORDER BY 1",
        )
    };
    let undelivered_before = undelivered();
    let pending = "outbox WHERE state IN ('waiting', 'leased')";
    let webhooks = database.rows(&format!(
        "SELECT message_id, payload FROM {pending} AND destination <> 'mail' ORDER BY 1"
    ));

    // This order was sent, and its response was lost. A second POST would be a duplicate.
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
    assert_eq!(undelivered(), undelivered_before);
    assert_eq!(database.count("operations WHERE status = 'processing'"), 0);
}
