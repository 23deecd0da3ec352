//! Differences between the shop's order and ours that are not edits.

use connector::shop::variation_of;
use model::order::{Address, Order, OrderLine, diff};

use super::{OurOrder, Plan};

impl Plan<'_> {
    /// A version of the shop's order. Once that is anonymised, our personal data stands in for the
    /// shop's, so that only goods and money are compared, and no difference quotes what was erased.
    pub(super) fn ignoring_erasure(&self, ours: &OurOrder, theirs: &Order) -> Order {
        if !self.facts.current.anonymized {
            return theirs.clone();
        }
        let ours = ours.ledger.order();
        let Order {
            currency,
            mut items,
            totals,
            discounts,
            payment,
            ..
        } = theirs.clone();
        for line in &mut items {
            if let Some(known) = line.line_id.as_ref().and_then(|id| ours.line(id)) {
                line.attributes.clone_from(&known.attributes);
            }
        }
        Order {
            currency,
            items,
            totals,
            discounts,
            payment,
            ..ours.clone()
        }
    }

    /// The shop's order without the variant ids and checkout fields that were not read when ours
    /// was imported. An address that the shop has changed is read in full, except for a house
    /// number that the change has made obsolete.
    pub(super) fn as_first_read(
        &self,
        ours: &OurOrder,
        baseline: Option<&Order>,
        wanted: &Order,
    ) -> Order {
        let mut order = wanted.clone();
        let is_earlier = self
            .facts
            .shop
            .reading_changed_at
            .is_some_and(|at| ours.created_at <= at);
        let ours = ours.ledger.order();
        for line in &mut order.items {
            let Some(known) = line.line_id.as_ref().and_then(|id| ours.line(id)) else {
                continue;
            };
            let was_not_read = is_earlier && known.variant_id.is_none() && known.name == line.name;
            if was_not_read || is_same_choice(known, line) {
                line.variant_id.clone_from(&known.variant_id);
            }
        }
        let choose = |of: fn(&Order) -> &Option<Address>, lines: &[String]| {
            let mut new = of(wanted).clone()?;
            let Some(ours) = of(ours) else {
                return Some(new);
            };
            let is_unchanged = baseline.is_none_or(|baseline| of(baseline) == of(wanted));
            if is_earlier && is_unchanged && only_adds_fields(ours, &new, lines) {
                return Some(ours.clone());
            }
            let old = baseline
                .and_then(|baseline| of(baseline).as_ref())
                .unwrap_or(&new);
            if has_obsolete_number(
                street(&ours.lines),
                street(&old.lines),
                street(&new.lines),
                street(lines),
            ) {
                street(lines).clone_into(&mut new.lines[0]);
            }
            Some(new)
        };
        let standard_lines = &self.facts.current.standard_lines;
        order.billing_address = choose(|order| &order.billing_address, &standard_lines.billing);
        order.shipping_address = choose(|order| &order.shipping_address, &standard_lines.shipping);
        order
    }
}

/// Whether a line still has its variation and its options. What a plugin adds later can look like
/// an attribute, and so change the variant id.
fn is_same_choice(ours: &OrderLine, new: &OrderLine) -> bool {
    ours.variant_id.as_deref().map(variation_of) == new.variant_id.as_deref().map(variation_of)
        && !diff::has_other_options(ours, new)
}

fn street(lines: &[String]) -> &str {
    lines.first().map_or("", String::as_str)
}

/// Whether `new` is our address with more checkout fields. `standard` are its lines without any.
fn only_adds_fields(ours: &Address, new: &Address, standard: &[String]) -> bool {
    let is_within = |some: &[String], all: &[String]| {
        words(some).all(|word| words(all).any(|other| other == word))
    };
    let has_same_rest = *ours
        == Address {
            lines: ours.lines.clone(),
            ..new.clone()
        };
    has_same_rest && is_within(standard, &ours.lines) && is_within(&ours.lines, &new.lines)
}

fn words(lines: &[String]) -> impl Iterator<Item = &str> {
    lines
        .iter()
        .flat_map(|line| line.split([' ', ',']))
        .filter(|word| !word.is_empty())
}

/// Whether staff have typed a house number into the street, and left the checkout field, which the
/// shop may hide from them. `old` and `new` are the shop's streets with that field, and `typed` is
/// the new one without it.
fn has_obsolete_number(ours: &str, old: &str, new: &str, typed: &str) -> bool {
    let numbers = |street: &str| {
        street
            .split(' ')
            .filter(|word| word.contains(char::is_numeric))
            .count()
    };
    let Some(field) = new.strip_prefix(typed).filter(|field| !field.is_empty()) else {
        return false;
    };
    match ours.strip_suffix(field) {
        Some(our_street) => numbers(typed) > numbers(our_street),
        // The field was left out for an earlier snapshot, or already for this one.
        None => {
            numbers(typed) > 0
                && old
                    .strip_suffix(field)
                    .is_some_and(|old| ours == old || ours == typed)
        }
    }
}
