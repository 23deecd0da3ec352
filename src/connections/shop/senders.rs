//! The sites whose webhooks a shop accepts, and the webhooks of other sites.
//!
//! A shop never retries a webhook, and the other site may turn out to be the real shop. So its
//! webhooks are kept, neither due nor expiring, until an operator has decided.

use connector::shop::ShopConnector;
use diesel::dsl::min;
use diesel::prelude::*;

use super::Shop;
use super::events::{Event, Source};
use crate::db::schema::{inbox_events as events, shops};
use crate::db::{Db, DbError};
use crate::id::TenantId;
use crate::on_db;

impl Shop {
    /// The addresses whose webhooks are applied. Without a URL, the first is that of the first
    /// signed webhook.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        let url = self.url.as_deref();
        url.into_iter().chain(self.accepted_senders.lines())
    }

    /// Whether a sender is at one of its [addresses](Shop::addresses).
    #[must_use]
    pub fn accepts(&self, connector: &dyn ShopConnector, sender: &str) -> bool {
        self.addresses()
            .any(|address| !connector.is_another_site(sender, address))
    }
}

/// Selects the webhooks that are kept of a sender.
#[diesel::dsl::auto_type(no_type_alias)]
fn kept<'a>(tenant_id: &'a TenantId, channel: &'a str, sender: &'a str) -> _ {
    events::table
        .filter(events::tenant_id.eq(tenant_id))
        .filter(events::channel.eq(channel))
        .filter(events::sender.eq(sender))
}

/// Adds a sender to the addresses of a locked shop, and queues the webhooks that were kept of it.
pub(crate) fn accept(db: &mut Db, shop: &Shop, sender: &str) -> Result<(), DbError> {
    let row = shops::table.find((&shop.tenant_id, &shop.channel));
    let senders = format!("{}{sender}\n", shop.accepted_senders);
    on_db!(&mut *db, |conn| diesel::update(row)
        .set(shops::accepted_senders.eq(senders))
        .execute(conn))?;

    queue(db, shop, sender)
}

/// Queues the webhooks that were kept of a sender, in their order of arrival.
pub(crate) fn queue(db: &mut Db, shop: &Shop, sender: &str) -> Result<(), DbError> {
    // The erasure of a customer empties their webhooks.
    let whole = kept(&shop.tenant_id, &shop.channel, sender).filter(events::body.ne(""));
    let queued = (
        events::source.eq(Source::Webhook),
        events::due_at.eq(events::received_at.nullable()),
        events::sender.eq(None::<String>),
    );
    on_db!(&mut *db, |conn| diesel::update(whole)
        .set(queued)
        .execute(conn))?;

    discard(db, &shop.tenant_id, &shop.channel, sender)
}

/// Stores a webhook without queueing it.
pub(crate) fn keep(db: &mut Db, event: Event, sender: &str) -> Result<(), DbError> {
    let event = Event {
        source: Source::OtherSite,
        due_at: None,
        ..event
    };
    on_db!(db, |conn| diesel::insert_into(events::table)
        .values((&event, events::sender.eq(sender)))
        .execute(conn))?;
    Ok(())
}

/// The shop's ids of the first `limit` orders in the webhooks that are kept of a sender.
pub(crate) fn kept_orders(
    db: &mut Db,
    shop: &Shop,
    sender: &str,
    limit: i64,
) -> Result<Vec<String>, DbError> {
    let orders = kept(&shop.tenant_id, &shop.channel, sender)
        .filter(events::external_order_id.is_not_null())
        .group_by(events::external_order_id)
        .select(events::external_order_id.assume_not_null())
        .order(min(events::received_at))
        .limit(limit);
    Ok(on_db!(db, |conn| orders.load(conn))?)
}

/// Deletes the webhooks that are kept of a sender.
pub(crate) fn discard(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    sender: &str,
) -> Result<(), DbError> {
    let rows = kept(tenant_id, channel, sender);
    on_db!(db, |conn| diesel::delete(rows).execute(conn))?;
    Ok(())
}
