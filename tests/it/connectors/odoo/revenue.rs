//! Revenue accounts and the reason for a tax-free sale: what `erp check` says of them, and that a
//! draft is posted once its setting is made. Which draft passes is tested in the model.

use connector::erp::{Gateway, MessageType};
use insta::assert_snapshot;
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
async fn an_exemption_is_posted_only_for_an_address_that_its_position_covers() {
    // The position for abroad has no criteria, and Odoo applies another one in Germany.
    for (country, state) in [("CH", "posted"), ("DE", "draft")] {
        let odoo = german_odoo();
        let order = order(country, 0);
        let without_setting = gateway(&odoo, &json!({}));
        export(&*without_setting, &order).await;
        invoice(&odoo, &*without_setting, &order).await;
        let address = json!({"id": 2, "country_code": country});
        odoo.with(|odoo| odoo.documents[0]["partner_shipping_id"] = address);

        let with_setting = gateway(&odoo, &json!({"taxes": {format!("{country}:0"): 19}}));
        let found = invoice(&odoo, &*with_setting, &order).await;
        assert_eq!(found, format!("{state} 8120/19 8120/19"));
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

#[actix_web::test]
async fn the_fiscal_position_of_the_country_gives_the_tax_unless_one_is_chosen() {
    for (taxes, version, expected) in [
        (json!({}), "19.0", ["23", "5"]),
        // Before Odoo 19, a position keeps its taxes in another way.
        (json!({}), "18.0", ["23", "5"]),
        (json!({"21": 21}), "19.0", ["21", "4"]),
    ] {
        let odoo = german_odoo();
        let missing_field = (version == "18.0").then_some("is_domestic");
        odoo.with(|odoo| (odoo.version, odoo.missing_field) = (Some(version), missing_field));
        let gateway = gateway(&odoo, &json!({"taxes": taxes, "login": "service"}));
        export(&*gateway, &order("NL", 21)).await;

        let sales = orders(&odoo);
        let sent = &sales[0]["sent"][0];
        let found = ["order_line/tax_ids/.id", "fiscal_position_id/.id"].map(|name| &sent[name]);
        assert_eq!(json!(found), json!(expected), "{taxes} {version}");

        let pairs = odoo.requests("/jsonrpc?account.fiscal.position.tax/search_read");
        assert_eq!(pairs, usize::from(version == "18.0"));
    }
}

#[actix_web::test]
async fn one_request_reads_the_fiscal_positions_for_all_destinations() {
    let odoo = german_odoo();
    let gateway = gateway(&odoo, &json!({}));

    for (reference, country, rate) in [("web/1", "CH", 0), ("web/2", "NL", 21), ("web/3", "DE", 19)]
    {
        let export = delivery(MessageType::OrderCreated, reference, &order(country, rate));
        gateway.send(&export).await.expect("it is exported");
    }

    let requests = ["web_search_read", "search_read", "fields_get"]
        .map(|method| odoo.requests(&format!("account.fiscal.position/{method}")));
    assert_eq!(requests, [1, 0, 0]);
}

/// The different remedies for the misplaced revenue of the only draft.
async fn remedies(gateway: &dyn Gateway) -> Vec<String> {
    let references = ["web/1".to_owned()];
    let sales = gateway.sales(&references).await.expect("it is read");
    let books = sales[0].books.as_ref().expect("the sale has an invoice");

    let misplaced = books.documents[0].details.misplaced.iter();
    let mut remedies: Vec<String> = misplaced.map(|row| row.remedy.clone()).collect();
    remedies.dedup();
    remedies
}

#[actix_web::test]
async fn a_remedy_changes_only_what_belongs_to_the_sales_with_the_problem() {
    let for_seven = json!({"skus": {"shipping": ["SHIP", "7=SHIP7"]}});
    let mut other_goods = order("DE", 7);
    other_goods["items"][0]["sku"] = json!("ABC");

    let mut messages = Vec::new();
    for (order, options) in [
        (order("NL", 21), json!({})),
        (order("SK", 21), json!({"taxes": {"SK:21": 21}})),
        (order("DE", 7), json!({})),
        (other_goods, for_seven),
    ] {
        let odoo = german_odoo();
        let gateway = gateway(&odoo, &options);
        export(&*gateway, &order).await;
        invoice(&odoo, &*gateway, &order).await;

        let found = remedies(&*gateway).await;
        assert_eq!(found.len(), 1, "{found:?}");
        messages.extend(found);
    }
    assert_snapshot!(messages.join("\n"), @"
    open the fiscal position 'OSS B2C Netherlands', and under Account Mapping replace each revenue account of your products with one that fits all sales of that position
    give this tax of 21 % a fiscal position of its own, which replaces each revenue account of your products under Account Mapping
    create a service with the tax and the income account of 7 %, and run 'erp change' with --shipping-sku 7=CODE
    give the product 'ABC' the tax and the income account of 7 %, if that is its rate for every buyer in your own country; otherwise change the account only on the draft invoice
    ");
}

#[actix_web::test]
async fn the_first_invoice_to_a_new_country_is_posted_once_its_position_maps_the_accounts() {
    let odoo = german_odoo();
    let gateway = gateway(&odoo, &json!({}));
    let order = order("NL", 21);

    export(&*gateway, &order).await;
    let before = invoice(&odoo, &*gateway, &order).await;
    assert_eq!(before, "draft 8300/23 8400/23");

    odoo.with(|odoo| odoo.dutch_account = Some(8320));
    let after = invoice(&odoo, &*gateway, &order).await;
    assert_eq!(after, "posted 8320/23 8320/23");
}

/// The lines of advice that have this text.
async fn advice(odoo: &FakeOdoo, options: &Value, text: &str) -> Vec<String> {
    let mut advice = gateway(odoo, options).choices().await.expect("it is read");
    advice.retain(|line| line.contains(text));
    advice
}

#[actix_web::test]
async fn the_check_gives_revenue_on_the_account_of_another_rate_one_remedy() {
    let for_seven = json!({"shipping": ["SHIP", "7=SHIP7"]});
    let odoo = german_odoo();

    let mut warnings = Vec::new();
    for (options, expected) in [
        (json!({}), 1),
        (json!({"acceptRevenueAccounts": ["7"]}), 0),
        (json!({"sellerChargesNoTax": true}), 0),
        (json!({"skus": for_seven, "taxes": {"EXPORT:0": 19}}), 0),
        (json!({"skus": for_seven, "taxes": {"ES:21": 22}}), 1),
        (json!({"skus": for_seven, "taxes": {"NL:21": 23}}), 1),
    ] {
        let found = advice(&odoo, &options, "warning").await;
        assert_eq!(found.len(), expected, "{options}: {found:?}");
        warnings.extend(found);
    }
    assert_snapshot!(warnings.join("\n"), @"
    warning: revenue at 7 % would be booked to the account for a different tax: SHIP on '8400 Revenue'; create a service with the tax and the income account of 7 %, and run 'erp change' with --shipping-sku 7=CODE
    warning: revenue at 21 % would be booked to the account for a different tax: ABC on '8400 Revenue', BOOK on '8300 Revenue', SHIP on '8400 Revenue'; give this tax of 21 % a fiscal position of its own, which replaces each revenue account of your products under Account Mapping
    warning: revenue at 21 % would be booked to the account for a different tax: ABC on '8400 Revenue', BOOK on '8300 Revenue', SHIP on '8400 Revenue'; open the fiscal position 'OSS B2C Netherlands', and under Account Mapping replace each revenue account of your products with one that fits all sales of that position
    ");

    let for_any_rate = FakeOdoo::start();
    assert_eq!(advice(&for_any_rate, &json!({}), "revenue").await, [""; 0]);
}

#[actix_web::test]
async fn the_check_shows_the_accounts_and_gives_no_warning_about_countries_that_may_not_be_used() {
    let options = json!({
        "skus": {"shipping": ["SHIP", "7=SHIP7"], "rounding": "ROUNDING"}, "timeZone": "Europe/Berlin",
    });

    assert_snapshot!(advice(&german_odoo(), &options, "").await.join("\n"), @"
    booked to '8300 Revenue' and '1410 Receivables': '7%'
    booked to '8400 Revenue' and '1410 Receivables': '19%'
    invoices would stay drafts under the fiscal positions 'OSS B2C Netherlands'; before you sell to one of these countries, open its position, and under Account Mapping replace each revenue account of your products with one for that country's sales
    ");
}
