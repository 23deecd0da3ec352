//! The databases that version 0.3.0 wrote. `v0_3/README.md` lists their orders.

use order_service::connectors::Capabilities;
use order_service::db::Db;
use order_service::issues::IssueList;
use order_service::order::{decision, ledger};
use order_service::store::order;
use serde_json::{Value, json};

use super::{DIALECTS, Saved};
use support::database::Database;
use support::erp::FakeErp;
use support::process;
use support::relay::{ManualRelay, make_due_on};
use support::settings::config;

/// The payment of order 39 and its refund of 5.00 were booked by hand.
#[test]
fn erasure_keeps_the_money_that_was_booked_by_hand() {
    for dialect in DIALECTS {
        let (database, _) = Saved::V0_3.upgraded(dialect);
        let mut db = Db::open(&config(database.url(), &[]).database).expect("the database opens");
        let tenant_id = "acme".into();
        let row = order::by_shop_id(&mut db, &tenant_id, "woocommerce/sk", "39");
        let order_id = row.expect("it is read").expect("it exists").order_id;

        let erase = format!("erase --tenant acme --order {order_id} --reason asked");
        let arguments: Vec<&str> = erase.split(' ').collect();
        let output = process::run(database.url(), &arguments, &[]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(database.count("orders WHERE erased_at IS NOT NULL"), 1);

        let ledger = ledger::find(&mut db, &tenant_id, &order_id);
        let balance = ledger.expect("it is read").expect("it exists").balance();
        let sums = [balance.paid, balance.refunded].map(|sum| format!("{sum:.2}"));
        assert_eq!(sums, ["35.70", "5.00"], "{dialect:?}");
    }
}

/// The balance of order 26 wrongly has 5.00 as owed. The customer has got that money.
#[test]
fn nobody_is_advised_to_pay_what_only_a_wrong_balance_owes() {
    for dialect in DIALECTS {
        let (database, _) = Saved::V0_3.upgraded(dialect);
        let mut db = Db::open(&config(database.url(), &[]).database).expect("the database opens");
        let tenant_id = "acme".into();
        let row = order::by_shop_id(&mut db, &tenant_id, "woocommerce/sk", "26");
        let row = row.expect("it is read").expect("it exists");
        let ledger = ledger::load(&mut db, &tenant_id, &row).expect("it is read");

        let mut issues = IssueList::default();
        decision::review(&mut issues, &ledger, Capabilities::ALL);
        assert_eq!(ledger.balance().owed(), Some(5.into()), "{dialect:?}");
        assert_eq!(issues, IssueList::default(), "{dialect:?}");
    }
}

#[tokio::test]
async fn each_waiting_message_is_delivered_once_and_no_other_is_sent() {
    for dialect in DIALECTS {
        let (database, _) = Saved::V0_3.upgraded(dialect);
        assert_only_waiting_messages_are_sent(&database).await;
    }
}

/// Runs a relay on the upgraded database, and expects each waiting webhook once and nothing else.
pub(super) async fn assert_only_waiting_messages_are_sent(database: &Database) {
    let dialect = database.dialect();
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

    let relay = ManualRelay::on(database, &[]);
    while database.count(&due) > 0 {
        make_due_on(database);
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
