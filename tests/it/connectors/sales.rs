//! Helpers for testing a gateway on its own, with messages as the relay would build them.

use std::time::Duration;

use connector::Failure;
use connector::erp::{Gateway, MessageType, Outgoing};
use connector::outcome::FailureKind;
use ledger::{Ledger, OrderState, StoredLedger};
use order_service::config::Secrets;
use order_service::connections::connection::{Connection, Destination};
use serde_json::{Value, json};
use support::http::Caller;
use support::relay::{SECRET, remote};
use support::world::TENANT;

/// The connection of the tests' tenant to an ERP of this kind.
pub fn connection(kind: &str, url: &str, options: &str) -> Connection {
    Connection {
        options: options.to_owned(),
        ..remote(TENANT, Destination::Erp, kind, url)
    }
}

/// The gateway of a connection.
pub fn gateway(connection: &Connection) -> Box<dyn Gateway> {
    let secrets = Secrets::from_iter([(SECRET.0.to_owned(), SECRET.1.to_owned())]);
    let gateways = support::connectors::gateways(secrets, Duration::from_secs(5), true);
    gateways
        .open(connection)
        .unwrap_or_else(|failure| panic!("{failure}"))
}

/// The only refund of this order, in its first attempt, with the ledger that the relay would load.
pub fn refund(reference: &str, order: &Value, refund: &Value) -> Outgoing {
    let sent = delivery(MessageType::RefundCreated, reference, order);
    let mut payload: Value = serde_json::from_str(&sent.payload).expect("it is JSON");
    payload["refund"] = refund.clone();
    let mut message = Outgoing::new(&sent.message_id, &payload.to_string(), 1, sent.now)
        .expect("the payload can be read");

    let content = message.content.clone();
    let mut ledger = Ledger::from_stored(StoredLedger {
        state: OrderState::Confirmed,
        ..StoredLedger::new(content.order.expect("the order can be read"))
    });
    let refund = content.refund.expect("the refund can be read");
    ledger.add_refunds_without_split(vec![(content.refund_id, refund)]);

    message.ledger = Some(Box::new(ledger));
    message
}

/// A message in its first attempt; `content` is the order or the payment.
pub fn delivery(message_type: MessageType, reference: &str, content: &Value) -> Outgoing {
    let mut payload = json!({"type": message_type.as_str(), "reference": reference, "occurredAt": "2026-03-02T08:00:00.000Z"});
    let field = if message_type == MessageType::PaymentReceived {
        "payment"
    } else {
        "order"
    };
    payload[field] = content.clone();
    let now = chrono::NaiveDate::from_ymd_opt(2026, 3, 2)
        .and_then(|day| day.and_hms_opt(8, 0, 0))
        .expect("a date");
    let id = format!("msg_{}_{reference}", message_type.as_str());
    Outgoing::new(&id, &payload.to_string(), 1, now).expect("the payload can be read")
}

/// An order of one line without a price.
pub fn small(qty: u32) -> Value {
    json!({"customerId": "cus_1", "items": [{"sku": "ABC", "qty": qty}], "currency": "EUR"})
}

/// What a failure is, for tables.
pub fn name_of(failure: &Failure) -> &'static str {
    match failure {
        Failure::Rejected(_)
        | Failure::Unmapped {
            kind: FailureKind::Rejected,
            ..
        } => "rejected",
        Failure::Conflict(_) | Failure::Unmapped { .. } => "conflict",
        Failure::Misconfigured(_) => "misconfigured",
        Failure::Unauthorized(_) => "unauthorized",
        Failure::Unreachable(_) => "unreachable",
        Failure::NotDelivered(_) | Failure::Crashed(_) => "not delivered",
        Failure::Unavailable { .. } | Failure::TurnedAway { .. } => "unavailable",
        Failure::Unknown(_)
        | Failure::Unconfirmed(_)
        | Failure::ReportedError(_)
        | Failure::Contended(_)
        | Failure::MayPredateRestore
        | Failure::NotListed => "unknown",
        Failure::NoDestination => "nobody there",
        Failure::StaleLookup => "stale lookup",
    }
}

/// Creates an order; returns its id and its operation's.
pub async fn submit_order(shop: &Caller, key: &str, body: &Value) -> (String, String) {
    let answer = shop.post("/v1/orders", key, body).await.expect(201).json();
    let text = |name: &str| {
        answer[name]
            .as_str()
            .expect("every response has it")
            .to_owned()
    };
    (text("orderId"), text("operationId"))
}
