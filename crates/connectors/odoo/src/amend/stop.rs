//! Keeps goods from leaving.
//!
//! Odoo cannot hold a delivery order. So the delivery order is cancelled, and a new one is made when
//! the order may ship again.

use connector::Failure;
use connector::erp::Target;
use ledger::Stop;
use serde_json::json;

use super::current::CurrentSale;
use super::delivery_order::{self, DeliveryOrder};
use super::goal::Goal;
use crate::record::{PICKING, SALE, STOCK_MOVE};
use crate::session::Session;
use crate::warning::Warning;

/// Stops the sale, if its order may not ship.
pub(super) async fn follow(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
) -> Result<(), Failure> {
    if !sale.is_confirmed() {
        return Ok(());
    }
    let Some(stop) = goal.ledger.stop() else {
        return Ok(());
    };

    // Even after a rejection the delivery orders have their warning, which later steps must see.
    let stopped = stop_delivery_orders(session, sale.id, stop).await;
    sale.refresh(session, goal).await?;
    stopped?;

    // A stopped sale waits best as a quotation: staff cannot invoice it, and our stock figures still
    // count its goods as sold. That is only possible if we are the ones who confirm it again.
    let may_resume = stop != Stop::Cancelled;
    let has_begun = sale.has_done_delivery_order() || sale.documents.has_invoice();
    let do_we_confirm = session.options.sales.target == Target::Confirmed;
    let becomes_quotation = sale.is_stopped() && may_resume && !has_begun && do_we_confirm;
    if !becomes_quotation {
        return Ok(());
    }

    // Odoo's buttons would lead through a cancellation. That cancels the draft credit notes, and a
    // retry could not tell it from a cancellation by staff.
    let quotation = json!({"state": "draft", "locked": false});
    let what = "turn the sales order into a quotation";
    session.write(SALE, &[sale.id], quotation, what).await?;
    sale.refresh(session, goal).await
}

/// Puts a warning on the open delivery orders of a sale, and cancels them.
pub(crate) async fn stop_delivery_orders(
    session: &Session<'_>,
    sale_id: i64,
    stop: Stop,
) -> Result<(), Failure> {
    let mut open = delivery_order::read_all(session, sale_id).await?;
    open.retain(DeliveryOrder::is_open);
    if open.is_empty() {
        return Ok(());
    }

    let reason = reason(stop);
    delivery_order::warn(
        session,
        open.iter().collect(),
        Warning::Stopped,
        Some(reason),
    )
    .await?;

    // A vendor would ship anyway, and Odoo would not make the later step of a route again.
    let ids: Vec<i64> = open.iter().map(|one| one.id).collect();
    let is_drop_shipped = open.iter().any(DeliveryOrder::is_drop_shipped);
    if is_drop_shipped || has_route_begun(session, &ids).await? {
        let numbers: Vec<&str> = open.iter().filter_map(DeliveryOrder::number).collect();
        return Err(Failure::Rejected(format!(
            "{reason}, but the goods in {} have already been picked or ordered; ask the warehouse \
             or vendor to hold them back",
            numbers.join(", ")
        )));
    }

    let what = "stop the open delivery, so ask the warehouse to hold it back";
    session.press(PICKING, "action_cancel", &ids, what).await
}

/// Whether these open delivery orders wait for goods that are already picked, or ordered from a
/// vendor. A route whose steps are all still open can be cancelled, because Odoo makes it again as a
/// whole.
async fn has_route_begun(session: &Session<'_>, open_ids: &[i64]) -> Result<bool, Failure> {
    let earlier_step = json!([
        "|",
        ["picking_id", "not in", open_ids],
        ["location_id.usage", "!=", "internal"]
    ]);
    let domain = json!([
        ["picking_id", "in", open_ids],
        ["move_orig_ids", "any", earlier_step]
    ]);

    let moves = session.api.search(STOCK_MOVE, domain, &["id"]).await?;
    Ok(!moves.is_empty())
}

fn reason(stop: Stop) -> &'static str {
    match stop {
        Stop::Cancelled => "the order is cancelled",
        Stop::Refunded => "the order is fully refunded",
        Stop::AwaitingPayment => "the order waits for its payment",
        Stop::Underpaid => "the order was raised, and the rest is not paid",
        Stop::PaymentReversed => "a payment of the order was reversed",
        Stop::OnHold => "the order is on hold in the shop",
        Stop::RefundInDoubt => "a refund of some of its goods waits for an operator",
    }
}
