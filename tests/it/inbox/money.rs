//! The shop's total is authoritative, and the formats that plugins produce are understood.

use insta::assert_snapshot;
use serde_json::{Value, json};

use super::{codes, orders, text};
use support::db_test;
use support::woocommerce::{Capture, Woo, inbox, work};
use support::world::World;

/// An order of two mugs for 24.00 EUR, 4.00 of that tax. The fields of `changes` take the place of
/// its own, those of `line` in its line.
fn order(id: usize, changes: Value, line: Value) -> Value {
    let mut order = Capture::read("12c").json();
    let mut mug = json!({
        "id": 1, "name": "Mug", "product_id": 11, "variation_id": 0, "quantity": 2, "total": "20.00", "total_tax": "4.00",
        "taxes": [{"id": 1, "total": "4.00"}], "meta_data": [], "sku": "MUG",
    });
    replace(&mut mug, line);
    let rates = json!([{"id": 2, "rate_id": 1, "rate_percent": 20}]);
    replace(
        &mut order,
        json!({
            "id": id, "total": "24.00", "total_tax": "4.00", "line_items": [mug], "tax_lines": rates, "shipping_lines": [], "fee_lines": [],
        }),
    );
    replace(&mut order, changes);
    order
}

fn replace(of: &mut Value, fields: Value) {
    let Value::Object(fields) = fields else {
        panic!("fields are an object")
    };
    of.as_object_mut().expect("it is an object").extend(fields);
}

/// The lines of an order and what the customer pays, such as `2 product 20 +20% = 24`.
fn summary(order: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or("?").to_owned();
    let line = |line: &Value| {
        let rate = line["taxes"]
            .get(0)
            .map_or_default(|tax| format!(" +{}%", text(&tax["rate"])));
        format!(
            "{} {} {}{rate}",
            text(&line["qty"]),
            text(&line["kind"]),
            text(&line["total"])
        )
    };
    let lines: Vec<String> = order["items"]
        .as_array()
        .expect("lines")
        .iter()
        .map(line)
        .collect();
    format!("{} = {}", lines.join(", "), text(&order["totals"]["gross"]))
}

/// Has the shop send orders, and returns each as a client reads it.
async fn taken(world: &World, sent: &[Value]) -> Vec<Value> {
    // Some tests have connected the shop before, which only `shop set` allows.
    let shop = Woo::set_by_cli(world, &[], &[]);
    for order in sent {
        shop.send_order(order).await;
    }
    work(world, &inbox(world, &[])).await;
    assert_eq!(codes(world), Vec::<String>::new());
    let (client, mut taken) = (world.shop(), Vec::new());
    for order in sent {
        let rows = world.rows(&format!(
            "SELECT order_id FROM orders WHERE external_order_id = '{}'",
            order["id"]
        ));
        let order_id = rows[0]["order_id"]
            .as_str()
            .expect("an id is text")
            .to_owned();
        taken.push(
            client
                .get(&format!("/v1/orders/{order_id}"))
                .await
                .expect(200)
                .json(),
        );
    }
    taken
}

#[db_test(either)]
async fn lines_add_up_to_the_total(world: World) {
    let none = || json!({});
    let cases = [
        (none(), none(), "2 product 20 +20% = 24"),
        (
            json!({"total": "14.00", "gift_cards": [{"id": 1, "code": "AAAA", "amount": 10}]}),
            none(),
            "2 product 20 +20%, 1 gift_card -10 = 14",
        ),
        (
            json!({"total": "14.00", "meta_data": [{"key": "_store_credit_used", "value": "10"}]}),
            none(),
            "2 product 20 +20%, 1 gift_card -10 = 14",
        ),
        (
            json!({"total": "23.50", "pw_gift_cards_redeemed": [{"number": "A", "amount": 0.5}]}),
            none(),
            "2 product 20 +20%, 1 gift_card -0.5 = 23.5",
        ),
        (
            json!({"total": "35.00", "total_tax": "5.00"}),
            none(),
            "2 product 20 +20%, 1 fee 10 +10% = 35",
        ),
        (
            json!({"total": "20.00"}),
            none(),
            "2 product 20 +20%, 1 discount -4 = 20",
        ),
        (
            json!({"total": "30.00", "total_tax": "5.00"}),
            none(),
            "2 product 20 +20%, 1 fee 5 +20% = 30",
        ),
        (
            json!({"total": "24.50"}),
            none(),
            "2 product 20 +20%, 1 rounding 0.5 = 24.5",
        ),
        (
            json!({"currency": "JPY", "total": "1078.92", "total_tax": "98.08"}),
            json!({"total": "980.84", "taxes": [{"id": 1, "total": "98.08"}]}),
            "2 product 980.84 +20% = 1079",
        ),
        (
            json!({"total": "24.005", "total_tax": "4.001"}),
            json!({"total": "20.004"}),
            "2 product 20.004 +20% = 24.01",
        ),
        (
            json!({"total": "0.00", "total_tax": "0.00"}),
            json!({"total": "-0.01", "total_tax": "0.00", "taxes": []}),
            "2 product 0 = 0",
        ),
        (
            json!({"total": "7.00", "total_tax": "0.00", "fee_lines": [{"id": 3, "name": "Fee", "total": "12"}]}),
            json!({"total": "-5.00", "total_tax": "0", "taxes": []}),
            "2 product 0, 1 discount -5, 1 fee 12 = 7",
        ),
        // The rate where the shop does not list it, or a plugin has a name for it, or tells the
        // tax alone.
        (json!({"tax_lines": []}), none(), "2 product 20 +20% = 24"),
        (
            json!({"tax_lines": [{"rate_id": "AVATAX-SK", "rate_percent": "20"}]}),
            json!({"taxes": [{"id": "AVATAX-SK", "total": 4}]}),
            "2 product 20 +20% = 24",
        ),
        (
            json!({"tax_lines": null}),
            json!({"taxes": []}),
            "2 product 20 +20% = 24",
        ),
        (
            json!({"tax_lines": [{"rate_id": 1, "rate_percent": 0}]}),
            none(),
            "2 product 20 +20% = 24",
        ),
        (
            json!({"total": "34.50", "total_tax": "4.50", "fee_lines": [{"id": 3, "name": "Fee", "total": "10", "total_tax": "0.50"}]}),
            json!({"taxes": []}),
            "2 product 20 +20%, 1 fee 10 +5% = 34.5",
        ),
        (
            none(),
            json!({"quantity": "2.5"}),
            "2.5 product 20 +20% = 24",
        ),
        (none(), json!({"quantity": "2"}), "2 product 20 +20% = 24"),
    ];
    let sent: Vec<Value> = (100..)
        .zip(&cases)
        .map(|(id, (changes, line, _))| order(id, changes.clone(), line.clone()))
        .collect();
    let found: Vec<String> = taken(&world, &sent).await.iter().map(summary).collect();
    assert_eq!(found, cases.map(|(.., expected)| expected));
    // An order with one tax for several goods, bought at the same moment as another.
    let at_once = Capture::read("21").json();
    let found = taken(&world, &[at_once]).await;
    let rates = found[0]["items"]
        .as_array()
        .expect("lines")
        .iter()
        .map(|line| line["taxes"][0]["rate"].clone());
    assert!(
        rates.clone().all(|rate| rate == "23" || rate == "5"),
        "{:?}",
        rates.collect::<Vec<_>>()
    );
}

#[db_test(either)]
async fn plugin_formats_are_parsed(world: World) {
    let note = "n".repeat(5_100);
    let changes = json!({
        "meta_data": {"1": {"id": 1, "key": "_billing_vat_number", "value": "SK1234567890"}},
        "customer_note": note,
    });
    let choice = json!({"id": 1, "key": "Engraving", "value": "Tom & Jerry <3", "display_key": "Engraving", "display_value": "Tom &amp; Jerry &lt;3"});
    let mut sent = order(
        100,
        changes,
        json!({"name": "Salt &amp; <b>Pepper</b>", "meta_data": {"4": choice}}),
    );
    sent["billing"]["phone"] = json!("0".repeat(84));
    sent["billing"]["country"] = json!("ZZ");
    sent["shipping"] = json!({"phone": "+421 900"});
    let mut part = sent["line_items"][0].clone();
    replace(
        &mut part,
        json!({"id": 7, "bundled_by": 1, "total": "0.00", "taxes": [], "total_tax": "0.00"}),
    );
    sent["line_items"].as_array_mut().expect("lines").push(part);
    let taken = taken(&world, &[sent, Capture::read("24").json()]).await;
    let line = &taken[0]["items"][0];
    assert_eq!(
        (&line["name"], &line["attributes"]),
        (
            &json!("Salt & Pepper"),
            &json!([{"name": "Engraving", "value": "Tom & Jerry <3"}])
        )
    );
    assert_eq!(taken[0]["items"][1]["parentLineId"], "1");
    assert_eq!(
        taken[0]["customer"]["business"]["vatNumber"],
        "SK1234567890"
    );
    assert_eq!(
        taken[0]["customer"]["phone"],
        format!("{}…", "0".repeat(63))
    );
    let whole = json!({"customer.phone": "0".repeat(84), "note": note, "billingAddress.country": "ZZ", "shippingPhone": "+421 900"});
    assert!(
        taken[0]["shippingAddress"].is_null(),
        "a number alone is no address"
    );
    assert_eq!(taken[0]["extensions"]["shop"], whole);
    let firm = json!({
        "name": "Skúšobná firma, s.r.o. & syn", "registrationNumber": "12345678", "taxNumber": "2020202020", "vatNumber": "SK2020202020",
    });
    assert_eq!(taken[1]["customer"]["business"], firm);
}

#[db_test(either)]
async fn common_plugins_are_known(world: World) {
    let meta = json!([{"key": "_packetery_point_id", "value": 4321}, {"key": "_billing_po_number", "value": "OBJ-77/2026"}]);
    let rest = json!({"name": "Payment #2 for Mug", "meta_data": [{"key": "_original_order_id", "value": "100"}]});
    let sent = [
        order(
            100,
            json!({"meta_data": meta, "status": "partial-payment"}),
            json!({}),
        ),
        order(101, json!({}), rest),
    ];
    let taken = taken(&world, &sent).await;
    assert_eq!(taken[0]["shippingAddress"]["pickupPointId"], "4321");
    assert_eq!(
        taken[0]["extensions"]["shop"]["buyerOrderNumber"],
        "OBJ-77/2026"
    );
    assert_eq!(
        (summary(&taken[1]), &taken[1]["items"][0]["sku"]),
        ("1 fee 20 +20% = 24".to_owned(), &Value::Null)
    );
}

/// A renewal is an order of its own, with a copy of what the first one had. The subscription
/// itself is none.
#[db_test(either)]
async fn foreign_currency_renewal_is_imported_but_planned_order_is_not(world: World) {
    let mut renewal = order(
        101,
        json!({
            "created_via": "subscription", "currency": "CZK",
            "meta_data": [{"key": "_subscription_renewal", "value": "99"}, {"key": "_wcpay_multi_currency_order_exchange_rate", "value": "25.1"}],
            "shipping_lines": [{"id": 5, "method_title": "Locker", "total": "0", "meta_data": [{"key": "pickup_point_id", "value": "BA-7"}]}],
        }),
        json!({}),
    );
    renewal["shipping"]["phone"] = json!("+421 900 111 222");
    let shop = Woo::connect(&world);
    shop.try_send(&Capture::signed(
        "subscription.updated",
        &order(99, json!({"status": "on-hold"}), json!({})),
    ))
    .await
    .expect(200);
    shop.send_order(&order(
        102,
        json!({"status": "scheduled-payment"}),
        json!({}),
    ))
    .await;
    let taken = taken(&world, &[order(100, json!({}), json!({})), renewal]).await;
    let told = [
        "/currency",
        "/totals/gross",
        "/shippingAddress/pickupPointId",
        "/shippingAddress/phone",
    ];
    assert_eq!(
        json!(told.map(|place| taken[1].pointer(place))),
        json!(["CZK", "24", "BA-7", "+421 900 111 222"])
    );
    assert_eq!(world.count("orders"), 2);
}

#[db_test(either)]
async fn an_unreadable_order_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let post = |total| json!([{"id": 5, "method_title": "Post", "total": total}]);

    for (id, changes, line) in [
        (100, json!({}), json!({"quantity": null})),
        (101, json!({"line_items": []}), json!({})),
        (
            102,
            json!({"line_items": "a:1:{i:0;}", "shipping_lines": post("3")}),
            json!({}),
        ),
        (103, json!({"shipping_lines": post("3,50")}), json!({})),
        (104, json!({"total_tax": "4,00"}), json!({})),
    ] {
        shop.send_order(&order(id, changes, line)).await;
        work(&world, &inbox(&world, &[])).await;
    }
    assert_snapshot!(text(&world), @"
    The order from the shop can't be read. The lines of the order are unreadable. Correct them in the shop, and save the order there. Fix the problem in the shop and save the order. If you can't, ask your administrator.
    The order from the shop can't be read. The order has no lines in the shop. Add what was bought, and save the order there. Fix the problem in the shop and save the order. If you can't, ask your administrator.
    The order from the shop can't be read. The shop sent no tax total for the order. Save the order there again. Fix the problem in the shop and save the order. If you can't, ask your administrator.
    The order from the shop can't be read. The shop sent no valid quantity for 'Mug'. Correct the line in the shop, and save the order there. Fix the problem in the shop and save the order. If you can't, ask your administrator.
    The order from the shop can't be read. The shop sent no valid total for 'Post'. Correct the line in the shop, and save the order there. Fix the problem in the shop and save the order. If you can't, ask your administrator.
    ");
    assert_eq!(world.count("orders"), 0);
}

#[db_test(either)]
async fn payment_is_reduced_by_earlier_refunds(world: World) {
    let shop = Woo::connect(&world);
    let refunded = json!({"payment_method": "cod", "date_paid_gmt": null, "refunds": [{"id": 9, "reason": "", "total": "-5.00"}]});
    let mut sent = order(100, refunded, json!({}));
    shop.send_order(&sent).await;
    replace(
        &mut sent,
        json!({"date_paid_gmt": "2026-12-17T10:00:00", "date_modified_gmt": "2026-12-17T10:00:00", "status": "completed"}),
    );
    shop.send_order(&sent).await;
    // A card has paid the whole, also if we hear of payment and refund at once.
    replace(&mut sent, json!({"id": 101, "payment_method": "stripe"}));
    shop.send_order(&sent).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        orders(&world),
        [
            json!(["100", "accepted", "19"]),
            json!(["101", "accepted", "24"])
        ]
    );
}
