//! Payments are recorded once, added to the order's paid amount, and queued for the ERP.

use insta::assert_snapshot;
use serde_json::{Value, json};

use crate::commands::stock::{assert_replay, without_request};
use support::db_test;
use support::http::{Caller, Response};
use support::world::World;

/// An application of the tenant of `World::shop` that tells of payments.
pub fn teller(world: &World) -> Caller {
    world.caller("acme", "teller", &["payments:write", "payments:read"])
}

/// Makes an order with this gross total, and tells its id.
pub async fn order(world: &World, key: &str, gross: &str) -> String {
    let body = json!({"customerId": "cus_123", "items": [{"sku": "ABC", "qty": 1}], "currency": "EUR",
        "totals": {"gross": gross}});
    made(
        &world
            .shop()
            .post("/v1/orders", key, &body)
            .await
            .expect(201),
        "orderId",
    )
}

/// Tells of a payment by card in EUR.
pub async fn pay(
    caller: &Caller,
    key: &str,
    order_id: &str,
    amount: &str,
    reference: Option<&str>,
) -> Response {
    let body = json!({"orderId": order_id, "amount": amount, "currency": "EUR", "method": "card", "reference": reference});
    caller.post("/v1/payments", key, &body).await
}

fn made(answer: &Response, field: &str) -> String {
    answer.json()[field]
        .as_str()
        .expect("an id is text")
        .to_owned()
}

/// The `ETag` of an order, and what was paid of it.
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
        read.json()["paidAmount"].clone(),
    )
}

#[db_test]
async fn a_payment_updates_the_order_and_is_queued_for_the_erp(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "39.90").await;
    let before = state(&world, &order_id).await;
    assert_eq!(before.1, "0");
    let body = json!({"orderId": order_id, "amount": "30.00", "currency": "eur", "method": "card",
        "reference": "pi_3QK2", "paidAt": "2026-03-02T09:15:31.50+01:00"});
    let paid = teller.post("/v1/payments", "p1", &body).await.expect(201);
    let (payment, operation) = (made(&paid, "paymentId"), made(&paid, "operationId"));
    let path = format!("/v1/payments/{payment}");
    assert_eq!(paid.header("location"), Some(path.as_str()));
    assert_eq!(paid.json()["status"], "received");

    let after = state(&world, &order_id).await;
    assert_eq!(after.1, "30");
    assert_ne!(after.0, before.0);
    let mut read = teller.get(&path).await.expect(200).json();
    read.as_object_mut()
        .expect("a payment is an object")
        .remove("createdAt")
        .expect("it has a time");
    let links = json!({"self": path, "order": format!("/v1/orders/{order_id}"),
        "operation": format!("/v1/operations/{operation}")});
    assert_eq!(
        read,
        json!({"paymentId": payment, "status": "received", "operationId": operation, "orderId": order_id,
            "amount": "30", "currency": "EUR", "method": "card", "reference": "pi_3QK2",
            "paidAt": "2026-03-02T08:15:31.5Z", "links": links})
    );

    let messages = world.rows("SELECT operation_id, order_id, position, payload FROM outbox WHERE kind = 'payment.received'");
    assert_eq!(messages.len(), 1);
    assert_eq!(messages[0]["operation_id"], json!(operation));
    assert_eq!(
        (&messages[0]["order_id"], &messages[0]["position"]),
        (&json!(order_id), &json!(2))
    );
    let mut payload: Value =
        serde_json::from_str(messages[0]["payload"].as_str().expect("text")).expect("JSON");
    payload
        .as_object_mut()
        .expect("an object")
        .remove("occurredAt")
        .expect("a message has a time");
    assert_eq!(
        payload,
        json!({"type": "payment.received", "reference": order_id, "orderId": order_id,
            "payment": {"paymentId": payment, "amount": "30", "currency": "EUR", "method": "card",
                "reference": "pi_3QK2", "paidAt": "2026-03-02T08:15:31.5Z"}})
    );

    pay(&teller, "p2", &order_id, "9.90", None)
        .await
        .expect(201);
    assert_eq!(state(&world, &order_id).await.1, "39.9");
    let replay = teller.post("/v1/payments", "p1", &body).await.expect(201);
    assert_replay(&replay, &paid);
    assert_eq!(
        world.rows("SELECT paid_amount, version FROM orders"),
        [json!({"paid_amount": "39.9", "version": 3})]
    );
    assert_eq!(world.count("payments"), 2);
}

#[db_test]
async fn a_rejected_payment_stores_only_its_claim_and_response(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "39.90").await;
    pay(&teller, "p1", &order_id, "30", Some("pi_1"))
        .await
        .expect(201);
    let rows = |tables: [&str; 3]| tables.map(|table| world.count(table));
    let before = (
        rows(["payments", "outbox", "claims"]),
        state(&world, &order_id).await,
    );

    let over = pay(&teller, "p2", &order_id, "9.91", None)
        .await
        .expect(409);
    assert_eq!(over.error(), "Overpayment");
    assert_snapshot!(over.json()["detail"].as_str().unwrap(), @"Only 9.9 EUR of the order's total is unpaid. This payment or an earlier one has no reference, so this one may be a retry.");
    assert_eq!(
        over.json()["links"]["order"],
        format!("/v1/orders/{order_id}")
    );
    // A payment that is told twice is a duplicate, though it would be too much too.
    let twice = pay(&teller, "p3", &order_id, "30", Some("pi_1"))
        .await
        .expect(409);
    assert_eq!(twice.error(), "DuplicatePayment");
    let existing = world.rows("SELECT payment_id FROM payments")[0]["payment_id"].clone();
    let existing = existing.as_str().expect("an id is text");
    assert_eq!(
        twice.json()["links"]["payment"],
        format!("/v1/payments/{existing}")
    );
    let body = json!({"orderId": order_id, "amount": 1, "currency": "CZK", "method": "card"});
    let currency = teller.post("/v1/payments", "p4", &body).await.expect(409);
    assert_eq!(currency.error(), "CurrencyMismatch");
    assert_snapshot!(currency.json()["detail"].as_str().unwrap(), @"The order's currency is EUR, not CZK.");
    assert_eq!(
        pay(&teller, "p5", "ord_0", "1", None)
            .await
            .expect(404)
            .error(),
        "OrderNotFound"
    );

    let ([payments, outbox, claims], order_before) = before;
    assert_eq!(
        rows(["payments", "outbox", "claims"]),
        [payments, outbox, claims + 4]
    );
    assert_eq!(state(&world, &order_id).await, order_before);
    // The answer stays, though now the rest would fit.
    world
        .database()
        .execute("UPDATE orders SET paid_amount = '0'");
    let replay = pay(&teller, "p2", &order_id, "9.91", None)
        .await
        .expect(409);
    assert_replay(&replay, &over);
}

#[db_test]
async fn an_amount_is_positive_and_fits_its_currency(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "39.90").await;
    let cases = [
        ("EUR", json!(0), "TooSmall"),
        ("EUR", json!("-1"), "TooSmall"),
        ("EUR", json!("0.001"), "TooManyDigits"),
        ("JPY", json!("1.5"), "TooManyDigits"),
        ("KWD", json!("0.0001"), "TooManyDigits"),
        ("EUR", json!("1,50"), "NotADecimal"),
    ];
    for (index, (currency, amount, code)) in cases.into_iter().enumerate() {
        let body =
            json!({"orderId": order_id, "amount": amount, "currency": currency, "method": "card"});
        let rejected = teller
            .post("/v1/payments", &format!("k{index}"), &body)
            .await
            .expect(400);
        let detail = &rejected.json()["details"][0];
        assert_eq!(
            (&detail["pointer"], &detail["code"]),
            (&json!("/amount"), &json!(code)),
            "{body}"
        );
    }
    let rejected = teller
        .post(
            "/v1/payments",
            "all",
            &json!({"amount": "0.001", "currency": "EUR"}),
        )
        .await
        .expect(400);
    assert_eq!(
        rejected.json()["details"].as_array().map(Vec::len),
        Some(3),
        "{}",
        rejected.text()
    );
    assert_eq!((world.count("payments"), world.count("operations")), (0, 8));
    pay(&teller, "k", &order_id, "1.500", None)
        .await
        .expect(201);
}

#[db_test]
async fn an_order_without_a_total_cannot_be_overpaid(world: World) {
    let teller = teller(&world);
    let body = json!({"customerId": "cus_123", "items": [{"sku": "ABC", "qty": 1, "total": 1}], "currency": "EUR"});
    let order_id = made(
        &world
            .shop()
            .post("/v1/orders", "o1", &body)
            .await
            .expect(201),
        "orderId",
    );
    pay(&teller, "p1", &order_id, "999999999999999", None)
        .await
        .expect(201);
    pay(&teller, "p2", &order_id, "0.01", None)
        .await
        .expect(201);
    assert_eq!(state(&world, &order_id).await.1, "999999999999999.01");
}

#[db_test]
async fn a_reference_is_optional_and_unique_per_order(world: World) {
    let teller = teller(&world);
    let (first, second) = (
        order(&world, "o1", "9").await,
        order(&world, "o2", "9").await,
    );
    pay(&teller, "p1", &first, "1", Some("pi_1"))
        .await
        .expect(201);
    pay(&teller, "p2", &second, "1", Some("pi_1"))
        .await
        .expect(201);
    pay(&teller, "p3", &first, "1", Some("pi_2"))
        .await
        .expect(201);
    pay(&teller, "p4", &first, "1", None).await.expect(201);
    pay(&teller, "p5", &first, "1", None).await.expect(201);
    assert_eq!(
        pay(&teller, "p6", &first, "1", Some("pi_2"))
            .await
            .expect(409)
            .error(),
        "DuplicatePayment"
    );
    assert_eq!(state(&world, &first).await.1, "4");
    assert_eq!(world.count("payments"), 5);
}

#[db_test]
async fn an_unexpected_payment_is_recorded_unless_it_may_be_a_retry(world: World) {
    const BY_HAND: &str = "paid_amount = '9', has_manual_bookings = TRUE";
    const ABANDONED: &str = "status = 'rejected', given_up_at = created_at";
    const ASKS: &str = "payment_may_be_duplicate";
    const OWES: &str = "paid_not_refunded";
    let (first, new) = (Some("pi_1"), Some("pi_2"));

    // The earlier payments of an order of 9, a change of its row, the new payment, and the error or the issue.
    let rows: [(&[Option<&str>], _, _, _, _); 15] = [
        (&[first], "status = 'confirmed'", "9", new, ASKS),
        (&[first], "status = 'cancelled'", "9", new, ASKS),
        (&[], "status = 'confirmed'", "10", new, OWES),
        (&[], "status = 'cancelled'", "9", new, OWES),
        (&[], "status = 'cancelled'", "10", new, OWES),
        (&[], "status = 'cancelling'", "9", None, ""),
        (&[first], "status = 'confirmed'", "9", None, "Overpayment"),
        (
            &[None],
            "status = 'confirmed'",
            "9",
            new,
            "money_not_recorded Overpayment",
        ),
        (&[], BY_HAND, "9", new, "money_not_recorded Overpayment"),
        (&[], "status = 'cancelling'", "10", None, "Overpayment"),
        (&[], "status = 'cancelled'", "9", None, "OrderClosed"),
        (
            &[None],
            "status = 'cancelled'",
            "9",
            new,
            "money_not_recorded paid_not_refunded OrderClosed",
        ),
        (&[], "status = 'rejected'", "9", None, ""),
        (&[], ABANDONED, "9", None, "OrderClosed"),
        (
            &[first],
            "status = 'cancelled'",
            "9",
            first,
            "DuplicatePayment",
        ),
    ];

    let teller = teller(&world);
    for (number, (earlier, change, amount, reference, expected)) in rows.into_iter().enumerate() {
        let order_id = order(&world, &format!("o{number}"), "9").await;
        for reference in earlier {
            pay(
                &teller,
                &format!("earlier{number}"),
                &order_id,
                "9",
                *reference,
            )
            .await
            .expect(201);
        }
        world.database().execute(&format!(
            "UPDATE orders SET {change} WHERE order_id = '{order_id}'; DELETE FROM issues"
        ));
        if change == BY_HAND {
            world.database().execute(&format!(
                r#"INSERT INTO payments (tenant_id, payment_id, order_id, client_id, operation_id, created_at, booked_by_hand, document)
                SELECT tenant_id, 'by hand', order_id, '', '', created_at, TRUE,
                    '{{"kind":"payment","subject":"","at":"2027-01-01T00:00:00","lines":[],"return_confirmed":false}}'
                FROM orders WHERE order_id = '{order_id}'"#
            ));
        }

        let answer = pay(&teller, &format!("p{number}"), &order_id, amount, reference).await;

        let mut outcome: Vec<Value> = world
            .rows("SELECT code FROM issues ORDER BY code")
            .iter()
            .map(|row| row["code"].clone())
            .collect();
        let is_recorded = answer.status == 201;
        if !is_recorded {
            outcome.push(json!(answer.error()));
        }
        let outcome: Vec<&str> = outcome.iter().filter_map(Value::as_str).collect();
        assert_eq!(outcome.join(" "), expected, "row {number}");

        let payments = world.rows(&format!(
            "SELECT payment_id FROM payments WHERE order_id = '{order_id}' AND NOT booked_by_hand"
        ));
        assert_eq!(
            payments.len(),
            earlier.len() + usize::from(is_recorded),
            "row {number}"
        );
    }
}

#[db_test]
async fn a_payment_is_visible_only_to_its_tenant_and_scope(world: World) {
    let teller = teller(&world);
    let order_id = order(&world, "o1", "9").await;
    let paid = pay(&teller, "p1", &order_id, "1", None).await.expect(201);
    let path = format!("/v1/payments/{}", made(&paid, "paymentId"));
    assert_eq!(
        world.shop().get(&path).await.expect(403).error(),
        "Forbidden"
    );
    assert_eq!(
        pay(&world.shop(), "p1", &order_id, "1", None)
            .await
            .expect(403)
            .error(),
        "Forbidden"
    );

    let other_tenant = world.caller("other", "teller", &["payments:write", "payments:read"]);
    let (theirs, unknown) = (
        other_tenant.get(&path).await.expect(404),
        other_tenant.get("/v1/payments/pay_0").await,
    );
    assert_eq!(theirs.error(), "PaymentNotFound");
    assert_eq!(
        without_request(&theirs),
        without_request(&unknown.expect(404))
    );
    let theirs = pay(&other_tenant, "p1", &order_id, "1", None)
        .await
        .expect(404);
    let unknown = pay(&other_tenant, "p2", "ord_0", "1", None)
        .await
        .expect(404);
    assert_eq!(without_request(&theirs), without_request(&unknown));
    assert_eq!(world.count("payments"), 1);
}
