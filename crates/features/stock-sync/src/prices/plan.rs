//! The price sync's planner: works out which regular price each product should have in the shop,
//! and which changes have to wait for an operator.

use std::collections::HashMap;
use std::fmt;

use connector::erp::products::EXTRA_NET_DIGITS;
use connector::price_sync::{
    ErpPrice, ErpPrices, PriceBasis, PriceSettings, SalesPrice, ShopPrice, TaxRates,
};
use connector::stock::{Catalogue, Product, ProductId};
use rust_decimal::{Decimal, RoundingStrategy};

use crate::plan::is_one_product;

/// With fewer changes than this, it is no surprise if they concern most products.
const MANY_CHANGES: usize = 10;

/// What a round has read.
#[derive(Clone, Debug)]
pub struct PriceFacts {
    /// The shop's products, with the ERP's codes as SKUs.
    pub catalogue: Catalogue,
    /// What the shop's prices mean.
    pub settings: PriceSettings,
    /// The shop's tax rates. They matter only for a price that [`needs_rate`].
    pub tax_rates: TaxRates,
    /// The ERP's prices.
    pub prices: ErpPrices,
    /// The largest change that needs no approval, in percent of the shop's price.
    pub limit: i32,
}

/// A product whose regular price in the shop is not the ERP's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PriceChange {
    /// The shop's id of the product or variation.
    pub id: ProductId,
    /// What matches the product with the ERP's.
    pub sku: String,
    /// Its regular price when the round began.
    pub from: Option<Decimal>,
    /// The right regular price. It is above zero, and above `sale`.
    pub to: Decimal,
    /// Its sale price when the round began.
    pub sale: Option<Decimal>,
}

impl fmt::Display for PriceChange {
    /// Writes both prices, as in `10 -> 12.50`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.from {
            Some(from) => write!(f, "{} -> {}", from.normalize(), self.to),
            None => write!(f, "no price -> {}", self.to),
        }
    }
}

/// Why a change waits for an operator. The most alarming reason comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// The change is beyond the limit, as after a misplaced decimal point.
    Large,
    /// The product has no price yet, so the change puts it on sale.
    FirstPrice,
    /// Most prices change in one round, as after a wrong import or a changed tax setting.
    OneOfMany,
}

impl Doubt {
    /// The reason, for an operator.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Doubt::Large => "a large change",
            Doubt::FirstPrice => "its first price",
            Doubt::OneOfMany => "most prices change",
        }
    }
}

/// Why a product keeps its price.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skipped {
    /// It has no SKU.
    NoSku,
    /// The mappings do not lead to one product of the ERP.
    Unmapped,
    /// The ERP has no product with its SKU.
    OnlyInShop,
    /// Several products in the ERP have its SKU.
    AmbiguousInErp,
    /// Several products in the shop have its SKU, such as variations that inherit their parent's.
    AmbiguousInShop,
    /// The shop's record of it, or its price there, cannot be read.
    UnreadableInShop,
    /// Its price in the ERP cannot be read.
    UnreadableInErp,
    /// Its price in the ERP is not in the shop's currency.
    OtherCurrency,
    /// Its taxes in the ERP do not show whether its price is net or gross, or by which rate.
    UnclearTax,
    /// Its price has to be converted between net and gross, and it has no sales tax in the ERP.
    NoTax,
    /// Its price has to be converted between net and gross, and the two systems have different rates.
    OtherTaxRate,
    /// Its price in the ERP is zero, negative, or the default of a new product.
    NotMaintained,
    /// The ERP's price is not above its sale price, and the shop would delete that sale price.
    SaleWouldEnd,
}

impl Skipped {
    /// The reason, for an operator.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Skipped::NoSku => "no SKU",
            Skipped::Unmapped => "not mapped to one product",
            Skipped::OnlyInShop => "only in the shop",
            Skipped::AmbiguousInErp => "several products in the ERP",
            Skipped::AmbiguousInShop => "several products in the shop",
            Skipped::UnreadableInShop => "unreadable in the shop",
            Skipped::UnreadableInErp => "unreadable in the ERP",
            Skipped::OtherCurrency => "another currency in the ERP",
            Skipped::UnclearTax => "its taxes in the ERP are not one rate",
            Skipped::NoTax => "no sales tax in the ERP",
            Skipped::OtherTaxRate => "another tax rate in the ERP than in the shop",
            Skipped::NotMaintained => "the ERP has no price for it, or only its default",
            Skipped::SaleWouldEnd => "the ERP's price is not above its sale price",
        }
    }
}

/// The comparison of a shop's prices with the ERP's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PricePlan {
    /// What to write at once.
    pub changes: Vec<PriceChange>,
    /// What to write once an operator has approved it, the most alarming first.
    pub waiting: Vec<(PriceChange, Doubt)>,
    /// How many products need no change.
    pub unchanged: usize,
    /// The products that keep their price, each by its SKU or `#id`.
    pub skipped: Vec<(String, Skipped)>,
}

/// For each SKU in the shop, the products that have a price of their own.
type PricedProducts<'a> = HashMap<&'a str, Vec<&'a Product>>;

/// Compares the shop's regular prices with the ERP's.
#[must_use]
pub fn plan(facts: &PriceFacts) -> PricePlan {
    let products = facts.catalogue.products.iter();
    let priced: Vec<&Product> = products
        .filter(|product| product.price != ShopPrice::Derived)
        .collect();
    let by_sku = group_by_sku(&priced);

    let mut plan = PricePlan::default();
    let mut changes = Vec::new();
    for product in priced {
        match change_of(product, &by_sku, facts) {
            Ok(Some(change)) => changes.push(change),
            Ok(None) => plan.unchanged += 1,
            Err(reason) => plan.skipped.push((product.name(), reason)),
        }
    }
    for name in &facts.catalogue.unreadable {
        plan.skipped.push((name.clone(), Skipped::UnreadableInShop));
    }

    let do_most_change = changes.len() >= MANY_CHANGES && changes.len() > plan.unchanged;
    for change in changes {
        match doubt_about(&change, facts.limit, do_most_change) {
            Some(doubt) => plan.waiting.push((change, doubt)),
            None => plan.changes.push(change),
        }
    }

    plan.waiting
        .sort_by_key(|(change, doubt)| (*doubt, change.id));
    plan
}

fn group_by_sku<'a>(products: &[&'a Product]) -> PricedProducts<'a> {
    let mut by_sku = PricedProducts::new();
    for &product in products {
        if let Some(sku) = &product.sku {
            by_sku.entry(sku).or_default().push(product);
        }
    }
    by_sku
}

/// The change that a product needs, if any. The error says why the product keeps its price.
fn change_of(
    product: &Product,
    by_sku: &PricedProducts<'_>,
    facts: &PriceFacts,
) -> Result<Option<PriceChange>, Skipped> {
    let ShopPrice::Own { regular, sale } = product.price else {
        return Err(Skipped::UnreadableInShop);
    };
    let Some(sku) = product.sku.as_deref() else {
        return Err(Skipped::NoSku);
    };
    if product.is_unmapped {
        return Err(Skipped::Unmapped);
    }

    let in_erp = match facts.prices.get(sku) {
        Some(ErpPrice::Known(price)) => price,
        Some(ErpPrice::Ambiguous) => return Err(Skipped::AmbiguousInErp),
        Some(ErpPrice::Unreadable) => return Err(Skipped::UnreadableInErp),
        None => return Err(Skipped::OnlyInShop),
    };
    if !is_one_product(&by_sku[sku]) {
        return Err(Skipped::AmbiguousInShop);
    }

    let target = shop_price(in_erp, facts.settings)?;
    if regular == Some(target) {
        return Ok(None);
    }

    if target <= Decimal::ZERO || in_erp.is_default {
        return Err(Skipped::NotMaintained);
    }
    if has_other_rate(product, in_erp, facts) {
        return Err(Skipped::OtherTaxRate);
    }
    if sale.is_some_and(|sale| target <= sale) {
        return Err(Skipped::SaleWouldEnd);
    }

    Ok(Some(PriceChange {
        id: product.id,
        sku: sku.to_owned(),
        from: regular,
        to: target,
        sale,
    }))
}

/// Whether only one of the ERP's price and the shop's includes tax.
#[must_use]
pub fn needs_rate(price: &SalesPrice, basis: PriceBasis) -> bool {
    let is_shop_gross = basis == PriceBasis::Gross;
    basis != PriceBasis::Untaxed
        && price
            .tax
            .is_some_and(|tax| tax.is_included != is_shop_gross)
}

/// A book has 7 % in the shop, and Odoo's default of 19 %. Its net price of 10.00 must not become
/// 11.90, which is too small a change to need approval.
fn has_other_rate(product: &Product, price: &SalesPrice, facts: &PriceFacts) -> bool {
    let in_shop = rate_in_shop(product, &facts.tax_rates);
    let in_erp = price.tax.and_then(|tax| tax.rate);
    needs_rate(price, facts.settings.basis) && in_shop.is_some() && in_erp != in_shop
}

/// The rate that the shop charges on a product where it's based, if that is known.
pub(crate) fn rate_in_shop(product: &Product, rates: &TaxRates) -> Option<Decimal> {
    let class = product.tax_class.as_ref();
    match class.and_then(|class| rates.get(class)) {
        Some(rate) => *rate,
        None => (!rates.is_empty()).then_some(Decimal::ZERO),
    }
}

/// The ERP's price as the shop's staff would enter it: 10.00 net at 19 % is 11.90 in a shop with
/// gross prices. It has at least the digits of its currency.
fn shop_price(price: &SalesPrice, shop: PriceSettings) -> Result<Decimal, Skipped> {
    if price.currency != shop.currency {
        return Err(Skipped::OtherCurrency);
    }

    let mut amount = converted(price, shop.basis)?.normalize();
    amount.rescale(amount.scale().max(shop.currency.minor_digits()));
    Ok(amount)
}

fn converted(price: &SalesPrice, basis: PriceBasis) -> Result<Decimal, Skipped> {
    // The orders of such a shop reach the ERP without a tax, at the price that the shop has.
    if basis == PriceBasis::Untaxed {
        return Ok(price.amount);
    }

    let tax = price.tax.ok_or(Skipped::UnclearTax)?;
    if !needs_rate(price, basis) {
        return Ok(price.amount);
    }

    let rate = tax.rate.ok_or(Skipped::NoTax)?;
    let factor = Decimal::ONE + rate / Decimal::ONE_HUNDRED;
    let digits = price.currency.minor_digits();
    let (exact, digits) = if basis == PriceBasis::Gross {
        (price.amount.checked_mul(factor), digits)
    } else {
        (price.amount.checked_div(factor), digits + EXTRA_NET_DIGITS)
    };

    let exact = exact.ok_or(Skipped::UnreadableInErp)?;
    Ok(exact.round_dp_with_strategy(digits, RoundingStrategy::MidpointAwayFromZero))
}

/// Why a change has to wait. With a limit of 20 %, a price of 10.00 may become anything from 8.00
/// to 12.00 without approval.
fn doubt_about(change: &PriceChange, limit: i32, do_most_change: bool) -> Option<Doubt> {
    let Some(from) = change.from else {
        return Some(Doubt::FirstPrice);
    };

    let allowed = from * Decimal::from(limit) / Decimal::ONE_HUNDRED;
    if (change.to - from).abs() > allowed {
        return Some(Doubt::Large);
    }

    do_most_change.then_some(Doubt::OneOfMany)
}

#[cfg(test)]
mod tests;
