//! What an ERP reports about the money of a sale. Amounts include tax.

use rust_decimal::Decimal;

use crate::body::{List, SignedDecimal, Text};
use crate::order::MAX_LINES;
use crate::{token_enum, tolerance};

token_enum! {
    /// Whether a document charges or credits the customer.
    pub enum DocumentKind {
        /// It charges.
        Invoice = "invoice",
        /// It credits.
        CreditNote = "credit_note",
    }
}

crate::body! {
    /// The money of a sale, in the ERP's own figures.
    pub struct Books {
        /// The sale's total.
        total: SignedDecimal<15, 6>,
        /// What the ERP is still going to invoice, once the open goods have left. Below zero if it
        /// is going to credit. Zero for a cancelled sale.
        to_invoice: SignedDecimal<15, 6>,
        /// The part of that which had been invoiced, until staff reversed it with a credit note.
        reversed: SignedDecimal<15, 6>,
        /// The invoices and credit notes, whoever has made them. With drafts, without cancelled ones.
        documents: List<Document, 0, MAX_LINES>,
    }

    /// An invoice or a credit note.
    pub struct Document {
        /// Which of the two.
        kind: DocumentKind,
        /// Its number. A draft may have none.
        number: Option<Text<1, 255>>,
        /// Whether it is posted.
        posted: bool,
        /// Its total. Of a document for several sales, this sale's share.
        total: SignedDecimal<15, 6>,
    }
}

impl Books {
    /// The sum of the invoices, or of the credit notes.
    #[must_use]
    pub fn sum_of(&self, kind: DocumentKind) -> Decimal {
        self.documents
            .iter()
            .filter(|document| document.kind == kind)
            .map(|document| document.total)
            .sum()
    }

    /// Invoices less credit notes, once the missing invoices are made. When the sale `is_finished`,
    /// nobody is expected to invoice again what staff have reversed.
    #[must_use]
    pub fn net_sale(&self, is_finished: bool) -> Decimal {
        let expected = if is_finished {
            self.to_invoice - self.reversed
        } else {
            self.to_invoice
        };
        self.sum_of(DocumentKind::Invoice) - self.sum_of(DocumentKind::CreditNote) + expected
    }

    /// How far rounding can move the net sale: the ERP rounds each document, and its tax, on its own.
    /// Beside other documents, the one still to be made counts too: its total is an estimate from rounded lines.
    #[must_use]
    pub fn tolerance(&self, minor_digits: u32) -> Decimal {
        let has_estimate = !self.documents.is_empty() && !self.to_invoice.is_zero();
        tolerance::net_sale(
            Decimal::new(1, minor_digits),
            self.documents.len() + usize::from(has_estimate),
        )
    }
}
