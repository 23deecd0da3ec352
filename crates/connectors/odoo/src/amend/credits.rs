//! Decides which credit notes a sale lacks. No I/O.
//!
//! The aim is that invoices less credit notes equal the net sale, once staff have invoiced what Odoo
//! lists as *To Invoice* and have posted the drafts. A row that is linked to a line of the sale does
//! not change that sum, because Odoo invoices its quantity again. Only the line's quantity and the
//! unlinked rows do.
//!
//! Credit that Odoo has and that no refund accounts for is the *surplus*. Staff write a credit note
//! of 5 for a scratched mug, and the shop then refunds 8. The surplus of 5 counts for that refund, so
//! its credit note is for 3.

use connector::erp::MessageType;
use ledger::sale::DocumentStatus;
use ledger::{RefundEntry, Stop};
use model::refund::RefundedLine;
use rust_decimal::Decimal;

use super::correction::Correction;
use super::current::CurrentSale;
use super::documents::{is_about_refund, is_for, is_invoice_of_sale};
use super::goal::Goal;
use super::position::{Pieces, Position, QUANTITY_DIGITS};
use super::problems::Problems;
use super::sold_line::SoldLine;
use crate::read::OdooDocument;

/// The credit notes that are to be made.
pub(super) struct CreditPlan<'a> {
    pub(super) notes: Vec<MissingNote<'a>>,
    pub(super) correction: Correction<'a>,
}

/// A refund's credit note that is to be made, or to be finished.
pub(super) struct MissingNote<'a> {
    pub(super) refund: &'a RefundEntry,
    /// The refund's credit, less what Odoo has credited already.
    pub(super) amount: Decimal,
    /// The refund's lines, without the goods that staff have credited.
    pub(super) items: Vec<RefundedLine>,
    /// The quantities that the credit note links to the sale's lines.
    pub(super) links: Pieces,
}

pub(super) fn plan<'a>(
    goal: &'a Goal<'a>,
    sale: &'a CurrentSale,
    positions: &'a [Position<'a>],
    problems: &mut Problems,
) -> CreditPlan<'a> {
    let mut planner = Planner::new(goal, sale, positions);

    // The credit in Odoo belongs first to the refunds that have their own credit note, then to those
    // that were booked by hand, and then to the oldest.
    let mut refunds: Vec<&RefundEntry> = goal.ledger.refunds().iter().collect();
    refunds.retain(|refund| refund.credit().is_some());
    refunds.sort_by_key(|refund| {
        let has_credit_note = sale.documents.credit_note_of(refund).is_some();
        let is_booked_by_hand = refund.id.is_none();
        (!has_credit_note, !is_booked_by_hand)
    });

    let mut notes = Vec::new();
    for refund in refunds {
        notes.extend(planner.account_for(refund));
    }

    // Whoever cancels a sale handles its invoice.
    let mut correction = Correction::default();
    if !sale.is_cancelled() {
        correction = Correction::of(
            goal,
            &sale.documents,
            positions,
            &planner.reserved,
            problems,
        );
        correction.deduct(planner.surplus, goal.tolerance());
    }
    CreditPlan { notes, correction }
}

/// Hands out the credit in Odoo and the deducted goods, to one refund after the other.
struct Planner<'a> {
    goal: &'a Goal<'a>,
    sale: &'a CurrentSale,
    positions: &'a [Position<'a>],
    /// Credit in Odoo that no refund accounts for so far. Below zero, credit is missing.
    surplus: Decimal,
    /// Goods that are deducted from their line, and are not assigned to a refund so far.
    unassigned: Pieces,
    /// Goods that are left to a refund's credit note which does not exist yet.
    reserved: Pieces,
}

impl<'a> Planner<'a> {
    fn new(goal: &'a Goal<'a>, sale: &'a CurrentSale, positions: &'a [Position<'a>]) -> Self {
        let deducted = positions
            .iter()
            .map(|position| (position.sold.id, position.deducted()));
        let mut planner = Planner {
            goal,
            sale,
            positions,
            surplus: Decimal::ZERO,
            unassigned: deducted.collect(),
            reserved: Pieces::new(),
        };

        let in_documents: Decimal = sale
            .documents
            .counted()
            .map(|document| planner.lasting_credit(document))
            .sum();
        planner.surplus = in_documents + (planner.final_reversals() + planner.unbilled_goods());
        planner
    }

    /// What a document credits beyond the goods that Odoo is going to invoice again.
    fn lasting_credit(&self, document: &OdooDocument) -> Decimal {
        if is_invoice_of_sale(document) {
            return Decimal::ZERO;
        }

        // A refund may credit goods at another price than that at which Odoo invoices them again.
        if is_about_refund(document) {
            let linked_goods = self.value(|position| document.qty_of(position.sold.id));
            return -document.sign() * (document.total - linked_goods);
        }

        let unlinked = document.rows.iter().filter(|row| row.sale_lines.is_empty());
        unlinked.map(|row| row.total).sum()
    }

    /// What staff have reversed of the invoices for good. Odoo offers to invoice those goods again,
    /// but as in the comparison, nobody is expected to do so once nothing is left to ship.
    fn final_reversals(&self) -> Decimal {
        if self.are_goods_waiting() || self.sale.has_open_delivery_order() {
            return Decimal::ZERO;
        }

        let lines = self.sale.lines.iter();
        lines.filter_map(|sold| self.reversed_value(sold)).sum()
    }

    /// The value of the pieces of a line that staff have credited, and have not invoiced again.
    fn reversed_value(&self, sold: &SoldLine) -> Option<Decimal> {
        let documents = &self.sale.documents;
        let credited_qty: Decimal = documents.staff_rows(sold.id).map(|row| row.qty).sum();
        let credited_total: Decimal = documents.staff_rows(sold.id).map(|row| row.total).sum();

        let to_invoice = sold.qty - sold.unbilled() - documents.invoiced(sold.id);
        let reversed_qty = to_invoice.min(credited_qty).max(Decimal::ZERO);
        (credited_total * reversed_qty).checked_div(credited_qty)
    }

    /// The value of the goods that Odoo does not charge for, if refunds without quantities cover it.
    ///
    /// Odoo invoices delivered quantities, and a mug of 10 has come back. A refund of 10 that names
    /// no goods is then taken to be for that mug, and needs no credit note.
    fn unbilled_goods(&self) -> Decimal {
        if self.are_goods_waiting() {
            return Decimal::ZERO;
        }

        let value = self.value(|position| position.sold.unbilled());
        let credit = self.goal.ledger.credit_for_unnamed_returns();
        let is_refunded = value <= credit + self.goal.tolerance();
        if is_refunded { value } else { Decimal::ZERO }
    }

    /// Whether goods have no delivery order now, and may still get one.
    fn are_goods_waiting(&self) -> bool {
        let is_stop_final = matches!(
            self.goal.ledger.stop(),
            Some(Stop::Refunded | Stop::Cancelled)
        );
        !self.sale.is_confirmed() || (self.sale.is_stopped() && !is_stop_final)
    }

    /// What Odoo invoices for a quantity of each line.
    fn value(&self, qty: impl Fn(&Position<'_>) -> Decimal) -> Decimal {
        self.positions
            .iter()
            .map(|position| position.value(qty(position)))
            .sum()
    }

    /// Sets a refund's credit against what Odoo has. Returns its credit note, if that is to be made.
    fn account_for(&mut self, refund: &'a RefundEntry) -> Option<MissingNote<'a>> {
        let credit = refund.credited();
        let tolerance = self.goal.tolerance();
        let mut missing = MissingNote {
            refund,
            amount: credit,
            items: refund.split.items.clone(),
            links: self.assign_goods(refund),
        };

        // The deducted goods lower the sale by themselves. Only the rest of the credit needs surplus.
        let beyond_goods = credit - self.value(|position| missing.links[&position.sold.id]);

        if let Some(note) = self.sale.documents.credit_note_of(refund) {
            self.surplus -= beyond_goods;

            // An earlier attempt may have ended before it added the rounding line.
            let lacking = credit - note.total;
            let lacks_rounding = !lacking.is_zero() && lacking.abs() <= tolerance;
            let is_unfinished = note.status == DocumentStatus::Draft && lacks_rounding;
            return (is_unfinished && self.is_due(refund)).then_some(missing);
        }

        // A surplus within the tolerance comes from rounding, and is no credit.
        let available = if self.surplus > tolerance {
            self.surplus
        } else {
            Decimal::ZERO
        };

        // This message does not make the credit note, but must leave the refund its share.
        if !self.is_due(refund) {
            self.surplus -= beyond_goods.clamp(Decimal::ZERO, available);
            self.reserve(&missing.links);
            return None;
        }

        if self.sale.is_cancelled() && self.sale.documents.has_invoice() {
            // Nothing more is invoiced of a cancelled sale, so its documents alone decide.
            missing.amount = credit.min(self.sale.documents.net_total());
        } else {
            for position in self.positions {
                self.leave_out_goods_credited_by_staff(&mut missing, position);
            }
            missing.amount = (missing.amount - available).round_dp(self.goal.order.minor_digits());
        }

        let is_credited_already = missing.amount < credit && missing.amount <= tolerance;
        if is_credited_already {
            self.surplus -= beyond_goods;
            return None;
        }

        self.reserve(&missing.links);
        self.surplus -= available;
        Some(missing)
    }

    /// Removes those goods of a line from a credit note that a credit note by staff has already.
    ///
    /// Three mugs are invoiced, and staff have credited one. The shop then refunds two. Our credit
    /// note is for one mug.
    fn leave_out_goods_credited_by_staff(
        &self,
        missing: &mut MissingNote<'_>,
        position: &Position<'_>,
    ) {
        let documents = &self.sale.documents;
        let sold = position.sold;
        let (Some(line), Some(linked)) = (position.line, missing.links.get_mut(&sold.id)) else {
            return;
        };

        // With the whole link, Odoo would offer to invoice this quantity again.
        let to_invoice = sold.qty + *linked - documents.invoiced(sold.id);
        let credited_by_staff = documents.credited_by_staff(sold.id);
        let left_out = credited_by_staff.min(to_invoice).min(*linked);
        if left_out <= Decimal::ZERO {
            return;
        }

        let place = missing
            .items
            .iter()
            .position(|item| line.line_id.as_ref() == Some(&item.line_id) && !item.qty.is_zero());
        let Some(place) = place else {
            return;
        };

        let digits = self.goal.order.minor_digits();
        let value = position.value(left_out).round_dp(digits);
        *linked -= left_out;
        missing.amount -= value;

        // The refund's line is in the order's unit.
        let item = &mut missing.items[place];
        item.qty -= (left_out * line.qty / position.ordered).round_dp(QUANTITY_DIGITS);
        if let Some(amount) = &mut item.amount {
            *amount = (*amount - value).max(Decimal::ZERO);
        }
        if item.qty <= Decimal::ZERO {
            missing.items.remove(place);
        }
    }

    /// Whether this message makes a refund's credit note.
    ///
    /// Only a refund's own message does, so that a credit note which staff have deleted stays
    /// deleted. But any message replaces an outdated draft.
    fn is_due(&self, refund: &RefundEntry) -> bool {
        let Some(refund_id) = refund.id.as_deref() else {
            return false;
        };

        let is_own_message =
            self.goal.is(MessageType::RefundCreated) && self.goal.refund_id() == Some(refund_id);
        let mut outdated = self.sale.documents.outdated();
        is_own_message || outdated.any(|draft| is_for(draft, refund))
    }

    /// Gives a refund its share of the deducted goods. The result has an entry for every line.
    fn assign_goods(&mut self, refund: &RefundEntry) -> Pieces {
        let mut assigned = Pieces::new();
        for position in self.positions {
            let unassigned = self.unassigned.entry(position.sold.id).or_default();
            let qty = position.linkable(refund).min(*unassigned);
            *unassigned -= qty;
            assigned.insert(position.sold.id, qty);
        }
        assigned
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
