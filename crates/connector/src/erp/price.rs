//! What a line costs, and the price of one unit as an ERP takes it: with at most four decimals, so that the line comes out at the
//! sender's figure, or as near as four decimals can say. What then lacks of the total becomes a line for the rounding
//! ([`super::comparison`]).

use model::money::sum;
use model::order::{Order, OrderLine, Tax};
use rust_decimal::{Decimal, RoundingStrategy};

use super::Failure;

/// The decimals of a price in Tryton, unless its configuration says otherwise (`price_decimal`).
pub const PRICE_DIGITS: u32 = 4;

/// Why a line has no price that an ERP takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPrice {
    #[error("its prices include a tax that has neither a rate nor an amount")]
    UnknownTax,
    #[error("its figures are too large")]
    TooLarge,
}

/// Rounds money as shops do: the half upwards.
pub fn rounded(amount: Decimal, digits: u32) -> Decimal {
    amount.round_dp_with_strategy(digits, RoundingStrategy::MidpointAwayFromZero)
}

/// What a line costs, in the sense of the order's prices; `None` for a line that tells no price. What belongs to a set is paid with
/// the set.
pub fn amount(line: &OrderLine) -> Option<Decimal> {
    let stated = || line.unit_price?.checked_div(line.price_base_qty)?.checked_mul(line.qty);
    line.total.or_else(stated).or_else(|| line.parent_line_id.is_some().then_some(Decimal::ZERO))
}

/// The tax on a line: by the amounts of its taxes where each has one, else by their rates.
pub fn tax(line: &OrderLine, includes_tax: bool) -> Option<Decimal> {
    let sum_of = |figure: fn(&Tax) -> Option<Decimal>| sum(line.taxes.iter().map(figure));
    sum_of(|tax| tax.amount).or_else(|| {
        let (amount, rate) = (amount(line)?, sum_of(|tax| tax.rate)? / Decimal::ONE_HUNDRED);
        let untaxed = if includes_tax { amount.checked_div(Decimal::ONE + rate)? } else { amount };
        untaxed.checked_mul(rate)
    })
}

/// The price of one unit of a line, of which there are `qty`; `None` for a line that tells no price. `takes_tax_out`: the line's
/// price includes tax, and that of the ERP does not. `minor_digits` are the currency's.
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
    let tax = if takes_tax_out { tax(line, true).ok_or(NoPrice::UnknownTax)? } else { Decimal::ZERO };
    let net = whole.checked_sub(tax).ok_or(NoPrice::TooLarge)?;
    let nearest = net.checked_div(qty).ok_or(NoPrice::TooLarge)?;
    // The stated price comes first: people compare it. After a discount, or with tax in it, it is not what the line costs.
    let stated = line.unit_price.filter(|_| !takes_tax_out && qty == line.qty);
    let stated = stated.and_then(|price| price.checked_div(line.price_base_qty)).unwrap_or(nearest);
    // An ERP adds the tax to the price again, and rounds both.
    let rate = sum(line.taxes.iter().map(|tax| tax.rate)).filter(|_| takes_tax_out).unwrap_or_default();
    let comes_out = |price: &Decimal| {
        let net = price.checked_mul(qty)?;
        let tax = net.checked_mul(rate / Decimal::ONE_HUNDRED)?;
        Some(rounded(net, minor_digits) + rounded(tax, minor_digits) == rounded(whole, minor_digits))
    };
    let last_digit = Decimal::new(1, PRICE_DIGITS);
    let [nearest, stated] = [nearest, stated].map(|price| rounded(price, PRICE_DIGITS).normalize());
    let candidates = [stated, nearest, nearest - last_digit, nearest + last_digit];
    Ok(Some(candidates.into_iter().find(|price| comes_out(price) == Some(true)).unwrap_or(nearest)))
}

/// Whether an order leaves its taxes to the ERP. A shop that says nothing of tax does; one that tells totals has said that there
/// is none.
pub fn leaves_taxes_to_the_erp(order: &Order) -> Result<bool, Failure> {
    let untaxed = !order.prices_include_tax && order.items.iter().all(|line| line.taxes.is_empty());
    let tax = order.totals.as_ref().and_then(|totals| totals.tax);
    if untaxed && tax.is_some_and(|tax| !tax.is_zero()) {
        return Err(Failure::Refused("the order has tax in its totals and none in its lines".to_owned()));
    }
    Ok(untaxed && order.totals.is_none())
}

/// The rates of a line's taxes in percent. A tax of nothing needs none.
pub fn tax_rates(line: &OrderLine) -> Result<Vec<Decimal>, Failure> {
    let costs = |tax: &&Tax| tax.rate.is_some() || tax.amount.is_some_and(|amount| !amount.is_zero());
    let rate = |tax: &Tax| tax.rate.map(|rate| rate.normalize());
    let rates: Option<Vec<Decimal>> = line.taxes.iter().filter(costs).map(rate).collect();
    rates.ok_or_else(|| Failure::Refused("it has a tax without a rate".to_owned()))
}

#[cfg(test)]
mod tests {
    use model::body::Body;
    use model::json;
    use model::order::Order;

    use super::*;

    fn price(line: &str, includes_tax: bool) -> Result<Option<String>, NoPrice> {
        let order =
            format!(r#"{{"customerId":"c","currency":"EUR","pricesIncludeTax":{includes_tax},"items":[{line}]}}"#);
        let order = Order::parse(&json::parse(order.as_bytes()).expect("JSON")).expect("it is an order");
        unit_price(&order.items[0], order.items[0].qty, includes_tax, 2)
            .map(|price| price.map(|price| price.to_string()))
    }

    #[test]
    fn a_price_comes_out_at_the_total_of_its_line() {
        for (line, expected) in [
            (r#"{"sku":"A","qty":2,"unitPrice":"19.90"}"#, "19.9"),
            (r#"{"sku":"A","qty":2,"unitPrice":"19.90","total":"39.80"}"#, "19.9"),
            // After a discount the total decides.
            (r#"{"sku":"A","qty":2,"unitPrice":"19.90","total":"35.00"}"#, "17.5"),
            (r#"{"sku":"A","qty":3,"total":"10.00"}"#, "3.3333"),
            (r#"{"sku":"A","qty":"0.5","unit":"KGM","unitPrice":20,"total":"10"}"#, "20"),
            (r#"{"sku":"A","qty":250,"unitPrice":"12.5","priceBaseQty":100}"#, "0.125"),
            (r#"{"sku":"A","qty":2,"unitPrice":"1.666667","total":"3.33"}"#, "1.6667"),
            (r#"{"sku":"A","qty":1,"unitPrice":0}"#, "0"),
            (r#"{"kind":"discount","name":"-","qty":1,"total":"-3.25"}"#, "-3.25"),
        ] {
            assert_eq!(price(line, false), Ok(Some(expected.to_owned())), "{line}");
        }
        assert_eq!(price(r#"{"sku":"A","qty":1}"#, false), Ok(None));
    }

    #[test]
    fn what_four_decimals_cannot_say_becomes_the_nearest_price() {
        for (line, includes_tax, expected) in [
            (r#"{"sku":"A","qty":1000,"total":"10.01"}"#, false, "0.01"),
            (r#"{"sku":"A","qty":300,"unitPrice":"0.99","total":"297","taxes":[{"rate":19}]}"#, true, "0.8319"),
            (r#"{"sku":"A","qty":300,"total":"249.58"}"#, false, "0.8319"),
        ] {
            assert_eq!(price(line, includes_tax), Ok(Some(expected.to_owned())), "{line}");
        }
    }

    #[test]
    fn tax_is_taken_out_by_its_amount_or_by_its_rate() {
        for (line, expected) in [
            (r#"{"sku":"A","qty":1,"unitPrice":"19.90","taxes":[{"rate":19}]}"#, "16.7227"),
            (
                r#"{"sku":"A","qty":3,"unitPrice":"19.90","total":"59.70","taxes":[{"rate":19,"amount":"9.53"}]}"#,
                "16.7233",
            ),
            (r#"{"sku":"A","qty":1,"unitPrice":"5"}"#, "5"),
            // At 0.3950 both the amount and the tax would be rounded up, and come out at 0.48.
            (r#"{"sku":"A","qty":1,"unitPrice":"0.47","taxes":[{"rate":19}]}"#, "0.3949"),
        ] {
            assert_eq!(price(line, true), Ok(Some(expected.to_owned())), "{line}");
        }
        let without = r#"{"sku":"A","qty":1,"unitPrice":"5","taxes":[{"category":"S"}]}"#;
        assert_eq!(price(without, true), Err(NoPrice::UnknownTax));
    }
}
