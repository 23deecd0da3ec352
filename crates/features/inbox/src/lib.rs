//! The inbox: turns a shop's webhook events into commands.
//!
//! ```text
//! webhook ─┐                                        ┌─► Service::submit (derived keys)
//!          ├─► inbox_events ─► staleness ─► plan ───┤
//! poll ────┘                  (shop_orders)         └─► issues
//! ```
//!
//! Events aren't leased. Each command's idempotency key is *derived* from the shop's order ID, so
//! if a process dies or two processes work on the same event, the repeated commands take effect
//! only once. Each command locks its event, and so does the one process that completes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use connector::http::Client;
use connector::shop::{
    ApiAccess, ShippedStatuses, ShopApi, ShopConnector, ShopError, ShopErrorKind,
};
use futures_util::future::join_all;
use order_service::access::api_key::{self, Scope, internal};
use order_service::background;
use order_service::commands::Service;
use order_service::config::{Config, Secrets};
use order_service::connections::connectors;
use order_service::connections::shop::events::{self, Event, Source};
use order_service::connections::shop::{self, Shop};
use order_service::db::{Db, DbError, LOCK_WAIT, Pools, Timestamp};
use order_service::id::ClientId;
use order_service::issues::shipped_from_shop::Occasion;
use order_service::issues::{self, IssueCode};
use order_service::problem::Problem;

use crate::queries::{event_queue, shop_poll};

pub mod erasure;
pub mod plan;
mod poll;
mod process;
pub mod queries;
mod restored_shop;
mod staleness;

/// How often to check for shops whose poll is due.
const POLL_TICK: Duration = Duration::from_secs(5);

/// How often to check for issues whose order has changed on our side.
const RECHECK_TICK: Duration = Duration::from_secs(10);

/// The scopes of a shop's commands.
const SCOPES: &[Scope] = &[Scope::OrdersWrite, Scope::PaymentsWrite];

/// Processes the events of all shops, and polls the shops that have an API.
pub struct Inbox {
    pools: Pools,
    service: Arc<Service>,
    apis: ShopApis,
    /// How long events and snapshots are kept.
    response_ttl: Duration,
    key_retention: Duration,
    tick: Duration,
    poll_interval: Duration,
    /// Whether webhooks may have been lost, because this process or its database was down.
    had_outage: AtomicBool,
}

impl Inbox {
    /// An inbox on this database.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools, service: Arc<Service>) -> Inbox {
        Inbox {
            pools: pools.for_background(),
            service,
            apis: ShopApis::new(config),
            response_ttl: config.response_ttl,
            key_retention: config.key_retention,
            tick: config.relay_interval,
            poll_interval: config.shop_interval,
            had_outage: AtomicBool::new(false),
        }
    }

    /// Runs until the future is dropped, which is safe at any point. A slow shop holds up no other.
    pub async fn run(self) {
        self.had_outage.store(true, Ordering::Relaxed);
        let with_events_due = async || {
            self.with_events_due()
                .await
                .map_err(|error| error.to_string())
        };
        let process = async |shop: Shop| {
            self.process_shop(&shop)
                .await
                .map_err(|problem| problem.detail)
        };
        let poll = async |shop: Shop| self.poll_shop(&shop).await;
        tokio::join!(
            background::keyed("inbox", self.tick, with_events_due, Shop::name, process),
            background::keyed(
                "shop poll",
                POLL_TICK,
                async || self.with_poll_due().await,
                Shop::name,
                poll
            ),
            background::every("issue recheck", RECHECK_TICK, async || self
                .recheck_once()
                .await),
        );
    }

    /// Processes the events that are due, of all shops.
    pub async fn process_once(&self) -> Result<(), Problem> {
        let shops = self
            .with_events_due()
            .await
            .map_err(|error| error.problem(""))?;
        join_all(shops.iter().map(|shop| self.process_shop(shop)))
            .await
            .into_iter()
            .collect()
    }

    /// Polls the shops that are due.
    pub async fn poll_once(&self) -> Result<(), DbError> {
        let shops = self.with_poll_due().await?;
        join_all(shops.iter().map(|shop| self.poll_shop(shop)))
            .await
            .into_iter()
            .collect()
    }

    /// Queues a recheck of each order that has changed here since its issues were raised.
    pub async fn recheck_once(&self) -> Result<(), DbError> {
        let changed = self.pools.reads.run(issues::changed_orders).await?;
        for key in changed {
            self.pools
                .writes
                .run(move |db| issues::recheck(db, &key))
                .await?;
        }
        Ok(())
    }

    async fn with_events_due(&self) -> Result<Vec<Shop>, DbError> {
        self.pools
            .reads
            .run(event_queue::with_events_due)
            .await
            .inspect_err(|_| self.note_outage())
    }

    async fn with_poll_due(&self) -> Result<Vec<Shop>, DbError> {
        if self.had_outage.swap(false, Ordering::Relaxed) {
            self.pools
                .writes
                .run(shop::make_polls_due)
                .await
                .inspect_err(|_| self.note_outage())?;
        }
        let interval = self.poll_interval;
        self.pools
            .reads
            .run(move |db| shop_poll::with_poll_due(db, interval))
            .await
            .inspect_err(|_| self.note_outage())
    }

    /// Shops do not retry webhooks, so all of them are polled as soon as the database is back.
    fn note_outage(&self) {
        self.had_outage.store(true, Ordering::Relaxed);
    }

    /// Runs a query about one shop.
    async fn read<T: Send + 'static>(
        &self,
        shop: &Shop,
        query: impl FnOnce(&mut Db, &Shop) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let shop = shop.clone();
        self.pools.reads.run(move |db| query(db, &shop)).await
    }

    /// Runs a write about one shop.
    async fn write<T: Send + 'static>(
        &self,
        shop: &Shop,
        work: impl FnOnce(&mut Db, &Shop) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, DbError> {
        let shop = shop.clone();
        self.pools.writes.run(move |db| work(db, &shop)).await
    }
}

/// Builds clients of shops' APIs.
pub struct ShopApis {
    client: Client,
    secrets: Secrets,
    waits_for_rate_limit: bool,
}

impl ShopApis {
    /// Uses the timeout and the address rules of ERP connections.
    #[must_use]
    pub fn new(config: &Config) -> ShopApis {
        ShopApis {
            client: config.http_client(),
            secrets: config.secrets.clone(),
            waits_for_rate_limit: false,
        }
    }

    /// For work that cannot resume where a rate limit has stopped it.
    #[must_use]
    pub fn waiting_for_rate_limits(self) -> ShopApis {
        ShopApis {
            waits_for_rate_limit: true,
            ..self
        }
    }

    /// The client of a shop that [has an API](Shop::has_api). It does not contact the shop.
    pub fn open(&self, shop: &Shop) -> Result<Box<dyn ShopApi>, ShopError> {
        let key_name = shop.api_key_name.as_deref().unwrap_or_default();
        connector_of(shop)?.api(ApiAccess {
            client: &self.client.allowing_private(shop.allow_private),
            url: shop.url.as_deref().unwrap_or_default(),
            key_name,
            key: self.secrets.get(key_name),
            settings: &shop.settings,
            waits_for_rate_limit: self.waits_for_rate_limit,
        })
    }
}

fn connector_of(shop: &Shop) -> Result<&'static dyn ShopConnector, ShopError> {
    connectors::shop(&shop.kind).ok_or_else(|| ShopError {
        kind: ShopErrorKind::Misconfigured,
        message: format!(
            "this build has no connector for shops of the kind '{}'",
            shop.kind
        ),
    })
}

/// Inserts or replaces a shop, and issues a new API key if it has no valid one. After a new key or
/// new settings, its orders with open issues are evaluated again, and after new settings those that
/// wait for their payment too. Saving a removed shop connects it again.
pub fn save_shop(db: &mut Db, mut shop: Shop) -> Result<(), DbError> {
    let was_removed = shop.removed_at.take().is_some();
    let needs_key = api_key::find_valid(db, &shop.key_hash)?.is_none();
    if needs_key {
        shop.key_hash =
            internal::issue(db, &shop.tenant_id, &ClientId::from(&shop.channel), SCOPES)?;
    }
    let settings_changed = shop::find_including_removed(db, &shop.tenant_id, &shop.channel)?
        .is_some_and(|old| old.settings != shop.settings);
    let mut waiting = Vec::new();
    if settings_changed {
        shop.reading_changed_at = Some(db.now()?);
        waiting = shop_poll::awaiting_payment(db, &shop)?;
    }

    // Such an order has no issue, so its snapshot may have expired.
    let source = if shop.has_api() {
        Source::Fetch
    } else {
        Source::Recheck
    };
    let mut rechecks: Vec<_> = waiting.into_iter().map(|id| (id, source)).collect();

    // The first batch saves the shop, and has room for all rechecks unless there are thousands.
    let mut is_saved = false;
    db.repeat_in_batches(|db| {
        if !is_saved {
            shop::replace(db, &shop)?;
            if let Some(connector) = connectors::shop(&shop.kind) {
                issues::other_site::follow_address(db, &shop, connector)?;
            }
            if was_removed {
                shop::removal::restore_notifications(db, &shop)?;
            }
            if needs_key || settings_changed {
                let with_issue = issues::orders_with(db, &shop, IssueCode::ALL, i64::MAX)?;
                rechecks.splice(..0, with_issue.into_iter().map(|id| (id, Source::Recheck)));
            }
            is_saved = true;
        }

        if let Some((order_id, source)) = rechecks.pop() {
            events::enqueue(db, &shop.order_key(&order_id), source, String::new())?;
        }
        Ok(!rechecks.is_empty())
    })?;

    if settings_changed {
        process::end_issues_of_read_fields(db, &shop)?;

        let occasion = Occasion {
            is_due: ShippedStatuses::read(&shop.settings).is_known(),
            has_changed: true,
        };
        db.transaction(LOCK_WAIT, |db| {
            issues::shipped_from_shop::ask(db, &shop, occasion)
        })?;
    }
    Ok(())
}

/// The poll cursor from which a shop lists the orders of these events again. The shop's own cursor
/// may have passed them, and they would be skipped for good once the events are discarded.
#[must_use]
pub fn cursor_before(shop: &Shop, events: &[Event]) -> Timestamp {
    let changed_at = |event: &Event| {
        let connector = connectors::shop(&shop.kind)?;
        let snapshot = connector.snapshot(&event.body, &shop.channel, &shop.settings);
        snapshot.ok()?.modified_at
    };

    events
        .iter()
        .map(|event| changed_at(event).unwrap_or(event.received_at))
        .fold(shop.seen_until, Timestamp::min)
}
