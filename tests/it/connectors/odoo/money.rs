//! Totals, taxes and payments in Odoo. A mismatch is reported before the sale is confirmed.

use connector::Failure;
use connector::erp::MessageType;
use connector::outcome::FailureKind;
use insta::{assert_compact_debug_snapshot, assert_snapshot};
use serde_json::{Value, json};
use support::odoo::FakeOdoo;
use support::scripted::Action;

use super::{connection, created, gateway, orders};
use crate::connectors::sales::{self, delivery};

/// The totals of a sales order: without tax, and with tax.
#[expect(clippy::disallowed_methods, reason = "Odoo itself says binary floats")]
fn totals(odoo: &FakeOdoo) -> [Option<f64>; 2] {
    let order = orders(odoo).pop().expect("it is there");
    ["amount_untaxed", "amount_total"].map(|total| order[total].as_f64())
}

/// What the shop sold is what Odoo has before it confirms: for each order the untaxed amount and
/// the total, the number of lines, and whether tax is rounded for the whole order.
#[actix_web::test]
async fn sale_total_matches_the_shop_total() {
    let line = |qty: &str, price: &str, rate: u32| json!({"sku": "ABC", "qty": qty, "unitPrice": price, "taxes": [{"rate": rate}]});
    let many = |count: usize, line: &Value| json!(vec![line.clone(); count]);
    let gift = json!({"kind": "gift_card", "name": "Gift card", "qty": 1, "total": "-10"});
    let discount = json!({"kind": "discount", "name": "SPRING", "qty": 1, "total": "-5", "taxes": [{"rate": 19}]});
    for (includes_tax, items, gross, (untaxed, total), count, globally) in [
        (
            false,
            json!([line("2", "19.90", 19), line("1", "4.90", 7)]),
            "52.60",
            ("44.7", "52.6"),
            2,
            false,
        ),
        (
            true,
            json!([line("3", "19.99", 19), line("1", "12.99", 7)]),
            "72.96",
            ("62.53", "72.96"),
            2,
            false,
        ),
        (
            true,
            json!([line("300", "0.99", 19)]),
            "297",
            ("249.58", "297"),
            1,
            false,
        ),
        (
            true,
            json!([line("1", "19.99", 19), discount, gift]),
            "4.99",
            ("2.6", "4.99"),
            3,
            false,
        ),
        (
            false,
            json!([line("0.5", "19.90", 19)]),
            "11.84",
            ("9.95", "11.84"),
            1,
            false,
        ),
        // The shop rounds the tax of each line, and this Odoo that of the whole.
        (
            false,
            many(7, &line("1", "0.83", 19)),
            "6.93",
            ("5.83", "6.93"),
            8,
            true,
        ),
        (
            false,
            many(7, &line("1", "0.83", 19)),
            "6.91",
            ("5.79", "6.91"),
            8,
            false,
        ),
        (
            false,
            many(200, &line("1", "1.00", 19)),
            "238",
            ("200", "238"),
            200,
            false,
        ),
        // A price with the tax in it has many decimals without it, and each of them counts.
        (
            true,
            many(200, &line("1", "1.99", 7)),
            "398",
            ("371.96", "398"),
            200,
            true,
        ),
        (
            true,
            many(200, &line("1", "1.99", 7)),
            "398",
            ("372", "398"),
            200,
            false,
        ),
        (
            true,
            json!([line("300", "0.99", 7)]),
            "297",
            ("277.57", "297"),
            1,
            true,
        ),
        (
            false,
            json!([{"sku": "ABC", "qty": 1000, "total": "10.01"}]),
            "10.01",
            ("10.01", "10.01"),
            1,
            false,
        ),
    ] {
        let odoo = FakeOdoo::start();
        odoo.with(|odoo| (odoo.discount, odoo.rounds_globally) = (10, globally));
        let skus = json!({"rounding": "ROUNDING", "gift_card": "COUPON", "discount": "COUPON"});
        let options = json!({"database": "shop", "taxes": {"19": if includes_tax { 16 } else { 14 }}, "skus": skus});
        let gateway = sales::gateway(&connection(&odoo, &options.to_string()));
        let order = json!({"customerId": "c", "currency": "EUR", "pricesIncludeTax": includes_tax, "items": items, "totals": {"gross": gross}});
        gateway
            .send(&created(&order))
            .await
            .unwrap_or_else(|failure| panic!("{order}: {failure}"));
        odoo.script("sale.order.line/load", &[Action::ExecuteThenCut]);
        // The answer to the line for the rounding may be lost.
        let rounded = gateway.advance(&created(&order)).await.is_err();
        gateway
            .advance(&created(&order))
            .await
            .unwrap_or_else(|failure| panic!("{order}: {failure}"));
        let made = (
            orders(&odoo)[0]["order_line"].as_array().map(Vec::len),
            &orders(&odoo)[0]["state"],
        );
        assert_eq!(
            (totals(&odoo), made.0),
            (
                [untaxed, total].map(|total| total.parse().ok()),
                Some(count)
            ),
            "{order}"
        );
        assert_eq!(
            (made.1, rounded),
            (
                &json!("sale"),
                count > order["items"].as_array().map_or(0, Vec::len)
            ),
            "{order}"
        );
    }
}

/// A price is right for its line and for the whole order: for each line, how many there are, and
/// whether their prices include tax.
#[actix_web::test]
async fn unit_price_has_enough_decimals() {
    let tax = json!([{"rate": 7, "amount": "2.60"}]);
    for (line, lines, includes_tax, price) in [
        (
            json!({"qty": 2, "unitPrice": "19.90", "total": "39.80"}),
            1,
            false,
            "19.9",
        ),
        // By the rate: the shop's tax is rounded, and would make 18.6 of the price.
        (
            json!({"qty": 2, "unitPrice": "19.90", "total": "39.80", "taxes": tax}),
            1,
            true,
            "18.598131",
        ),
        (
            json!({"qty": 3, "unitPrice": "19.90", "total": "50.00"}),
            1,
            false,
            "16.666667",
        ),
        // People compare the stated price.
        (
            json!({"qty": "0.5", "unitPrice": "19.99", "total": "10.00"}),
            1,
            false,
            "19.99",
        ),
        // But 200 times a tenth of a cent would be 20 cents.
        (
            json!({"qty": 3, "unitPrice": "0.333", "total": "1.00"}),
            200,
            false,
            "0.333333",
        ),
        (
            json!({"qty": 250, "unitPrice": "12.5", "priceBaseQty": 100}),
            1,
            false,
            "0.125",
        ),
    ] {
        let (odoo, mut line) = (FakeOdoo::start(), line);
        line["sku"] = json!("ABC");
        let items = vec![line; lines];
        let order = json!({"customerId": "c", "currency": "EUR", "pricesIncludeTax": includes_tax, "items": items});
        gateway(&odoo)
            .send(&created(&order))
            .await
            .unwrap_or_else(|failure| panic!("{order}: {failure}"));
        assert_eq!(
            orders(&odoo)[0]["sent"][1][0]["order_line/price_unit"],
            price,
            "{}",
            order["items"][0]
        );
    }
}

#[actix_web::test]
async fn total_mismatch_is_reported_before_confirmation() {
    let odoo = FakeOdoo::start();
    let gateway = gateway(&odoo);
    let lines = vec![json!({"sku": "ABC", "qty": 1, "total": "2.005"}); 200];
    let order = json!({"customerId": "c", "currency": "EUR", "items": lines, "totals": {"gross": "399.01"}});
    let conflict = gateway.send(&created(&order)).await.map(drop);
    assert_compact_debug_snapshot!(conflict, @r#"Err(Conflict("the ERP's sales order (S00001) has a total of 402, ours is 399.01"))"#);
    assert_eq!(gateway.advance(&created(&order)).await.map(drop), conflict);
    assert_eq!(orders(&odoo)[0]["state"], "draft");
    // An operator has corrected it.
    odoo.with(|odoo| {
        ["amount_untaxed", "amount_total"].map(|total| odoo.orders[0][total] = json!(399.01))
    });
    assert!(gateway.advance(&created(&order)).await.is_ok());
    // Without a product for it there is no line for the rounding.
    let cent = json!({"customerId": "c", "currency": "EUR", "items": [{"sku": "ABC", "qty": 1, "total": "9.99"}], "totals": {"gross": "10"}});
    let cent = delivery(MessageType::OrderCreated, "web/2", &cent);
    gateway.send(&cent).await.expect("it is taken");
    let failure = gateway.advance(&cent).await;
    let Err(Failure::Unmapped {
        missing,
        kind: FailureKind::Conflict,
        detail: said,
    }) = failure
    else {
        panic!("{failure:?}")
    };
    assert_eq!(missing.to_string(), "line:rounding");
    assert_snapshot!(said, @"the ERP's sales order (S00002) lacks a line of 0.01 for the rounding: item 1: the ERP requires a product on every line; map such lines at the desk, or set --rounding-sku");
}

#[actix_web::test]
async fn tax_is_chosen_by_country() {
    let odoo = FakeOdoo::start();
    let sold_to = |country: &str, includes_tax: bool, rate: u32| {
        json!({"customerId": "c", "currency": "EUR", "pricesIncludeTax": includes_tax, "shippingAddress": {"country": country},
            "items": [{"sku": "ABC", "qty": 1, "total": "12.10", "taxes": [{"rate": rate}]}]})
    };
    let open = sales::gateway(&connection(&odoo, r#"{"database":"shop"}"#));
    let unmapped = open.send(&created(&sold_to("SK", false, 21))).await;
    assert_compact_debug_snapshot!(unmapped, @r#"Err(Unmapped { missing: Tax("SK:21"), kind: Conflict, detail: "item 1: the ERP has several matching taxes; choose one: --tax 'SK:21=21%'" })"#);
    let chosen = r#"{"database":"shop","taxes":{"21":21,"SK:21":22,"0":18}}"#;
    let gateway = sales::gateway(&connection(&odoo, chosen));
    for (number, (country, includes_tax, rate, tax, price)) in [
        ("SK", false, 21, "22", "12.1"),
        ("DE", false, 21, "21", "12.1"),
        ("SK", true, 21, "22", "10"),
        ("DE", true, 0, "18", "12.1"),
    ]
    .into_iter()
    .enumerate()
    {
        let order = delivery(
            MessageType::OrderCreated,
            &format!("web/{number}"),
            &sold_to(country, includes_tax, rate),
        );
        gateway
            .send(&order)
            .await
            .unwrap_or_else(|failure| panic!("{country}: {failure}"));
        let line = orders(&odoo)[number]["sent"][1][0].clone();
        assert_eq!(
            (
                &line["order_line/tax_ids/.id"],
                &line["order_line/price_unit"]
            ),
            (&json!(tax), &json!(price))
        );
    }
}

#[actix_web::test]
async fn payment_is_booked_once_or_becomes_a_note() {
    let odoo = FakeOdoo::start();
    let gateway = sales::gateway(&connection(
        &odoo,
        r#"{"database":"shop","journals":{"card":6,"EUR:card":7}}"#,
    ));
    gateway
        .send(&created(&sales::small(1)))
        .await
        .expect("it is taken");
    let paid = |method: &str| {
        let payment = json!({"paymentId": "pay_1", "amount": "9.5", "currency": "EUR", "method": method, "reference": "pi_1"});
        delivery(MessageType::PaymentReceived, "web/1", &payment)
    };
    odoo.with(|odoo| odoo.forbidden = Some("account.payment"));
    assert!(
        matches!(gateway.send(&paid("card")).await, Err(Failure::Conflict(_))),
        "the connection does not rest"
    );
    odoo.with(|odoo| odoo.forbidden = None);
    for (step, is_booked) in [
        ("account.payment/load", false),
        ("account.payment/action_post", true),
    ] {
        odoo.script(step, &[Action::ExecuteThenCut]);
        assert!(
            matches!(gateway.send(&paid("card")).await, Err(Failure::Unknown(_))),
            "{step}"
        );
        assert_eq!(
            gateway
                .find(&paid("card"))
                .await
                .map(|found| found.is_some()),
            Ok(is_booked),
            "{step}"
        );
    }
    assert!(
        gateway
            .send(&paid("card"))
            .await
            .is_ok_and(|taken| taken.before)
    );
    gateway.send(&paid("cod")).await.expect("it is noted");
    let (payments, notes) = odoo.with(|odoo| (odoo.payments.clone(), odoo.notes.len()));
    assert_eq!((payments.len(), notes), (1, 1));
    let sent = ["journal_id/.id", "partner_id/.id", "amount", "date", "memo"]
        .map(|column| &payments[0]["sent"][column]);
    assert_eq!(sent, ["7", "1", "9.5", "2026-03-02", "S00001 pi_1"]);
}

#[actix_web::test]
async fn final_payment_step_distinguishes_crash_from_unknown_outcome() {
    const OF_AN_ADD_ON: &str = "requests.exceptions.HTTPError";
    for (method, step) in [
        ("card", "account.payment/action_post"),
        ("cod", "sale.order/message_post"),
    ] {
        let odoo = FakeOdoo::start();
        let gateway = sales::gateway(&connection(
            &odoo,
            r#"{"database":"shop","journals":{"card":6}}"#,
        ));
        gateway
            .send(&created(&sales::small(1)))
            .await
            .expect("it is taken");
        let payment =
            json!({"paymentId": "pay_1", "amount": "9.5", "currency": "EUR", "method": method});
        let paid = delivery(MessageType::PaymentReceived, "web/1", &payment);
        for no_crash in [
            Action::Error(200, "a gateway"),
            Action::Error(500, "TimeoutError"),
            Action::Error(500, "psycopg2.InterfaceError"),
        ] {
            odoo.script(step, &[no_crash]);
            assert!(
                matches!(gateway.send(&paid).await, Err(Failure::Unknown(_))),
                "{step}"
            );
        }
        odoo.script(
            step,
            &[
                Action::Error(500, OF_AN_ADD_ON),
                Action::ExecuteThenError(OF_AN_ADD_ON),
            ],
        );
        assert!(
            matches!(gateway.send(&paid).await, Err(Failure::Crashed(_))),
            "{step}"
        );
        assert!(
            gateway.send(&paid).await.is_ok_and(|taken| taken.before),
            "{step}: it crashed after its commit"
        );
        assert_eq!(
            odoo.with(|odoo| odoo.payments.len() + odoo.notes.len()),
            1,
            "{step}"
        );
    }
}
