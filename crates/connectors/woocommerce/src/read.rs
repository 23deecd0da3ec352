//! Reads fields in every form that PHP and plugins give them: a number as a string, a text with
//! markup, a list as an object with numeric keys.

use std::borrow::Cow;
use std::sync::LazyLock;

use model::json::Json;
use model::money::exact;
use model::time::{self, Timestamp};
use regex::Regex;
use rust_decimal::Decimal;

/// The limit of amounts and quantities, 10^15. Sums of smaller values cannot overflow.
const TOO_LARGE: Decimal = Decimal::from_parts(2_764_472_320, 232_830, 0, false, 0);

/// The most bytes of an id, which becomes part of idempotency keys and indexes.
const MAX_ID: usize = 128;

/// A non-empty text without markup. The shop writes `""`, `false` or `[]` for a missing value;
/// other values are returned as JSON.
pub(super) fn text<'a>(of: &'a Json, name: &str) -> Option<Cow<'a, str>> {
    let text = match of.get(name)? {
        Json::Text(text) => plain(text),
        Json::Number(number) => number.as_str().into(),
        Json::Null | Json::Bool(false) => return None,
        Json::Array(elements) if elements.is_empty() => return None,
        Json::Object(fields) if fields.is_empty() => return None,
        other => other.to_string().into(),
    };
    (!text.is_empty()).then_some(text)
}

/// A text without its markup: `Salt & Pepper` for `Salt &amp; <b>Pepper</b>`.
pub(super) fn plain(text: &str) -> Cow<'_, str> {
    static TAG: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"</?[A-Za-z][^<>]*>").expect("the pattern is valid"));
    if !text.contains(['<', '&']) {
        return text.into();
    }
    html_escape::decode_html_entities(&TAG.replace_all(text, ""))
        .into_owned()
        .into()
}

/// The elements of a list. PHP turns a filtered list into an object with numeric keys.
pub(super) fn list<'a>(of: &'a Json, name: &str) -> Vec<&'a Json> {
    let is_number = |name: &str| name.bytes().all(|byte| byte.is_ascii_digit());
    match of.get(name) {
        Some(Json::Array(elements)) => elements.iter().collect(),
        Some(Json::Object(fields)) if fields.iter().all(|(name, _)| is_number(name)) => {
            fields.iter().map(|(_, element)| element).collect()
        }
        Some(one @ Json::Object(_)) => vec![one],
        _ => Vec::new(),
    }
}

/// A number, even if it is written as a string.
pub(super) fn number(of: &Json, name: &str) -> Option<Decimal> {
    let number = match of.get(name)? {
        Json::Number(number) => exact(number.as_str()),
        Json::Text(text) => exact(text.trim()),
        _ => None,
    };
    number
        .filter(|number| number.abs() < TOO_LARGE)
        .map(|number| number.round_dp(6).normalize())
}

/// The id of an order, a line, a tax or a refund.
pub(super) fn id(of: &Json) -> Option<String> {
    id_in(of, "id")
}

/// An id: a number with all its digits, or a plugin's string.
pub(super) fn id_in(of: &Json, name: &str) -> Option<String> {
    let id = match of.get(name)? {
        Json::Number(number) => number.as_str(),
        Json::Text(text) => text,
        _ => return None,
    };
    (1..=MAX_ID).contains(&id.len()).then(|| id.to_owned())
}

/// A timestamp. The shop writes UTC without an offset.
pub(super) fn instant(of: &Json, name: &str) -> Option<Timestamp> {
    // A signed year may be outside PostgreSQL's range.
    let text = of
        .text(name)
        .filter(|text| text.starts_with(|first: char| first.is_ascii_digit()))?;
    time::from_rfc3339(&format!("{text}Z"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::body::Body;
    use model::json;
    use model::order::Order;

    #[test]
    fn the_largest_amount_is_that_of_an_order() {
        for (total, fits) in [("999999999999999", true), ("1000000000000000", false)] {
            let line = format!(r#"{{"kind":"fee","name":"A","qty":1,"total":"{total}"}}"#);
            let order = format!(
                r#"{{"customerId":"c","currency":"EUR","pricesIncludeTax":true,"items":[{{"sku":"A","qty":1}},{line}]}}"#
            );
            let [line, order] =
                [line, order].map(|text| json::parse(text.as_bytes()).expect("it is JSON"));

            assert_eq!(Order::parse(&order).is_ok(), fits, "{total}");
            assert_eq!(number(&line, "total").is_some(), fits, "{total}");
        }
    }

    #[test]
    fn strings_and_numbers_are_read_in_every_php_form() {
        let of = json::parse(
            br#"{"a":"Salt &amp; <b>Pepper</b> &lt;3","b":42,"c":"","d":false,"e":[],"f":["x"],"g":"2.5","h":2.5,"i":"AVATAX","j":"I <3 & you"}"#,
        );
        let of = of.expect("it is JSON");
        let texts = ["a", "b", "c", "d", "e", "f", "j", "none"]
            .map(|name| text(&of, name).map(Cow::into_owned));
        let expected = [
            Some("Salt & Pepper <3"),
            Some("42"),
            None,
            None,
            None,
            Some(r#"["x"]"#),
            Some("I <3 & you"),
            None,
        ];
        assert_eq!(texts, expected.map(|text| text.map(str::to_owned)));
        assert_eq!(
            (number(&of, "g"), number(&of, "a")),
            (number(&of, "h"), None)
        );
        assert_eq!(
            (id_in(&of, "i"), id_in(&of, "b")),
            (Some("AVATAX".to_owned()), Some("42".to_owned()))
        );
    }
}
