//! Unit prices for Odoo. Odoo keeps every decimal of a price and rounds per order or per line,
//! depending on a company setting, so a price must be right for both.

use connector::erp::price::{NoPrice, amount, rounded};
use model::order::OrderLine;
use rust_decimal::Decimal;

/// The decimal places that Odoo prints.
pub(super) const DIGITS: u32 = 6;

/// The unit price of a line with quantity `qty`, or `None` if it has no price.
///
/// `on_top` is the tax rate in percent that the shop's price includes and Odoo's does not. `error`
/// is the allowed deviation of the line total.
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
    // Prefer the stated price, which staff will compare, unless a discount or tax changes it.
    let stated_price_applies = on_top.is_zero() && qty == line.qty;
    let stated = if stated_price_applies {
        line.unit_price
    } else {
        None
    };
    let stated = stated.and_then(|price| price.checked_div(line.price_base_qty));
    let matches_total = |price: &Decimal| {
        price
            .checked_mul(qty)
            .is_some_and(|costs| (costs - whole).abs() <= error)
    };
    // Use the rate, because the shop's tax amount is rounded.
    let exact = || {
        whole
            .checked_div(Decimal::ONE + on_top / Decimal::ONE_HUNDRED)?
            .checked_div(qty)
    };
    let price = stated
        .filter(matches_total)
        .or_else(exact)
        .ok_or(NoPrice::TooLarge)?;
    Ok(Some(rounded(price, DIGITS).normalize()))
}
