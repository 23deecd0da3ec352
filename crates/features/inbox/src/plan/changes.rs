//! An order that the shop has edited. Before the export ours is replaced, and after it amended.
//!
//! Three versions of the order take part: *ours*, the shop's current one, and the *baseline*, which
//! is the shop's order as it was when we last compared it. The baseline tells an edit in the shop
//! from a correction that was made here. Such a correction stays for as long as the shop's order
//! does not change, and a corrected address for as long as the shop's address does not change.

use connector::shop::{AmbiguousLine, Stage};
use model::body::Body;
use model::order::diff::{self, ChangedField, OrderChange};
use model::order::{Address, Order};
use order_service::issues::{Issue, IssueCode, IssueState};

use super::holds::waiting_for_payment;
use super::{InboxCommand, InboxPlanner, OurOrder};

pub(super) const CHANGE_ISSUES: &[IssueCode] =
    &[IssueCode::OrderChanged, IssueCode::ChangeConflict];

/// The result of comparing the shop's order with ours, and with the baseline.
struct ShopEdit {
    /// The shop's order when we last compared it, if that is known.
    baseline: Option<Order>,
    /// Whether the shop's order differs from the baseline. Without a baseline, that is assumed.
    is_new: bool,
    /// The content that our order should have.
    wanted: Order,
    /// What differs between our order and `wanted`.
    differences: Vec<OrderChange>,
}

impl<'a> InboxPlanner<'a> {
    /// Applies the shop's edit to our order, or raises an issue that says why it is not applied.
    pub(super) fn plan_edit(&mut self, ours: &OurOrder) {
        let shop_order = match &self.facts.current.order {
            Ok(order) => order,
            Err(detail) => {
                self.keep_issues(CHANGE_ISSUES);
                self.raise(Issue::new(IssueCode::OrderUnreadable).detail(detail));
                return;
            }
        };

        // An edit would bring the erased personal data back.
        if ours.erased {
            return;
        }

        let edit = self.compare_with_shop(ours, shop_order);
        if edit.differences.is_empty() {
            self.check_reverted_edit(ours, &edit);
            return;
        }

        // A closed issue records that an operator has dealt with an edit by hand. It stays for as
        // long as the two orders differ.
        self.keep_issues_where(|issue, state| {
            CHANGE_ISSUES.contains(&issue.code) && state == IssueState::Closed
        });

        let Some(subject) = self.subject_of_due_edit(ours, &edit) else {
            return;
        };

        let has_open_conflict = self.open_issue(IssueCode::ChangeConflict).is_some();
        if has_open_conflict || self.would_undo_correction(ours, &edit) {
            self.raise(conflict_issue(subject, ours, &edit));
            return;
        }

        let not_applied = edit_issue(IssueCode::OrderChanged, subject, ours, &edit);

        // The SKU of an ambiguous line may be that of another variant. Such a line blocks the edit,
        // unless our order already has it with the same goods.
        let mut ambiguous_lines = self.facts.current.ambiguous_lines.iter();
        let blocking_line =
            ambiguous_lines.find(|line| !has_same_goods(line, ours.ledger.order(), &edit.wanted));
        if let Some(line) = blocking_line {
            self.raise(not_applied.detail(&line.detail));
            return;
        }

        let command = if ours.ledger.state().is_in_erp() {
            InboxCommand::Amend(ours.version)
        } else {
            InboxCommand::Replace(ours.version)
        };
        if let Some(rejection) = self.submit(command, &edit.wanted.to_json()) {
            self.raise(not_applied.detail(&rejection.detail));
        }
    }

    /// Works out which content our order should have, how it differs from that, and whether the
    /// shop has changed anything since the last comparison.
    fn compare_with_shop(&self, ours: &OurOrder, shop_order: &Order) -> ShopEdit {
        let mut wanted = self.without_anonymisation(ours, shop_order);
        let mut baseline = self
            .baseline(ours)
            .map(|baseline| self.without_anonymisation(ours, baseline));
        self.keep_labels(ours, baseline.as_mut(), &mut wanted);

        // The shop's order doesn't say that it waits for its payment because it was on hold.
        if ours.ledger.awaits_payment() {
            baseline = baseline.map(waiting_for_payment);
        }
        if self.keeps_waiting(ours) {
            wanted = waiting_for_payment(wanted);
        }

        let is_new = match &baseline {
            Some(baseline) => !self.differences(ours, baseline, &wanted).is_empty(),
            None => true,
        };

        // An address that was corrected here stays, unless the shop has changed that address. While
        // an edit's issue is open, though, the baseline has changes that were never applied, and
        // keeping our addresses would hide them.
        let has_unapplied_edit = CHANGE_ISSUES
            .iter()
            .any(|code| self.open_issue(*code).is_some());
        if ours.has_corrected_address
            && !has_unapplied_edit
            && let Some(baseline) = &baseline
        {
            wanted = with_our_addresses(ours.ledger.order(), baseline, &wanted);
        }

        let wanted = self.as_read_at_import(ours, baseline.as_ref(), &wanted);
        let wanted = self.with_imported_figures(ours, wanted);
        let differences = self.differences(ours, ours.ledger.order(), &wanted);

        ShopEdit {
            baseline,
            is_new,
            wanted,
            differences,
        }
    }

    /// For a shop's order that equals ours: raises an issue if the shop has just reverted an edit
    /// that an operator had made in the ERP by hand.
    ///
    /// The shop raises 2 mugs to 3. The amendment is rejected, so an operator changes the sale by
    /// hand. Then the shop goes back to 2. Our order has had 2 all along, but the ERP now has 3.
    fn check_reverted_edit(&mut self, ours: &OurOrder, edit: &ShopEdit) {
        // If we have just edited our order, that is why the two are equal, and nothing is
        // reverted.
        if self.has_submitted(|command| {
            matches!(command, InboxCommand::Amend(_) | InboxCommand::Replace(_))
        }) {
            return;
        }

        let was_edited_by_hand = self.has_closed_issue(IssueCode::OrderChanged);
        if was_edited_by_hand && edit.is_new && ours.ledger.state().is_in_erp() {
            self.raise(Issue::new(IssueCode::ChangeReverted).subject(&self.facts.event.id));
        }
    }

    /// Decides whether the difference between the two orders calls for an edit now. If so, returns
    /// the subject for an issue about that edit. `None` means that our order stays as it is,
    /// because it was corrected here, or because an operator has dealt with the edit by hand.
    fn subject_of_due_edit(&self, ours: &OurOrder, edit: &ShopEdit) -> Option<&'a str> {
        let event_id = self.facts.event.id.as_str();

        // Each new edit is an issue of its own, so that closing one does not hide the next.
        if edit.is_new {
            return Some(event_id);
        }

        // An earlier edit whose issue is still open is tried again, under the same subject.
        let open_issue = self
            .open_issue(IssueCode::ChangeConflict)
            .or(self.open_issue(IssueCode::OrderChanged));
        if let Some(issue) = open_issue {
            return Some(&issue.subject);
        }

        if self.is_missing_field_read(ours) {
            return Some(event_id);
        }

        // An edit that was made in the ERP by hand is tried again when a refund arrives, because
        // the total decides how much of that refund is a credit.
        let has_outdated_total = !self.has_same_total(ours) && ours.corrected_at.is_none();
        let has_refund_to_record = !self.unrecorded_refunds(ours).is_zero();
        if has_outdated_total && has_refund_to_record {
            return Some(event_id);
        }

        None
    }

    /// Whether applying the shop's edit could overwrite a correction that was made here, and that
    /// the shop has not deliberately replaced.
    fn would_undo_correction(&self, ours: &OurOrder, edit: &ShopEdit) -> bool {
        // The correction may be newer than the shop's edit: it was made after the snapshot arrived,
        // or there is no baseline to show that the shop has edited anything since.
        if let Some(corrected_at) = ours.corrected_at
            && (corrected_at > self.facts.received_at || edit.baseline.is_none())
        {
            return true;
        }

        let baseline = edit.baseline.as_ref().unwrap_or(&edit.wanted);
        ours.has_corrected_address
            && restores_old_address(ours.ledger.order(), baseline, &edit.wanted)
    }

    /// The differences between two versions of the order that are worth an edit of our order.
    fn differences(&self, ours: &OurOrder, old: &Order, new: &Order) -> Vec<OrderChange> {
        // After the export a renamed SKU is no edit: the sale's line already has its product.
        let sku_matters = !ours.ledger.state().is_in_erp();

        // Goods that wait for the payment are normally released by recording that payment. An edit
        // is needed only if no payment is about to be recorded: after a switch to cash on delivery,
        // or if the recorded payment was lower by a refund that we have not stored.
        let has_payment_to_record =
            self.facts.current.payment.is_some() && ours.ledger.paid().is_zero();
        let hold_matters =
            ours.ledger.awaits_payment() && !has_payment_to_record && !ours.ledger.awaits_shop();

        let mut differences = diff::between(old, new);
        differences.retain(|difference| match difference.field {
            ChangedField::Sku => sku_matters,
            ChangedField::Hold => hold_matters,
            _ => true,
        });
        differences
    }

    /// The shop's order as it was when we last compared it with ours. That is the order in the
    /// previous snapshot, unless that snapshot is missing, unreadable, or was never compared.
    fn baseline(&self, ours: &OurOrder) -> Option<&'a Order> {
        let previous = self.facts.previous.as_ref()?;
        let state = ours.ledger.state();

        // Edits are skipped while an order is cancelled, being cancelled, or fully refunded. Each
        // of these signs shows that the previous snapshot came at such a time.
        let was_skipped = matches!(previous.stage, Stage::Cancelled | Stage::Refunded)
            || self.has_submitted(|command| matches!(command, InboxCommand::Reopen(_)))
            || state.cancelled_by().is_some()
            || self.has_issue(IssueCode::RefundedButShipped)
            || self.has_issue(IssueCode::OrderReopened)
            || self.has_issue(IssueCode::ReopenWaiting);

        // If the order is a sale again, the edits of that time have to be applied now. With the
        // skipped snapshot as the baseline, they would not look new.
        let is_sale_again = state.is_in_erp() || ours.reopened_version.is_some();
        if was_skipped && is_sale_again {
            return None;
        }

        previous.order.as_ref().ok()
    }
}

/// An issue that shows the operator what the shop has changed.
fn edit_issue(code: IssueCode, subject: &str, ours: &OurOrder, edit: &ShopEdit) -> Issue {
    Issue::new(code)
        .subject(subject)
        .changes(&edit.differences)
        .erp_reference(ours.erp_reference.as_deref())
}

/// The issue of an edit that conflicts with a correction, with a hint if it is about an address.
fn conflict_issue(subject: &str, ours: &OurOrder, edit: &ShopEdit) -> Issue {
    let issue = edit_issue(IssueCode::ChangeConflict, subject, ours, edit);

    let changes_address = address_fields(ours.ledger.order()) != address_fields(&edit.wanted);
    if ours.has_corrected_address && changes_address {
        return issue.detail("The old address is the corrected one.");
    }

    issue
}

/// Whether an ambiguous line has the same SKU, variant and options in our order as in the shop's.
/// If so, it was imported that way, and the edit does not change which goods it stands for.
fn has_same_goods(line: &AmbiguousLine, ours: &Order, wanted: &Order) -> bool {
    let Some(line_id) = &line.line_id else {
        return false;
    };
    let (Some(our_line), Some(wanted_line)) = (ours.line(line_id), wanted.line(line_id)) else {
        return false;
    };

    our_line.sku == wanted_line.sku
        && our_line.variant_id == wanted_line.variant_id
        && !diff::has_other_options(our_line, wanted_line)
}

/// The shop's order, with our address in place of each address that the shop has not changed since
/// the baseline.
fn with_our_addresses(ours: &Order, baseline: &Order, shop_order: &Order) -> Order {
    let mut merged = shop_order.clone();

    if shop_order.shipping_address == baseline.shipping_address {
        merged.shipping_address.clone_from(&ours.shipping_address);
    }
    if shop_order.billing_address == baseline.billing_address {
        merged.billing_address.clone_from(&ours.billing_address);
    }

    merged
}

/// Whether `wanted` would put back the old value of an address field that was corrected here.
///
/// The shop had the city "Bon", and an operator corrected it to "Bonn". The shop then changes only
/// the company in that address. Taking over the shop's address would bring "Bon" back.
fn restores_old_address(ours: &Order, baseline: &Order, wanted: &Order) -> bool {
    let ours = address_fields(ours);
    let baseline = address_fields(baseline);
    let wanted = address_fields(wanted);

    (0..ours.len()).any(|field| {
        let is_corrected_here = ours[field] != baseline[field];
        let is_unchanged_in_shop = wanted[field] == baseline[field];
        is_corrected_here && is_unchanged_in_shop
    })
}

/// The fields of the shipping address and then of the billing address. A missing field is empty, so
/// a position means the same field in every order.
fn address_fields(order: &Order) -> Vec<String> {
    let shipping = order.shipping_address.as_ref().map(fields_of);
    let billing = order.billing_address.as_ref().map(fields_of);

    [shipping.unwrap_or_default(), billing.unwrap_or_default()].concat()
}

/// The fields of one address as texts. A missing field is empty.
fn fields_of(address: &Address) -> [String; 10] {
    // Every field is named, so that the compiler points here when an address gets a new one.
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
        phone,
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
        phone,
    ]
    .map(Option::unwrap_or_default)
}
