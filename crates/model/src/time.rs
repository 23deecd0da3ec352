//! Timestamps and their text form in the API.

use chrono::{Datelike, SecondsFormat, SubsecRound, TimeDelta};

/// A point in time, in UTC.
pub type Timestamp = chrono::NaiveDateTime;

/// Go and .NET send an unset time as the year 1, and other languages as 1970.
const FIRST_YEAR: i32 = 2000;

const MAX_AHEAD: TimeDelta = TimeDelta::days(366);

/// Whether no sale can have happened at this time, so that it can only be a placeholder or a slip.
#[must_use]
pub fn is_impossible(time: Timestamp, now: Timestamp) -> bool {
    time.year() < FIRST_YEAR || time > now + MAX_AHEAD
}

/// Formats a timestamp as RFC 3339 in UTC, with milliseconds.
#[must_use]
pub fn rfc3339(timestamp: Timestamp) -> String {
    timestamp
        .and_utc()
        .to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// Parses RFC 3339 with the offset `Z`, truncated to milliseconds: the precision of [`rfc3339`] and
/// of both databases.
#[must_use]
pub fn from_rfc3339(text: &str) -> Option<Timestamp> {
    let timestamp = Timestamp::parse_from_str(text, "%Y-%m-%dT%H:%M:%S%.fZ").ok()?;
    Some(timestamp.trunc_subsecs(3))
}
