//! Applies an operator's decision about an [entry](super::entries) of the list of issues.

use std::time::Duration;

use diesel::prelude::*;

use super::rechecks::evaluate_again;
use super::stored::{IssueRow, is_open, open_rows_of_order, rows_of_order, to_json};
use super::{Answer, Issue, IssueCode, IssueState, Params};
use crate::db::schema::issues;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::on_db;
use crate::store::audit_log::{self, Decision};
use crate::store::order::OrderRow;
use crate::store::order::booked_by_hand::{self, ManualBooking, ManualKind};
use crate::store::order_check;
use crate::store::shop::events::{self, Source};
use crate::store::shop::{OrderKey, snapshots};

/// What an operator decides about the issues of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IssueResolution {
    /// Evaluate the order again.
    Retry,
    /// Import the order although it is not known to be a purchase.
    Import,
    /// The operator has done what was needed. Differences stay open, unless there is nothing else.
    Close,
    /// The operator accepts the differences between the shop and the ERP. Other issues stay open.
    Accept,
}

/// Applies an operator's decision to the entry that `issue_id` represents, inside the caller's
/// transaction. The order must be locked. A closed issue is remembered for at least `retention`.
///
/// Returns `false` if that issue is not open, or if the decision finds nothing to close.
pub fn resolve(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
    resolution: IssueResolution,
    retention: Duration,
) -> Result<bool, DbError> {
    let Some(row) = open_row(db, tenant_id, issue_id)? else {
        return Ok(false);
    };
    let forget_at = db.now()? + retention;

    // An issue about a shop as a whole has no difference to accept, and no order to evaluate.
    let Some(key) = row.order_key() else {
        return match resolution {
            IssueResolution::Close if row.code.is_question() => Ok(false),
            IssueResolution::Close => close(db, &row, forget_at),
            IssueResolution::Accept => Ok(false),
            // Staff may have mended the cause in the ERP, which changes none of the sales.
            IssueResolution::Retry if row.code == IssueCode::SettingMissing => {
                order_check::make_waiting_due(db, tenant_id)?;
                Ok(true)
            }
            IssueResolution::Retry | IssueResolution::Import => Ok(true),
        };
    };

    match resolution {
        IssueResolution::Retry => {
            evaluate_again(db, &key, Source::Recheck)?;
            Ok(true)
        }
        IssueResolution::Import => {
            evaluate_again(db, &key, Source::Import)?;
            Ok(true)
        }
        IssueResolution::Close | IssueResolution::Accept => {
            close_issues_of_order(db, &key, resolution, row.created_at, forget_at)
        }
    }
}

fn open_row(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
) -> Result<Option<IssueRow>, DbError> {
    Ok(on_db!(db, conn => issues::table
        .find((tenant_id, issue_id))
        .filter(is_open())
        .select(IssueRow::as_select())
        .first(conn)
        .optional())?)
}

/// The oldest open question that has this answer, in the entry that `issue_id` represents. A
/// `subject` chooses among several. The order must be locked.
pub fn open_question(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
    answer: Answer,
    subject: Option<&str>,
) -> Result<Option<Issue>, DbError> {
    let Some(newest_shown) = open_row(db, tenant_id, issue_id)? else {
        return Ok(None);
    };
    let Some(key) = newest_shown.order_key() else {
        return Ok(None);
    };

    let question = open_rows_of_order(db, &key)?
        .into_iter()
        .filter(|row| row.created_at <= newest_shown.created_at)
        .filter(|row| row.code.answers().contains(&answer))
        .filter(|row| subject.is_none_or(|subject| row.subject == subject))
        .min_by_key(|row| (row.created_at, row.issue_id.clone()));
    question.as_ref().map(IssueRow::issue).transpose()
}

/// Closes a question about a shop as a whole. Returns `false` unless `issue_id` is such a question,
/// is open, and has this answer. The closed question is remembered for at most `retention`.
pub fn answer_about_shop(
    db: &mut Db,
    tenant_id: &TenantId,
    issue_id: &str,
    answer: Answer,
    retention: Duration,
) -> Result<bool, DbError> {
    let Some(row) = open_row(db, tenant_id, issue_id)? else {
        return Ok(false);
    };

    let is_about_shop = row.order_key().is_none();
    if !is_about_shop || !row.code.answers().contains(&answer) {
        return Ok(false);
    }

    let forget_at = db.now()? + retention;
    close(db, &row, forget_at)
}

/// Closes a question that an operator has answered. The order must be locked. The closed question
/// is remembered for at least `retention`.
pub fn close_question(
    db: &mut Db,
    key: &OrderKey,
    question: &Issue,
    retention: Duration,
) -> Result<(), DbError> {
    let forget_at = db.now()? + retention;
    let open = open_rows_of_order(db, key)?;

    for row in open.iter().filter(|row| row.is(question)) {
        close(db, row, forget_at)?;
    }

    // The order's snapshot is kept while an issue is open. After the last one, it may expire.
    if open.iter().all(|row| row.is(question)) {
        snapshots::keep_until(db, key, forget_at)?;
    }
    Ok(())
}

/// Closes either an order's differences or its other issues, never both, and never a question.
/// Returns whether it has closed any issue.
///
/// `newest_shown_at` is when the newest issue on the operator's page was raised.
fn close_issues_of_order(
    db: &mut Db,
    key: &OrderKey,
    resolution: IssueResolution,
    newest_shown_at: Timestamp,
    forget_at: Timestamp,
) -> Result<bool, DbError> {
    let open = open_rows_of_order(db, key)?;
    let open_count = open.len();

    // An issue that the operator has not seen stays open. Closing it could keep its payment or
    // refund from the ERP for ever.
    let shown = open
        .into_iter()
        .filter(|row| row.created_at <= newest_shown_at)
        .filter(|row| !row.code.is_question());
    let (differences, other_issues): (Vec<IssueRow>, Vec<IssueRow>) =
        shown.partition(|row| row.code.is_difference());

    let closes_differences = resolution == IssueResolution::Accept || other_issues.is_empty();
    let to_close = if closes_differences {
        differences
    } else {
        other_issues
    };

    let mut has_closed_any = false;
    for row in &to_close {
        if close(db, row, forget_at)? {
            has_closed_any = true;
        }
    }

    // The order's snapshot is kept while an issue is open. After the last one, it may expire.
    let is_nothing_left_open = to_close.len() == open_count;
    if is_nothing_left_open {
        snapshots::keep_until(db, key, forget_at)?;
    }

    // The operator has taken over the refund, but not the payment that waited for the refund. A
    // recheck lets the inbox send that payment.
    let was_payment_waiting = to_close
        .iter()
        .any(|row| row.code == IssueCode::PaymentAwaitingRefund);
    if was_payment_waiting {
        events::enqueue(db, key, Source::Recheck, String::new())?;
    }

    // The order follows the shop again, and has ignored what the shop has sent since its restore.
    if to_close.iter().any(|row| row.code == IssueCode::LostInShop) {
        evaluate_again(db, key, Source::Fetch)?;
    }

    Ok(has_closed_any)
}

/// Closes one issue, which expires at `forget_at` unless its code is permanent, and stores the
/// money that is thereby booked by hand. Returns `false` if the issue was not open any more.
fn close(db: &mut Db, row: &IssueRow, forget_at: Timestamp) -> Result<bool, DbError> {
    // Closing an internal error discards its webhook event, which may never succeed. The event of
    // a revoked key stays pending, because it will succeed with a new key.
    if row.code == IssueCode::InternalError {
        let event_id = &row.subject;
        events::complete(db, &row.tenant_id, event_id, Some(forget_at))?;
    }

    let expires_at = if row.code.is_permanent() {
        None
    } else {
        Some(forget_at)
    };

    let issue = row.issue()?;
    let booking = booked_by_closing(&issue);

    // A closed issue may be kept for ever, so it loses everything that could name the customer.
    let params = only_amount(issue.params);
    let values = (
        issues::state.eq(IssueState::Closed),
        issues::params.eq(to_json(&params)),
        issues::summary.eq(None::<String>),
        issues::forget_at.eq(expires_at),
    );

    let still_open = issues::table
        .find((&row.tenant_id, &row.issue_id))
        .filter(is_open());
    let updated = on_db!(&mut *db, conn => diesel::update(still_open).set(values).execute(conn))?;
    if updated == 0 {
        return Ok(false);
    }

    if let (Some(booking), Some(key)) = (booking, row.order_key()) {
        booked_by_hand::add(db, &key, booking)?;
    }
    Ok(true)
}

/// What an operator says to have booked in the ERP by closing this issue. `None` for an issue that
/// leaves no payment or refund to the operator.
#[must_use]
pub fn booked_by_closing(issue: &Issue) -> Option<ManualBooking> {
    let Issue { code, params, .. } = issue;

    let kind = if code.is_unrecorded_payment() {
        ManualKind::Payment
    } else if code.is_unrecorded_refund() && params.before_payment {
        ManualKind::RefundBeforePayment
    } else if code.is_unrecorded_refund() {
        ManualKind::Refund
    } else if *code == IssueCode::RefundDeleted {
        ManualKind::RefundDeletion
    } else {
        return None;
    };

    Some(ManualBooking {
        kind,
        subject: issue.subject.clone(),
        amount: params.amount.clone(),
        currency: params.currency.clone(),
        paid_at: params.paid_at,
        lines: params.lines.clone(),
    })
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
