//! Decides what the ERP's code of a line says about its product.
//!
//! An ERP may use codes of its own, so `10042` for the shop's `MUG` is no difference. But if the shop
//! changes the line from `MUG` to `ABC`, an ERP that still says `MUG` has missed that edit.

use model::order::Order;

use crate::sale::MatchedLine;

/// A `lineId`, and a SKU that an edit has taken off that line. A later edit may have put it back.
pub type ReplacedSku = (String, String);

/// The SKUs that an edit from `previous` to `order` takes off their lines. That includes the SKU of a
/// removed line, whose id may come back with another product.
#[must_use]
pub fn replaced_skus(previous: &Order, order: &Order) -> Vec<ReplacedSku> {
    let mut replaced = Vec::new();

    for old_line in &previous.items {
        let (Some(line_id), Some(sku)) = (&old_line.line_id, &old_line.sku) else {
            continue;
        };

        let new_line = order.line(line_id);
        if new_line.is_none_or(|line| line.sku != old_line.sku) {
            replaced.push((line_id.clone(), sku.clone()));
        }
    }

    replaced
}

/// Which product a line has in the ERP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Product<'a> {
    /// No edit has replaced the line's SKU, or the ERP has the new one.
    AsOrdered,
    /// The ERP has this SKU, which an edit has replaced.
    Replaced(&'a str),
    /// An edit has replaced the line's SKU, and the ERP states neither the old nor the new one.
    Unknown,
}

impl<'a> Product<'a> {
    pub(super) fn of(line: MatchedLine<'_>, replaced_skus: &'a [ReplacedSku]) -> Product<'a> {
        let (Some(wanted), Some(sold)) = (&line.ordered.sku, line.sold) else {
            return Product::AsOrdered;
        };
        if sold.sku.as_ref() == Some(wanted) {
            return Product::AsOrdered;
        }

        let mut product = Product::AsOrdered;
        for (line_id, replaced) in replaced_skus {
            if line.ordered.line_id.as_ref() != Some(line_id) || replaced == wanted {
                continue;
            }
            if sold.sku.as_ref() == Some(replaced) {
                return Product::Replaced(replaced);
            }
            product = Product::Unknown;
        }

        product
    }
}
