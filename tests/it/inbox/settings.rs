//! A shop's settings, as people type them.

use serde_json::{Value, json};
use support::db_test;
use support::process;
use support::woocommerce::{CHANNEL, Woo, inbox, work};
use support::world::{TENANT, World};

use super::codes;
use super::holds::stop;
use super::issues::send;
use super::out_of_order::at;

pub(super) fn change(world: &World, setting: &str) -> Result<(), String> {
    let shop = ["shop", "change", "--tenant", TENANT, "--channel", CHANNEL];
    let arguments = [&shop[..], &["--setting", setting]].concat();
    let output = process::run(world.database().url(), &arguments, &[]);

    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8(output.stderr).expect("it is text"))
}

pub(super) fn stored(world: &World, name: &str) -> Value {
    let row = &world.rows("SELECT settings FROM shops")[0];
    let settings = row["settings"].as_str().expect("a text");
    serde_json::from_str::<Value>(settings).expect("it is JSON")[name].take()
}

#[db_test(either)]
async fn a_payment_method_matches_in_any_case(world: World) {
    let shop = Woo::set_by_cli(
        &world,
        &[
            "--settings",
            r#"{"since":"2026-12-17","shipUnpaid":[" Cheque"]}"#,
        ],
        &[],
    );
    assert_eq!(stored(&world, "shipUnpaid"), json!(["cheque"]));

    let mut order = at(7, "on-hold", false);
    order["payment_method"] = json!("On_Account");
    send(&world, &shop, &order).await;
    assert_eq!(stop(&world), "waits");

    change(&world, "shipUnpaid+=ON_ACCOUNT,cheque").unwrap();
    work(&world, &inbox(&world, &[])).await;
    assert_eq!(
        stored(&world, "shipUnpaid"),
        json!(["cheque", "on_account"])
    );
    assert_eq!(stop(&world), "ships");
}

#[db_test]
async fn a_list_that_cannot_work_is_rejected(world: World) {
    Woo::connect(&world);

    for (setting, reason) in [
        ("shipUnpaid=Check payments", "title of a payment method"),
        ("bought=Processing,On hold", "title of a status"),
        ("holdUntilPaid=COD", "never ship"),
        ("bought+=packing", "the whole list"),
        ("manualRefunds+=ask", "no list"),
    ] {
        let error = change(&world, setting).unwrap_err();
        assert!(error.contains(reason), "{setting}: {error}");
    }
}

#[db_test(either)]
async fn reading_a_tax_number_ends_the_issues_of_its_fields_and_no_other(world: World) {
    let shop = Woo::connect(&world);
    let mut order = at(7, "processing", true);
    order["meta_data"] = json!([
        {"key": "_billing_nif", "value": "B12345678"},
        {"key": "_shipping_nif", "value": "B12345678"},
    ]);
    send(&world, &shop, &order).await;
    assert_eq!(codes(&world), ["checkout_field_unread"; 2]);

    change(&world, "manualRefunds=dashboard").unwrap();
    assert_eq!(codes(&world).len(), 2);

    change(&world, r#"vatNumber+=["_billing_nif"]"#).unwrap();
    assert_eq!(codes(&world).len(), 0);

    change(&world, r#"vatNumber+=["_shipping_nif"]"#).unwrap();
    let both = json!(["_billing_nif", "_shipping_nif"]);
    assert_eq!(stored(&world, "vatNumber"), both);
}
