//! Odoo ships a kit or a stocked set as a whole, so staff must be told if only a part of it changes.

use connector::erp::MessageType;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

use super::snapshot::{Sale, SaleLine};
use super::{Goal, Problems};
use crate::Session;
use crate::bundle::{is_part_of, parts};

/// The order's lines, each with the sale's unless that is a note.
pub(super) type Pairs<'a> = [(&'a OrderLine, Option<&'a SaleLine>)];

impl Session<'_> {
    /// Reports the sets that have yet to leave, and no longer contain what is ordered.
    pub(super) fn check_bundles(&self, goal: &Goal<'_>, sale: &Sale, problems: &mut Problems) {
        let pairs: Vec<_> = goal
            .order
            .items
            .iter()
            .zip(self.pair(&goal.order, sale))
            .collect();
        let credited_share = |line: &OrderLine| goal.ledger.goods_of(line).credited / line.qty;
        let is_meant = |part: &OrderLine| {
            let mut named = goal
                .own_credit()
                .into_iter()
                .flat_map(|entry| &entry.split.items);
            goal.covers_all_lines()
                || named.any(|item| part.line_id.as_ref() == Some(&item.line_id))
        };
        let is_open = |sold: &&SaleLine| {
            !sale.is_cancelled() && sold.stock.is_some_and(|stock| stock.shipped < sold.qty)
        };
        for (set, sold) in pairs
            .iter()
            .filter_map(|(set, sold)| Some((*set, sold.filter(is_open)?)))
        {
            let title = sold.title();
            for part in self.covered_parts(set, &pairs) {
                if is_meant(part) && credited_share(part) > credited_share(set) {
                    let name = part
                        .name
                        .as_deref()
                        .or(part.sku.as_deref())
                        .unwrap_or_default();
                    problems.add(format!(
                        "'{name}' is refunded, but ships as a part of '{title}'; have it taken out"
                    ));
                }
            }
            // An edited kit is compared with its bill of materials instead.
            let is_stocked = self.options.set_skus.iter().any(|code| sold.has_code(code));
            let before = goal
                .previous
                .as_ref()
                .and_then(|previous| contents(previous, set));
            if is_stocked
                && goal.is(MessageType::OrderAmended)
                && before.is_some()
                && before != contents(&goal.order, set)
            {
                problems.add(format!(
                    "the parts of '{title}' have changed, but it ships as it is stocked; have it repacked"
                ));
            }
        }
    }

    /// The parts of a set that are no goods in the sale.
    pub(super) fn covered_parts<'a>(
        &self,
        set: &OrderLine,
        pairs: &Pairs<'a>,
    ) -> Vec<&'a OrderLine> {
        let covered = pairs.iter().filter(|(line, sold)| {
            is_part_of(line, set) && sold.is_none_or(|sold| self.is_bundle_service(sold))
        });
        covered.map(|(line, _)| *line).collect()
    }

    pub(super) fn is_bundle_service(&self, sold: &SaleLine) -> bool {
        self.options
            .bundle_sku
            .as_ref()
            .is_some_and(|code| sold.has_code(code))
    }
}

/// The SKUs and quantities in one piece of a set, if this version of the order has the set.
fn contents<'a>(order: &'a Order, set: &OrderLine) -> Option<Vec<(Option<&'a str>, Decimal)>> {
    let set = order
        .items
        .iter()
        .find(|line| line.line_id == set.line_id)?;
    Some(
        parts(order, set)
            .map(|part| (part.sku.as_deref(), part.qty / set.qty))
            .collect(),
    )
}
