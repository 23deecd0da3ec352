//! The database that version 0.4.0 has worked on. `README.md` describes it.

use connector::erp::Capabilities;
use order_service::db::Db;
use order_service::issues::IssueList;
use order_service::orders::rows::order;
use order_service::orders::{decision, stored_ledger};
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::process;
use support::relay::{ManualRelay, make_due_on, poll_erps_on, relay_config};
use support::samples::{Sample, SampleReceiver};
use support::settings::config;

use super::Saved;

/// The payment of order 39 and its refund of 5.00 were booked by hand.
#[db_test]
fn erasure_keeps_the_money_that_was_booked_by_hand(dialect: Dialect) {
    let (database, _) = Saved::CurrentRows.upgraded(dialect);
    let mut db = Db::open(&config(database.url(), &[]).database).expect("the database opens");
    let tenant_id = "acme".into();
    let row = order::by_shop_id(&mut db, &tenant_id, "woocommerce/sk", "39");
    let order_id = row.expect("it is read").expect("it exists").order_id;

    let erase = format!("erase --tenant acme --order {order_id} --reason asked");
    let arguments: Vec<&str> = erase.split(' ').collect();
    let output = process::run(database.url(), &arguments, &[]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(database.count("orders WHERE erased_at IS NOT NULL"), 1);

    let ledger = stored_ledger::find(&mut db, &tenant_id, &order_id);
    let balance = ledger.expect("it is read").expect("it exists").balance();
    let sums = [balance.paid, balance.refunded].map(|sum| format!("{sum:.2}"));
    assert_eq!(sums, ["35.70", "5.00"], "{dialect:?}");
}

/// The balance of order 26 wrongly has 5.00 as owed. The customer has got that money.
#[db_test]
fn nobody_is_advised_to_pay_what_only_a_wrong_balance_owes(dialect: Dialect) {
    let (database, _) = Saved::CurrentRows.upgraded(dialect);
    let mut db = Db::open(&config(database.url(), &[]).database).expect("the database opens");
    let tenant_id = "acme".into();
    let row = order::by_shop_id(&mut db, &tenant_id, "woocommerce/sk", "26");
    let row = row.expect("it is read").expect("it exists");
    let ledger = stored_ledger::load(&mut db, &tenant_id, &row).expect("it is read");

    let mut issues = IssueList::default();
    decision::review(&mut issues, &ledger, Capabilities::ALL);
    assert_eq!(ledger.balance().owed(), Some(5.into()), "{dialect:?}");
    assert_eq!(issues, IssueList::default(), "{dialect:?}");
}

#[db_test]
async fn each_waiting_message_is_delivered_once_and_no_other_is_sent(dialect: Dialect) {
    let (database, _) = Saved::CurrentRows.upgraded(dialect);
    assert_only_waiting_messages_are_sent(&database, dialect).await;
}

#[db_test]
async fn checks_reopen_no_issue_and_send_nothing(dialect: Dialect) {
    let (database, _) = Saved::CurrentRows.upgraded(dialect);
    let erps = Erps::connect(&database, dialect);
    deliver_waiting_messages(&database).await;

    let outcomes = || {
        [
                "SELECT issue_id, code, state FROM issues ORDER BY 1",
                "SELECT message_id, state FROM outbox ORDER BY 1",
                "SELECT order_id, verdict FROM order_checks WHERE verdict IN ('differs', 'accepted') ORDER BY 1",
            ]
            .map(|query| database.rows(query))
    };
    let before = outcomes();
    let books = erps.sample.database().everything();

    // Only the sample ERP reports its sales.
    database.execute(
            "UPDATE connections SET paused_at = updated_at WHERE tenant_id <> 'hooli'; \
             UPDATE order_checks SET due_at = ordered_at, checked_at = NULL WHERE tenant_id = 'hooli'",
        );
    poll_erps_on(&database, &relay_config(&database, &[])).await;

    let checked = "order_checks WHERE tenant_id = 'hooli' AND checked_at IS NOT NULL";
    let orders = "orders WHERE tenant_id = 'hooli'";
    assert_eq!(database.count(checked), database.count(orders));
    assert_eq!(outcomes(), before, "{dialect:?}");
    assert_eq!(erps.sample.database().everything(), books);
}

/// The ERPs for which messages wait.
struct Erps {
    /// That of `globex`.
    fake: FakeErp,
    /// That of `hooli`, with the books that it had when the database was saved.
    sample: SampleReceiver,
}

impl Erps {
    /// `saved_on` names the saved database whose books the sample gets.
    fn connect(database: &Database, saved_on: Dialect) -> Erps {
        let fake = FakeErp::start();
        let sample = SampleReceiver::start(Sample::Erp);
        let books = Saved::CurrentRows.read(saved_on, "erp.sql");
        sample.database().execute(&books);

        // No Odoo has the sales of `initech` any more, so its bookkeeping has to keep waiting.
        database.execute(&format!(
            "UPDATE connections SET url = '{}' WHERE kind = 'webhook'; \
             UPDATE connections SET url = 'http://{}/orders' WHERE tenant_id = 'hooli'; \
             UPDATE connections SET paused_at = updated_at WHERE kind = 'odoo'",
            fake.url(),
            sample.address(),
        ));
        Erps { fake, sample }
    }
}

/// The condition of a message that waits for one of the [`Erps`].
const IS_DUE: &str = "state = 'waiting' AND tenant_id IN ('globex', 'hooli')";

async fn deliver_waiting_messages(database: &Database) {
    let relay = ManualRelay::on(database, &[("ORDERS_ERP_SETTLE", "0s")]);

    while database.count(&format!("outbox WHERE {IS_DUE}")) > 0 {
        make_due_on(database);
        assert_ne!(relay.step().await, 0, "the relay skips a waiting message");
    }
}

/// Runs a relay on the upgraded database, and expects each waiting webhook once and nothing else.
pub(super) async fn assert_only_waiting_messages_are_sent(database: &Database, saved_on: Dialect) {
    let erps = Erps::connect(database, saved_on);
    assert_eq!(
        database.count("outbox WHERE state = 'waiting'"),
        10,
        "the migrations neither add nor drop a message"
    );

    let for_fake = database.rows(&format!(
        "SELECT message_id, payload FROM outbox WHERE {IS_DUE} AND tenant_id = 'globex' ORDER BY 1"
    ));
    let expected = database.rows(&format!(
        "SELECT message_id, state, attempts FROM outbox WHERE NOT ({IS_DUE}) \
         UNION ALL SELECT message_id, 'delivered', attempts + 1 FROM outbox WHERE {IS_DUE} ORDER BY 1"
    ));

    deliver_waiting_messages(database).await;

    assert_eq!(
        database.rows("SELECT message_id, state, attempts FROM outbox ORDER BY 1"),
        expected
    );

    let posts = erps.fake.requests("POST").into_iter();
    let mut sent: Vec<Value> = posts
        .map(|post| json!({"message_id": post.header("idempotency-key"), "payload": post.body}))
        .collect();
    sent.sort_by_key(|post| post["message_id"].to_string());
    assert_eq!(sent, for_fake);

    // The sample had the payment whose response was lost, and must not book it again.
    let money = erps.sample.database().rows(
        "SELECT money.reference FROM money JOIN sales ON sales.id = sale \
         WHERE sales.reference IN ('web/all-waiting', 'web/lost-response', 'web/refund-waiting') ORDER BY 1",
    );
    let identities = [
        "pay-all-waiting",
        "pay-lost-response",
        "pay-refund-waiting",
        "refund-all-waiting",
        "refund-waiting",
    ];
    assert_eq!(
        money,
        identities.map(|identity| json!({ "reference": identity }))
    );
}
