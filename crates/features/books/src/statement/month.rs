//! A calendar month in a tenant's time zone.

use std::fmt;
use std::ops::Range;

use chrono::{Datelike, Months, NaiveDate, TimeDelta};
use order_service::connections::time_zone::{self, Tz};
use order_service::db::Timestamp;

/// A calendar month in a time zone. It displays as `2026-12`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Month {
    first_day: NaiveDate,
    /// Its first moment, and that of the next month, in UTC.
    start: Timestamp,
    end: Timestamp,
    zone: Tz,
}

impl Month {
    /// The month that has this day.
    #[must_use]
    pub fn of(day: NaiveDate, zone: Tz) -> Month {
        let first_day = day.with_day(1).unwrap_or(day);

        Month {
            first_day,
            start: time_zone::start_of(zone, first_day),
            end: time_zone::start_of(zone, first_day + Months::new(1)),
            zone,
        }
    }

    /// Reads a month such as `2026-12`. The year needs four digits.
    #[must_use]
    pub fn parse(text: &str, zone: Tz) -> Option<Month> {
        let day: NaiveDate = format!("{text}-01").parse().ok()?;
        let is_plausible = (1900..3000).contains(&day.year());
        is_plausible.then(|| Month::of(day, zone))
    }

    /// The month before this one.
    #[must_use]
    pub fn previous(self) -> Month {
        Month::of(self.first_day - Months::new(1), self.zone)
    }

    /// The month after this one.
    #[must_use]
    pub fn next(self) -> Month {
        Month::of(self.first_day + Months::new(1), self.zone)
    }

    /// Its name, such as `December 2026`.
    #[must_use]
    pub fn name(self) -> String {
        self.first_day.format("%B %Y").to_string()
    }

    /// The time zone in which it begins and ends.
    #[must_use]
    pub fn zone(self) -> Tz {
        self.zone
    }

    /// The date of a moment in its time zone.
    pub(super) fn day_of(self, moment: Timestamp) -> NaiveDate {
        time_zone::day(self.zone, moment)
    }

    pub(super) fn has_day(self, day: NaiveDate) -> bool {
        (day.year(), day.month()) == (self.first_day.year(), self.first_day.month())
    }

    /// The three months before it. The ERP may post their orders in this one.
    pub(super) fn quarter_before(self) -> Range<Timestamp> {
        self.previous().previous().previous().start..self.start
    }

    /// The month and a day at each end, which also covers the ERP's dates. They have no zone.
    pub(super) fn with_margin(self) -> Range<Timestamp> {
        self.start - TimeDelta::days(1)..self.end + TimeDelta::days(1)
    }
}

impl fmt::Display for Month {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.first_day.format("%Y-%m"))
    }
}
