//! The price of one unit, as Odoo takes it. Odoo keeps each decimal of a price. It rounds once for the whole order, or line by line: which of
//! the two is a setting of its company, and a price has to be right for both.

use connector::erp::price::{NoPrice, amount, rounded};
use model::order::OrderLine;
use rust_decimal::Decimal;

/// The decimals of a price: Odoo prints no more.
const DIGITS: u32 = 6;

/// The price of one unit of a line, of which there are `qty`; `None` for a line that tells no price. `on_top` is the rate of the taxes in
/// percent that the shop's price includes and Odoo's does not. `error` is what the line may cost more or less than in the shop.
pub(super) fn unit_price(
    line: &OrderLine,
    qty: Decimal,
    on_top: Decimal,
    error: Decimal,
) -> Result<Option<Decimal>, NoPrice> {
    if line.total.or(line.unit_price).is_none() {
        return Ok(line.parent_line_id.as_ref().map(|_| Decimal::ZERO));
    }
    let whole = amount(line).ok_or(NoPrice::TooLarge)?;
    // People compare the stated price. After a discount, or with tax in it, it is not what the line costs.
    let stated = line.unit_price.filter(|_| on_top.is_zero() && qty == line.qty);
    let stated = stated.and_then(|price| price.checked_div(line.price_base_qty));
    let comes_out = |price: &Decimal| price.checked_mul(qty).is_some_and(|costs| (costs - whole).abs() <= error);
    // By the rate, and not by the shop's amount of tax, which is rounded.
    let exact = || whole.checked_div(Decimal::ONE + on_top / Decimal::ONE_HUNDRED)?.checked_div(qty);
    let price = stated.filter(comes_out).or_else(exact).ok_or(NoPrice::TooLarge)?;
    Ok(Some(rounded(price, DIGITS).normalize()))
}
