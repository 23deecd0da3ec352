//! The metrics collector: once a minute it reads from the database what `/metrics` tells of the orders of all processes. A scrape never waits
//! for the database, and however often it comes, it costs nothing there.
//!
//! Each question is answered by an index, and its cost depends on what is still to be done, not on what there is.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use diesel::dsl::min;
use diesel::prelude::*;

use crate::connection::outcome::Outcome;
use crate::connection::poll;
use crate::db::schema::{operations, tenants};
use crate::db::{self, Db, DbError, Pool};
use crate::metrics::Metrics;
use crate::metrics::figure::{self, Figure, Reading};
use crate::{connection, on_db, search, shop, worker};
use crate::{issues, outbox};

/// How long the figures are shown before they are read again.
const INTERVAL: Duration = Duration::from_mins(1);

/// The most tenants, and the most channels, that have a name of their own in the metrics. The others share one.
const NAMED: usize = 100;

/// The name that the others share.
const OTHER: &str = "other";

/// The most channels of a tenant that are looked at.
const CHANNELS: usize = 2 * NAMED;

/// Reads the figures now and once a minute, until the future is dropped. While the database is away, the figures stay as they are.
pub async fn run(pool: Pool, metrics: Arc<Metrics>) {
    let collect = async || pool.run(read).await.map(|readings| metrics.show(&readings));
    worker::every("metrics collector", INTERVAL, collect).await;
}

/// Reads every figure.
pub fn read(db: &mut Db) -> Result<Vec<Reading>, DbError> {
    let now = db.now()?;
    let names = Names::read(db)?;
    let mut readings = vec![reading(&figure::READ, [], seconds(now))];
    for backlog in outbox::backlog(db)? {
        let labels = [names.of(&backlog.tenant_id), backlog.destination];
        readings.push(reading(&figure::WAITING, labels.clone(), backlog.messages));
        readings.extend(backlog.oldest.map(|oldest| reading(&figure::OLDEST, labels, seconds(oldest))));
    }
    let (mut channels, mut due) = (Vec::new(), Vec::new());
    for tenant_id in &names.tenants {
        let found = search::channels(db, tenant_id, CHANNELS)?;
        channels.extend(found.into_iter().enumerate().map(|(rank, channel)| (rank, tenant_id, channel)));
        due.extend(oldest_due(db, tenant_id)?);
        let (stuck, labels) = (issues::tally(db, tenant_id, i64::MAX)?, [names.of(tenant_id)]);
        readings.push(reading(&figure::STUCK, labels.clone(), stuck.count));
        readings.push(reading(&figure::STUCK_REFUNDS, labels.clone(), issues::count_refunds(db, tenant_id)?));
        readings.extend(stuck.oldest.map(|oldest| reading(&figure::STUCK_SINCE, labels, seconds(oldest))));
    }
    for shop in shop::all(db)? {
        for (way, _, since) in shop.faults() {
            let labels = [names.of(&shop.tenant_id), shop.channel.clone(), way.as_str().to_owned()];
            readings.push(reading(&figure::SHOP_FAULT, labels, seconds(since)));
        }
    }
    for (tenant_id, destination, since, changed, why) in connection::resting(db)? {
        let why = why.map_or("unknown", Outcome::as_str).to_owned();
        let labels = [names.of(&tenant_id), destination, why];
        readings.push(reading(&figure::RESTING, labels, seconds(since.unwrap_or(changed))));
    }
    for (tenant_id, until) in poll::progress(db)? {
        readings.extend(until.map(|until| reading(&figure::ERP_POLLED, [names.of(&tenant_id)], seconds(until))));
    }
    // Each tenant's first channel gets a name before anybody's second.
    channels.sort_by_key(|(rank, ..)| *rank);
    for (index, (_, tenant_id, channel)) in channels.into_iter().enumerate() {
        let last = search::last_order(db, tenant_id, &channel)?;
        let labels = [names.of(tenant_id), if index < NAMED { channel } else { OTHER.to_owned() }];
        readings.extend(last.map(|at| reading(&figure::LAST_ORDER, labels, seconds(at))));
    }
    readings.extend(due.into_iter().min().map(|due| reading(&figure::OLDEST_DUE, [], seconds(due))));
    Ok(readings)
}

fn reading<const N: usize>(figure: &'static Figure, labels: [String; N], value: i64) -> Reading {
    Reading { figure, labels: labels.into(), value }
}

fn seconds(instant: db::Timestamp) -> i64 {
    instant.and_utc().timestamp()
}

/// Every tenant, the first one first. So no name in the metrics ever goes over to another tenant.
struct Names {
    tenants: Vec<String>,
    named: HashSet<String>,
}

impl Names {
    fn read(db: &mut Db) -> Result<Names, DbError> {
        let tenants: Vec<String> = on_db!(db, conn => tenants::table
            .order((tenants::created_at, tenants::tenant_id))
            .select(tenants::tenant_id)
            .load(conn))?;
        let named = tenants.iter().take(NAMED).cloned().collect();
        Ok(Names { tenants, named })
    }

    /// The name that a tenant has in the metrics.
    fn of(&self, tenant_id: &str) -> String {
        if self.named.contains(tenant_id) { tenant_id.to_owned() } else { OTHER.to_owned() }
    }
}

/// When the cleaner's oldest work for a tenant is due: the first entry of each index that it works by.
fn oldest_due(db: &mut Db, tenant_id: &str) -> Result<Option<db::Timestamp>, DbError> {
    let of_tenant = operations::table.filter(operations::tenant_id.eq(tenant_id));
    let body: Option<db::Timestamp> = on_db!(&mut *db, conn => of_tenant
        .filter(operations::reply_body.is_not_null())
        .filter(operations::replay_until.is_not_null())
        .select(min(operations::replay_until))
        .first(conn))?;
    let key: Option<db::Timestamp> = on_db!(db, conn => of_tenant
        .filter(operations::remember_until.is_not_null())
        .select(min(operations::remember_until))
        .first(conn))?;
    Ok(body.into_iter().chain(key).min())
}
