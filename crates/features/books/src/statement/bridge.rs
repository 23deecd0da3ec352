//! Explains the gap between the shop's entries and the ERP's, for one order. No I/O.
//!
//! Each entry opens a gap, and two entries with opposite gaps explain each other. An order of 100 is
//! placed in December, and invoiced in January. December then has -100 *posted in another month*,
//! and January has +100 *from another month*. Whatever no other entry explains is a difference.
//!
//! An entry's tax goes wherever its amount goes. Every part of a gap ends up on exactly one line, so
//! the lines always lead from the shop's sum to the ERP's.

use std::ops::{Neg, SubAssign};

use chrono::{Datelike, NaiveDate};
use rust_decimal::Decimal;

use super::Kind;
use super::figures::Line;

/// How much more the ERP has than the shop. Credits count as negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Gap {
    /// Including tax.
    pub(super) amount: Decimal,
    pub(super) tax: Decimal,
}

impl Gap {
    fn of_tax(tax: Decimal) -> Gap {
        Gap {
            amount: Decimal::ZERO,
            tax,
        }
    }
}

impl Neg for Gap {
    type Output = Gap;

    fn neg(self) -> Gap {
        Gap {
            amount: -self.amount,
            tax: -self.tax,
        }
    }
}

impl SubAssign for Gap {
    fn sub_assign(&mut self, other: Gap) {
        self.amount -= other.amount;
        self.tax -= other.tax;
    }
}

/// Where an entry comes from. The shop's entries come first, then the posted ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Shop,
    Posted,
    /// The ERP is going to post it. It's in no month, and its tax isn't known.
    Unposted,
}

/// An entry of either side.
#[derive(Clone, Copy)]
pub(super) struct Item {
    source: Source,
    kind: Kind,
    day: NaiveDate,
    /// What no other entry explains yet.
    gap: Gap,
    /// Whether the other side has an entry with the same amount.
    has_twin: bool,
    /// The place of the ERP's last entry that posts a part of it.
    posting: Option<usize>,
}

impl Item {
    pub(super) fn new(source: Source, kind: Kind, day: NaiveDate, gap: Gap) -> Item {
        Item {
            source,
            kind,
            day,
            gap,
            has_twin: false,
            posting: None,
        }
    }

    fn is_in_month_of(&self, other: &Item) -> bool {
        (self.day.year(), self.day.month()) == (other.day.year(), other.day.month())
    }
}

/// What the order's last check has found.
#[derive(Clone, Copy, Default)]
pub(super) struct Check {
    /// The largest gap that rounding explains.
    pub(super) tolerance: Gap,
    /// Whether the tax differs at some rate.
    pub(super) tax_differs: bool,
}

/// A part of an entry's gap, on the line that explains it.
pub(super) struct Explained {
    pub(super) kind: Kind,
    pub(super) day: NaiveDate,
    pub(super) line: Line,
    pub(super) gap: Gap,
}

/// Explains the gaps of an order's documents, or of its money, in all months. `check` is `None` if
/// the two sides haven't been compared as they are now. The currency has `minor_digits` decimals.
pub(super) fn explain(
    mut items: Vec<Item>,
    check: Option<Check>,
    minor_digits: u32,
) -> Vec<Explained> {
    items.sort_by_key(|item| (item.source, item.day));

    let Check {
        tolerance,
        tax_differs,
    } = check.unwrap_or_default();
    let whole_gap: Decimal = items.iter().map(|item| item.gap.amount).sum();
    let is_awaited =
        |item: &Item| item.source == Source::Unposted && item.gap.amount.abs() > tolerance.amount;

    let mut bridge = Bridge {
        differs: whole_gap.abs() > tolerance.amount,
        waits: items.iter().any(is_awaited),
        items,
        tolerance,
        minor_digits,
        explained: Vec::new(),
    };

    if check.is_some() {
        bridge.pair_amounts();
        bridge.pair_taxes();
        if bridge.differs {
            bridge.place_differences();
        }
        bridge.explain_remainders(tax_differs);
    } else {
        bridge.leave_unchecked();
    }
    bridge.explained
}

/// The entries of an order, while they're paired with each other.
struct Bridge {
    items: Vec<Item>,
    tolerance: Gap,
    minor_digits: u32,
    /// Whether the sums differ even after the ERP has posted everything.
    differs: bool,
    /// Whether the ERP is going to post more.
    waits: bool,
    explained: Vec<Explained>,
}

/// Whether the second entry is the ERP's posting of the first.
fn is_posting(ours: &Item, theirs: &Item) -> bool {
    (ours.source, theirs.source) == (Source::Shop, Source::Posted) && ours.kind == theirs.kind
}

impl Bridge {
    /// Tries the most likely explanations first.
    fn pair_amounts(&mut self) {
        self.pair_twins();

        // If the ERP takes nothing back, its invoice is for what the shop's credits have left.
        let takes_back =
            |item: &Item| item.source != Source::Shop && item.gap.amount < -self.tolerance.amount;
        if !self.items.iter().any(takes_back) && self.set_off() {
            self.pair_twins();
        }

        self.pair_parts(is_posting);
        for sources in [
            (Source::Shop, Source::Unposted),
            (Source::Posted, Source::Posted),
            (Source::Shop, Source::Posted),
            (Source::Posted, Source::Unposted),
        ] {
            self.pair_parts(|one, other| (one.source, other.source) == sources);
        }
        self.set_off();
    }

    /// Pairs each of the shop's entries with one of the ERP's that has about the same amount.
    fn pair_twins(&mut self) {
        let tolerance = self.tolerance;
        let is_free = |item: &Item| !item.has_twin && item.gap != Gap::default();
        let are_twins = |ours: &Item, theirs: &Item| {
            (ours.source == Source::Shop && theirs.source != Source::Shop)
                && (is_free(ours) && is_free(theirs))
                && (ours.gap.amount + theirs.gap.amount).abs() <= tolerance.amount
        };
        let doubts = |ours: &Item, theirs: &Item| {
            let is_unposted = theirs.source == Source::Unposted;
            let has_other_tax = (ours.gap.tax + theirs.gap.tax).abs() > tolerance.tax;
            [
                ours.kind != theirs.kind,
                has_other_tax && !is_unposted,
                is_unposted,
                !ours.is_in_month_of(theirs),
            ]
        };

        // An entry must not take the obvious twin of a later one.
        for only_obvious in [true, false] {
            for ours in 0..self.items.len() {
                let fits = |ours: &Item, theirs: &Item| {
                    are_twins(ours, theirs)
                        && !(only_obvious && doubts(ours, theirs).contains(&true))
                };
                if let Some(theirs) = self.best_partner(ours, fits, doubts) {
                    self.pair(ours, theirs);
                    self.items[ours].has_twin = true;
                    self.items[theirs].has_twin = true;
                }
            }
        }
    }

    /// Pairs the shop's entries with each other. Returns whether there were any.
    ///
    /// In an order that differs, a credit may simply lack its credit note. It's set off only if the
    /// invoice can have deducted it.
    fn set_off(&mut self) -> bool {
        let invoices = self.items.iter().filter(|item| {
            let is_posted_or_expected = item.source != Source::Shop;
            is_posted_or_expected && item.kind == Kind::Turnover
        });
        let invoiced_on = invoices.map(|invoice| invoice.day).max();

        let (differs, before) = (self.differs, self.explained.len());
        self.pair_parts(|one, other| {
            other.source == Source::Shop
                && (!differs || Some(one.day.max(other.day)) <= invoiced_on)
        });
        self.explained.len() > before
    }

    /// Pairs the entries that fit as far as their amounts overlap, the most similar ones first.
    fn pair_parts(&mut self, fits: impl Fn(&Item, &Item) -> bool) {
        let tolerance = self.tolerance.amount;
        let overlap = |one: &Item, other: &Item| {
            are_opposite(one.gap.amount, other.gap.amount, tolerance) && fits(one, other)
        };
        let distance = |one: &Item, other: &Item| {
            let left = (one.gap.amount + other.gap.amount).abs();
            (left > tolerance, !one.is_in_month_of(other), left)
        };

        for one in 0..self.items.len() {
            while let Some(other) = self.best_partner(one, overlap, distance) {
                self.pair(one, other);
            }
        }
    }

    /// Pairs the tax that is left on entries whose amounts are explained, as when a second invoice
    /// makes up for the tax of the first.
    fn pair_taxes(&mut self) {
        let tolerance = self.tolerance;
        let is_explained = |item: &Item| item.gap.amount.abs() <= tolerance.amount;
        let overlap = |one: &Item, other: &Item| {
            other.source != Source::Unposted
                && are_opposite(one.gap.tax, other.gap.tax, tolerance.tax)
                && (is_explained(one) || is_explained(other))
        };
        let is_in_other_month = |one: &Item, other: &Item| !one.is_in_month_of(other);

        for one in 0..self.items.len() {
            while let Some(other) = self.best_partner(one, overlap, is_in_other_month) {
                let (tax, limit) = (self.items[one].gap.tax, self.items[other].gap.tax.abs());
                self.cancel(one, other, Gap::of_tax(tax.clamp(-limit, limit)));
            }
        }
    }

    /// Moves each difference to the month in which an accountant would look for it.
    fn place_differences(&mut self) {
        let is_dated = |item: &Item| item.source != Source::Unposted;
        let dated = self.items.partition_point(is_dated);

        // A posting that is too low has the difference itself, like one that is too high.
        for place in 0..dated {
            let Item { gap, posting, .. } = self.items[place];
            if let Some(posting) = posting
                && gap.amount.abs() > self.tolerance.amount
            {
                self.cancel(place, posting, gap);
            }
        }

        // A wrong amount that isn't posted yet has no month, so the order's latest entry lists it.
        if let Some(latest) = dated.checked_sub(1) {
            for unposted in dated..self.items.len() {
                let gap = self.items[unposted].gap;
                self.cancel(latest, unposted, -gap);
            }
        }
    }

    /// The later entry that fits this one, and is nearest to it.
    fn best_partner<Distance: Ord>(
        &self,
        place: usize,
        fits: impl Fn(&Item, &Item) -> bool,
        distance: impl Fn(&Item, &Item) -> Distance,
    ) -> Option<usize> {
        let item = &self.items[place];
        (place + 1..self.items.len())
            .filter(|other| fits(item, &self.items[*other]))
            .min_by_key(|other| distance(item, &self.items[*other]))
    }

    /// Explains the smaller of two entries in full, and as much of the other.
    fn pair(&mut self, one: usize, other: usize) {
        let (gap, opposite) = (self.items[one].gap, -self.items[other].gap);
        let excess = gap.amount.abs() - opposite.amount.abs();

        let common = match self.items[other].source {
            Source::Unposted if excess > self.tolerance.amount => Gap {
                amount: opposite.amount,
                tax: (opposite.amount / gap.amount * gap.tax).round_dp(self.minor_digits),
            },
            Source::Shop | Source::Posted if excess > Decimal::ZERO => opposite,
            _ => gap,
        };
        self.cancel(one, other, common);

        if is_posting(&self.items[one], &self.items[other]) {
            self.items[one].posting = Some(other);
        }
    }

    /// Takes `gap` from one entry, and its opposite from a later one.
    fn cancel(&mut self, one: usize, other: usize, gap: Gap) {
        let (first, second) = (&self.items[one], &self.items[other]);
        let both = |line| [Some(line); 2];

        let [of_first, of_second] = match second.source {
            Source::Unposted => [Some(Line::NotPostedYet), None],
            Source::Shop if self.waits => both(Line::NotPostedYet),
            Source::Shop => both(Line::SetOff),
            Source::Posted if !first.is_in_month_of(second) => {
                [Line::PostedInOtherMonth, Line::FromOtherMonth].map(Some)
            }
            Source::Posted if first.kind != second.kind => both(Line::Reclassified),
            Source::Posted => [None; 2],
        };
        self.take(one, of_first, gap);
        self.take(other, of_second, -gap);
    }

    /// Moves a part of an entry's gap to a line. It needs none if its opposite is in the same sum.
    fn take(&mut self, place: usize, line: Option<Line>, gap: Gap) {
        let item = &mut self.items[place];
        item.gap -= gap;

        if let Some(line) = line
            && item.source != Source::Unposted
            && gap != Gap::default()
        {
            self.explained.push(Explained {
                kind: item.kind,
                day: item.day,
                line,
                gap,
            });
        }
    }

    fn explain_remainders(&mut self, tax_differs: bool) {
        let tolerance = self.tolerance;

        let amounts = Remainders::of(&self.items, |gap| gap.amount, tolerance.amount);
        for place in 0..self.items.len() {
            let Item { gap, has_twin, .. } = self.items[place];
            if !gap.amount.is_zero() && !amounts.is_rounding(gap.amount) {
                self.take(place, Some(Line::Difference), gap);
                continue;
            }
            self.take(
                place,
                Some(Line::Rounding),
                Gap {
                    tax: Decimal::ZERO,
                    ..gap
                },
            );

            // Until an entry is posted in full, nothing says how much of its tax is still to come.
            if !has_twin && !tax_differs && (self.waits || self.awaits_free_invoice()) {
                self.take(place, Some(Line::NotPostedYet), Gap::of_tax(gap.tax));
            }
        }

        let taxes = Remainders::of(&self.items, |gap| gap.tax, tolerance.tax);
        for place in 0..self.items.len() {
            let tax = self.items[place].gap.tax;
            let line = if !tax_differs && taxes.is_rounding(tax) {
                Line::Rounding
            } else {
                Line::Difference
            };
            self.take(place, Some(line), Gap::of_tax(tax));
        }
    }

    /// Goods that a gift card has paid for have tax, but no amount shows that their invoice is due.
    fn awaits_free_invoice(&self) -> bool {
        self.items.iter().all(|item| item.source == Source::Shop)
    }

    /// Without a check, only the postings of the shop's entries are certain.
    fn leave_unchecked(&mut self) {
        self.pair_twins();
        self.pair_parts(is_posting);

        for place in 0..self.items.len() {
            self.take(place, Some(Line::NotChecked), self.items[place].gap);
        }
    }
}

/// Whether two amounts have different signs, and both are more than rounding.
fn are_opposite(one: Decimal, other: Decimal, tolerance: Decimal) -> bool {
    one.is_sign_negative() != other.is_sign_negative() && one.abs().min(other.abs()) > tolerance
}

/// The amounts, or the taxes, that no other entry explains.
struct Remainders {
    tolerance: Decimal,
    sum: Decimal,
    has_large_one: bool,
}

impl Remainders {
    fn of(items: &[Item], value: fn(&Gap) -> Decimal, tolerance: Decimal) -> Remainders {
        let values = || items.iter().map(|item| value(&item.gap));
        Remainders {
            tolerance,
            sum: values().sum(),
            has_large_one: values().any(|value| value.abs() > tolerance),
        }
    }

    /// Small remainders are rounding, unless they alone add up to a difference.
    fn is_rounding(&self, value: Decimal) -> bool {
        let is_small = |value: Decimal| value.abs() <= self.tolerance;
        is_small(self.sum) || (is_small(value) && self.has_large_one)
    }
}
