//! The metrics collector. Once a minute it reads the database-wide gauges, so that a scrape never
//! queries the database.
//!
//! Each query uses an index, and its cost depends on the pending work, the open debts and the last
//! month's orders, not on the size of the tables.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use books::queries::poll;
use diesel::prelude::*;
use order_service::commands::key_expiry::oldest_due;
use order_service::connections::connection::outcome::Outcome;
use order_service::connections::{connection, shop};
use order_service::db::schema::tenants;
use order_service::db::{self, Db, DbError, Pool};
use order_service::id::TenantId;
use order_service::issues::{self, IssueCode};
use order_service::orders::rows::order::{channels, debts};
use order_service::orders::verdicts;
use order_service::telemetry::metrics::Metrics;
use order_service::telemetry::metrics::gauge::{self, Gauge, Sample};
use order_service::{background, on_db, outbox};

/// How often the gauges are refreshed.
const INTERVAL: Duration = Duration::from_mins(1);

/// The maximum number of tenants, and of channels, with their own label value. This bounds the
/// cardinality.
const MAX_LABELS: usize = 100;

/// The label value that the others share.
const OTHER: &str = "other";

/// The maximum number of channels queried per tenant.
const CHANNELS: usize = 2 * MAX_LABELS;

/// Refreshes the gauges now and once a minute, until the future is dropped. They keep their values
/// while the database is unavailable.
pub async fn run(pool: Pool, metrics: Arc<Metrics>) {
    let collect = async || {
        pool.run(read)
            .await
            .map(|samples| metrics.set_gauges(&samples))
    };
    background::every("metrics collector", INTERVAL, collect).await;
}

/// Reads every gauge.
pub fn read(db: &mut Db) -> Result<Vec<Sample>, DbError> {
    let now = db.now()?;
    let names = TenantLabels::read(db)?;
    let mut samples = vec![sample(&gauge::READ, [], seconds(now))];
    for backlog in outbox::backlog(db)? {
        let labels = [names.of(&backlog.tenant_id), backlog.destination];
        samples.push(sample(&gauge::WAITING, labels.clone(), backlog.messages));
        samples.extend(
            backlog
                .oldest
                .map(|oldest| sample(&gauge::OLDEST, labels, seconds(oldest))),
        );
    }
    let mut channels = Vec::new();
    let mut due = Vec::new();
    for tenant_id in &names.tenants {
        let found = channels::list(db, tenant_id, CHANNELS)?;
        channels.extend(
            found
                .into_iter()
                .enumerate()
                .map(|(rank, channel)| (rank, tenant_id, channel)),
        );
        due.extend(oldest_due(db, tenant_id)?);
        samples.extend(books(db, tenant_id, &names.of(tenant_id))?);
        let tally = issues::tally(db, tenant_id, i64::MAX)?;
        let labels = [names.of(tenant_id)];
        samples.push(sample(&gauge::ISSUES, labels.clone(), tally.count));
        samples.push(sample(
            &gauge::ISSUES_DEAD_LETTERS,
            labels.clone(),
            tally.dead_letters,
        ));
        let failing_events = issues::entries::count(db, tenant_id, IssueCode::is_retried)?;
        samples.push(sample(
            &gauge::ISSUES_FAILING_EVENTS,
            labels.clone(),
            failing_events,
        ));
        samples.push(sample(
            &gauge::ISSUES_REFUNDS,
            labels.clone(),
            issues::count_refunds(db, tenant_id)?,
        ));
        samples.extend(
            tally
                .oldest
                .map(|oldest| sample(&gauge::ISSUES_OLDEST, labels, seconds(oldest))),
        );
    }
    for shop in shop::all(db)? {
        for (way, _, since) in shop.errors() {
            let labels = [
                names.of(&shop.tenant_id),
                shop.channel.clone(),
                way.as_str().to_owned(),
            ];
            samples.push(sample(&gauge::SHOP_ERROR, labels, seconds(since)));
        }
    }
    for (tenant_id, destination, since, changed, why) in connection::unavailable(db)? {
        let why = why.map_or("unknown", Outcome::as_str).to_owned();
        let labels = [names.of(&tenant_id), destination, why];
        samples.push(sample(
            &gauge::CIRCUIT_OPEN,
            labels,
            seconds(since.unwrap_or(changed)),
        ));
    }
    for (tenant_id, until) in poll::progress(db)? {
        samples.extend(
            until.map(|until| sample(&gauge::ERP_POLLED, [names.of(&tenant_id)], seconds(until))),
        );
    }
    for sync in shop::stock_syncs::all(db)? {
        let labels = [names.of(&sync.tenant_id), sync.channel];
        let synced_at = sync
            .synced_at
            .map_or(sync.enabled_at, |at| at.max(sync.enabled_at));
        samples.push(sample(
            &gauge::STOCK_SYNCED,
            labels.clone(),
            seconds(synced_at),
        ));
        samples.push(sample(&gauge::STOCK_LOST, labels, sync.lost_responses));
    }
    // Every tenant's first channel gets a label before any tenant's second.
    channels.sort_by_key(|(rank, ..)| *rank);
    for (index, (_, tenant_id, channel)) in channels.into_iter().enumerate() {
        let last = channels::last_order(db, tenant_id, &channel)?;
        let labels = [
            names.of(tenant_id),
            if index < MAX_LABELS {
                channel
            } else {
                OTHER.to_owned()
            },
        ];
        samples.extend(last.map(|at| sample(&gauge::LAST_ORDER, labels, seconds(at))));
    }
    samples.extend(
        due.into_iter()
            .min()
            .map(|due| sample(&gauge::OLDEST_DUE, [], seconds(due))),
    );
    Ok(samples)
}

/// The differences, verdicts and debts of a tenant with this label.
fn books(db: &mut Db, tenant_id: &TenantId, tenant: &str) -> Result<Vec<Sample>, DbError> {
    let differences = issues::entries::count(db, tenant_id, IssueCode::is_difference_in_figures)?;
    let mut samples = vec![sample(
        &gauge::ISSUES_DIFFERENCES,
        [tenant.to_owned()],
        differences,
    )];
    for (verdict, count) in verdicts::counts(db, tenant_id)?.by_verdict() {
        samples.push(sample(
            &gauge::VERDICTS,
            [tenant, verdict.as_str()].map(str::to_owned),
            count,
        ));
    }
    for total in debts::totals(db, tenant_id)? {
        for (to, amount) in [("customers", total.to_customers), ("shop", total.to_shop)] {
            let labels = [tenant, total.currency.code(), to].map(str::to_owned);
            samples.push(sample(
                &gauge::OWED,
                labels,
                debts::minor_units(amount, total.currency.minor_digits()),
            ));
        }
    }
    Ok(samples)
}

fn sample<const N: usize>(gauge: &'static Gauge, labels: [String; N], value: i64) -> Sample {
    Sample {
        gauge,
        labels: labels.into(),
        value,
    }
}

fn seconds(instant: db::Timestamp) -> i64 {
    instant.and_utc().timestamp()
}

/// The tenants, oldest first, so that a new tenant never takes over another one's label.
struct TenantLabels {
    tenants: Vec<TenantId>,
    named: HashSet<TenantId>,
}

impl TenantLabels {
    fn read(db: &mut Db) -> Result<TenantLabels, DbError> {
        let tenants: Vec<TenantId> = on_db!(db, conn => tenants::table
            .order((tenants::created_at, tenants::tenant_id))
            .select(tenants::tenant_id)
            .load(conn))?;
        let named = tenants.iter().take(MAX_LABELS).cloned().collect();
        Ok(TenantLabels { tenants, named })
    }

    /// A tenant's label value.
    fn of(&self, tenant_id: &TenantId) -> String {
        if self.named.contains(tenant_id) {
            tenant_id.to_string()
        } else {
            OTHER.to_owned()
        }
    }
}
