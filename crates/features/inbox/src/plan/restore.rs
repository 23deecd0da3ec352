//! A shop that was restored from a backup.
//!
//! Staff refund 10 at noon, and the shop is then restored to the morning. Its order now lacks the
//! refund, exactly as if staff had deleted it. But the customer has the money, so the credit note
//! must stay. Likewise a lost cancellation must not reopen the order, nor a lost edit revert it.
//!
//! A snapshot that has gone back like this is *rolled back*. It is not applied. An issue lists
//! what the shop has lost, until the shop has it again or an operator closes the issue.

use std::borrow::Cow;

use connector::shop::{ShopRefund, Snapshot, Stage};
use model::order::diff::{self, ChangedField, OrderChange};
use order_service::db;
use order_service::issues::{Issue, IssueCode, IssueState};

use super::{InboxFacts, InboxPlanner, OurOrder};

/// The subject of the issue about an order that the shop no longer has at all.
const WHOLE_ORDER: &str = "order";

/// What else is known of a snapshot that may be rolled back.
#[derive(Clone, Copy, Debug)]
pub struct Arrival<'a> {
    /// Whether we have fetched the snapshot, and no webhook event has announced a change since the
    /// last applied one. A shop whose clock was put back announces its changes, a restore does not.
    pub is_unannounced: bool,
    /// Whether the shop has lost other orders or their changes. The shop is asked for that only if
    /// the snapshot [may hide a loss](may_hide_loss).
    pub has_lost_other_orders: bool,
    /// The order's issues, including closed ones.
    pub issues: &'a [(Issue, IssueState)],
}

/// Whether the `incoming` snapshot of an imported order is rolled back. `applied` is the last
/// snapshot that was applied.
#[must_use]
pub fn is_rolled_back(applied: &Snapshot, incoming: &Snapshot, arrival: Arrival<'_>) -> bool {
    let Some(issue) = issue_about_losses(applied, incoming) else {
        return false;
    };

    let mut stored = arrival.issues.iter();
    if stored.any(|(other, state)| *state == IssueState::Closed && other.is(&issue)) {
        return false;
    }

    // An order that has vanished without a webhook event was lost, and not deleted.
    if incoming.deleted {
        return arrival.is_unannounced;
    }

    // Later changes of a rolled back order have new dates, and still lack what was lost.
    if has_open_loss(arrival.issues) {
        return true;
    }
    if incoming.incomplete {
        return false;
    }

    let has_gone_back = incoming.modified_at < applied.modified_at;
    if has_gone_back {
        return arrival.is_unannounced;
    }

    if arrival.has_lost_other_orders {
        return true;
    }

    // A restored shop soon cancels the orders that its backup has as unpaid, with a new date.
    let has_lost_payment = applied.payment.is_some() && incoming.payment.is_none();
    let is_later = incoming.modified_at > applied.modified_at;
    is_later && has_lost_payment && incoming.stage == Stage::Cancelled
}

/// Whether `incoming` has a later date, and takes back a payment, a refund or a cancellation, or
/// changes the order's content. Staff may have done that. But an order looks the same if a restore
/// has rolled it back, and it was saved again before the next poll.
#[must_use]
pub fn may_hide_loss(applied: &Snapshot, incoming: &Snapshot) -> bool {
    let is_later = incoming.modified_at > applied.modified_at;
    if !is_later || incoming.incomplete {
        return false;
    }

    let lacks_payment = applied.payment.is_some() && incoming.payment.is_none();
    let mut refund_ids = applied.refund_ids.iter();
    let lacks_refund = refund_ids.any(|id| !incoming.refund_ids.contains(id));
    let is_reopened = applied.stage == Stage::Cancelled && incoming.stage == Stage::Purchased;

    lacks_payment || lacks_refund || is_reopened || !lost_edits(applied, incoming).is_empty()
}

/// Whether an open issue says that the shop has lost something of the order.
#[must_use]
pub fn has_open_loss(issues: &[(Issue, IssueState)]) -> bool {
    issues
        .iter()
        .any(|(issue, state)| issue.code == IssueCode::LostInShop && *state == IssueState::Open)
}

/// The issue that lists what `incoming` lacks of `applied`, or `None` if it lacks nothing.
fn issue_about_losses(applied: &Snapshot, incoming: &Snapshot) -> Option<Issue> {
    let issue = Issue::new(IssueCode::LostInShop);
    if applied.deleted {
        return None;
    }

    if incoming.deleted {
        let is_in_trash = !incoming.status.is_empty();
        let had_ended = matches!(applied.stage, Stage::Cancelled | Stage::Failed);
        if is_in_trash || had_ended {
            return None;
        }

        let advice = "The service and the ERP still have the order, along with its payments and \
                      refunds. Don't enter it in the shop again, or it will be delivered twice. \
                      Choose Done, and notify the customer of shipments yourself.";
        return Some(
            issue
                .subject(WHOLE_ORDER)
                .value("the whole order")
                .detail(advice),
        );
    }

    // A reused id has an issue of its own.
    if incoming.identity != applied.identity && !incoming.incomplete {
        return None;
    }

    let mut refund_ids = applied.refund_ids.clone();
    refund_ids.retain(|id| !incoming.refund_ids.contains(id));

    let losses = describe_losses(applied, incoming, &refund_ids);
    if losses.is_empty() {
        return None;
    }

    let mut advice = "Enter that in the shop again.".to_owned();
    if !refund_ids.is_empty() {
        advice += " Enter a refund as a manual refund for the same amount. The customer already \
                   has the money, and it won't be credited twice.";
    }
    advice += " Then choose Done. Until you do, changes to the order in the shop won't reach the \
               ERP.";
    if applied.stage == Stage::Cancelled && incoming.stage == Stage::Purchased {
        advice += " If you choose Done without cancelling it in the shop, the order is reopened.";
    } else if !lost_edits(applied, incoming).is_empty() {
        advice += " If you choose Done without entering the edit, it's undone in the ERP too.";
    }

    // The closed issue keeps only its subject, so the ids of the lost refunds are stored there.
    let date = applied.modified_at.map_or_default(db::rfc3339);
    let subject = format!("{date} {}", refund_ids.join(" "));
    Some(
        issue
            .subject(&subject)
            .value(&losses.join(", "))
            .detail(&advice),
    )
}

/// Names each thing that the shop has lost, such as `a refund of 10.00 EUR`.
fn describe_losses(applied: &Snapshot, incoming: &Snapshot, refund_ids: &[String]) -> Vec<String> {
    let mut losses = Vec::new();

    if applied.payment.is_some() && incoming.payment.is_none() {
        losses.push("the payment".to_owned());
    }

    for id in refund_ids {
        let mut refunds = applied.refunds.iter().flatten();
        losses.push(
            match (refunds.find(|refund| refund.id == *id), applied.total) {
                (Some(refund), Some((_, currency))) => {
                    format!("a refund of {}", currency.format_amount(refund.amount))
                }
                _ => format!("the refund {id}"),
            },
        );
    }

    let edits = lost_edits(applied, incoming);
    if !edits.is_empty() {
        losses.push(format!("an edit ({})", diff::describe(&edits)));
    }

    if applied.status != incoming.status {
        losses.push(format!(
            "the status '{}' (it shows '{}')",
            applied.status, incoming.status
        ));
    }
    losses
}

/// The edits that would turn the order of `incoming` into that of `applied`.
fn lost_edits(applied: &Snapshot, incoming: &Snapshot) -> Vec<OrderChange> {
    let (Ok(before), Ok(now)) = (&applied.order, &incoming.order) else {
        return Vec::new();
    };

    // Neither a product's current SKU nor the wait for the payment is an edit of the order.
    let mut changes = diff::between(now, before);
    changes.retain(|change| !matches!(change.field, ChangedField::Sku | ChangedField::Hold));

    // Nor is a new label of an option.
    if !applied.raw_options.is_empty() && applied.raw_options == incoming.raw_options {
        changes.retain(|change| change.field != ChangedField::Options);
    }
    changes
}

impl InboxPlanner<'_> {
    /// Lists what a rolled back snapshot lacks, and leaves the order as it is.
    pub(super) fn report_losses(&mut self, rolled_back: &Snapshot) {
        if let Some(issue) = issue_about_losses(&self.facts.current, rolled_back) {
            self.raise(issue);
        }

        self.keep_issues_where(|issue, _| issue.code != IssueCode::LostInShop);
    }

    /// Whether an operator has closed the issue that said that the shop has lost the whole order.
    pub(super) fn is_known_to_be_lost(&self) -> bool {
        self.stored_issues(IssueCode::LostInShop)
            .any(|(issue, state)| *state == IssueState::Closed && issue.subject == WHOLE_ORDER)
    }
}

/// Returns the facts as if the shop still had the refunds that it has lost.
///
/// The shop has lost refund 31 of 10.00, which is recorded here. If staff have entered 10.00 again
/// as refund 40, refund 31 takes its place. Otherwise refund 31 is added. Either way, the planner
/// neither withdraws refund 31 nor sends refund 40.
///
/// A refund through the gateway has moved money again, so it is never the lost one.
pub(super) fn with_lost_refunds(facts: &InboxFacts) -> Cow<'_, InboxFacts> {
    let Some(ours) = &facts.ours else {
        return Cow::Borrowed(facts);
    };

    let mut facts_with_refunds = Cow::Borrowed(facts);
    for lost in lost_refunds(facts, ours) {
        let current = &mut facts_with_refunds.to_mut().current;

        if let Some(listed) = &mut current.refunds {
            let entered_again = listed.iter().position(|refund| {
                let is_manual = refund.returned_via.is_some();
                is_manual && refund.amount == lost.amount && !ours.has_refund(&refund.id)
            });
            if let Some(place) = entered_again {
                let new_id = listed.remove(place).id;
                current.refund_ids.retain(|id| *id != new_id);
            }
            listed.insert(0, lost.clone());
        }
        current.refund_ids.insert(0, lost.id);
    }
    facts_with_refunds
}

/// The recorded refunds that a closed issue names as lost, and that the shop does not list.
fn lost_refunds(facts: &InboxFacts, ours: &OurOrder) -> Vec<ShopRefund> {
    let lost_ids: Vec<&str> = facts
        .issues
        .iter()
        .filter(|(issue, state)| {
            issue.code == IssueCode::LostInShop && *state == IssueState::Closed
        })
        .flat_map(|(issue, _)| issue.subject.split(' ').skip(1))
        .collect();

    let mut lost = Vec::new();
    for entry in ours.ledger.refunds() {
        let Some(id) = &entry.refund.external_refund_id else {
            continue;
        };

        if lost_ids.contains(&id.as_str()) && !facts.current.refund_ids.contains(id) {
            lost.push(ShopRefund {
                id: id.clone(),
                amount: entry.refund.amount,
                reason: None,
                refunded_at: None,
                lines: Vec::new(),
                returned_via: None,
            });
        }
    }
    lost
}
