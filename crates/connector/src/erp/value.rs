//! JSON for ERPs, both ways: a request is put together from these, and an answer is read by paths. No number becomes a binary
//! float.

use model::json::{Json, Number};
use model::money;
use rust_decimal::Decimal;

/// The text, or `null` where there is none.
pub fn optional(value: Option<&str>) -> Json {
    value.map_or(Json::Null, Json::from)
}

pub fn integer(value: i64) -> Json {
    number(Decimal::from(value))
}

/// A number with every digit.
pub fn number(value: Decimal) -> Json {
    Json::Number(Number::from_decimal(&value.normalize().to_string()).expect("a decimal is written as a decimal"))
}

pub fn list(values: impl IntoIterator<Item = Json>) -> Json {
    Json::Array(values.into_iter().collect())
}

/// A condition of a domain.
pub fn condition(field: &str, operator: &str, value: Json) -> Json {
    list([field.into(), operator.into(), value])
}

/// What stands at the end of a path of members.
pub fn at<'a>(record: &'a Json, path: &[&str]) -> Option<&'a Json> {
    path.iter().try_fold(record, |record, name| record.get(name)).filter(|value| !value.is_null())
}

/// The id of a record, or any other whole number, at the end of a path.
pub fn id(record: &Json, path: &[&str]) -> Option<i64> {
    at(record, path)?.as_number()?.as_str().parse().ok()
}

/// The records in a field; none where the field is empty.
pub fn records<'a>(record: &'a Json, field: &str) -> &'a [Json] {
    record.get(field).and_then(Json::as_array).unwrap_or_default()
}

/// The text at the end of a path, unless it is blank.
pub fn text<'a>(record: &'a Json, path: &[&str]) -> Option<&'a str> {
    super::words::said(at(record, path)?.as_text()?)
}

/// A quantity. An ERP keeps it as a binary float, which shows digits that nobody meant.
pub fn quantity(record: &Json, field: &str) -> Option<Decimal> {
    Some(money::told(record.get(field)?.as_number()?.as_str())?.round_dp(6))
}
