//! An order is one line for people, however often the shop tells of it; the line says what to do, and ends with its cause.

use serde_json::{Value, json};

use super::{orders, reasons};
use crate::harness::erp::{FakeErp, Step};
use crate::harness::relay::{HandRelay, connect};
use crate::harness::woocommerce::{Capture, Woo, inbox, work};
use crate::harness::world::{TENANT, World, on_both_databases};

const DESK: &[&str] = &["orders:read", "operations:read", "operations:manage"];

/// The order of a capture, with these members in the place of its own.
pub(super) fn order(name: &str, members: Value) -> Value {
    let mut order = Capture::read(name).json();
    let Value::Object(members) = members else { panic!("members are an object") };
    order.as_object_mut().expect("an order is an object").extend(members);
    order
}

/// Lets the shop send an order, and deals with it.
pub(super) async fn send(world: &World, shop: &Woo, order: &Value) {
    shop.send_order(order).await;
    work(world, &inbox(world, &[])).await;
}

on_both_databases! {
    async fn a_monstrous_order_is_one_short_line(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("23a", json!({"id": 1, "fee_lines": vec![0; 50_000]}))).await;
        send(&world, &shop, &order("23a", json!({"id": 2, "status": "odd", "number": "9".repeat(100_000)}))).await;
        send(&world, &shop, &order("23a", json!({"id": "9".repeat(100_000)}))).await;
        let page = world.caller(TENANT, "anna", DESK).get("/v1/stuck").await.expect(200).json();
        assert_eq!(page["deliveries"].as_array().map(Vec::len), Some(3));
        assert!(page.to_string().contains("more than 2000 entries") && page.to_string().len() < 4_000);
    }

    async fn an_order_that_is_over_and_that_a_backup_may_lack_is_a_line(world: World) {
        let (shop, erp) = (Woo::connect(&world, &[]).await, FakeErp::start());
        connect(&world, TENANT, &erp, "lookup");
        let over = |id: u8, status: &str, begun: &str| order("23a", json!({"id": id, "status": status, "date_created_gmt": begun}));
        let begun = Capture::read("23a").json()["date_created_gmt"].as_str().expect("a date").to_owned();
        send(&world, &shop, &over(1, "cancelled", &begun)).await;
        world.database().execute(&format!("UPDATE connections SET restored_at = {}", crate::retention::clock_plus(world.database(), 0)));
        for order in [over(2, "cancelled", &begun), over(3, "refunded", &begun), over(4, "cancelled", "2099-01-01T00:00:00")] {
            send(&world, &shop, &order).await;
        }
        let lines = world.rows("SELECT external_order_id AS id FROM deliveries WHERE state = 'stuck' AND reason LIKE '%backup%' ORDER BY 1");
        assert_eq!((lines, world.count("orders")), (vec![json!({"id": "2"}), json!({"id": "3"})], 0));
        send(&world, &shop, &order("23a", json!({"id": 5, "status": "refunded", "date_completed_gmt": begun}))).await;
        assert_eq!(world.count("orders"), 1, "what was completed is a sale like any other");
    }

    async fn a_restored_shop_that_gives_an_id_again_cancels_no_order_of_another_customer(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("23a", json!({}))).await;
        let new = |status: &str, day: u8| {
            order("23a", json!({"order_key": "wc_order_new", "status": status, "date_modified_gmt": format!("2099-01-0{day}T00:00:00")}))
        };
        send(&world, &shop, &new("pending", 1)).await;
        assert!(reasons(&world).concat().contains("to another order"), "{:?}", reasons(&world));
        // A person has seen it.
        world.database().execute("UPDATE deliveries SET state = 'done'");
        send(&world, &shop, &new("processing", 2)).await;
        assert!(reasons(&world).concat().ends_with("The new order is bought."), "{:?}", reasons(&world));
        send(&world, &shop, &new("cancelled", 3)).await;
        assert_eq!(world.rows("SELECT status FROM orders"), [json!({"status": "accepted"})]);
    }

    async fn an_id_that_is_given_again_is_noticed_after_a_deletion_too(world: World) {
        let (shop, bought) = (Woo::connect(&world, &[]).await, order("23a", json!({})));
        send(&world, &shop, &bought).await;
        shop.try_send(&Capture::signed("order.deleted", &json!({"id": bought["id"]}))).await.expect(200);
        work(&world, &inbox(&world, &[])).await;
        // A person wants it delivered all the same.
        world.database().execute("UPDATE deliveries SET state = 'done'");
        send(&world, &shop, &order("23a", json!({"order_key": "wc_order_new", "status": "failed", "date_modified_gmt": "2099-01-01T00:00:00"}))).await;
        assert_eq!(world.rows("SELECT status FROM orders"), [json!({"status": "accepted"})]);
        assert!(reasons(&world).concat().contains("to another order"), "{:?}", reasons(&world));
    }

    async fn a_purchase_is_not_dropped_when_the_clock_of_the_shop_was_put_back(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let at = |id: u8, status: &str, time: &str| order("23a", json!({"id": id, "status": status, "date_modified_gmt": format!("2026-12-24T{time}:00")}));
        send(&world, &shop, &at(1, "pending", "11:00")).await;
        send(&world, &shop, &at(1, "processing", "10:05")).await;
        assert!(reasons(&world).concat().contains("clock put back"), "{:?}", reasons(&world));
        // Where our clock was put back with it, the order of arrival tells.
        send(&world, &shop, &at(2, "pending", "11:00")).await;
        world.database().execute("UPDATE deliveries SET received_at = '2099-01-01 00:00:01' WHERE external_order_id = '2'");
        send(&world, &shop, &at(2, "processing", "10:05")).await;
        assert_eq!(world.rows("SELECT external_order_id AS id FROM orders"), [json!({"id": "2"})]);
    }

    async fn a_cancel_counts_though_our_clock_is_behind(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("23a", json!({"date_modified_gmt": "2099-01-01T00:00:00"}))).await;
        world.database().execute("UPDATE deliveries SET modified_at = '2099-01-01 00:00:00', received_at = '2099-01-01 00:00:01'");
        send(&world, &shop, &order("23a", json!({"date_modified_gmt": "2099-01-01T00:05:00", "status": "cancelled"}))).await;
        assert_eq!(world.rows("SELECT status FROM orders"), [json!({"status": "cancelled"})]);
    }

    async fn a_deletion_that_came_while_our_clock_was_ahead_hides_no_later_change(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let bought = order("23a", json!({}));
        send(&world, &shop, &bought).await;
        shop.try_send(&Capture::signed("order.deleted", &json!({"id": bought["id"]}))).await.expect(200);
        world.database().execute(
            "UPDATE deliveries SET modified_at = '2099-01-01 00:00:00', received_at = '2099-01-01 00:00:00' WHERE topic = 'order.deleted'",
        );
        work(&world, &inbox(&world, &[])).await;
        assert!(reasons(&world).concat().contains("has deleted the order"));
        send(&world, &shop, &bought).await;
        assert_eq!(reasons(&world), Vec::<String>::new());
    }

    async fn the_line_of_an_order_has_an_end_and_says_so(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("23a", json!({"line_items": [], "shipping_lines": []}))).await;
        for copies in [200, 2_000] {
            world.database().execute(&format!(
                "WITH RECURSIVE numbers (n) AS (SELECT {copies} UNION ALL SELECT n + 1 FROM numbers WHERE n < 2 * {copies}) \
                 INSERT INTO deliveries (tenant_id, delivery_id, channel, external_order_id, modified_at, topic, body, state, reason, received_at, updated_at) \
                 SELECT tenant_id, delivery_id || n, channel, external_order_id, modified_at, 'refund', '', state, reason, received_at, updated_at \
                 FROM deliveries, numbers WHERE topic <> 'refund'"
            ));
            let page = world.caller(TENANT, "anna", DESK).get("/v1/stuck").await.expect(200).text();
            assert!(page.len() < 8_000 && page.matches("More may wait").count() == 1, "{page}");
        }
    }

    async fn an_order_of_countless_values_is_left_to_a_person(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("23a", json!({"plugin": vec![0; 100_000]}))).await;
        assert!(world.count("orders") == 0 && reasons(&world).concat().contains("values"), "{:?}", reasons(&world));
    }

    async fn a_date_that_no_database_holds_is_no_date(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("23a", json!({"date_modified_gmt": "-9999-01-01T00:00:00"}))).await;
        assert_eq!(world.count("deliveries WHERE modified_at = received_at"), 1);
    }

    async fn an_id_that_makes_no_key_holds_up_no_later_order(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        shop.send_order(&order("23a", json!({"id": "a b"}))).await;
        shop.send_order(&order("23a", json!({}))).await;
        inbox(&world, &[]).run_once().await.expect("the database works");
        assert!(world.count("orders") == 1 && reasons(&world).concat().contains("has a blank"), "{:?}", reasons(&world));
    }

    /// It takes many minutes where each refund reads the currency anew.
    async fn a_long_text_is_read_once_for_all_refunds(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let refunds: Vec<_> = (0..2_000).map(|id| json!({"id": id, "total": "-1"})).collect();
        send(&world, &shop, &order("23a", json!({"currency": format!("EUR{}", "<a>".repeat(50_000)), "refunds": refunds}))).await;
        assert!(reasons(&world).concat().contains("2000 refunds"));
    }

    async fn what_cannot_be_taken_is_one_line_and_a_decision_stands(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let mut empty = order("23a", json!({"line_items": [], "shipping_lines": []}));
        send(&world, &shop, &empty).await;
        empty["meta_data"].as_array_mut().expect("a list").reverse();
        send(&world, &shop, &empty).await;
        let desk = world.caller(TENANT, "anna", DESK);
        let page = desk.get("/v1/stuck").await.expect(200).json();
        let [line] = &page["deliveries"].as_array().expect("a list")[..] else { panic!("one line: {page}") };
        let told = ["externalOrderNumber", "customer", "amount", "shopLink"].map(|name| line[name].clone());
        let admin = "http://127.0.0.1:18120/wp-admin/post.php?post=64&action=edit";
        assert_eq!(told, [json!("64"), json!("Jana Testovičová"), json!("23.98 EUR"), json!(admin)]);
        assert!(line["detail"].as_str().is_some_and(|detail| !detail.contains('/')), "no pointers: {line}");

        let path = format!("/v1/deliveries/{}/resolve", line["deliveryId"].as_str().expect("it has a name"));
        desk.post(&path, "done", &json!({"outcome": "done", "reason": "made by hand"})).await.expect(200);
        send(&world, &shop, &empty).await;
        assert_eq!(reasons(&world), Vec::<String>::new(), "it does not come back");
        send(&world, &shop, &order("23a", json!({"date_modified_gmt": "2026-12-24T16:50:00"}))).await;
        assert_eq!(orders(&world), [json!(["64", "accepted", "0"])]);
    }

    async fn refunds_and_changes_of_an_order_are_one_line_and_one_decision(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        connect(&world, TENANT, &erp, "hold");
        shop.send("05a").await;
        work(&world, &inbox(&world, &[])).await;
        relay.drain(&world).await;
        crate::sync::refunds::leave_to_people(&world);
        for name in ["05c", "05d"] {
            shop.send(name).await;
            work(&world, &inbox(&world, &[])).await;
        }
        assert_eq!(reasons(&world).len(), 2);
        let desk = world.caller(TENANT, "anna", DESK);
        let page = desk.get("/v1/stuck").await.expect(200).json();
        let [line] = &page["deliveries"].as_array().expect("a list")[..] else { panic!("one line: {page}") };
        for words in ["5.00 EUR", "2 of 'Hrnček ručná výroba' instead of 3"] {
            assert!(line["detail"].as_str().is_some_and(|detail| detail.contains(words)), "{line}");
        }
        let path = format!("/v1/deliveries/{}/resolve", line["deliveryId"].as_str().expect("it has a name"));
        desk.post(&path, "done", &json!({"outcome": "done", "reason": "changed in the ERP"})).await.expect(200);
        assert_eq!(reasons(&world), Vec::<String>::new());
    }

    async fn the_line_of_an_empty_order_ends_when_its_goods_are_added(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("23a", json!({"line_items": [], "shipping_lines": []}))).await;
        assert_eq!(reasons(&world).len(), 1);
        send(&world, &shop, &order("23a", json!({}))).await;
        assert_eq!((orders(&world).len(), reasons(&world)), (1, Vec::new()));
    }

    async fn a_line_ends_when_the_order_is_cancelled_here(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &Capture::read("20").json()).await;
        send(&world, &shop, &json!({"id": 46})).await;
        let line = world.caller(TENANT, "anna", DESK).get("/v1/stuck").await.expect(200).json()["deliveries"][0].take();
        let path = format!("/v1/orders/{}/cancel", line["orderId"].as_str().expect("the order is here"));
        world.shop().post(&path, "cancel", &json!({})).await.expect(200);
        let inbox = inbox(&world, &[]);
        inbox.look().await.expect("the database works");
        work(&world, &inbox).await;
        assert_eq!(reasons(&world), Vec::<String>::new());
    }

    async fn a_cancel_that_the_erp_refuses_is_a_line_though_a_person_has_ended_that_of_its_order(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        connect(&world, TENANT, &erp, "hold");
        send(&world, &shop, &order("05a", json!({}))).await;
        relay.drain(&world).await;
        send(&world, &shop, &order("05b", json!({}))).await;
        assert!(reasons(&world).concat().contains("has changed the order"), "{:?}", reasons(&world));
        send(&world, &shop, &order("05b", json!({"status": "cancelled"}))).await;
        world.database().execute("UPDATE deliveries SET state = 'done'");
        erp.script(&[Step::Refuse("no")]);
        relay.drain(&world).await;
        work(&world, &inbox(&world, &[])).await;
        assert!(reasons(&world).concat().contains("The ERP does not cancel it."), "{:?}", reasons(&world));
        assert_eq!(["orders_stuck", "orders_stuck_refunds"].map(|name| crate::sync::figure(&world, name)), [Some(1), Some(0)]);
    }

    async fn money_that_the_erp_refuses_waits_for_a_person_once(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        connect(&world, TENANT, &erp, "hold");
        erp.script(&[Step::Accept, Step::Refuse("no"), Step::Refuse("no")]);
        for changes in [json!({}), json!({"refunds": [{"id": 31, "total": "-5.00"}]})] {
            send(&world, &shop, &order("12c", changes)).await;
            relay.drain(&world).await;
        }
        work(&world, &inbox(&world, &[])).await;
        assert_eq!(reasons(&world), Vec::<String>::new());
        assert_eq!(["orders_stuck", "orders_stuck_refunds"].map(|name| crate::sync::figure(&world, name)), [Some(2), Some(1)]);
    }

    /// The shop lets people edit an order, and customers pay a second time, while it is 'pending'.
    async fn a_detour_by_pending_hides_no_change_and_no_purchase(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &order("05a", json!({}))).await;
        for status in ["pending", "processing"] {
            send(&world, &shop, &order("05b", json!({"status": status}))).await;
        }
        assert_eq!(world.rows("SELECT qty FROM order_lines ORDER BY line_no")[0], json!({"qty": "2"}));
        let mut by_courier = order("05b", json!({"status": "packed"}));
        by_courier["shipping_lines"][0]["method_title"] = json!("Express");
        send(&world, &shop, &by_courier).await;
        assert_eq!(world.rows("SELECT version FROM orders"), [json!({"version": 3})]);
        for status in ["failed", "pending", "processing"] {
            send(&world, &shop, &order("05b", json!({"status": status}))).await;
        }
        assert!(matches!(&reasons(&world)[..], [one] if one.contains("opened the order again")));
    }

    async fn a_deletion_ends_when_the_order_comes_back(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        send(&world, &shop, &Capture::read("20").json()).await;
        send(&world, &shop, &json!({"id": 46})).await;
        assert!(matches!(&reasons(&world)[..], [one] if one.contains("has deleted the order")));
        let restored = Capture::signed("order.restored", &Capture::read("20").json());
        shop.try_send(&restored).await.expect(200);
        work(&world, &inbox(&world, &[])).await;
        assert_eq!((orders(&world).len(), reasons(&world)), (1, Vec::new()));

        // The clock of the shop is slow: the cancel has a date before the arrival of the restore.
        send(&world, &shop, &order("20", json!({"status": "cancelled", "date_modified_gmt": "2026-12-24T16:40:00"}))).await;
        assert_eq!(orders(&world)[0][1], "cancelled");
    }

    async fn what_the_erp_need_not_know_is_no_change(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        connect(&world, TENANT, &erp, "hold");
        send(&world, &shop, &Capture::read("24").json()).await;
        relay.drain(&world).await;
        let version = world.rows("SELECT version FROM orders");
        // Version 0.1.0 took names with their markup. It has forgotten what the shop said then.
        world.database().execute("UPDATE orders SET document = replace(document, '& syn', '&amp; syn'); DELETE FROM deliveries");

        let mut later = order("24", json!({
            "customer_id": 45, "payment_method": "bacs", "number": "2026-81", "date_modified_gmt": "2026-12-24T17:00:00",
        }));
        let note = json!({"id": 9, "key": "Serial", "value": "77", "display_key": "Serial", "display_value": "77"});
        later["line_items"][0]["meta_data"].as_array_mut().expect("a list").push(note);
        // The product has left the catalogue.
        later["line_items"][0]["sku"] = Value::Null;
        send(&world, &shop, &later).await;
        assert_eq!((reasons(&world), world.rows("SELECT version FROM orders")), (Vec::new(), version));
    }

    async fn a_clock_that_was_put_right_hides_no_cancel(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        #[expect(clippy::disallowed_methods, reason = "a shop has a clock of its own")]
        let now = chrono::Utc::now();
        let at = |minutes| json!((now + chrono::TimeDelta::minutes(minutes)).format("%Y-%m-%dT%H:%M:%S").to_string());
        send(&world, &shop, &order("12c", json!({"date_modified_gmt": at(4)}))).await;
        world.database().execute(&format!("UPDATE deliveries SET received_at = {}", crate::retention::clock_plus(world.database(), -10)));
        send(&world, &shop, &order("12c", json!({"date_modified_gmt": at(0), "status": "cancelled"}))).await;
        assert_eq!(orders(&world), [json!(["41", "cancelled", "12.5"])]);
    }

    async fn a_purchase_of_today_counts_though_its_checkout_is_of_yesterday(world: World) {
        let shop = Woo::connect(&world, &["--settings", r#"{"since":"2026-12-24"}"#]).await;
        // An old order that was changed today.
        send(&world, &shop, &order("22", json!({"id": 7}))).await;
        // Another one counts as paid since it was completed today.
        let today = "2026-12-24T17:18:46";
        send(&world, &shop, &order("22", json!({"id": 6, "payment_method": "dobirka", "date_paid_gmt": today, "date_completed_gmt": today}))).await;
        assert_eq!(orders(&world), Vec::<Value>::new());
        let created = Capture::signed("order.created", &Capture::read("22").json());
        shop.try_send(&created).await.expect(200);
        // The draft was seen, and the purchase came as any change does.
        send(&world, &shop, &order("22", json!({"id": 8, "status": "checkout-draft", "date_modified_gmt": "2026-12-23T21:18:44"}))).await;
        send(&world, &shop, &order("22", json!({"id": 8}))).await;
        assert_eq!((orders(&world), reasons(&world)), (["319", "8"].map(|id| json!([id, "accepted", "0"])).into(), Vec::new()));
    }
}
