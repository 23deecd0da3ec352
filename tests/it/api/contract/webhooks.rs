//! The `webhooks` section of the spec describes the payloads that the outbox really sends.

use std::collections::BTreeSet;

use order_service::outbox::Kind;
use serde_json::{Value, json};

use super::{closed, faults, made, stored};
use crate::commands::every_command::client;
use support::database::Dialect;
use support::world::prove;

#[test]
fn every_outgoing_event_type_is_documented() {
    let document = made();
    let documented = document["webhooks"]
        .as_object()
        .expect("the spec has webhooks")
        .keys()
        .map(String::as_str);
    let is_webhook = |kind: &Kind| match kind {
        Kind::Erp(message_type) => !message_type.needs_capability(),
        other => other.is_for_shop(),
    };
    let sent = Kind::known()
        .into_iter()
        .filter(is_webhook)
        .map(Kind::as_str);
    assert_eq!(documented.collect::<BTreeSet<_>>(), sent.collect());
}

#[test]
fn payloads_for_the_erp_match_their_schemas() {
    prove(Dialect::Sqlite, |world| async move {
        let (document, shop) = (closed(&made()), client(&world));
        let order: Value =
            serde_json::from_str(&stored("tests/payloads/rich_order.json")).expect("JSON");
        let created = shop
            .post("/v1/orders", "order", &order)
            .await
            .expect(201)
            .json();
        let order_id = created["orderId"].as_str().expect("an order id");
        let payment = json!({"orderId": order_id, "amount": "2", "currency": order["currency"], "method": "card"});
        shop.post("/v1/payments", "payment", &payment)
            .await
            .expect(201);
        let refund = json!({"orderId": order_id, "amount": "1", "currency": order["currency"], "reason": "Damaged"});
        for key in ["first", "second"] {
            shop.post("/v1/refunds", key, &refund).await.expect(201);
        }
        // A cancellation is sent only if the ERP has the order.
        world.database().execute(
            "UPDATE orders SET status = 'confirmed'; UPDATE outbox SET state = 'delivered'",
        );
        shop.post(
            &format!("/v1/orders/{order_id}/cancel"),
            "cancel",
            &json!({"reason": "Late"}),
        )
        .await
        .expect(200);

        let mut seen = BTreeSet::new();
        for row in world.rows("SELECT payload FROM outbox") {
            let payload: Value =
                serde_json::from_str(row["payload"].as_str().expect("text")).expect("JSON");
            let kind = payload["type"].as_str().expect("an event type");
            let schema = &document["webhooks"][kind]["post"]["requestBody"]["content"]["application/json"]
                ["schema"];
            assert_eq!(
                faults(&document, schema, &payload),
                Vec::<String>::new(),
                "{kind}"
            );
            seen.insert(kind.to_owned());
        }
        assert_eq!(
            Vec::from_iter(seen),
            [
                "order.cancelled",
                "order.created",
                "payment.received",
                "refund.created"
            ]
        );
    });
}
