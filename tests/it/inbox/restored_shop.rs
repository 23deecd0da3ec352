//! The shop is restored from a backup. What it has lost is listed, and nothing is undone here.

use insta::assert_snapshot;
use serde_json::{Value, json};

use super::out_of_order::{at, delete, ship};
use super::poll::{Api, KEY, connect, poll};
use super::{close_all, codes, has_only, orders, text};
use support::db_test;
use support::scripted::Scripted;
use support::woocommerce::{SECRET, Woo, inbox, work};
use support::world::World;

/// An order as it is at this hour.
fn version(id: u32, hour: u8, status: &str, is_paid: bool) -> Value {
    let mut order = at(hour, status, is_paid);
    order["id"] = id.into();
    order
}

fn with_refund(mut order: Value, id: u32) -> Value {
    order["refunds"] = json!([{"id": id, "total": "-5.00"}]);
    order
}

/// The shop has these orders from now on, and sends their webhooks.
async fn announce(world: &World, shop: &Woo, api: &Scripted<Api>, changed: &[Value]) {
    for order in changed {
        api.with(|api| {
            api.orders.retain(|old| old["id"] != order["id"]);
            api.orders.push(order.clone());
            api.refunds = order["refunds"].as_array().cloned().unwrap_or_default();
        });
        shop.send_order(order).await;
        work(world, &inbox(world, &[SECRET, KEY])).await;
    }
}

fn restore(api: &Scripted<Api>, backup: &[Value]) {
    api.with(|api| (api.orders, api.refunds) = (backup.to_vec(), Vec::new()));
}

fn standing_refunds(world: &World) -> Vec<Value> {
    world.rows("SELECT external_refund_id AS id FROM refunds WHERE withdrawn_at IS NULL")
}

#[db_test(either)]
async fn a_refund_that_is_deleted_without_a_webhook_is_withdrawn_and_is_no_loss(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let refunded = version(1001, 8, "completed", true);
    announce(&world, &shop, &api, &[version(1001, 7, "processing", true)]).await;
    ship(&world).await;
    announce(&world, &shop, &api, &[with_refund(refunded.clone(), 9)]).await;
    announce(
        &world,
        &shop,
        &api,
        &[version(1002, 12, "processing", true)],
    )
    .await;
    poll(&world).await;
    assert_eq!(standing_refunds(&world), [json!({"id": "9"})]);

    // The order keeps its date, which the poll's cursor has left behind.
    restore(&api, &[refunded, version(1002, 12, "processing", true)]);
    poll(&world).await;
    assert_eq!(
        (standing_refunds(&world), codes(&world)),
        (Vec::new(), Vec::new())
    );

    let events = world.count("inbox_events");
    poll(&world).await;
    assert_eq!(
        world.count("inbox_events"),
        events,
        "the order is fetched once"
    );
}

#[db_test(either)]
async fn every_loss_is_listed_and_nothing_is_undone(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let backup = [
        version(1002, 7, "processing", true),
        version(1003, 7, "on-hold", false),
        version(1004, 7, "processing", true),
        version(1005, 7, "on-hold", false),
        version(1006, 7, "processing", true),
        version(1007, 7, "processing", true),
    ];
    announce(&world, &shop, &api, &backup).await;

    let mut edited = version(1006, 8, "processing", true);
    edited["billing"]["city"] = "Elsewhere".into();
    let later = [
        version(1001, 8, "processing", true),
        with_refund(version(1002, 8, "processing", true), 9),
        version(1003, 8, "processing", true),
        version(1004, 8, "completed", true),
        version(1005, 8, "cancelled", false),
        edited,
        version(1007, 8, "processing", true),
    ];
    announce(&world, &shop, &api, &later).await;
    ship(&world).await;
    let before = (orders(&world), world.count("operations"));

    restore(&api, &backup);
    for _ in 0..2 {
        poll(&world).await;
        assert_eq!(
            codes(&world),
            ["lost_in_shop"; 6],
            "the order 1007 has lost nothing"
        );
    }
    assert_snapshot!(text(&world), @"
    The shop has lost a refund of 5.00 EUR, probably in a restore from a backup. Enter that in the shop again. Enter a refund as a manual refund for the same amount. The customer already has the money, and it won't be credited twice. Then choose Done. Until you do, changes to the order in the shop won't reach the ERP.
    The shop has lost an edit (the billing address (now 'Elsewhere, SK', was 'SK')), probably in a restore from a backup. Enter that in the shop again. Then choose Done. Until you do, changes to the order in the shop won't reach the ERP. If you choose Done without entering the edit, it's undone in the ERP too.
    The shop has lost the payment, the status 'processing' (it shows 'on-hold'), probably in a restore from a backup. Enter that in the shop again. Then choose Done. Until you do, changes to the order in the shop won't reach the ERP.
    The shop has lost the status 'cancelled' (it shows 'on-hold'), probably in a restore from a backup. Enter that in the shop again. Then choose Done. Until you do, changes to the order in the shop won't reach the ERP. If you choose Done without cancelling it in the shop, the order is reopened.
    The shop has lost the status 'completed' (it shows 'processing'), probably in a restore from a backup. Enter that in the shop again. Then choose Done. Until you do, changes to the order in the shop won't reach the ERP.
    The shop has lost the whole order, probably in a restore from a backup. The service and the ERP still have the order, along with its payments and refunds. Don't enter it in the shop again, or it will be delivered twice. Choose Done, and notify the customer of shipments yourself.
    ");
    assert_eq!((orders(&world), world.count("operations")), before);

    // Staff enter the payment and the cancellation again, which ends those issues.
    announce(
        &world,
        &shop,
        &api,
        &[
            version(1003, 9, "processing", true),
            version(1005, 9, "cancelled", false),
        ],
    )
    .await;
    assert_eq!(codes(&world), ["lost_in_shop"; 4]);

    close_all(&world);
    for _ in 0..2 {
        poll(&world).await;
        assert_eq!(
            (orders(&world), codes(&world)),
            (before.0.clone(), Vec::new())
        );
    }
    assert_eq!(standing_refunds(&world), [json!({"id": "9"})]);
}

#[db_test(either)]
async fn done_undoes_what_the_issue_said_it_would(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let backup = [1001, 1002].map(|id| version(id, 7, "processing", true));
    announce(&world, &shop, &api, &backup).await;

    let mut edited = version(1002, 8, "processing", true);
    edited["billing"]["city"] = "Elsewhere".into();
    announce(
        &world,
        &shop,
        &api,
        &[version(1001, 8, "cancelled", true), edited],
    )
    .await;
    restore(&api, &backup);
    poll(&world).await;

    let changed = || {
        ["status = 'cancelled'", "document LIKE '%Elsewhere%'"]
            .map(|condition| world.count(&format!("orders WHERE {condition}")))
    };
    assert_eq!(changed(), [1, 1]);

    close_all(&world);
    poll(&world).await;
    assert_eq!(changed(), [0, 0]);
}

#[db_test(either)]
async fn a_refund_that_is_entered_again_is_credited_once(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let backup = [at(7, "processing", true)];
    announce(
        &world,
        &shop,
        &api,
        &[backup[0].clone(), with_refund(at(8, "processing", true), 9)],
    )
    .await;
    restore(&api, &backup);
    poll(&world).await;

    let mut entered_again = with_refund(at(9, "processing", true), 20);
    announce(&world, &shop, &api, std::slice::from_ref(&entered_again)).await;
    assert!(has_only(&world, "lost_in_shop"));
    close_all(&world);
    poll(&world).await;
    assert_eq!(
        (standing_refunds(&world), codes(&world)),
        (vec![json!({"id": "9"})], Vec::new())
    );

    entered_again["refunds"] = json!([{"id": 21, "total": "-5.00"}, {"id": 20, "total": "-5.00"}]);
    entered_again["date_modified_gmt"] = "2026-12-17T10:00:00".into();
    announce(&world, &shop, &api, &[entered_again]).await;
    assert_eq!(
        standing_refunds(&world).len(),
        2,
        "a further refund of the same amount counts"
    );
}

#[db_test(either)]
async fn a_refund_through_the_gateway_is_not_the_lost_one(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let backup = [at(7, "processing", true)];
    announce(
        &world,
        &shop,
        &api,
        &[backup[0].clone(), with_refund(at(8, "processing", true), 9)],
    )
    .await;
    restore(&api, &backup);
    poll(&world).await;
    close_all(&world);
    poll(&world).await;

    let mut refunded = with_refund(at(9, "processing", true), 20);
    refunded["refunds"][0]["refunded_payment"] = true.into();
    announce(&world, &shop, &api, &[refunded]).await;
    assert_eq!(standing_refunds(&world).len(), 2);
}

#[db_test(either)]
async fn a_restored_shop_cannot_cancel_a_paid_order_as_unpaid(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    announce(
        &world,
        &shop,
        &api,
        &[at(8, "processing", true), at(9, "cancelled", false)],
    )
    .await;
    assert!(has_only(&world, "lost_in_shop"));
    assert_eq!(orders(&world), [json!(["1001", "accepted", "12.5"])]);
}

#[db_test(either)]
async fn other_orders_tell_a_lost_refund_from_a_deleted_one_before_the_next_poll(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let refunded =
        [1001, 1002, 1003].map(|id| with_refund(version(id, 8, "processing", true), id + 1000));
    announce(&world, &shop, &api, &refunded).await;
    announce(&world, &shop, &api, &[version(1004, 8, "processing", true)]).await;

    // Each time, the order 1004 changes without a webhook, and another order loses its refund.
    for (id, other_order, losses) in [
        (1001, Some(version(1004, 8, "trash", true)), 0),
        (1002, Some(version(1004, 7, "processing", true)), 1),
        (1003, None, 2),
    ] {
        api.with(|api| {
            api.orders.retain(|order| order["id"] != 1004);
            api.orders.extend(other_order);
        });
        announce(&world, &shop, &api, &[version(id, 9, "processing", true)]).await;

        assert_eq!(
            world.count("issues WHERE code = 'lost_in_shop'"),
            losses,
            "{id}"
        );
        assert_eq!(
            standing_refunds(&world).len(),
            2,
            "only the refund of the order 1001 is withdrawn"
        );
    }
}

#[db_test(either)]
async fn a_late_webhook_shows_that_a_vanished_order_was_deleted(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    announce(&world, &shop, &api, &[at(8, "processing", true)]).await;
    restore(&api, &[]);
    poll(&world).await;
    assert!(has_only(&world, "lost_in_shop"));

    delete(&shop).await;
    poll(&world).await;
    assert!(has_only(&world, "order_deleted"));
}
