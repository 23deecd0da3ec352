//! The largest differences that rounding can explain, with one function for each purpose.
//!
//! A shop, the service and an ERP each round on their own. The tolerances differ because each
//! comparison has another number of roundings behind it. `minor_unit` is the smallest amount of the
//! order's currency, and the examples are in euros, where that is a cent.

use rust_decimal::Decimal;

// The shop's figures, compared with each other.

/// Between a refund and the reduction or the returned goods that it is meant for: one cent.
///
/// Three mugs cost 10.00. The shop refunds one mug with 3.33, and may state the other two as 6.66.
/// Nobody owes the cent that is left.
#[must_use]
pub fn refund_of_goods(minor_unit: Decimal) -> Decimal {
    minor_unit
}

/// Between an amount and the value of whole pieces, when a refund is split: two cents.
///
/// The shop has rounded both figures. A credit of 9.98 therefore still pays for a piece of 10.00.
#[must_use]
pub fn whole_pieces(minor_unit: Decimal) -> Decimal {
    minor_unit * Decimal::TWO
}

/// Between a refund's amount and the sum of its lines: five cents.
///
/// The shop rounds each line and its tax. The credit note adds such a rest to its first line.
#[must_use]
pub fn lines_of_refund(minor_unit: Decimal) -> Decimal {
    minor_unit * Decimal::from(5)
}

/// Between the true base of a tax and the base that is computed from the tax's amount.
///
/// The amount can be off by half a cent. At a `rate` of 0.1, that is five cents in the base.
/// Returns `None` if the rate is zero.
#[must_use]
pub fn base_of_tax(minor_unit: Decimal, rate: Decimal) -> Option<Decimal> {
    Some(minor_unit.checked_div(rate)? / Decimal::TWO)
}

// The shop's figures, compared with the ERP's.

/// Between an order's total and the total of its draft in the ERP: ten cents.
///
/// A rounding line makes up for such a difference. The tolerance does not grow with the number of
/// lines, so that a wrong price in a long order is still reported.
#[must_use]
pub fn total_of_draft(minor_unit: Decimal) -> Decimal {
    minor_unit * Decimal::TEN
}

/// What is added to [`total_of_draft`], because an ERP keeps only `price_digits` decimals of a unit
/// price: half of the last decimal for each piece.
#[must_use]
pub fn unit_prices(pieces: Decimal, price_digits: u32) -> Decimal {
    pieces * Decimal::new(5, price_digits + 1)
}

/// Between an order's tax and the tax in the ERP: half a cent for each line, and at least ten
/// cents.
///
/// One system may round the tax of each line, and the other only the tax of the order.
#[must_use]
pub fn tax_of_sale(minor_unit: Decimal, lines: usize) -> Decimal {
    minor_unit * Decimal::from((lines / 2).max(10))
}

/// Between an order's tax at one rate and that of its documents: [`tax_of_sale`], and two cents for
/// each document.
///
/// The shop and the ERP each round the tax of every credit note on their own.
#[must_use]
pub fn tax_of_rate(minor_unit: Decimal, lines: usize, documents: usize) -> Decimal {
    tax_of_sale(minor_unit, lines) + net_sale(minor_unit, documents)
}

/// Between the amount that a booking should have and the amount that the ERP has: three cents.
///
/// The shop and the ERP each round a document on their own. A connector books nothing to correct
/// such a difference, apart from a rounding line.
#[must_use]
pub fn booking(minor_unit: Decimal) -> Decimal {
    minor_unit * Decimal::from(3)
}

/// Between the ledger's net sale and the ERP's: two cents for each document.
///
/// The ERP rounds the net amount and the tax of each invoice and credit note separately.
#[must_use]
pub fn net_sale(minor_unit: Decimal, documents: usize) -> Decimal {
    minor_unit * Decimal::TWO * Decimal::from(documents)
}
