//! An event fails between two of its commands, or waits in a backlog. It keeps its place and is
//! retried.

use reqwest::Method;
use serde_json::json;

use super::out_of_order::{at, delete, ship};
use super::poll::{Api, KEY, connect, order, poll};
use super::{close_all, codes, expire, figure, has, has_only, orders};
use support::db_test;
use support::erp::FakeErp;
use support::http::send;
use support::orders::smallest;
use support::relay::{create, shop_with};
use support::scripted::Scripted;
use support::woocommerce::{CHANNEL, Capture, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

/// A shop with one paid order, and a database that rejects a second payment, as after a bad
/// migration.
async fn with_failing_payments(world: &World) -> Woo {
    let (shop, mut other) = (Woo::connect(world), order(2, "2026-12-17T07:00:00"));
    other["date_paid_gmt"] = "2026-12-17T07:00:00".into();
    shop.send_order(&other).await;
    work(world, &inbox(world, &[])).await;
    world.database().execute(
        "CREATE UNIQUE INDEX only_one ON operations (tenant_id) WHERE command = 'payments.create'",
    );
    shop
}

/// Retries the failed events now.
async fn try_again(world: &World) {
    world
        .database()
        .execute("UPDATE inbox_events SET due_at = received_at WHERE due_at IS NOT NULL");
    work(world, &inbox(world, &[])).await;
}

/// Ends the cause, too.
async fn recover(world: &World) {
    world.database().execute("DROP INDEX only_one");
    try_again(world).await;
}

/// Order 1001 is paid at this hour, and goes to this city.
async fn send_paid(world: &World, shop: &Woo, hour: u8, city: &str) {
    let mut sold = at(hour, "processing", true);
    sold["billing"]["city"] = city.into();
    shop.send_order(&sold).await;
    work(world, &inbox(world, &[])).await;
}

/// Order 1001 is here, and not paid.
async fn send_unpaid(world: &World, shop: &Woo) {
    shop.send_order(&at(7, "on-hold", false)).await;
    work(world, &inbox(world, &[])).await;
}

fn holds(world: &World, words: &str) -> bool {
    world.count(&format!(
        "orders WHERE external_order_id = '1001' AND document LIKE '%{words}%'"
    )) == 1
}

/// An operator replaces order 1001.
pub(super) async fn correct(world: &World) {
    let staff = shop_with(world, &FakeErp::start(), "hold");
    let mut corrected = smallest();
    (
        corrected["channel"],
        corrected["externalOrderId"],
        corrected["note"],
    ) = (CHANNEL.into(), "1001".into(), "Corrected".into());
    let order_id =
        world.rows("SELECT order_id FROM orders WHERE external_order_id = '1001'")[0]["order_id"]
            .take();
    let put = staff.request(
        Method::PUT,
        &format!("/v1/orders/{}", order_id.as_str().expect("an id")),
    );
    send(
        put.header("If-Match", "*")
            .header("Idempotency-Key", "fix")
            .json(&corrected),
    )
    .await
    .expect(200);
}

#[db_test(either)]
async fn a_retried_event_undoes_no_correction(world: World) {
    let shop = with_failing_payments(&world).await;
    send_paid(&world, &shop, 8, "Here").await;
    correct(&world).await;
    recover(&world).await;
    assert!(holds(&world, "Corrected") && has(&world, "change_conflict"));
}

#[db_test(either)]
async fn closing_a_failure_skips_only_its_event(world: World) {
    let shop = with_failing_payments(&world).await;
    send_paid(&world, &shop, 8, "Here").await;
    close_all(&world);
    assert_eq!(world.count("inbox_events WHERE due_at IS NOT NULL"), 0);
    world.database().execute("DROP INDEX only_one");
    send_paid(&world, &shop, 9, "Here").await;
    assert_eq!((world.count("payments"), codes(&world)), (2, Vec::new()));
}

#[db_test(either)]
async fn a_payment_that_an_operator_has_booked_is_never_sent(world: World) {
    let (shop, mut paid) = (Woo::connect(&world), at(8, "processing", true));
    send_unpaid(&world, &shop).await;
    world
        .database()
        .execute("UPDATE outbox SET state = 'leased', lease_token = 'of an attempt under way'");
    paid["total"] = "17.50".into();
    shop.send_order(&paid).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(codes(&world), ["order_changed", "payment_mismatch"]);
    close_all(&world);
    expire(&world);
    shop.send_order(&at(10, "processing", true)).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((world.count("payments"), codes(&world)), (1, Vec::new()));
    assert_eq!(world.count("payments WHERE booked_by_hand"), 1);
    assert_eq!(world.count("outbox WHERE kind = 'payment.received'"), 0);
}

#[db_test(either)]
async fn a_failed_event_holds_up_only_its_own_order(world: World) {
    let shop = with_failing_payments(&world).await;
    send_unpaid(&world, &shop).await;
    for number in 0..22 {
        let mut order = if number < 21 {
            at(8, "processing", true)
        } else {
            at(9, "cancelled", true)
        };
        order["version"] = number.into();
        shop.send_order(&order).await;
    }
    delete(&shop).await;
    let mut other = at(9, "on-hold", false);
    other["id"] = 1003.into();
    shop.send_order(&other).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(has_only(&world, "internal_error") && world.count("orders") == 3);
    recover(&world).await;
    assert!(
        orders(&world).contains(&json!(["1001", "cancelled", "12.5"])),
        "{:?}",
        orders(&world)
    );
    assert_eq!(codes(&world), ["paid_not_refunded"]);
}

#[db_test(either)]
async fn a_new_event_of_the_order_ends_the_retry_delay(world: World) {
    let (shop, inbox) = (with_failing_payments(&world).await, inbox(&world, &[]));
    send_paid(&world, &shop, 8, "Here").await;
    world.database().execute("DROP INDEX only_one");
    world.database().execute(&format!(
        "UPDATE inbox_events SET due_at = {} WHERE due_at IS NOT NULL",
        crate::server::retention::clock_plus(world.database(), 600)
    ));
    for payments in [1, 2] {
        inbox.poll_once().await.expect("the database works");
        work(&world, &inbox).await;
        assert_eq!(world.count("payments"), payments);
        shop.send_order(&at(9, "cancelled", true)).await;
    }
}

#[db_test(either)]
async fn deletion_keeps_queued_payments_and_refunds(world: World) {
    let (shop, mut sold) = (Woo::connect(&world), at(8, "packing", true));
    send_unpaid(&world, &shop).await;
    delete(&shop).await;
    sold["payment_method"] = "bacs".into();
    shop.try_send(&Capture::signed("order.restored", &sold))
        .await
        .expect(200);
    (sold["refunds"], sold["date_modified_gmt"]) = (
        json!([{"id": 9, "total": "-5"}]),
        "2026-12-17T09:00:00".into(),
    );
    shop.send_order(&sold).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        (orders(&world), world.count("refunds")),
        (vec![json!(["1001", "accepted", "12.5"])], 1)
    );
}

#[db_test(either)]
async fn a_failed_purchase_is_imported_before_its_custom_status(world: World) {
    let shop = Woo::connect(&world);
    create(&world.caller(TENANT, "other", &["orders:write"]), "first").await;
    world
        .database()
        .execute("CREATE UNIQUE INDEX only_one ON operations (tenant_id)");
    send_unpaid(&world, &shop).await;
    shop.send_order(&at(8, "packing", false)).await;
    recover(&world).await;
    assert_eq!(world.count("orders"), 2);
    assert!(has_only(&world, "unknown_status"), "its goods still wait");
}

#[db_test(either)]
async fn a_later_event_with_the_same_date_reverts_the_failed_change(world: World) {
    let shop = with_failing_payments(&world).await;
    send_unpaid(&world, &shop).await;
    send_paid(&world, &shop, 8, "Elsewhere").await;
    shop.send_order(&at(8, "processing", true)).await;
    work(&world, &inbox(&world, &[])).await;
    recover(&world).await;
    assert_eq!(
        (holds(&world, "Elsewhere"), codes(&world)),
        (false, Vec::new())
    );
}

#[db_test(either)]
async fn reprocessing_an_earlier_event_does_not_undo_a_change(world: World) {
    let (shop, mut edited) = (with_failing_payments(&world).await, at(8, "pending", true));
    send_unpaid(&world, &shop).await;
    edited["billing"]["city"] = "Elsewhere".into();
    shop.send_order(&edited).await;
    work(&world, &inbox(&world, &[])).await;
    world
        .database()
        .execute("UPDATE inbox_events SET due_at = received_at WHERE external_order_id = '1001'");
    recover(&world).await;
    assert!(holds(&world, "Elsewhere"));
    assert_eq!(
        codes(&world),
        ["payment_on_hold"],
        "it is paid, and pending again"
    );
}

#[db_test(either)]
async fn a_change_that_has_waited_replaces_no_later_correction(world: World) {
    let (shop, mut edited) = (Woo::connect(&world), at(8, "processing", false));
    send_unpaid(&world, &shop).await;
    edited["billing"]["city"] = "Elsewhere".into();
    shop.send_order(&edited).await;
    correct(&world).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(holds(&world, "Corrected") && has_only(&world, "change_conflict"));
    let mut saved_again = at(9, "processing", false);
    saved_again["billing"] = edited["billing"].clone();
    shop.send_order(&saved_again).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(
        holds(&world, "Corrected") && has_only(&world, "change_conflict"),
        "it is the same change"
    );
    close_all(&world);
    saved_again["billing"]["postcode"] = "99999".into();
    saved_again["date_modified_gmt"] = "2026-12-17T11:00:00".into();
    shop.send_order(&saved_again).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(
        holds(&world, "Elsewhere"),
        "a closed issue holds up no later change"
    );
}

#[db_test(either)]
async fn a_failed_payment_of_an_order_cancelled_meanwhile_is_an_issue(world: World) {
    let shop = with_failing_payments(&world).await;
    for hour in [8, 9] {
        send_paid(&world, &shop, hour, "Here").await;
    }
    world
        .database()
        .execute("UPDATE orders SET status = 'cancelled' WHERE external_order_id = '1001'");
    recover(&world).await;
    assert!(has_only(&world, "paid_not_refunded"));
}

#[db_test(either)]
async fn shipping_after_a_queued_deletion_is_an_issue(world: World) {
    let shop = with_failing_payments(&world).await;
    send_unpaid(&world, &shop).await;
    send_paid(&world, &shop, 8, "Here").await;
    delete(&shop).await;
    work(&world, &inbox(&world, &[])).await;
    ship(&world).await;
    shop.try_send(&Capture::signed("order.updated", &at(8, "trash", true)))
        .await
        .expect(200);
    recover(&world).await;
    assert!(world.count("payments") == 2 && has_only(&world, "order_deleted"));
}

#[db_test(either)]
async fn shipping_before_a_deletion_is_no_issue(world: World) {
    let shop = with_failing_payments(&world).await;
    send_unpaid(&world, &shop).await;
    ship(&world).await;
    shop.try_send(&Capture::signed("order.updated", &at(10, "trash", true)))
        .await
        .expect(200);
    work(&world, &inbox(&world, &[])).await;
    assert!(has_only(&world, "internal_error"));
    recover(&world).await;
    assert_eq!((world.count("payments"), codes(&world)), (2, Vec::new()));
}

#[db_test(either)]
async fn reopening_after_an_interrupted_cancellation_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    send_unpaid(&world, &shop).await;
    for (hour, status) in [(8, "cancelled"), (9, "on-hold")] {
        shop.send_order(&at(hour, status, false)).await;
    }
    // The process has died after this command.
    world
        .database()
        .execute("UPDATE orders SET status = 'cancelled'");
    work(&world, &inbox(&world, &[])).await;
    for (hour, status) in [(10, "packing"), (11, "on-hold")] {
        shop.send_order(&at(hour, status, false)).await;
        work(&world, &inbox(&world, &[])).await;
        assert!(has_only(&world, "order_reopened"), "{status}");
    }
}

#[db_test]
async fn a_refund_keeps_its_issue_if_its_event_fails_afterwards(world: World) {
    let shop = Woo::connect(&world);
    send_unpaid(&world, &shop).await;
    world
        .database()
        .execute("CREATE UNIQUE INDEX only_one ON shop_orders (tenant_id)");

    // The order's first snapshot has the refund, so no earlier one shows that it's new.
    shop.send("05c").await;
    work(&world, &inbox(&world, &[])).await;
    assert!(world.count("refunds") == 1 && has_only(&world, "internal_error"));

    recover(&world).await;
    assert!(world.count("refunds") == 1 && has_only(&world, "refunded_goods_open"));

    // The refund isn't new for the order's next event.
    world.database().execute("DELETE FROM issues");
    let mut saved_again = Capture::read("05c").json();
    saved_again["date_modified_gmt"] = "2026-12-30T08:00:00".into();
    shop.send_order(&saved_again).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(codes(&world), Vec::<String>::new());
}

#[db_test(either)]
async fn two_edits_in_a_backlog_trigger_no_poll(world: World) {
    let api = Scripted::<Api>::start();
    let (shop, mut edited) = (connect(&world, &api), at(8, "on-hold", false));
    poll(&world).await;
    send_unpaid(&world, &shop).await;
    edited["billing"]["city"] = "First".into();
    shop.send_order(&edited).await;
    (edited["billing"]["city"], edited["date_modified_gmt"]) =
        ("Second".into(), "2026-12-17T09:00:00".into());
    shop.send_order(&edited).await;
    // A poll would bring this order.
    api.with(|api| api.orders = vec![order(2, "2026-12-17T07:00:00")]);
    let inbox = inbox(&world, &[SECRET, KEY]);
    work(&world, &inbox).await;
    inbox.poll_once().await.expect("the database works");
    assert_eq!(
        (holds(&world, "Second"), world.count("inbox_events")),
        (true, 3)
    );
}

#[db_test(either)]
async fn an_edit_in_the_same_backlog_does_not_change_what_was_paid(world: World) {
    let (shop, paid, mut edited) = (
        Woo::connect(&world),
        at(8, "processing", true),
        at(9, "processing", true),
    );
    (edited["total"], edited["fee_lines"]) = (
        "17.50".into(),
        json!([{ "id": 9, "name": "Wrapping", "total": "5.00", "total_tax": "0.00" }]),
    );
    for order in [&paid, &edited] {
        shop.send_order(order).await;
    }
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        (orders(&world), holds(&world, "17.5")),
        (vec![json!(["1001", "accepted", "12.5"])], true)
    );
}

#[db_test(either)]
async fn each_further_change_of_a_field_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    send_paid(&world, &shop, 7, "Here").await;
    world
        .database()
        .execute("UPDATE orders SET status = 'confirmed'");
    for (hour, city, lines) in [
        (8, "Second", 1),
        (9, "Second", 0),
        (10, "Third", 1),
        (11, "Fourth", 1),
        (12, "Fifth", 1),
        (13, "Here", 1),
        (14, "Here", 0),
    ] {
        send_paid(&world, &shop, hour, city).await;
        assert_eq!(codes(&world).len(), lines, "{hour}");
        close_all(&world);
    }
}

#[db_test(either)]
async fn reused_id_does_not_mix_up_payments(world: World) {
    let (shop, mut other) = (Woo::connect(&world), at(8, "cancelled", true));
    (other["total"], other["order_key"]) = ("10.00".into(), "wc_order_before".into());
    shop.send_order(&other).await;
    work(&world, &inbox(&world, &[])).await;
    send_paid(&world, &shop, 9, "Here").await;
    assert_eq!(orders(&world), [json!(["1001", "accepted", "12.5"])]);
}

/// The ERP is away, so the cancel is not final, and the payment still goes there.
#[db_test(either)]
async fn paying_a_pending_order_that_is_being_cancelled_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    send_unpaid(&world, &shop).await;
    shop.send_order(&at(8, "pending", false)).await;
    work(&world, &inbox(&world, &[])).await;
    for (hour, status) in [(9, "cancelling"), (10, "cancelled")] {
        world
            .database()
            .execute(&format!("UPDATE orders SET status = '{status}'"));
        send_paid(&world, &shop, hour, "Here").await;
        assert!(has_only(&world, "order_reopened"), "{status}");
    }
    assert_eq!(world.count("payments"), 1);
}

/// The webhook that opened it is lost.
#[db_test(either)]
async fn a_custom_status_does_not_hide_a_reopening(world: World) {
    let shop = Woo::connect(&world);
    send_unpaid(&world, &shop).await;
    for (hour, status) in [(8, "cancelled"), (10, "packing"), (11, "on-hold")] {
        shop.send_order(&at(hour, status, false)).await;
        work(&world, &inbox(&world, &[])).await;
    }
    send_paid(&world, &shop, 12, "Here").await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["1001", "accepted", "12.5"])], Vec::new())
    );
}

#[db_test(either)]
async fn a_revoked_key_loses_no_refund_and_no_cancel(world: World) {
    let shop = Woo::connect(&world);
    send_paid(&world, &shop, 8, "Here").await;
    world
        .database()
        .execute("UPDATE api_keys SET revoked_at = created_at");
    let mut refunded = at(9, "refunded", true);
    refunded["refunds"] = json!([{ "id": 7, "total": format!("-{}", refunded["total"].as_str().expect("an amount")) }]);
    shop.send_order(&refunded).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(has_only(&world, "shop_key_revoked"));
    assert_eq!(figure(&world, "orders_issues_failing_events"), Some(1));
    Woo::set_by_cli(&world, &[], &[]);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        (
            orders(&world)[0][1].as_str(),
            world.count("refunds"),
            codes(&world)
        ),
        (Some("cancelled"), 1, Vec::new())
    );
}

#[db_test(either)]
async fn closing_the_issue_of_a_revoked_key_keeps_the_webhook(world: World) {
    let shop = Woo::connect(&world);
    world
        .database()
        .execute("UPDATE api_keys SET revoked_at = created_at");
    shop.send_order(&at(8, "processing", true)).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(has_only(&world, "shop_key_revoked"));
    close_all(&world);
    Woo::set_by_cli(&world, &[], &[]);
    // Skips the delay before the next retry.
    world
        .database()
        .execute("UPDATE inbox_events SET due_at = received_at WHERE due_at IS NOT NULL");
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((world.count("orders"), codes(&world)), (1, Vec::new()));
}

#[db_test(either)]
async fn queued_cancellation_applies_unless_reverted(world: World) {
    let shop = Woo::connect(&world);
    send_unpaid(&world, &shop).await;
    for (hour, later, status) in [(8, "on-hold", "accepted"), (10, "pending", "cancelled")] {
        shop.send_order(&at(hour, "cancelled", false)).await;
        shop.send_order(&at(hour + 1, later, false)).await;
        work(&world, &inbox(&world, &[])).await;
        assert_eq!(
            (orders(&world)[0][1].as_str(), codes(&world)),
            (Some(status), Vec::new())
        );
    }
}
