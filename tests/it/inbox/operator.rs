//! What an operator sees and decides. An issue holds up no other order.

use insta::assert_snapshot;
use serde_json::json;
use support::snapshot::masked;

use super::{codes, orders, text};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::process;
use support::relay::{ManualRelay, connect_to_none, create, shop_with};
use support::woocommerce::{CHANNEL, Capture, Woo, inbox, work};
use support::world::{TENANT, World};

const DESK: &[&str] = &["orders:read", "operations:read", "operations:manage"];

#[db_test(either)]
async fn error_payload_does_not_block_the_next_order(world: World) {
    let shop = Woo::connect(&world);
    // No order costs so much.
    let mut vast = Capture::read("05a").json();
    (vast["id"], vast["total"], vast["total_tax"]) = (
        json!(31),
        json!("79228162514264337593543950335"),
        json!("-1"),
    );
    shop.send("10").await;
    shop.send_order(&vast).await;
    shop.send("01b").await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(orders(&world), [json!(["15", "accepted", "0"])]);
    assert_eq!(codes(&world), ["event_unreadable", "order_unreadable"]);
    assert_snapshot!(text(&world), @"
    The order from the shop can't be read. The shop sent no total for the order. Save the order there again. Fix the problem in the shop and save the order. If you can't, ask your administrator.
    The shop sent a message that can't be read as an order. Ask your administrator to check the shop's webhooks. The shop sent an error instead of an order: Sorry, you cannot view this resource. Either the order was deleted before it was sent, or the user who created the webhook no longer exists: then save the webhook again.
    ");
}

#[db_test(either)]
async fn corrected_order_is_retried(world: World) {
    let shop = Woo::connect(&world);
    world
        .database()
        .execute("UPDATE api_keys SET scopes = 'orders:read' WHERE client_id = 'woocommerce/sk'");
    shop.send("05a").await;
    work(&world, &inbox(&world, &[])).await;
    assert!(text(&world).contains("orders:write"), "{:?}", codes(&world));
    world
        .database()
        .execute("UPDATE api_keys SET scopes = 'orders:write' WHERE client_id = 'woocommerce/sk'");

    let desk = world.caller(TENANT, "anna", DESK);
    let page = desk.get("/v1/issues").await.expect(200).json();
    let found = &page["issues"][0];
    assert_eq!(
        (
            &found["channel"],
            &found["externalOrderId"],
            &found["orderId"]
        ),
        (&json!(CHANNEL), &json!("30"), &json!(null))
    );
    let path = format!(
        "/v1/issues/{}/resolve",
        found["issueId"].as_str().expect("it has a name")
    );
    desk.post(&path, "again", &json!({"outcome": "again"}))
        .await
        .expect(200);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["30", "accepted", "0"])], Vec::new())
    );
}

#[db_test(either)]
async fn an_order_with_a_custom_status_can_be_imported_by_an_operator(world: World) {
    let shop = Woo::connect(&world);
    let inbox = inbox(&world, &[]);
    let mut order = Capture::read("05a").json();
    order["status"] = json!("gift-wrapped");
    shop.send_order(&order).await;
    work(&world, &inbox).await;
    assert_snapshot!(text(&world), @"The order wasn't imported, because the service doesn't recognise its status 'gift-wrapped'. If its goods should ship now, choose Import. If they never should, choose Done. Otherwise, the order is imported once it has a status such as Processing. If this status always means that goods may ship, add it to 'bought' with 'shop change --setting'.");
    let desk = world.caller(TENANT, "anna", DESK);
    let page = desk.get("/v1/issues").await.expect(200).json();
    let path = format!(
        "/v1/issues/{}/resolve",
        page["issues"][0]["issueId"]
            .as_str()
            .expect("it has a name")
    );
    desk.post(&path, "take", &json!({"outcome": "take"}))
        .await
        .expect(200);
    work(&world, &inbox).await;
    shop.send_order(&order).await;
    work(&world, &inbox).await;
    assert_eq!(
        (orders(&world), codes(&world)),
        (vec![json!(["30", "accepted", "0"])], Vec::new())
    );
}

#[db_test(either)]
async fn a_refund_that_an_operator_has_booked_is_never_sent(world: World) {
    let shop = Woo::connect(&world);
    let inbox = inbox(&world, &[]);
    shop.send("05a").await;
    work(&world, &inbox).await;
    crate::inbox::refunds::leave_to_operator(&world);
    shop.send("05c").await;
    work(&world, &inbox).await;
    let desk = world.caller(TENANT, "anna", DESK);
    let page = desk.get("/v1/issues").await.expect(200).json();
    let name = page["issues"][0]["issueId"]
        .as_str()
        .expect("it has a name")
        .to_owned();
    assert_eq!(
        page["issues"][0]["orderId"],
        world.rows("SELECT order_id FROM orders")[0]["order_id"]
    );
    let decision = json!({"outcome": "done", "reason": "credit note 118"});
    desk.post(&format!("/v1/issues/{name}/resolve"), "done", &decision)
        .await
        .expect(200);
    let written =
        world.rows("SELECT target_operation_id, client_id, decision, reason FROM audit_log");
    let expected = json!({"target_operation_id": name, "client_id": "anna", "decision": "done", "reason": "credit note 118"});
    assert_eq!(written, [expected]);

    shop.send("05d").await;
    work(&world, &inbox).await;
    let refunds = world.rows("SELECT external_refund_id FROM refunds WHERE NOT booked_by_hand");
    assert_eq!(refunds, [json!({"external_refund_id": "32"})]);
    assert_eq!(world.count("refunds WHERE booked_by_hand"), 1);
    assert_eq!(codes(&world), ["refunded_goods_open"]);
}

#[db_test(either)]
async fn too_many_refunds_are_one_issue_in_matrix(world: World) {
    let shop = Woo::connect(&world);
    let inbox = inbox(&world, &[]);
    let mut order = Capture::read("05c").json();
    let refunds = |count: u32| {
        (0..count)
            .map(|id| json!({"id": id, "reason": "r".repeat(1_000), "total": "-0.01"}))
            .collect()
    };
    let mut found = Vec::new();
    for (second, count) in [(10, 20), (11, 1_000), (12, 1_000), (13, 1_001)] {
        order["refunds"] = refunds(count);
        order["date_modified_gmt"] = json!(format!("2026-12-17T09:00:{second}"));
        shop.send_order(&order).await;
        work(&world, &inbox).await;
        found.push(codes(&world).len());
    }
    assert_eq!(found, [0, 1, 1, 1]);
    assert_snapshot!(text(&world), @"The order's refunds (1001 in total) weren't sent to the ERP, because there are more than 20 or one can't be read. Book any missing refunds in the ERP by hand. Don't create a credit note for any part that only returns an overpayment. Remove any refunded goods that haven't shipped from the delivery order. Then choose Done.");
}

#[db_test(either)]
async fn every_entry_is_on_exactly_one_page(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    let mut waiting = Vec::new();
    for number in 0..3 {
        erp.script(&[Step::Reject("no")]);
        waiting.push(create(&shop, &number.to_string()).await.1);
        relay.drain(&world).await;
        // Two of them wait since the same moment as the order.
        for name in [format!("iss_{number}a"), format!("iss_{number}b")] {
            world.database().execute(&format!(
                "INSERT INTO issues (tenant_id, issue_id, channel, code, subject, params, state, created_at, checked_at) \
                 SELECT tenant_id, '{name}', 'web', 'event_unreadable', '', '{{}}', 'open', updated_at, updated_at \
                 FROM orders WHERE external_order_id = '{number}'"
            ));
            waiting.push(name);
        }
    }
    let (mut found, mut query) = (Vec::new(), "limit=2".to_owned());
    loop {
        let page = shop
            .get(&format!("/v1/issues?{query}"))
            .await
            .expect(200)
            .json();
        let issues = page["issues"].as_array().expect("a list").iter();
        let names: Vec<String> = issues
            .map(|issue| issue["issueId"].as_str().expect("an id").to_owned())
            .collect();
        assert!((1..=2).contains(&names.len()), "{page}");
        found.extend(names);
        let Some(cursor) = page["nextCursor"].as_str() else {
            break;
        };
        query = format!("limit=2&cursor={cursor}");
    }
    found.sort();
    waiting.sort();
    assert_eq!(found, waiting, "each is on one page");
}

#[db_test(either)]
async fn erased_customer_data_is_not_reimported(world: World) {
    let shop = Woo::connect(&world);
    let inbox = inbox(&world, &[]);
    world.caller(TENANT, "shop", &["orders:write"]);
    connect_to_none(&world, TENANT);
    shop.send("05a").await;
    let erase = || {
        let rows = world.rows("SELECT order_id FROM orders");
        let order_id = rows[0]["order_id"].as_str().expect("an id is text");
        let arguments = [
            "erase",
            "--tenant",
            TENANT,
            "--order",
            order_id,
            "--reason",
            "Letter 17",
        ];
        process::run(world.database().url(), &arguments, &[])
    };
    work(&world, &inbox).await;
    shop.send("05b").await;
    let rejected = erase();
    assert_snapshot!(masked(String::from_utf8_lossy(&rejected.stderr)), @"order-service: nothing was erased, because order ord_[id] is still in progress: it has a pending webhook event or an open issue");
    work(&world, &inbox).await;
    assert!(erase().status.success());
    let named = |rows: &String| rows.contains("kaviaren.example");
    assert!(!world.database().everything().values().flatten().any(named));

    // The shop has erased them, too, and says so.
    let mut order = Capture::read("05b").json();
    order["date_modified_gmt"] = json!("2026-12-17T09:00:00");
    order["billing"]["first_name"] = json!("[deleted]");
    shop.send_order(&order).await;
    work(&world, &inbox).await;
    assert_eq!(codes(&world), Vec::<String>::new());
    assert_eq!(
        world
            .rows("SELECT 1 AS found FROM orders WHERE document LIKE '%deleted%'")
            .len(),
        0
    );
}

#[db_test(either)]
async fn paused_shop_keeps_its_events(world: World) {
    let shop = Woo::connect(&world);
    let inbox = inbox(&world, &[]);
    world
        .database()
        .execute("UPDATE shops SET paused_at = created_at");
    shop.send("01b").await;
    inbox.process_once().await.expect("the database works");
    assert_eq!(world.count("orders"), 0);
    world
        .database()
        .execute("UPDATE shops SET paused_at = NULL");
    work(&world, &inbox).await;
    assert_eq!(world.count("orders"), 1);
}
