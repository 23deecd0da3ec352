//! Makes the lines and the open delivery orders of a sale those of the ledger, and stops or releases
//! its goods.

use connector::Failure;

use super::current::CurrentSale;
use super::goal::Goal;
use super::problems::Problems;
use super::{delivery_order, lines, quantities, stop};
use crate::export;
use crate::session::Session;
use crate::warning::Warning;

pub(super) async fn follow(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &mut CurrentSale,
    problems: &mut Problems,
) -> Result<(), Failure> {
    // A cancelled sale stays as it is. The poll follows or reports its cancellation.
    if sale.is_cancelled() {
        return Ok(());
    }

    problems.record_rejection(stop::follow(session, goal, sale).await)?;

    let written = lines::follow(session, goal, sale, problems).await;
    let are_lines_written = problems.record_rejection(written)?.is_some();

    if goal.ledger.stop().is_some() {
        // More goods on a finished sale have made a new delivery order, which has to be stopped too.
        problems.record_rejection(stop::follow(session, goal, sale).await)?;
        return Ok(());
    }

    // From here on, the order may ship.
    let was_quotation = sale.is_quotation();
    let record = sale.record.clone();
    let confirmed = export::confirm(session, sale.id, record, goal.message, &goal.order, false);
    let is_confirmation_accepted = problems.record_rejection(confirmed.await)?.is_some();
    if was_quotation {
        sale.refresh(session, goal).await?;
    } else {
        sale.refresh_delivery_orders(session).await?;
    }

    if !are_lines_written {
        return Ok(());
    }

    // Confirming also plans to ship goods that are returned, or credited and still on their line.
    if was_quotation && sale.is_confirmed() {
        problems.record_rejection(quantities::write(session, goal, sale, true).await)?;
    }

    // The mark of a stop is removed last, so that a retry still knows that it has goods to release.
    if is_confirmation_accepted && sale.is_stopped() {
        let all = sale.delivery_orders.iter().collect();
        delivery_order::warn(session, all, Warning::Stopped, None).await?;
        sale.refresh_delivery_orders(session).await?;
    }
    Ok(())
}
