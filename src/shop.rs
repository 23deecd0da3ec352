//! Shops that send their orders by themselves. A row says how a shop is recognised and read; [`delivery`] keeps what it sent;
//! [`woocommerce`] holds all that is WooCommerce's. The next kind of shop is one more file.

use std::collections::HashSet;
use std::time::Duration;

use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};

use crate::api_key::{self, inner};
use crate::db::schema::{deliveries, orders, shops};
use crate::db::{self, Db, DbError};
use crate::order::rows::{self, OrderRow};
use crate::order::{Fulfilment, Order, Status};
use crate::{on_db, text_enum};

pub mod delivery;
mod missed;
pub mod woocommerce;

pub use missed::Missed;
pub(crate) use missed::make_due;

text_enum! {
    /// Which program the shop runs on.
    pub enum Kind {
        /// WooCommerce, the shop of WordPress.
        Woocommerce = "woocommerce",
    }
}

/// A shop, and how it is reached.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable, Insertable)]
#[diesel(table_name = shops, treat_none_as_default_value = false)]
pub struct Shop {
    /// The tenant whose shop it is.
    pub tenant_id: String,
    /// The channel of its orders; also the name of the client that its commands come from.
    pub channel: String,
    /// The last part of its address below `/v1/shops/`.
    pub path: String,
    /// Which program it runs on.
    pub kind: Kind,
    /// The variable that holds the secret of its signatures.
    pub secret_name: String,
    /// The variable that holds the key of the shop's own API.
    pub api_key_name: Option<String>,
    /// Where the shop is, if it is to be asked for what changed.
    pub url: Option<String>,
    /// How it is read: a JSON object that its kind knows.
    pub settings: String,
    /// The API key whose rights its commands have.
    pub key_hash: String,
    /// Since when what it sends is only kept.
    pub paused_at: Option<db::Timestamp>,
    /// When the shop is asked next for what changed.
    pub next_look_at: db::Timestamp,
    /// Until when its changes are known, by its own clock.
    pub seen_until: db::Timestamp,
    /// When it was connected first.
    pub created_at: db::Timestamp,
    /// What is wrong with its webhooks, for people.
    pub webhook_fault: Option<String>,
    /// Since when.
    pub webhook_fault_since: Option<db::Timestamp>,
    /// Why it cannot be asked what has changed, for people.
    pub catch_up_fault: Option<String>,
    /// Since when.
    pub catch_up_fault_since: Option<db::Timestamp>,
    /// How many orders it is asked for at once.
    pub page_size: i32,
    /// Up to which order here the open ones were compared with those in the shop.
    pub compared_until: Option<db::Timestamp>,
}

impl Shop {
    /// What the log calls it.
    #[must_use]
    pub fn name(&self) -> String {
        format!("tenant={} shop={}", self.tenant_id, self.channel)
    }

    /// What is wrong with the ways on which its orders come, and since when.
    pub fn faults(&self) -> impl Iterator<Item = (Way, &str, db::Timestamp)> {
        let all = [
            (Way::Webhook, &self.webhook_fault, self.webhook_fault_since),
            (Way::CatchUp, &self.catch_up_fault, self.catch_up_fault_since),
        ];
        all.into_iter().filter_map(|(way, fault, since)| Some((way, fault.as_deref()?, since?)))
    }
}

/// Where shops send to; behind it comes the path of the shop.
pub const ADDRESS: &str = "/v1/shops/";

/// What a shop's commands may do, and no more.
const SCOPES: &[&str] = &["orders:write", "payments:write"];

/// The most characters of a channel, as in an order.
const MAX_CHANNEL: usize = 64;

/// The most orders that a shop is asked for at once.
pub const MAX_PAGE: i32 = 100;

/// Whether shops can have this channel: it becomes a part of their idempotency keys.
#[must_use]
pub fn is_channel(name: &str) -> bool {
    (1..=MAX_CHANNEL).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
}

/// A shop that nobody has connected yet, with a new address. [`save`] gives it rights of its own.
pub fn new(db: &mut Db, (tenant_id, channel): (&str, &str), kind: Kind, secret_name: &str) -> Result<Shop, DbError> {
    let now = db.now()?;
    Ok(Shop {
        key_hash: String::new(),
        tenant_id: tenant_id.to_owned(),
        channel: channel.to_owned(),
        path: uuid::Uuid::new_v4().simple().to_string(),
        kind,
        secret_name: secret_name.to_owned(),
        api_key_name: None,
        url: None,
        settings: "{}".to_owned(),
        paused_at: None,
        next_look_at: now,
        seen_until: now,
        created_at: now,
        webhook_fault: None,
        webhook_fault_since: None,
        catch_up_fault: None,
        catch_up_fault_since: None,
        page_size: MAX_PAGE,
        compared_until: None,
    })
}

/// Writes a shop down, in the place of the one that its channel had. Rights that were revoked are given anew. With these, or with
/// other settings, what waits for people is tried again.
pub fn save(db: &mut Db, mut shop: Shop) -> Result<(), DbError> {
    let had_no_rights = api_key::find_valid(db, &shop.key_hash)?.is_none();
    if had_no_rights {
        shop.key_hash = inner::issue(db, &shop.tenant_id, &shop.channel, SCOPES)?;
    }
    let has_other_settings =
        find(db, &shop.tenant_id, &shop.channel)?.is_some_and(|known| known.settings != shop.settings);
    db.transaction(db::LOCK_WAIT, |db| {
        let place = shops::table.find((&shop.tenant_id, &shop.channel));
        on_db!(&mut *db, conn => diesel::delete(place).execute(conn))?;
        on_db!(&mut *db, conn => diesel::insert_into(shops::table).values(&shop).execute(conn))?;
        if had_no_rights || has_other_settings { delivery::retry_stuck(db, &shop) } else { Ok(()) }
    })
}

/// The shop of this channel.
pub fn find(db: &mut Db, tenant_id: &str, channel: &str) -> Result<Option<Shop>, DbError> {
    let found = on_db!(db, conn => shops::table
        .find((tenant_id, channel))
        .select(Shop::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}

/// The shop with this address.
pub fn at(db: &mut Db, path: &str) -> Result<Option<Shop>, DbError> {
    let found = on_db!(db, conn => shops::table
        .filter(shops::path.eq(path))
        .select(Shop::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}

/// Every shop, by tenant and channel.
pub fn all(db: &mut Db) -> Result<Vec<Shop>, DbError> {
    let found = on_db!(db, conn => shops::table
        .order((shops::tenant_id, shops::channel))
        .select(Shop::as_select())
        .load(conn));
    Ok(found?)
}

/// The shops of a tenant, by channel.
pub fn of_tenant(db: &mut Db, tenant_id: &str) -> Result<Vec<Shop>, DbError> {
    let found = on_db!(db, conn => shops::table
        .filter(shops::tenant_id.eq(tenant_id))
        .order(shops::channel)
        .select(Shop::as_select())
        .load(conn));
    Ok(found?)
}

/// The shops that have sent something that is still to be done, and are not paused.
///
/// It reads the index page by page, and each page begins behind the last shop: a backlog of millions costs one page.
pub fn with_work(db: &mut Db) -> Result<Vec<Shop>, DbError> {
    let name = (deliveries::tenant_id, deliveries::channel);
    let names = by_pages(|(tenant_id, channel): (String, String)| {
        // Each id begins with `dlv_`. Without this bound for it, SQLite would walk through all rows of the last shop.
        let behind = sql::<Bool>("(deliveries.tenant_id, deliveries.channel, deliveries.delivery_id) > (");
        let behind = behind.bind::<Text, _>(tenant_id).sql(", ").bind::<Text, _>(channel).sql(", 'zzzz')");
        let page = deliveries::table.filter(delivery::is_waiting()).filter(behind).select(name).order(name).limit(PAGE);
        on_db!(&mut *db, conn => page.load(conn))
    })?;
    let mut found = not_paused(db, names.iter().map(|(tenant_id, _)| tenant_id.clone()).collect())?;
    let names: HashSet<_> = names.iter().map(|(tenant_id, channel)| (tenant_id, channel)).collect();
    found.retain(|shop| names.contains(&(&shop.tenant_id, &shop.channel)));
    Ok(found)
}

/// As [`with_work`], the shops of the tenants that have something that waits for a person.
pub fn with_stuck(db: &mut Db) -> Result<Vec<Shop>, DbError> {
    let name = deliveries::tenant_id;
    let names = by_pages(|last: String| {
        let page =
            deliveries::table.filter(delivery::is_stuck()).filter(name.gt(last)).select(name).order(name).limit(PAGE);
        on_db!(&mut *db, conn => page.load(conn))
    })?;
    not_paused(db, names)
}

/// The shops of these tenants, by one statement. With one for each, a backlog would take the time that is needed to work it off.
fn not_paused(db: &mut Db, tenants: Vec<String>) -> Result<Vec<Shop>, DbError> {
    if tenants.is_empty() {
        return Ok(Vec::new());
    }
    let theirs = shops::table.filter(shops::tenant_id.eq_any(tenants)).filter(shops::paused_at.is_null());
    Ok(on_db!(db, conn => theirs.order((shops::tenant_id, shops::channel)).select(Shop::as_select()).load(conn))?)
}

/// The rows of a page of [`by_pages`].
const PAGE: i64 = 200;

/// All names, each once. `page_behind` reads sorted names that are greater than the given one.
fn by_pages<T: Clone + Default + PartialEq>(
    mut page_behind: impl FnMut(T) -> QueryResult<Vec<T>>,
) -> QueryResult<Vec<T>> {
    let mut names: Vec<T> = Vec::new();
    loop {
        let page = page_behind(names.last().cloned().unwrap_or_default())?;
        let is_full = i64::try_from(page.len()) == Ok(PAGE);
        names.extend(page);
        names.dedup();
        if !is_full {
            return Ok(names);
        }
    }
}

/// Takes the shops that are to be asked now for changes, or `all`. Each of them is due again after `interval`.
pub fn take_looks(db: &mut Db, interval: Duration, all: bool) -> Result<Vec<Shop>, DbError> {
    let now = db.now()?;
    let due_until = if all { now + 2 * interval } else { now };
    let found = on_db!(db, conn => diesel::update(shops::table
        .filter(shops::url.is_not_null())
        .filter(shops::paused_at.is_null())
        // A later time than any look sets was set by a wrong clock.
        .filter(shops::next_look_at.le(due_until).or(shops::next_look_at.gt(now + 2 * interval))))
        .set(shops::next_look_at.eq(now + interval))
        .returning(Shop::as_select())
        .get_results(conn));
    Ok(found?)
}

/// Has a shop asked after `pause`, unless it is due earlier.
pub fn look_after(db: &mut Db, shop: &Shop, pause: Duration) -> Result<(), DbError> {
    let at = db.now()? + pause;
    on_db!(db, conn => diesel::update(shops::table.find((&shop.tenant_id, &shop.channel)).filter(shops::next_look_at.gt(at)))
        .set(shops::next_look_at.eq(at))
        .execute(conn))?;
    Ok(())
}

/// Writes down until when the changes of a shop are known. Not where `shop set` has asked for earlier ones, or for other settings, since
/// `shop` was read.
pub fn seen(db: &mut Db, shop: &Shop, until: db::Timestamp) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(shops::table
        .find((&shop.tenant_id, &shop.channel))
        .filter(shops::seen_until.ge(shop.seen_until))
        .filter(shops::seen_until.ne(until))
        .filter(shops::settings.eq(&shop.settings)))
        .set(shops::seen_until.eq(until))
        .execute(conn))?;
    Ok(())
}

/// Has the shop asked for at most so many orders from now on.
pub fn ask_for(db: &mut Db, shop: &Shop, page_size: i32) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(shops::table.find((&shop.tenant_id, &shop.channel)))
        .set(shops::page_size.eq(page_size))
        .execute(conn))?;
    Ok(())
}

text_enum! {
    /// The ways on which a shop's orders come.
    pub enum Way {
        /// The shop sends them.
        Webhook = "webhook",
        /// The shop is asked.
        CatchUp = "catch_up",
    }
}

/// How the fault begins that a look at the shop's webhooks finds. No delivery of another webhook ends it.
pub const WEBHOOK_OFF: &str = "The shop has switched off the webhook";

/// Writes down what is wrong with a way, or that all is well. The time is that of the first fault.
pub fn set_fault(db: &mut Db, shop: &Shop, way: Way, fault: Option<&str>) -> Result<(), DbError> {
    let (known, known_since) = match way {
        Way::Webhook => (&shop.webhook_fault, shop.webhook_fault_since),
        Way::CatchUp => (&shop.catch_up_fault, shop.catch_up_fault_since),
    };
    let fault = fault.map(crate::connection::outcome::storable);
    if *known == fault {
        return Ok(());
    }
    let since = if fault.is_some() { Some(known_since.unwrap_or(db.now()?)) } else { None };
    let place = shops::table.find((&shop.tenant_id, &shop.channel));
    on_db!(db, conn => match way {
        Way::Webhook => diesel::update(place)
            .set((shops::webhook_fault.eq(fault), shops::webhook_fault_since.eq(since)))
            .execute(conn),
        Way::CatchUp => diesel::update(place)
            .set((shops::catch_up_fault.eq(fault), shops::catch_up_fault_since.eq(since)))
            .execute(conn),
    })?;
    Ok(())
}

/// At most `limit` of the shop's orders that are to be delivered and came after `after`, the oldest first: when each came, and
/// the shop's id.
pub fn open_orders(
    db: &mut Db,
    shop: &Shop,
    after: db::Timestamp,
    limit: i64,
) -> Result<Vec<(db::Timestamp, String)>, DbError> {
    let found: Vec<(db::Timestamp, Option<String>)> = on_db!(db, conn => orders::table
        .filter(orders::tenant_id.eq(&shop.tenant_id))
        .filter(orders::channel.eq(&shop.channel))
        .filter(orders::created_at.gt(after))
        .filter(orders::status.eq_any([Status::Accepted, Status::Confirmed]))
        .filter(orders::fulfilment.ne(Fulfilment::Shipped))
        .filter(orders::external_order_id.is_not_null())
        .order(orders::created_at)
        .limit(limit)
        .select((orders::created_at, orders::external_order_id))
        .load(conn))?;
    Ok(found.into_iter().filter_map(|(at, id)| Some((at, id?))).collect())
}

/// Writes down up to which order the open ones were compared.
pub fn compared(db: &mut Db, shop: &Shop, until: Option<db::Timestamp>) -> Result<(), DbError> {
    if until == shop.compared_until {
        return Ok(());
    }
    on_db!(db, conn => diesel::update(shops::table.find((&shop.tenant_id, &shop.channel)))
        .set(shops::compared_until.eq(until))
        .execute(conn))?;
    Ok(())
}

/// The order that a shop knows by this id, as it stands here.
pub fn order(
    db: &mut Db,
    tenant_id: &str,
    (channel, external_order_id): (&str, &str),
) -> Result<Option<(OrderRow, Order)>, DbError> {
    let row = rows::by_shop_id(db, tenant_id, (channel, external_order_id))?;
    row.map(|row| rows::whole(db, tenant_id, &row).map(|order| (row, order))).transpose()
}
