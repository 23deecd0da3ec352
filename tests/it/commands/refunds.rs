//! Refunds are recorded once, added to the order's refunded amount, and capped by its total or paid
//! amount.

use insta::assert_snapshot;
use serde_json::{Value, json};

use crate::commands::payments::{order, pay};
use crate::commands::stock::{assert_replay, without_request};
use support::db_test;
use support::http::{Caller, Response};
use support::orders::with;
use support::world::World;

/// An application of the tenant of `World::shop` that tells of payments and refunds.
fn teller(world: &World) -> Caller {
    world.caller("acme", "teller", &["payments:write", "payments:read"])
}

/// Tells of a refund in EUR.
async fn refund(
    caller: &Caller,
    key: &str,
    order_id: &str,
    amount: &str,
    external_id: Option<&str>,
) -> Response {
    let body = json!({"orderId": order_id, "amount": amount, "currency": "EUR", "externalRefundId": external_id});
    caller.post("/v1/refunds", key, &body).await
}

/// The `ETag` of an order, and what was refunded of it.
async fn state(world: &World, order_id: &str) -> (String, Value) {
    let read = world
        .shop()
        .get(&format!("/v1/orders/{order_id}"))
        .await
        .expect(200);
    (
        read.header("etag")
            .expect("an order has a version")
            .to_owned(),
        read.json()["refundedAmount"].clone(),
    )
}

#[db_test]
async fn a_refund_is_stored_with_its_lines_and_updates_the_order(world: World) {
    let teller = teller(&world);
    let body = with(
        &json!({"items": [{"lineId": "1", "sku": "ABC", "qty": 2}], "currency": "EUR", "totals": {"gross": "39.90"}}),
    );
    let made = world
        .shop()
        .post("/v1/orders", "o1", &body)
        .await
        .expect(201)
        .json();
    let order_id = made["orderId"].as_str().expect("an id");
    let before = state(&world, order_id).await;
    assert_eq!(before.1, "0");
    let body = json!({"orderId": order_id, "amount": "19.950", "currency": "eur", "externalRefundId": "87",
        "reason": "Broken", "items": [{"lineId": "1", "qty": 1, "amount": "19.95"}],
        "refundedAt": "2026-03-09T11:00:00+01:00"});
    let refunded = teller.post("/v1/refunds", "r1", &body).await.expect(201);
    let answer = refunded.json();
    let path = format!(
        "/v1/refunds/{}",
        answer["refundId"].as_str().expect("an id")
    );
    assert_eq!(
        (refunded.header("location"), &answer["status"]),
        (Some(path.as_str()), &json!("refunded"))
    );

    let after = state(&world, order_id).await;
    assert_eq!(after.1, "19.95");
    assert_ne!(after.0, before.0);
    let mut read = teller.get(&path).await.expect(200).json();
    read.as_object_mut()
        .expect("a refund is an object")
        .remove("createdAt")
        .expect("it has a time");
    let operation = answer["operationId"].as_str().expect("an id");
    assert_eq!(
        read,
        json!({"refundId": answer["refundId"], "status": "refunded", "operationId": operation, "orderId": order_id,
            "amount": "19.95", "currency": "EUR", "externalRefundId": "87", "reason": "Broken",
            "creditedAmount": "19.95", "repaidAmount": "0",
            "items": [{"lineId": "1", "qty": "1", "amount": "19.95"}], "refundedAt": "2026-03-09T10:00:00Z",
            "links": {"self": path, "order": format!("/v1/orders/{order_id}"), "operation": format!("/v1/operations/{operation}")}})
    );

    refund(&teller, "r2", order_id, "9.95", Some("88"))
        .await
        .expect(201);
    assert_replay(
        &teller.post("/v1/refunds", "r1", &body).await.expect(201),
        &refunded,
    );
    assert_eq!(
        world.rows("SELECT refunded_amount, version FROM orders"),
        [json!({"refunded_amount": "29.9", "version": 3})]
    );
    assert_eq!(world.count("refunds"), 2);
}

#[db_test]
async fn a_refund_cancels_an_order_of_which_nothing_is_left_and_nothing_has_shipped(world: World) {
    let shop = world.caller("acme", "till", &["orders:write", "payments:write"]);

    // The payments of an order of 9, a change of its row, the refunds, and the order's status.
    let rows: [(&[&str], _, &[&str], _); 8] = [
        (&["pi_1"], "status = 'accepted'", &["9"], "cancelled"),
        (&["pi_1"], "status = 'accepted'", &["4", "5"], "cancelled"),
        (&[], "status = 'accepted'", &["9"], "cancelled"),
        (
            &["pi_1", "pi_2"],
            "status = 'accepted'",
            &["9", "9"],
            "cancelled",
        ),
        (&["pi_1", "pi_2"], "status = 'accepted'", &["9"], "accepted"),
        (&["pi_1"], "status = 'accepted'", &["8"], "accepted"),
        (&["pi_1"], "fulfilment = 'partly'", &["9"], "accepted"),
        (
            &["pi_1"],
            "status = 'confirmed', cancelled_by = 'shop'",
            &["9"],
            "confirmed",
        ),
    ];

    for (number, (payments, change, refunds, expected)) in rows.into_iter().enumerate() {
        let order_id = order(&world, &format!("o{number}"), "9").await;
        for reference in payments {
            pay(
                &shop,
                &format!("{number}-{reference}"),
                &order_id,
                "9",
                Some(reference),
            )
            .await
            .expect(201);
        }
        world.database().execute(&format!(
            "UPDATE orders SET {change} WHERE order_id = '{order_id}'"
        ));

        for (place, amount) in refunds.iter().enumerate() {
            refund(&shop, &format!("{number}-{place}"), &order_id, amount, None)
                .await
                .expect(201);
        }

        let stored = world.rows(&format!(
            "SELECT status FROM orders WHERE order_id = '{order_id}'"
        ));
        assert_eq!(stored[0]["status"], expected, "row {number}");

        // The ERP has never had a cancelled order, so nothing of it is left to wait for.
        let unfinished = world.count(&format!(
            "operations WHERE order_id = '{order_id}' AND status = 'processing'"
        ));
        assert_eq!(unfinished == 0, expected == "cancelled", "row {number}");
    }
}

#[db_test]
async fn an_order_takes_a_hundred_refunds(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "39.90").await;
    for number in 0..100 {
        refund(&teller, &number.to_string(), &order_id, "0.01", None)
            .await
            .expect(201);
    }
    assert_eq!(
        refund(&teller, "more", &order_id, "0.01", None)
            .await
            .expect(409)
            .error(),
        "RefundTooHigh"
    );
    assert_eq!(world.count("refunds"), 100);
}

#[db_test]
async fn a_very_large_order_takes_fewer_refunds(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "39.90").await;
    for (key, bytes) in [("1", (8 << 20) - 1), ("2", 4 << 20)] {
        refund(&teller, key, &order_id, "0.01", None)
            .await
            .expect(201);
        world.database().execute(&format!(
            "UPDATE outbox SET payload = '{}' WHERE destination = 'erp.refund'",
            "x".repeat(bytes)
        ));
    }
    assert_eq!(
        refund(&teller, "more", &order_id, "0.01", None)
            .await
            .expect(409)
            .error(),
        "RefundTooHigh"
    );
    assert_eq!(world.count("refunds"), 2);
}

#[db_test]
async fn a_rejected_refund_stores_only_its_claim_and_response(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "39.90").await;
    let first = refund(&teller, "r1", &order_id, "30", Some("87"))
        .await
        .expect(201)
        .json();
    let rows = |tables: [&str; 3]| tables.map(|table| world.count(table));
    let before = (
        rows(["refunds", "outbox", "claims"]),
        state(&world, &order_id).await,
    );

    let over = refund(&teller, "r2", &order_id, "9.91", None)
        .await
        .expect(409);
    assert_eq!(over.error(), "RefundTooHigh");
    assert_snapshot!(over.json()["detail"].as_str().unwrap(), @"Only 9.9 EUR can still be refunded.");
    // A refund that is told twice is a duplicate, though it would be too high too.
    let twice = refund(&teller, "r3", &order_id, "30", Some("87"))
        .await
        .expect(409);
    assert_eq!(
        (twice.error().as_str(), &twice.json()["links"]["refund"]),
        ("DuplicateRefund", &first["links"]["self"])
    );
    let body = json!({"orderId": order_id, "amount": 1, "currency": "CZK"});
    assert_eq!(
        teller
            .post("/v1/refunds", "r4", &body)
            .await
            .expect(409)
            .error(),
        "CurrencyMismatch"
    );
    assert_eq!(
        refund(&teller, "r5", "ord_0", "1", None)
            .await
            .expect(404)
            .error(),
        "OrderNotFound"
    );
    let body = json!({"orderId": order_id, "amount": 1, "currency": "EUR", "items": [{"lineId": "9", "qty": 0}]});
    let unknown = teller.post("/v1/refunds", "r6", &body).await.expect(400);
    let detail = &unknown.json()["details"][0];
    assert_eq!(
        (&detail["pointer"], &detail["code"]),
        (&json!("/items/0/lineId"), &json!("UnknownLine"))
    );

    let ([refunds, outbox, claims], order_before) = before;
    assert_eq!(
        rows(["refunds", "outbox", "claims"]),
        [refunds, outbox, claims + 5]
    );
    assert_eq!(state(&world, &order_id).await, order_before);
}

#[db_test]
async fn without_a_total_refunds_are_capped_by_the_paid_amount(world: World) {
    let teller = teller(&world);
    let body = with(&json!({"currency": "EUR"}));
    let made = world
        .shop()
        .post("/v1/orders", "o1", &body)
        .await
        .expect(201)
        .json();
    let order_id = made["orderId"].as_str().expect("an id");
    let rejected = refund(&teller, "r1", order_id, "0.01", None)
        .await
        .expect(409);
    assert_snapshot!(rejected.json()["detail"].as_str().unwrap(), @"Only 0 EUR can still be refunded.");
    pay(&teller, "p1", order_id, "12.30", None)
        .await
        .expect(201);
    refund(&teller, "r2", order_id, "12.30", None)
        .await
        .expect(201);
    assert_eq!(
        refund(&teller, "r3", order_id, "0.01", None)
            .await
            .expect(409)
            .error(),
        "RefundTooHigh"
    );
    assert_eq!(state(&world, order_id).await.1, "12.3");
}

#[db_test]
async fn an_order_in_any_state_takes_a_refund(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "9").await;
    for status in ["confirmed", "rejected", "cancelling", "cancelled"] {
        world
            .database()
            .execute(&format!("UPDATE orders SET status = '{status}'"));
        refund(&teller, status, &order_id, "1", None)
            .await
            .expect(201);
    }
    assert_eq!(world.count("refunds"), 4);
}

#[db_test]
async fn every_amount_of_a_refund_fits_the_currency(world: World) {
    let teller = teller(&world);
    let body = json!({"orderId": "ord_0", "amount": "1.5", "currency": "JPY", "items": [{"lineId": "1", "qty": 0, "amount": "0.5"}]});
    let rejected = teller
        .post("/v1/refunds", "r1", &body)
        .await
        .expect(400)
        .json();
    let pointers: Vec<&Value> = rejected["details"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|fault| &fault["pointer"])
        .collect();
    assert_eq!(pointers, ["/amount", "/items/0/amount"]);
    let body = json!({"orderId": "ord_0", "amount": "0", "currency": "EUR"});
    assert_eq!(
        teller
            .post("/v1/refunds", "r2", &body)
            .await
            .expect(400)
            .json()["details"][0]["code"],
        "TooSmall"
    );
}

#[db_test]
async fn a_refund_is_visible_only_to_its_tenant_and_scope(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "9").await;
    let path = refund(&teller, "r1", &order_id, "1", None)
        .await
        .expect(201)
        .json()["links"]["self"]
        .clone();
    let path = path.as_str().expect("a path");
    assert_eq!(
        world.shop().get(path).await.expect(403).error(),
        "Forbidden"
    );
    let other_tenant = world.caller("other", "teller", &["payments:write", "payments:read"]);
    let (theirs, unknown) = (
        other_tenant.get(path).await.expect(404),
        other_tenant.get("/v1/refunds/ref_0").await,
    );
    assert_eq!(theirs.error(), "RefundNotFound");
    assert_eq!(
        without_request(&theirs),
        without_request(&unknown.expect(404))
    );
    assert_eq!(
        refund(&other_tenant, "r1", &order_id, "1", None)
            .await
            .expect(404)
            .error(),
        "OrderNotFound"
    );
}

#[db_test]
async fn a_shop_reads_back_the_refunds_of_an_order(world: World) {
    let teller = teller(&world);
    let body = with(&json!({"currency": "EUR"}));
    let created = world
        .shop()
        .post("/v1/orders", "o", &body)
        .await
        .expect(201)
        .json();
    let order_id = created["orderId"].as_str().expect("an id");
    let payment = json!({"orderId": order_id, "amount": 9, "currency": "EUR", "method": "card"});
    teller.post("/v1/payments", "p", &payment).await.expect(201);

    let path = format!("/v1/orders/{order_id}/refunds");
    assert_eq!(
        teller.get(&path).await.expect(200).json(),
        json!({"refunds": []})
    );

    // Each operation links to its refund, even after the response has expired.
    let mut results = Vec::new();
    for name in ["first", "second"] {
        let made = refund(&teller, name, order_id, "1", Some(name))
            .await
            .expect(201)
            .json();
        world
            .database()
            .execute("UPDATE operations SET response_body = NULL");

        let operation = teller
            .get(made["links"]["operation"].as_str().expect("a path"))
            .await;
        assert_eq!(operation.json()["links"]["result"], made["links"]["self"]);
        results.push(made["links"]["self"].as_str().expect("a path").to_owned());
    }
    let withdraw = format!("{}/withdraw", results[0]);
    teller.post(&withdraw, "w", &json!({})).await.expect(200);

    let expected = [
        teller.get(&results[0]).await.json(),
        teller.get(&results[1]).await.json(),
    ];
    assert_eq!(
        [&expected[0]["status"], &expected[1]["status"]],
        ["withdrawn", "refunded"]
    );
    assert_eq!(teller.get(&path).await.json(), json!({"refunds": expected}));

    let stranger = world.caller("other", "teller", &["payments:read"]);
    assert_eq!(stranger.get(&path).await.error(), "OrderNotFound");
}
