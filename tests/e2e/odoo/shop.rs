//! A WooCommerce in front of the tenant: it keeps one order, changes it as the shop's staff do, and
//! sends the webhooks. Each step ends when the service and Odoo have nothing left to do.

use order_service::workers::inbox::Inbox;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::tenant::Tenant;
use support::erp::{Request, http_response};
use support::relay::{self, FAST};
use support::scripted::{Behaviour, Scripted};
use support::woocommerce::{SECRET, Woo, inbox, work};
use support::world::World;

const ORDER: &str = include_str!("../../payloads/woocommerce/26_prices_with_tax.json");
const KEY: (&str, &str) = ("ORDERS_SECRET_WOO_API", "ck_1:cs_2");
const SETTINGS: &str = r#"{"since":"2026-12-17","holdUntilPaid":["bacs"]}"#;

/// A product with its price including tax.
#[derive(Clone, Copy)]
pub struct Article {
    pub line_id: u32,
    pub sku: &'static str,
    pub cents: i64,
    pub rate: i64,
}

pub const MUG: Article = Article { line_id: 1, sku: "MUG-01", cents: 12_90, rate: 19 };
pub const BOOK: Article = Article { line_id: 2, sku: "BOOK", cents: 24_00, rate: 7 };

impl Article {
    pub fn line(self, qty: i64) -> Value {
        let gross = Decimal::new(self.cents * qty, 2);
        let net = (gross / Decimal::new(100 + self.rate, 2)).round_dp(2);
        let [net, tax] = [net, gross - net].map(|amount| amount.to_string());
        json!({"id": self.line_id, "name": self.sku, "method_title": self.sku, "sku": self.sku, "quantity": qty,
            "subtotal": net, "total": net, "total_tax": tax, "taxes": [{"id": self.rate, "total": tax}]})
    }
}

/// The shop's REST API.
#[derive(Default)]
struct Api {
    order: Value,
    refunds: Vec<Value>,
}

impl Behaviour for Api {
    fn name(request: &Request) -> String {
        request.path.split('?').next().unwrap_or_default().to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        let body = match Self::name(request).strip_prefix(&format!("/wp-json/wc/v3/orders/{}", self.order["id"])) {
            Some("") => self.order.clone(),
            Some("/refunds") => json!(self.refunds),
            _ => json!([self.order]),
        };
        http_response(200, "", &body.to_string())
    }

    fn rejection(_: &str) -> String {
        http_response(401, "", "{}")
    }

    fn not_found() -> String {
        http_response(200, "", "[]")
    }
}

pub struct Shop<'a> {
    world: &'a World,
    woo: Woo,
    api: Scripted<Api>,
    inbox: Inbox,
    pub tenant: Tenant<'a>,
    /// The newest order.
    pub order: Value,
    /// Counts the webhooks, and gives ids and times.
    clock: u32,
}

impl<'a> Shop<'a> {
    /// Connects a shop and an Odoo whose prices include tax.
    pub fn open(world: &'a World) -> Self {
        let api = Scripted::<Api>::start();
        let url = format!("http://{}", api.address());
        let options = ["--url", &url, "--api-key-env", KEY.0, "--settings", SETTINGS];
        let woo = Woo::set_by_cli(world, &options, &[KEY, FAST[0]]);
        let tenant = Tenant::of(world);
        let taxes = [7, 19].map(|rate| tenant.odoo.id(&format!("account_tax WHERE amount = {rate}")));
        tenant
            .odoo
            .staff("account.tax/write", &json!({"ids": taxes, "vals": {"price_include_override": "tax_included"}}));
        tenant.create("product.product", &json!({"name": "BOOK", "default_code": "BOOK", "invoice_policy": "order"}));
        Self { world, woo, api, inbox: inbox(world, &[SECRET, KEY]), tenant, order: Value::Null, clock: 1 }
    }

    /// A customer buys this, with shipping for 4.90, and pays by card.
    pub async fn buy(&mut self, goods: &[(Article, i64)]) {
        self.begin_order();
        self.edit(goods).await;
    }

    /// Like [`Shop::buy`], with a bank transfer that has yet to arrive.
    pub async fn buy_unpaid(&mut self, goods: &[(Article, i64)]) {
        self.begin_order();
        self.order["status"] = json!("on-hold");
        self.order["payment_method"] = json!("bacs");
        self.order["date_paid_gmt"] = Value::Null;
        self.edit(goods).await;
    }

    fn begin_order(&mut self) {
        self.order = serde_json::from_str(ORDER).expect("JSON");
        self.order["id"] = json!(self.clock);
        for field in ["number", "order_key", "transaction_id"] {
            self.order[field] = json!(self.clock.to_string());
        }
        self.order["tax_lines"] = json!([{"rate_id": 19, "rate_percent": 19}, {"rate_id": 7, "rate_percent": 7}]);
        self.order["shipping_lines"][0]["taxes"][0]["id"] = json!(19);
        self.api.with(|api| api.refunds.clear());
    }

    /// Gives the order these goods, and presses *Recalculate*.
    pub async fn edit(&mut self, goods: &[(Article, i64)]) {
        self.order["line_items"] = goods.iter().map(|(article, qty)| article.line(*qty)).collect();
        let [net, tax] = ["total", "total_tax"].map(|field| {
            let lists = ["line_items", "shipping_lines"].map(|list| self.order[list].as_array().expect("a list"));
            let amounts = lists.into_iter().flatten().map(|line| line[field].as_str().expect("text"));
            amounts.map(|amount| amount.parse::<Decimal>().expect("an amount")).sum::<Decimal>()
        });
        self.order["total"] = json!((net + tax).to_string());
        self.order["total_tax"] = json!(tax.to_string());
        self.save().await;
    }

    pub async fn set_status(&mut self, status: &str) {
        self.order["status"] = json!(status);
        match status {
            "processing" => self.order["date_paid_gmt"] = self.order["date_created_gmt"].clone(),
            "completed" => self.order["date_completed_gmt"] = self.order["date_modified_gmt"].clone(),
            _ => {}
        }
        self.save().await;
    }

    pub async fn move_to(&mut self, street: &str) {
        self.order["shipping"]["address_1"] = json!(street);
        self.save().await;
    }

    pub async fn refund(&mut self, amount: &str, goods: &[(Article, i64)]) {
        let line = |(article, qty): &(Article, i64)| {
            let mut line = article.line(-qty);
            line["meta_data"] = json!([{"key": "_refunded_item_id", "value": article.line_id.to_string()}]);
            line
        };
        let refund = json!({"id": self.clock, "amount": amount, "date_created_gmt": self.order["date_modified_gmt"],
            "line_items": goods.iter().map(line).collect::<Value>()});
        self.api.with(|api| api.refunds.insert(0, refund));
        let listed = json!({"id": self.clock, "total": format!("-{amount}")});
        self.order["refunds"].as_array_mut().expect("a list").insert(0, listed);
        self.save().await;
    }

    /// Sends the order as it is.
    pub async fn save(&mut self) {
        self.clock += 1;
        self.order["date_modified_gmt"] = json!(format!("2027-01-01T07:{:02}:00", self.clock));
        self.api.with(|api| api.order = self.order.clone());
        self.woo.send_order(&self.order).await;
        self.settle().await;
    }

    /// Lets the inbox, the relay and the poll work until none has anything left.
    pub async fn settle(&self) {
        let mut messages = None;
        while messages != Some(self.world.count("outbox")) {
            messages = Some(self.world.count("outbox"));
            work(self.world, &self.inbox).await;
            self.tenant.relay.drain(self.world).await;
            assert_eq!(self.tenant.poll().await, None);
            work(self.world, &self.inbox).await;
        }
        let attempts = self.world.rows("SELECT detail FROM attempts");
        assert_eq!(self.world.count("outbox WHERE state IN ('waiting', 'parked')"), 0, "{attempts:?}");
    }

    /// The warehouse ships so many pieces of each line.
    pub async fn ship(&self, qty: u32) {
        self.tenant.validate(self.tenant.odoo.id("stock_picking"), qty, "JD1");
        self.settle().await;
    }

    pub fn order_id(&self) -> String {
        self.column("order_id", "orders WHERE").concat()
    }

    /// The order as the API shows it.
    pub async fn shown(&self) -> Value {
        relay::order(&self.world.shop(), &self.order_id()).await
    }

    /// The parameters of the order's open issues.
    pub fn issue_details(&self) -> String {
        self.column("params", "issues WHERE state = 'open' AND").concat()
    }

    /// Asserts the [sale](Tenant::sale), and the codes of the order's open issues.
    #[track_caller]
    pub fn expect(&self, sale: &str, issues: &[&str]) {
        let open = self.column("code", "issues WHERE state = 'open' AND");
        assert_eq!((self.tenant.sale().as_str(), open.join(" ")), (sale, issues.join(" ")), "{}", self.issue_details());
    }

    fn column(&self, column: &str, table: &str) -> Vec<String> {
        let query = format!("SELECT {column} FROM {table} external_order_id = '{}' ORDER BY 1", self.order["id"]);
        self.world.rows(&query).iter().map(|row| row[column].as_str().expect("text").to_owned()).collect()
    }
}
