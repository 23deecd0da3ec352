//! If the ERP reports no shipments, only the shop can say that an order's goods have left.

use serde_json::{Value, json};
use support::db_test;
use support::relay::connect_sandbox;
use support::woocommerce::{Woo, inbox, work};
use support::world::{TENANT, World};

use super::issues::send;
use super::out_of_order::{at, ship};
use super::{answer, codes, has_only};

const CAN_BE_LATE: &str = "orders WHERE to_ship_since IS NOT NULL";
const CANCELLED: &str = "orders WHERE status IN ('cancelling', 'cancelled')";

fn completed(hour: u8) -> Value {
    let mut order = at(hour, "completed", true);
    order["date_completed_gmt"] = json!("2026-12-17T09:00:00");
    order
}

fn fully_refunded(mut order: Value) -> Value {
    let total = order["total"].as_str().expect("a total");
    order["refunds"] = json!([{"id": 31, "total": format!("-{total}")}]);
    order["status"] = json!("refunded");
    order
}

#[db_test(either)]
async fn a_completed_order_is_never_late(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &at(8, "processing", true)).await;
    assert_eq!(world.count(CAN_BE_LATE), 1);

    send(&world, &shop, &completed(9)).await;
    assert_eq!(world.count(CAN_BE_LATE), 0);
    assert_eq!(world.count("orders WHERE fulfilment = 'open'"), 1);

    let mut refunded = completed(10);
    refunded["refunds"] = json!([{"id": 31, "total": "-1.00"}]);
    send(&world, &shop, &refunded).await;
    assert_eq!((world.count("refunds"), world.count(CAN_BE_LATE)), (1, 0));
}

/// Completes an order, and then refunds it fully.
async fn complete_and_refund(world: &World, shop: &Woo, id: u32) {
    for mut order in [completed(9), fully_refunded(completed(10))] {
        (order["id"], order["order_key"]) = (json!(id), json!(format!("wc_order_{id}")));
        send(world, shop, &order).await;
    }
}

/// Answers one of two questions, and then refunds a third order. Returns how many are cancelled.
async fn cancelled_after(world: &World, given: &str) -> i64 {
    let shop = Woo::connect(world);
    complete_and_refund(world, &shop, 1).await;
    complete_and_refund(world, &shop, 2).await;
    assert_eq!(codes(world), ["refunded_after_completion"; 2]);
    assert_eq!((world.count("refunds"), world.count(CANCELLED)), (2, 0));

    answer(world, given).await;
    work(world, &inbox(world, &[])).await;
    complete_and_refund(world, &shop, 3).await;
    assert_eq!(codes(world), [""; 0]);
    world.count(CANCELLED)
}

#[db_test]
async fn a_full_refund_is_a_return_if_completed_means_shipped(world: World) {
    assert_eq!(cancelled_after(&world, "ships_from_shop").await, 0);
}

#[db_test(either)]
async fn a_full_refund_cancels_if_orders_are_completed_on_payment(world: World) {
    assert_eq!(cancelled_after(&world, "ships_from_erp").await, 3);
}

#[db_test(either)]
async fn a_custom_status_that_means_shipped_outlasts_the_refund(world: World) {
    let shop = Woo::with_settings(&world, r#"{"since":"2026-12-17","shipped":["sent"]}"#);
    send(&world, &shop, &at(8, "sent", true)).await;
    assert_eq!((world.count("orders"), world.count(CAN_BE_LATE)), (1, 0));

    for hour in [9, 10] {
        send(&world, &shop, &fully_refunded(at(hour, "sent", true))).await;
    }
    assert_eq!((world.count("refunds"), world.count(CANCELLED)), (1, 0));
}

#[db_test(either)]
async fn a_full_refund_cancels_an_order_that_was_never_completed(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &at(8, "processing", true)).await;
    send(&world, &shop, &fully_refunded(at(9, "processing", true))).await;

    assert_eq!(world.count(CANCELLED), 1);
}

#[db_test(either)]
async fn an_order_that_was_returned_before_its_import_does_not_ship_again(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &fully_refunded(completed(10))).await;

    assert_eq!(world.count(CANCELLED), 1);
}

#[db_test(either)]
async fn an_erp_that_reports_shipments_is_believed_over_the_shop(world: World) {
    let shop = Woo::connect(&world);
    connect_sandbox(&world, TENANT);

    send(&world, &shop, &completed(9)).await;
    assert_eq!(world.count(CAN_BE_LATE), 1);

    send(&world, &shop, &fully_refunded(completed(10))).await;
    assert_eq!(world.count(CANCELLED), 1);
}

#[db_test(either)]
async fn a_shipment_that_is_posted_after_the_refund_is_still_an_issue(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &completed(9)).await;

    // The shipment is recorded today, and the refund has the date of the captures.
    ship(&world).await;
    send(&world, &shop, &fully_refunded(completed(10))).await;
    assert!(has_only(&world, "refunded_but_shipped"));
}
