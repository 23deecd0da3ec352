//! Fuzz targets for the parsers of untrusted input. A panic here means a 500, a blocked inbox or a
//! corrupted order. `make fuzz` generates inputs, and `tests/it` runs those of `tests/payloads`.

use connector::http;
use connector::shop::Webhook;
use model::body::Body;
use model::json;
use model::order::Order;
use order_service::connections::connectors;
use order_service::idempotency::key::IdempotencyKey;
use reqwest::header::{HeaderMap, HeaderValue, RETRY_AFTER};
use serde::de::IgnoredAny;

/// Passes the input to every parser.
pub fn read(sent: &[u8]) {
    idempotency_key(sent);
    order(sent);
    delivery(sent);
    retry_after(sent);
}

/// An accepted key parses to the same key when quoted.
fn idempotency_key(sent: &[u8]) {
    let Ok(key) = IdempotencyKey::from_headers(&[sent]) else {
        return;
    };
    let quoted = format!(
        "\"{}\"",
        key.as_str().replace('\\', "\\\\").replace('"', "\\\"")
    );
    assert_eq!(
        IdempotencyKey::from_headers(&[quoted.as_bytes()]).ok(),
        Some(key)
    );
}

/// Accepted JSON is valid for `serde_json` too, and an accepted order survives a round trip through
/// storage.
fn order(sent: &[u8]) {
    let Ok(body) = json::parse(sent) else { return };
    assert!(serde_json::from_slice::<IgnoredAny>(sent).is_ok());
    assert_eq!(
        json::parse(body.to_string().as_bytes()).as_ref().ok(),
        Some(&body)
    );
    let Ok(order) = Order::parse(&body) else {
        return;
    };
    let stored = order.to_json();
    assert_eq!(Order::read(&stored).as_ref(), Some(&order));
    assert_eq!(
        Order::SCHEMA.normal(&stored).canonical(),
        Order::SCHEMA.normal(&body).canonical()
    );
}

/// The input is a whole webhook request, as in `tests/payloads/woocommerce`, or only its body.
fn delivery(sent: &[u8]) {
    let end = sent.windows(4).position(|four| four == b"\r\n\r\n");
    let (head, body) = end.map_or((&[][..], sent), |end| (&sent[..end], &sent[end + 4..]));
    let head = String::from_utf8_lossy(head);
    let header = |wanted: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        headers
            .find(|(name, _)| name.eq_ignore_ascii_case(wanted))
            .map(|(_, value)| value.to_owned())
    };
    let (webhook, payload) = (
        Webhook {
            header: &header,
            body,
        },
        String::from_utf8_lossy(body),
    );
    order_service_server::connectors::register();
    for connector in connectors::shops() {
        let _ = connector.authenticate(&webhook, Some("tajne & <heslo>"));
        if let Some(sender) = connector.sender(&webhook) {
            connector.is_another_site(&sender, "https://shop.example");
        }
        let Ok(snapshot) = connector.snapshot(&payload, "shop", "{}") else {
            continue;
        };
        assert!(connector.order_id(&payload).is_some());
        if let Ok(order) = snapshot.order {
            assert_eq!(Order::read(&order.to_json()), Some(order));
        }
    }
}

fn retry_after(sent: &[u8]) {
    let Ok(value) = HeaderValue::from_bytes(sent) else {
        return;
    };
    let now = chrono::DateTime::UNIX_EPOCH.naive_utc();
    let _ = http::retry_after(&HeaderMap::from_iter([(RETRY_AFTER, value)]), now);
}
