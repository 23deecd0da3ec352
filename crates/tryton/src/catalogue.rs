//! What Tryton knows and an order speaks of: products, units, taxes, countries, currencies. It is asked once for an order and
//! remembered for minutes; what was not found is asked for anew, because somebody may just have made it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax::{self, Tax};
use connector::erp::units;
use connector::outcome::shortened;
use model::json::{self, Json};
use model::money::exact;
use model::order::Order;
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::options::Options;
use super::rest::{Fields, Rest};
use super::{NO_RIGHT, Shop, value};

/// How long an answer is remembered. A price or a tax that was changed in Tryton counts after this time at the latest.
const REMEMBERED: Duration = Duration::from_mins(5);

/// The most bytes that are remembered of one connection: some ten thousand products.
const SHELF_BYTES: usize = 4 * 1024 * 1024;

/// The most bytes that Tryton may say of the products of one order.
const ORDER_BYTES: usize = 1024 * 1024;

/// The most bytes of codes in one question, which is a URL: gunicorn takes no line of 4,094 bytes, and Base64 adds a third. A
/// single code is shorter.
const CODES_AT_ONCE: usize = 1_500;

/// What a process remembers of every Tryton that it knows.
#[derive(Clone, Default)]
pub(super) struct Memory(Arc<Mutex<HashMap<String, Arc<Shelf>>>>);

/// Answers as JSON text, by model and key, each with its time; and how many bytes were put there.
#[derive(Default)]
pub(super) struct Shelf(Mutex<(Answers, usize)>);
type Answers = HashMap<(&'static str, String), (Timestamp, String)>;

impl Memory {
    /// What is remembered of a connection. Another address or other settings are another connection.
    pub(super) fn of(&self, connection: &str) -> Arc<Shelf> {
        let mut shelves = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(shelves.entry(connection.to_owned()).or_default())
    }
}

impl Shelf {
    pub(super) fn get(&self, model: &'static str, key: &str, now: Option<Timestamp>) -> Option<Json> {
        let (answers, _) = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, answer) = answers.get(&(model, key.to_owned()))?;
        // A clock that was set back makes nothing last longer.
        let age = (now? - *since).to_std().ok()?;
        (age < REMEMBERED).then(|| json::parse_answer(answer).ok())?
    }

    pub(super) fn forget(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Default::default();
    }

    pub(super) fn put(&self, model: &'static str, key: &str, answer: &Json, now: Option<Timestamp>) {
        let Some(now) = now else { return };
        let answer = answer.to_string();
        let (answers, bytes) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if *bytes >= SHELF_BYTES {
            (*answers, *bytes) = Default::default();
        }
        *bytes += key.len() + answer.len();
        answers.insert((model, key.to_owned()), (now, answer));
    }
}

/// A unit of measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unit {
    pub(super) id: i64,
    /// The decimals that a quantity in it may have.
    pub(super) digits: u32,
}

/// A product.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Product {
    pub(super) id: i64,
    /// The unit that it is sold in.
    pub(super) unit: Unit,
    /// Its price in that unit, without tax, in the currency of the company.
    pub(super) price: Option<Decimal>,
    /// Its own taxes; `None` where Tryton does not show them to us.
    pub(super) taxes: Option<Vec<i64>>,
}

/// What Tryton knows of that which one order speaks of.
#[derive(Clone, Debug, Default)]
pub(super) struct Catalogue {
    /// By their code; a code is not unique in Tryton.
    pub(super) products: HashMap<String, Vec<Product>>,
    /// By their UN/ECE code, without pieces.
    pub(super) units: HashMap<String, Vec<Unit>>,
    /// All on sales.
    pub(super) taxes: Vec<Tax>,
    /// By their ISO 3166 code.
    pub(super) countries: HashMap<String, i64>,
    /// The currency of the order.
    pub(super) currency: Option<i64>,
}

/// Asks for all that an order speaks of. Changes nothing.
pub(super) async fn gather(asking: &Asking<'_>, order: &Order) -> Result<Catalogue, Failure> {
    let options = asking.options;
    let codes = order.items.iter().filter_map(|line| options.sales.skus.code_of(line)).map(str::to_owned).collect();
    let mut catalogue = Catalogue { products: asking.products(codes).await?, ..Catalogue::default() };
    for code in order.items.iter().map(|line| &line.unit).collect::<BTreeSet<_>>() {
        catalogue.units.insert(code.clone(), asking.units(code).await?);
    }
    if order.items.iter().any(|line| !line.taxes.is_empty()) {
        catalogue.taxes = asking.taxes().await?;
    }
    let addresses = [&order.billing_address, &order.shipping_address].into_iter().flatten();
    let countries = addresses.filter_map(|address| address.country.clone()).collect();
    let found = asking.by_text(("country.country", "code"), countries, &["code"]).await?;
    catalogue.countries =
        found.into_iter().filter_map(|(code, rows)| Some((code, value::id(rows.first()?, &["id"])?))).collect();
    let currency = BTreeSet::from([order.currency.clone()]);
    let found = asking.by_text(("currency.currency", "code"), currency, &["code"]).await?;
    catalogue.currency = found.values().flatten().find_map(|row| value::id(row, &["id"]));
    Ok(catalogue)
}

/// Questions to one Tryton at one moment.
pub(super) struct Asking<'a> {
    pub(super) rest: &'a Rest,
    pub(super) options: &'a Options,
    pub(super) shop: &'a Shop,
    pub(super) shelf: &'a Shelf,
    pub(super) now: Option<Timestamp>,
}

impl Asking<'_> {
    async fn products(&self, codes: BTreeSet<String>) -> Result<HashMap<String, Vec<Product>>, Failure> {
        let fields = ["code", "sale_price_uom", "sale_uom.digits", "template.account_category.customer_taxes_used"];
        let found = self.by_text(("product.product", "code"), codes, &fields).await?;
        // Tryton leaves out what the user may not read. A product that is not for sale has the member, with null.
        if found.values().flatten().any(|row| row.get("sale_uom").is_none()) {
            self.shelf.forget();
            return Err(Failure::Misconfigured(format!("{NO_RIGHT} read the units of products (product.uom)")));
        }
        let product = |row: &Json| {
            let taxes = match value::at(row, &["template", "account_category"]) {
                // A product without a category has no taxes, and one whose category is hidden has unknown ones.
                None => value::at(row, &["template"])
                    .and_then(|template| template.get("account_category"))
                    .map(|_| Vec::new()),
                Some(category) => value::ids(category, &["customer_taxes_used"]),
            };
            Some(Product {
                id: value::id(row, &["id"])?,
                unit: unit(value::at(row, &["sale_uom"])?)?,
                price: value::decimal(row, &["sale_price_uom"]),
                taxes,
            })
        };
        Ok(found.into_iter().map(|(code, rows)| (code, rows.iter().filter_map(product).collect())).collect())
    }

    /// The units that a UN/ECE code may mean. Pieces have none of their own unless the settings say so.
    async fn units(&self, code: &str) -> Result<Vec<Unit>, Failure> {
        const MODEL: &str = "product.uom";
        let domain = match self.options.sales.units.iter().find(|Named(known, _)| known == code) {
            Some(Named(_, id)) => value::condition("id", "=", value::integer(i64::from(*id))),
            None => match units::symbol(code) {
                Some(symbol) => value::condition("symbol", "=", Json::from(symbol)),
                None => return Ok(Vec::new()),
            },
        };
        let rows = self.remembered(MODEL, code, domain, &["digits"]).await?;
        Ok(rows.iter().filter_map(unit).collect())
    }

    /// The taxes on sales. Tryton's prices include none.
    pub(super) async fn taxes(&self) -> Result<Vec<Tax>, Failure> {
        let of_sales = value::list([
            Json::from("OR"),
            value::condition("group", "=", Json::Null),
            value::condition("group.kind", "in", value::list([Json::from("sale"), Json::from("both")])),
        ]);
        let domain = value::list([
            value::condition("company", "=", value::integer(self.shop.company)),
            value::condition("type", "=", Json::from("percentage")),
            value::condition("parent", "=", Json::Null),
            of_sales,
        ]);
        let rows = self.remembered("account.tax", "", domain, &["name", "rate"]).await?;
        let tax = |row: &Json| {
            let (id, name) = (value::id(row, &["id"])?, shortened(row.text("name").unwrap_or_default()));
            Some(Tax::new(id, name, value::decimal(row, &["rate"])?.checked_mul(Decimal::ONE_HUNDRED)?, false))
        };
        let mut taxes: Vec<Tax> = rows.iter().filter_map(tax).collect();
        // Somebody may have named a tax that is made of several.
        for Named(name, id) in &self.options.sales.taxes {
            let (id, (_, rate)) = (i64::from(*id), tax::key(name));
            if let Some(rate) = exact(rate).filter(|_| taxes.iter().all(|tax| tax.id != id)) {
                taxes.push(Tax::new(id, String::new(), rate, false));
            }
        }
        Ok(taxes)
    }

    /// The records whose field has one of these texts, by that text.
    async fn by_text(
        &self,
        (model, field): (&'static str, &str),
        texts: BTreeSet<String>,
        fields: Fields<'_>,
    ) -> Result<BTreeMap<String, Vec<Json>>, Failure> {
        let mut found = BTreeMap::<String, Vec<Json>>::new();
        let (mut unknown, mut bytes) = (Vec::new(), 0);
        let mut keep = |text: String, rows: Vec<Json>| {
            bytes += rows.iter().map(|row| row.to_string().len()).sum::<usize>();
            if bytes > ORDER_BYTES {
                return Err(Failure::Conflict(format!(
                    "the ERP has a megabyte of {model} for this order; make its codes unique"
                )));
            }
            found.insert(text, rows);
            Ok(())
        };
        for text in texts {
            match self.shelf.get(model, &text, self.now) {
                Some(Json::Array(rows)) => keep(text, rows)?,
                _ => unknown.push(text),
            }
        }
        for texts in portions(unknown) {
            let names = value::list(texts.iter().map(|text| text.as_str().into()));
            let domain = value::list([value::condition(field, "in", names)]);
            let mut answers = BTreeMap::<String, Vec<Json>>::new();
            for row in self.rest.search(model, domain, fields).await? {
                if let Some(text) = row.text(field) {
                    answers.entry(text.to_owned()).or_default().push(row);
                }
            }
            for (text, rows) in answers {
                self.shelf.put(model, &text, &Json::Array(rows.clone()), self.now);
                keep(text, rows)?;
            }
        }
        Ok(found)
    }

    async fn remembered(
        &self,
        model: &'static str,
        key: &str,
        domain: Json,
        fields: Fields<'_>,
    ) -> Result<Vec<Json>, Failure> {
        if let Some(Json::Array(rows)) = self.shelf.get(model, key, self.now) {
            return Ok(rows);
        }
        let rows = self.rest.search(model, domain, fields).await?;
        if !rows.is_empty() {
            self.shelf.put(model, key, &Json::Array(rows.clone()), self.now);
        }
        Ok(rows)
    }
}

/// Codes in as many questions as they need.
fn portions(texts: Vec<String>) -> Vec<Vec<String>> {
    let (mut portions, mut room) = (Vec::<Vec<String>>::new(), 0);
    for text in texts {
        // Two quotes and a comma.
        let size = text.len() + 3;
        match portions.last_mut() {
            Some(portion) if size <= room => {
                room -= size;
                portion.push(text);
            }
            _ => {
                room = CODES_AT_ONCE.saturating_sub(size);
                portions.push(vec![text]);
            }
        }
    }
    portions
}

fn unit(row: &Json) -> Option<Unit> {
    let digits = u32::try_from(value::id(row, &["digits"])?).ok()?;
    Some(Unit { id: value::id(row, &["id"])?, digits })
}

#[cfg(test)]
mod tests {
    use super::portions;

    #[test]
    fn no_question_is_longer_than_a_url_may_be_and_no_code_is_left_out() {
        let codes: Vec<String> = (0..1_000).map(|number| format!("SKU-{number:04}")).collect();
        let asked = portions(codes.clone());
        assert!(asked.iter().all(|portion| portion.iter().map(|code| code.len() + 3).sum::<usize>() <= 1_500));
        assert_eq!(asked.concat(), codes);
        let longest = vec!["Ж".repeat(255), "😀".repeat(255), "A".to_owned()];
        assert_eq!(portions(longest.clone()), [vec![longest[0].clone()], longest[1..].to_vec()]);
    }

    #[test]
    fn what_is_remembered_of_a_tryton_has_a_size() {
        let (shelf, now) = (super::Shelf::default(), Some(model::time::Timestamp::default()));
        let answer = "x".repeat(super::SHELF_BYTES / 2).into();
        let known = ["a", "b", "c"].map(|key| {
            shelf.put("product", key, &answer, now);
            shelf.get("product", "a", now).is_some_and(|known| known == answer)
        });
        assert_eq!(known, [true, true, false]);
    }
}
