//! Odoo's master data for an order: products, units, taxes and price lists. If several match, an
//! operator has to choose.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::mapping::{Candidate, MAX_CANDIDATES, Source};
use connector::erp::options::Named;
use connector::erp::tax::{self, Tax};
use connector::erp::units::{counts_pieces, odoo_name, of_odoo_name};
use connector::erp::value;
use connector::outcome::shortened;
use model::json::Json;
use model::order::Order;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::api::{Api, Cached, records};
use super::options::Options;
use super::{Session, decimal, linked_id, linked_name};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Product {
    pub(super) id: i64,
    /// As Odoo shows it: `[code] name`.
    pub(super) name: String,
    /// The id and name of its sales unit.
    pub(super) unit: (i64, String),
}

impl Product {
    /// `record` is the product or a sale's line, with the unit in a many2one field.
    pub(super) fn new(id: i64, record: &Json, unit_field: &str) -> Product {
        let unit = linked_id(record, unit_field).zip(linked_name(record, unit_field));
        let name = linked_name(record, "product_id")
            .or(record.text("display_name"))
            .unwrap_or_default()
            .to_owned();
        Product {
            id,
            name,
            unit: unit
                .map(|(id, name)| (id, name.to_owned()))
                .unwrap_or_default(),
        }
    }
}

/// A price list, which determines the currency of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pricelist {
    pub(super) id: i64,
    pub(super) name: String,
    pub(super) currency: String,
}

/// The sales taxes and price lists.
#[derive(Clone, Debug, Default)]
pub(super) struct Catalogue {
    pub(super) taxes: Vec<Tax>,
    pub(super) pricelists: Vec<Pricelist>,
}

impl Catalogue {
    pub(super) async fn fetch(api: &Api) -> Result<Catalogue, Failure> {
        let on_sales = json!([
            ["type_tax_use", "=", "sale"],
            ["amount_type", "=", "percent"]
        ]);
        let taxes = api
            .search(
                "account.tax",
                on_sales,
                &["name", "amount", "price_include"],
            )
            .await?;
        let pricelists = api
            .search("product.pricelist", json!([]), &["name", "currency_id"])
            .await?;
        let tax = |row: &Json| {
            let id = value::id(row, &["id"])?;
            let name = shortened(row.text("name")?);
            let included = row
                .get("price_include")
                .and_then(Json::as_bool)
                .unwrap_or_default();
            Some(Tax::new(id, name, decimal(row, "amount")?, included))
        };
        let pricelist = |row: &Json| {
            let id = value::id(row, &["id"])?;
            let name = row.text("name")?.to_owned();
            Some(Pricelist {
                id,
                name,
                currency: linked_name(row, "currency_id")?.to_owned(),
            })
        };
        Ok(Catalogue {
            taxes: taxes.iter().filter_map(tax).collect(),
            pricelists: pricelists.iter().filter_map(pricelist).collect(),
        })
    }

    /// The price list of a currency, if any. Fails if the choice is ambiguous.
    pub(super) fn pricelist(
        &self,
        currency: &str,
        options: &Options,
    ) -> Result<Option<i64>, String> {
        let fitting: Vec<&Pricelist> = self
            .pricelists
            .iter()
            .filter(|list| list.currency == currency)
            .collect();
        let chosen = options
            .pricelists
            .iter()
            .find(|Named(known, _)| known == currency)
            .map(|Named(_, id)| *id);
        let chosen = fitting
            .iter()
            .find(|list| chosen.is_some_and(|chosen| list.id == i64::from(chosen)));
        match (chosen, fitting.as_slice()) {
            (Some(list), _) | (None, [list]) => Ok(Some(list.id)),
            (None, []) => Ok(None),
            (None, several) => {
                let each = several
                    .iter()
                    .map(|list| format!("--pricelist {currency}={} ('{}')", list.id, list.name));
                let each = each.collect::<Vec<_>>().join(", ");
                Err(format!(
                    "the ERP has several matching price lists; choose one: {each}"
                ))
            }
        }
    }

    /// The ambiguities that an operator still has to resolve.
    pub(super) fn choices(&self, options: &Options) -> Vec<String> {
        let currencies: BTreeSet<&str> = self
            .pricelists
            .iter()
            .map(|list| list.currency.as_str())
            .collect();
        let pricelists = currencies
            .into_iter()
            .filter_map(|currency| self.pricelist(currency, options).err());
        pricelists
            .chain(tax::choices(&self.taxes, &options.sales.taxes))
            .collect()
    }
}

/// The products of an order, by code. Codes are not unique in Odoo.
pub(super) async fn products(
    api: &Api,
    order: &Order,
    options: &Options,
) -> Result<HashMap<String, Vec<Product>>, Failure> {
    let mut codes: BTreeSet<&str> = order
        .items
        .iter()
        .filter_map(|line| options.sales.skus.code_of(line))
        .collect();
    codes.extend(options.bundle_sku.as_deref());
    let rows = api
        .search(
            "product.product",
            json!([["default_code", "in", codes]]),
            &["default_code", "display_name", "uom_id"],
        )
        .await?;
    let mut products = HashMap::<String, Vec<Product>>::new();
    for row in &rows {
        if let (Some(code), Some(id)) = (row.text("default_code"), value::id(row, &["id"])) {
            products
                .entry(code.to_owned())
                .or_default()
                .push(Product::new(id, row, "uom_id"));
        }
    }
    Ok(products)
}

/// What `source` can be mapped to. Lines other than goods need a service, because Odoo would wait to
/// ship anything else.
pub(super) async fn candidates(
    api: &Api,
    source: &Source,
    search: &str,
) -> Result<Vec<Candidate>, Failure> {
    let types: &[&str] = match source {
        Source::Tax(name) => return Ok(tax::candidates(&Catalogue::fetch(api).await?.taxes, name)),
        Source::Sku(_) | Source::Variant(_) => &["consu", "service"],
        Source::Line(_) => &["service"],
    };
    let domain = json!([
        ["type", "in", types],
        ["default_code", "!=", false],
        "|",
        ["default_code", "ilike", search],
        ["name", "ilike", search],
    ]);
    let query =
        json!({"domain": domain, "fields": ["default_code", "name"], "limit": MAX_CANDIDATES});
    let rows = records(
        api.call_read_only("product.product", "search_read", &query)
            .await?,
        "product.product",
    )?;
    let candidate = |row: &Json| {
        Some(Candidate {
            target: row.text("default_code")?.to_owned(),
            name: shortened(row.text("name")?),
        })
    };
    Ok(rows.iter().filter_map(candidate).collect())
}

/// A unit of measure.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Unit {
    /// The base unit of its category.
    root: String,
    /// Its size in base units.
    factor: Decimal,
    /// The decimal places allowed in a quantity.
    digits: u32,
}

/// The units of an order and of its products.
#[derive(Clone, Debug, Default)]
pub(super) struct Units {
    /// By id.
    known: HashMap<i64, Unit>,
    /// The ids of the order's units, by UN/ECE code.
    codes: HashMap<String, i64>,
}

/// Odoo's default number of decimal places for quantities.
const QUANTITY_DIGITS: u32 = 2;

impl Units {
    /// Fetches the units of an order, unless it has only whole pieces.
    pub(super) async fn fetch(
        api: &Api,
        order: &Order,
        products: &HashMap<String, Vec<Product>>,
        options: &Options,
    ) -> Result<Units, Failure> {
        let is_plain =
            |unit: &str, qty: Decimal| counts_pieces(unit) && qty.normalize().scale() == 0;
        if order
            .items
            .iter()
            .all(|line| is_plain(&line.unit, line.qty))
        {
            return Ok(Units::default());
        }
        let mut codes = HashMap::new();
        for code in order
            .items
            .iter()
            .map(|line| &line.unit)
            .filter(|code| !counts_pieces(code))
        {
            let named = options
                .sales
                .units
                .iter()
                .find(|Named(known, _)| known == code)
                .map(|Named(_, id)| *id);
            let id = match (named, odoo_name(code)) {
                (Some(id), _) => Some(i64::from(id)),
                (None, Some(name)) if !codes.contains_key(code) => {
                    match api.cached("uom", name).await? {
                        Cached::Id(id) => Some(id),
                        Cached::Hidden => {
                            return Err(Failure::NotDelivered(format!(
                                "the unit {name} is not visible in the ERP"
                            )));
                        }
                        Cached::Nothing => None,
                    }
                }
                (None, _) => None,
            };
            codes.extend(id.map(|id| (code.clone(), id)));
        }
        let ids: BTreeSet<i64> = products
            .values()
            .flatten()
            .map(|product| product.unit.0)
            .chain(codes.values().copied())
            .collect();
        Ok(Units {
            codes,
            ..Units::search(api, json!([["id", "in", ids]])).await?
        })
    }

    /// Fetches all units, for sales whose orders are not at hand.
    pub(super) async fn all(session: &Session<'_>) -> Result<Units, Failure> {
        let units = Units::search(&session.api, json!([])).await?;
        let ids: Vec<i64> = units.known.keys().copied().collect();
        let names = session.names_of("uom.uom", &ids).await?;
        let code = |id: i64| of_odoo_name(names.text(&id.to_string())?.strip_prefix("uom.")?);
        let standard = ids
            .iter()
            .filter_map(|id| Some((code(*id)?.to_owned(), *id)));
        let chosen = session
            .options
            .sales
            .units
            .iter()
            .map(|Named(code, id)| (code.clone(), i64::from(*id)));
        Ok(Units {
            codes: standard.chain(chosen).collect(),
            ..units
        })
    }

    async fn search(api: &Api, domain: Value) -> Result<Units, Failure> {
        let rows = api.units(domain, &["factor", "parent_path"]).await?;
        let unit = |(row, digits): (Json, u32)| {
            let root = row.text("parent_path")?.split('/').next()?.to_owned();
            Some((
                value::id(&row, &["id"])?,
                Unit {
                    root,
                    factor: decimal(&row, "factor")?,
                    digits,
                },
            ))
        };
        Ok(Units {
            known: rows.into_iter().filter_map(unit).collect(),
            codes: HashMap::new(),
        })
    }

    /// The size of a unit in each unit that it can be converted to, by code.
    pub(super) fn sizes(&self, id: i64) -> HashMap<String, Decimal> {
        let size = |(code, other): (&String, &i64)| {
            let unit = self.known.get(&id)?;
            let other = self
                .known
                .get(other)
                .filter(|other| other.root == unit.root)?;
            Some((code.clone(), unit.factor.checked_div(other.factor)?))
        };
        self.codes.iter().filter_map(size).collect()
    }

    /// Converts a quantity to the product's unit.
    pub(super) fn quantity(
        &self,
        qty: Decimal,
        code: &str,
        product: &Product,
    ) -> Result<Decimal, String> {
        let theirs = self.known.get(&product.unit.0);
        let converted = if counts_pieces(code) {
            Some(qty)
        } else {
            let ours = self
                .codes
                .get(code)
                .and_then(|id| self.known.get(id))
                .zip(theirs);
            let ours = ours.filter(|(ours, theirs)| ours.root == theirs.root);
            ours.and_then(|(ours, theirs)| qty.checked_mul(ours.factor)?.checked_div(theirs.factor))
        };
        let unit = &product.unit.1;
        let advice = format!(
            "if the two are the same, map it with --unit {code}={}",
            product.unit.0
        );
        let qty = converted.ok_or_else(|| {
            format!("its unit is {code}, and the ERP sells it in '{unit}'; {advice}")
        })?;
        // Odoo's factors are floats, so remove the representation error.
        let qty = qty.round_dp(9).normalize();
        let digits = theirs.map_or(QUANTITY_DIGITS, |unit| unit.digits);
        if qty.scale() <= digits {
            return Ok(qty);
        }
        Err(format!(
            "{qty} has more decimals than the ERP allows ({digits}); increase the digits for 'Product Unit' under \
             Settings, Technical, Decimal Accuracy"
        ))
    }
}
