//! A shop that has asked for it learns each operation's result without polling.

use std::slice;
use std::time::Duration;

use order_service::idempotency::Retention;
use order_service::idempotency::operation::Status;
use order_service::orders::progress;
use serde_json::{Value, json};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::lossy_proxy::{LossyProxy, NetworkFault};
use support::process::Process;
use support::relay::{
    FAST, ManualRelay, SECRET, create, end_leases, end_settle_window, operation, shop_with,
};
use support::samples::{Sample, SampleReceiver};
use support::world::{TENANT, World};

use super::tell;
use crate::api::contract::{closed, faults, made};
use crate::server::retention::plans::statements_of;

fn subscribe(world: &World, channel: &str, url: &str, options: &[&str]) {
    let how = ["webhook", "--url", url, "--secret-env", SECRET.0];
    tell(world, channel, &[&how, options].concat());
}

fn events(receiver: &FakeErp) -> Vec<Value> {
    let posts = receiver.requests("POST");
    posts
        .iter()
        .map(|post| serde_json::from_str(&post.body).expect("an event is JSON"))
        .collect()
}

/// Pays, refunds and cancels an order, with the keys `pay-N`, `refund-N` and `cancel-N`.
async fn pay_refund_and_cancel(shop: &Caller, order_id: &str, number: u32) {
    let payment = json!({"orderId": order_id, "amount": 9, "currency": "EUR", "method": "card"});
    let refund = json!({"orderId": order_id, "amount": 1, "currency": "EUR"});
    let cancel = format!("/v1/orders/{order_id}/cancel");

    for (name, path, body) in [
        ("pay", "/v1/payments", payment),
        ("refund", "/v1/refunds", refund),
        ("cancel", cancel.as_str(), json!({})),
    ] {
        let response = shop.post(path, &format!("{name}-{number}"), &body).await;
        assert!(response.status.is_success(), "{}", response.text());
    }
}

#[db_test]
async fn a_result_commits_with_its_status_and_has_what_a_poll_returns(world: World) {
    let (erp, receiver) = (FakeErp::start(), FakeErp::start());
    let shop = shop_with(&world, &erp, "lookup");
    subscribe(
        &world,
        "web",
        &receiver.url(),
        &["--results", "--unknown-outcome", "resend"],
    );
    let relay = ManualRelay::new(&world, &[]);

    let (order_id, export_id) = create(&shop, "1").await;
    relay.serve_erp().await;
    assert_eq!(
        world.count("outbox WHERE kind = 'operation.updated' AND state = 'waiting'"),
        1
    );

    relay.drain(&world).await;
    let [event] = &events(&receiver)[..] else {
        panic!("a result has caused another: {:?}", events(&receiver));
    };
    let expected = json!({
        "type": "operation.updated", "reference": "web/1", "orderId": order_id,
        "occurredAt": event["occurredAt"], "externalOrderId": "1", "idempotencyKey": "key-1",
        "operation": operation(&shop, &export_id).await,
    });
    assert_eq!(event, &expected);
    assert_eq!(event["operation"]["erp"]["erpReference"], "SO-1");

    let spec = closed(&made());
    let body = &spec["webhooks"]["operation.updated"]["post"]["requestBody"]["content"];
    let faults = faults(&spec, &body["application/json"]["schema"], event);
    assert_eq!(faults, Vec::<String>::new());

    // This cancellation withdraws the export, and is itself complete with its response.
    let (order_id, export_id) = create(&shop, "2").await;
    let cancel = format!("/v1/orders/{order_id}/cancel");
    let cancelled = shop
        .post(&cancel, "cancel", &json!({}))
        .await
        .expect(200)
        .json();
    relay.drain(&world).await;

    let told: Vec<Value> = events(&receiver)[1..]
        .iter()
        .map(|event| event["operation"].clone())
        .collect();
    let cancel_id = cancelled["operationId"].as_str().expect("an id");
    assert_eq!(
        told,
        [
            operation(&shop, &export_id).await,
            operation(&shop, cancel_id).await
        ]
    );
    assert_eq!(
        [&told[0]["error"], &told[1]["status"]],
        ["OrderWithdrawn", "succeeded"]
    );
}

#[db_test(either)]
async fn a_shop_hears_that_an_operator_is_needed_and_what_came_of_it(world: World) {
    let (erp, receiver) = (FakeErp::start(), FakeErp::start());
    let shop = shop_with(&world, &erp, "hold");
    subscribe(
        &world,
        "web",
        &receiver.url(),
        &["--results", "--unknown-outcome", "hold"],
    );
    let relay = ManualRelay::new(&world, &[]);

    erp.script(&[Step::Cut]);
    let (_, export_id) = create(&shop, "1").await;
    relay.drain(&world).await;

    let retry = format!("/v1/operations/{export_id}/retry");
    shop.post(&retry, "retry", &json!({})).await.expect(200);
    relay.drain(&world).await;

    let statuses: Vec<Value> = events(&receiver)
        .iter()
        .map(|event| event["operation"]["status"].clone())
        .collect();
    assert_eq!(statuses, ["unresolved", "processing", "succeeded"]);
}

#[db_test(either)]
async fn a_rejected_result_holds_nothing_back_and_an_erased_order_has_no_words(world: World) {
    let (erp, receiver) = (FakeErp::start(), FakeErp::start());
    let shop = shop_with(&world, &erp, "lookup");
    subscribe(&world, "web", &receiver.url(), &["--results"]);
    let relay = ManualRelay::new(&world, &[]);

    receiver.script(&[Step::Reject("unknown key")]);
    let (order_id, _) = create(&shop, "1").await;
    relay.drain(&world).await;
    assert_eq!(world.count("outbox WHERE state = 'dead_letter'"), 1);

    let erase = "UPDATE orders SET erased_at = created_at";
    world.database().execute(erase);
    erp.script(&[Step::Reject("Anna is blocked")]);
    let payment = json!({"orderId": order_id, "amount": 9, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "pay", &payment).await.expect(201);
    relay.drain(&world).await;

    let told = events(&receiver);
    assert_eq!(told.len(), 2, "{told:?}");
    assert_eq!(told[1]["operation"]["status"], "unresolved");
    assert_eq!(world.count("outbox WHERE payload LIKE '%Anna%'"), 0);
}

#[db_test]
async fn only_a_shop_that_asks_gets_results_or_costs_a_statement(world: World) {
    let (erp, receiver) = (FakeErp::start(), FakeErp::start());
    let shop = shop_with(&world, &erp, "lookup");
    subscribe(&world, "web", &receiver.url(), &["--rejections"]);

    let (_, export_id) = create(&shop, "1").await;
    let statements = statements_of(world.database(), |db| {
        let retention = Retention {
            response_ttl: Duration::from_hours(1),
            key_retention: Duration::from_hours(1),
        };
        let (id, now) = (export_id.into(), support::wait::now().naive_utc());
        progress::update(
            db,
            TENANT,
            slice::from_ref(&id),
            Status::Succeeded,
            None,
            retention,
            now,
        )
        .expect("the database works");
    });
    assert_eq!(statements.len(), 1, "{statements:#?}");

    subscribe(&world, "till", &receiver.url(), &["--results"]);
    let (order_id, export_id) = create(&shop, "2").await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    pay_refund_and_cancel(&shop, &order_id, 2).await;
    ManualRelay::new(&world, &[]).drain(&world).await;

    assert_eq!(operation(&shop, &export_id).await["status"], "succeeded");
    assert_eq!(world.count("outbox WHERE kind = 'operation.updated'"), 0);
}

#[db_test]
async fn the_sample_shop_learns_every_result_despite_lost_responses_and_kills(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "resend");
    let mut sample = SampleReceiver::start(Sample::Shop);
    let network = LossyProxy::to(sample.address());
    let url = format!("http://{}/orders", network.address());
    subscribe(
        &world,
        "web",
        &url,
        &["--results", "--unknown-outcome", "hold"],
    );

    let relay = ManualRelay::new(&world, &[]);
    let settings: Vec<_> = FAST.into_iter().chain([SECRET]).collect();
    let take_over = async || {
        end_leases(&world);
        relay.step().await;
        end_settle_window(&world);
        relay.drain(&world).await;
    };

    // The relay dies after the ERP has taken the order, and again while it tells the shop.
    erp.script(&[Step::AcceptThenHang]);
    let (first, _) = create(&shop, "1").await;
    let process = Process::relay(world.database().url(), &settings);
    erp.wait_for_posts(1);
    process.kill();
    erp.release();

    end_leases(&world);
    network.hold("/orders");
    let process = Process::relay(world.database().url(), &settings);
    network.until_held().await;
    process.kill();
    network.release();
    take_over().await;

    // The shop is down, which delays nothing that goes to the ERP.
    sample.kill();
    pay_refund_and_cancel(&shop, &first, 1).await;
    erp.script(&[Step::AcceptThenCut]);
    for _ in 0..8 {
        support::relay::make_due(&world);
        relay.step().await;
    }
    assert_eq!(erp.cancelled(), ["web/1"]);
    sample.start_again();

    // The ERP rejects the second order, and never gets the third.
    network.script(&[
        NetworkFault::ResponseLost,
        NetworkFault::Disconnected,
        NetworkFault::Duplicated,
    ]);
    erp.script(&[Step::Reject("unknown SKU")]);
    let (second, _) = create(&shop, "2").await;
    take_over().await;
    pay_refund_and_cancel(&shop, &second, 2).await;
    let (third, _) = create(&shop, "3").await;
    pay_refund_and_cancel(&shop, &third, 3).await;
    take_over().await;

    let results = world.rows(
        "SELECT idempotency_key AS key, status, error FROM operations \
         WHERE command <> 'operations.announce' AND completed_at IS NOT NULL ORDER BY 1",
    );
    assert_eq!(results.len(), 12, "{results:#?}");
    let learnt = sample
        .database()
        .rows("SELECT key, status, error FROM results ORDER BY 1");
    assert_eq!(learnt, results);
    assert_eq!(world.count("operations WHERE completed_at IS NULL"), 0);
}
