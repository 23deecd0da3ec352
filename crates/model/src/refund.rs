//! A refund of an order, as the shop reports it.

use crate::body::{CurrencyCode, Instant, List, PositiveDecimal, Text, UnsignedDecimal, Violations};
use crate::json::Json;
use crate::money::{Currency, exact};
use crate::order::MAX_LINES;

crate::body! {
    /// A refund of an order, or of a part of it.
    #[rules(check_amounts)]
    pub struct Refund {
        /// The order whose money went back.
        order_id: Text<1, 64>,
        /// What went back, tax included: greater than 0, with at most the currency's minor digits (JPY 0, EUR 2, KWD 3).
        amount: PositiveDecimal<15, 6>,
        /// The currency of the order: ISO 4217, either case in.
        currency: CurrencyCode,
        /// The shop's id of the refund, unique in the order for ever.
        external_refund_id: Option<Text<1, 64>>,
        /// Why, for the people at the ERP.
        reason: Option<Text<1, 500>>,
        /// What the money was for, so that a credit note can name it. The `amount` counts, whatever these add up to.
        items: List<RefundedLine, 0, MAX_LINES>,
        /// When the money went back.
        refunded_at: Option<Instant>,
    }

    /// What was refunded of a line of the order.
    pub struct RefundedLine {
        /// The `lineId` of the order's line.
        line_id: Text<1, 64>,
        /// How much of the line came back; 0 where the customer keeps the goods.
        qty: UnsignedDecimal<9, 6>,
        /// What went back for the line, tax included.
        amount: Option<UnsignedDecimal<15, 6>>,
    }
}

fn check_amounts(body: &Json, violations: &mut Violations) {
    let Some(currency) = body.text("currency").and_then(Currency::from_code) else { return };
    let mut check = |pointer: &str, of: &Json| {
        if let Some(amount) = of.text("amount").and_then(exact) {
            violations.check_digits(pointer, amount, currency);
        }
    };
    check("/amount", body);
    for (index, line) in body.get("items").and_then(Json::as_array).unwrap_or_default().iter().enumerate() {
        check(&format!("/items/{index}/amount"), line);
    }
}
