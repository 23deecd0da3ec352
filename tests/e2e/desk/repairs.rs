//! What a clerk repairs without a shell, and what a read-only key cannot.

use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use serde_json::{Value, json};
use support::database::Dialect;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::odoo::{FakeOdoo, OPTIONS};
use support::relay::{FAST, ManualRelay, SECRET, create, remote, set, shop_with};
use support::world::{TENANT, World, prove};

use super::browser::{Browser, browse};
use super::decisions::{HEADLINE, SCOPES, decisions, key_of};

/// Connects the tenant to an Odoo, which the desk can reach too. Returns the shop.
pub async fn shop_with_odoo(world: &World, odoo: &FakeOdoo) -> Caller {
    world.restart(&[FAST[0], SECRET]).await;
    let shop = world.caller(TENANT, "shop", &["orders:write", "payments:write"]);
    set(
        world,
        &Connection {
            options: OPTIONS.to_owned(),
            ..remote(TENANT, Destination::Erp, "odoo", &odoo.url())
        },
    );
    shop
}

/// Submits an order of one product, to an address in this country. Returns the path of its page.
pub async fn buy(shop: &Caller, number: &str, sku: &str, country: &str) -> String {
    let body = json!({
        "customer": {"name": "Jana Novak"}, "currency": "EUR", "channel": "web", "externalOrderId": number,
        "items": [{"sku": sku, "name": "Tee", "qty": 2, "unitPrice": "5", "total": "10"}], "totals": {"gross": "10"},
        "shippingAddress": {"lastName": "Novak", "lines": ["Weg 1"], "city": "Bonn", "country": country},
    });
    let created = shop
        .post("/v1/orders", number, &body)
        .await
        .expect(201)
        .json();
    format!(
        "/desk/orders/{}",
        created["orderId"].as_str().expect("every response has it")
    )
}

fn names(world: &World) -> Vec<Value> {
    decisions(world)
        .into_iter()
        .map(|decision| decision["decision"].clone())
        .collect()
}

#[test]
fn an_unknown_sku_is_mapped_and_five_orders_are_resent() {
    prove(Dialect::Sqlite, |world| async move {
        let (odoo, relay) = (FakeOdoo::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with_odoo(&world, &odoo).await;
        buy(&shop, "1000", "MUG-2019", "DE").await;
        relay.drain(&world).await;
        for number in 1001..=1005 {
            buy(&shop, &number.to_string(), "TEE-2019", "DE").await;
        }
        relay.drain(&world).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.click("View issues").await;
            browser
                .reads_in(
                    "#issues .group:has([href$='TEE-2019']) .issue-text",
                    "TEE-2019",
                )
                .await;
            browser.click("Map and resend").await;
            browser.reads_in("h1", "TEE-2019").await;
            browser.tick("Tee shirt").await;
            browser.click("Save and resend 5 orders").await;
            assert_snapshot!(browser.notice().await, @"Mapping saved. Orders that were waiting for it are being resent.");
            assert_eq!(browser.text_of("#count").await, "1");
            browser.reads_in("#issues .group", "MUG-2019").await;
        })
        .await;
        relay.drain(&world).await;
        let products = odoo.with(|odoo| {
            odoo.orders
                .iter()
                .map(|sale| sale["sent"][1][0]["order_line/product_id/.id"].clone())
                .collect::<Vec<_>>()
        });
        assert_eq!(products, ["2"; 5]);
        assert_eq!(
            names(&world),
            ["map", "retry", "retry", "retry", "retry", "retry"]
        );
    });
}

#[test]
fn an_address_is_corrected_and_the_order_is_resent() {
    prove(Dialect::Sqlite, |world| async move {
        let (odoo, relay) = (FakeOdoo::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with_odoo(&world, &odoo).await;
        let order = buy(&shop, "1001", "ABC", "DK").await;
        relay.drain(&world).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.go(&order).await;
            browser.reads("'DK' in field 'Country'").await;
            browser.click("Correct the address").await;
            browser.fill("Country code", "Germany").await;
            browser.fill("Postal code", "53111").await;
            browser.click("Save and resend").await;
            assert_snapshot!(browser.text_of(".notice.bad").await, @"Nothing was changed. Check the 'country' field. This must be an ISO 3166-1 alpha-2 country code, such as SK.");
            browser.fill("Country code", "DE").await;
            browser.click("Save and resend").await;
            assert_snapshot!(browser.text_of(".notice.warning strong").await, @"Not saved yet: you're changing the country from DK to DE.");
            browser.tick("The tax is also correct").await;
            browser.click("Save and resend").await;
            browser.reads("53111 Bonn").await;
            relay.drain(&world).await;
            browser.reads_in(HEADLINE, "S00001").await;
        })
        .await;
        let is_corrected =
            |contact: &Value| contact["zip"] == "53111" && contact["country_id"] == "DE";
        assert!(odoo.with(|odoo| odoo.orders.len() == 1 && odoo.partners.iter().any(is_corrected)));
        assert_eq!(names(&world), ["correct address"]);
    });
}

#[test]
fn an_unsafe_retry_cannot_be_made_by_accident() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[Step::Cut]);
        let (order_id, _) = create(&shop, "1").await;
        relay.drain(&world).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.go(&format!("/desk/orders/{order_id}")).await;
            let visible = "return [...document.querySelectorAll('.case button')]
                .filter((button) => button.checkVisibility()).map((button) => button.innerText).join()";
            assert_snapshot!(browser.run(visible).await, @r#""Mark as delivered""#);

            let missing =
                "return [...document.querySelectorAll('[action$=retry] input:invalid')].map((one) => one.name)";
            browser.click("Not there?").await;
            browser.click("Send again").await;
            assert_eq!(browser.run(missing).await, json!(["confirmed", "reason"]));
            browser.tick("checked the ERP").await;
            browser.click("Send again").await;
            assert_eq!(browser.run(missing).await, json!(["reason"]));
            assert_eq!(world.count("audit_log WHERE target_operation_id <> 'security'"), 0);

            browser.fill("Reason for retrying", "Not in the list of sales.").await;
            browser.click("Send again").await;
            assert_snapshot!(browser.notice().await, @"Retry scheduled. This page updates automatically.");
        })
        .await;
        relay.drain(&world).await;
        let retry = json!({"client_id": "anna", "decision": "retry", "reason": "Not in the list of sales."});
        assert_eq!((decisions(&world), erp.orders().len()), (vec![retry], 1));
    });
}

#[test]
fn a_link_to_a_form_opens_that_form() {
    prove(Dialect::Sqlite, |world| async move {
        let shop = world.caller(TENANT, "shop", &["orders:write", "payments:write"]);
        let order = buy(&shop, "1001", "ABC", "DE").await;
        let order_id = order.trim_start_matches("/desk/orders/");
        let payment =
            json!({"orderId": order_id, "amount": "10", "currency": "EUR", "method": "card"});
        shop.post("/v1/payments", "p", &payment).await.expect(201);

        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;

            // The first link loads the page, and the others stay on it.
            for anchor in ["cancel", "reversal", "returned"] {
                browser.go(&format!("{order}#{anchor}")).await;
                browser.shows(&format!("#{anchor} form button")).await;
            }
        })
        .await;
    });
}

#[test]
fn the_erp_is_paused_and_resumed() {
    prove(Dialect::Sqlite, |world| async move {
        let (odoo, relay) = (FakeOdoo::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with_odoo(&world, &odoo).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.click("Connections").await;
            browser.click("Pause…").await;
            browser.fill("Reason", "Odoo is being upgraded.").await;
            browser.click("Pause now").await;
            assert_snapshot!(browser.text_of(".connection:has(.badge.warning) .body > p").await, @"While this connection is paused, messages are queued. They're sent when you resume it.");
            browser.button("Resume").await;
            let order = buy(&shop, "1001", "ABC", "DE").await;
            assert_eq!(relay.step().await, 0);
            browser.go(&order).await;
            assert_snapshot!(browser.text_of("#state .notice.warning").await, @"The ERP connection is paused. The order is saved and will be sent when the connection is resumed. View connections");

            browser.click("View connections").await;
            browser.click("Test").await;
            browser.shows(".notice.good").await;
            assert_eq!(odoo.with(|odoo| odoo.orders.len()), 0);
            browser.click("Resume").await;
            assert_snapshot!(browser.notice().await, @"Resumed.");
            relay.drain(&world).await;
            browser.click("Audit log").await;
            browser.reads("Odoo is being upgraded.").await;
        })
        .await;
        assert_eq!(odoo.with(|odoo| odoo.orders.len()), 1);
        assert_eq!(names(&world), ["pause", "resume"]);
    });
}

#[test]
fn a_read_only_key_can_repair_nothing() {
    prove(Dialect::Sqlite, |world| async move {
        let (odoo, relay) = (FakeOdoo::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with_odoo(&world, &odoo).await;
        let order = buy(&shop, "1001", "TEE-2019", "DE").await;
        relay.drain(&world).await;
        let operation = world.rows("SELECT operation_id FROM orders")[0]["operation_id"].clone();
        let retry = format!(
            "/desk/operations/{}/retry",
            operation.as_str().expect("an id")
        );
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "guest", &["orders:read", "operations:read"])).await;
            let controls = "return document.querySelectorAll(
                'main :is(form[method=post], [type=checkbox], a[href*=address], a[href*=edit])').length";
            for (page, content) in [("/desk/issues", ".issue-text"), (&order, ".issue-text"), ("/desk/connections", ".connection .badge.good")] {
                browser.go(page).await;
                browser.shows(content).await;
                assert_eq!(browser.run(controls).await, json!(0), "{page}");
            }
            // A form that was made by hand is rejected too.
            for path in ["/desk/mappings", &format!("{order}/address"), &retry, "/desk/connections/pause"] {
                let forged = format!(
                    "return fetch('{path}', {{ method: 'post', body: new URLSearchParams({{ key: 'k', source: 'sku:TEE-2019',
                        target: 'TEE', kind: 'shipping', version: 2, city: 'Ulm', connection: 'erp', paused: true }}) }})
                        .then((response) => response.status)"
                );
                assert_eq!(browser.run(&forged).await, json!(403), "{path}");
            }
        })
        .await;
        assert_eq!(
            world.count("audit_log WHERE target_operation_id <> 'security'"),
            0
        );
    });
}
