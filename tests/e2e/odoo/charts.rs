//! The service keeps right books with the charts of five countries. Each is set up as in the
//! tutorial, and then by following what `erp check` prints.

use regex::Regex;
use serde_json::{Value, json};

use super::german::VAT_FIELD;
use super::installation::Chart;
use super::server::Odoo;
use super::shop::{Article, BOOK, MUG, Shop};
use super::tenant::Tenant;
use support::world::World;

mod france;
mod month;
mod new_york;
mod questions;
mod statement;

/// The number of the account of the journal item `item`.
const ACCOUNT: &str = "(SELECT code_store ->> '1' FROM account_account WHERE id = item.account_id)";

/// A shop whose Odoo has a country's chart.
struct Seller<'a> {
    shop: Shop<'a>,
    /// The further options of `erp set`.
    options: Vec<String>,
}

/// Who buys, and at which rates the shop taxes a mug and a book.
#[derive(Clone, Copy)]
struct Buyer {
    country: &'static str,
    vat_number: Option<&'static str>,
    rates: [i64; 2],
}

const fn consumer(country: &'static str, rates: [i64; 2]) -> Buyer {
    Buyer {
        country,
        vat_number: None,
        rates,
    }
}

const fn business(country: &'static str, vat_number: &'static str) -> Buyer {
    Buyer {
        country,
        vat_number: Some(vat_number),
        rates: [0, 0],
    }
}

impl<'a> Seller<'a> {
    /// Prices include tax, and the book has the installed tax `reduced`.
    fn open(world: &'a World, chart: Chart, reduced: &str) -> Seller<'a> {
        let tenant = Tenant::with_odoo(world, Odoo::start_with(chart));
        let settings = json!({
            "tax_calculation_rounding_method": "round_per_line", "account_price_include": "tax_included",
        });
        tenant.change("res.company", "true", &settings);
        for (code, kind) in [(BOOK.sku, "consu"), ("SHIPPING-R", "service")] {
            tenant.create_taxed_product(code, kind, reduced);
        }

        let options = format!(
            "--time-zone Europe/Vienna --journal stripe={} --invoice shipped --pay-out-refunds",
            tenant.odoo.card_journal()
        );
        Seller {
            shop: Shop::in_front_of(world, tenant),
            options: options.split(' ').map(str::to_owned).collect(),
        }
    }

    /// An Austrian seller who has done all that `erp check` says, for Germany and the Netherlands.
    fn in_austria(world: &'a World) -> Seller<'a> {
        let reduced = "account.1_account_tax_template_sales_10_code029";
        let mut seller = Seller::open(world, Chart::Austrian, reduced);
        seller
            .options
            .push("--shipping-sku=10=SHIPPING-R".to_owned());

        let printed = seller.follow_commands("--tax");
        for advice in [
            "give the product 'BOOK' an income account for its own tax of 10 %",
            "invoices would stay drafts under the fiscal positions 'OSS B2C Belgium'",
            "enter Legal Notes on the tax '0% Ust IGL Nart6'",
        ] {
            assert!(printed.contains(advice), "{advice}: {printed}");
        }

        let tenant = &seller.shop.tenant;
        let values = json!({"property_account_income_id": seller.account("4001")});
        for code in ["BOOK", "SHIPPING-R"] {
            tenant.change(
                "product.product",
                &format!("default_code = '{code}'"),
                &values,
            );
        }
        let (_, printed) = seller.check();
        assert!(
            printed.contains("open the fiscal position 'Drittstaaten'"),
            "{printed}"
        );

        let account = json!({"name": "Revenue OSS", "code": "4333", "account_type": "income"});
        tenant.create("account.account", &account);
        seller.map("Drittstaaten", &["4001"], "4200");
        for position in ["OSS B2C Germany", "OSS B2C Netherlands"] {
            seller.map(position, &["4000", "4001"], "4333");
        }
        seller
    }

    /// Adds each `option` that `erp check` suggests, until it suggests none. Returns what it then prints.
    fn follow_commands(&mut self, option: &str) -> String {
        let command = Regex::new(&format!(
            r"'erp change' with ({option}) (?:'([^']+)'|([\w:=]+))"
        ))
        .expect("valid");
        for _ in 0..4 {
            let (has_passed, printed) = self.check();
            let found = command.captures_iter(&printed);
            let found: Vec<String> = found
                .map(|one| one.extract())
                .map(|(_, [option, value])| format!("{option}={value}"))
                .collect();
            if found.is_empty() {
                assert!(has_passed, "{printed}");
                return printed;
            }
            self.options.extend(found);
        }
        panic!("the check keeps suggesting options: {:?}", self.options);
    }

    fn check(&self) -> (bool, String) {
        let options: Vec<&str> = self.options.iter().map(String::as_str).collect();
        self.shop.tenant.try_connect(&options)
    }

    fn account(&self, code: &str) -> i64 {
        let odoo = &self.shop.tenant.odoo;
        odoo.id(&format!(
            "account_account WHERE code_store ->> '1' = '{code}'"
        ))
    }

    /// Adds to the *Account Mapping* of a fiscal position.
    fn map(&self, position: &str, accounts: &[&str], replacement: &str) {
        let pair = |code: &&str| json!([0, 0, {"account_src_id": self.account(code), "account_dest_id": self.account(replacement)}]);
        self.shop.tenant.change(
            "account.fiscal.position",
            &format!("name ->> 'en_US' = '{position}'"),
            &json!({"account_ids": accounts.iter().map(pair).collect::<Value>()}),
        );
    }

    /// Activates the Swiss franc, and gives it a price list. Returns the currency's id.
    fn accept_francs(&self) -> i64 {
        let tenant = &self.shop.tenant;
        let franc = tenant.odoo.installed("base.CHF");
        tenant.change("res.currency", "name = 'CHF'", &json!({"active": true}));
        tenant.create(
            "product.pricelist",
            &json!({"name": "CHF", "currency_id": franc}),
        );
        franc
    }

    /// Begins an order that is paid by card, with shipping at this rate.
    fn begin(&mut self, buyer: Buyer, shipping_rate: i64) {
        let shop = &mut self.shop;
        shop.begin_order();
        shop.set_buyer("Anna", "Muster", &format!("{}@example.com", shop.number()));
        shop.set_country(buyer.country);
        if let Some(vat_number) = buyer.vat_number {
            shop.set_company(&format!("Firma {vat_number}"), VAT_FIELD, vat_number);
        }

        let tax_line = |rate| json!({"rate_id": rate, "rate_percent": rate, "rate_code": format!("{}-VAT-1", buyer.country)});
        shop.order["tax_lines"] = Value::from(buyer.rates.map(tax_line));
        shop.set_shipping_rate(shipping_rate);
    }

    /// The buyer orders a mug, a book, or both. Returns the order's number.
    async fn sell(&mut self, buyer: Buyer, [mugs, books]: [i64; 2]) -> String {
        let [standard, reduced] = buyer.rates;
        self.begin(buyer, if mugs > 0 { standard } else { reduced });

        let mut goods: Vec<(Article, i64)> = vec![
            (MUG.at_rate(standard), mugs),
            (BOOK.at_rate(reduced), books),
        ];
        goods.retain(|(_, qty)| *qty > 0);
        self.shop.edit(&goods).await;
        self.shop.number()
    }

    fn ship(&self, number: &str) {
        let tenant = &self.shop.tenant;
        let delivery =
            json!({"ids": [tenant.newest_transfer(number)], "context": {"skip_sms": true}});
        tenant
            .odoo
            .staff("stock.picking/button_validate", &delivery);
    }

    /// The customer buys these goods, and the warehouse ships them.
    async fn complete(&mut self, goods: &[(Article, i64)]) {
        self.shop.edit(goods).await;
        self.ship(&self.shop.number());
        self.shop.settle().await;
    }

    /// The journal items of the current order's documents, such as `posted paid 2000: 4000/20% Ust`.
    fn booked(&self) -> String {
        let of_document = "FROM account_move_line item WHERE item.move_id = document.id";
        let tax = "(SELECT string_agg(tax.name ->> 'en_US', '+') FROM account_tax tax \
                   JOIN account_move_line_account_tax_rel link ON link.account_tax_id = tax.id \
                   WHERE link.account_move_line_id = item.id)";
        let columns = format!(
            "state, CASE WHEN amount_residual = 0 THEN 'paid' ELSE 'open' END, \
             (SELECT concat({ACCOUNT}, ':') {of_document} AND display_type = 'payment_term'), \
             (SELECT string_agg(DISTINCT concat({ACCOUNT}, '/', coalesce({tax}, 'untaxed')), ', ') \
              {of_document} AND display_type = 'product')"
        );
        let odoo = &self.shop.tenant.odoo;
        odoo.lines(&columns, &self.shop.documents_table())
            .join(" | ")
    }
}
