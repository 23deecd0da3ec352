//! Going back from a review, with the page's button or the browser's, keeps what was typed.

use order_service::connections::connection::{Connection, Destination};
use serde_json::{Value, json};

use super::browser::{Browser, browse};
use super::decisions::{SCOPES, key_of};
use support::database::Dialect;
use support::erp::{FakeErp, Step};
use support::relay::{ManualRelay, create, remote, set, shop_with};
use support::world::{TENANT, prove};

#[derive(Clone, Copy)]
enum Back {
    OfPage,
    OfBrowser,
}

impl Back {
    async fn press(self, browser: &Browser) {
        browser.is_complete().await;
        match self {
            Back::OfPage => browser.click("Back").await,
            Back::OfBrowser => browser.driver.back().await.expect("there is a page before"),
        }
    }
}

fn only_the_corrected_field_changes(back: Back) {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        let connection = Connection {
            options: json!({"accepts": "payment.reversed"}).to_string(),
            ..remote(TENANT, Destination::Erp, "webhook", &erp.url())
        };
        set(&world, &connection);
        let order = json!({
            "customerId": "c", "currency": "EUR", "totals": {"gross": 100},
            "items": [{"lineId": "1", "sku": "MUG", "qty": 1, "total": 100}],
        });
        let made = shop
            .post("/v1/orders", "k", &order)
            .await
            .expect(201)
            .json();
        let order_id = made["orderId"].as_str().expect("an ID");
        let deposit =
            json!({"orderId": order_id, "amount": 60, "currency": "EUR", "method": "card"});
        shop.post("/v1/payments", "p", &deposit).await.expect(201);
        relay.drain(&world).await;

        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;

            for (form, what, reference) in [
                ("Reverse the payment", "reversal", "Dispute"),
                ("Record a further payment", "payment", "Reference"),
                ("Record money returned", "refund", "Reference"),
            ] {
                browser.go(&format!("/desk/orders/{order_id}")).await;
                browser.click(form).await;

                // The amount has the focus, so these digits are no shortcuts.
                browser.shows("#money [name=amount]:focus").await;
                let focused = browser
                    .driver
                    .active_element()
                    .await
                    .expect("the page has a focus");
                focused
                    .send_keys("12,50")
                    .await
                    .expect("a field takes text");
                browser.fill("Date", "03022026").await;
                browser.fill(reference, format!("ref-{what}")).await;
                if what == "refund" {
                    browser.fill("Method", "bank").await;
                }
                browser.click(&format!("Review the {what}")).await;
                browser.reads_in("#review", "2 March 2026").await;

                back.press(browser).await;
                browser.shows("#money details[open]").await;
                browser.is_complete().await;
                browser.fill("Date", "03032026").await;
                browser.click(&format!("Review the {what}")).await;
                browser.reads_in("#review", "3 March 2026").await;
                browser.click("Record 12.50 EUR").await;
                browser.reads("Recorded 12.50 EUR.").await;

                // The review was the response to a form, and the browser doesn't ask to resend it.
                Back::OfBrowser.press(browser).await;
                browser.shows("#history").await;
            }
        })
        .await;

        relay.drain(&world).await;
        let messages: Vec<Value> = erp
            .requests("POST")
            .iter()
            .map(|request| serde_json::from_str(&request.body).expect("it is JSON"))
            .collect();
        assert_eq!(messages.len(), 5);
        for (kind, what, date) in [
            ("payment.reversed", "reversal", "reversedAt"),
            ("payment.received", "payment", "paidAt"),
            ("refund.created", "refund", "refundedAt"),
        ] {
            let message = messages.iter().rfind(|message| message["type"] == kind);
            let money = &message.expect(kind)[what];
            assert_eq!(money["amount"], "12.5", "{money}");
            assert!(money[date].to_string().contains("2026-03-03T"), "{money}");
            assert!(
                money.to_string().contains(&format!("ref-{what}")),
                "{money}"
            );
        }
    });
}

#[test]
fn money_survives_the_pages_back_button() {
    only_the_corrected_field_changes(Back::OfPage);
}

#[test]
fn money_survives_the_browsers_back_button() {
    only_the_corrected_field_changes(Back::OfBrowser);
}

fn only_the_remaining_selection_is_retried(back: Back) {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        for number in ["1", "2", "3"] {
            erp.script(&[Step::Reject("no")]);
            create(&shop, number).await;
            relay.drain(&world).await;
        }

        browse(world.address(), async |browser: &Browser| {
            let toggle = async |number: u32| {
                let script =
                    format!("document.querySelector('[aria-label$=\"order {number}\"]').click()");
                browser.run(&script).await;
            };
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.go("/desk/issues").await;
            toggle(1).await;
            toggle(2).await;
            browser.click("Retry selected").await;
            browser.fill("Reason for retrying", "It's fixed.").await;

            back.press(browser).await;
            browser.reads_in("#selected", "2 selected").await;
            toggle(1).await;
            browser.click("Retry selected").await;
            browser.click("Retry 1 issue").await;
            browser.notice().await;
        })
        .await;

        relay.drain(&world).await;
        assert_eq!(erp.orders(), ["web/2"]);
        assert_eq!(world.count("audit_log WHERE reason = 'It''s fixed.'"), 1);
    });
}

#[test]
fn a_selection_survives_the_pages_back_button() {
    only_the_remaining_selection_is_retried(Back::OfPage);
}

#[test]
fn a_selection_survives_the_browsers_back_button() {
    only_the_remaining_selection_is_retried(Back::OfBrowser);
}
