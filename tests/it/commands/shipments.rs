//! Shipments are recorded once, never exceed the ordered quantity, and update the order's
//! fulfilment.

use insta::assert_snapshot;
use reqwest::Method;
use serde_json::{Value, json};

use crate::commands::stock::{assert_replay, without_request};
use support::db_test;
use support::html;
use support::http::{Caller, Response, send};
use support::orders::with;
use support::world::World;

/// An ERP of the tenant of `World::shop` that tells of shipments.
fn warehouse(world: &World) -> Caller {
    world.caller("acme", "warehouse", &["shipments:write", "shipments:read"])
}

/// Makes an order of two pieces, half a kilogram and a delivery, and tells its id.
async fn order(world: &World) -> String {
    let items = json!([{"lineId": "a", "sku": "ABC", "qty": 2}, {"lineId": "b", "sku": "DEF", "qty": "0.5", "unit": "KGM"},
        {"lineId": "c", "kind": "shipping", "name": "Parcel", "qty": 1}]);
    let made = world
        .shop()
        .post("/v1/orders", "o1", &with(&json!({"items": items})))
        .await
        .expect(201)
        .json();
    made["orderId"].as_str().expect("an id").to_owned()
}

async fn ship(caller: &Caller, key: &str, order_id: &str, name: &str, items: &Value) -> Response {
    let body = json!({"orderId": order_id, "externalShipmentId": name, "items": items});
    caller.post("/v1/shipments", key, &body).await
}

/// The `ETag` of an order, and the order.
async fn read(world: &World, order_id: &str) -> (String, Value) {
    let read = world
        .shop()
        .get(&format!("/v1/orders/{order_id}"))
        .await
        .expect(200);
    (
        read.header("etag")
            .expect("an order has a version")
            .to_owned(),
        read.json(),
    )
}

/// How much of the order has left, and what each shipment of it holds.
fn shipped(order: &Value) -> Value {
    let shipments = order["shipments"]
        .as_array()
        .expect("an order has a list of them")
        .iter();
    let shipments: Vec<Value> = shipments
        .map(|one| json!([one["externalShipmentId"], one["items"]]))
        .collect();
    json!([order["fulfilment"], shipments])
}

#[db_test]
async fn an_orders_shipments_have_at_most_four_thousand_items_in_matrix(world: World) {
    let (warehouse, order_id) = (warehouse(&world), order(&world).await);
    let crumbs = json!(vec![json!({"lineId": "b", "qty": "0.00005"}); 2_000]);
    for (name, status) in [("1", 201), ("2", 201), ("3", 409)] {
        ship(&warehouse, name, &order_id, name, &crumbs)
            .await
            .expect(status);
    }
    ship(&warehouse, "rest", &order_id, "3", &json!([]))
        .await
        .expect(201);
    assert_eq!(world.count("shipments"), 3);
}

#[db_test]
async fn an_order_has_at_most_a_hundred_shipments_and_lists_open_items_in_matrix(world: World) {
    let (warehouse, order_id, gram) = (
        warehouse(&world),
        order(&world).await,
        json!([{"lineId": "b", "qty": "0.001"}]),
    );
    for number in (1..100).map(|number| number.to_string()) {
        ship(&warehouse, &number, &order_id, &number, &gram)
            .await
            .expect(201);
    }
    assert_eq!(
        ship(&warehouse, "100", &order_id, "100", &gram)
            .await
            .expect(409)
            .error(),
        "ShippedTooMuch"
    );
    let open = json!([{"lineId": "a", "sku": "ABC", "qty": "2"}, {"lineId": "b", "sku": "DEF", "qty": "0.401"}]);
    assert_eq!(read(&world, &order_id).await.1["openItems"], open);
    let page = crate::desk::page_at(&world, &format!("/desk/orders/{order_id}")).await;
    assert_snapshot!(html::text(&page, ".lines td.number span"), @"
    2 open
    0.099 shipped
    0.401 open
    ");
    assert_snapshot!(html::text(&page, "#state .heading p"), @"Being sent to the ERP · since [time] · Unpaid · Partly shipped");
    ship(&warehouse, "rest", &order_id, "100", &json!([]))
        .await
        .expect(201);
    assert_eq!(
        (
            world.count("shipments"),
            read(&world, &order_id).await.1.get("openItems")
        ),
        (100, None)
    );
}

#[db_test]
async fn an_order_lists_each_partial_shipment(world: World) {
    let warehouse = warehouse(&world);
    let order_id = order(&world).await;
    let (etag, before) = read(&world, &order_id).await;
    assert_eq!(shipped(&before), json!(["open", []]));

    let part = json!([{"lineId": "a", "qty": 1}]);
    let first = ship(&warehouse, "s1", &order_id, "OUT/1", &part)
        .await
        .expect(201);
    let path = first.json()["links"]["self"]
        .as_str()
        .expect("a path")
        .to_owned();
    assert_eq!(
        (first.header("location"), &first.json()["status"]),
        (Some(path.as_str()), &json!("shipped"))
    );
    let (after, partly) = read(&world, &order_id).await;
    assert_ne!(after, etag);
    assert_eq!(
        shipped(&partly),
        json!(["partly", [["OUT/1", [{"lineId": "a", "qty": "1"}]]]])
    );
    assert_eq!(
        partly["shipments"][0],
        warehouse.get(&path).await.expect(200).json()
    );

    let rest = ship(&warehouse, "s2", &order_id, "OUT/2", &json!(null))
        .await
        .expect(201);
    let all = json!(["shipped", [["OUT/1", [{"lineId": "a", "qty": "1"}]],
        ["OUT/2", [{"lineId": "a", "qty": "1"}, {"lineId": "b", "qty": "0.5"}]]]]);
    assert_eq!(shipped(&read(&world, &order_id).await.1), all);
    let list = world.shop().get("/v1/orders").await.expect(200).json();
    assert_eq!(shipped(&list["orders"][0]), all);
    assert_replay(
        &ship(&warehouse, "s2", &order_id, "OUT/2", &json!(null))
            .await
            .expect(201),
        &rest,
    );
    assert_eq!(
        world.rows("SELECT fulfilment, version FROM orders"),
        [json!({"fulfilment": "shipped", "version": 3})]
    );
    assert_eq!(world.count("shipments"), 2);
}

#[db_test]
async fn a_shipment_cannot_exceed_the_open_quantity(world: World) {
    let warehouse = warehouse(&world);
    let order_id = order(&world).await;
    ship(
        &warehouse,
        "s1",
        &order_id,
        "OUT/1",
        &json!([{"lineId": "a", "qty": 1}]),
    )
    .await
    .expect(201);
    let before = read(&world, &order_id).await;
    // One line may stand twice: the sum counts.
    let too_much = json!([{"lineId": "a", "qty": "0.5"}, {"lineId": "b", "qty": "0.5"}, {"lineId": "a", "qty": "0.6"}, {"lineId": "x", "qty": 1}]);
    let rejected = ship(&warehouse, "s2", &order_id, "OUT/2", &too_much)
        .await
        .expect(409);
    assert_eq!(rejected.error(), "ShippedTooMuch");
    let faults = rejected.json()["details"].clone();
    let faults = faults
        .as_array()
        .expect("a list")
        .iter()
        .map(|fault| json!([fault["pointer"], fault["code"]]));
    assert_eq!(
        faults.collect::<Vec<_>>(),
        [
            json!(["/items/0/qty", "NotAvailable"]),
            json!(["/items/2/qty", "NotAvailable"]),
            json!(["/items/3/lineId", "UnknownLine"])
        ]
    );
    assert_snapshot!(rejected.json()["details"][0]["message"].as_str().unwrap(), @"Only 1 of this line is left to ship, but the shipment contains 1.1.");

    // A shipment that is told twice is a duplicate, though it would be too much too, and for
    // ever.
    let first = world.rows("SELECT shipment_id FROM shipments")[0]["shipment_id"].clone();
    let twice = ship(
        &warehouse,
        "s3",
        &order_id,
        "OUT/1",
        &json!([{"lineId": "a", "qty": 9}]),
    )
    .await
    .expect(409);
    let known = format!("/v1/shipments/{}", first.as_str().expect("an id"));
    assert_eq!(
        (twice.error().as_str(), &twice.json()["links"]["shipment"]),
        ("DuplicateShipment", &json!(known))
    );
    assert_eq!(
        ship(&warehouse, "s4", "ord_0", "OUT/1", &json!(null))
            .await
            .expect(404)
            .error(),
        "OrderNotFound"
    );
    assert_eq!(read(&world, &order_id).await, before);
    assert_eq!(world.count("shipments"), 1);

    ship(&warehouse, "s5", &order_id, "OUT/3", &json!(null))
        .await
        .expect(201);
    let nothing_left = ship(&warehouse, "s6", &order_id, "OUT/4", &json!(null))
        .await
        .expect(409);
    assert_snapshot!(nothing_left.json()["detail"].as_str().unwrap(), @"The order has already shipped in full. Record a replacement with 'last'.");
}

#[db_test]
async fn lines_without_an_id_ship_with_the_rest_of_the_order(world: World) {
    let warehouse = warehouse(&world);
    let items = json!([{"sku": "ABC", "qty": 2}, {"lineId": "b", "sku": "DEF", "qty": 1}]);
    let made = world
        .shop()
        .post("/v1/orders", "o1", &with(&json!({"items": items})))
        .await
        .expect(201)
        .json();
    let order_id = made["orderId"].as_str().expect("an id");
    ship(
        &warehouse,
        "s1",
        order_id,
        "OUT/1",
        &json!([{"lineId": "b", "qty": 1}]),
    )
    .await
    .expect(201);
    assert_eq!(read(&world, order_id).await.1["fulfilment"], "partly");
    ship(&warehouse, "s2", order_id, "OUT/2", &json!(null))
        .await
        .expect(201);
    assert_eq!(
        shipped(&read(&world, order_id).await.1),
        json!(["shipped", [["OUT/1", [{"lineId": "b", "qty": "1"}]], ["OUT/2", null]]])
    );
}

#[db_test]
async fn a_tracking_number_may_come_later_and_changes_the_order_once(world: World) {
    let warehouse = warehouse(&world);
    let order_id = order(&world).await;
    let made = ship(&warehouse, "s1", &order_id, "OUT/1", &json!(null))
        .await
        .expect(201)
        .json();
    let put = async |key: &str, mut body: Value| {
        body["orderId"] = json!(order_id);
        body["externalShipmentId"] = json!("OUT/1");
        send(warehouse.command(Method::PUT, "/v1/shipments", key, &body)).await
    };
    let tracking = json!({"carrier": "DHL", "trackingNumber": "JD01", "trackingUrl": "https://carrier.example/JD01"});
    let before = read(&world, &order_id).await.0;
    let said = put("t1", tracking.clone()).await.expect(200).json();
    assert_eq!(
        (&said["status"], &said["shipmentId"]),
        (&json!("shipped"), &made["shipmentId"])
    );
    let (after, order) = read(&world, &order_id).await;
    assert_ne!(after, before);
    let shipment = &order["shipments"][0];
    assert_eq!(
        json!({"carrier": shipment["carrier"], "trackingNumber": shipment["trackingNumber"], "trackingUrl": shipment["trackingUrl"]}),
        tracking
    );
    assert_eq!(
        (
            &shipment["externalShipmentId"],
            shipment["items"].as_array().map(Vec::len)
        ),
        (&json!("OUT/1"), Some(2))
    );

    put("t2", tracking).await.expect(200);
    assert_eq!(read(&world, &order_id).await.0, after);
    let rejected = put("t3", json!({"trackingUrl": "javascript:alert(1)"}))
        .await
        .expect(400)
        .json();
    assert_eq!(
        (
            &rejected["details"][0]["pointer"],
            &rejected["details"][0]["code"]
        ),
        (&json!("/trackingUrl"), &json!("NotAUrl"))
    );
    // What is left out is gone.
    put("t4", json!({"carrier": "DPD"})).await.expect(200);
    let shipment = read(&world, &order_id).await.1["shipments"][0].clone();
    assert_eq!(
        (&shipment["carrier"], &shipment["trackingNumber"]),
        (&json!("DPD"), &Value::Null)
    );
}

#[db_test]
async fn a_partly_shipped_order_cannot_be_replaced(world: World) {
    let warehouse = warehouse(&world);
    world.database().execute("INSERT INTO connections (tenant_id, destination, kind, options, failures, created_at, updated_at) \
        SELECT tenant_id, 'erp', 'none', '{}', 0, created_at, created_at FROM tenants WHERE tenant_id = 'acme'");
    let order_id = order(&world).await;
    ship(
        &warehouse,
        "s1",
        &order_id,
        "OUT/1",
        &json!([{"lineId": "a", "qty": 1}]),
    )
    .await
    .expect(201);
    let other = with(&json!({"items": [{"lineId": "z", "sku": "XYZ", "qty": 1}]}));
    let path = format!("/v1/orders/{order_id}");
    let put = send(
        world
            .shop()
            .command(Method::PUT, &path, "put", &other)
            .header("If-Match", "*"),
    )
    .await
    .expect(409);
    assert_eq!(put.error(), "OrderNotReplaceable");
}

#[db_test]
async fn a_shipment_is_visible_only_to_its_tenant_and_scope(world: World) {
    let warehouse = warehouse(&world);
    let order_id = order(&world).await;
    let made = ship(&warehouse, "s1", &order_id, "OUT/1", &json!(null))
        .await
        .expect(201)
        .json();
    let path = made["links"]["self"].as_str().expect("a path");
    assert_eq!(
        world.shop().get(path).await.expect(403).error(),
        "Forbidden"
    );
    let other_tenant = world.caller("other", "warehouse", &["shipments:write", "shipments:read"]);
    let (theirs, unknown) = (
        other_tenant.get(path).await.expect(404),
        other_tenant.get("/v1/shipments/shp_0").await,
    );
    assert_eq!(theirs.error(), "ShipmentNotFound");
    assert_eq!(
        without_request(&theirs),
        without_request(&unknown.expect(404))
    );
    let tracking = json!({"orderId": order_id, "externalShipmentId": "OUT/1", "carrier": "DHL"});
    let put = send(other_tenant.command(Method::PUT, "/v1/shipments", "t1", &tracking))
        .await
        .expect(404);
    assert_eq!(put.error(), "OrderNotFound");
    assert_eq!(
        ship(&other_tenant, "s1", &order_id, "OUT/9", &json!(null))
            .await
            .expect(404)
            .error(),
        "OrderNotFound"
    );
}

#[db_test(either)]
async fn a_duplicate_lists_the_fields_that_differ(world: World) {
    let (warehouse, order_id) = (warehouse(&world), order(&world).await);
    let (two, half) = (
        json!({"lineId": "a", "qty": 2}),
        json!({"lineId": "b", "qty": "0.50"}),
    );
    let first = json!({"orderId": order_id, "externalShipmentId": "OUT/1", "carrier": "DHL", "trackingNumber": "VOID"});
    warehouse
        .post("/v1/shipments", "first", &first)
        .await
        .expect(201);

    // A field, its value in the second report, and a word of the remedy if it differs.
    for (key, (field, value, remedy)) in [
        ("trackingNumber", json!("VOID"), None),
        ("trackingNumber", Value::Null, None),
        ("items", json!([half, two]), None),
        ("last", json!(true), None),
        ("trackingNumber", json!("NEW"), Some("PUT /v1/shipments")),
        (
            "trackingUrl",
            json!("https://dhl.example/NEW"),
            Some("PUT /v1/shipments"),
        ),
        ("items", json!([two]), Some("externalShipmentId")),
        ("last", json!(false), Some("externalShipmentId")),
    ]
    .into_iter()
    .enumerate()
    {
        let mut again = first.clone();
        again[field] = value;
        let response = warehouse
            .post("/v1/shipments", &key.to_string(), &again)
            .await;
        assert_eq!(response.error(), "DuplicateShipment");

        let details = response.json()["details"].clone();
        let Some(remedy) = remedy else {
            assert_eq!(details, Value::Null, "{again}");
            continue;
        };
        assert_eq!(details.as_array().map(Vec::len), Some(1), "{details}");
        assert_eq!(details[0]["pointer"], format!("/{field}"));
        assert!(
            details[0]["message"].to_string().contains(remedy),
            "{details}"
        );
    }
}
