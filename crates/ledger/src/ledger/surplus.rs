//! Refunds that name more pieces than are left.
//!
//! An order has one mug at 30, and two clerks each refund it. The customer has got 60, so both
//! refunds are recorded. But the second one credits its 30 as a mere amount, because an ERP cannot
//! take back a second mug.

use std::collections::BTreeMap;

use model::order::Order;
use model::shipment::ShippedLine;
use rust_decimal::Decimal;

use super::split::{is_empty, refunded_value};
use super::{Ledger, Split};

impl Ledger {
    /// Takes the pieces out of a new refund's split that their lines do not have left.
    pub(super) fn set_surplus_pieces_aside(&self, split: &mut Split) {
        // A refund can name a line twice.
        let mut left_of_line = BTreeMap::new();

        for item in &mut split.items {
            let Some(line) = self.order.line(&item.line_id) else {
                continue;
            };
            let left = left_of_line
                .entry(item.line_id.clone())
                .or_insert_with(|| self.goods_of(line).due());

            let credited = item.qty.min(*left);
            *left -= credited;
            if credited == item.qty {
                continue;
            }

            // The amount stays on its line, so that the credit note keeps that line's tax.
            let value = refunded_value(item, &self.order);
            if !value.is_zero() {
                item.amount = Some(value);
            }

            split.surplus.push(ShippedLine {
                line_id: item.line_id.clone(),
                qty: item.qty - credited,
            });
            item.qty = credited;
        }

        split.items.retain(|item| !is_empty(item));
    }

    /// Credits surplus pieces after all, as far as an edit has added pieces to their lines.
    /// `previous` is the order before that edit.
    ///
    /// The shop raises one mug to three, and refunds two. If the refund arrives first, it credits
    /// only one mug. The edit then credits the other, so that one mug ships in either sequence.
    pub(super) fn credit_surplus_pieces(&mut self, previous: &Order) {
        for line in &self.order.items {
            let Some(old_line) = line.line_id.as_ref().and_then(|id| previous.line(id)) else {
                continue;
            };
            let is_of_line = |line_id: &String| line.line_id.as_ref() == Some(line_id);
            let mut added = (line.qty - old_line.qty).max(Decimal::ZERO);

            for entry in &mut self.refunds {
                let Split { items, surplus, .. } = &mut entry.split;

                // A later edit may have turned the line's whole credit into a repayment.
                let Some(item) = items.iter_mut().find(|item| is_of_line(&item.line_id)) else {
                    continue;
                };

                for pieces in surplus.iter_mut().filter(|one| is_of_line(&one.line_id)) {
                    let qty = pieces.qty.min(added);
                    pieces.qty -= qty;
                    item.qty += qty;
                    added -= qty;
                }
                surplus.retain(|pieces| !pieces.qty.is_zero());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rust_decimal::Decimal;

    use crate::ledger::tests::play;

    #[test]
    fn a_refund_credits_no_more_pieces_than_its_line_has_left() {
        // Credited mugs, credited books, and the credited amount.
        #[rustfmt::skip]
        let rows = [
            ("refund 20 book 1, refund 19 book 1", [0, 1, 39]),
            ("refund 40 book 2", [0, 1, 40]),
            ("refund 60 mug 6, refund 30 mug 3", [8, 0, 90]),
            ("ship 8, refund 80 mug 8, refund 10 mug 1", [8, 0, 90]),
            ("cancel, refund 20 book 1, refund 19 book 1", [0, 1, 39]),
            // A withdrawn refund has left its pieces.
            ("refund 20 book 1, delete 20, refund 19 book 1", [0, 1, 19]),
            // The refund has overtaken the edit that adds its pieces.
            ("refund 40 book 2, edit 8 3", [0, 2, 40]),
            ("refund 60 book 3, edit 8 2", [0, 2, 60]),
            ("refund 40 book 2, edit 9 1", [0, 1, 40]),
        ];

        for (steps, expected) in rows {
            let ledger = play(&format!("pay 100, {steps}")).unwrap();
            let credited: Vec<Decimal> = ledger.goods().map(|(_, goods)| goods.credited).collect();

            let actual = [credited[0], credited[1], ledger.balance().credited()];
            assert_eq!(actual, expected.map(Decimal::from), "{steps}");
        }
    }
}
