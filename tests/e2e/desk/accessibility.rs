//! Accessibility and usability: colour schemes, small screens, keyboard use and auto-refresh.

use serde_json::json;
use thirtyfour::prelude::*;

use super::browser::{Browser, browse};
use support::database::Dialect;
use support::erp::{FakeErp, Step};
use support::relay::{ManualRelay, create, shop_with};
use support::world::prove;

#[test]
fn every_page_is_accessible() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[Step::Accept, Step::Cut]);
        create(&shop, "1").await;
        let (order_id, _) = create(&shop, "2").await;
        relay.drain(&world).await;
        let order = format!("/desk/orders/{order_id}");
        let pages =
            ["/desk", "/desk/stuck", "/desk/stuck/retry", "/desk/orders", &order, "/desk/journal", "/desk/nothing"];
        browse(world.address(), async |browser: &Browser| {
            browser.go("/desk/sign-in").await;
            assert_eq!(browser.accessibility_violations().await, Vec::<String>::new(), "the sign-in");
            browser.sign_in(shop.api_key().expect("it has one")).await;
            browser.reads("Orders by channel").await;
            for (scheme, width) in [("light", 1280), ("dark", 390)] {
                browser.prefers(scheme).await;
                browser.driver.set_window_rect(0, 0, width, 900).await.expect("a window has a size");
                for page in pages {
                    browser.go(page).await;
                    assert_eq!(browser.accessibility_violations().await, Vec::<String>::new(), "{page} in {scheme}");
                    let too_wide = "return document.documentElement.scrollWidth - document.documentElement.clientWidth";
                    assert_eq!(browser.run(too_wide).await, json!(0), "{page} at {width} pixels");
                }
            }
        })
        .await;
    });
}

#[test]
fn auto_refresh_preserves_user_input() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[Step::Cut]);
        let (order_id, _) = create(&shop, "1").await;
        relay.drain(&world).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(shop.api_key().expect("it has one")).await;
            browser.go(&format!("/desk/orders/{order_id}")).await;
            browser.fill("Reason for retrying", "half a sen").await;
            // Something changes elsewhere, and the list of what happened shows it.
            let body = json!({"orderId": order_id, "amount": "1", "currency": "EUR", "method": "card"});
            shop.post("/v1/payments", "p1", &body).await.expect(201);
            browser.reads("Paid: 1.00 EUR").await;
            let typed = browser.run("return document.querySelector('[name=reason]').value").await;
            assert_eq!(typed, "half a sen");
        })
        .await;
    });
}

#[test]
fn a_failed_refresh_shows_a_warning() {
    prove(Dialect::Sqlite, |world| async move {
        let erp = FakeErp::start();
        let shop = shop_with(&world, &erp, "hold");
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(shop.api_key().expect("it has one")).await;
            browser.reads("Orders by channel").await;
            let line =
                async || browser.run("return refresh().then(() => document.getElementById('stale').innerText)").await;
            world.database().execute("ALTER TABLE desk_sessions RENAME TO away");
            browser.reads("It could not be refreshed").await;
            world.database().execute("ALTER TABLE away RENAME TO desk_sessions");
            assert_eq!(line().await, "");
            let of_a_proxy = "const own = fetch; fetch = async () => new Response('Back soon'); \
                return refresh().then(() => { fetch = own; return document.querySelector('main').innerText })";
            let shown = browser.run(of_a_proxy).await.to_string();
            assert!(shown.contains("could not be refreshed") && shown.contains("Orders by channel"), "{shown}");
            world.database().execute("DELETE FROM desk_sessions");
            assert!(line().await.as_str().is_some_and(|line| line.ends_with("and sign in.")));
        })
        .await;
    });
}

#[test]
fn keyboard_shortcuts_work() {
    prove(Dialect::Sqlite, |world| async move {
        let erp = FakeErp::start();
        let shop = shop_with(&world, &erp, "hold");
        let (order_id, _) = create(&shop, "1").await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(shop.api_key().expect("it has one")).await;
            browser.reads("Orders by channel").await;
            let press = async |keys: TypingData| {
                browser.is_complete().await;
                browser.driver.action_chain().send_keys(keys).perform().await.expect("there is a keyboard");
            };
            press("?".into()).await;
            browser.reads("Find an order").await;
            press(String::new() + Key::Escape).await;
            press("4".into()).await;
            browser.reads("Audit log of operator decisions").await;
            press("/".into()).await;
            press(order_id + Key::Enter).await;
            browser.reads("Order details").await;
        })
        .await;
    });
}
