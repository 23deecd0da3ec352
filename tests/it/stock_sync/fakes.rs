//! A WooCommerce that keeps stock and prices, and the fake Odoo with a warehouse.

use std::collections::BTreeMap;
use std::sync::{Arc, Barrier};

use rust_decimal::Decimal;
use serde_json::{Value, json};

use support::erp::{Request, http_response};
use support::odoo::Odoo;
use support::scripted::Behaviour;

/// The names of the shop's requests in a script.
pub const WRITE: &str = "batch";
pub const PROBE: &str = "probe";
pub const PRICE_WRITE: &str = "prices";
pub const ORDERS: &str = "orders";

/// The first request of a reading of the ERP's stock.
pub const ERP_STOCK: &str = "stock.warehouse/search_read";

/// A shop. As in WooCommerce 10.5, one bad product of a batch fails alone.
#[derive(Default)]
pub struct Store {
    /// Products and variations, by id.
    pub products: BTreeMap<i64, Value>,
    /// What a cache lists instead of `products`.
    pub cached: Option<BTreeMap<i64, Value>>,
    /// What a plugin does after each batch.
    pub after_batch: Option<fn(&mut Store)>,
    /// The highest quantity that a change has led to.
    pub peak: i64,
    pub orders: Vec<Value>,
    /// The product whose update is rejected.
    pub locked: Option<i64>,
    /// The product whose update ends the request with a fatal error.
    pub crashing: Option<i64>,
    /// How many products of a batch it saves before it times out.
    pub saves_at_most: Option<usize>,
    /// The product that ends each listing of it with a fatal error.
    pub unlistable: Option<i64>,
    /// Whether its prices include tax.
    pub has_gross_prices: bool,
    /// What a plugin makes of each price that is written.
    pub rounds_prices_to: Option<&'static str>,
    /// Whether it lacks the list of all variations, as before version 10.3.
    pub is_old: bool,
    /// Happens when the orders are next listed, which is after a round has read the products.
    pub meanwhile: Option<fn(&mut Store)>,
    /// The next list of orders waits here twice.
    pub gate: Option<Arc<Barrier>>,
}

impl Store {
    /// Adds a simple product whose stock is managed.
    pub fn add(&mut self, id: i64, sku: &str, quantity: i64) {
        self.add_with(id, sku, &json!({"stock_quantity": quantity}));
    }

    /// Like [`Store::add`], with these fields.
    pub fn add_with(&mut self, id: i64, sku: &str, fields: &Value) {
        let mut product = json!({"id": id, "parent_id": 0, "type": "simple", "sku": sku, "manage_stock": true, "stock_quantity": 0,
            "regular_price": "10", "sale_price": ""});
        for (name, value) in fields.as_object().expect("an object") {
            product[name] = value.clone();
        }
        self.products.insert(id, product);
    }

    pub fn quantity(&self, id: i64) -> i64 {
        self.products[&id]["stock_quantity"]
            .as_i64()
            .expect("its stock is managed")
    }

    fn adjust(&mut self, id: i64, delta: i64) {
        self.set(id, self.quantity(id) + delta);
    }

    pub fn set(&mut self, id: i64, quantity: i64) {
        self.peak = self.peak.max(quantity);
        self.products.get_mut(&id).expect("it exists")["stock_quantity"] = quantity.into();
    }

    /// As in WooCommerce, a sale price that is not below the new price is deleted.
    fn set_price(&mut self, id: i64, price: &str) {
        let price = self.rounds_prices_to.unwrap_or(price);
        let product = self.products.get_mut(&id).expect("it exists");
        product["regular_price"] = json!(price);

        let decimal = |price: &Value| price.as_str()?.parse::<Decimal>().ok();
        if decimal(&product["sale_price"]) >= decimal(&product["regular_price"]) {
            product["sale_price"] = json!("");
        }
    }

    /// Sells one piece of product 1 if there is one, and returns the order.
    pub fn sell(&mut self) -> Option<Value> {
        if self.quantity(1) < 1 {
            return None;
        }
        self.adjust(1, -1);
        let id = 100 + self.orders.len();
        let address = json!({"first_name": "Ada", "last_name": "Lovelace", "address_1": "Musterweg 1", "city": "Berlin",
            "postcode": "10115", "country": "DE", "email": "ada@example.com"});
        let line = json!({"id": id, "name": "Mug", "product_id": 1, "sku": "ABC", "quantity": 1, "total": "10.00",
            "total_tax": "1.90", "taxes": [{"id": 1, "total": "1.90"}]});
        self.orders.push(json!({
            "id": id, "number": id.to_string(), "order_key": format!("wc_order_{id}"), "status": "processing",
            "currency": "EUR", "total": "11.90", "total_tax": "1.90", "payment_method": "cod", "billing": address,
            "line_items": [line], "tax_lines": [{"rate_id": 1, "rate_percent": 19, "tax_total": "1.90"}],
            "date_created_gmt": "2026-12-18T10:00:00", "date_modified_gmt": "2026-12-18T10:00:00",
        }));
        self.orders.last().cloned()
    }

    /// Cancels the last order, which restocks its piece.
    pub fn cancel(&mut self) {
        let order = self.orders.last_mut().expect("something was sold");
        (order["status"], order["date_modified_gmt"]) =
            (json!("cancelled"), json!("2026-12-18T11:00:00"));
        self.adjust(1, 1);
    }

    fn list(&self, url: &url::Url, parent: impl Fn(i64) -> bool) -> String {
        let parameter = |name: &str| {
            url.query_pairs()
                .find(|(known, _)| known == name)
                .map(|(_, value)| value)
        };
        let is_included = |id: i64| {
            parameter("include").is_none_or(|ids| ids.split(',').any(|one| one == id.to_string()))
        };
        let page: usize = parameter("page").map_or(1, |page| page.parse().expect("a number"));
        let products = self.cached.as_ref().unwrap_or(&self.products);
        let found = products
            .iter()
            .filter(|(id, product)| is_included(**id) && parent(number(&product["parent_id"])))
            .filter(|(_, product)| parameter("sku").is_none_or(|sku| product["sku"] == *sku));
        let size: usize = parameter("per_page").map_or(10, |size| size.parse().expect("a number"));
        let (ids, listed): (Vec<&i64>, Vec<&Value>) =
            found.skip(size * (page - 1)).take(size).unzip();

        if ids.into_iter().any(|id| self.unlistable == Some(*id)) {
            return http_response(500, "", "<title>Fatal error</title>");
        }
        ok(&json!(listed))
    }

    fn batch(&mut self, parent: i64, body: &str) -> String {
        let body: Value = serde_json::from_str(body).expect("JSON");
        let mut results = Vec::new();
        for update in body["update"]
            .as_array()
            .filter(|updates| updates.len() <= 100)
            .expect("at most 100 updates")
        {
            let id = number(&update["id"]);
            if self.crashing == Some(id) {
                return http_response(500, "", "<title>Fatal error</title>");
            }
            if self.saves_at_most == Some(results.len()) {
                return http_response(504, "", "<title>Gateway timeout</title>");
            }
            if self.locked == Some(id) || self.products[&id]["parent_id"] != parent {
                results.push(
                    json!({"id": id, "error": {"code": "invalid_id", "message": "Invalid ID."}}),
                );
            } else if let Some(price) = update["regular_price"].as_str() {
                self.set_price(id, price);
                results.push(self.products[&id].clone());
            } else {
                self.adjust(id, number(&update["inventory_delta"]));
                results.push(self.products[&id].clone());
            }
        }
        if let Some(plugin) = self.after_batch {
            plugin(self);
        }
        ok(&json!({ "update": results }))
    }
}

impl Behaviour for Store {
    fn name(request: &Request) -> String {
        if request.body.contains(r#""inventory_delta":0"#) {
            return PROBE.to_owned();
        }
        if request.body.contains("regular_price") {
            return PRICE_WRITE.to_owned();
        }
        let path = request.path.split('?').next().unwrap_or_default();
        path.rsplit('/').next().unwrap_or_default().to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        let url = url::Url::parse(&format!("http://shop{}", request.path)).expect("it is a path");
        let segments: Vec<&str> = url
            .path()
            .trim_start_matches("/wp-json/wc/v3/")
            .split('/')
            .collect();
        let id = |text: &str| text.parse::<i64>().expect("an id");
        match segments[..] {
            ["products"] if url.query_pairs().any(|(name, _)| name == "sku") => {
                self.list(&url, |_| true)
            }
            ["products"] => self.list(&url, |parent| parent == 0),
            ["variations"] if !self.is_old => self.list(&url, |parent| parent != 0),
            ["products", of, "variations"] => self.list(&url, |parent| parent == id(of)),
            ["settings", "general"] => ok(&json!([
                {"id": "woocommerce_calc_taxes", "value": "yes"},
                {"id": "woocommerce_currency", "value": "EUR"},
                {"id": "woocommerce_default_country", "value": "DE:DE-BE"},
            ])),
            ["taxes"] => ok(&json!([
                {"class": "standard", "country": "DE", "state": "", "rate": "19.0000"},
                {"class": "reduced-rate", "country": "DE", "state": "", "rate": "7.0000"},
                {"class": "reduced-rate", "country": "DE", "state": "", "rate": "0.0000", "postcodes": ["27498"]},
            ])),
            ["settings", "tax"] => {
                let value = if self.has_gross_prices { "yes" } else { "no" };
                ok(&json!([{"id": "woocommerce_prices_include_tax", "value": value}]))
            }
            ["products", "batch"] => self.batch(0, &request.body),
            ["products", of, "variations", "batch"] => self.batch(id(of), &request.body),
            ["orders"] => {
                if let Some(gate) = self.gate.take() {
                    gate.wait();
                    gate.wait();
                }
                if let Some(event) = self.meanwhile.take() {
                    event(self);
                }
                ok(&json!(self.orders))
            }
            _ => http_response(404, "", r#"{"code":"rest_no_route"}"#),
        }
    }

    fn rejection(_: &str) -> String {
        http_response(
            401,
            "",
            r#"{"code":"woocommerce_rest_authentication_error"}"#,
        )
    }

    fn not_found() -> String {
        ok(&json!([]))
    }
}

/// An Odoo in which every confirmed sale is for one piece of `ABC`. If it has a `PAIR` as its second
/// product, that is a kit of two of them.
#[derive(Default)]
pub struct Warehouse {
    pub odoo: Odoo,
    pub on_hand: BTreeMap<String, i64>,
    /// Prices in euros, to which it adds 19 %.
    pub prices: BTreeMap<String, String>,
    /// While it is set, a proxy responds to every request with 502.
    pub is_down: bool,
}

impl Warehouse {
    pub fn confirmed_sales(&self) -> i64 {
        self.odoo
            .orders
            .iter()
            .map(|sale| i64::from(sale["state"] == "sale"))
            .sum()
    }
}

impl Behaviour for Warehouse {
    fn name(request: &Request) -> String {
        Odoo::name(request)
    }

    fn execute(&mut self, request: &Request) -> String {
        if self.is_down {
            return http_response(502, "", "<title>Bad gateway</title>");
        }
        if !self.odoo.products.is_empty() {
            return self.odoo.execute(request);
        }
        if request.body.contains("lst_price") {
            let product = |(sku, price): (&String, &String)| {
                let price: Value = serde_json::from_str(price).expect("a number");
                json!({"default_code": sku, "lst_price": price, "currency_id": [126, "EUR"], "taxes_id": [14]})
            };
            return ok(&self.prices.iter().map(product).collect());
        }
        if request.body.contains("phantom") {
            let abc = json!({"id": 1, "uom_id": 1});
            let line = json!({"product_id": abc, "product_qty": 2, "product_uom_id": 1});
            let bill = json!({"product_id": 2, "product_qty": 1, "bom_line_ids": [line]});
            return ok(&json!({"records": [bill]}));
        }
        if !request.body.contains("qty_available") {
            return self.odoo.execute(request);
        }
        let query: Value = serde_json::from_str(&request.body).expect("JSON");
        let product = |(id, (sku, on_hand)): (i64, (&String, &i64))| {
            let outgoing = if sku == "ABC" {
                self.confirmed_sales()
            } else {
                0
            };
            json!({"id": id, "default_code": sku, "is_storable": true, "qty_available": on_hand,
                "outgoing_qty": outgoing, "is_kits": sku == "PAIR"})
        };
        let later = (1..)
            .zip(&self.on_hand)
            .filter(|(id, _)| *id > number(&query["domain"][0][2]));
        ok(&later
            .take(number(&query["limit"]).try_into().expect("it is positive"))
            .map(product)
            .collect())
    }

    fn rejection(name: &str) -> String {
        Odoo::rejection(name)
    }

    fn not_found() -> String {
        Odoo::not_found()
    }
}

fn number(value: &Value) -> i64 {
    value.as_i64().expect("an integer")
}

fn ok(body: &Value) -> String {
    http_response(200, "content-type: application/json\r\n", &body.to_string())
}
