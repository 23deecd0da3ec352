//! The invoices and credit notes of a sale. Amounts include tax, and are in the order's currency.

use chrono::NaiveDate;
use rust_decimal::Decimal;

use super::ErpId;
use crate::ledger::{Books, Document, DocumentKind, TakenBack};
use crate::tax::TaxByRate;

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
    /// Whether the ERP is told a net sale of zero in place of a negative one, as a receiver is.
    pub stops_at_zero: bool,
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
    /// The tax in `total`, with the same sign as `total`. `None` if the ERP does not say.
    pub taxes: Option<TaxByRate>,
    /// What else is checked before the service posts the document.
    pub details: DocumentDetails,
    /// What has become of its mail to the customer. `None` if the document is not the service's to
    /// send: staff have posted it, or the service did so while sending was switched off.
    pub mail: Option<MailStatus>,
    /// What the monthly statement shows of it. No booking depends on this.
    pub posting: Posting,
}

/// Where the mail stands with which an ERP sends a document to the customer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailStatus {
    /// Nobody has sent the document yet, and its mail would ask for no payment.
    Unsent,
    /// Nobody has sent the invoice yet. The ERP does not show it as paid, so its mail would ask the
    /// customer to pay.
    AsksForPayment {
        /// What is open of the invoice. Zero if credit notes alone have settled it.
        open: Decimal,
    },
    /// Nobody has sent the document yet, and its addressee has no valid e-mail address.
    NoAddress,
    /// The ERP marks the document as sent, and has written no mail to its addressee. Staff have
    /// made its PDF, and may have sent that in another way.
    OnlyPrinted,
    /// The ERP has sent the document, or is about to.
    Sent,
    /// The mail server has not taken the mail, or the mail has bounced.
    Failed,
}

/// What a document says besides its figures. A connector needs to fill this in only for drafts.
/// The default states nothing, and so passes every check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DocumentDetails {
    /// To whom the document is addressed.
    pub addressee: Option<Addressee>,
    /// Present if the document charges for something taxable without any tax, not even one of 0 %.
    /// It is absent if the connection says that the seller charges no tax.
    pub untaxed: Option<UntaxedRevenue>,
    /// The rows whose revenue account belongs to another rate, unless the connection accepts that.
    pub misplaced: Vec<MisplacedRevenue>,
    /// Whether the ERP rounds the total, as for a payment in cash. The shop has charged its own total.
    pub has_cash_rounding: bool,
    /// Present if the document has the tax of an intra-EU supply or of an export, and the seller is
    /// in the EU.
    pub exempt: Option<ExemptSupply>,
    /// The name of a tax of 0 % on the document that isn't meant for its delivery address.
    pub unfit_exemption: Option<String>,
    /// Whether several fiscal positions have the document's taxes, and nothing decides among them.
    pub has_unclear_position: bool,
    /// Whether the document is in a foreign currency for which the ERP has no exchange rate.
    pub lacks_exchange_rate: bool,
    /// The email address of the document's addressee, if its [mail has failed](MailStatus::Failed).
    pub failed_address: Option<String>,
}

/// What decides whether a document may claim an intra-EU supply or an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExemptSupply {
    /// The seller's country.
    pub seller_country: String,
    /// Which of [`INTRA_EU`](crate::tax::INTRA_EU) and [`EXPORT`](crate::tax::EXPORT) its taxes are
    /// known to be for.
    pub claims: Vec<&'static str>,
    /// A product that is a service, although its row's tax isn't for services.
    pub service: Option<String>,
}

/// How a posted document appears in the ERP's journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Posting {
    /// Its accounting date, which can be later than the date that it prints.
    pub day: Option<NaiveDate>,
    /// Its rows. Empty if the ERP doesn't report accounts.
    pub revenue: Vec<PostedRevenue>,
}

/// A row of a [`Posting`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostedRevenue {
    /// The number and the name of its account.
    pub account: String,
    /// The names of its taxes.
    pub tax: String,
    /// Its amount without tax, with the same sign as the document's total.
    pub net: Decimal,
}

/// The names that a document prints above its address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addressee {
    /// The name of the customer who owes the document's total.
    pub name: String,
    /// Whether that customer is a company.
    pub is_company: bool,
    /// That customer's VAT number.
    pub vat_number: Option<String>,
    /// The name of a contact of that customer, if the document prints one too.
    pub contact: Option<String>,
}

/// What decides whether revenue without any tax can be given a reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UntaxedRevenue {
    /// The scopes for which the connection has chosen a tax of 0 %: `EU`, `EXPORT`, a country, or
    /// an empty text for all orders.
    pub chosen_scopes: Vec<String>,
    /// The seller's country.
    pub seller_country: Option<String>,
}

/// A row of a document whose revenue account belongs to another rate than the row's tax.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MisplacedRevenue {
    /// The rate of the row's tax, in percent.
    pub rate: Decimal,
    /// The name of the account, such as `8400 Revenue 19 % VAT`.
    pub account: String,
    /// The name or the code of the row's product.
    pub product: String,
    /// Whether today's settings give the row an account that fits its rate, so that
    /// [`Booking::ApplySettings`](crate::booking::Booking::ApplySettings) can move it there.
    pub can_be_moved: bool,
    /// What an operator does if it cannot be moved, in the ERP's own terms. It begins in lower case,
    /// and has no full stop.
    pub remedy: String,
    /// The account's id, if the chart doesn't state its tax. It may then be meant for every tax.
    pub unverified_account: Option<ErpId>,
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
                takes_back: document.takes_back(),
                emailed: document.mail.map(|mail| mail == MailStatus::Sent),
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

    /// What the document takes back, unless it's an ordinary invoice or credits a refund.
    #[must_use]
    pub fn takes_back(&self) -> Option<TakenBack> {
        if self.is_invoice_of_sale() {
            return None;
        }

        match self.origin {
            DocumentOrigin::ReversedCredit => Some(TakenBack::Credit),
            DocumentOrigin::Sale | DocumentOrigin::Correction => Some(TakenBack::Lines),
            DocumentOrigin::Staff { reverses_lines } => reverses_lines.then_some(TakenBack::Lines),
            DocumentOrigin::Refund { .. } => None,
        }
    }

    /// Whether the document is posted now.
    #[must_use]
    pub fn is_posted(&self) -> bool {
        self.status == DocumentStatus::Posted
    }
}
