//! Revenue accounts and the reason for a tax-free sale: what `erp check` says of them, and that a
//! draft is posted once its setting is made. Which draft passes is tested in the model.

use connector::erp::{Gateway, MessageType};
use ledger::{Ledger, OrderState, StoredLedger};
use model::body::Body;
use serde_json::{Value, json};
use support::odoo::FakeOdoo;

use super::{connection, created, orders};
use crate::connectors::sales::{self, delivery};

fn german_odoo() -> FakeOdoo {
    let odoo = FakeOdoo::start();
    odoo.with(|odoo| odoo.ties_accounts_to_rates = true);
    odoo
}

/// A gateway that invoices, with these further options.
fn gateway(odoo: &FakeOdoo, more: &Value) -> Box<dyn Gateway> {
    let mut options = json!({
        "database": "shop", "taxes": {"19": 14}, "skus": {"shipping": "SHIP"},
        "bookkeeping": {"invoice": "paid"},
    });
    for (name, value) in more.as_object().expect("options have names") {
        options[name] = value.clone();
    }
    sales::gateway(&connection(odoo, &options.to_string()))
}

/// A book for 80 and its shipping for 20, both at one rate.
fn order(country: &str, rate: u32) -> Value {
    let taxes = json!([{"rate": rate}]);
    json!({
        "customerId": "c", "currency": "EUR", "shippingAddress": {"country": country},
        "totals": {"gross": (100 + rate).to_string()},
        "items": [
            {"sku": "BOOK", "qty": 1, "total": "80", "taxes": taxes},
            {"kind": "shipping", "name": "Post", "qty": 1, "total": "20", "taxes": taxes},
        ],
    })
}

fn body<T: Body>(value: &Value) -> T {
    let document = model::json::parse(value.to_string().as_bytes()).expect("it is JSON");
    T::read(&document).expect("it is valid")
}

async fn export(gateway: &dyn Gateway, order: &Value) {
    let export = created(order);
    gateway.send(&export).await.expect("it is exported");
    gateway.advance(&export).await.expect("it is confirmed");
}

/// Asks for the bookkeeping of the paid order. Returns the state of its only invoice, and the
/// account and the first tax of each row.
async fn invoice(odoo: &FakeOdoo, gateway: &dyn Gateway, order: &Value) -> String {
    let mut stored = StoredLedger::new(body(order));
    stored.state = OrderState::Confirmed;
    stored.paid = stored.order.gross().expect("it has a total");

    let mut message = delivery(MessageType::BookkeepingDue, "web/1", order);
    let request = json!({"invoices": true, "creditNotes": [], "payouts": [], "figures": "1"});
    message.content.bookkeeping = Some(body(&request));
    message.ledger = Some(Box::new(Ledger::from_stored(stored)));
    gateway.send(&message).await.expect("no step is rejected");

    let invoices = odoo.with(|odoo| odoo.documents.clone());
    assert_eq!(invoices.len(), 1);

    let mut words = vec![invoices[0]["state"].as_str().unwrap_or_default().to_owned()];
    for row in invoices[0]["invoice_line_ids"].as_array().expect("a list") {
        let (account, tax) = (&row["account_id"]["id"], &row["tax_ids"][0]["id"]);
        words.push(format!("{account}/{tax}"));
    }
    words.join(" ")
}

#[actix_web::test]
async fn a_draft_waits_for_its_setting_and_is_then_posted() {
    let with_seven = (order("DE", 7), "draft 8300/17 8400/17");
    let export_free_of_tax = (order("CH", 0), "draft 8300/null 8400/null");

    for ((order, before), setting, after) in [
        (
            &with_seven,
            json!({"skus": {"shipping": ["SHIP", "7=SHIP7"]}}),
            "posted 8300/17 8300/17",
        ),
        (
            &with_seven,
            json!({"acceptRevenueAccounts": ["7"]}),
            "posted 8300/17 8400/17",
        ),
        (
            &export_free_of_tax,
            json!({"taxes": {"EXPORT:0": 19}}),
            "posted 8120/19 8120/19",
        ),
        (
            &export_free_of_tax,
            json!({"sellerChargesNoTax": true}),
            "posted 8300/null 8400/null",
        ),
        (
            &export_free_of_tax,
            json!({"taxes": {"EU:0": 18}}),
            "draft 8300/null 8400/null",
        ),
    ] {
        let odoo = german_odoo();
        let without_setting = gateway(&odoo, &json!({}));
        export(&*without_setting, order).await;
        assert_eq!(invoice(&odoo, &*without_setting, order).await, *before);

        let with_setting = gateway(&odoo, &setting);
        let found = invoice(&odoo, &*with_setting, order).await;
        assert_eq!(found, after, "{setting}");
    }
}

#[actix_web::test]
async fn with_its_settings_an_invoice_needs_no_correction() {
    let settings = json!({"skus": {"shipping": ["SHIP", "7=SHIP7"]}, "taxes": {"EXPORT:0": 19}});

    for (order, position, expected) in [
        (order("DE", 7), None, "posted 8300/17 8300/17"),
        // Odoo would take a company in another state of the EU to be free of tax.
        (order("SK", 7), Some("4"), "posted 8300/17 8300/17"),
        (order("CH", 0), Some("3"), "posted 8120/19 8120/19"),
    ] {
        let odoo = german_odoo();
        let gateway = gateway(&odoo, &settings);
        export(&*gateway, &order).await;

        assert_eq!(invoice(&odoo, &*gateway, &order).await, expected);
        let sent = orders(&odoo)[0]["sent"][0]["fiscal_position_id/.id"].clone();
        assert_eq!(sent.as_str(), position);
        assert_eq!(odoo.requests("account.move/write"), 0);
        assert_eq!(odoo.requests("account.account/web_search_read"), 0);
    }
}

/// The lines of advice that have this text.
async fn advice(odoo: &FakeOdoo, options: &Value, text: &str) -> Vec<String> {
    let mut advice = gateway(odoo, options).choices().await.expect("it is read");
    advice.retain(|line| line.contains(text));
    advice
}

#[actix_web::test]
async fn the_check_warns_of_each_rate_on_the_account_of_another() {
    let warning = |rate: u32, products: &str| {
        format!(
            "warning: revenue at {rate} % would be booked on the account of another rate: {products}"
        )
    };
    let for_seven = json!({"shipping": ["SHIP", "7=SHIP7"]});
    let odoo = german_odoo();

    for (options, expected) in [
        (json!({}), vec![warning(7, "SHIP on '8400 Revenue'")]),
        (json!({"acceptRevenueAccounts": ["7"]}), vec![]),
        (json!({"sellerChargesNoTax": true}), vec![]),
        (
            json!({"skus": for_seven, "taxes": {"EXPORT:0": 19}}),
            vec![],
        ),
        (
            json!({"skus": for_seven, "taxes": {"ES:21": 22}}),
            vec![warning(
                21,
                "ABC on '8400 Revenue', BOOK on '8300 Revenue', SHIP on '8400 Revenue'",
            )],
        ),
    ] {
        let found = advice(&odoo, &options, "warning").await;
        assert_eq!(found, expected, "{options}");
    }

    let for_any_rate = FakeOdoo::start();
    assert_eq!(advice(&for_any_rate, &json!({}), "revenue").await, [""; 0]);
}

#[actix_web::test]
async fn the_check_names_the_missing_reasons_for_tax_free_orders() {
    let odoo = FakeOdoo::start();
    let about_reason = "until its reason is known";

    let found = advice(&odoo, &json!({"taxes": {"EU:0": 18}}), about_reason).await;
    let missing = "set --tax EXPORT:0=ID, --tax DE:0=ID;";
    assert!(found[0].contains(missing), "{found:?}");

    for options in [
        json!({"taxes": {"EU:0": 18, "EXPORT:0": 19, "DE:0": 19}}),
        json!({"taxes": {"0": 19}}),
        json!({"sellerChargesNoTax": true}),
    ] {
        assert_eq!(advice(&odoo, &options, about_reason).await, [""; 0]);
    }
}
