//! No order and no deleted refund is lost without a word, however the shop's data reaches us.

use insta::assert_snapshot;
use order_service::connections::shop;
use order_service::connections::shop::events::{Event, Source};
use serde_json::{Value, json};
use support::db_test;
use support::scripted::Scripted;
use support::woocommerce::{CHANNEL, Capture, Woo};
use support::world::{TENANT, World};

use super::poll::{Api, connect, order, poll};
use super::{close_all, codes, expire, has_only, text};
use crate::server::retention;

fn with_upload(number: usize, bytes: usize) -> Value {
    let mut order = order(number, "2026-12-17T07:00:00");
    order["meta_data"] = json!([{"key": "_upload", "value": "x".repeat(bytes)}]);
    order
}

#[db_test(either)]
async fn an_order_that_moves_to_an_earlier_page_is_found(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    world.database().execute("UPDATE shops SET page_size = 5");
    api.with(|api| {
        api.orders = (1..=7)
            .map(|number| order(number, "2026-12-17T07:00:00"))
            .collect();
        api.saves_before_second_page = Some("2026-12-17T08:00:00");
    });

    poll(&world).await;
    assert_eq!(world.count("orders"), 7);
}

#[db_test(either)]
async fn pages_are_read_again_only_within_one_date_and_only_once_if_nothing_moves(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    let second_pages_of = async |date: fn(usize) -> String| {
        world
            .database()
            .execute("UPDATE shops SET page_size = 5, seen_until = '2026-12-17 06:00:00'");
        api.with(|api| {
            api.orders = (1..=7).map(|number| order(number, &date(number))).collect();
            api.urls.clear();
        });

        poll(&world).await;
        api.with(|api| {
            api.urls
                .iter()
                .filter(|url| url.contains("&page=2"))
                .count()
        })
    };

    let apart = second_pages_of(|number| format!("2026-12-17T1{number}:00:00")).await;
    let together = second_pages_of(|_| "2026-12-17T20:00:00".to_owned()).await;
    assert_eq!((apart, together, world.count("orders")), (0, 2, 7));
}

#[db_test(either)]
async fn a_deleted_refund_of_a_recent_order_is_withdrawn_without_an_issue(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    let refund = json!({"id": 9, "total": "-1.00"});
    api.with(|api| {
        api.orders = vec![order(1, "2026-12-17T07:00:00")];
        api.orders[0]["refunds"] = json!([refund]);
        api.refunds = vec![refund.clone()];
    });
    poll(&world).await;

    api.with(|api| (api.orders[0]["refunds"], api.refunds) = (json!([]), Vec::new()));
    poll(&world).await;
    assert_eq!(world.count("refunds WHERE withdrawn_at IS NOT NULL"), 1);
    assert_eq!(codes(&world).len(), 0);
}

#[db_test(either)]
async fn a_deleted_refund_of_an_old_order_is_reported_once_and_not_withdrawn(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    let refund = json!({"id": 9, "total": "-1.00"});
    api.with(|api| {
        api.orders = vec![
            order(1, "2026-12-17T07:00:00"),
            order(2, "2026-12-17T09:00:00"),
        ];
        api.orders[0]["refunds"] = json!([refund]);
        api.refunds = vec![refund.clone()];
    });
    let was_fetched = || api.with(|api| api.urls.drain(..).any(|url| url.contains("/orders/1001")));
    poll(&world).await;
    expire(&world);

    was_fetched();
    poll(&world).await;
    assert_eq!((was_fetched(), codes(&world).len()), (false, 0));

    api.with(|api| (api.orders[0]["refunds"], api.refunds) = (json!([]), Vec::new()));
    for _ in 0..2 {
        poll(&world).await;
        assert!(has_only(&world, "refund_deleted"));
    }
    assert_eq!(world.count("refunds WHERE withdrawn_at IS NULL"), 1);

    close_all(&world);
    expire(&world);
    was_fetched();
    poll(&world).await;
    assert_eq!((was_fetched(), codes(&world).len()), (false, 0));
}

#[db_test(either)]
async fn an_order_that_is_too_large_to_list_holds_up_no_other(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    world.database().execute("UPDATE shops SET page_size = 5");
    api.with(|api| api.orders = vec![with_upload(1, 17 << 20), order(2, "2026-12-17T08:00:00")]);

    poll(&world).await;
    assert_eq!(world.count("orders"), 1);
    assert!(has_only(&world, "order_not_listed"));
}

#[db_test]
async fn an_oversized_webhook_is_an_issue_if_it_is_signed_until_a_poll_finds_its_order(
    world: World,
) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let signed = Capture::signed("order.updated", &with_upload(1, 1 << 20));

    let mut forged = signed.clone();
    forged.body.push(b' ');
    shop.try_send(&forged).await.expect(413);
    assert_eq!(codes(&world).len(), 0);

    for _ in 0..2 {
        shop.try_send(&signed).await.expect(200);
    }
    assert_eq!(world.count("inbox_events"), 0);
    assert_snapshot!(text(&world), @"The shop sent the order with the ID 1001, but it was too large to accept. Look for the order in the shop and in the ERP. If the ERP lacks the order or its latest change, enter that by hand. Then choose Done. A plugin may be storing files in the order. The limit is ORDERS_MAX_BODY.");

    api.with(|api| api.orders = vec![order(2, "2026-12-17T07:00:00")]);
    poll(&world).await;
    assert!(has_only(&world, "webhook_too_large"));

    api.with(|api| api.orders.push(order(1, "2026-12-17T08:00:00")));
    poll(&world).await;
    assert_eq!((world.count("orders"), codes(&world).len()), (2, 0));
}

#[db_test]
async fn an_imported_order_that_becomes_too_large_is_not_to_be_entered_again(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    api.with(|api| api.orders = vec![order(1, "2026-12-17T06:00:00")]);
    poll(&world).await;

    api.with(|api| api.orders = vec![with_upload(1, 1 << 20)]);
    poll(&world).await;
    assert_snapshot!(text(&world), @"The shop sent a message that can't be read as an order. This order was already imported, so don't enter it in the ERP again. Look for its latest change in the shop, make that change in the ERP by hand, then choose Done. The order is larger than one megabyte.");
}

#[db_test]
async fn no_event_is_stored_for_a_shop_that_was_removed_while_it_arrived(world: World) {
    Woo::connect(&world);
    let mut db = retention::connect(world.database());
    let mut store = || {
        let event = Event::new(
            TENANT,
            CHANNEL,
            Source::Webhook,
            db.now().expect("the database works"),
        );
        shop::store_event(&mut db, &event).expect("the database works")
    };
    assert!(store());

    world
        .database()
        .execute("UPDATE shops SET removed_at = created_at");
    assert_eq!((store(), world.count("inbox_events")), (false, 1));
}
