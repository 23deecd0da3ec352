//! What each step in the life of a shop's order leads to.

use chrono::DateTime;
use insta::assert_snapshot;
use order_service::issues::IssueResolution;
use serde_json::{Value, json};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::orders::Tally;
use support::process;
use support::relay::{ManualRelay, connect};
use support::woocommerce::{Capture, Woo, inbox, work};
use support::world::{TENANT, World};

use super::out_of_order::at;
use super::{codes, has_only, orders, resolve, text};
use crate::server::retention;

/// Sends captures, and processes each before the next.
async fn live(world: &World, shop: &Woo, names: &[&str]) {
    let inbox = inbox(world, &[]);
    for name in names {
        shop.send(name).await;
        work(world, &inbox).await;
    }
}

#[db_test(either)]
async fn update_before_create_makes_one_order(world: World) {
    let shop = Woo::connect(&world);
    live(&world, &shop, &["01a", "01b", "01a"]).await;
    assert_eq!(orders(&world), [json!(["15", "accepted", "0"])]);
    let expected = Tally {
        lines: 4,
        ..Tally::orders(1)
    };
    assert_eq!(
        (Tally::of(world.database()), codes(&world)),
        (expected, Vec::new())
    );
    let key = &world.rows("SELECT client_id, idempotency_key FROM claims")[0];
    assert_eq!(
        *key,
        json!({"client_id": "woocommerce/sk", "idempotency_key": "woocommerce/sk:15:create:1"})
    );
}

#[db_test(either)]
async fn abandoned_checkout_is_not_imported(world: World) {
    let shop = Woo::connect(&world);
    live(&world, &shop, &["02", "07", "12a"]).await;
    assert_eq!(
        (Tally::of(world.database()), codes(&world)),
        (Tally::default(), Vec::new())
    );
}

#[db_test(either)]
async fn events_are_processed_when_permissions_return(world: World) {
    let shop = Woo::connect(&world);
    world
        .database()
        .execute("UPDATE api_keys SET revoked_at = created_at");
    live(&world, &shop, &["01a"]).await;
    assert_eq!((orders(&world).len(), codes(&world).len()), (0, 1));
    Woo::set_by_cli(&world, &[], &[]);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((orders(&world).len(), codes(&world).len()), (1, 0));
}

#[db_test(either)]
async fn events_are_processed_when_missing_setting_is_added(world: World) {
    let mut order = Capture::read("12c").json();
    order["status"] = json!("paid-b2b");
    Woo::connect(&world).send_order(&order).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((orders(&world).len(), codes(&world).len()), (0, 1));
    Woo::set_by_cli(&world, &["--settings", r#"{"bought":["paid-b2b"]}"#], &[]);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((orders(&world).len(), codes(&world).len()), (1, 0));
}

#[db_test(either)]
async fn two_webhooks_with_one_delivery_id_are_two_orders(world: World) {
    let shop = Woo::connect(&world);
    live(&world, &shop, &["04a", "04b"]).await;
    assert_eq!(
        orders(&world),
        [
            json!(["18", "accepted", "0"]),
            json!(["19", "accepted", "47.63"])
        ]
    );
}

#[db_test(either)]
async fn an_order_is_imported_when_it_is_paid_and_the_payment_is_sent_once(world: World) {
    let shop = Woo::connect(&world);
    live(&world, &shop, &["12a", "12c", "12c"]).await;
    assert_eq!(orders(&world), [json!(["41", "accepted", "12.5"])]);
    assert_eq!(
        world.rows("SELECT reference FROM payments"),
        [json!({"reference": "pi_invented"})]
    );
}

#[db_test(either)]
async fn change_refund_and_cancellation_become_commands(world: World) {
    let shop = Woo::connect(&world);
    live(&world, &shop, &["05a", "05b"]).await;
    let quantities: Vec<Value> = world.rows("SELECT qty FROM order_lines ORDER BY line_no");
    assert_eq!(
        quantities[0],
        json!({"qty": "2"}),
        "the shop has changed it before the ERP was asked"
    );
    assert_eq!(codes(&world), Vec::<String>::new());

    live(&world, &shop, &["05c", "05d", "05d"]).await;
    assert_eq!(
        world.rows("SELECT refunded_amount FROM orders"),
        [json!({"refunded_amount": "16.25"})]
    );
    live(&world, &shop, &["05e", "05f"]).await;
    assert_eq!(orders(&world), [json!(["30", "cancelled", "0"])]);
    assert_eq!((world.count("refunds"), codes(&world)), (2, Vec::new()));
}

/// A paused shop, or a stopped relay, can leave hours between what came and the work on it.
#[db_test(either)]
async fn a_purchase_that_is_deleted_in_the_same_backlog_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let inbox = inbox(&world, &[]);
    shop.send("05a").await;
    shop.send("05f").await;
    work(&world, &inbox).await;
    let bought = Capture::read("05a").json();
    assert!(has_only(&world, "deleted_before_import"));
    assert_eq!(orders(&world), Vec::<Value>::new());

    let email = bought["billing"]["email"]
        .as_str()
        .expect("a customer has one");
    let erase = [
        "erase",
        "--tenant",
        TENANT,
        "--customer",
        email,
        "--reason",
        "asked for",
    ];
    let erased = process::run(world.database().url(), &erase, &[]);
    assert_snapshot!(String::from_utf8_lossy(&erased.stderr), @"order-service: nothing was erased, because order woocommerce/sk/30 is still in progress: it has a pending webhook event or an open issue");
}

/// One order has a date of 2136; the clock of a shop may also be a little fast.
#[db_test(either)]
async fn a_cancellation_older_than_its_order_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let inbox = inbox(&world, &[]);
    let now = retention::now(world.database());
    let soon = |seconds| {
        let moment =
            DateTime::from_timestamp(now + seconds, 0).expect("it is a moment of this century");
        moment.format("%Y-%m-%dT%H:%M:%S").to_string()
    };
    let steps = [
        (41, "processing", "2136-01-01T00:00:00".to_owned()),
        (41, "cancelled", soon(2)),
        // These two come in the wrong order.
        (42, "cancelled", soon(62)),
        (42, "processing", soon(60)),
    ];
    for (id, status, modified) in steps {
        let mut order = Capture::read("12c").json();
        (order["id"], order["status"], order["date_modified_gmt"]) =
            (json!(id), json!(status), json!(modified));
        shop.send_order(&order).await;
        work(&world, &inbox).await;
    }
    assert_eq!(orders(&world), [json!(["41", "accepted", "12.5"])]);
    assert_eq!(
        codes(&world),
        ["paid_not_refunded", "stale_snapshot"],
        "of order 42, and of 41"
    );
}

#[db_test(either)]
async fn change_during_unsent_attempt_applies_afterwards(world: World) {
    let shop = Woo::connect(&world);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    live(&world, &shop, &["05a"]).await;
    world
        .database()
        .execute("UPDATE outbox SET state = 'leased', lease_token = 'of an attempt under way'");
    live(&world, &shop, &["05b"]).await;
    assert_eq!(codes(&world).len(), 1);
    world
        .database()
        .execute("UPDATE outbox SET state = 'waiting', lease_token = NULL");
    erp.script(&[Step::Status(503)]);
    assert_eq!(relay.step().await, 1);

    work(&world, &inbox(&world, &[])).await;
    relay.drain(&world).await;
    let quantity = |post: usize| {
        serde_json::from_str::<Value>(&erp.requests("POST")[post].body).expect("JSON")["order"]["items"][0]["qty"].take()
    };
    assert_eq!(
        ([0, 1].map(quantity), erp.orders().len(), codes(&world)),
        ([json!("3"), json!("2")], 1, Vec::new())
    );
}

#[db_test(either)]
async fn a_payment_follows_a_delayed_change_unless_an_operator_has_booked_it(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    connect(&world, TENANT, &FakeErp::start(), "hold");
    let send = async |id: u32, hour: u8, total: &str| {
        let mut order = at(
            hour,
            if hour == 7 { "on-hold" } else { "processing" },
            hour > 7,
        );
        (order["id"], order["total"]) = (id.into(), total.into());
        shop.send_order(&order).await;
        work(&world, &inbox).await;
    };
    for id in [1, 2] {
        send(id, 7, "12.50").await;
        world
            .database()
            .execute("UPDATE outbox SET state = 'leased', lease_token = 'of an attempt under way'");
        send(id, 8, "17.50").await;
    }
    assert_eq!((world.count("payments"), codes(&world).len()), (0, 4));
    resolve(&world, "external_order_id = '2'", IssueResolution::Close);
    world
        .database()
        .execute("UPDATE outbox SET state = 'waiting', lease_token = NULL");
    send(1, 9, "17.50").await;
    send(2, 9, "18.50").await;
    assert_eq!(
        world.count("orders WHERE version > 1"),
        2,
        "both are replaced"
    );
    assert_eq!(
        orders(&world),
        [
            json!(["1", "accepted", "17.5"]),
            json!(["2", "accepted", "17.5"])
        ]
    );
    assert_eq!(world.count("payments WHERE booked_by_hand"), 1);
    assert_eq!(world.count("payments WHERE NOT booked_by_hand"), 1);
    assert!(has_only(&world, "payment_due") && text(&world).contains("1.00 EUR"));
    resolve(&world, "TRUE", IssueResolution::Close);

    send(3, 7, "12.50").await;
    send(3, 7, "13.50").await;
    world
        .database()
        .execute("UPDATE orders SET status = 'confirmed'");
    send(3, 8, "17.50").await;
    assert_eq!(orders(&world)[2], json!(["3", "confirmed", "17.5"]));
    assert!(has_only(&world, "change_rejected") && text(&world).contains("17.50 EUR"));
}

#[db_test(either)]
async fn a_change_after_the_export_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    connect(&world, TENANT, &erp, "hold");
    live(&world, &shop, &["05a"]).await;
    relay.drain(&world).await;
    assert_eq!(
        (erp.orders().len(), orders(&world)),
        (1, vec![json!(["30", "confirmed", "0"])])
    );

    live(&world, &shop, &["05b", "05b"]).await;
    assert!(has_only(&world, "change_rejected"));
    assert_snapshot!(text(&world), @"The ERP did not apply a change: 2 of 'Hrnček ručná výroba' instead of 3. Make the change in the ERP by hand, then choose Done. Its sales order in the ERP is SO-1. This kind of ERP doesn't support changes to an exported order.");
    live(&world, &shop, &["05e"]).await;
    relay.drain(&world).await;
    assert_eq!(
        (erp.cancelled().len(), orders(&world)),
        (1, vec![json!(["30", "cancelled", "0"])])
    );
}
