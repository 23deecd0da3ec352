//! The stock figures that ERPs report, and the products that shops keep stock of.

use std::collections::BTreeMap;
use std::iter::successors;

use model::order::OrderLine;
use rust_decimal::Decimal;

use crate::erp::mapping::Mappings;
use crate::price_sync::ShopPrice;

mod erp_stock;

pub use erp_stock::{Claim, PIECE, Stock, StockedProduct, Taken, UnitSizes};

/// Called after each page of a catalogue, with the number of products read so far.
pub type Progress<'a> = &'a (dyn Fn(usize) + Sync);

/// What an ERP says about the stock of one SKU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    /// The quantity on hand, less what sales have claimed, in the product's unit. Drafts that this
    /// service created have a claim too. It is negative if more is sold than on hand.
    Quantity(Decimal),
    /// The ERP keeps no stock of the product, as for a service.
    Untracked,
    /// The service has created the product, or a part of this kit, and nobody has counted it yet.
    Uncounted,
    /// Several products have this code.
    Ambiguous,
}

/// The figures of an ERP, by SKU.
pub type Figures = BTreeMap<String, Figure>;

/// Identifies a product or a variation in its shop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProductId {
    /// The product that this is a variation of. One request covers only products with one parent.
    pub parent: Option<i64>,
    /// Its own id.
    pub id: i64,
}

/// A product or a variation in a shop.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts, not states of one thing"
)]
pub struct Product {
    /// Its id in the shop.
    pub id: ProductId,
    /// The SKU that its order lines get, after the shop's mapping.
    pub sku: Option<String>,
    /// Where `sku` comes from.
    pub sku_origin: SkuOrigin,
    /// Whether there is nothing to ship.
    pub is_virtual: bool,
    /// What the shop calls it, such as `Shirt (S, red)`.
    pub title: Option<String>,
    /// How the shop counts it.
    pub stock: ShopStock,
    /// What it costs in the shop.
    pub price: ShopPrice,
    /// Its key in the shop's [`TaxRates`](crate::price_sync::TaxRates), if it's taxable.
    pub tax_class: Option<String>,
    /// Its language, in a shop that has a product for each translation.
    pub language: Option<String>,
    /// Whether it is sold only as one of its variations.
    pub has_variations: bool,
    /// Whether it is a variation that leaves an attribute to the customer, such as any size.
    pub has_open_choice: bool,
    /// Whether it has a SKU, but the mappings do not lead to one product of the ERP.
    pub is_unmapped: bool,
}

/// Where the SKU of a shop's product comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkuOrigin {
    /// The product itself.
    Own,
    /// The parent of a variation that has none.
    Parent,
    /// The shop's mapping.
    Setting,
}

impl Product {
    /// What an operator knows it by: its SKU, or else its id, as in `#12`.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.sku {
            Some(sku) => sku.clone(),
            None => format!("#{}", self.id.id),
        }
    }
}

/// All products and variations of a shop.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalogue {
    /// Those that could be read, each once.
    pub products: Vec<Product>,
    /// The others, each by its SKU, its `#id` or its position, as far as those are known.
    pub unreadable: Vec<String>,
}

/// A quantity of goods in an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ordered {
    /// The line's `lineId`.
    pub line_id: Option<String>,
    /// The line's `parentLineId`.
    pub parent_line_id: Option<String>,
    /// The line's `sku`, after the shop's mapping.
    pub sku: Option<String>,
    /// The line's `variantId`.
    pub variant_id: Option<String>,
    /// The quantity.
    pub qty: Decimal,
    /// The code of the quantity's unit.
    pub unit: String,
}

impl From<&OrderLine> for Ordered {
    fn from(line: &OrderLine) -> Ordered {
        Ordered {
            line_id: line.line_id.clone(),
            parent_line_id: line.parent_line_id.clone(),
            sku: line.sku.clone(),
            variant_id: line.variant_id.clone(),
            qty: line.qty,
            unit: line.unit.clone(),
        }
    }
}

/// The goods of these orders, each given as its lines, under the ERP's product codes.
#[must_use]
pub fn claims_of(orders: &[Vec<Ordered>], mappings: &Mappings) -> Vec<Claim> {
    let code_of = |line: &Ordered| {
        let code = mappings.code_of(line.sku.as_deref(), line.variant_id.as_deref());
        code.map(str::to_owned)
    };

    let mut claims = Vec::new();
    for lines in orders {
        let by_id: BTreeMap<&str, &Ordered> = lines
            .iter()
            .filter_map(|line| Some((line.line_id.as_deref()?, line)))
            .collect();
        let parent = |line: &Ordered| by_id.get(line.parent_line_id.as_deref()?).copied();

        for line in lines {
            // A shop's payload isn't validated, so its lines can be each other's parents.
            let bundles = successors(parent(line), |bundle| parent(bundle)).take(lines.len());
            claims.extend(code_of(line).map(|code| Claim {
                code,
                qty: line.qty,
                unit: line.unit.clone(),
                part_of: bundles.filter_map(code_of).collect(),
            }));
        }
    }
    claims
}

/// How a shop counts the stock of a product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShopStock {
    /// The shop has this quantity of it.
    Quantity(Decimal),
    /// The shop does not count it, or only as a part of its parent, and would ignore a write.
    Unmanaged,
    /// Variations with other SKUs draw on its quantity, so no figure of the ERP describes it.
    Shared,
}

/// The result of changing one product: its new quantity, or the shop's reason for a rejection.
pub type Adjusted = Result<Decimal, String>;
