//! The database whose refunds have no split. `README.md` describes it.

use order_service::orders::rows::order;
use order_service::orders::stored_ledger;
use serde_json::{Value, json};
use support::database::Dialect;
use support::db_test;
use support::erp::FakeErp;
use support::relay::{ManualRelay, make_due_on};
use support::woocommerce::CHANNEL;
use support::world::TENANT;

use super::Saved;
use crate::server::retention::connect;

#[db_test]
async fn each_waiting_message_is_delivered_once_and_no_other_is_sent(dialect: Dialect) {
    let (database, _) = Saved::UnsplitRefunds.upgraded(dialect);
    let erp = FakeErp::start();
    database.execute(&format!(
        "UPDATE connections SET url = '{}' WHERE kind = 'webhook'",
        erp.url()
    ));
    database.execute("UPDATE connections SET paused_at = NULL");
    let waiting = "outbox WHERE state = 'waiting'";
    assert_eq!(
        database.count(waiting),
        10,
        "the migrations neither add nor drop a message"
    );
    let webhooks = database.rows(&format!(
        "SELECT message_id, payload FROM {waiting} AND tenant_id = 'globex' ORDER BY 1"
    ));
    let expected = database.rows(&format!(
        "SELECT message_id, state, attempts FROM outbox WHERE state <> 'waiting' \
             UNION ALL SELECT message_id, 'delivered', 1 FROM {waiting} ORDER BY 1"
    ));

    let relay = ManualRelay::on(&database, &[]);
    while database.count(waiting) > 0 {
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

#[db_test]
fn refunds_are_split_by_the_balance(dialect: Dialect) {
    // The order; then repaid, credited, owed to the customer, and the mugs that the customer is due.
    let expected = [
        ("1", ["0", "5", "0", "3"]),
        ("2", ["0", "11.9", "0", "2"]),
        ("4", ["0", "0", "0", "3"]),
        ("5", ["0", "5", "0", "3"]),
        ("6", ["0", "5", "-30.7", "3"]),
        ("9", ["0", "0", "11.9", "2"]),
        ("11", ["11.9", "0", "0", "2"]),
        ("12", ["11.9", "0", "0", "2"]),
        ("13", ["11.9", "0", "0", "2"]),
        ("14", ["11.9", "0", "11.9", "1"]),
        ("15", ["0", "0", "-11.9", "4"]),
        ("21", ["0", "5", "0", "3"]),
        ("32", ["11.9", "0", "0", "2"]),
    ];
    let (database, _) = Saved::UnsplitRefunds.upgraded(dialect);
    let mut db = connect(&database);
    let found = expected.map(|(id, _)| {
        let row = order::by_shop_id(&mut db, TENANT, CHANNEL, id).expect("the database works");
        let ledger = stored_ledger::load(&mut db, TENANT, &row.expect("the fixture has it"))
            .expect("it is readable");
        let balance = ledger.balance();
        let mugs = ledger.goods_of(&ledger.order().items[0]).due();
        let figures = [
            balance.repaid,
            balance.credited(),
            balance.owed().expect("it has a total"),
            mugs,
        ];
        (id, figures.map(|figure| figure.normalize().to_string()))
    });
    assert_eq!(json!(found), json!(expected), "{dialect:?}");
}
