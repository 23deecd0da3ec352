//! A refund without lines is compared with its order, and a refund's later state is followed.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::db_test;
use support::scripted::Scripted;
use support::woocommerce::{SECRET, Woo, inbox, work};
use support::world::World;

use super::issues::send;
use super::out_of_order::{at, ship};
use super::poll::{Api, KEY, connect};
use super::{close_all, codes, has_only, text};

/// Three mugs for 11.90 each at 19 %, and books for 21.40 and 5.35 at 7 %.
fn sold(hour: u8, refunds: &[&str]) -> Value {
    let line = |id: u32, qty: u32, net: &str, tax: &str, rate: u32| json!({"id": id, "name": "A", "sku": "A", "quantity": qty, "total": net, "taxes": [{"id": rate, "total": tax}]});
    let mut order = at(hour, "processing", true);
    (order["total"], order["total_tax"]) = (json!("62.45"), json!("7.45"));
    order["line_items"] = json!([
        line(1, 3, "30.00", "5.70", 1),
        line(2, 1, "20.00", "1.40", 2),
        line(3, 1, "5.00", "0.35", 2)
    ]);
    order["tax_lines"] =
        json!([{"rate_id": 1, "rate_percent": 19}, {"rate_id": 2, "rate_percent": 7}]);
    order["refunds"] = refunds
        .iter()
        .enumerate()
        .rev()
        .map(|(id, amount)| json!({"id": id + 1, "total": amount}))
        .collect();
    order
}

async fn send_with_api(world: &World, api: &Scripted<Api>, shop: &Woo, order: &Value) {
    api.with(|api| {
        api.refunds
            .clone_from(order["refunds"].as_array().expect("a list"));
    });
    shop.send_order(order).await;
    work(world, &inbox(world, &[SECRET, KEY])).await;
}

/// The lines of an order's last refund, each as its id, quantity and amount.
fn credited(world: &World, order_id: u32) -> String {
    let rows = world.rows(&format!(
        "SELECT refunds.document FROM refunds JOIN orders USING (tenant_id, order_id) \
         WHERE external_order_id = '{order_id}' ORDER BY external_refund_id DESC"
    ));
    let refund: Value =
        serde_json::from_str(rows[0]["document"].as_str().expect("a text")).expect("it is JSON");

    let lines = refund["items"].as_array().into_iter().flatten();
    let lines: Vec<String> = lines
        .map(|line| format!("{} {} {}", line["lineId"], line["qty"], line["amount"]))
        .collect();
    lines.join(", ").replace('"', "")
}

#[db_test(either)]
async fn the_price_of_whole_units_is_credited_at_their_rate_and_asked_about(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);

    for (id, (amounts, lines, is_asked)) in (1..).zip([
        (&["21.40"][..], "2 0 21.4", true),
        (&["23.80"], "1 0 23.8", true),
        (&["26.75"], "2 0 21.4, 3 0 5.35", true),
        (&["33.30"], "2 0 21.4, 1 0 11.9", true),
        // The only such book is credited already.
        (&["21.40", "21.40"], "", true),
        (&["15.00"], "", false),
    ]) {
        let mut order = sold(8, amounts);
        order["id"] = json!(id);
        send_with_api(&world, &api, &shop, &order).await;

        assert_eq!(credited(&world, id), lines, "{amounts:?}");
        assert_eq!(
            codes(&world).contains(&"refunded_goods_open".to_owned()),
            is_asked,
            "{amounts:?}"
        );
        close_all(&world);
    }
}

#[db_test(either)]
async fn an_amount_that_is_a_price_at_two_rates_is_spread_and_stops_no_goods(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let mut order = sold(8, &["11.90"]);
    order["line_items"][2]["total"] = json!("11.12");
    order["line_items"][2]["taxes"][0]["total"] = json!("0.78");
    (order["total"], order["total_tax"]) = (json!("69.00"), json!("7.88"));

    send_with_api(&world, &api, &shop, &order).await;
    assert_eq!(credited(&world, 1001), "");
    assert!(has_only(&world, "refunded_goods_open"));
    assert_eq!(world.count("orders WHERE held OR on_hold"), 0);
}

#[db_test(either)]
async fn shipping_counts_among_the_prices(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);

    for (id, (amount, lines, is_asked)) in (1..).zip([
        ("38.08", "1 0 35.7, 4 0 2.38", true),
        ("23.78", "2 0 21.4, 4 0 2.38", true),
        ("2.38", "4 0 2.38", false),
    ]) {
        let mut order = sold(8, &[amount]);
        order["id"] = json!(id);
        order["shipping_lines"] = json!([
            {"id": 4, "method_title": "Parcel", "total": "2.00", "taxes": [{"id": 1, "total": "0.38"}]},
        ]);
        (order["total"], order["total_tax"]) = (json!("64.83"), json!("7.83"));
        send_with_api(&world, &api, &shop, &order).await;

        assert_eq!(credited(&world, id), lines, "{amount}");
        assert_eq!(codes(&world).len(), usize::from(is_asked), "{amount}");
        close_all(&world);
    }
}

#[db_test(either)]
async fn an_order_with_too_many_combinations_gets_a_spread_credit(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let line = |id: u32, net: &str, tax: &str| json!({"id": id, "name": "A", "sku": "A", "quantity": 1_000_000, "total": net, "taxes": [{"id": id, "total": tax}]});
    let mut order = sold(8, &["1190000.00"]);
    order["line_items"] = json!([
        line(1, "10000000.00", "1900000.00"),
        line(2, "20000000.00", "1400000.00")
    ]);
    (order["total"], order["total_tax"]) = (json!("33300000.00"), json!("3300000.00"));

    send_with_api(&world, &api, &shop, &order).await;
    assert_eq!(credited(&world, 1001), "");
    assert!(has_only(&world, "refunded_goods_open"));
}

#[db_test(either)]
async fn a_refund_that_has_its_lines_keeps_them_and_needs_nobody(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);

    // The amount is the price of a book, but staff have entered it on the mugs.
    let mut order = sold(8, &["21.40"]);
    order["refunds"][0]["line_items"] = json!([{
        "quantity": 0, "total": "-17.98", "total_tax": "-3.42",
        "meta_data": [{"key": "_refunded_item_id", "value": "1"}],
    }]);

    send_with_api(&world, &api, &shop, &order).await;
    assert_eq!(
        (credited(&world, 1001).as_str(), codes(&world).len()),
        ("1 0 21.4", 0)
    );
}

#[db_test(either)]
async fn the_price_of_shipped_units_needs_nobody(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    send_with_api(&world, &api, &shop, &sold(8, &[])).await;
    ship(&world).await;

    send_with_api(&world, &api, &shop, &sold(10, &["21.40"])).await;
    assert_eq!(
        (credited(&world, 1001).as_str(), codes(&world).len()),
        ("2 0 21.4", 0)
    );
}

#[db_test(either)]
async fn without_an_api_any_credit_that_covers_a_unit_is_asked_about(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &sold(8, &["5.00"])).await;
    assert_eq!(codes(&world).len(), 0);

    for hour in [9, 10] {
        send(&world, &shop, &sold(hour, &["5.00", "15.00"])).await;
        assert!(has_only(&world, "refunded_goods_open"));
    }
    assert_snapshot!(text(&world), @"A refund of 15.00 EUR doesn't say what it's for, and may be for goods that haven't shipped. The ERP is still going to ship everything. If goods were refunded, remove them from the order in the shop. They won't be credited twice. Otherwise, choose Done.");

    // A refund that was recorded without this question doesn't raise it later.
    world.database().execute("DELETE FROM issues");
    send(&world, &shop, &sold(11, &["5.00", "15.00"])).await;
    assert_eq!(codes(&world).len(), 0);
}

#[db_test(either)]
async fn removing_the_refunded_goods_in_the_shop_answers_the_question(world: World) {
    let shop = Woo::connect(&world);
    send(&world, &shop, &sold(8, &["21.40"])).await;
    assert!(has_only(&world, "refunded_goods_open"));

    let mut without_book = sold(9, &["21.40"]);
    without_book["line_items"]
        .as_array_mut()
        .expect("a list")
        .remove(1);
    (without_book["total"], without_book["total_tax"]) = (json!("41.05"), json!("6.05"));
    send(&world, &shop, &without_book).await;
    assert_eq!(codes(&world).len(), 0);
}

#[db_test(either)]
async fn a_refund_that_was_read_during_the_call_to_the_gateway_ends_as_one_through_it(
    world: World,
) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    let now = support::wait::now().format("%Y-%m-%dT%H:%M:%S").to_string();

    for (hour, has_called_gateway, expected) in [
        (8, false, "unknown"),
        (9, false, "unknown"),
        (10, true, "gateway"),
    ] {
        let mut order = sold(hour, &["1.00"]);
        order["refunds"][0]["date_created_gmt"] = json!(now);
        order["refunds"][0]["refunded_payment"] = json!(has_called_gateway);
        send_with_api(&world, &api, &shop, &order).await;

        let recorded = format!(r#"refunds WHERE document LIKE '%"returnedVia":"{expected}"%'"#);
        assert_eq!(world.count(&recorded), 1, "{hour}");
    }
}

#[db_test(either)]
async fn a_poll_that_finds_a_brand_new_manual_refund_waits_once(world: World) {
    let api = Scripted::<Api>::start();
    let shop = connect(&world, &api);
    send_with_api(&world, &api, &shop, &sold(8, &[])).await;

    let now = support::wait::now().format("%FT%T").to_string();
    let refund = |id: u32, has_called_gateway: bool| json!({"id": id, "total": "-1.00", "date_created_gmt": now, "refunded_payment": has_called_gateway});
    let refunded = |hour, refunds: &[Value]| {
        let mut order = sold(hour, &[]);
        order["refunds"] = json!(refunds);
        order
    };
    let poll_finds = async |order: Value| {
        api.with(|api| {
            api.refunds
                .clone_from(order["refunds"].as_array().expect("a list"));
            api.orders = vec![order];
        });
        world
            .database()
            .execute("UPDATE shops SET next_poll_at = '2000-01-01 00:00:00'");
        let inbox = inbox(&world, &[SECRET, KEY]);
        inbox.poll_once().await.expect("the database works");
        inbox.process_once().await.expect("the database works");
    };
    let all_and_manual =
        || ["refunds", "refunds WHERE document LIKE '%returnedVia%'"].map(|rows| world.count(rows));

    // The gateway responds, and the shop sends its webhook.
    poll_finds(refunded(9, &[refund(1, false)])).await;
    assert_eq!(all_and_manual(), [0, 0]);
    send_with_api(&world, &api, &shop, &refunded(10, &[refund(1, true)])).await;
    assert_eq!(all_and_manual(), [1, 0]);

    // A refund through the gateway doesn't wait.
    let mut refunds = vec![refund(2, true), refund(1, true)];
    poll_finds(refunded(11, &refunds)).await;
    assert_eq!(all_and_manual(), [2, 0]);

    // A manual refund whose webhook is lost is recorded after the wait.
    refunds.insert(0, refund(3, false));
    poll_finds(refunded(12, &refunds)).await;
    world.database().execute(
        "UPDATE inbox_events SET due_at = received_at, received_at = '2026-12-17 12:00:00' \
         WHERE due_at IS NOT NULL",
    );
    work(&world, &inbox(&world, &[SECRET, KEY])).await;
    assert_eq!(all_and_manual(), [3, 1]);
}
