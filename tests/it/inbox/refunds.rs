//! A refund in the shop reaches the ERP once, with its lines, or is left to an operator.

use std::collections::BTreeSet;

use insta::assert_snapshot;
use order_service::connections::shop;
use order_service::issues;
use serde_json::{Value, json};
use support::db_test;
use support::erp::FakeErp;
use support::relay::{ManualRelay, connect, connect_sandbox};
use support::scripted::{Action, Scripted};
use support::woocommerce::{CHANNEL, Capture, SECRET, Woo, inbox};
use support::world::{TENANT, World};

use super::issues::{order, send};
use super::poll::{self, Api, poll};
use super::{codes, figure, has, has_only, orders, text};

/// Leaves refund 31 of order 30 to an operator.
pub(super) fn leave_to_operator(world: &World) {
    let subject = issues::refund_subject(CHANNEL, "30", "31");
    world.database().execute(&format!(
        "INSERT INTO issues (tenant_id, issue_id, channel, external_order_id, code, subject, params, state, created_at, \
         checked_at) SELECT tenant_id, 'iss_1', channel, '30', 'refund_not_sent', '{subject}', \
         '{{\"amount\":\"5.00\",\"currency\":\"EUR\"}}', 'open', updated_at, updated_at FROM orders"
    ));
}

#[db_test(either)]
async fn a_refund_waits_for_its_lines_and_reaches_the_erp_once(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    let of_piece = serde_json::from_str(include_str!(
        "../../payloads/woocommerce/05g_refund_by_rest.json"
    ))
    .expect("JSON");
    let of_shipping = json!({"id": 31, "amount": "5.00", "shipping_lines": [
        {"total": "-4.065", "total_tax": "-0.935", "meta_data": [{"key": "_refunded_item_id", "value": "111"}]},
    ]});
    api.with(|api| {
        (api.orders, api.refunds) = (
            vec![Capture::read("05d").json()],
            vec![of_piece, of_shipping],
        );
    });
    api.script("/wp-json/wc/v3/orders/30/refunds", &[Action::Page(503)]);
    poll(&world).await;
    assert_eq!((world.count("refunds"), codes(&world).len()), (0, 2));
    assert_eq!(
        ["orders_issues", "orders_issues_refunds"].map(|name| figure(&world, name)),
        [Some(2); 2],
        "no customer waits"
    );

    poll(&world).await;
    shop.send("05d").await;
    poll(&world).await;
    assert_eq!(codes(&world), Vec::<String>::new());
    let told = world
        .rows("SELECT document FROM refunds ORDER BY external_refund_id")
        .into_iter()
        .map(|row| {
            let refund: Value =
                serde_json::from_str(row["document"].as_str().expect("it is text")).expect("JSON");
            json!([refund["amount"], refund["reason"], refund["items"]])
        });
    assert_eq!(
        told.collect::<Value>(),
        json!([
            ["5", null, [{"lineId": "111", "qty": "0", "amount": "5"}]],
            ["11.25", "1 kus späť", [{"lineId": "108", "qty": "1", "amount": "11.24"}]],
        ])
    );
    relay.drain(&world).await;
    assert_eq!(
        world.rows("SELECT state FROM outbox WHERE destination = 'erp.refund'"),
        vec![json!({"state": "delivered"}); 2]
    );
}

#[db_test(either)]
async fn waiting_refunds_follow_the_first_response_and_polling_then_stops(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    let refund = json!({"id": 99, "total": "-5", "date_created_gmt": "2026-12-18T10:00:00"});
    for id in 1..=46 {
        let sent = order("12c", json!({"id": id, "refunds": [refund]}));
        api.script(
            &format!("/wp-json/wc/v3/orders/{id}/refunds"),
            &vec![Action::Page(503); if id == 46 { 99 } else { 1 }],
        );
        shop.send_order(&sent).await;
        api.with(|api| api.orders.push(sent));
    }
    api.with(|api| api.refunds = vec![refund]);
    let inbox = inbox(&world, &[SECRET, poll::KEY]);
    let rounds = async |count| {
        for _ in 0..count {
            inbox.process_once().await.expect("the database works");
            inbox.poll_once().await.expect("the database works");
        }
        (world.count("refunds"), world.count("inbox_events"))
    };
    assert_eq!(rounds(1).await.0, 0);
    let at_rest = rounds(5).await;
    assert_eq!((at_rest.0, codes(&world).len()), (45, 1));
    assert_eq!(
        rounds(2).await,
        at_rest,
        "the next poll is after the interval"
    );
}

#[db_test(either)]
async fn frequent_polls_keep_no_copies_of_an_order_that_waits(world: World) {
    let api = Scripted::<Api>::start();
    poll::connect(&world, &api);
    api.with(|api| (api.orders, api.hook_status) = (vec![Capture::read("05d").json()], "disabled"));
    for _ in 0..4 {
        poll(&world).await;
    }
    let copies = || world.count("inbox_events WHERE source = 'fetch'");
    assert_eq!((copies(), world.count("refunds")), (0, 0));
    api.with(|api| api.refunds = vec![json!({"id": 31, "amount": "5.00"})]);
    poll(&world).await;
    assert_eq!((copies(), world.count("refunds")), (0, 1));
    api.script("/wp-json/wc/v3/webhooks", &[Action::Page(502)]);
    poll(&world).await;
    assert!(
        poll::is_polled_soon(&world),
        "they are off as far as anybody knows"
    );
    api.script("/wp-json/wc/v3/webhooks", &[Action::RateLimit(3_600)]);
    poll(&world).await;
    assert!(
        !poll::is_polled_soon(&world),
        "the shop gets the pause that it asks for"
    );
}

#[db_test(either)]
async fn a_shop_that_fails_to_list_its_webhooks_is_polled_again_soon(world: World) {
    let api = Scripted::<Api>::start();
    poll::connect(&world, &api);
    for (said, is_soon) in [
        (Action::Page(502), true),
        (Action::Page(404), false),
        (Action::Execute, false),
    ] {
        api.script("/wp-json/wc/v3/webhooks", &[said]);
        poll(&world).await;
        assert_eq!(poll::is_polled_soon(&world), is_soon, "{said:?}");
    }
}

#[db_test(either)]
async fn every_order_that_waits_for_the_shop_is_fetched_eventually(world: World) {
    let api = Scripted::<Api>::start();
    let woo = poll::connect(&world, &api);
    for id in 1..=3 {
        api.script(
            &format!("/wp-json/wc/v3/orders/{id}/refunds"),
            &[Action::Page(503)],
        );
        woo.send_order(&order(
            "12c",
            json!({"id": id, "refunds": [{"id": 99, "total": "-5"}]}),
        ))
        .await;
    }
    inbox(&world, &[SECRET, poll::KEY])
        .process_once()
        .await
        .expect("the database works");
    let mut db = crate::server::retention::connect(world.database());
    let shop = shop::all(&mut db).expect("it works").remove(0);
    let asked: BTreeSet<_> = (0..200)
        .flat_map(|_| {
            issues::orders_with(
                &mut db,
                &shop,
                &issues::IssueCode::matching(issues::IssueCode::awaits_shop),
                1,
            )
            .expect("it works")
        })
        .collect();
    assert_eq!(Vec::from_iter(asked), ["1", "2", "3"]);
}

#[db_test(either)]
async fn full_refund_before_any_parcel_cancels_even_a_completed_order(world: World) {
    let shop = Woo::connect(&world);
    // This ERP would have reported a parcel.
    connect_sandbox(&world, TENANT);

    for (id, completed) in [(1, None), (2, Some("2026-12-17T06:28:27"))] {
        send(
            &world,
            &shop,
            &order("12c", json!({"id": id, "date_paid_gmt": null})),
        )
        .await;
        let refunds = json!([{"id": 9, "total": "-12.50"}, {"id": 8, "total": "-0.00"}]);
        send(&world, &shop, &order("12c", json!({"id": id, "status": "refunded", "date_completed_gmt": completed, "refunds": refunds}))).await;
    }
    assert_eq!(
        orders(&world),
        [
            json!(["1", "cancelled", "12.5"]),
            json!(["2", "cancelled", "12.5"])
        ]
    );
    assert_eq!((world.count("refunds"), codes(&world)), (2, Vec::new()));

    let mut by_card = order(
        "12c",
        json!({"id": 3, "total": "5", "gift_cards": [{"id": 1}]}),
    );
    send(&world, &shop, &by_card).await;
    (by_card["status"], by_card["refunds"]) =
        (json!("refunded"), json!([{"id": 9, "total": "-5"}]));
    send(&world, &shop, &by_card).await;
    assert!(orders(&world)[2][1] == "accepted" && has_only(&world, "refunded_except_gift_card"));
}

#[db_test(either)]
async fn shipping_after_a_full_refund_is_an_issue_and_a_return_is_not(world: World) {
    let (shop, warehouse) = (
        Woo::connect(&world),
        world.caller(TENANT, "warehouse", &["shipments:write"]),
    );
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    let refunded = |id: u8| {
        order(
            "12c",
            json!({"id": id, "status": "refunded", "date_completed_gmt": null, "refunds": [{"id": 9, "total": "-12.50"}]}),
        )
    };
    // The refund always arrives last, and is dated 17 December.
    for (id, shipped_at, is_issue) in [(1, "2026-12-01", false), (3, "2026-12-19", true)] {
        send(&world, &shop, &order("12c", json!({"id": id}))).await;
        relay.drain(&world).await;
        let order_id = world.rows(&format!(
            "SELECT order_id FROM orders WHERE external_order_id = '{id}'"
        ))[0]["order_id"]
            .take();
        warehouse
            .post(
                "/v1/shipments",
                &format!("parcel-{id}"),
                &json!({"orderId": order_id, "externalShipmentId": "1"}),
            )
            .await
            .expect(201);
        world.database().execute(&format!(
            "UPDATE shipments SET created_at = '{shipped_at} 00:00:00'"
        ));
        send(&world, &shop, &refunded(id)).await;
        assert_eq!(
            has(&world, "refunded_but_shipped"),
            is_issue,
            "{:?}",
            codes(&world)
        );
    }
    assert_eq!(
        (
            world.count("orders WHERE status = 'confirmed'"),
            world.count("refunds")
        ),
        (2, 2)
    );
}

#[db_test(either)]
async fn a_recent_full_refund_cancels_an_old_order_and_an_old_one_does_not(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    let (inbox, today) = (
        inbox(&world, &[SECRET, poll::KEY]),
        crate::server::retention::connect(world.database())
            .now()
            .expect("it has a clock"),
    );
    for (id, refunded_at) in [
        (1, today.format("%FT%T").to_string()),
        (2, "1902-01-02T00:00:00".to_owned()),
    ] {
        shop.send_order(&order("12c", json!({"id": id, "date_paid_gmt": null})))
            .await;
        inbox.process_once().await.expect("the database works");
        world
            .database()
            .execute("UPDATE orders SET created_at = '1902-01-01 00:00:00'");
        let refund = json!({"id": 9, "total": "-12.50", "date_created_gmt": refunded_at});
        shop.send_order(&order("12c", json!({"id": id, "status": "refunded", "date_completed_gmt": null, "refunds": [refund]}))).await;
        api.with(|api| api.refunds = vec![refund]);
        inbox.process_once().await.expect("the database works");
    }
    assert_eq!(
        [0, 1].map(|at| orders(&world)[at][1].clone()),
        ["cancelled", "accepted"]
    );
    assert!(has_only(&world, "refund_not_sent"));
    assert_snapshot!(text(&world), @"The shop has a refund (12.50 EUR) that was not sent to the ERP. An operator may have booked it long ago. The order is not cancelled here: to stop the delivery, cancel it. Book the refund in the ERP by hand, unless it's already there. Don't create a credit note for any part that only returns an overpayment. Remove any refunded goods that haven't shipped from the delivery order. Choose Done once the customer has received what they're owed.");
}

#[db_test(either)]
async fn a_transfer_is_not_reduced_by_a_later_refund_in_the_same_snapshot(world: World) {
    let api = Scripted::<Api>::start();
    poll::connect(&world, &api);
    let refund = json!({"id": 9, "total": "-5", "date_created_gmt": "2026-12-18T10:00:00"});
    let sent = order(
        "12c",
        json!({"payment_method": "bacs", "refunds": [refund]}),
    );
    api.with(|api| (api.orders, api.refunds) = (vec![sent], vec![refund]));
    api.script("/wp-json/wc/v3/orders/41/refunds", &[Action::Page(503)]);
    poll(&world).await;
    poll(&world).await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["41", "accepted", "12.5"])], Vec::new())
    );
}

#[db_test(either)]
async fn a_transfer_is_not_reduced_by_a_refund_in_the_same_backlog(world: World) {
    let shop = Woo::connect(&world);
    shop.send_order(&order("12c", json!({"payment_method": "bacs"})))
        .await;
    let refunded = json!({"payment_method": "bacs", "date_modified_gmt": "2026-12-18T10:00:00", "refunds": [{"id": 9, "total": "-5"}]});
    send(&world, &shop, &order("12c", refunded)).await;
    assert_eq!(
        (orders(&world), world.count("refunds")),
        (vec![json!(["41", "accepted", "12.5"])], 1)
    );
}

#[db_test(either)]
async fn a_payment_that_its_cancellation_has_overtaken_is_recorded(world: World) {
    let api = Scripted::<Api>::start();
    let shop = poll::connect(&world, &api);
    shop.send_order(&order(
        "12c",
        json!({"payment_method": "bacs", "date_paid_gmt": null}),
    ))
    .await;
    poll(&world).await;
    let refund = json!({"id": 9, "total": "-12.50", "date_created_gmt": "2026-12-18T10:00:00"});
    let over = json!({"payment_method": "bacs", "status": "refunded", "date_modified_gmt": "2026-12-18T10:00:00", "refunds": [refund]});
    api.with(|api| (api.orders, api.refunds) = (vec![order("12c", over)], vec![refund]));
    api.script("/wp-json/wc/v3/orders/41/refunds", &[Action::Page(503)]);
    poll(&world).await;
    poll(&world).await;
    assert_eq!(
        (orders(&world), world.count("refunds")),
        (vec![json!(["41", "cancelled", "12.5"])], 1)
    );
    assert_eq!(codes(&world), Vec::<String>::new());
}

#[db_test(either)]
async fn a_refund_that_cannot_be_sent_is_an_issue_while_its_cause_lasts(world: World) {
    let shop = Woo::connect(&world);
    let refund = |id: u32, total: &str| json!({"id": id, "total": total});
    let check = async |refunds: Value, expected: &[&str]| {
        send(&world, &shop, &order("12c", json!({"refunds": refunds}))).await;
        assert_eq!(codes(&world), expected);
    };
    check(
        json!([refund(2, "-12.50"), refund(1, "-5")]),
        &["refund_not_sent"],
    )
    .await;
    check(
        json!([refund(3, "-1,50"), refund(1, "-5")]),
        &["refund_not_sent", "refunds_unreadable"],
    )
    .await;
    check(json!([]), &["refund_deleted"]).await;
    world
        .database()
        .execute("UPDATE orders SET created_at = '1920-01-01 00:00:00'");
    check(
        json!([refund(4, "-1"), refund(1, "-5")]),
        &["refund_not_sent"],
    )
    .await;
    assert_eq!(world.count("refunds"), 1);
}
