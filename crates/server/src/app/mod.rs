//! Assembles the service, for production and tests alike: opens the database, binds the addresses,
//! and runs until shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_cors::Cors;
use actix_web::dev::{Server, ServerHandle};
use actix_web::middleware::from_fn;
use actix_web::{HttpResponse, HttpServer, web};
use futures_util::FutureExt;
use futures_util::future::try_join;
use order_service::access::api_key::{KeyError, last_use, session};
use order_service::api::http::{limits, trace};
use order_service::api::{self, AppState, Readiness};
use order_service::config::{self, Config, CorsOrigins};
use order_service::connections::connectors::Gateways;
use order_service::db::{self, Db, MigrateError, OpenError, Pools, Usage};
use order_service::outbox::relay::Relay;
use order_service::telemetry::metrics::{Metrics, PoolConnections, Role};
use tokio::sync::oneshot;

use crate::demo::{self, DemoKeys};

pub(crate) mod background;
mod database;
mod standalone_relay;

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
        let state = web::Data::new(AppState::open(config)?);
        prepare_schema(&state.config, migrate)?;
        if !state.config.key_sign_in {
            end_sessions_of_keys(&state.config)?;
        }

        let metrics = web::Data::new(metrics_of(&state.pools));
        metrics.add_role(Role::Api);
        let relay = state.config.relay.then(|| {
            metrics.add_role(Role::Relay);
            let pool = state.pools.background.clone();
            Arc::new(Relay::new(
                &state.config,
                pool,
                metrics.clone().into_inner(),
            ))
        });
        let (server, address) = serve(state.config.bind, state.clone(), metrics.clone())?;
        let (metrics_server, metrics_address) = state
            .config
            .metrics_bind
            .map(|bind| serve_metrics(bind, metrics.clone(), Arc::clone(&state.readiness)))
            .transpose()?
            .unzip();
        // Last, because the keys would never be shown if a later step failed.
        let demo = if state.config.demo_enabled() {
            demo::create(&mut Db::open(&state.config.database)?)?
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

    /// Serves until SIGTERM, SIGINT or a stop through the handle, then shuts down gracefully.
    pub async fn run(self) -> io::Result<()> {
        // With a relay, this process's inbox schedules these polls itself.
        if self.relay.is_none() {
            self.state.missed.write_all(&self.state.pools.writes).await;
        }
        let mut tasks = crate::api_loops(&self.state, &self.metrics);
        if let Some(relay) = &self.relay {
            tasks.extend(crate::feature_loops(
                &self.state.config,
                &self.state.pools,
                relay,
            ));
        }
        let drain = self.state.config.drain;
        let (requests_end, requests_ended) = oneshot::channel::<()>();
        let server = self.server.handle();
        let requests = self.server.inspect(|_| drop(requests_end));
        // Signals are handled only here. A server with its own handler could miss an early signal,
        // and keep running without its relay.
        let stop_requests = |()| {
            drop(server.stop(true));
            self.state.watch.stop();
        };
        // The port closes at the signal, so requests and delivery attempts drain concurrently.
        let stop = async {
            tokio::select! {
                signal = background::stop_signal() => signal.map(stop_requests),
                _ = requests_ended => Ok(()),
            }
        };
        let work = background::run(
            stop,
            self.metrics_server,
            self.relay,
            drain.min(RELAY_DRAIN),
            drain,
            tasks,
        );
        let result = tokio::select! {
            result = try_join(work, requests) => result.map(drop),
            error = self.state.pools.watch() => Err(error),
        };
        // A frozen database must not delay the exit.
        let used_keys =
            tokio::time::timeout(self.state.config.pool_timeout, write_used_keys(&self.state));
        // During a rolling deploy of a new secret, this process may have rejected webhooks after
        // the new one polled the shop.
        if let (Ok(Err(error)), ()) = tokio::join!(
            used_keys,
            self.state.missed.write_all(&self.state.pools.writes)
        ) {
            log::warn!(error:%; "cannot store when API keys were last used");
        }
        result
    }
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

/// The gateways to ERPs and shops, with this process's secrets.
pub(crate) fn gateways(config: &Config) -> Gateways {
    Gateways::new(
        config.secrets.clone(),
        config.erp_timeout,
        config.erp_allow_private,
    )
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

pub(crate) async fn schedule_missed_polls(state: web::Data<AppState>) {
    order_service::background::every("missed webhooks", MISSED_TICK, async || {
        state.missed.write(&state.pools.writes).await
    })
    .await;
}

async fn write_used_keys(state: &AppState) -> Result<(), db::DbError> {
    let used = state.used_keys.take();
    if used.is_empty() {
        return Ok(());
    }
    state
        .pools
        .writes
        .run(move |db| last_use::write(db, &used))
        .await
        .map(drop)
}

/// Open connections of the API. The systemd unit allows enough file descriptors for them.
const MAX_CONNECTIONS: usize = 10_000;

/// How long a new connection may take to send the head of its first request.
const REQUEST_HEAD_TIMEOUT: Duration = Duration::from_secs(30);

fn serve(
    bind: SocketAddr,
    state: web::Data<AppState>,
    metrics: web::Data<Metrics>,
) -> Result<(Server, SocketAddr), StartError> {
    let workers = config::cores();
    let drain = state.config.drain;
    let keep_alive = state.config.keep_alive;
    let gateways = web::Data::new(gateways(&state.config));
    let identity_provider = web::Data::new(desk::Provider::of(&state.config));
    let app = move || {
        actix_web::App::new()
            .app_data(state.clone())
            .app_data(metrics.clone())
            .app_data(gateways.clone())
            .app_data(identity_provider.clone())
            .wrap(from_fn(limits::limit_response_memory))
            .wrap(from_fn(trace::middleware))
            .configure(|service| crate::routes(service, cors(&state.config.cors_origins)))
    };
    let server = HttpServer::new(app)
        .workers(workers)
        .max_connections(MAX_CONNECTIONS / workers)
        .client_request_timeout(REQUEST_HEAD_TIMEOUT)
        .keep_alive(keep_alive)
        .tcp_nodelay(true)
        .shutdown_timeout(whole_seconds(drain))
        .disable_signals()
        .bind(bind)
        .map_err(|error| StartError::Bind {
            setting: "ORDERS_BIND",
            address: bind,
            error,
        })?;
    let address = server.addrs()[0];
    Ok((server.run(), address))
}

/// Rounds up, because actix takes the shutdown timeout in whole seconds.
fn whole_seconds(drain: Duration) -> u64 {
    drain.as_secs() + u64::from(drain.subsec_nanos() > 0)
}

/// Serves `/metrics` and the probes.
fn serve_metrics(
    bind: SocketAddr,
    metrics: web::Data<Metrics>,
    readiness: Arc<Readiness>,
) -> Result<(Server, SocketAddr), StartError> {
    let app = move || {
        actix_web::App::new()
            .app_data(metrics.clone())
            .route("/metrics", web::get().to(metrics_page))
            .configure(|config| api::configure_probes(config, Arc::clone(&readiness).into()))
    };
    let server = HttpServer::new(app)
        .workers(1)
        .disable_signals()
        .bind(bind)
        .map_err(|error| StartError::Bind {
            setting: "ORDERS_METRICS_BIND",
            address: bind,
            error,
        })?;
    let address = server.addrs()[0];
    Ok((server.run(), address))
}

async fn metrics_page(metrics: web::Data<Metrics>) -> HttpResponse {
    HttpResponse::Ok()
        .content_type(Metrics::CONTENT_TYPE)
        .body(metrics.render())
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

/// Allows and exposes the headers of the OpenAPI spec. Credentials are not allowed: every request
/// carries its API key.
fn cors(origins: &CorsOrigins) -> Cors {
    let cors = Cors::default()
        .allowed_methods(["GET", "HEAD", "POST", "PUT"])
        .allowed_headers([
            "authorization",
            "content-type",
            "idempotency-key",
            "if-match",
            "if-none-match",
            "prefer",
            "traceparent",
            "tracestate",
        ])
        .expose_headers([
            "etag",
            "idempotency-expires",
            "idempotency-key",
            "idempotent-replayed",
            "location",
            "preference-applied",
            "retry-after",
            "x-trace-id",
        ])
        .max_age(3600);
    match origins {
        CorsOrigins::Any => cors.allow_any_origin().send_wildcard(),
        CorsOrigins::These(origins) => origins
            .iter()
            .fold(cors, |cors, origin| cors.allowed_origin(origin)),
    }
}
