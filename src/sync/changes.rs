//! What a shop has changed of an order, in words for people. Only that counts which makes the ERP do something else: a guest who
//! opens an account, another way to pay, a number given later or a plugin's note leave the goods, the money and the address as they
//! are.

use rust_decimal::Decimal;

use crate::money::Currency;
use crate::order::{Address, LineKind, Order, OrderLine};
use crate::shop::woocommerce::plain;

/// What is new in an order, a part of a sentence for each; nothing where the ERP would do the same. `is_read_alike`: both were read by
/// this version. An older one read fewer numbers of a firm, and no pick-up point: then their absence says nothing.
pub(super) fn between(known: &Order, now: &Order, is_read_alike: bool) -> Vec<String> {
    let mut changes = Vec::new();
    let of_now = |line: &OrderLine| now.items.iter().find(|other| is_same_line(line, other));
    for line in &known.items {
        match of_now(line) {
            Some(other) => changes.extend(of_line(line, other, is_read_alike)),
            None => changes.push(format!("{} is gone", name(line))),
        }
    }
    let added = now.items.iter().filter(|line| !known.items.iter().any(|other| is_same_line(other, line)));
    changes.extend(added.map(|line| format!("{} of {} is new", line.qty.normalize(), name(line))));
    if let (Some(before), Some(after)) = (known.gross(), now.gross())
        && (before != after || known.currency != now.currency)
    {
        let written = |amount: Decimal, code: &str| {
            Currency::from_code(code).map_or_else(|| amount.to_string(), |currency| currency.written(amount))
        };
        let (before, after) = (written(before, &known.currency), written(after, &now.currency));
        changes.push(format!("the customer pays {after} instead of {before}"));
    }
    let customer = |order: &Order| {
        let customer = order.customer.as_ref()?;
        let texts = [&customer.first_name, &customer.last_name, &customer.email, &customer.phone];
        Some(texts.map(|text| text.as_deref().map(words)))
    };
    let business = |order: &Order| {
        let business = order.customer.as_ref().and_then(|customer| customer.business.as_ref());
        let point = order.shipping_address.as_ref().and_then(|address| address.pickup_point_id.clone());
        let texts = business.map(|business| {
            let numbers = [&business.registration_number, &business.tax_number, &business.vat_number];
            numbers.map(|text| text.as_deref().map(words))
        });
        let [registration, tax, vat] = texts.unwrap_or_default();
        ([registration, tax, vat], point)
    };
    let is_new =
        |before: &Option<String>, after: &Option<String>| before != after && (is_read_alike || before.is_some());
    let ((numbers, point), (new_numbers, new_point)) = (business(known), business(now));
    let note = |order: &Order| order.note.as_deref().map(words);
    let others = [
        (
            address(known.shipping_address.as_ref()) != address(now.shipping_address.as_ref()),
            "the address where the goods go",
        ),
        (
            address(known.billing_address.as_ref()) != address(now.billing_address.as_ref()),
            "the address of the invoice",
        ),
        (customer(known) != customer(now), "the name, e-mail address or telephone of the customer"),
        (numbers.iter().zip(&new_numbers).any(|(one, other)| is_new(one, other)), "the numbers of the firm"),
        (is_new(&point, &new_point), "the pick-up point"),
        (note(known) != note(now), "the customer's note"),
    ];
    changes.extend(others.into_iter().filter(|(is_new, _)| *is_new).map(|(_, what)| what.to_owned()));
    changes
}

fn is_same_line(one: &OrderLine, other: &OrderLine) -> bool {
    one.line_id == other.line_id && (one.line_id.is_some() || one.name == other.name)
}

/// What is new in a line. What a plugin adds to the choices of the customer is for the shop; a choice that is another one is not.
fn of_line(known: &OrderLine, now: &OrderLine, is_read_alike: bool) -> Vec<String> {
    let mut changes = Vec::new();
    // Version 0.1.0 read the rest after a deposit as goods.
    if known.qty != now.qty && (is_read_alike || known.kind == now.kind) {
        changes.push(format!("{} of {} instead of {}", now.qty.normalize(), name(now), known.qty.normalize()));
    }
    if known.total != now.total && known.qty == now.qty {
        changes.push(format!("the price of {}", name(now)));
    }
    if now.kind == LineKind::Shipping && name(known) != name(now) {
        changes.push(format!("it goes by {} instead of {}", name(now), name(known)));
    }
    if known.kind != now.kind && is_read_alike {
        changes.push(format!("{} is a {} now", name(now), now.kind.as_str()));
    }
    // The shop tells no SKU any more when a product has left its catalogue.
    if now.sku.is_some() && known.sku.as_deref().map(words) != now.sku.as_deref().map(words) {
        changes.push(format!("the article of {}", name(now)));
    }
    let is_kept = |chosen: &crate::order::Attribute| {
        now.attributes
            .iter()
            .any(|other| (words(&other.name), words(&other.value)) == (words(&chosen.name), words(&chosen.value)))
    };
    if now.kind == LineKind::Product && !known.attributes.iter().all(is_kept) {
        changes.push(format!("what the customer chose for {}", name(now)));
    }
    changes
}

fn name(line: &OrderLine) -> String {
    let name = line.name.as_deref().or(line.sku.as_deref());
    name.map_or_else(|| line.kind.as_str().to_owned(), |name| format!("'{}'", words(name)))
}

fn address(of: Option<&Address>) -> Option<Vec<String>> {
    let of = of?;
    let parts = [&of.first_name, &of.last_name, &of.company, &of.city, &of.postal_code, &of.region, &of.country];
    let parts = parts.into_iter().map(|part| part.as_deref().map(words).unwrap_or_default());
    Some(parts.chain(of.lines.iter().map(|line| words(line))).collect())
}

/// A text without markup: orders that an older version took still have it.
fn words(text: &str) -> String {
    plain(text).into_owned()
}
