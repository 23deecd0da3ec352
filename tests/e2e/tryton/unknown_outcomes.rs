//! Unknown outcomes: a lost response, a crash during a request, and a lock that delays the commit
//! past the relay's timeout. Each ends with exactly one sale.

use connector::erp::Target;
use serde_json::json;
use support::db_test;
use support::http::Caller;
use support::lossy_proxy::LossyProxy;
use support::relay::{ManualRelay, make_due, operation, outcomes};
use support::world::World;

use super::server::Tryton;
use super::tenant::{create, order, relay, shop, shop_at};

/// The write requests of an export, in sequence.
const PARTY: &str = "/party.party?";
const SALE: &str = "/sale.sale?";
const QUOTE: &str = "/quote";
const CONFIRM: &str = "/confirm";

/// Makes Tryton stop for ever in the middle of a sale: the sale is written, its first line never
/// is. Only the end of its process ends such a statement.
const STOP_AT_THE_LINES: &str = "CREATE VIEW endless AS \
     WITH RECURSIVE step (n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM step) SELECT n FROM step; \
     CREATE TRIGGER stop_here BEFORE INSERT ON sale_line BEGIN SELECT count(*) FROM endless; END";
const GO_ON: &str = "DROP TRIGGER stop_here; DROP VIEW endless";

/// The order is a sale, one, whole and confirmed, and everybody knows it.
async fn is_sold_once(
    bench: (&World, &Tryton, &ManualRelay, &Caller),
    order_id: &str,
    operation_id: &str,
) {
    let (world, tryton, relay, shop) = bench;
    relay.drain(world).await;
    let done = operation(shop, operation_id).await;
    assert_eq!(done["status"], "succeeded", "{done}");
    let reference = done["erp"]["reference"]
        .as_str()
        .expect("an export has a reference");
    let number = support::relay::order(shop, order_id).await["erpReference"].clone();
    let lines = "(SELECT count(*) FROM sale_line WHERE sale = sale_sale.id) AS lines";
    let sales = format!("sale_sale WHERE web_id = '{reference}'");
    assert_eq!(
        tryton.rows(&format!("SELECT number, {lines} FROM {sales}")),
        [json!({"number": number, "lines": 1})]
    );
    // What is confirmed is processed by Tryton in its own time.
    tryton.until(&format!("{sales} AND state = 'processing'"), 1);
    assert_eq!(tryton.count("party_party WHERE code LIKE '%cus_123'"), 1);
}

#[db_test]
async fn any_lost_response_creates_one_sale(world: World) {
    let tryton = Tryton::start();
    let (proxy, relay) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, &[]),
    );
    let shop = shop_at(&world, &tryton, proxy.address(), Target::Confirmed);
    let cases = [
        // Without its customer the sale was surely not sent.
        (PARTY, ["not_delivered", "delivered"]),
        (SALE, ["unknown", "already_there"]),
        (QUOTE, ["unknown", "already_there"]),
        (CONFIRM, ["unknown", "already_there"]),
    ];
    for (sales, (request, seen)) in (1..).zip(cases) {
        proxy.lose_response_to(request);
        let (order_id, operation_id) = create(&shop, &order(request)).await;
        is_sold_once((&world, &tryton, &relay, &shop), &order_id, &operation_id).await;
        assert_eq!(
            outcomes(&operation(&shop, &operation_id).await),
            seen,
            "{request}"
        );
        assert_eq!(
            (proxy.faults(), proxy.posts(SALE), tryton.count("sale_sale")),
            (sales, sales, sales),
            "{request}"
        );
    }
    assert_eq!(proxy.posts(PARTY), 1, "all are orders of one customer");
}

#[db_test]
async fn order_is_resent_after_the_erp_crashes_during_create(world: World) {
    let tryton = Tryton::start();
    let (proxy, relay) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, &[]),
    );
    let shop = shop_at(&world, &tryton, proxy.address(), Target::Confirmed);
    tryton.execute(STOP_AT_THE_LINES);
    let (order_id, operation_id) = create(&shop, &order("1")).await;
    proxy.hold(SALE);
    let dies = async {
        proxy.until_held().await;
        // The customer is written; who writes from here on writes the sale.
        proxy.release();
        tryton.until_it_writes();
        tryton.kill();
    };
    assert_eq!(tokio::join!(relay.step(), dies).0, 1);
    let unknown = operation(&shop, &operation_id).await;
    assert_eq!(
        (&unknown["status"], outcomes(&unknown)),
        (&json!("processing"), vec!["unknown".to_owned()])
    );
    assert_eq!(
        tryton.count("sale_sale"),
        0,
        "the transaction went with its process"
    );
    tryton.execute(GO_ON);
    tryton.resume();
    is_sold_once((&world, &tryton, &relay, &shop), &order_id, &operation_id).await;
    assert_eq!(proxy.posts(SALE), 2);
}

#[db_test]
async fn interrupted_processing_resumes_or_needs_attention(world: World) {
    for may_process in [false, true] {
        let tryton = Tryton::start();
        if !may_process {
            tryton.execute("DELETE FROM [ir_model_button-res_group] WHERE id = (SELECT max(id) FROM [ir_model_button-res_group])");
        }
        let (proxy, relay) = (
            LossyProxy::to(tryton.address()),
            relay(&world, &tryton, &[]),
        );
        let shop = shop_at(&world, &tryton, proxy.address(), Target::Confirmed);
        tryton.execute("CREATE TRIGGER stop_here BEFORE INSERT ON stock_move BEGIN SELECT RAISE(ABORT, 'stopped'); END");
        proxy.lose_response_to(CONFIRM);
        let (_, operation_id) = create(&shop, &order(&may_process.to_string())).await;
        assert_eq!(
            (
                relay.step().await,
                tryton.count("sale_sale WHERE state = 'confirmed'")
            ),
            (1, 1)
        );
        tryton.execute("DROP TRIGGER stop_here");
        relay.drain(&world).await;
        let done = operation(&shop, &operation_id).await;
        // `Process` is the name of Tryton's button.
        let asks = done["erp"]["attempts"].to_string().contains("Process");
        let seen = (
            done["status"].as_str(),
            asks,
            tryton.count("stock_shipment_out"),
        );
        assert_eq!(
            seen,
            if may_process {
                (Some("succeeded"), false, 1)
            } else {
                (Some("unresolved"), true, 0)
            },
            "{done}"
        );
    }
}

/// The case that was measured: a look says "absent", and the first request commits after it.
#[db_test]
async fn lock_outlasting_the_timeout_creates_no_duplicate(world: World) {
    let tryton = Tryton::start();
    let (proxy, relay) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, &[("ORDERS_ERP_TIMEOUT", "6s")]),
    );
    let shop = shop_at(&world, &tryton, proxy.address(), Target::Confirmed);
    // The customer is known, so that the lock delays the sale and nothing before it.
    let (order_id, operation_id) = create(&shop, &order("1")).await;
    proxy.hold(SALE);
    let first = async {
        proxy.until_held().await;
        let lock = tryton.lock();
        proxy.release();
        lock
    };
    let (attempts, lock) = tokio::join!(relay.step(), first);
    assert_eq!(attempts, 1);
    // The first request still waits for the lock; the look finds nothing, and a second request
    // waits too.
    make_due(&world);
    assert_eq!(relay.step().await, 1);
    let unknown = operation(&shop, &operation_id).await;
    assert_eq!(
        (&unknown["status"], outcomes(&unknown)),
        (&json!("processing"), vec!["unknown".to_owned(); 2])
    );
    assert_eq!(
        (tryton.count("sale_sale"), proxy.posts(SALE)),
        (0, 2),
        "nothing is committed, and both were sent"
    );
    drop(lock);
    // One of them commits, and the other is rejected.
    proxy.until_idle().await;
    assert_eq!(tryton.references(), ["web/1"]);
    is_sold_once((&world, &tryton, &relay, &shop), &order_id, &operation_id).await;
    assert_eq!(
        proxy.posts(SALE),
        2,
        "it was found and not sent a third time"
    );
}

#[db_test]
async fn all_orders_are_delivered_after_an_outage(world: World) {
    let tryton = Tryton::start();
    let (shop, relay) = (
        shop(&world, &tryton, Target::Confirmed),
        relay(&world, &tryton, &[]),
    );
    tryton.kill();
    let (order_id, operation_id) = create(&shop, &order("1")).await;
    relay.step().await;
    let waits = operation(&shop, &operation_id).await;
    assert_eq!(
        (&waits["status"], outcomes(&waits)),
        (&json!("processing"), vec!["not_delivered".to_owned()])
    );
    tryton.resume();
    is_sold_once((&world, &tryton, &relay, &shop), &order_id, &operation_id).await;
}
