//! Expresses a refund as an order of what is credited, with prices including tax.
//!
//! It has the lines that the refund names. The remainder is spread over what earlier refunds have
//! left of the order, with one line per tax rate.

use std::collections::BTreeMap;

use model::ledger::Balance;
use model::money::{Currency, sum};
use model::order::{LineKind, Order, OrderLine, Tax, Totals};
use model::refund::{Refund, RefundedLine};
use model::tolerance;
use rust_decimal::Decimal;

use super::line_taxes;
use super::price::{amount, leaves_taxes_to_the_erp, rounded, tax};
use super::{Failure, Outgoing};

/// Bounds the work of spreading: every earlier refund has a line per tax.
const MAX_TAXES: usize = 20;

/// The credit note for a refund.
pub struct CreditNote {
    /// Our id of the refund.
    pub refund_id: String,
    /// The refund, as far as it is a credit.
    pub refund: Refund,
    /// What is credited. A line that the refund names keeps its `lineId`, and has the quantity
    /// returned, or 1 if only money is.
    pub order: Order,
}

/// Whether the refund of a message only returns an overpayment, and so gets no credit note.
#[must_use]
pub fn only_repays(delivery: &Outgoing) -> bool {
    delivery
        .content
        .refund
        .as_ref()
        .is_some_and(|credit| credit.amount.is_zero())
}

/// Builds the credit note from a refund message, which includes the order and earlier refunds.
pub fn read(delivery: &Outgoing) -> Result<CreditNote, Failure> {
    let content = &delivery.content;
    let unreadable = || Failure::Conflict("the stored message has no readable refund".to_owned());
    let refund = content.refund.clone().ok_or_else(unreadable)?;
    let refund_id = content.refund_id.clone().ok_or_else(unreadable)?;
    let earlier = content.earlier_refunds.clone().ok_or_else(unreadable)?;
    let order = credited_order(&refund, &earlier, &delivery.order()?)?;
    Ok(CreditNote {
        refund_id,
        refund,
        order,
    })
}

/// The line total including tax.
fn gross(line: &OrderLine, order: &Order) -> Option<Decimal> {
    let on_top = if order.prices_include_tax {
        Decimal::ZERO
    } else {
        tax(line, false)?
    };
    amount(line)?.checked_add(on_top)
}

/// What a refund credits of an order with restated taxes, after the `earlier` credits.
pub fn credited_order(
    refund: &Refund,
    earlier: &[Refund],
    order: &Order,
) -> Result<Order, Failure> {
    if leaves_taxes_to_the_erp(order)? {
        let text = "the order has no tax data, so the refund's tax is unknown; create the credit note in the ERP";
        return Err(Failure::Conflict(text.to_owned()));
    }
    if by_tax(order.items.iter().map(|line| (line, Decimal::ONE))).len() > MAX_TAXES {
        let text = format!(
            "the order has more than {MAX_TAXES} different taxes; create the credit note in the ERP"
        );
        return Err(Failure::Conflict(text));
    }
    let mut credited = Vec::new();
    for earlier in earlier.iter().filter(|earlier| !earlier.amount.is_zero()) {
        credited.extend(lines(earlier, order, &credited));
    }
    let items = lines(refund, order, &credited);
    if total(&items) != refund.amount {
        let text = "the order has no prices, so the refund's tax is unknown; create the credit note in the ERP";
        return Err(Failure::Conflict(text.to_owned()));
    }
    Ok(Order {
        items,
        prices_include_tax: true,
        totals: Some(Totals {
            gross: Some(refund.amount),
            net: None,
            tax: None,
            rounding: None,
        }),
        placed_at: refund.refunded_at,
        note: Some(note(refund)),
        payment: None,
        ..order.clone()
    })
}

fn total(lines: &[OrderLine]) -> Decimal {
    lines.iter().filter_map(|line| line.total).sum()
}

/// The lines of a credit note. `credited` are those of earlier credit notes.
fn lines(refund: &Refund, order: &Order, credited: &[OrderLine]) -> Vec<OrderLine> {
    let digits = Currency::from_code(&order.currency).map_or(2, Currency::minor_digits);
    let mut items: Vec<OrderLine> = refund
        .items
        .iter()
        .flat_map(|named| named_lines(named, order, digits))
        .collect();
    let rest = refund.amount - total(&items);

    // A few cents come from the shop's rounding, and go to the first line.
    let is_rounding = rest.abs() <= tolerance::lines_of_refund(order.minor_unit());
    if is_rounding && let Some(first) = items.first_mut() {
        first.total = first.total.map(|total| total + rest);
        return items;
    }
    let sold = order
        .items
        .iter()
        .map(|line| (line, gross(line, order).unwrap_or_default()));
    let open = by_tax(
        sold.chain(
            credited
                .iter()
                .chain(&items)
                .map(|line| (line, -line.total.unwrap_or_default())),
        ),
    );
    let card = open
        .iter()
        .find(|(line, paid)| line.kind == LineKind::GiftCard && *paid <= rest);
    let balance = Balance {
        total: order.gross(),
        refunded: total(credited) + refund.amount,
        ..Balance::default()
    };
    let shares = match card {
        // The named goods cost more than the refund: a gift card paid the difference.
        Some((card, _)) if rest < Decimal::ZERO => vec![(*card, rest)],
        // The final refund reverses the whole sale, including tax and gift cards.
        _ if balance.is_fully_refunded() && !open.is_empty() => open,
        // The shop keeps part of the price of the named goods.
        _ if rest < Decimal::ZERO => spread(
            rest,
            by_tax(
                items
                    .iter()
                    .map(|line| (line, line.total.unwrap_or_default())),
            ),
        ),
        _ => spread(rest, open),
    };
    let name = format!(
        "Refund {}",
        order.external_order_number.as_deref().unwrap_or_default()
    );
    let line = |(line, part): Part<'_>| {
        let keeps_own_name = line.kind == LineKind::GiftCard;
        let own = if keeps_own_name {
            line.name.as_deref()
        } else {
            None
        };
        credit_line(
            line,
            own.unwrap_or(name.trim_end()).to_owned(),
            rounded(part, digits),
        )
    };
    let mut more: Vec<OrderLine> = shares.into_iter().map(line).collect();
    // The largest line absorbs the rounding error.
    let remainder = rest - total(&more);
    if let Some(largest) = more.iter_mut().max_by_key(|line| line.total) {
        largest.total = largest.total.map(|total| total + remainder);
    }
    items.extend(
        more.into_iter()
            .filter(|line| line.total != Some(Decimal::ZERO)),
    );
    items
}

/// The credit for a line that the refund names, divided like the line if that has several rates.
/// A line without a price yields none.
fn named_lines(
    RefundedLine {
        line_id,
        qty,
        amount,
    }: &RefundedLine,
    order: &Order,
    digits: u32,
) -> Vec<OrderLine> {
    let sold = line_taxes::parts(order, line_id);
    let whole = sum(sold.iter().map(|line| gross(line, order)));
    let by_quantity = || whole?.checked_mul(*qty)?.checked_div(sold.first()?.qty);
    let Some(amount) = amount
        .or_else(by_quantity)
        .map(|amount| rounded(amount, digits))
    else {
        return Vec::new();
    };
    let mut lines = Vec::new();
    let mut rest = amount;
    for (index, line) in sold.iter().enumerate() {
        let share = || gross(line, order)?.checked_div(whole?)?.checked_mul(amount);
        let share = if index + 1 == sold.len() {
            rest
        } else {
            rounded(share().unwrap_or_default(), digits)
        };
        rest -= share;
        let name = line
            .name
            .as_deref()
            .or(line.sku.as_deref())
            .unwrap_or(line.kind.as_str());
        let mut credit = OrderLine {
            line_id: line.line_id.clone(),
            ..credit_line(line, name.to_owned(), share)
        };
        if !qty.is_zero() {
            (credit.qty, credit.unit) = (*qty, line.unit.clone());
        }
        lines.extend((!share.is_zero()).then_some(credit));
    }
    lines
}

/// A line that credits `amount`, with the product and taxes of an order line.
fn credit_line(line: &OrderLine, name: String, amount: Decimal) -> OrderLine {
    let taxes = line
        .taxes
        .iter()
        .map(|tax| Tax {
            amount: None,
            ..tax.clone()
        })
        .collect();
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

/// An order line that supplies product and taxes, and a gross amount.
type Part<'a> = (&'a OrderLine, Decimal);

/// Sums amounts by tax rates. Gift cards stay separate, because they are payments and not sales.
fn by_tax<'a>(amounts: impl Iterator<Item = Part<'a>>) -> Vec<Part<'a>> {
    let mut parts = BTreeMap::new();
    // A free line must not stand for the others: as a part of a bundle, it may have no product.
    for (line, amount) in amounts.filter(|(_, amount)| !amount.is_zero()) {
        let rates: Vec<Option<Decimal>> = line.taxes.iter().map(|tax| tax.rate).collect();
        parts
            .entry((line.kind == LineKind::GiftCard, rates))
            .or_insert((line, Decimal::ZERO))
            .1 += amount;
    }
    parts
        .into_values()
        .filter(|(_, amount)| !amount.is_zero())
        .collect()
}

/// Spreads an amount proportionally over the positive parts.
fn spread(amount: Decimal, mut parts: Vec<Part<'_>>) -> Vec<Part<'_>> {
    parts.retain(|(_, cost)| *cost > Decimal::ZERO);
    let whole: Decimal = parts.iter().map(|(_, cost)| *cost).sum();
    parts
        .into_iter()
        .map(|(line, cost)| (line, cost / whole * amount))
        .collect()
}

/// The reference of a refund in an ERP that stores it among orders. It cannot collide with an
/// order's, which has a slash or no colon.
#[must_use]
pub fn reference(refund_id: &str) -> String {
    format!("refund:{refund_id}")
}

/// The credit note's text: the reason, and the shop's id of the refund.
fn note(refund: &Refund) -> String {
    let named = refund
        .external_refund_id
        .as_ref()
        .map(|id| format!("Refund in the shop: {id}"));
    [refund.reason.clone(), named]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join("\n")
}

#[cfg(test)]
mod tests {
    use model::body::Body;
    use model::json;
    use model::order::Order;
    use model::refund::Refund;

    use super::credited_order;
    use crate::erp::line_taxes::restated;

    const ORDER: &str = r#"{"customerId":"c","currency":"EUR","externalOrderNumber":"7","pricesIncludeTax":false,"items":[
        {"lineId":"a","sku":"TEE","name":"T-shirt","qty":3,"total":"30","taxes":[{"rate":19,"amount":"5.70"}]},
        {"lineId":"b","sku":"BOOK","qty":1,"total":"10","taxes":[{"rate":7}]},
        {"lineId":"s","kind":"shipping","name":"DHL","qty":1,"total":"5","taxes":[{"rate":19}]}],"totals":{"gross":"52.35"}}"#;

    const WITH_CARD: &str = r#"{"customerId":"c","currency":"EUR","pricesIncludeTax":true,"items":[
        {"lineId":"a","sku":"TEE","qty":2,"total":"39.80","taxes":[{"rate":19}]},
        {"kind":"gift_card","name":"Card","qty":1,"total":"-15"}],"totals":{"gross":"24.80"}}"#;

    /// The credit note of the last of these `(amount, items)` refunds, one string per line.
    fn lines(order: &str, refunds: &[(&str, &str)]) -> Vec<String> {
        let refund = |(amount, items): &(&str, &str)| {
            let text = format!(
                r#"{{"orderId":"o","currency":"EUR","amount":"{amount}","items":[{items}]}}"#
            );
            Refund::parse(&json::parse(text.as_bytes()).expect("JSON")).expect("it is a refund")
        };
        let refunds: Vec<Refund> = refunds.iter().map(refund).collect();
        let (last, earlier) = refunds.split_last().expect("there is one");
        let order =
            Order::read(&json::parse(order.as_bytes()).expect("JSON")).expect("it is an order");
        let text = |line: model::order::OrderLine| {
            let pieces = line
                .line_id
                .map(|_| format!("{} × ", line.qty))
                .unwrap_or_default();
            let rate = line
                .taxes
                .first()
                .and_then(|tax| tax.rate)
                .unwrap_or_default();
            format!(
                "{pieces}{}: {} at {rate}",
                line.name.unwrap_or_default(),
                line.total.unwrap_or_default().normalize()
            )
        };
        credited_order(last, earlier, &restated(order))
            .expect("it can be mapped")
            .items
            .into_iter()
            .map(text)
            .collect()
    }

    #[test]
    fn a_credit_note_has_the_taxes_of_the_sale() {
        let book = r#"{"lineId":"b","qty":1}"#;
        assert_eq!(
            lines(ORDER, &[("52.35", "")]),
            ["Refund 7: 10.7 at 7", "Refund 7: 41.65 at 19"]
        );
        assert_eq!(
            lines(ORDER, &[("10", "")]),
            ["Refund 7: 2.04 at 7", "Refund 7: 7.96 at 19"]
        );
        assert_eq!(
            lines(ORDER, &[("11.90", r#"{"lineId":"a","qty":1}"#)]),
            ["1 × T-shirt: 11.9 at 19"]
        );
        // Shipping only, with a cent of rounding by the shop.
        assert_eq!(
            lines(ORDER, &[("5.96", r#"{"lineId":"s","qty":1}"#)]),
            ["1 × DHL: 5.96 at 19"]
        );
        assert_eq!(
            lines(ORDER, &[("8.70", book)]),
            ["1 × BOOK: 10.7 at 7", "Refund 7: -2 at 7"]
        );
        // The book's tax is refunded only once.
        assert_eq!(
            lines(ORDER, &[("15.70", book)]),
            ["1 × BOOK: 10.7 at 7", "Refund 7: 5 at 19"]
        );
        assert_eq!(
            lines(ORDER, &[("10.70", book), ("41.65", "")]),
            ["Refund 7: 41.65 at 19"]
        );
    }

    #[test]
    fn a_gift_card_does_not_reduce_the_refunded_tax() {
        let card = "Card: -15 at 0";
        assert_eq!(
            lines(WITH_CARD, &[("24.80", "")]),
            ["Refund: 39.8 at 19", card]
        );
        assert_eq!(
            lines(WITH_CARD, &[("24.80", r#"{"lineId":"a","qty":2}"#)]),
            ["2 × TEE: 39.8 at 19", card]
        );
        assert_eq!(lines(WITH_CARD, &[("5", "")]), ["Refund: 5 at 19"]);
        assert_eq!(
            lines(WITH_CARD, &[("5", ""), ("19.80", "")]),
            ["Refund: 34.8 at 19", card]
        );
    }

    #[test]
    fn shipping_at_two_rates_is_refunded_at_both() {
        let order = ORDER.replace(
            r#""5","taxes":[{"rate":19}]"#,
            r#""5","taxes":[{"rate":19,"amount":"0.63"},{"rate":7,"amount":"0.12"}]"#,
        );
        let shipping = r#"{"lineId":"s","qty":0,"amount":"5.75"}"#;
        assert_eq!(
            lines(&order, &[("5.75", shipping)]),
            ["1 × DHL: 3.95 at 19", "DHL: 1.8 at 7"]
        );
    }
}
