//! The state of everything that a tenant is connected to, for the desk and for notifications. It is
//! read from what the background work has recorded, without contacting anything.

use std::fmt;

use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::outbox;
use crate::store::connection::{self, Connection, Destination, NO_ERP};
use crate::store::shop::stock_syncs::{self, StockSync};
use crate::store::shop::{self, Shop, events};

/// Something that can fail, and be paused, on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectionId {
    /// Deliveries to the ERP, the mail server or a shop.
    Outgoing(Destination),
    /// The import of the orders of the shop with this channel.
    Import(String),
    /// The stock sync of the shop with this channel. Without one, it only reads the ERP.
    Stock(String),
}

impl ConnectionId {
    /// Parses the displayed form: `erp`, `mail`, or `shop:`, `import:` or `stock:` and a channel.
    #[must_use]
    pub fn from_text(text: &str) -> Option<ConnectionId> {
        match text.split_once(':') {
            Some(("import", channel)) => Some(ConnectionId::Import(channel.to_owned())),
            Some(("stock", channel)) => Some(ConnectionId::Stock(channel.to_owned())),
            _ => Destination::from_text(text)
                .map(|destination| ConnectionId::Outgoing(destination.connection())),
        }
    }

    /// Its name for operators.
    #[must_use]
    pub fn label(&self) -> String {
        match self {
            ConnectionId::Outgoing(Destination::Erp | Destination::Refunds) => "ERP".to_owned(),
            ConnectionId::Outgoing(Destination::Mail) => "Mail server".to_owned(),
            ConnectionId::Outgoing(shop @ Destination::Shop(_)) => {
                format!("Updates to {}", shop.channel().unwrap_or_default())
            }
            ConnectionId::Import(channel) => format!("Orders from {channel}"),
            ConnectionId::Stock(channel) if channel.is_empty() => "Stock from the ERP".to_owned(),
            ConnectionId::Stock(channel) => format!("Stock sync to {channel}"),
        }
    }
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectionId::Outgoing(destination) => destination.fmt(f),
            ConnectionId::Import(channel) => write!(f, "import:{channel}"),
            ConnectionId::Stock(channel) => write!(f, "stock:{channel}"),
        }
    }
}

/// The state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// No error is known.
    Healthy,
    /// An operator has paused it.
    Paused,
    /// A stock sync whose ERP or shop is paused.
    Waiting,
    /// Its circuit breaker is open, so nothing is delivered.
    Unavailable,
    /// Its polls, webhooks or rounds fail.
    Failing,
    /// It is not configured, and messages wait for it.
    Missing,
    /// It is not configured, and nothing needs it.
    NotUsed,
}

impl State {
    /// Whether something is wrong that nobody intended.
    #[must_use]
    pub fn is_down(self) -> bool {
        matches!(self, State::Unavailable | State::Failing | State::Missing)
    }
}

/// The health of one connection.
#[derive(Clone, Debug)]
pub struct Health {
    /// Which of the tenant's connections this is about.
    pub id: ConnectionId,
    /// Its connector, such as `odoo`. Empty if it has none.
    pub kind: String,
    /// Derived from what the background work has recorded.
    pub state: State,
    /// Since when it has had that state, if known.
    pub since: Option<Timestamp>,
    /// The messages or events that wait. `None` for a stock sync, which has no queue.
    pub backlog: Option<i64>,
    /// The error behind the state, or else the last one, with its time if known.
    pub error: Option<(String, Option<Timestamp>)>,
    /// When an unavailable connection is probed next.
    pub next_attempt_at: Option<Timestamp>,
    /// When a stock round last completed.
    pub synced_at: Option<Timestamp>,
}

/// The health of a tenant's connections: the ERP, each shop's, then the mail server.
pub fn of_tenant(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<Health>, DbError> {
    let connections = connection::all(db, tenant_id)?;
    let shops = shop::of_tenant(db, tenant_id)?;
    let mut all = vec![outgoing(db, tenant_id, Destination::Erp, &connections)?];
    let is_erp_paused = all[0].state == State::Paused;
    for shop in &shops {
        all.push(import(db, shop)?);
    }
    for destination in
        connection::listed_destinations(&connections).filter(|destination| destination.is_shop())
    {
        all.push(outgoing(db, tenant_id, destination, &connections)?);
    }
    for sync in stock_syncs::of_tenant(db, tenant_id)? {
        let is_shop_paused = shops
            .iter()
            .any(|shop| shop.channel == sync.channel && shop.paused_at.is_some());
        all.push(stock(sync, is_erp_paused || is_shop_paused));
    }
    all.push(outgoing(db, tenant_id, Destination::Mail, &connections)?);
    Ok(all)
}

fn outgoing(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    all: &[Connection],
) -> Result<Health, DbError> {
    let backlog = outbox::count_pending(db, tenant_id, destination)?;
    let unused = Health::new(
        ConnectionId::Outgoing(destination),
        State::NotUsed,
        Some(backlog),
    );
    let connection = match all
        .iter()
        .find(|connection| connection.destination == destination)
    {
        Some(connection) if connection.kind != NO_ERP => connection,
        None if backlog > 0 => {
            let since = outbox::oldest_pending(db, tenant_id, destination)?;
            return Ok(Health {
                state: State::Missing,
                since,
                ..unused
            });
        }
        _ => return Ok(unused),
    };
    let last_error = connection
        .last_error
        .clone()
        .map(|error| (error, connection.last_error_at));
    let (state, since, error) = match connection {
        Connection {
            paused_at: Some(since),
            ..
        } => (State::Paused, Some(*since), last_error),
        Connection {
            paused_until: Some(_),
            circuit_open_since,
            pause_reason,
            last_error_at,
            ..
        } => (
            State::Unavailable,
            *circuit_open_since,
            pause_reason.clone().map(|reason| (reason, *last_error_at)),
        ),
        Connection {
            poll_error: Some(error),
            polled_until,
            ..
        } => (State::Failing, *polled_until, Some((error.clone(), None))),
        _ => (State::Healthy, Some(connection.updated_at), last_error),
    };
    let next_attempt_at = connection
        .paused_until
        .filter(|_| state == State::Unavailable);
    Ok(Health {
        kind: connection.kind.clone(),
        state,
        since,
        error,
        next_attempt_at,
        ..unused
    })
}

fn import(db: &mut Db, shop: &Shop) -> Result<Health, DbError> {
    let errors: Vec<&str> = shop.errors().map(|(_, error, _)| error).collect();
    let (state, since) = match (shop.paused_at, shop.errors().map(|(.., since)| since).min()) {
        (Some(since), _) => (State::Paused, Some(since)),
        (None, Some(since)) => (State::Failing, Some(since)),
        (None, None) => (State::Healthy, None),
    };
    Ok(Health {
        kind: shop.kind.clone(),
        since,
        error: (!errors.is_empty()).then(|| (errors.join(" "), None)),
        ..Health::new(
            ConnectionId::Import(shop.channel.clone()),
            state,
            Some(events::count_pending(db, shop)?),
        )
    })
}

fn stock(sync: StockSync, is_blocked: bool) -> Health {
    let (state, since) = match sync.paused_at {
        Some(since) => (State::Paused, Some(since)),
        None if is_blocked => (State::Waiting, None),
        None if sync.error.is_some() => (State::Failing, sync.synced_at.max(Some(sync.enabled_at))),
        None => (State::Healthy, None),
    };
    let error = sync
        .error
        .filter(|_| state != State::Waiting)
        .map(|error| (error, None));
    Health {
        since,
        error,
        synced_at: sync.synced_at,
        ..Health::new(ConnectionId::Stock(sync.channel), state, None)
    }
}

impl Health {
    /// A connection of which only the state and the backlog are known.
    #[must_use]
    pub fn new(id: ConnectionId, state: State, backlog: Option<i64>) -> Health {
        let kind = String::new();
        Health {
            id,
            kind,
            state,
            since: None,
            backlog,
            error: None,
            next_attempt_at: None,
            synced_at: None,
        }
    }
}
