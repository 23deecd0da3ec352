//! Keeps goods from leaving. Odoo cannot hold a delivery, so it is cancelled, and a new one is made
//! when the order may ship again.

use connector::Failure;
use connector::erp::Target;
use model::ledger::Stop;
use serde_json::json;

use super::snapshot::{Delivery, MOVE, Sale};
use super::{Goal, Warning};
use crate::delivery::PICKING;
use crate::{SALE, Session};

impl Session<'_> {
    /// Stops the sale, if its order may not ship.
    pub(super) async fn follow_stop(
        &self,
        goal: &Goal<'_>,
        sale: &mut Sale,
    ) -> Result<(), Failure> {
        if !sale.is_confirmed() {
            return Ok(());
        }

        let Some(stop) = goal.ledger.stop() else {
            return Ok(());
        };
        let stopped = self.stop_deliveries(sale.id, stop).await;
        self.refresh(goal, sale).await?;
        stopped?;
        // A quotation cannot be invoiced, and its goods count as sold in our stock figures. With a
        // draft target, however, we would not confirm it again.
        let can_resume = stop != Stop::Cancelled;
        let has_begun = sale.has_parcels() || sale.books.invoices().next().is_some();
        if can_resume
            && sale.is_stopped()
            && !has_begun
            && self.options.sales.target == Target::Confirmed
        {
            // Odoo's buttons lead through a cancellation, which cancels draft credit notes, and
            // which a retry could not tell from one by staff.
            let quotation = json!({"state": "draft", "locked": false});
            self.write(
                SALE,
                &[sale.id],
                quotation,
                "turn the sale into a quotation",
            )
            .await?;
            self.refresh(goal, sale).await?;
        }
        Ok(())
    }

    /// Puts a warning on the open deliveries and cancels them.
    pub(crate) async fn stop_deliveries(&self, sale_id: i64, stop: Stop) -> Result<(), Failure> {
        let mut open = self.read_deliveries(sale_id).await?;
        open.retain(Delivery::is_open);
        if open.is_empty() {
            return Ok(());
        }
        let reason = reason(stop);
        self.warn(open.iter().collect(), Warning::Stopped, Some(reason))
            .await?;
        let ids: Vec<i64> = open.iter().map(|delivery| delivery.id).collect();
        // Odoo would not make the later step of a route again, and a vendor would ship anyway.
        // A route whose steps are all still open is made again as a whole.
        let begun = json!([
            "|",
            ["picking_id", "not in", ids],
            ["location_id.usage", "!=", "internal"]
        ]);
        let chained = json!([["picking_id", "in", ids], ["move_orig_ids", "any", begun]]);
        if open.iter().any(Delivery::is_drop_shipped)
            || !self.api.search(MOVE, chained, &["id"]).await?.is_empty()
        {
            let names: Vec<&str> = open
                .iter()
                .filter_map(|delivery| delivery.record.text("name"))
                .collect();
            return Err(Failure::Rejected(format!(
                "{reason}, but the goods of {} are already picked or ordered; have them held back",
                names.join(", ")
            )));
        }
        self.press(
            PICKING,
            "action_cancel",
            &ids,
            "stop the open delivery, so have it held back",
        )
        .await
    }
}

fn reason(stop: Stop) -> &'static str {
    match stop {
        Stop::Cancelled => "the order is cancelled",
        Stop::Refunded => "the order is refunded in full",
        Stop::AwaitingPayment => "the order waits for its payment",
        Stop::Underpaid => "the order was raised, and the rest is not paid",
        Stop::OnHold => "the order is on hold in the shop",
    }
}
