//! The credit note for an edit after a posted invoice. No I/O.
//!
//! Three mugs are invoiced at 10. If an edit reduces the order to two mugs, the correction reverses
//! one. If the edit changes their price to 8, the correction reverses all three, and Odoo then lists
//! the line as *To Invoice* again. A new tax is corrected like a new price.

use ledger::sale::DocumentStatus;
use rust_decimal::Decimal;

use super::documents::{Documents, is_about_refund};
use super::goal::Goal;
use super::position::{Pieces, Position};
use super::problems::Problems;
use super::sold_line::SoldLine;
use crate::api::Row;
use crate::read::DocumentRow;
use crate::record::PRICE_DIGITS;

/// The import column that links a credit note's row to a sale's line.
pub(super) const SALE_LINE_LINK: &str = "invoice_line_ids/sale_line_ids/.id";

/// The import column of a row's revenue account.
const ACCOUNT: &str = "invoice_line_ids/account_id/.id";

/// What is to be reversed of the posted invoices.
#[derive(Default)]
pub(super) struct Correction<'a> {
    reversed: Vec<InvoicedPieces<'a>>,
    /// The share of the reversed pieces that other credit notes have credited already, from 0 to 1.
    credited_share: Decimal,
    has_new_prices: bool,
}

/// A part of the quantity in an invoice's row.
struct InvoicedPieces<'a> {
    sold: &'a SoldLine,
    row: &'a DocumentRow,
    qty: Decimal,
    is_posted: bool,
}

impl<'a> Correction<'a> {
    /// The correction for the lines that the message may change. The `reserved` goods are left to
    /// the credit notes of their refunds.
    pub(super) fn of(
        goal: &Goal<'_>,
        documents: &'a Documents,
        positions: &[Position<'a>],
        reserved: &Pieces,
        problems: &mut Problems,
    ) -> Correction<'a> {
        let mut correction = Correction::default();
        for position in positions.iter().filter(|position| position.is_followed()) {
            let reserved = reserved.get(&position.sold.id).copied().unwrap_or_default();
            correction.add_line(goal, documents, position, reserved, problems);
        }

        // Odoo posts no negative credit note. For a removed discount it makes an invoice by itself,
        // but it does not notice a changed one.
        if correction.value() < Decimal::ZERO {
            if correction.has_new_prices {
                let problem = "a discount has changed since the order was invoiced; reverse the \
                               invoice and create a new one";
                problems.add(problem.to_owned());
            }
            return Correction::default();
        }
        correction
    }

    fn add_line(
        &mut self,
        goal: &Goal<'_>,
        documents: &'a Documents,
        position: &Position<'a>,
        reserved: Decimal,
        problems: &mut Problems,
    ) {
        let sold = position.sold;
        let mut invoiced_too_much = documents.invoiced(sold.id) - reserved - sold.qty;

        // Rows with an old price are reversed anyway, so the removed pieces are taken from them first.
        let mut invoiced = still_invoiced(documents, sold);
        invoiced.sort_by_key(|pieces| !has_old_price(goal, position, pieces.row));

        for pieces in invoiced {
            let has_old_price = has_old_price(goal, position, pieces.row);
            let qty = if has_old_price {
                pieces.qty
            } else {
                pieces.qty.min(invoiced_too_much)
            };

            if pieces.is_posted && qty > Decimal::ZERO {
                invoiced_too_much -= qty;
                self.has_new_prices |= has_old_price;
                self.reversed.push(InvoicedPieces { qty, ..pieces });
            } else if has_old_price {
                problems.add(format!(
                    "the draft invoice has the old price of '{}'; delete the draft and create a \
                     new one",
                    sold.title()
                ));
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.reversed.is_empty()
    }

    /// Whether Odoo would make the same credit note when staff next invoice the sale.
    pub(super) fn is_optional(&self) -> bool {
        !self.has_new_prices && self.credited_share.is_zero()
    }

    fn value(&self) -> Decimal {
        self.reversed
            .iter()
            .map(|pieces| pieces.row.total * pieces.qty / pieces.row.qty)
            .sum()
    }

    /// Deducts credit that the customer has got already.
    ///
    /// Staff have credited 4, and an edit then removes a mug of 10. The correction gets a row of 10
    /// and a row of -4. It is needed even if nothing remains, because its linked row keeps Odoo from
    /// crediting the mug once more.
    pub(super) fn deduct(&mut self, surplus: Decimal, tolerance: Decimal) {
        let value = self.value();
        if surplus <= tolerance || value <= Decimal::ZERO {
            return;
        }

        let is_fully_credited = surplus >= value - tolerance;
        self.credited_share = if is_fully_credited {
            Decimal::ONE
        } else {
            surplus / value
        };
    }

    /// The rows of the credit note, without its header.
    pub(super) fn import_rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for pieces in &self.reversed {
            let mut linked = pieces.import_row(pieces.sold.text.clone(), Decimal::ONE);
            linked.push((SALE_LINE_LINK, pieces.sold.id.to_string()));
            rows.push(linked);

            if !self.credited_share.is_zero() {
                let text = format!("Already credited: {}", pieces.sold.title());
                rows.push(pieces.import_row(text, -self.credited_share));
            }
        }
        rows
    }
}

impl InvoicedPieces<'_> {
    /// A row for these pieces, at a share of their invoiced price.
    fn import_row(&self, text: String, share: Decimal) -> Row {
        let product = self.sold.product.id;
        let price = &self.row.price;
        let unit_price = (price.unit * share).round_dp(PRICE_DIGITS);
        let taxes: Vec<String> = price.taxes.iter().map(i64::to_string).collect();

        let mut row = vec![
            ("invoice_line_ids/product_id/.id", product.to_string()),
            ("invoice_line_ids/name", text),
            ("invoice_line_ids/quantity", self.qty.to_string()),
            ("invoice_line_ids/price_unit", unit_price.to_string()),
            ("invoice_line_ids/discount", price.discount.to_string()),
            ("invoice_line_ids/tax_ids/.id", taxes.join(",")),
        ];
        row.extend(self.row.revenue.account_id().map(account_cell));
        row
    }
}

/// The cell that gives a row of a credit note this revenue account.
pub(super) fn account_cell(account: i64) -> (&'static str, String) {
    (ACCOUNT, account.to_string())
}

/// The newest row that still charges a line, and that the message does not reverse.
pub(super) fn invoiced_row<'a>(
    goal: &Goal<'_>,
    documents: &'a Documents,
    position: &Position<'a>,
) -> Option<&'a DocumentRow> {
    invoiced_rows(documents, position.sold)
        .into_iter()
        .rfind(|row| !has_old_price(goal, position, row))
}

/// The rows that still charge a line, oldest first.
pub(super) fn invoiced_rows<'a>(
    documents: &'a Documents,
    sold: &'a SoldLine,
) -> Vec<&'a DocumentRow> {
    let invoiced = still_invoiced(documents, sold);
    let mut rows: Vec<&DocumentRow> = invoiced.iter().map(|pieces| pieces.row).collect();
    rows.sort_by_key(|row| row.id);
    rows
}

/// Whether an invoice's row has a price or a tax that the message has replaced on the sale's line.
fn has_old_price(goal: &Goal<'_>, position: &Position<'_>, row: &DocumentRow) -> bool {
    let sold = position.sold;
    if !goal.covers_all_lines() {
        return false;
    }
    if row.price.taxes != sold.price.taxes {
        return true;
    }

    // If the amendment leaves the line as it was, staff have chosen the invoice's price.
    if position.line.is_some_and(|line| goal.keeps_price(line)) {
        return false;
    }

    // The difference counts for the pieces that stay on the line, and at least for one.
    let pieces = row.qty.min(sold.qty.max(Decimal::ONE));
    let difference = (row.price.discounted() - sold.price.discounted()) * pieces;
    difference.abs() > goal.tolerance()
}

/// The invoices' rows for a line, each with the quantity that neither staff nor an earlier correction
/// have reversed. Refunds reverse nothing, because Odoo invoices their goods again.
fn still_invoiced<'a>(documents: &'a Documents, sold: &'a SoldLine) -> Vec<InvoicedPieces<'a>> {
    let mut invoiced = Vec::new();

    for document in documents.counted().filter(|one| !is_about_refund(one)) {
        for row in document.rows_of(sold.id) {
            // An invoice can also take pieces back, and a credit note can charge some.
            let charged = document.sign() * row.qty;
            if charged > Decimal::ZERO {
                invoiced.push(InvoicedPieces {
                    sold,
                    row,
                    qty: charged,
                    is_posted: document.status == DocumentStatus::Posted,
                });
            } else {
                take_back(&mut invoiced, row, -charged);
            }
        }
    }

    invoiced.retain(|pieces| !pieces.qty.is_zero());
    invoiced
}

/// Lowers the invoiced pieces by the `qty` that a row credits, starting with those at the row's price.
fn take_back(invoiced: &mut [InvoicedPieces<'_>], credit: &DocumentRow, mut qty: Decimal) {
    invoiced.sort_by_key(|pieces| pieces.row.price != credit.price);

    for pieces in invoiced {
        let taken = pieces.qty.min(qty);
        pieces.qty -= taken;
        qty -= taken;
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::super::story::{check, credit_notes, outcome};

    #[test]
    fn pieces_that_an_edit_removes_from_a_posted_invoice_are_reversed() {
        check(
            "invoice 3 at 10; was 3 at 10; order 2 at 10       => optional correction 1 at 10
             invoice 3 at 10; was 3 at 10; order 0 at 10       => optional correction 3 at 10
             invoice 3 at 10; was 3 at 10; order 4 at 10       => nothing
             draft invoice 3 at 10; was 3 at 10; order 2 at 10 => nothing
             was 3 at 10; order 2 at 10                        => nothing
             invoice 3 at 10; order 2 at 10; cancelled         => nothing
             invoice 1 at 10; invoice 2 at 10; order 1 at 10   => optional correction 1 at 10 + 1 at 10",
        );
    }

    #[test]
    fn pieces_are_reversed_once_whoever_has_done_it() {
        check(
            "invoice 3 at 10; draft correction 1 at 10; order 2 at 10 => nothing
             invoice 3 at 10; staff 1 at 10; order 2 at 10            => nothing
             invoice 3 at 10; correction 1 at 10; order 1 at 10       => optional correction 1 at 10",
        );
    }

    #[test]
    fn refunded_pieces_are_left_to_the_credit_note_of_their_refund() {
        check(
            "invoice 3 at 10; refund A 10 for 1; sale 2 at 10                 => nothing
             invoice 3 at 10; refund A 10 for 1; note A 1 at 10; sale 2 at 10 => nothing
             invoice 3 at 10; refund A 10 for 1; was 3 at 10; order 2 at 10; sale 1 at 10 => optional correction 1 at 10",
        );
    }

    #[test]
    fn a_new_price_or_tax_reverses_the_whole_line() {
        check(
            "invoice 3 at 10; was 3 at 10; order 3 at 8    => correction 3 at 10
             invoice 3 at 10; was 3 at 10; order 3 at 12   => correction 3 at 10
             invoice 3 at 10; was 3 at 10; order 3 at 9.99 => nothing
             invoice 3 at 10; new tax                      => correction 3 at 10
             invoice 3 at 10; correction 3 at 10; invoice 3 at 8; was 3 at 10; order 3 at 8 => nothing",
        );
    }

    #[test]
    fn a_price_that_the_message_does_not_change_is_left_to_staff() {
        check(
            "invoice 3 at 9 => nothing
             invoice 3 at 9; refund A 10 for 1; sale 2 at 10; send A => note A 10 for 1 linking 1",
        );
    }

    #[test]
    fn credit_that_the_customer_has_got_is_deducted() {
        check(
            "invoice 3 at 10; staff 4; order 2 at 10    => correction 1 at 10 + -4
             invoice 3 at 10; staff 9.98; order 2 at 10 => correction 1 at 10 + -10
             invoice 3 at 10; staff 25; order 2 at 10   => correction 1 at 10 + -10
             invoice 3 at 10; staff 4; refund X 4; order 2 at 10 => optional correction 1 at 10",
        );
    }

    #[test]
    fn what_no_credit_note_can_correct_is_reported() {
        assert_snapshot!(outcome("draft invoice 3 at 10; was 3 at 10; order 3 at 8", credit_notes), @"the draft invoice has the old price of 'Mug'; delete the draft and create a new one");
        assert_snapshot!(outcome("invoice 1 at -5; was 1 at -5; order 1 at -8", credit_notes), @"a discount has changed since the order was invoiced; reverse the invoice and create a new one");
        check("invoice 1 at -5; was 1 at -5; order 0 at -5 => nothing");
    }
}
