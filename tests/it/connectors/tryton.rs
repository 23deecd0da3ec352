//! The Tryton gateway against a fake: how responses are classified at each step, and that an order
//! creates one sale.

use connector::erp::{Gateway, Listing, MessageType};
use connector::{Failure, Receipt};
use insta::{assert_compact_debug_snapshot, assert_snapshot};
use model::body::Body;
use model::json::parse;
use model::order::Order;
use order_service::connections::connection::Connection;
use serde_json::{Value, json};
use support::db_test;
use support::process;
use support::relay::{FAST, ManualRelay, SECRET, make_due, operation, order, outcomes, set};
use support::scripted::Action;
use support::snapshot::masked;
use support::tryton::{FakeTryton, OPTIONS};
use support::world::{TENANT, World};

use super::sales::{self, delivery, name_of, small, submit_order};

fn connection(tryton: &FakeTryton, options: &str) -> Connection {
    sales::connection("tryton", &tryton.url(), options)
}

fn gateway(tryton: &FakeTryton, options: &str) -> Box<dyn Gateway> {
    sales::gateway(&connection(tryton, options))
}

#[actix_web::test]
async fn a_sale_and_its_refund_get_their_own_day_in_the_shops_time_zone() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, r#"{"webShop":1,"timeZone":"Pacific/Honolulu"}"#);
    let order = json!({"customerId": "c", "currency": "EUR", "placedAt": "2026-02-21T08:00:00Z",
        "items": [{"sku": "ABC", "qty": 1, "unitPrice": "10", "taxes": [{"rate": 0}]}]});
    gateway
        .send(&delivery(MessageType::OrderCreated, "web/1", &order))
        .await
        .unwrap();
    let refund = json!({"refundId": "ref_1", "orderId": "ord_1", "amount": "4", "currency": "EUR"});
    gateway
        .send(&sales::refund("web/1", &order, &refund))
        .await
        .unwrap();
    let days: Vec<Value> = tryton
        .sales()
        .iter()
        .map(|sale| sale["sale_date"]["day"].clone())
        .collect();
    assert_eq!(days, [20, 1]);
}

#[actix_web::test]
async fn responses_are_classified_at_each_step() {
    let asked = [
        "GET sale.sale",
        "GET 1",
        "GET product.product",
        "GET party.party",
        "GET currency.currency",
    ];
    let questions = asked.into_iter().flat_map(|question| {
        [
            (question, Action::Page(401), "unauthorized"),
            (question, Action::Page(403), "misconfigured"),
            (question, Action::Page(404), "unreachable"),
            (question, Action::Page(302), "unreachable"),
            (question, Action::Reject, "misconfigured"),
            (question, Action::Page(400), "not delivered"),
            (question, Action::Page(500), "not delivered"),
            (question, Action::Page(503), "unavailable"),
            (question, Action::Page(429), "unavailable"),
            (question, Action::Garbage, "not delivered"),
            (question, Action::Error(200, "a gateway"), "not delivered"),
            (question, Action::Cut, "not delivered"),
        ]
    });
    let steps = [
        ("POST party.party", Action::Reject, "rejected"),
        ("POST party.party", Action::Page(400), "not delivered"),
        ("POST party.party", Action::Page(503), "not delivered"),
        ("POST party.party", Action::Cut, "not delivered"),
        ("POST party.party", Action::ExecuteThenCut, "not delivered"),
        ("POST sale.sale", Action::Reject, "rejected"),
        ("POST sale.sale", Action::Page(401), "unauthorized"),
        ("POST sale.sale", Action::Page(403), "misconfigured"),
        ("POST sale.sale", Action::Page(404), "unreachable"),
        ("POST sale.sale", Action::Page(301), "unreachable"),
        ("POST sale.sale", Action::Page(413), "unavailable"),
        ("POST sale.sale", Action::Page(421), "unavailable"),
        ("POST sale.sale", Action::Page(429), "unavailable"),
        (
            "POST sale.sale",
            Action::Error(408, "a gateway"),
            "unavailable",
        ),
        ("POST sale.sale", Action::Error(400, "a gateway"), "unknown"),
        ("POST sale.sale", Action::Page(400), "unknown"),
        ("POST sale.sale", Action::Page(500), "unknown"),
        ("POST sale.sale", Action::Page(503), "unknown"),
        ("POST sale.sale", Action::Garbage, "unknown"),
        ("POST sale.sale", Action::Error(200, "a gateway"), "unknown"),
        ("POST sale.sale", Action::Cut, "unknown"),
        ("POST sale.sale", Action::ExecuteThenCut, "unknown"),
    ];
    for (request, step, meaning) in questions.chain(steps) {
        let tryton = FakeTryton::start();
        tryton.script(request, &[step]);
        let gateway = gateway(&tryton, OPTIONS);
        let sent = delivery(MessageType::OrderCreated, "web/1", &small(2));
        let failure = gateway.send(&sent).await.expect_err("the step fails");
        assert_eq!(name_of(&failure), meaning, "{request} {step:?}: {failure}");
        assert!(
            tryton.requests("POST sale.sale") <= 1,
            "{request} {step:?}: nothing below the relay tries again"
        );
        let taken = gateway
            .send(&sent)
            .await
            .unwrap_or_else(|failure| panic!("{request} {step:?}: {failure}"));
        assert_eq!(
            taken.before,
            request == "POST sale.sale" && step == Action::ExecuteThenCut,
            "{request} {step:?}"
        );
        assert_eq!(
            (tryton.sales().len(), tryton.parties().len()),
            (1, 1),
            "{request} {step:?}"
        );
    }
}

#[actix_web::test]
async fn unique_violation_counts_as_already_delivered() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    let sent = delivery(MessageType::OrderCreated, "web/1", &small(2));
    gateway.send(&sent).await.expect("it is taken");
    // The first request has not committed when it is looked for, and has when the second wants to
    // be made.
    tryton.script("GET sale.sale", &[Action::NotFound]);
    let again = gateway.send(&sent).await.expect("it is there");
    assert!(again.before);
    assert_eq!(
        (tryton.sales().len(), tryton.requests("POST sale.sale")),
        (1, 2)
    );
    // A look that fails after the rejection says nothing against the order, and nothing for it.
    tryton.script("GET sale.sale", &[Action::NotFound, Action::Cut]);
    let unsure = gateway.send(&sent).await;
    assert!(
        matches!(unsure, Err(Failure::NotDelivered(_))),
        "{unsure:?}"
    );
}

#[actix_web::test]
async fn catalogue_is_refetched_after_a_rejection() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    tryton.script("POST sale.sale", &[Action::Execute, Action::Reject]);
    for (reference, expected) in [
        ("web/1", (true, 1)),
        ("web/2", (false, 1)),
        ("web/2", (true, 2)),
    ] {
        let told = gateway
            .send(&delivery(MessageType::OrderCreated, reference, &small(2)))
            .await;
        assert_eq!(
            (told.is_ok(), tryton.requests("GET product.product")),
            expected
        );
    }
}

#[actix_web::test]
async fn missing_permission_does_not_reject_the_order() {
    let tryton = FakeTryton::start();
    tryton.forbid();
    let gateway = gateway(&tryton, OPTIONS);
    let sent = delivery(MessageType::OrderCreated, "web/1", &small(2));
    let failure = gateway.ping(sent.now).await.unwrap_err();
    assert_compact_debug_snapshot!(failure, @r#"Misconfigured("the API user may not create sale.sale; add the group Sales to it")"#);
    assert_eq!(gateway.send(&sent).await, Err(failure));
}

#[actix_web::test]
async fn different_sale_with_our_reference_is_a_conflict() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    let two_lines = json!({"customerId": "cus_1", "currency": "EUR",
        "items": [{"sku": "ABC", "qty": 1, "total": "10"}, {"sku": "TEE", "qty": 1, "total": "5"}]});
    gateway
        .send(&delivery(MessageType::OrderCreated, "web/1", &two_lines))
        .await
        .expect("it is taken");
    let dearer = json!({"customerId": "cus_1", "currency": "EUR",
        "items": [{"sku": "ABC", "qty": 1, "total": "10"}, {"sku": "TEE", "qty": 1, "total": "5.13"}]});
    let mut conflicts = Vec::new();
    for other in [small(2), dearer] {
        let sent = delivery(MessageType::OrderCreated, "web/1", &other);
        for failure in [
            gateway.send(&sent).await.map(drop),
            gateway.find(&sent).await.map(drop),
        ] {
            let Err(Failure::Conflict(said)) = failure else {
                panic!("{failure:?}")
            };
            conflicts.push(said);
        }
    }
    assert_snapshot!(conflicts.join("\n"), @"
    the ERP's sales order (id 1) has 2 lines, ours are 1
    the ERP's sales order (id 1) has 2 lines, ours are 1
    the ERP's sales order (id 1) has a total of 15, ours is 15.13
    the ERP's sales order (id 1) has a total of 15, ours is 15.13
    ");
    tryton.change(0, "currency", json!({"id": 2, "code": "USD"}));
    let failure = gateway
        .find(&delivery(MessageType::OrderCreated, "web/1", &two_lines))
        .await;
    assert_compact_debug_snapshot!(failure, @r#"Err(Conflict("the ERP's sales order (id 1) has currency USD, ours is EUR"))"#);
}

#[actix_web::test]
async fn sale_advances_to_its_target_or_reports_why_not() {
    for (options, state, number) in [
        (r#"{"webShop":1,"target":"draft"}"#, "draft", Some("id 1")),
        (
            r#"{"webShop":1,"target":"quotation"}"#,
            "quotation",
            Some("S1"),
        ),
        (OPTIONS, "processing", Some("S1")),
    ] {
        let tryton = FakeTryton::start();
        let gateway = gateway(&tryton, options);
        let sent = delivery(MessageType::OrderCreated, "web/1", &small(2));
        gateway.send(&sent).await.expect("it is taken");
        assert_eq!(
            gateway.advance(&sent).await,
            Ok(number.map(str::to_owned)),
            "{options}"
        );
        assert_eq!(tryton.sales()[0]["state"], state, "{options}");
    }
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    let sent = delivery(MessageType::OrderCreated, "web/1", &small(2));
    gateway.send(&sent).await.expect("it is taken");
    tryton.script("POST quote", &[Action::Reject]);
    let stopped = gateway.advance(&sent).await;
    assert_compact_debug_snapshot!(stopped, @r#"Err(Conflict("the ERP has the sales order (id 1, draft) but won't quote it: Nein."))"#);
    // A proxy says this during a deploy.
    tryton.script("POST quote", &[Action::Page(404)]);
    assert!(matches!(
        gateway.advance(&sent).await,
        Err(Failure::NotDelivered(_))
    ));
    // A lost answer to a button is an unknown outcome; the next look sees how far it came.
    tryton.script("POST quote", &[Action::ExecuteThenCut]);
    assert!(matches!(
        gateway.advance(&sent).await,
        Err(Failure::Unknown(_))
    ));
    assert_eq!(gateway.advance(&sent).await, Ok(Some("S1".to_owned())));
    // Somebody else pressed the button between the look and us.
    tryton.change(0, "state", json!("cancelled"));
    assert!(matches!(
        gateway.advance(&sent).await,
        Err(Failure::Conflict(_))
    ));
}

#[actix_web::test]
async fn price_precision_error_becomes_a_rounding_line() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    let order = json!({"customerId": "c", "currency": "EUR", "pricesIncludeTax": true, "totals": {"gross": "297"},
        "items": [{"sku": "ABC", "qty": 300, "unitPrice": "0.99", "taxes": [{"rate": 19}]}]});
    let sent = delivery(MessageType::OrderCreated, "web/1", &order);
    gateway.send(&sent).await.expect("it is taken");
    tryton.script("PUT 1", &[Action::ExecuteThenCut]);
    assert!(matches!(
        gateway.advance(&sent).await,
        Err(Failure::Unknown(_))
    ));
    gateway.advance(&sent).await.expect("it is confirmed");
    let sale = &tryton.sales()[0];
    assert_eq!(
        (&sale["total_amount"]["decimal"], &sale["state"]),
        (&json!("297.00"), &json!("processing"))
    );
    let lines: Vec<_> = sale["sent_lines"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|line| &line["unit_price"]["decimal"])
        .collect();
    assert_eq!(lines, ["0.8319", "0.01"]);
}

#[actix_web::test]
async fn refund_creates_one_negative_sale() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    let order = json!({"customerId": "c", "currency": "EUR", "pricesIncludeTax": true, "totals": {"gross": "59.97"},
        "items": [{"lineId": "1", "sku": "TEE", "qty": 3, "total": "59.97", "taxes": [{"rate": 19}]}]});
    let sent = delivery(MessageType::OrderCreated, "web/1", &order);
    gateway.send(&sent).await.expect("it is taken");
    let back = json!({"refundId": "ref_1", "orderId": "o", "amount": "19.99", "currency": "EUR", "items": [{"lineId": "1", "qty": 1}]});
    let back = sales::refund("web/1", &order, &back);
    for lost in ["POST sale.sale", "POST quote", "POST confirm"] {
        assert_eq!(gateway.find(&back).await, Ok(None), "{lost}");
        tryton.script(lost, &[Action::ExecuteThenCut]);
        assert!(
            matches!(gateway.send(&back).await, Err(Failure::Unknown(_))),
            "{lost}"
        );
    }
    assert!(
        gateway
            .find(&back)
            .await
            .is_ok_and(|found| found.is_some_and(|taken| taken.before))
    );
    let sale = tryton.sales().pop().expect("it is there");
    assert_eq!(
        (tryton.sales().len(), &sale["origin"], &sale["web_id"]),
        (2, &json!("sale.sale,1"), &json!("refund:ref_1"))
    );
    assert_eq!(
        (&sale["total_amount"]["decimal"], &sale["party"]),
        (&json!("-19.99"), &tryton.sales()[0]["party"])
    );
    assert_eq!(
        sale["sent_lines"][0]["product"],
        Value::Null,
        "nothing comes back into the stock by itself"
    );
    // A comparison does not take it for an order.
    let Ok(Listing::Page { orders, .. }) = gateway.list(sent.now, None).await else {
        panic!("it can list")
    };
    assert_eq!(
        orders
            .iter()
            .map(|order| order.reference.as_str())
            .collect::<Vec<_>>(),
        ["web/1"]
    );
}

#[actix_web::test]
async fn late_cancellation_is_rejected_and_payment_is_noted_once() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    let cancel = |reference| delivery(MessageType::OrderCancelled, reference, &Value::Null);
    assert_eq!(
        gateway.send(&cancel("web/1")).await,
        Ok(Receipt::NOTHING_TO_CANCEL)
    );
    let sent = delivery(MessageType::OrderCreated, "web/1", &small(2));
    gateway.send(&sent).await.expect("it is taken");
    let paid = json!({"paymentId": "pay_1", "amount": "19", "currency": "EUR", "method": "card"});
    let payment = delivery(MessageType::PaymentReceived, "web/1", &paid);
    assert_eq!(gateway.find(&payment).await, Ok(None));
    tryton.script("POST ir.note", &[Action::ExecuteThenCut]);
    assert!(matches!(
        gateway.send(&payment).await,
        Err(Failure::Unknown(_))
    ));
    assert!(
        gateway
            .find(&payment)
            .await
            .is_ok_and(|found| found.is_some_and(|taken| taken.before))
    );
    assert!(gateway.send(&payment).await.is_ok_and(|taken| taken.before));
    // It reads, and its commits hang: the first request for another payment may be among them.
    tryton.script("PUT 1", &[Action::Cut, Action::Page(403)]);
    let mut again = delivery(
        MessageType::PaymentReceived,
        "web/1",
        &json!({"paymentId": "pay_2", "amount": "1", "currency": "EUR", "method": "card"}),
    );
    (again.number, again.message_id, again.settled_at) = (2, "msg_2".to_owned(), Some(again.now));
    assert!(matches!(
        gateway.send(&again).await,
        Err(Failure::NotDelivered(_))
    ));
    assert_eq!(tryton.notes().len(), 1);
    assert_eq!(
        (gateway.send(&again).await.is_ok(), tryton.notes().len()),
        (true, 2),
        "a proxy may forbid PUT"
    );
    gateway.advance(&sent).await.expect("it is confirmed");
    let too_late = gateway.send(&cancel("web/1")).await;
    assert_compact_debug_snapshot!(too_late, @r#"Err(Rejected("the sale S1 is processing in the ERP"))"#);
    // Staff confirm it concurrently: Tryton rejects the cancellation, and the state shows why.
    gateway
        .send(&delivery(MessageType::OrderCreated, "web/2", &small(2)))
        .await
        .expect("it is taken");
    tryton.script("POST cancel", &[Action::Reject]);
    let rejected = gateway.send(&cancel("web/2")).await;
    assert_compact_debug_snapshot!(rejected, @r#"Err(Rejected("the sale id 2 is draft in the ERP: Nein."))"#);
    // A page before Tryton says "not found" of a sale that is there.
    tryton.script("POST cancel", &[Action::Page(404)]);
    assert!(matches!(
        gateway.send(&cancel("web/2")).await,
        Err(Failure::NotDelivered(_))
    ));
    assert_eq!(gateway.send(&cancel("web/2")).await, Ok(Receipt::CANCELLED));
}

#[actix_web::test]
async fn parties_and_addresses_are_created_once() {
    let tryton = FakeTryton::start();
    let gateway = gateway(&tryton, OPTIONS);
    let with = |customer: &str, city: &str| {
        json!({"customerId": customer, "channel": "web", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}],
            "shippingAddress": {"firstName": "Ada", "lastName": "L", "lines": ["Weg 1", " Hof "], "city": city, "country": "DE"}})
    };
    let orders = [
        with("1", "Köln"),
        with("1", "Köln"),
        with("1", "Bonn"),
        with("2/3", "Köln"),
        json!({"customer": {"guest": true, "email": "a@example.org"}, "currency": "EUR", "items": [{"sku": "ABC", "qty": 1}]}),
    ];
    for (number, body) in orders.iter().enumerate() {
        let sent = delivery(MessageType::OrderCreated, &format!("web/{number}"), body);
        gateway
            .send(&sent)
            .await
            .unwrap_or_else(|failure| panic!("{number}: {failure}"));
    }
    let parties = tryton.parties();
    let seen: Vec<(&Value, usize)> = parties
        .iter()
        .map(|party| {
            (
                &party["code"],
                party["addresses"].as_array().map_or(0, Vec::len),
            )
        })
        .collect();
    assert_eq!(
        seen,
        [
            (&json!("1-C-web/1"), 2),
            (&json!("1-C-web/2%2F3"), 1),
            (&json!("1-G-web/4"), 1)
        ]
    );
    let places: Vec<Value> = tryton
        .sales()
        .iter()
        .map(|sale| sale["shipment_address"].clone())
        .collect();
    assert_eq!(places, [101, 101, 102, 201, 301].map(|id| json!(id)));
    assert_eq!(
        parties[0]["addresses"][0]["street_unstructured"],
        "Weg 1\nHof"
    );
}

/// Connects the tenant to this Tryton.
fn connect(world: &World, tryton: &FakeTryton) -> ManualRelay {
    set(world, &connection(tryton, OPTIONS));
    ManualRelay::new(world, &[])
}

/// Lets the order that stands be one that older rules took: its note is longer than any is today,
/// it says what nobody may say now, and it lacks what is required. Returns the order as it waits
/// for the ERP.
fn age(world: &World) -> Value {
    let long = format!(r#""note":"{}","priority":"high""#, "x".repeat(6_000));
    for (table, column) in [
        ("orders", "document"),
        ("order_lines", "document"),
        ("outbox", "payload"),
    ] {
        world.database().execute(&format!(
            r#"UPDATE {table} SET {column} = REPLACE(REPLACE({column}, '"note":"-"', '{long}'), ',"value":"-"', '')"#
        ));
    }
    let payload = world.rows("SELECT payload FROM outbox")[0]["payload"]
        .as_str()
        .expect("a text")
        .to_owned();
    serde_json::from_str::<Value>(&payload).expect("a message is JSON")["order"].clone()
}

#[db_test(either)]
async fn order_stored_under_older_rules_is_still_usable(world: World) {
    let tryton = FakeTryton::start();
    let shop = world.caller(
        TENANT,
        "shop",
        &["orders:write", "orders:read", "messages:write"],
    );
    let relay = connect(&world, &tryton);
    let sent = json!({"customer": {"email": "a@shop.example"}, "currency": "EUR", "note": "-",
        "items": [{"sku": "ABC", "qty": 2, "attributes": [{"name": "Gift", "value": "-"}]}]});
    let (order_id, _) = submit_order(&shop, "k1", &sent).await;
    let aged = age(&world);
    let violations = Order::parse(&parse(aged.to_string().as_bytes()).expect("JSON"))
        .expect_err("it breaks the rules");
    let pointers: Vec<&str> = violations
        .iter()
        .map(|violation| violation.pointer.as_str())
        .collect();
    assert_eq!(
        pointers,
        ["/items/0/attributes/0/value", "/note", "/priority"]
    );

    relay.drain(&world).await;
    let shown = order(&shop, &order_id).await;
    assert_eq!(
        (&shown["status"], &shown["erpReference"]),
        (&json!("confirmed"), &json!("S1"))
    );
    assert_eq!(
        (&shown["note"], &shown["priority"], &shown["items"]),
        (&aged["note"], &json!("high"), &aged["items"])
    );
    assert_eq!(
        (tryton.sales().len(), &tryton.sales()[0]["comment"]),
        (1, &aged["note"])
    );
    assert_eq!(tryton.sales()[0]["sent_lines"][0]["note"], "Gift: ");
    let mail = json!({"orderId": order_id, "template": "order-confirmation"});
    shop.post("/v1/messages", "k2", &mail).await.expect(201);
}

#[db_test(either)]
async fn lost_response_creates_one_sale(world: World) {
    let tryton = FakeTryton::start();
    let shop = world.caller(
        TENANT,
        "shop",
        &["orders:write", "orders:read", "operations:read"],
    );
    let relay = connect(&world, &tryton);
    let with_id = |id: &str, sku: &str| json!({"customerId": "cus_1", "items": [{"sku": sku, "qty": 2}], "currency": "EUR", "channel": "web", "externalOrderId": id});
    tryton.script("POST sale.sale", &[Action::ExecuteThenCut]);
    let (order_id, operation_id) = submit_order(&shop, "k1", &with_id("1", "ABC")).await;
    relay.drain(&world).await;
    let (done, known) = (
        operation(&shop, &operation_id).await,
        order(&shop, &order_id).await,
    );
    assert_eq!(
        (&done["status"], outcomes(&done)),
        (
            &json!("succeeded"),
            vec!["unknown".to_owned(), "already_there".to_owned()]
        )
    );
    assert_eq!(
        (&known["status"], &known["erpReference"]),
        (&json!("confirmed"), &json!("S1"))
    );
    assert_eq!(
        (tryton.sales().len(), &tryton.sales()[0]["state"]),
        (1, &json!("processing"))
    );

    let (order_id, operation_id) = submit_order(&shop, "k2", &with_id("2", "NOPE")).await;
    relay.drain(&world).await;
    let (done, known) = (
        operation(&shop, &operation_id).await,
        order(&shop, &order_id).await,
    );
    assert_eq!(
        (&done["status"], &known["status"]),
        (&json!("failed"), &json!("rejected"))
    );
    assert_snapshot!(done["erp"]["attempts"][0]["detail"].as_str().unwrap(), @"item 1: unknown SKU NOPE: the ERP has no product with this code");
    assert_eq!(tryton.sales().len(), 1);
}

#[db_test(either)]
async fn long_order_is_not_resent_within_the_settle_window(world: World) {
    let tryton = FakeTryton::start();
    let shop = world.caller(
        TENANT,
        "shop",
        &["orders:write", "orders:read", "operations:read"],
    );
    set(&world, &connection(&tryton, OPTIONS));
    let relay = ManualRelay::new(&world, &[("ORDERS_ERP_SETTLE", "1h")]);
    for (lines, sent) in [(99, 2), (100, 3)] {
        let order = json!({"customerId": "c", "currency": "EUR", "items": vec![json!({"sku": "ABC", "qty": 1}); lines]});
        tryton.script("POST sale.sale", &[Action::Cut]);
        let (_, operation_id) = submit_order(&shop, &format!("{lines}"), &order).await;
        relay.step().await;
        make_due(&world);
        relay.step().await;
        assert_eq!(tryton.requests("POST sale.sale"), sent, "{lines}");
        let seen = outcomes(&operation(&shop, &operation_id).await).join(" ");
        assert_eq!(
            seen,
            if lines == 99 {
                "unknown delivered"
            } else {
                "unknown unknown"
            }
        );
    }
}

#[db_test(either)]
async fn a_connection_to_tryton_is_set_and_checked(world: World) {
    let tryton = FakeTryton::start();
    world.shop();
    let settings = [SECRET, FAST[0]];
    let run = |arguments: &[&str]| {
        let output = process::run(world.database().url(), arguments, &settings);
        let text = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8(text).expect("it is text"),
        )
    };
    let url = tryton.url();
    let set = [
        "erp",
        "set",
        "--tenant",
        TENANT,
        "--kind",
        "tryton",
        "--url",
        &url,
        "--secret-env",
        SECRET.0,
    ];
    let (done, said) = run(&set);
    assert!(!done && said.contains("--web-shop"), "{said}");
    let full = [
        "--web-shop",
        "1",
        "--target",
        "draft",
        "--tax",
        "7=2",
        "--tax",
        "DE:7=3",
        "--unit",
        "XBX=4",
        "--shipping-sku",
        "SHIPPING",
    ];
    let (done, said) = run(&[&set[..], &full].concat());
    assert!(done, "{said}");
    assert_snapshot!(masked(said), @"
    tenant 'acme' is connected to 'tryton'; 0 messages are pending
    restart the service if it was already running when ORDERS_SECRET_HOOK was set
    ");
    let options = r#"{"webShop":1,"target":"draft","payments":"note","units":{"XBX":4},"taxes":{"7":2,"DE:7":3},"skus":{"shipping":"SHIPPING"}}"#;
    let rows = format!("{:?}", world.rows("SELECT options FROM connections"));
    assert!(
        rows.contains(&format!("{options:?}")) || rows.contains(options),
        "{rows}"
    );
    let (done, said) = run(&["erp", "check", "--tenant", TENANT]);
    assert!(done, "{said}");
    assert_snapshot!(said, @"Tryton is reachable: web shop 'Shop' of Acme, and the key may write sales");
    tryton.script(
        "GET 1",
        &[Action::Page(401), Action::Page(404), Action::Page(500)],
    );
    let mut messages = Vec::new();
    for _ in 0..3 {
        let (done, said) = run(&["erp", "check", "--tenant", TENANT]);
        assert!(!done && !said.contains(SECRET.1), "{said}");
        messages.push(said);
    }
    assert_snapshot!(messages.concat(), @"
    order-service: the ERP rejected the API key in ORDERS_SECRET_HOOK; create and validate one in Tryton (application 'rest')
    order-service: there is no web shop 1; the API user sees 1 'Shop'
    order-service: the ERP returned 500; is the database up, and are its modules sale and web_shop activated?
    ");
}
