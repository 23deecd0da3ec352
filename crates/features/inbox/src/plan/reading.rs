//! Removes the differences between the shop's order and ours that nobody has made as an edit.
//!
//! They arise when the shop anonymises an order or renames an option, and when we read more of an
//! order today than we did at its import. A *checkout field* is an extra field of the shop's
//! checkout, such as a house number, that the connector adds to an address or to the note.

use connector::shop::variation_of;
use ledger::Fulfilment;
use model::order::{Address, Order, OrderLine, diff};

use super::changes::CHANGE_ISSUES;
use super::{InboxPlanner, OurOrder};

impl InboxPlanner<'_> {
    /// Returns a version of the shop's order for comparing with ours. It is unchanged, unless the
    /// shop has anonymised the order.
    ///
    /// In that case only the goods and the money are the shop's, and everything else is taken from
    /// our order. So the placeholders are no edit, and no difference quotes what the shop has
    /// erased.
    pub(super) fn without_anonymisation(&self, ours: &OurOrder, shop_order: &Order) -> Order {
        if !self.facts.current.anonymized {
            return shop_order.clone();
        }

        let our_order = ours.ledger.order();
        let Order {
            currency,
            mut items,
            totals,
            discounts,
            payment,
            ..
        } = shop_order.clone();

        // The attributes of a line can be personal data too, such as an engraving.
        for line in &mut items {
            if let Some(our_line) = line_with_same_id(our_order, line) {
                line.attributes.clone_from(&our_line.attributes);
            }
        }

        Order {
            currency,
            items,
            totals,
            discounts,
            payment,
            ..our_order.clone()
        }
    }

    /// Gives each line our labels of its options, in the shop's order and in its `baseline`, if the
    /// shop has only renamed them: "Red" is now called "Ruby", and is still stored as `red`.
    pub(super) fn keep_labels(
        &self,
        ours: &OurOrder,
        mut baseline: Option<&mut Order>,
        shop_order: &mut Order,
    ) {
        // The baseline shows which options our order has only if every edit was applied.
        let follows_baseline =
            baseline.is_some() && !CHANGE_ISSUES.iter().any(|code| self.has_issue(*code));

        for line in &mut shop_order.items {
            let Some(our_line) = line_with_same_id(ours.ledger.order(), line) else {
                continue;
            };
            if !diff::has_other_options(our_line, line) {
                continue;
            }

            let is_only_renamed = has_same_digest_of_options(our_line, line)
                || (follows_baseline && self.has_previous_raw_options(line));
            if !is_only_renamed {
                continue;
            }

            line.attributes.clone_from(&our_line.attributes);
            let mut earlier_lines = baseline.iter_mut().flat_map(|baseline| &mut baseline.items);
            if let Some(earlier) = earlier_lines.find(|earlier| earlier.line_id == line.line_id) {
                earlier.attributes.clone_from(&our_line.attributes);
            }
        }
    }

    /// Whether the shop stores the same options for a line as in the previous snapshot.
    fn has_previous_raw_options(&self, line: &OrderLine) -> bool {
        let (Some(previous), Some(line_id)) = (&self.facts.previous, &line.line_id) else {
            return false;
        };

        let current = self.facts.current.raw_options.get(line_id);
        current.is_some() && current == previous.raw_options.get(line_id)
    }

    /// Returns the shop's order as we would have read it when our order was imported.
    ///
    /// New settings or a new version can read variant ids, checkout fields and telephone numbers
    /// that were not read then. Those must not look like an edit, so our values stay where nothing
    /// else has changed.
    pub(super) fn as_read_at_import(
        &self,
        ours: &OurOrder,
        baseline: Option<&Order>,
        shop_order: &Order,
    ) -> Order {
        let our_order = ours.ledger.order();
        let reading_changed_at = self.facts.shop.reading_changed_at;
        let was_read_differently = reading_changed_at.is_some_and(|at| ours.created_at <= at);
        let shop_order = &without_late_pickup_point(ours, shop_order);
        let mut order = shop_order.clone();

        for line in &mut order.items {
            let Some(our_line) = line_with_same_id(our_order, line) else {
                continue;
            };

            let variant_was_not_read =
                was_read_differently && our_line.variant_id.is_none() && our_line.name == line.name;
            if variant_was_not_read || is_same_choice(our_line, line) {
                line.variant_id.clone_from(&our_line.variant_id);
            }
        }

        let standard_lines = &self.facts.current.standard_lines;
        let billing = AddressVersions {
            ours: our_order.billing_address.as_ref(),
            baseline: baseline.and_then(|baseline| baseline.billing_address.as_ref()),
            has_baseline: baseline.is_some(),
            current: shop_order.billing_address.as_ref(),
            standard_lines: &standard_lines.billing,
        };
        let shipping = AddressVersions {
            ours: our_order.shipping_address.as_ref(),
            baseline: baseline.and_then(|baseline| baseline.shipping_address.as_ref()),
            has_baseline: baseline.is_some(),
            current: shop_order.shipping_address.as_ref(),
            standard_lines: &standard_lines.shipping,
        };
        // An issue says that our address lacks a checkout field, so that field is wanted.
        let keeps_addresses = was_read_differently && !self.is_missing_field_read(ours);
        order.billing_address = billing.wanted(keeps_addresses);
        order.shipping_address = shipping.wanted(keeps_addresses);

        if was_read_differently && !self.has_shop_changed_note(our_order, baseline, shop_order) {
            order.note.clone_from(&our_order.note);
        }

        order
    }

    /// Whether the shop's note is another one, and doesn't just have more checkout fields than ours.
    fn has_shop_changed_note(
        &self,
        ours: &Order,
        baseline: Option<&Order>,
        shop_order: &Order,
    ) -> bool {
        let our_note = ours.note.as_deref().unwrap_or_default();
        let shop_note = shop_order.note.as_deref().unwrap_or_default();
        let customers_note = self
            .facts
            .current
            .standard_note
            .as_deref()
            .unwrap_or_default();

        // Our note may have a field's list as JSON, where the shop's has its values.
        let is_in_shops_note = |line: &str| {
            shop_note.lines().any(|other| match line.split_once(": [") {
                Some((label, _)) => other.starts_with(label),
                None => other == line,
            })
        };
        let only_adds_fields =
            our_note.ends_with(customers_note) && our_note.lines().all(is_in_shops_note);
        let is_new = baseline.is_some_and(|baseline| baseline.note != shop_order.note);

        is_new || !only_adds_fields
    }
}

/// Whether both lines have a variant id with the same digest of the options that the shop stores.
fn has_same_digest_of_options(our_line: &OrderLine, shop_line: &OrderLine) -> bool {
    let our_id = our_line.variant_id.as_deref();
    let has_digest = our_id.is_some_and(|id| variation_of(id) != id);

    has_digest && our_line.variant_id == shop_line.variant_id
}

/// Returns the shop's order without a pickup point that our order lacks, if all goods have left.
/// New settings or a new version may read that pickup point only now, when it changes nothing.
fn without_late_pickup_point(ours: &OurOrder, shop_order: &Order) -> Order {
    let mut order = shop_order.clone();

    let our_address = ours.ledger.order().shipping_address.as_ref();
    let has_pickup_point = our_address.is_some_and(|address| address.pickup_point_id.is_some());
    let has_left = ours.ledger.fulfilment() == Fulfilment::Shipped;
    if has_pickup_point || !has_left {
        return order;
    }

    let Some(address) = &mut order.shipping_address else {
        return order;
    };
    let was_removed = address.pickup_point_id.take().is_some();

    // An order without a shipping address has got one only to hold the pickup point.
    if was_removed && our_address.is_none() && address.lines.is_empty() {
        order.shipping_address = None;
    }
    order
}

/// The versions of one address of an order: its billing address, or its shipping address.
struct AddressVersions<'a> {
    /// The address in our order.
    ours: Option<&'a Address>,
    /// The shop's address when we last compared the order.
    baseline: Option<&'a Address>,
    /// Whether the shop's order of that time is known, with or without this address.
    has_baseline: bool,
    /// The shop's address now, with its checkout fields.
    current: Option<&'a Address>,
    /// The lines of `current` without the checkout fields.
    standard_lines: &'a [String],
}

impl AddressVersions<'_> {
    /// The address that our order should have. That is the shop's current address, with two
    /// exceptions. `was_read_differently` says that our address may lack checkout fields, or its
    /// telephone number.
    fn wanted(&self, was_read_differently: bool) -> Option<Address> {
        let current = self.current?;
        let Some(ours) = self.ours else {
            return Some(current.clone());
        };

        // Our address stays if the shop has not changed it, and we only read more of it today.
        let shop_has_changed_it = self.has_baseline && self.baseline != self.current;
        let mut wanted = current.clone();
        if was_read_differently && !shop_has_changed_it {
            if ours.phone.is_none() {
                wanted.phone = None;
            }
            if only_adds_checkout_fields(ours, &wanted, self.standard_lines) {
                return Some(ours.clone());
            }
        }

        // A house number in a checkout field is left out if staff have typed another one.
        let streets = Streets {
            ours: street(&ours.lines),
            baseline: street(&self.baseline.unwrap_or(current).lines),
            current: street(&current.lines),
            typed: street(self.standard_lines),
        };
        if streets.has_obsolete_house_number() {
            streets.typed.clone_into(&mut wanted.lines[0]);
        }
        Some(wanted)
    }
}

/// The versions of an address's first line.
struct Streets<'a> {
    /// The street in our order.
    ours: &'a str,
    /// The shop's street when we last compared the order, with the checkout field.
    baseline: &'a str,
    /// The shop's street now, with the checkout field.
    current: &'a str,
    /// The shop's street now, without the checkout field.
    typed: &'a str,
}

impl Streets<'_> {
    /// Whether staff have typed a house number into the street, and left the old number in the
    /// checkout field, which the shop may hide from them.
    ///
    /// The customer enters "Main Street", and "5" in the checkout field, so we have "Main Street
    /// 5". Staff change the street to "Main Street 7". We now read "Main Street 7 5", and the 5 is
    /// obsolete.
    fn has_obsolete_house_number(&self) -> bool {
        let Some(checkout_field) = self.current.strip_prefix(self.typed) else {
            return false;
        };
        if checkout_field.is_empty() {
            return false;
        }

        // Our street still ends with the field. It is obsolete if the typed part has gained a
        // number.
        if let Some(typed_before) = self.ours.strip_suffix(checkout_field) {
            return count_numbers(self.typed) > count_numbers(typed_before);
        }

        // Our street lacks the field. The field stays out if the shop has not changed it, and we
        // have left it out before: for the baseline, or already for the current snapshot.
        let Some(typed_in_baseline) = self.baseline.strip_suffix(checkout_field) else {
            return false;
        };
        let was_left_out = self.ours == typed_in_baseline || self.ours == self.typed;

        was_left_out && count_numbers(self.typed) > 0
    }
}

/// The line of `order` that has the same `lineId` as `line`.
fn line_with_same_id<'a>(order: &'a Order, line: &OrderLine) -> Option<&'a OrderLine> {
    order.line(line.line_id.as_ref()?)
}

/// Whether the customer's choice is the same in both lines: the same variation, with the same
/// options. Their variant ids can still differ, because what a plugin adds to a line later can look
/// like an attribute.
fn is_same_choice(our_line: &OrderLine, shop_line: &OrderLine) -> bool {
    let our_variation = our_line.variant_id.as_deref().map(variation_of);
    let shop_variation = shop_line.variant_id.as_deref().map(variation_of);

    our_variation == shop_variation && !diff::has_other_options(our_line, shop_line)
}

/// Whether the shop's address is our address with nothing but checkout fields added, such as "Main
/// Street 5" where we have "Main Street". `standard_lines` are the shop's lines without any.
fn only_adds_checkout_fields(ours: &Address, current: &Address, standard_lines: &[String]) -> bool {
    let current_with_our_lines = Address {
        lines: ours.lines.clone(),
        ..current.clone()
    };
    let differs_only_in_lines = *ours == current_with_our_lines;

    differs_only_in_lines
        && has_all_words_of(&ours.lines, standard_lines)
        && has_all_words_of(&current.lines, &ours.lines)
}

/// Whether every word of `part` occurs somewhere in `lines`.
fn has_all_words_of(lines: &[String], part: &[String]) -> bool {
    words(part).all(|word| words(lines).any(|other| other == word))
}

fn words(lines: &[String]) -> impl Iterator<Item = &str> {
    lines
        .iter()
        .flat_map(|line| line.split([' ', ',']))
        .filter(|word| !word.is_empty())
}

/// The first line of an address.
fn street(lines: &[String]) -> &str {
    lines.first().map_or("", String::as_str)
}

/// How many words of a street contain a digit: two in "5th Avenue 12b".
fn count_numbers(street: &str) -> usize {
    street
        .split(' ')
        .filter(|word| word.contains(char::is_numeric))
        .count()
}
