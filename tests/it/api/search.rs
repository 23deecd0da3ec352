//! `GET /v1/orders?q=` finds an order by the words of a name, or a whole identifier, SKU or reference, only
//! for callers who may see that value, and without a full table scan.

use diesel::RunQueryDsl;
use diesel::dsl::sql;
use diesel::sql_types::BigInt;
use order_service::api::search::{self, Keys};
use order_service::orders::rows::order_check::Verdict;
use serde_json::{Value, json};
use support::database::{Database, Dialect};
use support::db_test;
use support::erp::FakeErp;
use support::http::Caller;
use support::orders::with;
use support::relay::{ManualRelay, connect as connect_erp};
use support::world::{TENANT, World};

use crate::db::migrations::complete_orders;
use crate::server::retention::clock_plus;
use crate::server::retention::plans::{PLAN_OF, plan, statements_of};

/// An order as a shop sends it, with this number in all its names.
fn order(number: u32) -> Value {
    with(&json!({
        "customerId": format!("cus-{number}"), "customer": {"email": format!("Jana{number}@Customer.example")},
        "channel": "web", "externalOrderId": format!("id-{number}"), "externalOrderNumber": format!("2026/{number}"),
    }))
}

/// An order of almost a megabyte, most of which lists show.
fn large_order(number: u32) -> Value {
    let mut order = order(number);
    order["discounts"] = vec![json!({"code": "€".repeat(255)}); 1_000].into();
    order
}

/// So many orders of now, past the service: `ord_1` and so on.
pub(super) fn orders_by_hand(database: &Database, count: u32) {
    let now = clock_plus(database, 0);
    database.execute(&format!(
        "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < {count}) \
         INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, customer_id, currency, status, reference, \
         payment_status, paid_amount, document, version, created_at, updated_at) SELECT 'acme', 'ord_' || n, 'shop', 'op_' || n, '', 'cus_' || n, \
         'EUR', 'accepted', '', 'unpaid', '0', '{{\"currency\":\"EUR\"}}', 1, {now}, {now} FROM n"
    ));
}

/// What the list finds by a name, as the ids of orders.
async fn found(caller: &Caller, name: &str) -> Vec<String> {
    found_in(caller, &[("q", name)]).await
}

async fn found_in(caller: &Caller, query: &[(&str, &str)]) -> Vec<String> {
    let url = reqwest::Url::parse_with_params("http://host/v1/orders", query).expect("it is a URL");
    let page = caller
        .get(&format!("/v1/orders?{}", url.query().expect("it has one")))
        .await
        .expect(200)
        .json();
    let orders = page["orders"].as_array().expect("a page has orders").iter();
    orders.map(|order| text(&order["orderId"])).collect()
}

fn text(value: &Value) -> String {
    value.as_str().expect("it is text").to_owned()
}

/// Every row of the look-up table, in order.
fn names(world: &World) -> Vec<Value> {
    world.rows(
        "SELECT tenant_id, name, order_id FROM order_names ORDER BY tenant_id, name, order_id",
    )
}

#[db_test]
async fn every_identifier_matches_as_a_whole(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = world.shop();
    connect_erp(&world, TENANT, &erp, "lookup");
    let made = shop
        .post("/v1/orders", "the-key", &order(1))
        .await
        .expect(201)
        .json();
    shop.post("/v1/orders", "other-key", &order(12))
        .await
        .expect(201);
    let order_id = text(&made["orderId"]);
    let cancel = json!({"reason": "changed their mind"});
    relay.drain(&world).await;
    let cancelled = shop
        .post(
            &format!("/v1/orders/{order_id}/cancel"),
            "cancel-key",
            &cancel,
        )
        .await
        .expect(200)
        .json();
    let number = text(
        &shop
            .get(&format!("/v1/orders/{order_id}"))
            .await
            .expect(200)
            .json()["erpReference"],
    );
    let operations = [text(&made["operationId"]), text(&cancelled["operationId"])];
    for name in [
        order_id.as_str(),
        &operations[0],
        &operations[1],
        "id-1",
        "2026/1",
        "#2026/1",
        &number,
        "cus-1",
        "Jana1@Customer.example",
        "jana1@customer.EXAMPLE",
        "ID-1",
        "CUS-1",
        &number.to_lowercase(),
        "the-key",
        "cancel-key",
    ] {
        assert_eq!(found(&shop, name).await, [order_id.as_str()], "{name}");
    }
    for name in [
        "id",
        "THE-KEY",
        "2026/",
        "jana",
        "customer.example",
        "%",
        "the",
        "web",
        "' OR 1=1 --",
    ] {
        assert_eq!(found(&shop, name).await, [] as [String; 0], "{name}");
    }
    let other_tenant = world.caller("other", "shop", &["orders:read", "operations:read"]);
    for name in [
        order_id.as_str(),
        &operations[0],
        "id-1",
        &number,
        "cus-1",
        "jana1@customer.example",
        "the-key",
    ] {
        assert_eq!(
            found(&other_tenant, name).await,
            [] as [String; 0],
            "{name}"
        );
    }
}

#[db_test]
async fn names_skus_tracking_numbers_and_payment_references_are_found(world: World) {
    let shop = world.caller(
        TENANT,
        "shop",
        &[
            "orders:read",
            "orders:write",
            "payments:write",
            "shipments:write",
        ],
    );
    let order = with(&json!({
        "externalOrderId": "Web-7a", "customer": {"name": "Ľubomíra  Šťastná", "business": {"name": "Büro GmbH"}},
        "shippingAddress": {"firstName": "Jan", "lastName": "van Dijk"}, "payment": {"reference": "Cart-9"},
        "items": [{"sku": "Чашка-01", "qty": 1}],
    }));
    let order_id = text(
        &shop
            .post("/v1/orders", "k", &order)
            .await
            .expect(201)
            .json()["orderId"],
    );
    shop.post("/v1/orders", "other", &with(&json!({})))
        .await
        .expect(201);
    let payment = json!({"orderId": order_id, "amount": "1", "currency": "RUB", "method": "card", "reference": "pi_3Qx"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    let parcel =
        json!({"orderId": order_id, "externalShipmentId": "OUT/1", "trackingNumber": "JD01, JD02"});
    shop.post("/v1/shipments", "s", &parcel).await.expect(201);
    let values = [
        "ľubomíra šťastná",
        "ŠŤASTNÁ",
        "büro gmbh",
        "Jan van Dijk",
        "VAN DIJK",
        "чашка-01",
        "cart-9",
        "PI_3QX",
        "jd02",
        "WEB-7A",
    ];
    for value in values {
        assert_eq!(found(&shop, value).await, [order_id.as_str()], "{value}");
    }
    for part in ["šťast", "ľubom", "büro ag", "чашка", "JD0"] {
        assert_eq!(found(&shop, part).await, [""; 0], "{part}");
    }

    // One order without a payment status makes the migration restore the terms of all orders.
    let indexed = names(&world);
    world.database().execute("DELETE FROM order_names");
    world.database().execute(&format!(
        "UPDATE orders SET payment_status = NULL WHERE order_id <> '{order_id}'"
    ));
    complete_orders(world.database());
    assert_eq!(names(&world), indexed);

    let corrected =
        json!({"orderId": order_id, "externalShipmentId": "OUT/1", "trackingNumber": "JD03"});
    support::http::send(shop.command(reqwest::Method::PUT, "/v1/shipments", "t", &corrected))
        .await
        .expect(200);
    assert_eq!(
        [
            found(&shop, "JD01").await.len(),
            found(&shop, "JD03").await.len()
        ],
        [0, 1]
    );
}

#[db_test]
async fn a_name_is_found_as_people_spell_it(world: World) {
    let shop = world.shop();
    let cases: [(&str, &[&str]); 9] = [
        (
            "Jürgen Müller",
            &["mueller", "MULLER", "Müller, Jürgen", "web/0"],
        ),
        ("Eva Strauß", &["strauss", "STRAUẞ"]),
        ("Ida Schäfer", &["Scha\u{308}fer", "schaefer"]),
        ("Seán O’Brien", &["o'brien", "obrien", "sean o’brien"]),
        ("Vicco von Bülow", &["bülow", "von Buelow"]),
        (
            "Ute Meier-Lüdenscheid",
            &["meier", "ludenscheid", "meier lüdenscheid"],
        ),
        ("Café Sperl GmbH", &["Sperl", "cafe sperl"]),
        ("Søren Ågård", &["soeren aagaard", "agard"]),
        ("山田 太郎", &["山田"]),
    ];
    let mut ids = Vec::new();
    for (number, (name, _)) in cases.iter().enumerate() {
        let key = format!("key-{number}");
        let order = with(
            &json!({"customer": {"name": name}, "channel": "web", "externalOrderId": number.to_string()}),
        );
        let made = shop.post("/v1/orders", &key, &order).await.expect(201);
        ids.push(text(&made.json()["orderId"]));
    }

    for ((_, spellings), id) in cases.iter().zip(&ids) {
        for spelling in *spellings {
            assert_eq!(found(&shop, spelling).await, [id.as_str()], "{spelling}");
        }
    }
    for other in ["Eva Müller", "Müll", "miller", "-", "ABC-Müller", "shop/0"] {
        assert_eq!(found(&shop, other).await, [""; 0], "{other}");
    }
}

#[db_test]
async fn a_common_value_is_found_in_old_orders_too(world: World) {
    let order = with(&json!({"customer": {"name": "Eva Novak"}}));
    let old = world
        .shop()
        .post("/v1/orders", "k", &order)
        .await
        .expect(201);
    let old = text(&old.json()["orderId"]);
    world
        .database()
        .execute("UPDATE orders SET created_at = '2020-01-01 00:00:00'");
    orders_by_hand(world.database(), 1_100);
    world.database().execute(&format!(
        "UPDATE orders SET customer_id = 'cus_123'; \
         INSERT INTO order_names SELECT tenant_id, name, orders.order_id \
         FROM order_names JOIN orders USING (tenant_id) WHERE orders.order_id <> '{old}'"
    ));

    let shop = world.shop();
    for q in ["abc", "cus_123", "novak eva"] {
        let query = [("q", q), ("createdTo", "2021-01-01T00:00:00Z")];
        assert_eq!(found_in(&shop, &query).await, [old.as_str()], "{q}");
        assert_eq!(found(&shop, q).await.len(), 20, "{q}");
    }
    assert_eq!(found(&shop, "novak ida").await, [""; 0]);
}

#[db_test]
async fn the_migration_replaces_whole_names_and_revives_no_erased_one(world: World) {
    let shop = world.caller(
        TENANT,
        "shop",
        &["orders:read", "orders:write", "payments:write"],
    );
    let mut ids = Vec::new();
    for name in ["Jürgen Müller", "Erika Gone"] {
        let order = with(&json!({
            "customer": {"name": name}, "placedAt": "2020-01-01T10:00:00Z", "totals": {"gross": 5},
            "shippingAddress": {"lastName": name, "company": "Büro GmbH"},
        }));
        let made = shop
            .post("/v1/orders", &ids.len().to_string(), &order)
            .await;
        ids.push(text(&made.expect(201).json()["orderId"]));
    }
    let payment = json!({"orderId": ids[0], "amount": 5, "currency": "RUB", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    world.database().execute(&format!(
        "UPDATE orders SET erased_at = created_at, document = '{{\"currency\":\"RUB\"}}', placed_at = NULL \
         WHERE order_id = '{0}'; DELETE FROM order_names WHERE order_id = '{0}' AND name <> 'abc'",
        ids[1]
    ));
    let stored = || {
        let dates = world.rows("SELECT placed_at, to_ship_since FROM orders ORDER BY order_id");
        (names(&world), dates)
    };
    let expected = stored();
    assert!(!expected.1[0]["to_ship_since"].is_null() && !expected.1[0]["placed_at"].is_null());

    world.database().execute(&format!(
        "DELETE FROM order_names WHERE name LIKE '~%'; INSERT INTO order_names VALUES \
         ('acme', 'jürgen müller', '{0}'), ('acme', 'müller', '{0}'), ('acme', 'büro gmbh', '{0}'); \
         UPDATE orders SET placed_at = NULL, to_ship_since = NULL",
        ids[0]
    ));
    let mut db = crate::server::retention::connect(world.database());
    order_service::orders::backfill::after_migrations(&mut db, &["20270114000700".to_owned()])
        .expect("it works");
    assert_eq!(stored(), expected);
}

#[db_test]
async fn a_client_cannot_search_other_clients_operations(world: World) {
    let (shop, connector) = (
        world.shop(),
        world.caller(TENANT, "connector", &["orders:read", "orders:write"]),
    );
    let desk = world.caller(TENANT, "desk", &["orders:read", "operations:read"]);
    let ours = shop
        .post("/v1/orders", "same", &order(1))
        .await
        .expect(201)
        .json();
    let theirs = connector
        .post("/v1/orders", "same", &order(2))
        .await
        .expect(201)
        .json();
    let (our_id, their_id) = (text(&ours["orderId"]), text(&theirs["orderId"]));
    assert_eq!(found(&shop, "same").await, [our_id.as_str()]);
    assert_eq!(found(&connector, "same").await, [their_id.as_str()]);
    assert_eq!(found(&desk, "same").await, [their_id.as_str(), &our_id]);
    let operation = text(&ours["operationId"]);
    assert_eq!(found(&connector, &operation).await, [] as [String; 0]);
    assert_eq!(found(&desk, &operation).await, [our_id.as_str()]);
    // Orders are the tenant's, and so are their own names.
    assert_eq!(found(&connector, "id-1").await, [our_id]);
    let blind = world.caller(TENANT, "blind", &["operations:read"]);
    assert_eq!(
        blind.get("/v1/orders?q=same").await.expect(403).error(),
        "Forbidden"
    );
}

#[db_test]
async fn a_replaced_order_loses_its_old_identifiers(world: World) {
    let shop = world.shop();
    let put = |order: Value, precondition: (&'static str, &'static str)| {
        let request = shop
            .request(reqwest::Method::PUT, "/v1/orders/mine")
            .header(precondition.0, precondition.1);
        support::http::send(
            request
                .header("Idempotency-Key", format!("k{}", precondition.0))
                .json(&order),
        )
    };
    put(order(1), ("If-None-Match", "*")).await.expect(201);
    let mut changed = order(1);
    changed["customer"]["email"] = json!("new@customer.example");
    changed["externalOrderNumber"] = json!("2026/1-B");
    put(changed, ("If-Match", "*")).await.expect(200);
    for name in ["new@customer.example", "2026/1-B", "id-1", "mine"] {
        assert_eq!(found(&shop, name).await, ["mine"], "{name}");
    }
    for name in ["jana1@customer.example", "2026/1"] {
        assert_eq!(found(&shop, name).await, [] as [String; 0], "{name}");
    }
    assert_eq!(
        names(&world).len(),
        3,
        "the number, the address and the SKU"
    );
}

#[db_test]
async fn search_results_are_filtered_and_paged(world: World) {
    let shop = world.shop();
    let mut made = Vec::new();
    for number in 0..5 {
        let mut order = order(number);
        order["customer"]["email"] = json!("same@customer.example");
        let answer = shop
            .post("/v1/orders", &format!("key-{number}"), &order)
            .await
            .expect(201)
            .json();
        made.insert(0, text(&answer["orderId"]));
    }
    assert_eq!(found(&shop, "SAME@customer.example").await, made);
    shop.post(&format!("/v1/orders/{}/cancel", made[1]), "c", &json!({}))
        .await
        .expect(200);
    let cancelled = [("q", "same@customer.example"), ("status", "cancelled")];
    assert_eq!(found_in(&shop, &cancelled).await, [made[1].as_str()]);
    let page = shop
        .get("/v1/orders?q=same@customer.example&limit=3")
        .await
        .expect(200)
        .json();
    let rest = [
        ("q", "same@customer.example"),
        (
            "cursor",
            page["nextCursor"].as_str().expect("there is more"),
        ),
    ];
    assert_eq!(found_in(&shop, &rest).await, made[3..]);
}

#[db_test]
async fn a_page_is_limited_in_bytes_in_matrix(world: World) {
    let shop = world.shop();
    let mut made = Vec::new();
    for number in 0..3 {
        let order = large_order(number);
        let answer = shop
            .post("/v1/orders", &format!("key-{number}"), &order)
            .await
            .expect(201)
            .json();
        made.insert(0, text(&answer["orderId"]));
    }
    let (mut found, mut query) = (Vec::new(), "limit=100".to_owned());
    loop {
        let answer = shop.get(&format!("/v1/orders?{query}")).await.expect(200);
        assert!(answer.body.len() < 1_200_000, "{} bytes", answer.body.len());
        let page = answer.json();
        found.extend(
            page["orders"]
                .as_array()
                .expect("a page has orders")
                .iter()
                .map(|order| text(&order["orderId"])),
        );
        match page["nextCursor"].as_str() {
            Some(cursor) => query = format!("limit=100&cursor={cursor}"),
            None => break,
        }
    }
    assert_eq!(found, made);
}

#[db_test]
async fn a_search_by_shop_order_id_covers_two_thousand_channels(world: World) {
    let id = text(
        &world
            .shop()
            .post("/v1/orders", "last", &order(0))
            .await
            .expect(201)
            .json()["orderId"],
    );
    orders_by_hand(world.database(), 2_000);
    world.database().execute(&format!(
        "UPDATE orders SET channel = CASE order_id WHEN '{id}' THEN 'z' ELSE order_id END"
    ));
    let shop = world.shop();
    assert_eq!(
        found_in(&shop, &[("externalOrderId", "id-0")]).await,
        [""; 0]
    );
    assert_eq!(
        found_in(&shop, &[("externalOrderId", "id-0"), ("channel", "z")]).await,
        [id.as_str()]
    );
}

#[db_test]
async fn a_status_filter_scans_a_bounded_number_of_orders_in_matrix(world: World) {
    let shop = world.shop();
    let old = shop
        .post("/v1/orders", "old", &order(0))
        .await
        .expect(201)
        .json();
    let old = text(&old["orderId"]);
    world
        .database()
        .execute("UPDATE orders SET status = 'rejected', created_at = '2020-01-01 00:00:00'");
    orders_by_hand(world.database(), 50_000);
    // The connection of the first order was idle for too long.
    let shop = world.shop();
    assert_eq!(
        found_in(&shop, &[("status", "rejected")]).await,
        [old.as_str()],
        "a rare status has an index"
    );
    world
        .database()
        .execute("UPDATE orders SET status = 'accepted' WHERE status = 'rejected'");
    let first = shop
        .get("/v1/orders?status=accepted&channel=web")
        .await
        .expect(200)
        .json();
    assert_eq!(first["orders"], json!([]));
    let rest = [
        ("status", "accepted"),
        ("channel", "web"),
        (
            "cursor",
            first["nextCursor"].as_str().expect("there is more"),
        ),
    ];
    assert_eq!(found_in(&shop, &rest).await, [old.as_str()]);
    assert_eq!(
        found_in(&shop, &[("externalOrderId", "id-0")]).await,
        [old.as_str()],
        "an index finds a name at once"
    );
}

#[db_test]
async fn changed_since_uses_an_index(world: World) {
    world.shop();
    orders_by_hand(world.database(), 5_000);
    let shop = world.caller(
        TENANT,
        "both",
        &["orders:write", "orders:read", "shipments:write"],
    );
    let shipped = text(
        &shop
            .post("/v1/orders", "old", &order(0))
            .await
            .expect(201)
            .json()["orderId"],
    );
    world.database().execute("UPDATE orders SET version = 2, created_at = '2020-01-01 00:00:00', updated_at = '2020-01-01 00:00:00'");
    shop.post("/v1/orders", "new", &order(1)).await.expect(201);
    shop.post(
        "/v1/shipments",
        "s",
        &json!({"orderId": shipped, "externalShipmentId": "OUT/1"}),
    )
    .await
    .expect(201);
    assert_eq!(
        found_in(&shop, &[("changedSince", "2021-01-01T00:00:00Z")]).await,
        [shipped.as_str()]
    );
    assert_eq!(
        found_in(&shop, &[("changedSince", "2019-01-01T00:00:00Z")])
            .await
            .len(),
        20,
        "many fill a page"
    );
    // PostgreSQL chooses by the moment that is asked for. SQLite has to choose without it.
    if world.dialect() == Dialect::Sqlite {
        let filter = search::Filter {
            changed_since: "2021-01-01T00:00:00".parse().ok(),
            ..search::Filter::default()
        };
        let statements = statements_of(world.database(), |db| {
            drop(search::page(db, TENANT, &filter, 50).expect("it works"));
        });
        let plan = plan(world.database(), &statements[0]).join("\n");
        assert!(plan.contains("orders_changed"), "{plan}");
    }
}

/// Every page of a list, as one.
pub(super) fn all_pages(database: &Database, mut filter: search::Filter) -> Vec<String> {
    let mut db = crate::server::retention::connect(database);
    let mut ids = Vec::new();
    loop {
        let page = search::page(&mut db, TENANT, &filter, 700).expect("it works");
        ids.extend(page.ids.iter().map(ToString::to_string));
        filter.after = page.next;
        if filter.after.is_none() {
            return ids;
        }
    }
}

pub(super) fn newest_first(world: &World, condition: &str) -> Vec<String> {
    let rows = world.rows(&format!(
        "SELECT order_id FROM orders WHERE {condition} ORDER BY created_at DESC, order_id DESC"
    ));
    rows.iter().map(|row| text(&row["order_id"])).collect()
}

#[db_test]
async fn many_changes_are_listed_once_whenever_their_orders_were_created(world: World) {
    world.shop();
    orders_by_hand(world.database(), 8_000);
    world.database().execute(
        "UPDATE orders SET version = 2 WHERE order_id NOT LIKE '%0'; \
         UPDATE orders SET created_at = '2020-01-01 00:00:00' WHERE order_id < 'ord_5'; \
         UPDATE orders SET created_at = '2021-01-01 00:00:00' WHERE order_id LIKE 'ord_5%'; \
         UPDATE orders SET updated_at = created_at WHERE order_id LIKE '%1'",
    );
    let filter = search::Filter {
        changed_since: "2021-01-01T00:00:00".parse().ok(),
        ..search::Filter::default()
    };
    assert_eq!(
        all_pages(world.database(), filter.clone()),
        newest_first(
            &world,
            "version > 1 AND updated_at >= '2021-01-01 00:00:00'"
        )
    );

    if world.dialect() == Dialect::Sqlite {
        let statements = statements_of(world.database(), |db| {
            drop(search::page(db, TENANT, &filter, 50).expect("it works"));
        });
        let plan = plan(world.database(), statements.last().expect("a query")).join("\n");
        assert!(
            plan.contains("orders_by_time") && !plan.contains("B-TREE"),
            "{plan}"
        );
    }
}

#[db_test]
async fn unchecked_orders_are_found_in_the_indexes(world: World) {
    support::checks::exported(&world, []).await;
    orders_by_hand(world.database(), 3_000);
    let filter = search::Filter {
        verdict: Some(Verdict::NotChecked),
        ..search::Filter::default()
    };
    assert_eq!(all_pages(world.database(), filter.clone()).len(), 3_000);

    world.database().execute(
        "INSERT INTO order_checks (tenant_id, order_id, ordered_at, verdict) SELECT tenant_id, order_id, created_at, \
         CASE WHEN order_id LIKE '%1' THEN 'not_checked' WHEN order_id LIKE '%2' THEN 'differs' ELSE 'agrees' END \
         FROM orders WHERE order_id NOT LIKE '%3' AND order_id NOT LIKE '%4'",
    );
    assert_eq!(
        all_pages(world.database(), filter.clone()),
        newest_first(
            &world,
            "order_id LIKE '%1' OR order_id LIKE '%3' OR order_id LIKE '%4'"
        )
    );

    if world.dialect() == Dialect::Sqlite {
        let statements = statements_of(world.database(), |db| {
            drop(search::page(db, TENANT, &filter, 50).expect("it works"));
        });
        let merge = statements.iter().find(|sql| sql.contains("EXCEPT"));
        let plan = plan(world.database(), merge.expect("a query")).join("\n");
        assert_eq!(plan.matches("COVERING INDEX").count(), 2, "{plan}");
    }
}

#[db_test]
async fn an_operation_filter_scans_a_bounded_number_of_rows_in_matrix(world: World) {
    world
        .shop()
        .post("/v1/orders", "old", &order(0))
        .await
        .expect(201);
    world
        .database()
        .execute("UPDATE operations SET status = 'unresolved', created_at = '2020-01-01 00:00:00'");
    crate::server::retention::seed(world.database(), "k", 50_000, 3_600, 3_600);
    world
        .database()
        .execute("UPDATE operations SET command = 'orders.put' WHERE status = 'succeeded'");
    let shop = world.shop();
    let page = async |query: &str| {
        shop.get(&format!("/v1/operations?{query}"))
            .await
            .expect(200)
            .json()
    };
    let first = page("command=orders.create").await;
    assert_eq!(first["operations"], json!([]));
    let rest = page(&format!(
        "command=orders.create&cursor={}",
        text(&first["nextCursor"])
    ))
    .await;
    assert_eq!(
        (&rest["operations"][0]["status"], &rest["nextCursor"]),
        (&json!("unresolved"), &Value::Null)
    );
    assert_eq!(
        page("status=unresolved").await,
        rest,
        "an index finds unresolved operations directly"
    );
    let order_id = text(&rest["operations"][0]["orderId"]);
    let of_order = format!("command=orders.create&orderId={order_id}");
    assert_eq!(
        page(&of_order).await,
        rest,
        "the operations of other orders do not count"
    );
    // Each rejected command adds one.
    world
        .database()
        .execute(&format!("UPDATE operations SET order_id = '{order_id}'"));
    assert_eq!(page(&of_order).await, first);
}

#[db_test]
async fn a_search_needs_no_full_table_scan(world: World) {
    world.shop();
    orders_by_hand(world.database(), 20_000);
    let numbers =
        "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 20000)";
    world.database().execute(&format!(
        "{numbers} INSERT INTO order_names (tenant_id, name, order_id) SELECT 'acme', 'name-' || n, 'ord_' || n FROM n"
    ));
    crate::server::retention::seed(world.database(), "k", 20_000, 60, 60);
    if world.dialect() == Dialect::Postgres {
        world.database().execute(PLAN_OF);
    }
    let statements = statements_of(world.database(), |db| {
        assert_eq!(
            search::orders(db, TENANT, "name-77", Keys::OfTenant)
                .expect("it works")
                .ids,
            ["ord_77".into()]
        );
    });
    let searches = ["orders", "order_names", "operations"];
    let of_tables: Vec<&String> = statements
        .iter()
        .filter(|sql| searches.iter().any(|table| sql.contains(table)))
        .collect();
    assert_eq!(of_tables.len(), 6, "{statements:#?}");
    for statement in of_tables {
        let plan = plan(world.database(), statement).join("\n");
        let is_whole =
            |table: &&str| plan.contains(&format!("SCAN {table}")) || plan.contains("Seq Scan");
        assert!(!searches.iter().any(is_whole), "{statement}\n{plan}");
    }
}

#[db_test(postgres)]
async fn another_tenants_changes_cause_no_full_table_scan(world: World) {
    world.shop();
    world.caller("other", "shop", &["orders:read"]);
    orders_by_hand(world.database(), 20_000);
    world.database().execute(
        "INSERT INTO orders SELECT copy.* FROM orders, jsonb_populate_record(orders, '{\"tenant_id\": \"other\", \"version\": 2}') AS copy; \
         UPDATE orders SET version = 2 WHERE order_id = 'ord_1'; ANALYZE orders",
    );
    let filter = search::Filter {
        changed_since: "2021-01-01T00:00:00".parse().ok(),
        ..search::Filter::default()
    };
    let read = crate::server::retention::connect(world.database()).snapshot(|db| {
        assert_eq!(search::page(db, TENANT, &filter, 20)?.ids, ["ord_1".into()]);
        let read = diesel::select(sql::<BigInt>(
            "pg_stat_get_xact_tuples_returned('orders_by_time'::regclass)",
        ));
        Ok(order_service::on_db!(db, |conn| read.get_result::<i64>(conn))?)
    });
    assert!(read.expect("it works") < 100);
}
