//! The service on Citus. Debian has no Citus package, so tables and functions of the same names
//! stand in for it and record their calls. They refuse no statement: only `make test-citus` finds
//! those.

use std::assert_matches;
use std::time::Duration;

use diesel::RunQueryDsl;
use diesel::dsl::sql;
use diesel::sql_types::Text;
use order_service::db::{Db, DbError};
use order_service::outbox::relay::due;
use order_service_server::app::migrate;
use order_service_server::cleaner::{self, Sweep};
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::orders::{Tally, smallest};
use support::relay::{ManualRelay, SECRET, connect, create, shop_with};
use support::settings::config;
use support::wait::eventually;
use support::world::{TENANT, World};

use crate::server::retention::{self, plans::statements_of};

/// The part of Citus that the service uses, in a schema of its own like the real one. The tenants
/// whose names begin with `other` are on the first worker.
const STAND_IN: &str = "CREATE SCHEMA stand_in; \
    CREATE TABLE stand_in.pg_dist_partition (number SERIAL, logicalrelid REGCLASS, partkey TEXT, repmodel \"char\", beside TEXT); \
    CREATE FUNCTION stand_in.create_reference_table(REGCLASS) RETURNS VOID LANGUAGE SQL AS \
        $$ INSERT INTO stand_in.pg_dist_partition (logicalrelid, repmodel) VALUES ($1, 't') $$; \
    CREATE FUNCTION stand_in.create_distributed_table(REGCLASS, TEXT, colocate_with TEXT) RETURNS VOID LANGUAGE SQL AS \
        $$ INSERT INTO stand_in.pg_dist_partition (logicalrelid, partkey, repmodel, beside) VALUES ($1, $2, 's', $3) $$; \
    CREATE TABLE stand_in.truncated (name TEXT); \
    CREATE FUNCTION stand_in.truncate_local_data_after_distributing_table(REGCLASS) RETURNS VOID LANGUAGE SQL AS \
        $$ INSERT INTO stand_in.truncated VALUES ($1::text) $$; \
    CREATE TABLE stand_in.pg_dist_placement AS SELECT id::bigint AS shardid, id AS groupid FROM generate_series(1, 2) AS id; \
    CREATE FUNCTION stand_in.get_shard_id_for_distribution_column(REGCLASS, TEXT) RETURNS BIGINT LANGUAGE SQL AS \
        $$ SELECT CASE WHEN $2 LIKE 'other%' THEN 1 ELSE 2 END::bigint $$; \
    DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET search_path = public, stand_in', current_database()); END $$";

/// Fails every statement that reads a row of the first worker's tenants from this table, until
/// `stand_in.down` is emptied.
fn stop_first_worker(database: &Database, table: &str) {
    database.execute(&format!(
        "CREATE TABLE stand_in.down AS SELECT tenant_id FROM tenants WHERE tenant_id LIKE 'other%'; \
         ALTER TABLE {table} RENAME TO all_{table}; \
         CREATE FUNCTION is_up(tenant TEXT) RETURNS BOOLEAN LANGUAGE plpgsql COST 10000 AS $$ BEGIN \
             IF tenant IN (TABLE stand_in.down) THEN RAISE EXCEPTION 'the worker is down'; END IF; \
             RETURN TRUE; END $$; \
         CREATE VIEW {table} AS SELECT * FROM all_{table} WHERE is_up(tenant_id)"
    ));
}

/// How each table was distributed, in order.
fn distributed(database: &Database) -> Vec<Value> {
    database.rows("SELECT logicalrelid::text AS name, partkey, beside FROM stand_in.pg_dist_partition ORDER BY number")
}

#[test]
fn migrating_distributes_each_table_once_by_tenant_on_postgres() {
    let database = Database::empty(Dialect::Postgres);
    database.execute(STAND_IN);
    let url = config(database.url(), &[]).database;
    assert_ne!(
        migrate(&url).expect("the migrations apply"),
        [] as [String; 0]
    );
    let tables = distributed(&database);
    let everywhere = ["api_keys", "clients", "desk_sessions", "people", "tenants"];
    let (mut copied, by_tenant): (Vec<_>, Vec<_>) = tables
        .iter()
        .cloned()
        .partition(|table| table["partkey"].is_null());
    copied.sort_by_key(Value::to_string);
    assert_eq!(
        copied,
        everywhere.map(|name| json!({"name": name, "partkey": null, "beside": null}))
    );
    assert_eq!(
        by_tenant[0],
        json!({"name": "orders", "partkey": "tenant_id", "beside": "none"})
    );
    assert!(by_tenant.len() > 10);
    assert!(
        by_tenant[1..]
            .iter()
            .all(|table| table["partkey"] == "tenant_id" && table["beside"] == "orders"),
        "{by_tenant:?}"
    );

    // As after a restore: the referencing table is the older one, and has rows.
    database.execute(
        "CREATE TABLE scratch (note TEXT); CREATE TABLE child (tenant_id TEXT); CREATE TABLE parent (tenant_id TEXT PRIMARY KEY); \
         INSERT INTO child VALUES (NULL); ALTER TABLE child ADD FOREIGN KEY (tenant_id) REFERENCES parent",
    );
    assert_eq!(migrate(&url).expect("nothing is pending"), [] as [&str; 0]);
    let more: Vec<Value> = distributed(&database)[tables.len()..]
        .iter()
        .map(|table| table["name"].clone())
        .collect();
    assert_eq!(more, ["parent", "child"]);
    assert_eq!(
        database.rows("SELECT name FROM stand_in.truncated"),
        [json!({"name": "child"})]
    );
}

#[db_test(postgres)]
async fn orders_are_accepted_and_delivered(world: World) {
    world.database().execute(STAND_IN);
    world.restart(&[]).await;
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "lookup");
    let other = world.caller("other", "shop", &["orders:write"]);
    connect(&world, "other", &erp, "lookup");
    create(&shop, "1").await;
    create(&shop, "1").await;
    other.post("/v1/orders", "k", &smallest()).await.expect(201);
    assert_eq!(Tally::of(world.database()), Tally::orders(2));

    // One query, however many tenants there are.
    let due = |db: &mut Db| {
        assert!(matches!(db, Db::Citus(_)));
        due::queues(db).expect("it works")
    };
    assert_eq!(
        statements_of(world.database(), |db| assert_eq!(due(db).len(), 2)).len(),
        1
    );
    ManualRelay::new(&world, &[]).drain(&world).await;
    assert_eq!(erp.orders().len(), 2);
}

#[db_test(postgres)]
async fn a_worker_outage_stops_only_the_requests_and_deliveries_of_its_tenants(world: World) {
    world.database().execute(STAND_IN);
    let erp = FakeErp::start();
    for tenant in [TENANT.as_str(), "other", "other-too"] {
        world.caller(tenant, "shop", &["orders:write"]);
        connect(&world, tenant, &erp, "lookup");
    }
    world.restart(&[]).await;
    for tenant in ["other", "other-too"] {
        world
            .caller(tenant, "shop", &["orders:write"])
            .post("/v1/orders", "before", &smallest())
            .await
            .expect(201);
    }
    stop_first_worker(world.database(), "connections");

    // The statement for all tenants, the first tenant of the stopped worker, and `acme`.
    let asked = statements_of(world.database(), |db| {
        assert_eq!(due::queues(db).expect("it works"), []);
    });
    assert_eq!(
        asked.iter().filter(|sql| sql.contains("outbox")).count(),
        3,
        "{asked:#?}"
    );

    world
        .restart(&[
            ("ORDERS_RELAY", "on"),
            ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
            SECRET,
        ])
        .await;
    let (shop, other) = (
        world.shop(),
        world.caller("other", "shop", &["orders:write"]),
    );
    other.post("/v1/orders", "1", &smallest()).await.expect(503);
    shop.get("/readyz").await.expect(200);
    create(&shop, "1").await;
    let delivered = async |orders: i64| {
        (world.count("outbox WHERE state = 'delivered'") == orders).then_some(())
    };
    eventually(
        Duration::from_mins(1),
        "the order of the running worker",
        async || delivered(1).await,
    )
    .await;
    assert_eq!(world.count("attempts WHERE tenant_id LIKE 'other%'"), 0);

    world.database().execute("DELETE FROM stand_in.down");
    other.post("/v1/orders", "1", &smallest()).await.expect(201);
    eventually(Duration::from_mins(1), "all orders", async || {
        delivered(4).await
    })
    .await;
    assert_eq!((world.count("orders"), erp.requests("POST").len()), (4, 4));
}

#[db_test(postgres)]
async fn a_worker_outage_stops_the_cleaner_only_for_its_tenants(world: World) {
    let database = world.database();
    database.execute(STAND_IN);
    for tenant in [TENANT.as_str(), "other"] {
        let shop = world.caller(tenant, "shop", &["orders:write"]);
        for key in ["old", "recent"] {
            shop.post("/v1/orders", key, &smallest()).await.expect(201);
        }
    }
    database.execute(
        "UPDATE operations SET retain_until = '2000-01-01' WHERE idempotency_key = 'old'; \
         UPDATE operations SET created_at = created_at - interval '36 hours'",
    );
    stop_first_worker(database, "operations");

    // The cleanup is years overdue, but `acme` has a command of yesterday.
    let db = &mut retention::connect(database);
    assert!(!cleaner::clock_may_have_jumped(db).unwrap());

    let mut sweep = Sweep::begin(db, 100).unwrap();
    let failure = std::iter::from_fn(|| sweep.clean_batch(db).transpose()).find_map(Result::err);
    assert_matches!(failure, Some(DbError::Database(_)));
    let old_keys = || database.rows("SELECT tenant_id FROM claims WHERE idempotency_key = 'old'");
    assert_eq!(old_keys(), [json!({"tenant_id": "other"})]);

    database.execute("DELETE FROM stand_in.down");
    retention::sweep(database, 100);
    assert_eq!(old_keys(), [] as [Value; 0]);
}

#[db_test(postgres)]
async fn a_worker_outage_stops_the_lookup_of_dead_letters_only_for_its_tenants(world: World) {
    let database = world.database();
    database.execute(STAND_IN);
    let (erp, other_erp) = (FakeErp::start(), FakeErp::start());
    let shop = shop_with(&world, &erp, "lookup");
    let other = world.caller("other", "shop", &["orders:write"]);
    connect(&world, "other", &other_erp, "lookup");
    create(&shop, "1").await;
    other.post("/v1/orders", "1", &smallest()).await.expect(201);
    database.execute(
        "UPDATE outbox SET state = 'dead_letter', acknowledged_at = created_at, next_attempt_at = '2000-01-01'",
    );
    stop_first_worker(database, "outbox");

    let relay = ManualRelay::new(&world, &[]);
    let lookups = || [&erp, &other_erp].map(|erp| erp.requests("GET").len());
    relay.look_for_unconfirmed().await;
    assert_eq!(lookups(), [1, 0]);

    database.execute("DELETE FROM stand_in.down");
    relay.look_for_unconfirmed().await;
    assert_eq!(lookups()[1], 1);
}

#[db_test(postgres)]
async fn citus_session_settings_apply_only_on_citus(world: World) {
    let settings = || {
        let mut db =
            Db::open(&config(world.database().url(), &[]).database).expect("it takes connections");
        let (Db::Postgres(postgres) | Db::Citus(postgres)) = &mut db else {
            panic!("it is PostgreSQL")
        };
        let read = "current_setting('plan_cache_mode') || ' ' || COALESCE(current_setting('citus.propagate_set_commands', TRUE), '')";
        diesel::select(sql::<Text>(read))
            .get_result::<String>(postgres.connection())
            .expect("it answers")
    };
    assert_eq!(settings(), "auto ");
    world.database().execute(STAND_IN);
    assert_eq!(settings(), "force_custom_plan local");
}
