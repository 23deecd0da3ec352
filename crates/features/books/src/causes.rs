//! Finds the cause of a difference in the ERP's own records. This module has no I/O and no clock.
//!
//! A cause counts as known only if its records explain the exact amount. The issue then states the
//! cause, identifies those records by their numbers and gives one remedy. Any other difference gets
//! the general [advice](super::advice), which lists what may have happened.
//!
//! A cause changes only an issue's text. It never changes the issue's code or subject, so a
//! difference that an operator has accepted stays accepted.

use ledger::comparison::{Comparison, DifferenceKind};
use ledger::sale::{
    DocumentOrigin, DocumentStatus, ErpId, MoneyBooking, MoneyOrigin, MoneyStatus, Sale,
    SaleDocument, SaleMoney, StatementStatus,
};
use ledger::{DocumentKind, Ledger};
use model::money::Currency;
use model::time::Timestamp;
use order_service::issues::{Issue, IssueList, NextStep, OrderForm};
use order_service::orders::money_issues::format_money;
use rust_decimal::Decimal;

use crate::advice::{CHARGED_BACK, and_list, named};
use crate::checks::plan::SaleFacts;
use crate::differences::state_unassigned_money;
use crate::reconcile::lost_money::{list_money, to_resend};
use crate::transfer::Transfer;

/// An issue lists at most this many of the ERP's payments, which leaves room for its advice.
const MAX_LISTED_ENTRIES: usize = 4;

/// What the ERP's records say about the differences of one comparison. The default explains
/// nothing.
#[derive(Clone, Debug, Default)]
pub struct Causes {
    known: Vec<Cause>,
    /// The posted payments and statement lines, each with its amount.
    entries: Vec<String>,
}

/// A known cause, and the differences that it explains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    explains: Vec<DifferenceKind>,
    /// One sentence that states the cause, followed by the remedy.
    text: String,
    remedy: Remedy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    CorrectErp,
    /// The same, unless staff cancelled the payment because its money is gone.
    RestorePayment,
    EnterRefundInShop,
    /// An operator records a payment of this amount and date.
    RecordPayment(Decimal, Currency, Timestamp),
    /// An administrator runs `erp reconcile --fix`.
    Resend,
}

impl Causes {
    /// Looks for the causes of the differences that `comparison` found in `sale`. `issues` are the
    /// order's, including closed ones.
    #[must_use]
    pub fn find(
        sale: &Sale,
        facts: &SaleFacts,
        comparison: &Comparison,
        issues: &IssueList,
    ) -> Causes {
        let differs_in_money =
            comparison.has(DifferenceKind::NetSale) || comparison.has(DifferenceKind::NetPaid);
        if !differs_in_money {
            return Causes::default();
        }

        let no_money = SaleMoney::default();
        let records = Records {
            sale,
            money: sale.money.as_ref().unwrap_or(&no_money),
            facts,
            ledger: &facts.ledger,
            comparison,
        };

        // If two causes explain the same difference, the first one counts.
        let found = [
            records.transfer(),
            records.lost_money(issues),
            records.refund_only_in_erp(),
            records.deleted_refund(),
            records.duplicate_entry(),
            records.cancelled_entry(),
        ];
        Causes {
            known: found.into_iter().flatten().collect(),
            entries: records.list_entries(),
        }
    }

    /// The cause of this kind of difference, if it's known.
    #[must_use]
    pub fn of(&self, kind: DifferenceKind) -> Option<&Cause> {
        let mut known = self.known.iter();
        known.find(|cause| cause.explains.contains(&kind))
    }

    /// Whether one cause makes both the order total and the net amount paid differ.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        let of_total = self.of(DifferenceKind::NetSale);
        of_total.is_some() && of_total == self.of(DifferenceKind::NetPaid)
    }

    /// A sentence that lists the ERP's payments, for a difference whose cause is unknown.
    pub(crate) fn state_entries(&self) -> Option<String> {
        state_entries(&self.entries)
    }
}

fn state_entries(entries: &[String]) -> Option<String> {
    let is_listed = (1..=MAX_LISTED_ENTRIES).contains(&entries.len());
    is_listed.then(|| format!("The ERP has {}.", and_list(entries)))
}

impl Cause {
    /// Gives the issue of a difference this cause and its remedy.
    pub(crate) fn explain(&self, issue: Issue) -> Issue {
        let issue = issue.detail(&self.text);

        match self.remedy {
            Remedy::CorrectErp => issue,
            Remedy::RestorePayment => issue.choices(&[CHARGED_BACK]).forms(&[OrderForm::Reversal]),
            Remedy::EnterRefundInShop => issue.next_step(NextStep::InShop),
            Remedy::RecordPayment(amount, currency, at) => {
                issue.amount(amount, currency).paid_at(at)
            }
            Remedy::Resend => issue
                .next_step(NextStep::AskAdministrator)
                .hint("Run 'erp reconcile --fix' with a --since that includes this order's date"),
        }
    }

    /// Whether `erp reconcile --fix` is the remedy.
    pub(crate) fn is_lost_money(&self) -> bool {
        self.remedy == Remedy::Resend
    }
}

/// Both sides of a comparison that found a difference in money.
struct Records<'a> {
    sale: &'a Sale,
    money: &'a SaleMoney,
    facts: &'a SaleFacts,
    ledger: &'a Ledger,
    comparison: &'a Comparison,
}

/// A posted entry that staff made, whether or not it's linked to the sales order.
struct StaffEntry<'a> {
    number: Option<&'a str>,
    amount: Decimal,
    journal: Option<&'a ErpId>,
    statement: StatementStatus,
    is_linked: bool,
}

impl StaffEntry<'_> {
    fn name(&self) -> String {
        name_of_entry(self.statement, self.number)
    }
}

impl<'a> Records<'a> {
    /// Money that staff have booked for an order which waits for its payment.
    fn transfer(&self) -> Option<Cause> {
        let transfer = Transfer::find(self.sale, self.facts, self.ledger, self.comparison)?;
        let currency = Currency::from_code(&self.ledger.order().currency)?;

        let mut entries = state_unassigned_money(self.comparison, self.ledger);
        entries.extend(state_entries(&self.list_entries()));

        Some(Cause {
            explains: vec![DifferenceKind::NetPaid],
            text: transfer.offer(&entries, self.ledger),
            remedy: Remedy::RecordPayment(transfer.amount, currency, transfer.paid_at),
        })
    }

    /// Payments or refunds that `erp reconcile --fix` would send again.
    fn lost_money(&self, issues: &IssueList) -> Option<Cause> {
        let (payments, refunds) = to_resend(self.sale, self.facts, self.comparison, issues);

        let mut explains = Vec::new();
        if !refunds.is_empty() {
            explains.push(DifferenceKind::NetSale);
        }
        if !payments.is_empty() {
            explains.push(DifferenceKind::NetPaid);
        }
        if explains.is_empty() {
            return None;
        }

        let lost = list_money(&payments, &refunds, self.ledger);
        Some(Cause {
            explains,
            text: format!(
                "The ERP is missing {lost}, which the service had sent to it. This can happen \
                 after a restore from a backup. Ask your administrator to resend what's missing. \
                 Don't enter it by hand, or it could be recorded twice."
            ),
            remedy: Remedy::Resend,
        })
    }

    /// A refund that the shop doesn't have, although staff paid it out or a statement confirms its
    /// payout. The money has left, so it's the shop that needs correcting.
    fn refund_only_in_erp(&self) -> Option<Cause> {
        let amount = -self.gap(DifferenceKind::NetPaid)?;
        if amount <= Decimal::ZERO || amount > self.ledger.balance().refundable() {
            return None;
        }

        let mut payouts = Vec::new();
        for entry in self.staff_entries() {
            if entry.amount == -amount {
                payouts.push(entry.name());
            }
        }
        for payout in self.payouts_of_deleted_refunds() {
            if payout.amount == -amount && payout.statement == StatementStatus::Confirmed {
                payouts.push(name_of_booking(payout));
            }
        }
        let payout = only(payouts.into_iter())?;

        let deleted_notes = self.notes_of_deleted_refunds();
        let staff_notes = self.standing_documents().filter(|document| {
            document.kind == DocumentKind::CreditNote
                && matches!(document.origin, DocumentOrigin::Staff { .. })
        });
        let candidates = staff_notes.chain(deleted_notes.iter().copied());
        let note = only(candidates.filter(|note| self.is_close(note.total, amount)))?;
        if !self.is_close(-self.gap(DifferenceKind::NetSale)?, note.total) {
            return None;
        }

        let amount = self.money(amount);
        let cause = if deleted_notes.contains(&note) {
            format!("The refund of {amount} was deleted in the shop after it had been paid out.")
        } else {
            format!("A refund of {amount} was entered in the ERP but not in the shop.")
        };
        Some(Cause {
            explains: vec![DifferenceKind::NetSale, DifferenceKind::NetPaid],
            text: format!(
                "{cause} The ERP has {} and {payout}. Enter the refund in the shop without \
                 sending the money again.",
                name_of_note(note),
            ),
            remedy: Remedy::EnterRefundInShop,
        })
    }

    /// The credit notes and payouts that the service made for refunds which the shop has deleted.
    fn deleted_refund(&self) -> Option<Cause> {
        let notes = self.notes_of_deleted_refunds();
        let notes = self.explaining(DifferenceKind::NetSale, notes, |note| -note.total);
        let mut payouts = self.payouts_of_deleted_refunds();
        payouts.retain(|payout| payout.statement == StatementStatus::Unconfirmed);
        let payouts = self.explaining(DifferenceKind::NetPaid, payouts, |payout| payout.amount);

        let mut explains = Vec::new();
        let mut to_cancel = Vec::new();
        let mut to_reverse = Vec::new();
        for note in &notes {
            explains.push(DifferenceKind::NetSale);
            if note.is_posted() {
                to_reverse.push(name_of_note(note));
            } else {
                to_cancel.push(name_of_note(note));
            }
        }
        for payout in &payouts {
            explains.push(DifferenceKind::NetPaid);
            to_reverse.push(journal_entry_of(&name_of_booking(payout)));
        }

        let (cancelled, reversed) = (and_list(&to_cancel), and_list(&to_reverse));
        let steps = match (to_cancel.is_empty(), to_reverse.is_empty()) {
            (true, true) => return None,
            (true, false) => format!("reverse {reversed}"),
            (false, true) => format!("cancel {cancelled}"),
            (false, false) => format!("cancel {cancelled} and reverse {reversed}"),
        };

        // A refund's repayment has no credit note, and the part that was waived has no payout.
        let credited: Decimal = notes.iter().map(|note| note.total).sum();
        let paid_out: Decimal = payouts.iter().map(|payout| -payout.amount).sum();
        let amount = self.money(credited.max(paid_out));

        let cause = if notes.len() > 1 || payouts.len() > 1 {
            format!("Refunds of {amount} in total were deleted in the shop.")
        } else {
            format!("The refund of {amount} was deleted in the shop.")
        };

        // Deleting a refund doesn't get the money back from the customer.
        let text = if payouts.is_empty() {
            format!("{cause} In the ERP, {steps}.")
        } else {
            format!(
                "{cause} If the customer didn't receive the money, {steps} in the ERP. If they \
                 did, enter the refund in the shop again without sending the money a second time."
            )
        };

        Some(Cause {
            explains,
            text,
            remedy: Remedy::CorrectErp,
        })
    }

    /// A payment or payout of ours that staff entered a second time, in the same journal.
    ///
    /// A statement proves that money has moved, so the entry to reverse is the one that's on no
    /// statement. If both are on one, the money really did move twice.
    fn duplicate_entry(&self) -> Option<Cause> {
        let gap = self.gap(DifferenceKind::NetPaid)?;

        // A second instalment can have the same amount as the first.
        let unpaid = self.ledger.balance().payable().unwrap_or_default();
        if gap > Decimal::ZERO && gap <= unpaid {
            return None;
        }

        let ours = only(self.money.posted().filter(|booking| {
            booking.amount == gap && booking.journal.is_some() && self.is_ours_and_needed(booking)
        }))?;
        let staff_entries = self.staff_entries();
        let theirs = only(staff_entries.iter().filter(|entry| entry.amount == gap))?;
        if theirs.journal != ours.journal.as_ref() {
            return None;
        }

        let (our_name, their_name) = (name_of_booking(ours), theirs.name());
        let is_payment = gap > Decimal::ZERO;
        let our_entry = journal_entry_of(&our_name);
        let remedy = match (ours.statement, theirs.statement) {
            (_, StatementStatus::Unconfirmed) => {
                format!("Reverse {} in the ERP.", journal_entry_of(&their_name))
            }
            (StatementStatus::Unconfirmed, _) if theirs.is_linked => {
                format!("Reverse {our_entry} in the ERP, and keep {their_name}.")
            }
            (StatementStatus::Unconfirmed, _) => {
                let document = if is_payment { "invoice" } else { "credit note" };
                format!(
                    "Reverse {our_entry} in the ERP, then match {their_name} with this order's \
                     {document}."
                )
            }
            _ => return None,
        };

        let what = if is_payment { "payment" } else { "refund" };
        Some(Cause {
            explains: vec![DifferenceKind::NetPaid],
            text: format!(
                "The {what} of {} was booked twice, as {our_name} and as {their_name}. {remedy}",
                self.money(gap.abs()),
            ),
            remedy: Remedy::CorrectErp,
        })
    }

    /// A payment or payout of ours that staff cancelled and didn't replace.
    fn cancelled_entry(&self) -> Option<Cause> {
        let amount = -self.gap(DifferenceKind::NetPaid)?;

        let cancelled = only(self.money.bookings.iter().filter(|booking| {
            booking.status == MoneyStatus::Cancelled && booking.amount == amount
        }))?;
        let is_replaced = self.staff_entries().iter().any(|one| one.amount == amount);
        if is_replaced || !self.is_ours_and_needed(cancelled) {
            return None;
        }

        let (name, money) = (name_of_booking(cancelled), self.money(amount.abs()));
        let (text, remedy) = if amount > Decimal::ZERO {
            let text = format!(
                "The order is paid, but {name} ({money}) was cancelled or reversed in the ERP. \
                 Enter it again as an incoming payment whose memo starts with the sales order \
                 number, unless this applies:"
            );
            (text, Remedy::RestorePayment)
        } else {
            let text = format!(
                "The customer was refunded, but {name} ({money}) was cancelled or reversed in the \
                 ERP. Enter it again as an outgoing payment whose memo starts with the sales order \
                 number."
            );
            (text, Remedy::CorrectErp)
        };

        Some(Cause {
            explains: vec![DifferenceKind::NetPaid],
            text,
            remedy,
        })
    }

    /// The posted bookings that have a number of the ERP's own: `payment PBNK/1 (30.00 EUR)`.
    fn list_entries(&self) -> Vec<String> {
        self.money
            .posted()
            .filter(|booking| booking.number.is_some() && booking.journal.is_some())
            .map(|booking| {
                let amount = self.money(booking.amount);
                format!("{} ({amount})", name_of_booking(booking))
            })
            .collect()
    }

    /// Our credit notes for refunds that the order no longer has, unless staff have reversed them.
    fn notes_of_deleted_refunds(&self) -> Vec<&'a SaleDocument> {
        let mut notes: Vec<&SaleDocument> = self
            .standing_documents()
            .filter(|document| match &document.origin {
                DocumentOrigin::Refund { refund_id, .. } => !self.has_refund(refund_id),
                _ => false,
            })
            .collect();

        // The ERP doesn't say which credit note a reversal is for, so the amount decides.
        let documents = self.standing_documents();
        for reversal in documents.filter(|one| one.origin == DocumentOrigin::ReversedCredit) {
            if let Some(place) = notes.iter().position(|note| note.total == reversal.total) {
                notes.remove(place);
            }
        }

        notes
    }

    /// Our payouts for refunds that the order no longer has.
    fn payouts_of_deleted_refunds(&self) -> Vec<&'a MoneyBooking> {
        // A receiver reports no journals, and may list a refund under a reference of its own.
        let in_journals = self.money.posted().filter(|one| one.journal.is_some());

        in_journals
            .filter(|booking| match &booking.origin {
                MoneyOrigin::Payout { refund_id } => !self.has_refund(refund_id),
                _ => false,
            })
            .collect()
    }

    /// The records whose amounts are exactly the gap of a difference: all of them, or a single one.
    fn explaining<T: Copy>(
        &self,
        kind: DifferenceKind,
        records: Vec<T>,
        amount_of: impl Fn(T) -> Decimal,
    ) -> Vec<T> {
        let Some(gap) = self.gap(kind) else {
            return Vec::new();
        };
        if self.is_close(records.iter().copied().map(&amount_of).sum(), gap) {
            return records;
        }

        let fitting = records
            .into_iter()
            .filter(|record| self.is_close(amount_of(*record), gap));
        Vec::from_iter(only(fitting))
    }

    /// Staff's entries that count for this order. One that could be another order's is left out.
    fn staff_entries(&self) -> Vec<StaffEntry<'a>> {
        let linked = self.money.posted().filter(|booking| booking.is_by_staff());
        let linked = linked.map(|booking| StaffEntry {
            number: booking.number.as_deref(),
            amount: booking.amount,
            journal: booking.journal.as_ref(),
            statement: booking.statement,
            is_linked: true,
        });

        let unlinked = self.money.unassigned.iter().filter(|booking| {
            let mut attributed = self.comparison.unassigned.iter();
            attributed.any(|one| one.number == booking.number && one.also_fits.is_empty())
        });
        let unlinked = unlinked.map(|booking| StaffEntry {
            number: Some(&booking.number),
            amount: booking.amount,
            journal: booking.journal.as_ref(),
            statement: booking.statement,
            is_linked: false,
        });

        linked.chain(unlinked).collect()
    }

    /// Whether the service made this booking for a payment or refund that the order still has.
    fn is_ours_and_needed(&self, booking: &MoneyBooking) -> bool {
        match &booking.origin {
            MoneyOrigin::Payment { name } => {
                self.facts.payments.iter().any(|one| one.name == *name)
            }
            MoneyOrigin::Payout { .. } => {
                let mut refunds = self.ledger.refunds().iter();
                refunds.any(|refund| booking.is_payout_of(refund) && !refund.moved().is_zero())
            }
            MoneyOrigin::Staff { .. } => false,
        }
    }

    /// `id` is our ID of a refund, or the shop's.
    fn has_refund(&self, id: &str) -> bool {
        self.ledger.refunds().iter().any(|entry| {
            entry.id.as_deref() == Some(id)
                || entry.refund.external_refund_id.as_deref() == Some(id)
        })
    }

    fn standing_documents(&self) -> impl Iterator<Item = &'a SaleDocument> {
        let documents = self.sale.books.iter().flat_map(|books| &books.documents);
        documents.filter(|document| document.status != DocumentStatus::Cancelled)
    }

    /// The ERP's amount minus the shop's, if the two differ.
    fn gap(&self, kind: DifferenceKind) -> Option<Decimal> {
        let mut differences = self.comparison.differences.iter();
        Some(differences.find(|one| one.kind == kind)?.gap())
    }

    fn is_close(&self, one: Decimal, other: Decimal) -> bool {
        let minor_digits = self.ledger.order().minor_digits();
        let books = self.comparison.books.as_ref();
        let tolerance = books.map_or(Decimal::ZERO, |books| books.tolerance(minor_digits));

        (one - other).abs() <= tolerance
    }

    fn money(&self, amount: Decimal) -> String {
        format_money(amount, self.ledger)
    }
}

/// The item, if there's exactly one. Choosing among several would be a guess.
fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    items.next().is_none().then_some(first)
}

/// What staff reverse to undo a payment. With an audit trail, as in Germany, Odoo lets them reset
/// the payment to a draft but then refuses to cancel it.
fn journal_entry_of(payment: &str) -> String {
    format!("the journal entry of {payment}")
}

fn name_of_note(note: &SaleDocument) -> String {
    let kind = if note.is_posted() {
        "credit note"
    } else {
        "draft credit note"
    };
    named(kind, note.number.as_deref())
}

fn name_of_booking(booking: &MoneyBooking) -> String {
    name_of_entry(booking.statement, booking.number.as_deref())
}

fn name_of_entry(statement: StatementStatus, number: Option<&str>) -> String {
    match statement {
        StatementStatus::Line => named("statement line", number),
        StatementStatus::Unconfirmed | StatementStatus::Confirmed => named("payment", number),
    }
}
