//! Reads the issues and the search terms that earlier versions stored for an order. Each function
//! says which format it reads.

use model::order::Order;

use super::decision::{UNCONFIRMED, closed_issues};
use super::rows::order::{OrderRow, names};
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

/// The term that version 0.1 stored for the customer's email address, with any spaces around it.
pub(super) fn untrimmed_email(order: &Order) -> Option<String> {
    Some(order.customer.as_ref()?.email.as_ref()?.to_lowercase())
}

/// The terms that version 1.0 stored for an order's names: full names, surnames and companies.
pub(super) fn whole_names(order: &Order) -> Vec<String> {
    let mut people = Vec::new();
    let mut whole = Vec::new();

    if let Some(customer) = &order.customer {
        people.push((&customer.first_name, &customer.last_name));
        let name = customer.name.as_deref();
        whole.extend([name, name.and_then(|name| name.split_whitespace().last())]);
        whole.extend(customer.business.iter().map(|firm| firm.name.as_deref()));
    }
    for address in order.billing_address.iter().chain(&order.shipping_address) {
        people.push((&address.first_name, &address.last_name));
        whole.push(address.company.as_deref());
    }

    let mut terms: Vec<String> = whole.into_iter().flatten().map(names::fold).collect();
    for (first, last) in people {
        let [first, last] = [first, last].map(|name| name.as_deref().unwrap_or_default());
        terms.extend([&format!("{first} {last}"), last].map(names::fold));
    }
    terms
}
