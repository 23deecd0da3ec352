//! `order-service relay`: a process that runs the relay, the inbox and ERP sync, and serves only
//! its metrics and probes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use actix_web::dev::Server;
use actix_web::web;
use futures_util::FutureExt;
use futures_util::future::join;
use order_service::api::Readiness;
use order_service::config::Config;
use order_service::connections::shop::Missed;
use order_service::db::{Pools, RelayLock};
use order_service::outbox::relay::Relay;
use tokio::sync::oneshot;

use super::background::{self, ShutdownLimits};
use super::{StartError, metrics_of, new_relay, prepare_if_backup, servers};

/// The standalone relay, ready to run. On SQLite it competes with the serving process for the write
/// lock.
#[allow(
    missing_debug_implementations,
    reason = "servers of actix have no Debug"
)]
pub struct StandaloneRelay {
    relay: Arc<Relay>,
    metrics_server: Option<Server>,
    metrics_address: Option<SocketAddr>,
    config: Config,
    pools: Pools,
    _lock: Option<RelayLock>,
}

impl StandaloneRelay {
    /// Builds the relay and binds the metrics address. The database must be migrated.
    ///
    /// # Errors
    /// [`StartError::Bind`] if the address is in use: each process on a host needs its own.
    pub fn build(config: Config) -> Result<StandaloneRelay, StartError> {
        prepare_if_backup(&config)?;
        let pools = Pools::single(&config.database, config.pool_timeout)?;
        let lock = RelayLock::take(&config.database)?;
        let metrics = web::Data::new(metrics_of(&pools));
        let relay = new_relay(&config, &pools, &metrics);

        let readiness = Arc::new(Readiness::new(&config, &pools));
        let (metrics_server, metrics_address) =
            servers::metrics(&config, metrics, readiness)?.unzip();

        Ok(StandaloneRelay {
            relay,
            metrics_server,
            metrics_address,
            config,
            pools,
            _lock: lock,
        })
    }

    /// The bound address of the metrics endpoint, if enabled.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// Runs until SIGTERM or SIGINT, then drains the attempts in flight.
    pub async fn run(self) -> io::Result<()> {
        let loops = crate::feature_loops(&self.config, &self.pools, &self.relay);

        let (signal, signalled) = oneshot::channel::<()>();
        let stop = background::stop_signal().inspect(|_| drop(signal));

        // No port is closed during this shutdown, so the attempts may take all of its time.
        let limits = ShutdownLimits {
            attempts: self.config.drain,
            total: self.config.drain,
        };
        let work = background::run(stop, self.metrics_server, Some(self.relay), limits, loops);

        // Another relay must repeat the shop polls that shutdown interrupts. They are rescheduled
        // before the drain as well as after it, because Docker may kill the process in between.
        let reschedule_polls = async || Missed::default().write_all(&self.pools.writes).await;
        let reschedule_at_signal = signalled.then(|_| reschedule_polls());

        // The watch ends only if the SQLite file has been deleted or replaced.
        let result = tokio::select! {
            (result, ()) = join(work, reschedule_at_signal) => result,
            error = self.pools.watch() => Err(error),
        };

        reschedule_polls().await;
        result
    }
}
