//! The body of `refunds.create`. Unlike a stored refund, it may name its order by reference.

use model::body::{CurrencyCode, Instant, List, PositiveDecimal, Text, Violations};
use model::json::Json;
use model::order::MAX_LINES;
use model::refund::{self as stored, MAX_RATES, RefundedLine, RefundedTax, ReturnedVia};

use crate::commands::named_order::{self, MAX_REFERENCE};
use crate::idempotency::response::CommandError;
use crate::idempotency::tx::Tx;
use crate::orders::rows::order::OrderRow;

model::body! {
    /// A refund as a client sends it. Its name is that of its schema in the OpenAPI spec.
    #[rules(check)]
    pub(in crate::commands) struct Refund {
        /// The id of the order that was refunded. Either this or `orderReference` is required.
        order_id: Option<Text<1, 64>>,
        /// The `reference` of the order, such as `web/1001`. For an order with an `externalOrderId`,
        /// it stays valid after a restore of the service's database.
        order_reference: Option<Text<1, MAX_REFERENCE>>,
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
        /// The tax in `amount`, for each rate. If it is left out, the tax follows from `items`, and
        /// the rest of `amount` is spread over the order's rates. If it is given and is not that
        /// tax, the service posts no credit note, and raises an issue.
        taxes: List<RefundedTax, 0, MAX_RATES>,
        /// When the refund was made.
        refunded_at: Option<Instant>,
        /// How the money went back: `gateway` (the default), `dashboard` (of the payment provider),
        /// `bank`, `none` (it is still owed) or `unknown` (an operator is asked before a payout).
        returned_via: Option<ReturnedVia>,
    }
}

fn check(body: &Json, violations: &mut Violations) {
    named_order::check_of_money(body, violations);
    stored::check_amounts(body, violations);
}

impl Refund {
    /// Loads the order that was refunded, and locks it until the transaction ends. Returns it with
    /// the refund as it is stored, which always names the order by its id.
    pub(super) fn lock_order(
        self,
        tx: &mut Tx<'_>,
    ) -> Result<(OrderRow, stored::Refund), CommandError> {
        let order = named_order::lock(
            tx,
            self.order_id.as_deref(),
            self.order_reference.as_deref(),
        )?;

        let refund = stored::Refund {
            order_id: order.order_id.to_string(),
            amount: self.amount,
            currency: self.currency,
            external_refund_id: self.external_refund_id,
            reason: self.reason,
            items: self.items,
            taxes: self.taxes,
            refunded_at: self.refunded_at,
            returned_via: self.returned_via,
        };
        Ok((order, refund))
    }
}
