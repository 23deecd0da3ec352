//! The metrics collector: once a minute it reads from the database what `/metrics` tells of the orders of all processes. A scrape never waits
//! for the database, and however often it comes, it costs nothing there.
//!
//! Each question is answered by an index, and its cost depends on what is still to be done, not on what there is.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use diesel::prelude::*;
use diesel::sql_types::{Nullable, Text, Timestamp};

use crate::connection::outcome::Outcome;
use crate::connection::poll;
use crate::db::schema::tenants;
use crate::db::{self, Db, Fault, Pool};
use crate::metrics::Metrics;
use crate::metrics::figure::{self, Figure, Reading};
use crate::outbox::{self, stuck};
use crate::{connection, on_db, shop};

/// How long the figures are shown before they are read again.
const INTERVAL: Duration = Duration::from_mins(1);

/// The most tenants, and the most channels, that have a name of their own in the metrics. The others share one.
const NAMED: usize = 100;

/// The name that the others share.
const OTHER: &str = "other";

/// The most channels that are looked at: a client may invent one for each order.
const CHANNELS: i64 = 1_000;

/// Reads the figures now and once a minute, until the future is dropped. While the database is away, the figures stay as they are.
pub async fn run(pool: Pool, metrics: Arc<Metrics>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        match pool.run(read).await {
            Ok(readings) => metrics.show(&readings),
            Err(fault) => log::warn!("the figures for the metrics cannot be read: {fault}"),
        }
    }
}

/// Reads every figure.
pub fn read(db: &mut Db) -> Result<Vec<Reading>, Fault> {
    let now = db.now()?;
    let names = Names::read(db)?;
    let mut readings = vec![reading(&figure::READ, [], seconds(now))];
    for backlog in outbox::backlog(db)? {
        let labels = [names.of(&backlog.tenant_id), backlog.channel];
        readings.push(reading(&figure::WAITING, labels.clone(), backlog.messages));
        readings.extend(backlog.oldest.map(|oldest| reading(&figure::OLDEST, labels, seconds(oldest))));
    }
    for tenant_id in &names.tenants {
        let (stuck, labels) = (stuck::tally(db, tenant_id)?, [names.of(tenant_id)]);
        readings.push(reading(&figure::STUCK, labels.clone(), stuck.count));
        readings.extend(stuck.oldest.map(|oldest| reading(&figure::STUCK_SINCE, labels, seconds(oldest))));
    }
    for shop in shop::all(db)? {
        for (way, _, since) in shop.faults() {
            let labels = [names.of(&shop.tenant_id), shop.channel.clone(), way.as_str().to_owned()];
            readings.push(reading(&figure::SHOP_FAULT, labels, seconds(since)));
        }
    }
    for (tenant_id, channel, since, changed, why) in connection::resting(db)? {
        let why = why.map_or("unknown", Outcome::as_str).to_owned();
        let labels = [names.of(&tenant_id), channel, why];
        readings.push(reading(&figure::RESTING, labels, seconds(since.unwrap_or(changed))));
    }
    for (tenant_id, until) in poll::progress(db)? {
        readings.extend(until.map(|until| reading(&figure::ERP_POLLED, [names.of(&tenant_id)], seconds(until))));
    }
    for (index, last) in last_orders(db)?.into_iter().enumerate() {
        let channel = if index < NAMED { last.channel } else { OTHER.to_owned() };
        let labels = [names.of(&last.tenant_id), channel];
        readings.extend(last.created_at.map(|at| reading(&figure::LAST_ORDER, labels, seconds(at))));
    }
    readings.extend(oldest_due(db)?.map(|due| reading(&figure::OLDEST_DUE, [], seconds(due))));
    Ok(readings)
}

fn reading<const N: usize>(figure: &'static Figure, labels: [String; N], value: i64) -> Reading {
    Reading { figure, labels: labels.into(), value }
}

fn seconds(instant: db::Instant) -> i64 {
    instant.and_utc().timestamp()
}

/// Every tenant, the first one first. So no name in the metrics ever goes over to another tenant.
struct Names {
    tenants: Vec<String>,
    named: HashSet<String>,
}

impl Names {
    fn read(db: &mut Db) -> Result<Names, Fault> {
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

/// When a channel sold last.
#[derive(QueryableByName)]
struct LastOrder {
    #[diesel(sql_type = Text)]
    tenant_id: String,
    #[diesel(sql_type = Text)]
    channel: String,
    #[diesel(sql_type = Nullable<Timestamp>)]
    created_at: Option<db::Instant>,
}

/// Jumps in the index from one channel to the next, and reads the last entry of each.
const LAST_ORDERS: &str = "WITH RECURSIVE found (tenant_id, channel) AS ( \
    SELECT tenant_id, (SELECT min(channel) FROM orders WHERE orders.tenant_id = tenants.tenant_id) FROM tenants \
    UNION ALL \
    SELECT tenant_id, (SELECT min(channel) FROM orders WHERE orders.tenant_id = found.tenant_id AND orders.channel > found.channel) \
    FROM found WHERE channel IS NOT NULL) \
    SELECT tenant_id, channel, \
    (SELECT max(created_at) FROM orders WHERE orders.tenant_id = found.tenant_id AND orders.channel = found.channel) AS created_at \
    FROM found WHERE channel IS NOT NULL LIMIT ";

fn last_orders(db: &mut Db) -> Result<Vec<LastOrder>, Fault> {
    Ok(on_db!(db, conn => diesel::sql_query(format!("{LAST_ORDERS}{CHANNELS}")).load(conn))?)
}

#[derive(QueryableByName)]
struct OldestDue {
    #[diesel(sql_type = Nullable<Timestamp>)]
    due: Option<db::Instant>,
}

/// The first entry of each index that the cleaner works by, of every tenant.
const OLDEST_DUE: &str = "SELECT min(due) AS due FROM ( \
    SELECT (SELECT min(replay_until) FROM operations WHERE operations.tenant_id = tenants.tenant_id \
    AND reply_body IS NOT NULL AND replay_until IS NOT NULL) AS due FROM tenants \
    UNION ALL \
    SELECT (SELECT min(remember_until) FROM operations WHERE operations.tenant_id = tenants.tenant_id \
    AND remember_until IS NOT NULL) FROM tenants) AS first";

fn oldest_due(db: &mut Db) -> Result<Option<db::Instant>, Fault> {
    let found: OldestDue = on_db!(db, conn => diesel::sql_query(OLDEST_DUE).get_result(conn))?;
    Ok(found.due)
}
