//! The service keeps the books of a German company, whose chart SKR03 ties revenue accounts to tax
//! rates: 8400 is for 19 %, 8300 for 7 %, 8120 for exports and 8125 for businesses in the EU. Its
//! audit trail forbids deleting what was posted.
//!
//! A mug costs 12.90, a book 24.00, and shipping 4.90. Orders are paid by card unless stated.

use serde_json::{Value, json};

use super::installation::Chart;
use super::server::Odoo;
use super::shop::{Article, BOOK, Shop};
use super::tenant::Tenant;
use super::wording::masked;
use support::http::Caller;
use support::world::{TENANT, World};

mod buyers;
mod goods;
mod money;
mod revenue;
mod tax;
mod tutorial;

pub const TAX_19: &str = "account.1_tax_ust_19_skr03";
pub const TAX_7: &str = "account.1_tax_ust_7_skr03";
pub const TAX_EU: &str = "account.1_tax_eu_sale_skr03";
pub const TAX_EXPORT: &str = "account.1_tax_export_skr03";

/// The checkout field in which the connector expects a VAT number.
pub const VAT_FIELD: &str = "_billing_vat_number";

/// SQL for the accounts and taxes of the document `document`, such as `8300/7%+8400/19%`. A rounding
/// row is no revenue, and is left out.
const REVENUE: &str = "(SELECT string_agg(DISTINCT split_part(account.name, '_', 3) || '/' || \
    coalesce(tax.name ->> 'en_US', 'untaxed'), '+') \
    FROM account_move_line item \
    JOIN ir_model_data account ON account.model = 'account.account' AND account.res_id = item.account_id \
    LEFT JOIN product_product product ON product.id = item.product_id \
    LEFT JOIN account_move_line_account_tax_rel link ON link.account_move_line_id = item.id \
    LEFT JOIN account_tax tax ON tax.id = link.account_tax_id \
    WHERE item.move_id = document.id AND item.display_type = 'product' \
    AND product.default_code IS DISTINCT FROM 'ROUNDING')";

impl<'a> Shop<'a> {
    /// A shop in front of a German Odoo, in which the book has 7 %. Odoo adds the tax to its prices.
    pub fn in_germany(world: &'a World) -> Self {
        let tenant = Tenant::with_odoo(world, Odoo::start_with(Chart::German));
        tenant.create_taxed_product(BOOK.sku, "consu", TAX_7);
        Self::in_front_of(world, tenant)
    }

    /// Like [`Shop::in_germany`], with prices that include tax, and with a service that invoices
    /// shipped orders and pays refunds out.
    fn with_german_books(world: &'a World) -> Self {
        let shop = Self::in_germany(world);
        let odoo = &shop.tenant.odoo;

        let taxes = [TAX_19, TAX_7].map(|tax| odoo.installed(tax));
        let included = json!({"price_include_override": "tax_included"});
        odoo.staff(
            "account.tax/write",
            &json!({"ids": taxes, "vals": included}),
        );

        shop.connect(&[]);
        shop
    }

    /// The options with which the service keeps the books, without any for tax-free orders.
    pub fn bookkeeping_options(&self) -> String {
        let odoo = &self.tenant.odoo;
        format!(
            "--invoice shipped --pay-out-refunds --journal stripe={} --tax 19={}",
            odoo.card_journal(),
            odoo.installed(TAX_19),
        )
    }

    /// Connects Odoo with those options and `more`. Returns what `erp check` prints.
    pub fn connect(&self, more: &[&str]) -> String {
        let usual = self.bookkeeping_options();
        let options: Vec<&str> = usual.split(' ').chain(more.iter().copied()).collect();
        self.tenant.connect(&options)
    }

    /// The option that chooses an installed tax for a rate, such as `EU:0`.
    pub fn tax_option(&self, rate: &str, tax: &str) -> String {
        format!("--tax={rate}={}", self.tenant.odoo.installed(tax))
    }

    /// A customer buys so many pieces of an article, and the warehouse ships them.
    async fn buy_and_ship(&mut self, article: Article, qty: u32) {
        self.begin_order();
        self.order_and_ship(article, qty).await;
    }

    /// Like [`Shop::buy_and_ship`], for an order that the test has begun.
    async fn order_and_ship(&mut self, article: Article, qty: u32) {
        self.edit(&[(article, qty.into())]).await;
        self.ship(qty).await;
    }

    /// SQL for Odoo's number of the order's sale.
    fn sale_name(&self) -> String {
        let sale = self.tenant.sale_id(&self.number());
        format!("(SELECT name FROM sale_order WHERE id = {sale})")
    }

    /// SQL for the order's invoices and credit notes that are not cancelled, each as `document`.
    pub fn documents_table(&self) -> String {
        format!(
            "account_move document WHERE move_type <> 'entry' AND state <> 'cancel' \
             AND invoice_origin = {}",
            self.sale_name()
        )
    }

    /// The accounts and taxes of each of those documents.
    pub fn revenue(&self) -> Vec<String> {
        self.tenant.odoo.lines(REVENUE, &self.documents_table())
    }

    /// The posted payments and, below zero, the payouts that name the order's sale.
    pub fn payments(&self) -> Vec<String> {
        let table = format!(
            "account_payment WHERE move_id IN \
             (SELECT id FROM account_move WHERE state = 'posted' AND ref LIKE {} || ' %')",
            self.sale_name()
        );
        self.tenant
            .odoo
            .lines("round(amount_company_currency_signed, 2)", &table)
    }

    /// Asserts the order's documents and payments, as in `17.80 8400/19%, -5.00 draft 8400/19% |
    /// 17.80`, and the codes of the open issues of the order and of the connection.
    #[track_caller]
    fn expect_books(&self, books: &str, issues: &[&str]) {
        let columns = format!("round(amount_total_signed, 2), nullif(state, 'posted'), {REVENUE}");
        let documents = self.tenant.odoo.lines(&columns, &self.documents_table());
        let found = format!("{} | {}", documents.join(", "), self.payments().join(", "));

        let open = self.world.rows(&format!(
            "SELECT code, params FROM issues WHERE state = 'open' \
             AND coalesce(external_order_id = '{}', true) ORDER BY code",
            self.number()
        ));
        let codes: Vec<&str> = open.iter().filter_map(|row| row["code"].as_str()).collect();

        let attempts = self.world.rows("SELECT DISTINCT detail FROM attempts");
        assert_eq!(
            (found.as_str(), codes.as_slice()),
            (books, issues),
            "{open:?} {attempts:?}"
        );
    }

    fn operator(&self) -> Caller {
        let scopes = ["operations:read", "operations:manage", "payments:write"];
        self.world.caller(TENANT, "operator", &scopes)
    }

    /// What the API lists for the order, or else for the connection. The newest issue is the first.
    async fn listed_issues(&self) -> Vec<Value> {
        let page = self.operator().get("/v1/issues").await.expect(200).json();
        let issues = page["issues"].as_array().expect("a list");

        let about = |order: Value| -> Vec<Value> {
            let of_order = issues.iter().filter(|one| one["externalOrderId"] == order);
            of_order.cloned().collect()
        };
        let of_order = about(json!(self.number()));
        if of_order.is_empty() {
            return about(Value::Null);
        }
        of_order
    }

    /// The texts of those issues, one on each line.
    pub async fn advice(&self) -> String {
        let issues = self.listed_issues().await;
        let details = issues.iter().filter_map(|issue| issue["detail"].as_str());
        masked(&details.collect::<Vec<_>>().join("\n"))
    }

    /// Asserts that those texts have these parts, such as options or frozen wording.
    async fn expect_advice(&self, parts: &[&str]) {
        let text = self.advice().await;
        for part in parts {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    /// An operator answers the order's question.
    async fn answer(&self, answer: &str) {
        self.resolve(&json!({"outcome": "answer", "answer": answer}))
            .await;
    }

    /// An operator resolves the order's newest issue.
    pub async fn resolve(&self, decision: &Value) {
        let issues = self.listed_issues().await;
        let id = issues[0]["issueId"].as_str().expect("an id");

        let path = format!("/v1/issues/{id}/resolve");
        let key = format!("decision-{}", self.world.count("operations"));
        self.operator()
            .post(&path, &key, decision)
            .await
            .expect(200);
        self.settle().await;
    }

    /// An operator retries the only dead letter.
    pub async fn retry(&self) {
        let dead = self
            .world
            .rows("SELECT operation_id FROM outbox WHERE state = 'dead_letter'");
        let id = dead[0]["operation_id"].as_str().expect("an id");

        let path = format!("/v1/operations/{id}/retry");
        let answer = self.operator().post(&path, id, &json!({})).await;
        answer.expect(200);
        self.run_workers().await;
    }

    /// The accountant gives each row of the newest document this tax.
    fn set_tax_of_rows(&self, tax: &str) {
        let odoo = &self.tenant.odoo;
        let document = odoo.id(&self.documents_table());
        let rows = odoo.lines(
            "id",
            &format!("account_move_line WHERE move_id = {document} AND display_type = 'product'"),
        );

        let values = json!({"tax_ids": [[6, 0, [odoo.installed(tax)]]]});
        let commands: Value = rows
            .iter()
            .map(|id| json!([1, id.parse::<i64>().expect("an id"), values]))
            .collect();
        self.write_document(&json!({"invoice_line_ids": commands}));
    }

    /// The accountant changes the order's newest document.
    fn write_document(&self, values: &Value) {
        let odoo = &self.tenant.odoo;
        let ids = [odoo.id(&self.documents_table())];
        odoo.staff("account.move/write", &json!({"ids": ids, "vals": values}));
    }

    /// The accountant presses a button of the order's newest document.
    fn press_on_document(&self, button: &str) {
        let odoo = &self.tenant.odoo;
        let ids = [odoo.id(&self.documents_table())];
        odoo.staff(&format!("account.move/{button}"), &json!({"ids": ids}));
    }
}

impl Tenant<'_> {
    /// Creates goods (`consu`) or a `service` with an installed tax, from which the German chart
    /// derives the revenue account.
    pub fn create_taxed_product(&self, code: &str, kind: &str, tax: &str) {
        let taxes = [self.odoo.installed(tax)];
        let product = json!({
            "name": code, "default_code": code, "type": kind, "invoice_policy": "order",
            "taxes_id": [[6, 0, taxes]],
        });
        self.create("product.product", &product);
    }
}
