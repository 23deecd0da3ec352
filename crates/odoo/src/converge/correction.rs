//! The credit note for an edit after a posted invoice. No I/O.
//!
//! It reverses the pieces that were struck. Of a line with a new price or tax it reverses all, and
//! Odoo then lists the line as *To Invoice* again.

use rust_decimal::Decimal;

use super::books::{Document, DocumentRow, Kind, Status};
use super::credits::Pieces;
use super::position::Position;
use super::snapshot::{Sale, SaleLine};
use super::{Goal, Problems};
use crate::api::Row;

/// The import column that links a credit note's row to a sale's line.
pub(super) const SALE_LINE_LINK: &str = "invoice_line_ids/sale_line_ids/.id";

/// A quantity of an invoice's row that is credited.
struct Reversed<'a> {
    sold: &'a SaleLine,
    row: &'a DocumentRow,
    qty: Decimal,
}

#[derive(Default)]
pub(super) struct Correction<'a> {
    rows: Vec<Reversed<'a>>,
    /// The share of the rows that other credit notes have covered, from 0 to 1.
    covered: Decimal,
    has_new_prices: bool,
}

impl<'a> Correction<'a> {
    /// `reserved` goods are left to the credit notes of their refunds.
    pub(super) fn of(
        goal: &Goal<'_>,
        sale: &'a Sale,
        positions: &[Position<'a>],
        reserved: &Pieces,
        problems: &mut Problems,
    ) -> Correction<'a> {
        let mut correction = Correction::default();
        for position in positions.iter().filter(|position| position.is_followed) {
            let sold = position.sold;
            let keeps_price = position.line.is_some_and(|line| goal.keeps_price(line));
            let reserved = reserved.get(&sold.id).copied().unwrap_or_default();
            let mut struck = sale.books.invoiced(sold.id) - reserved - sold.qty;
            let is_repriced = |row: &DocumentRow| {
                let difference = (row.price.discounted() - sold.price.discounted())
                    * row.qty.min(sold.qty.max(Decimal::ONE));
                let has_new_price = !keeps_price && difference.abs() > goal.tolerance();
                goal.covers_all_lines() && (has_new_price || row.price.taxes != sold.price.taxes)
            };
            let mut invoiced = standing_rows(sale, sold);
            invoiced.sort_by_key(|(_, rest)| !is_repriced(rest.row));
            for (invoice, rest) in invoiced {
                let qty = if is_repriced(rest.row) {
                    rest.qty
                } else {
                    rest.qty.min(struck)
                };
                if invoice.status == Status::Posted && qty > Decimal::ZERO {
                    struck -= qty;
                    correction.has_new_prices |= is_repriced(rest.row);
                    correction.rows.push(Reversed { qty, ..rest });
                } else if is_repriced(rest.row) {
                    let name = sold.title();
                    problems
                        .add(format!("the draft invoice has the old price of '{name}'; delete it, and invoice again"));
                }
            }
        }
        // Odoo posts no negative credit note. For a struck discount it makes an invoice by itself.
        if correction.value() < Decimal::ZERO {
            if correction.has_new_prices {
                problems
                    .add("a discount has changed since the invoice; reverse the invoice, and invoice again".to_owned());
            }
            return Correction::default();
        }
        correction
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Whether Odoo makes the same credit note when staff next invoice the sale.
    pub(super) fn is_optional(&self) -> bool {
        !self.has_new_prices && self.covered.is_zero()
    }

    fn value(&self) -> Decimal {
        self.rows
            .iter()
            .map(|reversed| reversed.row.total * reversed.qty / reversed.row.qty)
            .sum()
    }

    /// Deducts credit that the customer has got already. Even if nothing remains, the credit note
    /// is needed: it keeps Odoo from crediting the goods once more.
    pub(super) fn offset(&mut self, surplus: Decimal, tolerance: Decimal) {
        let value = self.value();
        if surplus > tolerance && value > Decimal::ZERO {
            self.covered = if surplus >= value - tolerance {
                Decimal::ONE
            } else {
                surplus / value
            };
        }
    }

    pub(super) fn import_rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for reversed in &self.rows {
            let mut linked = reversed.import_row(reversed.sold.text.clone(), Decimal::ONE);
            linked.push((SALE_LINE_LINK, reversed.sold.id.to_string()));
            rows.push(linked);
            if !self.covered.is_zero() {
                rows.push(reversed.import_row(
                    format!("Already credited: {}", reversed.sold.title()),
                    -self.covered,
                ));
            }
        }
        rows
    }
}

impl Reversed<'_> {
    fn import_row(&self, text: String, share: Decimal) -> Row {
        let price = &self.row.price;
        vec![
            (
                "invoice_line_ids/product_id/.id",
                self.sold.product.id.to_string(),
            ),
            ("invoice_line_ids/name", text),
            ("invoice_line_ids/quantity", self.qty.to_string()),
            (
                "invoice_line_ids/price_unit",
                (price.unit * share).round_dp(6).to_string(),
            ),
            ("invoice_line_ids/discount", price.discount.to_string()),
            (
                "invoice_line_ids/tax_ids/.id",
                price
                    .taxes
                    .iter()
                    .map(i64::to_string)
                    .collect::<Vec<_>>()
                    .join(","),
            ),
        ]
    }
}

/// The invoices' rows for a line, each with the quantity that neither staff nor we have reversed.
fn standing_rows<'a>(sale: &'a Sale, sold: &'a SaleLine) -> Vec<(&'a Document, Reversed<'a>)> {
    let mut standing: Vec<(&Document, Reversed<'_>)> = Vec::new();
    for document in sale
        .books
        .counted()
        .filter(|document| !matches!(document.kind, Kind::Refund(_) | Kind::Reversal))
    {
        for row in document.rows_of(sold.id) {
            // An invoice can also take pieces back, and a credit note can charge some.
            let mut reversed = -document.sign() * row.qty;
            if reversed < Decimal::ZERO {
                standing.push((
                    document,
                    Reversed {
                        sold,
                        row,
                        qty: -reversed,
                    },
                ));
                continue;
            }
            standing.sort_by_key(|(_, rest)| rest.row.price != row.price);
            for (_, rest) in &mut standing {
                let qty = rest.qty.min(reversed);
                rest.qty -= qty;
                reversed -= qty;
            }
        }
    }
    standing.retain(|(_, rest)| !rest.qty.is_zero());
    standing
}

#[cfg(test)]
mod tests {
    use super::super::story::check;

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
        check(
            "draft invoice 3 at 10; was 3 at 10; order 3 at 8 => the draft invoice has the old price of 'Mug'; delete it, and invoice again
             invoice 1 at -5; was 1 at -5; order 1 at -8      => a discount has changed since the invoice; reverse the invoice, and invoice again
             invoice 1 at -5; was 1 at -5; order 0 at -5      => nothing",
        );
    }
}
