//! How the fields of a shop's order are mapped, and what the shop's settings change.

use insta::assert_snapshot;
use serde_json::{Value, json};

use super::{codes, expire, orders, text};
use support::db_test;
use support::woocommerce::{Capture, Woo, inbox, work};
use support::world::World;

/// The only order, as a client reads it, without what the service adds.
async fn only_order(world: &World) -> Value {
    work(world, &inbox(world, &[])).await;
    assert_eq!(codes(world), Vec::<String>::new());
    let order_id = world.rows("SELECT order_id FROM orders")[0]["order_id"]
        .as_str()
        .expect("an id is text")
        .to_owned();
    let mut order = world
        .shop()
        .get(&format!("/v1/orders/{order_id}"))
        .await
        .expect(200)
        .json();
    let ours = [
        "orderId",
        "reference",
        "operationId",
        "createdAt",
        "updatedAt",
        "links",
        "status",
        "erpReference",
        "paidAmount",
        "balance",
        "payments",
        "refundedAmount",
        "fulfilment",
        "shipments",
    ];
    order
        .as_object_mut()
        .expect("an order is an object")
        .retain(|name, _| !ours.contains(&name.as_str()));
    order
}

#[db_test(either)]
async fn an_address_follows_edits_but_neither_new_settings_nor_an_obsolete_number(world: World) {
    let shop = Woo::connect(&world);
    let mut order = Capture::read("01b").json();
    let mut day = 18;
    let mut save = async |street: &str, number: u32| {
        day += 1;
        order["date_modified_gmt"] = json!(format!("2026-12-{day}T10:00:00"));
        order["shipping"] = json!({"address_1": street, "country": "SK"});
        order["meta_data"] =
            json!([{"key": "_shipping_number", "value": number}, {"key": "gate", "value": "B"}]);
        shop.send_order(&order).await;
        only_order(&world).await["shippingAddress"]["lines"].clone()
    };
    for (street, number, expected) in [
        ("Elm St", 7, "Elm St 7"),
        ("Oak St", 7, "Oak St 7"),
        ("New St 5", 7, "New St 5"),
        ("New St 5", 7, "New St 5"),
        ("New St 6", 7, "New St 6"),
        ("Route 66", 8, "Route 66 8"),
    ] {
        assert_eq!(save(street, number).await, json!([expected]));
    }
    Woo::set_by_cli(
        &world,
        &["--settings", r#"{"addressDetails":["gate"]}"#],
        &[],
    );
    expire(&world);
    assert_eq!(save("Route 66", 8).await, json!(["Route 66 8"]));
    assert_eq!(save("Route 66", 9).await, json!(["Route 66 9", "B"]));
}

#[db_test(either)]
async fn a_variation_is_mapped_by_its_id_before_its_sku(world: World) {
    let settings =
        json!({"since": "2026-12-17", "skus": {"SHIRT": "SHIRT-XL", "#231": "SHIRT-XXL"}});
    let shop = Woo::with_settings(&world, &settings.to_string());
    let mut order = Capture::read("01b").json();
    order["line_items"][0]["sku"] = json!("SHIRT");
    order["line_items"][0]["variation_id"] = json!(231);
    order["line_items"][0]["meta_data"] = json!([]);
    shop.send_order(&order).await;
    let line = &only_order(&world).await["items"][0];
    assert_eq!(
        [&line["sku"], &line["variantId"]],
        ["SHIRT-XXL", "woocommerce/sk#231"]
    );
}

#[db_test(either)]
async fn a_variant_id_follows_the_size_but_not_what_a_plugin_adds(world: World) {
    let shop = Woo::connect(&world);
    let mut order = Capture::read("01b").json();
    order["line_items"][0]["variation_id"] = json!(22);
    let size = |value: &str| json!({"key": "size", "value": value});
    for (day, options, digest) in [
        (19, json!([size("S")]), "f30fead37dcc"),
        (
            20,
            json!([size("S"), {"key": "bin", "value": "7"}]),
            "f30fead37dcc",
        ),
        (21, json!([size("L")]), "524842c67a06"),
    ] {
        order["date_modified_gmt"] = json!(format!("2026-12-{day}T10:00:00"));
        order["line_items"][0]["meta_data"] = options;
        shop.send_order(&order).await;
        assert_eq!(
            only_order(&world).await["items"][0]["variantId"],
            format!("woocommerce/sk#22~{digest}")
        );
    }
}

#[db_test(either)]
async fn a_size_that_staff_enter_later_makes_another_variant(world: World) {
    let shop = Woo::connect(&world);
    let mut order = Capture::read("01b").json();
    order["line_items"][0]["variation_id"] = json!(22);
    let (colour, blank) = (
        json!({"key": "colour", "value": "Red"}),
        json!({"key": "size", "value": ""}),
    );
    let mut variant_ids = std::collections::BTreeSet::new();
    for (day, options) in [
        (19, json!([colour, blank])),
        // The shop's form hides the blank attribute, so staff add another.
        (20, json!([colour, blank, {"key": "Size", "value": "L"}])),
        (
            21,
            json!([colour, {"key": "size", "value": "S"}, {"key": "Size", "value": "L"}]),
        ),
    ] {
        order["date_modified_gmt"] = json!(format!("2026-12-{day}T10:00:00"));
        order["line_items"][0]["meta_data"] = options;
        shop.send_order(&order).await;
        assert!(
            variant_ids.insert(only_order(&world).await["items"][0]["variantId"].to_string()),
            "{day}"
        );
    }
}

#[db_test(either)]
async fn an_entry_that_matches_several_sizes_holds_only_new_goods(world: World) {
    let shop = Woo::with_settings(&world, r#"{"since":"2026-12-17","skus":{"TEE":"TEE-S"}}"#);
    let set_skus = |skus: Value| {
        Woo::set_by_cli(
            &world,
            &["--settings", &json!({"skus": skus}).to_string()],
            &[],
        )
    };
    let save = async |day: u32, variation: u32, size: &str| {
        let mut order = Capture::read("01b").json();
        order["date_modified_gmt"] = json!(format!("2026-12-{day}T10:00:00"));
        order["customer_note"] = json!(day.to_string());
        let line = &mut order["line_items"][0];
        (line["sku"], line["variation_id"], line["name"]) = (
            json!("TEE"),
            json!(variation),
            json!(format!("Tee - {size}")),
        );
        line["meta_data"] = json!([{"key": "size", "value": size}]);
        shop.send_order(&order).await;
        work(&world, &inbox(&world, &[])).await;
        codes(&world)
    };
    assert_eq!(save(19, 21, "S").await, ["import_rejected"]);
    assert_eq!(world.count("orders"), 0);
    set_skus(json!({"TEE": {"allVariants": "TEE-S"}}));
    assert_eq!(only_order(&world).await["items"][0]["sku"], "TEE-S");

    set_skus(json!({"TEE": "TEE-S"}));
    assert_eq!(save(20, 21, "S").await, [""; 0]);
    assert_eq!(only_order(&world).await["note"], "20");
    assert_eq!(save(21, 23, "L").await, ["order_changed"]);
    set_skus(json!({"TEE": "TEE-S", "#23": "TEE-L"}));
    assert_eq!(only_order(&world).await["items"][0]["sku"], "TEE-L");
}

#[db_test(either)]
async fn the_language_of_the_checkout_is_read_and_is_no_edit(world: World) {
    let shop = Woo::connect(&world);
    let mut order = Capture::read("01b").json();
    for (day, language) in [(19, "de"), (20, "fr")] {
        order["date_modified_gmt"] = json!(format!("2026-12-{day}T10:00:00"));
        order["meta_data"] = json!([{"key": "wpml_language", "value": language}]);
        shop.send_order(&order).await;
        assert_eq!(only_order(&world).await["customer"]["locale"], "de");
    }
}

#[db_test(either)]
async fn a_marketplace_sub_order_is_not_imported_and_its_refund_is_an_issue(world: World) {
    let shop = Woo::connect(&world);
    let parent = Capture::read("01b").json();
    let child = |id: u32, created_via: &str| {
        let mut child = parent.clone();
        (child["id"], child["parent_id"], child["created_via"]) =
            (json!(id), parent["id"].clone(), json!(created_via));
        child["date_paid_gmt"] = parent["date_modified_gmt"].clone();
        child
    };
    let mut vendors = child(901, "dokan");
    for order in [&parent, &vendors, &child(902, "upsell")] {
        shop.send_order(order).await;
    }
    work(&world, &inbox(&world, &[])).await;
    let imported = || {
        ["901", "902"].map(|id| world.count(&format!("orders WHERE external_order_id = '{id}'")))
    };
    assert_eq!(
        (world.count("orders"), imported(), codes(&world).len()),
        (2, [0, 1], 0)
    );

    vendors["refunds"] = json!([{"id": 903, "total": "-1.00"}]);
    shop.send_order(&vendors).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        (imported(), codes(&world)),
        ([0, 1], vec!["order_unreadable".to_owned()])
    );
}

#[db_test(either)]
async fn a_purchase_is_imported_with_all_its_fields(world: World) {
    let shop = Woo::connect(&world);
    shop.send("01b").await;
    let expected: Value =
        serde_json::from_str(include_str!("../../payloads/woocommerce/01b.order.json"))
            .expect("JSON");
    assert_eq!(only_order(&world).await, expected);
}

#[db_test(either)]
async fn tax_rounded_once_is_kept(world: World) {
    let shop = Woo::connect(&world);
    shop.send("08").await;
    assert_eq!(only_order(&world).await["totals"]["gross"], "48.46");
}

#[db_test(either)]
async fn thousands_of_taxes_map_to_their_rates_in_matrix(world: World) {
    let shop = Woo::connect(&world);
    let mut order = Capture::read("01b").json();
    let rates = order["tax_lines"]
        .as_array_mut()
        .expect("the order has taxes");
    rates.extend((10_000..25_000).map(|rate| json!({"rate_id": rate, "rate_percent": rate % 100})));
    let fee = |number: u32| {
        let taxes = (0..50).map(|tax| json!({"id": 24_999 - number * 50 - tax, "total": "0"}));
        json!({"id": 90_000 + number, "name": "Fee", "total": "0", "taxes": taxes.collect::<Vec<_>>()})
    };
    order["fee_lines"] = (0..300).map(fee).collect();
    shop.send_order(&order).await;
    let taken = only_order(&world).await;
    let fees = taken["items"]
        .as_array()
        .expect("lines")
        .iter()
        .filter(|line| line["kind"] == "fee");
    let rates = fees
        .flat_map(|fee| fee["taxes"].as_array().expect("taxes"))
        .map(|tax| tax["rate"].clone());
    let expected = (10_000..25_000)
        .rev()
        .map(|rate| json!((rate % 100).to_string()));
    assert!(rates.eq(expected), "each tax has the rate that it names");
}

#[db_test(either)]
async fn shop_settings_control_the_mapping(world: World) {
    let settings = r##"{"bought":["packed"],"since":"2026-12-17","registrationNumber":["firma"],
            "skus":{"HRNCEK-01":"MUG-1","#13":"STICKER"}}"##;
    let shop = Woo::with_settings(&world, settings);
    let mut order = Capture::read("05a").json();
    order["status"] = json!("packed");
    order["line_items"][0]["quantity"] = json!(0.5);
    order["meta_data"] = json!([
        {"id": 1, "key": "firma", "value": "00123456"},
        {"id": 2, "key": "_wc_billing/a-plugin/vat-number", "value": "SK2099999999"},
        {"id": 3, "key": "_billing_dic", "value": "2099999999"},
    ]);
    shop.send_order(&order).await;
    let taken = only_order(&world).await;
    let firm = json!({
        "name": "Neexistujúca Kaviareň, s. r. o.", "registrationNumber": "00123456", "taxNumber": "2099999999",
        "vatNumber": "SK2099999999",
    });
    assert_eq!(taken["customer"]["business"], firm);
    let skus: Vec<&Value> = taken["items"]
        .as_array()
        .expect("lines")
        .iter()
        .map(|line| &line["sku"])
        .collect();
    assert_eq!(
        skus,
        [
            &json!("MUG-1"),
            &json!("KAVA-ETIOPIA-250"),
            &json!("STICKER"),
            &Value::Null
        ]
    );
    assert_eq!(taken["items"][0]["qty"], "0.5");

    // An order from before, and one whose status nobody has named.
    order["id"] = json!(99);
    order["date_created_gmt"] = json!("2026-12-16T23:59:59");
    shop.send_order(&order).await;
    shop.send("01b").await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(orders(&world).len(), 1);
    assert_eq!(codes(&world).len(), 1);
    assert_snapshot!(text(&world), @"The order wasn't imported, because the service doesn't recognise its status 'processing'. If its goods should ship now, choose Import. If they never should, choose Done. Otherwise, the order is imported once it has a status such as Processing. If this status always means that goods may ship, add it to 'bought' with 'shop change --setting'.");
}
