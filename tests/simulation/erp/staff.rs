//! What the ERP's staff do to a sale, rightly or not.

use ledger::sale::{DocumentOrigin, DocumentStatus};

use super::books::{Document, Id, Journal, Memo, MoneyEntry};
use super::{ErpSale, Movement};
use crate::generator::{Accuracy, Direction, ErpEdit, Link, PRODUCTS, Pieces, Product};
use crate::tax::Tax;

const DISCOUNT: i64 = 4;

// Goods and documents.
impl ErpSale {
    pub fn ship(&mut self, parcel: Pieces) {
        if parcel == [0, 0] {
            return;
        }

        self.parcels.push(parcel);
        self.open = PRODUCTS.map(|product| (self.open[product] - parcel[product]).max(0));
    }

    pub fn ship_piece(&mut self, product: Product) {
        let mut parcel = [0, 0];
        parcel[product] = self.ready()[product].min(1);
        self.ship(parcel);
    }

    /// Invoices what is left to invoice, and posts all drafts.
    pub fn invoice(&mut self) {
        let invoiced_before = self.books.invoiced();
        self.draft_invoice();
        self.books.post_drafts();

        self.past.is_invoiced_anew |= self.books.invoiced() > invoiced_before;
    }

    /// Cancels the sale with its drafts. Posted documents stand.
    pub fn cancel_by_staff(&mut self) {
        self.is_cancelled = true;
        self.books.delete_drafts();

        if let Some(applied) = &mut self.applied {
            applied.has_cancelled = false;
            self.credit_excess();
        }
    }

    /// Posts a credit note of this amount. For an amount below zero, takes that much credit back.
    ///
    /// It has the standard rate, unless it reverses all that is invoiced.
    pub fn credit(&mut self, amount: i64) {
        let tax = if amount == self.books.net() {
            self.books.tax()
        } else {
            Tax::at_standard_rate(amount)
        };
        self.credit_with_tax(amount, tax);
    }

    fn credit_with_tax(&mut self, amount: i64, tax: Tax) {
        let origin = if amount < 0 {
            DocumentOrigin::ReversedCredit
        } else {
            DocumentOrigin::Staff {
                reverses_lines: self.is_cancelled,
            }
        };
        self.books
            .add_document(origin, DocumentStatus::Posted, (-amount, -tax));
    }

    pub fn edit(&mut self, edit: ErpEdit) {
        let mut ready = self.ready();
        let is_invoiced = self.books.invoiced() > 0;

        match edit {
            ErpEdit::Confirm => {
                self.is_cancelled = false;
                self.is_stopped = false;
            }
            _ if self.is_cancelled => {}
            ErpEdit::Discount if !is_invoiced => self.edits.discount = DISCOUNT,
            ErpEdit::AddLine => self.edits.has_added_line = true,
            ErpEdit::ChangeTax(product) if !is_invoiced => self.set_other_rate(product, true),
            ErpEdit::RemovePiece(product) if ready[product] > 0 => {
                self.open[product] -= 1;
                self.edits.dropped[product] += 1;
                self.edits.removed[product] += 1;
            }
            ErpEdit::DropDelivery if ready != [0, 0] => {
                for product in PRODUCTS {
                    self.edits.dropped[product] += ready[product];
                }
                self.open = [0, 0];
            }
            ErpEdit::ShipExtra(product) if ready[product] > 0 => {
                ready[product] += 1;
                self.ship(ready);
            }
            ErpEdit::Credit(amount) if is_invoiced => self.credit(amount),
            ErpEdit::DeleteCreditNote => self.delete_newest_credit_note(),
            _ => {}
        }
    }

    /// Changes the tax of a product on the sale, and on its draft invoice.
    fn set_other_rate(&mut self, product: Product, has_other_rate: bool) {
        let tax_before = self.tax();
        self.edits.has_other_rate[product] = has_other_rate;
        let change = self.tax() - tax_before;

        let mut documents = self.books.documents.iter_mut();
        if let Some(draft) = documents.find(|one| !one.is_posted() && one.is_invoice_of_sale()) {
            draft.tax += change;
        }
    }

    /// Cancels the draft credit note of a refund, for good.
    pub fn cancel_draft_note(&mut self, refund_id: &str) {
        let documents = &mut self.books.documents;
        let is_its_draft =
            |one: &Document| !one.is_posted() && one.refund_id().is_some_and(|id| id == refund_id);

        if documents.iter().any(is_its_draft) {
            documents.retain(|one| !is_its_draft(one));
            self.edits.deleted_notes.push(refund_id.to_owned());
        }
    }

    /// Makes invoices less credit notes come to `net` with this `tax`. Nothing posted is changed.
    pub fn correct_tax(&mut self, net: i64, tax: Tax) {
        for product in PRODUCTS {
            self.set_other_rate(product, false);
        }
        self.invoice();

        let too_much = self.books.net() - net;
        let too_much_tax = self.books.tax() - tax;
        if too_much != 0 {
            self.credit_with_tax(too_much, too_much_tax);
            return;
        }
        if too_much_tax.is_near(Tax::default(), 5) {
            return;
        }

        // Only the tax is wrong, so staff reverse the invoice and write it again.
        let total = self.books.invoiced_lines().max(1);
        let old_tax = self.books.tax_of_invoiced_lines();
        let reversal = DocumentOrigin::Staff {
            reverses_lines: true,
        };
        for (origin, amount) in [
            (reversal, (-total, -old_tax)),
            (DocumentOrigin::Sale, (total, old_tax - too_much_tax)),
        ] {
            self.books
                .add_document(origin, DocumentStatus::Posted, amount);
        }
    }

    fn delete_newest_credit_note(&mut self) {
        let documents = &mut self.books.documents;
        let Some(place) = documents.iter().rposition(|one| one.refund_id().is_some()) else {
            return;
        };

        if !documents[place].is_posted() {
            let note = documents.remove(place);
            self.edits.deleted_notes.extend(note.refund_id().cloned());
        }
    }

    /// Puts what staff have dropped or removed on the delivery again.
    pub fn undo_edits_of_goods(&mut self) {
        self.edits.dropped = [0, 0];
        self.edits.removed = [0, 0];
        self.open = self.to_ship();
    }

    /// Takes back what staff have changed on the lines, and corrects the credit notes.
    pub fn undo_edits_of_books(&mut self) {
        self.edits.discount = 0;
        self.edits.has_added_line = false;
        self.edits.removed = [0, 0];

        let right_net = if self.is_cancelled {
            0
        } else {
            self.net_as_sent()
        };
        self.credit(self.net() - right_net);
    }
}

// Money.
impl ErpSale {
    /// Books one of the shop's `movements`, if there is one that fits the description.
    pub fn book_money(
        &mut self,
        movements: &[Movement],
        direction: Direction,
        link: Link,
        accuracy: Accuracy,
    ) {
        let sign = match direction {
            Direction::Incoming => 1,
            Direction::Outgoing => -1,
        };
        let candidates = || movements.iter().filter(|one| one.amount.signum() == sign);

        // The service may have spread the money of two refunds differently, so the sum counts too.
        let bookings = self.books.posted_money();
        let booked = bookings.filter(|one| one.amount.signum() == sign && one.stands_for.is_some());
        let lacking = candidates().map(|one| one.amount.abs()).sum::<i64>()
            - booked.map(|one| one.amount.abs()).sum::<i64>();

        let movement = if accuracy == Accuracy::Twice {
            candidates().rfind(|one| self.has_booking_of(&one.name))
        } else {
            candidates().find(|one| !self.has_booking_of(&one.name) && one.amount.abs() <= lacking)
        };
        let Some(movement) = movement else {
            return;
        };

        let mut entered = movement.clone();
        if accuracy == Accuracy::WrongAmount {
            entered.amount -= sign;
        }
        if entered.amount == 0 {
            return;
        }

        let id = self.enter(&entered, Journal::Bank, link);
        if accuracy == Accuracy::Twice {
            self.books.booking_mut(id).stands_for = None;
        }
    }

    /// Whether a posted booking stands for the payment or the payout with this name.
    pub fn has_booking_of(&self, name: &str) -> bool {
        let mut bookings = self.books.posted_money();
        bookings.any(|booking| booking.stands_for.as_deref() == Some(name))
    }

    pub fn enter_payment_again(&mut self, link: Link) {
        let ours = self.books.posted_money().find_map(|booking| {
            let Memo::OurPayment(name) = &booking.memo else {
                return None;
            };
            let payment = Movement {
                name: name.clone(),
                amount: booking.amount,
            };
            Some((booking.id, booking.journal, payment))
        });
        let Some((id, journal, payment)) = ours else {
            return;
        };

        self.books.cancel_money(id);
        self.enter(&payment, journal, link);
    }

    /// Looks into a booking that names no sale. Gives it the sale's number if it is the only booking
    /// of one of the shop's `movements`, and otherwise cancels it.
    pub fn assign_or_cancel(&mut self, id: Id, movements: &[Movement]) {
        let booking = self.books.booking_mut(id).clone();

        if self.is_mistake(&booking, movements) {
            self.books.cancel_money(id);
        } else {
            self.books.booking_mut(id).memo = Memo::Sale(None);
        }
    }

    /// Raises net paid by `amount`, which can be below zero. That cancels the wrong booking which
    /// explains the gap. If no single booking does, the amount is booked.
    pub fn correct_money(&mut self, amount: i64, movements: &[Movement]) {
        let cause = self.books.posted_money().rfind(|booking| {
            let explains_gap = booking.amount == -amount && self.books.unassigned(booking) == 0;
            explains_gap && self.is_mistake(booking, movements)
        });

        if let Some(id) = cause.map(|booking| booking.id) {
            self.books.cancel_money(id);
        } else {
            self.books
                .add_money(amount, Journal::Bank, Memo::Sale(None), None);
        }
        self.past.have_staff_booked_money = true;
    }

    /// Whether a booking is none of the shop's `movements`, or repeats another booking.
    fn is_mistake(&self, booking: &MoneyEntry, movements: &[Movement]) -> bool {
        let name = &booking.stands_for;
        let is_real = movements.iter().any(|one| name.as_ref() == Some(&one.name));
        let mut others = self
            .books
            .posted_money()
            .filter(|other| other.id != booking.id);

        !is_real || others.any(|other| other.stands_for == *name)
    }

    /// Books a payment or a payout by hand.
    pub fn enter(&mut self, movement: &Movement, journal: Journal, link: Link) -> Id {
        let name = movement.name.clone();
        let memo = match link {
            // A report lists money under its sale, and the money of staff without a reference.
            _ if self.follows_desired_state() => Memo::Sale(None),
            Link::NamesMovement => Memo::Sale(Some(name.clone())),
            Link::NamesSale => Memo::Sale(None),
            Link::Matched | Link::Unnamed => Memo::Empty,
        };
        let id = self
            .books
            .add_money(movement.amount, journal, memo, Some(name));
        self.past.have_staff_booked_money = true;

        if link == Link::Matched {
            let documents: Vec<Id> = self.books.documents.iter().map(|one| one.id).collect();
            self.books.match_with(id, &documents);
        }
        id
    }
}

// Backups.
impl ErpSale {
    pub fn restore(&mut self, backup: &ErpSale) {
        let net_as_sent = self.net_as_sent();
        let tax_as_sent = self.tax_as_sent();
        let mut past = std::mem::take(&mut self.past);
        past.was_restored = true;
        past.is_invoiced_anew &= backup.books.invoiced() == self.books.invoiced();

        // The lost invoices' numbers are all there, as if staff had corrected their totals.
        let (lost, restored) = (self.books.invoice_numbers(), backup.books.invoice_numbers());
        past.is_invoiced_anew |= lost == restored
            && self.books.invoiced() >= past.invoiced
            && self.books.invoiced() > backup.books.invoiced();

        past.shipped = PRODUCTS.map(|product| past.shipped[product].max(self.shipped(product)));
        past.returned = PRODUCTS.map(|product| past.returned[product].max(self.returned[product]));
        past.invoiced = past.invoiced.max(self.books.invoiced());

        // Addresses are not compared, so the service cannot notice that a backup has an old one.
        *self = ErpSale {
            address: self.address,
            past,
            ..backup.clone()
        };
        self.past.lost_change += net_as_sent - self.net_as_sent();

        let lost_tax = tax_as_sent - self.tax_as_sent();
        self.past.lost_tax += lost_tax;
    }

    /// Marks the goods of lost shipments as shipped, without sending them.
    pub fn enter_lost_shipments(&mut self) {
        self.ship(self.lost_pieces());
    }

    /// Books the returns again that a restore has lost.
    pub fn enter_lost_returns(&mut self) {
        for product in PRODUCTS {
            let lost = self.past.returned[product].min(self.shipped(product));
            self.returned[product] = self.returned[product].max(lost);
        }
    }

    /// Enters a lost invoice again in place of any draft, without sending it.
    pub fn enter_lost_invoice(&mut self, total: i64) {
        let tax = if self.price > 0 {
            self.tax_of_lines_as_sent().share(total, self.price)
        } else {
            Tax::at_standard_rate(total)
        };
        let books = &mut self.books;
        books
            .documents
            .retain(|document| document.is_posted() || !document.is_invoice_of_sale());
        books.add_document(DocumentOrigin::Sale, DocumentStatus::Posted, (total, tax));

        self.past.is_invoiced_anew = true;
    }

    pub fn has_lost_return(&self) -> bool {
        PRODUCTS
            .iter()
            .any(|&product| self.returned[product] < self.past.returned[product])
    }

    /// The pieces that have left, and whose shipments a restore has lost.
    pub fn lost_pieces(&self) -> Pieces {
        PRODUCTS.map(|product| (self.past.shipped[product] - self.shipped(product)).max(0))
    }

    /// Whether a restore has lost a posted invoice, and staff have not entered it again.
    pub fn has_lost_invoice(&self) -> bool {
        self.books.invoiced() < self.past.invoiced
    }

    /// Whether an invoice is lost, and staff have not replaced it, even with another total.
    pub fn lacks_lost_invoice(&self) -> bool {
        self.has_lost_invoice() && !self.past.is_invoiced_anew
    }
}
