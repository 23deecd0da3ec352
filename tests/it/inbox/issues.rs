//! The issues of a shop's orders. Each says what to do, and ends with its cause.

use insta::assert_snapshot;
use order_service::issues::IssueResolution;
use serde_json::{Value, json};

use super::{close_all, codes, expire, figure, has, has_only, orders, resolve, text};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::relay::{ManualRelay, connect};
use support::woocommerce::{Capture, Woo, inbox, work};
use support::world::{TENANT, World};

const DESK: &[&str] = &["orders:read", "operations:read", "operations:manage"];

/// The order of a capture, with these fields in the place of its own.
pub(super) fn order(name: &str, fields: Value) -> Value {
    let mut order = Capture::read(name).json();
    let Value::Object(fields) = fields else {
        panic!("fields are an object")
    };
    order
        .as_object_mut()
        .expect("an order is an object")
        .extend(fields);
    order
}

/// Sends an order and processes it.
pub(super) async fn send(world: &World, shop: &Woo, order: &Value) {
    shop.send_order(order).await;
    work(world, &inbox(world, &[])).await;
}

#[db_test(either)]
async fn closing_an_issue_keeps_newer_issues_open(world: World) {
    let (shop, desk) = (Woo::connect(&world), world.caller(TENANT, "anna", DESK));
    send(&world, &shop, &order("05a", json!({}))).await;
    world
        .database()
        .execute("UPDATE orders SET status = 'confirmed'");
    send(&world, &shop, &order("05b", json!({}))).await;
    let shown = desk.get("/v1/issues").await.expect(200).json()["issues"][0]["issueId"].take();
    send(
        &world,
        &shop,
        &order("05c", json!({"refunds": [{"id": 31, "total": "-500"}]})),
    )
    .await;
    let path = format!("/v1/issues/{}/resolve", shown.as_str().expect("an id"));
    desk.post(
        &path,
        "done",
        &json!({"outcome": "done", "reason": "changed in the ERP"}),
    )
    .await
    .expect(200);
    assert!(has_only(&world, "refund_not_sent"));
}

#[db_test(either)]
async fn expiry_removes_personal_data_but_detects_reused_ids(world: World) {
    let shop = Woo::connect(&world);
    for order in [
        order("23a", json!({})),
        order("02", json!({})),
        order("05a", json!({"status": "custom"})),
    ] {
        send(&world, &shop, &order).await;
    }
    expire(&world);
    let kept =
        world.rows("SELECT external_order_id AS id FROM shop_orders WHERE snapshot IS NOT NULL");
    assert_eq!(
        (kept, world.count("inbox_events")),
        (vec![json!({"id": "30"})], 0),
        "an open issue keeps its snapshot"
    );
    close_all(&world);
    expire(&world);
    assert_eq!(
        [
            "shop_orders",
            "shop_orders WHERE snapshot IS NULL",
            "issues"
        ]
        .map(|rows| world.count(rows)),
        [1, 1, 0]
    );

    let other = json!({"order_key": "wc_order_new", "status": "cancelled", "date_modified_gmt": "2099-01-01T00:00:00"});
    send(&world, &shop, &order("23a", other)).await;
    assert!(has_only(&world, "order_id_reused") && orders(&world)[0][1] == "accepted");
}

#[db_test(either)]
async fn a_huge_order_is_one_short_entry(world: World) {
    let shop = Woo::connect(&world);
    send(
        &world,
        &shop,
        &order("23a", json!({"id": 1, "fee_lines": vec![0; 50_000]})),
    )
    .await;
    send(
        &world,
        &shop,
        &order(
            "23a",
            json!({"id": 2, "status": "odd", "number": "9".repeat(100_000)}),
        ),
    )
    .await;
    send(
        &world,
        &shop,
        &order("23a", json!({"id": "9".repeat(100_000)})),
    )
    .await;
    let page = world
        .caller(TENANT, "anna", DESK)
        .get("/v1/issues")
        .await
        .expect(200)
        .json();
    assert_eq!(page["issues"].as_array().map(Vec::len), Some(3));
    assert!(page.to_string().len() < 4_000);
    let issues = page["issues"].as_array().unwrap().iter();
    let mut details: Vec<&str> = issues
        .filter_map(|issue| issue["detail"].as_str())
        .collect();
    details.sort_unstable();
    assert_snapshot!(details.join("\n"), @"
    The order wasn't imported, because the service doesn't recognise its status 'odd'. If its goods should ship now, choose Import. If they never should, choose Done. Otherwise, the order is imported once it has a status such as Processing. If this status always means that goods may ship, add it to 'bought' with 'shop change --setting'.
    The shop sent a message that can't be read as an order. Ask your administrator to check the shop's webhooks. The shop sent an error instead of an order: It has no id. Either the order was deleted before it was sent, or the user who created the webhook no longer exists: then save the webhook again.
    The shop sent a message that can't be read as an order. The order wasn't imported. If it's to be delivered, enter it in the ERP by hand, then choose Done. The order has more than 2000 entries in 'fee_lines'.
    ");
}

#[db_test(either)]
async fn an_ended_order_that_a_backup_may_lack_is_an_issue(world: World) {
    let (shop, erp) = (Woo::connect(&world), FakeErp::start());
    connect(&world, TENANT, &erp, "lookup");
    let over = |id: u8, status: &str, begun: &str| {
        order(
            "23a",
            json!({"id": id, "status": status, "date_created_gmt": begun}),
        )
    };
    let begun = Capture::read("23a").json()["date_created_gmt"]
        .as_str()
        .expect("a date")
        .to_owned();
    send(&world, &shop, &over(1, "cancelled", &begun)).await;
    world.database().execute(&format!(
        "UPDATE connections SET restored_at = {}",
        crate::server::retention::clock_plus(world.database(), 0)
    ));
    for order in [
        over(2, "cancelled", &begun),
        over(3, "refunded", &begun),
        over(4, "cancelled", "2099-01-01T00:00:00"),
    ] {
        send(&world, &shop, &order).await;
    }
    let lines = world.rows("SELECT external_order_id AS id FROM issues WHERE code = 'missing_after_restore' ORDER BY 1");
    assert_eq!(
        (lines, world.count("orders")),
        (vec![json!({"id": "2"}), json!({"id": "3"})], 0)
    );
    send(
        &world,
        &shop,
        &order(
            "23a",
            json!({"id": 5, "status": "refunded", "date_completed_gmt": begun}),
        ),
    )
    .await;
    assert_eq!(
        world.count("orders"),
        1,
        "what was completed is a sale like any other"
    );
}

#[db_test(either)]
async fn reused_id_does_not_cancel_the_old_order(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &order("23a", json!({}))).await;
    let new = |status: &str, day: u8| {
        order(
            "23a",
            json!({"order_key": "wc_order_new", "status": status, "date_modified_gmt": format!("2099-01-0{day}T00:00:00")}),
        )
    };
    send(&world, &shop, &new("pending", 1)).await;
    assert!(has(&world, "order_id_reused"), "{:?}", codes(&world));
    // An operator has seen it.
    close_all(&world);
    send(&world, &shop, &new("processing", 2)).await;
    assert!(has_only(&world, "order_id_reused"), "{:?}", codes(&world));
    send(&world, &shop, &new("cancelled", 3)).await;
    assert_eq!(
        world.rows("SELECT status FROM orders"),
        [json!({"status": "accepted"})]
    );
}

#[db_test(either)]
async fn reused_id_is_detected_after_deletion(world: World) {
    let (shop, bought) = (Woo::connect(&world), order("23a", json!({})));
    send(&world, &shop, &bought).await;
    shop.try_send(&Capture::signed(
        "order.deleted",
        &json!({"id": bought["id"]}),
    ))
    .await
    .expect(200);
    work(&world, &inbox(&world, &[])).await;
    // An operator wants it delivered all the same.
    close_all(&world);
    send(&world, &shop, &order("23a", json!({"order_key": "wc_order_new", "status": "failed", "date_modified_gmt": "2099-01-01T00:00:00"}))).await;
    assert_eq!(
        world.rows("SELECT status FROM orders"),
        [json!({"status": "accepted"})]
    );
    assert!(has(&world, "order_id_reused"), "{:?}", codes(&world));
}

#[db_test(either)]
async fn purchase_survives_shop_clock_going_back(world: World) {
    let shop = Woo::connect(&world);
    let at = |id: u8, status: &str, time: &str| {
        order(
            "23a",
            json!({"id": id, "status": status, "date_modified_gmt": format!("2026-12-24T{time}:00")}),
        )
    };
    send(&world, &shop, &at(1, "pending", "11:00")).await;
    send(&world, &shop, &at(1, "processing", "10:05")).await;
    assert!(has(&world, "stale_snapshot"), "{:?}", codes(&world));
}

#[db_test(either)]
async fn an_order_with_too_many_values_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    send(
        &world,
        &shop,
        &order("23a", json!({"plugin": vec![0; 100_000]})),
    )
    .await;
    assert_eq!(world.count("orders"), 0);
    assert_snapshot!(text(&world), @"The shop sent a message that can't be read as an order. Ask your administrator to check the shop's webhooks. The shop sent invalid JSON: line 1, column 202885: there are more than 100000 values; send fewer.");
}

#[db_test(either)]
async fn out_of_range_date_is_ignored(world: World) {
    let shop = Woo::connect(&world);
    send(
        &world,
        &shop,
        &order("23a", json!({"date_modified_gmt": "-9999-01-01T00:00:00"})),
    )
    .await;
    assert_eq!(world.count("shop_orders WHERE modified_at IS NULL"), 1);
}

#[db_test(either)]
async fn id_unusable_as_key_does_not_block_later_orders(world: World) {
    let shop = Woo::connect(&world);
    shop.send_order(&order("23a", json!({"id": "a b"}))).await;
    shop.send_order(&order("23a", json!({}))).await;
    inbox(&world, &[])
        .process_once()
        .await
        .expect("the database works");
    assert!(world.count("orders") == 1, "{:?}", codes(&world));
    assert_snapshot!(text(&world), @"The order couldn't be imported, so it isn't in the ERP. Its ID in the shop is too long, or contains a space or a non-ASCII character. Fix the problem in the shop and save the order. If it's caused by a setting, ask your administrator to change it.");
}

/// It takes many minutes where each refund reads the currency anew.
#[db_test(either)]
async fn a_long_text_is_read_once_for_all_refunds(world: World) {
    let shop = Woo::connect(&world);
    let refunds: Vec<_> = (0..2_000)
        .map(|id| json!({"id": id, "total": "-1"}))
        .collect();
    send(
        &world,
        &shop,
        &order(
            "23a",
            json!({"currency": format!("EUR{}", "<a>".repeat(50_000)), "refunds": refunds}),
        ),
    )
    .await;
    assert_snapshot!(text(&world), @"The order's refunds (2000 in total) weren't sent to the ERP, because there are more than 20 or one can't be read. Book any missing refunds in the ERP by hand. Don't create a credit note for any part that only returns an overpayment. Remove any refunded goods that haven't shipped from the delivery order. Then choose Done.");
}

#[db_test(either)]
async fn an_unreadable_order_is_one_entry_and_stays_closed(world: World) {
    let shop = Woo::connect(&world);
    let mut empty = order("23a", json!({"line_items": [], "shipping_lines": []}));
    send(&world, &shop, &empty).await;
    empty["meta_data"].as_array_mut().expect("a list").reverse();
    send(&world, &shop, &empty).await;
    let desk = world.caller(TENANT, "anna", DESK);
    let page = desk.get("/v1/issues").await.expect(200).json();
    let [entry] = &page["issues"].as_array().expect("a list")[..] else {
        panic!("one entry: {page}")
    };
    let told =
        ["externalOrderNumber", "customer", "amount", "shopLink"].map(|name| entry[name].clone());
    let admin = "http://127.0.0.1:18120/wp-admin/post.php?post=64&action=edit";
    assert_eq!(entry["code"], "order_unreadable");
    assert_eq!(
        told,
        [
            json!("64"),
            json!("Jana Testovičová"),
            json!("23.98 EUR"),
            json!(admin)
        ]
    );
    assert!(
        entry["detail"]
            .as_str()
            .is_some_and(|detail| !detail.contains('/')),
        "no pointers: {entry}"
    );

    let path = format!(
        "/v1/issues/{}/resolve",
        entry["issueId"].as_str().expect("it has a name")
    );
    desk.post(
        &path,
        "done",
        &json!({"outcome": "done", "reason": "made by hand"}),
    )
    .await
    .expect(200);
    send(&world, &shop, &empty).await;
    assert_eq!(codes(&world), Vec::<String>::new(), "it does not come back");
    send(
        &world,
        &shop,
        &order("23a", json!({"date_modified_gmt": "2026-12-24T16:50:00"})),
    )
    .await;
    assert_eq!(
        world.count("orders"),
        0,
        "the ERP may have it, entered by hand"
    );
    assert_eq!(codes(&world), ["import_unconfirmed"]);
    resolve(&world, "TRUE", IssueResolution::Import);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["64", "accepted", "0"])], Vec::new())
    );
}

#[db_test(either)]
async fn only_a_key_that_reads_orders_sees_the_customer_of_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    send(&world, &shop, &order("05a", json!({}))).await;
    relay.drain(&world).await;
    let mut moved = order("05a", json!({"date_modified_gmt": "2026-12-18T10:00:00"}));
    moved["shipping"]["address_1"] = json!("Secret Street 7");
    send(&world, &shop, &moved).await;

    for (client, scopes, sees_customer) in [
        ("anna", DESK, true),
        ("monitor", &["operations:read"][..], false),
    ] {
        let page = world
            .caller(TENANT, client, scopes)
            .get("/v1/issues")
            .await
            .expect(200)
            .text();
        let seen = ["change_rejected", "Kaviareň, s. r. o.", "Secret Street"]
            .map(|text| page.contains(text));
        assert_eq!(seen, [true, sees_customer, sees_customer], "{page}");
    }
}

#[db_test(either)]
async fn closing_one_of_two_issues_leaves_the_other_open(world: World) {
    let shop = Woo::connect(&world);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    shop.send("05a").await;
    work(&world, &inbox(&world, &[])).await;
    relay.drain(&world).await;
    crate::inbox::refunds::leave_to_operator(&world);
    for name in ["05c", "05d"] {
        shop.send(name).await;
        work(&world, &inbox(&world, &[])).await;
    }
    super::resolve(
        &world,
        "code = 'refunded_goods_open'",
        order_service::issues::IssueResolution::Close,
    );
    assert_eq!(codes(&world).len(), 2);
    let desk = world.caller(TENANT, "anna", DESK);
    let page = desk.get("/v1/issues").await.expect(200).json();
    let [one, other] = &page["issues"].as_array().expect("a list")[..] else {
        panic!("two issues: {page}")
    };

    let (change, refund) = if other["code"] == "refund_not_sent" {
        (one, other)
    } else {
        (other, one)
    };
    assert_snapshot!(change["detail"].as_str().unwrap(), @"The ERP did not apply a change: 2 of 'Hrnček ručná výroba' instead of 3. Make the change in the ERP by hand, then choose Done. Its sales order in the ERP is SO-1. This kind of ERP doesn't support changes to an exported order.");
    assert_snapshot!(refund["detail"].as_str().unwrap(), @"The shop has a refund (5.00 EUR) that was not sent to the ERP. Book the refund in the ERP by hand, unless it's already there. Don't create a credit note for any part that only returns an overpayment. Remove any refunded goods that haven't shipped from the delivery order. Choose Done once the customer has received what they're owed.");
    assert_eq!(change["orderId"], refund["orderId"]);

    let done = json!({"outcome": "done", "reason": "changed in the ERP"});
    let path_of = |issue: &Value| {
        issue["links"]["resolve"]
            .as_str()
            .expect("a path")
            .to_owned()
    };
    let closed = desk
        .post(&path_of(change), "change", &done)
        .await
        .expect(200)
        .json();
    assert_eq!(closed["issueId"], change["issueId"]);
    assert_eq!(codes(&world), ["refund_not_sent"]);
    assert_eq!(
        desk.post(&path_of(change), "twice", &done)
            .await
            .expect(404)
            .error(),
        "IssueNotOpen"
    );

    desk.post(&path_of(refund), "refund", &done)
        .await
        .expect(200);
    assert_eq!(codes(&world), Vec::<String>::new());
}

#[db_test(either)]
async fn the_issue_of_an_empty_order_ends_when_its_goods_are_added(world: World) {
    let shop = Woo::connect(&world);
    send(
        &world,
        &shop,
        &order("23a", json!({"line_items": [], "shipping_lines": []})),
    )
    .await;
    assert_eq!(codes(&world).len(), 1);
    send(&world, &shop, &order("23a", json!({}))).await;
    assert_eq!((orders(&world).len(), codes(&world)), (1, Vec::new()));
}

#[db_test(either)]
async fn an_issue_ends_when_the_order_is_cancelled_here(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &Capture::read("20").json()).await;
    send(&world, &shop, &json!({"id": 46})).await;
    let entry = world
        .caller(TENANT, "anna", DESK)
        .get("/v1/issues")
        .await
        .expect(200)
        .json()["issues"][0]
        .take();
    let path = format!(
        "/v1/orders/{}/cancel",
        entry["orderId"].as_str().expect("the order is here")
    );
    world
        .shop()
        .post(&path, "cancel", &json!({}))
        .await
        .expect(200);
    let inbox = inbox(&world, &[]);
    inbox.recheck_once().await.expect("the database works");
    work(&world, &inbox).await;
    assert!(
        has_only(&world, "paid_not_refunded"),
        "the deletion is no longer an issue, but the money is"
    );
}

#[db_test(either)]
async fn a_cancellation_that_the_erp_rejects_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    send(&world, &shop, &order("05a", json!({}))).await;
    relay.drain(&world).await;
    send(&world, &shop, &order("05b", json!({}))).await;
    assert!(has(&world, "change_rejected"), "{:?}", codes(&world));
    send(&world, &shop, &order("05b", json!({"status": "cancelled"}))).await;
    close_all(&world);
    erp.script(&[Step::Reject("it is packed")]);
    relay.drain(&world).await;
    work(&world, &inbox(&world, &[])).await;
    assert!(has(&world, "cancel_rejected"), "{:?}", codes(&world));
    assert_eq!(
        world.count("issues WHERE state = 'open' AND params LIKE '%422: it is packed%'"),
        1
    );
    assert_eq!(
        ["orders_issues", "orders_issues_refunds"].map(|name| figure(&world, name)),
        [Some(1), Some(0)]
    );
    assert_eq!(
        ["orders_issues_dead_letters", "orders_issues_failing_events"]
            .map(|name| figure(&world, name)),
        [Some(0); 2],
        "nobody is woken up"
    );
}

#[db_test(either)]
async fn money_that_the_erp_rejects_is_listed_once(world: World) {
    let shop = Woo::connect(&world);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    erp.script(&[Step::Accept, Step::Reject("no"), Step::Reject("no")]);
    for changes in [
        json!({}),
        json!({"refunds": [{"id": 31, "total": "-5.00"}]}),
    ] {
        send(&world, &shop, &order("12c", changes)).await;
        relay.drain(&world).await;
    }
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(codes(&world), Vec::<String>::new());
    assert_eq!(
        ["orders_issues", "orders_issues_refunds"].map(|name| figure(&world, name)),
        [Some(2), Some(1)]
    );
    assert_eq!(figure(&world, "orders_issues_dead_letters"), Some(2));
}

/// The shop lets staff edit an order, and customers pay a second time, while it is 'pending'.
#[db_test(either)]
async fn pending_status_hides_no_change_or_purchase(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &order("05a", json!({}))).await;
    for status in ["pending", "processing"] {
        send(&world, &shop, &order("05b", json!({"status": status}))).await;
    }
    assert_eq!(
        world.rows("SELECT qty FROM order_lines ORDER BY line_no")[0],
        json!({"qty": "2"})
    );
    let mut by_courier = order("05b", json!({"status": "packed"}));
    by_courier["shipping_lines"][0]["method_title"] = json!("Express");
    send(&world, &shop, &by_courier).await;
    // The order was imported, held, edited, released and edited again.
    assert_eq!(
        world.rows("SELECT version FROM orders"),
        [json!({"version": 5})]
    );
    for status in ["cancelled", "pending", "processing"] {
        send(&world, &shop, &order("05b", json!({"status": status}))).await;
    }
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["30", "accepted", "0"])], Vec::new())
    );
}

#[db_test(either)]
async fn deletion_issue_ends_when_order_is_restored(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &Capture::read("20").json()).await;
    send(&world, &shop, &json!({"id": 46})).await;
    assert!(has_only(&world, "order_deleted"));
    let restored = Capture::signed("order.restored", &Capture::read("20").json());
    shop.try_send(&restored).await.expect(200);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((orders(&world).len(), codes(&world)), (1, Vec::new()));

    // The clock of the shop is slow: the cancel has a date before the arrival of the restore.
    send(
        &world,
        &shop,
        &order(
            "20",
            json!({"status": "cancelled", "date_modified_gmt": "2026-12-24T16:40:00"}),
        ),
    )
    .await;
    assert_eq!(orders(&world)[0][1], "cancelled");
}

#[db_test(either)]
async fn changes_irrelevant_to_the_erp_are_ignored(world: World) {
    let shop = Woo::connect(&world);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    send(&world, &shop, &Capture::read("24").json()).await;
    relay.drain(&world).await;
    let version = world.rows("SELECT version FROM orders");
    expire(&world);

    let mut later = order(
        "24",
        json!({
            "customer_id": 45, "payment_method": "bacs", "number": "2026-81", "date_modified_gmt": "2026-12-24T17:00:00",
        }),
    );
    let note = json!({"id": 9, "key": "Serial", "value": "77", "display_key": "Serial", "display_value": "77"});
    later["line_items"][0]["meta_data"]
        .as_array_mut()
        .expect("a list")
        .push(note);
    // The product has left the catalogue.
    later["line_items"][0]["sku"] = Value::Null;
    send(&world, &shop, &later).await;
    assert_eq!(
        (codes(&world), world.rows("SELECT version FROM orders")),
        (Vec::new(), version)
    );
}

#[db_test(either)]
async fn purchase_date_counts_rather_than_checkout_date(world: World) {
    let shop = Woo::with_settings(&world, r#"{"since":"2026-12-24"}"#);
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
    assert_eq!(
        (orders(&world), codes(&world)),
        (
            ["319", "8"].map(|id| json!([id, "accepted", "0"])).into(),
            Vec::new()
        )
    );
}
