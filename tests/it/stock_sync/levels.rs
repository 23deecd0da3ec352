//! The stock model in the API: an ERP's figure, what is pending, and the list of changes.

use order_service::db::{self, Db};
use reqwest::Method;
use serde_json::{Value, json};
use stock_sync::syncs;
use support::db_test;
use support::erp::FakeErp;
use support::http::{Caller, Response, send};
use support::relay::{self, ManualRelay};
use support::settings::config;
use support::world::{TENANT, World};

use super::Fixture;
use super::fakes::Store;

const LONG_AGO: &str = "2020-01-01T00:00:00Z";
/// A time in the future means now.
const NOW: &str = "2999-01-01T00:00:00Z";

pub(super) fn erp_client(world: &World) -> Caller {
    world.caller(TENANT, "erp", &["stock:read", "stock:write"])
}

pub(super) fn open(world: &World) -> Db {
    Db::open(&config(world.database().url(), &[]).database).expect("the database opens")
}

async fn report(client: &Caller, sku: &str, on_hand: u32, as_of: &str) -> Response {
    let (key, body) = (
        uuid::Uuid::new_v4().to_string(),
        json!({"onHand": on_hand, "asOf": as_of}),
    );
    send(client.command(Method::PUT, &format!("/v1/stock/{sku}"), &key, &body)).await
}

async fn level(client: &Caller) -> [Value; 4] {
    level_of(client, "ABC").await
}

/// On hand, pending, reserved and available.
pub(super) async fn level_of(client: &Caller, sku: &str) -> [Value; 4] {
    let response = client.get(&format!("/v1/stock/{sku}")).await;
    let level = response.expect(200).json();
    assert!(
        level["asOf"].is_string() && level["computedAt"].is_string(),
        "{level}"
    );
    ["onHand", "pending", "reserved", "available"].map(|name| level[name].clone())
}

pub(super) async fn listed(client: &Caller, query: &str) -> (Vec<Value>, Value) {
    let page = client
        .get(&format!("/v1/stock?{query}"))
        .await
        .expect(200)
        .json();
    let skus = page["stock"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|level| level["sku"].clone());
    (skus.collect(), page["nextCursor"].clone())
}

#[db_test(either)]
async fn an_order_is_pending_until_a_figure_from_after_its_delivery(world: World) {
    let (erp, client) = (FakeErp::start(), erp_client(&world));
    let shop = relay::shop_with(&world, &erp, "lookup");
    report(&client, "ABC", 10, LONG_AGO).await.expect(201);
    relay::create(&shop, "1").await;
    assert_eq!(level(&client).await, ["10", "2", "0", "8"]);
    report(&client, "ABC", 10, NOW).await.expect(200);
    assert_eq!(level(&client).await, ["10", "2", "0", "8"]);
    ManualRelay::new(&world, &[]).drain(&world).await;
    assert_eq!(level(&client).await, ["10", "2", "0", "8"]);
    report(&client, "ABC", 8, NOW).await.expect(200);
    assert_eq!(level(&client).await, ["8", "0", "0", "8"]);
    // A late report changes nothing, and neither does another tenant's order.
    report(&client, "ABC", 10, LONG_AGO).await.expect(200);
    relay::create(&world.caller("other", "shop", &["orders:write"]), "1").await;
    assert_eq!(level(&client).await, ["8", "0", "0", "8"]);
}

#[db_test(either)]
async fn an_order_that_is_reopened_or_entered_by_hand_after_the_figure_is_pending(world: World) {
    let (erp, client) = (FakeErp::start(), erp_client(&world));
    relay::create(&relay::shop_with(&world, &erp, "lookup"), "1").await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    world
        .database()
        .execute("UPDATE operations SET completed_at = '2019-01-01 00:00:00'");
    report(&client, "ABC", 10, LONG_AGO).await.expect(201);
    assert_eq!(level(&client).await, ["10", "0", "0", "10"]);

    world.database().execute(
        "INSERT INTO audit_log (tenant_id, operation_id, target_operation_id, client_id, decision, trace_id, created_at) \
         SELECT tenant_id, 'decision', operation_id, client_id, 'delivered', '', updated_at FROM orders",
    );
    assert_eq!(level(&client).await, ["10", "2", "0", "8"]);
    // The operation of the report stands in for a reopening that has completed since.
    world.database().execute(
        "DELETE FROM audit_log; UPDATE operations SET command = 'orders.reopen', \
         order_id = (SELECT order_id FROM orders WHERE tenant_id = 'acme') \
         WHERE tenant_id = 'acme' AND command = 'stock.put'",
    );
    assert_eq!(level(&client).await, ["10", "2", "0", "8"]);
}

#[db_test(either)]
async fn reservations_respect_pending_orders_and_never_reject_a_figure(world: World) {
    let client = erp_client(&world);
    report(&client, "ABC", 3, NOW).await.expect(201);
    let (order_id, _) = relay::create(&world.shop(), "1").await;
    let items = json!([{"sku": "ABC", "qty": 2}]);
    let rejected = client
        .post("/v1/reservations", "cart", &json!({"items": items}))
        .await
        .expect(409);
    assert_eq!(rejected.error(), "InsufficientStock");
    client
        .post(
            "/v1/reservations",
            "own",
            &json!({"items": items, "orderId": order_id}),
        )
        .await
        .expect(201);
    report(&client, "ABC", 1, NOW).await.expect(200);
    assert_eq!(level(&client).await, ["1", "2", "2", "0"]);
}

#[db_test(either)]
async fn the_list_has_what_figures_orders_and_reservations_have_changed(world: World) {
    let client = erp_client(&world);
    for sku in ["ABC", "B", "C", "%C4%8D"] {
        report(&client, sku, 5, LONG_AGO).await.expect(201);
    }
    let (first, cursor) = listed(&client, "limit=3").await;
    assert_eq!(first, ["ABC", "B", "C"]);
    let rest = listed(
        &client,
        &format!("limit=3&cursor={}", cursor.as_str().expect("there is more")),
    )
    .await;
    assert_eq!(rest, (vec![json!("č")], Value::Null));
    assert_eq!(
        listed(&world.caller("other", "erp", &["stock:read"]), "")
            .await
            .0
            .len(),
        0
    );

    world
        .database()
        .execute("UPDATE stock SET updated_at = '2020-01-01 00:00:00'");
    let since = format!(
        "changedSince={}",
        db::rfc3339(open(&world).now().expect("the database works"))
    );
    assert_eq!(listed(&client, &since).await.0.len(), 0);
    relay::create(&world.shop(), "1").await;
    client
        .post(
            "/v1/reservations",
            "r",
            &json!({"items": [{"sku": "B", "qty": 1}]}),
        )
        .await
        .expect(201);
    report(&client, "C", 4, NOW).await.expect(200);
    assert_eq!(listed(&client, &since).await.0, ["ABC", "B", "C"]);
}

#[db_test(either)]
async fn a_custom_erp_feeds_the_shop(world: World) {
    let (fixture, erp, client) = (
        Fixture::new(&world, 0, 0),
        FakeErp::start(),
        erp_client(&world),
    );
    relay::connect(&world, TENANT, &erp, "lookup");
    report(&client, "ABC", 10, NOW).await.expect(201);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 10));
    fixture.store.with(Store::sell);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 9));
    fixture.relay.drain(&world).await;
    assert_eq!(
        (
            erp.orders().len(),
            fixture.round().await,
            fixture.quantity(1)
        ),
        (1, None, 9)
    );
    report(&client, "ABC", 12, NOW).await.expect(200);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 12));
}

#[db_test(either)]
async fn a_sync_without_a_shop_only_reads_the_erp(world: World) {
    let fixture = Fixture::new(&world, 0, 7);
    fixture.cli(&["disable"]);
    syncs::enable(&mut open(&world), TENANT, "", 0).expect("the tenant exists");
    fixture.round().await;
    assert_eq!(level(&erp_client(&world)).await, ["7", "0", "0", "7"]);
    assert_eq!(fixture.quantity(1), 0);
}

#[db_test]
async fn a_sku_that_an_edit_removes_is_listed_as_changed(world: World) {
    let (client, shop) = (erp_client(&world), world.shop());
    for sku in ["ABC", "OTHER"] {
        report(&client, sku, 5, LONG_AGO).await.expect(201);
    }
    let (order_id, _) = relay::create(&shop, "1").await;
    world
        .database()
        .execute("UPDATE stock SET updated_at = '2020-01-01 00:00:00'");

    let mut order = relay::order(&shop, &order_id).await;
    order["items"][0]["sku"] = json!("TEA");
    let edit = shop.command(Method::PUT, &format!("/v1/orders/{order_id}"), "e", &order);
    send(edit.header("If-Match", "*")).await.expect(200);

    let changed = listed(&client, "changedSince=2021-01-01T00:00:00Z").await;
    assert_eq!(changed.0, ["ABC"]);
}
