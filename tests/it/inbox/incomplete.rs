//! While one of its tables fails, a real WooCommerce 10.9 responds 200 without that table's data.

use serde_json::{Value, json};

use super::out_of_order::{at, ship};
use super::poll::{Api, KEY, connect, poll};
use super::{codes, has, orders, retry_all};
use support::db_test;
use support::scripted::Scripted;
use support::woocommerce::{SECRET, inbox, work};
use support::world::World;

fn without_lines(order: &mut Value) {
    (order["line_items"], order["shipping_lines"]) = (json!([]), json!([]));
}

/// The order as the shop shows it without `wp_postmeta`.
pub(super) fn blank(whole: &Value) -> Value {
    let mut order = whole.clone();
    (order["order_key"], order["billing"]) = ("".into(), json!({"last_name": "", "email": ""}));
    (order["date_paid_gmt"], order["date_completed_gmt"]) = (Value::Null, Value::Null);
    order["refunds"]
        .as_array_mut()
        .into_iter()
        .flatten()
        .for_each(|refund| refund["total"] = "-0.00".into());
    order
}

/// A new refund arrives in an order that `spoil` has changed, and is sent after the next poll.
async fn a_refund_waits(world: &World, spoil: fn(&mut Value)) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(world, &api), inbox(world, &[SECRET, KEY]));
    let mut refunded = at(8, "processing", true);
    refunded["refunds"] =
        json!([{"id": 9, "total": "-5", "date_created_gmt": "2026-12-17T08:00:00"}]);
    api.with(|api| {
        (api.refunds, api.orders) = (vec![refunded["refunds"][0].clone()], vec![refunded.clone()]);
    });
    spoil(&mut refunded);
    for order in [at(7, "processing", true), refunded] {
        shop.send_order(&order).await;
        work(world, &inbox).await;
    }
    assert!(
        world.count("refunds") == 0 && has(world, "refund_awaiting_details"),
        "{:?}",
        codes(world)
    );
    poll(world).await;
    assert!(
        world.count("refunds") == 1 && !has(world, "refund_awaiting_details"),
        "{:?}",
        codes(world)
    );
}

#[db_test(either)]
async fn a_refund_waits_while_it_has_no_amount(world: World) {
    a_refund_waits(&world, |order| order["refunds"][0]["total"] = "-".into()).await;
}

#[db_test(either)]
async fn a_refund_without_lines_waits_while_its_order_has_none(world: World) {
    a_refund_waits(&world, without_lines).await;
}

#[db_test(either)]
async fn a_refund_waits_while_its_details_have_no_amount(world: World) {
    let api = Scripted::<Api>::start();
    let mut refunded = at(8, "processing", true);
    refunded["refunds"] = json!([{"id": 9, "total": "-5"}]);
    connect(&world, &api);
    for (amount, refunds) in [("0.000000", 0), ("5.000000", 1)] {
        api.with(|api| {
            (api.refunds, api.orders) = (
                vec![json!({"id": 9, "amount": amount})],
                vec![refunded.clone()],
            );
        });
        poll(&world).await;
        assert_eq!(
            (world.count("refunds"), codes(&world).is_empty()),
            (refunds, refunds == 1)
        );
    }
}

#[db_test(either)]
async fn transfer_amount_comes_from_complete_order_even_in_trash(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let mut paid = at(8, "processing", true);
    (paid["refunds"], paid["payment_method"]) = (json!([{"id": 9, "total": "-"}]), "bacs".into());
    shop.send_order(&paid).await;
    work(&world, &inbox).await;
    (paid["refunds"][0]["total"], paid["status"]) = ("-5".into(), "trash".into());
    api.with(|api| (api.refunds, api.orders) = (vec![paid["refunds"][0].clone()], vec![paid]));
    poll(&world).await;
    assert_eq!(
        (orders(&world), world.count("refunds")),
        (vec![json!(["1001", "accepted", "7.5"])], 1)
    );
}

#[db_test(either)]
async fn purchase_without_key_and_customer_is_refetched(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api)
        .send_order(&blank(&at(7, "on-hold", false)))
        .await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((world.count("orders"), codes(&world).len()), (0, 1));
    api.with(|api| api.orders = vec![at(7, "on-hold", false)]);
    poll(&world).await;
    assert_eq!(
        (
            world.count("orders WHERE document LIKE '%jan@%'"),
            codes(&world)
        ),
        (1, Vec::new())
    );
}

#[db_test(either)]
async fn a_blank_order_is_cancelled_at_once_and_its_refund_follows(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let mut whole = at(8, "cancelled", true);
    whole["refunds"] = json!([{"id": 9, "total": "-5"}]);
    for order in [at(7, "processing", true), blank(&whole)] {
        shop.send_order(&order).await;
        work(&world, &inbox).await;
    }
    // The shop is polled while it still fails, and then the issue is retried.
    api.with(|api| api.orders = vec![blank(&whole)]);
    poll(&world).await;
    retry_all(&world);
    work(&world, &inbox).await;
    assert_eq!(orders(&world)[0][1], "cancelled");
    assert_eq!(codes(&world), ["order_incomplete", "paid_not_refunded"]);
    // The list of changes has gone past it.
    world
        .database()
        .execute("UPDATE shops SET seen_until = '2026-12-18 06:00:00'");
    api.with(|api| (api.refunds, api.orders) = (vec![whole["refunds"][0].clone()], vec![whole]));
    poll(&world).await;
    assert_eq!(
        (world.count("refunds"), codes(&world)),
        (1, vec!["paid_not_refunded".to_owned()])
    );
}

#[db_test(either)]
async fn blank_return_cancels_nothing(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let (mut part, mut whole) = (at(7, "completed", true), at(10, "refunded", true));
    let refunds = vec![
        json!({"id": 10, "total": "-7.50"}),
        json!({"id": 9, "total": "-5"}),
    ];
    (part["refunds"], whole["refunds"]) = (json!([refunds[1]]), json!(refunds));
    whole["date_completed_gmt"] = "2026-12-17T07:00:00".into();
    api.with(|api| api.refunds = refunds);
    shop.send_order(&part).await;
    work(&world, &inbox).await;
    ship(&world).await;
    world
        .database()
        .execute("UPDATE shipments SET created_at = '2026-12-17 09:00:00'");
    for order in [blank(&whole), whole] {
        shop.send_order(&order).await;
        work(&world, &inbox).await;
    }
    assert_eq!(
        (
            orders(&world)[0][1].as_str(),
            world.count("refunds"),
            codes(&world)
        ),
        (Some("accepted"), 2, Vec::new())
    );
}

#[db_test(either)]
async fn full_refund_without_amount_stops_delivery(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let mut refunded = at(8, "refunded", true);
    (refunded["refunds"], refunded["date_completed_gmt"]) =
        (json!([{"id": 9, "total": "-"}]), Value::Null);
    for order in [at(7, "processing", true), refunded] {
        shop.send_order(&order).await;
        work(&world, &inbox).await;
    }
    assert_eq!(orders(&world)[0][1], "cancelled");
    assert_eq!(
        codes(&world),
        ["paid_not_refunded", "refund_awaiting_details"],
        "the refund is not recorded yet"
    );
}
