//! The stock sync's planner: works out which quantity each product should have in the shop.
//!
//! The rules err on the low side. A quantity that is too low is raised by a later round, while one
//! that is too high sells goods that do not exist.

use std::collections::{BTreeMap, HashMap, HashSet};

use connector::stock::{Figure, Figures, Product, ProductId, ShopStock};
use rust_decimal::Decimal;
use rust_decimal::prelude::ToPrimitive;

/// What a round has read.
#[derive(Clone, Debug, Default)]
pub struct StockFacts {
    /// The shop's products, with the ERP's codes as SKUs. They are read before everything else.
    pub products: Vec<Product>,
    /// The products that the shop has failed to list.
    pub unreadable: Vec<String>,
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
pub struct StockChange {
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
    /// The service has created it in the ERP, where nobody has counted it yet.
    Uncounted,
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
    /// The shop fails to list it, or lists something that cannot be read.
    Unreadable,
}

impl Unknown {
    /// The reason, for an operator.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Unknown::NoSku => "no SKU",
            Unknown::OnlyInShop => "only in the shop",
            Unknown::Untracked => "the ERP does not track it",
            Unknown::Uncounted => "not counted in the ERP yet",
            Unknown::AmbiguousInErp => "several products in the ERP",
            Unknown::AmbiguousInShop => "several products in the shop",
            Unknown::TranslationsDiffer => "its translations have different quantities",
            Unknown::Shared => "variations with other SKUs share its stock",
            Unknown::Unmapped => "not mapped to one product",
            Unknown::Unreadable => "unreadable in the shop",
        }
    }
}

/// The comparison of a shop with the ERP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StockPlan {
    /// What to write.
    pub changes: Vec<StockChange>,
    /// How many products need no change.
    pub unchanged: usize,
    /// The products without a figure, each by its SKU or `#id`.
    pub unknown: Vec<(String, Unknown)>,
    /// The SKUs that the ERP tracks, and whose stock the shop does not manage.
    pub unmanaged: Vec<String>,
    /// The SKUs that the ERP tracks, and that the shop does not have.
    pub only_in_erp: Vec<String>,
}

/// For each SKU in the shop, the products whose stock the shop manages. The list is empty if the
/// shop has the SKU, but does not manage its stock.
type ManagedProducts<'a> = HashMap<&'a str, Vec<&'a Product>>;

/// Compares the shop's quantities with the ERP's. Returns the changes to write, and the products
/// and SKUs that cannot be synced.
#[must_use]
pub fn plan(facts: &StockFacts) -> StockPlan {
    let managed = managed_by_sku(&facts.products);
    let mut plan = StockPlan::default();
    let mut changed_skus = HashSet::new();

    for product in &facts.products {
        if product.stock == ShopStock::Unmanaged {
            continue;
        }

        let sku = product.name();
        let (in_shop, available) = match quantities(product, &facts.available, &managed) {
            Ok(quantities) => quantities,
            Err(reason) => {
                plan.unknown.push((sku, reason));
                continue;
            }
        };

        let target = target_quantity(facts, &sku, in_shop, available);
        if delta(in_shop, in_shop, target) == 0 {
            plan.unchanged += 1;
            continue;
        }

        // The translations of a product share its SKU. Only the first is changed, because the shop
        // copies its quantity to the others.
        let is_first_with_sku = changed_skus.insert(sku.clone());
        if is_first_with_sku {
            plan.changes.push(StockChange {
                id: product.id,
                sku,
                from: in_shop,
                to: target,
            });
        }
    }

    for name in &facts.unreadable {
        plan.unknown.push((name.clone(), Unknown::Unreadable));
    }

    // List the SKUs that have a quantity in the ERP, and no quantity in the shop to write it to.
    for (sku, figure) in &facts.available {
        if !matches!(figure, Figure::Quantity(_)) {
            continue;
        }

        match managed.get(sku.as_str()) {
            None => plan.only_in_erp.push(sku.clone()),
            Some(products) if products.is_empty() => plan.unmanaged.push(sku.clone()),
            Some(_) => {}
        }
    }

    plan
}

/// Groups the shop's products by their SKU, and leaves out those whose stock it does not manage.
fn managed_by_sku(products: &[Product]) -> ManagedProducts<'_> {
    let mut managed = ManagedProducts::new();

    for product in products {
        let Some(sku) = &product.sku else {
            continue;
        };

        // The SKU gets its entry in any case, which shows that the shop has it.
        let with_same_sku = managed.entry(sku).or_default();
        if product.stock != ShopStock::Unmanaged {
            with_same_sku.push(product);
        }
    }

    managed
}

/// Returns the quantity that the shop lists for a managed product and the quantity that is
/// available, in that order. The error says why the product cannot be synced.
fn quantities(
    product: &Product,
    figures: &Figures,
    managed: &ManagedProducts<'_>,
) -> Result<(Decimal, Decimal), Unknown> {
    let in_shop = match product.stock {
        ShopStock::Quantity(quantity) => quantity,
        ShopStock::Shared | ShopStock::Unmanaged => return Err(Unknown::Shared),
    };

    let Some(sku) = product.sku.as_deref() else {
        return Err(Unknown::NoSku);
    };
    if product.is_unmapped {
        return Err(Unknown::Unmapped);
    }

    let available = match figures.get(sku) {
        Some(Figure::Quantity(quantity)) => *quantity,
        Some(Figure::Untracked) => return Err(Unknown::Untracked),
        Some(Figure::Uncounted) => return Err(Unknown::Uncounted),
        Some(Figure::Ambiguous) => return Err(Unknown::AmbiguousInErp),
        None => return Err(Unknown::OnlyInShop),
    };

    // Several products may have the SKU only if they are translations that share one stock.
    let with_same_sku = &managed[sku];
    if !is_one_product(with_same_sku) {
        return Err(Unknown::AmbiguousInShop);
    }
    if with_same_sku
        .iter()
        .any(|other| other.stock != product.stock)
    {
        return Err(Unknown::TranslationsDiffer);
    }

    Ok((in_shop, available))
}

/// Whether the products with one SKU are really one product: there is only one, or each is in
/// another language, which makes them translations.
pub(super) fn is_one_product(products: &[&Product]) -> bool {
    if products.len() == 1 {
        return true;
    }

    let languages: HashSet<&String> = products
        .iter()
        .filter_map(|product| product.language.as_ref())
        .collect();
    languages.len() == products.len()
}

/// The quantity that the shop should list for a SKU. A decrease is always made, and an increase
/// only as far as it is certain.
///
/// 10 pieces are available and the buffer is 2, so the shop may offer 8. If the shop lists 9, the
/// target is 8. If it lists 3, and 4 pieces are in orders that the ERP may not count, the target is
/// 4.
fn target_quantity(facts: &StockFacts, sku: &str, in_shop: Decimal, available: Decimal) -> Decimal {
    let offered = (available - Decimal::from(facts.buffer)).floor();

    if offered <= in_shop {
        // A quantity is lowered to zero at most. A quantity that is already negative is the shop's
        // own record of backorders, and stays as it is.
        let lowest = in_shop.min(Decimal::ZERO);
        return offered.max(lowest);
    }

    // The shop may list less because of sales that we do not know of yet.
    if !facts.is_caught_up {
        return in_shop;
    }

    // Pieces in doubt limit the increase, but never turn it into a decrease.
    let in_doubt = facts.in_doubt.get(sku).copied().unwrap_or_default();
    let certain = (offered - in_doubt).floor();
    certain.max(in_shop)
}

/// The whole pieces to add to a product, or to remove if negative, so that it reaches `target`. The
/// product had the quantity `first` when the round began, and has `current` now.
///
/// `target` may or may not include what the shop did in between, so the delta starts from the
/// higher of the two quantities, which errs low. With a `first` of 5 and a `target` of 8:
///
/// - After a sale, `current` is 4. The delta is 3, which gives 7 and keeps the sale.
/// - After a cancellation, `current` is 6. The delta is 2, which gives 8 and does not restock the
///   piece twice.
#[must_use]
pub fn delta(first: Decimal, current: Decimal, target: Decimal) -> i64 {
    let start = first.max(current);
    let wanted = (target - start).floor();

    // Never remove more pieces than the shop has now.
    let removable = current.max(Decimal::ZERO).floor();
    let delta = wanted.max(-removable);

    delta.to_i64().unwrap_or_default()
}

#[cfg(test)]
mod tests;
