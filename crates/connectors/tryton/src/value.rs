//! Tryton's JSON encoding of decimals, dates and relations, on top of the shared helpers.

use chrono::{Datelike, NaiveDate, Timelike};
pub(super) use connector::erp::value::*;
use model::json::Json;
use model::money;
use model::time::Timestamp;
use rust_decimal::Decimal;

pub(super) fn amount(value: Decimal) -> Json {
    Json::object([
        ("__class__", Json::from("Decimal")),
        ("decimal", Json::from(value.to_string())),
    ])
}

pub(super) fn date(day: NaiveDate) -> Json {
    Json::object([
        ("__class__", Json::from("date")),
        ("year", integer(i64::from(day.year()))),
        ("month", integer(i64::from(day.month()))),
        ("day", integer(i64::from(day.day()))),
    ])
}

pub(super) fn instant(moment: Timestamp) -> Json {
    Json::object([
        ("__class__", Json::from("datetime")),
        ("year", integer(i64::from(moment.year()))),
        ("month", integer(i64::from(moment.month()))),
        ("day", integer(i64::from(moment.day()))),
        ("hour", integer(i64::from(moment.hour()))),
        ("minute", integer(i64::from(moment.minute()))),
        ("second", integer(i64::from(moment.second()))),
        (
            "microsecond",
            integer(i64::from(moment.nanosecond() / 1_000)),
        ),
    ])
}

/// The [`instant`] in a field, to the second.
pub(super) fn timestamp(record: &Json, field: &str) -> Option<Timestamp> {
    let part = |name| u32::try_from(id(record, &[field, name])?).ok();

    let year = i32::try_from(part("year")?).ok()?;
    let day = NaiveDate::from_ymd_opt(year, part("month")?, part("day")?)?;
    day.and_hms_opt(part("hour")?, part("minute")?, part("second")?)
}

/// The action that creates nested records.
pub(super) fn create(records: impl IntoIterator<Item = Json>) -> Json {
    list([list([Json::from("create"), list(records)])])
}

/// The action that links existing records.
pub(super) fn linked(ids: &[i64]) -> Json {
    list([list([
        Json::from("add"),
        list(ids.iter().copied().map(integer)),
    ])])
}

/// The ids at a path, which holds either ids or records.
pub(super) fn ids(record: &Json, path: &[&str]) -> Option<Vec<i64>> {
    let each = at(record, path)?.as_array()?.iter();
    each.map(|value| id(value, &[]).or_else(|| id(value, &["id"])))
        .collect()
}

/// The decimal at a path.
pub(super) fn decimal(record: &Json, path: &[&str]) -> Option<Decimal> {
    money::bounded(at(record, path)?.text("decimal")?)
}
