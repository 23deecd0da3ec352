//! The search terms that earlier versions stored for an order, so that they can be removed.

use model::order::Order;

use super::fold;

/// The term that version 0.1 stored for the customer's email address, with any spaces around it.
pub(super) fn untrimmed_email(order: &Order) -> Option<String> {
    Some(order.customer.as_ref()?.email.as_ref()?.to_lowercase())
}

/// The terms that version 1.0 stored for an order's names: full names, surnames and companies.
pub(crate) fn whole_names(order: &Order) -> Vec<String> {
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

    let mut terms: Vec<String> = whole.into_iter().flatten().map(fold).collect();
    for (first, last) in people {
        let [first, last] = [first, last].map(|name| name.as_deref().unwrap_or_default());
        terms.extend([&format!("{first} {last}"), last].map(fold));
    }
    terms
}
