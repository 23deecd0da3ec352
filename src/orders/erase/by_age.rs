//! Selects the old, finished orders whose personal data can be erased in bulk.

use chrono::{Days, NaiveDate};
use diesel::prelude::*;

use super::{EraseError, PendingWork, pending_work};
use crate::connections::time_zone::{self, Tz};
use crate::db::schema::orders;
use crate::db::{Db, DbError, Timestamp};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::orders::rows::order::{Fulfilment, OrderRow, channels};
use crate::orders::stored_ledger;
use crate::outbox::State;

/// How many days ago the date must be. It keeps a mistyped year from erasing current orders.
pub(super) const MIN_AGE_DAYS: u64 = 30;

/// Which of a tenant's orders count as old.
#[derive(Clone, Copy, Debug)]
pub struct OldOrders<'a> {
    /// The tenant that owns the orders.
    pub tenant_id: &'a TenantId,
    /// Orders count if they were last changed before this day.
    pub before: NaiveDate,
    /// The tenant's time zone, in which that day begins.
    pub zone: Tz,
    /// The channel whose orders count. `None` means every channel.
    pub channel: Option<&'a str>,
    /// Whether to erase orders with goods to ship or money owed, too.
    pub include_unfinished: bool,
}

/// Why an old order is not erased. An order with several reasons gets only one, and a reason that
/// [`OldOrders::include_unfinished`] cannot override comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SkipReason {
    /// It has an open issue, which includes a dead letter and a rejection by the ERP.
    OpenIssue,
    /// A message about it is waiting to be sent, or a shop's event is waiting to be processed.
    WaitingMessage,
    /// Some of its goods have yet to ship.
    GoodsToShip,
    /// The customer or the shop still owes money.
    MoneyOwed,
}

impl OldOrders<'_> {
    /// The ids of the old orders that are not erased yet, oldest first.
    ///
    /// # Errors
    /// [`EraseError::TooRecent`], by the database's clock, or [`EraseError::UnknownChannel`].
    pub fn ids(&self, db: &mut Db) -> Result<Vec<OrderId>, EraseError> {
        let latest = time_zone::day(self.zone, db.now()?) - Days::new(MIN_AGE_DAYS);
        if self.before > latest {
            return Err(EraseError::TooRecent(latest));
        }

        // With a mistyped channel, a scheduled erasure would succeed without ever erasing anything.
        if let Some(channel) = self.channel
            && channels::last_order(db, self.tenant_id, channel)?.is_none()
        {
            return Err(EraseError::UnknownChannel(channel.to_owned()));
        }

        let ids = on_db!(db, |conn| {
            let mut query = orders::table
                .filter(orders::tenant_id.eq(self.tenant_id))
                .filter(orders::created_at.lt(self.cutoff()))
                .filter(orders::updated_at.lt(self.cutoff()))
                .filter(orders::erased_at.is_null())
                .order(orders::created_at)
                .select(orders::order_id)
                .into_boxed();
            if let Some(channel) = self.channel {
                query = query.filter(orders::channel.eq(channel));
            }
            query.load(conn)
        });
        Ok(ids.map_err(DbError::from)?)
    }

    /// Why one of these orders must be kept. `None` if it can be erased.
    pub fn skip_reason(
        &self,
        db: &mut Db,
        order: &OrderRow,
    ) -> Result<Option<SkipReason>, DbError> {
        if let Some(work) = pending_work(db, self.tenant_id, order)? {
            return Ok(Some(match work {
                PendingWork::Rejection
                | PendingWork::Issue
                | PendingWork::Message(_, State::DeadLetter) => SkipReason::OpenIssue,
                PendingWork::Event | PendingWork::Message(..) => SkipReason::WaitingMessage,
            }));
        }

        if self.include_unfinished {
            return Ok(None);
        }
        if has_goods_to_ship(db, self.tenant_id, order)? {
            return Ok(Some(SkipReason::GoodsToShip));
        }
        if has_debt(db, self.tenant_id, order)? {
            return Ok(Some(SkipReason::MoneyOwed));
        }
        Ok(None)
    }

    /// Whether a locked order that had no [reason to be skipped](Self::skip_reason) can still be
    /// erased. Its goods and money need no second look, because a change of either makes it recent.
    pub fn is_still_erasable(&self, db: &mut Db, order: &OrderRow) -> Result<bool, DbError> {
        if order.updated_at >= self.cutoff() {
            return Ok(false);
        }
        Ok(pending_work(db, self.tenant_id, order)?.is_none())
    }

    fn cutoff(&self) -> Timestamp {
        time_zone::start_of(self.zone, self.before)
    }
}

/// Whether some of an order's goods have yet to leave, so that its address is still needed.
pub fn has_goods_to_ship(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<bool, DbError> {
    if !order.state().is_active() || order.fulfilment == Fulfilment::Shipped {
        return Ok(false);
    }

    // An order never counts as shipped if it has no goods, or if all of them were refunded.
    let ledger = stored_ledger::load(db, tenant_id, order)?;
    Ok(ledger.goods().any(|(_, goods)| !goods.open().is_zero()))
}

fn has_debt(db: &mut Db, tenant_id: &TenantId, order: &OrderRow) -> Result<bool, DbError> {
    let ledger = stored_ledger::load(db, tenant_id, order)?;

    // An unpaid order becomes a debt when it ships, but one without goods never ships.
    let is_unpaid = order.state().is_active()
        && ledger.paid().is_zero()
        && ledger.balance().owed().is_some_and(|owed| !owed.is_zero());
    Ok(is_unpaid || !ledger.debt().is_zero())
}
