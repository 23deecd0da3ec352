//! A form keeps what was typed, and a review points out likely slips.

use insta::assert_snapshot;
use serde_json::json;
use support::db_test;
use support::erp::{FakeErp, Step};
use support::html;
use support::orders::with;
use support::relay::{ManualRelay, create, order, shop_with};
use support::world::{TENANT, World};

use super::forms::{paid_order, part, submit};
use super::repairs::{Operator, values};

#[db_test(either)]
async fn a_refused_form_has_its_input_back_or_else_the_page_repeats_it(world: World) {
    let (shop, order_id) = paid_order(&world, 10).await;
    let operator = Operator::new(&world).await;
    let page = operator.page(&format!("/desk/orders/{order_id}")).await;
    let reason = [("reason", "Asked by <phone>.")];

    let payment = json!({"orderId": order_id, "amount": 1, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "q", &payment).await.expect(201);
    let again = submit(&operator, part(&page, "#cancel"), &reason).await;
    let again = again.expect(412).text();
    assert!(again.contains(r#"<details id="cancel" open>"#), "{again}");
    assert_eq!(
        values(part(&again, "#cancel"), "reason"),
        ["Asked by &#60;phone&#62;."]
    );
    assert_eq!(values(part(&again, "#payment"), "reason"), [""]);

    let parcel = json!({"orderId": order_id, "externalShipmentId": "1"});
    shop.post("/v1/shipments", "s", &parcel).await.expect(201);
    let gone = submit(&operator, part(&again, "#cancel"), &reason).await;
    let gone = gone.expect(412).text();
    assert!(!gone.contains("data-returned"), "{gone}");
    assert_eq!(
        html::text(&gone, "#entered dl"),
        "Reason | Asked by <phone>."
    );
}

#[db_test(either)]
async fn every_form_with_input_identifies_itself(world: World) {
    let (erp, relay) = (FakeErp::start(), ManualRelay::new(&world, &[]));
    let shop = shop_with(&world, &erp, "hold");
    let operator = Operator::new(&world).await;

    let mut paths = vec!["/desk/issues".to_owned(), "/desk/connections".to_owned()];
    for (number, step) in [("1", Step::Reject("no")), ("2", Step::Cut)] {
        erp.script(&[step]);
        let (order_id, _) = create(&shop, number).await;
        relay.drain(&world).await;
        paths.push(format!("/desk/orders/{order_id}"));
        paths.push(format!("/desk/orders/{order_id}/address"));
    }

    for path in paths {
        let page = operator.page(&path).await;
        let ids = values(&page, "formId");
        assert_eq!(
            ids.len(),
            page.matches(r#"name="reason""#).count(),
            "{page}"
        );
        for id in &ids {
            let back = [
                ("back", path.as_str()),
                ("formId", id),
                ("reason", "Typed."),
            ];
            let again = operator.post("/desk/back", &back).await.expect(200).text();
            let kept = values(&again, "reason")
                .into_iter()
                .filter(|one| *one == "Typed.");
            assert_eq!(kept.count(), 1, "{id} of {path}");
        }
    }
}

#[db_test(either)]
async fn saving_an_address_again_keeps_a_colleagues_correction(world: World) {
    let shop = world.caller(TENANT, "shop", &["orders:write", "orders:read"]);
    let address = json!({
        "lastName": "Novak", "lines": ["Weg 1"], "postalCode": "53111", "city": "Bon", "country": "DE",
    });
    let body = with(&json!({"shippingAddress": address}));
    let made = shop.post("/v1/orders", "k", &body).await.expect(201).json();
    let order_id = made["orderId"].as_str().expect("an ID");
    let operator = Operator::new(&world).await;
    let path = format!("/desk/orders/{order_id}/address?kind=shipping");
    let (mine, theirs) = (operator.page(&path).await, operator.page(&path).await);

    let correction = [("lines", "Weg 1"), ("city", "Bonn"), ("lastName", "Nowak")];
    submit(&operator, part(&theirs, ".columns"), &correction)
        .await
        .expect(303);

    let correction = [("lines", "Weg 12"), ("lastName", "Novák")];
    let again = submit(&operator, part(&mine, ".columns"), &correction).await;
    let again = again.expect(412).text();
    assert_snapshot!(html::text(&again, ".changed"), @"
    Someone else has changed this, and it's now “Nowak”. Saving replaces that.
    Someone else has changed this. It was “Bon”.
    ");
    assert_eq!(html::text(&again, "textarea"), "Weg 12");

    submit(&operator, part(&again, ".columns"), &correction[..1])
        .await
        .expect(303);
    assert_eq!(
        order(&shop, order_id).await["shippingAddress"],
        json!({"lastName": "Novák", "lines": ["Weg 12"], "postalCode": "53111", "city": "Bonn", "country": "DE"})
    );
}

#[db_test(either)]
async fn a_shipping_address_needs_what_a_carrier_needs(world: World) {
    let made = world
        .shop()
        .post("/v1/orders", "k", &with(&json!({})))
        .await;
    let order_id = made.expect(201).json()["orderId"].take();
    let path = format!("/desk/orders/{}/address", order_id.as_str().expect("an ID"));
    let operator = Operator::new(&world).await;
    let save = async |input: &[(&str, &str)]| {
        submit(
            &operator,
            part(&operator.page(&path).await, ".columns"),
            input,
        )
        .await
    };

    let refused = save(&[("lines", "Weg 1"), ("country", "DE")]).await;
    assert_snapshot!(html::text(&refused.expect(400).text(), "#refusal"), @"Nothing was changed. The address is incomplete. Enter a name or company; the postal code; the city.");

    let (name, country) = (("company", "Acme"), ("country", "hk"));
    save(&[name, country, ("pickupPointId", "P-7")])
        .await
        .expect(303);
    let street = [
        ("lines", "1 Queen's Road"),
        ("city", "Central"),
        ("pickupPointId", ""),
    ];
    save(&street).await.expect(303);
}

#[db_test(either)]
async fn the_review_points_out_an_early_date_and_a_repetition(world: World) {
    let (_, order_id) = paid_order(&world, 20).await;
    let operator = Operator::new(&world).await;
    let review = async |form: &str, amount: &str, date: &str| {
        let page = operator.page(&format!("/desk/orders/{order_id}")).await;
        let input = [
            ("amount", amount),
            ("date", date),
            ("method", "card"),
            ("reference", "r"),
        ];
        submit(&operator, part(&page, form), &input).await
    };

    let early = review("#returned", "5", "2026-03-01")
        .await
        .expect(200)
        .text();
    assert_snapshot!(html::text(&early, ".slip"), @"Is this right? The order wasn't placed until 2 March 2026.");

    for form in ["#returned", "#payment"] {
        let first = review(form, "5", "2026-03-02").await.expect(200).text();
        assert!(html::select(&first, ".slip").is_empty(), "{first}");
        submit(&operator, part(&first, ".columns"), &[])
            .await
            .expect(303);
    }

    let second = review("#returned", "5", "2026-03-02")
        .await
        .expect(200)
        .text();
    assert_snapshot!(html::text(&second, ".slip"), @"Is this right? A refund with this amount and date is already recorded. This would be another one.");
    let other = review("#returned", "4", "2026-03-02")
        .await
        .expect(200)
        .text();
    assert!(html::select(&other, ".slip").is_empty(), "{other}");

    let repeated = review("#payment", "1", "2026-03-03")
        .await
        .expect(409)
        .text();
    assert_snapshot!(html::text(&repeated, "#refusal"), @"Nothing was changed. This order already has a payment with this reference. If this is another payment, enter its own reference.");
}

#[db_test(either)]
async fn the_review_promises_no_credit_note_for_an_order_that_the_erp_never_got(world: World) {
    let erp = FakeErp::start();
    let shop = shop_with(&world, &erp, "hold");
    let (order_id, _) = create(&shop, "1").await;
    let payment = json!({"orderId": order_id, "amount": 5, "currency": "EUR", "method": "card"});
    shop.post("/v1/payments", "p", &payment).await.expect(201);
    let operator = Operator::new(&world).await;
    let path = format!("/desk/orders/{order_id}");
    operator
        .post(&format!("{path}/cancel"), &[("reason", "Asked.")])
        .await
        .expect(303);

    let page = operator.page(&path).await;
    let input = [("amount", "5"), ("method", "bank")];
    let review = submit(&operator, part(&page, "#returned"), &input).await;
    assert_snapshot!(html::text(&review.expect(200).text(), "#review li"), @"
    The refund isn't sent to the ERP.
    This cannot be undone.
    ");
}
