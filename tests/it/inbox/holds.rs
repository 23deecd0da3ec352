//! On hold means that the goods wait, and connecting a shop ships nothing a second time.

use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use order_service::issues::IssueResolution;
use serde_json::{Value, json};
use support::db_test;
use support::erp::FakeErp;
use support::relay::{self, ManualRelay};
use support::woocommerce::{Woo, inbox, work};
use support::world::{TENANT, World};

use super::issues::send;
use super::out_of_order::at;
use super::{close_all, codes, expire, has_only, resolve, text};

fn unpaid(hour: u8, method: &str, status: &str) -> Value {
    let mut order = at(hour, status, false);
    order["payment_method"] = method.into();
    order
}

/// Why the goods of the only order don't ship.
pub(super) fn stop(world: &World) -> &'static str {
    match (
        world.count("orders WHERE held"),
        world.count("orders WHERE on_hold"),
        world.count("orders"),
    ) {
        (_, _, 0) => "not imported",
        (1, 0, _) => "waits",
        (0, 1, _) => "held",
        (0, 0, _) => "ships",
        _ => "waits and is held",
    }
}

/// The type of each message to the ERP that lets goods ship, oldest first.
fn releases(world: &World) -> Vec<String> {
    let query =
        r#"SELECT kind FROM outbox WHERE payload LIKE '%"mayShip":true%' ORDER BY position"#;
    let kind = |row: Value| row["kind"].as_str().expect("a kind").to_owned();
    world.rows(query).into_iter().map(kind).collect()
}

/// Connects a shop, and a webhook ERP that accepts these optional messages.
fn with_erp(world: &World, accepts: &str) -> (Woo, FakeErp) {
    let (shop, erp) = (Woo::connect(world), FakeErp::start());
    let connection = Connection {
        options: json!({"unknownOutcome": "resend", "accepts": accepts}).to_string(),
        ..relay::remote(TENANT, Destination::Erp, "webhook", &erp.url())
    };
    relay::set(world, &connection);
    (shop, erp)
}

/// Exports a paid order, and cancels it in the shop and in the ERP.
async fn export_and_cancel(world: &World, shop: &Woo) {
    for (hour, status) in [(7, "processing"), (8, "cancelled")] {
        send(world, shop, &at(hour, status, true)).await;
        ManualRelay::new(world, &[]).drain(world).await;
    }
    assert_eq!(world.count("orders WHERE status = 'cancelled'"), 1);
}

/// Imports an unpaid order in this status as version 1.0 did, which let it ship.
async fn imported_by_1_0(world: &World, status: &str) -> Woo {
    let shop = Woo::with_settings(world, r#"{"shipUnpaid":["bacs"]}"#);
    send(world, &shop, &unpaid(7, "bacs", status)).await;
    world
        .database()
        .execute("UPDATE shops SET settings = '{}', has_shipped_on_hold = TRUE");
    shop
}

#[db_test(either)]
async fn a_transfer_waits_without_an_issue_until_it_is_paid(world: World) {
    let shop = Woo::connect(&world);

    for (hour, status) in (7..).zip(["on-hold", "failed", "pending", "on-hold"]) {
        let mut order = unpaid(hour, "bacs", status);
        order["customer_note"] = format!("An edit at {hour}").into();
        send(&world, &shop, &order).await;
        assert_eq!(
            (stop(&world), codes(&world).len()),
            ("waits", 0),
            "{status}"
        );
    }

    send(&world, &shop, &at(12, "processing", true)).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn another_purchase_status_ends_the_wait_and_it_never_comes_back(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &unpaid(7, "bacs", "on-hold")).await;
    send(&world, &shop, &unpaid(8, "cod", "on-hold")).await;
    assert_eq!(stop(&world), "waits");

    send(&world, &shop, &unpaid(9, "cod", "processing")).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));

    send(&world, &shop, &unpaid(10, "bacs", "on-hold")).await;
    assert_eq!(stop(&world), "held");
}

#[db_test(either)]
async fn an_unpaid_order_that_is_put_on_hold_is_held_until_it_is_resumed(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &unpaid(7, "cod", "processing")).await;
    assert_eq!(stop(&world), "ships");

    for (hour, status) in (8..).zip(["on-hold", "on-hold", "pending", "failed"]) {
        send(&world, &shop, &unpaid(hour, "cod", status)).await;
        assert_eq!(stop(&world), "held", "{status}");
    }

    send(&world, &shop, &unpaid(12, "cod", "processing")).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn listing_a_method_releases_its_orders_and_exempts_them_from_holds(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &unpaid(7, "invoice", "on-hold")).await;
    assert_eq!(stop(&world), "waits");

    Woo::set_by_cli(
        &world,
        &["--settings", r#"{"shipUnpaid":["invoice"]}"#],
        &[],
    );
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(stop(&world), "ships");

    for (hour, status) in [(8, "processing"), (9, "on-hold")] {
        send(&world, &shop, &unpaid(hour, "invoice", status)).await;
    }
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn cash_on_delivery_on_hold_is_imported_once_it_is_resumed(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &unpaid(7, "cod", "on-hold")).await;
    assert_snapshot!(text(&world), @"The order wasn't imported, because it's cash on delivery and on hold in the shop. It's imported as soon as you resume it there. To ship it while it's on hold, choose Import.");

    send(&world, &shop, &unpaid(8, "cod", "checking")).await;
    assert_eq!(stop(&world), "not imported");

    send(&world, &shop, &unpaid(9, "cod", "processing")).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn cash_on_delivery_never_waits_for_its_payment(world: World) {
    let shop = Woo::with_settings(&world, r#"{"holdUntilPaid":["cod"]}"#);
    send(&world, &shop, &unpaid(7, "cod", "processing")).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn cash_on_delivery_that_an_operator_imports_ships(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &unpaid(7, "cod", "on-hold")).await;

    resolve(&world, "TRUE", IssueResolution::Import);
    send(&world, &shop, &unpaid(8, "cod", "on-hold")).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn an_order_that_was_already_on_hold_is_not_held_by_saving_it(world: World) {
    let shop = imported_by_1_0(&world, "on-hold").await;

    for hour in [8, 9] {
        send(&world, &shop, &unpaid(hour, "bacs", "on-hold")).await;
        assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
        expire(&world);
    }
}

#[db_test(either)]
async fn an_older_order_is_held_although_its_snapshot_has_expired(world: World) {
    let shop = imported_by_1_0(&world, "processing").await;
    expire(&world);

    send(&world, &shop, &unpaid(8, "bacs", "on-hold")).await;
    assert_eq!(stop(&world), "held");
}

#[db_test(either)]
async fn an_operator_is_asked_if_the_earlier_status_is_unknown(world: World) {
    let shop = imported_by_1_0(&world, "on-hold").await;
    world
        .database()
        .execute("UPDATE shop_orders SET snapshot = NULL, status = NULL");

    for hour in [8, 9] {
        send(&world, &shop, &unpaid(hour, "bacs", "on-hold")).await;
        assert!(has_only(&world, "unpaid_on_hold"));
    }

    send(&world, &shop, &at(10, "processing", true)).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn an_upgraded_shop_is_told_once_of_each_method_that_now_waits(world: World) {
    let shop = Woo::with_settings(&world, r#"{"holdUntilPaid":["bacs"]}"#);
    world
        .database()
        .execute("UPDATE shops SET has_shipped_on_hold = TRUE");
    let place = async |id: u32, method: &str| {
        let mut order = unpaid(7, method, "on-hold");
        order["id"] = json!(id);
        send(&world, &shop, &order).await;
    };

    for (id, method) in [(1, "bacs"), (2, "invoice"), (3, "invoice")] {
        place(id, method).await;
    }
    assert_snapshot!(text(&world), @"Unpaid orders with the payment method 'invoice' now wait while they're on hold in the shop. They ship once they're paid. If these customers buy on account, ask your administrator to let their orders ship unpaid. Then choose Done. To let a payment method ship unpaid, add it to 'shipUnpaid' with 'shop change'.");

    close_all(&world);
    expire(&world);
    place(4, "invoice").await;
    assert_eq!(
        (world.count("orders WHERE held"), codes(&world).len()),
        (4, 0)
    );

    for id in [5, 6] {
        place(id, "").await;
    }
    assert!(has_only(&world, "unpaid_on_hold"));
    assert!(text(&world).starts_with("Unpaid orders without a payment method now wait"));

    let settings = r#"{"holdUntilPaid":["bacs"],"shipUnpaid":[""]}"#;
    Woo::set_by_cli(&world, &["--settings", settings], &[]);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(world.count("orders WHERE held"), 4);
}

#[db_test(either)]
async fn an_order_that_was_completed_before_the_connection_needs_confirmation(world: World) {
    let shop = Woo::connect(&world);
    let place = async |id: u32, completed_at: Option<&str>| {
        let mut order = at(
            12,
            if completed_at.is_some() {
                "completed"
            } else {
                "processing"
            },
            true,
        );
        (order["id"], order["date_completed_gmt"]) = (json!(id), json!(completed_at));
        send(&world, &shop, &order).await;
    };

    world
        .database()
        .execute("UPDATE shops SET created_at = '2026-12-17 10:00:00'");
    place(1, Some("2026-12-17T09:00:00")).await;
    place(2, Some("2026-12-17T11:00:00")).await;
    place(3, None).await;
    assert_eq!(world.count("orders WHERE external_order_id <> '1'"), 2);
    assert_eq!(world.count("orders"), 2);
    assert!(has_only(&world, "import_unconfirmed"));

    // The start date is now earlier than the day of the connection.
    close_all(&world);
    world
        .database()
        .execute("UPDATE shops SET created_at = '2026-12-18 10:00:00'");
    place(4, Some("2026-12-17T09:00:00")).await;
    assert_eq!((world.count("orders"), codes(&world).len()), (3, 0));
}

#[db_test(either)]
async fn a_paid_order_on_hold_is_held_from_its_first_message(world: World) {
    let (shop, _erp) = with_erp(&world, "all");

    send(&world, &shop, &at(7, "on-hold", true)).await;
    assert_eq!((stop(&world), releases(&world).len()), ("held", 0));
    assert_eq!(world.count("payments"), 1);
    assert!(has_only(&world, "goods_stopped"));

    send(&world, &shop, &at(8, "processing", true)).await;
    assert_eq!(releases(&world), ["order.released"]);
    assert_eq!(codes(&world).len(), 0);
}

#[db_test(either)]
async fn a_paid_order_on_hold_is_kept_from_an_erp_that_cannot_hold_it(world: World) {
    let shop = Woo::connect(&world);

    send(&world, &shop, &at(7, "on-hold", true)).await;
    assert_eq!(stop(&world), "not imported");
    assert_snapshot!(text(&world), @"The order wasn't imported, because it's paid but on hold in the shop, and this kind of ERP can't hold goods. It's imported as soon as you resume it there. To ship it while it's on hold, choose Import.");

    send(&world, &shop, &at(8, "processing", true)).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
    assert_eq!(world.count("payments"), 1);
}

/// Exports a transfer to an ERP that can't hold goods. The shop then shows it as paid and on hold.
async fn paid_and_held_after_export(world: &World) -> (Woo, FakeErp) {
    let (shop, erp) = with_erp(world, "order.reopened");
    send(world, &shop, &unpaid(7, "bacs", "on-hold")).await;
    ManualRelay::new(world, &[]).drain(world).await;

    for hour in [8, 9] {
        let mut order = at(hour, "on-hold", true);
        order["customer_note"] = "Please ring".into();
        send(world, &shop, &order).await;
        assert_eq!(
            (world.count("orders WHERE held"), world.count("payments")),
            (1, 0)
        );
        assert!(super::has(world, "payment_on_hold"));
    }
    close_all(world);
    (shop, erp)
}

#[db_test(either)]
async fn a_payment_that_would_release_held_goods_waits_until_the_order_is_resumed(world: World) {
    let (shop, _erp) = paid_and_held_after_export(&world).await;
    assert_eq!(releases(&world).len(), 0);

    let mut order = at(10, "processing", true);
    order["customer_note"] = "Please ring".into();
    send(&world, &shop, &order).await;
    assert_eq!((stop(&world), world.count("payments")), ("ships", 1));
    assert_eq!(codes(&world).len(), 0);
}

#[db_test(either)]
async fn such_a_payment_follows_a_reduction_and_leaves_a_refund_due(world: World) {
    let (shop, _erp) = paid_and_held_after_export(&world).await;

    for (hour, status, payments) in [(10, "on-hold", 0), (11, "processing", 1)] {
        let mut order = at(hour, status, true);
        let line = &mut order["line_items"][0];
        (line["subtotal"], line["total"]) = (json!("1.00"), json!("1.00"));
        (line["subtotal_tax"], line["total_tax"]) = (json!("0.00"), json!("0.00"));
        line["taxes"] = json!([]);
        order["line_items"] = json!([line]);
        (order["shipping_lines"], order["tax_lines"]) = (json!([]), json!([]));
        (order["total"], order["total_tax"]) = (json!("1.00"), json!("0.00"));

        send(&world, &shop, &order).await;
        assert_eq!(world.count("payments"), payments);
    }
    assert!(
        super::has(&world, "paid_not_refunded"),
        "{:?}",
        codes(&world)
    );
    assert!(!super::has(&world, "payment_mismatch"));
}

#[db_test(either)]
async fn such_a_payment_follows_a_cancellation_and_releases_nothing(world: World) {
    let (shop, _erp) = paid_and_held_after_export(&world).await;

    send(&world, &shop, &at(10, "cancelled", true)).await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    let inbox = inbox(&world, &[]);
    inbox.recheck_once().await.expect("the database works");
    work(&world, &inbox).await;

    assert_eq!((world.count("payments"), releases(&world).len()), (1, 0));
    assert!(has_only(&world, "paid_not_refunded"));
}

#[db_test(either)]
async fn a_reopening_carries_its_hold(world: World) {
    let (shop, _erp) = with_erp(&world, "all");
    export_and_cancel(&world, &shop).await;
    let before = releases(&world).len();

    send(&world, &shop, &at(9, "on-hold", true)).await;
    assert_eq!(world.count("outbox WHERE kind = 'order.reopened'"), 1);
    assert_eq!((stop(&world), releases(&world).len()), ("held", before));

    send(&world, &shop, &at(10, "processing", true)).await;
    assert_eq!(releases(&world)[before..], ["order.released"]);
}

#[db_test(either)]
async fn a_reopening_waits_if_the_erp_cannot_hold_it(world: World) {
    let (shop, _erp) = with_erp(&world, "order.reopened");
    export_and_cancel(&world, &shop).await;
    let before = releases(&world).len();

    send(&world, &shop, &at(9, "on-hold", true)).await;
    assert_eq!(world.count("orders WHERE status = 'cancelled'"), 1);
    assert_eq!(codes(&world), ["paid_not_refunded", "reopen_waiting"]);

    send(&world, &shop, &at(10, "processing", true)).await;
    assert_eq!(releases(&world)[before..], ["order.reopened"]);
    assert_eq!(codes(&world).len(), 0);
}

#[db_test(either)]
async fn an_unknown_status_that_keeps_goods_waiting_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &unpaid(7, "bacs", "on-hold")).await;

    send(&world, &shop, &unpaid(8, "bacs", "chasing")).await;
    assert_eq!(stop(&world), "waits");
    assert_snapshot!(text(&world), @"The goods are still waiting for payment, because the service doesn't recognise the order's status 'chasing'. The shop reports no payment. If the customer has paid, set the order to Processing in the shop. If the goods should keep waiting, choose Done. If this status always means that goods may ship, add it to 'bought' with 'shop change --setting'.");

    close_all(&world);
    send(&world, &shop, &unpaid(9, "bacs", "chasing")).await;
    assert_eq!(codes(&world).len(), 0);
    send(&world, &shop, &unpaid(10, "bacs", "packing")).await;
    assert!(has_only(&world, "unknown_status"));

    for (hour, status) in [(11, "processing"), (12, "packing")] {
        send(&world, &shop, &at(hour, status, true)).await;
        assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
    }
}

#[db_test(either)]
async fn an_imported_pre_order_waits_for_its_release(world: World) {
    let shop = Woo::with_settings(&world, r#"{"shipUnpaid":["cheque"]}"#);
    send(&world, &shop, &unpaid(7, "cheque", "pre-ordered")).await;
    assert!(has_only(&world, "unknown_status"));
    assert!(!text(&world).contains("choose Import"));

    resolve(&world, "TRUE", IssueResolution::Import);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((stop(&world), codes(&world).len()), ("waits", 0));

    send(&world, &shop, &unpaid(8, "cheque", "processing")).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}

#[db_test(either)]
async fn a_pre_order_waits_even_if_it_counts_as_a_purchase(world: World) {
    let shop = Woo::with_settings(&world, r#"{"bought":["pre-ordered","processing"]}"#);
    relay::connect_sandbox(&world, TENANT);

    send(&world, &shop, &unpaid(7, "stripe", "pre-ordered")).await;
    assert_eq!(stop(&world), "waits");
    send(&world, &shop, &at(8, "pre-ordered", true)).await;
    assert_eq!((stop(&world), releases(&world).len()), ("held", 0));

    send(&world, &shop, &at(9, "processing", true)).await;
    assert_eq!(stop(&world), "ships");
    send(&world, &shop, &at(10, "pre-ordered", true)).await;
    assert_eq!(stop(&world), "held");
}

#[db_test(either)]
async fn a_free_order_on_hold_is_imported_once_it_is_resumed(world: World) {
    let (shop, _erp) = with_erp(&world, "all");
    let free = |hour, status, is_paid| {
        let mut order = at(hour, status, is_paid);
        (order["total"], order["total_tax"]) = (json!("0.00"), json!("0.00"));
        order
    };

    for (hour, is_paid) in [(7, false), (8, true)] {
        send(&world, &shop, &free(hour, "on-hold", is_paid)).await;
        assert_eq!(stop(&world), "not imported");
        assert!(has_only(&world, "import_unconfirmed"));
    }

    send(&world, &shop, &free(9, "processing", true)).await;
    assert_eq!((stop(&world), codes(&world).len()), ("ships", 0));
}
