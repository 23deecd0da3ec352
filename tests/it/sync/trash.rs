//! An order went into the trash while its webhooks were lost. It is shown there as a real WooCommerce 10.9 shows it.

use serde_json::{Value, json};

use super::catch_up::{Api, connect, look};
use super::late::{at, says};
use super::{orders, reasons};
use crate::harness::scripted::Scripted;
use crate::harness::woocommerce::{Capture, Woo, inbox, work};
use crate::harness::world::{World, on_both_databases};

/// An order that had this status before. Only one on hold is not paid.
fn trashed(id: u32, former: &str) -> Value {
    let mut order = at(8, "trash", former != "on-hold");
    (order["id"], order["date_completed_gmt"]) = (id.into(), Value::Null);
    order["meta_data"] = json!([{"key": "_wp_trash_meta_status", "value": format!("wc-{former}")}]);
    order
}

fn whole_refund() -> Value {
    json!({"id": 9, "total": "-12.50"})
}

/// Order 1001 is paid here, and the shop has it like this.
async fn sold(world: &World, api: &Scripted<Api>, in_shop: Value) -> Woo {
    let shop = connect(world, api).await;
    shop.send_order(&at(7, "processing", true)).await;
    work(world, &inbox(world, &[])).await;
    api.with(|api| api.orders = vec![in_shop]);
    look(world).await;
    shop
}

on_both_databases! {
    async fn an_unknown_order_is_a_line_if_it_was_bought(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        let all = [(1001, "on-hold"), (1002, "pending"), (1003, "refunded"), (1004, "cancelled")];
        api.with(|api| api.orders = all.map(|(id, former)| trashed(id, former)).into());
        look(&world).await;
        assert!(says(&world, "deleted it before it was taken here") && world.count("orders") == 0);
        shop.try_send(&Capture::signed("order.restored", &at(9, "on-hold", false))).await.expect(200);
        work(&world, &inbox(&world, &[])).await;
        assert_eq!((world.count("orders"), reasons(&world)), (1, Vec::new()));
    }

    async fn the_trash_is_read_though_the_changes_after_it_were_read_before(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        world.database().execute("UPDATE shops SET seen_until = '2026-12-19 06:00:00'");
        api.with(|api| api.orders = vec![trashed(1001, "processing")]);
        look(&world).await;
        assert!(says(&world, "deleted it before it was taken here"));
    }

    async fn what_was_erased_is_not_fetched_from_the_trash_again(world: World) {
        let api = Scripted::<Api>::start();
        sold(&world, &api, trashed(1001, "cancelled")).await;
        world.database().execute("UPDATE deliveries SET body = ''");
        look(&world).await;
        assert_eq!(world.count("deliveries WHERE body <> ''"), 0);
    }

    async fn a_cancel_before_the_trash_counts(world: World) {
        sold(&world, &Scripted::start(), trashed(1001, "cancelled")).await;
        assert_eq!((orders(&world)[0][1].as_str(), reasons(&world)), (Some("cancelled"), Vec::new()));
    }

    async fn a_status_from_an_earlier_time_in_the_trash_cancels_nothing(world: World) {
        let mut twice = trashed(1001, "failed");
        twice["meta_data"] = json!([twice["meta_data"][0], trashed(1001, "completed")["meta_data"][0]]);
        sold(&world, &Scripted::start(), twice).await;
        assert!(orders(&world)[0][1] == "accepted" && says(&world, "has deleted the order"));
    }

    async fn a_whole_refund_before_the_trash_calls_the_order_off(world: World) {
        let (api, mut refunded) = (Scripted::<Api>::start(), trashed(1001, "refunded"));
        refunded["refunds"] = json!([whole_refund()]);
        api.with(|api| api.refunds = vec![whole_refund()]);
        sold(&world, &api, refunded).await;
        assert_eq!((orders(&world)[0][1].as_str(), world.count("refunds"), reasons(&world)), (Some("cancelled"), 1, Vec::new()));
    }

    async fn people_are_asked_to_restore_an_order_whose_refunds_the_trash_hides(world: World) {
        let api = Scripted::<Api>::start();
        sold(&world, &api, trashed(1001, "refunded")).await;
        assert!(reasons(&world).concat().contains("where the shop hides refunds"), "{:?}", reasons(&world));
        let mut restored = at(9, "refunded", true);
        (restored["refunds"], restored["date_completed_gmt"]) = (json!([whole_refund()]), Value::Null);
        api.with(|api| (api.orders, api.refunds) = (vec![restored], vec![whole_refund()]));
        look(&world).await;
        assert_eq!((orders(&world)[0][1].as_str(), world.count("refunds"), reasons(&world)), (Some("cancelled"), 1, Vec::new()));
    }
}
