//! A new request that contradicts itself gets a 400 that names the field.

use std::time::Duration;

use model::order::MAX_LINES;
use order_service::access::api_key::internal;
use order_service::commands::create_order::CreateOrder;
use order_service::commands::create_payment::CreatePayment;
use order_service::commands::from_shop::FromShop;
use order_service::commands::{Command, CommandRequest, Service};
use order_service::db::{Db, Pools};
use order_service::idempotency::key::IdempotencyKey;
use reqwest::Method;
use serde_json::{Value, json};
use support::db_test;
use support::http::{Caller, Response, send};
use support::orders::with;
use support::relay::relay_config;
use support::world::{TENANT, World};

use crate::commands::every_command::client;

const UNSET: &str = "0001-01-01T00:00:00Z";

fn new_key() -> String {
    uuid::Uuid::new_v4().to_string()
}

/// The fields that an error names. None for a success.
fn fields(response: &Response) -> Vec<String> {
    let body = response.json();
    let details = body["details"].as_array().cloned().unwrap_or_default();
    assert_eq!(details.is_empty(), response.status.is_success(), "{body}");

    let pointer = |detail: &Value| detail["pointer"].as_str().unwrap().to_owned();
    details.iter().map(pointer).collect()
}

async fn put(shop: &Caller, id: &str, precondition: &str, order: &Value) -> Response {
    let request = shop.command(Method::PUT, &format!("/v1/orders/{id}"), &new_key(), order);
    send(request.header(precondition, "*")).await
}

fn mugs(taxes: &Value) -> Value {
    json!({"lineId": "1", "sku": "MUG", "qty": 3, "total": "35.70", "taxes": taxes})
}

fn gross(items: &Value, tax: Option<&str>) -> Value {
    with(&json!({"pricesIncludeTax": true, "items": items, "totals": {"tax": tax}}))
}

fn with_untaxed_voucher() -> Value {
    let voucher = json!({"lineId": "2", "kind": "discount", "qty": 1, "total": "-3.57"});
    let taxed = mugs(&json!([{"rate": 19, "amount": "5.70"}]));
    gross(&json!([taxed, voucher]), Some("5.13"))
}

#[db_test(either)]
async fn an_order_is_refused_only_if_it_contradicts_itself(world: World) {
    let taxed = |rate: &str, amount: &str| mugs(&json!([{"rate": rate, "amount": amount}]));
    let vat = taxed("19", "5.70");
    let voucher = |tax| json!({"kind": "discount", "qty": 1, "total": "-3.57", "taxes": [{"rate": 19, "amount": tax}]});
    let child = |sku, qty| json!({"parentLineId": "1", "sku": sku, "qty": qty, "total": 0});
    let compound = mugs(&json!([{"rate": 5, "amount": "1.55"}, {"rate": "9.5", "amount": "3.10"}]));
    let screws =
        json!({"sku": "SCREW", "qty": 300, "total": "9", "taxes": [{"rate": 19, "amount": "3"}]});

    #[rustfmt::skip]
    let rows = [
        (with_untaxed_voucher(), Some("/totals/tax")),
        (gross(&json!([mugs(&json!([{"rate": 19}]))]), Some("5.13")), Some("/totals/tax")),
        (gross(&json!([vat, voucher("-0.57")]), Some("5.13")), None),
        (gross(&json!([vat]), Some("5.71")), None),
        (gross(&json!([mugs(&json!([{"rate": 19}]))]), Some("5.70")), None),
        (gross(&json!([mugs(&json!([]))]), Some("5.70")), None),
        (gross(&json!([mugs(&json!([{"rate": 5}, {"rate": "9.5"}]))]), Some("4.65")), None),

        (gross(&json!([taxed("0.19", "5.70")]), None), Some("/items/0/taxes/0/amount")),
        (gross(&json!([taxed("19", "30")]), None), Some("/items/0/taxes/0/amount")),
        (with(&json!({"items": [taxed("19", "35.70")]})), Some("/items/0/taxes/0/amount")),
        (gross(&json!([vat, voucher("-3")]), None), Some("/items/1/taxes/0/amount")),
        (gross(&json!([compound]), Some("4.65")), None),
        (gross(&json!([taxed("19", "1")]), None), None),
        (gross(&json!([taxed("0", "5.70")]), None), None),
        (gross(&json!([screws]), None), None),

        (gross(&json!([vat, child("MUG", 1)]), None), Some("/items/1/qty")),
        (gross(&json!([vat, child("MUG", 3)]), None), None),
        (gross(&json!([vat, child("SPOON", 1)]), None), None),

        (with(&json!({"placedAt": UNSET})), Some("/placedAt")),
        (with(&json!({"placedAt": "2001-05-01T00:00:00Z"})), None),
    ];

    let shop = client(&world);
    put(&shop, "edited", "If-None-Match", &with(&json!({})))
        .await
        .expect(201);
    for (order, field) in rows {
        for response in [
            shop.post("/v1/orders", &new_key(), &order).await,
            put(&shop, &new_key(), "If-None-Match", &order).await,
            put(&shop, "edited", "If-Match", &order).await,
        ] {
            assert_eq!(fields(&response), Vec::from_iter(field), "{order}");
        }
    }
}

#[db_test(either)]
async fn the_total_tax_may_be_rounded_as_the_shop_states_it(world: World) {
    let line = |qty: u32, total: &str, rate: &str, tax: Option<&str>| json!({"sku": "MUG", "qty": qty, "total": total, "taxes": [{"rate": rate, "amount": tax}]});
    let in_forints = [("4990", "1061"), ("2990", "636"), ("1490", "317")]
        .map(|(total, tax)| line(1, total, "27", Some(tax)));

    // The currency, the lines, a total tax that rounding explains, and one that it doesn't.
    #[rustfmt::skip]
    let rows = [
        ("HUF", json!([line(1, "4990", "27", None)]), "1061", "1063"),
        ("HUF", json!(in_forints), "2013", "2000"),
        ("TWD", json!([line(1, "990", "5", None)]), "47", "50"),
        ("INR", json!([line(1, "999", "18", Some("152.39"))]), "152", "152.11"),
        ("CHF", json!([line(1, "59", "8.1", None)]), "4.40", "4.30"),
        ("EUR", json!([line(100, "99", "19", Some("15.81"))]), "16", "0"),
        ("EUR", json!([line(12, "11.88", "19", Some("1.90"))]), "1.92", "1.99"),
        ("EUR", json!([line(1, "1.19", "19", Some("0.19"))]), "0.20", "0"),
    ];

    let shop = client(&world);
    for (currency, items, rounded, wrong) in rows {
        for (tax, field) in [(rounded, None), (wrong, Some("/totals/tax"))] {
            let mut order = gross(&items, Some(tax));
            order["currency"] = json!(currency);

            let response = shop.post("/v1/orders", &new_key(), &order).await;
            assert_eq!(fields(&response), Vec::from_iter(field), "{order}");
        }
    }
}

#[db_test(either)]
async fn every_business_time_must_be_possible(world: World) {
    let shop = client(&world);
    put(&shop, "o", "If-None-Match", &with(&json!({})))
        .await
        .expect(201);
    let tomorrow = (support::wait::now() + chrono::Days::new(1)).to_rfc3339();

    #[rustfmt::skip]
    let rows = [
        ("POST /v1/payments", "paidAt", json!({"orderId": "o", "reference": "p", "amount": 9, "currency": "RUB", "method": "card"})),
        ("POST /v1/refunds", "refundedAt", json!({"orderId": "o", "amount": 1, "currency": "RUB"})),
        ("POST /v1/reversals", "reversedAt", json!({"orderId": "o", "paymentReference": "p", "reference": "d", "amount": 1})),
        ("POST /v1/shipments", "shippedAt", json!({"orderId": "o", "externalShipmentId": "s"})),
        ("PUT /v1/shipments", "shippedAt", json!({"orderId": "o", "externalShipmentId": "s"})),
    ];
    for (route, field, mut body) in rows {
        let (method, path) = route.split_once(' ').unwrap();

        for time in [
            UNSET,
            "1970-01-01T00:00:00Z",
            "9999-12-31T23:59:59Z",
            &tomorrow,
        ] {
            body[field] = json!(time);
            let response =
                send(shop.command(method.parse().unwrap(), path, &new_key(), &body)).await;

            let expected = (time != tomorrow).then(|| format!("/{field}"));
            assert_eq!(
                fields(&response),
                Vec::from_iter(expected),
                "{route} {time}"
            );
        }
    }

    let level = json!({"onHand": 1, "asOf": UNSET});
    let response = send(shop.command(Method::PUT, "/v1/stock/MUG", "k", &level)).await;
    assert_eq!(fields(&response), ["/asOf"]);
}

#[db_test(either)]
async fn a_shops_report_is_stored_and_an_edit_may_keep_its_contradiction(world: World) {
    let shop = client(&world);
    let mut order = with_untaxed_voucher();
    order["externalOrderId"] = json!("1");
    order["placedAt"] = json!(UNSET);

    // The helper needs an order whose version it can read.
    put(&shop, "other", "If-None-Match", &with(&json!({})))
        .await
        .expect(201);
    support::relay::submit::<FromShop<CreateOrder>>(&world, "other", &order).await;

    let again = shop.post("/v1/orders", "again", &order).await;
    assert_eq!(again.error(), "DuplicateOrder");
    let id = again.json()["orderId"].as_str().unwrap().to_owned();

    order["note"] = json!("Ring twice");
    put(&shop, &id, "If-Match", &order).await.expect(200);

    order["items"][0]["taxes"][0]["rate"] = json!("0.19");
    let edit = put(&shop, &id, "If-Match", &order).await;
    assert_eq!(fields(&edit), ["/items/0/taxes/0/amount"]);
}

/// Stores a command of the client `web` under the key `old`.
async fn store<C: Command + Clone>(world: &World, body: &Value) {
    let config = relay_config(world.database(), &[]);
    let mut db = Db::open(&config.database).unwrap();
    let client = internal::of_client(&mut db, TENANT, &"web".into(), &[C::SPEC.scope]).unwrap();

    let key = IdempotencyKey::from_headers(&[&b"old"[..]]).unwrap();
    let request = CommandRequest {
        body: body.to_string().into(),
        trace_id: "0".repeat(32),
        ..CommandRequest::default()
    };
    let pools = Pools::single(&config.database, Duration::from_secs(10)).unwrap();
    let service = Service::new(&config, &pools);
    service.submit::<C>(&client, &key, request).await.unwrap();
}

#[db_test(either)]
async fn a_stored_key_replays_a_request_that_would_now_be_refused(world: World) {
    let shop = world.caller(TENANT, "web", &["orders:write", "payments:write"]);
    put(&shop, "o", "If-None-Match", &with(&json!({})))
        .await
        .expect(201);

    // A shop's report skips the rules, and is stored like a request to an earlier release.
    let order = with_untaxed_voucher();
    let payment =
        json!({"orderId": "o", "amount": 9, "currency": "RUB", "method": "card", "paidAt": UNSET});
    store::<FromShop<CreateOrder>>(&world, &order).await;
    store::<FromShop<CreatePayment>>(&world, &payment).await;

    for (path, command, body) in [
        ("/v1/orders", "orders.create", order),
        ("/v1/payments", "payments.create", payment),
    ] {
        let query = format!("SELECT response_body FROM operations WHERE command = '{command}'");
        let stored = world.rows(&query).remove(0);

        let replay = shop.post(path, "old", &body).await.expect(201);
        assert_eq!(replay.text(), stored["response_body"].as_str().unwrap());
        shop.post(path, "new", &body).await.expect(400);
    }
}

#[db_test(either)]
async fn a_duplicate_order_lists_the_fields_that_differ(world: World) {
    let shop = client(&world);
    let order = |customer| with(&json!({"externalOrderId": "1", "customerId": customer}));
    shop.post("/v1/orders", "first", &order("anna"))
        .await
        .expect(201);

    let repeat = shop.post("/v1/orders", "repeat", &order("anna")).await;
    assert_eq!(repeat.error(), "DuplicateOrder");
    assert!(
        repeat.json()["details"]
            .as_array()
            .is_none_or(Vec::is_empty)
    );

    let other = shop.post("/v1/orders", "other", &order("ben")).await;
    assert_eq!(other.error(), "DuplicateOrder");
    assert_eq!(fields(&other), ["/customerId"]);
}

#[db_test]
async fn the_longest_order_is_accepted_and_a_longer_one_is_told_the_limit(world: World) {
    let shop = client(&world);
    let order = |lines: usize| {
        let line =
            |id: usize| json!({"lineId": id.to_string(), "sku": format!("SKU-{id}"), "qty": 1});
        with(&json!({"items": (0..lines).map(line).collect::<Vec<_>>()}))
    };

    put(&shop, "long", "If-None-Match", &order(MAX_LINES))
        .await
        .expect(201);
    put(&shop, "long", "If-Match", &order(1)).await.expect(200);

    let refused = shop
        .post("/v1/orders", "longer", &order(MAX_LINES + 1))
        .await;
    assert_eq!(fields(&refused), ["/items"]);
    assert!(refused.text().contains(&MAX_LINES.to_string()));
}
