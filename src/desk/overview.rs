//! `/desk`: is everything well? One sentence, then the other sides, the channels and what waits.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use askama::Template;
use chrono::{DurationRound, TimeDelta};

use super::chart::{Column, Spans, columns};
use super::door::{Visit, html};
use super::frame::Frame;
use super::queries;
use super::words::{MOST_COUNTED, Moment, counted, span};
use crate::connection::{self, Connection, Destination};
use crate::db::{self, Db, DbError};
use crate::issues::{self, Tally};
use crate::problem::Problem;
use crate::search;
use crate::shop::{self, Shop};

/// The most channels that are looked at.
const MOST_CHANNELS: usize = 50;

/// How many hours the pictures show.
const HOURS: i64 = 24;

/// The most channels that are shown: those that sold the most.
const CHANNELS: usize = 12;

/// A channel is silent when it sold at least so many orders in the same hours a week ago, and none now.
const MISSED: i64 = 3;

#[derive(Template)]
#[template(path = "overview.html")]
struct Page {
    frame: Frame,
    sentence: String,
    connections: Vec<Health>,
    oldest: Option<String>,
    today: i64,
    channels: Vec<Channel>,
    /// When every sixth of the hours began.
    axis: Vec<Moment>,
    waiting: Spans,
    ways: Spans,
}

/// How the ERP or the mail server does.
struct Health {
    name: String,
    state: &'static str,
    is_well: bool,
    detail: String,
    until: Option<Moment>,
}

impl Health {
    fn of(destination: Destination, all: &[Connection]) -> Health {
        let name = match destination {
            Destination::Erp | Destination::Refunds => "ERP".to_owned(),
            Destination::Mail => "mail server".to_owned(),
            Destination::Shop(_) => format!("way back to {destination}"),
        };
        let Some(found) = all.iter().find(|connection| connection.destination == destination) else {
            let detail = "Nobody has connected one. What is to go there waits.".to_owned();
            return Health { name, state: "missing", is_well: false, detail, until: None };
        };
        match (found.paused_until, found.poll_fault.clone()) {
            (None, Some(detail)) => Health { name, state: "has a fault", is_well: false, detail, until: None },
            (None, None) => Health { name, state: "works", is_well: true, detail: found.kind.clone(), until: None },
            (Some(until), _) => {
                let detail = found.pause_reason.clone().unwrap_or_default();
                Health { name, state: "rests", is_well: false, detail, until: Some(Moment(until)) }
            }
        }
    }
}

impl From<&Shop> for Health {
    fn from(shop: &Shop) -> Health {
        let faults: Vec<&str> = shop.faults().map(|(_, fault, _)| fault).collect();
        let (state, is_well) = match &faults[..] {
            _ if shop.paused_at.is_some() => ("is paused", false),
            [] => ("sends its orders", true),
            _ => ("has a fault", false),
        };
        Health { name: shop.channel.clone(), state, is_well, detail: faults.join(" "), until: None }
    }
}

/// A sales channel in the last hours.
struct Channel {
    name: String,
    columns: Vec<Column>,
    /// The counts as a sentence for a screen reader.
    figures: String,
    orders: i64,
    last: Option<Moment>,
    silent_for: Option<String>,
}

/// What is read for the page.
struct Found {
    tally: Tally,
    connections: Vec<Connection>,
    shops: Vec<Shop>,
    channels: Vec<Channel>,
    waiting: Vec<db::Timestamp>,
    ways: Vec<TimeDelta>,
}

/// `GET /desk`.
pub async fn show(visit: Visit) -> Result<HttpResponse, Problem> {
    let (frame, found) = visit.look(read).await?;
    let now = frame.now;
    let connections =
        connection::shown(&found.connections).map(|destination| Health::of(destination, &found.connections));
    let connections = connections.chain(found.shops.iter().map(Health::from)).collect();
    Ok(html(&Page {
        sentence: sentence(found.tally.count),
        connections,
        oldest: found.tally.oldest.map(|oldest| span(now - oldest)),
        today: found.channels.iter().map(|channel| channel.orders).sum(),
        channels: found.channels,
        axis: (0..HOURS).step_by(6).map(|hour| Moment(begin(now) + TimeDelta::hours(hour))).collect(),
        waiting: Spans::of("On its way now, since", found.waiting.into_iter().map(|since| now - since)),
        ways: Spans::of("From the shop to the ERP, last 24 hours", found.ways.into_iter()),
        frame,
    }))
}

fn sentence(count: i64) -> String {
    match count {
        0 => "Nothing needs you".to_owned(),
        1 => "1 waits for you".to_owned(),
        count => format!("{} wait for you", counted(count)),
    }
}

fn read(db: &mut Db, tenant_id: &str) -> Result<Found, DbError> {
    let now = db.now()?;
    let since = now - TimeDelta::hours(HOURS);
    Ok(Found {
        tally: issues::tally(db, tenant_id, MOST_COUNTED)?,
        connections: connection::all(db, tenant_id)?,
        shops: shop::of_tenant(db, tenant_id)?,
        channels: channels(db, tenant_id, now)?,
        waiting: queries::waiting(db, tenant_id)?,
        ways: queries::ways(db, tenant_id, since)?,
    })
}

/// When the first hour of the pictures began: this one is the last.
fn begin(now: db::Timestamp) -> db::Timestamp {
    now.duration_trunc(TimeDelta::hours(1)).unwrap_or(now) - TimeDelta::hours(HOURS - 1)
}

/// The channels that sold something in the last week, with their hours. Those that are silent now come first.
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
    // Clients name channels freely, and each costs two queries.
    let mut busiest = Vec::from_iter(counts);
    busiest.sort_by_key(|(_, counts)| -counts.iter().sum::<i64>());
    let mut counts: BTreeMap<_, _> = busiest.into_iter().take(MOST_CHANNELS).collect();
    for channel in search::channels(db, tenant_id, MOST_CHANNELS)? {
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
            last: Some(Moment(last)),
            silent_for: is_silent.then(|| span(now - last)),
            name,
        });
    }
    channels.sort_by_key(|channel| (channel.silent_for.is_none(), -channel.orders));
    channels.truncate(CHANNELS);
    Ok(channels)
}
