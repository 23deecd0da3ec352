//! A refund that may be the same money as an earlier one.
//!
//! An operator records 5 that went back by bank transfer, and a colleague then notes the same 5 in
//! the shop, or the other way round. Or staff pay a manual refund in the provider's dashboard, which
//! adds a second one. Such a *repeat* is recorded, but counts in no sum unless an operator says that
//! it is separate money.

use model::refund::{Refund, RefundedLine, ReturnedVia};
use rust_decimal::Decimal;

use super::split::names_pieces;
use super::{Fulfilment, Ledger, LedgerEvent, LedgerRejection, RefundEntry, Split};

impl RefundEntry {
    /// Whether this is a repeat about which nobody has answered yet.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        self.split.repeats.is_some() && !self.split.is_same_money
    }

    fn is_of_shop(&self) -> bool {
        self.booking.is_some() || self.refund.external_refund_id.is_some()
    }

    fn has_bypassed_gateway(&self) -> bool {
        match &self.booking {
            Some(booking) => !booking.is_return_confirmed,
            None => self.returned_via() != ReturnedVia::Gateway,
        }
    }
}

fn has_quantity(items: &[RefundedLine]) -> bool {
    items.iter().any(names_pieces)
}

impl Ledger {
    /// The refunds that are, or may be, the same money as one of [`Ledger::refunds`], oldest first.
    #[must_use]
    pub fn repeats(&self) -> &[RefundEntry] {
        &self.repeats
    }

    /// Like [`Ledger::refund`], but it also finds a repeat.
    #[must_use]
    pub fn recorded_refund(&self, refund_id: &str) -> Option<&RefundEntry> {
        let mut all = self.refunds.iter().chain(&self.repeats);
        all.find(|entry| entry.id.as_deref() == Some(refund_id))
    }

    /// The refund that a repeat repeats, unless that has been withdrawn.
    #[must_use]
    pub fn original_of(&self, repeat: &RefundEntry) -> Option<&RefundEntry> {
        self.position_of_original(repeat)
            .map(|index| &self.refunds[index])
    }

    fn position_of_original(&self, repeat: &RefundEntry) -> Option<usize> {
        let key = repeat.split.repeats.as_deref()?;
        self.refunds.iter().position(|entry| entry.key() == key)
    }

    /// The event by which a repeat takes the place of its original, if that has been withdrawn.
    #[must_use]
    pub fn succession(&self) -> Option<LedgerEvent> {
        let mut repeats = self.repeats.iter();
        let orphan = repeats.find(|repeat| self.original_of(repeat).is_none())?;

        Some(LedgerEvent::RefundCompared {
            key: orphan.key().to_owned(),
            is_same_money: false,
        })
    }

    /// The event that marks a refund's money as returned, because its repeat with this key is the
    /// same money, and says how that went back.
    #[must_use]
    pub fn return_shown_by(&self, key: &str) -> Option<LedgerEvent> {
        let repeat = self.recorded_refund(key)?;
        let original = self.original_of(repeat)?;
        let is_returned = |refund: &RefundEntry| {
            !matches!(
                refund.returned_via(),
                ReturnedVia::NotAtAll | ReturnedVia::Unknown
            )
        };
        if !repeat.split.is_same_money || !is_returned(repeat) || is_returned(original) {
            return None;
        }

        Some(LedgerEvent::RefundReturned(
            original.id.clone()?,
            repeat.returned_via(),
        ))
    }

    /// Whether a repeat in doubt names pieces, which must not leave before the answer.
    #[must_use]
    pub fn has_goods_in_doubt(&self) -> bool {
        let mut repeats = self.repeats.iter();
        self.fulfilment != Fulfilment::Shipped
            && repeats.any(|repeat| repeat.is_in_doubt() && has_quantity(&repeat.refund.items))
    }

    /// Sets a new refund aside if it may repeat an earlier one. Returns whether it does.
    pub(super) fn set_aside_if_repeat(&mut self, id: &str, refund: &Refund) -> bool {
        let is_of_shop = refund.external_refund_id.is_some();
        let has_bypassed_gateway = refund
            .returned_via
            .is_some_and(|via| via != ReturnedVia::Gateway);

        let original = self.refunds.iter().rfind(|earlier| {
            let has_granted_money = earlier.split.waived < earlier.refund.amount;
            let are_both_for_goods =
                has_quantity(&earlier.refund.items) && has_quantity(&refund.items);

            // Whoever records money outside the shop sees the earlier such records.
            let may_be_same_money = if is_of_shop {
                earlier.has_bypassed_gateway()
            } else {
                earlier.is_of_shop() && (earlier.has_bypassed_gateway() || has_bypassed_gateway)
            };

            earlier.refund.amount == refund.amount
                && may_be_same_money
                && has_granted_money
                && !are_both_for_goods
        });
        let Some(original) = original else {
            return false;
        };

        self.repeats.push(RefundEntry {
            id: Some(id.to_owned()),
            refund: refund.clone(),
            split: Split {
                repeats: Some(original.key().to_owned()),
                ..Split::whole_credit(Vec::new())
            },
            booking: None,
        });
        true
    }

    /// Records whether a repeat is the same money as its original. If it is, the original gets the
    /// pieces that only the repeat names. If it isn't, it counts from now on.
    pub(super) fn compare_repeat(
        &mut self,
        key: &str,
        is_same_money: bool,
    ) -> Result<(), LedgerRejection> {
        let index = self.repeats.iter().position(|repeat| repeat.key() == key);
        let index = index.ok_or(LedgerRejection::UnknownRefund)?;
        let repeat = self.repeats[index].clone();

        if let Some(original) = self.position_of_original(&repeat)
            && has_quantity(&repeat.refund.items)
            && repeat.split.is_same_money != is_same_money
        {
            let named_by = if is_same_money {
                &repeat
            } else {
                &self.refunds[original]
            };
            self.replace_credited_lines(original, named_by.refund.items.clone());
        }

        if is_same_money {
            self.repeats[index].split.is_same_money = true;
            return Ok(());
        }

        self.repeats.remove(index);
        if self.original_of(&repeat).is_some() {
            // An edit or a reversal may have come since, so only the impossible is rejected.
            let balance = self.balance();
            let left = balance.paid.max(balance.total.unwrap_or_default()) - balance.refunded;
            let left = left.max(self.refundable());
            if repeat.refund.amount > left {
                return Err(LedgerRejection::RefundTooHigh(left));
            }
        } else {
            for other in &mut self.repeats {
                if other.split.repeats == repeat.split.repeats {
                    other.split.repeats = Some(key.to_owned());
                }
            }
        }
        self.count_refund(key, &repeat.refund);
        Ok(())
    }

    /// Gives the credit of the refund at `index` other lines. Its amounts stay as they are.
    fn replace_credited_lines(&mut self, index: usize, mut items: Vec<RefundedLine>) {
        items.retain(|item| self.order.line(&item.line_id).is_some());

        let mut entry = self.refunds.remove(index);
        let Split { repaid, waived, .. } = entry.split;
        entry.split = Split {
            repaid,
            waived,
            ..Split::whole_credit(items)
        };
        if repaid > Decimal::ZERO {
            entry.shrink_lines_to_credit(repaid, &self.order);
        }

        self.set_surplus_pieces_aside(&mut entry.split);
        self.assign_credited_pieces(&mut entry.split);
        self.refunds.insert(index, entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Stop;
    use crate::ledger::tests::{parse, play};

    const MUG: &str = r#"[{"lineId":"mug","qty":1}]"#;

    fn refund(id: &str, amount: u32, via: &str, items: &str) -> LedgerEvent {
        let body = format!(
            r#"{{"orderId":"o","currency":"EUR","externalRefundId":"{id}","amount":"{amount}",
            "returnedVia":"{via}","items":{items}}}"#
        );
        LedgerEvent::Refunded(id.to_owned(), parse(&body))
    }

    fn after(steps: &str, events: &[LedgerEvent]) -> Ledger {
        let apply = |ledger: Ledger, event| ledger.apply(event).unwrap();
        events.iter().fold(play(steps).unwrap(), apply)
    }

    fn answer(is_same_money: bool) -> LedgerEvent {
        LedgerEvent::RefundCompared {
            key: "b".to_owned(),
            is_same_money,
        }
    }

    fn credited_mugs(ledger: &Ledger) -> Decimal {
        ledger.goods_of(&ledger.order.items[0]).credited
    }

    #[test]
    fn only_a_refund_that_may_be_the_same_money_is_set_aside() {
        // The first refund of 10, the second refund, and whether that is set aside.
        #[rustfmt::skip]
        let rows = [
            (("bank", "[]"), (10, "unknown", "[]"), true),
            (("bank", "[]"), (10, "unknown", MUG), true),
            (("unknown", MUG), (10, "gateway", "[]"), true),
            (("none", "[]"), (10, "gateway", "[]"), true),
            (("bank", "[]"), (9, "unknown", "[]"), false),
            (("gateway", "[]"), (10, "gateway", "[]"), false),
            (("bank", MUG), (10, "bank", MUG), false),
        ];

        for (first, second, is_set_aside) in rows {
            let events = [
                refund("a", 10, first.0, first.1),
                refund("b", second.0, second.1, second.2),
            ];
            let ledger = after("pay 100", &events);

            let credited = if is_set_aside { 10 } else { 10 + second.0 };
            assert_eq!(
                ledger.balance().credited(),
                credited.into(),
                "{first:?} {second:?}"
            );
            assert_eq!(ledger.repeats().len(), usize::from(is_set_aside));
        }
    }

    #[test]
    fn money_that_is_recorded_outside_the_shop_may_repeat_only_a_refund_of_the_shop() {
        let outside_shop = |id: &str, amount: u32, via: &str| {
            let body = format!(
                r#"{{"orderId":"o","currency":"EUR","amount":"{amount}","returnedVia":"{via}"}}"#
            );
            LedgerEvent::Refunded(id.to_owned(), parse(&body))
        };

        #[rustfmt::skip]
        let rows = [
            (refund("a", 10, "unknown", MUG), outside_shop("b", 10, "bank"), true),
            (refund("a", 10, "gateway", "[]"), outside_shop("b", 10, "bank"), true),
            (refund("a", 10, "bank", "[]"), outside_shop("b", 10, "gateway"), true),
            (refund("a", 10, "bank", "[]"), outside_shop("b", 9, "bank"), false),
            (refund("a", 10, "gateway", "[]"), outside_shop("b", 10, "gateway"), false),
            (outside_shop("a", 10, "bank"), outside_shop("b", 10, "bank"), false),
        ];

        for (first, second, is_set_aside) in rows {
            let events = [first, second];
            let ledger = after("pay 100", &events);
            assert_eq!(ledger.refund("b").is_none(), is_set_aside, "{events:?}");
        }
    }

    #[test]
    fn equal_refunds_before_the_payment_both_count() {
        let events = ["a", "b"].map(|id| refund(id, 10, "unknown", "[]"));

        assert_eq!(after("edit 8 1", &events).balance().credited(), 20.into());
    }

    #[test]
    fn the_named_piece_never_ships_and_is_credited_once_whatever_the_answers() {
        let events = [
            refund("a", 10, "bank", "[]"),
            refund("b", 10, "unknown", MUG),
        ];
        let asked = after("pay 100", &events);
        assert_eq!(asked.stop(), Some(Stop::RefundInDoubt));

        for (answers, credited) in [(&[true][..], 10), (&[false], 20), (&[true, false], 20)] {
            let mut ledger = asked.clone();
            for is_same_money in answers {
                ledger = ledger.apply(&answer(*is_same_money)).unwrap();
            }

            assert_eq!(ledger.stop(), None, "{answers:?}");
            assert_eq!(ledger.balance().credited(), credited.into(), "{answers:?}");
            assert_eq!(credited_mugs(&ledger), Decimal::ONE, "{answers:?}");
        }
    }

    #[test]
    fn a_repeat_of_more_than_half_the_order_is_asked_about_and_cannot_count() {
        let asked = after(
            "pay 100",
            &["a", "b"].map(|id| refund(id, 60, "bank", "[]")),
        );

        assert_eq!(asked.repeats().len(), 1);
        assert_eq!(
            asked.apply(&answer(false)),
            Err(LedgerRejection::RefundTooHigh(40.into()))
        );
    }

    #[test]
    fn the_same_money_through_the_gateway_shows_that_a_manual_refund_was_returned() {
        let returned = LedgerEvent::RefundReturned("a".to_owned(), ReturnedVia::Gateway);

        for (first, second, expected) in [
            ("none", "gateway", Some(returned)),
            ("bank", "gateway", None),
            ("none", "unknown", None),
        ] {
            let events = [
                refund("a", 10, first, "[]"),
                refund("b", 10, second, "[]"),
                answer(true),
            ];
            assert_eq!(after("pay 100", &events).return_shown_by("b"), expected);
        }
    }

    #[test]
    fn a_repeat_takes_the_place_of_its_withdrawn_original() {
        let events = [
            refund("a", 10, "unknown", "[]"),
            refund("b", 10, "gateway", "[]"),
            answer(true),
            LedgerEvent::RefundDeleted("a".to_owned()),
        ];

        assert_eq!(after("pay 100", &events[..3]).succession(), None);
        assert_eq!(after("pay 100", &events).succession(), Some(answer(false)));
    }
}
