//! What every gateway keeps, whatever ERP is behind it. It knows nothing of the harness, so that it also runs beside a real ERP.

use chrono::TimeDelta;
use order_service::db;
use order_service::erp::{Failure, Gateway, Listed, Listing, Notice, Outgoing, Receipt};
use serde_json::json;

/// What an ERP needs to be tried.
#[derive(Clone, Copy, Debug)]
pub struct Trial<'a> {
    /// The kind of gateway, for messages.
    pub kind: &'a str,
    /// Begins every reference; new to the ERP.
    pub prefix: &'a str,
    /// The code of a product that the ERP has a price for.
    pub sku: &'a str,
    /// The time of the attempts.
    pub now: db::Timestamp,
    /// A moment before the first of them, by the ERP's clock.
    pub since: db::Timestamp,
}

impl Trial<'_> {
    /// A message about the order of this number, as the relay hands it to a gateway.
    pub fn delivery(&self, notice: Notice, number: u32) -> Outgoing {
        let (reference, sku) = (self.reference(number), self.sku);
        let (name, content) = match notice {
            Notice::OrderCreated | Notice::OrderReplaced => (
                "order",
                format!(r#""order":{{"customerId":"cus_1","items":[{{"sku":"{sku}","qty":2}}],"currency":"EUR"}}"#),
            ),
            Notice::OrderCancelled => ("cancel", r#""reason":"no longer wanted""#.to_owned()),
            Notice::PaymentReceived => (
                "payment",
                r#""payment":{"paymentId":"pay_1","amount":"19","currency":"EUR","method":"card"}"#.to_owned(),
            ),
            Notice::RefundCreated => (
                "refund",
                r#""refund":{"refundId":"ref_1","orderId":"ord_1","amount":"19","currency":"EUR"}"#.to_owned(),
            ),
        };
        let payload = format!(
            r#"{{"type":"{}","reference":"{reference}","orderId":"ord_1","occurredAt":"2026-03-02T08:00:00.000Z",{content}}}"#,
            notice.as_str()
        );
        let id = format!("msg_{name}_{reference}");
        Outgoing::new(&id, &payload, &"a".repeat(32), (1, self.now)).expect("the payload can be read")
    }

    fn reference(&self, number: u32) -> String {
        format!("{}/a b/{number}", self.prefix)
    }
}

/// Tries a gateway, and fails with the promise that it does not keep. Returns how many orders the ERP has got.
pub async fn keeps_the_promises(gateway: &dyn Gateway, trial: &Trial<'_>) -> usize {
    let kind = trial.kind;
    gateway.ping(trial.now).await.unwrap_or_else(|failure| panic!("{kind}: {failure}"));
    let order = trial.delivery(Notice::OrderCreated, 1);
    assert_eq!(gateway.find(&order).await, Ok(None), "{kind}: nothing is there yet");
    let nothing = gateway.tell(&trial.delivery(Notice::OrderCancelled, 9)).await;
    assert!([Ok(Receipt::NOTHING_TO_CANCEL), Ok(Receipt::CANCELLED)].contains(&nothing), "{kind}: {nothing:?}");

    let first = gateway.tell(&order).await.expect(kind);
    assert!(!first.before && first.erp_reference.is_some(), "{kind}: {first:?}");
    let again = gateway.tell(&order).await.expect(kind);
    assert!(again.before, "{kind}: a second one is not made");
    let found = gateway.find(&order).await.expect(kind).expect(kind);
    assert!(found.before && found.erp_reference == first.erp_reference, "{kind}: {found:?}");
    assert_eq!(gateway.find(&trial.delivery(Notice::OrderCreated, 2)).await, Ok(None), "{kind}: another order");

    let payment = trial.delivery(Notice::PaymentReceived, 1);
    gateway.tell(&payment).await.expect(kind);
    gateway.tell(&payment).await.expect(kind);
    let cancel = trial.delivery(Notice::OrderCancelled, 1);
    assert_eq!(gateway.tell(&cancel).await, Ok(Receipt::CANCELLED), "{kind}");
    assert_eq!(gateway.tell(&cancel).await, Ok(Receipt::CANCELLED_BEFORE), "{kind}");

    let other = trial.delivery(Notice::OrderCreated, 2);
    gateway.tell(&other).await.expect(kind);
    let named = gateway.advance(&other).await.expect(kind);
    assert_eq!(gateway.advance(&other).await, Ok(named), "{kind}: to be driven on twice is to be driven on once");
    lists(gateway, trial).await;
    2
}

/// An ERP that can list its orders names each of ours once, on one of its pages.
async fn lists(gateway: &dyn Gateway, trial: &Trial<'_>) {
    let (mut ours, mut after): (Vec<Listed>, Option<String>) = (Vec::new(), None);
    loop {
        match gateway.list(trial.since, after.as_deref()).await.expect(trial.kind) {
            Listing::CannotList => return,
            Listing::Page { orders, next } => {
                ours.extend(orders.into_iter().filter(|order| order.reference.starts_with(trial.prefix)));
                match next {
                    None => break,
                    next => after = next,
                }
            }
        }
    }
    let seen: Vec<(String, bool)> = ours.iter().map(|order| (order.reference.clone(), order.cancelled)).collect();
    assert_eq!(seen, [(trial.reference(1), true), (trial.reference(2), false)], "{}", trial.kind);
}

/// Tells an ERP that takes notes of four payments, and of the first once more under new ids, as after a restore.
pub async fn notes_each_payment_once(gateway: &dyn Gateway, trial: &Trial<'_>) {
    gateway.tell(&trial.delivery(Notice::OrderCreated, 1)).await.expect(trial.kind);
    let (first, like_it) = (r#","reference":"<pi_12""#, r#","reference":"<pi_1""#);
    for (id, reference) in [first, like_it, "", "", first].into_iter().enumerate() {
        let payload = trial.delivery(Notice::PaymentReceived, 1).payload;
        let payload = payload.replace(r#""pay_1""#, &format!(r#""pay_{id}"{reference}"#));
        let payment = Outgoing::new(&format!("msg_{id}"), &payload, "trace", (1, trial.now)).expect("it can be read");
        assert_eq!(gateway.tell(&payment).await.expect(trial.kind).before, id == 4, "{}: {id}", trial.kind);
    }
}

/// Tells of payments by `method` for two orders. One that is older than a restore may be one that the ERP has under another reference:
/// it is left to a person. The ERP gets four.
pub async fn doubts_a_payment_from_before_a_restore(gateway: &dyn Gateway, trial: &Trial<'_>, method: &str) {
    let (before, after) = (trial.now - TimeDelta::days(1), trial.now + TimeDelta::days(1));
    for order in [1, 2] {
        gateway.tell(&trial.delivery(Notice::OrderCreated, order)).await.expect(trial.kind);
    }
    let told = [
        // The last: whether the ERP had it before. `None` for a person.
        (1, "held", before, None, Some(false)),
        (1, "captured", before, Some(trial.now), None),
        (1, "held", before, Some(trial.now), Some(true)),
        (1, "later", after, Some(trial.now), Some(false)),
        (1, "second", before, None, Some(false)),
        (2, "captured", before, Some(trial.now), Some(false)),
    ];
    for (id, (order, reference, paid_at, restored_at, was_there)) in told.into_iter().enumerate() {
        let payment = json!({"paymentId": format!("pay_{id}"), "amount": "1", "currency": "EUR", "method": method,
            "reference": reference, "paidAt": db::rfc3339(paid_at)});
        let payload = json!({"type": "payment.received", "reference": trial.reference(order), "payment": payment});
        let message = Outgoing::new(&format!("msg_{id}"), &payload.to_string(), "trace", (1, trial.now));
        match gateway.tell(&Outgoing { restored_at, ..message.expect("it can be read") }).await {
            Err(Failure::Conflict(why)) if was_there.is_none() => assert!(why.contains("restore"), "{why}"),
            said => assert_eq!(Some(said.expect(trial.kind).before), was_there, "{}: {id}", trial.kind),
        }
    }
}
