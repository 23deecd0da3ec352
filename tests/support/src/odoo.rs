//! A fake of Odoo's JSON-2 API, modelled on the responses of Odoo 19.0 Community. It reproduces the
//! quirks: errors with status 200, an HTML page for an unavailable database, and an import that
//! duplicates order lines unless it has the right context.

use std::collections::BTreeMap;

use serde_json::{Value, json};

mod books;
mod changes;
mod created;
mod customers;
mod deliveries;
mod external_ids;
mod polled;
mod revenue;
mod totals;

pub use books::Match;
pub use changes::Polls;
use totals::TAXES;

use super::erp::{Request, http_response};
use super::scripted::{Behaviour, Scripted};

/// The connection's options. The fake has three taxes of 19 %, so one must be chosen.
pub const OPTIONS: &str = r#"{"database":"shop","taxes":{"19":14}}"#;

const JSON: &str = "content-type: application/json\r\n";

/// The columns that an import accepts.
const COLUMNS: &[&str] = &[
    "id",
    "parent_id/.id",
    "type",
    "name",
    "email",
    "phone",
    "ref",
    "street",
    "street2",
    "zip",
    "city",
    "country_id",
    "vat",
    "is_company",
    "comment",
    "partner_invoice_id/.id",
    "partner_shipping_id/.id",
    "client_order_ref",
    "origin",
    "date_order",
    "pricelist_id/.id",
    "payment_term_id/.id",
    "message_ids/model",
    "message_ids/message_type",
    "message_ids/subtype_id/id",
    "message_ids/body",
    "order_line/id",
    "order_line/display_type",
    "order_line/technical_price_unit",
    "technical_price_unit",
    "reversed_entry_id/.id",
    "order_line/product_id/.id",
    "order_line/name",
    "order_line/product_uom_qty",
    "order_line/price_unit",
    "order_line/discount",
    "order_line/tax_ids/.id",
    "order_id/.id",
    "product_id/.id",
    "product_uom_qty",
    "price_unit",
    "discount",
    "tax_ids/.id",
    "payment_type",
    "destination_account_id/.id",
    "journal_id/.id",
    "amount",
    "date",
    "memo",
    "move_id/.id",
    "quantity",
    "move_type",
    "partner_id/.id",
    "currency_id/.id",
    "fiscal_position_id/.id",
    "invoice_date",
    "invoice_origin",
    "narration",
    "invoice_payment_term_id/.id",
    "invoice_cash_rounding_id/.id",
    "invoice_line_ids/product_id/.id",
    "invoice_line_ids/name",
    "invoice_line_ids/quantity",
    "invoice_line_ids/price_unit",
    "invoice_line_ids/discount",
    "invoice_line_ids/tax_ids/.id",
    "invoice_line_ids/account_id/.id",
];

/// The server.
pub type FakeOdoo = Scripted<Odoo>;

/// The fake's state. A record's id is its position in its list, starting at 1.
#[derive(Default)]
pub struct Odoo {
    /// The model and id of each external id.
    external: BTreeMap<String, (String, usize)>,
    /// The version that it reports, if not 19.0.
    pub version: Option<&'static str>,
    /// A field that no model has, or one that a single model lacks, such as `res.currency/date`.
    pub missing_field: Option<&'static str>,
    /// The id of a tax that searches leave out.
    pub archived_tax: Option<u32>,
    /// Its sales orders.
    pub orders: Vec<Value>,
    /// The sales orders that were shipped or cancelled, with their lines and deliveries.
    pub changed: Vec<Value>,
    /// Fields in which its open delivery orders differ from an ordinary one.
    pub delivery_fields: Vec<(&'static str, Value)>,
    /// The invoices and credit notes of `changed`, with their rows.
    pub documents: Vec<Value>,
    /// What polls have asked for, and the other records that they find.
    pub polls: Polls,
    /// Extra header lines for successful responses.
    pub headers: String,
    /// The only sales order, as a lagging replica returns it.
    pub replica: Option<Value>,
    /// Its credit notes, with their totals.
    pub credit_notes: Vec<Value>,
    /// Its payments.
    pub payments: Vec<Value>,
    /// What is matched of its documents and payments.
    pub matches: Vec<Match>,
    /// The API user's keys.
    pub keys: Vec<Value>,
    /// The products that were imported or that a test has added, with ids from 101.
    pub products: Vec<Value>,
    /// Its contacts, as they were sent.
    pub partners: Vec<Value>,
    /// The notes posted on orders.
    pub notes: Vec<Value>,
    /// The model or field that the API user may not access.
    pub forbidden: Option<&'static str>,
    /// A stale cache entry (`false` or an id) for external ids that contain this text, as after a
    /// rolled-back import.
    pub stale: Option<(&'static str, Value)>,
    /// The price list's discount in percent, unless an import overrides it.
    pub discount: u32,
    /// Whether tax is rounded per order (the default of a new company) instead of per line.
    pub rounds_globally: bool,
    /// Whether its revenue accounts belong to rates, as in a German chart of accounts. It then also
    /// has the products BOOK and SHIP7, whose tax is 7 %.
    pub ties_accounts_to_rates: bool,
    /// The account with which the fiscal position for the Netherlands replaces the domestic ones.
    pub dutch_account: Option<u32>,
    /// The id of every customer's payment terms. Those with the id 2 have an early-payment discount.
    pub payment_terms: Option<u32>,
}

impl FakeOdoo {
    /// The base URL.
    pub fn url(&self) -> String {
        format!("http://{}/", self.address())
    }
}

/// An error response: the status, the exception's name and the message.
type OdooError = (u16, &'static str, String);

fn odoo_error(status: u16, name: &'static str, message: &str) -> OdooError {
    (status, name, message.to_owned())
}

/// A request is named by model and method, such as `sale.order/load`.
impl Behaviour for Odoo {
    fn name(request: &Request) -> String {
        request.path.trim_start_matches("/json/2/").to_owned()
    }

    fn execute(&mut self, request: &Request) -> String {
        if request.header("content-type") != "application/json" {
            return http_response(
                415,
                "content-type: text/html\r\n",
                "<title>415 Unsupported Media Type</title>",
            );
        }
        if request.path == "/web/webclient/version_info" {
            let version = json!({"jsonrpc": "2.0", "result": {"server_serie": self.version.unwrap_or("19.0")}});
            return http_response(200, JSON, &version.to_string());
        }
        if let Some(name) = request.path.strip_prefix("/jsonrpc?") {
            let sent: Value = serde_json::from_str(&request.body).expect("JSON");
            return http_response(
                200,
                JSON,
                &self.call_by_rpc(name, &sent["params"]["args"]).to_string(),
            );
        }
        if request.header("x-odoo-database") != "shop" {
            return http_response(
                404,
                "content-type: text/html\r\n",
                "<title>404</title>No database is selected",
            );
        }
        let result =
            if request.header("authorization") == format!("bearer {}", super::relay::SECRET.1) {
                self.call(
                    &Self::name(request),
                    &serde_json::from_str(&request.body).expect("JSON"),
                )
            } else {
                Err(odoo_error(
                    401,
                    "werkzeug.exceptions.Unauthorized",
                    "Invalid apikey",
                ))
            };
        match result {
            Ok(value) => http_response(200, &format!("{JSON}{}", self.headers), &value.to_string()),
            Err((status, name, message)) => {
                let error = json!({"name": name, "message": message, "arguments": [], "context": {}, "debug": "Traceback"});
                http_response(status, JSON, &error.to_string())
            }
        }
    }

    fn rejection(name: &str) -> String {
        Self::rejection_with(name, "Nein.")
    }

    fn rejection_with(name: &str, message: &str) -> String {
        if name.ends_with("/load") {
            return http_response(200, JSON, &import_error(message).to_string());
        }
        http_response(
            422,
            JSON,
            &json!({"name": "odoo.exceptions.UserError", "message": message}).to_string(),
        )
    }

    fn not_found() -> String {
        let text = "External ID not found in the system: order_service.x";
        http_response(
            500,
            JSON,
            &json!({"name": "builtins.ValueError", "message": text}).to_string(),
        )
    }
}

/// The body of a rejected import, which Odoo sends with status 200.
fn import_error(message: &str) -> Value {
    json!({"ids": false, "messages": [{"type": "error", "record": 0, "message": message}], "nextrow": 0})
}

impl Odoo {
    fn call(&mut self, name: &str, sent: &Value) -> Result<Value, OdooError> {
        let (model, method) = name
            .split_once('/')
            .ok_or_else(|| odoo_error(404, "werkzeug.exceptions.NotFound", "no route"))?;
        if let Some(response) = self.about_created_products(name, sent) {
            return Ok(response);
        }
        match method {
            "context_get" => Ok(json!({"lang": "en_US", "tz": false, "uid": 5})),
            "default_get" => {
                Ok(json!({"company_id": 1, "property_account_receivable_id": revenue::RECEIVABLE}))
            }
            "fields_get" => Ok(self.fields(model, sent)),
            "has_group" => Ok(json!(self.forbidden != Some("sales of others"))),
            "has_access" => Ok(json!(self.forbidden != Some(model))),
            _ if self.forbidden == Some(model)
                || (self.forbidden == Some("stock.picking")
                    && sent["specification"]["picking_ids"].is_object()) =>
            {
                Err(odoo_error(
                    403,
                    "odoo.exceptions.AccessError",
                    "You are not allowed.",
                ))
            }
            "search_read"
                if self.missing_field.is_some_and(|field| {
                    sent["fields"].to_string().contains(&format!("\"{field}\""))
                }) =>
            {
                Err(odoo_error(500, "builtins.ValueError", "Invalid field"))
            }
            "search_read" => match self
                .forbidden
                .filter(|field| sent["fields"].to_string().contains(field))
            {
                Some(field) => Err(odoo_error(
                    403,
                    "odoo.exceptions.AccessError",
                    &format!("No rights on the field {field}"),
                )),
                None => Ok(self.search(model, &sent["domain"])),
            },
            "check_object_reference" => self.cached_external_id(sent),
            "get_external_id" => Ok(self.external_ids_of(model, sent)),
            "web_search_read" if model == "account.fiscal.position" => {
                Ok(json!({"records": revenue::fiscal_positions()}))
            }
            "web_search_read" => match self.respond_to_poll(model, sent) {
                Some(response) => Ok(response),
                None => Ok(self.read_nested(model, &sent["domain"])),
            },
            "load" => self.load(model, sent),
            "read" | "action_post" if model == "account.payment" => {
                let payment = self
                    .payments
                    .iter_mut()
                    .find(|one| one["id"] == sent["ids"][0])
                    .expect("it is there");
                if method == "action_post" {
                    payment["state"] = json!("in_process");
                }
                Ok(json!([payment]))
            }
            "create" if model == "sale.advance.payment.inv" => Ok(json!([1])),
            "create_invoices" => Ok(self.create_invoice()),
            "get_product_accounts" => Ok(revenue::accounts_of_product(&sent["ids"][0])),
            "write" if sent["vals"]["invoice_line_ids"].is_array() => Ok(self.write_rows(sent)),
            "action_post" => Ok(self.post_document(sent)),
            "reconcile" => Ok(self.reconcile(sent)),
            "read" if model == "account.move" => {
                let id = sent["ids"][0].clone();
                Ok(self
                    .credit_notes
                    .iter()
                    .filter(|note| note["id"] == id)
                    .cloned()
                    .collect())
            }
            "button_validate" => Ok(self.validate_delivery(sent)),
            "button_cancel" => Ok(self.cancel_credit_notes(sent)),
            "read" | "web_read" if self.replica.is_some() => Ok(json!([self.replica])),
            "write" if matches!(model, "account.move" | "stock.picking") => Ok(json!(true)),
            "read" | "web_read" => Ok(self.order(sent).map_or(json!([]), |order| json!([order]))),
            "action_confirm" | "action_cancel" => self.press(method, sent),
            "message_post" => {
                assert_eq!(
                    sent["body_is_html"], true,
                    "else it escapes the text once more"
                );
                self.notes.push(json!({"id": self.notes.len() + 1, "res_id": sent["ids"][0], "body": sent["body"]}));
                Ok(json!([self.notes.len()]))
            }
            _ => Err(odoo_error(
                404,
                "werkzeug.exceptions.NotFound",
                "no such method",
            )),
        }
    }

    fn cancel_credit_notes(&mut self, sent: &Value) -> Value {
        let ids = sent["ids"].as_array().expect("a button has records");
        for note in &mut self.credit_notes {
            if ids.contains(&note["id"]) {
                note["state"] = json!("cancel");
            }
        }
        Value::Null
    }

    fn fields(&self, model: &str, sent: &Value) -> Value {
        let names = sent["allfields"].as_array().into_iter().flatten().map(text);
        let describe = |name| {
            if name == "product_uom_qty" {
                json!({"digits": [16, 3]})
            } else {
                json!({})
            }
        };
        names
            .filter(|name| self.missing_field != Some(name))
            .filter(|name| self.missing_field != Some(&format!("{model}/{name}")))
            .map(|name| (name, describe(name)))
            .collect()
    }

    fn order(&mut self, sent: &Value) -> Option<&mut Value> {
        let id = usize::try_from(sent["ids"][0].as_u64()?).ok()?;
        self.orders.get_mut(id.checked_sub(1)?)
    }

    /// Responds to a JSON-RPC call as to the same call of the JSON-2 API.
    fn call_by_rpc(&mut self, name: &str, args: &Value) -> Value {
        if name == "res.users/authenticate" {
            return json!({"jsonrpc": "2.0", "result": 2});
        }

        let mut sent = args[6].clone();
        let first = if name.ends_with("/default_get") {
            "fields"
        } else {
            "ids"
        };
        if let Some(value) = args[5].get(0) {
            sent[first] = value.clone();
        }
        match self.call(name, &sent) {
            Ok(result) => json!({"jsonrpc": "2.0", "result": result}),
            Err((_, name, message)) => {
                json!({"jsonrpc": "2.0", "error": {"data": {"name": name, "message": message}}})
            }
        }
    }

    fn search(&self, model: &str, domain: &Value) -> Value {
        let product = |id: u32, code: &str| {
            let name = if code == "TEE" { "Tee shirt" } else { code };
            json!({"id": id, "default_code": code, "name": name, "uom_id": [1, "Units"]})
        };
        let unit = |id: u32, family: &str, factor: f64, rounding: f64| json!({"id": id, "parent_path": family, "factor": factor, "rounding": rounding});
        let all = match model {
            "res.partner" => return self.find_customers(&domain[0]),
            "account.payment.term" => json!([{"id": 2}]),
            "account.fiscal.position" => revenue::fiscal_positions(),
            "account.fiscal.position.account" => revenue::replaced_accounts(self),
            "account.fiscal.position.tax" => return revenue::replaced_taxes(domain),
            "product.product" if self.ties_accounts_to_rates => return revenue::products(domain),
            "product.product" => json!([
                product(1, "ABC"), product(2, "TEE"), product(3, "TWICE"), product(4, "TWICE"), product(5, "SHIP"),
                {"id": 6, "default_code": "COFFEE", "uom_id": [12, "kg"]}, product(7, "ROUNDING"), product(8, "COUPON"),
                {"id": 9, "default_code": "WORK", "uom_id": [14, "Stunden"]}
            ]),
            "uom.uom" => json!([
                unit(1, "1/", 1.0, 0.001), unit(12, "12/", 1.0, 0.001), unit(13, "12/13/", 0.001, 0.001), unit(14, "14/", 1.0, 0.01)
            ]),
            "account.tax" => TAXES
                .iter()
                .filter(|(id, ..)| self.archived_tax != Some(*id))
                .map(|(id, name, rate, included)| json!({"id": id, "name": name, "amount": f64::from(*rate), "price_include": included}))
                .collect(),
            "product.pricelist" => json!([{"id": 2, "name": "Default", "currency_id": [126, "EUR"]}]),
            "res.company" => json!([{"id": 1, "name": "Acme", "currency_id": [126, "EUR"], "country_code": "DE"}]),
            "account.journal" => json!([
                {"id": 6, "code": "BNK1", "name": "Bank", "type": "bank"},
                {"id": 7, "code": "CARD", "name": "Card payments", "type": "bank"}
            ]),
            "account.account" => json!([
                {"id": 26, "code": "8400", "name": "Revenue", "account_type": "income"},
                {"id": 27, "code": "26", "name": "Buildings", "account_type": "asset_fixed"},
                {"id": 28, "code": "8401", "name": "Revenue", "account_type": "income"}
            ]),
            "res.users.apikeys" => json!(self.keys),
            "mail.message" => json!(self.notes),
            "account.payment" => json!(self.payments),
            "account.move" => json!(self.credit_notes),
            "sale.order" => json!(self.orders),
            _ => json!([]),
        };
        let holds = |row: &Value, condition: &Value| match (text(&condition[0]), &condition[2]) {
            ("default_code", Value::Array(codes)) => codes.contains(&row["default_code"]),
            ("name", part) if condition[1] == "ilike" => {
                format!("{} {}", row["name"], row["default_code"])
                    .to_lowercase()
                    .contains(&text(part).to_lowercase())
            }
            ("origin", wanted) if condition[1] == "=" => row["sent"][0]["origin"] == *wanted,
            ("ref", any) => any
                .as_array()
                .is_some_and(|any| any.contains(&row["sent"][0]["ref"])),
            ("invoice_origin", name) => row["sent"][0]["invoice_origin"] == *name,
            ("taxes_id", Value::Array(taxes)) => taxes.contains(&json!(14)),
            ("posted_before", wanted) => row["posted_before"] == *wanted,
            ("state", wanted) if wanted == "posted" => row["state"] == *wanted,
            ("res_id", id) => row["res_id"] == *id,
            ("memo", start) => {
                text(&row["sent"]["memo"]).starts_with(text(start).trim_end_matches('%'))
            }
            ("body", part) => text(&row["body"]).contains(text(part)),
            _ => true,
        };
        let conditions = domain.as_array().cloned().unwrap_or_default();
        let rows = all.as_array().cloned().unwrap_or_default().into_iter();
        rows.filter(|row| conditions.iter().all(|condition| holds(row, condition)))
            .collect()
    }

    fn press(&mut self, method: &str, sent: &Value) -> Result<Value, OdooError> {
        let order = self.order(sent).ok_or_else(|| {
            odoo_error(404, "odoo.exceptions.MissingError", "Record does not exist")
        })?;
        // Odoo also cancels orders that have shipped.
        let (state, shipped) = match (method, text(&order["state"])) {
            ("action_confirm", "draft" | "sent") => ("sale", json!("pending")),
            ("action_cancel", _) if order["locked"] != true => {
                ("cancel", order["delivery_status"].clone())
            }
            _ => {
                return Err(odoo_error(
                    422,
                    "odoo.exceptions.UserError",
                    "Some orders are not in a state requiring this.",
                ));
            }
        };
        (order["state"], order["delivery_status"]) = (json!(state), shipped);
        order["picking_ids"] = json!([{"id": order["id"], "state": "assigned", "note": false}]);
        Ok(json!(true))
    }

    /// Imports rows. A row without an `id` is another line of the preceding order.
    fn load(&mut self, model: &str, sent: &Value) -> Result<Value, OdooError> {
        let columns: Vec<&str> = sent["fields"]
            .as_array()
            .into_iter()
            .flatten()
            .map(text)
            .collect();
        let rows = sent["data"].as_array().cloned().unwrap_or_default();
        let is_text = rows
            .iter()
            .flat_map(|row| row.as_array().into_iter().flatten())
            .all(Value::is_string);
        if !is_text || columns.iter().any(|column| !COLUMNS.contains(column)) {
            return Err(odoo_error(500, "builtins.ValueError", "Invalid field"));
        }
        let mut records: Vec<(Value, Vec<Value>)> = Vec::new();
        for row in rows {
            let cells: Value = columns
                .iter()
                .zip(row.as_array().into_iter().flatten())
                .map(|(a, b)| ((*a).to_owned(), b.clone()))
                .collect();
            match records.last_mut() {
                Some((_, lines)) if text(&cells["id"]).is_empty() => lines.push(cells),
                _ => records.push((cells.clone(), vec![cells])),
            }
        }
        if let Some(validation_error) = records
            .iter()
            .find_map(|(head, lines)| self.validation_error(head, lines))
        {
            return Ok(import_error(&validation_error));
        }
        let once = sent["context"]
            == json!({"mode": "update", "noupdate": true, "tz": "UTC", "allowed_company_ids": [1]});
        let ids: Vec<usize> = records
            .into_iter()
            .map(|(head, lines)| self.upsert(model, head, &lines, once))
            .collect();
        Ok(json!({"ids": ids, "messages": [], "nextrow": 0}))
    }

    /// The validation error of a record, if any.
    fn validation_error(&self, head: &Value, lines: &[Value]) -> Option<String> {
        let date = text(&head["date_order"]);
        let country = text(&head["country_id"]);
        if text(&head["id"]).contains(' ') {
            return Some("External IDs cannot contain spaces".to_owned());
        }
        if !date.is_empty()
            && chrono::NaiveDateTime::parse_from_str(date, "%Y-%m-%d %H:%M:%S").is_err()
        {
            return Some(format!("'{date}' does not seem to be a valid date"));
        }
        if !["", "CH", "DE", "NL", "SK"].contains(&country) {
            return Some(format!(
                "No matching record found for name '{country}' in field 'Country'"
            ));
        }
        if self.forbidden == Some("credit_limit") && !text(&head["parent_id/.id"]).is_empty() {
            return Some(
                "You do not have enough rights to access the field credit_limit".to_owned(),
            );
        }
        if text(&head["vat"]).starts_with("XX") {
            return Some("The VAT number does not seem to be valid.".to_owned());
        }
        let products = lines
            .iter()
            .map(|line| text(&line["order_line/product_id/.id"]));
        let unknown = products
            .filter(|id| {
                !self
                    .products
                    .iter()
                    .any(|one| id.parse().ok() == one["id"].as_u64())
            })
            .find(|id| !["", "1", "2", "5", "6", "7", "8", "9", "10", "11"].contains(id))?;
        Some(format!(
            "No matching record found for database id '{unknown}' in field 'Order Lines/Product'"
        ))
    }

    /// Creates a record, or finds it by its external id. Unless `once`, an existing order gets its
    /// lines a second time.
    fn upsert(&mut self, model: &str, head: Value, lines: &[Value], once: bool) -> usize {
        let external = text(&head["id"]).to_owned();
        if let Some((_, id)) = self.external.get(&external) {
            if !once && model == "sale.order" {
                self.orders[id - 1]["order_line"] = (1..=2 * lines.len()).collect();
            }
            return *id;
        }
        let id = if model == "sale.order.line" {
            let order = text(&head["order_id/.id"])
                .parse::<usize>()
                .expect("a line belongs to an order");
            let named = head
                .as_object()
                .into_iter()
                .flatten()
                .filter(|(column, _)| *column != "order_id/.id");
            let line: Value = named
                .map(|(column, cell)| (format!("order_line/{column}"), cell.clone()))
                .collect();
            self.orders[order - 1]["sent"][1]
                .as_array_mut()
                .expect("it has lines")
                .push(line);
            self.update_totals(order - 1);
            1_000 + self.external.len()
        } else if model == "account.move.line" {
            self.credit(
                text(&head["move_id/.id"])
                    .parse()
                    .expect("a line belongs to a credit note"),
                lines,
            );
            1_000 + self.external.len()
        } else if model == "account.move" {
            let id = self.credit_notes.len() + 1;
            self.credit_notes.push(
                json!({"id": id, "name": "/", "state": "draft", "currency_id": [126, "EUR"], "sent": [head, []]}),
            );
            self.credit(id, lines);
            id
        } else if model == "account.payment" {
            self.payments
                .push(json!({"id": self.payments.len() + 1, "state": "draft", "sent": head}));
            self.payments.len()
        } else if model == "sale.order" {
            let id = self.orders.len() + 1;
            self.orders.push(json!({
                "id": id, "name": format!("S{id:05}"), "state": "draft", "locked": false, "currency_id": [126, "EUR"],
                "origin": head["origin"], "create_date": "2026-03-02 08:00:00",
                "partner_id": [1, "Acme"], "partner_invoice_id": [2, "Acme"],
                "delivery_status": false, "invoice_status": "no", "invoice_ids": [], "sent": [head, lines]
            }));
            self.update_totals(id - 1);
            id
        } else {
            self.partners.push(head);
            self.partners.len()
        };
        self.external.insert(external, (model.to_owned(), id));
        id
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Odoo {
    fn update_totals(&mut self, order: usize) {
        let lines = self.orders[order]["sent"][1]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let (untaxed, total) = self.compute_totals(&lines);
        let row = &mut self.orders[order];
        row["order_line"] = (1..=lines.len()).collect();
        (row["amount_untaxed"], row["amount_total"]) = (untaxed, total);
    }
}
