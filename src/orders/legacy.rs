//! Reads the issues that earlier versions stored for an order. Each function says which format it
//! reads.

pub(super) mod money;

use super::decision::{UNCONFIRMED, closed_issues};
use super::rows::order::OrderRow;
use crate::db::{Db, DbError};
use crate::id::TenantId;
use crate::issues::{self, Issue, IssueCode, IssueList};

/// The closed issue with the code and the amount of `issue`. Version 0.2 didn't use the amount as
/// the subject, so the subjects can't be compared.
pub(super) fn closed_for_same_amount<'a>(
    issues: &'a IssueList,
    issue: &Issue,
) -> Option<&'a Issue> {
    closed_issues(issues, issue.code)
        .find(|closed| closed.subject != UNCONFIRMED && closed.params.amount == issue.params.amount)
}

/// Lets the inbox send the payment of an order that is no longer rejected. Up to version 0.5, a
/// shop's payment that arrived after the rejection waited in an issue.
pub(super) fn recheck_waiting_payment(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<(), DbError> {
    issues::recheck_if(db, tenant_id, order, IssueCode::PaymentAwaitingOrder)
}
