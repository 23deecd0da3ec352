//! A shop that has asked for it is told when the ERP rejects its order.

use insta::assert_snapshot;
use serde_json::{Value, json};

use super::tell;
use crate::api::contract::{closed, faults, made};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::relay::{ManualRelay, SECRET, create, operation, order, shop_with};
use support::world::World;

/// A shop with a receiver, whose order `web/1` is queued for an ERP that will reject it once.
struct Fixture {
    erp: FakeErp,
    receiver: FakeErp,
    relay: ManualRelay,
    shop: Caller,
    order_id: String,
    export_id: String,
}

impl Fixture {
    /// `options` are those of `shop notify`.
    async fn new(world: &World, options: &[&str]) -> Fixture {
        let (erp, receiver) = (FakeErp::start(), FakeErp::start());
        erp.script(&[Step::Reject("unknown SKU")]);
        let shop = shop_with(world, &erp, "lookup");

        let url = receiver.url();
        let mut how = vec!["webhook", "--url", url.as_str(), "--secret-env", SECRET.0];
        how.extend_from_slice(options);
        tell(world, "web", &how);

        let (order_id, export_id) = create(&shop, "1").await;
        Fixture {
            erp,
            receiver,
            relay: ManualRelay::new(world, &[]),
            shop,
            order_id,
            export_id,
        }
    }

    async fn status(&self) -> Value {
        order(&self.shop, &self.order_id).await["status"].clone()
    }

    /// The events that the shop has received.
    fn events(&self) -> Vec<Value> {
        let posts = self.receiver.requests("POST");
        posts
            .iter()
            .map(|post| serde_json::from_str(&post.body).expect("an event is JSON"))
            .collect()
    }
}

#[db_test]
async fn the_rejection_and_its_notification_commit_together(world: World) {
    let fixture = Fixture::new(&world, &["--rejections"]).await;

    fixture.relay.serve_erp().await;
    assert_eq!(fixture.status().await, "rejected");
    assert_eq!(
        world.count("outbox WHERE kind = 'order.rejected' AND state = 'waiting'"),
        1
    );

    fixture.relay.drain(&world).await;
    let events = fixture.events();
    let expected = json!({
        "type": "order.rejected", "reference": "web/1", "orderId": fixture.order_id,
        "occurredAt": events[0]["occurredAt"], "externalOrderId": "1",
        "reason": events[0]["reason"],
    });
    assert_eq!(events, [expected]);
    assert_snapshot!(events[0]["reason"].as_str().unwrap(), @"the ERP returned 422: unknown SKU");

    let spec = closed(&made());
    let body =
        &spec["webhooks"]["order.rejected"]["post"]["requestBody"]["content"]["application/json"];
    assert_eq!(
        faults(&spec, &body["schema"], &events[0]),
        Vec::<String>::new()
    );

    // Delivering the notification does not make the export a success.
    assert_eq!(
        operation(&fixture.shop, &fixture.export_id).await["status"],
        "failed"
    );
    assert_eq!(
        world.count(
            "operations WHERE command = 'orders.announce_rejection' AND status = 'succeeded'"
        ),
        1
    );
}

#[db_test(either)]
async fn a_shop_that_has_not_asked_gets_no_new_event_type(world: World) {
    let fixture = Fixture::new(&world, &[]).await;

    fixture.relay.drain(&world).await;

    assert_eq!(fixture.status().await, "rejected");
    assert_eq!(fixture.events(), Vec::<Value>::new());
    assert_eq!(world.count("operations"), 1);
}

#[db_test(either)]
async fn a_notification_is_withdrawn_if_the_order_is_sent_again_first(world: World) {
    let fixture = Fixture::new(&world, &["--rejections"]).await;
    fixture.relay.serve_erp().await;

    let retry = format!("/v1/operations/{}/retry", fixture.export_id);
    fixture
        .shop
        .post(&retry, "again", &json!({}))
        .await
        .expect(200);
    fixture.relay.drain(&world).await;

    assert_eq!(fixture.erp.orders(), ["web/1"]);
    assert_eq!(fixture.events(), Vec::<Value>::new());
    assert_eq!(
        world.count("outbox WHERE kind = 'order.rejected' AND state = 'withdrawn'"),
        1
    );
    assert_eq!(world.count("operations WHERE status = 'processing'"), 0);
}
