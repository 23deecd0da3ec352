//! Reconciliation: missing, unknown and differing orders are reported, and missing ones are resent.

use std::process::Output;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use books::reconcile::{Event, Finding, Reconciler, Summary};
use connector::erp::{Gateway, Listed, Listing, MessageType, Outgoing, Verification};
use connector::{Failure, Receipt};
use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use order_service::db::{self, Pools};
use serde_json::{Value, json};
use support::database::Database;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::ports::UNREACHABLE;
use support::process;
use support::relay::{
    FAST, ManualRelay, SECRET, connect, connect_sandbox, connect_to, create, make_due, operation,
    order, relay_config, shop_with,
};
use support::snapshot::masked;
use support::world::{TENANT, World};

use crate::issues::list;

const WINDOW_IS_OVER: &[(&str, &str)] = &[("ORDERS_ERP_SETTLE", "0s")];

/// Runs the program; returns its exit code, the lines of its report, and what it said besides.
pub(super) fn reconcile(database: &Database, more: &[&str]) -> (i32, Vec<String>, String) {
    let since = [
        "erp",
        "reconcile",
        "--tenant",
        TENANT,
        "--since",
        "2020-01-01",
    ];
    let settings: Vec<(&str, &str)> = FAST.iter().copied().chain([SECRET]).collect();
    let Output {
        status,
        stdout,
        stderr,
    } = process::run(database.url(), &[&since, more].concat(), &settings);
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("it prints text");
    (
        status.code().expect("nobody killed it"),
        text(stdout).lines().map(str::to_owned).collect(),
        text(stderr),
    )
}

async fn confirmed(world: &World, shop: &Caller, external: &str) -> (String, String) {
    let made = create(shop, external).await;
    ManualRelay::new(world, &[]).drain(world).await;
    assert_eq!(order(shop, &made.0).await["status"], "confirmed");
    made
}

/// An ERP that can list its orders, so many a page.
struct ListingErp {
    orders: Arc<Mutex<Vec<Listed>>>,
    page: usize,
}

#[async_trait]
impl Gateway for ListingErp {
    fn verification(&self, _: MessageType) -> Verification {
        Verification::LookupThenSend
    }

    async fn ping(&self, _: db::Timestamp) -> Result<String, Failure> {
        Ok("it is there".to_owned())
    }

    async fn find(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let orders = self.orders.lock().expect("no test panics over it");
        let found = orders
            .iter()
            .find(|listed| listed.reference == delivery.reference);
        let found = found.map(|listed| Receipt::already_there(listed.erp_reference.clone()));
        Ok(found)
    }

    async fn send(&self, _: &Outgoing) -> Result<Receipt, Failure> {
        Err(Failure::Rejected("a comparison tells nothing".to_owned()))
    }

    async fn list(&self, _: db::Timestamp, after: Option<&str>) -> Result<Listing, Failure> {
        let begin: usize = after.map_or(0, |after| {
            after.parse().expect("it is what the page before named")
        });
        let orders = self.orders.lock().expect("no test panics over it");
        let end = (begin + self.page).min(orders.len());
        let (page, next) = (
            orders[begin..end].to_vec(),
            (end < orders.len()).then(|| end.to_string()),
        );
        Ok(Listing::Page { orders: page, next })
    }
}

/// Compares with an ERP that can list; returns what was told.
async fn compare(world: &World, orders: Vec<Listed>, page: usize) -> (Summary, Vec<Finding>, u64) {
    let config = relay_config(world.database(), &[]);
    let timeout = std::time::Duration::from_secs(10);
    let pools = Pools::single(&config.database, timeout).expect("it opens");
    let connection = Connection::new(TENANT, Destination::Erp, "webhook");
    let erp = ListingErp {
        orders: Arc::new(Mutex::new(orders)),
        page,
    };
    let since = chrono::NaiveDate::from_ymd_opt(2020, 1, 1)
        .and_then(|day| day.and_hms_opt(0, 0, 0))
        .expect("a date");
    let (mut findings, mut compared, mut announced) = (Vec::new(), 0, 0);
    let reconciler = Reconciler::new(&config, &pools, connection, Box::new(erp));
    let summary = reconciler.run(since, false, |event| match event {
        Event::Orders(count) => announced = count.unsigned_abs(),
        Event::Compared(count) => compared += count,
        Event::Found(finding) => findings.push(finding),
    });
    let summary = Box::pin(summary)
        .await
        .unwrap_or_else(|trouble| panic!("they can be compared: {trouble}"));
    assert_eq!(
        (compared, summary.compared),
        (announced, announced),
        "the progress comes to its end"
    );
    (summary, findings, announced)
}

fn listed(number: usize) -> Listed {
    Listed {
        reference: format!("web/{number}"),
        erp_reference: Some(format!("SO-{number}")),
        currency: Some("EUR".to_owned()),
        total: Some("10.00".parse().expect("a decimal")),
        cancelled: false,
    }
}

/// A thousand confirmed orders, all made at one moment, so that their ids alone part them.
async fn a_thousand_orders(world: &World) {
    let shop = world.shop();
    let body = json!({"customerId": "c", "items": [{"sku": "A", "qty": 1}], "currency": "EUR", "channel": "web",
        "externalOrderId": "model", "totals": {"gross": "10"}});
    shop.post("/v1/orders", "model", &body).await.expect(201);
    let numbers = "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1000)";
    world.database().execute(&format!(
        "{numbers} INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, external_order_id, currency, \
             status, reference, erp_reference, paid_amount, document, version, created_at, updated_at) \
         SELECT tenant_id, 'ord_' || n, client_id, operation_id, channel, CAST(n AS TEXT), currency, 'confirmed', \
             'web/' || n, 'SO-' || n, paid_amount, document, version, created_at, updated_at \
         FROM orders, numbers WHERE tenant_id = 'acme'; \
         {numbers} INSERT INTO order_lines (tenant_id, order_id, line_no, kind, sku, qty, document) \
         SELECT tenant_id, 'ord_' || n, line_no, kind, sku, qty, document FROM order_lines, numbers WHERE tenant_id = 'acme'"
    ));
    // Nobody hands the model over.
    world
        .database()
        .execute("DELETE FROM outbox; UPDATE orders SET status = 'cancelled' WHERE external_order_id = 'model'");
}

#[db_test(either)]
async fn lost_order_is_reported_and_resent_once(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, WINDOW_IS_OVER));
    let shop = shop_with(&world, &erp, "lookup");
    confirmed(&world, &shop, "1").await;
    let (lost, lost_operation) = confirmed(&world, &shop, "2").await;
    let done = operation(&shop, &lost_operation).await;
    let (code, report, said) = reconcile(world.database(), &[]);
    assert_eq!((code, report), (0, vec!["summary\tcompared=2\tnot_compared=0\ton_their_way=0\tmissing=0\textra=unknown\tdifferent=0\tqueued=0".to_owned()]));
    assert_eq!(said.lines().count(), 1, "a bar is for terminals: {said}");
    assert_snapshot!(said, @"order-service: this ERP cannot list its orders, so sales orders that exist only in the ERP are not detected");

    erp.lose("web/2");
    let before = world.database().everything();
    let (code, report, _) = reconcile(world.database(), &[]);
    assert_eq!(code, 1);
    assert_snapshot!(report[0].replace(&lost, "[lost]"), @"missing	web/2	[lost]	SO-2	confirmed here, but missing from the ERP");
    assert_eq!(
        world.database().everything(),
        before,
        "who only looks changes nothing"
    );

    let (code, report, _) = reconcile(world.database(), &["--fix"]);
    assert_eq!(code, 1);
    assert_snapshot!(report[0].replace(&lost, "[lost]"), @"missing	web/2	[lost]	SO-2	confirmed here, but missing from the ERP; queued for re-export");
    assert!(
        report[1].contains("missing=1") && report[1].ends_with("queued=1"),
        "{report:?}"
    );
    let audit = world.rows("SELECT client_id, decision, target_operation_id FROM audit_log");
    assert_eq!(
        audit,
        [
            json!({"client_id": "reconcile", "decision": "hand over", "target_operation_id": lost_operation})
        ]
    );
    let queued = world.database().everything();
    let (code, report, _) = reconcile(world.database(), &["--fix"]);
    assert_eq!(code, 1);
    assert_snapshot!(report[0].replace(&lost, "[lost]"), @"missing	web/2	[lost]	SO-2	confirmed here, but missing from the ERP; its export is pending");
    assert!(report[1].ends_with("queued=0"), "{report:?}");
    assert_eq!(
        world.database().everything(),
        queued,
        "a second time changes nothing"
    );

    let (posts, looks) = (erp.requests("POST").len(), erp.requests("GET").len());
    assert_eq!(relay.step().await, 1);
    assert_eq!(
        (
            erp.requests("POST").len() - posts,
            erp.requests("GET").len() - looks
        ),
        (1, 1),
        "it looks before it sends"
    );
    assert_eq!(erp.orders(), ["web/1", "web/2"]);
    let after = operation(&shop, &lost_operation).await;
    assert_eq!(
        (&after["status"], &after["completedAt"]),
        (&done["status"], &done["completedAt"]),
        "a final state never changes"
    );
    assert_eq!(order(&shop, &lost).await["erpReference"], "SO-3");
    assert_eq!(reconcile(world.database(), &[]).0, 0);
}

/// Lost again before the relay came: what is at the ERP by then is found, and not sent.
#[db_test(either)]
async fn reappeared_order_is_not_resent(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, WINDOW_IS_OVER));
    let shop = shop_with(&world, &erp, "lookup");
    confirmed(&world, &shop, "1").await;
    erp.script_lookups(&[Step::Status(404)]);
    assert!(reconcile(world.database(), &["--fix"]).1[1].ends_with("queued=1"));
    relay.drain(&world).await;
    assert_eq!((erp.requests("POST").len(), erp.orders().len()), (1, 1));
    assert_eq!(reconcile(world.database(), &[]).0, 0);
}

#[db_test(either)]
async fn later_messages_wait_for_the_resent_order(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, WINDOW_IS_OVER));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, _) = confirmed(&world, &shop, "1").await;
    erp.lose("web/1");
    let payment = json!({"orderId": order_id, "amount": 5, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    assert!(reconcile(world.database(), &["--fix"]).1[1].ends_with("queued=1"));
    for _ in 0..2 {
        make_due(&world);
        assert_eq!(relay.step().await, 1, "one after the other");
    }
    let kinds: Vec<Value> = erp
        .requests("POST")
        .iter()
        .map(|request| serde_json::from_str::<Value>(&request.body).expect("JSON")["type"].clone())
        .collect();
    assert_eq!(
        kinds,
        ["order.created", "order.created", "payment.received"]
    );
}

#[db_test(either)]
async fn failed_resend_needs_attention(world: World) {
    let settings = [("ORDERS_RETRY_ATTEMPTS", "1"), ("ORDERS_ERP_SETTLE", "0s")];
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &settings));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, operation_id) = confirmed(&world, &shop, "1").await;
    erp.lose("web/1");
    erp.script(&[Step::AcceptThenCut]);
    assert!(reconcile(world.database(), &["--fix"]).1[1].ends_with("queued=1"));
    let payment = json!({"orderId": order_id, "amount": 5, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    relay.drain(&world).await;
    assert_eq!(
        (
            operation(&shop, &operation_id).await["status"].clone(),
            erp.payments().len()
        ),
        (json!("succeeded"), 0)
    );
    let listed = list(&shop).await;
    assert_eq!((listed.len(), &listed[0]["orderId"]), (1, &json!(order_id)));
    let its_own = listed[0]["operationId"].as_str().expect("an id");
    assert_ne!(its_own, operation_id, "a final state never changes");
    let (code, report, _) = reconcile(world.database(), &["--fix"]);
    assert_eq!(code, 1);
    assert_snapshot!(masked(&report[0]), @"different	web/1	ord_[id]	SO-1	the ERP has it, but its operation is unresolved: follow the advice in its last error, or resolve it as delivered; ERP number SO-1 here, SO-2 in the ERP");
    shop.post(&format!("/v1/operations/{its_own}/retry"), "r", &json!({}))
        .await
        .expect(200);
    relay.drain(&world).await;
    assert_eq!(
        (
            erp.requests("POST").len(),
            erp.orders().len(),
            erp.payments().len()
        ),
        (3, 1, 1),
        "it was found, and not sent again"
    );
    assert_eq!(operation(&shop, its_own).await["status"], "succeeded");
    assert_eq!(reconcile(world.database(), &[]).0, 0);
}

#[db_test(either)]
async fn cancelled_and_unresolved_orders_are_not_resent(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_RETRY_ATTEMPTS", "1")]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    let (cancelled, _) = confirmed(&world, &shop, "1").await;
    shop.post(&format!("/v1/orders/{cancelled}/cancel"), "c", &json!({}))
        .await
        .expect(200);
    erp.lose("web/1");
    let (code, report, _) = reconcile(world.database(), &["--fix"]);
    assert_eq!(code, 1);
    assert_snapshot!(masked(&report[0]), @"missing	web/1	ord_[id]	SO-1	cancelling here, but missing from the ERP; it is being cancelled");
    relay.drain(&world).await;
    assert_eq!(order(&shop, &cancelled).await["status"], "cancelled");
    let (waiting, _) = create(&shop, "2").await;
    let (code, report, _) = reconcile(world.database(), &["--fix"]);
    assert_eq!(
        (code, report[0].as_str()),
        (
            0,
            "summary\tcompared=2\tnot_compared=0\ton_their_way=1\tmissing=0\textra=unknown\tdifferent=0\tqueued=0"
        )
    );

    erp.always("web/2", Step::Busy("0"));
    relay.drain(&world).await;
    let before = world.database().everything();
    let (code, report, _) = reconcile(world.database(), &["--fix"]);
    assert_eq!(code, 1);
    assert_snapshot!(report[0].replace(&waiting, "[waiting]"), @"missing	web/2	[waiting]	-	accepted here, but missing from the ERP; its operation is unresolved: retry or resolve it");
    assert_eq!(world.database().everything(), before);
    assert_eq!(world.count("audit_log"), 0);
}

#[db_test(either)]
async fn impossible_comparison_is_explained(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    confirmed(&world, &shop, "1").await;
    let troubled = || {
        let (code, report, said) = reconcile(world.database(), &["--fix"]);
        assert!(code == 2 && report.is_empty(), "{code} {report:?} {said}");
        said
    };
    for outcome in ["resend", "hold"] {
        connect(&world, TENANT, &erp, outcome);
        assert_snapshot!(troubled(), @"order-service: this ERP supports neither sales order reports nor lookups, so there is nothing to compare; see --reports-sales and --unknown-outcome of 'erp change'");
    }
    connect_sandbox(&world, TENANT);
    assert_snapshot!(troubled(), @"order-service: the sandbox keeps its orders in the memory of the server; there is nothing to compare");
    connect(&world, TENANT, &erp, "lookup");
    drop(erp);
    world.database().execute("DELETE FROM connections");
    assert_snapshot!(troubled(), @"order-service: tenant 'acme' has no ERP; 'erp set' creates the connection");
    assert_eq!(world.count("audit_log"), 0);
    let bad = process::run(
        world.database().url(),
        &[
            "erp",
            "reconcile",
            "--tenant",
            TENANT,
            "--since",
            "yesterday",
        ],
        &[],
    );
    assert_eq!(bad.status.code(), Some(2));
    assert_snapshot!(masked(String::from_utf8_lossy(&bad.stderr)), @"
    error: invalid value 'yesterday' for '--since <SINCE>': expected a date such as 2026-11-01, or a time such as [time]

    For more information, try '--help'.
    ");
}

#[db_test(either)]
async fn failed_lookup_neither_aborts_nor_counts_as_equal(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    for external in ["1", "2", "3"] {
        confirmed(&world, &shop, external).await;
    }
    erp.script_lookups(&[Step::Status(500)]);
    let (code, report, _) = reconcile(world.database(), &[]);
    assert_eq!((code, report.len()), (2, 2));
    assert_snapshot!(masked(&report[0]), @"not_compared	web/1	ord_[id]	SO-1	the ERP returned 500: the ERP's own words");
    assert_eq!(
        report[1],
        "summary\tcompared=2\tnot_compared=1\ton_their_way=0\tmissing=0\textra=unknown\tdifferent=0\tqueued=0"
    );

    // An HTML page proves nothing, so that order is not resent. The others are.
    for reference in ["web/1", "web/2", "web/3"] {
        erp.lose(reference);
    }
    erp.script_lookups(&[Step::Page(404)]);
    let (code, report, _) = reconcile(world.database(), &["--fix"]);
    assert!(
        code == 2
            && report[3].contains("compared=2\tnot_compared=1\t")
            && report[3].ends_with("\tqueued=2"),
        "{report:?}"
    );
}

#[db_test(either)]
async fn unreachable_erp_aborts_the_comparison(world: World) {
    a_thousand_orders(&world).await;
    connect_to(
        &world,
        TENANT,
        &format!("http://{UNREACHABLE}/orders"),
        "lookup",
    );
    let (code, report, said) = reconcile(world.database(), &["--fix"]);
    assert_eq!((code, report.len()), (2, 100));
    assert_snapshot!(said, @"order-service: the comparison stopped: could not connect to the ERP at 127.0.0.1:1: connection refused");
}

#[db_test(either)]
async fn a_thousand_orders_are_compared_page_by_page(world: World) {
    a_thousand_orders(&world).await;
    let (summary, findings, announced) =
        compare(&world, (1..=1000).map(listed).collect(), 90).await;
    assert_eq!(
        (announced, summary.extra, findings),
        (1001, Some(0), Vec::new())
    );
    assert!(summary.is_equal());

    let mut orders: Vec<Listed> = (1..=1002).map(listed).collect();
    orders[4].total = Some("10.02".parse().expect("a decimal"));
    orders[499].currency = Some("CZK".to_owned());
    orders[1001].cancelled = true;
    // One is lost, and one stands in the list twice, as happens when a list changes while it is
    // read.
    orders[700] = orders[699].clone();
    let (summary, findings, _) = compare(&world, orders, 90).await;
    let told: Vec<String> = findings
        .iter()
        .map(|found| format!("{:?} {}: {}", found.kind, found.reference, found.detail))
        .collect();
    assert_snapshot!(told.join("\n"), @"
    Extra web/1001: unknown to the service
    Extra web/1002: unknown to the service; cancelled in the ERP
    Different web/5: total 10 here, 10.02 in the ERP
    Different web/500: currency EUR here, CZK in the ERP
    Missing web/701: confirmed here, but missing from the ERP; there is no export to repeat
    ");
    assert_eq!(
        (
            summary.compared,
            summary.missing,
            summary.extra,
            summary.different
        ),
        (1001, 1, Some(2), 2)
    );
    assert_eq!(findings[4].order_id.as_deref(), Some("ord_701"));
}

#[db_test(either)]
async fn an_order_of_another_tenant_is_not_known(world: World) {
    let shop = world.caller("other", "shop", &["orders:write"]);
    create(&shop, "1").await;
    world.shop();
    let (summary, findings, announced) = compare(&world, vec![listed(1)], 10).await;
    assert_eq!((announced, summary.extra), (0, Some(1)));
    assert_snapshot!(findings[0].detail, @"unknown to the service");
}
