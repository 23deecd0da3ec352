//! How the customer was charged for a line that a credit note or an edit concerns. No I/O.
//!
//! A mug is invoiced with the tax "19 %" on the account 8400. An operator then chooses another tax
//! of 19 %, and staff give the mug another account. The mug's credit note still gets "19 %" and 8400,
//! because it has to reverse the invoice. Before there is an invoice, it follows the sale's line.

use connector::erp::tax::Tax;
use model::order::OrderLine;
use rust_decimal::Decimal;

use super::correction::{invoiced_row, invoiced_rows};
use super::documents::Documents;
use super::goal::Goal;
use super::position::Position;
use super::sold_line::SoldLine;

/// The taxes and the revenue account of a line.
#[derive(Debug)]
pub(super) struct AsCharged<'a> {
    /// Their ids.
    pub(super) taxes: &'a [i64],
    /// `None` until the line is invoiced.
    pub(super) account: Option<i64>,
}

/// How a line of a credit note was charged. `None` if the sale has no such line.
pub(super) fn of<'a>(
    credited: &OrderLine,
    goal: &Goal<'_>,
    documents: &'a Documents,
    positions: &[Position<'a>],
) -> Option<AsCharged<'a>> {
    let position = positions
        .iter()
        .find(|position| position.line.is_some_and(|line| is_for(credited, line)))?;

    Some(match invoiced_row(goal, documents, position) {
        Some(row) => AsCharged {
            taxes: &row.price.taxes,
            account: row.revenue.account_id(),
        },
        None => AsCharged {
            taxes: &position.sold.price.taxes,
            account: None,
        },
    })
}

/// The ids of the taxes with which a line is invoiced, if they still have the order's rates and the
/// message does not change them.
///
/// The line keeps these taxes. With those of today's settings, any edit would reverse its invoice.
pub(super) fn unchanged_taxes<'a>(
    goal: &Goal<'_>,
    documents: &'a Documents,
    line: &OrderLine,
    sold: &'a SoldLine,
) -> Option<&'a [i64]> {
    let row = invoiced_rows(documents, sold).pop()?;

    let has_same_rates = row.revenue.charged_rates() == Some(rates_of(line));
    (has_same_rates && goal.keeps_taxes(line)).then_some(row.price.taxes.as_slice())
}

/// Like [`unchanged_taxes`], for the taxes of the sale's line.
pub(super) fn sold_taxes<'a>(
    goal: &Goal<'_>,
    line: &OrderLine,
    sold: &SoldLine,
    all: &'a [Tax],
) -> Option<Vec<&'a Tax>> {
    let taxes = taxes_with(&sold.price.taxes, all)?;
    let rates = above_zero(taxes.iter().flat_map(|tax| tax.rates()).copied());

    (!taxes.is_empty() && rates == rates_of(line) && goal.keeps_taxes(line)).then_some(taxes)
}

fn rates_of(line: &OrderLine) -> Vec<Decimal> {
    above_zero(line.taxes.iter().filter_map(|tax| tax.rate))
}

/// Lowest first.
fn above_zero(rates: impl Iterator<Item = Decimal>) -> Vec<Decimal> {
    let mut rates: Vec<Decimal> = rates.filter(|rate| !rate.is_zero()).collect();
    rates.sort_unstable();
    rates
}

/// The taxes with these ids. `None` if one of them is no percentage, and so is not among `all`.
pub(super) fn taxes_with<'a>(ids: &[i64], all: &'a [Tax]) -> Option<Vec<&'a Tax>> {
    ids.iter()
        .map(|id| all.iter().find(|tax| tax.id == *id))
        .collect()
}

/// Whether a line of a credit note stands for a line of the order. An amount that a refund does not
/// name by line has no id, and has the product and the rates of the line that it is spread over.
fn is_for(credited: &OrderLine, ordered: &OrderLine) -> bool {
    if credited.line_id.is_some() {
        return credited.line_id == ordered.line_id;
    }

    let has_same_product = credited.kind == ordered.kind
        && credited.sku == ordered.sku
        && credited.variant_id == ordered.variant_id;
    let credited_rates = credited.taxes.iter().map(|tax| tax.rate);
    has_same_product && credited_rates.eq(ordered.taxes.iter().map(|tax| tax.rate))
}

#[cfg(test)]
mod tests {
    use super::super::current::CurrentSale;
    use super::super::story::check_lines;
    use super::*;

    /// The taxes and the account for the order's line, with its id and without it.
    fn charged(goal: &Goal<'_>, sale: &CurrentSale, positions: &[Position<'_>]) -> String {
        let named = goal.order.items[0].clone();
        let spread = OrderLine {
            line_id: None,
            ..named.clone()
        };

        let [named, spread] = [named, spread].map(|line| {
            let found = of(&line, goal, &sale.documents, positions).expect("the sale has it");
            format!("{:?} on {:?}", found.taxes, found.account)
        });
        assert_eq!(named, spread);
        named
    }

    fn kept(goal: &Goal<'_>, sale: &CurrentSale, _: &[Position<'_>]) -> String {
        let line = &goal.order.items[0];
        let taxes = unchanged_taxes(goal, &sale.documents, line, &sale.lines[0]);
        format!("{taxes:?}")
    }

    #[test]
    fn an_edit_keeps_the_taxes_of_an_invoice_that_stands() {
        check_lines(
            "invoice 3 at 10; was 3 at 10; order 2 at 10; new tax => Some([])
             invoice 3 at 10; staff 3 at 10; new tax              => None
             new tax                                              => None",
            kept,
        );
    }

    #[test]
    fn a_credit_note_follows_the_invoice_that_stands_and_else_the_sale() {
        check_lines(
            "invoice 3 at 10; new tax; refund A 5; send A                     => [] on Some(1)
             invoice 3 at 10; staff 3 at 10; invoice 3 at 10; refund A 5; send A => [] on Some(3)
             new tax; refund A 5; send A                                      => [7] on None
             invoice 3 at 10; correction 3 at 10; new tax; refund A 5; send A => [7] on None
             invoice 3 at 10; new tax                                         => [7] on None",
            charged,
        );
    }
}
