//! Events arrive late or out of order. The order ends as it would have otherwise, or has an issue.

use std::sync::{Arc, Barrier};

use serde_json::{Value, json};

use super::failures::correct;
use super::outage::meet;
use super::poll::{Api, KEY, connect, order, poll};
use super::{close_all, codes, has, has_only, orders};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::relay::{self, ManualRelay};
use support::scripted::Scripted;
use support::woocommerce::{Capture, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

/// Order 1001 as it is at this hour.
pub(super) fn at(hour: u8, status: &str, is_paid: bool) -> Value {
    let mut order = order(1, &format!("2026-12-17T{hour:02}:00:00"));
    (order["status"], order["date_paid_gmt"]) = (
        status.into(),
        is_paid.then_some("2026-12-17T07:30:00").into(),
    );
    order
}

pub(super) async fn delete(shop: &Woo) {
    shop.try_send(&Capture::signed("order.deleted", &json!({"id": 1001})))
        .await
        .expect(200);
}

/// Order 1001 leaves, at nine by the clock of the ERP.
pub(super) async fn ship(world: &World) {
    let order_id =
        &world.rows("SELECT order_id FROM orders WHERE external_order_id = '1001'")[0]["order_id"];
    let parcel = json!({"orderId": order_id, "externalShipmentId": "1", "shippedAt": "2026-12-17T09:00:00Z"});
    world
        .caller(TENANT, "warehouse", &["shipments:write"])
        .post("/v1/shipments", "parcel", &parcel)
        .await
        .expect(201);
}

#[db_test(either)]
async fn a_payment_of_an_order_cancelled_here_is_an_issue_once(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &inbox).await;
    world
        .database()
        .execute("UPDATE orders SET status = 'cancelled'");
    for hour in [8, 9] {
        shop.send_order(&at(hour, "processing", true)).await;
        work(&world, &inbox).await;
        assert!(has_only(&world, "paid_not_refunded"));
    }
    close_all(&world);
    shop.send_order(&at(10, "cancelled", true)).await;
    work(&world, &inbox).await;
    assert_eq!((codes(&world), world.count("payments")), (Vec::new(), 1));
}

#[db_test(either)]
async fn payments_and_refunds_overtaken_by_deletion_still_apply(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &inbox).await;
    delete(&shop).await;
    work(&world, &inbox).await;
    let mut refunded = at(9, "processing", true);
    (refunded["refunds"], refunded["transaction_id"]) =
        (json!([{"id": 9, "total": "-5"}]), "pi_1".into());
    refunded["payment_method"] = "stripe".into();
    for late in [refunded, at(8, "processing", true)] {
        shop.send_order(&late).await;
        work(&world, &inbox).await;
        assert_eq!(
            (orders(&world), world.count("refunds")),
            (vec![json!(["1001", "accepted", "12.5"])], 1)
        );
        assert!(has_only(&world, "order_deleted"));
    }
}

#[db_test(either)]
async fn refund_awaiting_lines_proceeds_in_trash(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let mut sold = at(7, "processing", true);
    api.with(|api| api.orders = vec![at(7, "trash", true)]);
    sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
    shop.send_order(&sold).await;
    work(&world, &inbox(&world, &[])).await;
    delete(&shop).await;
    poll(&world).await;
    assert!(
        world.count("refunds") == 0 && has(&world, "refund_awaiting_details"),
        "{:?}",
        codes(&world)
    );
    api.with(|api| api.refunds = vec![sold["refunds"][0].clone()]);
    poll(&world).await;
    assert!(world.count("refunds") == 1 && has_only(&world, "order_deleted"));
}

#[db_test(either)]
async fn a_change_during_a_rejected_cancellation_is_an_issue(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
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
    assert!(has_only(&world, "change_rejected"));
}

#[db_test(either)]
async fn older_order_without_lines_is_refetched(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    let mut half = at(7, "on-hold", false);
    (half["line_items"], half["shipping_lines"]) = (json!([]), json!([]));
    api.with(|api| api.orders = vec![half, order(2, "2026-12-17T09:00:00")]);
    poll(&world).await;
    poll(&world).await;
    assert_eq!(
        (world.count("inbox_events"), codes(&world).len()),
        (2, 1),
        "the same response is not stored again"
    );
    api.with(|api| api.orders[0] = at(7, "on-hold", false));
    poll(&world).await;
    assert_eq!((world.count("orders"), codes(&world)), (2, Vec::new()));
}

#[db_test(either)]
async fn a_late_purchase_imports_an_order_in_a_custom_status(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    for (late, orders) in [
        (at(9, "packed", false), 0),
        (at(7, "pending", false), 0),
        (at(8, "on-hold", false), 1),
    ] {
        shop.send_order(&late).await;
        work(&world, &inbox).await;
        assert_eq!(
            (world.count("orders"), has_only(&world, "unknown_status")),
            (orders, true)
        );
    }
    assert!(super::text(&world).starts_with("The goods are still waiting for payment"));
}

#[db_test(either)]
async fn an_order_in_the_trash_that_a_backup_lacks_is_an_issue(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    relay::connect(&world, TENANT, &FakeErp::start(), "lookup");
    world.database().execute(&format!(
        "UPDATE connections SET restored_at = {}",
        crate::server::retention::clock_plus(world.database(), 0)
    ));
    api.with(|api| api.orders = vec![at(7, "trash", true)]);
    poll(&world).await;
    assert!(has_only(&world, "missing_after_restore"));
    delete(&shop).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(has_only(&world, "missing_after_restore"));
}

#[db_test(either)]
async fn a_payment_is_sent_while_the_erp_may_reject_the_cancellation(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &inbox).await;
    world
        .database()
        .execute("UPDATE orders SET status = 'cancelling'");
    shop.send_order(&at(8, "processing", true)).await;
    work(&world, &inbox).await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["1001", "cancelling", "12.5"])], Vec::new())
    );
}

#[db_test(either)]
async fn paying_a_pending_order_that_was_cancelled_here_is_an_issue(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    for (hour, status) in [(7, "on-hold"), (8, "pending")] {
        shop.send_order(&at(hour, status, false)).await;
        work(&world, &inbox).await;
    }
    shop.send_order(&at(9, "processing", true)).await;
    world
        .database()
        .execute("UPDATE orders SET status = 'cancelled'");
    work(&world, &inbox).await;
    assert_eq!(codes(&world), ["order_reopened", "paid_not_refunded"]);
}

#[db_test(either)]
async fn a_correction_survives_a_rejected_cancellation(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &inbox).await;
    correct(&world).await;
    let erp = FakeErp::start();
    relay::connect(&world, TENANT, &erp, "hold");
    erp.always("order.cancelled", Step::Status(422));
    for (hour, status) in [(8, "cancelled"), (9, "cancelled"), (10, "processing")] {
        ManualRelay::new(&world, &[]).drain(&world).await;
        shop.send_order(&at(hour, status, false)).await;
        work(&world, &inbox).await;
    }
    assert_eq!(
        world.count("orders WHERE status = 'confirmed' AND document LIKE '%Corrected%'"),
        1
    );
    assert!(
        has_only(&world, "change_conflict"),
        "the shop may have changed it during the cancellation"
    );
}

#[db_test(either)]
async fn payments_and_refunds_with_lost_webhooks_are_found_in_trash(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &inbox(&world, &[])).await;
    let mut trashed = at(8, "trash", true);
    trashed["refunds"] = json!([{"id": 9, "total": "-5"}]);
    api.with(|api| {
        (api.refunds, api.orders) = (vec![trashed["refunds"][0].clone()], vec![trashed.clone()]);
    });
    for _ in ["into the trash", "out of it for good"] {
        delete(&shop).await;
        poll(&world).await;
        poll(&world).await;
        assert_eq!((world.count("payments"), world.count("refunds")), (1, 1));
        assert!(has_only(&world, "order_deleted"));
        api.with(|api| api.orders.clear());
    }
    let kept = world.count("inbox_events");
    poll(&world).await;
    assert_eq!(world.count("inbox_events"), kept, "it is read once");
}

#[db_test(either)]
async fn unlisted_refund_is_deleted_only_if_shop_confirms(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let without_key = support::woocommerce::inbox(&world, &[]);
    let erp = FakeErp::start();
    relay::connect(&world, TENANT, &erp, "hold");
    let refunds = vec![json!({"id": 9, "total": "-5"})];
    for (hour, shown, there) in [(7, true, true), (8, false, true), (9, false, false)] {
        let mut sold = at(hour, "processing", true);
        sold["refunds"] = json!(if shown { &refunds[..] } else { &[] });
        api.with(|api| api.refunds = if there { refunds.clone() } else { Vec::new() });
        shop.send_order(&sold).await;
        work(&world, &inbox).await;
        ManualRelay::new(&world, &[]).drain(&world).await;
        assert_eq!(
            (
                world.count("refunds WHERE withdrawn_at IS NULL"),
                has_only(&world, "refund_deleted")
            ),
            (i64::from(there), !there)
        );
        if !shown && there {
            shop.send_order(&sold).await;
            work(&world, &without_key).await;
            assert!(has_only(&world, "refund_missing"));
        }
    }
}

#[db_test(either)]
async fn payment_and_refund_follow_a_rejected_order(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let desk = relay::shop_with(&world, &erp, "hold");
    erp.script(&[Step::Reject("no route")]);
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &inbox).await;
    relay.drain(&world).await;
    let mut paid = at(8, "processing", true);
    paid["refunds"] = json!([{"id": 9, "total": "-5"}]);
    shop.send_order(&paid).await;
    work(&world, &inbox).await;
    relay.drain(&world).await;
    assert_eq!((world.count("payments"), erp.payments().len()), (1, 0));

    let rejected = world.rows("SELECT operation_id FROM orders")[0]["operation_id"].take();
    desk.post(
        &format!("/v1/operations/{}/retry", rejected.as_str().expect("an id")),
        "r",
        &json!({"reason": "a test"}),
    )
    .await
    .expect(200);
    work(&world, &inbox).await;
    relay.drain(&world).await;
    assert_eq!(
        (erp.payments().len(), world.count("refunds"), codes(&world)),
        (1, 1, Vec::new())
    );
}

#[db_test(either)]
async fn shipping_after_a_refund_is_an_issue_though_the_order_was_saved_since(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    shop.send_order(&at(7, "processing", true)).await;
    work(&world, &inbox).await;
    ship(&world).await;
    // Our clock was behind.
    world
        .database()
        .execute("UPDATE shipments SET created_at = '2026-12-17 07:45:00'");
    let whole = json!({"id": 9, "total": "-12.50", "date_created_gmt": "2026-12-17T08:00:00"});
    let mut refunded = at(10, "refunded", true);
    (refunded["refunds"], refunded["date_completed_gmt"]) =
        (json!([{"id": 9, "total": "-12.50"}]), Value::Null);
    api.with(|api| api.refunds = vec![whole]);
    shop.send_order(&refunded).await;
    work(&world, &inbox).await;
    assert!(has_only(&world, "refunded_but_shipped"));
}

#[db_test(either)]
async fn a_full_refund_after_the_first_parcel_is_an_issue(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "processing", true)).await;
    work(&world, &inbox).await;
    ship(&world).await;
    world.database().execute("UPDATE shipments SET created_at = '2026-12-17 09:00:00'; UPDATE orders SET fulfilment = 'partly'");
    let mut refunded = at(10, "refunded", true);
    (refunded["refunds"], refunded["date_completed_gmt"]) =
        (json!([{"id": 9, "total": "-12.50"}]), Value::Null);
    shop.send_order(&refunded).await;
    work(&world, &inbox).await;
    assert!(has_only(&world, "refunded_but_shipped") && world.count("refunds") == 1);
}

#[db_test(either)]
async fn a_payment_waits_for_an_order_that_is_rejected_during_a_fetch(world: World) {
    let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let mut sold = at(8, "processing", true);
    sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
    api.with(|api| {
        (api.refunds, api.gate) = (vec![sold["refunds"][0].clone()], Some(Arc::clone(&gate)));
    });
    shop.send_order(&sold).await;
    let meanwhile = async {
        meet(&gate).await;
        world
            .database()
            .execute("UPDATE orders SET status = 'rejected'");
        meet(&gate).await;
    };
    tokio::join!(work(&world, &inbox), meanwhile);
    let held_back = "outbox WHERE kind = 'payment.received' AND state = 'dead_letter'";
    assert_eq!((world.count(held_back), codes(&world)), (1, Vec::new()));
}

#[db_test(either)]
async fn a_payment_for_a_rejected_order_undoes_no_correction(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &inbox).await;
    world.database().execute(
        "UPDATE orders SET status = 'rejected', document = replace(document, 'jan@', 'new@')",
    );
    shop.send_order(&at(8, "processing", true)).await;
    work(&world, &inbox).await;
    assert_eq!(
        (
            world.count("payments"),
            world.count("orders WHERE document LIKE '%new@%'"),
            codes(&world)
        ),
        (1, 1, Vec::new())
    );
}

#[db_test(either)]
async fn a_payment_is_sent_when_an_operator_takes_over_its_refund(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[]));
    let mut sold = at(8, "processing", true);
    (sold["refunds"], sold["payment_method"]) = (json!([{"id": 9, "total": "-5"}]), "bacs".into());
    shop.send_order(&sold).await;
    work(&world, &inbox).await;
    assert_eq!((world.count("payments"), codes(&world).len()), (0, 2));
    let path_of = |code: &str| {
        let issue_id = world.rows(&format!(
            "SELECT issue_id FROM issues WHERE code = '{code}'"
        ))[0]["issue_id"]
            .take();
        format!("/v1/issues/{}/resolve", issue_id.as_str().expect("an id"))
    };
    let desk = relay::shop_with(&world, &FakeErp::start(), "hold");
    let done = json!({"outcome": "done", "reason": "written"});

    // The payment is still going to be sent, so nobody can close it as booked by hand.
    desk.post(&path_of("payment_awaiting_refund"), "payment", &done)
        .await
        .expect(409);
    desk.post(&path_of("refund_awaiting_details"), "refund", &done)
        .await
        .expect(200);
    work(&world, &inbox).await;
    assert_eq!(
        (orders(&world), world.count("refunds"), codes(&world)),
        (vec![json!(["1001", "accepted", "7.5"])], 1, Vec::new())
    );
    assert_eq!(world.count("refunds WHERE booked_by_hand"), 1);
    assert_eq!(world.count("outbox WHERE kind = 'refund.created'"), 0);
}

#[db_test(either)]
async fn a_deletion_is_an_issue_though_the_goods_left_while_it_was_queued(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "processing", true)).await;
    work(&world, &inbox).await;
    delete(&shop).await;
    ship(&world).await;
    world
        .database()
        .execute("UPDATE shipments SET created_at = '2026-12-17 09:00:00'");
    world.database().execute(
        "UPDATE inbox_events SET received_at = '2026-12-17 08:00:00' WHERE due_at IS NOT NULL",
    );
    work(&world, &inbox).await;
    assert!(has_only(&world, "order_deleted"));
}

#[db_test(either)]
async fn empty_order_list_is_not_a_deletion(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api)
        .send_order(&at(7, "on-hold", false))
        .await;
    work(&world, &inbox(&world, &[])).await;
    for is_ill in [true, false] {
        api.with(|api| api.is_ill = is_ill);
        poll(&world).await;
        assert_eq!(has_only(&world, "lost_in_shop"), !is_ill);
    }
}
