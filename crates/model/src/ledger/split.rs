//! Divides each refund into a credit and a repayment. The balance says how much is repaid; this
//! file says by which refund, and which of its quantities then no longer count.

use rust_decimal::Decimal;

use super::Ledger;
use crate::body::{List, Text, UnsignedDecimal};
use crate::order::{MAX_LINES, Order};
use crate::refund::{Refund, RefundedLine};
use crate::shipment::ShippedLine;
use crate::tolerance;

crate::body! {
    /// What a refund means for the sale. An edit of the order can change that later.
    pub struct Split {
        /// The part that returns an overpayment. The rest is a credit.
        repaid: UnsignedDecimal<15, 6>,
        /// The part of the refund that moved no money.
        waived: UnsignedDecimal<15, 6>,
        /// The refund's lines, as far as they are credited.
        items: List<RefundedLine, 0, MAX_LINES>,
        /// Those of their quantities that had come back.
        returns: List<ShippedLine, 0, MAX_LINES>,
        /// The `lineId`s of which an unshipped piece was taken, although the refund could have
        /// meant a shipped one.
        assumed_unshipped: List<Text<1, 64>, 0, MAX_LINES>,
    }
}

/// A refund in a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefundEntry {
    /// Our id of the refund. One that an operator has booked by hand has none, and is never sent.
    pub id: Option<String>,
    /// The refund as it was reported.
    pub refund: Refund,
    /// What it means for the sale.
    pub split: Split,
}

impl RefundEntry {
    /// The amount of its credit note.
    #[must_use]
    pub fn credited(&self) -> Decimal {
        self.refund.amount - self.split.repaid
    }

    /// The refund as far as it gets a credit note; `None` if it only repays.
    #[must_use]
    pub fn credit(&self) -> Option<Refund> {
        let amount = self.credited();
        (amount > Decimal::ZERO).then(|| Refund {
            amount,
            items: self.split.items.clone(),
            ..self.refund.clone()
        })
    }

    /// The part of the credit that is not for a quantity of goods.
    pub(super) fn credit_without_goods(&self, order: &Order) -> Decimal {
        let goods = self.split.items.iter().filter(|item| !item.qty.is_zero());
        let for_goods: Decimal = goods.map(|item| value(item, order)).sum();
        (self.credited() - for_goods).max(Decimal::ZERO)
    }

    /// Turns up to `limit` of the credit into a repayment, and returns how much. The lines shrink
    /// until the remaining credit covers them, those with quantities last.
    fn repay(&mut self, limit: Decimal, order: &Order) -> Decimal {
        let amount = limit.min(self.credited());
        if amount <= Decimal::ZERO {
            return Decimal::ZERO;
        }
        self.split.repaid += amount;
        let credited = self.credited();
        let items = &mut self.split.items;
        let listed: Decimal = items.iter().map(|item| value(item, order)).sum();
        let mut excess = (listed - credited).min(amount);
        items.sort_by_key(|item| !item.qty.is_zero());
        for item in items.iter_mut() {
            let before = value(item, order);
            let cut = excess.min(before);
            if cut > Decimal::ZERO {
                // A piece counts only if the credit covers all of it, give or take the shop's rounding.
                let covered =
                    (before - cut + tolerance::whole_pieces(order.minor_unit())).min(before);
                let qty =
                    (covered / before * item.qty).trunc_with_scale(item.qty.normalize().scale());
                item.qty = if cut == before { Decimal::ZERO } else { qty };
                item.amount = Some(before - cut);
                excess -= cut;
            }
        }
        items.retain(|item| !credited.is_zero() && !is_empty(item));
        amount
    }

    /// How many of its credited pieces of a line this amount pays for.
    fn pieces_for(&self, amount: Decimal, line_id: &str, order: &Order) -> Decimal {
        let Some(item) = self
            .split
            .items
            .iter()
            .find(|item| item.line_id == line_id && !item.qty.is_zero())
        else {
            return Decimal::ZERO;
        };
        let whole = value(item, order);
        if amount >= whole {
            item.qty
        } else {
            (amount / whole * item.qty).trunc_with_scale(item.qty.normalize().scale())
        }
    }

    /// Removes up to `qty` of a line from the credit. Returns that quantity and its value.
    fn remove_goods(&mut self, line_id: &str, qty: Decimal, order: &Order) -> (Decimal, Decimal) {
        let names_goods = |item: &&mut RefundedLine| item.line_id == line_id && !item.qty.is_zero();
        let Some(item) = self
            .split
            .items
            .iter_mut()
            .find(names_goods)
            .filter(|_| qty > Decimal::ZERO)
        else {
            return (Decimal::ZERO, Decimal::ZERO);
        };
        let removed = qty.min(item.qty);
        let whole = value(item, order);
        let part = (removed / item.qty * whole).round_dp(order.minor_digits());
        item.qty -= removed;
        item.amount = Some(whole - part);
        self.split.items.retain(|item| !is_empty(item));
        (removed, part)
    }
}

fn is_empty(item: &RefundedLine) -> bool {
    item.qty.is_zero() && item.amount.unwrap_or_default().is_zero()
}

/// What is refunded for a line: the stated amount, or else the price of its quantity.
fn value(item: &RefundedLine, order: &Order) -> Decimal {
    item.amount
        .or_else(|| order.price_of(order.line(&item.line_id)?, item.qty))
        .unwrap_or_default()
}

impl Ledger {
    /// Splits a further refund. Goods of a line that no edit has lowered are not what was overpaid, so
    /// they stay a credit, as they would if the refund had come before the edit.
    pub(super) fn split_refund(&self, id: Option<String>, refund: Refund) -> RefundEntry {
        let before = self.balance();
        let after = before.with_refund(refund.amount);
        // Version 0.2 did not record which lines it lowered.
        let is_lowered = |item: &RefundedLine| {
            self.lowered_lines.is_empty() || self.lowered_lines.contains(&item.line_id)
        };
        let mut items = refund.items.clone();
        // A line that the order has never had may come with an edit that is still to be applied.
        items.retain(|item| {
            self.order.line(&item.line_id).is_some() || !self.lowered_lines.contains(&item.line_id)
        });
        items.sort_by_key(|item| after.repaid > before.repaid && !is_lowered(item));
        let other_goods = items
            .iter()
            .filter(|item| !item.qty.is_zero() && !is_lowered(item));
        let for_other_goods: Decimal = other_goods.map(|item| value(item, &self.order)).sum();
        let repaid = (after.repaid - before.repaid).min(refund.amount - for_other_goods);
        let split = Split {
            repaid: Decimal::ZERO,
            waived: after.waived - before.waived,
            items,
            returns: Vec::new(),
            assumed_unshipped: Vec::new(),
        };
        let mut entry = RefundEntry { id, refund, split };
        entry.repay(repaid, &self.order);
        entry
    }

    /// After an edit: goods that were refunded, and are now also struck from the order, count once.
    pub(super) fn repay_struck_goods(&mut self, previous: &Order) {
        let mut overpaid = self.balance().overpaid();
        let rounding = tolerance::whole_pieces(previous.minor_unit());
        // Before the payment they do not, because the shop then charges the total less all refunds.
        for line in previous.items.iter().filter(|_| !self.paid.is_zero()) {
            let Some(line_id) = &line.line_id else {
                continue;
            };
            let now = self.order.line(line_id);
            let mut struck = line.qty - now.map_or(Decimal::ZERO, |line| line.qty);
            if struck > Decimal::ZERO || now.is_some_and(|now| now.total < line.total) {
                self.lowered_lines.insert(line_id.clone());
            }
            let mut excess = self.goods_of(line).credited - (line.qty - struck);
            for entry in self.refunds.iter_mut().rev() {
                // Pieces that the line no longer has were struck for certain, even if other goods
                // replace them. Otherwise the edit may only take an earlier raise back.
                let repaid = entry.pieces_for(overpaid + rounding, line_id, previous);
                let most = struck.min(excess.max(repaid));
                let (qty, amount) = entry.remove_goods(line_id, most, previous);
                struck -= qty;
                excess -= qty;
                let amount = if amount > overpaid + rounding {
                    amount
                } else {
                    amount.min(overpaid)
                };
                overpaid = (overpaid - entry.repay(amount, previous)).max(Decimal::ZERO);
            }
        }
        for entry in &mut self.refunds {
            entry
                .split
                .items
                .retain(|item| self.order.line(&item.line_id).is_some());
        }
    }

    /// Turns credits without goods into repayments while the order is overpaid. A credit of exactly
    /// that amount goes first, then the newest, whose credit note is most likely still a draft.
    pub(super) fn repay_overpayment(&mut self) {
        let mut overpaid = self.balance().overpaid();
        let mut entries: Vec<&mut RefundEntry> = self.refunds.iter_mut().rev().collect();
        entries.sort_by_key(|entry| entry.credited() != overpaid);
        for entry in entries {
            overpaid -= entry.repay(
                entry.credit_without_goods(&self.order).min(overpaid),
                &self.order,
            );
        }
    }

    /// Adds refunds that have no stored split: those from before version 0.3, and those booked by
    /// hand. When they were made is not known, so what the payments lack of the total counts as
    /// refunded before them, if the refunds come to that much.
    pub fn add_refunds_without_split(&mut self, refunds: Vec<(Option<String>, Refund)>) {
        let overpaid = self.balance().overpaid();
        let sum: Decimal = refunds.iter().map(|(_, refund)| refund.amount).sum();
        let explain_the_rest = !self.was_paid_in_full && self.balance().payable() <= Some(sum);
        let mut refunds: Vec<_> = refunds.into_iter().enumerate().collect();
        refunds.sort_by_key(|(_, (_, refund))| {
            (
                refund.amount != overpaid,
                refund.items.iter().any(|item| !item.qty.is_zero()),
            )
        });
        let first = self.refunds.len();
        let mut places = Vec::new();
        for (place, (id, refund)) in refunds {
            let balance = self.balance();
            let mut entry = self.split_refund(id, refund);
            let unpaid = balance
                .payable()
                .filter(|_| explain_the_rest)
                .unwrap_or_default();
            entry.split.waived = entry.split.waived.max(unpaid.min(entry.credited()));
            // The likeliest repayment is split first, but the entries stay oldest first.
            let earlier = places.iter().filter(|other| **other < place).count();
            self.refunds.insert(first + earlier, entry);
            places.push(place);
        }
    }
}
