//! Describes how two versions of an order differ. Only what makes the ERP do something else counts:
//! goods, money and addresses, but not the payment method, the customer's account or a plugin's
//! note.

use model::order::{Address, LineKind, Order, OrderLine};
use rust_decimal::Decimal;

use crate::money::Currency;

/// One phrase for each change; empty if the ERP would do the same for both.
pub(super) fn between(old: &Order, new: &Order) -> Vec<String> {
    if old == new {
        return Vec::new();
    }
    let mut changes = Vec::new();
    for line in &old.items {
        match new.items.iter().find(|other| is_same_line(line, other)) {
            Some(other) => changes.extend(line_changes(line, other)),
            None => changes.push(format!("{} is gone", name(line))),
        }
    }
    let added = new.items.iter().filter(|line| !old.items.iter().any(|other| is_same_line(other, line)));
    changes.extend(added.map(|line| format!("{} of {} is new", line.qty.normalize(), name(line))));
    if let (Some(before), Some(after)) = (old.gross(), new.gross())
        && (before != after || old.currency != new.currency)
    {
        let (before, after) = (with_currency(before, &old.currency), with_currency(after, &new.currency));
        changes.push(format!("the customer pays {after} instead of {before}"));
    }
    let fields = [
        (postal(old.shipping_address.as_ref()) != postal(new.shipping_address.as_ref()), "the shipping address"),
        (postal(old.billing_address.as_ref()) != postal(new.billing_address.as_ref()), "the billing address"),
        (contact(old) != contact(new), "the customer's name, e-mail address or phone"),
        (company_numbers(old) != company_numbers(new), "the company's numbers"),
        (pickup_point(old) != pickup_point(new), "the pickup point"),
        (old.note != new.note, "the customer's note"),
    ];
    changes.extend(fields.into_iter().filter(|(differs, _)| *differs).map(|(_, field)| field.to_owned()));
    changes
}

fn is_same_line(one: &OrderLine, other: &OrderLine) -> bool {
    one.line_id == other.line_id && (one.line_id.is_some() || one.name == other.name)
}

fn line_changes(old: &OrderLine, new: &OrderLine) -> Vec<String> {
    let mut changes = Vec::new();
    if old.qty != new.qty {
        changes.push(format!("{} of {} instead of {}", new.qty.normalize(), name(new), old.qty.normalize()));
    } else if old.total != new.total {
        changes.push(format!("the price of {}", name(new)));
    }
    if new.kind == LineKind::Shipping && name(old) != name(new) {
        changes.push(format!("it ships by {} instead of {}", name(new), name(old)));
    }
    if old.kind != new.kind {
        changes.push(format!("{} is a {} now", name(new), new.kind.as_str()));
    }
    // A product that has left the catalogue has no SKU any more.
    if new.sku.is_some() && old.sku != new.sku {
        changes.push(format!("the SKU of {}", name(new)));
    }
    // Plugins add attributes for their own use, so only a lost or changed one counts.
    if new.kind == LineKind::Product && !old.attributes.iter().all(|attribute| new.attributes.contains(attribute)) {
        changes.push(format!("the options of {}", name(new)));
    }
    changes
}

fn name(line: &OrderLine) -> String {
    let name = line.name.as_deref().or(line.sku.as_deref());
    name.map_or_else(|| line.kind.as_str().to_owned(), |name| format!("'{name}'"))
}

fn with_currency(amount: Decimal, code: &str) -> String {
    Currency::from_code(code).map_or_else(|| amount.to_string(), |currency| currency.format_amount(amount))
}

fn postal(address: Option<&Address>) -> Option<Address> {
    address.map(|address| Address { pickup_point_id: None, ..address.clone() })
}

fn pickup_point(order: &Order) -> Option<&str> {
    order.shipping_address.as_ref()?.pickup_point_id.as_deref()
}

fn contact(order: &Order) -> Option<[Option<&str>; 4]> {
    let customer = order.customer.as_ref()?;
    Some([&customer.first_name, &customer.last_name, &customer.email, &customer.phone].map(Option::as_deref))
}

fn company_numbers(order: &Order) -> [Option<&str>; 3] {
    let business = order.customer.as_ref().and_then(|customer| customer.business.as_ref());
    business.map_or([None; 3], |business| {
        [&business.registration_number, &business.tax_number, &business.vat_number].map(Option::as_deref)
    })
}
