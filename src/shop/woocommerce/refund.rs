//! The refunds of a shop's order. The order itself tells their amounts and reasons; their lines and dates have to be asked for.

use rust_decimal::Decimal;

use super::read::{id, id_in, instant, list, number, text};
use super::totals::payable;
use crate::connection::outcome::shortened;
use crate::db;
use crate::json::Json;
use crate::money::Currency;
use crate::refund::RefundedLine;

/// A refund as the shop has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShopRefund {
    /// The shop's id of it.
    pub id: String,
    /// What went back, tax included.
    pub amount: Decimal,
    /// Why.
    pub reason: Option<String>,
    /// When, if the shop was asked.
    pub refunded_at: Option<db::Timestamp>,
    /// What the money was for, if the shop was asked.
    pub lines: Vec<RefundedLine>,
}

impl ShopRefund {
    /// Reads a refund of an order or of an answer. `None`: a part of it cannot be read.
    pub(super) fn read(of: &Json, currency: Currency) -> Option<ShopRefund> {
        let mut lines = Vec::new();
        for line in ["line_items", "shipping_lines", "fee_lines"].into_iter().flat_map(|name| list(of, name)) {
            let amount = payable(-(number(line, "total")? + number(line, "total_tax")?), currency);
            // A discount that is taken back gives nothing back: the amount of the refund is less by it.
            if amount <= Decimal::ZERO {
                continue;
            }
            let origin =
                list(line, "meta_data").into_iter().find(|entry| entry.text("key") == Some("_refunded_item_id"))?;
            // Shipping and fees have no pieces that could come back.
            let qty = if line.get("quantity").is_some() { number(line, "quantity")?.abs() } else { Decimal::ZERO };
            lines.push(RefundedLine { line_id: id_in(origin, "value")?, qty, amount: Some(amount) });
        }
        Some(ShopRefund {
            id: id(of)?,
            amount: payable(number(of, "amount").or_else(|| number(of, "total"))?.abs(), currency),
            reason: text(of, "reason").map(|reason| shortened(&reason)),
            refunded_at: instant(of, "date_created_gmt"),
            lines,
        })
    }
}
