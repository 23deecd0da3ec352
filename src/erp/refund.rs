//! A refund as an ERP writes it down: as an order of what is given back. Its prices include tax, and its lines are those that the refund
//! names; what it does not say of lines is spread over the order, one line for each tax.

use std::collections::BTreeMap;

use rust_decimal::Decimal;

use super::price::{amount, leaves_taxes_to_the_erp, rounded, tax};
use super::{Delivery, Failure};
use crate::body::Body;
use crate::money::Currency;
use crate::order::{Order, OrderLine, Tax, Totals};
use crate::refund::{Refund, RefundedLine};

/// The credit note that an ERP is to write for a refund.
pub(super) struct CreditNote {
    /// Our name of it.
    pub(super) refund_id: String,
    /// What was sent of it.
    pub(super) refund: Refund,
    /// What is given back.
    pub(super) order: Order,
}

/// Reads the refund of a message. The message holds the order, too.
pub(super) fn read(delivery: &Delivery) -> Result<CreditNote, Failure> {
    let told = delivery.document.get("refund");
    let unreadable = || Failure::Conflict("the stored message has no refund that can be read".to_owned());
    let refund = told.and_then(Refund::read).ok_or_else(unreadable)?;
    let refund_id = told.and_then(|told| told.text("refundId")).ok_or_else(unreadable)?.to_owned();
    let order = given_back(&refund, &delivery.order()?)?;
    Ok(CreditNote { refund_id, refund, order })
}

/// What a line cost, tax included.
fn gross(line: &OrderLine, order: &Order) -> Option<Decimal> {
    let on_top = if order.prices_include_tax { Decimal::ZERO } else { tax(line, false)? };
    amount(line)?.checked_add(on_top)
}

/// The order of what is given back.
fn given_back(refund: &Refund, order: &Order) -> Result<Order, Failure> {
    if leaves_taxes_to_the_erp(order)? {
        let text =
            "the order tells no taxes, and so nobody knows those of its refund; write the credit note in the ERP";
        return Err(Failure::Conflict(text.to_owned()));
    }
    let digits = Currency::from_code(&order.currency).map_or(2, Currency::minor_digits);
    let mut items = Vec::new();
    for RefundedLine { line_id, qty, amount } in &refund.items {
        let Some(line) = order.items.iter().find(|line| line.line_id.as_ref() == Some(line_id)) else { continue };
        let part = || gross(line, order)?.checked_mul(*qty)?.checked_div(line.qty);
        let name = line.name.as_deref().or(line.sku.as_deref()).unwrap_or(line.kind.as_str());
        let text = format!("{} × {name}", qty.normalize());
        // A line without a price has cost nothing that is known; what is left is spread below.
        if let Some(amount) = amount.or_else(part).map(|amount| rounded(amount, digits)).filter(|it| !it.is_zero()) {
            items.push(back(line, text, amount));
        }
    }
    let named: Decimal = items.iter().filter_map(|line: &OrderLine| line.total).sum();
    let rest = refund.amount - named;
    match items.first_mut() {
        // A cent or two that the shop has rounded.
        Some(first) if rest.abs() <= Decimal::new(5, digits) => first.total = first.total.map(|total| total + rest),
        _ => items.extend(spread(rest, order, digits)?),
    }
    Ok(Order {
        items,
        prices_include_tax: true,
        totals: Some(Totals { gross: Some(refund.amount), net: None, tax: None, rounding: None }),
        placed_at: refund.refunded_at.or(order.placed_at),
        note: Some(words(refund)),
        payment: None,
        ..order.clone()
    })
}

/// A line that gives an amount back, with the product and the taxes of a line of the order.
fn back(line: &OrderLine, name: String, amount: Decimal) -> OrderLine {
    let taxes = line.taxes.iter().map(|tax| Tax { amount: None, ..tax.clone() }).collect();
    OrderLine {
        line_id: None,
        parent_line_id: None,
        name: Some(name),
        qty: Decimal::ONE,
        unit: "C62".to_owned(),
        price_base_qty: Decimal::ONE,
        unit_price: None,
        total: Some(amount),
        taxes,
        attributes: Vec::new(),
        ..line.clone()
    }
}

/// An amount for the order as a whole: for each tax its part of what the order cost.
fn spread(amount: Decimal, order: &Order, digits: u32) -> Result<Vec<OrderLine>, Failure> {
    let mut parts = BTreeMap::<Vec<Option<Decimal>>, (Decimal, &OrderLine)>::new();
    for line in &order.items {
        let rates = line.taxes.iter().map(|tax| tax.rate.map(|rate| rate.normalize())).collect();
        parts.entry(rates).or_insert((Decimal::ZERO, line)).0 += gross(line, order).unwrap_or_default();
    }
    parts.retain(|_, (cost, _)| *cost > Decimal::ZERO);
    let whole: Decimal = parts.values().map(|(cost, _)| *cost).sum();
    let number = order.external_order_number.as_deref().unwrap_or_default();
    let (mut left, mut lines, count) = (amount, Vec::new(), parts.len());
    for (place, (cost, line)) in (1..).zip(parts.into_values()) {
        // The last has what is left, so that nothing is lost to rounding.
        let part = if place == count { left } else { rounded(amount * cost / whole, digits) };
        left -= part;
        lines.push(back(line, format!("Refund {number}").trim_end().to_owned(), part));
    }
    if lines.is_empty() {
        let text =
            "the order tells no prices, so that nobody knows the tax of its refund; write the credit note in the ERP";
        return Err(Failure::Conflict(text.to_owned()));
    }
    Ok(lines)
}

/// The reference of a refund in an ERP that keeps it beside orders. No order has such a name: theirs have a slash, or no colon.
pub(super) fn reference(refund_id: &str) -> String {
    format!("refund:{refund_id}")
}

/// What people read of a refund: why, and the shop's name of it.
fn words(refund: &Refund) -> String {
    let named = refund.external_refund_id.as_ref().map(|id| format!("Refund in the shop: {id}"));
    [refund.reason.clone(), named].into_iter().flatten().collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::given_back;
    use crate::body::Body;
    use crate::json;
    use crate::order::Order;
    use crate::refund::Refund;

    const ORDER: &str = r#"{"customerId":"c","currency":"EUR","externalOrderNumber":"7","pricesIncludeTax":false,"items":[
        {"lineId":"a","sku":"TEE","name":"T-shirt","qty":3,"total":"30","taxes":[{"rate":19,"amount":"5.70"}]},
        {"lineId":"b","sku":"BOOK","qty":1,"total":"10","taxes":[{"rate":7}]},
        {"lineId":"s","kind":"shipping","name":"DHL","qty":1,"total":"5","taxes":[{"rate":19}]}],"totals":{"gross":"52.35"}}"#;

    /// What is given back: the text, the amount and the rate of each line.
    fn lines(refund: &str) -> Vec<(String, String, String)> {
        let refund = format!(r#"{{"orderId":"o","currency":"EUR",{refund}}}"#);
        let refund = Refund::parse(&json::parse(refund.as_bytes()).expect("JSON")).expect("it is a refund");
        let order = Order::read(&json::parse(ORDER.as_bytes()).expect("JSON")).expect("it is an order");
        let back = given_back(&refund, &order).expect("it can be said");
        assert_eq!(back.items.iter().filter_map(|line| line.total).sum::<rust_decimal::Decimal>(), refund.amount);
        let text = |line: &crate::order::OrderLine| {
            let rate = line.taxes[0].rate.map(|rate| rate.to_string());
            (
                line.name.clone().unwrap_or_default(),
                line.total.unwrap_or_default().normalize().to_string(),
                rate.unwrap_or_default(),
            )
        };
        back.items.iter().map(text).collect()
    }

    #[test]
    fn what_is_given_back_has_the_taxes_of_what_was_sold() {
        let line = |name: &str, amount: &str, rate: &str| (name.to_owned(), amount.to_owned(), rate.to_owned());
        let whole = [line("Refund 7", "10.7", "7"), line("Refund 7", "41.65", "19")];
        assert_eq!(lines(r#""amount":"52.35""#), whole);
        assert_eq!(lines(r#""amount":"10""#), [line("Refund 7", "2.04", "7"), line("Refund 7", "7.96", "19")]);
        assert_eq!(lines(r#""amount":"11.90","items":[{"lineId":"a","qty":1}]"#), [line("1 × T-shirt", "11.9", "19")]);
        // Of shipping alone, and a cent that the shop has rounded.
        assert_eq!(lines(r#""amount":"5.96","items":[{"lineId":"s","qty":1}]"#), [line("1 × DHL", "5.96", "19")]);
        let more = [line("1 × BOOK", "4", "7"), line("Refund 7", "1.23", "7"), line("Refund 7", "4.77", "19")];
        assert_eq!(lines(r#""amount":"10","items":[{"lineId":"b","qty":1,"amount":"4.00"}]"#), more);
    }
}
