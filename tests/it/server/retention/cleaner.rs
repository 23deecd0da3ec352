//! The cleaner: batches, round-robin over tenants, concurrent cleaners, the background job and the
//! CLI.

use std::collections::BTreeMap;
use std::time::Duration;

use diesel::{RunQueryDsl, sql_query};
use insta::assert_snapshot;
use order_service::db::Db;

use super::{DAY, FORGOTTEN, SPENT, assert_whole, connect, order, seed, seed_for, sweep};
use support::database::Database;
use support::db_test;
use support::http::Caller;
use support::process;
use support::relay::shop_without_erp;
use support::wait::eventually;
use support::world::World;

/// A sweep in the background takes less than a second; this is for one that never comes.
const LIMIT: Duration = Duration::from_mins(3);

fn bodies_kept(world: &World) -> usize {
    world
        .rows("SELECT 1 AS kept FROM operations WHERE response_body IS NOT NULL")
        .len()
}

#[db_test]
async fn batches_are_limited_and_tenants_alternate(world: World) {
    world.shop();
    world.caller("zeta", "shop", &["orders:read"]);
    seed(world.database(), "a", 7, -60, DAY);
    seed_for(world.database(), "zeta", "z", 4, -60, DAY);
    seed(world.database(), "fresh", 5, 60, DAY);
    let batches = sweep(world.database(), 3);
    let done: Vec<_> = batches
        .iter()
        .map(|batch| (batch.tenant_id.as_str(), batch.step.as_str(), batch.rows))
        .collect();
    assert_eq!(
        done,
        [
            ("acme", "bodies", 3),
            ("zeta", "bodies", 3),
            ("acme", "bodies", 3),
            ("zeta", "bodies", 1),
            ("acme", "bodies", 1)
        ]
    );
    assert_eq!(
        (
            bodies_kept(&world),
            world.count("claims"),
            world.count("operations")
        ),
        (5, 16, 16)
    );
    assert_eq!(sweep(world.database(), 3), []);
}

#[db_test]
async fn keys_are_deleted_completely_and_oldest_first(world: World) {
    world.shop();
    seed(world.database(), "late", 2, -DAY, -60);
    seed(world.database(), "early", 2, -DAY, -120);
    let mut db = connect(world.database());
    let mut sweeping =
        order_service_server::cleaner::Sweep::begin(&mut db, 2).expect("the database answers");
    let first = sweeping
        .clean_batch(&mut db)
        .expect("done")
        .expect("there is something to do");
    assert_eq!((first.step.as_str(), first.rows), ("keys", 2));
    let left = world.rows("SELECT idempotency_key FROM claims ORDER BY idempotency_key");
    assert_eq!(
        left,
        [
            serde_json::json!({"idempotency_key": "late-1"}),
            serde_json::json!({"idempotency_key": "late-2"})
        ]
    );
    assert_whole(world.database());
    let steps: Vec<_> = sweep(world.database(), 500)
        .iter()
        .map(|batch| batch.step.as_str())
        .collect();
    assert_eq!(
        (steps, world.count("claims"), world.count("operations")),
        (vec!["keys"], 0, 0)
    );
}

#[db_test]
async fn several_cleaners_share_the_work(world: World) {
    world.shop();
    seed(world.database(), "spent", 600, -60, DAY);
    seed(world.database(), "old", 600, -DAY, -60);
    let database = world.database();
    let totals = std::thread::scope(|scope| {
        let cleaners: Vec<_> = (0..3)
            .map(|_| scope.spawn(|| sweep(database, 50)))
            .collect();
        let mut totals = BTreeMap::new();
        for batch in cleaners
            .into_iter()
            .flat_map(|cleaner| cleaner.join().expect("no cleaner fails"))
        {
            *totals.entry(batch.step.as_str()).or_insert(0) += batch.rows;
        }
        totals
    });
    // A key is forgotten by one of them alone. A body that was dropped is not dropped again.
    assert_eq!(totals["keys"], 600);
    assert_eq!(totals["bodies"], 600);
    assert_eq!(
        (
            world.count("claims"),
            world.count("operations"),
            bodies_kept(&world)
        ),
        (600, 600, 0)
    );
    assert_whole(world.database());
}

#[db_test]
async fn background_cleanup_runs_and_is_counted(world: World) {
    world
        .restart(&[
            ("ORDERS_CLEANER_INTERVAL", "100ms"),
            ("ORDERS_METRICS_BIND", "127.0.0.1:0"),
        ])
        .await;
    world.shop();
    seed(world.database(), "spent", 5, -60, DAY);
    seed(world.database(), "old", 3, -DAY, -60);
    eventually(LIMIT, "the cleaner to have done everything", async || {
        (world.count("claims") == 5 && bodies_kept(&world) == 0).then_some(())
    })
    .await;
    let metrics = Caller::new(world.metrics_address().expect("metrics are on"), None);
    eventually(LIMIT, "the sweep to be counted", async || {
        let text = metrics.get("/metrics").await.expect(200).text();
        [
            r#"orders_cleaner_rows_total{step="keys"} 3"#,
            r#"orders_cleaner_rows_total{step="bodies"} 5"#,
            r#"orders_cleaner_sweeps_total{outcome="done"}"#,
        ]
        .iter()
        .all(|line| text.contains(line))
        .then_some(())
    })
    .await;
}

#[db_test]
async fn a_clock_jump_deletes_no_stored_response(world: World) {
    let database = support::database::Database::migrated(world.dialect());
    database.execute("INSERT INTO tenants (tenant_id) VALUES ('acme')");
    seed(&database, "fresh", 3, -358 * DAY, 35 * DAY);
    let mut service =
        support::process::Process::serve(database.url(), &[("ORDERS_CLEANER_INTERVAL", "100ms")]);
    // The warning about the clock suggests this command.
    service.until_logged("retention run --force");

    // The clock is right again, and the cleaner goes on.
    database.execute(&format!(
        "UPDATE operations SET replay_until = {}",
        crate::server::retention::clock_plus(&database, 7 * DAY)
    ));
    seed(&database, "old", 1, -DAY, -60);
    eventually(LIMIT, "a sweep", async || {
        (database.rows("SELECT command FROM claims").len() == 3).then_some(())
    })
    .await;
    assert_eq!(
        database
            .rows("SELECT response_body FROM operations WHERE response_body IS NOT NULL")
            .len(),
        3
    );
}

#[db_test]
async fn a_restart_does_not_reset_the_grace_period(world: World) {
    world.shop();
    seed(world.database(), "overdue", 3, -500 * DAY, -100 * DAY);
    let yesterday = crate::server::retention::clock_plus(world.database(), -DAY - 60);
    world
        .database()
        .execute(&format!("UPDATE operations SET created_at = {yesterday}"));
    world.restart(&[("ORDERS_CLEANER_INTERVAL", "100ms")]).await;
    eventually(LIMIT, "a sweep", async || {
        (world.count("claims") == 0).then_some(())
    })
    .await;
}

#[db_test(settings = &[("ORDERS_CLEANER_INTERVAL", "100ms"), ("ORDERS_METRICS_BIND", "127.0.0.1:0")])]
async fn a_failed_sweep_is_counted_and_resumed(world: World) {
    world.shop();
    world
        .database()
        .execute("ALTER TABLE outbox RENAME TO away");
    seed(world.database(), "old", 3, -DAY, -60);
    let metrics = Caller::new(world.metrics_address().expect("metrics are on"), None);
    eventually(LIMIT, "a sweep to fail", async || {
        let text = metrics.get("/metrics").await.expect(200).text();
        text.contains(r#"orders_cleaner_sweeps_total{outcome="failed"}"#)
            .then_some(())
    })
    .await;
    assert_eq!((world.count("claims"), world.count("operations")), (3, 3));
    world
        .database()
        .execute("ALTER TABLE away RENAME TO outbox");
    eventually(LIMIT, "the cleaner to go on", async || {
        (world.count("claims") == 0).then_some(())
    })
    .await;
}

#[db_test]
async fn the_cli_counts_and_cleans_while_the_service_runs(world: World) {
    let shop = shop_without_erp(&world);
    world.caller("zeta", "shop", &["orders:read"]);
    world.caller("idle", "shop", &["orders:read"]);
    seed(world.database(), "spent", 4, -60, DAY);
    seed(world.database(), "old", 3, -DAY, -60);
    seed_for(world.database(), "zeta", "z", 2, -60, DAY);
    shop.post("/v1/orders", "key-1", &order(Some("1")))
        .await
        .expect(201);
    let retention = |arguments: &[&str]| {
        let output = process::run(
            world.database().url(),
            &[&["retention", "run"], arguments].concat(),
            &[],
        );
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("the program writes text")
    };

    let counted = retention(&["--dry-run"]);
    assert_snapshot!(counted, @"
    acme	3 keys to delete	4 responses to delete	0 webhook events to delete	0 reservations to delete
    zeta	0 keys to delete	2 responses to delete	0 webhook events to delete	0 reservations to delete
    ");
    assert_eq!(retention(&["--dry-run"]), counted);
    assert_eq!((world.count("claims"), bodies_kept(&world)), (10, 10));
    assert_snapshot!(retention(&[]), @"
    acme	3 keys deleted	4 responses deleted	0 webhook events deleted	0 reservations deleted
    zeta	0 keys deleted	2 responses deleted	0 webhook events deleted	0 reservations deleted
    ");
    assert_eq!((world.count("claims"), bodies_kept(&world)), (7, 1));
    assert_eq!(retention(&[]), "");
    assert_eq!(retention(&["--dry-run"]), "");
    let replay = shop
        .post("/v1/orders", "key-1", &order(Some("1")))
        .await
        .expect(201);
    assert_eq!(replay.header("idempotent-replayed"), Some("true"));
}

#[db_test]
async fn the_cli_deletes_nothing_after_a_clock_jump(world: World) {
    world.shop();
    seed(world.database(), "fresh", 3, -358 * DAY, 35 * DAY);
    let rejected = process::run(world.database().url(), &["retention", "run"], &[]);
    assert!(
        !rejected.status.success() && String::from_utf8_lossy(&rejected.stderr).contains("--force"),
        "{rejected:?}"
    );
    assert_eq!(bodies_kept(&world), 3);
    assert!(
        process::run(
            world.database().url(),
            &["retention", "run", "--force"],
            &[]
        )
        .status
        .success()
    );
    assert_eq!(bodies_kept(&world), 0);
}

#[db_test]
async fn the_cli_reports_missing_prerequisites(world: World) {
    let empty = Database::empty(world.dialect());
    let output = process::run(empty.url(), &["retention", "run", "--dry-run"], &[]);
    assert!(!output.status.success());
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.lines().count() == 1 && said.contains("'order-service migrate'"),
        "{said}"
    );
}

/// The service's own limit would end such a transaction on a slow machine.
const PATIENT: &str = "SET LOCAL idle_in_transaction_session_timeout = 0";

/// Runs `work` while a transaction holds the rows that `lock` locks.
fn while_locked<T>(database: &Database, lock: &str, work: impl FnOnce() -> T) -> T {
    connect(database)
        .transaction(Duration::from_secs(5), |db| {
            let (Db::Postgres(postgres) | Db::Citus(postgres)) = db else {
                panic!("rows are locked on PostgreSQL alone")
            };
            sql_query(PATIENT).execute(postgres.connection())?;
            sql_query(lock).execute(postgres.connection())?;
            Ok(work())
        })
        .expect("nobody else holds these rows")
}

#[db_test(postgres)]
async fn locked_rows_are_skipped(world: World) {
    world.shop();
    seed(world.database(), "old", 3, -DAY, -60);
    for (prefix, lock, keys, bodies) in [
        // The body of the key that cannot be forgotten is past its window, too.
        (
            "spent",
            "SELECT 1 FROM claims WHERE tenant_id = 'acme' AND idempotency_key = 'old-2' FOR UPDATE",
            2,
            4,
        ),
        (
            "later",
            "SELECT 1 FROM operations WHERE tenant_id = 'acme' \
             AND idempotency_key IN ('old-2', 'later-1') FOR UPDATE",
            0,
            2,
        ),
    ] {
        seed(world.database(), prefix, 3, -60, DAY);
        let batches = while_locked(world.database(), lock, || sweep(world.database(), 500));
        let rows = |step| {
            batches
                .iter()
                .filter(|batch| batch.step.as_str() == step)
                .map(|batch| batch.rows)
                .sum()
        };
        assert_eq!((rows("keys"), rows("bodies")), (keys, bodies), "{lock}");
    }
    assert_eq!(sweep(world.database(), 500).len(), 2);
    assert_eq!((world.count("claims"), bodies_kept(&world)), (6, 0));
    assert_whole(world.database());
}

#[db_test(postgres)]
async fn requests_are_served_during_a_slow_cleanup(world: World) {
    world.restart(&[("ORDERS_POOL_SIZE", "1")]).await;
    let shop = shop_without_erp(&world);
    for (key, aged) in [("spent", SPENT), ("old", FORGOTTEN)] {
        shop.post("/v1/orders", key, &order(Some(key)))
            .await
            .expect(201);
        super::age_where(
            world.database(),
            aged,
            &format!("idempotency_key = '{key}'"),
        );
    }
    // A batch that does not come to its end holds the rows as this transaction does.
    let mut db = connect(world.database());
    let (Db::Postgres(postgres) | Db::Citus(postgres)) = &mut db else {
        panic!("this test is for PostgreSQL")
    };
    let conn = postgres.connection();
    sql_query("BEGIN")
        .execute(conn)
        .expect("a transaction begins");
    sql_query(PATIENT).execute(conn).expect("it is a setting");
    sql_query("SELECT 1 FROM claims JOIN operations USING (tenant_id) WHERE tenant_id = 'acme' FOR UPDATE")
        .execute(conn)
        .expect("nobody holds these rows");

    assert_eq!(
        shop.post("/v1/orders", "spent", &order(Some("spent")))
            .await
            .expect(409)
            .error(),
        "IdempotencyKeyExpired"
    );
    shop.post("/v1/orders", "new", &order(Some("new")))
        .await
        .expect(201);
    // The forgotten key itself is the one thing that has to wait, as long as its client wants,
    // and then hears the truth.
    let request = shop
        .request(reqwest::Method::POST, "/v1/orders")
        .header("Idempotency-Key", "old");
    let waiting =
        support::http::send(request.header("Prefer", "wait=1").json(&order(Some("old")))).await;
    assert_eq!(waiting.expect(409).error(), "IdempotencyKeyInProgress");

    sql_query("ROLLBACK")
        .execute(conn)
        .expect("a transaction ends");
    assert_eq!(
        shop.post("/v1/orders", "old", &order(Some("old")))
            .await
            .expect(409)
            .error(),
        "DuplicateOrder"
    );
    assert_eq!(world.count("orders"), 3);
}
