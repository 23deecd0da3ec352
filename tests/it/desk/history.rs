//! An order's history at the desk, the page of a message, and what must never appear on either.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use serde_json::json;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::orders::with;
use support::process;
use support::relay::{FAST, ManualRelay, SECRET, create, remote, set, shop_with};
use support::snapshot::masked;
use support::wait::eventually;
use support::world::{TENANT, World};

use super::balance::assert_shows;
use super::page_at;
use super::repairs::Operator;

/// The path of the page of the only order's first export.
pub fn page_of_export(world: &World) -> String {
    let rows = world.rows("SELECT message_id FROM outbox WHERE kind = 'order.created'");
    let message_id = rows[0]["message_id"].as_str().expect("an id");
    format!("/desk/messages/{message_id}")
}

#[db_test]
async fn retries_that_healed_are_one_entry_which_leads_to_each_attempt(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Status(503), Step::Status(503)]);
    let (order_id, _) = create(&shop, "1").await;
    let order_page = format!("/desk/orders/{order_id}");

    let page = page_at(&world, &order_page).await;
    assert_snapshot!(masked(html::text(&page, "#history li")), @"
    Order received by shop [time]
    Waiting to send the order to the ERP View the message [time]
    ");
    assert_shows(&page, &[&page_of_export(&world)]);

    relay.step().await;
    let page = page_at(&world, &order_page).await;
    assert_snapshot!(masked(html::text(&page, "#history li.retrying")), @"Sending the order to the ERP View the message The ERP returned 503: the ERP's own words. [time]");

    relay.drain(&world).await;
    let page = page_at(&world, &order_page).await;
    assert_snapshot!(masked(html::text(&page, "#history li")), @"
    Order received by shop [time]
    The ERP received the order View the message After 3 attempts. [time]
    ");
    assert_shows(&page, &[&page_of_export(&world)]);
    assert_eq!(page.matches("/desk/messages/").count(), 1, "{page}");
    assert!(!page.contains(r#"class="failed""#), "{page}");

    let page = page_at(&world, &page_of_export(&world)).await;
    assert_snapshot!(masked(html::text(&page, ".attempts li")), @"
    Attempt 3 Delivered Accepted by the ERP. [time]
    Attempt 2 Unavailable The ERP returned 503: the ERP's own words. [time]
    Attempt 1 Unavailable The ERP returned 503: the ERP's own words. [time]
    ");
    assert_shows(&page, &["order.created", "cus_123"]);
    assert!(!page.contains(&erp.url()), "{page}");
}

#[db_test(either)]
async fn erase_covers_the_page_of_a_message(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Reject("Zuzana is blocked")]);
    let order = with(&json!({"customer": {"name": "Zuzana Novak"}}));
    let created = shop
        .post("/v1/orders", "k", &order)
        .await
        .expect(201)
        .json();
    let [order_id, operation_id] =
        ["orderId", "operationId"].map(|name| created[name].as_str().expect("an id"));
    relay.drain(&world).await;
    let order_page = format!("/desk/orders/{order_id}");
    let page = page_at(&world, &order_page).await;
    assert_snapshot!(html::text(&page, "#history .failed strong"), @"The ERP rejected the order");
    assert_shows(
        &page_at(&world, "/desk/issues").await,
        &["Zuzana is blocked.</strong></p>"],
    );

    let clerk = world.caller(TENANT, "clerk", &["operations:manage"]);
    let retried = clerk
        .post(
            &format!("/v1/operations/{operation_id}/retry"),
            "again",
            &json!({}),
        )
        .await;
    assert!(retried.status.is_success(), "{}", retried.text());
    relay.drain(&world).await;
    assert!(
        !page_at(&world, &order_page)
            .await
            .contains(r#"class="failed""#),
        "the resent order has arrived"
    );
    assert_shows(
        &page_at(&world, &page_of_export(&world)).await,
        &["Zuzana is blocked", "Zuzana Novak"],
    );

    let erase = [
        "erase", "--tenant", "acme", "--order", order_id, "--reason", "asked",
    ];
    let output = process::run(world.database().url(), &erase, &[]);
    assert!(output.status.success(), "{output:?}");

    let page = page_at(&world, &page_of_export(&world)).await;
    assert_snapshot!(html::text(&page, "#message .notice"), @"The order's personal data was erased [time], along with the content and error details of the messages that it had at the time.");
    assert_snapshot!(masked(html::text(&page, ".attempts li")), @"Attempt 1 Rejected [time]");
    assert!(!page.contains("Zuzana"), "{page}");
    assert!(!page_at(&world, &order_page).await.contains("Zuzana"));
}

#[db_test(either)]
async fn a_token_in_the_url_of_the_erp_is_not_stored_with_an_error(world: World) {
    let (erp, shop) = (FakeErp::start(), world.shop());
    let url = format!("{}?code=token-4f9c2e71d0", erp.url());
    support::relay::connect_to(&world, TENANT, &url, "hold");
    erp.script(&[Step::Reject("Cannot POST /orders?code=token-4f9c2e71d0")]);
    create(&shop, "1").await;
    ManualRelay::new(&world, &[]).drain(&world).await;

    assert_shows(
        &page_at(&world, &page_of_export(&world)).await,
        &["?code=[redacted]"],
    );
    let rows = world.database().everything().into_values().flatten();
    assert_eq!(
        rows.filter(|row| row.contains("4f9c2e71d0")).count(),
        1,
        "only the connection has its URL"
    );
}

#[db_test(either)]
async fn a_secret_that_the_erp_echoes_is_neither_shown_nor_stored_nor_logged(world: World) {
    const GATEWAY: (&str, &str) = ("ORDERS_SECRET_GATEWAY", "Bearer k3y+of/the=gateway");
    let echoes = [
        SECRET.1.to_owned(),
        "k3y+of/the=gateway".to_owned(),
        "k3y%2Bof%2Fthe%3Dgateway".to_owned(),
        STANDARD.encode("ab:k3y+of/the=gateway"),
    ];
    let erp = FakeErp::start();
    erp.script(&[Step::Reject(
        format!("not accepted: {}", echoes.join(" ")).leak(),
    )]);

    let shop = world.shop();
    let options = json!({"unknownOutcome": "hold", "headers": [{"name": "Authorization", "variable": GATEWAY.0}]});
    set(
        &world,
        &Connection {
            options: options.to_string(),
            ..remote(TENANT, Destination::Erp, "webhook", &erp.url())
        },
    );
    let (order_id, _) = create(&shop, "1").await;

    // The real program delivers the order, so that there is a log to search.
    world.stop().await;
    let service = world.process(
        &[
            &FAST[..],
            &[
                SECRET,
                GATEWAY,
                ("ORDERS_RELAY", "on"),
                ("RUST_LOG", "debug"),
            ],
        ]
        .concat(),
    );
    let is_rejected = async || (world.count("orders WHERE status = 'rejected'") == 1).then_some(());
    eventually(Duration::from_mins(2), "the rejection", is_rejected).await;
    let (_, log) = service.terminate();
    world.restart(&[]).await;

    let message_page = page_at(&world, &page_of_export(&world)).await;
    assert_shows(
        &message_page,
        &["not accepted: [redacted] [redacted] [redacted] YWI6[redacted]"],
    );

    let mut places = vec![
        log,
        message_page,
        format!("{:?}", world.database().everything()),
    ];
    for path in [
        "/desk",
        "/desk/issues",
        "/desk/connections",
        &format!("/desk/orders/{order_id}"),
    ] {
        places.push(page_at(&world, path).await);
    }
    for place in places {
        assert!(
            !echoes.iter().any(|echo| place.contains(echo.as_str())),
            "{place}"
        );
    }
}

#[db_test]
async fn the_page_has_a_guests_name_a_cancellations_reason_and_a_parcels_date(world: World) {
    let shop = world.caller(TENANT, "shop", &["orders:write", "shipments:write"]);
    let operator = Operator::new(&world).await;
    let order = json!({
        "customer": {"email": "jana@customer.example"}, "currency": "EUR",
        "billingAddress": {"firstName": "Jana", "lastName": "Novak"},
        "items": [{"lineId": "1", "sku": "MUG", "qty": 1}],
    });
    support::relay::connect_sandbox(&world, TENANT);
    let mut ids = Vec::new();
    for key in ["cancelled", "shipped"] {
        let made = shop
            .post("/v1/orders", key, &order)
            .await
            .expect(201)
            .json();
        ids.push(made["orderId"].as_str().expect("an ID").to_owned());
    }
    ManualRelay::new(&world, &[]).drain(&world).await;

    let list = operator.page("/desk/orders").await;
    assert_eq!(list.matches("<td>Jana Novak</td>").count(), 2, "{list}");

    let path = format!("/desk/orders/{}", ids[0]);
    assert!(html::text(&operator.page(&path).await, "#unpaid").contains("mark the order as paid"));
    let reason = [("reason", "Ordered twice.")];
    operator
        .post(&format!("{path}/cancel"), &reason)
        .await
        .expect(303);
    let page = operator.page(&path).await;
    assert!(
        html::text(&page, "#history li")
            .contains("Cancellation requested by anna Reason: Ordered twice."),
        "{page}"
    );
    assert_eq!(html::select(&page, "#unpaid"), [""; 0]);

    let parcel =
        json!({"orderId": ids[1], "externalShipmentId": "1", "shippedAt": "2026-03-02T10:00:00Z"});
    shop.post("/v1/shipments", "s", &parcel).await.expect(201);
    let page = operator.page(&format!("/desk/orders/{}", ids[1])).await;
    assert!(page.contains(">2 Mar 2026<"), "{page}");
}
