//! A payment of an order, as the shop reports it.

use crate::body::{CurrencyCode, Instant, PositiveDecimal, Text, Violations};
use crate::json::Json;
use crate::money::{Currency, exact};

crate::body! {
    /// A payment of an order.
    #[rules(check_amount)]
    pub struct Payment {
        /// The order that was paid.
        order_id: Text<1, 64>,
        /// The amount paid: positive, with at most the currency's minor digits (JPY 0, EUR 2, KWD
        /// 3).
        amount: PositiveDecimal<15, 6>,
        /// The order's currency (ISO 4217, case-insensitive).
        currency: CurrencyCode,
        /// The shop's name of the method, such as `card`, `bank_transfer` or `cod`.
        method: Text<1, 255>,
        /// The payment provider's reference. Permanently unique per order.
        reference: Option<Text<1, 255>>,
        /// When it was paid.
        paid_at: Option<Instant>,
    }
}

fn check_amount(body: &Json, violations: &mut Violations) {
    let amount = body.text("amount").and_then(exact);
    let currency = body.text("currency").and_then(Currency::from_code);
    if let Some((amount, currency)) = amount.zip(currency) {
        violations.check_digits("/amount", amount, currency);
    }
}
