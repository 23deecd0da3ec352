//! Shops do not retry webhooks, so they are polled at once after an outage.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use serde_json::json;

use super::poll::{Api, KEY, connect, is_polled_soon, order, poll};
use super::{close_all, codes, expire, has, has_only, orders, retry_all};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::process::{Process, signal};
use support::relay::{self, FAST, ManualRelay};
use support::scripted::{Action, Scripted};
use support::wait::eventually;
use support::woocommerce::{Capture, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

const SOON: Duration = Duration::from_mins(1);

/// A shop that was just polled, and has sold something since. Its webhook is lost.
async fn shop_with_a_lost_order(world: &World) -> Scripted<Api> {
    let api = Scripted::<Api>::start();
    connect(world, &api);
    poll(world).await;
    api.with(|api| api.orders = vec![order(1, "2026-12-17T07:00:00")]);
    api
}

/// The first call waits until the shop has a request. The second lets it respond.
pub(super) async fn meet(gate: &Arc<Barrier>) {
    let gate = Arc::clone(gate);
    tokio::task::spawn_blocking(move || gate.wait())
        .await
        .expect("the shop was asked");
}

#[db_test(either)]
async fn a_cursor_in_the_future_hides_no_order(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    world
        .database()
        .execute("UPDATE shops SET seen_until = '2999-01-01 00:00:00'");
    api.with(|api| api.orders = vec![order(1, "2100-01-01T00:00:00")]);
    poll(&world).await;
    assert_eq!(world.count("orders"), 1);
}

#[db_test(either)]
async fn daylight_saving_gap_hides_no_order(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    // A page ends in that hour, and a later poll begins in it.
    for (seen_until, numbers) in [("03-28 12:00", 10..16), ("03-29 02:15", 16..17)] {
        world.database().execute(&format!(
            "UPDATE shops SET seen_until = '2026-{seen_until}:00', page_size = 5"
        ));
        api.with(|api| {
            api.orders.extend(
                numbers
                    .clone()
                    .map(|minute| order(minute, &format!("2026-03-29T02:{minute}:00"))),
            );
        });
        poll(&world).await;
        assert_eq!(
            world.count("inbox_events"),
            i64::try_from(numbers.end - 10).unwrap()
        );
    }
}

#[db_test(either)]
async fn a_rate_limit_makes_the_pages_larger(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    world.database().execute("UPDATE shops SET page_size = 5");
    api.with(|api| {
        api.orders = (10..16)
            .map(|minute| order(minute, &format!("2026-12-17T07:{minute}:00")))
            .collect();
    });
    // Only after a page that it has answered.
    for (script, size) in [
        (&[Action::Page(429)][..], 5),
        (&[Action::Execute, Action::Page(429)], 20),
    ] {
        api.script("/wp-json/wc/v3/orders", script);
        poll(&world).await;
        assert_eq!(
            (
                world.count(&format!("shops WHERE page_size = {size}")),
                is_polled_soon(&world)
            ),
            (1, true)
        );
    }
}

#[db_test(either)]
async fn a_slow_fetch_does_not_undo_a_webhook_that_has_overtaken_it(world: World) {
    let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
    let shop = connect(&world, &api);
    shop.send_order(&order(1, "2026-12-17T07:00:00")).await;
    let inbox = inbox(&world, &[SECRET, KEY]);
    work(&world, &inbox).await;
    let mut stale = order(1, "2026-12-17T05:00:00");
    stale["status"] = "cancelled".into();
    api.with(|api| {
        (api.orders, api.gate, api.gate_at) =
            (vec![stale], Some(Arc::clone(&gate)), "/orders/1001");
    });
    let meanwhile = async {
        meet(&gate).await;
        shop.send_order(&order(1, "2026-12-17T07:00:05")).await;
        meet(&gate).await;
    };
    tokio::join!(poll(&world), meanwhile);
    assert_eq!(
        (
            world.count("orders WHERE status = 'accepted'"),
            codes(&world)
        ),
        (1, Vec::new())
    );
}

#[db_test(either)]
async fn order_that_advanced_during_outage_is_imported(world: World) {
    let shop = Woo::connect(&world);
    let whole = json!([{"id": 9, "total": "-12.50"}]);
    for (number, status, completed) in [
        (1, "refunded", true),
        (2, "refunded", false),
        (3, "shipped", false),
    ] {
        shop.send_order(&order(number, "2026-12-17T07:00:00")).await;
        let mut later = order(number, "2026-12-17T08:00:00");
        (later["status"], later["date_completed_gmt"]) = (
            status.into(),
            completed.then_some("2026-12-17T07:30:00").into(),
        );
        if status == "refunded" {
            later["refunds"] = whole.clone();
        }
        shop.send_order(&later).await;
        later["date_modified_gmt"] = "2026-12-17T09:00:00".into();
        shop.send_order(&later).await;
    }
    work(&world, &inbox(&world, &[])).await;
    // No parcel has left for the order that was completed and refunded.
    let sold = [
        json!(["1001", "cancelled", "12.5"]),
        json!(["1003", "accepted", "12.5"]),
    ];
    assert_eq!(
        (orders(&world), world.count("refunds"), codes(&world)),
        (sold.to_vec(), 1, Vec::new())
    );
}

#[db_test(either)]
async fn a_rejected_cancellation_is_an_issue_during_a_fetch_or_days_later(world: World) {
    let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
    let (shop, inbox) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    relay::connect(&world, TENANT, &erp, "hold");
    let mut sold = order(1, "2026-12-17T07:00:00");
    shop.send_order(&sold).await;
    work(&world, &inbox).await;
    relay.drain(&world).await;
    erp.always("order.cancelled", Step::Status(422));
    sold["status"] = "cancelled".into();
    shop.send_order(&sold).await;
    work(&world, &inbox).await;
    sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
    api.with(|api| {
        (api.refunds, api.gate) = (vec![sold["refunds"][0].clone()], Some(Arc::clone(&gate)));
    });
    shop.send_order(&sold).await;
    let meanwhile = async {
        meet(&gate).await;
        relay.drain(&world).await;
        meet(&gate).await;
    };
    tokio::join!(work(&world, &inbox), meanwhile);
    assert!(has(&world, "cancel_rejected"), "{:?}", codes(&world));

    let mut late = order(2, "2026-12-17T07:00:00");
    for status in ["processing", "cancelled"] {
        relay.drain(&world).await;
        late["status"] = status.into();
        shop.send_order(&late).await;
        work(&world, &inbox).await;
    }
    close_all(&world);
    expire(&world);
    relay.drain(&world).await;
    assert!(has_only(&world, "cancel_rejected"), "{:?}", codes(&world));
}

#[db_test(either)]
async fn a_purchase_that_was_deleted_during_an_outage_stays_an_issue(world: World) {
    let shop = Woo::connect(&world);
    for modified in ["2026-12-17T07:00:00", "2026-12-17T07:00:05"] {
        shop.send_order(&order(1, modified)).await;
    }
    shop.try_send(&Capture::signed("order.deleted", &json!({"id": 1001})))
        .await
        .expect(200);
    for pass in ["the first", "'Try again'"] {
        work(&world, &inbox(&world, &[])).await;
        assert!(
            has_only(&world, "deleted_before_import"),
            "{pass}: {:?}",
            codes(&world)
        );
        retry_all(&world);
    }
}

#[db_test(either)]
async fn the_next_poll_completes_an_incomplete_order(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    let whole = order(1, "2026-12-17T07:00:00");
    let mut half = whole.clone();
    (half["line_items"], half["shipping_lines"]) = (json!([]), json!([]));
    for (answer, lines) in [(&half, 1), (&whole, 0), (&half, 0), (&whole, 0)] {
        api.with(|api| api.orders = vec![answer.clone()]);
        poll(&world).await;
        assert_eq!(codes(&world).len(), lines);
    }
    assert_eq!(world.count("inbox_events"), 2);
}

#[db_test(either)]
async fn a_deletion_hides_neither_a_queued_refund_nor_its_rejection(world: World) {
    let (shop, inbox) = (Woo::connect(&world), inbox(&world, &[]));
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    relay::connect(&world, TENANT, &erp, "hold");
    let mut sold = order(1, "2026-12-17T07:00:00");
    shop.send_order(&sold).await;
    work(&world, &inbox).await;
    sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
    shop.send_order(&sold).await;
    sold["status"] = "trash".into();
    shop.try_send(&Capture::signed("order.deleted", &json!({"id": 1001})))
        .await
        .expect(200);
    sold["date_modified_gmt"] = "2026-12-17T08:00:00".into();
    shop.try_send(&Capture::signed("order.updated", &sold))
        .await
        .expect(200);
    work(&world, &inbox).await;
    assert!(
        world.count("refunds") == 1 && has(&world, "order_deleted"),
        "{:?}",
        codes(&world)
    );

    erp.always("refund.created", Step::Reject("no"));
    relay.drain(&world).await;
    assert_eq!(
        world.count("operations WHERE status = 'unresolved' AND command = 'refunds.create'"),
        1
    );
}

#[db_test(either)]
async fn shop_clock_before_first_day_loses_no_purchase(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let mut opened = order(1, "2026-12-17T07:00:00");
    opened["status"] = "pending".into();
    let bought = order(1, "2020-01-01T00:00:00");
    for (second, status) in ["pending", "on-hold", "processing"].into_iter().enumerate() {
        let mut dated_back = order(2, &format!("2020-01-01T00:00:0{second}"));
        (dated_back["status"], dated_back["date_created_gmt"]) =
            (status.into(), "2020-01-01T00:00:00".into());
        shop.send_order(&dated_back).await;
        api.with(|api| api.orders = vec![bought.clone(), dated_back]);
    }
    for sent in [&opened, &bought] {
        shop.send_order(sent).await;
    }
    poll(&world).await;
    poll(&world).await;
    assert_eq!(orders(&world), [json!(["1001", "accepted", "12.5"])]);
    assert!(
        has_only(&world, "purchase_backdated"),
        "{:?}",
        codes(&world)
    );
}

#[db_test(either)]
async fn repolled_order_with_expired_snapshot_is_ignored(world: World) {
    let _api = shop_with_a_lost_order(&world).await;
    poll(&world).await;
    for by_operator in [
        "status = 'confirmed', document = replace(document, 'jan@', 'new@')",
        "status = 'cancelled'",
    ] {
        world.database().execute(&format!(
            "UPDATE orders SET {by_operator}; DELETE FROM inbox_events; DELETE FROM shop_orders"
        ));
        poll(&world).await;
        assert_eq!(
            (world.count("inbox_events"), codes(&world)),
            (1, Vec::new()),
            "{by_operator}"
        );
    }
}

#[db_test(either)]
async fn startup_polls_a_shop_that_is_not_due(world: World) {
    let _api = shop_with_a_lost_order(&world).await;
    let found = eventually(SOON, "the order is here", async || {
        (world.count("orders") == 1).then_some(())
    });
    tokio::select! {
        () = inbox(&world, &[SECRET, KEY]).run() => panic!("it has no end"),
        () = found => {}
    }
}

#[db_test(either)]
async fn the_end_of_a_database_outage_polls_every_shop(world: World) {
    let api = shop_with_a_lost_order(&world).await;
    let inbox = inbox(&world, &[SECRET, KEY]);
    inbox.poll_once().await.expect("the database works");
    assert_eq!(world.count("inbox_events"), 0);
    // With the tenants still readable, this would be the outage of a Citus worker.
    let rename = |from: &str, to: &str| {
        for table in ["tenants", "inbox_events"] {
            world
                .database()
                .execute(&format!("ALTER TABLE {from}{table} RENAME TO {to}{table}"));
        }
    };
    for outages in [1, 2] {
        rename("", "away_");
        inbox.process_once().await.expect_err("the database fails");
        rename("away_", "");
        inbox.poll_once().await.expect("the database works");
        assert_eq!(world.count("inbox_events"), outages);
        api.with(|api| api.orders.push(order(2, "2026-12-17T07:00:01")));
    }
}

#[db_test(either)]
async fn a_running_poll_does_not_undo_a_rewound_cursor(world: World) {
    let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
    connect(&world, &api);
    api.with(|api| {
        api.orders = vec![
            order(1, "2026-12-17T05:00:00"),
            order(2, "2026-12-17T07:00:00"),
        ];
        api.gate = Some(Arc::clone(&gate));
    });
    let inbox = inbox(&world, &[SECRET, KEY]);
    let meanwhile = async {
        meet(&gate).await;
        // What `shop set --from` writes. The command itself would wait at the gate.
        world.database().execute("UPDATE shops SET seen_until = '2026-12-17 00:00:00', next_poll_at = '2000-01-01 00:00:00'");
        meet(&gate).await;
    };
    tokio::join!(inbox.poll_once(), meanwhile)
        .0
        .expect("the database works");
    assert_eq!(world.count("inbox_events"), 1);
    inbox.poll_once().await.expect("the database works");
    assert_eq!(world.count("inbox_events"), 2);
}

#[db_test(either)]
async fn a_webhook_that_was_not_stored_triggers_a_poll(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let is_due = async || is_polled_soon(&world).then_some(());
    poll(&world).await;
    assert!(!is_polled_soon(&world));
    world
        .database()
        .execute("ALTER TABLE inbox_events RENAME TO away");
    assert!(
        shop.try_send(&Capture::read("01b"))
            .await
            .status
            .is_server_error()
    );
    eventually(SOON, "the shop is due after the failure", is_due).await;
    world
        .database()
        .execute("ALTER TABLE away RENAME TO inbox_events");

    poll(&world).await;
    world.restart(&[SECRET]).await;
    eventually(
        SOON,
        "the shop is due after the start of a process without an inbox",
        is_due,
    )
    .await;

    for (length, body) in [(9, "that broke off"), (99_999_999, "that is too large")] {
        poll(&world).await;
        let (mut cut, path) = (world.raw(), &shop.path);
        assert!(
            cut.send(
                format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n{{")
                    .as_bytes()
            )
        );
        cut.finish_sending();
        eventually(
            SOON,
            &format!("the shop is due after a body {body}"),
            is_due,
        )
        .await;
    }
}

#[db_test(either)]
async fn a_webhook_with_an_error_instead_of_an_order_triggers_a_poll(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    poll(&world).await;
    api.with(|api| api.orders = vec![order(1, "2026-12-17T07:00:00")]);
    shop.send_order(&json!({"code": "rest_no_route", "message": "No route was found."}))
        .await;
    let inbox = inbox(&world, &[SECRET, KEY]);
    for _ in 0..3 {
        inbox.process_once().await.expect("the database works");
        inbox.poll_once().await.expect("the database works");
    }
    assert_eq!(world.count("orders"), 1);
}

#[db_test(either)]
async fn a_stopping_relay_schedules_polls_before_its_attempts_end(world: World) {
    let (api, erp) = (Scripted::<Api>::start(), FakeErp::start());
    connect(&world, &api);
    erp.script(&[Step::Hang]);
    relay::create(&relay::shop_with(&world, &erp, "lookup"), "1").await;
    let patient = [
        ("ORDERS_DRAIN", "10m"),
        ("ORDERS_ERP_TIMEOUT", "10m"),
        ("ORDERS_LEASE", "1h"),
    ];
    let mut old = Process::relay(
        world.database().url(),
        &[&patient[..], &[FAST[0], relay::SECRET, KEY]].concat(),
    );
    erp.wait_for_posts(1);
    eventually(SOON, "its first poll has begun", async || {
        (!is_polled_soon(&world)).then_some(())
    })
    .await;
    assert!(signal("-TERM", old.id()));
    eventually(SOON, "the shop is due", async || {
        is_polled_soon(&world).then_some(())
    })
    .await;
    assert!(old.ended().is_none());
}

#[db_test(either)]
async fn a_poll_that_fails_alone_is_repeated_alone(world: World) {
    let _api = shop_with_a_lost_order(&world).await;
    let (database, inbox) = (world.database(), inbox(&world, &[SECRET, KEY]));
    database.execute(
        "INSERT INTO shops (tenant_id, channel, path, kind, secret_name, settings, key_hash, \
             next_poll_at, seen_until, created_at) \
         SELECT tenant_id, 'other', 'other', kind, secret_name, settings, key_hash, \
             next_poll_at, seen_until, created_at FROM shops",
    );
    let other = || world.rows("SELECT next_poll_at FROM shops WHERE channel = 'other'");
    let before = other();

    database
        .execute("UPDATE shops SET next_poll_at = '2000-01-01 00:00:00' WHERE channel <> 'other'");
    database.execute("ALTER TABLE inbox_events RENAME TO away");
    inbox.poll_once().await.expect_err("the database fails");
    database.execute("ALTER TABLE away RENAME TO inbox_events");
    inbox.poll_once().await.expect("the database works");

    assert_eq!(world.count("inbox_events"), 1);
    assert_eq!(other(), before);
}

#[db_test(either)]
async fn a_poll_that_could_not_be_stored_is_repeated(world: World) {
    let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
    connect(&world, &api);
    api.with(|api| {
        (api.orders, api.gate) = (
            vec![order(1, "2026-12-17T07:00:00")],
            Some(Arc::clone(&gate)),
        );
    });
    let inbox = inbox(&world, &[SECRET, KEY]);
    let rename = |from: &str, to: &str| {
        for table in ["shops", "inbox_events"] {
            world
                .database()
                .execute(&format!("ALTER TABLE {from}{table} RENAME TO {to}{table}"));
        }
    };
    let meanwhile = async {
        meet(&gate).await;
        rename("", "away_");
        meet(&gate).await;
    };
    tokio::join!(inbox.poll_once(), meanwhile)
        .0
        .expect_err("the database fails");
    rename("away_", "");
    inbox.poll_once().await.expect("the database works");
    assert_eq!(world.count("inbox_events"), 1);
}

#[db_test(either)]
async fn a_setting_sets_the_poll_interval(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    inbox(&world, &[SECRET, KEY, ("ORDERS_SHOP_INTERVAL", "1m")])
        .poll_once()
        .await
        .expect("the database works");
    assert!(is_polled_soon(&world) && api.requests("/wp-json/wc/v3/webhooks") > 0);
}

#[db_test(postgres)]
async fn a_stopping_process_schedules_polls(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    let old = world.process(&[]);
    poll(&world).await;
    assert!(!is_polled_soon(&world));
    assert!(old.terminate().0.success());
    assert!(is_polled_soon(&world));
}
