//! Copies regular prices from the ERP to a shop, as the second half of a round.
//! `docs/guides/prices.md` states the rules.
//!
//! A price is written as it is, and not as a delta, so a repeated write is harmless. The round
//! stores nothing about prices: the changes that wait are an issue, and the operator's answer to
//! that issue is their approval.

use std::collections::HashSet;

use connector::Failure;
use connector::price_sync::{ErpPrice, Repriced, ShopPrice, TaxRates};
use connector::shop::ShopApi;
use connector::stock::{Catalogue, Product, Progress, ShopStock};
use order_service::connections::connection::{self, Destination};
use order_service::connections::shop::Shop;
use order_service::db::{Db, DbError};
use order_service::issues::{Issue, IssueCode, ListedProduct, of_shop};
use rust_decimal::Decimal;
use sha2::{Digest, Sha256};

use super::report::Titles;
use super::syncs::Lease;
use super::write::{Batches, Written, may_have_run};
use super::{StockSyncer, SyncError, codes};

pub mod plan;

use plan::{Doubt, PriceChange, PriceFacts, PricePlan, Skipped};

/// Products that have not got the ERP's price, each by its SKU with the reason.
type Rejections = Vec<(String, String)>;

impl StockSyncer {
    /// What a round would do to the shop's prices, without writing anywhere.
    pub async fn preview_prices(
        &self,
        shop: &Shop,
        limit: i32,
        shop_progress: Progress<'_>,
        erp_progress: Progress<'_>,
    ) -> Result<PricePlan, SyncError> {
        let api = self.apis.open(shop)?;
        let catalogue = api.products(shop_progress).await?;
        let facts = self
            .read_prices(shop, &*api, catalogue, limit, erp_progress)
            .await?;
        Ok(plan::plan(&facts))
    }

    /// Writes the prices that differ, and reports those that wait or are skipped.
    pub(super) async fn sync_prices(
        &self,
        lease: &Lease,
        shop: &Shop,
        api: &dyn ShopApi,
        catalogue: Catalogue,
        written: &mut Written,
    ) -> Result<(), SyncError> {
        let limit = lease.sync.price_limit;
        let facts = self
            .read_prices(shop, api, catalogue, limit, &|_| ())
            .await?;
        let plan = plan::plan(&facts);
        let titles = Titles::of(&facts.catalogue.products);

        // An operator who has disabled the sync meanwhile has also ended its issues.
        self.renew(lease).await?.ok_or(SyncError::LeaseLost)?;

        let mut changes = plan.changes;
        if self.ask_for_approval(shop, &plan.waiting, &titles).await? {
            changes.extend(plan.waiting.into_iter().map(|(change, _)| change));
        }

        let mut rejections = Rejections::new();
        let result = self
            .write_prices(lease, api, changes, written, &mut rejections)
            .await;
        if matches!(result, Err(SyncError::LeaseLost)) {
            return result;
        }

        let mut skipped = plan.skipped;
        if lease.sync.stock_enabled {
            leave_to_stock_issue(&mut skipped, &facts.catalogue.products);
        }

        let mut not_synced = Vec::new();
        for (sku, reason) in &skipped {
            not_synced.push(titles.listed(sku, reason.text()));
        }
        for (sku, reason) in &rejections {
            not_synced.push(titles.listed(sku, reason));
        }
        self.report(shop, IssueCode::PricesSkipped, not_synced)
            .await?;

        result
    }

    async fn read_prices(
        &self,
        shop: &Shop,
        api: &dyn ShopApi,
        mut catalogue: Catalogue,
        limit: i32,
        progress: Progress<'_>,
    ) -> Result<PriceFacts, SyncError> {
        let tenant_id = shop.tenant_id.clone();
        let read = move |db: &mut Db| {
            let erp = connection::find(db, &tenant_id, Destination::Erp)?;
            Ok((erp, connection::erp_mappings(db, &tenant_id)?))
        };
        let (erp, mappings) = self.pools.reads.run(read).await?;

        let Some(erp) = erp else {
            let no_erp = Failure::Misconfigured("the tenant has no ERP".to_owned());
            return Err(SyncError::ErpPrices(no_erp));
        };
        if erp.paused_at.is_some() {
            return Err(SyncError::Paused);
        }

        let gateway = self.gateways.open(&erp).map_err(SyncError::ErpPrices)?;
        let prices = gateway.prices(progress).await;
        let prices = prices.map_err(SyncError::ErpPrices)?;
        let settings = api.price_settings().await;
        let settings = settings.map_err(SyncError::PriceSettings)?;

        let needs_rate = |price: &ErpPrice| match price {
            ErpPrice::Known(price) => plan::needs_rate(price, settings.basis),
            _ => false,
        };
        let mut tax_rates = TaxRates::new();
        if prices.values().any(needs_rate) {
            tax_rates = api.tax_rates().await.map_err(SyncError::PriceSettings)?;
        }

        codes::assign(&mut catalogue.products, &shop.channel, &mappings);
        Ok(PriceFacts {
            catalogue,
            settings,
            tax_rates,
            prices,
            limit,
        })
    }

    /// Makes these changes the shop's one question about prices, or ends that question if there are
    /// none. Returns whether an operator has approved exactly these changes.
    async fn ask_for_approval(
        &self,
        shop: &Shop,
        waiting: &[(PriceChange, Doubt)],
        titles: &Titles<'_>,
    ) -> Result<bool, DbError> {
        let question = (!waiting.is_empty()).then(|| question_about(waiting, titles));
        let shop = shop.clone();

        let ask = move |db: &mut Db| {
            of_shop::set(db, &shop, IssueCode::PricesWaiting, question.as_ref())?;
            match &question {
                Some(question) => of_shop::is_closed(db, &shop, question),
                None => Ok(false),
            }
        };
        self.pools.writes.run(ask).await
    }

    /// Writes the changes in batches. It goes on after a failed batch, and returns that error.
    async fn write_prices(
        &self,
        lease: &Lease,
        api: &dyn ShopApi,
        mut changes: Vec<PriceChange>,
        written: &mut Written,
        rejections: &mut Rejections,
    ) -> Result<(), SyncError> {
        let mut batches = Batches::shuffled(&mut changes, |change| change.id);

        let mut result = Ok(());
        while let Some(batch) = batches.next() {
            match self.write_price_batch(lease, api, batch, written).await {
                Ok(rejected) => {
                    rejections.extend(rejected);
                    batches.succeeded();
                }
                Err(SyncError::Write(error)) => {
                    batches.failed(&error);
                    result = Err(SyncError::PriceWrite(error));
                }
                Err(error) => return Err(error),
            }
        }
        result
    }

    async fn write_price_batch(
        &self,
        lease: &Lease,
        api: &dyn ShopApi,
        batch: &[PriceChange],
        written: &mut Written,
    ) -> Result<Rejections, SyncError> {
        let parent = batch[0].id.parent;

        // The listing may be minutes old, and staff may have begun a sale since. A product whose
        // prices have changed is left to the next round.
        let ids: Vec<i64> = batch.iter().map(|change| change.id.id).collect();
        let current = api.products_by_id(parent, &ids).await;
        let current = current.map_err(SyncError::Write)?;
        let still_valid: Vec<&PriceChange> = batch
            .iter()
            .filter(|change| {
                let listed = ShopPrice::Own {
                    regular: change.from,
                    sale: change.sale,
                };
                current
                    .iter()
                    .any(|product| product.id == change.id && product.price == listed)
            })
            .collect();
        if still_valid.is_empty() {
            return Ok(Vec::new());
        }

        let prices: Vec<(i64, Decimal)> = still_valid
            .iter()
            .map(|change| (change.id.id, change.to))
            .collect();
        let results = self
            .send_under_lease(lease, || api.set_regular_prices(parent, &prices))
            .await;
        let is_lost = matches!(&results, Err(SyncError::Write(error)) if may_have_run(error));
        written.lost += i64::from(is_lost);

        let mut rejections = Vec::new();
        for (change, result) in still_valid.into_iter().zip(results?) {
            match verify(change, result) {
                Ok(()) => written.repriced += 1,
                Err(reason) => rejections.push((change.sku.clone(), reason)),
            }
        }
        Ok(rejections)
    }
}

/// Removes the products that the issue about stock lists for the same cause. A product that the ERP
/// cannot identify gets neither stock nor price, and one repair brings both.
fn leave_to_stock_issue(skipped: &mut Vec<(String, Skipped)>, products: &[Product]) {
    let with_stock: HashSet<String> = products
        .iter()
        .filter(|product| product.stock != ShopStock::Unmanaged)
        .map(Product::name)
        .collect();

    skipped.retain(|(sku, reason)| {
        let is_unidentified = matches!(
            reason,
            Skipped::NoSku | Skipped::Unmapped | Skipped::OnlyInShop | Skipped::AmbiguousInErp
        );
        !(is_unidentified && with_stock.contains(sku))
    });
}

/// The issue that asks for the approval of these changes. Its subject is their digest, so an
/// approval holds for no other list.
fn question_about(waiting: &[(PriceChange, Doubt)], titles: &Titles<'_>) -> Issue {
    let mut digest = Sha256::new();
    let mut list = Vec::new();
    let mut products = Vec::new();
    for (change, doubt) in waiting {
        digest.update(format!("{} {change}\n", change.id.id));
        list.push(format!("{} {change} ({})", change.sku, doubt.text()));
        products.push(ListedProduct {
            old_price: change.from.map(|price| written_like(price, change.to)),
            new_price: Some(change.to.to_string()),
            ..titles.listed(&change.sku, doubt.text())
        });
    }

    Issue::new(IssueCode::PricesWaiting)
        .subject(&hex::encode(&digest.finalize()[..16]))
        .products(&products)
        .detail(&format!("SKUs: {}", list.join(", ")))
}

/// A price with at least as many decimals as another one: `10.00` beside `12.50`.
fn written_like(mut price: Decimal, other: Decimal) -> String {
    price.rescale(price.scale().max(other.scale()));
    price.to_string()
}

/// Checks the shop's response to a write. The error tells an operator what the shop has done.
fn verify(change: &PriceChange, response: Repriced) -> Result<(), String> {
    let ShopPrice::Own { regular, sale } = response? else {
        return Err("the shop did not confirm the price".to_owned());
    };

    if regular != Some(change.to) {
        return Err(
            "the shop shows another price than was written; does a plugin set it?".to_owned(),
        );
    }
    if sale != change.sale {
        return Err("its sale price has changed during the write".to_owned());
    }
    Ok(())
}
