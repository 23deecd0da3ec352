//! Amounts of typical orders. The sale and its posted invoice match the shop's total, and the
//! posted credit notes its refunds, to the cent.

use connector::erp::Target;
use connector::erp::payment::possible_duplicate;
use order_service::connections::connection::Connection;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use support::db_test;
use support::lossy_proxy::LossyProxy;
use support::relay::set;
use support::world::World;

use super::server::Tryton;
use super::tenant::{connection, create, order, relay, shop};

/// More time than a busy machine needs for 200 lines.
const SETTINGS: &[(&str, &str)] = &[
    ("ORDERS_ERP_TIMEOUT", "4m"),
    ("ORDERS_LEASE", "10m"),
    ("ORDERS_ERP_SETTLE", "0s"),
];

/// Name, total and the other fields of each order.
fn table() -> Vec<(&'static str, &'static str, Value)> {
    let line = |qty: &str, price: &str, rate: u32| json!({"sku": "MUG-01", "qty": qty, "unitPrice": price, "taxes": [{"rate": rate}]});
    let (net, gross) = (
        |items: &[Value]| json!({"items": items}),
        |items: &[Value]| json!({"items": items, "pricesIncludeTax": true}),
    );
    let to = |country: &str| json!({"items": [line("1", "10", 20)], "shippingAddress": {"city": "X", "country": country}});
    let discount = json!({"kind": "discount", "name": "SPRING", "qty": 1, "total": "-5", "taxes": [{"rate": 19}]});
    let gift_card = json!({"kind": "gift_card", "name": "Gift card", "qty": 1, "total": "-10"});
    vec![
        (
            "without-tax",
            "52.60",
            net(&[line("2", "19.90", 19), line("1", "4.90", 7)]),
        ),
        (
            "with-tax",
            "72.96",
            gross(&[line("3", "19.99", 19), line("1", "12.99", 7)]),
        ),
        ("austria", "12.00", to("AT")),
        ("france", "12.00", to("FR")),
        (
            "discount-and-gift-card",
            "4.99",
            gross(&[line("1", "19.99", 19), discount, gift_card]),
        ),
        ("half-a-piece", "11.84", net(&[line("0.5", "19.90", 19)])),
        (
            "dollars",
            "23.80",
            json!({"items": [line("2", "10", 19)], "currency": "USD"}),
        ),
        ("300-pieces", "297.00", gross(&[line("300", "0.99", 19)])),
        (
            "between-two-prices",
            "0.47",
            gross(&[line("1", "0.47", 19)]),
        ),
        (
            "tax-rounded-once",
            "6.91",
            net(&vec![line("1", "0.83", 19); 7]),
        ),
        (
            "200-lines",
            "398.00",
            gross(&vec![line("1", "1.99", 19); 200]),
        ),
    ]
}

/// The bookkeeper posts the oldest draft of an invoice or credit note. Returns its total and its
/// tax.
fn post(tryton: &Tryton) -> [Decimal; 2] {
    let drafts = "account_invoice WHERE state = 'draft'";
    tryton.until(drafts, 1);
    let id = tryton.rows(&format!("SELECT min(id) AS id FROM {drafts}"))[0]["id"].clone();
    let day = json!({"__class__": "date", "year": 2026, "month": 3, "day": 2});
    tryton.staff(
        &format!("PUT account.invoice/{id}?f=id"),
        &json!({"invoice_date": day}),
    );
    let posted = tryton.staff(
        &format!("POST account.invoice/{id}/post?f=total_amount&f=tax_amount"),
        &json!({}),
    );
    ["total_amount", "tax_amount"]
        .map(|field| decimal(posted[field]["decimal"].as_str().expect("an amount")))
}

fn decimal(text: &str) -> Decimal {
    text.parse().expect("a decimal")
}

#[db_test]
async fn payment_is_booked_once_and_settles_the_invoice(world: World) {
    let tryton = Tryton::start();
    let (proxy, relay, shop) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, SETTINGS),
        shop(&world, &tryton, Target::Confirmed),
    );
    let options =
        json!({"webShop": tryton.web_shop(), "journals": {"card": 1, "wrong": 99}}).to_string();
    set(
        &world,
        &Connection {
            options,
            ..connection(&tryton, proxy.address(), Target::Confirmed)
        },
    );
    let pay = async |order_id: &str, method: &str, reference: &str| {
        let payment = json!({"orderId": order_id, "amount": "23.68", "currency": "EUR", "method": method, "reference": reference,
            "paidAt": "2026-03-02T08:00:00Z"});
        shop.post("/v1/payments", reference, &payment)
            .await
            .expect(201);
        relay.drain(&world).await;
    };
    let (order_id, _) = create(&shop, &order("1")).await;
    for step in ["/account.payment.group", "/succeed"] {
        proxy.lose_response_to(step);
        pay(&order_id, "card", step).await;
    }
    let booked =
        tryton.count("account_payment WHERE state = 'succeeded' AND clearing_move IS NOT NULL");
    assert_eq!(
        (proxy.faults(), booked),
        (2, 2),
        "{:?}",
        world.rows("SELECT detail FROM attempts")
    );
    post(&tryton);
    tryton.until("account_invoice WHERE state = 'paid'", 1);

    let (order_id, _) = create(&shop, &order("2")).await;
    pay(&order_id, "cod", "a").await;
    pay(&order_id, "wrong", "b").await;
    assert_eq!(
        (tryton.count("account_payment"), tryton.count("ir_note")),
        (2, 1)
    );
    assert_eq!(
        (
            world.count("outbox WHERE state = 'dead_letter'"),
            world.count("connections WHERE failures > 0")
        ),
        (1, 0)
    );

    let (order_id, _) = create(&shop, &order("3")).await;
    world
        .database()
        .execute("UPDATE connections SET restored_at = created_at");
    for reference in ["held", "captured"] {
        pay(&order_id, "card", reference).await;
    }
    let duplicate = possible_duplicate().to_string();
    let details = world.rows("SELECT detail FROM attempts");
    let uncertain = details
        .iter()
        .filter(|row| row["detail"] == duplicate)
        .count();
    assert_eq!(
        (tryton.count("account_payment"), uncertain),
        (3, 1),
        "it may be the first under another name"
    );

    let (order_id, _) = create(&shop, &order("4")).await;
    proxy.hold("/succeed");
    let is_faster = async {
        proxy.until_held().await;
        let id = tryton.rows("SELECT id FROM account_payment WHERE state = 'processing'")[0]["id"]
            .clone();
        tryton.staff(
            &format!("POST account.payment/{id}/succeed?f=id"),
            &json!({}),
        );
        proxy.release();
    };
    tokio::join!(pay(&order_id, "card", "raced"), is_faster);
    assert_eq!(
        world.count("outbox WHERE state = 'delivered' AND payload LIKE '%raced%'"),
        1,
        "it is booked"
    );

    let (order_id, _) = create(&shop, &order("5")).await;
    let payment = json!({"orderId": order_id, "amount": "1", "currency": "EUR", "method": "card", "reference": "twin"});
    shop.post("/v1/payments", "twin", &payment)
        .await
        .expect(201);
    proxy.lose_response_to("/account.payment.group");
    while tryton.count("account_payment WHERE reference = 'twin'") == 0 {
        assert_eq!(relay.step().await, 1);
    }
    // An earlier request commits at last.
    let columns = "company, journal, kind, party, origin, reference, state, amount, date, [group]";
    tryton.execute(&format!("INSERT INTO account_payment ({columns}) SELECT {columns} FROM account_payment WHERE reference = 'twin'"));
    relay.drain(&world).await;
    let states =
        tryton.rows("SELECT state FROM account_payment WHERE reference = 'twin' ORDER BY state");
    assert_eq!(
        states,
        [json!({"state": "failed"}), json!({"state": "succeeded"})]
    );
}

#[db_test]
async fn payment_booked_after_the_lookup_is_not_duplicated(world: World) {
    let tryton = Tryton::start();
    let (proxy, relay, shop) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, SETTINGS),
        shop(&world, &tryton, Target::Confirmed),
    );
    let options = json!({"webShop": tryton.web_shop(), "journals": {"card": 1}}).to_string();
    set(
        &world,
        &Connection {
            options,
            ..connection(&tryton, proxy.address(), Target::Confirmed)
        },
    );
    for (number, fails_the_twin) in [("1", false), ("2", true)] {
        let (order_id, _) = create(&shop, &order(number)).await;
        let payment = json!({"orderId": order_id, "amount": "1", "currency": "EUR", "method": "card", "reference": number});
        shop.post("/v1/payments", number, &payment)
            .await
            .expect(201);
        proxy.hold("/account.payment.group");
        // This relay's machine is paused, and another relay books the payment.
        let is_faster = async {
            proxy.until_held().await;
            tryton.execute(&format!("INSERT INTO account_payment (company, journal, kind, party, origin, reference, state, amount, date) \
                SELECT company, 1, 'receivable', party, 'sale.sale,' || id, reference, 'succeeded', total_amount_cache, sale_date \
                FROM sale_sale WHERE reference = '{number}'"));
            if fails_the_twin {
                proxy.hold("/fail");
                proxy.until_held().await;
                tryton.execute(
                    "UPDATE account_payment SET state = 'failed' WHERE state = 'processing'",
                );
            }
            proxy.release();
        };
        tokio::join!(relay.drain(&world), is_faster);
        let states = tryton.rows(&format!(
            "SELECT state FROM account_payment WHERE reference = '{number}' ORDER BY id"
        ));
        assert_eq!(
            states,
            [json!({"state": "succeeded"}), json!({"state": "failed"})]
        );
        assert_eq!(world.count("outbox WHERE state <> 'delivered'"), 0);
    }
}

// Tryton needs minutes for this table, and its sums do not depend on our database.
#[db_test(postgres)]
async fn sale_invoice_and_credit_notes_match_the_shop_amounts(world: World) {
    let tryton = Tryton::start();
    tryton.execute("UPDATE product_uom SET digits = 2, rounding = 0.01 WHERE symbol = 'u'");
    let (proxy, relay, shop) = (
        LossyProxy::to(tryton.address()),
        relay(&world, &tryton, SETTINGS),
        shop(&world, &tryton, Target::Confirmed),
    );
    let account = tryton.rows("SELECT invoice_account AS id FROM account_tax")[0]["id"].clone();
    let [austria, france] = ["AT", "FR"].map(|name| {
        let tax = json!({"name": name, "description": name, "type": "percentage", "rate": {"__class__": "Decimal", "decimal": "0.2"},
            "invoice_account": account, "credit_note_account": account});
        tryton.staff("POST account.tax?f=id", &tax)["id"].clone()
    });
    let options =
        json!({"webShop": tryton.web_shop(), "taxes": {"AT:20": austria, "FR:20": france}})
            .to_string();
    set(
        &world,
        &Connection {
            options,
            ..connection(&tryton, proxy.address(), Target::Confirmed)
        },
    );
    for (name, gross, mut order) in table() {
        let currency = order["currency"].as_str().unwrap_or("EUR").to_owned();
        (
            order["externalOrderId"],
            order["customerId"],
            order["currency"],
        ) = (json!(name), json!("c"), json!(currency));
        (order["totals"], order["items"][0]["lineId"]) = (json!({"gross": gross}), json!("a"));
        let (order_id, _) = create(&shop, &order).await;
        relay.drain(&world).await;
        let sale = tryton.rows(&format!("SELECT printf('%.2f', total_amount_cache) AS total FROM sale_sale WHERE reference = '{name}'"));
        assert_eq!(sale, [json!({"total": gross})], "{name}");
        let refund = async |id: &str, amount: Decimal, items: Value| {
            let refund = json!({"orderId": order_id, "amount": amount.to_string(), "currency": currency, "items": items});
            shop.post("/v1/refunds", &format!("{name}-{id}"), &refund)
                .await
                .expect(201);
            proxy.lose_response_to("/sale.sale");
            relay.drain(&world).await;
        };
        // A part, with its line, before the invoice is posted; the rest after it.
        let gross = decimal(gross);
        let part = (gross / Decimal::from(3)).round_dp(2);
        refund(
            "part",
            part,
            json!([{"lineId": "a", "qty": 0, "amount": part.to_string()}]),
        )
        .await;
        let [invoice, first] = [post(&tryton), post(&tryton)];
        // A full refund before shipping would cancel the sale.
        world.database().execute(&format!(
            "UPDATE orders SET fulfilment = 'shipped' WHERE order_id = '{order_id}'"
        ));
        refund("rest", gross - part, json!([])).await;
        let last = post(&tryton);
        assert_eq!(
            [invoice[0], -first[0], -last[0]],
            [gross, part, gross - part],
            "{name}"
        );
        // Tryton rounds the tax of each line.
        let rounding =
            Decimal::new(5, 3) * Decimal::from(order["items"].as_array().map_or(0, Vec::len) + 2);
        assert!(
            (invoice[1] + first[1] + last[1]).abs() <= rounding,
            "{name}: {invoice:?} {first:?} {last:?}"
        );
    }
    assert_eq!(
        (
            proxy.faults(),
            tryton.count("sale_sale WHERE origin IS NOT NULL"),
            tryton.count("account_invoice")
        ),
        (22, 22, 33)
    );
    for (tax, name) in [(austria, "austria"), (france, "france")] {
        let taxed = format!(
            "account_invoice_tax t JOIN account_invoice_line i ON i.invoice = t.invoice \
            JOIN sale_line l ON i.origin = 'sale.line,' || l.id JOIN sale_sale s ON s.id = l.sale WHERE t.tax = {tax}"
        );
        assert_eq!(
            tryton.rows(&format!("SELECT DISTINCT s.reference AS name FROM {taxed}")),
            [json!({"name": name})]
        );
    }
    assert_eq!(
        tryton.count("stock_shipment_out_return"),
        0,
        "nothing comes back into the stock by itself"
    );
}
