//! After an outage, what a shop has said comes late, or in another order. Its order ends as it would have without the outage, or people
//! hear of it.

use std::sync::{Arc, Barrier};

use serde_json::{Value, json};

use super::catch_up::{Api, KEY, connect, look, order};
use super::outage::meet;
use super::{orders, reasons};
use crate::harness::erp::{FakeErp, Step};
use crate::harness::relay::{self, HandRelay};
use crate::harness::scripted::Scripted;
use crate::harness::woocommerce::{Capture, SECRET, Woo, inbox, work};
use crate::harness::world::{TENANT, World, on_both_databases};

/// Order 1001 as it is at this hour.
pub(super) fn at(hour: u8, status: &str, is_paid: bool) -> Value {
    let mut order = order(1, &format!("2026-12-17T{hour:02}:00:00"));
    (order["status"], order["date_paid_gmt"]) = (status.into(), is_paid.then_some("2026-12-17T07:30:00").into());
    order
}

pub(super) async fn delete(shop: &Woo) {
    shop.try_send(&Capture::signed("order.deleted", &json!({"id": 1001}))).await.expect(200);
}

/// Order 1001 leaves, at nine by the clock of the ERP.
pub(super) async fn ship(world: &World) {
    let order_id = &world.rows("SELECT order_id FROM orders WHERE external_order_id = '1001'")[0]["order_id"];
    let parcel = json!({"orderId": order_id, "externalShipmentId": "1", "shippedAt": "2026-12-17T09:00:00Z"});
    world.caller(TENANT, "warehouse", &["shipments:write"]).post("/v1/shipments", "parcel", &parcel).await.expect(201);
}

/// Whether one line waits for people, and it holds these words.
pub(super) fn says(world: &World, words: &str) -> bool {
    println!("{:?}", reasons(world));
    matches!(&reasons(world)[..], [one] if one.contains(words))
}

on_both_databases! {
    async fn people_hear_once_of_a_payment_whose_order_was_cancelled_here_while_it_waited(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        world.database().execute("UPDATE orders SET status = 'cancelled'");
        for hour in [8, 9] {
            shop.send_order(&at(hour, "processing", true)).await;
            work(&world, &inbox).await;
            assert!(says(&world, "paid in the shop, and it is cancelled here"));
        }
        world.database().execute("UPDATE deliveries SET state = 'done' WHERE state = 'stuck'");
        shop.send_order(&at(10, "cancelled", true)).await;
        work(&world, &inbox).await;
        assert_eq!((reasons(&world), world.count("payments")), (Vec::new(), 0));
    }

    async fn money_counts_that_a_deletion_has_overtaken(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        delete(&shop).await;
        work(&world, &inbox).await;
        let mut refunded = at(9, "processing", true);
        (refunded["refunds"], refunded["transaction_id"]) = (json!([{"id": 9, "total": "-5"}]), "pi_1".into());
        refunded["payment_method"] = "stripe".into();
        for late in [refunded, at(8, "processing", true)] {
            shop.send_order(&late).await;
            work(&world, &inbox).await;
            assert_eq!((orders(&world), world.count("refunds")), (vec![json!(["1001", "accepted", "12.5"])], 1));
            assert!(says(&world, "has deleted the order"));
        }
    }

    async fn a_refund_that_waits_for_its_lines_goes_on_in_the_trash(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        let mut sold = at(7, "processing", true);
        api.with(|api| api.orders = vec![at(7, "trash", true)]);
        sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
        shop.send_order(&sold).await;
        work(&world, &inbox(&world, &[])).await;
        delete(&shop).await;
        look(&world).await;
        assert!(world.count("refunds") == 0 && reasons(&world).concat().contains("for which lines"), "{:?}", reasons(&world));
        api.with(|api| api.refunds = vec![sold["refunds"][0].clone()]);
        look(&world).await;
        assert!(world.count("refunds") == 1 && says(&world, "has deleted the order"));
    }

    async fn a_new_address_is_told_after_a_cancel_that_was_taken_back_and_refused(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        relay::connect(&world, TENANT, &erp, "hold");
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        relay.drain(&world).await;
        for mut moved in [at(8, "cancelled", false), at(9, "on-hold", false)] {
            moved["billing"]["city"] = "Elsewhere".into();
            shop.send_order(&moved).await;
            work(&world, &inbox).await;
        }
        erp.always("order.cancelled", Step::Status(422));
        relay.drain(&world).await;
        work(&world, &inbox).await;
        assert!(says(&world, "the address of the invoice"));
    }

    async fn an_older_order_that_was_read_without_its_lines_is_read_again(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await;
        let mut half = at(7, "on-hold", false);
        (half["line_items"], half["shipping_lines"]) = (json!([]), json!([]));
        api.with(|api| api.orders = vec![half, order(2, "2026-12-17T09:00:00")]);
        look(&world).await;
        look(&world).await;
        assert_eq!((world.count("deliveries"), reasons(&world).len()), (2, 1), "the same answer is not kept again");
        api.with(|api| api.orders[0] = at(7, "on-hold", false));
        look(&world).await;
        assert_eq!((world.count("orders"), reasons(&world)), (2, Vec::new()));
    }

    async fn a_purchase_that_its_next_status_has_overtaken_ends_the_question_whether_it_was_bought(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        for (late, orders) in [(at(9, "packed", false), 0), (at(7, "pending", false), 0), (at(8, "on-hold", false), 1)] {
            shop.send_order(&late).await;
            work(&world, &inbox).await;
            assert_eq!((world.count("orders"), says(&world, "Was this bought?")), (orders, orders == 0));
        }
    }

    async fn a_delivery_under_a_clock_that_is_behind_is_kept_as_long_as_those_before_it(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        world.database().execute("UPDATE deliveries SET received_at = '2999-01-01 00:00:00', forget_at = '2999-01-08 00:00:00'");
        shop.send_order(&at(8, "cancelled", false)).await;
        work(&world, &inbox).await;
        assert_eq!(world.count("deliveries WHERE forget_at > '2999-01-02 00:00:00'"), 2);
    }

    async fn an_order_in_the_trash_that_a_backup_lacks_is_a_line(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        relay::connect(&world, TENANT, &FakeErp::start(), "lookup");
        world.database().execute(&format!("UPDATE connections SET restored_at = {}", crate::retention::clock_plus(world.database(), 0)));
        api.with(|api| api.orders = vec![at(7, "trash", true)]);
        look(&world).await;
        assert!(says(&world, "the backup that was restored does not know it"));
        delete(&shop).await;
        work(&world, &inbox(&world, &[])).await;
        assert!(says(&world, "the backup that was restored does not know it"));
    }

    async fn nobody_is_asked_to_book_a_payment_while_the_erp_may_refuse_the_cancel(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        world.database().execute("UPDATE orders SET status = 'cancelling'");
        shop.send_order(&at(8, "processing", true)).await;
        work(&world, &inbox).await;
        assert_eq!((orders(&world), reasons(&world)), (vec![json!(["1001", "cancelling", "12.5"])], Vec::new()));
    }

    async fn an_order_that_has_waited_for_its_payment_and_is_cancelled_here_is_not_opened_again(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        for (hour, status) in [(7, "on-hold"), (8, "pending")] {
            shop.send_order(&at(hour, status, false)).await;
            work(&world, &inbox).await;
        }
        shop.send_order(&at(9, "processing", true)).await;
        world.database().execute("UPDATE orders SET status = 'cancelled'");
        work(&world, &inbox).await;
        assert!(says(&world, "Book the payment in the ERP by hand, unless the ERP has it"));
    }

    async fn a_correction_by_people_is_no_change_of_the_shop_after_such_a_cancel(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        for (hour, status) in [(7, "on-hold"), (8, "cancelled"), (9, "cancelled")] {
            shop.send_order(&at(hour, status, false)).await;
            work(&world, &inbox).await;
        }
        world.database().execute("UPDATE orders SET status = 'confirmed', document = replace(document, 'jan@', 'new@')");
        shop.send_order(&at(10, "on-hold", false)).await;
        work(&world, &inbox).await;
        assert_eq!((reasons(&world), world.count("orders WHERE document LIKE '%new@%'")), (Vec::new(), 1));
    }

    async fn money_whose_webhook_was_lost_is_found_in_the_trash_and_outlives_it(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox(&world, &[])).await;
        let mut trashed = at(8, "trash", true);
        trashed["refunds"] = json!([{"id": 9, "total": "-5"}]);
        api.with(|api| (api.refunds, api.orders) = (vec![trashed["refunds"][0].clone()], vec![trashed.clone()]));
        for _ in ["into the trash", "out of it for good"] {
            delete(&shop).await;
            look(&world).await;
            look(&world).await;
            assert_eq!((world.count("payments"), world.count("refunds")), (1, 1));
            assert!(says(&world, "has deleted the order"));
            api.with(|api| api.orders.clear());
        }
        let kept = world.count("deliveries");
        look(&world).await;
        assert_eq!(world.count("deliveries"), kept, "it is read once");
    }

    async fn a_refund_that_its_order_does_not_show_is_deleted_only_if_the_shop_lacks_it(world: World) {
        let api = Scripted::<Api>::start();
        let (shop, inbox) = (connect(&world, &api).await, inbox(&world, &[SECRET, KEY]));
        let without_key = crate::harness::woocommerce::inbox(&world, &[]);
        let refunds = vec![json!({"id": 9, "total": "-5"})];
        for (hour, shown, there) in [(7, true, true), (8, false, true), (9, false, false)] {
            let mut sold = at(hour, "processing", true);
            sold["refunds"] = json!(if shown { &refunds[..] } else { &[] });
            api.with(|api| api.refunds = if there { refunds.clone() } else { Vec::new() });
            shop.send_order(&sold).await;
            work(&world, &inbox).await;
            assert_eq!((world.count("refunds"), says(&world, "deleted its refund 9")), (1, !there));
            if !shown && there {
                shop.send_order(&sold).await;
                work(&world, &without_key).await;
                assert!(says(&world, "whether it is deleted") && says(&world, "is asked again"));
            }
        }
    }

    async fn the_money_of_a_refused_order_follows_it_though_a_person_has_ended_its_line(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        let desk = relay::shop_with(&world, &erp, "hold");
        erp.script(&[Step::Refuse("no route")]);
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        relay.drain(&world).await;
        let mut paid = at(8, "processing", true);
        paid["refunds"] = json!([{"id": 9, "total": "-5"}]);
        shop.send_order(&paid).await;
        work(&world, &inbox).await;
        assert!(says(&world, "the payment follows") && world.count("refunds") == 0);
        world.database().execute("UPDATE deliveries SET state = 'done' WHERE state = 'stuck'");
        let refused = world.rows("SELECT operation_id FROM orders")[0]["operation_id"].take();
        desk.post(&format!("/v1/operations/{}/retry", refused.as_str().expect("an id")), "r", &json!({"reason": "a test"})).await.expect(200);
        work(&world, &inbox).await;
        assert_eq!((world.count("payments"), world.count("refunds"), reasons(&world)), (1, 1, Vec::new()));
    }

    async fn a_line_from_under_a_clock_that_was_ahead_ends_with_its_cause(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        delete(&shop).await;
        work(&world, &inbox).await;
        world.database().execute("UPDATE deliveries SET updated_at = '2999-01-01 00:00:00'; UPDATE orders SET status = 'cancelled'");
        inbox.look().await.expect("the database works");
        work(&world, &inbox).await;
        assert_eq!(reasons(&world), Vec::<String>::new());
    }

    async fn goods_that_left_after_a_refund_are_told_though_the_order_was_saved_since(world: World) {
        let api = Scripted::<Api>::start();
        let (shop, inbox) = (connect(&world, &api).await, inbox(&world, &[SECRET, KEY]));
        shop.send_order(&at(7, "processing", true)).await;
        work(&world, &inbox).await;
        ship(&world).await;
        // Our clock was behind.
        world.database().execute("UPDATE shipments SET created_at = '2026-12-17 07:45:00'");
        let whole = json!({"id": 9, "total": "-12.50", "date_created_gmt": "2026-12-17T08:00:00"});
        let mut refunded = at(10, "refunded", true);
        (refunded["refunds"], refunded["date_completed_gmt"]) = (json!([{"id": 9, "total": "-12.50"}]), Value::Null);
        api.with(|api| api.refunds = vec![whole]);
        shop.send_order(&refunded).await;
        work(&world, &inbox).await;
        assert!(says(&world, "Its goods have left"));
    }

    async fn so_is_the_rest_of_an_order_that_is_refunded_whole_after_its_first_parcel(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "processing", true)).await;
        work(&world, &inbox).await;
        ship(&world).await;
        world.database().execute("UPDATE shipments SET created_at = '2026-12-17 09:00:00'; UPDATE orders SET fulfilment = 'partly'");
        let mut refunded = at(10, "refunded", true);
        (refunded["refunds"], refunded["date_completed_gmt"]) = (json!([{"id": 9, "total": "-12.50"}]), Value::Null);
        shop.send_order(&refunded).await;
        work(&world, &inbox).await;
        assert!(says(&world, "Some of its goods have left") && world.count("refunds") == 1);
    }

    async fn a_payment_waits_for_an_order_that_the_erp_refuses_while_the_shop_is_asked(world: World) {
        let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
        let (shop, inbox) = (connect(&world, &api).await, inbox(&world, &[SECRET, KEY]));
        let mut sold = at(8, "processing", true);
        sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
        api.with(|api| (api.refunds, api.gate) = (vec![sold["refunds"][0].clone()], Some(Arc::clone(&gate))));
        shop.send_order(&sold).await;
        let meanwhile = async {
            meet(&gate).await;
            world.database().execute("UPDATE orders SET status = 'rejected'");
            meet(&gate).await;
        };
        tokio::join!(work(&world, &inbox), meanwhile);
        assert!(says(&world, "the payment follows") && world.count("refunds") == 0);
    }

    async fn a_payment_that_follows_its_order_undoes_no_correction(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox).await;
        world.database().execute("UPDATE orders SET status = 'rejected'; DELETE FROM deliveries");
        shop.send_order(&at(8, "processing", true)).await;
        work(&world, &inbox).await;
        assert!(says(&world, "the payment follows"));
        world.database().execute(
            "UPDATE orders SET status = 'accepted', document = replace(document, 'jan@', 'new@'); UPDATE deliveries SET state = 'waiting'",
        );
        work(&world, &inbox).await;
        assert_eq!((world.count("payments"), world.count("orders WHERE document LIKE '%new@%'"), reasons(&world)), (1, 1, Vec::new()));
    }

    async fn a_payment_goes_on_when_a_person_takes_over_the_refund_that_it_has_waited_with(world: World) {
        let api = Scripted::<Api>::start();
        let (shop, inbox) = (connect(&world, &api).await, inbox(&world, &[]));
        let mut sold = at(8, "processing", true);
        (sold["refunds"], sold["payment_method"]) = (json!([{"id": 9, "total": "-5"}]), "bacs".into());
        shop.send_order(&sold).await;
        work(&world, &inbox).await;
        assert_eq!((world.count("payments"), reasons(&world).len()), (0, 2));
        let line = world.rows("SELECT delivery_id FROM deliveries WHERE topic = 'refund'")[0]["delivery_id"].take();
        let path = format!("/v1/deliveries/{}/resolve", line.as_str().expect("a name"));
        let desk = relay::shop_with(&world, &FakeErp::start(), "hold");
        desk.post(&path, "d", &json!({"outcome": "done", "reason": "written"})).await.expect(200);
        work(&world, &inbox).await;
        assert_eq!((orders(&world), world.count("refunds"), reasons(&world)), (vec![json!(["1001", "accepted", "7.5"])], 0, Vec::new()));
    }

    async fn an_old_copy_from_a_cache_cancels_nothing(world: World) {
        let api = Scripted::<Api>::start();
        let shop = connect(&world, &api).await;
        let of = |id: u32, mut order: Value| {
            order["id"] = id.into();
            order
        };
        // Of the first order the failure was never told. The second one is paid by transfer. The third one has really failed since.
        let failed = [of(1001, at(7, "failed", false)), of(1002, at(7, "failed", false)), of(1003, at(7, "failed", false))];
        for told in [&at(8, "processing", true), &failed[1], &of(1002, at(8, "on-hold", false)), &of(1003, at(8, "on-hold", false))] {
            shop.send_order(told).await;
            work(&world, &inbox(&world, &[])).await;
        }
        api.with(|api| api.orders = failed.to_vec());
        look(&world).await;
        let open = world.rows("SELECT external_order_id FROM orders WHERE status = 'accepted' ORDER BY 1");
        assert_eq!((json!(open), reasons(&world)), (json!([{"external_order_id": "1001"}, {"external_order_id": "1002"}]), Vec::new()));
    }

    async fn a_deletion_is_told_though_its_goods_have_left_while_it_waited(world: World) {
        let (shop, inbox) = (Woo::connect(&world, &[]).await, inbox(&world, &[]));
        shop.send_order(&at(7, "processing", true)).await;
        work(&world, &inbox).await;
        delete(&shop).await;
        ship(&world).await;
        world.database().execute("UPDATE shipments SET created_at = '2026-12-17 09:00:00'");
        world.database().execute("UPDATE deliveries SET received_at = '2026-12-17 08:00:00', modified_at = '2026-12-17 08:00:00' WHERE state = 'waiting'");
        work(&world, &inbox).await;
        assert!(says(&world, "has deleted the order"));
    }

    async fn a_shop_that_shows_no_order_at_all_has_deleted_none(world: World) {
        let api = Scripted::<Api>::start();
        connect(&world, &api).await.send_order(&at(7, "on-hold", false)).await;
        work(&world, &inbox(&world, &[])).await;
        for is_ill in [true, false] {
            api.with(|api| api.is_ill = is_ill);
            look(&world).await;
            assert_eq!(says(&world, "has deleted the order"), !is_ill);
        }
    }
}
