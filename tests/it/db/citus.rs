//! What the program does where PostgreSQL is a Citus. There is none here: tables and functions of the same names stand in for
//! it, and write down what is asked of them. `docs/scale.md` says what was tried on a real one.

use std::time::Duration;

use diesel::RunQueryDsl;
use diesel::dsl::sql;
use diesel::sql_types::Text;
use futures_util::future::join_all;
use order_service::db::{Db, Pools, migrate};
use order_service::on_db;
use order_service::outbox::due;
use serde_json::{Value, json};

use crate::harness::database::{Database, Dialect};
use crate::harness::erp::FakeErp;
use crate::harness::orders::{Tally, smallest};
use crate::harness::proxy::{Mode, Proxy};
use crate::harness::relay::{HandRelay, SECRET, connect, create, shop_with};
use crate::harness::settings::config;
use crate::harness::wait::eventually;
use crate::harness::world::{TENANT, World, on_postgres};
use crate::retention::plans::statements_of;

/// The part of Citus that the program speaks to. It is in a schema of its own, as the real one is.
const STAND_IN: &str = "CREATE SCHEMA stand_in; \
    CREATE TABLE stand_in.pg_dist_partition (number SERIAL, logicalrelid REGCLASS, partkey TEXT, repmodel \"char\", beside TEXT); \
    CREATE FUNCTION stand_in.create_reference_table(REGCLASS) RETURNS VOID LANGUAGE SQL AS \
        $$ INSERT INTO stand_in.pg_dist_partition (logicalrelid, repmodel) VALUES ($1, 't') $$; \
    CREATE FUNCTION stand_in.create_distributed_table(REGCLASS, TEXT, colocate_with TEXT) RETURNS VOID LANGUAGE SQL AS \
        $$ INSERT INTO stand_in.pg_dist_partition (logicalrelid, partkey, repmodel, beside) VALUES ($1, $2, 's', $3) $$; \
    CREATE TABLE stand_in.truncated (name TEXT); \
    CREATE FUNCTION stand_in.truncate_local_data_after_distributing_table(REGCLASS) RETURNS VOID LANGUAGE SQL AS \
        $$ INSERT INTO stand_in.truncated VALUES ($1::text) $$; \
    CREATE TABLE stand_in.pg_dist_node (groupid, nodename, nodeport) AS VALUES (0, 'first', 5432), (1, 'second', 5432); \
    CREATE VIEW stand_in.pg_dist_shard_placement (shardid, nodename, nodeport) AS TABLE stand_in.pg_dist_node; \
    CREATE FUNCTION stand_in.get_shard_id_for_distribution_column(REGCLASS, TEXT) RETURNS INT LANGUAGE SQL AS \
        $$ SELECT ($2 = 'other')::int $$; \
    DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET search_path = public, stand_in', current_database()); END $$";

/// Both workers are this server itself, and answer where `stand_in.worker` says so. Each question leaves a row.
const WORKERS: &str = "CREATE TABLE stand_in.worker AS SELECT nodename, nodeport, FALSE AS answers FROM stand_in.pg_dist_node; \
    CREATE TABLE stand_in.asked (); \
    CREATE FUNCTION stand_in.run_command_on_workers(command TEXT) RETURNS TABLE (nodename TEXT, nodeport INT, success BOOLEAN, result TEXT) \
    LANGUAGE plpgsql AS $$ BEGIN INSERT INTO stand_in.asked DEFAULT VALUES; EXECUTE command INTO result; \
        RETURN QUERY SELECT *, result FROM stand_in.worker; END $$";

/// Work of a tenant, or of none, hangs. It is kept while only the workers `first` answer, and given up once those of `then` do.
///
/// To the coordinator half a statement is what a frozen worker is: its session is active, and waits to read.
async fn work_is_given_up(world: &World, tenant_id: Option<&str>, [first, then]: [&str; 2]) {
    let answers =
        |name| world.database().execute(&format!("UPDATE stand_in.worker SET answers = nodename IN ({name})"));
    world.database().execute(&format!("{STAND_IN}; {WORKERS}"));
    // A service that knows nothing of Citus would end the half statement after six seconds.
    world.restart(&[]).await;
    answers(first);
    let (proxy, url) = Proxy::to(world.database().url());
    let patience = Duration::from_mins(1);
    let pool = Pools::single(&config(&url, &[]).database, Duration::from_secs(5)).expect("it opens").reads;
    let run = async |statement: &'static str| {
        let work = move |db: &mut Db| Ok(on_db!(db, conn => diesel::sql_query(statement).execute(conn))?);
        if let Some(tenant_id) = tenant_id { pool.run_for(tenant_id, work).await } else { pool.run(work).await }
    };
    eventually(patience, "the connection is made", async || run("SELECT").await.ok()).await;
    proxy.set(Mode::HangIn("'half'"));
    let fails_over = async {
        let is_asked = async || {
            assert_eq!(pool.renewed_at(), None, "a server that does not answer may still have the work");
            (world.count("stand_in.asked") >= 3).then_some(())
        };
        eventually(patience, "three questions", is_asked).await;
        answers(then);
        eventually(patience, "new connections", async || pool.renewed_at()).await;
    };
    let hangs = async { run("SELECT 'half'").await.expect_err("its end never arrives") };
    tokio::join!(hangs, fails_over);
    eventually(patience, "they work", async || run("SELECT").await.ok()).await;
}

/// How each table is spread, in the order in which it was done.
fn spread(database: &Database) -> Vec<Value> {
    database.rows("SELECT logicalrelid::text AS name, partkey, beside FROM stand_in.pg_dist_partition ORDER BY number")
}

#[test]
fn a_migration_spreads_each_table_once_by_its_tenant() {
    let database = Database::empty(Dialect::Postgres);
    database.execute(STAND_IN);
    let url = config(database.url(), &[]).database;
    assert!(!migrate(&url).expect("the migrations apply").is_empty());
    let tables = spread(&database);
    let everywhere = ["api_keys", "clients", "desk_sessions", "shops", "tenants"];
    let (mut copied, by_tenant): (Vec<_>, Vec<_>) =
        tables.iter().cloned().partition(|table| table["partkey"].is_null());
    copied.sort_by_key(Value::to_string);
    assert_eq!(copied, everywhere.map(|name| json!({"name": name, "partkey": null, "beside": null})));
    assert_eq!(by_tenant[0], json!({"name": "orders", "partkey": "tenant_id", "beside": "none"}));
    assert!(by_tenant.len() > 10);
    assert!(
        by_tenant[1..].iter().all(|table| table["partkey"] == "tenant_id" && table["beside"] == "orders"),
        "{by_tenant:?}"
    );

    // As a restore makes them: the table that points to the other one is older, and has rows.
    database.execute(
        "CREATE TABLE scratch (note TEXT); CREATE TABLE child (tenant_id TEXT); CREATE TABLE parent (tenant_id TEXT PRIMARY KEY); \
         INSERT INTO child VALUES (NULL); ALTER TABLE child ADD FOREIGN KEY (tenant_id) REFERENCES parent",
    );
    assert_eq!(migrate(&url).expect("nothing is pending"), [] as [&str; 0]);
    let more: Vec<Value> = spread(&database)[tables.len()..].iter().map(|table| table["name"].clone()).collect();
    assert_eq!(more, ["parent", "child"]);
    assert_eq!(database.rows("SELECT name FROM stand_in.truncated"), [json!({"name": "child"})]);
}

/// Every statement that reads the connection of the tenant `other` meets `trouble`, until the test ends it.
async fn only_the_other_tenant_stops(world: &World, trouble: &str) {
    world.database().execute(STAND_IN);
    let erp = FakeErp::start();
    for tenant in [TENANT, "other"] {
        world.caller(tenant, "shop", &["orders:write"]);
        connect(world, tenant, &erp, "lookup");
    }
    world.restart(&[]).await;
    world.database().execute(&format!(
        "CREATE TABLE stand_in.away AS SELECT 'other' AS tenant_id; ALTER TABLE connections RENAME TO all_connections; \
         CREATE FUNCTION answers(tenant TEXT) RETURNS BOOLEAN LANGUAGE plpgsql COST 10000 AS \
             $$ BEGIN WHILE tenant IN (TABLE stand_in.away) LOOP {trouble}; END LOOP; RETURN TRUE; END $$; \
         CREATE VIEW connections AS SELECT * FROM all_connections WHERE answers(tenant_id)"
    ));
    let settings = [
        ("ORDERS_POOL_SIZE", "2"),
        ("ORDERS_POOL_TIMEOUT", "3s"),
        ("ORDERS_RELAY", "on"),
        ("ORDERS_ERP_ALLOW_PRIVATE", "on"),
        SECRET,
    ];
    world.restart(&settings).await;
    let (shop, other, order) = (world.shop(), world.caller("other", "shop", &["orders:write"]), smallest());
    for answer in join_all(["1", "2", "3"].map(|key| other.post("/v1/orders", key, &order))).await {
        answer.expect(503);
    }
    shop.get("/readyz").await.expect(200);
    create(&shop, "1").await;
    let arrived = async |count| {
        eventually(Duration::from_mins(1), "orders", async || (erp.orders().len() == count).then_some(())).await;
    };
    arrived(1).await;

    world.database().execute("DELETE FROM stand_in.away");
    let other = world.caller("other", "shop", &["orders:write"]);
    for key in ["1", "2", "3"] {
        other.post("/v1/orders", key, &order).await.expect(201);
    }
    arrived(4).await;
    assert_eq!(world.count("orders"), 4);
}

on_postgres! {
    async fn orders_come_in_and_go_out(world: World) {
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

        // One question, however many tenants there are.
        let due = |db: &mut Db| {
            assert!(matches!(db, Db::Citus(_)));
            due::connections(db, None, Duration::from_mins(15)).expect("it works")
        };
        assert_eq!(statements_of(world.database(), |db| assert_eq!(due(db).len(), 2)).len(), 1);
        HandRelay::new(&world, &[]).drain(&world).await;
        assert_eq!(erp.orders().len(), 2);
    }

    async fn a_server_that_is_away_stops_only_its_own_tenants(world: World) {
        only_the_other_tenant_stops(&world, "RAISE EXCEPTION 'the server is away'").await;
    }

    async fn a_server_that_is_frozen_stops_only_its_own_tenants(world: World) {
        only_the_other_tenant_stops(&world, "PERFORM pg_sleep(0.1)").await;
    }

    async fn work_that_hangs_is_given_up_when_all_servers_answer_and_none_has_it(world: World) {
        work_is_given_up(&world, None, ["'first'", "'first', 'second'"]).await;
    }

    async fn work_of_a_tenant_is_given_up_when_its_server_lacks_it_though_another_is_away(world: World) {
        work_is_given_up(&world, Some(TENANT), ["'second'", "'first'"]).await;
    }

    async fn the_connections_for_an_old_address_of_a_server_are_closed(world: World) {
        world.database().execute(STAND_IN);
        let pools = Pools::single(&config(world.database().url(), &[]).database, Duration::from_secs(10)).expect("it opens");
        let session = async |tenant_id: &str| {
            let read = |db: &mut Db| {
                let Db::Citus(postgres) = db else { panic!("it is Citus") };
                Ok(diesel::select(sql::<Text>("pg_backend_pid()::text")).get_result::<String>(postgres.connection())?)
            };
            pools.reads.run_for(tenant_id, read).await.expect("it answers")
        };
        let (moved, stays) = (session(TENANT).await, session("other").await);
        world.database().execute("UPDATE stand_in.pg_dist_node SET nodename = 'standby' WHERE nodename = 'first'");
        let new = session("a tenant that nobody has asked for yet").await;
        let is_closed = async || (world.count(&format!("pg_stat_activity WHERE pid = {moved}")) == 0).then_some(());
        eventually(Duration::from_mins(1), "the end of the old session", is_closed).await;
        assert_eq!((session(TENANT).await, session("other").await), (new, stays));
    }

    async fn without_any_server_of_tenants_the_service_is_not_ready(world: World) {
        world.database().execute(STAND_IN);
        world.shop();
        world.restart(&[("ORDERS_RELAY", "on")]).await;
        for (from, to, status) in [("", "_away", 503), ("_away", "", 200)] {
            for table in ["connections", "outbox", "deliveries"] {
                world.database().execute(&format!("ALTER TABLE {table}{from} RENAME TO {table}{to}"));
            }
            let says_so = async || (world.shop().get("/readyz").await.status == status).then_some(());
            eventually(Duration::from_mins(1), "the answer of /readyz", says_so).await;
        }
    }

    async fn only_a_write_for_all_servers_keeps_no_connections_to_them(world: World) {
        world.database().execute(STAND_IN);
        let pools = Pools::single(&config(world.database().url(), &[]).database, Duration::from_mins(1)).expect("it opens");
        let kept = |db: &mut Db| {
            let setting = sql::<Text>("COALESCE(current_setting('citus.max_cached_conns_per_worker', TRUE), 'as usual')");
            Ok(on_db!(db, conn => diesel::select(setting).get_result::<String>(conn))?)
        };
        assert_eq!(pools.writes.run(kept).await.expect("it answers"), "0");
        assert_eq!(pools.writes.run_for(TENANT, kept).await.expect("it answers"), "as usual");
        assert_eq!(pools.reads.run(kept).await.expect("it answers"), "as usual");
    }

    async fn a_connection_is_set_up_for_citus_where_there_is_one_and_only_there(world: World) {
        let settings = || {
            let mut db = Db::open(&config(world.database().url(), &[]).database).expect("it takes connections");
            let (Db::Postgres(postgres) | Db::Citus(postgres)) = &mut db else { panic!("it is PostgreSQL") };
            let read = "current_setting('plan_cache_mode') || ' ' || COALESCE(current_setting('citus.propagate_set_commands', TRUE), '')";
            diesel::select(sql::<Text>(read)).get_result::<String>(postgres.connection()).expect("it answers")
        };
        assert_eq!(settings(), "auto ");
        world.database().execute(STAND_IN);
        assert_eq!(settings(), "force_custom_plan local");
    }
}
