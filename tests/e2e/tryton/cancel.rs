//! Cancelling before the export, while the sale is unconfirmed, and after its confirmation.

use connector::erp::Target;
use insta::assert_snapshot;
use order_service::commands::reopen_order::ReopenOrder;
use serde_json::{Value, json};
use support::db_test;
use support::http::Caller;
use support::lossy_proxy::LossyProxy;
use support::relay::{operation, outcomes, submit};
use support::world::World;

use super::server::Tryton;
use super::tenant::{create, order, relay, shop, shop_at};

async fn cancel(shop: &Caller, order_id: &str) -> (String, String) {
    let answer = shop
        .post(
            &format!("/v1/orders/{order_id}/cancel"),
            "cancel",
            &json!({}),
        )
        .await
        .expect(200)
        .json();
    let text = |name: &str| {
        answer[name]
            .as_str()
            .expect("every response has it")
            .to_owned()
    };
    (text("status"), text("operationId"))
}

async fn status(shop: &Caller, order_id: &str) -> Value {
    support::relay::order(shop, order_id).await["status"].clone()
}

fn states(tryton: &Tryton) -> Vec<Value> {
    tryton
        .rows("SELECT state FROM sale_sale")
        .into_iter()
        .map(|row| row["state"].clone())
        .collect()
}

#[db_test]
async fn order_cancelled_before_export_is_never_sent(world: World) {
    let tryton = Tryton::start();
    let (shop, relay) = (
        shop(&world, &tryton, Target::Confirmed),
        relay(&world, &tryton, &[]),
    );
    let (order_id, operation_id) = create(&shop, &order("1")).await;
    assert_eq!(cancel(&shop, &order_id).await.0, "cancelled");
    relay.drain(&world).await;
    assert_eq!(
        operation(&shop, &operation_id).await["error"],
        "OrderWithdrawn"
    );
    assert_eq!(states(&tryton), Vec::<Value>::new());
}

#[db_test]
async fn unconfirmed_sale_is_cancelled_once_despite_a_lost_response(world: World) {
    let tryton = Tryton::start();
    let (proxy, relay) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, &[]),
    );
    let shop = shop_at(&world, &tryton, proxy.address(), Target::Quotation);
    let (order_id, operation_id) = create(&shop, &order("1")).await;
    relay.drain(&world).await;
    assert_eq!(
        (states(&tryton), status(&shop, &order_id).await),
        (vec![json!("quotation")], json!("confirmed"))
    );
    let (said, cancelling) = cancel(&shop, &order_id).await;
    assert_eq!(said, "cancelling");
    proxy.lose_response_to("/cancel");
    relay.drain(&world).await;
    assert_eq!(proxy.faults(), 1);
    let done = operation(&shop, &cancelling).await;
    assert_eq!(
        (&done["status"], outcomes(&done)),
        (
            &json!("succeeded"),
            vec!["unknown".into(), "already_there".into()]
        )
    );
    assert_eq!(
        (states(&tryton), status(&shop, &order_id).await),
        (vec![json!("cancelled")], json!("cancelled"))
    );
    assert_eq!(
        operation(&shop, &operation_id).await["status"],
        "succeeded",
        "what was done stays done"
    );
    assert_eq!(proxy.posts("/cancel"), 1);
}

#[db_test]
async fn held_quotation_is_cancelled_reopened_and_confirmed_by_its_payment(world: World) {
    let tryton = Tryton::start();
    let (proxy, relay) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, &[]),
    );
    let shop = shop_at(&world, &tryton, proxy.address(), Target::Confirmed);
    let mut held = order("1");
    held["payment"] = json!({"method": "bacs", "holdUntilPaid": true});
    let (order_id, _) = create(&shop, &held).await;
    relay.drain(&world).await;
    cancel(&shop, &order_id).await;
    relay.drain(&world).await;
    assert_eq!(states(&tryton), ["cancelled"]);

    submit::<ReopenOrder>(&world, &order_id, &json!({})).await;
    proxy.lose_response_to("/draft");
    relay.drain(&world).await;
    assert_eq!(
        (proxy.faults(), states(&tryton)),
        (1, vec![json!("quotation")])
    );
    let payment =
        json!({"orderId": order_id, "amount": "47.36", "currency": "EUR", "method": "bacs"});
    shop.post("/v1/payments", "paid", &payment)
        .await
        .expect(201);
    relay.drain(&world).await;
    assert_eq!(
        (
            states(&tryton),
            world.count("outbox WHERE state <> 'delivered'")
        ),
        (vec![json!("processing")], 0)
    );
}

#[db_test]
async fn confirmed_sale_cannot_be_cancelled(world: World) {
    let tryton = Tryton::start();
    let (shop, relay) = (
        shop(&world, &tryton, Target::Confirmed),
        relay(&world, &tryton, &[]),
    );
    let (order_id, operation_id) = create(&shop, &order("1")).await;
    relay.drain(&world).await;
    let (said, cancelling) = cancel(&shop, &order_id).await;
    assert_eq!(said, "cancelling");
    relay.drain(&world).await;
    let late = operation(&shop, &cancelling).await;
    assert_eq!(
        (&late["status"], &late["error"]),
        (&json!("failed"), &json!("OrderNotCancellable"))
    );
    let why = late["erp"]["attempts"][0]["detail"]
        .as_str()
        .expect("an attempt says why");
    assert_snapshot!(why, @"the sale 1 is processing in the ERP");
    assert_eq!(
        (states(&tryton), status(&shop, &order_id).await),
        (vec![json!("processing")], json!("confirmed"))
    );
    assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
}
