//! The documents and the money of one sale, and which of them are matched with each other.

use ledger::sale::{DocumentOrigin, DocumentStatus};

use crate::tax::Tax;

/// The id of a document or of a booking.
pub type Id = i64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Books {
    last_id: Id,
    pub documents: Vec<Document>,
    pub bookings: Vec<MoneyEntry>,
    matches: Vec<Match>,
    /// The part of the posted credit notes that has turned out to take invoiced lines back, because
    /// the order was reduced afterwards.
    pub credit_for_lines: i64,
    /// The tax of those lines, which need not be that of the credit notes.
    pub tax_of_credited_lines: Tax,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    pub id: Id,
    pub origin: DocumentOrigin,
    pub status: DocumentStatus,
    /// Below zero for a credit note.
    pub total: i64,
    /// With the same sign as the total.
    pub tax: Tax,
}

/// A payment or a payout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoneyEntry {
    pub id: Id,
    /// Below zero for a payout.
    pub amount: i64,
    pub journal: Journal,
    pub memo: Memo,
    pub is_cancelled: bool,
    /// The name of the shop's payment or payout that this really is. `None` for a mistake, and for
    /// a correction. The service never reads this.
    pub stands_for: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Journal {
    /// The service books the shop's payment here.
    Provider,
    /// The service books further payments here.
    Transfers,
    /// Only staff book here.
    Bank,
}

/// Who has booked money, and what the booking says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Memo {
    /// The service has booked the payment with this name.
    OurPayment(String),
    /// The service has booked a payout of the refund with this id.
    OurPayout(String),
    /// Staff have given the sale's number, and perhaps the name of a payment or a payout.
    Sale(Option<String>),
    /// Staff have given only the customer.
    Empty,
}

/// An amount by which two items are set off against each other.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Match {
    /// The item in the customer's favour.
    credit: Id,
    debit: Id,
    amount: i64,
}

impl Document {
    pub fn is_posted(&self) -> bool {
        self.status == DocumentStatus::Posted
    }

    /// Whether it invoices lines of the sale, or takes them back.
    pub fn is_of_lines(&self) -> bool {
        match self.origin {
            DocumentOrigin::Sale | DocumentOrigin::Correction => true,
            DocumentOrigin::Staff { reverses_lines } => reverses_lines,
            DocumentOrigin::Refund { .. } | DocumentOrigin::ReversedCredit => false,
        }
    }

    pub fn is_invoice_of_sale(&self) -> bool {
        self.origin == DocumentOrigin::Sale && self.total > 0
    }

    /// The id of the refund for which the connector has made this credit note.
    pub fn refund_id(&self) -> Option<&String> {
        match &self.origin {
            DocumentOrigin::Refund { refund_id, .. } => Some(refund_id),
            _ => None,
        }
    }
}

impl Books {
    /// Invoices less credit notes, with drafts.
    pub fn net(&self) -> i64 {
        self.sum_of(|_| true)
    }

    /// What is invoiced of the sale's lines, with drafts.
    pub fn invoiced_lines(&self) -> i64 {
        self.sum_of(Document::is_of_lines) - self.credit_for_lines
    }

    /// The tax of the invoices less that of the credit notes, with drafts.
    pub fn tax(&self) -> Tax {
        self.documents.iter().map(|document| document.tax).sum()
    }

    /// The tax in [`Books::invoiced_lines`].
    pub fn tax_of_invoiced_lines(&self) -> Tax {
        let documents = self.documents.iter().filter(|one| one.is_of_lines());
        documents.map(|document| document.tax).sum::<Tax>() - self.tax_of_credited_lines
    }

    /// The sum of the sale's posted invoices.
    pub fn invoiced(&self) -> i64 {
        self.sum_of(|document| document.is_posted() && document.is_invoice_of_sale())
    }

    /// The numbers of the posted invoices.
    pub fn invoice_numbers(&self) -> Vec<Id> {
        let invoices = self
            .documents
            .iter()
            .filter(|one| one.is_posted() && one.is_invoice_of_sale());
        invoices.map(|invoice| invoice.id).collect()
    }

    pub fn sum_of(&self, counts: impl Fn(&Document) -> bool) -> i64 {
        let documents = self.documents.iter().filter(|document| counts(document));
        documents.map(|document| document.total).sum()
    }

    /// Does nothing if the total is zero.
    pub fn add_document(
        &mut self,
        origin: DocumentOrigin,
        status: DocumentStatus,
        (total, tax): (i64, Tax),
    ) {
        if total == 0 {
            return;
        }

        self.last_id += 1;
        self.documents.push(Document {
            id: self.last_id,
            origin,
            status,
            total,
            tax,
        });
    }

    pub fn post_drafts(&mut self) {
        for document in &mut self.documents {
            document.status = DocumentStatus::Posted;
        }
    }

    pub fn delete_drafts(&mut self) {
        self.documents.retain(Document::is_posted);
    }

    pub fn add_money(
        &mut self,
        amount: i64,
        journal: Journal,
        memo: Memo,
        stands_for: Option<String>,
    ) -> Id {
        self.last_id += 1;
        self.bookings.push(MoneyEntry {
            id: self.last_id,
            amount,
            journal,
            memo,
            is_cancelled: false,
            stands_for,
        });
        self.last_id
    }

    /// Cancels a booking, which opens the items again that it was matched with.
    pub fn cancel_money(&mut self, id: Id) {
        self.booking_mut(id).is_cancelled = true;
        self.matches
            .retain(|pair| pair.credit != id && pair.debit != id);
    }

    pub fn booking_mut(&mut self, id: Id) -> &mut MoneyEntry {
        let mut bookings = self.bookings.iter_mut();
        bookings.find(|booking| booking.id == id).unwrap()
    }

    pub fn posted_money(&self) -> impl DoubleEndedIterator<Item = &MoneyEntry> {
        self.bookings.iter().filter(|booking| !booking.is_cancelled)
    }

    /// The part of a booking that belongs to the sale: all of it if it names the sale, and
    /// otherwise its matched part.
    pub fn assigned(&self, booking: &MoneyEntry) -> i64 {
        booking.amount - self.unassigned(booking)
    }

    /// The part of a booking that nothing ties to the sale.
    pub fn unassigned(&self, booking: &MoneyEntry) -> i64 {
        if booking.memo == Memo::Empty {
            return self.open_amount(booking.id);
        }
        0
    }

    /// The unmatched rest of a posted document or booking. Above zero in the customer's favour.
    pub fn open_amount(&self, id: Id) -> i64 {
        let document = self.documents.iter().find(|one| one.id == id);
        let booking = self.posted_money().find(|one| one.id == id);
        let mut open = match (document, booking) {
            (Some(document), _) if document.is_posted() => -document.total,
            (_, Some(booking)) => booking.amount,
            _ => 0,
        };

        for pair in &self.matches {
            if pair.credit == id {
                open -= pair.amount;
            } else if pair.debit == id {
                open += pair.amount;
            }
        }
        open
    }

    /// The sale's documents and named bookings that are not fully matched, with their open amounts.
    pub fn open_items(&self) -> Vec<(Id, i64)> {
        let documents = self.documents.iter().map(|document| document.id);
        let named = self.posted_money().filter(|one| one.memo != Memo::Empty);

        documents
            .chain(named.map(|booking| booking.id))
            .map(|id| (id, self.open_amount(id)))
            .filter(|(_, open)| *open != 0)
            .collect()
    }

    /// Whether items are open on both sides of the customer's account.
    pub fn has_items_to_match(&self) -> bool {
        let open = self.open_items();
        open.iter().any(|(_, amount)| *amount > 0) && open.iter().any(|(_, amount)| *amount < 0)
    }

    /// Sets these items off against each other.
    pub fn match_all(&mut self, ids: &[Id]) {
        for &id in ids {
            self.match_with(id, ids);
        }
    }

    /// Sets an item off against those of `others` that are open on the other side.
    pub fn match_with(&mut self, id: Id, others: &[Id]) {
        for &other in others {
            let (credit, debit) = if self.open_amount(id) > 0 {
                (id, other)
            } else {
                (other, id)
            };

            let amount = self.open_amount(credit).min(-self.open_amount(debit));
            if amount > 0 {
                self.matches.push(Match {
                    credit,
                    debit,
                    amount,
                });
            }
        }
    }
}
