//! Checking the orders of an ERP that describes its sales in the lookup: when it is asked, and what
//! a failure of one report does to the others.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures_util::future::join;
use insta::assert_snapshot;
use order_service::commands::amend_order::AmendOrder;
use order_service::connections::connection::{Connection, Destination};
use reqwest::Method;
use serde_json::{Value, json};
use support::db_test;
use support::erp::{FakeErp, Request, Step, http_response};
use support::html;
use support::http::{Caller, send};
use support::relay::{
    ManualRelay, SECRET, connect_sandbox, end_settle_window, make_due, poll_erps, relay_config,
    remote, set, submit,
};
use support::scripted::{Action, Behaviour, Scripted};
use support::snapshot::masked;
use support::transaction::OpenTransaction;
use support::wait::eventually;
use support::world::{TENANT, World};

use crate::books::reconcile::reconcile;

use crate::desk::repairs::Operator;

mod capacity;
mod flow;
mod wrong_clock;

const SOON: Duration = Duration::from_mins(2);

const REPORTS_SALES: &str = r#"{"reportsSales":true}"#;

const FOLLOWS_AND_REPORTS: &str = r#"{"accepts":"all","reportsSales":true}"#;

/// The settings of a service that delivers and checks by itself.
const RUNNING: &[(&str, &str)] = &[
    ("ORDERS_RELAY", "on"),
    ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
    ("ORDERS_ERP_TIMEOUT", "5m"),
    ("ORDERS_LEASE", "11m"),
    SECRET,
];

/// A receiver that responds as the test has said, and otherwise accepts every message.
#[derive(Default)]
struct Reports {
    /// The status and the body of each order's lookup, by the order's number.
    responses: HashMap<String, (u16, Value)>,
    /// Whether it rejects every message, as it would a cancellation that comes too late.
    declines: bool,
    /// Runs once, while the next lookup is in progress.
    during_next_lookup: Option<Box<dyn FnOnce() + Send>>,
}

type Receiver = Scripted<Reports>;

impl Behaviour for Reports {
    /// `POST`, or the number of the order that is looked up.
    fn name(request: &Request) -> String {
        let number = request.path.rsplit_once("%2F").map(|(_, number)| number);
        number.unwrap_or("POST").to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        if request.method == "POST" && self.declines {
            return http_response(422, "", r#"{"message":"Goods have left already."}"#);
        }
        if request.method == "POST" {
            return http_response(200, "", "{}");
        }
        if let Some(event) = self.during_next_lookup.take() {
            event();
        }

        match self.responses.get(&Self::name(request)) {
            Some((status, body)) => http_response(*status, "", &body.to_string()),
            None => http_response(200, "", r#"{"sale":{"status":"confirmed"}}"#),
        }
    }

    fn rejection(_: &str) -> String {
        http_response(422, "", "{}")
    }

    fn not_found() -> String {
        http_response(404, "", "{}")
    }
}

fn respond(receiver: &Receiver, number: &str, status: u16, body: Value) {
    receiver.with(|reports| reports.responses.insert(number.to_owned(), (status, body)));
}

fn report(receiver: &Receiver, number: &str, sale: &Value) {
    respond(receiver, number, 200, json!({"sale": sale}));
}

fn client(world: &World, tenant: &str) -> Caller {
    let scopes = [
        "orders:write",
        "orders:read",
        "payments:write",
        "operations:read",
        "operations:manage",
    ];
    world.caller(tenant, "shop", &scopes)
}

fn connect(world: &World, tenant: &str, url: &str, options: &str) -> Caller {
    let shop = client(world, tenant);
    let erp = Connection {
        options: options.to_owned(),
        ..remote(tenant, Destination::Erp, "webhook", url)
    };
    set(world, &erp);
    shop
}

/// A receiver, and the shop of a tenant that is connected to it.
fn start(world: &World, options: &str) -> (Receiver, Caller) {
    let receiver = Receiver::start();
    let url = format!("http://{}/orders", receiver.address());
    let shop = connect(world, TENANT, &url, options);
    (receiver, shop)
}

/// Two mugs for 20.
fn mugs(number: &str) -> Value {
    json!({"customerId": "c", "currency": "EUR", "channel": "web", "externalOrderId": number,
        "items": [{"lineId": "1", "sku": "MUG", "qty": 2, "unitPrice": "10", "total": "20"}],
        "totals": {"gross": "20"}})
}

/// Creates an order, and returns its id.
async fn place(shop: &Caller, order: &Value) -> String {
    let key = order["externalOrderId"].as_str().expect("it has a number");
    let created = shop.post("/v1/orders", key, order).await.expect(201).json();
    created["orderId"].as_str().expect("an id").to_owned()
}

/// Creates and exports an order, and returns its id.
async fn sell(world: &World, shop: &Caller, number: &str) -> String {
    let order_id = place(shop, &mugs(number)).await;
    ManualRelay::new(world, &[]).drain(world).await;
    order_id
}

async fn run_round(world: &World) {
    poll_erps(world, &relay_config(world.database(), &[])).await;
}

async fn request_checks(world: &World, references: &[&str]) -> Value {
    let erp = world.caller(TENANT, "erp", &["checks:write"]);
    let request = erp.request(Method::POST, "/v1/checks");
    let response = send(request.json(&json!({"references": references}))).await;
    response.expect(202).json()
}

async fn check_of(shop: &Caller, order_id: &str) -> Value {
    let path = format!("/v1/orders/{order_id}/check");
    shop.get(&path).await.expect(200).json()
}

async fn wait_for_verdict(shop: &Caller, order_id: &str, verdict: &str) -> Value {
    eventually(SOON, verdict, async || {
        let check = check_of(shop, order_id).await;
        (check["verdict"] == verdict).then_some(check)
    })
    .await
}

fn open_issues(world: &World) -> Vec<Value> {
    let rows = world.rows("SELECT code FROM issues WHERE state = 'open'");
    rows.into_iter().map(|row| row["code"].clone()).collect()
}

fn shipped_in_full() -> Value {
    json!({"status": "confirmed", "lines": [{"lineId": "1", "shipped": 2, "open": 0}],
        "shipments": [{"externalShipmentId": "OUT/1", "trackingNumber": "JD1"}]})
}

#[db_test]
async fn an_order_is_checked_after_its_export_and_again_when_the_erp_asks(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let order_id = place(&shop, &mugs("1")).await;
    run_round(&world).await;
    assert_eq!(receiver.requests("1"), 0, "the export has not arrived");

    ManualRelay::new(&world, &[]).drain(&world).await;
    run_round(&world).await;
    let check = check_of(&shop, &order_id).await;
    assert_eq!(
        (&check["verdict"], &check["covers"]),
        (&json!("agrees"), &json!([]))
    );

    // Years later, the order has long had its last routine check.
    world.database().execute(
        "UPDATE orders SET created_at = '2020-01-01 00:00:00', updated_at = '2020-01-01 00:00:00'; \
         DELETE FROM order_checks",
    );
    report(&receiver, "1", &shipped_in_full());
    let requested = request_checks(&world, &["web/1", "web/2", "web/1"]).await;
    assert_eq!(
        requested,
        json!({"checking": "running", "unknownReferences": ["web/2"]})
    );
    run_round(&world).await;

    let order = shop
        .get(&format!("/v1/orders/{order_id}"))
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&order["fulfilment"], world.count("shipments")),
        (&json!("shipped"), 1)
    );
    let check = check_of(&shop, &order_id).await;
    assert_eq!(
        (&check["verdict"], &check["covers"]),
        (&json!("agrees"), &json!(["goods"]))
    );

    let before = world.database().everything();
    run_round(&world).await;
    let after = world.database().everything();
    assert_eq!(after["order_checks"], before["order_checks"]);
    assert_eq!(
        world.count("connections WHERE next_poll_at IS NULL"),
        1,
        "an idle tenant has no round"
    );
}

#[db_test]
async fn an_invalid_or_failing_report_changes_nothing_and_holds_up_no_other(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let invalid = sell(&world, &shop, "1").await;
    let failing = sell(&world, &shop, "2").await;
    let healthy = sell(&world, &shop, "3").await;
    let mut misspelt = shipped_in_full();
    misspelt["lines"][0]["retuned"] = json!(1);
    report(&receiver, "1", &misspelt);
    respond(&receiver, "2", 500, json!({}));

    run_round(&world).await;

    assert_eq!(check_of(&shop, &invalid).await["verdict"], "not_checked");
    assert_eq!(check_of(&shop, &failing).await["verdict"], "not_checked");
    assert_eq!(check_of(&shop, &healthy).await["verdict"], "agrees");
    assert_eq!(
        (world.count("shipments"), open_issues(&world)),
        (0, vec![json!("report_invalid")])
    );
    let issues = shop.get("/v1/issues").await.expect(200).json();
    assert_snapshot!(issues["issues"][0]["detail"].as_str().unwrap(), @"The order can't be checked, because the ERP's report of its sales order is invalid. Ask your administrator to have the ERP's report corrected as described in the details. The order will then be checked again. /sale/lines/0/retuned: Unknown field. Expected one of: lineId, sku, shipped, returned, open.");
    let connections = shop.get("/v1/connections").await.expect(200).json();
    assert_snapshot!(connections["connections"][0]["pollError"].as_str().unwrap(), @"Cannot compare the orders with the ERP: the ERP returned 500");
    assert_eq!(
        world.count("order_checks WHERE failing_since IS NOT NULL AND due_at IS NOT NULL"),
        2
    );

    report(&receiver, "1", &shipped_in_full());
    report(&receiver, "2", &json!({"status": "confirmed"}));
    request_checks(&world, &["web/1", "web/2"]).await;
    run_round(&world).await;

    assert_eq!((world.count("shipments"), open_issues(&world)), (1, vec![]));
    assert_eq!(
        world.count("order_checks WHERE verdict = 'agrees' AND failing_since IS NULL"),
        3
    );
    assert_eq!(check_of(&shop, &failing).await["checking"], "running");
}

#[db_test]
async fn a_difference_outlasts_an_outage_but_an_agreement_does_not(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let agreeing = sell(&world, &shop, "1").await;
    let differing = sell(&world, &shop, "2").await;
    let too_low = json!({"status": "confirmed", "documents": [], "toInvoice": 25});
    report(&receiver, "2", &too_low);
    run_round(&world).await;

    respond(&receiver, "1", 500, json!({}));
    respond(&receiver, "2", 500, json!({}));
    request_checks(&world, &["web/1", "web/2"]).await;
    run_round(&world).await;

    assert_eq!(
        world.count("order_checks WHERE failing_since IS NOT NULL"),
        2
    );
    assert_eq!(check_of(&shop, &agreeing).await["verdict"], "not_checked");
    assert_eq!(check_of(&shop, &differing).await["verdict"], "differs");
}

#[db_test]
async fn a_valid_report_ends_the_issue_although_the_queue_has_no_record_of_the_failure(
    world: World,
) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    report(&receiver, "1", &json!({"status": "confirmd"}));
    run_round(&world).await;
    assert_eq!(open_issues(&world), ["report_invalid"]);

    // A check that is made due again during its read is not put back, and so is left like this.
    world
        .database()
        .execute("UPDATE order_checks SET failing_since = NULL, due_at = ordered_at");
    report(&receiver, "1", &json!({"status": "confirmed"}));
    run_round(&world).await;

    assert_eq!(open_issues(&world), Vec::<Value>::new());
}

#[db_test(postgres)]
async fn a_check_that_finds_nothing_new_takes_no_lock_on_its_order(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "agrees").await;
    sell(&world, &shop, "differs").await;
    report(
        &receiver,
        "differs",
        &json!({"status": "confirmed", "documents": [], "toInvoice": 25}),
    );
    run_round(&world).await;
    assert_eq!(open_issues(&world), ["net_sale_differs"]);

    let _locked = OpenTransaction::begin(
        world.database(),
        "SELECT FROM orders WHERE tenant_id = 'acme' FOR UPDATE",
    );
    world
        .database()
        .execute("UPDATE order_checks SET due_at = ordered_at, checked_at = NULL");
    run_round(&world).await;

    assert_eq!(
        world.count("order_checks WHERE due_at > checked_at AND failing_since IS NULL"),
        2
    );
}

#[db_test(postgres, settings = RUNNING)]
async fn the_checks_of_many_tenants_leave_the_relay_its_connections(world: World) {
    let (receiver, shop) = start(&world, "{}");
    let url = format!("http://{}/orders", receiver.address());

    // Each check reads the payments, and so keeps its connection while it waits for this lock.
    let _locked = OpenTransaction::begin(
        world.database(),
        "LOCK TABLE payments IN ACCESS EXCLUSIVE MODE",
    );
    let waiting = || {
        world.count(
            "pg_locks WHERE NOT granted AND relation = 'payments'::regclass \
             AND database = (SELECT oid FROM pg_database WHERE datname = current_database())",
        )
    };
    for tenant in ["a", "b", "c", "d", "e", "f"] {
        place(&connect(&world, tenant, &url, REPORTS_SALES), &mugs(tenant)).await;
    }
    eventually(SOON, "several checks", async || {
        let begun = ["a", "b", "c", "d", "e", "f"]
            .iter()
            .filter(|one| receiver.requests(one) > 0);
        (begun.count() > 2 && waiting() > 0).then_some(())
    })
    .await;

    place(&shop, &mugs("new")).await;
    eventually(SOON, "the new order", async || {
        (receiver.requests("POST") == 7).then_some(())
    })
    .await;
    assert!(waiting() <= 1, "the checks have several connections");
}

#[db_test(either)]
async fn a_receiver_that_reports_no_sales_gets_no_lookup(world: World) {
    let (receiver, shop) = start(&world, r#"{"unknownOutcome":"resend"}"#);
    sell(&world, &shop, "1").await;

    assert_eq!(
        request_checks(&world, &["web/1"]).await["checking"],
        "unsupported"
    );
    run_round(&world).await;
    assert_eq!(
        (receiver.all_requests(), world.count("order_checks")),
        (vec!["POST".to_owned()], 0)
    );

    // Once the connection says that it does, the recent orders get their first check.
    connect(
        &world,
        TENANT,
        &format!("http://{}/orders", receiver.address()),
        REPORTS_SALES,
    );
    run_round(&world).await;
    assert_eq!(world.count("order_checks WHERE verdict = 'agrees'"), 1);

    // Those results say nothing about another ERP.
    connect_sandbox(&world, TENANT);
    assert_eq!(world.count("order_checks WHERE comparison IS NOT NULL"), 0);
}

#[db_test(either)]
async fn only_a_404_with_the_code_means_a_missing_sale(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let order_id = sell(&world, &shop, "1").await;

    for (status, body, verdict, issues) in [
        (404, json!({"message": "Not Found"}), "not_checked", vec![]),
        (
            200,
            json!({"erpReference": "SO-1", "state": "open"}),
            "not_checked",
            vec![],
        ),
        (
            200,
            json!({"Sale": {"status": "confirmed"}}),
            "not_checked",
            vec![json!("report_invalid")],
        ),
        (
            404,
            json!({"code": "sale_not_found"}),
            "differs",
            vec![json!("sale_missing")],
        ),
    ] {
        respond(&receiver, "1", status, body.clone());
        request_checks(&world, &["web/1"]).await;
        run_round(&world).await;

        assert_eq!(
            check_of(&shop, &order_id).await["verdict"],
            verdict,
            "{body}"
        );
        assert_eq!(open_issues(&world), issues, "{body}");
    }
}

#[db_test(either)]
async fn another_sale_counts_only_once_an_operator_has_adopted_its_number(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let order_id = sell(&world, &shop, "1").await;
    world
        .database()
        .execute("UPDATE orders SET erp_reference = 'SO-1'");
    let check_sale = async |number: &str, sale: Value| {
        respond(
            &receiver,
            "1",
            200,
            json!({"erpReference": number, "sale": sale}),
        );
        request_checks(&world, &["web/1"]).await;
        run_round(&world).await;
        (
            check_of(&shop, &order_id).await["verdict"].take(),
            open_issues(&world),
        )
    };
    let asked = (json!("not_checked"), vec![json!("report_of_other_sale")]);

    // The question ends by itself when the receiver is mended.
    assert_eq!(
        check_sale("SO-9", json!({"status": "cancelled", "shipments": []})).await,
        asked
    );
    assert_eq!(
        check_sale("SO-1", json!({"status": "confirmed"})).await,
        (json!("agrees"), vec![])
    );

    assert_eq!(check_sale("SO-2", shipped_in_full()).await, asked);
    assert_eq!(
        world.count("orders WHERE status = 'confirmed' AND fulfilment = 'open'"),
        1
    );
    let question = shop.get("/v1/issues").await.expect(200).json()["issues"][0].take();
    assert_eq!(question["answers"], json!(["adopt"]));

    let operator = Operator::new(&world).await;
    let page = operator.page("/desk/issues").await;
    assert_snapshot!(html::text(&page, ".issue-text"), @"The order can't be checked, because the ERP reports a different sales order for it: SO-2. Its sales order in the ERP is SO-1. If that sales order belongs to another order, ask your administrator to have the ERP's report corrected. Has it replaced the original sales order?");
    assert_snapshot!(html::text(&page, ".cause button"), @"
    Yes: adopt the new number
    Check again
    ");
    let path = format!(
        "/desk/issues/{}/resolve",
        question["issueId"].as_str().expect("an id")
    );
    operator
        .post(&path, &[("outcome", "answer"), ("answer", "adopt")])
        .await
        .expect(303);
    run_round(&world).await;

    assert_eq!(
        world.count("orders WHERE erp_reference = 'SO-2' AND fulfilment = 'shipped'"),
        1
    );
    assert_eq!(open_issues(&world), [""; 0]);
}

#[db_test(either)]
async fn what_was_skipped_is_listed_as_not_checked(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let order_id = sell(&world, &shop, "1").await;
    report(
        &receiver,
        "1",
        &json!({"status": "confirmed", "held": false, "lines": [{"lineId": "1", "shipped": 0}],
        "payments": [], "refunds": [{"amount": 5}]}),
    );
    run_round(&world).await;

    let check = check_of(&shop, &order_id).await;
    assert_eq!(
        (&check["verdict"], &check["covers"]),
        (&json!("agrees"), &json!(["hold"]))
    );
    assert_eq!(
        check["notChecked"],
        json!(["net_sale", "tax", "net_paid", "goods"])
    );

    let page = Operator::new(&world)
        .await
        .page(&format!("/desk/orders/{order_id}"))
        .await;
    assert_snapshot!(html::text(&page, "#check p.quiet"), @"Checked: permission to ship. Not checked: total after credits, tax, net paid, goods.");
    assert_snapshot!(html::text(&page, ".sides tr"), @"
    Money Shop ERP
    Order total | 20.00 EUR | –
    Total after credits | 20.00 EUR | –
    Payments Shop ERP
    Net paid (not checked) | 0.00 EUR | -5.00 EUR
    Goods (not checked) Shop ERP
    MUG | 2 ordered | –
    ");
}

#[db_test(either)]
async fn a_product_that_was_replaced_before_the_first_check_differs(world: World) {
    let (receiver, shop) = start(&world, FOLLOWS_AND_REPORTS);
    let order_id = sell(&world, &shop, "1").await;
    let mut edited = mugs("1");
    edited["items"][0]["sku"] = json!("ABC");
    submit::<AmendOrder>(&world, &order_id, &edited).await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    let with_sku = |sku: &str| json!({"status": "confirmed", "lines": [{"lineId": "1", "sku": sku, "shipped": 0, "open": 2}]});

    report(&receiver, "1", &with_sku("MUG"));
    run_round(&world).await;
    let check = check_of(&shop, &order_id).await;
    assert_eq!(
        (&check["verdict"], open_issues(&world)),
        (&json!("differs"), vec![json!("product_differs")])
    );
    assert_eq!(
        check["comparison"]["differences"],
        json!([{"kind": "product", "name": "ABC"}])
    );
    let page = Operator::new(&world)
        .await
        .page(&format!("/desk/orders/{order_id}"))
        .await;
    assert_snapshot!(html::text(&page, ".issue-text p strong"), @"A product was replaced in the shop, but the ERP still has MUG instead of ABC.");
    assert_snapshot!(html::text(&page, ".sides tbody th"), @"
    Order total
    Total after credits
    Net paid
    ABC (MUG in the ERP) differs
    ");

    report(&receiver, "1", &with_sku("ABC"));
    request_checks(&world, &["web/1"]).await;
    run_round(&world).await;
    assert_eq!(
        (
            &check_of(&shop, &order_id).await["verdict"],
            open_issues(&world)
        ),
        (&json!("agrees"), vec![])
    );
}

#[db_test(either)]
async fn an_erp_that_gets_no_amendment_may_keep_a_renamed_sku(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let order_id = sell(&world, &shop, "1").await;
    let mut renamed = mugs("1");
    renamed["items"][0]["sku"] = json!("MUG-2");
    submit::<AmendOrder>(&world, &order_id, &renamed).await;

    assert_eq!(
        (
            world.count("orders WHERE replaced_skus IS NULL"),
            receiver.requests("POST")
        ),
        (1, 1)
    );
}

#[db_test(either)]
async fn a_declined_cancellation_differs_with_the_reason_of_the_erp(world: World) {
    let (receiver, shop) = start(&world, FOLLOWS_AND_REPORTS);
    let order_id = sell(&world, &shop, "1").await;

    // Recording the parcel changes the order, and the issue must keep its reason.
    report(&receiver, "1", &shipped_in_full());
    receiver.with(|reports| reports.declines = true);
    shop.post(
        &format!("/v1/orders/{order_id}/cancel"),
        "cancel",
        &json!({}),
    )
    .await
    .expect(200);
    ManualRelay::new(&world, &[]).drain(&world).await;

    let check = eventually(SOON, "the verdict after the parcel", async || {
        run_round(&world).await;
        let check = check_of(&shop, &order_id).await;
        (check["verdict"] != "not_checked").then_some(check)
    })
    .await;
    assert_eq!(check["verdict"], "differs", "{check}");
    let issues = check["issues"].as_array().expect("a list");
    let declined = issues
        .iter()
        .find(|issue| issue["code"] == "cancel_rejected");
    let detail = declined
        .and_then(|issue| issue["detail"].as_str())
        .expect("the cancellation's issue");
    assert_snapshot!(detail, @"The order could not be cancelled: the ERP returned 422: Goods have left already. Ask the customer to return the goods. Once they're back, record the return. Then cancel the sales order in the ERP. If it has an invoice, reverse the part that no refund will credit. To keep the order instead, reopen it in the shop.");

    let page = Operator::new(&world)
        .await
        .page(&format!("/desk/orders/{order_id}"))
        .await;
    let remarks = html::text(&page, "#check p");
    let cause = remarks
        .lines()
        .find(|line| line.contains("Goods have left already."));
    assert_snapshot!(cause.expect(&remarks), @"The amounts and quantities agree, but an issue is open. The order could not be cancelled: the ERP returned 422: Goods have left already.");
}

#[db_test(either)]
async fn a_request_during_a_read_causes_another_read(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    request_checks(&world, &["web/1"]).await;

    let is_reading = Arc::new(AtomicBool::new(false));
    let (resume, resumed) = mpsc::channel::<()>();
    let flag = Arc::clone(&is_reading);
    receiver.with(|reports| {
        reports.during_next_lookup = Some(Box::new(move || {
            flag.store(true, Ordering::SeqCst);
            let _ = resumed.recv();
        }));
    });
    let request_meanwhile = async {
        eventually(SOON, "the read", async || {
            is_reading.load(Ordering::SeqCst).then_some(())
        })
        .await;
        request_checks(&world, &["web/1"]).await;
        drop(resume);
    };
    join(run_round(&world), request_meanwhile).await;

    assert!(receiver.requests("1") >= 2);
    assert_eq!(
        world.count("order_checks WHERE requested_at IS NOT NULL"),
        0
    );
}

#[db_test(either)]
async fn a_request_goes_ahead_of_routine_checks(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    for number in 1..=12 {
        place(&shop, &mugs(&number.to_string())).await;
    }
    ManualRelay::new(&world, &[]).drain(&world).await;
    request_checks(&world, &["web/12"]).await;

    let one_at_a_time = relay_config(world.database(), &[("ORDERS_RELAY_PARALLEL", "1")]);
    poll_erps(&world, &one_at_a_time).await;

    let requests = receiver.all_requests();
    assert_eq!((requests[12].as_str(), requests.len()), ("12", 12 + 12));
}

#[db_test(either)]
async fn reconcile_needs_only_reports_and_resends_only_with_fix(world: World) {
    let (receiver, shop) = start(&world, r#"{"reportsSales":true,"unknownOutcome":"resend"}"#);
    for number in ["shipped", "lost", "unsaid"] {
        sell(&world, &shop, number).await;
    }
    report(&receiver, "shipped", &shipped_in_full());
    assert_eq!(
        (reconcile(world.database(), &[]).0, world.count("shipments")),
        (0, 1)
    );

    respond(&receiver, "lost", 404, json!({"code": "sale_not_found"}));
    let (code, lines, _) = reconcile(world.database(), &[]);
    assert!(
        code == 1 && lines[0].starts_with("missing\tweb/lost\t"),
        "{lines:?}"
    );
    assert_eq!(open_issues(&world), ["sale_missing"]);
    assert_eq!(world.count("outbox WHERE state = 'waiting'"), 0);

    // Any proxy can respond 404, so that order is not resent.
    respond(&receiver, "unsaid", 404, json!({}));
    let (code, lines, _) = reconcile(world.database(), &["--fix"]);
    assert!(
        code == 2 && lines[1].starts_with("not_compared\tweb/unsaid\t"),
        "{lines:?}"
    );
    assert_eq!(world.count("outbox WHERE state = 'waiting'"), 1);
}

#[db_test(either)]
async fn reconcile_lists_another_sale_and_acts_on_nothing_of_it(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    world
        .database()
        .execute("UPDATE orders SET erp_reference = 'SO-1'");
    respond(
        &receiver,
        "1",
        200,
        json!({"erpReference": "SO-9", "sale": shipped_in_full()}),
    );

    let (code, lines, _) = reconcile(world.database(), &["--fix"]);

    assert!(code == 1, "{lines:?}");
    assert_snapshot!(masked(&lines[0]), @"different	web/1	ord_[id]	SO-1	The order can't be checked, because the ERP reports a different sales order for it: SO-9.");
    assert_eq!(
        (world.count("shipments"), open_issues(&world)),
        (0, vec![json!("report_of_other_sale")])
    );
}

#[db_test(either)]
async fn a_payment_whose_response_is_lost_is_looked_up_in_the_report(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let relay = ManualRelay::new(&world, &[]);
    let listed = json!([{"reference": "pi_1", "amount": 20}]);

    for (number, reported_sale, payments, status, posts) in [
        ("1", "SO-1", listed, "succeeded", 1),
        ("2", "SO-1", json!([]), "succeeded", 2),
        ("3", "SO-1", Value::Null, "unresolved", 1),
        ("4", "SO-9", json!([]), "unresolved", 1),
    ] {
        let order_id = sell(&world, &shop, number).await;
        world
            .database()
            .execute("UPDATE orders SET erp_reference = 'SO-1'");
        let sale = json!({"status": "confirmed", "payments": payments});
        respond(
            &receiver,
            number,
            200,
            json!({"erpReference": reported_sale, "sale": sale}),
        );
        receiver.script("POST", &[Action::Cut]);
        let posts_before = receiver.requests("POST");

        let payment = json!({"orderId": order_id, "amount": 20, "currency": "EUR", "method": "card",
            "reference": format!("pi_{number}")});
        let paid = shop
            .post("/v1/payments", number, &payment)
            .await
            .expect(201)
            .json();
        relay.step().await;
        make_due(&world);
        relay.step().await;
        assert_eq!(
            receiver.requests("POST") - posts_before,
            1,
            "{number}: resent within the settle window"
        );
        end_settle_window(&world);
        relay.drain(&world).await;

        let path = paid["links"]["operation"].as_str().expect("a path");
        assert_eq!(
            shop.get(path).await.expect(200).json()["status"],
            status,
            "{number}"
        );
        assert_eq!(receiver.requests("POST") - posts_before, posts, "{number}");
    }
}

#[db_test(either)]
async fn an_unconfirmed_payment_is_delivered_once_its_own_sale_lists_it(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let relay = ManualRelay::new(&world, &[]);
    let order_id = sell(&world, &shop, "1").await;
    world.database().execute(
        "UPDATE orders SET erp_reference = 'SO-1'; \
         UPDATE connections SET numbered_types = 'payment.received'",
    );

    let payment = json!({"orderId": order_id, "amount": 20, "currency": "EUR", "method": "card",
        "reference": "pi_1"});
    let paid = shop.post("/v1/payments", "pay", &payment).await.expect(201);
    let paid = paid.json();
    let operation = paid["links"]["operation"].as_str().expect("a path");
    relay.drain(&world).await;

    let listed = json!([{"reference": "pi_1", "amount": 20}]);
    for (reported_sale, payments, status) in [
        ("SO-1", Value::Null, "unresolved"),
        ("SO-1", json!([]), "unresolved"),
        ("SO-9", listed.clone(), "unresolved"),
        ("SO-1", listed, "succeeded"),
    ] {
        let sale = json!({"status": "confirmed", "payments": payments});
        let report = json!({"erpReference": reported_sale, "sale": sale});
        respond(&receiver, "1", 200, report.clone());

        world.database().execute(
            "UPDATE outbox SET next_attempt_at = '2000-01-01 00:00:00' WHERE state = 'dead_letter'",
        );
        relay.look_for_unconfirmed().await;
        let attempts = relay.step().await;

        let found = shop.get(operation).await.expect(200).json();
        assert_eq!(found["status"], status, "{report}");
        assert_eq!(attempts, usize::from(status == "succeeded"), "{report}");
    }
    assert_eq!(receiver.requests("POST"), 2, "the order and the payment");
}

#[db_test(either)]
async fn a_refund_whose_response_is_lost_is_looked_up_in_the_report(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let relay = ManualRelay::new(&world, &[]);

    for (number, refunds, status, posts) in [
        (
            "1",
            json!([{"reference": "re_1", "amount": 5}]),
            "succeeded",
            1,
        ),
        (
            "2",
            json!([{"reference": "re_other", "amount": 5}]),
            "succeeded",
            2,
        ),
        // Staff may have booked this very refund by hand.
        ("3", json!([{"amount": 5}]), "unresolved", 1),
        ("4", Value::Null, "unresolved", 1),
    ] {
        let order_id = sell(&world, &shop, number).await;
        let payment =
            json!({"orderId": order_id, "amount": 20, "currency": "EUR", "method": "card"});
        shop.post("/v1/payments", number, &payment)
            .await
            .expect(201);
        relay.drain(&world).await;

        report(
            &receiver,
            number,
            &json!({"status": "confirmed", "refunds": refunds}),
        );
        receiver.script("POST", &[Action::Cut]);
        let posts_before = receiver.requests("POST");

        let refund = json!({"orderId": order_id, "amount": 5, "currency": "EUR",
            "externalRefundId": format!("re_{number}")});
        let refunded = shop
            .post("/v1/refunds", number, &refund)
            .await
            .expect(201)
            .json();
        relay.step().await;
        make_due(&world);
        relay.step().await;
        assert_eq!(
            receiver.requests("POST") - posts_before,
            1,
            "{number}: resent within the settle window"
        );
        end_settle_window(&world);
        relay.drain(&world).await;

        let path = refunded["links"]["operation"].as_str().expect("a path");
        assert_eq!(
            shop.get(path).await.expect(200).json()["status"],
            status,
            "{number}"
        );
        assert_eq!(receiver.requests("POST") - posts_before, posts, "{number}");
    }
}

#[db_test(either, settings = RUNNING)]
async fn a_receiver_that_hangs_holds_up_no_other_tenant(world: World) {
    let frozen = FakeErp::start();
    frozen.script_lookups(&[Step::Hang]);
    let other_shop = connect(&world, "other", &frozen.url(), REPORTS_SALES);
    place(&other_shop, &mugs("1")).await;
    eventually(SOON, "its lookup", async || frozen.requests("GET").pop()).await;

    let (receiver, shop) = start(&world, REPORTS_SALES);
    report(&receiver, "1", &shipped_in_full());
    let order_id = place(&shop, &mugs("1")).await;
    wait_for_verdict(&shop, &order_id, "agrees").await;

    // The check that hangs does not hold up its own tenant's orders either.
    place(&other_shop, &mugs("2")).await;
    eventually(SOON, "its second order", async || {
        (frozen.orders().len() == 2).then_some(())
    })
    .await;
    assert_eq!(frozen.requests("GET").len(), 1);
}

#[db_test(either, settings = RUNNING)]
async fn the_sandboxs_staff_work_only_on_request_and_a_forgotten_order_is_not_checked(
    world: World,
) {
    let shop = client(&world, TENANT);
    connect_sandbox(&world, TENANT);

    let mut order_ids = Vec::new();
    for staff in ["nobody", "ship", "overcharge", "cancel"] {
        let mut order = mugs(staff);
        if staff != "nobody" {
            order["extensions"] = json!({"sandbox.staff": staff});
        }
        order_ids.push(place(&shop, &order).await);
    }
    for (order_id, expected) in order_ids.iter().zip([
        ("agrees", "confirmed", "open"),
        ("agrees", "confirmed", "shipped"),
        ("differs", "confirmed", "shipped"),
        ("agrees", "cancelled", "open"),
    ]) {
        wait_for_verdict(&shop, order_id, expected.0).await;
        let order = shop
            .get(&format!("/v1/orders/{order_id}"))
            .await
            .expect(200)
            .json();
        assert_eq!(
            (&order["status"], &order["fulfilment"]),
            (&json!(expected.1), &json!(expected.2))
        );
    }
    assert_eq!(open_issues(&world), ["net_sale_differs"]);

    let shipped = &order_ids[1];
    let payment = json!({"orderId": shipped, "amount": 20, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    let refund = json!({"orderId": shipped, "amount": 5, "currency": "EUR"});
    shop.post("/v1/refunds", "r", &refund).await.expect(201);
    let figures = &wait_for_verdict(&shop, shipped, "agrees").await["comparison"];
    assert_eq!(
        (&figures["erpNetSale"], &figures["erpNetPaid"]),
        (&json!("15"), &json!("15"))
    );
    let stored =
        format!("order_checks WHERE order_id = '{shipped}' AND comparison LIKE '%saleLine%'");
    assert_eq!(world.count(&stored), 1);
    assert_eq!(
        figures.get("shippedBefore"),
        None,
        "what only the next check needs is not published"
    );

    world.restart(RUNNING).await;
    let shop = shop.at(world.address());
    request_checks(&world, &["web/ship"]).await;
    wait_for_verdict(&shop, shipped, "not_checked").await;
    assert_eq!(open_issues(&world), ["net_sale_differs"]);
}
