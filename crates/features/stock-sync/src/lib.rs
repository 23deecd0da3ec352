//! Copies stock levels from the ERP to shops. See `docs/guides/stock.md` for the guarantees.
//!
//! Each sync run, called a *round* in this crate, reads four things in order: the shop's
//! quantities, the shop's new orders, the orders that the ERP doesn't account for yet, and the
//! ERP's stock levels. That way, a purchase that moves to the next stage between two reads is
//! counted twice instead of being missed. [`plan`] compares the two sides, and the differences are
//! written as deltas.
//!
//! Deltas aren't idempotent, so they don't go through the outbox. One process holds each shop's
//! lease, and nothing is ever resent. After a lost response, the next round waits for the settle
//! window and then reads everything again.
//!
//! A round can also copy [`prices`], using the same product listing and the same lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use connector::Failure;
use connector::shop::{ShopApi, ShopError};
use connector::stock::{Catalogue, Figure, Figures, Progress, Stock, claims_of};
use inbox::{Inbox, ShopApis};
use order_service::background;
use order_service::commands::Service;
use order_service::config::Config;
use order_service::connections::connection::{self, Destination};
use order_service::connections::connectors::{self, Gateways};
use order_service::connections::outage;
use order_service::connections::shop::stock_syncs::StockSync;
use order_service::connections::shop::{self, Shop};
use order_service::db::{Db, DbError, Pools, Timestamp};
use order_service::id::TenantId;
use order_service::issues::{IssueCode, ListedProduct, of_shop};
use order_service::stock::{figures, products};
use rust_decimal::Decimal;

use crate::syncs::{Ending, Lease};

mod codes;
pub mod new_products;
pub mod plan;
pub mod prices;
mod report;
pub mod syncs;
mod unexported;
mod unimported;
mod unverified;
mod write;

use plan::{StockFacts, StockPlan};
use report::Titles;
use unimported::Fetched;

/// How often to check for rounds that are due.
const TICK: Duration = Duration::from_secs(1);

/// Far longer than a round is usually leased. Two rounds at once could write a delta twice.
const LONGEST_LEASE: Duration = Duration::from_hours(1);

/// The figures that are stored in one transaction, which blocks reservations of their SKUs.
const STORED_AT_ONCE: usize = 200;

/// Why a round or a preview did not complete. The text is for operators.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// The shop's products are unknown.
    #[error("cannot read the shop's products: {0}")]
    Shop(#[from] ShopError),
    /// The ERP's figures are unknown.
    #[error("cannot read the ERP's stock: {0}")]
    Erp(#[from] Failure),
    /// The shop's latest orders are unknown.
    #[error("quantities are only lowered, because the shop's orders are not all known: {0}")]
    NotCaughtUp(String),
    /// A request that changes quantities failed.
    #[error("cannot write the shop's stock: {0}")]
    Write(ShopError),
    /// The shop confirms writes of this many products, and goes on listing their old quantities.
    #[error(
        "the shop does not show the quantities that it has confirmed ({0} in all); see the issue"
    )]
    NotConverged(usize),
    /// A preview cannot allow for the orders that are not imported yet.
    #[error("cannot read the shop's new orders: {0}")]
    NewOrders(ShopError),
    /// The ERP's prices are unknown.
    #[error("cannot read the ERP's prices: {0}")]
    ErpPrices(Failure),
    /// It is unknown what the shop's prices mean.
    #[error("cannot read the shop's currency and tax settings: {0}")]
    PriceSettings(ShopError),
    /// A request that changes prices failed.
    #[error("cannot write the shop's prices: {0}")]
    PriceWrite(ShopError),
    /// The shop cannot be synced as it is configured.
    #[error("'shop set' had no --api-key-env")]
    NoApi,
    /// An operator has paused one end of the sync.
    #[error("the ERP or the shop is paused")]
    Paused,
    /// Another process has taken over, or an operator has disabled or paused the sync.
    #[error("the round has lost its lease")]
    LeaseLost,
    /// The database failed.
    #[error(transparent)]
    Db(#[from] DbError),
}

impl SyncError {
    /// Whether the next round may succeed without anyone's help.
    fn is_transient(&self) -> bool {
        use SyncError as E;

        match self {
            E::Shop(error)
            | E::Write(error)
            | E::NewOrders(error)
            | E::PriceSettings(error)
            | E::PriceWrite(error) => error.kind.is_transient(),
            E::Erp(failure) | E::ErpPrices(failure) => failure.is_transient(),
            E::NotCaughtUp(_) | E::Paused | E::LeaseLost | E::Db(_) => true,
            E::NotConverged(_) | E::NoApi => false,
        }
    }
}

/// Runs the rounds of all shops.
pub struct StockSyncer {
    pools: Pools,
    inbox: Inbox,
    apis: ShopApis,
    gateways: Gateways,
    interval: Duration,
    /// How long after a renewal of the lease a write may still be sent.
    lease: Duration,
    /// How long a shop may go on executing a request whose response was lost.
    settle: Duration,
}

impl StockSyncer {
    /// A syncer on this database.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools, service: Arc<Service>) -> StockSyncer {
        StockSyncer {
            pools: pools.for_background(),
            inbox: Inbox::new(config, pools, service),
            apis: ShopApis::new(config).waiting_for_rate_limits(),
            gateways: Gateways::new(config),
            interval: config.stock_interval,
            lease: config.lease,
            settle: config.erp_settle,
        }
    }

    /// Runs until the future is dropped, which is safe at any point. A slow shop holds up no other.
    pub async fn run(self) {
        let due = async || self.due().await;
        let round = async |sync: StockSync| self.round(sync).await;
        background::keyed("stock sync", TICK, due, StockSync::name, round).await;
    }

    /// Runs each round that is due, once.
    pub async fn run_once(&self) -> Result<(), DbError> {
        for sync in self.due().await? {
            Box::pin(self.round(sync)).await?;
        }
        Ok(())
    }

    /// What a round would do to the shop's stock, without writing anywhere.
    pub async fn preview(
        &self,
        shop: &Shop,
        buffer: i32,
        shop_progress: Progress<'_>,
        erp_progress: Progress<'_>,
    ) -> Result<StockPlan, SyncError> {
        let api = self.apis.open(shop)?;
        let catalogue = api.products(shop_progress).await?;
        let fetched = unimported::fetch(shop, &*api).await;
        let fetched = fetched.map_err(SyncError::NewOrders)?;

        let mut facts = StockFacts {
            products: catalogue.products,
            unreadable: catalogue.unreadable,
            buffer,
            is_caught_up: fetched.is_complete,
            ..StockFacts::default()
        };
        self.complete(shop, &mut facts, erp_progress, Some(fetched))
            .await?;
        Ok(plan::plan(&facts))
    }

    /// Another process may have other settings, and its round must not be taken for a wrong clock.
    /// So this is never shorter than [`LONGEST_LEASE`].
    fn longest_wait(&self) -> Duration {
        LONGEST_LEASE
            .max(self.lease + self.settle)
            .max(self.interval)
    }

    async fn due(&self) -> Result<Vec<StockSync>, DbError> {
        let longest_wait = self.longest_wait();
        let due = move |db: &mut Db| syncs::due(db, longest_wait);
        self.pools.reads.run(due).await
    }

    async fn round(&self, sync: StockSync) -> Result<(), DbError> {
        let (hold, longest_wait) = (self.lease + self.settle, self.longest_wait());
        let claimed = self
            .pools
            .writes
            .run(move |db| syncs::claim(db, &sync, hold, longest_wait))
            .await?;
        let Some(lease) = claimed else { return Ok(()) };
        let invalid = |error: serde_json::Error| {
            DbError::Bug(format!("invalid unverified stock writes: {error}"))
        };
        let unverified = serde_json::from_str(&lease.unverified).map_err(invalid)?;
        let mut written = write::Written {
            unverified,
            ..write::Written::default()
        };
        // If the round is cut short, its lease runs out, and that includes the settle window.
        let result = tokio::select! {
            result = Box::pin(self.sync(&lease, &mut written)) => result,
            lost = self.keep(&lease) => return lost,
        };
        let tenant = lease.sync.tenant_id.as_str();
        let shop = lease.sync.channel.as_str();
        let is_complete = result.is_ok();
        let failure = result
            .err()
            .filter(|error| !matches!(error, SyncError::Paused));
        let failures = failure.as_ref().map_or(0, |failure| {
            outage::count_failure(lease.sync.failures, failure.is_transient())
        });
        let error = failure.map(|failure| failure.to_string());
        if let Some(reason) = &error {
            log::warn!(tenant, shop, reason = reason.as_str(), changed = written.changed; "stock round failed");
        } else if written.changed > 0 {
            log::info!(tenant, shop, changed = written.changed; "stock synced");
        }
        if written.repriced > 0 {
            log::info!(tenant, shop, changed = written.repriced; "prices synced");
        }
        let pause = if written.lost > 0 {
            self.interval.max(self.settle)
        } else {
            self.interval
        };
        let unverified = serde_json::to_string(&written.unverified).map_err(invalid)?;
        let ending = Ending {
            error,
            failures,
            is_complete,
            lost_responses: written.lost,
            unverified,
            pause,
        };
        self.pools
            .writes
            .run(move |db| syncs::release(db, &lease, &ending))
            .await
    }

    /// Renews the lease while a large catalogue is read. Returns when it is lost.
    async fn keep(&self, lease: &Lease) -> Result<(), DbError> {
        loop {
            tokio::time::sleep(self.lease / 3).await;
            if self.renew(lease).await?.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns until when a write may be sent, or `None` if the lease is lost.
    async fn renew(&self, lease: &Lease) -> Result<Option<Instant>, DbError> {
        let deadline = Instant::now() + self.lease;
        let lease = lease.clone();
        let hold = self.lease + self.settle;
        let is_held = self
            .pools
            .writes
            .run(move |db| syncs::renew(db, &lease, hold))
            .await?;
        Ok(is_held.then_some(deadline))
    }

    async fn sync(&self, lease: &Lease, written: &mut write::Written) -> Result<(), SyncError> {
        let StockSync {
            tenant_id,
            channel,
            stock_enabled,
            prices_enabled,
            ..
        } = lease.sync.clone();
        if channel.is_empty() {
            return self
                .read_available(&tenant_id, &|_| (), true)
                .await
                .map(drop);
        }
        let shop = self
            .pools
            .reads
            .run(move |db| shop::find(db, &tenant_id, &channel))
            .await?;
        let shop = shop.filter(Shop::has_api).ok_or(SyncError::NoApi)?;
        if shop.paused_at.is_some() {
            return Err(SyncError::Paused);
        }
        let api = self.apis.open(&shop)?;

        let catalogue = api.products(&|_| ()).await?;

        let mut result = Ok(());
        if stock_enabled {
            let stock = self.sync_stock(lease, &shop, &*api, catalogue.clone(), written);
            result = Box::pin(stock).await;
        }

        // Trouble with the stock does not hold up the prices. The first error is the round's.
        let has_lease = !matches!(result, Err(SyncError::LeaseLost));
        if prices_enabled && has_lease {
            let prices = self.sync_prices(lease, &shop, &*api, catalogue, written);
            let prices_result = Box::pin(prices).await;
            result = result.and(prices_result);
        }
        result
    }

    /// Writes the quantities that differ, and reports the products that cannot be synced.
    async fn sync_stock(
        &self,
        lease: &Lease,
        shop: &Shop,
        api: &dyn ShopApi,
        mut catalogue: Catalogue,
        written: &mut write::Written,
    ) -> Result<(), SyncError> {
        Box::pin(self.probe_suspects(lease, api, &mut catalogue.products, written)).await?;
        let caught_up = Box::pin(self.inbox.catch_up(shop, api)).await;
        let mut facts = StockFacts {
            products: catalogue.products,
            unreadable: catalogue.unreadable,
            buffer: lease.sync.buffer,
            is_caught_up: caught_up.is_ok(),
            ..StockFacts::default()
        };
        self.complete(shop, &mut facts, &|_| (), None).await?;
        let plan = plan::plan(&facts);
        written
            .unverified
            .count_round(&facts.products, &written.rejected, &plan.changes);

        let titles = Titles::of(&facts.products);
        let unknown = plan
            .unknown
            .iter()
            .map(|(sku, reason)| titles.listed(sku, reason.text()))
            .collect();
        self.report(shop, IssueCode::StockUnknown, unknown).await?;
        let result = Box::pin(self.write(lease, api, plan.changes, written)).await;
        let mut errors = Vec::new();
        for product in &facts.products {
            let reason = written
                .rejected
                .get(&product.id)
                .map(String::as_str)
                .or(written.unverified.why_not_converging(product));
            errors.extend(reason.map(|reason| titles.listed(&product.name(), reason)));
        }
        let diverging = errors.len() - written.rejected.len();
        // After a failed request, it is not known whether the earlier rejections have ended.
        if result.is_ok() || !errors.is_empty() {
            self.report(shop, IssueCode::StockRejected, errors).await?;
        }
        result?;
        if diverging > 0 {
            return Err(SyncError::NotConverged(diverging));
        }
        if facts.is_caught_up {
            return Ok(());
        }
        Err(SyncError::NotCaughtUp(caught_up.err().unwrap_or_else(
            || "too many of them are not imported".to_owned(),
        )))
    }

    /// Adds what is read after the shop. Unexported goods are read before the pending ones, which
    /// they turn into.
    ///
    /// A preview passes the orders that it has `fetched`, and nothing is stored.
    async fn complete(
        &self,
        shop: &Shop,
        facts: &mut StockFacts,
        progress: Progress<'_>,
        fetched: Option<Fetched>,
    ) -> Result<(), SyncError> {
        let store = fetched.is_none();
        let connector = connectors::shop(&shop.kind).ok_or(SyncError::NoApi)?;
        let of = shop.clone();
        let read = move |db: &mut Db| {
            db.snapshot(|db| {
                Ok((
                    unexported::read(db, &of, connector, fetched.as_ref())?,
                    connection::erp_mappings(db, &of.tenant_id)?,
                ))
            })
        };
        let (unexported, mappings) = self.pools.reads.run(read).await?;
        codes::assign(&mut facts.products, &shop.channel, &mappings);
        facts.is_caught_up &= unexported.is_complete;

        let mut stock = self
            .read_available(&shop.tenant_id, progress, store)
            .await?;
        stock.subtract(&claims_of(&unexported.held, &mappings));
        facts.available = stock.figures_in_pieces();

        stock.subtract(&claims_of(&unexported.in_doubt, &mappings));
        facts.in_doubt = decreases(&facts.available, stock.figures_in_pieces());
        Ok(())
    }

    /// The ERP's stock, less what is pending and reserved. An ERP that cannot be read has
    /// reported its figures through the API.
    async fn read_available(
        &self,
        tenant_id: &TenantId,
        progress: Progress<'_>,
        store: bool,
    ) -> Result<Stock, SyncError> {
        let tenant = tenant_id.clone();
        let before = move |db: &mut Db| {
            db.snapshot(|db| {
                let now = db.now()?;
                let mappings = connection::erp_mappings(db, &tenant)?;
                let claims = figures::claims(db, &tenant, &mappings, now)?;
                Ok((
                    connection::find(db, &tenant, Destination::Erp)?,
                    claims,
                    now,
                ))
            })
        };
        let (erp, claims, read_at) = self.pools.reads.run(before).await?;
        let read = match erp {
            Some(erp) if erp.paused_at.is_some() => return Err(SyncError::Paused),
            Some(erp) => self.gateways.open(&erp)?.stock(progress).await?,
            None => None,
        };
        let is_read = read.is_some();
        let stock = Arc::new(read.unwrap_or_default());
        if store {
            self.store(tenant_id, &stock, read_at).await?;
        }

        if !is_read {
            let tenant = tenant_id.clone();
            return Ok(self
                .pools
                .reads
                .run(move |db| figures::reported(db, &tenant))
                .await?);
        }
        let mut available = Arc::unwrap_or_clone(stock);
        available.subtract(&claims);
        Ok(available)
    }

    /// Stores what was read from the ERP, for the API.
    async fn store(
        &self,
        tenant_id: &TenantId,
        stock: &Arc<Stock>,
        read_at: Timestamp,
    ) -> Result<(), DbError> {
        let (tenant, read) = (tenant_id.clone(), Arc::clone(stock));
        let compare = move |db: &mut Db| {
            let mappings = connection::erp_mappings(db, &tenant)?;
            let changes = products::changes(db, &tenant, &read, &mappings)?;
            Ok((changes, figures::storable(&read, &mappings)))
        };
        let (changes, quantities) = self.pools.reads.run(compare).await?;

        for chunk in changes.chunks(STORED_AT_ONCE) {
            let (tenant, chunk) = (tenant_id.clone(), chunk.to_vec());
            let record = move |db: &mut Db| products::record(db, &tenant, &chunk, read_at);
            self.pools.writes.run(record).await?;
        }

        for chunk in quantities.chunks(STORED_AT_ONCE) {
            let (tenant, chunk) = (tenant_id.clone(), chunk.to_vec());
            let record = move |db: &mut Db| figures::record(db, &tenant, &chunk, read_at);
            self.pools.writes.run(record).await?;
        }
        Ok(())
    }

    /// Lists these products in an issue with this code, or ends that issue if there are none.
    async fn report(
        &self,
        shop: &Shop,
        code: IssueCode,
        products: Vec<ListedProduct>,
    ) -> Result<(), DbError> {
        let shop = shop.clone();
        self.pools
            .writes
            .run(move |db| report::store(db, &shop, code, products))
            .await
    }
}

/// Disables the sync of stock levels and ends its issues. Returns `false` if it was not enabled.
pub fn disable(db: &mut Db, tenant_id: &TenantId, channel: &str) -> Result<bool, DbError> {
    let was_enabled = syncs::disable(db, tenant_id, channel)?;
    if let Some(shop) = shop::find(db, tenant_id, channel)? {
        of_shop::set(db, &shop, IssueCode::StockUnknown, None)?;
        of_shop::set(db, &shop, IssueCode::StockRejected, None)?;
    }
    Ok(was_enabled)
}

/// Like [`disable`], for prices.
pub fn disable_prices(db: &mut Db, tenant_id: &TenantId, channel: &str) -> Result<bool, DbError> {
    let was_enabled = syncs::disable_prices(db, tenant_id, channel)?;
    if let Some(shop) = shop::find(db, tenant_id, channel)? {
        of_shop::set(db, &shop, IssueCode::PricesWaiting, None)?;
        of_shop::set(db, &shop, IssueCode::PricesSkipped, None)?;
    }
    Ok(was_enabled)
}

/// By how much each quantity has fallen, if it has.
fn decreases(before: &Figures, after: Figures) -> BTreeMap<String, Decimal> {
    let decrease = |(code, after): (String, Figure)| match (before.get(&code)?, after) {
        (Figure::Quantity(before), Figure::Quantity(after)) if after < *before => {
            Some((code, before.saturating_sub(after)))
        }
        _ => None,
    };
    after.into_iter().filter_map(decrease).collect()
}
