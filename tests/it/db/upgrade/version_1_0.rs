//! The database that version 1.0.0 wrote. `README.md` describes it.

use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::relay::{ManualRelay, make_due_on};
use support::samples::{Sample, SampleReceiver};

use super::Saved;

#[db_test]
async fn each_waiting_message_is_delivered_once_and_no_other_is_sent(dialect: Dialect) {
    let (database, _) = Saved::Version1_0.upgraded(dialect);
    assert_only_waiting_messages_are_sent(&database, dialect).await;
}

/// Runs a relay on the upgraded database, and expects each waiting webhook once and nothing else.
/// `saved_on` selects the saved database whose books the sample ERP gets.
pub(super) async fn assert_only_waiting_messages_are_sent(database: &Database, saved_on: Dialect) {
    let fake = FakeErp::start();
    let sample = SampleReceiver::start(Sample::Erp);
    let books = sample.database();
    books.execute(&Saved::Version1_0.read(saved_on, "erp.sql"));
    database.execute(&format!(
        "UPDATE connections SET url = 'http://{}/orders' WHERE tenant_id = 'acme'; \
         UPDATE connections SET url = '{}' WHERE tenant_id = 'globex'",
        sample.address(),
        fake.url(),
    ));

    let waiting = "outbox WHERE state = 'waiting'";
    assert_eq!(database.count(waiting), 6);
    let for_fake = database.rows(&format!(
        "SELECT message_id, payload FROM {waiting} AND tenant_id = 'globex'"
    ));
    let expected = database.rows(&format!(
        "SELECT message_id, state, attempts FROM outbox WHERE state <> 'waiting' \
         UNION ALL SELECT message_id, 'delivered', attempts + 1 FROM {waiting} ORDER BY 1"
    ));
    let booked_before = books.count("money");

    let relay = ManualRelay::on(database, &[("ORDERS_ERP_SETTLE", "0s")]);
    while database.count(waiting) > 0 {
        make_due_on(database);
        assert_ne!(relay.step().await, 0, "the relay skips a waiting message");
    }

    assert_eq!(
        database.rows("SELECT message_id, state, attempts FROM outbox ORDER BY 1"),
        expected
    );

    let posts = fake.requests("POST").into_iter();
    let sent: Vec<Value> = posts
        .map(|post| json!({"message_id": post.header("idempotency-key"), "payload": post.body}))
        .collect();
    assert_eq!(sent, for_fake);

    // The sample already has the payment whose response was lost, and must not book it again.
    let booked = books.rows(&format!(
        "SELECT reference FROM money WHERE rowid > {booked_before} ORDER BY 1"
    ));
    let references = [
        "pay-all-waiting",
        "refund-all-waiting",
        "refund-refund-waiting",
    ];
    assert_eq!(
        booked,
        references.map(|reference| json!({ "reference": reference }))
    );
}
