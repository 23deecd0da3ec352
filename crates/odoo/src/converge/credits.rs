//! Decides which credit notes a sale lacks. No I/O.
//!
//! The aim: once staff have invoiced what Odoo lists as *To Invoice* and posted the drafts, invoices
//! less credit notes are the net sale. A row that is linked to a sale's line does not change that
//! sum, because Odoo invoices its quantity again; only the line's quantity and unlinked rows do.

use std::collections::HashMap;

use connector::erp::MessageType;
use model::ledger::{RefundEntry, Stop};
use model::refund::RefundedLine;
use rust_decimal::Decimal;

use super::books::{Document, Kind, Status};
use super::correction::Correction;
use super::position::Position;
use super::snapshot::{Sale, SaleLine};
use super::{Goal, Problems};

/// Quantities by the id of the sale's line.
pub(super) type Pieces = HashMap<i64, Decimal>;

/// A refund's credit note that is to be made.
pub(super) struct Missing<'a> {
    pub(super) entry: &'a RefundEntry,
    /// The refund's credit, less what Odoo has credited already.
    pub(super) amount: Decimal,
    /// The refund's lines, without the goods that staff have credited.
    pub(super) items: Vec<RefundedLine>,
    /// What it links to the sale's lines.
    pub(super) links: Pieces,
}

pub(super) struct CreditPlan<'a> {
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
) -> CreditPlan<'a> {
    let unassigned = positions
        .iter()
        .map(|position| (position.sold.id, position.taken_off()))
        .collect();
    let mut planner = Planner {
        goal,
        sale,
        positions,
        surplus: Decimal::ZERO,
        unassigned,
        reserved: Pieces::new(),
    };
    planner.surplus = sale
        .books
        .counted()
        .map(|document| planner.lasting_credit(document))
        .sum();
    planner.surplus += planner.final_reversals() + planner.unbilled_goods();

    // What Odoo has belongs first to its own refund, then to those booked by hand, then to the oldest.
    let mut entries: Vec<&RefundEntry> = goal
        .ledger
        .refunds()
        .iter()
        .filter(|entry| entry.credit().is_some())
        .collect();
    entries.sort_by_key(|entry| (sale.books.note_of(entry).is_none(), entry.id.is_some()));
    let notes: Vec<Missing<'_>> = entries
        .into_iter()
        .filter_map(|entry| planner.offset_credit(entry))
        .collect();

    let mut correction = Correction::default();
    if !sale.is_cancelled() {
        correction = Correction::of(goal, sale, positions, &planner.reserved, problems);
        correction.offset(planner.surplus, goal.tolerance());
    }
    CreditPlan { notes, correction }
}

impl<'a> Planner<'a> {
    /// What a document credits beyond the goods that Odoo will invoice again.
    fn lasting_credit(&self, document: &Document) -> Decimal {
        let unlinked: Decimal = document
            .rows
            .iter()
            .filter(|row| row.sale_lines.is_empty())
            .map(|row| row.total)
            .sum();
        match document.kind {
            Kind::Invoice => Decimal::ZERO,
            Kind::Correction | Kind::Manual => unlinked,
            // A refund may credit goods at another price than they are sold for.
            Kind::Refund(_) | Kind::Reversal => {
                -document.sign()
                    * (document.total - self.value(|position| document.qty_of(position.sold.id)))
            }
        }
    }

    /// What staff have reversed of the invoices. Odoo offers to invoice it again, but as in the
    /// comparison nobody is expected to once nothing is left to ship.
    fn final_reversals(&self) -> Decimal {
        if self.is_waiting() || !self.sale.open_deliveries().is_empty() {
            return Decimal::ZERO;
        }
        let books = &self.sale.books;
        let reversed = |sold: &SaleLine| {
            let qty: Decimal = books.manual_rows(sold.id).map(|row| row.qty).sum();
            let total: Decimal = books.manual_rows(sold.id).map(|row| row.total).sum();
            let offered = sold.qty - sold.unbilled() - books.invoiced(sold.id);
            (total * offered.min(qty).max(Decimal::ZERO)).checked_div(qty)
        };
        self.sale.lines.iter().filter_map(reversed).sum()
    }

    /// The value of the goods that Odoo credits by itself, if refunds without quantities are for them.
    fn unbilled_goods(&self) -> Decimal {
        let value = self.value(|position| position.sold.unbilled());
        let is_refunded = value <= self.goal.ledger.credit_without_goods() + self.goal.tolerance();
        if is_refunded && !self.is_waiting() {
            value
        } else {
            Decimal::ZERO
        }
    }

    /// Whether goods may still get a delivery.
    fn is_waiting(&self) -> bool {
        let is_called_off = matches!(
            self.goal.ledger.stop(),
            Some(Stop::Refunded | Stop::Cancelled)
        );
        !self.sale.is_confirmed() || (self.sale.is_stopped() && !is_called_off)
    }

    fn value(&self, qty: impl Fn(&Position<'_>) -> Decimal) -> Decimal {
        self.positions
            .iter()
            .map(|position| position.value(qty(position)))
            .sum()
    }

    /// Sets a refund's credit against what Odoo has. Returns its credit note, if that is to be made.
    fn offset_credit(&mut self, entry: &'a RefundEntry) -> Option<Missing<'a>> {
        let links = self.assign_goods(entry);
        let credit = entry.credited();
        let items = entry.split.items.clone();
        let beyond_goods = credit - self.value(|position| links[&position.sold.id]);
        let tolerance = self.goal.tolerance();
        if let Some(note) = self.sale.books.note_of(entry) {
            self.surplus -= beyond_goods;
            // An earlier attempt may have ended before the rounding line.
            let lacking = credit - note.total;
            let is_unfinished =
                note.status == Status::Draft && !lacking.is_zero() && lacking.abs() <= tolerance;
            return (is_unfinished && self.is_due(entry)).then_some(Missing {
                entry,
                amount: credit,
                items,
                links,
            });
        }
        let available = if self.surplus > tolerance {
            self.surplus
        } else {
            Decimal::ZERO
        };
        if !self.is_due(entry) {
            self.surplus -= beyond_goods.clamp(Decimal::ZERO, available);
            self.reserve(&links);
            return None;
        }
        let mut missing = Missing {
            entry,
            amount: credit,
            items,
            links,
        };
        if self.sale.is_cancelled() && self.sale.books.invoices().next().is_some() {
            let standing: Decimal = self
                .sale
                .books
                .counted()
                .map(|document| document.sign() * document.total)
                .sum();
            missing.amount = credit.min(standing);
        } else {
            self.leave_out_credited_goods(&mut missing);
            missing.amount = (missing.amount - available).round_dp(self.goal.order.minor_digits());
        }
        if missing.amount < credit && missing.amount <= tolerance {
            self.surplus -= beyond_goods;
            return None;
        }
        self.reserve(&missing.links);
        self.surplus -= available;
        Some(missing)
    }

    /// Takes the goods off a credit note that one by staff has already.
    fn leave_out_credited_goods(&self, missing: &mut Missing<'_>) {
        let books = &self.sale.books;
        for position in self.positions {
            let sold = position.sold;
            let Some((line, linked)) = position.line.zip(missing.links.get_mut(&sold.id)) else {
                continue;
            };
            // With the whole link, Odoo would invoice this much again.
            let twice = sold.qty + *linked - books.invoiced(sold.id);
            let credited = books.credited_by_staff(sold.id).min(twice).min(*linked);
            if credited <= Decimal::ZERO {
                continue;
            }

            let names_goods = |item: &RefundedLine| {
                line.line_id.as_ref() == Some(&item.line_id) && !item.qty.is_zero()
            };
            let Some(place) = missing.items.iter().position(names_goods) else {
                continue;
            };
            let value = position
                .value(credited)
                .round_dp(self.goal.order.minor_digits());
            *linked -= credited;
            missing.amount -= value;
            let item = &mut missing.items[place];
            item.qty -= (credited * line.qty / position.ordered).round_dp(6);
            item.amount = item
                .amount
                .map(|amount| (amount - value).max(Decimal::ZERO));
            if item.qty <= Decimal::ZERO {
                missing.items.remove(place);
            }
        }
    }

    /// Only a refund's own message makes its credit note, so that one which a clerk has deleted
    /// stays deleted. Any message replaces an outdated draft.
    fn is_due(&self, entry: &RefundEntry) -> bool {
        let is_own = self.goal.is(MessageType::RefundCreated)
            && entry.id.as_deref() == self.goal.refund_id();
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
}

#[cfg(test)]
mod tests {
    use super::super::story::check;

    #[test]
    fn only_a_refunds_own_message_makes_its_credit_note() {
        check(
            "refund A 5; send A                           => note A 5
             refund A 5                                   => nothing
             refund A 5; refund B 7; send B               => note B 7
             refund A 5; draft note A 5; send A           => nothing
             refund A 5; note A 5; send A                 => nothing
             refund A 5; note A 5; refund B 5; send B     => note B 5
             refund X 5                                   => nothing",
        );
    }

    #[test]
    fn any_message_replaces_an_outdated_draft() {
        check(
            "refund A 5; outdated note A 8                     => note A 5
             refund A 5; outdated note A 8; refund B 2; send B => note A 5; note B 2",
        );
    }

    #[test]
    fn a_draft_that_only_lacks_its_rounding_line_is_finished() {
        check(
            "refund A 5; draft note A 4.99; send A => note A 5
             refund A 5; draft note A 4.90; send A => nothing
             refund A 5; note A 4.99; send A       => nothing",
        );
    }

    #[test]
    fn only_goods_that_the_customer_does_not_have_are_linked() {
        check(
            "refund A 10 for 1; sale 2 at 10; send A                        => note A 10 for 1 linking 1
             refund A 10 for 1; shipped 3; send A                           => note A 10 for 1
             refund A 10 for 1; shipped 3; returned 1; sale 2 at 10; send A => note A 10 for 1 linking 1
             refund A 20 for 2; shipped 2; sale 2 at 10; send A             => note A 20 for 2 linking 1",
        );
    }

    #[test]
    fn what_staff_have_credited_is_not_credited_again() {
        check(
            "invoice 3 at 10; staff 5; refund A 5; send A    => nothing
             invoice 3 at 10; staff 5; refund A 8; send A    => note A 3
             invoice 3 at 10; staff 4.98; refund A 5; send A => nothing
             invoice 3 at 10; staff 0.02; refund A 5; send A => note A 5
             invoice 3 at 10; staff 5; reversal 5; refund A 5; send A => note A 5
             invoice 3 at 10; staff 1 at 10; refund A 10 for 1; sale 2 at 10; send A => nothing
             invoice 3 at 10; staff 1 at 10; refund A 20 for 2; sale 1 at 10; send A => note A 10 for 1 linking 1",
        );
    }

    #[test]
    fn credit_by_staff_counts_first_for_a_refund_without_id_and_then_for_the_oldest() {
        check(
            "staff 5; refund A 5; refund X 5; send A => note A 5
             staff 5; refund A 5; refund B 5; send B => note B 5
             staff 5; refund A 5; refund B 5; send A => nothing
             staff 8; refund A 5; refund B 5; send B => note B 2",
        );
    }

    #[test]
    fn the_posted_credit_note_of_a_deleted_refund_counts_for_the_next_refund() {
        check(
            "note A 10; refund B 30; send B       => note B 20
             draft note A 10; refund B 30; send B => note B 30",
        );
    }

    #[test]
    fn a_reversed_invoice_is_a_credit_once_nothing_is_left_to_ship() {
        check(
            "shipped 3; invoice 3 at 10; staff 3 at 10; refund A 30; send A => nothing
             shipped 2; invoice 3 at 10; staff 3 at 10; refund A 30; send A => note A 30
             shipped 3; invoice 3 at 10; staff 3 at 10; invoice 3 at 10; refund A 30; send A => note A 30",
        );
    }

    #[test]
    fn a_return_that_odoo_does_not_invoice_needs_no_credit_note() {
        check(
            "by delivery; shipped 3; returned 1; refund A 10; send A => nothing
             by delivery; shipped 3; returned 1; refund A 15; send A => note A 5
             by delivery; shipped 3; returned 1; refund A 4; send A  => note A 4
             shipped 3; returned 1; refund A 10; send A              => note A 10",
        );
    }

    #[test]
    fn a_cancelled_sale_is_credited_no_more_than_its_invoices_charge() {
        check(
            "cancelled; invoice 3 at 10; refund A 30; send A                => note A 30
             cancelled; invoice 2 at 10; refund A 30; send A                => note A 20
             cancelled; invoice 3 at 10; staff 3 at 10; refund A 30; send A => nothing",
        );
    }
}
