//! The messages of one order are delivered in sequence. A blocked, slow or dead message does not
//! delay other orders.

use std::time::Duration;

use serde_json::json;

use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::process::Process;
use support::relay::{FAST, ManualRelay, SECRET, create, make_due, operation, outcomes, shop_with};
use support::wait::until;
use support::world::World;

pub mod relay;

const SOON: Duration = Duration::from_mins(3);

async fn pay(shop: &Caller, order_id: &str, key: &str) -> String {
    let payment = json!({"orderId": order_id, "amount": 1, "currency": "EUR", "method": "card"});
    let answer = shop
        .post("/v1/payments", key, &payment)
        .await
        .expect(201)
        .json();
    answer["operationId"]
        .as_str()
        .expect("every answer has it")
        .to_owned()
}

#[db_test]
async fn order_at_message_limit_can_still_be_cancelled(world: World) {
    let shop = world.caller(
        support::world::TENANT,
        "till",
        &["orders:write", "payments:write", "messages:write"],
    );
    let (order_id, _) = create(&shop, "1").await;
    world.database().execute(
        "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 998) \
         INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, state, payload, created_at) \
         SELECT tenant_id, 'msg_' || n, 'op_' || n, 'payment.received', order_id, 2, 'waiting', '{}', created_at \
         FROM outbox, numbers WHERE tenant_id = 'acme'",
    );
    let payment =
        json!({"orderId": order_id, "amount": "0.01", "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "last", &payment)
        .await
        .expect(201);
    let mail = json!({"orderId": order_id, "template": "order-confirmation"});
    for (path, body) in [("/v1/payments", payment), ("/v1/messages", mail)] {
        assert_eq!(
            shop.post(path, "more", &body).await.expect(409).error(),
            "OrderClosed"
        );
    }
    assert_eq!((world.count("outbox"), world.count("payments")), (1_000, 1));
    shop.post(
        &format!("/v1/orders/{order_id}/cancel"),
        "cancel",
        &json!({}),
    )
    .await;
    assert_eq!(
        world.rows("SELECT status FROM orders"),
        [json!({"status": "cancelled"})]
    );
}

#[db_test]
async fn rejected_cancels_stop_at_two_thousand_messages(world: World) {
    let shop = world.shop();
    let (order_id, _) = create(&shop, "1").await;
    world.database().execute(
        "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1998) \
         INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, state, payload, created_at) \
         SELECT tenant_id, 'msg_' || n, 'op_' || n, 'order.cancelled', order_id, 2, 'delivered', '{}', created_at \
         FROM outbox, numbers WHERE tenant_id = 'acme'",
    );
    for (key, status) in [("last", 200), ("more", 409)] {
        world.database().execute(
            "UPDATE orders SET status = 'confirmed'; UPDATE outbox SET state = 'delivered'",
        );
        shop.post(&format!("/v1/orders/{order_id}/cancel"), key, &json!({}))
            .await
            .expect(status);
        assert_eq!(world.count("outbox"), 2_000);
    }
}

#[db_test]
async fn finished_message_makes_the_next_one_due(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, _) = create(&shop, "1").await;
    let payments = [
        pay(&shop, &order_id, "p1").await,
        pay(&shop, &order_id, "p2").await,
    ];
    // Time stands still for them: nothing but the end of the one before makes each due.
    for round in 1..=3 {
        assert_eq!(relay.step().await, 1, "round {round}");
    }
    assert_eq!(relay.step().await, 0);
    for operation_id in payments {
        assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
    }
}

/// An operator has sent the first payment again while the second was under way, and then the
/// relay was killed.
#[db_test]
async fn lease_behind_dead_letter_payment_is_taken_over(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "resend");
    let (order_id, _) = create(&shop, "1").await;
    relay.drain(&world).await;
    let (first, second) = (
        pay(&shop, &order_id, "p1").await,
        pay(&shop, &order_id, "p2").await,
    );
    world.database().execute(&format!(
        "UPDATE outbox SET state = 'dead_letter' WHERE operation_id = '{first}'; \
         UPDATE outbox SET state = 'leased', lease_token = 'lost' WHERE operation_id = '{second}'"
    ));
    relay.drain(&world).await;
    assert_eq!(
        (
            &operation(&shop, &second).await["status"],
            erp.payments().len()
        ),
        (&json!("succeeded"), 1)
    );
}

/// While two versions run side by side, the other one finishes an export without waking its
/// successor.
#[db_test]
async fn postponed_message_becomes_due_by_itself(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(
            &world,
            &[("ORDERS_RETRY_BASE", "1h"), ("ORDERS_RETRY_CAP", "1h")],
        ),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Busy("3600")]);
    let (order_id, _) = create(&shop, "1").await;
    let payment = pay(&shop, &order_id, "p").await;
    assert_eq!(relay.step().await, 1);
    world
        .database()
        .execute("UPDATE outbox SET state = 'delivered' WHERE kind = 'order.created'");
    assert_eq!(relay.step().await, 0, "it is put off");
    let waits = world.rows("SELECT kind FROM outbox WHERE state = 'waiting' AND next_attempt_at < '2100-01-01 00:00:00'");
    assert_eq!(
        waits,
        [json!({"kind": "payment.received"})],
        "but not for ever"
    );
    make_due(&world);
    assert_eq!(relay.step().await, 1);
    assert_eq!(operation(&shop, &payment).await["status"], "succeeded");
}

/// More than a relay looks at in one go, and all of it due for longer than the one that can be
/// sent.
#[db_test]
async fn blocked_messages_do_not_starve_others(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_RELAY_PARALLEL", "1")]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, _) = create(&shop, "stuck").await;
    for number in 0..80 {
        pay(&shop, &order_id, &format!("p{number}")).await;
    }
    world
        .database()
        .execute("UPDATE outbox SET state = 'dead_letter' WHERE kind = 'order.created'");
    create(&shop, "free").await;
    let attempts = relay.step().await + relay.step().await;
    assert_eq!((attempts, erp.orders()), (1, vec!["web/free".to_owned()]));
}

#[db_test]
async fn slow_response_delays_only_its_message(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::HangThenAccept]);
    for number in 0..40 {
        create(&shop, &number.to_string()).await;
    }
    let settings: Vec<(&str, &str)> = FAST.iter().copied().chain([SECRET]).collect();
    let relay = Process::relay(world.database().url(), &settings);
    let delivered = || {
        world
            .rows("SELECT 1 AS one FROM outbox WHERE state = 'delivered'")
            .len()
    };
    until(SOON, "all others are there", || delivered() == 39);
    assert!(erp.max_in_flight() <= 4);
    create(&shop, "later").await;
    until(SOON, "a new order does not wait for the slow one", || {
        delivered() == 40
    });
    erp.release();
    until(SOON, "and the slow one", || delivered() == 41);
    assert_eq!(erp.requests("POST").len(), 41);
    drop(relay);
}

/// What is written together fails together; then each is written alone.
#[db_test(postgres)]
async fn unrecordable_attempt_does_not_block_others(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let mut operations = Vec::new();
    for external in ["1", "2", "bad"] {
        operations.push(create(&shop, external).await.1);
    }
    world.database().execute(
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS \
         $$ BEGIN RAISE EXCEPTION 'no' USING ERRCODE = 'check_violation'; END $$; \
         CREATE TRIGGER refuse BEFORE UPDATE ON orders FOR EACH ROW WHEN (NEW.external_order_id = 'bad') \
         EXECUTE FUNCTION refuse()",
    );
    assert_eq!(relay.step().await, 3);
    let mut ends = Vec::new();
    for operation_id in &operations {
        ends.push(outcomes(&operation(&shop, operation_id).await));
    }
    assert_eq!(ends, [["delivered"], ["delivered"], ["none"]]);
    assert_eq!(erp.requests("POST").len(), 3);
}
