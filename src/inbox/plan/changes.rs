//! An order that the shop has edited. Before the export ours is replaced, and after it amended.

use connector::shop::Stage;
use model::order::Order;
use model::order::diff::{self, Difference, Field};

use super::{OurOrder, Plan, Step};
use crate::body::Body;
use crate::shop::issues::{Issue, IssueCode, State};
use crate::store::order::Status;

pub(super) const CHANGE_ISSUES: &[IssueCode] = &[IssueCode::OrderChanged, IssueCode::ChangeConflict];

impl<'a> Plan<'a> {
    /// Changes our order if the shop has changed it. A correction made here stays for as long as
    /// the shop's order does not change.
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
        let baseline = self.baseline(ours);
        let by_shop = baseline.map(|baseline| self.differences(ours, baseline, wanted));
        let shop_has_changed = by_shop.as_ref().is_none_or(|changes| !changes.is_empty());
        let changes = self.differences(ours, &ours.content, wanted);
        if changes.is_empty() {
            let was_changed_by_hand = self.find(IssueCode::OrderChanged, State::Closed).is_some()
                && !self.has_submitted(|step| matches!(step, Step::Amend(_)));
            if was_changed_by_hand && shop_has_changed && ours.status == Status::Confirmed {
                self.raise(Issue::new(IssueCode::ChangeReverted).subject(event_id));
            }
            return;
        }

        self.keep_where(|issue, state| CHANGE_ISSUES.contains(&issue.code) && state == State::Closed);
        let conflict = self.find(IssueCode::ChangeConflict, State::Open);
        // Each change is an issue of its own, so that closing one does not hide the next.
        let subject = match conflict.or(self.find(IssueCode::OrderChanged, State::Open)) {
            _ if shop_has_changed => event_id,
            Some(open) => &open.subject,
            None => return,
        };
        let issue =
            |code| Issue::new(code).subject(subject).changes(&changes).erp_reference(ours.erp_reference.as_deref());
        let would_undo_correction =
            ours.corrected_at.is_some_and(|at| at > self.facts.received_at || baseline.is_none())
                || (ours.has_corrected_address && restores_address(&changes, by_shop.as_deref().unwrap_or_default()));
        let step = match ours.status {
            _ if conflict.is_some() || would_undo_correction => return self.raise(issue(IssueCode::ChangeConflict)),
            Status::Confirmed if self.facts.erp.amends => Step::Amend(ours.version),
            Status::Confirmed => {
                return self.raise(issue(IssueCode::OrderChanged).detail("The ERP has it as it was before."));
            }
            _ => Step::Replace(ours.version),
        };
        if let Some(rejection) = self.submit(step, &wanted.to_json()) {
            self.raise(issue(IssueCode::OrderChanged).detail(&rejection.detail));
        }
    }

    /// The differences that matter in the order's state.
    fn differences(&self, ours: &OurOrder, old: &Order, new: &Order) -> Vec<Difference> {
        let mut differences = diff::between(old, new);
        differences.retain(|difference| match difference.field {
            // The sale's line has its product, whatever that is called now.
            Field::Sku => ours.status != Status::Confirmed,
            // A payment ends the hold by itself, but a switch to cash on delivery does not. Nor does
            // a payment that is lower by a refund which we have not stored.
            Field::Hold => ours.held && (self.facts.current.payment.is_none() || !ours.paid.is_zero()),
            _ => true,
        });
        differences
    }

    /// The shop's order as it was when it was last compared with ours.
    fn baseline(&self, ours: &OurOrder) -> Option<&'a Order> {
        let previous = self.facts.previous.as_ref()?;
        // Changes are not compared while an order is cancelled or being cancelled.
        let was_skipped = previous.stage == Stage::Cancelled
            || self.has(IssueCode::OrderReopened)
            || self.has(IssueCode::ReopenWaiting);
        let is_back = ours.status == Status::Confirmed || ours.reopened_version.is_some();
        previous.order.as_ref().ok().filter(|_| !(was_skipped && is_back))
    }
}

/// Whether `changes` would bring back an address that the shop has not touched.
fn restores_address(changes: &[Difference], by_shop: &[Difference]) -> bool {
    let has = |changes: &[Difference], field| changes.iter().any(|change| change.field == field);
    let fields = [Field::ShippingAddress, Field::BillingAddress, Field::PickupPoint];
    fields.into_iter().any(|field| has(changes, field) && !has(by_shop, field))
}
