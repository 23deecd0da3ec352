//! Backoff, the retry budget, the circuit breaker and concurrency limits.

use futures_util::future::join_all;
use insta::assert_snapshot;
use serde_json::{Value, json};

use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::relay::{ManualRelay, connect, create, make_due, operation, outcomes, shop_with};
use support::wait::eventually;
use support::world::World;

const SOON: std::time::Duration = std::time::Duration::from_mins(3);

/// Seconds from the end of the last attempt to the next.
fn pause(operation: &Value) -> i64 {
    let instant = |value: &Value| {
        let text = value
            .as_str()
            .unwrap_or_else(|| panic!("an instant is missing in {operation}"));
        chrono::DateTime::parse_from_rfc3339(text).expect("the API writes RFC 3339")
    };
    let attempts = operation["erp"]["attempts"]
        .as_array()
        .expect("there were attempts");
    let ended = instant(&attempts.last().expect("there was one")["endedAt"]);
    (instant(&operation["erp"]["nextAttemptAt"]) - ended).num_seconds()
}

async fn create_owned(shop: &Caller, number: i32) {
    create(shop, &number.to_string()).await;
}

#[db_test(either)]
async fn inconclusive_lookup_does_not_close_the_breaker(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    create(&shop, "1").await;
    world.database().execute(
        "UPDATE outbox SET unknown_since = created_at; UPDATE connections SET failures = 9",
    );
    assert_eq!((relay.step().await, erp.orders().len()), (1, 0));
    // Else an ERP that can only read would close it again and again, and each order would use
    // up its attempts.
    assert_eq!(
        world.count("connections WHERE failures >= 5 AND paused_until IS NULL"),
        1
    );
    create(&shop, "2").await;
    assert_eq!(
        (
            relay.step().await,
            erp.orders().len(),
            world.count("connections WHERE failures = 0")
        ),
        (1, 1, 1)
    );
}

#[db_test(either)]
async fn reconfiguring_skips_message_backoff(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_RETRY_CAP", "1h")]),
    );
    erp.script(&[Step::Busy("1800")]);
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    assert_eq!([relay.step().await, relay.step().await], [1, 0]);
    shop_with(&world, &erp, "lookup");
    assert_eq!((relay.step().await, erp.orders().len()), (1, 1));
}

#[db_test(either)]
async fn failed_probe_yields_to_longest_due_message(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    create(&shop, "good").await;
    world.database().execute("UPDATE outbox SET attempts = 50, counted_attempts = 2; UPDATE connections SET failures = 5");
    erp.always("web/bad", Step::Status(401));
    create(&shop, "bad").await;
    for _ in 0..2 {
        world
            .database()
            .execute("UPDATE connections SET paused_until = NULL");
        relay.step().await;
    }
    assert_eq!(erp.orders(), ["web/good"]);
}

/// Field case 92: the requests are the schedule's and no more.
#[db_test(either)]
async fn exhausted_attempts_need_an_operator(world: World) {
    // The default number of attempts, and two relays, which together try as often as one.
    let slow = [("ORDERS_RETRY_BASE", "1h"), ("ORDERS_RETRY_CAP", "1d")];
    let (erp, one, other) = (
        FakeErp::start(),
        ManualRelay::new(&world, &slow),
        ManualRelay::new(&world, &slow),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.always("web/1", Step::Busy("0"));
    let (_, operation_id) = create(&shop, "1").await;
    // As if other orders got through in between: the connection is not to blame.
    let time_passes = || {
        make_due(&world);
        world
            .database()
            .execute("UPDATE connections SET failures = 0");
    };
    for round in 1..=10 {
        for relay in [&one, &other] {
            time_passes();
            assert_eq!(relay.step().await, 1, "round {round}");
            assert_eq!(
                relay.step().await + one.step().await,
                0,
                "nobody tries before the next attempt is due"
            );
        }
    }
    make_due(&world);
    assert_eq!(one.step().await + other.step().await, 0);
    let exhausted = operation(&shop, &operation_id).await;
    assert_eq!(
        (&exhausted["status"], outcomes(&exhausted)),
        (&json!("unresolved"), vec!["unavailable".to_owned(); 20])
    );
    assert_eq!(
        (erp.requests("POST").len(), erp.requests("GET").len()),
        (20, 0)
    );

    // An operator's retry has a new budget.
    shop.post(
        &format!("/v1/operations/{operation_id}/retry"),
        "r",
        &json!({}),
    )
    .await
    .expect(200);
    for _ in 0..25 {
        time_passes();
        one.step().await;
    }
    assert_eq!(
        (
            operation(&shop, &operation_id).await["status"].clone(),
            erp.requests("POST").len()
        ),
        (json!("unresolved"), 40)
    );
}

#[db_test(either)]
async fn long_outage_behind_proxy_creates_no_dead_letter(world: World) {
    for (name, step, posts) in [
        ("proxy", Step::Status(502), 1),
        ("cdn", Step::Status(521), 1),
        ("busy", Step::Status(503), 15),
        ("planned", Step::Busy("600"), 15),
    ] {
        let settings = [("ORDERS_RETRY_ATTEMPTS", "8"), ("ORDERS_ERP_SETTLE", "0s")];
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &settings));
        let shop = shop_with(&world, &erp, "lookup");
        erp.script(&vec![step; posts]);
        erp.script_lookups(&[step; 14]);
        let (_, operation_id) = create(&shop, name).await;
        relay.drain(&world).await;
        let done = operation(&shop, &operation_id).await;
        assert_eq!(
            (&done["status"], outcomes(&done).len(), erp.orders().len()),
            (&json!("succeeded"), 16, 1)
        );
    }
}

#[db_test(either)]
async fn retry_budget_has_a_time_limit(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    erp.always("web/1", Step::Busy("0"));
    let (_, operation_id) = create(&shop, "1").await;
    relay.step().await;
    world
        .database()
        .execute("UPDATE outbox SET failing_since = '2000-01-01 00:00:00'");
    // The pauses are 1, 2, 4, 8 and then 10 ms. Before they are that long, years can only come
    // of a clock that has jumped.
    for status in ["processing", "processing", "processing", "unresolved"] {
        make_due(&world);
        relay.step().await;
        assert_eq!(operation(&shop, &operation_id).await["status"], status);
    }
    assert_eq!(erp.requests("POST").len(), 5);
}

#[db_test(either)]
async fn retry_after_is_honoured_up_to_the_cap(world: World) {
    for (number, (asked, least, most)) in (0_i32..).zip([
        ("30", 30, 31),
        ("86400", 60, 60),
        ("99999999999999999999", 60, 60),
        ("soon", 0, 1),
        ("Thu, 01 Jan 1970 00:00:00 GMT", 0, 1),
        ("Fri, 01 Jan 2100 00:00:00 GMT", 60, 60),
    ]) {
        let (erp, relay) = (
            FakeErp::start(),
            ManualRelay::new(&world, &[("ORDERS_RETRY_CAP", "60s")]),
        );
        let shop = shop_with(&world, &erp, "lookup");
        erp.script(&[Step::Busy(asked)]);
        let (_, operation_id) = create(&shop, &format!("{number}")).await;
        relay.step().await;
        let pause = pause(&operation(&shop, &operation_id).await);
        assert!((least..=most).contains(&pause), "{asked}: {pause} s");
        world
            .database()
            .execute("UPDATE outbox SET state = 'abandoned'");
    }
}

#[db_test(either)]
async fn retry_after_applies_to_the_whole_connection(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_RETRY_CAP", "1h")]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Busy("1800"), Step::Accept]);
    create(&shop, "1").await;
    create(&shop, "2").await;
    assert_eq!(
        relay.step().await,
        2,
        "both are under way when the ERP asks for a pause"
    );
    create(&shop, "3").await;
    assert_eq!(
        (relay.step().await, erp.requests("POST").len()),
        (0, 2),
        "nothing is sent before the ERP wants it"
    );
    let circuit_open =
        world.rows("SELECT pause_reason FROM connections WHERE paused_until > updated_at");
    assert_snapshot!(json!(circuit_open), @r#"[{"pause_reason":"the ERP returned 503"}]"#);
    relay.drain(&world).await;
    assert_eq!(erp.orders().len(), 3);
}

#[db_test(either)]
async fn wrong_key_opens_breaker_and_spends_no_attempts(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(
            &world,
            &[
                ("ORDERS_RETRY_BASE", "1h"),
                ("ORDERS_RETRY_CAP", "1h"),
                ("ORDERS_RETRY_ATTEMPTS", "1"),
            ],
        ),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Status(401), Step::Status(401)]);
    let (_, first) = create(&shop, "1").await;
    relay.step().await;
    let (_, second) = create(&shop, "2").await;
    assert_eq!(relay.step().await, 0, "while it is paused nothing is sent");
    let paused = world
        .rows("SELECT pause_reason, counted_attempts FROM connections JOIN outbox USING (tenant_id) WHERE position = 1");
    assert_eq!(paused[0]["counted_attempts"], 0);
    let reason = paused[0]["pause_reason"]
        .as_str()
        .expect("a pause has a reason");
    assert_snapshot!(reason, @"the ERP returned 401: the ERP's own words; check that both sides have the same secret and that their clocks agree, since the signature covers a timestamp");
    make_due(&world);
    assert_eq!(
        relay.step().await,
        1,
        "one order tries whether it is well again"
    );
    relay.drain(&world).await;
    for operation_id in [first, second] {
        assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
    }
    assert_eq!(
        world.rows("SELECT failures, pause_reason FROM connections"),
        [json!({"failures": 0, "pause_reason": null})]
    );
}

#[db_test(either)]
async fn stopping_process_with_old_secret_resumes_connection(world: World) {
    let (erp, settings) = (
        FakeErp::start(),
        [("ORDERS_RETRY_BASE", "1h"), ("ORDERS_RETRY_CAP", "1h")],
    );
    erp.script(&[Step::Status(401)]);
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    let is_paused =
        async || (world.count("connections WHERE paused_until IS NOT NULL") == 1).then_some(());
    ManualRelay::new(&world, &settings)
        .run_beside(eventually(SOON, "the pause", is_paused))
        .await;
    assert_eq!(
        world.count("connections WHERE failures = 5"),
        1,
        "a further rejection gets the shortest pause"
    );
    assert_eq!(
        (
            ManualRelay::new(&world, &settings).step().await,
            erp.orders().len()
        ),
        (1, 1)
    );
}

#[db_test(either)]
async fn wrong_key_keeps_only_hundred_attempts(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    erp.always("order.created", Step::Status(401));
    create(&shop_with(&world, &erp, "lookup"), "1").await;
    for before in [0, 1, 100] {
        world
            .database()
            .execute(&format!("UPDATE outbox SET attempts = {before}"));
        make_due(&world);
        assert_eq!(relay.step().await, 1);
    }
    assert_eq!(
        world.rows("SELECT number FROM attempts ORDER BY 1"),
        [json!({"number": 2}), json!({"number": 101})]
    );
}

/// Field case 151: a name server, a certificate or a key that is wrong for a moment. All that
/// was under way fails, and it is one failure of the connection, whose pauses grow from
/// seconds.
#[db_test(either)]
async fn brief_misconfiguration_is_retried_soon(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(
            &world,
            &[("ORDERS_RETRY_BASE", "1s"), ("ORDERS_RETRY_CAP", "15m")],
        ),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Status(401); 6]);
    for number in 0..5 {
        create(&shop, &number.to_string()).await;
    }
    for (under_way, most) in [(4, 1), (1, 2), (1, 4)] {
        assert_eq!(relay.step().await, under_way);
        let reason = world.rows("SELECT pause_outcome FROM connections");
        assert_eq!(
            reason,
            [json!({"pause_outcome": "misconfigured"})],
            "the cause is stored"
        );
        let circuit_open =
            shop.get("/v1/connections").await.expect(200).json()["connections"][0].clone();
        let instant = |value: &Value| {
            chrono::DateTime::parse_from_rfc3339(value.as_str().expect("a text"))
                .expect("an instant")
        };
        #[expect(
            clippy::disallowed_methods,
            reason = "the pause is compared with the displayed time"
        )]
        let left = instant(&circuit_open["nextAttemptAt"]) - chrono::Utc::now().fixed_offset();
        assert!(left <= chrono::TimeDelta::seconds(most), "{circuit_open}");
        make_due(&world);
    }
    relay.drain(&world).await;
    assert_eq!(erp.orders().len(), 5);
}

#[db_test(either)]
async fn open_breaker_probes_with_one_order(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(
            &world,
            &[("ORDERS_RETRY_BASE", "1h"), ("ORDERS_RETRY_CAP", "1h")],
        ),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.always("", Step::Busy("0"));
    for number in 0..12 {
        create(&shop, &number.to_string()).await;
    }
    let mut attempts = 0;
    for _ in 0..10 {
        attempts += relay.step().await;
    }
    assert_eq!(
        attempts, 8,
        "two rounds of four, and then it is taken for dead"
    );
    make_due(&world);
    assert_eq!(relay.step().await, 1);
    assert_eq!(relay.step().await, 0, "it rests again");
    erp.always("nothing holds this", Step::Accept);
    relay.drain(&world).await;
    assert_eq!(erp.orders().len(), 12);
}

#[db_test(either)]
async fn a_poisoned_order_starves_no_other(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_ERP_SETTLE", "0s")]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.always("web/bad", Step::Status(500));
    let (_, bad) = create(&shop, "bad").await;
    for number in 0..10 {
        create(&shop, &number.to_string()).await;
    }
    for _ in 0..6 {
        make_due(&world);
        relay.step().await;
    }
    assert_eq!(erp.orders().len(), 10);
    assert_eq!(operation(&shop, &bad).await["status"], "processing");
}

#[db_test(either)]
async fn poisoned_orders_do_not_monopolise_probes(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    erp.always("web/bad", Step::Status(500));
    for number in 0..45 {
        create(&shop, &format!("bad-{number}")).await;
    }
    create(&shop, "good").await;
    for under_way in [4, 4, 1] {
        world
            .database()
            .execute("UPDATE connections SET paused_until = NULL");
        assert_eq!(relay.step().await, under_way);
    }
    assert_eq!(erp.orders(), ["web/good"]);
}

#[db_test(either)]
async fn good_order_after_poisoned_ones_waits_only_seconds(world: World) {
    let settings = [
        ("ORDERS_RETRY_BASE", "1s"),
        ("ORDERS_RETRY_CAP", "15m"),
        ("ORDERS_RETRY_ATTEMPTS", "3"),
        ("ORDERS_ERP_SETTLE", "0s"),
    ];
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &settings));
    let shop = shop_with(&world, &erp, "lookup");
    erp.always("web/bad", Step::Status(500));
    for number in 0..10 {
        create(&shop, &format!("bad-{number}")).await;
    }
    assert_eq!([relay.step().await, relay.step().await], [4, 4]);
    for _ in 0..40 {
        make_due(&world);
        relay.step().await;
    }
    let soon = crate::server::retention::clock_plus(world.database(), 9);
    assert_eq!(
        world.count(&format!("connections WHERE paused_until < {soon}")),
        1
    );
    assert_eq!(
        world.count("outbox WHERE state = 'waiting'"),
        10,
        "an ERP that fails all orders uses up none of their attempts"
    );
    create(&shop, "good").await;
    for _ in 0..3 {
        world
            .database()
            .execute("UPDATE connections SET paused_until = NULL");
        relay.step().await;
    }
    assert_eq!(erp.orders(), ["web/good"]);
}

/// Field case 66: 500 messages that failed before, and three relays that start together.
#[db_test(either)]
async fn several_relays_share_work_without_duplicates(world: World) {
    let erp = FakeErp::start();
    erp.ignore_keys();
    let shop = shop_with(&world, &erp, "lookup");
    for chunk in 0..25 {
        join_all((0..20).map(|number| create_owned(&shop, chunk * 20 + number))).await;
    }
    world.database().execute(
        "UPDATE outbox SET attempts = 1, counted_attempts = 1, last_outcome = 'not_delivered'",
    );
    let relays: Vec<ManualRelay> = (0..3)
        .map(|_| ManualRelay::new(&world, &[("ORDERS_RELAY_PARALLEL", "16")]))
        .collect();
    let attempts = join_all(relays.iter().map(async |relay| {
        let mut attempts = 0;
        eventually(SOON, "all orders are there", async || {
            attempts += relay.step().await;
            (erp.orders().len() >= 500).then_some(())
        })
        .await;
        attempts
    }))
    .await;
    assert_eq!(attempts.iter().sum::<usize>(), 500);
    assert!(
        attempts.iter().all(|attempts| *attempts > 0),
        "each had its part: {attempts:?}"
    );
    assert_eq!((erp.requests("POST").len(), erp.orders().len()), (500, 500));
    assert_eq!(
        (
            world.count("attempts"),
            world.rows("SELECT DISTINCT attempts FROM outbox")
        ),
        (500, vec![json!({"attempts": 2})])
    );
}

/// Field case 70.
#[db_test(either)]
async fn each_tenant_has_its_own_erp(world: World) {
    let (erp, other_erp, relay) = (
        FakeErp::start(),
        FakeErp::start(),
        ManualRelay::new(&world, &[]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    let other = world.caller("other", "shop", &["orders:write", "orders:read"]);
    connect(&world, "other", &other_erp, "lookup");
    create(&shop, "ours").await;
    let (_, theirs) = create(&other, "theirs").await;
    relay.drain(&world).await;
    assert_eq!(
        (erp.orders(), other_erp.orders()),
        (vec!["web/ours".to_owned()], vec!["web/theirs".to_owned()])
    );
    assert_eq!(operation(&other, &theirs).await["status"], "succeeded");
    assert_eq!(other_erp.requests("POST").len(), 1);
}

#[db_test]
async fn concurrency_limit_holds_across_relays(world: World) {
    let (erp, one, two) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[]),
        ManualRelay::new(&world, &[]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::HangThenAccept; 4]);
    for number in 0..8 {
        create(&shop, &number.to_string()).await;
    }
    let others = async {
        eventually(SOON, "four requests under way", async || {
            (erp.requests("POST").len() == 4).then_some(())
        })
        .await;
        assert_eq!(two.step().await, 0);
        erp.release();
    };
    assert_eq!(tokio::join!(one.step(), others).0, 4);
    two.drain(&world).await;
    assert_eq!((erp.orders().len(), erp.max_in_flight()), (8, 4));
}
