//! Tryton's master data for an order: products, units, taxes, countries and currencies.
//!
//! Results are cached. Misses are not, because the record may just have been created.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use connector::Failure;
use connector::erp::mapping::{Candidate, MAX_CANDIDATES, Source};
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

/// A changed price or tax takes effect after this time at the latest.
const CACHE_TTL: Duration = Duration::from_mins(5);

/// The cache size per connection: enough for some ten thousand products.
const CACHE_BYTES: usize = 4 * 1024 * 1024;

/// The limit on the master data of one model for one order.
const ORDER_BYTES: usize = 1024 * 1024;

/// The bytes of codes in one query string. gunicorn limits the request line to 4,094 bytes, and
/// Base64 adds a third. A single code always fits.
const BATCH_BYTES: usize = 1_500;

/// The caches of all connections of this process.
#[derive(Clone, Default)]
pub(super) struct Caches(Arc<Mutex<HashMap<String, Arc<Cache>>>>);

/// JSON responses with their time, by model and key, and the total bytes stored.
#[derive(Default)]
pub(super) struct Cache(Mutex<(Entries, usize)>);
type Entries = HashMap<(&'static str, String), (Timestamp, String)>;

impl Caches {
    /// The cache of a connection. `connection` includes its URL and options.
    pub(super) fn of(&self, connection: &str) -> Arc<Cache> {
        let mut caches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(caches.entry(connection.to_owned()).or_default())
    }
}

impl Cache {
    pub(super) fn get(
        &self,
        model: &'static str,
        key: &str,
        now: Option<Timestamp>,
    ) -> Option<Json> {
        let (responses, _) = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, response) = responses.get(&(model, key.to_owned()))?;
        // If the clock was set back, treat the entry as expired.
        let age = (now? - *since).to_std().ok()?;
        (age < CACHE_TTL).then(|| json::parse_response(response).ok())?
    }

    pub(super) fn clear(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Default::default();
    }

    pub(super) fn put(
        &self,
        model: &'static str,
        key: &str,
        response: &Json,
        now: Option<Timestamp>,
    ) {
        let Some(now) = now else { return };
        let response = response.to_string();
        let (responses, bytes) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if *bytes >= CACHE_BYTES {
            (*responses, *bytes) = Default::default();
        }
        *bytes += key.len() + response.len();
        responses.insert((model, key.to_owned()), (now, response));
    }
}

/// A unit of measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unit {
    pub(super) id: i64,
    /// The decimal places allowed in a quantity.
    pub(super) digits: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Product {
    pub(super) id: i64,
    /// Its sales unit.
    pub(super) unit: Unit,
    /// The net price per sales unit, in the company's currency.
    pub(super) price: Option<Decimal>,
    /// Its default taxes, or `None` if the API user cannot read them.
    pub(super) taxes: Option<Vec<i64>>,
}

/// The master data of one order.
#[derive(Clone, Debug, Default)]
pub(super) struct Catalogue {
    /// By code. Codes are not unique in Tryton.
    pub(super) products: HashMap<String, Vec<Product>>,
    /// By UN/ECE code, except pieces.
    pub(super) units: HashMap<String, Vec<Unit>>,
    /// All sales taxes.
    pub(super) taxes: Vec<Tax>,
    /// By ISO 3166 code.
    pub(super) countries: HashMap<String, i64>,
    /// The id of the order's currency.
    pub(super) currency: Option<i64>,
}

/// Fetches the master data of an order.
pub(super) async fn fetch(fetcher: &Fetcher<'_>, order: &Order) -> Result<Catalogue, Failure> {
    let options = fetcher.options;
    let codes = order
        .items
        .iter()
        .filter_map(|line| options.sales.skus.code_of(line))
        .map(str::to_owned)
        .collect();
    let mut catalogue = Catalogue {
        products: fetcher.products(codes).await?,
        ..Catalogue::default()
    };
    for code in order
        .items
        .iter()
        .map(|line| &line.unit)
        .collect::<BTreeSet<_>>()
    {
        catalogue
            .units
            .insert(code.clone(), fetcher.units(code).await?);
    }
    if order.items.iter().any(|line| !line.taxes.is_empty()) {
        catalogue.taxes = fetcher.taxes().await?;
    }
    let addresses = [&order.billing_address, &order.shipping_address]
        .into_iter()
        .flatten();
    let countries = addresses
        .filter_map(|address| address.country.clone())
        .collect();
    let found = fetcher
        .by_text("country.country", "code", countries, &["code"])
        .await?;
    catalogue.countries = found
        .into_iter()
        .filter_map(|(code, rows)| Some((code, value::id(rows.first()?, &["id"])?)))
        .collect();
    let currency = BTreeSet::from([order.currency.clone()]);
    let found = fetcher
        .by_text("currency.currency", "code", currency, &["code"])
        .await?;
    catalogue.currency = found
        .values()
        .flatten()
        .find_map(|row| value::id(row, &["id"]));
    Ok(catalogue)
}

/// Reads master data through the cache.
pub(super) struct Fetcher<'a> {
    pub(super) rest: &'a Rest,
    pub(super) options: &'a Options,
    pub(super) shop: &'a Shop,
    pub(super) cache: &'a Cache,
    pub(super) now: Option<Timestamp>,
}

impl Fetcher<'_> {
    async fn products(
        &self,
        codes: BTreeSet<String>,
    ) -> Result<HashMap<String, Vec<Product>>, Failure> {
        let fields = [
            "code",
            "sale_price_uom",
            "sale_uom.digits",
            "template.account_category.customer_taxes_used",
        ];
        let found = self
            .by_text("product.product", "code", codes, &fields)
            .await?;
        // Tryton omits fields that the user may not read. A product that is not for sale has null.
        if found
            .values()
            .flatten()
            .any(|row| row.get("sale_uom").is_none())
        {
            self.cache.clear();
            return Err(Failure::Misconfigured(format!(
                "{NO_RIGHT} read the units of products (product.uom)"
            )));
        }
        let product = |row: &Json| {
            let taxes = match value::at(row, &["template", "account_category"]) {
                // No category means no taxes. A hidden category means that they are unknown.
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
        Ok(found
            .into_iter()
            .map(|(code, rows)| (code, rows.iter().filter_map(product).collect()))
            .collect())
    }

    /// What `source` can be mapped to.
    pub(super) async fn candidates(
        &self,
        source: &Source,
        search: &str,
    ) -> Result<Vec<Candidate>, Failure> {
        if let Source::Tax(name) = source {
            return Ok(tax::candidates(&self.taxes().await?, name));
        }
        let contains = |field| value::condition(field, "ilike", Json::Text(format!("%{search}%")));
        let domain = value::list([
            value::condition("salable", "=", Json::Bool(true)),
            value::condition("code", "!=", Json::Null),
            value::list([Json::from("OR"), contains("code"), contains("name")]),
        ]);
        let (rows, _) = self
            .rest
            .page(
                "product.product",
                domain,
                &["code", "name"],
                Some(MAX_CANDIDATES),
            )
            .await?;
        let candidate = |row: &Json| {
            Some(Candidate {
                target: row.text("code")?.to_owned(),
                name: shortened(row.text("name")?),
            })
        };
        Ok(rows.iter().filter_map(candidate).collect())
    }

    /// The units that match a UN/ECE code. Pieces match none unless the options name one.
    async fn units(&self, code: &str) -> Result<Vec<Unit>, Failure> {
        const MODEL: &str = "product.uom";
        let domain = match self
            .options
            .sales
            .units
            .iter()
            .find(|Named(known, _)| known == code)
        {
            Some(Named(_, id)) => value::condition("id", "=", value::integer(i64::from(*id))),
            None => match units::symbol(code) {
                Some(symbol) => value::condition("symbol", "=", Json::from(symbol)),
                None => return Ok(Vec::new()),
            },
        };
        let rows = self.cached_search(MODEL, code, domain, &["digits"]).await?;
        Ok(rows.iter().filter_map(unit).collect())
    }

    /// Advice if a line without a product would have no revenue account. Tryton confirms such a
    /// sale and then fails to process it, without an error.
    pub(super) async fn revenue_account_advice(&self) -> Result<Option<String>, Failure> {
        const FIELD: &str = "default_category_account_revenue";

        // Tryton omits a field that the API user may not read.
        let settings = self
            .rest
            .record("account.configuration", 1, &[FIELD])
            .await?;
        let is_unset = settings.is_some_and(|settings| settings.get(FIELD) == Some(&Json::Null));

        let text = "warning: a sale with a shipping or rounding line that has no product would \
                    never ship; in Financial > Configuration > Configuration, choose a Default \
                    Account Revenue";
        Ok(is_unset.then(|| text.to_owned()))
    }

    /// The sales taxes. Tryton's prices never include tax.
    pub(super) async fn taxes(&self) -> Result<Vec<Tax>, Failure> {
        let of_sales = value::list([
            Json::from("OR"),
            value::condition("group", "=", Json::Null),
            value::condition(
                "group.kind",
                "in",
                value::list([Json::from("sale"), Json::from("both")]),
            ),
        ]);
        let domain = value::list([
            value::condition("company", "=", value::integer(self.shop.company)),
            value::condition("type", "=", Json::from("percentage")),
            value::condition("parent", "=", Json::Null),
            of_sales,
        ]);
        let rows = self
            .cached_search("account.tax", "", domain, &["name", "rate"])
            .await?;
        let tax = |row: &Json| {
            let id = value::id(row, &["id"])?;
            let name = shortened(row.text("name").unwrap_or_default());
            Some(Tax::new(
                id,
                name,
                value::decimal(row, &["rate"])?.checked_mul(Decimal::ONE_HUNDRED)?,
                false,
            ))
        };
        let mut taxes: Vec<Tax> = rows.iter().filter_map(tax).collect();
        // The options may name a compound tax, which the search does not return.
        for Named(name, id) in &self.options.sales.taxes {
            let id = i64::from(*id);
            let (_, rate) = tax::key(name);
            let is_listed = taxes.iter().any(|tax| tax.id == id);
            if !is_listed && let Some(rate) = exact(rate) {
                taxes.push(Tax::new(id, String::new(), rate, false));
            }
        }
        Ok(taxes)
    }

    /// The records whose field has one of these values, grouped by value.
    async fn by_text(
        &self,
        model: &'static str,
        field: &str,
        texts: BTreeSet<String>,
        fields: Fields<'_>,
    ) -> Result<BTreeMap<String, Vec<Json>>, Failure> {
        let mut found = BTreeMap::<String, Vec<Json>>::new();
        let mut unknown = Vec::new();
        let mut bytes = 0;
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
            match self.cache.get(model, &text, self.now) {
                Some(Json::Array(rows)) => keep(text, rows)?,
                _ => unknown.push(text),
            }
        }
        for texts in batches(unknown) {
            let names = value::list(texts.iter().map(|text| text.as_str().into()));
            let domain = value::list([value::condition(field, "in", names)]);
            let mut responses = BTreeMap::<String, Vec<Json>>::new();
            for row in self.rest.search(model, domain, fields).await? {
                if let Some(text) = row.text(field) {
                    responses.entry(text.to_owned()).or_default().push(row);
                }
            }
            for (text, rows) in responses {
                self.cache
                    .put(model, &text, &Json::Array(rows.clone()), self.now);
                keep(text, rows)?;
            }
        }
        Ok(found)
    }

    async fn cached_search(
        &self,
        model: &'static str,
        key: &str,
        domain: Json,
        fields: Fields<'_>,
    ) -> Result<Vec<Json>, Failure> {
        if let Some(Json::Array(rows)) = self.cache.get(model, key, self.now) {
            return Ok(rows);
        }
        let rows = self.rest.search(model, domain, fields).await?;
        if !rows.is_empty() {
            self.cache
                .put(model, key, &Json::Array(rows.clone()), self.now);
        }
        Ok(rows)
    }
}

/// Splits codes into batches that fit in a URL.
fn batches(texts: Vec<String>) -> Vec<Vec<String>> {
    let mut batches = Vec::<Vec<String>>::new();
    let mut remaining = 0;
    for text in texts {
        // Two quotes and a comma.
        let size = text.len() + 3;
        match batches.last_mut() {
            Some(batch) if size <= remaining => {
                remaining -= size;
                batch.push(text);
            }
            _ => {
                remaining = BATCH_BYTES.saturating_sub(size);
                batches.push(vec![text]);
            }
        }
    }
    batches
}

fn unit(row: &Json) -> Option<Unit> {
    let digits = u32::try_from(value::id(row, &["digits"])?).ok()?;
    Some(Unit {
        id: value::id(row, &["id"])?,
        digits,
    })
}

#[cfg(test)]
mod tests {
    use super::batches;

    #[test]
    fn batches_fit_in_a_url_and_lose_no_code() {
        let codes: Vec<String> = (0..1_000)
            .map(|number| format!("SKU-{number:04}"))
            .collect();
        let batched = batches(codes.clone());
        assert!(
            batched
                .iter()
                .all(|batch| batch.iter().map(|code| code.len() + 3).sum::<usize>() <= 1_500)
        );
        assert_eq!(batched.concat(), codes);
        let longest = vec!["Ж".repeat(255), "😀".repeat(255), "A".to_owned()];
        assert_eq!(
            batches(longest.clone()),
            [vec![longest[0].clone()], longest[1..].to_vec()]
        );
    }

    #[test]
    fn the_master_data_cache_is_bounded() {
        let cache = super::Cache::default();
        let now = Some(model::time::Timestamp::default());
        let response = "x".repeat(super::CACHE_BYTES / 2).into();
        let known = ["a", "b", "c"].map(|key| {
            cache.put("product", key, &response, now);
            cache
                .get("product", "a", now)
                .is_some_and(|known| known == response)
        });
        assert_eq!(known, [true, true, false]);
    }
}
