//! The `order-service` program, which assembles the core library and its features.
//!
//! This file lists every route and background loop. [`app`] opens the database, binds the ports and
//! keeps the routes, the loops and the relay running until shutdown.

use std::process::ExitCode;
use std::rc::Rc;

use actix_cors::Cors;
use actix_web::web::{self, Data, ServiceConfig};
use books::checks::Checker;
use books::statement::refresh;
use inbox::Inbox;
use notify::Notifier;
use order_service::api::{self, AppState};
use order_service::commands::Service;
use order_service::config::Config;
use order_service::db::Pools;
use order_service::outbox::relay::Relay;
use order_service::telemetry::metrics::Metrics;
use stock_sync::StockSyncer;

use crate::app::background::{Task, task};
use crate::cleaner::Cleaner;
pub use crate::cli::docs::Page;

pub mod app;
pub mod cleaner;
mod cli;
pub mod connectors;
pub mod demo;
pub mod erasure;
pub mod gauges;
mod restore;
pub mod shop_removal;
mod write_probe;

/// Runs the subcommand that the arguments of the process name, such as `serve`.
pub fn main(manual: &[Page]) -> ExitCode {
    connectors::register();
    cli::arguments::main(manual)
}

/// Mounts every route: the desk under `/desk`, and the API with its documentation.
fn routes(service: &mut ServiceConfig, cors: Cors) {
    desk::configure(service);

    // CORS covers only the API. The desk authenticates by cookie, so it must stay same-origin.
    service.service(web::scope("").wrap(cors).configure(api::configure));
}

/// The loop of each feature. They run in every process that has a relay.
fn feature_loops(config: &Config, pools: &Pools, relay: &Relay) -> Vec<Task> {
    let service = Service::for_workers(config, pools);
    let inbox = Inbox::new(config, pools, service.clone());
    let checks = Rc::new(Checker::new(config, pools, service.clone()).beside(relay));
    let stopped_checks = Rc::clone(&checks);
    let stock_sync = StockSyncer::new(config, pools, service);

    vec![
        task("the inbox", inbox.run()),
        task("ERP sync", async move { checks.run().await })
            .with_cleanup(async move { stopped_checks.release_leases().await }),
        task("the statement", refresh::run(pools.for_background())),
        task("stock sync", stock_sync.run()),
        task("the notifier", Notifier::new(config, pools).run()),
    ]
}

/// The loops of a process that serves the API.
fn api_loops(state: &Data<AppState>, metrics: &Data<Metrics>) -> Vec<Task> {
    let (config, pools) = (&state.config, &state.pools);
    let metrics = metrics.clone().into_inner();

    let watcher = state.watch.clone().run(pools.reads.clone());
    let missed_webhooks = app::schedule_missed_polls(state.clone());
    let mut loops = vec![
        task("the operation watcher", watcher),
        task("housekeeping", app::housekeeping(state.clone())),
        task("the scheduler for missed webhooks", missed_webhooks),
    ];

    if let Some(interval) = config.cleaner_interval {
        let cleaner = Cleaner::new(pools.background.clone());
        loops.push(task("the cleaner", cleaner.run(interval, metrics.clone())));
    }
    if config.metrics_bind.is_some() {
        let Pools { reads, writes, .. } = pools.for_background();
        let probe = write_probe::run(writes, metrics.clone());
        loops.push(task("the write probe", probe));
        loops.push(task("the collector", gauges::run(reads, metrics)));
    }
    loops
}
