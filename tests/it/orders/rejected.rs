//! An order that the ERP rejected needs attention until it is re-exported, cancelled or resolved.

use insta::assert_snapshot;
use reqwest::Method;
use serde_json::{Value, json};

use crate::desk::repairs::Operator;
use crate::issues::list;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::http::{Caller, Response, send};
use support::relay::{ManualRelay, create, operation, order, shop_with};
use support::snapshot::masked;
use support::world::World;

/// An order that the ERP rejected, with a payment that waits for it: the order, its operation, and
/// that of the payment.
async fn rejected(
    world: &World,
    erp: &FakeErp,
    relay: &ManualRelay,
) -> (Caller, String, String, String) {
    let shop = shop_with(world, erp, "lookup");
    erp.script(&[Step::Status(422)]);
    let (order_id, operation_id) = create(&shop, "1").await;
    let payment = json!({"orderId": order_id, "amount": "5", "currency": "EUR", "method": "card"});
    let payment = shop
        .post("/v1/payments", "p", &payment)
        .await
        .expect(201)
        .json();
    relay.drain(world).await;
    assert_eq!(order(&shop, &order_id).await["status"], "rejected");
    assert_eq!(
        list(&shop).await.len(),
        1,
        "the order, without the payment behind it"
    );
    (
        shop,
        order_id,
        operation_id,
        payment["operationId"].as_str().expect("an id").to_owned(),
    )
}

async fn put_again(shop: &Caller, order_id: &str, tag: &str) -> Response {
    let body = json!({
        "customerId": "cus_123", "items": [{"sku": "ABC", "qty": 2}], "currency": "EUR", "channel": "web", "externalOrderId": "1",
    });
    let request = shop.request(Method::PUT, &format!("/v1/orders/{order_id}"));
    send(
        request
            .header("Idempotency-Key", format!("put-{tag}"))
            .header("If-Match", tag)
            .json(&body),
    )
    .await
}

async fn decide(shop: &Caller, operation_id: &str, what: &str, body: Value) -> Response {
    shop.post(
        &format!("/v1/operations/{operation_id}/{what}"),
        &format!("{what}-{operation_id}"),
        &body,
    )
    .await
}

#[db_test(either)]
async fn put_reexports_rejected_order(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let (shop, order_id, rejected, payment) = rejected(&world, &erp, &relay).await;
    assert_eq!(
        put_again(&shop, &order_id, "\"1\"")
            .await
            .expect(412)
            .error(),
        "PreconditionFailed"
    );
    let put = put_again(&shop, &order_id, "*").await.expect(200).json();
    assert_eq!(put["status"], "accepted");
    assert_eq!(list(&shop).await, Vec::<Value>::new());
    relay.drain(&world).await;
    assert_eq!((erp.orders().len(), erp.payments().len()), (1, 1));
    for (operation_id, status) in [
        (put["operationId"].as_str().expect("an id"), "succeeded"),
        (&rejected, "failed"),
        (&payment, "succeeded"),
    ] {
        assert_eq!(operation(&shop, operation_id).await["status"], status);
    }
    // Now it is what was wanted, and nothing is sent.
    assert_eq!(put_again(&shop, &order_id, "\"2\"").await.status, 200);
    assert_eq!(relay.step().await, 0);
}

#[db_test(either)]
async fn retry_reexports_under_a_new_operation(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let (shop, order_id, rejected, _) = rejected(&world, &erp, &relay).await;
    let before = operation(&shop, &rejected).await;
    erp.script(&[Step::Status(422)]);
    let again = decide(&shop, &rejected, "retry", json!({}))
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&again["status"], &again["targetOperationId"]),
        (&json!("processing"), &json!(rejected))
    );
    let again = again["operationId"].as_str().expect("an id").to_owned();
    assert_eq!(operation(&shop, &again).await["status"], "processing");
    relay.drain(&world).await;
    // The ERP rejects it once more: that is a new matter to decide, and the old one is decided.
    let listed = list(&shop).await;
    assert!(
        listed.iter().any(
            |issue| issue["code"] == "order_rejected" && issue["operationId"] == again.as_str()
        ),
        "{listed:#?}"
    );
    let late = shop
        .post(
            &format!("/v1/operations/{rejected}/retry"),
            "late",
            &json!({}),
        )
        .await
        .expect(409);
    assert_eq!(late.error(), "OperationNotUnresolved");
    decide(&shop, &again, "retry", json!({})).await.expect(200);
    relay.drain(&world).await;
    assert_eq!(
        (
            order(&shop, &order_id).await["status"].clone(),
            erp.orders().len(),
            erp.payments().len()
        ),
        (json!("confirmed"), 1, 1)
    );
    assert_eq!(list(&shop).await, Vec::<Value>::new());
    let after = operation(&shop, &rejected).await;
    assert_eq!(
        (&after["error"], &after["completedAt"]),
        (&before["error"], &before["completedAt"]),
        "a final state never changes"
    );
    assert_eq!(world.count("audit_log"), 2);
}

#[db_test(either)]
async fn cancel_closes_rejected_order_and_held_back_messages(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let (shop, order_id, _, payment) = rejected(&world, &erp, &relay).await;
    let cancelled = shop
        .post(&format!("/v1/orders/{order_id}/cancel"), "c", &json!({}))
        .await
        .expect(200)
        .json();
    assert_eq!(cancelled["status"], "cancelled");
    assert_eq!(operation(&shop, &payment).await["error"], "OrderWithdrawn");
    assert_eq!(
        (
            list(&shop).await,
            relay.step().await,
            erp.requests("POST").len()
        ),
        (Vec::<Value>::new(), 0, 1)
    );
}

#[db_test(either)]
async fn operator_abandons_or_confirms_rejected_order(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let (shop, order_id, rejected, _) = rejected(&world, &erp, &relay).await;
    decide(
        &shop,
        &rejected,
        "resolve",
        json!({"outcome": "delivered", "erpReference": "SO-9"}),
    )
    .await
    .expect(200);
    let sold = order(&shop, &order_id).await;
    assert_eq!(
        (&sold["status"], &sold["erpReference"]),
        (&json!("confirmed"), &json!("SO-9"))
    );
    relay.drain(&world).await;
    assert_eq!(
        (list(&shop).await, erp.payments().len()),
        (Vec::<Value>::new(), 1)
    );

    erp.script(&[Step::Status(422)]);
    let (other, operation_id) = create(&shop, "2").await;
    relay.drain(&world).await;
    decide(
        &shop,
        &operation_id,
        "resolve",
        json!({"outcome": "abandoned", "reason": "a test"}),
    )
    .await
    .expect(200);
    assert_eq!(
        (
            order(&shop, &other).await["status"].clone(),
            list(&shop).await
        ),
        (json!("rejected"), Vec::<Value>::new())
    );
    assert_eq!(
        operation(&shop, &operation_id).await["error"],
        "RejectedByErp"
    );
    let late = shop
        .post(&format!("/v1/orders/{other}/cancel"), "c", &json!({}))
        .await
        .expect(409);
    assert_eq!(late.error(), "OrderNotCancellable");
}

/// Its refund was withdrawn with it, so the ERP would get too high a sale.
#[db_test(either)]
async fn an_abandoned_order_is_never_exported_again(world: World) {
    let erp = FakeErp::start();
    let relay = ManualRelay::new(&world, &[]);
    let (shop, order_id, rejected, _) = rejected(&world, &erp, &relay).await;
    shop.post(
        "/v1/refunds",
        "r",
        &json!({"orderId": order_id, "amount": "2", "currency": "EUR"}),
    )
    .await
    .expect(201);
    decide(
        &shop,
        &rejected,
        "resolve",
        json!({"outcome": "abandoned", "reason": "a test"}),
    )
    .await
    .expect(200);

    assert_eq!(
        put_again(&shop, &order_id, "*").await.expect(409).error(),
        "OrderNotReplaceable"
    );
    let version = world.rows("SELECT version FROM orders")[0]["version"].to_string();
    let form = [
        ("kind", "shipping"),
        ("version", &version),
        ("lastName", "Novak"),
        ("lines", "Markt 1"),
        ("postalCode", "53111"),
        ("city", "Bonn"),
        ("country", "DE"),
    ];
    let page = Operator::new(&world)
        .await
        .post(&format!("/desk/orders/{order_id}/address"), &form)
        .await
        .expect(409)
        .text();
    assert_snapshot!(masked(html::text(&page, "main p")), @"
    An operator has already abandoned the order, and the ERP does not have it.
    Go back and reload the page to see the current state.
    Back to the desk
    Trace ID [id]
    ");

    relay.drain(&world).await;
    assert_eq!(order(&shop, &order_id).await["status"], "rejected");
    assert_eq!(erp.requests("POST").len(), 1);
}

/// The codes of all open issues.
async fn issue_codes(shop: &Caller) -> Value {
    let page = shop.get("/v1/issues").await.expect(200).json();
    let issues = page["issues"].as_array().expect("a page has entries");
    issues.iter().map(|issue| issue["code"].clone()).collect()
}

/// Creates an order that the ERP rejects, and then pays it. Returns the order's id, the id of its
/// operation and that of the payment's operation.
async fn pay_after_rejection(
    world: &World,
    shop: &Caller,
    erp: &FakeErp,
    relay: &ManualRelay,
) -> (String, String, String) {
    erp.script(&[Step::Status(422)]);
    let (order_id, export) = create(shop, "1").await;
    relay.drain(world).await;

    let payment = json!({
        "orderId": order_id, "amount": "5", "currency": "EUR", "method": "card", "reference": "pi_1",
    });
    let paid = shop.post("/v1/payments", "p", &payment).await.expect(201);
    relay.drain(world).await;
    assert_eq!(erp.requests("POST").len(), 1, "the payment is held back");
    assert_eq!(issue_codes(shop).await, json!(["order_rejected"]));

    let payment = paid.json()["operationId"].take();
    (
        order_id,
        export,
        payment.as_str().expect("an id").to_owned(),
    )
}

#[db_test(either)]
async fn money_for_a_rejected_order_follows_the_corrected_order(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, _, payment) = pay_after_rejection(&world, &shop, &erp, &relay).await;

    put_again(&shop, &order_id, "*").await.expect(200);
    relay.drain(&world).await;

    assert_eq!((erp.orders().len(), erp.payments().len()), (1, 1));
    assert_eq!(operation(&shop, &payment).await["status"], "succeeded");
    assert_eq!(issue_codes(&shop).await, json!([]));
}

#[db_test]
async fn a_held_back_payment_is_listed_under_its_status(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, _, payment) = pay_after_rejection(&world, &shop, &erp, &relay).await;
    let processing = async || {
        let page = shop.get("/v1/operations?status=processing").await;
        let page = page.expect(200).json();
        let listed = page["operations"].as_array().expect("a list").iter();
        listed
            .map(|one| one["operationId"].clone())
            .collect::<Value>()
    };

    assert_eq!(operation(&shop, &payment).await["status"], "processing");
    assert_eq!(processing().await, json!([payment]));

    put_again(&shop, &order_id, "*").await.expect(200);
    relay.drain(&world).await;
    assert_eq!(processing().await, json!([]));
}

#[db_test(either)]
async fn cancelling_a_rejected_order_asks_for_its_payment_back(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, _, payment) = pay_after_rejection(&world, &shop, &erp, &relay).await;

    let path = format!("/v1/orders/{order_id}/cancel");
    shop.post(&path, "c", &json!({})).await.expect(200);

    assert_eq!(issue_codes(&shop).await, json!(["paid_not_refunded"]));
    assert_eq!(operation(&shop, &payment).await["error"], "OrderWithdrawn");
    assert_eq!(relay.step().await, 0);
}

#[db_test(either)]
async fn abandoning_a_rejected_order_asks_for_its_payment_back(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, export, payment) = pay_after_rejection(&world, &shop, &erp, &relay).await;

    let abandon = json!({"outcome": "abandoned", "reason": "a test"});
    decide(&shop, &export, "resolve", abandon).await.expect(200);

    assert_eq!(issue_codes(&shop).await, json!(["paid_not_refunded"]));
    assert_eq!(order(&shop, &order_id).await["balance"]["owed"], "5");
    assert_eq!(operation(&shop, &payment).await["error"], "Abandoned");

    let further = json!({"orderId": order_id, "amount": "1", "currency": "EUR", "method": "card"});
    let further = shop.post("/v1/payments", "further", &further).await;
    assert_eq!(further.expect(409).error(), "OrderClosed");

    let refund = json!({"orderId": order_id, "amount": "5", "currency": "EUR"});
    shop.post("/v1/refunds", "r", &refund).await.expect(201);
    assert_eq!(issue_codes(&shop).await, json!([]));
    assert_eq!(relay.step().await, 0);
}
