//! Reads the table `inbox_events` as the queue of the inbox: which shop has work, and which event
//! is next.

use std::time::Duration;

use diesel::dsl::{exists, max};
use diesel::prelude::*;
use order_service::connections::shop::events::{Event, Source, first_pending, is_pending};
use order_service::connections::shop::{OrderKey, Shop, is_connected};
use order_service::db::schema::{inbox_events as events, shops};
use order_service::db::{Db, DbError, Timestamp, Waiting};
use order_service::id::TenantId;
use order_service::{is_due, load_of_all_tenants, of_order, on_db};

/// No event is [deferred](defer) for this long.
const LONGEST_WAIT: Duration = Duration::from_mins(10);

/// The tenants and channels that have an event due.
fn channels_due(db: &mut Db) -> Result<Vec<(TenantId, String)>, DbError> {
    let waiting = Waiting::from_now(db, LONGEST_WAIT)?;
    load_of_all_tenants!(
        db,
        events::tenant_id,
        events::table
            .filter(is_pending())
            .filter(is_due!(events::due_at, waiting))
            .select((events::tenant_id, events::channel))
            .distinct()
    )
}

/// The event of a shop to process next.
///
/// If the oldest due event is behind a deferred one of the same order, it returns that one. So
/// news about an order ends its wait, and never overtakes it.
pub fn next(db: &mut Db, shop: &Shop) -> Result<Option<Event>, DbError> {
    let waiting = Waiting::from_now(db, LONGEST_WAIT)?;
    let due: Option<Event> = on_db!(&mut *db, |conn| events::table
        .filter(events::tenant_id.eq(&shop.tenant_id))
        .filter(events::channel.eq(&shop.channel))
        .filter(is_pending())
        .filter(is_due!(events::due_at, waiting))
        .order((events::received_at, events::event_id))
        .select(Event::as_select())
        .first(conn)
        .optional())?;
    let Some(due) = due else { return Ok(None) };
    let Some(key) = due.order_key() else {
        return Ok(Some(due));
    };
    match first_pending(db, &key)? {
        Some(event_id) if event_id != due.event_id => find(db, &key.tenant_id, &event_id),
        _ => Ok(Some(due)),
    }
}

fn find(db: &mut Db, tenant_id: &TenantId, event_id: &str) -> Result<Option<Event>, DbError> {
    let row = events::table.find((tenant_id, event_id));
    Ok(on_db!(db, |conn| row
        .select(Event::as_select())
        .first(conn)
        .optional())?)
}

/// The last event in which the shop described an order, processed or not.
pub fn latest(db: &mut Db, key: &OrderKey) -> Result<Option<Event>, DbError> {
    Ok(on_db!(db, |conn| of_order!(events, key)
        .filter(events::source.eq_any([Source::Webhook, Source::Poll, Source::Fetch]))
        .order((events::received_at.desc(), events::event_id.desc()))
        .select(Event::as_select())
        .first(conn)
        .optional())?)
}

/// Whether a webhook event about an order has arrived after this moment.
pub fn has_webhook_after(db: &mut Db, key: &OrderKey, moment: Timestamp) -> Result<bool, DbError> {
    let later = of_order!(events, key)
        .filter(events::source.eq(Source::Webhook))
        .filter(events::received_at.gt(moment));
    Ok(on_db!(db, |conn| diesel::select(exists(later)).get_result(conn))?)
}

/// When the last stored event of a shop arrived.
pub fn last_received_at(db: &mut Db, shop: &Shop) -> Result<Option<Timestamp>, DbError> {
    Ok(on_db!(db, |conn| events::table
        .filter(events::tenant_id.eq(&shop.tenant_id))
        .filter(events::channel.eq(&shop.channel))
        .select(max(events::received_at))
        .first(conn))?)
}

/// Postpones an event that failed, and the pending events of its order. Returns `false` if the
/// event was not pending any more.
pub fn defer(db: &mut Db, event: &Event, delay: Duration) -> Result<bool, DbError> {
    let due_at = db.now()? + delay;
    let row = events::table
        .find((&event.tenant_id, &event.event_id))
        .filter(events::due_at.is_not_null());
    if on_db!(&mut *db, |conn| diesel::update(row)
        .set(events::due_at.eq(due_at))
        .execute(conn))?
        == 0
    {
        return Ok(false);
    }
    if let Some(key) = event.order_key() {
        let pending = of_order!(events, key).filter(events::due_at.is_not_null());
        on_db!(db, |conn| diesel::update(pending)
            .set(events::due_at.eq(due_at))
            .execute(conn))?;
    }
    Ok(true)
}

/// The bodies of up to `limit` pending events of a shop.
pub fn pending_bodies(db: &mut Db, shop: &Shop, limit: i64) -> Result<Vec<String>, DbError> {
    Ok(on_db!(db, |conn| events::table
        .filter(events::tenant_id.eq(&shop.tenant_id))
        .filter(events::channel.eq(&shop.channel))
        .filter(is_pending())
        .select(events::body)
        .limit(limit)
        .load(conn))?)
}

/// The shops that have an event due and are not paused.
pub fn with_events_due(db: &mut Db) -> Result<Vec<Shop>, DbError> {
    let due = channels_due(db)?;
    if due.is_empty() {
        return Ok(Vec::new());
    }
    let mut found: Vec<Shop> = on_db!(db, |conn| shops::table
        .filter(shops::tenant_id.eq_any(due.iter().map(|(tenant_id, _)| tenant_id)))
        .filter(is_connected())
        .filter(shops::paused_at.is_null())
        .select(Shop::as_select())
        .load(conn))?;
    found.retain(|shop| {
        due.iter()
            .any(|(tenant_id, channel)| *tenant_id == shop.tenant_id && *channel == shop.channel)
    });
    Ok(found)
}
