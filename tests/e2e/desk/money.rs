//! Amounts and dates, typed key by key in browsers of different languages.

use serde_json::{Value, json};

use super::browser::{Browser, browse_in};
use super::decisions::{SCOPES, key_of};
use support::database::Dialect;
use support::erp::FakeErp;
use support::relay::{ManualRelay, shop_with};
use support::world::prove;

/// `march_2` is the keys for 2 March 2026, and `required` is part of the browser's own message for
/// an empty field.
fn the_erp_gets_what_was_meant(locale: &str, march_2: &str, required: &str) {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        let order = json!({
            "customerId": "c", "currency": "EUR", "totals": {"gross": 9000},
            "items": [{"lineId": "1", "sku": "MUG", "qty": 1, "total": 9000}],
        });
        let made = shop
            .post("/v1/orders", "k", &order)
            .await
            .expect(201)
            .json();
        let order_id = made["orderId"].as_str().expect("an id");
        let deposit =
            json!({"orderId": order_id, "amount": 1, "currency": "EUR", "method": "card"});
        shop.post("/v1/payments", "p", &deposit).await.expect(201);
        relay.drain(&world).await;

        let cases = [
            ("12,50", "12.50"),
            ("12.50 EUR", "12.50"),
            ("1.200,00", "1200.00"),
            ("1,200.00", "1200.00"),
        ];
        browse_in(locale, world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.go(&format!("/desk/orders/{order_id}")).await;
            let message =
                "return document.querySelector('#cancel [name=reason]').validationMessage";
            let message = browser.run(message).await.to_string();
            assert!(
                message.contains(required),
                "the language pack is missing: {message}"
            );

            browser.click("Record a further payment").await;
            browser.fill("Amount", "1.200").await;
            browser.click("Review the payment").await;
            browser
                .reads_in("#refusal", "Enter either 1200 or 1.2")
                .await;
            let warning = "return refresh().then(() => document.getElementById('stale').innerText)";
            assert_eq!(browser.run(warning).await, "");

            for (typed, meant) in cases {
                browser.fill("Amount", typed).await;
                browser.fill("Date", march_2).await;
                browser.click("Review the payment").await;
                browser.reads_in("#review", "2 March 2026").await;
                assert_eq!(browser.accessibility_violations().await, [""; 0]);
                browser.click(&format!("Record {meant} EUR")).await;
                browser.reads(&format!("Recorded {meant} EUR.")).await;
                browser.click("Record a further payment").await;
            }
        })
        .await;

        relay.drain(&world).await;
        let received: Vec<Value> = erp
            .requests("POST")
            .iter()
            .map(|request| serde_json::from_str::<Value>(&request.body).expect("it is JSON"))
            .map(|message| message["payment"].clone())
            .filter(|payment| {
                payment["paidAt"]
                    .as_str()
                    .is_some_and(|at| at.starts_with("2026-03-02T"))
            })
            .map(|payment| payment["amount"].clone())
            .collect();
        assert_eq!(received, ["12.5", "12.5", "1200", "1200"]);
    });
}

#[test]
fn money_is_typed_in_an_english_browser() {
    the_erp_gets_what_was_meant("en_US", "03022026", "fill out");
}

#[test]
fn money_is_typed_in_a_german_browser() {
    the_erp_gets_what_was_meant("de_DE", "02032026", "Feld");
}
