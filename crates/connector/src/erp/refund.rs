//! Expresses a refund as an order of what is credited, with prices including tax.
//!
//! It has the lines that the refund names. The remainder is spread over what earlier refunds have
//! left of the order, with one line per tax rate. [`ledger::tax`] decides the amounts.

use ledger::tax::{self, CreditedPart, MAX_TAXES};
use model::order::{LineKind, Order, OrderLine, Tax, Totals};
use model::refund::Refund;
use rust_decimal::Decimal;

use super::price::leaves_taxes_to_the_erp;
use super::{Failure, Outgoing};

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
///
/// This is for a connector whose credit notes are not checked before they are posted. It therefore
/// fails if the shop states another tax than the credit note would have.
pub fn read(delivery: &Outgoing) -> Result<CreditNote, Failure> {
    let content = &delivery.content;
    let unreadable = || Failure::Conflict("the stored message has no readable refund".to_owned());
    let refund = content.refund.clone().ok_or_else(unreadable)?;
    let refund_id = content.refund_id.clone().ok_or_else(unreadable)?;
    let earlier = content.earlier_refunds.clone().ok_or_else(unreadable)?;
    let sold = delivery.order()?;

    if !tax::is_as_implied(&refund, &earlier, &sold) {
        let text = "the refund's tax doesn't match its lines; create the credit note in the ERP";
        return Err(Failure::Conflict(text.to_owned()));
    }

    let order = credited_order(&refund, &earlier, &sold)?;
    Ok(CreditNote {
        refund_id,
        refund,
        order,
    })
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
    if tax::has_too_many_taxes(order) {
        let text = format!(
            "the order has more than {MAX_TAXES} different taxes; create the credit note in the ERP"
        );
        return Err(Failure::Conflict(text));
    }

    let parts = tax::parts_of_credit(refund, earlier, order);
    if parts.iter().map(|part| part.amount).sum::<Decimal>() != refund.amount {
        let text = "the order has no prices, so the refund's tax is unknown; create the credit note in the ERP";
        return Err(Failure::Conflict(text.to_owned()));
    }

    Ok(Order {
        items: parts.iter().map(|part| line_of(part, order)).collect(),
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

/// The line of a credit note for one part of its credit.
fn line_of(part: &CreditedPart<'_>, order: &Order) -> OrderLine {
    let sold = part.line;
    let Some(qty) = part.named_qty else {
        return credit_line(sold, name_of_spread_part(sold, order), part.amount);
    };

    let name = sold.name.as_deref().or(sold.sku.as_deref());
    let name = name.unwrap_or(sold.kind.as_str()).to_owned();
    let mut credit = credit_line(sold, name, part.amount);
    credit.line_id.clone_from(&sold.line_id);

    if !qty.is_zero() {
        credit.qty = qty;
        credit.unit.clone_from(&sold.unit);
    }
    credit
}

/// A part that was spread stands for all lines with its taxes, so it is named after the refund.
/// Only a gift card keeps its own name.
fn name_of_spread_part(sold: &OrderLine, order: &Order) -> String {
    if sold.kind == LineKind::GiftCard
        && let Some(name) = &sold.name
    {
        return name.clone();
    }

    let number = order.external_order_number.as_deref().unwrap_or_default();
    format!("Refund {number}").trim_end().to_owned()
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
    use insta::assert_snapshot;
    use ledger::tax::restated;
    use model::body::Body;
    use model::json;
    use model::order::Order;
    use model::refund::Refund;

    use super::credited_order;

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
            let pieces = line.line_id.map_or_default(|_| format!("{} × ", line.qty));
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
        assert_snapshot!(lines(ORDER, &[("52.35", "")]).join("; "), @"Refund 7: 10.7 at 7; Refund 7: 41.65 at 19");
        assert_snapshot!(lines(ORDER, &[("10", "")]).join("; "), @"Refund 7: 2.04 at 7; Refund 7: 7.96 at 19");
        assert_snapshot!(lines(ORDER, &[("11.90", r#"{"lineId":"a","qty":1}"#)]).join("; "), @"1 × T-shirt: 11.9 at 19");
        // Shipping only, with a cent of rounding by the shop.
        assert_snapshot!(lines(ORDER, &[("5.96", r#"{"lineId":"s","qty":1}"#)]).join("; "), @"1 × DHL: 5.96 at 19");
        assert_snapshot!(lines(ORDER, &[("8.70", book)]).join("; "), @"1 × BOOK: 10.7 at 7; Refund 7: -2 at 7");
        // The book's tax is refunded only once.
        assert_snapshot!(lines(ORDER, &[("15.70", book)]).join("; "), @"1 × BOOK: 10.7 at 7; Refund 7: 5 at 19");
        assert_snapshot!(lines(ORDER, &[("10.70", book), ("41.65", "")]).join("; "), @"Refund 7: 41.65 at 19");
    }

    #[test]
    fn a_gift_card_does_not_reduce_the_refunded_tax() {
        assert_snapshot!(lines(WITH_CARD, &[("24.80", "")]).join("; "), @"Refund: 39.8 at 19; Card: -15 at 0");
        assert_snapshot!(lines(WITH_CARD, &[("24.80", r#"{"lineId":"a","qty":2}"#)]).join("; "), @"2 × TEE: 39.8 at 19; Card: -15 at 0");
        assert_snapshot!(lines(WITH_CARD, &[("5", "")]).join("; "), @"Refund: 5 at 19");
        assert_snapshot!(lines(WITH_CARD, &[("5", ""), ("19.80", "")]).join("; "), @"Refund: 34.8 at 19; Card: -15 at 0");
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
