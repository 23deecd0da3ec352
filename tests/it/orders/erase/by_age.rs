//! `erase --before`: which old orders are erased, and what an interruption leaves behind.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use chrono::{Days, NaiveDate};
use insta::assert_snapshot;
use order_service::connections::time_zone::Tz;
use order_service::db::Db;
use order_service::orders::erase::by_age::{OldOrders, SkipReason};
use order_service_server::erasure::ErasureByAge;
use serde_json::json;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::relay::{ManualRelay, connect, connect_to_none};
use support::woocommerce::{Woo, inbox, work};
use support::world::{TENANT, World};

use super::{
    anna, assert_nothing_has_the_name, erase, erased, listed, order_of_zuzana, pay, place,
    rejected, shop_order_of_zuzana,
};
use crate::server::retention;

const BEFORE: &str = "2020-06-01";

/// Dates every order back to the last moment before [`BEFORE`].
fn make_all_old(world: &World) {
    world.database().execute(
        "UPDATE orders SET created_at = '2020-01-01 00:00:00', updated_at = '2020-05-31 23:59:59.999'",
    );
}

fn find(db: &mut Db, include_unfinished: bool) -> ErasureByAge<'static> {
    let selection = OldOrders {
        tenant_id: TENANT,
        before: BEFORE.parse().expect("a date"),
        zone: Tz::UTC,
        channel: None,
        include_unfinished,
    };
    ErasureByAge::find(db, selection, |_, _| (), |_| Ok(())).expect("the date is old enough")
}

fn erased_orders(world: &World) -> Vec<String> {
    let rows = world.rows("SELECT reference FROM orders WHERE erased_at IS NOT NULL ORDER BY 1");
    rows.iter()
        .map(|row| row["reference"].as_str().expect("text").to_owned())
        .collect()
}

async fn ship(anna: &Caller, order_id: &str) {
    let shipment = json!({"orderId": order_id, "externalShipmentId": "OUT/1"});
    anna.post("/v1/shipments", order_id, &shipment)
        .await
        .expect(201);
}

#[db_test]
async fn only_old_and_finished_orders_are_erased(world: World) {
    let (erp, relay, anna) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[]),
        anna(&world),
    );
    connect(&world, TENANT, &erp, "lookup");
    let place_named = async |name: &str| {
        let mut order = order_of_zuzana(1);
        order["externalOrderId"] = json!(name);
        order["items"][0]["lineId"] = json!("1");
        let order_id = place(&anna, &order).await;
        relay.drain(&world).await;
        order_id
    };

    for name in ["done", "recent"] {
        let order_id = place_named(name).await;
        pay(&anna, &order_id).await;
        ship(&anna, &order_id).await;
    }

    let cancel = format!("/v1/orders/{}/cancel", place_named("cancelled").await);
    anna.post(&cancel, "cancel", &json!({})).await.expect(200);

    // Its goods were refunded before they shipped, so nothing is open although nothing has left.
    let refunded = place_named("refunded").await;
    pay(&anna, &refunded).await;
    let refund = json!({"orderId": refunded, "amount": "39.90", "currency": "EUR",
        "items": [{"lineId": "1", "qty": 2, "amount": "39.90"}]});
    anna.post("/v1/refunds", "refund", &refund)
        .await
        .expect(201);

    pay(&anna, &place_named("unshipped").await).await;
    ship(&anna, &place_named("unpaid").await).await;
    relay.drain(&world).await;

    erp.script(&[Step::Reject("Unknown SKU")]);
    place_named("rejected").await;
    let waiting = place_named("waiting").await;
    pay(&anna, &waiting).await;

    make_all_old(&world);
    world.database().execute(&format!(
        "UPDATE orders SET updated_at = '{BEFORE} 00:00:00' WHERE reference = 'web/recent'"
    ));

    let skipped = find(&mut retention::connect(world.database()), false).skipped;
    let expected = [
        (SkipReason::OpenIssue, 1),
        (SkipReason::WaitingMessage, 1),
        (SkipReason::GoodsToShip, 1),
        (SkipReason::MoneyOwed, 1),
    ];
    assert_eq!(skipped, expected.into());

    let before = world.database().everything();
    let mut finished = listed(&erase(world.database(), &["--before", BEFORE, "--dry-run"]));
    finished.sort();
    assert_eq!(finished, ["web/cancelled", "web/done", "web/refunded"]);
    assert_eq!(world.database().everything(), before);

    let output = erase(world.database(), &["--before", BEFORE, "--yes"]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(erased_orders(&world), finished);

    let output = erase(
        world.database(),
        &["--before", BEFORE, "--yes", "--include-unfinished"],
    );
    assert!(output.status.success(), "{output:?}");
    assert_eq!(
        erased_orders(&world),
        [
            "web/cancelled",
            "web/done",
            "web/refunded",
            "web/unpaid",
            "web/unshipped"
        ]
    );
    assert_eq!(
        world.count("audit_log WHERE decision = 'erase' AND reason = 'Letter 17'"),
        5
    );
}

#[db_test]
async fn old_orders_lose_everything_personal_but_only_in_their_tenant_and_channel(world: World) {
    let anna = anna(&world);
    connect_to_none(&world, TENANT);
    place(&anna, &order_of_zuzana(1)).await;
    Woo::connect(&world)
        .send_order(&shop_order_of_zuzana(2, "EUR"))
        .await;
    work(&world, &inbox(&world, &[])).await;

    let other = world.caller("other", "shop", &["orders:write"]);
    connect_to_none(&world, "other");
    place(&other, &super::of_bedrich(&order_of_zuzana(3))).await;
    make_all_old(&world);

    let all = ["--before", BEFORE, "--yes", "--include-unfinished"];
    erased(
        &erase(
            world.database(),
            &[&all[..], &["--channel", "web"]].concat(),
        ),
        1,
    );
    assert_eq!(erased_orders(&world), ["web/1"]);

    erased(&erase(world.database(), &all), 1);
    assert_eq!(erased_orders(&world), ["web/1", "woocommerce/sk/2"]);
    assert_nothing_has_the_name(&world);
}

#[db_test]
async fn a_mistyped_channel_is_an_error_but_an_erased_one_is_not(world: World) {
    let anna = anna(&world);
    connect_to_none(&world, TENANT);
    place(&anna, &order_of_zuzana(1)).await;
    make_all_old(&world);
    let erase_in = |channel| {
        let all = ["--before", BEFORE, "--yes", "--include-unfinished"];
        erase(
            world.database(),
            &[&all[..], &["--channel", channel]].concat(),
        )
    };

    assert_snapshot!(rejected(&erase_in("wbe")), @"order-service: nothing was erased, because the tenant has no orders in the channel 'wbe'");

    erased(&erase_in("web"), 1);
    erased(&erase_in("web"), 0);
}

#[db_test(either)]
async fn it_needs_a_confirmation_and_a_date_at_least_30_days_ago(world: World) {
    let anna = anna(&world);
    connect_to_none(&world, TENANT);
    place(&anna, &order_of_zuzana(1)).await;
    make_all_old(&world);
    let today: NaiveDate = retention::connect(world.database())
        .now()
        .expect("a time")
        .date();
    let erase_before = |days_ago, options: &[&str]| {
        let date = (today - Days::new(days_ago)).to_string();
        let selection = ["--before", &date, "--include-unfinished"];
        erase(world.database(), &[&selection[..], options].concat())
    };

    assert!(rejected(&erase_before(30, &[])).contains("--yes"));
    // Day 29 would become valid if midnight passed during the test.
    for days_ago in [0, 28] {
        assert!(rejected(&erase_before(days_ago, &["--yes"])).contains("--before"));
    }
    assert_eq!(erased_orders(&world), [] as [String; 0]);

    erased(&erase_before(30, &["--yes"]), 1);
}

#[db_test]
async fn an_interrupted_run_is_finished_by_the_next(world: World) {
    let anna = anna(&world);
    connect_to_none(&world, TENANT);
    for number in 0..30 {
        place(&anna, &order_of_zuzana(number)).await;
    }
    make_all_old(&world);

    let mut db = retention::connect(world.database());
    let erasure = find(&mut db, true);
    let interrupt = |done, _| {
        assert!(done <= 10, "Ctrl-C");

        // A slow order ends its batch.
        let began = Instant::now();
        while done == 10 && began.elapsed() < Duration::from_millis(60) {}
    };
    let interrupted = AssertUnwindSafe(|| erasure.execute(&mut db, "Old", interrupt));
    assert!(catch_unwind(interrupted).is_err());
    drop(db);
    let first_batch = erased_orders(&world).len();
    assert_eq!(first_batch, 10);

    let mut db = retention::connect(world.database());
    let remainder = find(&mut db, true);
    assert_eq!(remainder.order_count(), 30 - first_batch);
    remainder
        .execute(&mut db, "Old", |_, _| ())
        .expect("the database works");

    assert_nothing_has_the_name(&world);
    assert_eq!(world.count("audit_log WHERE decision = 'erase'"), 30);
    assert_eq!(find(&mut db, true).order_count(), 0);
}

/// An administrator can take minutes to confirm, and a long run can take hours.
#[db_test]
async fn an_order_that_changes_after_it_was_found_is_kept(world: World) {
    let anna = anna(&world);
    connect_to_none(&world, TENANT);
    place(&anna, &order_of_zuzana(1)).await;
    let paid_late = place(&anna, &order_of_zuzana(2)).await;
    let shop = Woo::connect(&world);
    shop.send_order(&shop_order_of_zuzana(3, "EUR")).await;
    work(&world, &inbox(&world, &[])).await;
    make_all_old(&world);

    let mut db = retention::connect(world.database());
    let erasure = find(&mut db, true);
    assert_eq!(erasure.order_count(), 3);

    pay(&anna, &paid_late).await;
    shop.send_order(&shop_order_of_zuzana(3, "EUR")).await;
    let count = erasure
        .execute(&mut db, "Old", |_, _| ())
        .expect("the database works");

    assert_eq!(
        (count, erased_orders(&world)),
        (1, vec!["web/1".to_owned()])
    );
}

#[db_test(either)]
async fn an_unpaid_fee_is_money_owed(world: World) {
    let anna = anna(&world);
    connect_to_none(&world, TENANT);
    let mut order = order_of_zuzana(1);
    order["items"][0]["kind"] = json!("fee");
    let order_id = place(&anna, &order).await;
    let mut db = retention::connect(world.database());

    make_all_old(&world);
    assert_eq!(
        find(&mut db, false).skipped,
        [(SkipReason::MoneyOwed, 1)].into()
    );

    pay(&anna, &order_id).await;
    make_all_old(&world);
    assert_eq!(find(&mut db, false).order_count(), 1);
}
