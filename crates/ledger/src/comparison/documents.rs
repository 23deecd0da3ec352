//! Compares the net sale with the ERP's documents, and notices a posted invoice that is gone.

use rust_decimal::Decimal;

use super::{Comparison, Difference, DifferenceKind};
use crate::ledger::{Document, DocumentKind, Ledger, Stop};
use crate::sale::{DocumentStatus, SaleBooks, SaleDocument};

/// Fills in the ERP's net sale. It is a difference if the order's is known, and rounding does not
/// explain the gap. `is_finished` says that no more goods are going to leave.
pub(super) fn compare_net_sale(
    comparison: &mut Comparison,
    ledger: &Ledger,
    books: &SaleBooks,
    is_finished: bool,
) {
    let mut figures = books.figures();

    // The goods of a fully refunded order are held for good, and are never invoiced.
    if ledger.stop() == Some(Stop::Refunded) {
        figures.to_invoice -= books.invoiced_on_release;
    }

    let in_erp = figures.net_sale(is_finished);
    let tolerance = figures.tolerance(ledger.order().minor_digits());
    let has_documents = !figures.documents.is_empty();
    comparison.erp_net_sale = Some(in_erp);
    comparison.books = Some(figures);

    let Some(mut in_shop) = ledger.balance().net_sale() else {
        return;
    };

    // A shop lets staff reduce an order below its refunds, which makes the net sale negative. If
    // the ERP has no documents, it has nothing to credit, and zero is the right figure. So it is for
    // an ERP that has done as it was told.
    let has_stopped_at_zero = books.stops_at_zero && in_erp.abs() <= tolerance;
    if !has_documents || has_stopped_at_zero {
        in_shop = in_shop.max(Decimal::ZERO);
    }

    if (in_shop - in_erp).abs() > tolerance {
        let difference = Difference::between(DifferenceKind::NetSale, None, in_shop, in_erp);
        comparison.differences.push(difference);
    }
}

/// Finds the invoices that `last` knew as posted or as lost, and of which the sale has no trace.
///
/// The service posts an invoice of 100, and the customer gets it by mail. The ERP is then restored
/// from a backup, and offers to invoice those 100 again. Its net sale still agrees, so only the
/// previous comparison shows that the customer would get a second invoice.
pub(super) fn find_lost_invoices(
    comparison: &mut Comparison,
    ledger: &Ledger,
    books: &SaleBooks,
    last: Option<&Comparison>,
) {
    comparison.lost_invoices.clear();
    let Some(last) = last else {
        return;
    };

    let last_documents = last.books.iter().flat_map(|books| &books.documents);
    let known: Vec<&Document> = last_documents
        .chain(&last.lost_invoices)
        .filter(|document| document.kind == DocumentKind::Invoice && document.posted)
        .collect();

    // Each of these may be a known invoice under another number.
    let mut newcomers: Vec<&SaleDocument> = issued_invoices(books)
        .filter(|invoice| invoice.status != DocumentStatus::Cancelled)
        .filter(|invoice| known.iter().all(|one| one.number != invoice.number))
        .collect();

    // Staff have invoiced the sale anew. Older invoices alone replace nothing, even if they happen to
    // give the net sale.
    if !newcomers.is_empty() && is_invoiced_in_full(ledger, books) {
        return;
    }

    for invoice in known {
        if issued_invoices(books).any(|issued| issued.number == invoice.number) {
            continue;
        }

        let renumbered = newcomers
            .iter()
            .position(|newcomer| may_be_renumbered(invoice, newcomer));
        if let Some(place) = renumbered {
            newcomers.remove(place);
            continue;
        }

        comparison.lost_invoices.push(invoice.clone());
        comparison.differences.push(Difference::between(
            DifferenceKind::LostInvoice,
            invoice.number.as_deref(),
            invoice.total,
            Decimal::ZERO,
        ));
    }
}

/// The invoices that are posted or have been. A restored backup can hold a lost invoice as the
/// draft that it once was, and an ERP may already show the number on that draft.
fn issued_invoices(books: &SaleBooks) -> impl Iterator<Item = &SaleDocument> {
    books.documents.iter().filter(|document| {
        let is_new_draft = document.status == DocumentStatus::Draft && !document.was_posted;
        document.kind == DocumentKind::Invoice && !is_new_draft
    })
}

/// Whether `newcomer` has the total of `invoice`, or is a draft whose number staff have cleared.
fn may_be_renumbered(invoice: &Document, newcomer: &SaleDocument) -> bool {
    newcomer.total == invoice.total || newcomer.number.is_none()
}

/// Whether posted invoices, less all credit notes, cover the net sale. Without a total, it is
/// enough that the ERP has nothing left to invoice or to post.
fn is_invoiced_in_full(ledger: &Ledger, books: &SaleBooks) -> bool {
    let figures = books.figures();
    let (posted, drafts): (Vec<&Document>, Vec<&Document>) = figures
        .documents
        .iter()
        .filter(|document| document.kind == DocumentKind::Invoice)
        .partition(|invoice| invoice.posted);
    if posted.is_empty() {
        return false;
    }

    let tolerance = figures.tolerance(ledger.order().minor_digits());
    let Some(net_sale) = ledger.balance().net_sale() else {
        return drafts.is_empty() && books.to_invoice <= tolerance;
    };

    let invoiced: Decimal = posted.iter().map(|invoice| invoice.total).sum();
    invoiced - figures.sum_of(DocumentKind::CreditNote) >= net_sale - tolerance
}
