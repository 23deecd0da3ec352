//! Which of a shop's sales a round subtracts from the ERP's figure.

use serde_json::json;

use super::Fixture;
use super::fakes::Store;
use support::db_test;
use support::process;
use support::woocommerce::SECRET;
use support::world::{TENANT, World};

fn deduct_before_purchase(store: &mut Store) {
    store.sell();
    store.orders[0]["status"] = json!("pending");
    store.orders[0]["line_items"][0]["meta_data"] =
        json!([{"key": "_reduced_stock", "value": "1"}]);
}

#[db_test]
async fn a_piece_that_is_deducted_before_its_purchase_is_not_put_back(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.store.with(deduct_before_purchase);
    assert_eq!(
        (
            fixture.round().await,
            fixture.quantity(1),
            world.count("orders")
        ),
        (None, 9, 0)
    );
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("ABC".to_owned(), 5));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 4));
    fixture.store.with(Store::cancel);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 5));
}

#[db_test(either)]
async fn a_piece_that_another_shop_has_deducted_is_not_offered(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.store.with(deduct_before_purchase);
    fixture.round().await;
    let set = [
        "shop",
        "set",
        "--tenant",
        TENANT,
        "--channel",
        "other",
        "--kind",
        "woocommerce",
        "--secret-env",
        SECRET.0,
    ];
    let output = process::run(world.database().url(), &set, &[SECRET]);
    assert!(output.status.success(), "{output:?}");
    world
        .database()
        .execute("UPDATE shop_orders SET channel = 'other'");
    fixture.store.with(|store| store.orders.clear());
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("ABC".to_owned(), 5));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 4));
}

#[db_test(either)]
async fn an_amendment_that_fails_holds_back_only_what_it_adds(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.store.with(Store::sell);
    fixture.round().await;
    fixture.relay.drain(&world).await;
    fixture.store.with(|store| {
        store.orders[0]["line_items"][0]["quantity"] = json!(3);
        store.orders[0]["date_modified_gmt"] = json!("2026-12-18T11:00:00");
    });
    fixture.round().await;
    world.database().execute(
        "UPDATE outbox SET state = 'dead_letter' WHERE kind = 'order.amended'; \
         UPDATE operations SET status = 'unresolved' WHERE command = 'orders.amend'",
    );
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 7));
}

#[db_test(either)]
async fn an_issue_holds_back_only_what_the_erp_lacks(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.store.with(Store::sell);
    fixture.round().await;
    fixture.relay.drain(&world).await;
    fixture.store.with(|store| {
        store.orders[0]["currency"] = json!("");
        store.orders[0]["line_items"][0]["quantity"] = json!(3);
        store.orders[0]["date_modified_gmt"] = json!("2026-12-18T11:00:00");
    });
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("ABC".to_owned(), 20));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 17));
    assert_eq!(fixture.issues(), ["order_unreadable"]);
}

#[db_test(either)]
async fn a_variation_is_synced_only_if_it_is_mapped_to_one_product(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    let mappings = json!({
        "variant:FIXED (woocommerce/sk#11~0a)": "S",
        "variant:ANY (woocommerce/sk#12~0b)": "L",
        "sku:OLD": "NEW",
    });
    world
        .database()
        .execute(&format!("UPDATE connections SET mappings = '{mappings}'"));
    fixture.store.with(|store| {
        let attributes =
            json!([{"name": "Size", "variation": true}, {"name": "Fabric", "variation": false}]);
        store.add_with(
            10,
            "TEE",
            &json!({"type": "variable", "manage_stock": false, "attributes": attributes}),
        );
        let size = json!([{"name": "Size", "option": "S"}]);
        for (id, sku, attributes) in [
            (11, "FIXED", &size),
            (12, "ANY", &json!([])),
            (13, "OLD", &size),
        ] {
            store.add_with(
                id,
                sku,
                &json!({"type": "variation", "parent_id": 10, "attributes": attributes}),
            );
        }
    });
    fixture.erp.with(|erp| {
        erp.on_hand
            .extend(["S", "L", "ANY", "OLD", "NEW"].map(|sku| (sku.to_owned(), 7)));
    });
    assert_eq!(
        (
            fixture.round().await,
            [11, 12, 13].map(|id| fixture.quantity(id))
        ),
        (None, [7, 0, 0])
    );
    assert_eq!(fixture.issues(), ["stock_unknown"]);
}

#[db_test(either)]
async fn mappings_of_the_desk_apply_to_products_and_to_pending_lines(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    let mappings =
        json!({"sku:old": "NEW", "sku:SHIRT": "XL", "variant:SHIRT (woocommerce/sk#11)": "XL"});
    world
        .database()
        .execute(&format!("UPDATE connections SET mappings = '{mappings}'"));
    fixture.store.with(|store| {
        store.add(2, "old", 0);
        store.add_with(10, "SHIRT", &json!({"type": "variable"}));
        for id in [11, 12] {
            store.add_with(id, "SHIRT", &json!({"type": "variation", "parent_id": 10}));
        }
        store.sell();
        store.orders[0]["line_items"][0]["sku"] = json!("SHIRT");
        store.orders[0]["line_items"][0]["variation_id"] = json!(11);
    });
    fixture.erp.with(|erp| {
        erp.on_hand
            .extend(["NEW", "XL"].map(|sku| (sku.to_owned(), 7)));
    });
    assert_eq!(
        (
            fixture.round().await,
            [2, 10, 11, 12].map(|id| fixture.quantity(id))
        ),
        (None, [7, 0, 6, 0])
    );
}

#[db_test(either)]
async fn a_kit_and_its_component_lose_each_others_unexported_orders(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.store.with(|store| store.add(2, "PAIR", 0));
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("PAIR".to_owned(), 5));
    let mugs_and_pairs = async || {
        assert_eq!(fixture.round().await, None);
        [1, 2].map(|id| fixture.quantity(id))
    };
    assert_eq!(mugs_and_pairs().await, [10, 5]);

    fixture.store.with(Store::sell);
    assert_eq!(mugs_and_pairs().await, [9, 4]);

    fixture.store.with(|store| {
        store.sell();
        store.orders[1]["line_items"][0]["sku"] = json!("PAIR");
    });
    assert_eq!(mugs_and_pairs().await, [7, 3]);
}

#[db_test(either)]
async fn a_bundle_that_is_a_kit_takes_its_components_once(world: World) {
    let fixture = Fixture::new(&world, 4, 4);
    fixture.store.with(|store| store.add(2, "PAIR", 2));
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("PAIR".to_owned(), 2));
    let orders_mugs_and_pairs = async || {
        assert_eq!(fixture.round().await, None);
        (world.count("orders"), [1, 2].map(|id| fixture.quantity(id)))
    };

    fixture.store.with(|store| {
        deduct_before_purchase(store);
        let mut bundle = store.orders[0]["line_items"][0].clone();
        bundle["sku"] = json!("PAIR");
        let part = json!({"id": 900, "name": "Mug", "product_id": 1, "sku": "ABC", "quantity": 2,
            "total": "0.00", "total_tax": "0.00", "bundled_by": bundle["id"]});
        store.orders[0]["line_items"] = json!([bundle, part]);
    });
    assert_eq!(orders_mugs_and_pairs().await, (0, [2, 1]));

    fixture.store.with(|store| {
        store.orders[0]["status"] = json!("processing");
        store.orders[0]["date_modified_gmt"] = json!("2026-12-18T11:00:00");
    });
    assert_eq!(orders_mugs_and_pairs().await, (1, [2, 1]));
}
