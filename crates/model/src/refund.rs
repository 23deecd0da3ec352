//! A refund of an order, as the shop reports it.

use crate::body::{
    CurrencyCode, Instant, List, PositiveDecimal, Text, UnsignedDecimal, Violations,
};
use crate::json::Json;
use crate::money::{Currency, exact};
use crate::order::MAX_LINES;

crate::body! {
    /// A refund of an order, or of a part of it.
    #[rules(check_amounts)]
    pub struct Refund {
        /// The order that was refunded.
        order_id: Text<1, 64>,
        /// The amount refunded, including tax: positive, with at most the currency's minor digits
        /// (JPY 0, EUR 2, KWD 3).
        amount: PositiveDecimal<15, 6>,
        /// The order's currency (ISO 4217, case-insensitive).
        currency: CurrencyCode,
        /// The shop's refund id. Permanently unique per order.
        external_refund_id: Option<Text<1, 64>>,
        /// The reason, shown to the ERP's users.
        reason: Option<Text<1, 500>>,
        /// The refunded lines, for the credit note. `amount` applies even if these add up
        /// differently.
        items: List<RefundedLine, 0, MAX_LINES>,
        /// When the refund was made.
        refunded_at: Option<Instant>,
    }

    /// What was refunded of a line of the order.
    pub struct RefundedLine {
        /// The `lineId` of the order's line.
        line_id: Text<1, 64>,
        /// The quantity that is returned or no longer shipped, or 0 if the customer keeps it.
        qty: UnsignedDecimal<9, 6>,
        /// The amount refunded for the line, including tax.
        amount: Option<UnsignedDecimal<15, 6>>,
    }
}

fn check_amounts(body: &Json, violations: &mut Violations) {
    let Some(currency) = body.text("currency").and_then(Currency::from_code) else {
        return;
    };
    let mut check = |pointer: &str, of: &Json| {
        if let Some(amount) = of.text("amount").and_then(exact) {
            violations.check_digits(pointer, amount, currency);
        }
    };
    check("/amount", body);
    for (index, line) in body
        .get("items")
        .and_then(Json::as_array)
        .unwrap_or_default()
        .iter()
        .enumerate()
    {
        check(&format!("/items/{index}/amount"), line);
    }
}
