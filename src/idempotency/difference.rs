//! Lets a key conflict name the fields that differ from the first request, without revealing their
//! values. Truncated, keyed digests of the top-level fields are stored with the response, and
//! deleted with it.

use std::collections::BTreeMap;

use hmac::{Hmac, KeyInit, Mac};
use model::body::Violation;
use model::json::Json;
use sha2::Sha256;

use super::fingerprint::{Fingerprint, Intent};

/// The length of a stored digest, in bytes: enough to detect a difference, too short to identify a
/// value.
const DIGEST_BYTES: usize = 8;

/// Limits on the number of unknown fields and the length of their names, so that an invalid body
/// cannot inflate the stored row.
const MAX_UNKNOWN: usize = 20;
const MAX_UNKNOWN_NAME: usize = 64;

/// The digests of the normalised body's top-level fields, as a JSON object.
///
/// Each is an HMAC keyed with the fingerprint, so equal values in two orders have different
/// digests.
///
/// # Panics
/// Never: a map of strings always serializes.
#[must_use]
pub(crate) fn field_digests(intent: &Intent, fingerprint: &Fingerprint) -> String {
    serde_json::to_string(&digests(intent, fingerprint.as_str()))
        .expect("a map of strings serializes")
}

fn digests<'a>(intent: &'a Intent, key: &str) -> BTreeMap<&'a str, String> {
    let fields = intent.normal.as_object().unwrap_or_default();
    let (known, mut others): (Vec<_>, Vec<_>) = fields
        .iter()
        .partition(|(name, _)| intent.table.field(name).is_some());
    others.retain(|(name, _)| name.len() <= MAX_UNKNOWN_NAME);
    others.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    others.truncate(MAX_UNKNOWN);
    let mac = Hmac::new_from_slice(key.as_bytes()).expect("a key of any length is allowed");
    known
        .into_iter()
        .chain(others)
        .map(|(name, value)| (name.as_ref(), digest(mac.clone(), value)))
        .collect()
}

fn digest(mut mac: Hmac<Sha256>, value: &Json) -> String {
    mac.update(value.canonical().as_bytes());
    hex::encode(&mac.finalize().into_bytes()[..DIGEST_BYTES])
}

/// A JSON Pointer to each field of `intent` that differs from the first request, whose digests are
/// `stored` and whose fingerprint is `fingerprint`. Empty if only the path or a precondition
/// differs.
#[must_use]
pub(crate) fn differences(intent: &Intent, stored: &str, fingerprint: &str) -> Vec<Violation> {
    let Ok(first) = serde_json::from_str::<BTreeMap<String, String>>(stored) else {
        return Vec::new();
    };
    let current = digests(intent, fingerprint);
    let mut names: Vec<&str> = first
        .keys()
        .map(String::as_str)
        .chain(current.keys().copied())
        .collect();
    names.sort_unstable();
    names.dedup();
    names
        .into_iter()
        .filter(|name| first.get(*name) != current.get(name))
        .map(differs)
        .collect()
}

/// The entry in a conflict's `details` for the top-level field `name`.
pub(crate) fn differs(name: &str) -> Violation {
    let pointer = format!("/{}", name.replace('~', "~0").replace('/', "~1"));
    Violation::new(
        pointer,
        "Differs",
        "This field differs from the first request with this key.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::body::Body;
    use model::json::parse;
    use model::order::Order;

    fn intent(body: &str) -> Intent {
        let body = parse(body.as_bytes()).unwrap();
        Intent {
            method: "POST",
            route: "/v1/orders",
            parameters: Vec::new(),
            if_match: None,
            if_none_match: None,
            table: Order::SCHEMA,
            normal: Order::SCHEMA.normal(&body),
            body,
        }
    }

    fn pointers(first: &str, second: &str) -> Vec<String> {
        let first = intent(first);
        let fingerprint = Fingerprint::of(&first);
        let stored = field_digests(&first, &fingerprint);
        differences(&intent(second), &stored, fingerprint.as_str())
            .into_iter()
            .map(|violation| violation.pointer)
            .collect()
    }

    #[test]
    fn changed_added_and_removed_fields_are_reported() {
        let first = r#"{"currency":"EUR","note":"a","items":[{"sku":"A","qty":1}]}"#;
        let second = r#"{"currency":"EUR","items":[{"sku":"A","qty":2}],"a/b~c":1}"#;
        assert_eq!(pointers(first, second), ["/a~1b~0c", "/items", "/note"]);
    }

    #[test]
    fn the_number_of_unknown_fields_is_capped() {
        let fields: Vec<String> = (0..5_000)
            .map(|number| format!(r#""m{number}":1"#))
            .collect();
        let long_name = "n".repeat(MAX_UNKNOWN_NAME + 1);
        let body = format!(r#"{{"note":"a",{},"{long_name}":1}}"#, fields.join(","));
        assert_eq!(pointers(&body, r#"{"note":"a"}"#).len(), MAX_UNKNOWN);
    }

    #[test]
    fn equivalent_notation_is_not_a_difference() {
        assert_eq!(
            pointers(
                r#"{"currency":"eur","items":[{"qty":"2.0"}]}"#,
                r#"{"items":[{"qty":2}],"currency":"EUR"}"#
            ),
            [] as [String; 0]
        );
    }

    #[test]
    fn equal_values_in_two_orders_have_different_digests() {
        let digest_of_note = |body: &str| {
            let intent = intent(body);
            digests(&intent, Fingerprint::of(&intent).as_str())["note"].clone()
        };
        assert_ne!(
            digest_of_note(r#"{"note":"x"}"#),
            digest_of_note(r#"{"note":"x","channel":"y"}"#)
        );
    }
}
