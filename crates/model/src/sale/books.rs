//! The invoices and credit notes of a sale. Amounts include tax, and are in the order's currency.

use chrono::NaiveDate;
use rust_decimal::Decimal;

use super::ErpId;
use crate::ledger::{Books, Document, DocumentKind};

/// What an ERP has invoiced of a sale, and what it is going to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaleBooks {
    /// The sale's total.
    pub total: Decimal,
    /// The invoices and credit notes, oldest first, whoever has made them. Drafts and cancelled
    /// documents are included.
    pub documents: Vec<SaleDocument>,
    /// What the ERP is still going to invoice, once the open goods have left. Below zero if it is
    /// going to credit. Zero for a cancelled sale.
    pub to_invoice: Decimal,
    /// The part of `to_invoice` that had been invoiced, until staff reversed it.
    pub reversed: Decimal,
    /// The part of `to_invoice` that is never invoiced if the goods stay held.
    pub invoiced_on_release: Decimal,
    /// What the ERP would put on an invoice now. `None` if the service cannot invoice in this ERP.
    pub next_invoice: Option<NextInvoice>,
    /// Whether staff have written an invoice for this order that is not linked to the sale, and is
    /// therefore not among `documents`.
    pub has_unlinked_invoice: bool,
    /// The customer of the newest invoice, or else the customer who is going to get the invoice.
    pub customer: Option<ErpId>,
}

/// What an ERP would put on a new invoice of a sale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NextInvoice {
    /// Its total. Below zero the ERP would make a credit note, for example for returned goods.
    pub total: Decimal,
    /// Whether it would charge a quantity of any line. Free goods are invoiced too, at zero.
    pub has_lines: bool,
    /// What it would leave out, because the ERP invoices that only once it is delivered.
    pub leaves_out: Option<Undelivered>,
}

/// What an ERP does not invoice yet, because it invoices delivered quantities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undelivered {
    /// Only goods, which have not left or have come back.
    Goods,
    /// At least one service, which staff have not marked as delivered.
    Services,
}

/// An invoice or a credit note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaleDocument {
    /// The ERP's id of the document.
    pub id: ErpId,
    /// Whether it is an invoice or a credit note.
    pub kind: DocumentKind,
    /// Who has made it, and for what.
    pub origin: DocumentOrigin,
    /// Its number. A draft may have none.
    pub number: Option<String>,
    /// Whether it is a draft, posted or cancelled.
    pub status: DocumentStatus,
    /// Whether it has ever been posted. Staff can reset a posted document to a draft.
    pub was_posted: bool,
    /// Whether it is for other sales too.
    pub is_collective: bool,
    /// Its date. A draft may have none.
    pub day: Option<NaiveDate>,
    /// Its total. Of a collective document, this sale's share.
    pub total: Decimal,
}

/// How a document has come about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DocumentOrigin {
    /// The ERP has made it from the sale, at our request or for staff. That is every ordinary
    /// invoice, and the credit note for returned goods that are invoiced on delivery.
    Sale,
    /// The service has made this credit note for a refund.
    Refund {
        /// Our id of the refund.
        refund_id: String,
        /// The [revision](crate::ledger::RefundEntry::credit_revision) of the refund's credit for
        /// which it was made.
        revision: Option<String>,
    },
    /// The service has made this credit note, because the order was reduced after its invoice.
    Correction,
    /// Staff have made this invoice to take a credit note back.
    ReversedCredit,
    /// Staff have made this credit note.
    Staff {
        /// Whether it takes lines of the sale back, which the ERP then offers to invoice again.
        reverses_lines: bool,
    },
}

/// Whether a document is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentStatus {
    /// The document can still be changed.
    Draft,
    /// The document is final.
    Posted,
    /// The document does not count.
    Cancelled,
}

impl SaleBooks {
    /// The form in which the books are stored and published. It leaves out cancelled documents.
    #[must_use]
    pub fn figures(&self) -> Books {
        let documents = self
            .documents
            .iter()
            .filter(|document| document.status != DocumentStatus::Cancelled)
            .map(|document| Document {
                kind: document.kind,
                number: document.number.clone(),
                posted: document.is_posted(),
                total: document.total,
            });

        Books {
            total: self.total,
            to_invoice: self.to_invoice,
            reversed: self.reversed,
            documents: documents.collect(),
        }
    }
}

impl SaleDocument {
    /// What the document adds to the net sale: the total of an invoice, and the negative total of a
    /// credit note.
    #[must_use]
    pub fn signed_total(&self) -> Decimal {
        match self.kind {
            DocumentKind::Invoice => self.total,
            DocumentKind::CreditNote => -self.total,
        }
    }

    /// Whether the document invoices the sale, rather than taking a credit note back.
    #[must_use]
    pub fn is_invoice_of_sale(&self) -> bool {
        self.kind == DocumentKind::Invoice && self.origin == DocumentOrigin::Sale
    }

    /// Whether the document is posted now.
    #[must_use]
    pub fn is_posted(&self) -> bool {
        self.status == DocumentStatus::Posted
    }
}
