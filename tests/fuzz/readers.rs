//! Reads what strangers send. A panic in here is a request that would end in a 500, an inbox that stands still for all shops, or an
//! order that is not what was sent. `make fuzz` makes the inputs up, and `tests/it` reads those of `tests/payloads`.

use order_service::body::Body;
use order_service::db::Timestamp;
use order_service::erp;
use order_service::idempotency::key::IdempotencyKey;
use order_service::json;
use order_service::order::Order;
use order_service::shop::delivery::Delivery;
use order_service::shop::woocommerce::{self, Settings, Snapshot};
use order_service::shop::{Kind, Shop};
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
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    let signature = headers.find(|(name, _)| name.eq_ignore_ascii_case(woocommerce::SIGNATURE));
    let _ = woocommerce::is_signed("tajne & <heslo>", body, signature.unwrap_or_default().1);
    let _ = woocommerce::is_test_call(body);

    let (shop, settings, text) = (shop(), Settings::default(), String::from_utf8_lossy(body));
    let _ = woocommerce::api::orders(&text);
    let _ = woocommerce::api::webhooks(&text, &shop.path);
    let mut delivery = Delivery::new(&shop, woocommerce::api::CHANGED, text.into_owned(), Timestamp::default());
    woocommerce::label(&mut delivery);
    assert!(!delivery.outdates(&delivery));
    let Ok(Some(snapshot)) = Snapshot::read(&delivery, &settings) else { return };
    assert!(snapshot.says_the_same(&snapshot, &shop.channel, &settings));
    let _ = (snapshot.about(), snapshot.is_from_before(&delivery, None, &settings));
    let _ = snapshot.payment("ord_1", &[]);
    drop(snapshot.refunds());
    if let Ok(order) = snapshot.order(&shop.channel, &settings) {
        assert_eq!(Order::read(&order.to_json()), Some(order));
    }
}

fn shop() -> Shop {
    let now = Timestamp::default();
    Shop {
        tenant_id: "acme".to_owned(),
        channel: "woocommerce/sk".to_owned(),
        path: "1".to_owned(),
        kind: Kind::Woocommerce,
        secret_name: String::new(),
        api_key_name: None,
        url: None,
        settings: "{}".to_owned(),
        key_hash: String::new(),
        paused_at: None,
        next_look_at: now,
        seen_until: now,
        created_at: now,
        webhook_fault: None,
        webhook_fault_since: None,
        catch_up_fault: None,
        catch_up_fault_since: None,
        page_size: 1,
        compared_until: None,
    }
}

fn retry_after(sent: &[u8]) {
    let Ok(value) = HeaderValue::from_bytes(sent) else { return };
    let now = chrono::DateTime::UNIX_EPOCH.naive_utc();
    let _ = erp::retry_after(&HeaderMap::from_iter([(RETRY_AFTER, value)]), now);
}
