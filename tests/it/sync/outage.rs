//! A shop sends no webhook twice. So it is asked at once for what it has sent while the service could take nothing.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use serde_json::json;

use super::catch_up::{Api, KEY, connect, is_asked_soon, look, order};
use super::{orders, reasons};
use crate::harness::erp::{FakeErp, Step};
use crate::harness::process::{Process, signal};
use crate::harness::relay::{self, FAST, HandRelay};
use crate::harness::scripted::{Say, Scripted};
use crate::harness::wait::eventually;
use crate::harness::woocommerce::{Capture, SECRET, Woo, inbox, work};
use crate::harness::world::{TENANT, World, on_both_databases, on_postgres};

const SOON: Duration = Duration::from_mins(1);

/// A shop that was just asked, and has sold something since. Its webhook is lost.
async fn shop_with_a_lost_order(world: &World) -> Scripted<Api> {
    let api = Scripted::<Api>::start();
    connect(world, &api).await;
    look(world).await;
    api.with(|api| api.orders = vec![order(1, "2026-12-17T07:00:00")]);
    api
}

/// The first time, it waits until the shop has a question. The second time, it lets the shop answer.
pub(super) async fn meet(gate: &Arc<Barrier>) {
    let gate = Arc::clone(gate);
    tokio::task::spawn_blocking(move || gate.wait()).await.expect("the shop was asked");
}

on_both_databases! {
    async fn a_clock_that_was_ahead_hides_no_order_and_one_that_is_behind_reads_no_old_ones(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        world.database().execute("UPDATE shops SET seen_until = '2999-01-01 00:00:00'");
        for (headers, orders) in [("date: Tue, 01 Jan 2999 00:00:00 GMT\r\n", 0), ("", 1)] {
            api.with(|api| (api.orders, api.headers) = (vec![order(1, "2100-01-01T00:00:00")], headers));
            look(&world).await;
            assert_eq!(world.count("orders"), orders);
        }
    }

    async fn the_hour_that_summer_time_skips_hides_no_order(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        // A page ends in that hour, and a later look begins in it.
        for (seen_until, numbers) in [("03-28 12:00", 10..16), ("03-29 02:15", 16..17)] {
            world.database().execute(&format!("UPDATE shops SET seen_until = '2026-{seen_until}:00', page_size = 5"));
            api.with(|api| api.orders.extend(numbers.clone().map(|minute| order(minute, &format!("2026-03-29T02:{minute}:00")))));
            look(&world).await;
            assert_eq!(world.count("deliveries"), i64::try_from(numbers.end - 10).unwrap());
        }
    }

    async fn a_shop_with_a_rate_limit_is_asked_for_larger_pages(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        world.database().execute("UPDATE shops SET page_size = 5");
        api.with(|api| api.orders = (10..16).map(|minute| order(minute, &format!("2026-12-17T07:{minute}:00"))).collect());
        // Only after a page that it has answered.
        for (script, size) in [(&[Say::Page(429)][..], 5), (&[Say::Truth, Say::Page(429)], 20)] {
            api.script("/wp-json/wc/v3/orders", script);
            look(&world).await;
            assert_eq!((world.count(&format!("shops WHERE page_size = {size}")), is_asked_soon(&world)), (1, true));
        }
    }

    async fn a_change_and_a_cancel_that_look_older_than_their_order_are_asked_about(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        for (number, pointer, value) in [(1, "/billing/city", "Elsewhere"), (2, "/status", "cancelled")] {
            shop.send_order(&order(number, "2026-12-18T07:00:00")).await;
            look(&world).await;
            let mut changed = order(number, "2026-12-17T05:00:00");
            *changed.pointer_mut(pointer).expect("an order has it") = value.into();
            shop.send_order(&changed).await;
            work(&world, &inbox(&world, &[SECRET, KEY])).await;
            assert!(matches!(&reasons(&world)[..], [one] if one.contains("a cancel or a change")), "{:?}", reasons(&world));
            api.with(|api| api.orders.push(changed));
            look(&world).await;
            assert_eq!(reasons(&world), Vec::<String>::new());
        }
        assert_eq!(["document LIKE '%Elsewhere%'", "status = 'cancelled'"].map(|what| world.count(&format!("orders WHERE {what}"))), [1, 1]);
    }

    async fn a_slow_answer_does_not_undo_a_webhook_that_has_overtaken_it(world: World) {
        let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
        let shop = connect(&world, &api).await;
        shop.send_order(&order(1, "2026-12-17T07:00:00")).await;
        let inbox = inbox(&world, &[SECRET, KEY]);
        work(&world, &inbox).await;
        let mut stale = order(1, "2026-12-17T06:00:00");
        stale["status"] = "cancelled".into();
        api.with(|api| (api.orders, api.gate, api.gate_at) = (vec![stale], Some(Arc::clone(&gate)), "/orders/1001"));
        let meanwhile = async {
            meet(&gate).await;
            shop.send_order(&order(1, "2026-12-17T07:00:05")).await;
            meet(&gate).await;
        };
        tokio::join!(look(&world), meanwhile);
        assert_eq!((world.count("orders WHERE status = 'accepted'"), reasons(&world)), (1, Vec::new()));
    }

    async fn a_sale_whose_life_has_gone_on_during_an_outage_is_an_order(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        let whole = json!([{"id": 9, "total": "-12.50"}]);
        for (number, status, completed) in [(1, "refunded", true), (2, "refunded", false), (3, "shipped", false)] {
            shop.send_order(&order(number, "2026-12-17T07:00:00")).await;
            let mut later = order(number, "2026-12-17T08:00:00");
            (later["status"], later["date_completed_gmt"]) = (status.into(), completed.then_some("2026-12-17T07:30:00").into());
            if status == "refunded" {
                later["refunds"] = whole.clone();
            }
            shop.send_order(&later).await;
            later["date_modified_gmt"] = "2026-12-17T09:00:00".into();
            shop.send_order(&later).await;
        }
        work(&world, &inbox(&world, &[])).await;
        let sold = ["1001", "1003"].map(|id| json!([id, "accepted", "12.5"]));
        assert_eq!((orders(&world), world.count("refunds"), reasons(&world)), (sold.to_vec(), 1, Vec::new()));
    }

    async fn people_hear_of_a_refusal_that_comes_while_the_inbox_waits_for_the_shop_or_days_late(world: World) {
        let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
        let (shop, inbox) = (connect(&world, &api).await, inbox(&world, &[SECRET, KEY]));
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        relay::connect(&world, TENANT, &erp, "hold");
        let mut sold = order(1, "2026-12-17T07:00:00");
        shop.send_order(&sold).await;
        work(&world, &inbox).await;
        relay.drain(&world).await;
        erp.always("order.cancelled", Step::Status(422));
        sold["status"] = "cancelled".into();
        shop.send_order(&sold).await;
        work(&world, &inbox).await;
        sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
        api.with(|api| (api.refunds, api.gate) = (vec![sold["refunds"][0].clone()], Some(Arc::clone(&gate))));
        shop.send_order(&sold).await;
        let meanwhile = async {
            meet(&gate).await;
            relay.drain(&world).await;
            meet(&gate).await;
        };
        tokio::join!(work(&world, &inbox), meanwhile);
        assert!(reasons(&world).concat().contains("Stop the goods"), "{:?}", reasons(&world));

        let mut late = order(2, "2026-12-17T07:00:00");
        for status in ["processing", "cancelled"] {
            relay.drain(&world).await;
            late["status"] = status.into();
            shop.send_order(&late).await;
            work(&world, &inbox).await;
        }
        world.database().execute("DELETE FROM deliveries");
        relay.drain(&world).await;
        assert!(matches!(&reasons(&world)[..], [one] if one.contains("refuses a cancel of the shop")), "{:?}", reasons(&world));
    }

    async fn a_purchase_that_was_deleted_during_an_outage_stays_a_line(world: World) {
        let shop = Woo::connect(&world, &[]).await;
        for modified in ["2026-12-17T07:00:00", "2026-12-17T07:00:05"] {
            shop.send_order(&order(1, modified)).await;
        }
        shop.try_send(&Capture::signed("order.deleted", &json!({"id": 1001}))).await.expect(200);
        for pass in ["the first", "'Try again'"] {
            work(&world, &inbox(&world, &[])).await;
            assert!(matches!(&reasons(&world)[..], [one] if one.contains("deleted it before")), "{pass}: {:?}", reasons(&world));
            world.database().execute("UPDATE deliveries SET state = 'waiting' WHERE state = 'stuck'");
        }
    }

    async fn the_next_look_puts_an_incomplete_answer_right(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        let whole = order(1, "2026-12-17T07:00:00");
        let mut half = whole.clone();
        (half["line_items"], half["shipping_lines"]) = (json!([]), json!([]));
        for (answer, lines) in [(&half, 1), (&whole, 0), (&half, 0), (&whole, 0)] {
            api.with(|api| api.orders = vec![answer.clone()]);
            look(&world).await;
            assert_eq!(reasons(&world).len(), lines);
        }
        assert_eq!(world.count("deliveries"), 2);
    }

    async fn a_deletion_hides_neither_a_refund_that_has_waited_before_it_nor_its_refusal(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        relay::connect(&world, TENANT, &erp, "hold");
        let mut sold = order(1, "2026-12-17T07:00:00");
        shop.send_order(&sold).await;
        work(&world, &inbox).await;
        sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
        shop.send_order(&sold).await;
        sold["status"] = "trash".into();
        shop.try_send(&Capture::signed("order.deleted", &json!({"id": 1001}))).await.expect(200);
        // What a look finds in the trash.
        sold["date_modified_gmt"] = "2026-12-17T08:00:00".into();
        shop.try_send(&Capture::signed("order.present", &sold)).await.expect(200);
        work(&world, &inbox).await;
        assert!(world.count("refunds") == 1 && reasons(&world).concat().contains("has deleted the order"), "{:?}", reasons(&world));

        erp.always("refund.created", Step::Refuse("no"));
        relay.drain(&world).await;
        assert_eq!(world.count("operations WHERE status = 'unresolved' AND command = 'refunds.create'"), 1);
    }

    async fn a_shops_clock_that_falls_before_the_first_day_loses_no_purchase(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        let mut opened = order(1, "2026-12-17T07:00:00");
        opened["status"] = "pending".into();
        let bought = order(1, "2020-01-01T00:00:00");
        for (second, status) in ["pending", "on-hold", "processing"].into_iter().enumerate() {
            let mut dated_back = order(2, &format!("2020-01-01T00:00:0{second}"));
            (dated_back["status"], dated_back["date_created_gmt"]) = (status.into(), "2020-01-01T00:00:00".into());
            shop.send_order(&dated_back).await;
            api.with(|api| api.orders = vec![bought.clone(), dated_back]);
        }
        for sent in [&opened, &bought] {
            shop.send_order(sent).await;
        }
        look(&world).await;
        look(&world).await;
        assert_eq!(orders(&world), [json!(["1001", "accepted", "12.5"])]);
        assert!(matches!(&reasons(&world)[..], [one] if one.contains("Is its clock behind?")), "{:?}", reasons(&world));
    }

    async fn the_last_order_of_a_quiet_shop_is_no_news_when_its_delivery_is_forgotten(world: World) {
        let _api = shop_with_a_lost_order(&world).await;
        look(&world).await;
        for by_people in ["status = 'confirmed', document = replace(document, 'jan@', 'new@')", "status = 'cancelled'"] {
            world.database().execute(&format!("UPDATE orders SET {by_people}; DELETE FROM deliveries"));
            look(&world).await;
            assert_eq!((world.count("deliveries"), reasons(&world)), (1, Vec::new()), "{by_people}");
        }
    }

    async fn a_start_asks_a_shop_whose_time_has_not_come(world: World) {
        let _api = shop_with_a_lost_order(&world).await;
        let found = eventually(SOON, "the order is here", async || (world.count("orders") == 1).then_some(()));
        tokio::select! {
            () = inbox(&world, &[SECRET, KEY]).run() => panic!("it has no end"),
            () = found => {}
        }
    }

    async fn so_does_the_end_of_an_outage_of_the_database(world: World) {
        let api = shop_with_a_lost_order(&world).await;
        let inbox = inbox(&world, &[SECRET, KEY]);
        inbox.look().await.expect("the database works");
        assert_eq!(world.count("deliveries"), 0);
        for outages in [1, 2] {
            world.database().execute("ALTER TABLE deliveries RENAME TO away");
            inbox.run_once().await.expect_err("the database fails");
            world.database().execute("ALTER TABLE away RENAME TO deliveries");
            inbox.look().await.expect("the database works");
            assert_eq!(world.count("deliveries"), outages);
            api.with(|api| api.orders.push(order(2, "2026-12-17T07:00:01")));
        }
    }

    async fn a_look_that_is_under_way_does_not_undo_the_wish_for_an_earlier_day(world: World) {
        let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
        connect(&world, &api).await;
        api.with(|api| {
            api.orders = vec![order(1, "2026-12-17T05:00:00"), order(2, "2026-12-17T07:00:00")];
            api.gate = Some(Arc::clone(&gate));
        });
        let inbox = inbox(&world, &[SECRET, KEY]);
        let meanwhile = async {
            meet(&gate).await;
            // What `shop set --from` writes. The command itself would wait at the gate.
            world.database().execute("UPDATE shops SET seen_until = '2026-12-17 00:00:00', next_look_at = '2000-01-01 00:00:00'");
            inbox.look().await.expect("the database works");
            meet(&gate).await;
        };
        tokio::join!(inbox.look(), meanwhile).0.expect("the database works");
        assert_eq!(world.count("deliveries"), 1);
        inbox.look().await.expect("the database works");
        assert_eq!(world.count("deliveries"), 2);
    }

    async fn a_webhook_that_was_not_kept_has_its_shop_asked(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        let is_due = async || is_asked_soon(&world).then_some(());
        look(&world).await;
        assert!(!is_asked_soon(&world));
        world.database().execute("ALTER TABLE deliveries RENAME TO away");
        assert!(shop.try_send(&Capture::read("01b")).await.status.is_server_error());
        eventually(SOON, "the shop is due after the failure", is_due).await;
        world.database().execute("ALTER TABLE away RENAME TO deliveries");

        look(&world).await;
        world.restart(&[SECRET]).await;
        eventually(SOON, "the shop is due after the start of a process without an inbox", is_due).await;

        for (length, body) in [(9, "that broke off"), (99_999_999, "that is too large")] {
            look(&world).await;
            let (mut cut, path) = (world.raw(), &shop.path);
            assert!(cut.send(format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n{{").as_bytes()));
            cut.finish_sending();
            eventually(SOON, &format!("the shop is due after a body {body}"), is_due).await;
        }
    }

    async fn so_has_one_that_holds_an_error_in_the_place_of_its_order(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        look(&world).await;
        api.with(|api| api.orders = vec![order(1, "2026-12-17T07:00:00")]);
        shop.send_order(&json!({"code": "rest_no_route", "message": "No route was found."})).await;
        let inbox = inbox(&world, &[SECRET, KEY]);
        for _ in 0..3 {
            inbox.run_once().await.expect("the database works");
            inbox.look().await.expect("the database works");
        }
        assert_eq!(world.count("orders"), 1);
    }

    async fn a_relay_that_stops_has_the_shops_asked_before_its_attempts_end(world: World) {
        let (api, erp) = (Scripted::<Api>::start(), FakeErp::start());
        connect(&world, &api).await;
        erp.script(&[Step::Hang]);
        relay::create(&relay::shop_with(&world, &erp, "lookup"), "1").await;
        let patient = [("ORDERS_DRAIN", "10m"), ("ORDERS_ERP_TIMEOUT", "10m"), ("ORDERS_LEASE", "1h")];
        let mut old = Process::relay(world.database().url(), &[&patient[..], &[FAST[0], relay::SECRET, KEY]].concat());
        erp.wait_for_posts(1);
        eventually(SOON, "its first look has begun", async || (!is_asked_soon(&world)).then_some(())).await;
        assert!(signal("-TERM", old.id()));
        eventually(SOON, "the shop is due", async || is_asked_soon(&world).then_some(())).await;
        assert!(old.ended().is_none());
    }

    async fn a_look_that_could_not_be_written_down_is_repeated(world: World) {
        let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
        connect(&world, &api).await;
        api.with(|api| (api.orders, api.gate) = (vec![order(1, "2026-12-17T07:00:00")], Some(Arc::clone(&gate))));
        let inbox = inbox(&world, &[SECRET, KEY]);
        let rename = |from: &str, to: &str| {
            for table in ["shops", "deliveries"] {
                world.database().execute(&format!("ALTER TABLE {from}{table} RENAME TO {to}{table}"));
            }
        };
        let meanwhile = async {
            meet(&gate).await;
            rename("", "away_");
            meet(&gate).await;
        };
        tokio::join!(inbox.look(), meanwhile).0.expect_err("the database fails");
        rename("away_", "");
        inbox.look().await.expect("the database works");
        assert_eq!(world.count("deliveries"), 1);
    }

    async fn a_long_fault_of_the_database_does_not_count_as_an_outage_of_the_shop(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        api.with(|api| api.orders.push(order(1, "2026-12-17T07:00:00")));
        world.database().execute("UPDATE shops SET catch_up_fault = 'x', catch_up_fault_since = '2020-01-01 00:00:00'");
        world.database().execute("ALTER TABLE deliveries RENAME COLUMN topic TO away");
        inbox(&world, &[SECRET, KEY]).look().await.expect("the fault is written down");
        assert_ne!(world.rows("SELECT catch_up_fault FROM shops")[0]["catch_up_fault"].as_str().unwrap_or("x"), "x");
        assert!(is_asked_soon(&world));
    }

    async fn a_setting_says_when_a_shop_is_asked_next(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        inbox(&world, &[SECRET, KEY, ("ORDERS_SHOP_INTERVAL", "1m")]).look().await.expect("the database works");
        assert!(is_asked_soon(&world) && api.requests("/wp-json/wc/v3/webhooks") > 0);
    }
}

on_postgres! {
    async fn a_process_that_stops_has_the_shops_asked(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        let old = world.process(&[]);
        look(&world).await;
        assert!(!is_asked_soon(&world));
        assert!(old.terminate().0.success());
        assert!(is_asked_soon(&world));
    }
}
