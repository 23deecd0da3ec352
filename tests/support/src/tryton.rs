//! A fake of Tryton's REST API: one web shop, three products, and sales with a unique `web_id`. The
//! end-to-end tests check the same behaviour against a real Tryton.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use url::Url;

use super::erp::{Request, http_response};
use super::scripted::{Behaviour, Scripted};

/// The connection's options.
pub const OPTIONS: &str = r#"{"webShop":1}"#;

/// The server.
pub type FakeTryton = Scripted<Tryton>;

/// The fake's state.
#[derive(Default)]
pub struct Tryton {
    sales: Vec<Value>,
    parties: Vec<Value>,
    notes: Vec<Value>,
    may_not_create: bool,
    /// Whether the API user has no access to the company, so that Tryton hides its records.
    pub lacks_company: bool,
    /// Whether the web shop is returned without its company's currency.
    pub hides_currency: bool,
    /// A model, and the only record that a search of it returns instead of the usual ones.
    pub shows_only: Option<(&'static str, Value)>,
}

impl FakeTryton {
    /// The base URL.
    pub fn url(&self) -> String {
        format!("http://{}/erp", self.address())
    }

    /// The sales created.
    pub fn sales(&self) -> Vec<Value> {
        self.with(|tryton| tryton.sales.clone())
    }

    /// The parties created.
    pub fn parties(&self) -> Vec<Value> {
        self.with(|tryton| tryton.parties.clone())
    }

    /// The notes created.
    pub fn notes(&self) -> Vec<Value> {
        self.with(|tryton| tryton.notes.clone())
    }

    /// Revokes the API user's permission to create records.
    pub fn forbid(&self) {
        self.with(|tryton| tryton.may_not_create = true);
    }

    /// Changes a field of a sale, as a user of the ERP would.
    pub fn change(&self, sale: usize, field: &str, value: Value) {
        self.with(|tryton| tryton.sales[sale][field] = value);
    }
}

/// A request is named by its method and last path segment, such as `POST sale.sale`.
impl Behaviour for Tryton {
    fn name(request: &Request) -> String {
        let path = request.path.split('?').next().unwrap_or_default();
        format!(
            "{} {}",
            request.method,
            path.rsplit('/').next().unwrap_or_default()
        )
    }

    fn execute(&mut self, request: &Request) -> String {
        let url = Url::parse(&format!("http://erp{}", request.path)).expect("a path");
        let path: Vec<&str> = url
            .path()
            .trim_start_matches("/erp/rest/model/")
            .split('/')
            .collect();
        match self.route(request, &path, &url) {
            Ok(value) => http_response(
                200,
                "content-type: application/json\r\n",
                &value.to_string(),
            ),
            Err(0) => Self::rejection(""),
            Err(status) => http_response(status, "", "<title>No</title>"),
        }
    }

    fn rejection(request: &str) -> String {
        Self::rejection_with(request, "Nein.")
    }

    fn rejection_with(_: &str, message: &str) -> String {
        http_response(
            400,
            "content-type: application/json\r\n",
            &json!({"status": 400, "message": message, "description": ""}).to_string(),
        )
    }

    fn not_found() -> String {
        http_response(200, "", "[]")
    }
}

fn amount(value: Decimal) -> Value {
    json!({"__class__": "Decimal", "decimal": value.to_string()})
}

fn decimal(value: &Value) -> Decimal {
    value["decimal"]
        .as_str()
        .and_then(|text| text.parse().ok())
        .expect("a decimal")
}

impl Tryton {
    /// `Err(0)` is a JSON rejection; any other error is an HTML page with that status.
    fn route(&mut self, request: &Request, path: &[&str], url: &Url) -> Result<Value, u16> {
        if request.header("authorization") != format!("Bearer {}", super::relay::SECRET.1) {
            return Err(401);
        }
        let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let domain =
            url.query_pairs()
                .find(|(name, _)| name == "d")
                .map_or(json!([]), |(_, text)| {
                    serde_json::from_slice(&URL_SAFE.decode(text.as_bytes()).expect("base64"))
                        .expect("JSON")
                });
        match (request.method.as_str(), path) {
            ("GET", ["web.shop", "1"]) if self.lacks_company => Err(404),
            ("GET", ["web.shop" | "sale.sale"]) if self.lacks_company => Ok(json!([])),
            ("GET", ["web.shop", "1"]) if self.hides_currency => {
                Ok(json!({"id": 1, "company": {"id": 1}}))
            }
            ("GET", ["web.shop", "1"]) => Ok(json!({"id": 1, "name": "Shop", "company":
                {"id": 1, "party": {"id": 9, "name": "Acme"}, "currency": {"id": 1, "code": "EUR"}}})),
            ("POST", ["ir.model.access", "get_access"]) => {
                let all = json!({"read": true, "create": u8::from(!self.may_not_create), "write": true, "delete": 0});
                let models = body["models"].as_array().ok_or(500_u16)?.iter();
                Ok(models
                    .map(|model| (model.as_str().unwrap_or_default().to_owned(), all.clone()))
                    .collect())
            }
            ("GET", [model]) => Ok(self.search(model, &domain)),
            ("POST", ["party.party"]) => self.make_party(body),
            ("PUT", ["party.party", id]) => self.add_addresses(id, &body),
            ("POST", ["sale.sale"]) if self.may_not_create => Err(0),
            ("POST", ["sale.sale"]) => self.make_sale(body),
            ("POST", ["ir.note"]) => {
                self.notes.push(body);
                Ok(json!({"id": self.notes.len()}))
            }
            ("PUT", ["sale.sale", id]) => {
                let sale = self
                    .sales
                    .iter_mut()
                    .find(|sale| has_id(sale, id) && sale["state"] == "draft")
                    .ok_or(0_u16)?;
                let more = body["lines"][0][1].as_array().cloned().unwrap_or_default();
                sale["sent_lines"]
                    .as_array_mut()
                    .expect("it has lines")
                    .extend(more);
                update_totals(sale)?;
                Ok(sale.clone())
            }
            ("GET", ["sale.sale", id]) => self
                .sales
                .iter()
                .find(|sale| has_id(sale, id))
                .cloned()
                .ok_or(404),
            ("POST", ["sale.sale", id, button]) => self.press(id, button),
            _ => Err(404),
        }
    }

    fn search(&self, model: &str, domain: &Value) -> Value {
        let catalogue = match model {
            _ if let Some((_, record)) =
                self.shows_only.as_ref().filter(|only| only.0 == model) =>
            {
                json!([record])
            }
            "product.product" => {
                json!([
                    product(1, "ABC"),
                    product(2, "TEE"),
                    product(3, "TWICE"),
                    product(4, "TWICE")
                ])
            }
            "product.uom" => json!([{"id": 2, "symbol": "kg", "digits": 3}]),
            "account.tax" => json!([tax(1, "0.19"), tax(2, "0.07"), tax(3, "0.07")]),
            "country.country" => json!([{"id": 1, "code": "DE"}, {"id": 2, "code": "SK"}]),
            "currency.currency" => json!([{"id": 1, "code": "EUR"}]),
            "web.shop" => json!([{"id": 1, "name": "Shop"}]),
            "party.party" => json!(self.parties),
            "sale.sale" => json!(self.sales),
            "ir.note" => json!(self.notes),
            _ => json!([]),
        };
        let rows = catalogue.as_array().cloned().unwrap_or_default();
        rows.into_iter()
            .filter(|row| {
                domain
                    .as_array()
                    .is_none_or(|all| all.iter().all(|one| matches_clause(row, one)))
            })
            .collect()
    }

    fn make_party(&mut self, mut party: Value) -> Result<Value, u16> {
        if self
            .parties
            .iter()
            .any(|known| known["code"] == party["code"])
        {
            return Err(0);
        }
        let id = self.parties.len() + 1;
        party["id"] = json!(id);
        party["addresses"] = numbered(id * 100, party["addresses"][0][1].as_array());
        self.parties.push(party.clone());
        Ok(party)
    }

    fn add_addresses(&mut self, id: &str, change: &Value) -> Result<Value, u16> {
        let party = self
            .parties
            .iter_mut()
            .find(|party| has_id(party, id))
            .ok_or(404_u16)?;
        let mut addresses = party["addresses"].as_array().cloned().unwrap_or_default();
        let first = party["id"]
            .as_u64()
            .and_then(|id| usize::try_from(id).ok())
            .unwrap_or_default()
            * 100;
        let new = numbered(
            first + addresses.len(),
            change["addresses"][0][1].as_array(),
        );
        addresses.extend(new.as_array().cloned().unwrap_or_default());
        party["addresses"] = json!(addresses);
        Ok(party.clone())
    }

    fn make_sale(&mut self, mut sale: Value) -> Result<Value, u16> {
        if self
            .sales
            .iter()
            .any(|known| known["web_id"] == sale["web_id"])
        {
            return Err(0);
        }
        sale["sent_lines"] = sale["lines"][0][1].clone();
        sale["id"] = json!(self.sales.len() + 1);
        sale["state"] = json!("draft");
        sale["currency"] = json!({"id": 1, "code": "EUR"});
        update_totals(&mut sale)?;
        self.sales.push(sale.clone());
        Ok(sale)
    }

    fn press(&mut self, id: &str, button: &str) -> Result<Value, u16> {
        let sale = self
            .sales
            .iter_mut()
            .find(|sale| has_id(sale, id))
            .ok_or(404_u16)?;
        let next = match (sale["state"].as_str(), button) {
            (Some("draft"), "quote") => "quotation",
            (Some("quotation"), "confirm") => "processing",
            (Some("draft" | "quotation"), "cancel") => "cancelled",
            _ => return Err(0),
        };
        sale["state"] = json!(next);
        if next == "quotation" {
            sale["number"] = json!(format!("S{id}"));
        }
        Ok(sale.clone())
    }
}

/// Computes a sale's totals. Tax is computed on the unrounded amount, and rounded per line.
fn update_totals(sale: &mut Value) -> Result<(), u16> {
    let (mut net, mut tax) = (Decimal::ZERO, Decimal::ZERO);
    let lines = sale["sent_lines"].as_array().cloned().ok_or(0_u16)?;
    for line in &lines {
        let qty: Decimal = line["quantity"].to_string().parse().map_err(|_| 0_u16)?;
        let amount = qty * decimal(&line["unit_price"]);
        net += amount.round_dp(2);
        if line["taxes"][0][1] == json!([1]) {
            tax += (amount * Decimal::new(19, 2)).round_dp(2);
        }
    }
    sale["lines"] = (1..=lines.len()).collect();
    (sale["untaxed_amount"], sale["total_amount"]) = (amount(net), amount(net + tax));
    Ok(())
}

fn has_id(record: &Value, id: &str) -> bool {
    record["id"].as_u64() == id.parse().ok()
}

fn product(id: u32, code: &str) -> Value {
    json!({"id": id, "code": code, "sale_uom": {"id": 1, "digits": 0}, "sale_price_uom": amount(Decimal::new(950, 2)),
        "template": {"id": id, "account_category": {"id": 1, "customer_taxes_used": [1]}}})
}

/// A tax on sales.
pub fn tax(id: u32, rate: &str) -> Value {
    json!({"id": id, "name": format!("Tax {id}"), "company": 1, "type": "percentage", "parent": null, "rate": {"__class__": "Decimal", "decimal": rate}})
}

fn numbered(after: usize, records: Option<&Vec<Value>>) -> Value {
    let records = (after + 1..).zip(records.into_iter().flatten());
    records
        .map(|(id, record)| {
            let mut record = record.clone();
            record["id"] = json!(id);
            record
        })
        .collect()
}

/// Whether a record matches a domain clause. Date and `OR` clauses always match.
fn matches_clause(row: &Value, condition: &Value) -> bool {
    let (field, wanted) = (condition[0].as_str().unwrap_or_default(), &condition[2]);
    match (field, condition[1].as_str()) {
        ("create_date" | "OR", _) => true,
        (_, Some("=")) => &row[field] == wanted,
        (_, Some("in")) => wanted
            .as_array()
            .is_some_and(|all| all.contains(&row[field])),
        (_, Some(">")) => row[field].as_u64() > wanted.as_u64(),
        (_, Some("not like")) => !matches_clause(row, &json!([field, "like", wanted])),
        (_, Some("like")) => {
            let part = wanted.as_str().unwrap_or_default().trim_matches('%');
            row[field].as_str().is_some_and(|text| text.contains(part))
        }
        _ => false,
    }
}
