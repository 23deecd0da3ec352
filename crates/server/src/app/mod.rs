//! Assembles the service, for production and tests alike. [`App::build`] opens the database and
//! binds the addresses, and [`App::run`] runs until shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::{Server, ServerHandle};
use actix_web::web;
use futures_util::FutureExt;
use futures_util::future::try_join;
use order_service::access::api_key::{KeyError, last_use, session};
use order_service::api::AppState;
use order_service::config::Config;
use order_service::db::{self, Db, MigrateError, OpenError, Pools, Usage};
use order_service::outbox::relay::Relay;
use order_service::telemetry::metrics::{Metrics, PoolConnections, Role};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::demo::{self, DemoKeys};
use crate::restore;

pub(crate) mod background;
mod database;
mod servers;
mod standalone_relay;

use background::{ShutdownLimits, Task};
pub use database::{migrate, migrate_unless_served, prepare_schema, wait_for_database};
pub use standalone_relay::StandaloneRelay;

/// How long shutdown waits for delivery attempts after the port is closed. It is short, so that a
/// hung ERP does not prolong the downtime, but above the connect timeout of seven seconds, after
/// which an attempt is known not to have been sent.
const RELAY_DRAIN: Duration = Duration::from_millis(7_500);

/// Why the service did not start. Each displays as one line that says what to change.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The database cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The migrations failed.
    #[error(transparent)]
    Migrate(#[from] MigrateError),
    /// The database is a backup, and couldn't be prepared for use.
    #[error("the database is a backup, and preparing it has failed: {0}")]
    Backup(#[source] db::DbError),
    /// The demo tenant cannot be created.
    #[error("ORDERS_DEMO: {0}")]
    Demo(#[from] KeyError),
    /// An address cannot be bound.
    #[error("{setting}: cannot listen on {address}: {error}")]
    Bind {
        /// The setting that holds the address.
        setting: &'static str,
        /// Where the service was to listen.
        address: SocketAddr,
        /// The operating system's error.
        error: io::Error,
    },
}

/// The service, ready to run: its database is open and its addresses are bound.
#[allow(
    missing_debug_implementations,
    reason = "servers of actix have no Debug"
)]
pub struct App {
    server: Server,
    metrics_server: Option<Server>,
    address: SocketAddr,
    metrics_address: Option<SocketAddr>,
    demo: Option<DemoKeys>,
    state: web::Data<AppState>,
    relay: Option<Arc<Relay>>,
    metrics: web::Data<Metrics>,
}

impl App {
    /// Opens and migrates the database, binds the addresses, and creates the demo tenant if
    /// enabled.
    pub fn build(config: Config) -> Result<App, StartError> {
        db::refuse_foreign(&config.database)?;
        let state = web::Data::new(AppState::open(config)?);
        let config = &state.config;

        prepare_schema(config, migrate)?;
        prepare_if_backup(config)?;
        if !config.key_sign_in {
            end_sessions_of_keys(config)?;
        }

        let metrics = web::Data::new(metrics_of(&state.pools));
        metrics.add_role(Role::Api);

        // Without a relay of its own, this process leaves its messages to `order-service relay`.
        let relay = config
            .relay
            .then(|| new_relay(config, &state.pools, &metrics));

        let (server, address) = servers::api(state.clone(), metrics.clone())?;
        let (metrics_server, metrics_address) =
            servers::metrics(config, metrics.clone(), Arc::clone(&state.readiness))?.unzip();

        // The demo comes last, because its keys would never be shown if a later step failed.
        let demo = if config.demo_enabled() {
            demo::create(&mut Db::open(&config.database)?)?
        } else {
            None
        };

        Ok(App {
            server,
            metrics_server,
            address,
            metrics_address,
            demo,
            state,
            relay,
            metrics,
        })
    }

    /// Serves until SIGTERM, SIGINT or a stop through the handle, then shuts down gracefully.
    pub async fn run(self) -> io::Result<()> {
        let state = &self.state;

        // Shops are polled for the webhooks that they sent while the service was down. With a
        // relay, this process's inbox schedules these polls itself.
        if self.relay.is_none() {
            state.missed.write_all(&state.pools.writes).await;
        }

        let loops = self.loops();

        let server = self.server.handle();
        let (requests_end, requests_ended) = oneshot::channel::<()>();
        let requests = self.server.inspect(|_| drop(requests_end));

        // The port closes at the signal, so requests and delivery attempts drain concurrently.
        let stop = stop_requests_at_signal(server, state, requests_ended);
        let limits = ShutdownLimits {
            attempts: state.config.drain.min(RELAY_DRAIN),
            total: state.config.drain,
        };
        let work = background::run(stop, self.metrics_server, self.relay, limits, loops);

        // The watch ends only if the SQLite file has been deleted or replaced.
        let result = tokio::select! {
            result = try_join(work, requests) => result.map(drop),
            error = state.pools.watch() => Err(error),
        };

        write_before_exit(state).await;
        result
    }

    /// Everything that runs beside the servers and the relay.
    fn loops(&self) -> Vec<Task> {
        let state = &self.state;

        let mut loops = crate::api_loops(state, &self.metrics);
        if let Some(relay) = &self.relay {
            loops.extend(crate::feature_loops(&state.config, &state.pools, relay));
        }
        loops
    }

    /// The bound address of the API, with the actual port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The bound address of the metrics endpoint, if enabled.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// The demo tenant's API keys, if this start created them.
    #[must_use]
    pub fn demo(&self) -> Option<&DemoKeys> {
        self.demo.as_ref()
    }

    /// A handle to stop the service. `stop(true)` lets requests in flight finish.
    #[must_use]
    pub fn stop_handle(&self) -> ServerHandle {
        self.server.handle()
    }
}

/// Waits for SIGTERM or SIGINT, then closes the port and ends the long polls. Also returns if the
/// requests have ended without a signal, after a stop through [`App::stop_handle`].
///
/// Signals are handled only here. A server with its own handler could miss an early signal, and
/// keep running without its relay.
async fn stop_requests_at_signal(
    server: ServerHandle,
    state: &AppState,
    requests_ended: oneshot::Receiver<()>,
) -> io::Result<()> {
    tokio::select! {
        signal = background::stop_signal() => signal?,
        _ = requests_ended => return Ok(()),
    }

    // The call itself begins the stop. Its future would only wait for the end.
    drop(server.stop(true));
    state.watch.stop();
    Ok(())
}

/// Stores what this process has so far kept only in memory.
async fn write_before_exit(state: &AppState) {
    // A frozen database must not delay the exit.
    let used_keys = timeout(state.config.pool_timeout, write_used_keys(state));

    // During a rolling deploy of a new secret, this process may have rejected webhooks after the
    // new one polled the shop.
    let missed_webhooks = state.missed.write_all(&state.pools.writes);

    let (used_keys, ()) = tokio::join!(used_keys, missed_webhooks);
    if let Ok(Err(error)) = used_keys {
        log::warn!(error:%; "cannot store when API keys were last used");
    }
}

/// The relay of this process, which its metrics then name as one of its roles.
fn new_relay(config: &Config, pools: &Pools, metrics: &web::Data<Metrics>) -> Arc<Relay> {
    metrics.add_role(Role::Relay);

    let pool = pools.background.clone();
    Arc::new(Relay::new(config, pool, metrics.clone().into_inner()))
}

/// Prepares a backup that was put into place without `restore` or `restored`.
fn prepare_if_backup(config: &Config) -> Result<(), StartError> {
    let mut db = Db::open(&config.database)?;
    if db.is_backup().map_err(StartError::Backup)? {
        let pending = restore::prepare(&mut db).map_err(StartError::Backup)?;
        log::warn!(
            pending;
            "the database is a backup, so the outcome of its pending messages is treated as \
             unknown; repeat every 'key revoke', 'person remove' and 'erase' since it was made"
        );
    }
    Ok(())
}

/// Deletes the sessions that began with an API key, so that switching that sign-in on again revives
/// none. A database that takes no writes does not prevent the start: the desk refuses them anyway.
fn end_sessions_of_keys(config: &Config) -> Result<(), StartError> {
    let mut db = Db::open(&config.database)?;
    if let Err(error) = session::end_all_of_keys(&mut db) {
        log::warn!(error:%; "the sessions of API keys could not be deleted");
    }
    Ok(())
}

/// Once a minute: drops the rate limit state of idle clients, and stores which API keys were used.
pub(crate) async fn housekeeping(state: web::Data<AppState>) {
    let work = async || {
        state.rate_limit.forget_idle();
        state.sign_ins.forget_idle();
        write_used_keys(&state).await
    };
    order_service::background::every("housekeeping", Duration::from_mins(1), work).await;
}

/// How often polls are scheduled for shops whose webhooks were missed.
const MISSED_TICK: Duration = Duration::from_secs(1);

/// Schedules a poll of each shop from which this process has missed a webhook.
pub(crate) async fn schedule_missed_polls(state: web::Data<AppState>) {
    let work = async || state.missed.write(&state.pools.writes).await;
    order_service::background::every("missed webhooks", MISSED_TICK, work).await;
}

async fn write_used_keys(state: &AppState) -> Result<(), db::DbError> {
    let used = state.used_keys.take();
    if used.is_empty() {
        return Ok(());
    }

    let pool = &state.pools.writes;
    pool.run(move |db| last_use::write(db, &used)).await?;
    Ok(())
}

fn metrics_of(pools: &Pools) -> Metrics {
    let pools = pools.clone();
    Metrics::new(move || connections_of(pools.usage()))
}

fn connections_of(usage: Usage) -> PoolConnections {
    PoolConnections {
        idle: usage.idle,
        in_use: usage.open - usage.idle,
        max: usage.max,
    }
}
