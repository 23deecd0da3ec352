//! Shops that round amounts to fewer decimal places than their currency has.
//!
//! Only the gross amounts of such a shop are what the customer pays. Its connector works out the net
//! amount and the tax of each order line. This file does the same for refunds, and keeps those
//! figures from looking like an edit, even after staff have changed the number of decimals.

use std::borrow::Cow;

use connector::shop::{ShopRefund, ShopRefundLine, Snapshot};
use ledger::tax;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

use super::refund_amounts::rates;
use super::{InboxFacts, InboxPlanner, OurOrder};

impl InboxPlanner<'_> {
    /// Returns the shop's order with our figures on each line whose quantity and gross amount are
    /// unchanged. Our line may be 660 plus 139 of tax, where we now read 660.33 plus 138.67.
    pub(super) fn with_imported_figures(&self, ours: &OurOrder, mut order: Order) -> Order {
        let Some(decimals) = self.facts.current.fewer_decimals else {
            return order;
        };
        let our_order = ours.ledger.order();

        let mut added_net = Decimal::ZERO;
        for line in &mut order.items {
            let our_line = line.line_id.as_deref().and_then(|id| our_order.line(id));
            if let Some(our_line) = our_line
                && let Some(difference) = rounding_between(our_line, line, decimals)
            {
                added_net += difference;
                line.total = our_line.total;
                line.taxes.clone_from(&our_line.taxes);
            }
        }

        // A line without an id makes up for what the others leave of the totals.
        if order.gross() == our_order.gross() && figures(&order).eq(figures(our_order)) {
            take_totals(our_order, &mut order);
        } else if let Some(totals) = &mut order.totals {
            totals.net = totals.net.map(|net| net + added_net);
            totals.tax = totals.tax.map(|tax| tax - added_net);
        }
        order
    }
}

/// Gives the shop's order our totals, and our lines without an id.
fn take_totals(ours: &Order, order: &mut Order) {
    let our_rest = ours.items.iter().filter(|line| line.line_id.is_none());
    order.items.retain(|line| line.line_id.is_some());
    order.items.extend(our_rest.cloned());
    order.totals.clone_from(&ours.totals);
}

/// Returns the facts with our amounts in each snapshot that only shows them with other decimals.
///
/// The shop's setting also applies to its past orders. One that was sold for 40.90 is shown as 41
/// from then on, although nobody has edited it, and the customer owes nothing more.
pub(super) fn with_amounts_as_sold(facts: &InboxFacts) -> Cow<'_, InboxFacts> {
    let Some(ours) = &facts.ours else {
        return Cow::Borrowed(facts);
    };
    let as_sold = |snapshot: &Snapshot| as_sold(snapshot, ours.ledger.order());

    let mut changed = Cow::Borrowed(facts);
    if let Some(current) = as_sold(&facts.current) {
        changed.to_mut().current = current;
    }
    if let Some(previous) = facts.previous.as_ref().and_then(as_sold) {
        changed.to_mut().previous = Some(previous);
    }
    changed
}

/// The snapshot with our amounts. `None` unless other decimals are all that tells the two apart.
fn as_sold(snapshot: &Snapshot, ours: &Order) -> Option<Snapshot> {
    let shown = snapshot.order.as_ref().ok()?;
    let (total, currency) = snapshot.total?;
    let our_total = ours.gross()?;

    let decimals = snapshot.fewer_decimals.unwrap_or(0);
    let is_round = |amount: Decimal| tax::rounded(amount, decimals) == amount;
    let our_lines = ours.items.iter().filter(|line| line.line_id.is_some());
    let was_sold_rounded = is_round(our_total) && our_lines.filter_map(gross).all(is_round);

    let has_other_decimals = match snapshot.fewer_decimals {
        Some(_) => !was_sold_rounded,
        // The shop has stored its totals rounded, but not its lines.
        None => {
            was_sold_rounded && ours.minor_digits() > 0 && is_round(shown.totals.as_ref()?.tax?)
        }
    };
    let has_same_total =
        shown.currency == ours.currency && tax::rounded(our_total, decimals) == total;
    let has_same_lines = figures(shown).count() == figures(ours).count();
    if !(has_other_decimals && has_same_total && has_same_lines) {
        return None;
    }

    let mut order = shown.clone();
    for line in order.items.iter_mut().filter(|line| line.line_id.is_some()) {
        let our_line = ours.line(line.line_id.as_deref()?)?;
        let difference = our_line.total? - line.total?;
        let is_same = our_line.qty == line.qty && rates(our_line) == rates(line);
        if !is_same || difference.abs() >= Decimal::new(1, decimals) {
            return None;
        }

        line.total = our_line.total;
        line.taxes.clone_from(&our_line.taxes);
    }
    take_totals(ours, &mut order);

    Some(Snapshot {
        order: Ok(order),
        total: Some((our_total, currency)),
        ..snapshot.clone()
    })
}

/// By how much our line's net amount exceeds the shop's, if the shop's rounding is all that tells
/// the two lines apart. Another tax rate is an edit.
fn rounding_between(ours: &OrderLine, in_shop: &OrderLine, decimals: u32) -> Option<Decimal> {
    let difference = ours.total? - in_shop.total?;
    let is_same = ours.qty == in_shop.qty && gross(ours)? == gross(in_shop)?;

    (is_same && difference.abs() < Decimal::new(1, decimals)).then_some(difference)
}

fn gross(line: &OrderLine) -> Option<Decimal> {
    let taxes: Option<Decimal> = line.taxes.iter().map(|tax| tax.amount).sum();
    Some(line.total? + taxes?)
}

/// The id, the quantity and the net amount of each line that has an id.
fn figures(order: &Order) -> impl Iterator<Item = (&str, Decimal, Option<Decimal>)> {
    let lines = order.items.iter();
    lines.filter_map(|line| Some((line.line_id.as_deref()?, line.qty, line.total)))
}

/// Returns the facts with each fetched refund's lines taxed as they were sold.
///
/// The shop refunds a mug with 799, and stores the line as 660.33 plus 139 of tax. That becomes 799,
/// of which 138.67 are tax.
pub(super) fn with_exact_refunds(facts: &InboxFacts) -> Cow<'_, InboxFacts> {
    let (Some(decimals), Some(ours), Some(Ok(refunds))) = (
        facts.current.fewer_decimals,
        &facts.ours,
        &facts.results.refunds,
    ) else {
        return Cow::Borrowed(facts);
    };

    let order = ours.ledger.order();
    let refunds = refunds
        .iter()
        .map(|refund| exact(refund.clone(), order, decimals));

    let mut facts = facts.clone();
    facts.results.refunds = Some(Ok(refunds.collect()));
    Cow::Owned(facts)
}

fn exact(mut refund: ShopRefund, order: &Order, decimals: u32) -> ShopRefund {
    let unit = Decimal::new(1, decimals);

    for line in &mut refund.lines {
        line.amount = tax::rounded(line.amount, decimals);
    }

    // The shop rounds the refund as a whole, which is what the customer gets.
    let rest = refund.amount - refund.lines.iter().map(|line| line.amount).sum::<Decimal>();
    let is_rounding = rest.abs() * Decimal::TWO <= unit * Decimal::from(refund.lines.len());
    if is_rounding && let Some(largest) = refund.lines.iter_mut().max_by_key(|line| line.amount) {
        largest.amount = (largest.amount + rest).max(Decimal::ZERO);
    }

    for line in &mut refund.lines {
        // A tax that rounding doesn't explain is what staff have entered.
        let as_sold = tax_as_sold(line, order).filter(|tax| (tax - line.tax).abs() < unit);
        line.tax = as_sold.unwrap_or(line.tax).min(line.amount);
    }
    refund
}

fn tax_as_sold(refunded: &ShopRefundLine, order: &Order) -> Option<Decimal> {
    let sold = order.line(&refunded.line_id)?;
    let gross = gross(sold)?;
    let share = (gross - sold.total?).checked_div(gross)?;

    Some(tax::rounded(
        share.checked_mul(refunded.amount)?,
        order.minor_digits(),
    ))
}
