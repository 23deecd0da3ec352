//! A form acts on what its page has shown, and a refused one leads back to that page.

use insta::assert_snapshot;
use reqwest::Method;
use serde_json::json;
use support::checks::{check, exported};
use support::db_test;
use support::html;
use support::http::{Caller, Response};
use support::relay::{ManualRelay, connect_sandbox, order};
use support::world::{TENANT, World};

use super::desk_request;
use super::repairs::{Operator, values};

/// An order of 30.00 EUR in the sandbox, of which `paid` is paid. Returns its shop and id.
pub async fn paid_order(world: &World, paid: u32) -> (Caller, String) {
    let scopes = [
        "orders:write",
        "orders:read",
        "payments:write",
        "shipments:write",
    ];
    let shop = world.caller(TENANT, "shop", &scopes);
    connect_sandbox(world, TENANT);
    let body = json!({
        "customerId": "c", "currency": "EUR", "pricesIncludeTax": true, "placedAt": "2026-03-02T09:00:00Z",
        "items": [{"lineId": "1", "sku": "MUG", "qty": 3, "total": 30}], "totals": {"gross": 30},
    });
    let made = shop.post("/v1/orders", "k", &body).await.expect(201).json();
    let payment =
        json!({"orderId": made["orderId"], "amount": paid, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    ManualRelay::new(world, &[]).drain(world).await;
    (shop, made["orderId"].as_str().expect("an id").to_owned())
}

/// Submits the only form within `part` as a browser would, with this input.
pub async fn submit(operator: &Operator, part: &str, input: &[(&str, &str)]) -> Response {
    let attribute = |rest| str::split(rest, '"').next().unwrap_or_default();
    let action = attribute(part.split(r#"action=""#).nth(1).expect(part));
    let mut fields = input.to_vec();
    for name in part.split(r#" name=""#).skip(1).map(attribute) {
        fields.extend(values(part, name).first().map(|value| (name, *value)));
    }
    operator.post(action, &fields).await
}

pub fn part<'a>(page: &'a str, selector: &str) -> &'a str {
    html::select(page, selector).first().expect(page)
}

#[db_test(either)]
async fn money_is_reviewed_and_then_recorded_with_its_date(world: World) {
    let (shop, order_id) = paid_order(&world, 10).await;
    let operator = Operator::new(&world).await;
    let path = format!("/desk/orders/{order_id}");
    let page = operator.page(&path).await;

    let mut refusals = Vec::new();
    for (amount, date, status) in [
        ("1.200", "2026-03-02", 400),
        ("12,50 $", "2026-03-02", 400),
        ("1,2345", "2026-03-02", 400),
        ("5", "0026-03-02", 400),
        ("5", "2999-03-02", 400),
        ("21", "2026-03-02", 409),
    ] {
        let input = [("amount", amount), ("date", date), ("method", "card")];
        let again = submit(&operator, part(&page, "#payment"), &input).await;
        let again = again.expect(status).text();
        assert!(again.contains(r#"<details id="payment" open>"#), "{again}");
        assert_eq!(
            [values(&again, "amount")[0], values(&again, "date")[0]],
            [amount, date]
        );
        refusals.push(html::text(&again, "#refusal"));
    }
    assert_snapshot!(refusals.join("\n"), @"
    Nothing was changed. '1.200' can mean two amounts. Enter either 1200 or 1.2.
    Nothing was changed. '12,50 $' isn't an amount in the order's currency. Enter one such as 12.50 or 12,50.
    Nothing was changed. 1.2345 has too many decimals. EUR has 2.
    Nothing was changed. Enter the date on which the money moved, with a four-digit year. It can't be in the future.
    Nothing was changed. Enter the date on which the money moved, with a four-digit year. It can't be in the future.
    Nothing was changed. Only 20.00 EUR of the order's total is unpaid.
    ");

    let input = [
        ("amount", "12,50 €"),
        ("date", "2026-03-02"),
        ("method", "card"),
    ];
    let review = submit(&operator, part(&page, "#payment"), &input).await;
    let review = review.expect(200).text();
    assert_snapshot!(html::text(&review, "#review"), @"Amount | 12.50 EUR Date | 2 March 2026 Method | card 7.50 EUR will be left for the customer to pay. The payment is sent to the ERP. This cannot be undone. Record 12.50 EUR Back");
    assert_eq!(world.count("payments"), 1);

    for _double_click in 0..2 {
        let done = submit(&operator, part(&review, ".columns"), &[])
            .await
            .expect(303);
        let page = operator
            .page(done.header("location").expect("a page"))
            .await;
        assert!(html::text(&page, "#done").starts_with("Recorded 12.50 EUR."));
        assert!(page.contains(">2 Mar 2026<"), "{page}");
    }
    assert_eq!(
        world.count("payments WHERE document LIKE '%2026-03-02T12:00:00%'"),
        1
    );
    assert_eq!(order(&shop, &order_id).await["balance"]["paid"], "22.5");
}

#[db_test(either)]
async fn the_review_says_whether_a_refund_cancels_the_order(world: World) {
    let (shop, order_id) = paid_order(&world, 30).await;
    let operator = Operator::new(&world).await;
    let page = operator.page(&format!("/desk/orders/{order_id}")).await;
    let review = async |form: &str, amount: &str| {
        let input = [
            ("amount", amount),
            ("date", "2026-03-02"),
            ("method", "bank"),
            ("reference", "r"),
        ];
        submit(&operator, part(&page, form), &input)
            .await
            .expect(200)
            .text()
    };

    assert_snapshot!(html::text(&review("#reversal", "30").await, "#review li"), @"
    30.00 EUR will be left for the customer to pay.
    Unshipped goods won't ship.
    The payment reversal is sent to the ERP.
    A new issue opens: A payment was reversed, so the customer owes money again (30.00 EUR).
    This cannot be undone.
    ");
    assert!(!review("#returned", "29,99").await.contains("cancel"));
    let full = review("#returned", "30").await;
    assert_snapshot!(html::text(&full, "#review"), @"Amount | 30.00 EUR Date | 2 March 2026 Method | bank Reference | r This also cancels the order, because it's refunded in full and nothing has shipped. 30.00 EUR gets a credit note. Unshipped goods won't ship. The cancellation is sent to the ERP. The refund is sent to the ERP. This cannot be undone. Record 30.00 EUR and cancel the order Back");

    submit(&operator, part(&full, ".columns"), &[])
        .await
        .expect(303);
    assert_eq!(order(&shop, &order_id).await["status"], "cancelling");
    assert_eq!(
        world.count("refunds WHERE document LIKE '%2026-03-02T12:00:00%'"),
        1
    );
}

#[db_test]
async fn a_form_does_nothing_to_an_order_that_has_changed(world: World) {
    let (shop, order_id) = paid_order(&world, 30).await;
    let operator = Operator::new(&world).await;
    let page = operator.page(&format!("/desk/orders/{order_id}")).await;
    let review = submit(
        &operator,
        part(&page, "#returned"),
        &[("amount", "5"), ("method", "bank")],
    )
    .await;
    let review = review.expect(200).text();

    let blank = submit(&operator, part(&page, "#cancel"), &[("reason", "  ")]).await;
    blank.expect(400);

    let parcel = json!({"orderId": order_id, "externalShipmentId": "1"});
    shop.post("/v1/shipments", "s", &parcel).await.expect(201);
    for form in [part(&page, "#cancel"), part(&review, ".columns")] {
        let again = submit(&operator, form, &[("reason", "Asked.")]).await;
        let again = again.expect(412).text();
        assert!(
            html::text(&again, "#refusal")
                .starts_with("Nothing was changed. The order has changed")
        );
        assert_eq!(html::text(&again, ".badges .badge"), "Shipped");
    }
    assert_eq!(order(&shop, &order_id).await["status"], "confirmed");
    assert_eq!(world.count("refunds"), 0);
}

#[db_test]
async fn a_rejected_order_that_has_since_been_paid_is_not_closed(world: World) {
    let shop = world.caller(TENANT, "shop", &["orders:write", "payments:write"]);
    connect_sandbox(&world, TENANT);
    let body = json!({"currency": "EUR", "extensions": {"sandbox.fault": "reject"}});
    let body = support::orders::with(&body);
    let made = shop.post("/v1/orders", "k", &body).await.expect(201).json();
    let order_id = made["orderId"].as_str().expect("an id");
    ManualRelay::new(&world, &[]).drain(&world).await;

    let operator = Operator::new(&world).await;
    let path = format!("/desk/orders/{order_id}");
    let page = operator.page(&path).await;
    let payment = json!({"orderId": order_id, "amount": 5, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);

    let input = [("reason", "Never paid."), ("erpReference", "SO-1")];
    let forms = html::select(&page, "#cases details");
    assert_eq!(forms.len(), 2);
    submit(&operator, forms[0], &input).await.expect(412);
    submit(&operator, forms[1], &input[..1]).await.expect(412);
    assert_eq!(world.count("orders WHERE given_up_at IS NULL"), 1);

    let page = operator.page(&path).await;
    let close = html::select(&page, "#cases details")[1];
    submit(&operator, close, &input[..1]).await.expect(303);
    assert_eq!(world.count("orders WHERE given_up_at IS NULL"), 0);
}

#[db_test]
async fn a_difference_that_has_changed_is_not_accepted(world: World) {
    let [order_id] = exported(&world, ["Ada"]).await;
    check(&world, &order_id, "INV/1", "29");
    let operator = Operator::new(&world).await;
    let page = operator.page("/desk/issues").await;
    let selection = [("action", "close"), ("issue", values(&page, "issue")[0])];
    let preview = operator.post("/desk/issues", &selection).await.text();

    // Another gap would be another issue.
    check(&world, &order_id, "INV/2", "29");
    let reason = [("reason", "Rounding.")];
    let again = submit(&operator, part(&page, ".tools details"), &reason).await;
    assert!(again.expect(412).text().contains("The issue has changed"));
    let partly = submit(&operator, part(&preview, "main"), &reason).await;
    assert_eq!(partly.header("location"), Some("/desk/issues?done=partly"));
    assert_eq!(world.count("issues WHERE state = 'open'"), 1);

    let page = operator.page("/desk/issues").await;
    let done = submit(&operator, part(&page, ".tools details"), &reason).await;
    done.expect(303);
    assert_eq!(world.count("issues WHERE state = 'open'"), 0);
}

#[db_test(either)]
async fn a_page_of_another_tenant_neither_acts_nor_refreshes(world: World) {
    let (_, order_id) = paid_order(&world, 10).await;
    let operator = Operator::new(&world).await;
    for path in [
        "/desk",
        "/desk/orders",
        "/desk/connections",
        &format!("/desk/orders/{order_id}"),
    ] {
        let page = operator.page(path).await;
        for form in page
            .split("<form ")
            .skip(1)
            .filter_map(|rest| rest.split("</form>").next())
        {
            let is_neutral = form.contains("/desk/sign-out") || form.contains(r#""dialog""#);
            assert!(
                is_neutral || values(form, "tenant") == [TENANT.as_str()],
                "{form}"
            );
        }
    }

    let pause = [
        ("connection", "erp"),
        ("paused", "true"),
        ("tenant", "other"),
    ];
    let refused = operator.post("/desk/connections/pause", &pause).await;
    assert!(refused.expect(412).text().contains("Nothing was changed."));
    assert_eq!(world.count("connections WHERE paused_at IS NOT NULL"), 0);
    for path in ["/desk?tenant=other", "/desk/orders.csv?tenant=other"] {
        operator.get(path).await.expect(412);
    }
}

#[db_test(either)]
async fn a_form_without_a_session_leads_back_to_its_page(world: World) {
    let browser = world.anonymous();
    let form = [("back", "/desk/connections"), ("paused", "true")];
    let response = desk_request(&browser, Method::POST, "/desk/connections/pause", "", &form).await;
    let response = response.expect(303);
    let sign_in = browser
        .get(response.header("location").expect("a page"))
        .await;
    let sign_in = sign_in.expect(200).text();
    assert!(sign_in.contains("nothing was changed"), "{sign_in}");

    let page = Operator::new(&world)
        .await
        .page(values(&sign_in, "back")[0])
        .await;
    assert_eq!(html::text(&page, "h1"), "Connections");
    assert!(html::text(&page, "#refusal").starts_with("Nothing was changed."));
}

#[db_test(either)]
async fn an_empty_address_is_not_saved(world: World) {
    let (_, order_id) = paid_order(&world, 30).await;
    let operator = Operator::new(&world).await;
    for kind in ["shipping", "billing"] {
        let page = operator
            .page(&format!("/desk/orders/{order_id}/address?kind={kind}"))
            .await;
        let again = submit(&operator, part(&page, ".columns"), &[("lines", " ")]).await;
        assert!(
            again
                .expect(400)
                .text()
                .contains("The address is incomplete.")
        );
    }
    assert_eq!(world.count("outbox WHERE kind = 'order.amended'"), 0);
}

#[db_test(either)]
async fn the_sandbox_takes_a_rejected_order_when_it_is_resent(world: World) {
    let (shop, relay) = (world.shop(), ManualRelay::new(&world, &[]));
    connect_sandbox(&world, TENANT);
    let body = support::orders::with(&json!({"extensions": {"sandbox.fault": "reject"}}));
    let made = shop.post("/v1/orders", "k", &body).await.expect(201).json();
    let order_id = made["orderId"].as_str().expect("an id");
    relay.drain(&world).await;

    let operator = Operator::new(&world).await;
    let page = operator.page(&format!("/desk/orders/{order_id}")).await;
    let retry = page.split("<form ").find(|form| form.contains("/retry"));
    let retry = retry
        .and_then(|form| form.split("</form>").next())
        .expect(&page);
    submit(&operator, retry, &[]).await.expect(303);
    relay.drain(&world).await;
    assert_eq!(order(&shop, order_id).await["status"], "confirmed");

    let again = submit(&operator, retry, &[("key", "colleague")]).await;
    assert_snapshot!(html::text(&again.expect(409).text(), "#refusal"), @"Nothing was changed. This issue has been resolved or retried since you opened the page.");
}
