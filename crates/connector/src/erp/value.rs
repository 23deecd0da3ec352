//! Helpers to build JSON requests and read responses by path, without binary floats.

use model::json::{Json, Number};
use model::money;
use rust_decimal::Decimal;

/// A string, or `null`.
#[must_use]
pub fn optional(value: Option<&str>) -> Json {
    value.map_or(Json::Null, Json::from)
}

/// An integer.
#[must_use]
pub fn integer(value: i64) -> Json {
    number(Decimal::from(value))
}

/// An exact number.
#[must_use]
pub fn number(value: Decimal) -> Json {
    Json::Number(
        Number::from_decimal(&value.normalize().to_string())
            .expect("a decimal is written as a decimal"),
    )
}

/// An array.
pub fn list(values: impl IntoIterator<Item = Json>) -> Json {
    Json::Array(values.into_iter().collect())
}

/// One clause of a search domain.
#[must_use]
pub fn condition(field: &str, operator: &str, value: Json) -> Json {
    list([field.into(), operator.into(), value])
}

/// The non-null value at a path of field names.
#[must_use]
pub fn at<'a>(record: &'a Json, path: &[&str]) -> Option<&'a Json> {
    path.iter()
        .try_fold(record, |record, name| record.get(name))
        .filter(|value| !value.is_null())
}

/// The id or other integer at a path.
#[must_use]
pub fn id(record: &Json, path: &[&str]) -> Option<i64> {
    at(record, path)?.as_number()?.as_str().parse().ok()
}

/// The array in a field, or an empty slice.
#[must_use]
pub fn records<'a>(record: &'a Json, field: &str) -> &'a [Json] {
    record
        .get(field)
        .and_then(Json::as_array)
        .unwrap_or_default()
}

/// The trimmed string at a path, unless it is blank.
#[must_use]
pub fn text<'a>(record: &'a Json, path: &[&str]) -> Option<&'a str> {
    Some(at(record, path)?.as_text()?.trim()).filter(|text| !text.is_empty())
}

/// A quantity, rounded to remove the ERP's floating-point error.
#[must_use]
pub fn quantity(record: &Json, field: &str) -> Option<Decimal> {
    Some(money::bounded(record.get(field)?.as_number()?.as_str())?.round_dp(6))
}
