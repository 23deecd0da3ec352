//! A refund in the shop reaches the ERP by itself, with its lines and once. People hear only of what no command can say.

use std::collections::BTreeSet;

use order_service::shop::{self, delivery};
use serde_json::{Value, json};

use super::catch_up::{self, Api, look};
use super::one_line::{order, send};
use super::{figure, orders, reasons};
use crate::harness::erp::FakeErp;
use crate::harness::relay::{HandRelay, connect};
use crate::harness::scripted::{Say, Scripted};
use crate::harness::woocommerce::{Capture, SECRET, Woo, inbox};
use crate::harness::world::{TENANT, World, on_both_databases};

/// What version 0.1.0 calls its line about the refund 31 of the order 30.
const LINE: &str = "dlv_ff1c5fb4d3f9cf847623e7a4b6c27d5d";

/// Writes that line as version 0.1.0 does.
pub(super) fn leave_to_people(world: &World) {
    world.database().execute(&format!(
        "INSERT INTO deliveries (tenant_id, delivery_id, channel, external_order_id, modified_at, topic, body, state, reason, \
         received_at, updated_at) SELECT tenant_id, '{LINE}', channel, '30', updated_at, 'refund', '', 'stuck', \
         'The shop refunded 5.00 EUR. Nothing tells the ERP of it.', updated_at, updated_at FROM orders WHERE true ON CONFLICT DO NOTHING"
    ));
}

on_both_databases! {
    async fn a_refund_waits_for_its_lines_and_reaches_the_erp_once(world: World) {
        let api = Scripted::<Api>::start();
        let shop = catch_up::connect(&world, &api).await;
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        connect(&world, TENANT, &erp, "hold");
        let of_piece = serde_json::from_str(include_str!("../../payloads/woocommerce/05g_refund_by_rest.json")).expect("JSON");
        let of_shipping = json!({"id": 31, "amount": "5.00", "shipping_lines": [
            {"total": "-4.065", "total_tax": "-0.935", "meta_data": [{"key": "_refunded_item_id", "value": "111"}]},
        ]});
        api.with(|api| (api.orders, api.refunds) = (vec![Capture::read("05d").json()], vec![of_piece, of_shipping]));
        api.script("/wp-json/wc/v3/orders/30/refunds", &[Say::Page(503)]);
        look(&world).await;
        assert_eq!((world.count("refunds"), reasons(&world).len()), (0, 2));
        assert_eq!(["orders_stuck", "orders_stuck_refunds"].map(|name| figure(&world, name)), [Some(1); 2], "no customer waits");

        look(&world).await;
        shop.send("05d").await;
        look(&world).await;
        leave_to_people(&world);
        assert_eq!(reasons(&world), Vec::<String>::new(), "the version before asks nobody either");
        let told = world.rows("SELECT document FROM refunds ORDER BY external_refund_id").into_iter().map(|row| {
            let refund: Value = serde_json::from_str(row["document"].as_str().expect("it is text")).expect("JSON");
            json!([refund["amount"], refund["reason"], refund["items"]])
        });
        assert_eq!(told.collect::<Value>(), json!([
            ["5", null, [{"lineId": "111", "qty": "0", "amount": "5"}]],
            ["11.25", "1 kus späť", [{"lineId": "108", "qty": "1", "amount": "11.24"}]],
        ]));
        relay.drain(&world).await;
        assert_eq!(world.rows("SELECT state FROM outbox WHERE destination = 'erp.refund'"), vec![json!({"state": "delivered"}); 2]);
    }

    async fn all_refunds_that_wait_for_a_shop_follow_its_first_answer_and_one_without_an_answer_keeps_nobody_asking(world: World) {
        let api = Scripted::<Api>::start();
        let shop = catch_up::connect(&world, &api).await;
        let refund = json!({"id": 99, "total": "-5", "date_created_gmt": "2026-12-18T10:00:00"});
        for id in 1..=46 {
            let sent = order("12c", json!({"id": id, "refunds": [refund]}));
            api.script(&format!("/wp-json/wc/v3/orders/{id}/refunds"), &vec![Say::Page(503); if id == 46 { 99 } else { 1 }]);
            shop.send_order(&sent).await;
            api.with(|api| api.orders.push(sent));
        }
        api.with(|api| api.refunds = vec![refund]);
        let inbox = inbox(&world, &[SECRET, catch_up::KEY]);
        let rounds = async |count| {
            for _ in 0..count {
                inbox.run_once().await.expect("the database works");
                inbox.look().await.expect("the database works");
            }
            (world.count("refunds"), world.count("deliveries"))
        };
        assert_eq!(rounds(1).await.0, 0);
        let at_rest = rounds(5).await;
        assert_eq!((at_rest.0, reasons(&world).len()), (45, 1));
        assert_eq!(rounds(2).await, at_rest, "the next look is after the interval");
    }

    async fn frequent_looks_keep_no_copies_of_an_order_whose_question_stays_open(world: World) {
        let api = Scripted::<Api>::start();
        catch_up::connect(&world, &api).await;
        api.with(|api| (api.orders, api.hook_status) = (vec![Capture::read("05d").json()], "disabled"));
        for _ in 0..4 {
            look(&world).await;
        }
        let copies = || world.count(&format!("deliveries WHERE topic = '{}'", delivery::PRESENT));
        assert_eq!((copies(), world.count("refunds")), (1, 0));
        world.database().execute("UPDATE deliveries SET received_at = '2026-12-24 00:00:00'");
        look(&world).await;
        assert_eq!(copies(), 2);
        api.with(|api| api.refunds = vec![json!({"id": 31, "amount": "5.00"})]);
        look(&world).await;
        assert_eq!((copies(), world.count("refunds")), (2, 1), "the question is asked all the same");
        api.script("/wp-json/wc/v3/webhooks", &[Say::Page(502)]);
        look(&world).await;
        assert!(catch_up::is_asked_soon(&world), "they are off as far as anybody knows");
        api.script("/wp-json/wc/v3/webhooks", &[Say::TooOften(3_600)]);
        look(&world).await;
        assert!(!catch_up::is_asked_soon(&world), "the shop gets the pause that it asks for");
    }

    async fn a_shop_that_fails_to_show_its_webhooks_is_asked_again_soon(world: World) {
        let api = Scripted::<Api>::start();
        catch_up::connect(&world, &api).await;
        for (said, is_soon) in [(Say::Page(502), true), (Say::Page(404), false), (Say::Truth, false)] {
            api.script("/wp-json/wc/v3/webhooks", &[said]);
            look(&world).await;
            assert_eq!(catch_up::is_asked_soon(&world), is_soon, "{said:?}");
        }
    }

    async fn each_question_that_a_shop_leaves_open_gets_its_turn(world: World) {
        let api = Scripted::<Api>::start();
        let woo = catch_up::connect(&world, &api).await;
        for id in 1..=3 {
            api.script(&format!("/wp-json/wc/v3/orders/{id}/refunds"), &[Say::Page(503)]);
            woo.send_order(&order("12c", json!({"id": id, "refunds": [{"id": 99, "total": "-5"}]}))).await;
        }
        inbox(&world, &[SECRET, catch_up::KEY]).run_once().await.expect("the database works");
        let mut db = crate::retention::connect(world.database());
        let shop = shop::all(&mut db).expect("it works").remove(0);
        let asked: BTreeSet<_> = (0..200).flat_map(|_| delivery::unanswered(&mut db, &shop, 1).expect("it works")).collect();
        assert_eq!(Vec::from_iter(asked), ["1", "2", "3"]);
    }

    async fn an_order_that_is_refunded_whole_before_it_was_completed_is_cancelled(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        for (id, completed) in [(1, None), (2, Some("2026-12-17T06:28:27"))] {
            send(&world, &shop, &order("12c", json!({"id": id, "date_paid_gmt": null}))).await;
            let refunds = json!([{"id": 9, "total": "-12.50"}, {"id": 8, "total": "-0.00"}]);
            send(&world, &shop, &order("12c", json!({"id": id, "status": "refunded", "date_completed_gmt": completed, "refunds": refunds}))).await;
        }
        assert_eq!(orders(&world), [json!(["1", "cancelled", "12.5"]), json!(["2", "accepted", "12.5"])]);
        assert_eq!((world.count("refunds"), reasons(&world)), (2, Vec::new()));

        let mut by_card = order("12c", json!({"id": 3, "total": "5", "gift_cards": [{"id": 1}]}));
        send(&world, &shop, &by_card).await;
        (by_card["status"], by_card["refunds"]) = (json!("refunded"), json!([{"id": 9, "total": "-5"}]));
        send(&world, &shop, &by_card).await;
        assert!(orders(&world)[2][1] == "accepted" && reasons(&world)[0].contains("what a gift card paid"));
    }

    async fn people_hear_of_goods_that_have_left_after_a_whole_refund_and_of_no_return(world: World) {
        let (shop, warehouse) = (Woo::connect(&world, &[]).await, world.caller(TENANT, "warehouse", &["shipments:write"]));
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        connect(&world, TENANT, &erp, "hold");
        let refunded = |id: u8| order("12c", json!({"id": id, "status": "refunded", "date_completed_gmt": null, "refunds": [{"id": 9, "total": "-12.50"}]}));
        // The refund is always heard of last. The shop has made it on 17 December.
        for (id, shipped_at, is_told) in [(1, "2026-12-01", false), (2, "2999-01-01", false), (3, "2026-12-19", true)] {
            send(&world, &shop, &order("12c", json!({"id": id}))).await;
            relay.drain(&world).await;
            let order_id = world.rows(&format!("SELECT order_id FROM orders WHERE external_order_id = '{id}'"))[0]["order_id"].take();
            warehouse.post("/v1/shipments", &format!("parcel-{id}"), &json!({"orderId": order_id, "externalShipmentId": "1"})).await.expect(201);
            world.database().execute(&format!("UPDATE shipments SET created_at = '{shipped_at} 00:00:00'"));
            send(&world, &shop, &refunded(id)).await;
            assert_eq!(reasons(&world).concat().contains("Stop the goods"), is_told, "{:?}", reasons(&world));
        }
        assert_eq!((world.count("orders WHERE status = 'confirmed'"), world.count("refunds")), (3, 3));
    }

    async fn a_whole_refund_of_today_cancels_an_order_that_a_wrong_clock_has_made_old(world: World) {
        let api = Scripted::<Api>::start();
        let shop = catch_up::connect(&world, &api).await;
        let (inbox, today) = (inbox(&world, &[SECRET, catch_up::KEY]), crate::retention::connect(world.database()).now().expect("it has a clock"));
        for (id, refunded_at) in [(1, today.format("%FT%T").to_string()), (2, "1902-01-02T00:00:00".to_owned())] {
            shop.send_order(&order("12c", json!({"id": id, "date_paid_gmt": null}))).await;
            inbox.run_once().await.expect("the database works");
            world.database().execute("UPDATE orders SET created_at = '1902-01-01 00:00:00'");
            let refund = json!({"id": 9, "total": "-12.50", "date_created_gmt": refunded_at});
            shop.send_order(&order("12c", json!({"id": id, "status": "refunded", "date_completed_gmt": null, "refunds": [refund]}))).await;
            api.with(|api| api.refunds = vec![refund]);
            inbox.run_once().await.expect("the database works");
        }
        assert_eq!([0, 1].map(|at| orders(&world)[at][1].clone()), ["cancelled", "accepted"]);
        let reasons = reasons(&world);
        assert!(matches!(&reasons[..], [one] if one.contains("The order is not cancelled here")), "{reasons:?}");
    }

    async fn a_transfer_is_not_less_by_a_later_refund_of_which_we_hear_at_once(world: World) {
        let api = Scripted::<Api>::start();
        catch_up::connect(&world, &api).await;
        let refund = json!({"id": 9, "total": "-5", "date_created_gmt": "2026-12-18T10:00:00"});
        let sent = order("12c", json!({"payment_method": "bacs", "refunds": [refund]}));
        api.with(|api| (api.orders, api.refunds) = (vec![sent], vec![refund]));
        api.script("/wp-json/wc/v3/orders/41/refunds", &[Say::Page(503)]);
        look(&world).await;
        look(&world).await;
        assert_eq!((orders(&world), reasons(&world)), (vec![json!(["41", "accepted", "12.5"])], Vec::new()));
    }

    async fn nor_is_one_whose_delivery_has_waited_beside_that_of_the_refund(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        shop.send_order(&order("12c", json!({"payment_method": "bacs"}))).await;
        let refunded = json!({"payment_method": "bacs", "date_modified_gmt": "2026-12-18T10:00:00", "refunds": [{"id": 9, "total": "-5"}]});
        send(&world, &shop, &order("12c", refunded)).await;
        assert_eq!((orders(&world), world.count("refunds")), (vec![json!(["41", "accepted", "12.5"])], 1));
    }

    async fn the_line_of_a_payment_that_a_cancel_has_overtaken_outlasts_the_next_delivery(world: World) {
        let api = Scripted::<Api>::start();
        let shop = catch_up::connect(&world, &api).await;
        shop.send_order(&order("12c", json!({"payment_method": "bacs", "date_paid_gmt": null}))).await;
        look(&world).await;
        let refund = json!({"id": 9, "total": "-12.50", "date_created_gmt": "2026-12-18T10:00:00"});
        let over = json!({"payment_method": "bacs", "status": "refunded", "date_modified_gmt": "2026-12-18T10:00:00", "refunds": [refund]});
        api.with(|api| (api.orders, api.refunds) = (vec![order("12c", over)], vec![refund]));
        api.script("/wp-json/wc/v3/orders/41/refunds", &[Say::Page(503)]);
        look(&world).await;
        look(&world).await;
        assert_eq!((orders(&world), world.count("refunds")), (vec![json!(["41", "cancelled", "0"])], 1));
        assert!(matches!(&reasons(&world)[..], [one] if one.contains("Book the payment")), "{:?}", reasons(&world));
    }

    async fn a_refund_that_no_command_can_say_is_a_line_while_its_cause_lasts(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let refund = |id: u32, total: &str| json!({"id": id, "total": total});
        let says = async |refunds: Value, words: &str| {
            send(&world, &shop, &order("12c", json!({"refunds": refunds}))).await;
            let reasons = reasons(&world);
            assert!(matches!(&reasons[..], [one] if one.contains(words)), "{reasons:?}");
        };
        says(json!([refund(2, "-12.50"), refund(1, "-5")]), "the whole order, 12.50 EUR. Of the order's total 7.5 EUR can").await;
        says(json!([refund(3, "-1,50"), refund(1, "-5")]), "nobody can read").await;
        says(json!([]), "deleted its refund 1").await;
        world.database().execute("UPDATE orders SET created_at = '1920-01-01 00:00:00'");
        says(json!([refund(4, "-1"), refund(1, "-5")]), "booked it long ago").await;
        assert_eq!(world.count("refunds"), 1);
    }
}
