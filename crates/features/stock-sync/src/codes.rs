//! Gives a shop's products the codes that their order lines get in the ERP.

use std::collections::{BTreeSet, HashMap};

use connector::erp::mapping::{Mappings, Source};
use connector::shop::{variant_id, variation_of};
use connector::stock::Product;

/// By SKU and variation, the targets of its mappings: one for each choice of attributes.
type Targets<'a> = HashMap<Option<&'a str>, HashMap<&'a str, BTreeSet<&'a str>>>;

/// Replaces each SKU with its code, and marks the products that have no single one.
pub(super) fn assign(products: &mut [Product], channel: &str, mappings: &Mappings) {
    let all: Vec<(Source, &str)> = mappings.all().collect();
    let prefix = variant_id(channel, "", &[]);
    let mut targets = Targets::new();
    for (source, target) in &all {
        if let Some((sku, id)) = source
            .as_variant()
            .filter(|(_, id)| id.starts_with(&prefix))
        {
            targets
                .entry(sku)
                .or_default()
                .entry(variation_of(id))
                .or_default()
                .insert(*target);
        }
    }
    for product in products {
        let code = code_of(product, channel, mappings, &targets).map(str::to_owned);
        if code.is_some() {
            product.sku = code;
        } else if product.sku.is_some() {
            product.is_unmapped = true;
        }
    }
}

fn code_of<'a>(
    product: &'a Product,
    channel: &str,
    mappings: &'a Mappings,
    targets: &Targets<'a>,
) -> Option<&'a str> {
    let sku = product.sku.as_deref();
    if product.id.parent.is_none() && !product.has_variations {
        return mappings.code_of(sku, None);
    }
    let id = variant_id(channel, &product.id.id.to_string(), &[]);
    let variations = targets.get(&sku);
    if product.has_variations && variations.is_some() {
        return None;
    }
    match variations.and_then(|variations| variations.get(id.as_str())) {
        None => mappings.code_of(sku, Some(id.as_str())),
        Some(codes) if codes.len() == 1 && !product.has_open_choice => codes.first().copied(),
        Some(_) => None,
    }
}
