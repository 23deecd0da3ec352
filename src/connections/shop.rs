//! Shops that send their orders by webhook: the `shops` table, and what the API and the issues
//! need of the inbox's [`events`] and [`snapshots`], and of the [`stock_syncs`].
//!
//! A removed shop keeps its row. Queries skip that row unless their name says otherwise.

use diesel::prelude::*;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use super::time_zone::Tz;
use crate::config::Secrets;
use crate::db::schema::shops;
use crate::db::{Db, DbError, LOCK_WAIT, Timestamp};
use crate::id::TenantId;
use crate::orders::rows::order::OrderRow;
use crate::{on_db, text_enum};

pub mod events;
mod missed;
pub mod removal;
pub mod senders;
pub mod shipped;
pub mod snapshots;
pub mod stock_syncs;

pub use missed::{Missed, make_polls_due};

/// The route prefix of shop webhooks. The shop's `path` follows it.
pub const WEBHOOK_PREFIX: &str = "/v1/shops/";

/// How many days ahead an import start date may be. A later one is probably mistyped, and skips every
/// order.
pub const MAX_DAYS_AHEAD: u64 = 7;

/// The largest page size of a poll.
pub const MAX_PAGE: i32 = 100;

/// The longest channel in bytes, as in an order.
const MAX_CHANNEL: usize = 64;

/// A row of `shops`.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable, Insertable)]
#[diesel(table_name = shops, treat_none_as_default_value = false)]
pub struct Shop {
    /// The tenant that owns the shop.
    pub tenant_id: TenantId,
    /// The channel of its orders, and the client id of its commands.
    pub channel: String,
    /// The random last segment of its webhook URL.
    pub path: String,
    /// The platform: a `ShopConnector::kind`.
    pub kind: String,
    /// The name of the environment variable that holds the webhook secret. If it is empty, the
    /// secret is derived from the API key.
    pub secret_name: String,
    /// The name of the environment variable that holds the key of the shop's API.
    pub api_key_name: Option<String>,
    /// The shop's own address, which is also the base URL of its API.
    pub url: Option<String>,
    /// Whether that URL may have a private address, and begin with `http://`.
    pub allow_private: bool,
    /// The connector's settings, a JSON object.
    pub settings: String,
    /// The API key that authorises its commands.
    pub key_hash: String,
    /// Since when its events are stored but not processed.
    pub paused_at: Option<Timestamp>,
    /// When it is polled next.
    pub next_poll_at: Timestamp,
    /// The cursor of the poll, by the shop's clock.
    pub seen_until: Timestamp,
    /// When it was first connected.
    pub created_at: Timestamp,
    /// Why its webhooks do not arrive, for the operator.
    pub webhook_error: Option<String>,
    /// When that began.
    pub webhook_error_since: Option<Timestamp>,
    /// Whether the error is that the shop has disabled a webhook. Only a poll clears it.
    pub webhook_disabled: bool,
    /// Why its last poll failed, for the operator.
    pub poll_error: Option<String>,
    /// When polls began to fail.
    pub poll_error_since: Option<Timestamp>,
    /// How many polls have [failed in a row](super::outage).
    pub poll_failures: i32,
    /// The page size of its polls, reduced while the shop is slow.
    pub page_size: i32,
    /// The `created_at` of the last open order that was compared with the shop.
    pub compared_until: Option<Timestamp>,
    /// When new settings or an upgrade last changed how its orders are read.
    pub reading_changed_at: Option<Timestamp>,
    /// When `shop remove` disconnected it. `None` while it is connected.
    pub removed_at: Option<Timestamp>,
    /// Our id of the last refunded order that was compared with the shop.
    pub refunds_compared_until: Option<String>,
    /// Whether it was connected to a version that shipped unpaid orders while they were on hold.
    pub has_shipped_on_hold: bool,
    /// The name of the [zone of its first day](Shop::zone_of_first_day).
    pub first_day_zone: String,
    /// The addresses besides `url` whose webhooks are applied, one on each line. See [`senders`].
    pub accepted_senders: String,
}

text_enum! {
    /// How a shop's orders reach the service.
    pub enum Intake {
        /// The shop sends them.
        Webhook = "webhook",
        /// The service polls the shop.
        Poll = "poll",
    }
}

impl Shop {
    /// Identifies the shop among those of all tenants.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}/{}", self.tenant_id, self.channel)
    }

    /// Whether its API can be called. Otherwise, it is not polled.
    #[must_use]
    pub fn has_api(&self) -> bool {
        self.url.is_some() && self.api_key_name.is_some()
    }

    /// The time zone in which its import start date begins: the tenant's, as it was when that date
    /// was chosen. A later change of the zone thus neither imports nor skips an order.
    #[must_use]
    pub fn zone_of_first_day(&self) -> Tz {
        self.first_day_zone.parse().unwrap_or(Tz::UTC)
    }

    /// The name of the variable that [`Shop::webhook_secret`] needs.
    #[must_use]
    pub fn secret_variable(&self) -> &str {
        let has_own_secret = !self.secret_name.is_empty();
        if has_own_secret {
            return &self.secret_name;
        }

        self.api_key_name.as_deref().unwrap_or_default()
    }

    /// The secret of its webhooks, if its variable is set. The shop shows it to its staff, so a
    /// derived one does not reveal the API key. Frozen: shops store the result.
    #[must_use]
    pub fn webhook_secret(&self, secrets: &Secrets) -> Option<String> {
        self.webhook_secret_from(secrets.get(self.secret_variable())?)
    }

    /// The secret that its webhooks may still have during a rotation.
    #[must_use]
    pub(crate) fn previous_webhook_secret(&self, secrets: &Secrets) -> Option<String> {
        self.webhook_secret_from(secrets.previous(self.secret_variable())?)
    }

    fn webhook_secret_from(&self, value: &str) -> Option<String> {
        if !self.secret_name.is_empty() {
            return Some(value.to_owned());
        }
        let key = Some(value.trim()).filter(|key| !key.is_empty())?;
        let mut mac = Hmac::<Sha256>::new_from_slice(key.as_bytes()).ok()?;
        mac.update(self.path.as_bytes());
        Some(hex::encode(mac.finalize().into_bytes()))
    }

    /// The current errors of its webhooks and its poll, each with its start time.
    pub fn errors(&self) -> impl Iterator<Item = (Intake, &str, Timestamp)> {
        let all = [
            (
                Intake::Webhook,
                &self.webhook_error,
                self.webhook_error_since,
            ),
            (Intake::Poll, &self.poll_error, self.poll_error_since),
        ];
        all.into_iter()
            .filter_map(|(intake, error, since)| Some((intake, error.as_deref()?, since?)))
    }

    /// The key of one of its orders.
    #[must_use]
    pub fn order_key(&self, external_order_id: &str) -> OrderKey {
        OrderKey::new(&self.tenant_id, &self.channel, external_order_id)
    }
}

/// Identifies an order of a shop, whether or not it was imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderKey {
    /// The tenant of the shop.
    pub tenant_id: TenantId,
    /// The channel of the shop.
    pub channel: String,
    /// The shop's id of the order.
    pub external_order_id: String,
}

impl OrderKey {
    /// A key from its parts.
    #[must_use]
    pub fn new(tenant_id: &TenantId, channel: &str, external_order_id: &str) -> OrderKey {
        OrderKey {
            tenant_id: tenant_id.clone(),
            channel: channel.to_owned(),
            external_order_id: external_order_id.to_owned(),
        }
    }

    /// The key under which the issues of one of our orders are stored. Our own id stands in for a
    /// missing external one.
    #[must_use]
    pub fn of_issues(tenant_id: &TenantId, order: &OrderRow) -> OrderKey {
        OrderKey::new(
            tenant_id,
            &order.channel,
            order
                .external_order_id
                .as_deref()
                .unwrap_or(&order.order_id),
        )
    }

    /// The key of one of our orders, if it has an external id.
    #[must_use]
    pub fn of(tenant_id: &TenantId, order: &OrderRow) -> Option<OrderKey> {
        Some(OrderKey::new(
            tenant_id,
            &order.channel,
            order.external_order_id.as_deref()?,
        ))
    }
}

/// Whether a shop can have this channel, which becomes part of its idempotency keys.
#[must_use]
pub fn is_channel(name: &str) -> bool {
    (1..=MAX_CHANNEL).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
}

/// A new shop with a random path. It is not stored yet, and has no API key.
pub fn new(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    kind: &str,
    secret_name: &str,
) -> Result<Shop, DbError> {
    let now = db.now()?;
    Ok(Shop {
        key_hash: String::new(),
        tenant_id: tenant_id.clone(),
        channel: channel.to_owned(),
        path: uuid::Uuid::new_v4().simple().to_string(),
        kind: kind.to_owned(),
        secret_name: secret_name.to_owned(),
        api_key_name: None,
        url: None,
        allow_private: false,
        settings: "{}".to_owned(),
        paused_at: None,
        next_poll_at: now,
        seen_until: now,
        created_at: now,
        webhook_error: None,
        webhook_error_since: None,
        webhook_disabled: false,
        poll_error: None,
        poll_error_since: None,
        poll_failures: 0,
        page_size: MAX_PAGE,
        compared_until: None,
        reading_changed_at: None,
        removed_at: None,
        refunds_compared_until: None,
        has_shipped_on_hold: false,
        first_day_zone: Tz::UTC.name().to_owned(),
        accepted_senders: String::new(),
    })
}

/// Inserts or replaces a shop's row, in the caller's transaction.
pub fn replace(db: &mut Db, shop: &Shop) -> Result<(), DbError> {
    let row = shops::table.find((&shop.tenant_id, &shop.channel));
    on_db!(&mut *db, |conn| diesel::delete(row).execute(conn))?;
    on_db!(db, |conn| diesel::insert_into(shops::table)
        .values(shop)
        .execute(conn))?;
    Ok(())
}

/// Pauses a shop's import since a time, or resumes it. Returns `false` if there is no such shop.
pub(crate) fn set_paused(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    paused_at: Option<Timestamp>,
) -> Result<bool, DbError> {
    // It is polled as soon as it is resumed: the polls after an outage skip paused shops.
    let values = (
        shops::paused_at.eq(paused_at),
        shops::next_poll_at.eq(db.now()?),
    );
    let row = shops::table
        .find((tenant_id, channel))
        .filter(is_connected());
    Ok(on_db!(db, |conn| diesel::update(row).set(values).execute(conn))? == 1)
}

/// Selects the shops that have not been removed.
#[diesel::dsl::auto_type(no_type_alias)]
#[must_use]
pub fn is_connected() -> _ {
    shops::removed_at.is_null()
}

/// The connected shop of a channel.
pub fn find(db: &mut Db, tenant_id: &TenantId, channel: &str) -> Result<Option<Shop>, DbError> {
    let found = find_including_removed(db, tenant_id, channel)?;
    Ok(found.filter(|shop| shop.removed_at.is_none()))
}

/// Like [`find`], but also returns a shop that has been removed.
pub fn find_including_removed(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
) -> Result<Option<Shop>, DbError> {
    let row = shops::table.find((tenant_id, channel));
    Ok(on_db!(db, |conn| row
        .select(Shop::as_select())
        .first(conn)
        .optional())?)
}

/// Like [`find`], and locks the shop until the transaction ends.
pub(crate) fn lock(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
) -> Result<Option<Shop>, DbError> {
    // A row that was [replaced](replace) during the wait for its lock is found by a second query.
    let shop = match removal::lock(db, tenant_id, channel)? {
        Some(shop) => Some(shop),
        None => removal::lock(db, tenant_id, channel)?,
    };
    Ok(shop.filter(|shop| shop.removed_at.is_none()))
}

/// Stores an event that comes from a shop, in a transaction of its own. Returns `false` if the shop
/// has been removed meanwhile, because nothing would ever process the event.
pub fn store_event(db: &mut Db, event: &events::Event) -> Result<bool, DbError> {
    db.transaction(LOCK_WAIT, |db| {
        if lock(db, &event.tenant_id, &event.channel)?.is_none() {
            return Ok(false);
        }

        events::insert(db, event)?;
        Ok(true)
    })
}

/// Queues a fetch of an order from its shop. Returns `false` if there is no shop with an API.
pub(crate) fn request_fetch(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<bool, DbError> {
    let has_api = find(db, tenant_id, &order.channel)?.is_some_and(|shop| shop.has_api());
    if !has_api {
        return Ok(false);
    }

    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(false);
    };
    events::enqueue(db, &key, events::Source::Fetch, String::new())?;
    Ok(true)
}

/// The shop with this webhook path.
pub fn find_by_path(db: &mut Db, path: &str) -> Result<Option<Shop>, DbError> {
    Ok(on_db!(db, |conn| shops::table
        .filter(shops::path.eq(path))
        .filter(is_connected())
        .select(Shop::as_select())
        .first(conn)
        .optional())?)
}

/// Every shop, ordered by tenant and channel.
pub fn all(db: &mut Db) -> Result<Vec<Shop>, DbError> {
    Ok(on_db!(db, |conn| shops::table
        .filter(is_connected())
        .order((shops::tenant_id, shops::channel))
        .select(Shop::as_select())
        .load(conn))?)
}

/// The shops of a tenant, ordered by channel.
pub fn of_tenant(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<Shop>, DbError> {
    let mut shops = of_tenant_including_removed(db, tenant_id)?;
    shops.retain(|shop| shop.removed_at.is_none());
    Ok(shops)
}

/// Like [`of_tenant`], but also returns the shops that have been removed.
pub fn of_tenant_including_removed(
    db: &mut Db,
    tenant_id: &TenantId,
) -> Result<Vec<Shop>, DbError> {
    Ok(on_db!(db, |conn| shops::table
        .filter(shops::tenant_id.eq(tenant_id))
        .order(shops::channel)
        .select(Shop::as_select())
        .load(conn))?)
}

/// Sets or clears the webhook error. `disabled` is the new [`Shop::webhook_disabled`].
pub fn set_webhook_error(
    db: &mut Db,
    shop: &Shop,
    error: Option<&str>,
    disabled: bool,
) -> Result<(), DbError> {
    let error = error.map(connector::outcome::storable);
    if shop.webhook_error == error {
        return Ok(());
    }
    let since = if error.is_some() {
        Some(shop.webhook_error_since.unwrap_or(db.now()?))
    } else {
        None
    };
    on_db!(db, |conn| diesel::update(
        shops::table.find((&shop.tenant_id, &shop.channel))
    )
    .set((
        shops::webhook_error.eq(error),
        shops::webhook_error_since.eq(since),
        shops::webhook_disabled.eq(disabled),
    ))
    .execute(conn))?;
    Ok(())
}
