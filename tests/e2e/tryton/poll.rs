//! Polling Tryton for shipments, late tracking numbers, returns and cancelled sales.

use connector::erp::Target;
use insta::assert_snapshot;
use serde_json::{Value, json};
use support::db_test;
use support::relay::poll_erps;
use support::world::World;

use super::server::Tryton;
use super::tenant::{config, create, order, relay, shop};

/// Polls twice; the second poll must find nothing new. Returns number, carrier, tracking number and
/// items of each shipment.
async fn poll(world: &World, tryton: &Tryton) -> Vec<Value> {
    let config = config(world, tryton.bearer(), &[]);
    poll_erps(world, &config).await;
    let operations = world.count("operations");
    poll_erps(world, &config).await;
    assert_eq!(world.count("operations"), operations);
    assert_eq!(column(world, "poll_error", "connections"), [Value::Null]);
    let brief = |document: &Value| {
        let one: Value = serde_json::from_str(document.as_str().expect("text")).expect("JSON");
        json!([
            one["externalShipmentId"],
            one["carrier"],
            one["trackingNumber"],
            one["items"]
        ])
    };
    column(world, "document", "shipments")
        .iter()
        .map(brief)
        .collect()
}

fn column(world: &World, name: &str, table: &str) -> Vec<Value> {
    world
        .rows(&format!("SELECT {name} FROM {table} ORDER BY created_at"))
        .iter()
        .map(|row| row[name].clone())
        .collect()
}

#[db_test]
async fn shipments_and_late_tracking_numbers_are_imported_once(world: World) {
    let tryton = Tryton::start();
    let mut sent = order("1");
    sent["items"][0]["lineId"] = json!("a");
    create(&shop(&world, &tryton, Target::Confirmed), &sent).await;
    relay(&world, &tryton, &[]).drain(&world).await;
    assert_eq!(poll(&world, &tryton).await.len(), 0);
    let parcel = |number: &str, tracking: Option<&str>| json!([number, "DHL", tracking, [{"lineId": "a", "qty": "1"}]]);
    tryton.ship("web/1", 1, Some("JD1"));
    assert_eq!(poll(&world, &tryton).await, [parcel("1", Some("JD1"))]);
    assert_eq!(column(&world, "fulfilment", "orders"), ["partly"]);
    let second = tryton.ship("web/1", 1, None);
    assert_eq!(
        poll(&world, &tryton).await,
        [parcel("1", Some("JD1")), parcel("2", None)]
    );
    assert_eq!(column(&world, "fulfilment", "orders"), ["shipped"]);

    // Long after the shipment, the carrier gives its package a number.
    let package =
        json!({"company": 1, "type": 1, "shipment": format!("stock.shipment.out,{second}")});
    tryton.staff("POST stock.package", &package);
    tryton.execute("UPDATE stock_shipment_out SET write_date = '2000-01-01 00:00:00'");
    tryton.staff("PUT stock.package/1", &json!({"shipping_reference": "JD2"}));
    assert_eq!(
        poll(&world, &tryton).await,
        [parcel("1", Some("JD1")), parcel("2", Some("JD2"))]
    );
}

#[db_test(either)]
async fn a_return_raises_an_issue_until_it_is_refunded_or_replaced(world: World) {
    let tryton = Tryton::start();
    let client = shop(&world, &tryton, Target::Confirmed);
    let mut order_ids = Vec::new();
    for number in ["1", "2"] {
        let mut sent = order(number);
        sent["items"][0]["lineId"] = json!("a");
        order_ids.push(create(&client, &sent).await.0);
        relay(&world, &tryton, &[]).drain(&world).await;
        tryton.ship(&format!("web/{number}"), 2, None);
    }
    let open_issues = async || {
        poll(&world, &tryton).await;
        let issues = world.rows(
            "SELECT external_order_id || ' ' || code AS issue FROM issues WHERE state = 'open'",
        );
        issues
            .iter()
            .map(|row| row["issue"].clone())
            .collect::<Vec<_>>()
    };
    let receive = |id: u32| {
        tryton.staff(
            &format!("POST stock.shipment.out.return/{id}/receive"),
            &json!({}),
        );
    };

    // A return that is only announced needs nobody.
    tryton.follow_up("web/1", &[-1]);
    assert_eq!(open_issues().await, [""; 0]);

    // Only the return has changed since the last poll.
    tryton.execute(
        "UPDATE stock_shipment_out SET write_date = '2000-01-01 00:00:00'; \
         UPDATE sale_sale SET write_date = '2000-01-01 00:00:00'",
    );
    receive(1);
    assert_eq!(open_issues().await, ["1 goods_returned"]);

    let refund = json!({"orderId": order_ids[0], "amount": "23.68", "currency": "EUR", "items": [{"lineId": "a", "qty": 1}]});
    client.post("/v1/refunds", "r", &refund).await.expect(201);
    relay(&world, &tryton, &[]).drain(&world).await;
    assert_eq!(open_issues().await, [""; 0]);

    // An exchange needs nobody, before or after its replacement has left.
    tryton.follow_up("web/2", &[-1, 1]);
    receive(2);
    assert_eq!(open_issues().await, [""; 0]);
    assert_eq!(world.count("orders WHERE returned IS NOT NULL"), 2);
    for button in ["assign_force", "pick", "pack", "do"] {
        tryton.staff(&format!("POST stock.shipment.out/3/{button}"), &json!({}));
    }
    assert_eq!(open_issues().await, [""; 0]);
    assert_eq!(world.count("orders WHERE returned LIKE '%lineId%'"), 1);

    // An open backorder is no return, and doesn't hide one.
    let mut sent = order("3");
    sent["items"][0]["lineId"] = json!("a");
    create(&client, &sent).await;
    relay(&world, &tryton, &[]).drain(&world).await;
    tryton.ship("web/3", 1, None);
    tryton.until("stock_shipment_out WHERE state = 'waiting'", 1);
    tryton.follow_up("web/3", &[-1]);
    assert_eq!(open_issues().await, [""; 0]);
    receive(3);
    assert_eq!(open_issues().await, ["3 goods_returned"]);
}

#[db_test]
async fn cancellation_in_the_erp_is_imported(world: World) {
    let tryton = Tryton::start();
    for (number, target) in [
        ("1", Target::Confirmed),
        ("2", Target::Confirmed),
        ("3", Target::Quotation),
        ("4", Target::Quotation),
    ] {
        create(&shop(&world, &tryton, target), &order(number)).await;
        relay(&world, &tryton, &[]).drain(&world).await;
    }
    // A cancelled shipment alone may still be made again.
    tryton.staff("POST stock.shipment.out/1/cancel", &json!({}));
    tryton.cancel("web/2");
    tryton.cancel("web/3");
    assert_eq!(poll(&world, &tryton).await.len(), 0);
    assert_eq!(
        column(&world, "status", "orders"),
        ["confirmed", "cancelled", "cancelled", "confirmed"]
    );
}

#[db_test]
async fn missing_permission_is_reported_and_blocks_no_order(world: World) {
    let tryton = Tryton::start();
    tryton.kill();
    tryton.execute(r#"DELETE FROM "res_user-res_group" WHERE "group" IN (SELECT id FROM res_group WHERE name <> 'Sales')"#);
    tryton.resume();
    create(&shop(&world, &tryton, Target::Confirmed), &order("1")).await;
    poll_erps(&world, &config(&world, tryton.bearer(), &[])).await;
    let faults = column(&world, "poll_error", "connections");
    assert_snapshot!(faults[0].as_str().expect("the poll fails"), @"Cannot fetch shipments and cancellations from the ERP: the API user may not read stock.package; add the group Stock to it");
    relay(&world, &tryton, &[]).step().await;
    assert_eq!(column(&world, "status", "orders"), ["confirmed"]);
}
