//! Plans for the orders that earlier versions imported. No migration can do it: the result depends
//! on the shop's current order.
//!
//! - Version 0.1 forgot after the key retention that a refund was booked by hand.
//! - Versions 0.1 and 0.2 stored refunds without a split.
//! - Up to version 0.5, the payment of a rejected order waited in an issue.
//! - Up to version 1.1, a pre-order could ship.

use connector::shop::Stage;
use ledger::OrderState;
use order_service::db::Timestamp;
use order_service::issues::IssueCode;

use super::{InboxPlanner, OurOrder};

impl InboxPlanner<'_> {
    /// Whether a refund is older than the key retention. An operator may have booked such a refund
    /// by hand without any mark of that being left, so sending it now could book it twice.
    pub(super) fn is_too_old_to_send(
        &self,
        ours: &OurOrder,
        refunded_at: Option<Timestamp>,
    ) -> bool {
        // A refund without a date may be as old as the order.
        let refunded_at = refunded_at.unwrap_or(ours.created_at);
        refunded_at + self.facts.shop.key_retention < self.facts.now
    }

    /// Whether the order's refunds were taken for a return, as 0.2 took every refund of a completed
    /// order. Such a sale stays as it is, unless a new refund arrives.
    pub(super) fn was_taken_for_return(&self, ours: &OurOrder) -> bool {
        let current = &self.facts.current;
        let mut refunds = ours.ledger.refunds().iter();
        let last_sent = refunds.rfind(|entry| entry.id.is_some());

        current.completed
            && current.stage == Stage::Refunded
            && ours.ledger.state() == OrderState::Confirmed
            && last_sent.is_some_and(|entry| entry.split.is_inferred)
            && self.unrecorded_refunds(ours).is_zero()
    }

    /// Whether a pre-order may ship, and isn't known to have had another status since. Saving it
    /// again stops nothing. Version 1.0 stored no status, which then reads as empty.
    pub(super) fn was_released_as_pre_order(&self, ours: &OurOrder) -> bool {
        let current = &self.facts.current;
        let earlier = self.facts.previous_status.as_deref().unwrap_or_default();
        let has_same_status = earlier.is_empty() || earlier == current.status;

        current.is_pre_order && has_same_status && ours.ledger.stop().is_none()
    }

    /// Whether the order's payment goes on waiting in its issue.
    pub(super) fn payment_awaits_order(&self) -> bool {
        self.has_raised(|issue| issue.code == IssueCode::PaymentAwaitingOrder)
    }
}
