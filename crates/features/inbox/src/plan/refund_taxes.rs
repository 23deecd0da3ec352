//! The tax figures of a shop's refund, by rate.
//!
//! A shop states the tax of each refunded line, and the order says at which rate that line was
//! taxed. A refund without lines has no tax in the shop, and so gets no figures.

use std::collections::BTreeMap;

use connector::shop::{ShopRefund, ShopRefundLine};
use ledger::{tax, tolerance};
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

/// Each rate with the tax that the shop states for it, which can be zero. Empty if the shop's
/// figures say nothing about the refund as a whole.
pub(super) fn by_rate(refund: &ShopRefund, order: &Order) -> BTreeMap<Decimal, Decimal> {
    let mut taxes = BTreeMap::new();
    let mut has_unusual_tax = false;

    for refunded in &refund.lines {
        let Some(sold) = order.line(&refunded.line_id) else {
            return BTreeMap::new();
        };
        let Some(shares) = divide(refunded.tax, sold, order) else {
            return BTreeMap::new();
        };

        has_unusual_tax |= !is_taxed_as_sold(refunded, sold, order);
        for (rate, amount) in shares {
            *taxes.entry(rate).or_default() += amount;
        }
    }

    // The shop states no tax for what the refund has beyond its lines, so the figures are
    // incomplete. They are sent all the same if a line's own tax calls for a person.
    let of_lines: Decimal = refund.lines.iter().map(|line| line.amount).sum();
    let has_rest =
        (refund.amount - of_lines).abs() > tolerance::lines_of_refund(order.minor_unit());
    if has_rest && !has_unusual_tax {
        return BTreeMap::new();
    }

    taxes
}

/// Divides the tax of a refunded line among the rates of the line that was sold, in the proportion
/// of their amounts. `None` if that line has no rate for the tax.
fn divide(refunded: Decimal, sold: &OrderLine, order: &Order) -> Option<Vec<(Decimal, Decimal)>> {
    let mut charged = Vec::new();
    for tax in &sold.taxes {
        let amount = tax.amount?;
        if amount > Decimal::ZERO {
            charged.push((tax.rate?, amount));
        }
    }

    let Some(((last_rate, _), others)) = charged.split_last() else {
        return refunded.is_zero().then(Vec::new);
    };
    let whole: Decimal = charged.iter().map(|(_, amount)| *amount).sum();

    let mut shares = Vec::new();
    let mut rest = refunded;
    for (rate, amount) in others {
        let share = tax::rounded(amount / whole * refunded, order.minor_digits()).min(rest);
        shares.push((*rate, share));
        rest -= share;
    }
    shares.push((*last_rate, rest));

    Some(shares)
}

/// Whether the same share of a refunded line is tax as of the line that was sold.
fn is_taxed_as_sold(refunded: &ShopRefundLine, sold: &OrderLine, order: &Order) -> bool {
    let share_of_tax = || {
        let tax = tax::line_tax(sold, order.prices_include_tax)?;
        tax.checked_div(order.price_of(sold, sold.qty)?)
    };
    let Some(usual) = share_of_tax().and_then(|share| share.checked_mul(refunded.amount)) else {
        return true;
    };

    (refunded.tax - usual).abs() <= tolerance::tax_of_sale(order.minor_unit(), 1)
}

#[cfg(test)]
mod tests {
    use model::body::Body;

    use super::*;

    const ORDER: &str = r#"{"customerId":"c","currency":"EUR","items":[
        {"lineId":"mug","sku":"MUG","qty":2,"total":"20","taxes":[{"rate":19,"amount":"3.80"}]},
        {"lineId":"tea","sku":"TEA","qty":1,"total":"100","taxes":[{"rate":9,"amount":"9"},{"rate":9,"amount":"9"}]},
        {"lineId":"free","sku":"FREE","qty":1,"total":"10"},
        {"lineId":"post","kind":"shipping","qty":1,"total":"5","taxes":[{"rate":19,"amount":"0.63"},{"rate":7,"amount":"0.12"}]}]}"#;

    /// Reads `mug 11.90 1.90`: a line, its refunded amount, and the tax in that.
    fn line(text: &str) -> ShopRefundLine {
        let words: Vec<&str> = text.split(' ').collect();
        ShopRefundLine {
            line_id: words[0].to_owned(),
            qty: Decimal::ZERO,
            amount: words[1].parse().unwrap(),
            tax: words[2].parse().unwrap(),
        }
    }

    #[test]
    fn the_tax_of_each_line_gets_the_rate_at_which_it_was_sold() {
        let order = Order::read(&model::json::parse(ORDER.as_bytes()).unwrap()).unwrap();

        for (amount, lines, expected) in [
            ("11.90", "mug 11.90 1.90", "19:1.90"),
            ("17.65", "mug 11.90 1.90, post 5.75 0.75", "7:0.12 19:2.53"),
            ("118", "tea 118 18", "9:18.00"),
            // Only the tax, or none of it.
            ("3.80", "mug 3.80 3.80", "19:3.80"),
            ("5", "mug 5 0", "19:0.00"),
            // Without lines, or with more than its lines.
            ("5", "", ""),
            ("16.90", "mug 11.90 1.90", ""),
            ("8.80", "mug 3.80 3.80", "19:3.80"),
            // The order has no rate for the line.
            ("10", "free 10 0", ""),
            ("10", "free 10 1", ""),
            ("10", "gone 10 1", ""),
        ] {
            let refunded = lines.split(", ").filter(|text| !text.is_empty());
            let refund = ShopRefund {
                id: "9".to_owned(),
                amount: amount.parse().unwrap(),
                reason: None,
                refunded_at: None,
                returned_via: None,
                lines: refunded.map(line).collect(),
            };

            let taxes = by_rate(&refund, &order).into_iter();
            let taxes: Vec<String> = taxes
                .map(|(rate, tax)| format!("{rate}:{tax:.2}"))
                .collect();
            assert_eq!(taxes.join(" "), expected, "{amount}: {lines}");
        }
    }
}
