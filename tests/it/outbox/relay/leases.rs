//! Lease expiry, takeover and fencing.

use std::time::Duration;

use order_service::commands::amend_order::AmendOrder;
use order_service::connections::connection::Destination;
use order_service::connections::connection::outcome::Failure;
use order_service::db::Db;
use order_service::outbox::relay::lease::{self, LeasePolicy};
use order_service::outbox::relay::{RetryPlan, record};
use order_service::outbox::{Queue, State};
use serde_json::json;
use support::database::Database;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::orders::with;
use support::proxy::{Mode, Proxy};
use support::relay::{
    ManualRelay, connect_sandbox, connect_to, create, end_leases, end_settle_window, lease_for_erp,
    make_due, operation, outcomes, relay_config, shop_with, submit,
};
use support::transaction::OpenTransaction;
use support::wait::eventually;
use support::world::{TENANT, World};
use tokio::net::TcpListener;

use crate::server::retention::{FORGOTTEN, age_where};

const SOON: Duration = Duration::from_mins(3);
const TERMS: LeasePolicy = LeasePolicy {
    parallel: 4,
    length: Duration::from_mins(1),
    takes_over: true,
};

/// Stuck claims 13, and field case 67: the stale relay's write is rejected.
#[db_test]
async fn expired_lease_is_taken_over_and_old_token_is_fenced(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_ERP_SETTLE", "0s")]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    let (_, operation_id) = create(&shop, "1").await;
    let mut db = Db::open(&relay_config(world.database(), &[]).database)
        .expect("the database takes connections");
    let (_, mut stale) = lease_for_erp(&mut db, TENANT, TERMS).expect("it is due");
    let stale = stale.remove(0);
    assert_eq!(
        relay.step().await,
        0,
        "while the lease lasts nobody else has it"
    );

    end_leases(&world);
    assert_eq!(relay.step().await, 1);
    let done = operation(&shop, &operation_id).await;
    assert_eq!(
        (&done["status"], outcomes(&done)),
        (
            &json!("succeeded"),
            vec!["unknown".into(), "delivered".into()]
        )
    );
    assert_eq!(
        (erp.requests("GET").len(), erp.requests("POST").len()),
        (1, 1),
        "what the lost one did is not known: look first"
    );
    assert!(
        relay
            .metrics
            .render()
            .contains("orders_erp_reclaimed_total 1")
    );

    let answer = Err(Failure::Rejected(String::new()));
    let written = db.transaction(SOON, |db| {
        let now = db.now()?;
        let rejected = RetryPlan {
            state: State::Rejected,
            next_attempt_at: now,
            unknown_since: None,
            counts: false,
            code: None,
        };
        record::write(db, TENANT, &[(&stale, &answer, rejected)], now)
    });
    assert!(
        written.expect("it works").is_empty(),
        "who lost the lease changes nothing"
    );
    assert_eq!(operation(&shop, &operation_id).await, done);
}

/// Stuck claims 10: no length is not no lease.
#[db_test]
async fn zero_length_lease_is_expired(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (_, operation_id) = create(&shop, "1").await;
    let columns =
        "SELECT state, lease_token IS NULL AS free, next_attempt_at IS NULL AS endless FROM outbox";
    let is = |row: &serde_json::Value, name: &str| row[name] == 1 || row[name] == true;
    let before = world.rows(columns);
    assert!(
        before[0]["state"] == "waiting" && is(&before[0], "free"),
        "{before:?}"
    );
    let mut db = Db::open(&relay_config(world.database(), &[]).database)
        .expect("the database takes connections");
    let terms = LeasePolicy {
        length: Duration::ZERO,
        ..TERMS
    };
    assert_eq!(
        lease_for_erp(&mut db, TENANT, terms)
            .expect("it is due")
            .1
            .len(),
        1
    );
    let leased = world.rows(columns);
    assert!(
        leased[0]["state"] == "leased" && !is(&leased[0], "free") && !is(&leased[0], "endless"),
        "{leased:?}"
    );
    assert_eq!(relay.step().await, 1, "it is taken over at once");
    assert!(
        relay
            .metrics
            .render()
            .contains("orders_erp_reclaimed_total 1")
    );
    assert_eq!(
        outcomes(&operation(&shop, &operation_id).await)
            .first()
            .map(String::as_str),
        Some("unknown")
    );
}

#[db_test]
async fn relay_slower_than_its_lease_writes_nothing(world: World) {
    let (erp, slow, quick) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[]),
        ManualRelay::new(&world, &[]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::AcceptThenHang]);
    let (_, operation_id) = create(&shop, "1").await;
    let other = async {
        eventually(SOON, "the request is under way", async || {
            (!erp.orders().is_empty()).then_some(())
        })
        .await;
        end_leases(&world);
        assert_eq!(quick.step().await, 1);
        erp.release();
    };
    assert_eq!(tokio::join!(slow.step(), other).0, 1);
    assert!(
        slow.metrics
            .render()
            .contains("orders_erp_lost_leases_total 1")
    );
    let done = operation(&shop, &operation_id).await;
    assert_eq!(
        (&done["status"], outcomes(&done)),
        (
            &json!("succeeded"),
            vec!["unknown".into(), "already_there".into()]
        )
    );
    assert_eq!((erp.requests("POST").len(), erp.orders().len()), (1, 1));
}

#[db_test]
async fn late_success_is_recorded_if_no_lookup_exists(world: World) {
    for (name, state) in [("1", "dead_letter"), ("2", "leased")] {
        let (erp, slow) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[Step::HangThenAccept]);
        let (_, operation_id) = create(&shop, name).await;
        let other = async {
            eventually(SOON, "the request is under way", async || {
                (!erp.requests("POST").is_empty()).then_some(())
            })
            .await;
            end_leases(&world);
            if state == "leased" {
                let mut db = crate::server::retention::connect(world.database());
                lease_for_erp(&mut db, TENANT, TERMS).expect("it is due");
            } else {
                ManualRelay::new(&world, &[]).step().await;
            }
            assert_eq!(
                world.count(&format!("outbox WHERE state = '{state}' AND attempts = 2")),
                1
            );
            erp.release();
        };
        assert_eq!(tokio::join!(slow.step(), other).0, 1);
        let done = operation(&shop, &operation_id).await;
        assert_eq!(
            (&done["status"], outcomes(&done)),
            (
                &json!("succeeded"),
                vec!["delivered".into(), "unknown".into()]
            )
        );
        assert_eq!(
            (
                erp.requests("POST").len(),
                world.count("orders WHERE status <> 'confirmed' OR erp_reference IS NULL")
            ),
            (1, 0)
        );
    }
}

#[db_test]
async fn late_not_sent_requeues_message_unless_resent(world: World) {
    for (name, change, status) in [
        ("1", "SELECT 1", "processing"),
        ("2", "UPDATE outbox SET attempts = 3", "unresolved"),
        ("3", "UPDATE attempts SET code = NULL", "unresolved"),
    ] {
        let (erp, slow) = (
            TcpListener::bind("127.0.0.1:0").await.expect("a free port"),
            ManualRelay::new(&world, &[]),
        );
        let shop = world.shop();
        connect_to(
            &world,
            TENANT,
            &format!("https://{}/", erp.local_addr().expect("it is bound")),
            "hold",
        );
        let (_, operation_id) = create(&shop, name).await;
        let other = async {
            let _handshake = erp.accept().await.expect("the relay connects");
            end_leases(&world);
            ManualRelay::new(&world, &[]).step().await;
            world.database().execute(change);
        };
        assert_eq!(tokio::join!(slow.step(), other).0, 1);
        assert_eq!(
            operation(&shop, &operation_id).await["status"],
            status,
            "{change}"
        );
        assert_eq!(
            world.count("outbox WHERE state = 'waiting' AND unknown_since IS NULL"),
            i64::from(status == "processing")
        );
        world
            .database()
            .execute("UPDATE outbox SET state = 'abandoned'");
    }
}

/// The lost relay may have sent it as late as the end of its lease, however old an earlier
/// unknown outcome is.
#[db_test]
async fn takeover_starts_the_settle_window(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Cut]);
    let (_, operation_id) = create(&shop, "1").await;
    relay.step().await;
    make_due(&world);
    relay.step().await;
    make_due(&world);
    end_settle_window(&world);
    let mut db = Db::open(&relay_config(world.database(), &[]).database)
        .expect("the database takes connections");
    // A lease without a length is over at once; it is a lease all the same (field case 10).
    let none = LeasePolicy {
        length: Duration::ZERO,
        ..TERMS
    };
    lease_for_erp(&mut db, TENANT, none).expect("it is due");
    assert_eq!(relay.step().await, 1);
    let asked = (erp.requests("GET").len(), erp.requests("POST").len());
    assert_eq!(
        asked,
        (2, 1),
        "absent proves nothing so soon after the lost relay may have sent it"
    );
    assert_eq!(
        outcomes(&operation(&shop, &operation_id).await),
        ["unknown"; 4]
    );
}

#[db_test]
async fn lost_lease_does_not_keep_the_breaker_open(world: World) {
    let shop = shop_with(&world, &FakeErp::start(), "lookup");
    let mut db = Db::open(&relay_config(world.database(), &[]).database)
        .expect("the database takes connections");
    let terms = LeasePolicy {
        length: Duration::from_mins(10),
        ..TERMS
    };
    let mut lease = || lease_for_erp(&mut db, TENANT, terms).map(|(_, leased)| leased.len());
    create(&shop, "lost").await;
    assert_eq!(lease(), Some(1));
    let [end, pause_end] =
        [500, -5].map(|seconds| crate::server::retention::clock_plus(world.database(), seconds));
    world.database().execute(&format!(
        "UPDATE outbox SET next_attempt_at = {end}; UPDATE connections SET failures = 9, paused_until = {pause_end}"
    ));
    create(&shop, "1").await;
    create(&shop, "2").await;
    assert_eq!(
        [lease(), lease()],
        [Some(1), None],
        "one message tries, and only one"
    );
}

/// The operator checked before the relay sent and died, so that check is outdated.
#[db_test]
async fn resend_permission_covers_one_attempt(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Cut]);
    let (_, operation_id) = create(&shop, "1").await;
    relay.step().await;
    shop.post(
        &format!("/v1/operations/{operation_id}/retry"),
        "again",
        &json!({}),
    )
    .await
    .expect(200);
    let mut db = Db::open(&relay_config(world.database(), &[]).database)
        .expect("the database takes connections");
    let none = LeasePolicy {
        length: Duration::ZERO,
        ..TERMS
    };
    let leased = lease_for_erp(&mut db, TENANT, none).expect("it is due").1;
    assert!(leased[0].attempts.resend_requested, "this attempt may send");
    assert_eq!(relay.step().await, 1);
    assert_eq!(erp.requests("POST").len(), 1, "the next one may not");
    assert_eq!(
        operation(&shop, &operation_id).await["status"],
        "unresolved"
    );
}

#[db_test]
async fn messages_of_one_order_are_sent_in_sequence(world: World) {
    let (erp, relay) = (
        FakeErp::start(),
        ManualRelay::new(&world, &[("ORDERS_ERP_SETTLE", "0s")]),
    );
    let shop = shop_with(&world, &erp, "lookup");
    erp.script(&[Step::Cut]);
    let (order_id, _) = create(&shop, "1").await;
    for (key, amount) in [("p1", 1), ("p2", 2)] {
        let payment =
            json!({"orderId": order_id, "amount": amount, "currency": "EUR", "method": "card"});
        shop.post("/v1/payments", key, &payment).await.expect(201);
    }
    for _ in 0..2 {
        make_due(&world);
        assert_eq!(relay.step().await, 1, "only the export, though all are due");
    }
    for _ in 0..2 {
        make_due(&world);
        assert_eq!(relay.step().await, 1, "one payment after the other");
    }
    let kinds: Vec<String> = erp
        .requests("POST")
        .iter()
        .map(|request| request.body.clone())
        .collect();
    assert!(
        kinds[2].contains(r#""amount":"1""#) && kinds[3].contains(r#""amount":"2""#),
        "{kinds:?}"
    );
    assert_eq!(
        world.rows("SELECT DISTINCT status FROM operations"),
        [json!({"status": "succeeded"})]
    );
}

/// Each attempt writes the whole ledger to Odoo, so an older one must not finish last.
#[db_test]
async fn a_refund_and_an_amendment_of_one_order_are_never_leased_together_for_odoo(world: World) {
    let shop = world.caller(TENANT, "shop", &["orders:write", "payments:write"]);
    connect_sandbox(&world, TENANT);
    let mut content = with(&json!({"currency": "EUR", "totals": {"gross": "20"}}));
    let created = shop
        .post("/v1/orders", "order", &content)
        .await
        .expect(201)
        .json();
    let order_id = created["orderId"].as_str().expect("an id");
    ManualRelay::new(&world, &[]).drain(&world).await;
    world
        .database()
        .execute("UPDATE connections SET kind = 'odoo'");
    let mut db = crate::server::retention::connect(world.database());
    let mut take = |destination| {
        let queue = Queue {
            tenant_id: TENANT.clone(),
            destination,
        };
        lease::lease(&mut db, &queue, TERMS)
            .expect("the database works")
            .map_or_default(|(_, leased)| leased)
    };
    let refund = json!({"orderId": order_id, "amount": "5", "currency": "EUR"});

    shop.post("/v1/refunds", "first", &refund).await.expect(201);
    assert_eq!(take(Destination::Refunds).len(), 1);
    content["note"] = json!("Ring twice");
    submit::<AmendOrder>(&world, order_id, &content).await;
    assert_eq!(take(Destination::Erp).len(), 0);

    world.database().execute(
        "UPDATE outbox SET state = 'delivered', lease_token = NULL WHERE state = 'leased'",
    );
    shop.post("/v1/refunds", "second", &refund)
        .await
        .expect(201);
    let amendment = take(Destination::Erp)
        .pop()
        .expect("the first refund has arrived");
    assert_eq!(
        amendment
            .message
            .ledger
            .expect("the order has changed")
            .refunds()
            .len(),
        2
    );
    assert_eq!(take(Destination::Refunds).len(), 0);
}

#[db_test(postgres)]
async fn relay_keeps_lease_while_recording_fails(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    create(&shop_with(&world, &erp, "hold"), "1").await;
    let index = OpenTransaction::begin(world.database(), "LOCK TABLE orders IN SHARE MODE");
    let locked = async {
        eventually(SOON, "the ERP has answered", async || {
            (!erp.orders().is_empty()).then_some(())
        })
        .await;
        end_leases(&world);
        let lasts = || {
            format!(
                "outbox WHERE next_attempt_at > {}",
                crate::server::retention::clock_plus(world.database(), 5)
            )
        };
        eventually(SOON, "the lease is renewed", async || {
            (world.count(&lasts()) == 1).then_some(())
        })
        .await;
        index.roll_back();
    };
    futures_util::future::join(relay.step(), locked).await;
    assert_eq!(
        (
            world.count("orders WHERE status = 'confirmed'"),
            world.count("attempts")
        ),
        (1, 1)
    );
}

/// Field case 80: the database rejects the record of an attempt with 40001. The relay repeats
/// the transaction, but not the request to the ERP.
#[db_test(postgres)]
async fn serialization_failure_repeats_recording_but_not_the_request(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (_, operation_id) = create(&shop, "1").await;
    reject_twice(&world, "UPDATE", "WHEN (NEW.state = 'delivered')");
    relay.step().await;
    assert_eq!(
        world.rows("SELECT last_value FROM tries"),
        [json!({"last_value": 3})]
    );
    assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
    assert_eq!(
        (erp.requests("POST").len(), erp.requests("GET").len()),
        (1, 0)
    );
}

/// The database takes no outcome for longer than a lease lasts.
#[db_test(postgres)]
async fn relay_does_not_take_over_its_own_unrecorded_lease(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "hold");
    let (_, operation_id) = create(&shop, "1").await;
    world.database().execute(
        "CREATE SEQUENCE tries; \
         CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('tries'); RAISE disk_full; END $$; \
         CREATE TRIGGER refuse BEFORE UPDATE ON outbox FOR EACH ROW WHEN (NEW.state = 'delivered') EXECUTE FUNCTION refuse()",
    );
    let bad_day = async {
        eventually(SOON, "the record fails again", async || {
            world
                .rows("SELECT 1 AS one FROM tries WHERE last_value > 1")
                .pop()
        })
        .await;
        end_leases(&world);
        create(&shop, "2").await;
        eventually(SOON, "the relay has leased since", async || {
            (erp.orders().len() == 2).then_some(())
        })
        .await;
        world.database().execute("CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$");
    };
    ManualRelay::new(&world, &[]).run_beside(bad_day).await;
    assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
    assert_eq!(
        world.rows("SELECT DISTINCT attempts FROM outbox"),
        [json!({"attempts": 1})]
    );
}

#[db_test(postgres)]
async fn lease_with_unknown_commit_expires_unused(world: World) {
    let (erp, (proxy, url)) = (FakeErp::start(), Proxy::to(world.database().url()));
    let shop = shop_with(&world, &erp, "lookup");
    let relay = ManualRelay::on(&Database::guest(&url), &[("ORDERS_ERP_SETTLE", "0s")]);
    let cases = [
        (Mode::BreakAfterCommit, &["unknown", "delivered"][..]),
        (Mode::BreakBeforeCommit, &["delivered"]),
    ];
    for (number, (mode, expected)) in cases.into_iter().enumerate() {
        let (_, operation_id) = create(&shop, &number.to_string()).await;
        proxy.set(mode);
        assert_eq!((relay.step().await, erp.orders().len()), (0, number));
        end_leases(&world);
        assert_eq!(relay.step().await, 1);
        assert_eq!(outcomes(&operation(&shop, &operation_id).await), expected);
        assert_eq!(erp.requests("POST").len(), number + 1);
    }
}

/// Field case 69: the command fails behind its message, and runs again inside; what was rolled
/// back was never written.
#[db_test(postgres)]
async fn retried_command_enqueues_one_message(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    reject_twice(&world, "INSERT", "");
    create(&shop, "1").await;
    assert_eq!(
        world.rows("SELECT last_value FROM tries"),
        [json!({"last_value": 3})]
    );
    assert_eq!(
        (
            world.count("outbox"),
            world.count("orders"),
            world.count("claims")
        ),
        (1, 1, 1)
    );
    relay.drain(&world).await;
    assert_eq!(erp.requests("POST").len(), 1);
}

/// Field case 60: a cleaner that sleeps inside its transaction, and a message whose relay has
/// died.
#[db_test(postgres)]
async fn blocked_retention_job_does_not_block_the_relay(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "lookup");
    let (_, old) = create(&shop, "old").await;
    relay.drain(&world).await;
    let (_, stuck) = create(&shop, "stuck").await;
    age_where(world.database(), FORGOTTEN, "idempotency_key = 'key-old'");
    // An answer that is a year overdue would look like a clock that jumped, and the cleaner
    // would wait.
    world
        .database()
        .execute("UPDATE operations SET replay_until = retain_until");
    world.database().execute(
        "CREATE FUNCTION doze() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(3600); RETURN OLD; END $$; \
         CREATE TRIGGER doze BEFORE DELETE ON claims FOR EACH ROW WHEN (OLD.client_id <> '') EXECUTE FUNCTION doze()",
    );
    world.restart(&[("ORDERS_CLEANER_INTERVAL", "1s")]).await;
    let shop = shop.at(world.address());
    let asleep =
        "FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()";
    eventually(SOON, "the cleaner sleeps", async || {
        (!world.rows(&format!("SELECT 1 AS one {asleep}")).is_empty()).then_some(())
    })
    .await;
    let mut db = Db::open(&relay_config(world.database(), &[]).database)
        .expect("the database takes connections");
    assert_eq!(
        lease_for_erp(&mut db, TENANT, TERMS)
            .expect("it is due")
            .1
            .len(),
        1
    );
    end_leases(&world);
    assert_eq!(relay.step().await, 1);
    end_settle_window(&world);
    relay.drain(&world).await;
    assert_eq!(operation(&shop, &stuck).await["status"], "succeeded");
    assert_eq!(
        world.rows(&format!("SELECT count(*) AS found {asleep}")),
        [json!({"found": 1})],
        "it still sleeps"
    );
    // The trigger itself could not be dropped: the sleeper holds its table.
    world.database().execute(&format!(
        "CREATE OR REPLACE FUNCTION doze() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN OLD; END $$; \
         SELECT pg_terminate_backend(pid) {asleep}"
    ));
    eventually(SOON, "the cleaner comes by again", async || {
        (shop.get(&format!("/v1/operations/{old}")).await.status == 404).then_some(())
    })
    .await;
}

/// Lets the outbox reject two statements of a kind with 40001, and take the third.
fn reject_twice(world: &World, statement: &str, when: &str) {
    // A sequence counts on when its transaction is rolled back.
    world.database().execute(&format!(
        "CREATE SEQUENCE tries; \
         CREATE FUNCTION refuse_twice() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
             IF nextval('tries') <= 2 THEN RAISE EXCEPTION 'conflict' USING ERRCODE = '40001'; END IF; \
             RETURN NEW; END $$; \
         CREATE TRIGGER refuse AFTER {statement} ON outbox FOR EACH ROW {when} EXECUTE FUNCTION refuse_twice()"
    ));
}
