//! Line amounts and unit prices. A unit price has at most four decimals and is chosen so that the
//! line total matches the shop's as closely as possible. The remainder becomes a rounding line
//! ([`super::comparison`]).

use ledger::tax::{is_left_to_erp, lacks_taxes_of_lines};
pub use ledger::tax::{line_amount as amount, line_tax as tax, rounded};
use model::money::sum;
use model::order::{Order, OrderLine, Tax};
use rust_decimal::Decimal;

use super::Failure;

/// Tryton's default decimal places for prices (`price_decimal`).
pub const PRICE_DIGITS: u32 = 4;

/// Why no unit price can be computed for a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPrice {
    /// The included tax cannot be computed.
    #[error("its prices include a tax that has neither a rate nor an amount")]
    UnknownTax,
    /// The arithmetic would overflow.
    #[error("its figures are too large")]
    TooLarge,
}

/// The unit price of a line with quantity `qty`, or `None` if it has no price.
///
/// `takes_tax_out` means that the line's price includes tax and the ERP's does not. `minor_digits`
/// are the currency's.
pub fn unit_price(
    line: &OrderLine,
    qty: Decimal,
    takes_tax_out: bool,
    minor_digits: u32,
) -> Result<Option<Decimal>, NoPrice> {
    if line.total.or(line.unit_price).is_none() {
        return Ok(line.parent_line_id.as_ref().map(|_| Decimal::ZERO));
    }
    let whole = amount(line).ok_or(NoPrice::TooLarge)?;
    let tax = if takes_tax_out {
        tax(line, true).ok_or(NoPrice::UnknownTax)?
    } else {
        Decimal::ZERO
    };
    let net = whole.checked_sub(tax).ok_or(NoPrice::TooLarge)?;
    let nearest = net.checked_div(qty).ok_or(NoPrice::TooLarge)?;

    // Prefer the stated price, which staff will compare, unless a discount or tax changes it.
    let stated_price_applies = !takes_tax_out && qty == line.qty;
    let stated = if stated_price_applies {
        line.unit_price
    } else {
        None
    };
    let stated = stated
        .and_then(|price| price.checked_div(line.price_base_qty))
        .unwrap_or(nearest);

    // The ERP adds the tax again, and rounds both parts.
    let rate = if takes_tax_out {
        sum(line.taxes.iter().map(|tax| tax.rate)).unwrap_or_default()
    } else {
        Decimal::ZERO
    };
    let matches_total = |price: &Decimal| {
        let net = price.checked_mul(qty)?;
        let tax = net.checked_mul(rate / Decimal::ONE_HUNDRED)?;
        Some(
            rounded(net, minor_digits) + rounded(tax, minor_digits) == rounded(whole, minor_digits),
        )
    };
    let last_digit = Decimal::new(1, PRICE_DIGITS);
    let [nearest, stated] = [nearest, stated].map(|price| rounded(price, PRICE_DIGITS).normalize());
    let candidates = [stated, nearest, nearest - last_digit, nearest + last_digit];
    Ok(Some(
        candidates
            .into_iter()
            .find(|price| matches_total(price) == Some(true))
            .unwrap_or(nearest),
    ))
}

/// Whether the ERP should apply its default taxes: the order has neither taxes nor totals. Totals
/// without taxes mean that it is tax-free.
pub fn leaves_taxes_to_the_erp(order: &Order) -> Result<bool, Failure> {
    if lacks_taxes_of_lines(order) {
        return Err(Failure::Rejected(
            "the order's totals include tax, but its lines have none".to_owned(),
        ));
    }
    Ok(is_left_to_erp(order))
}

/// The rates of a line's taxes, in percent. A tax with no amount needs no rate.
pub fn tax_rates(line: &OrderLine) -> Result<Vec<Decimal>, Failure> {
    let costs =
        |tax: &&Tax| tax.rate.is_some() || tax.amount.is_some_and(|amount| !amount.is_zero());
    let rate = |tax: &Tax| tax.rate.map(|rate| rate.normalize());
    let rates: Option<Vec<Decimal>> = line.taxes.iter().filter(costs).map(rate).collect();
    rates.ok_or_else(|| Failure::Rejected("it has a tax without a rate".to_owned()))
}

#[cfg(test)]
mod tests {
    use model::body::Body;
    use model::json;
    use model::order::Order;

    use super::*;

    fn price(line: &str, includes_tax: bool) -> Result<Option<String>, NoPrice> {
        let order = format!(
            r#"{{"customerId":"c","currency":"EUR","pricesIncludeTax":{includes_tax},"items":[{line}]}}"#
        );
        let order =
            Order::parse(&json::parse(order.as_bytes()).expect("JSON")).expect("it is an order");
        unit_price(&order.items[0], order.items[0].qty, includes_tax, 2)
            .map(|price| price.map(|price| price.to_string()))
    }

    #[test]
    fn the_unit_price_reproduces_the_line_total() {
        for (line, expected) in [
            (r#"{"sku":"A","qty":2,"unitPrice":"19.90"}"#, "19.9"),
            (
                r#"{"sku":"A","qty":2,"unitPrice":"19.90","total":"39.80"}"#,
                "19.9",
            ),
            // After a discount the total decides.
            (
                r#"{"sku":"A","qty":2,"unitPrice":"19.90","total":"35.00"}"#,
                "17.5",
            ),
            (r#"{"sku":"A","qty":3,"total":"10.00"}"#, "3.3333"),
            (
                r#"{"sku":"A","qty":"0.5","unit":"KGM","unitPrice":20,"total":"10"}"#,
                "20",
            ),
            (
                r#"{"sku":"A","qty":250,"unitPrice":"12.5","priceBaseQty":100}"#,
                "0.125",
            ),
            (
                r#"{"sku":"A","qty":2,"unitPrice":"1.666667","total":"3.33"}"#,
                "1.6667",
            ),
            (r#"{"sku":"A","qty":1,"unitPrice":0}"#, "0"),
            (
                r#"{"kind":"discount","name":"-","qty":1,"total":"-3.25"}"#,
                "-3.25",
            ),
        ] {
            assert_eq!(price(line, false), Ok(Some(expected.to_owned())), "{line}");
        }
        assert_eq!(price(r#"{"sku":"A","qty":1}"#, false), Ok(None));
    }

    #[test]
    fn an_inexact_price_is_rounded_to_four_decimals() {
        for (line, includes_tax, expected) in [
            (r#"{"sku":"A","qty":1000,"total":"10.01"}"#, false, "0.01"),
            (
                r#"{"sku":"A","qty":300,"unitPrice":"0.99","total":"297","taxes":[{"rate":19}]}"#,
                true,
                "0.8319",
            ),
            (r#"{"sku":"A","qty":300,"total":"249.58"}"#, false, "0.8319"),
        ] {
            assert_eq!(
                price(line, includes_tax),
                Ok(Some(expected.to_owned())),
                "{line}"
            );
        }
    }

    #[test]
    fn tax_is_taken_out_by_its_amount_or_by_its_rate() {
        for (line, expected) in [
            (
                r#"{"sku":"A","qty":1,"unitPrice":"19.90","taxes":[{"rate":19}]}"#,
                "16.7227",
            ),
            (
                r#"{"sku":"A","qty":3,"unitPrice":"19.90","total":"59.70","taxes":[{"rate":19,"amount":"9.53"}]}"#,
                "16.7233",
            ),
            (r#"{"sku":"A","qty":1,"unitPrice":"5"}"#, "5"),
            // At 0.3950 both the amount and the tax would be rounded up, and come out at 0.48.
            (
                r#"{"sku":"A","qty":1,"unitPrice":"0.47","taxes":[{"rate":19}]}"#,
                "0.3949",
            ),
        ] {
            assert_eq!(price(line, true), Ok(Some(expected.to_owned())), "{line}");
        }
        let without = r#"{"sku":"A","qty":1,"unitPrice":"5","taxes":[{"category":"S"}]}"#;
        assert_eq!(price(without, true), Err(NoPrice::UnknownTax));
    }
}
