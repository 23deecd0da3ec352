//! Refunds without lines, such as those that begin in a payment provider's dashboard.
//!
//! Such a refund is only an amount, so it's compared with the prices in its order. An order has mugs
//! and shipping at 19 %, and a book for 21.40 at 7 %. A refund of 21.40 is credited at 7 %, and one
//! of the mugs' price plus the shipping at 19 %. It stops no goods, because it could be goodwill,
//! but an operator is asked if those goods haven't shipped.

use std::collections::BTreeMap;
use std::ops::Range;

use connector::shop::ShopRefund;
use ledger::{Ledger, RefundEntry, tolerance};
use model::order::{LineKind, Order, OrderLine};
use order_service::issues::{Issue, IssueCode, NextStep};
use rust_decimal::Decimal;

use super::{InboxPlanner, OurOrder};

/// The most sums that one search tries.
const MAX_STEPS: usize = 50_000;

/// Order lines, each with a number of its units or with an amount.
type Shares<'a> = Vec<(&'a OrderLine, Decimal)>;

/// The lines to which a refund without lines belongs, each with its part of the amount. Empty unless
/// the order has several tax rates, and all whole units that cost this amount have the same tax.
pub(super) fn lines_of_amount<'a>(refund: &ShopRefund, ledger: &'a Ledger) -> Shares<'a> {
    // A refund first returns what the customer has overpaid, which is no price of any units. The
    // final refund takes back whatever tax is left.
    let is_final = ledger
        .balance()
        .with_refund(refund.amount)
        .is_fully_refunded();
    if !refund.lines.is_empty() || ledger.is_overpaid() || is_final {
        return Vec::new();
    }

    let order = ledger.order();
    let mut by_rate: BTreeMap<Vec<Decimal>, Shares<'_>> = BTreeMap::new();
    for line in &order.items {
        if line.line_id.is_some() && line.total != Some(Decimal::ZERO) {
            let units = uncredited_units(line, ledger);
            by_rate.entry(rates(line)).or_default().push((line, units));
        }
    }
    if by_rate.len() < 2 {
        return Vec::new();
    }

    let groups: Vec<Shares<'_>> = by_rate.into_values().collect();
    let matches = priced_at(refund.amount, &groups, order).unwrap_or_default();
    let Some(first) = matches.first() else {
        return Vec::new();
    };

    let rounding = tolerance::refund_of_goods(order.minor_unit());
    let has_same_tax = |other: &Vec<Shares<'_>>| {
        let mut by_rate = first.iter().zip(other);
        by_rate.all(|(one, other)| (sum(one) - sum(other)).abs() <= rounding)
    };
    if !matches.iter().all(has_same_tax) {
        return Vec::new();
    }

    let mut shares = first.concat();
    let rest = refund.amount - sum(&shares);
    if let Some((_, amount)) = shares.last_mut() {
        *amount += rest;
    }
    shares
}

fn sum(shares: &Shares<'_>) -> Decimal {
    shares.iter().map(|(_, amount)| amount).sum()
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

/// Every way to divide `amount` among the `groups` of available units, so that each group's part is
/// the price of whole units. Each way has those prices by group. `None` if there are too many to try.
fn priced_at<'a>(
    amount: Decimal,
    groups: &[Shares<'a>],
    order: &Order,
) -> Option<Vec<Vec<Shares<'a>>>> {
    let rounding = tolerance::refund_of_goods(order.minor_unit());
    let highest = amount + rounding;
    let mut steps = 0..MAX_STEPS;

    let mut ways = vec![(Decimal::ZERO, Vec::new())];
    for (index, units) in groups.iter().enumerate() {
        let prices = prices_up_to(highest, units, order, &mut steps)?;
        let is_last = index + 1 == groups.len();
        let lowest = if is_last {
            amount - rounding
        } else {
            Decimal::ZERO
        };

        let mut longer = Vec::new();
        for (so_far, way) in &ways {
            for (price, shares) in prices.range(lowest - so_far..=highest - so_far) {
                steps.next()?;
                longer.push((so_far + price, [way, std::slice::from_ref(shares)].concat()));
            }
        }
        ways = longer;
    }

    Some(ways.into_iter().map(|(_, way)| way).collect())
}

/// Each price up to `highest` that some of the `available` units have, with one such choice of lines.
/// `None` if that takes more than the `steps` that are left.
fn prices_up_to<'a>(
    highest: Decimal,
    available: &Shares<'a>,
    order: &Order,
    steps: &mut Range<usize>,
) -> Option<BTreeMap<Decimal, Shares<'a>>> {
    let mut prices = BTreeMap::from([(Decimal::ZERO, Vec::new())]);

    for &(line, units) in available {
        let mut further = BTreeMap::new();
        for count in (1_u32..)
            .map(Decimal::from)
            .take_while(|count| *count <= units)
        {
            let price = order.price_of(line, count).unwrap_or_default();
            if price <= Decimal::ZERO || price > highest {
                break;
            }

            for (sum, shares) in prices.range(..=highest - price) {
                steps.next()?;
                if !prices.contains_key(&(sum + price)) {
                    further.insert(sum + price, [&shares[..], &[(line, price)]].concat());
                }
            }
        }
        prices.extend(further);
    }
    Some(prices)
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

    /// Whether this event has recorded or brought the shop's refund with this id, and it came
    /// without lines.
    fn is_new_without_lines(&self, id: &String, entry: &RefundEntry) -> bool {
        let previous = self.facts.previous.as_ref();
        let is_new = self.has_submitted_refund(id)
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
        if self.facts.is_shipped_by_shops_word() != Some(false) {
            return false;
        }

        let ledger = &ours.ledger;
        let order = ledger.order();
        let unshipped: Shares<'_> = ledger
            .goods()
            .map(|(line, goods)| (line, ledger.left_to_ship(&goods)))
            .filter(|(_, units)| !units.is_zero())
            .collect();

        if self.facts.shop.has_api && !unshipped.is_empty() {
            // Shipping and fees may be refunded along with the goods.
            let charges = order
                .items
                .iter()
                .filter(|line| line.kind != LineKind::Product);
            let groups = [charges.map(|line| (line, line.qty)).collect(), unshipped];

            let matches = priced_at(entry.credited(), &groups, order);
            return matches.is_none_or(|ways| ways.iter().any(|way| !way[1].is_empty()));
        }

        // Without an API no refund has lines, so this one may name goods among other things.
        let covered = entry.credited() + tolerance::whole_pieces(order.minor_unit());
        unshipped
            .iter()
            .filter_map(|(line, units)| order.price_of(line, Decimal::ONE.min(*units)))
            .any(|price| price > Decimal::ZERO && price <= covered)
    }
}
