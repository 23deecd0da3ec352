//! Unit prices for Odoo. Odoo keeps every decimal of a price and rounds per order or per line,
//! depending on a company setting, so a price must be right for both.

use connector::erp::price::{NoPrice, amount, rounded};
use model::order::OrderLine;
use rust_decimal::Decimal;

use crate::record::PRICE_DIGITS;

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
        let is_part_of_bundle = line.parent_line_id.is_some();
        return Ok(is_part_of_bundle.then_some(Decimal::ZERO));
    }
    let total = amount(line).ok_or(NoPrice::TooLarge)?;

    // Prefer the stated price, which staff will compare, unless a discount or a tax changes it.
    let stated_price_applies = on_top.is_zero() && qty == line.qty;
    if stated_price_applies
        && let Some(stated) = line.unit_price
        && let Some(price) = stated.checked_div(line.price_base_qty)
        && let Some(costs) = price.checked_mul(qty)
        && (costs - total).abs() <= error
    {
        return Ok(Some(rounded(price, PRICE_DIGITS).normalize()));
    }

    // Use the rate, because the shop's tax amount is rounded.
    let price = total
        .checked_div(Decimal::ONE + on_top / Decimal::ONE_HUNDRED)
        .and_then(|net| net.checked_div(qty))
        .ok_or(NoPrice::TooLarge)?;
    Ok(Some(rounded(price, PRICE_DIGITS).normalize()))
}
