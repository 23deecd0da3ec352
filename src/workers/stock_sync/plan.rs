//! The calculation of a round, as pure functions.

use std::collections::{BTreeMap, HashMap, HashSet};

use connector::stock::{Figure, Figures, Product, ProductId, ShopStock};
use rust_decimal::Decimal;
use rust_decimal::prelude::ToPrimitive;

/// What a round has read.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The shop's products, with the ERP's codes as SKUs. They are read before everything else.
    pub products: Vec<Product>,
    /// The ERP's figures, less what is pending, reserved and held in the shop.
    pub available: Figures,
    /// By SKU, the quantities in the shop's orders that are not imported as they are now. The ERP
    /// may or may not count them, so they only limit an increase.
    pub in_doubt: BTreeMap<String, Decimal>,
    /// The pieces of each SKU that the shop is not offered.
    pub buffer: i32,
    /// Whether all sales up to the reading of `products` are known.
    pub is_caught_up: bool,
}

/// A product whose quantity in the shop is not the right one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The shop's id of the product or variation.
    pub id: ProductId,
    /// What matches the product with the ERP's.
    pub sku: String,
    /// Its quantity when the round began.
    pub from: Decimal,
    /// The right quantity at that moment.
    pub to: Decimal,
}

/// Why a product whose stock the shop manages is left alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// It has no SKU.
    NoSku,
    /// The ERP has no figure for its SKU.
    OnlyInShop,
    /// The ERP keeps no stock of it.
    Untracked,
    /// Several products in the ERP have its SKU.
    AmbiguousInErp,
    /// Several products in the shop have its SKU, and each would sell the whole quantity.
    AmbiguousInShop,
    /// Its translations have different quantities, so they do not share one stock.
    TranslationsDiffer,
    /// Its variations have other SKUs, but share its quantity.
    Shared,
    /// Only its SKU is mapped, or its sizes are mapped one by one and share its quantity.
    Unmapped,
}

impl Unknown {
    /// The reason, for an operator.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Unknown::NoSku => "no SKU",
            Unknown::OnlyInShop => "only in the shop",
            Unknown::Untracked => "the ERP does not track it",
            Unknown::AmbiguousInErp => "several products in the ERP",
            Unknown::AmbiguousInShop => "several products in the shop",
            Unknown::TranslationsDiffer => "its translations have different quantities",
            Unknown::Shared => "variations with other SKUs share its stock",
            Unknown::Unmapped => "not mapped to one product",
        }
    }
}

/// The comparison of a shop with the ERP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// What to write.
    pub changes: Vec<Change>,
    /// How many products need no change.
    pub unchanged: usize,
    /// The products without a figure, each by its SKU or `#id`.
    pub unknown: Vec<(String, Unknown)>,
    /// The SKUs that the ERP tracks, and whose stock the shop does not manage.
    pub unmanaged: Vec<String>,
    /// The SKUs that the ERP tracks, and that the shop does not have.
    pub only_in_erp: Vec<String>,
}

/// Compares the shop with the ERP.
#[must_use]
pub fn plan(facts: &Facts) -> Plan {
    let mut managed = HashMap::<&str, Vec<&Product>>::new();
    for product in &facts.products {
        if let Some(sku) = &product.sku {
            managed
                .entry(sku)
                .or_default()
                .extend((product.stock != ShopStock::Unmanaged).then_some(product));
        }
    }
    let mut plan = Plan::default();
    let mut changed = HashSet::new();
    for product in facts
        .products
        .iter()
        .filter(|product| product.stock != ShopStock::Unmanaged)
    {
        let sku = product
            .sku
            .clone()
            .unwrap_or_else(|| format!("#{}", product.id.id));
        match quantities(product, &facts.available, &managed) {
            Ok((from, available)) => {
                let to = target(facts, &sku, from, available);
                if delta(from, from, to) == 0 {
                    plan.unchanged += 1;
                } else if changed.insert(sku.clone()) {
                    // One translation in a round: the shop copies its quantity to the others.
                    plan.changes.push(Change {
                        id: product.id,
                        sku,
                        from,
                        to,
                    });
                }
            }
            Err(reason) => plan.unknown.push((sku, reason)),
        }
    }
    for (sku, _) in facts
        .available
        .iter()
        .filter(|(_, figure)| matches!(figure, Figure::Quantity(_)))
    {
        match managed.get(sku.as_str()).map(Vec::len) {
            None => plan.only_in_erp.push(sku.clone()),
            Some(0) => plan.unmanaged.push(sku.clone()),
            Some(_) => {}
        }
    }
    plan
}

/// The shop's quantity of a managed product, and the available one.
fn quantities(
    product: &Product,
    available: &Figures,
    managed: &HashMap<&str, Vec<&Product>>,
) -> Result<(Decimal, Decimal), Unknown> {
    let in_shop = match product.stock {
        ShopStock::Quantity(quantity) => quantity,
        ShopStock::Unmapped => return Err(Unknown::Unmapped),
        ShopStock::Shared | ShopStock::Unmanaged => return Err(Unknown::Shared),
    };
    let sku = product.sku.as_deref().ok_or(Unknown::NoSku)?;
    match available.get(sku).ok_or(Unknown::OnlyInShop)? {
        Figure::Untracked => Err(Unknown::Untracked),
        Figure::Ambiguous => Err(Unknown::AmbiguousInErp),
        Figure::Quantity(_) if !is_one_product(&managed[sku]) => Err(Unknown::AmbiguousInShop),
        Figure::Quantity(_)
            if managed[sku]
                .iter()
                .any(|other| other.stock != product.stock) =>
        {
            Err(Unknown::TranslationsDiffer)
        }
        Figure::Quantity(available) => Ok((in_shop, *available)),
    }
}

/// Whether the products with one SKU are a single one, or its translations.
fn is_one_product(products: &[&Product]) -> bool {
    let languages: HashSet<&String> = products
        .iter()
        .filter_map(|product| product.language.as_ref())
        .collect();
    products.len() == 1 || languages.len() == products.len()
}

fn target(facts: &Facts, sku: &str, in_shop: Decimal, available: Decimal) -> Decimal {
    let offered = (available - Decimal::from(facts.buffer)).floor();
    if offered <= in_shop {
        // A negative quantity is the shop's own record of backorders, so it is not raised to zero.
        return offered.max(in_shop.min(Decimal::ZERO));
    }
    if !facts.is_caught_up {
        return in_shop;
    }
    (offered - facts.in_doubt.get(sku).copied().unwrap_or_default())
        .floor()
        .max(in_shop)
}

/// The whole pieces to add to a product that had the quantity `first` when the round began, and has
/// `current` now.
///
/// `target` may or may not include what the shop did in between. So a sale is kept by starting from
/// `first`, and a cancellation is not restocked twice by starting from `current`. Both err low.
#[must_use]
pub fn delta(first: Decimal, current: Decimal, target: Decimal) -> i64 {
    let to_zero = -current.max(Decimal::ZERO).floor();
    (target - first.max(current))
        .floor()
        .max(to_zero)
        .to_i64()
        .unwrap_or_default()
}
