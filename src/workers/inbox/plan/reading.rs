//! Differences between the shop's order and ours that are not edits.

use model::order::{Address, Order};

use super::{OurOrder, Plan};

impl Plan<'_> {
    /// A version of the shop's order. Once that is anonymised, our personal data stands in for the
    /// shop's, so that only goods and money are compared, and no difference quotes what was erased.
    pub(super) fn ignoring_erasure(&self, ours: &OurOrder, theirs: &Order) -> Order {
        if !self.facts.current.anonymized {
            return theirs.clone();
        }
        let ours = &ours.ledger.order;
        let Order { currency, mut items, totals, discounts, payment, .. } = theirs.clone();
        for line in &mut items {
            if let Some(known) = line.line_id.as_ref().and_then(|id| ours.line(id)) {
                line.attributes.clone_from(&known.attributes);
            }
        }
        Order { currency, items, totals, discounts, payment, ..ours.clone() }
    }

    /// The shop's order without the variant ids and checkout fields that were not read when ours
    /// was imported. An address that the shop has changed is read in full.
    pub(super) fn as_first_read(&self, ours: &OurOrder, baseline: Option<&Order>, wanted: &Order) -> Order {
        let mut order = wanted.clone();
        if self.facts.shop.reading_changed_at.is_none_or(|at| at < ours.created_at) {
            return order;
        }
        let ours = &ours.ledger.order;
        for line in &mut order.items {
            let known = line.line_id.as_ref().and_then(|id| ours.line(id));
            if known.is_some_and(|known| known.variant_id.is_none() && known.name == line.name) {
                line.variant_id = None;
            }
        }
        let choose = |of: fn(&Order) -> &Option<Address>, lines: &[String]| {
            let standard = of(wanted).clone().map(|address| Address { lines: lines.to_vec(), ..address });
            let is_unchanged = standard == *of(ours) && baseline.is_none_or(|baseline| of(baseline) == of(wanted));
            if is_unchanged { standard } else { of(wanted).clone() }
        };
        let standard_lines = &self.facts.current.standard_lines;
        order.billing_address = choose(|order| &order.billing_address, &standard_lines.billing);
        order.shipping_address = choose(|order| &order.shipping_address, &standard_lines.shipping);
        order
    }
}
