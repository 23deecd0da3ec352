//! A checkout field that nothing reads is not dropped unseen. Which keys are read, and what the
//! others look like, is tested in `crates/connectors/woocommerce/src/checkout.rs`.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::snapshot::masked;

use super::issues::send;
use super::out_of_order::ship;
use super::poll::order;
use super::{close_all, codes, expire, text};
use support::db_test;
use support::process;
use support::woocommerce::{CHANNEL, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

fn to_a_locker(number: usize) -> Value {
    let mut sold = order(number, "2026-12-17T07:00:00");
    sold["meta_data"] = json!([
        {"key": "_carrier_locker", "value": "BOX-77"},
        {"key": "_gift_card_text", "value": "For Kim"},
    ]);
    sold
}

#[db_test(either)]
async fn each_order_without_its_pickup_point_is_reported_until_the_shops_issue_is_closed(
    world: World,
) {
    let shop = Woo::connect(&world);
    for number in [1, 2] {
        send(&world, &shop, &to_a_locker(number)).await;
    }
    assert_snapshot!(text(&world), @r#"
    The ERP doesn't receive the checkout field '_carrier_locker', which looks like a pickup point. If that's what the field contains, ask your administrator to add it to the shop's settings. Each new order with the field raises an issue until that's done, or until you choose Done here. To read it, run `order-service shop change --tenant acme --channel 'woocommerce/sk' --setting 'pickupPoint+=["_carrier_locker"]'`. 'shop check' lists all unused fields.
    The order's address in the ERP lacks the checkout field '_carrier_locker', which looks like a pickup point. Enter the value in the ERP before the goods ship, then choose Done. If your administrator adds the field to the shop's settings first, the service sends the value and resolves this issue.
    The order's address in the ERP lacks the checkout field '_carrier_locker', which looks like a pickup point. Enter the value in the ERP before the goods ship, then choose Done. If your administrator adds the field to the shop's settings first, the service sends the value and resolves this issue.
    "#);

    let check = ["shop", "check", "--tenant", TENANT, "--channel", CHANNEL];
    let said = String::from_utf8(process::run(world.database().url(), &check, &[SECRET]).stdout)
        .expect("it is text");
    assert_snapshot!(masked(&said), @"
    last event, by webhook or poll: [time]
    unused checkout fields in the last 2 orders: 2
      _carrier_locker: filled in 2; looks like a pickup point, which the setting pickupPoint reads
      _gift_card_text: filled in 2
    not polled for changes: 'shop set' had no --api-key-env
    ");
    assert!(!said.contains("Kim"), "{said}");

    close_all(&world);
    expire(&world);
    shop.send_order(&to_a_locker(3)).await;
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(codes(&world), Vec::<String>::new());

    // The order 1001 has left by now, so its pickup point is no edit any more.
    ship(&world).await;
    Woo::set_by_cli(
        &world,
        &["--settings", r#"{"pickupPoint":["_carrier_locker"]}"#],
        &[],
    );
    let mut completed = to_a_locker(1);
    (completed["status"], completed["date_modified_gmt"]) =
        ("completed".into(), "2026-12-17T10:00:00".into());
    for sent in [completed, to_a_locker(4)] {
        shop.send_order(&sent).await;
    }
    work(&world, &inbox(&world, &[])).await;
    let with_locker =
        world.rows("SELECT external_order_id AS id FROM orders WHERE document LIKE '%BOX-77%'");
    assert_eq!(
        (with_locker, codes(&world)),
        (vec![json!({"id": "1004"})], Vec::new())
    );
}

#[db_test(either)]
async fn setting_the_key_sends_the_missing_values_of_orders_that_have_not_shipped(world: World) {
    let shop = Woo::connect(&world);
    let mut without_number = order(3, "2026-12-17T07:00:00");
    without_number["shipping"]["address_1"] = json!("Elm St");
    without_number["meta_data"] = json!([{"key": "_shipping_haus_nr", "value": "8"}]);
    for sent in [to_a_locker(1), to_a_locker(2), without_number] {
        send(&world, &shop, &sent).await;
    }
    ship(&world).await;

    let settings = r#"{"pickupPoint":["_carrier_locker"],"houseNumber":["_shipping_haus_nr"]}"#;
    Woo::set_by_cli(&world, &["--settings", settings], &[]);
    send(&world, &shop, &to_a_locker(4)).await;

    let ids = |rows: &str| {
        world.rows(&format!(
            "SELECT external_order_id AS id FROM {rows} ORDER BY 1"
        ))
    };
    assert_eq!(
        ids("issues WHERE code = 'address_incomplete'"),
        [json!({"id": "1001"})]
    );
    assert_eq!(
        ids("orders WHERE document LIKE '%BOX-77%' OR document LIKE '%Elm St 8%'"),
        ["1002", "1003", "1004"].map(|id| json!({"id": id}))
    );
}

#[db_test(either)]
async fn listed_fields_reach_the_note_and_a_new_key_is_no_edit(world: World) {
    let shop = Woo::connect(&world);
    let gift = |number, hour: u8, text: &str| {
        let mut sold = order(number, &format!("2026-12-17T{hour:02}:00:00"));
        sold["customer_note"] = json!("Ring twice");
        sold["meta_data"] = json!([{"key": "_gift_text", "value": text}, {"key": "_slot", "value": {"day": "Monday"}}]);
        sold
    };
    let notes = || -> Vec<Value> {
        let rows = world.rows("SELECT document FROM orders ORDER BY external_order_id");
        let read =
            |row: &Value| serde_json::from_str::<Value>(row["document"].as_str().expect("a text"));
        rows.iter()
            .map(|row| read(row).expect("it is JSON")["note"].take())
            .collect()
    };
    send(&world, &shop, &gift(1, 7, "For Kim")).await;
    expire(&world);

    Woo::set_by_cli(
        &world,
        &["--settings", r#"{"noteFields":["_slot","_gift_text"]}"#],
        &[],
    );
    for number in [1, 2] {
        send(&world, &shop, &gift(number, 8, "For Kim")).await;
    }
    assert_eq!(
        notes(),
        [
            "Ring twice",
            "slot day: Monday\ngift text: For Kim\nRing twice"
        ]
    );

    send(&world, &shop, &gift(1, 9, "For Sam")).await;
    assert_eq!(
        notes()[0],
        "slot day: Monday\ngift text: For Sam\nRing twice"
    );
}
