//! The options of the make targets, which reach the tests as environment variables.

use std::fmt::Debug;
use std::str::FromStr;

/// The variable's value, unless it is missing or empty.
#[expect(clippy::disallowed_methods, reason = "not a setting of the service")]
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The variable's value as a whole number, or else `default`.
pub fn number_or<T: FromStr<Err: Debug>>(name: &str, default: T) -> T {
    variable(name).map_or(default, |text| text.parse().expect("a whole number"))
}
