//! A tenant's connections to its ERP, its mail server and its shops. They are stored in the
//! database, so they can change while the service runs. A row holds the name of the secret's
//! environment variable, never the secret.

use std::time::Duration;

use connector::erp::MessageType;
use connector::erp::mapping::{Mappings, Source};
use diesel::prelude::*;
use model::order::Order;

use crate::connections::connection::outcome::Outcome;
use crate::db::schema::connections;
use crate::db::{self, Clock, Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::orders::rows::order_check;
use crate::{locked_on_db, on_db};

mod destination;
pub mod outcome;

pub use connector::erp::none::KIND as NO_ERP;
pub use destination::Destination;

/// The log target of circuit breaker changes. Operators filter by it.
const CONNECTION_LOG: &str = "order_service::connection";

/// A destination's settings and circuit breaker.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = connections)]
pub struct Connection {
    /// The owner. A tenant has at most one connection to each destination.
    pub tenant_id: TenantId,
    /// Where its messages go.
    pub destination: Destination,
    /// The connector, such as `webhook` or `smtp`.
    pub kind: String,
    /// The destination's URL, if the kind needs one.
    pub url: Option<String>,
    /// The name of the environment variable that holds the secret.
    pub secret_name: Option<String>,
    /// Whether its URL may have a private address, and an unencrypted protocol.
    pub allow_private: bool,
    /// The connector's options, as a JSON object.
    pub options: String,
    /// The stored [`Mappings`] of an ERP.
    pub mappings: String,
    /// Since when an operator has paused it. Nothing is sent or polled meanwhile.
    pub paused_at: Option<db::Timestamp>,
    /// The circuit breaker's count of consecutive failures.
    pub failures: i32,
    /// Until when the circuit breaker is open.
    pub paused_until: Option<db::Timestamp>,
    /// Why it is open, for operators.
    pub pause_reason: Option<String>,
    /// The outcome that opened it.
    pub pause_outcome: Option<Outcome>,
    /// When the outage began. A delivery clears this; new settings do not.
    pub circuit_open_since: Option<db::Timestamp>,
    /// The last failure that counted against the connection. It stays after an outage.
    pub last_error: Option<String>,
    /// When that was.
    pub last_error_at: Option<db::Timestamp>,
    /// When a probe last timed out. The destination may have been frozen until then, holding
    /// earlier requests.
    pub stalled_at: Option<db::Timestamp>,
    /// Whether the destination has shown that it gives numbers or serves lookups, so that a 2xx
    /// without either is suspect. Only a change of the address resets it.
    pub has_confirmed: bool,
    /// The message types after the export that the ERP has answered with an ERP reference,
    /// separated by spaces. It's reset together with `has_confirmed`.
    pub numbered_types: String,
    /// When the database was last restored. The ERP may have orders that the backup lacks.
    pub restored_at: Option<db::Timestamp>,
    /// Up to when the ERP's shipments and cancellations have been fetched.
    pub polled_until: Option<db::Timestamp>,
    /// Why the last poll of the ERP failed, for operators. Delivery is not affected.
    pub poll_error: Option<String>,
    /// How many polls have [failed in a row](super::outage).
    pub poll_failures: i32,
    /// How many shipments in a row the ERP has announced by requesting their checks.
    pub announced_shipments: i32,
    /// When an operator created or last changed it.
    pub created_at: db::Timestamp,
    /// When its settings, its pause or its circuit breaker last changed.
    pub updated_at: db::Timestamp,
}

impl<'a> From<&'a Connection> for connector::Settings<'a> {
    fn from(connection: &'a Connection) -> Self {
        connector::Settings {
            tenant_id: &connection.tenant_id,
            kind: &connection.kind,
            url: connection.url.as_deref(),
            secret_name: connection.secret_name.as_deref(),
            options: &connection.options,
            mappings: &connection.mappings,
            allow_private: connection.allow_private,
        }
    }
}

/// The tenant's connection to a destination. A removed shop has none.
pub fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
) -> Result<Option<Connection>, DbError> {
    let found = on_db!(db, |conn| connections::table
        .find((tenant_id, destination))
        .filter(connections::removed_at.is_null())
        .select(Connection::as_select())
        .first(conn)
        .optional());
    Ok(found?)
}

/// The tenant's connections: ERP, mail server, then shops.
pub fn all(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<Connection>, DbError> {
    let found = on_db!(db, |conn| connections::table
        .filter(connections::tenant_id.eq(tenant_id))
        .filter(connections::removed_at.is_null())
        // A newer version may know other destinations.
        .filter(
            connections::destination
                .eq_any(Destination::FIXED)
                .or(connections::destination.like("shop:%"))
        )
        .order(connections::destination)
        .select(Connection::as_select())
        .load(conn));
    Ok(found?)
}

/// The destinations to list, given [`all`] connections: ERP and mail server, connected or not, and
/// the shops that are notified.
pub(crate) fn listed_destinations(all: &[Connection]) -> impl Iterator<Item = Destination> {
    let shops = all
        .iter()
        .filter(|connection| connection.destination.is_shop() && connection.kind != NO_ERP);
    Destination::CONNECTED
        .iter()
        .copied()
        .chain(shops.map(|connection| connection.destination))
}

/// An unavailable connection: tenant, destination, start of the outage, last update, and cause.
pub(crate) type Outage = (
    TenantId,
    String,
    Option<db::Timestamp>,
    db::Timestamp,
    Option<Outcome>,
);

/// The unavailable connections of all tenants, except those that an operator has paused.
pub fn unavailable(db: &mut Db) -> Result<Vec<Outage>, DbError> {
    let found = on_db!(db, |conn| connections::table
        .filter(connections::paused_until.is_not_null())
        .filter(connections::paused_at.is_null())
        .select((
            connections::tenant_id,
            connections::destination,
            connections::circuit_open_since,
            connections::updated_at,
            connections::pause_outcome,
        ))
        .load(conn));
    Ok(found?)
}

/// Locks the connection that `destination` uses, and returns it with the database time. That
/// includes the connection of a removed shop, so that a message queued during the removal is sent.
pub fn lock(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
) -> Result<Option<(Connection, db::Timestamp)>, DbError> {
    let found = locked_on_db!(
        db,
        connections::table
            .find((tenant_id, destination.connection()))
            .select((Connection::as_select(), Clock)),
        |conn, rows| rows.first(conn).optional()
    );
    Ok(found?.map(|(connection, now): (Connection, _)| {
        (
            Connection {
                destination,
                ..connection
            },
            now,
        )
    }))
}

/// When the database was restored, if that was less than `window` ago.
pub fn restored_within(
    db: &mut Db,
    tenant_id: &TenantId,
    window: Duration,
) -> Result<Option<db::Timestamp>, DbError> {
    let Some(at) = find(db, tenant_id, Destination::Erp)?.and_then(|erp| erp.restored_at) else {
        return Ok(None);
    };
    Ok((db.now()? < at + window).then_some(at))
}

/// Whether the tenant's ERP kind is not `none`. The kind cannot change until the caller's
/// transaction ends.
pub(crate) fn has_erp(db: &mut Db, tenant_id: &TenantId) -> Result<bool, DbError> {
    let kind = connections::table
        .find((tenant_id, Destination::Erp))
        .select(connections::kind);
    let kind: Option<String> = match db {
        Db::Postgres(postgres) | Db::Citus(postgres) => kind
            .for_key_share()
            .first(postgres.connection())
            .optional()?,
        Db::Sqlite(conn) => kind.first(conn).optional()?,
    };
    Ok(kind.as_deref() != Some(NO_ERP))
}

impl Connection {
    /// A connection of this kind, without settings.
    #[must_use]
    pub fn new(tenant_id: &TenantId, destination: Destination, kind: &str) -> Connection {
        Connection {
            tenant_id: tenant_id.clone(),
            destination,
            kind: kind.to_owned(),
            url: None,
            secret_name: None,
            allow_private: false,
            options: "{}".to_owned(),
            mappings: "{}".to_owned(),
            paused_at: None,
            failures: 0,
            paused_until: None,
            pause_reason: None,
            pause_outcome: None,
            circuit_open_since: None,
            last_error: None,
            last_error_at: None,
            stalled_at: None,
            has_confirmed: false,
            numbered_types: String::new(),
            restored_at: None,
            polled_until: None,
            poll_error: None,
            poll_failures: 0,
            announced_shipments: 0,
            created_at: db::Timestamp::default(),
            updated_at: db::Timestamp::default(),
        }
    }

    /// Whether the ERP has answered a message of this type with an ERP reference. Some receivers
    /// return one only for orders.
    #[must_use]
    pub(crate) fn has_numbered(&self, message_type: MessageType) -> bool {
        let mut types = self.numbered_types.split_whitespace();
        types.any(|name| name == message_type.as_str())
    }

    /// Adds a type to those that the ERP [has numbered](Connection::has_numbered). Returns whether
    /// it's new.
    pub(crate) fn add_numbered(&mut self, message_type: MessageType) -> bool {
        if self.has_numbered(message_type) {
            return false;
        }

        if !self.numbered_types.is_empty() {
            self.numbered_types.push(' ');
        }
        self.numbered_types.push_str(message_type.as_str());
        true
    }

    /// Parses its mappings.
    pub fn read_mappings(&self) -> Result<Mappings, DbError> {
        Mappings::read(&self.mappings).map_err(|failure| DbError::Bug(failure.to_string()))
    }
}

/// The mappings of the tenant's ERP. Without an ERP there are none.
pub fn erp_mappings(db: &mut Db, tenant_id: &TenantId) -> Result<Mappings, DbError> {
    find(db, tenant_id, Destination::Erp)?
        .map_or(Ok(Mappings::default()), |erp| erp.read_mappings())
}

/// Replaces the connection in the caller's transaction, and closes its circuit breaker. Its mappings
/// and its pause stay, unless its kind changes; mappings to ids stay only at the same address.
/// Returns whether the old connection had a different address.
pub(crate) fn replace(db: &mut Db, wanted: &Connection) -> Result<bool, DbError> {
    // On SQLite a transaction must begin with a write, so the clock is read afterwards.
    let row = connections::table.find((&wanted.tenant_id, wanted.destination));
    let before: Option<Connection> = on_db!(&mut *db, |conn| diesel::delete(row)
        .returning(Connection::as_returning())
        .get_result(conn)
        .optional())?;
    let now = db.now()?;
    let same_kind = before.as_ref().filter(|before| before.kind == wanted.kind);
    let address = |one: &Connection| (one.kind.clone(), one.url.clone(), database(&one.options));
    let has_moved = before
        .as_ref()
        .is_some_and(|before| address(before) != address(wanted));
    let mappings = match same_kind {
        Some(before) if has_moved => without_ids(&before.read_mappings()?).to_json(),
        _ => same_kind.unwrap_or(wanted).mappings.clone(),
    };
    let same_receiver = if has_moved { None } else { same_kind };
    let has_confirmed = same_receiver.is_some_and(|before| before.has_confirmed);
    let numbered_types = same_receiver.map_or("", |before| &before.numbered_types);
    on_db!(&mut *db, |conn| diesel::insert_into(connections::table)
        .values((
            connections::tenant_id.eq(&wanted.tenant_id),
            connections::destination.eq(wanted.destination),
            connections::kind.eq(&wanted.kind),
            connections::url.eq(&wanted.url),
            connections::secret_name.eq(&wanted.secret_name),
            connections::allow_private.eq(wanted.allow_private),
            connections::options.eq(&wanted.options),
            connections::mappings.eq(&mappings),
            connections::paused_at.eq(same_kind.and_then(|before| before.paused_at)),
            connections::circuit_open_since
                .eq(before.as_ref().and_then(|before| before.circuit_open_since)),
            connections::stalled_at.eq(before.as_ref().and_then(|before| before.stalled_at)),
            connections::has_confirmed.eq(has_confirmed),
            connections::numbered_types.eq(numbered_types),
            connections::restored_at.eq(before.as_ref().and_then(|before| before.restored_at)),
            connections::polled_until.eq(same_kind.and_then(|before| before.polled_until)),
            connections::announced_shipments
                .eq(same_kind.map_or(0, |before| before.announced_shipments)),
            connections::created_at.eq(now),
            connections::updated_at.eq(now),
        ))
        .execute(conn))?;

    if wanted.destination == Destination::Erp {
        order_check::make_waiting_due(db, &wanted.tenant_id)?;
    }
    Ok(has_moved)
}

/// A product's code means the same in another database, but a tax's id names another record.
fn without_ids(mappings: &Mappings) -> Mappings {
    let mut kept = mappings.clone();
    for (source, _) in mappings
        .all()
        .filter(|(source, _)| matches!(source, Source::Tax(_)))
    {
        kept.set(&source, None);
    }
    kept
}

/// The ERP database named in the options. One Odoo URL may serve several.
fn database(options: &str) -> Option<String> {
    let options: serde_json::Value = serde_json::from_str(options).ok()?;
    options.get("database")?.as_str().map(ToOwned::to_owned)
}

/// Pauses a connection since a time, or resumes it. Returns `false` if there is none.
pub(crate) fn set_paused(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    paused_at: Option<db::Timestamp>,
    now: db::Timestamp,
) -> Result<bool, DbError> {
    let row = connections::table
        .find((tenant_id, destination))
        .filter(connections::removed_at.is_null())
        .filter(connections::kind.ne(NO_ERP));
    let values = (
        connections::paused_at.eq(paused_at),
        connections::updated_at.eq(now),
    );
    Ok(on_db!(db, |conn| diesel::update(row).set(values).execute(conn))? == 1)
}

/// Stores the mappings of a tenant's ERP connection, whose row must be locked.
pub(crate) fn save_mappings(
    db: &mut Db,
    tenant_id: &TenantId,
    mappings: &Mappings,
) -> Result<(), DbError> {
    on_db!(&mut *db, |conn| diesel::update(
        connections::table.find((tenant_id, Destination::Erp))
    )
    .set(connections::mappings.eq(mappings.to_json()))
    .execute(conn))?;

    order_check::make_waiting_due(db, tenant_id)
}

/// Lets the tenant's ERP connection [note the regional taxes](Mappings::note_regions) of a new order.
pub(crate) fn note_regions(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &Order,
) -> Result<(), DbError> {
    let mut taxes = order.items.iter().flat_map(|line| &line.taxes);
    if taxes.all(|tax| tax.rate_id.is_none()) {
        return Ok(());
    }
    let Some(erp) = find(db, tenant_id, Destination::Erp)? else {
        return Ok(());
    };

    let mut mappings = erp.read_mappings()?;
    if mappings.note_regions(order) {
        // If they have changed meanwhile, the next order does this.
        let unchanged = connections::table
            .find((tenant_id, Destination::Erp))
            .filter(connections::mappings.eq(&erp.mappings));
        let noted = connections::mappings.eq(mappings.to_json());
        on_db!(db, |conn| diesel::update(unchanged)
            .set(noted)
            .execute(conn))?;
    }
    Ok(())
}

/// Stores the state of the circuit breaker.
pub(crate) fn save_breaker(
    db: &mut Db,
    connection: &Connection,
    now: db::Timestamp,
) -> Result<(), DbError> {
    let its_row = (&connection.tenant_id, connection.destination.connection());
    on_db!(db, |conn| diesel::update(connections::table.find(its_row))
        .set((
            connections::failures.eq(connection.failures),
            connections::paused_until.eq(connection.paused_until),
            connections::pause_reason.eq(&connection.pause_reason),
            connections::pause_outcome.eq(connection.pause_outcome),
            connections::circuit_open_since.eq(connection.circuit_open_since),
            connections::last_error.eq(&connection.last_error),
            connections::last_error_at.eq(connection.last_error_at),
            connections::stalled_at.eq(connection.stalled_at),
            connections::updated_at.eq(now),
        ))
        .execute(conn))?;
    Ok(())
}

/// Stores what the destination of a locked connection has [confirmed](Connection::has_confirmed)
/// and [numbered](Connection::has_numbered).
pub(crate) fn save_confirmed(db: &mut Db, connection: &Connection) -> Result<(), DbError> {
    let its_row = (&connection.tenant_id, connection.destination.connection());
    let update = diesel::update(connections::table.find(its_row)).set((
        connections::has_confirmed.eq(connection.has_confirmed),
        connections::numbered_types.eq(&connection.numbered_types),
    ));
    on_db!(db, |conn| update.execute(conn))?;
    Ok(())
}

/// Lets every misconfigured connection probe at once. `failures` is reset, or each restart would
/// double the next delay.
pub(crate) fn resume_misconfigured(db: &mut Db, failures: i32) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(
        connections::table
            .filter(connections::pause_outcome.eq(Outcome::Misconfigured))
            .filter(connections::paused_until.gt(Clock.nullable()))
    )
    .set((
        connections::paused_until.eq(Clock.nullable()),
        connections::failures.eq(failures)
    ))
    .execute(conn))?;
    Ok(())
}

/// Logs the start and the end of an outage, once each.
pub(crate) fn log_breaker(before: &Connection, after: &Connection) {
    let tenant_id = &after.tenant_id;
    let destination = after.destination.as_str();
    match (before.circuit_open_since, after.circuit_open_since) {
        (since, Some(now)) if since != Some(now) => log::warn!(
            target: CONNECTION_LOG,
            tenant:% = tenant_id, destination:%, state = "circuit_open",
            until:% = after.paused_until.map_or_default(db::rfc3339),
            reason = after.pause_reason.as_deref().unwrap_or_default();
            "circuit breaker opened"
        ),
        (Some(since), None) => log::info!(
            target: CONNECTION_LOG,
            tenant:% = tenant_id, destination:%, state = "healthy", circuit_open_since:% = db::rfc3339(since);
            "circuit breaker closed"
        ),
        _ => {}
    }
}

/// How far the cursor of the ERP's poll is rewound when changes may have been missed: after a restore, or after the
/// clock was ahead.
pub const REWIND: Duration = Duration::from_hours(14 * 24);

/// Moves the cursor of the ERP's poll back by 14 days. After a restore, polls skip the sales of lost
/// orders until the shop resends them, so that period has to be read again.
pub(crate) fn rewind_poll(db: &mut Db, erp: &Connection, now: Timestamp) -> Result<(), DbError> {
    let Some(until) = erp.polled_until else {
        return Ok(());
    };
    // The value must change, or a running poll would overwrite it.
    let back = (now - REWIND).min(until - Duration::from_secs(1));
    let row = connections::table.find((&erp.tenant_id, Destination::Erp));
    on_db!(db, |conn| diesel::update(row)
        .set(connections::polled_until.eq(back))
        .execute(conn))?;
    Ok(())
}
