//! Reads the issues that earlier versions stored.
//!
//! - Version 0.1 stored an issue's whole text instead of its parameters. No migration can take such
//!   a text apart.
//! - Up to version 0.5, the payment of a rejected order waited in an issue.

use super::text::{Wording, split_first_sentence};
use super::{Issue, IssueCode};
use crate::id::TenantId;
use crate::orders::rows::condition::Condition;

impl Issue {
    /// Whether the issue is stored as a whole text. That text includes its advice and its details.
    pub(super) fn is_whole_text(&self) -> bool {
        self.params.text.is_some()
    }

    /// The wording of an issue that is stored as a whole text.
    pub(super) fn wording_of_whole_text(&self) -> Option<Wording> {
        let text = self.params.text.as_deref()?;
        let (first, rest) = split_first_sentence(text).unwrap_or((text, ""));

        Some(Wording {
            what_is_wrong: first.to_owned(),
            what_to_do: rest.to_owned(),
        })
    }

    /// Removes a whole text, which may quote the customer's data. Returns whether there was one.
    pub(super) fn remove_whole_text(&mut self) -> bool {
        self.params.text.take().is_some()
    }
}

/// The SQL condition that an issue has a cause of its own. Only such an issue is listed.
///
/// Only one kind of issue has none: a payment that waits for an order which the ERP has rejected,
/// or has yet to confirm. The rejection is listed as a dead letter, and the payment follows the
/// order by itself. If an operator gives the order up, the payment needs a decision after all.
///
/// PostgreSQL would turn `NOT EXISTS` into a join, and read all orders for a hundred open issues.
pub(super) fn has_own_cause(tenant_id: &TenantId) -> Condition<'_> {
    let waiting_payment = IssueCode::PaymentAwaitingOrder;

    let sql = format!(
        "issues.code <> '{waiting_payment}' OR (\
            SELECT 1 FROM orders AS cause \
            WHERE cause.tenant_id = ? \
            AND cause.channel = issues.channel \
            AND cause.external_order_id = issues.external_order_id \
            AND cause.status IN ('rejected', 'accepted') \
            AND cause.given_up_at IS NULL) IS NULL"
    );
    let values = vec![tenant_id.as_str()];
    Condition { sql, values }
}
