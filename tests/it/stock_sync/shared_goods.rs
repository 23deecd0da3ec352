//! The API's stock levels for an ERP that has units, kits and mappings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connector::erp::mapping::{Mappings, Source};
use connector::stock::{PIECE, Stock, StockedProduct};
use futures_util::future::join_all;
use order_service::connections::connection;
use order_service::db::Timestamp;
use order_service::stock::{figures, products};
use rust_decimal::Decimal;
use serde_json::{Value, json};
use stock_sync::syncs;
use support::db_test;
use support::erp::FakeErp;
use support::http::{Caller, Response};
use support::relay::{self, ManualRelay};
use support::world::{TENANT, World};

use super::Fixture;
use super::levels::{erp_client, level_of, listed, open};

/// 3 kg of tea, and 24 eggs that are sold by the dozen. A tin has 250 g of tea and one of 10 lids,
/// and a jar only a lid. The ERP keeps no stock of a box, which has two tins.
fn stock() -> Stock {
    let product = |code: &str, quantity: &str, components: &[(i64, &str)]| StockedProduct {
        code: (!code.is_empty()).then(|| code.to_owned()),
        quantity: quantity.parse().ok(),
        is_uncounted: false,
        unit_sizes: Arc::new(match code {
            "TEA" => [("GRM".to_owned(), Decimal::ONE_THOUSAND)].into(),
            "EGG" => [(PIECE.to_owned(), Decimal::ONE / Decimal::from(12))].into(),
            _ => [].into(),
        }),
        components: components
            .iter()
            .map(|(id, qty)| (*id, qty.parse().unwrap()))
            .collect(),
    };

    Stock(BTreeMap::from([
        (1, product("TEA", "3", &[])),
        (2, product("", "10", &[])),
        (3, product("TIN", "0", &[(1, "0.25"), (2, "1")])),
        (4, product("JAR", "0", &[(2, "1")])),
        (5, product("BOX", "", &[(3, "2")])),
        (6, product("EGG", "24", &[])),
    ]))
}

fn store(world: &World, stock: &Stock) {
    store_as_of(world, stock, open(world).now().unwrap());
}

/// Stores the stock as a round does.
fn store_as_of(world: &World, stock: &Stock, read_at: Timestamp) {
    let db = &mut open(world);
    let mappings = connection::erp_mappings(db, TENANT).unwrap();

    let changes = products::changes(db, TENANT, stock, &mappings).unwrap();
    products::record(db, TENANT, &changes, read_at).unwrap();
    let quantities = figures::storable(stock, &mappings);
    figures::record(db, TENANT, &quantities, read_at).unwrap();
}

fn client_with_stock(world: &World) -> Caller {
    let client = erp_client(world);
    store(world, &stock());
    client
}

async fn order(world: &World, number: &str, items: Value) -> Value {
    let order = json!({
        "customerId": "cus_1", "items": items, "currency": "EUR", "channel": "web", "externalOrderId": number,
    });
    let response = world.shop().post("/v1/orders", number, &order).await;
    response.expect(201).json()["orderId"].clone()
}

async fn reserve(client: &Caller, key: &str, items: &[(&str, u32)]) -> Response {
    let items = items
        .iter()
        .map(|(sku, qty)| json!({"sku": sku, "qty": qty}));
    let body = json!({"items": items.collect::<Value>()});
    client.post("/v1/reservations", key, &body).await
}

/// What the list offers of eggs, jars, tea and tins. Each SKU's own page has to agree.
async fn available(client: &Caller) -> Vec<Value> {
    let page = client.get("/v1/stock").await.expect(200).json();

    let mut quantities = Vec::new();
    for listed in page["stock"].as_array().unwrap() {
        let [.., alone] = level_of(client, listed["sku"].as_str().unwrap()).await;
        assert_eq!(listed["available"], alone, "{listed}");
        quantities.push(alone);
    }
    quantities
}

#[db_test]
async fn orders_count_in_the_unit_that_is_sold(world: World) {
    let client = client_with_stock(&world);
    assert_eq!(available(&client).await, ["2", "10", "3", "10"]);

    let items = json!([{"sku": "EGG", "qty": 1}, {"sku": "TEA", "qty": 1500, "unit": "GRM"}]);
    order(&world, "1", items).await;
    assert_eq!(level_of(&client, "EGG").await, ["2", "1", "0", "1"]);
    assert_eq!(level_of(&client, "TEA").await, ["3", "1.5", "0", "1.5"]);
    assert_eq!(level_of(&client, "TIN").await, ["10", "4", "0", "6"]);

    reserve(&client, "two", &[("EGG", 2)]).await.expect(409);
    reserve(&client, "one", &[("EGG", 1)]).await.expect(201);
    assert_eq!(level_of(&client, "EGG").await, ["2", "1", "1", "0"]);
}

#[db_test]
async fn a_kit_without_a_figure_is_pending_until_the_next_figure_after_its_delivery(world: World) {
    let (erp, client) = (FakeErp::start(), client_with_stock(&world));
    relay::connect(&world, TENANT, &erp, "lookup");

    order(&world, "1", json!([{"sku": "BOX", "qty": 1}])).await;
    assert_eq!(available(&client).await, ["2", "8", "2.5", "8"]);
    ManualRelay::new(&world, &[]).drain(&world).await;
    assert_eq!(available(&client).await, ["2", "8", "2.5", "8"]);

    let mut sold = stock();
    sold.take(5, Decimal::ONE);
    store(&world, &sold);
    assert_eq!(level_of(&client, "TIN").await, ["8", "0", "0", "8"]);
    assert_eq!(available(&client).await, ["2", "8", "2.5", "8"]);
}

#[db_test(either)]
async fn a_mapped_sku_takes_the_goods_of_its_target(world: World) {
    let (erp, client) = (FakeErp::start(), client_with_stock(&world));
    relay::connect(&world, TENANT, &erp, "lookup");
    let mut mappings = Mappings::default();
    for sku in ["OEUF", "JAR"] {
        mappings.set(&Source::Sku(sku.to_owned()), Some("EGG".to_owned()));
    }
    let mappings = mappings.to_json();
    world
        .database()
        .execute(&format!("UPDATE connections SET mappings = '{mappings}'"));
    store(&world, &stock());

    // The list now has OEUF after JAR.
    order(&world, "1", json!([{"sku": "OEUF", "qty": 1}])).await;
    assert_eq!(available(&client).await, ["1", "1", "1", "3", "10"]);

    let twice = reserve(&client, "twice", &[("EGG", 1), ("JAR", 1)]).await;
    twice.expect(409);
    reserve(&client, "once", &[("JAR", 1)]).await.expect(201);
    assert_eq!(available(&client).await, ["0", "0", "0", "3", "10"]);
}

#[db_test(either)]
async fn a_slower_round_does_not_bring_older_products_back(world: World) {
    let (client, earlier) = (erp_client(&world), open(&world).now().unwrap());
    let mut one_kilo = stock();
    one_kilo.take(1, Decimal::TWO);
    store_as_of(&world, &one_kilo, earlier + Duration::from_millis(1));
    store_as_of(&world, &stock(), earlier);

    reserve(&client, "cart", &[("TEA", 1)]).await.expect(201);
    assert_eq!(level_of(&client, "TIN").await, ["4", "0", "4", "0"]);
}

#[db_test]
async fn a_reservation_takes_its_goods_from_every_sku_that_has_them(world: World) {
    let client = client_with_stock(&world);

    let too_many_lids = reserve(&client, "both", &[("JAR", 6), ("TIN", 6)]).await;
    assert_eq!(too_many_lids.expect(409).error(), "InsufficientStock");
    assert_eq!(available(&client).await, ["2", "10", "3", "10"]);

    let cart = reserve(&client, "cart", &[("JAR", 6), ("TIN", 2)]).await;
    cart.expect(201);
    assert_eq!(level_of(&client, "TEA").await, ["3", "0", "0.5", "2.5"]);
    assert_eq!(available(&client).await, ["2", "2", "2.5", "2"]);
    reserve(&client, "more", &[("JAR", 3)]).await.expect(409);

    // An order doesn't compete with itself for the last lids.
    let order_id = order(&world, "1", json!([{"sku": "BOX", "qty": 1}])).await;
    reserve(&client, "other", &[("TIN", 1)]).await.expect(409);
    let own = json!({"items": [{"sku": "TIN", "qty": 2}], "orderId": order_id});
    client
        .post("/v1/reservations", "own", &own)
        .await
        .expect(201);
}

#[db_test]
async fn concurrent_reservations_of_two_kits_never_share_a_lid(world: World) {
    let client = client_with_stock(&world);
    syncs::enable(&mut open(&world), TENANT, "", 0).unwrap();

    for round in 0..5 {
        let carts = ["JAR", "TIN"].map(async |sku| {
            let response = reserve(&client, &format!("{sku}-{round}"), &[(sku, 10)]).await;
            response.status.as_u16()
        });
        let mut statuses = join_all(carts).await;
        statuses.sort_unstable();
        assert_eq!(statuses, [201, 409]);

        world
            .database()
            .execute("UPDATE reservation_lines SET held_until = NULL");
    }
}

#[db_test]
async fn the_list_of_changes_has_the_skus_that_share_goods(world: World) {
    let client = client_with_stock(&world);
    let changed = async || listed(&client, "changedSince=2021-01-01T00:00:00Z").await.0;
    let forget = || {
        let database = world.database();
        database.execute("UPDATE stock SET updated_at = '2020-01-01 00:00:00'");
    };

    forget();
    store(&world, &stock());
    assert_eq!(changed().await.len(), 0);

    // The lids still limit the tins, but a reservation of tea would now leave fewer.
    let mut less_tea = stock();
    less_tea.take(1, "0.5".parse().unwrap());
    store(&world, &less_tea);
    assert_eq!(changed().await, ["TEA", "TIN"]);

    forget();
    order(&world, "1", json!([{"sku": "BOX", "qty": 1}])).await;
    assert_eq!(changed().await, ["JAR", "TEA", "TIN"]);
}

#[db_test(either)]
async fn a_round_gives_the_api_the_kits_that_the_shop_is_offered(world: World) {
    let (fixture, client) = (Fixture::new(&world, 10, 10), erp_client(&world));
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("PAIR".to_owned(), 5));
    assert_eq!(fixture.round().await, None);

    reserve(&client, "cart", &[("PAIR", 2)]).await.expect(201);
    assert_eq!(available(&client).await, ["6", "3"]);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 6));

    fixture.erp.with(|erp| erp.on_hand.remove("PAIR"));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 10));
    assert_eq!(level_of(&client, "ABC").await, ["10", "0", "0", "10"]);
}
