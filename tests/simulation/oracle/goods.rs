//! Compares the goods that the customer gets with those that the money is for.

use super::price_paid;
use crate::erp::ErpSale;
use crate::generator::{PRODUCTS, Pieces};
use crate::shop::{Shop, Status};

/// Whether the customer has any goods.
pub fn has_any(sale: &ErpSale) -> bool {
    PRODUCTS.iter().any(|&product| sale.kept(product) > 0)
}

fn has_to_wait(shop: &Shop) -> bool {
    shop.awaits_transfer() || (shop.status == Status::OnHold && shop.paid_at.is_some())
}

/// What is still going to leave, once the order no longer has to wait.
fn coming(shop: &Shop, sale: &ErpSale) -> Pieces {
    if has_to_wait(shop) {
        sale.open
    } else {
        sale.ready()
    }
}

/// What the customer has in the end.
fn delivered(shop: &Shop, sale: &ErpSale) -> Pieces {
    let coming = coming(shop, sale);
    PRODUCTS.map(|product| sale.kept(product) + coming[product])
}

/// What the shop charges for these goods.
///
/// A mug is refunded with 10, and its price then rises to 12. The shop still has that mug on the
/// order, so it charges 2 for it, which no goods have to make up for.
fn worth(shop: &Shop, pieces: Pieces) -> i64 {
    let mut worth = shop.price_of(pieces);
    for refund in &shop.refunds {
        if let Some(product) = refund.piece {
            worth += (shop.prices[product] - refund.amount).max(0);
        }
    }
    worth
}

pub fn are_too_few(shop: &Shop, sale: &ErpSale) -> bool {
    // What is paid beyond the sale is a difference of its own, and buys no goods.
    let price = price_paid(shop).min(sale.net_as_sent());

    let goods = delivered(shop, sale);
    if worth(shop, goods) < price {
        return true;
    }
    if !shop.was_reduced && lacks_unrefunded_pieces(shop, sale, price) {
        return true;
    }

    // A refund without quantities can be for returned pieces, and for no others.
    PRODUCTS.iter().any(|&product| {
        let least = shop.ordered[product] - shop.refunded_pieces(product) - sale.returned[product];
        goods[product] < least
    })
}

/// Whether the goods are too few for `price` without those that a refund names. A refunded book that the
/// customer keeps does not make up for a returned mug.
pub fn lacks_unrefunded_pieces(shop: &Shop, sale: &ErpSale, price: i64) -> bool {
    let unrefunded = PRODUCTS.map(|product| {
        let at_most = shop.ordered[product] - shop.refunded_pieces(product);
        (sale.kept(product) + sale.open[product]).min(at_most)
    });
    worth(shop, unrefunded) < price
}

pub fn are_too_many(shop: &Shop, sale: &ErpSale) -> bool {
    if sale.edits.has_added_line {
        return true;
    }

    let coming = coming(shop, sale);
    PRODUCTS.iter().any(|&product| {
        let mut most = shop.ordered[product];

        // After a reduction, a refund's quantity may be the piece that was removed.
        if !shop.was_reduced && coming[product] > 0 {
            most -= shop.refunded_pieces(product);
        }
        sale.kept(product) + coming[product] > most
    })
}

pub fn are_too_early(shop: &Shop, sale: &ErpSale) -> bool {
    let is_leaving = sale.ready() != [0, 0];
    let has_left_unpaid = shop.awaits_transfer() && has_any(sale);

    (has_to_wait(shop) && is_leaving) || has_left_unpaid
}

/// Whether a refund names a product of which a piece has left at some time.
pub fn is_shipped_line_refunded(shop: &Shop, sale: &ErpSale) -> bool {
    PRODUCTS.iter().any(|&product| {
        let has_shipped = sale.shipped(product).max(sale.past.shipped[product]) > 0;
        has_shipped && shop.refunded_pieces(product) > 0
    })
}
