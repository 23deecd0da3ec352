//! The statements behind `GET /v1/operations/{id}`, which clients call at least once per order.

use std::time::Duration;

use diesel::RunQueryDsl;
use diesel::dsl::sql;
use diesel::sql_types::BigInt;
use order_service::db::Db;
use order_service::on_db;
use order_service::orders::progress::stored;
use serde_json::{Value, json};
use support::db_test;
use support::erp::FakeErp;
use support::relay::{ManualRelay, create, operation, shop_with};
use support::world::{TENANT, World};

use crate::server::retention::plans::statements_of;
use crate::server::retention::{DAY, connect, seed};

fn poll(db: &mut Db, operation_id: &str) {
    let found = stored::find(db, TENANT, &operation_id.into());
    assert!(found.expect("the query succeeds").is_some());
}

#[db_test]
async fn a_poll_takes_two_round_trips_while_pending_and_one_when_finished(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let (_, id) = create(&shop, "1").await;

    assert_eq!(operation(&shop, &id).await["status"], "processing");
    let pending = statements_of(world.database(), |db| poll(db, &id));
    assert_eq!(pending.len(), 2, "{pending:#?}");

    ManualRelay::new(&world, &[]).drain(&world).await;

    assert_eq!(operation(&shop, &id).await["status"], "succeeded");
    let finished = statements_of(world.database(), |db| poll(db, &id));
    assert_eq!(finished, pending[..1]);

    // Without a transaction, only a single statement reads from a single snapshot.
    for table in ["operations", "outbox", "attempts", "orders"] {
        assert!(finished[0].contains(table), "{table}: {finished:?}");
    }
}

/// PostgreSQL caches a generic plan after five executions, here while the tables are nearly empty.
#[db_test(postgres)]
async fn a_poll_plan_cached_on_empty_tables_reads_only_its_own_rows(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let (_, id) = create(&shop, "1").await;
    ManualRelay::new(&world, &[]).drain(&world).await;

    let mut db = connect(world.database());
    for _ in 0..10 {
        poll(&mut db, &id);
    }
    let reused = "(SELECT sum(generic_plans)::bigint FROM pg_prepared_statements)";
    assert_eq!(session_value(&mut db, reused), 5);

    // These ids sort before the polled order's, so a scan of the tenant would have to read them.
    seed(world.database(), "other", 20_000, DAY, DAY);
    world.database().execute(
        "INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, currency, status, reference, paid_amount, \
             document, version, created_at, updated_at) \
         SELECT tenant_id, operation_id, client_id, operation_id, '', 'EUR', 'accepted', operation_id, '0', '{}', 1, now(), now() \
         FROM operations WHERE order_id IS NULL; \
         INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, state, payload, created_at) \
         SELECT tenant_id, 'a' || operation_id, operation_id, 'order.created', operation_id, 1, 'delivered', '{}', now() \
         FROM operations WHERE order_id IS NULL; \
         INSERT INTO attempts (tenant_id, message_id, number, started_at, trace_id) \
         SELECT tenant_id, 'a' || operation_id, 1, now(), '' FROM operations WHERE order_id IS NULL",
    );

    // The session's counters are flushed only between transactions.
    let blocks = db.trial(Duration::ZERO, |db| {
        let fetched = "(SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint FROM pg_class \
            WHERE relname ~ '^(operations|outbox|attempts|orders)')";
        let before = session_value(db, fetched);
        poll(db, &id);
        Ok(session_value(db, fetched) - before)
    });
    let blocks = blocks.expect("the transaction runs");

    // Each of the five lookups descends a B-tree. Scanning the tenant takes hundreds of blocks.
    assert!((5..=50).contains(&blocks), "a poll read {blocks} blocks");
}

fn session_value(db: &mut Db, expression: &str) -> i64 {
    let query = diesel::select(sql::<BigInt>(expression));
    on_db!(db, |conn| query.get_result(conn)).expect("the expression is valid")
}

#[db_test]
async fn a_poll_lists_100_attempts_and_a_page_shares_500_among_its_messages(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let (_, id) = create(&shop, "0").await;
    for number in 1..10 {
        create(&shop, &number.to_string()).await;
    }
    world.database().execute(
        "UPDATE outbox SET attempts = 120; \
         WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 120) \
         INSERT INTO attempts (tenant_id, message_id, number, started_at, trace_id) \
         SELECT tenant_id, message_id, n, created_at, '' FROM outbox, n WHERE tenant_id = 'acme'",
    );

    // This operation has no message, so it takes no share.
    shop.post("/v1/orders", "k", &json!({})).await.expect(400);

    let numbers = |operation: &Value| -> Vec<i64> {
        let attempts = operation["erp"]["attempts"]
            .as_array()
            .into_iter()
            .flatten();
        attempts.filter_map(|one| one["number"].as_i64()).collect()
    };
    let polled = operation(&shop, &id).await;
    assert_eq!(numbers(&polled), (21..=120).collect::<Vec<_>>());

    let page = shop.get("/v1/operations").await.expect(200).json();
    let operations = page["operations"].as_array().expect("a list");
    let mut listed: Vec<Vec<i64>> = operations.iter().map(numbers).collect();
    listed.retain(|numbers| !numbers.is_empty());
    assert_eq!(operations.len(), 11);
    assert_eq!(listed, vec![(71..=120).collect::<Vec<_>>(); 10]);
}
