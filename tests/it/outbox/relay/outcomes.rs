//! What each delivery outcome leads to. A message takes effect once, even if its response is lost.

use insta::assert_snapshot;
use serde_json::{Value, json};

use support::db_test;
use support::erp::{FakeErp, Request, Step};
use support::relay::{
    FAST, ManualRelay, SECRET, SHORT_ERP_TIMEOUT, create, end_settle_window, make_due, operation,
    order, outcomes, shop_with,
};
use support::settings::config;
use support::world::World;

/// The headers that no attempt changes: all but the time, the signature over it, and the span of
/// the trace.
fn same_headers(request: &Request) -> Vec<String> {
    let own = [
        "webhook-timestamp: ",
        "webhook-signature: ",
        "traceparent: ",
    ];
    request
        .headers
        .iter()
        .filter(|line| !own.iter().any(|name| line.starts_with(name)))
        .cloned()
        .collect()
}

/// The ERP may have been frozen while no relay could see that: together with our database, or
/// behind a balancer that says 503 at once.
#[db_test(either)]
async fn settle_window_starts_at_first_lookup_response(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    erp.script(&[Step::Cut, Step::Cut]);
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    relay.step().await;
    world
        .database()
        .execute("UPDATE outbox SET unknown_since = '2000-01-01 00:00:00'");
    for sent in [1, 2] {
        make_due(&world);
        assert_eq!(
            (relay.step().await, erp.requests("POST").len()),
            (1, sent),
            "each unknown outcome has a window of its own"
        );
        end_settle_window(&world);
        make_due(&world);
        assert_eq!(
            (relay.step().await, erp.requests("POST").len()),
            (1, sent + 1)
        );
    }
    assert_eq!(erp.orders().len(), 1);
}

#[db_test(either)]
async fn second_lookup_is_at_window_end_regardless_of_backoff(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(
            &world,
            &[("ORDERS_RETRY_BASE", "1m"), ("ORDERS_RETRY_CAP", "1d")],
        ),
    );
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    world
        .database()
        .execute("UPDATE outbox SET unknown_since = created_at, counted_attempts = 15");
    assert_eq!(relay.step().await, 1);
    let soon = crate::server::retention::clock_plus(world.database(), 122);
    assert_eq!(
        world.count(&format!(
            "outbox WHERE state = 'waiting' AND next_attempt_at < {soon}"
        )),
        1
    );
}

#[db_test(either)]
async fn slow_order_does_not_restart_other_settle_windows(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[SHORT_ERP_TIMEOUT, ("ORDERS_ERP_SETTLE", "0s")]),
    );
    erp.script(&[Step::Hang]);
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    world.database().execute(
        "UPDATE outbox SET unknown_since = created_at; UPDATE connections SET failures = 5",
    );
    assert_eq!((relay.step().await, erp.requests("POST").len()), (1, 1));
    erp.script_lookups(&[Step::Hang]);
    make_due(&world);
    assert_eq!(
        (relay.step().await, erp.requests("POST").len()),
        (1, 1),
        "nor does its slow look-up"
    );
    assert_eq!(
        world.count("connections WHERE failures > 5 AND stalled_at IS NULL"),
        1
    );
}

#[db_test(either)]
async fn failed_lookup_restarts_settle_window(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    world
        .database()
        .execute("UPDATE outbox SET unknown_since = '2000-01-01 00:00:00'");
    let only_looks = async || {
        make_due(&world);
        assert_eq!((relay.step().await, erp.requests("POST").len()), (1, 0));
    };
    only_looks().await;
    world
        .database()
        .execute("UPDATE attempts SET started_at = '2000-01-01 00:00:00'");
    only_looks().await;
    for failure in [
        Step::Status(503),
        Step::Busy("5"),
        Step::Status(401),
        Step::Status(400),
    ] {
        end_settle_window(&world);
        erp.script_lookups(&[failure]);
        only_looks().await;
        only_looks().await;
    }
}

#[db_test(either)]
async fn settle_window_waits_for_frozen_erp(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[SHORT_ERP_TIMEOUT]),
    );
    erp.script(&[Step::HangThenAccept]);
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    for _ in 0..2 {
        make_due(&world);
        relay.step().await;
    }
    end_settle_window(&world);
    erp.script_lookups(&[Step::Hang]);
    for _ in 0..2 {
        make_due(&world);
        assert_eq!(relay.step().await, 1);
    }
    assert_eq!(
        (erp.requests("POST").len(), erp.requests("GET").len()),
        (1, 3)
    );
}

#[db_test(either)]
async fn settle_window_waits_for_orders_behind_the_probe(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[SHORT_ERP_TIMEOUT]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    create(&shop, "1").await;
    create(&shop, "2").await;
    world
        .database()
        .execute("UPDATE outbox SET unknown_since = created_at");
    assert_eq!(relay.step().await, 2);
    world
        .database()
        .execute("UPDATE connections SET failures = 5");
    end_settle_window(&world);
    make_due(&world);
    erp.script_lookups(&[Step::Hang]);
    assert_eq!(relay.step().await, 1);
    world
        .database()
        .execute("UPDATE connections SET failures = 0, paused_until = NULL");
    make_due(&world);
    assert_eq!((relay.step().await, erp.requests("POST").len()), (2, 0));
    end_settle_window(&world);
    relay.drain(&world).await;
    assert_eq!(erp.orders().len(), 2);
}

#[db_test(either)]
async fn settle_window_waits_for_stalled_handshake(world: World) {
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!(
        "https://{}/erp",
        frozen.local_addr().expect("it has an address")
    );
    let (shop, relay) = (world.shop(), ManualRelay::new(&world, &[]));
    support::relay::connect_to(&world, "acme", &url, "lookup");
    create(&shop, "1").await;
    world
        .database()
        .execute("UPDATE outbox SET unknown_since = created_at");
    assert_eq!(
        (
            relay.step().await,
            world.count("outbox WHERE unknown_since > created_at")
        ),
        (1, 1)
    );
}

#[db_test(either)]
async fn proxy_without_route_causes_no_rejection_or_duplicate(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_ERP_SETTLE", "0s")]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.ignore_keys();
    erp.script(&[
        Step::AcceptThenCut,
        Step::Respond(404, "404 page not found"),
    ]);
    erp.script_lookups(&[Step::Respond(404, "404 page not found")]);
    let (_, operation_id) = create(&shop, "1").await;
    relay.drain(&world).await;
    assert_eq!(
        outcomes(&operation(&shop, &operation_id).await),
        ["unknown", "unavailable", "already_there"]
    );
    assert_eq!(erp.orders(), ["web/1"]);
}

#[db_test(either)]
async fn operation_lists_latest_hundred_attempts(world: World) {
    let shop = world.shop();
    let (_, operation_id) = create(&shop, "1").await;
    for number in 2..=10 {
        create(&shop, &number.to_string()).await;
    }
    world.database().execute(
        "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 150) \
         INSERT INTO attempts (tenant_id, message_id, number, started_at, trace_id) \
         SELECT tenant_id, message_id, n, created_at, trace_id FROM outbox, numbers WHERE tenant_id = 'acme'; \
         UPDATE outbox SET attempts = 150",
    );
    let attempts = operation(&shop, &operation_id).await["erp"]["attempts"].take();
    assert_eq!(
        (attempts.as_array().map(Vec::len), &attempts[0]["number"]),
        (Some(100), &json!(51))
    );
    assert_eq!(
        shop.get("/v1/operations")
            .await
            .expect(200)
            .text()
            .matches("startedAt")
            .count(),
        500
    );
}

#[db_test(either)]
async fn each_order_of_a_full_batch_gets_its_erp_reference(world: World) {
    let settings = [
        ("ORDERS_RELAY_PARALLEL", "64"),
        ("ORDERS_ERP_TIMEOUT", "20s"),
        ("ORDERS_LEASE", "2m"),
    ];
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &settings));
    let shop = shop_with(&world, &erp, "lookup");
    for number in 0..64 {
        create(&shop, &number.to_string()).await;
    }
    assert_eq!((relay.step().await, erp.orders().len()), (64, 64));
    let confirmed = world.rows(
        "SELECT reference, erp_reference FROM orders WHERE status = 'confirmed' AND version = 2",
    );
    for (number, reference) in (1..).zip(erp.orders()) {
        assert!(
            confirmed.contains(
                &json!({"reference": reference, "erp_reference": format!("SO-{number}")})
            ),
            "{confirmed:?}"
        );
    }
}

#[db_test(either)]
async fn order_is_delivered_once_and_status_is_visible(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, operation_id) = create(&shop, "1001").await;
    let before = shop
        .get(&format!("/v1/orders/{order_id}"))
        .await
        .expect(200);
    assert_eq!(before.json()["status"], "accepted");
    let waiting = operation(&shop, &operation_id).await;
    assert_eq!(
        (&waiting["status"], &waiting["erp"]["state"]),
        (&json!("processing"), &json!("waiting"))
    );
    assert_eq!(
        (&waiting["completedAt"], &waiting["expiresAt"]),
        (&Value::Null, &Value::Null)
    );

    assert_eq!((relay.step().await, relay.step().await), (1, 0));
    let (done, sold) = (
        operation(&shop, &operation_id).await,
        order(&shop, &order_id).await,
    );
    assert_eq!(
        (&done["status"], &sold["status"]),
        (&json!("succeeded"), &json!("confirmed"))
    );
    assert_eq!(
        (&sold["erpReference"], &done["erp"]["erpReference"]),
        (&json!("SO-1"), &json!("SO-1"))
    );
    assert_eq!(
        (&done["erp"]["reference"], &done["erp"]["state"]),
        (&json!("web/1001"), &json!("delivered"))
    );
    assert_eq!(outcomes(&done), ["delivered"]);
    assert!(
        done["completedAt"].is_string() && done["expiresAt"].is_string(),
        "{done}"
    );
    let after = shop
        .get(&format!("/v1/orders/{order_id}"))
        .await
        .expect(200);
    assert_ne!(
        before.header("etag"),
        after.header("etag"),
        "the ERP's change is a visible one"
    );
    assert_eq!(erp.orders(), ["web/1001"]);
}

#[db_test(either)]
async fn a_receiver_may_have_either_secret_during_a_rotation(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let other = "bmV3bmV3bmV3bmV3bmV3bmV3bmV3bmV3";
    for (number, current, previous) in [
        ("1", other, SECRET.1),
        ("2", SECRET.1, other),
        ("3", SECRET.1, ""),
    ] {
        let mut settings = FAST.to_vec();
        settings.extend([
            (SECRET.0, current),
            ("ORDERS_SECRET_HOOK_PREVIOUS", previous),
        ]);
        let relay = ManualRelay::of(&config(world.database().url(), &settings));
        create(&shop, number).await;
        relay.step().await;
    }
    assert_eq!(erp.orders(), ["web/1", "web/2", "web/3"]);
    let signatures = |request: &Request| request.header("webhook-signature").split(' ').count();
    assert_eq!(
        erp.requests("POST")
            .iter()
            .map(signatures)
            .collect::<Vec<_>>(),
        [2, 2, 1]
    );
}

#[db_test(either)]
async fn webhook_is_signed_and_identified(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (order_id, _) = create(&shop, "1001").await;
    relay.step().await;
    let request = erp.requests("POST").remove(0);
    assert_eq!(
        (request.path.as_str(), request.header("content-type")),
        ("/hooks/orders", "application/json")
    );
    assert_eq!(
        request.header("idempotency-key"),
        request.header("webhook-id")
    );
    assert!(request.header("webhook-signature").starts_with("v1,"));
    let rows = world.rows("SELECT message_id, payload, trace_id FROM outbox");
    assert_eq!(rows[0]["message_id"], request.header("webhook-id"));
    assert_eq!(rows[0]["payload"], request.body.as_str());
    let trace = rows[0]["trace_id"].as_str().expect("it has a trace");
    assert!(
        request
            .header("traceparent")
            .starts_with(&format!("00-{trace}-")),
        "{}",
        request.header("traceparent")
    );
    let message: Value = serde_json::from_str(&request.body).expect("it is JSON");
    assert_eq!(
        (&message["type"], &message["orderId"]),
        (&json!("order.created"), &json!(order_id))
    );
    assert_eq!(message["order"]["items"][0]["qty"], "2");
}

/// Field cases 64, 73, 74 and 83: the ERP has it and we do not know it.
#[db_test(either)]
async fn lost_response_triggers_lookup_instead_of_resend(world: World) {
    for step in [
        Step::AcceptThenCut,
        Step::AcceptThenHang,
        Step::AcceptThenGarbage,
    ] {
        let (erp, relay) = (
            FakeErp::start(),
            ManualRelay::new(&world, &[SHORT_ERP_TIMEOUT]),
        );
        let shop = shop_with(&world, &erp, "lookup");
        erp.script(&[step]);
        let name = format!("{step:?}");
        let (order_id, operation_id) = create(&shop, &name).await;
        relay.step().await;
        let unknown = operation(&shop, &operation_id).await;
        assert_eq!(
            (&unknown["status"], &unknown["erp"]["state"]),
            (&json!("processing"), &json!("retrying")),
            "{name}"
        );
        assert!(unknown["erp"]["nextAttemptAt"].is_string(), "{unknown}");
        assert_eq!(outcomes(&unknown), ["unknown"]);

        make_due(&world);
        relay.step().await;
        let done = operation(&shop, &operation_id).await;
        assert_eq!(
            (&done["status"], outcomes(&done)),
            (
                &json!("succeeded"),
                vec!["unknown".into(), "already_there".into()]
            )
        );
        assert_eq!(
            order(&shop, &order_id).await["erpReference"],
            "SO-1",
            "the look-up told it"
        );
        assert_eq!(
            (
                erp.requests("POST").len(),
                erp.requests("GET").len(),
                erp.orders().len()
            ),
            (1, 1, 1),
            "{name}"
        );
    }
}

/// Measured with a real ERP: the first request committed after a look-up had said "absent".
#[db_test(either)]
async fn not_found_within_settle_window_is_inconclusive(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[SHORT_ERP_TIMEOUT]),
    );
    erp.ignore_keys();
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::HangThenAccept]);
    let (_, operation_id) = create(&shop, "late").await;
    relay.step().await;
    for _ in 0..3 {
        make_due(&world);
        assert_eq!(relay.step().await, 1);
    }
    assert_eq!(
        (erp.requests("POST").len(), erp.requests("GET").len()),
        (1, 3),
        "it looked and did not send"
    );
    let next = world.rows("SELECT next_attempt_at > unknown_since AS later FROM outbox");
    assert!(
        next[0]["later"] == 1 || next[0]["later"] == true,
        "the next look is when the window ends: {next:?}"
    );

    erp.release();
    support::wait::until(
        std::time::Duration::from_mins(3),
        "the ERP commits late",
        || !erp.orders().is_empty(),
    );
    make_due(&world);
    relay.step().await;
    assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
    assert_eq!((erp.requests("POST").len(), erp.orders().len()), (1, 1));
}

/// Field cases 89 and 90: the second try has the same bytes and the same key.
#[db_test(either)]
async fn undelivered_message_is_resent_byte_for_byte(world: World) {
    for step in [Step::Cut, Step::Status(500), Step::Busy("0")] {
        let (erp, relay) = (
            FakeErp::start(),
            ManualRelay::new(&world, &[("ORDERS_ERP_SETTLE", "0s")]),
        );
        erp.ignore_keys();
        let shop = shop_with(&world, &erp, "lookup");
        erp.script(&[step]);
        let (_, operation_id) = create(&shop, &format!("{step:?}")).await;
        relay.drain(&world).await;
        assert_eq!(
            operation(&shop, &operation_id).await["status"],
            "succeeded",
            "{step:?}"
        );
        let requests = erp.requests("POST");
        assert_eq!((requests.len(), erp.orders().len()), (2, 1), "{step:?}");
        assert_eq!(requests[0].body, requests[1].body);
        assert_eq!(
            same_headers(&requests[0]),
            same_headers(&requests[1]),
            "{step:?}"
        );
        // What was surely not done needs no look.
        let looks = usize::from(!matches!(step, Step::Busy(_)));
        assert_eq!(erp.requests("GET").len(), looks, "{step:?}");
    }
}

/// Field case 82: "exists already" is no failure, of whatever is told.
#[db_test(either)]
async fn already_existing_order_counts_as_delivered(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let with_number = Step::Respond(409, r#"{"erpReference":"SO-1"}"#);
    erp.script(&[Step::Status(409), with_number, with_number]);
    erp.script_lookups(&[Step::Status(200)]);
    let (order_id, operation_id) = create(&shop, "1").await;
    let payment = json!({"orderId": order_id, "amount": 5, "currency": "EUR", "method": "card"});
    let paid = shop
        .post("/v1/payments", "pay", &payment)
        .await
        .expect(201)
        .json();
    relay.drain(&world).await;
    let cancelled = shop
        .post(
            &format!("/v1/orders/{order_id}/cancel"),
            "cancel",
            &json!({}),
        )
        .await
        .expect(200)
        .json();
    relay.drain(&world).await;
    let text = |answer: &Value| {
        answer["operationId"]
            .as_str()
            .expect("every answer has it")
            .to_owned()
    };
    for operation_id in [operation_id, text(&paid), text(&cancelled)] {
        let done = operation(&shop, &operation_id).await;
        assert_eq!(
            (&done["status"], outcomes(&done)),
            (&json!("succeeded"), vec!["already_there".to_owned()])
        );
    }
    assert_eq!(order(&shop, &order_id).await["status"], "cancelled");
    assert_eq!(erp.requests("POST").len(), 3);
}

/// A shop that corrects a rejected order wants the stock that it has put aside for it; who
/// gives it up releases it.
#[db_test(either)]
async fn rejected_order_keeps_reservations_until_released(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Status(422)]);
    let stock = |on_hand: i32| json!({"onHand": on_hand});
    support::http::send(shop.command(reqwest::Method::PUT, "/v1/stock/ABC", "s", &stock(5)))
        .await
        .expect(201);
    let (order_id, operation_id) = create(&shop, "1").await;
    let parameters = json!({"orderId": order_id, "items": [{"sku": "ABC", "qty": 2}]});
    let reserved = shop
        .post("/v1/reservations", "r", &parameters)
        .await
        .expect(201)
        .json();
    relay.drain(&world).await;
    assert_eq!(
        operation(&shop, &operation_id).await["error"],
        "RejectedByErp"
    );
    let held =
        || world.rows("SELECT released_at IS NULL AS held FROM reservations")[0]["held"].clone();
    assert!(
        held() == 1 || held() == true,
        "it may be corrected: {}",
        held()
    );
    let path = format!(
        "/v1/reservations/{}/release",
        reserved["reservationId"].as_str().expect("an id")
    );
    shop.post(&path, "free", &json!({})).await.expect(200);
    assert!(held() == 0 || held() == false, "{}", held());
}

#[db_test(either)]
async fn rejection_is_final_and_corrected_order_can_follow(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Status(422)]);
    let body = json!({"customerId": "c", "items": [{"sku": "NONE", "qty": 1}], "currency": "EUR"});
    let put = |key: &str, precondition: (&'static str, String), body: &Value| {
        shop.request(reqwest::Method::PUT, "/v1/orders/web-1")
            .header("Idempotency-Key", key)
            .header(precondition.0, precondition.1)
            .json(body)
    };
    let first = support::http::send(put("k1", ("If-None-Match", "*".into()), &body))
        .await
        .expect(201)
        .json();
    let payment = json!({"orderId": "web-1", "amount": 5, "currency": "EUR", "method": "card"});
    let paid = shop
        .post("/v1/payments", "pay-1", &payment)
        .await
        .expect(201)
        .json();
    relay.drain(&world).await;
    let rejected = operation(&shop, first["operationId"].as_str().expect("an id")).await;
    assert_eq!(
        (&rejected["status"], &rejected["error"]),
        (&json!("failed"), &json!("RejectedByErp"))
    );
    assert_snapshot!(rejected["erp"]["attempts"][0]["detail"].as_str().unwrap(), @"the ERP returned 422: the ERP's own words");
    assert_eq!(order(&shop, "web-1").await["status"], "rejected");
    // The money was paid all the same: an operator sees it.
    let paid = paid["operationId"].as_str().expect("an id");
    assert_eq!(operation(&shop, paid).await["status"], "unresolved");
    assert_eq!(erp.payments().len(), 0);

    let body = json!({"customerId": "c", "items": [{"sku": "ABC", "qty": 1}], "currency": "EUR"});
    let second = support::http::send(put("k2", ("If-Match", "*".into()), &body))
        .await
        .expect(200)
        .json();
    assert_eq!(operation(&shop, paid).await["status"], "processing");
    relay.drain(&world).await;
    assert_eq!(
        operation(&shop, second["operationId"].as_str().expect("an id")).await["status"],
        "succeeded"
    );
    assert_eq!(operation(&shop, paid).await["status"], "succeeded");
    assert_eq!(order(&shop, "web-1").await["status"], "confirmed");
    let kinds: Vec<String> = erp
        .requests("POST")
        .iter()
        .map(|request| request.body[..30].to_owned())
        .collect();
    assert!(
        kinds[1].contains("order.replaced") && kinds[2].contains("payment.received"),
        "{kinds:?}"
    );
}

#[db_test(either)]
async fn deduplicating_receiver_gets_resend_without_lookup(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "resend");
    let duplicate = Step::Respond(409, r#"{"erpReference":"SO-1"}"#);
    erp.script(&[Step::AcceptThenCut, duplicate]);
    let (_, operation_id) = create(&shop, "again").await;
    relay.drain(&world).await;
    let done = operation(&shop, &operation_id).await;
    assert_eq!(
        (&done["status"], outcomes(&done)),
        (
            &json!("succeeded"),
            vec!["unknown".into(), "already_there".into()]
        )
    );
    assert_eq!(
        (
            erp.requests("POST").len(),
            erp.requests("GET").len(),
            erp.orders().len()
        ),
        (2, 0, 1)
    );
}
