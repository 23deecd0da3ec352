//! A receiver's checks keep flowing, yield to its limits, and are never forgotten.

use std::time::Duration;

use books::checks::Checker;
use chrono::TimeDelta;
use order_service::commands::Service;
use order_service::db::Pools;
use serde_json::json;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::relay::relay_config;
use support::scripted::Action;
use support::wait::eventually;
use support::world::{TENANT, World};

use super::{
    REPORTS_SALES, RUNNING, SOON, check_of, connect, mugs, place, report, request_checks, respond,
    run_round, sell, shipped_in_full, start, wait_for_verdict,
};
use crate::books::reconcile::reconcile;
use crate::server::retention::{self, DAY, clock_plus};

/// Performs the due checks in a new process, without ending a pause.
async fn run_process(world: &World, settings: &[(&str, &str)]) {
    let config = relay_config(world.database(), settings);
    let pools = Pools::single(&config.database, Duration::from_secs(10)).unwrap();
    let checker = Checker::new(&config, &pools, Service::for_workers(&config, &pools));
    checker.run_once().await.unwrap();
}

/// Whether a time in the only row of a table lies between these numbers of seconds from now.
fn is_between(world: &World, table: &str, column: &str, [from, to]: [i64; 2]) -> bool {
    let [from, to] = [from, to].map(|seconds| clock_plus(world.database(), seconds));
    world.count(&format!("{table} WHERE {column} BETWEEN {from} AND {to}")) == 1
}

/// Makes a check due whose order has had goods to ship for 35 days.
async fn backorder(world: &World) -> (super::Receiver, support::http::Caller, String) {
    let (receiver, shop) = start(world, REPORTS_SALES);
    let open = json!({"status": "confirmed", "shipments": [],
        "lines": [{"lineId": "1", "shipped": 0, "open": 2}]});
    report(&receiver, "1", &open);
    let order_id = sell(world, &shop, "1").await;
    run_round(world).await;

    world.database().execute(&format!(
        "UPDATE orders SET updated_at = {}; UPDATE order_checks SET due_at = ordered_at",
        clock_plus(world.database(), -35 * DAY)
    ));
    (receiver, shop, order_id)
}

#[db_test(either, settings = RUNNING)]
async fn a_slow_lookup_holds_up_no_other_even_after_its_round(world: World) {
    let erp = FakeErp::start();
    erp.script_lookups(&[Step::Hang]);
    let shop = connect(&world, TENANT, &erp.url(), REPORTS_SALES);
    place(&shop, &mugs("large")).await;
    eventually(SOON, "its lookup", async || erp.requests("GET").pop()).await;

    // A change of the connection ends the round.
    let shop = connect(&world, TENANT, &erp.url(), super::FOLLOWS_AND_REPORTS);
    erp.script_lookups(&[Step::Respond(200, r#"{"sale": {"status": "confirmed"}}"#)]);
    let order_id = place(&shop, &mugs("new")).await;

    wait_for_verdict(&shop, &order_id, "agrees").await;
    assert_eq!(erp.requests("GET").len(), 2);
}

#[db_test(settings = RUNNING)]
async fn a_graceful_stop_releases_only_its_own_leases(world: World) {
    let erp = FakeErp::start();
    erp.script_lookups(&[Step::Hang, Step::Hang]);
    let shop = connect(&world, TENANT, &erp.url(), REPORTS_SALES);
    place(&shop, &mugs("1")).await;
    let taken_over = place(&shop, &mugs("2")).await;
    eventually(SOON, "both lookups", async || {
        (erp.requests("GET").len() == 2).then_some(())
    })
    .await;
    world.database().execute(&format!(
        "UPDATE order_checks SET leased_until = {} WHERE order_id = '{taken_over}'",
        clock_plus(world.database(), 900)
    ));

    world.stop().await;

    let leased = world.rows("SELECT order_id FROM order_checks WHERE leased_until IS NOT NULL");
    assert_eq!(leased, [json!({"order_id": taken_over})]);
    assert_eq!(world.count("order_checks WHERE prompted_at IS NOT NULL"), 2);
}

#[db_test]
async fn retry_after_holds_back_every_lookup_up_to_the_cap(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    receiver.script("1", &[Action::RateLimit(86_400)]);
    let cap = [("ORDERS_RETRY_CAP", "30m")];

    run_process(&world, &cap).await;
    request_checks(&world, &["web/1"]).await;
    run_process(&world, &cap).await;

    assert_eq!(receiver.requests("1"), 1);
    assert!(is_between(
        &world,
        "connections",
        "next_poll_at",
        [1_200, 1_800]
    ));
}

#[db_test]
async fn only_requested_checks_run_while_the_circuit_is_open(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "routine").await;
    sell(&world, &shop, "requested").await;
    request_checks(&world, &["web/requested"]).await;
    let lookups = || ["routine", "requested"].map(|number| receiver.requests(number));

    for (seconds, expected) in [(600, [0, 1]), (-1, [1, 1])] {
        let until = clock_plus(world.database(), seconds);
        let open_circuit = format!("UPDATE connections SET paused_until = {until}");
        world.database().execute(&open_circuit);
        run_round(&world).await;
        assert_eq!(lookups(), expected);
    }
}

#[db_test]
async fn a_plain_404_fails_the_check_of_a_backorder_until_it_is_reported_again(world: World) {
    let (receiver, shop, order_id) = backorder(&world).await;

    respond(&receiver, "1", 404, json!({"message": "no route"}));
    run_round(&world).await;
    assert_eq!(
        world.count("order_checks WHERE failing_since IS NOT NULL"),
        1
    );
    assert_eq!(world.count("connections WHERE poll_error LIKE '%404%'"), 1);

    report(&receiver, "1", &shipped_in_full());
    run_round(&world).await;
    assert_eq!(world.count("shipments"), 1);
    assert_eq!(check_of(&shop, &order_id).await["checking"], "running");
}

#[db_test(either)]
async fn a_plain_404_is_no_error_if_the_order_was_never_reported(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    respond(&receiver, "1", 404, json!({}));

    run_round(&world).await;

    assert_eq!(world.count("order_checks WHERE failing_since IS NULL"), 1);
    assert_eq!(world.count("connections WHERE poll_error IS NULL"), 1);
}

#[db_test(either)]
async fn a_response_without_a_sale_keeps_the_schedule_and_the_request(world: World) {
    let (receiver, ..) = backorder(&world).await;
    respond(&receiver, "1", 200, json!({}));

    run_round(&world).await;
    assert!(is_between(
        &world,
        "order_checks",
        "due_at",
        [DAY - 600, DAY]
    ));

    request_checks(&world, &["web/1"]).await;
    run_round(&world).await;
    assert!(is_between(&world, "order_checks", "due_at", [-600, 600]));
    assert_eq!(
        world.count("order_checks WHERE requested_at IS NOT NULL AND failing_since IS NULL"),
        1
    );
    assert_eq!(world.count("connections WHERE poll_error IS NULL"), 1);
}

#[db_test(either)]
async fn a_failing_check_backs_off_to_a_day_until_it_is_requested(world: World) {
    let (receiver, ..) = backorder(&world).await;
    respond(&receiver, "1", 500, json!({}));
    let long_ago = retention::connect(world.database()).now().unwrap() - TimeDelta::days(10);
    let has_long_failed = format!("UPDATE order_checks SET failing_since = '{long_ago}'");
    world.database().execute(&has_long_failed);

    run_round(&world).await;
    assert!(is_between(
        &world,
        "order_checks",
        "due_at",
        [DAY - 600, DAY]
    ));

    request_checks(&world, &["web/1"]).await;
    run_round(&world).await;
    assert!(is_between(&world, "order_checks", "due_at", [-600, 600]));
}

#[db_test(either)]
async fn reconcile_waits_when_it_is_told_to_and_gives_up_in_the_end(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    sell(&world, &shop, "2").await;

    let without_time = Action::Error(429, "TooManyRequests");
    receiver.script("1", &[Action::RateLimit(30), without_time]);
    let (code, lines, _) = reconcile(world.database(), &[]);
    assert!(
        code == 0 && lines[0].contains("\tcompared=2\t"),
        "{lines:?}"
    );
    assert_eq!(receiver.requests("1"), 3);

    respond(&receiver, "1", 429, json!({}));
    let (code, _, said) = reconcile(world.database(), &[]);
    assert!(code == 2 && said.contains("429"), "{said}");
    assert_eq!(receiver.requests("2"), 1);
}

#[db_test(either)]
async fn reconcile_leaves_a_running_service_nothing_to_repeat(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    sell(&world, &shop, "2").await;
    run_round(&world).await;

    let (send_counts, counts) = std::sync::mpsc::channel();
    let database = support::database::Database::guest(world.database().url());
    let count = move || {
        let is_due = format!("due_at <= {}", clock_plus(&database, 0));
        let counts = ["IS NULL", "IS NOT NULL"].map(|leased| {
            database.count(&format!(
                "order_checks WHERE {is_due} AND leased_until {leased}"
            ))
        });
        send_counts.send(counts).unwrap();
    };
    let tomorrow = clock_plus(world.database(), DAY);
    world
        .database()
        .execute(&format!("UPDATE order_checks SET due_at = {tomorrow}"));
    receiver.with(|reports| reports.during_next_lookup = Some(Box::new(count)));

    assert_eq!(reconcile(world.database(), &[]).0, 0);
    assert_eq!(counts.try_recv(), Ok([0, 1]));
    assert_eq!(world.count("order_checks WHERE leased_until IS NULL"), 2);
}
