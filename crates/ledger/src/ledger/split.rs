//! Splits each refund into a credit and a repayment.
//!
//! A customer pays 100. The shop reduces the order to 70, and refunds 40. Of that refund, 30 are a
//! repayment, because the edit has already lowered the sale by 30. The other 10 are a credit, and
//! get a credit note. The result is the same if the refund comes before the edit.
//!
//! The [balance](super::Balance) says how much is overpaid. This file decides which refund repays
//! that amount, and which of the refund's pieces are then no longer credited.
//!
//! The examples use an order of eight mugs at 10 and one book at 20, which costs 100.

use model::body::{List, Text, UnsignedDecimal};
use model::order::{MAX_LINES, Order, OrderLine};
use model::refund::{Refund, RefundedLine, ReturnedVia};
use model::shipment::ShippedLine;
use rust_decimal::Decimal;

use super::{Ledger, RefundBooking};
use crate::tolerance;

/// Stands among the lowered lines for a discount: an edit that has lowered the total, but no
/// quantity. It is stored, and no `lineId` is empty.
pub(super) const DISCOUNT: &str = "";

model::body! {
    /// What a refund means for the sale. A later edit of the order can change the split.
    pub struct Split {
        /// The part of the refund that returns an overpayment. The rest is a credit.
        repaid: UnsignedDecimal<15, 6>,
        /// The part of the refund that moved no money, because the customer had not paid it.
        waived: UnsignedDecimal<15, 6>,
        /// The refund's lines, without the pieces and amounts that belong to the repayment.
        items: List<RefundedLine, 0, MAX_LINES>,
        /// The credited pieces that had come back before the refund.
        returns: List<ShippedLine, 0, MAX_LINES>,
        /// The `lineId`s for which the service assigned the refund to an unshipped piece, although
        /// the shop could have meant a shipped one.
        assumed_unshipped: List<Text<1, 64>, 0, MAX_LINES>,
        /// Whether an operator is asked about those lines. A stored split may lack this field.
        is_asked: bool = false,
        /// The pieces that the refund names beyond what was left of their lines. Only their amount
        /// is credited.
        surplus: List<ShippedLine, 0, MAX_LINES>,
        /// The `lineId`s whose units are credited, although the refund may only return a discount.
        may_be_discount: List<Text<1, 64>, 0, MAX_LINES>,
        /// The [key](RefundEntry::key) of the refund that this one [may repeat](Ledger::repeats).
        repeats: Option<Text<1, 255>>,
        /// Whether an operator has said that both are the same money.
        is_same_money: bool = false,
        /// Whether version 0.1 or 0.2 recorded the refund, and the order hadn't changed since when
        /// an upgrade added this split.
        is_inferred: bool = false,
    }
}

/// A refund in a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefundEntry {
    /// The service's id of the refund. A refund that was booked by hand has none, and is never
    /// sent.
    pub id: Option<String>,
    /// The refund as it was reported.
    pub refund: Refund,
    /// What the refund means for the sale.
    pub split: Split,
    /// What is known about the money of a refund that was booked by hand. `None` for any other.
    pub booking: Option<RefundBooking>,
}

impl RefundEntry {
    /// The amount of the refund's credit note: the refund less its repayment.
    #[must_use]
    pub fn credited(&self) -> Decimal {
        self.refund.amount - self.split.repaid
    }

    /// The money that has gone back to the customer: the refund less its waived and its
    /// [unreturned](RefundEntry::unreturned) part.
    #[must_use]
    pub fn moved(&self) -> Decimal {
        self.refund.amount - self.split.waived - self.unreturned()
    }

    /// The money that this refund grants the customer, and that has not gone back.
    #[must_use]
    pub fn unreturned(&self) -> Decimal {
        let granted = self.refund.amount - self.split.waived;

        match &self.booking {
            Some(booking) => booking.unreturned.min(granted),
            None if self.returned_via() == ReturnedVia::NotAtAll => granted,
            None => Decimal::ZERO,
        }
    }

    /// Whether money that counts as returned by this refund may be that of a reversal. The gateway
    /// and the bank move money of their own, so a refund through them is no chargeback.
    #[must_use]
    pub fn may_record_reversal(&self) -> bool {
        let is_return_confirmed = match &self.booking {
            Some(booking) => booking.is_return_confirmed,
            None => matches!(
                self.returned_via(),
                ReturnedVia::Gateway | ReturnedVia::Bank
            ),
        };

        !is_return_confirmed && !self.moved().is_zero()
    }

    /// How the money went back. A refund that does not say went through the gateway.
    #[must_use]
    pub fn returned_via(&self) -> ReturnedVia {
        self.refund.returned_via.unwrap_or(ReturnedVia::Gateway)
    }

    /// What identifies the refund within its order: its id, or the subject of its booking.
    #[must_use]
    pub fn key(&self) -> &str {
        let subject = self.booking.as_ref().map(|booking| &booking.subject);
        self.id.as_ref().or(subject).map_or("", String::as_str)
    }

    /// What an operator calls the refund: the shop's id of it, or else ours.
    #[must_use]
    pub fn name(&self) -> &str {
        let shops_id = self.refund.external_refund_id.as_deref();
        shops_id.or(self.id.as_deref()).unwrap_or_default()
    }

    /// Tells a credit that an edit has changed from the earlier credits of the same refund. It is
    /// the amount and the pieces, such as `12.5 1`, or `None` while the credit is the whole refund.
    ///
    /// Credit notes are recognised by this text, so it must never change.
    #[must_use]
    pub fn credit_revision(&self) -> Option<String> {
        let credited_pieces: Decimal = self.split.items.iter().map(|item| item.qty).sum();
        let refunded_pieces: Decimal = self.refund.items.iter().map(|item| item.qty).sum();
        if self.split.repaid.is_zero() && credited_pieces == refunded_pieces {
            return None;
        }

        let amount = self.credited().normalize();
        Some(format!("{amount} {}", credited_pieces.normalize()))
    }

    /// The refund with only the amount and the lines of its credit note. Returns `None` if the
    /// whole refund is a repayment.
    #[must_use]
    pub fn credit(&self) -> Option<Refund> {
        let amount = self.credited();
        if amount <= Decimal::ZERO {
            return None;
        }

        Some(Refund {
            amount,
            items: self.split.items.clone(),
            ..self.refund.clone()
        })
    }

    /// The part of the credit that names no pieces, such as goodwill. For a credit of 25 that names
    /// two mugs at 10, this is 5.
    pub(super) fn credit_without_goods(&self, order: &Order) -> Decimal {
        let credit_for_goods: Decimal = self
            .split
            .items
            .iter()
            .filter(|item| names_pieces(item))
            .map(|item| refunded_value(item, order))
            .sum();

        (self.credited() - credit_for_goods).max(Decimal::ZERO)
    }

    /// What the credit pays for its pieces beyond their present price. If a mug was refunded with
    /// 10 and now costs 8, this is 2.
    pub(super) fn credit_above_prices(&self, order: &Order) -> Decimal {
        let mut surplus = Decimal::ZERO;
        let mut prices = Decimal::ZERO;

        for item in self.split.items.iter().filter(|item| names_pieces(item)) {
            let value = refunded_value(item, order);
            let line = order.line(&item.line_id);
            let price = line.and_then(|line| order.price_of(line, item.qty));
            let price = price.unwrap_or(value).min(value);

            surplus += value - price;
            prices += price;
        }

        // A shop may list lines that are worth more than the refund.
        surplus.min(self.credited() - prices).max(Decimal::ZERO)
    }

    /// Turns up to `limit` of the credit into a repayment. Returns the amount that was turned.
    pub(super) fn turn_credit_into_repayment(&mut self, limit: Decimal, order: &Order) -> Decimal {
        let repayment = limit.min(self.credited());
        if repayment <= Decimal::ZERO {
            return Decimal::ZERO;
        }

        self.split.repaid += repayment;
        self.shrink_lines_to_credit(repayment, order);

        repayment
    }

    /// Shrinks the refund's lines after `repayment` was taken from its credit, so that the
    /// remaining credit covers them.
    ///
    /// A refund of 25 names two mugs at 10, and 15 of it have become a repayment. The remaining
    /// credit of 10 covers one mug, so the line shrinks to one mug.
    pub(super) fn shrink_lines_to_credit(&mut self, repayment: Decimal, order: &Order) {
        let credit = self.credited();
        let items = &mut self.split.items;
        if credit.is_zero() {
            items.clear();
            return;
        }

        // A shop may list lines that are worth more than the refund. That surplus stays, because
        // the lines shrink by no more than the repayment.
        let value_of_lines: Decimal = items.iter().map(|item| refunded_value(item, order)).sum();
        let mut left_to_cut = (value_of_lines - credit).min(repayment);

        // Lines with pieces shrink last, because credited pieces also decide what is shipped.
        items.sort_by_key(names_pieces);
        for item in items.iter_mut() {
            let cut = left_to_cut.min(refunded_value(item, order));
            if cut > Decimal::ZERO {
                lower_value(item, cut, order);
                left_to_cut -= cut;
            }
        }

        items.retain(|item| !is_empty(item));
    }

    /// How many of this refund's credited pieces of a line `amount` pays for. The amount is what an
    /// edit has left overpaid, so those pieces can turn from a credit into a repayment. If the
    /// refund credits three mugs at 10, an amount of 25 pays for two.
    fn pieces_paid_by(&self, amount: Decimal, line_id: &str, order: &Order) -> Decimal {
        let mut items = self.split.items.iter();
        let Some(item) = items.find(|item| item.line_id == line_id && names_pieces(item)) else {
            return Decimal::ZERO;
        };

        let value = refunded_value(item, order);
        if amount >= value {
            return item.qty;
        }

        whole_pieces(amount / value, item.qty)
    }

    /// Credits `qty` pieces of a line as a mere amount, so that they no longer decide what ships.
    pub(super) fn credit_as_amount(&mut self, line_id: &str, qty: Decimal, order: &Order) {
        let pieces = self.remove_pieces(line_id, qty, order);
        if pieces.value.is_zero() {
            return;
        }

        // The amount stays on its line, so that the credit note keeps that line's tax.
        self.split.items.push(RefundedLine {
            line_id: line_id.to_owned(),
            qty: Decimal::ZERO,
            amount: Some(pieces.value),
        });
    }

    /// Removes up to `max_qty` pieces of a line from the refund's credited lines, and returns what
    /// was removed. The amount of the credit stays as it is.
    fn remove_pieces(&mut self, line_id: &str, max_qty: Decimal, order: &Order) -> RemovedPieces {
        if max_qty <= Decimal::ZERO {
            return RemovedPieces::default();
        }
        let mut items = self.split.items.iter_mut();
        let Some(item) = items.find(|item| item.line_id == line_id && names_pieces(item)) else {
            return RemovedPieces::default();
        };

        let value_of_line = refunded_value(item, order);
        let qty = max_qty.min(item.qty);
        let value = (qty / item.qty * value_of_line).round_dp(order.minor_digits());

        item.qty -= qty;
        item.amount = Some(value_of_line - value);
        self.split.items.retain(|item| !is_empty(item));

        RemovedPieces { qty, value }
    }
}

/// Pieces that a refund no longer credits.
#[derive(Default)]
struct RemovedPieces {
    qty: Decimal,
    /// What was refunded for these pieces.
    value: Decimal,
}

/// Whether a refunded line has a quantity. A line without one only lowers the price.
pub(super) fn names_pieces(item: &RefundedLine) -> bool {
    !item.qty.is_zero()
}

/// Whether a refunded line has neither a quantity nor an amount.
pub(super) fn is_empty(item: &RefundedLine) -> bool {
    item.qty.is_zero() && item.amount.unwrap_or_default().is_zero()
}

/// What is refunded for a line: the amount that the shop states, or else the price of the refunded
/// quantity. Zero if neither is known.
pub(super) fn refunded_value(item: &RefundedLine, order: &Order) -> Decimal {
    if let Some(amount) = item.amount {
        return amount;
    }

    order
        .line(&item.line_id)
        .and_then(|line| order.price_of(line, item.qty))
        .unwrap_or_default()
}

/// Lowers the value of a refunded line by `cut`, and keeps only the pieces that the rest pays for
/// in full. Three mugs for 30, cut by 5, become two mugs for 25.
fn lower_value(item: &mut RefundedLine, cut: Decimal, order: &Order) {
    let old_value = refunded_value(item, order);
    let new_value = old_value - cut;

    item.amount = Some(new_value);
    if new_value.is_zero() {
        item.qty = Decimal::ZERO;
        return;
    }

    // A piece still counts if only the shop's rounding is missing from its price.
    let rounding = tolerance::whole_pieces(order.minor_unit());
    let covered_value = (new_value + rounding).min(old_value);
    item.qty = whole_pieces(covered_value / old_value, item.qty);
}

/// A share of a quantity, rounded down to as many decimals as the quantity has. Half of 3 mugs is
/// 1 mug, and half of 2.5 kg is 1.2 kg.
fn whole_pieces(share: Decimal, qty: Decimal) -> Decimal {
    let decimals = qty.normalize().scale();
    (share * qty).trunc_with_scale(decimals)
}

impl Split {
    /// The split of a refund that credits its whole amount, with these lines, and moves that money.
    #[must_use]
    pub fn whole_credit(items: Vec<RefundedLine>) -> Split {
        Split {
            repaid: Decimal::ZERO,
            waived: Decimal::ZERO,
            items,
            returns: Vec::new(),
            assumed_unshipped: Vec::new(),
            is_asked: false,
            surplus: Vec::new(),
            may_be_discount: Vec::new(),
            repeats: None,
            is_same_money: false,
            is_inferred: false,
        }
    }
}

impl Ledger {
    /// Like [`Ledger::split_refund`], for a refund that is reported now. If no edit has lowered the
    /// order, its overpayment is known to be for no goods.
    ///
    /// The customer is charged 100 twice. A refund of 100 repays the second charge, even if the shop
    /// lists all lines in it. But a refund of 10 that names a mug is for that mug, and the 100 are
    /// still owed. So is an excess of 6, which would otherwise take the mug out of that refund.
    pub(super) fn split_new_refund(&self, id: &str, refund: &Refund) -> RefundEntry {
        let (id, refund) = (Some(id.to_owned()), refund.clone());

        if self.reduced_lines.contains(DISCOUNT) {
            return self.split_after_discount(id, refund);
        }

        let before = self.balance();
        let has_excess = self.reduced_lines.is_empty() && before.overpaid() > Decimal::ZERO;
        let is_for_pieces =
            refund.items.iter().any(names_pieces) && refund.amount != before.overpaid();
        if !has_excess || !is_for_pieces {
            return self.split_refund(id, refund);
        }

        // What the refund has beyond its pieces repays the excess once the refund is added.
        let split = Split {
            waived: before.with_refund(refund.amount).waived - before.waived,
            ..Split::whole_credit(refund.items.clone())
        };
        RefundEntry {
            id,
            refund,
            split,
            booking: None,
        }
    }

    /// Splits a refund into a repayment and a credit, without adding the refund to the ledger.
    ///
    /// A refund repays any overpayment first. But pieces of a line that no edit has reduced
    /// stay a credit, because they are not what was overpaid. For example, the shop removes the
    /// book from the paid order, so 20 are overpaid. A refund of 20 that names the book, or
    /// nothing, is a repayment. A refund of 20 that names two mugs is a credit, and 20 remain
    /// overpaid.
    ///
    /// An upgrade gives this split to a refund that was stored without one. Splits name credit
    /// notes, so the result must never change.
    pub(super) fn split_refund(&self, id: Option<String>, refund: Refund) -> RefundEntry {
        self.split_refund_by(id, refund, |item| self.is_closer_to_discount(item))
    }

    /// Like [`Ledger::split_refund`]. `returns_discount` says which of the refund's lines return a
    /// [discount](super::discount), instead of paying for their pieces.
    pub(super) fn split_refund_by(
        &self,
        id: Option<String>,
        refund: Refund,
        returns_discount: impl Fn(&RefundedLine) -> bool,
    ) -> RefundEntry {
        let may_be_overpaid =
            |item: &RefundedLine| self.may_be_reduced(item) || returns_discount(item);

        let before = self.balance();
        let after = before.with_refund(refund.amount);
        let possible_repayment = after.repaid - before.repaid;

        // A line that an edit has removed cannot be credited. A line that the order has never had
        // stays, because it may come with an edit that is still to be applied.
        let mut items = refund.items.clone();
        items.retain(|item| !self.was_line_removed(&item.line_id));

        // The repayment is cut from the first lines, so the lowered lines move to the front.
        if possible_repayment > Decimal::ZERO {
            items.sort_by_key(|item| !may_be_overpaid(item));
        }

        let must_stay_credit: Decimal = items
            .iter()
            .filter(|item| names_pieces(item) && !may_be_overpaid(item))
            .map(|item| refunded_value(item, &self.order))
            .sum();
        let repayment = possible_repayment.min(refund.amount - must_stay_credit);

        // A line that returns a discount names the pieces that have become cheaper, and the customer
        // still gets those. The mugs now cost 9, and a refund of 10 names all eight: 8 are a
        // repayment, and 2 are credited as a mere amount.
        if repayment > Decimal::ZERO {
            for item in items.iter_mut().filter(|item| returns_discount(item)) {
                item.qty = Decimal::ZERO;
            }
        }

        // The refund starts as a pure credit, and then gives the repayment up.
        let split = Split {
            waived: after.waived - before.waived,
            ..Split::whole_credit(items)
        };
        let mut entry = RefundEntry {
            id,
            refund,
            split,
            booking: None,
        };
        entry.turn_credit_into_repayment(repayment, &self.order);

        entry
    }

    /// Whether an edit after the payment has removed this line from the order.
    fn was_line_removed(&self, line_id: &str) -> bool {
        self.reduced_lines.contains(line_id) && self.order.line(line_id).is_none()
    }

    /// Whether an edit may have reduced this line of a refund. Without a record of what an edit has
    /// lowered, any line can be the cause of an overpayment.
    fn may_be_reduced(&self, item: &RefundedLine) -> bool {
        self.reduced_lines.is_empty() || self.reduced_lines.contains(&item.line_id)
    }

    /// Adjusts the refunds after an edit, so that goods which were first refunded and are now also
    /// removed from the order lower the sale only once. `previous` is the order before the edit.
    ///
    /// The customer pays 100, and the shop refunds two mugs, which is a credit of 20. Then the shop
    /// reduces the order by one mug. That mug is one of the refunded two, so 10 of the credit
    /// become a repayment, and one mug stays credited.
    pub(super) fn adjust_refunds_to_edit(&mut self, previous: &Order) {
        // Before the payment, the edit and the refund both count, because the shop then charges the
        // new total less all refunds.
        if !self.paid.is_zero() {
            self.record_reduced_lines(previous);

            let mut overpaid = self.balance().overpaid();
            for old_line in &previous.items {
                overpaid = self.repay_removed_pieces(old_line, previous, overpaid);
            }
        }

        // A credit can only name lines that the order still has.
        for entry in &mut self.refunds {
            let items = &mut entry.split.items;
            items.retain(|item| self.order.line(&item.line_id).is_some());
        }
    }

    /// Remembers the lines of the `previous` order that an edit has removed or reduced. If the edit
    /// has lowered the total without that, it has granted a [`DISCOUNT`].
    fn record_reduced_lines(&mut self, previous: &Order) {
        let mut is_any_reduced = false;

        for old_line in &previous.items {
            let Some(line_id) = &old_line.line_id else {
                continue;
            };

            let new_line = self.order.line(line_id);
            let new_qty = new_line.map_or(Decimal::ZERO, |line| line.qty);
            if new_qty < old_line.qty {
                self.reduced_lines.insert(line_id.clone());
                is_any_reduced = true;
            }
        }

        if self.order.gross() < previous.gross() && !is_any_reduced {
            self.reduced_lines.insert(DISCOUNT.to_owned());
        }
    }

    /// Turns the credit for pieces that an edit has removed from one line into a repayment, newest
    /// refund first. `old_line` is the line in the `previous` order, and `overpaid` is what the
    /// edit has left overpaid. Returns what is still overpaid afterwards.
    ///
    /// A removed piece counts as one of the refunded pieces in two cases:
    ///
    /// - The overpayment covers the piece. One of eight mugs is refunded, and the edit leaves
    ///   seven, so 10 are overpaid. If an edit only takes an unpaid ninth mug back, nothing is
    ///   overpaid, and the refunded mug stays a credit.
    /// - The line now has fewer pieces than are credited. The book is refunded, and the edit swaps
    ///   it for two more mugs. Nothing is overpaid, but the removed book must be the refunded one.
    fn repay_removed_pieces(
        &mut self,
        old_line: &OrderLine,
        previous: &Order,
        mut overpaid: Decimal,
    ) -> Decimal {
        let Some(line_id) = &old_line.line_id else {
            return overpaid;
        };
        let new_line = self.order.line(line_id);
        let new_qty = new_line.map_or(Decimal::ZERO, |line| line.qty);
        if new_qty >= old_line.qty {
            return overpaid;
        }

        let rounding = tolerance::whole_pieces(previous.minor_unit());
        let mut removed_by_edit = old_line.qty - new_qty;
        let mut credited_beyond_line = self.goods_of(old_line).credited - new_qty;

        for entry in self.refunds.iter_mut().rev() {
            let covered_by_overpayment =
                entry.pieces_paid_by(overpaid + rounding, line_id, previous);
            let max_qty = removed_by_edit.min(credited_beyond_line.max(covered_by_overpayment));

            let pieces = entry.remove_pieces(line_id, max_qty, previous);
            removed_by_edit -= pieces.qty;
            credited_beyond_line -= pieces.qty;

            // Pieces that were swapped for other goods are repaid in full, and the customer then
            // owes the price of those goods. Mere rounding must not leave such a debt.
            let were_swapped = pieces.value > overpaid + rounding;
            let repayment = if were_swapped {
                pieces.value
            } else {
                pieces.value.min(overpaid)
            };

            let repaid = entry.turn_credit_into_repayment(repayment, previous);
            overpaid = (overpaid - repaid).max(Decimal::ZERO);
        }

        overpaid
    }

    /// Turns credits that name no pieces into repayments, until the order is no longer overpaid or
    /// no such credit is left.
    ///
    /// The customer pays 100 and gets a refund of 30, which is a credit. Then the shop reduces the
    /// order to 70. The refund was evidently meant for that edit, so it becomes a repayment.
    pub(super) fn repay_overpayment_from_credits(&mut self) {
        let mut overpaid = self.balance().overpaid();

        // A credit of exactly the overpaid amount goes first. The others follow from the newest to
        // the oldest, because a new credit note is most likely still a draft.
        let mut entries: Vec<&mut RefundEntry> = self.refunds.iter_mut().rev().collect();
        entries.sort_by_key(|entry| entry.credited() != overpaid);

        for entry in entries {
            let repayment = entry.credit_without_goods(&self.order).min(overpaid);
            overpaid -= entry.turn_credit_into_repayment(repayment, &self.order);
        }

        self.repay_credit_beyond_total();
    }

    /// Turns credit for pieces into a repayment, as far as the credits exceed a paid order's total.
    ///
    /// All eight mugs are refunded for 80, and a discount then takes the order from 100 to 75. The
    /// credit notes must not exceed the invoices, so 5 of the refund become a repayment. The eight
    /// mugs stay credited, because they have only become cheaper.
    fn repay_credit_beyond_total(&mut self) {
        let balance = self.balance();
        let Some(total) = balance.total else {
            return;
        };
        let mut excess = (balance.credited() - total).min(balance.overpaid());

        for entry in self.refunds.iter_mut().rev() {
            if excess <= Decimal::ZERO {
                return;
            }

            for item in &mut entry.split.items {
                let value = refunded_value(item, &self.order);
                let credit = entry.refund.amount - entry.split.repaid;
                let repayment = excess.min(value).min(credit);
                if repayment > Decimal::ZERO {
                    item.amount = Some(value - repayment);
                    entry.split.repaid += repayment;
                    excess -= repayment;
                }
            }

            if entry.credited().is_zero() {
                entry.split.items.clear();
            }
        }
    }
}
