//! Operator workflows: find an order, read its issue, retry or resolve it, and see the result.

use insta::assert_snapshot;
use serde_json::{Value, json};

use super::browser::{Browser, browse};
use support::database::Dialect;
use support::erp::{FakeErp, Step};
use support::http::Caller;
use support::relay::{ManualRelay, create, shop_with};
use support::world::{TENANT, World, prove};

/// The scopes of a person who decides.
pub const SCOPES: &[&str] = &[
    "orders:read",
    "orders:write",
    "operations:read",
    "operations:manage",
];

/// Selects the sentence that says where an order is.
pub const HEADLINE: &str = "#state .titled + p";

/// Selects the status badge of an order that the ERP has.
const CONFIRMED: &str = "#state .badge.good:first-child";

pub fn key_of(world: &World, person: &str, scopes: &[&str]) -> String {
    world
        .caller(TENANT, person, scopes)
        .api_key()
        .expect("it was just made")
        .to_owned()
}

/// An order of this customer, with this number. It is the only one with this e-mail address.
async fn order_of(shop: &Caller, number: &str, name: &str, email: &str) {
    let body = json!({
        "customer": {"name": name, "email": email}, "items": [{"sku": "ABC", "qty": 2}], "currency": "EUR",
        "channel": "web", "externalOrderId": format!("x{number}"), "externalOrderNumber": number
    });
    shop.post("/v1/orders", email, &body).await.expect(201);
}

pub fn decisions(world: &World) -> Vec<Value> {
    world.rows("SELECT client_id, decision, reason FROM audit_log WHERE target_operation_id <> 'security' ORDER BY created_at")
}

#[test]
fn an_order_is_found_by_email_and_retried() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (
            FakeErp::start(),
            ManualRelay::new(&world, &[("ORDERS_RETRY_ATTEMPTS", "1")]),
        );
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[Step::Status(503)]);
        order_of(&shop, "1042", "Jana Novak", "jana@example.org").await;
        relay.drain(&world).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            assert_eq!(browser.text_of("#count").await, "1");
            browser.search("Jana@Example.org").await;
            browser.reads_in("#state h1", "1042").await;
            assert_snapshot!(browser.text_of(".case .issue-text p + p").await, @"It didn't arrive. Once the problem is fixed, choose Retry. It's safe to retry.");
            browser
                .fill("Reason for retrying", "The ERP is back.")
                .await;
            browser.click("Retry").await;
            assert_snapshot!(browser.notice().await, @"Retry scheduled. This page updates automatically.");
            relay.drain(&world).await;
            // The page renews itself.
            browser.shows(CONFIRMED).await;
            browser.reads("The ERP is back.").await;
        })
        .await;
        assert_eq!(
            decisions(&world),
            [json!({"client_id": "anna", "decision": "retry", "reason": "The ERP is back."})]
        );
        assert_eq!(erp.requests("POST").len(), 2);
    });
}

#[test]
fn manual_resolution_is_recorded_in_the_audit_log() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[Step::AcceptThenCut]);
        order_of(&shop, "1042", "Jana Novak", "jana@example.org").await;
        relay.drain(&world).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.click("View issues").await;
            assert_snapshot!(browser.text_of("#issues .state .badge").await, @"Check first");
            browser.click("1042").await;
            assert_snapshot!(browser.text_of(".case .issue-text p").await, @"It may have arrived, so a retry could create a duplicate. Check the ERP first.");
            browser.fill("ERP reference", "SO-77").await;
            browser
                .fill("How did you verify it?", "I saw it there.")
                .await;
            browser.click("Mark as delivered").await;
            browser.reads_in(HEADLINE, "SO-77").await;
            browser.click("Audit log").await;
            browser.reads("I saw it there.").await;
            browser.reads("anna").await;
            // The ERP's number finds it, too.
            browser.search("SO-77").await;
            browser.reads_in("#state h1", "1042").await;
        })
        .await;
        assert_eq!(erp.requests("POST").len(), 1, "nothing was sent again");
    });
}

#[test]
fn rejected_orders_can_be_resent_or_closed() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[
            Step::Reject("there is no product ABC"),
            Step::Reject("there is no product ABC"),
        ]);
        for number in ["1", "2"] {
            order_of(
                &shop,
                number,
                "Jana Novak",
                &format!("{number}@example.org"),
            )
            .await;
            relay.drain(&world).await;
        }
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.search("1@example.org").await;
            browser.reads("there is no product ABC").await;
            browser.click("Resend").await;
            assert_snapshot!(browser.notice().await, @"Retry scheduled. This page updates automatically.");
            relay.drain(&world).await;
            browser.shows(CONFIRMED).await;
            browser.search("2@example.org").await;
            browser.click("Close the order…").await;
            browser
                .fill("Reason for closing", "The customer bought it elsewhere.")
                .await;
            browser.click("Close order").await;
            browser
                .shows("#state + #cases:not(:has(.case)) + .columns")
                .await;
            assert_snapshot!(browser.text_of(HEADLINE).await, @"Not in the ERP: delivery was abandoned · Unpaid · Not shipped");
            browser.go("/desk/issues").await;
            browser.shows("#issues .empty.good").await;
            browser.click("Audit log").await;
            browser.reads("The customer bought it elsewhere.").await;
        })
        .await;
    });
}

#[test]
fn bulk_retry_covers_safe_cases_and_is_idempotent() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (
            FakeErp::start(),
            ManualRelay::new(&world, &[("ORDERS_RETRY_ATTEMPTS", "1")]),
        );
        let shop = shop_with(&world, &erp, "hold");
        for (number, step) in [
            ("1", Step::Status(503)),
            ("2", Step::Status(503)),
            ("3", Step::AcceptThenCut),
        ] {
            erp.script(&[step]);
            create(&shop, number).await;
            relay.drain(&world).await;
        }
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.go("/desk/issues").await;
            browser.is_complete().await;
            browser.run("document.querySelectorAll('.all').forEach((group) => group.click())").await;
            browser.reads_in("#selected", "3").await;
            browser.click("Retry selected").await;
            assert_snapshot!(browser.text_of("main:has([action$=apply]) h1").await, @"Retry 2 issues?");
            assert_snapshot!(browser.text_of(".cause strong").await, @"It may have arrived, so a retry could create a duplicate.");
            browser.fill("Reason for retrying", "It is up.").await;
            // Two requests for one decision, as a double click makes them.
            let twice = "const form = document.querySelector('main form');
                const send = () => fetch(form.getAttribute('action'), { method: 'post', body: new URLSearchParams(new FormData(form)) });
                return Promise.all([send(), send()]).then((all) => all.map((answer) => answer.status));";
            assert_eq!(browser.run(twice).await, json!([200, 200]));
            browser.go("/desk/issues").await;
            assert_eq!(browser.text_of("#count").await, "1");
        })
        .await;
        let one = json!({"client_id": "anna", "decision": "retry", "reason": "It is up."});
        assert_eq!(decisions(&world), [one.clone(), one]);
    });
}

/// In Auckland an order of noon in UTC is one of the next day, but not for a tenant in UTC.
#[test]
fn date_filters_ignore_the_browsers_time_zone() {
    prove(Dialect::Sqlite, |world| async move {
        order_of(&world.shop(), "1", "Jana", "jana@customer.example").await;
        world
            .database()
            .execute("UPDATE orders SET created_at = '2026-12-17 12:30:00'");
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            browser.is_in("Pacific/Auckland").await;
            for (day, result) in [("2026-12-18", ".empty"), ("2026-12-17", "tbody tr")] {
                browser.go("/desk/orders").await;
                let script = format!(
                    "const form = document.getElementById('filters'); form.from.value = form.to.value = '{day}'"
                );
                browser.run(&script).await;
                browser.click("Filter").await;
                // Only a filtered page has the link that clears the filters.
                browser.shows(&format!("#filter-fold:has(a) + #orders {result}")).await;
                assert_eq!(browser.run("return document.querySelector('[name=from]').value").await, json!(day));
            }

            // An export has the filters as they are on the screen, submitted or not.
            let export = "const form = document.getElementById('filters'); form.to.value = '2026-12-16';
                const button = document.querySelector('[formaction$=csv]');
                return fetch(`${button.formAction}?${new URLSearchParams(new FormData(button.form))}`)
                    .then((response) => response.text()).then((table) => table.trim().split('\\n').length)";
            assert_eq!(browser.run(export).await, json!(1));
        })
        .await;
    });
}

#[test]
fn external_text_is_escaped() {
    prove(Dialect::Sqlite, |world| async move {
        let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
        let shop = shop_with(&world, &erp, "hold");
        erp.script(&[Step::Reject("<script>document.title = 'taken'</script>")]);
        order_of(
            &shop,
            "<img src=x onerror=alert(1)>",
            "=<script>document.title = 'taken'</script>",
            "x@example.org",
        )
        .await;
        relay.drain(&world).await;
        browse(world.address(), async |browser: &Browser| {
            browser.sign_in(&key_of(&world, "anna", SCOPES)).await;
            for page in ["/desk/issues", "/desk/orders"] {
                browser.go(page).await;
                browser
                    .reads("=<script>document.title = 'taken'</script>")
                    .await;
                browser.reads("<img src=x onerror=alert(1)>").await;
                assert_ne!(browser.run("return document.title").await, "taken");
            }
            browser.click("<img src=x").await;
            browser
                .reads("<script>document.title = 'taken'</script>")
                .await;
            let cells = "return fetch('/desk/orders.csv').then((answer) => answer.text())";
            let table = browser.run(cells).await;
            assert!(
                table
                    .as_str()
                    .expect("it is text")
                    .contains("\"'=<script>document.title"),
                "{table}"
            );
        })
        .await;
    });
}
