//! Tells an edit in the ERP from a cancellation. No I/O and no clock.
//!
//! To edit a confirmed sale in Odoo, staff cancel it, set it to a quotation, and confirm it again. So
//! neither status counts until checks have seen it for ten minutes. Meanwhile the sale is treated like
//! one that a message is about to change: its shipments are recorded, and nothing is compared.

use std::time::Duration;

use ledger::sale::{Dispatch, Sale};
use ledger::{Ledger, OrderState};
use order_service::db::Timestamp;
use order_service::orders::rows::order_check::{Check, Interruption};

use super::schedule::time_since;

/// How long staff have for each step of an edit.
const PATIENCE: Duration = Duration::from_mins(10);

/// The interruption of a `sale` that was read at `now`. `last` is the order's previous check.
pub(super) fn find(sale: &Sale, ledger: &Ledger, last: &Check, now: Timestamp) -> Interruption {
    // If the order is meant to be cancelled, so is its sale.
    if ledger.state() != OrderState::Confirmed {
        return Interruption::default();
    }

    // A sale that the ERP has held all along isn't being edited.
    let was_released = last.comparison.as_ref().and_then(|last| last.erp_holds) == Some(false);
    let is_held = !sale.is_cancelled() && sale.dispatch == Some(Dispatch::Held);
    let is_reset = was_released && is_held && ledger.stop().is_none();

    // A time in the future was written while the clock was ahead.
    let since = |known: Option<Timestamp>| known.map_or(now, |known| known.min(now));
    let known = last.interruption;

    Interruption {
        cancelled_since: sale.is_cancelled().then(|| since(known.cancelled_since)),
        quotation_since: is_reset.then(|| since(known.quotation_since)),
    }
}

/// How much longer an interruption may be a step of an edit. `None` if it counts, or there is none.
pub(super) fn remaining(interruption: Interruption, now: Timestamp) -> Option<Duration> {
    let since = interruption
        .cancelled_since
        .or(interruption.quotation_since)?;
    let remaining = PATIENCE.saturating_sub(time_since(since, now));
    (!remaining.is_zero()).then_some(remaining)
}
