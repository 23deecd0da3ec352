//! An order that the shop calls paid becomes `payments.create`. The shop names no amount: it is the total, less what was refunded before.

use super::prior::Prior;
use super::refunds::Refunds;
use super::{Reason, Task, asked};
use crate::commands::Command;
use crate::commands::create_payment::CreatePayment;
use crate::commands::put_order::PutOrder;
use crate::db::Db;
use crate::order::Status;
use crate::order::rows::OrderRow;
use crate::problem::Problem;
use crate::shop::delivery;
use crate::shop::woocommerce::{Snapshot, Stage};

/// How the line begins of a payment that was refused here.
const PAID: &str = "The order is paid in the shop.";

/// The line about a payment that the order here cannot take. It names no amount, so that it stays the same after *Done*.
const MISFIT: &str = "The order is paid in the shop, with more than its total here or in another currency. Look up what was paid. Book the payment in the ERP by hand, unless somebody has.";

/// How the line begins of a payment that came too late: a cancelled order takes none.
const NOT_BOOKED: &str = "The order was paid";

/// How it goes on where the shop still has the order as bought.
const IN_VAIN: &str = "in the shop, and it is cancelled here. The customer may want the money back";

/// The line about a purchase after a cancel.
const OPENED_AGAIN: &str = "The shop has opened the order again, and it is cancelled here. If it is to be delivered, make a new order of it in the shop.";

/// The line about a payment that came too late. After a restore, the ERP may have got it in time.
pub(super) fn not_booked(snapshot: &Snapshot) -> String {
    let story = match snapshot.stage {
        Stage::Refunded => "and then refunded in the shop",
        Stage::Cancelled => "and then cancelled in the shop",
        _ => IN_VAIN,
    };
    format!("{NOT_BOOKED} {story}. Book the payment in the ERP by hand, unless the ERP has it.")
}

impl Task<'_> {
    /// Whether all of this delivery was dealt with before, but the payment of its refused order.
    pub(super) fn has_only_to_pay(&self) -> bool {
        self.delivery
            .reason
            .as_ref()
            .is_some_and(|own| own.starts_with(PAID) && own.ends_with(delivery::PAYMENT_FOLLOWS))
    }

    /// Whether people were told that the order is paid in the shop, and cancelled only here.
    pub(super) fn was_paid_in_vain(&self, prior: &Prior) -> bool {
        prior.left.iter().chain(&self.delivery.reason).any(|left| left.contains(IN_VAIN))
    }

    /// Whether the shop has a payment that neither a command nor a person has dealt with.
    pub(super) fn is_payment_new(&self, snapshot: &Snapshot, row: &OrderRow, prior: &Prior) -> bool {
        let is_known = prior.last_named().map_or(self.is_read_again(row), Snapshot::is_paid);
        snapshot.is_paid() && row.paid_amount == "0" && !is_known
    }

    /// Deals with the payment of an order that is called off here. While the ERP may still refuse the cancel, the payment is ours to
    /// send. After that it is a person's, and only that person ends the line.
    pub(super) async fn pay_late(
        &self,
        snapshot: &Snapshot,
        row: &OrderRow,
        prior: &Prior,
        refunds: &Refunds,
    ) -> Result<Reason, Problem> {
        if row.status == Status::Cancelling {
            return self.pay(snapshot, row, refunds).await;
        }
        let told = prior.left.iter().chain(&self.delivery.reason).find(|left| left.starts_with(NOT_BOOKED));
        let is_missing = row.status == Status::Cancelled
            && row.erased_at.is_none()
            && self.is_payment_new(snapshot, row, prior)
            && (refunds.is_unanswered || snapshot.payment(&row.order_id, &refunds.new).is_some());
        Ok(told.cloned().or_else(|| is_missing.then(|| not_booked(snapshot))))
    }

    /// Whether the shop has an order as bought once more, after `last_done`. A status of the shop's own says neither that nor the opposite.
    pub(super) async fn is_opened_again(
        &self,
        snapshot: &Snapshot,
        row: &OrderRow,
        prior: &Prior,
        last_done: Option<&Snapshot>,
    ) -> Result<bool, Problem> {
        Ok(match (snapshot.stage, last_done.map(|last| last.stage)) {
            (Stage::Unknown, _) => self.has_told(prior, OPENED_AGAIN),
            // An order that was cancelled only here is no news, nor is the delivery that made it.
            (Stage::Bought, None) => self.delivery.received_at >= row.created_at && !self.was_paid_in_vain(prior),
            (Stage::Bought, Some(Stage::Unknown)) => {
                let last_known = self.done_before(Stage::Unknown).await?;
                last_known.is_some_and(|last| matches!(last.stage, Stage::Cancelled | Stage::Refunded))
            }
            (Stage::Bought, Some(last)) => last != Stage::Bought,
            _ => false,
        })
    }

    /// The line about an order that is bought once more. One that has only waited for its payment may be cancelled here alone.
    pub(super) async fn opened_again(
        &self,
        snapshot: &Snapshot,
        row: &OrderRow,
        prior: &Prior,
        refunds: &Refunds,
    ) -> Result<Reason, Problem> {
        let has_waited = prior.last_done.as_ref().is_some_and(|last| last.stage == Stage::Open && !last.is_paid());
        if !has_waited || !snapshot.is_paid() {
            let money = if self.is_payment_new(snapshot, row, prior) {
                " It is paid there, and the ERP lacks that payment."
            } else {
                ""
            };
            return Ok(Some(format!("{OPENED_AGAIN}{money}")));
        }
        // A payment that was in time for the ERP needs no booking, and still lies on a cancelled order.
        let unpaid = self.pay_late(snapshot, row, prior, refunds).await?;
        Ok(unpaid.or_else(|| Some(format!("{NOT_BOOKED} {IN_VAIN}."))))
    }

    /// Tells of the payment, once: a shop order is paid as a whole.
    pub(super) async fn pay(&self, snapshot: &Snapshot, row: &OrderRow, refunds: &Refunds) -> Result<Reason, Problem> {
        if row.paid_amount != "0" || !snapshot.is_paid() {
            return Ok(None);
        }
        let has_refunds = |snapshot: &Snapshot| !snapshot.refund_ids().is_empty();
        // A delivery that was outdated before its turn may have told of the payment. The refunds and the edits that it lacks came later.
        let tells_amount = |earlier: &Snapshot| {
            let is_whole = earlier.refunds().is_some() && earlier.order(&self.delivery.channel, self.settings).is_ok();
            is_whole
                && !earlier.is_another_order_than(snapshot)
                && earlier.is_paid()
                && (has_refunds(earlier) || earlier.payment(&row.order_id, &[]).is_some())
        };
        let first = self.earlier().await?.into_iter().find(tells_amount);
        let snapshot = first.as_ref().unwrap_or(snapshot);
        if refunds.is_unanswered && has_refunds(snapshot) && snapshot.is_paid_later() {
            return Ok(Some(format!("{} {}", delivery::PAYMENT_UNDATED, delivery::ASKED_AGAIN)));
        }
        let Some(payment) = snapshot.payment(&row.order_id, &refunds.new) else { return Ok(None) };
        // It stays with people, also when a later amount would fit: they may have booked it.
        if self.has_misfit(row).await? {
            return Ok(Some(MISFIT.to_owned()));
        }
        let Some(refusal) = self.submit::<CreatePayment>("paid", asked(&payment)).await? else { return Ok(None) };
        if self.has_misfit(row).await? {
            return Ok(Some(MISFIT.to_owned()));
        }
        // The ERP may have refused the order while the shop was asked for the refunds.
        let is_refused = row.is_refused() || self.prior().await?.order.is_some_and(|(row, _)| row.is_refused());
        let advice = if is_refused { delivery::PAYMENT_FOLLOWS } else { "Book the payment in the ERP by hand." };
        Ok(Some(format!("{PAID} {refusal} {advice}")))
    }

    /// Only an order that the ERP lacks can be replaced. So its payment gets another try then, unless people say that they have booked it.
    async fn has_misfit(&self, row: &OrderRow) -> Result<bool, Problem> {
        let (of, order_id) = (self.delivery.clone(), row.order_id.clone());
        let read = move |db: &mut Db| {
            let [_, decided] = delivery::stuck_and_decided(db, &of)?;
            let commands = (CreatePayment::SPEC.name, PutOrder::SPEC.name);
            Ok(decided.iter().any(|decided| decided.contains(MISFIT))
                || delivery::refund::has_payment_misfit(db, &of, &order_id, commands)?)
        };
        self.inbox.read(read).await
    }
}
