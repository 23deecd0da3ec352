//! The desk's repairs: mappings, addresses, confirmed retries, bulk actions and pauses.

use insta::assert_snapshot;
use order_service::connections::connection::{Connection, Destination};
use reqwest::Method;
use serde_json::{Value, json};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::http::{Caller, Response};
use support::odoo::{FakeOdoo, OPTIONS};
use support::relay::{
    FAST, ManualRelay, SECRET, create, end_settle_window, order, remote, set, shop_with,
};
use support::snapshot::masked;
use support::world::{TENANT, World};

use super::{VIEW_SCOPES, audited, desk_request, signed_in};

const ALL_SCOPES: &[&str] = &[
    "orders:read",
    "orders:write",
    "operations:read",
    "operations:manage",
];

/// An operator who is signed in.
pub struct Operator {
    browser: Caller,
    cookie: String,
}

impl Operator {
    /// One who may do everything.
    pub async fn new(world: &World) -> Operator {
        Operator::with(world, ALL_SCOPES).await
    }

    pub async fn with(world: &World, scopes: &[&str]) -> Operator {
        let (browser, cookie) = signed_in(world, scopes).await;
        Operator { browser, cookie }
    }

    pub async fn get(&self, path: &str) -> Response {
        desk_request(&self.browser, Method::GET, path, &self.cookie, &[]).await
    }

    pub async fn page(&self, path: &str) -> String {
        self.get(path).await.expect(200).text()
    }

    /// Submits a form under a new key, unless it has one.
    pub async fn post(&self, path: &str, form: &[(&str, &str)]) -> Response {
        let key = uuid::Uuid::new_v4().to_string();
        let form: Vec<_> = form
            .iter()
            .copied()
            .chain([("key", key.as_str())])
            .collect();
        desk_request(&self.browser, Method::POST, path, &self.cookie, &form).await
    }

    pub async fn pause(&self, connection: &str, paused: &str) {
        self.post(
            "/desk/connections/pause",
            &[("connection", connection), ("paused", paused)],
        )
        .await
        .expect(303);
    }
}

/// The values of a page's fields with this name.
pub fn values<'a>(page: &'a str, name: &str) -> Vec<&'a str> {
    let field = format!(r#"name="{name}" value=""#);
    page.split(&field)
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
        .collect()
}

fn connect_odoo(world: &World, odoo: &FakeOdoo, options: &str) {
    set(
        world,
        &Connection {
            options: options.to_owned(),
            ..remote(TENANT, Destination::Erp, "odoo", &odoo.url())
        },
    );
}

async fn buy(shop: &Caller, number: &str, items: &Value) -> String {
    let body = json!({"customerId": "c", "currency": "EUR", "channel": "web", "externalOrderId": number, "items": items});
    shop.post("/v1/orders", number, &body)
        .await
        .expect(201)
        .json()["orderId"]
        .as_str()
        .expect("an id")
        .to_owned()
}

pub fn decisions(world: &World) -> Vec<String> {
    let rows = world.rows("SELECT decision FROM audit_log WHERE target_operation_id <> 'security' ORDER BY created_at");
    rows.iter()
        .map(|row| row["decision"].as_str().expect("text").to_owned())
        .collect()
}

#[db_test(either)]
async fn the_mapping_of_a_variant_or_of_its_sku_covers_no_other_variant(world: World) {
    world.restart(&[FAST[0], SECRET]).await;
    let odoo = FakeOdoo::start();
    let shop = world.shop();
    let relay = ManualRelay::new(&world, &[]);
    connect_odoo(&world, &odoo, OPTIONS);
    let operator = Operator::new(&world).await;
    for source in ["sku:SHIRT", "variant:SHIRT (web#1)", "variant:web#3"] {
        operator
            .post("/desk/mappings", &[("source", source), ("target", "TEE")])
            .await
            .expect(303);
    }
    for (id, sku, status) in [
        ("1", Some("SHIRT"), "confirmed"),
        ("2", Some("SHIRT"), "rejected"),
        ("3", None, "confirmed"),
    ] {
        let items =
            json!([{"sku": sku, "variantId": format!("web#{id}"), "name": "Shirt", "qty": 1}]);
        let order_id = buy(&shop, id, &items).await;
        relay.drain(&world).await;
        assert_eq!(order(&shop, &order_id).await["status"], status, "{id}");
    }
    let page = operator.page("/desk/issues").await;
    assert_snapshot!(html::text(&page, ".group h2"), @"Odoo needs a product for variant 2 of SHIRT 1 issue");

    // The ERP has the code TEE, but the operator has replaced it.
    operator
        .post(
            "/desk/mappings",
            &[("source", "sku:TEE"), ("target", "TEE-NEW")],
        )
        .await
        .expect(303);
    buy(
        &shop,
        "4",
        &json!([{"sku": "TEE", "variantId": "web#4", "qty": 1}]),
    )
    .await;
    relay.drain(&world).await;
    let page = operator.page("/desk/issues").await;
    assert_snapshot!(html::text(&page, ".group h2"), @"
    Odoo needs a product for variant 4 of TEE 1 issue
    Odoo needs a product for variant 2 of SHIRT 1 issue
    ");
}

#[db_test(either)]
async fn a_sku_a_fee_and_a_tax_are_mapped_in_turn(world: World) {
    world.restart(&[FAST[0], SECRET]).await;
    let (odoo, shop, relay) = (
        FakeOdoo::start(),
        world.shop(),
        ManualRelay::new(&world, &[]),
    );
    connect_odoo(&world, &odoo, r#"{"database":"shop"}"#);
    let items = json!([
        {"sku": "TEE/old", "name": "Tee - blue", "qty": 1, "unitPrice": "10", "taxes": [{"rate": 21}]},
        {"kind": "fee", "name": "Wrapping", "qty": 1, "unitPrice": "2", "taxes": [{"rate": 21}]},
    ]);
    let order_id = buy(&shop, "1", &items).await;
    let other = buy(&shop, "2", &json!([{"sku": "NOPE", "qty": 1}])).await;
    let operator = Operator::new(&world).await;

    let mut mapped = Vec::new();
    let mut advice = Vec::new();
    for _ in 0..3 {
        // The open choice of a tax is a conflict, after which a rejection is final only later.
        end_settle_window(&world);
        relay.drain(&world).await;
        let page = operator.page(&format!("/desk/orders/{order_id}")).await;
        advice.push(html::text(&page, ".issue-text"));
        let link = page
            .split('"')
            .find(|part| part.starts_with("/desk/mappings/edit"));
        let link = link.unwrap_or_else(|| panic!("no mapping is offered: {page}"));
        let form = operator.page(link).await;
        assert_snapshot!(html::text(&form, "main button.primary"), @"Save and resend 1 order");
        let source = values(&form, "source")[0];
        let target = match source {
            "sku:TEE/old" => "TEE",
            "line:fee" => "SHIP",
            _ => "21",
        };
        assert!(values(&form, "target").contains(&target), "{form}");
        for _double_click in 0..2 {
            operator
                .post(
                    "/desk/mappings",
                    &[("source", source), ("target", target), ("key", source)],
                )
                .await
                .expect(303);
        }
        mapped.push(source.to_owned());
    }
    relay.drain(&world).await;
    advice.sort();
    assert_snapshot!(advice.join("\n"), @"
    Choose what the ERP uses for 21 % tax. It's safe to retry, and the retry will succeed once you've saved the mapping.
    Choose what the ERP uses for SKU TEE/old. It's safe to retry, and the retry will succeed once you've saved the mapping.
    Choose what the ERP uses for fee lines. It's safe to retry, and the retry will succeed once you've saved the mapping.
    ");
    mapped.sort();
    assert_eq!(mapped, ["line:fee", "sku:TEE/old", "tax:21"]);
    assert_eq!(decisions(&world), ["map", "retry"].repeat(3));
    assert_eq!(
        [
            &order(&shop, &order_id).await["status"],
            &order(&shop, &other).await["status"]
        ],
        ["confirmed", "rejected"]
    );

    // New settings keep the mappings.
    connect_odoo(&world, &odoo, OPTIONS);
    buy(&shop, "3", &items).await;
    relay.drain(&world).await;
    assert_eq!(odoo.with(|odoo| odoo.orders.len()), 2);
    operator
        .post("/desk/mappings", &[("source", "sku:TEE/old")])
        .await
        .expect(303);
    assert_eq!(
        values(&operator.page("/desk/mappings").await, "source"),
        ["line:fee", "tax:21"]
    );
    assert_snapshot!(audited(&operator.page("/desk/audit-log").await), @"
    21 % tax: mapped to 21
    API key: signed in
    Order 1: retried
    SKU TEE/old: mapped to TEE
    SKU TEE/old: mapping to TEE removed
    fee lines: mapped to SHIP
    ");

    let path = format!("/desk/orders/{order_id}/erp");
    let link = desk_request(&operator.browser, Method::GET, &path, &operator.cookie, &[])
        .await
        .expect(303);
    assert_eq!(
        link.header("location"),
        Some(format!("{}odoo/sale.order/1", odoo.url()).as_str())
    );
}

#[db_test(either)]
async fn an_invalid_or_stale_address_is_shown_again_and_changes_nothing(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Reject("no such city")]);
    let (order_id, _) = create(&shop, "1").await;
    relay.drain(&world).await;
    let (operator, path) = (
        Operator::new(&world).await,
        format!("/desk/orders/{order_id}/address"),
    );
    let page = operator.page(&path).await;
    let version = values(&page, "version")[0];
    let form = |country, version| {
        [
            ("formId", "address:shipping"),
            ("back", path.as_str()),
            ("kind", "shipping"),
            ("lastName", "Novak"),
            ("postalCode", "50667"),
            ("city", "Köln"),
            ("lines", "Dom 1\r\n"),
            ("country", country),
            ("version", version),
        ]
    };

    let mut errors = Vec::new();
    for (country, version, status) in [("Germany", version, 400), ("de", "77", 412)] {
        let page = operator
            .post(&path, &form(country, version))
            .await
            .expect(status)
            .text();
        assert_eq!(values(&page, "city"), ["Köln"]);
        errors.push(format!("{status} => {}", html::text(&page, ".notice.bad")));
    }
    assert_snapshot!(errors.join("\n"), @"
    400 => Nothing was changed. Check the 'country' field. This must be an ISO 3166-1 alpha-2 country code, such as SK.
    412 => Nothing was changed. The order changed while you were editing it. Any changes to this address are marked below. Check them, then save again.
    ");
    assert_eq!(
        world.count("audit_log WHERE target_operation_id <> 'security'"),
        0
    );

    operator.post(&path, &form("de", version)).await.expect(303);
    relay.drain(&world).await;
    let sent: Value = serde_json::from_str(&erp.requests("POST")[1].body).expect("it is JSON");
    assert_eq!(
        sent["order"]["shippingAddress"],
        json!({"lastName": "Novak", "lines": ["Dom 1"], "city": "Köln", "postalCode": "50667", "country": "DE"})
    );
    assert_eq!(
        (erp.orders().len(), decisions(&world)),
        (1, vec!["correct address".to_owned()])
    );
    assert!(
        !operator
            .page(&format!("/desk/orders/{order_id}"))
            .await
            .contains("/address"),
        "a webhook ERP takes no changes"
    );
}

#[db_test(either)]
async fn an_address_in_another_country_is_saved_only_after_a_warning_about_the_tax(world: World) {
    let shop = world.shop();
    let body = support::orders::with(&json!({"billingAddress": {"city": "Bonn", "country": "DE"}}));
    let created = shop.post("/v1/orders", "1", &body).await.expect(201).json();
    let order_id = created["orderId"].as_str().expect("an id");
    let operator = Operator::new(&world).await;
    let path = format!("/desk/orders/{order_id}/address");
    let form = |kind, confirmed| {
        [
            ("kind", kind),
            (
                "formId",
                if kind == "billing" {
                    "address:billing"
                } else {
                    "address:shipping"
                },
            ),
            ("lastName", "Novak"),
            ("postalCode", "3011"),
            ("lines", "Marktgasse 1"),
            ("city", "Bern"),
            ("country", "ch"),
            ("version", "1"),
            ("confirmedCountry", confirmed),
        ]
    };

    for (kind, confirmed) in [("billing", ""), ("shipping", ""), ("shipping", "AT")] {
        let page = operator
            .post(&path, &form(kind, confirmed))
            .await
            .expect(200)
            .text();
        let warning = html::select(&page, ".notice.warning").pop().expect(&page);
        assert_snapshot!(html::plain(warning), @"Not saved yet: you're changing the country from DE to CH. The order keeps the tax that the shop charged, which may be wrong for CH. If the tax has to change, correct the address in the shop instead and recalculate the order there.");
        assert_eq!(
            [values(&page, "city"), values(&page, "confirmedCountry")],
            [["Bern"], ["CH"]]
        );
    }
    assert_eq!(
        world.count("audit_log WHERE target_operation_id <> 'security'"),
        0
    );
    operator
        .post(&path, &form("shipping", "CH"))
        .await
        .expect(303);
    assert_eq!(
        order(&shop, order_id).await["shippingAddress"]["country"],
        "CH"
    );
}

#[db_test(either)]
async fn an_unsafe_retry_needs_a_confirmation_and_a_reason(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Cut]);
    let (order_id, operation_id) = create(&shop, "1").await;
    relay.drain(&world).await;
    let operator = Operator::new(&world).await;
    let page = operator.page(&format!("/desk/orders/{order_id}")).await;
    assert!(!page.contains("/address"), "the ERP may have the order");
    let (since, confirmed, reason) = (
        ("since", values(&page, "since")[0]),
        ("confirmed", "yes"),
        ("reason", "checked"),
    );
    let retry = format!("/desk/operations/{operation_id}/retry");
    for form in [
        &[since][..],
        &[since, confirmed],
        &[since, reason],
        &[confirmed, reason],
    ] {
        operator.post(&retry, form).await.expect(400);
    }
    let issues = operator.page("/desk/issues").await;
    for action in ["retry", "close"] {
        let form = [
            ("action", action),
            ("issue", values(&issues, "issue")[0]),
            confirmed,
            reason,
        ];
        let response = operator.post("/desk/issues/apply", &form).await.expect(303);
        assert_eq!(
            response.header("location"),
            Some("/desk/issues?done=partly")
        );
    }
    assert_eq!(
        world.count("audit_log WHERE target_operation_id <> 'security'"),
        0
    );
    operator
        .post(&retry, &[since, confirmed, reason])
        .await
        .expect(303);
    assert_eq!(decisions(&world), ["retry"]);
}

#[db_test(either)]
async fn only_the_selected_issues_are_closed(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    for number in ["1", "2", "3"] {
        erp.script(&[Step::Reject("no")]);
        create(&shop, number).await;
        relay.drain(&world).await;
    }
    let operator = Operator::new(&world).await;
    let list = operator.page("/desk/orders").await;
    assert_snapshot!(html::text(&list, ".flagged .badge"), @"
    Needs attention
    Needs attention
    Needs attention
    ");
    let page = operator.page("/desk/issues").await;
    let tokens = values(&page, "issue");
    let form = [
        ("action", "close"),
        ("issue", tokens[0]),
        ("issue", tokens[2]),
    ];
    let preview = operator.post("/desk/issues", &form).await.expect(200);
    assert_snapshot!(html::text(&preview.text(), "h1"), @"Close 2 issues?");
    operator.post("/desk/issues/apply", &form).await.expect(400);
    operator
        .post(
            "/desk/issues/apply",
            &[&form[..], &[("reason", "test orders")]].concat(),
        )
        .await
        .expect(303);
    assert_eq!(
        values(&operator.page("/desk/issues").await, "issue"),
        [tokens[1]]
    );
    let list = operator.page("/desk/orders").await;
    assert_snapshot!(html::text(&list, ".flagged .badge"), @"Needs attention");
}

#[db_test(either)]
async fn a_waiting_payment_is_an_issue_only_once_its_order_is_closed(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    erp.script(&[Step::Reject("no")]);
    let (order_id, _) = create(&shop, "1").await;
    let payment = json!({"orderId": order_id, "amount": "5", "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    relay.drain(&world).await;
    let operator = Operator::new(&world).await;
    let page = operator.page(&format!("/desk/orders/{order_id}")).await;
    assert_eq!(page.matches("card case").count(), 1, "{page}");
    assert_snapshot!(html::text(&page, "#state .notice.info"), @"A payment or refund is waiting. It will be sent automatically once the ERP has this order.");

    let mut titles = Vec::new();
    for _ in 0..2 {
        let page = operator.page("/desk/issues").await;
        assert_snapshot!(html::text(&page, "h1"), @"1 issue needs attention");
        titles.push(html::text(&page, ".group h2"));
        titles.push(html::text(&page, ".issue-text"));
        let form = [
            ("issue", values(&page, "issue")[0]),
            ("action", "close"),
            ("reason", "a test"),
        ];
        operator.post("/desk/issues/apply", &form).await.expect(303);
    }
    assert_snapshot!(titles.join("\n"), @"
    The ERP rejected the order 1 issue
    The ERP returned 422: no. Fix the problem or ask your administrator for help, then send it again. It's safe to retry.
    A refund needs attention 1 issue
    The customer is owed a refund (5.00 EUR). The order was closed without reaching the ERP. Refund that amount in the shop, unless one of these applies: You've already returned it outside the shop: record that here. The payment was charged back: record the reversal here. The order is being delivered some other way: book the payment in the ERP by hand and choose Done. Record money returned outside the shop Record a chargeback or other reversal
    ");
    let page = operator.page("/desk/issues").await;
    assert_snapshot!(html::text(&page, "h1"), @"Nothing needs attention.");
}

#[db_test(either)]
async fn a_paused_erp_gets_nothing_until_it_is_resumed(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    let operator = Operator::new(&world).await;
    // The unused mail server is no warning.
    let page = operator.page("/desk").await;
    assert_snapshot!(html::text(&page, "h1"), @"Nothing needs attention");
    operator.pause("erp", "true").await;
    let (order_id, _) = create(&shop, "1").await;
    // New settings do not end the pause.
    support::relay::connect(&world, TENANT, &erp, "hold");
    support::relay::make_due(&world);
    assert_eq!((relay.step().await, erp.requests("POST").len()), (0, 0));
    let page = operator.page(&format!("/desk/orders/{order_id}")).await;
    assert_snapshot!(html::text(&page, "#state .notice"), @"The ERP connection is paused. The order is saved and will be sent when the connection is resumed. View connections");
    let page = operator.page("/desk").await;
    assert_snapshot!(html::text(&page, "h1"), @"A connection is paused");
    operator.pause("erp", "false").await;
    assert_eq!((relay.step().await, erp.orders().len()), (1, 1));
    assert_eq!(decisions(&world), ["pause", "resume"]);
    operator
        .post(
            "/desk/connections/pause",
            &[("connection", "mail"), ("paused", "true")],
        )
        .await
        .expect(400);
}

#[db_test(either)]
async fn a_connection_test_reports_the_remote_error(world: World) {
    let odoo = FakeOdoo::start();
    world.shop();
    connect_odoo(&world, &odoo, OPTIONS);
    let mut results = Vec::new();
    for (key, notice) in [(SECRET.1, ".notice.good"), ("wrong", ".notice.bad")] {
        world.restart(&[FAST[0], (SECRET.0, key)]).await;
        let page = Operator::new(&world)
            .await
            .post("/desk/connections", &[("connection", "erp")])
            .await
            .expect(200)
            .text();
        assert!(!page.contains(SECRET.1), "{page}");
        results.push(html::text(&page, &format!("{notice} strong")));
    }
    assert_snapshot!(results.join("\n"), @"
    ERP: the test passed.
    ERP: the test failed.
    ");
}

#[db_test(either)]
async fn a_shipped_order_adds_up_and_cannot_be_cancelled(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    let body = json!({
        "customerId": "c", "currency": "EUR", "totals": {"net": "100", "tax": "19", "gross": "119"},
        "items": [{"lineId": "a", "sku": "ABC", "qty": 2, "total": "100", "taxes": [{"rate": 19, "amount": "19"}]}],
    });
    let order_id = shop.post("/v1/orders", "k", &body).await.expect(201).json()["orderId"].clone();
    let payment = json!({"orderId": order_id, "amount": "100", "currency": "EUR", "method": "card", "reference": "pi_1"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    relay.drain(&world).await;
    let (operator, path) = (
        Operator::new(&world).await,
        format!("/desk/orders/{}", order_id.as_str().expect("an id")),
    );
    assert!(operator.page(&path).await.contains(r#"id="cancel""#));

    let parcel =
        json!({"orderId": order_id, "externalShipmentId": "WH/1", "trackingNumber": "JD01"});
    world
        .caller(TENANT, "erp", &["shipments:write"])
        .post("/v1/shipments", "s", &parcel)
        .await
        .expect(201);
    let page = operator.page(&path).await;
    assert_snapshot!(html::text(&page, ".totals div"), @"
    Net | 100.00 EUR
    Tax | 19.00 EUR
    Total | 119.00 EUR
    Paid | 100.00 EUR
    Outstanding | 19.00 EUR
    ");
    for words in ["card, pi_1", "2 × ABC", "JD01"] {
        assert!(page.contains(words), "{words} is not in {page}");
    }
    assert!(!page.contains(r#"id="cancel""#));
    let list = operator.page("/desk/orders").await;
    assert_snapshot!(masked(html::text(&list, ".orders tbody tr")), @"ord_[id] | c | 119.00 EUR | Shipped | Partly paid | SO-1 | | [time]");
}

#[db_test(either)]
async fn an_issue_shows_old_and_new_values_on_its_order(world: World) {
    let (order_id, _) = create(&world.shop(), "7").await;
    world.database().execute(
        r#"INSERT INTO issues (tenant_id, issue_id, channel, external_order_id, code, subject, params, state, created_at, checked_at)
               SELECT tenant_id, 'iss_1', 'web', '7', 'order_changed', '',
               '{"changes":[{"field":"quantity","line":"Mug","old":"2","new":"3"}]}', 'open', created_at, created_at FROM tenants"#,
    );
    let operator = Operator::new(&world).await;
    for path in ["/desk/issues", &format!("/desk/orders/{order_id}")] {
        let page = operator.page(path).await;
        assert_snapshot!(html::text(&page, ".changes tbody tr"), @"Quantity of Mug | 2 | 3");
        assert!(page.contains("<del>2</del></td><td><ins>3</ins>"), "{page}");
    }
    let list = operator.page("/desk/orders").await;
    assert_snapshot!(html::text(&list, ".flagged .badge"), @"Needs attention");
    operator
        .post("/desk/issues/iss_1/resolve", &[("outcome", "take")])
        .await
        .expect(400);
}

#[db_test(either)]
async fn each_repair_needs_its_scope(world: World) {
    let (order_id, operation_id) = create(&world.shop(), "1").await;
    let guest = Operator::with(&world, VIEW_SCOPES).await;
    let form = [
        ("source", "sku:A"),
        ("target", "B"),
        ("connection", "erp"),
        ("action", "retry"),
        ("kind", "shipping"),
        ("version", "1"),
    ];
    for path in [
        "/desk/mappings",
        "/desk/connections",
        "/desk/connections/pause",
        "/desk/issues",
        "/desk/issues/apply",
        &format!("/desk/orders/{order_id}/address"),
        &format!("/desk/orders/{order_id}/cancel"),
        &format!("/desk/operations/{operation_id}/retry"),
        &format!("/desk/operations/{operation_id}/resolve"),
    ] {
        assert_eq!(guest.post(path, &form).await.status, 403, "{path}");
    }
}
