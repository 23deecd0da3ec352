//! The paths of products and variations, and the parsing of their stock.

use std::collections::BTreeMap;

use connector::http::Response;
use connector::outcome::shortened;
use connector::stock::{Ordered, PIECE, Product, ProductId, ShopStock, SkuOrigin};
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::json;

use super::goods::{self, Variation};
use super::read::{id, list, number, text};
use super::settings::SkuEntry;
use super::{Settings, api, lines, price};

/// The most products that the shop returns at once.
pub(super) const PAGE: usize = 100;

/// The path of the variations of all products, since WooCommerce 10.3.
pub(super) const ALL_VARIATIONS: &str = "/wp-json/wc/v3/variations";

/// The path of the products, or of the variations of one.
pub(super) fn collection(parent: Option<i64>) -> String {
    let variations = parent.map_or_default(|id| format!("/{id}/variations"));
    format!("/wp-json/wc/v3/products{variations}")
}

/// The path that lists up to `size` products of a collection. `selection` is `page=…` or
/// `include=…`.
///
/// Translation plugins add the field `lang`.
pub(super) fn listing(collection: &str, selection: &str, size: usize) -> String {
    let fields = "id,parent_id,type,sku,manage_stock,stock_quantity,regular_price,sale_price,\
                  tax_status,tax_class,attributes,lang,name,virtual";
    let nonce = api::nonce();
    format!(
        "{collection}?{selection}&per_page={size}&orderby=id&order=asc&_fields={fields}&_={nonce}"
    )
}

/// One element of a listing.
pub(super) enum Entry {
    Readable(Box<Listed>),
    /// Holds the product's SKU or `#id`, if at least that can be read.
    Unreadable(Option<String>),
}

/// A product or a variation as the shop lists it.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    pub(super) product: Product,
    /// Whether it is a variation that draws on its parent's quantity.
    uses_parent: bool,
    /// How many attributes select a product's variations, or how many of them a variation fixes.
    attributes: usize,
    sku_entry: Option<SkuEntry>,
}

/// Parses a listing. `None` if the body is no list.
pub(super) fn parse(body: &str, settings: &Settings) -> Option<Vec<Entry>> {
    let body = api::read(body)?;
    let entries = body.as_array()?.iter();
    Some(entries.map(|entry| parse_entry(entry, settings)).collect())
}

fn parse_entry(entry: &Json, settings: &Settings) -> Entry {
    if let Some(listed) = listed(entry, settings) {
        return Entry::Readable(Box::new(listed));
    }

    let sku = text(entry, "sku").map(|sku| shortened(&sku));
    Entry::Unreadable(sku.or_else(|| Some(format!("#{}", id(entry)?))))
}

fn listed(entry: &Json, settings: &Settings) -> Option<Listed> {
    let id: i64 = id(entry)?.parse().ok()?;
    let kind = entry.text("type").unwrap_or("variation");
    let parent = connector::erp::value::id(entry, &["parent_id"])
        .filter(|id| *id != 0 && kind.ends_with("variation"));
    let stock = if entry.get("manage_stock").and_then(Json::as_bool) == Some(true) {
        // The shop adds a delta to an empty quantity as if it were zero.
        ShopStock::Quantity(if entry.get("stock_quantity")?.is_null() {
            Decimal::ZERO
        } else {
            quantity(entry)?
        })
    } else {
        ShopStock::Unmanaged
    };
    let variation_id = parent.map(|_| id.to_string());
    let product_id = parent.unwrap_or(id).to_string();
    let shop_sku = text(entry, "sku").map(String::from);
    let sku_entry = settings.sku_entry(
        shop_sku.as_deref(),
        variation_id.as_deref(),
        Some(&product_id),
    );
    let sku = sku_entry
        .as_ref()
        .map(|mapped| mapped.erp_sku.clone())
        .or(shop_sku);
    let selects =
        |attribute: &&Json| attribute.get("variation").and_then(Json::as_bool) != Some(false);
    Some(Listed {
        product: Product {
            id: ProductId { parent, id },
            sku,
            sku_origin: match sku_entry {
                Some(_) => SkuOrigin::Setting,
                None => SkuOrigin::Own,
            },
            is_virtual: entry.get("virtual").and_then(Json::as_bool) == Some(true),
            title: text(entry, "name").map(String::from),
            stock,
            price: price::of_product(entry),
            tax_class: price::tax_class(entry),
            language: text(entry, "lang").map(String::from),
            has_variations: kind.starts_with("variable"),
            has_open_choice: false,
            is_unmapped: false,
        },
        uses_parent: entry.text("manage_stock") == Some("parent"),
        attributes: list(entry, "attributes")
            .into_iter()
            .filter(selects)
            .count(),
        sku_entry,
    })
}

pub(super) fn quantity(entry: &Json) -> Option<Decimal> {
    number(entry, "stock_quantity")
}

/// The products of a whole catalogue. A parent that has no quantity is left out.
pub(super) fn products(mut catalogue: BTreeMap<i64, Listed>) -> Vec<Product> {
    let sharing: Vec<Product> = catalogue
        .values()
        .filter(|listed| listed.uses_parent)
        .map(|listed| listed.product.clone())
        .collect();
    for variation in sharing {
        let parent = variation.id.parent.and_then(|id| catalogue.get_mut(&id));
        if let Some(parent) = parent.filter(|parent| parent.product.sku != variation.sku) {
            parent.product.stock = ShopStock::Shared;
        }
    }
    let is_container = |listed: &Listed| {
        listed.product.has_variations && listed.product.stock == ShopStock::Unmanaged
    };
    let with_parent = |Listed {
                           product,
                           attributes,
                           sku_entry,
                           ..
                       }: &Listed| {
        let parent = product.id.parent.and_then(|id| catalogue.get(&id));
        // The shop omits an attribute that is set to "Any".
        let has_open_choice = parent.is_some_and(|parent| parent.attributes > *attributes);
        let shares_entry = parent.is_some_and(|parent| parent.sku_entry == *sku_entry);
        let is_ambiguous = sku_entry
            .as_ref()
            .is_some_and(|entry| !entry.is_for_all_variants)
            && (product.has_variations || has_open_choice || shares_entry);
        let has_sku_of_parent = parent.is_some_and(|parent| parent.product.sku == product.sku);
        Product {
            sku_origin: match product.sku_origin {
                SkuOrigin::Own if has_sku_of_parent => SkuOrigin::Parent,
                origin => origin,
            },
            title: whole_title(product, parent),
            language: product
                .language
                .clone()
                .or_else(|| parent?.product.language.clone()),
            has_open_choice,
            is_unmapped: is_ambiguous,
            ..product.clone()
        }
    };
    catalogue
        .values()
        .filter(|listed| !is_container(listed))
        .map(with_parent)
        .collect()
}

/// The shop names a variation only by its attributes, such as `S, red`, or not at all.
fn whole_title(product: &Product, parent: Option<&Listed>) -> Option<String> {
    let of_parent = parent.and_then(|parent| parent.product.title.as_deref());

    match (of_parent, product.title.as_deref()) {
        (Some(of_parent), Some(own)) if !own.starts_with(of_parent) => {
            Some(format!("{of_parent} ({own})"))
        }
        (of_parent, own) => own.or(of_parent).map(str::to_owned),
    }
}

/// The body of a batch. The shop adds each delta to the quantity that it has at that moment, so a
/// concurrent sale is kept.
pub(super) fn batch(deltas: &[(i64, i64)]) -> String {
    let update: Vec<_> = deltas
        .iter()
        .map(|(id, delta)| json!({"id": id, "inventory_delta": delta}))
        .collect();
    json!({ "update": update }).to_string()
}

/// Parses the response to a batch: for each of the `ids`, what `read` finds in the updated product,
/// or the shop's reason for a rejection. `None` unless the response has a result for each.
pub(super) fn batch_results<T>(
    response: &Response,
    ids: impl Iterator<Item = i64>,
    read: impl Fn(&Json) -> Result<T, String>,
) -> Option<Vec<Result<T, String>>> {
    let body = api::read(&response.body)?;
    let entries = list(&body, "update");

    let mut results = Vec::new();
    for wanted in ids {
        let entry = entries
            .iter()
            .find(|entry| id(entry) == Some(wanted.to_string()))?;

        results.push(match entry.get("error") {
            Some(error) => {
                Err(response.quote(error.text("message").unwrap_or("it gave no reason")))
            }
            None => read(entry),
        });
    }
    Some(results)
}

/// Each readable product line of an order.
pub(super) fn ordered(order: &Json, channel: &str, settings: &Settings) -> Vec<Ordered> {
    let line = |line: &Json| {
        Some(Ordered {
            line_id: id(line),
            parent_line_id: lines::parent(line),
            sku: goods::sku(line, settings),
            variant_id: Variation::of(line).map(|variation| variation.variant_id(channel)),
            qty: number(line, "quantity")?.abs(),
            unit: PIECE.to_owned(),
        })
    };
    list(order, "line_items")
        .into_iter()
        .filter_map(line)
        .collect()
}

/// Whether the shop has deducted an order's goods. It always does at these two statuses, and a
/// webhook can leave before the lines are marked.
pub(super) fn is_deducted(order: &Json) -> bool {
    let is_mark = |entry: &Json| {
        entry.text("key") == Some("_reduced_stock")
            && number(entry, "value").is_some_and(|qty| !qty.is_zero())
    };
    matches!(order.text("status"), Some("on-hold" | "processing"))
        || list(order, "line_items")
            .into_iter()
            .flat_map(|line| list(line, "meta_data"))
            .any(is_mark)
}
