//! Products, which the connector finds by their code.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::mapping::{Candidate, MAX_CANDIDATES, Source};
use connector::erp::{tax, value};
use connector::outcome::shortened;
use model::json::Json;
use model::order::Order;
use serde_json::json;

use super::catalogue::Catalogue;
use crate::api::{Api, records};
use crate::record::{PRODUCT, id_list, linked_id, linked_name};
use crate::session::Session;

/// Products by their code. Codes are not unique in Odoo.
pub(crate) type Products = HashMap<String, Vec<Product>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Product {
    pub(crate) id: i64,
    /// As Odoo shows it: `[code] name`.
    pub(crate) name: String,
    /// The unit in which the product is sold.
    pub(crate) unit_id: i64,
    pub(crate) unit_name: String,
    /// The ids of its sales taxes.
    pub(crate) taxes: Vec<i64>,
}

impl Product {
    /// `record` is the product or a sale's line, with the unit in a many2one field.
    pub(crate) fn new(id: i64, record: &Json, unit_field: &str) -> Product {
        let name = linked_name(record, "product_id").or(record.text("display_name"));
        let unit = linked_id(record, unit_field).zip(linked_name(record, unit_field));
        let (unit_id, unit_name) = unit.unwrap_or_default();

        Product {
            id,
            name: name.unwrap_or_default().to_owned(),
            unit_id,
            unit_name: unit_name.to_owned(),
            taxes: id_list(record, "taxes_id"),
        }
    }
}

/// The products of an order's lines, and the service for the lines of a bundle.
pub(crate) async fn of_order(session: &Session<'_>, order: &Order) -> Result<Products, Failure> {
    let options = session.options;
    let mut codes: BTreeSet<&str> = order
        .items
        .iter()
        .filter_map(|line| options.sales.skus.code_of(line))
        .collect();
    codes.extend(options.bundle_sku.as_deref());

    let domain = json!([["default_code", "in", codes]]);
    let fields = ["default_code", "display_name", "taxes_id", "uom_id"];
    let rows = session.api.search(PRODUCT, domain, &fields).await?;

    let mut products = Products::new();
    for row in &rows {
        if let (Some(code), Some(id)) = (row.text("default_code"), value::id(row, &["id"])) {
            let product = Product::new(id, row, "uom_id");
            products.entry(code.to_owned()).or_default().push(product);
        }
    }
    Ok(products)
}

pub(crate) fn unit_ids(products: &Products) -> BTreeSet<i64> {
    let products = products.values().flatten();
    products.map(|product| product.unit_id).collect()
}

/// The products or taxes that an operator can map `source` to.
pub(crate) async fn candidates(
    api: &Api,
    source: &Source,
    search: &str,
) -> Result<Vec<Candidate>, Failure> {
    let types: &[&str] = match source {
        Source::Tax(name) => return Ok(tax::candidates(&Catalogue::fetch(api).await?.taxes, name)),
        Source::Sku(_) | Source::Variant(_) => &["consu", "service"],
        // A line other than goods needs a service, because Odoo would wait to ship anything else.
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
    let reply = api.call_read_only(PRODUCT, "search_read", &query).await?;

    let products = records(reply, PRODUCT)?;
    Ok(products.iter().filter_map(candidate).collect())
}

fn candidate(product: &Json) -> Option<Candidate> {
    Some(Candidate {
        target: product.text("default_code")?.to_owned(),
        name: shortened(product.text("name")?),
    })
}
