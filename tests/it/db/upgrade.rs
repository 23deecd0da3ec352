//! A database that the version before has written: it is served as it is, what was recorded is replayed, and what waits is
//! delivered. `upgrade/version_before.sql` has one order that waits for the ERP with a payment behind it, and one refusal.
//!
//! And a database that the version after has changed, while this one serves it.

use order_service::db::migrate;
use serde_json::{Value, json};

use crate::harness::database::{Database, Dialect};
use crate::harness::erp::FakeErp;
use crate::harness::http::Caller;
use crate::harness::orders::Tally;
use crate::harness::process::Process;
use crate::harness::relay::{HandRelay, create, shop_with};
use crate::harness::rival::Rival;
use crate::harness::settings::config;
use crate::harness::wait::until;
use crate::harness::world::{World, on_both_databases, on_postgres};

const WRITTEN_BEFORE: &str = include_str!("upgrade/version_before.sql");

/// The API key that the file knows.
const API_KEY: &str = "osk_9ed6381f1ffb63bc3b594d2085acc7fa9ae5d9d2e3611dba7b8252d2a7c17740";

/// What the version before answered to the order.
const ANSWER: &str = r#"{"status":"accepted","orderId":"ord_01a28356fdb873b6aa3d285f3118a72a","operationId":"op_5097a670eef514b76316615d5527c278","links":{"self":"/v1/orders/ord_01a28356fdb873b6aa3d285f3118a72a","operation":"/v1/operations/op_5097a670eef514b76316615d5527c278"}}"#;

#[tokio::test]
async fn a_database_of_the_version_before_is_served_replayed_and_delivered() {
    let database = Database::empty(Dialect::Sqlite);
    database.execute(WRITTEN_BEFORE);
    let erp = FakeErp::start();
    database.execute(&format!(
        "UPDATE operations SET replay_until = '2999-01-01 00:00:00', remember_until = '2999-01-01 00:00:00' WHERE completed_at IS NOT NULL; \
         UPDATE connections SET url = '{}'",
        erp.url()
    ));
    let process = Process::serve(database.url(), &[("ORDERS_RELAY", "off")]);
    let shop = Caller::new(process.address(), Some(API_KEY.to_owned()));

    let order: Value = serde_json::from_str(include_str!("../../payloads/rich_order.json")).expect("it is JSON");
    let again = shop.post("/v1/orders", "rich", &order).await.expect(201);
    assert_eq!((again.text().as_str(), again.header("idempotent-replayed")), (ANSWER, Some("true")));
    let refused = shop.post("/v1/orders", "refused", &json!({"currency": "EUR"})).await.expect(400);
    assert_eq!((refused.error().as_str(), refused.header("idempotent-replayed")), ("InvalidRequest", Some("true")));
    assert_eq!(database.count("orders"), 1);

    process.terminate();
    let relay = HandRelay::on(&database, &[]);
    assert_eq!((relay.step().await, relay.step().await), (1, 1));
    assert_eq!((erp.orders().len(), erp.payments().len()), (1, 1));
    assert_eq!(database.rows("SELECT status FROM orders")[0]["status"], "confirmed");
}

/// The version before called an order done that waited for an ERP to come. It is not, and can still turn out otherwise.
#[test]
fn an_operation_that_was_final_before_its_message_is_open_again() {
    let database = Database::empty(Dialect::Sqlite);
    database.execute(WRITTEN_BEFORE);
    database.execute(
        "DELETE FROM connections; UPDATE operations SET status = 'succeeded', completed_at = created_at, \
         replay_until = created_at, remember_until = created_at WHERE status = 'processing'",
    );
    migrate(&config(database.url(), &[]).database)
        .expect("the migrations apply to what the version before has written");
    let open =
        "SELECT status, completed_at, remember_until FROM operations WHERE command <> 'orders.create' OR error IS NULL";
    let waits = json!({"status": "processing", "completed_at": null, "remember_until": null});
    assert_eq!(database.rows(open), [waits.clone(), waits]);
}

on_both_databases! {
    /// The first server that is upgraded changes the schema under all others, and the way back is a start on that schema. What a
    /// migration may do meanwhile is to add: the statements that are prepared already, and new ones, have to ignore it.
    async fn what_the_version_after_adds_is_ignored(world: World) {
        let (erp, relay) = (FakeErp::start(), HandRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "lookup");
        let before = create(&shop, "before").await;
        assert_eq!(relay.step().await, 1);

        for table in world.database().everything().keys() {
            world.database().execute(&format!("ALTER TABLE {table} ADD COLUMN added TEXT"));
        }
        world.database().execute("INSERT INTO __diesel_schema_migrations (version) VALUES ('99991231000001')");
        assert_eq!(create(&shop, "before").await, before);
        let after = create(&shop, "after").await;
        assert_eq!(relay.step().await, 1);

        world.restart(&[]).await;
        let shop = shop.at(world.address());
        assert_eq!(create(&shop, "after").await, after);
        create(&shop, "back").await;
        assert_eq!(relay.step().await, 1);
        assert_eq!(erp.orders(), ["web/before", "web/after", "web/back"]);
        assert_eq!(Tally::of(world.database()), Tally::orders(3));
    }
}

on_postgres! {
    /// The lock stands for a server that freezes. The next start may find another one.
    async fn a_start_that_hangs_on_its_look_at_the_schema_ends(world: World) {
        let _frozen = Rival::begin(world.database(), "LOCK TABLE __diesel_schema_migrations");
        let url = world.database().url();
        let patient = format!("{url}{}options=-clock_timeout%3D0", if url.contains('?') { '&' } else { '?' });
        let error = migrate(&config(&patient, &[]).database).expect_err("no answer comes");
        assert!(error.to_string().contains("does not respond"), "{error}");
    }

    async fn a_migration_ends_with_its_process(world: World) {
        if world.count("pg_settings WHERE name = 'client_connection_check_interval'") == 0 {
            return;
        }
        world.database().execute(
            "DROP INDEX orders_changed; DELETE FROM __diesel_schema_migrations WHERE version = '20261225000031'; \
             CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(600); RETURN NEW; END $$; \
             CREATE TRIGGER slow BEFORE INSERT ON __diesel_schema_migrations FOR EACH ROW EXECUTE FUNCTION slow()",
        );
        let at_work = || world.count("pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'");
        let (process, soon) = (Process::spawn(world.database().url(), &[]), std::time::Duration::from_mins(3));
        until(soon, "the migration has begun", || at_work() == 1);
        process.kill();
        until(soon, "the server has ended it", || at_work() == 0);
    }

    async fn a_migration_does_not_queue_for_a_table_ahead_of_the_requests(world: World) {
        let url = config(world.database().url(), &[]).database;
        world.database().execute("DROP INDEX orders_changed; DELETE FROM __diesel_schema_migrations WHERE version = '20261225000031'");
        let forgotten = Rival::begin(world.database(), "LOCK TABLE orders IN ROW EXCLUSIVE MODE");
        assert!(migrate(&url).expect_err("the table is held").to_string().ends_with("start again later"));
        forgotten.roll_back();
        assert_eq!(migrate(&url).expect("the table is free").len(), 1);
    }
}
