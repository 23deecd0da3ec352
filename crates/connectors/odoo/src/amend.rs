//! Brings a sale into line with its order's ledger, after the export.
//!
//! An amendment, a reopening, a refund and the deletion of a refund all take the same steps. Each
//! step compares Odoo's records with the ledger and writes what is missing, so a message may come
//! late or twice. A step that Odoo rejects does not keep the other steps from running.
//!
//! A customer orders three mugs at 10, and one mug is refunded before anything has shipped:
//!
//! 1. [`current`] reads the sale, and [`position`] decides that its line is to have two mugs.
//! 2. [`goods`] lowers the line and the delivery order to two.
//! 3. [`credits`] finds that a credit note of 10 is missing, and [`credit_notes`] writes it.
//! 4. [`differences`] finds nothing of which the warehouse has to be warned.

use connector::erp::{MessageType, Outgoing};
use connector::{Failure, Receipt};

use crate::failure::not_visible;
use crate::lookup;
use crate::record::SALE;
use crate::session::Session;
use crate::warning::Warning;

mod as_charged;
mod bundles;
mod correction;
mod credit_notes;
mod credits;
mod current;
mod delivery_order;
mod details;
mod differences;
mod documents;
mod draft;
mod goal;
mod goods;
mod legacy;
mod lines;
mod pairing;
mod position;
mod problems;
mod quantities;
mod sold_line;
mod sold_products;
mod stop;
#[cfg(test)]
mod story;

pub(crate) use credit_notes::cancel_credit_notes;
use current::CurrentSale;
use goal::Goal;
use problems::Problems;
pub(crate) use stop::stop_delivery_orders;

/// Applies an amendment, a reopening, a refund or the deletion of a refund.
pub(crate) async fn apply(session: &Session<'_>, message: &Outgoing) -> Result<Receipt, Failure> {
    let goal = Goal::of(message)?;
    let mut sale = CurrentSale::read(session, &goal).await?;
    let mut problems = Problems::default();

    if goal.reopens() {
        reopen(session, &goal, &mut sale).await?;
    }

    // Credit notes are cancelled while their sale is void. A quotation was void if it was fully
    // refunded until this message.
    let may_have_been_void = goal.reopens() || !(sale.is_confirmed() || sale.is_void(&goal));
    if may_have_been_void {
        problems.record_rejection(credit_notes::restore(session, &goal, &mut sale).await)?;
    }

    // The details come before the goods, so that a new delivery order gets the new address.
    details::follow(session, &goal, &mut sale, &mut problems).await?;
    goods::follow(session, &goal, &mut sale, &mut problems).await?;
    details::check_address(&goal, &sale, &mut problems);
    bundles::check(session.options, &goal, &sale, &mut problems);

    // The credit notes come last, so that finding a refund's credit note proves the other steps.
    let credited = credit_notes::follow(session, &goal, &sale, &mut problems).await;
    let refund_receipt = if message.message_type.is_refund() {
        // A refund keeps its kind of failure, so that the desk can offer a mapping and a retry.
        Some(credited?)
    } else {
        problems.record_rejection(credited)?
    };

    warn_warehouse(session, &goal, &sale, &problems).await?;
    details::log_change(session, &goal, &sale, problems.text().as_deref()).await?;

    if let Some(text) = problems.text() {
        return Err(Failure::Rejected(text));
    }
    if goal.is(MessageType::RefundCreated)
        && let Some(receipt) = refund_receipt
    {
        return Ok(receipt);
    }
    let sale_number = goal.reopens().then(|| sale.number().to_owned());
    Ok(Receipt::created(sale_number))
}

/// Looks up a refund whose outcome is unknown.
///
/// A refund counts as delivered once it has a credit note for its whole credit. In any other case it
/// is sent again, which skips the steps that are done.
pub(crate) async fn find_refund(
    session: &Session<'_>,
    message: &Outgoing,
) -> Result<Option<Receipt>, Failure> {
    let goal = Goal::of(message)?;
    let Some(refund) = goal.credited_refund() else {
        return Ok(None);
    };
    if lookup::sale_id(session, &message.reference)
        .await?
        .is_none()
    {
        return Ok(None);
    }
    let sale = CurrentSale::read(session, &goal).await?;

    // A refunded part of a set has to be reported, and only sending the refund again does that.
    let mut problems = Problems::default();
    bundles::check(session.options, &goal, &sale, &mut problems);
    if !problems.is_empty() {
        return Ok(None);
    }

    let Some(note) = sale.documents.credit_note_of(refund) else {
        return Ok(None);
    };
    let is_delivered = note.total == refund.credited() && !sale.is_void(&goal);
    Ok(is_delivered.then(|| Receipt::already_there(note.number.clone())))
}

/// Lets the goods go, if the payment in this message ends their hold.
pub(crate) async fn release_hold(session: &Session<'_>, message: &Outgoing) -> Result<(), Failure> {
    if !message.content.releases_hold {
        return Ok(());
    }

    let goal = Goal::of(message)?;
    let mut sale = CurrentSale::read(session, &goal).await?;
    let mut problems = Problems::default();
    goods::follow(session, &goal, &mut sale, &mut problems).await?;

    // If the order is stopped for another reason, the message that stopped it has reported the
    // problems.
    if goal.ledger.stop().is_some() {
        return Ok(());
    }

    match problems.text() {
        Some(text) => Err(Failure::Conflict(text)),
        None => Ok(()),
    }
}

/// Resets a cancelled sale to a quotation.
async fn reopen(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
) -> Result<(), Failure> {
    if !sale.is_cancelled() {
        return Ok(());
    }

    session
        .press(SALE, "action_draft", &[sale.id], "reopen the sales order")
        .await?;
    sale.refresh(session, goal).await?;

    if sale.is_cancelled() {
        return Err(not_visible());
    }
    Ok(())
}

/// Puts the problems, and the goods that differ, on the open delivery orders.
///
/// Goods that differ fail no message: the poll reports them, and sees when they are put right.
async fn warn_warehouse(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    problems: &Problems,
) -> Result<(), Failure> {
    let positions = position::read_all(session, goal, sale).await?;
    let mut warnings = problems.clone();
    for difference in differences::of_sale(goal, sale, &positions) {
        warnings.add(difference);
    }

    // Only a message that has looked at all lines may remove an earlier warning.
    if warnings.is_empty() && !goal.covers_all_lines() {
        return Ok(());
    }

    let open = sale.open_delivery_orders();
    delivery_order::warn(session, open, Warning::Differs, warnings.text().as_deref()).await
}
