//! From the text of a setting to its value. `.env.example` is the one list of settings: the program takes their names and defaults from
//! that file, so the two cannot differ. A parser that refuses a text says what it allows.

use std::fmt::Display;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use super::{BadSetting, database};

/// The name and the default of every setting: the lines `#NAME=default` of `.env.example`.
pub fn settings() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("../../.env.example").lines();
    lines.filter(|line| !line.starts_with("# ")).filter_map(|line| line.strip_prefix('#')?.split_once('='))
}

/// The text that holds where a setting is not set.
pub(super) fn default(name: &str) -> &'static str {
    settings().find(|(known, _)| *known == name).expect(".env.example lists every setting").1
}

/// Names that were settings once, and change nothing any more. A service does not fail to start at an upgrade because of them.
pub(super) const RETIRED: &[&str] = &["ORDERS_CLEANER_BATCH", "ORDERS_WORKERS"];

/// Gives the value of a text, or says in words what is allowed.
pub(super) trait Parser<T>: FnOnce(&str) -> Result<T, String> {}

impl<T, F: FnOnce(&str) -> Result<T, String>> Parser<T> for F {}

/// Gives the text of a variable, or `None` where the variable is not set.
pub(super) struct Variables<'a>(pub(super) &'a dyn Fn(&str) -> Option<String>);

impl Variables<'_> {
    /// The value of a setting, or its default.
    pub(super) fn read<T>(&self, name: &'static str, parse: impl Parser<T>) -> Result<T, BadSetting> {
        let text = self.0(name).unwrap_or_else(|| default(name).to_owned());
        parse(text.trim()).map_err(|allowed| {
            let shown = if name == "DATABASE_URL" { database::without_password(&text) } else { text.clone() };
            BadSetting::Value { name, shown: shown.escape_debug().to_string(), allowed }
        })
    }
}

/// A parser of a function that only says yes or no.
pub(super) fn allowing<T>(allowed: impl Into<String>, parse: impl FnOnce(&str) -> Option<T>) -> impl Parser<T> {
    move |text: &str| parse(text).ok_or_else(|| allowed.into())
}

/// Allows `word` as well, such as `off` or `auto`. Its value is `None`.
pub(super) fn word_or<T>(word: &'static str, parse: impl Parser<T>) -> impl Parser<Option<T>> {
    move |text: &str| {
        let value = (text != word).then(|| parse(text)).transpose();
        value.map_err(|allowed| format!("{allowed}, or '{word}'"))
    }
}

pub(super) fn address() -> impl Parser<SocketAddr> {
    allowing("an IP address and a port, such as 127.0.0.1:8080 or [::1]:8080", |text| text.parse().ok())
}

pub(super) fn number<N: FromStr + PartialOrd + Display>(range: RangeInclusive<N>) -> impl Parser<N> {
    let allowed = format!("a whole number from {} to {}", range.start(), range.end());
    allowing(allowed, move |text| text.parse().ok().filter(|number| range.contains(number)))
}

/// A duration such as `250ms`, `5s`, `15m`, `72h` or `7d`, between two limits that are written the same way. The unit is required: a
/// bare number would be read as seconds by one person and as milliseconds by the next.
pub(super) fn duration(least: &'static str, most: &'static str) -> impl Parser<Duration> {
    duration_from((least, limit(least)), most)
}

/// As [`duration`], where another setting gives the lower limit: its words and its value.
pub(super) fn duration_from((words, least): (&'static str, Duration), most: &'static str) -> impl Parser<Duration> {
    allowing(format!("a duration from {words} to {most}"), move |text| {
        humantime::parse_duration(text).ok().filter(|duration| (least..=limit(most)).contains(duration))
    })
}

fn limit(text: &str) -> Duration {
    humantime::parse_duration(text).expect("a limit is a duration")
}

pub(super) fn switch() -> impl Parser<bool> {
    allowing("on or off", |text| matches!(text, "on" | "off").then_some(text == "on"))
}

/// A filter whose every part names a level. The grammar also allows a bare word that is none, as the name of a part whose whole
/// log is wanted: `warning` would then silence all others.
pub(super) fn log_filter() -> impl Parser<String> {
    allowing("a level (error, warn, info, debug, trace, off) or a list such as info,order_service=debug", |text| {
        let parsed = env_filter::Builder::new().try_parse(text).is_ok();
        let (parts, _pattern) = text.split_once('/').unwrap_or((text, ""));
        let levels = parts.split(',').all(|part| part.contains('=') || part.trim().parse::<log::LevelFilter>().is_ok());
        (parsed && levels).then(|| text.to_owned())
    })
}
