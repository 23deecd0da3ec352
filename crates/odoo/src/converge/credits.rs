//! Decides which credit notes a sale lacks. No I/O.
//!
//! The aim: once staff have invoiced what Odoo lists as *To Invoice* and posted the drafts, invoices
//! less credit notes are the net sale. A row that is linked to a sale's line does not change that
//! sum, because Odoo invoices its quantity again; only the line's quantity and unlinked rows do.

use std::collections::HashMap;

use connector::erp::MessageType;
use model::ledger::RefundEntry;
use rust_decimal::Decimal;

use super::books::{Document, Kind, Status};
use super::correction::Correction;
use super::position::Position;
use super::snapshot::Sale;
use super::{Goal, Problems};

/// Quantities by the id of the sale's line.
pub(super) type Pieces = HashMap<i64, Decimal>;

/// A refund's credit note that is to be made.
pub(super) struct Missing<'a> {
    pub(super) entry: &'a RefundEntry,
    /// The refund's credit, less what Odoo has credited already.
    pub(super) amount: Decimal,
    /// What it links to the sale's lines.
    pub(super) links: Pieces,
}

pub(super) struct Plan<'a> {
    pub(super) notes: Vec<Missing<'a>>,
    pub(super) correction: Correction<'a>,
}

struct Planner<'a> {
    goal: &'a Goal<'a>,
    sale: &'a Sale,
    positions: &'a [Position<'a>],
    /// Credit in Odoo that no refund accounts for so far. Below zero, credit is missing.
    surplus: Decimal,
    /// Goods that are taken off their line, and not assigned to a refund so far.
    unassigned: Pieces,
    /// Goods that are left to a credit note which does not exist yet.
    reserved: Pieces,
}

pub(super) fn plan<'a>(
    goal: &'a Goal<'a>,
    sale: &'a Sale,
    positions: &'a [Position<'a>],
    problems: &mut Problems,
) -> Plan<'a> {
    let unassigned = positions.iter().map(|position| (position.sold.id, position.taken_off())).collect();
    let mut planner = Planner { goal, sale, positions, surplus: Decimal::ZERO, unassigned, reserved: Pieces::new() };
    planner.surplus = sale.books.counted().map(|document| planner.lasting_credit(document)).sum();

    // What Odoo has belongs first to its own refund, then to those booked by hand, then to the oldest.
    let mut entries: Vec<&RefundEntry> = goal.ledger.refunds.iter().filter(|entry| entry.credit().is_some()).collect();
    entries.sort_by_key(|entry| (sale.books.note_of(entry).is_none(), entry.id.is_some()));
    let notes: Vec<Missing<'_>> = entries.into_iter().filter_map(|entry| planner.settle(entry, problems)).collect();

    let mut correction = Correction::default();
    if !sale.is_cancelled() {
        correction = Correction::of(goal, sale, positions, &planner.reserved, problems);
        planner.surplus -= correction.offset(planner.surplus, goal.tolerance());
        // A refund that gets its credit note is not at fault for an older difference.
        if planner.surplus.abs() > goal.tolerance() && (goal.covers_all_lines() || notes.is_empty()) {
            problems.add(planner.difference());
        }
    }
    Plan { notes, correction }
}

impl<'a> Planner<'a> {
    /// What a document credits beyond the goods that Odoo will invoice again.
    fn lasting_credit(&self, document: &Document) -> Decimal {
        let unlinked: Decimal = document.rows.iter().filter(|row| row.sale_lines.is_empty()).map(|row| row.total).sum();
        match document.kind {
            Kind::Invoice => Decimal::ZERO,
            Kind::Correction | Kind::Manual => unlinked,
            // A refund may credit goods at another price than they are sold for.
            Kind::Refund(_) | Kind::Reversal => {
                -document.sign() * (document.total - self.value(|position| document.qty_of(position.sold.id)))
            }
        }
    }

    fn value(&self, qty: impl Fn(&Position<'_>) -> Decimal) -> Decimal {
        self.positions.iter().map(|position| position.value(qty(position))).sum()
    }

    /// Sets a refund's credit against what Odoo has. Returns its credit note, if that is to be made.
    fn settle(&mut self, entry: &'a RefundEntry, problems: &mut Problems) -> Option<Missing<'a>> {
        let links = self.assign_goods(entry);
        let credit = entry.credited();
        let beyond_goods = credit - self.value(|position| links[&position.sold.id]);
        let tolerance = self.goal.tolerance();
        if let Some(note) = self.sale.books.note_of(entry) {
            self.surplus -= beyond_goods;
            // An earlier attempt may have ended before the rounding line.
            let lacking = credit - note.total;
            let is_unfinished = note.status == Status::Draft && !lacking.is_zero() && lacking.abs() <= tolerance;
            return (is_unfinished && self.is_due(entry)).then_some(Missing { entry, amount: credit, links });
        }
        let available = if self.surplus > tolerance { self.surplus } else { Decimal::ZERO };
        if !self.is_due(entry) {
            self.surplus -= beyond_goods.clamp(Decimal::ZERO, available);
            self.reserve(&links);
            return None;
        }
        let reversed = self.value(|position| self.reversed_by_staff(position, links[&position.sold.id]));
        let is_covered = available + reversed > Decimal::ZERO && available + reversed >= credit - tolerance;
        let stays_reversed = self.sale.is_cancelled() || available >= beyond_goods - tolerance;
        if is_covered && stays_reversed {
            self.surplus -= beyond_goods;
            return None;
        }
        self.reserve(&links);
        if reversed > Decimal::ZERO {
            self.surplus -= beyond_goods.clamp(Decimal::ZERO, available);
            problems.add(format!(
                "the refund of {} has no credit note, because staff have already reversed {} of the invoice; if that was \
                 for this refund, credit any rest by hand and do not invoice it again, otherwise invoice it again and retry",
                self.goal.money(credit),
                self.goal.money(reversed)
            ));
            return None;
        }
        self.surplus -= available;
        Some(Missing { entry, amount: credit - available, links })
    }

    /// Only a refund's own message makes its credit note, so that one which a clerk has deleted
    /// stays deleted. Any message replaces an outdated draft.
    fn is_due(&self, entry: &RefundEntry) -> bool {
        let is_own = self.goal.is(MessageType::RefundCreated) && entry.id.as_deref() == self.goal.refund_id();
        let is_outdated = |note: &Document| note.is_of(entry) && note.status == Status::Outdated;
        entry.id.is_some() && (is_own || self.sale.books.0.iter().any(is_outdated))
    }

    fn assign_goods(&mut self, entry: &RefundEntry) -> Pieces {
        let assign = |position: &Position<'_>| {
            let unassigned = self.unassigned.entry(position.sold.id).or_default();
            let qty = position.linkable(entry).min(*unassigned);
            *unassigned -= qty;
            (position.sold.id, qty)
        };
        self.positions.iter().map(assign).collect()
    }

    fn reserve(&mut self, links: &Pieces) {
        for (sale_line, qty) in links {
            *self.reserved.entry(*sale_line).or_default() += qty;
        }
    }

    /// The quantity that staff have credited from the invoice, and that Odoo would invoice again
    /// after a credit note which links `linked` more.
    fn reversed_by_staff(&self, position: &Position<'_>, linked: Decimal) -> Decimal {
        let books = &self.sale.books;
        let manual = books.counted().filter(|document| document.kind == Kind::Manual);
        let reversed: Decimal = manual.map(|document| document.qty_of(position.sold.id)).sum();
        reversed.min(position.sold.qty + linked - books.invoiced(position.sold.id)).max(Decimal::ZERO)
    }

    fn difference(&self) -> String {
        let notes = self.sale.books.counted().filter(|document| document.sign() < Decimal::ZERO);
        let describe = |note: &Document| {
            format!("{} of {}", note.number.as_deref().unwrap_or("a draft"), self.goal.money(note.total))
        };
        let notes = notes.map(describe).collect::<Vec<_>>().join(", ");
        let amount = self.goal.money(self.surplus.abs());
        if self.surplus > Decimal::ZERO {
            format!("the sale is credited {amount} too much ({notes}); reverse that amount of the credit note")
        } else {
            format!("the sale is credited {amount} too little ({notes}); add a credit note to its invoice")
        }
    }
}
