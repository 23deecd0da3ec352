//! The table `inbox_events`: the queue of what shops sent or returned, stored unparsed.
//!
//! An event is stored before the shop gets its response. The events of one order are processed
//! strictly in order of arrival; an event that fails holds up only its own order.

use diesel::dsl::sql;
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::Bool;

use super::{OrderKey, Shop};
use crate::db::schema::inbox_events as events;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::{locked_on_db, on_db, text_enum};

text_enum! {
    /// Where an event came from.
    pub enum Source {
        /// The shop sent it.
        Webhook = "webhook",
        /// It was in the shop's list of changed orders.
        Poll = "poll",
        /// The order was requested by its id. Without a body, it is still to be requested.
        Fetch = "fetch",
        /// Something changed on our side, so the stored snapshot is evaluated again. No body.
        Recheck = "recheck",
        /// An operator confirmed that the order was purchased. Usually no body.
        Import = "import",
        /// Another site sent it, so it is [kept](super::senders) without being processed.
        OtherSite = "other_site",
    }
}

/// A row of `inbox_events`.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable, Insertable)]
#[diesel(table_name = events, treat_none_as_default_value = false)]
pub struct Event {
    /// The tenant of the shop.
    pub tenant_id: TenantId,
    /// `dlv_` and a UUID.
    pub event_id: String,
    /// The channel of the shop.
    pub channel: String,
    /// The shop's id of the order; `None` if the body has none.
    pub external_order_id: Option<String>,
    /// Where it came from.
    pub source: Source,
    /// The topic of a webhook, in the platform's terms.
    pub topic: String,
    /// When it was stored, by the database's clock.
    pub received_at: Timestamp,
    /// When to process it; `None` once it is processed.
    pub due_at: Option<Timestamp>,
    /// The payload, as it arrived. Empty after `erase`.
    pub body: String,
}

impl Event {
    /// A pending event without topic and body.
    #[must_use]
    pub fn new(tenant_id: &TenantId, channel: &str, source: Source, now: Timestamp) -> Event {
        Event {
            tenant_id: tenant_id.clone(),
            event_id: new_id(),
            channel: channel.to_owned(),
            external_order_id: None,
            source,
            topic: String::new(),
            received_at: now,
            due_at: Some(now),
            body: String::new(),
        }
    }

    /// The order that the event is about.
    #[must_use]
    pub fn order_key(&self) -> Option<OrderKey> {
        Some(OrderKey::new(
            &self.tenant_id,
            &self.channel,
            self.external_order_id.as_deref()?,
        ))
    }

    /// The trace id of the event's commands, so that each operation leads back to its event.
    #[must_use]
    pub fn trace_id(&self) -> &str {
        self.event_id.trim_start_matches("dlv_")
    }
}

/// A new id of an event.
fn new_id() -> String {
    format!("dlv_{}", uuid::Uuid::now_v7().simple())
}

/// The predicate of the partial index `inbox_events_pending`. A query must repeat it to use it.
pub fn is_pending() -> SqlLiteral<Bool> {
    sql("inbox_events.due_at IS NOT NULL")
}

/// Filters `inbox_events`, `shop_orders`, `issues` or `audit_log` by an [`OrderKey`].
#[macro_export]
macro_rules! of_order {
    ($table:ident, $key:expr) => {
        $table::table
            .filter($table::tenant_id.eq(&$key.tenant_id))
            .filter($table::channel.eq(&$key.channel))
            .filter($table::external_order_id.eq(&$key.external_order_id))
    };
}

/// Stores an event.
pub fn insert(db: &mut Db, event: &Event) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::insert_into(events::table)
        .values(event)
        .execute(conn))?;
    Ok(())
}

/// Stores an event about an order, without a topic.
pub fn enqueue(db: &mut Db, key: &OrderKey, source: Source, body: String) -> Result<(), DbError> {
    let event = Event::new(&key.tenant_id, &key.channel, source, db.now()?);
    insert(
        db,
        &Event {
            external_order_id: Some(key.external_order_id.clone()),
            body,
            ..event
        },
    )
}

/// The number of a shop's events that are not processed yet.
pub fn count_pending(db: &mut Db, shop: &Shop) -> Result<i64, DbError> {
    Ok(on_db!(db, |conn| events::table
        .filter(events::tenant_id.eq(&shop.tenant_id))
        .filter(events::channel.eq(&shop.channel))
        .filter(is_pending())
        .count()
        .get_result(conn))?)
}

/// What a list shows of an event that is not processed yet.
#[derive(Debug, Queryable, Selectable)]
#[diesel(table_name = events)]
pub struct PendingEvent {
    /// `dlv_` and a UUID.
    pub event_id: String,
    /// The shop's id of the order; `None` if the body has none.
    pub external_order_id: Option<String>,
    /// Where it came from.
    pub source: Source,
    /// When it was stored, by the database's clock.
    pub received_at: Timestamp,
}

/// A shop's events that are not processed yet, oldest first and without their bodies.
pub fn pending(db: &mut Db, shop: &Shop) -> Result<Vec<PendingEvent>, DbError> {
    Ok(on_db!(db, |conn| events::table
        .filter(events::tenant_id.eq(&shop.tenant_id))
        .filter(events::channel.eq(&shop.channel))
        .filter(is_pending())
        .order((events::received_at, events::event_id))
        .select(PendingEvent::as_select())
        .load(conn))?)
}

/// Deletes an event and returns it, unless it has been processed.
pub fn take_pending(
    db: &mut Db,
    tenant_id: &TenantId,
    event_id: &str,
) -> Result<Option<Event>, DbError> {
    let row = events::table
        .find((tenant_id, event_id))
        .filter(events::due_at.is_not_null());
    Ok(on_db!(db, |conn| diesel::delete(row)
        .returning(Event::as_returning())
        .get_result(conn)
        .optional())?)
}

/// The id of the oldest pending event of an order. No other event of that order may be processed.
pub fn first_pending(db: &mut Db, key: &OrderKey) -> Result<Option<String>, DbError> {
    Ok(on_db!(db, |conn| of_order!(events, key)
        .filter(events::due_at.is_not_null())
        .order((events::received_at, events::event_id))
        .select(events::event_id)
        .first(conn)
        .optional())?)
}

/// Locks an event until the transaction ends, so that nobody else completes it or executes a command
/// for it. Call it before locking the order. Returns `false` if the event is not pending any more.
pub fn lock_pending(db: &mut Db, tenant_id: &TenantId, event_id: &str) -> Result<bool, DbError> {
    let row = events::table
        .find((tenant_id, event_id))
        .filter(events::due_at.is_not_null())
        .select(events::event_id);
    let locked: Vec<String> = locked_on_db!(db, row, |conn, rows| rows.load(conn))?;
    Ok(!locked.is_empty())
}

/// Marks an event as processed, and keeps it until `forget_at`; `None` deletes it.
///
/// Returns `false` if it was not pending any more. Of two processes, only one gets `true`.
pub fn complete(
    db: &mut Db,
    tenant_id: &TenantId,
    event_id: &str,
    forget_at: Option<Timestamp>,
) -> Result<bool, DbError> {
    let row = events::table
        .find((tenant_id, event_id))
        .filter(events::due_at.is_not_null());
    let changed = on_db!(db, |conn| match forget_at {
        Some(at) => {
            let processed = (
                events::due_at.eq(None::<Timestamp>),
                events::forget_at.eq(at),
            );
            diesel::update(row).set(processed).execute(conn)
        }
        None => diesel::delete(row).execute(conn),
    })?;
    Ok(changed == 1)
}
