//! An order of which only a deposit is paid counts as unpaid.

use insta::assert_snapshot;
use serde_json::json;
use support::db_test;
use support::woocommerce::Woo;
use support::world::World;

use super::holds::stop;
use super::issues::send;
use super::out_of_order::at;
use super::{close_all, codes, expire, has_only, text};

#[db_test(either)]
async fn a_deposit_is_no_payment_in_any_status_until_the_balance_is_paid(world: World) {
    let shop = Woo::connect(&world);

    for (hour, status) in (8..).zip(["partially-paid", "pending", "failed", "on-hold"]) {
        send(&world, &shop, &at(hour, status, true)).await;
        let seen = (stop(&world), world.count("payments"), codes(&world).len());
        assert_eq!(seen, ("waits", 0, 0), "{status}");
        expire(&world);
    }

    send(&world, &shop, &at(12, "processing", true)).await;
    let seen = (stop(&world), world.count("payments"), codes(&world).len());
    assert_eq!(seen, ("ships", 1, 0));

    send(&world, &shop, &at(13, "cancelled", true)).await;
    assert!(has_only(&world, "paid_not_refunded"));
}

#[db_test(either)]
async fn a_late_webhook_of_the_deposit_is_no_news(world: World) {
    let shop = Woo::connect(&world);
    for hour in [9, 8] {
        send(&world, &shop, &at(hour, "partially-paid", true)).await;
    }
    assert_eq!((stop(&world), codes(&world).len()), ("waits", 0));
}

#[db_test(either)]
async fn refunding_and_cancelling_each_ask_about_the_deposit(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &at(8, "partially-paid", true)).await;

    let mut order = at(9, "partially-paid", true);
    order["refunds"] = json!([{"id": 31, "total": "-1.00"}]);
    send(&world, &shop, &order).await;
    assert!(has_only(&world, "deposit_not_recorded"));
    close_all(&world);

    order["status"] = json!("cancelled");
    order["date_modified_gmt"] = json!("2026-12-17T10:00:00");
    send(&world, &shop, &order).await;
    assert_snapshot!(text(&world), @"The order was cancelled after the customer had paid a deposit, which the ERP doesn't have. Look up the deposit in the shop, and refund whatever you owe the customer. Book the deposit and any refund of it in the ERP by hand, then choose Done.");
    assert_eq!(world.count("payments"), 0);
}

#[db_test(either)]
async fn a_deposit_that_is_cancelled_before_its_import_is_not_owed_in_full(world: World) {
    let shop = Woo::connect(&world);
    shop.send_order(&at(8, "partially-paid", true)).await;
    send(&world, &shop, &at(9, "cancelled", true)).await;

    assert_eq!(stop(&world), "not imported");
    assert!(has_only(&world, "deposit_not_recorded"));
}

#[db_test(either)]
async fn an_order_whose_total_is_the_deposit_is_paid(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &at(8, "partial-payment", true)).await;

    let seen = (stop(&world), world.count("payments"), codes(&world).len());
    assert_eq!(seen, ("ships", 1, 0));
}

#[db_test(either)]
async fn a_method_that_ships_unpaid_ships_after_a_deposit(world: World) {
    let shop = Woo::with_settings(&world, r#"{"shipUnpaid":["stripe"]}"#);
    send(&world, &shop, &at(8, "partially-paid", true)).await;

    let seen = (stop(&world), world.count("payments"), codes(&world).len());
    assert_eq!(seen, ("ships", 0, 0));
}
