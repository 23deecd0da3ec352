//! Disconnects a shop from the service and from every feature that works with it. Its backlog is
//! discarded afterwards and in batches, when nothing can add to it any more.
//!
//! The shop's orders, their issues, its settings and its poll cursor stay, so that connecting it
//! again imports nothing twice and skips nothing.

use std::slice;

use order_service::access::audit_log::security::{self, Action};
use order_service::connections::connection::{self, Destination, NO_ERP};
use order_service::connections::shop::events::{self, PendingEvent};
use order_service::connections::shop::{self, Shop, removal};
use order_service::db::{Db, DbError, LOCK_WAIT};
use order_service::id::TenantId;
use order_service::idempotency::Retention;
use order_service::issues::health::ConnectionId;
use order_service::issues::of_shop;
use order_service::orders::shop_messages::{self, OpenMessage};
use order_service::outbox;

/// A request to remove a shop. Repeating it does no harm.
#[derive(Clone, Copy, Debug)]
pub struct ShopRemoval<'a> {
    /// The tenant that owns the shop.
    pub tenant_id: &'a TenantId,
    /// The shop's channel.
    pub channel: &'a str,
    /// Whether to drop the shop's backlog. Otherwise a backlog prevents the removal.
    pub discard: bool,
    /// How long the operations of discarded messages are kept.
    pub retention: Retention,
}

/// What is still waiting to come in from a shop, or to go out to it.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The shop's events that the inbox has not processed.
    pub events: Vec<PendingEvent>,
    /// The messages that the shop has not received, including dead letters.
    pub messages: Vec<OpenMessage>,
}

impl Backlog {
    fn is_empty(&self) -> bool {
        self.events.is_empty() && self.messages.is_empty()
    }
}

/// The result of a [`ShopRemoval`].
#[derive(Debug)]
pub enum RemovalOutcome {
    /// The tenant has never had this shop.
    Unknown,
    /// Nothing has changed, because the shop has this backlog.
    Refused(Backlog),
    /// The shop is removed.
    Removed {
        /// What was dropped.
        discarded: Backlog,
        /// Whether a sync of stock levels or prices was disabled.
        had_sync: bool,
    },
}

impl ShopRemoval<'_> {
    /// Removes the shop, and records that in the audit log along with everything that it discards.
    ///
    /// # Errors
    /// A database error.
    pub fn execute(self, db: &mut Db) -> Result<RemovalOutcome, DbError> {
        let Some(destination) = Destination::shop(self.channel) else {
            return Ok(RemovalOutcome::Unknown);
        };

        if !self.discard {
            let backlog = self.backlog(db, destination)?;
            if !backlog.is_empty() {
                return Ok(RemovalOutcome::Refused(backlog));
            }
        }

        let outcome = db.transaction(LOCK_WAIT, |db| self.disconnect(db, destination))?;
        let backlog = self.backlog(db, destination)?;
        let had_sync = match outcome {
            RemovalOutcome::Refused(_) => return Ok(RemovalOutcome::Refused(backlog)),
            RemovalOutcome::Removed { had_sync, .. } if self.discard => had_sync,
            // An earlier run was interrupted after it had disconnected the shop.
            RemovalOutcome::Unknown if self.discard && !backlog.is_empty() => false,
            outcome => return Ok(outcome),
        };

        let discarded = Backlog {
            messages: self.discard_messages(db, destination, backlog.messages)?,
            events: self.discard_events(db, backlog.events)?,
        };
        Ok(RemovalOutcome::Removed {
            discarded,
            had_sync,
        })
    }

    /// A backlog can be large, so this must not run in a transaction that writes.
    fn backlog(self, db: &mut Db, destination: Destination) -> Result<Backlog, DbError> {
        let events = match shop::find_including_removed(db, self.tenant_id, self.channel)? {
            Some(shop) => events::pending(db, &shop)?,
            None => Vec::new(),
        };
        let messages = shop_messages::open(db, self.tenant_id, destination)?;

        Ok(Backlog { events, messages })
    }

    /// The backlog of the outcome is left empty.
    fn disconnect(self, db: &mut Db, destination: Destination) -> Result<RemovalOutcome, DbError> {
        // With these locks, no poll moves the cursor and no relay leases a message.
        let shop = removal::lock(db, self.tenant_id, self.channel)?;
        let is_notified = connection::lock(db, self.tenant_id, destination)?
            .is_some_and(|(connection, _)| connection.kind != NO_ERP);
        if shop.is_none() && !is_notified {
            return Ok(RemovalOutcome::Unknown);
        }
        if !self.discard && self.has_new_backlog(db, shop.as_ref(), destination)? {
            return Ok(RemovalOutcome::Refused(Backlog::default()));
        }

        let now = db.now()?;
        if is_notified {
            removal::end_notifications(db, self.tenant_id, destination, now)?;
            self.audit(db, &ConnectionId::Outgoing(destination), "removed")?;
        }

        let had_stock_sync = stock_sync::disable(db, self.tenant_id, self.channel)?;
        let had_price_sync = stock_sync::disable_prices(db, self.tenant_id, self.channel)?;
        if let Some(shop) = &shop {
            of_shop::end_for_removal(db, shop)?;
            removal::end_import(db, shop, now)?;

            let import = ConnectionId::Import(shop.channel.clone());
            self.audit(db, &import, "removed, and its key revoked")?;
        }

        Ok(RemovalOutcome::Removed {
            discarded: Backlog::default(),
            had_sync: had_stock_sync || had_price_sync,
        })
    }

    /// Whether an event or a message has arrived since the backlog was found empty.
    fn has_new_backlog(
        self,
        db: &mut Db,
        shop: Option<&Shop>,
        destination: Destination,
    ) -> Result<bool, DbError> {
        if let Some(shop) = shop
            && events::count_pending(db, shop)? > 0
        {
            return Ok(true);
        }
        Ok(outbox::count_pending(db, self.tenant_id, destination)? > 0)
    }

    /// Returns the messages that were still open.
    fn discard_messages(
        self,
        db: &mut Db,
        shop: Destination,
        messages: Vec<OpenMessage>,
    ) -> Result<Vec<OpenMessage>, DbError> {
        let mut discarded = Vec::with_capacity(messages.len());

        db.for_each_in_batches(messages, |db, message| {
            let now = db.now()?;
            if shop_messages::discard(db, self.tenant_id, shop, &message, self.retention, now)? {
                let (kind, order) = (message.kind.as_str(), &message.order_reference);
                let detail = format!("discarded the message {kind} of order {order}");
                self.audit(db, &ConnectionId::Outgoing(shop), &detail)?;
                discarded.push(message);
            }
            Ok(())
        })?;
        Ok(discarded)
    }

    /// Returns the events that were still pending.
    fn discard_events(
        self,
        db: &mut Db,
        pending: Vec<PendingEvent>,
    ) -> Result<Vec<PendingEvent>, DbError> {
        let Some(shop) = shop::find_including_removed(db, self.tenant_id, self.channel)? else {
            return Ok(Vec::new());
        };
        let import = ConnectionId::Import(shop.channel.clone());
        let mut discarded = Vec::with_capacity(pending.len());

        db.for_each_in_batches(pending, |db, listed| {
            // The row is deleted, because a later poll would skip an order whose event it finds.
            if let Some(event) = events::take_pending(db, self.tenant_id, &listed.event_id)? {
                let cursor = inbox::cursor_before(&shop, slice::from_ref(&event));
                removal::rewind_poll(db, &shop, cursor)?;

                let (source, order) = (event.source.as_str(), order_of(self.channel, &listed));
                self.audit(
                    db,
                    &import,
                    &format!("discarded the {source} event of order {order}"),
                )?;
                discarded.push(listed);
            }
            Ok(())
        })?;
        Ok(discarded)
    }

    fn audit(self, db: &mut Db, connection: &ConnectionId, detail: &str) -> Result<(), DbError> {
        let (action, subject) = (Action::ConnectionChanged, connection.to_string());
        let event = security::Event::of_command_line(self.tenant_id, action, &subject, detail);
        security::record(db, &event)
    }
}

/// The name of an event's order, such as `woocommerce/sk/30`.
#[must_use]
pub fn order_of(channel: &str, event: &PendingEvent) -> String {
    match &event.external_order_id {
        Some(id) => format!("{channel}/{id}"),
        None => "(unknown)".to_owned(),
    }
}
