//! `/desk`: the overview of issues, the books, connection health, and sales channels.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use askama::Template;
use chrono::{DurationRound, TimeDelta};
use order_service::db::{self, Db, DbError};
use order_service::id::TenantId;
use order_service::issues::health::{self, Health, HealthState};
use order_service::issues::{self, Tally};
use order_service::orders::rows::order::{channels, dates};
use order_service::problem::Problem;

use super::books::BooksSummary;
use super::chart::{Column, axis_top, columns};
use super::display::{DisplayTime, MAX_COUNT, capped_count, span};
use super::layout::Layout;
use super::orders::criteria::NO_CHANNEL;
use super::queries;
use super::request::{DeskContext, html};

/// The maximum number of channels that are queried.
const MAX_CHANNELS: usize = 50;

/// The last 24 hours touch this many hours of the clock. The charts leave out the first, which has
/// partly passed out of that period.
const HOURS: usize = 25;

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
    books: BooksSummary,
    /// The connections that are in use.
    connections: Vec<Health>,
    /// The number of issues.
    issues: String,
    /// The age of the oldest issue.
    oldest: Option<String>,
    /// The number of orders with a message that waits for the ERP.
    backlog: i64,
    late: i64,
    median_delivery_time: Option<String>,
    /// The orders of all channels.
    total: Series,
    /// The count at the top of their chart.
    top: i64,
    channels: Vec<Channel>,
    /// The axis labels, one every six hours.
    axis: Vec<DisplayTime>,
}

/// Orders by hour.
struct Series {
    columns: Vec<Column>,
    /// The counts as text, for screen readers.
    figures: String,
    orders: i64,
}

impl Series {
    /// `max` is the count at the chart's full height.
    fn new(counts: &[i64], max: i64) -> Series {
        let figures = counts[1..]
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        Series {
            columns: columns(&counts[1..], max),
            figures,
            orders: counts.iter().sum(),
        }
    }
}

/// The recent orders of a sales channel.
struct Channel {
    name: String,
    series: Series,
    last: Option<DisplayTime>,
    silent_for: Option<String>,
}

impl Channel {
    /// Its value in the filter of the order list.
    fn filter(&self) -> &str {
        if self.name.is_empty() {
            NO_CHANNEL
        } else {
            &self.name
        }
    }
}

/// The query results for the page.
struct OverviewData {
    tally: Tally,
    backlog: i64,
    late: i64,
    books: BooksSummary,
    connections: Vec<Health>,
    /// The orders of all channels, by hour.
    hourly: Vec<i64>,
    channels: Vec<Channel>,
    delivery_times: Vec<TimeDelta>,
}

/// `GET /desk`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (layout, mut found) = context.read_with_layout(read).await?;
    let now = layout.now;
    found
        .connections
        .retain(|connection| connection.state != HealthState::NotUsed);
    found.delivery_times.sort_unstable();
    let top = axis_top(found.hourly[1..].iter().copied().max().unwrap_or_default());
    Ok(html(&Page {
        sentence: sentence(found.tally.count, &found.connections),
        books: found.books,
        backlog: found.backlog,
        late: found.late,
        connections: found.connections,
        issues: capped_count(found.tally.count),
        oldest: found.tally.oldest.map(|oldest| span(now - oldest)),
        median_delivery_time: found
            .delivery_times
            .get(found.delivery_times.len() / 2)
            .copied()
            .map(span),
        total: Series::new(&found.hourly, top),
        top,
        channels: found.channels,
        axis: hours(now).skip(1).step_by(6).map(DisplayTime).collect(),
        layout,
    }))
}

fn sentence(issues: i64, connections: &[Health]) -> String {
    let any =
        |is: fn(HealthState) -> bool| connections.iter().any(|connection| is(connection.state));
    let connection = if any(HealthState::is_down) {
        Some("connection is down")
    } else if any(|state| state == HealthState::Paused) {
        Some("connection is paused")
    } else if any(|state| state == HealthState::Behind) {
        Some("connection is behind")
    } else {
        None
    };
    let issues = match issues {
        0 => {
            return connection.map_or("Nothing needs attention".to_owned(), |connection| {
                format!("A {connection}")
            });
        }
        1 => "1 issue needs attention".to_owned(),
        count => format!("{} issues need attention", capped_count(count)),
    };
    connection.map_or(issues.clone(), |connection| {
        format!("{issues}, and a {connection}")
    })
}

fn read(db: &mut Db, tenant_id: &TenantId) -> Result<OverviewData, DbError> {
    let now = db.now()?;
    let counts = hourly_counts(db, tenant_id, now)?;
    Ok(OverviewData {
        tally: issues::tally(db, tenant_id, MAX_COUNT)?,
        backlog: queries::count_waiting_orders(db, tenant_id)?,
        late: dates::count_late(db, tenant_id, now)?,
        books: BooksSummary::read(db, tenant_id)?,
        connections: health::of_tenant(db, tenant_id)?,
        hourly: (0..HOURS)
            .map(|hour| counts.values().map(|counts| counts[hour]).sum())
            .collect(),
        channels: channels(db, tenant_id, counts, now)?,
        delivery_times: queries::delivery_times(db, tenant_id, now - TimeDelta::days(1))?,
    })
}

/// The start of each of the [`HOURS`]. The current hour is the last.
fn hours(now: db::Timestamp) -> impl Iterator<Item = db::Timestamp> {
    let first = now.duration_trunc(TimeDelta::hours(1)).unwrap_or(now) - TimeDelta::days(1);
    (0..)
        .map(move |hour| first + TimeDelta::hours(hour))
        .take(HOURS)
}

/// The orders of each channel, by hour.
type Counts = BTreeMap<String, [i64; HOURS]>;

fn hourly_counts(db: &mut Db, tenant_id: &TenantId, now: db::Timestamp) -> Result<Counts, DbError> {
    let hours: Vec<String> = hours(now)
        .map(|hour| hour.format("%Y-%m-%d %H").to_string())
        .collect();
    let mut counts = Counts::new();
    for found in queries::hours(db, tenant_id, now - TimeDelta::days(1))? {
        if let Some(at) = hours.iter().position(|hour| *hour == found.begins) {
            counts.entry(found.channel).or_default()[at] += found.orders;
        }
    }
    Ok(counts)
}

/// The channels with orders in the last week. Silent channels come first.
fn channels(
    db: &mut Db,
    tenant_id: &TenantId,
    counts: Counts,
    now: db::Timestamp,
) -> Result<Vec<Channel>, DbError> {
    // Clients can create any number of channels, and each costs two queries.
    let mut busiest = Vec::from_iter(counts);
    busiest.sort_by_key(|(_, counts)| -counts.iter().sum::<i64>());
    let mut counts: BTreeMap<_, _> = busiest.into_iter().take(MAX_CHANNELS).collect();
    for channel in channels::list(db, tenant_id, MAX_CHANNELS)? {
        counts.entry(channel).or_default();
    }
    let most = counts.values().flatten().copied().max().unwrap_or_default();
    let mut channels = Vec::new();
    for (name, counts) in counts {
        let last = channels::last_order(db, tenant_id, &name)?;
        let Some(last) = last.filter(|last| now - *last < TimeDelta::days(8)) else {
            continue;
        };
        let week = TimeDelta::days(7);
        let is_silent = queries::sold(db, tenant_id, &name, last - week, now - week, MISSED)?;
        channels.push(Channel {
            series: Series::new(&counts, most),
            last: Some(DisplayTime(last)),
            silent_for: is_silent.then(|| span(now - last)),
            name,
        });
    }
    channels.sort_by_key(|channel| (channel.silent_for.is_none(), -channel.series.orders));
    channels.truncate(CHANNELS);
    Ok(channels)
}
