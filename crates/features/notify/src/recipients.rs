//! The table `recipients`: who is notified about a tenant, and what each has been told.

use std::time::Duration;

use diesel::prelude::*;
use order_service::db::schema::recipients;
use order_service::db::{Db, DbError, Timestamp, Waiting};
use order_service::id::TenantId;
use order_service::{claim, is_due, load_of_all_tenants, on_db, text_enum};

text_enum! {
    /// How a recipient is notified.
    pub enum Channel {
        /// Through the tenant's mail server.
        Email = "email",
        /// By a POST of `{"text": …}`, as Slack's incoming webhooks expect it.
        Webhook = "webhook",
    }
}

/// A row of `recipients`, without its schedule.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = recipients)]
pub struct Recipient {
    /// The tenant whose outages and issues are reported.
    pub tenant_id: TenantId,
    /// An email address, or the name of the variable that holds a webhook's URL.
    pub address: String,
    /// Which of the two it is.
    pub channel: Channel,
    /// Whether a webhook's URL may have a private address, and begin with `http://`.
    pub allow_private: bool,
    /// The link that ends each notification.
    pub desk_url: Option<String>,
    /// The stored [`Announced`](super::plan::Announced).
    pub announced: String,
    /// When the last notification was sent.
    pub sent_at: Option<Timestamp>,
    /// Why the last notification failed.
    pub error: Option<String>,
}

impl Recipient {
    /// Identifies the recipient among those of all tenants.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}/{}", self.tenant_id, self.address)
    }
}

/// Adds a recipient, or changes its settings. It is checked at once.
pub fn add(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: Channel,
    address: &str,
    desk_url: Option<&str>,
    allow_private: bool,
) -> Result<(), DbError> {
    let key = (
        recipients::tenant_id.eq(tenant_id),
        recipients::address.eq(address),
    );
    let settings = (
        recipients::desk_url.eq(desk_url),
        recipients::allow_private.eq(allow_private),
        recipients::next_check_at.eq(db.now()?),
        recipients::error.eq(None::<String>),
    );
    on_db!(db, |conn| diesel::insert_into(recipients::table)
        .values((key, recipients::channel.eq(channel), settings.clone()))
        .on_conflict((recipients::tenant_id, recipients::address))
        .do_update()
        .set(settings)
        .execute(conn))?;
    Ok(())
}

/// Removes a recipient. Returns `false` if there is none with this address.
pub fn remove(db: &mut Db, tenant_id: &TenantId, address: &str) -> Result<bool, DbError> {
    Ok(on_db!(db, |conn| diesel::delete(
        recipients::table.find((tenant_id, address))
    )
    .execute(conn))?
        == 1)
}

/// The recipients of a tenant, ordered by address.
pub fn of_tenant(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<Recipient>, DbError> {
    let rows = recipients::table
        .filter(recipients::tenant_id.eq(tenant_id))
        .order(recipients::address);
    Ok(on_db!(db, |conn| rows
        .select(Recipient::as_select())
        .load(conn))?)
}

/// The recipients whose next check is due.
pub(super) fn due(db: &mut Db, longest_wait: Duration) -> Result<Vec<Recipient>, DbError> {
    let waiting = Waiting::from_now(db, longest_wait)?;
    let due = recipients::table.filter(is_due!(recipients::next_check_at, waiting));
    load_of_all_tenants!(
        db,
        recipients::tenant_id,
        due.select(Recipient::as_select())
    )
}

/// Claims a due check for the time `hold`. Returns the current row, or `None` if another process
/// was first.
pub(super) fn claim(
    db: &mut Db,
    recipient: &Recipient,
    hold: Duration,
    longest_wait: Duration,
) -> Result<Option<Recipient>, DbError> {
    let waiting = Waiting::from_now(db, longest_wait)?;
    let row = recipients::table.find((&recipient.tenant_id, &recipient.address));
    claim!(db, row, recipients::next_check_at, waiting, for hold, returning Recipient::as_select())
}

/// Stores the result of a check, and schedules the next after `pause`.
pub(super) fn release(db: &mut Db, recipient: &Recipient, pause: Duration) -> Result<(), DbError> {
    let now = db.now()?;
    on_db!(db, |conn| diesel::update(
        recipients::table.find((&recipient.tenant_id, &recipient.address))
    )
    .set((
        recipients::announced.eq(&recipient.announced),
        recipients::sent_at.eq(recipient.sent_at),
        recipients::error.eq(recipient.error.as_deref().map(connector::outcome::storable)),
        recipients::next_check_at.eq(now + pause),
    ))
    .execute(conn))?;
    Ok(())
}
