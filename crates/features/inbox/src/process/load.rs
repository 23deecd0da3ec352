//! Loads the facts that an event's plan depends on.

use connector::shop::{ShippedStatuses, Snapshot, Topic};
use order_service::commands::Command;
use order_service::commands::amend_order::AmendOrder;
use order_service::commands::correct_address::CorrectAddress;
use order_service::commands::put_order::PutOrder;
use order_service::connections::connection::{self, Destination, NO_ERP};
use order_service::connections::connectors;
use order_service::connections::shop::events::{self, Event, Source};
use order_service::connections::shop::snapshots::{self, ShopOrder};
use order_service::connections::shop::{OrderKey, Shop, shipped};
use order_service::db::{Db, DbError, Timestamp};
use order_service::issues;
use order_service::orders::rows::manual_booking;
use order_service::orders::rows::order::{self, OrderRow};
use order_service::orders::rows::{refund, shipment};
use order_service::orders::stored_ledger;
use order_service::problem::Problem;

use super::{EventJob, unavailable};
use crate::plan::restore::{self, Arrival};
use crate::plan::{EventFacts, EventKind, InboxFacts, OurOrder, ShopFacts};
use crate::queries::{event_queue, past_commands};
use crate::staleness::{self, Applied};

/// What is known about an event's order before the first action.
pub(super) struct Loaded {
    /// The facts that don't change while the event is processed.
    pub(super) facts: InboxFacts,
    /// The row to store afterwards.
    pub(super) row: ShopOrder,
    /// Whether the event repeats the stored snapshot.
    pub(super) is_repeat: bool,
    /// Whether the shop has changed the order since the last snapshot that was applied. That
    /// snapshot's date is still known after its content has expired.
    pub(super) is_newer: bool,
}

impl EventJob<'_> {
    /// Reads the stored snapshot and applies the event to it.
    pub(super) async fn load_snapshots(&self, key: &OrderKey) -> Result<Loaded, Problem> {
        let first_day = self
            .connector
            .first_day(&self.shop.settings)
            .map_err(|error| Problem::unavailable(error, 1))?;

        let key_copy = key.clone();
        let ttl = self.inbox.response_ttl;
        let loaded = self.inbox.read(self.shop, move |db, shop| {
            let restored_at = connection::restored_within(db, &shop.tenant_id, ttl)?;
            let erp = connectors::capabilities(db, &shop.tenant_id)?;
            let bookkeeping = connectors::bookkeeping_of(db, &shop.tenant_id)?;
            let is_notified = is_notified(db, shop)?;
            let stored = (
                snapshots::find(db, &key_copy)?,
                shipped::decision(db, &key_copy)?,
            );
            let latest = event_queue::latest(db, &key_copy)?;
            Ok((stored, latest, restored_at, erp, bookkeeping, is_notified))
        });
        let ((stored, shipment), latest, restored_at, erp, bookkeeping, is_notified) =
            loaded.await.map_err(|error| unavailable(&error))?;

        let event = self.event;
        let is_repeat = stored
            .as_ref()
            .is_some_and(|row| row.snapshot.as_ref() == Some(&event.body));
        let stored_date = stored.as_ref().and_then(|row| row.modified_at);
        let previous_status = stored.as_ref().and_then(|row| row.status.clone());
        let has_expired_snapshot = stored.as_ref().is_some_and(|row| row.snapshot.is_none());
        let stored = stored.map(|row| {
            let snapshot = row
                .snapshot
                .as_ref()
                .and_then(|payload| self.parse(payload).ok());
            (row, snapshot)
        });
        let incoming = (!event.body.is_empty()).then(|| self.parse(&event.body));
        let Applied {
            row,
            previous,
            current,
            kind,
        } = Box::pin(self.apply(key, stored, incoming))
            .await
            .map_err(|error| unavailable(&error))?;

        let unread_fields = self
            .unread_address_fields(row.snapshot.as_deref().unwrap_or_default())
            .await
            .map_err(|error| unavailable(&error))?;

        let facts = InboxFacts {
            shop: ShopFacts {
                channel: self.shop.channel.clone(),
                has_api: self.shop.has_api(),
                connected_at: self.shop.created_at,
                is_notified,
                shipped: ShippedStatuses::read(&self.shop.settings),
                first_day,
                zone: self.shop.zone_of_first_day(),
                reading_changed_at: self.shop.reading_changed_at,
                key_retention: self.inbox.key_retention,
            },
            event: EventFacts {
                id: event.event_id.clone(),
                external_order_id: key.external_order_id.clone(),
                kind,
            },
            queued: latest.and_then(|latest| self.queued_snapshot(&latest, &current)),
            erp,
            bookkeeping,
            previous,
            previous_status,
            has_expired_snapshot,
            had_only_deposit: row.has_only_deposit,
            shipment,
            current,
            unread_fields,
            received_at: row.received_at,
            restored_at,
            ..InboxFacts::default()
        };
        let is_newer = stored_date.is_some() && row.modified_at > stored_date;
        Ok(Loaded {
            facts,
            row,
            is_repeat,
            is_newer,
        })
    }

    /// Applies the event's snapshot to the stored one, unless it is stale or rolled back.
    async fn apply(
        &self,
        key: &OrderKey,
        stored: Option<(ShopOrder, Option<Snapshot>)>,
        incoming: Option<Result<Snapshot, String>>,
    ) -> Result<Applied, DbError> {
        let topic = self.topic_of(self.event);

        if let (Some((row, Some(applied))), Some(Ok(snapshot))) = (&stored, &incoming)
            && self.is_rolled_back(key, row, applied, snapshot).await?
        {
            let kind = EventKind::RolledBack(Box::new(snapshot.clone()));
            let unchanged = staleness::apply(stored, self.event, topic, None);
            return Ok(Applied { kind, ..unchanged });
        }

        Ok(staleness::apply(stored, self.event, topic, incoming))
    }

    /// Whether the shop has [lost](restore) something since the `applied` snapshot of `row`.
    async fn is_rolled_back(
        &self,
        key: &OrderKey,
        row: &ShopOrder,
        applied: &Snapshot,
        incoming: &Snapshot,
    ) -> Result<bool, DbError> {
        // Without an API, nothing could fetch the order once an operator has closed the issue.
        let is_imported = row.identity.is_some();
        if !self.shop.has_api() || !is_imported || row.deleted_at.is_some() {
            return Ok(false);
        }

        let has_lost_other_orders = if restore::may_hide_loss(applied, incoming) {
            let order_id = &key.external_order_id;
            Box::pin(self.inbox.has_lost_other_orders(self.shop, order_id)).await?
        } else {
            false
        };

        let key = key.clone();
        let applied_at = row.received_at;
        let is_fetched = self.event.source == Source::Fetch;
        let loaded = self.inbox.read(self.shop, move |db, _| {
            let is_unannounced =
                is_fetched && !event_queue::has_webhook_after(db, &key, applied_at)?;
            Ok((is_unannounced, issues::of_order(db, &key)?))
        });
        let (is_unannounced, issues) = loaded.await?;

        let arrival = Arrival {
            is_unannounced,
            has_lost_other_orders,
            issues: &issues,
        };
        Ok(restore::is_rolled_back(applied, incoming, arrival))
    }

    /// The snapshot in the order's latest event, if that event waits behind the one that is being
    /// processed, and its snapshot is going to be applied.
    fn queued_snapshot(&self, latest: &Event, current: &Snapshot) -> Option<Snapshot> {
        let is_waiting = latest.event_id != self.event.event_id && latest.due_at.is_some();
        if !is_waiting || self.topic_of(latest) == Topic::Unrelated {
            return None;
        }

        let queued = self.parse(&latest.body).ok()?;

        // The shop may have given the id to another order.
        let is_same_order = queued.identity.is_none() || queued.identity == current.identity;
        // A deletion has no date, and always applies.
        let will_apply = queued.deleted || queued.modified_at >= current.modified_at;

        (is_same_order && will_apply).then_some(queued)
    }

    /// Reads our order and its issues. Returns `false` if the event is not its order's next one any
    /// more, because another process has completed it.
    pub(super) async fn refresh(
        &self,
        key: &OrderKey,
        row: &ShopOrder,
        is_newer: bool,
        facts: &mut InboxFacts,
    ) -> Result<bool, DbError> {
        let (key, event) = (key.clone(), self.event.clone());
        let identity = row.identity.clone();
        let loaded = self.inbox.read(self.shop, move |db, _| {
            // There is no lease, so a command may commit between any two of these queries.
            db.snapshot(|db| {
                let now = db.now()?;
                let order =
                    order::by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)?;
                let updated_at = order.as_ref().map(|order| order.updated_at);
                let executed = match &order {
                    Some(order) => past_commands::of_event(db, &event, &order.order_id)?,
                    None => Vec::new(),
                };
                let ours = order
                    .map(|order| load_our_order(db, &key, order, identity, now))
                    .transpose()?;
                let issues = issues::of_order(db, &key)?;
                let next = events::first_pending(db, &key)?;

                Ok((now, ours, updated_at, executed, issues, next))
            })
        });
        let (now, ours, updated_at, executed, issues, next) = loaded.await?;

        if facts.previous.is_none()
            && !is_newer
            && let (Some(modified_at), Some(our_updated_at)) = (row.modified_at, updated_at)
            && self.is_forgotten_snapshot(modified_at, our_updated_at)
        {
            facts.previous = Some(facts.current.clone());
        }

        facts.now = now;
        facts.ours = ours;
        facts.executed = executed;
        facts.issues = issues;
        Ok(next.as_ref() == Some(&self.event.event_id))
    }
}

/// Whether the service sends shipments and cancellations to this shop.
fn is_notified(db: &mut Db, shop: &Shop) -> Result<bool, DbError> {
    let Some(destination) = Destination::shop(&shop.channel) else {
        return Ok(false);
    };

    let connection = connection::find(db, &shop.tenant_id, destination)?;
    Ok(connection.is_some_and(|connection| connection.kind != NO_ERP))
}

/// Loads everything that the planner needs to know of our order.
fn load_our_order(
    db: &mut Db,
    key: &OrderKey,
    row: OrderRow,
    identity: Option<String>,
    now: Timestamp,
) -> Result<OurOrder, DbError> {
    let ledger = stored_ledger::load(db, &key.tenant_id, &row)?;
    let refund_rows = refund::of_order(db, &key.tenant_id, &row.order_id)?;
    let shipment_rows = shipment::of_orders(db, &key.tenant_id, &[&row.order_id])?;

    let by_hand = manual_booking::of_order(db, &key.tenant_id, &row)?;

    // The inbox submits its commands as a client that is named after the shop's channel.
    let refunds = refund_rows.into_iter().filter_map(|refund| {
        let is_by_inbox = refund.client_id.as_str() == key.channel;
        Some((refund.external_refund_id?, is_by_inbox))
    });

    let shipped_at = ledger
        .shipments()
        .iter()
        .zip(&shipment_rows)
        .map(|(shipment, row)| latest_shipping_time(shipment.shipped_at, row.created_at, now))
        .min();

    let correction = CorrectAddress::SPEC.name;
    let edits = [PutOrder::SPEC.name, AmendOrder::SPEC.name, correction];

    Ok(OurOrder {
        identity,
        erp_reference: row.erp_reference.clone(),
        reopened_version: row.reopened_version,
        erased: row.erased_at.is_some(),
        version: row.version,
        refunds: refunds.collect(),
        manual_bookings: by_hand.into_iter().map(|stored| stored.booking).collect(),
        created_at: row.created_at,
        shipped_at,
        corrected_at: past_commands::corrected_at(db, key, &row, &edits)?,
        has_corrected_address: past_commands::has_executed(db, key, &row, correction)?,
        order_id: row.order_id,
        ledger,
    })
}

/// The later of the time that the ERP reports for a shipment and the time at which we recorded it.
/// With the later time, a doubtful refund counts as made before the shipment, and raises an issue.
fn latest_shipping_time(
    reported_at: Option<Timestamp>,
    recorded_at: Timestamp,
    now: Timestamp,
) -> Timestamp {
    match reported_at {
        Some(reported_at) if reported_at <= now => reported_at.max(recorded_at),
        // The ERP reports no time, or one in the future.
        _ => recorded_at,
    }
}
