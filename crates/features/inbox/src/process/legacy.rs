//! Processes events for the orders that earlier versions imported.
//!
//! - Version 0.1 kept nothing of a snapshot after the response TTL, not even its date.
//! - Up to version 0.5, the payment of a rejected order waited in an issue.

use order_service::connections::shop::events::Source;
use order_service::db::Timestamp;
use order_service::issues::{Issue, IssueCode, IssueState};

use super::EventJob;

impl EventJob<'_> {
    /// Whether a poll has brought a snapshot that was processed long ago, although no record of it
    /// is left. An order can lack that record once the response TTL has passed, and each poll of a
    /// quiet shop returns its last order again.
    pub(super) fn is_forgotten_snapshot(
        &self,
        modified_at: Timestamp,
        our_updated_at: Timestamp,
    ) -> bool {
        let is_older_than_ttl = modified_at + self.inbox.response_ttl <= self.event.received_at;
        let our_order_is_newer = modified_at < our_updated_at;

        self.event.source == Source::Poll && is_older_than_ttl && our_order_is_newer
    }
}

/// Whether a payment waits for its order. It's still sent after an operator has closed its issue.
pub(super) fn has_waiting_payment(issues: &[(Issue, IssueState)]) -> bool {
    issues
        .iter()
        .any(|(issue, _)| issue.code == IssueCode::PaymentAwaitingOrder)
}
