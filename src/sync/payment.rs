//! An order that the shop calls paid becomes `payments.create`. The shop names no amount: it is the total, less what was refunded before.

use super::refunds::Refunds;
use super::{Reason, Task, asked};
use crate::command::create_payment::CreatePayment;
use crate::order::rows::OrderRow;
use crate::problem::Problem;
use crate::shop::delivery;
use crate::shop::woocommerce::Snapshot;

impl Task<'_> {
    /// Tells of the payment, once: a shop order is paid as a whole.
    pub(super) async fn pay(&self, snapshot: &Snapshot, row: &OrderRow, refunds: &Refunds) -> Result<Reason, Problem> {
        if row.paid_amount != "0" || !snapshot.is_paid() {
            return Ok(None);
        }
        let has_refunds = |snapshot: &Snapshot| !snapshot.refund_ids().is_empty();
        // A delivery that was outdated before its turn may have told of the payment. The refunds that it lacks came later.
        let first =
            if has_refunds(snapshot) { self.earlier().await?.into_iter().find(Snapshot::is_paid) } else { None };
        let snapshot = first.as_ref().unwrap_or(snapshot);
        if refunds.is_unanswered && has_refunds(snapshot) && snapshot.is_paid_later() {
            return Ok(Some(format!(
                "The order is paid in the shop, before its refund or after it. {}",
                delivery::ASKED_AGAIN
            )));
        }
        let Some(payment) = snapshot.payment(&row.order_id, &refunds.new) else { return Ok(None) };
        let refused = self.submit::<CreatePayment>("paid", asked(&payment)).await?;
        let advice = if row.is_refused() {
            "Decide about the order; the payment follows."
        } else {
            "Book the payment in the ERP by hand."
        };
        Ok(refused.map(|refusal| format!("The order is paid in the shop. {refusal} {advice}")))
    }
}
