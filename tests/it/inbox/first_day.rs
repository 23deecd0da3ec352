//! The day from which a shop's orders are imported: `shop set --from`.

use insta::assert_snapshot;
use serde_json::json;

use super::issues::{order, send};
use super::poll::{Api, KEY, poll};
use super::{codes, orders, retry_all};
use support::db_test;
use support::process;
use support::relay::FAST;
use support::scripted::Scripted;
use support::woocommerce::{CHANNEL, Capture, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

#[db_test(either)]
async fn a_new_purchase_dated_before_the_first_day_is_an_issue(world: World) {
    let (shop, at) = (
        Woo::set_by_cli(&world, &["--from", "2020-03-11"], &[]),
        "2002-01-01T00:00:00",
    );
    let dated = |id: u32, status: &str, modified: &str| {
        order(
            "12c",
            json!({"id": id, "status": status, "date_created_gmt": at, "date_paid_gmt": at, "date_modified_gmt": modified}),
        )
    };
    shop.try_send(&Capture::signed(
        "order.created",
        &dated(1, "processing", at),
    ))
    .await
    .expect(200);
    send(&world, &shop, &dated(2, "pending", at)).await;
    for (status, modified) in [
        ("processing", "2002-01-01T00:01:00"),
        ("completed", "2020-03-12T00:00:00"),
    ] {
        for id in 1..=3 {
            send(&world, &shop, &dated(id, status, modified)).await;
        }
        retry_all(&world);
        work(&world, &inbox(&world, &[])).await;
        let is_backdated: Vec<bool> = codes(&world)
            .iter()
            .map(|reason| reason == "purchase_backdated")
            .collect();
        assert_eq!(
            (is_backdated, world.count("orders")),
            (vec![true; 2], 0),
            "the third is an old order that has changed"
        );
    }
    let desk = world.caller(
        TENANT,
        "anna",
        &[
            "orders:read",
            "orders:write",
            "operations:read",
            "operations:manage",
        ],
    );
    let issue_id = desk.get("/v1/issues").await.expect(200).json()["issues"][0]["issueId"].take();
    let path = format!("/v1/issues/{}/resolve", issue_id.as_str().expect("an id"));
    desk.post(&path, "take", &json!({"outcome": "take"}))
        .await
        .expect(200);
    work(&world, &inbox(&world, &[])).await;
    assert_eq!((world.count("orders"), codes(&world).len()), (1, 1));
}

#[db_test(either)]
async fn first_day_defaults_to_today_and_is_kept(world: World) {
    world.shop();
    let api = Scripted::<Api>::start();
    let sold = |day: u32| {
        let at = format!("2020-03-{day}T10:00:00");
        order(
            "12c",
            json!({"id": day, "number": day, "date_created_gmt": at, "date_paid_gmt": at, "date_modified_gmt": "2020-03-20T10:00:00"}),
        )
    };
    api.with(|api| api.orders = [10, 11, 12].map(sold).into());
    let url = format!("http://{}", api.address());
    let set = |options: &[&str]| {
        let set = [
            "shop",
            "set",
            "--tenant",
            TENANT,
            "--channel",
            CHANNEL,
            "--kind",
            "woocommerce",
        ];
        let asked = [
            "--secret-env",
            SECRET.0,
            "--url",
            &url,
            "--api-key-env",
            KEY.0,
        ];
        let output = process::run(
            world.database().url(),
            &[&set[..], &asked, options].concat(),
            &[SECRET, KEY, FAST[0]],
        );
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).expect("it is text")
    };
    let before = world.database().everything();
    let said = set(&["--from", "2020-03-11", "--dry-run"]);
    assert_snapshot!(said, @"Since 2020-03-11, the shop has 2 orders, 11 to 12. Completed purchases are sent to the ERP.");
    assert_eq!(
        world.database().everything(),
        before,
        "a dry run leaves nothing"
    );

    set(&[]);
    world
        .database()
        .execute("UPDATE shops SET seen_until = '2020-03-20 00:00:00'");
    poll(&world).await;
    assert_eq!(
        (world.count("inbox_events"), world.count("orders")),
        (3, 0),
        "old orders that change are left alone"
    );

    assert_snapshot!(set(&["--from", "2020-03-11"]), @"
    Since 2020-03-11, the shop has 2 orders, 11 to 12. Completed purchases are sent to the ERP.
    In the shop, open WooCommerce > Settings > Advanced > Webhooks and add four webhooks, with the topics 'Order created', 'Order updated', 'Order deleted' and 'Order restored'. Give each the status 'Active', the secret in ORDERS_SECRET_WOO, and the delivery URL below.
    The shop must be able to reach that URL: replace 'http://' and the host with the public address of your proxy. WordPress sends only to ports 80, 443 and 8080, and not to private addresses.
    If the service was already running when ORDERS_SECRET_WOO was set, restart it.
    ");
    let other_settings = || set(&["--settings", r#"{"skus":{"A":"B"}}"#]);
    assert_snapshot!(other_settings(), @"
    The settings have changed. To import orders that the old settings skipped, add --from with their date.
    In the shop, open WooCommerce > Settings > Advanced > Webhooks and add four webhooks, with the topics 'Order created', 'Order updated', 'Order deleted' and 'Order restored'. Give each the status 'Active', the secret in ORDERS_SECRET_WOO, and the delivery URL below.
    The shop must be able to reach that URL: replace 'http://' and the host with the public address of your proxy. WordPress sends only to ports 80, 443 and 8080, and not to private addresses.
    If the service was already running when ORDERS_SECRET_WOO was set, restart it.
    ");
    assert_snapshot!(other_settings(), @"
    In the shop, open WooCommerce > Settings > Advanced > Webhooks and add four webhooks, with the topics 'Order created', 'Order updated', 'Order deleted' and 'Order restored'. Give each the status 'Active', the secret in ORDERS_SECRET_WOO, and the delivery URL below.
    The shop must be able to reach that URL: replace 'http://' and the host with the public address of your proxy. WordPress sends only to ports 80, 443 and 8080, and not to private addresses.
    If the service was already running when ORDERS_SECRET_WOO was set, restart it.
    ");
    poll(&world).await;
    assert_eq!(
        orders(&world),
        ["11", "12"].map(|id| json!([id, "accepted", "12.5"]))
    );
}

#[db_test(either)]
async fn a_stored_start_date_far_ahead_is_not_healthy(world: World) {
    Woo::connect(&world);
    let today = crate::server::retention::connect(world.database())
        .now()
        .expect("a clock")
        .date();

    for (days_ahead, is_failing) in [(7, false), (9, true)] {
        let settings = json!({"since": (today + chrono::Days::new(days_ahead)).to_string()});
        world
            .database()
            .execute(&format!("UPDATE shops SET settings = '{settings}'"));

        let output = process::run(world.database().url(), &["status"], &[]);
        let printed = String::from_utf8(output.stdout).expect("it is text");
        let has = |text| printed.contains(text);
        assert_eq!(
            [has("failing"), has("Every order is skipped")],
            [is_failing; 2],
            "{printed}"
        );
    }
}
