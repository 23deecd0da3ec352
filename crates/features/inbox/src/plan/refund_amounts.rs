//! Refunds without lines, such as those that begin in a payment provider's dashboard.
//!
//! Such a refund is only an amount, so it's compared with the prices in its order. An order has mugs
//! at 19 % and a book for 21.40 at 7 %. A refund of 21.40 is credited at 7 %. It stops no goods,
//! because it could be goodwill, but an operator is asked if the book hasn't shipped.

use std::collections::BTreeMap;

use connector::shop::ShopRefund;
use ledger::{Ledger, RefundEntry, tolerance};
use model::order::{Order, OrderLine};
use order_service::issues::{Issue, IssueCode, NextStep};
use rust_decimal::Decimal;

use super::{InboxCommand, InboxPlanner, OurOrder};

/// The most sums of prices that are tried with the units of each further line.
const MAX_SUMS: usize = 1_000;

/// Order lines, each with a number of its units or with an amount.
type Shares<'a> = Vec<(&'a OrderLine, Decimal)>;

/// The lines to which a refund without lines belongs, each with its part of the amount. Empty unless
/// the order has several tax rates, and the amount is the price of whole units at exactly one.
pub(super) fn lines_at_one_rate<'a>(refund: &ShopRefund, ledger: &'a Ledger) -> Shares<'a> {
    // A refund first returns what the customer has overpaid, which is no price of any units.
    if !refund.lines.is_empty() || ledger.is_overpaid() {
        return Vec::new();
    }

    let order = ledger.order();
    let mut charged = order
        .items
        .iter()
        .filter(|line| line.total != Some(Decimal::ZERO))
        .map(rates);
    let first = charged.next();
    if charged.all(|other| Some(other) == first) {
        return Vec::new();
    }

    let mut by_rate: BTreeMap<Vec<Decimal>, Shares<'_>> = BTreeMap::new();
    for (line, _) in ledger.goods().filter(|(line, _)| line.line_id.is_some()) {
        let units = uncredited_units(line, ledger);
        by_rate.entry(rates(line)).or_default().push((line, units));
    }

    let mut matches = by_rate
        .values()
        .filter_map(|units| priced_at(refund.amount, units, order));
    match (matches.next(), matches.next()) {
        (Some(only), None) => only,
        _ => Vec::new(),
    }
}

/// The rates at which a line is taxed.
pub(super) fn rates(line: &OrderLine) -> Vec<Decimal> {
    let mut rates: Vec<Decimal> = line.taxes.iter().filter_map(|tax| tax.rate).collect();
    rates.retain(|rate| !rate.is_zero());
    rates.sort();
    rates
}

/// How many of a line's units the earlier credits on that line leave.
fn uncredited_units(line: &OrderLine, ledger: &Ledger) -> Decimal {
    let order = ledger.order();
    let items = ledger.refunds().iter().flat_map(|entry| &entry.split.items);
    let credited: Decimal = items
        .filter(|item| Some(&item.line_id) == line.line_id.as_ref())
        .filter_map(|item| item.amount.or_else(|| order.price_of(line, item.qty)))
        .sum();

    let price = order.price_of(line, line.qty).unwrap_or_default();
    let left = (price - credited + tolerance::whole_pieces(order.minor_unit())).min(price);
    left.checked_div(price).unwrap_or_default() * line.qty
}

/// Finds whole units among the `available` ones whose price is `amount`. Returns their lines, with
/// amounts that add up to exactly that.
fn priced_at<'a>(
    amount: Decimal,
    available: &[(&'a OrderLine, Decimal)],
    order: &Order,
) -> Option<Shares<'a>> {
    let rounding = tolerance::refund_of_goods(order.minor_unit());
    let mut sums: BTreeMap<Decimal, Shares<'a>> = BTreeMap::from([(Decimal::ZERO, Vec::new())]);

    for &(line, units) in available {
        let price_of = |count: Decimal| order.price_of(line, count).unwrap_or_default();
        let whole_price = price_of(line.qty);
        if whole_price <= Decimal::ZERO {
            continue;
        }

        for (sum, shares) in &sums {
            let rest = amount - sum;
            let Some(count) = (rest / whole_price).checked_mul(line.qty) else {
                continue;
            };
            let count = count.round();
            if count >= Decimal::ONE && count <= units && (price_of(count) - rest).abs() <= rounding
            {
                return Some([&shares[..], &[(line, rest)]].concat());
            }
        }

        let mut further = Vec::new();
        for (sum, shares) in &sums {
            let mut count = Decimal::ONE;
            while count <= units
                && sums.len() + further.len() < MAX_SUMS
                && sum + price_of(count) < amount
            {
                let price = price_of(count);
                further.push((sum + price, [&shares[..], &[(line, price)]].concat()));
                count += Decimal::ONE;
            }
        }
        sums.extend(further);
    }
    None
}

impl InboxPlanner<'_> {
    /// Raises an issue for each new refund without lines that may be for goods that are still to
    /// ship. The issue stays for as long as the refund has a credit.
    pub(super) fn check_refunds_without_lines(&mut self, ours: &OurOrder) {
        let Some((_, currency)) = self.facts.current.total else {
            return self.keep_issues(&[IssueCode::RefundedGoodsOpen]);
        };

        for entry in ours.ledger.refunds() {
            let Some(id) = &entry.refund.external_refund_id else {
                continue;
            };
            if entry.credited() <= Decimal::ZERO {
                continue;
            }

            let issue = Issue::new(IssueCode::RefundedGoodsOpen).subject(&format!("refund {id}"));
            self.keep_issues_where(|stored, _| stored.is(&issue));

            if self.is_new_without_lines(id, entry) && self.may_be_for_unshipped_goods(ours, entry)
            {
                let detail = format!(
                    "A refund of {} doesn't say what it's for, and may be for goods that haven't \
                     shipped. The ERP is still going to ship everything.",
                    currency.format_amount(entry.refund.amount)
                );
                let advice = "If goods were refunded, remove them from the order in the shop. They \
                              won't be credited twice. Otherwise, choose Done.";
                let issue = issue
                    .amount(entry.refund.amount, currency)
                    .next_step(NextStep::InShop);
                self.raise(issue.detail(&detail).advice(advice));
            }
        }
    }

    /// Whether this event has recorded the shop's refund with this id, and it came without lines.
    fn is_new_without_lines(&self, id: &String, entry: &RefundEntry) -> bool {
        // A process may have died after it submitted the refund.
        let previous = self.facts.previous.as_ref();
        let is_new = self.has_submitted(|command| *command == InboxCommand::Refund(id.clone()))
            || (self.facts.current.refund_ids.contains(id)
                && previous.is_some_and(|previous| !previous.refund_ids.contains(id)));

        // The recorded refund may have the lines of its tax rate.
        let came_without_lines = match self.fetched_refunds().find(|refund| refund.id == *id) {
            Some(fetched) => fetched.lines.is_empty(),
            None => entry.refund.items.iter().all(|item| item.qty.is_zero()),
        };

        is_new && came_without_lines
    }

    fn may_be_for_unshipped_goods(&self, ours: &OurOrder, entry: &RefundEntry) -> bool {
        // If the ERP reports no shipments, only the shop knows that the goods have left.
        if self.facts.current.completed && !self.facts.erp.reports_shipments {
            return false;
        }

        let ledger = &ours.ledger;
        let order = ledger.order();
        let unshipped: Shares<'_> = ledger
            .goods()
            .map(|(line, goods)| (line, ledger.left_to_ship(&goods)))
            .filter(|(_, units)| !units.is_zero())
            .collect();

        if self.facts.shop.has_api {
            return priced_at(entry.credited(), &unshipped, order).is_some();
        }

        // Without an API no refund has lines, so this one may name goods among other things.
        let covered = entry.credited() + tolerance::whole_pieces(order.minor_unit());
        unshipped
            .iter()
            .filter_map(|(line, units)| order.price_of(line, Decimal::ONE.min(*units)))
            .any(|price| price > Decimal::ZERO && price <= covered)
    }
}
