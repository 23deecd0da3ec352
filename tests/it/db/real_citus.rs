//! What only a real Citus cluster can show. `make test-citus` runs these tests.

use std::time::Duration;

use books::checks::Checker;
use notify::recipients::{self, Channel};
use order_service::connections::connection::{Connection, Destination};
use order_service_server::app::migrate;
use order_service_server::cleaner::Sweep;
use reqwest::Method;
use serde_json::json;
use support::citus::Citus;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::http::send;
use support::orders::smallest;
use support::relay::{self, FAST, ManualRelay};
use support::scripted::Scripted;
use support::settings::config;
use support::wait::eventually;
use support::woocommerce::{self, CHANNEL, Woo};
use support::world::{TENANT, World};

use crate::inbox::poll::{self, Api};
use crate::server::retention::connect;

const SHIPPED: &str = r#"{"erpReference": "SO-1", "sale": {"status": "confirmed",
    "shipments": [{"externalShipmentId": "OUT/1", "trackingNumber": "JD1"}]}}"#;

#[db_test(postgres)]
#[ignore = "needs Citus"]
async fn a_lost_worker_stops_nothing_of_another_workers_tenant(world: World) {
    let database = world.database();
    let (api, erp) = (Scripted::<Api>::start(), FakeErp::start());
    let shop = poll::connect(&world, &api);

    let receiver = Connection {
        options: r#"{"reportsSales":true,"unknownOutcome":"resend"}"#.to_owned(),
        ..relay::remote(TENANT, Destination::Erp, "webhook", &erp.url())
    };
    relay::set(&world, &receiver);
    let db = &mut connect(database);
    Checker::renew_key(db, &receiver).unwrap();
    stock_sync::syncs::enable(db, TENANT, CHANNEL, 0).unwrap();
    recipients::add(db, TENANT, Channel::Email, "ops@shop.example", None, false).unwrap();
    let announcer = world.caller(TENANT, "erp", &["checks:write"]);

    let other = world.caller("a", "shop", &["orders:write"]);
    let lost = Citus::shared().worker_of(database, "a");
    assert_ne!(
        lost.port(),
        Citus::shared().worker_of(database, TENANT).port()
    );
    let name = database.url().rsplit('/').next().unwrap();
    lost.close_database(name);

    // The service even starts during the outage.
    let secrets = [relay::SECRET, woocommerce::SECRET, poll::KEY];
    let settings = [&secrets[..], &[("ORDERS_RELAY", "on"), FAST[0]]].concat();
    api.with(|api| api.orders = vec![poll::order(1, "2026-12-17T07:00:00")]);
    world.restart(&settings).await;
    let other = other.at(world.address());
    other.post("/v1/orders", "1", &smallest()).await.expect(503);

    let until = async |rows: &str, count: i64| {
        let rows = format!("{rows} AND tenant_id = '{TENANT}'");
        let is_there = async || (world.count(&rows) == count).then_some(());
        eventually(Duration::from_mins(3), &rows, is_there).await;
    };

    // One order is found by the poll, and one comes by webhook.
    Woo::at(world.address(), &shop.path)
        .send_order(&poll::order(2, "2026-12-17T07:00:00"))
        .await;
    until("orders WHERE status = 'confirmed'", 2).await;
    until("order_checks WHERE prompted_at IS NULL", 2).await;

    database.execute(&format!(
        "UPDATE orders SET erp_reference = 'SO-1' WHERE tenant_id = '{TENANT}'"
    ));
    erp.script_lookups(&[Step::Respond(200, SHIPPED); 10]);
    let request = announcer
        .at(world.address())
        .request(Method::POST, "/v1/checks");
    let references = json!({"references": [format!("{CHANNEL}/1001")]});
    send(request.json(&references)).await.expect(202);
    until(
        "orders WHERE external_order_id = '1001' AND fulfilment = 'shipped'",
        1,
    )
    .await;

    // The fake shop has no products, so an error shows that the stock sync has run.
    until("stock_syncs WHERE error IS NOT NULL", 1).await;
    until(
        "recipients WHERE next_check_at > CURRENT_TIMESTAMP AT TIME ZONE 'UTC'",
        1,
    )
    .await;

    // The cleaner deletes this tenant's expired keys, and then reports the worker.
    database.execute(&format!(
        "UPDATE operations SET retain_until = '2000-01-01' \
         WHERE tenant_id = '{TENANT}' AND command = 'orders.create'"
    ));
    let mut sweep = Sweep::begin(db, 100).unwrap();
    let failure = std::iter::from_fn(|| sweep.clean_batch(db).transpose()).find_map(Result::err);
    assert!(failure.is_some());
    until("claims WHERE command = 'orders.create'", 0).await;
    ManualRelay::new(&world, &[]).look_for_unconfirmed().await;

    lost.open_database(name);
    other.post("/v1/orders", "1", &smallest()).await.expect(201);
}

#[db_test(postgres)]
#[ignore = "needs Citus"]
async fn an_upgrade_moves_the_shops_to_the_coordinator(world: World) {
    let database = world.database();
    Woo::connect(&world);
    let state = || {
        let constraints = "SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint \
            WHERE conrelid = 'shops'::regclass ORDER BY conname";
        let indexes = "SELECT indexdef FROM pg_indexes WHERE tablename = 'shops' ORDER BY 1";
        let kind = "SELECT citus_table_type FROM citus_tables WHERE table_name = 'shops'::regclass";
        ["SELECT * FROM shops", constraints, indexes, kind].map(|query| database.rows(query))
    };
    let before = state();
    assert_eq!(before[3], [json!({"citus_table_type": "local"})]);

    database.execute("SELECT create_reference_table('shops')");
    assert_ne!(state(), before);
    migrate(&config(database.url(), &[]).database).unwrap();

    assert_eq!(state(), before);
}
