//! A process that brings orders to the ERP and serves nothing but its metrics, as [`App`](super::App) is one that serves.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use actix_web::dev::Server;
use actix_web::web;
use futures_util::FutureExt;
use futures_util::future::join;
use tokio::sync::oneshot;

use super::{Chore, StartError, background, metrics_of, serve_metrics};
use crate::config::Config;
use crate::db::Pools;
use crate::erp_sync::ErpPoller;
use crate::inbox::Inbox;
use crate::outbox::Relay;
use crate::shop::Missed;

/// The relay alone, ready to run. On SQLite it works beside the serving process, and waits for its writes.
#[allow(missing_debug_implementations, reason = "servers of actix have no Debug")]
pub struct RelayAlone {
    relay: Arc<Relay>,
    inbox: Inbox,
    metrics_server: Option<Server>,
    metrics_address: Option<SocketAddr>,
    config: Config,
    pools: Pools,
}

impl RelayAlone {
    /// Prepares the relay and binds the address of the metrics. The database must be up to date.
    ///
    /// # Errors
    /// [`StartError::Bind`], displayed as one line. Two processes of one host need two addresses.
    pub fn build(config: Config) -> Result<RelayAlone, StartError> {
        let pools = Pools::single(&config.database, config.pool_timeout)?;
        let metrics = web::Data::new(metrics_of(&pools));
        let inbox = Inbox::new(&config, &pools);
        let relay = Arc::new(Relay::new(&config, pools.background.clone(), metrics.clone().into_inner()));
        let (metrics_server, metrics_address) =
            config.metrics_bind.map(|bind| serve_metrics(bind, metrics)).transpose()?.unzip();
        Ok(RelayAlone { relay, inbox, metrics_server, metrics_address, config, pools })
    }

    /// The address of the metrics, where they are on.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// Brings orders to the ERP until SIGTERM or SIGINT; attempts under way end first.
    pub async fn run(self) -> io::Result<()> {
        let relay = (Some(self.relay), self.config.drain, self.config.drain);
        let chores: Vec<Chore> = vec![
            ("the inbox", Box::pin(self.inbox.run())),
            ("ERP sync", Box::pin(ErpPoller::new(&self.config, &self.pools).run())),
        ];
        // Another relay is to repeat the looks that a stop cuts off. Not only after the drain: Docker kills a process before its end.
        let hand_over = async || Missed::default().write_all(&self.pools.writes).await;
        let (stops, stopped) = oneshot::channel::<()>();
        let stop = background::stop_signal().inspect(|_| drop(stops));
        let work = background::run(stop, self.metrics_server, relay, chores);
        let result = tokio::select! {
            (result, ()) = join(work, stopped.then(|_| hand_over())) => result,
            error = self.pools.watch() => Err(error),
        };
        hand_over().await;
        result
    }
}
