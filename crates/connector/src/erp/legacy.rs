//! Reads the messages that versions 0.1 and 0.2 queued, whose refunds have no split. No migration
//! may add one, because a receiver must get the same body in each attempt.

use model::json::Json;

/// Whether a stored refund lacks its split, so that all of it is a credit.
pub(super) fn is_all_credit(refund: &Json) -> bool {
    refund.text("creditedAmount").is_none()
}
