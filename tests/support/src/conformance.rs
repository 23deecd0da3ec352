//! The conformance suite that every ERP connector must pass. It needs no other fixture, so it also
//! runs against a real ERP.

use chrono::TimeDelta;
use connector::erp::mapping::Source;
use connector::erp::{Gateway, Listed, Listing, MessageType, Outgoing};
use connector::{Failure, Receipt};
use order_service::connections::connection::Connection;
use order_service::connections::connectors::Gateways;
use order_service::db;
use serde_json::json;

/// The parameters of one conformance run.
#[derive(Clone, Copy, Debug)]
pub struct Trial<'a> {
    /// The connector's kind, for failure messages.
    pub kind: &'a str,
    /// The prefix of every order reference. It must be new to the ERP.
    pub prefix: &'a str,
    /// The SKU of a product that has a price in the ERP.
    pub sku: &'a str,
    /// The time of the attempts.
    pub now: db::Timestamp,
    /// A time before the first attempt, by the ERP's clock.
    pub since: db::Timestamp,
}

impl Trial<'_> {
    /// A message about the order with this number, as the relay passes it to a connector.
    pub fn delivery(&self, message_type: MessageType, number: u32) -> Outgoing {
        let (reference, sku) = (self.reference(number), self.sku);
        let (name, content) = match message_type {
            MessageType::OrderCreated
            | MessageType::OrderReplaced
            | MessageType::OrderReopened
            | MessageType::OrderAmended
            | MessageType::OrderHeld
            | MessageType::OrderReleased => (
                "order",
                format!(
                    r#""order":{{"customerId":"cus_1","items":[{{"sku":"{sku}","qty":2}}],"currency":"EUR"}}"#
                ),
            ),
            MessageType::BookkeepingDue => (
                "bookkeeping",
                r#""bookkeeping":{"invoices":true,"figures":"0"}"#.to_owned(),
            ),
            MessageType::ShippedFromShop => (
                "delivery",
                r#""delivery":{"shipments":"0","version":"1"}"#.to_owned(),
            ),
            MessageType::OrderCancelled => ("cancel", r#""reason":"no longer wanted""#.to_owned()),
            MessageType::PaymentReceived => (
                "payment",
                r#""payment":{"paymentId":"pay_1","amount":"19","currency":"EUR","method":"card"}"#
                    .to_owned(),
            ),
            MessageType::PaymentReversed => (
                "reversal",
                r#""reversal":{"reference":"dp_1","amount":"19","paymentId":"pay_1"}"#.to_owned(),
            ),
            MessageType::RefundCreated | MessageType::RefundWithdrawn => (
                "refund",
                r#""refund":{"refundId":"ref_1","orderId":"ord_1","amount":"19","currency":"EUR"}"#
                    .to_owned(),
            ),
        };
        let payload = format!(
            r#"{{"type":"{}","reference":"{reference}","orderId":"ord_1","occurredAt":"2026-03-02T08:00:00.000Z",{content}}}"#,
            message_type.as_str()
        );
        let id = format!("msg_{name}_{reference}");
        Outgoing::new(&id, &payload, 1, self.now).expect("the payload can be read")
    }

    fn reference(&self, number: u32) -> String {
        format!("{}/a b/{number}", self.prefix)
    }
}

/// Runs the suite, and panics at the first violation. Returns the number of orders created.
pub async fn check_conformance(gateway: &dyn Gateway, trial: &Trial<'_>) -> usize {
    let kind = trial.kind;
    gateway
        .ping(trial.now)
        .await
        .unwrap_or_else(|failure| panic!("{kind}: {failure}"));
    let order = trial.delivery(MessageType::OrderCreated, 1);
    assert_eq!(
        gateway.find(&order).await,
        Ok(None),
        "{kind}: nothing is there yet"
    );
    // A webhook's receiver may also return a reference for a cancellation.
    let unnumbered = |receipt| Receipt {
        erp_reference: None,
        ..receipt
    };
    let nothing = gateway
        .send(&trial.delivery(MessageType::OrderCancelled, 9))
        .await
        .map(unnumbered);
    assert!(
        [Ok(Receipt::NOTHING_TO_CANCEL), Ok(Receipt::CANCELLED)].contains(&nothing),
        "{kind}: {nothing:?}"
    );

    let first = gateway.send(&order).await.expect(kind);
    assert!(
        !first.before && first.erp_reference.is_some(),
        "{kind}: {first:?}"
    );
    let again = gateway.send(&order).await.expect(kind);
    assert!(again.before, "{kind}: no duplicate is created");
    let found = gateway.find(&order).await.expect(kind).expect(kind);
    assert!(
        found.before && found.erp_reference == first.erp_reference,
        "{kind}: {found:?}"
    );
    assert_eq!(
        gateway
            .find(&trial.delivery(MessageType::OrderCreated, 2))
            .await,
        Ok(None),
        "{kind}: another order"
    );

    let payment = trial.delivery(MessageType::PaymentReceived, 1);
    gateway.send(&payment).await.expect(kind);
    gateway.send(&payment).await.expect(kind);
    let cancel = trial.delivery(MessageType::OrderCancelled, 1);
    assert_eq!(
        gateway.send(&cancel).await.map(unnumbered),
        Ok(Receipt::CANCELLED),
        "{kind}"
    );
    assert_eq!(
        gateway.send(&cancel).await,
        Ok(Receipt::CANCELLED_BEFORE),
        "{kind}"
    );

    let other = trial.delivery(MessageType::OrderCreated, 2);
    gateway.send(&other).await.expect(kind);
    let named = gateway.advance(&other).await.expect(kind);
    assert_eq!(
        gateway.advance(&other).await,
        Ok(named),
        "{kind}: advancing is idempotent"
    );
    lists(gateway, trial).await;
    2
}

/// For a connector with mappings and links: an unknown SKU is reported as unmapped, its target can be
/// found, and the mapped order arrives and has a page. Creates one order.
pub async fn check_mappings(gateways: &Gateways, connection: &Connection, trial: &Trial<'_>) {
    let (source, reference) = (Source::Sku("NOT-IN-THE-ERP".to_owned()), trial.reference(1));
    let order = Trial {
        sku: "NOT-IN-THE-ERP",
        ..*trial
    }
    .delivery(MessageType::OrderCreated, 1);
    let gateway = gateways.open(connection).expect(trial.kind);
    let rejection = gateway.send(&order).await;
    assert!(
        matches!(&rejection, Err(Failure::Unmapped { missing, .. }) if *missing == source),
        "{rejection:?}"
    );
    assert_eq!(gateway.link(&reference).await, Ok(None));

    let found = gateway
        .candidates(&source, &trial.sku.to_lowercase())
        .await
        .expect(trial.kind);
    assert_eq!(
        found
            .iter()
            .map(|product| product.target.as_str())
            .collect::<Vec<_>>(),
        [trial.sku]
    );
    let by_name = gateway
        .candidates(&source, &found[0].name)
        .await
        .expect(trial.kind);
    assert!(by_name.contains(&found[0]), "{by_name:?}");
    let taxes = gateway
        .candidates(&Source::Tax("19".to_owned()), "")
        .await
        .expect(trial.kind);
    assert!(!taxes.is_empty(), "{}: it has a tax of 19 %", trial.kind);

    let mappings = json!({ source.to_string(): trial.sku }).to_string();
    let gateway = gateways
        .open(&Connection {
            mappings,
            ..connection.clone()
        })
        .expect(trial.kind);
    gateway.send(&order).await.expect(trial.kind);
    let page = gateway
        .link(&reference)
        .await
        .expect(trial.kind)
        .expect("the order has a page");
    // Odoo 17 names the model in a parameter.
    assert!(
        ["/sale.", "&model=sale."]
            .iter()
            .any(|model| page.as_str().contains(model)),
        "{page}"
    );
}

/// If the ERP can list orders, each of ours appears exactly once across the pages.
async fn lists(gateway: &dyn Gateway, trial: &Trial<'_>) {
    let (mut ours, mut after): (Vec<Listed>, Option<String>) = (Vec::new(), None);
    loop {
        match gateway
            .list(trial.since, after.as_deref())
            .await
            .expect(trial.kind)
        {
            Listing::CannotList => return,
            Listing::Page { orders, next } => {
                ours.extend(
                    orders
                        .into_iter()
                        .filter(|order| order.reference.starts_with(trial.prefix)),
                );
                match next {
                    None => break,
                    next => after = next,
                }
            }
        }
    }
    let seen: Vec<(String, bool)> = ours
        .iter()
        .map(|order| (order.reference.clone(), order.cancelled))
        .collect();
    assert_eq!(
        seen,
        [(trial.reference(1), true), (trial.reference(2), false)],
        "{}",
        trial.kind
    );
}

/// Sends four payments to an ERP that stores them as notes, then the first again under new ids, as
/// after a restore.
pub async fn check_payment_notes(gateway: &dyn Gateway, trial: &Trial<'_>) {
    gateway
        .send(&trial.delivery(MessageType::OrderCreated, 1))
        .await
        .expect(trial.kind);
    let (first, like_it) = (r#","reference":"<pi_12""#, r#","reference":"<pi_1""#);
    for (id, reference) in [first, like_it, "", "", first].into_iter().enumerate() {
        let payload = trial.delivery(MessageType::PaymentReceived, 1).payload;
        let payload = payload.replace(r#""pay_1""#, &format!(r#""pay_{id}"{reference}"#));
        let payment =
            Outgoing::new(&format!("msg_{id}"), &payload, 1, trial.now).expect("it can be read");
        assert_eq!(
            gateway.send(&payment).await.expect(trial.kind).before,
            id == 4,
            "{}: {id}",
            trial.kind
        );
    }
}

/// Sends payments by `method` for two orders; the ERP stores four. A payment older than a restore
/// may already exist there under another reference, so it must fail with a conflict.
pub async fn check_payments_after_restore(gateway: &dyn Gateway, trial: &Trial<'_>, method: &str) {
    let (before, after) = (
        trial.now - TimeDelta::days(1),
        trial.now + TimeDelta::days(1),
    );
    for order in [1, 2] {
        gateway
            .send(&trial.delivery(MessageType::OrderCreated, order))
            .await
            .expect(trial.kind);
    }
    let cases = [
        // The last field: whether the ERP already had it. `None` expects a conflict.
        (1, "held", before, None, Some(false)),
        (1, "captured", before, Some(trial.now), None),
        (1, "held", before, Some(trial.now), Some(true)),
        (1, "later", after, Some(trial.now), Some(false)),
        (1, "second", before, None, Some(false)),
        (2, "captured", before, Some(trial.now), Some(false)),
    ];
    for (id, (order, reference, paid_at, restored_at, was_there)) in cases.into_iter().enumerate() {
        let payment = json!({"paymentId": format!("pay_{id}"), "amount": "1", "currency": "EUR", "method": method,
            "reference": reference, "paidAt": db::rfc3339(paid_at)});
        let payload = json!({"type": "payment.received", "reference": trial.reference(order), "payment": payment});
        let message = Outgoing::new(&format!("msg_{id}"), &payload.to_string(), 1, trial.now);
        match gateway
            .send(&Outgoing {
                restored_at,
                ..message.expect("it can be read")
            })
            .await
        {
            Err(Failure::Conflict(why)) if was_there.is_none() => {
                assert!(why.contains("restore"), "{why}");
            }
            result => assert_eq!(
                Some(result.expect(trial.kind).before),
                was_there,
                "{}: {id}",
                trial.kind
            ),
        }
    }
}
