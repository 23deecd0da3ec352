//! A checkout field that nothing reads is not dropped unseen. Which keys are read, and what the
//! others look like, is tested in `crates/connectors/woocommerce/src/checkout.rs`.

use insta::assert_snapshot;
use serde_json::{Value, json};
use support::snapshot::masked;

use super::out_of_order::ship;
use super::poll::order;
use super::{close_all, codes, expire, has_only, text};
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
async fn an_unread_pickup_point_is_reported_once_and_a_setting_reads_it(world: World) {
    let shop = Woo::connect(&world);
    for number in [1, 2] {
        shop.send_order(&to_a_locker(number)).await;
        work(&world, &inbox(&world, &[])).await;
        assert!(has_only(&world, "checkout_field_unread"));
    }
    assert_snapshot!(text(&world), @r#"The ERP doesn't receive the checkout field '_carrier_locker', which looks like a pickup point. If that's what the field contains, ask your administrator to add it to the shop's settings. Until then, enter it in the ERP by hand for this and all later orders, which won't raise this issue again. Then choose Done. To read it, run `order-service shop change --tenant acme --channel 'woocommerce/sk' --setting 'pickupPoint=["_carrier_locker"]'`. This replaces the setting's list, so also include the keys that 'shop show' lists for it. 'shop check' lists all unused fields."#);
    let command = r#"shop change --tenant acme --channel 'woocommerce/sk' --setting 'pickupPoint=["_carrier_locker"]'"#;
    let entries = order_service::issues::entries::list(
        &mut crate::server::retention::connect(world.database()),
        TENANT,
        None,
        100,
    );
    let advice = entries.expect("the database works")[0]
        .issue
        .technical_text()
        .expect("it has a command");
    assert!(advice.contains(command), "{advice}");
    assert_snapshot!(advice, @r#"To read it, run `order-service shop change --tenant acme --channel 'woocommerce/sk' --setting 'pickupPoint=["_carrier_locker"]'`. This replaces the setting's list, so also include the keys that 'shop show' lists for it. 'shop check' lists all unused fields."#);

    let check = ["shop", "check", "--tenant", TENANT, "--channel", CHANNEL];
    let said = String::from_utf8(process::run(world.database().url(), &check, &[SECRET]).stdout)
        .expect("it is text");
    assert_snapshot!(masked(&said), @"
    last event, by webhook or poll: [time]
    unused checkout fields in the last 2 orders: 2
      _carrier_locker: filled in 2; looks like a pickup point, which the setting pickupPoint reads
      _gift_card_text: filled in 2
    not polled for changes: 'shop set' had no --url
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
