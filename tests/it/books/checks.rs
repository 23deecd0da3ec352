//! Polling an ERP, against a fake that replays the responses of a real Odoo 19.
//! `tests/e2e/tryton/poll.rs` polls a real Tryton.

use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use order_service::db::{Db, Timestamp};
use serde_json::{Value, json};
use support::db_test;
use support::http::Caller;
use support::odoo::{FakeOdoo, OPTIONS};
use support::process;
use support::relay::{ManualRelay, outwait_edits, poll_erps, relay_config, remote, set};
use support::world::{TENANT, World};

mod check;
mod cost;
mod edits;
mod key_expiry;
mod reports;

fn connect(world: &World, odoo: &FakeOdoo) -> Caller {
    let shop = world.caller(
        TENANT,
        "shop",
        &[
            "orders:write",
            "orders:read",
            "operations:read",
            "operations:manage",
        ],
    );
    set(
        world,
        &Connection {
            options: OPTIONS.to_owned(),
            ..remote(TENANT, Destination::Erp, "odoo", &odoo.url())
        },
    );
    shop
}

/// Brings an order of two lines of one SKU, 500 grams and a service to the ERP.
async fn sell(world: &World, shop: &Caller, number: u32) {
    let order = json!({"customerId": "c", "currency": "EUR", "channel": "web", "externalOrderId": number.to_string(), "items": [
        {"lineId": "a", "sku": "TEE", "qty": 2}, {"lineId": "b", "sku": "TEE", "qty": 1},
        {"lineId": "c", "sku": "COFFEE", "qty": 500, "unit": "GRM"}, {"lineId": "d", "sku": "ABC", "qty": 1}]});
    shop.post("/v1/orders", &number.to_string(), &order)
        .await
        .expect(201);
    ManualRelay::new(world, &[]).step().await;
}

/// Sells an order and lets it have its first check, after which only a listed change is read.
async fn sell_and_check(world: &World, odoo: &FakeOdoo) {
    sell(world, &connect(world, odoo), 1).await;
    poll(world, odoo, &[]).await;
}

/// Its sale. A transfer is where it goes, its tracking number, and how much of each line of goods
/// it holds.
fn sale(id: u32, state: &str, transfers: &[(&str, &str, [f64; 3])]) -> Value {
    let line = |place: usize, sku: &str, qty: f64| {
        let moves = (1..).zip(transfers).map(
            |(id, (.., held))| json!({"picking_id": id, "quantity": held[place], "state": "done"}),
        );
        json!({"id": place, "product_uom_qty": qty, "product_id": {"default_code": sku, "type": "consu"}, "move_ids": moves.collect::<Value>()})
    };
    let service = json!({"id": 3, "product_uom_qty": 1.0, "product_id": {"default_code": "ABC", "type": "service"}, "move_ids": []});
    let pickings = (1..).zip(transfers).map(|(id, (usage, number, _))| {
        json!({"id": id, "name": format!("Výdej {id}"), "state": "done", "date_done": "2026-03-04 16:20:00", "location_dest_id": {"usage": usage},
            "location_id": {"usage": if *usage == "customer" { "internal" } else { "customer" }},
            "carrier_id": {"name": "DHL"}, "carrier_tracking_ref": if number.is_empty() { json!(false) } else { json!(number) }, "carrier_tracking_url": false})
    });
    json!({"id": id, "origin": format!("web/{id}"), "state": state, "write_date": "2999-01-01 00:00:00", "picking_ids": pickings.collect::<Value>(),
        "order_line": [line(1, "TEE", 1.0), line(0, "TEE", 2.0), line(2, "COFFEE", 0.5), service]})
}

fn days_ago(world: &World, days: i64) -> Timestamp {
    let now = Db::open(&relay_config(world.database(), &[]).database)
        .expect("it opens")
        .now()
        .expect("it has a clock");
    now - chrono::TimeDelta::days(days)
}

/// The first sale, with a parcel that left two days ago.
fn shipped_days_ago(world: &World) -> Value {
    let mut shipped = sale(1, "sale", &[("customer", "JD1", [1.0, 0.0, 0.0])]);
    shipped["write_date"] = json!(days_ago(world, 2).format("%F %T").to_string());
    shipped
}

/// Polls twice an ERP that shows these sales; the second poll must change nothing. Returns tracking
/// number and items of each shipment.
async fn poll(world: &World, odoo: &FakeOdoo, sales: &[Value]) -> Vec<Value> {
    odoo.with(|odoo| odoo.changed = sales.to_vec());
    let config = relay_config(world.database(), &[]);
    poll_erps(world, &config).await;
    if outwait_edits(world) {
        poll_erps(world, &config).await;
    }
    let operations = world.count("operations");
    poll_erps(world, &config).await;
    assert_eq!(world.count("operations"), operations);
    let brief = |row: &Value| {
        let one: Value =
            serde_json::from_str(row["document"].as_str().expect("text")).expect("JSON");
        json!([one["trackingNumber"], one["items"]])
    };
    world
        .rows("SELECT document FROM shipments ORDER BY external_shipment_id")
        .iter()
        .map(brief)
        .collect()
}

#[db_test(either)]
async fn each_parcel_becomes_one_shipment_with_order_lines(world: World) {
    let odoo = FakeOdoo::start();
    sell(&world, &connect(&world, &odoo), 1).await;
    let items = json!([{"lineId": "b", "qty": "1"}, {"lineId": "c", "qty": "200"}]);
    let first = |number| ("customer", number, [0.0, 3.0, 0.2]);
    assert_eq!(
        poll(&world, &odoo, &[sale(1, "sale", &[first("")])]).await,
        [json!([null, items])]
    );
    for number in ["JD1", "JD7", "JD1"] {
        assert_eq!(
            poll(&world, &odoo, &[sale(1, "sale", &[first(number)])]).await,
            [json!([number, items])]
        );
    }
    assert_eq!(world.count("orders WHERE fulfilment = 'partly'"), 1);
    // A return, the rest, and one piece too many.
    let all = [
        first("JD1"),
        ("internal", "", [0.0, 3.0, 0.0]),
        ("customer", "JD2,JD3", [2.0, 0.0, 0.3]),
        ("customer", "JD4", [1.0, 0.0, 0.0]),
    ];
    let (rest, service) = (
        json!([{"lineId": "a", "qty": "2"}, {"lineId": "c", "qty": "300"}]),
        json!([{"lineId": "d", "qty": "1"}]),
    );
    let mut finished = sale(1, "sale", &all);
    finished["delivery_status"] = json!("full");
    assert_eq!(
        poll(&world, &odoo, &[finished]).await,
        [
            json!(["JD1", items]),
            json!(["JD2, JD3", rest]),
            json!(["JD4", service])
        ]
    );
    assert_eq!(world.count("orders WHERE fulfilment = 'shipped'"), 1);
    let issues = ["excess_delivery", "goods_returned"].map(|code| json!({"code": code}));
    assert_eq!(world.rows("SELECT code FROM issues ORDER BY code"), issues);
}

#[db_test(either)]
async fn a_page_takes_the_same_requests_however_many_sales_it_has(world: World) {
    let odoo = FakeOdoo::start();
    let shop = connect(&world, &odoo);
    let options = r#"{"database":"shop","journals":{"card":6}}"#.to_owned();
    let connection = Connection {
        options,
        ..remote(TENANT, Destination::Erp, "odoo", &odoo.url())
    };
    let mut requests = Vec::new();
    for id in 1..=3 {
        sell(&world, &shop, id).await;
        // The sale was read just before this invoice was made, and does not list it.
        let mut sale = sale(id, "sale", &[]);
        sale["amount_total"] = json!(20);
        sale["order_line"] =
            json!([{"id": id, "product_uom_qty": 2, "price_unit": 10, "price_total": 20}]);
        let row = json!({"quantity": 2, "price_unit": 10, "price_total": 20, "sale_line_ids": [{"id": id, "order_id": id}]});
        odoo.with(|odoo| {
            odoo.changed.push(sale);
            odoo.documents.push(json!({"id": id, "move_type": "out_invoice", "amount_total": 20, "invoice_line_ids": [row]}));
            odoo.payments.push(json!({"id": id}));
        });
        let before = odoo.all_requests().len();
        let references: Vec<String> = (1..=id).map(|id| format!("web/{id}")).collect();
        let sales = crate::connectors::sales::gateway(&connection)
            .sales(&references)
            .await
            .expect("it is read");
        requests.push(odoo.all_requests().len() - before);
        let net_sales: Vec<_> = sales
            .iter()
            .flat_map(|sale| &sale.books)
            .map(|books| books.figures().net_sale(false).to_string())
            .collect();
        assert_eq!(net_sales, vec!["20"; requests.len()]);
    }
    // The first page also fills the cache.
    assert_eq!(requests[1], requests[2]);
}

#[db_test(either)]
async fn goods_are_open_once_they_are_planned(world: World) {
    use ledger::sale::Dispatch::{Held, Idle, Open};
    let odoo = FakeOdoo::start();
    sell(&world, &connect(&world, &odoo), 1).await;
    let step = |id: u32, from: &str, qty: u32| {
        json!({"id": id, "state": "confirmed", "product_uom_qty": qty,
        "location_usage": from, "location_final_id": {"usage": "customer"}, "move_dest_ids": [id + 1]})
    };
    for (case, target, state, moves, open, dispatch) in [
        ("our quotation", "confirmed", "draft", json!([]), None, Held),
        ("their quotation", "draft", "draft", json!([]), None, Idle),
        (
            "two steps",
            "confirmed",
            "sale",
            json!([step(1, "internal", 2), step(2, "internal", 2)]),
            Some(2),
            Open,
        ),
        ("no purchase", "confirmed", "sale", json!([]), None, Idle),
        (
            "one of two purchases",
            "confirmed",
            "sale",
            json!([step(1, "supplier", 1)]),
            None,
            Open,
        ),
        (
            "drop shipment",
            "confirmed",
            "sale",
            json!([step(1, "supplier", 2)]),
            Some(2),
            Open,
        ),
    ] {
        let mut sale = sale(1, state, &[]);
        sale["order_line"][1]["move_ids"] = moves;
        odoo.with(|odoo| odoo.changed = vec![sale]);
        let options = json!({"database": "shop", "target": target}).to_string();
        let connection = Connection {
            options,
            ..remote(TENANT, Destination::Erp, "odoo", &odoo.url())
        };
        let sales = crate::connectors::sales::gateway(&connection)
            .sales(&["web/1".to_owned()])
            .await
            .expect("it is read");
        let line = sales[0]
            .lines
            .iter()
            .flatten()
            .find(|line| line.id.0 == "0")
            .expect("it has lines");
        assert_eq!(
            (line.open, sales[0].dispatch),
            (open.map(rust_decimal::Decimal::from), Some(dispatch)),
            "{case}"
        );
    }
}

#[db_test(either)]
async fn revoked_key_stops_polls_until_erp_set(world: World) {
    let odoo = FakeOdoo::start();
    let shop = connect(&world, &odoo);
    for number in 1..=2 {
        sell(&world, &shop, number).await;
    }
    let sales = [sale(1, "cancel", &[]), sale(2, "cancel", &[])];
    poll(&world, &odoo, &sales[..1]).await;
    world.database().execute("UPDATE api_keys SET is_revoked = TRUE, revoked_at = '2999-01-01 00:00:00' WHERE client_id = 'erp/poll'");
    poll(&world, &odoo, &sales).await;
    assert_eq!(world.count("orders WHERE status = 'cancelled'"), 1);

    let set = process::run(
        world.database().url(),
        &["erp", "set", "--tenant", TENANT, "--kind", "sandbox"],
        &[],
    );
    assert!(set.status.success(), "{set:?}");
    connect(&world, &odoo);
    world
        .database()
        .execute("UPDATE connections SET created_at = '2020-01-01 00:00:00'");
    world
        .database()
        .execute("UPDATE api_keys SET revoked_at = '2021-01-01 00:00:00' WHERE is_revoked");
    poll(&world, &odoo, &sales).await;
    assert_eq!(world.count("orders WHERE status = 'cancelled'"), 2);
}

#[db_test(either)]
async fn substitutes_late_cancellations_and_erased_orders_sync_correctly(world: World) {
    let odoo = FakeOdoo::start();
    sell(&world, &connect(&world, &odoo), 1).await;
    world
        .database()
        .execute("UPDATE orders SET erased_at = created_at");
    let mut sale = sale(1, "cancel", &[("customer", "JD1", [0.0; 3])]);
    sale["delivery_status"] = json!("full");
    assert_eq!(poll(&world, &odoo, &[sale]).await[0][0], Value::Null);
    assert_eq!(
        world.count("orders WHERE status = 'confirmed' AND fulfilment = 'shipped'"),
        1
    );
}

#[db_test(either)]
async fn cancelled_sales_cancel_their_orders_but_copies_do_not(world: World) {
    let odoo = FakeOdoo::start();
    let shop = connect(&world, &odoo);
    for number in 1..=12 {
        sell(&world, &shop, number).await;
    }
    let mut sales: Vec<Value> = (2..=13).map(|id| sale(id, "cancel", &[])).collect();
    sales[11]["origin"] = json!("web/1");
    poll(&world, &odoo, &sales).await;
    assert_eq!(
        world.rows("SELECT reference FROM orders WHERE status <> 'cancelled'"),
        [json!({"reference": "web/1"})]
    );
}

#[db_test(either)]
async fn shipment_is_found_after_our_clock_was_ahead(world: World) {
    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    world
        .database()
        .execute("UPDATE connections SET polled_until = '2999-01-01 12:00:00'");
    assert_eq!(
        poll(&world, &odoo, &[shipped_days_ago(&world)]).await.len(),
        1
    );
}

#[db_test(either)]
async fn hourly_poll_finds_slowly_committed_shipment(world: World) {
    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    let hours_ago = |hours| {
        (days_ago(&world, 0) - chrono::TimeDelta::hours(hours))
            .format("%F %T")
            .to_string()
    };
    for (number, numbered) in [("", 0), ("JD1", 1), ("JD2", 1)] {
        let mut shipped = sale(1, "sale", &[("customer", number, [1.0, 0.0, 0.0])]);
        shipped["write_date"] = json!(hours_ago(3));
        world.database().execute(&format!(
            "UPDATE connections SET polled_until = '{}'",
            hours_ago(1)
        ));
        poll(&world, &odoo, &[shipped]).await;
        assert_eq!(
            (
                world.count("shipments"),
                world.count("shipments WHERE document LIKE '%JD1%'")
            ),
            (1, numbered),
            "{number}"
        );
    }
}

#[db_test(either)]
async fn shipment_is_found_while_erp_clock_is_behind(world: World) {
    let odoo = FakeOdoo::start();
    sell(&world, &connect(&world, &odoo), 1).await;
    let parcel = shipped_days_ago(&world);
    let set_clock = |days| {
        odoo.with(|odoo| {
            odoo.headers = days_ago(&world, days)
                .format("date: %a, %d %b %Y %T GMT\r\n")
                .to_string();
        });
    };
    for (days, earliest, latest) in [(-400, 1, 0), (9_000, 9_001, 8_999)] {
        set_clock(days);
        poll(&world, &odoo, &[]).await;
        let (earliest, latest) = (days_ago(&world, earliest), days_ago(&world, latest));
        assert_eq!(
            world.count(&format!(
                "connections WHERE polled_until BETWEEN '{earliest}' AND '{latest}'"
            )),
            1,
            "{days}"
        );
    }
    set_clock(2);
    poll(&world, &odoo, &[]).await;
    assert_eq!(poll(&world, &odoo, &[parcel]).await.len(), 1);
}

#[db_test(either)]
async fn order_resent_after_restore_gets_its_shipment(world: World) {
    let odoo = FakeOdoo::start();
    sell_and_check(&world, &odoo).await;
    assert_eq!(
        poll(&world, &odoo, &[shipped_days_ago(&world)]).await.len(),
        0,
        "the polls are past it"
    );
    world.database().execute(
        "UPDATE connections SET restored_at = created_at; UPDATE orders SET status = 'accepted'; UPDATE outbox SET state = 'waiting'",
    );
    assert_eq!(ManualRelay::new(&world, &[]).step().await, 1);
    assert_eq!(
        poll(&world, &odoo, &[shipped_days_ago(&world)]).await.len(),
        1
    );
}

#[db_test(either)]
async fn missing_permission_is_reported_and_loses_nothing(world: World) {
    let odoo = FakeOdoo::start();
    let shop = connect(&world, &odoo);
    let health =
        async || shop.get("/v1/connections").await.expect(200).json()["connections"][0].clone();
    world
        .database()
        .execute("UPDATE connections SET polled_until = '2020-01-01 12:00:00'");
    let mut errors = Vec::new();
    for forbidden in ["sales of others", "account.move"] {
        odoo.with(|odoo| odoo.forbidden = Some(forbidden));
        poll(&world, &odoo, &[]).await;
        let erp = health().await;
        assert_eq!(erp["state"], "healthy", "{erp}");
        errors.push(erp["pollError"].as_str().unwrap().to_owned());
    }
    assert_snapshot!(errors.join("\n"), @"
    Cannot fetch shipments and cancellations from the ERP: the API user sees only its own sales orders; add the group sales_team.group_sale_salesman_all_leads to it
    Cannot fetch shipments and cancellations from the ERP: the API user lacks a permission in the ERP: You are not allowed.
    ");
    sell(&world, &shop, 1).await;
    assert_eq!(world.count("orders WHERE status = 'confirmed'"), 1);

    // Its transaction began before the last poll that worked. A new `erp set` forgets nothing.
    let mut shipped = sale(1, "sale", &[("customer", "JD1", [1.0, 0.0, 0.0])]);
    shipped["write_date"] = json!("2020-01-01 11:55:00");
    odoo.with(|odoo| odoo.forbidden = None);
    connect(&world, &odoo);
    assert_eq!(poll(&world, &odoo, &[shipped]).await.len(), 1);
    assert_eq!(health().await["pollError"], Value::Null);
    assert_eq!(
        world.count("connections WHERE polled_until > '2021-01-01'"),
        1
    );
}
