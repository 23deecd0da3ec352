//! Whether an order may ship.

use model::order::LineKind;
use model::token_enum;
use rust_decimal::Decimal;

use super::{Fulfilment, Ledger, OrderState};

token_enum! {
    /// Why an order may not ship.
    pub enum Stop {
        /// The order is cancelled or abandoned, or somebody has tried to cancel it.
        Cancelled = "cancelled",
        /// The order is fully refunded.
        Refunded = "refunded",
        /// The order waits for its first payment.
        AwaitingPayment = "awaiting_payment",
        /// The order was paid in full, and then raised.
        Underpaid = "underpaid",
        /// A payment was reversed, and the order is not paid in full.
        PaymentReversed = "payment_reversed",
        /// The shop has put the order on hold after its payment.
        OnHold = "on_hold",
        /// A refund names goods, and an operator has yet to say whether it repeats an earlier one.
        RefundInDoubt = "refund_in_doubt",
    }
}

impl Ledger {
    /// Why the order may not ship now, or `None` if it may. If several reasons apply, the first one
    /// below is returned.
    #[must_use]
    pub fn stop(&self) -> Option<Stop> {
        // A cancellation stops the goods even while it is pending, or after the ERP has declined
        // it.
        if self.state.cancelled_by().is_some() || self.state == OrderState::Abandoned {
            return Some(Stop::Cancelled);
        }

        // What a gift card has paid is not refunded, so the customer may still expect goods for it.
        if self.balance().is_fully_refunded() && !self.has_gift_card() {
            return Some(Stop::Refunded);
        }

        if self.awaits_payment {
            return Some(Stop::AwaitingPayment);
        }
        if self.payment_due().is_some() {
            if self.reversals.is_empty() {
                return Some(Stop::Underpaid);
            }
            return Some(Stop::PaymentReversed);
        }
        if self.on_hold {
            return Some(Stop::OnHold);
        }
        if self.has_goods_in_doubt() {
            return Some(Stop::RefundInDoubt);
        }

        None
    }

    /// Whether the order should be cancelled because it is fully refunded. `unrecorded_refunds` is
    /// the sum of the shop's refunds that the ledger does not have yet, and counts as refunded too.
    #[must_use]
    pub fn should_cancel_as_refunded(&self, unrecorded_refunds: Decimal) -> bool {
        // Once goods have left, a full refund is a matter of returning them.
        if self.fulfilment != Fulfilment::Open {
            return false;
        }

        // What a gift card has paid is not refunded, so the customer may still expect goods for it.
        if self.has_gift_card() {
            return false;
        }

        // If a refund only returns a discount, the customer still expects the goods.
        if !self.refunds_that_may_be_discounts().is_empty() {
            return false;
        }

        let balance = self.balance().with_refund(unrecorded_refunds);
        balance.is_fully_refunded()
    }

    /// Whether a gift card has paid a part of the order. No refund returns that part.
    #[must_use]
    pub fn has_gift_card(&self) -> bool {
        let lines = &self.order.items;
        lines.iter().any(|line| line.kind == LineKind::GiftCard)
    }
}
