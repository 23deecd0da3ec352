//! Reads what strangers send. A panic in here is a request that would end in a 500, an inbox that stands still for all shops, or an
//! order that is not what was sent. `make fuzz` makes the inputs up, and `tests/it` reads those of `tests/payloads`.

use connector::shop::Webhook;
use order_service::body::Body;
use order_service::connectors;
use order_service::erp;
use order_service::idempotency::key::IdempotencyKey;
use order_service::json;
use order_service::order::Order;
use reqwest::header::{HeaderMap, HeaderValue, RETRY_AFTER};
use serde::de::IgnoredAny;

/// Has every reader read this.
pub fn read(sent: &[u8]) {
    idempotency_key(sent);
    order(sent);
    delivery(sent);
    retry_after(sent);
}

/// A key that is taken is the same key when it comes quoted.
fn idempotency_key(sent: &[u8]) {
    let Ok(key) = IdempotencyKey::from_headers(&[sent]) else { return };
    let quoted = format!("\"{}\"", key.as_str().replace('\\', "\\\\").replace('"', "\\\""));
    assert_eq!(IdempotencyKey::from_headers(&[quoted.as_bytes()]).ok(), Some(key));
}

/// What is taken as JSON is JSON for others, too, and an order that is taken comes back from the database as it was.
fn order(sent: &[u8]) {
    let Ok(body) = json::parse(sent) else { return };
    assert!(serde_json::from_slice::<IgnoredAny>(sent).is_ok());
    assert_eq!(json::parse(body.to_string().as_bytes()).as_ref().ok(), Some(&body));
    let Ok(order) = Order::parse(&body) else { return };
    let stored = order.to_json();
    assert_eq!(Order::read(&stored).as_ref(), Some(&order));
    assert_eq!(Order::TABLE.normal(&stored).canonical(), Order::TABLE.normal(&body).canonical());
}

/// A shop's whole request, as in `tests/payloads/woocommerce`, or its body alone. Whatever a shop signs is read later, by the one
/// inbox that all shops have.
fn delivery(sent: &[u8]) {
    let end = sent.windows(4).position(|four| four == b"\r\n\r\n");
    let (head, body) = end.map_or((&[][..], sent), |end| (&sent[..end], &sent[end + 4..]));
    let head = String::from_utf8_lossy(head);
    let header = |wanted: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.to_owned())
    };
    let (webhook, payload) = (Webhook { header: &header, body }, String::from_utf8_lossy(body));
    for connector in connectors::SHOPS {
        let _ = connector.authenticate(&webhook, Some("tajne & <heslo>"));
        let _ = connector.foreign_sender(&webhook, "https://shop.example");
        let Ok(snapshot) = connector.snapshot(&payload, "shop", "{}") else { continue };
        assert!(connector.order_id(&payload).is_some());
        if let Ok(order) = snapshot.order {
            assert_eq!(Order::read(&order.to_json()), Some(order));
        }
    }
}

fn retry_after(sent: &[u8]) {
    let Ok(value) = HeaderValue::from_bytes(sent) else { return };
    let now = chrono::DateTime::UNIX_EPOCH.naive_utc();
    let _ = erp::retry_after(&HeaderMap::from_iter([(RETRY_AFTER, value)]), now);
}
