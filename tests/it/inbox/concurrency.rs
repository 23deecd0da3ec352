//! There is no lease, so two processes may work on one event.

use std::pin::pin;
use std::sync::{Arc, Barrier};

use connector::shop::Summary;
use diesel::connection::SimpleConnection;
use diesel::{Connection, PgConnection};
use inbox::Inbox;
use insta::assert_snapshot;
use order_service::connections::shop::events::{Event, Source};
use order_service::db::Db;
use order_service::issues;
use serde_json::json;

use super::out_of_order::at;
use super::outage::meet;
use super::poll::{Api, KEY, connect};
use super::{close_all, codes, orders};
use support::db_test;
use support::scripted::Scripted;
use support::settings::config;
use support::transaction::{OpenTransaction, until_waiting};
use support::woocommerce::{CHANNEL, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

/// A process that waits a minute for any lock. PostgreSQL only.
fn patient_inbox(world: &World, settings: &[(&str, &str)]) -> Inbox {
    let url = world.database().url();
    let url = format!("{url}?connect_timeout=60&options=-c%20lock_timeout%3D60s");
    let patience = [("DATABASE_URL", url.as_str()), ("ORDERS_WAIT_LIMIT", "60s")];
    inbox(world, &[&patience, settings].concat())
}

#[db_test]
async fn two_processes_on_one_backlog_have_one_effect(world: World) {
    let shop = Woo::connect(&world);
    for name in ["05a", "05b", "05c", "05d", "12a", "12c", "04b"] {
        shop.send(name).await;
    }
    let (one, other) = (inbox(&world, &[]), inbox(&world, &[]));
    while world.count("inbox_events WHERE due_at IS NOT NULL") > 0 {
        // Either may find a key in progress, and then tries again.
        let _ = tokio::join!(one.process_once(), other.process_once());
    }
    let expected = [
        ["19", "accepted", "47.63"],
        ["30", "accepted", "0"],
        ["41", "accepted", "12.5"],
    ];
    assert_eq!(json!(orders(&world)), json!(expected));
    assert_eq!(
        (
            world.count("payments"),
            world.count("refunds"),
            codes(&world)
        ),
        // Without an API, each of the two refunds may be for goods.
        (2, 2, vec!["refunded_goods_open".to_owned(); 2])
    );
}

#[db_test(postgres)]
async fn a_refund_that_commits_while_its_order_is_read_keeps_its_issue(world: World) {
    let (shop, database) = (Woo::connect(&world), world.database());
    let (stalled, reader) = (patient_inbox(&world, &[]), patient_inbox(&world, &[]));
    for name in ["05a", "05b"] {
        shop.send(name).await;
    }
    work(&world, &reader).await;
    shop.send("05c").await;

    // One process gets as far as inserting the refund, and never runs again.
    let lock = OpenTransaction::begin(database, "LOCK TABLE refunds IN SHARE MODE");
    let mut inserting = pin!(stalled.process_once());
    tokio::select! {
        result = &mut inserting => panic!("it didn't wait for the lock: {result:?}"),
        () = until_waiting(database, 1) => {}
    }

    // Locks are granted in order, so the other process reads the order before the refund commits,
    // and the table of refunds after that.
    let mut connection = PgConnection::establish(database.url()).expect("the server is up");
    let barrier = tokio::task::spawn_blocking(move || {
        connection.batch_execute("BEGIN; LOCK TABLE refunds; COMMIT")
    });
    until_waiting(database, 2).await;
    tokio::join!(work(&world, &reader), async {
        until_waiting(database, 3).await;
        lock.roll_back();
    });
    barrier.await.unwrap().expect("the lock is granted");

    assert_eq!(
        (world.count("refunds"), codes(&world)),
        (1, vec!["refunded_goods_open".to_owned()])
    );
}

#[db_test(postgres)]
async fn a_command_is_refused_once_its_event_is_completed(world: World) {
    let (shop, other) = (Woo::connect(&world), inbox(&world, &[]));
    shop.send_order(&at(7, "on-hold", false)).await;
    work(&world, &other).await;
    shop.send_order(&at(8, "cancelled", false)).await;

    // One process has planned the cancellation, and waits for its key.
    let claim = format!(
        "INSERT INTO claims (tenant_id, client_id, command, idempotency_key, fingerprint, operation_id, created_at) \
         VALUES ('{TENANT}', '{CHANNEL}', 'orders.cancel', '{CHANNEL}:1001:cancel:1', 'unknown', 'op_1', now())"
    );
    let key = OpenTransaction::begin(world.database(), &claim);
    let late = patient_inbox(&world, &[]);
    tokio::join!(work(&world, &late), async {
        until_waiting(world.database(), 1).await;
        shop.send_order(&at(9, "on-hold", false)).await;
        work(&world, &other).await;
        assert_eq!(world.count("operations"), 1);
        key.roll_back();
    });

    assert_eq!((world.count("operations"), world.count("claims")), (1, 1));
    assert_eq!(
        (json!(orders(&world)), codes(&world)),
        (json!([["1001", "accepted", "0"]]), Vec::new())
    );

    shop.send_order(&at(10, "cancelled", false)).await;
    work(&world, &late).await;
    assert_eq!(json!(orders(&world)), json!([["1001", "cancelled", "0"]]));
}

#[db_test(postgres)]
async fn a_plan_that_has_missed_a_command_is_made_again(world: World) {
    let (api, database) = (Scripted::<Api>::start(), world.database());
    let (shop, stalled) = (connect(&world, &api), patient_inbox(&world, &[SECRET, KEY]));
    let mut sold = at(7, "on-hold", false);
    sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
    api.with(|api| api.refunds = vec![sold["refunds"][0].clone()]);
    shop.send_order(&sold).await;

    // One process gets as far as inserting the refund, and never runs again.
    let lock = OpenTransaction::begin(database, "LOCK TABLE refunds IN SHARE MODE");
    let mut inserting = pin!(stalled.process_once());
    tokio::select! {
        result = &mut inserting => panic!("it didn't wait for the lock: {result:?}"),
        () = until_waiting(database, 1) => {}
    }

    // The other has no API key, and is about to ask an operator to book the refund again.
    let other = patient_inbox(&world, &[]);
    tokio::join!(work(&world, &other), async {
        until_waiting(database, 2).await;
        lock.roll_back();
    });

    assert_eq!((world.count("refunds"), codes(&world)), (1, Vec::new()));
}

#[db_test]
async fn an_issue_that_the_plan_has_not_seen_stays_for_a_recheck(world: World) {
    Woo::connect(&world).send("05c").await;
    work(&world, &inbox(&world, &[])).await;

    let mut db = Db::open(&config(world.database().url(), &[]).database).unwrap();
    let now = db.now().unwrap();
    let event = Event {
        external_order_id: Some("30".to_owned()),
        ..Event::new(TENANT, CHANNEL, Source::Webhook, now)
    };
    let stored = issues::of_order(&mut db, &event.order_key().unwrap()).unwrap();

    for (known, issues_left) in [(&[][..], 1), (&stored, 0)] {
        issues::replace(&mut db, &event, known, &[], &Summary::default(), true, now).unwrap();
        assert_eq!(world.count("issues"), issues_left);
        assert_eq!(world.count("inbox_events WHERE due_at IS NOT NULL"), 1);
    }
}

#[db_test]
async fn a_slow_process_does_not_undo_a_later_event(world: World) {
    let (api, gate) = (Scripted::<Api>::start(), Arc::new(Barrier::new(2)));
    let (shop, slow) = (connect(&world, &api), inbox(&world, &[SECRET, KEY]));
    let mut sold = at(7, "on-hold", false);
    sold["refunds"] = json!([{"id": 9, "total": "-5"}]);
    api.with(|api| {
        (api.refunds, api.gate) = (vec![sold["refunds"][0].clone()], Some(Arc::clone(&gate)));
    });
    shop.send_order(&sold).await;
    let meanwhile = async {
        meet(&gate).await;
        (sold["billing"]["city"], sold["date_modified_gmt"]) =
            ("Elsewhere".into(), "2026-12-17T08:00:00".into());
        shop.send_order(&sold).await;
        // This process has no API key, so it leaves the refund to an operator, who books it.
        work(&world, &inbox(&world, &[])).await;
        close_all(&world);
        meet(&gate).await;
    };
    tokio::join!(work(&world, &slow), meanwhile);
    assert_eq!(
        (
            world.count("orders WHERE document LIKE '%Elsewhere%'"),
            world.count("refunds WHERE booked_by_hand"),
            world.count("refunds WHERE NOT booked_by_hand")
        ),
        (1, 1, 0)
    );
}

#[db_test(postgres)]
async fn a_key_in_progress_is_retried_as_it_is(world: World) {
    let (shop, inbox) = (
        Woo::connect(&world),
        inbox(&world, &[("ORDERS_WAIT_LIMIT", "1s")]),
    );
    shop.send("01b").await;
    let key = format!("{CHANNEL}:15:create:1");
    let claim = format!(
        "INSERT INTO claims (tenant_id, client_id, command, idempotency_key, fingerprint, operation_id, created_at) \
         VALUES ('{TENANT}', '{CHANNEL}', 'orders.create', '{key}', 'unknown', 'op_1', now())"
    );
    let concurrent = OpenTransaction::begin(world.database(), &claim);
    let problem = inbox
        .process_once()
        .await
        .expect_err("the key is in progress");
    assert_snapshot!(problem.detail, @"the command with the key woocommerce/sk:15:create:1 is still in progress");
    assert_eq!(
        (
            world.count("inbox_events WHERE due_at IS NOT NULL"),
            codes(&world)
        ),
        (1, Vec::new())
    );

    concurrent.roll_back();
    work(&world, &inbox).await;
    assert_eq!(
        world.rows("SELECT idempotency_key FROM operations"),
        [json!({"idempotency_key": key})]
    );
    assert_eq!(world.count("orders"), 1);
}
