//! Parses refunds. An order lists only their amounts and reasons; the API adds lines and dates.

use connector::outcome::shortened;
use connector::shop::{ShopRefund, ShopRefundLine};
use model::json::Json;
use model::money::Currency;
use rust_decimal::Decimal;

use super::read::{id, id_in, instant, list, number, text};
use super::totals::payable;

/// Returns `None` if any part of the refund is unreadable.
pub(super) fn parse(refund: &Json, currency: Currency) -> Option<ShopRefund> {
    let mut lines = Vec::new();
    for line in ["line_items", "shipping_lines", "fee_lines"]
        .into_iter()
        .flat_map(|name| list(refund, name))
    {
        let amount = payable(
            -(number(line, "total")? + number(line, "total_tax")?),
            currency,
        );
        // Shipping and fees have no quantity.
        let qty = if line.get("quantity").is_some() {
            number(line, "quantity")?.abs()
        } else {
            Decimal::ZERO
        };
        // A reversed discount returns no money. The refund's amount already accounts for it. A free
        // piece, such as a part of a bundle, still has to leave the delivery.
        if amount < Decimal::ZERO || (amount.is_zero() && qty.is_zero()) {
            continue;
        }
        let origin = list(line, "meta_data")
            .into_iter()
            .find(|entry| entry.text("key") == Some("_refunded_item_id"))?;
        lines.push(ShopRefundLine {
            line_id: id_in(origin, "value")?,
            qty,
            amount: amount.abs(),
        });
    }
    Some(ShopRefund {
        id: id(refund)?,
        amount: payable(
            number(refund, "amount")
                .or_else(|| number(refund, "total"))?
                .abs(),
            currency,
        ),
        reason: text(refund, "reason").map(|reason| shortened(&reason)),
        refunded_at: instant(refund, "date_created_gmt"),
        lines,
    })
}
