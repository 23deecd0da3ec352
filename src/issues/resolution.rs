//! Applies an operator's decision about one issue. The other issues of its order stay as they are.

use std::time::Duration;

use diesel::prelude::*;

use super::rechecks::evaluate_again;
use super::stored::{is_open, open_rows_of_order, rows_of_order, to_json};
use super::{
    Answer, Issue, IssueCode, IssueState, Params, StoredIssue, other_site, shipped_from_shop,
};
use crate::access::audit_log::{self, Decision};
use crate::connections::shop::events::{self, Source};
use crate::connections::shop::{OrderKey, snapshots};
use crate::db::schema::issues;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::on_db;
use crate::orders::rows::order::{self, OrderRow};
use crate::orders::rows::order_check;

/// What an operator decides about an issue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IssueResolution {
    /// Evaluate the order again.
    Retry,
    /// Import the order although it is not known to be a purchase.
    Import,
    /// The operator has done what was needed. For a difference, that is the same as accepting it.
    Close,
    /// The operator accepts a difference between the shop and the ERP.
    Accept,
    /// The operator answers a question.
    Answer(Answer),
}

impl StoredIssue {
    /// Why a resolution does not apply to this issue, in words for the operator. `None` if it does.
    #[must_use]
    pub fn objection_to(&self, resolution: IssueResolution) -> Option<&'static str> {
        let code = self.issue.code;

        match resolution {
            IssueResolution::Close if code.is_question() => {
                Some("This issue is a question. To close it, choose one of its answers.")
            }
            // The service is still going to send the payment. An operator who could close its issue
            // might take that for leave to book it by hand.
            IssueResolution::Close if self.waits_for_refund => Some(
                "This payment is sent automatically once the issue about the order's refund is \
                 resolved. Resolve that issue instead.",
            ),
            IssueResolution::Accept if !code.is_difference() => {
                Some("This issue is not a difference between the shop and the ERP.")
            }
            IssueResolution::Answer(answer) if !self.issue.answers().contains(&answer) => {
                Some("That isn't one of this issue's answers.")
            }
            _ => None,
        }
    }
}

/// Applies an operator's decision to one issue, inside the caller's transaction. The order must have
/// been locked before the issue was read. A closed issue is remembered for at least `retention`.
/// The caller records any money that is booked by hand with it.
///
/// Returns `false` if the issue is not open any more, or [objects](StoredIssue::objection_to).
pub fn resolve(
    db: &mut Db,
    tenant_id: &TenantId,
    open: &StoredIssue,
    resolution: IssueResolution,
    retention: Duration,
) -> Result<bool, DbError> {
    if open.objection_to(resolution).is_some() {
        return Ok(false);
    }

    let key = open.order_key(tenant_id);
    let is_of_other_site = open.issue.code == IssueCode::WebhookFromOtherSite;
    if is_of_other_site && resolution == IssueResolution::Close {
        other_site::dismiss(db, tenant_id, &open.channel, &open.issue)?;
    }

    match (resolution, &key) {
        (IssueResolution::Retry, Some(key)) => evaluate_again(db, key, Source::Recheck)?,
        (IssueResolution::Import, Some(key)) => evaluate_again(db, key, Source::Import)?,
        // Staff may have mended the cause in the ERP, which changes none of the sales.
        (IssueResolution::Retry, None) if open.issue.code == IssueCode::SettingMissing => {
            order_check::make_waiting_due(db, tenant_id)?;
        }
        (IssueResolution::Import, None) if is_of_other_site => {
            return other_site::accept(db, tenant_id, &open.channel, &open.issue);
        }
        (IssueResolution::Retry | IssueResolution::Import, None) => {}
        (IssueResolution::Close | IssueResolution::Accept | IssueResolution::Answer(_), _) => {
            let forget_at = db.now()? + retention;
            if !close(db, tenant_id, open, forget_at)? {
                return Ok(false);
            }
            if let Some(key) = &key {
                follow_closing(db, key, &open.issue, forget_at)?;
            }
            if let IssueResolution::Answer(answer) = resolution {
                shipped_from_shop::follow_answer(db, tenant_id, open, answer)?;
            }
        }
    }
    Ok(true)
}

/// Closes an issue, which expires at `forget_at` unless its code is permanent. Returns `false` if
/// the issue was not open any more.
fn close(
    db: &mut Db,
    tenant_id: &TenantId,
    open: &StoredIssue,
    forget_at: Timestamp,
) -> Result<bool, DbError> {
    let issue = &open.issue;

    // Closing an internal error discards its webhook event, which may never succeed. The event of
    // a revoked key stays pending, because it will succeed with a new key.
    if issue.code == IssueCode::InternalError {
        let event_id = &issue.subject;
        events::complete(db, tenant_id, event_id, Some(forget_at))?;
    }

    let expires_at = if issue.code.is_permanent() {
        None
    } else {
        Some(forget_at)
    };

    // A closed issue may be kept for ever, so it loses everything that could name the customer.
    let params = only_amount(issue.params.clone());
    let values = (
        issues::state.eq(IssueState::Closed),
        issues::params.eq(to_json(&params)),
        issues::summary.eq(None::<String>),
        issues::forget_at.eq(expires_at),
    );

    let still_open = issues::table
        .find((tenant_id, &open.issue_id))
        .filter(is_open());
    let updated = on_db!(db, |conn| diesel::update(still_open)
        .set(values)
        .execute(conn))?;
    Ok(updated > 0)
}

/// Lets the inbox go on with what has waited for a closed issue.
fn follow_closing(
    db: &mut Db,
    key: &OrderKey,
    closed: &Issue,
    forget_at: Timestamp,
) -> Result<(), DbError> {
    // The order's snapshot is kept while an issue is open. After the last one, it may expire.
    let still_open = open_rows_of_order(db, key)?;
    if still_open.is_empty() {
        snapshots::keep_until(db, key, forget_at)?;

        // The snapshot of an erased order must not wait that long. A recheck drops it.
        let order = order::by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)?;
        if order.is_some_and(|order| order.erased_at.is_some()) {
            evaluate_again(db, key, Source::Recheck)?;
        }
    }

    // The operator has taken over the refund, but not the payment that waited for the refund. A
    // recheck lets the inbox send that payment.
    let is_payment_waiting = still_open
        .iter()
        .any(|row| row.code == IssueCode::PaymentAwaitingRefund);
    let has_freed_payment = closed.code == IssueCode::RefundAwaitingDetails && is_payment_waiting;

    // The payment's own issue can be closed only when no refund holds it up, so it goes now too.
    if has_freed_payment || closed.code == IssueCode::PaymentAwaitingRefund {
        evaluate_again(db, key, Source::Recheck)?;
    }

    // The order follows the shop again, and has ignored what the shop has sent since its restore.
    if closed.code == IssueCode::LostInShop {
        evaluate_again(db, key, Source::Fetch)?;
    }
    Ok(())
}

/// Drops all parameters except the amount, which says what the operator has decided about.
fn only_amount(params: Params) -> Params {
    Params {
        amount: params.amount,
        currency: params.currency,
        ..Params::default()
    }
}

/// The latest decision in the audit log by which an operator has accepted a difference of an order.
pub fn acceptance(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Option<Decision>, DbError> {
    // The audit log records "done" under the id of the issue, and "accept" under that of the order.
    let mut targets: Vec<String> = rows_of_order(db, &OrderKey::of_issues(tenant_id, order))?
        .into_iter()
        .filter(|row| row.state == IssueState::Closed && row.code.is_difference())
        .map(|row| row.issue_id)
        .collect();
    targets.push(order.order_id.to_string());

    let oldest_first = audit_log::about(db, tenant_id, &targets)?;
    let latest = oldest_first
        .into_iter()
        .map(|(_target, decision)| decision)
        .rfind(|decision| matches!(decision.decision.as_str(), "accept" | "done"));
    Ok(latest)
}
