//! The invoices and credit notes of a sale, judged by the ledger. No I/O.
//!
//! A refund of 30 has a draft credit note. An edit then turns 10 of the refund into a repayment, so
//! the credit is 20. The draft is *outdated*: it no longer counts, and is to be replaced.

use ledger::sale::{DocumentOrigin, DocumentStatus};
use ledger::{DocumentKind, RefundEntry};
use rust_decimal::Decimal;

use super::goal::Goal;
use crate::read::{DocumentRow, OdooDocument};

/// What the ledger makes of a document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// The document is posted, or is a draft that is going to be.
    Counts,
    /// The draft for a refund that is deleted, or whose credit an edit has changed.
    Outdated,
    /// The draft for a refund that neither the ledger nor the message knows. Only the refund's own
    /// withdrawal cancels this draft, because a restore of our database may have lost the refund.
    Unclaimed,
    Cancelled,
}

/// A sale's documents, oldest first.
#[derive(Default)]
pub(super) struct Documents(Vec<(OdooDocument, Standing)>);

impl Documents {
    pub(super) fn judge(documents: Vec<OdooDocument>, goal: &Goal<'_>) -> Documents {
        let judged = documents.into_iter().map(|document| {
            let standing = standing(&document, goal);
            (document, standing)
        });
        Documents(judged.collect())
    }

    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &OdooDocument> {
        self.0.iter().map(|(document, _)| document)
    }

    /// The documents that are posted, or are going to be.
    pub(super) fn counted(&self) -> impl Iterator<Item = &OdooDocument> {
        self.with(Standing::Counts)
    }

    /// The drafts that are to be cancelled, once their replacements exist.
    pub(super) fn outdated(&self) -> impl Iterator<Item = &OdooDocument> {
        self.with(Standing::Outdated)
    }

    /// The draft credit notes for refunds, outdated or not, except those that nobody claims.
    pub(super) fn drafts_for_refunds(&self) -> impl Iterator<Item = &OdooDocument> {
        self.0
            .iter()
            .filter(|(_, standing)| *standing != Standing::Unclaimed)
            .map(|(document, _)| document)
            .filter(|note| note.status == DocumentStatus::Draft && is_for_any_refund(note))
    }

    fn with(&self, wanted: Standing) -> impl Iterator<Item = &OdooDocument> {
        self.0
            .iter()
            .filter(move |(_, standing)| *standing == wanted)
            .map(|(document, _)| document)
    }

    /// The invoices that count, without those that only take a credit note back.
    pub(super) fn invoices(&self) -> impl Iterator<Item = &OdooDocument> {
        self.counted()
            .filter(|document| is_invoice_of_sale(document))
    }

    pub(super) fn has_invoice(&self) -> bool {
        self.invoices().next().is_some()
    }

    /// The credit note that counts for a refund.
    pub(super) fn credit_note_of(&self, refund: &RefundEntry) -> Option<&OdooDocument> {
        self.counted().find(|note| is_for(note, refund))
    }

    /// Invoices less credit notes.
    pub(super) fn net_total(&self) -> Decimal {
        self.counted()
            .map(|document| document.sign() * document.total)
            .sum()
    }

    /// The quantity of a line that Odoo counts as invoiced.
    pub(super) fn invoiced(&self, sale_line: i64) -> Decimal {
        self.counted()
            .map(|document| document.sign() * document.qty_of(sale_line))
            .sum()
    }

    /// The rows for a line in the credit notes that we have not written ourselves.
    pub(super) fn staff_rows(&self, sale_line: i64) -> impl Iterator<Item = &DocumentRow> {
        self.counted()
            .filter(|document| is_credit_note_of_staff(document))
            .flat_map(move |note| note.rows_of(sale_line))
    }

    /// The quantity that staff have credited of a line at its invoiced price. A row with another
    /// price is goodwill, for which staff have edited a copy of the invoice.
    pub(super) fn credited_by_staff(&self, sale_line: i64) -> Decimal {
        let invoiced: Vec<&DocumentRow> = self
            .invoices()
            .flat_map(|invoice| invoice.rows_of(sale_line))
            .collect();

        let credited: Decimal = self
            .staff_rows(sale_line)
            .filter(|row| invoiced.iter().any(|charged| charged.price == row.price))
            .map(|row| row.qty)
            .sum();
        credited.max(Decimal::ZERO)
    }
}

fn standing(document: &OdooDocument, goal: &Goal<'_>) -> Standing {
    match document.status {
        DocumentStatus::Cancelled => return Standing::Cancelled,
        DocumentStatus::Posted => return Standing::Counts,
        DocumentStatus::Draft => {}
    }
    let DocumentOrigin::Refund {
        refund_id,
        revision,
    } = &document.origin
    else {
        return Standing::Counts;
    };

    match goal.ledger.refund(refund_id) {
        Some(refund) if refund.credit_revision() == *revision => Standing::Counts,
        Some(_) => Standing::Outdated,
        // The refund is deleted, and this message says so.
        None if goal.refund_id() == Some(refund_id) => Standing::Outdated,
        None => Standing::Unclaimed,
    }
}

/// Whether a document is our credit note for this refund, in whatever state.
pub(super) fn is_for(document: &OdooDocument, refund: &RefundEntry) -> bool {
    let refund_id = refund.id.as_deref();
    refund_id.is_some_and(|id| document.is_for_refund(id))
}

pub(super) fn is_for_any_refund(document: &OdooDocument) -> bool {
    matches!(document.origin, DocumentOrigin::Refund { .. })
}

/// Whether a document is our credit note for a refund, or an invoice that takes a credit note back.
pub(super) fn is_about_refund(document: &OdooDocument) -> bool {
    is_for_any_refund(document) || document.origin == DocumentOrigin::ReversedCredit
}

pub(super) fn is_invoice_of_sale(document: &OdooDocument) -> bool {
    document.kind == DocumentKind::Invoice && document.origin == DocumentOrigin::Sale
}

/// This includes the credit note that Odoo makes from the sale, for returned goods.
fn is_credit_note_of_staff(document: &OdooDocument) -> bool {
    let is_ours = is_for_any_refund(document) || document.origin == DocumentOrigin::Correction;
    document.kind == DocumentKind::CreditNote && !is_ours
}
