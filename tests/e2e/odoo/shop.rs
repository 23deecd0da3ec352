//! A WooCommerce in front of the tenant: it keeps one order, changes it as the shop's staff do, and
//! sends the webhooks. Each step ends when the service and Odoo have nothing left to do, unless the
//! shop works on a batch of orders.

use std::collections::HashMap;

use inbox::Inbox;
use model::time::Timestamp;
use order_service::connections::connection::{Connection, Destination};
use order_service::issues::Params;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use support::erp::{Request, http_response};
use support::relay::{self, FAST};
use support::scripted::{Behaviour, Scripted};
use support::woocommerce::{CHANNEL, SECRET, Woo, inbox, work};
use support::world::{TENANT, World};

use super::tenant::Tenant;
use super::wording::{masked, stored_text};

const ORDER: &str = include_str!("../../payloads/woocommerce/26_prices_with_tax.json");
pub const KEY: (&str, &str) = ("ORDERS_SECRET_WOO_API", "ck_1:cs_2");
pub const SETTINGS: &str = r#"{"since":"2026-12-17","holdUntilPaid":["bacs"]}"#;

/// A product with its price including tax.
#[derive(Clone, Copy, Debug)]
pub struct Article {
    pub line_id: u32,
    pub sku: &'static str,
    pub cents: i64,
    pub rate: i64,
}

pub const MUG: Article = Article {
    line_id: 1,
    sku: "MUG-01",
    cents: 12_90,
    rate: 19,
};
pub const BOOK: Article = Article {
    line_id: 2,
    sku: "BOOK",
    cents: 24_00,
    rate: 7,
};
/// The shipping line of a [new order](new_order).
pub const SHIPPING: Article = Article {
    line_id: 347,
    sku: "DHL Paket",
    cents: 4_90,
    rate: 19,
};

impl Article {
    pub fn line(self, qty: i64) -> Value {
        let gross = Decimal::new(self.cents * qty, 2);
        let net = (gross / Decimal::new(100 + self.rate, 2)).round_dp(2);
        let [net, tax] = [net, gross - net].map(|amount| amount.to_string());
        let taxes = if self.rate == 0 {
            json!([])
        } else {
            json!([{"id": self.rate, "total": tax}])
        };
        json!({"id": self.line_id, "name": self.sku, "method_title": self.sku, "sku": self.sku, "quantity": qty,
            "subtotal": net, "total": net, "total_tax": tax, "taxes": taxes})
    }

    /// The same article for the same price, with another tax rate.
    pub fn at_rate(self, rate: i64) -> Article {
        Article { rate, ..self }
    }
}

/// An order without goods, with shipping for 4.90, paid by card.
pub fn new_order(id: u64) -> Value {
    let mut order: Value = serde_json::from_str(ORDER).expect("JSON");
    order["id"] = json!(id);
    for field in ["number", "order_key", "transaction_id"] {
        order[field] = json!(id.to_string());
    }
    order["tax_lines"] =
        json!([{"rate_id": 19, "rate_percent": 19}, {"rate_id": 7, "rate_percent": 7}]);
    order["shipping_lines"][0]["taxes"][0]["id"] = json!(19);
    order
}

/// Gives an order the totals of its lines.
pub fn recalculate(order: &mut Value) {
    let [net, tax] = ["total", "total_tax"].map(|field| {
        let lists = ["line_items", "shipping_lines", "fee_lines"]
            .map(|list| order[list].as_array().expect("a list"));
        let amounts = lists
            .into_iter()
            .flatten()
            .map(|line| line[field].as_str().expect("text"));
        amounts
            .map(|amount| amount.parse::<Decimal>().expect("an amount"))
            .sum::<Decimal>()
    });
    order["total"] = json!((net + tax).to_string());
    order["total_tax"] = json!(tax.to_string());
}

/// Lists a refund in an order, and returns it as the API does.
pub fn add_refund(
    order: &mut Value,
    id: i64,
    time: &Value,
    amount: &str,
    goods: &[(Article, i64)],
) -> Value {
    let line = |(article, qty): &(Article, i64)| {
        let mut line = article.line(-qty);
        if article.sku == SHIPPING.sku {
            line.as_object_mut().expect("an object").remove("quantity");
        }
        line["meta_data"] =
            json!([{"key": "_refunded_item_id", "value": article.line_id.to_string()}]);
        line
    };
    order["refunds"]
        .as_array_mut()
        .expect("a list")
        .insert(0, json!({"id": id, "total": format!("-{amount}")}));

    let (shipping, goods): (Vec<_>, Vec<_>) = goods
        .iter()
        .partition(|(article, _)| article.sku == SHIPPING.sku);
    json!({
        "id": id, "amount": amount, "date_created_gmt": time, "refunded_payment": true,
        "line_items": goods.into_iter().map(line).collect::<Value>(),
        "shipping_lines": shipping.into_iter().map(line).collect::<Value>(),
    })
}

/// The shop's REST API.
#[derive(Default)]
struct Api {
    /// Each order with its refunds, by its id.
    orders: HashMap<String, (Value, Value)>,
    /// Other responses, by their path.
    pages: HashMap<String, Value>,
}

impl Behaviour for Api {
    fn name(request: &Request) -> String {
        request
            .path
            .split('?')
            .next()
            .unwrap_or_default()
            .to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        let path = Self::name(request);
        if let Some(page) = self.pages.get(&path) {
            return http_response(200, "", &page.to_string());
        }

        let mut parts = path.split('/').skip_while(|part| *part != "orders").skip(1);
        let known = parts.next().and_then(|id| self.orders.get_mut(id));
        let body = match (request.method.as_str(), known, parts.next()) {
            ("POST", Some((order, _)), None) => {
                order["status"] =
                    serde_json::from_str::<Value>(&request.body).expect("JSON")["status"].take();
                order.clone()
            }
            ("POST", ..) => json!({"id": 1}),
            (_, Some((order, _)), None) => order.clone(),
            (_, Some((_, refunds)), Some("refunds")) => refunds.clone(),
            (_, Some(_), _) => json!([]),
            (_, None, _) => self
                .orders
                .values()
                .take(1)
                .map(|(order, _)| order.clone())
                .collect(),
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
    pub world: &'a World,
    /// Where the webhooks go.
    pub woo: Woo,
    api: Scripted<Api>,
    inbox: Inbox,
    pub tenant: Tenant<'a>,
    /// The newest order.
    pub order: Value,
    refunds: Vec<Value>,
    /// Counts the webhooks, and gives ids.
    clock: u32,
    /// Whether a step ends with its webhook, so that the test lets many orders settle together.
    pub is_in_batch: bool,
}

impl<'a> Shop<'a> {
    /// Connects a shop and an Odoo whose prices include tax.
    pub fn open(world: &'a World) -> Self {
        let tenant = Tenant::of(world);
        let taxes = [7, 19].map(|rate| {
            tenant
                .odoo
                .id(&format!("account_tax WHERE amount = {rate}"))
        });
        tenant.odoo.staff(
            "account.tax/write",
            &json!({"ids": taxes, "vals": {"price_include_override": "tax_included"}}),
        );
        tenant.create(
            "product.product",
            &json!({"name": "BOOK", "default_code": "BOOK", "invoice_policy": "order"}),
        );
        Self::in_front_of(world, tenant)
    }

    /// Connects a shop to a tenant, and leaves its Odoo as it is.
    pub fn in_front_of(world: &'a World, tenant: Tenant<'a>) -> Self {
        let api = Scripted::<Api>::start();
        let url = format!("http://{}", api.address());
        let options = [
            "--url",
            &url,
            "--api-key-env",
            KEY.0,
            "--settings",
            SETTINGS,
        ];
        let woo = Woo::set_by_cli(world, &options, &[KEY, FAST[0]]);

        Self {
            world,
            woo,
            api,
            inbox: inbox(world, &[SECRET, KEY]),
            tenant,
            order: Value::Null,
            refunds: Vec::new(),
            clock: 1,
            is_in_batch: false,
        }
    }

    /// The URL of its API.
    pub fn url(&self) -> String {
        format!("http://{}", self.api.address())
    }

    /// Lets its API return this for a resource such as `taxes`.
    pub fn serve(&self, resource: &str, page: Value) {
        let path = format!("/wp-json/wc/v3/{resource}");
        self.api.with(|api| api.pages.insert(path, page));
    }

    /// The number of the order that the steps are about.
    pub fn number(&self) -> String {
        self.order["id"].to_string()
    }

    /// Makes the next steps be about an earlier order.
    pub fn turn_to(&mut self, number: &str) {
        let (order, refunds) = self.api.with(|api| api.orders[number].clone());
        let newest_first = refunds.as_array().expect("a list");

        self.order = order;
        self.refunds = newest_first.iter().rev().cloned().collect();
    }

    /// Gives both addresses this name, and the order this e-mail address.
    pub fn set_buyer(&mut self, first_name: &str, last_name: &str, email: &str) {
        for address in ["billing", "shipping"] {
            self.order[address]["first_name"] = json!(first_name);
            self.order[address]["last_name"] = json!(last_name);
        }
        self.order["billing"]["email"] = json!(email);
    }

    /// Moves both addresses to this country.
    pub fn set_country(&mut self, country: &str) {
        for address in ["billing", "shipping"] {
            self.order[address]["country"] = json!(country);
        }
    }

    /// Makes the buyer a company, whose VAT number is in the checkout field `field`.
    pub fn set_company(&mut self, name: &str, field: &str, vat_number: &str) {
        self.order["billing"]["company"] = json!(name);
        self.order["meta_data"] = json!([{"key": field, "value": vat_number}]);
    }

    /// Keeps the shipping at 4.90, with another tax rate.
    pub fn set_shipping_rate(&mut self, rate: i64) {
        self.order["shipping_lines"] = json!([SHIPPING.at_rate(rate).line(1)]);
        if rate == 0 {
            self.order["tax_lines"] = json!([]);
        }
    }

    /// Lets the service write shipments and cancellations to the shop.
    pub fn accept_notifications(&self) {
        let destination = Destination::shop(CHANNEL).expect("it is short");
        let shop = relay::remote(
            TENANT,
            destination,
            "woocommerce",
            &format!("http://{}", self.api.address()),
        );
        relay::set(
            self.world,
            &Connection {
                secret_name: Some(KEY.0.to_owned()),
                ..shop
            },
        );
    }

    /// The status of the newest order, which the service may have changed.
    pub fn status(&self) -> Value {
        self.api
            .with(|api| api.orders[&self.order["id"].to_string()].0["status"].clone())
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

    pub fn begin_order(&mut self) {
        self.order = new_order(self.clock.into());
        self.refunds.clear();
    }

    /// Gives the order these goods, and presses *Recalculate*.
    pub async fn edit(&mut self, goods: &[(Article, i64)]) {
        self.order["line_items"] = goods
            .iter()
            .map(|(article, qty)| article.line(*qty))
            .collect();
        recalculate(&mut self.order);
        self.save().await;
    }

    pub async fn set_status(&mut self, status: &str) {
        self.order["status"] = json!(status);
        match status {
            "processing" => self.order["date_paid_gmt"] = self.order["date_created_gmt"].clone(),
            "completed" => {
                self.order["date_completed_gmt"] = self.order["date_modified_gmt"].clone();
            }
            _ => {}
        }
        self.save().await;
    }

    pub async fn move_to(&mut self, street: &str) {
        self.order["shipping"]["address_1"] = json!(street);
        self.save().await;
    }

    /// Completes an order with cash on delivery, which the shop takes as its payment.
    pub async fn collect_cash(&mut self) {
        let time = self.next_time();
        self.order["status"] = json!("completed");
        self.order["date_paid_gmt"] = time.clone();
        self.order["date_completed_gmt"] = time;
        self.save().await;
    }

    /// Refunds through the gateway.
    pub async fn refund(&mut self, amount: &str, goods: &[(Article, i64)]) {
        self.refund_with(amount, goods, |_| ()).await;
    }

    /// Presses *Refund manually*, which does not call the gateway.
    pub async fn refund_manually(&mut self, amount: &str, goods: &[(Article, i64)]) {
        let bypass_gateway = |refund: &mut Value| refund["refunded_payment"] = json!(false);
        self.refund_with(amount, goods, bypass_gateway).await;
    }

    /// Like [`Shop::refund`], after a `change` of the refund as the API returns it.
    pub async fn refund_with(
        &mut self,
        amount: &str,
        goods: &[(Article, i64)],
        change: impl FnOnce(&mut Value),
    ) {
        let time = self.next_time();
        let mut refund = add_refund(&mut self.order, self.clock.into(), &time, amount, goods);
        change(&mut refund);

        self.refunds.push(refund);
        self.save().await;
    }

    /// Deletes the newest refund.
    pub async fn delete_refund(&mut self) {
        self.refunds.pop();
        self.order["refunds"]
            .as_array_mut()
            .expect("a list")
            .remove(0);
        self.save().await;
    }

    /// The time on the clock of the service and of Odoo.
    pub fn now(&self) -> Timestamp {
        let now = self.world.rows("SELECT now() AT TIME ZONE 'UTC' AS now");
        now[0]["now"]
            .as_str()
            .and_then(|now| now.parse().ok())
            .expect("a time")
    }

    /// A time after the order's last change and its parcels: only then is a full refund a return.
    fn next_time(&self) -> Value {
        let last = self.order["date_modified_gmt"]
            .as_str()
            .and_then(|time| time.parse().ok())
            .expect("a time");
        json!(
            (self.now().max(last) + chrono::TimeDelta::seconds(1))
                .format("%FT%T")
                .to_string()
        )
    }

    /// Sends the order as it is.
    pub async fn save(&mut self) {
        self.clock += 1;
        self.order["date_modified_gmt"] = self.next_time();
        self.store(&self.order, &self.refunds);
        self.send(&self.order).await;

        if !self.is_in_batch {
            self.settle().await;
        }
    }

    /// Lets the API return an order with these refunds, which are oldest first.
    pub fn store(&self, order: &Value, refunds: &[Value]) {
        let stored = (order.clone(), refunds.iter().rev().cloned().collect());
        self.api
            .with(|api| api.orders.insert(order["id"].to_string(), stored));
    }

    /// Sends a webhook, and lets the inbox process it.
    pub async fn send(&self, order: &Value) {
        self.woo.send_order(order).await;
        work(self.world, &self.inbox).await;
    }

    /// Lets the inbox, the relay and the poll work until none has anything left.
    pub async fn run_workers(&self) {
        let progress = || {
            let open = self
                .world
                .rows("SELECT issue_id FROM issues WHERE state = 'open' ORDER BY 1");
            (
                self.world.count("outbox"),
                self.world.rows("SELECT sum(version) FROM orders"),
                open,
            )
        };
        for _ in 0..20 {
            self.tenant.relay.drain(self.world).await;
            let before = progress();
            assert_eq!(self.tenant.poll().await, None);
            self.tenant.age_changes();
            self.inbox.recheck_once().await.expect("the database works");
            work(self.world, &self.inbox).await;
            if progress() == before {
                return;
            }
        }
        panic!("the service does not come to rest");
    }

    /// Like [`Shop::run_workers`], and every message must have ended.
    pub async fn settle(&self) {
        self.run_workers().await;
        let attempts = self.world.rows("SELECT detail FROM attempts");
        assert_eq!(
            self.world
                .count("outbox WHERE state IN ('waiting', 'dead_letter')"),
            0,
            "{attempts:?}"
        );
    }

    /// The warehouse ships so many pieces of each line.
    pub async fn ship(&self, qty: u32) {
        self.tenant
            .validate(self.tenant.odoo.id("stock_picking"), qty, "JD1");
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
        self.column("params", "issues WHERE state = 'open' AND")
            .concat()
    }

    /// Asserts the [sale](Tenant::sale), and the codes of the order's open issues.
    #[track_caller]
    pub fn expect(&self, sale: &str, issues: &[&str]) {
        let open = self.column("code", "issues WHERE state = 'open' AND");
        assert_eq!(
            (self.tenant.sale().as_str(), open.join(" ")),
            (sale, issues.join(" ")),
            "{}",
            self.issue_details()
        );
    }

    /// Asserts that the order's only open issue has this code. Returns its [`stored_text`].
    #[track_caller]
    pub fn only_issue(&self, code: &str) -> String {
        let details = self.issue_details();
        assert_eq!(
            self.column("code", "issues WHERE state = 'open' AND"),
            [code],
            "{details}"
        );
        stored_text(&details)
    }

    /// Like [`Shop::only_issue`], but returns the issue's choices, one on each line.
    #[track_caller]
    pub fn choices_of_only_issue(&self, code: &str) -> String {
        self.only_issue(code);

        let params: Params = serde_json::from_str(&self.issue_details()).expect("it was just read");
        let choices = params.choices.iter();
        let lines = choices.map(|choice| format!("{}: {}", choice.answer, choice.step));
        masked(&lines.collect::<Vec<_>>().join("\n"))
    }

    /// Asserts that the order agrees with its sale, and has no open issue.
    #[track_caller]
    pub fn expect_agreement(&self) {
        let check = self.world.rows(&format!(
            "SELECT * FROM order_checks WHERE order_id = '{}'",
            self.order_id()
        ));
        assert_eq!(
            (self.issue_details().as_str(), &check[0]["verdict"]),
            ("", &json!("agrees")),
            "{check:?}"
        );
    }

    /// Invoices and posts, and returns the documents. The order must agree before and after.
    pub async fn close_books(&self) -> String {
        self.settle().await;
        self.expect_agreement();
        let documents = self.tenant.close_books();
        self.settle().await;
        self.expect_agreement();
        documents
    }

    fn column(&self, column: &str, table: &str) -> Vec<String> {
        let query = format!(
            "SELECT {column} FROM {table} external_order_id = '{}' ORDER BY 1",
            self.order["id"]
        );
        self.world
            .rows(&query)
            .iter()
            .map(|row| row[column].as_str().expect("text").to_owned())
            .collect()
    }
}
