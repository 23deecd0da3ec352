//! `PUT /v1/stock` sets many SKUs by the rules for one SKU: all of them, or none.

use futures_util::future::join_all;
use order_service::commands::put_stock_levels::MAX_SKUS;
use order_service::db::LOCK_WAIT;
use order_service::stock::bulk::{self, NewLevel, PutAll};
use order_service::stock::{Quantity, figures};
use reqwest::Method;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::http::{Caller, Response, send};
use support::transaction::{OpenTransaction, until_waiting};
use support::world::{TENANT, World};

use super::stock::{level, put, warehouse};
use crate::server::retention::plans::{plan, statements_of};

async fn put_all(caller: &Caller, key: &str, items: Value) -> Response {
    let body = json!({ "items": items });
    send(caller.command(Method::PUT, "/v1/stock", key, &body)).await
}

async fn reserve(caller: &Caller, key: &str, items: Value) -> Response {
    let body = json!({ "items": items });
    caller.post("/v1/reservations", key, &body).await
}

/// Nine pieces of each of these SKUs.
fn nine_of(skus: &[&str]) -> Value {
    skus.iter()
        .map(|sku| json!({"sku": sku, "onHand": 9}))
        .collect()
}

/// The pointer and the code of each violation.
fn violations(response: &Response) -> Value {
    let problem = response.json();
    let details = problem["details"].as_array().expect("it has details");

    details
        .iter()
        .map(|detail| json!([detail["pointer"], detail["code"]]))
        .collect()
}

#[db_test]
async fn each_sku_follows_the_rules_for_one(world: World) {
    let warehouse = warehouse(&world);
    let (earlier, later) = ("2026-03-02T08:00:00Z", "2026-03-02T09:00:00Z");
    put_all(
        &warehouse,
        "first",
        json!([
            {"sku": "PLAIN", "onHand": 5},
            {"sku": "RESERVED", "onHand": 5},
            {"sku": "NEWER", "onHand": 5, "asOf": later},
            {"sku": "UNLISTED", "onHand": 5},
        ]),
    )
    .await
    .expect(200);
    let cart = json!([{"sku": "PLAIN", "qty": 3}, {"sku": "RESERVED", "qty": 3}]);
    reserve(&warehouse, "cart", cart).await.expect(201);

    put_all(
        &warehouse,
        "second",
        json!([
            {"sku": "PLAIN", "onHand": 3},
            {"sku": "RESERVED", "onHand": 1, "asOf": earlier},
            {"sku": "NEWER", "onHand": 1, "asOf": earlier},
            {"sku": "FUTURE", "onHand": "1.5", "asOf": "2999-01-01T00:00:00Z"},
        ]),
    )
    .await
    .expect(200);

    for (sku, expected) in [
        ("PLAIN", ["3", "3", "0"]),
        ("RESERVED", ["1", "3", "0"]),
        ("NEWER", ["5", "0", "5"]),
        ("FUTURE", ["1.5", "0", "1.5"]),
        ("UNLISTED", ["5", "0", "5"]),
    ] {
        assert_eq!(level(&warehouse, sku).await, expected, "{sku}");
    }
    assert_eq!(world.count("stock WHERE read_at IS NOT NULL"), 3);
    assert_eq!(
        world.count("stock WHERE read_at > updated_at"),
        0,
        "a future time means now"
    );
}

#[db_test]
async fn one_quantity_below_its_reservation_changes_no_sku(world: World) {
    let warehouse = warehouse(&world);
    put_all(&warehouse, "first", nine_of(&["A", "B"]))
        .await
        .expect(200);
    reserve(&warehouse, "cart", json!([{"sku": "A", "qty": 3}]))
        .await
        .expect(201);
    let before = world.rows("SELECT * FROM stock ORDER BY sku");

    let items =
        json!([{"sku": "NEW", "onHand": 1}, {"sku": "B", "onHand": 1}, {"sku": "A", "onHand": 2}]);
    let rejected = put_all(&warehouse, "second", items).await.expect(409);

    assert_eq!(rejected.error(), "StockBelowReserved");
    assert_eq!(
        violations(&rejected),
        json!([["/items/2/onHand", "TooSmall"]])
    );
    assert_eq!(world.rows("SELECT * FROM stock ORDER BY sku"), before);
}

#[db_test(either)]
async fn an_invalid_item_is_named_and_nothing_is_stored(world: World) {
    let warehouse = warehouse(&world);
    let negative = json!([{"sku": "A", "onHand": 1}, {"sku": "B", "onHand": -1}]);
    let too_many: Value = (0..=MAX_SKUS)
        .map(|sku| json!({"sku": sku.to_string(), "onHand": 1}))
        .collect();

    for (items, pointer, code) in [
        (nine_of(&["A", "B", "A"]), "/items/2/sku", "NotUnique"),
        (negative, "/items/1/onHand", "TooSmall"),
        (too_many, "/items", "TooMany"),
    ] {
        let rejected = put_all(&warehouse, code, items).await.expect(400);
        assert_eq!(violations(&rejected), json!([[pointer, code]]));
    }
    assert_eq!(world.count("stock"), 0);
}

#[db_test(postgres)]
async fn the_most_skus_take_four_statements(world: World) {
    put(&warehouse(&world), "0", "known", "1").await.expect(201);
    let levels: Vec<NewLevel> = (0..MAX_SKUS)
        .map(|sku| NewLevel {
            sku: sku.to_string(),
            on_hand: Quantity::ZERO,
            read_at: None,
        })
        .collect();

    let sent = statements_of(world.database(), |db| {
        let now = db.now().expect("it has a clock");
        let result = db.transaction(LOCK_WAIT, |db| bulk::put_all(db, TENANT, &levels, now));
        assert_eq!(result.expect("it commits"), PutAll::Stored);
    });

    let is_about_stock = |statement: &&String| statement.contains("\"sku\"");
    assert_eq!(sent.iter().filter(is_about_stock).count(), 4);
    assert_eq!(world.count("stock WHERE on_hand = 0"), 1_000);
}

/// All requests wait behind one row, and so begin at the same moment. Had each locked its SKUs
/// in the order of its body, they would deadlock.
#[db_test(postgres)]
async fn requests_in_opposite_orders_do_not_deadlock(world: World) {
    let warehouse = warehouse(&world);
    put_all(&warehouse, "first", nine_of(&["A", "M", "Z"]))
        .await
        .expect(200);
    let blocker = OpenTransaction::begin(
        world.database(),
        "SELECT 1 FROM stock WHERE tenant_id = 'acme' AND sku = 'M' FOR UPDATE",
    );

    let bulk_calls = join_all([
        put_all(&warehouse, "up", nine_of(&["A", "B", "M", "Y", "Z"])),
        put_all(&warehouse, "down", nine_of(&["Z", "Y", "M", "B", "A"])),
    ]);
    let cart = json!([{"sku": "Z", "qty": 1}, {"sku": "M", "qty": 1}, {"sku": "A", "qty": 1}]);
    let release = async {
        until_waiting(world.database(), 3).await;
        blocker.roll_back();
    };
    let (stored, reservation, ()) =
        tokio::join!(bulk_calls, reserve(&warehouse, "cart", cart), release);

    reservation.expect(201);
    for response in stored {
        response.expect(200);
    }
    assert_eq!(world.count("stock"), 5);
    assert_eq!(level(&warehouse, "M").await, ["9", "1", "8"]);
}

#[test]
fn pending_stock_reads_only_recent_orders_on_sqlite() {
    let database = Database::migrated(Dialect::Sqlite);
    let sent = statements_of(&database, |db| {
        let now = db.now().expect("the database works");
        figures::record(db, TENANT, &[], now).expect("the database works");
    });

    let pending = sent.iter().find(|statement| statement.contains("unsent"));
    let plan = plan(&database, pending.expect("it sums what is pending")).join("\n");
    assert!(
        plan.contains("orders_by_time") && !plan.contains("orders_1 (tenant_id=?)"),
        "{plan}"
    );
}
