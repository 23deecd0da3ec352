//! `/desk`: the overview of issues, connection health, sales channels and delivery times.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use askama::Template;
use chrono::{DurationRound, TimeDelta};

use super::chart::{Column, Histogram, columns};
use super::display::{DisplayTime, MAX_COUNT, capped_count, span};
use super::layout::Layout;
use super::queries;
use super::request::{DeskContext, html};
use crate::connection::{self, Connection, Destination};
use crate::db::{self, Db, DbError};
use crate::issues::{self, Tally};
use crate::problem::Problem;
use crate::search;
use crate::shop::{self, Shop};

/// The maximum number of channels that are queried.
const MAX_CHANNELS: usize = 50;

/// How many hours the charts cover.
const HOURS: i64 = 24;

/// The maximum number of channels that are shown.
const CHANNELS: usize = 12;

/// A channel is silent if it has had no orders for a period in which it had at least this many a
/// week ago.
const MISSED: i64 = 3;

#[derive(Template)]
#[template(path = "overview.html")]
struct Page {
    layout: Layout,
    sentence: String,
    connections: Vec<Health>,
    oldest: Option<String>,
    today: i64,
    channels: Vec<Channel>,
    /// The axis labels, one every six hours.
    axis: Vec<DisplayTime>,
    waiting: Histogram,
    delivery_times: Histogram,
}

/// The status of a connection or a shop.
struct Health {
    name: String,
    state: &'static str,
    is_healthy: bool,
    detail: String,
    until: Option<DisplayTime>,
}

impl Health {
    fn of(destination: Destination, all: &[Connection]) -> Health {
        let name = match destination {
            Destination::Erp | Destination::Refunds => "ERP".to_owned(),
            Destination::Mail => "mail server".to_owned(),
            Destination::Shop(_) => format!("connection to {destination}"),
        };
        let Some(found) = all.iter().find(|connection| connection.destination == destination) else {
            let detail = "Messages are stored and will be sent once it is configured.".to_owned();
            return Health { name, state: "not configured", is_healthy: false, detail, until: None };
        };
        match (found.paused_until, found.poll_fault.clone()) {
            (None, Some(detail)) => Health { name, state: "error", is_healthy: false, detail, until: None },
            (None, None) => {
                Health { name, state: "healthy", is_healthy: true, detail: found.kind.clone(), until: None }
            }
            (Some(until), _) => {
                let detail = found.pause_reason.clone().unwrap_or_default();
                Health { name, state: "unavailable", is_healthy: false, detail, until: Some(DisplayTime(until)) }
            }
        }
    }
}

impl From<&Shop> for Health {
    fn from(shop: &Shop) -> Health {
        let faults: Vec<&str> = shop.errors().map(|(_, fault, _)| fault).collect();
        let (state, is_healthy) = match &faults[..] {
            _ if shop.paused_at.is_some() => ("paused", false),
            [] => ("healthy", true),
            _ => ("error", false),
        };
        Health { name: shop.channel.clone(), state, is_healthy, detail: faults.join(" "), until: None }
    }
}

/// The recent orders of a sales channel.
struct Channel {
    name: String,
    columns: Vec<Column>,
    /// The counts as text, for screen readers.
    figures: String,
    orders: i64,
    last: Option<DisplayTime>,
    silent_for: Option<String>,
}

/// The query results for the page.
struct OverviewData {
    tally: Tally,
    connections: Vec<Connection>,
    shops: Vec<Shop>,
    channels: Vec<Channel>,
    waiting: Vec<db::Timestamp>,
    delivery_times: Vec<TimeDelta>,
}

/// `GET /desk`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (layout, found) = context.read_with_layout(read).await?;
    let now = layout.now;
    let connections = connection::listed_destinations(&found.connections)
        .map(|destination| Health::of(destination, &found.connections));
    let connections = connections.chain(found.shops.iter().map(Health::from)).collect();
    Ok(html(&Page {
        sentence: sentence(found.tally.count),
        connections,
        oldest: found.tally.oldest.map(|oldest| span(now - oldest)),
        today: found.channels.iter().map(|channel| channel.orders).sum(),
        channels: found.channels,
        axis: (0..HOURS).step_by(6).map(|hour| DisplayTime(begin(now) + TimeDelta::hours(hour))).collect(),
        waiting: Histogram::of("Pending messages, by age", found.waiting.into_iter().map(|since| now - since)),
        delivery_times: Histogram::of("Delivery time to the ERP, last 24 hours", found.delivery_times.into_iter()),
        layout,
    }))
}

fn sentence(count: i64) -> String {
    match count {
        0 => "Nothing needs attention".to_owned(),
        1 => "1 issue needs attention".to_owned(),
        count => format!("{} issues need attention", capped_count(count)),
    }
}

fn read(db: &mut Db, tenant_id: &str) -> Result<OverviewData, DbError> {
    let now = db.now()?;
    let since = now - TimeDelta::hours(HOURS);
    Ok(OverviewData {
        tally: issues::tally(db, tenant_id, MAX_COUNT)?,
        connections: connection::all(db, tenant_id)?,
        shops: shop::of_tenant(db, tenant_id)?,
        channels: channels(db, tenant_id, now)?,
        waiting: queries::waiting(db, tenant_id)?,
        delivery_times: queries::delivery_times(db, tenant_id, since)?,
    })
}

/// The start of the charts' first hour. The current hour is their last.
fn begin(now: db::Timestamp) -> db::Timestamp {
    now.duration_trunc(TimeDelta::hours(1)).unwrap_or(now) - TimeDelta::hours(HOURS - 1)
}

/// The channels with orders in the last week, and their hourly counts. Silent channels come first.
fn channels(db: &mut Db, tenant_id: &str, now: db::Timestamp) -> Result<Vec<Channel>, DbError> {
    let hours: Vec<String> =
        (0..HOURS).map(|hour| (begin(now) + TimeDelta::hours(hour)).format("%Y-%m-%d %H").to_string()).collect();
    let mut counts: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    for found in queries::hours(db, tenant_id, now - TimeDelta::hours(HOURS))? {
        let of_channel = counts.entry(found.channel).or_insert_with(|| vec![0; hours.len()]);
        if let Some(at) = hours.iter().position(|hour| *hour == found.begins) {
            of_channel[at] += found.orders;
        }
    }
    // Clients can create any number of channels, and each costs two queries.
    let mut busiest = Vec::from_iter(counts);
    busiest.sort_by_key(|(_, counts)| -counts.iter().sum::<i64>());
    let mut counts: BTreeMap<_, _> = busiest.into_iter().take(MAX_CHANNELS).collect();
    for channel in search::channels(db, tenant_id, MAX_CHANNELS)? {
        counts.entry(channel).or_insert_with(|| vec![0; hours.len()]);
    }
    let most = counts.values().flatten().copied().max().unwrap_or_default();
    let mut channels = Vec::new();
    for (name, counts) in counts {
        let last = search::last_order(db, tenant_id, &name)?;
        let Some(last) = last.filter(|last| now - *last < TimeDelta::days(8)) else { continue };
        let week = TimeDelta::days(7);
        let is_silent = queries::sold(db, (tenant_id, &name), (last - week, now - week), MISSED)?;
        channels.push(Channel {
            columns: columns(&counts, most),
            figures: counts.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            orders: counts.iter().sum(),
            last: Some(DisplayTime(last)),
            silent_for: is_silent.then(|| span(now - last)),
            name,
        });
    }
    channels.sort_by_key(|channel| (channel.silent_for.is_none(), -channel.orders));
    channels.truncate(CHANNELS);
    Ok(channels)
}
