//! How the subcommands reach an ERP, a shop or a mail server without a running service.

use std::sync::Arc;

use connector::Failure;
use connector::erp::Gateway;
use inbox::ShopApis;
use order_service::config::Config;
use order_service::connections::connection::{Connection, Destination, NO_ERP};
use order_service::connections::connectors::Gateways;
use order_service::connections::shop::Shop;
use order_service::db::{self, Pool};
use order_service::id::TenantId;
use order_service::issues::{Issue, of_connection};
use order_service::outbox::Queue;
use order_service::outbox::relay::{Relay, ToShop};
use order_service::telemetry::metrics::{Metrics, PoolConnections};
use receiver_test::{OrderTemplate, ReceiverTest};
use smtp::Mailers;

/// Delivers the messages of one queue until none is due.
pub(super) async fn deliver(
    config: &Config,
    tenant_id: &TenantId,
    destination: Destination,
) -> Result<(), db::DbError> {
    let pool = Pool::single(&config.database, config.pool_timeout);
    let metrics = Arc::new(Metrics::new(PoolConnections::default));
    let relay = Arc::new(Relay::new(config, pool, metrics));

    let queue = Queue {
        tenant_id: tenant_id.clone(),
        destination,
    };
    relay.serve_with_gaps(&queue).await
}

/// The options that an operator still has to choose for a connection, one line each.
///
/// # Errors
/// The remote system could not be queried.
pub(super) async fn choices(
    config: &Config,
    connection: &Connection,
) -> Result<Vec<String>, Failure> {
    match connection.destination {
        Destination::Erp | Destination::Refunds => gateway(config, connection)?.choices().await,
        Destination::Mail | Destination::Shop(_) => Ok(Vec::new()),
    }
}

/// Like [`choices`], for one shop of an ERP connection. `shop check` says why a shop's API can't be
/// opened.
///
/// # Errors
/// The ERP or the shop could not be queried.
pub(super) async fn choices_for_shop(
    config: &Config,
    erp: &Connection,
    shop: &Shop,
) -> Result<Vec<String>, Failure> {
    match ShopApis::new(config).open(shop) {
        Ok(api) if shop.has_api() => {
            let gateway = gateway(config, erp)?;
            gateway.choices_for_shop(&*api, &shop.channel).await
        }
        _ => Ok(Vec::new()),
    }
}

/// The warning that an ERP connection's API key expires soon, if the ERP says so.
pub(super) async fn key_warning(
    config: &Config,
    connection: &Connection,
    now: db::Timestamp,
) -> Option<Issue> {
    if connection.destination != Destination::Erp {
        return None;
    }

    let expires_at = gateway(config, connection).ok()?.key_expires_at(now).await;
    of_connection::key_warning(expires_at.ok()?, now)
}

/// Opens the gateway of an ERP connection.
///
/// # Errors
/// The connection is misconfigured.
pub(super) fn gateway(
    config: &Config,
    connection: &Connection,
) -> Result<Box<dyn Gateway>, Failure> {
    Gateways::new(config).open(connection)
}

/// Prepares `erp test` for the receiver of a connection.
///
/// # Errors
/// The connection is no webhook, or is misconfigured.
pub(super) fn receiver_test(
    config: &Config,
    connection: &Connection,
    own_order: Option<OrderTemplate>,
    now: db::Timestamp,
) -> Result<ReceiverTest, Failure> {
    let gateways = Gateways::new(config);
    let settings = connection.into();

    // Every UUID has the same version bits, so the two halves are mixed.
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    let access = gateways.access_for(settings);
    ReceiverTest::open(settings, access, own_order, high ^ low, now)
}

/// Validates a connection before it is saved, without contacting the remote system.
pub(super) fn check_connection(config: &Config, wanted: &Connection) -> Result<(), Failure> {
    match wanted.destination {
        Destination::Erp | Destination::Refunds => gateway(config, wanted).map(drop),
        Destination::Mail => mailers(config).open(wanted).map(drop),
        Destination::Shop(_) if wanted.kind == NO_ERP => Ok(()),
        Destination::Shop(_) => ToShop::open(&Gateways::new(config), wanted).map(drop),
    }
}

fn mailers(config: &Config) -> Mailers {
    Mailers::new(config.secrets.clone(), config.erp_allow_private)
}
