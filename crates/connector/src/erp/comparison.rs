//! Compares a sale in an ERP with its order, to the cent.
//!
//! ERPs round differently and store prices with few decimals. A draft that differs only by that
//! gets a rounding line. Any other difference is reported before the sale is confirmed.

use ledger::tolerance;
use model::body::Body;
use model::json::Json;
use model::money::{Currency, sum};
use model::order::{Order, Totals};
use rust_decimal::Decimal;

use super::price::{PRICE_DIGITS, amount, leaves_taxes_to_the_erp, rounded, tax};

/// The figures of a sale in the ERP.
#[derive(Clone, Copy, Debug)]
pub struct Sale<'a> {
    /// ISO 4217.
    pub currency: Option<&'a str>,
    /// The number of its lines.
    pub lines: usize,
    /// Its total without tax.
    pub untaxed: Option<Decimal>,
    /// Its total with tax.
    pub total: Option<Decimal>,
    /// Whether it can still get a rounding line.
    pub is_draft: bool,
}

/// The amount of the rounding line that the sale needs, or `None` if it matches the order.
///
/// # Errors
/// A description of a difference that rounding does not explain.
pub fn rounding(sale: &Sale<'_>, order: &Order) -> Result<Option<Decimal>, String> {
    let ours = order.currency.as_str();
    if sale.currency != Some(ours) {
        return Err(format!(
            "currency {}, ours is {ours}",
            sale.currency.unwrap_or("unknown")
        ));
    }
    let minor_unit = Currency::from_code(ours).map_or_default(Currency::minor_unit);
    let Some((theirs, ours)) = totals(sale, order, minor_unit.scale()) else {
        let ours = order.items.len();
        let theirs = sale.lines;
        return if theirs == ours {
            Ok(None)
        } else {
            Err(format!("{theirs} lines, ours are {ours}"))
        };
    };
    let theirs = theirs.ok_or_else(|| format!("an unknown total, ours is {ours}"))?;
    let remainder = ours - theirs;
    let is_rounding = sale.is_draft
        && remainder.abs() <= tolerance::total_of_draft(minor_unit) + price_precision_error(order);
    if !remainder.is_zero() && !is_rounding {
        return Err(format!("a total of {theirs}, ours is {ours}"));
    }
    let of_tax = tolerance::tax_of_sale(minor_unit, order.items.len());
    match (sale.total.zip(sale.untaxed), tax_of(order)) {
        (Some((total, untaxed)), Some(ours)) if (total - untaxed - ours).abs() > of_tax => {
            Err(format!(
                "a tax of {}, ours is {}",
                total - untaxed,
                rounded(ours, minor_unit.scale())
            ))
        }
        _ => Ok(Some(remainder).filter(|remainder| !remainder.is_zero())),
    }
}

/// The sale's total and the expected one; `None` if the order leaves prices to the ERP.
fn totals(sale: &Sale<'_>, order: &Order, digits: u32) -> Option<(Option<Decimal>, Decimal)> {
    if let Some(gross) = order.gross() {
        return Some((sale.total, gross));
    }
    let lines = sum(order
        .items
        .iter()
        .map(|line| Some(rounded(amount(line)?, digits))))?;
    Some((
        if order.prices_include_tax {
            sale.total
        } else {
            sale.untaxed
        },
        lines,
    ))
}

/// Half of the last price decimal for each piece, plus the shop's own rounding.
fn price_precision_error(order: &Order) -> Decimal {
    let pieces: Decimal = order.items.iter().map(|line| line.qty).sum();
    let rounding = order
        .totals
        .as_ref()
        .and_then(|totals| totals.rounding)
        .unwrap_or_default();
    tolerance::unit_prices(pieces, PRICE_DIGITS) + rounding.abs()
}

/// The order's total tax, if known.
fn tax_of(order: &Order) -> Option<Decimal> {
    if let Some(Totals { tax: Some(tax), .. }) = order.totals {
        return Some(tax);
    }
    if leaves_taxes_to_the_erp(order).unwrap_or(true) {
        return None;
    }
    sum(order
        .items
        .iter()
        .map(|line| tax(line, order.prices_include_tax)))
}

/// An order that consists of just the rounding line, so that it can be mapped like any other.
#[must_use]
pub fn rounding_line(order: &Order, amount: Decimal) -> Order {
    let text = |text: &str| Json::from(text);
    let amount = amount.normalize().to_string();
    let line = [
        ("kind", text("rounding")),
        ("name", text("Rounding")),
        ("qty", text("1")),
        ("total", text(&amount)),
    ];
    let fields = [
        ("currency", text(&order.currency)),
        ("items", Json::Array(vec![Json::object(line)])),
        // With totals, a line without taxes is tax-free.
        ("totals", Json::object([("gross", text(&amount))])),
    ];
    Order::read(&Json::object(fields)).expect("it has what an order needs")
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use model::body::Body;
    use model::json;
    use model::money::exact;
    use model::order::Order;

    use super::{Sale, rounding, rounding_line};

    fn order(fields: &str) -> Order {
        let text = format!(r#"{{"customerId":"c","currency":"EUR",{fields}}}"#);
        Order::read(&json::parse(text.as_bytes()).expect("JSON")).expect("it is an order")
    }

    fn remainder(order: &Order, untaxed: &str, total: &str) -> Result<Option<String>, String> {
        let (untaxed, total) = (exact(untaxed), exact(total));
        let sale = Sale {
            currency: Some("EUR"),
            lines: order.items.len(),
            untaxed,
            total,
            is_draft: true,
        };
        let of_draft = rounding(&sale, order);
        // A confirmed sale gets no more lines, so it has to match exactly.
        let of_sale = rounding(
            &Sale {
                is_draft: false,
                ..sale
            },
            order,
        );
        assert_eq!(of_sale.is_ok(), of_draft == Ok(None), "{of_sale:?}");
        of_draft.map(|remainder| remainder.map(|remainder| remainder.to_string()))
    }

    #[test]
    fn a_rounding_difference_becomes_a_line_and_any_other_is_an_error() {
        let some = |text: &str| Ok(Some(text.to_owned()));
        let taxed = |rate: u32| {
            format!(r#"{{"sku":"A","qty":1,"unitPrice":"20","taxes":[{{"rate":{rate}}}]}}"#)
        };
        let totals = r#""pricesIncludeTax":true,"items":[{"sku":"A","qty":300,"unitPrice":"0.99"}],"totals":{"gross":"297","tax":"47.42"}"#;
        assert_eq!(remainder(&order(totals), "249.57", "296.99"), some("0.01"));
        assert_eq!(remainder(&order(totals), "249.58", "297"), Ok(None));
        assert_snapshot!(remainder(&order(totals), "267.30", "267.30").unwrap_err(), @"a total of 267.30, ours is 297");
        assert_snapshot!(remainder(&order(totals), "277.57", "297").unwrap_err(), @"a tax of 19.43, ours is 47.42");
        // Only unit prices are known.
        let unit_prices = order(&format!(r#""items":[{},{}]"#, taxed(19), taxed(7)));
        assert_eq!(remainder(&unit_prices, "40", "45.20"), Ok(None));
        assert_snapshot!(remainder(&unit_prices, "36", "40.68").unwrap_err(), @"a total of 36, ours is 40");
        assert_snapshot!(remainder(&unit_prices, "40", "47.60").unwrap_err(), @"a tax of 7.60, ours is 5.20");
        // The tolerance does not grow with the number of lines.
        let line = r#"{"sku":"A","qty":1,"total":"2.005"}"#;
        let many = format!(
            r#""items":[{}],"totals":{{"gross":"399.01"}}"#,
            vec![line; 200].join(",")
        );
        assert_snapshot!(remainder(&order(&many), "401", "401").unwrap_err(), @"a total of 401, ours is 399.01");
        assert_eq!(remainder(&order(&many), "399.05", "399.05"), some("-0.04"));
        let taxed = r#"{"sku":"A","qty":1,"total":"1.99","taxes":[{"rate":19}]}"#;
        let taxed = order(&format!(
            r#""pricesIncludeTax":true,"items":[{}]"#,
            vec![taxed; 200].join(",")
        ));
        assert_eq!(
            remainder(&taxed, "334", "398"),
            Ok(None),
            "64.00 of tax by line, and 63.55 for the whole"
        );
        assert_snapshot!(remainder(&taxed, "332", "398").unwrap_err(), @"a tax of 66, ours is 63.55");
        // The shop's cash rounding appears on the invoice too.
        let whole = r#""items":[{"sku":"A","qty":1,"total":"9.60"}],"totals":{"gross":"10","rounding":"0.4"}"#;
        assert_eq!(remainder(&order(whole), "9.60", "9.60"), some("0.40"));
        assert_eq!(
            remainder(&order(r#""items":[{"sku":"A","qty":2}]"#), "9", "10.71"),
            Ok(None)
        );
    }

    #[test]
    fn the_rounding_line_has_no_tax() {
        let line = rounding_line(
            &order(r#""items":[{"sku":"A","qty":2}]"#),
            exact("-0.010").expect("a decimal"),
        );
        let expected = r#"{"currency":"EUR","items":[{"kind":"rounding","name":"Rounding","qty":1,"total":"-0.01"}],"totals":{"gross":"-0.01"}}"#;
        assert_eq!(
            Some(line),
            Order::read(&json::parse(expected.as_bytes()).expect("JSON"))
        );
    }
}
