//! What an accountant sees in Odoo: taxes, customers, invoices, credit notes and deliveries. The
//! orders are those of a real WooCommerce.

use std::time::Duration;

use connector::Failure;
use connector::erp::{Gateway, MessageType, Outgoing};
use insta::assert_snapshot;
use ledger::{Ledger, OrderState, StoredLedger};
use model::body::Body;
use order_service::connections::connection::Connection;
use order_service::connections::connectors;
use regex::Regex;
use serde_json::{Value, json};
use support::conformance::Trial;

use super::server::Odoo;
use super::tenant::{connection, secrets};

const EXEMPT: &str = include_str!("../../payloads/woocommerce/25_vat_exempt_business.json");
pub const TAXED: &str = include_str!("../../payloads/woocommerce/26_prices_with_tax.json");
const ROUNDED_PER_LINE: &str =
    include_str!("../../payloads/woocommerce/27_tax_rounded_per_line.json");

/// Maps the shop's SKUs to the one product of the master data.
const SHOP_SETTINGS: &str = r#"{"skus":{"MUG":"MUG-01","TEA":"MUG-01",
    "SHIRT-M":{"allVariants":"MUG-01"},"SHIRT-L":{"allVariants":"MUG-01"}}}"#;

/// A gateway whose options are the usual ones, with these added or replaced.
pub fn gateway(odoo: &Odoo, more: &Value) -> Box<dyn Gateway> {
    let connection = Connection {
        options: odoo.options_with(more),
        ..connection(odoo, odoo.address())
    };
    support::connectors::gateways(secrets(odoo), Duration::from_mins(4), true)
        .open(&connection)
        .expect("the options are valid")
}

/// The order that the shop's payload becomes after `change`.
pub fn order(payload: &str, change: impl FnOnce(&mut Value)) -> Value {
    let mut payload: Value = serde_json::from_str(payload).expect("JSON");
    change(&mut payload);
    support::connectors::register();
    let shop = connectors::shop("woocommerce").expect("it is built in");
    let snapshot = shop
        .snapshot(&payload.to_string(), "web", SHOP_SETTINGS)
        .expect("it is an order");
    serde_json::from_str(&snapshot.order.expect("it is valid").to_json().to_string()).expect("JSON")
}

fn message(message_type: MessageType, number: u32, document: &Value) -> Outgoing {
    let now = "2027-01-01T00:00:00".parse().expect("a date");
    let trial = Trial {
        kind: "odoo",
        prefix: "web",
        sku: "MUG-01",
        now,
        since: now,
    };
    let document = model::json::parse(document.to_string().as_bytes()).expect("JSON");
    Outgoing {
        content: connector::erp::Content::read(&document),
        ..trial.delivery(message_type, number)
    }
}

/// The only refund of an order, with the ledger that the relay would load.
fn first_refund(order: &Value, refund: &Value) -> Outgoing {
    let document = json!({"order": order, "refund": refund});
    let mut message = message(MessageType::RefundCreated, 0, &document);

    let content = message.content.clone();
    let mut ledger = Ledger::from_stored(StoredLedger {
        state: OrderState::Confirmed,
        ..StoredLedger::new(content.order.expect("the order can be read"))
    });
    let refund = content.refund.expect("the refund can be read");
    ledger.add_refunds_without_split(vec![(content.refund_id, refund)]);

    message.ledger = Some(Box::new(ledger));
    message
}

/// Exports and confirms an order, and returns the id of its sale.
pub async fn export(odoo: &Odoo, gateway: &dyn Gateway, order: &Value) -> Result<i64, Failure> {
    let number = odoo
        .lines("id", "sale_order")
        .len()
        .try_into()
        .expect("there are few");
    let message = message(MessageType::OrderCreated, number, &json!({"order": order}));
    gateway.send(&message).await?;
    gateway.advance(&message).await?;
    Ok(odoo.id("sale_order"))
}

fn create(odoo: &Odoo, model: &str, values: &Value) -> i64 {
    odoo.staff(&format!("{model}/create"), &json!({"vals_list": [values]}))[0]
        .as_i64()
        .expect("an id")
}

fn write(odoo: &Odoo, model: &str, id: i64, values: &Value) {
    odoo.staff(
        &format!("{model}/write"),
        &json!({"ids": [id], "vals": values}),
    );
}

fn read(odoo: &Odoo, model: &str, id: i64, field: &str) -> Value {
    odoo.staff(
        &format!("{model}/read"),
        &json!({"ids": [id], "fields": [field]}),
    )[0][field]
        .take()
}

/// Invoices a sale, and returns the id of the posted invoice.
fn invoice(odoo: &Odoo, sale: i64) -> i64 {
    let wizard = create(
        odoo,
        "sale.advance.payment.inv",
        &json!({"sale_order_ids": [sale]}),
    );
    odoo.staff(
        "sale.advance.payment.inv/create_invoices",
        &json!({"ids": [wizard]}),
    );
    let invoice = odoo.id("account_move WHERE move_type = 'out_invoice'");
    odoo.staff("account.move/action_post", &json!({"ids": [invoice]}));
    invoice
}

/// The newest sale's tax and total, and then each line's unit price and tax.
fn figures(odoo: &Odoo) -> Vec<String> {
    let sale = odoo.id("sale_order");
    let tax = "(SELECT string_agg(name ->> 'en_US', '+') FROM account_tax JOIN account_tax_sale_order_line_rel \
               ON account_tax_id = account_tax.id WHERE sale_order_line_id = line.id)";
    let lines = odoo.lines(
        &format!("round(price_unit, 2), {tax}"),
        &format!("sale_order_line line WHERE order_id = {sale}"),
    );
    [
        odoo.lines(
            "round(amount_tax, 2), round(amount_total, 2)",
            &format!("sale_order WHERE id = {sale}"),
        ),
        lines,
    ]
    .concat()
}

#[actix_web::test]
async fn each_order_gets_its_configured_tax() {
    let odoo = Odoo::start();
    let tax = |name: &str, rate: u32, prices: &str| {
        create(
            &odoo,
            "account.tax",
            &json!({"name": name, "amount": rate, "price_include_override": prices}),
        )
    };
    let sell = async |taxes: Value, order: Value| {
        export(&odoo, &*gateway(&odoo, &json!({"taxes": taxes})), &order)
            .await
            .map(|_| figures(&odoo))
    };

    let (intra_eu, outside) = (tax("EU", 0, "tax_excluded"), tax("EX", 0, "tax_excluded"));
    let unmapped = sell(json!({}), order(EXEMPT, |_| ())).await;
    assert!(
        matches!(&unmapped, Err(Failure::Unmapped { missing, .. }) if missing.to_string() == "tax:EU:0"),
        "{unmapped:?}"
    );
    let zero = json!({"EU:0": intra_eu, "EXPORT:0": outside});
    let exempt = sell(zero.clone(), order(EXEMPT, |_| ()))
        .await
        .expect("it is sold");
    assert_eq!(exempt, ["0.00 191.32", "10.84 EU", "7.47 EU", "8.25 EU"]);
    let exported = sell(
        zero,
        order(EXEMPT, |order| order["shipping"]["country"] = json!("CH")),
    )
    .await;
    assert_eq!(
        exported.expect("it is sold"),
        ["0.00 191.32", "10.84 EX", "7.47 EX", "8.25 EX"]
    );

    let two_rates = order(TAXED, |order| {
        (order["total"], order["total_tax"]) = (json!("31.55"), json!("4.87"));
        order["tax_lines"] =
            json!([{"rate_id": 1, "rate_percent": 19}, {"rate_id": 2, "rate_percent": 7}]);
        order["shipping_lines"][0]["total"] = json!("5.00");
        order["shipping_lines"][0]["taxes"] =
            json!([{"id": 1, "total": "0.633333"}, {"id": 2, "total": "0.116667"}]);
    });
    let split = sell(json!({}), two_rates).await.expect("it is sold");
    assert_eq!(split, ["4.87 31.55", "10.84 19%", "3.33 19%", "1.67 7%"]);

    // Rounded once, the tax is a cent more than the shop's, and `erp check` says how to avoid that.
    let advises = async || {
        gateway(&odoo, &json!({}))
            .choices()
            .await
            .expect("Odoo responds")
            .concat()
            .contains("Round per Line")
    };
    let once = sell(json!({}), order(ROUNDED_PER_LINE, |_| ()))
        .await
        .expect("it is sold");
    assert_eq!(
        (once[0].as_str(), once[4].as_str(), advises().await),
        ("10.36 64.87", "-0.01", true)
    );
    write(
        &odoo,
        "res.company",
        odoo.id("res_company"),
        &json!({"tax_calculation_rounding_method": "round_per_line"}),
    );
    let per_line = sell(json!({}), order(ROUNDED_PER_LINE, |_| ()))
        .await
        .expect("it is sold");
    assert_eq!(
        (per_line[0].as_str(), per_line.len(), advises().await),
        ("10.35 64.87", 4, false)
    );

    // The shop's lines are net, and the other tax of 19 % would fit them without conversion.
    let included = json!({"19": tax("incl", 19, "tax_included")});
    let gross = sell(included.clone(), order(TAXED, |_| ()))
        .await
        .expect("it is sold");
    assert_eq!(gross, ["4.90 30.70", "12.90 incl", "4.90 incl"]);
    odoo.staff(
        "account.tax/action_archive",
        &json!({"ids": [included["19"]]}),
    );
    let id = included["19"].to_string();
    let archived = sell(included, order(TAXED, |_| ())).await;
    let Err(Failure::Unmapped { detail, .. }) = archived else {
        panic!("{archived:?}")
    };
    assert_snapshot!(detail.replace(&format!("={id}"), "=[id]"), @"item 1: --tax 19=[id] doesn't match an active sales tax in the ERP; choose another");
}

#[actix_web::test]
async fn check_finds_settings_that_would_make_orders_fail() {
    let odoo = Odoo::start();
    let check = async |options: Value| {
        gateway(&odoo, &options)
            .ping("2027-01-01T00:00:00".parse().expect("a date"))
            .await
    };
    check(json!({})).await.expect("the master data is complete");
    create(
        &odoo,
        "account.tax",
        &json!({"name": "Another 15%", "amount": 15}),
    );
    // The domestic fiscal position would otherwise tell the two taxes apart.
    let positions = odoo.staff("account.fiscal.position/search", &json!({"domain": []}));
    odoo.staff(
        "account.fiscal.position/write",
        &json!({"ids": positions, "vals": {"auto_apply": false}}),
    );
    let dollar = odoo.id("res_currency WHERE name = 'USD'");
    write(
        &odoo,
        "product.pricelist",
        odoo.id("product_pricelist"),
        &json!({"currency_id": dollar}),
    );
    let skus = json!({"shipping": "MUG-01", "fee": "NONE"});
    let found =
        check(json!({"taxes": {"19": 9999}, "journals": {"card": 9999}, "skus": skus})).await;
    let Err(Failure::Misconfigured(text)) = found else {
        panic!("{found:?}")
    };
    let number = Regex::new(r" (\(\d\))").expect("valid");
    assert_snapshot!(number.replace_all(&text, "\n$1"), @"
    Odoo is reachable, but orders for the company 'My Company' would fail:
    (1) --tax 19=9999 doesn't match an active sales tax in the ERP; choose another
    (2) the ERP has several taxes of 15 %, and your products have '15%'; to use it, run 'erp change' with --tax 'US:15=15%'
    (3) no price list is in the company's currency, EUR; create one, or choose the shop's with --pricelist
    (4) --shipping-sku MUG-01 names goods, which Odoo would wait to ship; make it a service
    (5) --fee-sku NONE names no active product
    (6) --journal card=9999 doesn't match a bank or cash journal
    ");

    // Before version 19, Odoo also needs the API user to have an email address.
    let problems = async || {
        let failure = check(json!({})).await.expect_err("the problems remain");
        failure.to_string()
    };
    let before = problems().await;
    write(
        &odoo,
        "res.users",
        odoo.id("res_users WHERE login = 'service'"),
        &json!({"email": false}),
    );
    let after = problems().await;
    assert_eq!(after != before, Odoo::version() < 19, "{after}");
}

#[actix_web::test]
async fn a_returning_buyer_is_one_customer() {
    let odoo = Odoo::start();
    let zero = json!({"0": odoo.id("account_tax WHERE amount = 0 AND type_tax_use = 'sale'")});
    let (own, all) = (
        gateway(&odoo, &json!({"taxes": zero})),
        gateway(&odoo, &json!({"matchEmail": "all"})),
    );
    // The customer's id, and the names that the invoice and the delivery slip print.
    let sell = async |gateway: &dyn Gateway, order: Value| {
        let sale = export(&odoo, gateway, &order).await.expect("it is sold");
        let printed = ["partner_invoice_id", "partner_shipping_id"]
            .map(|field| read(&odoo, "sale.order", sale, field)[1].take());
        (
            read(&odoo, "sale.order", sale, "partner_id")[0]
                .as_i64()
                .expect("an id"),
            json!(printed),
        )
    };
    let contacts = |customer: i64| {
        odoo.lines(
            "type, street",
            &format!("res_partner WHERE commercial_partner_id = {customer}"),
        )
    };

    let (ines, printed) = sell(&*own, order(TAXED, |_| ())).await;
    assert_eq!(printed, json!(["Ines Inklusive", "Ines Inklusive"]));
    assert_eq!(
        sell(
            &*own,
            order(TAXED, |order| order["billing"]["email"] =
                json!("Ines.Inklusive@example.com"))
        )
        .await
        .0,
        ines
    );
    assert_eq!(
        sell(&*own, order(TAXED, |order| order["customer_id"] = json!(7)))
            .await
            .0,
        ines
    );
    let gift = || {
        order(TAXED, |order| {
            (
                order["shipping"]["first_name"],
                order["shipping"]["address_1"],
            ) = (json!("Bob"), json!("Hof 2"));
        })
    };
    for _ in 0..2 {
        assert_eq!(
            sell(&*own, gift()).await,
            (
                ines,
                json!(["Ines Inklusive", "Ines Inklusive, Bob Inklusive"])
            )
        );
    }
    assert_eq!(contacts(ines), ["contact Musterweg 1", "delivery Hof 2"]);
    write(
        &odoo,
        "res.partner",
        odoo.id("res_partner WHERE street = 'Hof 2'"),
        &json!({"street": "Elsewhere"}),
    );
    sell(&*own, gift()).await;
    assert_eq!(
        contacts(ines),
        [
            "contact Musterweg 1",
            "delivery Elsewhere",
            "delivery Hof 2"
        ]
    );
    assert_ne!(
        sell(
            &*own,
            order(TAXED, |order| order["billing"]["company"] =
                json!("Ines KG"))
        )
        .await
        .0,
        ines
    );

    let known = json!({"name": "Büro GmbH", "is_company": true, "vat": "ATU 1234 5675", "street": "Ring 9"});
    let company = create(&odoo, "res.partner", &known);
    for _ in 0..2 {
        let printed = json!(["Büro GmbH, Berta Büro", "Büro GmbH, Berta Büro"]);
        assert_eq!(sell(&*own, order(EXEMPT, |_| ())).await, (company, printed));
    }
    assert_eq!(contacts(company), ["contact Ring 9", "other Musterweg 1"]);

    let of = |email: &str| order(TAXED, |order| order["billing"]["email"] = json!(email));
    let [first, second, stranger] = [
        ("Ines Inklusive", "a@example.com"),
        ("Ines Inklusive", "b@example.com"),
        ("Otto Fremd", "c@example.com"),
    ]
    .map(|(name, email)| create(&odoo, "res.partner", &json!({"name": name, "email": email})));
    assert_ne!(sell(&*own, of("a@example.com")).await.0, first);
    assert_eq!(sell(&*all, of("b@example.com")).await.0, second);
    assert_ne!(sell(&*all, of("c@example.com")).await.0, stranger);
}

#[actix_web::test]
async fn documents_are_fit_to_send() {
    let odoo = Odoo::start();
    let gateway = gateway(&odoo, &json!({}));
    let product = |code: &str| odoo.id(&format!("product_product WHERE default_code = '{code}'"));
    let (mug, carrier) = (
        product("MUG-01"),
        json!({"name": "DHL Paket", "product_id": product("SHIPPING")}),
    );
    let carrier = create(&odoo, "delivery.carrier", &carrier);
    let order = order(TAXED, |order| {
        order["customer_note"] = json!("Ring <3 times");
    });
    let sale = export(&odoo, &*gateway, &order).await.expect("it is sold");

    let internal = "Ring &lt;3 times<br>Payment: stripe<br>Shipping: DHL Paket";
    let delivery = odoo.lines("carrier_id, note", "stock_picking").concat();
    assert!(
        delivery.starts_with(&format!("{carrier} ")) && delivery.contains(internal),
        "{delivery}"
    );
    let logged = format!(
        "mail_message WHERE model = 'sale.order' AND body LIKE '%{internal}<br>%____-__-__ __:__%'"
    );
    assert_eq!(odoo.database.count(&logged), 1);
    // Staff who change a quantity keep the shop's price. Odoo 17 cannot, as the guide says.
    if Odoo::version() > 17 {
        let line = odoo.id(&format!("sale_order_line WHERE product_id = {mug}"));
        for qty in [3, 2] {
            write(
                &odoo,
                "sale.order.line",
                line,
                &json!({"product_uom_qty": qty}),
            );
        }
    }
    let invoice = invoice(&odoo, sale);
    let printed = odoo.lines(
        "ref, amount_total, narration",
        &format!("account_move WHERE id = {invoice}"),
    );
    assert_eq!(printed, ["121 30.70"]);

    // The product's code now belongs to another product.
    write(
        &odoo,
        "product.product",
        mug,
        &json!({"default_code": "OLD", "active": false}),
    );
    create(
        &odoo,
        "product.product",
        &json!({"name": "Another mug", "default_code": "MUG-01"}),
    );
    let refund = json!({"refundId": "ref_1", "orderId": "ord_1", "externalRefundId": "122", "amount": "25.80", "currency": "EUR",
        "items": [{"lineId": "346", "qty": 2, "amount": "25.80"}]});
    let message = first_refund(&order, &refund);
    gateway.send(&message).await.expect("it is credited");
    let note = odoo.lines(
        "ref, amount_total, reversed_entry_id",
        "account_move WHERE move_type = 'out_refund'",
    );
    assert_eq!(note, [format!("121 25.80 {invoice}")]);
    let credited = format!(
        "account_move_line WHERE move_id = {} AND display_type = 'product'",
        odoo.id("account_move")
    );
    assert_eq!(
        odoo.lines("name, round(quantity), product_id", &credited),
        [format!("Mug 2 {mug}")]
    );
}
