//! Which tax a line gets in a chart that has one for goods and one for services, and what
//! `erp check` says of a shop's rates. Regional rates are tested with the resolver.

use connector::Failure;
use connector::erp::Gateway;
use connector::erp::sale_options::SaleOptions;
use connector::erp::tax::{Tax, TaxResolver};
use insta::assert_snapshot;
use model::body::Body;
use model::order::Order;
use serde_json::{Value, json};
use support::db_test;
use support::erp::{Request, http_response};
use support::odoo::Odoo;
use support::process;
use support::relay::{FAST, SECRET, set};
use support::scripted::{Behaviour, Scripted};
use support::woocommerce::Woo;
use support::world::{TENANT, World};

use super::created;
use crate::connectors::sales;

/// Each tax with its rate, its scope, and the tax that it replaces.
const TAXES: [(u32, &str, u32, &str, Option<u32>); 11] = [
    (14, "19% G", 19, "consu", None),
    (15, "19% S", 19, "service", None),
    (16, "19% G copy", 19, "consu", None),
    (30, "0% EXEMPT S", 0, "service", None),
    (31, "0% EU G", 0, "consu", Some(14)),
    (32, "0% EU S", 0, "service", Some(15)),
    (33, "0% EX G", 0, "consu", Some(14)),
    (34, "0% EX S", 0, "service", Some(15)),
    (35, "19.0% CY VAT", 19, "", Some(14)),
    (21, "State 21%", 21, "", None),
    (22, "County 21%", 21, "", None),
];

/// The fake Odoo with that chart, for a company in France. It also serves a shop's settings.
#[derive(Default)]
struct Chart(Odoo);

impl Chart {
    fn positions() -> Value {
        let all = [
            (1, &["FR"][..], false, &[14, 15, 16, 30][..]),
            (2, &["MC"], false, &[14, 15, 16, 30]),
            (3, &["FR", "DE", "CY"], true, &[31, 32]),
            (4, &["CY"], false, &[35]),
            (5, &[], false, &[33, 34]),
        ];
        let position = |(id, countries, needs_vat, taxes): (u32, &[&str], bool, &[u32])| {
            let countries: Vec<Value> = countries
                .iter()
                .map(|code| json!({"id": id, "code": code}))
                .collect();
            json!({"id": id, "sequence": id, "auto_apply": true, "vat_required": needs_vat, "tax_ids": taxes,
                "is_domestic": id == 1, "country_id": countries.first().filter(|_| countries.len() == 1),
                "country_group_id": (countries.len() > 1).then(|| json!({"id": id, "country_ids": countries}))})
        };
        // Only the sequence says which one Odoo tries first.
        json!({"records": all.into_iter().rev().map(position).collect::<Value>()})
    }

    fn products(domain: &Value) -> Value {
        let all = [
            (1, "MUG", 14),
            (2, "WORKSHOP", 15),
            (5, "SHIP", 21),
            (6, "COURSE", 30),
        ];
        let found = all.into_iter().filter(|(_, code, tax)| {
            let wanted = domain[0][2].as_array();
            wanted.is_some_and(|any| any.contains(&json!(code)) || any.contains(&json!(tax)))
        });
        found
            .map(|(id, code, tax)| json!({"id": id, "default_code": code, "uom_id": [1, "Units"], "taxes_id": [tax]}))
            .collect()
    }
}

impl Behaviour for Chart {
    fn name(request: &Request) -> String {
        let name = Odoo::name(request);
        let path = name.split('?').next().unwrap_or_default();
        path.trim_start_matches("/wp-json/wc/v3/").to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        let sent: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let rate = |id: u32, place: [&str; 2], rate: &str, name: &str| json!({"id": id, "country": place[0], "state": place[1], "rate": rate, "name": name, "priority": 1});

        let response = match Self::name(request).as_str() {
            "account.tax/search_read" => TAXES
                .map(|(id, name, rate, scope, replaced)| {
                    json!({"id": id, "name": name, "amount": rate, "tax_scope": (!scope.is_empty()).then_some(scope),
                        "original_tax_ids": Vec::from_iter(replaced)})
                })
                .into(),
            "account.fiscal.position/web_search_read" => Self::positions(),
            "product.product/search_read" => Self::products(&sent["domain"]),
            "res.company/search_read" => {
                json!([{"id": 1, "currency_id": [126, "EUR"], "country_code": "FR", "account_sale_tax_id": 14}])
            }
            // The fake knows only a few countries.
            "res.partner/load" => json!({"ids": [1], "messages": []}),
            "settings/general" => json!([
                {"id": "woocommerce_currency", "value": "EUR"}, {"id": "woocommerce_calc_taxes", "value": "yes"},
            ]),
            "taxes" => json!([
                rate(1, ["", ""], "19.0000", "TVA"), rate(2, ["DE", ""], "7.0000", "USt"), rate(3, ["CH", ""], "0.0000", "None"),
                rate(4, ["US", "NY"], "21.0000", "State"), rate(5, ["US", "NJ"], "21.0000", "Tax"),
                rate(6, ["US", "PA"], "21.0000", "State"), rate(7, ["US", "NY"], "21.0000", "State"),
            ]),
            "payment_gateways" => json!([
                {"id": "card", "enabled": true}, {"id": "bacs", "enabled": true}, {"id": "cod", "enabled": false},
            ]),
            _ => return self.0.execute(request),
        };
        http_response(200, "", &response.to_string())
    }

    fn rejection(name: &str) -> String {
        Odoo::rejection(name)
    }

    fn not_found() -> String {
        Odoo::not_found()
    }
}

fn gateway(odoo: &Scripted<Chart>, choices: &Value) -> Box<dyn Gateway> {
    let options = json!({"database": "shop", "taxes": choices, "skus": {"shipping": "SHIP"}});
    let url = format!("http://{}", odoo.address());
    sales::gateway(&sales::connection("odoo", &url, &options.to_string()))
}

/// Exports lines such as `MUG 19, SHIP 19` to a country. `DE+` stands for a business. Returns the
/// names of the taxes and the id of the position, or else what has to be chosen.
async fn export(destination: &str, lines: &str, choices: &Value) -> String {
    let line = |text: &str| {
        let (sku, rate) = text.split_once(' ').expect("a SKU and a rate");
        let kind = if sku == "SHIP" { "shipping" } else { "product" };
        let sku = (kind == "product").then_some(sku);
        json!({"kind": kind, "sku": sku, "name": "Line", "qty": 1, "total": "10", "taxes": [{"rate": rate}]})
    };
    let vat_number = destination.ends_with('+').then_some("DE123456788");
    let order = json!({
        "customer": {"name": "Anna", "business": {"vatNumber": vat_number}}, "currency": "EUR",
        "shippingAddress": {"country": &destination[..2]}, "items": lines.split(", ").map(line).collect::<Value>(),
    });

    let odoo = Scripted::<Chart>::start();
    let sent = gateway(&odoo, choices).send(&created(&order)).await;
    if let Err(Failure::Unmapped { missing, .. }) = &sent {
        return missing.to_string();
    }

    // The fake computes its totals with a chart of its own, so only what was sent counts.
    let sent = odoo.with(|chart| chart.0.orders[0]["sent"].clone());
    let name = |row: &Value| {
        let id = row["order_line/tax_ids/.id"]
            .as_str()
            .and_then(|id| id.parse().ok());
        let tax = TAXES.iter().find(|tax| Some(tax.0) == id);
        tax.map_or("none", |tax| tax.1)
    };
    let names: Vec<&str> = sent[1]
        .as_array()
        .expect("a list")
        .iter()
        .map(name)
        .collect();
    let position = sent[0]["fiscal_position_id/.id"].as_str().unwrap_or("none");
    format!("{} in {position}", names.join(", "))
}

#[actix_web::test]
async fn a_line_gets_its_products_tax_as_the_automatic_position_maps_it() {
    for (destination, lines, expected) in [
        (
            "FR",
            "MUG 19, WORKSHOP 19, COURSE 0",
            "19% G, 19% S, 0% EXEMPT S in 1",
        ),
        ("MC", "MUG 19, WORKSHOP 19", "19% G, 19% S in 1"),
        ("FR+", "WORKSHOP 19", "19% S in 1"),
        ("DE+", "MUG 0, WORKSHOP 0", "0% EU G, 0% EU S in 3"),
        ("CH", "WORKSHOP 0, COURSE 0", "0% EX S, 0% EXEMPT S in 5"),
        // Shipping follows the goods.
        ("FR", "WORKSHOP 19, SHIP 19", "19% S, 19% S in 1"),
        ("CH", "MUG 0, SHIP 0", "0% EX G, 0% EX G in 5"),
        // A domestic tax doesn't pass through another country's position.
        (
            "CY",
            "WORKSHOP 19, COURSE 0",
            "19.0% CY VAT, 0% EXEMPT S in 4",
        ),
        ("DE", "WORKSHOP 19", "tax:DE:19"),
        // Nothing is guessed for a product with another rate, or for a free line in a taxed order.
        ("FR", "COURSE 19", "tax:FR:19"),
        ("FR", "MUG 0", "none in none"),
        ("US+", "COURSE 0, MUG 0", "0% EXEMPT S, 0% EX G in 5"),
    ] {
        let found = export(destination, lines, &json!({})).await;
        assert_eq!(found, expected, "{destination}: {lines}");
    }
}

#[actix_web::test]
async fn a_choice_selects_the_position_in_which_the_product_decides() {
    for (choices, destination, lines, expected) in [
        (
            json!({"FR:19": 14}),
            "FR",
            "WORKSHOP 19, COURSE 19",
            "19% S, 19% G in 1",
        ),
        (json!({"FR:19": 15}), "FR", "MUG 19", "19% G in 1"),
        (json!({"EU:0": 31}), "DE+", "WORKSHOP 0", "0% EU S in 3"),
        (json!({"FR:0": 33}), "FR", "COURSE 0", "0% EXEMPT S in 1"),
        (
            json!({"FR:0": 33}),
            "FR",
            "COURSE 0, SHIP 0",
            "0% EXEMPT S, 0% EXEMPT S in 1",
        ),
        // Below the threshold of the One Stop Shop.
        (
            json!({"19": 14}),
            "CY",
            "MUG 19, WORKSHOP 19",
            "19% G, 19% S in 1",
        ),
        (
            json!({"CY:19": 35}),
            "CY",
            "WORKSHOP 19",
            "19.0% CY VAT in 4",
        ),
        // Every new product has the standard tax, so that says nothing against a choice.
        (json!({"19": 16}), "FR", "MUG 19", "19% G copy in 1"),
        (json!({"19": 99}), "FR", "WORKSHOP 19", "tax:FR:19"),
        // Free shipping in a taxed order is no export.
        (
            json!({"CH:21": 21}),
            "CH",
            "WORKSHOP 21, MUG 0",
            "State 21%, none in 1",
        ),
    ] {
        let found = export(destination, lines, &choices).await;
        assert_eq!(found, expected, "{choices} {destination}: {lines}");
    }
}

#[actix_web::test]
async fn the_check_needs_no_choice_and_lists_the_products_that_one_does_not_cover() {
    let odoo = Scripted::<Chart>::start();
    let about_19 = async |choices: Value| {
        let mut advice = gateway(&odoo, &choices)
            .choices()
            .await
            .expect("it is read");
        advice.retain(|line| line.contains("19"));
        advice.join("\n")
    };

    assert_eq!(about_19(json!({})).await, "");
    assert_snapshot!(about_19(json!({"FR:19": 14})).await, @"products with the tax '19% S', such as WORKSHOP, keep it instead of '19% G' from --tax FR:19");
}

#[db_test(either)]
async fn the_check_tries_the_rates_and_the_payment_methods_of_a_shop(world: World) {
    const KEY: (&str, &str) = ("ORDERS_SECRET_WOO_API", "ck_1:cs_2");
    let server = Scripted::<Chart>::start();
    let url = format!("http://{}", server.address());

    let shop = [
        "--url",
        &url,
        "--api-key-env",
        KEY.0,
        "--settings",
        r#"{"since":"2026-12-17"}"#,
    ];
    Woo::set_by_cli(&world, &shop, &[KEY, FAST[0]]);
    let options = r#"{"database":"shop","journals":{"card":6}}"#;
    set(&world, &sales::connection("odoo", &url, options));

    let check = ["erp", "check", "--tenant", TENANT];
    let output = process::run(world.database().url(), &check, &[SECRET, KEY, FAST[0]]);
    assert!(output.status.success(), "{output:?}");

    let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("it is text");
    let of_shop: Vec<&str> = printed
        .lines()
        .filter(|line| line.starts_with("shop '"))
        .collect();
    assert_snapshot!(of_shop.join("\n"), @"
    shop 'woocommerce/sk': some orders to DE would wait: the ERP has no sales tax of 7 %; create it there
    shop 'woocommerce/sk': some orders to US would wait: which tax is the shop's 'Tax' of 21 %? Create one in the ERP, and choose it with --tax '21@woocommerce/sk#5=TAX', or choose one of these: --tax '21@woocommerce/sk#5=State 21%', --tax '21@woocommerce/sk#5=County 21%'. If all rates named 'Tax' are one tax, give it that name in the ERP instead
    shop 'woocommerce/sk': some orders to US would wait: which tax is the shop's 'State' of 21 %? Create one in the ERP, and choose it with --tax '21@woocommerce/sk#6=TAX', or choose one of these: --tax '21@woocommerce/sk#6=State 21%', --tax '21@woocommerce/sk#6=County 21%'. That name may stand for another state's tax. If this state has many such rates, rename them in the shop after their tax in the ERP instead
    shop 'woocommerce/sk': several regional rates, such as 21@woocommerce/sk#4 and 21@woocommerce/sk#7, would be booked as 'State 21%'; if they're owed to different authorities, run 'erp change' with an option such as --tax '21@woocommerce/sk#7=TAX'
    shop 'woocommerce/sk': payments by bacs aren't booked, which is right if they reach Odoo with a bank statement; otherwise run 'erp change' with an option such as --journal bacs=JOURNAL
    ");
}

#[db_test(either)]
async fn the_first_order_with_a_regional_rate_decides_what_that_rate_stands_for(world: World) {
    let shop = world.caller(TENANT, "shop", &["orders:write"]);
    set(
        &world,
        &sales::connection("odoo", "http://127.0.0.1:1", r#"{"database":"shop"}"#),
    );
    let orders = ["albany", "onondaga"].map(|id| {
        let tax = json!({"rate": 4, "rateId": id, "label": "County tax"});
        let line = json!({"sku": "MUG", "qty": 1, "total": 100, "taxes": [tax]});
        json!({"customerId": "c", "currency": "USD", "shippingAddress": {"country": "US", "region": "NY"}, "items": [line]})
    });
    for (key, order) in ["first", "second"].into_iter().zip(&orders) {
        shop.post("/v1/orders", key, order).await.expect(201);
    }

    let stored = &world.rows("SELECT mappings FROM connections WHERE kind = 'odoo'")[0]["mappings"];
    let mut options = SaleOptions::default();
    options
        .apply(stored.as_str().expect("text"))
        .expect("they are valid");

    let taxes = [Tax::new(1, "Albany County 4%".to_owned(), 4.into(), false)];
    let has_tax = orders.map(|order| {
        let json = model::json::parse(order.to_string().as_bytes()).expect("it is JSON");
        let order = Order::parse(&json).expect("it is an order");
        let resolver =
            TaxResolver::new(&order, &taxes, &options.taxes).after(&options.first_regions);
        resolver.of_line(&order.items[0]).is_ok()
    });
    assert_eq!(has_tax, [true, false]);
}
