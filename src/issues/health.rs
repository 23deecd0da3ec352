//! The state of everything that a tenant is connected to, for the desk, `status` and
//! notifications. It is read from what the background work has recorded, without contacting anything.

use std::fmt;

use chrono::Days;

use crate::connections::connection::{self, Connection, Destination, NO_ERP};
use crate::connections::shop::stock_syncs::{self, StockSync};
use crate::connections::shop::{self, Intake, MAX_DAYS_AHEAD, Shop, events};
use crate::connections::{connectors, outage, time_zone};
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::orders::rows::order_check::queue;
use crate::outbox;

/// Something that can fail, and be paused, on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectionId {
    /// Deliveries to the ERP, the mail server or a shop.
    Outgoing(Destination),
    /// The import of the orders of the shop with this channel.
    Import(String),
    /// The stock sync of the shop with this channel. With an empty channel, the sync only reads
    /// the ERP.
    Stock(String),
}

impl ConnectionId {
    /// Parses the displayed form: `erp`, `mail`, or `shop:`, `import:` or `stock:` and a channel.
    #[must_use]
    pub fn from_text(text: &str) -> Option<ConnectionId> {
        match text.split_once(':') {
            Some(("import", channel)) => Some(ConnectionId::Import(channel.to_owned())),
            Some(("stock", channel)) => Some(ConnectionId::Stock(channel.to_owned())),
            _ => {
                let destination = Destination::from_text(text)?;
                // Refunds have a queue of their own, but they use the ERP's connection.
                Some(ConnectionId::Outgoing(destination.connection()))
            }
        }
    }

    /// Pauses the connection since `paused_at`, or resumes it if that is `None`. Returns `false` if
    /// the tenant has no such connection.
    pub fn set_paused(
        &self,
        db: &mut Db,
        tenant_id: &TenantId,
        paused_at: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<bool, DbError> {
        match self {
            ConnectionId::Outgoing(to) => {
                connection::set_paused(db, tenant_id, *to, paused_at, now)
            }
            ConnectionId::Import(channel) => shop::set_paused(db, tenant_id, channel, paused_at),
            ConnectionId::Stock(channel) => {
                stock_syncs::set_paused(db, tenant_id, channel, paused_at)
            }
        }
    }

    /// The connection's name for operators.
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
pub enum HealthState {
    /// No error is known.
    Healthy,
    /// The ERP works, but the reconciliation of its orders is behind.
    Behind,
    /// An operator has paused the connection.
    Paused,
    /// The connection is a stock sync whose ERP or shop is paused.
    Waiting,
    /// The circuit is open, so nothing is delivered.
    Unavailable,
    /// The connection's webhooks fail, or its few messages, its polls or its stock rounds
    /// [keep failing](outage).
    Failing,
    /// The connection is not configured, and messages wait for it.
    Missing,
    /// The connection is not configured, and nothing needs it.
    NotUsed,
}

impl HealthState {
    /// The state's name on the command line. `GET /v1/connections` uses the same names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            HealthState::Healthy => "healthy",
            HealthState::Behind => "behind",
            HealthState::Paused => "paused",
            HealthState::Waiting => "waiting",
            HealthState::Unavailable => "circuit_open",
            HealthState::Failing => "failing",
            HealthState::Missing => "missing",
            HealthState::NotUsed => "not_used",
        }
    }

    /// Whether an operator has set the connection up, so that it can be tested and paused.
    #[must_use]
    pub fn is_configured(self) -> bool {
        !matches!(self, HealthState::Missing | HealthState::NotUsed)
    }

    /// Whether something is wrong that nobody intended.
    #[must_use]
    pub fn is_down(self) -> bool {
        matches!(
            self,
            HealthState::Unavailable | HealthState::Failing | HealthState::Missing
        )
    }
}

/// The health of one connection.
#[derive(Clone, Debug)]
pub struct Health {
    /// Which of the tenant's connections this is about.
    pub id: ConnectionId,
    /// The connector, such as `odoo`. Empty if the connection has none.
    pub kind: String,
    /// Derived from what the background work has recorded.
    pub state: HealthState,
    /// Since when the connection has had that state, if known.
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

impl Health {
    /// The health of a connection of which only the state and the backlog are known.
    #[must_use]
    pub fn new(id: ConnectionId, state: HealthState, backlog: Option<i64>) -> Health {
        Health {
            id,
            kind: String::new(),
            state,
            since: None,
            backlog,
            error: None,
            next_attempt_at: None,
            synced_at: None,
        }
    }
}

/// The health of a tenant's connections, in the sequence in which the desk shows them: the ERP, the
/// imports from shops, the updates to shops, the stock syncs, and the mail server.
pub fn of_tenant(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<Health>, DbError> {
    let connections = connection::all(db, tenant_id)?;
    let shops = shop::of_tenant(db, tenant_id)?;

    let erp = of_destination(db, tenant_id, Destination::Erp, &connections)?;
    let is_erp_paused = erp.state == HealthState::Paused;
    let mut all = vec![erp];

    for shop in &shops {
        all.push(of_import(db, shop)?);
    }

    for destination in connection::listed_destinations(&connections) {
        if destination.is_shop() {
            all.push(of_destination(db, tenant_id, destination, &connections)?);
        }
    }

    for sync in stock_syncs::of_tenant(db, tenant_id)? {
        let is_shop_paused = shops
            .iter()
            .any(|shop| shop.channel == sync.channel && shop.paused_at.is_some());
        all.push(of_stock_sync(sync, is_erp_paused || is_shop_paused));
    }

    let mail = of_destination(db, tenant_id, Destination::Mail, &connections)?;
    all.push(mail);
    Ok(all)
}

/// The health of the deliveries to one destination, whether or not the tenant has a connection to
/// it. `connections` are all connections of the tenant.
fn of_destination(
    db: &mut Db,
    tenant_id: &TenantId,
    destination: Destination,
    connections: &[Connection],
) -> Result<Health, DbError> {
    let id = ConnectionId::Outgoing(destination);
    let backlog = outbox::count_pending(db, tenant_id, destination)?;
    let configured = connections
        .iter()
        .find(|connection| connection.destination == destination);

    // A destination without a connection is a problem only if messages wait for it.
    let Some(connection) = configured else {
        if backlog == 0 {
            return Ok(Health::new(id, HealthState::NotUsed, Some(backlog)));
        }
        return Ok(Health {
            since: outbox::oldest_pending(db, tenant_id, destination)?,
            ..Health::new(id, HealthState::Missing, Some(backlog))
        });
    };

    // An operator has said that nothing is to be sent to this destination.
    if connection.kind == NO_ERP {
        return Ok(Health::new(id, HealthState::NotUsed, Some(backlog)));
    }

    let health = of_connection(connection, backlog);
    if health.state == HealthState::Healthy
        && let Some(failing) = outbox::failing::find(db, tenant_id, destination)?
    {
        return Ok(Health {
            state: HealthState::Failing,
            since: Some(failing.since),
            error: Some((failing.reason, None)),
            ..health
        });
    }

    let is_checked = destination == Destination::Erp && connectors::is_checked(connection);
    if is_checked && health.state == HealthState::Healthy {
        let now = db.now()?;
        if let Some(since) = queue::behind_since(db, tenant_id, now)? {
            return Ok(Health {
                state: HealthState::Behind,
                since: Some(since),
                ..health
            });
        }
    }
    Ok(health)
}

/// The health of a configured connection. An operator's pause takes precedence over an open
/// circuit, and an open circuit over a failing poll.
fn of_connection(connection: &Connection, backlog: i64) -> Health {
    let last_error = connection.last_error.clone();
    let healthy = Health {
        id: ConnectionId::Outgoing(connection.destination),
        kind: connection.kind.clone(),
        state: HealthState::Healthy,
        since: Some(connection.updated_at),
        backlog: Some(backlog),
        // The last error is still shown when the connection has recovered from it.
        error: last_error.map(|error| (error, connection.last_error_at)),
        next_attempt_at: None,
        synced_at: None,
    };

    if let Some(paused_at) = connection.paused_at {
        return Health {
            state: HealthState::Paused,
            since: Some(paused_at),
            ..healthy
        };
    }

    // `paused_until` and `pause_reason` belong to the circuit breaker, not to an operator's pause.
    if let Some(circuit_open_until) = connection.paused_until {
        let reason = connection.pause_reason.clone();
        return Health {
            state: HealthState::Unavailable,
            since: connection.circuit_open_since,
            error: reason.map(|reason| (reason, connection.last_error_at)),
            next_attempt_at: Some(circuit_open_until),
            ..healthy
        };
    }

    if let Some(poll_error) = &connection.poll_error
        && outage::is_down(connection.poll_failures)
    {
        return Health {
            state: HealthState::Failing,
            since: connection.polled_until,
            error: Some((poll_error.clone(), None)),
            ..healthy
        };
    }

    healthy
}

/// The health of the import of a shop's orders. The import fails if the shop's webhooks fail, if
/// its poll keeps failing, or if its start date is far ahead.
fn of_import(db: &mut Db, shop: &Shop) -> Result<Health, DbError> {
    let is_poll_down = outage::is_down(shop.poll_failures);
    let errors = || {
        shop.errors()
            .filter(|(intake, ..)| *intake == Intake::Webhook || is_poll_down)
    };
    let skipping = skipped_orders(shop, db.now()?);
    let mut messages: Vec<&str> = errors().map(|(_, message, _)| message).collect();
    messages.extend(skipping.as_deref());
    let failing_since = errors().map(|(_, _, since)| since).min();

    let (state, since) = if shop.paused_at.is_some() {
        (HealthState::Paused, shop.paused_at)
    } else if !messages.is_empty() {
        (HealthState::Failing, failing_since)
    } else {
        (HealthState::Healthy, None)
    };

    let error = if messages.is_empty() {
        None
    } else {
        Some((messages.join(" "), None))
    };

    let id = ConnectionId::Import(shop.channel.clone());
    let backlog = events::count_pending(db, shop)?;
    Ok(Health {
        kind: shop.kind.clone(),
        since,
        error,
        ..Health::new(id, state, Some(backlog))
    })
}

/// Why a shop's orders are skipped, if its start date is further ahead than can be set today.
fn skipped_orders(shop: &Shop, now: Timestamp) -> Option<String> {
    let first_day = connectors::shop(&shop.kind)?
        .first_day(&shop.settings)
        .ok()??;
    let today = time_zone::day(shop.zone_of_first_day(), now);

    (first_day > today + Days::new(MAX_DAYS_AHEAD)).then(|| {
        format!(
            "Every order is skipped until the import start date, {first_day}. To change that date, \
             rerun 'shop connect' or 'shop set' with --from."
        )
    })
}

/// The health of a stock sync. The sync's own pause takes precedence over a pause of its ERP or its
/// shop, and either pause over an error.
fn of_stock_sync(sync: StockSync, is_erp_or_shop_paused: bool) -> Health {
    let id = ConnectionId::Stock(sync.channel);
    let healthy = Health {
        synced_at: sync.synced_at,
        ..Health::new(id, HealthState::Healthy, None)
    };
    let error = sync.error.map(|message| (message, None));

    if let Some(paused_at) = sync.paused_at {
        return Health {
            state: HealthState::Paused,
            since: Some(paused_at),
            error,
            ..healthy
        };
    }

    // An earlier error is not shown, because the sync cannot work anyway until that pause ends.
    if is_erp_or_shop_paused {
        return Health {
            state: HealthState::Waiting,
            ..healthy
        };
    }

    if error.is_some() && outage::is_down(sync.failures) {
        // The sync has failed since its last complete round, or since it was enabled if that is
        // later.
        let failing_since = sync.synced_at.max(Some(sync.enabled_at));
        return Health {
            state: HealthState::Failing,
            since: failing_since,
            error,
            ..healthy
        };
    }

    healthy
}
