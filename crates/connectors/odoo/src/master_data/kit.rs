//! Kits, which come with the Manufacturing app. Odoo ships the lines of a kit's bill of materials.

use std::collections::{BTreeMap, BTreeSet};

use connector::Failure;
use connector::erp::value::{self, records};
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::json;

use crate::api::Api;
use crate::record::{id_list, linked_id};

/// The kits in one request.
const KITS_AT_ONCE: usize = 100;

/// A line of a kit's bill of materials.
pub(crate) struct KitLine {
    /// The id of the component.
    pub(crate) product: i64,
    pub(crate) name: String,
    /// The quantity for one kit.
    pub(crate) qty: Decimal,
    /// The ids of the unit of `qty`, and of the component's own unit.
    pub(crate) units: Option<(i64, i64)>,
    /// Whether the component is a kit too.
    pub(crate) is_kit: bool,
}

/// For each of these products that is a kit, the lines of the bill that Odoo would use.
pub(crate) async fn lines_of(
    api: &Api,
    products: &[i64],
) -> Result<BTreeMap<i64, Vec<KitLine>>, Failure> {
    let mut kits = BTreeMap::new();

    for products in products.chunks(KITS_AT_ONCE) {
        let unit_field = api.kit_unit_field().await?;
        let domain = json!([
            ["type", "=", "phantom"],
            ["product_tmpl_id.product_variant_ids", "in", products],
        ]);
        let values = json!({"attribute_id": {}, "ptav_product_variant_ids": {}});
        let line = json!({
            "product_id": {"fields": {"display_name": {}, "uom_id": {}}},
            "product_qty": {}, unit_field: {}, "child_bom_id": {},
            "bom_product_template_attribute_value_ids": {"fields": values},
        });
        let fields = json!({
            "sequence": {}, "product_qty": {}, "product_id": {},
            "product_tmpl_id": {"fields": {"product_variant_ids": {}}},
            "bom_line_ids": {"fields": line},
        });
        let mut bills = api.search_nested("mrp.bom", domain, fields).await?;

        // Among bills with the same sequence, that of one variant comes before that of all.
        bills.sort_by_key(|bill| {
            let is_for_all = linked_id(bill, "product_id").is_none();
            (value::id(bill, &["sequence"]), is_for_all)
        });

        for &product in products {
            if let Some(bill) = bills.iter().find(|bill| is_bill_for(bill, product)) {
                let lines = records(bill, "bom_line_ids").iter();
                let lines = lines.filter(|line| is_line_for(line, product));
                let lines = lines.filter_map(|line| read(line, bill, unit_field));
                kits.insert(product, lines.collect());
            }
        }
    }
    Ok(kits)
}

fn is_bill_for(bill: &Json, product: i64) -> bool {
    match linked_id(bill, "product_id") {
        Some(variant) => variant == product,
        None => bill
            .get("product_tmpl_id")
            .is_some_and(|template| id_list(template, "product_variant_ids").contains(&product)),
    }
}

/// A line can be for some variants only: those that have one of its values of each attribute.
fn is_line_for(line: &Json, product: i64) -> bool {
    let values = records(line, "bom_product_template_attribute_value_ids");
    let attribute = |value: &Json| linked_id(value, "attribute_id");

    let asked: BTreeSet<_> = values.iter().map(attribute).collect();
    let met: BTreeSet<_> = values
        .iter()
        .filter(|value| id_list(value, "ptav_product_variant_ids").contains(&product))
        .map(attribute)
        .collect();
    asked == met
}

fn read(line: &Json, bill: &Json, unit_field: &str) -> Option<KitLine> {
    let component = line.get("product_id")?;
    let kits_per_bill = value::quantity(bill, "product_qty")?;

    Some(KitLine {
        product: linked_id(line, "product_id")?,
        name: component
            .text("display_name")
            .unwrap_or_default()
            .to_owned(),
        qty: value::quantity(line, "product_qty")?.checked_div(kits_per_bill)?,
        units: linked_id(line, unit_field).zip(linked_id(component, "uom_id")),
        is_kit: linked_id(line, "child_bom_id").is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_for_the_variants_that_match_each_of_its_attributes() {
        // The variants 1 and 2 are red, 3 and 4 are blue, and the even ones are large.
        let red = json!({"attribute_id": 7, "ptav_product_variant_ids": [1, 2]});
        let blue = json!({"attribute_id": 7, "ptav_product_variant_ids": [3, 4]});
        let large = json!({"attribute_id": 8, "ptav_product_variant_ids": [2, 4]});

        for (values, expected) in [
            (json!([]), vec![1, 2, 3, 4]),
            (json!([red]), vec![1, 2]),
            (json!([red, large]), vec![2]),
            (json!([red, blue, large]), vec![2, 4]),
        ] {
            let line = json!({"bom_product_template_attribute_value_ids": values});
            let line = model::json::parse_response(&line.to_string()).unwrap();

            let variants: Vec<i64> = (1..=4).filter(|id| is_line_for(&line, *id)).collect();
            assert_eq!(variants, expected, "{values}");
        }
    }
}
