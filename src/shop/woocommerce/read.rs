//! Reads the members of what a shop sends, in each shape that PHP and plugins give them: a number as text, a text with markup, a
//! list as an object with numbered names. What has no such shape is kept as it came, as JSON text.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;
use rust_decimal::Decimal;

use crate::db;
use crate::json::Json;
use crate::money::exact;

/// Amounts and quantities from here on are no real ones. Sums of those below it cannot overflow.
const TOO_LARGE: Decimal = Decimal::from_parts(2_764_472_320, 232_830, 0, false, 0);

/// The most bytes of an id. It becomes a part of idempotency keys and of indexes.
const MAX_ID: usize = 128;

/// A text that says something, as people read it. The shop writes `""`, `false` or `[]` for what it does not know.
pub(super) fn text<'a>(of: &'a Json, name: &str) -> Option<Cow<'a, str>> {
    let text = match of.get(name)? {
        Json::Text(text) => plain(text),
        Json::Number(number) => number.as_str().into(),
        Json::Null | Json::Bool(false) => return None,
        Json::Array(elements) if elements.is_empty() => return None,
        Json::Object(members) if members.is_empty() => return None,
        other => other.to_string().into(),
    };
    (!text.is_empty()).then_some(text)
}

/// A text without its markup: `Salt & Pepper` for `Salt &amp; <b>Pepper</b>`.
pub fn plain(text: &str) -> Cow<'_, str> {
    static TAG: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"</?[A-Za-z][^<>]*>").expect("the pattern is valid"));
    if !text.contains(['<', '&']) {
        return text.into();
    }
    html_escape::decode_html_entities(&TAG.replace_all(text, "")).into_owned().into()
}

/// The elements of a list. Where PHP has filtered one, it is an object with numbered names.
pub(super) fn list<'a>(of: &'a Json, name: &str) -> Vec<&'a Json> {
    let is_number = |name: &str| name.bytes().all(|byte| byte.is_ascii_digit());
    match of.get(name) {
        Some(Json::Array(elements)) => elements.iter().collect(),
        Some(Json::Object(members)) if members.iter().all(|(name, _)| is_number(name)) => {
            members.iter().map(|(_, element)| element).collect()
        }
        Some(one @ Json::Object(_)) => vec![one],
        _ => Vec::new(),
    }
}

/// A number, also where it is written as text.
pub(super) fn number(of: &Json, name: &str) -> Option<Decimal> {
    let number = match of.get(name)? {
        Json::Number(number) => exact(number.as_str()),
        Json::Text(text) => exact(text.trim()),
        _ => None,
    };
    number.filter(|number| number.abs() < TOO_LARGE).map(|number| number.round_dp(6).normalize())
}

/// The id of an order, a line, a tax or a refund.
pub(super) fn id(of: &Json) -> Option<String> {
    id_in(of, "id")
}

/// A member that is an id: a number with every digit, or a plugin's own name.
pub(super) fn id_in(of: &Json, name: &str) -> Option<String> {
    let id = match of.get(name)? {
        Json::Number(number) => number.as_str(),
        Json::Text(text) => text,
        _ => return None,
    };
    (1..=MAX_ID).contains(&id.len()).then(|| id.to_owned())
}

/// A moment of the shop, which writes UTC without saying so.
pub(super) fn instant(of: &Json, name: &str) -> Option<db::Timestamp> {
    // A year with a sign may be none that PostgreSQL can store.
    let text = of.text(name).filter(|text| text.starts_with(|first: char| first.is_ascii_digit()))?;
    db::from_rfc3339(&format!("{text}Z"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    #[test]
    fn the_largest_amount_is_that_of_an_order() {
        assert_eq!(TOO_LARGE.to_string(), "1000000000000000");
    }

    #[test]
    fn each_shape_of_a_text_and_of_a_number_says_the_same() {
        let of = json::parse(
            br#"{"a":"Salt &amp; <b>Pepper</b> &lt;3","b":42,"c":"","d":false,"e":[],"f":["x"],"g":"2.5","h":2.5,"i":"AVATAX","j":"I <3 & you"}"#,
        );
        let of = of.expect("it is JSON");
        let texts = ["a", "b", "c", "d", "e", "f", "j", "none"].map(|name| text(&of, name).map(Cow::into_owned));
        let expected =
            [Some("Salt & Pepper <3"), Some("42"), None, None, None, Some(r#"["x"]"#), Some("I <3 & you"), None];
        assert_eq!(texts, expected.map(|text| text.map(str::to_owned)));
        assert_eq!((number(&of, "g"), number(&of, "a")), (number(&of, "h"), None));
        assert_eq!((id_in(&of, "i"), id_in(&of, "b")), (Some("AVATAX".to_owned()), Some("42".to_owned())));
    }
}
