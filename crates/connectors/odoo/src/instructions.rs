//! What the warehouse needs to know of an order, apart from its goods. No I/O.

use connector::erp::text::comment;
use model::order::{LineKind, Order};

/// The text for staff: the buyer's note, the pick-up point, and the payment and shipping methods.
pub(crate) fn instructions(order: &Order) -> Option<String> {
    let shipping = shipping_method(order).map(|method| format!("Shipping: {method}"));
    [comment(order), shipping]
        .into_iter()
        .flatten()
        .reduce(|text, more| format!("{text}\n{more}"))
}

/// The name of the order's shipping line.
pub(crate) fn shipping_method(order: &Order) -> Option<&str> {
    order
        .items
        .iter()
        .filter(|line| line.kind == LineKind::Shipping)
        .find_map(|line| line.name.as_deref())
        .map(str::trim)
}
