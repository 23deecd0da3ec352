//! What an ERP can leave out of the sections that it reports, and what follows from that.

use rust_decimal::Decimal;

use super::{Dispatch, MatchedLine, Sale};
use crate::ledger::{Fulfilment, Ledger};

/// Something that a [`Sale`] does not say, although it may have the section to which that belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreported {
    /// Whether the sale is finished. [`Sale::infer_finish`] decides that from the quantities.
    Finish,
    /// The lines. Any that the sale has are only those that its shipments hold, so the goods are
    /// not compared.
    Lines,
    /// The numbers of the returns. Only the returned quantities are known.
    ReturnNumbers,
    /// Whether tracking data was removed. What a shipment lacks keeps its recorded value.
    RemovedTracking,
    /// The money that has gone back for refunds.
    Refunds,
    /// The payments that were reversed.
    Reversals,
}

impl Sale {
    /// Whether the ERP does not say this.
    #[must_use]
    pub fn lacks(&self, fact: Unreported) -> bool {
        self.unreported.contains(&fact)
    }

    /// Whether the sale has every kind of money that the order has. A refund that the ERP would not
    /// list anyway must not look like one that it has yet to book.
    #[must_use]
    pub fn covers_money_of(&self, ledger: &Ledger) -> bool {
        let has_refund = ledger.refunds().iter().any(|one| !one.moved().is_zero());
        if has_refund && self.lacks(Unreported::Refunds) {
            return false;
        }

        let has_reversal =
            !ledger.reversals().is_empty() || !ledger.withdrawn_payments().is_empty();
        !has_reversal || !self.lacks(Unreported::Reversals)
    }

    /// Whether it is certain that the customer has no goods, so that the order can be cancelled.
    ///
    /// That is so if neither side has a shipment, or if the ERP says that returns have brought
    /// everything back. A sale that does not list its shipments proves nothing.
    #[must_use]
    pub fn rules_out_goods(&self, ledger: &Ledger) -> bool {
        if self.shipments.is_none() {
            return false;
        }
        if !self.has_shipped_goods() {
            return ledger.shipments().is_empty();
        }

        // A client can post shipments that a report does not list, so the ledger has to agree.
        let mut recorded = ledger.goods();
        let is_all_back = !self.lacks(Unreported::ReturnNumbers)
            || recorded.all(|(line, goods)| line.line_id.is_some() && goods.kept().is_zero());

        is_all_back && !self.customer_has_goods()
    }

    /// Decides whether the sale is finished, if the ERP does not say. The rule is that of a shipment
    /// which is posted without `last`.
    ///
    /// Of three mugs, two have shipped, so the sale is not finished. It is once the third mug has
    /// shipped, or is refunded.
    pub fn infer_finish(&mut self, ledger: &Ledger, product_codes: &[Option<String>]) {
        if !self.lacks(Unreported::Finish) {
            return;
        }

        self.is_finished = if self.lines.is_some() {
            self.has_shipped_goods() && self.has_shipped_every_line(ledger, product_codes)
        } else {
            // Without any quantities, a new shipment holds everything that is open.
            ledger.fulfilment() == Fulfilment::Shipped || self.has_new_shipment(ledger)
        };

        if self.is_finished && self.dispatch == Some(Dispatch::Open) {
            self.dispatch = Some(Dispatch::Idle);
        }
    }

    fn has_new_shipment(&self, ledger: &Ledger) -> bool {
        self.shipments.iter().flatten().any(|shipment| {
            let mut recorded = ledger.shipments().iter();
            !recorded.any(|one| one.external_shipment_id == shipment.number)
        })
    }

    fn has_shipped_every_line(&self, ledger: &Ledger, product_codes: &[Option<String>]) -> bool {
        let mut sold_lines = self.lines.iter().flatten();
        if sold_lines.any(|sold| sold.open > Some(Decimal::ZERO)) {
            return false;
        }

        let matched = self.match_lines(ledger.order(), product_codes);
        ledger.goods().all(|(ordered, goods)| {
            // No report can name this line, so the order does not wait for it.
            if ordered.line_id.is_none() && ordered.sku.is_none() {
                return true;
            }

            let line = matched
                .iter()
                .find(|one| std::ptr::eq(one.ordered, ordered));
            let sold = line.and_then(|MatchedLine { sold, .. }| *sold);
            let shipped_by_erp = sold.map_or(Decimal::ZERO, |sold| sold.shipped_in_all(ordered));
            shipped_by_erp.max(goods.shipped) >= goods.to_ship_in_total()
        })
    }
}
