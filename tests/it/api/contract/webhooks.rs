//! The `webhooks` section of the spec describes the payloads that the outbox really sends.

use std::collections::BTreeSet;

use connector::erp::MessageType;
use order_service::outbox::Kind;
use reqwest::Method;
use serde_json::{Value, json};
use support::database::Dialect;
use support::http::send;
use support::relay::connect_sandbox;
use support::world::{TENANT, prove};

use super::{closed, faults, made, stored};
use crate::commands::every_command::client;

#[test]
fn every_outgoing_event_type_is_documented() {
    let document = made();
    let documented = document["webhooks"]
        .as_object()
        .expect("the spec has webhooks")
        .iter()
        .filter(|(_, item)| item.get("post").is_some())
        .map(|(event_type, _)| event_type.as_str());
    let is_webhook = |kind: &Kind| match kind {
        Kind::Erp(MessageType::ShippedFromShop) | Kind::PaidAtErp => false,
        Kind::Erp(message_type) => *message_type != MessageType::BookkeepingDue,
        other => other.is_for_shop(),
    };
    let sent = Kind::known()
        .into_iter()
        .filter(is_webhook)
        .map(Kind::as_str);
    assert_eq!(documented.collect::<BTreeSet<_>>(), sent.collect());
}

#[test]
fn every_webhook_has_a_sample_body_that_matches_its_schema() {
    let document = closed(&made());
    let webhooks = document["webhooks"]
        .as_object()
        .expect("the spec has webhooks");

    for (name, item) in webhooks {
        let bodies = match item.get("post") {
            Some(event) => vec![&event["requestBody"]],
            None => vec![
                &item["get"]["responses"]["200"],
                &item["get"]["responses"]["404"],
            ],
        };

        for body in bodies {
            let described = &body["content"]["application/json"];
            assert!(described["example"].is_object(), "{name} has no sample");
            assert_eq!(
                faults(&document, &described["schema"], &described["example"]),
                Vec::<String>::new(),
                "{name}"
            );
        }
    }
}

#[test]
fn payloads_for_the_erp_match_their_schemas() {
    prove(Dialect::Sqlite, |world| async move {
        let (document, shop) = (closed(&made()), client(&world));
        connect_sandbox(&world, TENANT);
        let mut order: Value =
            serde_json::from_str(&stored("tests/payloads/rich_order.json")).expect("JSON");
        let created = shop
            .post("/v1/orders", "order", &order)
            .await
            .expect(201)
            .json();
        let order_id = created["orderId"].as_str().expect("an order id");
        let path = format!("/v1/orders/{order_id}");

        // The ERP has the order, so every change of it is a message.
        let confirm =
            "UPDATE orders SET status = 'confirmed'; UPDATE outbox SET state = 'delivered'";
        world.database().execute(confirm);

        order["note"] = json!("Ring twice");
        let edit = shop.command(Method::PUT, &path, "edit", &order);
        send(edit.header("If-Match", "*")).await.expect(200);

        let post = async |path: &str, body: Value| {
            let response = shop
                .post(path, &format!("key-{}", world.count("claims")), &body)
                .await;
            assert!(response.status.is_success(), "{path}: {}", response.text());
            response.json()["links"]["self"]
                .as_str()
                .expect("a path")
                .to_owned()
        };
        let currency = &order["currency"];

        post(&format!("{path}/hold"), json!({})).await;
        post(&format!("{path}/release"), json!({})).await;

        let payment = json!({"orderId": order_id, "amount": "2", "currency": currency, "method": "card", "reference": "pi_1"});
        let payment = post("/v1/payments", payment).await;
        post(
            &format!("{payment}/reverse"),
            json!({"reference": "dp_1", "amount": "1", "reason": "Fraud"}),
        )
        .await;

        let refund =
            json!({"orderId": order_id, "amount": "1", "currency": currency, "reason": "Damaged"});
        post("/v1/refunds", refund.clone()).await;
        let refund = post("/v1/refunds", refund).await;
        post(&format!("{refund}/withdraw"), json!({})).await;

        post(&format!("{path}/cancel"), json!({"reason": "Late"})).await;
        world
            .database()
            .execute("UPDATE orders SET status = 'cancelled'");
        post(&format!("{path}/reopen"), json!({})).await;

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
                "order.amended",
                "order.cancelled",
                "order.created",
                "order.held",
                "order.released",
                "order.reopened",
                "payment.received",
                "payment.reversed",
                "refund.created",
                "refund.withdrawn"
            ]
        );
    });
}
