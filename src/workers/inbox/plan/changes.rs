//! An order that the shop has edited. Before the export ours is replaced, and after it amended.

use connector::shop::{AmbiguousLine, Stage};
use model::order::diff::{self, ChangedField, OrderChange};
use model::order::{Address, Order};

use super::{OurOrder, Plan, Step};
use crate::body::Body;
use crate::issues::{Issue, IssueCode, State};

pub(super) const CHANGE_ISSUES: &[IssueCode] =
    &[IssueCode::OrderChanged, IssueCode::ChangeConflict];

impl<'a> Plan<'a> {
    /// Changes our order if the shop has changed it. A correction made here stays for as long as
    /// the shop's order does not change, and a corrected address for as long as the shop's does not.
    pub(super) fn revise(&mut self, ours: &OurOrder) {
        let wanted = match &self.facts.current.order {
            Ok(wanted) => wanted,
            Err(detail) => {
                self.keep(CHANGE_ISSUES);
                return self.raise(Issue::new(IssueCode::OrderUnreadable).detail(detail));
            }
        };
        if ours.erased {
            return;
        }
        let event_id = &self.facts.event.id;
        let wanted = &self.ignoring_erasure(ours, wanted);
        let baseline = self
            .baseline(ours)
            .map(|baseline| self.ignoring_erasure(ours, baseline));
        let baseline = baseline.as_ref();
        let by_shop = baseline.map(|baseline| self.differences(ours, baseline, wanted));
        let shop_has_changed = by_shop.as_ref().is_none_or(|changes| !changes.is_empty());
        // Do not merge our corrected addresses into the shop's order while an issue is open: that
        // would hide the shop's unapplied changes.
        let has_issue = CHANGE_ISSUES
            .iter()
            .any(|code| self.find(*code, State::Open).is_some());
        let merged = baseline
            .filter(|_| ours.has_corrected_address && !has_issue)
            .map(|baseline| with_our_addresses(ours.ledger.order(), baseline, wanted));
        let wanted = &self.as_first_read(ours, baseline, merged.as_ref().unwrap_or(wanted));
        let changes = self.differences(ours, ours.ledger.order(), wanted);
        if changes.is_empty() {
            let was_changed_by_hand = self.find(IssueCode::OrderChanged, State::Closed).is_some()
                && !self.has_submitted(|step| matches!(step, Step::Amend(_)));
            if was_changed_by_hand && shop_has_changed && ours.ledger.state().is_in_erp() {
                self.raise(Issue::new(IssueCode::ChangeReverted).subject(event_id));
            }
            return;
        }

        self.keep_where(|issue, state| {
            CHANGE_ISSUES.contains(&issue.code) && state == State::Closed
        });
        let conflict = self.find(IssueCode::ChangeConflict, State::Open);
        // Each change is an issue of its own, so that closing one does not hide the next.
        let subject = match conflict.or(self.find(IssueCode::OrderChanged, State::Open)) {
            _ if shop_has_changed => event_id,
            Some(open) => &open.subject,
            // An edit that an operator has made in the ERP by hand decides what a refund credits.
            None if !self.has_same_total(ours)
                && ours.corrected_at.is_none()
                && !self.unrecorded_refunds(ours).is_zero() =>
            {
                event_id
            }
            None => return,
        };
        let issue = |code| {
            Issue::new(code)
                .subject(subject)
                .changes(&changes)
                .erp_reference(ours.erp_reference.as_deref())
        };
        let correction_may_be_newer = ours
            .corrected_at
            .is_some_and(|at| at > self.facts.received_at || baseline.is_none());
        let restores_old_address = ours.has_corrected_address
            && restores_address(ours.ledger.order(), baseline.unwrap_or(wanted), wanted);
        let would_undo_correction = correction_may_be_newer || restores_old_address;
        if conflict.is_some() || would_undo_correction {
            let issue = issue(IssueCode::ChangeConflict);
            let advice = "The old address is the corrected one, so check which is right.";
            let is_about_address =
                ours.has_corrected_address && restores_address(ours.ledger.order(), wanted, wanted);
            return self.raise(if is_about_address {
                issue.detail(advice)
            } else {
                issue
            });
        }
        let mut ambiguous = self.facts.current.ambiguous_lines.iter();
        if let Some(line) =
            ambiguous.find(|line| !has_same_goods(line, ours.ledger.order(), wanted))
        {
            return self.raise(issue(IssueCode::OrderChanged).detail(&line.detail));
        }
        let step = if ours.ledger.state().is_in_erp() {
            Step::Amend(ours.version)
        } else {
            Step::Replace(ours.version)
        };
        if let Some(rejection) = self.submit(step, &wanted.to_json()) {
            self.raise(issue(IssueCode::OrderChanged).detail(&rejection.detail));
        }
    }

    /// The differences that matter in the order's state.
    fn differences(&self, ours: &OurOrder, old: &Order, new: &Order) -> Vec<OrderChange> {
        let mut differences = diff::between(old, new);
        differences.retain(|difference| match difference.field {
            // Ignore a renamed SKU after the export: the sale's line already has its product.
            ChangedField::Sku => !ours.ledger.state().is_in_erp(),
            // Amend the hold only if no payment will end it: after a switch to cash on delivery, or
            // if the payment was lower by a refund that we have not stored.
            ChangedField::Hold => {
                ours.ledger.awaits_payment()
                    && (self.facts.current.payment.is_none() || !ours.ledger.paid().is_zero())
            }
            _ => true,
        });
        differences
    }

    /// The shop's order as it was when it was last compared with ours.
    fn baseline(&self, ours: &OurOrder) -> Option<&'a Order> {
        let previous = self.facts.previous.as_ref()?;
        // Changes are not compared while an order is cancelled, being cancelled, or refunded in full.
        let was_skipped = matches!(previous.stage, Stage::Cancelled | Stage::Refunded)
            || self.has_submitted(|step| matches!(step, Step::Reopen(_)))
            || ours.ledger.state().cancelled_by().is_some()
            || self.has(IssueCode::RefundedButShipped)
            || self.has(IssueCode::OrderReopened)
            || self.has(IssueCode::ReopenWaiting);
        let is_back = ours.ledger.state().is_in_erp() || ours.reopened_version.is_some();
        previous
            .order
            .as_ref()
            .ok()
            .filter(|_| !(was_skipped && is_back))
    }
}

/// Whether our order already has a line with these goods. What was imported keeps its reading.
fn has_same_goods(line: &AmbiguousLine, ours: &Order, new: &Order) -> bool {
    let both = line
        .line_id
        .as_ref()
        .and_then(|id| ours.line(id).zip(new.line(id)));
    both.is_some_and(|(ours, new)| {
        ours.sku == new.sku
            && ours.variant_id == new.variant_id
            && !diff::has_other_options(ours, new)
    })
}

/// The shop's new order, with our address in place of each that the shop has not touched.
fn with_our_addresses(ours: &Order, old: &Order, new: &Order) -> Order {
    let choose = |of: fn(&Order) -> &Option<Address>| {
        of(if of(new) == of(old) { ours } else { new }).clone()
    };
    Order {
        shipping_address: choose(|order| &order.shipping_address),
        billing_address: choose(|order| &order.billing_address),
        ..new.clone()
    }
}

/// Whether the shop's new order has an address field that is corrected in ours, and that the shop
/// has not touched.
fn restores_address(ours: &Order, old: &Order, new: &Order) -> bool {
    let mut fields = address_fields(ours)
        .zip(address_fields(old))
        .zip(address_fields(new));
    fields.any(|((ours, old), new)| ours != old && new == old)
}

fn address_fields(order: &Order) -> impl Iterator<Item = String> {
    let fields = |address: &Address| {
        let Address {
            first_name,
            last_name,
            company,
            lines,
            city,
            postal_code,
            region,
            country,
            pickup_point_id,
        } = address.clone();
        [
            first_name,
            last_name,
            company,
            Some(lines.join("\n")),
            city,
            postal_code,
            region,
            country,
            pickup_point_id,
        ]
    };
    let addresses = [&order.shipping_address, &order.billing_address].into_iter();
    addresses
        .flat_map(move |address| address.as_ref().map(fields).unwrap_or_default())
        .map(Option::unwrap_or_default)
}
